//! Membership as gossip sees it, and the status of this node for front ends and metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use holdfast_core::gossip::MemberView;
use holdfast_core::layout::Half;
use holdfast_core::node::{Input, Owed, RoundStats, SizeSample, count_orphans};
use holdfast_core::types::comparison::{ComparisonState, WantedComparison};
use holdfast_core::types::ids::{BucketId, NodeId};
use holdfast_core::types::member::facts::Trust;
use holdfast_core::wire::request::ObjectCount;
use tokio::time::Instant;

use crate::gossip::{DatagramReceiver, GossipConfig, GossipSocket};
use crate::runtime::datagram::frontend_datagram;
use crate::runtime::{Inner, RunningNode, StartError};

/// How often the disk usage is handed to gossip, in microseconds.
const DISK_EVERY_US: u64 = 60_000_000;

/// Hands gossip to the core, and datagrams of front ends to their subscribers.
struct DatagramRouter {
    inner: Weak<Inner>,
}

impl DatagramReceiver for DatagramRouter {
    fn datagram(&self, from: NodeId, bytes: Bytes) {
        let Some(inner) = self.inner.upgrade() else { return };
        match frontend_datagram(&bytes) {
            Some(payload) => inner.receive_datagram(from, payload),
            None => inner.feed(Input::Datagram(from, bytes)),
        }
    }
}

impl Inner {
    /// Starts to gossip. Without a socket, it opens one on the address of the node port.
    pub(in crate::runtime) fn gossip(
        self: &Arc<Self>,
        address: SocketAddr,
        socket: Option<UdpSocket>,
    ) -> Result<(), StartError> {
        let config = GossipConfig {
            node: self.identity.node,
            keys: self.keys.keyring().gossip_keys(),
            address,
            members: self.address_book.peers().into_iter().collect(),
        };
        let inner = Arc::downgrade(self);
        let gossip_socket = (socket.map_or_else(|| UdpSocket::bind(address), Ok))
            .and_then(|socket| GossipSocket::start_on(socket, config, Arc::new(DatagramRouter { inner })))
            .map_err(|error| StartError::Gossip { address, error })?;
        let _ = self.gossip_socket.set(gossip_socket);
        Ok(())
    }

    /// Hands the disk usage to gossip, at most once per interval.
    pub(in crate::runtime) fn report_disk_usage(&self) {
        use std::sync::atomic::Ordering;
        let now_us = self.mono_us();
        let reported_us = self.disk_reported_us.load(Ordering::Relaxed);
        if reported_us != 0 && now_us < reported_us + DISK_EVERY_US {
            return;
        }
        self.disk_reported_us.store(now_us.max(1), Ordering::Relaxed);
        if let Some(disk) = self.engine.disk_bytes() {
            self.lock_core().node.set_disk(disk.used, disk.total);
        }
    }
}

/// How long a start waits for other members to confirm its disk: a little longer than the core
/// waits for members that cannot be reached.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(6);
/// How often a starting node polls whether the members have confirmed its disk.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

