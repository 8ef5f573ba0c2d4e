//! *A proposer of a layout continues the highest proposal that a voter has reported to it* (rule L2).
//!
//! A proposer that ignores such a report gives an epoch two layouts only if that proposal was chosen and not yet adopted. So
//! this checker judges the proposal itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_core::layout::Layout;
use holdfast_core::types::paxos::Ballot;
use holdfast_core::wire::message::OpId;

use crate::judgements::Judgement;
use crate::judgements::Unjudged::{Declined, NoCase};
use crate::trace_text;

/// The messages of all choices of layouts. No ballot is issued twice, so ballots tell the choices apart.
#[derive(Default, Debug)]
pub struct Choices {
    /// The ballot of each prepare phase, by proposer and operation.
    prepared: BTreeMap<(usize, OpId), Ballot>,
    /// The highest accepted ballot that the promises for each ballot have reported.
    reported: BTreeMap<Ballot, Ballot>,
    proposed: BTreeMap<Ballot, Arc<Layout>>,
}

impl Choices {
    pub fn note_prepare(&mut self, proposer: usize, op: OpId, ballot: Ballot) {
        self.prepared.insert((proposer, op), ballot);
    }

    pub fn note_promise(&mut self, proposer: usize, op: OpId, (accepted, layout): &(Ballot, Arc<Layout>)) {
        self.proposed.insert(*accepted, layout.clone());
        if let Some(ballot) = self.prepared.get(&(proposer, op)) {
            let highest = self.reported.entry(*ballot).or_default();
            *highest = (*accepted).max(*highest);
        }
    }

    /// Checks the first message with a proposal. The proposer's own vote is no message, and may have a still higher ballot.
    pub fn check_proposal(&mut self, proposer: usize, ballot: Ballot, layout: &Arc<Layout>) -> Judgement {
        if self.proposed.insert(ballot, layout.clone()).is_some() {
            return Err(NoCase);
        }
        let reported = *self
            .reported
            .get(&ballot)
            .filter(|reported| **reported < ballot)
            .ok_or(NoCase)?;
        // The proposer may have sent an earlier proposal only to itself.
        let is_unseen = |own: &Ballot| (reported..ballot).contains(own) && !self.proposed.contains_key(own);
        if self
            .prepared
            .iter()
            .any(|((of, _), own)| *of == proposer && is_unseen(own))
        {
            return Err(Declined(
                "the proposer may have sent an earlier proposal only to itself",
            ));
        }
        let mut candidates = self.proposed.range(reported..ballot);
        Ok((!candidates.any(|(_, earlier)| earlier == layout)).then(|| {
            format!(
                "{} is proposed, although a voter has accepted another",
                trace_text::layout(layout)
            )
        }))
    }
}
