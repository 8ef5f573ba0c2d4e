//! Decides what the replication job does with an entry of its queue (rule M12).
//!
//! **Invariants**: only the entry of a deletion deletes at the target, so a version that this cluster has lost stays
//! there. An entry waits while the read may lack its write.
//!
//! **Weak:** a write whose outcome is unknown may take effect after its entry has left. The next pass then sends a put,
//! and only `prune` deletes.

use crate::config::MESSAGE_LIFE_MS;
use crate::types::bucket::Versioning;
use crate::types::ids::{Dot, VersionId};
use crate::types::import::ImportedValue;
use crate::types::record::Record;
use crate::wire::request::{PutValue, ReadGap};

/// How long an entry waits for a write that a whole read does not show. By then the messages of a write whose outcome is
/// unknown have expired (rule G2), and the write of a client that asked for fewer than W copies has usually spread.
const ARRIVAL_WAIT_MS: u64 = 3 * MESSAGE_LIFE_MS;

/// What a write has done to the record of its version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QueuedChange {
    /// It stored an object or a delete marker.
    Put,
    /// It changed tags, ACL or lock.
    Amendment,
    /// It deleted or expired the null version, or removed a version by its id.
    Deletion,
}

/// An entry of the queue, without its key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QueuedWrite {
    /// `PutOutcome::version`.
    pub version: VersionId,
    pub change: QueuedChange,
    /// `PutOutcome::dot`. `None`: the outcome of the write is unknown, so it may take effect later or never.
    pub dot: Option<Dot>,
    /// In Unix milliseconds.
    pub queued_ms: u64,
}

/// What the job does with an entry. Unless it waits, it drops the entry once the target has confirmed the step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SendStep {
    /// Send the version or marker that the read shows.
    SendState,
    /// Delete the null version at the target, or remove the version with this id.
    SendDeletion,
    /// The version is deleted, which has an entry of its own, or lost. If the write has deleted the key or lifted a legal
    /// hold, that effect must still reach the target.
    Skip,
    /// The read may lack the write. Keep the entry, and read again later.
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
    /// `record` and `gap` come from a whole get of [`Self::version`], which began after the entry was read from the queue.
    /// A plain get will not do, even if it shows the write: it may lack a later one that has been sent already, and the
    /// older state would replace that at the target.
    #[must_use]
    pub fn next_step(&self, record: &Record, gap: &ReadGap, now_ms: u64) -> SendStep {
        let has_waited = now_ms.abs_diff(self.queued_ms) >= ARRIVAL_WAIT_MS;
        let is_deletion = self.change == QueuedChange::Deletion;
        // A tombstone has been collected, or a round has removed a version that did not exist (rule V8).
        let has_left_nothing = is_deletion && self.dot.is_some() && record.siblings().is_empty();
        // If any W silent members stopped the job, the outage of a zone would stop the replication of all keys.
        let is_read = self.is_in(record) && !gap.has_known_holders;
        let is_settled = is_read || gap.is_empty() && (has_waited || has_left_nothing);
        match record.shown() {
            _ if !is_settled => SendStep::Wait,
            Some(_) => SendStep::SendState,
            None if is_deletion && (has_left_nothing || record.newest().is_some()) => SendStep::SendDeletion,
            None => SendStep::Skip,
        }
    }

    /// Whether the record has the write, or what has replaced it.
    fn is_in(&self, record: &Record) -> bool {
        let is_removed = !self.version.is_null() && record.is_tombstone();
        is_removed
            || self.dot.is_some_and(|dot| match self.change {
                // An amendment leaves no dot, but W homes have committed it (rule C3).
                QueuedChange::Amendment => record.newest().is_some(),
                _ if self.version.is_null() => record.context().covers(dot),
                // An earlier pass of the put has a lower tick, and would give the version another rank (rule V3).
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
