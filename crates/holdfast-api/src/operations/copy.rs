//! Copies an object to another object, or to a part of an upload.
//!
//! A copy writes the bytes again, as chunks of its own (rule D9). Objects never share chunks, so
//! garbage collection needs no reference counts. The ETag is the MD5 of the bytes, as in S3, even
//! if the source is a multipart object.

use std::ops::Range;

use bytes::Bytes;
use futures_core::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use holdfast_core::request::{ReadFault, UploadPart, WantedBodies};
use holdfast_s3::checksum::{Algorithm, Checksum, ChecksumType, from_hex};
use holdfast_s3::digests::DeclaredDigests;
use holdfast_s3::limits::BODY_BYTES_MAX;
use holdfast_s3::multipart::UploadName;
use holdfast_s3::object_headers::{self, WEBSITE_REDIRECT};
use holdfast_s3::preconditions::{PreconditionResult, Preconditions};
use http_body_util::BodyDataStream;

use super::{BackendResult, CommittedObject, FoundObject, ObjectRef, OperationError, WriteOptions};
use crate::ingest::IncomingBody;

/// The version that is copied.
pub struct SourceObject<'a> {
    object: ObjectRef<'a>,
    pub found: FoundObject,
}

/// What a copy changes.
#[derive(Clone, Debug, Default)]
pub struct CopyOptions {
    /// The storable headers of the request.
    pub headers: Vec<(String, String)>,
    /// Whether they replace the source's. If not, only a website redirect is taken from them.
    pub replace_headers: bool,
    /// Whether the request names a storage class. That permits a copy of an object to itself.
    pub sets_storage_class: bool,
    /// The checksum of the copy. `None`: the source's algorithm.
    pub algorithm: Option<Algorithm>,
}

impl<'a> ObjectRef<'a> {
    /// Reads this object as the source of a copy. A copy has no 304, so an unmodified source is a
    /// failed precondition, too.
    pub async fn copy_source(self, conditions: &Preconditions) -> BackendResult<SourceObject<'a>> {
        let found = self.get(WantedBodies::Newest).await?;
        match conditions.evaluate(&found.version.content.etag, found.modified_ms()) {
            PreconditionResult::Proceed => Ok(SourceObject { object: self, found }),
            PreconditionResult::Failed | PreconditionResult::NotModified => Err(OperationError::PreconditionFailed),
        }
    }

    /// Creates or replaces this object with a copy of `source`.
    pub async fn copy(
        self,
        source: &SourceObject<'_>,
        copy: CopyOptions,
        options: WriteOptions,
    ) -> BackendResult<CommittedObject> {
        let content = &source.found.version.content;
        let mut headers = copy.headers;
        if !copy.replace_headers {
            headers.retain(|(name, _)| name == WEBSITE_REDIRECT);
            let changes = !headers.is_empty() || copy.sets_storage_class || copy.algorithm.is_some();
            if !changes && self.object_key() == source.object.object_key() {
                return Err(OperationError::CopyOntoItself);
            }
            let is_copied = |name: &str| !object_headers::is_internal(name) && name != WEBSITE_REDIRECT;
            headers.extend(content.headers.iter().filter(|(name, _)| is_copied(name)).cloned());
            headers = object_headers::sort_and_check(headers).map_err(OperationError::Invalid)?;
        }
        // The copy's digests are computed anyway, so they are compared with the source's.
        let stored = Checksum::stored(&content.headers);
        let algorithm = copy.algorithm.or(stored.as_ref().map(|stored| stored.algorithm));
        let checksum = stored.filter(|stored| {
            Some(stored.algorithm) == algorithm && ChecksumType::of(&stored.value) == ChecksumType::FullObject
        });
        let declared = DeclaredDigests {
            md5: from_hex(&content.etag),
            sha256: None,
            algorithm,
            checksum: checksum.map(|stored| stored.value),
        };
        let body = source.body(0..content.size, declared).await?;
        let received = self.receive(body).await.map_err(blame_source)?;
        self.commit(received, headers, options).await
    }

    /// Adds `range` of `source`, or all of it, as a part to an upload of this object.
    pub async fn copy_part(
        self,
        upload: UploadName,
        number: u16,
        source: &SourceObject<'_>,
        range: Option<Range<u64>>,
    ) -> BackendResult<UploadPart> {
        let range = range.unwrap_or(0..source.found.version.content.size);
        let body = source.body(range, DeclaredDigests::default()).await?;
        self.put_part(upload, number, body).await.map_err(blame_source)
    }
}

type SourceBody = IncomingBody<BoxStream<'static, BackendResult<Bytes>>>;

impl SourceObject<'_> {
    async fn body(&self, range: Range<u64>, declared: DeclaredDigests) -> BackendResult<SourceBody> {
        let size = self.found.version.content.size;
        let length = range.end.checked_sub(range.start).filter(|_| range.end <= size);
        if length.ok_or(OperationError::SourceRange { size })? > BODY_BYTES_MAX {
            return Err(OperationError::SourceTooLarge);
        }
        let bytes = BodyDataStream::new(self.object.read(&self.found, range).await?);
        let bytes = bytes.map_err(|interrupted| OperationError::Read(interrupted.0));
        Ok(IncomingBody::new(bytes.boxed(), length, declared))
    }
}

/// The bytes of a copy come from the cluster, so a fault in them is not the client's.
fn blame_source(error: OperationError) -> OperationError {
    match error {
        OperationError::WrongLength | OperationError::Invalid(_) => ReadFault::Damaged.into(),
        OperationError::Stalled => ReadFault::TimedOut { needed: 1, answered: 0 }.into(),
        error => error,
    }
}
