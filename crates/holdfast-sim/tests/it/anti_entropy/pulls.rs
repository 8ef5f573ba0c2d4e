//! A home pulls each record that it has missed once, and confirms only what it has synced (rule A3).

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use holdfast_core::config::MESSAGE_LIFE_MS;
use holdfast_core::node::Input;
use holdfast_core::types::comparison::ComparisonReason;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::PEER_LEVEL_MIN;
use holdfast_core::wire::message::{Comparison, Message, ReadResult, RecordCopy};
use holdfast_core::wire::pull_message::{PullReply, PullRequest};
use holdfast_core::wire::request::{Put, PutValue};

use crate::one_key::{damage, etags, four_nodes, must_put, place, row_of, sloppy_value, stored, value};
use crate::small_cluster::{SmallCluster, key, node_at};

const KEYS: u128 = 100;

/// Writes each key, with `age` and its number as the body.
fn put_all(cluster: &mut SmallCluster, first_id: u128, age: &str) {
    for number in 0..KEYS {
        let put = Put {
            key: key(&number.to_string()),
            ..value(&format!("{age} {number}"))
        };
        must_put(cluster, first_id + number, 0, put);
    }
}

fn count_missing(cluster: &SmallCluster, at: usize) -> usize {
    let names = (0..KEYS).map(|number| number.to_string());
    names
        .filter(|name| stored(cluster, at, name) != stored(cluster, 0, name))
        .count()
}

/// Three nodes with some distance between them. The last one was away while all keys were overwritten.
fn after_an_absence() -> SmallCluster {
    let mut cluster = SmallCluster::new(3);
    put_all(&mut cluster, 1, "old");
    cluster.pass_ms(5_000);
    cluster.isolate(2);
    put_all(&mut cluster, 1 + KEYS, "new");
    cluster.latency_us = |_, _| 10_000;
    cluster
}

fn bring_back(cluster: &mut SmallCluster, at: usize) {
    (0..cluster.nodes.len())
        .filter(|other| *other != at)
        .for_each(|other| cluster.join(at, other));
    cluster.pass_ms(10_000);
}

/// Collects the small bodies that cross between nodes from now on.
fn watch_bodies(cluster: &mut SmallCluster) -> Rc<RefCell<Vec<Bytes>>> {
    let crossed = Rc::new(RefCell::new(Vec::new()));
    let seen = Rc::clone(&crossed);
    cluster.delay(move |_, _, message| {
        let note = |copy: &RecordCopy| {
            seen.borrow_mut()
                .extend(copy.bodies.iter().map(|(_, body)| body.clone()))
        };
        match message {
            Message::Write(write) => note(&write.copy),
            Message::ReadReply {
                result: Ok(ReadResult::Copy(copy)),
                ..
            } => note(copy),
            Message::PullReply { reply, .. } => {
                if let PullReply::Records(fetched) = &**reply {
                    fetched.records.iter().for_each(|(_, copy)| note(copy));
                }
            }
            _ => {}
        }
        false
    });
    crossed
}

fn is_batch(message: &Message) -> bool {
    matches!(message, Message::PullReply { reply, .. } if matches!(**reply, PullReply::Records(_)))
}

fn is_offer(message: &Message) -> bool {
    matches!(message, Message::Pull { ask, .. } if matches!(**ask, PullRequest::Offer(_)))
}

/// Each member repaired each key by reading the bodies of all homes, so a thin link carried a body up to 58 times.
#[test]
fn each_missed_body_crosses_once_and_no_outdated_one() {
    let mut cluster = after_an_absence();
    let crossed = watch_bodies(&mut cluster);
    bring_back(&mut cluster, 2);
    assert_eq!(count_missing(&cluster, 2), 0);
    assert_eq!(crossed.borrow().len(), KEYS as usize);
    assert!(crossed.borrow().iter().all(|body| body.starts_with(b"new")));
}

