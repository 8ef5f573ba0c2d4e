//! Requests of garbage collection and their answers, as bytes.

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::garbage::{
    AbsentMember, ChunkRange, GcReply, GcRequest, HintsHeld, ReplacedBody, Tombstone, TombstoneKind,
};
use crate::types::ids::{Partition, Tick};
use crate::types::member::testimony::Testimony;
use crate::wire::format::encoding::{Encoding, ListOf, Omitted, ROW_KEY};
use crate::wire::format::field::Field;
use crate::wire::format::table::{in_order, tagged};

tagged! {
    GcRequest, "question of a collector":
    0 Named(parts);
    1 Hints(partitions);
    2 Remove(chunks);
    3 Forget(keys as ListOf(ROW_KEY));
    6 Tombstones(tombstones);
    7 Erase(tombstones);
    8 Testimony(partitions, place);
    9 Committed(parts);
    10 Replaced(absent, bodies);
    11 Comparable;
    12 Completing(created_ms);
}

tagged! {
    GcReply, "answer to a collector":
    0 Named(parts);
    1 Hints(held);
    2 Done;
    3 Otherwise(records);
    4 Testimony(held, testimony) if testimony.former_tick == Tick(0);
    5 Testimony(held, testimony as WithFormerTick);
    6 Comparable(wall_ms);
}

tagged! {
    TombstoneKind, "what is over":
    0 Record;
    1 Upload(upload);
    2 Lives(lives);
}

in_order! {
    Tombstone: place, over, digest, homes;
    ReplacedBody: place, dot, parts, context, versions, is_new;
    AbsentMember: node, compared_ms, left_ms;
    ChunkRange: part, from, to;
    HintsHeld: run, wall_ms, partitions;
    Testimony: compared, seen_leaving, owed, hinted, former_tick as Omitted(Tick(0));
}

/// The testimony of a former home, which ends with its tick.
struct WithFormerTick;

impl Encoding<Testimony> for WithFormerTick {
    const BYTES_MIN: usize = Testimony::BYTES_MIN + Tick::BYTES_MIN;

    fn write(&self, testimony: &Testimony, to: &mut Encoder) {
        testimony.write(to);
        testimony.former_tick.write(to);
    }

    fn read(&self, from: &mut Decoder<'_>) -> Result<Testimony, DecodeError> {
        let mut testimony = Testimony::read(from)?;
        testimony.former_tick = Field::read(from)?;
        Ok(testimony)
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
