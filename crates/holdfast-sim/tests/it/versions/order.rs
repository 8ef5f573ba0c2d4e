//! Which record a write goes to, and which version is the current one (rules V1 to V4, V9).

use holdfast_core::layout::{LayoutEdit, LayoutSettings};
use holdfast_core::types::bucket::{BucketSettings, Versioning};
use holdfast_core::types::ids::VersionId;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, Put, PutValue, Request, StateChange, WriteError, WriteFault};

use crate::members::edits;
use crate::one_key::{bucket, four_nodes, must_put, put_without, register, value};
use crate::planted::holds_only_without;
use crate::small_cluster::{SmallCluster, must_hold, node_at};
use crate::versions::requests::{
    AHEAD_MS, DAY_MS, MARKER, NOTHING, by_id, compliance, current, get, locked_version, marker, refusal, removal,
    settings_of, under, version, with_lock, with_one_copy, with_versions, write,
};

/// The second put goes through a home that has missed the first one.
#[test]
fn a_repeated_request_id_replaces_no_locked_version() {
    let (long, short) = (compliance(DAY_MS), compliance(1));
    for second in [locked_version("garbage", long), locked_version("precious", short)] {
        holds_only_without(Planted::VersionIdIgnoresContent, with_lock, |cluster, [a, _, c, _]| {
            let first = put_without(cluster, c, 1, a, locked_version("precious", long));
            cluster.pass_ms(1_000);
            refusal(cluster, 1, c, second.clone());
            let record = get(cluster, a, 3, Some(first.version)).record;
            let kept = &record.visible().expect("a value").content;
            kept.etag == "precious" && kept.lock().retention == Some(long)
        });
    }
}

/// The context of the removal does not cover the put.
#[test]
fn a_home_that_never_had_a_version_can_remove_it() {
    must_hold(with_versions(None), |cluster, [a, b, c, _]| {
        let id = put_without(cluster, c, 1, a, version("removed")).version;
        must_put(cluster, 2, c, removal(id));
        cluster.isolate(b);
        by_id(cluster, b, 1, id) == NOTHING
    });
}

/// The retry goes through a home that has missed the first attempt and the removal.
#[test]
fn a_late_attempt_at_a_put_does_not_undo_its_removal() {
    let (mut cluster, [a, _, c, _]) = with_versions(None);
    let id = put_without(&mut cluster, c, 1, a, version("removed")).version;
    put_without(&mut cluster, c, 2, a, removal(id));
    cluster.pass_ms(1_000);
    assert_eq!(must_put(&mut cluster, 1, c, version("removed")).version, id);
    assert_eq!(by_id(&mut cluster, c, 2, id), NOTHING);
    assert_eq!(current(&mut cluster, a), NOTHING);
}

#[test]
fn a_put_through_a_slow_clock_becomes_the_current_version() {
    for (later, shown) in [(version("later"), "later"), (marker(), MARKER)] {
        holds_only_without(Planted::VersionNotLifted, with_versions, |cluster, [a, b, c, _]| {
            cluster.set_clock(a, AHEAD_MS);
            put_without(cluster, c, 1, a, version("earlier"));
            must_put(cluster, 2, c, later.clone());
            current(cluster, b) == shown
        });
    }
}

/// The first version is on `a` and `b`, and its removal on `a` alone. The second is put through `c` and
/// `a`, and then read from `b` and `c`.
#[test]
fn a_put_rises_above_a_version_that_one_home_has_removed() {
    must_hold(with_versions(None), |cluster, [a, b, c, _]| {
        cluster.set_clock(a, AHEAD_MS);
        let earlier = put_without(cluster, c, 1, a, version("earlier")).version;
        cluster.isolate(a);
        must_put(cluster, 2, a, with_one_copy(removal(earlier)));
        cluster.join(a, c);
        put_without(cluster, b, 3, c, version("later"));
        cluster.isolate(a);
        current(cluster, b) == "later"
    });
}

#[test]
fn a_get_leaves_out_a_version_whose_removal_one_home_has_missed() {
    holds_only_without(Planted::NewestNameBelieved, with_versions, |cluster, [a, _, c, _]| {
        must_put(cluster, 1, a, version("kept"));
        for id in [2, 4] {
            let removed = must_put(cluster, id, a, version("removed")).version;
            put_without(cluster, c, id + 1, a, removal(removed));
        }
        current(cluster, c) == "kept"
    });
}

