//! Runs the replication of each bucket on one node, and deletes the queue of rules that are gone (rule M12).
//!
//! The queue and the progress are stored, so the node that takes a bucket over continues from there.
//!
//! **Weak**: if the need for a pass cannot be stored, a crash loses it. The daily pass then takes its place.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use holdfast_core::registry::{Registry, bucket_setting_name};
use holdfast_core::types::bucket::{Bucket, BucketState};
use holdfast_core::types::ids::BucketId;
use holdfast_node::cluster::remotes::REPLICATION_ORDERS;
use holdfast_s3::configuration::replication::REPLICATION;
use metrics::counter;
use tokio::time::sleep;
use tracing::warn;

use super::announcements::Announcements;
use super::late_requests::{ANNOUNCEMENT_SETTLES_WITHIN, ARRIVES_WITHIN};
use super::queue::ReplicationQueue;
use super::renewal::AnnouncementEnd;
use super::run::{ANNOUNCEMENTS_EXPIRED, ReplicationRun, describe_metrics};
use super::state::{ReplicationOrders, ReplicationProgress};
use crate::backend::Backend;
use crate::error::BackendResult;
use crate::features::FeatureState;
use crate::jobs::{Job, await_registry, is_mine};

const POLL: Duration = Duration::from_millis(500);
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// A replication job that has yielded to another node resumes after this long without that node's announcement. It must
/// exceed the time for which that node delays deleting queue entries, or resuming would restart that delay.
const OTHER_JOB_ENDED_AFTER: Duration = ANNOUNCEMENT_SETTLES_WITHIN.saturating_add(Duration::from_secs(10));
/// A queue is deleted this long after its replication rules, when the writes that began under them have been queued.
const CLEAR_AFTER: Duration = Duration::from_secs(40);

pub(crate) struct Replications(Arc<Backend>);

impl Replications {
    pub(crate) fn new(backend: &Arc<Backend>) -> Self {
        describe_metrics();
        Self(Arc::clone(backend))
    }
}

/// The inputs of a bucket's replication job. When any of them changes, the job restarts.
#[derive(Clone, PartialEq)]
pub(crate) struct ReplicationPlan {
    id: BucketId,
    since_ms: u64,
    is_demoted: bool,
    /// The document of the replication rules, or `None` if the rules or the bucket are gone.
    rules: Option<Arc<str>>,
}

fn live_bucket(registry: &Registry, id: BucketId) -> Option<&Arc<Bucket>> {
    registry
        .bucket_by_id(id)
        .filter(|bucket| bucket.state != BucketState::Deleted)
}

fn plan_of(registry: &Registry, id: BucketId) -> Option<ReplicationPlan> {
    let orders = ReplicationOrders::parse(registry.setting(&ReplicationOrders::setting_name(id)))?;
    let rules = registry.setting(&bucket_setting_name(id, REPLICATION.name));
    Some(ReplicationPlan {
        id,
        since_ms: orders.since_ms,
        is_demoted: live_bucket(registry, id).is_some_and(|bucket| bucket.settings.has_source()),
        rules: rules.filter(|_| live_bucket(registry, id).is_some()).cloned(),
    })
}

fn plans(registry: &Registry) -> impl Iterator<Item = ReplicationPlan> {
    let ids = registry
        .setting_names()
        .filter_map(|name| name.strip_prefix(REPLICATION_ORDERS));
    ids.filter_map(|id| plan_of(registry, BucketId(u64::from_str_radix(id, 16).ok()?)))
}

/// Stores that replication passes are due, for jobs that ended before they could, and retries until that succeeds. It
/// runs apart from the jobs, as the bucket may have moved to another node. If not, its next job here inherits the pass.
pub(crate) async fn store_owed_passes(backend: Arc<Backend>) {
    let activity = &FeatureState::of(&backend).replication;
    loop {
        activity.has_unsaved_passes.notified().await;
        let mut owed = Vec::from_iter(activity.unsaved_passes.lock().clone());
        owed.sort_unstable();
        for (id, after_ms) in owed {
            if store_owed_pass(&backend, id, after_ms).await.is_ok() {
                let is_open = |other: &BucketId, ms: &mut u64| *other != id || *ms > after_ms;
                activity.unsaved_passes.lock().retain(is_open);
            }
        }
        if !activity.unsaved_passes.lock().is_empty() {
            sleep(RETRY_AFTER).await;
            activity.has_unsaved_passes.notify_one();
        }
    }
}

