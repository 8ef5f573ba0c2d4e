//! Chooses the next layout by one run of Paxos among the voters of the present layout (rule L2).
//!
//! **Invariant**: a ballot's votes expire after `vote_life_ms`. A member that has lost its disk waits that long before
//! it votes again.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;

use crate::layout::{Layout, LayoutChange, LayoutRefusal, LayoutStamp, MemberRole};
use crate::layout_change::{LayoutLayer, LayoutStep};
use crate::replica::parts::Parts;
use crate::replica::serve::layout::ask_about_layout;
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::invariant::invariant;
use crate::types::member::facts::Trust;
use crate::types::paxos::Ballot;
use crate::types::planted::Planted;
use crate::types::random::SeededRandom;
use crate::wire::effect::{ClientToken, Effect};
use crate::wire::layout_message::{LayoutReply, LayoutRequest};
use crate::wire::message::{Message, OpId};
use crate::wire::operation::{Operation, Progress, RESEND_MS};

/// The timeout for choosing the next layout by Paxos, in microseconds.
const CHOOSE_US: u64 = 15_000_000;
/// A voter that has accepted a layout finishes the vote itself after this many microseconds, in case the proposer died.
const FINISH_AFTER_US: u64 = 3_000_000;
/// How long a vote that adds a spare waits for it to start, in microseconds. Its start-up wait is shorter (rule S1).
const STARTING_WAIT_US: u64 = 7_000_000;
/// The interval for polling whether a vote that waits for a spare or for another vote may begin, in milliseconds.
const POLL_MS: u64 = 50;
/// The longest random backoff after a proposal has met a higher ballot, in microseconds.
const BACKOFF_US_MAX: u32 = 500_000;

enum ChoicePhase {
    Paused,
    /// The prepare phase of Paxos, with the highest-ballot proposal that a voter has reported as accepted so far.
    Preparing(Option<(Ballot, Arc<Layout>)>),
    Accepting(Arc<Layout>),
    /// This node is storing the chosen layout.
    Chosen,
}

pub(crate) struct ChooseOp {
    id: OpId,
    operator: Option<(ClientToken, LayoutChange)>,
    /// The layout that this node proposes, unless a voter has accepted another one.
    own: Arc<Layout>,
    is_own_proposed: bool,
    phase: ChoicePhase,
    ballot: Ballot,
    votes: BTreeSet<NodeId>,
    prepared_us: u64,
    begun_us: u64,
}

impl ChooseOp {
    /// Checks an operator's change of the layout, and begins the vote on it.
    pub(crate) fn request(step: &mut LayoutStep<'_>, token: ClientToken, change: LayoutChange) {
        match step.plan(&change) {
            Ok(layout) => Self::spawn(step, layout, Some((token, change))),
            Err(refusal) => step.emit(Effect::LayoutAnswer(token, Err(refusal))),
        }
    }

    pub(super) fn propose(step: &mut LayoutStep<'_>, layout: Layout) {
        Self::spawn(step, layout, None);
    }

    /// Finishes the vote on a layout that this node accepted a while ago, because its proposer may have died.
    pub(super) fn finish_if_overdue(step: &mut LayoutStep<'_>) {
        let (now_us, accepted) = (step.now().mono_us, step.layouts().vote().accepted.clone());
        let since_us = step.work.accepted_us.take().unwrap_or(now_us);
        let Some((_, layout)) = accepted else { return };
        step.work.accepted_us = Some(since_us);
        if since_us + FINISH_AFTER_US <= now_us && step.work.steering == 0 {
            Self::propose(step, Layout::clone(&layout));
        }
    }

    fn spawn(step: &mut LayoutStep<'_>, own: Layout, operator: Option<(ClientToken, LayoutChange)>) {
        if cfg!(debug_assertions) && step.checks_invariants() {
            own.assert_follows(step.layout());
        }
        let op = Self {
            id: step.new_op(),
            operator,
            own: Arc::new(own),
            is_own_proposed: false,
            phase: ChoicePhase::Paused,
            ballot: Ballot::default(),
            votes: BTreeSet::new(),
            prepared_us: 0,
            begun_us: step.now().mono_us,
        };
        step.work.steering += 1;
        step.work.proposals.push(op.own.clone());
        step.begun.push(Box::new(op));
    }

    /// Whether the proposal adds a spare that is still starting. Such a node answers no read until the other members
    /// have confirmed its disk, so as one of two homes it would make reads fail.
    fn adds_starting_spare(&self, step: &LayoutStep<'_>) -> bool {
        let is_starting = |node| {
            let facts = step.membership().gossip.facts_of(node);
            step.is_up(node) && facts.is_none_or(|facts| facts.trust == Trust::Unconfirmed)
        };
        let mut spares = step.layout().with_role(MemberRole::Spare).into_iter();
        spares.any(|spare| self.own.is_serving(spare) && is_starting(spare))
    }

    fn is_own(&self, layout: &Arc<Layout>) -> bool {
        Arc::ptr_eq(layout, &self.own)
    }

    /// Whether this vote may begin ballots. A node runs one vote at a time, or its ballots would outbid each other.
    /// The newest proposal goes next, because it has the most time left.
    fn takes_turn(&self, step: &mut LayoutStep<'_>) -> bool {
        if step.work.voting_on.is_none() {
            step.work.voting_on = step.work.proposals.last().cloned();
        }
        step.work.voting_on.as_ref().is_some_and(|layout| self.is_own(layout))
    }

