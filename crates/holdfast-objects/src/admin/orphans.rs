//! Recovers or discards orphans: objects of a deleted bucket, accepted by nodes unaware of the deletion (rule B5).
//!
//! **Invariant.** Recovery replaces nothing, and removes an orphan only after its copy is written. Nothing removes a
//! version while it is locked (rule V11).
//!
//! **Weak**: recovery is a copy, so it handles objects of up to 5 GiB, and versions get new ids and dates.

use std::sync::Arc;

use holdfast_core::evidence::Confirmed;
use holdfast_core::types::bucket::{
    Bucket, BucketAccess, BucketSettings, BucketState, BucketVersions, Conflict, Versioning,
};
use holdfast_core::types::condition::WriteCondition;
use holdfast_core::types::dot_text::dot_text;
use holdfast_core::types::ids::{BucketId, VersionId};
use holdfast_core::types::lock::{LOCK_HEADER, Lock};
use holdfast_core::wire::request::{GetOutcome, WantedBodies, WriteError, WriteFault};
use holdfast_node::clock::unix_ms;
use holdfast_s3::error::ErrorCode::InvalidBucketState;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use holdfast_s3::model::names::check_key;
use holdfast_s3::model::tags::Tags;
use holdfast_s3::operation::objects::CopyChanges;

use crate::access::OpenBucket;
use crate::attributes::Attributes;
use crate::backend::Backend;
use crate::backend::records::WriteOptions;
use crate::error::{BackendResult, OperationError};
use crate::operations::copy::SourceObject;
use crate::operations::{FoundObject, ObjectRef};
use crate::server::Operator;
use crate::storage::listing::{VersionPosition, VersionQuery, page_of_versions};

/// The deleted bucket with this id. Its reads ask all homes, because the homes that the deletion asked did not have
/// the orphans.
pub fn deleted_bucket(backend: &Backend, operator: Operator, id: BucketId) -> Option<OpenBucket> {
    let registry = backend.client.registry();
    let mut bucket = match registry.bucket_by_id(id) {
        Some(bucket) if bucket.state == BucketState::Deleted => Bucket::clone(bucket),
        None => {
            let present = registry.past_buckets().remove(&id)?;
            // The bucket's versioning is forgotten, so we assume the strongest protection that it could have had.
            let versioning = if backend.running_node().is_some_and(|node| node.has_used_versions()) {
                Versioning::Locked
            } else {
                Versioning::Off
            };
            past_bucket(registry.settings_of(id)?, &present, versioning)
        }
        _ => return None,
    };
    bucket.settings = bucket.settings.on_all_homes();
    Some(OpenBucket::for_operator(operator, Arc::new(bucket)))
}

/// A deleted bucket whose row was replaced by a new bucket of the same name.
fn past_bucket(known: BucketSettings, present: &Bucket, versioning: Versioning) -> Bucket {
    Bucket {
        name: present.name.clone(),
        settings: BucketSettings {
            w: known.n,
            versioning,
            ..known
        },
        owner: String::new(),
        created_ms: 0,
        conflict: Conflict::Newest,
        state: BucketState::Deleted,
        deletions: 0,
        access: BucketAccess::default(),
        versions: BucketVersions::default(),
    }
}

/// What became of the orphans of one key.
#[derive(Default, Debug)]
pub struct OrphanOutcome {
    /// The keys under which the orphans were copied into the target bucket.
    pub recovered_as: Vec<String>,
    /// The number of versions that stay orphans, because they are locked.
    pub locked: u64,
}

/// A version or a delete marker in the history of a key.
struct HistoryEntry {
    version: VersionId,
    is_marker: bool,
}

/// Moves the orphans of this key into a bucket.
pub async fn recover_orphan(object: ObjectRef<'_>, into: &OpenBucket) -> BackendResult<OrphanOutcome> {
    let Some(history) = orphaned_history(object).await? else {
        let recovered_as = recover_siblings(object, into).await?;
        return Ok(OrphanOutcome {
            recovered_as,
            locked: 0,
        });
    };
    let target = ObjectRef::unchecked(object.backend, into, object.key);
    check_target(object, &history, into).await?;
    for entry in &history[count_recovered(object, &history, target).await?..] {
        if entry.is_marker {
            target.delete(WriteOptions::default()).await?;
        } else {
            let source = source_at(object, entry.version).await?;
            target
                .copy_sibling(&source, unchanged(&source), WriteOptions::default())
                .await?;
        }
    }
    Ok(OrphanOutcome {
        recovered_as: vec![object.key.to_owned()],
        locked: remove_unlocked(object, &history).await?,
    })
}

