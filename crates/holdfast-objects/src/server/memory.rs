//! A cluster of one node for tests of the front ends: the real core on the in-memory store.
//!
//! It has no sockets and no files. The store completes every write at once.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use futures_core::stream::BoxStream;
use holdfast_core::bodies::placement::chunk_position;
use holdfast_core::chord::ChordTable;
use holdfast_core::chord::lookup::LookupResult;
use holdfast_core::config::{
    COLLECTION_PARTS_MAX, COMPARE_EVERY_MS, DEAD_WAIT_MS, LIVES_KEPT, MESSAGE_LIFE_MS, NodeConfig, SCRUB_EVERY_MS,
};
use holdfast_core::layout::{Layout, LayoutChange, LayoutRefusal, LayoutStamp, Member};
use holdfast_core::node::{HandoverStage, Input, MoveStats, Node, RoundStats};
use holdfast_core::registry::Registry;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::erasure::PieceStats;
use holdfast_core::types::event::ClusterEvent;
use holdfast_core::types::fingerprint::FingerprintKey;
use holdfast_core::types::ids::{ActorId, BucketId, ChunkId, ClusterId, NodeId, Position, RequestId, Tick};
use holdfast_core::types::place::{partition_of, shard_of, shard_position};
use holdfast_core::types::repair::RepairReport;
use holdfast_core::types::storage::{ChunkToken, Storage};
use holdfast_core::types::time::Now;
use holdfast_core::wire::effect::{ClientToken, Effect};
use holdfast_core::wire::request::{
    Answer, ClientRequest, Location, ObjectCount, ReadFault, Request, StateChange, WriteError, WriteFault,
};
use holdfast_node::clock::unix_ms;
use holdfast_node::cluster::RootKey;
use holdfast_node::cluster::{ClusterClient, ClusterClientConfig, ClusterSize, RequestHandler};
use holdfast_node::peer::PeerStatus;
use holdfast_node::runtime::{BODY_BYTES_MAX, GcSettings};
use holdfast_store::DiskGauge;
use holdfast_store::memory::{MemoryStore, StoreEvent};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{broadcast, oneshot, watch};

use super::{ClusterView, EventStream, MemberStatus, NodeControl, NotReady, Operator, Server, event_stream};

const NAME: &str = "memory-1";
const PARTITION_BITS: u8 = 10;
/// How often the in-memory test node runs the core's timers.
const TICK: Duration = Duration::from_millis(10);

/// An in-memory node for tests, and the only member of its cluster. Clones refer to the same node.
#[derive(Clone)]
pub struct MemoryNode {
    core: Arc<SharedCore>,
    client: ClusterClient,
}

struct SharedCore(Mutex<Core>);

struct Core {
    node: Node,
    store: MemoryStore,
    started: Instant,
    /// How far [`MemoryNode::pass_time`] has set the core's clocks ahead.
    skipped: Duration,
    last_token: u64,
    waiting: BTreeMap<u64, oneshot::Sender<Effect>>,
    events: broadcast::Sender<(u64, ClusterEvent)>,
    registry_changes: watch::Sender<()>,
    chunks_written: BTreeSet<ChunkId>,
    write_error: Option<WriteError>,
    read_fault: Option<ReadFault>,
}

impl MemoryNode {
    pub const ID: NodeId = NodeId(1);

    /// Starts an empty node with this root key.
    #[must_use]
    pub fn start(key_id: &str, secret: &str) -> Self {
        let member = Member {
            id: Self::ID,
            name: NAME.to_owned(),
            zone: String::new(),
            host: String::new(),
            capacity_bytes: 1 << 40,
            is_witness: false,
        };
        let layout = Arc::new(Layout::new(vec![member], PARTITION_BITS));
        let core = Arc::new(SharedCore(Mutex::new(Core::start(layout))));
        core.lock().feed(Input::Timer);
        let ticking = Arc::downgrade(&core);
        std::thread::spawn(move || {
            while let Some(core) = ticking.upgrade() {
                core.lock().feed(Input::Timer);
                std::thread::sleep(TICK);
            }
        });
        let (id, secret) = (key_id.to_owned(), secret.to_owned());
        let config = ClusterClientConfig {
            root: RootKey { id, secret },
            context_key: [1; 32],
            body_bytes_max: BODY_BYTES_MAX,
            commit_within_ms: GcSettings::default().commit_within_ms,
        };
        let client = ClusterClient::new(core.clone(), config);
        Self { core, client }
    }

