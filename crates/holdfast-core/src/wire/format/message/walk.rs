//! Listings of index shards, as bytes (rule Q4).

use alloc::string::String;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::fingerprint::Digest;
use crate::types::ids::Partition;
use crate::wire::format::encoded::EncodedRecord;
use crate::wire::format::field::{Field, read_or_default, write_unless_default};
use crate::wire::format::limit::{OBJECT_KEY_BYTES_MAX, SEARCH_BYTES_MAX};
use crate::wire::message::{Message, OpId, ShardCursor, ShardRows, ShardWalk, WalkEnd, WalkKind};

/// Decodes a list message. The caller has derived `kind` and `skips_runs` from the message's tag.
pub(super) fn read_list(
    op: OpId,
    kind: WalkKind,
    skips_runs: bool,
    from: &mut Decoder<'_>,
) -> Result<Message, DecodeError> {
    Ok(Message::List {
        op,
        walk: ShardWalk {
            kind,
            skips_runs,
            ..Field::read(from)?
        },
        shards: Field::read(from)?,
    })
}

/// Encodes a `String` as an object key, with that limit on its length.
impl Field for String {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        to.str(self);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        from.str("key", OBJECT_KEY_BYTES_MAX)
    }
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

impl Field for ShardWalk {
    const BYTES_MIN: usize = 8 + 1 + 1 + 4 + 4;

    fn write(&self, to: &mut Encoder) {
        self.bucket.write(to);
        to.str(&self.prefix);
        to.str(&self.delimiter);
        to.u32(self.live_max);
        to.u32(self.rows_max);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            bucket: Field::read(from)?,
            prefix: from.str("prefix", SEARCH_BYTES_MAX)?,
            delimiter: from.str("delimiter", SEARCH_BYTES_MAX)?,
            live_max: from.u32()?,
            rows_max: from.u32()?,
            kind: WalkKind::Records,
            skips_runs: false,
        })
    }
}

impl Field for ShardCursor {
    const BYTES_MIN: usize = 2 + Partition::BYTES_MIN + 1 + 1;

    fn write(&self, to: &mut Encoder) {
        to.u16(self.shard);
        self.partition.write(to);
        to.str(&self.from);
        write_unless_default(to, &(self.below, self.questions.clone()));
        to.flag(self.known.is_some());
        if let Some((end, digest)) = &self.known {
            end.write(to);
            digest.write(to);
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let (shard, partition) = (from.u16()?, Field::read(from)?);
        let first = from.str("start of a walk", SEARCH_BYTES_MAX)?;
        let (below, questions) = read_or_default(from)?;
        Ok(Self {
            shard,
            partition,
            from: first,
            below,
            questions,
            known: if from.flag("known rows")? {
                Some((WalkEnd::read(from)?, Digest::read(from)?))
            } else {
                None
            },
        })
    }
}

impl Field for WalkEnd {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        match self {
            Self::Cut(key) => {
                to.u8(0);
                to.str(key);
            }
            Self::Exhausted => to.u8(1),
            Self::Within(key, rank) => {
                to.u8(2);
                to.str(key);
                rank.write(to);
            }
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        match from.u8()? {
            0 => from.str("end of a walk", SEARCH_BYTES_MAX).map(Self::Cut),
            1 => Ok(Self::Exhausted),
            2 => Ok(Self::Within(Field::read(from)?, Field::read(from)?)),
            tag => Err(DecodeError::BadTag {
                what: "end of a walk",
                tag,
            }),
        }
    }
}

impl Field for ShardRows {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        match self {
            Self::Same => to.u8(0),
            Self::Versions(held) => {
                to.u8(2);
                held.write(to);
            }
            Self::Rows { rows, end } => {
                to.u8(1);
                to.count(rows.len());
                for (key, row) in rows {
                    to.str(key);
                    row.write(to);
                }
                end.write(to);
            }
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        match from.u8()? {
            0 => Ok(Self::Same),
            2 => Field::read(from).map(Self::Versions),
            1 => Ok(Self::Rows {
                rows: Field::read(from)?,
                end: Field::read(from)?,
            }),
            tag => Err(DecodeError::BadTag {
                what: "rows of a shard",
                tag,
            }),
        }
    }
}
