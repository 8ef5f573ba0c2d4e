//! Measures what buckets store, for quotas and for reports: objects with their siblings, and open uploads.
//!
//! Each server has its own meter for each quota. A meter holds the last measurement plus the writes
//! that this server has admitted since, so writes need no shared counter.
//!
//! **Invariant**: a measurement that fails never lowers a meter, and none forgets a write in flight.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::BucketId;
use holdfast_core::wire::request::{ReadFault, UploadInfo};
use holdfast_node::clock::unix_ms;
use holdfast_s3::configuration::quota::Usage;
use tokio::time::{sleep, timeout};

use super::meters::{
    AdmittedWrite, MEASURED_EVERY, MeterState, OpenUploads, QuotaScope, SHARED_EVERY, StoredUsage, UploadsByKey,
    UsageMeter, WriteInFlight,
};
use super::neighbours::share_measurement;
use super::users::buckets_of;
use crate::backend::Backend;
use crate::backend::records::RecordRef;
use crate::error::{BackendResult, OperationError};
use crate::features::FeatureState;
use crate::storage::listing::open_uploads;

/// How long a server may rely on its neighbours' measurements. Its own last figures decide if measuring fails.
const OWN_FIGURES_AGE_MAX: Duration = Duration::from_secs(60);
/// The timeout of each request of a usage measurement. It is short, because writes wait for the measurement.
const STEP_WITHIN: Duration = Duration::from_secs(1);
/// The timeout of a whole measurement, which may have thousands of requests.
const MEASURED_WITHIN: Duration = Duration::from_secs(10);
/// The longest that a write over quota waits for a new measurement. Beyond that, the estimate decides.
const REFUSAL_WAIT_MAX: Duration = Duration::from_secs(3);
/// How many buckets are measured concurrently, and how many uploads are read concurrently in each.
const READS_AT_ONCE: usize = 8;

/// A bucket's id, objects and open uploads. A part is `None` if measuring it has failed.
type BucketMeasurement = (BucketId, Option<Usage>, Option<UploadsByKey>);

async fn count_uploads(backend: &Backend, bucket: &Bucket) -> Option<UploadsByKey> {
    let read = |upload: UploadInfo| -> BoxFuture<'_, BackendResult<_>> {
        Box::pin(async move {
            let parts = match RecordRef::new(backend, bucket, &upload.key)
                .read_upload(upload.id)
                .await
            {
                Ok((_, parts)) => parts,
                // The upload was closed and garbage-collected after the listing.
                Err(OperationError::Read(ReadFault::NoSuchUpload)) => Vec::new(),
                Err(error) => return Err(error),
            };
            let counted = OpenUploads {
                count: 1,
                parts: parts.len() as u64,
                bytes: parts.iter().map(|part| part.size).sum(),
            };
            Ok((upload.key, counted))
        })
    };
    let uploads = open_uploads(&backend.client, bucket).map_ok(read);
    let (mut uploads, mut all) = (
        uploads.try_buffer_unordered(READS_AT_ONCE).boxed(),
        UploadsByKey::default(),
    );
    while let Some((key, counted)) = timeout(STEP_WITHIN, uploads.try_next()).await.ok()?.ok()? {
        all.add(&key, counted);
    }
    Some(all)
}

/// Measures a bucket, uploads first, so that an upload that completes meanwhile is counted twice and not missed.
async fn measure_bucket(backend: &Backend, bucket: &Bucket) -> BucketMeasurement {
    let uploads = timeout(MEASURED_WITHIN / 2, count_uploads(backend, bucket)).await;
    let count = timeout(STEP_WITHIN, backend.client.count(bucket.settings)).await;
    let objects = count.ok().and_then(Result::ok).map(|count| Usage {
        bytes: count.bytes,
        objects: count.objects,
    });
    (bucket.settings.id, objects, uploads.ok().flatten())
}

