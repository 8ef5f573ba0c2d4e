//! The metrics that name buckets: this server's requests for each, and the size of each in the whole cluster.

use holdfast_objects::backend::Backend;
use holdfast_objects::buckets::counts::count_buckets;
use holdfast_objects::server::load::{RequestKind, RequestOutcome};

use super::COUNTED_WITHIN;
use super::page::MetricsPage;

/// The prefix of every metric family that names buckets.
pub(super) const FAMILY_PREFIX: &str = "holdfast_bucket_";

pub(super) fn write_requests(page: &mut MetricsPage, backend: &Backend) {
    let buckets = backend.load.by_bucket();
    let mut requests = Vec::new();
    for (bucket, counters) in &buckets {
        for (kind, counts) in RequestKind::NAMES.into_iter().zip(counters.requests) {
            // A request kind in use shows all outcomes, because Prometheus misses a new series' first increase.
            if counts != [0; 3] {
                let outcomes = RequestOutcome::NAMES.into_iter().zip(counts);
                requests.extend(outcomes.map(|(outcome, count)| ([bucket.as_str(), kind, outcome], count)));
            }
        }
    }
    page.with_labels(
        "holdfast_bucket_requests_total",
        "Requests that name the bucket.",
        ["bucket", "kind", "outcome"],
        requests,
    );
    page.labelled(
        "holdfast_bucket_received_bytes_total",
        "Bytes in the bodies of the bucket's requests.",
        "bucket",
        buckets
            .iter()
            .map(|(name, counters)| (name.as_str(), counters.bytes_in)),
    );
    page.labelled(
        "holdfast_bucket_sent_bytes_total",
        "Bytes in the bodies of the bucket's responses.",
        "bucket",
        buckets
            .iter()
            .map(|(name, counters)| (name.as_str(), counters.bytes_out)),
    );
}

pub(super) async fn write_sizes(page: &mut MetricsPage, backend: &Backend) {
    // The buckets come from this node's registry: a scrape must not wait for a majority. We evaluate no policy, or a
    // team could hide its bucket from monitoring.
    let buckets = Vec::from_iter(backend.cached_registry().buckets().cloned());
    let counts = count_buckets(backend, &buckets, COUNTED_WITHIN).await.counted;
    let objects = counts.iter().map(|(name, count)| (name.as_str(), count.objects));
    page.labelled("holdfast_bucket_objects", "Objects in the bucket.", "bucket", objects);
    page.labelled(
        "holdfast_bucket_bytes",
        "Size of the bucket's objects and their siblings. Replicas are not counted.",
        "bucket",
        counts.iter().map(|(name, count)| (name.as_str(), count.bytes)),
    );
}
