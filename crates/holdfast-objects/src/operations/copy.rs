//! Copies an object to another object, or to a part of an upload.
//!
//! A copy writes the bytes again, as chunks of its own (rule D9). Objects never share chunks, so
//! garbage collection needs no reference counts. The ETag is the MD5 of the bytes, as in S3, even
//! if the source is a multipart object.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_core::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::condition::WriteCondition;
use holdfast_core::wire::request::{ReadFault, UploadPart, WantedBodies};
use holdfast_s3::configuration::notification::EventName;
use holdfast_s3::encoding::binary::from_hex;
use holdfast_s3::error::{ErrorCode, S3Error};
use holdfast_s3::limits::BODY_BYTES_MAX;
use holdfast_s3::model::checksum::{Checksum, ChecksumType};
use holdfast_s3::model::digests::DeclaredDigests;
use holdfast_s3::model::encryption::Encryption;
use holdfast_s3::model::multipart::UploadName;
use holdfast_s3::model::preconditions::PreconditionResult;
use holdfast_s3::model::tags::Tags;
use holdfast_s3::model::versions::VersionName;
use holdfast_s3::operation::objects::{CopyChanges, CopyFrom};
use http_body_util::BodyDataStream;

use super::{CommittedObject, FoundObject, ObjectRef};
use crate::access::audit_record::COPY_SOURCE;
use crate::access::audited::AuditedKey;
use crate::access::{self, Caller, WantedAction};
use crate::attributes::{self, StoredHeaders};
use crate::backend::Backend;
use crate::backend::records::{WriteOptions, is_shown};
use crate::error::{BackendResult, OperationError};
use crate::operations::ingest::IncomingBody;

impl ObjectRef<'_> {
    /// Creates or replaces this object with a copy.
    pub async fn copy(
        self,
        caller: &Caller,
        wanted: WantedAction<'_>,
        from: &CopyFrom,
        mut copy: CopyChanges,
        mut options: WriteOptions,
    ) -> BackendResult<CommittedObject> {
        if from.is_unchanged_target {
            self.require_default_encryption().await?;
        }
        let (source, tags) = SourceObject::find(self.backend, caller, from, !copy.replaces_tags).await?;
        if let Some(tags) = tags {
            self.inherit_tags(caller, wanted, &tags, &mut copy.headers).await?;
            if from.version.is_none() && (source.bucket.settings.id, source.key) == (self.bucket.settings.id, self.key)
            {
                Self::guard_copied_tags(&source.found, options.condition.as_deref_mut());
            }
        }
        self.copy_sibling(&source, copy, options).await
    }

    /// Makes a conditional copy onto itself fail if the object is amended after it was read (rule J5). A change of tags
    /// keeps the ETag, so `If-Match` alone would let the copy restore the old tags.
    pub(super) fn guard_copied_tags(source: &FoundObject, condition: Option<&mut WriteCondition>) {
        if let Some(condition) = condition.filter(|it| it.if_match.is_some()) {
            condition.amendments = source.amendments;
        }
    }

    /// Gives a copy its source's tags, and authorizes it again, because the first check saw the request's own tags.
    pub(super) async fn inherit_tags(
        self,
        caller: &Caller,
        wanted: WantedAction<'_>,
        tags: &Tags,
        stored: &mut StoredHeaders,
    ) -> BackendResult<()> {
        let facts = access::write_facts(self.backend, caller, Some(self.bucket), wanted).await?;
        let wanted = WantedAction {
            request_tags: Some(tags),
            ..wanted.knowing(facts.as_deref())
        };
        self.require(caller, wanted)?;
        attributes::remove::<Tags>(stored);
        self.add_tags(caller, wanted, tags, stored).await
    }

    pub(crate) async fn copy_sibling(
        self,
        source: &SourceObject<'_>,
        copy: CopyChanges,
        options: WriteOptions,
    ) -> BackendResult<CommittedObject> {
        let content = &source.found.sibling.content;
        let headers = if copy.replaces_headers {
            copy.headers
        } else {
            attributes::of_copy(copy.headers, &content.headers)?
        };
        // Verify the copy against the source's checksum and MD5, because the copy's digests are computed anyway.
        let stored = Checksum::stored(&content.headers);
        let algorithm = copy.algorithm.or(stored.as_ref().map(|stored| stored.algorithm));
        let checksum = stored.filter(|stored| {
            Some(stored.algorithm) == algorithm && ChecksumType::of(&stored.value) == ChecksumType::FullObject
        });
        // The source's ETag is not its MD5 if encryption hides that, and need not be if it was imported (rule M8).
        let hides_md5 =
            source.found.sibling.dot.is_imported() || source.found.key.as_ref().is_some_and(|key| key.hides_digests());
        let declared = DeclaredDigests {
            md5: from_hex(&content.etag).filter(|_| !hides_md5),
            sha256: None,
            algorithm,
            checksum: checksum.map(|stored| stored.value),
        };
        let body = source.body(0..content.size, declared).await?;
        let received = self.receive(body).await.map_err(blame_source)?;
        let options = WriteOptions {
            event: EventName::COPY,
            ..options
        };
        Ok(CommittedObject {
            source_version: source.version(),
            ..self.commit(received, headers, options).await?
        })
    }

    /// Adds `range` of an object, or all of it, as a part to an upload of this object. Also returns the version that it
    /// has read.
    pub async fn copy_part(
        self,
        upload: UploadName,
        number: u16,
        caller: &Caller,
        from: &CopyFrom,
        range: Option<Range<u64>>,
    ) -> BackendResult<(UploadPart, Option<VersionName>)> {
        let (source, _) = SourceObject::find(self.backend, caller, from, false).await?;
        let range = range.unwrap_or(0..source.found.sibling.content.size);
        let body = source.body(range, DeclaredDigests::default()).await?;
        let part = self.put_part(upload, number, body).await.map_err(blame_source)?;
        Ok((part, source.version()))
    }
}

