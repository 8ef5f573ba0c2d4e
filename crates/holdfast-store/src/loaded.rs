//! The rows that a load has read from the disk, kept for the step of the core that waits for them.
//!
//! They are a snapshot from the time of the read. The module `buffered` overlays newer writes.

use bytes::Bytes;
use holdfast_core::types::ids::{ChunkId, Partition};
use holdfast_core::types::storage::{ReadError, Space, Storage, StoredChunk, Visit};
use holdfast_core::wire::load::{Load, RowLoader};

/// A loaded range with more rows than this is probably a shard of a listing. It gets room for [`LISTED_BYTES`] at once,
/// because a buffer that grows by doubling copies each row once more.
const FEW_ROWS: usize = 4;
const LISTED_BYTES: usize = 24 << 10;

/// The result of loading one row, which may be that the row does not exist.
struct LoadedRow {
    space: Space,
    key: Vec<u8>,
    /// The row's value, its absence, or the read error. Errors are kept because a repeated read may take long to fail
    /// again.
    value: Result<Option<Bytes>, ReadError>,
}

/// A loaded range, which holds all rows with `from <= key < to`.
pub(crate) struct LoadedRange {
    space: Space,
    from: Vec<u8>,
    pub(crate) to: Vec<u8>,
    /// The keys and values of the loaded rows, concatenated. One buffer costs less than two allocations for each row.
    bytes: Vec<u8>,
    /// Three offsets in `bytes` for each row: the start of its key, the start of its value, and the end of its value.
    rows: Vec<[usize; 3]>,
}

impl LoadedRange {
    fn at(space: Space, from: Vec<u8>) -> Self {
        Self {
            space,
            to: from.clone(),
            from,
            bytes: Vec::new(),
            rows: Vec::new(),
        }
    }

    fn push(&mut self, key: &[u8], value: &[u8]) {
        let key_at = self.bytes.len();
        if self.rows.len() == FEW_ROWS {
            self.bytes.reserve(LISTED_BYTES);
        }
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
        self.rows.push([key_at, key_at + key.len(), self.bytes.len()]);
    }

    /// Ends the loaded range directly after its last row.
    fn end_at_last_row(&mut self) {
        if let Some(&[key_at, value_at, _]) = self.rows.last() {
            self.to = [&self.bytes[key_at..value_at], &[0]].concat();
        }
    }

    /// The range's rows with a key at or after `from`, in order.
    pub(crate) fn rows_from(&self, from: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
        let row = |&[key_at, value_at, end]: &[usize; 3]| (&self.bytes[key_at..value_at], &self.bytes[value_at..end]);
        let first = self.rows.partition_point(|at| row(at).0 < from);
        self.rows[first..].iter().map(row)
    }
}

/// The rows that a [`Load`] has read in advance for a step of the core.
#[derive(Default)]
pub struct LoadedRows {
    /// The rows that were loaded singly, sorted by keyspace and key.
    rows: Vec<LoadedRow>,
    /// The loaded ranges, sorted by keyspace and first key. No range lies within another.
    ranges: Vec<LoadedRange>,
    /// The keys at which scans have met an I/O error. They are kept because a repeated scan may take long to fail
    /// again.
    failed_at: Vec<(Space, Vec<u8>)>,
    /// The ids between which a partition's chunk headers were preloaded, both inclusive. The headers are not kept here,
    /// only in the engine's caches, because chunks change outside the core's batches of writes.
    chunks: Vec<(Partition, Option<ChunkId>, Option<ChunkId>)>,
    /// The start positions of chunk header scans that failed with an I/O error.
    chunks_failed_after: Vec<(Partition, Option<ChunkId>)>,
}

impl LoadedRows {
    /// Reads the rows of a load, and waits for the disk if need be.
    #[must_use]
    pub fn read(disk: &dyn Storage, load: &Load) -> Self {
        Self::read_by(disk, |loader| load.run(loader))
    }

    pub(crate) fn read_by(disk: &dyn Storage, read: impl FnOnce(&mut dyn RowLoader)) -> Self {
        let mut loader = Recorder {
            disk,
            loaded: Self::default(),
        };
        read(&mut loader);
        let Self { rows, ranges, .. } = &mut loader.loaded;
        rows.sort_unstable_by(|a, b| (a.space, &a.key).cmp(&(b.space, &b.key)));
        ranges.sort_unstable_by(|a, b| (a.space, &a.from, &b.to).cmp(&(b.space, &b.from, &a.to)));
        ranges.dedup_by(|later, earlier| later.space == earlier.space && later.to <= earlier.to);
        loader.loaded
    }

    /// The loaded result for a row, or `None` if the row was not loaded.
    #[must_use]
    pub fn get(&self, space: Space, key: &[u8]) -> Option<Result<Option<Bytes>, ReadError>> {
        if let Ok(at) = self
            .rows
            .binary_search_by(|row| (row.space, row.key.as_slice()).cmp(&(space, key)))
        {
            return Some(self.rows[at].value.clone());
        }
        let row = self.range_at(space, key)?.rows_from(key).next();
        Some(Ok(row
            .filter(|(found, _)| *found == key)
            .map(|(_, value)| Bytes::copy_from_slice(value))))
    }