    fn prepare(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        let awaits_spare = step.now().mono_us < self.begun_us + STARTING_WAIT_US && self.adds_starting_spare(step);
        if awaits_spare || !self.takes_turn(step) {
            return Progress::Until(step.now().after_ms(POLL_MS));
        }
        let seen = self.ballot.max(step.layouts().vote().promised);
        (self.ballot, self.prepared_us) = (step.coordinators_mut().ballot_above(seen), step.now().mono_us);
        self.enter(step, ChoicePhase::Preparing(None))
    }

    fn enter(&mut self, step: &mut LayoutStep<'_>, phase: ChoicePhase) -> Progress {
        (self.id, self.phase) = (step.new_op(), phase);
        self.votes.clear();
        self.send(step)
    }

    fn send(&self, step: &mut LayoutStep<'_>) -> Progress {
        let waiting = Progress::Until(step.now().after_ms(RESEND_MS));
        let ask = match &self.phase {
            ChoicePhase::Preparing(_) => LayoutRequest::Prepare(self.ballot),
            ChoicePhase::Accepting(layout) => LayoutRequest::Accept(self.ballot, layout.clone()),
            ChoicePhase::Paused | ChoicePhase::Chosen => return waiting,
        };
        for voter in step.layout().voters() {
            if step.is_up(voter) && !self.votes.contains(&voter) {
                ask_about_layout(step.replica_mut(), voter, self.id, ask.clone());
            }
        }
        waiting
    }

    /// Sends the chosen layout to all members. Those that miss it notice from the layout version in a later message.
    fn publish(&mut self, step: &mut LayoutStep<'_>, layout: &Arc<Layout>) -> Progress {
        for member in step.layout().members() {
            ask_about_layout(
                step.replica_mut(),
                member.id,
                self.id,
                LayoutRequest::Adopt(layout.clone()),
            );
        }
        self.enter(step, ChoicePhase::Chosen)
    }

    fn have_votes_expired(&self, step: &LayoutStep<'_>) -> bool {
        step.now().mono_us > self.prepared_us + step.config().vote_life_ms() * 1_000
    }

    fn finish(&self, step: &mut LayoutStep<'_>, result: Result<LayoutStamp, LayoutRefusal>) -> Progress {
        step.work.steering -= 1;
        step.work.proposals.retain(|layout| !self.is_own(layout));
        step.work.voting_on.take_if(|layout| self.is_own(layout));
        if let Some((token, _)) = self.operator {
            step.emit(Effect::LayoutAnswer(token, result));
        } else {
            step.note_vote_ended(result.as_ref().err());
        }
        Progress::Done
    }
}

impl Operation<LayoutLayer> for ChooseOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn start(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        if self.own.era() == step.layout().era() {
            return self.prepare(step);
        }
        // A layout that an operator has forced is published without a vote.
        self.is_own_proposed = true;
        self.publish(step, &self.own.clone())
    }

    fn reply(&mut self, step: &mut LayoutStep<'_>, from: NodeId, message: Message) -> Progress {
        let Message::LayoutReply {
            result: Ok(LayoutReply::Vote(vote)),
            ..
        } = message
        else {
            return Progress::Unchanged;
        };
        if vote.promised > self.ballot || self.have_votes_expired(step) {
            let pause_us = SeededRandom::new(step.config().gossip_seed ^ self.id.0).below(BACKOFF_US_MAX);
            (self.id, self.ballot, self.phase) = (step.new_op(), vote.promised, ChoicePhase::Paused);
            return Progress::Until(step.now().after_us(pause_us.into()));
        }
        self.votes.insert(from);
        if let ChoicePhase::Preparing(highest) = &mut self.phase {
            *highest = highest
                .take()
                .filter(|_| !step.is_planted(Planted::LastVoteContinued))
                .into_iter()
                .chain(vote.accepted)
                .max_by_key(|(ballot, _)| *ballot);
        }
        if !step.layout().has_voter_majority(|voter| self.votes.contains(voter)) {
            return Progress::Unchanged;
        }
        invariant!(
            step,
            self.votes
                .iter()
                .all(|node| step.layout().voters().any(|voter| voter == *node)),
            "rule L2: only the voters of the present layout choose the next"
        );
        match &self.phase {
            ChoicePhase::Preparing(highest) => {
                let layout = highest.as_ref().map_or(&self.own, |(_, layout)| layout).clone();
                self.is_own_proposed |= highest.is_none();
                self.enter(step, ChoicePhase::Accepting(layout))
            }
            ChoicePhase::Accepting(layout) => self.publish(step, &layout.clone()),
            ChoicePhase::Paused | ChoicePhase::Chosen => Progress::Unchanged,
        }
    }

    fn timer(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        if step.now().mono_us >= self.begun_us + CHOOSE_US {
            let refusal = if self.is_own_proposed {
                LayoutRefusal::Undecided
            } else {
                LayoutRefusal::NoMajority
            };
            return self.finish(step, Err(refusal));
        }
        match self.phase {
            ChoicePhase::Paused => self.prepare(step),
            _ => self.send(step),
        }
    }

    fn layout_changed(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        let layout = step.layout();
        let result = match &*self.own {
            own if own == layout => Ok(layout.stamp()),
            // This node skipped an epoch, so the outcome of its proposal is unknown.
            own if self.is_own_proposed && own.stamp() != layout.stamp() => Err(LayoutRefusal::Undecided),
            _ => {
                if let Some((token, change)) = self.operator.take() {
                    Self::request(step, token, change);
                }
                Err(LayoutRefusal::Outdated)
            }
        };
        self.finish(step, result)
    }
}
