//! Decides whether a file and an object, or two objects, are the same (rule J5).
//!
//! **Invariant**: only the content proves equality, by an ETag, a stored checksum or a read. A length or a time can only
//! show that a copy is needed. `equal_pairs.rs` saves the next run the reads.
//!
//! An object whose data are lost still has its length, time and checksum. So the cluster is asked
//! whether the chunks of a target exist, and a target without them is replaced.

use std::fs::File;
use std::path::Path;
use std::time::SystemTime;

use holdfast_client::checksum::{crc_base64, crc_of_range, has_etag};
use holdfast_client::s3::{Method, S3Client, S3Request, is_bad_request};
use holdfast_client::transfer::{crc_of_object, mtime};
use holdfast_client::{ErrorKind, HfUri};
use holdfast_s3::model::checksum::Algorithm;
use holdfast_s3::model::encryption::KMS_KEY_HEADER;
use holdfast_terminal::failure::Failure;
use holdfast_types::limits::INLINE_BYTES_MAX;

use crate::commands::objects::ends::Stores;
use crate::commands::objects::sync::equal_pairs::{EqualPairs, PairId};
use crate::commands::objects::sync::listing::FileInfo;

/// The multipart size for which a file's ETag is tried: that of `holdfast cp` up to 78 GiB, and the aws cli's default.
const USUAL_PART_BYTES: u64 = 8 << 20;

/// How `sync` compares a source and a target of equal length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CompareBy {
    /// A different modification time forces a copy. Otherwise the content decides, and cached comparisons are trusted.
    TimeAndContent,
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
    size: u64,
    mtime: Option<SystemTime>,
    /// The object's whole-object checksums. Composite ones are left out, because they depend on the sizes of the parts.
    checksums: Vec<(Algorithm, String)>,
    etag: String,
    has_named_key: bool,
}

impl ComparedObject {
    fn checksum(&self, wanted: Algorithm) -> Option<&String> {
        let found = self.checksums.iter().find(|(algorithm, _)| *algorithm == wanted);
        found.map(|(_, value)| value)
    }

    /// Whether two objects have equal content, judging by size, ETag and checksums. `None` if only a read can decide.
    fn has_content_of(&self, other: &Self) -> Option<bool> {
        if self.size != other.size {
            return Some(false);
        }
        if !self.etag.is_empty() && self.etag == other.etag {
            return Some(true);
        }
        let mut checksums = self.checksums.iter();
        let by_checksum = checksums.find_map(|(algorithm, value)| Some(other.checksum(*algorithm)? == value));
        let has_md5 = |object: &Self| !object.etag.contains('-') && !object.has_named_key;
        by_checksum.or((has_md5(self) && has_md5(other)).then_some(false))
    }
}

/// Compares the source and the target of one path of a `sync`.
pub struct PathComparison<'a> {
    pub stores: &'a Stores,
    pub pairs: &'a EqualPairs,
    pub by: CompareBy,
    pub path: &'a str,
}

impl PathComparison<'_> {
    /// Whether a file and an object have the same content. `side` says whether the object is the source or the target.
    pub async fn of_file(&self, file: &Path, info: &FileInfo, object: &HfUri, side: SyncSide) -> Result<bool, Failure> {
        let s3 = match side {
            SyncSide::Source => self.stores.source(),
            SyncSide::Target => self.stores.target(),
        };
        let Some(head) = head_of(s3, object, side).await?.filter(|head| head.size == info.size) else {
            return Ok(false);
        };
        if self.differs_by_time(info, head.mtime) {
            return Ok(false);
        }
        let pair = PairId::of_file(self.path, info, &head.etag, SystemTime::now());
        self.read_unless_known(pair, async {
            let (size, etag) = (head.size, head.etag.clone());
            // Only a matching ETag is conclusive. A different one may come from other part sizes, or be no MD5.
            if head.checksum(Algorithm::Crc64Nvme).is_none()
                && !head.has_named_key
                && read_file(file, move |file| has_etag(file, &etag, &usual_parts(size))).await? == Some(Some(true))
            {
                return Ok(true);
            }
            let Some(own) = read_file(file, move |file| crc_of_range(file, 0, size)).await? else {
                return Ok(false);
            };
            Ok(crc_of(s3, object, &head).await? == Some(crc_base64(own)))
        })
        .await
    }

    /// Whether a checked listing proves that the file below `directory` equals its object of the same length. It may
    /// block to read the file. After `false`, [`Self::of_file`] must decide.
    pub fn of_checked(&self, directory: &Path, info: &FileInfo, object: &FileInfo) -> bool {
        let Some(checked) = &object.checked else { return false };
        if self.differs_by_time(info, checked.mtime.as_deref().and_then(mtime::parse)) {
            return false;
        }
        let read = || -> std::io::Result<bool> {
            let open = || File::open(directory.join(self.path));
            Ok(match &checked.crc {
                Some(crc) => *crc == crc_base64(crc_of_range(&open()?, 0, info.size)?),
                // The sizes of the parts are unknown, so `of_file` might have to read the file again.
                None if object.etag.contains('-') => false,
                None => has_etag(&open()?, &object.etag, &[info.size])? == Some(true),
            })
        };
        let pair = PairId::of_file(self.path, info, &object.etag, SystemTime::now());
        let is_same = self.is_known(pair) || read().unwrap_or(false);
        self.pairs.add(pair.filter(|_| is_same));
        is_same
    }

    /// Whether two objects have the same content. `listed` has the listing entries of the source and the target.
    pub async fn of_objects(&self, from: &HfUri, to: &HfUri, listed: [&FileInfo; 2]) -> Result<bool, Failure> {
        let ([source, target], stores) = (listed, self.stores);
        if !source.etag.is_empty() && source.etag == target.etag {
            // An object above half the inline size limit may be stored in chunks, because encryption makes it longer.
            let may_have_chunks = target.etag.contains('-') || target.size > INLINE_BYTES_MAX as u64 / 2;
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
        let pair = PairId::of_objects(self.path, &original.etag, &copy.etag);
        // A cached pair overrides the ETags: an imported ETag may look like an MD5, and differ from its copy's.
        if let Some(is_same) = original.has_content_of(&copy).filter(|_| !self.pairs.has(pair)) {
            return Ok(is_same);
        }
        self.read_unless_known(pair, async {
            let Some(crc) = crc_of(stores.target(), to, &copy).await? else {
                return Ok(false);
            };
            Ok(crc_of(stores.source(), from, &original).await? == Some(crc))
        })
        .await
    }

    fn differs_by_time(&self, file: &FileInfo, stored: Option<SystemTime>) -> bool {
        let times = file.changed.zip(stored);
        self.by == CompareBy::TimeAndContent && times.is_some_and(|(own, stored)| !mtime::are_same(own, stored))
    }

    fn is_known(&self, pair: Option<PairId>) -> bool {
        self.by == CompareBy::TimeAndContent && self.pairs.has(pair)
    }

    async fn read_unless_known(
        &self,
        pair: Option<PairId>,
        read: impl Future<Output = Result<bool, Failure>>,
    ) -> Result<bool, Failure> {
        let is_same = self.is_known(pair) || read.await?;
        self.pairs.add(pair.filter(|_| is_same));
        Ok(is_same)
    }
}

