//! Repairs a damaged chunk on this node's disk: fetches the first good copy that another node has,
//! and writes the chunk again.
//!
//! The node that holds the damaged copy repairs it, not the node that read it, because only the
//! holder knows the chunk's owner and commit deadline. The store accepts the second write because
//! the chunk that it has is not whole.
//!
//! Where the cluster has codes, the other nodes may hold any kind of piece. Then `make.rs` does the work.

use alloc::vec::Vec;
use bytes::Bytes;

use crate::bodies::placement::sources;
use crate::replica::ReplicaLayer;
use crate::replica::chunks::ChunkWaiter;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::{About, Step};
use crate::types::erasure::{Piece, WHOLE_CHUNK};
use crate::types::event::ClusterEvent;
use crate::types::ids::NodeId;
use crate::types::storage::{ChunkHeader, ChunkWriteError};
use crate::wire::message::{Message, OpId, Refusal};
use crate::wire::operation::{Operation, Progress};
use crate::wire::piece_message::{MakeOutcome, PieceReply, PieceRequest, WantedPiece};

/// Another node is asked after this long, in milliseconds.
const REPLY_WAIT_MS: u64 = 5_000;

/// How a repair has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RepairOutcome {
    Repaired,
    /// No node has a good copy, or this disk has no room for it.
    Failed,
    /// The repair failed, but some node was down or did not answer, or a disk had an I/O error. A retry may succeed soon.
    Interrupted,
}

/// The repair of one chunk.
pub(crate) struct ChunkRepair {
    id: OpId,
    header: ChunkHeader,
    piece: Piece,
    /// Nodes not asked yet, best last.
    candidates: Vec<NodeId>,
    waiting_for: Option<NodeId>,
    is_writing: bool,
    /// Whether this node was a home when the repair began. The layout may change before the write completes.
    was_home: bool,
    /// The outcome if the repair ended now.
    outcome: RepairOutcome,
}

impl ChunkRepair {
    pub(crate) fn new(step: &mut ReplicaStep<'_>, header: ChunkHeader, piece: Piece) -> Self {
        let others = sources(step.layout(), header.partition).filter(|node| *node != step.me());
        let mut candidates: Vec<NodeId> = others.collect();
        candidates.reverse();
        let copies = step.buckets().copies_of(header.owner.bucket);
        let was_home = step.layout().is_home(step.me(), header.partition, copies);
        Self {
            id: step.new_op(),
            header,
            piece,
            candidates,
            waiting_for: None,
            is_writing: false,
            was_home,
            outcome: RepairOutcome::Failed,
        }
    }

    pub(crate) const fn header(&self) -> &ChunkHeader {
        &self.header
    }

    pub(crate) const fn outcome(&self) -> RepairOutcome {
        self.outcome
    }

    fn ask_next(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        if step.layout().has_codes() {
            self.is_writing = true;
            let wanted = WantedPiece::of(&self.header, self.piece);
            step.ask_about_piece(step.me(), self.id, PieceRequest::Remake(wanted));
            return Self::wait(step);
        }
        while let Some(node) = self.candidates.pop() {
            if step.is_up(node) {
                self.waiting_for = Some(node);
                let message = Message::ReadChunk {
                    op: self.id,
                    partition: self.header.partition,
                    id: self.header.id,
                    from: 0,
                    length: WHOLE_CHUNK,
                };
                step.send(node, message, About::default());
                return Self::wait(step);
            }
            self.outcome = RepairOutcome::Interrupted;
        }
        Progress::Done
    }

    fn skip_source(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        self.outcome = RepairOutcome::Interrupted;
        self.ask_next(step)
    }

    fn write(&mut self, step: &mut ReplicaStep<'_>, body: Bytes) -> Progress {
        self.is_writing = true;
        let (waiter, header) = (ChunkWaiter::Own(self.id), self.header.clone());
        if self.was_home {
            step.chunks_mut().write_as_home(waiter, header, body);
        } else {
            step.chunks_mut().write(waiter, header, body);
        }
        Self::wait(step)
    }

    fn wait(step: &ReplicaStep<'_>) -> Progress {
        Progress::Until(step.now().after_ms(REPLY_WAIT_MS))
    }
}

impl Operation<ReplicaLayer> for ChunkRepair {
    fn id(&self) -> OpId {
        self.id
    }

    fn start(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        self.ask_next(step)
    }

    fn reply(&mut self, step: &mut ReplicaStep<'_>, from: NodeId, message: Message) -> Progress {
        match message {
            // Chunks never change, so a late answer from a node that has timed out is still valid.
            Message::ReadChunkReply { result: Ok(body), .. } if !self.is_writing => {
                if body.len() == self.header.length as usize {
                    self.write(step, body)
                } else {
                    self.ask_next(step)
                }
            }
            Message::ReadChunkReply {
                result: Err(refusal), ..
            } if self.waiting_for == Some(from) && !self.is_writing => {
                if refusal == Refusal::Io {
                    self.skip_source(step)
                } else {
                    self.ask_next(step)
                }
            }
            Message::PieceReply { reply, .. } => match *reply {
                PieceReply::Made(_, MakeOutcome::Pending) => Self::wait(step),
                PieceReply::Made(_, MakeOutcome::Confirmed(_) | MakeOutcome::Unconfirmed) => {
                    self.own_chunk_written(step, Ok(()))
                }
                PieceReply::Made(_, MakeOutcome::Refused(Refusal::Overloaded | Refusal::Absent | Refusal::Io)) => {
                    self.outcome = RepairOutcome::Interrupted;
                    Progress::Done
                }
                _ => {
                    self.outcome = RepairOutcome::Failed;
                    Progress::Done
                }
            },
            _ => Self::wait(step),
        }
    }

    fn timer(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        if step.layout().has_codes() {
            // Even a request to this node itself is dropped if the layout changes or its rows cannot be loaded.
            self.ask_next(step)
        } else if self.is_writing {
            Self::wait(step)
        } else {
            self.skip_source(step)
        }
    }

    fn peer_down(&mut self, step: &mut ReplicaStep<'_>, node: NodeId) -> Progress {
        if self.waiting_for == Some(node) && !self.is_writing {
            self.skip_source(step)
        } else {
            Self::wait(step)
        }
    }

    fn own_chunk_written(&mut self, step: &mut ReplicaStep<'_>, result: Result<(), ChunkWriteError>) -> Progress {
        if result.is_ok() {
            self.outcome = RepairOutcome::Repaired;
            let of = self.header.owner.clone();
            step.tell(ClusterEvent::Mended { of });
        } else if result == Err(ChunkWriteError::Io) {
            self.outcome = RepairOutcome::Interrupted;
        }
        Progress::Done
    }
}
