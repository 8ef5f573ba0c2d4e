//! Drains a bucket's replication queue. Three loops run, and none waits for another: one polls for new entries, one
//! scans for older ones, and one sends what `backlog.rs` holds.
//!
//! **Invariant**: an entry leaves only when the target has confirmed its key's state, or when a pass is owed that will
//! send its put (rule M12).

use holdfast_core::types::planted::Planted;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::time::sleep;
use tracing::{debug, warn};

use super::key_state::KeyWork;
use super::queue::{DELETIONS_AT_ONCE, QueueEntry, lateness_ms};
use super::queued_key::ChangeKind;
use super::run::{FailedLoop, PAUSE_FACTOR, ReplicationRun};
use super::sender::SendPermits;
use super::target::{SendError, SendResult};
use crate::error::BackendResult;

/// How often the job polls for new queue entries, because writers do not notify it. An idle job polls less often.
const POLL_EVERY: Duration = Duration::from_millis(300);
const IDLE_POLL_EVERY: Duration = Duration::from_secs(1);
const IDLE_AFTER_MS: u64 = 30_000;
/// Consecutive polls of the replication queue overlap by this much, to find entries that took a while to be written.
const OVERLAP_MS: u64 = 1_500;
const SCAN_EVERY: Duration = Duration::from_secs(1);
/// How often the whole queue is scanned, to find entries that a stand-in or a slow clock has placed far back.
const WHOLE_SCAN_EVERY: Duration = Duration::from_secs(60);
/// The pause after a full scan of the queue, as a multiple of its listing time, as it reads an hour's tombstones.
const WHOLE_SCAN_PAUSE_FACTOR: u32 = 20;
const ROOM_POLL: Duration = Duration::from_millis(20);

struct QueueDrain<'a> {
    run: &'a ReplicationRun,
    permits: SendPermits,
    deletion_permits: Semaphore,
    has_work: Notify,
}

impl ReplicationRun {
    pub(crate) async fn drain_queue(&self) {
        let drain = QueueDrain {
            run: self,
            permits: SendPermits::new(),
            deletion_permits: Semaphore::new(DELETIONS_AT_ONCE),
            has_work: Notify::new(),
        };
        tokio::join!(drain.poll_forever(), drain.scan_forever(), drain.send_forever());
    }
}

