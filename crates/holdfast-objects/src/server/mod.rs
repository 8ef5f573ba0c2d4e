//! The server that the front ends run in: a node or a gateway.
//!
//! Requests for objects work alike on both, because both have a [`ClusterClient`]. Questions about the server itself
//! differ. The program decides once, when it passes a [`NodeServer`] or a [`GatewayServer`] to the front ends. Tests
//! pass a `MemoryNode`, which needs the Cargo feature `memory-node`. `view.rs`, `readiness.rs`, `runtime.rs`,
//! [`conditions`], [`load`] and [`samples`] hold what a server reports. [`fairness`] shares a server between tenants.

pub mod conditions;
pub mod fairness;
mod gateway;
mod host_clocks;
pub mod load;
#[cfg(any(test, feature = "memory-node"))]
mod memory;
mod node;
mod operator;
mod readiness;
mod runtime;
pub mod samples;
mod view;

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_core::stream::BoxStream;
use futures_util::stream;
use holdfast_core::chord::ChordTable;
use holdfast_core::chord::lookup::LookupResult;
use holdfast_core::layout::{Layout, LayoutChange, LayoutRefusal, LayoutStamp};
use holdfast_core::node::{HandoverStage, MoveStats, RoundStats};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::erasure::PieceStats;
use holdfast_core::types::event::ClusterEvent;
use holdfast_core::types::garbage::GarbageStats;
use holdfast_core::types::ids::{BucketId, ChunkId, NodeId, Position};
use holdfast_core::types::repair::RepairReport;
use holdfast_core::wire::request::{Location, ObjectCount, ReadFault};
use holdfast_node::cluster::ClusterClient;
use holdfast_node::peer::PeerStatus;
use holdfast_remote::RemoteTransport;
use holdfast_store::DiskGauge;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;

pub use gateway::GatewayServer;
pub use holdfast_remote::CertificateValidity;
pub(crate) use host_clocks::HostClocks;
#[cfg(any(test, feature = "memory-node"))]
pub use memory::MemoryNode;
pub use node::NodeServer;
pub use operator::Operator;
pub use readiness::NotReady;
pub(crate) use readiness::SharedReadiness;
pub use runtime::NodeRuntime;
pub use view::{ClusterView, MemberStatus, PreferenceLists};

/// What both a node and a gateway can report about themselves.
#[async_trait]
pub trait Server: Send + Sync + 'static {
    /// The client that sends this server's requests to the cluster. The bound `Sized` hides it from handlers, which
    /// have only a `dyn Server`.
    fn client(&self) -> &ClusterClient
    where
        Self: Sized;
    /// This server's node-only interface. `None` on a gateway.
    fn node(&self) -> Option<&dyn NodeControl>;
    /// The members, as this server sees them.
    fn view(&self) -> ClusterView;

    /// The dead bodies on this node that wait for garbage collection. A node answers without building the whole view.
    fn garbage(&self) -> GarbageStats {
        self.view().forgetting
    }

    /// [`ClusterView::clock_off_ms`], without the cost of a view.
    fn clock_off_ms(&self) -> Option<i64> {
        None
    }

    /// A substitute transport for requests to other stores. `None`: they use the network.
    fn remote_transport(&self) -> Option<Arc<dyn RemoteTransport>> {
        None
    }

    /// Whether load balancers should send requests to this server.
    fn ready(&self) -> Result<(), NotReady>;
    /// The events that this server sees from now on. The stream ends when the server stops.
    fn events(&self) -> EventStream;
    /// The position of a key on the ring, and its preference list.
    async fn locate(&self, bucket: &Bucket, key: &str) -> Result<Location, ReadFault>;
    /// Finds the node responsible for a position. `None` if too many lookups are running.
    async fn chord_lookup(&self, to: Position) -> Option<LookupResult>;
}

/// What only a node, and no gateway, can report or do.
#[async_trait]
pub trait NodeControl: Send + Sync {
    /// The newest layout that this node has adopted.
    fn layout(&self) -> Arc<Layout>;

