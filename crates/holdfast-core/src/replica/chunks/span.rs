//! A range of one partition's chunk index, and a walk through it that reads a limited number of entries.
//!
//! A step and its load use the same walk, so they read the same entries (rule Q5).

use alloc::vec::Vec;

use crate::replica::chunks::Chunks;
use crate::replica::chunks::keys::{chunk_key, last_chunk_before};
use crate::types::fingerprint::KeyRange;
use crate::types::ids::{ChunkId, PartId, Partition};
use crate::types::place::{after_key, after_prefix};
use crate::types::storage::{ReadError, StoredChunk};
use crate::wire::load::Load;

/// The chunk index entries that one call to the store returns. A walk may read this many beyond the end of its span.
pub(crate) const PAGE_CHUNKS: usize = 128;

pub(super) const LAST_ID: ChunkId = ChunkId {
    part: PartId(u128::MAX),
    index: u32::MAX,
};

/// The chunks of a partition with `after < id <= last`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ChunkSpan {
    pub(crate) partition: Partition,
    pub(crate) after: Option<ChunkId>,
    pub(crate) last: ChunkId,
}

/// The chunks that a walk through the chunk index has read, and where it stopped.
pub(crate) struct Walked {
    pub(crate) chunks: Vec<StoredChunk>,
    /// The range of the chunk index that the scan left unread at its limit, or the error that ended the scan.
    pub(crate) rest: Result<Option<ChunkSpan>, ReadError>,
}

impl ChunkSpan {
    pub(crate) const fn whole(partition: Partition) -> Self {
        Self {
            partition,
            after: None,
            last: LAST_ID,
        }
    }

    pub(crate) fn of_chunk(partition: Partition, id: ChunkId) -> Self {
        let after = last_chunk_before(partition, &chunk_key(partition, id));
        Self {
            partition,
            after,
            last: id,
        }
    }

    /// The part of a partition that lies in a range of keys, if there is one.
    pub(crate) fn within(partition: Partition, range: &KeyRange) -> Option<Self> {
        let prefix = partition.0.to_be_bytes();
        let is_beyond = |key: &[u8]| key > prefix.as_slice() && !key.starts_with(&prefix);
        let last = if range.to.is_empty() || is_beyond(&range.to) {
            LAST_ID
        } else {
            last_chunk_before(partition, &range.to)?
        };
        let after = last_chunk_before(partition, &range.from);
        (!is_beyond(&range.from) && after < Some(last)).then_some(Self { partition, after, last })
    }

    pub(crate) fn start_key(self) -> Vec<u8> {
        match self.after {
            Some(after) => after_key(&chunk_key(self.partition, after)),
            None => self.partition.0.to_be_bytes().to_vec(),
        }
    }

    /// The exclusive end of this span of chunks, as a comparison key.
    pub(crate) fn end_key(self) -> Vec<u8> {
        if self.last == LAST_ID {
            after_prefix(self.partition.0.to_be_bytes().to_vec())
        } else {
            after_key(&chunk_key(self.partition, self.last))
        }
    }

    fn walk(
        mut self,
        budget: &mut usize,
        mut list: impl FnMut(Option<ChunkId>, usize) -> Result<Vec<StoredChunk>, ReadError>,
    ) -> Walked {
        let is_one_chunk = self == Self::of_chunk(self.partition, self.last);
        let mut chunks = Vec::new();
        let rest = loop {
            let count = (*budget).min(if is_one_chunk { 1 } else { PAGE_CHUNKS });
            if count == 0 {
                break Ok(Some(self));
            }
            let page = match list(self.after, count) {
                Ok(page) => page,
                Err(error) => break Err(error),
            };
            *budget -= page.len();
            self.after = page.get(count - 1).map(|chunk| chunk.header.id);
            chunks.extend(page.into_iter().filter(|chunk| chunk.header.id <= self.last));
            if self.after.is_none_or(|after| after >= self.last) {
                break Ok(None);
            }
        };
        Walked { chunks, rest }
    }
}

impl Load {
    /// Prefetches up to `budget` entries of the chunk index: those that [`Chunks::walk`] reads for these ranges.
    pub(crate) fn spans(spans: Vec<ChunkSpan>, budget: usize) -> Self {
        if spans.is_empty() {
            return Self::NONE;
        }
        Self::scan((spans, budget), |(spans, budget), loader| {
            let mut budget = *budget;
            for span in spans {
                span.walk(&mut budget, |after, count| {
                    Ok(loader.chunks(span.partition, after, count))
                });
            }
        })
    }
}

impl Chunks<'_> {
    /// Reads up to `budget` entries of the chunk index in a span, and subtracts their number from `budget`.
    pub(crate) fn walk(&self, span: ChunkSpan, budget: &mut usize) -> Walked {
        span.walk(budget, |after, count| self.list(span.partition, after, count))
    }
}
