//! Requests of garbage collection and their answers, as bytes.

use alloc::vec::Vec;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::context::Context;
use crate::types::fingerprint::{Digest, Fingerprint};
use crate::types::garbage::{
    AbsentMember, ChunkRange, GcReply, GcRequest, HintsHeld, ReplacedBody, Tombstone, TombstoneKind,
};
use crate::types::ids::{Dot, NodeId, PartId, Partition, Tick};
use crate::types::member::testimony::Testimony;
use crate::types::place::Place;
use crate::wire::format::field::{Field, read_all, write_list};
use crate::wire::format::limit::ROW_KEY_BYTES_MAX;

impl Field for TombstoneKind {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        match self {
            Self::Record => to.u8(0),
            Self::Upload(upload) => {
                to.u8(1);
                upload.write(to);
            }
            Self::Lives(lives) => {
                to.u8(2);
                write_list(to, lives);
            }
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(match from.u8()? {
            0 => Self::Record,
            1 => Self::Upload(Field::read(from)?),
            2 => Self::Lives(Field::read(from)?),
            tag => {
                let what = "what is over";
                return Err(DecodeError::BadTag { what, tag });
            }
        })
    }
}

impl Field for Tombstone {
    const BYTES_MIN: usize = Place::BYTES_MIN + TombstoneKind::BYTES_MIN + Digest::BYTES_MIN + 1;

    fn write(&self, to: &mut Encoder) {
        self.place.write(to);
        self.over.write(to);
        self.digest.write(to);
        to.u8(self.homes);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            place: Field::read(from)?,
            over: Field::read(from)?,
            digest: Field::read(from)?,
            homes: from.u8()?,
        })
    }
}

impl Field for ReplacedBody {
    const BYTES_MIN: usize = Place::BYTES_MIN + Dot::BYTES_MIN + 1 + Context::BYTES_MIN + Fingerprint::BYTES_MIN + 1;

    fn write(&self, to: &mut Encoder) {
        self.place.write(to);
        self.dot.write(to);
        write_list(to, &self.parts);
        self.context.write(to);
        self.versions.write(to);
        to.flag(self.is_new);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            place: Field::read(from)?,
            dot: Field::read(from)?,
            parts: Field::read(from)?,
            context: Field::read(from)?,
            versions: Field::read(from)?,
            is_new: from.flag("age of a body")?,
        })
    }
}

impl Field for AbsentMember {
    const BYTES_MIN: usize = NodeId::BYTES_MIN + 8 + 8;

    fn write(&self, to: &mut Encoder) {
        self.node.write(to);
        to.u64(self.compared_ms);
        to.u64(self.left_ms);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            node: Field::read(from)?,
            compared_ms: from.u64()?,
            left_ms: from.u64()?,
        })
    }
}

impl Field for ChunkRange {
    const BYTES_MIN: usize = PartId::BYTES_MIN + 8;

    fn write(&self, to: &mut Encoder) {
        self.part.write(to);
        to.u32(self.from);
        to.u32(self.to);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            part: Field::read(from)?,
            from: from.u32()?,
            to: from.u32()?,
        })
    }
}

impl Field for (Partition, bool, u64) {
    const BYTES_MIN: usize = Partition::BYTES_MIN + 1 + 8;

    fn write(&self, to: &mut Encoder) {
        self.0.write(to);
        to.flag(self.1);
        to.u64(self.2);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok((Field::read(from)?, from.flag("holding of hints")?, from.u64()?))
    }
}

impl Field for HintsHeld {
    const BYTES_MIN: usize = 8 + 8 + 1;

    fn write(&self, to: &mut Encoder) {
        to.u64(self.run);
        to.u64(self.wall_ms);
        write_list(to, &self.partitions);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            run: from.u64()?,
            wall_ms: from.u64()?,
            partitions: Field::read(from)?,
        })
    }
}

