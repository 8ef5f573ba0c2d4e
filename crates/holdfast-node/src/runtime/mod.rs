//! The runtime of a node. It feeds the core with requests, messages, finished disk writes and timer
//! ticks, and carries out the effects that the core returns.
//!
//! The core sits in a mutex. Whichever thread has an input drives it: a tokio task with a request or a
//! message, or a thread of the store with a finished sync. A thread of its own for the core would be
//! woken twice for each request, which costs more than the request itself.
//!
//! `driver` is that loop. Around it, `coding` computes parity, `members` tracks the other nodes, `layouts` changes
//! the layout, `keys` rotates the cluster's keys, `leases` keeps the lease of the registry, `gateways` serves
//! gateways, and `read_only_disks` reads the host's directories that have no member.
//!
//! **Invariants:** the core takes one input at a time. Its effects are carried out, its rows are loaded and
//! its batches are written while the lock is released. Decision 1 has the few exceptions.

mod cluster_spec;
mod coding;
mod config;
mod damage;
mod datagram;
mod direct_transfers;
mod driver;
mod events;
mod gateways;
mod identity_files;
mod keys;
mod layouts;
mod leases;
mod local_chunks;
mod members;
mod notices;
mod read_only_disks;
mod refill;
mod requests;
mod salvage;
mod shutdown;
mod start_error;
mod timer;
mod uplink;

pub use cluster_spec::{ClusterSpec, MemberAddresses};
pub use config::{
    BODY_BYTES_MAX, GcSettings, JoinSecretFile, LostDiskPolicy, RepairIntervals, RuntimeConfig, StopReason,
};
pub use damage::has_peers;
pub use datagram::FRONTEND_DATAGRAM_BYTES_MAX;
pub use keys::RotationError;
pub use members::links::LinkState;
pub use members::list::{stored_eras, stored_host};
pub use members::returning::ReturningNode;
pub use members::search::NoMajority;
pub use refill::SetAsideRows;
pub use salvage::FormerMember;
pub use shutdown::StopError;
pub use start_error::StartError;

use std::collections::HashMap;
use std::net::UdpSocket;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock, PoisonError, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_core::chord::lookup::LookupResult;
use holdfast_core::config::{COLLECTION_PARTS_MAX, LIVES_KEPT, NodeConfig};
use holdfast_core::layout::Layout;
use holdfast_core::node::{Node, NodeLoad, stored_layout};
use holdfast_core::registry::Registry;
use holdfast_core::types::erasure::{BLOCK_BYTES, PieceStats};
use holdfast_core::types::event::ClusterEvent;
use holdfast_core::types::fingerprint::FingerprintKey;
use holdfast_core::types::ids::{ActorId, NodeId};
use holdfast_core::types::storage::Storage;
use holdfast_core::wire::request::Answer;
use holdfast_store::{BufferedStore, Engine};
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, broadcast, oneshot, watch};

use crate::clock::unix_ms;
use crate::cluster::{ClusterClient, ClusterClientConfig, WeakClusterClient};
use crate::gossip::GossipSocket;
use crate::identity::{NodeIdentity, StoreHistory, is_removed, record_removal, store_history};
use crate::peer::{self, PeerConnections};
use crate::random::random_u64;
use members::address_book::{AddressBook, peer_addresses};
use members::changes::Departure;
use members::list::MemberList;
use parking_lot::{Mutex, RwLock};

/// The most requests in flight on a node. Further ones are refused as overloaded (promise P8).
const REQUESTS_MAX: usize = 8_192;

/// Events buffered for a slow subscriber: about what the busiest node makes in a second. A larger
/// buffer would only deliver them later.
const EVENTS_BUFFERED_MAX: usize = 4096;

/// A running node. Clones share it.
#[derive(Clone)]
pub struct RunningNode {
    inner: Arc<Inner>,
    client: ClusterClient,
}

