//! Decides what the replication job does with an entry of its queue (rule M12).
//!
//! **Invariants**: only the entry of a deletion deletes at the target, so a version that this cluster has lost stays
//! there. An entry stays queued while the job's read may lack the entry's write.
//!
//! **Weak:** a write whose outcome is unknown may take effect after its entry has left the queue. The next pass then
//! sends a put, and only `prune` deletes.

use crate::config::MESSAGE_LIFE_MS;
use crate::types::bucket::Versioning;
use crate::types::ids::{Dot, VersionId};
use crate::types::import::ImportedValue;
use crate::types::record::Record;
use crate::wire::request::{PutValue, ReadGap};

/// How long a replication queue entry waits for a write that a whole read does not show. By then the messages of a
/// write whose outcome is unknown have expired (rule G2), and a write with a lower W has usually spread.
const ARRIVAL_WAIT_MS: u64 = 3 * MESSAGE_LIFE_MS;

/// The kind of change that an entry of the replication queue stands for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QueuedChange {
    /// The write stored an object or a delete marker.
    Put,
    /// The write changed a version's tags, ACL or lock.
    Amendment,
    /// The write deleted or expired the null version, or removed a version by its id.
    Deletion,
}

/// An entry of the replication queue, without its key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QueuedWrite {
    /// The version that the write has changed, from `PutOutcome::version`.
    pub version: VersionId,
    pub change: QueuedChange,
    /// The write's `PutOutcome::dot`. `None` if its outcome is unknown, so that it may take effect later or never.
    pub dot: Option<Dot>,
    /// When the write was queued for replication, in Unix milliseconds.
    pub queued_ms: u64,
}

/// What the replication job does with a queue entry. Unless it waits, it drops the entry once the target has confirmed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SendStep {
    /// Send the target the version or delete marker that the job's read has found.
    SendState,
    /// Delete the null version at the target, or remove the version with this id.
    SendDeletion,
    /// The version is not sent, because it is lost, or was deleted by a write with its own queue entry. If this entry's
    /// write has deleted the key or lifted a legal hold, that effect must still reach the target.
    Skip,
    /// The job's read may lack the queued write. Keep the entry, and read again later.
    Wait,
}

impl QueuedChange {
    #[must_use]
    pub fn of(value: &PutValue, versioning: Versioning) -> Self {
        match value {
            PutValue::Amendment(_) => Self::Amendment,
            PutValue::Imported(imported) if imported.value == ImportedValue::Deletion => Self::Deletion,
            PutValue::Object { .. } | PutValue::ExpiryMarker { .. } | PutValue::Imported(_) => Self::Put,
            PutValue::Deletion if versioning.has_versions() => Self::Put,
            PutValue::Deletion | PutValue::Expiry | PutValue::Removal { .. } => Self::Deletion,
        }
    }
}

impl QueuedWrite {
    /// Decides what to replicate for this entry. `record` and `gap` must come from a whole get of [`Self::version`]
    /// that began after the entry was read from the queue. A plain get will not do, even if it shows the write: it may
    /// lack a later write that has been sent already, and the older state would replace that at the target.
    #[must_use]
    pub fn next_step(&self, record: &Record, gap: &ReadGap, now_ms: u64) -> SendStep {
        let has_waited = now_ms.abs_diff(self.queued_ms) >= ARRIVAL_WAIT_MS;
        let is_deletion = self.change == QueuedChange::Deletion;
        // A deletion leaves no record if its tombstone was collected, or a round removed an absent version (rule V8).
        let has_left_nothing = is_deletion && self.dot.is_some() && record.siblings().is_empty();
        // Wait only if W silent members are known holders, or a zone's outage would stop all replication.
        let is_read = self.is_in(record) && !gap.has_known_holders;
        let is_settled = is_read || gap.is_empty() && (has_waited || has_left_nothing);
        match record.shown() {
            _ if !is_settled => SendStep::Wait,
            Some(_) => SendStep::SendState,
            None if is_deletion && (has_left_nothing || record.newest().is_some()) => SendStep::SendDeletion,
            None => SendStep::Skip,
        }
    }

