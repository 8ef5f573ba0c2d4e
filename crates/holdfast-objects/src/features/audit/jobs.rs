//! The two jobs of the audit log: one sends its batches to the target, and one deletes those that have expired.
//!
//! **Invariant**: a batch leaves the queue only when the target has confirmed it, or when it expires. So the target gets
//! each batch at least once, unless it fails for as long as the cluster keeps records.
//!
//! **Weak**: a batch stays queued while a single record of it is too large for the target. Only this job's memory has
//! which records those are, so the others are repeated after a restart.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_core::registry::Registry;
use holdfast_node::clock::unix_ms;
use metrics::counter;
use parking_lot::Mutex;
use tokio::time::sleep;
use tracing::warn;

use super::batch::{BatchName, LOG_PREFIX, batch_queue};
use super::setting::{AUDIT_SETTING, AuditSetting, AuditTarget};
use super::target::{AuditReceiver, CachedSender, OversizedRecords, waiting_since_ms};
use super::{FAILURES_METRIC, audit_job, cause_of, set_audit_failure};
use crate::access::audit_record::AuditRecord;
use crate::backend::Backend;
use crate::error::{BackendResult, OperationError};
use crate::jobs::{Job, await_registry, is_mine};
use crate::storage::hidden_buckets::HiddenBucket;
use crate::storage::listing::{page_of_keys, visible_in};
use crate::storage::queue::StoredEntry;

/// The name that is hashed to assign the audit jobs to a node. It differs from every webhook's name.
const UNIT: &str = "(audit)";
/// How often the delivering node polls for new audit batches, because writers do not notify it.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// Consecutive polls of the audit queue overlap by this much, to find batches that took a while to be stored.
const OVERLAP_MS: u64 = 10_000;
/// How often the whole audit queue is scanned for batches that the polls missed. Rare, as scans read tombstones.
const SCAN_EVERY: Duration = Duration::from_secs(60);
/// The longest pause between retries of a failed audit delivery. The pause doubles up to this limit.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(8);
const BATCHES_AT_ONCE: usize = 4;
const HOURS_OF_DAY: u64 = 24;
const FAILING_PART: &str = "target";
const OVERSIZED_PART: &str = "oversized";

pub(crate) fn setting_in(registry: &Registry) -> AuditSetting {
    AuditSetting::parse(registry.setting(AUDIT_SETTING)).unwrap_or_default()
}

/// Adds an audit record about the audit log itself.
fn record(backend: &Backend, operation: &str, detail: String) {
    audit_job(backend, None, None, || AuditRecord {
        detail,
        ..AuditRecord::of_job("audit", operation)
    });
}

/// The job that delivers audit batches. A pass lasts while the log is on and the job is assigned to this node.
pub(crate) struct AuditDelivery(pub(crate) Arc<Backend>);

#[derive(Default)]
pub(crate) struct DeliveryProgress {
    /// The time before which all queued audit batches are delivered, apart from those that were stored late.
    delivered_ms: u64,
    scanned_at: Option<Instant>,
    retry_after: Option<Duration>,
    sender: CachedSender,
    /// By their keys in the queue, the batches that wait only for oversized records, and when each was last tried.
    oversized: BTreeMap<String, (Instant, OversizedRecords)>,
}

impl Job for AuditDelivery {
    const NAME: &'static str = "audit";
    const PAUSE_FACTOR: u32 = 0;

    type Plan = AuditSetting;
    type Checkpoint = DeliveryProgress;

    fn units(&self) -> Vec<(String, AuditSetting)> {
        let setting = setting_in(&self.0.client.registry());
        Vec::from_iter(setting.target.is_some().then(|| (UNIT.to_owned(), setting)))
    }

    async fn await_units(&self) {
        await_registry(&self.0, |registry| setting_in(registry).target.is_some()).await;
    }

    fn poll_interval(&self) -> Duration {
        POLL_EVERY
    }

    fn begin(&self, _: &str, _: &AuditSetting, _: u64) -> DeliveryProgress {
        DeliveryProgress::default()
    }

