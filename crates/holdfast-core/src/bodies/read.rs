//! Reads a range of a chunk from any node that has a copy (rules D11, Q3). Any node may coordinate.
//!
//! If the cluster has erasure codes and no copy is found, the chunk may still exist as fragments, so the read continues
//! in `stripe_read.rs`.

use alloc::vec::Vec;
use bytes::Bytes;

use crate::bodies::hedge::{HEDGE_MS, is_avoided, measure, try_hedge};
use crate::bodies::placement::{Placement, chunk_partition, sources};
use crate::bodies::stripe_read::ReadStripeOp;
use crate::layout::LayoutStamp;
use crate::origin::Origin;
use crate::replica::chunks::ChunkWaiter;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::{About, Step};
use crate::types::erasure::Piece;
use crate::types::ids::{NodeId, Partition};
use crate::types::response_times::JUDGE_AGAIN_MS;
use crate::types::storage::ReadError;
use crate::wire::fault::{read_fault, timed_out_read};
use crate::wire::message::{Message, OpId, Refusal};
use crate::wire::operation::{Layer, Operation, Progress};
use crate::wire::request::{Answer, ReadChunk, ReadFault};

/// Reads a range of a chunk. It tries the homes, the nearest first, and then the other members of the
/// preference list that are up, one after the other. The chunk is lost only if all members say so (rule D11).
pub(crate) struct ReadChunkOp {
    id: OpId,
    origin: Origin,
    partition: Partition,
    read: ReadChunk,
    /// The nodes that have not been asked for the chunk yet, the best one last.
    candidates: Vec<NodeId>,
    /// The layout changed during the read, so the chunk may have moved, and all nodes are asked once more.
    may_have_moved: bool,
    /// The nodes that owe an answer, and when each was asked.
    asked: Vec<(NodeId, u64)>,
    /// The nodes that are down, or went down during the read. Each of them may have the chunk.
    away: Vec<NodeId>,
    refusal: Option<Refusal>,
    /// A node has refused the read for a transient reason, so it may have an intact copy.
    may_have_copy: bool,
    /// How often another node was asked because the earlier ones were slow.
    hedges: u32,
    deadline_us: u64,
}

impl ReadChunkOp {
    pub(crate) fn new(step: &mut ReplicaStep<'_>, origin: Origin, deadline_ms: u32, read: &ReadChunk) -> Self {
        let partition = chunk_partition(step.layout(), read.id);
        Self {
            id: step.new_op(),
            origin,
            partition,
            read: read.clone(),
            candidates: Self::candidates(step, partition, read),
            may_have_moved: step.layout().stamp() != LayoutStamp::FOUNDING,
            asked: Vec::new(),
            away: Vec::new(),
            refusal: None,
            may_have_copy: false,
            hedges: 0,
            deadline_us: step.now().after_ms(u64::from(deadline_ms)),
        }
    }

    fn next_wake(&self, step: &ReplicaStep<'_>) -> Progress {
        Progress::Until(
            step.now()
                .after_ms(HEDGE_MS << self.hedges.min(8))
                .min(self.deadline_us),
        )
    }

    fn candidates(step: &ReplicaStep<'_>, partition: Partition, read: &ReadChunk) -> Vec<NodeId> {
        let homes = Vec::from_iter(Placement::of_partition(step.layout(), partition, read.settings.copies()).homes());
        let mut candidates: Vec<NodeId> = sources(step.layout(), partition).collect();
        // The sort is stable, so possible stand-ins keep the order of the preference list.
        candidates.sort_by_cached_key(|node| {
            let distance = homes.contains(node).then(|| step.distance_to(*node));
            (is_avoided(step, *node), distance.is_none(), distance)
        });
        candidates.reverse();
        candidates
    }

