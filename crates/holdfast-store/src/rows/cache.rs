//! Empties the block cache when a node is idle. A busy node needs the cache. An idle one keeps megabytes in it, in
//! pieces that keep three times as much of the allocator's memory in use.
//!
//! lsm-tree's cache has no method for that. But it weighs blocks by the size in their headers, so empty blocks that
//! claim to be large push everything else out. After a load of 500,000 objects of 4 KiB, an idle node had 38 MB of
//! anonymous memory: 10 were the cache, and 15 were kept in use by it.
//!
//! Those filler blocks are then made weightless. With their weight they would keep the four fifths of the cache that
//! are reserved for hot blocks, and a working set above one fifth would hardly ever be cached again.
//!
//! **Weak**: this uses public functions that are not promised to stay. If a later version lacks them, this does not
//! compile. If it weighs blocks in another way, the tests below fail, and the only harm is memory. The cache's own
//! index keeps the size that it had when the cache was fullest.

use lsm_tree::table::block::{BlockType, Header};
use lsm_tree::table::{Block, BlockOffset, GlobalTableId};
use lsm_tree::{Cache, Checksum, Slice};

/// A filler block that flushes the cache weighs its capacity divided by this number. It must fit a shard even on a
/// machine with many cores: the cache has several shards for each core, and reserves four fifths of each for blocks
/// that were requested more than once.
const WEIGHT_PARTS: u64 = 2_048;
/// The filler blocks add up to this multiple of the cache's capacity, so that every shard is filled completely.
const PASSES: u64 = 4;

/// A tree id for the filler blocks that no real tree has, because fjall counts its trees from 0.
const NO_TREE: u64 = u64::MAX;

pub(super) fn empty(cache: &Cache) {
    let table = GlobalTableId::from((NO_TREE, 0));
    let offsets = || (0..PASSES * WEIGHT_PARTS).map(BlockOffset);
    let heavy = filler(u32::try_from(cache.capacity() / WEIGHT_PARTS).unwrap_or(u32::MAX));
    for offset in offsets() {
        cache.insert_block(table, offset, heavy.clone());
        // Reads each filler block back, because the cache prefers to keep blocks that were requested again.
        let _ = cache.get_block(table, offset);
    }
    for offset in offsets().filter(|offset| cache.get_block(table, *offset).is_some()) {
        cache.insert_block(table, offset, filler(0));
    }
}

/// An empty block whose header claims `claimed_bytes`, so that it evicts real blocks from the cache.
fn filler(claimed_bytes: u32) -> Block {
    Block {
        header: Header {
            block_type: BlockType::Data,
            checksum: Checksum::from_raw(0),
            data_length: 0,
            uncompressed_length: claimed_bytes,
        },
        data: Slice::empty(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK_BYTES: u32 = 4_096;

    /// Reads blocks in order as lsm-tree does, and counts the hits. The blocks take no memory.
    fn read(cache: &Cache, table: u64, blocks: u64) -> u64 {
        let (table, mut hits) = (GlobalTableId::from((1, table)), 0);
        for offset in (0..blocks).map(BlockOffset) {
            match cache.get_block(table, offset) {
                Some(_) => hits += 1,
                None => cache.insert_block(table, offset, filler(BLOCK_BYTES)),
            }
        }
        hits
    }

    #[test]
    fn nothing_stays_not_even_what_was_often_asked_for() {
        for (capacity, rounds) in [(8 << 20, 4), (2 << 30, 2)] {
            let cache = Cache::with_capacity_bytes(capacity);
            let blocks = capacity / u64::from(BLOCK_BYTES);
            for table in 0..rounds {
                let hits = [(); 3].map(|()| read(&cache, table, blocks));
                assert!(hits[2] > blocks / 2, "{capacity} bytes, round {table}: {hits:?} hits");
                empty(&cache);
                let size = cache.size();
                assert!(size < 256 << 10, "{capacity} bytes, round {table}: {size} are left");
            }
        }
    }

    /// The fillers once kept their weight, and left only a fifth of the cache to a scan that was repeated.
    #[test]
    fn an_emptied_cache_has_all_its_room_again() {
        const BLOCKS: u64 = 40_000;
        let cache = Cache::with_capacity_bytes(2 * BLOCKS * u64::from(BLOCK_BYTES));
        for round in 0..3 {
            empty(&cache);
            assert_eq!(read(&cache, 0, BLOCKS), 0, "round {round}");
            assert_eq!(read(&cache, 0, BLOCKS), BLOCKS, "round {round}");
        }
    }
}
