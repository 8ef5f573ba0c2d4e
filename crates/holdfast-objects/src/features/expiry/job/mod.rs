//! Applies the lifecycle rules of each bucket: after every midnight UTC, and when they have changed.
//!
//! Each member passes through its own index shards (`jobs/shard_shares.rs`), from their checkpoints (`checkpoints.rs`).
//! A step of a pass lists about a page, expires one version each of a batch of keys, or aborts an upload.
//! `expiry/version_walk.rs` puts the versions of a key in order.
//!
//! **Invariant**: objects are deleted only by rules that a majority has confirmed within the last
//! second, by a trusted time (rule J2), and once the bucket's target has them and has not taken over (rule J3). The
//! listing only proposes versions; each is judged again by a confirmed read (rule J1).

mod checkpoints;

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use holdfast_core::registry::{Registry, bucket_setting_name};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::version::VersionRank;
use holdfast_core::wire::request::UploadInfo;
use holdfast_s3::configuration::lifecycle::{LIFECYCLE, LifecycleRules};
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use metrics::{counter, describe_counter};
use tracing::{info, warn};

use super::expire::{aging_since_ms, expire, expire_noncurrent};
use super::version_walk::VersionWalk;
use super::{Successor, earliest_expiration};
use crate::access::audited::AuditedKey;
use crate::backend::Backend;
use crate::error::{BackendResult, OperationError};
use crate::features::FeatureState;
use crate::features::audit::audit_job_on_key;
use crate::features::replication::unsent::UnsentVersions;
use crate::jobs::shard_shares::own_shards;
use crate::jobs::{Job, await_registry};
use crate::operations::ObjectRef;
use crate::storage::listing::{ListedVersion, UploadPosition, VersionQuery, page_of_shard, page_of_uploads};
use checkpoints::{ExpiryCheckpoints, ShardCheckpoint, retry_ms};

/// How often we check which lifecycle passes are due. Gossip notices a wrong clock sooner (rule S4).
const POLL_MS: u64 = 30_000;
/// How often a pass stores its checkpoints. A restart repeats this much work, and the page that was under way.
const SAVE_EVERY_MS: u64 = 20_000;
/// A lifecycle pass stores checkpoints only after examining this many versions, however long it has been running.
const SAVED_FROM_VERSIONS: usize = 100;
/// After this time, one step of a lifecycle pass begins no further listing.
const LISTINGS_FOR: Duration = Duration::from_secs(1);
/// How many expired keys are deleted concurrently, so that the deletions share disk syncs.
const AT_ONCE: usize = 16;
/// How often a pass reads its rules from a majority. A node that is cut off stops deleting within this time.
const CONFIRMED_FOR: Duration = Duration::from_secs(1);

const EXAMINED: &str = "holdfast_lifecycle_examined_total";
const EXPIRED: &str = "holdfast_lifecycle_expired_total";
const FAILURES: &str = "holdfast_lifecycle_failures_total";
const UNSAVED: &str = "holdfast_lifecycle_checkpoint_failures_total";

pub(crate) struct Lifecycle {
    backend: Arc<Backend>,
    checkpoints: ExpiryCheckpoints,
}

/// A bucket, the document of its lifecycle rules, and the index shards that this node expires.
#[derive(Clone)]
pub(crate) struct BucketRules {
    bucket: Arc<Bucket>,
    document: Arc<str>,
    shards: Vec<u16>,
}

/// Compares only the bucket's id, rules and shards, so that other changes of its row start no new pass.
impl PartialEq for BucketRules {
    fn eq(&self, other: &Self) -> bool {
        self.bucket.settings.id == other.bucket.settings.id
            && self.document == other.document
            && self.shards == other.shards
    }
}

/// The versions of a key that a listing has shown to be due for expiry, oldest first.
struct DueKey {
    key: String,
    /// Each expired version's rank, with the next newer version, from which it ages. `None` for the current one.
    versions: VecDeque<(VersionRank, Option<Successor>)>,
}

