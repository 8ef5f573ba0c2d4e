//! A chunk that is found damaged during a read is repaired, no matter which node reads it.
//! Nodes with damaged copies do not ask each other for ever.

use bytes::Bytes;
use holdfast_core::bodies::placement::chunk_position;
use holdfast_core::types::ids::{ChunkId, PartId};
use holdfast_core::types::place::partition_of;
use holdfast_core::types::storage::{ChunkToken, Storage};
use holdfast_core::wire::request::{Answer, ReadChunk, ReadFault, Request, WriteChunk};
use holdfast_store::memory::StoreEvent;

use crate::one_key::{self, damage_chunk, four_nodes, has_chunk, write_chunk};
use crate::small_cluster::{PARTITION_BITS, SmallCluster, key, must_hold, settings};

const BODY: &[u8] = b"what was written, and must be read";

/// Three nodes, and the operations on one chunk.
struct Three(SmallCluster);

impl Three {
    fn ask(&mut self, at: usize, what: Request) -> Answer {
        let answer = self.0.ask(at, what);
        self.0.settle();
        answer
    }

    fn read(&mut self, at: usize) -> Answer {
        self.ask(at, read_request())
    }

    fn damage(&mut self, at: usize) {
        assert!(self.0.nodes[at].1.corrupt_chunk(partition(), chunk()), "it has a copy");
    }

    /// What a node's disk returns, without asking the node.
    fn on_disk(&mut self, at: usize) -> Option<Bytes> {
        let (_, store) = &mut self.0.nodes[at];
        store.read_chunk(ChunkToken(u64::MAX), partition(), chunk(), 0, u32::MAX);
        match store.take_events().pop() {
            Some(StoreEvent::ChunkRead(_, result)) => result.ok().flatten(),
            other => panic!("not a chunk read: {other:?}"),
        }
    }
}

fn read_request() -> Request {
    Request::ReadChunk(ReadChunk {
        settings: settings(2),
        id: chunk(),
        from: 5,
        length: 3,
        chunk_length: None,
    })
}

fn chunk() -> ChunkId {
    ChunkId {
        part: PartId(77),
        index: 0,
    }
}

fn partition() -> holdfast_core::types::ids::Partition {
    partition_of(chunk_position(chunk()), PARTITION_BITS)
}

fn with_a_chunk() -> Three {
    let mut three = Three(SmallCluster::new(3));
    let write = WriteChunk {
        settings: settings(2),
        owner: key("k"),
        id: chunk(),
        commit_deadline_ms: 1_800_000_000_000,
        body: Bytes::from_static(BODY),
    };
    assert_eq!(three.ask(0, Request::WriteChunk(write)), Answer::ChunkWritten);
    three
}

#[test]
fn a_read_heals_the_damaged_copy_it_met_first() {
    let mut three = with_a_chunk();
    three.damage(0);
    assert_eq!(three.on_disk(0), None);
    assert_eq!(three.read(0), Answer::ChunkRead(Bytes::from_static(&BODY[5..8])));
    assert_eq!(three.on_disk(0), Some(Bytes::from_static(BODY)));
}

#[test]
fn a_damaged_copy_elsewhere_is_healed_by_its_holder() {
    let mut three = with_a_chunk();
    three.damage(0);
    three.damage(1);
    // The first node asks the second or the third. A node that finds its own copy damaged repairs
    // it.
    assert_eq!(three.read(0), Answer::ChunkRead(Bytes::from_static(&BODY[5..8])));
    assert_eq!(three.on_disk(0), Some(Bytes::from_static(BODY)));
    three.read(1);
    assert_eq!(three.on_disk(1), Some(Bytes::from_static(BODY)));
}

/// Each request for a damaged chunk makes its holder ask the others. That must end.
#[test]
fn when_all_copies_are_damaged_nodes_come_to_rest() {
    let mut three = with_a_chunk();
    for at in 0..3 {
        three.damage(at);
    }
    three.0.chunk_questions = 0;
    assert_eq!(three.read(0), Answer::ReadFailed(ReadFault::Lost));
    // Two by the reader, and two by each node for itself.
    assert!(three.0.chunk_questions <= 2 + 3 * 2, "{}", three.0.chunk_questions);
    let before = three.0.chunk_questions;
    assert_eq!(three.read(0), Answer::ReadFailed(ReadFault::Lost));
    assert_eq!(three.0.chunk_questions - before, 2, "no further attempt for a while");
}

#[test]
fn a_chunk_is_lost_only_if_every_member_says_so() {
    let mut three = Three(SmallCluster::new(3));
    assert_eq!(three.read(0), Answer::ReadFailed(ReadFault::Lost));
    three.0.isolate(2);
    assert!(matches!(
        three.read(0),
        Answer::ReadFailed(ReadFault::Unavailable { .. })
    ));

    let mut three = with_a_chunk();
    three.0.isolate(2);
    three.damage(0);
    three.damage(1);
    assert_eq!(three.read(0), Answer::ReadFailed(ReadFault::Damaged));
}

/// A node found a damaged chunk while the only home with an intact copy was away. It then left the
/// chunk alone for five minutes, as if it had asked every home.
#[test]
fn a_repair_is_retried_soon_if_a_member_was_away() {
    must_hold(four_nodes(None), |cluster, [a, b, c, _]| {
        let read = Request::ReadChunk(ReadChunk {
            settings: settings(2),
            id: one_key::chunk(),
            from: 0,
            length: 1,
            chunk_length: None,
        });
        write_chunk(cluster, a);
        damage_chunk(cluster, a);
        damage_chunk(cluster, b);
        cluster.isolate(c);
        assert_eq!(cluster.ask(a, read.clone()), Answer::ReadFailed(ReadFault::Damaged));
        assert!(!has_chunk(cluster, a));
        cluster.join(a, c);
        cluster.pass_ms(35_000);
        cluster.ask(a, read);
        has_chunk(cluster, a)
    });
}

/// Each range of a body once tried the local disk first, and waited 400 ms before it asked another node. With a
/// hanging disk, a get of 24 MiB therefore took 4 s.
#[test]
fn only_the_first_read_waits_for_a_hanging_disk() {
    let mut three = with_a_chunk();
    let read = |three: &mut Three| {
        let (began_ms, asked_before) = (three.0.passed_ms(), three.0.chunk_questions);
        let answer = three.0.ask(0, read_request());
        assert_eq!(answer, Answer::ChunkRead(Bytes::from_static(&BODY[5..8])));
        (three.0.passed_ms() - began_ms, three.0.chunk_questions - asked_before)
    };
    three.0.hang_reads(0);
    assert_eq!(read(&mut three), (400, 1));
    assert_eq!(read(&mut three), (0, 1));
    three.0.release_reads();
    assert_eq!(read(&mut three), (0, 0), "the own disk is used again");
}
