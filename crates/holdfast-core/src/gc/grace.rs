//! Shortens the grace period in which replaced bodies stay for their readers, as the disks fill up (rule X2). Also
//! estimates when space is freed next, which depends on that period.
//!
//! Free space is compared with the garbage, and not with the size of the disk. A nearly full file system that is shared
//! with other programs would otherwise break downloads for the sake of a few bytes.

use crate::config::NodeConfig;
use crate::gc::{GarbageCollection, GcStep, body_wait_ms, pass_every_ms};
use crate::replica::garbage::index::GarbageIndex;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::storage::default_reserve_bytes;

/// Replaced bodies keep their whole grace period while the fullest disk's free space is this multiple of the garbage.
/// The period shrinks to zero as the free space falls to the size of the garbage.
const ROOM_PER_GARBAGE: u64 = 4;

/// The shortest interval between two checks of the disks' free space, in milliseconds.
const ROOM_CHECK_MS: u64 = 1_000;

/// When a disk fills up, garbage collection starts after the gate's wait divided by this number, so that it includes
/// all deletions of one command. The later deletions would otherwise wait twice.
const GATHERINGS_PER_GATE: u64 = 30;

/// The fraction of garbage collection's usual delays that the disks' free space allows, in thousandths.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Grace(u64);

impl Grace {
    pub(super) const WHOLE: Self = Self(1_000);

    fn now(step: &GcStep<'_>) -> Self {
        // Ignores garbage that an absent member blocks, because a shorter grace period would not free it sooner.
        let garbage_bytes = step.garbage().index().bytes().saturating_sub(step.gc.held_bytes);
        if garbage_bytes == 0 {
            return Self::WHOLE;
        }
        // A witness is small and holds no bodies at rest, so its free space must not cut running downloads short.
        let up = step.layout().full_members().filter(|member| step.is_up(member.id));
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

impl GcStep<'_> {
    /// Starts the next pass earlier if the disks are filling up. Needs no timer, as writes and deletions wake the node.
    pub(super) fn check_room(&mut self) {
        let (now, config) = (self.now(), self.config());
        if self.garbage().index().bytes() == 0 {
            self.gc.grace = Grace::WHOLE;
            return;
        }
        if now.mono_us < self.gc.room_check_us {
            return;
        }
        let (grace, before) = (Grace::now(self), self.gc.grace);
        (self.gc.grace, self.gc.room_check_us) = (grace, now.after_ms(ROOM_CHECK_MS));
        if grace != Grace::WHOLE && !self.gc.must_pass_again {
            let due_us = self
                .gc
                .pass
                .began_us
                .saturating_add(pass_every_ms(config, grace).saturating_mul(1_000));
            let gathered_us = due_us.max(now.after_ms(config.gate_ms() / GATHERINGS_PER_GATE));
            let planned_us = if before == Grace::WHOLE {
                u64::MAX
            } else {
                self.gc.next_pass_us
            };
            self.gc.next_pass_us = planned_us.min(gathered_us);
        }
    }
}

impl GarbageCollection {
    /// The estimated time until garbage collection next frees space, unless it is blocked. `None` if it can free none.
    pub(super) fn freed_in_ms(&self, config: &NodeConfig, garbage: &GarbageIndex) -> Option<u64> {
        if garbage.bytes() <= self.held_bytes {
            return None;
        }
        let until_ms = |at_us: u64| at_us.saturating_sub(self.mono_us) / 1_000;
        if let Some(opens_us) = self.pass.first_gate_us.filter(|_| self.pass.is_running()) {
            return Some(until_ms(opens_us));
        }
        let wait_ms = if self.must_pass_again {
            0
        } else {
            body_wait_ms(config, self.grace)
        };
        // The estimate skips dead bodies past their grace period: absent members or hints block them.
        let from_ms = if self.held_bytes > 0 {
            self.wall_ms.saturating_sub(wait_ms)
        } else {
            0
        };
        let noted_ms = garbage.oldest_body_ms(from_ms).unwrap_or(0).min(self.wall_ms);
        let due_ms = noted_ms.saturating_add(wait_ms).saturating_sub(self.wall_ms);
        Some(due_ms.max(until_ms(self.next_pass_us)) + config.gate_ms())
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
