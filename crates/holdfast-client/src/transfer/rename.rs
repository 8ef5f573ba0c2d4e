//! Moves an object within a cluster. S3 has no rename, so the cluster copies the object, and the source is then
//! deleted.
//!
//! **Invariant**: the source is deleted only after this move has written the target, and only while it is the very
//! write that was copied (rule J4). So a write during the move is kept, and of two opposite moves only one deletes its
//! source.
//!
//! **Weak**: the two steps are not atomic. An interrupted move leaves both objects, and a second attempt completes it.
//! A store that reports no write ids can only compare ETag and date.

use std::sync::Arc;
use std::time::Duration;

use holdfast_s3::encoding::time::parse_http_date;
use holdfast_s3::model::encryption::SSE_HEADER;
use holdfast_s3::model::evidence::{
    CHECK_HEADER, CHECK_WRITE, IF_WRITE_HEADER, NEEDS_IF_WRITE_PARAMETER, WRITE_HEADER,
};
use holdfast_s3::model::object_headers::WEBSITE_REDIRECT;
use reqwest::Response;

use crate::connection::{Credentials, Endpoints};
use crate::error::{Changes, Error, ErrorKind};
use crate::s3::response::header;
use crate::s3::{Method, ObjectHead, S3Client, S3Request};
use crate::transfer::TransferClient;
use crate::transfer::progress::Progress;
use crate::transfer::relay::kept_headers;
use crate::transfer::server_copy::{CONDITION_FAILED, ObjectCopy, encryption, head, uncopied_headers, whole_crc};
use crate::uri::HfUri;

/// How many seconds a move waits for the store's clock to pass the source's date. The clocks of a cluster's nodes may
/// differ by a minute.
const CLOCK_POLLS_MAX: u32 = 60;

/// Moves objects, with their metadata, tags and encryption.
#[derive(Clone)]
pub struct ObjectMover {
    s3: Arc<S3Client>,
    may_replace: bool,
}

/// How a move has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MoveOutcome {
    Moved {
        bytes: u64,
    },
    /// Another object already has the target's key, so the move changed nothing.
    TargetExists,
    /// The source was replaced or deleted during the move, or has siblings, so the move did not delete it.
    SourceChanged,
}

impl ObjectMover {
    pub fn new(endpoints: &Endpoints, credentials: Credentials, may_replace: bool) -> Result<Self, Error> {
        let s3 = Arc::new(S3Client::new(endpoints, credentials)?);
        Ok(Self { s3, may_replace })
    }

    pub async fn move_object(&self, from: &HfUri, to: &HfUri, progress: &Progress) -> Result<MoveOutcome, Error> {
        if from == to {
            return Err(Error::usage(
                format!("{from} is both source and target"),
                "name another target",
            ));
        }
        match self.attempt(from, to, progress, true).await {
            // Retries without relying on the write id: during an upgrade, the deletion may reach a server of 0.3.0,
            // which can only compare dates.
            Err(error) if error.has_code("NotImplemented") => self.attempt(from, to, &Progress::default(), false).await,
            outcome => outcome,
        }
    }

