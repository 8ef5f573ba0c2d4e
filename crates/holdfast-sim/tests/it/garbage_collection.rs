//! All garbage is collected in the end. A message that arrives hours late neither brings it back,
//! nor harms what was written afterwards (rules G2, G3).
//!
//! Seeds do not produce the necessary coincidences, so the tests make them. Each fault is also
//! planted, to show that it would do harm.

use std::ops::Range;

use bytes::Bytes;
use holdfast_core::bodies::placement::chunk_partition;
use holdfast_core::config::LIVES_KEPT;
use holdfast_core::types::content::{Manifest, ManifestPart, StoredBody};
use holdfast_core::types::garbage::{GcBlocker, GcRequest};
use holdfast_core::types::ids::{ChunkId, PartId, SYSTEM_BUCKET};
use holdfast_core::types::invariant::DeletionCheck;
use holdfast_core::types::place::Place;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::piece_message::PieceReply;
use holdfast_core::wire::request::{Answer, Get, Put, PutValue, ReadChunk, Request, WantedBodies, WriteChunk};

use crate::members::MINUTE_MS;
use crate::one_key::{
    chunk, four_nodes, has_chunk, must_put, place, read, register_bucket, roles, row_of, stored, value,
};
use crate::planted::{holds_only_without, is_saved_by};
use crate::small_cluster::{BEGINNING_MS, SmallCluster, chunked_value, key, must_hold, node_at, put, settings};

/// Longer than the nodes need to remove a tombstone.
const FORGOTTEN_MS: u64 = 100 * MINUTE_MS;
const YEAR_MS: i64 = 365 * 24 * 3_600_000;

/// Nodes that know the bucket. Otherwise they never remove its tombstones.
fn with_bucket(count: u64, planted: Option<Planted>) -> SmallCluster {
    let mut cluster = SmallCluster::with_fault(count, planted);
    register_bucket(&mut cluster, "bucket", settings(2));
    cluster
}

fn delete(cluster: &mut SmallCluster, at: usize, w: u8) {
    let what = Put {
        settings: settings(w),
        key: key("k"),
        context: None,
        value: PutValue::Deletion,
        w: None,
        wait_all: false,
        condition: None,
    };
    let answer = cluster.ask_as(2, at, Request::Put(what));
    assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
}

fn put_chunked(cluster: &mut SmallCluster, w: u8) {
    let Request::Put(small) = put(settings(w), key("k")) else {
        unreachable!()
    };
    let value = chunked_value();
    cluster.ask_as(1, 0, Request::Put(Put { value, ..small }));
}

fn has_a_row(cluster: &SmallCluster, at: usize) -> bool {
    let mut rows = cluster.nodes[at].1.rows(Space::Rows);
    rows.any(|(key, _)| Place::parse(key).is_some_and(|(place, _)| place.bucket != SYSTEM_BUCKET))
}

/// Whether a home has a row of an object again whose tombstone was removed, after a message of its
/// put arrived once more.
fn comes_back() -> bool {
    let mut cluster = with_bucket(3, None);
    cluster.hold(0, 2);
    let answer = cluster.ask_as(1, 0, put(settings(2), key("k")));
    assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
    let late = cluster.copy_held(0, 2);
    assert!(late.iter().any(|(_, sent)| matches!(sent.message, Message::Write(_))));
    cluster.release(0, 2);
    cluster.pass_ms(1_000);
    delete(&mut cluster, 0, 3);
    cluster.pass_ms(FORGOTTEN_MS);
    assert!((0..3).all(|at| !has_a_row(&cluster, at)), "the deletion is forgotten");
    cluster.deliver(2, late);
    cluster.pass_ms(1_000);
    has_a_row(&cluster, 2)
}

#[test]
fn a_message_that_comes_hours_late_brings_nothing_back() {
    assert!(!comes_back());
}

