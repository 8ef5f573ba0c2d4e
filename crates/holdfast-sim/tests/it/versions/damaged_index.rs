//! A home derives the order of a key's versions from its records. Damage to those rows, or to a record,
//! changes no answer, and the scrub repairs it (rules V3, V5).

use holdfast_core::node::check_version_index;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::request::Listed;

use crate::members::MINUTE_MS;
use crate::one_key::must_put;
use crate::small_cluster::{SCRUB_EVERY_MS, SmallCluster};
use crate::versions::listings::{Listing, VERSIONS};
use crate::versions::requests::{current, marker, removal, version, with_versions};

fn rows(cluster: &SmallCluster, at: usize, space: Space) -> Vec<(Vec<u8>, String)> {
    let rows = cluster.nodes[at].1.rows(space);
    rows.map(|(key, row)| (key.to_vec(), format!("{row:?}"))).collect()
}

/// The versions of `k` are a value, a marker, a value and a removed one.
fn with_history() -> (SmallCluster, [usize; 4]) {
    let (mut cluster, roles @ [a, ..]) = with_versions(None);
    for (id, put) in (1..).zip([version("old"), marker(), version("new")]) {
        must_put(&mut cluster, id, a, put);
    }
    let removed = must_put(&mut cluster, 4, a, version("removed")).version;
    must_put(&mut cluster, 5, a, removal(removed));
    (cluster, roles)
}

/// Runs `story` once for each row of key `k` in `space` on the first home. Each run gets a fresh cluster in which only
/// that row is corrupted.
fn with_each_row_damaged(space: Space, story: impl Fn(&mut SmallCluster, [usize; 4])) {
    let (cluster, [a, .., other]) = with_history();
    let mut keys = rows(&cluster, a, space);
    // Excludes the rows of the registry, which are the only rows on the node that is not a home.
    keys.retain(|row| !rows(&cluster, other, space).contains(row));
    assert!(keys.len() >= 3);
    for (key, _) in keys {
        let (mut cluster, roles) = with_history();
        assert!(cluster.nodes[a].1.corrupt(space, &key));
        story(&mut cluster, roles);
    }
}

#[test]
fn damage_changes_no_answer() {
    for space in [Space::Versions, Space::Rows] {
        with_each_row_damaged(space, |cluster, [a, ..]| assert_eq!(current(cluster, a), "new"));
        with_each_row_damaged(space, |cluster, [a, ..]| {
            assert_eq!(Listing::of(Listed::Objects).through(cluster, a), ["k=new"]);
        });
        with_each_row_damaged(space, |cluster, [a, ..]| {
            assert_eq!(Listing::of(VERSIONS).through(cluster, a), ["k=new", "k=", "k=old"]);
        });
    }
}

#[test]
fn a_home_with_damage_takes_puts_and_removals() {
    for space in [Space::Versions, Space::Rows] {
        with_each_row_damaged(space, |cluster, [a, ..]| {
            let newest = must_put(cluster, 6, a, version("newest")).version;
            assert_eq!(current(cluster, a), "newest");
            must_put(cluster, 7, a, removal(newest));
            assert_eq!(current(cluster, a), "new");
        });
    }
}

#[test]
fn the_scrub_rebuilds_the_index() {
    for space in [Space::Versions, Space::Rows] {
        with_each_row_damaged(space, |cluster, [a, b, ..]| {
            cluster.loses_comparisons = false;
            cluster.pass_ms(2 * SCRUB_EVERY_MS + MINUTE_MS);
            assert_eq!(check_version_index(&cluster.nodes[a].1), Ok(()));
            let [own, others] = [a, b].map(|home| rows(cluster, home, Space::Versions).len());
            assert_eq!(own, others);
        });
    }
}