/// Measures buckets concurrently, and leaves out those that are not measured in time.
async fn measure_buckets(backend: &Backend, buckets: &[Arc<Bucket>]) -> Vec<BucketMeasurement> {
    let mut measuring = Vec::with_capacity(buckets.len());
    for bucket in buckets {
        measuring.push(measure_bucket(backend, bucket).boxed());
    }
    let measured = stream::iter(measuring).buffer_unordered(READS_AT_ONCE).boxed();
    measured.take_until(sleep(MEASURED_WITHIN)).collect().await
}

/// What these buckets store together. `None` if one of them cannot be measured.
pub(crate) async fn usage_of(backend: &Backend, buckets: &[Arc<Bucket>]) -> Option<StoredUsage> {
    sum_of(&measure_buckets(backend, buckets).await, buckets.len())
}

fn sum_of(measured: &[BucketMeasurement], bucket_count: usize) -> Option<StoredUsage> {
    let mut sum = StoredUsage::default();
    for (_, objects, uploads) in measured {
        sum = sum.plus(StoredUsage {
            objects: (*objects)?,
            uploads: uploads.as_ref()?.sum,
        });
    }
    (measured.len() == bucket_count).then_some(sum)
}

/// Counts a bucket's open uploads, or returns `None` on a timeout. Any client that may list can ask, so the requests
/// for one bucket take turns.
pub async fn uploads_in(backend: &Backend, bucket: &Bucket) -> Option<OpenUploads> {
    let turn = FeatureState::of(backend).usage_meters.reports.of(bucket.settings.id);
    let counting = async {
        let _turn = turn.lock().await;
        count_uploads(backend, bucket).await
    };
    Some(timeout(MEASURED_WITHIN / 2, counting).await.ok()??.sum)
}

/// A quota's meter, locked while it checks one write. Other writes under that quota wait.
pub(crate) struct LockedMeter<'a> {
    backend: &'a Backend,
    bucket: &'a Bucket,
    scope: &'a QuotaScope,
    meter: &'a Arc<UsageMeter>,
    state: tokio::sync::MutexGuard<'a, MeterState>,
    arrived: Instant,
}

impl<'a> LockedMeter<'a> {
    /// Locks a quota's usage figures for a write to this bucket, and measures them again if they are old. The
    /// measurement of another worker on this host suffices if the write `fits` by it.
    pub(crate) async fn lock(
        backend: &'a Backend,
        bucket: &'a Bucket,
        scope: &'a QuotaScope,
        meter: &'a Arc<UsageMeter>,
        fits: impl Fn(StoredUsage) -> bool + Send,
    ) -> Self {
        let arrived = Instant::now();
        let mut locked = Self {
            backend,
            bucket,
            scope,
            meter,
            state: meter.state.lock().await,
            arrived,
        };
        let every = if locked.state.is_shared {
            SHARED_EVERY
        } else {
            MEASURED_EVERY
        };
        let is_due = locked.state.due_in(every).is_zero() && !locked.used_by_neighbour().is_some_and(fits);
        if is_due || !locked.state.buckets.contains_key(&bucket.settings.id) {
            locked.measure().await;
        }
        locked
    }

    /// A neighbour's recent measurement plus this server's admitted writes, some of which may be counted twice.
    fn used_by_neighbour(&self) -> Option<StoredUsage> {
        let neighbour = self.meter.neighbour.lock();
        let is_usable = neighbour.valid_ms.contains(&unix_ms()) && !self.state.due_in(OWN_FIGURES_AGE_MAX).is_zero();
        is_usable.then(|| neighbour.used.plus(self.state.admitted))
    }

    pub(crate) fn used(&self) -> StoredUsage {
        let buckets = self.state.buckets.values();
        buckets.fold(StoredUsage::default(), |sum, (objects, uploads)| {
            sum.plus(StoredUsage {
                objects: *objects,
                uploads: uploads.sum,
            })
        })
    }

