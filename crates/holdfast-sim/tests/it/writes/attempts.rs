//! A forwarded write goes to the next home when the first one does not answer. The first home may
//! have made an *attempt*: a sibling that it could not report (rule D7).

use holdfast_core::types::context::Context;
use holdfast_core::types::ids::Dot;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, Put, Request, StateChange, WriteFault};

use crate::one_key::{
    acknowledged, etags, four_nodes, must_put, put_without, read, roles, sloppy_value, stored, value,
};
use crate::planted::holds_only_without;
use crate::small_cluster::{SmallCluster, must_hold, node_at};

/// The request id of the forwarded write.
const FORWARDED: u128 = 2;

/// Restarts a node so that its operations end without a last message.
fn kill(cluster: &mut SmallCluster, at: usize) {
    cluster.freeze(at);
    cluster.restart(at);
}

/// The first home writes the forwarded put to its own disk, and dies before another node has it.
fn leave_an_attempt(cluster: &mut SmallCluster) {
    let [a, b, c, other] = roles();
    cluster.hold(a, b);
    cluster.hold(a, c);
    cluster.begin(FORWARDED, other, Request::Put(value("forwarded")));
    cluster.drop_held(a, b);
    cluster.drop_held(a, c);
    kill(cluster, a);
    assert_eq!(etags(&stored(cluster, a, "k").expect("the attempt")), ["forwarded"]);
}

/// The attempt replaces a write that the second home has missed, and the third home gets no more
/// writes. So only the first home's context tells of that write, whose dot this returns.
fn replace_by_an_attempt(cluster: &mut SmallCluster) -> Dot {
    let [_, b, c, _] = roles();
    let replaced = put_without(cluster, b, 1, c, value("replaced"));
    cluster.loses = |_, to, message| to == roles()[2] && matches!(message, Message::Write(_));
    leave_an_attempt(cluster);
    replaced.dot
}

/// The second home does the write again, and the first one merges its attempt away. The second home
/// and the forwarding node die before the first home's reply arrives.
fn merge_the_attempt_away(cluster: &mut SmallCluster) {
    let [a, b, _, other] = roles();
    cluster.hold(a, b);
    cluster.pass_ms(2_500);
    cluster.drop_held(a, b);
    kill(cluster, other);
    kill(cluster, b);
    let siblings = |at| stored(cluster, at, "k").expect("written").siblings().to_vec();
    assert_eq!(siblings(a), siblings(b));
}

fn loses_answers_of_the_first_home(from: usize, _: usize, message: &Message) -> bool {
    from == roles()[0] && matches!(message, Message::ForwardReply { .. })
}

/// A node forwarded a write to further homes after the first had not answered. It passed on their
/// *nothing changed*, although the first home had stored the write.
#[test]
fn a_refusal_after_an_attempt_leaves_the_outcome_unknown() {
    must_hold(four_nodes(None), |cluster, [a, b, c, other]| {
        cluster.nodes[b].1.set_full(true);
        cluster.nodes[c].1.set_full(true);
        cluster.loses = loses_answers_of_the_first_home;
        let answer = cluster.ask(other, Request::Put(value("forwarded")));
        assert!(stored(cluster, a, "k").is_some());
        matches!(answer, Answer::WriteFailed(error) if error.state == StateChange::Unknown)
    });
}

/// The forwarding node then stood in itself, and said *nothing changed* because its own hint was full of siblings.
#[test]
fn too_many_siblings_after_an_attempt_leave_the_outcome_unknown() {
    let (mut cluster, [a, .., other]) = four_nodes(None);
    let concurrent = |id: u128| Put {
        context: Some(Context::new()),
        ..sloppy_value(&id.to_string(), 1)
    };
    cluster.isolate(other);
    for id in 1..=100 {
        must_put(&mut cluster, id, other, concurrent(id));
    }
    cluster.delay(|_, _, message| matches!(message, Message::Write(_) | Message::ForwardReply { .. }));
    cluster.join(a, other);
    cluster.begin(101, other, Request::Put(concurrent(101)));
    cluster.part(a, other);
    let Answer::WriteFailed(error) = cluster.answer() else {
        panic!("the hint took another sibling")
    };
    assert!(stored(&cluster, a, "k").is_some());
    assert_eq!(
        (error.fault, error.state),
        (WriteFault::TooManySiblings, StateChange::Unknown)
    );
}

