//! Runs one seed. In the safety phase, clients work while faults strike. Then all faults end, and
//! in the liveness phase the cluster must recover by itself.

use std::panic::{AssertUnwindSafe, catch_unwind};

use holdfast_core::node::EndCause;

use crate::checkers::converged::has_uneven_tombstone;
use crate::checkers::healing_cost;
use crate::checkers::members::membership::DEAD_WITHIN_US;
use crate::coverage::{Coverage, Situation};
use crate::factors::Feature;
use crate::monitor::Monitor;
use crate::plan::{FaultKind, SeedPlan, Setting};
use crate::promise::{Promise, Violation};
use crate::rng::{Rng, Stream};
use crate::seed::{RunOptions, SeedReport};
use crate::trace::Trace;
use crate::traffic::catch_up::Outage;
use crate::workloads::Workloads;
use crate::world::{World, WorldStep};

/// Every seed begins at least this many operations. An idle cluster simulates fast and finds
/// nothing.
pub const OPERATIONS_MIN: u64 = 500;
pub const FAULTS_MIN: u64 = 5;
pub const SIMULATED_US_MIN: u64 = 60_000_000;

/// Time to create the buckets before any fault strikes.
const PREPARING_US_MAX: u64 = 20_000_000;
/// Longest extension of the safety phase to reach its count of operations. Long faults may keep
/// most operations from being answered; the rest then follows after the faults.
const WORKING_US_MAX: u64 = 200_000_000;
/// Time for clients to finish after all faults have ended.
const FINISHING_US_MAX: u64 = 60_000_000;
/// Time for a node to refill a lost disk: three message lives and some comparisons.
const FILLING_US_MAX: u64 = 120_000_000;
/// Time for the comparisons that end a refill of pieces beside a witness, of which one may be retried after 30 s.
const COMPARING_US_MAX: u64 = 45_000_000;
/// Time for a change of the members to end.
const CHANGING_US_MAX: u64 = 300_000_000;
/// Additional time for a change that waits for a damaged table to be set aside, which waits for the damaged pieces of
/// other members (rule R3). A failed repair of a piece is retried after five minutes, with the next comparison.
const REPAIR_RETRY_US: u64 = 360_000_000;
/// Time for nodes to find each other before every request must succeed.
const SETTLING_US: u64 = 20_000_000;
/// How long a member is away at the end: longer than the others need to notice.
const ABSENT_US: u64 = DEAD_WITHIN_US + 5_000_000;
/// Time for the others to notice its return, and to believe again what it announces.
const BACK_WITHIN_US: u64 = 10_000_000;
/// Time for the cluster to converge and become silent.
const CONVERGING_US_MAX: u64 = 180_000_000;
/// Additional time after a clock has jumped. Its node may consider a tombstone old enough to be
/// removed, and then waits for five message lives.
const AT_THE_GATE_US: u64 = 320_000_000;
/// Time for a collection of new garbage to reach its gate, and for a member to restart before the gate opens.
const GATE_BEGUN_US: u64 = 10_000_000;
const RESTART_US: u64 = 500_000;
/// Additional time for bit rot to be repaired: a scrub, then a comparison with every other member.
const SCRUBBING_US: u64 = 400_000_000;
/// Additional time for garbage to be removed, if waits are short: a sweep, and twice the
/// collections of three homes.
const FORGETTING_US: u64 = 400_000_000;
/// After the faults, the budget is read this often until it allows a loss, but at most so many times.
const BUDGET_READ_EVERY_US: u64 = 500_000;
const BUDGET_READS_MAX: usize = 50;
const ZONE_READS_MAX: usize = 60;
/// A failed repair waits for five minutes, and then for the next comparison.
const RETRYING_US: u64 = 360_000_000;
/// How long requests must succeed without the destroyed disks.
const DEGRADED_US: u64 = 6_000_000;
/// How long clients go on working once the recovery has begun.
const RECOVERY_UNDER_LOAD_US: u64 = 6_000_000;
/// One seed in so many measures a catch-up. The seeds of `ci` thus meet every kind of outage.
const CATCH_UP_EVERY_SEEDS: u64 = 5;
/// More events in one seed mean an endless loop.
const EVENTS_MAX: u64 = 20_000_000;

