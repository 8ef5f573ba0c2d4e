//! Checks the goals of rule L1 for a table of clusters and for random ones. Spread and fair shares
//! are computed here in another way, so that the tests do not share the optimiser's mistakes.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, Strategy, prop_assert_eq, prop_oneof, proptest};
use std::collections::{BTreeMap, BTreeSet};

use crate::layout::Member;
use crate::layout::optimise::preference_lists;
use crate::layout::optimise::shares::Counts;
use crate::layout::optimise::topology::Topology;
use crate::types::ids::NodeId;
use crate::types::random::SeededRandom;

const BITS: u8 = 10;

fn member(id: u64, zone: usize, host: usize, capacity_bytes: u64) -> Member {
    Member {
        id: NodeId(id),
        name: format!("n{id}"),
        zone: format!("z{zone}"),
        host: format!("h{host}"),
        capacity_bytes,
        is_witness: false,
    }
}

/// A cluster, with functions from a member's index to its zone, host and capacity.
pub(super) fn cluster(
    members_count: usize,
    zone: impl Fn(usize) -> usize,
    host: impl Fn(usize) -> usize,
    capacity: impl Fn(usize) -> u64,
) -> Vec<Member> {
    let members = (0..members_count).map(|at| member(at as u64, zone(at), host(at), capacity(at)));
    members.collect()
}

/// Clusters as people build them, and a few that nobody should build.
pub(super) fn table() -> Vec<(&'static str, Vec<Member>)> {
    let own = |at: usize| at;
    let same = |_: usize| 1 << 40;
    let uneven = |at: usize| [4, 1, 3, 8, 5][at % 5] << 40;
    let tenfold = |at: usize| if at == 0 { 10 << 40 } else { 1 << 40 };
    alloc::vec![
        ("one node", cluster(1, own, own, same)),
        ("2 nodes", cluster(2, |_| 0, own, same)),
        ("3 nodes, 3 zones", cluster(3, own, own, same)),
        ("3 nodes, 1 zone", cluster(3, |_| 0, own, same)),
        ("3 nodes, 1 host", cluster(3, |_| 0, |_| 0, same)),
        ("4 nodes, 2 zones", cluster(4, |at| at % 2, own, same)),
        ("5 nodes, 2 zones", cluster(5, |at| at % 2, own, same)),
        ("6 uneven nodes, 3 zones", cluster(6, |at| at % 3, own, uneven)),
        ("10 nodes, 1 zone", cluster(10, |_| 0, own, same)),
        ("10 nodes, 2 zones", cluster(10, |at| at % 2, own, same)),
        ("10 nodes, 3 zones", cluster(10, |at| at % 3, own, same)),
        ("10 nodes, 10 zones", cluster(10, own, own, same)),
        ("10 nodes, one tenfold", cluster(10, |_| 0, own, tenfold)),
        ("10 nodes, 5 zones, one tenfold", cluster(10, |at| at % 5, own, tenfold)),
        (
            "10 zones, two of them huge",
            cluster(10, own, own, |at| if at < 2 { 1 << 50 } else { 1 << 40 })
        ),
        ("12 nodes, 3 zones", cluster(12, |at| at % 3, own, same)),
        (
            "12 nodes, 3 zones, 6 hosts",
            cluster(12, |at| at % 3, |at| at % 6, same)
        ),
        (
            "12 nodes, 4 zones of other sizes",
            cluster(12, |at| [0, 0, 0, 0, 0, 0, 1, 1, 1, 2, 2, 3][at], own, same)
        ),
        ("12 uneven nodes, 2 zones", cluster(12, |at| at % 2, own, uneven)),
        ("12 nodes, 2 hosts", cluster(12, |_| 0, |at| at % 2, same)),
        ("30 nodes, 3 zones", cluster(30, |at| at % 3, own, same)),
        ("30 uneven nodes, 3 zones", cluster(30, |at| at % 3, own, uneven)),
        (
            "30 uneven nodes, 5 zones, 15 hosts",
            cluster(30, |at| at % 5, |at| at % 15, uneven)
        ),
        (
            "30 nodes, 3 zones, 6 hosts",
            cluster(30, |at| at % 3, |at| at % 6, same)
        ),
        ("100 nodes, 1 zone", cluster(100, |_| 0, own, same)),
        ("100 nodes, 3 zones", cluster(100, |at| at % 3, own, same)),
        ("100 uneven nodes, 10 zones", cluster(100, |at| at % 10, own, uneven)),
        ("100 uneven nodes, 100 zones", cluster(100, own, own, uneven)),
    ]
}

