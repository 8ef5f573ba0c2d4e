//! Background work grows with what has changed, and not with what is stored (rules A1, C6, D10).
//!
//! A day is compressed here, because every simulated second costs gossip. It still has one sweep.

use bytes::Bytes;
use holdfast_core::config::{NodeConfig, SCRUB_EVERY_MS};
use holdfast_core::layout::{Layout, Member};
use holdfast_core::node::Input;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::{ChunkId, PartId};
use holdfast_core::types::storage::{Batch, Space, Storage};
use holdfast_core::wire::effect::Effect;
use holdfast_core::wire::request::{Answer, Put, PutValue, Request, WriteChunk};

use crate::one_key::{must_put, register_bucket, value};
use crate::small_cluster::{BEGINNING_MS, SmallCluster, chunked_value, key, member, must_hold, settings};
use crate::work::Work;

const DAY_MS: u64 = 72_000;
const SETTINGS: BucketSettings = BucketSettings {
    shards: 16,
    ..settings(2)
};

const fn short_days(config: &mut NodeConfig) {
    (config.message_life_ms, config.dead_wait_ms) = (3_000, DAY_MS / 24);
    (config.compare_every_ms, config.scrub_every_ms) = (1_000, 1_000 * DAY_MS);
    config.block_bytes = 8;
}

/// Writes the only chunk of a part. Its commit deadline has passed already.
fn write_chunk(cluster: &mut SmallCluster, part: u128) {
    write_chunk_at(cluster, part, 0);
}

fn write_chunk_at(cluster: &mut SmallCluster, part: u128, index: u32) {
    let write = WriteChunk {
        settings: SETTINGS,
        owner: key(&format!("large/{part}")),
        id: ChunkId {
            part: PartId(part),
            index,
        },
        commit_deadline_ms: BEGINNING_MS + part as u64,
        body: Bytes::from_static(&[7; 64]),
    };
    assert_eq!(cluster.ask(0, Request::WriteChunk(write)), Answer::ChunkWritten);
}

fn put(cluster: &mut SmallCluster, id: u128, name: &str, new: PutValue) {
    must_put(
        cluster,
        1_000 + id,
        0,
        Put {
            settings: SETTINGS,
            key: key(name),
            value: new,
            ..value("")
        },
    );
}

fn put_small_and_large(cluster: &mut SmallCluster, part: u128) {
    let mut large = chunked_value();
    if let PutValue::Object {
        body: StoredBody::Chunked { manifest, .. },
        ..
    } = &mut large
    {
        manifest.parts[0].id = PartId(part);
    }
    write_chunk(cluster, part);
    put(cluster, 2 * part, &format!("large/{part}"), large);
    put(cluster, 2 * part + 1, &format!("small/{part}"), value("small").value);
}

/// Whether sweeps ask again about the chunks that they have found in an object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Recheck {
    Monthly,
    /// Nodes never find the record of their last recheck, so none falls due.
    Never,
}

/// A cluster with so many small objects and as many large ones, all of which have been swept. Its next sweep is half a
/// day away.
fn swept(layout: Layout, recheck: Recheck, configure: fn(&mut NodeConfig), objects: u64) -> SmallCluster {
    let mut cluster = SmallCluster::founded(layout, None, configure);
    if recheck == Recheck::Never {
        cluster.hidden_meta_keys = &[b"rechecked-day", b"rechecked-disks"];
    }
    register_bucket(&mut cluster, "bucket", SETTINGS);
    cluster.pass_ms(DAY_MS / 2);
    (0..objects).for_each(|part| put_small_and_large(&mut cluster, part.into()));
    cluster.pass_ms(DAY_MS);
    cluster
}

/// One machine with six disks, 4+2, five copies of records and 64 partitions.
fn coded_disks() -> Layout {
    let disks = (1..=6).map(|id| Member {
        host: "h".into(),
        ..member(id)
    });
    let layout = Layout::of_disks(disks.collect(), 6).with_default_code(Code::new(4, 2).expect("a code"));
    layout.expect("the code fits").with_raised_default()
}

