//! An audit read calls a version lost only if every member has answered (rule U1).

use holdfast_core::types::reserved::AUDIT_READ;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, Get, ReadFault, Request, WantedBodies};

use crate::one_key::{damage, four_nodes, must_put, place, value};
use crate::small_cluster::{SmallCluster, key, node_at, settings};

fn audit(cluster: &mut SmallCluster, at: usize) -> Answer {
    let get = Get {
        settings: settings(2),
        key: key("k"),
        r: None,
        bodies: WantedBodies::All,
        version: None,
    };
    cluster.ask_as(AUDIT_READ.0, at, Request::WholeGet(get))
}

#[test]
fn a_body_that_is_damaged_on_all_homes_is_lost_only_if_no_member_is_silent() {
    let (mut cluster, [a, b, c, d]) = four_nodes(None);
    must_put(&mut cluster, 1, a, value("body"));
    let answer = audit(&mut cluster, a);
    assert!(matches!(answer, Answer::WholeGot(got, gap) if got.bodies.len() == 1 && gap.is_empty()));

    for home in [a, b, c] {
        damage(&mut cluster, home, Space::Bodies, &place("k"));
    }
    assert_eq!(audit(&mut cluster, a), Answer::ReadFailed(ReadFault::Lost));

    cluster.delay(move |_, to, message| to == d && matches!(message, Message::Read { .. }));
    let answer = audit(&mut cluster, a);
    assert!(matches!(answer, Answer::ReadFailed(ReadFault::Unavailable { down, .. }) if down == [node_at(d)]));
}