/// For each member, how many lists have it among the first n.
fn counts(lists: &[Vec<u16>], members_count: usize, n: usize) -> Vec<usize> {
    let mut counts = alloc::vec![0; members_count];
    for member in lists.iter().flat_map(|list| &list[..n]) {
        counts[usize::from(*member)] += 1;
    }
    counts
}

/// Fair shares of n ranks if each list has at most one member of each group (a zone, or a host in a
/// single zone). They are proportional to capacity. A group that would exceed all lists gets
/// exactly all, and the others share the rest.
fn fair_shares(members: &[Member], group: impl Fn(&Member) -> String, n: usize) -> Vec<f64> {
    let mut capacities: BTreeMap<String, f64> = BTreeMap::new();
    for member in members {
        *capacities.entry(group(member)).or_default() += member.capacity_bytes as f64;
    }
    let mut full: BTreeSet<String> = BTreeSet::new();
    let share = |full: &BTreeSet<String>, of: &String| {
        let others = capacities.iter().filter(|(group, _)| !full.contains(*group));
        let sum: f64 = others.map(|(_, capacity)| capacity).sum();
        if full.contains(of) {
            1.0
        } else {
            (n - full.len()) as f64 * capacities[of] / sum
        }
    };
    while let Some(exceeding) = capacities.keys().find(|of| share(&full, of) > 1.0) {
        full.insert(exceeding.clone());
    }
    let of_member = |member: &Member| {
        let group = group(member);
        share(&full, &group) * member.capacity_bytes as f64 / capacities[&group]
    };
    members.iter().map(of_member).collect()
}

/// Fair shares, where this test can compute them in another way than the optimiser: with at least n
/// zones, with one zone of at least n hosts, and in clusters of equal members that are spread
/// equally.
fn known_fair_shares(members: &[Member], n: usize) -> Option<Vec<f64>> {
    let of = |part: fn(&Member) -> &String| {
        let mut sizes: BTreeMap<&String, usize> = BTreeMap::new();
        members
            .iter()
            .for_each(|member| *sizes.entry(part(member)).or_default() += 1);
        sizes
    };
    let (zones, hosts) = (of(|member| &member.zone), of(|member| &member.host));
    let even = |sizes: &BTreeMap<&String, usize>| sizes.values().all(|size| Some(size) == sizes.values().next());
    let equal = members
        .iter()
        .all(|member| member.capacity_bytes == members[0].capacity_bytes);
    if n <= zones.len() {
        Some(fair_shares(members, |member| member.zone.clone(), n))
    } else if zones.len() == 1 && n <= hosts.len() {
        Some(fair_shares(members, |member| member.host.clone(), n))
    } else if equal && even(&zones) && even(&hosts) {
        Some(alloc::vec![n as f64 / members.len() as f64; members.len()])
    } else {
        None
    }
}

/// Asserts that no member is off its fair share by more than 2 %, or by one list if that is more.
fn assert_balanced(name: &str, members: &[Member], n: usize, shares: &[f64], lists: &[Vec<u16>]) {
    for (at, count) in counts(lists, members.len(), n).into_iter().enumerate() {
        let fair = shares[at] * lists.len() as f64;
        let error = (count as f64 - fair).abs();
        assert!(
            error <= (fair * 0.02).max(1.0),
            "{name}, n = {n}: {} is in {count} lists, but its fair share is {fair}",
            members[at].name
        );
    }
}

