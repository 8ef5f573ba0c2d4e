//! Half of a single machine's disks serve reads, and take over when an operator says so (rules T5, T6).

use std::ops::Range;

use holdfast_core::layout::LayoutEdit::{self, Add, Remove, Replace};
use holdfast_core::layout::{CodeChoice, Layout, LayoutChange, LayoutRefusal, Member, N_RAISED_MAX, have_forked};
use holdfast_core::node::{AutopilotObstacle, Input};
use holdfast_core::registry::{bucket_row_key, system_settings};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::erasure::Code;
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::layout_message::LayoutRequest;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::registry_change::RegistryRow;
use holdfast_core::wire::request::{
    Answer, Get, List, Listed, Put, ReadFault, Request, StateChange, WantedBodies, WriteError, WriteFault,
};
use holdfast_core::wire::round_message::RoundRequest;

use crate::members::{edits, wait_minutes};
use crate::one_key::{acknowledged, etags, place, register_bucket, stored, value};
use crate::planted::holds_only_without;
use crate::small_cluster::{PARTITION_BITS, SmallCluster, key, member, must_hold, node_at, settings};

/// Capped at the number of disks, this is 2 of 2, 3 of 4, and 3 of 5 on six disks.
const WIDE: BucketSettings = BucketSettings {
    n: 5,
    r: 3,
    ..settings(3)
};
const STRICT: BucketSettings = BucketSettings {
    strict: true,
    sloppy: false,
    ..WIDE
};
/// Longer than a restarted disk waits for the others.
const START_MS: u64 = 7_000;

/// A machine whose key `k` has the value `old`.
fn machine(disks: usize, bucket: BucketSettings, fault: Option<Planted>) -> SmallCluster {
    let disk = |id| Member {
        host: "a".into(),
        ..member(id)
    };
    let mut layout = Layout::of_disks((1..=disks as u64).map(disk).collect(), PARTITION_BITS);
    if disks >= 4 {
        let code = Code::new(disks as u8 - 2, 2).expect("a code");
        layout = layout.with_default_code(code).expect("it fits").with_raised_default();
    }
    let mut cluster = SmallCluster::founded(layout, fault, |_| {});
    register_bucket(&mut cluster, "bucket", bucket);
    acknowledged(put(&mut cluster, 0, bucket, "old"));
    cluster.pass_ms(START_MS);
    cluster
}

fn mirror(fault: Option<Planted>) -> (SmallCluster, ()) {
    (machine(2, WIDE, fault), ())
}

fn lose(cluster: &mut SmallCluster, disks: Range<usize>) {
    disks.for_each(|disk| cluster.isolate(disk));
}

/// Starts these disks again, without any other.
fn boot(cluster: &mut SmallCluster, disks: &[usize]) {
    for (at, disk) in disks.iter().enumerate() {
        cluster.restart_alone(*disk);
        disks[..at].iter().for_each(|other| cluster.join(*disk, *other));
    }
    cluster.pass_ms(START_MS);
}

/// An empty disk joins, and never meets the lost ones.
fn swap(cluster: &mut SmallCluster, lost: Range<usize>) {
    let new = cluster.nodes.len();
    for disk in lost.clone() {
        cluster.hold(disk, new);
        cluster.hold(new, disk);
    }
    cluster.add_spare_on("a");
    lose(cluster, lost);
    cluster.pass_ms(30_000);
}

fn take_over() -> LayoutChange {
    LayoutChange {
        force: Some(7),
        ..LayoutChange::default()
    }
}

fn put(cluster: &mut SmallCluster, at: usize, settings: BucketSettings, text: &str) -> Answer {
    let id = text.bytes().fold(0, |id, byte| id << 8 | u128::from(byte));
    cluster.ask_as(
        id,
        at,
        Request::Put(Put {
            settings,
            ..value(text)
        }),
    )
}

fn get_of(settings: BucketSettings) -> Get {
    Get {
        settings,
        key: key("k"),
        r: None,
        bodies: WantedBodies::All,
        version: None,
    }
}

/// The values of `k`. `None`: the get is refused, which must not take until its deadline.
#[track_caller]
fn get(cluster: &mut SmallCluster, at: usize, settings: BucketSettings) -> Option<String> {
    match cluster.ask(at, Request::Get(get_of(settings))) {
        Answer::Got(got) => Some(etags(&got.record).join(" ")),
        Answer::ReadFailed(ReadFault::Unavailable { .. }) => None,
        other => panic!("{other:?}"),
    }
}

