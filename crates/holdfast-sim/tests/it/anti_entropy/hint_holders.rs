//! A read includes hints that the homes do not know yet (rule Q3), and names the members that it
//! could not ask.
//!
//! The simulator does not produce this: one node must reach the homes and the stand-in, while these
//! cannot reach each other.

use bytes::Bytes;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::place::Place;
use holdfast_core::wire::request::{
    Answer, Get, GetOutcome, List, Listed, PageEntry, Put, PutValue, ReadFault, Request, WantedBodies,
};

use crate::small_cluster::{PARTITION_BITS, SmallCluster, key, node_at, settings};

fn put(name: &str) -> Request {
    Request::Put(Put {
        settings: settings(1),
        key: key(name),
        context: None,
        value: PutValue::Object {
            etag: "e".to_owned(),
            headers: Vec::new(),
            body: StoredBody::Inline(Bytes::from_static(b"told")),
        },
        w: None,
        wait_all: false,
        condition: None,
    })
}

fn ask_for(cluster: &mut SmallCluster, at: usize, name: &str) -> Answer {
    let get = Get {
        settings: settings(1),
        key: key(name),
        r: None,
        bodies: WantedBodies::Newest,
        version: None,
    };
    cluster.ask(at, Request::Get(get))
}

fn get(cluster: &mut SmallCluster, at: usize, name: &str) -> GetOutcome {
    match ask_for(cluster, at, name) {
        Answer::Got(got) => got,
        other => panic!("{other:?}"),
    }
}

fn ask_for_all(cluster: &mut SmallCluster, at: usize) -> Answer {
    let list = List {
        settings: settings(1),
        prefix: String::new(),
        delimiter: String::new(),
        after: String::new(),
        count_max: 100,
        what: Listed::Objects,
        scope: Default::default(),
    };
    cluster.ask(at, Request::List(list))
}

fn listed(cluster: &mut SmallCluster, at: usize) -> Vec<String> {
    let Answer::Page(page) = ask_for_all(cluster, at) else {
        panic!("not a page");
    };
    let keys = page.entries.into_iter().map(|entry| match entry {
        PageEntry::Object { key, .. } | PageEntry::CommonPrefix(key) => key,
    });
    keys.collect()
}

/// The five nodes, the homes of the key first.
fn ranked(cluster: &SmallCluster) -> [usize; 5] {
    let place = Place::of_object(&settings(1), &key("k"), PARTITION_BITS);
    let list = cluster.layout.preference_list(place.partition);
    let ranked: Vec<usize> = list.map(|node| node.0 as usize - 1).collect();
    ranked.try_into().expect("five members")
}

/// Five nodes, the three homes first, and a key that one of the others has taken alone.
fn with_a_hint() -> (SmallCluster, [usize; 5]) {
    let mut cluster = SmallCluster::new(5);
    let ranked = ranked(&cluster);
    let [.., reader, holder] = ranked;
    for other in (0..5).filter(|other| *other != holder) {
        cluster.part(holder, other);
    }
    assert!(matches!(cluster.ask(holder, put("k")), Answer::Put(_)));
    cluster.join(holder, reader);
    cluster.pass_ms(3_000);
    (cluster, ranked)
}

#[test]
fn a_read_through_homes_finds_what_a_stand_in_took() {
    let (mut cluster, [.., reader, _]) = with_a_hint();
    let got = get(&mut cluster, reader, "k");
    assert_eq!(got.bodies.len(), 1, "{got:?}");
    assert_eq!(&got.bodies[0].1[..], b"told");
    assert!(got.down.is_empty() && got.stand_ins.is_empty() && got.holders_unheard.is_empty());
    assert_eq!(listed(&mut cluster, reader), ["k"]);
}

#[test]
fn a_holder_that_cannot_be_heard_is_named() {
    let (mut cluster, [home, .., holder]) = with_a_hint();
    let got = get(&mut cluster, home, "k");
    assert!(got.record.visible().is_none());
    assert_eq!(got.holders_unheard, [node_at(holder)]);
    // Once the homes have the key, the read needs nobody else.
    for other in (0..5).filter(|other| *other != holder) {
        cluster.join(holder, other);
    }
    cluster.pass_ms(60_000);
    let got = get(&mut cluster, home, "k");
    assert!(got.record.visible().is_some() && got.holders_unheard.is_empty());
}

/// Stand-ins know only what they were given. With all homes away, they must not answer that an
/// object is missing, nor with a page without it: a client would create the object anew, or delete
/// its copies elsewhere.
#[test]
fn that_nothing_is_there_takes_a_home_to_say() {
    let mut cluster = SmallCluster::new(5);
    let ranked = ranked(&cluster);
    assert!(matches!(cluster.ask(ranked[0], put("k")), Answer::Put(_)));
    cluster.settle();
    let (homes, others) = ranked.split_at(3);
    for home in homes {
        others.iter().for_each(|other| cluster.part(*home, *other));
    }
    let is_unavailable = |answer| matches!(answer, Answer::ReadFailed(ReadFault::Unavailable { reached: 0, .. }));
    for at in others {
        assert!(is_unavailable(ask_for(&mut cluster, *at, "k")), "it is there");
        assert!(
            is_unavailable(ask_for_all(&mut cluster, *at)),
            "and belongs on the page"
        );
    }
    assert!(matches!(cluster.ask_as(8, others[0], put("new")), Answer::Put(_)));
    assert!(
        get(&mut cluster, others[1], "new").record.visible().is_some(),
        "what they were given they tell"
    );
    others.iter().for_each(|other| cluster.join(homes[2], *other));
    cluster.pass_ms(3_000);
    assert!(get(&mut cluster, others[0], "k").record.visible().is_some());
    assert!(get(&mut cluster, others[0], "never written").record.visible().is_none());
    assert_eq!(listed(&mut cluster, others[0]), ["k", "new"]);
}
