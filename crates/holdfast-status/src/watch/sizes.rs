//! Samples the object sizes of the largest buckets, so that the capacity estimate knows how many bytes are erasure
//! coded.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_core::node::SizeSample;
use holdfast_core::wire::request::ObjectCount;

use super::WatchState;
use crate::layout_change::shares::BucketBytes;

/// How many of the largest buckets are sampled. Smaller ones hardly affect the room, so their mean size is used.
const SAMPLED_BUCKETS_MAX: usize = 16;
/// A bucket is sampled again once its objects or its bytes have changed by this fraction.
const RESAMPLED_AT_ONE_IN: u64 = 20;

/// The sample of object sizes of each bucket, with the bucket's count at that time.
pub(super) type SizeSamples = BTreeMap<String, (ObjectCount, SizeSample)>;

impl WatchState {
    /// Samples the object sizes of the largest buckets. Each sample is stored at once, so a timeout loses no work.
    pub(super) async fn sample_sizes(&self, counts: &[(String, ObjectCount)]) {
        let mut largest = Vec::from_iter(counts.iter().filter(|(_, count)| count.bytes > 0));
        largest.sort_by_key(|(_, count)| Reverse(count.bytes));
        largest.truncate(SAMPLED_BUCKETS_MAX);
        let is_close = |then: u64, now: u64| then.abs_diff(now) <= then / RESAMPLED_AT_ONE_IN;
        self.reports().size_samples.retain(|sampled, (then, _)| {
            (largest.iter()).any(|(name, now)| {
                name == sampled && is_close(then.objects, now.objects) && is_close(then.bytes, now.bytes)
            })
        });
        for (name, count) in largest {
            if self.reports().size_samples.contains_key(name) {
                continue;
            }
            let (backend, bucket) = (Arc::clone(&self.backend), name.clone());
            let read = move || backend.server.node()?.running()?.sample_sizes(&bucket);
            if let Ok(Some(sample)) = tokio::task::spawn_blocking(read).await {
                self.reports().size_samples.insert(name.clone(), (*count, sample));
            }
        }
    }

    pub(crate) fn with_samples(&self, counts: &[(String, ObjectCount)]) -> Vec<(String, BucketBytes)> {
        let reports = self.reports();
        let sample = |name| reports.size_samples.get(name).map(|(_, sample)| sample.clone());
        Vec::from_iter(
            counts
                .iter()
                .map(|(name, count)| (name.clone(), BucketBytes::new(*count, sample(name)))),
        )
    }
}
