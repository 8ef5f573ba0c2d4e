//! Guards the buckets in which S3 reads the key `/a` as `a`, by their own configuration or by the cluster's default.
//!
//! **Invariant**: such a bucket has no key that begins with a slash. An S3 client that listed `/a` and deleted it would
//! destroy `a`.
//!
//! **Weak**: a write that is under way while the setting is turned on can still create such a key. REST can delete it.

use holdfast_core::types::bucket::Bucket;
use holdfast_s3::configuration::compatibility::{BucketCompatibility, COMPATIBILITY};
use holdfast_s3::error::ErrorCode::{InvalidArgument, InvalidBucketState};
use tracing::info;

use crate::backend::Backend;
use crate::error::BackendResult;
use crate::storage::listing::{SINGLE_KEY_ENTRIES, VersionPosition, VersionQuery, page_of_versions};

const KEEPS_SLASHES: &str = "<Compatibility><DropLeadingSlashes>false</DropLeadingSlashes></Compatibility>";

impl Backend {
    /// Whether a bucket with this compatibility configuration drops leading slashes.
    pub async fn drops_leading_slashes(&self, own: Option<&BucketCompatibility>) -> BackendResult<bool> {
        match own.and_then(|own| own.drops_leading_slashes) {
            Some(drops) => Ok(drops),
            None => Ok(self.cluster_defaults().await?.drop_leading_slashes),
        }
    }

    /// Refuses to create a key that S3 could not address. REST and gRPC take keys as they are written.
    pub(crate) async fn require_addressable(&self, bucket: &Bucket, key: &str) -> BackendResult<()> {
        if !key.starts_with('/') {
            return Ok(());
        }
        let own = Box::pin(self.rules_of::<BucketCompatibility>(bucket)).await?;
        if self.drops_leading_slashes(own.as_deref()).await? {
            let message = format!(
                "No key of this bucket can begin with a slash, because S3 drops leading slashes here. Write the key \
                 without them, or run `holdfast bucket set {} --drop-leading-slashes off`.",
                bucket.name
            );
            return Err(InvalidArgument.because(message).into());
        }
        Ok(())
    }

    /// Exempts a bucket from the default of dropping leading slashes, so it can receive keys that begin with one.
    pub(crate) async fn keep_leading_slashes(&self, bucket: &Bucket) -> BackendResult<()> {
        if self.follows_default(bucket).await? && self.cluster_defaults().await?.drop_leading_slashes {
            self.store_configuration(bucket, COMPATIBILITY, Some(KEEPS_SLASHES))
                .await?;
            info!(
                bucket = bucket.name,
                "this bucket keeps leading slashes now, because it receives keys that have one"
            );
        }
        Ok(())
    }

    /// Refuses a new compatibility configuration, or its removal, if that would hide stored keys.
    pub(super) async fn check_compatibility(&self, bucket: &Bucket, document: Option<&str>) -> BackendResult<()> {
        let parsed = document.map(|document| COMPATIBILITY.parse(document)).transpose()?;
        let own = parsed
            .as_ref()
            .and_then(|own| own.downcast_ref::<BucketCompatibility>());
        if !self.drops_leading_slashes(own).await? {
            return Ok(());
        }
        if self.has_keys_with_slashes(bucket).await? {
            let message = "The bucket has keys that begin with a slash, and S3 could no longer address them. First \
                           move them, and remove their versions.";
            return Err(InvalidBucketState.because(message).into());
        }
        Ok(())
    }

    /// Refuses the cluster's default of dropping leading slashes if it would hide keys of this bucket.
    pub(crate) async fn require_no_hidden_keys(&self, bucket: &Bucket) -> BackendResult<()> {
        if self.follows_default(bucket).await? && self.has_keys_with_slashes(bucket).await? {
            let message = format!(
                "The bucket {0} has keys that begin with a slash, and S3 could no longer address them. First move \
                 them and remove their versions, or run `holdfast bucket set {0} --drop-leading-slashes off`.",
                bucket.name
            );
            return Err(InvalidBucketState.because(message).into());
        }
        Ok(())
    }

    async fn follows_default(&self, bucket: &Bucket) -> BackendResult<bool> {
        let own = self.rules_of::<BucketCompatibility>(bucket).await?;
        Ok(own.is_none_or(|own| own.drops_leading_slashes.is_none()))
    }

    async fn has_keys_with_slashes(&self, bucket: &Bucket) -> BackendResult<bool> {
        let mut next = Some(VersionPosition {
            key: String::new(),
            below: None,
        });
        while let Some(after) = next {
            let query = VersionQuery {
                prefix: "/",
                delimiter: "",
                after,
                count_max: SINGLE_KEY_ENTRIES,
            };
            let page = page_of_versions(&self.client, bucket, query).await?;
            if page.encoded().next().is_some() {
                return Ok(true);
            }
            next = page.next;
        }
        Ok(false)
    }
}
