//! Chooses the reads that give a range of a chunk, from the pieces that are known to exist.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::ops::Range;

use crate::types::erasure::{ChecksumsDigest, Code, Piece, Stripe};
use crate::types::ids::NodeId;

/// A piece of a chunk, and the member from which it can be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Source {
    pub(crate) node: NodeId,
    pub(crate) piece: Piece,
    /// The digest of the piece's checksums, or `None` if only the layout says that the member holds the piece.
    pub(crate) digest: Option<ChecksumsDigest>,
}

/// A planned read of a byte range of one member's piece.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Fetch {
    pub(super) node: NodeId,
    pub(super) piece: Piece,
    /// The bytes to read, as offsets in the piece and not in the chunk.
    pub(super) range: Range<u32>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Plan {
    pub(super) fetches: Vec<Fetch>,
    /// The erasure-coded stripe from which the wanted range is assembled, or `None` if one fetch returns the range.
    pub(super) stripe: Option<Stripe>,
}

impl Plan {
    fn single(source: &Source, range: Range<u32>) -> Self {
        Self {
            fetches: Vec::from([source.fetch(range)]),
            stripe: None,
        }
    }

    /// The parity fragments from which this plan rebuilds missing blocks.
    pub(super) fn parity(&self) -> Vec<(NodeId, Piece)> {
        let is_input = |fetch: &&Fetch| self.stripe.is_some() && fetch.piece.is_parity();
        let parity = self.fetches.iter().filter(is_input);
        parity.map(|fetch| (fetch.node, fetch.piece)).collect()
    }
}

impl Source {
    const fn fetch(&self, range: Range<u32>) -> Fetch {
        Fetch {
            node: self.node,
            piece: self.piece,
            range,
        }
    }
}

/// A rebuild tries each set of parity fragments this often, because a mismatch may come from this node's memory.
const ATTEMPTS_MAX: usize = 2;

/// Chooses the pieces to read for a chunk's range, avoiding parity fragments that have failed a checksum.
pub(super) struct Planner<'a> {
    /// The wanted range within the chunk. It is empty only if the chunk is.
    pub(super) range: Range<u32>,
    /// A parity fragment that the caller accepts instead of the range, if a member has it.
    pub(super) or_parity: Option<Piece>,
    pub(super) chunk_length: u32,
    pub(super) block_bytes: u32,
    /// The sets of parity fragments from which a rebuild gave bytes that did not match the chunk's checksums.
    pub(super) mismatched: &'a [Vec<(NodeId, Piece)>],
}

impl Planner<'_> {
    /// Chooses the fewest reads that yield the chunk's range, preferring earlier `sources`. It never combines pieces
    /// with different checksums, and prefers the checksums that most pieces have (rule E4).
    pub(super) fn plan(&self, sources: &[Source]) -> Option<Plan> {
        let digests: BTreeSet<_> = sources.iter().filter_map(|source| source.digest).collect();
        if digests.len() < 2 {
            return self.plan_from_equal(sources);
        }
        let group = |digest| -> Vec<Source> {
            let fits = |source: &&Source| source.digest.is_none_or(|own| own == digest);
            sources.iter().filter(fits).copied().collect()
        };
        let mut groups: Vec<_> = digests.into_iter().map(group).collect();
        groups.sort_by_key(|group| Reverse(group.len()));
        groups.iter().find_map(|group| self.plan_from_equal(group))
    }

    fn plan_from_equal(&self, sources: &[Source]) -> Option<Plan> {
        if let Some(parity) = sources.iter().find(|source| Some(source.piece) == self.or_parity) {
            let length = parity.piece.length(self.chunk_length, self.block_bytes);
            return Some(Plan::single(parity, 0..length));
        }
        if let Some(copy) = sources.iter().find(|source| source.piece == Piece::Copy) {
            return Some(Plan::single(copy, self.range.clone()));
        }
        let codes = sources.iter().filter_map(|source| match source.piece {
            Piece::Fragment(fragment) => Some(fragment.code()),
            Piece::Copy => None,
        });
        let codes = BTreeSet::from_iter(codes).into_iter();
        let plans = codes.filter_map(|code| self.plan_stripe(code, sources));
        plans.min_by_key(|plan| plan.fetches.len())
    }

    fn plan_stripe(&self, code: Code, sources: &[Source]) -> Option<Plan> {
        let stripe = Stripe {
            code,
            chunk_length: self.chunk_length,
            block_bytes: self.block_bytes,
        };
        let source_of = |index: u8| {
            let piece = Piece::Fragment(code.fragment(index)?);
            sources.iter().find(|source| source.piece == piece)
        };
        let wanted: Vec<(u8, Range<u32>)> = stripe.cut(self.range.clone()).collect();
        let missing = wanted.iter().filter(|(index, _)| source_of(*index).is_none());
        let Some(missing) = missing.map(|(_, range)| range.clone()).reduce(hull) else {
            let fetch = |(index, range): &(u8, Range<u32>)| Some(source_of(*index)?.fetch(range.clone()));
            return Some(Plan {
                fetches: wanted.iter().filter_map(fetch).collect(),
                stripe: (wanted.len() != 1).then_some(stripe),
            });
        };
        // Only whole blocks can be checked, and each is rebuilt from the same offsets of k other fragments.
        let blocks = missing.start - missing.start % self.block_bytes..missing.end.next_multiple_of(self.block_bytes);
        let data: Vec<&Source> = (0..code.k()).filter_map(source_of).collect();
        let parity = self.choose_parity(code, sources, usize::from(code.k()) - data.len())?;
        let fetch = |source: &Source| {
            let index = source.piece.index();
            let own = wanted.iter().filter(|(other, _)| *other == index);
            let range = own.map(|(_, range)| range.clone()).fold(blocks.clone(), hull);
            let length = stripe.fragment_length(index);
            source.fetch(range.start.min(length)..range.end.min(length))
        };
        Some(Plan {
            fetches: data.into_iter().chain(&parity).map(fetch).collect(),
            stripe: Some(stripe),
        })
    }

    /// Chooses `count` different parity fragments: the set that has given wrong bytes least often.
    fn choose_parity(&self, code: Code, sources: &[Source], count: usize) -> Option<Vec<Source>> {
        let is_parity =
            |source: &&Source| matches!(source.piece, Piece::Fragment(of) if of.code() == code && of.is_parity());
        // Eight sources of parity are enough, because a fragment has a second source only while it moves.
        let parity: Vec<&Source> = sources.iter().filter(is_parity).take(8).collect();
        let choice = |bits: u32| {
            let chosen = (0..parity.len()).filter(|at| bits >> at & 1 == 1);
            let mut chosen: Vec<Source> = chosen.map(|at| *parity[at]).collect();
            chosen.sort_by_key(|source| source.piece);
            chosen.dedup_by_key(|source| source.piece);
            (chosen.len() == count).then_some(chosen)
        };
        let failures = |chosen: &Vec<Source>| {
            let names = || chosen.iter().map(|source| (source.node, source.piece));
            let is_same = |failed: &&Vec<(NodeId, Piece)>| failed.iter().copied().eq(names());
            self.mismatched.iter().filter(is_same).count()
        };
        let choices = (0..1_u32 << parity.len()).filter(|bits| bits.count_ones() as usize == count);
        let best = choices.filter_map(choice).min_by_key(failures)?;
        (failures(&best) < ATTEMPTS_MAX).then_some(best)
    }
}

