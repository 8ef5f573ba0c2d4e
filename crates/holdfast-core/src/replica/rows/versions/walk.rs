//! Walks one index shard of a bucket with versions (rules Q4, V3). It merges two sorted ranges: the records of null
//! versions, and the index of all other versions.

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;
use core::cmp::Reverse;

use crate::replica::disk::deleted_runs::RUN_ROWS_MIN;
use crate::replica::rows::Rows;
use crate::replica::rows::held::{Held, RowSource};
use crate::replica::rows::shard_range::{WALK_BYTES_MAX, WalkRange, after_text};
use crate::replica::rows::skips::rows_worth_skipping;
use crate::replica::rows::versions::{NEWEST, ORDER, decode_newest, order_key};
use crate::replica::step::Step;
use crate::types::ids::VersionId;
use crate::types::place::{Place, SHARD_PREFIX_BYTES, after_key, seek_key};
use crate::types::storage::{ReadError, Space, Storage, Visit};
use crate::types::version::VersionRank;
use crate::wire::format::encoded::{EncodedRecord, RecordSummary};
use crate::wire::format::versions::{decode_ranked, record_in_newest};
use crate::wire::load::RowLoader;
use crate::wire::message::{ShardCursor, ShardWalk, WalkEnd, WalkKind, WalkPosition};
use crate::wire::paging::group_of;

/// The rows in the first batch after a seek. One row usually shows that a common prefix has a live key.
const ROWS_AFTER_SEEK: usize = 2;

/// The most rows that one batch of a versioned listing's read-ahead holds.
const ROWS_AT_ONCE_MAX: usize = 1_024;

/// The records that a listing has found in one shard, and where its scan ended.
type WalkedRows = (Vec<(String, EncodedRecord)>, WalkEnd);

/// A scanned version of a key, with its record if that is a value or a delete marker.
struct ScannedVersion {
    key: String,
    shown: Option<(VersionRank, EncodedRecord)>,
}

impl ScannedVersion {
    fn rank(&self) -> Option<VersionRank> {
        self.shown.as_ref().map(|(rank, _)| *rank)
    }

    fn position(&self, kind: WalkKind) -> WalkPosition<'_> {
        (&self.key, Reverse(self.rank().filter(|_| kind == WalkKind::Versions)))
    }
}

/// A buffered reader of either the null versions or the version index of a shard. A scan cannot pause, so the reader
/// reads ahead in batches that double in size.
struct Feed {
    held: Held,
    /// The tag of the index rows to read, or `None` to read the records of null versions.
    tag: Option<u8>,
    /// The key range that has not been scanned yet.
    range: WalkRange,
    rows: VecDeque<ScannedVersion>,
    rows_at_once: usize,
}

/// Turns the row key of a null version into a key of the version index, by inserting the index's tag.
fn tagged(tag: Option<u8>, mut key: Vec<u8>) -> Vec<u8> {
    key.splice(SHARD_PREFIX_BYTES..SHARD_PREFIX_BYTES, tag);
    key
}

impl Feed {
    fn new(held: Held, tag: Option<u8>, range: &WalkRange, walk: &ShardWalk) -> Self {
        let is_grouped = !walk.delimiter.is_empty();
        Self {
            held,
            tag,
            range: WalkRange {
                from: tagged(tag, range.from.clone()),
                to: tagged(tag, range.to.clone()),
            },
            rows: VecDeque::new(),
            rows_at_once: if is_grouped {
                ROWS_AFTER_SEEK
            } else {
                walk.live_max as usize + 1
            },
        }
    }

    const fn space(&self) -> Space {
        if self.tag.is_some() {
            self.held.index()
        } else {
            self.held.records()
        }
    }

    fn parse(&self, key: &[u8], row: &[u8]) -> Option<ScannedVersion> {
        let (place, record) = match self.tag {
            None => {
                let record = Bytes::copy_from_slice(self.held.record_in(row).ok()?);
                (Place::parse(key)?.0, Some(EncodedRecord::read_all(record).ok()?))
            }
            Some(NEWEST) => (Place::parse_tagged(key)?.0, decode_newest(row).ok()?.newest),
            Some(_) => (Place::parse_tagged(key)?.0, Some(decode_ranked(row).ok()?)),
        };
        let shown = record.and_then(|record| Some((record.rank()?, record)));
        Some(ScannedVersion { key: place.key, shown })
    }

    /// Reads the next batch of rows if the buffer is empty.
    fn fill(&mut self, source: &mut impl RowSource) -> Result<(), ReadError> {
        if !self.rows.is_empty() || self.range.from >= self.range.to {
            return Ok(());
        }
        let (mut rows, mut next, mut is_sound) = (VecDeque::new(), None, true);
        source.scan(self.space(), &self.range.from, &self.range.to, &mut |key, row| {
            let parsed = self.parse(key, row);
            is_sound = parsed.is_some();
            rows.extend(parsed);
            if is_sound && rows.len() < self.rows_at_once.min(ROWS_AT_ONCE_MAX) {
                return Visit::Next;
            }
            next = Some(after_key(key));
            Visit::Stop
        })?;
        if !is_sound {
            return Err(ReadError::Corrupt);
        }
        self.range.from = next.unwrap_or_else(|| self.range.to.clone());
        (self.rows, self.rows_at_once) = (rows, self.rows_at_once.saturating_mul(2));
        Ok(())
    }