#[test]
fn every_member_is_near_its_fair_share() {
    let mut checked = 0;
    for (name, members) in table() {
        let lists = preference_lists(&members, BITS);
        for n in (1..=8).filter(|n| *n <= members.len()) {
            if let Some(shares) = known_fair_shares(&members, n) {
                assert_balanced(name, &members, n, &shares, &lists);
                checked += 1;
            }
        }
    }
    assert!(checked > 100, "only {checked} cases had a known answer");
}

#[test]
fn quotas_are_met_exactly() {
    for (name, members) in table() {
        let lists = preference_lists(&members, BITS);
        let topology = Topology::new(&members, (0..members.len() as u16).collect());
        let ranks_count = members.len().min(8);
        let planned = Counts::new(&topology, &topology.cycles(ranks_count), 1 << BITS);
        for n in 1..=ranks_count {
            let counts = counts(&lists, members.len(), n);
            let dealt: Vec<u32> = topology
                .members
                .iter()
                .map(|at| counts[usize::from(*at)] as u32)
                .collect();
            assert_eq!(dealt, planned.members[n], "{name}, n = {n}");
        }
    }
}

#[test]
fn zones_too_few_for_all_copies_are_balanced_as_far_as_the_spread_allows() {
    // Five nodes in zones of three and two. With three copies, each zone has one, and the third is
    // distributed so that all five nodes are equal. With four copies each zone has two, so the
    // members of the larger one get less.
    let (_, members) = table().swap_remove(6);
    let lists = preference_lists(&members, BITS);
    assert_balanced("5 nodes", &members, 3, &[0.6; 5], &lists);
    assert_balanced(
        "5 nodes",
        &members,
        4,
        &[2.0 / 3.0, 1.0, 2.0 / 3.0, 1.0, 2.0 / 3.0],
        &lists,
    );
    // Zones of 4, 3 and 3. With equal shares for five copies, each zone still has one or two of
    // them.
    let (_, members) = table().swap_remove(10);
    let lists = preference_lists(&members, BITS);
    assert_balanced("10 nodes", &members, 5, &[0.5; 10], &lists);
}

#[test]
fn the_work_of_a_failed_primary_falls_on_many_members() {
    for (name, members) in table().into_iter().filter(|(_, members)| members.len() >= 10) {
        let even = members
            .iter()
            .all(|member| member.capacity_bytes == members[0].capacity_bytes);
        let zones: BTreeSet<&String> = members.iter().map(|member| &member.zone).collect();
        if !even || zones.len() != members.len() {
            continue;
        }
        let lists = preference_lists(&members, BITS);
        for primary in 0..members.len() as u16 {
            let mut seconds = alloc::vec![0; members.len()];
            let own = lists.iter().filter(|list| list[0] == primary);
            own.for_each(|list| seconds[usize::from(list[1])] += 1);
            let (most, sum) = (
                seconds.iter().max().copied().unwrap_or(0),
                seconds.iter().sum::<usize>(),
            );
            assert!(
                most * (members.len() - 1) < sum * 3,
                "{name}: {seconds:?} after {primary}"
            );
        }
    }
}

