//! Lists the objects or the open uploads of a bucket, a page at a time, and finds where a listing of versions continues.

use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::{KEY_BYTES_MAX, UploadId, VersionId};
use holdfast_core::wire::request::{List, ListOutcome, UploadInfo, WantedBodies};
use holdfast_s3::error::ErrorCode::InvalidArgument;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use holdfast_s3::model::versions::VersionName;
use holdfast_s3::operation::listings::{PageQuery, UploadsQuery};

use crate::access::OpenBucket;
use crate::backend::Backend;
use crate::backend::records::RecordRef;
use crate::error::BackendResult;
use crate::names::versions::{id_of, is_possible};
use crate::storage::listing::{
    TOP_RANK, VersionPage, VersionPosition, VersionQuery, page_of_keys, page_of_versions, parse_rank,
    versions_listed_by,
};

/// One page of a bucket's open multipart uploads, in order of key and id.
#[derive(Clone, Debug, Default)]
pub struct UploadPage {
    pub uploads: Vec<UploadInfo>,
    pub prefixes: Vec<String>,
    /// The last key or prefix of this page, if there is another page.
    pub next: Option<String>,
}

/// Lists one page of at most 1,000 keys and common prefixes. It may be short or empty even if more pages follow.
pub async fn list(backend: &Backend, bucket: &OpenBucket, mut list: List) -> BackendResult<ListOutcome> {
    if list.count_max == 0 {
        return Ok(ListOutcome::default());
    }
    list.count_max = list.count_max.min(PAGE_ENTRIES_MAX);
    list.scope.allows_short_page = true;
    list_for_client(backend, bucket, bucket.past_ms, list).await
}

/// Lists one page of versions for a client.
pub async fn list_versions(
    backend: &Backend,
    bucket: &OpenBucket,
    query: VersionQuery<'_>,
) -> BackendResult<VersionPage> {
    versions_page(backend, bucket, bucket.past_ms, query, false).await
}

/// Like [`list_versions`], but a slow listing may return a short or empty page even if more pages follow.
pub async fn list_versions_in_time(
    backend: &Backend,
    bucket: &OpenBucket,
    query: VersionQuery<'_>,
) -> BackendResult<VersionPage> {
    versions_page(backend, bucket, bucket.past_ms, query, true).await
}

/// Lists a full page of the keys that this cluster stores. Unlike [`list`], it does not ask the source of an import.
pub async fn stored_keys(
    backend: &Backend,
    bucket: &OpenBucket,
    prefix: &str,
    after: &str,
) -> BackendResult<ListOutcome> {
    Ok(page_of_keys(&backend.client, bucket, prefix, after).await?)
}

/// Like [`stored_keys`], for versions.
pub async fn stored_versions(
    backend: &Backend,
    bucket: &OpenBucket,
    query: VersionQuery<'_>,
) -> BackendResult<VersionPage> {
    Ok(page_of_versions(&backend.client, bucket, query).await?)
}

pub(super) async fn versions_page(
    backend: &Backend,
    bucket: &Bucket,
    past_ms: Option<u64>,
    query: VersionQuery<'_>,
    allows_short_page: bool,
) -> BackendResult<VersionPage> {
    let send = |mut list: List| {
        list.scope.allows_short_page = allows_short_page;
        list_for_client(backend, bucket, past_ms, list)
    };
    let current = |key: String| async move {
        RecordRef::new(backend, bucket, &key)
            .as_of(past_ms)
            .read_for_client(None, WantedBodies::None)
            .await
    };
    versions_listed_by(bucket, query, send, current).await
}

