//! A listing that has every write that was acknowledged before it began, or names the members that may hide one (rule M11).
//!
//! A survey first asks all members for which partitions they hold hints, so that only those members are walked. The
//! listing then asks all homes of each shard, and those holders of hints.
//! A plain listing that cannot reach R homes of a shard is carried out in the same way (rule Q6).

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::coordinators::CoordinatorStep;
use crate::coordinators::list::ListOp;
use crate::coordinators::roll_call::{possible_holders, require_home};
use crate::coordinators::survey::{HintSurvey, HintSurveyOp};
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::wire::request::{Answer, ListOutcome, ReadFault, ReadGap};

/// What a listing does if members that did not answer may hold an acknowledged write.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnGap {
    /// The listing names the silent members in its result (rule M11).
    Report,
    /// The listing fails, unless R homes have answered or the survey of hints proves it complete (rule Q6).
    RequireProof,
    /// The listing returns whatever any member has, and reports all members as silent, since any may have lost data.
    Salvage,
}

/// The additional state of a listing that is a whole read.
pub(super) struct WholeListing {
    survey: HintSurvey,
    gap: ReadGap,
    on_gap: OnGap,
}

impl ListOp {
    /// Surveys all members for hints, and then begins this listing as a whole read.
    pub(crate) fn begin_whole(mut self: Box<Self>, step: &mut CoordinatorStep<'_>, on_gap: OnGap) {
        let (settings, partitions, deadline_us) = (self.list.settings, self.partitions.clone(), self.deadline_us);
        let next = move |survey: HintSurvey| {
            self.silent_holders.clone_from(&survey.roll.silent);
            // A salvage read also queries the members that refused the survey, because abstaining members answer it.
            if on_gap == OnGap::Salvage {
                self.silent_holders.clear();
            }
            self.whole = Some(Box::new(WholeListing {
                survey,
                gap: ReadGap::default(),
                on_gap,
            }));
            self as _
        };
        HintSurveyOp::spawn(step, &settings, partitions, None, deadline_us, Box::new(next));
    }

    pub(super) fn is_salvage(&self) -> bool {
        (self.whole.iter()).any(|whole| whole.on_gap == OnGap::Salvage)
    }

    /// Restarts a plain listing as a whole read, because fewer than R homes of some shard are reachable.
    pub(super) fn restart_for_proof(&self, step: &mut CoordinatorStep<'_>) {
        let mut next = Self::new(step, self.origin, 0, self.list.clone());
        (next.deadline_us, next.page.by_stand_ins) = (self.deadline_us, true);
        next.short_page_us = self.short_page_us;
        next.begin_whole(step, OnGap::RequireProof);
    }

    /// The members that a whole listing queries about a shard: its homes, and then the holders of its hints.
    pub(super) fn all_copies_of(&self, step: &CoordinatorStep<'_>, shard: usize) -> Result<Vec<NodeId>, ReadFault> {
        let (settings, partition) = (&self.list.settings, self.partitions[shard]);
        let mut members = possible_holders(step, settings, partition);
        members.retain(|node| self.can_be_asked(step, shard, *node) && !self.silent_holders.contains(node));
        let is_home = |node: &NodeId| step.layout().is_home(*node, partition, settings.copies());
        let (mut copies, mut holders): (Vec<NodeId>, Vec<NodeId>) = members.into_iter().partition(is_home);
        if self.is_salvage() {
            // If no home is left, a salvage lists this node's own rows, so that it can go on with the other shards.
            let may_hold = |node| (self.whole.iter()).any(|whole| !whole.survey.holds_no_hints(node, partition));
            copies.extend(holders.iter().filter(|node| may_hold(**node)));
            let can_walk = self.can_be_asked(step, shard, step.me()) && !self.silent_holders.contains(&step.me());
            copies.extend((copies.is_empty() && can_walk).then(|| step.me()));
            if !copies.is_empty() {
                return Ok(copies);
            }
        }
        require_home(step, settings, partition, &copies)?;
        copies.sort_by_key(|node| (step.is_unresponsive(*node), step.distance_to(*node)));
        holders.retain(|node| (self.whole.iter()).any(|whole| whole.survey.holds_hints(*node, partition)));
        copies.extend(holders);
        Ok(copies)
    }

    /// Whether a member that has timed out must be retried, because the whole listing could miss a write without it.
    pub(super) fn needs_slow_member(&self, step: &CoordinatorStep<'_>) -> bool {
        (self.whole.iter()).any(|whole| !whole.survey.roll.tolerates(step, self.silent_holders.len() + 1))
    }

    /// Records where silent members may hide a write from the finished fetch, or fails if the listing needs a proof.
    pub(super) fn note_gaps(&mut self, step: &CoordinatorStep<'_>) -> Result<(), ReadFault> {
        let Some(whole) = &mut self.whole else { return Ok(()) };
        let settings = &self.list.settings;
        for fetch in &self.fetch {
            let partition = self.partitions[fetch.shard];
            if whole.on_gap == OnGap::RequireProof {
                whole.survey.require_proof(step, settings, partition, &fetch.copies)?;
                continue;
            }
            let holds_nothing = |node| {
                whole.survey.holds_no_hints(node, partition)
                    && !step.layout().is_home(node, partition, settings.copies())
            };
            let is_heard =
                |node| whole.on_gap == OnGap::Report && (fetch.copies.contains(&node) || holds_nothing(node));
            whole.gap.add_partition(step, settings, partition, is_heard);
        }
        Ok(())
    }

    pub(super) fn answer_with(&mut self, page: ListOutcome) -> Answer {
        match self.whole.take() {
            Some(whole) if whole.on_gap != OnGap::RequireProof => Answer::WholePage(page, whole.gap),
            _ => Answer::Page(page),
        }
    }
}
