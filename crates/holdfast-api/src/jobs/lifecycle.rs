//! Applies the lifecycle rules of each bucket: after every midnight UTC, and when they have changed.
//!
//! **Invariant**: objects are deleted only by rules that a majority has confirmed within the last
//! second, and by a time that the other members' clocks have had the chance to contradict.
//!
//! **Weak**: a pass begins again after a restart. A single node cannot tell that its clock is wrong.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::TryStreamExt;
use futures_util::future::join_all;
use holdfast_core::bucket::Bucket;
use holdfast_core::ids::BucketId;
use holdfast_core::registry::bucket_setting_name;
use holdfast_s3::lifecycle::{LIFECYCLE, LifecycleRules};
use metrics::{counter, describe_counter};
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{info, warn};

use super::is_mine;
use crate::clock::now_ms;
use crate::operations::{Backend, BackendResult, OperationError, visible_in};

/// The time between two looks at what is due. Gossip notices a wrong clock sooner (rule S4).
const LOOK_MS: u64 = 30_000;
/// A pass with failures is repeated after this part of a day.
const RETRIES_PER_DAY: u64 = 24;
/// Deletions that share a sync of the disks.
const AT_ONCE: usize = 16;
/// Each step is followed by so many times its duration at rest, so a busy cluster slows the job down.
const REST_FACTOR: u32 = 3;
/// Less than a change of the rules waits for its answer.
const CONFIRMED_FOR: Duration = Duration::from_secs(1);

const EXAMINED: &str = "holdfast_lifecycle_examined_total";
const EXPIRED: &str = "holdfast_lifecycle_expired_total";
const FAILURES: &str = "holdfast_lifecycle_failures_total";

pub(super) async fn run(backend: Arc<Backend>, mut registry_changes: watch::Receiver<()>) {
    describe_counter!(EXAMINED, "Objects that this node has compared with lifecycle rules.");
    describe_counter!(
        EXPIRED,
        "Objects and uploads that this node has removed by lifecycle rules."
    );
    describe_counter!(FAILURES, "Steps of lifecycle passes that failed and will be repeated.");
    counter!(FAILURES).absolute(0);
    let day_ms = backend.lifecycle_day_ms;
    // The rules of each bucket's last pass, and when the next one is due.
    let mut passed: HashMap<BucketId, (Arc<str>, u64)> = HashMap::new();
    loop {
        while with_rules(&backend).is_empty() {
            if registry_changes.changed().await.is_err() {
                return;
            }
        }
        let Some(at_ms) = trusted_time(&backend).await else {
            continue;
        };
        let mut before = std::mem::take(&mut passed);
        for (bucket, document) in with_rules(&backend) {
            let id = bucket.settings.id;
            if let Some(last) = before
                .remove(&id)
                .filter(|(rules, due_ms)| *rules == document && at_ms < *due_ms)
            {
                passed.insert(id, last);
            } else if is_mine(&backend, &bucket.name) {
                let is_whole = Pass::run(&backend, &bucket, &document, at_ms).await;
                let period_ms = if is_whole { day_ms } else { day_ms / RETRIES_PER_DAY };
                passed.insert(id, (document, (at_ms + 1).next_multiple_of(period_ms)));
            }
        }
    }
}

fn setting_of(bucket: &Bucket) -> String {
    bucket_setting_name(bucket.settings.id, LIFECYCLE.name)
}

fn with_rules(backend: &Backend) -> Vec<(Arc<Bucket>, Arc<str>)> {
    let registry = backend.client.registry();
    registry
        .buckets()
        .filter_map(|bucket| Some((bucket.clone(), registry.setting(&setting_of(bucket))?.clone())))
        .collect()
}

/// Reads the clock, and waits to see whether the others object.
async fn trusted_time(backend: &Backend) -> Option<u64> {
    let is_trusted = || {
        let view = backend.server.view();
        view.clock_off_ms.is_none() && 2 * view.members.iter().filter(|member| member.up).count() > view.members.len()
    };
    let at_ms = is_trusted().then(now_ms);
    sleep(Duration::from_millis(LOOK_MS.min(backend.lifecycle_day_ms / 10))).await;
    at_ms.filter(|at_ms| *at_ms <= now_ms() && is_trusted())
}

