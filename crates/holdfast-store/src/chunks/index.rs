//! The chunk index: rows in the keyspace `chunks` that say where each piece is.
//!
//! A key is `[kind][partition][part id][index]`, big-endian, so the chunks of a partition are one
//! range. The key of a fragment continues with k, m and its index, so the pieces of a chunk are neighbours.
//! An entry repeats the chunk's header and the checksums of the piece's blocks, so listing chunks and
//! checking a range need no other read.

use holdfast_core::types::erasure::{ChecksumsDigest, Piece, PieceId};
use holdfast_core::types::ids::{BucketId, ChunkId, ObjectKey, PartId, Partition};
use holdfast_core::types::storage::{ChunkHeader, ReadError, StoredChunk, StoredPiece, Visit};

use super::{ChunkLocation, SegmentNumber, block_count};
use crate::data_dir::StoreFormat;
use crate::fields::Fields;
use crate::piece::{piece_id, push_piece};
use crate::rows::{Change, KeyspaceId, RowStore};

/// Key prefix of a seal: a row that says that a segment is full, and that all its index entries precede this row.
const KIND_SEAL: u8 = 0;
/// Key prefix of an index entry: a row with the location of a piece.
const KIND_ENTRY: u8 = 1;
/// Key prefix of a drop marker: the former index entry of a dropped piece, kept until its record is a hole.
const KIND_MARKER: u8 = 2;
/// Key prefix of an extent: a row that says how long the file of a segment must be (rule R2).
const KIND_EXTENT: u8 = 3;

const ID_MIN: ChunkId = ChunkId {
    part: PartId(0),
    index: 0,
};

fn chunk_key(partition: Partition, id: ChunkId) -> Vec<u8> {
    let mut key = Vec::with_capacity(26);
    key.push(KIND_ENTRY);
    key.extend_from_slice(&partition.0.to_be_bytes());
    key.extend_from_slice(&id.part.0.to_be_bytes());
    key.extend_from_slice(&id.index.to_be_bytes());
    key
}

pub(crate) fn entry_key(id: PieceId) -> Vec<u8> {
    let mut key = chunk_key(id.partition, id.chunk);
    if id.piece != Piece::Copy {
        key.extend_from_slice(&id.piece.to_bytes());
    }
    key
}

/// An index key above all pieces of a chunk, and below the next chunk. It ends in 255, which is no erasure code's k.
fn end_of_chunk(partition: Partition, id: ChunkId) -> Vec<u8> {
    let mut key = chunk_key(partition, id);
    key.push(u8::MAX);
    key
}

/// The range `from <= key < to` of a partition's entries with chunk ids above `after`.
pub(crate) fn entry_range(partition: Partition, after: Option<ChunkId>) -> (Vec<u8>, Vec<u8>) {
    let from = match after {
        None => chunk_key(partition, ID_MIN),
        Some(id) => end_of_chunk(partition, id),
    };
    let to = match partition.0.checked_add(1) {
        Some(next) => chunk_key(Partition(next), ID_MIN),
        None => vec![KIND_ENTRY + 1],
    };
    (from, to)
}

/// Up to `count_max` chunks of a partition with ids above `after`, each with all its pieces.
pub(crate) fn list_chunks(
    rows: &RowStore,
    format: StoreFormat,
    partition: Partition,
    after: Option<ChunkId>,
    count_max: usize,
) -> Result<Vec<StoredChunk>, ReadError> {
    let mut chunks = Vec::new();
    if count_max == 0 {
        return Ok(chunks);
    }
    let (from, to) = entry_range(partition, after);
    add_pieces(rows, &from, &to, count_max, &mut chunks)?;
    // Scans separately for further pieces of the last chunk, because the next chunk's entry may be damaged, or lie
    // behind many deleted entries.
    if let Some(last) = chunks.get(count_max - 1)
        && format >= StoreFormat::Fragments
    {
        let mut from = entry_key(piece_id(partition, last.header.id, last.pieces[0].piece));
        from.push(0);
        let to = end_of_chunk(partition, last.header.id);
        add_pieces(rows, &from, &to, usize::MAX, &mut chunks)?;
    }
    Ok(chunks)
}