/// The holder listed and offered every key that the home was pulling from it, which cost a third of an object of 1 KiB.
#[test]
fn a_far_holder_compares_only_after_the_home_has_pulled() {
    let mut cluster = after_an_absence();
    cluster.feed(2, Input::Pinged(node_at(0), 20_000));
    cluster.loses = |from, _, message| from == 0 && matches!(message, Message::Compare { .. });
    let offers = Rc::new(RefCell::new(0));
    let seen = Rc::clone(&offers);
    cluster.delay(move |from, to, message| {
        *seen.borrow_mut() += usize::from((from, to) == (0, 2) && matches!(message, Message::Pull { .. }));
        is_batch(message)
    });
    cluster.join(0, 2);
    cluster.pass_whole_ms(500);
    assert!(!cluster.delayed.is_empty());
    cluster.loses = |_, _, _| false;
    cluster.pass_whole_ms(2_000);
    assert_eq!(*offers.borrow(), 0);
    cluster.end_delays();
    cluster.pass_ms(10_000);
    assert_eq!(count_missing(&cluster, 2), 0);
    assert_eq!(cluster.comparison(0, 2, ComparisonReason::CatchUp), None);
}

/// Overwritten keys leave the counts equal, so each range of 16 keys cost a round trip of its own.
#[test]
fn a_range_in_which_most_records_differ_is_listed_at_once() {
    let mut cluster = after_an_absence();
    let lists = Rc::new(RefCell::new(0));
    let seen = Rc::clone(&lists);
    cluster.delay(move |from, _, message| {
        let is_list = matches!(
            message,
            Message::CompareReply {
                result: Ok(Comparison::Rows(_)),
                ..
            }
        );
        *seen.borrow_mut() += usize::from(from == 0 && is_list);
        false
    });
    cluster.join(0, 2);
    cluster.pass_ms(10_000);
    assert_eq!(count_missing(&cluster, 2), 0);
    assert!(*lists.borrow() <= 3, "{lists:?}");
}

/// Every full reply doubled the next batch, so the holder loaded half as many bodies again as it could send.
#[test]
fn a_pull_asks_for_no_more_records_than_fit_into_a_reply() {
    let mut cluster = SmallCluster::new(3);
    cluster.isolate(2);
    for number in 0..KEYS {
        let mut put = Put {
            key: key(&number.to_string()),
            ..value("large")
        };
        if let PutValue::Object { body, .. } = &mut put.value {
            *body = StoredBody::Inline(vec![0; 16 << 10].into());
        }
        must_put(&mut cluster, 1 + number, 0, put);
    }
    let asked = Rc::new(RefCell::new(0));
    let seen = Rc::clone(&asked);
    cluster.delay(move |_, _, message| {
        if let Message::Pull { ask, .. } = message
            && let PullRequest::Fetch(wanted) = &**ask
        {
            *seen.borrow_mut() += wanted.len();
        }
        false
    });
    cluster.join(0, 2);
    cluster.pass_ms(10_000);
    assert_eq!(count_missing(&cluster, 2), 0);
    assert!(*asked.borrow() <= 120, "{asked:?}");
}

#[test]
fn a_home_that_begins_no_comparison_is_offered_what_it_lacks() {
    let mut cluster = after_an_absence();
    cluster.loses = |from, _, message| from == 2 && matches!(message, Message::Compare { .. });
    let crossed = watch_bodies(&mut cluster);
    bring_back(&mut cluster, 2);
    assert_eq!((count_missing(&cluster, 2), crossed.borrow().len()), (0, KEYS as usize));
}

#[test]
fn a_member_of_the_last_release_catches_up_without_pulls() {
    let mut cluster = SmallCluster::new(3);
    cluster.nodes[2].0.pretend_format_level(PEER_LEVEL_MIN);
    cluster.pass_ms(5_000);
    cluster.isolate(2);
    put_all(&mut cluster, 1, "new");
    cluster.loses = |from, _, message| from == 2 && matches!(message, Message::Compare { .. });
    cluster.delay(|_, _, message| matches!(message, Message::Pull { .. }));
    bring_back(&mut cluster, 2);
    assert_eq!((count_missing(&cluster, 2), cluster.delayed.len()), (0, 0));
}

#[test]
fn a_holder_that_falls_silent_does_not_keep_its_keys_claimed() {
    let mut cluster = after_an_absence();
    cluster.loses = |from, _, message| from == 0 && is_batch(message);
    bring_back(&mut cluster, 2);
    assert_eq!(count_missing(&cluster, 2), 0);
}

