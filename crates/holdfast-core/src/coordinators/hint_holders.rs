//! Finds the nodes that a read queries in addition to R homes: those with hints for the partition (rule Q3).
//!
//! Hints contain acknowledged writes that the homes may not have yet. Their holders do not count among the R, and the
//! read's result names those that stayed silent. Gossip reports hints late, so after a home's return a read also asks
//! the other homes and the likely stand-ins. Usually there is nobody to ask.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::coordinators::CoordinatorStep;
use crate::membership::READ_PATIENCE_US;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::stand_ins::{host_of, zone_of};
use crate::types::bucket::{BucketSettings, Copies};
use crate::types::ids::{NodeId, Partition};
use crate::types::member::facts::Trust;
use crate::types::planted::Planted;

/// The other members that gossip names as hint holders of a partition, best first. Includes members that are down, but
/// not the partition's homes.
pub(crate) fn holders_of(step: &CoordinatorStep<'_>, partition: Partition, n: Copies) -> Vec<NodeId> {
    let told: Vec<NodeId> = step.membership().gossip.hint_holders(partition).collect();
    if told.is_empty() {
        return told;
    }
    let layout = step.layout();
    let beyond = layout
        .preference_list(partition)
        .filter(|node| !layout.is_home(*node, partition, n));
    beyond.filter(|node| told.contains(node)).collect()
}

/// The members that are up and may have a write that R homes have missed: all homes, and the likely stand-ins if a home
/// has just returned. The list is empty unless there are hints, or a home has just returned.
pub(crate) fn likely_holders(
    step: &CoordinatorStep<'_>,
    settings: &BucketSettings,
    partition: Partition,
) -> Vec<NodeId> {
    let (layout, n, members) = (step.layout(), settings.copies(), step.membership());
    let has_stand_ins = settings.sloppy && layout.members().len() > layout.homes_count(n);
    let do_quorums_overlap = settings.r.saturating_add(settings.w) > settings.n;
    if !has_stand_ins || !do_quorums_overlap || step.is_planted(Planted::ReturnedHomesSuffice) {
        return Vec::new();
    }
    let has_returned = (layout.homes(partition, n)).any(|home| members.has_just_returned(step.now(), home));
    let has_hints = step.hints().index().are_of(partition) || members.gossip.hint_holders(partition).next().is_some();
    if !has_returned && !has_hints {
        return Vec::new();
    }
    let mut holders = Vec::from_iter(layout.homes(partition, n));
    if has_returned {
        holders.extend(likely_stand_ins(step, settings, partition));
    }
    holders.retain(|node| is_answering(step, *node));
    holders
}

fn is_answering(step: &CoordinatorStep<'_>, node: NodeId) -> bool {
    step.is_up(node) && !step.membership().is_long_silent(step.now(), node)
}

/// The members that a recent write has probably chosen as stand-ins. Some of them may be down now.
///
/// **Weak:** a write also skips members that are full, slow or cut off from its coordinator alone. Only gossip reveals that.
fn likely_stand_ins(step: &CoordinatorStep<'_>, settings: &BucketSettings, partition: Partition) -> Vec<NodeId> {
    let (layout, n) = (step.layout(), settings.copies());
    let w = usize::from(layout.settled_settings(*settings).w);
    let has_returned = |node: &NodeId| step.membership().has_just_returned(step.now(), *node);
    let others = || (layout.preference_list(partition)).filter(|node| !layout.is_home(*node, partition, n));
    // If no home answers, the node that took the put coordinates it. With W=1 it may have the only copy.
    if w == 1 {
        return others().collect();
    }
    let mut stand_ins = up_to_steady(step, others(), w);
    // A write prefers another member of the absent home's host or zone, wherever that is in the list (rules K6, Z2).
    let returned_homes = layout.homes(partition, n).filter(has_returned);
    for (home, place_of) in returned_homes.flat_map(|home| [host_of, zone_of].map(|place_of| (home, place_of))) {
        let Some(place) = place_of(layout, home) else { continue };
        let neighbours = others().filter(|node| place_of(layout, *node) == Some(place));
        let mut neighbours = up_to_steady(step, neighbours, 1);
        neighbours.retain(|node| !stand_ins.contains(node));
        stand_ins.extend(neighbours);
    }
    stand_ins
}

