//! Stores each configuration of a bucket, such as its CORS rules, as a setting in the registry.

use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock};

use holdfast_core::bucket::Bucket;
use holdfast_core::registry::{SETTING_BYTES_MAX, bucket_setting_name};
use holdfast_core::request::ReadFault;
use holdfast_s3::configuration::{AnyConfiguration, BucketConfiguration, ConfigurationKind};
use holdfast_s3::limits::CONFIGURATION_BYTES_MAX;
use holdfast_s3::names::check_bucket_name;

use super::{Backend, BackendResult};

const _: () = assert!(CONFIGURATION_BYTES_MAX <= SETTING_BYTES_MAX);

/// Parsed configurations that are kept. Beyond this number all are parsed again.
const CONFIGURATIONS_KEPT_MAX: usize = 1_024;

/// Parsed configurations by their document, so none can be out of date.
#[derive(Default)]
pub(super) struct ConfigurationCache(RwLock<HashMap<Arc<str>, AnyConfiguration>>);

impl ConfigurationCache {
    /// `None` if a newer release has stored what this one cannot parse.
    fn get<T: BucketConfiguration>(&self, document: Arc<str>) -> Option<Arc<T>> {
        if let Some(parsed) = self.0.read().unwrap_or_else(PoisonError::into_inner).get(&document) {
            return Arc::clone(parsed).downcast().ok();
        }
        let parsed = T::KIND.parse(&document).ok()?;
        let mut kept = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if kept.len() >= CONFIGURATIONS_KEPT_MAX {
            kept.clear();
        }
        kept.insert(document, Arc::clone(&parsed));
        parsed.downcast().ok()
    }
}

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
    pub async fn set_configuration(
        &self,
        bucket: &Bucket,
        kind: &ConfigurationKind,
        document: Option<&str>,
    ) -> BackendResult<()> {
        let name = bucket_setting_name(bucket.settings.id, kind.name);
        self.client.change_setting(&name, |_| document.map(Arc::from)).await?;
        Ok(())
    }

    /// A configuration for the server to obey. No policy is asked, so a missing bucket looks like one
    /// without the configuration.
    pub async fn configuration<T: BucketConfiguration>(&self, bucket: &str) -> BackendResult<Option<Arc<T>>> {
        if check_bucket_name(bucket).is_ok()
            && let Some(bucket) = self.client.bucket_for_stranger(bucket).await?
            && let Some(document) = self.configuration_document(&bucket, T::KIND).await?
        {
            return Ok(Some(self.configurations.get(document).ok_or(ReadFault::Damaged)?));
        }
        Ok(None)
    }
}