/// A home could not reach the other homes for two seconds. The forwarded write went to a second
/// home as well, and became two siblings. The first home now renews its go-ahead.
#[test]
fn a_home_that_renews_its_go_ahead_stays_the_coordinator() {
    must_hold(four_nodes(None), |cluster, [a, b, c, other]| {
        cluster.hold(a, b);
        cluster.hold(a, c);
        cluster.begin(FORWARDED, other, Request::Put(value("forwarded")));
        cluster.pass_ms(3_000);
        cluster.release(a, b);
        acknowledged(cluster.answer()).coordinator == node_at(a)
    });
}

/// A home made an attempt and was cut off. The next home did the write again, and a later write
/// replaced that one. The attempt stayed as a sibling for ever.
#[test]
fn the_next_home_covers_the_attempt() {
    must_hold(four_nodes(None), |cluster, [_, b, ..]| {
        leave_an_attempt(cluster);
        cluster.loses = |_, to, message| to == roles()[0] && matches!(message, Message::Write(_));
        acknowledged(cluster.answer());
        must_put(cluster, 3, b, value("later"));
        read(cluster, b, 3) == ["later"]
    });
}

/// The next home covered an attempt by its dot. That also covers all earlier dots of the life, so
/// siblings disappeared that the client had never seen.
#[test]
fn covering_an_attempt_spares_the_rest_of_its_life() {
    holds_only_without(Planted::AttemptCoveredByDot, four_nodes, |cluster, [a, b, _, other]| {
        must_put(cluster, 1, a, value("unseen"));
        cluster.loses = loses_answers_of_the_first_home;
        let concurrent = Put {
            context: Some(Context::new()),
            ..value("forwarded")
        };
        assert_eq!(must_put(cluster, FORWARDED, other, concurrent).coordinator, node_at(b));
        read(cluster, b, 3) == ["unseen", "forwarded"]
    });
}

/// A home held only an attempt at the write that it was sent, and showed nothing. So the
/// acknowledged write never covered what the attempt had replaced.
#[test]
fn a_home_shows_what_its_attempt_has_replaced() {
    must_hold(four_nodes(None), |cluster, _| {
        let replaced = replace_by_an_attempt(cluster);
        acknowledged(cluster.answer()).context.covers(replaced)
    });
}

/// The same one step later: the home had merged its attempt away, and a retry continued the write.
/// The retry claimed only its dot, so the home saw no reason to show its context.
#[test]
fn a_retry_learns_what_an_attempt_has_replaced() {
    must_hold(four_nodes(None), |cluster, [_, b, ..]| {
        let replaced = replace_by_an_attempt(cluster);
        merge_the_attempt_away(cluster);
        must_put(cluster, FORWARDED, b, value("forwarded"))
            .context
            .covers(replaced)
    });
}

/// The same for the next write of the key. It covered the only sibling that the home held, so the
/// home showed nothing.
#[test]
fn the_next_write_learns_what_an_attempt_has_replaced() {
    must_hold(four_nodes(None), |cluster, [_, b, ..]| {
        let replaced = replace_by_an_attempt(cluster);
        merge_the_attempt_away(cluster);
        must_put(cluster, 3, b, value("next")).context.covers(replaced)
    });
}

/// A retry was shown the attempts at its own write, or what that write had replaced. It took them
/// for unknown siblings, and wrote a second time.
#[test]
fn what_a_write_has_replaced_is_no_reason_to_write_it_again() {
    must_hold(four_nodes(None), |cluster, [_, b, c, _]| {
        must_put(cluster, 1, c, value("replaced"));
        leave_an_attempt(cluster);
        let first = acknowledged(cluster.answer());
        must_put(cluster, FORWARDED, b, value("forwarded")).dot == first.dot
    });
}