    /// Computes the layout that a change would give now, without applying the change.
    fn preview(&self, change: &LayoutChange) -> Result<Layout, LayoutRefusal>;

    /// Has the members choose the next layout. The data move afterwards.
    async fn change_layout(&self, _: Operator, change: LayoutChange) -> Result<LayoutStamp, LayoutRefusal>;

    /// This node's progress in moving data after a layout change.
    fn move_progress(&self) -> (HandoverStage, MoveStats);
    /// The node's runtime. `None` if the node has no network.
    fn running(&self) -> Option<NodeRuntime<'_>> {
        None
    }

    /// How long a message between members may be under way (rule G2). `None` if the node has no network.
    fn message_life_ms(&self) -> Option<u64> {
        Some(self.running()?.unchecked().message_life_ms())
    }

    /// A channel that is notified whenever this node's copy of the registry changes.
    fn registry_changes(&self) -> tokio::sync::watch::Receiver<()>;
    fn chord_table(&self) -> ChordTable;
    /// The gauge of this node's disk space. `None` if the node keeps its data in memory.
    fn disk(&self) -> Option<DiskGauge>;
    /// Turns a member's maintenance mark on or off. Gossip spreads the change to the other nodes.
    fn set_maintenance(&self, _: Operator, member: NodeId, on: bool);
    /// Starts to check and repair everything on this node, unless that is already running.
    fn start_repair(&self, _: Operator);
    /// Progress of the running repair, or the result of the last one.
    fn repair_report(&self) -> RepairReport;
    /// This node's counters of Paxos rounds since its start.
    fn rounds(&self) -> RoundStats;
    /// This node's counters for the pieces of erasure-coded chunks since its start.
    fn piece_stats(&self) -> PieceStats;
    /// The objects on this node whose bucket is deleted. `None` if the disk cannot be read. Blocks.
    fn orphans(&self) -> Option<BTreeMap<BucketId, ObjectCount>>;
    /// Frees the space of deleted bodies without waiting for their readers. Returns about how long that takes, in
    /// milliseconds.
    fn free_space(&self, _: Operator) -> u64;
    /// The homes of a chunk's copies, in order of preference, or of its data fragments.
    fn chunk_homes(&self, bucket: &Bucket, chunk: ChunkId, chunk_length: u32) -> Vec<NodeId>;
    /// The message authentication code of a grant for a direct transfer. Only members can compute it.
    fn grant_code(&self, grant: &[u8]) -> [u8; 16];
    /// Sends a datagram to the front end of one member, or of all others. It may be lost.
    fn send_datagram(&self, to: Option<NodeId>, message: &[u8]);
    /// The datagrams of other members' front ends, each with its sender.
    fn datagrams(&self) -> BoxStream<'static, (NodeId, Bytes)>;
    /// The connections to other members.
    fn peers(&self) -> Vec<PeerStatus>;
}

/// An item of the stream of cluster events: an event, or a count of missed ones.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EventNotice {
    Happened {
        /// When the event happened, in Unix milliseconds.
        at_ms: u64,
        event: ClusterEvent,
    },
    /// The listener was too slow, and missed this many events.
    Missed(u64),
}

/// A server's cluster events, in order. The stream ends only when the server stops.
pub type EventStream = BoxStream<'static, EventNotice>;

fn event_stream(events: Receiver<(u64, ClusterEvent)>) -> EventStream {
    let next = |mut news: Receiver<(u64, ClusterEvent)>| async {
        let item = match news.recv().await {
            Ok((at_ms, event)) => EventNotice::Happened { at_ms, event },
            Err(RecvError::Lagged(count)) => EventNotice::Missed(count),
            Err(RecvError::Closed) => return None,
        };
        Some((item, news))
    };
    Box::pin(stream::unfold(events, next))
}

/// The items of a channel, without those that a slow reader missed.
pub(crate) fn lossy_stream<T: Clone + Send + 'static>(items: Receiver<T>) -> BoxStream<'static, T> {
    Box::pin(stream::unfold(items, |mut items| async {
        loop {
            match items.recv().await {
                Ok(item) => return Some((item, items)),
                Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return None,
            }
        }
    }))
}
