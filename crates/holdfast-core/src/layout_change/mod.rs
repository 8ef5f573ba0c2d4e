//! Changes of the layout, from the operator's request to the last byte moved (rules L2 to L5).
//!
//! 1. `plan.rs` checks the change, and `choose.rs` has the members choose a joint layout.
//! 2. `fill.rs` copies rows and acceptor states to the new homes. Requests need both sets of homes meanwhile.
//!    Where one home or two members stay, the first home then reads its copies (`own_copies.rs`).
//! 3. `progress_poll.rs` finds the new homes filled, and proposes the settled layout.
//! 4. `handover/` moves the chunks. Former homes drop what all present homes have confirmed.
//! 5. `progress_poll.rs` finds the chunks moved, and proposes a layout that says so, without drained members.
//!
//! A conversion to another code repeats the last two steps for one range of partitions after another (rule E9).
//!
//! **Invariant**: each step follows from the layout and the disks alone, so any member goes on after
//! a crash.

mod autopilot;
mod choose;
mod duties;
mod fill;
mod half_check;
mod handover;
mod own_copies;
mod plan;
mod progress_poll;
mod take_over;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::anti_entropy::AntiEntropyStep;
use crate::coordinators::CoordinatorStep;
use crate::layout::duty::DiskDuty;
use crate::layout::{CodeFacts, Cover, Layout, LayoutChange, LayoutRefusal, LayoutStamp};
use crate::membership::code_facts::code_facts;
use crate::replica::layouts::{HandoverStage, LayoutState};
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::member::facts::Trust;
use crate::types::planted::Planted;
use crate::wire::operation::{Layer, Operation};

pub use autopilot::AutopilotObstacle;
pub(crate) use choose::ChooseOp;
pub(crate) use half_check::HalfCheckOp;
pub(crate) use plan::plan;

/// The interval for checking what a change of the layout needs next, in milliseconds.
const CHECK_MS: u64 = 500;

pub(crate) struct LayoutLayer;

impl Layer for LayoutLayer {
    type Step<'a> = LayoutStep<'a>;
}

/// The data that this node has moved for layout changes since its start, and what it still has to move.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct MoveStats {
    /// Rows that this node has fetched as a new home, or sent as a former home.
    pub rows_moved: u64,
    /// Bytes of the rows and chunks that this node has moved for layout changes.
    pub bytes_moved: u64,
    /// Bytes of chunks that this node must still hand over. They are counted once the layout is settled.
    pub bytes_left: u64,
    /// The number of old homes that this node, as a new home, may still have to copy rows from.
    pub sources_left: usize,
    /// The member from which this node is copying rows, and the partition that the copy has reached. While the node reads
    /// its own copies (rule U2), it is that member itself.
    pub filling_from: Option<(NodeId, u16)>,
    /// A member that is down or refuses requests, and so holds up this node's part of the layout change.
    pub waits_for: Option<NodeId>,
    /// The layout in which this node's part keeps failing at the same point, although it is retried (rule U2).
    pub stalled_in: Option<LayoutStamp>,
    /// The first dead member that the autopilot on this node cannot replace, and the reason.
    pub autopilot_blocked: Option<(NodeId, AutopilotObstacle)>,
}

/// The state of this node's running work on layout changes.
#[derive(Default)]
pub(crate) struct LayoutWork {
    check_us: u64,
    last_source: Option<NodeId>,
    /// While filling is stalled, the most pages that a failed attempt has copied.
    stalled_pages: u64,
    is_handing_over: bool,
    /// The number of running `ProgressPoll`s and `ChooseOp`s.
    steering: usize,
    /// The layouts that the running `ChooseOp`s propose.
    pub(crate) proposals: Vec<Arc<Layout>>,
    /// The one among those whose `ChooseOp` may begin ballots. The others wait until it ends.
    voting_on: Option<Arc<Layout>>,
    /// Since when this node has held an accepted proposal for the next layout, in monotonic microseconds.
    accepted_us: Option<u64>,
    /// The members that are down, and since when that set has been unchanged, in monotonic microseconds.
    outage: Option<(autopilot::Outage, u64)>,
    duties: BTreeMap<DiskDuty, duties::DutyProgress>,
    /// The size of this node's store, as last measured by the runtime.
    pub(crate) stored_bytes: Option<u64>,
    pub(crate) stats: MoveStats,
}

impl LayoutWork {
    /// When the layout change is checked next, if at all. The autopilot needs no timer, because gossip wakes the node.
    pub(crate) fn next_us(&self, layout: &Layout, state: &LayoutState, is_filling: bool) -> Option<u64> {
        let is_busy = layout.is_changing()
            || layout.is_moving_chunks()
            || layout.awaits_conversion_step()
            || state.handover() != HandoverStage::Done
            || state.has_accepted();
        (is_busy || is_filling || self.steering > 0).then_some(self.check_us)
    }
}

/// What the operations of a layout change may read and modify while they handle one event.
pub(crate) struct LayoutStep<'a> {
    below: CoordinatorStep<'a>,
    work: &'a mut LayoutWork,
    /// New operations of the layout change, which start once the present input has been handled.
    pub(crate) begun: Vec<Box<dyn Operation<LayoutLayer>>>,
}

impl<'a> LayoutStep<'a> {
    pub(crate) const fn new(below: CoordinatorStep<'a>, work: &'a mut LayoutWork) -> Self {
        Self {
            below,
            work,
            begun: Vec::new(),
        }
    }

