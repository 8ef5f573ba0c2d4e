//! What a node reports to its front ends about itself and the other members.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_core::stream::BoxStream;
use holdfast_core::chord::ChordTable;
use holdfast_core::chord::lookup::LookupResult;
use holdfast_core::gossip::MemberView as Seen;
use holdfast_core::layout::{Layout, LayoutChange, LayoutRefusal, LayoutStamp};
use holdfast_core::node::{HandoverStage, MoveStats, Owed, RoundStats};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::erasure::PieceStats;
use holdfast_core::types::garbage::GarbageStats;
use holdfast_core::types::ids::{BucketId, ChunkId, NodeId, Position};
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::member::state::MemberState;
use holdfast_core::types::repair::RepairReport;
use holdfast_core::wire::request::{Location, ObjectCount, ReadFault};
use holdfast_node::cluster::ClusterClient;
use holdfast_node::founding::RegisteredWith;
use holdfast_node::peer::PeerStatus;
use holdfast_node::runtime::RunningNode;
use holdfast_store::DiskGauge;

use super::{
    ClusterView, EventStream, HostClocks, MemberStatus, NodeControl, NodeRuntime, NotReady, Operator, Server,
    event_stream, lossy_stream,
};

/// The largest clock error with which a node is ready. S3 allows signatures 15 minutes; one is left to the client.
const SERVING_CLOCK_OFF_MS_MAX: u64 = 14 * 60_000;

/// The `Server` of a node, that is, of a member of the cluster.
pub struct NodeServer {
    pub running: RunningNode,
    /// Whether the store acknowledges writes before they are on disk.
    pub unsafe_no_sync: bool,
    /// The founder with which this node registered, if that is known.
    pub registered_with: Option<RegisteredWith>,
}

#[async_trait]
impl Server for NodeServer {
    fn client(&self) -> &ClusterClient {
        self.running.client()
    }

    fn node(&self) -> Option<&dyn NodeControl> {
        Some(self)
    }

    fn clock_off_ms(&self) -> Option<i64> {
        self.running.clock_off_ms()
    }

    fn view(&self) -> ClusterView {
        let node = &self.running;
        let layout = node.layout();
        let owed: BTreeMap<NodeId, Owed> = node.hints().into_iter().map(|owed| (owed.home, owed)).collect();
        let seen: BTreeMap<NodeId, Seen> = node.members().into_iter().map(|seen| (seen.node, seen)).collect();
        let all_addresses: BTreeMap<NodeId, _> = node.addresses().into_iter().map(|at| (at.node, at)).collect();
        let up = node.members_up();
        let mut too_old = node.older_members();
        too_old.extend(node.peers().iter().filter(|peer| peer.is_too_old).map(|peer| peer.id));
        let members = layout.members().iter().map(|member| {
            let seen = seen.get(&member.id);
            let addresses = all_addresses.get(&member.id);
            let address = |pick: fn(&holdfast_node::runtime::MemberAddresses) -> &String| {
                addresses.map(|addresses| pick(addresses).clone()).unwrap_or_default()
            };
            MemberStatus {
                id: member.id,
                name: member.name.clone(),
                zone: member.zone.clone(),
                address: address(|addresses| &addresses.peer),
                s3: address(|addresses| &addresses.s3),
                rest: address(|addresses| &addresses.rest),
                capacity_bytes: member.capacity_bytes,
                is_witness: member.is_witness,
                up: up.contains(&member.id),
                is_too_old: too_old.contains(&member.id),
                state: seen.map_or(MemberState::Unheard, |seen| seen.state),
                since_ms: seen.map_or(0, |seen| seen.since_ms),
                maintenance: seen.is_some_and(|seen| seen.maintenance.is_some()),
                hints_owed: owed.get(&member.id).map_or(0, |owed| owed.count),
                hints_owed_for_s: owed.get(&member.id).map_or(0, |owed| node.seconds_since(owed.since_us)),
                clock_ahead_ms: seen.and_then(|seen| seen.clock_ahead_ms),
                facts: seen.and_then(|seen| seen.facts.clone()),
            }
        });
        ClusterView {
            node: node.node(),
            cluster: node.identity().cluster.to_string(),
            epoch: layout.epoch(),
            partitions: layout.partition_count() as u32,
            members: members.collect(),
            registered_with: self
                .registered_with
                .as_ref()
                .map(|with| (with.founder, with.address.clone())),
            unsafe_no_sync: self.unsafe_no_sync,
            clock_off_ms: node.clock_off_ms(),
            forgetting: node.garbage(),
            checked: node.disk_health(),
            soundness: node.trust(),
            half: node.half(),
            load: node.load(),
            not_caught_up: node.not_caught_up(),
            pending_removals: node.pending_removals(),
            returned: node.returned_members(),
        }
    }

