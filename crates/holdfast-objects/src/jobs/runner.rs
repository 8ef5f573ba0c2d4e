//! Runs a [`Job`]: starts the passes that are due on this node, paces their steps, and reports them.
//!
//! **Invariants.** A unit has one pass at a time on a node. A job without units sets no timer. The paced
//! passes of one job take turns, so a large unit delays no other, and the load does not grow with their number.
//!
//! **Weak**: the runner keeps checkpoints in memory. A pass begins again after a restart, unless its job stores them.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use holdfast_node::clock::unix_ms;
use parking_lot::Mutex;
use tokio::task::{self, JoinSet};
use tokio::time::{Instant, sleep, timeout};

/// How long one step of a background pass may block the job's other passes, in case the nodes that it asks hang.
const TURN_MAX: Duration = Duration::from_secs(2);

/// Background work that is divided into named units, such as buckets or webhooks. A pass works through
/// one unit in steps.
///
/// A shutdown drops a step at any await, so each step must be safe to repeat.
pub(crate) trait Job: Send + Sync + 'static {
    const NAME: &'static str;
    /// After each step, a pass sleeps this multiple of the step's duration, so that a busy cluster slows the job down.
    /// With 0, passes neither sleep nor take turns.
    const PAUSE_FACTOR: u32;

    /// The configuration that a pass applies, such as a bucket's rules. When it changes, a new pass is due at once.
    type Plan: Clone + PartialEq + Send + Sync + 'static;
    /// The progress of a pass, which each step advances.
    type Checkpoint: Send + 'static;

    /// Lists the job's units of work by name, whichever node they are assigned to. It must answer from memory.
    fn units(&self) -> Vec<(String, Self::Plan)>;

    /// Resolves as soon as the job has any unit of work.
    fn await_units(&self) -> impl Future<Output = ()> + Send;

    /// How often the job runner polls the job's units of work, to start a pass over those that are due.
    fn poll_interval(&self) -> Duration;

    /// The time in Unix milliseconds. `None` if it cannot be trusted, and then no pass begins.
    fn clock_ms(&self) -> Option<u64> {
        Some(unix_ms())
    }

    /// Returns the first checkpoint of a pass. `at_ms` was read one poll interval ago, and the clock is still
    /// trusted.
    fn begin(&self, name: &str, plan: &Self::Plan, at_ms: u64) -> Self::Checkpoint;

    /// Runs one step of a background pass, and advances the pass's checkpoint.
    fn step(&self, checkpoint: &mut Self::Checkpoint) -> impl Future<Output = ControlFlow<()>> + Send;

    /// Ends a pass. Returns when the unit's next pass is due, in Unix milliseconds; 0 means at the next poll.
    fn finish(&self, checkpoint: Self::Checkpoint) -> impl Future<Output = u64> + Send;
}