/// Runs a seed. A panic counts as a violation.
#[must_use]
pub fn run(seed: u64, options: RunOptions) -> SeedReport {
    let result = catch_unwind(AssertUnwindSafe(|| Run::new(seed, options).into_report()));
    result.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let what = text
            .or_else(|| panic.downcast_ref::<&str>().copied())
            .unwrap_or("a panic without a message");
        SeedReport {
            seed,
            simulated_us: 0,
            events: 0,
            hash: 0,
            violations: vec![Violation {
                promise: Promise::NoPanic,
                at_us: 0,
                what: what.to_owned(),
            }],
            coverage: Coverage::default(),
        }
    })
}

struct Run {
    seed: u64,
    plan: SeedPlan,
    world: World,
    workloads: Workloads,
    monitor: Monitor,
    stop_at_violation: bool,
}

impl Run {
    fn new(seed: u64, options: RunOptions) -> Self {
        let plan = SeedPlan::draw_with(seed, options.forced);
        let layout = plan.layout();
        let world = World::new(&plan, layout, options.planted);
        let mut monitor = Monitor::new(plan.machines(), Trace::new(options.detail));
        let workloads = Workloads::new(&plan, options.planted, &mut monitor);
        monitor.trace.line(0, || format!("{plan:?}"));
        Self {
            seed,
            plan,
            world,
            workloads,
            monitor,
            stop_at_violation: options.stop_at_violation,
        }
    }

    fn into_report(mut self) -> SeedReport {
        self.workloads.each(|clients| clients.begin(&mut self.world));
        if self.until("create the buckets", PREPARING_US_MAX, |run| {
            run.workloads.all(|clients| clients.is_working())
        }) {
            self.workloads.each(|clients| clients.begin_all(&mut self.world));
            self.monitor
                .coverage
                .add(Situation::RunsOnHosts, (!self.plan.hosts.is_empty()).into());
            let has_five = self.world.layout.has_raised_default();
            self.monitor.coverage.add(Situation::FoundedWithFive, has_five.into());
            self.safety();
            if !self.is_over() {
                self.liveness();
            }
        }
        if !self.is_over() {
            self.check_effort();
            self.catch_up();
        }
        self.monitor.kept(Promise::NoPanic);
        SeedReport {
            seed: self.seed,
            simulated_us: self.world.now_us,
            events: self.world.events,
            hash: self.monitor.trace.hash(),
            violations: self.monitor.violations,
            coverage: self.monitor.coverage,
        }
    }

    fn safety(&mut self) {
        let window_us = self.plan.window_us;
        self.world.plan_faults(window_us);
        let ends_us = self.world.now_us + window_us;
        let latest_us = ends_us + WORKING_US_MAX;
        self.until("work", window_us + WORKING_US_MAX + 1, |run| {
            let now_us = run.world.now_us;
            now_us >= latest_us || now_us >= ends_us && run.has_worked() && !run.world.has_hung_disk()
        });
    }

    fn has_worked(&self) -> bool {
        self.monitor.coverage.count(Situation::Operations) >= OPERATIONS_MIN
    }

