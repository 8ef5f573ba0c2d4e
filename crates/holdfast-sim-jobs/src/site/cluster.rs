//! The simulated cores of a site and their pending requests. The servers, the driver and the workload share this state.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::node::Node;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::time::Now;
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::request::{Answer, ClientRequest, Put};
use holdfast_objects::backend::Backend;
use holdfast_sim::factors::{FactorSet, Feature};
use holdfast_sim::monitor::Monitor;
use holdfast_sim::plan::SeedPlan;
use holdfast_sim::promise::Promise;
use holdfast_sim::rng::Rng;
use holdfast_sim::trace::{Trace, TraceDetail};
use holdfast_sim::world::{ClientEvent, Process, World, WorldStep};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

use super::requests::RecordedRequest;
use super::stalls::WriteStalls;
use crate::simulation::Simulation;
use crate::system;

/// A request counts as never answered this long after its deadline. The margin allows for paused processes.
const ANSWER_GRACE_US: u64 = 120_000_000;

pub(super) struct Cluster {
    pub(super) world: World,
    pub(super) monitor: Monitor,
    pub(super) rng: Rng,
    /// The runtime and the backend of each node that is up.
    pub(super) backends: Vec<Option<(Handle, Arc<Backend>)>>,
    /// The intervals in which each node was down. An ongoing outage ends at `u64::MAX`.
    pub(super) outages_us: Vec<Vec<Range<u64>>>,
    /// The largest forward clock skew so far, excluding jumps that the product must detect (rule J2).
    pub(super) clock_lead_ms: i64,
    pub(super) is_healed: bool,
    /// Selects the writes that may fail with an unknown outcome.
    pub(super) failing_writes: Option<fn(&Put) -> bool>,
    /// The key that the next whole listing of it omits.
    pub(super) key_in_gap: Option<String>,
    pub(super) factors: FactorSet,
    pub(super) write_stalls: WriteStalls,
    pub(super) stalls_deletions: bool,
    /// If set, this node runs every job, and the other nodes run none.
    pub(super) node_of_jobs: Option<usize>,
    /// Where each backend receives datagrams. They bypass the simulated network.
    pub(super) inboxes: BTreeMap<NodeId, mpsc::UnboundedSender<(NodeId, Bytes)>>,
    /// The backends' requests with their times, once a workload has asked for them.
    pub(super) requests: Option<Vec<RecordedRequest>>,
    /// For each key, a workload that waits for the next removal of one of its versions.
    pub(super) removal_waiters: BTreeMap<String, oneshot::Sender<()>>,
    waiting: BTreeMap<ClientToken, oneshot::Sender<Answer>>,
}

impl Cluster {
    pub(super) fn new(sim: &Simulation, plan: &SeedPlan) -> Self {
        let detail = if sim.options.traces_cores {
            TraceDetail::Print
        } else {
            TraceDetail::Hash
        };
        let mut monitor = Monitor::new(plan.machines(), Trace::new(detail));
        (monitor.has_real_jobs, monitor.judges_reads) = (true, false);
        let mut world = World::new(plan, plan.layout(), sim.options.planted);
        world.await_sweeps(true);
        world.await_scrubs(true);
        let mut cluster = Self {
            world,
            monitor,
            rng: sim.rng(),
            backends: vec![None; plan.machines()],
            outages_us: vec![Vec::new(); plan.machines()],
            clock_lead_ms: 0,
            is_healed: false,
            failing_writes: None,
            key_in_gap: None,
            factors: plan.factors,
            stalls_deletions: false,
            node_of_jobs: None,
            write_stalls: WriteStalls::default(),
            inboxes: BTreeMap::new(),
            requests: None,
            removal_waiters: BTreeMap::new(),
            waiting: BTreeMap::new(),
        };
        // A site that starts late is fast-forwarded from time 0, so that the clocks of all sites agree.
        while cluster.due_us() < system::now_us() {
            cluster.step();
        }
        cluster
    }

    /// Returns the world with its time set to now. Otherwise an injected action would be dated at the world's last event.
    pub(super) fn world_now(&mut self) -> (&mut World, &mut Monitor) {
        self.world.now_us = system::now_us();
        (&mut self.world, &mut self.monitor)
    }

    /// Returns `None` unless the node is up.
    pub(super) fn core(&self, node: usize) -> Option<&Node> {
        match &self.world.members[node].process {
            Process::Up(core) => Some(core),
            _ => None,
        }
    }

    pub(super) fn clock(&self, node: usize) -> Now {
        self.world.members[node].clock.read(system::now_us())
    }

    pub(super) fn submit(&mut self, node: usize, request: ClientRequest) -> oneshot::Receiver<Answer> {
        self.record(node, &request.what);
        let timeout_us = u64::from(request.deadline_ms) * 1_000 + ANSWER_GRACE_US;
        let token = self.world_now().0.submit(node, request, None, timeout_us);
        let (sender, answer) = oneshot::channel();
        self.waiting.insert(token, sender);
        answer
    }

    pub(super) fn due_us(&self) -> u64 {
        self.world.next_of_all_us().unwrap_or(u64::MAX)
    }

    pub(super) fn step(&mut self) {
        match self.world.step(&mut self.monitor) {
            WorldStep::Client(ClientEvent::Answer(token, answer)) => {
                if let Some(client) = self.waiting.remove(&token) {
                    let _ = client.send(*answer);
                }
            }
            WorldStep::Client(ClientEvent::Timeout(token)) => {
                let client = self.waiting.remove(&token).filter(|client| !client.is_closed());
                let found = client.map(|_| format!("request {} is never answered", token.0));
                self.monitor.report(self.world.now_us, Promise::Responsive, found);
            }
            // A disconnect needs no handling, because the waiting task was cancelled together with its node.
            _ => {}
        }
    }

    /// Whether membership changes have ended, and all members are connected, refilled, free of hints and sure of their clocks.
    pub(super) fn is_settled(&self) -> bool {
        if !self.world.are_all_sound() || self.factors.has(Feature::Members) && !self.world.have_changes_ended() {
            return false;
        }
        let members = self.world.present();
        members.iter().all(|&node| {
            self.backends[node].is_some()
                && self.core(node).is_some_and(|core| {
                    members.iter().all(|peer| core.is_up(self.world.ids[*peer]))
                        && core.hints().is_empty()
                        && core.not_caught_up().is_empty()
                        && core.clock_off_ms().is_none()
                })
        })
    }
}
