//! The number of orphans on this node (rule B5).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_core::types::ids::BucketId;
use holdfast_core::wire::request::{ObjectCount, ReadFault};
use holdfast_objects::backend::Backend;

use super::page::MetricsPage;
use crate::disk_reading::{DiskReading, READ_WITHIN};

/// How long a count of orphans is cached. It reads a row for each index shard, and anybody may scrape at any rate.
const COUNTED_EVERY: Duration = Duration::from_secs(10);
/// How long an operator waits for a count of orphans: as long as for any other read.
const COUNTED_WITHIN: Duration = Duration::from_secs(20);

type OrphansByBucket = BTreeMap<BucketId, ObjectCount>;

/// The last count of orphans, which is `None` if the disk could not be read.
#[derive(Default)]
pub struct OrphanGauge(DiskReading<Option<OrphansByBucket>>);

impl OrphanGauge {
    /// Counts the orphans now.
    pub async fn count(&self, backend: &Arc<Backend>) -> Result<OrphansByBucket, ReadFault> {
        let counted = self.0.fresh(Duration::ZERO, COUNTED_WITHIN, counter(backend)).await;
        counted.ok_or(ReadFault::Overloaded)?.ok_or(ReadFault::Damaged)
    }

    /// Writes the metric of orphans. While the disk is slow it repeats the last count, so that an alert does not end.
    pub(super) async fn write(&self, page: &mut MetricsPage, backend: &Arc<Backend>) {
        self.0.fresh(COUNTED_EVERY, READ_WITHIN, counter(backend)).await;
        if let Some((_, Some(orphans))) = self.0.latest() {
            page.single(
                "holdfast_orphans",
                "Objects on this node whose bucket is deleted.",
                orphans.values().map(|count| count.objects).sum::<u64>(),
            );
        }
    }
}

fn counter(backend: &Arc<Backend>) -> impl FnOnce() -> Option<OrphansByBucket> + use<> {
    let backend = Arc::clone(backend);
    move || backend.server.node()?.orphans()
}