/// Checks that every prefix of a list is spread as far as possible, and that members without
/// capacity come last.
fn assert_spread(members: &[Member], list: &[u16]) {
    let place = |at: &u16| (&members[usize::from(*at)].zone, &members[usize::from(*at)].host);
    let offers = |at: &u16| members[usize::from(*at)].capacity_bytes > 0;
    let mut sorted = list.to_vec();
    sorted.sort_unstable();
    if sorted != (0..members.len() as u16).collect::<Vec<_>>() {
        panic!("{list:?} is no permutation");
    }
    let working = list.iter().filter(|at| offers(at)).count();
    if list.iter().take(working).any(|at| !offers(at)) {
        panic!("{list:?}: a member without capacity comes early");
    }
    // The members that compete for the first ranks. If no member has capacity, all do.
    let working = if working == 0 { list } else { &list[..working] };
    let mut sizes: BTreeMap<&String, BTreeMap<&String, usize>> = BTreeMap::new();
    for (zone, host) in working.iter().map(place) {
        *sizes.entry(zone).or_default().entry(host).or_default() += 1;
    }
    for n in 1..=working.len() {
        let mut used: BTreeMap<&String, BTreeMap<&String, usize>> = BTreeMap::new();
        for (zone, host) in working[..n].iter().map(place) {
            *used.entry(zone).or_default().entry(host).or_default() += 1;
        }
        if used.len() != n.min(sizes.len()) {
            panic!("first {n} of {list:?} span {} zones", used.len());
        }
        // No zone has two members more than another zone that has members left.
        let total = |hosts: &BTreeMap<&String, usize>| hosts.values().sum::<usize>();
        let most = used.values().map(total).max().unwrap_or(0);
        for (zone, hosts) in &sizes {
            let count = used.get(zone).map_or(0, total);
            if count + 1 < most && count < total(hosts) {
                panic!("first {n} of {list:?} are uneven over zones");
            }
        }
        // No zone has two members more than another one that has members left.
        let spanned: usize = used.values().map(BTreeMap::len).sum();
        let after = |cycles: usize| sizes.values().map(move |hosts| hosts.len().min(cycles)).sum::<usize>();
        let ranks_before: usize = sizes.values().map(|hosts| total(hosts).min(most - 1)).sum();
        let could = after(most).min(after(most - 1) + n - ranks_before);
        if spanned != could {
            panic!("first {n} of {list:?} span {spanned} hosts, could span {could}");
        }
    }
}

#[test]
fn every_prefix_is_spread_as_far_as_it_can_be() {
    for (name, members) in table() {
        std::println!("{name}");
        for list in preference_lists(&members, 5) {
            assert_spread(&members, &list);
        }
    }
}

#[test]
fn members_without_capacity_come_last_unless_no_member_has_any() {
    let idle = cluster(6, |at| at % 3, |at| at, |at| u64::from(at > 1));
    for list in preference_lists(&idle, BITS) {
        assert!(list[..4].iter().all(|at| *at > 1), "{list:?}");
    }
    let all_idle = cluster(4, |at| at % 2, |at| at, |_| 0);
    let equal = cluster(4, |at| at % 2, |at| at, |_| 7);
    assert_eq!(preference_lists(&all_idle, BITS), preference_lists(&equal, BITS));
}

#[test]
fn capacities_of_any_size_are_balanced() {
    let members = cluster(10, |_| 0, |at| at, |at| [u64::MAX, u64::MAX / 3, 1][at % 3]);
    let lists = preference_lists(&members, BITS);
    let shares = fair_shares(&members, |member| member.host.clone(), 3);
    assert_balanced("huge and tiny", &members, 3, &shares, &lists);
}

#[test]
fn many_partitions_are_as_balanced_as_few() {
    for bits in [0, 1, 4, 13] {
        let members = cluster(10, |at| at % 5, |at| at, |_| 1);
        let lists = preference_lists(&members, bits);
        assert_eq!(lists.len(), 1 << bits);
        assert_balanced("10 nodes", &members, 3, &[0.3; 10], &lists);
    }
}

/// If this changes, nodes of two versions disagree about who owns what. Raise `VERSION` with it.
#[test]
fn the_lists_never_change() {
    let mut hasher = blake3::Hasher::new();
    for (_, members) in table() {
        for list in preference_lists(&members, BITS) {
            let bytes: Vec<u8> = list.iter().flat_map(|at| at.to_be_bytes()).collect();
            hasher.update(&bytes);
        }
    }
    assert_eq!(
        (crate::layout::optimise::VERSION, hasher.finalize().to_hex().as_str()),
        (1, "1a22a80091cb0a803b9cf150e5b5946a72725d23c45a889e4750b371bbe014a2")
    );
}

/// Prints how long layouts take: `cargo test --release -p holdfast-core measure_layout_times --
/// --ignored --nocapture`.
#[test]
#[ignore = "a measurement, for docs/internals/decisions/0002-layout.md"]
#[expect(
    clippy::disallowed_types,
    reason = "a measurement needs a clock; nothing depends on what it reads"
)]
fn measure_layout_times() {
    for (members_count, zones_count, bits) in [
        (3, 3, 10),
        (3, 1, 10),
        (10, 3, 10),
        (100, 10, 10),
        (100, 3, 10),
        (10, 5, 16),
    ] {
        let members = cluster(members_count, |at| at % zones_count, |at| at, |_| 1);
        let fastest = (0..9).map(|_| {
            let started = std::time::Instant::now();
            assert_eq!(preference_lists(&members, bits).len(), 1 << bits);
            started.elapsed()
        });
        let fastest = fastest.min().unwrap_or_default();
        std::println!("2^{bits} lists of {members_count} members in {zones_count} zones: {fastest:?}");
    }
}