struct Inner {
    /// The core and its store. Locked for one input at a time, never across an await. This lock is
    /// that of `std`, because the node learns of a panic in the core by its poisoning.
    core: std::sync::Mutex<Core>,
    /// The engine beneath the core's store, for all that needs no lock.
    engine: Engine,
    old_copy: Mutex<refill::OpenOldCopy>,
    set_aside: Mutex<Option<SetAsideRows>>,
    read_only: read_only_disks::ReadOnlyDisks,
    /// A weak reference to this struct, for loads of rows that end on another thread.
    itself: Weak<Self>,
    /// The tokio runtime, in which threads of the store can spawn tasks.
    runtime: tokio::runtime::Handle,
    peers: OnceLock<PeerConnections>,
    client: OnceLock<WeakClusterClient>,
    gateway_tasks: Arc<Semaphore>,
    log_limiter: peer::LogLimiter,
    message_life_ms: u64,
    gossip_socket: OnceLock<GossipSocket>,
    /// When the disk usage was last handed to gossip, in monotonic microseconds.
    disk_reported_us: AtomicU64,
    autopilot: Mutex<layouts::autopilot::AutopilotTimes>,
    returning: Mutex<members::returning::ReturningNodes>,
    /// Clients that wait for the answer to a request.
    waiting: Mutex<HashMap<u64, oneshot::Sender<Answer>>>,
    /// Clients that wait for the result of a Chord lookup.
    lookups: Mutex<HashMap<u64, oneshot::Sender<LookupResult>>>,
    /// Operators that wait for a change of the layout.
    changes: Mutex<HashMap<u64, layouts::ChangeWaiter>>,
    /// Operators that wait for the outcome of salvaging a record or a chunk from an old disk.
    salvages: Mutex<HashMap<u64, salvage::SalvageWaiter>>,
    next_token: AtomicU64,
    layout: watch::Sender<Arc<Layout>>,
    registry: RwLock<Arc<Registry>>,
    /// A counter that rises with each change of `registry`, under the write lock of `registry`.
    registry_version: AtomicU64,
    registry_changes: watch::Sender<()>,
    leases: leases::NodeLeases,
    /// Unreadable registry rows that the log has reported.
    entries_unreadable: AtomicU64,
    cluster: ClusterSpec,
    data: PathBuf,
    /// The member list that is stored in `<data>/identity/`. It is updated a moment after `layout`.
    member_list: Mutex<MemberList>,
    departure: watch::Sender<Departure>,
    address_book: Arc<AddressBook>,
    identity: NodeIdentity,
    keys: Arc<keys::NodeKeys>,
    timer: timer::WakeupTimer,
    started: Instant,
    /// Members to which messages were dropped because their queue was full. This node compares its
    /// data with them once the queue has had time to drain.
    members_behind: Mutex<Vec<NodeId>>,
    /// The round trip to the farthest member, in microseconds. 0: none is far (rule Z3).
    farthest_us: AtomicU64,
    /// What this node has booked of its zone's uplink (rule Z4).
    uplink_backlog: Mutex<uplink::UplinkBacklog>,
    stopping: AtomicBool,
    /// Events, each with its time in Unix milliseconds. `None` once the node is stopping.
    events: Mutex<Option<broadcast::Sender<(u64, ClusterEvent)>>>,
    /// Datagrams from the front ends of other members.
    datagrams: broadcast::Sender<(NodeId, Bytes)>,
    store_events: Arc<driver::StoreEvents>,
    on_stop: Arc<dyn Fn(StopReason) + Send + Sync>,
    on_idle: Box<dyn Fn() + Send + Sync>,
}

struct Core {
    node: Node,
    store: BufferedStore,
    /// How long the core's lock has been held for inputs since the start.
    held: Duration,
}

impl RunningNode {
    /// Opens the store, starts the core and connects to the other members. Must be called within a
    /// tokio runtime.
    pub async fn start(config: RuntimeConfig, listener: Arc<TcpListener>) -> Result<Self, StartError> {
        Self::assemble(config, listener, None).await
    }

    /// Like [`Self::start`], with the UDP socket of the node port, which a launcher has opened (rule K4).
    pub async fn start_on(
        config: RuntimeConfig,
        listener: Arc<TcpListener>,
        gossip: UdpSocket,
    ) -> Result<Self, StartError> {
        Self::assemble(config, listener, Some(gossip)).await
    }

