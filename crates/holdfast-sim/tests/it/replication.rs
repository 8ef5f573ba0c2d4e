//! Whole reads and replicas (rules M11, M12, M14), where seeds would rarely meet the case.

use holdfast_core::replication::{ChainRanking, ReceiveStep, VersionChain, client_writes};
use holdfast_core::types::bucket::{BucketSettings, Versioning};
use holdfast_core::types::ids::VersionId;
use holdfast_core::types::import::{ImportState, ImportedValue, ImportedVersion, tick_of_date};
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, Get, List, Listed, Put, PutValue, ReadGap, Request, WantedBodies};

use crate::one_key::{four_nodes, must_put, register_bucket, roles, sloppy_value, value};
use crate::planted::holds_only_without;
use crate::small_cluster::{SmallCluster, key, must_hold, node_at, settings};

fn whole_get(settings: BucketSettings) -> Request {
    Request::WholeGet(Get {
        settings,
        key: key("k"),
        r: None,
        bodies: WantedBodies::Newest,
        version: None,
    })
}

fn whole_list(settings: BucketSettings) -> Request {
    Request::WholeList(List {
        settings,
        prefix: String::new(),
        delimiter: String::new(),
        after: String::new(),
        count_max: 10,
        what: Listed::Objects,
        scope: Default::default(),
    })
}

/// Whether the answer shows `k`, and its gap.
fn found(answer: Answer) -> (bool, ReadGap) {
    match answer {
        Answer::WholeGot(got, gap) => (got.record.shown().is_some(), gap),
        Answer::WholePage(page, gap) => (!page.entries.is_empty(), gap),
        other => panic!("not read: {other:?}"),
    }
}

/// The last home and the stand-in have acknowledged a put, cut off from the other homes and from their gossip.
fn with_a_hint() -> (SmallCluster, [usize; 4]) {
    let (mut cluster, [a, b, c, d]) = four_nodes(None);
    for (one, other) in [(a, c), (a, d), (b, c), (b, d)] {
        cluster.part(one, other);
    }
    must_put(&mut cluster, 1, c, sloppy_value("hinted", 2));
    (cluster, [a, b, c, d])
}

#[test]
fn w_silent_members_are_named_although_gossip_knows_of_no_hint() {
    for request in [whole_get, whole_list] {
        must_hold(with_a_hint(), |cluster, [a, _, c, d]| {
            let (_, gap) = found(cluster.ask(a, request(settings(2))));
            [c, d].iter().all(|at| gap.silent.contains(&node_at(*at)))
        });
    }
}

#[test]
fn a_read_is_whole_without_one_member_whatever_its_r() {
    for request in [whole_get, whole_list] {
        for heard in [2, 3] {
            let (mut cluster, roles) = with_a_hint();
            cluster.join(roles[0], roles[heard]);
            let answer = cluster.ask(roles[0], request(BucketSettings { r: 1, ..settings(2) }));
            assert_eq!(found(answer), (true, ReadGap::default()), "{heard}");
        }
    }
}

#[test]
fn a_frozen_member_leaves_no_gap() {
    for request in [whole_get, whole_list] {
        let (mut cluster, [a, b, ..]) = four_nodes(None);
        must_put(&mut cluster, 1, a, value("stored"));
        cluster.freeze(b);
        assert_eq!(found(cluster.ask(a, request(settings(2)))), (true, ReadGap::default()));
    }
}

/// The question to the stand-in is lost until it has delivered its hint.
#[test]
fn a_handoff_does_not_slip_past_a_whole_get() {
    must_hold(with_a_hint(), |cluster, [a, b, c, d]| {
        cluster.part(c, d);
        [a, b].into_iter().for_each(|home| cluster.join(home, d));
        cluster.loses = |_, to, message| to == roles()[3] && matches!(message, Message::Read { .. });
        cluster.begin(2, a, whole_get(settings(2)));
        cluster.pass_ms(1_600);
        cluster.loses = |_, _, _| false;
        cluster.pass_ms(1_500);
        found(cluster.answer()) == (true, ReadGap::default())
    });
}

/// In a lock bucket a round removes a version, and elsewhere such a round writes nothing if the version is absent.
#[test]
fn a_version_does_not_follow_its_removal_into_a_replica() {
    holds_only_without(Planted::AbsentDeletionUnwritten, four_nodes, |cluster, [a, b, ..]| {
        let settings = BucketSettings {
            versioning: Versioning::Locked,
            import: ImportState::Replica,
            ..settings(2)
        };
        register_bucket(cluster, "bucket", settings);
        let removal = PutValue::Removal {
            version: VersionId(7),
            bypasses_governance: false,
            by_import: true,
        };
        let late = PutValue::Imported(Box::new(ImportedVersion {
            version: VersionId(7),
            tick: tick_of_date(1),
            date_ms: 1,
            value: ImportedValue::Marker { headers: Vec::new() },
        }));
        for (id, what) in [(1, removal), (2, late)] {
            let put = Put {
                settings,
                value: what,
                ..value("")
            };
            must_put(cluster, id, a, put);
        }
        found(cluster.ask(b, whole_get(settings))) == (false, ReadGap::default())
    });
}

/// One home misses the deletion, and its copy of the client's value must not survive the merge.
#[test]
fn a_demoted_bucket_replaces_what_its_clients_have_written() {
    must_hold(four_nodes(None), |cluster, [a, b, c, _]| {
        must_put(cluster, 1, a, value("of a client"));
        cluster.pass_ms(100);
        let settings = BucketSettings {
            import: ImportState::Replica,
            ..settings(2)
        };
        register_bucket(cluster, "bucket", settings);
        let late = cluster.ask(
            a,
            Request::Put(Put {
                settings,
                ..value("late")
            }),
        );
        assert!(format!("{late:?}").contains("SettingsChanged"), "{late:?}");
        let read = |cluster: &mut SmallCluster| match cluster.ask(b, whole_get(settings)) {
            Answer::WholeGot(got, _) => got.record,
            other => panic!("not read: {other:?}"),
        };
        let record = read(cluster);
        let since_ms = record.tick_max().millis();
        let step =
            |read_ms| VersionChain::ranked(ChainRanking::Demoted { since_ms }, Some(read_ms)).delete_null(&record);
        assert_eq!(step(since_ms), ReceiveStep::Outdated { read_ms: since_ms });
        let ReceiveStep::Write(tick) = step(since_ms + 1) else {
            panic!("a later read is refused")
        };
        let deletion = ImportedVersion {
            version: VersionId::NULL,
            tick,
            date_ms: 0,
            value: ImportedValue::Deletion,
        };
        let put = Put {
            settings,
            context: client_writes(&record),
            value: PutValue::Imported(Box::new(deletion)),
            ..value("")
        };
        cluster.part(a, c);
        must_put(cluster, 2, a, put);
        read(cluster).is_tombstone()
    });
}
