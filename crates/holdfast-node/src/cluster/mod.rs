//! The cluster as its front ends use it: objects, bodies in chunks, buckets, access keys and
//! context tokens.
//!
//! A [`ClusterClient`] turns each operation into requests for a [`RequestHandler`]. That is either this
//! node's own core or a gateway, which forwards requests to nodes.
//!
//! `requests` and `listing` send them. [`bodies`] streams large bodies, within the memory that `fair_pool` shares
//! among tenants. `registry` reads and changes buckets, access keys and settings. `context_tokens`,
//! [`remotes`], [`secrets`] and `withheld_secrets` handle what the cluster signs and keeps secret.

pub mod bodies;
mod context_tokens;
mod fair_pool;
mod listing;
mod registry;
pub mod remotes;
mod requests;
pub mod secrets;
mod withheld_secrets;

use std::path::PathBuf;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use holdfast_core::registry::{Registry, RegistryEntry};
use holdfast_core::types::bucket::{AccessKey, Copies};
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::{BucketId, PartId, RequestId, Tick};
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::request::{Answer, ReadFault, Request};
use parking_lot::RwLock;

use crate::random::random_u128;
use bodies::memory::BodyMemory;
use bodies::spill::SpillArea;
use registry::bucket_list::ListedBuckets;
use registry::leases::Leases;
use registry::lookups::RowLookups;
use remotes::{ReadSignature, SourceRead};

pub use bodies::ranges::StripeState;
pub use bodies::reader::{BodyReader, LocalChunks};
pub use bodies::spill::SpillStats;
pub use bodies::writer::ChunkedWriter;
pub use context_tokens::{OpenedContext, confirmed_part};
pub use fair_pool::{FairPool, PoolShare, Tenant};
pub use holdfast_core::wire::registry_change::DeleteBucketFault;
pub use registry::access_keys::RootKey;
pub use registry::buckets::{CreateBucket, CreateBucketOutcome};
pub use registry::leases::LeaseStats;
pub use registry::master_key::{BestMasterKeyPlace, FROM_FILE, IN_VAULT, MasterKeyPlace};
pub use registry::pins::{CLUSTER_KEYS, NAMED_KEYS};
pub(crate) use withheld_secrets::is_recent_day;
pub use withheld_secrets::{
    FORWARDED_BYTES_MAX, ForwardedRequests, SecretAnswer, SecretQuestion, is_secret_of, is_withheld, secret_fingerprint,
};

/// A cached row of the registry is trusted for this long after a majority was asked (rule B4). Earlier
/// releases wait this long after a change, so it must not grow.
pub(crate) const LEASE: Duration = Duration::from_secs(2);

/// The link out of this zone has more traffic scheduled than the sender may wait for (rule Z4).
#[derive(Debug)]
pub struct Overbooked;

