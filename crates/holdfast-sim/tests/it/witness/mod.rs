//! Two servers and a witness (rules W1 to W5). Most stories write some large objects, each of one chunk, and end by
//! looking at which machines hold them.

mod dropped_links;
mod last_copies;
mod returned;

use std::ops::Range;

use bytes::Bytes;
use holdfast_core::bodies::placement::Placement;
use holdfast_core::config::NodeConfig;
use holdfast_core::layout::LayoutEdit::{AcceptSingleCopies, Add, Remove, Update};
use holdfast_core::layout::{Layout, LayoutEdit, LayoutRefusal, Member};
use holdfast_core::registry::{RegistryEntry, system_settings};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::condition::WriteCondition;
use holdfast_core::types::content::{Manifest, ManifestPart, StoredBody};
use holdfast_core::types::erasure::{Code, Piece};
use holdfast_core::types::ids::{BucketId, ChunkId, PartId};
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::registry_change::RegistryRow;
use holdfast_core::wire::request::{
    Answer, Get, List, Listed, Put, PutValue, ReadChunk, Request, WantedBodies, WriteChunk, WriteFault,
};
use holdfast_store::MemoryStore;

use crate::members::{MINUTE_MS, edits, replace, wait_minutes};
use crate::one_key::{bucket, must_put, read, register_bucket, sloppy_value, stored};
use crate::planted::{holds_only_without, must_be_caught};
use crate::small_cluster::{PARTITION_BITS, SmallCluster, key, member, node_at, settings};

/// The disks of the first server, of the second one, and of the witness.
type Machines = [Vec<usize>; 3];

const HOSTS: [&str; 3] = ["a", "b", "w"];
const FIRST: usize = 0;
const SECOND: usize = 1;
const WITNESS: usize = 2;

/// Enough objects to meet most partitions.
const OBJECTS: Range<u128> = 0..16;
/// Eight blocks, which is enough for any code.
const CHUNK_BYTES: u32 = 64;

const fn small_blocks(config: &mut NodeConfig) {
    config.block_bytes = CHUNK_BYTES / 8;
}

fn disk(at: usize, machine: usize) -> Member {
    Member {
        host: HOSTS[machine].into(),
        is_witness: machine == WITNESS,
        ..member(node_at(at).0)
    }
}

fn machines_with([first, second]: [usize; 2]) -> Machines {
    let witness = first + second;
    [0..first, first..witness, witness..witness + 1].map(Vec::from_iter)
}

fn started(layout: Layout, fault: Option<Planted>) -> SmallCluster {
    let mut cluster = SmallCluster::founded(layout, fault, small_blocks);
    register_bucket(&mut cluster, "bucket", settings(2));
    cluster.pass_ms(10_000);
    cluster
}

/// Two servers with so many disks, and a witness.
fn servers(disks: [usize; 2], fault: Option<Planted>) -> (SmallCluster, Machines) {
    let machines = machines_with(disks);
    let members = (0..3).flat_map(|machine| machines[machine].iter().map(move |at| disk(*at, machine)));
    let layout = Layout::of_disks(members.collect(), PARTITION_BITS);
    (started(layout, fault), machines)
}

/// Both ends of every link between two groups of disks.
fn links(one: &[usize], other: &[usize]) -> Vec<(usize, usize)> {
    Vec::from_iter(one.iter().flat_map(|from| other.iter().map(|to| (*from, *to))))
}

fn links_of(machines: &Machines, machine: usize) -> Vec<(usize, usize)> {
    let others = (0..3).filter(|other| *other != machine);
    Vec::from_iter(others.flat_map(|other| links(&machines[machine], &machines[other])))
}

fn cut(cluster: &mut SmallCluster, links: &[(usize, usize)]) {
    links.iter().for_each(|(one, other)| cluster.part(*one, *other));
}

fn mend(cluster: &mut SmallCluster, links: &[(usize, usize)]) {
    links.iter().for_each(|(one, other)| cluster.join(*one, *other));
}

const fn chunk_of(object: u128) -> ChunkId {
    ChunkId {
        part: PartId(object + 1),
        index: 0,
    }
}

fn body_of(object: u128) -> Bytes {
    (0..CHUNK_BYTES).map(|at| (at * at + object as u32) as u8).collect()
}

