//! A member with a damaged block decides to set its rows aside, and refills them (rule R3).
//!
//! One acknowledged write lies on as few members as its client allowed. The faults of a scope then strike in their order,
//! each at any time. Refills, handoffs, a change of the layout and gossip go on meanwhile, and wait for what they wait
//! for in the core. Each condition of the core is a [`Condition`] that a test can drop.
//!
//! A block hides a copy from scans, but not from a read by key. So a hidden copy counts as readable, although no
//! comparison or handoff passes it on.
//!
//! **Weak**: there are no tombstones, codes, hosts, spares or operators, and all damage is lasting. A refill copies from
//! all its sources in one step. All members hear gossip at the same time, and notice a restart at once. A preparation
//! compares with them in a fixed order.

mod decide;
mod heal;
mod state;

use crate::search::Model;
pub use state::DamageState;
use state::{Change, Harm, Hint, Member, Set, bit, members_of};

pub const KEPT: &str = "no member sets the last readable copy of a write aside";
pub const SERVED: &str = "no member takes a majority of the homes away by setting its rows aside";

pub const SET_ASIDE: &str = "a member has set its rows aside";
pub const STRUCK: &str = "the last fault has struck";

/// The cluster, and what happens to it.
#[derive(Clone, Copy, Debug)]
pub struct DamageScope<'a> {
    /// The first members are the key's homes, and the last member is their stand-in.
    pub members: usize,
    pub homes: usize,
    /// The W of the default bucket, which counts for the budget even if the key's bucket is unknown.
    pub default_w: u32,
    /// The number of copies with which the write was acknowledged.
    pub client_w: u32,
    pub faults: &'a [DamageFault],
    /// Whether healing must end. Beyond the budget the cluster may wait for an operator.
    pub must_heal: bool,
}

impl<'a> DamageScope<'a> {
    /// N=3 and W=2, with one stand-in.
    #[must_use]
    pub const fn budget_of_one(faults: &'a [DamageFault]) -> Self {
        Self {
            members: 4,
            homes: 3,
            default_w: 2,
            client_w: 2,
            faults,
            must_heal: true,
        }
    }

    /// N=5 and W=3, with one stand-in.
    #[must_use]
    pub const fn budget_of_two(faults: &'a [DamageFault]) -> Self {
        Self {
            members: 6,
            homes: 5,
            default_w: 3,
            client_w: 3,
            faults,
            must_heal: true,
        }
    }

    #[must_use]
    pub const fn may_wait(mut self) -> Self {
        self.must_heal = false;
        self
    }
}

/// What a damaged block hides.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Block {
    /// The records of the key's partition.
    Rows,
    /// The member's hints, among them one of another key.
    Hints,
    /// The row of the key's bucket. A member has its registry in memory, so this damage shows at a restart.
    Registry,
}

/// Something that happens to a member or to the layout.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DamageFault {
    DamageTable(usize, Block),
    LoseDisk(usize),
    /// The member loses a segment, so it refills only its pieces.
    LosePieces(usize),
    /// The member is down for a while.
    Leave(usize),
    Restart(usize),
    /// The member's disk has no room from now on.
    FillUp(usize),
    /// The member's links drop and return between two checks. Meanwhile it alone takes a write with W=1, which is the
    /// watched one from then on.
    WriteAlone(usize),
    /// The member dies and is removed within the budget (rule G4). The stand-in replaces a home.
    Remove(usize),
    /// The stand-in replaces the last home, which stays a member.
    Move,
    /// The bucket's N falls to 1.
    Shrink,
    /// A handover after single copies begins (rule W3).
    AcceptSingleCopies,
}

/// A condition of the core, named after its function, variable or constant there. Dropping one plants a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Condition {
    /// Every other member is up.
    IsUp,
    /// Gossip about every other member is of its present process, and says that its disk is confirmed.
    IsPresent,
    /// The member's own disk is confirmed.
    IsConfirmed,
    /// Another member counts as present while it refills its rows.
    FillingIsPresent,
    /// The member's own disk counts as confirmed while it refills its rows.
    FillingIsConfirmed,
    /// The member has room.
    IsFull,
    /// The member has delivered its hints.
    AwaitsHandoff,
    /// No hint is awaited that is unreadable, or is confirmed but cannot be redirected.
    StuckCount,
    /// No hint for a removed member is awaited.
    IsAwaited,
    /// A hint that its former home refuses goes to the first member of the list.
    NotHome,
    /// The member has compared its rows with every other member.
    Uncompared,
    /// A comparison counts although the damage has failed a part of it.
    RowsCompared,
    /// The preparation begins again when a member returns.
    MemberReturned,
    /// The member waits until gossip has reported what had happened by the end of its comparisons.
    WaitMs,
    /// Another member has reported the N of all buckets.
    ReportedCopies,
    /// That member is neither damaged nor refilling.
    IsSound,
    /// The budget covers the member together with all other losses.
    CoversRows,
    /// Among those losses are the members that refill only their pieces.
    UnsoundMembers,
    /// So is a removed member, until the chunks have moved.
    MovingRemoved,
    /// The handover after single copies is no such loss.
    MovingAreRowsWhole,
    /// A member that refills its rows needs no budget.
    IsFilling,
    /// Nor does one that refills its pieces, under the next three conditions.
    AreRowsWhole,
    /// The member does refill its pieces.
    RefillingContainsMe,
    /// No other member is damaged or refills its rows.
    HasRows,
    /// No member is being removed.
    NoneIsGone,
    /// A member that needs no budget still needs a W above 1 in all buckets.
    QuorumsAboveOne,
    /// A handover skips the rows that a block hides.
    HiddenRowsSkip,
    /// The chunks of a bucket that a block hides prolong no refill of another member.
    HasLastingDamage,
    /// A change to one home waits while that home prepares to set its rows aside (rule U2).
    PreparesToPutRowsAside,
}

