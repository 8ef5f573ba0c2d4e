//! The tasks of one simulated process, on a Tokio runtime that runs only when the scheduler says so. Dropping it ends
//! them all at their present await, as a kill does.
//!
//! **Weak**: Tokio does not tell when its next timer is due. So an idle runtime is polled at growing intervals, and a
//! timer fires up to [`POLL_US_MAX`] late.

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
    /// When a task was last woken from outside.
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
            .thread_name_fn(|| panic!("`spawn_blocking` starts a thread, with which the seed would not replay"))
            .build()
            .expect("a runtime without IO needs nothing of the system");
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

    /// Runs the tasks until all of them wait. No time passes meanwhile.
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