/// Deletes the orphans of this key for good, except for locked versions.
pub async fn discard_orphan(object: ObjectRef<'_>) -> BackendResult<OrphanOutcome> {
    let mut outcome = OrphanOutcome::default();
    match orphaned_history(object).await? {
        Some(history) => outcome.locked = remove_unlocked(object, &history).await?,
        None => delete_seen(object, &orphan(object, WantedBodies::None).await?).await?,
    }
    Ok(outcome)
}

/// Returns the key's history, or `None` if it has no markers and no versions other than the null version.
async fn orphaned_history(object: ObjectRef<'_>) -> BackendResult<Option<Vec<HistoryEntry>>> {
    if !object.bucket.settings.versioning.has_versions() {
        return Ok(None);
    }
    let history = history_of(object).await?;
    let is_plain = history.iter().all(|entry| entry.version.is_null() && !entry.is_marker);
    Ok((!is_plain).then_some(history))
}

/// The versions and markers of this key, from old to new.
async fn history_of(object: ObjectRef<'_>) -> BackendResult<Vec<HistoryEntry>> {
    let (mut history, mut next) = (Vec::new(), Some(VersionPosition::default()));
    while let Some(after) = next {
        let query = VersionQuery {
            prefix: object.key,
            delimiter: "",
            after,
            count_max: PAGE_ENTRIES_MAX,
        };
        let page = page_of_versions(&object.backend.client, object.bucket, query).await?;
        let own = page.versions().filter(|listed| listed.key == object.key);
        history.extend(own.map(|listed| HistoryEntry {
            version: listed.version,
            is_marker: listed.is_marker,
        }));
        next = page.next.filter(|next| next.key == object.key);
    }
    history.reverse();
    Ok(history)
}

/// Refuses a bucket that could not keep all versions, or their locks.
async fn check_target(object: ObjectRef<'_>, history: &[HistoryEntry], into: &Bucket) -> BackendResult<()> {
    let refusal = |option: &str| {
        let (key, name) = (object.key, &into.name);
        let message = format!("The orphan {key} has versions that need `holdfast bucket set hf://{name} {option}`.");
        Err(InvalidBucketState.because(message).into())
    };
    if into.settings.versioning != Versioning::Locked {
        for entry in history {
            if is_locked(object, &read_version(object, entry).await?).await? {
                return refusal("--lock on");
            }
        }
    }
    if !into.settings.versioning.is_enabled() {
        return refusal("--versioning");
    }
    Ok(())
}

/// Counts the orphans that an interrupted recovery has already copied. It may have stopped while copying or while
/// removing. Fails if further copies would hide an unrelated version in the target.
async fn count_recovered(
    object: ObjectRef<'_>,
    history: &[HistoryEntry],
    target: ObjectRef<'_>,
) -> BackendResult<usize> {
    let (present, mut count) = (history_of(target).await?, 0);
    for there in &present {
        let is_same = match history.get(count) {
            None => break,
            Some(entry) if entry.is_marker || there.is_marker => entry.is_marker == there.is_marker,
            Some(entry) => {
                let source = source_at(object, entry.version).await?;
                has_body_of(target.at(Some(there.version)), &source).await?
            }
        };
        count += usize::from(is_same);
    }
    if count < history.len() && count < present.len() {
        return Err(OperationError::PreconditionFailed);
    }
    Ok(count)
}

/// Removes versions from old to new, so that a deleted object never reappears. Returns how many are locked.
async fn remove_unlocked(object: ObjectRef<'_>, history: &[HistoryEntry]) -> BackendResult<u64> {
    let mut locked = 0;
    for entry in history {
        // Keep delete markers that are newer than a locked version, or the deleted object would reappear.
        if entry.is_marker && locked > 0 {
            continue;
        }
        // Check the lock on all homes: the removal's round checks it only on a majority, which may lack the orphan.
        let read = read_version(object, entry).await?;
        let stays = is_locked(object, &read).await? || !object.unjudged().remove_confirmed(&read).await?;
        locked += u64::from(stays && read.record.shown().is_some());
    }
    Ok(locked)
}

async fn read_version(object: ObjectRef<'_>, entry: &HistoryEntry) -> BackendResult<Confirmed<GetOutcome>> {
    object
        .unjudged()
        .at(Some(entry.version))
        .read_confirmed(WantedBodies::None)
        .await
}

