//! Group commit: one thread syncs the journal whenever something was written since the last sync.
//!
//! It first writes the batches that still wait in the queue. Then it syncs through a file descriptor of its own. fjall's `persist`
//! would hold the mutex of the journal during the sync, and all writers would wait for it (about
//! 0.4 ms each time). With our own descriptor they continue, and everything that they write
//! meanwhile shares the next sync.
//!
//! The thread sleeps if everything is synced. A write sets its one timer. After some time without
//! writes, memtables are flushed; some time later, their memory is released.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use holdfast_core::types::storage::WriteSeq;
use parking_lot::{Condvar, Mutex};
use tracing::error;

use crate::completions::{Completions, StoreFailure};
use crate::data_dir::{FormatFile, StoreFormat};
use crate::disk_queue::DiskQueue;
use crate::loss::LossMarker;
use crate::marked_journal::MarkedJournal;
use crate::options::{Options, RowTest};
use crate::reclaim::Reclaimer;
use crate::rows::{KeyspaceId, RowStore};
use crate::space::FreeSpace;
use crate::write_queue::{QueuedChange, WriteQueue};

#[derive(Debug, Default)]
struct SyncState {
    /// The last batch for which a sync was requested.
    wanted: u64,
    /// The last batch that is durable.
    synced: u64,
    /// The number of calls of [`Syncer::sync_and_wait`] so far. `waits_ended` counts those that a sync has covered.
    waits_begun: u64,
    waits_ended: u64,
    /// How many batches the last sync has covered.
    last_group: u64,
    /// The next step to release memory when the node is idle.
    idle: Idle,
    sleeping: bool,
    stopping: bool,
    has_ended: bool,
    /// Why the engine must stop. The sync thread removes the failure when it reports it.
    failure: Option<StoreFailure>,
}

/// The steps by which an idle store releases memory. They are separate because the release needs the flush to have
/// finished.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Idle {
    /// An idle store first flushes its memtables, because they may hold rows. That is also so after a start.
    #[default]
    Flush,
    /// The idle store has flushed its memtables, and will release their memory next.
    Release,
    /// No memory is left to release, and the idle timer is off.
    Done,
}

enum Task {
    Sync,
    Flush,
    Release,
    Fail(StoreFailure),
    End,
}

/// The state of the group commit, which writers share with the sync thread.
pub(crate) struct Syncer {
    state: Mutex<SyncState>,
    wake: Condvar,
    wait_ended: Condvar,
    pub(crate) queue: WriteQueue,
    pub(crate) format: FormatFile,
    pub(crate) reclaimer: Reclaimer,
    needs_versions_format: RowTest,
    failed: AtomicBool,
    is_reported: AtomicBool,
    syncs: AtomicU64,
    idle_flush_after: Duration,
    on_idle: fn(),
    space: Arc<FreeSpace>,
    loss: Arc<LossMarker>,
    completions: Arc<dyn Completions>,
}

impl Syncer {
    pub(crate) fn new(
        options: &Options,
        format: FormatFile,
        space: Arc<FreeSpace>,
        loss: Arc<LossMarker>,
        completions: Arc<dyn Completions>,
    ) -> Self {
        Self {
            state: Mutex::default(),
            wake: Condvar::new(),
            wait_ended: Condvar::new(),
            queue: WriteQueue::default(),
            format,
            reclaimer: Reclaimer::default(),
            needs_versions_format: options.needs_versions_format,
            failed: AtomicBool::new(false),
            is_reported: AtomicBool::new(false),
            syncs: AtomicU64::new(0),
            idle_flush_after: options.idle_flush_after,
            on_idle: options.on_idle,
            space,
            loss,
            completions,
        }
    }

