//! The compression functions of MD5 (RFC 1321 §3.4) and SHA-256 (FIPS 180-4 §6.2.2) for x86-64,
//! woven into each other: four steps of one, then four rounds of the other.

use std::arch::asm;
use std::arch::x86_64::{
    __m128i, _mm_add_epi32, _mm_alignr_epi8, _mm_extract_epi32, _mm_set_epi32, _mm_set_epi64x, _mm_sha256msg1_epu32,
    _mm_sha256msg2_epu32, _mm_sha256rnds2_epu32, _mm_shuffle_epi8, _mm_shuffle_epi32,
};

use crate::{Block, Compress, State};

#[rustfmt::skip]
const MD5_SINES: [u32; 64] = [
    0xd76aa478, 0xe8c7b756, 0x242070db, 0xc1bdceee, 0xf57c0faf, 0x4787c62a, 0xa8304613, 0xfd469501,
    0x698098d8, 0x8b44f7af, 0xffff5bb1, 0x895cd7be, 0x6b901122, 0xfd987193, 0xa679438e, 0x49b40821,
    0xf61e2562, 0xc040b340, 0x265e5a51, 0xe9b6c7aa, 0xd62f105d, 0x02441453, 0xd8a1e681, 0xe7d3fbc8,
    0x21e1cde6, 0xc33707d6, 0xf4d50d87, 0x455a14ed, 0xa9e3e905, 0xfcefa3f8, 0x676f02d9, 0x8d2a4c8a,
    0xfffa3942, 0x8771f681, 0x6d9d6122, 0xfde5380c, 0xa4beea44, 0x4bdecfa9, 0xf6bb4b60, 0xbebfbc70,
    0x289b7ec6, 0xeaa127fa, 0xd4ef3085, 0x04881d05, 0xd9d4d039, 0xe6db99e5, 0x1fa27cf8, 0xc4ac5665,
    0xf4292244, 0x432aff97, 0xab9423a7, 0xfc93a039, 0x655b59c3, 0x8f0ccc92, 0xffeff47d, 0x85845dd1,
    0x6fa87e4f, 0xfe2ce6e0, 0xa3014314, 0x4e0811a1, 0xf7537e82, 0xbd3af235, 0x2ad7d2bb, 0xeb86d391,
];
const MD5_SHIFTS: [[u32; 4]; 4] = [[7, 12, 17, 22], [5, 9, 14, 20], [4, 11, 16, 23], [6, 10, 15, 21]];

#[rustfmt::skip]
const SHA256_ROOTS: [u32; 64] = [
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
    0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
    0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
    0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
    0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
    0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
    0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
    0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2,
];

/// The combined compression function of MD5 and SHA-256, if this processor has the instructions for it.
pub(crate) fn detect() -> Option<Compress> {
    let is_supported = is_x86_feature_detected!("sha") && is_x86_feature_detected!("sse4.1");
    // SAFETY: the function is handed out only if the processor has the features that it needs.
    is_supported.then_some(|state, blocks| unsafe { compress(state, blocks) })
}

#[target_feature(enable = "sha,sse4.1")]
fn compress(state: &mut State, blocks: &[Block]) {
    let [a, b, c, d, e, f, g, h] = state.sha256;
    // Arranges the SHA-256 state in the word order that the SHA instructions expect.
    let mut sha = [vector([f, e, b, a]), vector([h, g, d, c])];
    let mut md5 = state.md5;
    for block in blocks {
        let (md5_before, sha_before) = (md5, sha);
        let mut schedule = [vector([0; 4]); 4];
        // Unrolls the 16 groups by a macro, because the compiler does not unroll a loop of this size, and every index
        // must be a constant.
        macro_rules! groups {
            ($($group:literal)*) => {$(
                sha256_rounds::<$group>(&mut sha, &mut schedule, block);
                md5_steps::<$group>(&mut md5, block);
            )*};
        }
        groups!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
        md5 = [0, 1, 2, 3].map(|at| opaque(md5[at].wrapping_add(md5_before[at])));
        sha = [
            _mm_add_epi32(sha[0], sha_before[0]),
            _mm_add_epi32(sha[1], sha_before[1]),
        ];
    }
    let ([f, e, b, a], [h, g, d, c]) = (words(sha[0]), words(sha[1]));
    (state.md5, state.sha256) = (md5, [a, b, c, d, e, f, g, h]);
}

