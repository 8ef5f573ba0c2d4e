//! The meters of quotas: the last measurement of each, and the writes admitted since. `quotas/usage.rs` updates them.

use std::collections::HashMap;
use std::hash::Hash;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::BucketId;
use holdfast_s3::configuration::quota::Usage;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::storage::listing::VersionPosition;

/// How often the usage under a quota is measured while writes need it.
pub(crate) const MEASURED_EVERY: Duration = Duration::from_secs(1);
/// How often a worker measures quota usage if it shares the result: early, so the host's other workers need not.
pub(crate) const SHARED_EVERY: Duration = Duration::from_millis(800);
/// The pause after a usage measurement, as a multiple of its duration. It bounds the load of measuring.
pub(crate) const REST_FACTOR: u32 = 5;

/// With this many entries, a [`PerKey`] drops those that no request holds.
const ENTRIES_MAX: usize = 10_000;

/// A map that creates one shared value per key on first use.
pub(crate) struct PerKey<K, V>(Mutex<HashMap<K, Arc<V>>>);

impl<K, V> Default for PerKey<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Hash + Eq, V: Default> PerKey<K, V> {
    pub(crate) fn of(&self, key: K) -> Arc<V> {
        let mut all = self.0.lock();
        if all.len() >= ENTRIES_MAX {
            all.retain(|_, value| Arc::strong_count(value) > 1);
        }
        all.entry(key).or_default().clone()
    }
}

/// Multipart uploads that are neither completed nor aborted.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct OpenUploads {
    pub count: u64,
    pub parts: u64,
    pub bytes: u64,
}

/// All that a quota bounds, or what one write adds to it.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct StoredUsage {
    pub objects: Usage,
    pub uploads: OpenUploads,
}

impl OpenUploads {
    pub(crate) const fn plus(self, other: Self) -> Self {
        Self {
            count: self.count + other.count,
            parts: self.parts + other.parts,
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }
}

impl StoredUsage {
    pub(crate) const fn plus(self, other: Self) -> Self {
        Self {
            objects: self.objects.plus(other.objects),
            uploads: self.uploads.plus(other.uploads),
        }
    }

    /// The stored objects and bytes, including the bytes in the parts of open uploads.
    pub const fn total(self) -> Usage {
        self.objects.plus(Usage {
            bytes: self.uploads.bytes,
            objects: 0,
        })
    }
}

#[derive(Default)]
pub(crate) struct UploadsByKey {
    pub(crate) sum: OpenUploads,
    pub(crate) part_bytes: HashMap<String, u64>,
}

impl UploadsByKey {
    pub(crate) fn add(&mut self, key: &str, added: OpenUploads) {
        self.sum = self.sum.plus(added);
        if added.bytes > 0 {
            let bytes = self.part_bytes.entry(key.to_owned()).or_default();
            *bytes = bytes.saturating_add(added.bytes);
        }
    }
}

/// The bucket or user to which a quota applies.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum QuotaScope {
    Bucket(BucketId),
    User(Arc<str>),
}

#[derive(Default)]
pub(crate) struct UsageMeters {
    pub(crate) meters: PerKey<QuotaScope, UsageMeter>,
    /// Held while a user gets a new bucket, so that concurrent requests do not all see room for one.
    pub(crate) new_buckets: PerKey<Arc<str>, tokio::sync::Mutex<()>>,
    /// Held while a user creates an access key, so that concurrent requests do not all see room for one.
    pub(crate) new_keys: PerKey<Arc<str>, tokio::sync::Mutex<()>>,
    pub(crate) reports: PerKey<BucketId, tokio::sync::Mutex<()>>,
}

/// A write that a quota has admitted.
pub(crate) struct AdmittedWrite {
    pub(crate) bucket: BucketId,
    pub(crate) key: String,
    /// The usage that the write adds. The data that it replaces are not subtracted, because the write may fail.
    pub(crate) added: StoredUsage,
}

#[derive(Default)]
pub(crate) struct UsageMeter {
    pub(crate) state: tokio::sync::Mutex<MeterState>,
    pub(crate) in_flight: watch::Sender<Vec<Arc<AdmittedWrite>>>,
    pub(crate) neighbour: Mutex<NeighbourUsage>,
    pub(crate) markers: Mutex<MarkerMeter>,
    /// The running count of delete markers. The deletion that holds the lock continues it.
    pub(crate) marker_scan: tokio::sync::Mutex<Option<MarkerScan>>,
}

/// The usage under a quota, as another worker of this host has measured it.
#[derive(Default)]
pub(crate) struct NeighbourUsage {
    pub(crate) used: StoredUsage,
    pub(crate) valid_ms: Range<u64>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct MarkerCount {
    pub(crate) markers: u64,
    pub(crate) versions: u64,
}

/// What this server knows of the delete markers under one quota. `quotas/markers.rs` updates it.
#[derive(Clone, Copy, Default)]
pub(crate) struct MarkerMeter {
    pub(crate) counted: MarkerCount,
    pub(crate) counted_at: Option<Instant>,
    /// How many delete markers this server has admitted since the last count began.
    pub(crate) admitted: u64,
}

pub(crate) struct MarkerScan {
    /// The buckets whose delete markers remain to be counted. The last one is being listed.
    pub(crate) buckets: Vec<Arc<Bucket>>,
    pub(crate) after: VersionPosition,
    pub(crate) found: MarkerCount,
}

#[derive(Default)]
pub(crate) struct MeterState {
    pub(crate) buckets: HashMap<BucketId, (Usage, UploadsByKey)>,
    /// When the last usage measurement began, and how long it took.
    pub(crate) measured: Option<(Instant, Duration)>,
    /// Whether the usage includes admitted writes, which may have replaced objects, or failed.
    pub(crate) is_estimate: bool,
    /// The usage of the writes that this server has admitted under the quota, on top of its last measurement.
    pub(crate) admitted: StoredUsage,
    /// Whether the last measurement was sent to the other workers of this host.
    pub(crate) is_shared: bool,
}

impl MeterState {
    pub(crate) fn add(&mut self, write: &AdmittedWrite) {
        let (objects, uploads) = self.buckets.entry(write.bucket).or_default();
        *objects = objects.plus(write.added.objects);
        uploads.add(&write.key, write.added.uploads);
        self.admitted = self.admitted.plus(write.added);
        self.is_estimate = true;
    }

    /// The time until the last measurement is `age` old, and the pause after it is over.
    pub(crate) fn due_in(&self, age: Duration) -> Duration {
        self.measured.map_or(Duration::ZERO, |(begun, took)| {
            (took + age.max(took * REST_FACTOR)).saturating_sub(begun.elapsed())
        })
    }
}

/// Keeps an admitted write counted in a quota's measurements until this guard is dropped.
pub(crate) struct WriteInFlight(pub(crate) Arc<UsageMeter>, pub(crate) Arc<AdmittedWrite>);

impl Drop for WriteInFlight {
    fn drop(&mut self) {
        let others = |writes: &mut Vec<Arc<AdmittedWrite>>| writes.retain(|write| !Arc::ptr_eq(write, &self.1));
        self.0.in_flight.send_modify(others);
    }
}