/// The third home, whose clock is behind, misses a forwarded write that needs two homes, and the write that replaces it.
/// The client of the forwarded write gets no answer.
fn miss_a_forwarded_write(cluster: &mut SmallCluster) {
    let [_, b, c, _] = roles();
    cluster.set_clock(c, -5_000);
    cluster.loses = |_, to, message| to == roles()[2] && matches!(message, Message::Write(_));
    cluster.isolate(c);
    leave_an_attempt(cluster);
    acknowledged(cluster.answer());
    must_put(cluster, 3, b, value("older"));
}

/// A client's retry got a tick that the first forwarding had covered. A merge dropped the sibling of the retry but applied
/// its context, so the write that the retry had replaced was lost without a successor.
#[test]
fn a_retry_that_has_replaced_a_write_is_not_dropped_as_an_attempt() {
    holds_only_without(Planted::RetryCoveredAsAttempt, four_nodes, |cluster, [a, b, c, _]| {
        miss_a_forwarded_write(cluster);
        cluster.join(b, c);
        let concurrent = Put {
            context: Some(Context::new()),
            ..value("acknowledged")
        };
        must_put(cluster, 4, c, concurrent);
        cluster.hold(a, c);
        cluster.hold(b, c);
        cluster.begin(FORWARDED, c, Request::Put(value("forwarded")));
        cluster.drop_held(a, c);
        cluster.drop_held(b, c);
        kill(cluster, c);
        read(cluster, b, 3) == ["forwarded", "older"]
    });
}

/// The same beyond a partition, where the retry is even acknowledged. The same node forwards it again.
#[test]
fn a_second_forwarding_is_not_covered_by_the_first() {
    holds_only_without(
        Planted::RetryCoveredAsAttempt,
        four_nodes,
        |cluster, [a, b, c, other]| {
            miss_a_forwarded_write(cluster);
            cluster.isolate(c);
            cluster.isolate(other);
            cluster.join(c, other);
            must_put(cluster, 4, other, sloppy_value("acknowledged", 2));
            must_put(cluster, FORWARDED, other, sloppy_value("forwarded", 2));
            cluster.join(a, c);
            cluster.join(b, c);
            read(cluster, b, 3) == ["forwarded", "older"]
        },
    );
}

/// A client may also read again, and repeat its request id with the newer context.
#[test]
fn a_retry_with_a_newer_context_is_not_dropped_as_an_attempt() {
    holds_only_without(
        Planted::RetryCoveredAsAttempt,
        four_nodes,
        |cluster, [_, b, c, other]| {
            let replacing = |context| Put {
                context: Some(context),
                ..sloppy_value("forwarded", 1)
            };
            cluster.set_clock(c, -5_000);
            cluster.isolate(c);
            cluster.loses = loses_answers_of_the_first_home;
            must_put(cluster, FORWARDED, other, replacing(Context::new()));
            must_put(cluster, 3, b, value("older"));
            let newer = must_put(cluster, 4, c, sloppy_value("acknowledged", 1)).context;
            must_put(cluster, FORWARDED, c, replacing(newer));
            cluster.join(b, c);
            read(cluster, b, 3) == ["forwarded", "older"]
        },
    );
}

/// The forwarding node has no message from which to take the nonce of its own attempt.
#[test]
fn a_forwarding_node_that_stands_in_covers_the_attempt_of_a_home() {
    must_hold(four_nodes(None), |cluster, [a, b, .., other]| {
        cluster.loses = loses_answers_of_the_first_home;
        cluster.begin(FORWARDED, other, Request::Put(sloppy_value("forwarded", 1)));
        cluster.isolate(other);
        assert_eq!(acknowledged(cluster.answer()).coordinator, node_at(other));
        cluster.join(a, other);
        cluster.pass_ms(20_000);
        read(cluster, b, 3) == ["forwarded"]
    });
}
