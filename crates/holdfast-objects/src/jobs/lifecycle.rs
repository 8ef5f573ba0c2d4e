//! Applies the lifecycle rules of each bucket: after every midnight UTC, and when they have changed.
//!
//! A step of a pass lists a page, expires one version each of a batch of keys, or aborts an upload.
//! `version_walk.rs` puts the versions of a key in order.
//!
//! **Invariant**: objects are deleted only by rules that a majority has confirmed within the last
//! second, by a trusted time (rule J2), and once the bucket's target has them (rule J3). The listing only proposes
//! versions; each is judged again by a confirmed read (rule J1).

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use holdfast_core::registry::{Registry, bucket_setting_name};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::version::VersionRank;
use holdfast_core::wire::request::UploadInfo;
use holdfast_s3::configuration::lifecycle::{LIFECYCLE, LifecycleRules};
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use metrics::{counter, describe_counter};
use tracing::{info, warn};

use super::await_registry;
use super::runner::Job;
use super::version_walk::VersionWalk;
use crate::access::audited::AuditedKey;
use crate::backend::Backend;
use crate::error::{BackendResult, OperationError};
use crate::listing::{ListedVersion, UploadPosition, VersionQuery, page_of_uploads, page_of_versions};
use crate::operations::Successor;
use crate::replication::unsent::UnsentVersions;

/// How often we check which passes are due. Gossip notices a wrong clock sooner (rule S4).
const POLL_MS: u64 = 30_000;
/// A pass with failures, or with versions that wait, is retried this many times a day, so hourly.
const RETRIES_PER_DAY: u64 = 24;
/// This many deletions run concurrently, so that they share disk syncs.
const AT_ONCE: usize = 16;
/// How often a pass reads its rules from a majority. A node that is cut off stops deleting within this time.
const CONFIRMED_FOR: Duration = Duration::from_secs(1);

const EXAMINED: &str = "holdfast_lifecycle_examined_total";
const EXPIRED: &str = "holdfast_lifecycle_expired_total";
const FAILURES: &str = "holdfast_lifecycle_failures_total";

pub(super) struct Lifecycle(Arc<Backend>);

/// A bucket and the document of its rules.
#[derive(Clone)]
pub(super) struct BucketRules {
    bucket: Arc<Bucket>,
    document: Arc<str>,
}

/// Other changes of the bucket's row are no reason for a new pass.
impl PartialEq for BucketRules {
    fn eq(&self, other: &Self) -> bool {
        self.bucket.settings.id == other.bucket.settings.id && self.document == other.document
    }
}

/// The versions of a key that a listing has shown to be due, from old to new.
struct DueKey {
    key: String,
    /// The current version has no successor.
    versions: VecDeque<(VersionRank, Option<Successor>)>,
}

/// One pass through one bucket.
pub(super) struct Pass {
    plan: BucketRules,
    /// What has expired by this time is removed.
    at_ms: u64,
    begun: Instant,
    confirmed: Option<Instant>,
    /// The prefixes of the rules that are listed to their end.
    prefixes_done: usize,
    walk: VersionWalk,
    /// `None` when all uploads are listed.
    after_upload: Option<UploadPosition>,
    /// What the last page has shown to be due.
    due_keys: VecDeque<DueKey>,
    due_uploads: VecDeque<UploadInfo>,
    /// Whether the pass has reached the end of the bucket without a change of the rules.
    is_whole: bool,
    /// `None`: the bucket is not replicated.
    unsent: Option<UnsentVersions>,
    /// Versions that are due, but wait for their replication.
    waiting: u64,
    expired: u64,
    failure: Option<OperationError>,
}

impl Lifecycle {
    pub(super) fn new(backend: &Arc<Backend>) -> Self {
        describe_counter!(
            EXAMINED,
            "Objects and versions that this node has compared with lifecycle rules."
        );
        describe_counter!(
            EXPIRED,
            "Objects, versions and uploads that this node has expired by lifecycle rules."
        );
        describe_counter!(FAILURES, "Steps of lifecycle passes that failed and will be repeated.");
        counter!(FAILURES).absolute(0);
        Self(Arc::clone(backend))
    }
}

impl Job for Lifecycle {
    const NAME: &'static str = "lifecycle";
    const PAUSE_FACTOR: u32 = 3;

