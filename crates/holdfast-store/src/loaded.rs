//! The rows that a load has read from a disk, kept for the step of the core that waits for them.
//!
//! They are as the disk had them when they were read. The module `buffered` lays newer writes over them.

use bytes::Bytes;
use holdfast_core::types::ids::{ChunkId, Partition};
use holdfast_core::types::storage::{ReadError, Space, Storage, StoredChunk, Visit};
use holdfast_core::wire::load::{Load, RowLoader};

/// A range with more rows is probably a shard of a listing. It gets room for [`LISTED_BYTES`] at once, because a buffer
/// that grows by doubling copies each row once more.
const FEW_ROWS: usize = 4;
const LISTED_BYTES: usize = 24 << 10;

/// A row, or the knowledge that there is none.
struct LoadedRow {
    space: Space,
    key: Vec<u8>,
    /// A failed read is kept, too, because it may take long to fail again.
    value: Result<Option<Bytes>, ReadError>,
}

/// All rows with `from <= key < to`.
pub(crate) struct LoadedRange {
    space: Space,
    from: Vec<u8>,
    pub(crate) to: Vec<u8>,
    /// Keys and values, one after the other. One buffer costs less than two allocations for each row.
    bytes: Vec<u8>,
    /// For each row: where its key begins, where its value begins, and where that ends.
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

    /// Lets the range end right behind its last row.
    fn end_at_last_row(&mut self) {
        if let Some(&[key_at, value_at, _]) = self.rows.last() {
            self.to = [&self.bytes[key_at..value_at], &[0]].concat();
        }
    }

    /// The rows at or after a key, in order.
    pub(crate) fn rows_from(&self, from: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
        let row = |&[key_at, value_at, end]: &[usize; 3]| (&self.bytes[key_at..value_at], &self.bytes[value_at..end]);
        let first = self.rows.partition_point(|at| row(at).0 < from);
        self.rows[first..].iter().map(row)
    }
}

/// The result of a [`Load`].
#[derive(Default)]
pub struct LoadedRows {
    /// Sorted by keyspace and key.
    rows: Vec<LoadedRow>,
    /// Sorted by keyspace and first key. None lies within another.
    ranges: Vec<LoadedRange>,
    /// Where scans have met an error of the disk. It may take long to fail again.
    failed_at: Vec<(Space, Vec<u8>)>,
    /// The ids between which a partition's chunk headers were read, both inclusive. The headers only
    /// stay in the engine's caches, because chunks change without the core's batches.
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

    /// What the disk has answered for a row. `None`: the row was not loaded.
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

    /// Where the rows end that were loaded without a gap from this key on. `None`: the key was not loaded.
    #[must_use]
    pub fn end_of_range(&self, space: Space, key: &[u8]) -> Option<&[u8]> {
        let first = self.range_at(space, key)?;
        let last = std::iter::successors(Some(first), |range| self.range_at(space, &range.to)).last()?;
        Some(&last.to)
    }

    /// Whether the headers of a partition's chunks were loaded from one id to another. `None` is the
    /// partition's beginning, or its end.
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

    /// Discards the loaded rows as stale, but keeps the I/O errors so that the step does not retry those reads.
    pub(crate) fn keep_only_failures(&mut self) {
        self.rows.retain(|row| row.value == Err(ReadError::Io));
        self.ranges.clear();
    }

    /// The loaded range that holds a key and reaches furthest.
    pub(crate) fn range_at(&self, space: Space, key: &[u8]) -> Option<&LoadedRange> {
        let after = self
            .ranges
            .partition_point(|range| (range.space, range.from.as_slice()) <= (space, key));
        self.ranges[..after]
            .last()
            .filter(|range| range.space == space && key < range.to.as_slice())
    }
}

/// Reads from a disk, and keeps what it has read.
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
        // After damage the step reads on from the engine, and meets the damage itself.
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