/// Prints how many random clusters miss the goal. Run it as above, with `measure_random_clusters`.
#[test]
#[ignore = "a measurement, for docs/internals/decisions/0002-layout.md"]
fn measure_random_clusters() {
    let mut random = SeededRandom::new(7);
    let mut draw = |bound: usize| random.below(bound as u32) as usize;
    let (mut missed, mut worst) = ([0; 8], [0_u32; 8]);
    for _ in 0..1_500 {
        let (members_count, zones_count, hosts_count) = (10 + draw(30), 1 + draw(6), 1 + draw(20));
        let capacities_count = [1, 2, 10][draw(3)];
        let members = (0..members_count as u64).map(|id| {
            let zone = draw(zones_count);
            member(
                id,
                zone,
                zone * 100 + draw(hosts_count),
                1 + draw(capacities_count) as u64,
            )
        });
        let members: Vec<Member> = members.collect();
        let lists = preference_lists(&members, BITS);
        let topology = Topology::new(&members, (0..members_count as u16).collect());
        let planned = Counts::new(&topology, &topology.cycles(8), 1 << BITS);
        for n in 1..=8 {
            let counts = counts(&lists, members_count, n);
            let actual = topology.members.iter().map(|at| counts[usize::from(*at)] as u32);
            let errors = actual
                .zip(&planned.members[n])
                .map(|(actual, planned)| (actual.abs_diff(*planned), *planned));
            let missed_by = errors.filter(|(error, planned)| *error > (planned / 50).max(1)).max();
            if let Some((error, _)) = missed_by {
                missed[n - 1] += 1;
                worst[n - 1] = worst[n - 1].max(error);
            }
        }
    }
    std::println!("missed for n = 1 to 8 by {missed:?} of 1500 clusters, by at most {worst:?} slots");
}

/// Clusters of all shapes, small enough to check every list.
fn any_cluster() -> impl Strategy<Value = Vec<Member>> {
    let capacity = prop_oneof![
        1 => proptest::strategy::Just(0_u64),
        6 => 1_u64..11,
        1 => proptest::prelude::any::<u64>()
    ];
    vec((0_usize..6, 0_usize..5, capacity), 1..40).prop_map(|places| {
        let members = places.into_iter().enumerate();
        let members = members.map(|(at, (zone, host, capacity))| member(at as u64, zone, zone * 10 + host, capacity));
        members.collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_cluster_is_spread_in_every_prefix(members in any_cluster(), bits in 0_u8..8) {
        for list in preference_lists(&members, bits) {
            assert_spread(&members, &list);
        }
    }

    #[test]
    fn the_order_of_the_members_does_not_matter(members in any_cluster(), rotation in 0_usize..40) {
        let named = |members: &[Member]| -> Vec<Vec<NodeId>> {
            let lists = preference_lists(members, 5);
            lists.iter().map(|list| list.iter().map(|at| members[usize::from(*at)].id).collect()).collect()
        };
        let mut rotated = members.clone();
        rotated.rotate_left(rotation % members.len());
        rotated.reverse();
        prop_assert_eq!(named(&members), named(&rotated));
    }

    #[test]
    fn other_ids_change_names_but_not_balance(members in any_cluster()) {
        let sorted_counts = |members: &[Member]| {
            let lists = preference_lists(members, 5);
            let mut counts = counts(&lists, members.len(), members.len().min(3));
            counts.sort_unstable();
            counts
        };
        let mut renamed = members.clone();
        renamed.iter_mut().for_each(|member| member.id = NodeId(!member.id.0.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
        prop_assert_eq!(sorted_counts(&members), sorted_counts(&renamed));
    }
}
