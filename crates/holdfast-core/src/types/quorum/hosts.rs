//! Counts the answers of a tally by host, where members are disks (rule K6).
//!
//! Stand-ins must not put the copies on fewer hosts than the homes alone could. So a quorum of homes
//! always has enough hosts, and a single machine works with any of its disks.
//!
//! **Invariant**: a stand-in occupies its own host and that of its home, and counts only if no counted copy
//! occupies either. Its copy moves to the home later, so a handoff could otherwise bring two counted copies together.
//!
//! **Weak**: stand-ins are counted greedily, so a rare arrangement counts for fewer hosts than it could.

use alloc::vec::Vec;

use crate::types::ids::NodeId;
use crate::types::quorum::{Seat, Tally, Vote};

/// A copy that counts as a host: its home and the node that holds it, each with the number of its host.
type CountedCopy = [(NodeId, usize); 2];

impl Seat {
    fn copy(&self, counts: impl Fn(Vote) -> bool) -> Option<CountedCopy> {
        let holder = self.filled_by(counts)?;
        let host = self.hosts[usize::from(holder != self.home)];
        Some([(self.home, self.hosts[0]), (holder, host)])
    }
}

impl Tally {
    pub(crate) const fn on_hosts_at_most(mut self, hosts_max: usize) -> Self {
        self.hosts_max = hosts_max;
        self
    }

    /// Notes the hosts of the homes and of their present stand-ins. Without this, all count as on one host.
    pub(crate) fn locate<Host: PartialEq>(&mut self, host_of: impl Fn(NodeId) -> Host) {
        let mut known: Vec<Host> = Vec::new();
        for seat in &mut self.seats {
            let stand_in = seat.stand_in.map_or(seat.home, |(node, _)| node);
            seat.hosts = [seat.home, stand_in].map(&host_of).map(|host| {
                known.iter().position(|other| *other == host).unwrap_or_else(|| {
                    known.push(host);
                    known.len() - 1
                })
            });
        }
    }

    /// The fewest hosts on which a quorum of a set's homes can lie, up to the tally's limit.
    fn hosts_needed(&self, set: usize) -> usize {
        if self.seats.iter().all(|seat| seat.hosts[0] == 0) {
            return 1;
        }
        let mut hosts: Vec<usize> = self.seats_of(set).map(|seat| seat.hosts[0]).collect();
        hosts.sort_unstable();
        let mut homes_by_host: Vec<usize> = hosts.chunk_by(|a, b| a == b).map(<[usize]>::len).collect();
        homes_by_host.sort_unstable();
        let (mut homes, mut needed) = (0, 0);
        while homes < self.needed[set]
            && let Some(most) = homes_by_host.pop()
        {
            (homes, needed) = (homes + most, needed + 1);
        }
        needed.min(self.hosts_max)
    }

    /// The copies of a set that occupy different hosts, if votes like this one count.
    fn counted_copies(&self, set: usize, counts: impl Fn(Vote) -> bool, without: Option<NodeId>) -> Vec<CountedCopy> {
        let seats = self.seats_of(set).filter(|seat| Some(seat.home) != without);
        let mut copies: Vec<CountedCopy> = seats.filter_map(|seat| seat.copy(&counts)).collect();
        // Copies on the host of their home come first, because they occupy only one.
        copies.sort_by_key(|[home, holder]| home.1 != holder.1);
        let mut occupied = Vec::new();
        copies.retain(|copy| {
            let is_apart = copy.iter().all(|(_, host)| !occupied.contains(host));
            if is_apart {
                occupied.extend(copy.map(|(_, host)| host));
            }
            is_apart
        });
        let shares_host = |one: &CountedCopy, other: &CountedCopy| one.iter().any(|a| other.iter().any(|b| a.1 == b.1));
        debug_assert!(
            copies
                .iter()
                .all(|one| copies.iter().filter(|other| shares_host(one, other)).count() == 1),
            "rule K6: no handoff brings two counted copies to one host"
        );
        copies
    }

    /// The most answers that a set may count, given the hosts that they come from.
    pub(super) fn limit_by_hosts(&self, set: usize, counts: impl Fn(Vote) -> bool) -> usize {
        match self.hosts_needed(set) {
            0 | 1 => usize::MAX,
            needed => self.counted_copies(set, counts, None).len() + self.needed[set] - needed,
        }
    }

    /// How many hosts are needed and how many are left, if they are too few.
    pub(crate) fn lack_of_hosts(&self) -> Option<(usize, usize)> {
        (0..2).find_map(|set| {
            let needed = Some(self.hosts_needed(set)).filter(|needed| *needed > 1)?;
            let left = self.counted_copies(set, Vote::may_be_yes, None).len();
            (left < needed).then_some((needed, left))
        })
    }

    /// A node on each host that other copies occupy, once for each set of this home. `None`: one host is
    /// enough, so it does not matter where the home's stand-in is.
    pub(crate) fn occupied_beside(&self, home: NodeId) -> Option<Vec<NodeId>> {
        let mut occupied = None;
        for set in 0..2 {
            if self.seats_of(set).any(|seat| seat.home == home) && self.hosts_needed(set) > 1 {
                let nodes: &mut Vec<NodeId> = occupied.get_or_insert_default();
                for [other, holder] in self.counted_copies(set, Vote::may_be_yes, Some(home)) {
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
        tally.locate(|node| seats[node.0 as usize % 10][node.0 as usize / 10].to_ascii_lowercase());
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
    fn each_set_of_a_joint_layout_counts_its_own_hosts() {
        // One machine grows to three. The old homes are 0 to 2, and the new ones 0, 3 and 4.
        let sets = [[0, 1, 2].map(NodeId), [0, 3, 4].map(NodeId)];
        let tally = Tally::joint((0..5).map(NodeId), [(&sets[0], 2), (&sets[1], 2)]);
        assert_eq!(verdict(tally.clone(), "A A A ba ca"), Unreachable);
        assert_eq!(verdict(tally, "A aa a bb c"), Met);
    }
}