#[derive(Clone, Copy, Debug)]
pub struct DamageModel<'a> {
    pub scope: DamageScope<'a>,
    pub dropped: &'a [Condition],
}

/// One atomic step. Its first number is the member that acts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DamageStep {
    Strike(DamageFault),
    Return(usize),
    Confirm(usize),
    /// All members hear the present state of this one.
    Gossip(usize),
    LearnBucket(usize),
    /// A routine comparison brings the write to this home.
    Repair(usize),
    Deliver(usize, usize),
    Redirect(usize),
    RefillRows(usize),
    /// A refill may end although the block is among the rows that it compares, but nothing can rely on that.
    RefillRowsDespiteBlock(usize),
    RefillPieces(usize),
    /// The new home is filled, and the layout settles.
    Settle,
    HandOver(usize),
    EndHandover,
    /// The next comparison of a preparation.
    Compare(usize),
    AskForCopies(usize),
    SetRowsAside(usize),
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

impl DamageModel<'_> {
    fn has(&self, condition: Condition) -> bool {
        !self.dropped.contains(&condition)
    }

    /// Whether a check passes, as it always does once its condition is dropped.
    fn passes(&self, condition: Condition, check: bool) -> bool {
        check || !self.has(condition)
    }

    const fn stand_in(&self) -> usize {
        self.scope.members - 1
    }

    /// The state after a step, if the step is possible.
    fn after(&self, state: &DamageState, step: DamageStep) -> Option<DamageState> {
        let mut next = *state;
        match step {
            DamageStep::Strike(fault) => self.strike(&mut next, fault)?,
            DamageStep::Return(member) => {
                require(!state.members[member].is_up)?;
                (next.members[member].is_up, next.members[member].told.is_up) = (true, true);
                self.member_returned(&mut next);
            }
            DamageStep::Confirm(member) => next.members[member].is_confirmed = true,
            DamageStep::Gossip(member) => next.gossip(member),
            DamageStep::LearnBucket(member) => next.learn_bucket(member)?,
            DamageStep::Repair(home) => next.repair(home)?,
            DamageStep::Deliver(member, home) => self.deliver(&mut next, member, home)?,
            DamageStep::Redirect(member) => next.redirect(member)?,
            DamageStep::RefillRows(member) => next.refill_rows(member, false)?,
            DamageStep::RefillRowsDespiteBlock(member) => next.refill_rows(member, true)?,
            DamageStep::RefillPieces(member) => self.refill_pieces(&mut next, member)?,
            DamageStep::Settle => self.settle(&mut next)?,
            DamageStep::HandOver(member) => next.hand_over(member)?,
            DamageStep::EndHandover => self.end_handover(&mut next)?,
            DamageStep::Compare(member) => self.compare(&mut next, member)?,
            DamageStep::AskForCopies(member) => self.ask_for_copies(&mut next, member)?,
            DamageStep::SetRowsAside(member) => self.set_rows_aside(&mut next, member)?,
        }
        require(next != *state)?;
        for member in members_of(next.listed) {
            self.judge_lasting_damage(&mut next, member);
        }
        Some(next)
    }

    fn strike(&self, state: &mut DamageState, fault: DamageFault) -> Option<()> {
        state.struck_count += 1;
        let running = |member: usize| require(state.running() & bit(member) != 0).map(|()| member);
        match fault {
            DamageFault::DamageTable(member, block) => {
                require(state.members[running(member)?].block.is_none())?;
                state.members[member].block = Some(block);
                if block == Block::Registry {
                    self.restart(state, member);
                }
            }
            DamageFault::LoseDisk(member) => {
                state.members[running(member)?].lose_rows();
                self.restart(state, member);
            }
            DamageFault::LosePieces(member) => {
                state.members[running(member)?].is_refilling = true;
                self.restart(state, member);
            }
            DamageFault::Leave(member) => state.members[running(member)?].is_up = false,
            DamageFault::Restart(member) => {
                state.members[running(member)?].is_confirmed = false;
                self.restart(state, member);
            }
            DamageFault::FillUp(member) => state.members[running(member)?].is_full = true,
            DamageFault::WriteAlone(member) => {
                let writer = running(member)?;
                for (at, other) in state.members.iter_mut().enumerate() {
                    (other.has_row, other.hint) = (at == writer, None);
                }
                self.member_returned(state);
            }
            DamageFault::Remove(member) => self.remove(state, member)?,
            DamageFault::Move => state.begin_change(self.homes_without(state, self.scope.homes - 1))?,
            DamageFault::Shrink => state.begin_change(bit(0))?,
            DamageFault::AcceptSingleCopies => {
                require(state.change == Change::AtRest)?;
                state.change = Change::Moving {
                    removed: 1,
                    are_rows_whole: true,
                };
            }
        }
        Some(())
    }

    /// The others notice a restart by the new connection, even before gossip tells them of the new process.
    fn restart(&self, state: &mut DamageState, member: usize) {
        (
            state.members[member].told.is_confirmed,
            state.members[member].preparation,
        ) = (false, None);
        self.member_returned(state);
    }

    fn initial_state(&self, holders: Set) -> DamageState {
        let mut members = [Member::SOUND; _];
        for holder in members_of(holders) {
            if holder < self.scope.homes {
                members[holder].has_row = true;
            } else {
                members[holder].hint = Some(Hint::for_homes(bit(self.scope.homes - 1)));
            }
        }
        DamageState {
            members,
            listed: bit(self.scope.members) - 1,
            gone: 0,
            homes: bit(self.scope.homes) - 1,
            change: Change::AtRest,
            struck_count: 0,
            harm: None,
        }
    }
}

