//! Samples the sizes of a bucket's objects, for the estimate of the remaining capacity. The size decides whether bytes
//! are stored with their record, as copies of a chunk, or as fragments.
//!
//! Keys are hashed to shards (rule B6), so the shards on one disk are a fair sample.
//!
//! **Weak**: of a shard that exceeds the sample, only the first keys are read. The parts of an upload count as one
//! body.

use alloc::collections::BTreeMap;
use bytes::Bytes;

use crate::replica::rows::counts::count_key;
use crate::types::content::{CHUNK_BYTES, INLINE_BYTES_MAX};
use crate::types::erasure::BLOCK_BYTES;
use crate::types::ids::{BucketId, Partition};
use crate::types::place::after_prefix;
use crate::types::storage::{ReadError, Space, Storage, Visit};
use crate::wire::format::record::decode_row;

/// The most rows in a sample of object sizes, which bounds it to some megabytes.
const ROWS_MAX: usize = 20_000;

#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct SizeSample {
    pub objects: u64,
    /// The bytes of the sampled bodies that are small enough to be stored with their records.
    pub inline_bytes: u64,
    /// The bytes in the last chunks of the sampled large bodies, by chunk length rounded down to whole blocks.
    last_chunks: BTreeMap<u64, u64>,
}

impl SizeSample {
    pub fn read(
        storage: &dyn Storage,
        bucket: BucketId,
        partitions: impl Iterator<Item = Partition>,
    ) -> Result<Self, ReadError> {
        let (mut sample, mut rows) = (Self::default(), 0);
        for partition in partitions {
            let from = count_key(partition, bucket);
            storage.scan(Space::Rows, &from, &after_prefix(from.clone()), &mut |_, row| {
                if let Ok((_, record)) = decode_row(Bytes::copy_from_slice(row))
                    && let Some(object) = record.visible()
                {
                    sample.add(object.content.size);
                }
                rows += 1;
                if rows < ROWS_MAX { Visit::Next } else { Visit::Stop }
            })?;
            // Sample no further shard after half of the row limit: a truncated one would favour its first keys.
            if rows >= ROWS_MAX / 2 {
                break;
            }
        }
        Ok(sample)
    }

    pub fn add(&mut self, size: u64) {
        self.objects += 1;
        if size <= INLINE_BYTES_MAX as u64 {
            self.inline_bytes += size;
        } else {
            let last = size % u64::from(CHUNK_BYTES);
            *self
                .last_chunks
                .entry(last - last % u64::from(BLOCK_BYTES))
                .or_default() += last;
        }
    }

    /// The sampled bytes in chunks that are shorter than `length`, which must be a multiple of the block size.
    #[must_use]
    pub fn chunk_bytes_below(&self, length: u64) -> u64 {
        self.last_chunks.range(..length).map(|(_, bytes)| bytes).sum()
    }
}
