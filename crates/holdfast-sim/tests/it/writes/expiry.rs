//! Rule D6: an expiry deletes only what its job has read. Jobs and writers race for one key while
//! nodes are cut off and restarted, and jobs are slow to act on what they have read.

use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::ids::Tick;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::record::Record;
use holdfast_core::wire::request::{Answer, Get, Put, PutValue, Request, WantedBodies};
use holdfast_sim::rng::{Rng, Stream};

use crate::members::{BUCKET, MINUTE_MS, cluster, object};
use crate::one_key::{four_nodes, must_put, stored, value};
use crate::planted::holds_only_without;
use crate::small_cluster::{SmallCluster, key};

const NODES: usize = 5;
const SLOPPY: BucketSettings = BucketSettings { sloppy: true, ..BUCKET };

/// The number of seeds. A longer hunt sets `HOLDFAST_SEEDS`.
fn seeds_count() -> u64 {
    std::env::var("HOLDFAST_SEEDS").map_or(50, |seeds| seeds.parse().expect("a number"))
}

fn read(cluster: &mut SmallCluster, at: usize) -> Option<Record> {
    let get = Get {
        settings: SLOPPY,
        key: key("k"),
        r: None,
        bodies: WantedBodies::None,
        version: None,
    };
    match cluster.ask(at, Request::Get(get)) {
        Answer::Got(got) => Some(got.record),
        _ => None,
    }
}

fn etag(record: &Record) -> Option<String> {
    record.visible().map(|sibling| sibling.content.etag.clone())
}

/// Every node reaches another one, so every write must succeed.
fn write(cluster: &mut SmallCluster, rng: &mut Rng, at: usize, put: Put) -> Tick {
    let put = Request::Put(Put {
        settings: SLOPPY,
        key: key("k"),
        ..put
    });
    match cluster.ask_as(rng.next_u128(), at, put) {
        Answer::Put(outcome) => outcome.dot.tick,
        other => panic!("the write failed: {other:?}"),
    }
}

fn heal(cluster: &mut SmallCluster) {
    for at in 0..NODES {
        (0..at).for_each(|other| cluster.join(at, other));
    }
}

/// How a seed has ended.
#[derive(PartialEq, Eq, Debug)]
enum Ending {
    /// The last put was read by a job, and is gone.
    Expired,
    /// An expiry came after the last put, and has left it alone.
    Spared,
    Undisturbed,
    Violation(String),
}

fn play(seed: u64, fault: Option<Planted>) -> Ending {
    let (mut cluster, mut rng) = (cluster(NODES as u64, 0, fault), Rng::new(seed, Stream::Workload));
    let (mut reads, mut last_put, mut ending) = (Vec::<Record>::new(), None, Ending::Undisturbed);
    let mut newest = Tick(0);
    for step in 0..24 {
        cluster.pass_ms(rng.between(1_000, 3_000));
        let at = rng.below(NODES as u64) as usize;
        match rng.weighted(&[4, 4, 4, 2, 1]) {
            0 => {
                // Across a partition the higher tick wins.
                let tick = write(&mut cluster, &mut rng, at, object(&step.to_string()));
                if tick > newest {
                    (newest, last_put, ending) = (tick, Some(step.to_string()), Ending::Undisturbed);
                }
            }
            1 => reads.extend(read(&mut cluster, at).filter(|record| record.visible().is_some())),
            2 if !reads.is_empty() => {
                // A read stays, so two jobs may expire the same sibling.
                let record = rng.pick(&reads);
                let expiry = Put {
                    context: Some(record.context().clone()),
                    value: PutValue::Expiry,
                    ..object("k")
                };
                write(&mut cluster, &mut rng, at, expiry);
                if ending != Ending::Expired {
                    ending = if etag(record) == last_put {
                        Ending::Expired
                    } else {
                        Ending::Spared
                    };
                }
            }
            3 => {
                heal(&mut cluster);
                let other = (at + 1 + rng.below(NODES as u64 - 1) as usize) % NODES;
                for far in (0..NODES).filter(|far| ![at, other].contains(far)) {
                    cluster.part(at, far);
                    cluster.part(other, far);
                }
            }
            _ => cluster.restart(at),
        }
    }
    heal(&mut cluster);
    cluster.pass_ms(2 * MINUTE_MS);
    let expected = last_put.filter(|_| ending != Ending::Expired);
    for at in 0..NODES {
        let found = etag(&read(&mut cluster, at).expect("all nodes are up"));
        if found != expected {
            return Ending::Violation(format!("seed {seed}: node {at} reads {found:?}, not {expected:?}"));
        }
    }
    ending
}

#[test]
fn an_expiry_deletes_what_it_has_read_and_hides_no_later_put() {
    let endings: Vec<Ending> = (0..seeds_count()).map(|seed| play(seed, None)).collect();
    assert_eq!(
        endings.iter().find(|ending| matches!(ending, Ending::Violation(_))),
        None
    );
    assert!(endings.contains(&Ending::Expired) && endings.contains(&Ending::Spared));
}

#[test]
fn an_expiry_with_the_present_time_is_noticed() {
    let is_noticed = |seed| matches!(play(seed, Some(Planted::ExpiryAtPresentTime)), Ending::Violation(_));
    assert!((0..seeds_count()).any(is_noticed));
}

/// An expiry took the tick after the one that its job had read. The next put had that tick, too, and
/// the expiry won the tie.
#[test]
fn an_expiry_does_not_tie_with_the_next_put() {
    holds_only_without(Planted::ExpiryAboveReadTick, four_nodes, |cluster, [a, ..]| {
        let read = must_put(cluster, 1, a, value("read"));
        let next = must_put(cluster, 2, a, value("next"));
        assert_eq!(next.dot.tick.0, read.dot.tick.0 + 1);
        let expiry = Put {
            context: Some(read.context),
            value: PutValue::Expiry,
            ..value("")
        };
        // An expiry's actor is its request id, and the higher actor wins a tie.
        must_put(cluster, u64::MAX.into(), a, expiry);
        stored(cluster, a, "k").is_some_and(|record| record.visible().is_some())
    });
}

/// The coordinator had forgotten the first attempt in a restart, and wrote the deletion back as a sibling of the value
/// that had replaced it (rule D7).
#[test]
fn a_retried_expiry_writes_nothing_once_it_is_replaced() {
    let (mut cluster, [a, ..]) = four_nodes(None);
    let read = must_put(&mut cluster, 1, a, value("read"));
    let expiry = Put {
        context: Some(read.context),
        value: PutValue::Expiry,
        ..value("")
    };
    let first = must_put(&mut cluster, 77, a, expiry.clone());
    must_put(&mut cluster, 2, a, value("next"));
    cluster.restart(a);
    cluster.pass_ms(10_000);
    let before = stored(&cluster, a, "k");
    assert_eq!(must_put(&mut cluster, 77, a, expiry).dot, first.dot);
    assert_eq!(stored(&cluster, a, "k"), before);
}