/// Adds the pieces in a range of index keys to `chunks`, and stops after the first piece of the `count_max`-th chunk.
fn add_pieces(
    rows: &RowStore,
    from: &[u8],
    to: &[u8],
    count_max: usize,
    chunks: &mut Vec<StoredChunk>,
) -> Result<(), ReadError> {
    let mut outcome = Ok(());
    rows.scan(KeyspaceId::Chunks, from, to, &mut |key, value| {
        let Some(ChunkLocation {
            header, piece, digest, ..
        }) = decode_entry(key, value)
        else {
            outcome = Err(ReadError::Corrupt);
            return Visit::Stop;
        };
        push_piece(chunks, header, StoredPiece { piece, digest });
        if chunks.len() < count_max {
            Visit::Next
        } else {
            Visit::Stop
        }
    })?;
    outcome
}

/// The pieces of a chunk that have an index entry, even a damaged one.
pub(super) fn pieces_of(rows: &RowStore, partition: Partition, id: ChunkId) -> Result<Vec<PieceId>, ReadError> {
    let keys = rows.keys(
        KeyspaceId::Chunks,
        &chunk_key(partition, id),
        &end_of_chunk(partition, id),
    )?;
    Ok(keys.iter().filter_map(|key| decode_key(key)).collect())
}

/// The value of the seal of a segment that a scan could not read completely. It may hold intact records without an entry,
/// so it is never removed. Every other seal is empty.
pub(crate) const PARTLY_INDEXED: &[u8] = &[1];

pub(crate) fn seal_key(segment: SegmentNumber) -> Vec<u8> {
    let mut key = Vec::with_capacity(5);
    key.push(KIND_SEAL);
    key.extend_from_slice(&segment.0.to_be_bytes());
    key
}

/// The range `from <= key < to` of the rows that mark segments as sealed.
pub(crate) fn seal_range() -> (Vec<u8>, Vec<u8>) {
    (vec![KIND_SEAL], vec![KIND_SEAL + 1])
}

pub(crate) fn sealed_segment(key: &[u8]) -> Option<SegmentNumber> {
    match key {
        [KIND_SEAL, number @ ..] => Some(SegmentNumber(u32::from_be_bytes(number.try_into().ok()?))),
        _ => None,
    }
}

pub(super) fn extent_key(segment: SegmentNumber) -> Vec<u8> {
    [&[KIND_EXTENT][..], &segment.0.to_be_bytes()].concat()
}

/// The row that records a segment's extent: the offset at which its last record ends.
pub(super) fn extent(segment: SegmentNumber, end: u64) -> Change {
    (
        KeyspaceId::Chunks,
        extent_key(segment),
        Some(end.to_le_bytes().to_vec().into()),
    )
}

/// The range `from <= key < to` of the rows that record the segments' lengths.
pub(crate) fn extent_range() -> (Vec<u8>, Vec<u8>) {
    (vec![KIND_EXTENT], vec![KIND_EXTENT + 1])
}

pub(super) fn decode_extent(key: &[u8], value: &[u8]) -> Option<(SegmentNumber, u64)> {
    let number = u32::from_be_bytes(key.strip_prefix(&[KIND_EXTENT])?.try_into().ok()?);
    Some((SegmentNumber(number), Fields(value).u64()?))
}

pub(super) fn marker_key(id: PieceId) -> Vec<u8> {
    [&[KIND_MARKER], &entry_key(id)[1..]].concat()
}

/// The range `from <= key < to` of all drop markers.
pub(super) fn marker_range() -> (Vec<u8>, Vec<u8>) {
    (vec![KIND_MARKER], vec![KIND_MARKER + 1])
}

/// Decodes the location in a drop marker. Returns `None` if the marker is damaged.
pub(super) fn decode_marker(key: &[u8], value: &[u8]) -> Option<ChunkLocation> {
    decode_entry(&[&[KIND_ENTRY], key.get(1..)?].concat(), value)
}

pub(super) fn encode_entry(location: &ChunkLocation) -> Vec<u8> {
    let header = &location.header;
    let mut bytes = Vec::with_capacity(46 + header.owner.key.len() + location.blocks.len() * 8);
    bytes.extend_from_slice(&location.segment.0.to_le_bytes());
    bytes.extend_from_slice(&location.offset.to_le_bytes());
    bytes.extend_from_slice(&location.header_bytes.to_le_bytes());
    bytes.extend_from_slice(&header.length.to_le_bytes());
    bytes.extend_from_slice(&header.commit_deadline_ms.to_le_bytes());
    bytes.extend_from_slice(&header.owner.bucket.0.to_le_bytes());
    // The conversion cannot fail, because chunks with longer object keys are refused before they are written.
    let key_bytes = u16::try_from(header.owner.key.len()).unwrap_or(u16::MAX);
    bytes.extend_from_slice(&key_bytes.to_le_bytes());
    bytes.extend_from_slice(header.owner.key.as_bytes());
    for block in &location.blocks {
        bytes.extend_from_slice(&block.to_le_bytes());
    }
    if location.piece != Piece::Copy {
        bytes.extend_from_slice(&location.digest.0.to_le_bytes());
    }
    bytes
}

