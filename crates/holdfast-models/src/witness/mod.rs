//! One object on two servers and a witness (rules W1 to W5): is "Can lose 1 host" true whenever the budget says it?
//!
//! The chunk has a home on each server, and the record a third one on the witness. Machines leave and return, links are
//! cut, and the witness fills up, at any step. Disks are wiped and machines destroyed any number of times, whenever the
//! budget covers that. An operator may accept single copies for any server that is down. [`vote`] has the vote.
//!
//! **Weak**: messages, comparisons and the joint layout of a replacement are single steps ([`crate::joint`] has its
//! parts). The record has no stand-ins, and a single copy no hint, which only delivers sooner what the handover would.
//! Everybody knows of a lost disk at once, and only the return of an uncovered server reaches a member late.

mod rules;
mod state;
pub mod vote;

use crate::search::Model;
pub use crate::witness::rules::WitnessFault;
pub use crate::witness::state::WitnessState;
use crate::witness::state::{
    CHUNK_HOMES, FIRST, MACHINES, NEIGHBOUR, RECORD_HOMES, SECOND, WITNESS, bit, disks_of, members_of,
};

pub const CAN_LOSE_HOST: &str = "while the budget allows a host, the object is whole without any one machine";
pub const STAYS_WHOLE: &str = "no loss that the budget covers destroys the object";
pub const IN_TWO_SITES: &str = "nothing is acknowledged in one site unless an operator has accepted that";

pub const RELAYED: &str = "the witness brought the chunk to a server that does not reach the other";
pub const SINGLE_COPY: &str = "a single copy was acknowledged";
pub const LATE_SINGLE_COPY: &str = "a single copy was acknowledged after the return was chosen";
pub const SECOND_COPY_LOST: &str = "a stray was lost that was the second copy";
pub const NEIGHBOUR_COUNTED: &str = "another disk of a server stood in for its home";
pub const RESTORED: &str = "the budget became whole again after a handover";

/// What may happen in a run.
#[derive(Clone, Copy, Debug)]
pub struct WitnessScope {
    /// Whether the first server has a second disk. Its home may then be away alone.
    pub has_neighbour: bool,
    /// How many of the three links may be cut together. None is while a member is away, which would allow no new step.
    pub cuts_max: u32,
    pub fills_witness: bool,
    pub has_record: bool,
    /// Whether each member reports its handover in a step of its own. Otherwise all report in one.
    pub reports_singly: bool,
}

impl WitnessScope {
    /// Each server has one disk, and the links are cut alone and in pairs.
    pub const LINKS: Self = Self {
        has_neighbour: false,
        cuts_max: 2,
        fills_witness: true,
        has_record: true,
        reports_singly: false,
    };

    /// The servers have unequal numbers of disks. The links hold, and only the chunk is written.
    pub const DISKS: Self = Self {
        has_neighbour: true,
        cuts_max: 0,
        fills_witness: false,
        has_record: false,
        reports_singly: false,
    };
}

#[derive(Clone, Copy, Debug)]
pub struct Witness {
    pub scope: WitnessScope,
    pub planted: Option<WitnessFault>,
}

/// One atomic step. The numbers are members or machines: the servers are 0 and 1, the witness is 2, and 3 is the second
/// disk of server 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WitnessStep {
    Leave(usize),
    HomeLeavesAlone,
    Return,
    /// The link between the two other machines is cut.
    CutOpposite(usize),
    MendLinks,
    FillWitness,
    Wipe(usize),
    RefillRows,
    Destroy(usize),
    Replace(usize),
    AcceptSingleCopies(usize),
    EndSingleCopies,
    AdoptReturn,
    HandOver(usize),
    AllHandOver,
    BeginWrite(usize),
    Store(usize),
    WriteTimesOut,
    WriteRecord([usize; 2]),
    OfferStray {
        holder: usize,
        home: usize,
    },
    Compare {
        from: usize,
        to: usize,
    },
}

impl Witness {
    /// The state after a step, if the step is possible.
    fn after(self, state: &WitnessState, step: WitnessStep) -> Option<WitnessState> {
        use WitnessStep as Step;
        let (scope, mut next) = (self.scope, *state);
        match step {
            Step::Leave(machine) if state.away | state.cut == 0 => next.away = disks_of(machine) & !state.destroyed,
            Step::HomeLeavesAlone if state.away | state.cut == 0 && scope.has_neighbour => {
                next.away = bit(FIRST) & !state.destroyed;
            }
            Step::Return => next.away = 0,
            Step::CutOpposite(machine) if state.away == 0 && state.cut.count_ones() < scope.cuts_max => {
                next.cut |= bit(machine)
            }
            Step::MendLinks => next.cut = 0,
            Step::FillWitness if scope.fills_witness && !state.is_chunk_acknowledged => next.is_witness_full = true,
            Step::Wipe(member) => self.wipe(&mut next, member)?,
            Step::RefillRows => Self::refill_rows(&mut next)?,
            Step::Destroy(machine) => self.destroy(&mut next, machine)?,
            Step::Replace(machine) => self.replace(&mut next, machine)?,
            Step::AcceptSingleCopies(server) if server != WITNESS => self.accept_single_copies(&mut next, server)?,
            Step::EndSingleCopies => self.end_single_copies(&mut next)?,
            Step::AdoptReturn => Self::adopt_return(&mut next)?,
            Step::HandOver(member) if scope.reports_singly => Self::hand_over(&mut next, member)?,
            Step::AllHandOver => {
                members_of(state.handing_over).try_for_each(|member| Self::hand_over(&mut next, member))?
            }
            Step::BeginWrite(coordinator) => self.begin_write(&mut next, coordinator)?,
            Step::Store(member) => self.store(&mut next, member)?,
            Step::WriteTimesOut => next.write = None,
            Step::WriteRecord(homes) if scope.has_record => Self::write_record(&mut next, homes)?,
            Step::OfferStray { holder, home } => self.offer_stray(&mut next, holder, home)?,
            Step::Compare { from, to } => self.compare(&mut next, from, to),
            _ => return None,
        }
        (next != *state).then_some(next)
    }
}

