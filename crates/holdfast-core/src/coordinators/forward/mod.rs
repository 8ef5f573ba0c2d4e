//! Forwards a write to a home of its key (rules Q1, D7). That happens if this node is not a home, if its copy is
//! damaged or its disk is full, or if the other home should run the key's rounds.
//!
//! A further home is tried only with the same request id and within the deadline, so that it recognises a write whose
//! answer was lost.

pub(crate) mod attempt;
pub(crate) mod dedup;

use alloc::collections::VecDeque;

use crate::coordinators::forward::attempt::ForwardAttempt;
use crate::coordinators::put::IncomingPut;
use crate::coordinators::{CoordinatorLayer, CoordinatorStep};
use crate::layout::LayoutStamp;
use crate::origin::Origin;
use crate::replica::parts::Parts;
use crate::replica::step::{About, Step};
use crate::stand_ins::may_stand_in;
use crate::types::ids::{NodeId, Tick};
use crate::wire::LEVEL_OF_0_6;
use crate::wire::fault::{unchanged, unknown};
use crate::wire::message::{Message, OpId};
use crate::wire::operation::{Operation, Progress};
use crate::wire::request::{Answer, ClientRequest, Request, StateChange, WriteError, WriteFault};

/// After trying every home this many times, the forwarding node coordinates the write as a stand-in, if allowed.
const LAPS_BEFORE_STANDING_IN: u32 = 2;

pub(crate) struct ForwardOp {
    id: OpId,
    origin: Origin,
    request: ClientRequest,
    /// When the client sent the write, in Unix milliseconds (rule G2).
    content_ms: u64,
    attempt: ForwardAttempt,
    /// Whether this node may coordinate the forwarded write itself if no home does.
    may_stand_in: bool,
    /// The stamp of the layout in which the key's homes were looked up.
    stamp: LayoutStamp,
}

impl ForwardOp {
    pub(crate) fn new(
        step: &mut CoordinatorStep<'_>,
        origin: Origin,
        request: ClientRequest,
        content_ms: u64,
        homes: impl IntoIterator<Item = NodeId>,
    ) -> Self {
        let me = step.me();
        let candidates: VecDeque<NodeId> = homes.into_iter().filter(|home| *home != me).collect();
        let deadline_us = step.now().after_ms(u64::from(request.deadline_ms));
        Self {
            id: step.new_op(),
            origin,
            attempt: ForwardAttempt::new(candidates, deadline_us),
            // Any node may coordinate a round. It does not vote in it unless it is a home.
            may_stand_in: may_stand_in(&request) || matches!(&request.what, Request::Put(put) if put.needs_round()),
            request,
            content_ms,
            stamp: step.layout().stamp(),
        }
    }

    /// Forbids this node to coordinate the write as a fallback, because its own copy of the key is damaged.
    pub(crate) const fn of_damaged(mut self) -> Self {
        self.may_stand_in = false;
        self
    }

    /// Lets this node coordinate a step of an upload if no other home begins it.
    pub(crate) const fn or_here(mut self) -> Self {
        self.may_stand_in = true;
        self
    }

    /// Records that earlier attempts, on this node too, may have begun the write with ticks up to `up_to`.
    pub(crate) fn after_earlier_attempts(mut self, may_have_begun: bool, up_to: Tick) -> Self {
        self.attempt = self.attempt.after_earlier_attempts(may_have_begun, up_to);
        self
    }

    /// Whether this node must leave the write to another home, however slow that home is (rule S4).
    fn defers_to_other_home(&self, step: &mut CoordinatorStep<'_>) -> bool {
        let Request::Put(put) = &self.request.what else {
            return false;
        };
        let place = step.buckets().place(&put.settings, &put.key);
        step.defers_to_other_home(self.origin, &place, put.settings.n)
    }

    fn try_next(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        let is_up = |home| step.is_up(home);
        let is_unresponsive = |home| step.is_unresponsive(home);
        let Some(home) = self.attempt.next(step.now(), is_up, is_unresponsive) else {
            return self.give_up(step);
        };
        // The home's request for a go-ahead cannot arrive before a round trip has passed (rule Z3).
        self.attempt.wait_longer_us(step.membership().links.far_us(home));
        // Each attempt gets a new operation id, so that a home can tell a retry from a duplicate message.
        if self.attempt.asked() > 1 {
            self.id = step.new_op();
        }
        let mut request = self.request.clone();
        let left_ms = self.left_ms(step);
        let passed_ms = step.now().wall_ms.saturating_sub(self.content_ms);
        request.deadline_ms = left_ms.saturating_add(u32::try_from(passed_ms).unwrap_or(u32::MAX));
        let about = About {
            request: request.request,
            deadline_ms: left_ms,
            settings_version: 0,
            content_ms: Some(self.content_ms),
        };
        let (op, granted_up_to) = (self.id, self.attempt.granted_up_to());
        step.send(
            home,
            Message::Forward {
                op,
                granted_up_to,
                request,
            },
            about,
        );
        self.wait()
    }