fn is_read_only(answer: &Answer) -> bool {
    matches!(
        answer,
        Answer::WriteFailed(WriteError {
            state: StateChange::Unchanged,
            fault: WriteFault::ReadOnly { .. }
        })
    )
}

fn reads_registry(cluster: &mut SmallCluster, at: usize) -> bool {
    let get = RegistryRow::get(system_settings(cluster.nodes.len()), bucket_row_key("bucket"));
    matches!(cluster.ask(at, Request::Get(get)), Answer::Got(got) if got.record.visible().is_some())
}

#[track_caller]
fn assert_serves_reads(cluster: &mut SmallCluster, at: usize, text: &str) {
    assert_eq!(get(cluster, at, WIDE).as_deref(), Some(text));
    assert!(reads_registry(cluster, at));
    let list = List {
        settings: WIDE,
        prefix: String::new(),
        delimiter: String::new(),
        after: String::new(),
        count_max: 10,
        what: Listed::Objects,
        scope: Default::default(),
    };
    let page = cluster.ask(at, Request::List(list.clone()));
    assert!(matches!(page, Answer::Page(page) if page.entries.len() == 1));
    let page = cluster.ask(at, Request::WholeList(list));
    assert!(matches!(page, Answer::WholePage(page, gap) if page.entries.len() == 1 && gap.is_empty()));
    let got = cluster.ask(at, Request::WholeGet(get_of(WIDE)));
    assert!(matches!(got, Answer::WholeGot(got, gap) if etags(&got.record) == [text] && gap.is_empty()));
}

#[test]
fn a_half_serves_reads_and_refuses_writes_until_the_other_half_returns() {
    for half in [1, 2] {
        let (cluster, disks) = (&mut machine(2 * half, WIDE, None), Vec::from_iter(0..half));
        lose(cluster, half..2 * half);
        for trust in [Trust::Sound, Trust::Unconfirmed] {
            cluster.pass_ms(500);
            for at in 0..half {
                assert!(is_read_only(&put(cluster, at, WIDE, "refused")));
                assert_serves_reads(cluster, at, "old");
                assert_eq!(get(cluster, at, WIDE.on_all_homes()), None);
                assert_eq!(get(cluster, at, STRICT).is_some(), trust == Trust::Sound);
                assert_eq!(cluster.nodes[at].0.trust(), trust);
            }
            boot(cluster, &disks);
        }
        (half..2 * half).for_each(|disk| cluster.restart(disk));
        cluster.pass_ms(START_MS);
        assert_eq!(cluster.nodes[0].0.half(), None);
        acknowledged(put(cluster, 0, WIDE, "new"));
    }
}

#[test]
fn a_write_that_only_one_disk_of_the_half_has_is_read_through_both() {
    let cluster = &mut machine(4, WIDE, None);
    cluster.isolate(0);
    acknowledged(put(cluster, 1, WIDE, "new"));
    boot(cluster, &[0]);
    assert_eq!(get(cluster, 0, WIDE), None, "one of four is no half");
    boot(cluster, &[1, 0]);
    (0..2).for_each(|at| assert_serves_reads(cluster, at, "new"));
    let unrepaired = stored(cluster, 0, "k").expect("a record");
    assert_eq!(etags(&unrepaired), ["old"], "an unconfirmed disk repairs nothing");
}

#[test]
fn each_half_has_all_acknowledged_writes() {
    holds_only_without(Planted::HalfWrites, mirror, |cluster, ()| {
        lose(cluster, 1..2);
        let is_acknowledged = matches!(put(cluster, 0, WIDE, "new"), Answer::Put(_));
        boot(cluster, &[1]);
        get(cluster, 1, WIDE).as_deref() == Some(if is_acknowledged { "new" } else { "old" })
    });
}

#[test]
fn a_half_does_not_answer_for_a_key_that_the_other_half_may_have_committed() {
    must_hold((machine(4, STRICT, None), ()), |cluster, ()| {
        let homes = cluster.layout.new_homes(place("k").partition, 4);
        let [a, b, c, d] = [0, 1, 2, 3].map(|rank| homes[rank].0 as usize - 1);
        // The commit reaches only a and b, and d never sees the proposal.
        cluster.delay(move |_, to, message| match message {
            Message::Round { ask, .. } => to == d || to == c && matches!(**ask, RoundRequest::Commit(..)),
            other => matches!(other, Message::Write(_)),
        });
        cluster.begin(
            1,
            a,
            Request::Put(Put {
                settings: STRICT,
                ..value("new")
            }),
        );
        cluster.pass_ms(10);
        cluster.part(a, c);
        cluster.answers();
        assert_eq!(get(cluster, a, STRICT).as_deref(), Some("new"));
        cluster.isolate(a);
        cluster.isolate(b);
        cluster.pass_ms(15_000);
        cluster.answers();
        assert!(reads_registry(cluster, d));
        [c, d].map(|at| get(cluster, at, STRICT)) == [None, None]
    });
}