async fn is_locked(object: ObjectRef<'_>, read: &Confirmed<GetOutcome>) -> BackendResult<bool> {
    let now_ms = object.backend.time_before_jump().await?.unwrap_or_else(unix_ms);
    Ok(read
        .record
        .visible()
        .is_some_and(|value| value.content.lock().is_active(now_ms)))
}

async fn source_at(object: ObjectRef<'_>, version: VersionId) -> BackendResult<SourceObject<'_>> {
    let found = object.at(Some(version)).get(WantedBodies::Newest).await?;
    Ok(SourceObject {
        backend: object.backend,
        bucket: Arc::new(object.bucket.clone()),
        key: object.key,
        found: object.unlock(found).await?,
    })
}

/// Copies an orphan's siblings into a bucket, and returns their keys. All but the newest get their dot appended.
async fn recover_siblings(object: ObjectRef<'_>, into: &Bucket) -> BackendResult<Vec<String>> {
    let got = orphan(object, WantedBodies::All).await?;
    let mut keys = Vec::new();
    for sibling in got.record.siblings().iter().rev() {
        if sibling.content.is_deletion() {
            continue;
        }
        let key = if keys.is_empty() {
            object.key.to_owned()
        } else {
            format!("{}.{}", object.key, dot_text(sibling.dot))
        };
        check_key(&key).map_err(OperationError::Invalid)?;
        let source = SourceObject {
            backend: object.backend,
            bucket: Arc::new(object.bucket.clone()),
            key: object.key,
            found: object.unlock(FoundObject::new(&got, sibling)).await?,
        };
        copy_unless_taken(ObjectRef::unchecked(object.backend, into, &key), &source).await?;
        keys.push(key);
    }
    delete_seen(object, &got).await?;
    Ok(keys)
}

async fn orphan(object: ObjectRef<'_>, bodies: WantedBodies) -> BackendResult<Confirmed<GetOutcome>> {
    let got = object.unjudged().read_confirmed(bodies).await?;
    if got.record.visible().is_none() {
        return Err(OperationError::NoSuchKey(object.key.to_owned()));
    }
    Ok(got)
}

async fn copy_unless_taken(object: ObjectRef<'_>, source: &SourceObject<'_>) -> BackendResult<()> {
    let condition = WriteCondition {
        shows_siblings: object.bucket.conflict == Conflict::Siblings,
        ..WriteCondition::absent()
    };
    let options = WriteOptions {
        condition: Some(Box::new(condition)),
        ..WriteOptions::default()
    };

    let result = object.copy_sibling(source, unchanged(source), options).await;
    // An identical object in the target counts as success: an earlier recovery may have stopped after its copy.
    if let Err(OperationError::Write(WriteError {
        fault: WriteFault::Unmet(_),
        ..
    })) = &result
        && has_body_of(object, source).await == Ok(true)
    {
        return Ok(());
    }
    result.map(drop)
}

/// Whether `object` has the same body as `source`. ETags alone differ if encryption hides the MD5, or with parts.
async fn has_body_of(object: ObjectRef<'_>, source: &SourceObject<'_>) -> BackendResult<bool> {
    let there = object.get(WantedBodies::Newest).await?;
    let (copy, original) = (&there.sibling.content, &source.found.sibling.content);
    if copy.etag == original.etag || copy.size != original.size {
        return Ok(copy.etag == original.etag);
    }
    let original = ObjectRef::unchecked(object.backend, &source.bucket, source.key);
    Ok(object.body_hash(&object.unlock(there).await?).await? == original.body_hash(&source.found).await?)
}

async fn delete_seen(object: ObjectRef<'_>, got: &Confirmed<GetOutcome>) -> BackendResult<()> {
    if object.bucket.settings.versioning.has_versions() {
        // Remove the version itself, because an ordinary deletion would only add a delete marker above the orphan.
        return object.unjudged().remove_confirmed(got).await.map(drop);
    }
    let options = WriteOptions {
        context: Some(got.record.context().clone()),
        wait_all: true,
        ..WriteOptions::default()
    };
    object.delete(options).await.map(drop)
}

/// The options for a copy that keeps its source's metadata and tags, and its lock while that is in force.
fn unchanged(source: &SourceObject<'_>) -> CopyChanges {
    let mut headers = Attributes::of(&source.found.sibling).only::<Tags>();
    let lock = Lock {
        by_default: None,
        ..source.found.sibling.content.lock()
    };
    if lock.is_active(unix_ms()) {
        headers.push((LOCK_HEADER.to_owned(), lock.encode()));
    }
    CopyChanges {
        headers,
        replaces_headers: false,
        replaces_tags: false,
        algorithm: None,
    }
}
