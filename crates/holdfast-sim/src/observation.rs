//! What the world observes of a node's step and hands to the checkers: why the node took the step,
//! and which rows it changed.

use bytes::Bytes;
use holdfast_core::node::{Input, Node};
use holdfast_core::types::ids::{NodeId, RequestId};
use holdfast_core::types::storage::{Space, WriteSeq};
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{ClientRequest, Request};

/// Why a node took a step, as far as the checkers care.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// A client sent it this write.
    Asked(RequestId),
    /// Another node forwarded it this write.
    Handed(RequestId, NodeId),
    /// The node that forwarded a write confirmed that it still waits for it, so the write begins.
    Granted(NodeId),
    Other,
}

impl Cause {
    /// The cause of the step that an input leads to.
    #[must_use]
    pub fn of(input: &Input, node: &Node) -> Self {
        match input {
            Input::Client(_, request) if is_write(request) => Self::Asked(request.request),
            Input::Peer(by, envelope) => match &envelope.message {
                Message::Forward { request, .. } if is_write(request) => Self::Handed(request.request, *by),
                Message::GoAheadGrant { op, .. } if node.begins_when_granted(*op) => Self::Granted(*by),
                _ => Self::Other,
            },
            _ => Self::Other,
        }
    }

    #[must_use]
    pub const fn request(self) -> Option<RequestId> {
        match self {
            Self::Asked(request) | Self::Handed(request, _) => Some(request),
            Self::Granted(_) | Self::Other => None,
        }
    }
}

const fn is_write(request: &ClientRequest) -> bool {
    matches!(request.what, Request::Put(_) | Request::Upload(_))
}

/// A change of a row of `Space::Rows`, `Space::Hints` or `Space::Uploads`.
#[derive(Clone, Debug)]
pub struct RowChange {
    /// The batch that contains the change.
    pub seq: WriteSeq,
    /// The space, which says whether the node is a home or a stand-in.
    pub space: Space,
    pub key: Vec<u8>,
    pub before: Option<Bytes>,
    pub after: Option<Bytes>,
    /// Homes that the hint was owed to and is not any more.
    pub settled_homes: Vec<NodeId>,
}
