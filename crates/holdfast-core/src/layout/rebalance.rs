//! Computes the preference lists after a change of members, from the lists before it (rule L1).
//!
//! A cluster founded with the new members shows how many partitions each should be a home of. For
//! one n after another, the old lists are spread over zones and hosts. Then members above their
//! quota pass partitions to members below it, directly or along a chain of others. These are the
//! augmenting paths of a flow, and those that copy the least data come first.
//!
//! **Invariants**: every prefix of a list is spread as at founding. The same input gives the same
//! lists on every machine. Lists that are spread and balanced stay as they are.
//!
//! **Weak**: the homes for n = 3 are chosen without regard to any other n. So other n move more than
//! they must, and may miss their quotas.

use alloc::collections::VecDeque;
use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

use crate::layout::optimise::deal::RANKS_MAX;
use crate::layout::optimise::preference_lists;
use crate::layout::witness::{lists_with_witness, witness_among};
use crate::layout::{COPIES_BESIDE_WITNESS, Member};
use crate::types::ids::NodeId;
use crate::types::random::SeededRandom;

/// The N of most buckets. Rebalancing evens out the homes for this N first.
const USUAL_N: usize = 3;

/// The cost that rebalancing assigns to copying a partition to a new home.
const COPY: u32 = 2;

/// Rebalancing's cost of a second new home for a partition: the staying homes then form no joint quorum (rule L3).
const FURTHER_COPY: u32 = 3;

/// Computes the new preference list of each partition: all `members`, best first.
///
/// `old` has the lists so far, and may name other nodes. `members` must be sorted by id, and must not be empty.
#[must_use]
pub fn rebalance(old: &[Vec<NodeId>], members: &[Member]) -> Vec<Vec<NodeId>> {
    let usual_n = witness_among(members).map_or(USUAL_N, |_| COPIES_BESIDE_WITNESS);
    lists_with_witness(members, |members| rebalance_for(usual_n, old, members))
}

/// Computes the new lists so that the fewest partitions get other homes for `usual_n`.
fn rebalance_for(usual_n: usize, old: &[Vec<NodeId>], members: &[Member]) -> Vec<Vec<NodeId>> {
    let founded = preference_lists(members, old.len().next_power_of_two().ilog2() as u8);
    let founded = &founded[..old.len()];
    let mut plan = Plan::new(old, members);
    let working = plan.sites.iter().filter(|site| !site.is_idle).count();
    let usual = usual_n.min(working);
    plan.balance(usual, 0..working, founded);
    for n in 1..usual {
        plan.balance(n, n - 1..usual, founded);
    }
    for n in usual + 1..=RANKS_MAX.min(working) {
        plan.balance(n, n - 1..working, founded);
    }
    plan.spread(RANKS_MAX.min(working)..members.len());
    let ids = |list: &Vec<Entry>| list.iter().map(|entry| members[entry.member()].id).collect();
    plan.lists.iter().map(ids).collect()
}

/// The zone and host of a member, each identified by the index of its first member.
struct Site {
    zone: usize,
    host: usize,
    /// Whether the member has no capacity while others have some, which puts it last in every preference list.
    is_idle: bool,
}

/// A member's entry in one preference list.
#[derive(Clone, Copy)]
struct Entry {
    member: u16,
    /// The member's rank before the change. New members get random ranks after all others.
    old_rank: u32,
}

impl Entry {
    fn member(self) -> usize {
        usize::from(self.member)
    }
}

/// One link of a chain of moves: a home of a partition swaps ranks with a member that is not a home.
#[derive(Clone, Copy)]
struct Swap {
    partition: usize,
    home_rank: usize,
    other_rank: usize,
    /// The index of the preceding swap in this chain of moves, which gave the member one partition too many.
    previous: Option<usize>,
}

struct Plan<'a> {
    members: &'a [Member],
    sites: Vec<Site>,
    lists: Vec<Vec<Entry>>,
    random: SeededRandom,
}

