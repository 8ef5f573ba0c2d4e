//! Has the cluster copy an object, in parts if it is too large for one request. The bytes do not pass this process.
//!
//! **Invariant**: every request names the ETag that was read from the source, so no copy mixes two writes. A copy onto
//! itself also names it for the target, so it undoes no write or deletion that has come in between (rule J5).

use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_s3::limits::BODY_BYTES_MAX;
use holdfast_s3::model::encryption::{KMS_KEY_HEADER, SSE_HEADER};
use holdfast_s3::model::object_headers::WEBSITE_REDIRECT;
use reqwest::Response;

use crate::checksum::CRC_HEADER;
use crate::error::{CHANGED_MEANWHILE, Error, ErrorKind};
use crate::s3::response::{body_text, check_document, element, header, unreadable};
use crate::s3::{Method, ObjectHead, S3Client, S3Request, copy_source};
use crate::transfer::encryption::{DefaultKeyProbes, has_default_key};
use crate::transfer::relay::kept_headers;
use crate::transfer::stats::{CopiedObject, NamedKeyOutcome, TransferStats};
use crate::transfer::upload::{Uploader, part_bytes};
use crate::uri::HfUri;

/// The shortest part of a server-side copy. It can be longer than an upload's part, because the bytes do not pass
/// through this process.
const COPIED_PART_BYTES_MIN: u64 = 256 << 20;
/// How many parts of one object the cluster copies concurrently.
const PARTS_AT_ONCE: usize = 2;
/// How often a copy begins again because its source was replaced.
const RESTARTS_MAX: u32 = 2;
pub(super) const CONDITION_FAILED: &str = "PreconditionFailed";

/// How a copy within the cluster is encrypted.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum CopyEncryption {
    /// The copy gets its bucket's default encryption. If the bucket has no named KMS key, the copy keeps a named key
    /// that both the source and the replaced object have.
    #[default]
    Automatic,
    Source,
    Bucket,
}

pub(super) async fn copy(
    target: &Uploader,
    from: &HfUri,
    to: &HfUri,
    wanted: CopyEncryption,
    probes: &DefaultKeyProbes,
) -> Result<CopiedObject, Error> {
    // A copy onto itself is not restarted, because it must not rewrite what another client has just stored.
    let mut restarts = 0..if from == to { 0 } else { RESTARTS_MAX };
    loop {
        match copy_once(target, from, to, wanted, probes).await {
            Err(error) if error.has_code(CHANGED_MEANWHILE) && restarts.next().is_some() => {}
            outcome => return outcome,
        }
    }
}

async fn copy_once(
    target: &Uploader,
    from: &HfUri,
    to: &HfUri,
    wanted: CopyEncryption,
    probes: &DefaultKeyProbes,
) -> Result<CopiedObject, Error> {
    let s3 = &target.s3;
    let source = match s3.send(head(from)?).await {
        // The response to a HEAD has no error body, so we repeat a failed one as a GET to learn the cause.
        Err(error) if error.kind != ErrorKind::Unavailable => s3.send(S3Request::version(Method::Get, from)?).await,
        answer => answer,
    }?;
    let ObjectHead { size, etag } = ObjectHead::of(&source);
    let [_, key] = encryption(&source);
    let is_key_at_stake = key.is_some() && wanted == CopyEncryption::Automatic;
    // A bucket's default key overrides the source's key, because users rotate a key by giving the bucket another one,
    // copying in place, and then deleting the old key.
    let keeps_key = is_key_at_stake
        && (from == to || has_key(s3, to, key).await?)
        && !has_default_key(s3, to, probes).await.ok_or_else(|| {
            Error::new(
                format!("{from} has a named key, and the store does not say whether the bucket has one of its own"),
                "try again, or choose the copy's key with `--encryption source` or `--encryption bucket`",
            )
        })?;
    let mut headers = uncopied_headers(&source);
    headers.retain(|(name, _)| match name.as_str() {
        WEBSITE_REDIRECT => from == to,
        _ => keeps_key || wanted == CopyEncryption::Source,
    });
    let mut target = target.clone();
    if from == to {
        target.s3 = Arc::new(s3.for_copy_in_place(&etag));
    }
    let attempt = ObjectCopy {
        from,
        source: &source,
        to,
        target,
        headers,
    };
    let copy_etag = match attempt.write().await {
        Err(error) if error.has_code(CONDITION_FAILED) => {
            // A 412 does not say which condition has failed. If the source is unchanged, it was the caller's condition
            // on the target.
            let is_of_source = from == to || s3.head_object(from).await.is_ok_and(|now| now.etag != etag);
            return Err(if is_of_source {
                Error::changed_meanwhile(from)
            } else {
                error
            });
        }
        written => written?,
    };
    let id = header(&source, KMS_KEY_HEADER).unwrap_or_default();
    let name = id.split_once(":key/").map_or(id, |(_, name)| name).to_owned();
    let named_key = if keeps_key {
        Some(NamedKeyOutcome::Kept(name))
    } else if is_key_at_stake && has_key(s3, to, key).await != Ok(true) {
        Some(NamedKeyOutcome::Dropped(name))
    } else {
        None
    };
    Ok(CopiedObject {
        stats: TransferStats {
            bytes: size,
            ..TransferStats::default()
        },
        source_etag: etag,
        etag: copy_etag,
        named_key,
    })
}

