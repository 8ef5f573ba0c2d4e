//! Counts a quorum's answers by host, where members are disks (rule K6), and by zone (rule Z2).
//!
//! Stand-ins must not put the copies on fewer hosts than the homes alone could. So a quorum of homes always has enough
//! hosts, and a single machine works with any of its disks. Zones are counted alike, up to two.
//!
//! **Invariant**: a stand-in occupies its own host and that of its home, and counts only if no counted copy occupies
//! either. Its copy moves to the home later, so a handoff could otherwise bring two counted copies together.
//!
//! **Weak**: stand-ins are counted greedily, so a rare arrangement counts for fewer hosts than it could.

use alloc::vec::Vec;

use crate::types::ids::NodeId;
use crate::types::quorum::{Seat, Tally, Vote};

/// A group of members that can fail together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FailureDomain {
    Host,
    Zone,
}

/// Whether a write with stand-ins must reach two zones, if every quorum of its homes would (rule Z2).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ZoneRule {
    /// A write ignores zones, as in releases up to 0.4.0.
    #[default]
    Ignored = 0,
    /// A write waits for a second zone while one can still store it, but for at most half of its deadline.
    Counted = 1,
    /// A write fails unless a second zone stores it.
    Required = 2,
}

/// The most zones that a quorum must span. Two are enough to survive the loss of one.
const ZONES_MAX: usize = 2;

/// A copy that counts for a quorum: its home and the node that holds it, each with the index of its host or zone.
type CountedCopy = [(NodeId, usize); 2];

impl Seat {
    fn copy(&self, domain: FailureDomain, counts: impl Fn(Vote) -> bool) -> Option<CountedCopy> {
        let (holder, places) = (self.filled_by(counts)?, self.places[domain as usize]);
        Some([
            (self.home, places[0]),
            (holder, places[usize::from(holder != self.home)]),
        ])
    }
}

impl Tally {
    pub(crate) const fn on_hosts_at_most(mut self, hosts_max: usize) -> Self {
        self.hosts_max = hosts_max;
        self
    }

    /// Sets whether the quorum must span two zones. Only writes do so, because any zone may answer a read.
    pub(crate) const fn with_zone_rule(mut self, zone_rule: ZoneRule) -> Self {
        self.zone_rule = zone_rule;
        self
    }

    /// Records the hosts or zones of the homes and their present stand-ins. Until this call, all count as being in one.
    pub(crate) fn locate<Name: PartialEq>(&mut self, domain: FailureDomain, name_of: impl Fn(NodeId) -> Name) {
        let mut known: Vec<Name> = Vec::new();
        for seat in &mut self.seats {
            let stand_in = seat.stand_in.map_or(seat.home, |(node, _)| node);
            seat.places[domain as usize] = [seat.home, stand_in].map(&name_of).map(|name| {
                known.iter().position(|other| *other == name).unwrap_or_else(|| {
                    known.push(name);
                    known.len() - 1
                })
            });
        }
    }

    /// How many hosts or zones a quorum must span: the fewest in which a quorum of homes can lie, up to a limit.
    fn places_needed(&self, domain: FailureDomain, set: usize) -> usize {
        let place_of = |seat: &Seat| seat.places[domain as usize][0];
        if self.seats.iter().all(|seat| place_of(seat) == 0) {
            return 1;
        }
        let mut places: Vec<usize> = self.seats_of(set).map(place_of).collect();
        places.sort_unstable();
        let mut homes_by_place: Vec<usize> = places.chunk_by(|a, b| a == b).map(<[usize]>::len).collect();
        homes_by_place.sort_unstable();
        let (mut homes, mut needed) = (0, 0);
        while homes < self.needed[set]
            && let Some(most) = homes_by_place.pop()
        {
            (homes, needed) = (homes + most, needed + 1);
        }
        needed.min([self.hosts_max, ZONES_MAX][domain as usize])
    }