/// The state of balancing the first n ranks of all preference lists, for one n.
struct Stage {
    n: usize,
    /// The positions in the preference lists that may change without undoing the balance reached for another N.
    open: Range<usize>,
    /// For each member, of how many partitions beyond its quota it is a home (negative: too few).
    excess: Vec<i32>,
    /// For each member, the partitions of which it is a home at a rank that may still change, with that rank.
    held: Vec<Vec<(usize, usize)>>,
    /// For each member, the highest cost limit under which rebalancing failed to move a partition away from it.
    tried: Vec<Option<u32>>,
}

impl<'a> Plan<'a> {
    fn new(old: &[Vec<NodeId>], members: &'a [Member]) -> Self {
        let any_offers = members.iter().any(|member| member.capacity_bytes > 0);
        let site = |member: &Member| {
            let elsewhere = |other: &&Member| other.host != member.host || other.zone != member.zone;
            Site {
                zone: members.iter().take_while(|other| other.zone != member.zone).count(),
                host: members.iter().take_while(elsewhere).count(),
                is_idle: any_offers && member.capacity_bytes == 0,
            }
        };
        let sites: Vec<Site> = members.iter().map(site).collect();
        let mut random = SeededRandom::new(members.len() as u64);
        let list = |old: &Vec<NodeId>| {
            let entry = |member| Entry {
                member,
                old_rank: random.next() as u32 | 1 << 31,
            };
            let mut list: Vec<Entry> = (0..members.len() as u16).map(entry).collect();
            for (rank, id) in (0..).zip(old) {
                if let Ok(index) = members.binary_search_by_key(id, |member| member.id) {
                    list[index].old_rank = rank;
                }
            }
            list.sort_by_key(|entry| sites[entry.member()].is_idle);
            list
        };
        let lists = old.iter().map(list).collect();
        Self {
            members,
            sites,
            lists,
            random,
        }
    }

    /// Orders the `open` ranks of each preference list so that zones take turns, and the hosts within a zone. Apart
    /// from that, the members keep their old order.
    fn spread(&mut self, open: Range<usize>) {
        let mut used = vec![0_u16; self.sites.len()];
        let mut keys = vec![0_u64; self.sites.len()];
        for list in &mut self.lists {
            for entry in &list[open.clone()] {
                let is_idle = self.sites[entry.member()].is_idle;
                keys[entry.member()] = u64::from(is_idle) << 63 | u64::from(entry.old_rank);
            }
            list[open.clone()].sort_by_key(|entry| keys[entry.member()]);
            // To interleave zones and hosts, sort by a member's position within its zone, and then within its host.
            for (by_zone, shift) in [(false, 32), (true, 47)] {
                used.fill(0);
                for entry in &list[..open.end] {
                    let site = &self.sites[entry.member()];
                    let turn = &mut used[if by_zone { site.zone } else { site.host }];
                    keys[entry.member()] |= u64::from(*turn) << shift;
                    *turn += 1;
                }
                list[open.clone()].sort_by_key(|entry| keys[entry.member()]);
            }
        }
    }

    /// Balances the first `n` ranks of all preference lists to match `founded`, changing only the `open` ranks.
    fn balance(&mut self, n: usize, open: Range<usize>, founded: &[Vec<u16>]) {
        self.spread(open.clone());
        let excess = self.excess(n, founded);
        // A small imbalance is not worth moving data: a new cluster's shares are rounded too, more so for large n.
        let mean = (n * self.lists.len() / open.end) as i32;
        let slack = if n > USUAL_N { 1 + mean / 50 } else { 1 };
        if excess.iter().all(|excess| excess.abs() <= slack) {
            return;
        }
        let mut held = vec![Vec::new(); self.members.len()];
        for (partition, list) in self.lists.iter().enumerate() {
            for rank in open.start..n {
                held[list[rank].member()].push((partition, rank));
            }
        }
        // Shuffles the partitions so that moves are scattered, or all index shards of a bucket would move at once.
        for held in &mut held {
            held.sort_by_cached_key(|_| self.random.next());
        }
        let tried = vec![None; self.members.len()];
        let mut stage = Stage {
            n,
            open,
            excess,
            held,
            tried,
        };
        for budget in [0, COPY, FURTHER_COPY, 2 * FURTHER_COPY, 8 * FURTHER_COPY] {
            stage.tried.fill(None);
            // Overloaded members give up partitions in turn, so that any remaining overload is shared among them.
            let mut givers: Vec<usize> = (0..self.members.len()).collect();
            while !givers.is_empty() {
                givers.retain(|giver| stage.excess[*giver] > 0 && self.pass_one(&mut stage, *giver, budget));
            }
        }
    }

