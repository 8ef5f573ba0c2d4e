//! Names and counts members by host and path, for clusters whose members are disks.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::types::drive::Drive;
use holdfast_core::layout::MemberRole;
use holdfast_core::types::ids::NodeId;
use holdfast_objects::server::MemberStatus;

use super::idle_disks::predicates;
use super::standard_advice::RUN_RECOVER;
use super::{ClusterHealth, FindingKind, HealthFinding, IdleDiskHealth};
use crate::host_disks::IdleCause;
use crate::wording::{counted, join_names};

impl ClusterHealth<'_> {
    pub(super) const fn has_disks(&self) -> bool {
        self.layout.settings().members_are_disks
    }

    /// The word for the members in messages: "disks" or "nodes".
    pub(super) const fn members_noun(&self) -> &'static str {
        if self.has_disks() { "disks" } else { "nodes" }
    }

    pub(super) fn host(&self, member: NodeId) -> &str {
        self.layout.member(member).map_or("", |member| &member.host)
    }

    pub(super) fn path(&self, member: NodeId) -> Option<&str> {
        self.reports.get(&member)?.path.as_deref()
    }

    /// Returns a member's drive. It prefers the launcher's report, which also has the drive of a member that is down.
    pub(super) fn drive<'d>(&'d self, member: NodeId, idle: &'d [IdleDiskHealth]) -> Option<&'d Drive> {
        let listed = idle.iter().find(|idle| idle.member == Some(member));
        (listed.and_then(|idle| idle.disk.drive.as_ref())).or_else(|| self.reports.get(&member)?.drive.as_ref())
    }

    pub(super) fn is_one_machine(&self) -> bool {
        self.has_disks() && self.host_count(self.layout.serving().map(|member| member.id)) == 1
    }

    pub(super) fn host_count(&self, members: impl IntoIterator<Item = NodeId>) -> usize {
        BTreeSet::from_iter(members.into_iter().map(|member| self.host(member))).len()
    }

    /// Lists members for a sentence about their disks: as `HOST:PATH` if members are disks, else by name.
    pub(super) fn places<'m>(&self, members: impl IntoIterator<Item = &'m MemberStatus>) -> String {
        let place = |member: &MemberStatus| match self.path(member.id).filter(|_| self.has_disks()) {
            Some(path) => format!("{}:{path}", self.host(member.id)),
            None => member.name.clone(),
        };
        let places = Vec::from_iter(members.into_iter().map(place));
        join_names(&Vec::from_iter(places.iter().map(String::as_str)))
    }

    /// The hosts that have several disks and none that is up, each with its disks.
    pub(super) fn absent_hosts(&self) -> BTreeMap<&str, Vec<&MemberStatus>> {
        let mut hosts: BTreeMap<&str, Vec<&MemberStatus>> = BTreeMap::new();
        for member in self.view.members.iter().filter(|_| self.has_disks()) {
            if self.layout.role(member.id) != Some(MemberRole::Gone) {
                hosts.entry(self.host(member.id)).or_default().push(member);
            }
        }
        hosts.retain(|_, disks| disks.len() > 1 && disks.iter().all(|disk| !disk.up && !self.is_reached(disk)));
        hosts
    }

    /// One finding for a host whose disks are all down.
    pub(super) fn absent_host_finding(&self, host: &str, disks: &[&MemberStatus]) -> Option<HealthFinding> {
        let subject = format!("Host {host} with its {} disks", disks.len());
        if disks
            .iter()
            .all(|disk| disk.maintenance && self.returning_as(disk).is_none())
        {
            return Some(FindingKind::Maintenance.says(format!("{subject} is down for maintenance.")));
        }
        let latest = disks.iter().max_by_key(|disk| disk.since_ms)?;
        Some(HealthFinding {
            kind: FindingKind::NodeDown,
            text: format!("{subject} {}.", self.since_when(latest)),
            advice: format!(
                "start Holdfast on {host}, and check the network to it. The autopilot replaces no host. If it is lost \
                 for good, {RUN_RECOVER}"
            )
            .into(),
        })
    }

    /// The headline's count of what is down, if members are disks.
    pub(super) fn disks_down_text(&self, idle: &[IdleDiskHealth]) -> String {
        let (members, absent) = (&self.view.members, self.absent_hosts());
        let is_apart = |member: &&MemberStatus| !member.up && !absent.contains_key(self.host(member.id));
        let disks = members.iter().filter(is_apart).count();
        let hosts = self.host_count(members.iter().map(|member| member.id));
        // A dead disk and its replacement at the same path count as one disk.
        let is_swapped = |old: &&MemberStatus| !old.up && self.members_up().any(|new| self.has_path_of(new, old));
        let all = members.len() - members.iter().filter(is_swapped).count();
        let subject = match (absent.len(), disks) {
            (0, _) => format!("{disks} of {} disks", all.max(disks)),
            (down, 0) => format!("{down} of {hosts} hosts"),
            (down, _) => format!(
                "{down} of {hosts} hosts and {}",
                counted(disks as u64, "other disk", "other disks")
            ),
        };
        let has_failed = |member: &MemberStatus| {
            (idle.iter()).any(|idle| idle.member == Some(member.id) && idle.disk.cause.is_fault())
        };
        let [one, several] = if members.iter().all(|member| member.up || has_failed(member)) {
            predicates(IdleCause::Failed)
        } else {
            ["is down", "are down"]
        };
        format!("{subject} {}.", if absent.len() + disks == 1 { one } else { several })
    }

    /// The headline's sentence if all members are disks and up. `has_failed`: a disk that is no member has failed.
    pub(super) fn disks_up_text(&self, has_failed: bool) -> String {
        let hosts = self.host_count(self.view.members.iter().map(|member| member.id));
        let hosts = counted(hosts as u64, "host", "hosts");
        match (self.view.members.len(), has_failed) {
            (1, false) => "The one disk is up.".to_owned(),
            (1, true) => "The other disk is up.".to_owned(),
            (all, false) => format!("All {all} disks on {hosts} are up."),
            (all, true) => format!("The other {all} disks on {hosts} are up."),
        }
    }
}
