//! Metrics of what each user stores and of its limits, so that an alert can warn before a quota is reached.

use futures_util::{FutureExt, StreamExt, stream};
use holdfast_objects::access::Caller;
use holdfast_objects::backend::Backend;
use holdfast_objects::features::quotas::users::{UserUsage, by_user, user_usage};

use super::COUNTED_WITHIN;
use super::page::MetricsPage;

/// Limits how many users a scrape measures concurrently. For each, several buckets are measured concurrently.
const USERS_AT_ONCE: usize = 4;

pub(crate) async fn write(page: &mut MetricsPage, backend: &Backend, caller: &Caller) {
    if !caller.manages_keys() {
        return;
    }
    // The names come from this node's registry: a scrape must not wait for a majority.
    let registry = backend.cached_registry();
    let mut users = by_user(registry.buckets().cloned());
    for user in registry.users_with_keys() {
        users.entry(user).or_default();
    }
    let mut measuring = Vec::with_capacity(users.len());
    for (name, buckets) in users {
        measuring.push(user_usage(backend, name, buckets).boxed());
    }
    let measured = stream::iter(measuring).buffer_unordered(USERS_AT_ONCE).boxed();
    let users: Vec<_> = measured.take_until(tokio::time::sleep(COUNTED_WITHIN)).collect().await;
    let mut each = |name, help, value: fn(&UserUsage) -> Option<u64>| {
        let samples = users
            .iter()
            .flatten()
            .filter_map(|user| Some((&*user.name, value(user)?)));
        page.labelled(name, help, "user", samples);
    };
    each(
        "holdfast_user_bytes",
        "Bytes that count against the user's quota.",
        |user| Some(user.used?.total().bytes),
    );
    each("holdfast_user_objects", "Objects in the user's buckets.", |user| {
        Some(user.used?.total().objects)
    });
    each("holdfast_user_buckets", "Buckets of the user.", |user| {
        Some(user.buckets as u64)
    });
    each("holdfast_user_quota_bytes", "The user's quota in bytes.", |user| {
        user.quota.bytes
    });
    each("holdfast_user_quota_objects", "The user's quota in objects.", |user| {
        user.quota.objects
    });
    each(
        "holdfast_user_quota_buckets",
        "Buckets that the user may have.",
        |user| Some(user.quota.buckets_max(user.buckets)),
    );
}
