//! Limits the part of a quota that strangers can fill through a server access log, by the requests that they send.
//!
//! **Invariant**: their lines never take the last tenth of a quota. If the quota also covers the logged bucket, they
//! are written only while the log's bucket holds less than a tenth of it.

use holdfast_core::types::ids::BucketId;
use holdfast_s3::configuration::quota::{Quota, Usage};

use super::WriteQuotas;
use super::meters::QuotaScope;
use super::usage::LockedMeter;
use crate::error::BackendResult;
use crate::features::FeatureState;

impl WriteQuotas<'_> {
    /// Whether the quotas leave room for a log object that includes strangers' requests to the bucket `logged`.
    pub(crate) async fn have_room_for_strangers(self, logged: BucketId, bytes: u64) -> BackendResult<bool> {
        let (backend, bucket) = (self.0.backend, self.0.bucket);
        for limit in self.quotas().await? {
            let meter = FeatureState::of(backend).usage_meters.meters.of(limit.scope.clone());
            let meter = LockedMeter::lock(backend, bucket, &limit.scope, &meter, |_| false).await;
            let fits = |used: Usage, tenths| is_within(used.plus(Usage { bytes, objects: 1 }), limit.quota, tenths);
            let is_only_for_logs = matches!(limit.scope, QuotaScope::Bucket(id) if id != logged);
            if !fits(meter.used().total(), 9) || !(is_only_for_logs || fits(meter.used_by_bucket(), 1)) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn is_within(used: Usage, quota: Quota, tenths: u64) -> bool {
    let fits = |used, limit: Option<u64>| limit.is_none_or(|limit| used <= limit.saturating_mul(tenths) / 10);
    fits(used.bytes, quota.bytes) && fits(used.objects, quota.objects)
}
