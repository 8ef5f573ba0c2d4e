//! Counts the homes that survive a set of losses (rule T1). [`Layout::margin`] is the only place that does: the failure
//! budget, the risk of a removal, the choice of a code, previews and the status all ask it.
//!
//! A cut link costs one of its two ends. The members that are left then all reach each other, so a request through any
//! of them works as if the others were down.
//!
//! **Weak**: that understates the margin if a third member could use both ends of a cut.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::borrow::Borrow;

use crate::layout::Layout;
use crate::types::ids::NodeId;

/// What fails together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailureUnit {
    Member,
    Host,
    Zone,
}

/// What has failed already, besides the members that are refilling, damaged or removed.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Losses {
    /// Members that are down, or whose removal is being voted on.
    pub down: BTreeSet<NodeId>,
    /// Members that report a missing copy of some object, which lowers the budget. Only members in
    /// [`crate::layout::CodeFacts::damaged`] also prevent a removal, because a piece of an unfinished upload can be
    /// missing for ever.
    pub damaged: BTreeSet<NodeId>,
    /// Pairs of running members of which at least one cannot reach the other.
    pub cuts: BTreeSet<[NodeId; 2]>,
    /// Members that run in the machine of another host than their own, each with that host.
    pub moved: BTreeMap<NodeId, String>,
}

impl Losses {
    /// The ways to account for the cuts: sets of members without which no cut is left. The only set is empty if no cut
    /// lies between members that are up.
    ///
    /// Finding the best set is the vertex cover problem. This greedy search keeps each end of a cut in turn, and then as
    /// many others as it can, beginning with those that have the fewest cuts.
    pub(super) fn ways_around_cuts(&self) -> BTreeSet<BTreeSet<NodeId>> {
        let mut cut_from: BTreeMap<NodeId, BTreeSet<NodeId>> = BTreeMap::new();
        let between_living = (self.cuts.iter()).filter(|ends| !ends.iter().any(|end| self.down.contains(end)));
        for &[one, other] in between_living {
            cut_from.entry(one).or_default().insert(other);
            cut_from.entry(other).or_default().insert(one);
        }
        let mut ends = Vec::from_iter(cut_from.keys());
        ends.sort_by_key(|end| cut_from[*end].len());
        let keeping = |first: &NodeId| {
            let mut cut_off = cut_from[first].clone();
            for end in &ends {
                if !cut_off.contains(*end) {
                    cut_off.extend(&cut_from[*end]);
                }
            }
            cut_off
        };
        let ways = cut_from.keys().map(keeping);
        ways.chain(ends.is_empty().then(BTreeSet::new)).collect()
    }
}

/// How many arbitrary members, or else hosts, or else zones can be lost.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Survival {
    pub members: usize,
    pub hosts: usize,
    pub zones: usize,
}

impl Survival {
    /// Whether `self` survives at least as many lost members, hosts and zones as `other`.
    #[must_use]
    pub const fn covers(self, other: Self) -> bool {
        self.members >= other.members && self.hosts >= other.hosts && self.zones >= other.zones
    }
}

impl Layout {
    /// How many more units may fail, the largest first, so that `needed` of `homes` are left. `None` if too few are left
    /// already. That sorts below every number, so the minimum over several sets of homes is their common margin.
    pub fn margin(
        &self,
        homes: impl IntoIterator<Item: Borrow<NodeId>>,
        needed: usize,
        unit: FailureUnit,
        is_lost: impl Fn(&NodeId) -> bool,
    ) -> Option<usize> {
        let left = homes.into_iter().map(|home| *home.borrow());
        let left = left.filter(|home| !is_lost(home));
        if unit == FailureUnit::Member {
            return left.count().checked_sub(needed);
        }
        let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in left.filter_map(|home| self.member(home)) {
            let is_of_hosts = unit == FailureUnit::Host;
            *(sizes.entry(if is_of_hosts { &member.host } else { &member.zone })).or_default() += 1;
        }
        let mut sizes = Vec::from_iter(sizes.into_values());
        sizes.sort_unstable();
        let spare = sizes.iter().sum::<usize>().checked_sub(needed)?;
        let largest_first = sizes.iter().rev().scan(spare, |spare, size| {
            *spare = spare.checked_sub(*size)?;
            Some(())
        });
        Some(largest_first.count())
    }

    /// How many of `homes` are among the `sound` members.
    pub fn homes_among(&self, homes: impl IntoIterator<Item: Borrow<NodeId>>, sound: &BTreeSet<NodeId>) -> usize {
        (self.margin(homes, 0, FailureUnit::Member, |home| !sound.contains(home))).unwrap_or(0)
    }

    /// The further losses after which each set of homes has as many left as it needs. `None` if one has too few already.
    #[must_use]
    pub fn survival(&self, sets: &[(Vec<NodeId>, usize)], losses: &Losses) -> Option<Survival> {
        let moved = self.with_moved_members(losses);
        let layout = moved.as_ref().unwrap_or(self);
        let without = |cut_off: BTreeSet<NodeId>| {
            let is_lost = |node: &NodeId| losses.down.contains(node) || cut_off.contains(node);
            let worst = |unit| {
                let margins = sets
                    .iter()
                    .map(|(homes, needed)| layout.margin(homes, *needed, unit, is_lost));
                margins.min().flatten()
            };
            Some(Survival {
                members: worst(FailureUnit::Member)?,
                hosts: worst(FailureUnit::Host)?,
                zones: worst(FailureUnit::Zone)?,
            })
        };
        losses.ways_around_cuts().into_iter().map(without).max().flatten()
    }

    /// This layout with each moved member on the host and in the zone where it runs. `None` if no member has moved.
    pub(super) fn with_moved_members(&self, losses: &Losses) -> Option<Self> {
        let mut layout = (!losses.moved.is_empty()).then(|| self.clone())?;
        for member in &mut layout.members {
            let host = losses.moved.get(&member.id);
            if let Some(neighbour) = self.members.iter().find(|other| Some(&other.host) == host) {
                member.host.clone_from(&neighbour.host);
                member.zone.clone_from(&neighbour.zone);
            }
        }
        Some(layout)
    }
}
