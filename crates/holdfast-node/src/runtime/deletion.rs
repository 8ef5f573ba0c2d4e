//! Recognizes the inputs that delete an object.
//!
//! The core asks the store one question for deletions and for repairs: whether the disk is
//! exhausted. Repairs would use up the room that deletions need, so the runtime tells the store
//! which of the two it serves.
//!
//! **Weak**: a deletion that the core postpones, or whose key keeps a sibling, counts as a repair.

use holdfast_core::message::Message;
use holdfast_core::node::Input;
use holdfast_core::request::{PutValue, Request};

pub(super) fn may_delete(input: &Input) -> bool {
    let request = match input {
        Input::Client(_, request) => request,
        Input::Peer(_, envelope) => match &envelope.message {
            Message::Forward { request, .. } => request,
            Message::Write(write) => {
                return write
                    .copy
                    .record
                    .versions()
                    .iter()
                    .all(|version| version.content.is_deletion());
            }
            // This begins a forwarded write. On a full disk the core begins only deletions.
            Message::LeaseGrant { .. } => return true,
            _ => return false,
        },
        _ => return false,
    };
    matches!(&request.what, Request::Put(put) if matches!(put.value, PutValue::Deletion))
}
