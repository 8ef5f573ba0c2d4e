//! Stragglers: operations that have answered their client and still send to members that have not
//! confirmed.
//!
//! Each keeps what it would send again: the bodies of a record, or a chunk of some MiB. A frozen
//! member confirms nothing, so every write adds a straggler until gossip holds the member down or
//! the deadlines pass. On a busy node that is a minute of writes, which is gigabytes. So their
//! number and bytes are limited, and the oldest ends first.
//!
//! Ending one early loses no write. It is on the disks that its answer counted, and the member gets
//! it through the next comparison (rule A1) or the next read. But the write of a record may not have
//! left its hint yet (rule H4), so all writes of chunks end before the first of those.

use alloc::collections::BTreeMap;

use crate::wire::message::OpId;

/// The most bytes that answered operations may hold for slow members. That is some seconds of a busy disk, so a member
/// that returns within that time has missed nothing. The queue to that member shares these bytes and adds little.
const BYTES_MAX: usize = 128 << 20;

/// The most answered operations that may still send to slow members. Each costs a KiB or two plus its bodies.
const COUNT_MAX: usize = 16_384;

/// Operations that no client waits for any more, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Stragglers {
    chunks: BTreeMap<OpId, usize>,
    records: BTreeMap<OpId, usize>,
    bytes: usize,
    /// How many operations that still sent to slow members were ended early since the start.
    pub(crate) given_up: u64,
}

impl Stragglers {
    /// Registers an answered operation that holds `bytes` for slow members, or updates its entry.
    pub(crate) fn insert(&mut self, op: OpId, bytes: usize, sends_chunk: bool) {
        self.remove(op);
        self.bytes += bytes;
        let held = if sends_chunk {
            &mut self.chunks
        } else {
            &mut self.records
        };
        held.insert(op, bytes);
    }

    /// Unregisters an answered operation that has ended, or is about to handle an event.
    pub(crate) fn remove(&mut self, op: OpId) {
        if let Some(bytes) = self.chunks.remove(&op).or_else(|| self.records.remove(&op)) {
            self.bytes -= bytes;
        }
    }

    /// Evicts the oldest answered operation, chunk writes first, if a limit is exceeded. The caller must end it.
    pub(crate) fn pop_excess(&mut self) -> Option<OpId> {
        if self.bytes <= BYTES_MAX && self.count() <= COUNT_MAX {
            return None;
        }
        let (op, bytes) = self.chunks.pop_first().or_else(|| self.records.pop_first())?;
        self.bytes -= bytes;
        self.given_up += 1;
        Some(op)
    }

    pub(crate) fn count(&self) -> usize {
        self.chunks.len() + self.records.len()
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_end_when_too_many_bytes_are_held() {
        let mut stragglers = Stragglers::default();
        for op in 0..32 {
            stragglers.insert(OpId(op), 4 << 20, true);
            assert_eq!(stragglers.pop_excess(), None, "{op}");
        }
        stragglers.insert(OpId(32), 4 << 20, true);
        assert_eq!(stragglers.pop_excess(), Some(OpId(0)));
        assert_eq!(stragglers.pop_excess(), None);
        assert_eq!(
            (stragglers.count(), stragglers.bytes(), stragglers.given_up),
            (32, BYTES_MAX, 1)
        );
    }

    #[test]
    fn the_oldest_end_when_there_are_too_many() {
        let mut stragglers = Stragglers::default();
        for op in 0..=COUNT_MAX as u64 {
            stragglers.insert(OpId(op), 0, true);
        }
        assert_eq!(stragglers.pop_excess(), Some(OpId(0)));
        assert_eq!(stragglers.pop_excess(), None);
    }

    #[test]
    fn chunks_do_not_displace_a_record_that_may_still_need_a_hint() {
        let mut stragglers = Stragglers::default();
        stragglers.insert(OpId(1), 1, false);
        stragglers.insert(OpId(2), BYTES_MAX, true);
        assert_eq!(stragglers.pop_excess(), Some(OpId(2)));
        stragglers.insert(OpId(3), BYTES_MAX, false);
        assert_eq!(stragglers.pop_excess(), Some(OpId(1)));
    }

    #[test]
    fn an_operation_counts_once_however_often_it_wakes() {
        let mut stragglers = Stragglers::default();
        stragglers.insert(OpId(1), 10, true);
        stragglers.insert(OpId(1), 7, true);
        assert_eq!((stragglers.count(), stragglers.bytes()), (1, 7));
        stragglers.remove(OpId(1));
        stragglers.remove(OpId(1));
        assert_eq!((stragglers.count(), stragglers.bytes()), (0, 0));
    }
}
