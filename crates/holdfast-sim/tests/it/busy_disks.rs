//! All disks of a machine have long queues (rule Q2). Fixed timeouts once replaced every late request by several others,
//! so twice the clients got a fifth of the objects.

use std::cell::Cell;
use std::rc::Rc;

use bytes::Bytes;
use holdfast_core::bodies::placement::Placement;
use holdfast_core::layout::{Layout, Member};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::{ChunkId, PartId};
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, Get, ReadChunk, Request, WantedBodies, WriteChunk};
use holdfast_sim::hard_disk::{DiskCosts, HardDisk};
use holdfast_sim::rng::{Rng, Stream};

use crate::one_key::register_bucket;
use crate::small_cluster::{SmallCluster, key, member, must_hold, put, settings};

const DISKS: usize = 8;
const CHUNKS: u64 = 600;
const BLOCK_BYTES: u32 = 8;
const CODE: Option<Code> = Code::new(6, 2);
pub(crate) const BUCKET: BucketSettings = BucketSettings {
    shards: 64,
    ..settings(2)
};

/// One block takes about as long as a fragment of 4 MiB.
const COSTS: DiskCosts = DiskCosts {
    seek_us: 40_000,
    bytes_per_s: 2_000,
    ..DiskCosts::TYPICAL
};

const fn chunk(number: u64) -> ChunkId {
    ChunkId {
        part: PartId(number as u128 + 1),
        index: 0,
    }
}

pub(crate) fn write(number: u64) -> Request {
    Request::WriteChunk(WriteChunk {
        settings: BUCKET,
        owner: key("k"),
        id: chunk(number),
        commit_deadline_ms: u64::MAX,
        body: Bytes::from_static(&[7; 6 * BLOCK_BYTES as usize]),
    })
}

/// Reads one fragment's part of a chunk, as a download does.
pub(crate) const fn read(number: u64) -> Request {
    Request::ReadChunk(ReadChunk {
        settings: BUCKET,
        id: chunk(number % CHUNKS),
        from: (number / CHUNKS % 6) as u32 * BLOCK_BYTES,
        length: BLOCK_BYTES,
        chunk_length: Some(6 * BLOCK_BYTES),
    })
}

fn machine(code: Option<Code>, chunks: u64, costs: DiskCosts) -> SmallCluster {
    let disks = (1..=DISKS as u64).map(|id| Member {
        host: "h".into(),
        ..member(id)
    });
    let mut layout = Layout::of_disks(disks.collect(), 6);
    if let Some(code) = code {
        layout = layout.with_default_code(code).expect("the code fits");
    }
    let mut cluster = SmallCluster::founded(layout, None, |config| config.block_bytes = BLOCK_BYTES);
    register_bucket(&mut cluster, "bucket", BUCKET);
    (0..chunks).for_each(|number| assert_eq!(cluster.ask(0, write(number)), Answer::ChunkWritten));
    cluster.pass_ms(20_000);
    cluster
        .hard_disks
        .extend((0..DISKS).map(|at| (at, HardDisk::new(costs))));
    cluster.deadline_ms = 20_000;
    cluster
}

#[derive(Debug, Default)]
struct Work {
    served: u64,
    failed: u64,
    seeks: u64,
    written_bytes: u64,
}

impl Work {
    fn seeks_each(&self) -> f64 {
        self.seeks as f64 / self.served as f64
    }
}

/// Keeps so many requests in flight, and counts what is done in the second half of twenty seconds.
fn load(cluster: &mut SmallCluster, in_flight: usize, request: fn(u64) -> Request) -> Work {
    let (mut rng, mut due, mut work) = (
        Rng::new(cluster.passed_ms(), Stream::Workload),
        in_flight,
        Work::default(),
    );
    for _half in 0..2 {
        work.served = 0;
        cluster
            .hard_disks
            .values_mut()
            .for_each(|disk| disk.counts = Default::default());
        let until_ms = cluster.passed_ms() + 10_000;
        while cluster.passed_ms() < until_ms {
            for _ in 0..due {
                cluster.begin(
                    rng.next_u128(),
                    rng.below(DISKS as u64) as usize,
                    request(rng.below(1 << 40)),
                );
            }
            cluster.pass_to_next_timer();
            let answers = cluster.answers();
            due = answers.len();
            for answer in answers {
                match answer {
                    Answer::ReadFailed(_) | Answer::WriteFailed(_) => work.failed += 1,
                    _ => work.served += 1,
                }
            }
        }
    }
    for disk in cluster.hard_disks.values() {
        work.seeks += disk.counts.seeks;
        work.written_bytes += disk.counts.written_bytes;
    }
    println!("{in_flight} in flight: {work:?}");
    work
}

#[test]
fn hard_disk_figure_more_readers_of_fragments_cost_no_more_seeks() {
    compare_readers("fragments", CODE);
}

#[test]
fn hard_disk_figure_more_readers_of_copies_cost_no_more_seeks() {
    compare_readers("copies", None);
}