    fn garbage(&self) -> GarbageStats {
        self.running.garbage()
    }

    /// Whether load balancers should use this node. Without a majority it is not ready: it accepts writes, but other
    /// nodes can do more. Half of a single machine is ready, because no other node could serve its reads (rule T5).
    fn ready(&self) -> Result<(), NotReady> {
        let node = &self.running;
        if !node.older_members().is_empty() {
            return Err(NotReady::OlderMember);
        }
        let (layout, up) = (node.layout(), node.members_up());
        let reached = layout.voters().filter(|voter| up.contains(voter)).count();
        let members = layout.voters().count();
        if reached < members / 2 + 1 && node.half().is_none() {
            return Err(NotReady::Minority { reached, members });
        }
        // Not ready while the unconfirmed disk abstains from reads (rule S1): scripts read once all nodes are ready.
        if node.trust() == Trust::Unconfirmed && (node.half().is_none() || node.is_awaiting_guarantors()) {
            return Err(NotReady::Unconfirmed);
        }
        let is_far = |distance_ms| distance_ms > SERVING_CLOCK_OFF_MS_MAX;
        if node.clock_off_ms().is_some() && HostClocks::of(&self.view(), &layout).most_are(is_far) {
            return Err(NotReady::ClockOff);
        }
        if node.is_full() {
            return Err(NotReady::DiskFull);
        }
        Ok(())
    }

    fn events(&self) -> EventStream {
        event_stream(self.running.events())
    }

    async fn locate(&self, bucket: &Bucket, key: &str) -> Result<Location, ReadFault> {
        Ok(self.running.locate(&bucket.settings, key))
    }

    async fn chord_lookup(&self, to: Position) -> Option<LookupResult> {
        self.running.lookup(to).await
    }
}

#[async_trait]
impl NodeControl for NodeServer {
    fn layout(&self) -> Arc<Layout> {
        self.running.layout()
    }

    fn preview(&self, change: &LayoutChange) -> Result<Layout, LayoutRefusal> {
        self.running.preview(change)
    }

    async fn change_layout(&self, _: Operator, change: LayoutChange) -> Result<LayoutStamp, LayoutRefusal> {
        self.running.change_layout(change).await
    }

    fn move_progress(&self) -> (HandoverStage, MoveStats) {
        self.running.move_progress()
    }

    fn running(&self) -> Option<NodeRuntime<'_>> {
        Some(NodeRuntime(&self.running))
    }

    fn registry_changes(&self) -> tokio::sync::watch::Receiver<()> {
        self.running.registry_changes()
    }

    fn disk(&self) -> Option<DiskGauge> {
        Some(self.running.disk_gauge())
    }

    fn chord_table(&self) -> ChordTable {
        self.running.chord()
    }

    fn set_maintenance(&self, _: Operator, member: NodeId, on: bool) {
        self.running.set_maintenance(member, on);
    }

    fn start_repair(&self, _: Operator) {
        self.running.start_repair();
    }

    fn free_space(&self, _: Operator) -> u64 {
        self.running.free_space()
    }

    fn repair_report(&self) -> RepairReport {
        self.running.repair_report()
    }

    fn rounds(&self) -> RoundStats {
        self.running.rounds()
    }

    fn piece_stats(&self) -> PieceStats {
        self.running.piece_stats()
    }

    fn orphans(&self) -> Option<BTreeMap<BucketId, ObjectCount>> {
        self.running.orphans()
    }

    fn chunk_homes(&self, bucket: &Bucket, chunk: ChunkId, chunk_length: u32) -> Vec<NodeId> {
        self.running.chunk_homes(bucket.settings.copies(), chunk, chunk_length)
    }

    fn grant_code(&self, grant: &[u8]) -> [u8; 16] {
        self.running.grant_code(grant)
    }

    fn send_datagram(&self, to: Option<NodeId>, message: &[u8]) {
        let node = &self.running;
        let layout = node.layout();
        let members = layout.members().iter().map(|member| member.id);
        for member in members.filter(|member| *member != node.node() && to.is_none_or(|to| to == *member)) {
            if !node.send_datagram(member, message) {
                tracing::debug!(
                    bytes = message.len(),
                    "a datagram for other front ends is too long, and was dropped"
                );
                return;
            }
        }
    }

    fn datagrams(&self) -> BoxStream<'static, (NodeId, Bytes)> {
        lossy_stream(self.running.datagrams())
    }

    fn peers(&self) -> Vec<PeerStatus> {
        self.running.peers()
    }
}