    async fn assemble(
        mut config: RuntimeConfig,
        listener: Arc<TcpListener>,
        gossip: Option<UdpSocket>,
    ) -> Result<Self, StartError> {
        let cluster = ClusterSpec::decode(&config.identity.layout).map_err(StartError::ClusterFile)?;
        let (me, now_ms, is_worker) = (config.identity.node, unix_ms(), gossip.is_some());
        let keys = keys::NodeKeys::load(config.data.clone(), &config.identity)?;
        let on_stop = Arc::from(std::mem::replace(&mut config.on_stop, Box::new(drop)));
        let completions = Arc::new(driver::StoreEvents::new(Arc::clone(&on_stop)));
        config.store.has_peers = damage::has_other_homes(&config.data, me, &cluster.layout)?;
        let (mut engine, had) = open_store(
            &config.data,
            config.store.clone(),
            config.disk_lost,
            completions.clone(),
        )?;
        // The address book is opened under the store's lock, because a node that is still stopping may write its file.
        let address_book = AddressBook::open(&config.data, me, &cluster.addresses, config.addresses.clone(), now_ms);
        let address_book = Arc::new(address_book.map_err(StartError::Identity)?);
        let member_list = newest_members(&config.data, me, &cluster.layout, &engine)?;
        address_book.restore(&member_list.moves);
        address_book.set_members(&member_list.layout, &member_list.former);
        let core_config = core_config(&config, member_list.layout.clone(), &address_book, &engine, had, now_ms);
        let (node, first_write) = Node::start(core_config, &mut engine).map_err(|_| StartError::NodeState)?;
        completions.wait(first_write).await.map_err(StartError::Sync)?;
        // The core has recorded durably that the disk lost writes, so the store may forget it.
        engine.forget_loss();
        identity_files::record_start(&config)?;
        let (actor, boot, entries_unreadable) = (node.actor(), node.boot(), node.entries_unreadable());
        let inner = Arc::new_cyclic(|itself| Inner {
            itself: itself.clone(),
            runtime: tokio::runtime::Handle::current(),
            layout: watch::Sender::new(node.layout().clone()),
            registry: RwLock::new(node.registry()),
            registry_version: AtomicU64::new(0),
            registry_changes: watch::Sender::new(()),
            leases: leases::NodeLeases::new(had != StoreHistory::Never),
            entries_unreadable: AtomicU64::new(0),
            core: std::sync::Mutex::new(Core {
                node,
                store: BufferedStore::new(engine.clone()),
                held: Duration::ZERO,
            }),
            engine,
            old_copy: Mutex::default(),
            set_aside: Mutex::default(),
            read_only: read_only_disks::ReadOnlyDisks::default(),
            peers: OnceLock::new(),
            client: OnceLock::new(),
            gateway_tasks: Arc::new(Semaphore::new(gateways::messages::GATEWAY_TASKS_MAX)),
            log_limiter: peer::LogLimiter::default(),
            message_life_ms: config.gc.message_life_ms,
            gossip_socket: OnceLock::new(),
            disk_reported_us: AtomicU64::new(0),
            autopilot: Mutex::default(),
            waiting: Mutex::new(HashMap::new()),
            lookups: Mutex::new(HashMap::new()),
            changes: Mutex::new(HashMap::new()),
            salvages: Mutex::default(),
            next_token: AtomicU64::new(1),
            cluster,
            address_book,
            data: config.data,
            member_list: Mutex::new(member_list),
            departure: watch::Sender::new(Departure::HasData),
            identity: config.identity,
            keys,
            timer: timer::WakeupTimer::default(),
            started: Instant::now(),
            members_behind: Mutex::new(Vec::new()),
            farthest_us: AtomicU64::new(0),
            uplink_backlog: Mutex::new(uplink::UplinkBacklog::empty(Instant::now())),
            returning: Mutex::default(),
            stopping: AtomicBool::new(false),
            store_events: completions.clone(),
            events: Mutex::new(Some(broadcast::Sender::new(EVENTS_BUFFERED_MAX))),
            datagrams: broadcast::Sender::new(datagram::DATAGRAMS_KEPT_MAX),
            on_stop,
            on_idle: config.on_idle,
        });
        inner.log_unreadable_rows(entries_unreadable);
        let layouts = inner.layout.subscribe();
        completions.attach(&inner);
        inner.gossip(listener.local_addr().map_err(StartError::NodePort)?, gossip)?;
        tokio::spawn(timer::run(Arc::downgrade(&inner)));
        let client = Self::new_client(&inner, config.body_bytes_max, config.gc.commit_within_ms);
        tokio::spawn(layouts::bucket_copies::follow(
            Arc::downgrade(&inner),
            layouts.clone(),
            inner.registry_changes.subscribe(),
        ));
        tokio::spawn(members::changes::follow(Arc::downgrade(&inner), layouts));
        inner.connect(actor, boot, listener, config.join_secret_file, is_worker);
        inner.check_set_aside_rows();
        let node = Self { inner, client };
        tokio::spawn(keys::resume(Arc::downgrade(&node.inner), node.keyring()));
        Ok(node)
    }

