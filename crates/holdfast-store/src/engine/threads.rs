//! Starts and ends the engine's threads.
//!
//! One thread syncs the journal, one appends chunks, one reclaims deleted rows, and one removes segments. A pool reads
//! chunks, and fjall has a thread that flushes and compacts. All of them sleep if there is nothing to do.

use std::sync::Arc;
use std::thread::{self, JoinHandle};

use super::Shared;
use crate::chunks::Tail;
use crate::marked_journal::MarkedJournal;
use crate::watchdog::WatchdogOwner;

/// The engine's threads. Dropping this ends them.
pub(super) struct Threads {
    pub shared: Arc<Shared>,
    pub handles: Vec<JoinHandle<()>>,
    /// The watchdog for hung disk operations. It is dropped after the threads have ended, so that it also watches their
    /// last sync.
    pub watchdog: WatchdogOwner,
}

impl Threads {
    pub(super) fn start(&mut self, journal: MarkedJournal, tail: Tail, on_idle: fn()) -> std::io::Result<()> {
        let (syncer, rows) = (Arc::clone(&self.shared.syncer), Arc::clone(&self.shared.rows));
        let queue = Arc::clone(&self.shared.disk.row_queue);
        self.spawn("store-sync", move || syncer.run(journal, &rows, &queue))?;
        let shared = Arc::clone(&self.shared);
        self.spawn("store-reclaim", move || {
            shared
                .syncer
                .reclaimer
                .run(&shared.rows, shared.space.of_rows(), on_idle);
        })?;
        let appender = Arc::clone(&self.shared.appender);
        let compactor = Arc::clone(&appender);
        self.spawn("store-compact", move || compactor.run_compactor())?;
        self.spawn("store-append", move || appender.run(tail))
    }

    fn spawn(&mut self, name: &str, body: impl FnOnce() + Send + 'static) -> std::io::Result<()> {
        self.handles.push(thread::Builder::new().name(name.into()).spawn(body)?);
        Ok(())
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.shared.disk.queue.stop();
        self.shared.disk.row_queue.stop();
        self.shared.scrubs.stop();
        self.shared.loaders.stop();
        self.shared.appender.waste().stop();
        self.shared.appender.stop();
        self.shared.reader.pool.stop();
        self.shared.syncer.stop();
        let own = thread::current().id();
        for handle in self.handles.drain(..) {
            // Does not join the current thread, on which a callback may have dropped the engine's last clone. That
            // thread ends when the callback returns.
            if handle.thread().id() == own {
                continue;
            }
            // Ignores a panic of the joined thread, because the engine is closing and can learn nothing from it.
            let _ = handle.join();
        }
    }
}
