//! Remembers on disk how far a scrub has come, so that it continues after a restart. A node that
//! restarts every few weeks would otherwise never finish one.

use crate::replica::disk::Disk;
use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::storage::{Batch, ScrubPosition, Space};

/// The key of the row in [`Space::Meta`] that stores the scrub's progress.
const KEY: &[u8] = b"scrubbed";

/// The first byte of the scrub's progress row between scrubs, as in earlier releases. Those also stored the partition
/// that their scrub had reached, which is ignored.
const BETWEEN_SCRUBS: u8 = 1;

/// The first byte of the scrub's progress row while a scrub is under way.
const UNDER_WAY: u8 = 2;

/// The scrub's progress as it is stored on disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ScrubMemory {
    /// When the last scrub ended, in Unix milliseconds. Before the first one ends: when this disk
    /// was first used.
    pub(crate) ended_ms: u64,
    /// The position at which an interrupted scrub resumes. It is the default position if no scrub is under way.
    pub(crate) next: ScrubPosition,
}

impl ScrubMemory {
    /// Reads the scrub's stored progress. Returns `None` if the row is missing or unreadable.
    pub(crate) fn read(disk: &Disk<'_>) -> Option<Self> {
        let row = disk.read_meta(KEY).ok()??;
        Self::decode(&row).ok()
    }

    pub(crate) fn is_under_way(&self) -> bool {
        self.next != ScrubPosition::default()
    }

    /// Adds the row with the scrub's progress to a batch.
    pub(crate) fn write(&self, batch: &mut Batch) {
        let mut row = Encoder::with_capacity(11);
        let is_under_way = self.is_under_way();
        row.u8(if is_under_way { UNDER_WAY } else { BETWEEN_SCRUBS });
        row.u64(self.ended_ms);
        if is_under_way {
            row.u32(self.next.segment);
            self.next.doubtful.iter().for_each(|segment| row.u32(*segment));
        } else {
            row.u16(0);
        }
        batch.put(Space::Meta, KEY.to_vec(), row.into_vec());
    }

    fn decode(row: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Decoder::over_slice(row);
        let version = reader.u8()?;
        let (ended_ms, mut next) = (reader.u64()?, ScrubPosition::default());
        match version {
            BETWEEN_SCRUBS => _ = reader.u16()?,
            UNDER_WAY => {
                next.segment = reader.u32()?;
                while reader.remaining() > 0 {
                    next.doubtful.push(reader.u32()?);
                }
            }
            _ => {
                let what = "memory of scrubs";
                return Err(DecodeError::UnknownVersion { what, version });
            }
        }
        reader.finish()?;
        Ok(Self { ended_ms, next })
    }

    /// The time until the next scrub, in milliseconds. An overdue scrub waits too, because a starting node is busy.
    pub(crate) const fn wait_ms(&self, wall_ms: u64, every_ms: u64) -> u64 {
        let left_ms = every_ms.saturating_sub(wall_ms.saturating_sub(self.ended_ms));
        let least_ms = every_ms / 720;
        if left_ms > least_ms { left_ms } else { least_ms }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_round_trips_and_tells_when_the_next_scrub_is_due() {
        let memory = ScrubMemory {
            ended_ms: 1_000_000,
            next: ScrubPosition {
                segment: 7,
                doubtful: [2, 5].into(),
            },
        };
        let mut batch = Batch::default();
        memory.write(&mut batch);
        let row = batch.changes[0].2.clone().expect("a value");
        assert_eq!(ScrubMemory::decode(&row), Ok(memory.clone()));
        let earlier = ScrubMemory::decode(&[1, 0, 0, 0, 0, 0, 0, 0, 0, 7, 0]);
        assert!(earlier.is_ok_and(|earlier| !earlier.is_under_way()));
        assert_eq!(memory.wait_ms(1_000_000, 3_000), 3_000);
        assert_eq!(memory.wait_ms(1_001_000, 3_000), 2_000);
        assert_eq!(memory.wait_ms(9_000_000, 3_000), 4, "overdue");
        assert_eq!(memory.wait_ms(10, 3_000), 3_000, "a clock that went back");
    }
}
