//! Stores the load of the last day and the stored bytes of the last weeks in a hidden bucket, so that they survive
//! restarts and every server shows the same.
//!
//! Each run of a server writes a record of its own for each day (`day_record.rs`), so no write conflicts with another.
//! `stored_bytes.rs` has the one record that all share. If two servers write it at once, one sample is lost.
//!
//! A file on each node would lack the history of dead nodes and of gateways. The hidden bucket has no stand-ins, and
//! the health summary ignores it, or it would cause hints and findings that no client has caused.
//!
//! **Invariant**: a server that has had no request for an hour has no timer here, and writes nothing.
//!
//! **Weak**: a server that is killed loses the load of its last minutes.

mod day_record;
mod stored_bytes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_core::types::bucket::Bucket;
use holdfast_node::clock::unix_ms;
use holdfast_node::random::unique_id;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tracing::debug;

use crate::backend::Backend;
use crate::backend::records::documents::{read_document, write_document};
use crate::buckets::counts::count_buckets;
use crate::error::BackendResult;
use crate::server::load::LoadCounts;
use crate::storage::hidden_buckets::HiddenBucket;
use crate::storage::listing::{page_of_keys, visible_in};
use day_record::{DayRecord, STEPS_PER_DAY, STEPS_PER_HOUR};

pub use day_record::LastDay;
pub use stored_bytes::{StoredBytes, StoredGrowth};

const LOAD_PREFIX: &str = "load/";
/// The key prefix of expiry's checkpoints, `expiry/BUCKET/SHARD`, in the usage bucket, which is hidden since 0.3.0.
pub(crate) const CHECKPOINT_PREFIX: &str = "expiry/";
const STORED_KEY: &str = "stored";
/// Unless somebody asks for the usage history, its bucket is created only this many five-minute intervals after the
/// first request. So a cluster that is started for a test stores nothing but what the test writes.
const CREATED_AFTER_STEPS: u32 = 3;
const READS_AT_ONCE: usize = 16;
/// The most five-minute intervals of unsaved load that a member reports, as receivers buffer few datagrams.
const UNSAVED_STEPS_MAX: usize = 24;
const STEPS_PER_DATAGRAM: usize = 8;

/// The request counts of five-minute intervals that a server could not store in the usage history.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UnsavedLoad {
    writer: String,
    /// For each unsaved five-minute interval: its day, its number within that day, and its request counts.
    steps: Vec<(u64, u64, LoadCounts)>,
}

pub struct UsageHistory {
    backend: Arc<Backend>,
    /// Distinguishes the records of this run of this server from all others.
    writer: u128,
    /// This process's usage records of today and yesterday, each with whether it has changed since it was written. The
    /// lock is held during a write, so that an older record never replaces a newer one.
    days: Mutex<BTreeMap<u64, (DayRecord, bool)>>,
}

impl UsageHistory {
    pub fn new(backend: Arc<Backend>) -> Self {
        Self {
            backend,
            writer: unique_id(),
            days: Mutex::default(),
        }
    }

    pub fn step_ms(&self) -> u64 {
        (self.backend.usage_day_ms / STEPS_PER_DAY).max(1)
    }

    pub fn day_ms(&self) -> u64 {
        self.step_ms() * STEPS_PER_DAY
    }

    /// Saves this server's load after each five-minute interval in which it had requests. It never returns.
    pub async fn record(&self) {
        let step = Duration::from_millis(self.step_ms());
        // Staggers the servers' writes, so that only the first server counts the buckets.
        let offset = Duration::from_millis((self.writer % u128::from(self.step_ms().div_ceil(2))) as u64);
        let hour = step * STEPS_PER_HOUR as u32;
        let (mut first_request, mut sampled) = (None, None::<Instant>);
        let has_load = || self.backend.load.has_unsaved.notified();
        has_load().await;
        loop {
            let first_request = *first_request.get_or_insert_with(Instant::now);
            let bucket = loop {
                tokio::time::sleep(Duration::from_millis(self.step_ms() - unix_ms() % self.step_ms())).await;
                self.collect(&mut *self.days.lock().await);
                tokio::time::sleep(offset).await;
                let may_create = first_request.elapsed() >= step * CREATED_AFTER_STEPS;
                match self.write_changed(&mut *self.days.lock().await, may_create).await {
                    Ok(Some(bucket)) => break bucket,
                    Ok(None) => {}
                    Err(error) => debug!(?error, "the usage history is saved later"),
                }
            };
            if sampled.is_none_or(|at| at.elapsed() >= hour) {
                sampled = Some(Instant::now());
                self.sample(&bucket).await;
            }
            // Samples once more when the load stops, or the forecast would count the last write as growth for ever.
            if tokio::time::timeout(hour, has_load()).await.is_err() {
                self.sample(&bucket).await;
                has_load().await;
            }
        }
    }