/// One pass through this node's shards of one bucket.
pub(crate) struct ExpiryPass {
    plan: BucketRules,
    /// The time by which the pass judges whether a version has expired.
    at_ms: u64,
    begun: Instant,
    confirmed: Option<Instant>,
    shards_left: VecDeque<u16>,
    /// The index shard that is being scanned for expired objects.
    shard: Option<u16>,
    checkpoint: ShardCheckpoint,
    walk: VersionWalk,
    /// Where the next page of multipart uploads begins, or `None` when all are listed.
    after_upload: Option<UploadPosition>,
    /// The keys that the last listed page has shown to be due for expiry.
    due_keys: VecDeque<DueKey>,
    due_uploads: VecDeque<UploadInfo>,
    /// The shards whose checkpoints have changed since they were stored.
    unsaved: BTreeSet<u16>,
    /// When the pass last stored or resumed a checkpoint. If `None`, the pass stores no checkpoint at its end.
    saved: Option<Instant>,
    /// The earliest time at which one of the visited shards is due for expiry again.
    next_ms: u64,
    /// Whether the pass has walked each of its shards to the end.
    is_whole: bool,
    /// The versions that the replication target still lacks, or `None` if the bucket is not replicated.
    unsent: Option<UnsentVersions>,
    /// How many versions are due for expiry, but wait to be replicated first.
    waiting: u64,
    examined: usize,
    expired: u64,
    failure: Option<OperationError>,
}

impl Lifecycle {
    pub(crate) fn new(backend: &Arc<Backend>) -> Self {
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
        describe_counter!(UNSAVED, "Failed attempts to store the progress of a lifecycle pass.");
        counter!(UNSAVED).absolute(0);
        Self {
            backend: Arc::clone(backend),
            checkpoints: ExpiryCheckpoints::default(),
        }
    }

    async fn save(&self, pass: &mut ExpiryPass) {
        let saved = self
            .checkpoints
            .save(&self.backend, pass.plan.bucket.settings.id, &mut pass.unsaved)
            .await;
        counter!(UNSAVED).increment(saved.is_err().into());
        pass.saved = Some(Instant::now());
    }

    /// Reports in the status whether the pass has postponed expiries because the replica was unreachable (rule J3).
    fn report_held_keys(&self, pass: &ExpiryPass) {
        let bucket = &pass.plan.bucket.name;
        let cause = pass.unsent.as_ref().and_then(|it| it.unreported_failure.as_deref());
        if let Some(cause) = cause {
            warn!(
                bucket,
                cause, "expiry waits, because this node cannot reach the replica; check its route to the remote"
            );
        }
        let why = cause.map(|cause| format!("expiry waits, because this node cannot reach the replica: {cause}"));
        let activity = &FeatureState::of(&self.backend).replication;
        activity.change_held_expiries(&self.backend.conditions, |held| {
            held.remove(bucket);
            held.extend(why.map(|why| (bucket.clone(), why)));
        });
    }
}

impl Job for Lifecycle {
    const NAME: &'static str = "lifecycle";
    const PAUSE_FACTOR: u32 = 3;

    type Plan = BucketRules;
    type Checkpoint = ExpiryPass;

    fn units(&self) -> Vec<(String, BucketRules)> {
        let (registry, mut units, mut ids) = (self.backend.client.registry(), Vec::new(), HashSet::new());
        for (bucket, document) in with_rules(&registry) {
            ids.insert(bucket.settings.id);
            let shards = own_shards(&self.backend, &bucket);
            if !shards.is_empty() {
                units.push((
                    bucket.name.clone(),
                    BucketRules {
                        bucket,
                        document,
                        shards,
                    },
                ));
            }
        }
        self.checkpoints.retain(|id| ids.contains(&id));
        let activity = &FeatureState::of(&self.backend).replication;
        activity.change_held_expiries(&self.backend.conditions, |held| {
            held.retain(|bucket, _| units.iter().any(|(name, _)| name == bucket));
        });
        units
    }

    async fn await_units(&self) {
        await_registry(&self.backend, |registry| with_rules(registry).next().is_some()).await;
    }

    fn poll_interval(&self) -> Duration {
        Duration::from_millis(POLL_MS.min(self.backend.lifecycle_day_ms / 10))
    }

    fn clock_ms(&self) -> Option<u64> {
        self.backend.trusted_clock_ms()
    }

