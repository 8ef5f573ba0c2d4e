//! What waits for this node's disk: replies that promise durability, and operations that count their
//! own copy (rule Q1).

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::types::ids::NodeId;
use crate::types::storage::WriteSeq;
use crate::wire::message::{Envelope, OpId};

/// The most replies that may wait for a sync. A working disk has some hundreds waiting, of some hundred bytes each.
const WAITING_MAX: usize = 32_768;

/// What waits for a batch to be on disk.
#[allow(
    clippy::large_enum_variant,
    reason = "nearly all that waits is replies; a box for each would cost more"
)]
pub(crate) enum SyncWaiter {
    /// A reply that promises that the batch is on disk.
    Reply(NodeId, Envelope),
    /// An operation that counts this node's copy towards its quorum once the batch is synced.
    OwnCopy(OpId),
    /// An operation that waits for a higher tick bound to be synced, so that it can issue its tick.
    TickBound(OpId),
}

/// The replies and operations that wait for a sync, in the order of their batches.
#[derive(Default)]
pub(crate) struct SyncQueue {
    synced: WriteSeq,
    waiting: VecDeque<(WriteSeq, SyncWaiter)>,
}

impl SyncQueue {
    /// The last batch that is synced to disk.
    pub(crate) const fn synced(&self) -> WriteSeq {
        self.synced
    }

    /// Whether so many replies wait for a sync that no further one may be queued.
    pub(crate) fn is_full(&self) -> bool {
        self.waiting.len() >= WAITING_MAX
    }

    /// Queues a waiter for the sync of batch `seq`. If that is synced already, the next sync releases the waiter.
    pub(crate) fn push(&mut self, seq: WriteSeq, waiter: SyncWaiter) {
        if seq <= self.synced {
            return self.waiting.push_front((seq, waiter));
        }
        let at = self.waiting.partition_point(|(needed, _)| *needed <= seq);
        self.waiting.insert(at, (seq, waiter));
    }

    /// Notes that everything up to `seq` is on disk, and returns what waited for it.
    pub(crate) fn take_synced(&mut self, seq: WriteSeq) -> Vec<SyncWaiter> {
        self.synced = self.synced.max(seq);
        let ready = self.waiting.partition_point(|(needed, _)| *needed <= self.synced);
        debug_assert!(
            self.waiting
                .iter()
                .take(ready)
                .all(|(needed, _)| *needed <= self.synced),
            "rule Q1: no answer leaves before its batch is synced"
        );
        self.waiting.drain(..ready).map(|(_, waiter)| waiter).collect()
    }
}