/// Four steps of MD5. Each waits for `b` of the step before, so `b` is used as late as possible.
#[inline(always)]
fn md5_steps<const GROUP: usize>(state: &mut [u32; 4], block: &Block) {
    for step in 4 * GROUP..4 * GROUP + 4 {
        let [a, b, c, d] = *state;
        let (index, early, late) = match GROUP / 4 {
            0 => (step, 0, d ^ (b & opaque(c ^ d))),
            1 => (5 * step + 1, c & !d, b & d),
            2 => (3 * step + 5, 0, b ^ opaque(c ^ d)),
            _ => (7 * step, 0, c ^ (b | opaque(!d))),
        };
        let word = u32::from_le_bytes(block.as_chunks().0[index % 16]);
        let sum = opaque(a.wrapping_add(word).wrapping_add(MD5_SINES[step]).wrapping_add(early));
        let rotated = sum.wrapping_add(late).rotate_left(MD5_SHIFTS[GROUP / 4][step % 4]);
        *state = [d, b.wrapping_add(rotated), b, c];
    }
}

/// Four rounds of SHA-256. `schedule` holds the last sixteen words of the message schedule.
#[inline]
#[target_feature(enable = "sha,sse4.1")]
fn sha256_rounds<const GROUP: usize>([abef, cdgh]: &mut [__m128i; 2], schedule: &mut [__m128i; 4], block: &Block) {
    let [w0, w1, w2, w3] = *schedule;
    let next = if GROUP < 4 {
        let bytes = i128::from_le_bytes(block.as_chunks().0[GROUP]);
        let big_endian = _mm_set_epi64x(0x0c0d_0e0f_0809_0a0b, 0x0405_0607_0001_0203);
        _mm_shuffle_epi8(_mm_set_epi64x((bytes >> 64) as i64, bytes as i64), big_endian)
    } else {
        _mm_sha256msg2_epu32(
            _mm_add_epi32(_mm_sha256msg1_epu32(w0, w1), _mm_alignr_epi8(w3, w2, 4)),
            w3,
        )
    };
    *schedule = [w1, w2, w3, next];
    let input = _mm_add_epi32(next, vector(SHA256_ROOTS.as_chunks().0[GROUP]));
    *cdgh = _mm_sha256rnds2_epu32(*cdgh, *abef, input);
    *abef = _mm_sha256rnds2_epu32(*abef, *cdgh, _mm_shuffle_epi32(input, 0x0e));
    // SAFETY: the template holds no instruction. It keeps these rounds between the steps of MD5.
    unsafe { asm!("/* {} */", inout(xmm_reg) * abef, options(nostack, preserves_flags)) };
}

/// An optimisation barrier that returns `value`. The compiler cannot see through it, and so keeps the order of the
/// surrounding operations.
#[inline(always)]
fn opaque(mut value: u32) -> u32 {
    // SAFETY: the template holds no instruction.
    unsafe { asm!("/* {:e} */", inout(reg) value, options(nomem, nostack, preserves_flags)) };
    value
}

#[inline]
#[target_feature(enable = "sse4.1")]
fn vector([a, b, c, d]: [u32; 4]) -> __m128i {
    _mm_set_epi32(d as i32, c as i32, b as i32, a as i32)
}

#[inline]
#[target_feature(enable = "sse4.1")]
fn words(vector: __m128i) -> [u32; 4] {
    [
        _mm_extract_epi32(vector, 0),
        _mm_extract_epi32(vector, 1),
        _mm_extract_epi32(vector, 2),
        _mm_extract_epi32(vector, 3),
    ]
    .map(i32::cast_unsigned)
}