type SourceBody = IncomingBody<BoxStream<'static, BackendResult<Bytes>>>;

/// The source of a copy: the sibling that is read, with its bucket and key.
pub(crate) struct SourceObject<'a> {
    pub(crate) backend: &'a Backend,
    pub(crate) bucket: Arc<Bucket>,
    pub(crate) key: &'a str,
    pub(crate) found: FoundObject,
}

impl<'a> SourceObject<'a> {
    /// Opens a copy's source, and checks its preconditions. A copy has no 304, so "not modified" fails it, too.
    async fn find(
        backend: &'a Backend,
        caller: &Caller,
        from: &'a CopyFrom,
        with_tags: bool,
    ) -> BackendResult<(Self, Option<Tags>)> {
        let wanted = WantedAction {
            expected_owner: from.expected_owner.as_deref(),
            ..WantedAction::get(&from.key).at(from.version.as_ref())
        };
        (caller.source).audit(|record| record.copy_source = format!("{:.64}/{}", from.bucket, from.key));
        let encryption = from.encryption.as_ref();
        let opened = Self::open(backend, caller, &from.bucket, wanted, encryption, with_tags).await;
        if let Err(error) = &opened {
            // Audit the failure in the source's bucket, because its owner cannot search the target bucket's records.
            access::audit_key(backend, caller, COPY_SOURCE, (&from.bucket, &from.key), Some(error)).await;
        }
        let (source, tags) = opened?;
        let found = &source.found;
        let preconditions = found.without_wrong_date(from.preconditions.clone());
        match preconditions.evaluate(&found.sibling.content.etag, found.modified_ms()) {
            PreconditionResult::Proceed => Ok((source, tags)),
            PreconditionResult::Failed | PreconditionResult::NotModified => Err(OperationError::PreconditionFailed),
        }
    }

    /// Opens a copy's source, and authorizes the client to read it, and its tags if those are copied.
    pub(super) async fn open(
        backend: &'a Backend,
        caller: &Caller,
        name: &str,
        wanted: WantedAction<'a>,
        encryption: Option<&Encryption>,
        with_tags: bool,
    ) -> BackendResult<(Self, Option<Tags>)> {
        let opened = access::open_object(backend, caller, name, wanted).await?;
        let object = ObjectRef::of(&opened).with_caller(caller).with_encryption(encryption);
        let changed = if with_tags {
            Some(object.changed_tags().await?)
        } else {
            None
        };
        let found = object.unlock(object.get(WantedBodies::Newest).await?).await?;
        let tags = changed.map(|changed| changed.of(&found.sibling));
        if let Some(tags) = tags.as_ref().filter(|tags| !tags.0.is_empty()) {
            object.require_reading(caller, tags)?;
        }
        let audited = AuditedKey {
            operation: COPY_SOURCE,
            bucket: &opened.bucket,
            key: wanted.key,
            version: wanted.version,
        };
        audited.record(backend, caller, Ok(None));
        let source = Self {
            backend,
            bucket: opened.bucket.into_row(),
            key: wanted.key,
            found,
        };
        Ok((source, tags))
    }

    fn version(&self) -> Option<VersionName> {
        Some(self.found.version_name()).filter(|name| is_shown(&self.bucket, name))
    }

    pub(super) async fn body(&self, range: Range<u64>, declared: DeclaredDigests) -> BackendResult<SourceBody> {
        let size = self.found.sibling.content.size;
        let length = range.end.checked_sub(range.start).filter(|_| range.end <= size);
        if length.ok_or(OperationError::SourceRange { size })? > BODY_BYTES_MAX {
            return Err(OperationError::SourceTooLarge);
        }
        let bytes = BodyDataStream::new(
            ObjectRef::unchecked(self.backend, &self.bucket, self.key)
                .read(&self.found, range)
                .await?,
        );
        let bytes = bytes.map_err(|interrupted| OperationError::Read(interrupted.0));
        Ok(IncomingBody::new(bytes.boxed(), length, declared))
    }
}

/// Turns errors about a copy's body into read faults, because the bytes come from the cluster and not the client.
pub(super) fn blame_source(error: OperationError) -> OperationError {
    match error {
        OperationError::WrongLength
        | OperationError::Invalid(S3Error {
            code: ErrorCode::BadDigest,
            ..
        }) => ReadFault::Damaged.into(),
        OperationError::Stalled => ReadFault::TimedOut { needed: 1, answered: 0 }.into(),
        error => error,
    }
}
