//! A listing that has every write that was acknowledged before it began, or names the members that may hide one (rule M11).
//!
//! A survey first asks all members for which partitions they hold hints, so that only those members are walked. The
//! listing then asks all homes of each shard, and in each stage asks the holders of hints before the homes.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::coordinators::list::ListOp;
use crate::coordinators::roll_call::{RollCall, possible_holders, require_home, storing_members};
use crate::coordinators::{CoordinatorLayer, CoordinatorStep};
use crate::replica::step::{About, Step};
use crate::types::garbage::{GcReply, GcRequest};
use crate::types::ids::{NodeId, Partition};
use crate::types::planted::Planted;
use crate::wire::message::{Message, OpId};
use crate::wire::operation::{Operation, Progress};
use crate::wire::request::{Answer, ListOutcome, ReadFault, ReadGap};

/// What a whole listing knows beyond a plain one.
pub(super) struct WholeListing {
    roll: RollCall,
    /// The members that have answered the survey.
    surveyed: Vec<NodeId>,
    holders: BTreeSet<(Partition, NodeId)>,
    /// The questions to homes that wait until the holders of hints have answered.
    deferred: BTreeMap<NodeId, Vec<usize>>,
    gap: ReadGap,
}

/// Asks all members about their hints, and then begins the listing.
pub(crate) struct HintSurveyOp {
    id: OpId,
    /// `None`: the listing has begun.
    pending: Option<(Box<ListOp>, WholeListing)>,
}

impl HintSurveyOp {
    pub(crate) fn new(step: &mut CoordinatorStep<'_>, deadline_ms: u32, list: Box<ListOp>) -> Self {
        let mut roll = RollCall::new(step, &list.list.settings, deadline_ms);
        roll.call(step, storing_members(step));
        let whole = WholeListing {
            roll,
            surveyed: Vec::new(),
            holders: BTreeSet::new(),
            deferred: BTreeMap::new(),
            gap: ReadGap::default(),
        };
        Self {
            id: step.new_op(),
            pending: Some((list, whole)),
        }
    }

    fn ask(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if let Some((list, whole)) = &self.pending {
            for node in &whole.roll.waiting {
                let (op, ask) = (self.id, GcRequest::Hints(list.partitions.clone()));
                step.send(*node, Message::GcRequest { op, ask }, About::default());
            }
        }
        self.advance(step)
    }

    fn advance(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        let Some((mut list, whole)) = self.pending.take_if(|(_, whole)| whole.roll.is_over(step)) else {
            return RollCall::next_wake(step);
        };
        list.silent_holders.clone_from(&whole.roll.silent);
        list.whole = Some(Box::new(whole));
        step.spawned.push(list);
        Progress::Done
    }
}

impl Operation<CoordinatorLayer> for HintSurveyOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn start(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.ask(step)
    }

    fn reply(&mut self, step: &mut CoordinatorStep<'_>, from: NodeId, message: Message) -> Progress {
        if let (Some((_, whole)), Message::GcReply { result, .. }) = (&mut self.pending, message)
            && whole.roll.note(from, matches!(result, Ok(GcReply::Hints(_))))
            && let Ok(GcReply::Hints(held)) = result
        {
            let hinted = held.partitions.into_iter().filter(|(_, holds, _)| *holds);
            whole.holders.extend(hinted.map(|(partition, ..)| (partition, from)));
            whole.surveyed.push(from);
        }
        self.advance(step)
    }

    fn timer(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if let Some((_, whole)) = &mut self.pending {
            whole.roll.time_out(step);
        }
        self.ask(step)
    }

    fn layout_changed(&mut self, step: &mut CoordinatorStep<'_>) -> Option<Progress> {
        Some(self.ask(step))
    }

    fn peer_down(&mut self, step: &mut CoordinatorStep<'_>, node: NodeId) -> Progress {
        if let Some((_, whole)) = &mut self.pending {
            whole.roll.note(node, false);
        }
        self.advance(step)
    }
}

impl ListOp {
    /// The members to ask about a shard. The first home is walked before the holders of hints, so it is asked twice if
    /// there are any.
    pub(super) fn all_copies_of(&self, step: &CoordinatorStep<'_>, shard: usize) -> Result<Vec<NodeId>, ReadFault> {
        let (settings, partition) = (&self.list.settings, self.partitions[shard]);
        let mut members = possible_holders(step, settings, partition);
        members.retain(|node| self.can_be_asked(step, shard, *node) && !self.silent_holders.contains(node));
        let is_home = |node: &NodeId| step.layout().is_home(*node, partition, settings.copies());
        let (mut copies, mut holders): (Vec<NodeId>, Vec<NodeId>) = members.into_iter().partition(is_home);
        require_home(step, settings, partition, &copies)?;
        copies.sort_by_key(|node| (step.is_unresponsive(*node), *node != step.me()));
        holders.retain(|node| (self.whole.iter()).any(|whole| whole.holders.contains(&(partition, *node))));
        if !holders.is_empty() && !step.is_planted(Planted::HomesAskedBeforeStandIns) {
            holders.push(copies[0]);
        }
        copies.extend(holders);
        Ok(copies)
    }

    /// Holds back the questions to homes if this stage also asks holders of hints.
    pub(super) fn defer_homes(&mut self, step: &CoordinatorStep<'_>) {
        let Some(mut whole) = self.whole.take() else { return };
        let [mut first, mut second]: [BTreeMap<NodeId, Vec<usize>>; 2] = Default::default();
        for (node, mut fetches) in core::mem::take(&mut self.asked) {
            fetches.dedup();
            for at in fetches {
                let is_second = self.is_home(step, at, node) != step.is_planted(Planted::HomesAskedBeforeStandIns);
                let stage = if is_second { &mut second } else { &mut first };
                stage.entry(node).or_default().push(at);
            }
        }
        (self.asked, whole.deferred) = if first.is_empty() {
            (second, first)
        } else {
            (first, second)
        };
        self.whole = Some(whole);
    }

    /// Makes the questions that were held back the present ones. Returns whether there are any.
    pub(super) fn resume_deferred(&mut self) -> bool {
        if let Some(whole) = &mut self.whole {
            self.asked = core::mem::take(&mut whole.deferred);
        }
        !self.asked.is_empty()
    }

    /// Whether a member that has timed out must be asked again, because its silence would leave a gap.
    pub(super) fn needs_slow_member(&self, step: &CoordinatorStep<'_>) -> bool {
        (self.whole.iter()).any(|whole| !whole.roll.tolerates(step, self.silent_holders.len() + 1))
    }

    /// Notes who has not answered in the fetch that ends now.
    pub(super) fn note_gaps(&mut self, step: &CoordinatorStep<'_>) {
        let Some(whole) = &mut self.whole else { return };
        let settings = &self.list.settings;
        for fetch in &self.fetch {
            let partition = self.partitions[fetch.shard];
            let holds_nothing = |node| {
                whole.surveyed.contains(&node)
                    && !whole.holders.contains(&(partition, node))
                    && !step.layout().is_home(node, partition, settings.copies())
            };
            let is_heard = |node| fetch.copies.contains(&node) || holds_nothing(node);
            whole.gap.add_partition(step, settings, partition, is_heard);
        }
    }

    pub(super) fn answer_with(&mut self, page: ListOutcome) -> Answer {
        match self.whole.take() {
            Some(whole) => Answer::WholePage(page, whole.gap),
            None => Answer::Page(page),
        }
    }
}
