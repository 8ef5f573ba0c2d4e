//! Decides whether a file and an object, or two objects, are the same.
//!
//! If their lengths are equal, the time of the last change decides, which `cp` and `sync` store
//! with the object. If the object has none, or with `--checksum`, the content decides,
//! by CRC64-NVME or an MD5 ETag. If the object has neither, the file is copied.
//!
//! An object whose data are lost still has its length, time and checksum. So the cluster is asked
//! whether the chunks of a target exist, and a target without them is replaced.

use std::fs::File;
use std::path::Path;
use std::time::SystemTime;

use holdfast_client::checksum::{CRC_HEADER, crc_base64, crc_of_range, has_etag};
use holdfast_client::s3::{Method, S3Client, S3Request, is_bad_request};
use holdfast_client::transfer::mtime;
use holdfast_client::{ErrorKind, HfUri};
use holdfast_s3::model::encryption::KMS_KEY_HEADER;
use holdfast_terminal::failure::Failure;
use holdfast_types::limits::INLINE_BYTES_MAX;

use crate::commands::objects::ends::Stores;
use crate::commands::objects::sync::listing::FileInfo;

/// What to compare if the lengths are equal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CompareBy {
    Time,
    Content,
}

/// Which side of the sync an object is on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncSide {
    Source,
    Target,
}

/// What HEAD says about an object.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct ComparedObject {
    mtime: Option<SystemTime>,
    crc: Option<String>,
    etag: String,
    /// Its ETag is not an MD5, so a copy may have another one.
    has_named_key: bool,
}

/// Both must have the same length.
pub async fn are_same(
    s3: &S3Client,
    file: &Path,
    file_info: &FileInfo,
    object: &HfUri,
    object_info: &FileInfo,
    side: SyncSide,
    by: CompareBy,
) -> Result<bool, Failure> {
    let Some(head) = head_of(s3, object, side).await? else {
        return Ok(false);
    };
    if by == CompareBy::Time
        && let Some(same) = same_time(file_info.changed, &head, object_info)
    {
        return Ok(same);
    }
    let (path, size) = (file.to_owned(), file_info.size);
    let found = tokio::task::spawn_blocking(move || same_content(&File::open(path)?, size, &head)).await;
    let found = found.map_err(|error| {
        Failure::new(
            format!("a comparison failed because of a bug: {error}"),
            "run the command again, and report this as a bug",
        )
    })?;
    let found = found.map_err(|error| Failure::io(format!("{} cannot be read", file.display()), &error))?;
    Ok(found.unwrap_or(false))
}

/// `None` if the object's encryption key is gone, or if it is a target whose data are lost, so
/// that a restore replaces it.
async fn head_of(
    s3: &S3Client,
    object: &HfUri,
    side: SyncSide,
) -> Result<Option<ComparedObject>, holdfast_client::Error> {
    let key = object.object()?;
    let call = || S3Request::object(Method::Head, &object.bucket, key);
    let with_checksum = call().header("x-amz-checksum-mode", "ENABLED");
    let request = match side {
        SyncSide::Source => with_checksum,
        SyncSide::Target => with_checksum.header("x-holdfast-check", "data"),
    };
    let response = match s3.send(request).await {
        // The answer to HEAD has no error code, but only checksums need the key.
        Err(failure) if failure.kind == ErrorKind::Failed && s3.send(call()).await.is_ok() => return Ok(None),
        response => response?,
    };
    let header = |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok());
    if header("x-holdfast-data") == Some("lost") {
        return Ok(None);
    }
    Ok(Some(ComparedObject {
        mtime: header(mtime::HEADER).and_then(mtime::parse),
        crc: header(CRC_HEADER).filter(|crc| !crc.contains('-')).map(str::to_owned),
        etag: header("etag").unwrap_or_default().trim_matches('"').to_owned(),
        has_named_key: header(KMS_KEY_HEADER).is_some(),
    }))
}

