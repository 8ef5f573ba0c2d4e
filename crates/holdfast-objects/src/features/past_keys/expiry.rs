//! Moves the expiry of keys that see the past forward when lifecycle rules get stricter, and tells the status of it.
//!
//! Each request checks today's rules itself. The expiry is stored as well, so that listings show it, and so that a key
//! does not return when a rule that has removed its versions is deleted. Every node does this from its own registry.

use std::sync::Arc;
use std::time::Duration;

use holdfast_core::types::bucket::{AccessKey, KeyState};
use holdfast_s3::policy::past_view::PastView;
use tokio::sync::watch;
use tracing::debug;

use crate::access::past_views::{expire_view, kept_until_ms, view_of};
use crate::backend::Backend;
use crate::error::BackendResult;

/// The condition that keys which see the past expire within a day, or have expired lately. It counts and names them.
pub const PAST_KEY_EXPIRING: &str = "past_key_expiring";

/// The least time between two searches, because a search visits every key.
const SEARCH_EVERY: Duration = Duration::from_secs(2);
/// The most time between two searches, while the cluster has keys that see the past.
const SEARCH_WITHIN: Duration = Duration::from_secs(60);
/// How long the status names an expired key. A key that a user has forgotten must not keep a warning on for ever.
const NAMED_AFTER_EXPIRY_S: u64 = 7 * 24 * 3_600;

pub(in crate::features) async fn watch_keys(backend: Arc<Backend>, mut changes: watch::Receiver<()>) {
    loop {
        let keys = keys_with_views(&backend);
        for (key, view) in &keys {
            if let Err(error) = follow_rules(&backend, key, view).await {
                debug!(key = key.id, %error, "the expiry of a key that sees the past will be checked again");
            }
        }
        report(&backend, &keys);
        if !next_search(&mut changes, !keys.is_empty()).await {
            return;
        }
    }
}

/// Waits until the keys are to be searched again. Returns `false` if the server stops.
pub(super) async fn next_search(changes: &mut watch::Receiver<()>, has_keys: bool) -> bool {
    tokio::time::sleep(SEARCH_EVERY).await;
    tokio::select! {
        changed = changes.changed() => changed.is_ok(),
        () = tokio::time::sleep(SEARCH_WITHIN), if has_keys => true,
    }
}

pub(super) fn keys_with_views(backend: &Backend) -> Vec<(AccessKey, Arc<PastView>)> {
    let registry = backend.client.registry();
    let with_view = |key: &AccessKey| view_of(key).map(|view| (key.clone(), view));
    registry.access_keys().filter_map(with_view).collect()
}

async fn follow_rules(backend: &Backend, seen: &AccessKey, view: &PastView) -> BackendResult<()> {
    let Some(bucket) = backend.client.bucket(&view.bucket).await? else {
        return Ok(());
    };
    let until_s = kept_until_ms(backend, &bucket, &view.prefix, view.at_ms)
        .await?
        .map(|ms| ms / 1_000);
    let Some(until_s) = until_s.filter(|until_s| seen.expires_s.is_none_or(|expires_s| *until_s < expires_s)) else {
        return Ok(());
    };
    expire_view(backend, seen, until_s).await
}

fn report(backend: &Backend, keys: &[(AccessKey, Arc<PastView>)]) {
    let now_s = backend.agreed_ms() / 1_000;
    let window = now_s.saturating_sub(NAMED_AFTER_EXPIRY_S)..=now_s + backend.lifecycle_day_ms / 1_000;
    let mut named = Vec::new();
    for (key, _) in keys.iter().filter(|(key, _)| key.state == KeyState::Enabled) {
        if let Some(expires_s) = key.expires_s.filter(|expires_s| window.contains(expires_s)) {
            let state = if expires_s <= now_s { " (expired)" } else { "" };
            named.push(format!("{}{state}", key.id));
        }
    }
    if named.is_empty() {
        backend.conditions.clear(PAST_KEY_EXPIRING);
    } else {
        (backend.conditions).raise(PAST_KEY_EXPIRING, named.len() as u64, named.join(", "));
    }
}
