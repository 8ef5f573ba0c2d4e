//! Three sites of two nodes, each behind a thin uplink (rules Z1 to Z3). Bodies and rates are a hundredth of real ones, so a
//! chunk takes as long as 4 MiB at 20 Mbit/s.

use bytes::Bytes;
use holdfast_core::layout::{Layout, Member, ZoneSettings};
use holdfast_core::node::Input;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::{ChunkId, PartId};
use holdfast_core::types::quorum::ZoneRule;
use holdfast_core::wire::request::{Answer, Get, PutOutcome, PutValue, ReadChunk, Request, WantedBodies, WriteChunk};
use holdfast_sim::uplinks::WideArea;

use crate::busy_disks::BUCKET;
use crate::members::wait_minutes;
use crate::one_key::register_bucket;
use crate::small_cluster::{PARTITION_BITS, SmallCluster, key, member, must_hold, node_at, put};

const CHUNK_BYTES: usize = 40 << 10;
const THIN: WideArea = WideArea {
    round_trip_us: 50_000,
    bytes_per_s: 25_000,
};

/// The nodes 0 and 1 are the first site.
fn layout(rule: ZoneRule) -> Layout {
    let members = (0..6).map(|at| Member {
        zone: format!("z{}", at / 2),
        ..member(at + 1)
    });
    let zones = ZoneSettings {
        rule,
        ..ZoneSettings::default()
    };
    Layout::new(members.collect(), PARTITION_BITS).with_zone_settings(zones)
}

fn spread(layout: Layout) -> SmallCluster {
    let mut cluster = SmallCluster::founded(layout, None, |config| config.block_bytes = 1_024);
    register_bucket(&mut cluster, "bucket", BUCKET);
    cluster.pass_ms(20_000);
    cluster.spread(THIN);
    cluster.deadline_ms = 60_000;
    cluster
}

fn copies() -> (SmallCluster, ()) {
    (spread(layout(ZoneRule::Counted)), ())
}

fn coded() -> (SmallCluster, ()) {
    let coded = layout(ZoneRule::Counted).with_default_code(Code::new(4, 2).expect("a code"));
    (spread(coded.expect("the code fits").with_raised_default()), ())
}

const fn chunk(number: u128) -> ChunkId {
    ChunkId {
        part: PartId(number + 1),
        index: 0,
    }
}

/// Writes so many chunks at once through the first node. Returns whether all succeed.
fn write_chunks(cluster: &mut SmallCluster, count: u128) -> bool {
    for number in 0..count {
        let write = WriteChunk {
            settings: BUCKET,
            owner: key("k"),
            id: chunk(number),
            commit_deadline_ms: u64::MAX,
            body: Bytes::from_static(&[7; CHUNK_BYTES]),
        };
        cluster.begin(number + 100, 0, Request::WriteChunk(write));
    }
    cluster.pass_ms(150_000);
    cluster.answers() == vec![Answer::ChunkWritten; count as usize]
}

/// The bytes that have left their sites since the last call, for each byte of so many chunks.
fn take_crossed(cluster: &mut SmallCluster, chunks: usize) -> f64 {
    let bytes = std::mem::take(&mut cluster.uplinks.as_mut().expect("sites").crossed_bytes);
    bytes as f64 / (chunks * CHUNK_BYTES) as f64
}

fn cut_off(cluster: &mut SmallCluster, site: usize) {
    for (inside, outside) in (0..36).map(|pair| (pair / 6, pair % 6)) {
        if inside / 2 == site && outside / 2 != site {
            cluster.part(inside, outside);
        }
    }
}

fn small_put(cluster: &mut SmallCluster, number: u128) -> Option<PutOutcome> {
    match cluster.ask_as(number + 100, 0, put(BUCKET, key(&number.to_string()))) {
        Answer::Put(outcome) => Some(outcome),
        _ => None,
    }
}

/// The last chunk waits longer than its deadline.
#[test]
fn each_copy_crosses_a_thin_link_once() {
    must_hold(copies(), |cluster, ()| {
        write_chunks(cluster, 30) && (2.0..2.05).contains(&take_crossed(cluster, 30))
    });
}

