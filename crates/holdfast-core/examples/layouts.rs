//! Prints balance, movement and computing time of a change of members, as a Markdown table:
//! `cargo run --release -p holdfast-core --example layouts`.
//!
//! A cluster of equal nodes has 1,024 partitions with three homes each. One node joins, and then
//! another one leaves. *Fullest* is the load of the fullest node after that, against the mean; zones
//! of unequal size raise it. *Least* is the load of the node that joins or leaves. *Time* is that of
//! the slower change.
//!
//! With the argument `disks`, the members are equal disks, twelve to a host, and one of them is removed.
//! *Sources* are the disks that share a partition with it, and *targets* those that take its partitions.
//! *Size* is that of the encoded joint layout.
#![expect(clippy::disallowed_types, reason = "a measurement needs a clock")]

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use holdfast_core::layout::rebalance::rebalance;
use holdfast_core::layout::{Layout, LayoutChange, LayoutEdit, Member};
use holdfast_core::types::ids::{NodeId, Partition};

const PARTITION_BITS: u8 = 10;
const N: usize = 3;
const DISKS_PER_HOST: usize = 12;

type Lists = Vec<Vec<NodeId>>;

fn main() {
    if std::env::args().any(|argument| argument == "disks") {
        return print_disks();
    }
    println!("| nodes | zones | fullest / mean | join: moved / least | leave: moved / least | time, ms |");
    println!("|--:|--:|--:|--:|--:|--:|");
    for nodes in [3, 5, 20, 100, 255, 1_000] {
        for zones in [1, 2, 3, 5].into_iter().filter(|zones| *zones <= nodes) {
            print_row(nodes, zones);
        }
    }
}

fn print_row(nodes: usize, zones: usize) {
    let member = |index: usize| Member {
        id: NodeId(index as u64),
        name: format!("node-{index}"),
        zone: format!("zone-{}", index % zones),
        host: format!("host-{index}"),
        capacity_bytes: 1 << 40,
        is_witness: false,
    };
    let mut members: Vec<Member> = (0..nodes).map(member).collect();
    let layout = Layout::new(members.clone(), PARTITION_BITS);
    let list = |partition| layout.preference_list(Partition(partition)).collect();
    let founded: Lists = (0..1 << PARTITION_BITS).map(list).collect();

    members.push(member(nodes));
    let (grown, join_time) = timed(|| rebalance(&founded, &members));
    let left = members.remove(nodes % zones);
    let (shrunk, leave_time) = timed(|| rebalance(&grown, &members));

    let fullest = members.iter().map(|member| load(&shrunk, member)).max().unwrap_or(0);
    println!(
        "| {nodes} | {zones} | {:.2} | {} / {} | {} / {} | {} |",
        (fullest * nodes) as f64 / (N * shrunk.len()) as f64,
        moved(&founded, &grown),
        load(&grown, &member(nodes)),
        moved(&grown, &shrunk),
        load(&grown, &left),
        join_time.max(leave_time).as_millis(),
    );
}

fn print_disks() {
    println!("| disks | partitions | fullest / mean | sources | targets | size, KiB | founding, ms | removal, ms |");
    println!("|--:|--:|--:|--:|--:|--:|--:|--:|");
    for disks in [12, 48, 96, 252, 1_008] {
        for partition_bits in [PARTITION_BITS, 12, 14] {
            if partition_bits == PARTITION_BITS || disks >= 252 {
                print_disks_row(disks, partition_bits);
            }
        }
    }
}

fn print_disks_row(disks: usize, partition_bits: u8) {
    let disk = |index: usize| Member {
        id: NodeId(index as u64),
        name: format!("host-{}-d{}", index / DISKS_PER_HOST, index % DISKS_PER_HOST),
        zone: String::new(),
        host: format!("host-{}", index / DISKS_PER_HOST),
        capacity_bytes: 1 << 40,
        is_witness: false,
    };
    let mut members: Vec<Member> = (0..disks).map(disk).collect();
    let (layout, founding_time) = timed(|| Layout::new(members.clone(), partition_bits));
    let list = |partition| layout.preference_list(partition).collect();
    let founded: Lists = layout.partitions().map(list).collect();
    let fullest = members.iter().map(|member| load(&founded, member)).max().unwrap_or(0);

    let dead = members.remove(0).id;
    let (shrunk, removal_time) = timed(|| rebalance(&founded, &members));
    let (mut sources, mut targets) = (BTreeSet::<NodeId>::new(), BTreeSet::<NodeId>::new());
    for (old, new) in founded.iter().zip(&shrunk).filter(|(old, _)| old[..N].contains(&dead)) {
        sources.extend(old[..N].iter().filter(|id| **id != dead));
        targets.extend(new[..N].iter().filter(|id| !old[..N].contains(id)));
    }
    let removal = LayoutChange {
        edits: vec![LayoutEdit::Remove(dead)],
        ..LayoutChange::default()
    };
    let joint = layout.changed(&removal, &BTreeSet::new());
    println!(
        "| {disks} | {} | {:.2} | {} | {} | {} | {} | {} |",
        founded.len(),
        (fullest * disks) as f64 / (N * founded.len()) as f64,
        sources.len(),
        targets.len(),
        joint.map_or_else(
            |_| "refused".to_owned(),
            |joint| (joint.encode().len() >> 10).to_string()
        ),
        founding_time.as_millis(),
        removal_time.as_millis(),
    );
}

/// A result and its time. Linux tells the thread's CPU time, which other programs do not lengthen.
fn timed<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let cpu_time = || {
        let line = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
        Some(Duration::from_nanos(line.split(' ').next()?.parse().ok()?))
    };
    let (cpu_before, begun) = (cpu_time(), Instant::now());
    let result = work();
    let used = cpu_time().zip(cpu_before).map(|(after, before)| after - before);
    (result, used.unwrap_or_else(|| begun.elapsed()))
}

/// Of how many partitions a member is a home.
fn load(lists: &Lists, member: &Member) -> usize {
    lists.iter().filter(|list| list[..N].contains(&member.id)).count()
}

/// How many homes are new.
fn moved(old: &Lists, new: &Lists) -> usize {
    let pairs = old.iter().zip(new);
    pairs
        .map(|(old, new)| new[..N].iter().filter(|id| !old[..N].contains(id)).count())
        .sum()
}
