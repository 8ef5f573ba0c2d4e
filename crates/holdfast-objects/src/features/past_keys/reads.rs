//! Answers gets and listings as of a past time, from the listing of versions.
//!
//! [`PastTime`] decides which versions existed at that time. The highest-ranked one of a key is its current version then.
//!
//! **Weak**: the versions that were written since are listed and skipped, so reads get slower with their number.

use std::time::Duration;

use holdfast_core::types::ids::VersionId;
use holdfast_core::types::record::Record;
use holdfast_core::wire::request::{GetOutcome, List, ListOutcome, ListScope, Listed, PageEntry, WantedBodies};
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use tokio::time::Instant;

use crate::backend::Backend;
use crate::backend::past_time::PastTime;
use crate::backend::records::RecordRef;
use crate::error::BackendResult;
use crate::storage::listing::{
    SINGLE_KEY_ENTRIES, VersionPosition, VersionQuery, confirmed_page_of_versions, page_of_versions,
};

/// After this time a listing returns a short or empty page, so that its client does not time out.
const PAGE_WITHIN: Duration = Duration::from_secs(2);
/// Most versions that are searched to learn whether a folder existed. A folder with more is assumed to have.
const FOLDER_VERSIONS_MAX: usize = 10_000;

/// Reads the named version unless it is newer than `at_ms`, or else the version that was current then.
pub(in crate::features) async fn read(
    record: RecordRef<'_>,
    at_ms: u64,
    r: Option<u8>,
    bodies: WantedBodies,
) -> BackendResult<GetOutcome> {
    // Most keys have not changed since, and need only this read.
    let got = record.read(r, bodies).await?;
    if is_not_newer(record, &got.record, at_ms).await? {
        return Ok(got);
    }
    if record.version.is_none()
        && let Some((version, _)) = current_at(record, at_ms, Evidence::Plain).await?
    {
        let old = record.at(Some(version)).read(r, bodies).await?;
        // A write replaces the null version if versioning was suspended after the listing.
        if is_not_newer(record, &old.record, at_ms).await? {
            return Ok(old);
        }
    }
    Ok(GetOutcome {
        record: Record::default(),
        bodies: Vec::new(),
        clocks: Vec::new(),
        ..got
    })
}

async fn is_not_newer(of: RecordRef<'_>, record: &Record, at_ms: u64) -> BackendResult<bool> {
    let Some((rank, shown)) = record.rank().zip(record.shown()) else {
        return Ok(true);
    };
    let time = PastTime::new(of.backend, of.bucket.settings, at_ms);
    Ok(time.includes(of.key, rank, shown.modified_ms()).await?)
}

/// Whether a confirmed read shows that the object, or its named version, did not exist at `at_ms` (rule J1).
pub(in crate::features) async fn is_absent(record: RecordRef<'_>, at_ms: u64) -> BackendResult<bool> {
    if record.version.is_some() {
        let read = record.read_confirmed(WantedBodies::None).await?;
        return Ok(read.record.visible().is_none() || !is_not_newer(record, &read.record, at_ms).await?);
    }
    let current = current_at(record, at_ms, Evidence::Confirmed).await?;
    Ok(current.is_none_or(|(_, is_marker)| is_marker))
}

#[derive(Clone, Copy)]
enum Evidence {
    Plain,
    Confirmed,
}

/// The version of a key that was current at `at_ms`, and whether it is a delete marker.
async fn current_at(record: RecordRef<'_>, at_ms: u64, evidence: Evidence) -> BackendResult<Option<(VersionId, bool)>> {
    let (client, bucket) = (&record.backend.client, record.bucket);
    let time = PastTime::new(record.backend, bucket.settings, at_ms);
    let (mut next, mut count_max) = (Some(VersionPosition::default()), SINGLE_KEY_ENTRIES);
    while let Some(after) = next {
        let query = VersionQuery {
            prefix: record.key,
            delimiter: "",
            after,
            count_max,
        };
        let page = match evidence {
            Evidence::Plain => page_of_versions(client, bucket, query).await?,
            Evidence::Confirmed => confirmed_page_of_versions(client, bucket, query).await?,
        };
        let page = page.of_key(record.key);
        for listed in page.versions() {
            if time.includes(listed.key, listed.rank, listed.modified_ms).await? {
                return Ok(Some((listed.version, listed.is_marker)));
            }
        }
        (next, count_max) = (page.next, PAGE_ENTRIES_MAX);
    }
    Ok(None)
}

