//! Hosts in an operator's requests and in sentences: which members a name means, and how a host's disks are named.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::layout::{Layout, Member};
use holdfast_core::types::ids::NodeId;

use super::refusal::no_such_member;
use crate::layout_change::{ChangeRefusal, ChangeResult};
use crate::wording::{counted, join_names};

/// The prefix that makes a name in a request mean a host, even if a member has the same name.
const HOST_PREFIX: &str = "host:";

/// The member or host that a name in a request means.
pub enum NamedMembers<'a> {
    One(&'a Member),
    /// All members of a host, by name. There is at least one.
    Host(Vec<&'a Member>),
}

/// Resolves a name. A member's name or id wins; `host:NAME` is a host, and so is a bare name if members are disks.
pub fn members_named<'a>(layout: &'a Layout, name: &str) -> ChangeResult<NamedMembers<'a>> {
    let members = || layout.members().iter();
    let mut found = members().filter(|member| member.name == name || member.id.to_string() == name);
    match (found.next(), found.next()) {
        (Some(member), None) => return Ok(NamedMembers::One(member)),
        (None, _) => {}
        _ => {
            return Err(ChangeRefusal::bad_request(
                format!("several members are called {name}"),
                "use the id from `holdfast cluster members`",
            ));
        }
    }
    let bare = layout.settings().members_are_disks.then_some(name);
    let host = name.strip_prefix(HOST_PREFIX).or(bare);
    let mut disks: Vec<&Member> = members().filter(|member| Some(member.host.as_str()) == host).collect();
    disks.sort_by_key(|member| (member.name.len(), &member.name));
    if disks.is_empty() {
        let mut problem = no_such_member(name);
        if name.starts_with(HOST_PREFIX) {
            problem.what_to_do = "`holdfast cluster layout` lists the hosts; if the machine was renamed, run `holdfast cluster rename-host`";
        }
        return Err(problem);
    }
    Ok(NamedMembers::Host(disks))
}

/// Refuses a host's name without `host:`. A node that has added disks often has its host's name, and once it has left,
/// repeating the command must not remove the whole machine.
pub(super) fn refuse_bare_host(layout: &Layout, name: &str) -> ChangeResult<()> {
    match members_named(layout, name)? {
        NamedMembers::Host(_) if !name.starts_with(HOST_PREFIX) => Err(ChangeRefusal::bad_request(
            format!("{name} is a host, and no member has that name"),
            "to take all its disks out of the cluster, write host:NAME",
        )),
        _ => Ok(()),
    }
}

/// Warns if a member has its host's name, as a node that has added disks often does. An operator who means the machine
/// may then name only its first disk.
pub fn one_disk_warning(layout: &Layout, member: &Member) -> Option<String> {
    let Member { name, host, .. } = member;
    let disks = layout.members().iter().filter(|other| other.host == *host).count();
    (layout.settings().members_are_disks && name == host && disks > 1).then(|| {
        format!("{name} is only one of the {disks} disks of its host. To name them all, write {HOST_PREFIX}{host}.")
    })
}

/// Lists members for a sentence. Where members are disks, all disks of a host are one entry.
pub(crate) fn member_names(layout: &Layout, nodes: impl IntoIterator<Item = NodeId>) -> String {
    let (mut names, mut hosts) = (Vec::new(), BTreeMap::<&str, BTreeSet<&str>>::new());
    for node in nodes {
        match layout.member(node) {
            Some(disk) if layout.settings().members_are_disks => {
                hosts.entry(&disk.host).or_default().insert(&disk.name);
            }
            member => names.push(member.map_or("an unknown member", |member| &member.name).to_owned()),
        }
    }
    for (host, disks) in hosts {
        let all = layout.members().iter().filter(|member| member.host == host).count();
        if all > 1 && disks.len() == all {
            names.push(format!("{} of host {host}", counted(all as u64, "disk", "disks")));
        } else {
            names.extend(disks.into_iter().map(str::to_owned));
        }
    }
    join_names(&names.iter().map(String::as_str).collect::<Vec<_>>())
}
