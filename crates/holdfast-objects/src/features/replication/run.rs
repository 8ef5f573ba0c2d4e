//! The state that the loops of one bucket's replication job share, and two of those loops: one keeps in contact with
//! the target, and one counts the queue and publishes the progress. The other loops are in `drain.rs` and `pass.rs`.
//!
//! **Invariant**: nothing is sent until the target has proved to be of the kind that it was at the first contact.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use holdfast_core::registry::bucket_setting_name;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::BucketId;
use holdfast_node::cluster::remotes::RemoteAddress;
use holdfast_s3::admin::replication_status::{FAILING_BACK, PROMOTED, PROMOTED_ADVICE};
use holdfast_s3::configuration::lifecycle::LIFECYCLE;
use holdfast_s3::configuration::replication::ReplicationRules;
use metrics::{counter, describe_counter};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::activity::ReplicationFigures;
use super::announcements::Announcements;
use super::backlog::ReplicationBacklog;
use super::key_state::KeyReader;
use super::queue::{QueueCount, ReplicationQueue, lateness_ms};
use super::sender::{FAILURES, KeySender, SENT_BYTES, SENT_VERSIONS};
use super::state::{ReplicationOrders, ReplicationProgress, rules_digest};
use super::target::{ReplicationTarget, SendError, SendResult, TargetKind, identify_target, remote_address};
use crate::backend::Backend;
use crate::error::BackendResult;
use crate::features::FeatureState;

/// The delay of a pass after a rule change. Servers may use the old rules for a 2 s lease, and not queue added keys.
const RULES_SPREAD_MS: u64 = 3_000;
/// An idle job checks its target this often, so that status shows a failure before a write meets it.
const CONTACT_EVERY: Duration = Duration::from_secs(60);
/// Starts the backoff at about half a second, because a target may answer the contact and still refuse all writes.
const SKIPPED_BACKOFF_STEPS: u32 = 2;
const REPORT_EVERY: Duration = Duration::from_secs(1);
const IDLE_COUNT_EVERY: Duration = Duration::from_secs(15);
/// The pause after a count or scan of the replication queue, as a multiple of its duration, as both read tombstones.
pub(super) const PAUSE_FACTOR: u32 = 5;
/// A replication that fails for this long, or lags by `BEHIND_AFTER_MS`, is shown in the cluster's status.
const FAILING_AFTER: Duration = Duration::from_secs(20);
const BEHIND_AFTER_MS: u64 = 60_000;
/// A lag that another node's job causes is shown from this length on, because it usually ends before [`BEHIND_AFTER_MS`].
const BEHIND_OTHER_JOB_AFTER_MS: u64 = 10_000;

pub(super) const ANNOUNCEMENTS_EXPIRED: &str = "holdfast_replication_announcements_expired_total";

/// Which loop of a replication job has failed. If several have, the status shows the first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FailedLoop {
    Contact,
    Count,
    Pass,
}

/// The state of the job's announcement, which permits it to send.
#[derive(Default)]
pub(super) struct OwnAnnouncement {
    /// When the job's current announcement was made, or `None` if it has made none yet.
    pub(super) renewed: Option<Instant>,
    pub(super) must_yield: bool,
    /// The start of the last successful read of the progress record. Callers from before that time need no further read.
    last_read: Option<Instant>,
}

/// The replication of one bucket, for as long as its rules stay the same and it is assigned to this node.
pub(crate) struct ReplicationRun {
    pub(super) backend: Arc<Backend>,
    pub(super) id: BucketId,
    pub(super) name: String,
    pub(super) sender: KeySender,
    pub(super) backlog: Mutex<ReplicationBacklog>,
    pub(super) progress: Arc<Mutex<ReplicationProgress>>,
    /// The progress as last stored. Locked during a write, so that an older progress cannot overwrite a newer one.
    saved: tokio::sync::Mutex<ReplicationProgress>,
    pub(super) announcement: Mutex<OwnAnnouncement>,
    /// Held during a renewal of the announcement, so that concurrent batches share one renewal.
    pub(super) renewals: tokio::sync::Mutex<()>,
    /// Whether requests may be sent to the target. A failure of the target clears it, and the next contact sets it.
    pub(super) is_connected: watch::Sender<bool>,
    failures: Mutex<BTreeMap<FailedLoop, (Instant, String)>>,
    /// When a listing of the queue last returned an entry, in Unix milliseconds.
    pub(super) active_ms: AtomicU64,
    /// The time of the oldest entry that a scan of the replication queue has found since the queue was last counted.
    pub(super) scanned_ms: AtomicU64,
}