/// Whether `object` exists and is encrypted with the named key `key`. An object that the caller cannot read counts as
/// absent.
async fn has_key(s3: &S3Client, object: &HfUri, key: Option<&str>) -> Result<bool, Error> {
    match s3.send(S3Request::version(Method::Head, object)?).await {
        Err(error) if error.kind == ErrorKind::Unavailable => Err(error),
        answer => Ok(answer.is_ok_and(|answer| encryption(&answer)[1] == key)),
    }
}

/// One attempt to write the target of a copy or a move.
pub(super) struct ObjectCopy<'a> {
    pub(super) from: &'a HfUri,
    pub(super) source: &'a Response,
    pub(super) to: &'a HfUri,
    /// The uploader that writes the target. Its client adds the conditions on the target to the request.
    pub(super) target: Uploader,
    pub(super) headers: Vec<(String, String)>,
}

impl ObjectCopy<'_> {
    /// Copies the object, in parts if it is too large for one request, and returns the copy's ETag.
    pub(super) async fn write(self) -> Result<String, Error> {
        match ObjectHead::of(self.source).size {
            size @ ..=BODY_BYTES_MAX => self.copy_whole(size).await,
            size => self.copy_parts(size).await,
        }
    }

    async fn copy_whole(&self, size: u64) -> Result<String, Error> {
        let Self { from, source, to, .. } = *self;
        let s3 = self.target.s3.for_copy_of(size);
        let answer = s3.send_with(copy_request(from, source, to)?, &self.headers).await?;
        let answer = body_text(answer, "the copy").await?;
        check_document(&answer, &format!("{from} cannot be copied"))?;
        self.target.progress.advance(size);
        Ok(element(&answer, "ETag")
            .unwrap_or_default()
            .trim_matches('"')
            .to_owned())
    }

    async fn copy_parts(&self, size: u64) -> Result<String, Error> {
        let Self { from, source, to, .. } = *self;
        let kept = kept_headers(&self.target.s3, from, source).await?;
        let headers = [kept.as_slice(), self.headers.as_slice()].concat();
        let id = &self.target.begin_with(to, &headers, Some(size)).await?;
        let length = part_bytes(0, Some(size)).max(COPIED_PART_BYTES_MIN);
        let copy_part = |index: u64| async move {
            let (start, end) = (index * length, size.min((index + 1) * length));
            let call = copy_request(from, source, to)?
                .query("partNumber", (index + 1).to_string())
                .query("uploadId", id.as_str())
                .header("x-amz-copy-source-range", format!("bytes={start}-{}", end - 1));
            let answer = body_text(self.target.s3.send(call).await?, "the copy of a part").await?;
            check_document(&answer, &format!("{from} cannot be copied"))?;
            self.target.progress.advance(end - start);
            element(&answer, "ETag").ok_or_else(|| unreadable("the copy of a part", "it has no ETag"))
        };
        let parts = stream::iter(0..size.div_ceil(length)).map(copy_part);
        let completed = async {
            let etags: Vec<_> = parts.buffered(PARTS_AT_ONCE).try_collect().await?;
            if from == to {
                // Compares metadata and tags again before completing a copy in place: a put of the same bytes may have
                // changed the metadata, and only Holdfast 0.5.0 compares the tags itself.
                let s3 = &self.target.s3;
                let (mut before, mut now) = (kept, kept_headers(s3, from, &s3.send(head(from)?).await?).await?);
                before.sort();
                now.sort();
                if now != before {
                    return Err(Error::changed_meanwhile(from));
                }
            }
            self.target.complete(to, id, &etags, whole_crc(source)).await
        };
        let completed = completed.await;
        if completed.is_err() {
            // Aborts the failed upload, which would otherwise count against the quota until it expires.
            let _ = self.target.s3.abort_upload(to, id).await;
        }
        completed
    }
}

pub(super) fn head(uri: &HfUri) -> Result<S3Request<'_>, Error> {
    Ok(S3Request::version(Method::Head, uri)?.header("x-amz-checksum-mode", "ENABLED"))
}

fn copy_request<'a>(from: &HfUri, source: &Response, to: &'a HfUri) -> Result<S3Request<'a>, Error> {
    Ok(S3Request::object(Method::Put, &to.bucket, to.object()?)
        .header("x-amz-copy-source", copy_source(from)?)
        .header("x-amz-copy-source-if-match", ObjectHead::of(source).etag))
}

/// The CRC64-NVME in a HEAD response. In S3 it always covers the whole object, and is never a checksum of the parts'
/// checksums.
pub(super) fn whole_crc(head: &Response) -> Option<&str> {
    header(head, CRC_HEADER)
}

/// An object's kind of encryption and the name of its KMS key, which the response may give as an ARN.
pub(super) fn encryption(head: &Response) -> [Option<&str>; 2] {
    [SSE_HEADER, KMS_KEY_HEADER].map(|name| header(head, name)?.rsplit('/').next())
}

/// The source's encryption and website redirect headers, which S3 copies only if the request repeats them.
pub(super) fn uncopied_headers(source: &Response) -> Vec<(String, String)> {
    let given = |name: &str| Some((name.to_owned(), header(source, name)?.to_owned()));
    let names = [SSE_HEADER, KMS_KEY_HEADER, WEBSITE_REDIRECT];
    names.into_iter().filter_map(given).collect()
}
