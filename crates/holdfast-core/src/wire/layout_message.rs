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
    /// Announces that this layout is chosen, for the receiver to adopt. There is no reply.
    Adopt(Arc<Layout>),
    Report,
    Prepare(Ballot),
    Accept(Ballot, Arc<Layout>),
    /// Asks for the digests of the next rows that the sender must copy, beginning at the key in `to`.
    Digests(Space, RangeRows),
    /// Asks for the listed rows. The reply has as many of the first ones as fit a message.
    Fetch(Space, RangeRows),
    /// Asks which of the listed rows or chunks the receiver does not hold intact and in the same form.
    Lacks(ComparisonSubject, RangeRows),
    Merge(MovedRows),
    /// Asks for the sender's turn to send a chunk of this many bytes to the receiver.
    Turn(u64),
    /// Asks whether the receiver agrees to serve reads without the listed disks, half of its machine (rule T5).
    Half(Vec<NodeId>),
}

/// The answer to a [`LayoutRequest`]. What it reports of the disk is synced, except for digests and rows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LayoutReply {
    Report(LayoutReport),
    /// The member's vote after a prepare or an accept. A promise above the proposer's ballot is a refusal.
    Vote(LayoutVote),
    /// A page of row keys with their digests. An empty `to` means the end of the keyspace.
    Digests(RangeRows),
    Rows(MovedRows),
    /// For each row or chunk of the request, whether the member lacks it.
    Lacking(Vec<bool>),
    Merged,
    /// The microseconds until the asking member's turn to send its chunk.
    Wait(u64),
    /// The member agrees to serve reads as part of a half, and says whether a majority confirmed its disk in this run.
    Half(bool),
}

/// A member's Paxos state for choosing the next layout.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct LayoutVote {
    pub promised: Ballot,
    pub accepted: Option<(Ballot, Arc<Layout>)>,
}

/// A member's progress in the layout that the message names. Only a member with a trusted disk reports it.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct LayoutReport {
    pub promised: Ballot,
    /// Whether the member has accepted or is storing a next layout, which may thus have been chosen.
    pub is_choosing: bool,
    /// The values of N among the buckets that the member knows.
    pub copies: Vec<u8>,
    /// Whether the member holds all writes that earlier layouts acknowledged, for each N in `copies`.
    pub is_filled: bool,
    /// Whether the member has handed over all data that belongs to other members.
    pub has_handed_over: bool,
}

#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct MovedRows {
    /// How many of the requested keys, counted from the first, these rows cover.
    pub key_count: u64,
    pub records: Vec<(Place, RecordCopy)>,
    pub multipart: Vec<MultipartRow>,
}

impl MovedRows {
    /// The approximate size of the moved rows, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        let records = self
            .records
            .iter()
            .map(|(place, copy)| place.key.len() as u64 + copy.bytes());
        records
            .chain(self.multipart.iter().map(|row| row.value.len() as u64))
            .sum()
    }
}