fn hull(a: Range<u32>, b: Range<u32>) -> Range<u32> {
    a.start.min(b.start)..a.end.max(b.end)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fragment i of 4+2 lies on node i. The chunk has eight blocks of ten bytes, the last one short.
    fn sources(indexes: &[u8]) -> Vec<Source> {
        let code = Code::new(4, 2).expect("valid");
        let source = |index: &u8| Source {
            node: NodeId((*index).into()),
            piece: Piece::Fragment(code.fragment(*index).expect("within the code")),
            digest: Some(ChecksumsDigest(1)),
        };
        indexes.iter().map(source).collect()
    }

    fn plan(range: Range<u32>, sources: &[Source], mismatched: &[Vec<(NodeId, Piece)>]) -> Option<Plan> {
        let planner = Planner {
            range,
            or_parity: None,
            chunk_length: 73,
            block_bytes: 10,
            mismatched,
        };
        planner.plan(sources)
    }

    fn reads(range: Range<u32>, indexes: &[u8]) -> Option<Vec<(u64, Range<u32>)>> {
        let fetches = plan(range, &sources(indexes), &[])?.fetches.into_iter();
        Some(fetches.map(|fetch| (fetch.node.0, fetch.range)).collect())
    }

    #[test]
    fn a_range_is_read_from_its_data_fragments_alone() {
        assert_eq!(reads(22..25, &[0, 1, 2, 3, 4, 5]), Some([(1, 2..5)].into()));
        assert_eq!(
            reads(15..41, &[0, 1, 2]),
            Some([(0, 15..20), (1, 0..20), (2, 0..1)].into())
        );
    }

    #[test]
    fn missing_blocks_are_rebuilt_from_the_same_blocks_of_k_others() {
        let rebuilt = [(0, 10..20), (2, 10..20), (3, 10..13), (4, 10..20)];
        assert_eq!(reads(32..35, &[0, 2, 3, 4, 5]), Some(rebuilt.into()));
        let with_neighbour = [(2, 0..20), (3, 10..13), (4, 10..20), (5, 10..20)];
        assert_eq!(reads(32..42, &[2, 3, 4, 5]), Some(with_neighbour.into()));
        assert_eq!(reads(32..35, &[0, 2, 5]), None);
    }

    #[test]
    fn other_parity_is_tried_after_a_mismatch() {
        let (sources, mut mismatched) = (sources(&[0, 2, 3, 4, 5]), Vec::new());
        while let Some(plan) = plan(32..35, &sources, &mismatched) {
            mismatched.push(plan.parity());
        }
        let tried: Vec<u64> = mismatched.iter().map(|parity| parity[0].0.0).collect();
        assert_eq!(tried, [4, 5, 4, 5]);
    }

    #[test]
    fn pieces_with_different_checksums_are_not_combined() {
        let mut sources = sources(&[0, 2, 3, 4]);
        sources[3].digest = Some(ChecksumsDigest(2));
        assert_eq!(plan(32..35, &sources, &[]), None);
    }
}