    fn begin(&self, _: &str, plan: &BucketRules, at_ms: u64) -> ExpiryPass {
        ExpiryPass {
            plan: plan.clone(),
            at_ms,
            begun: Instant::now(),
            confirmed: None,
            shards_left: plan.shards.clone().into(),
            shard: None,
            checkpoint: ShardCheckpoint::default(),
            walk: VersionWalk::default(),
            after_upload: None,
            due_keys: VecDeque::new(),
            due_uploads: VecDeque::new(),
            unsaved: BTreeSet::new(),
            saved: None,
            next_ms: u64::MAX,
            is_whole: true,
            unsent: None,
            waiting: 0,
            examined: 0,
            expired: 0,
            failure: None,
        }
    }

    async fn step(&self, pass: &mut ExpiryPass) -> ControlFlow<()> {
        let save_every = Duration::from_millis(SAVE_EVERY_MS.min(self.backend.lifecycle_day_ms));
        if pass.examined >= SAVED_FROM_VERSIONS && pass.saved.unwrap_or(pass.begun).elapsed() >= save_every {
            self.save(pass).await;
        }
        // One step lists several shards of a small bucket, so that the bucket need not wait for a turn per shard.
        let (begun, examined_max) = (Instant::now(), pass.examined + PAGE_ENTRIES_MAX as usize);
        loop {
            let has_deleted = pass.has_deletions();
            pass.advance(self).await.unwrap_or_else(|error| {
                pass.fail(error);
                ControlFlow::Break(())
            })?;
            if has_deleted || pass.examined >= examined_max || begun.elapsed() >= LISTINGS_FOR {
                return ControlFlow::Continue(());
            }
        }
    }

    async fn finish(&self, mut pass: ExpiryPass) -> u64 {
        pass.is_whole &= pass.shard.is_none() && pass.shards_left.is_empty();
        if pass.saved.is_some() {
            self.save(&mut pass).await;
        }
        self.report_held_keys(&pass);
        let ExpiryPass {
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
        if is_whole {
            pass.next_ms
        } else {
            pass.next_ms.min(retry_ms(pass.at_ms, self.backend.lifecycle_day_ms))
        }
    }
}

pub(crate) fn setting_of(bucket: &Bucket) -> String {
    bucket_setting_name(bucket.settings.id, LIFECYCLE.name)
}

/// The buckets with lifecycle rules, except those with a source, whose expiries an operator reviews first (rule M9).
fn with_rules(registry: &Registry) -> impl Iterator<Item = (Arc<Bucket>, Arc<str>)> {
    registry
        .buckets()
        .filter(|bucket| !bucket.settings.has_source())
        .filter_map(|bucket| Some((bucket.clone(), registry.setting(&setting_of(bucket))?.clone())))
}

impl ExpiryPass {
    /// Advances the pass. Returns `Break` after its last shard, or if the bucket's lifecycle rules have changed.
    async fn advance(&mut self, job: &Lifecycle) -> BackendResult<ControlFlow<()>> {
        let (backend, day_ms) = (&*job.backend, job.backend.lifecycle_day_ms);
        let Some(shard) = self.shard else {
            return Ok(self.open_next_shard(job).await);
        };
        if !own_shards(backend, &self.plan.bucket).contains(&shard) {
            // The member that normally expires this shard is back. Drop our checkpoint, which would overwrite its own.
            self.unsaved.remove(&shard);
            (self.shard, self.is_whole) = (None, false);
            return Ok(ControlFlow::Continue(()));
        }
        // The replication target may be slow, so we ask it before we confirm the lifecycle rules.
        self.hold_if_replaced(&job.backend).await;
        let rules = backend.parsed::<LifecycleRules>(self.plan.document.clone())?;
        if !self.confirm_rules(backend).await? || !self.follow_replication(backend).await? {
            return Ok(ControlFlow::Break(()));
        }
        if let Err(error) = self.advance_shard(backend, &rules, shard).await {
            self.fail(error);
            (self.shard, self.is_whole) = (None, false);
            // Restart a failing lifecycle scan after a day, so that one bad page cannot block the keys before it.
            self.checkpoint.has_ended = self.at_ms >= self.checkpoint.began_ms + day_ms;
        }
        // Advance the checkpoint only when all listed keys are expired, or a restart would skip the remaining ones.
        if self.due_keys.is_empty() {
            self.walk.after_key().clone_into(&mut self.checkpoint.after);
            job.checkpoints
                .note(self.plan.bucket.settings.id, shard, self.checkpoint.clone());
            self.unsaved.insert(shard);
        }
        self.close_shard_if_ended(day_ms);
        Ok(ControlFlow::Continue(()))
    }

