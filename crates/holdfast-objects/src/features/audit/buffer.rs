//! The audit records of this server that are not stored yet.
//!
//! **Invariants.** No request waits for the log. The records hold at most [`BYTES_MAX`] until they are stored, and
//! each tenant only its share of that, so nobody can push out the records of another. Every record that does not fit is
//! counted.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use holdfast_core::types::bucket::Bucket;
use holdfast_node::clock::unix_us;
use holdfast_node::cluster::{FairPool, PoolShare, Tenant};
use holdfast_s3::signature::SignatureFacts;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::access::audit_record::AuditRecord;

/// The audit buffer's memory: about 30,000 records of one tenant, which is a second of the highest load.
const BYTES_MAX: usize = 32 << 20;
const SHARE_FACTOR: usize = 3;
/// The memory of a buffered audit entry, without the texts that a client chooses.
const ENTRY_BYTES: usize = size_of::<AuditEntry>() + 160;
/// At this many buffered entries the writer flushes at once, so that a busy server does not fill the buffer.
const CROWDED_FROM: usize = 2_000;
/// The most records of refused anonymous requests per flush. Anybody can cause them, so their disk use is bounded.
const STRANGERS_MAX: usize = 1_000;
/// The most records of refused anonymous requests per address and flush, so that a flood hides no other address.
const OF_STRANGER_MAX: usize = 100;
/// For how many clients dropped audit records are counted separately.
const DROPPED_NAMES_MAX: usize = 32;

/// A buffered audit record, and the logs that it is meant for.
pub(crate) struct AuditEntry {
    pub(crate) record: AuditRecord,
    /// The entry's Unix microsecond, which the buffer sets. It is unique among the entries of a server.
    pub(crate) at_us: u64,
    pub(crate) certainty: AuditCertainty,
    pub(crate) is_read: bool,
    /// The bucket and the details for its server access log, if it has or may have such a log.
    pub(crate) access: Option<Box<(Arc<Bucket>, AccessDetails)>>,
}

impl AuditEntry {
    fn is_only_for_user(&self) -> bool {
        let logged = self.access.as_deref().map(|(bucket, _)| bucket);
        self.certainty == AuditCertainty::Unwanted
            && logged.is_some_and(|bucket| bucket.access.ownership.user.is_some())
    }
}

/// Whether an entry belongs in the audit log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AuditCertainty {
    Unwanted,
    /// A gateway did not know whether the audit log wants the record. The task that stores records decides.
    Unknown,
    Wanted,
}

/// The fields that a line of a server access log has in addition to those of the audit record.
#[derive(Clone, Default)]
pub struct AccessDetails {
    pub operation: String,
    /// The HTTP request line: method, target and version.
    pub request: String,
    pub referer: String,
    pub user_agent: String,
    pub host: String,
    pub total_ms: Option<u64>,
    pub signature: Option<SignatureFacts>,
    pub tls_version: Option<&'static str>,
}

/// The audit entries and drop counts that have gathered since the buffer was last flushed.
#[derive(Default)]
pub(crate) struct AuditIntake {
    pub(crate) entries: Vec<AuditEntry>,
    /// The memory reserved for the entries, which must be held until they are stored.
    pub(crate) shares: Vec<PoolShare>,
    /// How many records of each client were dropped.
    pub(crate) dropped: BTreeMap<String, u64>,
    /// How many dropped records were meant only for the access log of a user's bucket.
    pub(crate) skipped: u64,
    strangers: usize,
    by_address: HashMap<String, usize>,
}

pub(crate) struct AuditBuffer {
    pool: FairPool,
    /// The entries since the last flush, and the Unix microsecond of the latest entry.
    state: Mutex<(AuditIntake, u64)>,
    changed: Notify,
    /// Why each failing part of the audit log fails, by the name of that part.
    pub(crate) failures: Mutex<BTreeMap<&'static str, String>>,
}

impl Default for AuditBuffer {
    fn default() -> Self {
        Self {
            pool: FairPool::new(BYTES_MAX, SHARE_FACTOR),
            state: Mutex::default(),
            changed: Notify::new(),
            failures: Mutex::default(),
        }
    }
}

