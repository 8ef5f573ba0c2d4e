//! Holds writes to the quota of their bucket.
//!
//! Each server measures the bucket while it is written to, and adds what it has let in since. So
//! writes need no common counter, and a quota can be passed by what other servers have let in
//! since this one's measurement, and by writes that were under way during it.
//!
//! **Weak**: while the bucket cannot be counted, a server goes by its last count, or by zero.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures_util::TryStreamExt;
use holdfast_core::bucket::Bucket;
use holdfast_core::ids::BucketId;
use holdfast_core::request::WantedBodies;
use holdfast_s3::quota::{Quota, Usage};
use tokio::time::timeout;

use super::{Backend, BackendResult, ObjectRef};

const MEASURED_EVERY: Duration = Duration::from_secs(1);
/// For the objects, and as long again for the parts of open uploads.
const COUNTED_WITHIN: Duration = Duration::from_secs(1);
/// A measurement is followed by so many times its duration without one.
const REST_FACTOR: u32 = 5;
/// Beyond this number, all buckets are measured again.
const METERS_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct UsageMeters(Mutex<HashMap<BucketId, Arc<tokio::sync::Mutex<UsageMeter>>>>);

#[derive(Default)]
struct UsageMeter {
    used: Usage,
    /// When the last measurement ended, and how long it took.
    measured: Option<(Instant, Duration)>,
    /// `used` includes writes that may have replaced objects, or failed.
    is_estimate: bool,
}

/// What a write asks of the quota.
#[derive(Clone, Copy)]
pub(super) enum QuotaDemand {
    Object(u64),
    Part(u64),
    /// The bytes were counted with the parts.
    Completion,
}

impl UsageMeters {
    fn of(&self, bucket: BucketId) -> Arc<tokio::sync::Mutex<UsageMeter>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= METERS_MAX {
            all.clear();
        }
        all.entry(bucket).or_default().clone()
    }
}

impl UsageMeter {
    fn is_older_than(&self, age: Duration) -> bool {
        self.measured
            .is_none_or(|(at, took)| at.elapsed() >= age.max(took * REST_FACTOR))
    }

    async fn measure(&mut self, backend: &Backend, bucket: &Bucket) {
        let (begun, mut part_bytes) = (Instant::now(), 0);
        let add_parts = async {
            let mut uploads = backend.open_uploads(bucket);
            while let Ok(Some(upload)) = uploads.try_next().await {
                if let Ok((_, parts)) = backend.object(bucket, &upload.key).read_upload(upload.id).await {
                    part_bytes += parts.iter().map(|part| part.size).sum::<u64>();
                }
            }
        };
        let _ = timeout(COUNTED_WITHIN, add_parts).await;
        if let Ok(Ok(count)) = timeout(COUNTED_WITHIN, backend.client.count(bucket.settings)).await {
            self.used = Usage {
                bytes: count.bytes + part_bytes,
                objects: count.objects,
            };
        }
        (self.measured, self.is_estimate) = (Some((Instant::now(), begun.elapsed())), false);
    }
}

impl ObjectRef<'_> {
    /// Refuses a write that will not fit, before its body is sent.
    pub(super) async fn check_quota(self, demand: QuotaDemand) -> BackendResult<()> {
        self.ask_quota(demand, false).await
    }

    /// Counts a write that is about to be committed, or refuses it.
    pub(super) async fn take_quota(self, demand: QuotaDemand) -> BackendResult<()> {
        self.ask_quota(demand, true).await
    }

    async fn ask_quota(self, demand: QuotaDemand, is_taken: bool) -> BackendResult<()> {
        match self.backend.rules_of::<Quota>(self.bucket).await? {
            Some(quota) => Box::pin(self.fit(&quota, demand, is_taken)).await,
            None => Ok(()),
        }
    }

    async fn fit(self, quota: &Quota, demand: QuotaDemand, is_taken: bool) -> BackendResult<()> {
        let mut added = match demand {
            QuotaDemand::Object(bytes) => Usage { bytes, objects: 1 },
            QuotaDemand::Part(bytes) => Usage { bytes, objects: 0 },
            QuotaDemand::Completion => Usage { bytes: 0, objects: 1 },
        };
        let meter = self.backend.usage_meters.of(self.bucket.settings.id);
        let mut meter = meter.lock().await;
        let is_doubtful = meter.is_estimate || meter.is_older_than(Duration::ZERO);
        if meter.is_older_than(MEASURED_EVERY) || is_doubtful && quota.check(meter.used, added).is_err() {
            meter.measure(self.backend, self.bucket).await;
        }
        if added.objects > 0
            && quota.check(meter.used, added).is_err()
            && let Some(replaced) = self.unjudged_record(None, WantedBodies::None).await?.record.visible()
        {
            added = Usage {
                bytes: added.bytes.saturating_sub(replaced.content.size),
                objects: 0,
            };
        }
        quota.check(meter.used, added)?;
        if is_taken {
            meter.used.bytes += added.bytes;
            meter.used.objects += added.objects;
            meter.is_estimate |= added != Usage::default();
        }
        Ok(())
    }
}