fn three_nodes(recheck: Recheck) -> (SmallCluster, ()) {
    (
        swept(Layout::new((1..=3).map(member).collect(), 4), recheck, short_days, 100),
        (),
    )
}

fn holders(cluster: &SmallCluster, part: u128) -> usize {
    let pieces = cluster.nodes.iter().flat_map(|(_, store)| store.pieces());
    pieces.filter(|piece| piece.header.id.part == PartId(part)).count()
}

const fn reads(work: Work) -> u64 {
    work.rows + work.entries
}

#[test]
#[ignore = "a measurement"]
fn hard_disk_figure_of_an_idle_day() {
    let every_minute: fn(&mut NodeConfig) = |config| {
        short_days(config);
        config.compare_every_ms = DAY_MS / 1_440;
    };
    let days =
        |recheck| [200, 2_000].map(|objects| swept(coded_disks(), recheck, every_minute, objects).work_in_ms(DAY_MS));
    let [[few, many], bare] = [Recheck::Monthly, Recheck::Never].map(days);
    let bare_reads = bare.map(reads);
    let figures = [
        (
            "questions about each untouched large object",
            many.questions as f64 / 2_000.0,
            2.0,
            format!("{} for 2,000", many.questions),
        ),
        (
            "messages at ten times the objects, as a factor",
            many.messages as f64 / few.messages as f64,
            1.01,
            format!("{} and {}", few.messages, many.messages),
        ),
        (
            "more reads at ten times the objects, without the monthly recheck",
            bare_reads[1] as f64 - bare_reads[0] as f64,
            0.0,
            format!("{bare_reads:?}"),
        ),
        (
            "reads for each large object, with the monthly recheck",
            reads(many) as f64 / 2_000.0,
            0.5,
            format!("{:?}", [few, many].map(reads)),
        ),
    ];
    for (what, value, bound, counts) in &figures {
        println!("figure: idle day | {what} | {value:.3} | at most {bound} | {counts}");
    }
    assert!(figures.iter().all(|(_, value, bound, _)| value <= bound));
}

#[test]
fn apart_from_the_recheck_a_day_costs_the_same_among_ten_times_the_objects() {
    let [few, many] = [30, 300].map(|objects| {
        let mut cluster = swept(coded_disks(), Recheck::Never, short_days, objects);
        assert_eq!(holders(&cluster, 0), 6);
        assert_eq!(reads(cluster.work_in_ms(DAY_MS)), 0);
        put_small_and_large(&mut cluster, 1_000);
        cluster.work_in_ms(DAY_MS)
    });
    assert_eq!((reads(few), few.questions), (reads(many), many.questions));
    assert!(
        many.questions > 0 && 100 * many.messages <= 105 * few.messages,
        "{few:?} {many:?}"
    );
}

#[test]
fn a_restart_does_not_repeat_the_questions() {
    must_hold(three_nodes(Recheck::Monthly), |cluster, ()| {
        (0..3).for_each(|at| cluster.restart(at));
        cluster.work_in_ms(DAY_MS).questions < 20
    });
}

#[test]
fn a_piece_that_is_written_after_its_deadline_is_swept_despite_a_restart() {
    must_hold(three_nodes(Recheck::Monthly), |cluster, ()| {
        (200..210).for_each(|part| write_chunk(cluster, part));
        assert_eq!(holders(cluster, 200), 3);
        (0..3).for_each(|at| cluster.restart(at));
        cluster.pass_ms(2 * DAY_MS);
        (200..210).all(|part| holders(cluster, part) == 0)
    });
}

/// The first sweep meets many old chunks of which nothing is left the next day. The holders still collect their own
/// notes then, which costs questions about the old chunks only.
#[test]
fn old_garbage_does_not_make_the_next_sweep_ask_about_younger_chunks() {
    let [with_one, with_many] = [1, 100].map(|younger| {
        let layout = Layout::new((1..=3).map(member).collect(), 0);
        let mut cluster = swept(layout, Recheck::Never, short_days, 0);
        (0..100).for_each(|part| write_chunk(&mut cluster, part));
        (100..100 + younger).for_each(|part| put_small_and_large(&mut cluster, part));
        cluster.pass_ms(DAY_MS * 5 / 4);
        assert_eq!((holders(&cluster, 99), holders(&cluster, 100)), (0, 3));
        [(); 2].map(|()| cluster.work_in_ms(DAY_MS).questions)
    });
    assert_eq!(with_many, [with_one[0], 0]);
    assert!(with_one[0] <= 400, "two further holders ask two homes about each part");
}

