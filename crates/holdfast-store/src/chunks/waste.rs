//! Tracks the segments that may waste space, and decides when the compactor runs and which segments it removes.
//!
//! No count of live bytes is stored, so a round of the compactor reads the whole index. The pause after a round is a
//! multiple of that time, which bounds its share of the disk however large the index is.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use super::SegmentNumber;
use super::record::SEGMENT_HEADER_BYTES;

/// Where holes exist, a segment that takes more space has pieces. An empty one keeps its header and the file system's
/// map of its blocks.
pub(super) const EMPTY_BYTES_MAX: u64 = 64 << 10;
/// The shortest pause before a round, in which the removals of one deletion gather.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The pause after a round, as a multiple of its time in the index. With holes, a round frees hardly more than inodes.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_FACTOR_WITH_HOLES: u32 = 1_000;
/// How long rounds are thorough after an operator has asked for space. The deleted chunks are removed only minutes later.
const THOROUGH_FOR: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, Debug)]
pub(super) struct SegmentUsage {
    pub disk_bytes: u64,
    pub live_bytes: u64,
    pub is_sealed: bool,
}

impl SegmentUsage {
    pub(super) const fn dead_bytes(self) -> u64 {
        self.disk_bytes.saturating_sub(self.live_bytes + SEGMENT_HEADER_BYTES)
    }

    /// Whether the segment is empty, or dead enough to be rewritten. Usually a move writes no more than it frees. A
    /// thorough round accepts a sixteenth, because space matters more than time then.
    pub(super) const fn is_worth_removing(self, is_thorough: bool, segment_bytes_max: u64) -> bool {
        let share_min = if is_thorough { 16 } else { 2 };
        // The minimum keeps a client that overwrites one object from causing a new segment every second.
        let is_large = self.dead_bytes() >= segment_bytes_max / 64;
        self.is_sealed && self.live_bytes == 0 || is_large && self.dead_bytes() * share_min >= self.disk_bytes
    }
}

/// One run of the compactor.
pub(super) struct Round {
    pub segments: BTreeSet<SegmentNumber>,
    /// Whether the disk is full, or an operator has asked for space.
    pub is_thorough: bool,
    /// How long the round has read the index.
    pub index_time: Duration,
    /// Whether the round has left segments to the next one.
    pub is_unfinished: bool,
}

#[derive(Debug, Default)]
struct State {
    segments: BTreeSet<SegmentNumber>,
    is_due: bool,
    pause: Duration,
    requested: Option<Instant>,
    is_stopped: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Waste {
    state: Mutex<State>,
    changed: Condvar,
    lacks_holes: AtomicBool,
    /// Whether the last round has left segments that a thorough one might rewrite.
    has_spared_segments: AtomicBool,
}

impl Waste {
    pub(crate) fn has_holes(&self) -> bool {
        !self.lacks_holes.load(Ordering::Relaxed)
    }

    pub(crate) fn do_without_holes(&self) {
        self.lacks_holes.store(true, Ordering::Relaxed);
    }

    /// Schedules a round for segments whose index entries have become fewer. It does so also without any, because a
    /// round that is running may leave some.
    pub(super) fn note(&self, segments: impl IntoIterator<Item = SegmentNumber>) {
        let mut state = self.state.lock();
        state.segments.extend(segments);
        if !state.is_due {
            state.is_due = true;
            self.changed.notify_one();
        }
    }

    /// Schedules a thorough round, unless the last one was thorough. The call is cheap, so each refused write makes it.
    pub(crate) fn note_full_disk(&self) {
        if self.has_spared_segments.swap(false, Ordering::Relaxed) {
            self.note([]);
        }
    }

    pub(crate) fn request(&self) {
        self.state.lock().requested = Some(Instant::now());
        self.note([]);
    }

    pub(crate) fn stop(&self) {
        self.state.lock().is_stopped = true;
        self.changed.notify_one();
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.state.lock().is_stopped
    }

    /// Blocks until a round is due and the pause is over. Returns `None` once the engine stops.
    pub(super) fn await_round(&self, is_full: impl Fn() -> bool) -> Option<Round> {
        let mut state = self.state.lock();
        (self.changed).wait_while(&mut state, |state| !state.is_due && !state.is_stopped);
        let pause = state.pause.max(PAUSE_MIN);
        (self.changed).wait_while_for(&mut state, |state| !state.is_stopped, pause);
        let is_requested = state.requested.is_some_and(|at| at.elapsed() < THOROUGH_FOR);
        let segments = (!state.is_stopped).then(|| std::mem::take(&mut state.segments))?;
        state.is_due = false;
        drop(state);
        Some(Round {
            segments,
            is_thorough: is_requested || is_full(),
            index_time: Duration::ZERO,
            is_unfinished: false,
        })
    }

    pub(super) fn end_round(&self, round: Round) {
        let has_spared_segments = !round.is_thorough && !round.segments.is_empty();
        self.has_spared_segments.store(has_spared_segments, Ordering::Relaxed);
        let factor = if self.has_holes() {
            PAUSE_FACTOR_WITH_HOLES
        } else {
            PAUSE_FACTOR
        };
        let mut state = self.state.lock();
        state.pause = round.index_time * factor;
        state.is_due |= round.is_unfinished;
        state.segments.extend(round.segments);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_goes_if_it_is_empty_or_dead_enough() {
        for (disk_mib, live_mib, is_sealed, expected) in [
            (256, 0, true, [true, true]),
            (256, 100, true, [true, true]),
            (256, 200, true, [false, true]),
            (256, 250, true, [false, false]),
            (1, 0, true, [true, true]),
            (1, 0, false, [false, false]),
            (100, 0, false, [true, true]),
        ] {
            let usage = SegmentUsage {
                disk_bytes: disk_mib << 20,
                live_bytes: live_mib << 20,
                is_sealed,
            };
            let found = [false, true].map(|is_thorough| usage.is_worth_removing(is_thorough, 256 << 20));
            assert_eq!(found, expected, "{usage:?}");
        }
    }
}