    /// Makes all writes fail with this fault. `None` lets them succeed again.
    pub fn fail_writes(&self, fault: Option<WriteFault>) {
        let state = StateChange::Unchanged;
        self.core.lock().write_error = fault.map(|fault| WriteError { state, fault });
    }

    /// Makes all writes fail with an unknown outcome.
    pub fn leave_writes_unknown(&self, fault: WriteFault) {
        let state = StateChange::Unknown;
        self.core.lock().write_error = Some(WriteError { state, fault });
    }

    /// Makes all reads fail with this fault, and the node not ready. `None` lets them succeed again.
    pub fn fail_reads(&self, fault: Option<ReadFault>) {
        self.core.lock().read_fault = fault;
    }

    /// Publishes an event that would need other members to happen.
    pub fn publish(&self, event: &ClusterEvent) {
        let _ = self.core.lock().events.send((unix_ms(), event.clone()));
    }

    /// Lets time pass for the core, so that it collects garbage.
    pub fn pass_time(&self, time: Duration) {
        let mut core = self.core.lock();
        for _ in 0..time.as_secs() {
            core.skipped += Duration::from_secs(1);
            core.feed(Input::Timer);
        }
    }

    /// Removes all chunks with this index or a higher one from the store, and leaves the records.
    pub fn lose_chunks_from(&self, index: u32) {
        let mut core = self.core.lock();
        let lost = core.chunks_written.iter().filter(|id| id.index >= index);
        let lost = lost
            .map(|id| (partition_of(chunk_position(*id), PARTITION_BITS), *id))
            .collect();
        core.store.remove_chunks(ChunkToken(u64::MAX), lost);
        core.feed(Input::Timer);
    }

    /// How many bodies have chunks in the store, committed or not.
    #[must_use]
    pub fn parts_stored(&self) -> usize {
        let core = self.core.lock();
        let partition = |id| partition_of(chunk_position(id), PARTITION_BITS);
        let is_stored = |id: &&ChunkId| id.index == 0 && core.store.has_chunk(partition(**id), **id);
        core.chunks_written.iter().filter(is_stored).count()
    }
}

impl Core {
    fn start(layout: Arc<Layout>) -> Self {
        let config = NodeConfig {
            cluster: ClusterId(1),
            node: MemoryNode::ID,
            layout,
            fresh_actor: ActorId(1),
            started_ms: unix_ms(),
            is_disk_lost: false,
            gives_up_lost_data: false,
            kernel: [0; 16],
            message_life_ms: MESSAGE_LIFE_MS,
            dead_wait_ms: DEAD_WAIT_MS,
            dead_wait_min_ms: 0,
            collection_parts_max: COLLECTION_PARTS_MAX,
            probes_hints: true,
            lives_kept: LIVES_KEPT,
            block_bytes: holdfast_core::types::erasure::BLOCK_BYTES,
            fingerprint_key: FingerprintKey([2; 32]),
            compare_every_ms: COMPARE_EVERY_MS,
            scrub_every_ms: SCRUB_EVERY_MS,
            addresses: Arc::default(),
            gossip_seed: 1,
            planted: None,
        };
        let mut store = MemoryStore::new();
        let (node, _) = Node::start(config, &mut store).expect("an empty store is readable");
        Self {
            node,
            store,
            started: Instant::now(),
            skipped: Duration::ZERO,
            last_token: 0,
            waiting: BTreeMap::new(),
            events: broadcast::Sender::new(1_024),
            registry_changes: watch::Sender::new(()),
            chunks_written: BTreeSet::new(),
            write_error: None,
            read_fault: None,
        }
    }

