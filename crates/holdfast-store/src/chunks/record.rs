//! The bytes of a segment: its header, and the record of each piece. See docs/internals/format-store.md.
//!
//! A record contains its own position and the random salt of the segment. Recovery looks for
//! records at every aligned offset. Without the salt, a client could upload a body that contains a
//! forged record.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use holdfast_core::types::erasure::{BLOCK_BYTES, Checksums, Piece, PieceChecksums};
use holdfast_core::types::ids::{BucketId, ChunkId, ObjectKey, PartId, Partition};
use holdfast_core::types::storage::ChunkHeader;

use super::{ALIGNMENT, BODY_BYTES_MAX, ChunkLocation, OWNER_KEY_BYTES_MAX, SegmentNumber, block_count};
use crate::fields::Fields;
use crate::piece::block_checksum;

const SEGMENT_MAGIC: &[u8; 4] = b"HFSG";
const RECORD_MAGIC: &[u8; 4] = b"HFCK";
const SEGMENT_FORMAT: u8 = 1;

pub(super) const SEGMENT_HEADER_BYTES: u64 = ALIGNMENT;
/// Length of a segment's header without its padding.
const SEGMENT_HEADER_USED_BYTES: usize = 28;
/// Length of the fixed part of a record's header, which precedes the key of the chunk's object.
const FIXED_BYTES: usize = 80;
const SALT_OFFSET: usize = 8;
const CHECK_BYTES: usize = 8;
/// The longest possible header of a record. A parity fragment has a second list of checksums, which is at most as long
/// as that of its chunk.
const HEADER_BYTES_MAX: usize =
    FIXED_BYTES + OWNER_KEY_BYTES_MAX + 2 * BODY_BYTES_MAX.div_ceil(BLOCK_BYTES as usize) * 8 + CHECK_BYTES;

/// A segment's number and salt, which every record in the segment repeats.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct SegmentIdentity {
    pub number: SegmentNumber,
    /// A random number, so that an uploaded body cannot contain a forged record of this segment.
    pub salt: u64,
}

pub(super) fn encode_segment_header(identity: SegmentIdentity) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(SEGMENT_HEADER_USED_BYTES);
    bytes.extend_from_slice(SEGMENT_MAGIC);
    bytes.extend_from_slice(&[SEGMENT_FORMAT, 0, 0, 0]);
    bytes.extend_from_slice(&identity.number.0.to_le_bytes());
    bytes.extend_from_slice(&identity.salt.to_le_bytes());
    let check = block_checksum(&bytes);
    bytes.extend_from_slice(&check.to_le_bytes());
    bytes
}

/// Decodes a segment's header. Returns `None` if it is damaged, or was never written.
fn decode_segment_header(bytes: &[u8]) -> Option<SegmentIdentity> {
    let bytes = bytes.get(..SEGMENT_HEADER_USED_BYTES)?;
    let (fields, check) = bytes.split_last_chunk::<CHECK_BYTES>()?;
    if block_checksum(fields) != u64::from_le_bytes(*check) {
        return None;
    }
    let mut fields = Fields(fields);
    (fields.take::<4>()? == *SEGMENT_MAGIC && fields.take::<4>()? == [SEGMENT_FORMAT, 0, 0, 0]).then_some(())?;
    Some(SegmentIdentity {
        number: SegmentNumber(fields.u32()?),
        salt: fields.u64()?,
    })
}

/// The format number in a piece's record. Copies keep format 1, so that earlier releases can read a store without
/// fragments.
const fn record_format(piece: Piece) -> u8 {
    match piece {
        Piece::Copy => 1,
        Piece::Fragment(_) => 2,
    }
}

fn parity_block_count(piece: Piece, chunk_length: u32) -> usize {
    if piece.is_parity() {
        block_count(piece, chunk_length)
    } else {
        0
    }
}

/// The offset of the body in the record of a chunk's copy that has `length` bytes. If the body's address in memory
/// equals this offset modulo [`ALIGNMENT_BYTES`](crate::ALIGNMENT_BYTES), the store writes it without copying.
#[must_use]
pub fn body_offset(owner: &ObjectKey, length: usize) -> usize {
    FIXED_BYTES + owner.key.len() + length.div_ceil(BLOCK_BYTES as usize) * 8 + CHECK_BYTES
}

/// The offset of the body in the record of any piece, copy or fragment. See [`body_offset`].
#[must_use]
pub fn piece_body_offset(owner: &ObjectKey, piece: Piece, chunk_length: u32) -> usize {
    body_offset(owner, chunk_length as usize) + parity_block_count(piece, chunk_length) * 8
}

