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

/// A layer of the core that runs operations of its own.
pub(crate) trait Layer {
    /// What an operation of this layer may read and change while it handles one event: this layer's state, and
    /// accessors for what lies below.
    type Step<'a>;
}

/// What an operation does next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Progress {
    /// The operation waits for an event, or until this monotonic time in microseconds.
    Until(u64),
    /// The operation keeps waiting as before. That is no answer to its start or to its timer.
    Unchanged,
    /// The operation has ended.
    Done,
}

/// An event that is delivered to an operation.
#[expect(
    clippy::large_enum_variant,
    reason = "an event is passed on and seldom stored, so a box would only cost an allocation"
)]
pub(crate) enum OperationEvent {
    /// The operation begins.
    Start,
    /// A member has replied to the operation.
    Reply(NodeId, Message),
    /// A member replied with records, but they were dropped as expired (rule G2).
    ReplyExpired(NodeId),
    /// The time until which the operation wanted to wait has come.
    Timer,
    /// A node to which the operation forwarded a write asks for a go-ahead before it begins (rule D7).
    GoAheadRequest {
        /// The node that asks for the go-ahead.
        by: NodeId,
        /// The operation on the node that asks for the go-ahead.
        op: OpId,
        /// The highest tick that the asking node wants to issue for the write.
        up_to: Tick,
    },
    /// Messages can no longer be sent to a member.
    PeerDown(NodeId),
    /// This node has adopted another layout.
    LayoutChanged,
    /// The rows that the operation asked for are in memory, or the disk is too busy to read them.
    OwnLoaded(Result<(), ReadError>),
    /// The batch that the operation waits for is synced on this node's disk.
    OwnSynced,
    /// The operation's write of a chunk to this node's disk has succeeded or failed.
    OwnChunkWritten(Result<(), ChunkWriteError>),
    /// The operation's removal of chunks from this node's disk has succeeded, or has failed for some.
    OwnChunksRemoved(Result<(), ChunkWriteError>),
    /// The operation's read of a chunk from this node's disk has succeeded or failed.
    OwnChunkRead(Result<Option<Bytes>, ReadError>),
    /// This node's disk has completed a step of the scrub.
    OwnChunksScrubbed(Box<ScrubFindings>),
    /// The operation's erasure coding job is done.
    Coded(CodingResult),
}

/// The state machine of an operation in flight. Events that do not concern the operation change nothing.
pub(crate) trait Operation<L: Layer>: Send {
    /// The operation's present id. It takes a new one when it retries, so that late replies find no operation.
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

    /// Handles [`OperationEvent::Start`].
    fn start(&mut self, step: &mut L::Step<'_>) -> Progress {
        self.timer(step)
    }

    /// Handles [`OperationEvent::Reply`].
    fn reply(&mut self, step: &mut L::Step<'_>, from: NodeId, message: Message) -> Progress {
        let _ = (step, from, message);
        Progress::Unchanged
    }

    /// Handles [`OperationEvent::Timer`].
    fn timer(&mut self, step: &mut L::Step<'_>) -> Progress;

    /// Handles [`OperationEvent::GoAheadRequest`].
    fn go_ahead_requested(&mut self, step: &mut L::Step<'_>, by: NodeId, op: OpId, up_to: Tick) -> Progress {
        let _ = (by, op, up_to);
        self.timer(step)
    }

    /// Handles [`OperationEvent::PeerDown`].
    fn peer_down(&mut self, step: &mut L::Step<'_>, node: NodeId) -> Progress {
        let _ = (step, node);
        Progress::Unchanged
    }

    /// Handles this node's adoption of another layout. An operation that counts answers of homes must retry under a new
    /// id (rule L4).
    fn layout_changed(&mut self, step: &mut L::Step<'_>) -> Progress {
        let _ = step;
        Progress::Unchanged
    }

    /// Handles [`OperationEvent::ReplyExpired`]. By default, the operation continues as if the reply had been lost.
    fn reply_expired(&mut self, step: &mut L::Step<'_>, from: NodeId) -> Progress {
        let _ = (step, from);
        Progress::Unchanged
    }

    /// Handles [`OperationEvent::OwnLoaded`].
    fn own_loaded(&mut self, step: &mut L::Step<'_>, result: Result<(), ReadError>) -> Progress {
        let _ = result;
        self.timer(step)
    }

    /// Handles [`OperationEvent::OwnSynced`].
    fn own_synced(&mut self, step: &mut L::Step<'_>) -> Progress {
        self.timer(step)
    }

    /// Handles [`OperationEvent::OwnChunkWritten`].
    fn own_chunk_written(&mut self, step: &mut L::Step<'_>, result: Result<(), ChunkWriteError>) -> Progress {
        let _ = result;
        self.timer(step)
    }

    /// Handles [`OperationEvent::OwnChunksRemoved`].
    fn own_chunks_removed(&mut self, step: &mut L::Step<'_>, result: Result<(), ChunkWriteError>) -> Progress {
        let _ = result;
        self.timer(step)
    }

    /// Handles [`OperationEvent::OwnChunkRead`].
    fn own_chunk_read(&mut self, step: &mut L::Step<'_>, result: Result<Option<Bytes>, ReadError>) -> Progress {
        let _ = result;
        self.timer(step)
    }

    /// Handles [`OperationEvent::OwnChunksScrubbed`].
    fn own_chunks_scrubbed(&mut self, step: &mut L::Step<'_>, found: ScrubFindings) -> Progress {
        let _ = found;
        self.timer(step)
    }

    /// Handles [`OperationEvent::Coded`].
    fn coded(&mut self, step: &mut L::Step<'_>, result: CodingResult) -> Progress {
        let _ = result;
        self.timer(step)
    }

    /// The bytes that the operation keeps for resending to slow members after its client has an answer, or `None`
    /// before that answer. When such *stragglers* keep too many bytes, the oldest are ended.
    fn straggling_bytes(&self) -> Option<usize> {
        None
    }

    /// Whether the operation sends a chunk and not a record. Among stragglers, those with chunks are ended first.
    fn sends_chunk(&self) -> bool {
        false
    }

    /// The client that waits for the operation's chunk write. Nothing refers to the chunk yet, so the operation may end
    /// with that client.
    fn waiting_writer(&self) -> Option<ClientToken> {
        None
    }

    /// Whether the operation is a forwarded write that begins once its go-ahead is granted.
    fn begins_when_granted(&self) -> bool {
        false
    }

    /// Whether the operation is background work, whose pauses grow while clients keep the node busy.
    fn is_background(&self) -> bool {
        false
    }

    /// The priority class of all disk work that the operation causes, on this node and, by its messages, on others.
    fn disk_class(&self) -> DiskClass {
        if self.is_background() {
            DiskClass::Background
        } else {
            DiskClass::Client
        }
    }

    /// Dispatches an event to its handler.
    fn handle(&mut self, step: &mut L::Step<'_>, event: OperationEvent) -> Progress {
        match event {
            OperationEvent::LayoutChanged => self.layout_changed(step),
            OperationEvent::ReplyExpired(from) => self.reply_expired(step, from),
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
        }
    }
}