impl AuditBuffer {
    pub(crate) fn push(&self, mut entry: AuditEntry) {
        let record = &entry.record;
        let is_stranger = record.principal.is_empty() && (record.is_refusal() || record.bucket_id.is_empty());
        let who = match (&*record.user, &*record.principal) {
            _ if is_stranger => "clients without credentials",
            // The audit records of a public bucket's anonymous visitors are charged to that bucket.
            ("", "") => &record.bucket,
            ("", principal) => principal.trim_start_matches("role/"),
            (user, _) => user,
        };
        let details_bytes = entry.access.as_deref().map_or(0, |(_, details)| {
            size_of::<AccessDetails>() + details.request.len() + details.referer.len() + details.user_agent.len()
        });
        let tenant = Tenant::named((record.principal.is_empty(), record.user.is_empty(), who));
        let share = (self.pool).try_reserve(tenant, ENTRY_BYTES + record.text_bytes() + details_bytes);
        let now_us = unix_us();
        let (intake, last_us) = &mut *self.state.lock();
        let was_empty = intake.is_empty();
        match share.filter(|_| !is_stranger || intake.admits_stranger(&record.address)) {
            Some(share) => {
                // Keeps audit timestamps unique by adding 1 µs, but follows a clock that was set back by 1 ms or more.
                let is_tie = last_us.checked_sub(now_us).is_some_and(|ahead_us| ahead_us < 1_000);
                *last_us = if is_tie { *last_us + 1 } else { now_us };
                entry.at_us = *last_us;
                intake.entries.push(entry);
                intake.shares.push(share);
            }
            None if entry.is_only_for_user() => intake.skipped += 1,
            None => intake.count_drop(who),
        }
        if was_empty || intake.entries.len() == CROWDED_FROM {
            self.changed.notify_one();
        }
    }

    /// Resolves when the audit buffer has something to store.
    pub(crate) async fn filled(&self) {
        while self.state.lock().0.is_empty() {
            self.changed.notified().await;
        }
    }

    /// Resolves when the audit buffer has so many entries that they must be stored without further delay.
    pub(crate) async fn crowded(&self) {
        while self.state.lock().0.entries.len() < CROWDED_FROM {
            self.changed.notified().await;
        }
    }

    pub(crate) fn take(&self) -> AuditIntake {
        std::mem::take(&mut self.state.lock().0)
    }
}

impl AuditIntake {
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.dropped.is_empty() && self.skipped == 0
    }

    fn admits_stranger(&mut self, address: &str) -> bool {
        if self.strangers == STRANGERS_MAX || self.by_address.get(address) == Some(&OF_STRANGER_MAX) {
            return false;
        }
        self.strangers += 1;
        *self.by_address.entry(address.to_owned()).or_default() += 1;
        true
    }

    fn count_drop(&mut self, who: &str) {
        let has_room = self.dropped.len() < DROPPED_NAMES_MAX || self.dropped.contains_key(who);
        let who = if has_room { who } else { "other clients" };
        *self.dropped.entry(who.to_owned()).or_default() += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::{AuditBuffer, AuditCertainty, AuditEntry, AuditRecord, BYTES_MAX, OF_STRANGER_MAX};

    fn entry(principal: &str, address: &str, status: u16) -> AuditEntry {
        AuditEntry {
            record: AuditRecord {
                principal: principal.to_owned(),
                address: address.to_owned(),
                key: "k".repeat(1_000),
                status,
                ..AuditRecord::default()
            },
            at_us: 0,
            certainty: AuditCertainty::Wanted,
            is_read: false,
            access: None,
        }
    }

    #[test]
    fn a_flood_pushes_out_no_record_of_another_client() {
        const FLOOD: usize = BYTES_MAX / 1_000;
        let buffer = AuditBuffer::default();
        for _ in 0..FLOOD {
            buffer.push(entry("loud", "a", 200));
            buffer.push(entry("", "a", 403));
        }
        buffer.push(entry("quiet", "a", 200));
        buffer.push(entry("", "b", 403));
        let intake = buffer.take();
        let kept = |principal: &str, address: &str| {
            let records = intake.entries.iter().map(|entry| &entry.record);
            (records.filter(|record| record.principal == principal && record.address == address)).count()
        };
        assert_eq!(
            [kept("quiet", "a"), kept("", "b"), kept("", "a")],
            [1, 1, OF_STRANGER_MAX]
        );
        assert!(intake.dropped["loud"] > 0);
        let dropped: u64 = intake.dropped.values().sum();
        assert_eq!(intake.entries.len() + dropped as usize, 2 * FLOOD + 2);
    }
}