/// Whether an object can be read that was written again after its deletion, when a message of that
/// deletion arrives once more. A clock that was a year ahead had stamped the deletion.
fn outlives_its_tombstone(planted: Option<Planted>) -> bool {
    let mut cluster = with_bucket(2, planted);
    cluster.set_clock(0, YEAR_MS);
    let answer = cluster.ask_as(1, 0, put(settings(2), key("k")));
    assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
    cluster.hold(0, 1);
    delete(&mut cluster, 0, 1);
    let late = cluster.copy_held(0, 1);
    cluster.release(0, 1);
    cluster.set_clock(0, 0);
    cluster.pass_ms(FORGOTTEN_MS);
    let answer = cluster.ask_as(3, 1, put(settings(2), key("k")));
    assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
    cluster.deliver(1, late);
    cluster.pass_ms(1_000);
    let get = Get {
        settings: settings(2),
        key: key("k"),
        r: Some(2),
        bodies: WantedBodies::Newest,
        version: None,
    };
    match cluster.ask(1, Request::Get(get)) {
        Answer::Got(got) => got.record.visible().is_some(),
        answer => panic!("{answer:?}"),
    }
}

#[test]
fn a_deletion_from_the_future_hides_nothing_written_after_it() {
    assert!(outlives_its_tombstone(None));
    assert!(!outlives_its_tombstone(Some(Planted::DoomedByTombstone)));
}

/// A single node has no other home that could collect for it.
#[test]
fn garbage_that_a_wrong_clock_has_noted_is_collected() {
    let mut cluster = with_bucket(1, None);
    put_chunked(&mut cluster, 1);
    cluster.set_clock(0, YEAR_MS);
    let answer = cluster.ask_as(2, 0, put(settings(1), key("k")));
    assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
    cluster.set_clock(0, 0);
    cluster.pass_ms(30 * 60_000);
    assert!(cluster.nodes[0].0.garbage().bytes > 0, "readers still get their hour");
    cluster.pass_ms(FORGOTTEN_MS);
    assert_eq!(cluster.nodes[0].0.garbage().bytes, 0);
}

#[test]
fn freeing_space_skips_the_hour_but_not_the_gate() {
    for (planted, passes_gate) in [(None, true), (Some(Planted::GateLeftOut), false)] {
        let mut cluster = with_bucket(3, planted);
        put_chunked(&mut cluster, 3);
        delete(&mut cluster, 0, 3);
        let is_kept_after = |cluster: &mut SmallCluster, minutes: u64| {
            cluster.pass_ms(minutes * 60_000);
            cluster.nodes[1].0.garbage().bytes > 0
        };
        assert!(is_kept_after(&mut cluster, 10));
        cluster.free_space(1);
        assert_eq!(is_kept_after(&mut cluster, 4), passes_gate);
        assert!(!is_kept_after(&mut cluster, 2));
    }
}

fn deletion(name: &str) -> Put {
    Put {
        key: key(name),
        value: PutValue::Deletion,
        ..value("")
    }
}

/// If age alone ended a tombstone, the home that missed the deletion would bring the object back.
#[test]
fn a_tombstone_stays_while_a_home_lacks_it() {
    for fault in [Planted::TombstonesTimed, Planted::DeadUnasked] {
        holds_only_without(fault, four_nodes, |cluster, [a, _, c, _]| {
            must_put(cluster, 1, a, value("deleted"));
            cluster.delay(move |_, to, message| to == c && matches!(message, Message::Write(_)));
            must_put(cluster, 2, a, deletion("k"));
            cluster.pass_ms(9 * MINUTE_MS);
            stored(cluster, a, "k").is_some() && read(cluster, a, 3) != ["deleted"]
        });
    }
}

/// Lets time pass until a node is in the middle of a pass through its notes.
fn await_pass(cluster: &mut SmallCluster, at: usize) {
    // No collection is planned while the last one of a pass is running.
    while cluster.nodes[at].0.next_collection_us().is_some() {
        assert!(cluster.passed_ms() < 10 * MINUTE_MS, "never collected");
        cluster.pass_ms(1_000);
    }
}

const fn gc_request(message: &Message) -> Option<&GcRequest> {
    match message {
        Message::GcRequest { ask, .. } => Some(ask),
        _ => None,
    }
}

