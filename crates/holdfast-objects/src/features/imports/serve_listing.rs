//! Lists a bucket that is being imported: the source's page, with the keys that clients have changed here (rule M6).
//!
//! **Invariant**: a page ends where the shorter of the two listings ends, as in rule Q4.
//!
//! **Weak**: a folder is shown if either side lists it, even after clients have emptied it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_core::import::{CopyStep, HeldVersion, VersionFacts, plan_copy};
use holdfast_core::types::bucket::{Bucket, Versioning};
use holdfast_core::types::import::{IMPORT_BOUNDARY, tick_of_date};
use holdfast_core::types::record::Record;
use holdfast_core::types::version::VersionRank;
use holdfast_core::wire::format::encoded::EncodedRecord;
use holdfast_core::wire::request::{List, ListOutcome, Listed, PageEntry, WantedBodies};
use holdfast_node::clock::unix_ms;
use holdfast_s3::remote::RemoteWalk;

use super::held::{held_versions, is_locked_copy};
use super::serve::{in_time, record_at_source};
use super::source::{ImportResult, Source};
use super::source_object::SourceVersion;
use crate::backend::Backend;
use crate::backend::records::RecordRef;
use crate::error::BackendResult;

const KEYS_AT_ONCE: usize = 32;
/// How long a listing skips empty pages before it returns one.
const EMPTY_PAGES_FOR: Duration = Duration::from_secs(10);

/// What the source's and this cluster's listings show of one key or common prefix.
#[derive(Default)]
struct BothSides {
    is_prefix: bool,
    /// The key's versions at the source, oldest first.
    theirs: Vec<SourceVersion>,
    /// The key's versions in this cluster, newest first.
    own: Vec<EncodedRecord>,
    /// Whether this cluster's page has ended among the imported versions of the key, so that more may follow.
    has_more_copies: bool,
}

/// Lists one page for a client during an import, merged from the source's listing and this cluster's.
pub(crate) async fn list_beside_source(
    backend: &Backend,
    bucket: &Bucket,
    mut list: List,
) -> BackendResult<ListOutcome> {
    let begun = Instant::now();
    loop {
        let page = merged_page(backend, bucket, &list).await?;
        // Skips pages whose keys clients have all deleted, because some programs take an empty page for the end.
        let is_due = |next: &String| *next == list.after || begun.elapsed() < EMPTY_PAGES_FOR;
        let Some(next) = page.next.clone().filter(|next| page.entries.is_empty() && is_due(next)) else {
            return Ok(page);
        };
        list.after = next;
        if let Listed::Versions { below } = &mut list.what {
            *below = None;
        }
    }
}

async fn merged_page(backend: &Backend, bucket: &Bucket, list: &List) -> BackendResult<ListOutcome> {
    let below = match list.what {
        Listed::Versions { below } => below,
        Listed::Objects => None,
    };
    let (own, theirs) = tokio::join!(
        backend.client.list(list.clone()),
        in_time(source_names(backend, bucket, list, below))
    );
    let (own, (mut names, their_end)) = (own?, theirs?);
    // Leave the source's versions of a key to a later page while clients' versions, which are newer, may follow.
    let unfinished = match own.entries.last() {
        Some(PageEntry::Object { key, record }) if own.next.as_ref() == Some(key) && is_by_client(record) => Some(key),
        _ => None,
    };
    if let Some(sides) = unfinished.and_then(|key| names.get_mut(key)) {
        sides.theirs.clear();
    }
    if let Some(key) = own.next.as_ref().filter(|_| unfinished.is_none())
        && matches!(own.entries.last(), Some(PageEntry::Object { key: last, .. }) if last == key)
    {
        names.entry(key.clone()).or_default().has_more_copies = true;
    }
    for entry in own.entries {
        match entry {
            PageEntry::Object { key, record } => names.entry(key).or_default().own.push(record),
            PageEntry::CommonPrefix(prefix) => names.entry(prefix).or_default().is_prefix = true,
        }
    }
    let mut next = [own.next, their_end].into_iter().flatten().min();
    names.retain(|name, _| next.as_ref().is_none_or(|end| name <= end));
    let merged = stream::iter(names).map(|(name, sides): (String, BothSides)| async move {
        if sides.is_prefix {
            return BackendResult::Ok(vec![PageEntry::CommonPrefix(name)]);
        }
        let key = RecordRef::new(backend, bucket, &name);
        let records = match list.what {
            Listed::Objects => Vec::from_iter(current_object(key, sides).await?),
            Listed::Versions { .. } => versions(key, sides, below.filter(|_| name == list.after)).await?,
        };
        let entry = |record| PageEntry::Object {
            key: name.clone(),
            record,
        };
        Ok(records.into_iter().map(entry).collect())
    });
    let mut entries: Vec<PageEntry> = merged.buffered(KEYS_AT_ONCE).try_concat().await?;
    if entries.len() > list.count_max as usize {
        entries.truncate(list.count_max as usize);
        next = entries.last().map(|last| {
            let (PageEntry::Object { key: name, .. } | PageEntry::CommonPrefix(name)) = last;
            name.clone()
        });
    }
    Ok(ListOutcome {
        entries,
        next,
        by_stand_ins: own.by_stand_ins,
    })
}