#[test]
fn a_thin_link_is_no_reason_to_give_up_a_code() {
    must_hold(coded(), |cluster, ()| {
        write_chunks(cluster, 30) && (1.0..1.1).contains(&take_crossed(cluster, 30))
    });
}

#[test]
fn a_returning_site_fetches_each_missed_chunk_once() {
    must_hold(copies(), |cluster, ()| {
        cut_off(cluster, 2);
        let is_written = write_chunks(cluster, 8);
        take_crossed(cluster, 8);
        (0..8).for_each(|pair| cluster.join(4 + pair % 2, pair / 2));
        cluster.pass_ms(120_000);
        let has_hints = cluster
            .nodes
            .iter()
            .flat_map(|(node, _)| node.hints())
            .any(|owed| owed.count > 0);
        is_written && !has_hints && (1.0..1.1).contains(&take_crossed(cluster, 8))
    });
}

#[test]
fn reads_of_fragments_are_not_repeated_while_they_wait_for_the_link() {
    let (mut cluster, ()) = coded();
    assert!(write_chunks(&mut cluster, 30));
    take_crossed(&mut cluster, 30);
    for number in 0..30 {
        let read = ReadChunk {
            settings: BUCKET,
            id: chunk(number),
            from: 0,
            length: CHUNK_BYTES as u32,
            chunk_length: Some(CHUNK_BYTES as u32),
        };
        cluster.begin(number + 200, 0, Request::ReadChunk(read));
    }
    cluster.pass_ms(120_000);
    assert!(cluster.answers() == vec![Answer::ChunkRead(Bytes::from_static(&[7; CHUNK_BYTES])); 30]);
    let crossed = take_crossed(&mut cluster, 30);
    assert!(crossed < 0.8, "{crossed}");
}

#[test]
fn with_one_site_down_a_put_waits_for_the_other() {
    must_hold(copies(), |cluster, ()| {
        cut_off(cluster, 2);
        // The stand-ins of the second site are down, too, so that the first site's are chosen.
        let (absent, present) = (3, 2);
        cluster.isolate(absent);
        (0..40).all(|number| {
            let begun_ms = cluster.passed_ms();
            let outcome = small_put(cluster, number).expect("acknowledged");
            let mut holders = outcome
                .written
                .iter()
                .chain(outcome.hinted.iter().map(|(_, node)| node));
            holders.any(|node| *node == node_at(present))
                && cluster.passed_ms() - begun_ms < 3 * THIN.round_trip_us / 2_000
        })
    });
}

/// The forwarding node gave up on each far home just before that home's request for a go-ahead arrived.
#[test]
fn a_put_is_forwarded_to_a_far_home_once() {
    let far = WideArea {
        round_trip_us: 320_000,
        bytes_per_s: 1 << 20,
    };
    let mut cluster = SmallCluster::founded(layout(ZoneRule::Counted), None, |_| {});
    register_bucket(&mut cluster, "bucket", BUCKET);
    cluster.spread(far);
    cluster.isolate(1);
    cluster.pass_ms(20_000);
    let mut forwarded = 0;
    for number in 0..20 {
        let begun_ms = cluster.passed_ms();
        let outcome = small_put(&mut cluster, number).expect("acknowledged");
        forwarded += usize::from(outcome.coordinator != node_at(0));
        // The forward and its answer, the go-ahead, and the write each take one round trip.
        assert!(cluster.passed_ms() - begun_ms < 7 * far.round_trip_us / 2_000);
    }
    assert!(forwarded > 0);
}

/// Each new layout made a put send its record again, behind the earlier messages, whose answers no longer counted.
#[test]
fn puts_do_not_queue_behind_their_writes_of_an_older_layout() {
    let (mut cluster, ()) = copies();
    cluster.deadline_ms = 5_000;
    for number in 0..24_u128 {
        let mut request = put(BUCKET, key(&number.to_string()));
        if let Request::Put(put) = &mut request
            && let PutValue::Object { body, .. } = &mut put.value
        {
            *body = StoredBody::Inline(Bytes::from_static(&[7; 30_000]));
        }
        cluster.begin(number + 100, 0, request);
    }
    for minutes in 2..5 {
        cluster.change(0, wait_minutes(minutes)).expect("a change");
    }
    cluster.pass_ms(6_000);
    let answers = cluster.answers();
    assert_eq!(answers.iter().filter(|it| matches!(it, Answer::Put(_))).count(), 24);
}

