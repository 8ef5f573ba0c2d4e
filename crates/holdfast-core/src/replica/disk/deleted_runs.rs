//! Remembers ranges of keys in which this disk holds only tombstones, so that listings can skip them (rule X3).
//!
//! **Invariant**: no key in a run has a value or a delete marker on this disk. Walks find the runs, and every batch
//! splits those into which it writes. The row count of a run is an estimate, which only decides whether a skip pays.
//!
//! Runs are not stored, so the first listings after a start read all tombstones again.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::types::ids::{BucketId, Partition};
use crate::types::place::Place;
use crate::types::storage::{Batch, Space};
use crate::wire::format::encoded::RecordSummary;
use crate::wire::format::hint::row_in_hint;
use crate::wire::format::limit::OBJECT_KEY_BYTES_MAX;
use crate::wire::format::record::record_in_row;

/// The fewest tombstones that are remembered as a run. Fewer are read faster than a listing makes another fetch.
pub(crate) const RUN_ROWS_MIN: usize = 64;

/// With more runs of tombstones than this, all are forgotten. That also drops those that have been collected.
const RUNS_MAX: usize = 4_096;

/// Where a run of tombstones lies: the keyspace (records, or the version index), partition, bucket and shard.
pub(crate) type RunScope = (Space, Partition, BucketId, u16);

/// A range of keys that holds only tombstones on this disk, including both ends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Run {
    pub(crate) from: String,
    pub(crate) last: String,
    pub(crate) row_count: usize,
}

impl Run {
    /// The first key after this run of tombstones.
    pub(crate) fn after(&self) -> String {
        format!("{}\0", self.last)
    }

    /// Whether this range of tombstones ends before `key`, and is not adjacent to it.
    fn is_apart_from(&self, key: &str) -> bool {
        *self.last < *key && key.strip_suffix('\0') != Some(&self.last)
    }
}

/// The runs of tombstones in one shard, sorted and without overlaps. A load shares them without copying.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ShardRuns(Arc<Vec<Run>>);

impl ShardRuns {
    fn index_of(&self, key: &str) -> Option<usize> {
        let at = self.0.partition_point(|run| *run.last < *key);
        self.0.get(at).is_some_and(|run| *run.from <= *key).then_some(at)
    }

    /// The run of tombstones that contains a key.
    pub(crate) fn around(&self, key: &str) -> Option<&Run> {
        self.index_of(key).map(|at| &self.0[at])
    }

    /// Adds a run of tombstones, and merges it with the runs that it overlaps or adjoins.
    fn add(&mut self, mut new: Run) {
        let first = self.0.partition_point(|run| run.is_apart_from(&new.from));
        let end = self.0.partition_point(|run| !new.is_apart_from(&run.from));
        let touched = &self.0[first..end];
        let is_known = |run: &Run| run.from <= new.from && new.last <= run.last && new.row_count <= run.row_count;
        if touched.iter().any(is_known) || touched.is_empty() && new.row_count < RUN_ROWS_MIN {
            return;
        }
        // Where known ranges of tombstones overlap the new one, count their rows only once.
        let (mut walked_again, mut beside) = (0, 0);
        for run in touched {
            let overlaps = run.from <= new.last && new.from <= run.last;
            *(if overlaps { &mut walked_again } else { &mut beside }) += run.row_count;
        }
        new.row_count = new.row_count.max(walked_again) + beside;
        if let Some((first, last)) = touched.first().zip(touched.last()) {
            (new.from, new.last) = (new.from.min(first.from.clone()), new.last.max(last.last.clone()));
        }
        Arc::make_mut(&mut self.0).splice(first..end, [new]);
    }

    /// Splits a run of tombstones at a key. Each part is assumed to have half of the rows, so that many splits cannot
    /// leave many tiny runs that look long.
    fn split(&mut self, key: &str) {
        let Some(at) = self.index_of(key) else { return };
        let Run { from, last, row_count } = self.0[at].clone();
        let row_count = row_count / 2;
        let parts = [(from, text_before(key)), (format!("{key}\0"), last)]
            .map(|(from, last)| Run { from, last, row_count })
            .into_iter()
            .filter(|run| run.from <= run.last && *run.last != *key && row_count >= RUN_ROWS_MIN);
        Arc::make_mut(&mut self.0).splice(at..=at, parts);
    }
}

