//! A *site* is a simulated cluster. Workloads use it to call nodes, inject faults, and query the ground truth.
//!
//! `plan.rs` draws the cluster, `cluster.rs` holds its cores, `server.rs` joins a core to a backend, and `driver.rs`
//! runs both.

mod cluster;
mod driver;
mod gaps;
mod plan;
mod requests;
mod rows;
mod server;
mod stalls;
mod unknown_outcomes;

use std::fmt::Debug;
use std::future::ready;
use std::ops::Range;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use holdfast_core::node::EndCause;
use holdfast_core::types::ids::NodeId;
use holdfast_core::wire::request::Request;
use holdfast_objects::backend::Backend;
use holdfast_sim::coverage::Situation;
use holdfast_sim::exemptions::Exemption;
use holdfast_sim::factors::FaultKind;
use holdfast_sim::world::Disconnect;
use parking_lot::Mutex;

use crate::simulation::Simulation;
use cluster::Cluster;
use driver::SiteDriver;
pub use plan::{DAY_MS, FixedHardware, REAL_DAY_MS, SiteOptions};
pub use requests::RecordedRequest;
pub use stalls::WriteStalls;
pub use unknown_outcomes::UNKNOWN_OUTCOME;

/// The timeout for a healed site to converge. Periodic anti-entropy reaches every member within it.
const CONVERGENCE_TIMEOUT_MS: u64 = 400_000;
/// How long a request is retried before the site counts as unresponsive.
const RETRY_TIMEOUT_MS: u64 = 120_000;
/// Random faults are scheduled in consecutive windows of this length.
const FAULT_WINDOW_MS: u64 = 60_000;
/// The allowance for clock drift during a run, on top of the measured skew.
const DRIFT_MS: u64 = 200;

/// Events of the simulated world that a long run of any workload must cover.
pub const SITE_CASES: [(Situation, &str); 4] = [
    (Situation::DisksLost, "a disk is lost"),
    (Situation::Joins, "a node joins"),
    (Situation::NodesLeft, "a node leaves"),
    (Situation::Removals, "a dead node is removed"),
];

/// A shared handle to a simulated cluster.
#[derive(Clone)]
pub struct Site {
    sim: Simulation,
    name: &'static str,
    cluster: Arc<Mutex<Cluster>>,
}

impl Site {
    /// Starts a site, and waits until all nodes are ready.
    pub async fn start(sim: &Simulation, options: SiteOptions) -> Self {
        let (plan, name) = (options.draw_plan(&mut sim.rng()), options.name);
        sim.trace(format_args!("{name} has {} nodes and {:?}", plan.members, plan.factors));
        let site = Self {
            sim: sim.clone(),
            name,
            cluster: Arc::new(Mutex::new(Cluster::new(sim, &plan))),
        };
        sim.add_source(SiteDriver {
            sim: sim.clone(),
            options,
            message_life_ms: plan.message_life_ms,
            cluster: Arc::clone(&site.cluster),
            processes: (0..plan.machines()).map(|_| None).collect(),
        });
        site.settle().await;
        site
    }

    fn member_count(&self) -> usize {
        self.cluster.lock().world.present().len()
    }

    /// Picks a random node that is up, or node 0 if all are down.
    pub fn random_node(&self) -> usize {
        let mut cluster = self.cluster.lock();
        let up = Vec::from_iter((0..cluster.backends.len()).filter(|node| cluster.core(*node).is_some()));
        if up.is_empty() { 0 } else { *cluster.rng.pick(&up) }
    }