fn compare_readers(name: &str, code: Option<Code>) {
    // A download has five ranges in flight.
    let run = |clients: usize| load(&mut machine(code, CHUNKS, COSTS), 5 * clients, read);
    let [few, some, many, crowd] = [4, 12, 32, 96].map(run);
    let ratio = many.seeks_each() / few.seeks_each();
    println!(
        "figure: load | seeks for a read of {name}, 32 clients against 4 | {ratio:.2} | at most 1.25 | \
             {} seeks for {} reads, against {} for {}",
        many.seeks, many.served, few.seeks, few.served
    );
    for more in [some, many, crowd] {
        assert!(
            more.failed == 0 && more.served >= few.served && more.seeks_each() <= 1.25,
            "{more:?}"
        );
    }
}

#[test]
fn a_disk_that_hangs_or_crawls_is_bypassed_under_any_load() {
    let mut runs = Vec::new();
    for code in [CODE, None] {
        for (in_flight, seek_us) in [(20, 3_600_000_000), (160, 3_600_000_000), (20, 400_000), (160, 400_000)] {
            let mut cluster = machine(code, CHUNKS, COSTS);
            cluster
                .hard_disks
                .insert(3, HardDisk::new(DiskCosts { seek_us, ..COSTS }));
            runs.push(load(&mut cluster, in_flight, read));
        }
    }
    // Clients that waited for the crawling disk would get 200 reads. With rebuilds, the others can serve 980.
    assert!(runs.iter().all(|work| work.failed == 0 && work.served >= 600));
}

#[test]
fn congested_disks_write_each_piece_once() {
    let ratios = [(CODE, 8, 100), (None, 18, 60)].map(|(code, blocks, in_flight)| {
        let costs = DiskCosts {
            bytes_per_s: 400,
            ..COSTS
        };
        let mut cluster = machine(code, 0, costs);
        // This is the deadline of an upload's chunks.
        cluster.deadline_ms = 60_000;
        let work = load(&mut cluster, in_flight, write);
        assert_eq!(work.failed, 0);
        work.written_bytes as f64 / (work.served * blocks * u64::from(BLOCK_BYTES)) as f64
    });
    assert!(ratios.iter().all(|ratio| *ratio <= 1.25), "{ratios:?}");
}

#[test]
fn gets_on_congested_disks_ask_only_r_homes() {
    let get = |number: u64| {
        Request::Get(Get {
            settings: BUCKET,
            key: key(&number.to_string()),
            r: None,
            bodies: WantedBodies::Newest,
            version: None,
        })
    };
    let costs = DiskCosts {
        has_cold_rows: true,
        ..COSTS
    };
    let work = load(&mut machine(None, 0, costs), 160, get);
    assert!(work.failed == 0 && work.seeks_each() <= 2.5, "{work:?}");
}

#[test]
fn puts_on_congested_disks_leave_hints_only_for_a_disk_that_hangs() {
    let hints = |hangs: bool| {
        let mut cluster = machine(
            None,
            0,
            DiskCosts {
                sync_us: 600_000,
                ..COSTS
            },
        );
        if hangs {
            cluster.stall_disk(3);
        }
        let (hints, puts) = (Rc::new(Cell::new(0)), |number: u64| {
            put(BUCKET, key(&number.to_string()))
        });
        load(&mut cluster, 40, puts);
        let counted = hints.clone();
        cluster.delay(move |_, _, message| {
            let is_hint = matches!(message, Message::Write(write) if !write.stands_for.is_empty());
            counted.set(counted.get() + u64::from(is_hint));
            false
        });
        load(&mut cluster, 0, puts);
        println!("{} messages with hints", hints.get());
        hints.get()
    };
    let [congested, hung] = [false, true].map(hints);
    // With fixed timeouts, these runs sent 2,316 and 2,175 messages with hints.
    assert!(20 * congested < 2_316 && hung > congested + 20 && hung <= 2_175);
}

/// A cluster, the first home of chunk 0, and a node that is no home of it.
fn holder_and_reader() -> (SmallCluster, [usize; 2]) {
    let cluster = SmallCluster::with_fault(4, None);
    let homes = Placement::of_chunk(&cluster.layout, chunk(0), BUCKET.copies()).homes();
    let homes = Vec::from_iter(homes.map(|home| home.0 as usize - 1));
    let reader = (0..4).find(|at| !homes.contains(at)).expect("one is no home");
    (cluster, [homes[0], reader])
}

#[test]
fn equal_reads_share_one_seek() {
    must_hold(holder_and_reader(), |cluster, [holder, reader]| {
        cluster.ask(reader, write(0));
        cluster.hard_disks.insert(holder, HardDisk::new(COSTS));
        (0..3).for_each(|id| cluster.begin(id, reader, read(0)));
        cluster.pass_ms(300);
        assert_eq!(
            cluster.answers(),
            vec![Answer::ChunkRead(Bytes::from_static(&[7; 8])); 3]
        );
        cluster.hard_disks[&holder].counts.read_bytes == u64::from(BLOCK_BYTES)
    });
}

#[test]
fn a_read_after_a_write_does_not_join_one_from_before() {
    must_hold(holder_and_reader(), |cluster, [holder, reader]| {
        cluster.hang_reads(holder);
        cluster.begin(1, reader, read(0));
        assert_eq!(cluster.ask(reader, write(0)), Answer::ChunkWritten);
        (0..4)
            .filter(|at| ![holder, reader].contains(at))
            .for_each(|at| cluster.part(reader, at));
        cluster.begin(2, reader, read(0));
        cluster.release_reads();
        cluster
            .answers()
            .iter()
            .any(|answer| matches!(answer, Answer::ChunkRead(_)))
    });
}
