//! Cuts a range of a body into reads.
//!
//! A read lies within one data fragment where it can, so that one home answers it and nothing is copied. A
//! missing fragment is rebuilt from k others, which also hold the rest of the chunk. So all that is wanted of
//! such a chunk is best read at once.
//!
//! **Weak**: a download keeps 32 bytes for each part of its range, and no memory pool is charged for them.

use std::collections::VecDeque;
use std::ops::Range;

use holdfast_core::types::content::ManifestPart;
use holdfast_core::types::erasure::{BLOCK_BYTES, Stripe};
use holdfast_core::types::ids::{ChunkId, PartId};
use holdfast_store::RANGE_BYTES;

/// How many ranges of chunks a plan cuts in advance. A download reserves its memory by their lengths.
const NEXT_RANGES: usize = 3;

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

/// What a plan keeps of a [`ManifestPart`].
#[derive(Clone, Copy)]
struct PlannedPart {
    id: PartId,
    size: u64,
    chunk_bytes: u32,
}

/// What a download has still to read. The plan cuts it at the boundaries of chunks only as the download advances,
/// because a list of all chunks would take 1.2 MB for 100 GiB.
#[derive(Default)]
pub(super) struct DownloadPlan {
    /// The ranges that come next. There are fewer than [`NEXT_RANGES`] only if `parts` is empty.
    next: VecDeque<ChunkRange>,
    /// The parts that have bytes in `rest`.
    parts: VecDeque<PlannedPart>,
    /// The bytes that follow `next`, counted from the start of the first of `parts`.
    rest: Range<u64>,
}

impl DownloadPlan {
    /// Plans to read `range` of the body that consists of `parts`.
    pub(super) fn new(parts: &[ManifestPart], range: Range<u64>) -> Self {
        let mut plan = Self {
            parts: VecDeque::with_capacity(parts.len()),
            ..Self::default()
        };
        let mut part_start = 0_u64;
        for part in parts {
            let part_end = part_start + part.size;
            if range.start.max(part_start) < range.end.min(part_end) {
                if plan.parts.is_empty() {
                    plan.rest = range.start.saturating_sub(part_start)..range.end - part_start;
                }
                plan.parts.push_back(PlannedPart {
                    id: part.id,
                    size: part.size,
                    chunk_bytes: part.chunk_bytes,
                });
            }
            part_start = part_end;
        }
        plan.parts.shrink_to_fit();
        plan.cut_next();
        plan
    }

    pub(super) fn is_empty(&self) -> bool {
        self.next.is_empty()
    }

    pub(super) fn front(&self) -> Option<&ChunkRange> {
        self.next.front()
    }

    /// The total length of the first [`NEXT_RANGES`] ranges.
    pub(super) fn next_bytes(&self) -> usize {
        self.next
            .iter()
            .take(NEXT_RANGES)
            .map(|wanted| wanted.range.len())
            .sum()
    }

    /// Removes the `length` bytes that a read covers from the first range.
    pub(super) fn advance(&mut self, length: u32) {
        self.next.pop_front_if(|wanted| {
            wanted.range.start += length;
            wanted.range.is_empty()
        });
        self.cut_next();
    }

    /// Undoes the last [`Self::advance`] that has not been undone, which has removed `taken`.
    pub(super) fn put_back(&mut self, taken: ChunkRange) {
        let follows = |wanted: &&mut ChunkRange| wanted.id == taken.id && wanted.range.start == taken.range.end;
        match self.next.front_mut().filter(follows) {
            Some(wanted) => wanted.range.start = taken.range.start,
            None => self.next.push_front(taken),
        }
    }

