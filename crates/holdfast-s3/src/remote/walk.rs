//! Walks the listing of another store, key by key, whatever its pages look like.
//!
//! Stores return empty pages in the middle, split a key over pages, list markers apart from versions, and sort by
//! folder. So a caller gets whole keys, but must not rely on their order, nor assume that an unlisted key was deleted.
//!
//! **Invariant**: a walk ends only where the store says that its listing is complete.

use std::collections::{BTreeMap, HashSet};
use std::fmt;

use super::page::{RemoteEntry, RemotePage};
use crate::limits::PAGE_ENTRIES_MAX;

/// The error for a truncated listing that cannot be continued. It prints as the rest of a sentence about the store.
#[derive(Debug)]
pub struct PagingError(&'static str);

impl fmt::Display for PagingError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "has a listing that {}", self.0)
    }
}

/// The keys whose versions are completely listed after one more page, each with its versions from old to new.
#[derive(Default)]
pub struct WholeKeys {
    pub keys: BTreeMap<String, Vec<RemoteEntry>>,
    pub prefixes: Vec<String>,
}

/// A cursor in another store's listing. After an error, the same page can be requested again.
#[derive(Default)]
pub struct RemoteWalk {
    pub prefix: String,
    pub delimiter: String,
    pub page_entries: u32,
    /// Whether to list all versions, or only the current objects.
    pub lists_versions: bool,
    after: String,
    token: Option<String>,
    after_version: Option<String>,
    /// The keys whose versions may continue on the next page, with the versions listed so far.
    unfinished: BTreeMap<String, Vec<RemoteEntry>>,
    /// An earlier position in the listing, by which a cycle of pages is detected (Brent's algorithm).
    landmark: Option<(String, Option<String>, Option<String>)>,
    pages: u64,
    pub is_over: bool,
}

impl RemoteWalk {
    #[must_use]
    pub fn after(after: &str, lists_versions: bool) -> Self {
        Self {
            after: after.to_owned(),
            lists_versions,
            page_entries: PAGE_ENTRIES_MAX,
            ..Self::default()
        }
    }

    /// Whether an unfinished key that sorts after `key` has been listed.
    #[must_use]
    pub fn has_begun_key_after(&self, key: &str) -> bool {
        self.unfinished.keys().any(|other| other.as_str() > key)
    }

    /// The query of the request for the next page.
    #[must_use]
    pub fn query(&self) -> Vec<(&'static str, String)> {
        let mut query = vec![
            ("encoding-type", "url".to_owned()),
            ("max-keys", self.page_entries.to_string()),
            ("prefix", self.prefix.clone()),
            ("delimiter", self.delimiter.clone()),
        ];
        // Omits a marker outside the prefix: one before the prefix skips nothing, and not every store accepts it.
        let after = Some(self.after.clone()).filter(|after| after.starts_with(&self.prefix));
        match (self.lists_versions, &self.token) {
            (true, _) => {
                query.extend(after.map(|after| ("key-marker", after)));
                query.extend(self.after_version.clone().map(|id| ("version-id-marker", id)));
            }
            (false, Some(token)) => query.push(("continuation-token", token.clone())),
            (false, None) => query.extend(after.map(|after| ("start-after", after))),
        }
        query.retain(|(_, value)| !value.is_empty());
        query.push(match self.lists_versions {
            true => ("versions", String::new()),
            false => ("list-type", "2".to_owned()),
        });
        query
    }

    /// Consumes the page that answers [`Self::query`], and returns the keys that are now complete.
    pub fn advance(&mut self, page: RemotePage) -> Result<WholeKeys, PagingError> {
        let last = page.entries.last();
        if page.is_truncated {
            let last_name = last.map(|entry| &entry.key).max(page.prefixes.last());
            // Ignores a next marker that only repeats the one in the request, as some stores send. The listing then
            // continues after the page's last entry.
            let is_repeated = |key: &String| (key, &page.next_version) == (&self.after, &self.after_version);
            let stated = page
                .next
                .filter(|next| !(self.lists_versions && is_repeated(next) && last.is_some()));
            let next = match (self.lists_versions, stated, last_name) {
                (true, Some(key), _) => (key, None, page.next_version),
                (false, Some(token), _) => (self.after.clone(), Some(token), None),
                (_, None, Some(name)) => {
                    let last = last.filter(|entry| self.lists_versions && entry.key == *name);
                    (name.clone(), None, last.map(|entry| entry.version_id.clone()))
                }
                (_, None, None) => return Err(PagingError("says that more follows, but not where")),
            };
            let is_here = (&next.0, &next.1, &next.2) == (&self.after, &self.token, &self.after_version);
            if is_here || self.landmark.as_ref() == Some(&next) {
                return Err(PagingError("repeats a page instead of going on"));
            }
            self.pages += 1;
            if self.pages.is_power_of_two() {
                self.landmark = Some(next.clone());
            }
            (self.after, self.token, self.after_version) = next;
        }
        self.is_over = !page.is_truncated;
        let may_go_on = page.is_truncated && self.lists_versions;
        let last_value = page.entries.iter().rfind(|entry| !entry.is_marker);
        let open = [
            last,
            last_value.filter(|value| Some(&value.key) > last.map(|last| &last.key)),
        ];
        let open = Vec::from_iter(open.into_iter().flatten().map(|entry| entry.key.clone()));
        let mut keys = std::mem::take(&mut self.unfinished);
        for entry in page.entries {
            keys.entry(entry.key.clone()).or_default().push(entry);
        }
        if may_go_on {
            let is_open = |key: &String| (open.is_empty() || open.contains(key)) && Some(key) > page.prefixes.last();
            self.unfinished = keys.extract_if(.., |key, _| is_open(key)).collect();
        }
        let keys = keys.into_iter().map(|(key, entries)| (key, oldest_first(entries)));
        Ok(WholeKeys {
            keys: keys.collect(),
            prefixes: page.prefixes,
        })
    }
}

