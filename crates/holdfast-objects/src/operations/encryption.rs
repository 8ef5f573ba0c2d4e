//! Finds the encryption key of an upload or a read. `records/body_key.rs` makes that of a new body.

use std::sync::Arc;

use futures_util::TryStreamExt;
use holdfast_core::types::ids::UploadId;
use holdfast_core::wire::request::{UploadInfo, UploadPart};
use holdfast_node::random::unique_id;
use holdfast_s3::configuration::encryption::BucketEncryption;
use holdfast_s3::error::ErrorCode::{AccessDenied, InvalidArgument, InvalidRequest};
use holdfast_s3::model::checksum::{HEADER_PREFIX, UploadChecksum};
use holdfast_s3::model::encryption::{Encryption, key_name};
use http_body_util::BodyDataStream;

use super::{FoundObject, ObjectRef};
use crate::attributes::{Attributes, KeySource, StoredHeaders};
use crate::encryption::object_key::{BodyKey, WHOLE};
use crate::error::{BackendResult, OperationError};

/// The last 32 bits of an encrypted upload's id. With this mark, parts of unencrypted uploads need no read of their
/// upload, and no outdated row of a bucket lets a part go unencrypted.
const ENCRYPTED_UPLOAD: u32 = 0x5EA1_ED00;

