//! The figures of a node's runtime, for the status and the metrics. The runtime itself hands out the cluster client and
//! the cluster's keys, so other crates get it only with an [`Operator`].

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use holdfast_core::layout::CodeFacts;
use holdfast_core::node::{NodeLoad, RefillStatus, SizeSample};
use holdfast_core::types::comparison::{ComparisonState, WantedComparison};
use holdfast_core::types::ids::{BucketId, NodeId, Partition};
use holdfast_node::runtime::{LinkState, ReturningNode, RunningNode, SetAsideRows};
use holdfast_store::{Statistics, StoreFailure};

use super::Operator;

/// A node's runtime, restricted to its figures. Each method calls that of [`RunningNode`] with the same name.
#[derive(Clone, Copy)]
pub struct NodeRuntime<'a>(pub(super) &'a RunningNode);

impl<'a> NodeRuntime<'a> {
    pub const fn for_operator(self, _: Operator) -> &'a RunningNode {
        self.0
    }

    /// Returns the runtime without a proof of rights, for background jobs and for code that has authorised its caller.
    pub(crate) const fn unchecked(self) -> &'a RunningNode {
        self.0
    }

    pub fn code_facts(self) -> CodeFacts {
        self.0.code_facts()
    }

    pub fn is_stopping(self) -> bool {
        self.0.is_stopping()
    }

    pub fn load(self) -> NodeLoad {
        self.0.load()
    }

    pub fn sample_sizes(self, bucket: &str) -> Option<SizeSample> {
        self.0.sample_sizes(bucket)
    }

    pub fn store_statistics(self) -> Statistics {
        self.0.store_statistics()
    }

    pub fn core_lock_held(self) -> Duration {
        self.0.core_lock_held()
    }

    pub fn longest_load_wait(self) -> Duration {
        self.0.longest_load_wait()
    }

    pub fn longest_disk_wait(self) -> Duration {
        self.0.longest_disk_wait()
    }

    pub fn store_failure(self) -> Option<StoreFailure> {
        self.0.store_failure()
    }

    pub fn refill_status(self) -> RefillStatus {
        self.0.refill_status()
    }

    pub fn refill_awaits(self) -> Option<NodeId> {
        self.0.refill_awaits()
    }

    pub fn record_counts(self) -> Option<Vec<(Partition, BucketId, u64)>> {
        self.0.record_counts()
    }

    pub fn comparisons(self) -> Vec<(WantedComparison, ComparisonState)> {
        self.0.comparisons()
    }

    /// Ends this node's stuck refill without the unreachable data. Another member may have authorised that.
    pub fn give_up_refill(self, accepts_empty_registry: bool) {
        self.0.give_up_refill(accepts_empty_registry);
    }

    pub fn set_aside_rows(self) -> Option<SetAsideRows> {
        self.0.set_aside_rows()
    }

    /// Returns the check as a function for a thread that may block.
    pub fn check_set_aside_rows(self) -> impl FnOnce() + Send + use<> {
        let node = self.0.clone();
        move || node.check_set_aside_rows()
    }

    pub fn links(self) -> BTreeMap<NodeId, LinkState> {
        self.0.links()
    }

    pub fn twins(self) -> BTreeMap<NodeId, [SocketAddr; 2]> {
        self.0.twins()
    }

    pub fn returning_nodes(self) -> Vec<ReturningNode> {
        self.0.returning_nodes()
    }

    /// Approves a node's return. It takes no `Operator`, because another member may have authorised the request.
    pub fn approve_return(self, id: NodeId) {
        self.0.approve_return(id);
    }

    pub fn end_maintenance_set_before(self, member: NodeId, before_ms: u64) {
        self.0.end_maintenance_set_before(member, before_ms);
    }
}
