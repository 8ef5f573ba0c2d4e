//! A simulated core as the [`Server`] of a real backend.
//!
//! **Weak**: the lease on the whole registry is not simulated, so rows are leased one by one, as in a cluster with an
//! older release. Methods that only front ends call will panic.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use holdfast_core::chord::ChordTable;
use holdfast_core::chord::lookup::LookupResult;
use holdfast_core::layout::{Layout, LayoutChange, LayoutRefusal, LayoutStamp};
use holdfast_core::node::{HandoverStage, MoveStats, Node, RoundStats};
use holdfast_core::registry::Registry;
use holdfast_core::types::bucket::{Bucket, Copies};
use holdfast_core::types::erasure::{Code, PieceStats};
use holdfast_core::types::ids::{BucketId, ChunkId, NodeId, Position, RequestId};
use holdfast_core::types::place::{partition_of, shard_of, shard_position};
use holdfast_core::types::planted::Planted;
use holdfast_core::types::repair::RepairReport;
use holdfast_core::wire::request::{Answer, ClientRequest, Location, ObjectCount, ReadFault, Request};
use holdfast_node::cluster::{ClusterClient, ClusterSize, RequestHandler};
use holdfast_node::peer::PeerStatus;
use holdfast_objects::server::{ClusterView, EventStream, MemberStatus, NodeControl, NotReady, Operator, Server};
use holdfast_remote::RemoteTransport;
use holdfast_store::DiskGauge;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};

use super::cluster::Cluster;
use super::stalls::stall_of_deletion;

/// The connection from a node's backend to its simulated core.
pub(super) struct CoreHandle {
    pub(super) cluster: Arc<Mutex<Cluster>>,
    pub(super) node: usize,
    pub(super) planted: Option<Planted>,
    pub(super) registry: Mutex<Arc<Registry>>,
    pub(super) registry_changes: watch::Sender<()>,
}

pub(super) struct SimulatedServer {
    pub(super) core: Arc<CoreHandle>,
    pub(super) client: ClusterClient,
    pub(super) cluster_id: String,
    pub(super) message_life_ms: u64,
    pub(super) transport: Option<Arc<dyn RemoteTransport>>,
}

impl CoreHandle {
    fn with_core<T>(&self, read: impl FnOnce(&Node) -> T) -> T {
        read(self.cluster.lock().core(self.node).expect("tasks end with their node"))
    }
}

#[async_trait]
impl RequestHandler for CoreHandle {
    async fn handle(&self, request: RequestId, deadline_ms: u32, what: Request) -> Option<Answer> {
        let stall = {
            let cluster = &mut *self.cluster.lock();
            if cluster.stalls_deletions {
                stall_of_deletion(&what, &mut cluster.rng)
            } else {
                cluster.write_stalls.draw(&what, &mut cluster.rng)
            }
        };
        if let Some(stall) = stall {
            tokio::time::sleep(stall).await;
        }
        let request = ClientRequest {
            request,
            deadline_ms,
            what,
        };
        if let Some(failure) = self.draw_failure(&request) {
            return Some(failure);
        }
        let answer = self.cluster.lock().submit(self.node, request);
        let mut answer = answer.await.ok()?;
        self.cluster.lock().open_gap(&mut answer);
        Some(answer)
    }

    fn registry(&self) -> Arc<Registry> {
        self.registry.lock().clone()
    }

    fn target_code(&self, n: Copies) -> Option<Code> {
        self.with_core(|core| core.layout().target_code(n))
    }

    fn planted(&self) -> Option<Planted> {
        self.planted
    }

    async fn cluster_size(&self) -> Result<ClusterSize, ReadFault> {
        Ok(self.with_core(|core| ClusterSize {
            members: core.layout().serving().count(),
            partitions: core.layout().partition_count(),
        }))
    }
}

/// A stub value could hide a bug, so the run fails if a job ever calls one of these methods.
#[track_caller]
fn not_simulated() -> ! {
    panic!("this method is not simulated, because only front ends are expected to call it")
}

#[async_trait]
impl Server for SimulatedServer {
    fn client(&self) -> &ClusterClient {
        &self.client
    }

    fn node(&self) -> Option<&dyn NodeControl> {
        Some(self)
    }

    fn clock_off_ms(&self) -> Option<i64> {
        self.view().clock_off_ms
    }