    fn liveness(&mut self) {
        let within_us = CONVERGING_US_MAX
            + match (self.plan.forgets(), self.plan.has(FaultKind::ClockJump)) {
                (true, _) => FORGETTING_US,
                (false, true) => AT_THE_GATE_US,
                (false, false) => 0,
            };
        if self.plan.uses(Feature::BudgetSpent) {
            self.spend_budget();
        } else {
            self.world.heal(&mut self.monitor);
        }
        self.until("continue to work", WORKING_US_MAX, Self::has_worked);
        self.workloads.each(|clients| clients.finish());
        if !self.until("finish open requests", FINISHING_US_MAX, |run| {
            run.workloads.all(|clients| clients.is_idle())
        }) {
            return;
        }
        if self.plan.changes.is_some() && !self.end_changes() {
            return;
        }
        self.until("refill lost disks", FILLING_US_MAX, |run| run.world.are_all_sound());
        if !self.until("settle every unknown outcome", FILLING_US_MAX, |run| {
            run.workloads.all(|clients| clients.has_probed())
        }) {
            return;
        }
        self.wait("settle", SETTLING_US);
        self.world.check_all_up(&mut self.monitor);
        self.workloads.each(|clients| clients.probe_writes(&mut self.world));
        self.restart_at_gate();
        self.until_silent("become silent", within_us);
        self.converge_and_read(within_us);
        if self.is_over() {
            return;
        }
        self.heal_rot();
        if self.plan.uses(Feature::DisksLostInTurn) && self.world.lose_disk_in_turn(&mut self.monitor) {
            if self.plan.has_two_dead_disks && !self.end_changes() {
                return;
            }
            self.until("refill the next disk", FILLING_US_MAX, |run| run.world.are_all_sound());
            self.converge_and_read(within_us);
        }
        if self.plan.uses(Feature::Rollback) {
            self.forget_and_roll_back(within_us);
        } else {
            self.forget();
        }
        if self.is_over() {
            return;
        }
        self.workloads.check_disks(&mut self.world, &mut self.monitor);
        self.world.check_former_homes(&mut self.monitor);
        self.world.check_pieces_at_rest(&mut self.monitor);
        self.retry_repairs();
        self.end_piece_refills();
        self.absence();
        if !self.is_over() {
            self.world.check_budget_recovered(&mut self.monitor);
        }
        self.write_once_more();
    }

    /// Restarts a member while a collection waits at its gate (rule G1). Earlier restarts leave hints, which shut the
    /// gate anyway. Most seeds omit this, because a restart also hides what is stuck in the member's memory.
    fn restart_at_gate(&mut self) {
        if !self.plan.forgets() || self.plan.is_calm() || !self.seed.is_multiple_of(3) {
            return;
        }
        let since_us = self.world.now_us;
        self.until("answer the probes", FINISHING_US_MAX, |run| {
            run.workloads.all(|clients| clients.has_probed())
        });
        self.wait("await a gate", GATE_BEGUN_US);
        if let Some(member) = self.world.member_at_gate(since_us) {
            self.world
                .stop(&mut self.monitor, member, EndCause::Operator, RESTART_US);
            self.wait("return to the gate", SETTLING_US);
        }
    }

    /// Ends the faults. Just before, or else as soon as a node says that the cluster can lose something, it loses that.
    fn spend_budget(&mut self) {
        // A zone is promised only once all hints have crossed, so some seeds wait for that promise first.
        let wants_zone = self.plan.layout().has_stand_ins_within_zones()
            && self.plan.counts_zones()
            && !self.plan.is_set_to(Setting::FoundedWitness);
        let zone_reads = if wants_zone { ZONE_READS_MAX } else { 0 };
        let is_spent = self.world.spend_budget(&mut self.monitor, wants_zone);
        self.world.heal(&mut self.monitor);
        let try_again = |read| {
            self.wait("await a budget", BUDGET_READ_EVERY_US)
                && self.world.spend_budget(&mut self.monitor, read < zone_reads)
        };
        if !is_spent && !(0..zone_reads + BUDGET_READS_MAX).any(try_again) {
            return;
        }
        // In the other seeds the recovery begins at once, among the hints and strays of the earlier faults.
        if Rng::numbered(self.seed, Stream::Losses, 1).per_mille(600) {
            self.until("refill the survivors", FILLING_US_MAX, |run| {
                run.world.are_survivors_ready()
            });
            self.wait("notice the loss", SETTLING_US);
            self.world.demand_service(true);
            self.wait("serve without the lost disks", DEGRADED_US);
            self.world.demand_service(false);
            self.until("answer without the lost disks", FINISHING_US_MAX, |run| {
                !run.world.owes_answers()
            });
        }
        self.world.begin_recovery(&mut self.monitor);
        self.wait("recover under load", RECOVERY_UNDER_LOAD_US);
    }

