//! Reads keys and sends them: small ones in batches, and large ones under separate permits, so they delay no others.
//!
//! **Invariant**: on one node, only one request at a time reads and sends a key. Otherwise a pass could put an older
//! object after the queue has sent a newer one.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures_core::future::BoxFuture;
use futures_util::FutureExt;
use futures_util::future::join_all;
use metrics::counter;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::sleep;

use super::differences::KeyDifference;
use super::key_state::{KeyReader, KeyState, KeyWork, tick_of};
use super::late_requests::LateRequests;
use super::queued_key::ChangeKind;
use super::replica_key::ReconcileCause;
use super::state::ReplicationProgress;
use super::store_probes::StoreProbes;
use super::surplus::SurplusVersions;
use super::target::{ReplicationTarget, SendError, SendResult};
use super::to_replica::{BATCH_KEYS, BATCHED_BYTES_MAX, ReplicaCurrent, ReplicaWrites, SentKey, greet_replica};
use super::to_store::StoreWrites;
use crate::features::imports::state::Amount;

pub(super) const SENT_VERSIONS: &str = "holdfast_replication_sent_versions_total";
pub(super) const SENT_BYTES: &str = "holdfast_replication_sent_bytes_total";
pub(super) const FAILURES: &str = "holdfast_replication_failures_total";

/// The permits for sending small objects: one per request to another store, and several per batch to a replica.
const SMALL_PERMITS: usize = 32;
const PERMITS_OF_BATCH: u32 = 8;
/// The most large keys sent concurrently. Each holds a part in memory, or the read-ahead of a body.
const LARGE_PERMITS: usize = 6;
/// The most keys about which the target is asked concurrently. Each costs a replica a listing.
const LOOKUP_PERMITS: usize = 16;
/// A batch in which every key has failed keeps its permit this long, which limits the rate of hopeless requests.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(250);
/// How often a sender polls for a key that another request is already sending.
const BUSY_POLL: Duration = Duration::from_millis(100);
/// The most times that a key is read in a row, if it keeps changing while it is sent.
const READS_MAX: usize = 3;

/// The permits for sending. The queue and the pass each have their own, so that neither waits for the other.
pub(super) struct SendPermits {
    small: Semaphore,
    large: Semaphore,
}

impl SendPermits {
    pub(super) const fn new() -> Self {
        Self {
            small: Semaphore::const_new(SMALL_PERMITS),
            large: Semaphore::const_new(LARGE_PERMITS),
        }
    }
}

pub(super) struct KeySender {
    pub(super) target: ReplicationTarget,
    /// Reads keys with the bucket's settings as they were when the job began.
    reader: KeyReader,
    keeps_versions: AtomicBool,
    latest_read_ms: AtomicU64,
    busy_keys: Mutex<HashSet<String>>,
    pub(super) probes: StoreProbes,
    pub(super) surplus: Mutex<SurplusVersions>,
    pub(super) late_requests: Mutex<LateRequests>,
    lookups: Semaphore,
    progress: Arc<Mutex<ReplicationProgress>>,
}

/// What the replication job still has to do for a key after the target has acknowledged its versions.
#[derive(Default)]
struct SentState {
    may_differ: bool,
    current_id: Option<String>,
    /// Whether our current version is from a queued write. If not, the replica may have a newer one that we have lost.
    is_current_queued: bool,
    deleted: BTreeSet<String>,
}

impl SentState {
    fn of(state: &KeyState) -> Self {
        let top = state.versions.last().filter(|_| !state.is_of_pass);
        Self {
            may_differ: state.may_differ,
            current_id: state.current_id.clone(),
            is_current_queued: top.is_some_and(|top| tick_of(top) >= state.missing_from),
            deleted: state.deletions.ids().clone(),
        }
    }
}

struct KeyClaim<'a>(&'a KeySender, &'a str);

impl Drop for KeyClaim<'_> {
    fn drop(&mut self) {
        self.0.busy_keys.lock().remove(self.1);
    }
}

