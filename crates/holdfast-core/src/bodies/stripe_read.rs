//! Reads a range of a chunk that may be coded, for a client. Any node may coordinate, and `gather` does the work.

use alloc::boxed::Box;

use crate::bodies::gather::{Gather, GatherFault, Source, Wanted};
use crate::bodies::hedge::HEDGE_MS;
use crate::bodies::placement::{Placement, chunk_partition};
use crate::origin::Origin;
use crate::replica::ReplicaLayer;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::coding::CodingResult;
use crate::types::ids::NodeId;
use crate::wire::fault::timed_out_read;
use crate::wire::message::{Message, OpId};
use crate::wire::operation::{Operation, OperationEvent, Progress};
use crate::wire::request::{Answer, ReadChunk, ReadFault};

pub(crate) struct ReadStripeOp {
    id: OpId,
    origin: Origin,
    gather: Gather,
    deadline_us: u64,
}

/// The placement of the chunk to read. A chunk of unknown length is assumed to be long enough for its erasure code.
fn placement_of<'a>(step: &ReplicaStep<'a>, read: &ReadChunk) -> Placement<'a> {
    let copies = Placement::of_chunk(step.layout(), read.id, read.settings.copies());
    copies.with_length(read.chunk_length.unwrap_or(u32::MAX), step.config().block_bytes)
}

impl ReadStripeOp {
    /// Whether a chunk is more likely to be fragments than copies.
    pub(crate) fn suits(step: &ReplicaStep<'_>, read: &ReadChunk) -> bool {
        let layout = step.layout();
        layout.handles_pieces()
            && (placement_of(step, read).code().is_some() || layout.is_converting_in(chunk_partition(layout, read.id)))
    }

    pub(crate) fn spawn(step: &mut ReplicaStep<'_>, origin: Origin, deadline_us: u64, read: &ReadChunk) {
        let op = Self::new(step, origin, deadline_us, read);
        step.io_mut().spawned.push(Box::new(op));
    }

    pub(crate) fn spawn_last_resort(step: &mut ReplicaStep<'_>, origin: Origin, deadline_us: u64, read: &ReadChunk) {
        let mut op = Self::new(step, origin, deadline_us, read);
        op.gather.use_read_only_disks();
        step.io_mut().spawned.push(Box::new(op));
    }

    fn new(step: &mut ReplicaStep<'_>, origin: Origin, deadline_us: u64, read: &ReadChunk) -> Self {
        let wanted = Wanted {
            partition: chunk_partition(step.layout(), read.id),
            chunk: read.id,
            bucket: read.settings.id,
            chunk_length: read.chunk_length,
            range: read.from..read.from.saturating_add(read.length),
            or_parity: None,
            with_checksums: false,
            hedge_ms: HEDGE_MS,
        };
        let homes = placement_of(step, read).pieces().filter_map(|(piece, home)| {
            let (node, digest) = (home?, None);
            Some(Source { node, piece, digest })
        });
        let id = step.new_op();
        Self {
            id,
            origin,
            gather: Gather::new(step, id, wanted, homes.collect()),
            deadline_us,
        }
    }

    fn advance(&mut self, step: &mut ReplicaStep<'_>, event: OperationEvent) -> Progress {
        let now_us = step.now().mono_us;
        self.deadline_us = step.deadline_after_transit_us(self.id, self.deadline_us);
        let answer = match self.gather.handle(step, event) {
            Some(Ok(gathered)) => {
                step.chunks_mut().pieces_mut().stats.degraded_reads += u64::from(gathered.was_rebuilt);
                Answer::ChunkRead(gathered.bytes)
            }
            Some(Err(fault)) => Answer::ReadFailed(match fault {
                GatherFault::Short => ReadFault::Lost,
                GatherFault::Unreadable => ReadFault::Damaged,
                GatherFault::Busy => ReadFault::Overloaded,
                GatherFault::Away(down) => ReadFault::Unavailable {
                    needed: 1,
                    reached: 0,
                    down,
                },
            }),
            None if now_us >= self.deadline_us => Answer::ReadFailed(timed_out_read(1, 0)),
            None => return Progress::Until(self.gather.wake_us(now_us).min(self.deadline_us)),
        };
        self.origin.answer(step, answer);
        Progress::Done
    }
}

impl Operation<ReplicaLayer> for ReadStripeOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn start(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        self.advance(step, OperationEvent::Start)
    }

    fn reply(&mut self, step: &mut ReplicaStep<'_>, from: NodeId, message: Message) -> Progress {
        self.advance(step, OperationEvent::Reply(from, message))
    }

    fn timer(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        self.advance(step, OperationEvent::Timer)
    }

    fn peer_down(&mut self, step: &mut ReplicaStep<'_>, node: NodeId) -> Progress {
        self.advance(step, OperationEvent::PeerDown(node))
    }

    fn layout_changed(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        self.advance(step, OperationEvent::LayoutChanged)
    }

    fn coded(&mut self, step: &mut ReplicaStep<'_>, result: CodingResult) -> Progress {
        self.advance(step, OperationEvent::Coded(result))
    }
}
