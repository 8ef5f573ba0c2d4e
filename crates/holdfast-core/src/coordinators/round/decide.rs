//! Builds a round's proposal from the promises of a majority (rules C2, C4, C8).
//!
//! **Invariant**: a proposal contains the accepted proposal with the highest ballot, and no other unfinished one. So
//! each chosen record continues the one that was chosen before it.

use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::coordinators::CoordinatorStep;
use crate::coordinators::round::versions::DraftVersions;
use crate::coordinators::round::write::{Intent, RoundWrite};
use crate::replica::step::Step;
use crate::types::condition::Unmet;
use crate::types::context::Context;
use crate::types::ids::{Dot, RequestId, Tick, VersionId};
use crate::types::invariant::invariant;
use crate::types::paxos::{Receipt, round_dot};
use crate::types::planted::Planted;
use crate::types::version::VersionQuestion;
use crate::wire::message::{ReadResult, RecordCopy};
use crate::wire::request::{PutValue, WriteFault};
use crate::wire::round_message::{AcceptorCopy, PrepareReply, Proposal};

/// A proposal that inherits this many receipts from earlier rounds accepts no new write, so that it stays small.
const INHERITED_MAX: usize = 128;

/// A Paxos proposal admits no further write once the bodies of its object versions have this many bytes.
const VERSIONS_BYTES_MAX: usize = 1 << 20;

/// The result that a write returns if the proposal is chosen.
pub(super) type Decision = Result<Written, WriteFault>;

#[derive(Clone)]
pub(super) struct Written {
    pub(super) dot: Dot,
    pub(super) version: VersionId,
    /// The causal context after the write.
    pub(super) context: Context,
}

/// The proposal of a round while the proposer is still adding writes to it.
pub(super) struct Draft {
    proposal: Proposal,
    /// Receipts that homes have stored for the requests of this round.
    stored: Vec<Receipt>,
    /// The timestamp that the round gives to new siblings, in Unix milliseconds.
    now_ms: u64,
    versions: DraftVersions,
    /// How many writes this draft of a proposal has decided.
    decided: usize,
}

impl Draft {
    /// Begins a draft from the merged promises. `own` is this node's copy, whose digest the prepare sent to the homes.
    pub(super) fn new(
        step: &CoordinatorStep<'_>,
        own: RecordCopy,
        promises: Vec<PrepareReply>,
        asked: VersionQuestion,
        now_ms: u64,
    ) -> Self {
        let mut versions = DraftVersions::new(asked, now_ms);
        let committed_by_all = promises.iter().map(|promise| promise.acceptor.state.committed).min();
        let chosen_tick = promises
            .iter()
            .map(|promise| promise.acceptor.state.committed_tick)
            .max();
        let last_accepted = promises.iter().map(|PrepareReply { acceptor, .. }| {
            let tick = (acceptor.unfinished.as_ref()).map(|proposal| proposal.copy.record.tick_max());
            (acceptor.state.accepted, Reverse(tick))
        });
        let accepted_tick = last_accepted.max().and_then(|(_, Reverse(tick))| tick);
        let (mut copy, mut highest, mut stored) = (own, AcceptorCopy::default(), Vec::new());
        for promise in promises {
            if let ReadResult::Copy(theirs) = promise.record {
                copy.merge(theirs);
            }
            if let Some((wall_ms, held)) = promise.versions {
                versions.add_promise(step, wall_ms, held);
            }
            highest.merge(promise.acceptor);
            stored.extend(promise.receipts);
        }
        let mut proposal = match highest
            .unfinished
            .filter(|_| !step.is_planted(Planted::ProposalLeftUnfinished))
        {
            Some(unfinished) => unfinished,
            // Omit the last round's receipts (stored request outcomes): a majority has them, so later rounds find them.
            None if committed_by_all == Some(highest.state.committed) => Proposal::default(),
            None if step.is_planted(Planted::ReceiptsOmittedEarly) => Proposal::default(),
            None => Proposal {
                receipts: highest.state.receipts,
                ..Proposal::default()
            },
        };
        proposal.copy.merge(copy);
        invariant!(
            step,
            Some(proposal.copy.record.tick_max()) >= chosen_tick,
            "rule C2: a proposal continues the last record that was chosen"
        );
        invariant!(
            step,
            Some(proposal.copy.record.tick_max()) >= accepted_tick,
            "rule C1: a proposal continues the accepted one with the highest ballot"
        );
        versions.inherit(&mut proposal);
        Self {
            proposal,
            stored,
            now_ms,
            versions,
            decided: 0,
        }
    }

