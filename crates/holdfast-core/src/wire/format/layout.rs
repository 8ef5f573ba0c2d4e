//! The encoding of the messages and votes that change a layout.

use alloc::sync::Arc;

use crate::layout::{Layout, LayoutStamp};
use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::wire::format::field::{Field, in_order};
use crate::wire::format::limit::BODY_ROW_BYTES_MAX;
use crate::wire::layout_message::{LayoutReply, LayoutReport, LayoutRequest, LayoutVote, MovedRows};

in_order! {
    LayoutVote, 17: promised, accepted;
    LayoutReport, 20: promised, is_choosing, copies, is_filled, has_handed_over;
    MovedRows, 10: key_count, records, multipart;
}

/// Implements [`Field`] for an enum by encoding a tag, and then the fields of the variant.
macro_rules! tagged {
    ($name:ident, $what:literal: $($tag:literal $variant:ident $(($($field:ident),+))?;)+) => {
        impl Field for $name {
            const BYTES_MIN: usize = 1;

            fn write(&self, to: &mut Encoder) {
                match self {
                    $(Self::$variant $(($($field),+))? => {
                        to.u8($tag);
                        $($($field.write(to);)+)?
                    })+
                }
            }

            fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
                match from.u8()? {
                    $($tag => {
                        $($(let $field = Field::read(from)?;)+)?
                        Ok(Self::$variant $(($($field),+))?)
                    })+
                    tag => Err(DecodeError::BadTag { what: $what, tag }),
                }
            }
        }
    };
}

tagged! {
    LayoutRequest, "request about the layout":
    0 Adopt(layout);
    1 Report;
    2 Prepare(ballot);
    3 Accept(ballot, layout);
    4 Digests(space, cursor);
    5 Fetch(space, rows);
    6 Lacks(what, rows);
    7 Merge(rows);
    8 Turn(bytes);
    9 Half(lost);
}

tagged! {
    LayoutReply, "reply about the layout":
    0 Report(report);
    1 Vote(vote);
    2 Digests(rows);
    3 Rows(rows);
    4 Lacking(lacks);
    5 Merged;
    6 Wait(wait_us);
    7 Half(is_confirmed);
}

impl Field for LayoutStamp {
    const BYTES_MIN: usize = 12;

    fn write(&self, to: &mut Encoder) {
        to.u32(self.era);
        to.u64(self.epoch);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            era: from.u32()?,
            epoch: from.u64()?,
        })
    }
}

impl Field for Arc<Layout> {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        to.bytes(&self.encode());
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let layout = Layout::decode(from.slice("layout", BODY_ROW_BYTES_MAX)?);
        layout
            .map(Self::new)
            .map_err(|_| DecodeError::Unsupported { what: "layout" })
    }
}
