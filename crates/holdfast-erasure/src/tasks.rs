//! Encodes a chunk into fragments, and assembles a range of a chunk from fragments (rule E4).
//!
//! Both go block by block, so that a block is computed, tested and checksummed while it is in the processor's cache.
//! `None` means that a check has failed, or that the job contradicts itself: its slices came from the network.

use std::ops::Range;

use bytes::Bytes;
use holdfast_core::types::coding::{CodingResult, FragmentSlice};
use holdfast_core::types::erasure::{Checksums, Piece, PieceBody, PieceChecksums, Stripe};
use holdfast_core::types::planted::Planted;

use crate::combine::Combination;
use crate::field::{decoding_rows, multiply, row};

/// Memory for the result of a coding job.
pub trait Buffer {
    /// The buffer's bytes: exactly as many as were requested, with arbitrary contents.
    fn bytes_mut(&mut self) -> &mut [u8];

    fn into_bytes(self: Box<Self>) -> Bytes;
}

impl Buffer for Vec<u8> {
    fn bytes_mut(&mut self) -> &mut [u8] {
        self
    }

    fn into_bytes(self: Box<Self>) -> Bytes {
        (*self).into()
    }
}

pub(crate) struct Coder<'a> {
    pub(crate) stripe: Stripe,
    pub(crate) planted: Option<Planted>,
    pub(crate) allocate: &'a dyn Fn(usize) -> Box<dyn Buffer>,
    /// A hook that sees every computed block before its check, so that tests can corrupt it.
    pub(crate) on_computed: &'a mut dyn FnMut(&mut [u8]),
    /// The result of the job if it fails.
    pub(crate) failure: CodingResult,
}

fn checksum(block: &[u8]) -> u64 {
    crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, block)
}

const fn offsets(range: &Range<u32>) -> Range<usize> {
    range.start as usize..range.end as usize
}

/// A parity fragment that is being computed.
struct Parity {
    encode: Combination,
    /// The combination that verifies new parity, by rebuilding the first data fragment from it and the other data. That
    /// fragment is the longest, so it depends on every byte of the parity.
    test: Combination,
    buffer: Box<dyn Buffer>,
    checksums: Vec<u64>,
}

