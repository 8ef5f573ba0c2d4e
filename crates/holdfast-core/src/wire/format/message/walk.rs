//! Listings of index shards, as bytes (rule Q4).

use alloc::string::String;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::ids::Partition;
use crate::wire::format::encoded::EncodedRecord;
use crate::wire::format::encoding::{Encoding, Omitted, SEARCH, UnlessDefault};
use crate::wire::format::field::Field;
use crate::wire::format::table::{in_order, tagged};
use crate::wire::message::{ShardCursor, ShardRows, ShardWalk, WalkEnd, WalkKind};

tagged! {
    WalkEnd, "end of a walk":
    0 Cut(key as SEARCH);
    1 Exhausted;
    2 Within(key, rank);
}

tagged! {
    ShardRows, "rows of a shard":
    0 Same;
    1 Rows { rows, end };
    2 Versions(held);
}

pub fn capacity_of(shards: &[ShardRows]) -> usize {
    let capacity_of_row = |(key, row): &(String, EncodedRecord)| key.len() + row.as_bytes().len() + 4;
    let capacity_of_shard = |shard: &ShardRows| match shard {
        ShardRows::Same => 1,
        ShardRows::Versions(held) => held.len() * 256,
        ShardRows::Rows { rows, end } => {
            let end = end.position().map_or(0, |(key, _)| key.len());
            rows.iter().map(capacity_of_row).sum::<usize>() + end + 16
        }
    };
    shards.iter().map(capacity_of_shard).sum()
}

in_order! {
    ShardWalk: bucket, prefix as SEARCH, delimiter as SEARCH, live_max, rows_max,
        kind as Omitted(WalkKind::Records), skips_runs as Omitted(false);
}

/// A walk of the kind that the tag of its message implies.
pub(super) enum Walk {
    Of(WalkKind),
    Skipping,
}

impl Encoding<ShardWalk> for Walk {
    const BYTES_MIN: usize = ShardWalk::BYTES_MIN;

    fn write(&self, walk: &ShardWalk, to: &mut Encoder) {
        walk.write(to);
    }

    fn read(&self, from: &mut Decoder<'_>) -> Result<ShardWalk, DecodeError> {
        let mut walk = ShardWalk::read(from)?;
        match self {
            Self::Of(kind) => walk.kind = *kind,
            Self::Skipping => walk.skips_runs = true,
        }
        Ok(walk)
    }
}

impl Field for ShardCursor {
    const BYTES_MIN: usize = 2 + Partition::BYTES_MIN + 1 + 1;

    fn write(&self, to: &mut Encoder) {
        to.u16(self.shard);
        self.partition.write(to);
        to.str(&self.from);
        UnlessDefault.write(&(self.below, self.questions.clone()), to);
        self.known.write(to);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let (shard, partition, first) = (from.u16()?, Field::read(from)?, SEARCH.read(from)?);
        let (below, questions) = UnlessDefault.read(from)?;
        Ok(Self {
            shard,
            partition,
            from: first,
            below,
            questions,
            known: Field::read(from)?,
        })
    }
}
