//! Brings an old version back as a new current one, for undelete and rewind.
//!
//! The new version has the body, metadata, tags, checksum and encryption of the old one. Its ACL and its lock are those
//! of any new object, because an old grant must not return unasked.
//!
//! **Invariant**: a restore removes and replaces nothing, so it needs a bucket whose versioning is enabled.

use holdfast_core::types::content::ManifestPart;
use holdfast_core::types::ids::UploadId;
use holdfast_core::wire::request::WantedBodies;
use holdfast_s3::error::ErrorCode::InvalidBucketState;
use holdfast_s3::model::checksum::{Checksum, ChecksumType, UploadChecksum};
use holdfast_s3::model::digests::DeclaredDigests;
use holdfast_s3::model::object_headers::WEBSITE_REDIRECT;
use holdfast_s3::model::tags::Tags;
use holdfast_s3::model::versions::VersionName;
use holdfast_s3::operation::objects::CopyChanges;
use http::HeaderMap;

use super::copy::{SourceObject, blame_source};
use super::{CommittedObject, ObjectRef};
use crate::access::{self, Caller, OpenBucket, WantedAction};
use crate::attributes::{self, Attributes, StoredHeaders, shown_encryption};
use crate::backend::Backend;
use crate::backend::records::WriteOptions;
use crate::error::{BackendResult, OperationError};

/// The request headers that would select a stored version's encryption. Policies evaluate a restore against them.
pub(super) fn encryption_request(stored: &[(String, String)]) -> HeaderMap {
    let lines = shown_encryption(stored).filter_map(|(name, value)| Some((name.parse().ok()?, value.parse().ok()?)));
    lines.collect()
}

/// Authorizes the restore as a put, and returns the bucket. Policy conditions see the old version's encryption.
pub async fn open_bucket_for_restore(
    backend: &Backend,
    caller: &Caller,
    name: &str,
    put: WantedAction<'_>,
    version: &VersionName,
) -> BackendResult<OpenBucket> {
    let as_encrypted = async || {
        let opened = access::open_object(backend, caller, name, WantedAction::get(put.key).at(Some(version))).await?;
        let found = ObjectRef::of(&opened).get(WantedBodies::None).await?;
        let headers = encryption_request(&found.sibling.content.headers);
        access::open_bucket(backend, caller, name, WantedAction::put_with(put.key, &headers)).await
    };
    match access::open_bucket(backend, caller, name, put).await {
        Err(denied @ OperationError::Denied(_)) => Box::pin(as_encrypted()).await.map_err(|_| denied),
        judged => judged,
    }
}

impl ObjectRef<'_> {
    /// Copies an old version back as current, and authorizes its read. Needs [`open_bucket_for_restore`] first.
    pub async fn restore(
        self,
        caller: &Caller,
        version: &VersionName,
        options: WriteOptions,
    ) -> BackendResult<CommittedObject> {
        if !self.bucket.settings.versioning.is_enabled() {
            return Err(InvalidBucketState
                .because(format!(
                    "Versioning is not enabled, so a restore would replace an object for good. Run `holdfast bucket \
                     set {} --versioning` first.",
                    self.bucket.name
                ))
                .into());
        }
        // Import the version first, because only the cluster's copy has its parts and its encryption key.
        self.unjudged().named(Some(version)).copy_first().await?;
        let wanted = WantedAction::get(self.key).at(Some(version));
        let (source, tags) =
            SourceObject::open(self.backend, caller, &self.bucket.name, wanted, self.encryption, true).await?;
        let request = encryption_request(&source.found.sibling.content.headers);
        let put = WantedAction::put_with(self.key, &request);
        self.copy_faithfully(caller, put, &source, tags.unwrap_or_default(), options)
            .await
    }

    /// Copies a source of any size with its metadata, tags, checksum and encryption. `wanted` is the authorized put.
    pub(super) async fn copy_faithfully(
        self,
        caller: &Caller,
        wanted: WantedAction<'_>,
        source: &SourceObject<'_>,
        tags: Tags,
        options: WriteOptions,
    ) -> BackendResult<CommittedObject> {
        let old = &source.found.sibling.content.headers;
        let encryption = Attributes::new(old).encryption();
        let target = (self.at(None).with_caller(caller)).with_encryption(encryption.as_ref().or(self.encryption));
        let mut headers = Vec::from_iter(old.iter().filter(|(name, _)| name == WEBSITE_REDIRECT).cloned());
        target.add_acl(caller, wanted, &mut headers).await?;
        target.inherit_tags(caller, wanted, &tags, &mut headers).await?;
        if let Some(parts) = source.found.parts()? {
            let headers = attributes::of_copy(headers, old)?;
            return Box::pin(target.restore_parts(caller, source, &parts, headers, options)).await;
        }
        let unchanged = CopyChanges {
            headers,
            replaces_headers: false,
            replaces_tags: false,
            algorithm: None,
        };
        Box::pin(target.copy_sibling(source, unchanged, options)).await
    }

    /// Restores a multipart object part by part, because a single copy would change the ETag and is limited to 5 GiB.
    async fn restore_parts(
        self,
        caller: &Caller,
        source: &SourceObject<'_>,
        parts: &[ManifestPart],
        headers: StoredHeaders,
        options: WriteOptions,
    ) -> BackendResult<CommittedObject> {
        let content = &source.found.sibling.content;
        let checksum = Checksum::stored(&content.headers);
        let chosen = checksum.as_ref().map(|checksum| UploadChecksum {
            algorithm: checksum.algorithm,
            kind: ChecksumType::of(&checksum.value),
        });
        self.check_room_for(content.size).await?;
        let for_answer = attributes::for_answer(&content.headers);
        let upload = self
            .create_upload(caller.initiator().to_owned(), headers, chosen)
            .await?;
        let copy = async {
            let mut start = 0;
            for part in parts {
                let body = source
                    .body(start..start + part.size, DeclaredDigests::default())
                    .await?;
                self.put_part(upload, part.number, body).await.map_err(blame_source)?;
                start += part.size;
            }
            self.join_parts(UploadId(upload.id), &[], options.condition).await
        };
        let outcome = copy.await;
        if outcome.is_err() {
            // Abort the failed restore's upload, because the client does not know it, and so could not abort it.
            let _ = self.abort_upload(UploadId(upload.id)).await;
        }
        outcome.map(|outcome| CommittedObject {
            version: Some(outcome.version),
            source_version: Some(source.found.version_name()),
            outcome,
            size: content.size,
            checksum,
            headers: for_answer,
        })
    }
}