/// Answers a listing of objects or of versions as the cluster would have at `at_ms`.
pub(in crate::features) async fn list(backend: &Backend, wanted: List, at_ms: u64) -> BackendResult<ListOutcome> {
    let deadline = wanted.scope.allows_short_page.then(|| Instant::now() + PAGE_WITHIN);
    let mut walk = VersionWalk::new(backend, wanted.clone(), at_ms);
    let (mut page, mut passed) = (ListOutcome::default(), wanted.after.clone());
    while let Some(entry) = walk.next().await? {
        // A late page ends only between two keys, and only beyond its start, so that the next one makes progress.
        let is_between_keys = name_of(&entry) != passed && passed != wanted.after;
        let is_late = is_between_keys && deadline.is_some_and(|deadline| deadline <= Instant::now());
        if is_late || page.entries.len() >= wanted.count_max as usize {
            page.next = Some(page.entries.last().map_or(passed, |last| name_of(last).to_owned()));
            break;
        }
        name_of(&entry).clone_into(&mut passed);
        let is_shown = match &entry {
            PageEntry::CommonPrefix(folder) => has_existed(backend, &wanted, folder, at_ms).await?,
            PageEntry::Object { .. } => walk.shows(&entry).await?,
        };
        page.entries.extend(is_shown.then_some(entry));
    }
    page.by_stand_ins = walk.by_stand_ins;
    Ok(page)
}

fn name_of(entry: &PageEntry) -> &str {
    match entry {
        PageEntry::Object { key, .. } => key,
        PageEntry::CommonPrefix(prefix) => prefix,
    }
}

/// Whether the listing `wanted` would have had an entry inside a folder at `at_ms`.
async fn has_existed(backend: &Backend, wanted: &List, folder: &str, at_ms: u64) -> BackendResult<bool> {
    let inside = List {
        prefix: folder.to_owned(),
        delimiter: String::new(),
        after: String::new(),
        count_max: 1,
        what: match wanted.what {
            Listed::Objects => Listed::Objects,
            Listed::Versions { .. } => Listed::Versions { below: None },
        },
        ..*wanted
    };
    let mut walk = VersionWalk::new(backend, inside, at_ms);
    for _ in 0..FOLDER_VERSIONS_MAX {
        let Some(entry) = walk.next().await? else {
            return Ok(false);
        };
        if walk.shows(&entry).await? {
            break;
        }
    }
    Ok(true)
}

/// Goes through today's versions and common prefixes within a listing, page by page.
struct VersionWalk<'a> {
    backend: &'a Backend,
    /// The request for the next page.
    list: List,
    has_more: bool,
    unread: std::vec::IntoIter<PageEntry>,
    time: PastTime<'a>,
    /// Whether the listing is one of objects, which shows only the current version of a key, and no marker.
    lists_objects: bool,
    /// In a listing of objects, the last key whose version of that time has been found.
    resolved_key: Option<String>,
    by_stand_ins: bool,
}

impl<'a> VersionWalk<'a> {
    fn new(backend: &'a Backend, mut list: List, at_ms: u64) -> Self {
        let lists_objects = list.what == Listed::Objects;
        if lists_objects {
            list.what = Listed::Versions { below: None };
        }
        list.count_max = list.count_max.max(SINGLE_KEY_ENTRIES);
        list.scope = ListScope::default();
        Self {
            backend,
            time: PastTime::new(backend, list.settings, at_ms),
            list,
            has_more: true,
            unread: Vec::new().into_iter(),
            lists_objects,
            resolved_key: None,
            by_stand_ins: false,
        }
    }

    async fn next(&mut self) -> BackendResult<Option<PageEntry>> {
        while self.unread.as_slice().is_empty() && self.has_more {
            if self.resolved_key.as_ref() == Some(&self.list.after) {
                // Skips the key's remaining versions, which are older than the one that was found.
                self.list.what = Listed::Versions { below: None };
            }
            let page = self.backend.client.list(self.list.clone()).await?;
            self.has_more = self.list.continue_after(&page);
            self.list.count_max = PAGE_ENTRIES_MAX;
            self.by_stand_ins |= page.by_stand_ins;
            self.unread = page.entries.into_iter();
        }
        Ok(self.unread.next())
    }

    /// Whether the listing shows this version. It must be asked about each version, in their order.
    async fn shows(&mut self, entry: &PageEntry) -> BackendResult<bool> {
        let PageEntry::Object { key, record } = entry else {
            return Ok(false);
        };
        let Some((rank, shown)) = record.rank().zip(record.shown()) else {
            return Ok(false);
        };
        if self.resolved_key.as_ref() == Some(key) || !self.time.includes(key, rank, shown.modified_ms()).await? {
            return Ok(false);
        }
        if !self.lists_objects {
            return Ok(true);
        }
        self.resolved_key = Some(key.clone());
        Ok(record.is_visible())
    }
}
