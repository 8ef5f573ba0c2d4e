//! The tasks of one simulated process, on a Tokio runtime that only the scheduler drives. Dropping the runtime cancels
//! every task at its current await point, which simulates a kill.
//!
//! **Weak**: Tokio does not expose the deadline of its next timer. So an idle runtime is polled with exponential
//! backoff, and a timer fires up to [`POLL_US_MAX`] late.

use std::sync::Arc;

use tokio::runtime::{Builder, Handle, Runtime, RuntimeMetrics};
use tokio::sync::Notify;

use crate::system;

const POLL_US_MIN: u64 = 4_000;
const POLL_US_MAX: u64 = 100_000;

pub struct Tasks {
    runtime: Runtime,
    metrics: RuntimeMetrics,
    idle: Arc<Notify>,
    /// When a task was last woken from outside this runtime. The backoff restarts then.
    woken_us: u64,
    poll_at_us: u64,
}

impl Tasks {
    pub fn new() -> Self {
        let idle = Arc::new(Notify::new());
        let on_idle = Arc::clone(&idle);
        let runtime = Builder::new_current_thread()
            .enable_time()
            .on_thread_park(move || on_idle.notify_waiters())
            .thread_name_fn(|| panic!("`spawn_blocking` would start a thread, which breaks deterministic replay"))
            .build()
            .expect("building a runtime without IO cannot fail");
        Self {
            metrics: runtime.metrics(),
            runtime,
            idle,
            woken_us: 0,
            poll_at_us: 0,
        }
    }

    pub fn handle(&self) -> &Handle {
        self.runtime.handle()
    }

    pub fn due_us(&self) -> u64 {
        if self.metrics.global_queue_depth() > 0 {
            0
        } else {
            self.poll_at_us
        }
    }

    /// Runs the tasks until all are blocked. No simulated time passes meanwhile.
    pub fn run(&mut self, wall_ms: u64) {
        let now_us = system::now_us();
        if self.due_us() == 0 {
            self.woken_us = now_us;
        }
        system::set_wall_clock(wall_ms);
        self.runtime.block_on(async {
            // A yield makes the runtime fire its timers.
            tokio::task::yield_now().await;
            self.idle.notified().await;
        });
        self.poll_at_us = now_us + (2 * (now_us - self.woken_us)).clamp(POLL_US_MIN, POLL_US_MAX);
    }
}
