//! A strict read waits for the proposals that its homes hold (rule C5). Fewer than one seed in a thousand needs that.

use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, Get, Put, Request, WantedBodies};
use holdfast_core::wire::round_message::RoundRequest;

use crate::one_key::{four_nodes, register_bucket, value};
use crate::planted::holds_only_without;
use crate::small_cluster::{SmallCluster, key, settings};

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
    holds_only_without(Planted::ReadIgnoresProposals, four_nodes, |cluster, [a, b, _, _]| {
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
