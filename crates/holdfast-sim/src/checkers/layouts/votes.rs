//! *No vote for a layout is taken back, and each phase follows a majority of synced votes of the right voters* (rules L2,
//! L4, W4).
//!
//! Two proposers seldom race, so a broken vote seldom gives an epoch two layouts. This checker judges the votes as the disks
//! store them, and derives the voters from the history of layouts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_core::layout::{Layout, LayoutStamp};
use holdfast_core::types::ids::{NodeId, Partition};
use holdfast_core::types::paxos::Ballot;
use holdfast_core::types::storage::{Space, WriteSeq};
use holdfast_core::wire::format::rows::decode;
use holdfast_core::wire::layout_message::{LayoutRequest, LayoutVote};
use holdfast_core::wire::message::OpId;

use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::trace_text;
use crate::truth::chosen::ChosenLayouts;
use crate::world::disk_history::{LAYOUT_VOTE_KEY, RowWrite};
use crate::world::{Process, World};

/// The key of a member's newest layout in [`Space::Meta`].
const LAYOUT_KEY: &[u8] = b"layout";

/// A vote, and the layout whose successor it chooses.
type StoredVote = (LayoutStamp, LayoutVote);

#[derive(Debug, Default)]
pub struct LayoutVotes {
    unsynced: Vec<(usize, WriteSeq, StoredVote)>,
    /// The members that have synced each promise, with the ballot that they had accepted then.
    promised: BTreeMap<(LayoutStamp, Ballot), BTreeMap<NodeId, Option<Ballot>>>,
    /// Each proposal, and the members that have synced its acceptance.
    accepted: BTreeMap<(LayoutStamp, Ballot), (Arc<Layout>, BTreeSet<NodeId>)>,
}

fn stored_vote(row: &[u8]) -> Option<StoredVote> {
    decode("vote", row).ok()
}

fn accepted_ballot(vote: &LayoutVote) -> Option<Ballot> {
    vote.accepted.as_ref().map(|(ballot, _)| *ballot)
}

impl LayoutVotes {
    fn note_synced(&mut self, voter: NodeId, (stamp, vote): StoredVote) {
        let (promises, accepted) = (
            self.promised.entry((stamp, vote.promised)).or_default(),
            accepted_ballot(&vote),
        );
        let earliest = promises.entry(voter).or_insert(accepted);
        *earliest = accepted.min(*earliest);
        if let Some((ballot, layout)) = vote.accepted {
            let (_, voters) = self
                .accepted
                .entry((stamp, ballot))
                .or_insert((layout, BTreeSet::new()));
            voters.insert(voter);
        }
    }
}

/// Whether `has_voted` holds for a majority of the members that served in the last settled layout, or of its three voters
/// beside a witness. Only the layout itself knows whom an operator has given up.
fn has_majority(chosen: &ChosenLayouts, layout: &Layout, has_voted: impl Fn(&NodeId) -> bool) -> bool {
    let earlier = chosen.since(LayoutStamp {
        epoch: 0,
        ..layout.stamp()
    });
    let settled = earlier
        .filter(|of| of.stamp() <= layout.stamp() && !of.is_joint())
        .last();
    let voters: Vec<NodeId> = match settled.filter(|_| !layout.gives_up() && layout.taken_over_from().is_empty()) {
        Some(settled) if settled.witness().is_some() => settled.preference_list(Partition(0)).take(3).collect(),
        Some(settled) => settled.serving().map(|member| member.id).collect(),
        None => layout.voters().collect(),
    };
    2 * voters.iter().filter(|voter| has_voted(voter)).count() > voters.len()
}

impl World {
    /// The vote on a disk from which a process starts has survived, and all others of the last process have not.
    pub(crate) fn note_stored_vote(&mut self, member: usize) {
        let (of, votes) = (&self.members[member], &mut self.rules.claims.layout_votes);
        votes.unsynced.retain(|(voter, ..)| *voter != member);
        if let Some(vote) = of
            .disk
            .store
            .synced_row(Space::Meta, LAYOUT_VOTE_KEY)
            .and_then(|row| stored_vote(row))
        {
            votes.note_synced(of.id, vote);
        }
    }

    pub(crate) fn note_synced_layout_votes(&mut self, member: usize) {
        let (of, votes) = (&self.members[member], &mut self.rules.claims.layout_votes);
        let is_synced =
            |(voter, seq, _): &(usize, WriteSeq, _)| *voter == member && *seq <= of.disk.store.last_synced();
        while let Some(at) = votes.unsynced.iter().position(is_synced) {
            let (_, _, vote) = votes.unsynced.remove(at);
            votes.note_synced(of.id, vote);
        }
    }