impl QueueDrain<'_> {
    async fn offer(&self, mut entries: Vec<QueueEntry>) {
        let (run, now) = (self.run, Instant::now());
        if !entries.is_empty() {
            run.active_ms.fetch_max(run.backend.agreed_ms(), Ordering::Relaxed);
        }
        entries.retain(|entry| run.backlog.lock().wants(entry, now));
        if !entries.is_empty() {
            // Reads the progress, to find every job that could have read these keys before their writes (rule M12). If
            // the read fails, the job keeps its entries for a while, and `report` shows the error in the status.
            run.merge_and_save(true).await.ok();
            run.backlog.lock().offer(entries, Instant::now());
            self.has_work.notify_one();
        }
    }

    async fn poll_forever(&self) {
        let (queue, mut from_ms) = (self.run.queue(), self.run.backend.agreed_ms());
        loop {
            self.run.await_connection().await;
            let (begun, begun_ms) = (Instant::now(), self.run.backend.agreed_ms());
            // Polls only recent entries. Those of an outage are left to the scan, which waits for room in memory.
            from_ms = from_ms.max(begun_ms.saturating_sub(IDLE_AFTER_MS));
            let mut reader = queue.stored().read_from(from_ms.saturating_sub(OVERLAP_MS), begun_ms);
            // Ignores a listing that fails, because the count of the queue reports that.
            while let Ok(Some(page)) = reader.next_page().await {
                self.offer(QueueEntry::all_of(page)).await;
            }
            from_ms = begun_ms;
            let is_idle = self.run.active_ms.load(Ordering::Relaxed) + IDLE_AFTER_MS < begun_ms;
            sleep(begun.elapsed().max(if is_idle { IDLE_POLL_EVERY } else { POLL_EVERY })).await;
        }
    }

    async fn scan_forever(&self) {
        let (run, mut next_whole) = (self.run, Instant::now());
        loop {
            let (is_whole, floor_ms) = (Instant::now() >= next_whole, run.progress.lock().floor_ms);
            // The replication queue is known to be empty if `floor_ms` has passed the time when it last had an entry.
            let may_have_entries = floor_ms <= run.active_ms.load(Ordering::Relaxed);
            let mut listing = Duration::ZERO;
            if is_whole || may_have_entries {
                let from_ms = if is_whole {
                    0
                } else {
                    floor_ms.saturating_sub(lateness_ms(&run.backend))
                };
                match self.scan(from_ms, &mut listing).await {
                    Ok(()) if is_whole => {
                        next_whole = Instant::now() + WHOLE_SCAN_EVERY.max(listing * WHOLE_SCAN_PAUSE_FACTOR)
                    }
                    Ok(()) => {}
                    Err(error) => debug!(bucket = run.name, %error, "a scan of the replication queue will be repeated"),
                }
            }
            sleep(SCAN_EVERY.max(listing * PAUSE_FACTOR).min(WHOLE_SCAN_EVERY)).await;
        }
    }

    /// Loads the replication queue's entries from `from_ms` on for sending. Adds the listing time to `listing`.
    async fn scan(&self, from_ms: u64, listing: &mut Duration) -> BackendResult<()> {
        let (run, queue, begun_ms) = (self.run, self.run.queue(), self.run.backend.agreed_ms());
        let stale_before_ms = begun_ms.saturating_sub(run.backend.lifecycle_day_ms);
        let is_away = || run.has_failure(FailedLoop::Contact);
        let mut reader = queue.stored().read_from(from_ms, begun_ms);
        while !reader.has_ended() {
            while !is_away() && !run.backlog.lock().has_room_for_scan() {
                sleep(ROOM_POLL).await;
            }
            let begun = Instant::now();
            let entries = QueueEntry::all_of(reader.next_page().await?.unwrap_or_default());
            *listing += begun.elapsed();
            let oldest_ms = entries.first().map_or(u64::MAX, |entry| entry.queued_ms);
            run.scanned_ms.fetch_min(oldest_ms, Ordering::Relaxed);
            if is_away() {
                self.replace_by_pass(entries, stale_before_ms).await?;
                reader.stop_if_past(stale_before_ms);
            } else {
                self.offer(entries).await;
            }
        }
        Ok(())
    }

    /// Bounds the queue of an unreachable target, by replacing old entries of puts with a pass. Other entries stay,
    /// because a pass never deletes, and does not compare tags in every store.
    async fn replace_by_pass(&self, mut entries: Vec<QueueEntry>, before_ms: u64) -> BackendResult<()> {
        let takes_all = self.run.backend.client.is_planted(Planted::OldDeletionsDequeued);
        entries.retain(|entry| (entry.write.kind == ChangeKind::Put || takes_all) && entry.queued_ms < before_ms);
        if let Some(newest_ms) = entries.last().map(|entry| entry.queued_ms) {
            // The pass that replaces these entries must begin after now: one may have appeared after the last pass.
            let backend = &self.run.backend;
            let until_ms = (newest_ms + lateness_ms(backend)).max(backend.agreed_ms());
            self.run.progress.lock().replace_entries(entries[0].queued_ms, until_ms);
            self.run.save().await?;
            self.run.queue().delete_all(entries).await?;
        }
        Ok(())
    }

    async fn send_forever(&self) {
        let mut sending = FuturesUnordered::new();
        let mut next = self.next_batch().boxed();
        loop {
            tokio::select! {
                (permit, batch) = &mut next => {
                    sending.push(self.send(permit, batch).boxed());
                    next = self.next_batch().boxed();
                }
                Some(()) = sending.next() => {}
            }
        }
    }

    async fn next_batch(&self) -> (Option<SemaphorePermit<'_>>, Vec<KeyWork>) {
        loop {
            let permit = self.run.sender.batch_permit(&self.permits).await;
            self.run.await_connection().await;
            let batch = self.run.backlog.lock().take_batch(self.run.sender.batch_keys());
            if !batch.is_empty() {
                return (permit, batch);
            }
            drop(permit);
            self.has_work.notified().await;
        }
    }

    async fn send<'a>(&'a self, permit: Option<SemaphorePermit<'a>>, batch: Vec<KeyWork>) {
        self.run.renew_announcement().await;
        let (mut keys, begun) = (Vec::new(), Instant::now());
        for key in self.run.sender.send(&self.permits, permit, batch).await {
            keys.push(async move {
                let (work, outcome) = key.await;
                match self.run.sender.undoable_until(&work, begun).filter(|_| outcome.is_ok()) {
                    Some(until) => self.run.backlog.lock().repeat(work, until),
                    None => self.finish(work, outcome.map(drop)).await,
                }
                self.has_work.notify_one();
            });
        }
        join_all(keys).await;
    }

    /// Does what must precede the deletion of a sent key's queue entries. If it fails, the entries stay.
    async fn release(&self, work: &KeyWork) -> SendResult<()> {
        // An unparsable entry has an empty key, and may concern any key, so only a pass can replace it.
        if work.key.is_empty() {
            let newest_ms = work.entries.iter().map(|entry| entry.queued_ms).max().unwrap_or(0);
            if !self
                .run
                .progress
                .lock()
                .cover_by_pass(newest_ms + lateness_ms(&self.run.backend))
            {
                let why = "an entry of the queue cannot be parsed; wait for the pass that compares all keys instead";
                return Err(SendError::Retry(why.into()));
            }
            let (bucket, entries) = (&self.run.name, work.entries.len());
            warn!(
                bucket,
                entries, "a pass has replaced replication entries that cannot be parsed"
            );
        }
        Ok(self.run.save_differences().await?)
    }

    async fn finish(&self, work: KeyWork, mut outcome: SendResult<()>) {
        if outcome.is_ok() {
            outcome = self.release(&work).await;
        }
        if let Err(error) = &outcome {
            self.run.note_error(error);
        } else {
            let mut deletions = Vec::new();
            for entry in &work.entries {
                deletions.push(self.delete(&entry.name));
            }
            outcome = join_all(deletions).await.into_iter().collect();
        }
        self.run.backlog.lock().finish(work, outcome.err(), Instant::now());
    }

    async fn delete(&self, name: &str) -> SendResult<()> {
        let _permit = self.deletion_permits.acquire().await;
        Ok(self.run.queue().delete(name).await?)
    }
}
