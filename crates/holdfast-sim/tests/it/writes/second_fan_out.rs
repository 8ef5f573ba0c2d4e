//! A blind put writes again above the siblings that homes show it, as often as necessary and no
//! more (rule D4).

use holdfast_core::types::planted::Planted;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::Request;

use crate::one_key::{acknowledged, four_nodes, must_put, put_without, read, roles, sloppy_value, value};
use crate::planted::holds_only_without;
use crate::small_cluster::must_hold;

/// The first fan-out of a blind write ended late, after another write had replaced it. Its second fan-out
/// then covered the newer write, and the old value returned.
#[test]
fn a_slow_write_that_was_replaced_makes_no_second_fan_out() {
    holds_only_without(
        Planted::SecondFanOutAfterReplacement,
        four_nodes,
        |cluster, [a, b, ..]| {
            cluster.loses = |_, to, message| to == roles()[0] && matches!(message, Message::WriteReply { .. });
            cluster.begin(1, a, Request::Put(value("old")));
            must_put(cluster, 2, b, value("new"));
            cluster.pass_ms(1_500);
            cluster.loses = |_, _, _| false;
            cluster.answer();
            read(cluster, a, 3) == ["new"]
        },
    );
}

/// A home and a stand-in met the first fan-out of a blind write, and neither knew a write that two
/// homes had acknowledged. A home showed that write in the second fan-out, but the put ended without
/// replacing it.
#[test]
fn a_fan_out_that_a_stand_in_helped_to_meet_is_not_the_last_but_one() {
    must_hold(four_nodes(None), |cluster, [a, b, c, other]| {
        let earlier = put_without(cluster, a, 1, b, value("on two homes"));
        // The stand-in's own hint is the reason for the second fan-out.
        cluster.isolate(other);
        must_put(cluster, 2, other, sloppy_value("hinted", 1));
        cluster.join(a, other);
        cluster.part(a, b);
        cluster.hold(a, c);
        cluster.hold(other, a);
        cluster.begin(3, a, Request::Put(sloppy_value("blind", 2)));
        let first_reply = cluster.copy_held(other, a);
        cluster.deliver(a, first_reply);
        cluster.release(a, c);
        acknowledged(cluster.answer()).context.covers(earlier.dot)
    });
}