/// A collector found that a deleted object existed again, and removed its note once the homes had
/// answered. By then the object had been deleted again, and the new tombstone lost its note.
#[test]
fn a_tombstone_that_is_written_during_a_collection_keeps_its_note() {
    must_hold(four_nodes(None), |cluster, [a, ..]| {
        must_put(cluster, 1, a, object_of_parts("k", 0..1));
        must_put(cluster, 2, a, deletion("k"));
        must_put(cluster, 3, a, value("again"));
        cluster.loses = |_, _, message| matches!(gc_request(message), Some(GcRequest::Named(_)));
        await_pass(cluster, a);
        cluster.pass_ms(2_000);
        must_put(cluster, 4, a, deletion("k"));
        cluster.loses = |_, _, _| false;
        cluster.pass_ms(6 * MINUTE_MS);
        row_of(cluster, a, Space::Dead, &place("k")).is_some()
    });
}

/// Each collection takes one tombstone, and its gate takes 25 s. Messages expire after 10 s.
fn with_small_collections(planted: Option<Planted>) -> (SmallCluster, [usize; 4]) {
    let mut cluster = SmallCluster::configured(4, planted, |config| {
        config.message_life_ms = 5_000;
        config.dead_wait_ms = 5_000;
        config.collection_parts_max = 1;
    });
    cluster.loses_comparisons = true;
    register_bucket(&mut cluster, "bucket", settings(2));
    (cluster, roles())
}

/// Writes and deletes `k` shortly before the first gate opens, and delivers a duplicate of the write to
/// `b` shortly after. Returns whether `k` stays deleted there.
fn outlasts_a_late_write(cluster: &mut SmallCluster, [a, b, ..]: [usize; 4]) -> bool {
    await_pass(cluster, a);
    cluster.pass_ms(21_000);
    cluster.hold(a, b);
    must_put(cluster, 10, a, value("late"));
    let late = cluster.copy_held(a, b);
    cluster.release(a, b);
    must_put(cluster, 11, a, deletion("k"));
    cluster.loses = |_, _, _| false;
    cluster.pass_ms(7_000);
    assert!(stored(cluster, b, "first").is_none(), "the first gate has opened");
    cluster.deliver(b, late);
    stored(cluster, b, "k").is_none_or(|record| record.is_tombstone())
}

/// The homes answer the second collection late, so the third begins when the first has nearly passed
/// its gate.
#[test]
fn each_collection_waits_for_its_own_gate() {
    is_saved_by(
        DeletionCheck::Garbage,
        Planted::GateOfEarlierCollection,
        with_small_collections,
        |cluster, roles| {
            for (id, name) in (1..).zip(["first", "held up", "k"]) {
                must_put(cluster, id, roles[0], deletion(name));
            }
            cluster.loses = |_, _, message| matches!(gc_request(message), Some(GcRequest::Tombstones(asked)) if asked[0].place.key == "held up");
            outlasts_a_late_write(cluster, roles)
        },
    );
}

/// The new tombstone has the note of the old one, which the collection reads again after its gate.
#[test]
fn a_tombstone_that_is_written_during_the_gate_waits_for_another() {
    holds_only_without(
        Planted::UnconfirmedPassesGate,
        with_small_collections,
        |cluster, roles| {
            for (id, name) in (1..).zip(["first", "k"]) {
                must_put(cluster, id, roles[0], deletion(name));
            }
            outlasts_a_late_write(cluster, roles)
        },
    );
}

/// More notes than a start counts, and more collections than may run at once.
#[test]
fn a_backlog_is_counted_after_a_restart_and_is_overdue_until_it_is_collected() {
    const NOTES: u64 = 4_500;
    let mut cluster = SmallCluster::configured(4, None, |config| {
        config.message_life_ms = 5_000;
        config.dead_wait_ms = 5_000;
        config.collection_parts_max = 8;
    });
    register_bucket(&mut cluster, "bucket", settings(2));
    let [a, b, c, absent] = roles();
    cluster.isolate(absent);
    for id in 0..NOTES {
        must_put(&mut cluster, u128::from(1_000 + id), a, deletion(&id.to_string()));
    }
    let counts = |cluster: &SmallCluster| {
        let garbage = cluster.nodes[a].0.garbage();
        (garbage.bodies, garbage.overdue_bodies, garbage.freed_bodies)
    };
    assert_eq!(counts(&cluster), (NOTES, 0, 0));
    cluster.restart(a);
    cluster.part(a, absent);
    assert!(counts(&cluster).0 < NOTES, "the start does not read all notes");
    cluster.pass_ms(10 * MINUTE_MS);
    assert_eq!(counts(&cluster), (NOTES, NOTES, 0));
    assert_eq!(
        cluster.nodes[a].0.garbage().held,
        Some((node_at(absent), GcBlocker::Away))
    );

    cluster.restart(absent);
    assert_eq!(cluster.nodes[a].0.garbage().held, None, "it is no longer away");
    let (back_ms, mut operations_max) = (cluster.passed_ms(), 0);
    while counts(&cluster).0 > 0 {
        assert!(cluster.passed_ms() < back_ms + 3 * MINUTE_MS, "{:?}", counts(&cluster));
        cluster.pass_ms(1_000);
        let operations = [a, b, c].map(|home| cluster.nodes[home].0.operations());
        operations_max = operations.into_iter().fold(operations_max, usize::max);
    }
    assert!((512..524).contains(&operations_max), "{operations_max} at once");
    assert_eq!(counts(&cluster), (0, 0, NOTES));
}

