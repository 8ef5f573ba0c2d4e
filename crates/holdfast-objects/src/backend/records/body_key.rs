//! Makes the encryption key of a new body. Every body passes here, so a bucket's default encryption holds for all front
//! ends, and for imports.

use std::sync::Arc;

use holdfast_s3::configuration::encryption::BucketEncryption;
use holdfast_s3::model::encryption::Encryption;

use super::RecordRef;
use crate::attributes::{Attributes, KeySource};
use crate::backend::configurations::BucketFeature;
use crate::encryption::object_key::BodyKey;
use crate::error::{BackendResult, OperationError};

impl RecordRef<'_> {
    /// Makes a new object's encryption key, as the request or else the bucket's default asks. `None`: no encryption.
    pub(crate) async fn new_key(self, requested: Option<&Encryption>) -> BackendResult<Option<Arc<BodyKey>>> {
        let Self { backend, bucket, .. } = self;
        // Expand only a request's key id to an ARN. A bucket default's stays as written: programs compare it.
        let encryption = match requested {
            Some(requested) => requested.with_key_arn(&backend.region),
            None => match self.default_encryption().await? {
                Some(by_default) => by_default,
                None => return Ok(None),
            },
        };
        if matches!(encryption, Encryption::CustomerKey(_)) {
            self.admit_customer_key().await?;
        }
        let key = Box::pin(BodyKey::new(&backend.keyring, &encryption, &self.object_key())).await?;
        Box::pin(backend.use_feature(bucket, BucketFeature::Encryption)).await?;
        Ok(Some(Arc::new(key)))
    }

    pub(crate) async fn default_encryption(self) -> BackendResult<Option<Encryption>> {
        let rule = self.backend.rules_of::<BucketEncryption>(self.bucket).await?;
        Ok(rule.and_then(|rule| rule.by_default.clone()))
    }

    pub(crate) async fn admit_customer_key(self) -> BackendResult<()> {
        let rule = self.backend.rules_of::<BucketEncryption>(self.bucket).await?;
        if rule.is_some_and(|rule| rule.blocks_customer_keys) {
            return Err(OperationError::Denied(
                "the bucket's encryption configuration blocks SSE-C".into(),
            ));
        }
        Ok(())
    }

    /// Pins the named encryption key of a version that is about to be locked, so that the key cannot be deleted (rule
    /// V8).
    pub(crate) async fn keep_key(self, headers: &[(String, String)]) -> BackendResult<()> {
        match Attributes::new(headers).key_source() {
            KeySource::Named(id) => Box::pin(self.backend.note_locked_key(self.bucket, id)).await,
            KeySource::Cluster | KeySource::Customer => Ok(()),
        }
    }
}
