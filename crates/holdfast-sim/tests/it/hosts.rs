//! Hosts with several disks, each of which is a member (rules K5, K6).

use std::collections::BTreeSet;

use holdfast_core::layout::LayoutEdit::Remove;
use holdfast_core::layout::{Layout, Member};
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::request::{
    Answer, Get, List, Listed, ReadFault, Request, StateChange, WantedBodies, WriteChunk, WriteError, WriteFault,
};

use crate::members::{edits, exists, members, object, with_bucket_and_spares, write};
use crate::one_key::{chunk, must_put, place, read, sloppy_value};
use crate::planted::holds_only_without;
use crate::small_cluster::{PARTITION_BITS, SmallCluster, key, member, must_hold, node_at, settings};

/// Each letter is the host of a disk.
fn disks(hosts: &str) -> Vec<Member> {
    let disk = |(id, host): (u64, char)| Member {
        host: host.into(),
        ..member(id)
    };
    (1..).zip(hosts.chars()).map(disk).collect()
}

pub(crate) fn cluster_of(hosts: &str, fault: Option<Planted>) -> SmallCluster {
    SmallCluster::founded(Layout::of_disks(disks(hosts), PARTITION_BITS), fault, |_| {})
}

/// Three hosts with two disks each, and the homes of `k`.
pub(crate) fn three_hosts(fault: Option<Planted>) -> (SmallCluster, [usize; 3]) {
    let cluster = cluster_of("aabbcc", fault);
    let homes = cluster.layout.new_homes(place("k").partition, 3);
    let homes = [0, 1, 2].map(|rank| homes[rank].0 as usize - 1);
    (cluster, homes)
}

/// The other disk of a host that has two.
pub(crate) const fn beside(disk: usize) -> usize {
    disk ^ 1
}

/// Parts these disks from all others.
fn cut_off(cluster: &mut SmallCluster, inside: &[usize]) {
    for outside in (0..cluster.nodes.len()).filter(|disk| !inside.contains(disk)) {
        inside.iter().for_each(|disk| cluster.part(*disk, outside));
    }
}

pub(crate) fn write_chunk(w: u8) -> Request {
    Request::WriteChunk(WriteChunk {
        settings: settings(w),
        owner: key("k"),
        id: chunk(),
        commit_deadline_ms: u64::MAX,
        body: b"a chunk".as_slice().into(),
    })
}

fn reads(r: u8) -> [Request; 2] {
    let mut settings = settings(2);
    settings.r = r;
    [
        Request::Get(Get {
            settings,
            key: key("k"),
            r: None,
            bodies: WantedBodies::All,
            version: None,
        }),
        Request::List(List {
            settings,
            prefix: String::new(),
            delimiter: String::new(),
            after: String::new(),
            count_max: 10,
            what: Listed::default(),
            scope: Default::default(),
        }),
    ]
}

/// The refilling home got a stand-in on the coordinator's host, and the write failed although two hosts had stored it.
#[test]
fn a_refilling_disk_is_the_second_host_of_a_write() {
    let (mut cluster, [a, b, _]) = three_hosts(None);
    cluster.wipe(b, true);
    cut_off(&mut cluster, &[a, beside(a), b]);
    must_put(&mut cluster, 1, a, sloppy_value("on two hosts", 2));
}

/// A machine that was cut off found stand-ins among its own disks, and acknowledged writes that died with it.
#[test]
fn a_host_that_is_cut_off_refuses_writes_and_says_why() {
    holds_only_without(Planted::StandInOnCountedHost, three_hosts, |cluster, [a, b, c]| {
        cut_off(cluster, &[a, beside(a)]);
        let refusal = Answer::WriteFailed(WriteError {
            state: StateChange::Unchanged,
            fault: WriteFault::TooFewHosts {
                needed: 2,
                reached: 1,
                down: vec![node_at(b), node_at(c)],
            },
        });
        [a, beside(a)].into_iter().all(|at| {
            cluster.ask_as(at as u128 + 1, at, Request::Put(sloppy_value("lonely", 2))) == refusal
                && cluster.ask(at, write_chunk(2)) == refusal
        })
    });
}

/// Its own disks must not make up a read quorum either, or it would serve what the other hosts have replaced.
#[test]
fn a_host_that_is_cut_off_serves_nothing_stale() {
    // With fewer than half of the disks, rule Q6 would refuse the reads as well.
    let setting = |fault| (cluster_of("aaaabbcc", fault), [0, 4]);
    holds_only_without(Planted::StandInOnCountedHost, setting, |cluster, [a, b]| {
        cluster.pass_ms(3_000);
        must_put(cluster, 1, a, sloppy_value("old", 3));
        cut_off(cluster, &[0, 1, 2, 3]);
        must_put(cluster, 2, b, sloppy_value("new", 2));
        let mut answers = reads(2).into_iter().map(|request| cluster.ask(a, request));
        answers.all(|answer| matches!(answer, Answer::ReadFailed(ReadFault::Unavailable { .. })))
    });
}

