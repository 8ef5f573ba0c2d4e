//! The encoding of the messages and votes that change a layout.

use alloc::sync::Arc;

use crate::layout::{Layout, LayoutStamp};
use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::wire::format::field::Field;
use crate::wire::format::limit::BODY_ROW_BYTES_MAX;
use crate::wire::format::table::{in_order, tagged};
use crate::wire::layout_message::{LayoutReply, LayoutReport, LayoutRequest, LayoutVote, MovedRows};

in_order! {
    LayoutStamp: era, epoch;
    LayoutVote: promised, accepted;
    LayoutReport: promised, is_choosing, copies, is_filled, has_handed_over;
    MovedRows: key_count, records, multipart;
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
