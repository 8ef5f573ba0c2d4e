//! With a bug planted, the core's checks keep the data or stop the run. Further stories use [`is_saved_by`] too.

use holdfast_core::layout::LayoutEdit;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::context::Context;
use holdfast_core::types::invariant::DeletionCheck;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::layout_message::LayoutRequest;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Put, PutValue};

use crate::members::{MINUTE_MS, edits, is_confirm};
use crate::one_key::{
    chunk, etags, four_nodes, has_chunk, must_put, place, put_without, row_of, sloppy_value, stored, value, write_chunk,
};
use crate::planted::is_saved_by;
use crate::small_cluster::{chunked_value, node_at};

#[test]
fn a_merge_keeps_a_concurrent_value() {
    is_saved_by(
        DeletionCheck::Sibling,
        Planted::SiblingDropped,
        four_nodes,
        |cluster, [a, b, ..]| {
            must_put(cluster, 1, a, value("first"));
            let concurrent = Put {
                context: Some(Context::new()),
                w: Some(1),
                ..value("second")
            };
            must_put(cluster, 2, a, concurrent);
            stored(cluster, b, "k").is_some_and(|record| etags(&record)[0] == "first")
        },
    );
}

#[test]
fn a_hint_that_no_home_has_confirmed_stays() {
    is_saved_by(
        DeletionCheck::Hint,
        Planted::HintGivenUp,
        four_nodes,
        |cluster, [a, _, c, stand_in]| {
            cluster.delay(move |_, to, message| to == c && matches!(message, Message::Write(_)));
            put_without(cluster, c, 1, a, sloppy_value("hinted", 3));
            cluster.pass_ms(20_000);
            row_of(cluster, stand_in, Space::Hints, &place("k")).is_some()
        },
    );
}

#[test]
fn a_chunk_stays_unless_every_home_was_asked() {
    is_saved_by(
        DeletionCheck::Garbage,
        Planted::DeadUnasked,
        four_nodes,
        |cluster, [a, _, c, _]| {
            let mut large = Put {
                value: chunked_value(),
                ..value("")
            };
            if let PutValue::Object {
                body: StoredBody::Chunked { manifest, .. },
                ..
            } = &mut large.value
            {
                manifest.parts[0].id = chunk().part;
            }
            write_chunk(cluster, a);
            must_put(cluster, 1, a, large);
            put_without(cluster, c, 2, a, value("small"));
            cluster.pass_ms(9 * MINUTE_MS);
            has_chunk(cluster, c)
        },
    );
}

#[test]
fn a_former_home_keeps_what_the_present_ones_have_not_confirmed() {
    is_saved_by(
        DeletionCheck::Handover,
        Planted::DroppedUnconfirmed,
        four_nodes,
        |cluster, [a, b, ..]| {
            must_put(cluster, 1, a, value("moved"));
            write_chunk(cluster, a);
            cluster.loses = |_, _, message| match message {
                Message::Layout { ask, .. } => matches!(**ask, LayoutRequest::Lacks(..)),
                _ => is_confirm(message),
            };
            cluster
                .change(b, edits(&[LayoutEdit::Drain(node_at(a))]))
                .expect("chosen");
            cluster.pass_ms(MINUTE_MS);
            stored(cluster, a, "k").is_some() && has_chunk(cluster, a)
        },
    );
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "rule Q1: the coordinator syncs its dot")]
fn an_early_acknowledgement_fails_an_assertion() {
    let (mut cluster, [a, ..]) = four_nodes(Some(Planted::AnswerBeforeOwnSync));
    cluster.nodes[a].0.check_despite_planted_fault();
    must_put(&mut cluster, 1, a, value("synced"));
    cluster.stall_disk(a);
    must_put(&mut cluster, 2, a, value("not synced"));
}
