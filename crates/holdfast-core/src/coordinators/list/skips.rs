//! Lets the copies of a shard skip runs of deleted keys in a listing (rule X3).
//!
//! If the first copy returns no rows, it may have skipped tombstones, and so may the other copies. The range counts as
//! empty only if no copy has anything but tombstones in it. Otherwise the range is fetched again in full, because a
//! skipped tombstone may mask what another copy shows.

use alloc::vec::Vec;

use crate::coordinators::CoordinatorStep;
use crate::coordinators::list::{ListOp, SLOW_MAX, ShardFetch};
use crate::coordinators::page::MergedWalk;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::wire::message::{ShardWalk, WalkEnd};
use crate::wire::operation::{Progress, RESEND_MS};

impl ListOp {
    /// Loads this node's copies again if their runs of deleted keys have changed during the load, because the scan may
    /// then read rows that the load has skipped (rule Q5). Returns `None` if the scan can begin.
    pub(super) fn reload_if_outdated(&self, step: &mut CoordinatorStep<'_>) -> Option<Progress> {
        let shards = Vec::from_iter(self.asked.get(&step.me())?.iter().map(|at| self.cursor(*at)));
        let load = step.rows().load_for_walks(&self.walk(), &shards);
        if step.take_loaded(&load) {
            return None;
        }
        step.load_for(self.id, load);
        // The timeout still counts from the first load, so the listing turns to other homes if the runs keep changing.
        let late_us = self.asked_us + (RESEND_MS << self.slow.min(SLOW_MAX)) * 1_000;
        Some(Progress::Until(late_us.min(self.deadline_us)))
    }

    /// The shards to fetch next: those without rows, and those whose last scan ended among tombstones. The latter would
    /// otherwise run out of rows one after the other, and each would cost two round trips of its own.
    pub(super) fn shards_to_fetch(&self) -> Vec<usize> {
        let is_due = |at: &usize| self.feeds[*at].is_dry() || self.feeds[*at].is_held_up(self.page.missing());
        (0..self.feeds.len()).filter(is_due).collect()
    }

    /// Merges the scans of a shard's copies. `None`: the shard must be fetched again, with its tombstones.
    pub(super) fn merge(&mut self, walk: &ShardWalk, fetch: ShardFetch) -> Option<MergedWalk> {
        let feed = &mut self.feeds[fetch.shard];
        let last_of_first = fetch.walks.first().and_then(|first| first.rows.last());
        feed.is_among_tombstones = walk.skips_runs && last_of_first.is_none_or(|(_, record)| record.is_tombstone());
        if !walk.skips_runs || last_of_first.is_some() {
            return Some(fetch.merged(walk, feed));
        }
        let mut rows = fetch.walks.iter().flat_map(|copy| &copy.rows);
        if !rows.all(|(_, record)| record.is_tombstone()) {
            self.needs_tombstones = true;
            return None;
        }
        let end = fetch.walks.into_iter().map(|copy| copy.end).min();
        Some(MergedWalk {
            live: Vec::new(),
            end: end.unwrap_or(WalkEnd::Exhausted),
            differing: Vec::new(),
        })
    }
}
