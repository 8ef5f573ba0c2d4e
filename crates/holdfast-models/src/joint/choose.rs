//! Which layout may follow (rule L3), how it is chosen (rule L2), and how nodes adopt it.

use crate::joint::state::{Health, Homes, JointState, Node, NodeSet, Proposer, each, is_majority, majority};
use crate::joint::{Joint, JointFault, JointStep, Next, offer};

impl Joint {
    /// The old members choose the next layout.
    pub(super) fn voters(&self, homes: Homes) -> NodeSet {
        homes.old | self.scope.bystanders
    }

    /// The voters of an epoch that would answer now.
    fn voting(&self, state: &JointState, epoch: u8) -> NodeSet {
        let voters = self.voters(state.layouts[usize::from(epoch)]);
        let votes = |node: &Node| node.health == Health::Sound || node.votes_early;
        voters & state.those(|node| node.epoch == epoch && (votes(node) || self.has(JointFault::UnsoundVoter)))
    }

    fn successors(&self, homes: Homes, reports: NodeSet) -> Vec<Homes> {
        let Homes { old, new } = homes;
        let goals = self.scope.goals.iter().filter(|goal| **goal != old);
        let mut successors: Vec<Homes> = goals.map(|goal| Homes { old, new: *goal }).collect();
        if homes.is_joint() {
            successors.push(Homes::settled(old));
            let joined = new & !old & !reports == 0 || self.has(JointFault::SettledWithoutReports);
            if joined && (!homes.shrinks() || is_majority(reports, new) || self.has(JointFault::ShrunkWithoutMajority))
            {
                successors.push(Homes::settled(new));
            }
        }
        successors
    }

    pub(super) fn choose(&self, state: &JointState, next: &mut Next) {
        for ballot in 1..=self.scope.ballots {
            self.prepare(state, ballot, next);
            self.accept(state, ballot, next);
        }
        if state.newest == self.scope.epochs || (state.newest == 0 && self.scope.ballots > 0) {
            return;
        }
        let present = state.layouts[usize::from(state.newest)];
        let (voting, needed) = (self.voting(state, state.newest), majority(self.voters(present)));
        for voters in (1..=voting).filter(|set| set & !voting == 0 && set.count_ones() == needed) {
            for homes in self.successors(present, state.reports) {
                offer(next, state, JointStep::Choose { homes, voters }, |after| {
                    each(voters).for_each(|voter| after.nodes[voter].accepted = 1);
                    after.decide(state.newest + 1, homes);
                });
            }
        }
    }

    fn prepare(&self, state: &JointState, ballot: u8, next: &mut Next) {
        let index = usize::from(ballot - 1);
        let Proposer {
            votes,
            highest,
            proposal: None,
        } = state.proposers[index]
        else {
            return;
        };
        if is_majority(votes, self.voters(state.layouts[0])) {
            let bound = highest
                .checked_sub(1)
                .and_then(|index| state.proposers[usize::from(index)].proposal);
            for homes in bound.map_or_else(|| self.successors(state.layouts[0], 0), |homes| vec![homes]) {
                offer(next, state, JointStep::Propose { ballot, homes }, |after| {
                    after.proposers[index] = Proposer {
                        proposal: Some(homes),
                        ..Proposer::default()
                    };
                });
            }
            return;
        }
        for node in each(self.voting(state, 0) & state.those(|node| node.promised <= ballot)) {
            offer(next, state, JointStep::Promise { node, ballot }, |after| {
                after.nodes[node].promised = ballot;
                after.proposers[index].votes |= 1 << node;
                after.proposers[index].highest = highest.max(state.nodes[node].accepted);
            });
        }
    }

    fn accept(&self, state: &JointState, ballot: u8, next: &mut Next) {
        let index = usize::from(ballot - 1);
        let Some(homes) = state.proposers[index].proposal else {
            return;
        };
        for node in each(self.voting(state, 0) & state.those(|node| node.promised <= ballot)) {
            offer(next, state, JointStep::Accept { node, ballot }, |after| {
                after.nodes[node].promised = ballot;
                after.nodes[node].accepted = ballot;
                after.proposers[index].votes |= 1 << node;
                if is_majority(after.proposers[index].votes, self.voters(state.layouts[0])) {
                    after.proposers[index].votes = 0;
                    after.decide(1, homes);
                }
            });
        }
    }

    /// A node may skip epochs.
    pub(super) fn adopt(&self, state: &JointState, node: usize, next: &mut Next) {
        let Node {
            health,
            has_row,
            passed,
            ..
        } = state.nodes[node];
        let passed = if self.has(JointFault::PassKeptAcrossEpochs) {
            passed
        } else {
            0
        };
        for epoch in state.nodes[node].epoch + 1..=state.newest {
            offer(next, state, JointStep::Adopt { node, epoch }, |after| {
                after.nodes[node] = Node {
                    epoch,
                    health,
                    has_row,
                    passed,
                    ..Node::default()
                };
            });
        }
    }
}
