//! Records the requests that backends make of their cores, so that a workload can judge a job by what it asks.

use holdfast_core::types::ids::NodeId;
use holdfast_core::types::place::Place;
use holdfast_core::wire::request::{List, PutValue, Request};
use tokio::sync::oneshot;

use super::Site;
use super::cluster::Cluster;
use crate::system;

pub struct RecordedRequest {
    pub at_us: u64,
    pub node: usize,
    pub request: Request,
    /// For a listing of all homes, the members that may have held hints for the key that is its prefix (rule V9).
    pub possible_stand_ins: Option<Vec<NodeId>>,
}

impl Site {
    /// Returns the requests that backends have made since the previous call. The first call starts the recording.
    pub fn take_recorded_requests(&self) -> Vec<RecordedRequest> {
        self.cluster.lock().requests.replace(Vec::new()).unwrap_or_default()
    }

    /// Waits until a version of this key is being removed. Returns false after a timeout.
    pub async fn await_removal(&self, key: &str, within_ms: u64) -> bool {
        let (sender, removal) = oneshot::channel();
        self.cluster.lock().removal_waiters.insert(key.to_owned(), sender);
        tokio::select! {
            biased;
            sent = removal => sent.is_ok(),
            () = self.sim.sleep_ms(within_ms) => false,
        }
    }
}

impl Cluster {
    pub(super) fn record(&mut self, node: usize, request: &Request) {
        if let Request::Put(put) = request
            && matches!(put.value, PutValue::Removal { .. })
            && let Some(waiter) = self.removal_waiters.remove(&put.key.key)
        {
            let _ = waiter.send(());
        }
        let Some(mut requests) = self.requests.take() else {
            return;
        };
        let possible_stand_ins = match request {
            Request::List(list) if list.settings == list.settings.on_all_homes() => self.possible_stand_ins(node, list),
            _ => None,
        };
        requests.push(RecordedRequest {
            at_us: system::now_us(),
            node,
            request: request.clone(),
            possible_stand_ins,
        });
        self.requests = Some(requests);
    }

    /// The members that are down or have gossiped hints. This asks the node's core, because a job cannot know of a
    /// failure before its core has detected it.
    fn possible_stand_ins(&self, node: usize, list: &List) -> Option<Vec<NodeId>> {
        let core = self.core(node)?;
        let partition = Place::of(&list.settings, &list.prefix, core.layout().partition_bits()).partition;
        let mut members = core.members(self.clock(node));
        members.retain(|member| match &member.facts {
            Some(facts) => !core.is_up(member.node) || facts.hinted.may_hold(partition),
            None => member.node != self.world.ids[node],
        });
        Some(members.iter().map(|member| member.node).collect())
    }
}