/// Power failed before a home had synced the first write of a new life, which the other homes
/// already had. Its copy belonged to the earlier life again, which could get no more writes. The home
/// still refused to forget that life, so the key's context never shrank.
#[test]
fn a_life_that_a_power_cut_has_ended_is_forgotten() {
    must_hold(four_nodes(None), |cluster, [a, b, ..]| {
        must_put(cluster, 1, a, value("earlier life"));
        cluster.cut_power(a);
        // This write raises the tick bound, for which the next one would wait on a stalled disk.
        let unrelated = Put {
            key: key("unrelated"),
            ..value("")
        };
        must_put(cluster, 2, a, unrelated);
        cluster.stall_disk(a);
        cluster.begin(3, a, Request::Put(value("later life")));
        cluster.cut_power(a);
        // Each of these starts has another kernel than the one before, and so begins a new life.
        for id in (10..).step_by(2).take(LIVES_KEPT / 2) {
            cluster.cut_power(b);
            must_put(cluster, id, b, value("one more life"));
            cluster.restart(b);
            must_put(cluster, id + 1, b, value("one more life"));
        }
        let lives = |cluster: &SmallCluster| stored(cluster, a, "k").expect("written").context().len();
        assert!(lives(cluster) > LIVES_KEPT);
        cluster.pass_ms(15 * MINUTE_MS);
        lives(cluster) <= LIVES_KEPT
    });
}

/// A node ran one collection at a time, of 20,000 parts, so it freed 67 parts a second whatever
/// its clients did.
#[test]
fn the_backlog_stays_bounded_while_clients_overwrite_500_parts_a_second() {
    const PARTS_PER_OBJECT: u64 = 50;
    const PARTS_PER_MINUTE: u64 = 500 * 60;
    // A part waits a minute for its readers, up to one gate for the next pass, and then for its own gate.
    const BACKLOG_MAX: u64 = 12 * PARTS_PER_MINUTE;
    let (mut cluster, [a, b, c, _]) = four_nodes(None);
    let (began_ms, mut written) = (cluster.passed_ms(), 0);
    while written < 20 * PARTS_PER_MINUTE {
        while written * MINUTE_MS <= (cluster.passed_ms() - began_ms) * PARTS_PER_MINUTE {
            let name = format!("object {}", written / PARTS_PER_OBJECT % 100);
            let object = object_of_parts(&name, written..written + PARTS_PER_OBJECT);
            must_put(&mut cluster, u128::from(1_000 + written), a, object);
            written += PARTS_PER_OBJECT;
        }
        cluster.pass_ms(2_000);
        for home in [a, b, c] {
            let backlog = cluster.nodes[home].0.garbage().bytes;
            assert!(backlog <= BACKLOG_MAX, "{backlog} of {written} parts wait");
        }
    }
    assert!(cluster.nodes[a].0.garbage().bytes > 0);
    cluster.pass_ms(12 * MINUTE_MS);
    assert_eq!([a, b, c].map(|home| cluster.nodes[home].0.garbage().bodies), [0; 3]);
}

/// An object whose parts have these ids and one byte each, so that bytes of garbage count parts.
fn object_of_parts(name: &str, ids: Range<u64>) -> Put {
    let parts = ids.zip(1..).map(|(id, number)| ManifestPart {
        id: PartId(id.into()),
        number,
        size: 1,
        chunk_bytes: 1,
        checksums: Vec::new(),
    });
    let body = StoredBody::Chunked {
        manifest: Manifest { parts: parts.collect() },
        commit_deadline_ms: u64::MAX,
    };
    Put {
        key: key(name),
        value: PutValue::Object {
            etag: name.into(),
            headers: Vec::new(),
            body,
        },
        ..value("")
    }
}