impl Model for DamageModel<'_> {
    type State = DamageState;
    type Step = DamageStep;

    /// The write lies on any `client_w` homes. The stand-in may have taken the place of the last home.
    fn initial_states(&self) -> Vec<DamageState> {
        let (homes, stand_in) = (bit(self.scope.homes) - 1, bit(self.stand_in()));
        let with_stand_in = homes >> 1 | stand_in;
        (1..bit(self.scope.members))
            .filter(|set| set.count_ones() == self.scope.client_w && (set & !homes == 0 || set & !with_stand_in == 0))
            .map(|holders| self.initial_state(holders))
            .collect()
    }

    fn steps(&self, state: &DamageState, next: &mut Vec<(DamageStep, DamageState)>) {
        use DamageStep::{
            AskForCopies, Compare, Confirm, Deliver, EndHandover, Gossip, HandOver, LearnBucket, Redirect,
            RefillPieces, RefillRows, RefillRowsDespiteBlock, Repair, Return, SetRowsAside, Settle, Strike,
        };
        let mut add = |step| next.extend(self.after(state, step).map(|after| (step, after)));
        let fault = self.scope.faults.get(usize::from(state.struck_count));
        let of_cluster = fault.copied().map(Strike).into_iter().chain([Settle, EndHandover]);
        of_cluster.for_each(&mut add);
        for member in members_of(state.staying()) {
            for step in [Return, Confirm, Gossip] {
                add(step(member));
            }
        }
        for member in members_of(state.running()) {
            for step in [LearnBucket, Repair, Redirect, HandOver] {
                add(step(member));
            }
            for step in [RefillRows, RefillRowsDespiteBlock, RefillPieces] {
                add(step(member));
            }
            for step in [Compare, AskForCopies, SetRowsAside] {
                add(step(member));
            }
            let owed = state.members[member].hint.map_or(0, |hint| hint.owed);
            members_of(owed).for_each(|home| add(Deliver(member, home)));
        }
    }

    fn broken_promise(&self, state: &DamageState) -> Option<&'static str> {
        state.harm.map(|harm| match harm {
            Harm::LastCopy => KEPT,
            Harm::Majority => SERVED,
        })
    }

    fn situations(&self) -> &'static [&'static str] {
        &[SET_ASIDE, STRUCK]
    }

    fn situations_met(&self, _: &DamageState, step: &DamageStep, after: &DamageState) -> u32 {
        let is_struck = usize::from(after.struck_count) == self.scope.faults.len();
        u32::from(matches!(step, DamageStep::SetRowsAside(_))) | u32::from(is_struck) << 1
    }

    /// A full member cannot heal, but it must go on serving its intact rows.
    fn is_converged(&self, state: &DamageState) -> bool {
        let is_healed = |at: usize| {
            let member = state.members[at];
            let lacks_write = state.homes & bit(at) != 0 && !member.has_row && state.holders() != 0;
            let is_whole = member.block.is_none() && !lacks_write;
            member.is_up && !member.is_filling && !member.is_refilling && (is_whole || member.is_full)
        };
        !self.scope.must_heal || state.change == Change::AtRest && members_of(state.listed).all(is_healed)
    }

    fn is_reliable(&self, step: &DamageStep) -> bool {
        !matches!(step, DamageStep::Strike(_) | DamageStep::RefillRowsDespiteBlock(_))
    }
}
