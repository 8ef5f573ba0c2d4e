//! The offers of `holdfast salvage` and their outcomes, as the bodies of a REST request and its response (rule R6).
//!
//! A batch lists each old disk once, and its offers name the disk by its index, because a layout is long.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::content::CHUNK_BYTES;
use crate::types::erasure::PieceBody;
use crate::wire::format::encoding::Limited;
use crate::wire::format::field::{Field, read_all};
use crate::wire::format::rows::{decode, encode};
use crate::wire::format::table::in_order;
use crate::wire::message::Refusal;
use crate::wire::salvage::{
    ChunkOffer, OldDisk, Recollection, RecordOffer, SalvageBatch, SalvageOffer, SalvageOutcome,
};

/// The longest encoded salvage batch. A chunk's pieces in two codes fit, and so does a record with its manifests.
pub const BATCH_BYTES_MAX: usize = 48 << 20;

impl SalvageBatch {
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        encode(self, 4096)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode("batch of a salvage", bytes)
    }
}

#[must_use]
pub fn encode_outcomes(outcomes: Vec<SalvageOutcome>) -> Vec<u8> {
    encode(&outcomes, 2 * outcomes.len())
}

pub fn decode_outcomes(bytes: &[u8]) -> Result<Vec<SalvageOutcome>, DecodeError> {
    decode("outcomes of a salvage", bytes)
}

in_order! {
    OldDisk: layout, contacts, is_damaged;
    Recollection: record, born_ms, erased_ms, unlogged_until_ms;
    PieceBody: piece, checksums, bytes as Limited("piece", CHUNK_BYTES as usize);
}

impl Field for SalvageBatch {
    const BYTES_MIN: usize = 18;

    fn write(&self, to: &mut Encoder) {
        let mut disks: Vec<&Arc<OldDisk>> = Vec::new();
        for disk in self.offers.iter().filter_map(disk_of) {
            if !disks.iter().any(|known| Arc::ptr_eq(known, disk)) {
                disks.push(disk);
            }
        }
        self.cluster.write(to);
        to.count(disks.len());
        disks.iter().for_each(|disk| disk.write(to));
        to.count(self.offers.len());
        for offer in &self.offers {
            let index = disk_of(offer).and_then(|disk| disks.iter().position(|known| Arc::ptr_eq(known, disk)));
            to.count(index.map_or(0, |index| index + 1));
            write_offer(to, offer);
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let cluster = Field::read(from)?;
        let disks = read_all(from, OldDisk::BYTES_MIN, |from| OldDisk::read(from).map(Arc::new))?;
        let offers = read_all(from, 2, |from| {
            let index = (from.varint_u16("old disk")?).checked_sub(1);
            let disk = index.map(|index| disks.get(usize::from(index)).cloned().ok_or(NO_DISK));
            read_offer(from, disk.transpose()?)
        })?;
        Ok(Self { cluster, offers })
    }
}

const NO_DISK: DecodeError = DecodeError::NotCanonical { what: "old disk" };

const fn disk_of(offer: &SalvageOffer) -> Option<&Arc<OldDisk>> {
    match offer {
        SalvageOffer::Chunk(chunk) => chunk.disk.as_ref(),
        SalvageOffer::Pieces(..) => None,
        SalvageOffer::Record(record) | SalvageOffer::Earlier(record) => Some(&record.disk),
    }
}

fn write_offer(to: &mut Encoder, offer: &SalvageOffer) {
    match offer {
        SalvageOffer::Chunk(chunk) => {
            to.u8(0);
            chunk.header.write(to);
            chunk.pieces.write(to);
            chunk.has_failed_read.write(to);
            chunk.is_awaited.write(to);
        }
        SalvageOffer::Pieces(header, pieces) => {
            to.u8(1);
            header.write(to);
            pieces.write(to);
        }
        SalvageOffer::Record(record) | SalvageOffer::Earlier(record) => {
            to.u8(if matches!(offer, SalvageOffer::Record(_)) { 2 } else { 3 });
            record.place.write(to);
            record.copy.write(to);
            record.owed.write(to);
            record.erased_ms.write(to);
            record.is_preview.write(to);
        }
    }
}

fn read_offer(from: &mut Decoder<'_>, disk: Option<Arc<OldDisk>>) -> Result<SalvageOffer, DecodeError> {
    Ok(match from.u8()? {
        0 => SalvageOffer::Chunk(ChunkOffer {
            header: Field::read(from)?,
            pieces: Field::read(from)?,
            has_failed_read: Field::read(from)?,
            is_awaited: Field::read(from)?,
            disk,
        }),
        1 => SalvageOffer::Pieces(Field::read(from)?, Field::read(from)?),
        2 => SalvageOffer::Record(read_record(from, disk)?),
        3 => SalvageOffer::Earlier(read_record(from, disk)?),
        tag => return Err(DecodeError::BadTag { what: "offer", tag }),
    })
}

fn read_record(from: &mut Decoder<'_>, disk: Option<Arc<OldDisk>>) -> Result<RecordOffer, DecodeError> {
    Ok(RecordOffer {
        place: Field::read(from)?,
        copy: Field::read(from)?,
        owed: Field::read(from)?,
        erased_ms: Field::read(from)?,
        is_preview: Field::read(from)?,
        disk: disk.ok_or(NO_DISK)?,
    })
}

impl Field for SalvageOutcome {
    const BYTES_MIN: usize = 1;

    /// Encodes the outcome as a `Result<u8, Refusal>` that holds the variant's tag, followed by the variant's fields.
    fn write(&self, to: &mut Encoder) {
        let kind: Result<u8, Refusal> = match self {
            Self::Unneeded => Ok(0),
            Self::Listed { .. } => Ok(1),
            Self::WantsPieces(_) => Ok(2),
            Self::StoredPieces { .. } => Ok(3),
            Self::WantsRecord(_) => Ok(4),
            Self::StoredRecord => Ok(5),
            Self::Withheld(_) => Ok(6),
            Self::Undecided => Ok(7),
            Self::Undecryptable(_) => Ok(8),
            Self::LacksBucket => Ok(9),
            Self::Refused(refusal) => Err(*refusal),
        };
        kind.write(to);
        match self {
            Self::Listed { is_fragile } => is_fragile.write(to),
            Self::WantsPieces(pieces) => pieces.write(to),
            Self::StoredPieces { count, bytes } => (*count, *bytes).write(to),
            Self::WantsRecord(bucket) | Self::Withheld(bucket) | Self::Undecryptable(bucket) => bucket.write(to),
            Self::Unneeded | Self::StoredRecord | Self::LacksBucket | Self::Undecided | Self::Refused(_) => {}
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(match <Result<u8, Refusal>>::read(from)? {
            Ok(0) => Self::Unneeded,
            Ok(1) => Self::Listed {
                is_fragile: Field::read(from)?,
            },
            Ok(2) => Self::WantsPieces(Field::read(from)?),
            Ok(3) => Self::StoredPieces {
                count: from.u64()?,
                bytes: from.u64()?,
            },
            Ok(4) => Self::WantsRecord(String::read(from)?),
            Ok(5) => Self::StoredRecord,
            Ok(6) => Self::Withheld(String::read(from)?),
            Ok(7) => Self::Undecided,
            Ok(8) => Self::Undecryptable(String::read(from)?),
            Ok(9) => Self::LacksBucket,
            Ok(tag) => return Err(DecodeError::BadTag { what: "outcome", tag }),
            Err(refusal) => Self::Refused(refusal),
        })
    }
}