    async fn step(&self, progress: &mut DeliveryProgress) -> ControlFlow<()> {
        let (backend, setting) = (&*self.0, setting_in(&self.0.client.registry()));
        let Some(target) = setting.target.filter(|_| is_mine(backend, UNIT)) else {
            return ControlFlow::Break(());
        };
        let failure = deliver(backend, &target, progress).await.err();
        let failure = failure.map(|why| format!("delivery to {} fails: {why}", target.describe()));
        if set_audit_failure(backend, FAILING_PART, failure.clone()) {
            if let Some(why) = &failure {
                warn!(why, "audit records wait for their target; see `holdfast audit status`");
                record(backend, "DeliveryFailed", why.clone());
            } else {
                record(
                    backend,
                    "DeliveryResumed",
                    format!("{} takes records again", target.describe()),
                );
            }
        }
        let oversized = progress.oversized.values().next().map(|(_, records)| {
            let (target, why) = (target.describe(), &records.why);
            format!("single records are too large for {target}, and wait until its limit is raised: {why}")
        });
        set_audit_failure(backend, OVERSIZED_PART, oversized);
        if failure.is_some() {
            counter!(FAILURES_METRIC).increment(1);
        } else if !setting.enabled && progress.oversized.is_empty() && unix_ms() > setting.since_ms + OVERLAP_MS {
            return ControlFlow::Break(());
        }
        let doubled = progress
            .retry_after
            .map_or(POLL_EVERY, |last| RETRY_AFTER_MAX.min(2 * last));
        progress.retry_after = failure.map(|_| doubled);
        sleep(progress.retry_after.unwrap_or(POLL_EVERY)).await;
        ControlFlow::Continue(())
    }

    async fn finish(&self, _: DeliveryProgress) -> u64 {
        set_audit_failure(&self.0, FAILING_PART, None);
        set_audit_failure(&self.0, OVERSIZED_PART, None);
        if setting_in(&self.0.client.registry()).enabled {
            return 0;
        }
        // Checks rarely while the audit log is off, because only a server that was cut off can still add a batch.
        unix_ms() + 10 * SCAN_EVERY.as_millis() as u64
    }
}

/// Sends all queued audit batches to the target. The error is a text for the status.
async fn deliver(backend: &Backend, target: &AuditTarget, progress: &mut DeliveryProgress) -> Result<(), String> {
    // Leaves the target alone once the log is off and delivered, because it may then be deleted or given away.
    if !setting_in(&backend.client.registry()).enabled && waiting_since_ms(backend).await.map_err(cause_of)?.is_none() {
        progress.oversized.clear();
        return Ok(());
    }
    let receiver = &AuditReceiver::open(backend, target, &mut progress.sender).await?;
    let store = &*HiddenBucket::Audit.open(&backend.client).await.map_err(cause_of)?;
    let is_scan = progress.scanned_at.is_none_or(|at| at.elapsed() >= SCAN_EVERY);
    if is_scan {
        (progress.delivered_ms, progress.scanned_at) = (0, Some(Instant::now()));
    }
    let (begun, oversized) = (Instant::now(), &Mutex::new(&mut progress.oversized));
    let send = |StoredEntry { key, item, .. }: StoredEntry<BatchName>| async move {
        let Some(name) = item else {
            if is_scan {
                warn!(
                    key,
                    "an entry of the audit log's queue cannot be parsed, and is not delivered"
                );
            }
            return Ok(());
        };
        let lines = match name.read(backend, store).await {
            // The batch stays queued for a later scan, because the homes that have it may be down.
            Err(OperationError::NoSuchKey(_)) => return Ok(()),
            lines => lines.map_err(cause_of)?,
        };
        let known = oversized.lock().get(&key).map(|(_, records)| records.clone());
        if let Some(records) = receiver.send(backend, name, lines, known).await? {
            counter!(FAILURES_METRIC).increment(1);
            oversized.lock().insert(key, (Instant::now(), records));
            return Ok(());
        }
        oversized.lock().remove(&key);
        batch_queue(backend).remove(&key).await.map_err(cause_of)
    };
    let begun_ms = unix_ms();
    let mut reader = batch_queue(backend).read_from(progress.delivered_ms.saturating_sub(OVERLAP_MS), begun_ms);
    while let Some(page) = reader.next_page().await.map_err(cause_of)? {
        // A target that has just failed gets one batch at a time.
        let at_once = progress.retry_after.map_or(BATCHES_AT_ONCE, |_| 1);
        let batches = stream::iter(page).map(Ok);
        batches.try_for_each_concurrent(at_once, send).await?;
        progress.retry_after = None;
    }
    // A batch that a whole scan has not met has expired.
    oversized
        .lock()
        .retain(|_, (tried_at, _)| !is_scan || *tried_at >= begun);
    progress.delivered_ms = begun_ms;
    Ok(())
}

