//! Merges the scans of one shard's copies in a bucket with versions (rules Q4, V3). Pure: no messages, no disk.
//!
//! Rows on which all copies agree are accepted. Where the copies differ, one may hold a removal or a later attempt at a
//! put, which scans do not return. So all copies are asked about those keys, as in a get, until each is resolved.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::coordinators::current::{CurrentSearch, VersionAnswers};
use crate::coordinators::page::{CopyWalk, MergedWalk, ShardFeed};
use crate::types::ids::VersionId;
use crate::types::version::{VersionQuestion, VersionRank};
use crate::wire::format::encoded::EncodedRecord;
use crate::wire::message::{ShardWalk, VersionsHeld, WalkEnd, WalkKind};
use crate::wire::paging::group_of;

/// The versions of one key that the scans of a shard's copies have returned.
#[derive(Default)]
struct KeyVersions {
    /// The key's records on which the copies agree, or that have been reconciled.
    records: Vec<EncodedRecord>,
    /// The highest rank that any copy considered live. After that row, the copy skipped the key's common prefix.
    first_live: Option<VersionRank>,
}

/// A key for which the copies of a shard have listed different versions.
#[derive(Default)]
struct OpenKey {
    search: CurrentSearch,
    /// The key's versions on which the copies disagree.
    differing: BTreeSet<VersionId>,
    answers: VersionAnswers,
}

/// The state of reconciling the scans of one shard's copies, in a bucket with versions.
pub(super) struct VersionWalks {
    kind: WalkKind,
    keys: BTreeMap<String, KeyVersions>,
    open: BTreeMap<String, OpenKey>,
    stale: Vec<(String, VersionId)>,
    end: WalkEnd,
}

const fn is_live(kind: WalkKind, record: &EncodedRecord) -> bool {
    record.is_visible() || matches!(kind, WalkKind::Versions)
}

/// Keeps the live rows of a scan with which all copies agree, and which therefore needs no merge.
pub(super) fn agreed_walk(
    kind: WalkKind,
    CopyWalk {
        rows: mut live, end, ..
    }: CopyWalk,
) -> MergedWalk {
    live.retain(|(_, record)| is_live(kind, record));
    MergedWalk {
        live,
        end,
        differing: Vec::new(),
    }
}

impl VersionWalks {
    pub(super) fn new(kind: WalkKind, walks: &[CopyWalk]) -> Self {
        let end = walks
            .iter()
            .map(|walk| &walk.end)
            .min()
            .cloned()
            .unwrap_or(WalkEnd::Exhausted);
        let mut shown: BTreeMap<(&str, VersionId), Vec<&EncodedRecord>> = BTreeMap::new();
        for (key, record) in walks.iter().flat_map(|walk| &walk.rows) {
            if end.includes((key, Reverse(record.rank().filter(|_| kind == WalkKind::Versions)))) {
                shown.entry((key, record.version())).or_default().push(record);
            }
        }
        let (mut keys, mut open) = (
            BTreeMap::<String, KeyVersions>::new(),
            BTreeMap::<String, OpenKey>::new(),
        );
        for ((key, version), copies) in shown {
            let versions = keys.entry(key.into()).or_default();
            let live = copies.iter().filter(|record| is_live(kind, record));
            versions.first_live = versions.first_live.max(live.filter_map(|record| record.rank()).max());
            if copies.len() == walks.len() && copies.iter().all(|record| *record == copies[0]) {
                versions.records.push(copies[0].clone());
            } else {
                let open = open.entry(key.into()).or_default();
                open.differing.insert(version);
                open.search.question.ask(version);
            }
        }
        Self {
            kind,
            keys,
            open,
            stale: Vec::new(),
            end,
        }
    }

    /// The follow-up queries about the keys on which the copies differ. Empty once all keys are resolved.
    pub(super) fn questions(&self) -> Vec<(String, VersionQuestion)> {
        let question = |(key, open): (&String, &OpenKey)| (key.clone(), open.search.question.clone());
        self.open.iter().map(question).collect()
    }

    pub(super) fn is_settled(&self) -> bool {
        self.open.is_empty()
    }

    /// Adds one copy's answers to [`Self::questions`].
    pub(super) fn add(&mut self, answers: Vec<VersionsHeld>, by_home: bool) {
        for (open, held) in self.open.values_mut().zip(answers) {
            open.answers.add(held, by_home);
        }
    }

    /// Merges the replicas' replies about each unresolved key. A key stays in `open` only if finding its current
    /// version needs another round trip. Call this after every replica has replied.
    pub(super) fn settle(&mut self) {
        self.open.retain(|key, open| {
            let answers = core::mem::take(&mut open.answers);
            let settled: Vec<VersionId> = if self.kind == WalkKind::Versions {
                open.differing.iter().copied().collect()
            } else if let Some(current) = open.search.settle(&answers) {
                alloc::vec![current]
            } else {
                return true;
            };
            let stale = open
                .differing
                .iter()
                .filter(|version| answers.is_stale_somewhere(**version));
            self.stale.extend(stale.map(|version| (key.clone(), *version)));
            let records = settled.into_iter().filter_map(|version| answers.record(version));
            let shown = records.filter(|record| record.shown().is_some()).map(EncodedRecord::of);
            self.keys.entry(key.clone()).or_default().records.extend(shown);
            false
        });
    }

    /// Returns the live rows. A version is listed only at the rank of its merged record, because it would appear twice
    /// if a copy still has it under an older tick.
    pub(super) fn merged(self, walk: &ShardWalk, feed: &ShardFeed) -> MergedWalk {
        let (kind, mut end, mut live) = (self.kind, self.end, Vec::new());
        let mut done_group: Option<String> = None;
        for (
            key,
            KeyVersions {
                mut records,
                first_live,
            },
        ) in self.keys
        {
            let group = group_of(&key, &walk.prefix, &walk.delimiter);
            if group.is_some() && group == done_group.as_deref() {
                continue;
            }
            let is_in_range = |rank: Option<VersionRank>| {
                let is_listed = key == feed.from && feed.below.is_some() && rank >= feed.below;
                kind != WalkKind::Versions || group.is_some() || !is_listed && end.includes((&key, Reverse(rank)))
            };
            records.retain(|record| is_live(kind, record) && is_in_range(record.rank()));
            records.sort_by_key(|record| Reverse(record.rank()));
            if !records.is_empty() {
                done_group = group.map(String::from);
                live.extend(records.into_iter().map(|record| (key.clone(), record)));
            } else if group.is_some() && first_live.is_some() {
                // End the merged scan here: a copy skipped the rest of this common prefix after a row that proved not
                // to be live, so its further rows are unknown.
                end = WalkEnd::at((&key, Reverse(first_live.filter(|_| kind == WalkKind::Versions))));
                break;
            }
        }
        MergedWalk {
            live,
            end,
            differing: self.stale,
        }
    }
}
