//! A home repairs a damaged record or body from the other homes. The repair loses no write, and
//! leaves the bucket's count right (rules D2, D3).

use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::format::rows::decode_counts;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, ObjectCount, Put, Request};

use crate::one_key::{
    damage, etags, four_nodes, must_put, place, put_without, read, roles, sloppy_value, stored, value,
};
use crate::planted::holds_only_without;
use crate::small_cluster::{is_of_registry, key, must_hold, settings};

fn one_byte(name: &str) -> Put {
    Put {
        key: key(name),
        ..value("1")
    }
}

/// A home with a damaged copy refuses a write, and repairs the copy. A write that needed this home
/// failed if no other node could stand in. It now asks the home again.
#[test]
fn a_write_waits_for_the_repair_of_a_home_that_it_needs() {
    must_hold(four_nodes(None), |cluster, [a, b, _, other]| {
        cluster.isolate(other);
        must_put(cluster, 1, a, value("old"));
        damage(cluster, b, Space::Rows, &place("k"));
        matches!(
            cluster.ask_as(2, a, Request::Put(sloppy_value("new", 3))),
            Answer::Put(_)
        )
    });
}

/// A home with a damaged copy asked the others. One had just started and could not answer yet, which
/// counted as having nothing. The repaired copy lacked an acknowledged write, and still counted.
#[test]
fn a_repair_waits_for_a_home_that_has_just_started() {
    must_hold(four_nodes(None), |cluster, [a, b, c, _]| {
        must_put(cluster, 1, a, value("old"));
        put_without(cluster, c, 2, a, value("acknowledged"));
        damage(cluster, a, Space::Rows, &place("k"));
        cluster.loses = |_, to, message| match message {
            Message::Announced { .. } => to == roles()[1],
            Message::Forward { .. } => true,
            _ => false,
        };
        cluster.restart(b);
        // This put only makes the home notice the damage.
        cluster.begin(3, a, Request::Put(value("never written")));
        stored(cluster, a, "k").is_none_or(|record| etags(&record) == ["acknowledged"])
    });
}

/// A home found a damaged body and asked the others, and meanwhile took a new write of the key. Their
/// answer then overwrote the new write. It is merged now.
#[test]
fn the_repair_of_a_body_keeps_what_was_written_meanwhile() {
    holds_only_without(Planted::RepairOverwritesRecord, four_nodes, |cluster, [a, b, c, _]| {
        must_put(cluster, 1, a, value("old"));
        damage(cluster, a, Space::Bodies, &place("k"));
        cluster.hold(b, a);
        cluster.repair(a);
        cluster.pass_ms(500);
        let held = cluster.copy_held(b, a);
        assert!(
            held.iter()
                .any(|(_, sent)| matches!(sent.message, Message::ReadReply { .. }))
        );
        cluster.hold(a, b);
        cluster.hold(a, c);
        must_put(cluster, 2, a, sloppy_value("new", 1));
        cluster.release(b, a);
        etags(&stored(cluster, a, "k").expect("readable")) == ["new"]
    });
}

/// A node replaced a damaged record, and corrected its count of objects in another batch. Power
/// failed between the two, and the object was counted twice.
#[test]
fn a_power_cut_during_a_repair_leaves_the_count_right() {
    must_hold(four_nodes(None), |cluster, [a, ..]| {
        must_put(cluster, 1, a, value("only"));
        damage(cluster, a, Space::Rows, &place("k"));
        cluster.stall_disk(a);
        read(cluster, a, 2);
        assert!(stored(cluster, a, "k").is_some(), "the read has repaired it");
        let store = &cluster.nodes[a].1;
        (0..=store.unsynced_count()).all(|batches_kept| {
            let mut store = store.clone();
            store.crash_keeping(batches_kept, 0);
            let counts = store
                .rows(Space::Counts)
                .filter(|(key, _)| !is_of_registry(key))
                .map(|(_, row)| decode_counts(row).expect("a count"));
            counts.map(|count| count.objects).sum::<u64>() == 1
        })
    });
}

/// A row was repaired while another row of its bucket was damaged, so the count was a guess. It
/// stayed wrong until the next scrub. The node now looks for such rows, and comparisons repair them.
#[test]
fn damage_that_makes_a_count_a_guess_is_found_at_once() {
    must_hold(four_nodes(None), |cluster, [a, b, ..]| {
        // A start cuts these rows into segments, so that the two damaged ones lie in different ones.
        let between = (0..600).map(|number| format!("m{number}"));
        for (id, name) in (1..).zip(between.chain(["k".to_owned(), "z".to_owned()])) {
            must_put(cluster, id, a, one_byte(&name));
        }
        cluster.loses_comparisons = false;
        cluster.restart(a);
        cluster.pass_ms(10_000);
        damage(cluster, a, Space::Rows, &place("k"));
        damage(cluster, a, Space::Rows, &place("z"));
        read(cluster, a, 2);
        assert!(stored(cluster, a, "z").is_none());
        cluster.part(a, b);
        cluster.join(a, b);
        cluster.pass_ms(10_000);
        stored(cluster, a, "z").is_some()
    });
}

/// Until all damaged rows were repaired, the node reported its guess, although the other homes knew
/// the right count.
#[test]
fn another_home_counts_in_place_of_a_guess() {
    must_hold(four_nodes(None), |cluster, [a, b, ..]| {
        must_put(cluster, 1, a, one_byte("k"));
        must_put(cluster, 2, a, one_byte("z"));
        put_without(cluster, a, 3, b, value("12345"));
        damage(cluster, a, Space::Rows, &place("k"));
        damage(cluster, a, Space::Rows, &place("z"));
        read(cluster, a, 2);
        cluster.ask(a, Request::Count(settings(2))) == Answer::Counted(ObjectCount { objects: 2, bytes: 6 })
    });
}