    /// The copies that count for a quorum: their nodes' answers satisfy `counts`, and they share no host or zone.
    fn counted_copies(
        &self,
        (domain, set): (FailureDomain, usize),
        counts: impl Fn(Vote) -> bool,
        without: Option<NodeId>,
    ) -> Vec<CountedCopy> {
        let seats = self.seats_of(set).filter(|seat| Some(seat.home) != without);
        let mut copies: Vec<CountedCopy> = seats.filter_map(|seat| seat.copy(domain, &counts)).collect();
        // Copies on the host of their home are counted first, because they occupy only one host.
        copies.sort_by_key(|[home, holder]| home.1 != holder.1);
        let mut occupied = Vec::new();
        copies.retain(|copy| {
            let is_apart = copy.iter().all(|(_, place)| !occupied.contains(place));
            if is_apart {
                occupied.extend(copy.map(|(_, place)| place));
            }
            is_apart
        });
        let shares_place =
            |one: &CountedCopy, other: &CountedCopy| one.iter().any(|a| other.iter().any(|b| a.1 == b.1));
        debug_assert!(
            copies
                .iter()
                .all(|one| copies.iter().filter(|other| shares_place(one, other)).count() == 1),
            "rule K6: no handoff brings two counted copies to one host"
        );
        copies
    }

    /// The most answers that count for a set of homes, given the hosts or zones that they come from.
    fn limit_by(&self, domain: FailureDomain, set: usize, counts: impl Fn(Vote) -> bool) -> usize {
        match self.places_needed(domain, set) {
            0 | 1 => usize::MAX,
            needed => self.counted_copies((domain, set), counts, None).len() + self.needed[set] - needed,
        }
    }

    pub(super) fn limit_by_places(&self, set: usize, counts: impl Fn(Vote) -> bool) -> usize {
        let of_hosts = self.limit_by(FailureDomain::Host, set, &counts);
        match self.zone_rule {
            ZoneRule::Required => of_hosts.min(self.limit_by(FailureDomain::Zone, set, counts)),
            ZoneRule::Ignored | ZoneRule::Counted => of_hosts,
        }
    }

    fn has_zones(&self, set: usize, counts: impl Fn(Vote) -> bool) -> bool {
        self.zone_rule == ZoneRule::Ignored || self.limit_by(FailureDomain::Zone, set, counts) >= self.needed[set]
    }

    /// Whether a second zone has the write, or may still get it.
    pub(crate) fn may_have_zones(&self) -> bool {
        (0..2).all(|set| self.has_zones(set, Vote::may_be_yes))
    }

    /// Ends the wait for a second zone whose members answer, but store nothing. Returns whether that meets the quorum.
    pub(crate) fn do_without_second_zone(&mut self) -> bool {
        let ends_wait = self.zone_rule == ZoneRule::Counted && self.yes() >= self.needed() && self.awaits_zone();
        if ends_wait {
            self.zone_rule = ZoneRule::Ignored;
        }
        ends_wait
    }

    /// Whether a write that has enough copies waits for one in a second zone.
    pub(super) fn awaits_zone(&self) -> bool {
        (0..2).any(|set| !self.has_zones(set, |vote| vote == Vote::Yes) && self.has_zones(set, Vote::may_be_yes))
    }

    /// The numbers of hosts that the quorum needs and that are left, or `None` if enough are left.
    pub(crate) fn lack_of_hosts(&self) -> Option<(usize, usize)> {
        (0..2).find_map(|set| {
            let needed = Some(self.places_needed(FailureDomain::Host, set)).filter(|needed| *needed > 1)?;
            let left = self
                .counted_copies((FailureDomain::Host, set), Vote::may_be_yes, None)
                .len();
            (left < needed).then_some((needed, left))
        })
    }