    /// The key up to which rows were loaded without a gap, starting at `key`. `None` if `key` is in no loaded range.
    #[must_use]
    pub fn end_of_range(&self, space: Space, key: &[u8]) -> Option<&[u8]> {
        let first = self.range_at(space, key)?;
        let last = std::iter::successors(Some(first), |range| self.range_at(space, &range.to)).last()?;
        Some(&last.to)
    }

    /// Whether the headers of a partition's chunks were loaded from `after` to `last`. `None` stands for the
    /// partition's beginning in `after`, and for its end in `last`.
    #[must_use]
    pub fn has_chunks(&self, partition: Partition, after: Option<ChunkId>, last: Option<ChunkId>) -> bool {
        let reach = |from_here: Option<ChunkId>| {
            let holds = |&&(of, from, to): &&_| {
                of == partition && from <= from_here && Option::is_none_or(to, |to| Some(to) > from_here)
            };
            self.chunks
                .iter()
                .filter(holds)
                .map(|(_, _, to)| *to)
                .max_by_key(|to| (to.is_none(), *to))
        };
        let mut ends = std::iter::successors(reach(after), |end| end.and_then(|end| reach(Some(end))));
        ends.any(|end| end.is_none_or(|end| last.is_some_and(|last| last <= end)))
    }

    /// The lowest key in `[from, to)` at which a scan of this load failed with an I/O error.
    pub(crate) fn first_failure(&self, space: Space, from: &[u8], to: &[u8]) -> Option<&[u8]> {
        let in_space = self.failed_at.iter().filter(|(of, _)| *of == space);
        let keys = in_space.map(|(_, at)| at.as_slice());
        keys.filter(|at| (from..to).contains(at)).min()
    }

    /// Whether this load's scan of chunk headers from this position failed with an I/O error.
    pub(crate) fn have_chunks_failed(&self, partition: Partition, after: Option<ChunkId>) -> bool {
        self.chunks_failed_after.contains(&(partition, after))
    }

    /// Discards the preloaded rows as stale, but keeps the I/O errors so that the core does not retry those reads.
    pub(crate) fn keep_only_failures(&mut self) {
        self.rows.retain(|row| row.value == Err(ReadError::Io));
        self.ranges.clear();
    }

    /// The loaded range that contains `key`, or the one that reaches furthest if several do.
    pub(crate) fn range_at(&self, space: Space, key: &[u8]) -> Option<&LoadedRange> {
        let after = self
            .ranges
            .partition_point(|range| (range.space, range.from.as_slice()) <= (space, key));
        self.ranges[..after]
            .last()
            .filter(|range| range.space == space && key < range.to.as_slice())
    }
}

/// A `RowLoader` that reads from the disk, and records the results as [`LoadedRows`].
struct Recorder<'a> {
    disk: &'a dyn Storage,
    loaded: LoadedRows,
}

impl RowLoader for Recorder<'_> {
    fn row(&mut self, space: Space, key: Vec<u8>) -> Option<Bytes> {
        let value = self.disk.get(space, &key);
        let found = value.clone().ok().flatten();
        self.loaded.rows.push(LoadedRow { space, key, value });
        found
    }

    fn scan(&mut self, space: Space, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit) {
        let (mut range, mut has_stopped) = (LoadedRange::at(space, from.to_vec()), false);
        let scanned = self.disk.scan(space, from, to, &mut |key, value| {
            range.push(key, value);
            let next = visit(key, value);
            match &next {
                Visit::Next => {}
                Visit::Stop => has_stopped = true,
                Visit::SeekTo(target) => {
                    range.end_at_last_row();
                    let next_range = LoadedRange::at(space, target.clone());
                    self.loaded.ranges.push(std::mem::replace(&mut range, next_range));
                }
            }
            next
        });
        // After an error the preloaded range ends at its last good row, so that the core's scan continues in the engine
        // and meets the damage itself.
        if has_stopped || scanned.is_err() {
            range.end_at_last_row();
        } else {
            range.to = to.to_vec();
        }
        if scanned == Err(ReadError::Io) {
            self.loaded.failed_at.push((space, range.to.clone()));
        }
        if range.from < range.to {
            self.loaded.ranges.push(range);
        }
    }

    fn chunks(&mut self, partition: Partition, after: Option<ChunkId>, count_max: usize) -> Vec<StoredChunk> {
        if count_max == 0 {
            return Vec::new();
        }
        let chunks = self.disk.chunks(partition, after, count_max);
        if chunks == Err(ReadError::Io) {
            self.loaded.chunks_failed_after.push((partition, after));
        }
        let chunks = chunks.unwrap_or_default();
        let last = chunks
            .last()
            .filter(|_| chunks.len() == count_max)
            .map(|chunk| chunk.header.id);
        self.loaded.chunks.push((partition, after, last));
        chunks
    }
}
