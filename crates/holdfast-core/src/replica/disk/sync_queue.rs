//! What waits for this node's disk: replies that promise durability, and operations that count their
//! own copy (rule Q1).

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::types::ids::NodeId;
use crate::types::storage::WriteSeq;
use crate::wire::message::{Envelope, OpId};

/// The most replies that may wait for the disk. A working disk has some hundreds waiting; each is some
/// hundred bytes.
const WAITING_MAX: usize = 32_768;

/// What waits for a batch to be on disk.
#[allow(
    clippy::large_enum_variant,
    reason = "nearly all that waits is replies; a box for each would cost more"
)]
pub(crate) enum SyncWaiter {
    /// A reply that promises that the batch is on disk.
    Reply(NodeId, Envelope),
    /// An operation that counts this node's copy.
    OwnCopy(OpId),
    /// An operation that needs a tick above the bound that was on disk when it asked.
    TickBound(OpId),
}

/// Who waits for which batch, in the order of the batches.
#[derive(Default)]
pub(crate) struct SyncQueue {
    synced: WriteSeq,
    waiting: VecDeque<(WriteSeq, SyncWaiter)>,
}

impl SyncQueue {
    /// Everything up to this batch is on disk.
    pub(crate) const fn synced(&self) -> WriteSeq {
        self.synced
    }

    /// Whether the disk is so far behind that nothing more may wait for it.
    pub(crate) fn is_full(&self) -> bool {
        self.waiting.len() >= WAITING_MAX
    }

    /// Waits for a batch. One that is on disk already is answered with the next sync.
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
