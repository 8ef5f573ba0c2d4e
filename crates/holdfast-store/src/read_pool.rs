//! Threads for jobs that wait for the disk, so that many reads are under way at once.
//!
//! A thread is started when a job finds none idle. The thread that became idle last takes the next
//! job, so a fast disk is served by a few threads with warm caches, and the others end.
//!
//! **Invariants:** threads and waiting jobs are bounded. A job never runs on the thread that submits
//! it, which may hold the lock of the node; not even to learn that it was refused.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use holdfast_core::types::disk_class::DiskClass;
use holdfast_core::types::storage::ReadError;
use parking_lot::{Condvar, Mutex};
use tracing::{error, warn};

use crate::options::Options;

/// A pool thread without a job exits after this long. Starting another one takes only tens of microseconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Most threads of a pool for background work. That many reads get a fifth of a disk for which 64 clients wait.
const BACKGROUND_THREADS_MAX: usize = 16;

/// Runs jobs that wait for the disk. Its owner must call [`ReadPool::stop`].
pub(crate) struct ReadPool {
    readers: Arc<Workers>,
    /// Separate threads on which background work waits for the disk, so that it takes neither threads nor queue space
    /// from clients.
    background: Arc<Workers>,
    /// A separate thread that reports refused jobs, because all readers are blocked on the disk when a job is refused.
    refusals: Arc<Workers>,
    queue_count_max: usize,
    refused: AtomicU64,
}

impl ReadPool {
    /// Creates a pool whose threads start on demand, and are called `name`.
    pub(crate) fn new(name: &'static str, options: &Options) -> Self {
        Self {
            readers: Workers::new(name, options.read_threads.max(1), options.on_idle),
            background: Workers::new(
                name,
                options.read_threads.clamp(1, BACKGROUND_THREADS_MAX),
                options.on_idle,
            ),
            refusals: Workers::new(name, 1, options.on_idle),
            queue_count_max: options.read_queue_count_max,
            refused: AtomicU64::new(0),
        }
    }

    /// Runs `job` on another thread. If the queue is full, the job is called with
    /// [`ReadError::Overloaded`], and must then report that without waiting for the disk.
    pub(crate) fn submit(&self, class: DiskClass, job: impl FnOnce(Result<(), ReadError>) + Send + 'static) {
        let workers = match class {
            DiskClass::Client => &self.readers,
            DiskClass::Background => &self.background,
        };
        if workers.state.lock().jobs.len() < self.queue_count_max {
            return workers.push(Box::new(move || job(Ok(()))));
        }
        // Logs refusals only when their count has doubled, so that clients cannot fill the log.
        let refused = self.refused.fetch_add(1, Ordering::Relaxed) + 1;
        if refused.is_power_of_two() {
            warn!(
                pool = self.readers.name,
                refused,
                queue_count_max = self.queue_count_max,
                "reads are refused, because too many wait for the disk"
            );
        }
        self.refusals.push(Box::new(move || job(Err(ReadError::Overloaded))));
    }

    /// How long the oldest running job of a client has taken so far. Zero if none runs.
    pub(crate) fn longest_wait(&self) -> Duration {
        let state = self.readers.state.lock();
        state
            .running
            .first()
            .map_or(Duration::ZERO, |(_, begun)| begun.elapsed())
    }

    /// Makes the threads without a job release their memory and exit, because the engine has become idle.
    pub(crate) fn enter_idle(&self) {
        self.readers.dismiss();
        self.background.dismiss();
        self.refusals.dismiss();
    }

    /// Drops the queued jobs, as a crash would, and waits for the running ones.
    pub(crate) fn stop(&self) {
        self.readers.stop();
        self.background.stop();
        self.refusals.stop();
    }
}

/// Runs a read whose caller must get an answer. A panic, which the panic hook has logged, counts as an error of the disk.
pub(crate) fn unless_panicked<T>(read: impl FnOnce() -> T) -> Result<T, ReadError> {
    catch_unwind(AssertUnwindSafe(read)).map_err(|_| ReadError::Io)
}

type Job = Box<dyn FnOnce() + Send>;

/// A queue and the threads that serve it.
struct Workers {
    name: &'static str,
    threads_max: usize,
    on_idle: fn(),
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    /// The condition variable of each idle thread. The last one became idle most recently.
    idle: Vec<Arc<Condvar>>,
    /// The start time of each running job, oldest first. A thread is identified by its condition variable.
    running: Vec<(Arc<Condvar>, Instant)>,
    /// The number of threads that still accept jobs.
    thread_count: usize,
    handles: Vec<JoinHandle<()>>,
    /// Whether threads exit as soon as the queue is empty. The next job resets the flag.
    dismissed: bool,
    stopping: bool,
}

impl Workers {
    fn new(name: &'static str, threads_max: usize, on_idle: fn()) -> Arc<Self> {
        Arc::new(Self {
            name,
            threads_max,
            on_idle,
            state: Mutex::default(),
        })
    }