    /// Whether this round can decide a write. If not, the write waits for the next one.
    pub(super) fn can_decide(&mut self, write: &RoundWrite) -> bool {
        self.proposal.receipts.len() < INHERITED_MAX + 2 * self.decided
            && (self.decided == 0 || self.versions.body_bytes() < VERSIONS_BYTES_MAX)
            && self.versions.suffice_for(write, &self.proposal.copy.record)
    }

    /// Whether a write needs a whole read that it has not had yet, or one that has expired (rules V8, G2).
    pub(super) fn awaits_whole_read(&self, step: &CoordinatorStep<'_>, write: &RoundWrite) -> bool {
        match &write.whole_read {
            Some(read) => step.is_outlived(read.begun_ms),
            None => self.receipt(write.receipt).is_none() && self.needs_whole_read(step, write),
        }
    }

    fn needs_whole_read(&self, step: &CoordinatorStep<'_>, write: &RoundWrite) -> bool {
        let null = &self.proposal.copy.record;
        write.is_first_null_lock(null) || self.versions.may_be_only_hinted(step, write, null)
    }

    /// Adds what a write's whole read has found to the proposal. Fails if the decision depends on what it may have missed.
    fn merge_whole_read(&mut self, step: &CoordinatorStep<'_>, write: &RoundWrite) -> Result<(), WriteFault> {
        let Some(read) = &write.whole_read else { return Ok(()) };
        if read.copy.record.version().is_null() {
            self.proposal.copy.merge(read.copy.clone());
        } else {
            self.versions.propose(read.copy.clone());
        }
        match &read.gap {
            Some(silent) if self.needs_whole_read(step, write) => Err(WriteFault::Unavailable {
                needed: 1,
                reached: 0,
                down: silent.clone(),
            }),
            _ => Ok(()),
        }
    }

    /// The query about versions that the homes must answer before this draft is proposed, or `None` if it needs none.
    pub(super) fn missing_versions(&self) -> Option<VersionQuestion> {
        self.versions.missing(self.decided > 0)
    }

    /// Decides one write of the round, on top of the writes that the draft has decided before.
    pub(super) fn decide(&mut self, step: &CoordinatorStep<'_>, write: &RoundWrite) -> Decision {
        self.decided += 1;
        let earlier = self
            .earlier_decision(write)
            .filter(|_| !step.is_planted(Planted::ReceiptsIgnored));
        let (dot, version) = earlier.unwrap_or_else(|| self.first_decision(step, write))?;
        for row in &write.uploads {
            if !self.proposal.uploads.contains(row) {
                self.proposal.uploads.push(row.clone());
            }
        }
        // Return the whole context only if no other sibling exists: a retrying client has not seen later writes.
        let record = &self.proposal.copy.record;
        let is_alone = version.is_null() && record.siblings().iter().all(|sibling| sibling.dot == dot);
        let mut context = if is_alone {
            record.context().clone()
        } else {
            Context::new()
        };
        context.add(dot);
        Ok(Written { dot, version, context })
    }

    fn receipt(&self, request: RequestId) -> Option<&Receipt> {
        self.proposal
            .receipts
            .iter()
            .chain(&self.stored)
            .find(|receipt| receipt.request == request)
    }

