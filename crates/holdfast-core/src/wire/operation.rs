//! Operations: the state machines of work in flight, one per request, repair or comparison (Dynamo §5).
//!
//! Each part of the core has operations of its own. An operation is fed events (a reply, a timeout, a
//! finished sync) and says when it wants to be woken next. It may use its own part of the core and the
//! parts below, so it is written against that part's context: see [`Layer`].

use alloc::boxed::Box;
use bytes::Bytes;

use crate::types::coding::CodingResult;
use crate::types::disk_class::DiskClass;
use crate::types::ids::{NodeId, Tick};
use crate::types::storage::{ChunkWriteError, ReadError, ScrubFindings};
use crate::wire::effect::ClientToken;
use crate::wire::load::Load;
use crate::wire::message::{Message, OpId};

/// Unanswered messages are sent again after this long: longer than a slow disk's sync, much shorter than a client's
/// patience.
pub(crate) const RESEND_MS: u64 = 700;

/// A part of the core that has operations.
pub(crate) trait Layer {
    /// What an operation of this layer may read and change while it handles one event: this layer's state, and
    /// accessors for what lies below.
    type Step<'a>;
}

/// What an operation does next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Progress {
    /// Waits for an event, or for this monotonic time in microseconds.
    Until(u64),
    /// Ends.
    Done,
}

/// What can happen to an operation.
#[expect(
    clippy::large_enum_variant,
    reason = "an event is passed on and seldom stored, so a box would only cost an allocation"
)]
pub(crate) enum OperationEvent {
    /// It begins.
    Start,
    /// A member replied.
    Reply(NodeId, Message),
    /// A member replied with records, but they were dropped as expired (rule G2).
    ReplyExpired(NodeId),
    /// The time that it named is reached.
    Timer,
    /// A node to which it handed a write asks for a go-ahead before it begins (rule D7).
    GoAheadRequest {
        /// Which node.
        by: NodeId,
        /// That node's operation.
        op: OpId,
        /// The highest tick that the node wants to issue.
        up_to: Tick,
    },
    /// Messages can no longer be sent to a member.
    PeerDown(NodeId),
    /// This node has adopted another layout.
    LayoutChanged,
    /// The rows that it asked for are in memory, or the disk is too busy to read them.
    OwnLoaded(Result<(), ReadError>),
    /// The batch that it waits for is on this node's disk.
    OwnSynced,
    /// Its chunk was written to this node's disk, or could not be.
    OwnChunkWritten(Result<(), ChunkWriteError>),
    /// Its chunks were removed from this node's disk, or could not all be.
    OwnChunksRemoved(Result<(), ChunkWriteError>),
    /// Its chunk was read from this node's disk, or could not be.
    OwnChunkRead(Result<Option<Bytes>, ReadError>),
    /// The disk has taken a step of its scrub.
    OwnChunksScrubbed(Box<ScrubFindings>),
    /// Its coding job is done.
    Coded(CodingResult),
}

/// An operation in flight. Events that cannot concern it change nothing.
pub(crate) trait Operation<L: Layer>: Send {
    /// Its present id. It takes a new one when it asks again, so that late replies find no operation.
    fn id(&self) -> OpId;

    /// The rows that handling this event will read (rule Q5). Until they are in memory the operation is
    /// suspended: its events wait in order, and its timer does not fire. An operation that a client
    /// waits for and that can do without this disk calls `load_for` instead.
    fn load(&self, step: &L::Step<'_>, event: &OperationEvent) -> Load {
        let _ = (step, event);
        Load::NONE
    }

    /// Whether this event ends the operation without a read of rows. Such an event is delivered even while the operation is
    /// suspended. If it were queued, the operation would first act on outdated replies, and keep its successor from starting.
    fn is_ended_by(&self, event: &OperationEvent) -> bool {
        let _ = event;
        false
    }