/// Records in the stored progress that a pass is due, so that any node's job finds it.
async fn store_owed_pass(backend: &Backend, id: BucketId, after_ms: u64) -> BackendResult<()> {
    let plan = plan_of(&backend.client.registry(), id);
    let Some(plan) = plan.filter(|plan| plan.rules.is_some()) else {
        return Ok(());
    };
    let (read, _) = ReplicationProgress::read_record(backend, id).await?;
    let mut progress = ReplicationProgress::merged(&read, plan.since_ms);
    progress.owe_pass(after_ms);
    progress.write(backend, id, read.record.context().clone()).await
}

impl Job for Replications {
    const NAME: &'static str = "replication";
    const PAUSE_FACTOR: u32 = 0;

    type Plan = ReplicationPlan;
    type Checkpoint = ReplicationPlan;

    fn units(&self) -> Vec<(String, ReplicationPlan)> {
        let registry = self.0.client.registry();
        let units = plans(&registry).map(|plan| (ReplicationOrders::setting_name(plan.id), plan));
        units.collect()
    }

    async fn await_units(&self) {
        await_registry(&self.0, |registry| plans(registry).next().is_some()).await;
    }

    fn poll_interval(&self) -> Duration {
        POLL
    }

    fn begin(&self, _: &str, plan: &ReplicationPlan, _: u64) -> ReplicationPlan {
        plan.clone()
    }

    async fn step(&self, plan: &mut ReplicationPlan) -> ControlFlow<()> {
        let (plan, name) = (&*plan, ReplicationOrders::setting_name(plan.id));
        let is_replaced = async {
            while is_mine(&self.0, &name) && plan_of(&self.0.client.registry(), plan.id).as_ref() == Some(plan) {
                sleep(POLL).await;
            }
        };
        let work = match &plan.rules {
            Some(rules) => self.replicate(plan, rules).boxed(),
            None => self.clear(plan).boxed(),
        };
        let outcome = tokio::select! {
            outcome = work => outcome,
            () = is_replaced => Ok(()),
        };
        if let Err(error) = outcome {
            warn!(bucket = self.0.bucket_name(plan.id), %error, "the job of a replication has failed, and will be retried");
            sleep(RETRY_AFTER).await;
        }
        ControlFlow::Break(())
    }

    async fn finish(&self, _: ReplicationPlan) -> u64 {
        0
    }
}

impl Replications {
    async fn replicate(&self, plan: &ReplicationPlan, rules: &Arc<str>) -> BackendResult<()> {
        let Some(bucket) = live_bucket(&self.0.client.registry(), plan.id).cloned() else {
            return Ok(());
        };
        let run = ReplicationRun::load(&self.0, &bucket, rules, plan.since_ms).await?;
        if run.is_paused() {
            run.report().await;
            return Ok(());
        }
        let loops = async {
            tokio::join!(
                run.report(),
                run.keep_contact(),
                run.keep_announcing(),
                run.drain_queue(),
                run.run_passes()
            )
        };
        let end = tokio::select! {
            biased;
            end = run.announcement_end() => end,
            _ = loops => return Ok(()),
        };
        match end {
            AnnouncementEnd::Expired => {
                counter!(ANNOUNCEMENTS_EXPIRED).increment(1);
                // Schedules a pass: the HTTP client may have sent a stale request when the frozen process resumed.
                run.owe_pass(self.0.agreed_ms() + ARRIVES_WITHIN.as_millis() as u64);
            }
            AnnouncementEnd::Yielded => {
                drop(run);
                self.await_other_jobs(plan).await;
            }
        }
        Ok(())
    }

