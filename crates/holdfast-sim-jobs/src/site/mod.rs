//! A simulated cluster as a workload sees it: nodes to call, faults to begin and end, and the truth about them.
//!
//! `plan.rs` draws the cluster, `cluster.rs` holds its cores, `server.rs` joins a core to a backend, and `driver.rs`
//! runs both.

mod cluster;
mod driver;
mod plan;
mod rows;
mod server;
mod stalls;

use std::fmt::Debug;
use std::future::ready;
use std::ops::Range;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use holdfast_core::node::EndCause;
use holdfast_core::types::ids::NodeId;
use holdfast_objects::backend::Backend;
use holdfast_sim::exemptions::Exemption;
use holdfast_sim::world::Disconnect;
use parking_lot::Mutex;

use crate::simulation::Simulation;
use cluster::Cluster;
use driver::SiteDriver;
pub use plan::{DAY_MS, SiteOptions};
pub use stalls::WriteStalls;

/// Time for the regular comparisons to come round to every member.
const CATCH_UP_MS: u64 = 400_000;
/// Time for a site to carry out a request.
const RECOVERY_MS: u64 = 120_000;
/// The world plans its faults for this long at a time.
const FAULT_WINDOW_MS: u64 = 60_000;
/// What the drift of a clock adds to its lead during a run.
const DRIFT_MS: u64 = 200;

/// Clones share the site.
#[derive(Clone)]
pub struct Site {
    sim: Simulation,
    name: &'static str,
    cluster: Arc<Mutex<Cluster>>,
}

