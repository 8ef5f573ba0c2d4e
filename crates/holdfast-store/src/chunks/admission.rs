//! Decides which ranges of chunks enter the page cache: those that are read a third time.
//!
//! On a node with more data than memory, most ranges are evicted before they are read again. Reading
//! them through the page cache takes fresh pages and a copy, and evicts rows. So the first reads of a
//! range are direct ones, and are only counted here (decision 44).
//!
//! **Weak**: a popular range is read from the disk three times, and twice more after a restart or when
//! the counters are cleared. Ranges may share a counter, which admits them early.

use holdfast_core::types::erasure::BLOCK_BYTES;
use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::ChunkLocation;
use super::direct::DIRECT_BYTES_MIN;

/// Bytes that a download reads at a time: enough to make the cost of a request small, few enough that many
/// downloads fit in memory. Ranges are admitted in this unit.
pub const RANGE_BYTES: u32 = 1 << 20;
/// Direct reads of a range before it is admitted to the page cache. A lower value saves disk reads, a higher one saves
/// CPU.
const DIRECT_READS: u8 = 2;
/// Size of the hash table that counts the reads of ranges. It takes 256 KiB.
const COUNTER_COUNT: usize = 1 << 18;
/// All read counters are cleared after this many direct reads (32 GiB), before more than one counter in eight is in
/// use.
const READS_PER_PERIOD: usize = COUNTER_COUNT / 8;

/// Counts the recent reads of each range of a chunk, to decide which ranges enter the page cache.
#[derive(Default)]
pub(super) struct CacheAdmission(Mutex<ReadCounts>);

#[derive(Default)]
struct ReadCounts {
    /// Counts of direct reads, indexed by a hash of the range. Allocated at the first read.
    by_range: Vec<u8>,
    total: usize,
}

impl CacheAdmission {
    /// Whether the range that begins at `from` is read through the page cache. Small chunks always are,
    /// because they were written through it.
    pub(super) fn is_admitted(&self, location: &ChunkLocation, from: u32) -> bool {
        let index = counter_index(location, from);
        location.end() - location.offset < DIRECT_BYTES_MIN || self.0.lock().by_range.get(index) >= Some(&DIRECT_READS)
    }

    pub(super) fn count_direct_read(&self, location: &ChunkLocation, from: u32) {
        let mut counts = self.0.lock();
        if counts.total.is_multiple_of(READS_PER_PERIOD) {
            counts.by_range = vec![0; COUNTER_COUNT];
        }
        counts.total += 1;
        let count = &mut counts.by_range[counter_index(location, from)];
        *count = count.saturating_add(1);
    }
}

fn counter_index(location: &ChunkLocation, from: u32) -> usize {
    // Adds the fragment's offset in its chunk, because a download aligns its ranges to the chunk, and a fragment may
    // begin in the middle of a range.
    let start = location.piece.run(location.header.length, BLOCK_BYTES).start;
    let from = from.saturating_add(start % RANGE_BYTES);
    let place = location.offset + u64::from(from - from % RANGE_BYTES);
    xxh3_64_with_seed(&place.to_le_bytes(), u64::from(location.segment.0)) as usize % COUNTER_COUNT
}
