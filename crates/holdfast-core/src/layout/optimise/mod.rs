//! Computes the preference list of each partition: the order of its members (rule L1).
//!
//! For every n, the first n members of a list span as many zones as possible, as evenly as
//! possible, and then as many hosts as possible. Within that, a member's share of the lists is
//! proportional to its capacity. This holds exactly for the first [`BALANCED_RANKS`] ranks and
//! every n up to there, the usual coordinator at rank 1 included. Later ranks are spread, but not
//! balanced.
//!
//! [`shares`] computes how often each zone, host and member should stand at each rank. [`deal`]
//! distributes these quotas over the lists: first zones, then the hosts of each zone, then the
//! members of each host. [`tail`] appends the rest. `docs/internals/decisions/0002-layout.md` has the reasons
//! and the cost.
//!
//! **Invariants**: integers only and no hash maps, so every machine computes the same lists. The
//! order in which members are given does not matter, and ids decide only between equal members.
//! [`VERSION`] changes whenever the lists of any cluster change, because nodes with different lists
//! disagree about who owns what.
//!
//! **Weak**: a change of members would give entirely new lists, so this serves only for founding.
//! With fewer zones than n, or fewer hosts than a zone has members among the first n, the balance
//! is near but not always exact (see [`deal`]).

pub(crate) mod deal;
pub(crate) mod refine;
pub(crate) mod shares;
pub(crate) mod tail;
#[cfg(test)]
mod tests;
pub(crate) mod topology;

use alloc::vec::Vec;

use crate::layout::Member;
use crate::layout::optimise::deal::{Hand, NONE, RANKS_MAX, Vacancy, deal, ranks_of};
use crate::layout::optimise::shares::Counts;
use crate::layout::optimise::tail::Tail;
use crate::layout::optimise::topology::{Topology, ZoneCycle};
use crate::types::random::SeededRandom;

/// Version of the optimiser. Raise it when any list changes.
pub(super) const VERSION: u8 = 1;

/// How many leading ranks of the preference lists are balanced by capacity. No bucket has reason to have more homes.
const BALANCED_RANKS: usize = RANKS_MAX;

/// For each partition, the indexes of all members, best first.
pub(crate) fn preference_lists(members: &[Member], partition_bits: u8) -> Vec<Vec<u16>> {
    let partitions_count = 1_u32 << partition_bits;
    let all: Vec<u16> = (0..members.len() as u16).collect();
    let offers = |member: &u16| members[usize::from(*member)].capacity_bytes > 0;
    let none_offers = !all.iter().any(offers);
    let working: Vec<u16> = all
        .iter()
        .copied()
        .filter(|member| none_offers || offers(member))
        .collect();

    let first = Topology::new(members, working);
    let whole = Topology::new(members, all);
    let mut numbers = alloc::vec![0; members.len()];
    for (number, member) in (0..).zip(&whole.members) {
        numbers[usize::from(*member)] = number;
    }
    let mut random = SeededRandom::new(0);
    let hands = first_ranks(&first, partitions_count, &mut random);
    let mut tail = Tail::new(&whole, |member| !none_offers && !offers(&member));
    let lists = hands.into_iter().map(|hand| {
        let mut list = Vec::with_capacity(members.len());
        let dealt = hand.iter().take_while(|member| **member != NONE);
        list.extend(dealt.map(|member| numbers[usize::from(first.members[usize::from(*member)])]));
        tail.complete(&mut list, &mut random);
        for number in &mut list {
            *number = whole.members[usize::from(*number)];
        }
        list
    });
    lists.collect()
}

/// The members at the first ranks of each partition's preference list, as indexes into the topology.
fn first_ranks(topology: &Topology, partitions_count: u32, random: &mut SeededRandom) -> Vec<Hand> {
    let cycles = topology.cycles(topology.members.len().min(BALANCED_RANKS));
    let counts = Counts::new(topology, &cycles, partitions_count);
    let empty = || alloc::vec![[NONE; RANKS_MAX]; partitions_count as usize];

    let mut zones = empty();
    for cycle in &cycles {
        let ranks = cycle.ranks.clone().fold(0, |set, rank| set | 1 << rank);
        let vacancies = (0..partitions_count).map(|partition| Vacancy { partition, ranks });
        hand_out(
            &vacancies.collect::<Vec<_>>(),
            &cycle.zones,
            &counts.zones,
            random,
            &mut zones,
        );
    }
    let mut hosts = empty();
    for (zone, candidates) in topology.zones.iter().enumerate() {
        for (tier, ranks) in host_tiers(topology, &cycles, zone) {
            let able = candidates.clone().filter(|host| topology.hosts[*host].len() > tier);
            let vacancies = vacancies_of(&zones, zone, ranks);
            hand_out(&vacancies, &able.collect::<Vec<_>>(), &counts.hosts, random, &mut hosts);
        }
    }
    let mut members = empty();
    for (host, candidates) in topology.hosts.iter().enumerate() {
        let vacancies = vacancies_of(&hosts, host, u8::MAX);
        let candidates: Vec<usize> = candidates.clone().collect();
        hand_out(&vacancies, &candidates, &counts.members, random, &mut members);
    }
    members
}

/// Groups a zone's ranks in the preference lists into *tiers*, by how often the zone's hosts were used at earlier
/// ranks. No host is used twice within a tier.
fn host_tiers(topology: &Topology, cycles: &[ZoneCycle], zone: usize) -> Vec<(usize, u8)> {
    let mut tiers: Vec<(usize, u8)> = Vec::new();
    for cycle in cycles.iter().filter(|cycle| cycle.zones.contains(&zone)) {
        let tier = topology.host_tier(zone, cycle.visit);
        let ranks = cycle.ranks.clone().fold(0, |set, rank| set | 1 << rank);
        match tiers.last_mut() {
            Some((last, set)) if *last == tier => *set |= ranks,
            _ => tiers.push((tier, ranks)),
        }
    }
    tiers
}

/// The preference lists that have the zone or host `owner` at some of `ranks`, each with those ranks.
fn vacancies_of(owners: &[Hand], owner: usize, ranks: u8) -> Vec<Vacancy> {
    let owned = |hand: &Hand| {
        let at = (0..RANKS_MAX).filter(|rank| usize::from(hand[*rank]) == owner);
        at.fold(0, |set, rank| set | 1 << rank) & ranks
    };
    let vacancies = (0..).zip(owners).map(|(partition, hand)| Vacancy {
        partition,
        ranks: owned(hand),
    });
    vacancies.filter(|vacancy| vacancy.ranks != 0).collect()
}

/// Deals `candidates` (zones, hosts or members) to the vacancies, and writes them into the lists `to`. The quotas
/// follow from `counts`, which is indexed by n, then candidate.
fn hand_out(
    vacancies: &[Vacancy],
    candidates: &[usize],
    counts: &[Vec<u32>],
    random: &mut SeededRandom,
    to: &mut [Hand],
) {
    let ranks = vacancies.iter().fold(0, |set, vacancy| set | vacancy.ranks);
    let quotas = candidates.iter().map(|candidate| {
        let mut quota = [0; RANKS_MAX];
        for rank in ranks_of(ranks) {
            quota[rank] = counts[rank + 1][*candidate] - counts[rank][*candidate];
        }
        quota
    });
    for (vacancy, hand) in vacancies.iter().zip(deal(vacancies, quotas.collect(), random)) {
        for rank in ranks_of(vacancy.ranks) {
            if hand[rank] != NONE {
                to[vacancy.partition as usize][rank] = candidates[usize::from(hand[rank])] as u16;
            }
        }
    }
}