fn name_of(object: u128) -> String {
    format!("large-{object}")
}

fn chunk_write(object: u128) -> Request {
    Request::WriteChunk(WriteChunk {
        settings: settings(2),
        owner: key(&name_of(object)),
        id: chunk_of(object),
        commit_deadline_ms: u64::MAX,
        body: body_of(object),
    })
}

fn write_chunk(cluster: &mut SmallCluster, at: usize, object: u128) -> Answer {
    cluster.ask(at, chunk_write(object))
}

/// Writes large objects, through these nodes in turn.
#[track_caller]
fn write(cluster: &mut SmallCluster, through: &[usize], objects: Range<u128>) {
    for (object, at) in objects.zip(through.iter().cycle()) {
        assert_eq!(write_chunk(cluster, *at, object), Answer::ChunkWritten, "{object}");
        let part = ManifestPart {
            id: chunk_of(object).part,
            number: 1,
            size: CHUNK_BYTES.into(),
            chunk_bytes: CHUNK_BYTES,
            checksums: Vec::new(),
        };
        let put = Put {
            key: key(&name_of(object)),
            value: PutValue::Object {
                etag: "large".into(),
                headers: Vec::new(),
                body: StoredBody::Chunked {
                    manifest: Manifest { parts: vec![part] },
                    commit_deadline_ms: u64::MAX,
                },
            },
            ..sloppy_value("", 2)
        };
        must_put(cluster, 1_000 + object, *at, put);
    }
}

fn get(name: &str) -> Request {
    Request::Get(Get {
        settings: settings(2),
        key: key(name),
        r: None,
        bodies: WantedBodies::All,
        version: None,
    })
}

#[track_caller]
fn must_read(cluster: &mut SmallCluster, at: usize, objects: Range<u128>) {
    for object in objects {
        let got = cluster.ask(at, get(&name_of(object)));
        let is_found = matches!(&got, Answer::Got(got) if got.record.visible().is_some());
        assert!(is_found, "{object}: {got:?}");
        let read = ReadChunk {
            settings: settings(2),
            id: chunk_of(object),
            from: 0,
            length: CHUNK_BYTES,
            chunk_length: Some(CHUNK_BYTES),
        };
        let answer = cluster.ask(at, Request::ReadChunk(read));
        assert_eq!(answer, Answer::ChunkRead(body_of(object)), "{object}");
    }
}

/// Each piece of an object's chunk, with the machine that holds it.
fn pieces(cluster: &SmallCluster, machines: &Machines, object: u128) -> Vec<(usize, Piece)> {
    let mut held = Vec::new();
    for (machine, disks) in machines.iter().enumerate() {
        let started = disks.iter().filter_map(|at| cluster.nodes.get(*at));
        let stored = started.flat_map(|(_, store)| store.pieces());
        let of_chunk = stored.filter(|piece| piece.header.id == chunk_of(object));
        held.extend(of_chunk.map(|piece| (machine, piece.body.piece)));
    }
    held
}

/// Whether each object has one copy on each of the `holders`, and no other piece.
fn lie_on(cluster: &SmallCluster, machines: &Machines, mut objects: Range<u128>, holders: &[usize]) -> bool {
    let copies = Vec::from_iter(holders.iter().map(|machine| (*machine, Piece::Copy)));
    objects.all(|object| pieces(cluster, machines, object) == copies)
}

/// Whether something comes true within this time. It is checked after every timer, and time stops then.
pub(crate) fn happens(cluster: &mut SmallCluster, within_ms: u64, is_true: impl Fn(&SmallCluster) -> bool) -> bool {
    let until_ms = cluster.passed_ms() + within_ms;
    while !is_true(cluster) && cluster.passed_ms() < until_ms {
        cluster.pass_to_next_timer();
    }
    is_true(cluster)
}

#[track_caller]
fn must_come_to_lie_on(cluster: &mut SmallCluster, machines: &Machines, objects: Range<u128>, holders: &[usize]) {
    let have_arrived = |cluster: &SmallCluster| lie_on(cluster, machines, objects.clone(), holders);
    let has_happened = happens(cluster, 5 * MINUTE_MS, have_arrived);
    let held = Vec::from_iter(objects.map(|object| pieces(cluster, machines, object)));
    assert!(has_happened, "the machines hold {held:?}");
}