/// Homes at which reads waited took a far proposer for gone before its commit could arrive, and outbid it and each other.
#[test]
fn strict_reads_do_not_outbid_a_far_proposer() {
    let settings = BucketSettings {
        strict: true,
        sloppy: false,
        ..BUCKET
    };
    let get = Get {
        settings,
        key: key("k"),
        r: None,
        bodies: WantedBodies::None,
        version: None,
    };
    let mut cluster = SmallCluster::founded(layout(ZoneRule::Counted), None, |_| {});
    register_bucket(&mut cluster, "bucket", settings);
    cluster.spread(WideArea {
        round_trip_us: 300_000,
        bytes_per_s: 1 << 20,
    });
    cluster.pass_ms(20_000);
    let mut answers = Vec::new();
    for number in 0..60_u8 {
        if number % 10 == 0 {
            cluster.begin(1 + u128::from(number), 0, put(settings, key("k")));
        }
        cluster.begin(0, usize::from(number % 6), Request::Get(get.clone()));
        cluster.pass_ms(100);
        answers.extend(cluster.answers());
    }
    cluster.pass_ms(2_000);
    answers.extend(cluster.answers());
    let served = answers
        .iter()
        .filter(|it| matches!(it, Answer::Put(_) | Answer::Got(_)));
    let outbid: u64 = cluster.nodes.iter().map(|(node, _)| node.rounds().outbid).sum();
    assert_eq!((served.count(), outbid), (66, 0));
}

#[test]
fn a_site_that_is_alone_takes_writes_unless_a_second_zone_is_required() {
    for (rule, is_taken) in [(ZoneRule::Counted, true), (ZoneRule::Required, false)] {
        let mut cluster = spread(layout(rule));
        let promised_zones =
            |cluster: &SmallCluster| Vec::from_iter(cluster.nodes.iter().map(|(node, _)| node.budget().zones));
        assert_eq!(promised_zones(&cluster), [1; 6]);
        cut_off(&mut cluster, 0);
        assert!((0..20).all(|number| small_put(&mut cluster, number).is_some() == is_taken));
        assert_eq!(promised_zones(&cluster), [0; 6]);
        (0..8).for_each(|pair| cluster.join(pair % 2, 2 + pair / 2));
        cluster.pass_ms(120_000);
        assert_eq!(promised_zones(&cluster), [1; 6]);
    }
}

#[test]
fn no_zone_is_promised_while_zones_do_not_count() {
    assert_eq!(spread(layout(ZoneRule::Ignored),).nodes[0].0.budget().zones, 0);
}

#[test]
fn a_copy_is_read_from_the_nearer_site() {
    let (mut cluster, ()) = copies();
    assert!(write_chunks(&mut cluster, 12));
    cluster.uplinks = None;
    cluster.latency_us = |from, to| if from / 2 == 1 || to / 2 == 1 { 100_000 } else { 10_000 };
    for other in 2..6 {
        (0..4).for_each(|_| {
            cluster.feed(
                0,
                Input::Pinged(node_at(other), if other < 4 { 200_000 } else { 20_000 }),
            )
        });
    }
    cluster.isolate(1);
    for number in 0..12 {
        let (begun_ms, id) = (cluster.passed_ms(), chunk(number));
        let (settings, from, length, chunk_length) = (BUCKET, 0, 1, None);
        let read = ReadChunk {
            settings,
            id,
            from,
            length,
            chunk_length,
        };
        assert!(matches!(cluster.ask(0, Request::ReadChunk(read)), Answer::ChunkRead(_)));
        assert!(cluster.passed_ms() - begun_ms <= 20);
    }
}
