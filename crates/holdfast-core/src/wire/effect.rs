//! What a node wants its runtime to do.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::chord::lookup::LookupResult;
use crate::layout::duty::{DiskDuty, DutyObstacle};
use crate::layout::{Layout, LayoutRefusal, LayoutStamp};
use crate::registry::Registry;
use crate::types::coding::CodingJob;
use crate::types::event::ClusterEvent;
use crate::types::ids::NodeId;
use crate::types::invariant::DeletionCheck;
use crate::types::old_copy::OldRecordsCursor;
use crate::wire::load::{Load, LoadToken};
use crate::wire::message::{Envelope, OpId, Refusal};
use crate::wire::piece_message::ReadOnlyQuestion;
use crate::wire::request::Answer;
use crate::wire::salvage::SalvageOutcome;

/// Names a client's request. Chosen by the runtime, unique per process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ClientToken(pub u64);

/// What a node wants done. The runtime keeps the order within one `handle` where it can; nothing
/// depends on it.
#[derive(Clone, PartialEq, Debug)]
pub enum Effect {
    /// Send a message to a member. It may be lost.
    Send(NodeId, Envelope),
    /// Drop the pieces that this operation has queued for a member (rule Z1).
    Withdraw {
        to: NodeId,
        op: OpId,
        /// A client was told that the chunk is stored, so the member must get its piece by a comparison.
        was_acknowledged: bool,
    },
    /// Send a datagram to a member. It may be lost, doubled or late.
    Datagram(NodeId, Bytes),
    Answer(ClientToken, Answer),
    /// Read these rows into memory, without the node. `Input::Loaded` with this token must follow.
    Load(LoadToken, Arc<Load>),
    /// Encode or rebuild, without the node. `Input::Coded` with this id must follow.
    Code(OpId, Box<CodingJob>),
    /// Give a client the result of a lookup.
    Found(ClientToken, LookupResult),
    /// Buckets or access keys changed.
    RegistryChanged(Arc<Registry>),
    /// This node has adopted a layout. If it is no member of it, stop the node for good (rule G4).
    LayoutChanged(Arc<Layout>),
    /// Tell an operator what became of a change of the layout.
    LayoutAnswer(ClientToken, Result<LayoutStamp, LayoutRefusal>),
    /// Tell an operator what became of an offer from an old disk (rule R6).
    Salvaged(ClientToken, SalvageOutcome),
    /// Report an event.
    Event(ClusterEvent),
    /// Write a line to the log.
    Notice(Notice),
    /// The disk holds an old copy (rule S1). Stop this node, put aside all but its
    /// [`crate::types::old_copy::KeptData`], and start as after the loss of the disk.
    PutDataAside,
    /// Like [`Self::PutDataAside`], because a table has a damaged block (rule R3). Repeated until it is done.
    PutDamagedRowsAside,
    /// Read a page of the records that went aside, without the node. `Input::OldRecords` must follow (rule T7).
    ReadOldRecords(OldRecordsCursor),
    /// Answer this operation of a member, without the node. `Input::ReadOnlyReply` should follow (rule R6).
    AskReadOnlyDisks(NodeId, OpId, Box<ReadOnlyQuestion>),
    /// Shut this node down cleanly and start it again on the same data. Only that frees it from lives that
    /// began while its clock was far ahead (rule S4). Repeated until it is done.
    StartAgain,
}

/// What the log must say. Unlike a [`ClusterEvent`], it is no part of the clients' interface.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Notice {
    DutyDelayed(DiskDuty, DutyObstacle),
    /// The empty disks cannot replace the lost half (rule T6).
    TakeOverRefused(LayoutRefusal),
    /// The layout has the change that this node has proposed.
    DutyDone(DiskDuty),
    /// A rolled-back disk cannot store its old records, and keeps trying (rule T7).
    OldRecordsDelayed(Refusal),
    /// A deletion has failed its last check, and the data stay. `key` is that of the row or chunk on disk.
    DeletionRefused {
        check: DeletionCheck,
        key: Vec<u8>,
    },
}
