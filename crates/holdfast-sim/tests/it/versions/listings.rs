//! Both listings of a bucket with versions show what gets would find, whatever the size of their
//! pages and whichever homes answer (rules Q4, V3).

use std::collections::BTreeMap;

use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::content::SiblingKind;
use holdfast_core::types::ids::VersionId;
use holdfast_core::wire::request::{Answer, List, Listed, PageEntry, Put, Request};
use holdfast_sim::rng::{Rng, Stream};

use crate::one_key::{must_put, put_without};
use crate::small_cluster::{SmallCluster, key};
use crate::versions::requests::{marker, removal, settings_of, under, version, with_one_copy, with_versions};

pub(super) const VERSIONS: Listed = Listed::Versions { below: None };

/// One listing from its beginning to its end.
#[derive(Clone, Copy, Debug)]
pub(super) struct Listing {
    pub(super) what: Listed,
    pub(super) prefix: &'static str,
    pub(super) delimiter: &'static str,
    pub(super) page_size: u32,
}

impl Listing {
    pub(super) const fn of(what: Listed) -> Self {
        Self {
            what,
            prefix: "",
            delimiter: "",
            page_size: 1_000,
        }
    }

    /// The entries of all pages: `key=ETag` for a value, `key=` for a marker, and common prefixes.
    #[track_caller]
    pub(super) fn through(self, cluster: &mut SmallCluster, at: usize) -> Vec<String> {
        let (mut lines, mut after, mut what) = (Vec::new(), String::new(), self.what);
        for _ in 0..10_000 {
            let list = List {
                settings: settings_of(Versioning::Enabled),
                prefix: self.prefix.to_owned(),
                delimiter: self.delimiter.to_owned(),
                after,
                count_max: self.page_size,
                what,
                scope: Default::default(),
            };
            let page = match cluster.ask(at, Request::List(list)) {
                Answer::Page(page) => page,
                other => panic!("{self:?} failed: {other:?}"),
            };
            assert!(page.entries.len() <= self.page_size as usize);
            lines.extend(page.entries.iter().map(line_of));
            let Some(next) = page.next else { return lines };
            if let Listed::Versions { below } = &mut what {
                *below = match page.entries.last() {
                    Some(PageEntry::Object { key, record }) if *key == next => record.rank(),
                    _ => None,
                };
            }
            after = next;
        }
        panic!("{self:?} never ends");
    }
}

pub(super) fn line_of(entry: &PageEntry) -> String {
    match entry {
        PageEntry::CommonPrefix(prefix) => prefix.clone(),
        PageEntry::Object { key, record } => match record.shown().expect("a version").content {
            content if content.kind == SiblingKind::Marker => format!("{key}="),
            content => format!("{key}={}", content.etag),
        },
    }
}

pub(super) fn at_key(name: &str, put: Put) -> Put {
    Put { key: key(name), ..put }
}

fn null(put: Put) -> Put {
    under(Versioning::Suspended, put)
}

/// Lists through every node and with several sizes of pages.
#[track_caller]
fn assert_lists(cluster: &mut SmallCluster, listing: Listing, expected: &[impl AsRef<str>]) {
    let expected: Vec<&str> = expected.iter().map(AsRef::as_ref).collect();
    for page_size in [1_000, 1, 2, 3] {
        for at in 0..cluster.nodes.len() {
            let listing = Listing { page_size, ..listing };
            assert_eq!(listing.through(cluster, at), expected, "{listing:?} through {at}");
        }
    }
}

const fn folders(what: Listed) -> Listing {
    Listing {
        delimiter: "/",
        ..Listing::of(what)
    }
}

#[test]
fn pages_begin_inside_a_key_and_behind_a_folder() {
    let (mut cluster, [a, ..]) = with_versions(None);
    let writes = [
        ("a", version("1")),
        ("a", null(version("2"))),
        ("a", marker()),
        ("a", version("3")),
        ("a\0", null(version("4"))),
        ("hidden/x", version("5")),
        ("hidden/x", marker()),
        ("shown/x", marker()),
        ("shown/y", version("6")),
        ("z", version("7")),
        ("z", null(marker())),
    ];
    for (id, (name, put)) in (1..).zip(writes) {
        must_put(&mut cluster, id, a, at_key(name, put));
    }
    let cluster = &mut cluster;
    assert_lists(cluster, Listing::of(Listed::Objects), &["a=3", "a\0=4", "shown/y=6"]);
    assert_lists(cluster, folders(Listed::Objects), &["a=3", "a\0=4", "shown/"]);
    let all = ["a=3", "a=", "a=2", "a=1", "a\0=4", "hidden/", "shown/", "z=", "z=7"];
    assert_lists(cluster, folders(VERSIONS), &all);
    let inside = Listing {
        prefix: "hidden/",
        ..folders(VERSIONS)
    };
    assert_lists(cluster, inside, &["hidden/x=", "hidden/x=5"]);
}