/// A string that sorts shortly before a key. It may become a listing's marker, so it obeys the length limit of keys.
fn text_before(key: &str) -> String {
    let mut text = String::from(key);
    if let Some(lower) = text
        .pop()
        .and_then(|last| char::from_u32(u32::from(last).checked_sub(1)?))
    {
        text.push(lower);
        text.extend((text.len() + char::MAX.len_utf8() <= OBJECT_KEY_BYTES_MAX).then_some(char::MAX));
    }
    text
}

/// The cached key ranges ("runs") that hold only tombstones, for each index shard (rule X3).
#[derive(Default)]
pub(crate) struct DeletedRuns {
    shards: BTreeMap<RunScope, ShardRuns>,
    run_count: usize,
}

impl DeletedRuns {
    pub(crate) fn of(&self, scope: RunScope) -> Option<&ShardRuns> {
        self.shards.get(&scope)
    }

    /// Remembers a range in which a listing has found only tombstones. No write may lie between its scan and this call.
    pub(crate) fn learn(&mut self, scope: RunScope, run: Run) {
        if run.row_count >= RUN_ROWS_MIN {
            self.shards.entry(scope).or_default();
        }
        self.change(scope, |runs| runs.add(run));
    }

    fn change(&mut self, scope: RunScope, change: impl FnOnce(&mut ShardRuns)) {
        let Some(runs) = self.shards.get_mut(&scope) else {
            return;
        };
        self.run_count -= runs.0.len();
        change(runs);
        self.run_count += runs.0.len();
        if runs.0.is_empty() {
            self.shards.remove(&scope);
        }
        if self.run_count > RUNS_MAX {
            *self = Self::default();
        }
    }

    /// Splits the runs of tombstones into which a batch writes anything but a tombstone.
    pub(super) fn note(&mut self, batch: &Batch) {
        if self.shards.is_empty() {
            return;
        }
        for (space, key, row) in &batch.changes {
            let Some(row) = row else { continue };
            let (parsed, record, spaces): (_, _, &[Space]) = match space {
                Space::Rows => (
                    Place::parse(key),
                    record_in_row(row).ok(),
                    &[Space::Rows, Space::Versions],
                ),
                Space::Hints => (
                    Place::parse(key),
                    row_in_hint(row).and_then(record_in_row).ok(),
                    &[Space::Hints, Space::HintVersions],
                ),
                // A rebuild of the version index writes no record, but must still invalidate the runs that it touches.
                Space::Versions | Space::HintVersions => (Place::parse_tagged(key), None, core::slice::from_ref(space)),
                _ => continue,
            };
            let Some((place, _)) = parsed else { continue };
            let is_tombstone = |record| RecordSummary::in_record(record).is_ok_and(RecordSummary::is_tombstone);
            for space in spaces {
                let scope = (*space, place.partition, place.bucket, place.shard);
                let is_in_run = self.of(scope).is_some_and(|runs| runs.around(&place.key).is_some());
                if is_in_run && !record.is_some_and(is_tombstone) {
                    self.change(scope, |runs| runs.split(&place.key));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;
    use proptest::collection::vec;
    use proptest::prelude::{any, prop_assert, proptest};

    use super::*;

    proptest! {
        #[test]
        fn runs_ascend_and_never_cover_a_key_that_was_put(
            steps in vec((any::<bool>(), "[\0ab\u{e000}]{0,3}", "[\0ab\u{e000}]{0,3}"), 0..40),
        ) {
            let (mut runs, mut live) = (ShardRuns::default(), BTreeSet::new());
            for (is_put, one, other) in steps {
                if is_put {
                    runs.split(&one);
                    live.insert(one);
                } else {
                    let (from, last) = (one.clone().min(other.clone()), one.max(other));
                    live.retain(|key| *key < from || last < *key);
                    runs.add(Run { from, last, row_count: 1_000 });
                }
                prop_assert!(runs.0.windows(2).all(|pair| pair[0].last < pair[1].from));
                prop_assert!(live.iter().all(|key| runs.around(key).is_none()));
            }
        }
    }
}