    fn now(&self) -> Now {
        Now {
            wall_ms: unix_ms() + self.skipped.as_millis() as u64,
            mono_us: (self.started.elapsed() + self.skipped).as_micros() as u64,
        }
    }

    /// Gives the core an input, and then the completions of all that it asks of the store.
    fn feed(&mut self, input: Input) {
        let (mut inputs, mut effects) = (VecDeque::from([input]), Vec::new());
        let registry = self.node.registry();
        while let Some(input) = inputs.pop_front() {
            self.node.handle(self.now(), input, &mut self.store, &mut effects);
            // Complete each `Load` at once, because all rows are in memory already.
            effects.retain(|effect| {
                let Effect::Load(token, _) = effect else { return true };
                inputs.push_back(Input::Loaded(*token, Ok(())));
                false
            });
            inputs.extend(self.store.take_events().into_iter().map(|event| match event {
                StoreEvent::Synced(seq) => Input::Synced(seq),
                StoreEvent::ChunkWritten(token, result) => Input::ChunkWritten(token, result),
                StoreEvent::ChunksScrubbed(token, found) => Input::ChunksScrubbed(token, found),
                StoreEvent::ChunksRemoved(token, result) => Input::ChunksRemoved(token, result),
                StoreEvent::PieceRead(token, result) => Input::PieceRead(token, result),
                StoreEvent::ChunkRead(token, result) => Input::ChunkRead(token, result),
            }));
        }
        if !Arc::ptr_eq(&registry, &self.node.registry()) {
            self.registry_changes.send_replace(());
        }
        for effect in effects {
            match effect {
                Effect::Answer(token, _) | Effect::Found(token, _) | Effect::LayoutAnswer(token, _) => {
                    if let Some(client) = self.waiting.remove(&token.0) {
                        let _ = client.send(effect);
                    }
                }
                Effect::Event(event) => drop(self.events.send((unix_ms(), event))),
                _ => {}
            }
        }
    }

    /// The failure that a test has injected for this request, if any.
    fn planted_failure(&self, request: &Request) -> Option<Answer> {
        if request.is_read() {
            return self.read_fault.clone().map(Answer::ReadFailed);
        }
        self.write_error.clone().map(Answer::WriteFailed)
    }
}

impl SharedCore {
    fn lock(&self) -> MutexGuard<'_, Core> {
        self.0.lock()
    }

    fn ask(&self, input: impl FnOnce(ClientToken) -> Input) -> oneshot::Receiver<Effect> {
        let (sender, answer) = oneshot::channel();
        let core = &mut *self.lock();
        core.last_token += 1;
        core.waiting.insert(core.last_token, sender);
        core.feed(input(ClientToken(core.last_token)));
        answer
    }
}

#[async_trait]
impl RequestHandler for SharedCore {
    async fn handle(&self, request: RequestId, deadline_ms: u32, what: Request) -> Option<Answer> {
        if let Some(failure) = self.lock().planted_failure(&what) {
            return Some(failure);
        }
        if let Request::WriteChunk(chunk) = &what {
            self.lock().chunks_written.insert(chunk.id);
        }
        let request = ClientRequest {
            request,
            deadline_ms,
            what,
        };
        match self.ask(|token| Input::Client(token, request)).await {
            Ok(Effect::Answer(_, answer)) => Some(answer),
            _ => None,
        }
    }

    fn registry(&self) -> Arc<Registry> {
        self.lock().node.registry()
    }

    /// Confirms a registry change at once: no other server can hold a lease, and this node's copy is always current.
    async fn confirm_change(&self, _: &str, _: Tick) -> bool {
        true
    }

    async fn cluster_size(&self) -> Result<ClusterSize, ReadFault> {
        Ok(ClusterSize {
            members: 1,
            partitions: 1 << PARTITION_BITS,
        })
    }
}

#[async_trait]
impl Server for MemoryNode {
    fn client(&self) -> &ClusterClient {
        &self.client
    }

    fn node(&self) -> Option<&dyn NodeControl> {
        Some(self)
    }