/// Promise P2, for every group of disks that can be cut off. Gets need a home among them as well. A listing also
/// shows what the group has not written, so it may be refused without R homes (rule Q6).
#[test]
fn requests_succeed_exactly_if_enough_hosts_can_be_reached() {
    for (hosts, hosts_needed) in [("aabbcde", [2, 3]), ("aabb", [1, 2]), ("aaaa", [1, 1])] {
        let mut cluster = cluster_of(hosts, None);
        let homes = cluster.layout.new_homes(place("k").partition, 3).to_vec();
        for group in 1..1_u128 << hosts.len() {
            let inside: Vec<usize> = (0..hosts.len()).filter(|disk| group >> disk & 1 == 1).collect();
            let reached: BTreeSet<u8> = inside.iter().map(|disk| hosts.as_bytes()[*disk]).collect();
            let home_count = inside.iter().filter(|disk| homes.contains(&node_at(**disk))).count();
            cut_off(&mut cluster, &inside);
            for (w, hosts_needed) in [2, 3].into_iter().zip(hosts_needed) {
                let is_enough = inside.len() >= w.into() && reached.len() >= hosts_needed;
                for at in inside.iter().copied() {
                    let id = group << 16 | u128::from(w) << 8 | at as u128;
                    let put = cluster.ask_as(id, at, Request::Put(sloppy_value("x", w)));
                    let mut answers = vec![put, cluster.ask(at, write_chunk(w))];
                    answers.extend(
                        reads(w)
                            .into_iter()
                            .filter(|_| home_count > 0)
                            .filter(|read| matches!(read, Request::Get(_)) || home_count >= w.into() || !is_enough)
                            .map(|read| cluster.ask(at, read)),
                    );
                    for answer in answers {
                        let has_failed = matches!(answer, Answer::WriteFailed(_) | Answer::ReadFailed(_));
                        assert_ne!(has_failed, is_enough, "{hosts}: {inside:?} at {at}, W={w}: {answer:?}");
                    }
                }
            }
            for outside in (0..hosts.len()).filter(|disk| !inside.contains(disk)) {
                inside.iter().for_each(|disk| cluster.join(*disk, outside));
            }
        }
    }
}

/// The other homes are on a host that is off, and on a disk that has failed.
#[test]
fn the_disk_beside_a_failed_one_stands_in_and_its_copy_outlives_the_other_host() {
    let (mut cluster, [a, b, c]) = three_hosts(None);
    [b, c, beside(c)].into_iter().for_each(|disk| cluster.isolate(disk));
    let outcome = must_put(&mut cluster, 1, a, sloppy_value("kept", 2));
    assert!(outcome.hinted.contains(&(node_at(b), node_at(beside(b)))));
    cut_off(&mut cluster, &[a, beside(a)]);
    for (one, other) in [(b, c), (b, beside(b)), (c, beside(b))] {
        cluster.join(one, other);
    }
    cluster.pass_ms(10_000);
    assert_eq!(read(&mut cluster, c, 2), ["kept"]);
}

/// The home's host may be frozen as a whole, and gossip needs seconds to say so.
#[test]
fn a_silent_home_gets_its_stand_in_on_another_host() {
    let mut cluster = cluster_of("aabbccdd", None);
    let homes = cluster.layout.new_homes(place("k").partition, 3);
    let [a, b, c] = [0, 1, 2].map(|rank| homes[rank].0 as usize - 1);
    [b, beside(b), c, beside(c)]
        .into_iter()
        .for_each(|disk| cluster.freeze(disk));
    let outcome = must_put(&mut cluster, 1, a, sloppy_value("x", 2));
    assert_eq!(outcome.down, []);
}

/// A home got its stand-in on the host of another home, because the disk beside it was slow. W=3 then lacked a host.
#[test]
fn a_slow_stand_in_is_taken_if_its_host_is_needed() {
    let (mut cluster, [a, b, c]) = three_hosts(None);
    [b, c].into_iter().for_each(|disk| cluster.isolate(disk));
    cluster.hold(beside(b), a);
    cluster.begin(1, a, Request::Put(sloppy_value("first", 3)));
    cluster.pass_ms(1_200);
    cluster.begin(2, a, Request::Put(sloppy_value("second", 3)));
    cluster.release(beside(b), a);
    cluster.pass_ms(1_000);
    let answers = cluster.answers();
    assert!(matches!(answers[..], [Answer::Put(_), Answer::Put(_)]), "{answers:?}");
}

#[test]
fn all_disks_of_a_lost_host_are_removed_without_giving_anything_up() {
    let mut cluster = with_bucket_and_spares(cluster_of("aabbcc", None), 0);
    let names: Vec<String> = (0..32).map(|number| format!("k{number}")).collect();
    for name in &names {
        write(&mut cluster, 4, object(name));
    }
    cut_off(&mut cluster, &[4, 5]);
    cluster.pass_ms(30_000);
    let host = edits(&[Remove(node_at(4)), Remove(node_at(5))]);
    cluster.change(0, host).expect("no write lies on one host alone");
    cluster.pass_ms(60_000);
    assert_eq!(members(&cluster, 0), [0, 1, 2, 3]);
    assert!(names.iter().all(|name| exists(&mut cluster, 0, name)));
}

/// The stand-in of one home avoided a slow disk, and took the only host that was left for another home. The write was
/// refused for lack of hosts, although three could be reached.
#[test]
fn a_write_waits_for_a_slow_host_that_it_needs() {
    must_hold((cluster_of("aabbccdd", None), ()), |cluster, ()| {
        let homes = cluster.layout.new_homes(place("k").partition, 3);
        let [a, b, c] = [0, 1, 2].map(|rank| homes[rank].0 as usize - 1);
        [b, c, beside(c)].into_iter().for_each(|disk| cluster.isolate(disk));
        cluster.freeze(beside(b));
        must_put(cluster, 1, a, sloppy_value("finds the disk slow", 2));
        cluster.pass_ms(1_000);
        cluster.thaw(beside(b));
        let answer = cluster.ask_as(2, a, Request::Put(sloppy_value("needs it", 3)));
        matches!(answer, Answer::Put(_))
    });
}
