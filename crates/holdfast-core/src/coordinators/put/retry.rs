//! A write that was here before (rule D7). If its sibling is alive it is continued, if it has been
//! replaced it is settled. It is never written a second time where that could undo a later write.

use alloc::vec::Vec;
use bytes::Bytes;

use crate::coordinators::CoordinatorStep;
use crate::coordinators::put::{NotBegun, Phase, PutOp};
use crate::origin::Origin;
use crate::replica::parts::Parts;
use crate::replica::rows::copies::LocalCopy;
use crate::replica::serve::write::must_be_shown;
use crate::replica::step::Step;
use crate::types::context::Context;
use crate::types::ids::{Dot, Tick};
use crate::types::planted::Planted;
use crate::types::random::SeededRandom;
use crate::types::record::{Record, Sibling};
use crate::types::storage::Batch;
use crate::wire::LEVEL_OF_0_4;
use crate::wire::fault::timed_out_write;
use crate::wire::message::RecordCopy;
use crate::wire::operation::Progress;
use crate::wire::request::{WantedBodies, WriteFault};

impl PutOp {
    /// The nonce for the sibling's request id. Blind attempts share it if they stem from one forwarded request, and
    /// other attempts if they have the same causal context. Only attempts with equal nonces are deduplicated.
    /// A retry with another nonce may have overwritten newer siblings, so a merge must keep it.
    pub(super) fn attempts_nonce(&self, step: &CoordinatorStep<'_>) -> Option<u32> {
        let request = &self.request;
        let (receiver, received_ms) = match request.origin {
            Origin::Forwarded { by, received_ms, .. } => (by, received_ms),
            // No other home had a go-ahead for this request, so there is nothing to deduplicate.
            _ if request.is_blind && request.granted_up_to == Tick(0) => return None,
            _ => (step.me(), request.content_ms),
        };
        // Release 0.3.0 would neither recognise nor cover an attempt with a nonce.
        let mut coordinators = self.fan_out.tally.homes().chain([receiver]);
        let has_older = coordinators.any(|node| step.membership().is_known_to_lack(node, LEVEL_OF_0_4));
        // All attempts of these have the same dot, so their bytes must be the same, too.
        let has_fixed_dot = request.fixed_dot.is_some() || request.is_expiry;
        if has_older || has_fixed_dot || step.is_planted(Planted::RetryCoveredAsAttempt) {
            return None;
        }
        let mix = |hash: u64, number: u64| SeededRandom::new(hash ^ number).next();
        let hash = if request.is_blind {
            mix(0, receiver.0).wrapping_add(received_ms)
        } else {
            let entries = request.given.entries();
            entries
                .flat_map(|(actor, life, tick)| [actor.0, life.0, tick.0])
                .fold(0, mix)
        };
        Some(hash as u32)
    }

    /// Continues an earlier attempt: the same dot, W synced copies, and rule D4 as for any write.
    /// This node does not know what the first attempt had seen. If its sibling is alone, it has
    /// replaced all else that the copy covers, and a blind retry may claim that. If siblings are
    /// alive, the retry claims only its own dot and earlier attempts; the siblings then cause a
    /// second fan-out. To claim them, too, would leave an earlier acknowledged write beside this one,
    /// and perhaps above it.
    pub(super) fn carry_on(
        &mut self,
        step: &mut CoordinatorStep<'_>,
        copy: LocalCopy,
        earlier: &Sibling,
        context: Option<&Context>,
    ) -> Result<(), NotBegun> {
        self.refuse_another(step, earlier)?;
        let bodies = step
            .hints()
            .read_held_bodies(&self.place, &self.role, &copy.record, WantedBodies::All)
            .map_err(|_| NotBegun::Damaged)?;
        self.sibling.dot = earlier.dot;
        self.sibling.content = earlier.content.clone();
        self.sibling.body = bodies
            .iter()
            .find(|(dot, _)| *dot == self.sibling.dot)
            .map(|(_, body)| body.clone())
            .unwrap_or_default();
        let replaced = (copy.record.siblings().len() == 1).then(|| copy.record.context());
        self.own_context = context.or(replaced).cloned().unwrap_or_default();
        self.own_context.add(self.sibling.dot);
        let attempts = copy.record.context().attempts_known(earlier.request);
        self.own_context.cover_attempts(earlier.request, attempts);
        if must_be_shown(&copy.record, &self.own_context) {
            self.fan_out.beyond = Some(copy.record.context().clone());
        }
        self.note_own_highest(step).map_err(|_| NotBegun::Damaged)?;
        self.send_as_it_is(step, copy.record, bodies)
    }

