//! Gathers the evidence that a job needs before it destroys data, and carries the destruction out (rules J1, J2).
//! `holdfast_core::evidence` decides.

use holdfast_core::evidence::{Confirmed, Destruction};
use holdfast_core::types::amendment::Change;
use holdfast_core::types::condition::Unmet;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::request::{
    Get, GetOutcome, PutValue, ReadGap, StateChange, WantedBodies, WriteError, WriteFault,
};

use super::{RecordRef, WriteOptions, is_met};
use crate::error::BackendResult;

impl RecordRef<'_> {
    /// Reads every write that was acknowledged before the call, or fails.
    pub(crate) async fn read_confirmed(self, bodies: WantedBodies) -> BackendResult<Confirmed<GetOutcome>> {
        let settings = self.bucket.settings;
        let get = Get::for_evidence(settings, self.object_key(), self.version, bodies);
        let client = &self.backend.client;
        let answer = if client.is_planted(Planted::ExpiryByPlainRead) {
            (client.get(get).await?, ReadGap::default())
        } else {
            client.whole_get(get).await?
        };
        Ok(Confirmed::record(&settings, answer)?)
    }

    /// Removes the siblings that `read` has found. False if it found none, or a round finds them replaced or locked.
    pub(crate) async fn remove_confirmed(self, read: &Confirmed<GetOutcome>) -> BackendResult<bool> {
        self.destroy(read.removal(self.bucket.settings, self.object_key()))
            .await
    }

    /// Carries out a job's destruction. Returns false if there is none, or if its condition fails in the round.
    pub(crate) async fn destroy(self, destruction: Option<Destruction>) -> BackendResult<bool> {
        let Some(put) = destruction.map(Destruction::into_put) else {
            return Ok(false);
        };
        let options = WriteOptions {
            context: put.context,
            condition: put.condition,
            wait_all: put.wait_all,
            ..WriteOptions::default()
        };
        is_met(self.send(put.value, options, true).await)
    }

    /// Refuses to remove or shorten a retention that has ended only because the clock jumped ahead of the trusted time.
    /// The round alone would go by the clocks of the homes, which may all be disks of this machine.
    pub(super) async fn refuse_early_unlock(self, value: &PutValue) -> BackendResult<()> {
        let (version, new, bypasses) = match value {
            PutValue::Removal {
                version,
                bypasses_governance,
                ..
            } => (*version, None, *bypasses_governance),
            PutValue::Amendment(amendment) => {
                let Change::Retention(new) = amendment.change else {
                    return Ok(());
                };
                (amendment.version, new, amendment.bypasses_governance)
            }
            _ => return Ok(()),
        };
        let Some(trusted_ms) = self.backend.time_before_jump().await? else {
            return Ok(());
        };
        let read = self.at(Some(version)).read_confirmed(WantedBodies::None).await?;
        let lock = read.record.shown().map(|sibling| sibling.content.lock());
        if lock.is_none_or(|lock| lock.allows_retention(new, trusted_ms, bypasses)) {
            return Ok(());
        }
        let (state, fault) = (StateChange::Unchanged, WriteFault::Unmet(Unmet::Locked));
        Err(WriteError { state, fault }.into())
    }
}
