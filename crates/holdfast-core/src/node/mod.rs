//! One node of the cluster as a state machine: `handle(now, input)` appends effects.
//!
//! The runtime, or the simulator, owns sockets, disks and clocks, and carries out the effects.
//! Inputs may come in any order, several times, late or never. Nothing here waits.
//!
//! A node is made of parts, each of which owns its state: membership, replica, garbage collection,
//! anti-entropy, coordinators. This module passes each input to the part that it concerns, and runs
//! the operations that the parts begin.

mod links;
mod load;
mod membership;
mod messages;
mod operations;
mod read_only_disks;
mod stamps;
mod start;
mod status;
mod stragglers;

use alloc::boxed::Box;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::anti_entropy::known_damage::unreadable_rows::UnreadableRows;
use crate::anti_entropy::on_demand::RepairAllOp;
use crate::anti_entropy::{AntiEntropy, AntiEntropyStep};
use crate::bodies::serve::track_piece_refill;
use crate::config::NodeConfig;
use crate::coordinators::{CoordinatorStep, Coordinators};
use crate::gc::{GarbageCollection, GcStep};
use crate::layout::LayoutChange;
use crate::layout::duty::DiskDuty;
use crate::layout_change::{ChooseOp, LayoutStep, LayoutWork};
use crate::membership::Membership;
use crate::origin::Origin;
use crate::replica::Replica;
use crate::replica::old_records::OldRecordsOp;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::coding::CodingResult;
use crate::types::disk_class::DiskClass;
use crate::types::ids::{NodeId, Position};
use crate::types::storage::{ChunkToken, ChunkWriteError, PieceSlice, ReadError, ScrubFindings, Storage, WriteSeq};
use crate::types::time::Now;
use crate::wire::effect::{ClientToken, Effect};
use crate::wire::format::chord::CHORD_DATAGRAM;
use crate::wire::link::LinkReport;
use crate::wire::load::LoadToken;
use crate::wire::message::{Envelope, OpId};
use crate::wire::operation::OperationEvent;
use crate::wire::piece_message::PieceReply;
use crate::wire::request::ClientRequest;
use crate::wire::salvage::SalvageOffer;
use operations::Operations;

pub use crate::coordinators::round::RoundStats;
pub use crate::layout_change::{AutopilotObstacle, MoveStats};
pub use crate::replica::disk::guarantor::Guarantor;
pub use crate::replica::disk::refill::{RefillStatus, rows_after_rollback};
pub use crate::replica::hints::index::Owed;
pub use crate::replica::layouts::{HandoverStage, stored_layout};
pub use crate::replica::old_records::OldRecords;
pub use crate::replica::reconcile::{Reconciled, is_condemned, is_unstarted, put_ms, reconcile, written_ms};
pub use crate::replica::rows::counts::count_orphans;
pub use crate::replica::rows::size_sample::SizeSample;
pub use crate::replica::rows::versions::rebuild::check_version_index;
pub use load::NodeLoad;
pub use status::EndCause;