    /// For each member, of how many more partitions it is a home than in `founded`, the lists of a new cluster.
    fn excess(&self, n: usize, founded: &[Vec<u16>]) -> Vec<i32> {
        let count = self.members.len();
        let (mut loads, mut quotas) = (vec![0; count], vec![0; count]);
        for (list, founded) in self.lists.iter().zip(founded) {
            for (entry, member) in list.iter().zip(founded).take(n) {
                loads[entry.member()] += 1;
                quotas[usize::from(*member)] += 1;
            }
        }
        // Among equal members, give the rounded-up shares of partitions to those that already hold the most.
        let mut kept = vec![0; count];
        for entry in self.lists.iter().flatten() {
            kept[entry.member()] += i32::from((entry.old_rank as usize) < n);
        }
        let kind = |member: usize| (self.sites[member].zone, self.members[member].capacity_bytes);
        for member in 0..count {
            let rounded_up =
                (0..count).filter(|other| quotas[*other] == quotas[member] + 1 && kind(*other) == kind(member));
            if let Some(other) = rounded_up
                .min_by_key(|other| kept[*other])
                .filter(|other| kept[*other] < kept[member])
            {
                quotas.swap(member, other);
            }
        }
        loads.iter().zip(quotas).map(|(load, quota)| load - quota).collect()
    }

    /// Searches breadth first for a chain of swaps that moves one partition from `giver` to a member below its quota,
    /// and applies it. Returns whether there is such a chain within the cost `budget`.
    fn pass_one(&mut self, stage: &mut Stage, giver: usize, budget: u32) -> bool {
        let mut tried = stage.tried.clone();
        tried[giver] = Some(budget);
        let mut swaps: Vec<Swap> = Vec::new();
        let mut queue = VecDeque::from([(giver, budget, None)]);
        while let Some((member, budget, previous)) = queue.pop_front() {
            let held = &stage.held[member];
            let (last, first) = held.split_at(self.random.below(held.len() as u32 + 1) as usize);
            for &(partition, home_rank) in first.iter().chain(last) {
                // Change each preference list only once: two swaps could break its spread over zones and hosts.
                if chain(&swaps, previous).any(|swap| swap.partition == partition) {
                    continue;
                }
                let list = &self.lists[partition];
                let homes = &list[..stage.n];
                let is_new = |entry: &Entry| entry.old_rank as usize >= stage.n;
                let copy = match (is_new(&homes[home_rank]), homes.iter().any(is_new)) {
                    (true, _) => 0,
                    (false, false) => COPY,
                    (false, true) => FURTHER_COPY,
                };
                let crowding = self.crowding(homes, member, member);
                for (other_rank, entry) in (stage.n..).zip(&list[stage.n..stage.open.end]) {
                    let other = entry.member();
                    let Some(left) = budget.checked_sub(if is_new(entry) { copy } else { 0 }) else {
                        continue;
                    };
                    if tried[other] >= Some(left) || self.crowding(homes, member, other) != crowding {
                        continue;
                    }
                    tried[other] = Some(left);
                    let link = Some(swaps.len());
                    swaps.push(Swap {
                        partition,
                        home_rank,
                        other_rank,
                        previous,
                    });
                    if stage.excess[other] < 0 {
                        chain(&swaps, link).for_each(|swap| self.apply(stage, swap));
                        return true;
                    }
                    queue.push_back((other, left, link));
                }
            }
        }
        stage.tried = tried;
        false
    }

