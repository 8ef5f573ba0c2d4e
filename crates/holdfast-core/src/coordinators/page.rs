//! Merges the rows of several copies and shards into one page of a listing (rule Q4). Pure: no messages, no disk.
//!
//! A copy is known up to the point where its scan (*walk*) ended. Within a *group* (keys with a common prefix) it is
//! known only up to the first live row.
//!
//! **Invariants.** A page has nothing from beyond the point up to which all copies are known. There it could show keys
//! that another copy knows to be deleted, or miss keys that only another copy has. Cassandra calls this problem short
//! reads.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::replica::rows::shard_range::after_text;
use crate::types::ids::VersionId;
use crate::types::record::Record;
use crate::types::version::VersionRank;
use crate::wire::format::encoded::EncodedRecord;
use crate::wire::message::WalkEnd;
use crate::wire::paging::group_of;
use crate::wire::request::{ListOutcome, PageEntry};

/// Rows of a shard, by key.
pub(crate) type Rows = Vec<(String, EncodedRecord)>;

/// The result of scanning one copy of a shard for a listing.
pub(crate) struct CopyWalk {
    pub(crate) rows: Rows,
    /// The point in the shard at which the scan ended.
    pub(crate) end: WalkEnd,
    /// Whether a home made the scan. A stand-in's hints have only a few keys, which handoff delivers to the homes.
    pub(crate) by_home: bool,
}

/// The merged scans of all queried copies of one shard.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct MergedWalk {
    /// The live rows in key order. With a delimiter, only one row for each common prefix.
    pub(crate) live: Rows,
    /// The point in the shard up to which `live` is complete.
    pub(crate) end: WalkEnd,
    /// The records that differ between homes, and so need a read repair.
    pub(crate) differing: Vec<(String, VersionId)>,
}

/// Merges the scans of several copies of one shard.
pub(crate) fn merge_walks(mut walks: Vec<CopyWalk>, prefix: &str, delimiter: &str) -> MergedWalk {
    if walks.len() == 1
        && let Some(CopyWalk {
            rows: mut live, end, ..
        }) = walks.pop()
    {
        // All copies agree, so the one scan needs no merge. It has one live row for each common prefix already.
        live.retain(|(_, record)| record.is_visible());
        return MergedWalk {
            live,
            end,
            differing: Vec::new(),
        };
    }
    let mut end = walks
        .iter()
        .map(|walk| walk.end.clone())
        .min()
        .unwrap_or(WalkEnd::Exhausted);
    let homes = walks.iter().filter(|walk| walk.by_home).count();
    let mut by_key: BTreeMap<&str, KeyCopies<'_>> = BTreeMap::new();
    for walk in &walks {
        for (key, record) in walk.rows.iter().filter(|(key, _)| end.includes((key, Reverse(None)))) {
            let held = by_key.entry(key).or_default();
            if walk.by_home {
                &mut held.by_homes
            } else {
                &mut held.by_others
            }
            .push(record);
        }
    }
    let (mut live, mut differing) = (Vec::new(), Vec::new());
    let mut done_group: Option<&str> = None;
    for (key, held) in by_key {
        let group = group_of(key, prefix, delimiter);
        if group.is_some() && group == done_group {
            continue;
        }
        let some_lack_it = !held.by_homes.is_empty() && held.by_homes.len() < homes;
        if some_lack_it || held.by_homes.windows(2).any(|pair| pair[0] != pair[1]) {
            differing.push((key.to_string(), VersionId::NULL));
        }
        let copies = [held.by_homes, held.by_others].concat();
        let merged = merge(&copies);
        if merged.is_visible() {
            live.push((key.to_string(), merged));
            done_group = group;
        } else if group.is_some() && copies.iter().any(|record| record.is_visible()) {
            // End the merged scan here: one copy took this deleted key for live, and skipped the rest of its common
            // prefix, so that copy's further rows are unknown.
            end = WalkEnd::Cut(key.to_string());
            break;
        }
    }
    debug_assert!(
        live.iter()
            .all(|(key, _)| walks.iter().all(|walk| walk.end.includes((key, Reverse(None))))),
        "rule Q4: a page has nothing from beyond the point up to which all copies are known"
    );
    MergedWalk { live, end, differing }
}