    fn push(self: &Arc<Self>, job: Job) {
        let mut state = self.state.lock();
        if state.stopping {
            return;
        }
        state.dismissed = false;
        state.jobs.push_back(job);
        if let Some(idle) = state.idle.pop() {
            drop(state);
            idle.notify_one();
        } else if state.thread_count < self.threads_max {
            let workers = Arc::clone(self);
            match thread::Builder::new()
                .name(self.name.into())
                .spawn(move || workers.run())
            {
                Ok(handle) => {
                    state.thread_count += 1;
                    state.handles.retain(|handle| !handle.is_finished());
                    state.handles.push(handle);
                }
                // Ignores a failure to start a thread while another one runs, which will execute the job later.
                Err(_) if state.thread_count > 0 => {}
                Err(error) => {
                    error!(%error, "no thread can be started, so a read waits until the next one starts a thread")
                }
            }
        }
    }

    fn run(&self) {
        let wake = Arc::new(Condvar::new());
        while let Some(job) = self.take(&wake) {
            let _ = unless_panicked(job);
        }
        (self.on_idle)();
    }

    /// Waits for the next job. Returns `None` if this thread must exit.
    fn take(&self, wake: &Arc<Condvar>) -> Option<Job> {
        let mut state = self.state.lock();
        state.running.retain(|(running, _)| !Arc::ptr_eq(running, wake));
        let mut has_timed_out = false;
        loop {
            if let Some(job) = state.jobs.pop_front() {
                state.running.push((Arc::clone(wake), Instant::now()));
                return Some(job);
            }
            if has_timed_out || state.dismissed {
                state.thread_count -= 1;
                return None;
            }
            state.idle.push(Arc::clone(wake));
            has_timed_out = wake.wait_for(&mut state, IDLE_TIMEOUT).timed_out();
            state.idle.retain(|idle| !Arc::ptr_eq(idle, wake));
        }
    }

    fn dismiss(&self) {
        let mut state = self.state.lock();
        state.dismissed = true;
        for idle in state.idle.drain(..) {
            idle.notify_one();
        }
    }

    fn stop(&self) {
        let (jobs, handles) = {
            let mut state = self.state.lock();
            state.stopping = true;
            (std::mem::take(&mut state.jobs), std::mem::take(&mut state.handles))
        };
        drop(jobs);
        self.dismiss();
        // Does not join the current thread, on which a job may have dropped the engine.
        let own = thread::current().id();
        for handle in handles.into_iter().filter(|handle| handle.thread().id() != own) {
            // Ignores a panic of the joined thread, because the pool is stopping and can learn nothing from it.
            let _ = handle.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Barrier, mpsc};

    use super::*;

    fn pool(read_threads: usize, read_queue_count_max: usize) -> ReadPool {
        let options = Options {
            read_threads,
            read_queue_count_max,
            ..Options::default()
        };
        ReadPool::new("test", &options)
    }

    #[test]
    fn jobs_wait_side_by_side_and_a_full_queue_refuses_without_waiting_for_them() {
        let (pool, disk) = (pool(8, 2), Arc::new(Barrier::new(9)));
        let (report, reports) = mpsc::channel();
        for number in 0..8 {
            let (disk, report) = (Arc::clone(&disk), report.clone());
            pool.submit(DiskClass::Client, move |admitted| {
                report.send((number, admitted)).expect("sent");
                disk.wait();
            });
            assert_eq!(reports.recv(), Ok((number, Ok(()))));
        }
        for number in 8..11 {
            let report = report.clone();
            pool.submit(DiskClass::Client, move |admitted| {
                report.send((number, admitted)).expect("sent")
            });
        }
        assert_eq!(reports.recv(), Ok((10, Err(ReadError::Overloaded))));
        assert_eq!(pool.readers.state.lock().thread_count, 8);
        assert!(pool.longest_wait() > Duration::ZERO);
        disk.wait();
        let queued: Vec<_> = reports.iter().take(2).collect();
        assert!(queued.contains(&(8, Ok(()))) && queued.contains(&(9, Ok(()))));
        pool.stop();
        assert_eq!(pool.readers.state.lock().thread_count, 0);
        assert_eq!(pool.longest_wait(), Duration::ZERO);
    }

    #[test]
    fn jobs_in_sequence_share_one_thread_and_an_idle_pool_has_none() {
        let (pool, together) = (pool(4, 16), Arc::new(Barrier::new(5)));
        for _ in 0..4 {
            let together = Arc::clone(&together);
            pool.submit(DiskClass::Client, move |_| _ = together.wait());
        }
        together.wait();
        let wait_until = |holds: fn(&State) -> bool| {
            while !holds(&pool.readers.state.lock()) {
                thread::yield_now();
            }
        };
        let next_thread = || {
            wait_until(|state| state.idle.len() == state.thread_count);
            let (report, reports) = mpsc::channel();
            pool.submit(DiskClass::Client, move |_| {
                report.send(thread::current().id()).expect("sent")
            });
            reports.recv().expect("ran")
        };
        let first = next_thread();
        assert_eq!([next_thread(), next_thread()], [first; 2]);
        pool.enter_idle();
        wait_until(|state| state.thread_count == 0);
        assert_ne!(next_thread(), first);
        pool.stop();
    }
}
