//! Answers the clients of a bucket that is being imported. For a key that no client has written here, the source is
//! authoritative (rule M6).
//!
//! A read asks the source, and returns the imported copy if that is current. Otherwise it returns a synthetic record,
//! whose body is streamed from the source. A write that depends on the object has the key copied first.
//!
//! **Weak**: a body that is streamed from the source is not checked, and a missing key does not name its delete marker.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_core::stream::BoxStream;
use futures_util::{StreamExt, stream};
use holdfast_core::import::{HeldVersion, ReadAuthority, authority};
use holdfast_core::types::amendment::AmendedHeader;
use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::content::{Content, DATE_HEADER, SiblingKind, StoredBody};
use holdfast_core::types::ids::{ActorId, RequestId, Tick, VersionId};
use holdfast_core::types::import::{IMPORT_BOUNDARY, ImportedValue, ImportedVersion, imported_dot, tick_of_date};
use holdfast_core::types::planted::Planted;
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::wire::format::encoded::EncodedRecord;
use holdfast_core::wire::request::{GetOutcome, ReadFault, WantedBodies};
use holdfast_node::clock::unix_ms;
use holdfast_s3::encoding::headers::value;
use holdfast_s3::error::ErrorCode::{InvalidObjectState, SlowDown};
use holdfast_s3::model::encryption::{Encryption, SSE_HEADER};
use holdfast_s3::model::object_headers;
use holdfast_s3::remote::offset_and_size;
use http::header::CONTENT_RANGE;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::copy::{CopyOutcome, Inspected, KeyCopy, amendments};
use super::held::{held_versions, is_locked_copy};
use super::source::{ImportError, ImportResult, Source};
use super::source_object::{SourceVersion, id_at_source};
use super::state::{HELD_DELETIONS_MIN, ImportProgress};
use super::writes::can_lock;
use crate::attributes::StoredHeaders;
use crate::backend::records::RecordRef;
use crate::error::{BackendResult, OperationError};
use crate::features::FeatureState;

/// How long a request waits for the source, or for the copy of its key. SDKs wait longer for an answer.
const WAIT_MAX: Duration = Duration::from_secs(15);

const COPIES_FOR_ROUND_MAX: usize = 4;

fn being_copied() -> OperationError {
    let message = "The bucket is being imported, and this key is being copied. Please try again.";
    SlowDown.because(message).into()
}

/// Converts a source's error for a client. An archived object gets no 503, since retries cannot make it readable.
fn for_client(error: ImportError) -> OperationError {
    match error {
        ImportError::Refused { code, .. } if code == InvalidObjectState.name() => {
            let message = "The bucket is being imported, and its source has archived this object. Restore it there.";
            InvalidObjectState.because(message).into()
        }
        error => error.into(),
    }
}

pub(super) async fn in_time<T>(asked: impl Future<Output = ImportResult<T>>) -> BackendResult<T> {
    let late = |_| ImportError::Unreachable(format!("no answer within {} s", WAIT_MAX.as_secs()));
    timeout(WAIT_MAX, asked).await.map_err(late)?.map_err(for_client)
}

/// The record that a source's version would have once imported, without its body.
pub(super) fn record_at_source(
    theirs: &SourceVersion,
    tick: Tick,
    mut headers: StoredHeaders,
    request: Option<RequestId>,
) -> Record {
    let summary = &theirs.summary;
    object_headers::set(&mut headers, DATE_HEADER, summary.date_ms.to_string());
    let imported = ImportedVersion {
        version: summary.version,
        tick,
        date_ms: summary.date_ms,
        value: ImportedValue::Object {
            etag: summary.etag.clone(),
            headers: Vec::new(),
            body: StoredBody::Inline(Bytes::new()),
        },
    };
    let sibling = Sibling {
        dot: imported_dot(ActorId(0), tick),
        request: request.unwrap_or_else(|| imported.sibling_request()),
        content: Content {
            kind: if summary.is_marker {
                SiblingKind::Marker
            } else {
                SiblingKind::Value
            },
            size: summary.size,
            etag: summary.etag.clone(),
            headers,
            ..Content::deletion()
        },
    };
    Record::of_version(summary.version, sibling)
}

