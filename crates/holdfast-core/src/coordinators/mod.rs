//! Coordinators: one state machine for each client request (Dynamo §5).
//!
//! Each file has one kind of request. An operation handles replies, timeouts and lost members. It
//! answers once, and may then continue until slow members have confirmed, too.
//!
//! **Invariants.** A lost operation breaks no promise, because everything that it has promised is
//! on disk.

mod audit_get;
pub(crate) mod contents;
pub(crate) mod count;
mod current;
pub(crate) mod forward;
pub(crate) mod get;
pub(crate) mod go_ahead;
mod half;
pub(crate) mod hint_holders;
mod leave_hints;
pub(crate) mod list;
pub(crate) mod page;
pub(crate) mod put;
mod roll_call;
pub(crate) mod round;
pub(crate) mod route;
mod survey;
pub(crate) mod upload;
pub(crate) mod upload_list;
mod whole_get;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::anti_entropy::AntiEntropyStep;
use crate::coordinators::round::Rounds;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::types::ids::NodeId;
use crate::types::storage::WriteSeq;
use crate::wire::message::OpId;
use crate::wire::operation::{Layer, Operation};
use forward::dedup::ForwardDedup;
use put::IncomingPut;

pub(crate) struct CoordinatorLayer;

impl Layer for CoordinatorLayer {
    type Step<'a> = CoordinatorStep<'a>;
}

/// The state that this node's coordinators share across requests.
pub(crate) struct Coordinators {
    /// Average time in which members answer a read, in microseconds (rule Q2).
    read_latency_us: u64,
    /// Writes that other nodes have recently forwarded to this node, to detect duplicates.
    forwarded: ForwardDedup,
    pub(crate) rounds: Rounds,
    /// Writes that wait until a higher tick bound is synced, each with the batch that stores that bound.
    parked: VecDeque<(WriteSeq, Box<IncomingPut>)>,
}

impl Default for Coordinators {
    fn default() -> Self {
        Self {
            read_latency_us: 2_000,
            forwarded: ForwardDedup::default(),
            rounds: Rounds::default(),
            parked: VecDeque::new(),
        }
    }
}

/// What a coordinator may read and change while it handles one event.
pub(crate) struct CoordinatorStep<'a> {
    below: AntiEntropyStep<'a>,
    coordinators: &'a mut Coordinators,
    /// New coordinator operations, which start once the current input has been handled.
    pub(crate) spawned: Vec<Box<dyn Operation<CoordinatorLayer>>>,
}

impl<'a> CoordinatorStep<'a> {
    pub(crate) const fn new(below: AntiEntropyStep<'a>, coordinators: &'a mut Coordinators) -> Self {
        Self {
            below,
            coordinators,
            spawned: Vec::new(),
        }
    }

    /// Remembers a forwarded request, and returns whether this is its first delivery.
    pub(crate) fn is_new_forward(&mut self, by: NodeId, op: OpId) -> bool {
        self.coordinators.forwarded.is_new(by, op)
    }

    /// How many writes are waiting for a round on this node.
    pub(crate) const fn queued_writes(&self) -> usize {
        self.coordinators.rounds.waiting()
    }

    pub(crate) const fn anti_entropy_mut(&mut self) -> &mut AntiEntropyStep<'a> {
        &mut self.below
    }
}

impl<'a> Parts<'a> for CoordinatorStep<'a> {
    fn replica(&self) -> &ReplicaStep<'a> {
        self.below.replica()
    }

    fn replica_mut(&mut self) -> &mut ReplicaStep<'a> {
        self.below.replica_mut()
    }
}