/// Encodes the header of a piece's record in a segment. The body follows it directly.
pub(super) fn encode_header(salt: u64, location: &ChunkLocation, checksums: &PieceChecksums) -> Vec<u8> {
    let header = &location.header;
    let mut bytes = Vec::with_capacity(location.header_bytes as usize);
    bytes.extend_from_slice(RECORD_MAGIC);
    bytes.extend_from_slice(&[record_format(location.piece), 0]);
    // The conversion cannot fail, because callers refuse longer object keys.
    let key_bytes = u16::try_from(header.owner.key.len()).unwrap_or(u16::MAX);
    bytes.extend_from_slice(&key_bytes.to_le_bytes());
    bytes.extend_from_slice(&salt.to_le_bytes());
    bytes.extend_from_slice(&location.offset.to_le_bytes());
    bytes.extend_from_slice(&location.segment.0.to_le_bytes());
    bytes.extend_from_slice(&location.header_bytes.to_le_bytes());
    bytes.extend_from_slice(&header.id.part.0.to_le_bytes());
    bytes.extend_from_slice(&header.id.index.to_le_bytes());
    bytes.extend_from_slice(&header.length.to_le_bytes());
    bytes.extend_from_slice(&header.commit_deadline_ms.to_le_bytes());
    bytes.extend_from_slice(&header.owner.bucket.0.to_le_bytes());
    bytes.extend_from_slice(&header.partition.0.to_le_bytes());
    bytes.extend_from_slice(&location.piece.to_bytes());
    bytes.extend_from_slice(&[0; 3]);
    debug_assert_eq!(bytes.len(), FIXED_BYTES, "the fixed part has a fixed length");
    bytes.extend_from_slice(header.owner.key.as_bytes());
    for block in checksums.of_chunk.0.iter().chain(&checksums.of_parity) {
        bytes.extend_from_slice(&block.to_le_bytes());
    }
    let check = block_checksum(&bytes);
    bytes.extend_from_slice(&check.to_le_bytes());
    bytes
}

/// The header length that the record at the start of `bytes` claims, or `None` if the bytes do not look like a record.
/// The checksum is not verified yet.
pub(super) fn claimed_header_bytes(bytes: &[u8]) -> Option<usize> {
    let mut fields = Fields(bytes);
    (fields.take::<4>()? == *RECORD_MAGIC).then_some(())?;
    fields.take::<24>()?;
    let claimed = fields.u32()? as usize;
    (FIXED_BYTES + CHECK_BYTES..=HEADER_BYTES_MAX)
        .contains(&claimed)
        .then_some(claimed)
}

/// Decodes the header of the record at `offset` in a segment. Returns `None` if it is damaged, or no record of that
/// segment.
fn decode_header(identity: SegmentIdentity, offset: u64, bytes: &[u8]) -> Option<(ChunkLocation, PieceChecksums)> {
    let (checked, check) = bytes.split_last_chunk::<CHECK_BYTES>()?;
    if block_checksum(checked) != u64::from_le_bytes(*check) {
        return None;
    }
    let mut fields = Fields(checked);
    (fields.take::<4>()? == *RECORD_MAGIC).then_some(())?;
    let format = fields.take::<2>()?;
    let key_bytes = usize::from(fields.u16()?);
    let salt = fields.u64()?;
    let own_offset = fields.u64()?;
    let segment = SegmentNumber(fields.u32()?);
    if (salt, own_offset, segment) != (identity.salt, offset, identity.number) {
        return None;
    }
    let header_bytes = fields.u32()?;
    let part = PartId(u128::from_le_bytes(fields.take::<16>()?));
    let index = fields.u32()?;
    let length = fields.u32()?;
    let commit_deadline_ms = fields.u64()?;
    let bucket = BucketId(fields.u64()?);
    let partition = Partition(fields.u16()?);
    let piece = Piece::from_bytes(fields.take()?)?;
    fields.take::<3>()?;
    let key = std::str::from_utf8(fields.slice(key_bytes)?).ok()?.to_owned();
    let checksums = PieceChecksums {
        of_chunk: Checksums(fields.u64s(block_count(Piece::Copy, length))?.into()),
        of_parity: fields.u64s(parity_block_count(piece, length))?,
    };
    if format != [record_format(piece), 0] || !fields.0.is_empty() || header_bytes as usize != bytes.len() {
        return None;
    }
    let location = ChunkLocation {
        segment,
        offset,
        header_bytes,
        header: ChunkHeader {
            id: ChunkId { part, index },
            partition,
            owner: ObjectKey { bucket, key },
            length,
            commit_deadline_ms,
        },
        piece,
        digest: checksums.of_chunk.digest(),
        blocks: checksums.of_piece(piece, length, BLOCK_BYTES)?.to_vec(),
    };
    Some((location, checksums))
}

