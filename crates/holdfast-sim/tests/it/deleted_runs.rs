//! Listings skip runs of deleted keys (rule X3).
//!
//! A client deleted 59,000 of the 60,000 keys of a folder. Each listing with `max-keys=1` then read all their
//! tombstones, which cannot be collected while a member is away.

use std::collections::BTreeSet;
use std::ops::Range;

use holdfast_core::types::bucket::{BucketSettings, Versioning};
use holdfast_core::types::ids::VersionId;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, List, ListScope, Listed, PageEntry, Put, PutValue, Request};
use holdfast_sim::rng::{Rng, Stream};

use crate::one_key::{must_put, register_bucket, roles, value};
use crate::small_cluster::{SmallCluster, key, settings};
use crate::work::Work;

/// A test cluster without garbage collection and anti-entropy, so that a home which has missed a write stays outdated.
struct Store {
    cluster: SmallCluster,
    settings: BucketSettings,
    /// The node that coordinates all writes.
    writer: usize,
    last_id: u128,
}

fn name_of(number: u64) -> String {
    format!("m/{}/{number:05}", number / 100 % 10)
}

impl Store {
    fn new(node_count: u64, settings: BucketSettings) -> Self {
        let mut cluster = SmallCluster::with_fault(node_count, None);
        cluster.loses_comparisons = true;
        cluster.pass_ms(20_000);
        register_bucket(&mut cluster, "bucket", settings);
        let writer = if node_count == 4 { roles()[0] } else { 0 };
        Self {
            cluster,
            settings,
            writer,
            last_id: 1_000,
        }
    }

    fn write(&mut self, name: &str, what: PutValue) -> VersionId {
        self.last_id += 1;
        let put = Put {
            settings: self.settings,
            key: key(name),
            value: what,
            ..value("")
        };
        must_put(&mut self.cluster, self.last_id, self.writer, put).version
    }

    fn put(&mut self, name: &str) {
        self.write(name, value("1").value);
    }

    fn put_and_delete(&mut self, numbers: Range<u64>) {
        for name in numbers.map(name_of) {
            self.put(&name);
            self.write(&name, PutValue::Deletion);
        }
    }

    fn put_and_remove(&mut self, numbers: Range<u64>) {
        for name in numbers.map(name_of) {
            let removal = PutValue::Removal {
                version: self.write(&name, value("1").value),
                bypasses_governance: false,
                by_import: false,
            };
            self.write(&name, removal);
        }
    }

    fn first_page(&self, prefix: &str, delimiter: &str, count_max: u32) -> List {
        List {
            settings: self.settings,
            prefix: prefix.into(),
            delimiter: delimiter.into(),
            after: String::new(),
            count_max,
            what: Listed::Objects,
            scope: ListScope::default(),
        }
    }

    /// Lists the keys and folders of all pages, and counts the work of that.
    fn list(&mut self, at: usize, request: fn(List) -> Request, mut list: List) -> (Vec<String>, Work) {
        self.cluster.work = Work::default();
        let mut names = Vec::new();
        loop {
            let page = match self.cluster.ask(at, request(list.clone())) {
                Answer::Page(page) | Answer::WholePage(page, _) => page,
                other => panic!("{other:?}"),
            };
            names.extend(page.entries.iter().map(|entry| match entry {
                PageEntry::Object { key, .. } | PageEntry::CommonPrefix(key) => key.clone(),
            }));
            if !list.continue_after(&page) {
                return (names, self.cluster.work);
            }
        }
    }

    fn keys(&mut self, at: usize) -> Vec<String> {
        self.list(at, Request::List, self.first_page("", "", 1)).0
    }

    /// Asserts what a listing returns, and that it reads few rows and sends few messages when it is repeated.
    #[track_caller]
    fn assert_cheap(&mut self, list: &List, expected: &[&str]) {
        for request in [Request::List, Request::WholeList] {
            // The first copy learns a run from one listing, and the others from the next, in which it skips.
            (0..2).for_each(|_| assert_eq!(self.list(self.writer, request, list.clone()).0, expected));
            let (names, work) = self.list(self.writer, request, list.clone());
            assert_eq!(names, expected);
            assert!(work.rows <= 80 && work.messages <= 60, "{list:?}: {work:?}");
        }
    }
}

#[test]
fn a_repeated_listing_reads_few_of_many_tombstones() {
    let alone = BucketSettings {
        n: 1,
        r: 1,
        ..settings(1)
    };
    let sharded = BucketSettings {
        shards: 4,
        ..settings(2)
    };
    for (node_count, settings) in [(1, alone), (3, sharded), (4, settings(2))] {
        let mut store = Store::new(node_count, settings);
        if node_count == 4 {
            store.cluster.stop(roles()[2]);
        }
        store.put("a");
        store.put_and_delete(0..5_000);
        store.put("m/last");
        store.put("z/1");
        if node_count == 4 {
            assert!(store.cluster.nodes[roles()[3]].1.rows(Space::Hints).count() > 5_000);
        }
        store.assert_cheap(&store.first_page("m/", "", 1), &["m/last"]);
        store.assert_cheap(&store.first_page("m/3", "", 1), &[]);
        store.assert_cheap(&store.first_page("m/", "/", 10), &["m/last"]);
        store.assert_cheap(&store.first_page("", "/", 10), &["a", "m/", "z/"]);
    }
}