/// One pass through one bucket.
struct Pass<'a> {
    backend: &'a Backend,
    bucket: &'a Bucket,
    document: &'a Arc<str>,
    at_ms: u64,
    working_since: Instant,
    confirmed: Option<Instant>,
    expired: u64,
    failure: Option<OperationError>,
}

impl<'a> Pass<'a> {
    /// Returns whether all that was due is done.
    async fn run(backend: &'a Backend, bucket: &'a Bucket, document: &'a Arc<str>, at_ms: u64) -> bool {
        let begun = Instant::now();
        let mut pass = Self {
            backend,
            bucket,
            document,
            at_ms,
            working_since: begun,
            confirmed: None,
            expired: 0,
            failure: None,
        };
        let ended = pass.walk().await;
        let is_whole = ended == Ok(true);
        pass.note(ended.map(|_| false));
        let (bucket, expired, seconds) = (&bucket.name, pass.expired, begun.elapsed().as_secs());
        match &pass.failure {
            Some(error) => warn!(
                bucket,
                expired, "lifecycle rules will be applied again within an hour: {error}"
            ),
            None => info!(bucket, expired, seconds, is_whole, "lifecycle rules were applied"),
        }
        is_whole && pass.failure.is_none()
    }

    /// Returns false if the rules have changed meanwhile.
    async fn walk(&mut self) -> BackendResult<bool> {
        let Self {
            backend, bucket, at_ms, ..
        } = *self;
        let rules = backend.parsed::<LifecycleRules>(self.document.clone())?;
        for prefix in rules.prefixes() {
            let mut next = Some(String::new());
            while let Some(after) = next {
                let page = backend.page_of_keys(bucket, prefix, &after).await?;
                counter!(EXAMINED).increment(page.entries.len() as u64);
                let mut due = Vec::new();
                for object in visible_in(&page) {
                    let earliest = backend.earliest_expiration(bucket, &rules, &object);
                    due.extend(earliest.filter(|earliest| earliest.at_ms <= at_ms).map(|_| object.key));
                }
                if !self.expire(&rules, &due).await? {
                    return Ok(false);
                }
                next = page.next;
            }
        }
        let mut uploads = backend.open_uploads(bucket);
        while rules.aborts_uploads()
            && let Some(upload) = uploads.try_next().await?
        {
            if rules
                .of_upload(&upload.key, upload.created_ms, backend.lifecycle_day_ms)
                .is_some_and(|abort| abort.at_ms <= at_ms)
            {
                if !self.rest_and_confirm().await? {
                    return Ok(false);
                }
                self.note(
                    backend
                        .object(bucket, &upload.key)
                        .abort_upload(upload.id)
                        .await
                        .map(|()| true),
                );
            }
        }
        Ok(true)
    }

    async fn expire(&mut self, rules: &LifecycleRules, keys: &[&str]) -> BackendResult<bool> {
        let Self {
            backend, bucket, at_ms, ..
        } = *self;
        let mut batches = keys.chunks(AT_ONCE);
        while self.rest_and_confirm().await? {
            let Some(batch) = batches.next() else { return Ok(true) };
            let expiries: Vec<_> = batch
                .iter()
                .map(|key| backend.object(bucket, key).expire(rules, at_ms))
                .collect();
            join_all(expiries)
                .await
                .into_iter()
                .for_each(|result| self.note(result));
        }
        Ok(false)
    }

    /// Returns whether the rules still hold.
    async fn rest_and_confirm(&mut self) -> BackendResult<bool> {
        sleep(self.working_since.elapsed() * REST_FACTOR).await;
        self.working_since = Instant::now();
        if self.confirmed.is_some_and(|at| at.elapsed() < CONFIRMED_FOR) {
            return Ok(true);
        }
        self.confirmed = Some(self.working_since);
        let client = &self.backend.client;
        // Tags may have been changed for the first time, which the row of this pass does not say.
        let is_same = |row: Arc<Bucket>| row.access.features == self.bucket.access.features;
        Ok(client.bucket(&self.bucket.name).await?.is_some_and(is_same)
            && client.confirmed_setting(&setting_of(self.bucket)).await?.as_ref() == Some(self.document))
    }

    fn note(&mut self, is_removed: BackendResult<bool>) {
        counter!(FAILURES).increment(is_removed.is_err().into());
        let removed = u64::from(is_removed == Ok(true));
        counter!(EXPIRED).increment(removed);
        self.expired += removed;
        self.failure = is_removed.err().or(self.failure.take());
    }
}