    /// Polls the stored progress until no node has renewed its announcement for [`OTHER_JOB_ENDED_AFTER`].
    async fn await_other_jobs(&self, plan: &ReplicationPlan) {
        let (mut known, mut announced) = (Announcements::default(), Instant::now());
        while announced.elapsed() < OTHER_JOB_ENDED_AFTER {
            let stored = ReplicationProgress::read(&self.0, plan.id, plan.since_ms).await;
            if stored.is_ok_and(|stored| known.merge(&stored.senders).is_some()) {
                announced = Instant::now();
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// Deletes the queue of removed rules. A majority confirms the removal, as a cut-off node may miss new rules.
    async fn clear(&self, plan: &ReplicationPlan) -> BackendResult<()> {
        let (backend, id) = (&*self.0, plan.id);
        sleep(CLEAR_AFTER).await;
        let (setting, confirmed_ms) = (bucket_setting_name(id, REPLICATION.name), backend.agreed_ms());
        if backend.client.confirmed_setting(&setting).await?.is_some() {
            if backend
                .client
                .buckets()
                .await?
                .iter()
                .any(|bucket| bucket.settings.id == id)
            {
                return Ok(());
            }
            // Removes a deleted bucket's rules, because a gateway that deletes a bucket may not remove that setting.
            backend.client.change_setting(&setting, |_| None).await?;
        }
        ReplicationQueue { backend, bucket: id }.clear(confirmed_ms).await?;
        ReplicationProgress::delete(backend, id).await?;
        let unless_renewed = |orders: Option<ReplicationOrders>| orders.filter(|it| it.since_ms != plan.since_ms);
        ReplicationOrders::change(backend, id, unless_renewed).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_node::clock::unix_ms;
    use holdfast_node::cluster::CreateBucket;

    use super::*;
    use crate::backend::BackendConfig;
    use crate::features;
    use crate::features::replication::REPLICATION_BEHIND;
    use crate::features::replication::queue::QueueCount;
    use crate::server::MemoryNode;
    use crate::storage::hidden_buckets::HiddenBucket;

    /// Returns a backend, its bucket `box`, and the replication rules of that bucket. No job runs.
    async fn replicated_bucket() -> (Arc<Backend>, Arc<Bucket>, Arc<str>) {
        let backend = features::new_backend(MemoryNode::start("key", "secret"), &BackendConfig::default());
        let backend = Arc::new(backend);
        let created = backend.client.create_bucket("box", CreateBucket::default()).await;
        let bucket = created.unwrap().bucket;
        let id = bucket.settings.id;
        let rules = "<ReplicationConfiguration><Role>offsite</Role><Rule><Status>Enabled</Status>\
                     <Destination><Bucket>copy</Bucket></Destination></Rule></ReplicationConfiguration>";
        let rules: Arc<str> = Arc::from(&*REPLICATION.document_of(rules).unwrap());
        HiddenBucket::Replication.create(&backend.client).await.unwrap();
        let orders = |_| Some(ReplicationOrders::default());
        ReplicationOrders::change(&backend, id, orders).await.unwrap();
        let set = backend.set_configuration(&bucket, REPLICATION, Some(&rules));
        set.await.unwrap();
        (backend, bucket, rules)
    }

    /// After a takeover, writes stayed in the queue for 20 s, and the status gave no reason.
    #[tokio::test]
    async fn the_status_says_that_writes_wait_for_another_job() {
        let (backend, bucket, rules) = replicated_bucket().await;
        let run = ReplicationRun::load(&backend, &bucket, &rules, 0).await.unwrap();
        let cause = |waiting, lag_ms: u64| {
            let mut count = QueueCount::default();
            (count.waiting, count.oldest_ms) = (waiting, Some(unix_ms() - lag_ms));
            run.publish(&count);
            backend
                .conditions
                .all()
                .remove(REPLICATION_BEHIND)
                .map(|raised| raised.detail)
        };
        assert_eq!(cause(1, 15_000), None);
        run.sender.late_requests.lock().note_other_job(Instant::now());
        assert!(cause(1, 15_000).is_some_and(|cause| cause.contains("another node's job")));
        assert_eq!((cause(1, 0), cause(0, 15_000)), (None, None));
    }

    /// After an expired announcement the owed pass was saved once. If that failed, the replica stayed wrong and *up to date*.
    #[tokio::test]
    async fn an_owed_pass_outlives_a_job_that_has_not_saved_it() {
        let (backend, bucket, rules) = replicated_bucket().await;
        let (id, after_ms) = (bucket.settings.id, backend.agreed_ms() + 100_000);
        let load = async || ReplicationRun::load(&backend, &bucket, &rules, 0).await.unwrap();
        load().await.owe_pass(after_ms);
        let successor = load().await;
        assert_eq!(successor.progress.lock().unqueued_until_ms, after_ms);
        drop(successor);
        // No job of the bucket runs on this node any more.
        tokio::spawn(store_owed_passes(Arc::clone(&backend)));
        while !FeatureState::of(&backend).replication.unsaved_passes.lock().is_empty() {
            sleep(POLL).await;
        }
        let stored = ReplicationProgress::read(&backend, id, 0).await.unwrap();
        assert_eq!(stored.unqueued_until_ms, after_ms);
    }
}