/// The null versions and the markers lie in different ranges of rows, each longer than a page. One home
/// has missed all markers.
#[test]
fn a_folder_whose_null_versions_are_all_hidden_is_not_listed() {
    let (mut cluster, [a, _, c, _]) = with_versions(None);
    for number in 0..300 {
        let name = format!("folder/{number:03}");
        must_put(&mut cluster, 1_000 + number, a, at_key(&name, null(version("old"))));
        put_without(&mut cluster, c, 2_000 + number, a, at_key(&name, marker()));
    }
    must_put(&mut cluster, 1, a, at_key("last", null(version("1"))));
    assert_lists(&mut cluster, folders(Listed::Objects), &["last=1"]);
    assert_lists(&mut cluster, Listing::of(Listed::Objects), &["last=1"]);
    assert_lists(&mut cluster, folders(VERSIONS), &["folder/", "last=1"]);
    must_put(&mut cluster, 2, a, at_key("folder/300", null(version("2"))));
    assert_lists(&mut cluster, folders(Listed::Objects), &["folder/", "last=1"]);
}

/// `c` has the first attempt at a put, and the others have its retry, above two later versions.
#[test]
fn a_version_that_homes_hold_under_two_ticks_is_listed_once() {
    let (mut cluster, [a, b, c, _]) = with_versions(None);
    cluster.isolate(c);
    must_put(&mut cluster, 1, c, with_one_copy(version("retried")));
    cluster.pass_ms(1_000);
    for (id, text) in [(2, "2"), (3, "3"), (1, "retried")] {
        must_put(&mut cluster, id, a, version(text));
    }
    cluster.join(b, c);
    for page_size in 1..=4 {
        let listing = Listing {
            page_size,
            ..Listing::of(VERSIONS)
        };
        assert_eq!(listing.through(&mut cluster, c), ["k=retried", "k=3", "k=2"]);
    }
}

/// The versions of each key, oldest first, with their ETags. That of a marker is empty.
type History = BTreeMap<&'static str, Vec<(VersionId, String)>>;

fn expected(history: &History, listing: Listing) -> Vec<String> {
    let mut lines = Vec::new();
    for (name, versions) in history {
        let mut etags: Vec<&String> = versions.iter().rev().map(|(_, etag)| etag).collect();
        if listing.what == Listed::Objects {
            etags.truncate(1);
            etags.retain(|etag| !etag.is_empty());
        }
        let folder = name.find('/').filter(|_| !listing.delimiter.is_empty());
        lines.extend(etags.into_iter().map(|etag| match folder {
            Some(end) => name[..=end].to_owned(),
            None => format!("{name}={etag}"),
        }));
    }
    lines.dedup_by(|one, other| one == other && one.ends_with('/'));
    lines
}

/// Each write misses one home, and nothing repairs that.
#[test]
fn homes_that_differ_list_what_was_written() {
    const NAMES: [&str; 6] = ["a", "a/x", "a/y", "a0", "b/x", "c"];
    for seed in 0..20 {
        let (mut cluster, homes) = with_versions(None);
        let (mut rng, mut history) = (Rng::new(seed, Stream::Workload), History::new());
        for id in 1..=60 {
            let name = *rng.pick(&NAMES);
            let (versions, etag) = (history.entry(name).or_default(), id.to_string());
            let (put, written) = match rng.below(9) {
                0..=2 if !versions.is_empty() => {
                    let (removed, _) = versions.remove(rng.below(versions.len() as u64) as usize);
                    (removal(removed), None)
                }
                3 => (null(version(&etag)), Some(etag)),
                4 => (null(marker()), Some(String::new())),
                5 | 6 => (marker(), Some(String::new())),
                _ => (version(&etag), Some(etag)),
            };
            let missing = rng.below(3) as usize;
            let at = homes[(missing + 1 + rng.below(2) as usize) % 3];
            let outcome = put_without(&mut cluster, homes[missing], id, at, at_key(name, put));
            if let Some(etag) = written {
                versions.retain(|(other, _)| *other != outcome.version);
                versions.push((outcome.version, etag));
            }
        }
        for listing in [Listed::Objects, VERSIONS]
            .map(|what| [Listing::of(what), folders(what)])
            .concat()
        {
            assert_lists(&mut cluster, listing, &expected(&history, listing));
        }
    }
}