    async fn sample(&self, bucket: &Bucket) {
        if let Err(error) = self.sample_and_expire(bucket).await {
            debug!(?error, "the stored bytes are sampled later");
        }
    }

    /// Saves this server's load now, because somebody wants to see it.
    pub async fn save(&self) -> BackendResult<()> {
        self.save_unsaved(true).await
    }

    /// Saves this server's load before it stops, if the cluster keeps a history already.
    pub async fn save_at_end(&self) -> BackendResult<()> {
        self.save_unsaved(false).await
    }

    async fn save_unsaved(&self, may_create: bool) -> BackendResult<()> {
        let mut days = self.days.lock().await;
        self.collect(&mut days);
        if days.values().any(|(_, has_changed)| *has_changed) {
            self.write_changed(&mut days, may_create).await?;
        }
        Ok(())
    }

    fn collect(&self, days: &mut BTreeMap<u64, (DayRecord, bool)>) {
        if let Some(load) = self.backend.load.take_unsaved() {
            let step = load.since_ms / self.step_ms();
            let (record, has_changed) = days.entry(step / STEPS_PER_DAY).or_default();
            record.add(step % STEPS_PER_DAY, load.buckets);
            *has_changed = true;
        }
        let today = unix_ms() / self.day_ms();
        days.retain(|day, _| day.abs_diff(today) <= 1);
    }

    /// Writes the changed day records, and returns the usage bucket, or `None` if it does not exist to write to.
    async fn write_changed(
        &self,
        days: &mut BTreeMap<u64, (DayRecord, bool)>,
        may_create: bool,
    ) -> BackendResult<Option<Arc<Bucket>>> {
        let bucket = match self.bucket().await? {
            Some(bucket) => bucket,
            None if may_create => HiddenBucket::Usage.create(&self.backend.client).await?,
            None => return Ok(None),
        };
        for (day, (record, has_changed)) in days.iter_mut().filter(|(_, (_, has_changed))| *has_changed) {
            let key = format!("{}{:032x}", self.prefix_of(*day), self.writer);
            write_document(&self.backend, &bucket, &key, &*record).await?;
            *has_changed = false;
        }
        Ok(Some(bucket))
    }

    async fn bucket(&self) -> BackendResult<Option<Arc<Bucket>>> {
        // A node knows all buckets, so it need not ask a majority whether the usage bucket exists.
        Ok(match self.backend.server.node() {
            Some(_) => HiddenBucket::Usage.cached(&self.backend.client),
            None => HiddenBucket::Usage.find(&self.backend.client).await?,
        })
    }

    fn prefix_of(&self, day: u64) -> String {
        format!("{LOAD_PREFIX}{:015}/", day * self.day_ms())
    }