    /// Skips the remaining keys of a common prefix. `beyond` is the first key after it, as a null version's row key.
    fn skip_group(&mut self, group: &str, beyond: Option<Vec<u8>>) {
        while self.rows.pop_front_if(|row| row.key.starts_with(group)).is_some() {}
        let beyond = beyond.map_or_else(|| self.range.to.clone(), |key| tagged(self.tag, key));
        if beyond > self.range.from {
            (self.range.from, self.rows_at_once) = (beyond, ROWS_AFTER_SEEK);
        }
    }
}

struct VersionWalk<'a> {
    walk: &'a ShardWalk,
    cursor: &'a ShardCursor,
    nulls: Feed,
    index: Feed,
    /// The run of removed versions with which this walk began: its last key and its number of rows (rule X3).
    leading_run: Option<(String, usize)>,
}

impl<'a> VersionWalk<'a> {
    fn new(held: Held, walk: &'a ShardWalk, cursor: &'a ShardCursor, until: Option<&WalkEnd>) -> Self {
        let range = WalkRange::of(walk, cursor, until);
        let tag = if walk.kind == WalkKind::Versions { ORDER } else { NEWEST };
        let mut index = Feed::new(held, Some(tag), &range, walk);
        if let Some(below) = cursor.below {
            let place = Place {
                partition: cursor.partition,
                bucket: walk.bucket,
                shard: cursor.shard,
                key: cursor.from.clone(),
                version: VersionId::NULL,
            };
            index.range.from = index.range.from.max(after_key(&order_key(&place, below)));
        }
        Self {
            walk,
            cursor,
            nulls: Feed::new(held, None, &range, walk),
            index,
            leading_run: None,
        }
    }

    /// Returns the next row in listing order from the null versions and the version index. In a listing of current
    /// versions both may have a row for the same key, and the one with the higher rank wins.
    fn next(&mut self, source: &mut impl RowSource) -> Result<Option<ScannedVersion>, ReadError> {
        let (kind, cursor) = (self.walk.kind, self.cursor);
        self.nulls.fill(source)?;
        let is_listed = |null: &mut ScannedVersion| {
            cursor.below.is_some() && null.key == cursor.from && null.rank() >= cursor.below
        };
        if self.nulls.rows.pop_front_if(is_listed).is_some() {
            self.nulls.fill(source)?;
        }
        self.index.fill(source)?;
        let (nulls, index) = (&mut self.nulls.rows, &mut self.index.rows);
        let order = match (nulls.front(), index.front()) {
            (Some(null), Some(other)) => null.position(kind).cmp(&other.position(kind)),
            (null, other) => null.is_none().cmp(&other.is_none()),
        };
        let null = nulls.pop_front_if(|_| order.is_le());
        let other = index.pop_front_if(|_| order.is_ge());
        Ok(null.into_iter().chain(other).max_by_key(ScannedVersion::rank))
    }