pub(crate) fn describe_metrics() {
    describe_counter!(SENT_VERSIONS, "Versions and deletions that this node has replicated.");
    describe_counter!(SENT_BYTES, "Bytes of the versions that this node has replicated.");
    describe_counter!(
        FAILURES,
        "Attempts to reach a target or to send a key that failed and will be repeated."
    );
    describe_counter!(
        ANNOUNCEMENTS_EXPIRED,
        "Restarts of a replication, because this node was frozen or could not renew its announcement in time."
    );
    for name in [SENT_VERSIONS, SENT_BYTES, FAILURES, ANNOUNCEMENTS_EXPIRED] {
        // Starts the counter at zero, because an alert on its growth needs a first value.
        counter!(name).increment(0);
    }
}

impl ReplicationRun {
    pub(crate) async fn load(
        backend: &Arc<Backend>,
        bucket: &Arc<Bucket>,
        document: &Arc<str>,
        since_ms: u64,
    ) -> BackendResult<Self> {
        let saved = ReplicationProgress::read(backend, bucket.settings.id, since_ms).await?;
        let (mut progress, digest) = (saved.clone(), rules_digest(document));
        if progress.rules != digest {
            progress.rules = digest;
            progress.owe_pass(backend.agreed_ms() + RULES_SPREAD_MS);
        }
        let target = ReplicationTarget {
            backend: Arc::clone(backend),
            rules: backend.parsed::<ReplicationRules>(Arc::clone(document))?,
        };
        let reader = KeyReader {
            backend: Arc::clone(backend),
            bucket: Arc::clone(bucket),
            since_ms,
        };
        let progress = Arc::new(Mutex::new(progress));
        let sender = KeySender::new(target, reader, Arc::clone(&progress));
        if !saved.rules.is_empty() {
            sender.late_requests.lock().note_takeover(Instant::now());
        }
        let senders = saved.senders.clone();
        let run = Self {
            backend: Arc::clone(backend),
            id: bucket.settings.id,
            name: bucket.name.clone(),
            sender,
            backlog: Mutex::default(),
            progress,
            saved: tokio::sync::Mutex::new(saved),
            announcement: Mutex::default(),
            renewals: tokio::sync::Mutex::default(),
            is_connected: watch::Sender::new(false),
            failures: Mutex::default(),
            active_ms: AtomicU64::new(backend.agreed_ms()),
            scanned_ms: AtomicU64::new(u64::MAX),
        };
        let unsaved_passes = &FeatureState::of(backend).replication.unsaved_passes;
        let unsaved_ms = unsaved_passes.lock().remove(&run.id);
        if let Some(after_ms) = unsaved_ms {
            run.owe_pass(after_ms);
        }
        // Requests of the former job may still be on their way, so queue entries are kept for a while. The former job
        // has usually stopped, so the new one does not yield to it.
        run.note_other_jobs(&senders, &Announcements::default());
        Ok(run)
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.sender.target.rules.is_paused()
    }