    /// Clients overwrite and delete after the snapshots, and their tombstones are collected before the rollback.
    fn forget_and_roll_back(&mut self, within_us: u64) {
        let snapshots = self.world.take_snapshots(&mut self.monitor);
        self.wait("return from the snapshots", SETTLING_US);
        self.write_once_more();
        self.forget();
        self.world.await_sweeps(false);
        self.world.roll_back(&mut self.monitor, snapshots);
        self.wait("refill the old copies", FILLING_US_MAX / 2);
        self.world.give_up_stuck_refills(&mut self.monitor);
        self.until("end the refills", FILLING_US_MAX, |run| run.world.are_all_sound());
        self.wait("settle", SETTLING_US);
        self.converge_and_read(within_us);
        self.forget();
    }

    fn wait(&mut self, what: &str, lasts_us: u64) -> bool {
        let ends_us = self.world.now_us + lasts_us;
        self.until(what, lasts_us + 1, |run| {
            run.world.now_us >= ends_us || run.world.next_of_all_us().is_none()
        })
    }

    /// Runs until nothing but gossip is left to do. Each periodic scrub leaves a superseded timeout in the queue, and on
    /// many nodes these can overlap for ever. So after half of the time they are no longer awaited.
    fn until_silent(&mut self, what: &str, within_us: u64) {
        let halfway_us = self.world.now_us + within_us / 2;
        self.until(what, within_us, |Run { world, .. }| {
            world.next_at_us().is_none() || world.now_us >= halfway_us && world.has_only_superseded_timers()
        });
    }

    fn converge_and_read(&mut self, within_us: u64) {
        let erased_before = self.monitor.coverage.count(Situation::TombstonesForgotten);
        self.world.reconnect_all(&mut self.monitor);
        self.until_silent("converge", within_us);
        self.workloads.each(|clients| clients.probe_reads(&mut self.world));
        self.until_silent("read everything", within_us);
        // A repair can return a tombstone to homes that have just erased it (rule G3). The next comparison
        // makes the homes equal again, but a silent world wakes no node for it.
        let has_erased = self.monitor.coverage.count(Situation::TombstonesForgotten) > erased_before;
        if has_erased && !self.plan.forgets() && has_uneven_tombstone(&self.world, &self.monitor) {
            self.world.reconnect_all(&mut self.monitor);
            self.until_silent("converge again", within_us);
        }
    }

    fn end_changes(&mut self) -> bool {
        let may_fail_repairs = self.plan.has(FaultKind::ChunkErrors) || self.plan.has(FaultKind::WrongCodec);
        let may_await_repairs = may_fail_repairs && self.plan.has(FaultKind::TableDamaged);
        let within_us = CHANGING_US_MAX + if may_await_repairs { REPAIR_RETRY_US } else { 0 };
        let has_ended = self.until("end the change", within_us, |run| run.world.have_changes_ended());
        self.world.victim_returns(&mut self.monitor);
        has_ended
            && self.until("stop the removed node", CHANGING_US_MAX, |run| {
                run.world.have_changes_ended()
            })
    }

    /// Bit rot must be found and repaired, even if nobody reads the data.
    fn heal_rot(&mut self) {
        if !self.plan.has(FaultKind::Rot) {
            return;
        }
        self.world.await_scrubs(true);
        let ends_us = self.world.now_us + SCRUBBING_US;
        self.until("repair bit rot", SCRUBBING_US + 1, |run| run.world.now_us >= ends_us);
        self.world.await_scrubs(false);
        let gate_us = AT_THE_GATE_US * u64::from(self.plan.has(FaultKind::ClockJump) && !self.plan.forgets());
        self.until_silent("become silent again", CONVERGING_US_MAX + gate_us);
        self.world.check_rot_repaired(&mut self.monitor);
    }

    /// A repair that has failed is retried at a later comparison. The world wakes no idle node for those unless it is told to.
    fn retry_repairs(&mut self) {
        if !self.world.knows_damage() {
            return;
        }
        self.world.await_scrubs(true);
        let ends_us = self.world.now_us + RETRYING_US;
        self.until("retry failed repairs", RETRYING_US + 1, |run| {
            !run.world.knows_damage() || run.world.now_us >= ends_us
        });
        self.world.await_scrubs(false);
    }

