//! Runs one seed with clients that race: conditional writes, a strict bucket, and a bucket that is
//! created and deleted while others write to it.
//!
//! Machines, network and faults are those of [`crate::run`]. The clients are others, because races
//! need few keys and short pauses.

mod bucket_races;
mod clients;
mod key_races;

use holdfast_core::types::place::Place;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::format::record::row_digest;

use crate::checkers::Promise;
use crate::checkers::chosen::ChosenSiblings;
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::plan::SeedPlan;
use crate::rounds::clients::{Phase, RacingClients};
use crate::seed::{RunOptions, SeedReport};
use crate::trace::Trace;
use crate::world::{Process, World, WorldStep};

/// The time for each phase. All of them together stay within the life of a receipt.
const PHASE_US_MAX: u64 = 150_000_000;

struct RacingRun {
    world: World,
    monitor: Monitor,
    clients: RacingClients,
}

pub(crate) fn run(seed: u64, options: RunOptions) -> SeedReport {
    let plan = options.plan(seed);
    let mut run = RacingRun {
        world: World::new(&plan, plan.layout(), options.planted),
        monitor: Monitor::new(plan.machines(), Trace::new(options.detail)),
        clients: RacingClients::new(&plan),
    };
    run.monitor.chosen = Some(ChosenSiblings::default());
    run.monitor.trace.line(0, || format!("{plan:?}"));
    if run.all_phases(&plan).is_some() {
        run.clients.check(&run.world, &mut run.monitor);
    }
    SeedReport {
        seed,
        simulated_us: run.world.now_us,
        events: run.world.events,
        hash: run.monitor.trace.hash(),
        violations: run.monitor.violations,
        coverage: run.monitor.coverage,
    }
}

impl RacingRun {
    fn all_phases(&mut self, plan: &SeedPlan) -> Option<()> {
        self.clients.enter(Phase::Preparing, &mut self.world);
        self.until("create the buckets", |run| run.clients.is_idle())?;
        self.clients.enter(Phase::Racing, &mut self.world);
        self.world.plan_faults(plan.window_us);
        let ends_us = self.world.now_us + plan.window_us;
        self.until("race", |run| run.world.now_us >= ends_us && !run.world.has_hung_disk())?;

        self.world.heal(&mut self.monitor);
        self.clients.enter(Phase::Settling, &mut self.world);
        if plan.changes.is_some() {
            self.until("end the change", |run| run.world.have_changes_ended())?;
            self.world.victim_returns(&mut self.monitor);
            self.until("stop the removed node", |run| run.world.have_changes_ended())?;
        }
        self.until("settle every unknown outcome", |run| {
            run.clients.is_idle() && run.world.are_all_sound()
        })?;
        self.clients.enter(Phase::Probing, &mut self.world);
        self.until("read and write every key", |run| run.clients.is_idle())?;
        self.until("finish every round", |run| {
            run.world
                .members
                .iter()
                .all(|of| of.disk.store.rows(Space::Proposals).next().is_none())
        })?;
        self.world.reconnect_all(&mut self.monitor);
        self.until("make the homes equal", Self::are_homes_equal)?;
        self.world.check_former_homes(&mut self.monitor);
        for of in &self.world.members {
            if let Process::Up(node) = &of.process {
                self.monitor.coverage.add(Situation::RoundsOutbid, node.rounds().outbid);
            }
        }
        Some(())
    }

    /// Rot that no request has met is left to the scrub, which the other kind of run waits for.
    fn are_homes_equal(&self) -> bool {
        let layout = &self.world.layout;
        self.clients.keys().all(|(settings, name)| {
            let place = Place::of(&settings, name, layout.partition_bits());
            let homes = self
                .world
                .members
                .iter()
                .filter(|of| layout.is_home(of.id, place.partition, settings.copies()));
            let rows = homes.filter_map(|of| of.disk.get(Space::Rows, &place.row_key()).ok());
            let digests: Vec<_> = rows.map(|row| row.map(|row| row_digest(&row))).collect();
            digests.windows(2).all(|pair| pair[0] == pair[1])
        })
    }

    /// Processes events until a condition holds. `None`: that took too long.
    fn until(&mut self, what: &str, done: impl Fn(&Self) -> bool) -> Option<()> {
        let deadline_us = self.world.now_us + PHASE_US_MAX;
        self.monitor.trace.line(self.world.now_us, || format!("PHASE {what}"));
        while !done(self) {
            let step = self.world.step(&mut self.monitor);
            if matches!(step, WorldStep::Silent) || self.world.now_us > deadline_us {
                self.monitor.violated(
                    self.world.now_us,
                    Promise::Responsive,
                    format!("did not {what}{}", self.world.awaited()),
                );
                return None;
            }
            if let WorldStep::Client(event) = step {
                self.clients.on(event, &mut self.world, &mut self.monitor);
            }
        }
        Some(())
    }
}
