//! Finds the stored policies that cannot do what they say, so that the status can name them (rule I8).
//!
//! Most would be refused as new ones, and come from earlier releases and from backups. Each node searches its own copy
//! of the registry after every change of it, and parses only the texts that are new.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_core::registry::Registry;
use holdfast_s3::policy::dialect::translate_stored;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use crate::access::identity::{GROUP_PREFIX, POLICY_PREFIX, Row, StoredGroup, StoredPolicy, StoredUser, USER_PREFIX};
use crate::access::sts::roles::{self, StoredRole};
use crate::backend::Backend;

/// The condition raised for unenforceable policies. Its count is the number of holders, and its detail names them.
pub const POLICY_UNENFORCED: &str = "policy_unenforced";

/// The least time between two searches for unenforceable policies, because a search visits every key and user.
const SEARCH_EVERY: Duration = Duration::from_secs(2);

/// Takes the name and the text of a stored row, and says whether a policy in it cannot be enforced.
type FlawCheck = fn(&str, &str) -> bool;

/// A text of the registry that holds policies.
struct StoredText<'a> {
    kind: &'static str,
    name: &'a str,
    text: &'a Arc<str>,
    has_flaws: FlawCheck,
}

pub(super) async fn watch_policies(backend: Arc<Backend>, mut changes: watch::Receiver<()>) {
    // Caches the verdicts by the memory address of each text, which the `Arc` keeps from being reused.
    let mut verdicts: HashMap<usize, (Arc<str>, bool)> = HashMap::new();
    loop {
        let (registry, known) = (backend.client.registry(), std::mem::take(&mut verdicts));
        let mut holders = Vec::new();
        for stored in stored_texts(&registry) {
            let address = Arc::as_ptr(stored.text).addr();
            let has_flaws = if let Some((_, has_flaws)) = known.get(&address) {
                *has_flaws
            } else {
                // Yields, because thousands of policies take seconds to parse, and requests share this thread.
                tokio::task::yield_now().await;
                (stored.has_flaws)(stored.name, stored.text)
            };
            verdicts.insert(address, (Arc::clone(stored.text), has_flaws));
            holders.extend(has_flaws.then(|| format!("the {} {}", stored.kind, stored.name)));
        }
        drop((registry, known));
        holders.dedup();
        if holders.is_empty() {
            backend.conditions.clear(POLICY_UNENFORCED);
        } else {
            (backend.conditions).raise(POLICY_UNENFORCED, holders.len() as u64, holders.join(", "));
        }
        tokio::time::sleep(SEARCH_EVERY).await;
        if changes.changed().await.is_err() {
            return;
        }
    }
}

fn stored_texts(registry: &Registry) -> Vec<StoredText<'_>> {
    let mut texts = Vec::new();
    let mut add = |kind, name, text, has_flaws| {
        texts.push(StoredText {
            kind,
            name,
            text,
            has_flaws,
        });
    };
    let settings: [(_, _, FlawCheck); 4] = [
        ("policy", POLICY_PREFIX, |_, text| {
            let translation = live::<StoredPolicy>(text).and_then(|row| translate_stored(&row.text, row.dialect).ok());
            translation.is_some_and(|translation| translation.policy.has_flaws())
        }),
        ("group", GROUP_PREFIX, |_, text| {
            live::<StoredGroup>(text).is_some_and(|row| row.grants.inline.values().any(|text| is_flawed(text)))
        }),
        ("user", USER_PREFIX, |_, text| {
            live::<StoredUser>(text)
                .is_some_and(|row| (row.grants.inline.values().chain(&row.boundary)).any(|text| is_flawed(text)))
        }),
        ("role", roles::PREFIX, |_, text| {
            live::<StoredRole>(text).is_some_and(|row| is_flawed(&row.policy))
        }),
    ];
    for (kind, prefix, has_flaws) in settings {
        for (name, text) in registry.settings(prefix) {
            add(kind, name.strip_prefix(prefix).unwrap_or(name), text, has_flaws);
        }
    }
    for bucket in registry.buckets() {
        if let Some(text) = &bucket.access.policy {
            add("bucket", &bucket.name, text, |name, text| {
                AccessPolicy::stored(text, PolicyHolder::Bucket(name)).is_ok_and(|policy| policy.has_flaws())
            });
        }
    }
    for key in registry.access_keys() {
        for text in key.policy.iter().chain(&key.boundary) {
            add("key", &key.id, text, |_, text| is_flawed(text));
        }
    }
    texts
}

fn live<T: DeserializeOwned>(text: &str) -> Option<T> {
    Row::decode(Some(text)).ok()?.live()
}

/// Whether a policy has unenforceable parts. An unparsable policy does not count, since it refuses every request.
fn is_flawed(policy: &str) -> bool {
    AccessPolicy::stored(policy, PolicyHolder::AccessKey).is_ok_and(|policy| policy.has_flaws())
}
