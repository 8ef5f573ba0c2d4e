//! The task that wakes the core: when an operation in flight needs it, and about twice a second for
//! gossip.
//!
//! It also reports, once, that the node has become idle: that nothing but gossip has happened for
//! some seconds.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use holdfast_store::buffers;
use tokio::sync::Notify;

use super::Inner;

/// A node is idle after this long without any input but gossip. Longer than the store takes to
/// write out and release its memory (twice its `idle_flush_after`), because the
/// program returns that memory to the system when it hears that the node is idle.
const IDLE_AFTER_US: u64 = 12_000_000;
/// The pause after a wake-up that has left its work due. It keeps such a bug in the core from taking a whole thread.
const STILL_DUE_PAUSE: Duration = Duration::from_millis(1);
/// The wake-up time that stands for "not set".
const NEVER: u64 = u64::MAX;

/// When to wake the core, in its monotonic microseconds.
pub(super) struct WakeupTimer {
    /// When the core wants to be woken.
    core_us: AtomicU64,
    /// When the runtime wants to be woken for work outside the core.
    runtime_us: AtomicU64,
    /// When the timer task will wake by itself. A wake-up time later than this need not be signalled.
    sleeping_us: AtomicU64,
    /// Whether the node was active since the timer task last checked.
    has_activity: AtomicBool,
    /// Whether the core's next wake-up is for more than gossip, so that the node is not idle.
    is_busy: AtomicBool,
    changed: Arc<Notify>,
}

impl Default for WakeupTimer {
    fn default() -> Self {
        Self {
            core_us: AtomicU64::new(NEVER),
            runtime_us: AtomicU64::new(NEVER),
            sleeping_us: AtomicU64::new(NEVER),
            has_activity: AtomicBool::new(false),
            is_busy: AtomicBool::new(false),
            changed: Arc::new(Notify::new()),
        }
    }
}

impl WakeupTimer {
    /// Sets when the core wants to be woken, and whether that is for more than gossip.
    pub(super) fn set(&self, core_us: Option<u64>, is_busy: bool) {
        self.is_busy.store(is_busy, Ordering::Release);
        let core_us = core_us.unwrap_or(NEVER);
        // `set` stores `core_us` and loads `sleeping_us`, and `run` does the reverse. Without `SeqCst`, both could
        // load a stale value, and the wake-up would be lost.
        self.core_us.store(core_us, Ordering::SeqCst);
        if core_us < self.sleeping_us.load(Ordering::SeqCst) {
            self.changed.notify_one();
        }
    }

    /// Also wakes the task at this time, to compare data with members that missed messages.
    pub(super) fn also_after(&self, at_us: u64) {
        self.runtime_us.fetch_min(at_us, Ordering::AcqRel);
        self.changed.notify_one();
    }

    /// Notes activity: the node is not idle.
    pub(super) fn note_activity(&self) {
        if !self.has_activity.load(Ordering::Relaxed) && !self.has_activity.swap(true, Ordering::AcqRel) {
            self.changed.notify_one();
        }
    }

    fn due_us(&self) -> u64 {
        self.core_us
            .load(Ordering::SeqCst)
            .min(self.runtime_us.load(Ordering::Acquire))
    }
}

/// The timer task, which wakes the core and detects idleness. It runs until the node stops or is dropped.
pub(super) async fn run(inner: Weak<Inner>) {
    let mut is_idle = false;
    // When to check whether the node has become idle.
    let mut idle_check_us = None;
    loop {
        let Some(node) = inner.upgrade() else { return };
        if node.stopping.load(Ordering::Acquire) {
            // The timer task ends: a stopping core takes no input, so whatever is due would stay due for ever.
            return;
        }
        let due_us = node.timer.due_us();
        node.timer.sleeping_us.store(due_us, Ordering::SeqCst);
        let changed = node.timer.changed.clone();
        let now_us = node.mono_us();
        // The due time is read again, because one that was set before `sleeping_us` was stored would be missed.
        if node.timer.due_us() < due_us {
            continue;
        }
        if due_us <= now_us {
            if node.timer.runtime_us.load(Ordering::Acquire) <= now_us {
                node.timer.runtime_us.store(NEVER, Ordering::Release);
                node.compare_after_drops();
            }
            node.on_timer();
            let is_still_due = node.timer.due_us() <= now_us;
            drop(node);
            // The task must yield, because its worker may be the only one that polls the sockets and timers.
            if is_still_due {
                tokio::time::sleep(STILL_DUE_PAUSE).await;
            } else {
                tokio::task::yield_now().await;
            }
            continue;
        }
        is_idle &= !node.timer.has_activity.load(Ordering::Acquire);
        if is_idle || node.timer.is_busy.load(Ordering::Acquire) {
            idle_check_us = None;
        } else if *idle_check_us.get_or_insert(now_us + IDLE_AFTER_US) <= now_us {
            idle_check_us = None;
            is_idle = !node.timer.has_activity.swap(false, Ordering::AcqRel);
            if is_idle {
                // Memory is freed on a blocking thread, because a large cache would take too long for the timer task.
                tokio::task::spawn_blocking(move || {
                    buffers::release();
                    node.engine.enter_idle();
                    (node.on_idle)();
                });
            }
            continue;
        }
        drop(node);
        let until_us = due_us.min(idle_check_us.unwrap_or(NEVER));
        if until_us == NEVER {
            changed.notified().await;
        } else {
            let sleep = Duration::from_micros(until_us - now_us);
            let _ = tokio::time::timeout(sleep, changed.notified()).await;
        }
    }
}