    fn new_client(inner: &Arc<Inner>, body_bytes_max: u64, commit_within_ms: u64) -> ClusterClient {
        let config = ClusterClientConfig {
            root: inner.cluster.root.clone(),
            context_key: inner.identity.secret.context_key(),
            body_bytes_max,
            commit_within_ms,
        };
        let client = ClusterClient::new(inner.clone(), config);
        let (layouts, me) = (inner.layout.subscribe(), inner.identity.node);
        let reserve_bytes = inner.engine.gauge().configured_reserve_bytes();
        client.spill_to(inner.data.clone(), reserve_bytes, move || {
            layouts.borrow().is_witness(me)
        });
        let _ = inner.client.set(WeakClusterClient::of(&client));
        client.set_second_context_key(inner.keys.keyring().used().second_context_key());
        client
    }

    /// The client through which front ends send requests to the cluster.
    #[must_use]
    pub const fn client(&self) -> &ClusterClient {
        &self.client
    }

    /// Signals each change of this node's copy of the registry.
    #[must_use]
    pub fn registry_changes(&self) -> watch::Receiver<()> {
        self.inner.registry_changes.subscribe()
    }

    /// Registry rows (buckets and access keys) that could not be read in this run. They are
    /// damaged, or a newer version wrote them.
    #[must_use]
    pub fn entries_unreadable(&self) -> u64 {
        self.inner.lock_core().node.entries_unreadable()
    }

    /// How long a message between nodes may live, in milliseconds (rule G1).
    #[must_use]
    pub fn message_life_ms(&self) -> u64 {
        self.inner.message_life_ms
    }

    /// This member's id.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.inner.identity.node
    }

    /// Layout, addresses and root key as of the day on which this node became a member.
    #[must_use]
    pub fn cluster(&self) -> &ClusterSpec {
        &self.inner.cluster
    }

    /// Current addresses of all members.
    #[must_use]
    pub fn addresses(&self) -> Vec<MemberAddresses> {
        self.inner.address_book.list()
    }

    /// Id, certificate and secrets of this node.
    #[must_use]
    pub fn identity(&self) -> &NodeIdentity {
        &self.inner.identity
    }

    /// Whether this node uses a member: it can send to it, and gossip does not consider it down.
    /// Always true for this node itself.
    #[must_use]
    pub fn is_up(&self, node: NodeId) -> bool {
        self.inner.lock_core().node.is_up(node)
    }

    /// Counters of the connections to the other members.
    #[must_use]
    pub fn peers(&self) -> Vec<peer::PeerStatus> {
        self.inner.peers.get().map(PeerConnections::status).unwrap_or_default()
    }

    /// How much the core has in progress.
    #[must_use]
    pub fn load(&self) -> NodeLoad {
        self.inner.lock_core().node.load()
    }

    /// What this node has done with pieces since its start, and what it knows to be wrong.
    #[must_use]
    pub fn piece_stats(&self) -> PieceStats {
        PieceStats {
            read_only_reads: self.inner.read_only.reads(),
            ..self.inner.lock_core().node.piece_stats()
        }
    }

    /// About how much space the deleted and overwritten objects take on this node. Blocks.
    #[must_use]
    pub fn freeable_bytes(&self) -> u64 {
        let noted = self.garbage().bytes + self.inner.engine.measure_dead_bytes();
        // The estimate is capped by the stored bytes, because a key's homes also count its chunks on other members.
        noted.min(self.inner.engine.gauge().stored_bytes().unwrap_or(u64::MAX))
    }

    /// Whether free disk space has reached the reserve, so that writes are refused.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.inner.engine.is_full()
    }
}