    async fn open_next_shard(&mut self, job: &Lifecycle) -> ControlFlow<()> {
        let Some(shard) = self.shards_left.pop_front() else {
            return ControlFlow::Break(());
        };
        let BucketRules { bucket, document, .. } = &self.plan;
        let new = ShardCheckpoint::new(bucket, document, self.at_ms);
        self.checkpoint = job
            .checkpoints
            .resume(&job.backend, bucket.settings.id, shard, new.clone())
            .await;
        if self.checkpoint != new && !self.checkpoint.has_ended {
            self.saved.get_or_insert(self.begun);
        }
        (self.shard, self.walk) = (Some(shard), VersionWalk::after(self.checkpoint.after.clone()));
        // Multipart uploads can only be listed for a whole bucket, so the lifecycle scan of shard 0 aborts them.
        self.after_upload = (shard == 0).then(UploadPosition::default);
        (self.due_keys, self.due_uploads) = Default::default();
        self.close_shard_if_ended(job.backend.lifecycle_day_ms);
        ControlFlow::Continue(())
    }

    fn has_deletions(&self) -> bool {
        !self.due_keys.is_empty() || !self.due_uploads.is_empty()
    }

    fn close_shard_if_ended(&mut self, day_ms: u64) {
        if self.checkpoint.has_ended {
            (self.shard, self.next_ms) = (None, self.next_ms.min(self.checkpoint.next_walk_ms(day_ms)));
        }
    }

    async fn advance_shard(&mut self, backend: &Backend, rules: &LifecycleRules, shard: u16) -> BackendResult<()> {
        let has_versions = self.plan.bucket.settings.versioning.has_versions();
        if !self.due_keys.is_empty() {
            self.expire_batch(backend, rules).await;
        } else if let Some(prefix) = rules.prefixes(has_versions).get(self.checkpoint.prefixes_done) {
            self.list_keys(backend, rules, shard, prefix).await?;
        } else if let Some(upload) = self.due_uploads.pop_front() {
            // Aborts on a majority, because one outdated home may show a completed upload as still open.
            let mut on_majority = Bucket::clone(&self.plan.bucket);
            on_majority.settings = on_majority.settings.on_majority();
            let aborted = ObjectRef::unchecked(backend, &on_majority, &upload.key)
                .abort_upload(upload.id)
                .await;
            if aborted.is_ok() {
                let audited = AuditedKey {
                    operation: "AbortMultipartUpload",
                    bucket: &self.plan.bucket,
                    key: &upload.key,
                    version: None,
                };
                audit_job_on_key(backend, audited, "lifecycle", Some("S3.DELETE.UPLOAD"));
            }
            self.note(aborted.map(|()| true));
        } else if let Some(after) = self.after_upload.take().filter(|_| rules.aborts_uploads()) {
            self.list_uploads(backend, rules, after).await?;
        } else {
            self.checkpoint.has_ended = true;
        }
        Ok(())
    }

