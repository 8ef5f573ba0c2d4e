//! What the world observes of a node's step and hands to the checkers: why the node took the step,
//! and which rows it changed.

use bytes::Bytes;
use holdfast_core::node::{Input, Node};
use holdfast_core::types::ids::{NodeId, RequestId, VersionId};
use holdfast_core::types::paxos::{AcceptorState, Ballot};
use holdfast_core::types::place::{Place, after_key};
use holdfast_core::types::storage::{ReadError, Space, Storage, Visit, WriteSeq};
use holdfast_core::wire::format::rows::decode;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{ClientRequest, Request};
use holdfast_store::MemoryStore;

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

/// A write of a home's acceptor state.
#[derive(Clone, Debug)]
pub struct VoteChange {
    pub seq: WriteSeq,
    pub(crate) key: Vec<u8>,
    /// `None` if the row was missing or damaged. Rule C6 covers that case.
    pub(crate) before: Option<AcceptorState>,
    pub(crate) after: AcceptorState,
    /// Whether the row was there, but could not be read.
    pub(crate) was_damaged: bool,
}

impl VoteChange {
    /// Returns `None` if the write only marks the row as damaged.
    #[must_use]
    pub fn new(seq: WriteSeq, key: &[u8], before: Result<Option<Bytes>, ReadError>, after: &[u8]) -> Option<Self> {
        let state = |row: &[u8]| decode::<AcceptorState>("row of a round", row).ok();
        let was_there = before != Ok(None);
        let before = before.ok().flatten().and_then(|row| state(&row));
        Some(Self {
            seq,
            key: key.to_vec(),
            was_damaged: was_there && before.is_none(),
            before,
            after: state(after)?,
        })
    }

    /// The row key and the ballot of the round, if this write may be a promise.
    #[must_use]
    pub fn promise(&self) -> Option<(Vec<u8>, Ballot)> {
        let is_commit = (self.before.as_ref()).is_some_and(|before| before.committed != self.after.committed);
        (!is_commit && self.after.accepted < self.after.promised).then(|| (self.key.clone(), self.after.promised))
    }
}

/// The rows of a key's versions on one disk, without the null version. `None` if they are not known.
pub type VersionRows = Option<Vec<Bytes>>;

/// A round, by the row key of its register and its ballot.
pub type RoundKey = (Vec<u8>, Ballot);

/// Reads the versions of the key that has this register.
#[must_use]
pub fn version_rows(store: &MemoryStore, register: &[u8]) -> VersionRows {
    let (place, _) = Place::parse(register)?;
    let [first, last] = [1, u128::MAX].map(|id| place.of_version(VersionId(id)).row_key());
    let mut rows = Vec::new();
    let scanned = store.scan(Space::Rows, &first, &after_key(&last), &mut |_, row| {
        rows.push(Bytes::copy_from_slice(row));
        Visit::Next
    });
    scanned.ok().map(|()| rows)
}