    /// Whether the record contains the queued write, or a write that has replaced it.
    fn is_in(&self, record: &Record) -> bool {
        let is_removed = !self.version.is_null() && record.is_tombstone();
        is_removed
            || self.dot.is_some_and(|dot| match self.change {
                // A queued amendment has no dot to look for. W homes committed it, so any read sees it (rule C3).
                QueuedChange::Amendment => record.newest().is_some(),
                _ if self.version.is_null() => record.context().covers(dot),
                // Require the put's final tick: a copy from its first fan-out may sort differently (rule V3).
                QueuedChange::Put => record.newest().is_some() && record.tick_max() >= dot.tick,
                QueuedChange::Deletion => false,
            })
    }
}

#[cfg(test)]
mod tests {
    use super::QueuedChange::{Amendment, Deletion, Put};
    use super::SendStep::{SendDeletion, SendState, Skip, Wait};
    use super::*;
    use crate::types::content::{Content, SiblingKind};
    use crate::types::ids::{ActorId, NodeId, RequestId, Tick};
    use crate::types::record::Sibling;

    const fn dot(tick: u64) -> Dot {
        Dot {
            actor: ActorId(1),
            life: Tick(1),
            tick: Tick(tick),
        }
    }

    fn record(version: u128, tick: u64, kind: SiblingKind) -> Record {
        let content = Content {
            kind,
            ..Content::deletion()
        };
        let (dot, request) = (dot(tick), RequestId(1));
        Record::of_version(VersionId(version), Sibling { dot, request, content })
    }

    /// The steps after a whole read, after one with a gap, and after a whole read much later.
    fn steps(version: u128, change: QueuedChange, tick: Option<u64>, record: &Record) -> [SendStep; 3] {
        let write = QueuedWrite {
            version: VersionId(version),
            change,
            dot: tick.map(dot),
            queued_ms: 0,
        };
        let gap = |has_known_holders| ReadGap {
            silent: [NodeId(1), NodeId(2)].into(),
            has_known_holders,
        };
        assert_eq!(write.next_step(record, &gap(true), ARRIVAL_WAIT_MS), Wait);
        [
            write.next_step(record, &ReadGap::default(), 1),
            write.next_step(record, &gap(false), ARRIVAL_WAIT_MS),
            write.next_step(record, &ReadGap::default(), ARRIVAL_WAIT_MS),
        ]
    }

    #[test]
    fn an_entry_waits_for_its_write_and_only_a_deletion_deletes() {
        for version in [0, 7] {
            let [old, new] = [4, 5].map(|tick| record(version, tick, SiblingKind::Value));
            let (deleted, absent) = (record(version, 6, SiblingKind::Deleted), Record::new());
            for (change, tick, record, expected) in [
                (Put, Some(5), &new, [SendState; 3]),
                (Put, Some(5), &old, [Wait, Wait, SendState]),
                (Put, Some(5), &absent, [Wait, Wait, Skip]),
                (Put, Some(5), &deleted, [Skip; 3]),
                (Put, None, &old, [Wait, Wait, SendState]),
                (Amendment, Some(9), &new, [SendState; 3]),
                (Amendment, Some(9), &absent, [Wait, Wait, Skip]),
                (Amendment, None, &new, [Wait, Wait, SendState]),
                (Deletion, Some(6), &deleted, [SendDeletion; 3]),
                (Deletion, Some(6), &new, [Wait, Wait, SendState]),
                (Deletion, Some(6), &absent, [SendDeletion, Wait, SendDeletion]),
                (Deletion, None, &new, [Wait, Wait, SendState]),
                (Deletion, None, &absent, [Wait, Wait, Skip]),
            ] {
                let steps = steps(version, change, tick, record);
                assert_eq!(steps, expected, "{version} {change:?} {tick:?} {record:?}");
            }
        }
    }

    #[test]
    fn a_deletion_that_a_put_has_replaced_sends_that_put() {
        let replaced = record(0, 7, SiblingKind::Value);
        assert_eq!(steps(0, Deletion, Some(6), &replaced), [SendState; 3]);
    }
}