/// The records of one key that the scans of a shard's copies have returned.
#[derive(Default)]
struct KeyCopies<'a> {
    by_homes: Vec<&'a EncodedRecord>,
    by_others: Vec<&'a EncodedRecord>,
}

/// Merges several copies of one record. Most of them are equal, and need not be decoded.
fn merge(copies: &[&EncodedRecord]) -> EncodedRecord {
    if let [first, others @ ..] = copies
        && others.iter().all(|other| other == first)
    {
        return (*first).clone();
    }
    let mut merged = Record::new();
    for copy in copies {
        merged.merge(&copy.decode());
    }
    EncodedRecord::of(&merged)
}

/// The fetched rows of one shard that are not on the listing's page yet, and where the next fetch resumes.
#[derive(Debug, Default)]
pub(crate) struct ShardFeed {
    /// The key at which the listing's next read of this shard begins.
    pub(crate) from: String,
    /// If set, the versions of the key `from` have been fetched down to this rank, and the next fetch resumes below it.
    pub(crate) below: Option<VersionRank>,
    /// Whether the shard has no more rows for this listing beyond those in `ready`.
    pub(crate) exhausted: bool,
    /// Whether the shard's last fetch ended at a tombstone (rule X3).
    pub(crate) is_among_tombstones: bool,
    ready: VecDeque<(String, EncodedRecord)>,
    /// The last key of the shard that the listing has fetched with all its versions.
    reached: Option<String>,
}

impl ShardFeed {
    pub(crate) fn new(from: String) -> Self {
        Self {
            from,
            below: None,
            exhausted: false,
            is_among_tombstones: false,
            ready: VecDeque::new(),
            reached: None,
        }
    }

    /// Whether the shard has run out of fetched rows, and must be scanned again before the page can continue.
    pub(crate) fn is_dry(&self) -> bool {
        self.ready.is_empty() && !self.exhausted
    }

    /// Whether the listing's last read of the shard ended among tombstones, with fewer rows than the page may need.
    pub(crate) fn is_held_up(&self, missing_count: usize) -> bool {
        self.is_among_tombstones && !self.exhausted && self.ready.len() < missing_count
    }

    /// A key up to which the shard has no live rows but those in `ready`.
    fn known_up_to(&self) -> Option<&String> {
        self.ready.back().map(|(key, _)| key).or(self.reached.as_ref())
    }

    /// Buffers the rows that a listing has read from the shard, and advances the shard's cursor.
    pub(crate) fn feed(&mut self, walk: MergedWalk) {
        self.ready.extend(walk.live);
        match walk.end {
            WalkEnd::Exhausted => self.exhausted = true,
            WalkEnd::Cut(last) => (self.from, self.below, self.reached) = (key_after(&last), None, Some(last)),
            WalkEnd::Within(key, rank) => (self.from, self.below) = (key, Some(rank)),
        }
    }

    /// Skips the shard's rows under a common prefix that is already on the page.
    fn skip_group(&mut self, group: &str) {
        while self.ready.front().is_some_and(|(key, _)| key.starts_with(group)) {
            self.ready.pop_front();
        }
        match after_text(group) {
            Some(beyond) if beyond > self.from => (self.from, self.below) = (beyond, None),
            Some(_) => {}
            None => self.exhausted = true,
        }
    }
}

/// Removes and returns the rows of all shards in key order, up to the first point at which some shard may have
/// unfetched rows. That shard needs a new fetch afterwards.
fn take_known(shards: &mut [ShardFeed]) -> Rows {
    let ends = shards.iter().filter(|shard| !shard.exhausted);
    let end = ends.filter_map(ShardFeed::known_up_to).min();
    let end = end.cloned();
    let mut rows = Rows::new();
    for shard in shards {
        let known = match &end {
            Some(end) => shard.ready.partition_point(|(key, _)| key <= end),
            None => shard.ready.len(),
        };
        rows.extend(shard.ready.drain(..known));
    }
    // The sort acts as a merge, because it detects each shard's ascending run. Searching all shards for the smallest
    // key, again for each row, took three times as many comparisons.
    rows.sort_by(|(a, _), (b, _)| a.cmp(b));
    rows
}