    /// A refill of pieces lasts for two message lives after the members have noticed it (rule E8), which they all did to
    /// converge. `BudgetRecovers` reports a refill that takes longer.
    fn end_piece_refills(&mut self) {
        let within_us = 2 * self.plan.message_life_ms * 1_000 + COMPARING_US_MAX;
        let ends_us = self.world.now_us + within_us;
        self.until("end the refills of pieces", within_us + 1, |run| {
            !run.world.has_piece_refill() || run.world.now_us >= ends_us
        });
    }

    /// Garbage must be removed once nothing else happens.
    fn forget(&mut self) {
        if !self.plan.forgets() {
            return;
        }
        self.world.await_sweeps(true);
        // A scrub finds lives that ended with the lost disk of their node.
        self.world.await_scrubs(true);
        let ends_us = self.world.now_us + FORGETTING_US;
        self.until("collect garbage", FORGETTING_US + 1, |run| run.world.now_us >= ends_us);
        self.world.await_scrubs(false);
        self.world.check_garbage_removed(&mut self.monitor);
    }

    /// A member goes away for long and returns. The inspections check that the others notice.
    fn absence(&mut self) {
        let present = self.world.present();
        if self.is_over() || present.len() < 2 {
            return;
        }
        let member = present[(self.seed % present.len() as u64) as usize];
        self.world.absent(&mut self.monitor, member, ABSENT_US);
        let back_us = self.world.now_us + ABSENT_US + BACK_WITHIN_US;
        self.until("notice an absent member", ABSENT_US + BACK_WITHIN_US + 1, |run| {
            run.world.now_us >= back_us
        });
        self.world.check_all_up(&mut self.monitor);
        self.world.check_maintenance(&mut self.monitor, member);
    }

    /// The next writes must not need anything that was garbage-collected.
    fn write_once_more(&mut self) {
        if self.is_over() || !self.plan.forgets() {
            return;
        }
        self.workloads.each(|clients| clients.probe_writes(&mut self.world));
        self.until("write again", FINISHING_US_MAX, |run| {
            run.workloads.all(|clients| clients.has_probed())
        });
    }

    /// Some seeds also measure the cost of one outage, on a cluster of its own.
    fn catch_up(&mut self) {
        if self.seed.is_multiple_of(CATCH_UP_EVERY_SEEDS) {
            let outages = Outage::all();
            let outage = outages[(self.seed / CATCH_UP_EVERY_SEEDS % outages.len() as u64) as usize];
            healing_cost::check(&mut self.monitor, self.world.now_us, &outage.measure());
        }
    }

    fn is_over(&self) -> bool {
        self.stop_at_violation && !self.monitor.violations.is_empty()
    }

    /// Processes events until a condition holds. If that takes too long, a promise is broken.
    fn until(&mut self, what: &str, within_us: u64, done: impl Fn(&Self) -> bool) -> bool {
        let deadline_us = self.world.now_us + within_us;
        self.monitor.trace.line(self.world.now_us, || format!("PHASE {what}"));
        while !done(self) {
            if self.is_over() {
                return false;
            }
            let late = self.world.now_us > deadline_us || self.world.events > EVENTS_MAX;
            match if late {
                WorldStep::Silent
            } else {
                self.world.step(&mut self.monitor)
            } {
                WorldStep::Nodes => {}
                WorldStep::Client(event) => self.workloads.on(event, &mut self.world, &mut self.monitor),
                WorldStep::Silent => {
                    let (events, awaited) = (self.world.events, self.world.awaited());
                    let what = format!("did not {what} within {within_us} us ({events} events){awaited}");
                    self.monitor.violated(self.world.now_us, Promise::Responsive, what);
                    return false;
                }
            }
        }
        self.monitor.kept(Promise::Responsive);
        true
    }

    fn check_effort(&mut self) {
        let reached = |what| self.monitor.coverage.count(what);
        let (operations, faults) = (reached(Situation::Operations), reached(Situation::Faults));
        let simulated_us = self.world.now_us;
        assert!(
            operations >= OPERATIONS_MIN
                && (faults >= FAULTS_MIN || self.plan.is_calm())
                && simulated_us >= SIMULATED_US_MIN,
            "the seed did too little to prove anything: {operations} operations, {faults} faults, {simulated_us} us"
        );
    }
}