/// There are too many chunks to list them for another look.
#[test]
fn a_collector_that_holds_only_the_first_chunk_of_a_part_leaves_the_notes_of_the_second() {
    let layout = Layout::new((1..=4).map(member).collect(), 2);
    let mut cluster = swept(layout, Recheck::Never, short_days, 0);
    for part in 0..200 {
        (0..2).for_each(|index| write_chunk_at(&mut cluster, part, index));
    }
    // The restarted node sweeps first, and the others do while its collection waits at the gate.
    cluster.pass_ms(DAY_MS / 2 - 8_000);
    cluster.restart(3);
    cluster.pass_ms(3 * DAY_MS);
    assert_eq!((0..200).find(|part| holders(&cluster, *part) > 0), None);
}

#[test]
fn a_chunk_is_swept_once_all_its_homes_can_answer() {
    let (mut cluster, ()) = three_nodes(Recheck::Never);
    write_chunk(&mut cluster, 200);
    cluster.isolate(2);
    cluster.pass_ms(DAY_MS);
    (0..3).for_each(|at| cluster.restart(at));
    cluster.pass_ms(2 * DAY_MS);
    assert_eq!((holders(&cluster, 200), holders(&cluster, 0)), (0, 3));
}

#[test]
fn a_swept_chunk_whose_notes_are_lost_goes_within_a_month_or_after_a_lost_disk() {
    let causes: [fn(&mut SmallCluster); 2] = [
        |cluster| (0..4).for_each(|at| cluster.set_clock(at, 30 * DAY_MS as i64)),
        |cluster| cluster.wipe(3, true),
    ];
    let with_spare = || {
        let (mut cluster, ()) = three_nodes(Recheck::Monthly);
        cluster.add_spare();
        cluster.pass_ms(DAY_MS);
        (cluster, ())
    };
    for cause in causes {
        must_hold(with_spare(), |cluster, ()| {
            (0..10).for_each(|part| put(cluster, 500 + part, &format!("large/{part}"), value("small").value));
            for (_, store) in &mut cluster.nodes {
                let changes = store
                    .rows(Space::Dead)
                    .map(|(key, _)| (Space::Dead, key.to_vec(), None))
                    .collect();
                store.write(Batch { changes });
            }
            cause(cluster);
            cluster.pass_ms(3 * DAY_MS);
            (0..100).all(|part| holders(cluster, part) == if part < 10 { 0 } else { 3 })
        });
    }
}

/// Each key that was ever written with a condition has an acceptor state. This story has real days, and skips their gossip.
#[test]
fn many_acceptor_states_are_not_all_read_every_day() {
    let mut cluster = SmallCluster::configured(1, None, |config| config.scrub_every_ms = SCRUB_EVERY_MS);
    cluster.feed(0, Input::Timer);
    let (mut now, (node, store)) = (cluster.now_at(0), &mut cluster.nodes[0]);
    let rows = (0..110_000_u32).map(|key| (Space::Registers, key.to_be_bytes().to_vec(), Some(Bytes::new())));
    store.write(Batch {
        changes: rows.collect(),
    });
    let has_scrubbed = [(); 3].map(|()| {
        let before = store.reads()[0];
        for pause_ms in [25 * 3_600_000].into_iter().chain([1_000; 100]) {
            (now.mono_us, now.wall_ms) = (now.after_ms(pause_ms), now.wall_ms + pause_ms);
            let mut effects = Vec::new();
            node.handle(now, Input::Timer, store, &mut effects);
            while let Some(effect) = effects.pop() {
                if let Effect::Load(token, _) = effect {
                    node.handle(now, Input::Loaded(token, Ok(())), store, &mut effects);
                }
            }
        }
        store.reads()[0] - before >= 110_000
    });
    assert_eq!(has_scrubbed, [true, false, true]);
}