fn can_lose_host(cluster: &SmallCluster, at: usize) -> bool {
    cluster.nodes[at].0.budget().hosts == 1
}

/// Waits until a node says that no change is under way, and that the cluster can lose a host.
#[track_caller]
fn must_regain_budget(cluster: &mut SmallCluster, at: usize) {
    let is_whole = |cluster: &SmallCluster| {
        let layout = cluster.nodes[at].0.layout();
        !layout.is_changing() && !layout.is_converting() && !layout.is_moving_chunks() && can_lose_host(cluster, at)
    };
    let has_happened = happens(cluster, 10 * MINUTE_MS, is_whole);
    let node = &cluster.nodes[at].0;
    assert!(has_happened, "{:?} with {:?}", node.budget(), node.move_progress());
}

#[track_caller]
fn change(cluster: &mut SmallCluster, at: usize, changes: &[LayoutEdit]) {
    cluster.change(at, edits(changes)).expect("chosen");
}

#[test]
fn the_witness_holds_every_record_and_no_chunk() {
    for disks in [[1, 1], [6, 1], [3, 3]] {
        let (mut cluster, machines) = servers(disks, None);
        let (witness, all) = (machines[WITNESS][0], machines.concat());
        write(&mut cluster, &all, OBJECTS);
        assert!(lie_on(&cluster, &machines, OBJECTS, &[FIRST, SECOND]), "{disks:?}");
        cluster.pass_ms(10_000);
        assert!(lie_on(&cluster, &machines, OBJECTS, &[FIRST, SECOND]), "{disks:?}");
        let mut records = OBJECTS.map(|object| stored(&cluster, witness, &name_of(object)));
        assert!(records.all(|record| record.is_some()));
        assert!(all.iter().all(|at| can_lose_host(&cluster, *at)), "{disks:?}");
        must_read(&mut cluster, witness, OBJECTS);
    }
}

#[test]
fn the_witness_holds_the_chunks_of_an_absent_server_until_it_is_back() {
    let (mut cluster, machines) = servers([2, 2], None);
    let (away, witness) = (links_of(&machines, SECOND), machines[WITNESS][0]);
    cut(&mut cluster, &away);
    write(&mut cluster, &[0, 1, witness], OBJECTS);
    cluster.pass_ms(MINUTE_MS);
    assert!(lie_on(&cluster, &machines, OBJECTS, &[FIRST, WITNESS]));
    assert!(!can_lose_host(&cluster, 0));
    must_read(&mut cluster, 0, OBJECTS);

    mend(&mut cluster, &away);
    must_come_to_lie_on(&mut cluster, &machines, OBJECTS, &[FIRST, SECOND]);
    must_regain_budget(&mut cluster, 0);
}

#[test]
fn servers_that_reach_only_the_witness_both_write_and_read_each_others_objects() {
    let (mut cluster, machines) = servers([2, 2], None);
    let (first, second) = (&machines[FIRST], &machines[SECOND]);
    cut(&mut cluster, &links(first, second));
    write(&mut cluster, first, 0..8);
    write(&mut cluster, second, 8..16);
    must_read(&mut cluster, second[0], 0..8);
    must_read(&mut cluster, first[0], 8..16);

    // The witness passes the chunks on, so the cut does not fill it.
    must_come_to_lie_on(&mut cluster, &machines, OBJECTS, &[FIRST, SECOND]);
    must_read(&mut cluster, first[1], OBJECTS);
    must_read(&mut cluster, second[1], OBJECTS);
}

