//! Searches the whole view of a key for objects that were overwritten while versioning was suspended (rule I9).
//!
//! The request that enables versioning searches only the first pages, because its client waits.
//!
//! **Weak**: the key works until the search has found such an object. A node that restarts searches again.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_core::types::bucket::AccessKey;
use holdfast_node::clock::{shown_date_ms, unix_ms, unix_s};
use holdfast_s3::policy::past_view::PastView;
use tokio::sync::watch;
use tracing::debug;

use super::SETTLING_TIMES_PER_DAY;
use super::expiry::{keys_with_views, next_search};
use crate::access::past_views::{expire_view, may_be_overwritten};
use crate::backend::Backend;
use crate::error::BackendResult;
use crate::jobs::is_mine;

/// The ids of the keys whose views were found intact, each with its bucket's `changed_in` of that time.
type IntactViews = BTreeSet<(String, u64)>;

pub(in crate::features) async fn watch_overwrites(backend: Arc<Backend>, mut changes: watch::Receiver<()>) {
    let mut intact = IntactViews::new();
    loop {
        let keys = keys_with_views(&backend);
        intact.retain(|(id, _)| keys.iter().any(|(key, _)| key.id == *id));
        for (key, view) in &keys {
            if key.expires_s.is_none_or(|expires_s| expires_s > unix_s())
                && is_mine(&backend, &key.id)
                && let Err(error) = search(&backend, key, view, &mut intact).await
            {
                debug!(key = key.id, %error, "the view of a key that sees the past will be searched again");
            }
        }
        if !next_search(&mut changes, !keys.is_empty()).await {
            return;
        }
    }
}

async fn search(backend: &Backend, key: &AccessKey, view: &PastView, intact: &mut IntactViews) -> BackendResult<()> {
    let bucket = backend.client.bucket(&view.bucket).await?;
    let Some(bucket) = bucket.filter(|bucket| bucket.settings.versioning.is_enabled()) else {
        return Ok(());
    };
    let searched = (key.id.clone(), bucket.versions.changed_in);
    if intact.contains(&searched) {
        return Ok(());
    }
    // A key is only created while versioning is enabled, so a later time shows a suspension in its life.
    let enabled_ms = backend.client.versioned_since_ms(&bucket.name).await?;
    if let Some(enabled_ms) = enabled_ms.filter(|enabled_ms| *enabled_ms > key.created_ms) {
        // Writes from the time of the suspension may arrive late, so an early search is repeated.
        let is_settled = shown_date_ms(enabled_ms) + backend.lifecycle_day_ms / SETTLING_TIMES_PER_DAY <= unix_ms();
        if may_be_overwritten(backend, &bucket, view, usize::MAX).await? {
            return expire_view(backend, key, unix_s()).await;
        }
        if !is_settled {
            return Ok(());
        }
    }
    intact.insert(searched);
    Ok(())
}