/// Says whether the unit of this name is assigned to this node.
pub(crate) type Assignment = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// The running passes of all jobs, by job and unit, each with the steps that it has finished.
pub(crate) type RunningPasses = Arc<Mutex<BTreeMap<(&'static str, String), u64>>>;

/// A guard that lists a job's pass in `RunningPasses` until it is dropped.
struct PassStatus {
    running: RunningPasses,
    key: (&'static str, String),
}

impl PassStatus {
    fn set_steps(&self, steps: u64) {
        self.running.lock().insert(self.key.clone(), steps);
    }
}

impl Drop for PassStatus {
    fn drop(&mut self) {
        self.running.lock().remove(&self.key);
    }
}

/// Starts and paces the passes of one job. Dropping the runner ends them all.
pub(crate) struct Runner<J: Job> {
    job: Arc<J>,
    is_mine: Assignment,
    running: RunningPasses,
    /// The tasks of a job's running passes. Each returns its configuration, and when its next pass is due.
    pub(crate) passes: JoinSet<(J::Plan, u64)>,
    names: HashMap<task::Id, String>,
    ended: HashMap<String, (J::Plan, u64)>,
    /// Makes the job's passes take turns. Tokio's mutex is fair, so each gets one step before any gets its next.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl<J: Job> Runner<J> {
    pub(crate) fn new(job: J, is_mine: Assignment, running: RunningPasses) -> Self {
        Self {
            job: Arc::new(job),
            is_mine,
            running,
            passes: JoinSet::new(),
            names: HashMap::new(),
            ended: HashMap::new(),
            turn: Arc::default(),
        }
    }

    pub(crate) async fn run(mut self) {
        loop {
            self.job.await_units().await;
            // The clock is read before the wait, so that the other members have time to contradict it.
            let before_ms = self.job.clock_ms();
            sleep(self.job.poll_interval()).await;
            if let Some(at_ms) = before_ms.filter(|at_ms| self.job.clock_ms() >= Some(*at_ms)) {
                self.start_due(at_ms);
            }
        }
    }

    pub(crate) fn start_due(&mut self, at_ms: u64) {
        while let Some(ended) = self.passes.try_join_next_with_id() {
            // A pass that has panicked leaves no due time, so it begins again.
            let (task, next) = ended.map_or_else(|error| (error.id(), None), |(task, next)| (task, Some(next)));
            self.ended.extend(self.names.remove(&task).zip(next));
        }
        let mut before = std::mem::take(&mut self.ended);
        let running: HashSet<String> = self.names.values().cloned().collect();
        for (name, plan) in self.job.units() {
            if let Some(last) = before
                .remove(&name)
                .filter(|(its, due_ms)| *its == plan && at_ms < *due_ms)
            {
                self.ended.insert(name, last);
            } else if !running.contains(&name) && (self.is_mine)(&name) {
                self.start(name, plan, at_ms);
            }
        }
    }

    fn start(&mut self, name: String, plan: J::Plan, at_ms: u64) {
        let (job, turn) = (Arc::clone(&self.job), Arc::clone(&self.turn));
        let status = PassStatus {
            running: Arc::clone(&self.running),
            key: (J::NAME, name.clone()),
        };
        let mut checkpoint = job.begin(&name, &plan, at_ms);
        let task = self.passes.spawn(async move {
            for steps in 0.. {
                status.set_steps(steps);
                if paced(&turn, J::PAUSE_FACTOR, job.step(&mut checkpoint))
                    .await
                    .is_break()
                {
                    break;
                }
            }
            (plan, job.finish(checkpoint).await)
        });
        self.names.insert(task.id(), name);
    }
}

/// Runs one step of a background pass when it is that pass's turn, then sleeps `pause_factor` times its duration.
async fn paced<T>(turn: &tokio::sync::Mutex<()>, pause_factor: u32, step: impl Future<Output = T>) -> T {
    if pause_factor == 0 {
        return step.await;
    }
    let held = turn.lock().await;
    let mut paced = pin!(async {
        let begun = Instant::now();
        let result = step.await;
        sleep(begun.elapsed() * pause_factor).await;
        // Yield, so that the other passes can queue for their turn even if this step never had to wait.
        task::yield_now().await;
        result
    });
    if let Ok(result) = timeout(TURN_MAX, &mut paced).await {
        return result;
    }
    drop(held);
    paced.await
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

    use tokio::sync::watch;
    use tokio::task::JoinHandle;

    use super::*;

    const POLL_MS: u64 = 1_000;
    const PASS_EVERY_MS: u64 = 60_000;

    /// How many steps a unit needs, and how many milliseconds each takes.
    type Steps = (u64, u64);

    struct World {
        began: Instant,
        units: watch::Sender<Vec<(String, Steps)>>,
        is_clock_wrong: AtomicBool,
        polls: AtomicU64,
        /// The unit and the start of each step.
        log: Mutex<Vec<(String, u64)>>,
        running: RunningPasses,
    }

    impl World {
        /// All units are assigned to this node, except `theirs`.
        fn start(units: &[(&str, Steps)]) -> (Arc<Self>, JoinHandle<()>) {
            let world = Arc::new(Self {
                began: Instant::now(),
                units: watch::Sender::default(),
                is_clock_wrong: AtomicBool::new(false),
                polls: AtomicU64::new(0),
                log: Mutex::default(),
                running: Arc::default(),
            });
            world.set(units);
            let runner = Runner::new(
                Arc::clone(&world),
                Arc::new(|name: &str| name != "theirs"),
                Arc::clone(&world.running),
            );
            (world, tokio::spawn(runner.run()))
        }

        fn set(&self, units: &[(&str, Steps)]) {
            self.units
                .send_replace(units.iter().map(|&(name, steps)| (name.to_owned(), steps)).collect());
        }

        fn elapsed_ms(&self) -> u64 {
            self.began.elapsed().as_millis() as u64
        }

        /// Waits until this time, and returns when the steps of a unit have begun.
        async fn steps_until(&self, at_ms: u64, unit: &str) -> Vec<u64> {
            tokio::time::sleep_until(self.began + Duration::from_millis(at_ms)).await;
            let log = self.log.lock();
            log.iter()
                .filter(|(name, _)| name == unit)
                .map(|(_, at_ms)| *at_ms)
                .collect()
        }
    }

    impl Job for Arc<World> {
        const NAME: &'static str = "test";
        const PAUSE_FACTOR: u32 = 3;

        type Plan = Steps;
        type Checkpoint = (String, Steps, u64);

        fn units(&self) -> Vec<(String, Steps)> {
            self.polls.fetch_add(1, Ordering::Relaxed);
            self.units.borrow().clone()
        }

        async fn await_units(&self) {
            let _ = self.units.subscribe().wait_for(|units| !units.is_empty()).await;
        }

        fn poll_interval(&self) -> Duration {
            Duration::from_millis(POLL_MS)
        }

        fn clock_ms(&self) -> Option<u64> {
            (!self.is_clock_wrong.load(Ordering::Relaxed)).then(|| self.elapsed_ms())
        }

        fn begin(&self, name: &str, plan: &Steps, at_ms: u64) -> Self::Checkpoint {
            (name.to_owned(), *plan, at_ms)
        }

        async fn step(&self, (name, (left, step_ms), _): &mut Self::Checkpoint) -> ControlFlow<()> {
            self.log.lock().push((name.clone(), self.elapsed_ms()));
            sleep(Duration::from_millis(*step_ms)).await;
            *left -= 1;
            if *left == 0 {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        }

        async fn finish(&self, (.., at_ms): Self::Checkpoint) -> u64 {
            at_ms + PASS_EVERY_MS
        }
    }

    #[tokio::test(start_paused = true)]
    async fn passes_pause_after_each_step_and_take_turns() {
        let (world, _runner) = World::start(&[("large", (4, 100)), ("small", (2, 100)), ("theirs", (1, 100))]);
        assert_eq!(world.steps_until(10_000, "large").await, [1_000, 1_800, 2_600, 3_000]);
        assert_eq!(world.steps_until(10_000, "small").await, [1_400, 2_200]);
        assert!(world.steps_until(10_000, "theirs").await.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_step_that_hangs_gives_up_its_turn_and_is_not_begun_twice() {
        let (world, _runner) = World::start(&[("hangs", (1, 3_600_000)), ("other", (1, 100))]);
        assert_eq!(world.steps_until(10_000, "other").await, [3_000]);
        assert_eq!(world.steps_until(200_000, "hangs").await, [1_000]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_pass_is_repeated_when_it_is_due_or_its_plan_has_changed() {
        let (world, _runner) = World::start(&[("unit", (1, 100))]);
        assert_eq!(world.steps_until(70_500, "unit").await, [1_000, 61_000]);
        world.set(&[("unit", (1, 50))]);
        assert_eq!(world.steps_until(80_000, "unit").await, [1_000, 61_000, 71_000]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_job_without_units_does_not_poll() {
        let (world, _runner) = World::start(&[]);
        world.steps_until(100_000, "unit").await;
        assert_eq!(world.polls.load(Ordering::Relaxed), 0);
        world.set(&[("unit", (1, 100))]);
        assert_eq!(world.steps_until(110_000, "unit").await, [101_000]);
    }

    #[tokio::test(start_paused = true)]
    async fn no_pass_begins_until_the_clock_has_been_right_for_a_whole_poll() {
        let (world, _runner) = World::start(&[("unit", (1, 100))]);
        world.steps_until(500, "unit").await;
        world.is_clock_wrong.store(true, Ordering::Relaxed);
        assert!(world.steps_until(5_500, "unit").await.is_empty());
        world.is_clock_wrong.store(false, Ordering::Relaxed);
        assert_eq!(world.steps_until(10_000, "unit").await, [7_000]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_pass_shows_its_steps_and_ends_with_its_runner() {
        let (world, runner) = World::start(&[("unit", (100, 100))]);
        let begun = world.steps_until(1_900, "unit").await;
        assert_eq!(
            *world.running.lock(),
            BTreeMap::from([(("test", "unit".to_owned()), 2)])
        );
        runner.abort();
        assert_eq!(world.steps_until(100_000, "unit").await, begun);
        assert!(world.running.lock().is_empty());
    }
}