    /// Writes all queued batches to the journal, without a sync, unless the batch `up_to` is written already.
    /// Afterwards only a power cut or a crash of the kernel can lose them.
    pub(crate) fn write_out(&self, up_to: WriteSeq, rows: &RowStore) {
        self.queue.write_out(up_to, |changes| {
            if self.has_failed() {
                return false;
            }
            // Treats a panic in the commit as a failure of the store: these batches have left the queue, so no later
            // one may be reported as written.
            let commit = || {
                self.raise_format_for(changes)?;
                let sizes = changes
                    .iter()
                    .map(|(_, key, value)| key.len() + value.as_ref().map_or(0, |it| it.len()));
                // Counts each row twice against the free space, because it is written to the journal and again by its
                // flush.
                self.space.of_rows().wrote(2 * sizes.sum::<usize>() as u64);
                rows.commit(changes.drain(..))
            };
            let committed = catch_unwind(AssertUnwindSafe(commit))
                .unwrap_or_else(|_| Err(StoreFailure::once("writing the journal", &"the row store panicked")));
            committed.map_err(|failure| self.fail(failure)).is_ok()
        });
    }

    /// Raises the store's format if these changes need it, so that an earlier release refuses the store before the
    /// journal has a row that it would misread.
    fn raise_format_for(&self, changes: &[QueuedChange]) -> Result<(), StoreFailure> {
        let is_newer = |change: &QueuedChange| match change {
            (KeyspaceId::Space(space), key, Some(value)) => (self.needs_versions_format)(*space, key, value),
            _ => false,
        };
        if self.format.get() >= StoreFormat::Versions || !changes.iter().any(is_newer) {
            return Ok(());
        }
        self.raise_format(StoreFormat::Versions)
    }

    pub(crate) fn raise_format(&self, format: StoreFormat) -> Result<(), StoreFailure> {
        self.format
            .raise(format)
            .map_err(|error| StoreFailure::of_io("raising the format of the store", &error))
    }

    /// Asks the sync thread to write and sync the batches up to `seq`.
    pub(crate) fn request(&self, seq: WriteSeq) {
        let mut state = self.state.lock();
        state.wanted = state.wanted.max(seq.0);
        state.idle = Idle::Flush;
        self.wake_up(&mut state);
    }

    /// Blocks until all rows that were committed before the call are durable. Returns false if the store has
    /// stopped instead.
    pub(crate) fn sync_and_wait(&self) -> bool {
        let mut state = self.state.lock();
        (state.waits_begun, state.idle) = (state.waits_begun + 1, Idle::Flush);
        let ticket = state.waits_begun;
        self.wake_up(&mut state);
        while state.waits_ended < ticket {
            if state.has_ended || self.has_failed() {
                return false;
            }
            self.wait_ended.wait(&mut state);
        }
        true
    }

    /// Restarts the idle timer after a write that needs no sync of its own.
    pub(crate) fn wrote_unsynced(&self) {
        let mut state = self.state.lock();
        if state.idle != Idle::Flush {
            state.idle = Idle::Flush;
            self.wake_up(&mut state);
        }
    }

    /// Stops the store after a disk failure. Nothing is reported as durable afterwards, and the sync thread reports the
    /// failure.
    pub(crate) fn fail(&self, failure: StoreFailure) {
        if self.failed.swap(true, Ordering::SeqCst) {
            return;
        }
        error!(%failure, "the store has stopped");
        self.reclaimer.stop();
        let mut state = self.state.lock();
        state.failure = Some(failure);
        self.wait_ended.notify_all();
        self.wake_up(&mut state);
    }

    /// Stops the store like [`Self::fail`], but reports on the caller's thread, because the sync thread may hang.
    pub(crate) fn fail_and_report(&self, failure: StoreFailure) {
        let is_first = !self.is_reported.swap(true, Ordering::SeqCst);
        self.fail(failure.clone());
        if is_first {
            self.completions.failed(failure);
        }
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failed.load(Ordering::SeqCst)
    }

    pub(crate) fn sync_count(&self) -> u64 {
        self.syncs.load(Ordering::Relaxed)
    }

    /// Asks the sync thread to sync all written batches and exit.
    pub(crate) fn stop(&self) {
        self.reclaimer.stop();
        self.request(self.queue.last());
        let mut state = self.state.lock();
        state.stopping = true;
        self.wake_up(&mut state);
    }