/// Reads the record that a client must see during an import: the cluster's or the source's.
pub(crate) async fn read_beside_source(
    target: RecordRef<'_>,
    r: Option<u8>,
    bodies: WantedBodies,
) -> BackendResult<GetOutcome> {
    let mut got = target.read(r, bodies).await?;
    let authority = authority_over(target, &got.record);
    match authority {
        ReadAuthority::Cluster => return Ok(got),
        ReadAuthority::ClusterAfterCopy => {}
        ReadAuthority::Source
            if target.backend.client.is_planted(Planted::CopyBelieved) && got.record.shown().is_some() =>
        {
            return Ok(got);
        }
        ReadAuthority::Source => {
            if follow_source(target, &mut got).await? {
                return Ok(got);
            }
        }
    }
    copy_and_wait(target, Inspected::None).await?;
    got = target.read(r, bodies).await?;
    if authority == ReadAuthority::Source && authority_over(target, &got.record) == ReadAuthority::Source {
        // Asks the source again: if its listings omit the key, the copy misses a marker, and may show an old version.
        follow_source(target, &mut got).await?;
    }
    Ok(got)
}

/// During an import, answers a read with the source's record if ours differs. False if a locked copy may be current.
async fn follow_source(target: RecordRef<'_>, got: &mut GetOutcome) -> BackendResult<bool> {
    let theirs = in_time(differing_record(target, &got.record)).await?;
    let is_confirmed = theirs.is_none() && got.record.visible().is_some();
    if !is_confirmed && in_time(may_show_locked_copy(target, &got.record)).await? {
        return Ok(false);
    }
    if let Some(record) = theirs {
        (got.record, got.bodies) = (record, Vec::new());
    }
    Ok(true)
}

/// Whether the source has removed the version that is current here, from a key with locked copies. Locked copies stay,
/// so neither side alone knows the current version.
async fn may_show_locked_copy(target: RecordRef<'_>, own: &Record) -> ImportResult<bool> {
    let (None, Versioning::Locked, Some(shown)) = (target.version, target.bucket.settings.versioning, own.shown())
    else {
        return Ok(false);
    };
    let (source, id) = (
        Source::of(target.backend, target.bucket).await?,
        id_at_source(own.version(), &shown.content),
    );
    if own.version().is_null() && is_locked_copy(own, unix_ms()) {
        // Asks by HEAD, because a delete marker at the source may have taken the null version's id.
        return Ok(source.head(target.key, Some(&id)).await?.is_none());
    }
    let locked = |record: &EncodedRecord| is_locked_copy(&record.decode(), unix_ms()).then_some(());
    Ok(source.is_absent(target.key, Some(&id)).await? && !held_versions(target, locked).await?.is_empty())
}

fn authority_over(target: RecordRef<'_>, record: &Record) -> ReadAuthority {
    match target.version {
        Some(_) if record.tick_max() >= IMPORT_BOUNDARY => ReadAuthority::Cluster,
        Some(_) => ReadAuthority::Source,
        None => authority(record, target.bucket.settings.versioning.has_versions()),
    }
}

