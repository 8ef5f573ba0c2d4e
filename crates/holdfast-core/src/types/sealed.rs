//! The lengths of encrypted bodies. Front ends seal and open them. The core only tells listings and
//! counts how long such an object is for its clients.
//!
//! Each part of a body is cut into blocks, and each block is followed by its authentication tag.

use crate::types::content::StoredBody;

/// The header that marks the body of a sibling or an upload as encrypted. Its value holds a salt and a check hash.
pub const SEALED_HEADER: &str = "holdfast-sealed";
pub const TAG_BYTES: u64 = 16;
/// The length of an encrypted block, its tag included. A chunk holds a whole number of blocks.
pub const SEALED_BLOCK_BYTES: u64 = 64 * 1024;
pub const PLAIN_BLOCK_BYTES: u64 = SEALED_BLOCK_BYTES - TAG_BYTES;

#[must_use]
pub const fn sealed_bytes(plain: u64) -> u64 {
    plain.saturating_add(plain.div_ceil(PLAIN_BLOCK_BYTES) * TAG_BYTES)
}

#[must_use]
pub const fn plain_bytes(sealed: u64) -> u64 {
    sealed.saturating_sub(sealed.div_ceil(SEALED_BLOCK_BYTES) * TAG_BYTES)
}

pub(crate) fn plain_size(body: &StoredBody) -> u64 {
    match body {
        StoredBody::Inline(bytes) => plain_bytes(bytes.len() as u64),
        StoredBody::Chunked { manifest, .. } => manifest.parts.iter().map(|part| plain_bytes(part.size)).sum(),
    }
}