    /// See [`OperationEvent::Start`].
    fn start(&mut self, step: &mut L::Step<'_>) -> Progress;

    /// See [`OperationEvent::Reply`].
    fn reply(&mut self, step: &mut L::Step<'_>, from: NodeId, message: Message) -> Progress;

    /// See [`OperationEvent::Timer`].
    fn timer(&mut self, step: &mut L::Step<'_>) -> Progress;

    /// See [`OperationEvent::GoAheadRequest`].
    fn go_ahead_requested(&mut self, step: &mut L::Step<'_>, by: NodeId, op: OpId, up_to: Tick) -> Progress {
        let _ = (by, op, up_to);
        self.timer(step)
    }

    /// See [`OperationEvent::PeerDown`].
    fn peer_down(&mut self, step: &mut L::Step<'_>, node: NodeId) -> Progress;

    /// This node has adopted another layout. An operation that counts answers of homes must ask
    /// again under a new id (rule L4). `None`: it goes on waiting as before.
    fn layout_changed(&mut self, step: &mut L::Step<'_>) -> Option<Progress> {
        let _ = step;
        None
    }

    /// See [`OperationEvent::ReplyExpired`]. `None`: the operation goes on as after the loss of that reply.
    fn reply_expired(&mut self, step: &mut L::Step<'_>, from: NodeId) -> Option<Progress> {
        let _ = (step, from);
        None
    }

    /// See [`OperationEvent::OwnLoaded`].
    fn own_loaded(&mut self, step: &mut L::Step<'_>, result: Result<(), ReadError>) -> Progress {
        let _ = result;
        self.timer(step)
    }

    /// See [`OperationEvent::OwnSynced`].
    fn own_synced(&mut self, step: &mut L::Step<'_>) -> Progress {
        self.timer(step)
    }

    /// See [`OperationEvent::OwnChunkWritten`].
    fn own_chunk_written(&mut self, step: &mut L::Step<'_>, result: Result<(), ChunkWriteError>) -> Progress {
        let _ = result;
        self.timer(step)
    }

    /// See [`OperationEvent::OwnChunksRemoved`].
    fn own_chunks_removed(&mut self, step: &mut L::Step<'_>, result: Result<(), ChunkWriteError>) -> Progress {
        let _ = result;
        self.timer(step)
    }

    /// See [`OperationEvent::OwnChunkRead`].
    fn own_chunk_read(&mut self, step: &mut L::Step<'_>, result: Result<Option<Bytes>, ReadError>) -> Progress {
        let _ = result;
        self.timer(step)
    }

    /// See [`OperationEvent::OwnChunksScrubbed`].
    fn own_chunks_scrubbed(&mut self, step: &mut L::Step<'_>, found: ScrubFindings) -> Progress {
        let _ = found;
        self.timer(step)
    }

    /// See [`OperationEvent::Coded`].
    fn coded(&mut self, step: &mut L::Step<'_>, result: CodingResult) -> Progress {
        let _ = result;
        self.timer(step)
    }

    /// Bytes that it keeps in order to send them again to slow members, once its client has an answer;
    /// `None` before that. When such operations keep too much, the oldest are ended.
    fn straggling_bytes(&self) -> Option<usize> {
        None
    }

    /// Whether it sends a chunk and not a record. Such stragglers are ended first.
    fn sends_chunk(&self) -> bool {
        false
    }

    /// The client that waits for its chunk. Nothing names the chunk yet, so the operation may end with that client.
    fn waiting_writer(&self) -> Option<ClientToken> {
        None
    }

    /// Whether it is a write that begins once the go-ahead for it is granted.
    fn begins_when_granted(&self) -> bool {
        false
    }

    /// Whether it is background work: its pauses grow while clients keep the node busy.
    fn is_background(&self) -> bool {
        false
    }

    /// The class of all that it asks of this disk and, by its messages, of other disks.
    fn disk_class(&self) -> DiskClass {
        if self.is_background() {
            DiskClass::Background
        } else {
            DiskClass::Client
        }
    }

    /// Handles an event. `None`: it goes on waiting as before.
    fn handle(&mut self, step: &mut L::Step<'_>, event: OperationEvent) -> Option<Progress> {
        Some(match event {
            OperationEvent::LayoutChanged => return self.layout_changed(step),
            OperationEvent::ReplyExpired(from) => return self.reply_expired(step, from),
            OperationEvent::OwnLoaded(result) => self.own_loaded(step, result),
            OperationEvent::Start => self.start(step),
            OperationEvent::Reply(from, message) => self.reply(step, from, message),
            OperationEvent::Timer => self.timer(step),
            OperationEvent::GoAheadRequest { by, op, up_to } => self.go_ahead_requested(step, by, op, up_to),
            OperationEvent::PeerDown(node) => self.peer_down(step, node),
            OperationEvent::OwnSynced => self.own_synced(step),
            OperationEvent::OwnChunkWritten(result) => self.own_chunk_written(step, result),
            OperationEvent::OwnChunksRemoved(result) => self.own_chunks_removed(step, result),
            OperationEvent::OwnChunkRead(result) => self.own_chunk_read(step, result),
            OperationEvent::OwnChunksScrubbed(found) => self.own_chunks_scrubbed(step, *found),
            OperationEvent::Coded(result) => self.coded(step, result),
        })
    }
}