#[test]
fn half_of_two_machines_serves_nothing() {
    let layout = Layout::of_disks(vec![member(1), member(2)], PARTITION_BITS);
    let cluster = &mut SmallCluster::founded(layout, None, |_| {});
    boot(cluster, &[0]);
    assert_eq!(get(cluster, 0, WIDE), None);
    assert_eq!(cluster.change(0, take_over()), Err(LayoutRefusal::NoMajority));
}

#[test]
fn a_half_with_an_empty_or_old_disk_serves_nothing() {
    for is_empty in [true, false] {
        let cluster = &mut machine(4, WIDE, None);
        let snapshot = cluster.nodes[1].1.clone();
        for _ in 0..2 {
            cluster.restart(1);
            cluster.pass_ms(START_MS);
        }
        cluster.nodes[1].1 = if is_empty {
            holdfast_store::MemoryStore::new()
        } else {
            snapshot
        };
        boot(cluster, &[1, 0]);
        assert_eq!([0, 1].map(|at| get(cluster, at, WIDE)), [None, None]);
        assert_eq!(cluster.change(0, take_over()), Err(LayoutRefusal::NoMajority));
    }
}

#[test]
fn a_half_that_has_accepted_another_layout_serves_nothing() {
    let cluster = &mut machine(2, WIDE, None);
    cluster.loses =
        |_, _, message| matches!(message, Message::Layout { ask, .. } if matches!(**ask, LayoutRequest::Adopt(_)));
    cluster.feed(1, Input::ChangeLayout(ClientToken(1), wait_minutes(5)));
    assert!(cluster.nodes[1].0.layout().epoch() > cluster.nodes[0].0.layout().epoch());
    boot(cluster, &[0]);
    assert_eq!(get(cluster, 0, WIDE), None);
}

#[test]
fn three_of_six_read_with_three_homes_and_take_over_only_by_giving_up() {
    for (ranks, expected) in [([0, 1, 2], Some("old")), ([0, 1, 5], None)] {
        let cluster = &mut machine(6, WIDE, None);
        let list = Vec::from_iter(cluster.layout.preference_list(place("k").partition));
        let disks @ [at, ..] = ranks.map(|rank| list[rank].0 as usize - 1);
        boot(cluster, &disks);
        assert!(reads_registry(cluster, at));
        assert_eq!(get(cluster, at, WIDE).as_deref(), expected);
        let whole = cluster.ask(at, Request::WholeGet(get_of(WIDE)));
        assert!(matches!(whole, Answer::WholeGot(got, gap) if etags(&got.record) == ["old"] && !gap.is_empty()));
        acknowledged(put(cluster, at, WIDE, "new"));
        assert!(matches!(
            cluster.change(at, take_over()),
            Err(LayoutRefusal::WouldLoseData(_))
        ));
        cluster
            .change(
                at,
                LayoutChange {
                    gives_up: true,
                    ..take_over()
                },
            )
            .expect("takes over");
    }
}

#[test]
fn after_a_take_over_writes_resume_only_with_the_full_w() {
    for half in [1, 2] {
        let (cluster, lost) = (&mut machine(2 * half, WIDE, None), half..2 * half);
        assert_eq!(cluster.change(0, take_over()), Err(LayoutRefusal::HasMajority));
        boot(cluster, &Vec::from_iter(0..half));
        cluster.change(0, take_over()).expect("takes over");
        boot(cluster, &Vec::from_iter(0..half));
        assert!(cluster.change(0, edits(&[Remove(node_at(half))])).is_err());
        for _ in lost.clone() {
            assert!(is_read_only(&put(cluster, 0, WIDE, "refused")));
            assert_serves_reads(cluster, 0, "old");
            swap(cluster, lost.clone());
        }
        let layout = cluster.nodes[0].0.layout();
        assert!(!layout.is_joint() && !layout.is_moving_chunks());
        assert_eq!([layout.members().len(), layout.voters().count()], [2 * half; 2]);
        acknowledged(put(cluster, 0, WIDE, "new"));
        boot(cluster, &Vec::from_iter(2 * half..3 * half));
        assert_serves_reads(cluster, 2 * half, "new");
    }
}