    /// Routes the write anew if its homes may have changed, and none of them can have begun it (rule L4).
    fn begins_again(&self, step: &mut CoordinatorStep<'_>) -> bool {
        let is_due = step.layout().stamp() != self.stamp
            && self.request.what.needs_go_ahead()
            && self.attempt.granted_up_to() == Tick(0);
        if is_due {
            let request = ClientRequest {
                deadline_ms: self.left_ms(step),
                ..self.request.clone()
            };
            step.begin(self.origin, request);
        }
        is_due
    }

    /// Handles a write for which no home is up: reroutes it, coordinates it as a stand-in if allowed, or fails it.
    fn give_up(&self, step: &mut CoordinatorStep<'_>) -> Progress {
        if self.begins_again(step) {
            return Progress::Done;
        }
        let may_have_begun = self.attempt.asked() > 0;
        if self.may_stand_in {
            return self.stand_in(step, may_have_begun);
        }
        let fault = WriteFault::Unavailable {
            needed: 1,
            reached: 0,
            down: self.attempt.candidates().collect(),
        };
        self.fail(step, may_have_begun, fault)
    }

    fn fail(&self, step: &mut CoordinatorStep<'_>, may_have_begun: bool, fault: WriteFault) -> Progress {
        let answer = if may_have_begun {
            unknown(fault)
        } else {
            unchanged(fault)
        };
        self.origin.answer(step, answer);
        Progress::Done
    }

    const fn wait(&self) -> Progress {
        Progress::Until(self.attempt.until_us())
    }

    fn left_ms(&self, step: &CoordinatorStep<'_>) -> u32 {
        (self.attempt.deadline_us().saturating_sub(step.now().mono_us) / 1000) as u32
    }

    /// Coordinates the write on this node, under the same request id, because no home has accepted it.
    fn stand_in(&self, step: &mut CoordinatorStep<'_>, may_have_begun: bool) -> Progress {
        let mut request = self.request.clone();
        request.deadline_ms = self.left_ms(step);
        if matches!(request.what, Request::Upload(_)) {
            if self.attempt.granted_up_to() != Tick(0) {
                return self.fail(step, true, WriteFault::TimedOut { needed: 1, synced: 0 });
            }
            step.begin_upload(self.origin, request);
        } else if let Some(incoming) = IncomingPut::of(self.origin, request, self.content_ms) {
            step.begin_put(IncomingPut {
                may_have_begun,
                granted_up_to: self.attempt.granted_up_to(),
                was_refused: self.attempt.was_refused(),
                ..incoming
            });
        }
        Progress::Done
    }
}

impl Operation<CoordinatorLayer> for ForwardOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn start(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.try_next(step)
    }

    fn reply(&mut self, step: &mut CoordinatorStep<'_>, from: NodeId, message: Message) -> Progress {
        let Message::ForwardReply { answer, .. } = message else {
            return self.wait();
        };
        let Answer::WriteFailed(WriteError {
            state: StateChange::Unchanged,
            fault,
        }) = answer
        else {
            self.origin.answer(step, answer);
            return Progress::Done;
        };
        self.attempt.refused();
        // An earlier home that never answered may have begun the write, unless a round has ruled that out (rule C8).
        let may_have_begun = self.attempt.asked() > self.attempt.refusals() && !matches!(fault, WriteFault::Unmet(_));
        // A home of release 0.5.0 calls an upload closed if its own copy lacks the object.
        let is_doubtful = fault == WriteFault::NoSuchUpload && !step.membership().is_known_to_have(from, LEVEL_OF_0_6);
        let is_up = |node| step.is_up(node);
        if !is_doubtful && (self.attempt).is_final_refusal(step.now(), &self.request.what, &fault, is_up) {
            return self.fail(step, may_have_begun, fault);
        }
        // No layout reopens an upload, so the homes that have found it closed are not asked again.
        if fault != WriteFault::NoSuchUpload && self.begins_again(step) {
            return Progress::Done;
        }
        if self.attempt.has_untried() && self.attempt.candidates().any(|home| step.is_up(home)) {
            return self.try_next(step);
        }
        if self.may_stand_in && fault.may_be_cured() {
            return self.stand_in(step, may_have_begun);
        }
        self.fail(step, may_have_begun, fault)
    }

    fn go_ahead_requested(
        &mut self,
        step: &mut CoordinatorStep<'_>,
        by: NodeId,
        go_ahead: OpId,
        up_to: Tick,
    ) -> Progress {
        if self.attempt.go_ahead_requested(step.now(), by, up_to) {
            step.send(by, Message::GoAheadGrant { op: go_ahead, up_to }, About::default());
            self.origin.renew_go_ahead(step, self.id);
        }
        self.wait()
    }

    fn timer(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if step.now().mono_us >= self.attempt.deadline_us() {
            return self.fail(step, true, WriteFault::TimedOut { needed: 1, synced: 0 });
        }
        if let Some(home) = self.attempt.home_without_go_ahead() {
            step.note_unanswered(&[home], self.attempt.asked_us());
        }
        if self.attempt.has_tried_all(LAPS_BEFORE_STANDING_IN) && self.may_stand_in && !self.defers_to_other_home(step)
        {
            return self.stand_in(step, true);
        }
        self.try_next(step)
    }

    fn peer_down(&mut self, step: &mut CoordinatorStep<'_>, node: NodeId) -> Progress {
        if self.attempt.has_lost_home(step.now(), node) {
            return self.try_next(step);
        }
        self.wait()
    }
}