/// An event that a node's state machine handles.
#[derive(Clone, Debug)]
pub enum Input {
    /// A request from a client of this node.
    Client(ClientToken, ClientRequest),
    /// Cancels the chunk write with this token, because its upload has ended and needs no answer (rule Z1).
    Abandon(ClientToken),
    /// A message from a member, authenticated by the runtime.
    Peer(NodeId, Envelope),
    /// A datagram of gossip or Chord from a member, authenticated by the runtime.
    Datagram(NodeId, Bytes),
    /// A client looks up which node serves a position on the Chord ring, and its address.
    Find(ClientToken, Position),
    /// An operator marks a member as in maintenance (`true`), or removes the mark.
    Maintain(NodeId, bool),
    /// An operator asks for a check and repair of everything that this node holds. Ignored while
    /// such a repair is running.
    Repair,
    /// An operator changes the layout, or a node joins. [`Effect::LayoutAnswer`] follows.
    ChangeLayout(ClientToken, LayoutChange),
    /// The launcher requests a layout change, which the autopilot pursues until it is made or this process ends.
    Duty(DiskDuty),
    /// An operator gives up the data that this node's refill cannot get from the members that are up (rule T7).
    GiveUpRefill,
    /// An operator accepts that giving up this node's refill leaves no bucket and no access key (rule U4).
    AcceptEmptyRegistry,
    /// Whether rows that this node has set aside wait for a salvage, from now on (rule U3).
    UnsalvagedRows(bool),
    /// The runtime has marked the set-aside rows as unsalvaged, as a notice has asked it to.
    OldRowsMarked,
    /// The result of an [`Effect::ReadOldRecords`]. `None`: the disk has failed.
    OldRecords(Option<Box<OldRecords>>),
    /// An operator offers a record or a chunk from an old disk (rule R6). [`Effect::Salvaged`] follows.
    Salvage(ClientToken, Box<SalvageOffer>),
    /// This node is now connected to the member.
    PeerUp(NodeId),
    /// This node has lost its connection to the member.
    PeerDown(NodeId),
    /// A member has answered a ping after this many microseconds (rule Z3).
    Pinged(NodeId, u64),
    /// The runtime reports that messages to a member have been in transit for a long time (rule Z1).
    Link(NodeId, LinkReport),
    /// All write batches up to this sequence number are durable.
    Synced(WriteSeq),
    /// The rows of an [`Effect::Load`] are in memory while this input is handled. `Err`: too many reads
    /// wait for the disk already.
    Loaded(LoadToken, Result<(), ReadError>),
    /// A chunk is durable, or could not be written.
    ChunkWritten(ChunkToken, Result<(), ChunkWriteError>),
    /// A range of a chunk was read. `Ok(None)`: there is no such chunk.
    ChunkRead(ChunkToken, Result<Option<Bytes>, ReadError>),
    /// A range of a piece was read. `Ok(None)`: there is no such piece.
    PieceRead(ChunkToken, Result<Option<Box<PieceSlice>>, ReadError>),
    /// The result of an [`Effect::AskReadOnlyDisks`].
    ReadOnlyReply(NodeId, OpId, Box<PieceReply>),
    /// The result of an [`Effect::Code`].
    Coded(OpId, CodingResult),
    /// A removal of chunks from the disk has ended. After an error, some of the chunks may remain.
    ChunksRemoved(ChunkToken, Result<(), ChunkWriteError>),
    /// The disk has scrubbed one batch of chunks, with these findings.
    ChunksScrubbed(ChunkToken, Box<ScrubFindings>),
    /// [`Node::next_timer_us`] has been reached.
    Timer,
}

/// One node of the cluster, as a state machine that does no I/O itself.
pub struct Node {
    config: NodeConfig,
    membership: Membership,
    replica: Replica,
    gc: GarbageCollection,
    anti_entropy: AntiEntropy,
    unreadable: UnreadableRows,
    coordinators: Coordinators,
    layout_work: LayoutWork,
    other_stamps: stamps::OtherStamps,
    operations: Operations,
}

/// What a node may read and change while it handles one input.
struct NodeDispatch<'a> {
    step: LayoutStep<'a>,
    other_stamps: &'a mut stamps::OtherStamps,
    operations: &'a mut Operations,
}

impl Node {
    /// Handles one input, and appends the effects that the runtime must carry out.
    pub fn handle(&mut self, clock: Now, input: Input, storage: &mut dyn Storage, effects: &mut Vec<Effect>) {
        self.dispatch(clock, storage, effects, |dispatch| dispatch.handle(input));
        // Adopt a new layout only between two dispatches, so that each dispatch sees a single layout.
        if let Some(layout) = self.replica.take_synced_layout() {
            let before = core::mem::replace(&mut self.config.layout, layout);
            self.dispatch(clock, storage, effects, |dispatch| dispatch.layout_adopted(&before));
        }
    }