    /// The objects and bytes in the bucket that is being written to.
    pub(super) fn used_by_bucket(&self) -> Usage {
        let bucket = self.state.buckets.get(&self.bucket.settings.id);
        bucket.map(|(objects, _)| *objects).unwrap_or_default()
    }

    /// The bytes in all open uploads of a key.
    pub(crate) fn part_bytes_of(&self, key: &str) -> u64 {
        let bucket = self.state.buckets.get(&self.bucket.settings.id);
        let bytes = bucket.and_then(|(_, uploads)| uploads.part_bytes.get(key));
        bytes.copied().unwrap_or(0)
    }

    pub(crate) fn admit(&mut self, write: &Arc<AdmittedWrite>) -> WriteInFlight {
        self.state.add(write);
        self.meter.in_flight.send_modify(|writes| writes.push(write.clone()));
        WriteInFlight(self.meter.clone(), write.clone())
    }

    /// Waits for the new siblings of a key that are in flight. Two writes must not both count on
    /// replacing the same sibling.
    pub(crate) async fn await_siblings_of(&self, key: &str) {
        let id = self.bucket.settings.id;
        self.await_writes(|write| write.bucket == id && write.key == key && write.added.objects.objects > 0)
            .await;
    }

    async fn await_writes(&self, is_awaited: impl Fn(&AdmittedWrite) -> bool + Sync) {
        let mut in_flight = self.meter.in_flight.subscribe();
        let ended = async {
            while in_flight.borrow_and_update().iter().any(|write| is_awaited(write)) {
                let _ = in_flight.changed().await;
            }
        };
        let _ = timeout(STEP_WITHIN, ended).await;
    }

    /// Measures the usage again before a quota refuses a write, so that the refusal rests on no estimate, and sees
    /// earlier deletions. Returns false if it has not measured.
    pub(crate) async fn confirm(&mut self) -> bool {
        let is_fresh = self.state.measured.is_some_and(|(begun, _)| begun >= self.arrived);
        let rest = self.state.due_in(Duration::ZERO);
        if (is_fresh && !self.state.is_estimate) || rest > REFUSAL_WAIT_MAX {
            return false;
        }
        sleep(rest).await;
        self.await_writes(|_| true).await;
        self.measure().await;
        true
    }

    async fn measure(&mut self) {
        let (begun, id) = (Instant::now(), self.bucket.settings.id);
        let in_flight = self.meter.in_flight.borrow().clone();
        let listed = match self.scope {
            QuotaScope::Bucket(_) => Some(Vec::new()),
            QuotaScope::User(user) => {
                let listed = timeout(MEASURED_WITHIN / 2, buckets_of(self.backend, user)).await;
                listed.ok().and_then(Result::ok)
            }
        };
        let is_listed = listed.is_some();
        // The written bucket is measured first, and is included even if this server's registry lags.
        let mut buckets = vec![Arc::new(self.bucket.clone())];
        buckets.extend(listed.into_iter().flatten().filter(|other| other.settings.id != id));
        let measured = measure_buckets(self.backend, &buckets).await;
        let sum = sum_of(&measured, buckets.len()).filter(|_| is_listed);
        let state = &mut *self.state;
        state.is_shared = sum.is_some_and(|sum| share_measurement(self.backend, self.scope, sum, begun.elapsed()));
        state.admitted = StoredUsage::default();
        if is_listed {
            let ids: HashSet<BucketId> = buckets.iter().map(|bucket| bucket.settings.id).collect();
            state.buckets.retain(|id, _| ids.contains(id));
        }
        state.buckets.entry(id).or_default();
        for (id, objects, uploads) in measured {
            let known = state.buckets.entry(id).or_default();
            known.0 = objects.unwrap_or(known.0);
            if let Some(uploads) = uploads {
                known.1 = uploads;
            }
        }
        (state.measured, state.is_estimate) = (Some((begun, begun.elapsed())), false);
        for write in &in_flight {
            state.add(write);
        }
    }
}
