//! One node's disk does not answer (rules Q2, Q5). Requests go to other members, and what waited for the
//! disk does no harm when it answers at last.

use holdfast_core::node::Input;
use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::ids::RequestId;
use holdfast_core::types::place::Place;
use holdfast_core::wire::effect::{ClientToken, Effect};
use holdfast_core::wire::request::{
    Answer, ClientRequest, Get, List, Listed, Request, StateChange, WantedBodies, WriteError,
};
use holdfast_sim::world::RecordingDisk;
use holdfast_store::LoadedRows;

use crate::hosts::write_chunk;
use crate::outdated_homes::five_nodes;
use crate::small_cluster::{PARTITION_BITS, SmallCluster, key, must_hold, put, settings};

fn get() -> Request {
    Request::Get(Get {
        settings: settings(2),
        key: key("k"),
        r: None,
        bodies: WantedBodies::Newest,
        version: None,
    })
}

/// Four nodes that hold one object, the first home of its key, whose reads hang, and the node that is no home.
fn with_hanging_home() -> (SmallCluster, usize, usize) {
    let mut cluster = SmallCluster::new(4);
    assert!(matches!(
        cluster.ask_as(1, 0, put(settings(3), key("k"))),
        Answer::Put(_)
    ));
    let place = Place::of_object(&settings(2), &key("k"), PARTITION_BITS);
    let homes: Vec<usize> = cluster
        .layout
        .homes(place.partition, 3)
        .map(|home| home.0 as usize - 1)
        .collect();
    cluster.hang_reads(homes[0]);
    let other = (0..4).find(|at| !homes.contains(at)).expect("one node is no home");
    (cluster, homes[0], other)
}

/// The answer to a request, and how long it took in milliseconds.
fn timed(cluster: &mut SmallCluster, id: u128, at: usize, what: Request) -> (Answer, u64) {
    let began_ms = cluster.passed_ms();
    (cluster.ask_as(id, at, what), cluster.passed_ms() - began_ms)
}

#[test]
fn a_get_and_a_listing_ask_other_homes_when_the_own_disk_hangs() {
    let get_after = |started_ms, took_ms_max| {
        let (mut cluster, hanging, _) = with_hanging_home();
        cluster.pass_ms(started_ms);
        let (answer, took_ms) = timed(&mut cluster, 2, hanging, get());
        assert!(
            matches!(&answer, Answer::Got(got) if got.bodies.len() == 1),
            "{answer:?}"
        );
        assert!(took_ms < took_ms_max, "{took_ms} ms");
        (cluster, hanging)
    };
    get_after(3_000, 50);
    // Until gossip reports the stand-in's disk as sound, a read waits for every home (rule Q3).
    let (mut cluster, hanging) = get_after(0, 2_000);
    let list = List {
        settings: settings(2),
        prefix: String::new(),
        delimiter: String::new(),
        after: String::new(),
        count_max: 10,
        what: Listed::Objects,
        scope: Default::default(),
    };
    let (answer, took_ms) = timed(&mut cluster, 3, hanging, Request::List(list));
    assert!(
        matches!(&answer, Answer::Page(page) if page.entries.len() == 1),
        "{answer:?}"
    );
    assert!(took_ms < 1_000, "{took_ms} ms");
}

#[test]
fn puts_go_to_other_homes_and_the_late_loads_write_nothing() {
    let (mut cluster, hanging, other) = with_hanging_home();
    // The first put finds out that the disk hangs.
    for (id, at, took_ms_max) in [(2, hanging, 1_500), (3, hanging, 400), (4, other, 400)] {
        let (answer, took_ms) = timed(&mut cluster, id, at, put(settings(2), key("k")));
        assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
        assert!(took_ms <= took_ms_max, "put {id} took {took_ms} ms");
    }
    cluster.release_reads();
    cluster.pass_ms(5_000);
    let Answer::Got(got) = cluster.ask(hanging, get()) else {
        panic!("the key cannot be read");
    };
    let requests: Vec<RequestId> = got.record.siblings().iter().map(|sibling| sibling.request).collect();
    assert_eq!(requests, [RequestId(4)]);
}

#[test]
fn a_put_that_timed_out_while_it_waited_for_its_rows_never_happens() {
    let mut cluster = SmallCluster::new(1);
    cluster.hang_reads(0);
    let answer = cluster.ask(0, put(settings(1), key("k")));
    let is_unchanged = matches!(
        answer,
        Answer::WriteFailed(WriteError {
            state: StateChange::Unchanged,
            ..
        })
    );
    assert!(is_unchanged, "{answer:?}");
    cluster.release_reads();
    let answer = cluster.ask(0, get());
    assert!(
        matches!(&answer, Answer::Got(got) if got.record.siblings().is_empty()),
        "{answer:?}"
    );
}

/// The stand-in still gossiped, so the write waited for it until its deadline, although another member was idle.
#[test]
fn a_stand_in_whose_disk_hangs_is_replaced() {
    for write in [write_chunk(3), put(settings(3), key("k"))] {
        must_hold(five_nodes(None), |cluster, [a, _, c, d, _]| {
            cluster.isolate(c);
            cluster.stall_disk(d);
            matches!(cluster.ask(a, write.clone()), Answer::ChunkWritten | Answer::Put(_))
        });
    }
}

#[test]
fn a_slow_stand_in_counts_if_it_answers_before_its_replacement() {
    for write in [write_chunk(3), put(settings(3), key("k"))] {
        let (mut cluster, [a, _, c, d, e]) = five_nodes(None);
        cluster.isolate(c);
        cluster.stall_disk(d);
        cluster.hold(a, e);
        cluster.begin(1, a, write);
        cluster.pass_ms(4_000);
        assert!(cluster.answers().is_empty() && !cluster.copy_held(a, e).is_empty());
        cluster.resume_disk();
        assert!(matches!(cluster.answers()[..], [Answer::ChunkWritten | Answer::Put(_)]));
    }
}

/// A sweep fell due while a get waited for the versions of its key. All scans compared as equal, so the sweep took that
/// load for its own, and read the headers of chunks from the disk under the core's lock.
#[test]
fn a_sweep_does_not_take_the_load_of_a_get_for_its_own() {
    must_hold((SmallCluster::with_fault(1, None), ()), |cluster, ()| {
        let mut what = get();
        if let Request::Get(get) = &mut what {
            get.settings.versioning = Versioning::Enabled;
        }
        cluster.ask(0, what.clone());
        let sweep_us = cluster.nodes[0].0.next_sweep_us().expect("a sweep is planned");
        cluster.pass_ms(sweep_us / 1_000 - cluster.passed_ms() - 2);
        let (mut now, mut disk, mut effects) = (cluster.now_at(0), RecordingDisk::default(), Vec::new());
        let (node, store) = &mut cluster.nodes[0];
        disk.store = store.clone();
        let request = ClientRequest {
            request: RequestId(1),
            deadline_ms: 10_000,
            what,
        };
        now.mono_us = sweep_us - 1;
        node.handle(now, Input::Client(ClientToken(1), request), &mut disk, &mut effects);
        let Some(Effect::Load(token, load)) = effects.iter().find(|effect| matches!(effect, Effect::Load(..))) else {
            panic!("the get loads nothing");
        };
        now.mono_us = sweep_us;
        disk.reads.begin_step(LoadedRows::read(store, load));
        node.handle(now, Input::Loaded(*token, Ok(())), &mut disk, &mut Vec::new());
        disk.reads.end_step().is_none()
    });
}