    pub(crate) const fn coordinators(&self) -> &CoordinatorStep<'a> {
        &self.below
    }

    pub(crate) const fn coordinators_mut(&mut self) -> &mut CoordinatorStep<'a> {
        &mut self.below
    }

    pub(crate) const fn anti_entropy_mut(&mut self) -> &mut AntiEntropyStep<'a> {
        self.below.anti_entropy_mut()
    }

    /// Schedules a check of the layout change's progress right after the present input.
    pub(crate) const fn check_layout_soon(&mut self) {
        self.work.check_us = 0;
    }

    /// Starts the next work of a layout change, if a check is due: filling, handover, a poll or a vote.
    pub(crate) fn check_layout_if_due(&mut self) {
        if self.now().mono_us < self.work.check_us {
            return;
        }
        self.work.check_us = self.now().after_ms(CHECK_MS);
        if !self.disk().trust().is_confirmed() || self.layout().role(self.me()).is_none() {
            return;
        }
        fill::FillOp::spawn_if_needed(self);
        handover::HandoverOp::spawn_if_needed(self);
        ChooseOp::finish_if_overdue(self);
        if !self.layout().taken_over_from().is_empty() {
            return self.complete_take_over();
        }
        self.pursue_duties();
        let overdue = self.overdue_members();
        if self.work.steering > 0 || !self.is_first_voter() {
            return;
        }
        // The autopilot does not wait for a running change, which could not finish without the dead members.
        if let Some(overdue) = overdue
            && let Some(next) = self.plan_replacement(&overdue)
        {
            return ChooseOp::propose(self, next);
        }
        if let Some(next) = self.layout().after_return(|node| self.is_up(node)) {
            return ChooseOp::propose(self, next);
        }
        if self.layout().is_changing() || self.may_chunks_have_moved() {
            progress_poll::ProgressPoll::spawn(self);
        }
    }

    /// Whether all members could have finished their handover. Chunks may move for days, so only then are they polled.
    fn may_chunks_have_moved(&self) -> bool {
        let could_all_agree = self.layouts().handover() == HandoverStage::Done
            && self.layout().chunk_holders().all(|node| self.is_up(node));
        (self.layout().is_moving_chunks() || self.layout().awaits_conversion_step()) && could_all_agree
    }

    fn plan(&self, change: &LayoutChange) -> Result<Layout, LayoutRefusal> {
        let (registry, planted) = (self.buckets().registry(), self.config().planted);
        plan(self.layout(), self.membership(), registry, change, planted)
    }

    fn code_facts(&self) -> CodeFacts {
        code_facts(
            self.layout(),
            self.membership(),
            self.buckets().registry(),
            self.config().planted,
        )
    }

    /// The members that count as lost while the members in `down` are down, and how the budget covers them (rule T1).
    fn judge_losses(&self, down: &BTreeSet<NodeId>) -> (BTreeSet<NodeId>, Option<Cover>) {
        let (layout, facts) = (self.layout(), self.code_facts());
        let lost = layout.lost_members(down, &facts);
        let cover = layout.cover_with(&lost, &self.buckets().registry().quorums(layout), &facts);
        (lost, cover)
    }

    /// Like [`Self::judge_losses`] for a removal, against which known damage counts as well (rule R5). The error names a
    /// damaged member, unless the budget is exceeded even without the damage.
    fn cover_of_removal(&self, down: &BTreeSet<NodeId>) -> Result<Cover, Option<NodeId>> {
        let (layout, facts) = (self.layout(), self.code_facts());
        let (unsound, quorums) = (
            layout.unsound_members(down, &facts),
            self.buckets().registry().quorums(layout),
        );
        layout.cover_with(&unsound, &quorums, &facts).ok_or_else(|| {
            let (lost, cover) = self.judge_losses(down);
            cover.and_then(|_| unsound.difference(&lost).next().copied())
        })
    }

    /// Whether the planted fault `AutopilotWaitsWhileJoint` stops the autopilot now.
    fn waits_while_joint(&self) -> bool {
        self.is_planted(Planted::AutopilotWaitsWhileJoint) && self.layout().is_joint()
    }

    /// The size of this node's store. Until the runtime has measured it, the usage of the whole file system is used,
    /// which errs on the safe side.
    fn stored_bytes(&self) -> u64 {
        let by_file_system = || Some(self.membership().gossip.facts_of(self.me())?.disk_used_bytes);
        self.work.stored_bytes.or_else(by_file_system).unwrap_or(0)
    }

    /// Whether this node is the first healthy voter, which proposes the next layout so that proposals seldom compete.
    /// Safety never depends on there being only one proposer.
    fn is_first_voter(&self) -> bool {
        let is_sound = |node| {
            self.membership()
                .gossip
                .facts_of(node)
                .is_some_and(|facts| facts.trust == Trust::Sound)
        };
        let can = |node: &NodeId| self.is_up(*node) && is_sound(*node);
        self.layout().voters().find(can) == Some(self.me())
    }

    fn is_stalled(&self) -> bool {
        self.work.stats.stalled_in == Some(self.layout().stamp())
    }

    fn set_stalled(&mut self, is_stalled: bool) {
        self.work.stats.stalled_in = is_stalled.then(|| self.layout().stamp());
    }

    /// Counts moved bytes, and returns the time at which the throttle allows moving more.
    fn throttle(&mut self, bytes: u64) -> u64 {
        self.work.stats.bytes_moved += bytes;
        self.now().after_us(self.layout().move_us(self.me(), bytes))
    }
}

impl<'a> Parts<'a> for LayoutStep<'a> {
    fn replica(&self) -> &ReplicaStep<'a> {
        self.below.replica()
    }

    fn replica_mut(&mut self) -> &mut ReplicaStep<'a> {
        self.below.replica_mut()
    }
}