#[test]
fn the_null_version_takes_its_place_among_the_others() {
    let (mut cluster, [a, b, c, other]) = with_versions(None);
    let (cluster, suspended) = (&mut cluster, |put| under(Versioning::Suspended, put));
    must_put(cluster, 1, a, suspended(value("first null")));
    cluster.set_clock(a, AHEAD_MS);
    let id = put_without(cluster, c, 2, a, version("with an id")).version;
    assert_eq!(current(cluster, b), "with an id");
    assert_eq!(by_id(cluster, other, 2, VersionId::NULL), "first null");

    assert!(
        must_put(cluster, 3, c, suspended(value("second null")))
            .version
            .is_null()
    );
    assert_eq!(current(cluster, other), "second null");
    must_put(cluster, 4, b, suspended(marker()));
    assert_eq!(current(cluster, other), MARKER);
    put_without(cluster, c, 5, a, removal(VersionId::NULL));
    assert_eq!(current(cluster, c), "with an id");
    must_put(cluster, 6, other, removal(id));
    assert_eq!(current(cluster, c), NOTHING);
}

fn enable_versioning(cluster: &mut SmallCluster) {
    let settings = BucketSettings {
        version: 2,
        ..settings_of(Versioning::Enabled)
    };
    let mut enabled = bucket("bucket", settings);
    enabled.versions.changed_in = 2;
    register(cluster, 200, enabled);
}

/// A long put, or a delete, has read the bucket before it got versioning.
#[test]
fn a_write_with_old_settings_does_not_destroy_the_null_version() {
    let strict = |mut put: Put| {
        put.settings.strict = true;
        put
    };
    let deletion = under(Versioning::Off, marker());
    for stale in [
        value("stale"),
        strict(value("stale")),
        strict(deletion.clone()),
        deletion,
    ] {
        holds_only_without(Planted::StaleSettingsAccepted, four_nodes, |cluster, [a, b, ..]| {
            must_put(cluster, 1, a, value("null"));
            enable_versioning(cluster);
            let fault = refusal(cluster, 2, b, stale.clone());
            let is_kept = by_id(cluster, a, 3, VersionId::NULL) == "null";
            assert_eq!(fault, is_kept.then_some(WriteFault::SettingsChanged));
            is_kept
        });
    }
}

/// The forwarding node asked one home after the other, and all of them again after a change of the layout. Between distant
/// sites the put timed out.
#[test]
fn the_first_refusal_of_old_settings_is_final() {
    must_hold(four_nodes(None), |cluster, [a, _, _, other]| {
        enable_versioning(cluster);
        cluster.delay(|_, _, message| matches!(message, Message::ForwardReply { .. }));
        cluster.begin(7, other, Request::Put(value("stale")));
        let settings = LayoutSettings {
            move_bytes_per_s: 1 << 20,
            ..cluster.nodes[a].0.layout().settings()
        };
        cluster.change(a, edits(&[LayoutEdit::Tune(settings)])).expect("chosen");
        cluster.pass_ms(500);
        let (from, to, refusal) = cluster.delayed.pop().expect("a home has answered");
        cluster.deliver(to, vec![(node_at(from), refusal)]);
        let (state, fault) = (StateChange::Unchanged, WriteFault::SettingsChanged);
        cluster.answers() == [Answer::WriteFailed(WriteError { state, fault })]
    });
}

/// No time passes between two puts, so the second has the next tick. Among equal ticks the actors
/// decide, so the homes play both parts.
#[test]
fn the_marker_of_an_expiry_hides_only_the_version_that_was_read() {
    must_hold(with_versions(None), |cluster, [a, b, ..]| {
        [(10, a, b), (20, b, a)].into_iter().all(|(id, a, b)| {
            must_put(cluster, id, a, version("expired"));
            let above = get(cluster, a, 2, None).record.rank().expect("a version");
            let fresh = must_put(cluster, id + 1, b, version("fresh"));
            let date_ms = cluster.now_at(a).wall_ms + DAY_MS;
            must_put(cluster, id + 2, a, write(PutValue::ExpiryMarker { above, date_ms }));
            let is_shown = current(cluster, b) == "fresh";
            must_put(cluster, id + 3, a, removal(fresh.version));
            let record = get(cluster, b, 2, None).record;
            let shown = record.shown().expect("the marker");
            assert_eq!((shown.content.is_marker(), shown.modified_ms()), (true, date_ms));
            is_shown
        })
    });
}
