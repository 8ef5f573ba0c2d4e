//! Reports to operators how far each replication has come, and to clients whether a version has reached the target.
//!
//! **Weak**: the status of a version derives from its date. It ignores changed tags that still wait, and a write that
//! was never acknowledged or took more than ten seconds to be queued.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::import::ImportState;
use holdfast_s3::configuration::replication::{REPLICATION, ReplicationRules};
use tokio::time::timeout;

use super::activity::ReplicationCoverage;
use super::queue::{QueueCount, ReplicationQueue, lateness_ms};
use super::state::{ReplicationOrders, ReplicationProgress, rules_digest};
use super::target::remote_address;
use crate::backend::Backend;
use crate::backend::configurations::BucketFeature;
use crate::error::{BackendResult, RequestResult};
use crate::features::FeatureState;
use crate::server::Operator;

const READS_AT_ONCE: usize = 16;
/// How long a server caches a bucket's replication progress for the `x-amz-replication-status` header.
const COVERAGE_KEPT_FOR: Duration = Duration::from_secs(1);
/// The timeout for reading the progress, so that a get does not hang because of `x-amz-replication-status`.
const COVERAGE_WITHIN: Duration = Duration::from_millis(500);
/// The cache of replication progress is cleared when it has this many buckets, which bounds its memory.
const COVERAGES_MAX: usize = 1_024;

pub struct ReplicationReport {
    pub bucket: String,
    pub rules: Arc<ReplicationRules>,
    pub keeps_versions: Option<bool>,
    /// The queue as counted for this report, so that it is right even if the job's node has died.
    pub queue: QueueCount,
    pub progress: ReplicationProgress,
}

/// All replicated buckets, sorted by name.
pub async fn all(backend: &Backend, _: Operator) -> RequestResult<Vec<ReplicationReport>> {
    backend.require_node("status of replication")?;
    let registry = backend.client.registry();
    let replicated = registry
        .buckets()
        .filter(|bucket| BucketFeature::Replication.is_in(bucket));
    let mut buckets: Vec<Arc<Bucket>> = replicated.cloned().collect();
    buckets.sort_by(|one, other| one.name.cmp(&other.name));
    let reports = stream::iter(buckets).map(|bucket| async move { report(backend, &bucket).await });
    let reports: Vec<_> = reports.buffered(READS_AT_ONCE).boxed().try_collect().await?;
    Ok(reports.into_iter().flatten().collect())
}

async fn report(backend: &Backend, bucket: &Bucket) -> BackendResult<Option<ReplicationReport>> {
    let Some(rules) = backend.rules_of::<ReplicationRules>(bucket).await? else {
        return Ok(None);
    };
    let id = bucket.settings.id;
    let orders = ReplicationOrders::read(backend, id).await?.unwrap_or_default();
    let (mut progress, mut queue) = (ReplicationProgress::default(), QueueCount::default());
    let read = async {
        progress = ReplicationProgress::read(backend, id, orders.since_ms).await?;
        progress.forget_future(backend.agreed_ms());
        let had_gap = progress.gap_since_ms.is_some();
        queue = ReplicationQueue { backend, bucket: id }
            .count(progress.floor_ms, &progress.problems.first)
            .await?;
        // Reread the progress: while we counted the queue, the job may have recorded a differing key and dequeued it.
        progress = ReplicationProgress::read(backend, id, orders.since_ms).await?;
        if let Some(last) = &mut progress.last_pass {
            // Also set `has_gaps` if the queue's listing was incomplete, so that no release's CLI prints *up to date*.
            last.has_gaps |= queue.has_gap || had_gap;
        }
        let document = backend.configuration_document(bucket, REPLICATION).await?;
        if document.is_some_and(|document| rules_digest(&document) != progress.rules) {
            // Report that a replication pass is needed: the job will schedule one when it sees the new rules.
            progress.unqueued_until_ms = backend.agreed_ms();
        }
        let is_new_remote =
            remote_address(backend, &rules).is_some_and(|address| progress.is_of_other_remote(&address));
        if is_new_remote && progress.failure.is_none() && !rules.is_paused() {
            // Report that a replication pass is needed, because the changed remote may lead to another bucket.
            progress.owe_pass(backend.agreed_ms());
        }
        BackendResult::Ok(())
    };
    // Reports an unreadable queue as the bucket's failure, so that it does not hide the other buckets.
    if let Err(error) = read.await {
        progress.failure = Some(format!("its queue cannot be read: {error}"));
        queue.has_more = true;
    }
    Ok(Some(ReplicationReport {
        bucket: bucket.name.clone(),
        rules,
        keeps_versions: orders.keeps_versions,
        queue,
        progress,
    }))
}

