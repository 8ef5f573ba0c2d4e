//! Finds the members that are down without the operator's intent, and names them as a person would look for them.

use holdfast_core::layout::Member;
use holdfast_core::types::member::state::MemberState;
use holdfast_objects::server::MemberStatus;

use super::idle_disks::predicates;
use super::{ClusterHealth, IdleDiskHealth};
use crate::host_disks::IdleCause;
use crate::wording::join_names;

/// With more dead disks than this, the status names only their paths. `--details` still lists the drives.
const DRIVES_NAMED_MAX: usize = 3;

pub(super) struct Outage<'a> {
    pub(super) health: &'a ClusterHealth<'a>,
    pub(super) idle: &'a [IdleDiskHealth],
    pub(super) dead: Vec<&'a MemberStatus>,
}

impl<'a> Outage<'a> {
    pub(super) fn of(health: &'a ClusterHealth<'a>, idle: &'a [IdleDiskHealth]) -> Option<Self> {
        let dead = Vec::new();
        let mut outage = Self { health, idle, dead };
        let is_dead = |member: &&MemberStatus| {
            !member.maintenance
                || outage.idle_disk(member).is_some_and(|idle| idle.disk.cause.is_fault())
                || health.is_swapped(member)
                || health.returning_as(member).is_some()
                || outage.has_empty_disk(member)
        };
        outage.dead = health.absent_members().filter(is_dead).collect();
        outage.dead.sort_by_key(|&member| (member.name.len(), &member.name));
        (!outage.dead.is_empty()).then_some(outage)
    }

    pub(super) fn idle_disk(&self, member: &MemberStatus) -> Option<&'a IdleDiskHealth> {
        self.idle.iter().find(|idle| idle.member == Some(member.id))
    }

    /// Whether an empty disk at this member's path waits to join.
    pub(super) fn has_empty_disk(&self, member: &MemberStatus) -> bool {
        (self.idle_disk(member)).is_some_and(|idle| idle.disk.cause == IdleCause::Waiting)
    }

    /// Whether this node reaches nobody outside its host or its zone, and has not been told why. Then its own line may
    /// have failed, while the others go on.
    pub(super) fn may_be_own_isolation(&self) -> bool {
        let (health, layout) = (self.health, self.health.layout);
        let is_alone_in = |group: fn(&Member) -> &String| {
            let is_outside = |other: &&MemberStatus| {
                layout.member(other.id).map(group) != layout.member(health.view.node).map(group)
            };
            let is_unexplained =
                |dead: &MemberStatus| dead.state != MemberState::Stopped && self.idle_disk(dead).is_none();
            let outside = Vec::from_iter(self.dead.iter().copied().filter(is_outside));
            !health.members_up().any(|up| is_outside(&up)) && outside.into_iter().any(is_unexplained)
        };
        is_alone_in(|member| &member.host) || is_alone_in(|member| &member.zone)
    }

    /// Describes in sentences which hosts, nodes and disks are down.
    pub(super) fn problem(&self) -> String {
        let (health, mut hosts) = (self.health, self.health.absent_hosts());
        let (returning, mut disks): (Vec<&MemberStatus>, Vec<_>) =
            (self.dead.iter().copied()).partition(|dead| health.returning_as(dead).is_some());
        // A host in maintenance is not named as down. Its dead disks are named one by one instead.
        hosts.retain(|host, _| {
            disks
                .iter()
                .any(|dead| health.host(dead.id) == *host && !dead.maintenance)
        });
        let of_returning = (!returning.is_empty()).then(|| health.returning_text(&returning));
        disks.retain(|dead| !hosts.contains_key(health.host(dead.id)));
        let of_hosts = match Vec::from_iter(hosts.keys().copied())[..] {
            [] => None,
            [host] => (health.absent_host_finding(host, &hosts[host])).map(|finding| finding.text),
            ref several => Some(format!("Hosts {} are down.", join_names(several))),
        };
        let of_disks = (!disks.is_empty()).then(|| self.dead_disks_text(&disks));
        Vec::from_iter(of_returning.into_iter().chain(of_hosts).chain(of_disks)).join(" ")
    }

    fn dead_disks_text(&self, dead: &[&MemberStatus]) -> String {
        let fault = |member: &MemberStatus| self.idle_disk(member).map(|idle| &idle.disk);
        if !self.health.has_disks() && dead.iter().any(|member| fault(member).is_none()) {
            return match dead {
                [_] | [_, _] => self.health.down_members(dead),
                _ => format!("{} are down.", self.health.names_of(dead)),
            };
        }
        let is_swapped = |member: &MemberStatus| self.has_empty_disk(member) || self.health.is_swapped(member);
        let state = |member: &MemberStatus| match fault(member) {
            _ if is_swapped(member) => Some(["was swapped for an empty one", "were swapped for empty ones"]),
            fault => fault.map(|disk| predicates(disk.cause)),
        };
        let shared = state(dead[0]).filter(|first| dead.iter().all(|member| state(member) == Some(*first)));
        let [one, several] = shared.unwrap_or(["is down", "are down"]);
        let described = |member: &&MemberStatus| match self.health.drive(member.id, self.idle) {
            Some(drive) if dead.len() <= DRIVES_NAMED_MAX => format!("{} ({drive})", self.place(member)),
            _ => self.place(member),
        };
        let names = joined(dead.iter().map(described));
        match dead {
            [only] => {
                let error = self.idle_disk(only).filter(|_| !is_swapped(only));
                let error = error.map_or_else(String::new, IdleDiskHealth::error_text);
                format!("Disk {names} {one}{error}.")
            }
            _ => format!("{} disks {several}: {names}.", dead.len()),
        }
    }

    pub(super) fn places(&self, members: &[&MemberStatus]) -> String {
        joined(members.iter().map(|member| self.place(member)))
    }

    /// Names a member by host and path. It prefers the launcher's path, because a member's name and its last report may
    /// date from before a remount.
    fn place(&self, member: &MemberStatus) -> String {
        match self.idle_disk(member) {
            Some(idle) => format!("{}:{}", idle.host, idle.disk.path),
            None => self.health.places([member]),
        }
    }
}

fn joined(names: impl Iterator<Item = String>) -> String {
    let names = Vec::from_iter(names);
    join_names(&Vec::from_iter(names.iter().map(String::as_str)))
}
