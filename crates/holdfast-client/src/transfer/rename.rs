//! Moves an object within a cluster. S3 has no rename, so the cluster copies the object, and the source is then deleted.
//!
//! **Invariant**: the source is deleted only while it has the ETag that was copied. So a write during the move is kept.
//!
//! **Weak**: the two steps are not atomic. An interrupted move leaves both objects, and a second attempt completes it.

use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_s3::limits::BODY_BYTES_MAX;
use holdfast_s3::model::encryption::{KMS_KEY_HEADER, SSE_HEADER};
use reqwest::Response;

use crate::checksum::CRC_HEADER;
use crate::connection::{Credentials, Endpoints};
use crate::error::{Changes, Error, ErrorKind};
use crate::s3::response::{body_text, check_document, element, header, unreadable};
use crate::s3::{Method, ObjectHead, S3Client, S3Request, copy_source};
use crate::transfer::TransferClient;
use crate::transfer::progress::Progress;
use crate::transfer::relay::kept_headers;
use crate::transfer::upload::part_bytes;
use crate::uri::HfUri;

/// The parts of a copy do not pass this process, so they can be longer than those of an upload.
const COPIED_PART_BYTES_MIN: u64 = 256 << 20;
/// The parts of one object that the cluster copies at a time.
const PARTS_AT_ONCE: usize = 2;
const CONDITION_FAILED: &str = "PreconditionFailed";

/// Moves objects, with their metadata, tags and encryption.
#[derive(Clone)]
pub struct ObjectMover {
    source: Arc<S3Client>,
    /// Its writes are conditional, unless targets may be replaced.
    target: TransferClient,
}

/// How a move has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MoveOutcome {
    Moved {
        bytes: u64,
    },
    /// Another object has the target's key. Nothing was changed.
    TargetExists,
    /// The source was replaced or deleted meanwhile, or has concurrent versions. It was left as it is.
    SourceChanged,
}

impl ObjectMover {
    pub fn new(endpoints: &Endpoints, credentials: Credentials, may_replace: bool) -> Result<Self, Error> {
        let conditions = (!may_replace).then(|| ("if-none-match", "*".to_owned()));
        let target = S3Client::new(endpoints, credentials.clone())?.with_conditions(Vec::from_iter(conditions));
        Ok(Self {
            source: Arc::new(S3Client::new(endpoints, credentials)?),
            target: TransferClient::new(Arc::new(target), 1),
        })
    }

    pub async fn move_object(&self, from: &HfUri, to: &HfUri, progress: &Progress) -> Result<MoveOutcome, Error> {
        if from == to {
            return Err(Error::usage(
                format!("{from} is both source and target"),
                "name another target",
            ));
        }
        let source = self.source.send(head(from)?).await?;
        let ObjectHead { size, etag } = ObjectHead::of(&source);
        let copied = if size <= BODY_BYTES_MAX {
            self.copy_whole(from, &source, to, progress).await
        } else {
            self.copy_parts(from, &source, to, progress).await
        };
        match copied {
            Err(error) if error.has_code(CONDITION_FAILED) => match self.is_copy(from, &source, to).await {
                Ok(true) => {}
                // Without a target, the condition that has failed is the one on the source.
                Err(error) if error.kind == ErrorKind::NotFound => return Ok(MoveOutcome::SourceChanged),
                Err(error) if error.kind == ErrorKind::Unavailable => return Err(error),
                Ok(false) | Err(_) => return Ok(MoveOutcome::TargetExists),
            },
            copied => copied?,
        }
        let deletion = S3Request::version(Method::Delete, from)?.header("if-match", etag);
        match self.source.send(deletion).await {
            Err(error) if error.has_code(CONDITION_FAILED) => Ok(MoveOutcome::SourceChanged),
            Err(error) if error.kind != ErrorKind::NotFound => {
                Err(error.changes(Changes::Partial(format!("{from} was copied to {to}, but not deleted"))))
            }
            _ => Ok(MoveOutcome::Moved { bytes: size }),
        }
    }

