//! *A proposer of a layout continues the highest proposal that a voter has reported to it* (rule L2).
//!
//! A proposer that ignores such a report gives an epoch two layouts only if that proposal was chosen and not yet adopted. So
//! this checker judges the proposal itself.
//!
//! A proposal is made when a majority has promised. It may be sent much later, because it goes only to voters that are up, so
//! the promises that arrive after the majority do not count.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_core::layout::Layout;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::paxos::Ballot;
use holdfast_core::wire::layout_message::LayoutVote;
use holdfast_core::wire::message::OpId;

use crate::judgements::Judgement;
use crate::judgements::Unjudged::NoCase;
use crate::trace_text;

/// The messages of all choices of layouts. No ballot is issued twice, so ballots tell the choices apart.
#[derive(Default, Debug)]
pub struct Choices {
    /// The ballot of each prepare phase, by proposer and operation.
    prepared: BTreeMap<(usize, OpId), Ballot>,
    /// The voters whose promises each ballot has got before its proposal, with the ballots that they had accepted.
    promises: BTreeMap<Ballot, BTreeMap<NodeId, Option<Ballot>>>,
    proposed: BTreeMap<Ballot, Arc<Layout>>,
}

impl Choices {
    pub fn note_prepare(&mut self, proposer: usize, op: OpId, ballot: Ballot) {
        self.prepared.insert((proposer, op), ballot);
    }

    /// Notes a vote that reaches a proposer. `is_majority` tells whether these voters, together with the proposer's own
    /// promise, complete the prepare phase of a ballot.
    pub fn note_promise(
        &mut self,
        (proposer, op): (usize, OpId),
        (voter, vote): (NodeId, &LayoutVote),
        is_majority: impl Fn(Ballot, &BTreeSet<NodeId>) -> bool,
    ) {
        let Some(ballot) = self.prepared.get(&(proposer, op)) else {
            return;
        };
        let promises = self.promises.entry(*ballot).or_default();
        if !is_majority(*ballot, &promises.keys().copied().collect()) {
            let highest = promises.entry(voter).or_default();
            *highest = vote.accepted.as_ref().map(|(accepted, _)| *accepted).max(*highest);
        }
    }

    /// Checks a proposal when it is first sent or accepted. The proposer's own vote is no message, and may have a still
    /// higher ballot.
    pub fn check_proposal(&mut self, ballot: Ballot, layout: &Arc<Layout>) -> Judgement {
        if self.proposed.insert(ballot, layout.clone()).is_some() {
            return Err(NoCase);
        }
        let promises = self.promises.get(&ballot).ok_or(NoCase)?;
        let highest = promises.values().flatten().copied().max();
        let reported = highest.filter(|reported| *reported < ballot).ok_or(NoCase)?;
        let mut candidates = self.proposed.range(reported..ballot);
        Ok((!candidates.any(|(_, earlier)| earlier == layout)).then(|| {
            format!(
                "{} is proposed, although a voter has accepted another",
                trace_text::layout(layout)
            )
        }))
    }
}