    fn ask_next(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        while let Some(node) = self.candidates.pop() {
            if !step.is_up(node) {
                self.away.push(node);
                continue;
            }
            self.asked.push((node, step.now().mono_us));
            if node == step.me() {
                let waiter = ChunkWaiter::Own(self.id);
                step.chunks_mut()
                    .read(waiter, self.partition, self.read.id, self.read.from, self.read.length);
            } else {
                let (partition, id) = (self.partition, self.read.id);
                let message = Message::ReadChunk {
                    op: self.id,
                    partition,
                    id,
                    from: self.read.from,
                    length: self.read.length,
                };
                step.send(node, message, About::default());
            }
            return self.next_wake(step);
        }
        if !self.asked.is_empty() {
            return Progress::Until(self.deadline_us);
        }
        if step.layout().handles_pieces() {
            ReadStripeOp::spawn(step, self.origin, self.deadline_us, &self.read);
            return Progress::Done;
        }
        if core::mem::take(&mut self.may_have_moved) {
            (self.candidates, self.away) = (Self::candidates(step, self.partition, &self.read), Vec::new());
            return self.ask_next(step);
        }
        // A node's answer that it lacks the chunk is no proof of loss while other nodes could not be asked.
        let is_known = self.away.is_empty() || self.refusal.is_some_and(|refusal| refusal != Refusal::Absent);
        let fault = match self.refusal {
            Some(_) if self.away.is_empty() && !self.may_have_copy => ReadFault::Lost,
            Some(refusal) if is_known => read_fault(refusal),
            _ => ReadFault::Unavailable {
                needed: 1,
                reached: 0,
                down: core::mem::take(&mut self.away),
            },
        };
        self.origin.answer(step, Answer::ReadFailed(fault));
        Progress::Done
    }

    /// Stops waiting for a node, and returns when it was asked.
    fn take_asked(&mut self, node: NodeId) -> Option<u64> {
        let at = self.asked.iter().position(|(asked, _)| *asked == node)?;
        Some(self.asked.remove(at).1)
    }

    fn note(&mut self, step: &mut ReplicaStep<'_>, from: NodeId, result: Result<Bytes, Refusal>) -> Progress {
        if let Some(asked_us) = self.take_asked(from)
            && result.is_ok()
        {
            measure(step, self.id, from, asked_us);
        }
        match result {
            Ok(bytes) => {
                self.origin.answer(step, Answer::ChunkRead(bytes));
                Progress::Done
            }
            Err(refusal) => {
                self.may_have_copy |= !matches!(refusal, Refusal::Absent | Refusal::Damaged);
                if self.refusal.is_none_or(|earlier| earlier == Refusal::Absent) {
                    self.refusal = Some(refusal);
                }
                self.ask_next(step)
            }
        }
    }
}

/// A chunk's read needs only the replica, so it can run among the operations of any higher layer.
impl<L: Layer> Operation<L> for ReadChunkOp
where
    for<'a> L::Step<'a>: Parts<'a>,
{
    fn id(&self) -> OpId {
        self.id
    }

    fn start(&mut self, step: &mut L::Step<'_>) -> Progress {
        let step = step.replica_mut();
        self.ask_next(step)
    }

    fn reply(&mut self, step: &mut L::Step<'_>, from: NodeId, message: Message) -> Progress {
        let step = step.replica_mut();
        match message {
            Message::ReadChunkReply { result, .. } => self.note(step, from, result),
            _ => Progress::Until(self.deadline_us),
        }
    }

    fn own_chunk_read(&mut self, step: &mut L::Step<'_>, result: Result<Option<Bytes>, ReadError>) -> Progress {
        let step = step.replica_mut();
        let result = match result {
            Ok(Some(bytes)) => Ok(bytes),
            Ok(None) => Err(Refusal::Absent),
            Err(error) => Err(error.into()),
        };
        self.note(step, step.me(), result)
    }

    fn timer(&mut self, step: &mut L::Step<'_>) -> Progress {
        let step = step.replica_mut();
        self.deadline_us = step.deadline_after_transit_us(self.id, self.deadline_us);
        if step.now().mono_us >= self.deadline_us {
            self.origin.answer(step, Answer::ReadFailed(timed_out_read(1, 0)));
            return Progress::Done;
        }
        if let Some(&(node, asked_us)) = self.asked.last()
            && !try_hedge(step, self.id, node, Piece::Copy, asked_us)
        {
            return Progress::Until(step.now().after_ms(JUDGE_AGAIN_MS).min(self.deadline_us));
        }
        self.hedges += 1;
        self.ask_next(step)
    }

    fn layout_changed(&mut self, step: &mut L::Step<'_>) -> Progress {
        let step = step.replica_mut();
        self.may_have_moved = true;
        self.next_wake(step)
    }

    fn peer_down(&mut self, step: &mut L::Step<'_>, node: NodeId) -> Progress {
        let step = step.replica_mut();
        if self.take_asked(node).is_some() {
            self.away.push(node);
            return self.ask_next(step);
        }
        self.next_wake(step)
    }
}
