//! A proposer decides its writes, as in the core's `coordinators/round/decide.rs` (rules C3, C8).

use super::state::{Decisions, Phase, Proposal, Rows};
use super::{RoundsFault, RoundsModel, RoundsState, RoundsStep, Successors, Write};

impl RoundsModel {
    pub(super) fn propose(&self, mut state: RoundsState, ballot: u8, shown: [Rows; 2], batch: &[Write]) -> RoundsState {
        let (mut proposal, mut stored) = (self.inherited(&shown), Decisions::default());
        for rows in shown {
            proposal.record.merge(rows.record);
            stored.merge(rows.receipts);
        }
        let mut answers = Decisions::default();
        for write in batch {
            answers.merge(Decisions::of(*write, self.decide(&mut proposal, stored, *write)));
        }
        if self.is_planted(RoundsFault::RefusalWithoutAccept) && batch.iter().all(|write| answers.has(*write, false)) {
            state.observed.answers.merge(answers);
            state.enter(ballot, Phase::Ended);
        } else {
            state.enter(ballot, Phase::Accepting(proposal, answers));
        }
        state
    }

    /// What a proposal takes over from the rounds before it.
    fn inherited(&self, [first, second]: &[Rows; 2]) -> Proposal {
        let mut highest = first.register;
        highest.merge(second.register);
        let is_committed_by_all = first.register.committed == second.register.committed;
        match highest.unfinished {
            Some(unfinished) if !self.is_planted(RoundsFault::ProposalIgnored) => unfinished,
            _ if is_committed_by_all || self.is_planted(RoundsFault::ReceiptsDroppedEarly) => Proposal::default(),
            _ => Proposal {
                receipts: highest.receipts,
                ..Proposal::default()
            },
        }
    }

    /// Returns whether the write is applied, by this round or an earlier one.
    fn decide(&self, proposal: &mut Proposal, stored: Decisions, write: Write) -> bool {
        let found = proposal.record;
        let receipt = proposal.receipts.find(write).or(stored.find(write));
        if let Some(is_applied) = receipt.or(found.is_live(write).then_some(true)) {
            return is_applied;
        }
        let holds = write == Write::Delete || found.tick() == 0 || found.is_live(Write::Delete);
        if holds {
            proposal.record.put(write);
        }
        if holds || !self.is_planted(RoundsFault::RefusalWithoutReceipt) {
            proposal.receipts.merge(Decisions::of(write, holds));
        }
        holds
    }

    pub(super) fn count_accept(&self, state: &mut RoundsState, at: usize, ballot: u8) {
        let Phase::Accepting(proposal, answers) = state.phase(ballot) else {
            return;
        };
        state.homes[at].votes |= 1 << ballot;
        if state.count(|home| home.has_voted(ballot)) >= self.votes_needed() {
            state.enter(ballot, Phase::Chosen(proposal));
            state.observed.note_chosen(proposal.record, answers);
        }
    }

    pub(super) fn restart_proposer(&self, state: &RoundsState, ballot: u8, next: &mut Successors) {
        if self.is_planted(RoundsFault::BallotReused) {
            let mut after = *state;
            after.enter(ballot, Phase::Preparing(None));
            next.push((RoundsStep::RestartProposer { ballot }, after));
        }
    }
}
