//! Arranges members as a tree of zones and hosts, and computes the order in which zones take turns in preference lists.
//!
//! **Invariant**: the tree and the order follow from zones, hosts and capacities. Ids only order members that are
//! otherwise equal, so no member gains or loses by its id.
//!
//! **Weak**: a host belongs to one zone. If two members name the same host in different zones, it counts as two hosts.

use alloc::vec::Vec;
use core::ops::Range;

use crate::layout::Member;

/// The members that compete for the first ranks of the preference lists, as a tree of zones and hosts.
pub(crate) struct Topology {
    /// Each zone's hosts, as indexes into `hosts`.
    pub(super) zones: Vec<Range<usize>>,
    /// Each host's members, as indexes into `members`.
    pub(super) hosts: Vec<Range<usize>>,
    /// Each member's index in the caller's slice of all members.
    pub(super) members: Vec<u16>,
    /// Each member's relative capacity, from 1 to 2³².
    pub(super) weights: Vec<u64>,
}

/// A run of ranks in which each of some zones gets one more member. All preference lists use the same ranks for a
/// cycle, but order its zones differently.
pub(crate) struct ZoneCycle {
    /// The positions in a preference list that these zones share, from 0. The last cycle may have fewer than zones.
    pub(super) ranks: Range<usize>,
    /// The zones that each get one more member of a preference list in this cycle, ascending.
    pub(super) zones: Vec<usize>,
    /// How many members each of these zones already has earlier in a preference list.
    pub(super) visit: usize,
}

impl Topology {
    /// Builds the tree of zones and hosts for `members`, which are indexes into `all`.
    pub(super) fn new(all: &[Member], mut members: Vec<u16>) -> Self {
        let member = |index: u16| &all[usize::from(index)];
        members.sort_by(|a, b| {
            let (a, b) = (member(*a), member(*b));
            (&a.zone, &a.host, a.capacity_bytes, a.id).cmp(&(&b.zone, &b.host, b.capacity_bytes, b.id))
        });
        let mut zones: Vec<Range<usize>> = Vec::new();
        let mut hosts: Vec<Range<usize>> = Vec::new();
        let mut before: Option<&Member> = None;
        for (at, index) in members.iter().enumerate() {
            let this = member(*index);
            let same_zone = before.is_some_and(|before| before.zone == this.zone);
            let same_host = same_zone && before.is_some_and(|before| before.host == this.host);
            before = Some(this);
            if !same_zone {
                zones.push(hosts.len()..hosts.len());
            }
            if !same_host {
                hosts.push(at..at);
                zones.last_mut().expect("pushed above").end += 1;
            }
            hosts.last_mut().expect("pushed above").end += 1;
        }
        let weights = weights(members.iter().map(|index| member(*index).capacity_bytes).collect());
        Self {
            zones,
            hosts,
            members,
            weights,
        }
    }

    pub(super) fn zone_size(&self, zone: usize) -> usize {
        let hosts = &self.hosts[self.zones[zone].clone()];
        hosts.iter().map(ExactSizeIterator::len).sum()
    }

    /// The *tier* of a zone's member number `visit` (from 0) in a preference list. In each tier, every host of the zone
    /// that has unused members contributes one.
    pub(super) fn host_tier(&self, zone: usize, visit: usize) -> usize {
        let hosts = &self.hosts[self.zones[zone].clone()];
        let mut chosen = 0;
        let mut tier = 0;
        loop {
            let able = hosts.iter().filter(|host| host.len() > tier).count();
            chosen += able;
            if visit < chosen || able == 0 {
                return tier;
            }
            tier += 1;
        }
    }

    /// Assigns the first `ranks_count` ranks of the preference lists to cycles of zones.
    ///
    /// No zone gets another member before all other zones that have members left got as many. Among the zones whose
    /// turn it is, those that can offer an unused host come first. So each prefix spans as many zones as possible, has
    /// an equal number of members of each as far as possible, and then spans as many hosts as possible.
    pub(super) fn cycles(&self, ranks_count: usize) -> Vec<ZoneCycle> {
        let mut cycles = Vec::new();
        let mut rank = 0;
        for visit in 0..self.members.len() {
            let able = (0..self.zones.len()).filter(|zone| self.zone_size(*zone) > visit);
            let mut able: Vec<(usize, usize)> = able.map(|zone| (self.host_tier(zone, visit), zone)).collect();
            able.sort_unstable();
            for group in able.chunk_by(|a, b| a.0 == b.0) {
                let ranks = rank..ranks_count.min(rank + group.len());
                if ranks.is_empty() {
                    return cycles;
                }
                rank = ranks.end;
                let zones = group.iter().map(|(_, zone)| *zone).collect();
                cycles.push(ZoneCycle { ranks, zones, visit });
            }
        }
        cycles
    }
}

/// Scales capacities below 2³², so that sums and products stay exact. The smallest weight is 1, so
/// every member that offers capacity takes part.
fn weights(mut capacities: Vec<u64>) -> Vec<u64> {
    let largest = capacities.iter().copied().max().unwrap_or(0);
    let shift = 32_u32.saturating_sub(largest.leading_zeros());
    for capacity in &mut capacities {
        *capacity = (*capacity >> shift).max(1);
    }
    capacities
}