/// The job that deletes the audit batches that are older than the log's retention.
pub(crate) struct AuditExpiry(pub(crate) Arc<Backend>);

pub(crate) struct ExpiryProgress {
    keep_days: u32,
    before_ms: u64,
    /// Whether the pass is still in the delivery queue, which it expires first so that no entry outlives its batch.
    is_in_queue: bool,
    after: String,
    undelivered: u64,
}

impl AuditExpiry {
    fn hour_ms(&self) -> u64 {
        (self.0.lifecycle_day_ms / HOURS_OF_DAY).max(POLL_EVERY.as_millis() as u64)
    }

    async fn expire_page(&self, progress: &mut ExpiryProgress) -> BackendResult<ControlFlow<()>> {
        let backend = &*self.0;
        // Confirms the retention with a majority, as this node's registry may lack a longer one that was set since.
        let confirmed = backend.client.confirmed_setting(AUDIT_SETTING).await?;
        if AuditSetting::parse(confirmed.as_ref()).unwrap_or_default().keep_days != progress.keep_days {
            return Ok(ControlFlow::Break(()));
        }
        let store = HiddenBucket::Audit.open(&backend.client).await?;
        let queue = batch_queue(backend);
        let prefix = if progress.is_in_queue {
            queue.prefix()
        } else {
            LOG_PREFIX
        };
        let page = page_of_keys(&backend.client, &store, prefix, &progress.after).await?;
        let before_us = progress.before_ms * 1_000;
        let has_expired = |key: &String| BatchName::parse(key).is_some_and(|name| name.newest_us < before_us);
        let keys = visible_in(&page).map(|object| object.key.to_owned());
        let keys: Vec<String> = keys.filter(has_expired).collect();
        let count = keys.len() as u64;
        let deletions = stream::iter(keys).map(Ok);
        let delete = |key: String| async move { HiddenBucket::Audit.delete(&backend.client, &key).await };
        deletions.try_for_each_concurrent(BATCHES_AT_ONCE, delete).await?;
        let queue_end = queue.position(progress.before_ms);
        progress.undelivered += if progress.is_in_queue { count } else { 0 };
        match page
            .next
            .clone()
            .filter(|next| !progress.is_in_queue || *next < queue_end)
        {
            Some(next) => progress.after = next,
            None if progress.is_in_queue => {
                (progress.is_in_queue, progress.after) = (false, BatchName::position(before_us))
            }
            None => return Ok(ControlFlow::Break(())),
        }
        Ok(ControlFlow::Continue(()))
    }
}

impl Job for AuditExpiry {
    const NAME: &'static str = "audit-expiry";
    const PAUSE_FACTOR: u32 = 3;

    /// The days for which records are kept.
    type Plan = u32;
    type Checkpoint = ExpiryProgress;

    fn units(&self) -> Vec<(String, u32)> {
        let keep_days = setting_in(&self.0.client.registry()).keep_days;
        Vec::from_iter((keep_days > 0).then(|| (UNIT.to_owned(), keep_days)))
    }

    async fn await_units(&self) {
        await_registry(&self.0, |registry| setting_in(registry).keep_days > 0).await;
    }

    fn poll_interval(&self) -> Duration {
        SCAN_EVERY.min(Duration::from_millis(self.hour_ms()))
    }

    fn clock_ms(&self) -> Option<u64> {
        self.0.trusted_clock_ms()
    }

    fn begin(&self, _: &str, keep_days: &u32, at_ms: u64) -> ExpiryProgress {
        ExpiryProgress {
            keep_days: *keep_days,
            before_ms: at_ms.saturating_sub(u64::from(*keep_days) * self.0.lifecycle_day_ms),
            is_in_queue: true,
            after: String::new(),
            undelivered: 0,
        }
    }

    /// Expires one page of audit batches. An error ends the pass, and the next pass does the rest.
    async fn step(&self, progress: &mut ExpiryProgress) -> ControlFlow<()> {
        self.expire_page(progress).await.unwrap_or(ControlFlow::Break(()))
    }

    async fn finish(&self, progress: ExpiryProgress) -> u64 {
        if progress.undelivered > 0 {
            let batches = progress.undelivered;
            warn!(batches, "audit records have expired before their target took them");
            let detail = format!("{batches} batches have expired before the target took them");
            record(&self.0, "DeliveryAbandoned", detail);
        }
        unix_ms() + self.hour_ms()
    }
}
