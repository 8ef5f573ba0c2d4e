//! Go-aheads for forwarded writes (rule D7): a home begins such a write only while the forwarding node
//! still waits for it.
//!
//! A message can wait in a connection for as long as a partition lasts, and a process can be
//! frozen. Meanwhile the forwarding node has given the write to another home and has answered its
//! client, and the client has written something else. If the first home did the write then, it
//! would put an old value above a newer acknowledged one. So a home asks for a go-ahead before it
//! begins. The go-ahead ends by the home's clock before the forwarding node gives up by its own, so no
//! two clocks are compared.

use alloc::boxed::Box;

use crate::coordinators::forward::attempt::NEXT_HOME_MS;
use crate::coordinators::put::IncomingPut;
use crate::coordinators::{CoordinatorLayer, CoordinatorStep};
use crate::origin::Origin;
use crate::replica::step::Step;
use crate::types::ids::{NodeId, Tick};
use crate::types::planted::Planted;
use crate::wire::message::{Message, OpId};
use crate::wire::operation::{Operation, Progress};
use crate::wire::request::{ClientRequest, Request};

/// How long a go-ahead lasts from the moment it was requested, in milliseconds. It is shorter than the forwarding
/// node's timeout, because clocks may run at different speeds.
const GO_AHEAD_MS: u64 = NEXT_HOME_MS - NEXT_HOME_MS / 8;

/// Extra ticks that a go-ahead allows if ticks run ahead of the clock, because other writes may use some meanwhile.
const TICKS_ROOM: u64 = 1 << 16;

/// A forwarded write that waits for the forwarding node's go-ahead.
#[allow(
    clippy::large_enum_variant,
    reason = "nearly all that is claimed is requests, and the operation around them is in a box already"
)]
enum WaitingWork {
    /// A forwarded request that this node has not begun yet.
    Request(ClientRequest),
    /// The put that completes an upload. Reading its parts took so long that the first go-ahead no
    /// longer covers its tick.
    Completion(Box<IncomingPut>),
}

/// The operation that asks the forwarding node for a go-ahead, and begins the write once that is granted.
pub(crate) struct GoAheadOp {
    id: OpId,
    origin: Origin,
    work: Option<WaitingWork>,
    /// The highest tick that the requested go-ahead allows. A higher tick needs another go-ahead.
    up_to: Tick,
    /// When this node requested the go-ahead, in Unix milliseconds. A grant shows that the write is still wanted, so
    /// the write's age counts from this time, whatever the forwarding node's clock says (rule G2).
    asked_ms: u64,
    until_us: u64,
}

/// The highest tick that the clock can reach during a go-ahead.
pub(crate) fn go_ahead_tick_max(step: &CoordinatorStep<'_>) -> Tick {
    Tick::from_millis(step.now().wall_ms.saturating_add(GO_AHEAD_MS))
}

/// Raises the highest tick that a go-ahead will allow by a margin, because other writes may use ticks meanwhile.
pub(crate) const fn with_room(tick: Tick) -> Tick {
    Tick(tick.0.saturating_add(TICKS_ROOM))
}

impl GoAheadOp {
    /// Asks for a go-ahead, and begins the request once it is granted.
    pub(crate) fn spawn(step: &mut CoordinatorStep<'_>, origin: Origin, request: ClientRequest) {
        if step.is_planted(Planted::ClaimLeftOut) {
            return step.begin(origin.with_go_ahead(u64::MAX, Tick(u64::MAX)), request);
        }
        let up_to = go_ahead_tick_max(step);
        Self::ask(step, origin, up_to, WaitingWork::Request(request));
    }

    /// Asks for a go-ahead with higher ticks, because the key has seen ticks that are further ahead of
    /// this node's clock. Then the write starts from the beginning.
    pub(crate) fn spawn_renewal(step: &mut CoordinatorStep<'_>, incoming: IncomingPut, tick: Tick) {
        let origin = incoming.origin;
        let up_to = go_ahead_tick_max(step).max(with_room(tick));
        let work = if incoming.multipart.is_empty() {
            WaitingWork::Request(incoming.into_request())
        } else {
            WaitingWork::Completion(Box::new(incoming))
        };
        Self::ask(step, origin, up_to, work);
    }

    fn ask(step: &mut CoordinatorStep<'_>, origin: Origin, up_to: Tick, work: WaitingWork) {
        let op = Self {
            id: step.new_op(),
            origin,
            work: Some(work),
            up_to,
            asked_ms: step.now().wall_ms,
            until_us: step.now().after_ms(GO_AHEAD_MS),
        };
        step.spawned.push(Box::new(op));
    }

    /// Whether the go-ahead never expires. That is so for the completion of an upload, which may read ten thousand
    /// parts first. It is safe because a closed upload stays closed.
    fn has_no_time_limit(&self) -> bool {
        match &self.work {
            Some(WaitingWork::Request(request)) => matches!(request.what, Request::Upload(_)),
            Some(WaitingWork::Completion(_)) => true,
            None => false,
        }
    }
}

impl Operation<CoordinatorLayer> for GoAheadOp {
    fn id(&self) -> OpId {
        self.id
    }

    /// Whether this go-ahead starts a write. An upload's completion that renews its go-ahead has started earlier.
    fn begins_when_granted(&self) -> bool {
        matches!(self.work, Some(WaitingWork::Request(_)))
    }

    fn start(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.origin.request_go_ahead(step, self.id, self.up_to);
        Progress::Until(self.until_us)
    }

    fn reply(&mut self, step: &mut CoordinatorStep<'_>, from: NodeId, message: Message) -> Progress {
        if !self.origin.is_forwarded_by(from) || !matches!(message, Message::GoAheadGrant { .. }) {
            return Progress::Until(self.until_us);
        }
        let end_us = if self.has_no_time_limit() {
            u64::MAX
        } else {
            self.until_us
        };
        let origin = self.origin.with_go_ahead(end_us, self.up_to);
        if step.now().mono_us < self.until_us {
            match self.work.take() {
                Some(WaitingWork::Request(request)) => {
                    let content_ms = core::mem::replace(&mut step.io_mut().content_ms, self.asked_ms);
                    step.begin(origin, request);
                    step.io_mut().content_ms = content_ms;
                }
                Some(WaitingWork::Completion(incoming)) => step.begin_put(IncomingPut { origin, ..*incoming }),
                None => {}
            }
        }
        Progress::Done
    }

    /// Drops a write whose go-ahead was not granted in time. It has not begun, and nobody waits for its answer.
    fn timer(&mut self, _: &mut CoordinatorStep<'_>) -> Progress {
        Progress::Done
    }

    fn peer_down(&mut self, _: &mut CoordinatorStep<'_>, node: NodeId) -> Progress {
        if self.origin.is_forwarded_by(node) {
            Progress::Done
        } else {
            Progress::Until(self.until_us)
        }
    }
}
