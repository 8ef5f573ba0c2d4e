//! The queue of batches that wait for the journal. A thread that needs one of them written writes all of them as a
//! single fjall batch: one system call, and one version of a row that changed several times.
//!
//! **Invariant**: batches reach the journal in the order of their numbers, and none after a failure.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use holdfast_core::types::storage::WriteSeq;
use parking_lot::Mutex;

use crate::rows::KeyspaceId;

/// A row to set, or with `None` to remove.
pub(crate) type QueuedChange = (KeyspaceId, Bytes, Option<Bytes>);

#[derive(Default)]
struct Queued {
    changes: Vec<QueuedChange>,
    last: WriteSeq,
}

#[derive(Default)]
pub(crate) struct WriteQueue {
    queued: Mutex<Queued>,
    /// The lock of the thread that writes the queue out. It keeps the emptied buffer, so that the queue need not grow
    /// anew.
    writer: Mutex<Vec<QueuedChange>>,
    /// The last batch that has been written to the journal, synced or not.
    written: AtomicU64,
}

impl WriteQueue {
    /// Queues a batch, and returns its number.
    pub(crate) fn push(&self, changes: impl Iterator<Item = QueuedChange>) -> WriteSeq {
        let mut queued = self.queued.lock();
        queued.changes.extend(changes);
        queued.last.0 += 1;
        queued.last
    }

    pub(crate) fn last(&self) -> WriteSeq {
        self.queued.lock().last
    }

    pub(crate) fn written(&self) -> WriteSeq {
        WriteSeq(self.written.load(Ordering::Acquire))
    }

    /// Gives all queued batches to `commit`, unless the batch `up_to` is written already. `commit` says
    /// whether it has succeeded, and after one failure it must always fail.
    pub(crate) fn write_out(&self, up_to: WriteSeq, commit: impl FnOnce(&mut Vec<QueuedChange>) -> bool) {
        if self.written() >= up_to {
            return;
        }
        let mut changes = self.writer.lock();
        if self.written() >= up_to {
            return;
        }
        let last = {
            let mut queued = self.queued.lock();
            std::mem::swap(&mut queued.changes, &mut changes);
            queued.last
        };
        if commit(&mut changes) {
            self.written.store(last.0, Ordering::Release);
        }
        changes.clear();
        changes.shrink_to(BUFFER_CHANGES_MAX);
    }
}

/// The capacity, in changes, to which the write queue's buffer shrinks after a large batch.
const BUFFER_CHANGES_MAX: usize = 1_024;
