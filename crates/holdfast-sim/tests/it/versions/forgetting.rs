//! Garbage collection erases removed versions, but keeps delete markers, referenced chunks, and versions that an
//! unfinished proposal names (rules V5, V10).

use holdfast_core::types::amendment::Change;
use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::ids::SYSTEM_BUCKET;
use holdfast_core::types::invariant::DeletionCheck;
use holdfast_core::types::place::Place;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Put, PutValue};

use crate::members::MINUTE_MS;
use crate::one_key::{chunk, has_chunk, must_put, write_chunk};
use crate::planted::{holds_only_without, is_saved_by};
use crate::small_cluster::{SmallCluster, chunked_value};
use crate::versions::requests::{
    DAY_MS, LostStep, MARKER, NOTHING, amendment, break_off, by_id, compliance, current, get, marker, removal, under,
    version, with_lock, with_versions, write,
};

/// Longer than the nodes need to collect garbage.
const COLLECTED_MS: u64 = 20 * MINUTE_MS;

/// A version whose body is [`chunk`].
fn large_version() -> Put {
    let mut value = chunked_value();
    if let PutValue::Object {
        body: StoredBody::Chunked { manifest, .. },
        ..
    } = &mut value
    {
        manifest.parts[0].id = chunk().part;
    }
    write(value)
}

/// The records of objects on a node, and the rows that it derives from them.
fn row_count(cluster: &SmallCluster, at: usize) -> usize {
    let store = &cluster.nodes[at].1;
    let is_object = |key| Place::parse(key).is_none_or(|(place, _)| place.bucket != SYSTEM_BUCKET);
    let records = [Space::Rows, Space::Bodies]
        .into_iter()
        .flat_map(|space| store.rows(space));
    records.filter(|(key, _)| is_object(key)).count() + store.rows(Space::Versions).count()
}

/// Two versions have the same part, as two completions of one upload may. The removal of the first
/// makes the homes ask each other about it, as the daily sweep does about every chunk.
#[test]
fn a_chunk_stays_while_any_version_names_it() {
    holds_only_without(Planted::VersionPartsUnnamed, with_versions, |cluster, [a, b, ..]| {
        write_chunk(cluster, a);
        let ids = [1, 2].map(|id| must_put(cluster, id, a, large_version()).version);
        must_put(cluster, 3, a, version("current"));
        let is_kept_without = |cluster: &mut SmallCluster, request, id| {
            must_put(cluster, request, a, removal(id));
            cluster.pass_ms(COLLECTED_MS);
            has_chunk(cluster, b)
        };
        let is_kept = is_kept_without(cluster, 4, ids[0]);
        assert!(!is_kept_without(cluster, 5, ids[1]), "no version names the chunk");
        is_kept
    });
}

#[test]
fn nothing_is_left_of_removed_versions() {
    for (versioning, (mut cluster, [a, b, c, _])) in [
        (Versioning::Enabled, with_versions(None)),
        (Versioning::Locked, with_lock(None)),
    ] {
        write_chunk(&mut cluster, a);
        for (id, put) in [(1, version("small")), (3, large_version()), (5, marker())] {
            let written = must_put(&mut cluster, id, a, under(versioning, put)).version;
            must_put(&mut cluster, id + 1, b, under(versioning, removal(written)));
        }
        assert!(row_count(&cluster, c) >= 3);
        cluster.pass_ms(COLLECTED_MS);
        let left = [a, b, c].map(|home| (row_count(&cluster, home), has_chunk(&cluster, home)));
        assert_eq!(left, [(0, false); 3], "{versioning:?}");
    }
}

#[test]
fn the_version_below_a_marker_stays_hidden() {
    for versioning in [Versioning::Enabled, Versioning::Suspended] {
        is_saved_by(
            DeletionCheck::Tombstone,
            Planted::MarkerCollected,
            with_versions,
            |cluster, [a, b, ..]| {
                must_put(cluster, 1, a, version("deleted"));
                must_put(cluster, 2, a, under(versioning, marker()));
                cluster.pass_ms(COLLECTED_MS);
                current(cluster, b) == MARKER
            },
        );
    }
}

/// Lets garbage be collected while no round can be finished, and then lets the homes finish theirs.
fn collect_beside_proposal(cluster: &mut SmallCluster) {
    cluster.loses = |_, _, message| matches!(message, Message::Round { .. });
    cluster.pass_ms(COLLECTED_MS);
    cluster.loses = |_, _, _| false;
    cluster.pass_ms(MINUTE_MS);
}

/// An amendment is accepted at `a` alone. Then the version is removed without a round.
#[test]
fn an_unfinished_amendment_does_not_bring_back_a_removed_version() {
    holds_only_without(
        Planted::RemovalCollectedBesideProposal,
        with_versions,
        |cluster, [a, b, ..]| {
            let id = must_put(cluster, 1, a, version("removed")).version;
            break_off(
                cluster,
                2,
                a,
                amendment(id, 1, Change::Tags("new".into())),
                LostStep::Accept,
            );
            must_put(cluster, 3, b, removal(id));
            collect_beside_proposal(cluster);
            by_id(cluster, b, 3, id) == NOTHING
        },
    );
}

/// A lock beats the plain removal when it is committed, so the version needs its body again.
#[test]
fn an_unfinished_lock_keeps_the_body_of_a_removed_version() {
    for put in [version("small"), large_version()] {
        let (mut cluster, [a, b, ..]) = with_versions(None);
        let is_large = put == large_version();
        write_chunk(&mut cluster, a);
        let id = must_put(&mut cluster, 1, a, put).version;
        let lock = amendment(id, 1, Change::Retention(Some(compliance(DAY_MS))));
        break_off(&mut cluster, 2, a, under(Versioning::Locked, lock), LostStep::Accept);
        must_put(&mut cluster, 3, b, removal(id));
        collect_beside_proposal(&mut cluster);
        if is_large {
            assert!(get(&mut cluster, b, 3, Some(id)).record.visible().is_some());
            assert!(has_chunk(&cluster, b));
        } else {
            assert_eq!(by_id(&mut cluster, b, 3, id), "small");
        }
    }
}