    /// How many homes apart from `leaving` share the zone of `member`, and how many its host.
    fn crowding(&self, homes: &[Entry], leaving: usize, member: usize) -> (u8, u8) {
        let own = &self.sites[member];
        let staying = homes.iter().filter(|home| home.member() != leaving);
        staying.fold((0, 0), |(zone, host), home| {
            let site = &self.sites[home.member()];
            (
                zone + u8::from(site.zone == own.zone),
                host + u8::from(site.host == own.host),
            )
        })
    }

    fn apply(&mut self, stage: &mut Stage, swap: Swap) {
        let list = &mut self.lists[swap.partition];
        let (giver, taker) = (list[swap.home_rank].member(), list[swap.other_rank].member());
        list.swap(swap.home_rank, swap.other_rank);
        stage.held[giver].retain(|(partition, _)| *partition != swap.partition);
        stage.held[taker].push((swap.partition, swap.home_rank));
        stage.excess[giver] -= 1;
        stage.excess[taker] += 1;
    }
}

/// The swaps in preference lists that form one chain of partition moves, from the last to the first.
fn chain(swaps: &[Swap], last: Option<usize>) -> impl Iterator<Item = Swap> {
    let link = |index: Option<usize>| index.map(|index| swaps[index]);
    core::iter::successors(link(last), move |swap| link(swap.previous))
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;

    type Lists = Vec<Vec<NodeId>>;

    fn member(id: u32, zone: u32, host: u32, capacity: u32) -> Member {
        Member {
            id: NodeId(id.into()),
            name: format!("n{id}"),
            zone: format!("z{zone}"),
            host: format!("h{zone}-{host}"),
            capacity_bytes: u64::from(capacity) << 40,
            is_witness: false,
        }
    }

    fn equal(count: u32, zones: u32) -> Vec<Member> {
        (0..count).map(|id| member(id, id % zones, id, 2)).collect()
    }

    fn founded(members: &[Member]) -> Lists {
        let ids = |list: &Vec<u16>| list.iter().map(|index| members[usize::from(*index)].id).collect();
        preference_lists(members, 10).iter().map(ids).collect()
    }

    fn homes(list: &[NodeId], n: usize) -> &[NodeId] {
        &list[..n.min(list.len())]
    }

    fn load(lists: &Lists, member: &Member, n: usize) -> usize {
        lists.iter().filter(|list| homes(list, n).contains(&member.id)).count()
    }

    /// By partition: how many of three homes are new.
    fn entered(old: &Lists, new: &Lists) -> Vec<usize> {
        let count = |old, new| homes(new, 3).iter().filter(|id| !homes(old, 3).contains(id)).count();
        old.iter().zip(new).map(|(old, new)| count(old, new)).collect()
    }

    /// By rank: whether the member lacks capacity, and how many before it share its zone and host.
    fn shape(list: &[NodeId], members: &[Member]) -> Vec<(bool, usize, usize)> {
        let find = |id: &NodeId| members.iter().find(|member| member.id == *id).expect("a member");
        let list: Vec<&Member> = list.iter().map(find).collect();
        let at = |rank: usize| {
            let (before, own) = (list[..rank].iter(), list[rank]);
            assert!(before.clone().all(|other| other.id != own.id));
            let in_zone = before.filter(|other| other.zone == own.zone);
            (
                own.capacity_bytes == 0,
                in_zone.clone().count(),
                in_zone.filter(|other| other.host == own.host).count(),
            )
        };
        (0..list.len()).map(at).collect()
    }

    /// Rebalances, and checks spread and balance against a founded cluster.
    #[track_caller]
    fn checked(old: &Lists, members: &[Member], balanced: &[usize]) -> Lists {
        let (new, ideal) = (rebalance(old, members), founded(members));
        let spread = shape(&ideal[0], members);
        assert!(new.iter().all(|list| shape(list, members) == spread), "{members:?}");
        for member in members.iter().filter(|member| member.capacity_bytes > 0) {
            for n in balanced {
                let (load, quota) = (load(&new, member, *n), load(&ideal, member, *n));
                let slack = if *n <= 3 { 2 } else { quota / 10 };
                assert!(
                    load.abs_diff(quota) <= slack,
                    "n = {n}: {load} for {quota} in {members:?}"
                );
            }
        }
        assert!(rebalance(&new, members) == new, "a second run moves more: {members:?}");
        new
    }

    /// Also checks that little more moves than the members gain.
    #[track_caller]
    fn frugal(old: &Lists, members: &[Member]) -> Lists {
        let new = checked(old, members, &[1, 2, 3, 4, 5]);
        let gain = |member| load(&new, member, 3).saturating_sub(load(old, member, 3));
        let least: usize = members.iter().map(gain).sum();
        let moved: usize = entered(old, &new).iter().sum();
        assert!(moved * 10 <= least * 11, "{moved} for {least} in {members:?}");
        new
    }

    #[test]
    fn one_node_grows_to_three_and_twenty_and_shrinks_again() {
        for zones in [1, 3] {
            let mut lists = founded(&equal(1, zones));
            for count in [3, 5, 4, 3, 20, 3, 1] {
                lists = frugal(&lists, &equal(count, zones));
            }
        }
    }

    #[test]
    fn one_more_node_changes_one_home_of_a_partition() {
        for zones in 1..=5 {
            let mut old = founded(&equal(1, zones));
            for count in 2..=12 {
                let new = frugal(&old, &equal(count, zones));
                assert_eq!(entered(&old, &new).iter().max(), Some(&1), "{count} in {zones}");
                old = new;
            }
        }
    }

    #[test]
    fn one_zone_grows_to_three() {
        let mut lists = founded(&equal(3, 1));
        for count in [6, 9] {
            let members: Vec<Member> = (0..count).map(|id| member(id, id / 3, id, 2)).collect();
            lists = frugal(&lists, &members);
        }
        checked(&founded(&equal(9, 1)), &equal(9, 3), &[1, 2, 3, 4, 5]);
    }

    #[test]
    fn a_member_grows_shrinks_and_is_drained() {
        for zones in 1..=5 {
            let mut members = equal(12, zones);
            let mut lists = founded(&members);
            for capacity in [4, 1, 0] {
                members[4].capacity_bytes = capacity << 40;
                lists = frugal(&lists, &members);
            }
        }
    }

    #[test]
    fn a_replacement_moves_nothing_else() {
        for (count, zones) in [(3, 1), (5, 1), (7, 2), (10, 3), (20, 5)] {
            let mut members: Vec<Member> = (0..count).map(|id| member(id, id % zones, id, 1 + id % 4)).collect();
            let mut lists = founded(&members);
            members.remove(0);
            members.push(member(99, 0, 99, 1));
            for id in lists.iter_mut().flatten().filter(|id| id.0 == 0) {
                *id = NodeId(99);
            }
            assert!(rebalance(&lists, &members) == lists, "{count} in {zones}");
        }
    }

    #[test]
    fn the_partitions_that_move_are_scattered() {
        let old = founded(&equal(11, 1));
        let entered = entered(&old, &rebalance(&old, &equal(12, 1)));
        // A quarter moves: 4 of a bucket's 16 index shards, and 16 of 64 neighbours.
        assert!((0..64).all(|first| entered[first..].iter().step_by(64).sum::<usize>() <= 10));
        assert!(
            entered
                .chunks(64)
                .all(|run| (4..=28).contains(&run.iter().sum::<usize>()))
        );
    }

    #[test]
    fn any_change_leaves_the_lists_spread_and_balanced() {
        let mut random = SeededRandom::new(1);
        let mut lists = founded(&equal(1, 1));
        for _ in 0..60 {
            let (first, count, zones) = (random.below(3), 1 + random.below(14), 1 + random.below(5));
            let draw = |id| member(id, random.below(zones), random.below(4), random.below(6));
            let members: Vec<Member> = (first..first + count).map(draw).collect();
            lists = checked(&lists, &members, &[3]);
        }
    }
}