    async fn copy_whole(&self, from: &HfUri, source: &Response, to: &HfUri, progress: &Progress) -> Result<(), Error> {
        let call = copy_request(from, source, to)?;
        let answer = self.target.s3.send_with(call, &encryption_headers(source)).await?;
        check_document(
            &body_text(answer, "the copy").await?,
            &format!("{from} cannot be copied"),
        )?;
        progress.advance(ObjectHead::of(source).size);
        Ok(())
    }

    async fn copy_parts(&self, from: &HfUri, source: &Response, to: &HfUri, progress: &Progress) -> Result<(), Error> {
        let size = ObjectHead::of(source).size;
        let mut headers = kept_headers(&self.source, from, source).await?;
        headers.extend(encryption_headers(source));
        let uploader = self.target.uploader(progress);
        let id = &uploader.begin_with(to, &headers, Some(size)).await?;
        let length = part_bytes(0, Some(size)).max(COPIED_PART_BYTES_MIN);
        let copy_part = |index: u64| async move {
            let (start, end) = (index * length, size.min((index + 1) * length));
            let call = copy_request(from, source, to)?
                .query("partNumber", (index + 1).to_string())
                .query("uploadId", id.as_str())
                .header("x-amz-copy-source-range", format!("bytes={start}-{}", end - 1));
            let answer = body_text(self.target.s3.send(call).await?, "the copy of a part").await?;
            check_document(&answer, &format!("{from} cannot be copied"))?;
            progress.advance(end - start);
            element(&answer, "ETag").ok_or_else(|| unreadable("the copy of a part", "it has no ETag"))
        };
        let parts = stream::iter(0..size.div_ceil(length)).map(copy_part);
        let completed = match parts.buffered(PARTS_AT_ONCE).try_collect::<Vec<_>>().await {
            Ok(etags) => uploader.complete(to, id, &etags, whole_crc(source)).await,
            Err(error) => Err(error),
        };
        if completed.is_err() {
            // An open upload would count against the quota until it expires.
            let _ = self.target.s3.abort_upload(to, id).await;
        }
        completed.map(drop)
    }

    /// Whether the target has the source's bytes, metadata and tags already, as after an interrupted move.
    async fn is_copy(&self, from: &HfUri, source: &Response, to: &HfUri) -> Result<bool, Error> {
        // The cluster refuses this request if the target's data are lost.
        let target = self.source.send(head(to)?.header("x-holdfast-check", "data")).await?;
        let (ours, theirs) = (ObjectHead::of(source), ObjectHead::of(&target));
        // The copy of a multipart object has another ETag, but the same checksum.
        let has_same_crc = whole_crc(source).is_some() && whole_crc(source) == whole_crc(&target);
        if ours.size != theirs.size || (ours.etag != theirs.etag && !has_same_crc) {
            return Ok(false);
        }
        let mut ours = kept_headers(&self.source, from, source).await?;
        let mut theirs = kept_headers(&self.source, to, &target).await?;
        ours.sort();
        theirs.sort();
        Ok(ours == theirs)
    }
}

fn head(uri: &HfUri) -> Result<S3Request<'_>, Error> {
    Ok(S3Request::version(Method::Head, uri)?.header("x-amz-checksum-mode", "ENABLED"))
}

fn copy_request<'a>(from: &HfUri, source: &Response, to: &'a HfUri) -> Result<S3Request<'a>, Error> {
    Ok(S3Request::object(Method::Put, &to.bucket, to.object()?)
        .header("x-amz-copy-source", copy_source(from)?)
        .header("x-amz-copy-source-if-match", ObjectHead::of(source).etag))
}

/// S3 always gives a CRC64-NVME of the whole object, never one of its parts' checksums.
fn whole_crc(head: &Response) -> Option<&str> {
    header(head, CRC_HEADER)
}

/// A copy would otherwise take the default of its bucket, which may be no encryption.
fn encryption_headers(source: &Response) -> Vec<(String, String)> {
    let given = |name: &str| Some((name.to_owned(), header(source, name)?.to_owned()));
    [SSE_HEADER, KMS_KEY_HEADER].into_iter().filter_map(given).collect()
}
