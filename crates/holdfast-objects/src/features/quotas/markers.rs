//! Bounds the delete markers under a quota. They have no size and are no objects, but each takes a row on every home.
//!
//! Nodes keep no count of markers, so a server lists them. It does so only after it has admitted a quarter of the
//! allowance, which ordinary use of a large quota never reaches, and each deletion lists only a few pages.
//!
//! **Invariant**: only a completed count refuses a deletion, and only that of a missing key. Deleting an object, a
//! version or a marker is never refused.
//!
//! **Weak**: each server can exceed the bound by that quarter, and again after each restart. A bucket that cannot be
//! listed is left out of the count. With suspended versioning, putting and deleting new keys adds markers without bound.

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_core::wire::request::WantedBodies;
use holdfast_s3::configuration::quota::Quota;
use holdfast_s3::error::ErrorCode::QuotaExceeded;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;

use super::meters::{MarkerCount, MarkerScan, QuotaScope, UsageMeter};
use super::users::buckets_of;
use super::{ScopedQuota, WriteQuotas};
use crate::error::BackendResult;
use crate::features::FeatureState;
use crate::storage::listing::{VersionPosition, VersionQuery, page_of_versions};

/// The fewest delete markers that any quota allows: enough for one full `DeleteObjects`.
const ALLOWANCE_MIN: u64 = 1_000;
/// A byte quota allows one delete marker per this many bytes, which is the length of the longest key.
const MARKER_BYTES: u64 = 1_024;
/// A server recounts delete markers after admitting the quota's marker allowance divided by this number.
const COUNTS_PER_ALLOWANCE: u64 = 4;
/// The most pages that one deletion lists to count delete markers, which limits its delay.
const PAGES_PER_DELETION: usize = 8;
/// While a quota refuses deletions, delete markers are recounted after this pause, to notice removed ones.
const RECOUNT_AFTER: Duration = Duration::from_secs(1);

/// How many markers a quota allows beyond one for each version.
fn allowance(quota: Quota) -> u64 {
    let by_bytes = quota.bytes.unwrap_or(0) / MARKER_BYTES;
    by_bytes.max(quota.objects.unwrap_or(0)).max(ALLOWANCE_MIN)
}

fn markers_max(quota: Quota, counted: MarkerCount) -> u64 {
    allowance(quota).saturating_add(counted.versions)
}

impl WriteQuotas<'_> {
    /// Counts a delete marker that is about to be written, or refuses it.
    pub(super) async fn take_marker(self) -> BackendResult<()> {
        for limit in self.quotas().await? {
            self.fit_marker(&limit).await?;
        }
        Ok(())
    }

    async fn fit_marker(self, limit: &ScopedQuota) -> BackendResult<()> {
        let meter = FeatureState::of(self.0.backend)
            .usage_meters
            .meters
            .of(limit.scope.clone());
        self.count_markers(limit, &meter).await;
        let counted = meter.markers.lock().counted;
        let (markers, most) = (counted.markers, markers_max(limit.quota, counted));
        if markers >= most && !self.may_have_object().await? {
            limit.count_refusal();
            let message = format!(
                "{} quota allows {most} delete markers, and there are {markers}. Remove markers by their version ids \
                 or by a lifecycle rule with ExpiredObjectDeleteMarker, or ask the operator for a higher quota.",
                limit.whose()
            );
            return Err(QuotaExceeded.because(message).into());
        }
        meter.markers.lock().admitted += 1;
        Ok(())
    }

    async fn may_have_object(self) -> BackendResult<bool> {
        // During an import, the object may exist only at the source.
        if self.0.bucket.settings.is_importing() {
            return Ok(true);
        }
        let current = self.0.at(None).read(None, WantedBodies::None).await?;
        Ok(current.record.visible().is_some())
    }

    /// Continues counting the delete markers under a quota, or starts if due. Concurrent deletions use the last count.
    async fn count_markers(self, limit: &ScopedQuota, meter: &UsageMeter) {
        let Ok(mut running) = meter.marker_scan.try_lock() else {
            return;
        };
        let last = *meter.markers.lock();
        let is_full = last.counted.markers >= markers_max(limit.quota, last.counted);
        let is_due = last.admitted >= allowance(limit.quota) / COUNTS_PER_ALLOWANCE
            || (is_full && last.counted_at.is_some_and(|at| at.elapsed() >= RECOUNT_AFTER));
        if running.is_none() && is_due {
            *running = Some(self.begin_scan(&limit.scope).await);
            meter.markers.lock().admitted = 0;
        }
        let Some(scan) = running.as_mut() else { return };
        self.continue_scan(scan).await;
        if let Some(scan) = running.take_if(|scan| scan.buckets.is_empty()) {
            let mut markers = meter.markers.lock();
            (markers.counted, markers.counted_at) = (scan.found, Some(Instant::now()));
        }
    }

    async fn begin_scan(self, scope: &QuotaScope) -> MarkerScan {
        let mut buckets = match scope {
            QuotaScope::Bucket(_) => Vec::new(),
            QuotaScope::User(user) => buckets_of(self.0.backend, user).await.unwrap_or_default(),
        };
        buckets.retain(|other| other.settings.versioning.has_versions() && other.name != self.0.bucket.name);
        buckets.push(Arc::new(self.0.bucket.clone()));
        MarkerScan {
            buckets,
            after: VersionPosition::default(),
            found: MarkerCount::default(),
        }
    }

    async fn continue_scan(self, scan: &mut MarkerScan) {
        for _ in 0..PAGES_PER_DELETION {
            let Some(bucket) = scan.buckets.last() else { return };
            let query = VersionQuery {
                prefix: "",
                delimiter: "",
                after: scan.after.clone(),
                count_max: PAGE_ENTRIES_MAX,
            };
            let listed = page_of_versions(&self.0.backend.client, bucket, query).await;
            let (has_failed, page) = (listed.is_err(), listed.unwrap_or_default());
            for version in page.versions() {
                scan.found.markers += u64::from(version.is_marker);
                scan.found.versions += u64::from(!version.is_marker);
            }
            scan.buckets.pop_if(|_| page.next.is_none());
            scan.after = page.next.unwrap_or_default();
            // Stops counting at a failed listing, so that one deletion does not wait for several timeouts.
            if has_failed {
                return;
            }
        }
    }
}