impl Site {
    /// Returns when all nodes serve.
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
            processes: (0..plan.members).map(|_| None).collect(),
        });
        site.settle().await;
        site
    }

    pub fn nodes(&self) -> usize {
        self.cluster.lock().backends.len()
    }

    pub fn is_up(&self, node: usize) -> bool {
        self.cluster.lock().core(node).is_some()
    }

    /// A random node, which is up if any is.
    pub fn any_node(&self) -> usize {
        let up: Vec<usize> = (0..self.nodes()).filter(|node| self.is_up(*node)).collect();
        if up.is_empty() {
            0
        } else {
            *self.cluster.lock().rng.pick(&up)
        }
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

    /// Repeats a request through any nodes until it succeeds.
    pub async fn must<T, E, F>(&self, what: &str, request: impl FnOnce(Arc<Backend>) -> F + Clone + Send) -> T
    where
        T: Send + 'static,
        E: Debug + Send + 'static,
        F: Future<Output = Result<T, E>> + Send + 'static,
    {
        let deadline_us = self.sim.now_us() + RECOVERY_MS * 1_000;
        loop {
            let attempt = request.clone();
            let why = match self.call(self.any_node(), attempt).await {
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

    /// Begins the faults of the plan, and up to two rolling restarts that know nothing of each other.
    pub fn begin_faults(&self) {
        let site = self.clone();
        tokio::spawn(async move {
            while !site.is_healed() {
                site.cluster.lock().present().0.plan_faults(FAULT_WINDOW_MS * 1_000);
                site.sim.sleep_ms(FAULT_WINDOW_MS).await;
            }
        });
        let weights = if self.nodes() > 4 { [15, 15, 70] } else { [35, 45, 20] };
        for _ in 0..self.sim.rng().weighted(&weights) {
            tokio::spawn(self.clone().restart_in_turn());
        }
    }

    /// Takes one node down after the other, often without leaving the last one time to catch up.
    async fn restart_in_turn(self) {
        let mut rng = self.sim.rng();
        self.sim.sleep_ms(rng.below(10_000)).await;
        while !self.is_healed() {
            let (node, down_ms) = (self.any_node(), rng.between(1_000, 14_000));
            if rng.per_mille(500) {
                self.stop_for(node, down_ms);
            } else {
                let mut cluster = self.cluster.lock();
                let (world, monitor) = cluster.present();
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

    /// Keeps the largest minority down: whenever the node that left first returns, a random other one has just gone.
    /// In place of [`Self::begin_faults`] it leaves a majority, so jobs go on while homes are outdated.
    pub async fn roll_outage(self) {
        // A node that returns while others are down abstains for 5 s (rule S1).
        let (turn_ms, minority) = (self.sim.rng().between(8_000, 11_000), (self.nodes() as u64 - 1) / 2);
        let (mut rng, mut order) = (self.sim.rng(), Vec::from_iter(0..self.nodes()));
        order.sort_by_cached_key(|_| rng.next_u64());
        while !self.is_healed() {
            let node = order.remove(rng.below(2) as usize);
            order.push(node);
            self.stop_for(node, minority * turn_ms + 5);
            self.sim.sleep_ms(turn_ms).await;
        }
    }

    /// Until the faults end, deletions and expiries are held up after the read on which they rest.
    pub fn stall_deletions(&self) {
        self.cluster.lock().stalls_deletions = true;
    }

    /// Until the faults end, one clock after the other is off by weeks or years for a few seconds (rule J2).
    pub async fn jump_clocks(self) {
        const REAL_DAY_MS: u64 = 86_400_000;
        let mut rng = self.sim.rng();
        while !self.is_healed() {
            let node = self.any_node();
            let set = |offset_ms: i64| {
                self.sim.trace(format_args!(
                    "the clock of {} n{node} is off by {offset_ms} ms",
                    self.name
                ));
                let machine = &mut self.cluster.lock().world.members[node];
                (machine.clock.offset_ms, machine.struck_us) = (offset_ms, self.sim.now_us());
            };
            set((rng.between(14, 700) * REAL_DAY_MS) as i64 * rng.pick(&[-1, 1]));
            self.sim.sleep_ms(rng.between(500, 6_000)).await;
            set(0);
            self.sim.sleep_ms(rng.below(3_000)).await;
        }
    }

    pub fn stall_writes(&self, stalls: WriteStalls) {
        self.cluster.lock().write_stalls = stalls;
    }

    /// Kills a node, which starts again after this time.
    pub fn stop_for(&self, node: usize, ms: u64) {
        let mut cluster = self.cluster.lock();
        let (world, monitor) = cluster.present();
        world.kill(monitor, node, false, ms * 1_000);
    }

    /// Ends all faults for good, and waits until the nodes have caught up.
    pub async fn heal(&self) {
        self.sim.trace(format_args!("the faults of {} end", self.name));
        {
            let mut cluster = self.cluster.lock();
            cluster.is_healed = true;
            let (world, monitor) = cluster.present();
            world.heal(monitor);
        }
        self.settle().await;
    }

    pub async fn heal_after(&self, ms: u64) {
        self.sim.sleep_ms(ms).await;
        self.heal().await;
    }

    async fn settle(&self) {
        let is_settled = || ready(self.cluster.lock().is_settled());
        // Nodes need this long to notice which connections work.
        self.sim.sleep_ms(3_000).await;
        if self.sim.wait_until(5_000, is_settled).await {
            return;
        }
        {
            // A comparison that a fault has broken waits for its regular turn, or for a new connection (rule A1).
            let mut cluster = self.cluster.lock();
            let (world, monitor) = cluster.present();
            world.reconnect_all(monitor);
        }
        if !self.sim.wait_until(CATCH_UP_MS, is_settled).await {
            let what = format!("the nodes of {} do not catch up", self.name);
            self.sim.violation("Responsive", what);
        }
    }

    pub fn is_healed(&self) -> bool {
        self.cluster.lock().is_healed
    }

    /// Has the world judge each read by what the disks hold, and by whom its coordinator can reach.
    pub fn judge_reads(&self) {
        self.cluster.lock().monitor.judges_reads = true;
    }

    /// How many outdated reads the world has excused by an exception of `docs/use/consistency.md`.
    pub fn excused_reads(&self) -> u64 {
        use Exemption::{HintsBeyondPartition, NoSoundStandIn, OlderHintServed, ThirdCopyNotMade};
        let cluster = self.cluster.lock();
        let used = cluster.monitor.coverage.exemptions.iter();
        let of_reads = used.filter(|(why, _)| {
            matches!(
                why,
                HintsBeyondPartition | NoSoundStandIn | OlderHintServed | ThirdCopyNotMade
            )
        });
        of_reads.map(|(_, count)| count).sum()
    }

    /// When a node was down. An outage that lasts ends at `u64::MAX`.
    pub fn outages_us(&self, node: NodeId) -> Vec<Range<u64>> {
        let cluster = self.cluster.lock();
        let at = cluster.world.ids.iter().position(|id| *id == node);
        cluster.outages_us[at.expect("it is a member")].clone()
    }

    /// The most that a clock has been ahead so far, apart from jumps that the stored time reveals (rule J2).
    pub fn clock_lead_ms(&self) -> u64 {
        self.cluster.lock().clock_lead_ms.unsigned_abs() + DRIFT_MS
    }
}