    /// Samples the stored bytes and deletes old records and the checkpoints of deleted buckets, unless another server
    /// has done so within the last hour.
    async fn sample_and_expire(&self, bucket: &Bucket) -> BackendResult<()> {
        let (client, now_ms) = (&self.backend.client, unix_ms());
        let mut stored: StoredBytes = read_document(&self.backend, bucket, STORED_KEY)
            .await?
            .unwrap_or_default();
        let is_recent = |(at_ms, _): &(u64, u64)| at_ms.abs_diff(now_ms) < self.step_ms() * STEPS_PER_HOUR;
        if stored.samples.last().is_some_and(is_recent) || self.backend.time_before_jump().await?.is_some() {
            return Ok(());
        }
        let yesterday = self.prefix_of((now_ms / self.day_ms()).saturating_sub(1));
        for key in self
            .keys(bucket, LOAD_PREFIX)
            .await?
            .iter()
            .filter(|key| **key < yesterday)
        {
            HiddenBucket::Usage.delete(client, key).await?;
        }
        let buckets = client.buckets().await?;
        let hour = Duration::from_secs(3_600);
        let sizes = count_buckets(&self.backend, &buckets, hour).await;
        // Stores a sample only if all buckets were counted, because a partial sum would look like shrinking.
        if sizes.uncounted == 0 {
            stored.add(now_ms, sizes.total().bytes, self.day_ms());
            write_document(&self.backend, bucket, STORED_KEY, &stored).await?;
        }
        let ids = BTreeSet::from_iter(buckets.iter().map(|bucket| bucket.settings.id.to_string()));
        for key in self.keys(bucket, CHECKPOINT_PREFIX).await? {
            if key.split('/').nth(1).is_some_and(|id| !ids.contains(id)) {
                HiddenBucket::Usage.delete(client, &key).await?;
            }
        }
        Ok(())
    }

    async fn keys(&self, bucket: &Bucket, prefix: &str) -> BackendResult<Vec<String>> {
        let (mut keys, mut after) = (Vec::new(), String::new());
        loop {
            let page = page_of_keys(&self.backend.client, bucket, prefix, &after).await?;
            keys.extend(visible_in(&page).map(|object| object.key.to_owned()));
            match page.next {
                Some(next) => after = next,
                None => return Ok(keys),
            }
        }
    }

    /// The latest load that this server could not save, as on a full disk, when operators need the graphs most.
    pub async fn unsaved(&self) -> Vec<UnsavedLoad> {
        let days = self.days.lock().await;
        let changed = days.iter().filter(|(_, (_, has_changed))| *has_changed);
        let steps =
            changed.flat_map(|(day, (record, _))| record.steps.iter().map(|(step, counts)| (*day, *step, *counts)));
        let latest = Vec::from_iter(steps.rev().take(UNSAVED_STEPS_MAX));
        let part = |steps: &[_]| UnsavedLoad {
            writer: format!("{:032x}", self.writer),
            steps: steps.to_vec(),
        };
        latest.chunks(STEPS_PER_DATAGRAM).map(part).collect()
    }

    /// Reads the usage history of all servers: what they have saved, plus what they have reported as `unsaved`.
    pub async fn read(&self, unsaved: &[UnsavedLoad]) -> BackendResult<(LastDay, StoredBytes)> {
        let step = unix_ms() / self.step_ms();
        let (mut last_day, mut stored) = (LastDay::until(step), None);
        let mut reported = BTreeMap::<(u64, String), DayRecord>::new();
        for load in unsaved {
            for (day, step, counts) in &load.steps {
                let record = reported.entry((*day, self.prefix_of(*day) + &load.writer)).or_default();
                record.steps.insert(*step, *counts);
            }
        }
        if let Some(bucket) = HiddenBucket::Usage.find(&self.backend.client).await? {
            let (backend, bucket) = (&*self.backend, &*bucket);
            for day in last_day.first_step / STEPS_PER_DAY..=step / STEPS_PER_DAY {
                let keys = stream::iter(self.keys(bucket, &self.prefix_of(day)).await?);
                let reads = keys.map(|key| async move {
                    BackendResult::Ok((read_document::<DayRecord>(backend, bucket, &key).await?, key))
                });
                let mut records = reads.buffer_unordered(READS_AT_ONCE).boxed();
                while let Some((record, key)) = records.try_next().await? {
                    // A server's reported load for an interval replaces its saved load, which the report includes.
                    let mut record = record.unwrap_or_default();
                    record
                        .steps
                        .extend(reported.remove(&(day, key)).unwrap_or_default().steps);
                    last_day.add(day, record);
                }
            }
            stored = read_document(backend, bucket, STORED_KEY).await?;
        }
        for ((day, _), record) in reported {
            last_day.add(day, record);
        }
        Ok((last_day, stored.unwrap_or_default()))
    }
}