    /// The fast path for a walk of current versions: visits up to `rows_max` escaped keys and records without decoding
    /// them. It applies if there are no null versions and no delimiter, which is the usual case. Returns the number of
    /// rows, or `None` if it does not apply. It leaves a leading run of removed keys to the full walk, which learns it.
    fn skim(
        &self,
        source: &mut impl RowSource,
        rows_max: usize,
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<Option<usize>, ReadError> {
        let (nulls, index) = (&self.nulls, &self.index);
        let (mut is_possible, mut rows) = (self.walk.kind == WalkKind::Current && self.walk.delimiter.is_empty(), 0);
        if is_possible {
            source.scan(nulls.space(), &nulls.range.from, &nulls.range.to, &mut |_, _| {
                is_possible = false;
                Visit::Stop
            })?;
        }
        if is_possible {
            let mut shows_any = false;
            source.scan(index.space(), &index.range.from, &index.range.to, &mut |key, row| {
                if let Some((key, record)) = key.get(SHARD_PREFIX_BYTES + 1..).zip(record_in_newest(row)) {
                    visit(key, record);
                    shows_any = true;
                }
                rows += 1;
                is_possible = shows_any || rows < RUN_ROWS_MIN;
                if is_possible && rows < rows_max {
                    Visit::Next
                } else {
                    Visit::Stop
                }
            })?;
        }
        Ok(is_possible.then_some(rows))
    }

    /// Lists the shard's versions as far as the listing's limits allow, or exactly up to `until`.
    fn run(&mut self, source: &mut impl RowSource, until: Option<&WalkEnd>) -> Result<WalkedRows, ReadError> {
        let (walk, cursor) = (self.walk, self.cursor);
        let (mut rows, mut scanned, mut live, mut bytes) = (Vec::new(), 0, 0, 0);
        let (mut cut, mut removed_in_a_row) = (None, 0);
        while let Some(row) = self.next(source)? {
            if let Some(until) = until.filter(|until| !until.includes(row.position(walk.kind))) {
                return Ok((rows, until.clone()));
            }
            if let Some(cut) = cut {
                return Ok((rows, cut));
            }
            let record = row.shown.as_ref().map(|(_, record)| record);
            let is_live = record.is_some_and(|record| record.is_visible() || walk.kind == WalkKind::Versions);
            (scanned, live) = (scanned + 1, live + u32::from(is_live));
            bytes += row.key.len() + record.map_or(0, |record| record.as_bytes().len());
            removed_in_a_row = if record.is_none() { removed_in_a_row + 1 } else { 0 };
            let is_enough = live >= walk.live_max || !rows.is_empty() && removed_in_a_row >= rows_worth_skipping(walk);
            if scanned >= walk.rows_max || bytes >= WALK_BYTES_MAX || until.is_none() && is_enough {
                cut = Some(WalkEnd::at(row.position(walk.kind)));
            }
            if let Some(group) = group_of(&row.key, &walk.prefix, &walk.delimiter).filter(|_| is_live) {
                let beyond = after_text(group).map(|text| seek_key(cursor.partition, walk.bucket, cursor.shard, &text));
                self.nulls.skip_group(group, beyond.clone());
                self.index.skip_group(group, beyond);
            }
            match row.shown {
                Some((_, record)) => rows.push((row.key, record)),
                None if rows.is_empty() => self.leading_run = Some((row.key, scanned as usize)),
                None => {}
            }
        }
        Ok((rows, until.cloned().unwrap_or(WalkEnd::Exhausted)))
    }
}

/// Loads the rows that [`Rows::walk_versions`] reads.
pub(in crate::replica::rows) fn load_walk(
    mut loader: &mut dyn RowLoader,
    held: Held,
    walk: &ShardWalk,
    cursor: &ShardCursor,
) {
    let until = cursor.known.as_ref().map(|(end, _)| end);
    let mut walker = VersionWalk::new(held, walk, cursor, until);
    let (rows_max, mut live) = (
        until.map_or(walk.live_max.saturating_add(1), |_| walk.rows_max) as usize,
        0,
    );
    let skimmed = walker.skim(&mut loader, rows_max, &mut |_, record| {
        live += usize::from(until.is_none() && RecordSummary::peek_visible(record) == Ok(true));
    });
    // Prefetch with the full scan only if the fast scan neither reached the range's end nor found only live rows.
    if !skimmed.is_ok_and(|rows| rows.is_some_and(|rows| rows < rows_max || live == rows)) {
        let _ = walker.run(&mut loader, until);
    }
}

impl Rows<'_> {
    /// Visits a shard's current versions up to the end of another copy's listing, without decoding them. Returns false
    /// if that is not possible, and the full walk is needed.
    pub(in crate::replica::rows) fn skim_versions(
        &self,
        walk: &ShardWalk,
        cursor: &ShardCursor,
        until: &WalkEnd,
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> bool {
        let cursor = &*self.behind_run(walk, cursor);
        let walker = VersionWalk::new(self.held_as(cursor.partition, walk.bucket), walk, cursor, Some(until));
        let rows_max = walk.rows_max as usize;
        let skimmed = walker.skim(&mut self.io().storage(), rows_max, visit);
        skimmed.is_ok_and(|rows| rows.is_some_and(|rows| rows < rows_max))
    }

    /// Lists a shard of a bucket with versions. A damaged index row fails it, and is rebuilt so that a retry succeeds.
    pub(in crate::replica::rows) fn walk_versions(
        &mut self,
        walk: &ShardWalk,
        cursor: &ShardCursor,
        until: Option<&WalkEnd>,
    ) -> Result<WalkedRows, ReadError> {
        let held = self.held_as(cursor.partition, walk.bucket);
        let cursor = &*self.behind_run(walk, cursor);
        let mut walker = VersionWalk::new(held, walk, cursor, until);
        let walked = walker.run(&mut self.io().storage(), until);
        if let Some((last, row_count)) = walker.leading_run.take() {
            self.learn_leading_run(walk, cursor, last, row_count);
        }
        if walked == Err(ReadError::Corrupt) {
            let WalkRange { from, to } = &walker.index.range;
            let mut first = from.clone();
            let _ = Storage::scan(self.io().storage(), held.index(), from.min(to), to, &mut |key, _| {
                first = after_key(key);
                Visit::Next
            });
            let damaged = self.io().storage().damaged_row(held.index(), (&first).min(to), to);
            if let Some((place, _)) = damaged.as_deref().and_then(Place::parse_tagged) {
                self.rebuild_index(held, &place);
            }
        }
        walked
    }
}
