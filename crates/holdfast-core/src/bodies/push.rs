//! Sends a whole chunk from this node's disk to another node, for comparisons, handoff and handover. The
//! chunk is read once and kept, so that it can be sent again.
//!
//! Several holders may want to repair the same home at once. So a repair only names the chunk to a far home, which
//! fetches it once (rules Z1, E5). If the home cannot, the chunk is sent after all.

use alloc::vec::Vec;
use bytes::Bytes;

use crate::replica::chunks::ChunkWaiter;
use crate::replica::chunks::keys::chunk_key;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::{About, Step};
use crate::types::erasure::{Piece, WHOLE_CHUNK};
use crate::types::ids::{ChunkId, NodeId, Partition};
use crate::types::storage::{ChunkHeader, ReadError, StoredPiece};
use crate::wire::link::TRANSIT_US_MAX;
use crate::wire::message::{Message, OpId, Refusal};
use crate::wire::piece_message::{MakeOutcome, PieceReply, PieceRequest, WantedPiece};

/// A chunk of this disk that is being read, or sent to another node.
pub(crate) struct PushChunk {
    pub(crate) header: ChunkHeader,
    body: Option<Bytes>,
    /// This disk's pieces of the chunk, which a distant home is asked to fetch. `None` once that has failed.
    offered: Option<Vec<StoredPiece>>,
    /// Until when a home's reply that it is still fetching the chunk counts as progress, in case its disk hangs.
    patient_until_us: u64,
}

/// What a home's message means for a chunk that is being sent.
pub(crate) enum PushReply {
    Ended(Result<(), Refusal>),
    /// The home is fetching the chunk, or the chunk has just been sent to it.
    UnderWay,
    Unrelated,
}

impl PushChunk {
    /// Begins to read a chunk for an operation, which gets the result as an event. `None`: there is
    /// no such chunk here.
    pub(crate) fn begin(
        step: &mut ReplicaStep<'_>,
        op: OpId,
        partition: Partition,
        id: ChunkId,
    ) -> Result<Option<Self>, ReadError> {
        let Some(stored) = step.chunks().stored(partition, id)?.filter(|it| it.holds(Piece::Copy)) else {
            return Ok(None);
        };
        step.chunks_mut()
            .read(ChunkWaiter::Own(op), partition, id, 0, WHOLE_CHUNK);
        Ok(Some(Self {
            header: stored.header,
            body: None,
            offered: Some(stored.pieces),
            patient_until_us: step.now().after_us(TRANSIT_US_MAX),
        }))
    }

    /// Stores the chunk's bytes that the disk has read. If the read has failed, clears `push` and returns false.
    pub(crate) fn take_body(push: &mut Option<Self>, read: Result<Option<Bytes>, ReadError>) -> bool {
        let Ok(Some(body)) = read else {
            *push = None;
            return false;
        };
        if let Some(push) = push {
            push.body = Some(body);
        }
        true
    }

    /// Asks a distant home to fetch the chunk itself, and sends the chunk's bytes to any other home.
    pub(crate) fn offer(&self, step: &mut ReplicaStep<'_>, op: OpId, home: NodeId) {
        match &self.offered {
            Some(held) if step.is_far(home) && self.body.is_some() => {
                let wanted = WantedPiece::of(&self.header, Piece::Copy);
                step.ask_about_piece(home, op, PieceRequest::Make(wanted, held.clone()));
            }
            _ => self.send(step, op, home),
        }
    }

    pub(crate) fn take_reply(
        &mut self,
        step: &mut ReplicaStep<'_>,
        op: OpId,
        home: NodeId,
        reply: &Message,
    ) -> PushReply {
        let outcome = match reply {
            Message::WriteChunkReply { result, .. } => return PushReply::Ended(*result),
            Message::PieceReply { reply, .. } => match **reply {
                PieceReply::Made(id, outcome) if id == self.header.id => outcome,
                _ => return PushReply::Unrelated,
            },
            _ => return PushReply::Unrelated,
        };
        match outcome {
            MakeOutcome::Confirmed(_) | MakeOutcome::Unconfirmed => return PushReply::Ended(Ok(())),
            MakeOutcome::Refused(Refusal::DiskFull) => return PushReply::Ended(Err(Refusal::DiskFull)),
            MakeOutcome::Pending if step.now().mono_us >= self.patient_until_us => return PushReply::Unrelated,
            MakeOutcome::Refused(Refusal::Overloaded) => return PushReply::Unrelated,
            MakeOutcome::Short | MakeOutcome::Refused(_) if self.offered.take().is_some() => self.send(step, op, home),
            MakeOutcome::Pending | MakeOutcome::Short | MakeOutcome::Refused(_) => {}
        }
        PushReply::UnderWay
    }

    /// Sends the chunk, if it has been read.
    pub(crate) fn send(&self, step: &mut ReplicaStep<'_>, op: OpId, home: NodeId) {
        let Some(body) = &self.body else { return };
        let message = Message::WriteChunk {
            op,
            header: self.header.clone(),
            body: body.clone(),
            stands_for: Vec::new(),
        };
        step.send(home, message, About::default());
    }

    /// The chunk's key in comparisons and hints.
    pub(crate) fn key(&self) -> Vec<u8> {
        chunk_key(self.header.partition, self.header.id)
    }
}