/// Fetches an object's ETag and checksums by HEAD. `None` if the object or its encryption key is gone, or if it is a
/// target whose data are lost, so that a restore replaces it.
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
        Err(failure) if failure.kind == ErrorKind::NotFound => return Ok(None),
        // A HEAD has no error code. If it fails only with checksums, the object's encryption key is gone.
        Err(failure) if failure.kind == ErrorKind::Failed && s3.send(call()).await.is_ok() => return Ok(None),
        response => response?,
    };
    let header = |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok());
    if header("x-holdfast-data") == Some("lost") {
        return Ok(None);
    }
    let is_whole = |value: &&str| !value.contains('-') && header("x-amz-checksum-type") != Some("COMPOSITE");
    let checksum = |algorithm: Algorithm| Some((algorithm, header(algorithm.header()).filter(is_whole)?.to_owned()));
    Ok(Some(ComparedObject {
        size: header("content-length")
            .and_then(|size| size.parse().ok())
            .unwrap_or_default(),
        mtime: header(mtime::HEADER).and_then(mtime::parse),
        checksums: Algorithm::all().filter_map(checksum).collect(),
        etag: header("etag").unwrap_or_default().trim_matches('"').to_owned(),
        has_named_key: header(KMS_KEY_HEADER).is_some(),
    }))
}

/// An object's CRC64-NVME: the stored one, or else by a read. `None` if it has changed, or is archived or damaged.
async fn crc_of(s3: &S3Client, object: &HfUri, head: &ComparedObject) -> Result<Option<String>, Failure> {
    if let Some(stored) = head.checksum(Algorithm::Crc64Nvme) {
        return Ok(Some(stored.clone()));
    }
    match crc_of_object(s3, object, &head.etag).await {
        Err(error) if matches!(error.kind, ErrorKind::Failed | ErrorKind::NotFound) => Ok(None),
        crc => Ok(crc?.map(crc_base64)),
    }
}

fn usual_parts(size: u64) -> Vec<u64> {
    let part = |index| USUAL_PART_BYTES.min(size - index * USUAL_PART_BYTES);
    (0..size.div_ceil(USUAL_PART_BYTES)).map(part).collect()
}

/// Runs `read` on a file in a blocking thread. An unreadable file gives `None`, and its copy then reports the cause.
async fn read_file<T: Send + 'static>(
    file: &Path,
    read: impl FnOnce(&File) -> std::io::Result<T> + Send + 'static,
) -> Result<Option<T>, Failure> {
    let path = file.to_owned();
    let found = tokio::task::spawn_blocking(move || read(&File::open(path)?)).await;
    let found = found.map_err(|error| {
        Failure::new(
            format!("a comparison failed because of a bug: {error}"),
            "run the command again, and report this as a bug",
        )
    })?;
    Ok(found.ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heads_decide_only_by_digests_that_both_have() {
        let head = |etag: &str, checksum: Option<(Algorithm, &str)>| ComparedObject {
            etag: etag.to_owned(),
            has_named_key: etag.starts_with("kms"),
            checksums: Vec::from_iter(checksum.map(|(algorithm, value)| (algorithm, value.to_owned()))),
            ..ComparedObject::default()
        };
        let (crc32, crc64) = (
            |value| Some((Algorithm::Crc32, value)),
            |value| Some((Algorithm::Crc64Nvme, value)),
        );
        for (one, other, expected) in [
            (head("a-2", None), head("a-2", None), Some(true)),
            (head("a", None), head("b", None), Some(false)),
            (head("a-2", None), head("b", None), None),
            (head("kms1", None), head("b", None), None),
            (head("kms1", crc32("x")), head("kms2", crc32("x")), Some(true)),
            (head("kms1", crc32("x")), head("kms2", crc32("y")), Some(false)),
            (head("a-2", crc32("x")), head("b", crc64("x")), None),
        ] {
            assert_eq!(one.has_content_of(&other), expected, "{one:?} {other:?}");
        }
    }
}
