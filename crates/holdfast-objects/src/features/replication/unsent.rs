//! Reports to expiry which versions the target may still lack. Those do not expire, and neither does any replicated key
//! while a replica may have been promoted (rule J3).
//!
//! The job's progress covers what passes send. Its count of the queue comes from ordinary listings, which may miss an
//! entry, so the queue is listed again by confirmed reads.
//!
//! **Invariant**: an error never means *sent*.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::Tick;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::request::WantedBodies;
use holdfast_s3::configuration::replication::{REPLICATION, ReplicationRules};
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use tokio::time::timeout;
use tracing::debug;

use super::activity::ReplicationCoverage;
use super::queue::lateness_ms;
use super::queued_key::QueuedKey;
use super::state::{ReplicationOrders, ReplicationProgress, rules_digest};
use super::status::coverage_of;
use super::target::{ReplicationTarget, SendResult, TargetKind, identify_target, remote_address};
use super::to_replica::greet_replica;
use crate::backend::Backend;
use crate::backend::configurations::BucketFeature;
use crate::backend::records::RecordRef;
use crate::error::BackendResult;
use crate::storage::hidden_buckets::HiddenBucket;
use crate::storage::listing::{VersionPosition, VersionQuery, confirmed_page_of_versions};
use crate::storage::queue::{DurableQueue, item_of};

/// The most queued keys that expiry holds in memory. Beyond them, every later version counts as unsent.
const QUEUED_KEYS_MAX: usize = 10_000;
/// How long objects may expire after the replica said it is not promoted. A failback undoes later expiries (rule M14).
const ANSWER_VALID_FOR: Duration = Duration::from_secs(1);
/// A target that takes longer to confirm its origin counts as unreachable.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// What the target has answered to the question whether this bucket is still its origin.
#[derive(Clone, Copy)]
enum OriginRole {
    Unasked,
    Confirmed(Instant),
    /// The target has not confirmed that we are its origin. This holds for the whole lifecycle pass, to wait only once.
    Doubtful,
}

/// A snapshot of the versions that a bucket's replication target may lack.
pub(crate) struct UnsentVersions {
    pub(crate) document: Arc<str>,
    rules: Arc<ReplicationRules>,
    orders: ReplicationOrders,
    coverage: ReplicationCoverage,
    /// For each queued key, the earliest date of a version that may be unsent.
    queued: HashMap<String, u64>,
    progress: ReplicationProgress,
    role: OriginRole,
    /// Why this node cannot reach the replica, if the replication job, which may run elsewhere, reports no failure.
    pub(crate) unreported_failure: Option<String>,
}

impl UnsentVersions {
    /// The bucket's rules of replication, if it has any.
    pub(crate) async fn document_of(backend: &Backend, bucket: &Bucket) -> BackendResult<Option<Arc<str>>> {
        if !BucketFeature::Replication.is_in(bucket) || backend.client.is_planted(Planted::UnsentVersionExpires) {
            return Ok(None);
        }
        backend.configuration_document(bucket, REPLICATION).await
    }

    /// Reads the replication's queue and progress. Versions dated `until_ms` or later count as unsent.
    pub(crate) async fn read(
        backend: &Backend,
        bucket: &Bucket,
        document: Arc<str>,
        mut until_ms: u64,
    ) -> BackendResult<Self> {
        let (id, late_ms) = (bucket.settings.id, lateness_ms(backend));
        let queues = HiddenBucket::Replication.open(&backend.client).await?;
        let queue = DurableQueue::<QueuedKey>::new(&backend.client, id);
        let end = queue.position(until_ms + late_ms);
        let (mut queued, mut next) = (HashMap::new(), Some(VersionPosition::default()));
        while let Some(after) = next {
            let query = VersionQuery {
                prefix: queue.prefix(),
                delimiter: "",
                after,
                count_max: PAGE_ENTRIES_MAX,
            };
            let page = confirmed_page_of_versions(&backend.client, &queues, query).await?;
            for entry in page.versions() {
                let write: QueuedKey = item_of(entry.key, &entry.content).unwrap_or_default();
                let from_ms = Tick(write.tick).millis().min(entry.modified_ms).saturating_sub(late_ms);
                // A queue entry that cannot be parsed has an empty key, and may concern any key.
                let is_unparsed = write.key.is_empty();
                let earliest_ms = queued.entry(write.key).or_insert(from_ms);
                *earliest_ms = from_ms.min(*earliest_ms);
                if is_unparsed || queued.len() >= QUEUED_KEYS_MAX {
                    until_ms = until_ms.min(from_ms);
                }
            }
            next = page
                .next
                .filter(|next| next.key < end && queued.len() < QUEUED_KEYS_MAX);
        }
        // Reads the progress after the queue, because the job stores that a pass is due before it drops unsent entries.
        let orders = ReplicationOrders::read(backend, id).await?.unwrap_or_default();
        let key = ReplicationProgress::key(id);
        let read = RecordRef::new(backend, &queues, &key)
            .read_confirmed(WantedBodies::All)
            .await?;
        let progress = Some(ReplicationProgress::merged(&read, orders.since_ms))
            .filter(|progress| progress.rules == rules_digest(&document))
            .unwrap_or_default();
        let mut coverage = coverage_of(&progress, late_ms);
        coverage.dates.end = coverage.dates.end.min(until_ms);
        Ok(Self {
            rules: backend.parsed(Arc::clone(&document))?,
            document,
            orders,
            coverage,
            queued,
            progress,
            role: OriginRole::Unasked,
            unreported_failure: None,
        })
    }

