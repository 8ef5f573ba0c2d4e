//! Sends a whole chunk from this node's disk to another node, for comparisons, handoff and handover. The
//! chunk is read once and kept, so that it can be sent again.

use alloc::vec::Vec;
use bytes::Bytes;

use crate::replica::chunks::ChunkWaiter;
use crate::replica::chunks::keys::chunk_key;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::{About, Step};
use crate::types::erasure::WHOLE_CHUNK;
use crate::types::ids::{ChunkId, NodeId, Partition};
use crate::types::storage::{ChunkHeader, ReadError};
use crate::wire::message::{Message, OpId};

/// A chunk that is being read or sent.
pub(crate) struct PushChunk {
    pub(crate) header: ChunkHeader,
    body: Option<Bytes>,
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
        let header = step.chunks().header(partition, id)?;
        if header.is_some() {
            step.chunks_mut()
                .read(ChunkWaiter::Own(op), partition, id, 0, WHOLE_CHUNK);
        }
        Ok(header.map(|header| Self { header, body: None }))
    }

    /// Takes the result of the read. Returns false if the chunk cannot be read, and then there is
    /// nothing to send.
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