/// Orders one key's listed versions from old to new. S3 lists versions and markers together, the newest first, and
/// their dates need not follow that order. If a store lists the two kinds apart, they are interleaved by date.
fn oldest_first(mut listed: Vec<RemoteEntry>) -> Vec<RemoteEntry> {
    if listed.len() > 1 {
        let mut ids = HashSet::new();
        listed.retain(|entry| ids.insert(entry.version_id.clone()));
    }
    let newness = |entry: &RemoteEntry| (entry.is_latest, entry.modified_ms);
    // Moves the null version to its place by date, because SeaweedFS lists it last, and always calls it the latest.
    if let Some(mut at) = listed.iter().position(|entry| entry.version_id == "null") {
        listed[at].is_latest &= listed.iter().filter(|entry| entry.is_latest).count() == 1;
        while at > 0 && newness(&listed[at]) > newness(&listed[at - 1]) {
            listed.swap(at - 1, at);
            at -= 1;
        }
    }
    let kind_changes = listed.windows(2).filter(|pair| pair[0].is_marker != pair[1].is_marker);
    if kind_changes.count() == 1 {
        let second_kind = listed.partition_point(|entry| entry.is_marker == listed[0].is_marker);
        let mut second = listed.split_off(second_kind).into_iter().peekable();
        for entry in std::mem::take(&mut listed) {
            listed.extend(std::iter::from_fn(|| {
                second.next_if(|other| newness(other) > newness(&entry))
            }));
            listed.push(entry);
        }
        listed.extend(second);
    }
    listed.reverse();
    listed
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An id that begins with `m` is that of a marker. Its digit is its date.
    fn page(entries: &[(&str, &str)], next: Option<&str>) -> RemotePage {
        let entry = |(key, id): &(&str, &str)| RemoteEntry {
            key: (*key).to_owned(),
            version_id: (*id).to_owned(),
            is_marker: id.starts_with('m'),
            is_latest: false,
            etag: String::new(),
            size: 0,
            modified_ms: id[1..].parse().unwrap(),
        };
        RemotePage {
            entries: entries.iter().map(entry).collect(),
            is_truncated: next.is_some(),
            next: next.map(str::to_owned),
            ..RemotePage::default()
        }
    }

    fn walked(pages: Vec<RemotePage>) -> Result<String, PagingError> {
        let (mut walk, mut words) = (RemoteWalk::after("", true), Vec::new());
        for page in pages {
            for (key, versions) in walk.advance(page)?.keys {
                words.push(key);
                words.extend(versions.into_iter().map(|version| version.version_id));
            }
        }
        Ok(words.join(" "))
    }

    #[test]
    fn a_key_stays_whole_across_empty_and_overlapping_pages() {
        let pages = vec![
            page(&[("a", "v1"), ("b", "v3")], Some("1")),
            page(&[], Some("2")),
            page(&[("b", "v3"), ("b", "v2")], Some("3")),
            page(&[("b", "v1"), ("c", "v1")], None),
        ];
        assert_eq!(walked(pages).unwrap(), "a v1 b v1 v2 v3 c v1");
    }

    #[test]
    fn a_key_is_whole_once_a_folder_follows_it() {
        let mut listed = page(&[("a", "v1")], Some("b/"));
        listed.prefixes.push("b/".into());
        assert_eq!(walked(vec![listed]).unwrap(), "a v1");
    }

    #[test]
    fn dates_order_markers_only_if_they_are_listed_apart() {
        let apart = page(&[("a", "v3"), ("a", "v1"), ("a", "m4"), ("a", "m2")], None);
        assert_eq!(walked(vec![apart]).unwrap(), "a v1 m2 v3 m4");
        let together = page(&[("a", "v1"), ("a", "m3"), ("a", "v2")], None);
        assert_eq!(walked(vec![together]).unwrap(), "a v2 m3 v1");
    }

    #[test]
    fn a_null_version_that_is_always_listed_last_gets_its_place() {
        for (is_other_latest, null_ms, expected) in [
            (true, 0, "a null v1 v3"),
            (true, 2, "a v1 null v3"),
            (false, 3, "a v1 v3 null"),
        ] {
            let mut listed = page(&[("a", "v3"), ("a", "v1"), ("a", "v0")], None);
            listed.entries[0].is_latest = is_other_latest;
            let null = &mut listed.entries[2];
            (null.version_id, null.is_latest, null.modified_ms) = ("null".into(), true, null_ms);
            assert_eq!(walked(vec![listed]).unwrap(), expected);
        }
    }

    #[test]
    fn a_listing_that_runs_in_a_circle_is_an_error() {
        let pages = ["1", "2", "3"].into_iter().cycle().take(9);
        let error = walked(pages.map(|next| page(&[], Some(next))).collect()).unwrap_err();
        assert!(error.to_string().contains("repeats a page"), "{error}");
    }
}