#[test]
fn one_conditional_write_wins_whichever_machine_is_cut_off() {
    for gone in 0..3 {
        let (mut cluster, machines) = servers([3, 1], None);
        cut(&mut cluster, &links_of(&machines, gone));
        cluster.pass_ms(10_000);
        // Without a latency, each round would end before the next one begins.
        cluster.latency_us = |_, _| 500;
        for (machine, disks) in machines.iter().enumerate() {
            let create = Put {
                condition: Some(Box::new(WriteCondition::absent())),
                ..sloppy_value(HOSTS[machine], 2)
            };
            cluster.begin(1 + machine as u128, disks[0], Request::Put(create));
        }
        cluster.pass_ms(15_000);
        let answers = cluster.answers();
        let has_won = |answer: &&Answer| matches!(answer, Answer::Put(_));
        let is_unmet = |answer: &&Answer| match answer {
            Answer::WriteFailed(error) => matches!(error.fault, WriteFault::Unmet(_)),
            _ => false,
        };
        let counts = [
            answers.iter().filter(has_won).count(),
            answers.iter().filter(is_unmet).count(),
        ];
        assert_eq!((answers.len(), counts), (3, [1, 1]), "without {gone}: {answers:?}");

        mend(&mut cluster, &links_of(&machines, gone));
        cluster.pass_ms(10_000);
        let etags = read(&mut cluster, machines[gone][0], 3);
        assert!(etags.len() == 1 && etags[0] != HOSTS[gone], "without {gone}: {etags:?}");
    }
}

#[test]
fn six_disks_do_not_outvote_one_disk_and_the_witness() {
    let (mut cluster, machines) = servers([6, 1], None);
    cut(&mut cluster, &links_of(&machines, FIRST));
    cluster.pass_ms(30_000);
    let (id, small) = (BucketId(6), machines[SECOND][0]);
    let entry = RegistryEntry::Bucket(bucket("another", BucketSettings { id, ..settings(2) }));
    let create = RegistryRow::default().replace(system_settings(cluster.nodes.len()), &entry);
    for at in machines[FIRST].iter().copied() {
        assert_eq!(cluster.change(at, wait_minutes(5)), Err(LayoutRefusal::NoMajority));
        let answer = cluster.ask_as(1 + at as u128, at, Request::Put(create.clone()));
        assert!(matches!(answer, Answer::WriteFailed(_)), "{answer:?}");
    }
    must_put(&mut cluster, 10, small, create);
    cluster.change(small, wait_minutes(5)).expect("two machines vote");
}

#[test]
fn an_isolated_server_with_most_of_the_disks_serves_nothing_stale() {
    let (mut cluster, machines) = servers([6, 1], None);
    must_put(&mut cluster, 1, 0, sloppy_value("old", 3));
    cluster.pass_ms(20_000);
    cut(&mut cluster, &links_of(&machines, FIRST));
    must_put(&mut cluster, 2, machines[SECOND][0], sloppy_value("new", 2));
    let list = Request::List(List {
        settings: settings(2),
        prefix: String::new(),
        delimiter: String::new(),
        after: String::new(),
        count_max: 10,
        what: Listed::default(),
        scope: Default::default(),
    });
    // The server must refuse both before and after gossip has noticed the cut.
    for wait_ms in [0, MINUTE_MS] {
        cluster.pass_ms(wait_ms);
        for at in machines[FIRST].iter().copied() {
            for request in [get("k"), list.clone()] {
                let answer = cluster.ask(at, request);
                assert!(matches!(answer, Answer::ReadFailed(_)), "n{at}: {answer:?}");
            }
        }
    }
    assert_eq!(read(&mut cluster, machines[WITNESS][0], 2), ["new"]);
}

#[test]
fn a_dead_disk_gets_its_stand_in_on_its_own_server() {
    let (mut cluster, machines) = servers([2, 2], None);
    let has_dead_home = |object: &u128| Placement::of_chunk(&cluster.layout, chunk_of(*object), 3).is_home(node_at(0));
    assert_ne!(OBJECTS.filter(has_dead_home).count(), 0);
    cluster.isolate(0);
    write(&mut cluster, &[1, 2, machines[WITNESS][0]], OBJECTS);
    assert!(lie_on(&cluster, &machines, OBJECTS, &[FIRST, SECOND]));
    assert_eq!(cluster.nodes[0].1.pieces().count(), 0);

    let holds_strays = |cluster: &SmallCluster| cluster.nodes[1].1.rows(Space::Strays).next().is_some();
    assert!(holds_strays(&cluster));
    (1..cluster.nodes.len()).for_each(|other| cluster.join(0, other));
    assert!(happens(&mut cluster, 5 * MINUTE_MS, |cluster| !holds_strays(cluster)));
    assert!(lie_on(&cluster, &machines, OBJECTS, &[FIRST, SECOND]));
    assert_ne!(cluster.nodes[0].1.pieces().count(), 0);
}

