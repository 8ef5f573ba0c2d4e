//! Stores each configuration of a bucket, such as its CORS rules, as a setting in the registry.

mod features;
mod leading_slashes;

pub use features::BucketFeature;

use std::sync::Arc;
use std::time::Duration;

use holdfast_core::registry::{SETTING_BYTES_MAX, bucket_setting_name};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::wire::request::ReadFault;
use holdfast_s3::configuration::compatibility::COMPATIBILITY;
use holdfast_s3::configuration::encryption::BucketEncryption;
use holdfast_s3::configuration::lifecycle::LIFECYCLE;
use holdfast_s3::configuration::{AnyConfiguration, BucketConfiguration, ConfigurationKind};
use holdfast_s3::limits::CONFIGURATION_BYTES_MAX;
use holdfast_s3::model::encryption::Encryption;
use holdfast_s3::model::names::check_bucket_name;

use super::Backend;
use crate::error::BackendResult;

const _: () = assert!(CONFIGURATION_BYTES_MAX <= SETTING_BYTES_MAX);

/// How long a change of lifecycle rules delays its response, so that deletions begun under the old rules can end.
const EXPIRY_STEP_MAX: Duration = Duration::from_secs(1);

impl Backend {
    pub async fn configuration_document(
        &self,
        bucket: &Bucket,
        kind: &ConfigurationKind,
    ) -> BackendResult<Option<Arc<str>>> {
        Ok(self
            .client
            .setting(&bucket_setting_name(bucket.settings.id, kind.name))
            .await?)
    }

    /// Stores a document that `kind` has validated, or removes the configuration.
    pub(crate) async fn set_configuration(
        &self,
        bucket: &Bucket,
        kind: &ConfigurationKind,
        document: Option<&str>,
    ) -> BackendResult<()> {
        if let Some(document) = document.filter(|document| kind.refuse_new_mistakes(document, None).is_err()) {
            kind.refuse_new_mistakes(document, self.configuration_document(bucket, kind).await?.as_deref())?;
        }
        if kind.name == COMPATIBILITY.name {
            Box::pin(self.check_compatibility(bucket, document)).await?;
        }
        self.store_configuration(bucket, kind, document).await
    }

    /// Like [`Self::set_configuration`], but accepts the mistakes that an earlier release has stored, as a restore must.
    pub(crate) async fn store_configuration(
        &self,
        bucket: &Bucket,
        kind: &ConfigurationKind,
        document: Option<&str>,
    ) -> BackendResult<()> {
        let used_feature = document.zip(BucketFeature::of(kind));
        if let Some((document, feature)) = used_feature {
            self.prepare_for(kind.parse(document)?).await?;
            self.client
                .change_bucket(bucket, |row| row.access.features |= feature as u8)
                .await?;
        }
        if let Some(hook) = document.and_then(|_| self.hooks.before_configuration(self, kind)) {
            hook.await?;
        }
        let replaces_rules = kind.name == LIFECYCLE.name && self.configuration_document(bucket, kind).await?.is_some();
        let name = bucket_setting_name(bucket.settings.id, kind.name);
        let set = self.client.change_setting(&name, |_| document.map(Arc::from));
        if used_feature.is_some() {
            // Every server must also see the bucket's flag for this feature. Both registry writes may wait for leases
            // to expire, so they run concurrently.
            let confirm = Box::pin(self.client.change_bucket_access(bucket, |_| {}));
            let (set, confirmed) = tokio::join!(set, confirm);
            set.and(confirmed)?;
        } else {
            set.await?;
        }
        if replaces_rules {
            tokio::time::sleep(EXPIRY_STEP_MAX).await;
        }
        Ok(())
    }

    /// Refuses a default encryption whose named key does not exist. `PutBucketEncryption` skips this, as in AWS.
    pub async fn check_named_key(&self, kind: &ConfigurationKind, document: &str) -> BackendResult<()> {
        if let Some(BucketEncryption {
            by_default: Some(Encryption::NamedKey { id, .. }),
            ..
        }) = kind.parse(document)?.downcast_ref()
        {
            self.keyring.salt(id).await?;
        }
        Ok(())
    }

    /// Protects a named key from deletion while the bucket exists. Must succeed before a version under it is locked.
    pub(crate) async fn note_locked_key(&self, bucket: &Bucket, key_id: &str) -> BackendResult<()> {
        // The box keeps this rarely used future from enlarging the future of every put.
        Box::pin(self.keyring.pin(key_id, bucket.settings.id)).await
    }

    /// Creates what later writes under this configuration will need.
    async fn prepare_for(&self, parsed: AnyConfiguration) -> BackendResult<()> {
        if parsed.is::<BucketEncryption>() {
            // Create the first cluster key now, because that needs a majority, which a later put may not have.
            self.keyring.newest().await?;
        }
        Ok(())
    }

    /// The bucket's parsed configuration of this kind, if it has one. No rights are checked.
    pub async fn rules_of<T: BucketConfiguration>(&self, bucket: &Bucket) -> BackendResult<Option<Arc<T>>> {
        if BucketFeature::of(T::KIND).is_some_and(|feature| !feature.is_in(bucket)) {
            return Ok(None);
        }
        // The box keeps this rarely used future from enlarging the future of every request.
        let document = Box::pin(self.configuration_document(bucket, T::KIND)).await?;
        document.map(|document| self.parsed(document)).transpose()
    }

    pub fn parsed<T: BucketConfiguration>(&self, document: Arc<str>) -> BackendResult<Arc<T>> {
        Ok(self.configurations.get(document).ok_or(ReadFault::Damaged)?)
    }

    /// Like [`Self::rules_of`], by the name of a bucket. No policy is checked, so a missing bucket looks like one
    /// without the configuration.
    pub async fn configuration<T: BucketConfiguration>(&self, bucket: &str) -> BackendResult<Option<Arc<T>>> {
        if check_bucket_name(bucket).is_ok()
            && let Some(bucket) = self.client.bucket_for_stranger(bucket).await?
        {
            return self.rules_of(&bucket).await;
        }
        Ok(None)
    }
}
