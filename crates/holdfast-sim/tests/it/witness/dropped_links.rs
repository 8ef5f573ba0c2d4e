//! What a refill has waited for outlasts a dropped link, but not a restart of the refilling member (rules E8, W3).

use std::cell::Cell;

use holdfast_core::types::comparison::{ComparisonObstacle, ComparisonReason, ComparisonState};
use holdfast_core::wire::message::Message;
use holdfast_core::wire::piece_message::PieceRequest;

use super::{
    FIRST, OBJECTS, SECOND, WITNESS, can_lose_host, cut, lie_on, links_of, mend, must_regain_budget, servers, write,
};
use crate::members::MINUTE_MS;

fn is_report(message: &Message) -> bool {
    matches!(message, Message::Piece { ask, .. } if **ask == PieceRequest::Compared)
}

/// Each return of the refilling member restarted the wait of two message lives, so the refill never ended. Each
/// connection here carries only a quarter of the chunks, so none of them may have to cross twice.
#[test]
fn a_refill_ends_although_its_link_drops_every_two_minutes() {
    let (mut cluster, machines) = servers([1, 1], None);
    write(&mut cluster, &[FIRST], OBJECTS);
    let line = links_of(&machines, SECOND);
    cluster.wipe(SECOND, true);
    for _ in 0..4 {
        cut(&mut cluster, &line);
        cluster.pass_ms(15_000);
        assert!(!lie_on(&cluster, &machines, OBJECTS, &[FIRST, SECOND]));
        let sent_count = Cell::new(0);
        cluster.delay(move |_, _, message| {
            matches!(message, Message::Piece { ask, .. } if matches!(**ask, PieceRequest::Read(_)))
                && sent_count.replace(sent_count.get() + 1) >= OBJECTS.count() / 4
        });
        mend(&mut cluster, &line);
        cluster.pass_ms(2 * MINUTE_MS - 15_000);
    }
    assert!(lie_on(&cluster, &machines, OBJECTS, &[FIRST, SECOND]));
    assert!(can_lose_host(&cluster, FIRST));
}

/// The witness loses its disk again while gossip still describes its former process, for which all waits are over.
#[test]
fn a_second_loss_gets_no_report_before_gossip_has_shown_it() {
    let (mut cluster, _) = servers([1, 1], None);
    cluster.delay(|_, _, message| is_report(message));
    cluster.wipe(WITNESS, true);
    cluster.pass_ms(3 * MINUTE_MS);
    assert!(!std::mem::take(&mut cluster.delayed).is_empty());

    cluster.loses_datagrams = true;
    cluster.wipe(WITNESS, true);
    cluster.pass_ms(1_000);
    assert!(cluster.delayed.is_empty());
    let state = cluster.comparison(FIRST, WITNESS, ComparisonReason::MemberRefill);
    assert_eq!(state, Some(ComparisonState::Blocked(ComparisonObstacle::Gossip)));

    cluster.loses_datagrams = false;
    cluster.pass_ms(MINUTE_MS);
    assert!(cluster.delayed.is_empty());
    cluster.end_delays();
    must_regain_budget(&mut cluster, FIRST);
}
