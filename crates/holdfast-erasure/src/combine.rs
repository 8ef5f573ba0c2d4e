//! Computes linear combinations of blocks over GF(2⁸): the one loop that encodes and rebuilds.
//!
//! A product is looked up by the two halves of a byte, in tables of 16 entries. A vector instruction does 16 to 64 such
//! lookups at once (Plank, Greenan and Miller, "Screaming Fast Galois Field Arithmetic Using Intel SIMD Instructions",
//! FAST 2013).

use fearless_simd::prelude::{Simd, SimdBase};
use fearless_simd::{Level, dispatch, u8x16, u8x64};

use crate::field::multiply;

const VECTOR_BYTES: usize = 64;
/// Bytes that one iteration of the coding loop handles. Several vectors share the loads of the tables and the bounds
/// checks.
const STEP_BYTES: usize = 4 * VECTOR_BYTES;

/// Lookup tables for multiplying by one factor: one for the lower four bits of a byte, and one for the upper.
struct Products([[u8; 16]; 2]);

/// The factors of one linear combination of blocks, as lookup tables.
pub(crate) struct Combination(Vec<Products>);

impl Combination {
    pub(crate) fn new(factors: &[u8]) -> Self {
        let table = |factor: u8, shift: u8| std::array::from_fn(|half| multiply(factor, (half as u8) << shift));
        let products = |factor: &u8| Products([table(*factor, 0), table(*factor, 4)]);
        Self(factors.iter().map(products).collect())
    }

    /// Overwrites `sum` with the linear combination of `inputs`, one for each factor. A shorter input counts as padded
    /// with zeros.
    pub(crate) fn apply(&self, inputs: &[&[u8]], sum: &mut [u8]) {
        self.apply_at(Level::new(), inputs, sum);
    }

    fn apply_at(&self, level: Level, inputs: &[&[u8]], sum: &mut [u8]) {
        let mut from = 0;
        while from < sum.len() {
            let terms = self.0.iter().zip(inputs).filter(|(_, input)| input.len() > from);
            let terms: Vec<(&Products, &[u8])> = terms.map(|(products, input)| (products, &input[from..])).collect();
            let length = terms
                .iter()
                .map(|(_, input)| input.len())
                .fold(sum.len() - from, usize::min);
            let part = &mut sum[from..from + length];
            dispatch!(level, simd => add_products(simd, &terms, part));
            from += length;
        }
    }
}

/// Overwrites `sum` with the sum of each input times its factor. No input may be shorter than `sum`.
#[expect(
    clippy::inline_always,
    reason = "only inlined code gets the instructions that were chosen at run time"
)]
#[inline(always)]
fn add_products<S: Simd>(simd: S, terms: &[(&Products, &[u8])], sum: &mut [u8]) {
    let (steps, rest) = sum.as_chunks_mut::<STEP_BYTES>();
    let whole = steps.len() * STEP_BYTES;
    for (number, step) in steps.iter_mut().enumerate() {
        let mut totals = [u8x64::splat(simd, 0); STEP_BYTES / VECTOR_BYTES];
        for (Products([lower, upper]), input) in terms {
            let lower = u8x64::block_splat(u8x16::from_slice(simd, lower));
            let upper = u8x64::block_splat(u8x16::from_slice(simd, upper));
            let input = &input[number * STEP_BYTES..][..STEP_BYTES];
            for (total, bytes) in totals.iter_mut().zip(input.chunks_exact(VECTOR_BYTES)) {
                let bytes = u8x64::from_slice(simd, bytes);
                *total ^= lower.swizzle_dyn_within_blocks(bytes & 0x0f) ^ upper.swizzle_dyn_within_blocks(bytes >> 4);
            }
        }
        for (total, bytes) in totals.into_iter().zip(step.chunks_exact_mut(VECTOR_BYTES)) {
            total.store_slice(bytes);
        }
    }
    for (at, byte) in (whole..).zip(rest) {
        *byte = 0;
        for (Products([lower, upper]), input) in terms {
            *byte ^= lower[usize::from(input[at] & 0x0f)] ^ upper[usize::from(input[at] >> 4)];
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_instruction_sets_compute_the_plain_sum() {
        let bytes: Vec<u8> = (0..2_800_u32).map(|at| (at * 37 + at / 256) as u8).collect();
        let inputs = [&bytes[..1_200], &bytes[1_201..], &bytes[7..277], &[][..]];
        for first in 0..=255 {
            let factors = [first, !first, 1, 9];
            let term = |at: usize, input: usize| multiply(factors[input], inputs[input].get(at).copied().unwrap_or(0));
            let plain: Vec<u8> = (0..1_800)
                .map(|at| (0..4).fold(0, |sum, input| sum ^ term(at, input)))
                .collect();
            for level in [Level::new(), Level::baseline()] {
                let mut sum = vec![0xaa; 1_800];
                Combination::new(&factors).apply_at(level, &inputs, &mut sum);
                assert_eq!(sum, plain);
            }
        }
    }
}
