//! The vote of two servers with three and two disks, and a third machine (rules W4, W5).
//!
//! The cluster changes between all its shapes, and each member adopts a layout at any later step. A layout *works*
//! while a majority has adopted no later one (rule L4). The promises are about all sets of members, so they cover every
//! way to cut the links.
//!
//! **Weak**: the choice of a layout is one step, and nothing is stored. [`crate::joint`] has the ballots and the
//! filling.

use crate::search::Model;

pub const HAS_MAJORITY: &str = "beside a witness, a majority is left without any one machine";
pub const ONE_MAJORITY: &str = "no two disjoint sets of members are both a majority of a layout that works";

pub const VOTERS_MOVED: &str = "a layout settled in which both servers vote with another disk";
pub const GREW: &str = "a layout settled that gave a single machine a second server and a witness";
pub const PROMOTED: &str = "a layout settled that made the witness a full member";

const MEMBERS: usize = 6;
const EVERYBODY: u8 = 0b11_1111;
/// The members of each machine, as bits.
const MACHINES: [u8; 3] = [0b00_0111, 0b01_1000, 0b10_0000];

/// The members that serve, and their preference list for the first partition.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum VotingShape {
    OneMachine,
    /// The third machine is a witness, and the list begins with this disk of each server.
    BesideWitness(u8),
    ThreeServers,
}

const SHAPES: [VotingShape; 4] = [
    VotingShape::OneMachine,
    VotingShape::BesideWitness(0),
    VotingShape::BesideWitness(1),
    VotingShape::ThreeServers,
];

/// The old and the new shape, which are equal in a settled layout.
pub type Shapes = [VotingShape; 2];

/// A rule that is broken on purpose.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VoteFault {
    /// Every disk votes beside a witness, too.
    DisksCounted,
    /// Other disks of the same servers begin to vote without a joint layout.
    VotersMovedAtOnce,
    /// The new voters of a joint layout choose its successor.
    NewVotersChoose,
}

#[derive(Clone, Copy, Debug)]
pub struct WitnessVote {
    /// The most layouts in a run, the first one included.
    pub layouts_max: usize,
    pub planted: Option<VoteFault>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct VoteState {
    /// The chosen layouts, by epoch.
    layouts: Vec<Shapes>,
    /// The epoch of each member.
    adopted: [u8; MEMBERS],
}

/// One atomic step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VoteStep {
    Choose(Shapes),
    /// A member adopts the newest layout.
    Adopt(usize),
}

impl VoteState {
    fn members_with(&self, has: impl Fn(usize) -> bool) -> u8 {
        let members = (0..MEMBERS).filter(|member| has(self.adopted[*member].into()));
        members.fold(0, |set, member| set | 1 << member)
    }
}

impl WitnessVote {
    fn voters(&self, shape: VotingShape) -> u8 {
        match shape {
            VotingShape::OneMachine => MACHINES[0],
            VotingShape::BesideWitness(disk) if self.planted != Some(VoteFault::DisksCounted) => {
                0b1001 << disk | MACHINES[2]
            }
            VotingShape::BesideWitness(_) | VotingShape::ThreeServers => EVERYBODY,
        }
    }

    /// Whether these members are a majority of the voters of each shape (rule L3).
    fn is_majority(&self, shapes: &[VotingShape], members: u8) -> bool {
        let mut voters = shapes.iter().map(|shape| self.voters(*shape));
        voters.all(|voters| 2 * (voters & members).count_ones() > voters.count_ones())
    }

    /// The layouts that may follow: the change settles, is cancelled, or gets another goal.
    fn successors(&self, [old, new]: Shapes) -> impl Iterator<Item = Shapes> {
        let is_at_once = self.planted == Some(VoteFault::VotersMovedAtOnce);
        let change_to = move |goal| match (old, goal) {
            (VotingShape::BesideWitness(_), VotingShape::BesideWitness(_)) if is_at_once => [goal; 2],
            _ => [old, goal],
        };
        let changes = SHAPES.into_iter().filter(move |goal| *goal != new).map(change_to);
        changes.chain((old != new).then_some([new; 2]))
    }
}

impl Model for WitnessVote {
    type State = VoteState;
    type Step = VoteStep;

    fn initial_states(&self) -> Vec<VoteState> {
        let founded = |shape| VoteState {
            layouts: vec![[shape; 2]],
            adopted: [0; MEMBERS],
        };
        SHAPES.map(founded).into()
    }

    fn steps(&self, state: &VoteState, next: &mut Vec<(VoteStep, VoteState)>) {
        let newest = state.layouts.len() - 1;
        for member in (0..MEMBERS).filter(|member| usize::from(state.adopted[*member]) < newest) {
            let mut after = state.clone();
            after.adopted[member] = newest as u8;
            next.push((VoteStep::Adopt(member), after));
        }
        // The old voters choose the successor of a joint layout (rule L2).
        let choosing = state.layouts[newest][usize::from(self.planted == Some(VoteFault::NewVotersChoose))];
        let may_choose = self.is_majority(&[choosing], state.members_with(|epoch| epoch == newest));
        if may_choose && state.layouts.len() < self.layouts_max {
            for layout in self.successors(state.layouts[newest]) {
                let mut after = state.clone();
                after.layouts.push(layout);
                next.push((VoteStep::Choose(layout), after));
            }
        }
    }

    fn broken_promise(&self, state: &VoteState) -> Option<&'static str> {
        let newest = state.layouts.last()?;
        let has_witness = newest
            .iter()
            .all(|shape| matches!(shape, VotingShape::BesideWitness(_)));
        if has_witness && !MACHINES.iter().all(|gone| self.is_majority(newest, !gone)) {
            return Some(HAS_MAJORITY);
        }
        let layouts = state.layouts.iter().enumerate();
        let answering = layouts.map(|(epoch, layout)| (layout, state.members_with(|adopted| adopted <= epoch)));
        let working = Vec::from_iter(answering.filter(|(layout, members)| self.is_majority(*layout, *members)));
        let has_majority =
            |side: u8| (working.iter()).any(|(layout, members)| self.is_majority(*layout, members & side));
        let is_split = (0..=EVERYBODY / 2).any(|side| has_majority(side) && has_majority(!side));
        is_split.then_some(ONE_MAJORITY)
    }

    fn situations(&self) -> &'static [&'static str] {
        &[VOTERS_MOVED, GREW, PROMOTED]
    }

    fn situations_met(&self, before: &VoteState, step: &VoteStep, _: &VoteState) -> u32 {
        match before.layouts.last() {
            Some(&[old, new]) if *step == VoteStep::Choose([new; 2]) => match (old, new) {
                (VotingShape::BesideWitness(_), VotingShape::BesideWitness(_)) => 0b001,
                (VotingShape::OneMachine, VotingShape::BesideWitness(_)) => 0b010,
                (VotingShape::BesideWitness(_), VotingShape::ThreeServers) => 0b100,
                _ => 0,
            },
            _ => 0,
        }
    }

    fn is_converged(&self, state: &VoteState) -> bool {
        state.members_with(|epoch| epoch + 1 == state.layouts.len()) == EVERYBODY
    }

    fn is_reliable(&self, step: &VoteStep) -> bool {
        matches!(step, VoteStep::Adopt(_))
    }
}