    /// The outcome of an earlier attempt at this write, taken from its receipt, or else from its live sibling.
    fn earlier_decision(&mut self, write: &RoundWrite) -> Option<Result<(Dot, VersionId), WriteFault>> {
        let (is_same, outcome) = if let Some(receipt) = self.receipt(write.receipt) {
            let written = |tick| (round_dot(tick), receipt.version.unwrap_or_default());
            (receipt.fingerprint == write.fingerprint, receipt.outcome.map(written))
        } else if !write.version.is_null() {
            (true, Ok((self.versions.earlier_attempt(write)?, write.version)))
        } else {
            let sibling = self
                .proposal
                .copy
                .record
                .find_request(write.request)
                .filter(|_| write.intent != Intent::AbortUpload)?;
            let (was, is) = (&sibling.content, &write.content);
            (
                (was.kind, was.size, &was.etag) == (is.kind, is.size, &is.etag),
                Ok((sibling.dot, VersionId::NULL)),
            )
        };
        Some(if is_same {
            outcome.map_err(WriteFault::Unmet)
        } else {
            Err(WriteFault::RequestIdReused)
        })
    }

    fn first_decision(
        &mut self,
        step: &CoordinatorStep<'_>,
        write: &RoundWrite,
    ) -> Result<(Dot, VersionId), WriteFault> {
        let is_closed = write
            .closing_receipt()
            .is_some_and(|upload| self.receipt(upload).is_some());
        if is_closed || write.intent == Intent::RepeatCompletion {
            return Err(WriteFault::NoSuchUpload);
        }
        if write.content.is_past_commit(self.now_ms) {
            return Err(WriteFault::CommitDeadlinePassed);
        }
        self.merge_whole_read(step, write)?;
        let highest = self.proposal.copy.record.tick_max().max(self.versions.highest());
        let tick = if write.put.is_by_import() {
            // An import needs no fresh tick, because a removal wins by its kind, and an amendment by its revision.
            Tick(1)
        } else {
            Tick::from_millis(self.now_ms).max(highest.max(write.put.settings.client_tick_floor()).next())
        };
        let outcome = self.apply(step, write, round_dot(tick));
        let is_named = !write.version.is_null() || matches!(write.put.value, PutValue::Amendment(_));
        // A refusal gets a receipt, too. Otherwise a late attempt at the same request could succeed
        // after the client has been told that it failed.
        let closing = write.closing_receipt().filter(|_| outcome.is_ok());
        for request in closing.into_iter().chain([write.receipt]) {
            self.proposal.receipts.push(Receipt {
                request,
                fingerprint: write.fingerprint,
                outcome: outcome.map(|dot| dot.tick),
                version: (is_named && outcome.is_ok()).then_some(write.version),
            });
        }
        outcome.map(|dot| (dot, write.version)).map_err(WriteFault::Unmet)
    }

    /// Applies a write to the proposal if its condition holds. Returns the dot of the write.
    fn apply(&mut self, step: &CoordinatorStep<'_>, write: &RoundWrite, dot: Dot) -> Result<Dot, Unmet> {
        let copy = &mut self.proposal.copy;
        if write.intent == Intent::AbortUpload {
            return Ok(dot);
        }
        match &write.put.value {
            PutValue::Amendment(amendment) => return self.versions.amend(step, write, amendment, copy).map(|()| dot),
            PutValue::Imported(imported) => {
                return self.versions.import_null(step, write, imported, copy).map(|()| dot);
            }
            PutValue::Removal {
                version,
                bypasses_governance,
                ..
            } if !version.is_null() => return self.versions.remove(step, write, *bypasses_governance, dot),
            _ => self.versions.check(step, write, &copy.record)?,
        }
        if !write.version.is_null() {
            return Ok(self.versions.put(step, write, dot));
        }
        self.versions.refuse_if_null_locked(write, &copy.record)?;
        let seen = copy.record.context().clone();
        copy.record.put(&seen, write.sibling(dot, self.now_ms));
        invariant!(
            step,
            copy.record.siblings().len() == 1 && copy.record.find(dot).is_some(),
            "rule C4: a round's write replaces every sibling that the round has seen"
        );
        invariant!(
            step,
            write.put.is_by_import() || dot.tick >= seen.tick_max().max(self.versions.highest()).next(),
            "rule C2: a round's dot lies above all that the round has seen"
        );
        copy.bodies.clear();
        copy.bodies
            .extend((!write.body.is_empty()).then(|| (dot, write.body.clone())));
        Ok(dot)
    }

    pub(super) fn into_proposal(mut self) -> Proposal {
        self.versions.add_to(&mut self.proposal);
        self.proposal
    }
}
