//! *A home never takes back a vote, and each phase of a round follows a majority of synced votes* (rules C1, C3, C8).
//!
//! A broken vote changes a chosen value only if two rounds race at that moment, which is rare. So this checker judges
//! the votes themselves, as the disks store them.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::layout::{Layout, LayoutStamp};
use holdfast_core::types::bucket::Copies;
use holdfast_core::types::ids::{NodeId, RequestId};
use holdfast_core::types::paxos::{AcceptorState, Ballot};
use holdfast_core::types::place::Place;
use holdfast_core::wire::round_message::{Proposal, RoundId, RoundRequest};

use crate::judgements::Judgement;
use crate::judgements::Unjudged::{Declined, NoCase};
use crate::observation::VoteChange;

impl VoteChange {
    /// The key and its number of homes, if this write replaces a damaged register.
    #[must_use]
    pub fn repair(&self) -> Option<(Place, u8)> {
        let (place, _) = self.was_damaged.then(|| Place::parse(&self.key))??;
        Some((place, self.after.n))
    }

    /// Checks that none of the three ballots falls.
    pub fn check(&self, member: usize) -> Judgement {
        let ballots = |state: &AcceptorState| [state.promised, state.accepted, state.committed];
        let unjudged = if self.was_damaged {
            Declined("the register was damaged")
        } else {
            NoCase
        };
        let (before, after) = (ballots(self.before.as_ref().ok_or(unjudged)?), ballots(&self.after));
        Ok(before.iter().zip(&after).any(|(old, new)| new < old).then(|| {
            let key = Place::parse(&self.key).map(|(place, _)| place.key);
            format!("n{member} lowered its ballots of {key:?} from {before:?} to {after:?}")
        }))
    }
}

#[derive(Default, Debug)]
struct RoundVotes {
    promised: BTreeSet<NodeId>,
    accepted: BTreeSet<NodeId>,
    /// The layout in which the round's coordinator has sent its proposal.
    proposed_in: Option<LayoutStamp>,
}

/// The votes that each disk has ever synced, by row key and ballot.
#[derive(Default, Debug)]
pub struct SyncedVotes {
    rounds: BTreeMap<(Vec<u8>, Ballot), RoundVotes>,
    /// The requests whose receipts a commit has stored, by row key and ballot.
    committed: BTreeMap<(Vec<u8>, Ballot), Vec<RequestId>>,
    /// The homes that have synced the receipt of each request.
    receipts: BTreeMap<RequestId, BTreeSet<NodeId>>,
    /// The row key and the lowest ballot whose commit has stored the receipt of each request.
    decided_in: BTreeMap<RequestId, (Vec<u8>, Ballot)>,
    /// The highest commit that each home has synced, by row key.
    last_commits: BTreeMap<Vec<u8>, BTreeMap<NodeId, Ballot>>,
}

impl SyncedVotes {
    pub fn note(&mut self, home: NodeId, VoteChange { key, after, .. }: VoteChange) {
        let requests = Vec::from_iter(after.receipts.iter().map(|receipt| receipt.request));
        for request in &requests {
            self.receipts.entry(*request).or_default().insert(home);
            let (_, first) = self
                .decided_in
                .entry(*request)
                .or_insert((key.clone(), after.committed));
            *first = after.committed.min(*first);
        }
        let last = self
            .last_commits
            .entry(key.clone())
            .or_default()
            .entry(home)
            .or_default();
        *last = after.committed.max(*last);
        self.committed.insert((key.clone(), after.committed), requests);
        let promised = self.rounds.entry((key.clone(), after.promised)).or_default();
        promised.promised.insert(home);
        self.rounds
            .entry((key, after.accepted))
            .or_default()
            .accepted
            .insert(home);
    }

    /// Checks that so many homes have synced the commit that decided a request, or a later one (rule C3).
    pub fn check_answer(&self, request: RequestId, needed: usize) -> Judgement {
        let (key, ballot) = self
            .decided_in
            .get(&request)
            .ok_or(Declined("no disk has synced a receipt of the round"))?;
        let synced = self.last_commits[key].values().filter(|last| *last >= ballot).count();
        Ok((synced < needed)
            .then(|| format!("{request} asks for {needed} homes, but is answered with {synced} commits")))
    }

    /// Checks that a proposal drops the receipts of the last commit only if a majority has stored them (rule C8).
    pub fn check_receipts(&self, layout: &Layout, round: &RoundId, proposal: &Proposal) -> Judgement {
        let key = round.place.row_key();
        let (_, last) = (self
            .committed
            .range((key.clone(), Ballot::default())..(key, round.ballot)))
        .next_back()
        .ok_or(NoCase)?;
        let homes = layout.old_homes(round.place.partition, Copies::of(round.place.bucket, round.n));
        let majority = homes.count() / 2 + 1;
        let is_carried = |request: &RequestId| proposal.receipts.iter().any(|receipt| receipt.request == *request);
        let dropped = (last.iter()).find(|request| !is_carried(request) && self.receipts[request].len() < majority);
        Ok(dropped.map(|dropped| {
            format!(
                "the round {:?} drops the receipt of {dropped}, which no majority has",
                round.ballot
            )
        }))
    }

    /// Checks a request that a coordinator sends while it has this layout.
    pub fn check_request(&mut self, layout: &Layout, request: &RoundRequest) -> Judgement {
        let (RoundRequest::Accept(round, _) | RoundRequest::Commit(round, _)) = request else {
            return Err(NoCase);
        };
        let votes = self.rounds.entry((round.place.row_key(), round.ballot)).or_default();
        let (what, voters) = if matches!(request, RoundRequest::Accept(..)) {
            votes.proposed_in.get_or_insert(layout.stamp());
            ("promised", &votes.promised)
        } else {
            ("accepted", &votes.accepted)
        };
        // A commit may be repeated in a later layout, whose homes never voted in that round.
        if votes.proposed_in != Some(layout.stamp()) {
            return Err(Declined("the proposal was not seen in this layout"));
        }
        Ok((!is_majority(layout, round, voters)).then(|| {
            let RoundId { place, ballot, .. } = round;
            format!(
                "the round {ballot:?} of {:?} goes on, but only {voters:?} have {what} it",
                place.key
            )
        }))
    }
}

/// A joint layout needs a majority of both sets of homes (rule L3), unless an operator has given up the old homes.
fn is_majority(layout: &Layout, round: &RoundId, voters: &BTreeSet<NodeId>) -> bool {
    let (partition, copies) = (round.place.partition, Copies::of(round.place.bucket, round.n));
    let has_majority = |homes: &[NodeId]| 2 * homes.iter().filter(|home| voters.contains(home)).count() > homes.len();
    has_majority(layout.new_homes(partition, copies))
        && (layout.gives_up() || has_majority(&Vec::from_iter(layout.old_homes(partition, copies))))
}