/// The value of `x-amz-replication-status` for a version, or `None` if the version is not replicated.
pub async fn version_status(
    backend: &Backend,
    bucket: &Bucket,
    key: &str,
    date_ms: u64,
    is_current: bool,
) -> Option<&'static str> {
    if bucket.settings.import == ImportState::Replica {
        return Some("REPLICA");
    }
    let document = backend.configuration_document(bucket, REPLICATION).await.ok()??;
    let rules = backend.parsed::<ReplicationRules>(Arc::clone(&document)).ok()?;
    let rule = rules.rule_for(key)?;
    let orders = ReplicationOrders::read(backend, bucket.settings.id).await.ok()??;
    // Another store gets only current objects, so it is unknown whether a version requested by id was ever sent.
    if (!rule.sends_existing && date_ms < orders.since_ms) || (!is_current && orders.keeps_versions == Some(false)) {
        return None;
    }
    let coverage = cached_coverage(backend, bucket, orders.since_ms).await;
    Some(if coverage.failed_keys.iter().any(|failed| failed == key) {
        "FAILED"
    } else if coverage.dates.contains(&date_ms)
        && date_ms.max(orders.since_ms) < coverage.dates.end
        && coverage.rules == rules_digest(&document)
    {
        "COMPLETED"
    } else {
        "PENDING"
    })
}

async fn cached_coverage(backend: &Backend, bucket: &Bucket, since_ms: u64) -> Arc<ReplicationCoverage> {
    let (id, cache) = (bucket.settings.id, &FeatureState::of(backend).replication.coverage);
    {
        let mut cache = cache.lock();
        if cache.len() >= COVERAGES_MAX && !cache.contains_key(&id) {
            cache.clear();
        }
        match cache.get_mut(&id) {
            Some((read_at, known)) if read_at.elapsed() < COVERAGE_KEPT_FOR => return Arc::clone(known),
            // Concurrent requests keep using the cached value, so that only one request reads the progress.
            Some((read_at, _)) => *read_at = Instant::now(),
            None => {}
        }
    }
    let coverage = match timeout(COVERAGE_WITHIN, ReplicationProgress::read(backend, id, since_ms)).await {
        Ok(Ok(progress)) => Arc::new(coverage_of(&progress, lateness_ms(backend))),
        _ => Arc::default(),
    };
    cache.lock().insert(id, (Instant::now(), Arc::clone(&coverage)));
    coverage
}

pub(super) fn coverage_of(progress: &ReplicationProgress, lateness_ms: u64) -> ReplicationCoverage {
    // If a pass could not name all keys that it left unsent, any older version may be among them.
    let incomplete = (progress.last_pass.iter()).find(|last| last.problems.count > last.problems.first.len() as u64);
    let unsure_until_ms = progress
        .unqueued_until_ms
        .max(incomplete.map_or(0, |last| last.began_ms));
    let from_ms = if unsure_until_ms == 0 {
        0
    } else {
        unsure_until_ms + lateness_ms
    };
    ReplicationCoverage {
        rules: progress.rules.clone(),
        dates: from_ms..progress.confirmed_ms.saturating_sub(lateness_ms),
        failed_keys: progress.problems().map(|(key, _)| key.clone()).collect(),
    }
}
