//! The encoding of the rows that record garbage (rule D10).

use alloc::vec::Vec;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::garbage::GarbageBody;
use crate::wire::format::rows::{decode_manifest, encode_manifest};

/// First byte of every row of `Space::Dead`.
pub const DEAD_VERSION: u8 = 1;

#[must_use]
pub fn encode_garbage(body: &GarbageBody) -> Vec<u8> {
    row(body.since_ms, body.homes, &encode_manifest(&body.manifest))
}

/// Encodes the garbage row of a dead body whose manifest is already encoded.
#[must_use]
pub fn garbage_row(since_ms: u64, manifest: &[u8]) -> Vec<u8> {
    row(since_ms, 0, manifest)
}

fn row(since_ms: u64, homes: u8, manifest: &[u8]) -> Vec<u8> {
    let mut writer = Encoder::with_capacity(10 + manifest.len());
    writer.u8(DEAD_VERSION);
    writer.u64(since_ms);
    writer.u8(homes);
    writer.raw(manifest);
    writer.into_vec()
}

/// Reads when the garbage was noted, without the rest of the row.
#[must_use]
pub fn garbage_since(row: &[u8]) -> Option<u64> {
    let mut reader = Decoder::over_slice(row);
    (reader.u8().ok()? == DEAD_VERSION).then_some(())?;
    reader.u64().ok()
}

pub fn decode_garbage(row: impl AsRef<[u8]>) -> Result<GarbageBody, DecodeError> {
    let mut reader = Decoder::over_slice(row.as_ref());
    reader.version("dead body", DEAD_VERSION)?;
    Ok(GarbageBody {
        since_ms: reader.u64()?,
        homes: reader.u8()?,
        manifest: decode_manifest(reader.take_rest())?,
    })
}