/// The source's record, unless the local record is a current copy of it, or a locked copy that outlives it.
async fn differing_record(target: RecordRef<'_>, own: &Record) -> ImportResult<Option<Record>> {
    let source = Source::of(target.backend, target.bucket).await?;
    let id = match (target.version, own.visible()) {
        (None, _) => None,
        (Some(version), Some(sibling)) => Some(id_at_source(version, &sibling.content)),
        // Lists the key, as only a listing shows a marker's date, and the source's id if the request does not name it.
        (Some(version), None) => {
            let mut listed = source.list_key(target.key).await?.into_iter();
            match listed.find(|theirs| theirs.summary.version == version) {
                Some(marker) if marker.summary.is_marker => {
                    let tick = tick_of_date(marker.summary.date_ms);
                    return Ok(Some(record_at_source(&marker, tick, marker.id_header(), None)));
                }
                Some(theirs) => Some(theirs.id),
                // Asks for the version by the request's id, because the source's listing may hide the key.
                None => match target.name.filter(|_| source.has_versions || version.is_null()) {
                    Some(name) => Some(name.to_string()),
                    None => return Ok(Some(Record::new())),
                },
            }
        }
    };
    let theirs = match source.head_exact(target.key, id.as_deref()).await {
        // The source refuses an id of a form that it never issues, which means that the version does not exist.
        Err(ImportError::Refused { code, .. }) if id.is_some() && code == "InvalidArgument" => None,
        theirs => theirs?,
    };
    let Some(theirs) = theirs else {
        if target.version.is_some() && is_locked_copy(own, unix_ms()) {
            return Ok(None);
        }
        return Ok((target.version.is_some() || own.visible().is_some()).then(Record::new));
    };
    let summary = &theirs.version.summary;
    let is_replaced =
        own.version() == summary.version && own.visible().is_some_and(|own| own.content.etag != summary.etag);
    if is_replaced && is_locked_copy(own, unix_ms()) {
        return Ok(None);
    }
    let is_same = HeldVersion::of(&EncodedRecord::of(own)).is_some_and(|held| held.summary.is_same(summary));
    let same = own.visible().filter(|_| is_same);
    let can_lock = can_lock(target.bucket);
    if same
        .is_some_and(|own| theirs.is_matched_by(&own.content) && amendments(&theirs, &own.content, can_lock).is_empty())
    {
        return Ok(None);
    }
    if !FeatureState::of(target.backend)
        .imports
        .is_copying(target.bucket.settings.id, target.key)
    {
        drop(spawn_copy(target, Inspected::One(summary.version), false));
    }
    let mut headers = theirs.stored_headers(can_lock)?;
    // Without the encryption header, clients would verify the ETag of an SSE-KMS object as an MD5, and fail.
    let shown = theirs.encryption.iter().flat_map(Encryption::shown_headers);
    for (name, value) in shown.filter(|(name, _)| name == SSE_HEADER) {
        object_headers::set(&mut headers, &name, value);
    }
    for header in AmendedHeader::ALL {
        if let Some(own) = same.filter(|own| own.content.is_amended_by_client(header)) {
            headers.retain(|(name, _)| name != header.name());
            if let Some(value) = own.content.header(header.name()) {
                object_headers::set(&mut headers, header.name(), value.to_owned());
            }
        }
    }
    let (tick, request) = (tick_of_date(summary.date_ms), same.map(|own| own.request));
    Ok(Some(record_at_source(&theirs.version, tick, headers, request)))
}

/// Imports the key first, for a request whose outcome depends on a version that no client has written here.
pub(crate) async fn copy_first(target: RecordRef<'_>) -> BackendResult<()> {
    let record = target.read(None, WantedBodies::None).await?.record;
    if authority_over(target, &record) == ReadAuthority::Cluster {
        return Ok(());
    }
    // A Paxos round can change a version only if a majority of homes has it (rule V8). So we repeat the copy
    // until it changes nothing, which means that a read quorum agrees.
    let is_for_round = target.version.is_some() && target.bucket.settings.versioning == Versioning::Locked;
    let inspected = Inspected::One(target.version.unwrap_or(record.version()));
    for _ in 0..COPIES_FOR_ROUND_MAX {
        if copy_and_wait(target, inspected).await?.changes == 0 || !is_for_round {
            return Ok(());
        }
    }
    Err(being_copied())
}