/// Reads a segment's number and salt from its header. Returns `None` if the header is damaged.
pub(super) fn segment_identity(file: &File) -> io::Result<Option<SegmentIdentity>> {
    Ok(decode_segment_header(&read_up_to(file, 0, 64)?))
}

/// Recovers a segment's salt from its first record, if the segment's header is damaged. No uploaded body can lie at
/// that offset, so the record cannot be forged.
pub(super) fn identity_of_first_record(file: &File, number: SegmentNumber) -> io::Result<Option<SegmentIdentity>> {
    let bytes = read_up_to(file, SEGMENT_HEADER_BYTES + SALT_OFFSET as u64, size_of::<u64>())?;
    let Some(salt) = Fields(&bytes).u64() else {
        return Ok(None);
    };
    let identity = SegmentIdentity { number, salt };
    Ok(read_record(file, SEGMENT_HEADER_BYTES, identity)?.map(|_| identity))
}

/// Reads the header of the record at an offset.
pub(super) fn read_record(
    file: &File,
    offset: u64,
    identity: SegmentIdentity,
) -> io::Result<Option<(ChunkLocation, PieceChecksums)>> {
    // Reads one page first, which holds almost every header completely.
    let mut bytes = read_up_to(file, offset, ALIGNMENT as usize)?;
    let Some(claimed) = claimed_header_bytes(&bytes) else {
        return Ok(None);
    };
    debug_assert!(claimed <= HEADER_BYTES_MAX, "claims are bounded where they are parsed");
    if claimed > bytes.len() {
        bytes = read_up_to(file, offset, claimed)?;
    }
    Ok(bytes
        .get(..claimed)
        .and_then(|header| decode_header(identity, offset, header)))
}

/// Reads the header of the record to which an index entry points. Returns `None` if it is damaged, or belongs to
/// another piece.
pub(super) fn read_record_of(
    file: &File,
    entry: &ChunkLocation,
) -> io::Result<Option<(ChunkLocation, PieceChecksums)>> {
    let Some(identity) = segment_identity(file)?.filter(|identity| identity.number == entry.segment) else {
        return Ok(None);
    };
    Ok(read_record(file, entry.offset, identity)?.filter(|(record, _)| record.id() == entry.id()))
}

/// Reads the checksums in the header of the record that an index entry names. `None`: the header is damaged.
///
/// The entry vouches for the record's place, so the salt is not compared. That saves a read, and a damaged
/// segment header does not make all its fragments look damaged.
pub(super) fn read_checksums(file: &File, entry: &ChunkLocation) -> io::Result<Option<PieceChecksums>> {
    let bytes = read_up_to(file, entry.offset, HEADER_BYTES_MAX.min(entry.header_bytes as usize))?;
    Ok(checksums_in(&bytes, entry))
}

/// The block checksums in a record's header that was read already. See [`read_checksums`].
pub(super) fn checksums_in(header: &[u8], entry: &ChunkLocation) -> Option<PieceChecksums> {
    let (record, checksums) = decode_unsalted(entry.segment, entry.offset, header)?;
    (record == *entry).then_some(checksums)
}

/// Decodes a record's header without checking its salt. An uploaded body may contain such a header, so the index must
/// vouch for the result.
pub(super) fn decode_unsalted(
    number: SegmentNumber,
    offset: u64,
    header: &[u8],
) -> Option<(ChunkLocation, PieceChecksums)> {
    let salt = Fields(header.get(SALT_OFFSET..)?).u64()?;
    decode_header(SegmentIdentity { number, salt }, offset, header)
}

