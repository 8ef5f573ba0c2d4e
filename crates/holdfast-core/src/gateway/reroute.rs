//! Looks up the route of a request again when none of its nodes accepts it, because the members may have changed since
//! the route was cached. Also waits for the connection to a new home.

use crate::chord::Lookup;
use crate::gateway::request::{PendingRequest, RequestStage};
use crate::gateway::{CONNECT_WAIT_MS, GatewayDispatch, GatewayEffect};
use crate::types::ids::Position;
use crate::wire::message::OpId;
use crate::wire::request::{Answer, WriteError, WriteFault};

/// How often a request's route is looked up again. The first new route may come from a node with an old layout.
const REROUTES_MAX: u8 = 2;

impl GatewayDispatch<'_> {
    /// Evicts a request's route and looks it up again if it may have changed. Returns the request if it must fail.
    pub(super) fn reroute(&mut self, mut pending: PendingRequest, may_have_moved: bool) -> Option<PendingRequest> {
        if let Some(to) = pending.position {
            self.gateway.routes.forget(to);
        }
        let (RequestStage::Forwarding(attempt), true) =
            (&pending.stage, may_have_moved && pending.reroutes < REROUTES_MAX)
        else {
            return Some(pending);
        };
        pending.earlier = (attempt.asked() > 0, attempt.granted_up_to());
        pending.reroutes += 1;
        pending.sent_to.clear();
        pending.connect_until_us = self.now.after_ms(CONNECT_WAIT_MS).min(pending.deadline_us);
        pending.stage = RequestStage::Routing {
            lookup: Lookup::new(
                pending.position.unwrap_or(Position(0)),
                self.gateway.known_nodes.chord_peers(),
            ),
            asked: None,
        };
        let op = self.new_op();
        self.route(op, pending);
        None
    }

    /// Returns the last refusal to the client, unless the gateway is still connecting to a home. A node that is not a
    /// home, and sees no home down, refuses a write because it expects the gateway to ask a home.
    pub(super) fn fail_unless_connecting(&mut self, op: OpId, mut pending: PendingRequest, refusal: Answer) {
        let are_homes_up = matches!(
            &refusal,
            Answer::WriteFailed(WriteError { fault: WriteFault::Unavailable { down, .. }, .. }) if down.is_empty()
        );
        let until_us = pending.connect_until_us;
        if let RequestStage::Forwarding(attempt) = &mut pending.stage
            && are_homes_up
            && self.now.mono_us < until_us
            && attempt.candidates().any(|node| !self.gateway.known_nodes.is_up(node))
        {
            attempt.leave_current();
            return self.store_until(op, pending, until_us);
        }
        self.effects.push(GatewayEffect::Answer(pending.token, refusal));
    }
}
