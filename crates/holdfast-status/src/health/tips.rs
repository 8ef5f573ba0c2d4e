//! The status's tips: improvements that can wait, and would distract during a failure.

use std::collections::BTreeMap;

use holdfast_client::shell_quote::quote;
use holdfast_core::layout::Layout;
use holdfast_objects::server::MemberStatus;

use super::diagnosis::takes_copies;
use super::{ClusterHealth, FindingKind, HealthSummary};
use crate::layout_change::{auto_advice, unusable_space, zone_advice};
use crate::wording::{bytes_text, sentence};

/// A file system gets a tip once it exceeds its member's capacity by a quarter. Sizes of ZFS datasets drift a little.
const GROWTH_DIVISOR: u64 = 4;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

impl HealthSummary {
    /// Collects the tips. Some visit all partitions, so they are no part of the summary that each scrape computes.
    pub(crate) fn tips(&self, layout: &Layout) -> Vec<String> {
        let findings = &self.findings;
        if findings.iter().any(|one| takes_copies(one.kind)) {
            return Vec::new();
        }
        let optional = findings.iter().filter(|one| {
            use FindingKind::{AllNodesNeeded, DiskUnused, SingleCopy};
            matches!(one.kind, DiskUnused | AllNodesNeeded | SingleCopy)
        });
        optional
            .map(|one| format!("{} {}", one.text, sentence(&one.advice.text())))
            .chain(zone_advice(layout))
            .chain(self.member_tips.iter().cloned())
            .chain(auto_advice(layout).map(|why| format!("{why} Run `holdfast cluster erasure auto`.")))
            .chain(unusable_space(layout))
            .collect()
    }
}

impl ClusterHealth<'_> {
    pub(super) fn member_tips(&self) -> Vec<String> {
        self.marks_on_running().into_iter().chain(self.grown_disks()).collect()
    }

    /// One tip for each host that runs with a maintenance mark. The finding `maintenance` would be wrong for it, because the
    /// alert rules stay silent while that finding exists.
    fn marks_on_running(&self) -> Vec<String> {
        let mut hosts = BTreeMap::<_, Vec<_>>::new();
        for member in self.members_up().filter(|member| member.maintenance) {
            let host = if self.has_disks() {
                self.host(member.id)
            } else {
                &member.name
            };
            hosts.entry(host).or_default().push(member);
        }
        let tip = |(host, marked): (&str, Vec<&MemberStatus>)| {
            let (verb, argument) = match marked[..] {
                [one] => ("runs, but is", self.arguments(&[one])),
                _ => ("run, but are", quote(&format!("host:{host}"))),
            };
            format!(
                "{} {verb} marked as in maintenance, so a stop alerts nobody. The mark ends after an hour of running, or \
                 with `holdfast cluster maintenance {argument} --off`.",
                self.names_of(&marked)
            )
        };
        hosts.into_iter().map(tip).collect()
    }

    /// Tips for grown disks. A member keeps the capacity with which it joined, so it gets no more data by itself.
    /// A witness uses all of its disk, whatever its capacity.
    fn grown_disks(&self) -> Vec<String> {
        let mut by_size = BTreeMap::<u64, Vec<_>>::new();
        for (member, report) in self.reporting().filter(|(_, report)| !report.has_set_capacity) {
            let known = self
                .layout
                .member(member.id)
                .filter(|known| self.layout.is_serving(member.id) && !known.is_witness);
            if let Some((known, (_, total))) = known.zip(report.disk_bytes)
                && total.saturating_sub(known.capacity_bytes) > known.capacity_bytes / GROWTH_DIVISOR
            {
                let unit = if total < 10 * GIB { MIB } else { GIB };
                by_size.entry(total / unit * unit).or_default().push(member);
            }
        }
        let tip = |(bytes, grown): (u64, Vec<&MemberStatus>)| {
            let size = match bytes % GIB {
                0 => format!("{}GiB", bytes / GIB),
                _ => format!("{}MiB", bytes / MIB),
            };
            format!(
                "The capacity of {} is less than the {} of the disk. To use the rest, run `holdfast cluster set {} \
                 --capacity {size}`.",
                self.names_of(&grown),
                bytes_text(bytes),
                self.arguments(&grown)
            )
        };
        by_size.into_iter().map(tip).collect()
    }
}