/// Keeps a joint layout from settling.
fn stall_filling(cluster: &mut SmallCluster) {
    cluster.loses =
        |_, _, message| matches!(message, Message::Layout { ask, .. } if matches!(**ask, LayoutRequest::Digests(..)));
}

fn replacement(old: usize, new: usize) -> LayoutChange {
    let (old, new) = (node_at(old), node_at(new));
    edits(&[Remove(old), Replace { old, new }])
}

/// The layout is at rest, and the new disks alone have the value of `k`.
#[track_caller]
fn assert_rebuilt(cluster: &mut SmallCluster, new_disks: &[usize], text: &str) {
    let layout = cluster.nodes[0].0.layout();
    assert!(!layout.is_joint() && !layout.is_moving_chunks());
    boot(cluster, new_disks);
    assert_serves_reads(cluster, new_disks[0], text);
}

/// Two of four disks served nothing in a joint layout, and could go on only by giving up.
#[test]
fn a_second_disk_that_dies_during_a_replacement_leaves_a_half() {
    let cluster = &mut machine(4, WIDE, None);
    lose(cluster, 3..4);
    swap(cluster, 3..4);
    stall_filling(cluster);
    cluster.change(0, replacement(3, 4)).expect("replaces");
    acknowledged(put(cluster, 0, WIDE, "new"));
    lose(cluster, 2..3);
    for _ in 0..2 {
        cluster.pass_ms(500);
        for at in [0, 1, 4] {
            assert!(cluster.nodes[at].0.layout().is_joint());
            assert!(is_read_only(&put(cluster, at, WIDE, "refused")));
            assert_serves_reads(cluster, at, "new");
        }
        boot(cluster, &[0, 1, 4]);
    }
    cluster.change(0, take_over()).expect("takes over");
    cluster.loses = |_, _, _| false;
    cluster.pass_ms(START_MS);
    swap(cluster, 2..4);
    assert_rebuilt(cluster, &[4, 5], "new");
}

#[test]
fn while_a_mirror_is_rebuilt_only_its_old_disk_reads_alone() {
    let cluster = &mut machine(2, WIDE, None);
    lose(cluster, 1..2);
    cluster.change(0, take_over()).expect("takes over");
    stall_filling(cluster);
    swap(cluster, 1..2);
    assert!(cluster.nodes[0].0.layout().is_joint());
    lose(cluster, 2..3);
    for _ in 0..2 {
        cluster.pass_ms(500);
        assert!(is_read_only(&put(cluster, 0, WIDE, "refused")));
        assert_eq!(get(cluster, 0, WIDE).as_deref(), Some("old"));
        assert!(reads_registry(cluster, 0));
        assert_eq!(get(cluster, 2, WIDE), None);
        boot(cluster, &[0]);
    }
    cluster.loses = |_, _, _| false;
    swap(cluster, 1..3);
    cluster.change(0, replacement(2, 3)).expect("replaces");
    cluster.pass_ms(30_000);
    assert_rebuilt(cluster, &[3], "old");
}

/// The first disk of a mirror accepts a change, and is cut off before it learns that the change was chosen.
fn interrupt_vote(cluster: &mut SmallCluster, change: LayoutChange) {
    cluster.loses =
        |_, _, message| matches!(message, Message::Layout { ask, .. } if matches!(**ask, LayoutRequest::Adopt(_)));
    cluster.change(1, change).expect("is chosen");
    assert!(cluster.nodes[1].0.layout().epoch() > cluster.nodes[0].0.layout().epoch());
    cluster.isolate(0);
    cluster.loses = |_, _, _| false;
    cluster.pass_ms(500);
}

#[test]
fn a_running_half_reads_and_takes_over_after_an_interrupted_vote() {
    let cluster = &mut machine(2, WIDE, None);
    interrupt_vote(cluster, wait_minutes(5));
    assert_serves_reads(cluster, 0, "old");
    cluster.change(0, take_over()).expect("takes over");
    swap(cluster, 1..2);
    assert_rebuilt(cluster, &[2], "old");
}

#[test]
fn a_half_whose_vote_has_added_an_absent_disk_goes_on_only_by_a_forced_removal() {
    let cluster = &mut machine(2, WIDE, None);
    swap(cluster, 0..0);
    interrupt_vote(cluster, edits(&[Add(node_at(2))]));
    assert_eq!(cluster.change(0, take_over()), Err(LayoutRefusal::NoMajority));
    boot(cluster, &[0]);
    let removal = LayoutChange {
        edits: vec![Remove(node_at(1))],
        ..take_over()
    };
    cluster.change(0, removal).expect("removes");
    cluster.pass_ms(START_MS);
    assert_eq!(get(cluster, 0, WIDE).as_deref(), Some("old"));
    acknowledged(put(cluster, 0, WIDE, "new"));
}