impl ObjectRef<'_> {
    /// Refuses a copy onto itself that asks for no change, unless the bucket has a default encryption, as in AWS.
    pub(crate) async fn require_default_encryption(self) -> BackendResult<()> {
        let rule = self.backend.rules_of::<BucketEncryption>(self.bucket).await?;
        if rule.is_some_and(|rule| rule.by_default.is_some()) {
            return Ok(());
        }
        let unchanged = "This copy request is illegal because it is trying to copy an object to itself without changing \
                         the object's metadata, storage class, website redirect location or encryption attributes.";
        Err(InvalidRequest.because(unchanged).into())
    }

    /// The id for a new upload. If it is encrypted, the headers from which its key derives are added to `headers`.
    pub(crate) async fn new_upload_id(self, headers: &mut StoredHeaders) -> BackendResult<UploadId> {
        let Some(key) = self.unjudged().new_key(self.encryption).await? else {
            return Ok(UploadId(unique_id()));
        };
        let id = UploadId(unique_id() << 32 | u128::from(ENCRYPTED_UPLOAD));
        headers.extend(self.backend.encrypted_uploads.keep(id, key.headers.clone()));
        Ok(id)
    }

    /// The headers that say how an upload is encrypted.
    pub async fn upload_encryption(self, id: UploadId) -> BackendResult<StoredHeaders> {
        if id.0 as u32 != ENCRYPTED_UPLOAD {
            return Ok(Vec::new());
        }
        let uploads = &self.backend.encrypted_uploads;
        if let Some(headers) = uploads.lock().get(&id) {
            return Ok(headers.clone());
        }
        Ok(uploads.keep(id, Box::pin(self.unjudged().read_upload(id)).await?.0.headers))
    }

    /// Refuses a step of an upload that asks for another SSE-S3 or SSE-KMS than the upload has. minio-go repeats those
    /// headers. A customer's key is checked when it is used.
    pub async fn require_encryption_of_upload(self, id: UploadId) -> BackendResult<()> {
        use Encryption::{ClusterKey, NamedKey};
        let Some(asked @ (ClusterKey | NamedKey { .. })) = self.encryption else {
            return Ok(());
        };
        let agrees = match (asked, Attributes::new(&self.upload_encryption(id).await?).encryption()) {
            (ClusterKey, Some(ClusterKey)) => true,
            (
                NamedKey { id, context },
                Some(NamedKey {
                    id: its_id,
                    context: its_context,
                }),
            ) => key_name(id) == key_name(&its_id) && (context.is_empty() || *context == its_context),
            _ => false,
        };
        let other = "The upload was begun with another encryption, or with none. Send the same headers as then, or \
                     begin a new upload.";
        agrees
            .then_some(())
            .ok_or_else(|| InvalidArgument.because(other).into())
    }

    /// Derives an upload's encryption key. As in AWS, a wrong SSE-C key is a bad request here, and not a denial.
    pub(crate) async fn stored_key(self, headers: &[(String, String)]) -> BackendResult<Option<Arc<BodyKey>>> {
        match self.key_of(headers).await {
            Err(OperationError::Invalid(error)) if error.code == AccessDenied => {
                let other = "The upload was begun with another key. Send that key, or begin a new upload.";
                Err(InvalidRequest.because(other).into())
            }
            key => key,
        }
    }

    /// Derives the encryption key of a sibling or an upload. Fails if the client has not sent a required SSE-C key.
    async fn key_of(self, headers: &[(String, String)]) -> BackendResult<Option<Arc<BodyKey>>> {
        if self.encryption.is_none() && !Attributes::new(headers).is_sealed() {
            return Ok(None);
        }
        Ok(
            Box::pin(BodyKey::stored(&self.backend.keyring, headers, self.encryption))
                .await?
                .map(Arc::new),
        )
    }

    /// Derives the key of an encrypted sibling, so that its body and checksums can be read.
    pub async fn unlock(self, found: FoundObject) -> BackendResult<FoundObject> {
        self.unlock_if(found, true).await
    }

    /// Like [`Self::unlock`], but without `needs_key` a read of metadata succeeds even if the cluster lacks the
    /// object's encryption key, as in AWS. The sibling then shows no checksum.
    pub async fn unlock_if(self, mut found: FoundObject, needs_key: bool) -> BackendResult<FoundObject> {
        let headers = &mut found.sibling.content.headers;
        if self.caller.is_some_and(|caller| caller.principal.is_empty())
            && let KeySource::Named(id) = Attributes::new(headers).key_source()
            && !Box::pin(self.backend.keyring.serves_unsigned(id)).await?
        {
            let unsigned = "The object is encrypted by a named key, so a request for it must be signed. Encrypt public \
                            objects with AES256.";
            return Err(InvalidArgument.because(unsigned).into());
        }
        let is_optional =
            || !needs_key && self.encryption.is_none() && Attributes::new(headers).key_source() != KeySource::Customer;
        match self.key_of(headers).await {
            Ok(None) => {}
            Ok(Some(key)) => {
                key.toggle_checksum(WHOLE, headers);
                found.key = Some(key);
            }
            Err(OperationError::Invalid(_)) if is_optional() => {
                headers.retain(|(name, _)| !name.starts_with(HEADER_PREFIX));
            }
            Err(error) => return Err(error),
        }
        Ok(found)
    }

    /// Hashes a sibling's plaintext, for comparisons that its ETag cannot decide. Needs [`Self::unlock`] first.
    pub(crate) async fn body_hash(self, found: &FoundObject) -> BackendResult<blake3::Hash> {
        let mut body = BodyDataStream::new(self.read(found, 0..found.sibling.content.size).await?);
        let mut hasher = blake3::Hasher::new();
        while let Some(bytes) = body.try_next().await.map_err(|interrupted| interrupted.0)? {
            hasher.update(&bytes);
        }
        Ok(hasher.finalize())
    }

    /// Reads an upload, its encryption key, and its parts with unmasked checksums. As in AWS, an SSE-C key need not be
    /// sent unless the upload has a checksum. Without the key, the parts show no checksums.
    pub(crate) async fn unlocked_upload(self, id: UploadId) -> BackendResult<UnlockedUpload> {
        let (info, mut parts) = self.unjudged().read_upload(id).await?;
        let is_locked = self.encryption.is_none()
            && Attributes::new(&info.headers).key_source() == KeySource::Customer
            && UploadChecksum::stored(&info.headers).is_none();
        let key = if is_locked {
            None
        } else {
            self.stored_key(&info.headers).await?
        };
        for part in &mut parts {
            part.checksums.retain(|_| !is_locked);
            key.iter()
                .for_each(|key| key.toggle_checksum(part.part, &mut part.checksums));
        }
        Ok(UnlockedUpload {
            info,
            parts,
            key,
            shows_checksums: !is_locked,
        })
    }
}

pub(crate) struct UnlockedUpload {
    pub(crate) info: UploadInfo,
    pub(crate) parts: Vec<UploadPart>,
    pub(crate) key: Option<Arc<BodyKey>>,
    pub(crate) shows_checksums: bool,
}
