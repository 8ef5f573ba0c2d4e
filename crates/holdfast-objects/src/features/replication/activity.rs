//! What a server keeps in memory about replicated buckets.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Instant;

use holdfast_core::types::ids::BucketId;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::REPLICATION_BEHIND;
use crate::server::conditions::MemberConditions;

#[derive(Default)]
pub struct ReplicationActivity {
    /// The replications that this node runs, by the name of their bucket.
    pub(crate) running: Mutex<BTreeMap<String, ReplicationFigures>>,
    /// Caches which versions each bucket's target has, with the time at which that was read.
    pub(crate) coverage: Mutex<HashMap<BucketId, (Instant, Arc<ReplicationCoverage>)>>,
    /// For each bucket whose job ended before it could store that a replication pass is due: the pass's earliest start.
    pub(super) unsaved_passes: Mutex<HashMap<BucketId, u64>>,
    pub(super) has_unsaved_passes: Notify,
    /// The buckets whose replica did not answer this node's last lifecycle pass, each with the text for the status.
    held_expiries: Mutex<BTreeMap<String, String>>,
    /// For each replica, when this server last stored a contact from its origin, in Unix milliseconds.
    pub(super) replica_contacts: Mutex<HashMap<BucketId, u64>>,
}

#[derive(Clone, Default, Debug)]
pub struct ReplicationFigures {
    pub lag_ms: u64,
    pub writes_waiting: u64,
    pub problems: u64,
    /// Why the cluster's status must report the replication of this bucket.
    pub(crate) trouble: Option<String>,
}

/// Which versions of a bucket its replication target has. The default says that the target has none.
#[derive(Default, Debug)]
pub(crate) struct ReplicationCoverage {
    /// The digest of the replication rules under which the target has received the versions in `dates`.
    pub(crate) rules: String,
    /// The period, in Unix milliseconds, whose versions the replication target has, except those of failed keys.
    pub(crate) dates: std::ops::Range<u64>,
    pub(crate) failed_keys: Vec<String>,
}

impl ReplicationActivity {
    pub fn running(&self) -> Vec<ReplicationFigures> {
        self.running.lock().values().cloned().collect()
    }

    pub(crate) fn change_held_expiries(
        &self,
        conditions: &MemberConditions,
        change: impl FnOnce(&mut BTreeMap<String, String>),
    ) {
        change(&mut self.held_expiries.lock());
        self.update_condition(conditions);
    }

    /// Raises or clears the condition that names the buckets whose replication is in trouble on this node.
    pub(super) fn update_condition(&self, conditions: &MemberConditions) {
        let (running, held) = (self.running.lock(), self.held_expiries.lock());
        let of_jobs = running
            .iter()
            .filter_map(|(name, it)| Some((name, it.trouble.as_ref()?)));
        let troubled: BTreeMap<_, _> = held.iter().chain(of_jobs).collect();
        match troubled.first_key_value() {
            Some((name, why)) => conditions.raise(REPLICATION_BEHIND, troubled.len() as u64, format!("{name}: {why}")),
            None => conditions.clear(REPLICATION_BEHIND),
        };
    }
}
