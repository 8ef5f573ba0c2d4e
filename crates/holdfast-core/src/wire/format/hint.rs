//! Hints as rows (rule H1): the homes that are owed a record or a chunk, and for a record its row.
//!
//! A row of `Space::Rows` follows the list of homes unchanged. So hints are read, compared and
//! listed like rows.

use alloc::vec::Vec;
use bytes::Bytes;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::ids::NodeId;
use crate::types::record::Record;
use crate::wire::format::field::{Field, write_list};
use crate::wire::format::record::{RowLocal, decode_row, encode_row};

/// First byte of every row of `Space::Hints` and `Space::ChunkHints`.
pub const HINT_VERSION: u8 = 1;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HintRow {
    /// Homes that are owed the record, ascending.
    pub owed: Vec<NodeId>,
    pub local: RowLocal,
    pub record: Record,
}

#[must_use]
pub fn encode_hint(hint: &HintRow) -> Bytes {
    let row = encode_row(hint.local, &hint.record);
    let mut writer = Encoder::with_capacity(8 + hint.owed.len() * 8 + row.len());
    write_owed(&mut writer, &hint.owed);
    writer.raw(&row);
    Bytes::from(writer.into_vec())
}

pub fn decode_hint(hint: impl AsRef<[u8]>) -> Result<HintRow, DecodeError> {
    let mut reader = Decoder::over_slice(hint.as_ref());
    let owed = read_owed(&mut reader)?;
    let (local, record) = decode_row(reader.take_rest())?;
    Ok(HintRow { owed, local, record })
}

/// The record's row within an encoded hint, without decoding that row.
pub fn row_in_hint(hint: &[u8]) -> Result<&[u8], DecodeError> {
    let mut reader = Decoder::over_slice(hint);
    read_owed(&mut reader)?;
    Ok(reader.take_rest())
}

/// Encodes a chunk's hint: the homes that are owed the chunk, ascending.
#[must_use]
pub fn encode_chunk_hint(owed: &[NodeId]) -> Bytes {
    let mut writer = Encoder::with_capacity(8 + owed.len() * 8);
    write_owed(&mut writer, owed);
    Bytes::from(writer.into_vec())
}

pub fn decode_chunk_hint(row: &[u8]) -> Result<Vec<NodeId>, DecodeError> {
    let mut reader = Decoder::over_slice(row);
    let owed = read_owed(&mut reader)?;
    reader.finish()?;
    Ok(owed)
}

/// Decodes only the homes that are owed the hint of a record or a chunk.
pub fn decode_owed(row: &[u8]) -> Result<Vec<NodeId>, DecodeError> {
    read_owed(&mut Decoder::over_slice(row))
}

fn write_owed(to: &mut Encoder, owed: &[NodeId]) {
    to.u8(HINT_VERSION);
    write_list(to, owed);
}

fn read_owed(from: &mut Decoder<'_>) -> Result<Vec<NodeId>, DecodeError> {
    from.version("hint", HINT_VERSION)?;
    let owed = Vec::<NodeId>::read(from)?;
    if !owed.is_sorted_by(|a, b| a < b) {
        return Err(DecodeError::NotCanonical { what: "hint" });
    }
    Ok(owed)
}