/// Carries out requests: a node's core, or a gateway that forwards them.
#[async_trait]
pub trait RequestHandler: Send + Sync + 'static {
    /// Carries out a request and waits for the answer. `None`: too much is in flight, or the
    /// handler is stopping; nothing was begun. Dropping the future does not cancel a request that
    /// was begun, except a node's write of a chunk.
    async fn handle(&self, request: RequestId, deadline_ms: u32, what: Request) -> Option<Answer>;

    /// Buckets as far as they are known without a request. A node keeps all rows of the registry,
    /// so it knows the access keys as well.
    fn registry(&self) -> Arc<Registry>;

    /// A row of the registry as far as it is known without a request.
    fn cached_entry(&self, row_key: &str) -> CachedEntry {
        self.registry()
            .entry(row_key)
            .map_or(CachedEntry::Unknown, CachedEntry::Known)
    }

    /// Whether an unknown access key id is worth a read from a majority. A member holds the whole
    /// registry, so it only lacks keys that another member has just made.
    fn is_worth_reading(&self, id: &str) -> bool {
        holdfast_core::types::bucket::is_key_id(id)
    }

    /// Caches a registry entry that was read from a majority or written to one. It was current at `as_of` or later.
    fn note_entry(&self, entry: &RegistryEntry, as_of: Instant) {
        let _ = (entry, as_of);
    }

    /// The round trip to the farthest member. It is zero if all members are near, and on a gateway (rule Z3).
    fn farthest_round_trip(&self) -> Duration {
        Duration::ZERO
    }

    /// Books the zone's uplink for background bytes, and returns when they may leave, or `None` for at once (rule Z4).
    ///
    /// Nothing is booked if the bytes would have to wait for longer than `wait_max`.
    fn book_uplink(&self, bytes: usize, wait_max: Duration) -> Result<Option<Instant>, Overbooked> {
        let _ = (bytes, wait_max);
        Ok(None)
    }

    /// The start of the lease of the registry (rule B7): covered rows have every change that was chosen
    /// before this time. `None`: there has been no lease.
    fn lease_start(&self) -> Option<Instant> {
        None
    }

    /// Whether the registry's lease covers a cached row. A node holds the whole registry, so its lease covers all rows.
    fn is_covered(&self, row_key: &str) -> bool {
        let _ = row_key;
        true
    }

    /// A number that changes whenever a leased row changes or loses its lease, or `None` if the handler keeps none.
    fn registry_version(&self) -> Option<u64> {
        None
    }

    /// Tries to renew the registry's lease, for less than a second. Returns whether it succeeded.
    async fn renew_lease(&self) -> bool {
        false
    }

    /// Whether all holders of a lease confirm that they trust no version of a row from before the write
    /// with this tick (rule B4). The caller needs a timeout.
    async fn confirm_change(&self, row_key: &str, tick: Tick) -> bool {
        let _ = (row_key, tick);
        false
    }

    /// The chunks that can be read without a request. A gateway has none.
    fn local_chunks(&self) -> Option<&dyn LocalChunks> {
        None
    }

    /// An id for a new part of this many chunks. If possible, the handler itself is a home of all
    /// of them.
    fn new_part_id(&self, n: Copies, chunks: u32) -> PartId {
        let _ = (n, chunks);
        PartId(random_u128())
    }

    /// The code in which this process writes a bucket's chunks. A gateway leaves the coding to nodes.
    fn target_code(&self, n: Copies) -> Option<Code> {
        let _ = n;
        None
    }

    /// The fault that a simulator has planted. No server has one.
    fn planted(&self) -> Option<Planted> {
        None
    }

    async fn cluster_size(&self) -> Result<ClusterSize, ReadFault>;

    /// Asks a node about a secret that it has withheld. Only a gateway has such keys.
    async fn ask_about_secret(&self, _key: &AccessKey, _question: SecretQuestion) -> Result<SecretAnswer, ReadFault> {
        Ok(SecretAnswer::No)
    }

    /// Asks a node to sign a read from the source of a bucket. Only a gateway needs to.
    async fn ask_for_signature(
        &self,
        _bucket: BucketId,
        _read: SourceRead,
    ) -> Result<Option<ReadSignature>, ReadFault> {
        Ok(None)
    }
}

/// What is known of a row of the registry without a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CachedEntry {
    /// The cached entry, which may be used while it has a lease, or when no majority answers.
    Known(RegistryEntry),
    /// The cached entry is too old to use, or has changed. Only a gateway has such entries.
    Expired,
    /// The row is not cached. It may be new, or its name may be made up.
    Unknown,
}

/// The numbers of a cluster's members and partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClusterSize {
    /// The number of members in the layout.
    pub members: usize,
    /// The number of partitions of the ring.
    pub partitions: usize,
}

/// Keys and limits of a [`ClusterClient`].
pub struct ClusterClientConfig {
    /// The root access key, which was made at the cluster's founding and cannot be disabled.
    pub root: RootKey,
    /// The key that authenticates context tokens ([`crate::identity::ClusterSecret::context_key`]).
    pub context_key: [u8; 32],
    /// Memory for bodies in transit: half for uploads, half for downloads.
    pub body_bytes_max: u64,
    /// How long after its first byte an upload may still become an object, in milliseconds.
    pub commit_within_ms: u64,
}

