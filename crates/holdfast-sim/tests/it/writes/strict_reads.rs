//! A strict read waits for the proposals that its homes hold (rule C5). Fewer than one seed in a thousand needs that.

use holdfast_core::layout::LayoutEdit::{Cancel, Drain};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::layout_message::LayoutRequest;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, Get, Put, Request, WantedBodies};
use holdfast_core::wire::round_message::RoundRequest;

use crate::members::edits;
use crate::one_key::{four_nodes, register_bucket, value};
use crate::small_cluster::{SmallCluster, key, must_hold, node_at, settings};

const STRICT: BucketSettings = BucketSettings {
    strict: true,
    sloppy: false,
    ..settings(2)
};

fn is_found(cluster: &mut SmallCluster, at: usize) -> bool {
    let get = Get {
        settings: STRICT,
        key: key("k"),
        r: None,
        bodies: WantedBodies::None,
        version: None,
    };
    cluster.begin(2, at, Request::Get(get));
    // The answer to the put may come first.
    loop {
        if let Answer::Got(got) = cluster.answer() {
            return got.record.visible().is_some();
        }
    }
}

#[test]
fn a_value_that_one_reader_has_seen_is_seen_by_the_next() {
    must_hold(four_nodes(None), |cluster, [a, b, _, _]| {
        register_bucket(cluster, "bucket", STRICT);
        cluster.delay(move |from, _, message| match message {
            Message::Round { ask, .. } => from == a && matches!(**ask, RoundRequest::Commit(..)),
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
        assert!(is_found(cluster, a));
        cluster.isolate(a);
        is_found(cluster, b)
    });
}

/// `d` accepts a proposal as a joining home and misses the commit. Then a home fails, and the change is cancelled.
#[test]
fn a_former_home_does_not_wait_for_its_proposal() {
    let (mut cluster, [a, _, c, d]) = four_nodes(None);
    register_bucket(&mut cluster, "bucket", STRICT);
    cluster.delay(move |_, to, message| match message {
        Message::Round { ask, .. } => to == d && matches!(**ask, RoundRequest::Commit(..)),
        Message::Layout { ask, .. } => matches!(**ask, LayoutRequest::Report | LayoutRequest::Lacks(..)),
        _ => false,
    });
    cluster.change(a, edits(&[Drain(node_at(c))])).expect("chosen");
    let put = Put {
        settings: STRICT,
        ..value("new")
    };
    assert!(matches!(cluster.ask_as(1, a, Request::Put(put)), Answer::Put(_)));
    cluster.isolate(c);
    cluster.change(a, edits(&[Cancel])).expect("chosen");
    assert!(is_found(&mut cluster, d));
    assert_eq!(cluster.nodes[d].1.rows(Space::Proposals).count(), 1);
}
