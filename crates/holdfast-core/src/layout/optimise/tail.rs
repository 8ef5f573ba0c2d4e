//! Appends the later ranks of the preference lists: members that take over only when all before them are down. They are
//! spread like the first ranks, but not balanced. Equal members are ordered at random, which is good enough for
//! stand-ins. Members without capacity come last, because they should store nothing unless they must.

use alloc::vec::Vec;

use crate::layout::optimise::topology::Topology;
use crate::types::random::SeededRandom;

/// Appends the unbalanced later ranks to one preference list after another.
pub(crate) struct Tail {
    /// Each member's zone and host, by the member's index in the topology.
    members: Vec<MemberPlace>,
    hosts: Vec<Usage>,
    zones: Vec<Usage>,
    /// The members to append to the current preference list, each with its sort key in the upper bits.
    rest: Vec<u64>,
}

/// The properties of a member that decide its rank in the tail of a preference list.
#[derive(Clone, Copy, Default)]
struct MemberPlace {
    zone: u16,
    host: u16,
    has_no_capacity: bool,
    /// Whether the current preference list already has the member.
    listed: bool,
}

/// How often the current preference list uses a host or zone.
#[derive(Clone, Copy, Default)]
struct Usage {
    /// How many members of this host or zone are in the current preference list.
    listed: u16,
    /// A random number that orders equally used hosts or zones.
    tie_break: u16,
}

impl Tail {
    /// Prepares to complete preference lists that name members by their indexes in `topology`.
    pub(super) fn new(topology: &Topology, has_no_capacity: impl Fn(u16) -> bool) -> Self {
        let mut members = Vec::with_capacity(topology.members.len());
        for (zone, hosts) in topology.zones.iter().enumerate() {
            for host in hosts.clone() {
                members.extend(
                    topology.members[topology.hosts[host].clone()]
                        .iter()
                        .map(|member| MemberPlace {
                            zone: zone as u16,
                            host: host as u16,
                            has_no_capacity: has_no_capacity(*member),
                            listed: false,
                        }),
                );
            }
        }
        Self {
            members,
            hosts: alloc::vec![Usage::default(); topology.hosts.len()],
            zones: alloc::vec![Usage::default(); topology.zones.len()],
            rest: Vec::new(),
        }
    }

    /// Appends all members that the preference list does not have yet.
    pub(super) fn complete(&mut self, list: &mut Vec<u16>, random: &mut SeededRandom) {
        if list.len() == self.members.len() {
            return;
        }
        for member in &mut self.members {
            member.listed = false;
        }
        for used in self.hosts.iter_mut().chain(&mut self.zones) {
            *used = Usage {
                listed: 0,
                tie_break: random.next() as u16,
            };
        }
        for member in list.iter() {
            self.mark_listed(*member);
        }
        for has_no_capacity in [false, true] {
            self.order(has_no_capacity, random);
            for entry in &self.rest {
                list.push(*entry as u16);
            }
            for at in 0..self.rest.len() {
                self.mark_listed(self.rest[at] as u16);
            }
        }
    }

    /// Records that the current preference list has a member, and counts the use of its host and zone.
    fn mark_listed(&mut self, member: u16) {
        let place = &mut self.members[usize::from(member)];
        place.listed = true;
        self.hosts[usize::from(place.host)].listed += 1;
        self.zones[usize::from(place.zone)].listed += 1;
    }

    /// Fills `rest` with the members that the preference list lacks, in order. Zones take turns, and so do the hosts
    /// within a zone. Zones and hosts with fewer turns so far come first.
    fn order(&mut self, has_no_capacity: bool, random: &mut SeededRandom) {
        self.rest.clear();
        for (at, member) in self.members.iter().enumerate() {
            if member.has_no_capacity == has_no_capacity && !member.listed {
                self.rest.push(key(member.host, random.next() as u16, 0, at as u16));
            }
        }
        // Numbers each member within its host, and then within its zone. Sorting by these numbers interleaves both.
        let (members, hosts, zones) = (&self.members, &self.hosts, &self.zones);
        number(&mut self.rest, |member, on_host, _| {
            let MemberPlace { zone, host, .. } = members[usize::from(member)];
            let host = hosts[usize::from(host)];
            key(zone, host.listed + on_host, host.tie_break, member)
        });
        number(&mut self.rest, |member, in_zone, host_tier| {
            let zone = zones[usize::from(members[usize::from(member)].zone)];
            key(zone.listed + in_zone, host_tier, zone.tie_break, member)
        });
        self.rest.sort_unstable();
    }
}

/// Packs three sort criteria and a member's index into one sort key, most significant part first.
const fn key(first: u16, second: u16, third: u16, member: u16) -> u64 {
    (first as u64) << 48 | (second as u64) << 32 | (third as u64) << 16 | member as u64
}

/// Sorts members by their packed sort keys, and replaces each key by `key(member, index, second)`. `index` counts among
/// the members whose keys have the same first field, and `second` is the key's second field.
fn number(rest: &mut [u64], key: impl Fn(u16, u16, u16) -> u64) {
    rest.sort_unstable();
    let mut group = None;
    let mut earlier = 0;
    for entry in rest {
        let first = *entry >> 48;
        earlier = if group == Some(first) { earlier + 1 } else { 0 };
        group = Some(first);
        *entry = key(*entry as u16, earlier, (*entry >> 32) as u16);
    }
}
