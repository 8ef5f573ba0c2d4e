//! Cuts a range of a body into reads.
//!
//! A read lies within one data fragment where it can, so that one home answers it and nothing is copied. A
//! missing fragment is rebuilt from k others, which also hold the rest of the chunk. So all that is wanted of
//! such a chunk is best read at once.

use std::collections::VecDeque;
use std::ops::Range;

use holdfast_core::types::content::Manifest;
use holdfast_core::types::erasure::{BLOCK_BYTES, Stripe};
use holdfast_core::types::ids::ChunkId;
use holdfast_store::RANGE_BYTES;

/// The stripe of a chunk, as a node's layout and connections show it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StripeState {
    pub stripe: Stripe,
    /// Bit i is set if fragment i has no home that is up.
    pub missing: u16,
}

impl StripeState {
    const fn lacks(self, index: u8) -> bool {
        self.missing & (1 << index) != 0
    }
}

/// The byte range of one chunk that remains to be read. It is never empty.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ChunkRange {
    pub(super) id: ChunkId,
    pub(super) chunk_length: u32,
    pub(super) range: Range<u32>,
}

/// The length and the memory of a download's next read, which begins at the start of a [`ChunkRange`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Cut {
    pub(super) length: u32,
    /// The memory that the read needs, including the fragments from which its bytes are rebuilt.
    pub(super) memory_bytes: u32,
}

impl Cut {
    const fn direct(length: u32) -> Self {
        Self {
            length,
            memory_bytes: length,
        }
    }
}

impl ChunkRange {
    /// The next read that costs the fewest transferred bytes. `state` is `None` for copies, and on a gateway.
    pub(super) fn best_cut(&self, state: Option<StripeState>) -> Cut {
        let lacks_any = |state: &StripeState| {
            state
                .stripe
                .cut(self.range.clone())
                .any(|(index, _)| state.lacks(index))
        };
        match state.filter(lacks_any) {
            Some(state) => self.rebuilt(state.stripe, self.range.end - self.range.start),
            None => self.small_cut(state),
        }
    }

    /// A read that takes about [`RANGE_BYTES`] of memory at most.
    pub(super) fn small_cut(&self, state: Option<StripeState>) -> Cut {
        let first = state.and_then(|state| Some((state, state.stripe.cut(self.range.clone()).next()?)));
        let Some((state, (index, within))) = first else {
            return Cut::direct(RANGE_BYTES.min(self.range.end - self.range.start));
        };
        let up_to_multiple_of = |bytes: u32| (bytes - within.start % bytes).min(within.end - within.start);
        if !state.lacks(index) {
            return Cut::direct(up_to_multiple_of(RANGE_BYTES));
        }
        let blocks = RANGE_BYTES / BLOCK_BYTES / (u32::from(state.stripe.code.k()) + 1);
        self.rebuilt(state.stripe, up_to_multiple_of(blocks * BLOCK_BYTES))
    }

    /// The smallest read that wastes nothing. It ends with its block, which is the unit of checksums and of encryption.
    pub(super) fn block_cut(&self, state: Option<StripeState>) -> Cut {
        let Range { start, end } = self.range;
        let range = start..end.min((start + 1).next_multiple_of(BLOCK_BYTES));
        Self { range, ..*self }.best_cut(state)
    }

    fn rebuilt(&self, stripe: Stripe, length: u32) -> Cut {
        let wanted = self.range.start..self.range.start + length;
        // Rebuilding a range that spans two fragments needs the end of one and the start of the next, so it may read
        // whole source fragments.
        let source_bytes = if stripe.cut(wanted).count() > 1 {
            stripe.fragment_length(0)
        } else {
            (self.range.start % BLOCK_BYTES + length).next_multiple_of(BLOCK_BYTES)
        };
        Cut {
            length,
            memory_bytes: length + u32::from(stripe.code.k()) * source_bytes,
        }
    }
}

/// Cuts a range of a body at the boundaries of its chunks.
pub(super) fn chunk_ranges(manifest: &Manifest, range: Range<u64>) -> VecDeque<ChunkRange> {
    let mut ranges = VecDeque::new();
    let mut part_start = 0u64;
    for part in &manifest.parts {
        let part_end = part_start + part.size;
        let mut at = range.start.max(part_start);
        let end = range.end.min(part_end);
        let chunk_bytes = u64::from(part.chunk_bytes.max(1));
        while at < end {
            let within = at - part_start;
            let (index, from) = (within / chunk_bytes, within % chunk_bytes);
            let length = (chunk_bytes - from).min(end - at);
            ranges.push_back(ChunkRange {
                id: ChunkId {
                    part: part.id,
                    index: index as u32,
                },
                chunk_length: part.chunk_length(index),
                range: from as u32..(from + length) as u32,
            });
            at += length;
        }
        part_start = part_end;
    }
    ranges
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::content::{CHUNK_BYTES, ManifestPart};
    use holdfast_core::types::erasure::Code;
    use holdfast_core::types::ids::PartId;
    use proptest::prelude::{any, proptest};

    use super::*;

    fn manifest(sizes: &[u64], chunk_bytes: u32) -> Manifest {
        let part = |(at, size): (usize, &u64)| ManifestPart {
            id: PartId(at as u128),
            number: at as u16 + 1,
            size: *size,
            chunk_bytes,
            checksums: Vec::new(),
        };
        Manifest {
            parts: sizes.iter().enumerate().map(part).collect(),
        }
    }

    #[test]
    fn the_ranges_of_chunks_cover_exactly_the_range() {
        let manifest = manifest(&[25, 0, 7], 10);
        for from in 0..32 {
            for to in from..=32 {
                let ranges = chunk_ranges(&manifest, from..to);
                let total: usize = ranges.iter().map(|wanted| wanted.range.len()).sum();
                assert_eq!(total as u64, to - from);
                assert!(ranges.iter().all(|wanted| wanted.range.end <= wanted.chunk_length));
            }
        }
        let last = chunk_ranges(&manifest, 24..27).into_iter();
        let last = last.map(|wanted| (wanted.id.part.0, wanted.id.index, wanted.chunk_length, wanted.range));
        assert_eq!(Vec::from_iter(last), [(0, 2, 5, 4..5), (2, 0, 7, 0..2)]);
    }

    proptest! {
        #[test]
        fn a_small_read_stays_in_one_fragment_and_in_its_memory(
            k in 2..=12_u8, chunk_length in 12 * BLOCK_BYTES..=CHUNK_BYTES, from in any::<u32>(), missing in any::<u16>(),
        ) {
            let stripe = Stripe { code: Code::new(k, 2).expect("valid"), chunk_length, block_bytes: BLOCK_BYTES };
            let range = u64::from(from % chunk_length)..u64::MAX;
            let mut wanted = chunk_ranges(&manifest(&[chunk_length.into()], CHUNK_BYTES), range).remove(0).expect("one");
            while !wanted.range.is_empty() {
                let cut = wanted.small_cut(Some(StripeState { stripe, missing }));
                let read = wanted.range.start..wanted.range.start + cut.length;
                assert!(stripe.cut(read.clone()).count() == 1 && cut.memory_bytes <= RANGE_BYTES, "{cut:?}");
                wanted.range.start = read.end;
            }
            assert_eq!(wanted.range.start, chunk_length);
        }
    }
}