impl RunningNode {
    /// Waits until enough members have confirmed this node's disk (rule S1), or too few can be
    /// reached. Until then the node would only refuse reads.
    pub async fn wait_until_confirmed(&self) {
        let until = Instant::now() + CONFIRMED_WITHIN;
        while self.inner.lock_core().node.trust() == Trust::Unconfirmed && Instant::now() < until {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        while self.is_awaiting_guarantors() {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Every member as this node sees it, itself included.
    #[must_use]
    pub fn members(&self) -> Vec<MemberView> {
        let now = self.inner.now();
        self.inner.lock_core().node.members(now)
    }

    /// The comparisons that this node wants with the members that are up.
    #[must_use]
    pub fn comparisons(&self) -> Vec<(WantedComparison, ComparisonState)> {
        let now = self.inner.now();
        self.inner.lock_core().node.comparisons(now)
    }

    /// The members for which [`Self::is_up`] holds. It locks the core once for all of them.
    #[must_use]
    pub fn members_up(&self) -> BTreeSet<NodeId> {
        let node = &self.inner.lock_core().node;
        let members = node.layout().members().iter().map(|member| member.id);
        members.filter(|member| node.is_up(*member)).collect()
    }

    /// How far this node's clock is ahead of most members' clocks (negative: behind), in
    /// milliseconds. `None`: within the tolerance (rule S4).
    #[must_use]
    pub fn clock_off_ms(&self) -> Option<i64> {
        self.inner.lock_core().node.clock_off_ms()
    }

    /// Homes for which this node holds hints, and how many.
    #[must_use]
    pub fn hints(&self) -> Vec<Owed> {
        self.inner.lock_core().node.hints()
    }

    /// Members with which this node has not caught up since one of the two was away.
    #[must_use]
    pub fn not_caught_up(&self) -> Vec<NodeId> {
        self.inner.lock_core().node.not_caught_up()
    }

    /// Whole seconds since a timestamp of the core, which counts microseconds since the start.
    #[must_use]
    pub fn seconds_since(&self, mono_us: u64) -> u64 {
        self.inner.now().mono_us.saturating_sub(mono_us) / 1_000_000
    }

    /// Bodies of overwritten and deleted objects that this node has yet to remove.
    #[must_use]
    pub fn garbage(&self) -> holdfast_core::types::garbage::GarbageStats {
        self.inner.lock_core().node.garbage()
    }

    /// When an earlier run last wrote to this disk, in Unix milliseconds. `None`: none has.
    #[must_use]
    pub fn last_run_ms(&self) -> Option<u64> {
        self.inner.lock_core().node.last_run_ms()
    }

    /// Counters of this node's Paxos rounds since its start.
    #[must_use]
    pub fn rounds(&self) -> RoundStats {
        self.inner.lock_core().node.rounds()
    }

    /// The objects on this node whose bucket is deleted. `None` if the disk cannot be read. Blocks.
    #[must_use]
    pub fn orphans(&self) -> Option<BTreeMap<BucketId, ObjectCount>> {
        let registry = self.inner.registry.read().clone();
        count_orphans(&registry, &self.inner.engine).ok()
    }

    /// The sizes of a bucket's objects on this node. `None` if the disk cannot be read. Blocks.
    #[must_use]
    pub fn sample_sizes(&self, bucket: &str) -> Option<SizeSample> {
        let id = self.inner.registry.read().bucket(bucket)?.settings.id;
        SizeSample::read(&self.inner.engine, id, self.layout().partitions()).ok()
    }

    /// Frees the space of deleted bodies without the wait for their readers. Returns about how long
    /// that takes, in milliseconds.
    #[must_use]
    pub fn free_space(&self) -> u64 {
        self.inner.engine.reclaim_space();
        let wait_ms = self.inner.lock_core().node.free_space(self.inner.now());
        self.inner.feed(Input::Timer);
        wait_ms
    }

    /// Measures the disk without locking the core.
    #[must_use]
    pub fn disk_gauge(&self) -> holdfast_store::DiskGauge {
        self.inner.engine.gauge()
    }

    /// Counters of the store since its start.
    #[must_use]
    pub fn store_statistics(&self) -> holdfast_store::Statistics {
        self.inner.engine.statistics()
    }

    /// How long the core's lock was held for inputs since the start.
    #[must_use]
    pub fn core_lock_held(&self) -> Duration {
        self.inner.lock_core().held
    }

    /// How long the oldest load of rows has waited for the disk (rule Q5). Zero if none waits.
    #[must_use]
    pub fn longest_load_wait(&self) -> Duration {
        let since_us = self.load().waiting_for_rows_since_us;
        Duration::from_micros(since_us.map_or(0, |since_us| self.inner.mono_us().saturating_sub(since_us)))
    }

    /// How long the oldest disk operation of any kind has taken so far. Zero unless the store has a watchdog
    /// (rule K3). It does not lock the core, which a hung disk may block.
    #[must_use]
    pub fn longest_disk_wait(&self) -> Duration {
        self.inner.engine.longest_disk_wait()
    }

    /// Whether this node takes no further input, because it has failed or is shutting down.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.inner.stopping.load(std::sync::atomic::Ordering::Acquire)
    }

    /// Progress of scrubs and comparisons.
    #[must_use]
    pub fn disk_health(&self) -> holdfast_core::types::scrub::DiskHealth {
        self.inner.lock_core().node.disk_health()
    }

    /// Starts to check and repair everything that this node holds, unless that is already running.
    pub fn start_repair(&self) {
        self.inner.feed(Input::Repair);
    }

    /// The progress of the running repair, or the result of the last one.
    #[must_use]
    pub fn repair_report(&self) -> holdfast_core::types::repair::RepairReport {
        self.inner.lock_core().node.repair().clone()
    }

    /// Whether this node may answer for what its disk holds (rules S1, S2).
    #[must_use]
    pub fn trust(&self) -> Trust {
        self.inner.lock_core().node.trust()
    }

    /// The running members whose release is too old to connect. This node refuses requests beside them (rule L8).
    #[must_use]
    pub fn older_members(&self) -> Vec<NodeId> {
        self.inner.lock_core().node.older_members().to_vec()
    }

    /// The half of a single machine that serves reads, if the other half is down (rule T5).
    #[must_use]
    pub fn half(&self) -> Option<Half> {
        self.inner.lock_core().node.half()
    }

    /// Sets or clears the maintenance mark of a member, which says that it is down on purpose.
    pub fn set_maintenance(&self, node: NodeId, on: bool) {
        self.inner.feed(Input::Maintain(node, on));
    }

    /// Clears a member's maintenance mark, if it was set before this Unix millisecond.
    pub fn end_maintenance_set_before(&self, node: NodeId, before_ms: u64) {
        let mut marks = self.members().into_iter().filter_map(|member| member.maintenance);
        if marks.any(|mark| mark.node == node && mark.at_ms < before_ms) {
            self.set_maintenance(node, false);
        }
    }
}