/// The smallest key that sorts after `key`.
pub(crate) fn key_after(key: &str) -> String {
    let mut next = key.to_string();
    next.push('\0');
    next
}

/// The key at which a listing starts: behind `after`, or behind the whole common prefix that contains `after`.
pub(crate) fn first_key(after: &str, prefix: &str, delimiter: &str) -> Option<String> {
    if after.is_empty() {
        return Some(prefix.to_string());
    }
    match group_of(after, prefix, delimiter) {
        Some(group) => after_text(group),
        None => Some(key_after(after)),
    }
}

/// Builds one page of a listing from the rows of all shards.
#[derive(Debug)]
pub(crate) struct PageMaker {
    prefix: String,
    delimiter: String,
    count_max: usize,
    entries: Vec<PageEntry>,
    /// Whether a stand-in has answered in place of a home for some shard of the page.
    pub(crate) by_stand_ins: bool,
}

impl PageMaker {
    pub(crate) fn new(prefix: String, delimiter: String, count_max: usize) -> Self {
        Self {
            prefix,
            delimiter,
            count_max,
            entries: Vec::new(),
            by_stand_ins: false,
        }
    }

    /// Moves rows from the shards to the page in key order. Returns the page once it is complete, and `None` if a shard
    /// must be fetched first. It collects one entry more than was requested, to learn whether another page follows.
    pub(crate) fn fill(&mut self, shards: &mut [ShardFeed]) -> Option<ListOutcome> {
        loop {
            if self.entries.len() > self.count_max {
                return Some(self.finish(true));
            }
            if shards.iter().any(ShardFeed::is_dry) {
                return None;
            }
            let rows = take_known(shards);
            debug_assert!(
                rows.last().is_none_or(|(last, _)| shards
                    .iter()
                    .all(|shard| shard.ready.front().is_none_or(|(next, _)| last <= next))),
                "rule Q4: no shard keeps a key that belongs before the end of the page"
            );
            if rows.is_empty() {
                return Some(self.finish(false));
            }
            self.add(rows, shards);
        }
    }

    /// Ends a page that [`Self::fill`] could not complete. An empty page ends at the key that all shards without rows
    /// have reached, provided that a listing can resume there.
    pub(crate) fn cut_short(
        &mut self,
        shards: &mut [ShardFeed],
        can_resume_at: impl Fn(&str) -> bool,
    ) -> Option<ListOutcome> {
        let dry = shards.iter().filter(|shard| shard.is_dry());
        let reached = dry.map(ShardFeed::known_up_to).min().flatten().cloned();
        if reached.is_some() {
            self.add(take_known(shards), shards);
        }
        if !self.entries.is_empty() {
            return Some(self.finish(true));
        }
        let next = Some(reached.filter(|key| can_resume_at(key))?);
        Some(ListOutcome {
            next,
            ..self.finish(false)
        })
    }

    /// Adds rows to the page until it is full, with one entry for each common prefix.
    fn add(&mut self, rows: Rows, shards: &mut [ShardFeed]) {
        let mut done_group: Option<String> = None;
        for (key, record) in rows {
            if self.entries.len() > self.count_max {
                return;
            }
            if done_group.as_ref().is_some_and(|group| key.starts_with(group.as_str())) {
                continue;
            }
            match group_of(&key, &self.prefix, &self.delimiter) {
                Some(group) => {
                    shards.iter_mut().for_each(|shard| shard.skip_group(group));
                    self.entries.push(PageEntry::CommonPrefix(group.to_string()));
                    done_group = Some(group.to_string());
                }
                None => self.entries.push(PageEntry::Object { key, record }),
            }
        }
    }

    /// How many entries the page still needs, including the extra one that shows whether another page follows.
    pub(crate) fn missing(&self) -> usize {
        (self.count_max + 1).saturating_sub(self.entries.len())
    }