impl KeySender {
    pub(super) fn new(target: ReplicationTarget, reader: KeyReader, progress: Arc<Mutex<ReplicationProgress>>) -> Self {
        Self {
            target,
            reader,
            keeps_versions: AtomicBool::new(true),
            latest_read_ms: AtomicU64::new(0),
            busy_keys: Mutex::default(),
            probes: StoreProbes::default(),
            surplus: Mutex::default(),
            late_requests: Mutex::default(),
            lookups: Semaphore::new(LOOKUP_PERMITS),
            progress,
        }
    }

    pub(super) fn keeps_versions(&self) -> bool {
        self.keeps_versions.load(Ordering::Relaxed)
    }

    /// Records the target's kind, and checks that a replica accepts this origin. Must succeed before anything is sent.
    pub(super) async fn connect(&self, keeps_versions: bool) -> SendResult<()> {
        self.keeps_versions.store(keeps_versions, Ordering::Relaxed);
        if keeps_versions {
            greet_replica(&self.target, &self.reader().bucket).await?;
        }
        Ok(())
    }

    /// A key reader with the bucket's present settings.
    pub(super) fn reader(&self) -> KeyReader {
        let mut reader = self.reader.clone();
        let registry = reader.backend.client.registry();
        if let Some(bucket) = registry.bucket_by_id(reader.bucket.settings.id) {
            reader.bucket = bucket.clone();
        }
        reader
    }

    /// Takes the read time for a replica, before keys are read. It rises with each call, even if the clock goes back.
    fn to_replica<'a>(&'a self, reader: &'a KeyReader) -> ReplicaWrites<'a> {
        self.latest_read_ms
            .fetch_max(reader.backend.agreed_ms().saturating_sub(1), Ordering::Relaxed);
        ReplicaWrites {
            target: &self.target,
            reader,
            read_ms: self.latest_read_ms.fetch_add(1, Ordering::Relaxed) + 1,
            latest_read_ms: &self.latest_read_ms,
            progress: &self.progress,
        }
    }

    pub(super) fn batch_keys(&self) -> usize {
        if self.keeps_versions() { BATCH_KEYS } else { 1 }
    }

