//! Overload protection: a node refuses requests when too many are in flight, and slows its
//! background work down before that.
//!
//! The limits are far above what any disk can finish before clients give up. They matter when a
//! disk hangs: everything that clients and members send then stays in memory, and an early refusal
//! is better than no answer.
//!
//! **Invariants.** A refused request has not begun, so its outcome is *nothing changed*. Below
//! [`BUSY_FROM`] operations this module has no effect.

use super::operations::AnyOperation;
use super::{Node, NodeDispatch};
use crate::origin::Origin;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::wire::fault::unchanged;
use crate::wire::request::{Answer, ClientRequest, ReadFault, WriteFault};

/// The most operations that a client or this node may be waiting for, beyond which requests are refused. Each holds a
/// record and bodies of up to 32 KiB, so together they take at most about 270 MiB.
const IN_FLIGHT_MAX: usize = 8_192;

/// With this many operations in flight, a node counts as busy and slows its background work down.
const BUSY_FROM: usize = 256;

/// A busy node makes the pauses of background work longer by this factor.
const PAUSE_FACTOR: u64 = 8;

/// A busy node stretches a pause of background work to at most this many microseconds, so that work never stops.
const PAUSE_US_MAX: u64 = 1_000_000;

/// How much work a node has accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct NodeLoad {
    /// How many operations a client or the node itself is waiting for.
    pub in_flight: usize,
    /// How many operations have answered their client, but still send to slow members.
    pub stragglers: usize,
    /// The bytes held by operations that have answered their client, but still send to slow members.
    pub straggling_bytes: usize,
    /// How many operations that still sent to slow members were ended early since the start, as there were too many.
    pub stragglers_given_up: u64,
    /// How many requests of clients and members were refused since the start, because too many were in flight.
    pub refused: u64,
    /// How many operations and requests are waiting for the disk to load their rows.
    pub waiting_for_rows: usize,
    /// When the oldest pending load of rows began, in monotonic microseconds.
    pub waiting_for_rows_since_us: Option<u64>,
}

impl Node {
    /// How much work this node has accepted.
    #[must_use]
    pub fn load(&self) -> NodeLoad {
        let stragglers = &self.operations.stragglers;
        NodeLoad {
            in_flight: self.operations.in_flight(),
            stragglers: stragglers.count(),
            straggling_bytes: stragglers.bytes(),
            stragglers_given_up: stragglers.given_up,
            waiting_for_rows_since_us: self.replica.loads().oldest_us(),
            waiting_for_rows: self.replica.loads().count(),
            refused: self.replica.disk().refused(),
        }
    }
}

impl NodeDispatch<'_> {
    /// Begins a request of a client or of a forwarding node, or refuses it if the node is
    /// overloaded.
    pub(super) fn begin_unless_overloaded(&mut self, origin: Origin, request: ClientRequest) {
        if !self.is_overloaded() {
            return self.step.coordinators_mut().begin(origin, request);
        }
        self.refuse(origin, &request);
    }

    /// Refuses a request because this node is overloaded.
    pub(super) fn refuse(&mut self, origin: Origin, request: &ClientRequest) {
        self.step.disk_mut().note_refused();
        let answer = if request.what.is_read() {
            Answer::ReadFailed(ReadFault::Overloaded)
        } else {
            unchanged(WriteFault::Overloaded)
        };
        origin.answer(&mut self.step, answer);
    }

    pub(super) fn is_overloaded(&self) -> bool {
        self.operations.in_flight() + self.step.coordinators().queued_writes() >= IN_FLIGHT_MAX
            || self.step.disk().is_far_behind()
    }

    /// When to wake an operation that asked for `wanted_us`. On a busy node, background work is woken later.
    pub(super) fn wake_time_us(&self, op: &AnyOperation, wanted_us: u64) -> u64 {
        // Move a past time into the future, or the operation would be woken again in this dispatch, without end.
        let now_us = self.step.now().mono_us;
        let wanted_us = wanted_us.max(now_us + 1);
        if !op.is_background() || self.operations.in_flight() < BUSY_FROM {
            return wanted_us;
        }
        let pause_us = wanted_us - now_us;
        let longer_us = pause_us.saturating_mul(PAUSE_FACTOR).min(PAUSE_US_MAX);
        now_us.saturating_add(longer_us.max(pause_us))
    }
}