#[test]
fn a_damaged_body_holds_up_no_other_record() {
    let mut cluster = after_an_absence();
    damage(&mut cluster, 0, Space::Bodies, &place("7"));
    cluster.join(0, 2);
    cluster.pass_ms(10_000);
    assert_eq!(count_missing(&cluster, 2), 0);
}

/// A batch that is older than two message lives could bring back a key that all homes have forgotten (rule G2).
#[test]
fn an_expired_batch_is_dropped() {
    let mut cluster = after_an_absence();
    cluster.latency_us = |_, _| 0;
    cluster.delay(|_, to, message| to == 2 && is_batch(message));
    cluster.join(0, 2);
    cluster.pass_ms(1_000);
    let age = |cluster: &mut SmallCluster, by_ms| {
        let mut batches = cluster.delayed.clone();
        assert!(!batches.is_empty());
        for (from, to, mut envelope) in batches.drain(..) {
            envelope.header.content_ms -= by_ms;
            cluster.feed(to, Input::Peer(node_at(from), envelope));
        }
        count_missing(cluster, 2)
    };
    assert_eq!(age(&mut cluster, 2 * MESSAGE_LIFE_MS), KEYS as usize);
    assert!(age(&mut cluster, 0) < KEYS as usize);
}

/// The fourth node holds a hint of `k` for the third home, from which it is far. Only that hint can reach the home.
fn with_a_far_stand_in() -> (SmallCluster, [usize; 4]) {
    let (mut cluster, roles @ [a, _, c, other]) = four_nodes(None);
    cluster.pass_ms(5_000);
    cluster.isolate(c);
    must_put(&mut cluster, 1, a, sloppy_value("owed", 3));
    cluster.feed(other, Input::Pinged(node_at(c), 40_000));
    (cluster, roles)
}

fn has_hint(cluster: &SmallCluster, at: usize) -> bool {
    row_of(cluster, at, Space::Hints, &place("k")).is_some()
}

#[test]
fn an_offered_hint_stays_until_its_home_has_synced_it() {
    let (mut cluster, [_, _, c, other]) = with_a_far_stand_in();
    cluster.loses = |_, _, message| matches!(message, Message::Write(_));
    cluster.stall_disk(c);
    cluster.join(c, other);
    cluster.pass_ms(10_000);
    assert!(stored(&cluster, c, "k").is_some() && has_hint(&cluster, other));
    cluster.resume_disk();
    cluster.pass_ms(1_000);
    assert!(!has_hint(&cluster, other));
}

#[test]
fn a_hint_that_changes_during_its_offer_is_delivered_again() {
    let (mut cluster, [a, _, c, other]) = with_a_far_stand_in();
    cluster.delay(|_, _, message| matches!(message, Message::PullReply { .. }) && !is_batch(message));
    cluster.join(c, other);
    cluster.pass_ms(2_000);
    must_put(&mut cluster, 2, a, sloppy_value("newer", 3));
    cluster.end_delays();
    assert!(has_hint(&cluster, other));
    cluster.pass_ms(10_000);
    assert!(!has_hint(&cluster, other));
    assert!(etags(&stored(&cluster, c, "k").expect("delivered")).contains(&"newer".to_owned()));
}

#[test]
fn a_hint_sends_no_body_that_its_far_home_has_already() {
    let (mut cluster, [a, _, c, other]) = with_a_far_stand_in();
    cluster.loses_comparisons = false;
    cluster.join(c, a);
    cluster.join(c, other);
    let crossed = watch_bodies(&mut cluster);
    cluster.pass_ms(500);
    assert!(stored(&cluster, c, "k").is_some() && has_hint(&cluster, other));
    crossed.borrow_mut().clear();
    cluster.pass_ms(5_000);
    assert!(!has_hint(&cluster, other) && crossed.borrow().is_empty());
}

/// An unconfirmed disk answers no reads, so a write would be invisible if the stand-in dropped its hint (rule H3).
#[test]
fn an_unconfirmed_home_confirms_no_offer() {
    let (mut cluster, [_, _, c, other]) = with_a_far_stand_in();
    cluster.restart_alone(c);
    cluster.delay(|_, _, message| is_offer(message));
    cluster.join(c, other);
    cluster.pass_ms(2_000);
    assert!(!cluster.delayed.is_empty());
    cluster.end_delays();
    cluster.pass_ms(10_000);
    assert!(has_hint(&cluster, other));
}