#[test]
fn with_six_copies_either_half_of_six_disks_reads_and_takes_over() {
    let bucket = settings(2);
    let cluster = &mut machine(6, bucket, None);
    let six_copies = edits(&[LayoutEdit::default_copies(N_RAISED_MAX)]);
    let refusal = cluster.change(0, six_copies.clone());
    assert!(
        matches!(refusal, Err(LayoutRefusal::CodeMisfit { .. })),
        "W=4 needs three parity fragments"
    );
    let choice = CodeChoice::from(Code::new(3, 3));
    for change in [edits(&[LayoutEdit::Code { bucket: None, choice }]), six_copies] {
        cluster.change(0, change).expect("changes");
        cluster.pass_ms(60_000);
    }
    assert_eq!(cluster.nodes[0].0.layout().chunk_copies(bucket.copies()).n, 4);
    for disks @ [at, ..] in [[3, 4, 5], [0, 1, 2]] {
        boot(cluster, &disks);
        assert_eq!(get(cluster, at, bucket).as_deref(), Some("old"));
        assert!(is_read_only(&put(cluster, at, bucket, "refused")));
    }
    cluster.change(0, take_over()).expect("takes over");
}

#[test]
fn a_take_over_reports_a_new_disk_that_is_too_small() {
    let capacity_bytes = 2 * member(3).capacity_bytes;
    let disk = |id| Member {
        host: "a".into(),
        capacity_bytes,
        ..member(id)
    };
    let cluster = &mut SmallCluster::founded(Layout::of_disks(vec![disk(1), disk(2)], PARTITION_BITS), None, |_| {});
    cluster.pass_ms(START_MS);
    cluster.nodes[0].0.set_stored_bytes(capacity_bytes);
    lose(cluster, 1..2);
    cluster.change(0, take_over()).expect("takes over");
    swap(cluster, 1..2);
    let obstacle = |cluster: &SmallCluster| cluster.nodes[0].0.move_progress().1.autopilot_blocked;
    assert!(matches!(obstacle(cluster), Some((_, AutopilotObstacle::NoRoom { member, .. })) if member == node_at(2)));
    cluster.nodes[0].0.set_stored_bytes(0);
    cluster.pass_ms(30_000);
    assert!(obstacle(cluster).is_none() && cluster.nodes[0].0.layout().is_serving(node_at(2)));
}

#[test]
fn a_disk_that_returns_before_it_is_replaced_gets_its_vote_back() {
    let cluster = &mut machine(2, WIDE, None);
    lose(cluster, 1..2);
    cluster.change(0, take_over()).expect("takes over");
    cluster.restart(1);
    cluster.pass_ms(START_MS);
    assert_eq!(cluster.nodes[1].0.layout().voters().count(), 2);
    acknowledged(put(cluster, 1, WIDE, "new"));
}

#[test]
fn two_take_overs_by_the_same_half_at_once_are_no_fork() {
    let cluster = &mut machine(4, WIDE, None);
    boot(cluster, &[0, 1]);
    cluster.delay(|_, _, _| true);
    for at in 0..2 {
        let change = LayoutChange {
            force: Some(at as u16),
            ..take_over()
        };
        cluster.change(at, change).expect("takes over");
    }
    cluster.end_delays();
    cluster.pass_ms(START_MS);
    assert_eq!(cluster.nodes[0].0.layout(), cluster.nodes[1].0.layout());
    assert_serves_reads(cluster, 0, "old");
}

#[test]
fn two_halves_that_have_both_taken_over_keep_their_histories() {
    must_hold(mirror(None), |cluster, ()| {
        lose(cluster, 1..2);
        for at in 0..2 {
            cluster.change(at, take_over()).expect("takes over");
        }
        swap(cluster, 1..2);
        acknowledged(put(cluster, 0, WIDE, "new"));
        let eras = |cluster: &SmallCluster| [0, 1].map(|at| cluster.nodes[at].0.layout().eras());
        let before = eras(cluster);
        assert!(have_forked(&before[0], &before[1]));
        cluster.join(0, 1);
        cluster.pass_ms(START_MS);
        eras(cluster) == before && get(cluster, 0, WIDE).as_deref() == Some("new")
    });
}