/// Imports the key, and waits for that. The copy outlives a timeout, so a retry of the request finds it done.
async fn copy_and_wait(target: RecordRef<'_>, inspected: Inspected) -> BackendResult<CopyOutcome> {
    let copy = spawn_copy(target, inspected, true).ok_or_else(being_copied)?;
    let ended = timeout(WAIT_MAX, copy).await.ok().and_then(Result::ok);
    ended.ok_or_else(being_copied)?.map_err(for_client)
}

/// Imports the key in a task. `None` if too many copies for clients are under way; a pass will reach the key.
fn spawn_copy(
    target: RecordRef<'_>,
    inspected: Inspected,
    is_awaited: bool,
) -> Option<JoinHandle<ImportResult<CopyOutcome>>> {
    let (backend, turn) = FeatureState::of(target.backend).imports.admit_copy(is_awaited)?;
    let (bucket, key) = (target.bucket.clone(), target.key.to_owned());
    Some(tokio::spawn(async move {
        let _turn = turn;
        copy_now(RecordRef::new(&backend, &bucket, &key), inspected, is_awaited).await
    }))
}

/// Imports the key once, outside of any pass. Removes versions only if `may_remove`, for a request that needs it.
pub(crate) async fn copy_now(
    target: RecordRef<'_>,
    inspected: Inspected,
    may_remove: bool,
) -> ImportResult<CopyOutcome> {
    let _turn = FeatureState::of(target.backend)
        .imports
        .lock_key(target.bucket.settings.id, target.key)
        .await;
    let copy = KeyCopy {
        source: Source::of(target.backend, target.bucket).await?,
        target,
        inspected,
        deletion_budget: &AtomicU64::new(0),
        bytes_read: &AtomicU64::new(0),
        large_bodies: &FeatureState::of(target.backend).imports.client_bodies,
    };
    let mut outcome = CopyOutcome::default();
    copy.run(None, None, &mut outcome).await?;
    if !may_remove || outcome.deferred_deletions == 0 {
        return Ok(outcome);
    }
    // Keeps clients from erasing the copies key by key if the source looks wiped, as with an unmounted disk (rule M7).
    let progress = ImportProgress::read(target.backend, target.bucket.settings.id).await?;
    if progress.deletions_held > 0 || progress.copied.versions >= HELD_DELETIONS_MIN && copy.source.is_empty().await? {
        return Err(ImportError::BadAnswer(
            "has lost half of its objects or more, this one too".into(),
        ));
    }
    copy.deletion_budget
        .store(outcome.deferred_deletions, Ordering::Relaxed);
    copy.run(None, None, &mut outcome).await?;
    Ok(outcome)
}

/// Streams a range of a version whose body is only at the source.
pub(crate) async fn stream_from_source(
    target: RecordRef<'_>,
    (version, sibling): (VersionId, &Sibling),
    range: Range<u64>,
) -> BackendResult<BoxStream<'static, Result<Bytes, ReadFault>>> {
    if range.is_empty() {
        return Ok(stream::empty().boxed());
    }
    let content = &sibling.content;
    let response = in_time(async {
        let source = Source::of(target.backend, target.bucket).await?;
        let mut call = source.same_object_call(target.key, &id_at_source(version, content), &content.etag);
        if range != (0..content.size) {
            call.headers
                .push(("range", format!("bytes={}-{}", range.start, range.end - 1)));
        }
        let response = source.send(&call).await?;
        let sent = value(response.headers(), CONTENT_RANGE).and_then(|sent| offset_and_size(&sent));
        if sent.unwrap_or((0, content.size)) != (range.start, range.end - range.start) {
            return Err(ImportError::BadAnswer("sends another range than was asked for".into()));
        }
        Ok(response)
    });
    let pieces = stream::try_unfold(response.await?, |mut response| async {
        let broken = ReadFault::TimedOut { needed: 1, answered: 0 };
        Ok(response
            .chunk()
            .await
            .map_err(|_| broken)?
            .map(|piece| (piece, response)))
    });
    Ok(pieces.boxed())
}
