//! A member assumes no N for a bucket that it does not know. It asks the others, and a bucket that a majority does not
//! know either holds up nothing (rule B8).

use holdfast_core::layout::LayoutEdit::{Drain, Remove};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::ids::{BucketId, SYSTEM_BUCKET};
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::place::Place;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::effect::Notice;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::Put;
use holdfast_store::MemoryStore;

use crate::members::{MINUTE_MS, edits};
use crate::one_key::{must_put, put_without, register_bucket, stored_at, value};
use crate::small_cluster::{PARTITION_BITS, SmallCluster, node_at, settings};
use crate::witness::happens;

const ID: BucketId = BucketId(6);

const fn with_n(n: u8, w: u8) -> BucketSettings {
    BucketSettings {
        id: ID,
        n,
        ..settings(w)
    }
}

fn place() -> Place {
    Place::of(&with_n(3, 2), "k", PARTITION_BITS)
}

fn put(settings: BucketSettings) -> Put {
    let mut put = Put { settings, ..value("v") };
    put.key.bucket = ID;
    put
}

/// A cluster whose members have caught up, and the preference list of the key.
fn cluster<const N: usize>() -> (SmallCluster, [usize; N]) {
    let mut cluster = SmallCluster::new(N as u64);
    cluster.pass_ms(20_000);
    let list = cluster.layout.preference_list(place().partition);
    let list = Vec::from_iter(list.map(|node| node.0 as usize - 1));
    (cluster, list.try_into().expect("all members"))
}

/// Whether a message would bring a row of the registry to the node `unaware`.
fn informs(unaware: usize, from: usize, to: usize, message: &Message) -> bool {
    match message {
        Message::Write(write) => to == unaware && write.place.bucket == SYSTEM_BUCKET,
        Message::Read { place, .. } => from == unaware && place.bucket == SYSTEM_BUCKET,
        _ => false,
    }
}

/// Creates the bucket. The first node writes its row, which one of the others does not get until the delays end.
fn create_without(cluster: &mut SmallCluster, unaware: usize, settings: BucketSettings) {
    cluster.delay(move |from, to, message| informs(unaware, from, to, message));
    register_bucket(cluster, "new", settings);
    cluster.pass_ms(20_000);
    assert!(!knows(cluster, unaware));
}

fn knows(cluster: &SmallCluster, at: usize) -> bool {
    cluster.nodes[at].0.registry().bucket_by_id(ID).is_some()
}

fn holds(cluster: &SmallCluster, at: usize) -> bool {
    stored_at(cluster, at, &place()).is_some()
}

fn not_first_node(one: usize, other: usize) -> usize {
    if one == 0 { other } else { one }
}

/// One of five homes assumed three, and refused the key. It learnt of the bucket only at its next periodic comparison.
#[test]
fn a_home_takes_a_write_of_an_unknown_bucket_and_asks_for_the_bucket() {
    let (mut cluster, [a, _, _, d, e]) = cluster();
    let unaware = not_first_node(d, e);
    create_without(&mut cluster, unaware, with_n(5, 5));
    cluster.delayed.clear();
    cluster.end_delays();
    must_put(&mut cluster, 1, a, put(with_n(5, 5)));
    assert!(holds(&cluster, unaware) && !knows(&cluster, unaware));
    cluster.pass_ms(3_000);
    assert!(knows(&cluster, unaware) && cluster.notices.is_empty());
}

/// The only other copy lies on a home that does not know the bucket. If that left the key out of its comparisons, the
/// refill would end without it.
#[test]
fn a_refill_gets_the_rows_of_a_home_that_does_not_know_their_bucket() {
    let (mut cluster, [a, b, c, d, e]) = cluster();
    let unaware = not_first_node(d, e);
    let strict = BucketSettings {
        sloppy: false,
        ..with_n(5, 2)
    };
    create_without(&mut cluster, unaware, strict);
    cluster.delay(move |from, to, message| match message {
        Message::Write(write) if write.place.bucket == ID => from != a || to != unaware,
        _ => informs(unaware, from, to, message),
    });
    must_put(&mut cluster, 1, a, put(strict));
    cluster.wipe(a, true);
    assert!(![a, b, c].into_iter().any(|at| holds(&cluster, at)));
    let is_sound = |cluster: &SmallCluster| cluster.nodes[a].0.trust() == Trust::Sound;
    assert!(happens(&mut cluster, 10 * MINUTE_MS, is_sound));
    assert!(!knows(&cluster, unaware));
    assert!(holds(&cluster, a));
}