/// Compares two objects of the same length. The ETags decide, unless one is that of an upload in
/// parts or of SSE-KMS: its copy has another ETag.
pub async fn is_copy(
    stores: &Stores,
    from: &HfUri,
    source: &FileInfo,
    to: &HfUri,
    target: &FileInfo,
    by: CompareBy,
) -> Result<bool, Failure> {
    let has_parts = |object: &FileInfo| object.etag.contains('-');
    // Encryption makes a body a little longer, so the limit of inline bodies is not exact.
    let may_have_chunks = has_parts(target) || target.size > INLINE_BYTES_MAX as u64 / 2;
    if source.etag == target.etag {
        if !may_have_chunks || stores.target().remote().is_some() {
            return Ok(true);
        }
        return match head_of(stores.target(), to, SyncSide::Target).await {
            // A backup's key may list and write the target without reading it, and a target with SSE-C
            // cannot be read without its key. The ETags then decide.
            Err(failure) if failure.kind == ErrorKind::Denied || is_bad_request(&failure) => Ok(true),
            copy => Ok(copy?.is_some()),
        };
    }
    let Some(copy) = head_of(stores.target(), to, SyncSide::Target).await? else {
        return Ok(false);
    };
    let Some(original) = head_of(stores.source(), from, SyncSide::Source).await? else {
        return Ok(false);
    };
    if !(has_parts(source) || has_parts(target) || original.has_named_key || copy.has_named_key) {
        return Ok(false);
    }
    if stores.is_relayed() && (original.crc.is_none() || copy.crc.is_none()) {
        // A copy between two stores has the ETag of its source, unless it had to be cut into other parts.
        let part_count = |object: &FileInfo| object.etag.split_once('-').map(|(_, count)| count.to_owned());
        let may_differ = part_count(source) != part_count(target) || original.has_named_key || copy.has_named_key;
        return Ok(may_differ
            && by == CompareBy::Time
            && original.mtime == copy.mtime
            && source.changed < target.changed);
    }
    if original.crc.is_some() {
        return Ok(original.crc == copy.crc);
    }
    // A copy is in one piece, keeps the metadata, and is younger than its source.
    Ok(by == CompareBy::Time && !has_parts(target) && original.mtime == copy.mtime && source.changed < target.changed)
}

/// `None` if the times say nothing.
fn same_time(file_info: Option<SystemTime>, head: &ComparedObject, object_info: &FileInfo) -> Option<bool> {
    let file_info = file_info?;
    match head.mtime {
        Some(kept) => Some(mtime::are_same(file_info, kept)),
        // An object without a time gives a downloaded file the time at which the object was
        // written.
        None => object_info
            .changed
            .filter(|written| mtime::are_same(file_info, *written))
            .map(|_| true),
    }
}

/// `None` if the object has no checksum to compare.
fn same_content(file: &File, size: u64, head: &ComparedObject) -> std::io::Result<Option<bool>> {
    if let Some(crc) = &head.crc {
        return Ok(Some(crc_base64(crc_of_range(file, 0, size)?) == *crc));
    }
    has_etag(file, &head.etag, &[size])
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn the_time_that_was_kept_goes_before_the_time_of_writing() {
        let time = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
        let entry = FileInfo {
            size: 1,
            changed: Some(time(9)),
            etag: String::new(),
        };
        let head = |mtime| ComparedObject {
            mtime,
            ..ComparedObject::default()
        };
        assert_eq!(same_time(Some(time(5)), &head(Some(time(5))), &entry), Some(true));
        assert_eq!(same_time(Some(time(9)), &head(Some(time(5))), &entry), Some(false));
        assert_eq!(same_time(Some(time(9)), &head(None), &entry), Some(true));
        // The content must decide.
        assert_eq!(same_time(Some(time(5)), &head(None), &entry), None);
        assert_eq!(same_time(None, &head(Some(time(5))), &entry), None);
    }
}