    pub(super) fn queue(&self) -> ReplicationQueue<'_> {
        ReplicationQueue {
            backend: &self.backend,
            bucket: self.id,
        }
    }

    /// The operator's instructions for this replication, such as a requested pass, from this node's registry.
    pub(super) fn orders(&self) -> ReplicationOrders {
        let registry = self.backend.client.registry();
        ReplicationOrders::parse(registry.setting(&ReplicationOrders::setting_name(self.id))).unwrap_or_default()
    }

    pub(super) async fn await_connection(&self) {
        let _ = self.is_connected.subscribe().wait_for(|is| *is).await.is_ok();
    }

    /// Stops all requests until the next successful contact, if the error concerns the whole target.
    pub(super) fn note_error(&self, error: &SendError) {
        if error.blames_target() {
            self.is_connected.send_replace(false);
        }
    }

    pub(super) fn has_failure(&self, of: FailedLoop) -> bool {
        self.failures.lock().contains_key(&of)
    }

    pub(super) fn set_failure(&self, of: FailedLoop, error: Option<SendError>) {
        let mut failures = self.failures.lock();
        let since = failures.remove(&of).map_or_else(Instant::now, |(since, _)| since);
        if let Some(error) = error {
            counter!(FAILURES).increment(1);
            failures.insert(of, (since, error.to_string()));
        }
    }

    /// Makes sure that a replication pass begins after `after_ms`.
    pub(super) fn owe_pass(&self, after_ms: u64) {
        self.progress.lock().owe_pass(after_ms);
    }

    pub(super) async fn save(&self) -> BackendResult<()> {
        self.merge_and_save(false).await
    }

    /// Merges the stored progress with ours, and stores it. With `always_reads`, it reads even if ours is unchanged.
    pub(super) async fn merge_and_save(&self, always_reads: bool) -> BackendResult<()> {
        let called = Instant::now();
        let mut saved = self.saved.lock().await;
        // Callers that have waited for the lock share one read.
        let must_read = always_reads && self.announcement.lock().last_read <= Some(called);
        if !must_read && *self.progress.lock() == *saved {
            return Ok(());
        }
        let begun = Instant::now();
        let read = ReplicationProgress::read_record(&self.backend, self.id).await;
        let has_gap = !read.as_ref().is_ok_and(|(_, gap)| gap.is_empty());
        self.progress.lock().is_isolated |= has_gap;
        // If the progress cannot be read, assumes that it holds the announcement of another job.
        let (read, _) = read.inspect_err(|_| self.sender.late_requests.lock().note_other_job(Instant::now()))?;
        self.announcement.lock().last_read = Some(begun);
        let stored = ReplicationProgress::siblings_in(&read, saved.since_ms);
        for other in stored.iter().filter(|other| **other != *saved) {
            let known = self.progress.lock().senders.clone();
            let must_yield = self.note_other_jobs(&other.senders, &known);
            self.announcement.lock().must_yield |= must_yield;
            self.progress.lock().merge(other);
        }
        let progress = {
            let mut progress = self.progress.lock();
            progress.forget_future(self.backend.agreed_ms());
            progress.is_isolated = has_gap;
            progress.clone()
        };
        if progress != *saved || stored != std::slice::from_ref(&progress) {
            let written = progress.write(&self.backend, self.id, read.record.context().clone());
            (written.await).inspect_err(|_| self.progress.lock().is_isolated = true)?;
            *saved = progress;
        }
        Ok(())
    }

    /// Stores the progress before queue entries are deleted. After a crash, it would otherwise lack the keys that
    /// differ, or name a former target, which a failback would then believe to have these writes.
    pub(super) async fn save_differences(&self) -> BackendResult<()> {
        let surplus = |progress: &ReplicationProgress| progress.last_pass.as_ref().map(|last| last.surplus);
        let is_saved = {
            let saved = self.saved.lock().await;
            let progress = self.progress.lock();
            saved.differing == progress.differing
                && surplus(&saved) == surplus(&progress)
                && !saved.is_of_other_target(&progress.target_id)
        };
        if is_saved { Ok(()) } else { self.save().await }
    }

    pub(crate) async fn keep_contact(&self) {
        let mut retries = SKIPPED_BACKOFF_STEPS;
        loop {
            let error = self.contact().await.err();
            let is_connected = error.is_none();
            if is_connected && self.has_failure(FailedLoop::Contact) {
                self.backlog.lock().target_is_back();
            }
            self.set_failure(FailedLoop::Contact, error);
            self.is_connected.send_replace(is_connected);
            if is_connected {
                retries = SKIPPED_BACKOFF_STEPS;
                let mut changes = self.is_connected.subscribe();
                let _ = timeout(CONTACT_EVERY, changes.wait_for(|is| !*is)).await.is_ok();
            }
            sleep(holdfast_remote::backoff(retries)).await;
            retries = retries.saturating_add(1);
        }
    }

    async fn contact(&self) -> SendResult<()> {
        const SET_AGAIN: &str = "to use it as it is, remove the bucket's rules and set them again";
        let fail = |why: &str| Err(SendError::Target(why.to_owned()));
        let address = remote_address(&self.backend, &self.sender.target.rules);
        let target = identify_target(&self.backend, &self.sender.target.rules, self.id).await;
        // Sending during a failback could overwrite writes at the target that have not been copied back yet (rule M14).
        if self.sender.reader().bucket.settings.has_source() {
            return fail(FAILING_BACK);
        }
        let (kind, target_id) = target?;
        let keeps_versions = match kind {
            TargetKind::Plain => false,
            TargetKind::Replica => true,
            TargetKind::Missing => {
                // Schedules a pass, because a target bucket that is created again will be empty.
                self.owe_pass(self.backend.agreed_ms());
                return fail("the target bucket does not exist; create it, in Holdfast by `holdfast mb --replica`");
            }
            TargetKind::Forbidden => {
                // Schedule a pass: if the target reports no bucket id, only a 403 shows that it was rebuilt.
                if self.progress.lock().target_id.is_empty() {
                    self.owe_pass(self.backend.agreed_ms());
                }
                return fail("the target answers 403: check the remote's key, which also needs s3:ListBucket");
            }
            TargetKind::Promoted => return fail(PROMOTED),
            TargetKind::Itself => return fail("the target is this bucket itself; correct the remote or the rules"),
        };
        let since_ms = self.progress.lock().since_ms;
        let mut orders = Some(self.orders()).filter(|orders| orders.keeps_versions.is_some());
        if orders.is_none() {
            let pin = |orders: Option<ReplicationOrders>| {
                let mut orders = orders?;
                if orders.since_ms == since_ms {
                    orders.keeps_versions.get_or_insert(keeps_versions);
                }
                Some(orders)
            };
            orders = ReplicationOrders::change(&self.backend, self.id, pin).await?;
        }
        match orders
            .filter(|orders| orders.since_ms == since_ms)
            .and_then(|orders| orders.keeps_versions)
        {
            Some(pinned) if pinned == keeps_versions => {
                let (id, address) = (target_id.unwrap_or_default(), address.as_deref().unwrap_or_default());
                self.progress.lock().note_target(&id, self.backend.agreed_ms());
                self.sender.connect(keeps_versions).await?;
                self.progress.lock().note_contact(address, self.backend.agreed_ms());
                Ok(())
            }
            Some(true) => fail(&format!(
                "the target was a replica, and is a plain bucket now; {SET_AGAIN}"
            )),
            Some(false) => fail(&format!(
                "the target was a plain bucket, and is a replica now; {SET_AGAIN}"
            )),
            None => fail("the rules are being changed"),
        }
    }

    pub(crate) async fn report(&self) {
        let (mut count, mut counted_at) = (QueueCount::default(), None::<Instant>);
        loop {
            let begun = Instant::now();
            let mut outcome = Ok(());
            let now_ms = self.backend.agreed_ms();
            self.active_ms.fetch_min(now_ms, Ordering::Relaxed);
            self.follow_address();
            let is_active =
                count.oldest_ms.is_some() || count.has_gap || self.progress.lock().confirmed_ms < self.horizon_ms();
            let counts = is_active || counted_at.is_none_or(|at| at.elapsed() >= IDLE_COUNT_EVERY);
            if counts {
                outcome = self.count().await.map(|new| count = new);
                counted_at = Some(Instant::now());
            }
            self.publish(&count);
            let saved = self.merge_and_save(counts).await;
            self.set_failure(FailedLoop::Count, outcome.and(saved).err().map(SendError::from));
            sleep(REPORT_EVERY.max(begun.elapsed() * PAUSE_FACTOR)).await;
        }
    }

    /// Reconnects if the remote's address has changed. It may be another kind of store, and may lack earlier writes.
    fn follow_address(&self) {
        let Some(address) = remote_address(&self.backend, &self.sender.target.rules) else {
            return;
        };
        // Compares the key id too, because a rebuilt replica has the address of the former one, but another key.
        if self.progress.lock().contacted != rules_digest(&address) {
            self.is_connected.send_replace(false);
        }
        let Ok(RemoteAddress { url, .. }) = RemoteAddress::decode(&address) else {
            return;
        };
        let former = std::mem::replace(&mut self.progress.lock().address, url.clone());
        if former != url {
            self.sender.probes.forget();
            self.owe_pass(self.backend.agreed_ms() + RULES_SPREAD_MS);
            self.is_connected.send_replace(false);
        }
    }

    /// The cap on the timestamps of the replication's progress, so that an idle job has nothing new to store.
    fn horizon_ms(&self) -> u64 {
        self.active_ms.load(Ordering::Relaxed) + 2 * lateness_ms(&self.backend)
    }

    async fn count(&self) -> BackendResult<QueueCount> {
        let (begun_ms, problems) = (self.backend.agreed_ms(), self.backlog.lock().problems(Instant::now()));
        let floor_ms = {
            let mut progress = self.progress.lock();
            progress.floor_ms = progress.floor_ms.min(self.scanned_ms.swap(u64::MAX, Ordering::Relaxed));
            progress.floor_ms
        };
        let count = self.queue().count(floor_ms, &problems.first).await?;
        if count.waiting > 0 {
            self.active_ms.fetch_max(begun_ms, Ordering::Relaxed);
        }
        let latest_ms = begun_ms.min(self.horizon_ms());
        let mut progress = self.progress.lock();
        progress.floor_ms = count.oldest_ms.unwrap_or(latest_ms).min(latest_ms);
        progress.confirmed_ms = count.oldest_other_ms.unwrap_or(latest_ms).min(latest_ms);
        if count.has_gap {
            progress.gap_since_ms.get_or_insert(floor_ms);
        } else if let Some(since_ms) = progress.gap_since_ms.take() {
            progress.floor_ms = progress.floor_ms.min(since_ms);
            progress.confirmed_ms = progress.confirmed_ms.min(since_ms);
        }
        progress.problems = problems;
        Ok(count)
    }

    pub(super) fn publish(&self, count: &QueueCount) {
        let failure = self.failures.lock().values().next().cloned();
        let mut progress = self.progress.lock();
        progress.failure = failure.clone().map(|(_, why)| why);
        let of_pass = progress.last_pass.as_ref().or(progress.pass.as_ref());
        let problems = progress
            .problems
            .count
            .max(of_pass.map_or(0, |pass| pass.problems.count));
        let lag_ms = progress.lag_ms(count);
        let differing = progress.differences(count).count() as u64;
        drop(progress);
        let other_job_until = self.sender.late_requests.lock().other_job_until(Instant::now());
        let trouble = match failure {
            Some((since, why)) if since.elapsed() >= FAILING_AFTER => {
                let held = if self.holds_expiry() { "expiry waits, and " } else { "" };
                Some(format!("{held}{}", why.replace(PROMOTED, PROMOTED_ADVICE)))
            }
            _ if problems == 1 => Some("1 key cannot be sent".to_owned()),
            _ if problems > 1 => Some(format!("{problems} keys cannot be sent")),
            _ if differing > 0 => Some("some keys differ at the target".to_owned()),
            _ if other_job_until.is_some() && count.waiting > 0 && lag_ms >= BEHIND_OTHER_JOB_AFTER_MS => {
                Some("writes wait until no request of another node's job can still reach the target".to_owned())
            }
            _ => (lag_ms >= BEHIND_AFTER_MS).then(|| format!("the oldest write has waited for {} s", lag_ms / 1_000)),
        };
        let figures = ReplicationFigures {
            lag_ms,
            writes_waiting: count.waiting,
            problems: problems.max(differing),
            trouble,
        };
        self.show(Some(figures).filter(|_| !self.is_paused()));
    }

    /// Whether a target that does not answer keeps lifecycle rules of this bucket from acting (rule J3).
    fn holds_expiry(&self) -> bool {
        let (registry, name) = (
            self.backend.client.registry(),
            bucket_setting_name(self.id, LIFECYCLE.name),
        );
        registry.setting(&name).is_some() && self.orders().keeps_versions != Some(false)
    }

    /// Updates the bucket's figures in this node's metrics and conditions. `None` removes them.
    fn show(&self, figures: Option<ReplicationFigures>) {
        let activity = &FeatureState::of(&self.backend).replication;
        let (bucket, mut running) = (&self.name, activity.running.lock());
        let had_trouble = running.remove(bucket).is_some_and(|before| before.trouble.is_some());
        match figures.as_ref().map(|now| &now.trouble) {
            Some(Some(cause)) if !had_trouble => warn!(
                bucket,
                cause, "a replication is behind; see `holdfast replication status`"
            ),
            Some(None) if had_trouble => info!(bucket, "a replication has caught up"),
            _ => {}
        }
        running.extend(figures.map(|figures| (bucket.clone(), figures)));
        drop(running);
        activity.update_condition(&self.backend.conditions);
    }
}

impl Drop for ReplicationRun {
    fn drop(&mut self) {
        self.show(None);
        let unsaved_ms = self.progress.lock().unsaved_pass_ms(self.saved.get_mut());
        if let Some(after_ms) = unsaved_ms {
            let activity = &FeatureState::of(&self.backend).replication;
            activity.unsaved_passes.lock().insert(self.id, after_ms);
            activity.has_unsaved_passes.notify_one();
        }
    }
}
