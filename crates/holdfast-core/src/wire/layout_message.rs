//! What members say to each other to choose a layout, and to move data to its homes (rules L2 to L5).

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::layout::Layout;
use crate::types::ids::NodeId;
use crate::types::paxos::Ballot;
use crate::types::place::Place;
use crate::types::storage::Space;
use crate::wire::message::{ComparisonSubject, MultipartRow, RangeRows, RecordCopy};

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LayoutRequest {
    /// This layout is chosen. There is no reply.
    Adopt(Arc<Layout>),
    Report,
    Prepare(Ballot),
    Accept(Ballot, Arc<Layout>),
    /// The next rows that the sender must copy, from the key in `to` on.
    Digests(Space, RangeRows),
    /// The first of these rows, as many as fit a message.
    Fetch(Space, RangeRows),
    /// Which of these rows or chunks does the receiver not hold in this form?
    Lacks(ComparisonSubject, RangeRows),
    Merge(MovedRows),
    /// When may the sender send a chunk of so many bytes?
    Turn(u64),
    /// May the receiver serve reads without these disks, which are half of its machine (rule T5)?
    Half(Vec<NodeId>),
}

/// An answer. What it reports of the disk is synced, except for digests and rows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LayoutReply {
    Report(LayoutReport),
    /// The member's vote after a prepare or an accept. A higher promise is a refusal.
    Vote(LayoutVote),
    /// An empty `to` is the end of the space.
    Digests(RangeRows),
    Rows(MovedRows),
    /// One for each row or chunk of the request.
    Lacking(Vec<bool>),
    Merged,
    /// Microseconds until the turn.
    Wait(u64),
    /// The member agrees to serve reads, and says whether a majority has confirmed its disk in this run.
    Half(bool),
}

/// One member's part in the choice of the next layout.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct LayoutVote {
    pub promised: Ballot,
    pub accepted: Option<(Ballot, Arc<Layout>)>,
}

/// How far a member with a trusted disk has come in the layout of the message.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct LayoutReport {
    pub promised: Ballot,
    /// A next layout may have been chosen.
    pub is_choosing: bool,
    /// The N of the buckets that the member knows.
    pub copies: Vec<u8>,
    /// For these, it holds all that earlier layouts acknowledged.
    pub is_filled: bool,
    /// It holds nothing that belongs to other members.
    pub has_handed_over: bool,
}

#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct MovedRows {
    /// For how many of the keys that were asked for these rows stand.
    pub key_count: u64,
    pub records: Vec<(Place, RecordCopy)>,
    pub multipart: Vec<MultipartRow>,
}

impl MovedRows {
    /// About how long the rows are.
    pub(crate) fn bytes(&self) -> u64 {
        let siblings = self.records.iter().flat_map(|(_, copy)| copy.record.siblings());
        let headers = siblings
            .flat_map(|sibling| &sibling.content.headers)
            .map(|(name, value)| name.len() + value.len());
        let keys = self.records.iter().map(|(place, _)| place.key.len());
        let bodies = self
            .records
            .iter()
            .flat_map(|(_, copy)| &copy.bodies)
            .map(|(_, body)| body.len());
        let multipart = self.multipart.iter().map(|row| row.value.len());
        headers.chain(keys).chain(bodies).chain(multipart).sum::<usize>() as u64
    }
}