    fn finish(&mut self, more: bool) -> ListOutcome {
        let mut entries = core::mem::take(&mut self.entries);
        entries.truncate(self.count_max);
        let last = entries.last().map(|entry| match entry {
            PageEntry::Object { key, .. } | PageEntry::CommonPrefix(key) => key.clone(),
        });
        ListOutcome {
            by_stand_ins: self.by_stand_ins,
            next: last.filter(|_| more),
            entries,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::content::{BodyForm, Content, SiblingKind};
    use crate::types::context::Context;
    use crate::types::ids::{ActorId, Dot, RequestId, Tick};
    use crate::types::record::Sibling;

    fn record(tick: u64, alive: bool) -> Record {
        let mut record = Record::new();
        let dot = Dot {
            actor: ActorId(1),
            life: Tick(1),
            tick: Tick(tick),
        };
        let mut content = Content::deletion();
        if alive {
            content = Content {
                kind: SiblingKind::Value,
                body: BodyForm::Empty,
                ..content
            };
        }
        record.put(
            &Context::new(),
            Sibling {
                dot,
                request: RequestId(u128::from(tick)),
                content,
            },
        );
        record
    }

    fn rows(keys: &[(&str, u64, bool)]) -> Rows {
        keys.iter()
            .map(|(key, tick, alive)| (key.to_string(), EncodedRecord::of(&record(*tick, *alive))))
            .collect()
    }

    fn of_a_home(rows: Rows, end: WalkEnd) -> CopyWalk {
        CopyWalk {
            rows,
            end,
            by_home: true,
        }
    }

    fn keys(walk: &MergedWalk) -> Vec<&str> {
        walk.live.iter().map(|(key, _)| key.as_str()).collect()
    }

    #[test]
    fn a_page_ends_where_the_shorter_copy_was_cut() {
        let long = of_a_home(
            rows(&[("a", 1, true), ("b", 1, true), ("c", 1, true)]),
            WalkEnd::Exhausted,
        );
        let short = of_a_home(rows(&[("a", 1, true), ("b", 1, true)]), WalkEnd::Cut("b".to_string()));
        let merged = merge_walks(alloc::vec![long, short], "", "");
        assert_eq!(
            keys(&merged),
            ["a", "b"],
            "c may be deleted where the short copy did not look"
        );
        assert_eq!(merged.end, WalkEnd::Cut("b".to_string()));
    }

    #[test]
    fn a_deletion_known_to_one_copy_hides_the_key() {
        let stale = of_a_home(rows(&[("a", 1, true), ("b", 1, true)]), WalkEnd::Exhausted);
        let fresh = of_a_home(rows(&[("a", 2, false), ("b", 1, true)]), WalkEnd::Exhausted);
        let merged = merge_walks(alloc::vec![stale, fresh], "", "");
        assert_eq!(keys(&merged), ["b"]);
        assert_eq!(merged.differing, [("a".to_string(), VersionId::NULL)]);
    }

    #[test]
    fn hinted_keys_are_listed_and_need_no_repair() {
        let home = of_a_home(rows(&[("a", 1, true), ("c", 1, true)]), WalkEnd::Exhausted);
        let hints = CopyWalk {
            by_home: false,
            ..of_a_home(rows(&[("b", 1, true), ("c", 2, false)]), WalkEnd::Exhausted)
        };
        let merged = merge_walks(alloc::vec![home, hints], "", "");
        assert_eq!(keys(&merged), ["a", "b"]);
        assert!(merged.differing.is_empty());
    }

    #[test]
    fn a_group_whose_first_key_is_deleted_elsewhere_is_walked_again() {
        // The stale copy skipped the rest of g/ after its live g/1. The fresh one knows that g/1 is
        // deleted and g/2 is live.
        let stale = of_a_home(rows(&[("g/1", 1, true), ("z", 1, true)]), WalkEnd::Exhausted);
        let fresh = of_a_home(
            rows(&[("g/1", 2, false), ("g/2", 1, true), ("z", 1, true)]),
            WalkEnd::Exhausted,
        );
        let merged = merge_walks(alloc::vec![stale, fresh], "", "/");
        assert_eq!(merged.end, WalkEnd::Cut("g/1".to_string()));
        assert!(merged.live.is_empty());
    }

    #[test]
    fn groups_of_many_shards_become_one_entry() {
        let mut shards = [ShardFeed::new(String::new()), ShardFeed::new(String::new())];
        for (shard, key) in shards.iter_mut().zip(["a/1", "a/2"]) {
            let live = rows(&[(key, 1, true), ("b", 1, true)]);
            shard.feed(MergedWalk {
                live,
                end: WalkEnd::Exhausted,
                differing: Vec::new(),
            });
        }
        shards[1].ready.pop_back();
        let page = PageMaker::new(String::new(), "/".to_string(), 10)
            .fill(&mut shards)
            .expect("complete");
        assert_eq!(page.entries.len(), 2);
        assert_eq!(page.entries[0], PageEntry::CommonPrefix("a/".to_string()));
        assert_eq!(page.next, None);
    }

    #[test]
    fn a_page_ends_where_a_shard_may_have_more() {
        let mut shards = [ShardFeed::new(String::new()), ShardFeed::new(String::new())];
        let ends = [WalkEnd::Cut("c".to_string()), WalkEnd::Exhausted];
        for ((shard, keys), end) in shards.iter_mut().zip([["a", "c"], ["b", "d"]]).zip(ends) {
            let live = rows(&keys.map(|key| (key, 1, true)));
            let differing = Vec::new();
            shard.feed(MergedWalk { live, end, differing });
        }
        let mut maker = PageMaker::new(String::new(), String::new(), 10);
        assert_eq!(maker.fill(&mut shards), None, "the first shard may have a key before d");
        assert!(shards[0].is_dry() && !shards[1].is_dry());
        shards[0].exhausted = true;
        let page = maker.fill(&mut shards).expect("complete");
        let shown = page.entries.iter().map(|entry| match entry {
            PageEntry::Object { key, .. } | PageEntry::CommonPrefix(key) => key.as_str(),
        });
        assert_eq!(shown.collect::<Vec<_>>(), ["a", "b", "c", "d"]);
    }

    #[test]
    fn a_short_page_ends_where_the_slowest_shard_stands() {
        for (live_key, entries, next) in [("b", 1, "b"), ("e", 0, "c")] {
            let mut shards = [(None, "c"), (None, "x"), (Some((live_key, 1, true)), "y")].map(|(live, cut)| {
                let mut shard = ShardFeed::new(String::new());
                shard.feed(MergedWalk {
                    live: rows(live.as_slice()),
                    end: WalkEnd::Cut(cut.into()),
                    differing: Vec::new(),
                });
                shard
            });
            let mut maker = PageMaker::new(String::new(), String::new(), 10);
            assert_eq!(maker.fill(&mut shards), None);
            let page = maker
                .cut_short(&mut shards, |_| true)
                .expect("all shards have advanced");
            assert_eq!((page.entries.len(), page.next.as_deref()), (entries, Some(next)));
        }
    }

    #[test]
    fn a_full_page_tells_where_the_next_one_starts() {
        let mut shards = [ShardFeed::new(String::new())];
        let live = rows(&[("a", 1, true), ("b", 1, true), ("c", 1, true)]);
        shards[0].feed(MergedWalk {
            live,
            end: WalkEnd::Exhausted,
            differing: Vec::new(),
        });
        let page = PageMaker::new(String::new(), String::new(), 2)
            .fill(&mut shards)
            .expect("complete");
        assert_eq!(page.next.as_deref(), Some("b"));
    }

    #[test]
    fn listing_resumes_after_the_group_of_a_marker() {
        assert_eq!(first_key("", "p", "/").as_deref(), Some("p"));
        assert_eq!(first_key("a/b", "", "/").as_deref(), Some("a0"), "'0' follows '/'");
        assert_eq!(first_key("ab", "", "/").as_deref(), Some("ab\0"));
    }
}