#[test]
fn a_skipped_tombstone_masks_the_row_of_an_outdated_home() {
    let mut store = Store::new(
        3,
        BucketSettings {
            sloppy: false,
            ..settings(2)
        },
    );
    store.put_and_delete(0..200);
    store.put("m/0/missed");
    store.cluster.isolate(2);
    store.write("m/0/missed", PutValue::Deletion);
    assert!(store.keys(0).is_empty());
    // The outdated home returns, but gets no write that could repair it.
    store.cluster.loses = |_, to, message| to == 2 && matches!(message, Message::Write(_));
    store.cluster.isolate(1);
    store.cluster.join(0, 2);
    assert!(store.keys(0).is_empty());
}

#[test]
fn a_key_that_is_put_into_a_run_is_listed() {
    let mut store = Store::new(3, settings(2));
    store.put_and_delete(0..1_000);
    let mut expected = BTreeSet::new();
    for name in [500, 0, 999, 501, 250].map(name_of) {
        (0..3).for_each(|at| assert!(store.keys(at).iter().eq(&expected)));
        store.put(&name);
        expected.insert(name);
    }
    assert!(store.keys(0).iter().eq(&expected));
}

#[test]
fn removed_versions_are_skipped_until_one_is_put_among_them() {
    let mut store = Store::new(
        3,
        BucketSettings {
            versioning: Versioning::Enabled,
            ..settings(2)
        },
    );
    store.put_and_remove(0..300);
    store.put("z");
    let objects = store.first_page("", "", 10);
    let versions = List {
        what: Listed::Versions { below: None },
        ..objects.clone()
    };
    store.assert_cheap(&objects, &["z"]);
    store.assert_cheap(&versions, &["z"]);
    store.put(&name_of(150));
    for list in [objects, versions] {
        assert_eq!(store.list(0, Request::List, list).0, [&name_of(150), "z"]);
    }
}

#[test]
fn removed_versions_behind_a_live_key_are_skipped() {
    let settings = BucketSettings {
        versioning: Versioning::Enabled,
        ..settings(2)
    };
    let rows_read_behind = |removed_count| {
        let mut store = Store::new(3, settings);
        store.put("a");
        store.put_and_remove(0..removed_count);
        store.put("z");
        (0..2).for_each(|_| assert_eq!(store.keys(0), ["a", "z"]));
        store.list(0, Request::List, store.first_page("", "", 1)).1.rows
    };
    assert_eq!(rows_read_behind(600), rows_read_behind(1_200));
}

#[test]
fn random_listings_match_the_keys_that_were_written() {
    const KEY_COUNT: u64 = 600;
    for seed in 0..6 {
        let mut rng = Rng::new(seed, Stream::Factors);
        let shards = 1 + seed as u16 % 2;
        let mut store = Store::new(4, BucketSettings { shards, ..settings(2) });
        let (mut live, mut away) = (BTreeSet::new(), None);
        store.put_and_delete(0..KEY_COUNT);
        for _ in 0..150 {
            match rng.below(10) {
                0 => match away.take() {
                    Some(home) => (0..4)
                        .filter(|at| *at != home)
                        .for_each(|at| store.cluster.join(home, at)),
                    None => store.cluster.isolate(*away.insert(*rng.pick(&roles()[1..]))),
                },
                1 | 2 => {
                    let name = name_of(rng.below(KEY_COUNT));
                    store.put(&name);
                    live.insert(name);
                }
                3 | 4 if !live.is_empty() => {
                    let name = rng.pick(&Vec::from_iter(live.iter().cloned())).clone();
                    store.write(&name, PutValue::Deletion);
                    live.remove(&name);
                }
                _ => {
                    let (prefix, delimiter) = (*rng.pick(&["", "m/", "m/2", "m/4/004"]), *rng.pick(&["", "/"]));
                    let entry_of = |name: &String| {
                        let end = name.strip_prefix(prefix)?.find('/').filter(|_| !delimiter.is_empty());
                        Some(name[..end.map_or(name.len(), |at| prefix.len() + at + 1)].to_owned())
                    };
                    let expected = Vec::from_iter(BTreeSet::from_iter(live.iter().filter_map(entry_of)));
                    let at = *rng.pick(&Vec::from_iter((0..4).filter(|at| Some(*at) != away)));
                    let list = store.first_page(prefix, delimiter, rng.between(1, 3) as u32);
                    let request = *rng.pick(&[Request::List, Request::WholeList]);
                    assert_eq!(
                        store.list(at, request, list.clone()).0,
                        expected,
                        "seed {seed}: {list:?}"
                    );
                }
            }
        }
    }
}
