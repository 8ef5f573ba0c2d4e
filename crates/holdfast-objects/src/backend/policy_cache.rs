//! Caches parsed policies, so that a request neither parses nor hashes their text.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use holdfast_core::wire::request::ReadFault;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use parking_lot::RwLock;
use tracing::warn;

use crate::error::BackendResult;

/// The cache is cleared when it reaches this many policies, which bounds its memory.
const POLICIES_KEPT_MAX: usize = 4_096;

/// A parsed policy, or `None` if this release cannot parse its text.
type Parsed = Option<Arc<AccessPolicy>>;

/// Caches parsed policies by their text alone, which suffices because no text is valid for both a key and a bucket.
#[derive(Default)]
pub(crate) struct PolicyCache(RwLock<Kept>);

#[derive(Default)]
struct Kept {
    /// Parsed policies by the address of the registry's one copy of their text. The `Weak` prevents its reuse.
    by_address: HashMap<usize, (Weak<str>, Parsed)>,
    /// Parsed policies by their text, for texts that arrive as a new copy each time: on gateways, in temporary keys.
    by_text: HashMap<Box<str>, Parsed>,
}

impl PolicyCache {
    /// Returns the parsed policy. A stored policy that cannot be parsed is from a newer release, and allows nothing.
    pub(crate) fn get(&self, text: &Arc<str>, holder: PolicyHolder<'_>) -> BackendResult<Arc<AccessPolicy>> {
        let address = Arc::as_ptr(text).addr();
        let kept = self.0.read();
        if let Some((_, parsed)) = kept.by_address.get(&address) {
            return Ok(parsed.clone().ok_or(ReadFault::Damaged)?);
        }
        let known = kept.by_text.get(&**text).cloned();
        drop(kept);
        let parsed = known.clone().unwrap_or_else(|| parse(text, holder));
        let mut kept = self.0.write();
        // Stale entries are evicted only when the table is about to grow, so that the amortized cost does not
        // depend on the number of texts.
        if kept.by_address.len() == kept.by_address.capacity() {
            kept.by_address.retain(|_, (text, _)| text.strong_count() > 0);
        }
        if kept.by_text.len().max(kept.by_address.len()) >= POLICIES_KEPT_MAX {
            *kept = Kept::default();
        }
        if known.is_none() {
            kept.by_text.insert(Box::from(&**text), parsed.clone());
        }
        kept.by_address.insert(address, (Arc::downgrade(text), parsed.clone()));
        Ok(parsed.ok_or(ReadFault::Damaged)?)
    }
}

fn parse(text: &str, holder: PolicyHolder<'_>) -> Parsed {
    let parsed = AccessPolicy::stored(text, holder).inspect_err(|error| {
        warn!(
            ?holder,
            why = error.message,
            "a stored policy cannot be read, so its requests fail here; upgrade this node, or replace the policy"
        );
    });
    parsed.ok().map(Arc::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The allocator gives the address of a freed text to the next one of that length.
    #[test]
    fn a_new_text_is_not_taken_for_a_freed_one() {
        let cache = PolicyCache::default();
        for effect in ["Allow", "Other"].repeat(100) {
            let text = format!(r#"{{"Statement": {{"Effect": "{effect}", "Action": "*", "Resource": "*"}}}}"#);
            assert_eq!(
                cache.get(&text.into(), PolicyHolder::AccessKey).is_ok(),
                effect == "Allow"
            );
        }
        assert!(cache.0.read().by_address.len() < 10);
    }
}
