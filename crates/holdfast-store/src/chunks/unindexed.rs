//! Reads pieces without an open row store, for the module `old_store`.

use std::fs::File;

use holdfast_core::types::erasure::{Checksums, Piece, PieceBody, PieceChecksums};
use holdfast_core::types::storage::ReadError;

use super::record::{SEGMENT_HEADER_BYTES, identity_of_first_record, read_checksums, read_record, segment_identity};
use super::{ALIGNMENT, ChunkLocation, SegmentFiles, SegmentNumber, read};

/// The records of a segment whose headers can be read. Their bodies are not verified.
pub(crate) fn records_in(files: &SegmentFiles, number: SegmentNumber) -> Vec<ChunkLocation> {
    let scan = || {
        let file = File::open(files.path(number)).ok()?;
        let of_header = segment_identity(&file).ok().flatten();
        let identity = of_header.or_else(|| identity_of_first_record(&file, number).ok().flatten())?;
        let (mut records, mut offset, length) = (Vec::new(), SEGMENT_HEADER_BYTES, file.metadata().ok()?.len());
        while offset < length {
            let record = read_record(&file, offset, identity).ok().flatten();
            offset = record.as_ref().map_or(offset + ALIGNMENT, |(record, _)| record.end());
            records.extend(record.map(|(record, _)| record));
        }
        Some(records)
    };
    scan().unwrap_or_default()
}

/// Reads and verifies a whole piece.
pub(crate) fn read_whole(files: &SegmentFiles, location: &ChunkLocation) -> Result<PieceBody, ReadError> {
    let bytes = read::read_range(files, location, 0, u32::MAX)?;
    let checksums = match location.piece {
        Piece::Copy => PieceChecksums {
            of_chunk: Checksums(location.blocks.clone().into()),
            of_parity: Vec::new(),
        },
        // Only the record of a fragment has the checksums of the whole chunk.
        Piece::Fragment(_) => (files.get(location.segment))
            .and_then(|file| read_checksums(&file, location))
            .map_err(|_| ReadError::Io)?
            .ok_or(ReadError::Corrupt)?,
    };
    Ok(PieceBody {
        piece: location.piece,
        checksums,
        bytes,
    })
}