/// Picks stand-in candidates in order until `wanted` of them are steady: they answer, and have not just returned. A
/// write may have chosen or skipped each unsteady one. After this node's start all members count as just returned, so
/// unsteady ones are limited, or each read would query the whole cluster.
fn up_to_steady(step: &CoordinatorStep<'_>, candidates: impl Iterator<Item = NodeId>, wanted: usize) -> Vec<NodeId> {
    let (mut chosen, mut steady_count, mut returned_count) = (Vec::new(), 0, 0);
    for node in candidates {
        let is_steady = is_answering(step, node) && !step.membership().has_just_returned(step.now(), node);
        if is_steady || returned_count < 2 * wanted {
            chosen.push(node);
            steady_count += usize::from(is_steady);
            returned_count += usize::from(is_answering(step, node) && !is_steady);
        }
        if steady_count == wanted {
            break;
        }
    }
    chosen
}

/// When a read stops waiting for hint holders that it queried at `asked_us`. It spends at most half its time on them.
pub(crate) fn holders_deadline_us(asked_us: u64, deadline_us: u64) -> u64 {
    asked_us + READ_PATIENCE_US.min(deadline_us.saturating_sub(asked_us) / 2)
}

/// Counts the known or likely holders of a partition's hints that are down, or may have lost their hints with their rows.
/// Each of them may have had one of a write's W copies, so a read must wait for the remaining holders (rule Q3).
pub(crate) fn absent_stand_ins(step: &CoordinatorStep<'_>, settings: &BucketSettings, partition: Partition) -> usize {
    if !settings.sloppy {
        return 0;
    }
    let mut stand_ins = BTreeSet::from_iter(likely_stand_ins(step, settings, partition));
    stand_ins.extend(holders_of(step, partition, settings.copies()));
    let is_unsound = |node| (step.membership().gossip.facts_of(node)).is_some_and(|facts| facts.trust != Trust::Sound);
    let is_absent = |node: &NodeId| !step.is_up(*node) || is_unsound(*node);
    stand_ins.into_iter().filter(is_absent).count()
}

/// Tracks which hint holders one read has queried, and which of them have answered.
#[derive(Clone, Debug, Default)]
pub(crate) struct HintHolders {
    /// The hint holders whose replies are pending.
    asked: Vec<NodeId>,
    /// The hint holders that are down or have refused the read.
    unheard: Vec<NodeId>,
    heard: Vec<NodeId>,
    /// The likely stand-ins that are queried although gossip knows of no hints on them.
    guessed: Vec<NodeId>,
}

impl HintHolders {
    /// Finds the hint holders of a partition. The caller must query those that [`Self::asked`] returns.
    pub(crate) fn of(step: &CoordinatorStep<'_>, partition: Partition, n: Copies) -> Self {
        let mut holders = Self::default();
        for node in holders_of(step, partition, n) {
            if step.is_up(node) {
                holders.asked.push(node);
            } else {
                holders.unheard.push(node);
            }
        }
        holders
    }

    /// Tracks exactly the given hint holders, which the caller must query.
    pub(crate) fn asking(asked: Vec<NodeId>) -> Self {
        Self {
            asked,
            ..Self::default()
        }
    }

    /// Adds a node that may hold hints which gossip has not reported yet.
    pub(crate) fn guess(&mut self, node: NodeId) {
        if !self.asked.contains(&node) {
            self.asked.push(node);
            self.guessed.push(node);
        }
    }

    pub(crate) fn heard(&self) -> &[NodeId] {
        &self.heard
    }

    /// How many hint holders are up, but have refused this read.
    pub(crate) fn refused_count(&self, step: &CoordinatorStep<'_>) -> usize {
        self.unheard.iter().filter(|node| step.is_up(**node)).count()
    }

    /// The hint holders whose replies are pending.
    pub(crate) fn asked(&self) -> &[NodeId] {
        &self.asked
    }

    /// Records that a hint holder has answered the read, or will not answer it.
    pub(crate) fn note_reply(&mut self, node: NodeId, has_answered: bool) {
        let before = self.asked.len();
        self.asked.retain(|asked| *asked != node);
        if self.asked.len() < before {
            let list = if has_answered {
                &mut self.heard
            } else {
                &mut self.unheard
            };
            list.push(node);
        }
    }

    /// The known holders of hints that have not answered this read.
    pub(crate) fn unheard(&self) -> Vec<NodeId> {
        let silent = self.unheard.iter().chain(&self.asked).copied();
        silent.filter(|node| !self.guessed.contains(node)).collect()
    }
}
