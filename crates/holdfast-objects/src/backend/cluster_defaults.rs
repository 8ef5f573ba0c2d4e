//! The defaults by which an operator makes all buckets of a cluster more lenient than AWS's. `buckets/defaults.rs`
//! changes them.
//!
//! **Invariant**: a request reads them only if its answer depends on them, so a plain get or put pays nothing. They are
//! one setting, which nodes and gateways have in memory under the registry's lease.

use std::sync::Arc;

use holdfast_core::wire::request::ReadFault;
use holdfast_s3::configuration::cors::CorsRules;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

use super::Backend;
use crate::error::BackendResult;

pub(crate) const DEFAULTS_SETTING: &str = "buckets/defaults";

/// The cluster-wide defaults for all buckets. All are off in a cluster that has never set them.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterDefaults {
    /// The origins that buckets without CORS rules allow. A server's own `cors_origins` replace them on that server.
    pub cors_origins: Vec<String>,
    /// While a bucket has ACLs turned off, a write that asks for an ACL succeeds, and the ACL is ignored.
    pub ignore_acl_headers: bool,
    /// S3 reads the key `/a` as `a`, unless the bucket's compatibility configuration says otherwise.
    pub drop_leading_slashes: bool,
    /// An operator's change of a bucket policy also turns the bucket's unsigned writes on or off.
    pub unsigned_writes_follow_policy: bool,
    /// A notification rule that names read events among others is stored without the read events, and not refused.
    pub ignore_read_events: bool,
    /// Whether the S3 port serves MinIO's admin API and AWS's IAM API. Opt-in: firewalls assume it manages nothing.
    pub admin_apis: bool,
}

impl ClusterDefaults {
    pub(crate) fn decode(stored: Option<&Arc<str>>) -> BackendResult<Self> {
        match stored {
            Some(text) => Ok(serde_json::from_str(text).map_err(|_| ReadFault::Damaged)?),
            None => Ok(Self::default()),
        }
    }

    /// Encodes the defaults. `None` if all are off, so that backups by older releases meet no unknown setting.
    pub(crate) fn encode(&self) -> Option<Arc<str>> {
        (*self != Self::default()).then(|| serde_json::json!(self).to_string().into())
    }
}

/// Caches the parsed cluster defaults, so that a request neither parses them nor builds CORS rules.
#[derive(Default)]
pub(super) struct DefaultsCache(RwLock<Option<ParsedDefaults>>);

#[derive(Clone)]
struct ParsedDefaults {
    text: Option<Arc<str>>,
    defaults: Arc<ClusterDefaults>,
    cors: Arc<CorsRules>,
}

impl DefaultsCache {
    fn get(&self, text: Option<Arc<str>>) -> BackendResult<ParsedDefaults> {
        // Compare the setting's text and not its address, because a gateway may get a new copy each time.
        if let Some(kept) = self.0.read().as_ref().filter(|kept| kept.text == text) {
            return Ok(kept.clone());
        }
        let defaults = Arc::new(ClusterDefaults::decode(text.as_ref())?);
        let cors = Arc::new(CorsRules::for_origins(&defaults.cors_origins));
        let parsed = ParsedDefaults { text, defaults, cors };
        *self.0.write() = Some(parsed.clone());
        Ok(parsed)
    }
}

impl Backend {
    /// Returns the cluster's defaults. No rights are checked: they hold no secret, and anonymous requests need them.
    pub async fn cluster_defaults(&self) -> BackendResult<Arc<ClusterDefaults>> {
        Ok(self.parsed_defaults().await?.defaults)
    }

    /// The CORS rules that the cluster's defaults give to buckets without their own.
    pub async fn default_cors(&self) -> BackendResult<Arc<CorsRules>> {
        Ok(self.parsed_defaults().await?.cors)
    }

    async fn parsed_defaults(&self) -> BackendResult<ParsedDefaults> {
        // The box keeps this rarely used future from enlarging the future of every request.
        let stored = Box::pin(self.client.setting(DEFAULTS_SETTING)).await?;
        self.defaults.get(stored)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_fields_are_off_and_those_of_a_later_release_are_ignored() {
        let stored: Arc<str> = r#"{"drop_leading_slashes": true, "later": 1}"#.into();
        let expected = ClusterDefaults {
            drop_leading_slashes: true,
            ..ClusterDefaults::default()
        };
        assert_eq!(ClusterDefaults::decode(Some(&stored)).unwrap(), expected);
        assert_eq!(ClusterDefaults::decode(expected.encode().as_ref()).unwrap(), expected);
        assert_eq!(ClusterDefaults::default().encode(), None);
    }

    #[test]
    fn a_text_is_parsed_once_and_a_changed_one_again() {
        let cache = DefaultsCache::default();
        let read = |text: Option<&str>| cache.get(text.map(Arc::from)).unwrap().defaults;
        let on = Some(r#"{"admin_apis": true}"#);
        assert!(Arc::ptr_eq(&read(on), &read(on)) && read(on).admin_apis);
        assert!(!read(None).admin_apis && read(on).admin_apis);
    }
}
