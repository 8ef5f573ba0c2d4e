//! A node serves no request while gossip shows a running member whose release it refuses (rule L8).

use holdfast_core::layout::LayoutEdit::{Join, Tune};
use holdfast_core::node::EndCause;
use holdfast_core::registry::{bucket_row_key, system_settings};
use holdfast_core::types::ids::{ObjectKey, SYSTEM_BUCKET};
use holdfast_core::wire::PEER_LEVEL_MIN;
use holdfast_core::wire::effect::Notice;
use holdfast_core::wire::request::{
    Answer, Get, ReadFault, Request, StateChange, WantedBodies, WriteError, WriteFault,
};

use crate::members::edits;
use crate::one_key::{etags, four_nodes, must_put, read, sloppy_value, value};
use crate::small_cluster::{SmallCluster, key, member, node_at, settings};

/// The homes of `k` store "first". The fourth node runs an older release, with which they only gossip.
fn beside_an_older_stand_in() -> (SmallCluster, [usize; 4]) {
    let (mut cluster, roles @ [a, b, c, old]) = four_nodes(None);
    must_put(&mut cluster, 1, a, value("first"));
    cluster.nodes[old].0.pretend_format_level(PEER_LEVEL_MIN - 1);
    for home in [a, b, c] {
        cluster.lose(home, old);
        cluster.lose(old, home);
    }
    cluster.pass_ms(5_000);
    (cluster, roles)
}

fn get() -> Get {
    Get {
        settings: settings(2),
        key: key("k"),
        r: None,
        bodies: WantedBodies::All,
        version: None,
    }
}

/// The older member acknowledges a write, and can deliver its hint to no home. The homes would show the former value.
#[test]
fn requests_are_refused_until_the_older_member_is_upgraded() {
    let (mut cluster, [a, _, _, old]) = beside_an_older_stand_in();
    must_put(&mut cluster, 2, old, sloppy_value("second", 1));
    cluster.pass_ms(60_000);

    let (needed, reached, down) = (1, 0, vec![node_at(old)]);
    assert!(cluster.notices.contains(&Notice::OlderMembers(down.clone())));
    let fault = ReadFault::Unavailable {
        needed,
        reached,
        down: down.clone(),
    };
    assert_eq!(cluster.ask(a, Request::Get(get())), Answer::ReadFailed(fault));
    let (state, fault) = (
        StateChange::Unchanged,
        WriteFault::Unavailable { needed, reached, down },
    );
    let answer = cluster.ask_as(3, a, Request::Put(value("refused")));
    assert_eq!(answer, Answer::WriteFailed(WriteError { state, fault }));

    cluster.restart(old);
    cluster.pass_ms(3_000);
    assert_eq!(cluster.notices.last(), Some(&Notice::OlderMembers(Vec::new())));
    let Answer::Got(got) = cluster.ask(a, Request::Get(get())) else {
        panic!("the node does not serve again");
    };
    assert_eq!(etags(&got.record).last().map(String::as_str), Some("second"));
}

#[test]
fn requests_are_served_once_the_older_member_has_stopped_or_died() {
    for (cause, wait_ms) in [(EndCause::Operator, 0), (EndCause::Failure, 20_000)] {
        let (mut cluster, [a, _, _, old]) = beside_an_older_stand_in();
        assert_eq!(cluster.nodes[a].0.older_members(), [node_at(old)]);
        cluster.end(old, cause);
        cluster.pass_ms(wait_ms);
        assert_eq!(read(&mut cluster, a, 2), ["first"]);
    }
}

/// After a stopped upgrade, the stored level of a member that has not started yet is still the old one.
#[test]
fn a_stopped_older_member_holds_up_no_start() {
    let (mut cluster, [a, b, c, old]) = beside_an_older_stand_in();
    cluster.stop(old);
    cluster.notices.clear();
    cluster.restart_alone(a);
    [b, c].into_iter().for_each(|home| cluster.join(a, home));
    cluster.pass_ms(15_000);
    assert_eq!(cluster.notices, []);
    assert_eq!(read(&mut cluster, a, 2), ["first"]);
}

#[test]
fn the_registry_stays_readable_beside_an_older_member() {
    let (mut cluster, [a, ..]) = beside_an_older_stand_in();
    let key = ObjectKey {
        bucket: SYSTEM_BUCKET,
        key: bucket_row_key("bucket"),
    };
    let get = Get {
        settings: system_settings(4),
        key,
        ..get()
    };
    let answer = cluster.ask(a, Request::Get(get));
    assert!(
        matches!(&answer, Answer::Got(got) if got.record.siblings().len() == 1),
        "{answer:?}"
    );
}

/// Whichever release that member has, it can connect only with one that reads every layout.
#[test]
fn a_member_that_was_never_seen_holds_up_no_layout() {
    let mut cluster = SmallCluster::new(3);
    cluster
        .change(0, edits(&[Join(member(4), String::new())]))
        .expect("joins");
    let mut settings = cluster.nodes[0].0.layout().settings();
    settings.zones.uplink_bytes_per_s = 1 << 20;
    cluster.change(0, edits(&[Tune(settings)])).expect("allowed");
    cluster.pass_ms(1_000);
    assert!(
        cluster
            .nodes
            .iter()
            .all(|(node, _)| node.layout().settings() == settings)
    );
}
