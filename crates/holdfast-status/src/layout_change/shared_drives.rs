//! Turns figures of members into figures of drives, because the members on one drive fail together (rule R5).
//!
//! The core needs no such knowledge: a dead drive takes several members, and its budget counts each of them.
//!
//! **Weak**: a volume that spans drives counts as lost with any of them, also if it is a mirror.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::types::layout::FailureTolerance;
use holdfast_core::layout::{Budget, Layout};
use holdfast_core::types::ids::NodeId;

use super::refusal::member_noun;
use crate::wording::counted;

/// The members on each drive that several of them share.
#[derive(Clone, Default, Debug)]
pub(crate) struct DriveGroups(BTreeSet<BTreeSet<NodeId>>);

/// The drives that several members share.
#[derive(Clone, Default, Debug)]
pub(crate) struct SharedDrives {
    /// The groups of members that share a drive without `--allow-shared-disk`, and so lower the failure budget.
    pub(crate) unintended: DriveGroups,
    /// All groups of members on one drive, including the intended ones, which only get a note.
    pub(crate) all: DriveGroups,
}

impl DriveGroups {
    /// Groups members by drive, given each member with the ids of its drives.
    pub(crate) fn of<'a>(members: impl Iterator<Item = (NodeId, &'a [u32])>) -> Self {
        let mut by_drive: BTreeMap<u32, BTreeSet<NodeId>> = BTreeMap::new();
        for (member, drives) in members {
            for drive in drives {
                by_drive.entry(*drive).or_default().insert(member);
            }
        }
        Self(by_drive.into_values().filter(|group| group.len() > 1).collect())
    }

    /// The groups of members on one drive, reduced to those that hold data, where several do.
    pub(crate) fn with_data(&self, layout: &Layout) -> Vec<Vec<NodeId>> {
        let holds_data = |node: &NodeId| layout.role(*node).is_some() && !layout.is_spare_or_drained_spare(*node);
        let groups = self.0.iter();
        let groups = groups.map(|group| Vec::from_iter(group.iter().copied().filter(holds_data)));
        groups.filter(|group| group.len() > 1).collect()
    }

    /// How many physical drives may fail in the worst case, given a budget of `members_max` members or `hosts_max`
    /// hosts.
    pub(crate) fn drives_within(&self, layout: &Layout, members_max: usize, hosts_max: usize) -> usize {
        let mut groups = self.with_data(layout);
        groups.sort_unstable_by_key(|group| Reverse(group.len()));
        let sizes = groups.iter().map(Vec::len).chain(std::iter::repeat(1));
        let sums = sizes.scan(0, |sum, size| {
            *sum += size;
            Some(*sum)
        });
        let by_members = sums.take_while(|sum| *sum <= members_max).count();
        let host = |node: &NodeId| layout.member(*node).map(|member| &member.host);
        // A drive need not lie within one host, because containers with different host names may share it.
        let is_on_one_host = |group: &Vec<NodeId>| group.iter().all(|node| host(node) == host(&group[0]));
        if groups.iter().all(is_on_one_host) {
            by_members.max(hosts_max.min(members_max))
        } else {
            by_members
        }
    }
}

impl SharedDrives {
    /// Converts a failure budget from members into drives.
    pub(super) fn lower(&self, layout: &Layout, budget: Budget) -> Budget {
        let drives = |members| self.unintended.drives_within(layout, members, budget.hosts);
        let disks = drives(budget.disks);
        Budget {
            disks,
            // If shared drives lower the budget to zero disks, it is zero hosts too.
            hosts: if disks == 0 && budget.disks > 0 {
                0
            } else {
                budget.hosts
            },
            zones: budget.zones.min(disks),
            writable_disks: drives(budget.writable_disks),
            durable_disks: drives(budget.durable_disks),
            ..budget
        }
    }

    pub(super) fn lower_tolerance(&self, layout: &Layout, tolerance: FailureTolerance) -> FailureTolerance {
        let (members, hosts) = (tolerance.nodes as usize, tolerance.hosts as usize);
        FailureTolerance {
            nodes: self.unintended.drives_within(layout, members, hosts) as u64,
            ..tolerance
        }
    }

    /// Notes how shared drives have lowered the failure budget, or would lower it. `budget` counts members.
    pub(super) fn note(&self, layout: &Layout, budget: Budget) -> Option<String> {
        let shown = self.lower(layout, budget).disks;
        let drives = self.all.drives_within(layout, budget.disks, budget.hosts);
        if drives >= shown {
            return (shown < budget.disks).then(|| "Directories on one drive count as one disk.".to_owned());
        }
        let truth = match drives {
            0 => "it cannot afford to lose that drive".to_owned(),
            count => format!("it can lose only {}", counted(count as u64, "drive", "drives")),
        };
        Some(format!(
            "But several {}s share a drive, so {truth}.",
            member_noun(layout)
        ))
    }
}