    fn view(&self) -> ClusterView {
        let (id, now, runs_jobs) = {
            let (cluster, node) = (self.core.cluster.lock(), self.core.node);
            let runs_jobs = cluster.node_of_jobs.map(|chosen| chosen == node);
            (cluster.world.ids[node], cluster.clock(node), runs_jobs)
        };
        self.core.with_core(|core| {
            let hints = core.hints();
            // A node runs every job if it sees only itself as up, and none if it sees no member as up.
            let is_up = |node| runs_jobs.map_or_else(|| core.is_up(node), |runs| runs && node == id);
            let members = core.members(now).into_iter().map(|seen| MemberStatus {
                is_witness: core.layout().is_witness(seen.node),
                state: seen.state,
                since_ms: seen.since_ms,
                clock_ahead_ms: seen.clock_ahead_ms,
                hints_owed: hints
                    .iter()
                    .find(|owed| owed.home == seen.node)
                    .map_or(0, |owed| owed.count),
                facts: seen.facts,
                ..MemberStatus::at(seen.node, String::new(), is_up(seen.node))
            });
            let partitions = core.layout().partition_count() as u32;
            ClusterView {
                epoch: core.layout().epoch(),
                clock_off_ms: core.clock_off_ms(),
                soundness: core.trust(),
                half: core.half(),
                not_caught_up: core.not_caught_up(),
                ..ClusterView::without_disk(id, self.cluster_id.clone(), partitions, members.collect())
            }
        })
    }

    fn remote_transport(&self) -> Option<Arc<dyn RemoteTransport>> {
        self.transport.clone()
    }

    async fn locate(&self, bucket: &Bucket, key: &str) -> Result<Location, ReadFault> {
        let (layout, settings) = (self.layout(), bucket.settings);
        let position = shard_position(settings.id, shard_of(key, settings.shards), settings.shards);
        let partition = partition_of(position, layout.partition_bits());
        Ok(Location {
            position,
            partition,
            preference_list: layout.preference_list(partition).collect(),
            homes: layout.homes(partition, settings.copies()).count() as u8,
        })
    }

    fn ready(&self) -> Result<(), NotReady> {
        not_simulated()
    }

    fn events(&self) -> EventStream {
        not_simulated()
    }

    async fn chord_lookup(&self, _: Position) -> Option<LookupResult> {
        not_simulated()
    }
}

#[async_trait]
impl NodeControl for SimulatedServer {
    fn layout(&self) -> Arc<Layout> {
        self.core.with_core(|core| core.layout().clone())
    }

    fn message_life_ms(&self) -> Option<u64> {
        Some(self.message_life_ms)
    }

    fn registry_changes(&self) -> watch::Receiver<()> {
        self.core.registry_changes.subscribe()
    }

    fn preview(&self, change: &LayoutChange) -> Result<Layout, LayoutRefusal> {
        self.core.with_core(|core| core.preview(change))
    }

    fn move_progress(&self) -> (HandoverStage, MoveStats) {
        self.core.with_core(Node::move_progress)
    }

    fn chord_table(&self) -> ChordTable {
        self.core.with_core(|core| core.chord().clone())
    }

    fn repair_report(&self) -> RepairReport {
        self.core.with_core(|core| core.repair().clone())
    }

    fn rounds(&self) -> RoundStats {
        self.core.with_core(Node::rounds)
    }

    fn piece_stats(&self) -> PieceStats {
        self.core.with_core(Node::piece_stats)
    }

    fn disk(&self) -> Option<DiskGauge> {
        None
    }

    async fn change_layout(&self, _: Operator, _: LayoutChange) -> Result<LayoutStamp, LayoutRefusal> {
        not_simulated()
    }

    fn set_maintenance(&self, _: Operator, _: NodeId, _: bool) {
        not_simulated()
    }

    fn start_repair(&self, _: Operator) {
        not_simulated()
    }

    fn orphans(&self) -> Option<BTreeMap<BucketId, ObjectCount>> {
        not_simulated()
    }

    fn free_space(&self, _: Operator) -> u64 {
        not_simulated()
    }

    fn chunk_homes(&self, _: &Bucket, _: ChunkId, _: u32) -> Vec<NodeId> {
        not_simulated()
    }

    fn grant_code(&self, _: &[u8]) -> [u8; 16] {
        not_simulated()
    }

    fn send_datagram(&self, to: Option<NodeId>, message: &[u8]) {
        let (Some(to), cluster) = (to, self.core.cluster.lock()) else {
            not_simulated()
        };
        if let Some(inbox) = cluster.inboxes.get(&to) {
            let _ = inbox.send((cluster.world.ids[self.core.node], Bytes::copy_from_slice(message)));
        }
    }

    fn datagrams(&self) -> BoxStream<'static, (NodeId, Bytes)> {
        let (inbox, mut received) = mpsc::unbounded_channel();
        let cluster = &mut *self.core.cluster.lock();
        cluster.inboxes.insert(cluster.world.ids[self.core.node], inbox);
        Box::pin(stream::poll_fn(move |context| received.poll_recv(context)))
    }

    fn peers(&self) -> Vec<PeerStatus> {
        not_simulated()
    }
}