    fn view(&self) -> ClusterView {
        let core = self.core.lock();
        let member = MemberStatus {
            name: NAME.to_owned(),
            s3: "http://127.0.0.1:9000".to_owned(),
            maintenance: core.node.members(core.now())[0].maintenance.is_some(),
            ..MemberStatus::at(Self::ID, String::new(), true)
        };
        ClusterView {
            epoch: core.node.layout().epoch(),
            unsafe_no_sync: true,
            ..ClusterView::without_disk(Self::ID, "memory".to_owned(), 1 << PARTITION_BITS, vec![member])
        }
    }

    fn ready(&self) -> Result<(), NotReady> {
        match self.core.lock().read_fault {
            None => Ok(()),
            Some(_) => Err(NotReady::Minority { reached: 0, members: 1 }),
        }
    }

    fn events(&self) -> EventStream {
        event_stream(self.core.lock().events.subscribe())
    }

    async fn locate(&self, bucket: &Bucket, key: &str) -> Result<Location, ReadFault> {
        let settings = bucket.settings;
        let position = shard_position(settings.id, shard_of(key, settings.shards), settings.shards);
        Ok(Location {
            position,
            partition: partition_of(position, PARTITION_BITS),
            preference_list: vec![Self::ID],
            homes: 1,
        })
    }

    async fn chord_lookup(&self, to: Position) -> Option<LookupResult> {
        match self.core.ask(|token| Input::Find(token, to)).await {
            Ok(Effect::Found(_, found)) => Some(found),
            _ => None,
        }
    }
}

#[async_trait]
impl NodeControl for MemoryNode {
    fn layout(&self) -> Arc<Layout> {
        self.core.lock().node.layout().clone()
    }

    fn registry_changes(&self) -> watch::Receiver<()> {
        self.core.lock().registry_changes.subscribe()
    }

    fn preview(&self, change: &LayoutChange) -> Result<Layout, LayoutRefusal> {
        self.core.lock().node.preview(change)
    }

    async fn change_layout(&self, _: Operator, change: LayoutChange) -> Result<LayoutStamp, LayoutRefusal> {
        match self.core.ask(|token| Input::ChangeLayout(token, change)).await {
            Ok(Effect::LayoutAnswer(_, answer)) => answer,
            _ => Err(LayoutRefusal::Undecided),
        }
    }

    fn move_progress(&self) -> (HandoverStage, MoveStats) {
        self.core.lock().node.move_progress()
    }

    fn disk(&self) -> Option<DiskGauge> {
        None
    }

    fn chord_table(&self) -> ChordTable {
        self.core.lock().node.chord().clone()
    }

    fn set_maintenance(&self, _: Operator, member: NodeId, on: bool) {
        self.core.lock().feed(Input::Maintain(member, on));
    }

    fn start_repair(&self, _: Operator) {
        self.core.lock().feed(Input::Repair);
    }

    fn free_space(&self, _: Operator) -> u64 {
        let mut core = self.core.lock();
        let now = core.now();
        core.node.free_space(now)
    }

    fn repair_report(&self) -> RepairReport {
        self.core.lock().node.repair().clone()
    }

    fn rounds(&self) -> RoundStats {
        self.core.lock().node.rounds()
    }

    fn piece_stats(&self) -> PieceStats {
        self.core.lock().node.piece_stats()
    }

    fn orphans(&self) -> Option<BTreeMap<BucketId, ObjectCount>> {
        let core = self.core.lock();
        holdfast_core::node::count_orphans(&core.node.registry(), &core.store).ok()
    }

    fn chunk_homes(&self, _: &Bucket, _: ChunkId, _: u32) -> Vec<NodeId> {
        vec![Self::ID]
    }

    fn grant_code(&self, grant: &[u8]) -> [u8; 16] {
        let code = blake3::keyed_hash(&[3; 32], grant);
        std::array::from_fn(|at| code.as_bytes()[at])
    }

    fn send_datagram(&self, _: Option<NodeId>, _: &[u8]) {}

    fn datagrams(&self) -> BoxStream<'static, (NodeId, Bytes)> {
        Box::pin(futures_util::stream::pending())
    }

    fn peers(&self) -> Vec<PeerStatus> {
        Vec::new()
    }
}