    pub(crate) fn run(&self, mut journal: MarkedJournal, rows: &RowStore, disk: &DiskQueue) {
        loop {
            match self.next_task() {
                Task::Sync => {
                    if let Err(failure) = self.sync_all(&mut journal, rows) {
                        self.fail(failure);
                    }
                }
                // Skips the idle flush on a nearly full disk: it only releases memory, and would stop the store if it
                // found no room.
                Task::Flush | Task::Release if self.space.of_rows().is_exhausted() => {}
                // A store whose disk is busy with reads is not idle. The flush takes some thirty syncs, which fjall's
                // thread makes outside the share of background work.
                Task::Flush if disk.have_clients_waited(self.idle_flush_after) => self.state.lock().idle = Idle::Flush,
                Task::Flush => match rows.flush_idle() {
                    Ok(true) => self.state.lock().idle = Idle::Release,
                    Ok(false) => {}
                    Err(failure) => self.fail(failure),
                },
                Task::Release => {
                    if let Err(failure) = rows.release_idle() {
                        self.fail(failure);
                    }
                    (self.on_idle)();
                }
                Task::Fail(mut failure) => {
                    failure.is_disk_full = self.space.may_explain_failure();
                    // Reports the failure before it writes the loss marker, because a write to a failing disk may block
                    // for ever.
                    self.fail_and_report(failure);
                    // Removes the ballast file if the disk is full, because the loss marker may need its space.
                    self.space.ask();
                    return self.loss.set();
                }
                Task::End => return,
            }
        }
    }

    fn sync_all(&self, journal: &mut MarkedJournal, rows: &RowStore) -> Result<(), StoreFailure> {
        rows.wait_for_room()?;
        // Yields once under load. Waking the sync thread preempts the writer that woke it, which often has more writes
        // ready; letting it add them first saves a seventh of a put's CPU. On an idle core, yielding has no effect.
        let (last_group, waits) = {
            let state = self.state.lock();
            (state.last_group, state.waits_begun)
        };
        if last_group > 1 {
            std::thread::yield_now();
        }
        self.write_out(self.queue.last(), rows);
        let WriteSeq(up_to) = self.queue.written();
        journal.sync(rows)?;
        self.syncs.fetch_add(1, Ordering::Relaxed);
        {
            let mut state = self.state.lock();
            (state.last_group, state.synced) = (up_to - state.synced, up_to);
            state.waits_ended = waits;
            self.wait_ended.notify_all();
        }
        if !self.has_failed() {
            self.completions.synced(WriteSeq(up_to));
        }
        rows.rotate_full();
        self.reclaimer.wake();
        Ok(())
    }

    fn next_task(&self) -> Task {
        let mut state = self.state.lock();
        loop {
            if self.has_failed() {
                // Keeps waiting if the reason is missing, because `fail` sets the flag shortly before it stores the
                // reason.
                if let Some(failure) = state.failure.take() {
                    return Task::Fail(failure);
                }
            } else if state.wanted > state.synced || state.waits_begun > state.waits_ended {
                return Task::Sync;
            } else if state.stopping {
                state.has_ended = true;
                return Task::End;
            }
            state.sleeping = true;
            if state.idle == Idle::Done {
                self.wake.wait(&mut state);
            } else {
                let timeout = self.wake.wait_for(&mut state, self.idle_flush_after);
                // Nobody has woken the sync thread for the whole timeout, so there was no write and the store is idle.
                if timeout.timed_out() && state.sleeping {
                    state.sleeping = false;
                    return match std::mem::replace(&mut state.idle, Idle::Done) {
                        Idle::Release => Task::Release,
                        Idle::Flush | Idle::Done => Task::Flush,
                    };
                }
            }
            state.sleeping = false;
        }
    }

    /// Wakes the sync thread only if it sleeps, because waking costs a system call.
    fn wake_up(&self, state: &mut SyncState) {
        if state.sleeping {
            state.sleeping = false;
            self.wake.notify_one();
        }
    }
}