    /// The hosts or zones that a stand-in for `home` should avoid, each given by a node of another copy. They repeat if
    /// `home` is both an old and a new home. `None` if one host or zone is enough for the quorum.
    pub(crate) fn occupied_beside(&self, domain: FailureDomain, home: NodeId) -> Option<Vec<NodeId>> {
        let mut occupied = None;
        for set in 0..2 {
            if self.seats_of(set).any(|seat| seat.home == home) && self.places_needed(domain, set) > 1 {
                let nodes: &mut Vec<NodeId> = occupied.get_or_insert_default();
                for [other, holder] in self.counted_copies((domain, set), Vote::may_be_yes, Some(home)) {
                    nodes.push(other.0);
                    nodes.extend((holder.1 != other.1).then_some(holder.0));
                }
            }
        }
        occupied
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::quorum::QuorumState::{self, Met, Unreachable};

    /// Each word is a home. Its first letter is its host, in upper case if it has the write. A second letter
    /// is the host of a stand-in that has the write.
    fn verdict(mut tally: Tally, seats: &str) -> QuorumState {
        let seats: Vec<&[u8]> = seats.split(' ').map(str::as_bytes).collect();
        for (home, seat) in (0..).zip(&seats) {
            let has_write = seat[0].is_ascii_uppercase();
            tally.set(NodeId(home), if has_write { Vote::Yes } else { Vote::Down });
            if seat.len() > 1 {
                tally.seat(NodeId(home), NodeId(home + 10));
                tally.set(NodeId(home + 10), Vote::Yes);
            }
        }
        tally.locate(FailureDomain::Host, |node| {
            seats[node.0 as usize % 10][node.0 as usize / 10].to_ascii_lowercase()
        });
        tally.verdict()
    }

    #[test]
    fn copies_lie_on_as_many_hosts_as_a_quorum_of_homes_does() {
        for (seats, needed, expected) in [
            ("A B c", 2, Met),
            ("A ba ca", 2, Unreachable),
            ("A bb ca", 2, Met),
            ("A bd c", 2, Met),
            ("ad bd cd", 2, Unreachable),
            ("A bd cd", 3, Unreachable),
            ("A bb cd", 3, Met),
            // After the first handoff, both copies would lie on one host.
            ("ab ba c", 2, Unreachable),
            ("ad ba c", 2, Unreachable),
            // One or two hosts: two homes may share a host, so any two disks will do.
            ("aa aa a", 2, Met),
            ("A ba b", 2, Met),
            ("A A ba", 3, Unreachable),
            ("A A ba ba ca", 3, Unreachable),
            ("A A ba b cc", 3, Met),
        ] {
            let tally = Tally::new((0..seats.split(' ').count() as u64).map(NodeId), needed);
            assert_eq!(verdict(tally, seats), expected, "{seats} needing {needed}");
        }
    }

    #[test]
    fn a_write_waits_for_a_second_zone_as_long_as_one_may_take_it() {
        use QuorumState::Pending;
        // The homes 0 to 2 are in the zones a to c. Node 10 is in zone a, and stands in for home 2.
        for (rule, second_home, expected) in [
            (ZoneRule::Ignored, Vote::Asked, Met),
            (ZoneRule::Counted, Vote::Asked, Pending),
            (ZoneRule::Counted, Vote::Yes, Met),
            (ZoneRule::Counted, Vote::Down, Met),
            (ZoneRule::Required, Vote::Asked, Pending),
            (ZoneRule::Required, Vote::Down, Unreachable),
        ] {
            let mut tally = Tally::new((0..3).map(NodeId), 2).with_zone_rule(rule);
            tally.seat(NodeId(2), NodeId(10));
            tally.locate(FailureDomain::Zone, |node| node.0 % 10);
            for (node, vote) in [(0, Vote::Yes), (1, second_home), (2, Vote::Down), (10, Vote::Yes)] {
                tally.set(NodeId(node), vote);
            }
            assert_eq!(tally.verdict(), expected, "{rule:?} {second_home:?}");
        }
    }

    #[test]
    fn each_set_of_a_joint_layout_counts_its_own_hosts() {
        // One machine grows to three. The old homes are 0 to 2, and the new ones 0, 3 and 4.
        let sets = [[0, 1, 2].map(NodeId), [0, 3, 4].map(NodeId)];
        let tally = Tally::joint((0..5).map(NodeId), [(&sets[0], 2), (&sets[1], 2)]);
        assert_eq!(verdict(tally.clone(), "A A A ba ca"), Unreachable);
        assert_eq!(verdict(tally, "A aa a bb c"), Met);
    }
}
