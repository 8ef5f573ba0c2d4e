//! Caches the parsed configurations of buckets.

use std::collections::HashMap;
use std::sync::Arc;

use holdfast_s3::configuration::{AnyConfiguration, BucketConfiguration};
use parking_lot::RwLock;

/// The cache is cleared when it reaches this many entries, which bounds its memory.
const CONFIGURATIONS_KEPT_MAX: usize = 1_024;

/// Caches parsed bucket configurations. It is keyed by the document's text, so no entry can be stale.
#[derive(Default)]
pub(crate) struct ConfigurationCache(RwLock<HashMap<Arc<str>, AnyConfiguration>>);

impl ConfigurationCache {
    /// Returns the parsed configuration. `None` if a newer release has stored a document that this one cannot parse.
    pub(crate) fn get<T: BucketConfiguration>(&self, document: Arc<str>) -> Option<Arc<T>> {
        if let Some(parsed) = self.0.read().get(&document) {
            return Arc::clone(parsed).downcast().ok();
        }
        let parsed = T::KIND.parse(&document).ok()?;
        let mut kept = self.0.write();
        if kept.len() >= CONFIGURATIONS_KEPT_MAX {
            kept.clear();
        }
        kept.insert(document, Arc::clone(&parsed));
        parsed.downcast().ok()
    }
}