impl Inner {
    fn connect(
        self: &Arc<Self>,
        actor: ActorId,
        boot: u64,
        listener: Arc<TcpListener>,
        join_secret_file: Option<JoinSecretFile>,
        is_worker: bool,
    ) {
        let config = peer::PeerConfig {
            credentials: self.identity.credentials(),
            actor,
            boot,
            format_levels: (holdfast_core::wire::PEER_LEVEL_MIN, holdfast_core::wire::FORMAT_LEVEL),
            members: peer_addresses(&self.address_book.peers()),
            limits: peer::PeerLimits::default(),
            is_worker,
            registration_handler: Some(members::admission::handler(self, join_secret_file)),
            gateway_handler: Some(gateways::token::admission(Arc::downgrade(self))),
        };
        let receiver = Arc::new(driver::PeerEvents::new(self));
        let keys = keys::RotatingKeys(Arc::downgrade(self), self.keys.clone());
        let peers = PeerConnections::start_with(config, listener, receiver, Box::new(keys));
        let _ = self.peers.set(peers);
        self.sync_moves();
    }

    /// A handle of the running node, or `None` if the node was dropped.
    fn running(self: &Arc<Self>) -> Option<RunningNode> {
        let (inner, client) = (self.clone(), self.client.get()?.upgrade()?);
        Some(RunningNode { inner, client })
    }

    fn lock_core(&self) -> std::sync::MutexGuard<'_, Core> {
        self.core.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn core_config(
    config: &RuntimeConfig,
    layout: Arc<Layout>,
    address_book: &AddressBook,
    engine: &Engine,
    had: StoreHistory,
    now_ms: u64,
) -> NodeConfig {
    NodeConfig {
        cluster: config.identity.cluster,
        node: config.identity.node,
        layout,
        fresh_actor: ActorId(random_u64()),
        started_ms: now_ms,
        is_disk_lost: had != StoreHistory::Never,
        gives_up_lost_data: config.disk_lost == Some(LostDiskPolicy::GiveUp),
        kernel: shutdown::kernel_id(engine),
        message_life_ms: config.gc.message_life_ms,
        dead_wait_ms: config.gc.dead_wait_ms,
        dead_wait_min_ms: config.gc.dead_wait_min_ms,
        collection_parts_max: COLLECTION_PARTS_MAX,
        probes_hints: true,
        lives_kept: LIVES_KEPT,
        block_bytes: BLOCK_BYTES,
        fingerprint_key: FingerprintKey(config.identity.secret.derive("fingerprints")),
        compare_every_ms: config.repair_intervals.compare_every_ms,
        scrub_every_ms: config.repair_intervals.scrub_every_ms,
        addresses: Arc::new(address_book.peers()),
        gossip_seed: random_u64(),
        planted: None,
    }
}

fn open_store(
    data: &Path,
    options: holdfast_store::Options,
    disk_lost: Option<LostDiskPolicy>,
    completions: Arc<driver::StoreEvents>,
) -> Result<(Engine, StoreHistory), StartError> {
    if is_removed(data) {
        return Err(StartError::Removed);
    }
    let directory = data.join("store");
    let had = store_history(data).map_err(StartError::Identity)?;
    if had == StoreHistory::Present && disk_lost.is_none() && !holdfast_store::store_exists(&directory) {
        return Err(StartError::StoreMissing(directory));
    }
    let options = holdfast_store::Options {
        needs_versions_format: members::levels::is_row_of_versions,
        ..options
    };
    Ok((
        Engine::open(&directory, options, completions).map_err(StartError::Store)?,
        had,
    ))
}

/// Loads the member list, and updates it from the store, which is newer if the last run ended between the two writes.
fn newest_members(data: &Path, me: NodeId, first: &Layout, engine: &Engine) -> Result<MemberList, StartError> {
    let mut list = MemberList::load(data, first).map_err(StartError::Identity)?;
    if stored_layout(engine)
        .map_err(|_| StartError::NodeState)?
        .is_some_and(|stored| list.advance(stored))
    {
        list.save(data).map_err(StartError::Identity)?;
    }
    if list.layout.role(me).is_none() {
        record_removal(data).map_err(StartError::Identity)?;
        return Err(StartError::Removed);
    }
    members::levels::raise_format_for(&list.layout, engine).map_err(StartError::Sync)?;
    Ok(list)
}