#[test]
fn a_full_witness_refuses_large_objects_but_not_small_ones() {
    let setting = |fault| servers([2, 2], fault);
    holds_only_without(Planted::SingleCopyUnaccepted, setting, |cluster, machines| {
        let witness = machines[WITNESS][0];
        cluster.nodes[witness].1.set_nearly_full(true);
        write(cluster, &[0, witness], 0..4);
        cut(cluster, &links_of(&machines, SECOND));
        must_put(cluster, 1, 0, sloppy_value("small", 2));
        assert!(stored(cluster, witness, "k").is_some());
        let mut attempts = [0, 1, witness].into_iter().zip(4..);
        attempts.all(|(at, object)| matches!(write_chunk(cluster, at, object), Answer::WriteFailed(_)))
    });
}

#[test]
fn the_checkers_notice_a_single_copy_that_nobody_has_accepted() {
    must_be_caught(Planted::SingleCopyUnaccepted);
}

#[test]
fn accepted_single_copies_spend_the_budget_until_the_second_copies_exist() {
    let (mut cluster, machines) = servers([2, 2], None);
    let (away, witness) = (links_of(&machines, SECOND), machines[WITNESS][0]);
    let accept = [AcceptSingleCopies(
        machines[SECOND].iter().copied().map(node_at).collect(),
    )];
    let refusal = LayoutRefusal::IsUp(node_at(machines[SECOND][0]));
    assert_eq!(cluster.change(0, edits(&accept)), Err(refusal));

    cluster.nodes[witness].1.set_nearly_full(true);
    cut(&mut cluster, &away);
    assert!(matches!(write_chunk(&mut cluster, 0, 99), Answer::WriteFailed(_)));
    change(&mut cluster, 0, &accept);
    cluster.pass_ms(5_000);
    write(&mut cluster, &[0, 1, witness], OBJECTS);
    assert!(lie_on(&cluster, &machines, OBJECTS, &[FIRST]));
    let hints = machines[FIRST]
        .iter()
        .flat_map(|at| cluster.nodes[*at].1.rows(Space::ChunkHints));
    assert_eq!(hints.count(), OBJECTS.count());

    // The server returns, but cannot store chunks at first.
    cluster.failing_chunks.clone_from(&machines[SECOND]);
    mend(&mut cluster, &away);
    assert!(!happens(&mut cluster, 30_000, |cluster| can_lose_host(cluster, 0)));
    assert!(cluster.nodes[0].0.layout().uncovered_members().is_empty());
    assert!(lie_on(&cluster, &machines, OBJECTS, &[FIRST]));

    cluster.failing_chunks.clear();
    assert!(happens(&mut cluster, 10 * MINUTE_MS, |cluster| can_lose_host(
        cluster, 0
    )));
    assert!(lie_on(&cluster, &machines, OBJECTS, &[FIRST, SECOND]));

    // The acceptance does not outlive the absence.
    cut(&mut cluster, &away);
    assert!(matches!(write_chunk(&mut cluster, 0, 98), Answer::WriteFailed(_)));
}

/// No member knows of the strays that a lost disk held, so only a comparison of the servers finds the missing copies.
#[test]
fn a_wiped_witness_keeps_the_budget_spent_until_the_servers_have_compared() {
    let (mut cluster, machines) = servers([1, 1], None);
    let witness = machines[WITNESS][0];
    cut(&mut cluster, &links_of(&machines, SECOND));
    write(&mut cluster, &[0], OBJECTS);
    assert!(lie_on(&cluster, &machines, OBJECTS, &[FIRST, WITNESS]));

    cluster.loses = |from, to, message| from + to == 1 && matches!(message, Message::Compare { .. });
    cluster.isolate(witness);
    cluster.nodes[witness].1 = MemoryStore::new();
    cluster.start_alone(witness, true);
    mend(&mut cluster, &[(0, 1), (0, witness), (1, witness)]);
    // The budget is only as recent as gossip.
    cluster.pass_ms(10_000);
    assert!(!happens(&mut cluster, 8 * MINUTE_MS, |cluster| can_lose_host(
        cluster, 0
    )));
    assert_eq!(cluster.nodes[witness].0.trust(), Trust::Sound);
    assert!(lie_on(&cluster, &machines, OBJECTS, &[FIRST]));

    cluster.loses = |_, _, _| false;
    assert!(happens(&mut cluster, 10 * MINUTE_MS, |cluster| can_lose_host(
        cluster, 0
    )));
    assert!(lie_on(&cluster, &machines, OBJECTS, &[FIRST, SECOND]));
}

