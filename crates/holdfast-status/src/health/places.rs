//! Findings about where members run: one that runs twice, and a disk in the machine of another host (rules F7, K6).

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use holdfast_client::types::advice::Advice;
use holdfast_core::types::ids::NodeId;

use super::report::short_hash;
use super::steps::Step;
use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::layout_change::member_names;
use crate::wording::join_names;

impl ClusterHealth<'_> {
    /// The members that run twice, each with both addresses. Reports of members that are down count too, because a twin's
    /// own connections keep breaking.
    pub(super) fn twins(&self) -> BTreeMap<NodeId, [SocketAddr; 2]> {
        let reported = self.reports.values().flat_map(|report| &report.twins);
        let twins = reported.map(|(id, addresses)| (NodeId(*id), *addresses));
        twins.filter(|(id, _)| self.layout.role(*id).is_some()).collect()
    }

    pub(super) fn twin_finding(&self) -> Option<HealthFinding> {
        let twins = Vec::from_iter((self.twins().into_iter()).map(|(id, at)| (member_names(self.layout, [id]), at)));
        let sentences =
            (twins.iter()).map(|(name, [one, other])| format!("{name} runs twice, at {one} and at {other}."));
        (!twins.is_empty()).then(|| HealthFinding {
            kind: FindingKind::NodeRunsTwice,
            text: Vec::from_iter(sentences).join(" "),
            advice: Advice::first([Step::StopTwin(twins.iter().map(|(name, _)| name.clone()).collect())]),
        })
    }

    /// The members that run in one machine with those of another host, each with that host.
    ///
    /// A machine is known by the `--host` that its members report. That need not be a host of the layout, because a
    /// container may get a new name at each start. Then the machine counts as the host that most of its members have.
    pub(super) fn moved_members(&self) -> BTreeMap<NodeId, String> {
        let mut machines: BTreeMap<u32, Vec<NodeId>> = BTreeMap::new();
        for (member, machine) in self
            .reporting()
            .filter_map(|(member, report)| Some((member, report.host?)))
        {
            machines.entry(machine).or_default().push(member.id);
        }
        let mut moved = BTreeMap::new();
        for (machine, members) in machines {
            let hosts = Vec::from_iter(members.iter().map(|member| self.host(*member)));
            let claim = |host: &&&str| {
                let count = hosts.iter().filter(|other| other == host).count();
                (short_hash(host.as_bytes()) == machine, count)
            };
            let own = hosts.iter().max_by_key(claim).copied().unwrap_or_default();
            let strangers = members.into_iter().filter(|member| self.host(*member) != own);
            moved.extend(strangers.map(|member| (member, own.to_owned())));
        }
        moved.retain(|member, _| !self.layout.is_spare_or_drained_spare(*member));
        moved
    }

    /// Reports moved members where the status speaks of hosts.
    pub(super) fn moved_finding(&self) -> Option<HealthFinding> {
        let moved = self.moved_members();
        if moved.is_empty() || !(self.has_disks() || self.layout.has_witness()) {
            return None;
        }
        let mut groups: BTreeMap<(&str, &str), BTreeSet<&str>> = BTreeMap::new();
        for member in self.members_up().filter(|member| moved.contains_key(&member.id)) {
            let hosts = (self.host(member.id), moved[&member.id].as_str());
            groups.entry(hosts).or_default().insert(&member.name);
        }
        let sentences = groups.iter().map(|((former, present), names)| {
            let [belongs, runs] = if names.len() == 1 {
                ["belongs", "runs"]
            } else {
                ["belong", "run"]
            };
            let names = join_names(&Vec::from_iter(names.iter().copied()));
            format!("{names} {belongs} to host {former}, but {runs} on host {present}.")
        });
        let names = groups.values().flatten().map(|name| (*name).to_owned());
        Some(HealthFinding {
            kind: FindingKind::DiskMoved,
            text: Vec::from_iter(sentences).join(" "),
            advice: Step::advice_on_moved_disks(names.collect()),
        })
    }
}
