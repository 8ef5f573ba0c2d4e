//! Counts the notes of garbage on this disk, so that status, metrics and operators need no scan.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::replica::garbage::absences::RecentBodies;
use crate::replica::scan_skipping_corruption::{END, ScannedRow, scan_skipping_corruption};
use crate::types::garbage::{GarbageBody, GarbageStats, OWED_PREFIX};
use crate::types::storage::{Space, Storage};
use crate::wire::format::garbage::decode_garbage;
use crate::wire::load::Load;

/// The most notes that one step reads.
const PAGE_ROWS: usize = 256;

/// Pages that are counted before the node serves. A busy node has millions of notes, and its first
/// collection counts the rest.
const PAGES_AT_START: usize = 16;

/// Notes are counted by their time in intervals of this length, in milliseconds: 288 counters for each
/// day of backlog.
const INTERVAL_MS: u64 = 300_000;

/// Visits one page of the notes with `from <= key < to`. The page ends early when the visitor returns
/// false. Returns the key of the next note, if there is one. A damaged note stays where it is, and so do
/// its chunks until a sweep or another home finds them.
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
    // A disk that cannot be read keeps its garbage until a later pass.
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

/// What [`read_page`] reads.
pub(crate) fn load_for_notes(from: &[u8], to: &[u8]) -> Load {
    Load::range(Space::Dead, from, to, PAGE_ROWS)
}

/// How much garbage this node has noted, as on disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct GarbageIndex {
    bodies: u64,
    bytes: u64,
    /// The number of notes in each interval of [`INTERVAL_MS`], and their bytes.
    by_interval: BTreeMap<u64, (u64, u64)>,
    /// Notes from this key on are not in the counts yet, and changes to them are left out, too.
    uncounted_from: Option<Vec<u8>>,
    freed_bodies: u64,
    freed_bytes: u64,
    /// Notes of bodies that absent members must still remove. They are in none of the other counts.
    owed_bodies: u64,
    pub(super) recent: RecentBodies,
}

impl GarbageIndex {
    /// Counts the first notes on disk.
    pub(crate) fn read(storage: &dyn Storage) -> Self {
        let mut index = Self {
            uncounted_from: Some(Vec::new()),
            ..Self::default()
        };
        (0..PAGES_AT_START).for_each(|_| index.count_more(storage));
        index
    }

    /// What [`Self::count_more`] reads.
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

    /// When the comparisons after the last body are due, in monotonic microseconds.
    pub(crate) const fn next_comparison_us(&self) -> Option<u64> {
        self.recent.compare_us
    }

    /// When the oldest note with bytes since `from_ms` was written, in Unix milliseconds, rounded up.
    pub(crate) fn oldest_body_ms(&self, from_ms: u64) -> Option<u64> {
        let mut intervals = self.by_interval.range(from_ms / INTERVAL_MS..);
        let (interval, _) = intervals.find(|(_, (_, bytes))| *bytes > 0)?;
        Some((interval + 1) * INTERVAL_MS)
    }

    pub(super) const fn forget_owed(&mut self, count: u64) {
        self.owed_bodies = self.owed_bodies.saturating_sub(count);
    }

    /// The counts. A note is overdue if its interval ended before `overdue_before_ms`.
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

    /// Takes a note out of the counts that is about to be replaced.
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

    /// Takes a note out of the counts whose garbage is gone.
    pub(super) fn free(&mut self, key: &[u8], body: &GarbageBody) {
        self.subtract(key, body);
        self.freed_bodies += 1;
        self.freed_bytes = self.freed_bytes.saturating_add(body.bytes());
    }
}
