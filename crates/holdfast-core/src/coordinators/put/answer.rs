//! Builds and sends a put's answer to its client.

use crate::coordinators::CoordinatorStep;
use crate::coordinators::leave_hints::MissedHomes;
use crate::coordinators::put::ask::is_sloppy;
use crate::coordinators::put::{Phase, PutOp};
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::context::Context;
use crate::types::invariant::invariant;
use crate::types::quorum::Vote;
use crate::wire::fault::unknown;
use crate::wire::operation::Progress;
use crate::wire::request::{Answer, PutOutcome, WriteFault};

impl PutOp {
    pub(super) fn fail(&mut self, step: &mut CoordinatorStep<'_>, fault: WriteFault) -> Progress {
        if !self.is_answered() {
            self.answer(step, unknown(fault));
        }
        Progress::Done
    }

    /// Answers the client. Afterwards the put keeps running only to reach slow homes.
    pub(super) fn answer(&mut self, step: &mut CoordinatorStep<'_>, answer: Answer) {
        invariant!(step, !self.is_answered(), "rule D7: a write is answered once");
        self.phase = Phase::Answered;
        self.request.origin.answer(step, answer);
    }

    pub(super) fn answer_done(&mut self, step: &mut CoordinatorStep<'_>) {
        invariant!(
            step,
            step.layout().confirms_quorum(
                &self.fan_out.tally,
                self.place.partition,
                self.request.settings.copies()
            ),
            "rules Q1, L3, L4: a write is acknowledged by W nodes for the homes of the present layout"
        );
        invariant!(
            step,
            step.disk().is_synced(self.fan_out.dot_written_in),
            "rule Q1: the coordinator syncs its dot before it acknowledges"
        );
        invariant!(
            step,
            is_sloppy(&self.request.settings, &self.request.multipart) || self.fan_out.tally.is_met_by_homes(),
            "rules Q1, D9: only a put to a sloppy bucket counts stand-ins"
        );
        let outcome = PutOutcome {
            dot: self.sibling.dot,
            version: self.place.version,
            context: self.context_to_tell(),
            etag: self.sibling.content.etag.clone(),
            siblings: self.copy.record.sibling_count() as u32,
            coordinator: step.me(),
            preference_list: self.fan_out.tally.homes().collect(),
            written: self.fan_out.tally.with(Vote::Yes).collect(),
            pending: self.fan_out.tally.with(Vote::Asked).collect(),
            down: self.fan_out.tally.with(Vote::Down).collect(),
            hinted: self.fan_out.tally.stand_ins(Vote::Yes).collect(),
            clocks: self.clocks.clone(),
        };
        let mut counted = (outcome.written.iter()).chain(outcome.hinted.iter().map(|(_, node)| node));
        invariant!(
            step,
            counted.all(|node| self.clocks.iter().any(|(by, _)| by == node)),
            "rules Q1, D4: a node counts only once it has confirmed the last fan-out"
        );
        self.missed = self.request.settings.sloppy.then(MissedHomes::default);
        self.remember_answer(step);
        self.answer(step, Answer::Put(outcome));
    }

    /// The context that a put returns to its client. The put's dot covers all earlier dots of its life. So if another
    /// sibling is alive, or the put was overwritten, the client gets its own context back: it has not seen those
    /// writes.
    pub(super) fn context_to_tell(&self) -> Context {
        let has_seen_all = self.request.is_blind || !self.is_settling() && self.copy.record.sibling_count() <= 1;
        if has_seen_all {
            self.own_context.clone()
        } else {
            self.request.given.clone()
        }
    }
}
