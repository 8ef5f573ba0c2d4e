//! The last step of a round: the homes merge the chosen record, and the clients get their answers
//! (rule C3).
//!
//! **Invariant**: no client is told a decision before a majority has synced the commit. So a plain
//! get that follows the answer sees what the round saw, after a refusal too.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::coordinators::leave_hints::{LeaveHintsOp, MissedHomes, next_retry_us};
use crate::coordinators::round::decide::{Decision, Written};
use crate::coordinators::round::write::{Intent, RoundWrite};
use crate::coordinators::{CoordinatorLayer, CoordinatorStep};
use crate::replica::parts::Parts;
use crate::replica::step::{About, Step};
use crate::types::bucket::BucketSettings;
use crate::types::context::Context;
use crate::types::ids::NodeId;
use crate::types::invariant::invariant;
use crate::types::planted::Planted;
use crate::types::quorum::{Tally, Vote, majority};
use crate::types::response_times::DiskWork;
use crate::wire::fault::{unchanged, unknown, write_fault};
use crate::wire::message::{Message, OpId, Refusal};
use crate::wire::operation::{Operation, Progress};
use crate::wire::request::{Answer, PutOutcome, WriteFault};
use crate::wire::round_message::{Proposal, RoundId, RoundRequest};

/// How long a round's commit is resent to slow homes when no client waits for them, in milliseconds.
const STRAGGLE_MS: u64 = 5_000;

pub(super) struct CommitOp {
    id: OpId,
    commit: RoundRequest,
    about: About,
    /// The causal context of the record that the Paxos round has decided on.
    context: Context,
    siblings: u32,
    body_bytes: usize,
    unanswered: Vec<(RoundWrite, Decision)>,
    tally: Tally,
    refusal: Option<Refusal>,
    /// Tracks the homes that need hints. Set if the round has written to a sloppy bucket (rule H4).
    missed: Option<MissedHomes>,
    begun_us: u64,
    until_us: u64,
}

/// The bucket's settings, if the proposal continues a write for which no client waits here. That write needs its hints
/// now, because the round that acknowledges its retry has only its receipt (rules C8, H4). Returns `None` for a bucket
/// with a source, because only homes may take an import's write (rule M4).
fn settings_of_continued_write(
    step: &CoordinatorStep<'_>,
    round: &RoundId,
    proposal: &Proposal,
    decided: &[(RoundWrite, Decision)],
) -> Option<BucketSettings> {
    let mut applied = proposal.receipts.iter().filter(|receipt| receipt.outcome.is_ok());
    applied.find(|receipt| decided.iter().all(|(write, _)| write.receipt != receipt.request))?;
    let settings = step.buckets().registry().bucket_by_id(round.place.bucket)?.settings;
    (!settings.has_source()).then_some(settings)
}

impl CommitOp {
    /// Sends the commit now, so that it reaches each home before the key's next prepare.
    pub(super) fn spawn(
        step: &mut CoordinatorStep<'_>,
        round: RoundId,
        proposal: Proposal,
        decided: Vec<(RoundWrite, Decision)>,
        content_ms: u64,
    ) {
        let written = decided.iter().filter(|(_, decision)| decision.is_ok());
        let is_sloppy = (written.clone().map(|(write, _)| write.put.settings))
            .chain(settings_of_continued_write(step, &round, &proposal, &decided))
            .any(|settings| settings.sloppy && !settings.strict);
        let settings_version = written.filter_map(|(write, _)| write.shown_under()).max().unwrap_or(0);
        let op = Self {
            id: step.new_op(),
            about: About {
                settings_version,
                ..About::as_of(content_ms)
            },
            context: proposal.copy.record.context().clone(),
            siblings: proposal.copy.record.sibling_count() as u32,
            body_bytes: proposal.body_bytes(),
            unanswered: decided,
            tally: step.voters(&round.place, round.n),
            refusal: None,
            missed: is_sloppy.then(MissedHomes::default),
            begun_us: step.now().mono_us,
            until_us: step.now().after_ms(STRAGGLE_MS),
            commit: RoundRequest::Commit(round, proposal),
        };
        op.send(step);
        step.spawned.push(Box::new(op));
    }

    fn send(&self, step: &mut CoordinatorStep<'_>) {
        for home in self.tally.with(Vote::Asked) {
            step.acceptor_mut().ask_home(home, self.id, &self.commit, self.about);
        }
    }

    /// Leaves the chosen records as hints for the homes that miss the commit.
    fn leave_hints(&mut self, step: &mut CoordinatorStep<'_>) {
        if let (Some(missed), RoundRequest::Commit(round, proposal), Some(content_ms)) =
            (&mut self.missed, &self.commit, self.about.content_ms)
        {
            let missed = missed.take_new(step, &self.tally, self.begun_us, step.now().mono_us >= self.until_us);
            for copy in proposal.copies() {
                LeaveHintsOp::spawn(step, &round.place, copy, round.n, &missed, content_ms);
            }
        }
    }