    async fn attempt(
        &self,
        from: &HfUri,
        to: &HfUri,
        progress: &Progress,
        trusts_names: bool,
    ) -> Result<MoveOutcome, Error> {
        let source = self.s3.send(head(from)?.header(CHECK_HEADER, CHECK_WRITE)).await?;
        let relies_on_name = trusts_names && header(&source, WRITE_HEADER).is_some();
        let copy = |condition: Option<_>, headers| ObjectCopy {
            from,
            source: &source,
            to,
            target: TransferClient::new(Arc::new(self.s3.with_conditions(Vec::from_iter(condition))), 1)
                .uploader(progress),
            headers,
        };
        let headers = uncopied_headers(&source);
        let copied = if self.may_replace {
            // Sends a condition that always holds, since no object has the ETag `none`. It orders the copy with the
            // deletion of an opposite move, which could otherwise hide the copy. Other stores accept only `*` in
            // `if-none-match`, so they get no condition.
            let always = header(&source, WRITE_HEADER).map(|_| ("if-none-match", "\"none\"".to_owned()));
            self.replace(copy(always, headers), relies_on_name).await
        } else {
            let free = ("if-none-match", "*".to_owned());
            copy(Some(free), headers).write().await.map(drop)
        };
        match copied {
            Err(error) if error.has_code(CONDITION_FAILED) => match self.earlier_copy(from, &source, to).await {
                // Writes the target again although it equals the source: it may be the source of an opposite move,
                // which is about to delete it.
                Ok(Some(target)) => {
                    let unchanged = ("if-match", ObjectHead::of(&target).etag);
                    let again = copy(Some(unchanged), uncopied_headers(&target));
                    match self.replace(again, relies_on_name).await {
                        Err(error) if error.has_code(CONDITION_FAILED) => return Ok(MoveOutcome::TargetExists),
                        copied => copied?,
                    }
                }
                // If the target does not exist, it was the condition on the source that failed.
                Err(error) if error.kind == ErrorKind::NotFound => return Ok(MoveOutcome::SourceChanged),
                Err(error) if error.kind == ErrorKind::Unavailable => return Err(error),
                Ok(None) | Err(_) => return Ok(MoveOutcome::TargetExists),
            },
            copied => copied?,
        }
        let ObjectHead { size, etag } = ObjectHead::of(&source);
        let modified = header(&source, "last-modified").unwrap_or_default();
        let mut deletion = S3Request::version(Method::Delete, from)?
            .header("if-match", etag)
            .header("x-amz-if-match-last-modified-time", modified);
        if let Some(write) = header(&source, WRITE_HEADER) {
            deletion = deletion.header(IF_WRITE_HEADER, write);
        }
        if relies_on_name && second(&source, "date") <= second(&source, "last-modified") {
            deletion = deletion.query(NEEDS_IF_WRITE_PARAMETER, "");
        }
        match self.s3.send(deletion).await {
            Err(error) if error.has_code(CONDITION_FAILED) => Ok(MoveOutcome::SourceChanged),
            Err(error) if error.kind != ErrorKind::NotFound => {
                Err(error.changes(Changes::Partial(format!("{from} was copied to {to}, but not deleted"))))
            }
            _ => Ok(MoveOutcome::Moved { bytes: size }),
        }
    }

    /// Returns the target's HEAD response if the target has the source's bytes, metadata, tags and encryption, as after
    /// an interrupted move.
    async fn earlier_copy(&self, from: &HfUri, source: &Response, to: &HfUri) -> Result<Option<Response>, Error> {
        let target = self.s3.send(head(to)?).await?;
        let (ours, theirs) = (ObjectHead::of(source), ObjectHead::of(&target));
        // Also compares checksums, because the copy of a multipart object has another ETag, but the same checksum.
        let has_same_crc = whole_crc(source).is_some() && whole_crc(source) == whole_crc(&target);
        // An unencrypted source matches any encryption of the target, because its copy gets the default encryption of
        // its bucket.
        let is_encrypted_alike = header(source, SSE_HEADER).is_none() || encryption(source) == encryption(&target);
        if ours.size != theirs.size
            || (ours.etag != theirs.etag && !has_same_crc)
            || !is_encrypted_alike
            || header(source, WEBSITE_REDIRECT) != header(&target, WEBSITE_REDIRECT)
        {
            return Ok(None);
        }
        let mut ours = kept_headers(&self.s3, from, source).await?;
        let mut theirs = kept_headers(&self.s3, to, &target).await?;
        ours.sort();
        theirs.sort();
        Ok((ours == theirs).then_some(target))
    }

    /// Writes the move's target, once the store's clock has passed the second in which the source was written. A store
    /// without write ids distinguishes writes only by their second. An opposite move may copy our target back, and that
    /// copy must not look like our source.
    ///
    /// With `relies_on_name`, the deletion recognises the source by its write id, and no wait is needed.
    async fn replace(&self, copy: ObjectCopy<'_>, relies_on_name: bool) -> Result<(), Error> {
        let (mut now, mut polls) = (second(copy.source, "date"), 0..CLOCK_POLLS_MAX);
        while !relies_on_name && now <= second(copy.source, "last-modified") {
            if polls.next().is_none() {
                return Err(Error::new(
                    format!("{} has a date that the store's clock has not reached", copy.from),
                    "set that clock, or copy the object and delete it",
                ));
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
            now = second(&self.s3.send(head(copy.from)?).await?, "date");
        }
        copy.write().await.map(drop)
    }
}

fn second(answer: &Response, name: &str) -> Option<u64> {
    header(answer, name).and_then(parse_http_date)
}
