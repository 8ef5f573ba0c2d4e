//! A change of members by a joint layout (rules L2 to L5 and S2).
//!
//! One partition changes its homes while a client writes one row and disks are lost. A request and
//! its answer are one step, which needs both sides at the same epoch. The asker collects answers one
//! by one, so they may be stale when it acts. A node adopts a layout only once it is on disk, so a
//! restart changes nothing here.
//!
//! **Weak**: no stand-ins, registers, tombstones or eras. A read asks its homes at one instant. A disk
//! is lost only while all other nodes are sound. Only the first change can be chosen vote by vote.

mod choose;
mod serve;
mod state;

pub use state::{Homes, JointState, NodeSet};

use crate::joint::state::{Health, each};
use crate::search::Model;

pub const READ: &str = "every read quorum has the acknowledged write";
pub const ONE_LAYOUT: &str = "an epoch has one layout";

pub const MOVED: &str = "the homes of an acknowledged write changed";
pub const DROPPED: &str = "a former home dropped the row";
pub const RECOVERED: &str = "a node became sound in a joint layout";

/// How large a run is.
#[derive(Clone, Copy, Debug)]
pub struct JointScope {
    /// The homes at epoch 0.
    pub first: NodeSet,
    /// The new homes that a joint layout may name.
    pub goals: &'static [NodeSet],
    /// Members that vote in every layout, also when they are no homes.
    pub bystanders: NodeSet,
    /// The last epoch, at most 4.
    pub epochs: u8,
    pub lost_disks: u8,
    pub writes: bool,
    /// Ballots that compete for epoch 1, at most 2. With none, a majority accepts in one step.
    pub ballots: u8,
}

impl JointScope {
    /// One change of the homes, with a write and without a lost disk.
    #[must_use]
    pub const fn change(first: NodeSet, goals: &'static [NodeSet]) -> Self {
        Self {
            first,
            goals,
            bystanders: 0,
            epochs: 2,
            lost_disks: 0,
            writes: true,
            ballots: 0,
        }
    }

    #[must_use]
    pub const fn losing(self, lost_disks: u8) -> Self {
        Self { lost_disks, ..self }
    }

    #[must_use]
    pub const fn until(self, epochs: u8) -> Self {
        Self { epochs, ..self }
    }

    /// Two ballots compete for one epoch, and nobody writes.
    #[must_use]
    pub const fn contested(self) -> Self {
        Self {
            epochs: 1,
            writes: false,
            ballots: 2,
            ..self
        }
    }
}

/// A planted fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JointFault {
    OlderStampServed,
    OnlyOldQuorum,
    OnlyNewQuorum,
    PassTooShort,
    PassKeptAcrossEpochs,
    SettledWithoutReports,
    ShrunkWithoutMajority,
    DroppedWhileJoint,
    // The rest are faults of a node that lost its disk.
    UnsoundSource,
    UnsoundVoter,
    NoWait,
    TooFewVotersAsked,
    ProposalIgnored,
    PromisesNotCopied,
    JoiningHomeNotRefilled,
    OneOfTwoAbstains,
}

#[derive(Clone, Copy, Debug)]
pub struct Joint {
    pub scope: JointScope,
    pub planted: Option<JointFault>,
}

/// One atomic step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JointStep {
    /// A majority accepts the next layout.
    Choose {
        homes: Homes,
        voters: NodeSet,
    },
    Promise {
        node: usize,
        ballot: u8,
    },
    Propose {
        ballot: u8,
        homes: Homes,
    },
    Accept {
        node: usize,
        ballot: u8,
    },
    Adopt {
        node: usize,
        epoch: u8,
    },
    /// A home stores the write. A newer stamp voids the answers so far.
    Store {
        node: usize,
        stamp: u8,
    },
    /// A home copies what an old home has.
    Pass {
        node: usize,
        from: usize,
    },
    /// A present home confirms the row of a former one.
    HandOver {
        node: usize,
        to: usize,
    },
    Drop {
        node: usize,
    },
    LoseDisk {
        node: usize,
    },
    /// The answers that the node has forgotten count no longer.
    Expire {
        node: usize,
    },
    /// A voter answers that it has accepted no proposal.
    Ask {
        node: usize,
        voter: usize,
    },
    /// One of two voters copies the promise of the other, which has accepted a proposal.
    VoteEarly {
        node: usize,
    },
    BecomeSound {
        node: usize,
    },
}

type Next = Vec<(JointStep, JointState)>;

/// Adds a step, unless it changes nothing.
fn offer(next: &mut Next, state: &JointState, step: JointStep, change: impl FnOnce(&mut JointState)) {
    let mut after = *state;
    change(&mut after);
    if after != *state {
        next.push((step, after));
    }
}

impl Joint {
    fn has(&self, fault: JointFault) -> bool {
        self.planted == Some(fault)
    }

    fn nodes(&self) -> NodeSet {
        let members = self.scope.first | self.scope.bystanders;
        self.scope.goals.iter().fold(members, |all, goal| all | goal)
    }
}

impl Model for Joint {
    type State = JointState;
    type Step = JointStep;

    fn initial_states(&self) -> Vec<JointState> {
        let mut state = JointState::default();
        state.layouts[0] = Homes::settled(self.scope.first);
        vec![state]
    }

    fn steps(&self, state: &JointState, next: &mut Next) {
        self.choose(state, next);
        for node in each(self.nodes()) {
            self.adopt(state, node, next);
            self.store(state, node, next);
            self.fill(state, node, next);
            self.hand_over(state, node, next);
            self.lose_disk(state, node, next);
            self.recover(state, node, next);
        }
    }

    fn broken_promise(&self, state: &JointState) -> Option<&'static str> {
        let misses = |epoch: u8| {
            let empty = state.those(|node| node.serves(epoch) && !node.has_row);
            self.is_quorum(empty, state.layouts[usize::from(epoch)])
        };
        if state.is_forked {
            return Some(ONE_LAYOUT);
        }
        (state.is_acknowledged && (0..=state.newest).any(misses)).then_some(READ)
    }

    fn situations(&self) -> &'static [&'static str] {
        &[MOVED, DROPPED, RECOVERED]
    }

    fn situations_met(&self, before: &JointState, step: &JointStep, _: &JointState) -> u32 {
        match *step {
            JointStep::Choose { homes, .. } if before.is_acknowledged && homes.old != self.scope.first => 1,
            JointStep::Drop { .. } => 2,
            JointStep::BecomeSound { node } if before.homes_at(node).is_joint() => 4,
            _ => 0,
        }
    }

    /// Every node is sound.
    fn is_converged(&self, state: &JointState) -> bool {
        state.nodes.iter().all(|node| node.health == Health::Sound)
    }

    fn is_reliable(&self, step: &JointStep) -> bool {
        !matches!(
            step,
            JointStep::Choose { .. } | JointStep::Store { .. } | JointStep::LoseDisk { .. }
        )
    }
}
