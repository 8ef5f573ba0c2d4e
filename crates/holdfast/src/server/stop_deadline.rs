//! Bounds the time that a stop, or a restart in place, may take.
//!
//! Each step of a stop has a timeout, but those need the runtime's workers, which a bug may keep busy for ever. So
//! these deadlines have threads of their own. Ending the process is as safe as `kill -9`, and the next start finds the
//! reason for a restart again.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use holdfast_terminal::failure::{Exit, Failure};
use tracing::{error, warn};

use crate::server::signals::Signals;
use crate::server::{logging, reexec};

/// Exceeds the sum of the steps' own timeouts: 20 s for requests, and 34 s for the core's lock, the last sync and the
/// mark of the end.
pub const STOP_WITHIN: Duration = Duration::from_secs(60);

/// Whether a signal has asked this process to stop, so that it must not restart.
static IS_STOP_REQUESTED: AtomicBool = AtomicBool::new(false);

/// Ends the process if it still runs `within` after a signal has asked it to stop. The thread receives the signal by
/// itself. Call this after [`Signals::listen`], or only this thread would see an early signal.
pub fn exit_after_signal(within: Duration) -> Result<(), Failure> {
    let watch = move || {
        let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_io().build() else {
            return warn!("a stop has no deadline, because this process has too many open files");
        };
        runtime.block_on(async {
            let Ok(mut signals) = Signals::listen() else { return };
            signals.stop_requested().await;
            IS_STOP_REQUESTED.store(true, Ordering::Relaxed);
            outwait(within);
            exit()
        });
    };
    spawn(watch).map_err(|error| Failure::io("threads cannot be started", &error))
}

/// Calls `end_process` if the process still runs after `within`.
pub fn end_after(within: Duration, end_process: impl FnOnce() + Send + 'static) {
    let watch = move || {
        outwait(within);
        end_process();
    };
    if let Err(cause) = spawn(watch) {
        warn!(%cause, "this stop has no deadline, because no thread can be started");
    }
}

/// Restarts a process without a launcher at once, or ends it if a signal has asked for that.
pub fn restart_or_exit() -> ! {
    if !IS_STOP_REQUESTED.load(Ordering::Relaxed) {
        error!("{}", reexec::restart().what);
    }
    exit()
}

fn spawn(watch: impl FnOnce() + Send + 'static) -> std::io::Result<()> {
    thread::Builder::new()
        .name("stop-deadline".into())
        .spawn(watch)
        .map(drop)
}

fn outwait(within: Duration) {
    thread::sleep(within);
    error!(
        within_s = within.as_secs(),
        "the stop has not ended in time, so it is cut short. No acknowledged write is lost. Unless a disk hangs, this \
         is a bug; please report it with the log"
    );
}

fn exit() -> ! {
    logging::flush();
    std::process::exit(Exit::Failed as i32)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A task that never yielded kept a node from restarting, because no timeout of its runtime fired any more.
    #[test]
    fn a_deadline_passes_while_the_runtime_is_blocked() {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime.expect("a runtime").block_on(async {
            let (end, has_ended) = std::sync::mpsc::channel();
            end_after(Duration::from_millis(1), move || end.send(()).expect("awaited"));
            has_ended.recv().expect("the deadline has passed");
        });
    }
}
