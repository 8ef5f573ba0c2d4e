//! Rule J1: a job destroys only what a confirmed read has shown. The reads, the verdicts and the writes of these stories
//! are those of `holdfast_core::evidence`, which the lifecycle job calls.

use holdfast_core::evidence::Confirmed;
use holdfast_core::layout::LayoutEdit;
use holdfast_core::types::amendment::{AmendedHeader, Change};
use holdfast_core::types::bucket::{BucketSettings, Conflict, Versioning};
use holdfast_core::types::ids::VersionId;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::record::Sibling;
use holdfast_core::wire::request::{Answer, Get, GetOutcome, Put, ReadFault, Request, WantedBodies};

use super::requests::{
    MARKER, NOTHING, amendment, by_id, current, marker, reconnect, refusal, removal, settings_of, under, version,
    with_versions,
};
use crate::members::{BUCKET, MINUTE_MS, cluster, edits};
use crate::one_key::{four_nodes, must_put, read, value};
use crate::planted::holds_only_without;
use crate::small_cluster::{BEGINNING_MS, SmallCluster, key};

fn sloppy() -> BucketSettings {
    BucketSettings {
        sloppy: true,
        ..settings_of(Versioning::Enabled)
    }
}

fn confirm(
    cluster: &mut SmallCluster,
    at: usize,
    settings: BucketSettings,
    version: Option<VersionId>,
) -> Option<Confirmed<GetOutcome>> {
    let get = Get::for_evidence(settings, key("k"), version, WantedBodies::None);
    match cluster.ask(at, Request::WholeGet(get)) {
        Answer::WholeGot(got, gap) => Confirmed::record(&settings, (*got, gap)).ok(),
        _ => None,
    }
}

/// Applies a rule that hides and then removes what has the tag `t=expire`. `None`: the job has destroyed nothing.
fn expire_tagged(cluster: &mut SmallCluster, at: usize) -> Option<()> {
    let tag = (AmendedHeader::Tags.name().to_owned(), "t=expire".to_owned());
    let is_tagged = |sibling: &Sibling| sibling.content.headers.contains(&tag);
    let read = confirm(cluster, at, sloppy(), None)?;
    read.expired(Conflict::Newest, is_tagged)?;
    must_put(
        cluster,
        10,
        at,
        read.hiding(sloppy(), key("k"), BEGINNING_MS)?.into_put(),
    );
    let read = confirm(cluster, at, sloppy(), Some(read.record.version()))?;
    read.expired(Conflict::Newest, is_tagged)?;
    must_put(cluster, 11, at, read.removal(sloppy(), key("k"))?.into_put());
    Some(())
}

fn put_tagged(cluster: &mut SmallCluster, at: usize) -> VersionId {
    let id = must_put(cluster, 1, at, version("live")).version;
    must_put(cluster, 2, at, amendment(id, 1, Change::Tags("t=expire".into())));
    id
}

fn heal(cluster: &mut SmallCluster) {
    (0..cluster.nodes.len()).for_each(|at| reconnect(cluster, at));
    cluster.pass_ms(MINUTE_MS);
}

/// A home missed a change of tags. When the other two were away, it formed a read quorum with an empty stand-in, and
/// lifecycle destroyed the object by its old tag.
#[test]
fn an_outdated_home_and_a_stand_in_expire_nothing() {
    holds_only_without(
        Planted::SloppyQuorumIsEvidence,
        with_versions,
        |cluster, [a, b, c, d]| {
            let id = put_tagged(cluster, a);
            cluster.isolate(a);
            must_put(cluster, 3, b, amendment(id, 1, Change::Tags("t=keep".into())));
            cluster.isolate(b);
            cluster.isolate(c);
            cluster.join(a, d);
            expire_tagged(cluster, a);
            heal(cluster);
            assert_eq!(expire_tagged(cluster, a), None);
            by_id(cluster, b, 3, id) == "live" && current(cluster, b) == "live"
        },
    );
}

/// A majority of the homes is not enough: the third and a stand-in may have acknowledged the removal of the marker.
#[test]
fn a_version_that_a_minority_has_undeleted_does_not_expire_as_an_old_one() {
    holds_only_without(
        Planted::SloppyQuorumIsEvidence,
        with_versions,
        |cluster, [a, b, c, d]| {
            let id = must_put(cluster, 1, a, version("live")).version;
            must_put(cluster, 2, a, marker());
            let successor = confirm(cluster, a, sloppy(), None).unwrap().record.rank().unwrap();
            for (one, other) in [(a, c), (a, d), (b, c), (b, d)] {
                cluster.part(one, other);
            }
            let settings = sloppy();
            must_put(
                cluster,
                3,
                c,
                Put {
                    settings,
                    ..removal(successor.version)
                },
            );
            if let Some(old) = confirm(cluster, a, settings, Some(id))
                && confirm(cluster, a, settings, Some(successor.version)).is_some_and(|read| read.has_rank(successor))
            {
                must_put(cluster, 4, a, old.removal(settings, key("k")).unwrap().into_put());
            }
            heal(cluster);
            current(cluster, a) == "live"
        },
    );
}

