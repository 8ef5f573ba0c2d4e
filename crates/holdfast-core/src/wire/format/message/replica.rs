//! The encoding of the messages between coordinators and homes about one key: places, copies, writes and answers.

use alloc::vec::Vec;
use bytes::Bytes;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::context::Context;
use crate::types::fingerprint::Digest;
use crate::types::ids::{BucketId, ChunkId, Dot, ObjectKey, Partition, VersionId};
use crate::types::place::{Place, VERSION_TAG};
use crate::types::record::Record;
use crate::types::storage::ChunkHeader;
use crate::wire::format::field::{
    Field, read_added, read_all, read_or_default, write_added, write_list, write_unless_default,
};
use crate::wire::format::limit::{BODY_ROW_BYTES_MAX, OBJECT_KEY_BYTES_MAX};
use crate::wire::format::record;
use crate::wire::message::{OpId, ReadResult, RecordCopy, ReplicaWrite, WritePurpose, WriteReceipt};
use crate::wire::request::WantedBodies;

/// Writes body rows, each with its dot.
pub fn write_bodies(to: &mut Encoder, bodies: &[(Dot, Bytes)]) {
    to.count(bodies.len());
    for (dot, body) in bodies {
        dot.write(to);
        to.bytes(body);
    }
}

/// Reads body rows as slices of the message's head, without copying them.
pub fn read_bodies(from: &mut Decoder<'_>) -> Result<Vec<(Dot, Bytes)>, DecodeError> {
    read_all(from, Dot::BYTES_MIN + 1, |from| {
        Ok((Dot::read(from)?, from.bytes("row of a body", BODY_ROW_BYTES_MAX)?))
    })
}

pub fn capacity_of_bodies(bodies: &[(Dot, Bytes)]) -> usize {
    bodies.iter().map(|(_, body)| body.len() + 32).sum()
}

pub fn capacity_of_copy(copy: &RecordCopy) -> usize {
    record::capacity_of(&copy.record) + capacity_of_bodies(&copy.bodies)
}

pub fn capacity_of_read(read: &ReadResult) -> usize {
    match read {
        ReadResult::Absent | ReadResult::Same => 0,
        ReadResult::Copy(copy) => capacity_of_copy(copy),
        ReadResult::Recalled(recalled) => record::capacity_of(&recalled.record),
        ReadResult::Versions(held) => held.copies.iter().map(capacity_of_copy).sum(),
    }
}

impl Field for OpId {
    const BYTES_MIN: usize = 8;

    fn write(&self, to: &mut Encoder) {
        to.u64(self.0);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        from.u64().map(Self)
    }
}

impl Field for Digest {
    const BYTES_MIN: usize = 16;

    fn write(&self, to: &mut Encoder) {
        to.raw(&self.0);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        from.array().map(Self)
    }
}

/// The bytes that a version adds to an encoded place: a tag and the version id.
const VERSION_BYTES: usize = 1 + VersionId::BYTES_MIN;

impl Field for Place {
    const BYTES_MIN: usize = 2 + 8 + 2 + 1;

    fn write(&self, to: &mut Encoder) {
        self.partition.write(to);
        self.bucket.write(to);
        to.u16(self.shard);
        if self.version.is_null() {
            return to.str(&self.key);
        }
        // The version id goes inside the key field, after a byte that is invalid UTF-8, so older programs reject it.
        to.count(VERSION_BYTES + self.key.len());
        to.u8(VERSION_TAG);
        self.version.write(to);
        to.raw(self.key.as_bytes());
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let (partition, bucket, shard) = (Field::read(from)?, Field::read(from)?, from.u16()?);
        let mut name = Decoder::over_slice(from.slice("key", VERSION_BYTES + OBJECT_KEY_BYTES_MAX)?);
        let version = name
            .takes(VERSION_TAG)
            .then(|| VersionId::read(&mut name))
            .transpose()?;
        if version == Some(VersionId::NULL) {
            return Err(DecodeError::NotCanonical { what: "place" });
        }
        if name.remaining() > OBJECT_KEY_BYTES_MAX {
            return Err(DecodeError::TooLong { what: "key" });
        }
        let key = core::str::from_utf8(name.take_rest()).map_err(|_| DecodeError::BadUtf8)?;
        Ok(Self {
            partition,
            bucket,
            shard,
            key: key.into(),
            version: version.unwrap_or_default(),
        })
    }
}

