//! Whatever the budget says can be lost beside dead members and cut links, the real cores then lose (rules T1, F6).

use std::collections::BTreeSet;

use bytes::Bytes;
use holdfast_core::layout::{CodeFacts, Layout, Losses, Member};
use holdfast_core::types::condition::WriteCondition;
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::{ChunkId, NodeId, PartId};
use holdfast_core::wire::request::{Answer, Get, Put, ReadChunk, Request, WantedBodies, WriteChunk};
use holdfast_sim::rng::{Rng, Stream};

use crate::one_key::{register_bucket, sloppy_value};
use crate::small_cluster::{PARTITION_BITS, SmallCluster, key, member, node_at, settings};

const CASES: u64 = 60;
/// All keys share one partition, but so many chunks meet most.
const OBJECTS: u128 = 12;
const CHUNK_BYTES: u32 = 64;
/// Gossip has judged a dead member by then.
const VERDICT_MS: u64 = 15_000;

/// A layout with dead members and cuts, and further members whose loss its budget allows.
#[derive(Debug)]
struct Case {
    layout: Layout,
    present: Losses,
    further: BTreeSet<NodeId>,
}

fn draw_layout(rng: &mut Rng) -> Layout {
    let (hosts, each) = (rng.between(3, 7), rng.between(1, 2));
    let has_witness = hosts == 3 && rng.per_mille(400);
    let count = hosts * each - u64::from(has_witness && each == 2);
    let members = Vec::from_iter((1..=count).map(|id| Member {
        host: format!("h{}", (id - 1) / each),
        is_witness: has_witness && id == count,
        ..member(id)
    }));
    let layout = if each == 1 && !has_witness && rng.per_mille(500) {
        Layout::new(members, PARTITION_BITS)
    } else {
        Layout::of_disks(members, PARTITION_BITS)
    };
    // Only with five copies of records is a loss left to promise beside a cut, and those need a code.
    match Code::new(rng.between(2, 4) as u8, 2).filter(|code| u64::from(code.width()) <= count) {
        Some(code) if !has_witness && rng.per_mille(800) => {
            layout.with_default_code(code).expect("fits").with_raised_default()
        }
        _ => layout,
    }
}

/// Draws until the budget promises a loss. `judged` says what the budget is told of the present losses.
fn draw_case(seed: u64, judged: fn(&Losses) -> Losses) -> Case {
    let rng = &mut Rng::new(seed, Stream::Losses);
    loop {
        let layout = draw_layout(rng);
        let (members, mut present) = (layout.members(), Losses::default());
        let host_of = |one: &Member| Vec::from_iter(members.iter().filter(|of| of.host == one.host).map(|of| of.id));
        if rng.per_mille(200) {
            present.down.insert(rng.pick(members).id);
        }
        for _ in 0..rng.weighted(&[1, 12, 8, 4]) {
            let (one, other) = (rng.pick(members).id, rng.pick(members));
            let others = if rng.per_mille(500) {
                host_of(other)
            } else {
                vec![other.id]
            };
            let others = others.into_iter().filter(|other| *other != one);
            present.cuts.extend(others.map(|other| [one, other]));
        }
        let facts = CodeFacts {
            buckets: vec![settings(2)],
            ..CodeFacts::default()
        };
        let budget = layout.budget(&facts, &judged(&present));
        // Losses of healthy clusters have other tests, so few such cases stay.
        if budget.disks == 0 || (present == Losses::default() && rng.per_mille(900)) {
            continue;
        }
        let further = if budget.hosts > 0 && rng.per_mille(500) {
            BTreeSet::from_iter(host_of(rng.pick(members)))
        } else {
            (0..budget.writable_disks).map(|_| rng.pick(members).id).collect()
        };
        return Case {
            layout,
            present,
            further,
        };
    }
}

fn chunk_of(object: u128) -> (ChunkId, Bytes) {
    let (part, body) = (
        PartId(object),
        (0..CHUNK_BYTES).map(|at| (at * at) as u8 ^ object as u8),
    );
    (ChunkId { part, index: 0 }, body.collect())
}