/// Reads `length` bytes, or fewer at the end of the file.
fn read_up_to(file: &File, offset: u64, length: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length];
    let mut filled = 0;
    while filled < length {
        match file.read_at(&mut bytes[filled..], offset + filled as u64) {
            Ok(0) => break,
            Ok(count) => filled += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    bytes.truncate(filled);
    Ok(bytes)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::chunks) fn from_hex(text: &str) -> Vec<u8> {
        let digits = text.replace(' ', "");
        let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).expect("hexadecimal");
        (0..digits.len()).step_by(2).map(byte).collect()
    }

    /// A piece of a chunk with three blocks.
    pub(in crate::chunks) fn example(piece: [u8; 3]) -> (ChunkLocation, PieceChecksums) {
        record(piece, 2 * BLOCK_BYTES + 1, "k")
    }

    fn record(piece: [u8; 3], length: u32, key: &str) -> (ChunkLocation, PieceChecksums) {
        let piece = Piece::from_bytes(piece).expect("a piece");
        let checksums = PieceChecksums {
            of_chunk: Checksums((0xa1..).take(block_count(Piece::Copy, length)).collect()),
            of_parity: (0xb1..).take(parity_block_count(piece, length)).collect(),
        };
        let header = ChunkHeader {
            id: ChunkId {
                part: PartId(0x0102),
                index: 3,
            },
            partition: Partition(4),
            owner: ObjectKey {
                bucket: BucketId(5),
                key: key.into(),
            },
            length,
            commit_deadline_ms: 6,
        };
        let location = ChunkLocation {
            segment: SegmentNumber(7),
            offset: 4096,
            header_bytes: u32::try_from(piece_body_offset(&header.owner, piece, length)).expect("small"),
            header,
            piece,
            digest: checksums.of_chunk.digest(),
            blocks: checksums
                .of_piece(piece, length, BLOCK_BYTES)
                .expect("fitting")
                .to_vec(),
        };
        (location, checksums)
    }

    const IDENTITY: SegmentIdentity = SegmentIdentity {
        number: SegmentNumber(7),
        salt: 8,
    };

    #[test]
    fn records_keep_their_bytes() {
        let golden = [
            (
                [0, 0, 0],
                "4846434b 01 00 0100 0800000000000000 0010000000000000 07000000 71000000 \
                 02010000000000000000000000000000 03000000 01000200 0600000000000000 0500000000000000 \
                 0400 000000 000000 6b a100000000000000 a200000000000000 a300000000000000 \
                 07723c2d61f94d93",
            ),
            (
                [2, 1, 1],
                "4846434b 02 00 0100 0800000000000000 0010000000000000 07000000 71000000 \
                 02010000000000000000000000000000 03000000 01000200 0600000000000000 0500000000000000 \
                 0400 020101 000000 6b a100000000000000 a200000000000000 a300000000000000 \
                 b1302327c775a7e4",
            ),
            (
                [2, 1, 2],
                "4846434b 02 00 0100 0800000000000000 0010000000000000 07000000 81000000 \
                 02010000000000000000000000000000 03000000 01000200 0600000000000000 0500000000000000 \
                 0400 020102 000000 6b a100000000000000 a200000000000000 a300000000000000 \
                 b100000000000000 b200000000000000 93f25754d577c6ba",
            ),
        ];
        for (piece, bytes) in golden {
            let (record, bytes) = (example(piece), from_hex(bytes));
            assert_eq!(encode_header(IDENTITY.salt, &record.0, &record.1), bytes);
            assert_eq!(decode_header(IDENTITY, 4096, &bytes), Some(record));
        }
    }

    #[test]
    fn a_record_comes_back_and_knows_its_place() {
        let longest = record([2, 1, 2], BODY_BYTES_MAX as u32, &"k".repeat(1024));
        for record in [
            record([0; 3], 0, "k"),
            record([0; 3], 1, "k"),
            record([4, 2, 3], 1, "k"),
            longest,
        ] {
            let bytes = encode_header(IDENTITY.salt, &record.0, &record.1);
            assert_eq!(bytes.len(), record.0.header_bytes as usize);
            assert_eq!(claimed_header_bytes(&bytes), Some(bytes.len()));
            assert_eq!(decode_header(IDENTITY, 4096, &bytes), Some(record));
            assert_eq!(decode_header(IDENTITY, 8192, &bytes), None);
            let other = SegmentIdentity { salt: 9, ..IDENTITY };
            assert_eq!(decode_header(other, 4096, &bytes), None);
        }
    }

    #[test]
    fn damage_anywhere_in_a_header_is_noticed() {
        let (location, checksums) = example([2, 1, 2]);
        let bytes = encode_header(IDENTITY.salt, &location, &checksums);
        for place in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[place] ^= 0x10;
            assert_eq!(decode_header(IDENTITY, 4096, &damaged), None);
            assert_eq!(decode_header(IDENTITY, 4096, &bytes[..place]), None);
        }
    }

    #[test]
    fn a_segment_header_comes_back_and_notices_damage() {
        let bytes = encode_segment_header(IDENTITY);
        assert_eq!(bytes.len(), SEGMENT_HEADER_USED_BYTES);
        assert_eq!(decode_segment_header(&bytes), Some(IDENTITY));
        for place in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[place] ^= 1;
            assert_eq!(decode_segment_header(&damaged), None);
        }
    }
}
