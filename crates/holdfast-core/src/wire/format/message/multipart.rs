//! Rows of uploads, and comparisons of ranges, as bytes.
//!
//! A row may name any keyspace. The node that receives it decides whether to accept it.

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::fingerprint::{Digest, Fingerprint};
use crate::types::storage::Space;
use crate::wire::format::encoding::{Limited, ListOf, Plain, ROW_KEY};
use crate::wire::format::field::Field;
use crate::wire::format::limit::SIDE_ROW_BYTES_MAX;
use crate::wire::format::table::{in_order, tagged};
use crate::wire::message::{Comparison, ComparisonSubject, MultipartRange, MultipartRow, RangeRows};

/// The tag for chunks as the subject of a comparison. Every lower number is that of a keyspace.
const CHUNKS: u8 = u8::MAX;

in_order! {
    MultipartRow: space, key as ROW_KEY, value as Limited("side row", SIDE_ROW_BYTES_MAX);
    MultipartRange: space, from as ROW_KEY, to as ROW_KEY;
    Digest: 0;
    Fingerprint: sum, count;
    RangeRows: rows as ListOf((ROW_KEY, Plain)), to as ROW_KEY;
}

tagged! {
    Comparison, "comparison":
    0 Equal;
    1 Rows(rows);
    2 Pieces(pieces as ListOf((ROW_KEY, Plain)));
}

impl Field for Space {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        to.u8(*self as u8);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let tag = from.u8()?;
        let space = Self::ALL.into_iter().find(|space| *space as u8 == tag);
        space.ok_or(DecodeError::BadTag { what: "space", tag })
    }
}

impl Field for ComparisonSubject {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        match self {
            Self::Rows(space) => space.write(to),
            Self::Chunks => to.u8(CHUNKS),
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        if from.takes(CHUNKS) {
            return Ok(Self::Chunks);
        }
        Space::read(from).map(Self::Rows)
    }
}
