//! Counts the notes of garbage on this disk, so that status, metrics and operators need no scan.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::replica::garbage::absences::RecentBodies;
use crate::replica::scan_skipping_corruption::{END, ScannedRow, scan_skipping_corruption};
use crate::types::garbage::{GarbageBody, GarbageStats, OWED_PREFIX};
use crate::types::storage::{Space, Storage};
use crate::wire::format::garbage::decode_garbage;
use crate::wire::load::Load;

/// The most garbage notes (rows that name data to be freed) in one page of a scan.
const PAGE_ROWS: usize = 256;

/// The pages of garbage notes counted at the start. A busy node has millions, so its first collection counts the rest.
const PAGES_AT_START: usize = 16;

/// Garbage notes are counted by age in intervals of this many milliseconds: 288 counters for each day of backlog.
const INTERVAL_MS: u64 = 300_000;

/// Visits one page of the garbage notes with `from <= key < to`, until the visitor returns false. Returns the key of
/// the next note, if there is one. A damaged note is skipped, and its chunks stay until a sweep or another home finds
/// them.
pub(super) fn read_page(
    storage: &dyn Storage,
    from: &[u8],
    to: &[u8],
    mut visit: impl FnMut(&[u8], &[u8]) -> bool,
) -> Option<Vec<u8>> {
    if from >= to {
        return None;
    }
    let (mut rows_left, mut next) = (PAGE_ROWS, None);
    // Ignore a failed scan. The garbage that it has missed stays until a later pass.
    let _ = scan_skipping_corruption(storage, Space::Dead, from, to, &mut |key, row| {
        if rows_left == 0 {
            next = Some(key.to_vec());
            return false;
        }
        rows_left -= 1;
        if matches!(row, ScannedRow::Sound(row) if !visit(key, row)) {
            rows_left = 0;
        }
        true
    });
    next
}

/// The rows that must be loaded before [`read_page`] runs.
pub(crate) fn load_for_notes(from: &[u8], to: &[u8]) -> Load {
    Load::range(Space::Dead, from, to, PAGE_ROWS)
}

/// The counts of the garbage notes on this disk, and of the bytes that they name.
#[derive(Clone, Debug, Default)]
pub(crate) struct GarbageIndex {
    bodies: u64,
    bytes: u64,
    /// The number of garbage notes that were written in each interval of [`INTERVAL_MS`], and their bytes.
    by_interval: BTreeMap<u64, (u64, u64)>,
    /// The key from which garbage notes are not counted yet. Changes to those notes leave the counts alone.
    uncounted_from: Option<Vec<u8>>,
    freed_bodies: u64,
    freed_bytes: u64,
    /// The number of notes of bodies that absent members must still remove. They are in none of the other counts.
    owed_bodies: u64,
    pub(super) recent: RecentBodies,
}

impl GarbageIndex {
    /// Counts the first pages of garbage notes on disk. [`Self::count_more`] counts the rest later.
    pub(crate) fn read(storage: &dyn Storage) -> Self {
        let mut index = Self {
            uncounted_from: Some(Vec::new()),
            ..Self::default()
        };
        (0..PAGES_AT_START).for_each(|_| index.count_more(storage));
        index
    }

    /// The rows that must be loaded before [`Self::count_more`] runs.
    pub(crate) fn load_for_count(&self) -> Load {
        self.uncounted_from
            .as_ref()
            .map_or(Load::NONE, |from| load_for_notes(from, &END))
    }

    pub(super) fn count_more(&mut self, storage: &dyn Storage) {
        let Some(from) = self.uncounted_from.take() else { return };
        self.uncounted_from = read_page(storage, &from, &END, |key, row| {
            if let Ok(body) = decode_garbage(row) {
                self.add(key, &body);
            }
            true
        });
    }

    pub(crate) const fn is_counted(&self) -> bool {
        self.uncounted_from.is_none()
    }

    pub(crate) const fn notes(&self) -> u64 {
        self.bodies
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether absent members may still have to remove bodies.
    pub(crate) const fn may_owe(&self) -> bool {
        self.owed_bodies > 0 || !self.is_counted()
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.bodies == 0 && !self.may_owe()
    }

    /// When the comparisons that follow the last stored body are due (rule X1), in monotonic microseconds.
    pub(crate) const fn next_comparison_us(&self) -> Option<u64> {
        self.recent.compare_us
    }

    /// When the oldest garbage note since `from_ms` that names any bytes was written, in Unix milliseconds, rounded up.
    pub(crate) fn oldest_body_ms(&self, from_ms: u64) -> Option<u64> {
        let mut intervals = self.by_interval.range(from_ms / INTERVAL_MS..);
        let (interval, _) = intervals.find(|(_, (_, bytes))| *bytes > 0)?;
        Some((interval + 1) * INTERVAL_MS)
    }

    pub(super) const fn forget_owed(&mut self, count: u64) {
        self.owed_bodies = self.owed_bodies.saturating_sub(count);
    }

    /// The garbage counts for the status. A note is overdue if its interval ended before `overdue_before_ms`.
    pub(crate) fn stats(&self, overdue_before_ms: u64) -> GarbageStats {
        let in_time = self.by_interval.range(overdue_before_ms / INTERVAL_MS..);
        let add = |(bodies, bytes): (u64, u64), (_, of): (_, &(u64, u64))| (bodies + of.0, bytes.saturating_add(of.1));
        let (bodies_in_time, bytes_in_time) = in_time.fold((0, 0), add);
        GarbageStats {
            bodies: self.bodies,
            bytes: self.bytes,
            overdue_bodies: self.bodies.saturating_sub(bodies_in_time),
            overdue_bytes: self.bytes.saturating_sub(bytes_in_time),
            freed_bodies: self.freed_bodies,
            freed_bytes: self.freed_bytes,
            owed_bodies: self.owed_bodies,
            ..GarbageStats::default()
        }
    }

    fn covers(&self, key: &[u8]) -> bool {
        self.uncounted_from.as_deref().is_none_or(|from| key < from)
    }

    pub(super) fn add(&mut self, key: &[u8], body: &GarbageBody) {
        if key.starts_with(&OWED_PREFIX) {
            self.owed_bodies += u64::from(self.covers(key));
        } else if self.covers(key) {
            self.bodies += 1;
            self.bytes = self.bytes.saturating_add(body.bytes());
            let (count, bytes) = self.by_interval.entry(body.since_ms / INTERVAL_MS).or_default();
            (*count, *bytes) = (*count + 1, bytes.saturating_add(body.bytes()));
        }
    }

    /// Subtracts a garbage note from the counts, because it is about to be replaced.
    pub(super) fn subtract(&mut self, key: &[u8], body: &GarbageBody) {
        if !self.covers(key) {
            return;
        }
        self.bodies = self.bodies.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(body.bytes());
        let interval = body.since_ms / INTERVAL_MS;
        match self.by_interval.get_mut(&interval) {
            Some((count, bytes)) if *count > 1 => (*count, *bytes) = (*count - 1, bytes.saturating_sub(body.bytes())),
            _ => {
                self.by_interval.remove(&interval);
            }
        }
    }

    /// Updates the statistics of pending and freed garbage for a body that has been collected.
    pub(super) fn free(&mut self, key: &[u8], body: &GarbageBody) {
        self.subtract(key, body);
        self.freed_bodies += 1;
        self.freed_bytes = self.freed_bytes.saturating_add(body.bytes());
    }
}