impl Coder<'_> {
    fn begin_parity(&self, index: u8) -> Option<Parity> {
        let code = self.stripe.code;
        let with_parity: Vec<u8> = [index].into_iter().chain(1..code.k()).collect();
        Some(Parity {
            test: Combination::new(decoding_rows(code, &with_parity)?.first()?),
            encode: Combination::new(&row(code, index)),
            buffer: (self.allocate)(self.stripe.fragment_length(index) as usize),
            checksums: Vec::new(),
        })
    }

    pub(crate) fn encode(&mut self, chunk: &Bytes, indexes: Range<u8>) -> Option<Vec<PieceBody>> {
        let (stripe, k) = (self.stripe, self.stripe.code.k());
        if chunk.len() != stripe.chunk_length as usize {
            return None;
        }
        let block_bytes = stripe.block_bytes as usize;
        let runs: Vec<Range<usize>> = (0..k).map(|index| offsets(&stripe.run(index))).collect();
        let parity = indexes.clone().filter(|index| *index >= k);
        let mut parity: Vec<Parity> = parity.map(|index| self.begin_parity(index)).collect::<Option<_>>()?;
        let mut of_chunk = vec![0; chunk.len().div_ceil(block_bytes)];
        let mut rebuilt = vec![0; block_bytes.min(chunk.len())];
        for from in (0..runs[0].len()).step_by(block_bytes) {
            let mut blocks: Vec<&[u8]> = Vec::with_capacity(runs.len());
            for run in &runs {
                let block = &chunk[(run.start + from).min(run.end)..(run.start + from + block_bytes).min(run.end)];
                if !block.is_empty() {
                    of_chunk[(run.start + from) / block_bytes] = checksum(block);
                }
                blocks.push(block);
            }
            for parity in &mut parity {
                let block = &mut parity.buffer.bytes_mut()[from..from + blocks[0].len()];
                parity.encode.apply(&blocks, block);
                (self.on_computed)(block);
                parity.checksums.push(checksum(block));
                let (inputs, rebuilt) = ([&[&*block], &blocks[1..]].concat(), &mut rebuilt[..block.len()]);
                parity.test.apply(&inputs, rebuilt);
                if rebuilt != blocks[0] && !Planted::ParityUntested.is(self.planted) {
                    return None;
                }
            }
        }
        let (of_chunk, mut parity) = (Checksums(of_chunk.into()), parity.into_iter());
        let body = |index: u8| {
            let (bytes, of_parity) = match runs.get(usize::from(index)) {
                Some(run) => (chunk.slice(run.clone()), Vec::new()),
                None => parity
                    .next()
                    .map(|parity| (parity.buffer.into_bytes(), parity.checksums))?,
            };
            let of_chunk = of_chunk.clone();
            Some(PieceBody {
                piece: Piece::Fragment(stripe.code.fragment(index)?),
                checksums: PieceChecksums { of_chunk, of_parity },
                bytes,
            })
        };
        indexes.map(body).collect()
    }

    pub(crate) fn assemble(
        &mut self,
        range: Range<u32>,
        slices: &[FragmentSlice],
        checksums: Option<&Checksums>,
    ) -> Option<Bytes> {
        if range.start > range.end || range.end > self.stripe.chunk_length {
            return None;
        }
        let mut buffer = (self.allocate)(range.len());
        let mut unfilled = buffer.bytes_mut();
        for (index, wanted) in self.stripe.cut(range) {
            let output = unfilled.split_off_mut(..wanted.len())?;
            match slices.iter().find(|slice| slice.index == index) {
                Some(slice) => output.copy_from_slice(self.bytes_at(slice, &wanted)?),
                None => self.rebuild(index, &wanted, (slices, checksums?), output)?,
            }
        }
        Some(buffer.into_bytes())
    }

    /// The bytes of a fragment at these offsets, as far as the fragment reaches.
    fn bytes_at<'s>(&self, slice: &'s FragmentSlice, range: &Range<u32>) -> Option<&'s [u8]> {
        let end = range.end.min(self.stripe.fragment_length(slice.index));
        if end <= range.start {
            return Some(&[]);
        }
        slice
            .bytes
            .get(offsets(&(range.start.checked_sub(slice.from)?..end - slice.from)))
    }

    /// Rebuilds the range `wanted` of a missing data fragment from other fragments, and verifies each block's checksum.
    fn rebuild(
        &mut self,
        index: u8,
        wanted: &Range<u32>,
        (slices, checksums): (&[FragmentSlice], &Checksums),
        mut output: &mut [u8],
    ) -> Option<()> {
        let (run, block_bytes) = (self.stripe.run(index), self.stripe.block_bytes);
        let indexes: Vec<u8> = slices.iter().map(|slice| slice.index).collect();
        let decode = Combination::new(decoding_rows(self.stripe.code, &indexes)?.get(usize::from(index))?);
        let mut whole_block = Vec::new();
        for from in (wanted.start - wanted.start % block_bytes..wanted.end).step_by(block_bytes as usize) {
            let block = from..from.saturating_add(block_bytes).min(run.end - run.start);
            let inputs = slices.iter().map(|slice| self.bytes_at(slice, &block));
            let inputs: Vec<&[u8]> = inputs.collect::<Option<_>>()?;
            let part = offsets(&(wanted.start.max(from) - from..wanted.end.min(block.end) - from));
            let output = output.split_off_mut(..part.len())?;
            // Rebuilds the whole block even if only a part is wanted, because checksums cover whole blocks.
            let is_whole = part.len() == block.len();
            whole_block.resize(if is_whole { 0 } else { block.len() }, 0);
            let rebuilt = if is_whole { &mut *output } else { &mut whole_block };
            decode.apply(&inputs, rebuilt);
            (self.on_computed)(rebuilt);
            let expected = checksums.0.get(((run.start + from) / block_bytes) as usize)?;
            if checksum(rebuilt) != *expected && !Planted::RebuiltBlockUnchecked.is(self.planted) {
                // A faulty codec does not get the same wrong bytes from a new matrix and without vector instructions.
                let factors = decoding_rows(self.stripe.code, &indexes)?.swap_remove(index.into());
                let plain = (0..rebuilt.len()).map(|at| {
                    let bytes = inputs.iter().map(|input| input.get(at).copied().unwrap_or(0));
                    bytes
                        .zip(&factors)
                        .fold(0, |sum, (byte, factor)| sum ^ multiply(*factor, byte))
                });
                if plain.eq(rebuilt.iter().copied()) {
                    self.failure = CodingResult::WrongFragments;
                }
                return None;
            }
            if !is_whole {
                output.copy_from_slice(&whole_block[part]);
            }
        }
        Some(())
    }
}