/// A member that is no home takes the sender's word, as it would for a hint that names a former home.
#[test]
fn a_row_that_proves_a_stray_once_its_bucket_is_known_is_handed_over() {
    let (mut cluster, [a, _, c, d]) = cluster();
    cluster.add_spare();
    let unaware = not_first_node(c, d);
    create_without(&mut cluster, unaware, with_n(2, 2));
    must_put(&mut cluster, 1, a, put(with_n(4, 2)));
    assert!(holds(&cluster, unaware));
    cluster.end_delays();
    cluster.pass_ms(30_000);
    assert!(holds(&cluster, a) && !holds(&cluster, unaware));
}

#[test]
fn the_rows_of_a_lost_bucket_stay_and_hold_up_no_refill() {
    let (mut cluster, [a, b, c]) = cluster();
    must_put(&mut cluster, 1, a, put(with_n(3, 3)));
    cluster.wipe(a, true);
    let is_sound = |cluster: &SmallCluster| cluster.nodes[a].0.trust() == Trust::Sound;
    assert!(happens(&mut cluster, 10 * MINUTE_MS, is_sound));
    assert!(cluster.notices.contains(&Notice::BucketLost(ID)));
    cluster.pass_ms(3 * MINUTE_MS);
    let compared_bytes = cluster.compared_bytes;
    cluster.pass_ms(MINUTE_MS);
    assert_eq!(cluster.compared_bytes, compared_bytes, "the comparisons have ended");
    assert_eq!([a, b, c].map(|at| holds(&cluster, at)), [false, true, true]);
    register_bucket(&mut cluster, "new", with_n(3, 2));
    cluster.restart(a);
    cluster.pass_ms(30_000);
    assert!(holds(&cluster, a), "the rows count again once the bucket exists");
}

/// With one member away, nobody can say that a bucket is lost, so its rows make a refill stuck. But a refill also counted
/// as stuck if it had only failed to fetch the bucket's row of the registry, for example because of a wrong clock.
#[test]
fn a_refill_is_stuck_on_an_unknown_bucket_only_if_it_lacks_nothing_else() {
    for is_registered in [false, true] {
        let (mut cluster, [a, b, c]) = cluster();
        if is_registered {
            register_bucket(&mut cluster, "new", with_n(3, 3));
        }
        must_put(&mut cluster, 1, a, put(with_n(3, 3)));
        cluster.isolate(c);
        cluster.delay(move |from, to, message| is_registered && informs(a, from, to, message));
        cluster.nodes[a].1 = MemoryStore::new();
        cluster.start_alone(a, true);
        cluster.join(a, b);
        let is_stuck = |cluster: &SmallCluster| cluster.nodes[a].0.refill_status().is_stuck;
        assert_eq!(happens(&mut cluster, 5 * MINUTE_MS, is_stuck), !is_registered);
    }
}

/// A stand-in could not readdress the hint, and a leaving home could not hand over the row, so the change never ended.
#[test]
fn the_hints_and_rows_of_a_lost_bucket_hold_up_no_change() {
    let (mut cluster, [a, b, c, d, e]) = cluster();
    cluster.isolate(c);
    put_without(&mut cluster, e, 1, a, put(with_n(3, 3)));
    assert_eq!(cluster.nodes[d].1.rows(Space::Hints).count(), 1);
    cluster.pass_ms(MINUTE_MS);
    let change = edits(&[Remove(node_at(c)), Drain(node_at(b))]);
    cluster.change(a, change).expect("chosen");
    let has_ended = |cluster: &SmallCluster| cluster.nodes[a].0.layout().members().len() == 3;
    assert!(happens(&mut cluster, 5 * MINUTE_MS, has_ended));
    cluster.pass_ms(2 * MINUTE_MS);
    assert_eq!(cluster.nodes[d].1.rows(Space::Hints).count(), 0);
    assert!(holds(&cluster, a) && holds(&cluster, b));
}