    fn cut_next(&mut self) {
        while self.next.len() < NEXT_RANGES
            && let Some(part) = self.parts.front().copied()
        {
            let (at, end) = (self.rest.start, self.rest.end.min(part.size));
            let chunk_bytes = u64::from(part.chunk_bytes.max(1));
            let (index, from) = (at / chunk_bytes, at % chunk_bytes);
            let length = (chunk_bytes - from).min(end - at);
            self.next.push_back(ChunkRange {
                id: ChunkId {
                    part: part.id,
                    index: index as u32,
                },
                chunk_length: (part.size - (at - from)).min(u64::from(part.chunk_bytes)) as u32,
                range: from as u32..(from + length) as u32,
            });
            self.rest.start += length;
            if self.rest.start == end {
                self.parts.pop_front();
                self.rest = 0..self.rest.end - end;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::content::CHUNK_BYTES;
    use holdfast_core::types::erasure::Code;
    use proptest::prelude::{any, proptest};

    use super::*;

    fn plan_of(sizes: &[u64], chunk_bytes: u32, range: Range<u64>) -> DownloadPlan {
        let part = |(at, size): (usize, &u64)| ManifestPart {
            id: PartId(at as u128),
            number: at as u16 + 1,
            size: *size,
            chunk_bytes,
            checksums: Vec::new(),
        };
        let parts: Vec<_> = sizes.iter().enumerate().map(part).collect();
        DownloadPlan::new(&parts, range)
    }

    fn ranges_of(mut plan: DownloadPlan) -> Vec<ChunkRange> {
        let mut ranges = Vec::new();
        while let Some(wanted) = plan.front().cloned() {
            plan.advance(wanted.range.end - wanted.range.start);
            ranges.push(wanted);
        }
        ranges
    }

    #[test]
    fn the_ranges_of_chunks_cover_exactly_the_range() {
        let chunk_ranges = |range| ranges_of(plan_of(&[25, 0, 7], 10, range));
        for from in 0..32 {
            for to in from..=32 {
                let ranges = chunk_ranges(from..to);
                let total: usize = ranges.iter().map(|wanted| wanted.range.len()).sum();
                assert_eq!(total as u64, to - from);
                assert!(ranges.iter().all(|wanted| wanted.range.end <= wanted.chunk_length));
            }
        }
        let last = chunk_ranges(24..27).into_iter();
        let last = last.map(|wanted| (wanted.id.part.0, wanted.id.index, wanted.chunk_length, wanted.range));
        assert_eq!(Vec::from_iter(last), [(0, 2, 5, 4..5), (2, 0, 7, 0..2)]);
    }

    /// A download kept a range for each chunk, so 1,536 slow viewers of 100 GiB held 1.9 GB.
    #[test]
    fn a_plan_grows_only_with_the_parts_of_its_range() {
        let heap_bytes = |plan: DownloadPlan| {
            plan.next.capacity() * size_of::<ChunkRange>() + plan.parts.capacity() * size_of::<PlannedPart>()
        };
        let sizes = vec![10_u64 << 20; 10_000];
        assert!(heap_bytes(plan_of(&[100 << 30], CHUNK_BYTES, 0..u64::MAX)) < 512);
        assert!(heap_bytes(plan_of(&sizes, CHUNK_BYTES, (1 << 30)..(1 << 30) + 100)) < 512);
        assert!(heap_bytes(plan_of(&sizes, CHUNK_BYTES, 0..u64::MAX)) < 32 * sizes.len() + 512);
    }

    #[test]
    fn reads_that_are_put_back_restore_the_plan() {
        let (mut plan, mut reads) = (plan_of(&[25, 0, 47], 10, 3..70), Vec::new());
        for length in [4, 3, 10, 5, 10, 2] {
            let mut read = plan.front().cloned().expect("more is wanted");
            read.range.end = read.range.start + length;
            plan.advance(length);
            reads.push(read);
        }
        assert_eq!(plan.next_bytes(), 8 + 10 + 10);
        while let Some(read) = reads.pop() {
            plan.put_back(read);
        }
        assert_eq!(ranges_of(plan), ranges_of(plan_of(&[25, 0, 47], 10, 3..70)));
    }

    proptest! {
        #[test]
        fn a_small_read_stays_in_one_fragment_and_in_its_memory(
            k in 2..=12_u8, chunk_length in 12 * BLOCK_BYTES..=CHUNK_BYTES, from in any::<u32>(), missing in any::<u16>(),
        ) {
            let stripe = Stripe { code: Code::new(k, 2).expect("valid"), chunk_length, block_bytes: BLOCK_BYTES };
            let range = u64::from(from % chunk_length)..u64::MAX;
            let mut wanted = ranges_of(plan_of(&[chunk_length.into()], CHUNK_BYTES, range)).remove(0);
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
