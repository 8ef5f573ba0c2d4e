//! MD5 and SHA-256 of a body in one pass, for little more than the cost of MD5 alone.
//!
//! A signed S3 upload needs both: MD5 for the ETag, SHA-256 for the signature. Each step of MD5
//! waits for the one before and uses only integer units, while the SHA instructions use only vector
//! units. So a processor runs both at once if their instructions alternate, which is known as
//! function stitching. Calling two libraries in turn, block by block, gains nearly nothing
//! (decision 44).
//!
//! **Weak:** only x86-64 with SHA instructions gains. Elsewhere two libraries run in turn.
#![deny(unsafe_code)]

#[cfg(target_arch = "x86_64")]
#[expect(
    unsafe_code,
    reason = "processor features and compiler barriers have no safe interface"
)]
mod x86_64;

#[cfg(not(feature = "fast-md5"))]
pub use md5::Md5;
#[cfg(feature = "fast-md5")]
pub use md5_many::Md5;
pub use sha2::Digest;

#[cfg(target_arch = "x86_64")]
use x86_64::detect;

#[cfg(not(target_arch = "x86_64"))]
fn detect() -> Option<Compress> {
    None
}

const BLOCK_BYTES: usize = 64;
type Block = [u8; BLOCK_BYTES];
type Compress = fn(&mut State, &[Block]);

#[derive(Clone, Copy)]
struct State {
    md5: [u32; 4],
    sha256: [u32; 8],
}

const INITIAL: State = State {
    md5: [0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476],
    sha256: [
        0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19,
    ],
};

/// The SHA-256 of a body in progress. It comes from ring, because on x86-64 without SHA instructions
/// `sha2` falls back to portable code, and ring to AVX or SSSE3.
pub struct BodySha256(ring::digest::Context);

impl Default for BodySha256 {
    fn default() -> Self {
        Self(ring::digest::Context::new(&ring::digest::SHA256))
    }
}

impl BodySha256 {
    pub fn update(&mut self, piece: &[u8]) {
        self.0.update(piece);
    }

    #[must_use]
    pub fn finish(self) -> [u8; 32] {
        let digest = self.0.finish();
        std::array::from_fn(|at| digest.as_ref()[at])
    }
}

/// The MD5 digest of a body in progress, and its SHA-256 if that is wanted.
pub struct BodyHasher(Method);

enum Method {
    Separate(Md5, Option<BodySha256>),
    Stitched(Stitched),
}

impl BodyHasher {
    #[must_use]
    pub fn new(with_sha256: bool) -> Self {
        Self(match detect().filter(|_| with_sha256) {
            Some(compress) => Method::Stitched(Stitched {
                compress,
                state: INITIAL,
                tail: [0; BLOCK_BYTES],
                bytes: 0,
            }),
            None => Method::Separate(Md5::new(), with_sha256.then(BodySha256::default)),
        })
    }

    pub fn update(&mut self, piece: &[u8]) {
        match &mut self.0 {
            Method::Stitched(both) => both.update(piece),
            Method::Separate(md5, sha256) => {
                md5.update(piece);
                if let Some(sha256) = sha256 {
                    sha256.update(piece);
                }
            }
        }
    }

    /// Returns the body's MD5, and its SHA-256 if that was wanted.
    #[must_use]
    pub fn finish(self) -> ([u8; 16], Option<[u8; 32]>) {
        match self.0 {
            Method::Separate(md5, sha256) => (md5.finalize().into(), sha256.map(BodySha256::finish)),
            Method::Stitched(both) => {
                // Pads once for each hash, because MD5 and SHA-256 write the length in different byte orders.
                let md5 = both.padded(u64::to_le_bytes).md5.map(u32::to_le_bytes);
                let sha256 = both.padded(u64::to_be_bytes).sha256.map(u32::to_be_bytes);
                (joined(&md5), Some(joined(&sha256)))
            }
        }
    }
}

fn joined<const BYTES: usize>(words: &[[u8; 4]]) -> [u8; BYTES] {
    std::array::from_fn(|at| words.as_flattened()[at])
}

#[derive(Clone)]
struct Stitched {
    compress: Compress,
    state: State,
    /// The input after the last whole block of 64 bytes, which is not hashed yet.
    tail: Block,
    bytes: u64,
}

impl Stitched {
    fn update(&mut self, mut piece: &[u8]) {
        let filled = self.bytes as usize % BLOCK_BYTES;
        self.bytes += piece.len() as u64;
        if filled > 0 {
            let taken = piece.len().min(BLOCK_BYTES - filled);
            self.tail[filled..filled + taken].copy_from_slice(&piece[..taken]);
            if filled + taken < BLOCK_BYTES {
                return;
            }
            (self.compress)(&mut self.state, &[self.tail]);
            piece = &piece[taken..];
        }
        let (blocks, tail) = piece.as_chunks();
        (self.compress)(&mut self.state, blocks);
        self.tail[..tail.len()].copy_from_slice(tail);
    }

    /// The hash state after the final padding: a set bit, zeros, and the length in bits at the end of a block.
    fn padded(&self, encode: fn(u64) -> [u8; 8]) -> State {
        let zeros = (self.bytes + 9).wrapping_neg() as usize % BLOCK_BYTES;
        let mut padded = self.clone();
        padded.update(&[0x80]);
        padded.update(&[0; BLOCK_BYTES][..zeros]);
        padded.update(&encode(self.bytes.wrapping_mul(8)));
        padded.state
    }
}

#[cfg(test)]
mod tests {
    use sha2::Sha256;

    use super::*;

    /// The stitched code is ours and the MD5 library is young, so both are compared with others.
    #[test]
    fn digests_match_other_implementations_for_all_lengths_and_piece_sizes() {
        let body: Vec<u8> = (0..4_000_u32).flat_map(|at| Sha256::digest(at.to_le_bytes())).collect();
        for length in (0..300).chain([4_095, 4_096, body.len()]) {
            let body = &body[body.len() - length..];
            let (md5, sha256) = (md5::Md5::digest(body).into(), Some(Sha256::digest(body).into()));
            for step in [1, 63, 64, 65, 1_000, usize::MAX] {
                let portable = BodyHasher(Method::Separate(Md5::new(), Some(BodySha256::default())));
                for (mut hasher, sha256) in [
                    (BodyHasher::new(true), sha256),
                    (portable, sha256),
                    (BodyHasher::new(false), None),
                ] {
                    body.chunks(step).for_each(|piece| hasher.update(piece));
                    assert_eq!(hasher.finish(), (md5, sha256), "{length} bytes by {step}");
                }
            }
        }
    }
}