/// Lists at least a page of the source's keys and prefixes. Also returns the last name, if more follow.
async fn source_names(
    backend: &Backend,
    bucket: &Bucket,
    list: &List,
    below: Option<VersionRank>,
) -> ImportResult<(BTreeMap<String, BothSides>, Option<String>)> {
    let source = Source::of(backend, bucket).await?;
    let mut names = BTreeMap::<String, BothSides>::new();
    let after_is_listed = list.after.strip_prefix(&list.prefix);
    if below.is_some()
        && after_is_listed.is_some_and(|rest| list.delimiter.is_empty() || !rest.contains(&list.delimiter))
    {
        names.entry(list.after.clone()).or_default().theirs = source.list_key(&list.after).await?;
    }
    let mut walk = RemoteWalk::after(&list.after, source.has_versions && list.what != Listed::Objects);
    (walk.prefix, walk.delimiter) = (list.prefix.clone(), list.delimiter.clone());
    walk.page_entries = walk.page_entries.min(list.count_max + 1);
    walk.is_over = after_is_listed.is_none() && list.after > list.prefix;
    let mut count = 0;
    while !walk.is_over && count < list.count_max as usize {
        let page = source.next_page(&mut walk).await?;
        for (key, versions) in page.keys.into_iter().filter(|(key, _)| *key > list.after) {
            count += versions.len();
            names.entry(key).or_default().theirs = versions;
        }
        for prefix in page.prefixes.into_iter().filter(|prefix| *prefix > list.after) {
            count += 1;
            names.entry(prefix).or_default().is_prefix = true;
        }
    }
    let end = names
        .last_key_value()
        .filter(|_| !walk.is_over)
        .map(|(name, _)| name.clone());
    Ok((names, end))
}

fn is_by_client(record: &EncodedRecord) -> bool {
    record.shown().is_some_and(|shown| !shown.dot.is_imported())
}

async fn current_object(key: RecordRef<'_>, mut sides: BothSides) -> BackendResult<Option<EncodedRecord>> {
    let (own, theirs) = (sides.own.pop(), sides.theirs.pop());
    // Ignores the version id in the comparison, because a listing of objects has none.
    let is_same = |held: HeldVersion, theirs: &SourceVersion| {
        let version = theirs.summary.version;
        VersionFacts {
            version,
            ..held.summary
        }
        .is_same(&theirs.summary)
    };
    let is_copy = |own| {
        HeldVersion::of(own)
            .zip(theirs.as_ref())
            .is_some_and(|(held, theirs)| is_same(held, theirs))
    };
    if own.as_ref().is_some_and(|own| is_by_client(own) || is_copy(own)) {
        return Ok(own);
    }
    let may_be_locked = own.is_some() && key.bucket.settings.versioning == Versioning::Locked;
    let record = match theirs {
        Some(theirs) if !may_be_locked && !is_changed_here(key).await? => {
            record_at_source(&theirs, tick_of_date(theirs.summary.date_ms), Vec::new(), None)
        }
        // Reads the key, as the source's listing may have omitted it, and a locked copy outlives its original.
        _ => key.read_for_client(None, WantedBodies::None).await?.record,
    };
    Ok(record.visible().map(|_| EncodedRecord::of(&record)))
}

/// Lists a key during an import: clients' versions, the source's that no client has removed, and locked imported ones.
async fn versions(
    key: RecordRef<'_>,
    sides: BothSides,
    below: Option<VersionRank>,
) -> BackendResult<Vec<EncodedRecord>> {
    let locked = locked_only_here(key, &sides, below).await?;
    let mut records = Vec::from_iter(sides.own.into_iter().filter(is_by_client));
    let is_changed = !sides.theirs.is_empty() && is_changed_here(key).await?;
    // Assign the source's versions their ticks as if none were imported yet, so that all pages agree on their order.
    let summaries = Vec::from_iter(sides.theirs.iter().map(|theirs| theirs.summary.clone()));
    for step in plan_copy(&summaries, &[]).into_iter().rev() {
        let CopyStep::Write { index, tick } = step else {
            continue;
        };
        let theirs = &sides.theirs[index];
        let record: Record = record_at_source(theirs, tick, theirs.id_header(), None);
        let is_listed = below.is_some_and(|below| record.rank() >= Some(below) || record.version() == below.version);
        if !(is_listed || is_changed && is_changed_here(key.at(Some(record.version()))).await?) {
            records.push(EncodedRecord::of(&record));
        }
    }
    if !locked.is_empty() {
        let kept = BTreeSet::from_iter(locked.iter().map(EncodedRecord::version));
        records.retain(|record| !kept.contains(&record.version()));
        records.extend(locked);
        records.sort_by_cached_key(|record| Reverse(record.rank()));
    }
    Ok(records)
}

/// The locked copies that the source no longer lists, or has replaced.
async fn locked_only_here(
    key: RecordRef<'_>,
    sides: &BothSides,
    below: Option<VersionRank>,
) -> BackendResult<Vec<EncodedRecord>> {
    if key.bucket.settings.versioning != Versioning::Locked {
        return Ok(Vec::new());
    }
    let listed = BTreeSet::from_iter(
        sides
            .theirs
            .iter()
            .map(|theirs| (theirs.summary.version, theirs.summary.etag.as_str())),
    );
    let select = |record: &EncodedRecord| {
        let is_due = !listed.contains(&(record.version(), record.shown()?.content.etag))
            && below.is_none_or(|below| record.rank() < Some(below));
        (is_due && is_locked_copy(&record.decode(), unix_ms())).then(|| record.clone())
    };
    if sides.has_more_copies {
        return Ok(held_versions(key, select).await?);
    }
    Ok(sides.own.iter().filter_map(select).collect())
}

async fn is_changed_here(record: RecordRef<'_>) -> BackendResult<bool> {
    Ok(record.read(None, WantedBodies::None).await?.record.tick_max() >= IMPORT_BOUNDARY)
}