/// Writes a chunk, a record and a conditional record. Returns whether all were acknowledged.
fn write(cluster: &mut SmallCluster, at: usize, object: u128) -> bool {
    let (id, body) = chunk_of(object);
    let chunk = Request::WriteChunk(WriteChunk {
        settings: settings(2),
        owner: key(&object.to_string()),
        id,
        commit_deadline_ms: u64::MAX,
        body,
    });
    let put = |name: String, condition| {
        Request::Put(Put {
            key: key(&name),
            condition,
            ..sloppy_value("value", 2)
        })
    };
    let absent = Some(Box::new(WriteCondition::absent()));
    let requests = [chunk, put(object.to_string(), None), put(format!("{object}?"), absent)];
    (10 * object..)
        .zip(requests)
        .all(|(request, what)| matches!(cluster.ask_as(request, at, what), Answer::ChunkWritten | Answer::Put(_)))
}

fn is_readable(cluster: &mut SmallCluster, at: usize, object: u128) -> bool {
    let (id, body) = chunk_of(object);
    let get = Request::Get(Get {
        settings: settings(2),
        key: key(&object.to_string()),
        r: None,
        bodies: WantedBodies::All,
        version: None,
    });
    let read = Request::ReadChunk(ReadChunk {
        settings: settings(2),
        id,
        from: 0,
        length: CHUNK_BYTES,
        chunk_length: Some(CHUNK_BYTES),
    });
    matches!(cluster.ask(at, get), Answer::Got(got) if got.record.visible().is_some())
        && cluster.ask(at, read) == Answer::ChunkRead(body)
}

/// Whether some remaining node reads all that was acknowledged before the further loss, and takes every kind of write.
fn is_survived(case: &Case) -> bool {
    let mut cluster = SmallCluster::founded(case.layout.clone(), None, |config| config.block_bytes = CHUNK_BYTES / 8);
    register_bucket(&mut cluster, "bucket", settings(2));
    cluster.pass_ms(10_000);
    let (count, index) = (cluster.nodes.len(), |node: &NodeId| node.0 as usize - 1);
    case.present.down.iter().for_each(|dead| cluster.isolate(index(dead)));
    (case.present.cuts.iter()).for_each(|[one, other]| cluster.part(index(one), index(other)));
    cluster.pass_ms(VERDICT_MS);

    let living = (0..count).filter(|at| !case.present.down.contains(&node_at(*at)));
    let writers = (1_000..1_000 + OBJECTS).zip(living.clone().cycle());
    let acknowledged = Vec::from_iter(writers.filter(|(object, at)| write(&mut cluster, *at, *object)));
    case.further.iter().for_each(|lost| cluster.isolate(index(lost)));
    cluster.pass_ms(VERDICT_MS);

    let mut remaining = living.filter(|at| !case.further.contains(&node_at(*at)));
    !acknowledged.is_empty()
        && remaining.any(|at| {
            let first = 2_000 + at as u128 * OBJECTS;
            (acknowledged.iter()).all(|(object, _)| is_readable(&mut cluster, at, *object))
                && (first..first + OBJECTS).all(|object| write(&mut cluster, at, object))
        })
}

#[test]
fn a_promised_loss_is_survived_beside_cuts_and_dead_members() {
    let count = std::env::var("PROPTEST_CASES").map_or(CASES, |count| count.parse().expect("a number"));
    let cases = Vec::from_iter((0..count).map(|seed| draw_case(seed, Losses::clone)));
    assert!(2 * cases.iter().filter(|case| !case.present.cuts.is_empty()).count() > cases.len());
    for (seed, case) in cases.iter().enumerate() {
        assert!(is_survived(case), "seed {seed}: {case:?}");
    }
}

/// Release 0.5.0 judged like this.
#[test]
fn a_budget_that_ignores_cuts_is_caught() {
    let without_cuts = |losses: &Losses| Losses {
        cuts: BTreeSet::new(),
        ..losses.clone()
    };
    assert!((0..CASES).any(|seed| !is_survived(&draw_case(seed, without_cuts))));
}
