//! Counts the requests that name a bucket, for the metrics, `holdfast top` and the usage history.
//!
//! `by_bucket.rs` has the counters that are always on. `hitters.rs` has the tables of `holdfast top`, which exist only
//! while somebody watches. Requests that name no bucket, such as scrapes and health checks, are not counted, so an
//! idle server has no load to store.
//!
//! **Invariant**: memory is bounded, whatever names the clients send.

mod by_bucket;
mod hitters;

use std::time::{Duration, Instant};

use holdfast_node::clock::unix_ms;
use holdfast_node::cluster::ClusterClient;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::storage::hidden_buckets::is_hidden;
use by_bucket::CountersByBucket;
use hitters::HeavyHitters;

pub use by_bucket::{BucketCounters, OTHER_BUCKETS, RequestKind, RequestOutcome};
pub use hitters::{LoadDimension, LoadEntry};

/// Counts of requests and of the bytes of their bodies. In JSON it is an array of the five numbers.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(from = "[u64; 5]", into = "[u64; 5]")]
pub struct LoadCounts {
    /// The number of all requests, including those that were refused or have failed.
    pub requests: u64,
    pub refused: u64,
    pub failed: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
}

impl From<[u64; 5]> for LoadCounts {
    fn from([requests, refused, failed, bytes_in, bytes_out]: [u64; 5]) -> Self {
        Self {
            requests,
            refused,
            failed,
            bytes_in,
            bytes_out,
        }
    }
}

impl From<LoadCounts> for [u64; 5] {
    fn from(counts: LoadCounts) -> Self {
        [
            counts.requests,
            counts.refused,
            counts.failed,
            counts.bytes_in,
            counts.bytes_out,
        ]
    }
}

impl LoadCounts {
    /// In the ranking of loads, this many bytes weigh as much as one request, because they take about as much CPU.
    pub const BYTES_PER_REQUEST: u64 = 128 * 1024;

    pub fn add(&mut self, other: Self) {
        let (own, other) = (<[u64; 5]>::from(*self), <[u64; 5]>::from(other));
        *self = std::array::from_fn(|at| own[at].saturating_add(other[at])).into();
    }

    /// Combines requests and bytes into one rank, so that neither many small nor a few large requests are overlooked.
    pub const fn weight(self) -> u64 {
        let bytes = self.bytes_in.saturating_add(self.bytes_out);
        self.requests
            .saturating_mul(Self::BYTES_PER_REQUEST)
            .saturating_add(bytes)
    }
}

/// A request that has ended, or the bytes that a long one has moved since it was last counted.
#[derive(Clone, Copy, Debug)]
pub struct MeteredRequest<'a> {
    pub bucket: &'a str,
    pub object: Option<&'a str>,
    /// Who has sent the request. `None` if it is not signed, or its signature is wrong.
    pub principal: Option<&'a str>,
    /// The pieces of the request's operation name. They are joined only while somebody runs `holdfast top`.
    pub operation: &'a [&'a str],
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// The request's kind, outcome and duration. `None` while the request is running.
    pub end: Option<(RequestKind, RequestOutcome, Duration)>,
}

impl MeteredRequest<'_> {
    fn counts(&self) -> LoadCounts {
        let outcome = self.end.map(|(_, outcome, _)| outcome);
        LoadCounts {
            requests: outcome.is_some().into(),
            refused: (outcome == Some(RequestOutcome::Refused)).into(),
            failed: (outcome == Some(RequestOutcome::Failed)).into(),
            bytes_in: self.bytes_in,
            bytes_out: self.bytes_out,
        }
    }
}

/// The load that has been counted, but not yet saved in the usage history.
pub(crate) struct UnsavedLoad {
    /// The time of the first unsaved request, in Unix milliseconds.
    pub(crate) since_ms: u64,
    pub(crate) buckets: Vec<(String, LoadCounts)>,
}

/// Counts the requests and bytes of one server, by bucket.
pub struct LoadMeter {
    client: ClusterClient,
    tables: Mutex<LoadTables>,
    /// Notified by the first request after [`Self::take_unsaved`].
    pub(crate) has_unsaved: Notify,
}

#[derive(Default)]
struct LoadTables {
    buckets: CountersByBucket,
    unsaved_since_ms: Option<u64>,
    hitters: Option<HeavyHitters>,
}

impl LoadMeter {
    pub(crate) fn new(client: ClusterClient) -> Self {
        Self {
            client,
            tables: Mutex::default(),
            has_unsaved: Notify::new(),
        }
    }

    pub fn count(&self, request: &MeteredRequest<'_>) {
        let mut tables = self.tables.lock();
        if !tables.buckets.has(request.bucket) {
            // Release the counters' lock while reading the registry, which may wait for the core and stall others.
            drop(tables);
            let registry = self.client.registry();
            let exists = |name: &str| !is_hidden(name) && registry.bucket(name).is_some();
            tables = self.tables.lock();
            tables.buckets.admit(request.bucket, exists, Instant::now());
        }
        tables.buckets.count(request);
        if let Some(hitters) = &mut tables.hitters {
            hitters.count(request);
        }
        if tables.unsaved_since_ms.is_none() {
            tables.unsaved_since_ms = Some(unix_ms());
            self.has_unsaved.notify_one();
        }
    }

    /// Each bucket's counters since the server's start, including those of [`OTHER_BUCKETS`].
    pub fn by_bucket(&self) -> Vec<(String, BucketCounters)> {
        self.tables.lock().buckets.all()
    }

    /// Starts a new window of `holdfast top`, and returns the heaviest entries of the one before.
    pub fn next_window(&self) -> Vec<LoadEntry> {
        let ended = self.tables.lock().hitters.replace(HeavyHitters::default());
        ended.map(HeavyHitters::into_heaviest).unwrap_or_default()
    }

    /// Stops counting for `holdfast top`.
    pub fn end_windows(&self) {
        self.tables.lock().hitters = None;
    }

    pub(crate) fn take_unsaved(&self) -> Option<UnsavedLoad> {
        let mut tables = self.tables.lock();
        Some(UnsavedLoad {
            since_ms: tables.unsaved_since_ms.take()?,
            buckets: tables.buckets.take_unsaved(),
        })
    }
}
