//! The encoding of the messages between coordinators and homes about one key: places, copies, writes and answers.

use bytes::Bytes;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::ids::{Dot, ObjectKey, VersionId};
use crate::types::place::{Place, VERSION_TAG};
use crate::wire::format::encoding::{Added, BODY_ROW, Limited, ListOf, Plain, UnlessDefault};
use crate::wire::format::field::Field;
use crate::wire::format::limit::OBJECT_KEY_BYTES_MAX;
use crate::wire::format::record;
use crate::wire::format::table::{in_order, tagged};
use crate::wire::message::{ReadResult, RecordCopy, ReplicaWrite, WritePurpose, WriteReceipt};
use crate::wire::request::WantedBodies;

/// Body rows, each with its dot. They are read as slices of the message's head, without a copy.
pub(super) const BODIES: ListOf<(Plain, Limited)> = ListOf((Plain, BODY_ROW));

in_order! {
    ObjectKey: bucket, key;
    RecordCopy: record, bodies as BODIES;
    ReplicaWrite: op, place, own_context, copy, multipart, becomes_current as UnlessDefault, purpose, stands_for;
    WriteReceipt: context, higher as Added, beyond, stands_for;
}

tagged! {
    WantedBodies, "choice of bodies":
    0 None;
    1 Newest;
    2 All;
}

tagged! {
    WritePurpose, "purpose of a write":
    0 Commit;
    1 Repair;
    2 Handoff;
}

tagged! {
    ReadResult, "answer to a read":
    0 Absent;
    1 Same;
    2 Copy(copy);
    3 Versions(held);
    4 Recalled(recalled);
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