    /// Runs a request as a task of a node. Dropping the future does not cancel it.
    pub async fn call<T, F>(&self, node: usize, request: impl FnOnce(Arc<Backend>) -> F + Send) -> Result<T, Disconnect>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let (runtime, backend) = self.cluster.lock().backends[node].clone().ok_or(Disconnect::Refused)?;
        let (sender, answer) = tokio::sync::oneshot::channel();
        let work = Box::pin(request(backend));
        // With one type of task, the compiler instantiates Tokio's machinery only once.
        let task: BoxFuture<'static, ()> = Box::pin(async { drop(sender.send(work.await)) });
        runtime.spawn(task);
        answer.await.map_err(|_| Disconnect::Broken)
    }

    /// Retries a request on random nodes until it succeeds. A timeout is a violation.
    pub async fn retry<T, E, F>(&self, what: &str, request: impl FnOnce(Arc<Backend>) -> F + Clone + Send) -> T
    where
        T: Send + 'static,
        E: Debug + Send + 'static,
        F: Future<Output = Result<T, E>> + Send + 'static,
    {
        let deadline_us = self.sim.now_us() + RETRY_TIMEOUT_MS * 1_000;
        loop {
            let attempt = request.clone();
            let why = match self.call(self.random_node(), attempt).await {
                Ok(Ok(answer)) => return answer,
                Ok(Err(error)) => format!("{error:?}"),
                Err(disconnect) => format!("{disconnect:?}"),
            };
            let failure = format!("{} fails to {what}: {why}", self.name);
            if self.sim.now_us() > deadline_us {
                self.sim.violation("Responsive", &failure);
            }
            self.sim.trace(failure);
            self.sim.sleep_ms(500).await;
        }
    }

    /// Starts the plan's random faults, and up to two uncoordinated rolling restarts.
    pub fn begin_faults(&self) {
        let site = self.clone();
        tokio::spawn(async move {
            while !site.is_healed() {
                site.cluster.lock().world_now().0.plan_faults(FAULT_WINDOW_MS * 1_000);
                site.sim.sleep_ms(FAULT_WINDOW_MS).await;
            }
        });
        if !self.cluster.lock().factors.has(FaultKind::Kill) {
            return;
        }
        let weights = if self.member_count() > 4 {
            [15, 15, 70]
        } else {
            [35, 45, 20]
        };
        for _ in 0..self.sim.rng().weighted(&weights) {
            tokio::spawn(self.clone().rolling_restart());
        }
    }

    /// Restarts random nodes one by one, often before the previous node has caught up.
    async fn rolling_restart(self) {
        let mut rng = self.sim.rng();
        self.sim.sleep_ms(rng.below(10_000)).await;
        while !self.is_healed() {
            let (node, down_ms) = (self.random_node(), rng.between(1_000, 14_000));
            if rng.per_mille(500) {
                self.kill_for(node, down_ms);
            } else {
                let mut cluster = self.cluster.lock();
                let (world, monitor) = cluster.world_now();
                world.stop(monitor, node, EndCause::Operator, down_ms * 1_000);
            }
            let gap_ms = if rng.per_mille(650) {
                rng.around_zero(100)
            } else {
                rng.below(8_000) as i64
            };
            self.sim.sleep_ms(down_ms.saturating_add_signed(gap_ms)).await;
        }
    }

    /// Keeps the largest possible minority down, by killing another node just before one returns. Unlike
    /// [`Self::begin_faults`], this leaves a majority up, so jobs keep running while some homes are stale.
    pub async fn rolling_outage(self) {
        // A node that returns while others are down abstains for 5 s (rule S1).
        let (turn_ms, minority) = (
            self.sim.rng().between(8_000, 11_000),
            (self.member_count() as u64 - 1) / 2,
        );
        let (mut rng, mut order) = (self.sim.rng(), Vec::from_iter(0..self.member_count()));
        order.sort_by_cached_key(|_| rng.next_u64());
        while !self.is_healed() {
            let node = order.remove(rng.below(2) as usize);
            order.push(node);
            self.kill_for(node, minority * turn_ms + 5);
            self.sim.sleep_ms(turn_ms).await;
        }
    }

    /// Delays deletions and expiries until the next [`Self::heal`], so that writes can race with the reads before them.
    pub fn stall_deletions(&self) {
        self.cluster.lock().stalls_deletions = true;
    }

    /// Moves all jobs to this node until the next [`Self::heal`]. Only the backends' views of who is up are falsified,
    /// so the jobs move at once, and requests still succeed.
    pub fn run_jobs_on(&self, node: usize) {
        self.sim.trace(format_args!("{} n{node} runs the jobs", self.name));
        self.cluster.lock().node_of_jobs = Some(node);
    }

    /// Gives a node's clock an offset, which lasts until the site heals.
    pub fn set_clock(&self, node: usize, offset_ms: i64) {
        self.sim.trace(format_args!(
            "the clock of {} n{node} is off by {offset_ms} ms",
            self.name
        ));
        let machine = &mut self.cluster.lock().world.members[node];
        (machine.clock.offset_ms, machine.struck_us) = (offset_ms, self.sim.now_us());
    }

    /// Sets one random clock at a time wrong by weeks or years for a few seconds, until the site heals (rule J2).
    pub async fn jump_clocks(self) {
        let mut rng = self.sim.rng();
        while !self.is_healed() {
            let node = self.random_node();
            self.set_clock(node, (rng.between(14, 700) * REAL_DAY_MS) as i64 * rng.pick(&[-1, 1]));
            self.sim.sleep_ms(rng.between(500, 6_000)).await;
            self.set_clock(node, 0);
            self.sim.sleep_ms(rng.below(3_000)).await;
        }
    }

    /// Gives each clock a random offset, which lasts until the site heals.
    pub fn skew_clocks(&self, offset_ms_max: u64) {
        let mut rng = self.sim.rng();
        for machine in &mut self.cluster.lock().world.members {
            (machine.clock.offset_ms, machine.struck_us) = (rng.around_zero(offset_ms_max), self.sim.now_us());
        }
    }

    /// The requests that backends have made since the last call, each with its time in microseconds.
    pub fn take_requests(&self) -> Vec<(u64, Request)> {
        let recorded = self.take_recorded_requests().into_iter();
        recorded.map(|recorded| (recorded.at_us, recorded.request)).collect()
    }

    pub fn stall_writes(&self, stalls: WriteStalls) {
        self.cluster.lock().write_stalls = stalls;
    }

    /// Kills a node, and restarts it after `ms`.
    pub fn kill_for(&self, node: usize, ms: u64) {
        let mut cluster = self.cluster.lock();
        let (world, monitor) = cluster.world_now();
        world.kill(monitor, node, false, ms * 1_000);
    }

    /// Stops all faults permanently, and waits until the nodes have converged.
    pub async fn heal(&self) {
        self.sim.trace(format_args!("the faults of {} end", self.name));
        {
            let mut cluster = self.cluster.lock();
            (cluster.is_healed, cluster.stalls_deletions, cluster.node_of_jobs) = (true, false, None);
            let (world, monitor) = cluster.world_now();
            world.heal(monitor);
        }
        self.settle().await;
        for (situation, case) in SITE_CASES {
            for _ in 0..self.cluster.lock().monitor.coverage.count(situation) {
                self.sim.cover(case);
            }
        }
    }

    pub async fn heal_after(&self, ms: u64) {
        self.sim.sleep_ms(ms).await;
        self.heal().await;
    }

    async fn settle(&self) {
        let is_settled = || ready(self.cluster.lock().is_settled());
        // Failure detection takes this long, so an earlier check could pass on stale views.
        self.sim.sleep_ms(3_000).await;
        if self.sim.wait_until(5_000, is_settled).await {
            return;
        }
        {
            // Interrupted anti-entropy resumes only at its next period or on a reconnect, which is faster (rule A1).
            let mut cluster = self.cluster.lock();
            let (world, monitor) = cluster.world_now();
            world.reconnect_all(monitor);
        }
        if !self.sim.wait_until(CONVERGENCE_TIMEOUT_MS, is_settled).await {
            let what = format!(
                "the nodes of {} did not converge{}",
                self.name,
                self.cluster.lock().world.awaited()
            );
            self.sim.violation("Responsive", what);
        }
    }

    pub fn is_healed(&self) -> bool {
        self.cluster.lock().is_healed
    }

    /// Whether the link between some two nodes is cut.
    pub fn is_split(&self) -> bool {
        self.cluster.lock().world.network.has_cuts()
    }

    /// Enables `holdfast-sim`'s check for stale reads, which knows the contents of all disks and the state of all links.
    pub fn enable_read_checker(&self) {
        self.cluster.lock().monitor.judges_reads = true;
    }

    /// How many stale reads that check has attributed to an exception in `docs/use/consistency.md`.
    pub fn excused_reads(&self) -> u64 {
        use Exemption::{AllHoldersSilent, HintsBeyondPartition, NoSoundStandIn, OlderHintServed, ThirdCopyNotMade};
        let cluster = self.cluster.lock();
        let used = cluster.monitor.coverage.exemptions.iter();
        let of_reads = used.filter(|(why, _)| match why {
            HintsBeyondPartition | NoSoundStandIn | OlderHintServed | ThirdCopyNotMade => true,
            // A majority of the homes has voted for each write, so two can lack it only after one has lost its disk.
            AllHoldersSilent => cluster.world.members.iter().any(|of| of.is_disk_lost),
            _ => false,
        });
        of_reads.map(|(_, count)| count).sum()
    }

    /// The intervals in which a node was down. An ongoing outage ends at `u64::MAX`.
    pub fn outages_us(&self, node: NodeId) -> Vec<Range<u64>> {
        let cluster = self.cluster.lock();
        let at = cluster.world.ids.iter().position(|id| *id == node);
        cluster.outages_us[at.expect("the node belongs to this site")].clone()
    }

    /// The largest forward clock skew so far, excluding jumps that the product must detect (rule J2).
    pub fn clock_lead_ms(&self) -> u64 {
        self.cluster.lock().clock_lead_ms.unsigned_abs() + DRIFT_MS
    }
}