    pub(crate) fn is_replicated(&self, key: &str) -> bool {
        self.rules.rule_for(key).is_some()
    }

    /// Whether the replica may have been promoted, so that clients can retag or undelete there what would expire here.
    pub(crate) async fn may_be_replaced(&mut self, backend: &Arc<Backend>, bucket: &Bucket) -> bool {
        match self.role {
            // The target is no Holdfast replica, so it cannot be promoted.
            _ if self.orders.keeps_versions == Some(false) => return false,
            OriginRole::Confirmed(at) if at.elapsed() < ANSWER_VALID_FOR => return false,
            OriginRole::Doubtful => return true,
            OriginRole::Unasked | OriginRole::Confirmed(_) => {}
        }
        let answer = timeout(ANSWER_WITHIN, Box::pin(self.is_origin(backend, bucket))).await;
        if matches!(answer, Ok(Ok(true))) {
            self.role = OriginRole::Confirmed(Instant::now());
            return false;
        }
        debug!(
            bucket = bucket.name,
            ?answer,
            "expiry waits until the replica accepts this origin"
        );
        let failure = match answer {
            Ok(outcome) => outcome.err().map(|error| error.to_string()),
            Err(_) => Some("it does not answer".to_owned()),
        };
        self.unreported_failure = failure.filter(|_| self.progress.failure.is_none());
        self.role = OriginRole::Doubtful;
        true
    }

    /// Asks the target whether it is the replica that the job fills, and still accepts this bucket's writes.
    async fn is_origin(&self, backend: &Arc<Backend>, bucket: &Bucket) -> SendResult<bool> {
        let (kind, id) = identify_target(backend, &self.rules, bucket.settings.id).await?;
        let is_new_remote =
            remote_address(backend, &self.rules).is_some_and(|it| self.progress.is_of_other_remote(&it));
        if kind != TargetKind::Replica || is_new_remote || self.progress.is_of_other_target(&id.unwrap_or_default()) {
            return Ok(false);
        }
        let target = ReplicationTarget {
            backend: Arc::clone(backend),
            rules: Arc::clone(&self.rules),
        };
        // Also test that the replica accepts us: after a failback to another cluster it is a replica of that one.
        greet_replica(&target, bucket).await.map(|()| true)
    }

    /// Whether the replication target must get the version, and may not have it yet.
    pub(crate) fn holds(&self, key: &str, date_ms: u64, is_marker: bool, is_current: bool) -> bool {
        let Self { orders, coverage, .. } = self;
        let is_wanted = self.rules.rule_for(key).is_some_and(|rule| {
            (rule.sends_existing || date_ms >= orders.since_ms)
                && (rule.sends_markers || !is_marker)
                // Another store gets only current objects (rule M13).
                && (is_current || orders.keeps_versions != Some(false))
        });
        let is_sent = coverage.dates.contains(&date_ms)
            && orders.since_ms < coverage.dates.end
            && coverage.failed_keys.iter().all(|failed| failed != key)
            && self.queued.get(key).is_none_or(|from_ms| date_ms < *from_ms);
        is_wanted && !is_sent
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::BackendConfig;
    use crate::features;
    use crate::server::MemoryNode;

    /// Lifecycle removed a version while the replica was away, and the replica never got it.
    #[tokio::test]
    async fn a_version_is_held_until_the_target_has_it() {
        let backend = features::new_backend(MemoryNode::start("key", "secret"), &BackendConfig::default());
        let rules = r#"{"Role": "arn:aws:iam::1:role/offsite", "Rules": [{"Status": "Enabled", "Priority": 1,
            "Filter": {"Prefix": "r/"}, "DeleteMarkerReplication": {"Status": "Disabled"},
            "Destination": {"Bucket": "arn:aws:s3:::copy"}}]}"#;
        let document: Arc<str> = Arc::from(&*REPLICATION.document_of(rules).unwrap());
        let mut unsent = UnsentVersions {
            rules: backend.parsed(Arc::clone(&document)).unwrap(),
            document,
            orders: ReplicationOrders::default(),
            coverage: ReplicationCoverage {
                dates: 10..100,
                failed_keys: vec!["r/failed".into()],
                ..ReplicationCoverage::default()
            },
            queued: HashMap::from([("r/queued".into(), 50)]),
            progress: ReplicationProgress::default(),
            role: OriginRole::Unasked,
            unreported_failure: None,
        };
        for (key, date_ms, is_held) in [
            ("r/sent", 50, false),
            ("r/pending", 100, true),
            ("r/left-to-a-pass", 9, true),
            ("r/failed", 50, true),
            ("r/queued", 49, false),
            ("r/queued", 50, true),
            ("no-rule", 100, false),
        ] {
            assert_eq!(unsent.holds(key, date_ms, false, false), is_held, "{key} {date_ms}");
        }
        assert!(!unsent.holds("r/pending", 100, true, true), "the rule sends no markers");
        unsent.orders.keeps_versions = Some(false);
        assert!(unsent.holds("r/pending", 100, false, true) && !unsent.holds("r/pending", 100, false, false));
    }
}
