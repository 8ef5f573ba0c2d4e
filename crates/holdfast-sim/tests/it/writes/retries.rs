//! A request id names one write (rule D7), also after that write has been replaced. A retry does
//! not write it again, and another write with the same id is refused.

use bytes::Bytes;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::context::Context;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::format::hint::decode_hint;
use holdfast_core::wire::request::{Answer, Put, PutValue, Request, StateChange, WriteError, WriteFault};

use crate::one_key::{four_nodes, must_put, place, put_without, read, sloppy_value, stored, value};
use crate::planted::holds_only_without;
use crate::small_cluster::{SmallCluster, key, must_hold, node_at, settings};

fn put(name: &str, etag: &str) -> Request {
    Request::Put(Put {
        settings: settings(2),
        key: key(name),
        context: None,
        value: PutValue::Object {
            etag: etag.to_owned(),
            headers: Vec::new(),
            body: StoredBody::Inline(Bytes::copy_from_slice(etag.as_bytes())),
        },
        w: None,
        wait_all: true,
        condition: None,
    })
}

#[test]
fn an_id_of_a_write_that_was_replaced_makes_no_other() {
    let mut cluster = SmallCluster::new(3);
    assert!(matches!(cluster.ask_as(1, 0, put("k", "first")), Answer::Put(_)));
    assert!(matches!(cluster.ask_as(2, 0, put("k", "second")), Answer::Put(_)));
    assert!(
        matches!(cluster.ask_as(1, 0, put("k", "first")), Answer::Put(_)),
        "a retry is none"
    );
    let refused = Answer::WriteFailed(WriteError {
        state: StateChange::Unchanged,
        fault: WriteFault::RequestIdReused,
    });
    assert_eq!(cluster.ask_as(1, 0, put("k", "third")), refused);
    assert_eq!(cluster.ask_as(1, 0, put("other", "first")), refused);
}

/// A write was delivered twice and executed twice. The second execution put it back above a later
/// write. Nodes now remember for a while which writes were replaced.
#[test]
fn a_retry_does_not_undo_a_later_write() {
    holds_only_without(Planted::ReplacedWritesForgotten, four_nodes, |cluster, [a, b, ..]| {
        must_put(cluster, 1, a, value("old"));
        must_put(cluster, 2, b, value("new"));
        must_put(cluster, 1, a, value("old"));
        read(cluster, a, 3) == ["new"]
    });
}

/// A retry found its write replaced, and returned the coordinator's whole context. A put with that
/// context would have replaced a write that its client had never seen.
#[test]
fn a_retry_returns_no_context_that_covers_a_later_write() {
    must_hold(four_nodes(None), |cluster, [a, b, ..]| {
        must_put(cluster, 1, a, value("old"));
        let unseen = must_put(cluster, 2, b, value("new"));
        !must_put(cluster, 1, a, value("old")).context.covers(unseen.dot)
    });
}

/// A put with an old context was replaced, and then retried. The returned context covered its own
/// dot, and so all earlier dots of that life: siblings that its client had never seen.
#[test]
fn a_retry_returns_no_context_that_covers_an_earlier_sibling() {
    must_hold(four_nodes(None), |cluster, [a, b, ..]| {
        let concurrent = || Put {
            context: Some(Context::new()),
            ..value("concurrent")
        };
        let unseen = must_put(cluster, 1, a, value("unseen"));
        must_put(cluster, 2, a, concurrent());
        must_put(cluster, 3, b, value("replaces both"));
        !must_put(cluster, 2, a, concurrent()).context.covers(unseen.dot)
    });
}

/// The retry of a blind write found it replaced, and reported success. But an earlier write was
/// still a sibling, which the blind write should have replaced (rule D4).
#[test]
fn a_retry_does_not_succeed_beside_what_it_should_have_replaced() {
    must_hold(four_nodes(None), |cluster, [a, b, c, _]| {
        put_without(cluster, a, 1, b, value("earlier"));
        cluster.hold(a, b);
        cluster.hold(a, c);
        let unanswered = cluster.ask_as(2, a, Request::Put(value("blind")));
        assert!(matches!(unanswered, Answer::WriteFailed(_)), "{unanswered:?}");
        cluster.drop_held(a, b);
        cluster.drop_held(a, c);
        let replacement = Put {
            context: stored(cluster, a, "k").map(|record| record.context().clone()),
            ..value("replacement")
        };
        must_put(cluster, 3, a, replacement);
        assert_eq!(read(cluster, a, 3), ["earlier", "replacement"]);
        let retried = cluster.ask_as(2, a, Request::Put(value("blind")));
        matches!(retried, Answer::WriteFailed(_)) || !read(cluster, a, 3).contains(&"earlier".to_owned())
    });
}

/// A stand-in coordinated a retry, and counted for a home that its hint from the first attempt did not name. That home
/// never got the write from it, so the handoff could leave fewer than W copies (rule H1).
#[test]
fn a_stand_in_that_coordinates_a_retry_owes_the_homes_for_which_it_counts() {
    let (mut cluster, [a, b, c, d]) = four_nodes(None);
    let owed = |cluster: &SmallCluster| {
        let row = cluster.nodes[d].1.get(Space::Hints, &place("k").row_key());
        decode_hint(row.expect("a sound row").expect("a hint"))
            .expect("a valid hint")
            .owed
    };
    cluster.isolate(c);
    must_put(&mut cluster, 1, a, sloppy_value("retried", 3));
    assert_eq!(owed(&cluster), [node_at(c)]);
    cluster.part(d, a);
    cluster.part(d, b);
    must_put(&mut cluster, 1, d, sloppy_value("retried", 1));
    let mut homes = [a, b, c].map(node_at);
    homes.sort_unstable();
    assert_eq!(owed(&cluster), homes);
}

/// A stand-in had handed off a write, and took its next hint of the key for the replacement of that write. So it
/// acknowledged a retry, although no copy that it counted had ever seen the write (rule Q1).
#[test]
fn a_stand_in_does_not_confirm_a_retry_with_an_unrelated_hint() {
    let (mut cluster, [a, _, c, d]) = four_nodes(None);
    let hinted = |cluster: &SmallCluster| {
        let row = cluster.nodes[d].1.get(Space::Hints, &place("k").row_key());
        let row = row.expect("a sound row");
        row.map(|row| decode_hint(row).expect("a valid hint").record)
    };
    cluster.isolate(c);
    let first = must_put(&mut cluster, 1, a, sloppy_value("retried", 3));
    assert!(hinted(&cluster).is_some());
    for other in (0..4).filter(|other| *other != c) {
        cluster.join(c, other);
    }
    cluster.pass_ms(60_000);
    assert!(hinted(&cluster).is_none(), "the hint is handed off");
    cluster.isolate(d);
    must_put(&mut cluster, 2, d, sloppy_value("unrelated", 1));
    assert!(!hinted(&cluster).expect("a hint").context().covers(first.dot));
    let retried = cluster.ask_as(1, d, Request::Put(sloppy_value("retried", 1)));
    assert!(
        matches!(&retried, Answer::WriteFailed(error) if error.state != StateChange::Unchanged),
        "{retried:?}"
    );
}