    /// Checks a vote that a member has just written.
    pub(crate) fn check_layout_vote(&mut self, monitor: &mut Monitor, member: usize, write: &RowWrite) {
        let Some((stamp, after)) = write.after.as_deref().and_then(stored_vote) else {
            return monitor.violated(
                self.now_us,
                Promise::LayoutVotesKept,
                format!("n{member} writes an unreadable vote"),
            );
        };
        let before = write
            .before
            .as_deref()
            .and_then(stored_vote)
            .filter(|(of, _)| *of == stamp);
        let before = before.map(|(_, vote)| vote).unwrap_or_default();
        let ballots = |vote: &LayoutVote| (vote.promised, accepted_ballot(vote));
        let is_acceptance = after.accepted != before.accepted;
        let keeps_word = after.promised >= before.promised
            && (!is_acceptance
                || accepted_ballot(&after) == Some(after.promised) && accepted_ballot(&before) < Some(after.promised));
        let found = (!keeps_word).then(|| {
            format!(
                "n{member} changes its vote from {:?} to {:?}",
                ballots(&before),
                ballots(&after)
            )
        });
        monitor.report(self.now_us, Promise::LayoutVotesKept, found);
        if is_acceptance {
            self.check_promises(monitor, stamp, after.promised);
        }
        if let Some((ballot, layout)) = &after.accepted {
            let found = self.rules.choices.check_proposal(*ballot, layout);
            monitor.judge(self.now_us, Promise::ProposalContinued, found);
        }
        self.rules
            .claims
            .layout_votes
            .unsynced
            .push((member, write.seq, (stamp, after)));
    }

    /// Notes a vote that reaches a proposer, whose own promise counts once it is synced.
    pub(crate) fn note_layout_promise(&mut self, proposer: usize, op: OpId, voter: NodeId, vote: &LayoutVote) {
        let (of, synced) = (&self.members[proposer], &self.rules.claims.layout_votes.promised);
        let Process::Up(node) = &of.process else { return };
        let layout = node.layout();
        let is_majority = |ballot, heard: &BTreeSet<NodeId>| {
            let has_own = (synced.get(&(layout.stamp(), ballot))).is_some_and(|voters| voters.contains_key(&of.id));
            layout.has_voter_majority(|voter| heard.contains(voter) || has_own && *voter == of.id)
        };
        (self.rules.choices).note_promise((proposer, op), (voter, vote), is_majority);
    }

    /// Checks that a vote which a member reports is synced, and hides no acceptance.
    pub(crate) fn check_reported_vote(
        &self,
        monitor: &mut Monitor,
        member: usize,
        stamp: LayoutStamp,
        vote: &LayoutVote,
    ) {
        let (id, votes) = (self.ids[member], &self.rules.claims.layout_votes);
        let promise = votes
            .promised
            .get(&(stamp, vote.promised))
            .and_then(|voters| voters.get(&id));
        let has_accepted = |ballot| {
            votes
                .accepted
                .get(&(stamp, ballot))
                .is_some_and(|(_, voters)| voters.contains(&id))
        };
        let is_true = promise.is_some_and(|earlier| *earlier <= accepted_ballot(vote))
            && accepted_ballot(vote).is_none_or(has_accepted);
        let found = (!is_true).then(|| {
            format!(
                "n{member} reports a vote for {:?} that its disk has not synced",
                vote.promised
            )
        });
        monitor.report(self.now_us, Promise::LayoutVotesKept, found);
    }

    /// Checks a request of a layout's proposer.
    pub(crate) fn check_proposer(&self, monitor: &mut Monitor, ask: &LayoutRequest, stamp: LayoutStamp) {
        match ask {
            LayoutRequest::Accept(ballot, _) => self.check_promises(monitor, stamp, *ballot),
            LayoutRequest::Adopt(layout) if layout.stamp() > self.layout.stamp() => {
                self.check_acceptances(monitor, &self.layout, layout)
            }
            _ => {}
        }
    }

    fn check_promises(&self, monitor: &mut Monitor, stamp: LayoutStamp, ballot: Ballot) {
        let promised = self.rules.claims.layout_votes.promised.get(&(stamp, ballot));
        let has_promised = |voter: &NodeId| promised.is_some_and(|voters| voters.contains_key(voter));
        let layout = monitor.layouts.since(stamp).next();
        let found = (!layout.is_some_and(|layout| has_majority(&monitor.layouts, layout, has_promised)))
            .then(|| format!("a layout is proposed with {ballot:?}, which only {promised:?} have promised"));
        monitor.report(self.now_us, Promise::VotersAgreed, found);
    }

    /// Checks that a majority of the voters of `before` has accepted the next layout under one ballot.
    pub(crate) fn check_acceptances(&self, monitor: &mut Monitor, before: &Layout, next: &Layout) {
        if next.era() != before.era() {
            return monitor.decline(Promise::VotersAgreed, "an operator has forced the layout");
        }
        let mut proposals = self
            .rules
            .claims
            .layout_votes
            .accepted
            .range((before.stamp(), Ballot::default())..);
        let is_chosen = proposals.any(|(_, (layout, voters))| {
            **layout == *next && has_majority(&monitor.layouts, before, |voter| voters.contains(voter))
        });
        let found =
            (!is_chosen).then(|| format!("no majority of the voters has accepted {}", trace_text::layout(next)));
        monitor.report(self.now_us, Promise::VotersAgreed, found);
    }

    /// Checks that a member has synced the layout that it has just adopted.
    pub(crate) fn check_layout_synced(&self, monitor: &mut Monitor, member: usize, adopted: &Layout) {
        let row = self.members[member].disk.store.synced_row(Space::Meta, LAYOUT_KEY);
        let synced = row.and_then(|row| decode::<Arc<Layout>>("layout", row).ok());
        let found = (synced.is_none_or(|synced| synced.stamp() < adopted.stamp()))
            .then(|| format!("n{member} adopts epoch {} before it has synced it", adopted.epoch()));
        monitor.report(self.now_us, Promise::EpochsNeverFall, found);
    }
}