/// Notes of garbage stay on the disk that wrote them, so the space of a deleted object did not return in the usual
/// time after all homes had lost their disks in turn. The sweep must find such chunks after their commit deadline.
#[test]
fn the_sweep_frees_a_chunk_whose_notes_were_lost_with_their_disks() {
    let mut cluster = with_bucket(3, None);
    let commit_deadline_ms = BEGINNING_MS + 2 * FORGOTTEN_MS;
    let write = WriteChunk {
        settings: settings(3),
        owner: key("k"),
        id: chunk(),
        commit_deadline_ms,
        body: Bytes::from_static(b"a"),
    };
    assert_eq!(cluster.ask(0, Request::WriteChunk(write)), Answer::ChunkWritten);
    let mut large = Put {
        value: chunked_value(),
        ..value("")
    };
    if let PutValue::Object {
        body: StoredBody::Chunked { manifest, .. },
        ..
    } = &mut large.value
    {
        manifest.parts[0].id = chunk().part;
    }
    must_put(&mut cluster, 1, 0, large);
    delete(&mut cluster, 0, 3);
    for at in 0..3 {
        cluster.wipe(at, true);
        cluster.pass_ms(6 * MINUTE_MS);
    }
    cluster.pass_ms(2 * FORGOTTEN_MS);
    assert!((0..3).all(|at| has_chunk(&cluster, at)), "no note names the chunk");
    // A restart brings the next sweep forward.
    (0..3).for_each(|at| cluster.restart(at));
    cluster.pass_ms(2 * FORGOTTEN_MS);
    assert!((0..3).all(|at| !has_chunk(&cluster, at)));
}

/// A repair or a move may read its source until the chunk is removed, so the gate does not outlast its bytes.
#[test]
fn a_piece_that_is_fetched_while_its_chunk_is_collected_is_not_stored() {
    let mut cluster = with_bucket(3, None);
    let id = ChunkId {
        part: PartId(7),
        index: 0,
    };
    let partition = chunk_partition(&cluster.layout, id);
    let write = WriteChunk {
        settings: settings(3),
        owner: key("k"),
        id,
        commit_deadline_ms: u64::MAX,
        body: Bytes::from_static(b"!"),
    };
    assert_eq!(cluster.ask(0, Request::WriteChunk(write)), Answer::ChunkWritten);
    put_chunked(&mut cluster, 3);
    delete(&mut cluster, 0, 3);
    let is_removal = |sent: &Message| {
        matches!(
            sent,
            Message::GcRequest {
                ask: GcRequest::Remove(_),
                ..
            }
        )
    };
    let has_bytes = |sent: &Message| matches!(sent, Message::PieceReply { reply, .. } if matches!(**reply, PieceReply::Read { result: Ok(_), .. }));
    cluster.delay(move |_, _, sent| is_removal(sent) || has_bytes(sent));
    cluster.free_space(1);
    let home = (0..600).find_map(|_| {
        cluster.pass_ms(1_000);
        cluster.delayed.first().map(|(_, to, _)| *to)
    });
    let home = home.expect("a removal is on its way");
    assert!(cluster.nodes[home].1.corrupt_chunk(partition, id));
    let read = ReadChunk {
        settings: settings(3),
        id,
        from: 0,
        length: 1,
        chunk_length: Some(1),
    };
    cluster.begin(3, home, Request::ReadChunk(read));
    cluster.pass_ms(1_000);
    assert!(cluster.delayed.iter().any(|(.., sent)| has_bytes(&sent.message)));
    cluster.delay(move |_, _, sent| has_bytes(sent));
    cluster.deliver_delayed();
    cluster.pass_ms(100);
    let is_gone = |cluster: &SmallCluster| cluster.nodes.iter().all(|(_, store)| store.pieces().next().is_none());
    assert!(is_gone(&cluster), "the chunk is collected");
    cluster.end_delays();
    cluster.pass_ms(1_000);
    assert!(is_gone(&cluster), "the chunk has come back");
}