impl Model for Witness {
    type State = WitnessState;
    type Step = WitnessStep;

    fn initial_states(&self) -> Vec<WitnessState> {
        vec![WitnessState::default()]
    }

    fn steps(&self, state: &WitnessState, next: &mut Vec<(WitnessStep, WitnessState)>) {
        use WitnessStep as Step;
        let mut take = |step| next.extend(self.after(state, step).map(|after| (step, after)));
        let outages = [Step::HomeLeavesAlone, Step::Return, Step::MendLinks, Step::FillWitness];
        let others = [
            Step::RefillRows,
            Step::EndSingleCopies,
            Step::AdoptReturn,
            Step::AllHandOver,
            Step::WriteTimesOut,
        ];
        let records = [[FIRST, SECOND], [FIRST, WITNESS], [SECOND, WITNESS]].map(Step::WriteRecord);
        outages.into_iter().chain(others).chain(records).for_each(&mut take);
        for machine in MACHINES {
            let faults = [Step::Leave, Step::CutOpposite, Step::Destroy];
            let requests = [Step::Replace, Step::AcceptSingleCopies, Step::BeginWrite];
            faults.into_iter().chain(requests).for_each(|step| take(step(machine)));
        }
        for from in members_of(self.members()) {
            for step in [Step::Wipe, Step::HandOver, Step::Store] {
                take(step(from));
            }
            for to in members_of(self.members() & !bit(from)).filter(|to| state.reaches(from, *to)) {
                take(Step::OfferStray { holder: from, home: to });
                take(Step::Compare { from, to });
            }
        }
    }

    fn broken_promise(&self, state: &WitnessState) -> Option<&'static str> {
        let survives_any = || {
            MACHINES
                .iter()
                .all(|machine| state.is_whole_without(disks_of(*machine)))
        };
        if state.is_in_one_site_unasked {
            Some(IN_TWO_SITES)
        } else if self.can_lose_host(state) && !survives_any() {
            Some(CAN_LOSE_HOST)
        } else {
            (!state.is_whole_without(0)).then_some(STAYS_WHOLE)
        }
    }

    fn situations(&self) -> &'static [&'static str] {
        &[
            RELAYED,
            SINGLE_COPY,
            LATE_SINGLE_COPY,
            SECOND_COPY_LOST,
            NEIGHBOUR_COUNTED,
            RESTORED,
        ]
    }

    fn situations_met(&self, before: &WitnessState, step: &WitnessStep, after: &WitnessState) -> u32 {
        let was_acknowledged = before.is_chunk_acknowledged;
        let acknowledges = after.is_chunk_acknowledged && !was_acknowledged;
        let is_single = acknowledges && after.has_chunk.count_ones() == 1;
        let is_relayed = matches!(step, WitnessStep::OfferStray { holder: WITNESS, .. })
            && before.cut & bit(WITNESS) != 0
            && before.has_chunk & CHUNK_HOMES != after.has_chunk & CHUNK_HOMES;
        let loses_stray = *step == WitnessStep::Wipe(WITNESS) && before.holds_stray(WITNESS);
        let met = [
            is_relayed && was_acknowledged,
            is_single,
            is_single && before.uncovered.is_none(),
            loses_stray && was_acknowledged && after.has_chunk.count_ones() == 1,
            acknowledges && after.has_chunk == bit(NEIGHBOUR) | bit(SECOND),
            was_acknowledged && self.can_lose_host(after) && before.handing_over != 0,
        ];
        met.into_iter().rev().fold(0, |bits, is| bits << 1 | u32::from(is))
    }

    /// The budget is whole, each home has what it should hold, and the witness has no chunk.
    fn is_converged(&self, state: &WitnessState) -> bool {
        self.can_lose_host(state)
            && [0, CHUNK_HOMES].contains(&state.has_chunk)
            && [0, RECORD_HOMES].contains(&state.has_record)
    }

    /// An operator who follows the advice replaces a destroyed machine.
    fn is_reliable(&self, step: &WitnessStep) -> bool {
        use WitnessStep as Step;
        matches!(
            step,
            Step::Return
                | Step::MendLinks
                | Step::RefillRows
                | Step::Replace(_)
                | Step::EndSingleCopies
                | Step::AdoptReturn
                | Step::HandOver(_)
                | Step::AllHandOver
                | Step::WriteTimesOut
                | Step::OfferStray { .. }
                | Step::Compare { .. }
        )
    }
}
