//! Effects: the actions that the core asks its runtime to perform.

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
use crate::types::ids::{BucketId, NodeId, ObjectKey};
use crate::types::invariant::DeletionCheck;
use crate::types::old_copy::OldRecordsCursor;
use crate::wire::load::{Load, LoadToken};
use crate::wire::message::{Envelope, OpId, Refusal};
use crate::wire::piece_message::ReadOnlyQuestion;
use crate::wire::request::Answer;
use crate::wire::salvage::SalvageOutcome;

/// Identifies a client's request. The runtime chooses it, and it is unique within the process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ClientToken(pub u64);

/// An action that the core asks its runtime to perform. The runtime keeps the order of the effects of one `handle` call
/// where it can, but nothing depends on that order.
#[derive(Clone, PartialEq, Debug)]
pub enum Effect {
    /// Send a message to a member. It may be lost.
    Send(NodeId, Envelope),
    /// Drop the pieces and records that this operation has queued for a member (rule Z1).
    Withdraw {
        to: NodeId,
        op: OpId,
        /// Whether a client was told that the chunk is stored. If so, the member must get its piece by a comparison.
        was_acknowledged: bool,
    },
    /// Send a datagram to a member. It may be lost, doubled or late.
    Datagram(NodeId, Bytes),
    Answer(ClientToken, Answer),
    /// Read the load's rows into memory, outside the core's lock. `Input::Loaded` with this token must follow.
    Load(LoadToken, Arc<Load>),
    /// Encode or rebuild a chunk, outside the core's lock. `Input::Coded` with this id must follow.
    Code(OpId, Box<CodingJob>),
    /// Give a client the result of a Chord lookup.
    Found(ClientToken, LookupResult),
    /// The registry of buckets, access keys and settings has changed. This is its new snapshot.
    RegistryChanged(Arc<Registry>),
    /// This node has adopted a layout. If the layout omits this node, stop the node for good (rule G4).
    LayoutChanged(Arc<Layout>),
    /// Give an operator the outcome of a requested change of the layout.
    LayoutAnswer(ClientToken, Result<LayoutStamp, LayoutRefusal>),
    /// Give an operator the outcome of offering data that was salvaged from an old disk (rule R6).
    Salvaged(ClientToken, SalvageOutcome),
    /// Report a cluster event to the log and the metrics.
    Event(ClusterEvent),
    /// Write a line to the log.
    Notice(Notice),
    /// The disk holds an old copy (rule S1). Stop this node, put aside all but its
    /// [`crate::types::old_copy::KeptData`], and start as after the loss of the disk.
    PutDataAside,
    /// Like [`Self::PutDataAside`], because a table has a damaged block (rule R3). The core repeats it until done.
    PutDamagedRowsAside,
    /// Read a page of the records that were put aside, outside the core. `Input::OldRecords` must follow (rule T7).
    ReadOldRecords(OldRecordsCursor),
    /// Answer a member's request with the help of the host's read-only disks, outside the core. `Input::ReadOnlyReply`
    /// should follow (rule R6).
    AskReadOnlyDisks(NodeId, OpId, Box<ReadOnlyQuestion>),
    /// Shut this node down cleanly and restart it on the same data. Only a restart frees it from lives that began while
    /// its clock was far ahead (rule S4). The core repeats this effect until it is done.
    StartAgain,
}

/// A message for the node's log. Unlike a [`ClusterEvent`], it is no part of the clients' interface.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Notice {
    DutyDelayed(DiskDuty, DutyObstacle),
    /// A take-over was refused: the empty disks cannot replace the lost half (rule T6).
    TakeOverRefused(LayoutRefusal),
    /// The layout now includes the change that this node has proposed for a disk.
    DutyDone(DiskDuty),
    /// A rolled-back disk cannot store its old records, and keeps trying (rule T7).
    OldRecordsDelayed(Refusal),
    /// The node was started with the order to give up, and keeps waiting because no registry would remain (rule U4).
    GivingUpRefused,
    /// The rows that this disk has set aside are older than a giving up. The runtime must mark them as unsalvaged, as it
    /// does when the core reads them (rule U3).
    OldRowsNeedSalvage,
    /// No home has an intact copy of a key's record or small body. A layout change goes on without it, but a former home
    /// keeps the last trace of a record (rule U2).
    BeyondRepair(ObjectKey),
    /// No home could repair a damaged record, so this node took the copy of a member that hands over (rule U2).
    RecordTakenFromFormerHome(ObjectKey),
    /// These running members are too old to connect, so this node refuses requests. Empty: it serves again (rule L8).
    OlderMembers(Vec<NodeId>),
    /// A majority does not know a bucket of which this node or a peer has data. Those stay where they are (rule B8).
    BucketLost(BucketId),
    /// A deletion failed its last safety check, so the data stay. `key` is that of the row or chunk on disk.
    DeletionRefused {
        check: DeletionCheck,
        key: Vec<u8>,
    },
}