fn decode_key(key: &[u8]) -> Option<PieceId> {
    let mut key = Fields(key);
    (key.take()? == [KIND_ENTRY]).then_some(())?;
    let partition = Partition(u16::from_be_bytes(key.take()?));
    let part = PartId(u128::from_be_bytes(key.take()?));
    let index = u32::from_be_bytes(key.take()?);
    let piece = match key.0 {
        [] => Piece::Copy,
        rest => Piece::from_bytes(rest.try_into().ok()?).filter(|piece| *piece != Piece::Copy)?,
    };
    Some(piece_id(partition, ChunkId { part, index }, piece))
}

/// Decodes an entry of the chunk index. Returns `None` if the entry is damaged.
pub(crate) fn decode_entry(key: &[u8], value: &[u8]) -> Option<ChunkLocation> {
    let PieceId {
        partition,
        chunk,
        piece,
    } = decode_key(key)?;
    let mut fields = Fields(value);
    let (segment, offset, header_bytes) = (SegmentNumber(fields.u32()?), fields.u64()?, fields.u32()?);
    let length = fields.u32()?;
    let commit_deadline_ms = fields.u64()?;
    let bucket = BucketId(fields.u64()?);
    let key_bytes = usize::from(fields.u16()?);
    let key = std::str::from_utf8(fields.slice(key_bytes)?).ok()?.to_owned();
    let header = ChunkHeader {
        id: chunk,
        partition,
        owner: ObjectKey { bucket, key },
        length,
        commit_deadline_ms,
    };
    let blocks = fields.u64s(block_count(piece, length))?;
    let digest = match piece {
        Piece::Copy => ChecksumsDigest::of(blocks.iter().copied()),
        Piece::Fragment(_) => ChecksumsDigest(fields.u64()?),
    };
    fields.0.is_empty().then_some(ChunkLocation {
        segment,
        offset,
        header_bytes,
        header,
        piece,
        digest,
        blocks,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chunks::record::tests::{example, from_hex};

    fn id(part: u128, index: u32) -> ChunkId {
        ChunkId {
            part: PartId(part),
            index,
        }
    }

    #[test]
    fn entries_keep_their_bytes() {
        let key = "01 0004 00000000000000000000000000000102 00000003";
        let value = "07000000 0010000000000000 HH000000 01000200 0600000000000000 0500000000000000 0100 6b";
        // The header length, the end of the key, and the end of the value. The last word of a fragment is the digest.
        let golden = [
            (
                [0, 0, 0],
                "71",
                "",
                "a100000000000000 a200000000000000 a300000000000000",
            ),
            ([2, 1, 1], "71", "020101", "a300000000000000 fdcc431e02d97770"),
            (
                [2, 1, 2],
                "81",
                "020102",
                "b100000000000000 b200000000000000 fdcc431e02d97770",
            ),
        ];
        for (piece, header_bytes, key_end, value_end) in golden {
            let (location, _) = example(piece);
            let key = from_hex(&[key, key_end].concat());
            let value = from_hex(&[&value.replace("HH", header_bytes), value_end].concat());
            assert_eq!((&entry_key(location.id()), &encode_entry(&location)), (&key, &value));
            assert_eq!(decode_entry(&key, &value), Some(location));
            assert_eq!(decode_entry(&key, &value[..value.len() - 1]), None);
            assert_eq!(decode_entry(&key[..key.len() - 1], &value), None);
        }
    }

    #[test]
    fn a_range_holds_exactly_the_ids_above() {
        for partition in [Partition(0), Partition(7), Partition(u16::MAX)] {
            let (from, to) = entry_range(partition, None);
            for id in [id(0, 0), id(u128::MAX, u32::MAX)] {
                for piece in [[0, 0, 0], [12, 4, 15]] {
                    let key = entry_key(piece_id(partition, id, Piece::from_bytes(piece).expect("a piece")));
                    assert!(from <= key && key < to);
                    let (above, _) = entry_range(partition, Some(id));
                    assert!(key < above);
                }
            }
            let (above, _) = entry_range(partition, Some(id(1, 1)));
            assert!(above < chunk_key(partition, id(1, 2)) && above < chunk_key(partition, id(2, 0)));
        }
        assert!(seal_key(SegmentNumber(u32::MAX)) < entry_range(Partition(0), None).0);
    }
}
