//! Shortens the time for which replaced bodies stay for their readers, as the disks run out of room (rule X2).
//!
//! Room is compared with the garbage, and not with the size of the disk. A nearly full file system that is shared with other
//! programs would otherwise break downloads for the sake of a few bytes.

use crate::gc::GcStep;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::storage::default_reserve_bytes;

/// The wait is whole while the fullest disk has room for this multiple of the garbage. It is gone once the room is no larger than the garbage.
const ROOM_PER_GARBAGE: u64 = 4;

/// The part of the usual waits that the disks can afford, in thousandths.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Grace(u64);

impl Grace {
    pub(super) const WHOLE: Self = Self(1_000);

    pub(super) fn now(step: &GcStep<'_>) -> Self {
        // Garbage that waits for an absent member would go no sooner.
        let garbage_bytes = step.garbage().index().bytes().saturating_sub(step.gc.held_bytes);
        if garbage_bytes == 0 {
            return Self::WHOLE;
        }
        let up = step.layout().serving().filter(|member| step.is_up(member.id));
        let disks = up.filter_map(|member| step.membership().gossip.facts_of(member.id));
        let room = disks.filter(|disk| disk.disk_total_bytes > 0).map(|disk| {
            let unusable = disk
                .disk_used_bytes
                .saturating_add(default_reserve_bytes(disk.disk_total_bytes));
            disk.disk_total_bytes.saturating_sub(unusable)
        });
        let own = step.disk().is_full().then_some(0);
        (room.chain(own).min()).map_or(Self::WHOLE, |room_bytes| Self::of(room_bytes, garbage_bytes))
    }

    fn of(room_bytes: u64, garbage_bytes: u64) -> Self {
        let spare = u128::from(room_bytes.saturating_sub(garbage_bytes)) * 1_000;
        Self((spare / (u128::from(garbage_bytes) * u128::from(ROOM_PER_GARBAGE - 1))).min(1_000) as u64)
    }

    pub(super) fn shorten(self, wait_ms: u64) -> u64 {
        (u128::from(wait_ms) * u128::from(self.0) / 1_000) as u64
    }
}

impl Default for Grace {
    fn default() -> Self {
        Self::WHOLE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_falls_evenly_from_four_times_the_garbage_to_once() {
        let waits = [9_000, 400, 250, 100, 0].map(|room_bytes| Grace::of(room_bytes, 100).shorten(3_600));
        assert_eq!(waits, [3_600, 3_600, 1_800, 0, 0]);
    }
}
