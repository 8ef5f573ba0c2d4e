//! Finds the holders of hints that a read asks before the homes, and decides how long it waits for them (rule Q3).
//!
//! Hints contain acknowledged writes that the homes may not have yet. Their holders do not count among the R, and the
//! read's result names those that stayed silent. Gossip reports hints late, so after a home's return a read also asks
//! the likely stand-ins. Usually there is nobody to ask.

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

/// Whether R homes may all have missed an acknowledged write, because there are hints or a home has just returned.
pub(crate) fn is_in_doubt(step: &CoordinatorStep<'_>, settings: &BucketSettings, partition: Partition) -> bool {
    let has_stand_ins = settings.sloppy && step.layout().members().len() > step.layout().homes_count(settings.copies());
    let do_quorums_overlap = settings.r.saturating_add(settings.w) > settings.n;
    if !has_stand_ins || !do_quorums_overlap || step.is_planted(Planted::ReturnedHomesSuffice) {
        return false;
    }
    step.hints().index().are_of(partition)
        || step.membership().gossip.hint_holders(partition).next().is_some()
        || has_returned_home(step, settings, partition)
}

fn has_returned_home(step: &CoordinatorStep<'_>, settings: &BucketSettings, partition: Partition) -> bool {
    let mut homes = step.layout().homes(partition, settings.copies());
    homes.any(|home| step.membership().has_just_returned(step.now(), home))
}

/// The likely stand-ins that a read asks, because a home has just returned and gossip may not have reported their hints.
fn guessed_holders(step: &CoordinatorStep<'_>, settings: &BucketSettings, partition: Partition) -> Vec<NodeId> {
    if !is_in_doubt(step, settings, partition) || !has_returned_home(step, settings, partition) {
        return Vec::new();
    }
    let mut guessed = likely_stand_ins(step, settings, partition);
    guessed.retain(|node| is_answering(step, *node));
    guessed
}

/// Whether a member is up, and has not been unresponsive for as long as a read would wait for it.
pub(crate) fn is_answering(step: &CoordinatorStep<'_>, node: NodeId) -> bool {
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

/// Whether a read goes on waiting for members outside its quorum, which it asked at `asked_us`. It spends at most half
/// of its remaining time on them, unless they are silent because this node is still storing their layout (rule L4).
pub(crate) fn is_worth_waiting(
    step: &CoordinatorStep<'_>,
    awaited: &[NodeId],
    asked_us: u64,
    deadline_us: u64,
) -> bool {
    awaited.iter().any(|node| is_answering(step, *node))
        && (step.now().mono_us < patience_ends_us(asked_us, deadline_us) || step.layouts().is_behind())
}

pub(crate) fn patience_ends_us(asked_us: u64, deadline_us: u64) -> u64 {
    asked_us + READ_PATIENCE_US.min(deadline_us.saturating_sub(asked_us) / 2)
}

/// Counts the known or likely holders of a partition's hints that do not answer, or may have lost their hints with their
/// rows. Each of them may have had one of a write's W copies, so a read must wait for all homes (rule Q3).
pub(crate) fn absent_stand_ins(step: &CoordinatorStep<'_>, settings: &BucketSettings, partition: Partition) -> usize {
    if !settings.sloppy {
        return 0;
    }
    let mut stand_ins = BTreeSet::from_iter(likely_stand_ins(step, settings, partition));
    stand_ins.extend(holders_of(step, partition, settings.copies()));
    let is_unsound = |node| (step.membership().gossip.facts_of(node)).is_some_and(|facts| facts.trust != Trust::Sound);
    let is_absent = |node: &NodeId| !is_answering(step, *node) || is_unsound(*node);
    stand_ins.into_iter().filter(is_absent).count()
}

/// The holders of hints that one read asks in its first stage, and which of them have answered.
#[derive(Clone, Debug, Default)]
pub(crate) struct HintHolders {
    /// The members that are known to hold hints, including this node and those that are down.
    known: Vec<NodeId>,
    /// The known holders that the read has not waited for, because they were down or long silent.
    absent: Vec<NodeId>,
    /// Whether the read asks the likely stand-ins as well.
    has_guessed: bool,
    pending: Vec<NodeId>,
    heard: Vec<NodeId>,
    asked_count: usize,
}

impl HintHolders {
    /// The holders that gossip names, and the likely ones. The caller must ask those that are [`Self::pending`].
    pub(crate) fn of(step: &CoordinatorStep<'_>, settings: &BucketSettings, partition: Partition) -> Self {
        Self::beside(step, settings, partition, Vec::new())
    }

    /// The same, beside holders that are `known` from a survey. This node knows its own hints, so it is never guessed.
    pub(crate) fn beside(
        step: &CoordinatorStep<'_>,
        settings: &BucketSettings,
        partition: Partition,
        mut known: Vec<NodeId>,
    ) -> Self {
        let mut gossiped = holders_of(step, partition, settings.copies());
        gossiped.retain(|node| !known.contains(node));
        known.extend(gossiped);
        let guessed = guessed_holders(step, settings, partition);
        let me = step.me();
        let has_hints = step.hints().index().are_of(partition) && !step.is_planted(Planted::OwnHintUnread);
        if has_hints && !step.layout().is_home(me, partition, settings.copies()) && !known.contains(&me) {
            known.push(me);
        }
        let mut pending = Vec::from_iter(known.iter().copied().filter(|node| step.is_up(*node)));
        pending.extend(guessed.iter().filter(|node| **node != me && !known.contains(node)));
        Self {
            absent: Vec::from_iter(known.iter().copied().filter(|node| !is_answering(step, *node))),
            known,
            has_guessed: !guessed.is_empty(),
            asked_count: pending.len(),
            pending,
            heard: Vec::new(),
        }
    }

    pub(crate) fn pending(&self) -> &[NodeId] {
        &self.pending
    }

    pub(crate) fn heard(&self) -> &[NodeId] {
        &self.heard
    }

    /// The known holders of hints that have not answered this read in time.
    pub(crate) fn unheard(&self) -> Vec<NodeId> {
        Vec::from_iter(self.known.iter().copied().filter(|node| !self.heard.contains(node)))
    }

    /// How many of the members that the read has asked have refused, or have not answered in time.
    pub(crate) const fn silent_count(&self) -> usize {
        self.asked_count - self.heard.len()
    }

    /// Records that a hint holder has answered the read, or will not answer it.
    pub(crate) fn note_reply(&mut self, node: NodeId, has_answered: bool) {
        if has_answered && self.pending.contains(&node) {
            self.heard.push(node);
        }
        self.pending.retain(|pending| *pending != node);
    }

    /// Ends the first stage. The holders that have become long silent during it count as absent.
    pub(crate) fn give_up(&mut self, step: &CoordinatorStep<'_>) {
        let is_absent = |node: &&NodeId| self.known.contains(node) && !is_answering(step, **node);
        self.absent.extend(self.pending.iter().filter(is_absent));
    }

    /// Whether a member has returned since the read chose its holders: an absent holder, or a home. The reply of that
    /// home may count although it has missed a write, so the likely stand-ins must be asked as well.
    pub(crate) fn are_outdated(
        &self,
        step: &CoordinatorStep<'_>,
        settings: &BucketSettings,
        partition: Partition,
    ) -> bool {
        (self.absent.iter()).any(|node| !self.heard.contains(node) && is_answering(step, *node))
            || !self.has_guessed && !guessed_holders(step, settings, partition).is_empty()
    }
}