/// Finds the position that a client's key marker and version id marker name. A plain id is looked up. If that
/// version is gone, the listing restarts its key, because duplicates are better than missing versions.
pub async fn version_position(
    backend: &Backend,
    bucket: &OpenBucket,
    key_marker: &str,
    version_marker: Option<&str>,
) -> BackendResult<VersionPosition> {
    let key = key_marker.to_owned();
    let Some(marker) = version_marker else {
        return Ok(VersionPosition { key, below: None });
    };
    let invalid = |why| {
        let error = InvalidArgument.because(why).with("ArgumentName", "version-id-marker");
        Err(error.with("ArgumentValue", marker).into())
    };
    let name = VersionName::parse(marker).ok();
    let name = name.filter(|name| is_possible(name, Some(bucket)));
    let below = match (
        parse_rank(marker),
        name.as_ref().map(id_of).or(VersionId::parse(marker)),
    ) {
        _ if marker.is_empty() => return invalid("A version-id marker cannot be empty."),
        _ if key.is_empty() => return invalid("A version-id marker cannot be specified without a key marker."),
        (None, None) => return invalid("Invalid version id specified"),
        _ if !bucket.settings.versioning.has_versions() || key.len() > KEY_BYTES_MAX => None,
        (Some(rank), _) => Some(rank),
        (None, version) => {
            let record = RecordRef::new(backend, bucket, &key).at(version);
            let got = record.read_for_client(None, WantedBodies::None).await?;
            Some(got.record.rank().unwrap_or(TOP_RANK))
        }
    };
    Ok(VersionPosition { key, below })
}

/// One page of at most 1,000 uploads and common prefixes. The core knows no delimiter for
/// uploads, so the groups are made here.
pub async fn list_uploads(backend: &Backend, bucket: &OpenBucket, query: &UploadsQuery) -> BackendResult<UploadPage> {
    let list = &query.page;
    let (mut page, mut last) = (UploadPage::default(), None);
    let mut after = (list.after.clone(), query.after_upload.map(|name| UploadId(name.id)));
    let mut left = list.count_max;
    loop {
        let uploads = backend
            .client
            .list_uploads(bucket.settings, list.prefix.clone(), after.clone(), left + 1);
        let (uploads, more) = uploads.await?;
        let is_last = !more || uploads.is_empty();
        for info in uploads {
            let group = group(list, &info.key).map(str::to_owned);
            after = match &group {
                Some(group) => (past(group), None),
                None => (info.key.clone(), Some(info.id)),
            };
            let listed = page.prefixes.last().unwrap_or(&list.after);
            match group {
                Some(group) if group <= *listed => continue,
                _ if left == 0 => return Ok(UploadPage { next: last, ..page }),
                Some(group) => {
                    last = Some(group.clone());
                    page.prefixes.push(group);
                }
                None => {
                    last = Some(info.key.clone());
                    page.uploads.push(info);
                }
            }
            left -= 1;
        }
        if is_last {
            return Ok(page);
        }
    }
}

/// Lists one page as a client must see it. During an import, that includes the keys of the source (rule M6).
async fn list_for_client(
    backend: &Backend,
    bucket: &Bucket,
    past_ms: Option<u64>,
    mut list: List,
) -> BackendResult<ListOutcome> {
    if let Some(at_ms) = past_ms {
        return backend.hooks.list_past(backend, list, at_ms).await;
    }
    if bucket.settings.is_importing() {
        return backend.hooks.list_on_miss(backend, bucket, list).await;
    }
    if let Some(assumed) = backend.with_possible_versions(bucket) {
        list.settings.versioning = assumed.settings.versioning;
    }
    Ok(if list.scope.allows_short_page {
        backend.client.list_in_time(list).await?
    } else {
        backend.client.list(list).await?
    })
}

fn group<'k>(list: &PageQuery, key: &'k str) -> Option<&'k str> {
    let rest = key.strip_prefix(&list.prefix).filter(|_| !list.delimiter.is_empty())?;
    Some(&key[..list.prefix.len() + rest.find(&list.delimiter)? + list.delimiter.len()])
}

/// A listing marker that sorts after all keys with the prefix `group`. It is as long as a key can be, because a key may
/// contain the highest character, too.
fn past(group: &str) -> String {
    group.to_owned() + &"\u{10FFFF}".repeat(KEY_BYTES_MAX.saturating_sub(group.len()).div_ceil(4))
}
