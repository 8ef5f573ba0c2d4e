//! What a home does: it stores the write (rule L4), fills up and hands over (rule L5), and recovers
//! from a lost disk (rule S2).

use crate::joint::state::{Health, Homes, JointState, Node, NodeSet, contains, each, half, is_majority};
use crate::joint::{Joint, JointFault, JointStep, Next, offer};
use crate::search::Model;

impl Joint {
    pub(super) fn is_quorum(&self, answers: NodeSet, homes: Homes) -> bool {
        (is_majority(answers, homes.old) || self.has(JointFault::OnlyNewQuorum))
            && (is_majority(answers, homes.new) || self.has(JointFault::OnlyOldQuorum))
    }

    pub(super) fn store(&self, state: &JointState, node: usize, next: &mut Next) {
        let own = state.nodes[node];
        if !self.scope.writes || state.is_acknowledged || own.health != Health::Sound {
            return;
        }
        for stamp in state.stamp..=own.epoch {
            let homes = state.layouts[usize::from(stamp)];
            if contains(homes.old | homes.new, node) && (own.serves(stamp) || self.has(JointFault::OlderStampServed)) {
                offer(next, state, JointStep::Store { node, stamp }, |after| {
                    let stored = 1 << node | if stamp == state.stamp { state.stored } else { 0 };
                    after.nodes[node].has_row = true;
                    after.is_acknowledged = self.is_quorum(stored, homes);
                    (after.stamp, after.stored) = if after.is_acknowledged { (0, 0) } else { (stamp, stored) };
                });
            }
        }
    }

    /// One step of a pass. A home that stays may count itself, unless it lost its disk.
    pub(super) fn fill(&self, state: &JointState, node: usize, next: &mut Next) {
        let (own, homes) = (state.nodes[node], state.homes_at(node));
        let filling = match own.health {
            Health::Sound if homes.shrinks() => homes.new,
            Health::Sound => homes.new & !homes.old,
            Health::Waiting => 0,
            Health::Recovering => homes.old | homes.new,
        };
        // Without a write, only a recovery needs a pass.
        if !contains(filling, node) || own.passed == homes.old || (!self.scope.writes && own.health == Health::Sound) {
            return;
        }
        let mut sources = state.those(|source| source.serves(own.epoch));
        if self.has(JointFault::UnsoundSource) {
            sources |= state.those(|source| source.epoch == own.epoch) & !(1 << node);
        }
        let needed = half(homes.old) - u32::from(self.has(JointFault::PassTooShort));
        for from in each(homes.old & sources & !own.passed) {
            offer(next, state, JointStep::Pass { node, from }, |after| {
                let own = &mut after.nodes[node];
                own.has_row |= state.nodes[from].has_row;
                own.passed |= 1 << from;
                if own.passed.count_ones() >= needed {
                    // Which homes it met matters no longer, so all finished passes look alike.
                    own.passed = homes.old;
                    report(after, node);
                }
            });
        }
    }

    pub(super) fn hand_over(&self, state: &JointState, node: usize, next: &mut Next) {
        let (own, homes) = (state.nodes[node], state.homes_at(node));
        if !own.has_row || contains(homes.new, node) || (homes.is_joint() && !self.has(JointFault::DroppedWhileJoint)) {
            return;
        }
        for to in each(homes.new & !own.confirmed & state.those(|home| home.serves(own.epoch))) {
            offer(next, state, JointStep::HandOver { node, to }, |after| {
                after.nodes[to].has_row = true;
                after.nodes[node].confirmed |= 1 << to;
            });
        }
        if own.confirmed == homes.new {
            offer(next, state, JointStep::Drop { node }, |after| {
                after.nodes[node].has_row = false;
                after.nodes[node].confirmed = 0;
            });
        }
    }

    pub(super) fn lose_disk(&self, state: &JointState, node: usize, next: &mut Next) {
        if state.lost_disks == self.scope.lost_disks || !self.is_converged(state) {
            return;
        }
        let health = if self.has(JointFault::NoWait) {
            Health::Recovering
        } else {
            Health::Waiting
        };
        // It returns at epoch 0, from where it may adopt any other.
        offer(next, state, JointStep::LoseDisk { node }, |after| {
            after.lost_disks += 1;
            after.nodes[node] = Node {
                health,
                ..Node::default()
            };
        });
    }

    pub(super) fn recover(&self, state: &JointState, node: usize, next: &mut Next) {
        let (own, homes) = (state.nodes[node], state.homes_at(node));
        let voters = self.voters(homes);
        match own.health {
            Health::Sound => {}
            Health::Waiting => offer(next, state, JointStep::Expire { node }, |after| {
                after.nodes[node].health = Health::Recovering;
                after.stored &= !(1 << node);
                for proposer in &mut after.proposers {
                    proposer.votes &= !(1 << node);
                }
            }),
            Health::Recovering if own.asked != voters => {
                self.ask(state, node, next);
                self.vote_early(state, node, next);
            }
            Health::Recovering => {
                let joining = if self.has(JointFault::JoiningHomeNotRefilled) {
                    0
                } else {
                    homes.new
                };
                if own.passed == homes.old || !contains(homes.old | joining, node) {
                    offer(next, state, JointStep::BecomeSound { node }, |after| {
                        after.nodes[node].health = Health::Sound;
                        after.nodes[node].asked = 0;
                        report(after, node);
                    });
                }
            }
        }
    }

    /// One of two voters must not abstain until a choice has ended, because the choice needs its vote.
    /// The other is in every majority, and remembers the proposal for both.
    fn vote_early(&self, state: &JointState, node: usize, next: &mut Next) {
        let (own, voters) = (state.nodes[node], self.voters(state.homes_at(node)));
        if voters.count_ones() != 2 || !contains(voters, node) || self.has(JointFault::OneOfTwoAbstains) {
            return;
        }
        for other in each(voters & state.those(|other| other.serves(own.epoch) && other.accepted > 0)) {
            offer(next, state, JointStep::VoteEarly { node }, |after| {
                after.nodes[node].votes_early = true;
                after.nodes[node].promised = own.promised.max(state.nodes[other].promised);
            });
        }
    }

    /// Finds out that no newer layout was chosen before the disk was lost.
    fn ask(&self, state: &JointState, node: usize, next: &mut Next) {
        let (own, voters) = (state.nodes[node], self.voters(state.homes_at(node)));
        let needed = half(voters) - u32::from(self.has(JointFault::TooFewVotersAsked));
        let is_clear = |voter: &Node| voter.accepted == 0 || self.has(JointFault::ProposalIgnored);
        for voter in each(voters & !own.asked & state.those(|voter| voter.serves(own.epoch) && is_clear(voter))) {
            offer(next, state, JointStep::Ask { node, voter }, |after| {
                let own = &mut after.nodes[node];
                own.asked |= 1 << voter;
                if own.asked.count_ones() >= needed {
                    own.asked = voters;
                }
                if !self.has(JointFault::PromisesNotCopied) {
                    own.promised = own.promised.max(state.nodes[voter].promised);
                }
            });
        }
    }
}

/// A sound new home reports complete as soon as its pass has ended.
fn report(state: &mut JointState, node: usize) {
    let (own, homes) = (state.nodes[node], state.homes_at(node));
    if homes.is_joint() && own.serves(state.newest) && own.passed == homes.old {
        state.reports |= homes.new & 1 << node;
    }
}