impl Field for ObjectKey {
    const BYTES_MIN: usize = BucketId::BYTES_MIN + 1;

    fn write(&self, to: &mut Encoder) {
        self.bucket.write(to);
        to.str(&self.key);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            bucket: Field::read(from)?,
            key: from.str("key", OBJECT_KEY_BYTES_MAX)?,
        })
    }
}

impl Field for ChunkHeader {
    const BYTES_MIN: usize = ChunkId::BYTES_MIN + Partition::BYTES_MIN + ObjectKey::BYTES_MIN + 4 + 8;

    fn write(&self, to: &mut Encoder) {
        self.id.write(to);
        self.partition.write(to);
        self.owner.write(to);
        to.u32(self.length);
        to.u64(self.commit_deadline_ms);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            id: Field::read(from)?,
            partition: Field::read(from)?,
            owner: Field::read(from)?,
            length: from.u32()?,
            commit_deadline_ms: from.u64()?,
        })
    }
}

impl Field for WantedBodies {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        to.u8(match self {
            Self::None => 0,
            Self::Newest => 1,
            Self::All => 2,
        });
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        match from.u8()? {
            0 => Ok(Self::None),
            1 => Ok(Self::Newest),
            2 => Ok(Self::All),
            tag => Err(DecodeError::BadTag {
                what: "choice of bodies",
                tag,
            }),
        }
    }
}

impl Field for RecordCopy {
    const BYTES_MIN: usize = Record::BYTES_MIN + 1;

    fn write(&self, to: &mut Encoder) {
        self.record.write(to);
        write_bodies(to, &self.bodies);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            record: Field::read(from)?,
            bodies: read_bodies(from)?,
        })
    }
}

impl Field for ReplicaWrite {
    const BYTES_MIN: usize = OpId::BYTES_MIN + Place::BYTES_MIN + Context::BYTES_MIN + RecordCopy::BYTES_MIN + 3;

    fn write(&self, to: &mut Encoder) {
        self.op.write(to);
        self.place.write(to);
        self.own_context.write(to);
        self.copy.write(to);
        write_list(to, &self.multipart);
        write_unless_default(to, &self.becomes_current);
        to.u8(match self.purpose {
            WritePurpose::Commit => 0,
            WritePurpose::Repair => 1,
            WritePurpose::Handoff => 2,
        });
        self.stands_for.write(to);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            op: Field::read(from)?,
            place: Field::read(from)?,
            own_context: Field::read(from)?,
            copy: Field::read(from)?,
            multipart: Field::read(from)?,
            becomes_current: read_or_default(from)?,
            purpose: match from.u8()? {
                0 => WritePurpose::Commit,
                1 => WritePurpose::Repair,
                2 => WritePurpose::Handoff,
                tag => {
                    return Err(DecodeError::BadTag {
                        what: "purpose of a write",
                        tag,
                    });
                }
            },
            stands_for: Field::read(from)?,
        })
    }
}

impl Field for WriteReceipt {
    const BYTES_MIN: usize = Context::BYTES_MIN + 1 + 1;

    fn write(&self, to: &mut Encoder) {
        self.context.write(to);
        write_added(to, self.higher.as_ref());
        self.beyond.write(to);
        to.u8(self.stands_for);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            context: Field::read(from)?,
            higher: read_added(from)?,
            beyond: Field::read(from)?,
            stands_for: from.u8()?,
        })
    }
}

impl Field for ReadResult {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        match self {
            Self::Absent => to.u8(0),
            Self::Same => to.u8(1),
            Self::Copy(copy) => {
                to.u8(2);
                copy.write(to);
            }
            Self::Versions(held) => {
                to.u8(3);
                held.write(to);
            }
            Self::Recalled(recalled) => {
                to.u8(4);
                recalled.write(to);
            }
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        match from.u8()? {
            0 => Ok(Self::Absent),
            1 => Ok(Self::Same),
            2 => RecordCopy::read(from).map(Self::Copy),
            3 => Field::read(from).map(Self::Versions),
            4 => Field::read(from).map(Self::Recalled),
            tag => Err(DecodeError::BadTag {
                what: "answer to a read",
                tag,
            }),
        }
    }
}