    type Plan = BucketRules;
    type Checkpoint = Pass;

    fn units(&self) -> Vec<(String, BucketRules)> {
        let registry = self.0.client.registry();
        with_rules(&registry)
            .map(|plan| (plan.bucket.name.clone(), plan))
            .collect()
    }

    async fn await_units(&self) {
        await_registry(&self.0, |registry| with_rules(registry).next().is_some()).await;
    }

    fn poll_interval(&self) -> Duration {
        Duration::from_millis(POLL_MS.min(self.0.lifecycle_day_ms / 10))
    }

    fn clock_ms(&self) -> Option<u64> {
        self.0.trusted_clock_ms()
    }

    fn begin(&self, _: &str, plan: &BucketRules, at_ms: u64) -> Pass {
        Pass {
            plan: plan.clone(),
            at_ms,
            begun: Instant::now(),
            confirmed: None,
            prefixes_done: 0,
            walk: VersionWalk::default(),
            after_upload: Some(UploadPosition::default()),
            due_keys: VecDeque::new(),
            due_uploads: VecDeque::new(),
            is_whole: false,
            unsent: None,
            waiting: 0,
            expired: 0,
            failure: None,
        }
    }

    async fn step(&self, pass: &mut Pass) -> ControlFlow<()> {
        pass.advance(&self.0).await.unwrap_or_else(|error| {
            pass.note(Err(error));
            ControlFlow::Break(())
        })
    }

    async fn finish(&self, pass: Pass) -> u64 {
        let Pass {
            expired,
            waiting,
            is_whole,
            ..
        } = pass;
        let (bucket, seconds) = (&pass.plan.bucket.name, pass.begun.elapsed().as_secs());
        match &pass.failure {
            Some(error) => warn!(
                bucket,
                expired, "lifecycle rules will be applied again within an hour: {error}"
            ),
            None => info!(
                bucket,
                expired, waiting, seconds, is_whole, "lifecycle rules were applied"
            ),
        }
        let day_ms = self.0.lifecycle_day_ms;
        let is_done = is_whole && waiting == 0 && pass.failure.is_none();
        (pass.at_ms + 1).next_multiple_of(if is_done { day_ms } else { day_ms / RETRIES_PER_DAY })
    }
}

pub(super) fn setting_of(bucket: &Bucket) -> String {
    bucket_setting_name(bucket.settings.id, LIFECYCLE.name)
}

/// Rules rest while a bucket has a source, until an operator has seen what they will expire (rule M9).
fn with_rules(registry: &Registry) -> impl Iterator<Item = BucketRules> {
    registry
        .buckets()
        .filter(|bucket| !bucket.settings.has_source())
        .filter_map(|bucket| {
            let document = registry.setting(&setting_of(bucket))?.clone();
            Some(BucketRules {
                bucket: bucket.clone(),
                document,
            })
        })
}

