//! A node whose registry is damaged does not know some buckets, and so cannot serve as a home of
//! their keys. It gets the entries back within seconds, and guesses nothing meanwhile (rule B3).

use holdfast_core::registry::{bucket_row_key, system_settings};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::ids::BucketId;
use holdfast_core::types::place::Place;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, Put, Request, WriteChunk};

use crate::one_key::{chunk, damage, four_nodes, has_chunk, must_put, place, register_bucket, roles, stored, value};
use crate::small_cluster::{PARTITION_BITS, SmallCluster, key, must_hold, settings};

fn entry(bucket: &str) -> Place {
    Place::of(&system_settings(4), &bucket_row_key(bucket), PARTITION_BITS)
}

fn knows(cluster: &SmallCluster, at: usize, bucket: &str) -> bool {
    cluster.nodes[at].0.registry().bucket(bucket).is_some()
}

/// The body of a bucket's entry was damaged when a node started, and nothing repaired it before the
/// next scrub. In another run the node repaired the entry, but did not read it.
#[test]
fn an_entry_with_a_damaged_body_is_back_at_once() {
    must_hold(four_nodes(None), |cluster, [a, ..]| {
        damage(cluster, a, Space::Bodies, &entry("bucket"));
        cluster.restart(a);
        cluster.pass_ms(5_000);
        knows(cluster, a, "bucket")
    });
}

/// A node asked the others for a damaged entry once, when some could not answer yet. It refused the
/// bucket's writes until the next comparison.
#[test]
fn a_damaged_entry_is_requested_until_it_is_back() {
    must_hold(four_nodes(None), |cluster, [a, ..]| {
        damage(cluster, a, Space::Bodies, &entry("bucket"));
        cluster.loses = |_, to, message| to == roles()[0] && matches!(message, Message::ReadReply { .. });
        cluster.restart(a);
        cluster.pass_ms(5_000);
        assert!(!knows(cluster, a, "bucket"));
        cluster.loses = |_, _, _| false;
        cluster.pass_ms(10_000);
        knows(cluster, a, "bucket")
    });
}

/// Damage hid which entries the registry has, so only a comparison could find them. The one after
/// the start failed, and the next was a whole interval away.
#[test]
fn a_registry_that_cannot_be_listed_is_compared_until_it_can() {
    must_hold(four_nodes(None), |cluster, [a, ..]| {
        damage(cluster, a, Space::Rows, &entry("bucket"));
        // This disk can tell the row's key, so a read repair would bring the entry back without a comparison.
        cluster.loses = |_, to, message| to == roles()[0] && matches!(message, Message::ReadReply { .. });
        cluster.restart(a);
        // By then the backoff of ordinary retries exceeds the rest of the story, and no periodic comparison is due (rule A1).
        cluster.pass_ms(3_000_000);
        assert!(!knows(cluster, a, "bucket"));
        cluster.loses_comparisons = false;
        cluster.loses = |_, _, _| false;
        cluster.pass_ms(30_000);
        knows(cluster, a, "bucket")
    });
}

/// A node repaired a row that had hidden the others, and read its registry again. A second damaged
/// entry appeared, and the node never asked for it.
#[test]
fn an_entry_that_other_damage_had_hidden_is_requested_too() {
    must_hold(four_nodes(None), |cluster, [a, ..]| {
        let id = BucketId(6);
        register_bucket(cluster, "hidden", BucketSettings { id, ..settings(2) });
        damage(cluster, a, Space::Rows, &entry("bucket"));
        damage(cluster, a, Space::Bodies, &entry("hidden"));
        cluster.loses_comparisons = false;
        cluster.restart(a);
        cluster.pass_ms(30_000);
        assert!(knows(cluster, a, "bucket"));
        knows(cluster, a, "hidden")
    });
}

/// A node read its registry again at each change, but only up to a damaged row. So each change made it forget the
/// entries that it had stored behind that row.
#[test]
fn an_entry_that_is_stored_behind_damage_outlasts_the_next_change() {
    must_hold(four_nodes(None), |cluster, [a, ..]| {
        damage(cluster, a, Space::Rows, &entry("bucket"));
        cluster.loses = |_, to, message| to == roles()[0] && matches!(message, Message::ReadReply { .. });
        cluster.restart(a);
        cluster.pass_ms(5_000);
        for (name, id) in [("first", BucketId(6)), ("second", BucketId(7))] {
            register_bucket(cluster, name, BucketSettings { id, ..settings(2) });
            assert!(knows(cluster, a, name));
        }
        assert!(!knows(cluster, a, "bucket"));
        knows(cluster, a, "first")
    });
}

/// A stand-in could read neither its registry nor a hint. It assumed three homes for a bucket that
/// has two, itself among them, and stored a copy that no node ever compared or collected.
#[test]
fn a_node_that_has_forgotten_a_bucket_makes_itself_no_home() {
    must_hold(four_nodes(None), |cluster, [a, b, third, _]| {
        let settings = BucketSettings { n: 2, ..settings(2) };
        register_bucket(cluster, "bucket", settings);
        cluster.part(a, b);
        must_put(
            cluster,
            1,
            a,
            Put {
                settings,
                ..value("hinted")
            },
        );
        damage(cluster, third, Space::Hints, &place("k"));
        damage(cluster, third, Space::Bodies, &entry("bucket"));
        cluster.restart(third);
        cluster.pass_ms(5_000);
        stored(cluster, third, "k").is_none()
    });
}

fn write_chunk_with_two_homes(cluster: &mut SmallCluster, at: usize) {
    let write = WriteChunk {
        settings: BucketSettings { n: 2, ..settings(2) },
        owner: key("k"),
        id: chunk(),
        commit_deadline_ms: u64::MAX,
        body: b"a chunk".as_slice().into(),
    };
    assert_eq!(cluster.ask(at, Request::WriteChunk(write)), Answer::ChunkWritten);
}

/// A home compared its chunks while it could not read their bucket's entry. It assumed three homes instead of two, and
/// gave the third member a copy that nothing ever removed. So did a stand-in that rewrote a damaged hint.
#[test]
fn a_node_that_has_forgotten_a_bucket_sends_its_chunks_to_no_guessed_home() {
    for is_stand_in in [false, true] {
        must_hold(four_nodes(None), |cluster, [a, b, third, fourth]| {
            register_bucket(cluster, "bucket", BucketSettings { n: 2, ..settings(2) });
            let forgetful = if is_stand_in { fourth } else { a };
            if is_stand_in {
                cluster.isolate(b);
                cluster.part(a, third);
            }
            write_chunk_with_two_homes(cluster, a);
            if is_stand_in {
                let store = &mut cluster.nodes[fourth].1;
                let hint = store.rows(Space::ChunkHints).next().expect("a hint").0.to_vec();
                assert!(store.corrupt(Space::ChunkHints, &hint));
            }
            damage(cluster, forgetful, Space::Bodies, &entry("bucket"));
            cluster.loses = |_, _, message| matches!(message, Message::ReadReply { .. } | Message::Write(_));
            cluster.loses_comparisons = false;
            cluster.restart(forgetful);
            cluster.pass_ms(120_000);
            assert!(!knows(cluster, forgetful, "bucket"));
            !has_chunk(cluster, third)
        });
    }
}
