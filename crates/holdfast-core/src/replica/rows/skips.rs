//! Decides which runs of deleted keys a walk skips, and learns runs from the rows that it has read (rule X3).
//!
//! A walk of records skips only in two cases, which the coordinator can both recognise: the first copy returns no rows
//! at all, or another copy is compared with such a walk. A walk of versions returns no tombstones anyway, so it skips a
//! run at its beginning without telling anybody. It ends inside any later run, so that the next fetch begins there.

use alloc::borrow::Cow;
use alloc::string::String;

use crate::replica::disk::deleted_runs::{RUN_ROWS_MIN, Run, RunScope, ShardRuns};
use crate::replica::rows::Rows;
use crate::types::place::seek_key;
use crate::types::storage::Visit;
use crate::wire::format::encoded::EncodedRecord;
use crate::wire::message::{ShardCursor, ShardWalk, WalkKind};

/// Skipping tombstones costs another fetch, which pays if it saves this many rows for each live row that is wanted.
const SKIPPED_PER_LIVE_ROW: usize = 32;

/// Caps the page size in [`rows_worth_skipping`], so that tombstones filling half of a listing's read are skipped.
const LIVE_ROWS_COUNTED_MAX: usize = 64;

/// The shortest run of tombstones at which a listing's scan ends, and leaves the rest to another fetch.
pub(super) fn rows_worth_skipping(walk: &ShardWalk) -> usize {
    RUN_ROWS_MIN.max(SKIPPED_PER_LIVE_ROW * LIVE_ROWS_COUNTED_MAX.min(walk.live_max as usize))
}

/// The runs of tombstones that one scan of a shard skips. Its load gets a copy, so that both decide alike (rule Q5).
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Skips {
    runs: ShardRuns,
    rows_min: usize,
}

impl Skips {
    pub(super) fn run_at(&self, key: &str) -> Option<&Run> {
        self.runs.around(key).filter(|run| run.row_count >= self.rows_min)
    }
}

/// Where a scan continues in a run of tombstones: the first copy stops, and compared copies seek past the run.
pub(super) fn after_run(walk: &ShardWalk, cursor: &ShardCursor, run: &Run) -> Visit {
    match cursor.known {
        Some(_) => Visit::SeekTo(seek_key(cursor.partition, walk.bucket, cursor.shard, &run.after())),
        None => Visit::Stop,
    }
}

fn first_key<'a>(walk: &'a ShardWalk, cursor: &'a ShardCursor) -> &'a str {
    cursor.from.as_str().max(&walk.prefix)
}

impl Rows<'_> {
    fn run_scope(&self, walk: &ShardWalk, cursor: &ShardCursor) -> RunScope {
        let held = self.held_as(cursor.partition, walk.bucket);
        let space = match walk.kind {
            WalkKind::Records => held.records(),
            WalkKind::Current | WalkKind::Versions => held.index(),
        };
        (space, cursor.partition, walk.bucket, cursor.shard)
    }

    fn runs(&self, walk: &ShardWalk, cursor: &ShardCursor) -> Option<&ShardRuns> {
        self.disk().deleted_runs().of(self.run_scope(walk, cursor))
    }

    /// The runs of tombstones that a scan skips. `checks_skip` says that it is compared with a scan without rows.
    pub(super) fn skips(
        &self,
        walk: &ShardWalk,
        cursor: &ShardCursor,
        checks_skip: impl Fn() -> bool,
    ) -> Option<Skips> {
        let runs = self.runs(walk, cursor)?;
        let rows_min = match cursor.known {
            None if walk.skips_runs => rows_worth_skipping(walk),
            Some(_) if checks_skip() => 0,
            _ => return None,
        };
        let runs = runs.clone();
        Some(Skips { runs, rows_min })
    }

    /// Remembers the runs of tombstones among the rows that a listing has scanned.
    pub(super) fn learn_runs(&mut self, walk: &ShardWalk, cursor: &ShardCursor, rows: &[(String, EncodedRecord)]) {
        let (scope, start) = (self.run_scope(walk, cursor), first_key(walk, cursor));
        let runs = self.disk_mut().deleted_runs_mut();
        let known = runs.of(scope);
        let rows_min = if known.is_some() { 1 } else { RUN_ROWS_MIN };
        // Start a new range of tombstones at its first tombstone, so that puts just before it do not split it.
        let before = start.strip_suffix('\0').unwrap_or(start);
        let mut start = known.and_then(|known| known.around(before)).map(|_| start);
        for stretch in rows.chunk_by(|(_, one), (_, next)| one.is_tombstone() == next.is_tombstone()) {
            let ((first, record), (last, _)) = (&stretch[0], &stretch[stretch.len() - 1]);
            let from = start.take().unwrap_or(first);
            if record.is_tombstone() && stretch.len() >= rows_min {
                let (from, last, row_count) = (from.into(), last.clone(), stretch.len());
                runs.learn(scope, Run { from, last, row_count });
            }
        }
    }

    /// Moves a versioned listing's cursor past the known range of removed versions that contains it, if there is one.
    pub(super) fn behind_run<'c>(&self, walk: &ShardWalk, cursor: &'c ShardCursor) -> Cow<'c, ShardCursor> {
        let runs = self.runs(walk, cursor);
        match runs.and_then(|runs| runs.around(first_key(walk, cursor))) {
            Some(run) => Cow::Owned(ShardCursor {
                from: run.after(),
                below: None,
                ..cursor.clone()
            }),
            None => Cow::Borrowed(cursor),
        }
    }

    /// Remembers that a versioned bucket's listing began with `row_count` removed versions, up to the key `last`.
    pub(super) fn learn_leading_run(&mut self, walk: &ShardWalk, cursor: &ShardCursor, last: String, row_count: usize) {
        // A scan that begins among a key's versions proves no run, because it has not seen the newer versions.
        if cursor.below.is_none() {
            let (scope, from) = (self.run_scope(walk, cursor), first_key(walk, cursor).into());
            let runs = self.disk_mut().deleted_runs_mut();
            runs.learn(scope, Run { from, last, row_count });
        }
    }
}