/// Reads the fields of a [`Testimony`] that precede the tick of a former home.
fn read_testimony(from: &mut Decoder<'_>) -> Result<Testimony, DecodeError> {
    Ok(Testimony {
        compared: Field::read(from)?,
        seen_leaving: Field::read(from)?,
        owed: Field::read(from)?,
        hinted: Field::read(from)?,
        former_tick: Tick::default(),
    })
}

impl Field for GcRequest {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        match self {
            Self::Named(parts) => {
                to.u8(0);
                write_list(to, parts);
            }
            Self::Committed(parts) => {
                to.u8(9);
                write_list(to, parts);
            }
            Self::Hints(partitions) => {
                to.u8(1);
                write_list(to, partitions);
            }
            Self::Testimony(partitions, place) => {
                to.u8(8);
                write_list(to, partitions);
                place.write(to);
            }
            Self::Replaced(absent, bodies) => {
                to.u8(10);
                write_list(to, absent);
                write_list(to, bodies);
            }
            Self::Comparable => to.u8(11),
            Self::Completing(created_ms) => {
                to.u8(12);
                to.u64(*created_ms);
            }
            Self::Remove(chunks) => {
                to.u8(2);
                write_list(to, chunks);
            }
            Self::Tombstones(tombstones) => {
                to.u8(6);
                write_list(to, tombstones);
            }
            Self::Erase(tombstones) => {
                to.u8(7);
                write_list(to, tombstones);
            }
            Self::Forget(keys) => {
                to.u8(3);
                to.count(keys.len());
                for key in keys {
                    to.bytes(key);
                }
            }
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(match from.u8()? {
            0 => Self::Named(Field::read(from)?),
            1 => Self::Hints(Field::read(from)?),
            2 => Self::Remove(Field::read(from)?),
            3 => Self::Forget(read_all(from, 1, |from| {
                Ok(from.slice("key of a row", ROW_KEY_BYTES_MAX)?.to_vec())
            })?),
            6 => Self::Tombstones(Field::read(from)?),
            7 => Self::Erase(Field::read(from)?),
            8 => Self::Testimony(Field::read(from)?, Field::read(from)?),
            9 => Self::Committed(Field::read(from)?),
            10 => Self::Replaced(Field::read(from)?, Field::read(from)?),
            11 => Self::Comparable,
            12 => Self::Completing(from.u64()?),
            tag => {
                return Err(DecodeError::BadTag {
                    what: "question of a collector",
                    tag,
                });
            }
        })
    }
}

impl Field for GcReply {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        match self {
            Self::Named(parts) => {
                to.u8(0);
                write_list(to, parts);
            }
            Self::Hints(held) => {
                to.u8(1);
                held.write(to);
            }
            Self::Testimony(held, testimony) => {
                let is_of_former_home = testimony.former_tick != Tick::default();
                to.u8(if is_of_former_home { 5 } else { 4 });
                held.write(to);
                testimony.compared.write(to);
                testimony.seen_leaving.write(to);
                testimony.owed.write(to);
                testimony.hinted.write(to);
                if is_of_former_home {
                    testimony.former_tick.write(to);
                }
            }
            Self::Comparable(wall_ms) => {
                to.u8(6);
                wall_ms.write(to);
            }
            Self::Done => to.u8(2),
            Self::Otherwise(records) => {
                to.u8(3);
                to.count(records.len());
                records.iter().for_each(|at| to.u32(*at));
            }
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(match from.u8()? {
            0 => Self::Named(Vec::read(from)?),
            1 => Self::Hints(Field::read(from)?),
            2 => Self::Done,
            6 => Self::Comparable(Field::read(from)?),
            4 => Self::Testimony(Field::read(from)?, read_testimony(from)?),
            5 => {
                let (held, mut testimony) = (Field::read(from)?, read_testimony(from)?);
                testimony.former_tick = Field::read(from)?;
                Self::Testimony(held, testimony)
            }
            3 => Self::Otherwise(read_all(from, 4, Decoder::u32)?),
            tag => {
                return Err(DecodeError::BadTag {
                    what: "answer to a collector",
                    tag,
                });
            }
        })
    }
}
