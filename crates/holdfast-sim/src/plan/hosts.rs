//! Which disks share a host, and which hosts a layout can lose (rule K6).

use std::collections::BTreeSet;

use holdfast_core::layout::{Layout, N_ALL, N_RAISED};
use holdfast_core::types::ids::{NodeId, Partition};
use holdfast_core::types::quorum::majority;

use super::{JOINERS_MAX, NEW_DISKS, SeedPlan, Shape};
use crate::factors::{FactorSet, FaultKind, Feature};
use crate::rng::{Rng, Stream};

/// Draws the host of each founder and joiner. There are one to five, and at least one has several disks.
pub(super) fn draw_hosts(seed: u64, factors: FactorSet, members: usize, shape: Option<Shape>) -> Vec<u64> {
    if !factors.has(Feature::Hosts) {
        return Vec::new();
    }
    let (mut rng, members) = (Rng::new(seed, Stream::Hosts), members as u64);
    let loses_host = factors.has(FaultKind::HostLost);
    let count_min = if loses_host {
        3
    } else {
        1 + u64::from(factors.has(FaultKind::HostCutOff))
    };
    let count = match shape {
        Some(shape) => shape.hosts as u64,
        None => (1 + rng.weighted(&[25, 5, 48, 22]) as u64).clamp(count_min, members - 1),
    };
    let is_even = rng.per_mille(400) || loses_host || shape.is_some();
    let host_of = |disk| {
        if disk >= members {
            // A joiner may bring a new host.
            rng.below(count + 1)
        } else if disk < count || is_even {
            disk % count
        } else {
            rng.below(count)
        }
    };
    (0..members + JOINERS_MAX + NEW_DISKS as u64).map(host_of).collect()
}

/// The largest number of these members that share a host.
pub(crate) fn most_on_one_host(layout: &Layout, members: &[NodeId]) -> usize {
    let hosts = || members.iter().filter_map(|id| Some(&layout.member(*id)?.host));
    let counts = hosts().map(|host| hosts().filter(|other| *other == host).count());
    counts.max().unwrap_or(0)
}

impl SeedPlan {
    /// A budget covers two disks or a host. A successor gets its host when it joins.
    pub(super) fn provide_successors(&mut self) {
        if !self.uses(Feature::BudgetSpent) {
            return;
        }
        let hosts = || self.hosts.iter().take(self.machines_under_faults());
        let largest = hosts().map(|host| hosts().filter(|other| *other == host).count()).max();
        self.successors_count = largest.unwrap_or(0).max(NEW_DISKS);
        if !self.hosts.is_empty() {
            self.hosts.resize(self.machines(), 0);
        }
    }

    /// The machines of a machine's host, itself included.
    pub(crate) fn disks_beside(&self, machine: usize) -> Vec<usize> {
        let is_beside = |other: &usize| self.hosts[*other] == self.hosts[machine];
        (0..self.machines()).filter(is_beside).collect()
    }

    /// Whether a layout promises to survive the loss of this machine's host. That takes three hosts, a majority of
    /// the voters on the others, no write quorum that fits on this one, and no single copies (rule W3).
    pub(crate) fn survives_host_of(&self, machine: usize, layout: &Layout) -> bool {
        if self.hosts.is_empty() || self.has(FaultKind::TwoDisksLost) || !layout.uncovered_members().is_empty() {
            return false;
        }
        let host = self.member(machine as u64 + 1).host;
        let hosts: BTreeSet<&String> = layout.serving().map(|member| &member.host).collect();
        let voters = layout.new_homes(Partition(0), N_ALL);
        let is_on_host = |voter: &&NodeId| layout.member(**voter).is_some_and(|member| member.host == host);
        // A host that joins later will have a disk, which can be the only stand-in of a bucket with one copy.
        let disks = layout.members().iter().filter(|member| member.host == host);
        let disk_count = disks.count().max(1);
        // If a quorum of homes fits on any one host, stand-ins may form one on this host.
        let is_spread = |n: u8| {
            let w = majority(layout.homes_count(n));
            disk_count < w
                || layout
                    .partitions()
                    .all(|at| most_on_one_host(layout, layout.new_homes(at, n)) < w)
        };
        let planned = self.buckets.iter().map(|bucket| bucket.n).chain([self.n_min()]);
        let planned = planned.chain(self.uses(Feature::FiveCopies).then_some(N_RAISED));
        let changed = self.changes.and_then(|changes| changes.copies_min).map(|_| 2..=5);
        let changing = layout.changing_copies().map(|(_, [_, new])| new);
        let mut codes = self
            .erasure
            .iter()
            .flat_map(|plan| plan.codes.iter().chain(&plan.founding_code));
        hosts.len() > 2
            && 2 * voters.iter().filter(is_on_host).count() < voters.len()
            && planned.chain(changed.into_iter().flatten()).chain(changing).all(is_spread)
            // Only a real loss affects chunks. `HostLossSurvived` looks at rows.
            && (!self.has(FaultKind::HostLost) || codes.all(|code| layout.survival_of(*code).hosts > 0))
    }
}