    pub(super) async fn batch_permit<'a>(&self, permits: &'a SendPermits) -> Option<SemaphorePermit<'a>> {
        let count = if self.keeps_versions() { PERMITS_OF_BATCH } else { 1 };
        permits.small.acquire_many(count).await.ok()
    }

    /// Sends a batch, and frees its permit. Returns a future per key, which sends the key alone if it did not fit.
    pub(super) async fn send<'a>(
        &'a self,
        permits: &'a SendPermits,
        permit: Option<SemaphorePermit<'a>>,
        batch: Vec<KeyWork>,
    ) -> Vec<BoxFuture<'a, (KeyWork, SendResult<Amount>)>> {
        let outcomes = self.send_batch(&batch).boxed().await;
        if (outcomes.iter()).all(|outcome| !matches!(outcome, Ok(_) | Err(SendError::Alone))) {
            sleep(PAUSE_AFTER_FAILURE).await;
        }
        drop(permit);
        let finish = |(work, mut outcome): (KeyWork, SendResult<Amount>)| {
            async move {
                if outcome == Err(SendError::Alone) {
                    outcome = self.send_alone(permits, &work).boxed().await;
                }
                if let Ok(sent)
                | Err(SendError::Refused {
                    accepted: Some(sent), ..
                }) = &outcome
                {
                    counter!(SENT_VERSIONS).increment(sent.versions);
                    counter!(SENT_BYTES).increment(sent.bytes);
                }
                if outcome.is_err() {
                    counter!(FAILURES).increment(1);
                }
                (work, outcome)
            }
            .boxed()
        };
        batch.into_iter().zip(outcomes).map(finish).collect()
    }

    /// Whether a key is being read or sent.
    pub(super) fn is_sending(&self) -> bool {
        !self.busy_keys.lock().is_empty()
    }

    fn claim<'a>(&'a self, key: &'a str) -> Option<KeyClaim<'a>> {
        let is_free = self.busy_keys.lock().insert(key.to_owned());
        is_free.then(|| KeyClaim(self, key))
    }

    /// Reads a key, and lifts the legal holds that would make a replica refuse its removals.
    async fn prepare(&self, replica: &ReplicaWrites<'_>, work: &KeyWork, is_claimed: bool) -> SendResult<KeyState> {
        let mut state = match self.target.rules.rule_for(&work.key).filter(|_| !work.key.is_empty()) {
            _ if !is_claimed => return Err(SendError::Alone),
            Some(rule) => replica.reader.state(work, rule, self.keeps_versions()).await?,
            None => return Ok(KeyState::default()),
        };
        if self.keeps_versions() && !state.lifted_holds.is_empty() {
            let _permit = self.lookups.acquire().await;
            replica
                .lift_holds(&work.key, std::mem::take(&mut state.lifted_holds))
                .await?;
        }
        state.may_differ |= self.progress.lock().differing.names(&work.key);
        Ok(state)
    }

    /// Until when a delayed request can undo at the target what was sent for a key from `begun` on. A replica ignores
    /// one job's outdated puts and deletions, but not outdated amendments or delete markers that were removed here.
    pub(super) fn undoable_until(&self, work: &KeyWork, begun: Instant) -> Option<Instant> {
        let mut kinds = work.entries.iter().map(|entry| entry.write.kind);
        let is_unordered = kinds.any(|kind| matches!(kind, ChangeKind::Amendment | ChangeKind::Removal));
        let late = self.late_requests.lock();
        let abandoned = late.possible_until(&work.key, begun);
        (abandoned.filter(|_| is_unordered || !self.keeps_versions())).max(late.other_job_until(begun))
    }

    /// After a key was sent, checks whether it still differs at the target. The caller must still hold the key's lock.
    async fn conclude(
        &self,
        reader: &KeyReader,
        work: &KeyWork,
        sent: SentState,
        (mut outcome, current): SentKey,
    ) -> SendResult<Amount> {
        // Counts only queued deletions, because a pass counts what it prunes itself.
        if outcome.is_ok() && work.surplus.is_empty() {
            self.note_deleted(&work.key, &sent.deleted);
        }
        let cause = ReconcileCause {
            follows_removal: work.entries.iter().any(|entry| entry.write.kind == ChangeKind::Removal),
            stored_id: current.stored_id.as_deref().filter(|_| sent.is_current_queued),
            follows_prune: !work.surplus.is_empty()
                && matches!(outcome, Err(SendError::Refused { accepted: Some(_), .. })),
        };
        let may_be_hidden = sent.current_id.is_some() && sent.current_id != current.reported_id;
        if cause.follows_prune || outcome.is_ok() && (sent.may_differ || may_be_hidden) {
            let checked = self.check(reader, &work.key, cause).boxed().await;
            // Keeps a prune's own error instead of the check's, because it carries the count of deletions.
            outcome = outcome.and_then(|amount| checked.map(|()| amount));
        }
        if matches!(outcome, Err(SendError::Unanswered(_))) {
            self.late_requests.lock().note_unanswered(&work.key, Instant::now());
        }
        outcome
    }

    fn note_deleted(&self, key: &str, ids: &BTreeSet<String>) {
        for id in ids {
            let id = if self.keeps_versions() { id.as_str() } else { "null" };
            let was_counted = self.surplus.lock().note_deleted(key, id);
            if was_counted && let Some(last) = &mut self.progress.lock().last_pass {
                last.surplus = last.surplus.saturating_sub(1).max(last.pruned);
            }
        }
    }

    /// Records whether a sent key still differs at the replication target. The caller must still hold the key's lock.
    async fn check(&self, reader: &KeyReader, key: &str, cause: ReconcileCause<'_>) -> SendResult<()> {
        let _permit = self.lookups.acquire().await;
        let may_correct = cause.follows_removal || cause.follows_prune || cause.stored_id.is_some();
        if !may_correct && !self.progress.lock().differing.is_worth_checking(key) {
            return Ok(());
        }
        let difference = if self.keeps_versions() {
            let found = self.to_replica(reader).reconcile(key, cause).await?;
            self.note_deleted(key, &found.removed);
            found.difference
        } else {
            self.to_store(reader, key).difference().await?
        };
        // Under a rule that sends no delete markers, an object that only the target has is no difference.
        let sends_markers = self.target.rules.rule_for(key).is_some_and(|rule| rule.sends_markers);
        let difference = difference.filter(|kind| sends_markers || *kind != KeyDifference::OnlyThere);
        self.progress
            .lock()
            .differing
            .record(key, difference, reader.backend.agreed_ms());
        Ok(())
    }

    const fn to_store<'a>(&'a self, reader: &'a KeyReader, key: &'a str) -> StoreWrites<'a> {
        StoreWrites {
            target: &self.target,
            probes: &self.probes,
            reader,
            key,
        }
    }

    async fn send_batch(&self, batch: &[KeyWork]) -> Vec<SendResult<Amount>> {
        let reader = self.reader();
        let replica = self.to_replica(&reader);
        let (mut claims, mut keys, mut reads) = (Vec::new(), Vec::new(), Vec::new());
        for work in batch {
            let claim = self.claim(&work.key);
            reads.push(self.prepare(&replica, work, claim.is_some()).boxed());
            keys.push(work.key.as_str());
            claims.push(claim);
        }
        let states = Vec::from_iter(keys.into_iter().zip(join_all(reads).await));
        let sent = Vec::from_iter(
            states
                .iter()
                .map(|(_, state)| state.as_ref().map(SentState::of).unwrap_or_default()),
        );
        let outcomes = if self.keeps_versions() {
            replica.send_batch(states).await
        } else {
            self.send_to_store(&reader, states).await
        };
        let (reader, mut checks) = (&reader, Vec::new());
        for ((work, sent), outcome) in batch.iter().zip(sent).zip(outcomes) {
            checks.push(self.conclude(reader, work, sent, outcome));
        }
        join_all(checks).await
    }

    async fn send_to_store(&self, reader: &KeyReader, states: Vec<(&str, SendResult<KeyState>)>) -> Vec<SentKey> {
        let mut outcomes = Vec::new();
        for (key, state) in states {
            let outcome = match state {
                Ok(state) if state.versions.iter().any(|version| version.size > BATCHED_BYTES_MAX) => {
                    Err(SendError::Alone)
                }
                Ok(state) => self.to_store(reader, key).send(state).await,
                Err(error) => Err(error),
            };
            outcomes.push((outcome, ReplicaCurrent::default()));
        }
        outcomes
    }

    async fn send_alone(&self, permits: &SendPermits, work: &KeyWork) -> SendResult<Amount> {
        // Lock the key only after getting the permit, so that queued writes never wait behind a pass's large objects.
        let _held = loop {
            let permit = permits.large.acquire().await;
            if let Some(claim) = self.claim(&work.key) {
                break (permit, claim);
            }
            drop(permit);
            sleep(BUSY_POLL).await;
        };
        for _ in 0..READS_MAX {
            let reader = self.reader();
            let replica = self.to_replica(&reader);
            let state = self.prepare(&replica, work, true).await?;
            let sent = SentState::of(&state);
            let outcome = if self.keeps_versions() {
                replica.send_alone(&work.key, state).await
            } else {
                let outcome = self.to_store(&reader, &work.key).send(state).await;
                (outcome, ReplicaCurrent::default())
            };
            let outcome = self.conclude(&reader, work, sent, outcome).await;
            if outcome != Err(SendError::Alone) {
                return outcome;
            }
        }
        Err(SendError::Alone)
    }
}