#[test]
fn each_machine_is_destroyed_and_replaced_in_turn() {
    let (mut cluster, mut machines) = servers([2, 1], None);
    write(&mut cluster, &machines.concat(), 0..8);
    for (lost, written) in [(FIRST, 8), (SECOND, 16), (WITNESS, 24)] {
        let (survivor, old) = (machines[(lost + 1) % 3][0], machines[lost].clone());
        machines[lost] = Vec::from_iter(cluster.nodes.len()..cluster.nodes.len() + old.len());
        for _ in &old {
            cluster.add_spare_through(survivor, HOSTS[lost], lost == WITNESS);
        }
        cluster.pass_ms(10_000);
        old.iter().for_each(|at| cluster.isolate(*at));
        cluster.pass_ms(30_000);
        write(&mut cluster, &[survivor], written..written + 8);
        must_read(&mut cluster, survivor, 0..written + 8);

        let pairs = old.iter().zip(&machines[lost]);
        let replacements = Vec::from_iter(pairs.flat_map(|(old, new)| [Remove(node_at(*old)), replace(*old, *new)]));
        change(&mut cluster, survivor, &replacements);
        must_regain_budget(&mut cluster, survivor);
        assert!(lie_on(&cluster, &machines, 0..written + 8, &[FIRST, SECOND]), "{lost}");
    }
    must_read(&mut cluster, machines[WITNESS][0], 0..32);
}

#[test]
fn a_machine_with_a_code_and_five_copies_grows_to_two_servers_and_a_witness() {
    let machines = machines_with([6, 2]);
    let disks = machines[FIRST].iter().map(|at| disk(*at, FIRST));
    let layout = Layout::of_disks(disks.collect(), PARTITION_BITS).with_default_code(Code::new(4, 2).expect("a code"));
    let mut cluster = started(layout.expect("the code fits").with_raised_default(), None);
    write(&mut cluster, &machines[FIRST], OBJECTS);
    assert_eq!(pieces(&cluster, &machines, 0).len(), 6);

    for machine in [SECOND, SECOND, WITNESS] {
        cluster.add_spare_through(0, HOSTS[machine], machine == WITNESS);
    }
    cluster.pass_ms(10_000);
    let new = machines[SECOND].iter().chain(&machines[WITNESS]);
    change(&mut cluster, 0, &Vec::from_iter(new.map(|at| Add(node_at(*at)))));
    for object in 16..32 {
        write(&mut cluster, &[0], object..object + 1);
        must_read(&mut cluster, machines[SECOND][0], object - 16..object - 15);
        cluster.pass_ms(1_000);
    }
    must_regain_budget(&mut cluster, 0);
    let layout = cluster.nodes[0].0.layout();
    assert_eq!((layout.default_n(), layout.codes_in_use().count()), ([3; 2], 0));
    must_come_to_lie_on(&mut cluster, &machines, 0..32, &[FIRST, SECOND]);

    cut(&mut cluster, &links_of(&machines, FIRST));
    cluster.pass_ms(10_000);
    must_read(&mut cluster, machines[SECOND][0], 0..32);
}

#[test]
fn a_promoted_witness_gets_every_chunk_and_a_demoted_one_gives_them_up() {
    let (mut cluster, machines) = servers([2, 2], None);
    let witness = disk(machines[WITNESS][0], WITNESS);
    write(&mut cluster, &machines.concat(), OBJECTS);
    let promoted = Member {
        is_witness: false,
        ..witness.clone()
    };
    for (member, voters_count, holders) in [
        (promoted, 5, &[FIRST, SECOND, WITNESS][..]),
        (witness, 3, &[FIRST, SECOND][..]),
    ] {
        change(&mut cluster, 0, &[Update(member)]);
        must_regain_budget(&mut cluster, 0);
        assert_eq!(cluster.nodes[0].0.layout().voters().count(), voters_count);
        assert!(lie_on(&cluster, &machines, OBJECTS, holders), "{holders:?}");
        must_read(&mut cluster, 0, OBJECTS);
    }
}