    fn dispatch(
        &mut self,
        clock: Now,
        storage: &mut dyn Storage,
        effects: &mut Vec<Effect>,
        act: impl FnOnce(&mut NodeDispatch<'_>),
    ) {
        let storage = &mut self.unreadable.watch(storage);
        let step = ReplicaStep::new(
            clock,
            &self.config,
            &mut self.membership,
            &mut self.replica,
            storage,
            effects,
        );
        let step = AntiEntropyStep::new(
            GcStep::new(step, &mut self.gc),
            &mut self.anti_entropy,
            &self.unreadable,
        );
        let mut dispatch = NodeDispatch {
            step: LayoutStep::new(
                CoordinatorStep::new(step, &mut self.coordinators),
                &mut self.layout_work,
            ),
            other_stamps: &mut self.other_stamps,
            operations: &mut self.operations,
        };
        act(&mut dispatch);
        dispatch.step.disk_mut().judge_trust();
        dispatch.step.disk_mut().judge_lives();
        dispatch.begin_due_work();
        if OldRecordsOp::give_up_if_due(dispatch.step.replica_mut()) {
            dispatch.begin_due_work();
        }
        track_piece_refill(dispatch.step.replica_mut());
        dispatch.step.anti_entropy_mut().judge_damage();
        drop(dispatch);
        let facts = self.replica.chunks().pieces().facts(self.anti_entropy.is_damaged());
        self.membership.gossip.set_piece_facts(facts);
        self.operations.collections = self.gc.collections();
    }

    /// Collects deleted and overwritten bodies without waiting for their readers, on an operator's request. They still
    /// pass the gate (rule G1). The collection begins with the next input. Returns about how many milliseconds it takes
    /// if no member blocks it.
    pub fn free_space(&mut self, now: Now) -> u64 {
        self.gc.free_space(now.mono_us) * self.config.gate_ms()
    }
}

impl NodeDispatch<'_> {
    /// Runs `act`, and gives the disk priority `class` to the loads, chunk operations and messages that it begins.
    fn in_class(&mut self, class: DiskClass, act: impl FnOnce(&mut Self)) {
        let outer = core::mem::replace(&mut self.step.io_mut().class, class);
        act(self);
        self.step.io_mut().class = outer;
    }

    fn handle(&mut self, input: Input) {
        match input {
            Input::Client(token, request) => self.begin_unless_overloaded(Origin::Client(token), request),
            Input::Abandon(token) => self.abandon(token),
            Input::Peer(from, envelope) => self.peer_message(from, envelope),
            Input::Datagram(from, bytes) if bytes.first() == Some(&CHORD_DATAGRAM) => self.chord_datagram(from, &bytes),
            Input::Datagram(from, bytes) => self.gossip_datagram(from, &bytes),
            Input::Find(token, to) => {
                let io = self.step.io_mut();
                io.membership.find(io.now, io.effects, token, to);
            }
            Input::Maintain(node, on) => self.step.io_mut().mark_maintenance(node, on),
            Input::ChangeLayout(token, change) => ChooseOp::request(&mut self.step, token, change),
            Input::Duty(duty) => self.step.assign_duty(duty),
            Input::GiveUpRefill => self.step.disk_mut().give_up_refill(),
            Input::AcceptEmptyRegistry => self.step.disk_mut().accept_empty_registry(),
            Input::UnsalvagedRows(exist) => self.step.disk_mut().note_unsalvaged_rows(exist),
            Input::OldRowsMarked => self.step.disk_mut().note_old_rows_marked(),
            Input::OldRecords(Some(page)) => OldRecordsOp::spawn(self.step.replica_mut(), *page),
            Input::OldRecords(None) => self.step.disk_mut().old_records_failed(),
            Input::Salvage(token, offer) => crate::salvage::spawn(self.step.replica_mut(), token, *offer),
            Input::Repair => RepairAllOp::spawn(self.step.anti_entropy_mut()),
            Input::PeerUp(node) => self.peer_up(node),
            Input::PeerDown(node) => self.peer_down(node),
            Input::Pinged(node, round_trip_us) => self.note_ping(node, round_trip_us),
            Input::Link(node, report) => self.take_link_report(node, report),
            Input::Synced(seq) => self.synced(seq),
            Input::Loaded(token, result) => self.loaded(token, result),
            Input::ChunkWritten(token, result) => self.chunk_written(token, result),
            Input::ChunkRead(token, result) => {
                self.in_class(token.class(), |dispatch| dispatch.chunk_read(token, result))
            }
            Input::PieceRead(token, result) => {
                self.in_class(token.class(), |dispatch| dispatch.piece_read(token, result))
            }
            Input::ReadOnlyReply(to, op, reply) => self.step.reply_about_piece(to, op, *reply),
            Input::Coded(op, result) => self.wake(op, OperationEvent::Coded(result)),
            Input::ChunksRemoved(token, result) => self.chunks_removed(token, result),
            Input::ChunksScrubbed(token, found) => self.chunks_scrubbed(token, found),
            Input::Timer => self.timer(),
        }
    }
}