    /// Writes a sibling that covers all earlier attempts: another home had a go-ahead and may have
    /// made siblings that this node has not seen.
    pub(super) fn write_above(
        &mut self,
        step: &mut CoordinatorStep<'_>,
        before: Option<LocalCopy>,
        earlier: &Sibling,
        context: Option<&Context>,
    ) -> Result<(), NotBegun> {
        self.refuse_another(step, earlier)?;
        let known = before.as_ref().map(|copy| copy.record.context().clone());
        // The earlier sibling's dot is left out: it would cover all earlier dots of its life.
        let mut own = context.cloned().or(known).unwrap_or_default();
        if step.is_planted(Planted::AttemptCoveredByDot) {
            own.add(earlier.dot);
        }
        self.write_own(step, before, own)
    }

    /// Refuses a request id that was used for another write.
    fn refuse_another(&self, step: &mut CoordinatorStep<'_>, earlier: &Sibling) -> Result<(), NotBegun> {
        let (was, is) = (&earlier.content, &self.sibling.content);
        if (was.kind, was.size, &was.etag) == (is.kind, is.size, &is.etag) {
            return Ok(());
        }
        self.refuse_reused(step)
    }

    pub(super) fn refuse_reused(&self, step: &mut CoordinatorStep<'_>) -> Result<(), NotBegun> {
        Err(self.request.refuse(step, WriteFault::RequestIdReused))
    }

    /// Settles a write that took effect and was then replaced by a client that had seen it. To
    /// write it again would undo the replacement (rule D7). W homes must have the replacement, so
    /// the answer is as durable as any. The client has seen nothing of what came later, so it gets
    /// no context that covers it.
    pub(super) fn settle(
        &mut self,
        step: &mut CoordinatorStep<'_>,
        copy: LocalCopy,
        context: Option<&Context>,
    ) -> Result<(), NotBegun> {
        // A lock fence also drops writes that no client has seen or replaced.
        self.refuse_if_fenced(step, &copy.record, &Context::new())?;
        let bodies = step
            .hints()
            .read_held_bodies(&self.place, &self.role, &copy.record, WantedBodies::All)
            .map_err(|_| NotBegun::Damaged)?;
        self.phase = Phase::Settling;
        self.own_context = context.cloned().unwrap_or_default();
        self.own_context.add(self.sibling.dot);
        self.send_as_it_is(step, copy.record, bodies)
    }

    /// Sends this node's copy as it is. The copy may not be synced yet, and counts once it is. Rows
    /// of the upload may be missing if the copy came by a repair.
    pub(super) fn send_as_it_is(
        &mut self,
        step: &mut CoordinatorStep<'_>,
        record: Record,
        bodies: Vec<(Dot, Bytes)>,
    ) -> Result<(), NotBegun> {
        let mut batch = Batch::default();
        step.rows_mut()
            .merge_multipart_rows(&self.request.multipart, &mut batch)
            .map_err(|_| NotBegun::Damaged)?;
        let seq = step.disk_mut().write_changes(batch);
        self.clocks = alloc::vec![(step.me(), record.context().clone())];
        self.copy = RecordCopy { record, bodies };
        self.wait_for_own(step, seq);
        Ok(())
    }

    /// [`PutOp::settle`] in the middle of a write: with a new count and a new id.
    pub(super) fn settle_now(&mut self, step: &mut CoordinatorStep<'_>, before: LocalCopy) -> Progress {
        self.begin_fan_out(step);
        let own = self.own_context.clone();
        if self.settle(step, before, Some(&own)).is_err() {
            return self.fail(step, WriteFault::Damaged);
        }
        self.count_anew(step);
        self.ask_first(step);
        self.judge(step)
    }

    /// Another client replaced this write while homes were asked. That was so long ago that another
    /// attempt may have been answered in between, so writing once more could undo what came later.
    /// If the replacement also covers what this write should have replaced, nothing is left to do.
    /// If not, the outcome is unknown.
    pub(super) fn replaced_meanwhile(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        let copy = match step.hints().read_held(&self.place, &self.role) {
            Ok(Some(copy)) => copy,
            // This stand-in has delivered its hint meanwhile. The homes know the outcome, this node
            // does not.
            Ok(None) => {
                return self.fail(step, timed_out_write(&self.fan_out.tally));
            }
            Err(_) => return self.fail(step, WriteFault::Damaged),
        };
        let beyond = self.fan_out.beyond.clone().unwrap_or_default();
        let alive = copy.record.siblings().iter().any(|sibling| beyond.covers(sibling.dot));
        // For a version with an id, the other attempt may rank below the versions that the homes reported to this one.
        if alive || !self.place.version.is_null() || !copy.record.context().includes(&beyond) {
            return self.fail(step, timed_out_write(&self.fan_out.tally));
        }
        self.settle_now(step, copy)
    }

    /// Homes hold siblings that the replacement has not seen. This write should have replaced them,
    /// and cannot tell whether the replacement will.
    pub(super) fn replacement_is_behind(&self) -> bool {
        let known = self.copy.record.context();
        self.fan_out
            .beyond
            .as_ref()
            .is_some_and(|beyond| !known.includes(beyond))
    }
}