/// A change of tags was acknowledged between the job's read and its write, and the version expired by its old tags.
#[test]
fn a_version_that_is_retagged_after_the_read_does_not_expire() {
    for (hides, is_retagged) in [(false, false), (false, true), (true, false), (true, true)] {
        let (mut cluster, [a, b, c, d]) = with_versions(None);
        let cluster = &mut cluster;
        let id = put_tagged(cluster, a);
        let read = confirm(cluster, d, sloppy(), None).unwrap();
        cluster.isolate(a);
        if is_retagged {
            must_put(cluster, 3, b, amendment(id, 1, Change::Tags("t=keep".into())));
        }
        reconnect(cluster, a);
        cluster.isolate(b);
        let write = if hides {
            read.hiding(sloppy(), key("k"), BEGINNING_MS)
        } else {
            read.removal(sloppy(), key("k"))
        };
        let put = write.unwrap().unless_amended_since(&read).into_put();
        assert_eq!(refusal(cluster, 4, d, put).is_some(), is_retagged);
        heal(cluster);
        assert_eq!(current(cluster, c) == "live", is_retagged);
    }
}

/// The round of an expiry cannot see a put that one home and a stand-in have acknowledged.
#[test]
fn an_expiry_by_tags_hides_no_put_of_a_minority() {
    for versioning in [Versioning::Enabled, Versioning::Suspended] {
        let (mut cluster, [a, b, c, d]) = with_versions(None);
        let (cluster, settings) = (
            &mut cluster,
            BucketSettings {
                sloppy: true,
                ..settings_of(versioning)
            },
        );
        let put = |text| Put {
            settings,
            ..version(text)
        };
        must_put(cluster, 1, a, put("expired"));
        cluster.pass_ms(MINUTE_MS);
        let read = confirm(cluster, a, settings, None).unwrap();
        for (one, other) in [(a, c), (a, d), (b, c), (b, d)] {
            cluster.part(one, other);
        }
        must_put(cluster, 2, c, put("later"));
        cluster.pass_ms(1_000);
        let marker = read.hiding(settings, key("k"), BEGINNING_MS).unwrap();
        must_put(cluster, 3, a, marker.unless_amended_since(&read).into_put());
        heal(cluster);
        assert_eq!(current(cluster, a), "later");
    }
}

#[test]
fn objects_expire_while_one_home_is_down() {
    let (mut cluster, [a, _, c, _]) = with_versions(None);
    let id = put_tagged(&mut cluster, a);
    cluster.isolate(c);
    assert!(confirm(&mut cluster, a, sloppy().on_all_homes(), None).is_none());
    assert_eq!(expire_tagged(&mut cluster, a), Some(()));
    assert_eq!(by_id(&mut cluster, a, 2, id), NOTHING);
}

#[test]
fn an_expiry_in_a_strict_bucket_spares_an_equal_put_of_the_same_second() {
    let (mut cluster, [a, ..]) = four_nodes(None);
    let mut put = value("same");
    put.settings.strict = true;
    let (cluster, settings) = (&mut cluster, put.settings);
    let [stale, fresh] = [1, 2].map(|id| {
        must_put(cluster, id, a, put.clone());
        let read = confirm(cluster, a, settings, None).unwrap();
        read.removal(settings, key("k")).unwrap().into_put()
    });
    assert!(refusal(cluster, 3, a, stale).is_some());
    assert_eq!(read(cluster, a, 2), ["same"]);
    assert_eq!(refusal(cluster, 4, a, fresh), None);
}

/// Jobs asked for `r = n` by a row that still said three copies, and so heard three of five homes.
#[test]
fn all_homes_and_their_majority_are_those_of_the_layout() {
    let mut cluster = cluster(5, 0, None);
    let (bucket, from, to) = (BUCKET.id, 3, 5);
    cluster
        .change(0, edits(&[LayoutEdit::Copies { bucket, from, to }]))
        .unwrap();
    cluster.pass_ms(2 * MINUTE_MS);
    (2..5).for_each(|at| cluster.isolate(at));
    for (settings, expected) in [(BUCKET.on_all_homes(), 5), (BUCKET.on_majority(), 3)] {
        let get = Get::for_evidence(settings, key("k"), None, WantedBodies::None);
        match cluster.ask(0, Request::Get(get)) {
            Answer::ReadFailed(ReadFault::Unavailable { needed, .. }) => assert_eq!(needed, expected),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn an_expiry_in_a_suspended_bucket_replaces_only_the_null_version_that_it_has_read() {
    for (later, expected) in [(None, MARKER), (Some("later"), "later")] {
        let (mut cluster, [a, b, c, _]) = with_versions(None);
        let (cluster, suspended) = (&mut cluster, settings_of(Versioning::Suspended));
        let older = must_put(cluster, 1, a, version("older")).version;
        must_put(cluster, 2, a, under(Versioning::Suspended, version("expired")));
        let read = confirm(cluster, b, suspended, None).expect("all homes answer");
        if let Some(text) = later {
            must_put(cluster, 3, c, under(Versioning::Suspended, version(text)));
        }
        let marker = read
            .hiding(suspended, key("k"), BEGINNING_MS)
            .expect("a version is shown");
        must_put(cluster, 4, b, marker.into_put());
        assert_eq!(by_id(cluster, a, 3, VersionId::NULL), expected);
        assert_eq!(current(cluster, a), expected);
        assert_eq!(by_id(cluster, a, 3, older), "older");
    }
}