    /// Finds the versions of the next page that may have expired.
    async fn list_keys(
        &mut self,
        backend: &Backend,
        rules: &LifecycleRules,
        shard: u16,
        prefix: &str,
    ) -> BackendResult<()> {
        let bucket = &self.plan.bucket;
        let query = VersionQuery {
            prefix,
            delimiter: "",
            after: self.walk.position(),
            count_max: PAGE_ENTRIES_MAX,
        };
        let page = page_of_shard(&backend.client, bucket, shard, query).await?;
        let listed: Vec<ListedVersion<'_>> = page.versions().collect();
        let entries: Vec<_> = listed.iter().map(|one| (one.key, one.rank, one.modified_ms)).collect();
        let (visits, is_over) = self
            .walk
            .take(&entries, page.next.as_ref().map(|next| next.key.as_str()));
        for visit in visits {
            self.examined += visit.len();
            counter!(EXAMINED).increment(visit.len() as u64);
            let mut versions = VecDeque::new();
            for (older, &(index, successor)) in visit.iter().enumerate() {
                let version = &listed[index];
                // A current marker must stay as long as an older version remains below it.
                let is_needed = version.is_marker && successor.is_none() && versions.len() < older;
                let earliest = earliest_expiration(backend, bucket, rules, version, successor);
                if !is_needed && earliest.is_some_and(|earliest| earliest.at_ms <= self.at_ms) {
                    let is_unsent = |unsent: &UnsentVersions| {
                        let holds =
                            |date_ms| unsent.holds(version.key, date_ms, version.is_marker, successor.is_none());
                        // A clock that was behind may have dated the version before the replication began.
                        holds(version.modified_ms) || holds(aging_since_ms(version.rank.dot, version.modified_ms))
                    };
                    if self.unsent.as_ref().is_some_and(is_unsent) {
                        // Newer versions must not expire either: this unreplicated one ages from the next newer one.
                        self.waiting += 1;
                        self.checkpoint.needs_retry = true;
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
            self.checkpoint.prefixes_done += 1;
            self.walk = VersionWalk::default();
        }
        Ok(())
    }

    /// Takes a batch of keys that have expired versions, and deletes or hides the oldest such version of each.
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
                // Newer versions expire in a later pass, because the version that failed ages from the next newer one.
                self.walk.leave_long_key();
            } else if !due.versions.is_empty() {
                self.due_keys.push_back(due);
            }
            self.note(result);
        }
    }

    async fn expire_oldest(&self, backend: &Backend, rules: &LifecycleRules, due: &DueKey) -> BackendResult<bool> {
        let object = ObjectRef::unchecked(backend, &self.plan.bucket, &due.key);
        match due.versions.front() {
            Some(&(rank, Some(successor))) => expire_noncurrent(object, rules, (rank, successor), self.at_ms).await,
            Some(&(rank, None)) => expire(object, rules, rank, self.at_ms).await,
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

    /// Whether the bucket's lifecycle rules, features and versioning are still those with which the pass began.
    async fn confirm_rules(&mut self, backend: &Backend) -> BackendResult<bool> {
        let (client, BucketRules { bucket, document, .. }) = (&backend.client, &self.plan);
        // Every step checks the cached rules, as a change may be acknowledged at once. Only deletions need a majority.
        let current = if !self.has_deletions() || self.confirmed.is_some_and(|at| at.elapsed() < CONFIRMED_FOR) {
            client.setting(&setting_of(bucket)).await?
        } else {
            self.confirmed = Some(Instant::now());
            client.confirmed_setting(&setting_of(bucket)).await?
        };
        // The pass has an old copy of the bucket's row. If tags were changed for the first time since, it would
        // judge by stale tags. If versioning has changed, the homes would refuse its writes (rule V4).
        let is_same =
            |row: Arc<Bucket>| row.access.features == bucket.access.features && row.versions == bucket.versions;
        let has_same_rules = current.as_ref() == Some(document) || client.is_planted(Planted::ReplacedRulesApplied);
        Ok(has_same_rules && client.bucket(&bucket.name).await?.is_some_and(is_same))
    }

    /// Reads which versions the replication target lacks, once per lifecycle pass. Returns false if the replication
    /// rules have changed since the expired keys were listed.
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

    /// Postpones the expiry of replicated keys to a later pass, if their replica may have been promoted (rule J3).
    async fn hold_if_replaced(&mut self, backend: &Arc<Backend>) {
        let Some(unsent) = &mut self.unsent else { return };
        let replicated = self.due_keys.iter().filter(|due| unsent.is_replicated(&due.key));
        let count: usize = replicated.map(|due| due.versions.len()).sum();
        if count > 0 && unsent.may_be_replaced(backend, &self.plan.bucket).await {
            self.due_keys.retain(|due| !unsent.is_replicated(&due.key));
            self.waiting += count as u64;
            self.checkpoint.needs_retry = true;
        }
    }

    fn note(&mut self, is_removed: BackendResult<bool>) {
        let removed = u64::from(is_removed == Ok(true));
        counter!(EXPIRED).increment(removed);
        self.expired += removed;
        if let Err(error) = is_removed {
            self.checkpoint.needs_retry = true;
            self.fail(error);
        }
    }

    fn fail(&mut self, error: OperationError) {
        counter!(FAILURES).increment(1);
        self.failure = Some(error);
    }
}

#[cfg(test)]
mod tests;
