//! Salvage reads find what is left where whole reads fail (rule M11).

use holdfast_core::types::reserved::SALVAGE_READ;
use holdfast_core::wire::request::{Answer, Get, List, Listed, Request, WantedBodies};

use crate::one_key::{four_nodes, must_put, sloppy_value};
use crate::small_cluster::{SmallCluster, key, settings};

/// Whether a get and a listing with this request id find the key. `None`: the read fails. Each answer must name a gap.
fn finds(cluster: &mut SmallCluster, id: u128, at: usize) -> [Option<bool>; 2] {
    let get = Get {
        settings: settings(2),
        key: key("k"),
        r: None,
        bodies: WantedBodies::All,
        version: None,
    };
    let list = List {
        settings: settings(2),
        prefix: String::new(),
        delimiter: String::new(),
        after: String::new(),
        count_max: 10,
        what: Listed::Objects,
        scope: Default::default(),
    };
    [Request::WholeGet(get), Request::WholeList(list)].map(|read| match cluster.ask_as(id, at, read) {
        Answer::WholeGot(got, gap) if !gap.silent.is_empty() => Some(got.bodies.len() == 1),
        Answer::WholePage(page, gap) if !gap.silent.is_empty() => Some(page.entries.len() == 1),
        Answer::ReadFailed(_) => None,
        other => panic!("{other:?}"),
    })
}

#[test]
fn a_home_that_has_restarted_without_a_majority_answers_only_salvage_reads() {
    let (mut cluster, [a, _, _, d]) = four_nodes(None);
    must_put(&mut cluster, 1, a, sloppy_value("left", 2));
    cluster.restart_alone(a);
    cluster.restart_alone(d);
    assert_eq!(finds(&mut cluster, SALVAGE_READ.0, d), [Some(false); 2]);
    cluster.join(a, d);
    for at in [a, d] {
        assert_eq!(finds(&mut cluster, 0, at), [None; 2]);
        assert_eq!(finds(&mut cluster, SALVAGE_READ.0, at), [Some(true); 2]);
    }
}

#[test]
fn a_hint_is_salvaged_when_all_homes_are_lost() {
    let (mut cluster, [a, b, c, d]) = four_nodes(None);
    [b, c].into_iter().for_each(|home| cluster.isolate(home));
    must_put(&mut cluster, 1, a, sloppy_value("hinted", 2));
    cluster.restart_alone(d);
    assert_eq!(finds(&mut cluster, 0, d), [None; 2]);
    assert_eq!(finds(&mut cluster, SALVAGE_READ.0, d), [Some(true); 2]);
}