    fn judge(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.leave_hints(step);
        for (write, decision) in core::mem::take(&mut self.unanswered) {
            match self.answer(step, &write, &decision) {
                Some(answer) => write.origin.answer(step, answer),
                None => self.unanswered.push((write, decision)),
            }
        }
        let deadline_us = self.unanswered.iter().map(|(write, _)| write.deadline_us).min();
        if deadline_us.is_none() && (self.tally.is_settled() || step.now().mono_us >= self.until_us) {
            return Progress::Done;
        }
        Progress::Until(next_retry_us(step, self.missed.as_ref()).min(deadline_us.unwrap_or(self.until_us)))
    }

    fn is_committed_by_majority(&self, step: &CoordinatorStep<'_>) -> bool {
        let RoundRequest::Commit(RoundId { place, n, .. }, _) = &self.commit else {
            return false;
        };
        step.layout()
            .has_quorum(&self.tally, place.partition, place.copies(*n), majority)
    }

    /// The client's answer for one write of the round, or `None` while more homes must confirm the commit.
    fn answer(&self, step: &CoordinatorStep<'_>, write: &RoundWrite, decision: &Decision) -> Option<Answer> {
        let tally = self.tally.needing(write.w(step.layout()));
        let (needed, synced) = (tally.needed() as u8, tally.yes() as u8);
        let (reached, is_late) = (tally.possible() as u8, step.now().mono_us >= write.deadline_us);
        let down = || self.tally.with(Vote::Down).collect();
        if reached < needed {
            return Some(unknown(self.refusal.map_or_else(
                || WriteFault::Unavailable {
                    needed,
                    reached,
                    down: down(),
                },
                write_fault,
            )));
        }
        if synced < needed && !step.is_planted(Planted::AnswerBeforeCommit) {
            return is_late.then_some(unknown(WriteFault::TimedOut { needed, synced }));
        }
        invariant!(
            step,
            self.is_committed_by_majority(step),
            "rule C3: no decision is told before a majority has synced its commit"
        );
        let Written { dot, version, context } = match decision {
            Ok(_) if step.now().mono_us < write.waits_for_all_us && !self.tally.is_settled() => return None,
            Ok(_) if write.intent == Intent::AbortUpload => return Some(Answer::UploadAborted),
            Ok(written) => written.clone(),
            Err(fault) => return Some(unchanged(fault.clone())),
        };
        Some(Answer::Put(PutOutcome {
            dot,
            version,
            context,
            etag: write.content.etag.clone(),
            siblings: self.siblings,
            coordinator: step.me(),
            preference_list: self.tally.homes().collect(),
            written: self.tally.with(Vote::Yes).collect(),
            pending: self.tally.with(Vote::Asked).collect(),
            down: down(),
            hinted: Vec::new(),
            clocks: self
                .tally
                .with(Vote::Yes)
                .map(|home| (home, self.context.clone()))
                .collect(),
        }))
    }
}

impl Operation<CoordinatorLayer> for CommitOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn straggling_bytes(&self) -> Option<usize> {
        self.unanswered.is_empty().then_some(self.body_bytes)
    }

    fn start(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.judge(step)
    }

    fn reply(&mut self, step: &mut CoordinatorStep<'_>, from: NodeId, message: Message) -> Progress {
        // Ignore the refusal of a home that is busy or is repairing its copy, so that the commit is resent to it.
        if let Message::RoundReply { result, .. } = message
            && !matches!(result, Err(Refusal::Overloaded | Refusal::Damaged | Refusal::Io))
        {
            if result.is_ok() {
                step.measure(DiskWork::RecordWrite, from, self.begun_us);
            }
            self.tally.set(from, if result.is_ok() { Vote::Yes } else { Vote::No });
            self.refusal = self.refusal.or(result
                .err()
                .filter(|refusal| !matches!(refusal, Refusal::Abstains | Refusal::NotHome)));
        }
        self.judge(step)
    }

    fn timer(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if self.missed.is_some() {
            let mut late = self.tally.asked();
            step.remove_queued(DiskWork::RecordWrite, &mut late, self.begun_us);
            step.note_unanswered(&late, self.begun_us);
        }
        self.send(step);
        self.judge(step)
    }

    fn layout_changed(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if let RoundRequest::Commit(round, _) = &self.commit {
            (self.id, self.tally) = (step.new_op(), step.voters(&round.place, round.n));
        }
        if let Some(missed) = &mut self.missed {
            missed.layout_changed(step);
        }
        self.timer(step)
    }

    fn peer_down(&mut self, step: &mut CoordinatorStep<'_>, node: NodeId) -> Progress {
        self.tally.set(node, Vote::Down);
        self.judge(step)
    }
}
