//! What a gateway reports to its front ends: itself and the few nodes that it keeps connections to. Only nodes know the
//! state and the events of members.

use async_trait::async_trait;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use holdfast_core::chord::lookup::LookupResult;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::{ClusterId, Position};
use holdfast_core::types::place::{shard_of, shard_position};
use holdfast_core::wire::request::{Location, ReadFault};
use holdfast_node::cluster::ClusterClient;
use holdfast_node::gateway::RunningGateway;
use tokio::sync::watch;

use super::{ClusterView, EventStream, MemberStatus, NodeControl, NotReady, Server};

/// A server that stores nothing, and hands each request to a node.
pub struct GatewayServer {
    pub running: RunningGateway,
    pub name: String,
    pub cluster: ClusterId,
    /// The advertised S3 endpoint.
    pub s3: String,
    /// The advertised REST endpoint.
    pub rest: String,
    /// Set to true when the gateway stops, which ends all streams.
    pub events_ended: watch::Receiver<bool>,
}

#[async_trait]
impl Server for GatewayServer {
    fn node(&self) -> Option<&dyn NodeControl> {
        None
    }

    fn client(&self) -> &ClusterClient {
        self.running.client()
    }

    async fn chord_lookup(&self, position: Position) -> Option<LookupResult> {
        self.running.lookup(position).await
    }

    /// Asks the cluster where a key lives, unless it is in the cache.
    async fn locate(&self, bucket: &Bucket, key: &str) -> Result<Location, ReadFault> {
        let settings = &bucket.settings;
        let shard = shard_of(key, settings.shards);
        let position = shard_position(settings.id, shard, settings.shards);
        if self.running.cached_placement(position).is_none() {
            self.running.lookup(position).await.ok_or(ReadFault::Overloaded)?;
        }
        let (partition, preference_list) = self.running.cached_placement(position).ok_or(ReadFault::Unavailable {
            needed: 1,
            reached: 0,
            down: Vec::new(),
        })?;
        Ok(Location {
            position,
            partition,
            preference_list,
            homes: settings.n,
        })
    }

    /// A stream without events, since only nodes have them. It ends when the gateway stops.
    fn events(&self) -> EventStream {
        let mut events_ended = self.events_ended.clone();
        let ended: BoxStream<'static, ()> = Box::pin(stream::once(async move {
            let _ = events_ended.wait_for(|events_ended| *events_ended).await;
        }));
        Box::pin(ended.filter_map(|()| async { None }))
    }

    /// A gateway is ready if it reaches any node.
    fn ready(&self) -> Result<(), NotReady> {
        let nodes = self.running.nodes();
        if nodes.iter().any(|(.., up)| *up) {
            return Ok(());
        }
        Err(NotReady::NoNode { known: nodes.len() })
    }

    fn view(&self) -> ClusterView {
        let own_id = self.running.id();
        let own = MemberStatus {
            name: self.name.clone(),
            s3: self.s3.clone(),
            rest: self.rest.clone(),
            ..MemberStatus::at(own_id, String::new(), true)
        };
        let nodes = self.running.nodes().into_iter();
        let nodes = nodes.map(|(node, address, up)| MemberStatus::at(node, address, up));
        let members = std::iter::once(own).chain(nodes).collect();
        let partitions = self.running.cluster_size().map_or(0, |sizes| sizes.partitions as u32);
        ClusterView::without_disk(own_id, self.cluster.to_string(), partitions, members)
    }
}