impl Pass {
    /// Breaks at the end of the bucket, and when the rules have changed.
    async fn advance(&mut self, backend: &Backend) -> BackendResult<ControlFlow<()>> {
        let rules = backend.parsed::<LifecycleRules>(self.plan.document.clone())?;
        if !self.confirm_rules(backend).await? || !self.follow_replication(backend).await? {
            return Ok(ControlFlow::Break(()));
        }
        let has_versions = self.plan.bucket.settings.versioning.has_versions();
        if !self.due_keys.is_empty() {
            self.expire_batch(backend, &rules).await;
        } else if let Some(prefix) = rules.prefixes(has_versions).get(self.prefixes_done) {
            self.list_keys(backend, &rules, prefix).await?;
        } else if let Some(upload) = self.due_uploads.pop_front() {
            // One outdated home may show an upload as open that a client has completed.
            let mut on_majority = Bucket::clone(&self.plan.bucket);
            on_majority.settings = on_majority.settings.on_majority();
            let aborted = backend.object(&on_majority, &upload.key).abort_upload(upload.id).await;
            if aborted.is_ok() {
                let audited = AuditedKey {
                    operation: "AbortMultipartUpload",
                    bucket: &self.plan.bucket,
                    key: &upload.key,
                    version: None,
                };
                audited.record_job(backend, "lifecycle", Some("S3.DELETE.UPLOAD"));
            }
            self.note(aborted.map(|()| true));
        } else if let Some(after) = self.after_upload.take().filter(|_| rules.aborts_uploads()) {
            self.list_uploads(backend, &rules, after).await?;
        } else {
            self.is_whole = true;
            return Ok(ControlFlow::Break(()));
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Finds the versions of the next page that may have expired.
    async fn list_keys(&mut self, backend: &Backend, rules: &LifecycleRules, prefix: &str) -> BackendResult<()> {
        let bucket = &self.plan.bucket;
        let query = VersionQuery {
            prefix,
            delimiter: "",
            after: self.walk.position(),
            count_max: PAGE_ENTRIES_MAX,
        };
        let page = page_of_versions(&backend.client, bucket, query).await?;
        let listed: Vec<ListedVersion<'_>> = page.versions().collect();
        let entries: Vec<_> = listed.iter().map(|one| (one.key, one.rank, one.modified_ms)).collect();
        let (visits, is_over) = self
            .walk
            .take(&entries, page.next.as_ref().map(|next| next.key.as_str()));
        for visit in visits {
            counter!(EXAMINED).increment(visit.len() as u64);
            let mut versions = VecDeque::new();
            for (older, &(index, successor)) in visit.iter().enumerate() {
                let version = &listed[index];
                // A current marker must stay as long as an older version remains below it.
                let is_needed = version.is_marker && successor.is_none() && versions.len() < older;
                let earliest = backend.earliest_expiration(bucket, rules, version, successor);
                if !is_needed && earliest.is_some_and(|earliest| earliest.at_ms <= self.at_ms) {
                    let is_unsent = |unsent: &UnsentVersions| {
                        unsent.holds(version.key, version.modified_ms, version.is_marker, successor.is_none())
                    };
                    if self.unsent.as_ref().is_some_and(is_unsent) {
                        // Newer versions wait too, because removing this version's successor would reset its age.
                        self.waiting += 1;
                        break;
                    }
                    versions.push_back((version.rank, successor));
                }
            }
            if !versions.is_empty() {
                let key = listed[visit[0].0].key.to_owned();
                self.due_keys.push_back(DueKey { key, versions });
            }
        }
        if is_over {
            (self.prefixes_done, self.walk) = (self.prefixes_done + 1, VersionWalk::default());
        }
        Ok(())
    }

    /// Expires the oldest due version of each of the next keys.
    async fn expire_batch(&mut self, backend: &Backend, rules: &LifecycleRules) {
        let keys: Vec<DueKey> = self.due_keys.drain(..AT_ONCE.min(self.due_keys.len())).collect();
        let mut expiries = Vec::new();
        for due in &keys {
            expiries.push(self.expire_oldest(backend, rules, due));
        }
        let results = join_all(expiries).await;
        for (mut due, result) in keys.into_iter().zip(results) {
            due.versions.pop_front();
            if result.is_err() {
                // Newer versions wait for the next pass, because removing this version's successor would reset its age.
                self.walk.leave_long_key();
            } else if !due.versions.is_empty() {
                self.due_keys.push_back(due);
            }
            self.note(result);
        }
    }

    async fn expire_oldest(&self, backend: &Backend, rules: &LifecycleRules, due: &DueKey) -> BackendResult<bool> {
        let object = backend.object(&self.plan.bucket, &due.key);
        match due.versions.front() {
            Some(&(rank, Some(successor))) => object.expire_noncurrent(rules, (rank, successor), self.at_ms).await,
            Some(&(rank, None)) => object.expire(rules, rank, self.at_ms).await,
            None => Ok(false),
        }
    }

    async fn list_uploads(
        &mut self,
        backend: &Backend,
        rules: &LifecycleRules,
        after: UploadPosition,
    ) -> BackendResult<()> {
        let (mut uploads, next) = page_of_uploads(&backend.client, self.plan.bucket.settings, after).await?;
        uploads.retain(|upload| {
            let abort = rules.of_upload(&upload.key, upload.created_ms, backend.lifecycle_day_ms);
            abort.is_some_and(|abort| abort.at_ms <= self.at_ms)
        });
        (self.due_uploads, self.after_upload) = (uploads.into(), next);
        Ok(())
    }

    /// Returns whether the rules still hold.
    async fn confirm_rules(&mut self, backend: &Backend) -> BackendResult<bool> {
        let (client, BucketRules { bucket, document }) = (&backend.client, &self.plan);
        // Every step checks the leased rows, because a change may be answered at once.
        let current = if self.confirmed.is_some_and(|at| at.elapsed() < CONFIRMED_FOR) {
            client.setting(&setting_of(bucket)).await?
        } else {
            self.confirmed = Some(Instant::now());
            client.confirmed_setting(&setting_of(bucket)).await?
        };
        // The pass has an old copy of the bucket's row. If tags were changed for the first time since, it would
        // judge by stale tags. If versioning has changed, the homes would refuse its writes (rule V4).
        let is_same =
            |row: Arc<Bucket>| row.access.features == bucket.access.features && row.versions == bucket.versions;
        Ok(current.as_ref() == Some(document) && client.bucket(&bucket.name).await?.is_some_and(is_same))
    }

    /// Reads what the bucket's target lacks, once in a pass. Returns false if the keys that are due were chosen by other
    /// rules of replication than the present ones.
    async fn follow_replication(&mut self, backend: &Backend) -> BackendResult<bool> {
        let bucket = &self.plan.bucket;
        let document = UnsentVersions::document_of(backend, bucket).await?;
        if document.as_ref() == self.unsent.as_ref().map(|unsent| &unsent.document) {
            return Ok(true);
        }
        self.unsent = match document {
            Some(document) => Some(UnsentVersions::read(backend, bucket, document, self.at_ms).await?),
            None => None,
        };
        Ok(self.due_keys.is_empty())
    }

    fn note(&mut self, is_removed: BackendResult<bool>) {
        counter!(FAILURES).increment(is_removed.is_err().into());
        let removed = u64::from(is_removed == Ok(true));
        counter!(EXPIRED).increment(removed);
        self.expired += removed;
        self.failure = is_removed.err().or(self.failure.take());
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures_util::stream;
    use holdfast_node::clock::unix_ms;
    use holdfast_node::cluster::CreateBucket;
    use holdfast_s3::configuration::lifecycle::DAY_MS;
    use holdfast_s3::model::digests::DeclaredDigests;

    use super::*;
    use crate::backend::BackendConfig;
    use crate::ingest::IncomingBody;
    use crate::jobs::runner::Runner;
    use crate::server::MemoryNode;

    /// Passes once ran one after another, so a large bucket delayed the expiry of all that came after it.
    #[tokio::test(start_paused = true)]
    async fn a_small_bucket_does_not_wait_for_a_large_one() {
        let backend = Arc::new(Backend::new(
            MemoryNode::start("key", "secret"),
            &BackendConfig::default(),
        ));
        let rules = r#"{"Rules": [{"Status": "Enabled", "Prefix": "", "Expiration": {"Days": 1}}]}"#;
        let (rules, mut buckets) = (LIFECYCLE.document_of(rules).unwrap(), Vec::new());
        for (name, objects) in [("a-large", 8 * AT_ONCE), ("b-small", 1)] {
            let created = backend.client.create_bucket(name, CreateBucket::default()).await;
            let bucket = created.unwrap().bucket;
            for key in (0..objects).map(|number| number.to_string()) {
                let body = IncomingBody::new(
                    stream::empty::<BackendResult<Bytes>>(),
                    None,
                    DeclaredDigests::default(),
                );
                let object = backend.object(&bucket, &key);
                let options = object.write_options("", "", None);
                object.put(body, Vec::new(), options).await.unwrap();
            }
            backend
                .set_configuration(&bucket, LIFECYCLE, Some(&rules))
                .await
                .unwrap();
            buckets.push(bucket.settings);
        }
        let (mut runner, later_ms) = (
            Runner::new(Lifecycle::new(&backend), Arc::new(|_: &str| true), Arc::default()),
            unix_ms() + 3 * DAY_MS,
        );
        for _poll in 0..2 {
            runner.start_due(later_ms);
        }
        assert_eq!(runner.passes.len(), 2, "a bucket has one pass at a time");
        let left = async |at: usize| backend.client.count(buckets[at]).await.unwrap().objects;
        runner.passes.join_next().await;
        assert_eq!((left(0).await > 0, left(1).await), (true, 0));
        runner.passes.join_next().await;
        assert_eq!(left(0).await, 0);
    }
}