/// Sends requests to the cluster. Clones share it.
#[derive(Clone)]
pub struct ClusterClient {
    inner: Arc<Inner>,
}

/// The weak reference by which a request handler holds its own client. A strong one would form a cycle
/// and leak both.
pub(crate) struct WeakClusterClient(Weak<Inner>);

impl WeakClusterClient {
    pub(crate) fn of(client: &ClusterClient) -> Self {
        Self(Arc::downgrade(&client.inner))
    }

    pub(crate) fn upgrade(&self) -> Option<ClusterClient> {
        self.0.upgrade().map(|inner| ClusterClient { inner })
    }
}

struct Inner {
    handler: Arc<dyn RequestHandler>,
    root: RootKey,
    context_key: [u8; 32],
    second_context_key: RwLock<Option<[u8; 32]>>,
    bodies: BodyMemory,
    lookups: RowLookups,
    /// Unsigned requests have their own lookups, so that they cannot delay clients that have a key.
    anonymous_lookups: RowLookups,
    leases: Leases,
    listed_buckets: ListedBuckets,
    /// The front end that serves requests forwarded by gateways, or `None` until the front ends have started.
    forwarded: RwLock<Option<Weak<dyn ForwardedRequests>>>,
    /// Unset on a gateway, and until a node's front ends have started.
    best_master_key_place: OnceLock<BestMasterKeyPlace>,
    commit_within_ms: u64,
}

impl ClusterClient {
    #[must_use]
    pub fn new(handler: Arc<dyn RequestHandler>, config: ClusterClientConfig) -> Self {
        let inner = Inner {
            handler,
            root: config.root,
            context_key: config.context_key,
            second_context_key: RwLock::default(),
            bodies: BodyMemory::new(config.body_bytes_max),
            lookups: RowLookups::default(),
            anonymous_lookups: RowLookups::default(),
            leases: Leases::default(),
            listed_buckets: ListedBuckets::default(),
            forwarded: RwLock::default(),
            best_master_key_place: OnceLock::new(),
            commit_within_ms: config.commit_within_ms,
        };
        Self { inner: Arc::new(inner) }
    }

    /// Carries out a request ([`RequestHandler::handle`]).
    pub async fn handle(&self, request: RequestId, deadline_ms: u32, what: Request) -> Option<Answer> {
        self.inner.handler.handle(request, deadline_ms, what).await
    }

    /// Whether one more large upload or download might have to wait for memory.
    #[must_use]
    pub fn is_short_of_body_memory(&self) -> bool {
        self.inner.bodies.is_short()
    }

    /// How often a chunk of an upload has had to wait, because the queue of a disk that it needs was full.
    #[must_use]
    pub fn upload_backoff_count(&self) -> u64 {
        self.inner.bodies.backoff_count()
    }

    /// Lets uploads keep their incomplete chunks in this directory while memory is short.
    pub(crate) fn spill_to(
        &self,
        directory: PathBuf,
        reserve_bytes: Option<u64>,
        is_witness: impl Fn() -> bool + Send + Sync + 'static,
    ) {
        let area = SpillArea::new(directory, reserve_bytes, is_witness);
        let _ = self.inner.bodies.spill_area.set(Arc::new(area));
    }

    #[must_use]
    pub fn spill_stats(&self) -> SpillStats {
        let area = self.inner.bodies.spill_area.get();
        area.map(|area| area.stats()).unwrap_or_default()
    }

    pub async fn cluster_size(&self) -> Result<ClusterSize, ReadFault> {
        self.inner.handler.cluster_size().await
    }

    /// The fault that a simulator has planted.
    #[must_use]
    pub fn planted(&self) -> Option<Planted> {
        self.inner.handler.planted()
    }

    /// Whether a simulator has planted this fault. Without the core's feature `planted`, that is never so.
    #[must_use]
    pub fn is_planted(&self, fault: Planted) -> bool {
        fault.is(self.planted())
    }

    /// Buckets that are known without a request ([`RequestHandler::registry`]).
    #[must_use]
    pub fn registry(&self) -> Arc<Registry> {
        self.inner.handler.registry()
    }
}
