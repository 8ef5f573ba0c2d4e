//! Handles the retry of a put (rule D7). A put whose sibling is alive is continued. A put that has been overwritten is
//! only confirmed (*settled*), and never written again where that could undo a later write.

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
            // A blind write that no other home may have begun has no duplicate attempts, and so needs no nonce.
            _ if request.is_blind && request.granted_up_to == Tick(0) => return None,
            _ => (step.me(), request.content_ms),
        };
        // Use no nonce if the dot is fixed: all attempts then have the same dot, so their bytes must be equal too.
        let has_fixed_dot = request.fixed_dot.is_some() || request.is_expiry;
        if has_fixed_dot || step.is_planted(Planted::RetryCoveredAsAttempt) {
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

    /// Continues an earlier attempt at the put under the same dot, with W synced copies and rule D4 as usual.
    ///
    /// This node does not know the first attempt's context. If that attempt's sibling is alone, it has replaced all
    /// that the copy covers, so a blind retry adopts the copy's context. Otherwise the retry covers only its own dot
    /// and earlier attempts, and the other siblings cause a second fan-out. Covering those too would leave an earlier
    /// acknowledged write as a sibling, perhaps ranked above this put.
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
        // Leave the earlier attempt's dot out of the context, because it would cover all earlier dots of its life.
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

    /// Confirms the retry of a write that took effect and was then overwritten, without writing it again, which would
    /// undo the overwrite (rule D7). The answer waits until W homes have the newer record, so it is as durable as any.
    /// The client has not seen the later writes, so the context that it gets does not cover them.
    pub(super) fn settle(
        &mut self,
        step: &mut CoordinatorStep<'_>,
        copy: LocalCopy,
        context: Option<&Context>,
    ) -> Result<(), NotBegun> {
        // Check the object lock's fence before confirming the retry: the fence also drops writes that nobody overwrote.
        self.refuse_if_fenced(step, &copy.record, &Context::new())?;
        if !copy.record.context().covers(self.sibling.dot) {
            // This copy began after the one with the write had left, as a hint does in a handoff. It has not replaced the
            // write, so storing it W times would prove nothing, and the outcome is unknown.
            self.fail(step, WriteFault::TimedOut { needed: 1, synced: 0 });
            return Err(NotBegun::Answered);
        }
        let bodies = step
            .hints()
            .read_held_bodies(&self.place, &self.role, &copy.record, WantedBodies::All)
            .map_err(|_| NotBegun::Damaged)?;
        self.phase = Phase::Settling;
        self.own_context = context.cloned().unwrap_or_default();
        self.own_context.add(self.sibling.dot);
        self.send_as_it_is(step, copy.record, bodies)
    }

    /// Prepares a fan-out of this node's unchanged copy, which counts towards W once it is synced. Also writes the
    /// upload's rows, which may be missing if the copy came from a repair.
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

    /// Switches a running put to [`PutOp::settle`], with a new tally and a new operation id.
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

    /// Handles a put that another client overwrote during its fan-out. The put is old enough that another attempt may
    /// have been answered, so a second fan-out could undo later writes. The put succeeds if the newer record covers all
    /// that the put should have replaced. Otherwise its outcome is unknown.
    pub(super) fn replaced_meanwhile(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        let copy = match step.hints().read_held(&self.place, &self.role) {
            Ok(Some(copy)) => copy,
            // The outcome is unknown here, because this node is a stand-in and has handed off its hint meanwhile.
            Ok(None) => {
                return self.fail(step, timed_out_write(&self.fan_out.tally));
            }
            Err(_) => return self.fail(step, WriteFault::Damaged),
        };
        let beyond = self.fan_out.beyond.clone().unwrap_or_default();
        let alive = copy.record.siblings().iter().any(|sibling| beyond.covers(sibling.dot));
        // Fail an overwritten put of a version id: its other attempt may rank below versions that homes have reported.
        if alive || !self.place.version.is_null() || !copy.record.context().includes(&beyond) {
            return self.fail(step, timed_out_write(&self.fan_out.tally));
        }
        self.settle_now(step, copy)
    }

    /// Whether homes hold siblings that the write which overwrote this put has not seen. This put should have replaced
    /// those siblings, so it cannot report success.
    pub(super) fn replacement_is_behind(&self) -> bool {
        let known = self.copy.record.context();
        self.fan_out
            .beyond
            .as_ref()
            .is_some_and(|beyond| !known.includes(beyond))
    }
}
