//! What a node takes on is bounded, also if a member receives everything and never answers.
//!
//! Without a bound, one frozen home of three makes the others keep every chunk of the nine seconds
//! until they see it as down, and a slow disk a minute of chunks. At the speed of a disk that is
//! gigabytes.

use bytes::Bytes;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::ids::{ChunkId, PartId};
use holdfast_core::wire::request::{
    Answer, Put, PutValue, ReadFault, Request, StateChange, WriteChunk, WriteError, WriteFault,
};
use holdfast_core::wire::request::{Get, WantedBodies};

use crate::small_cluster::{SmallCluster, key, settings};

const MIB: usize = 1 << 20;
/// What the core keeps for slow members.
const STRAGGLING_BYTES_MAX: usize = 128 * MIB;
/// Operations that a client waits for.
const IN_FLIGHT_MAX: usize = 8_192;

fn chunk(index: u32, body: &Bytes) -> Request {
    Request::WriteChunk(WriteChunk {
        settings: settings(2),
        owner: key("large"),
        id: ChunkId { part: PartId(1), index },
        commit_deadline_ms: u64::MAX,
        body: body.clone(),
    })
}

fn small(name: &str) -> Request {
    Request::Put(Put {
        settings: settings(2),
        key: key(name),
        context: None,
        value: PutValue::Object {
            etag: "e".to_owned(),
            headers: Vec::new(),
            body: StoredBody::Inline(Bytes::from_static(b"small")),
        },
        w: None,
        wait_all: false,
        condition: None,
    })
}

/// Node 0 of three homes. Node 2 receives everything and sends nothing.
fn with_a_frozen_home() -> SmallCluster {
    let mut cluster = SmallCluster::new(3);
    cluster.hold(0, 2);
    cluster.forget_held(0, 2);
    cluster
}

#[test]
fn a_write_that_all_homes_have_is_not_in_flight_any_more() {
    let mut cluster = SmallCluster::new(3);
    let answer = cluster.ask_as(1, 0, small("a"));
    assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
    let load = cluster.nodes[0].0.load();
    assert_eq!(load.in_flight, 0, "{load:?}");
}

#[test]
fn what_is_kept_for_a_frozen_home_is_bounded_by_bytes() {
    let mut cluster = with_a_frozen_home();
    let body = Bytes::from(vec![7; 4 * MIB]);
    for index in 0..100 {
        let answer = cluster.ask_as(u128::from(index) + 1, 0, chunk(index, &body));
        assert_eq!(answer, Answer::ChunkWritten);
        cluster.forget_held(0, 2);
    }
    let load = cluster.nodes[0].0.load();
    assert!(load.straggling_bytes <= STRAGGLING_BYTES_MAX, "{load:?}");
    assert_eq!((load.stragglers, load.stragglers_given_up), (32, 68), "{load:?}");
}

#[test]
fn a_home_that_missed_what_was_given_up_gets_it_by_a_comparison() {
    let mut cluster = with_a_frozen_home();
    let body = Bytes::from(vec![7; 4 * MIB]);
    for index in 0..40 {
        cluster.ask_as(u128::from(index) + 1, 0, chunk(index, &body));
        cluster.forget_held(0, 2);
    }
    assert!(cluster.nodes[0].0.load().stragglers_given_up > 0);
    cluster.release(0, 2);
    cluster.part(0, 2);
    cluster.join(0, 2);
    cluster.settle();
    assert_eq!(cluster.nodes[0].0.load().stragglers, 0);
    let held = |cluster: &SmallCluster, at: usize| -> usize {
        use holdfast_core::types::ids::Partition;
        use holdfast_core::types::storage::Storage;
        let partitions = 0..1u16 << crate::small_cluster::PARTITION_BITS;
        partitions
            .map(|partition| {
                cluster.nodes[at]
                    .1
                    .chunks(Partition(partition), None, 1_000)
                    .expect("readable")
                    .len()
            })
            .sum()
    };
    assert_eq!((held(&cluster, 0), held(&cluster, 2)), (40, 40));
}

/// Both other nodes are frozen, so nothing is answered. Requests above the bound are refused at
/// once, and none of their work has begun.
#[test]
fn one_request_too_many_is_refused_before_it_begins() {
    let mut cluster = SmallCluster::new(3);
    for other in [1, 2] {
        cluster.hold(0, other);
    }
    for id in 0..IN_FLIGHT_MAX as u128 {
        cluster.begin(id + 1, 0, small(&format!("k{id}")));
        for other in [1, 2] {
            cluster.forget_held(0, other);
        }
    }
    assert!(cluster.answers().is_empty(), "all of them wait");
    let load = cluster.nodes[0].0.load();
    assert_eq!((load.in_flight, load.refused), (IN_FLIGHT_MAX, 0));

    cluster.begin(1 << 20, 0, small("one too many"));
    let overloaded = WriteError {
        state: StateChange::Unchanged,
        fault: WriteFault::Overloaded,
    };
    assert_eq!(cluster.answers(), [Answer::WriteFailed(overloaded)]);
    cluster.begin(
        1 << 21,
        0,
        Request::Get(Get {
            settings: settings(2),
            key: key("k1"),
            r: None,
            bodies: WantedBodies::Newest,
            version: None,
        }),
    );
    assert_eq!(cluster.answers(), [Answer::ReadFailed(ReadFault::Overloaded)]);
    let load = cluster.nodes[0].0.load();
    assert_eq!((load.in_flight, load.refused), (IN_FLIGHT_MAX, 2));

    // When the operations end, even by their deadline, there is room again.
    for other in [1, 2] {
        cluster.release(0, other);
    }
    cluster.settle();
    cluster.answers();
    assert_eq!(cluster.nodes[0].0.load().in_flight, 0);
    let answer = cluster.ask_as(1 << 22, 0, small("later"));
    assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
}
