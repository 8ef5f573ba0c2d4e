//! Serves reads from the directories of this host that have no member but can be read (rule R6): file systems that
//! have turned read-only after an error, and the disks of removed members.
//!
//! `disk` opens one, `pieces` answers the reads of chunks that have failed without them, and `guarantors` lets half of a
//! machine prove that it lacks no write.
//!
//! **Invariant**: nothing is written to such a directory. Without one, no task runs here.
//!
//! **Weak**: if such a disk hangs in the kernel, this process cannot end until that read returns. Only a member of the
//! same launcher knows the directory, so a host without a running member serves nothing.

mod disk;
mod guarantors;
mod pieces;

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::{Inner, RunningNode};
use disk::ReadOnlyDisk;

/// The most requests of members that may wait for the read-only disks. Each holds at most one piece in memory.
const QUESTIONS_MAX: usize = 64;
/// How often to check for unused read-only disks, and whether this node serves as part of a half of its machine.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct ReadOnlyDisks {
    disks: Mutex<Vec<Arc<ReadOnlyDisk>>>,
    /// The tasks that poll the read-only disks. Replacing the set aborts them.
    tasks: Mutex<JoinSet<()>>,
    questions: Arc<Semaphore>,
    /// Identifies, by its start time, the latest surviving half with which all read-only disks have been compared.
    compared_half_us: AtomicU64,
    reads: AtomicU64,
}

impl Default for ReadOnlyDisks {
    fn default() -> Self {
        Self {
            disks: Mutex::default(),
            tasks: Mutex::default(),
            questions: Arc::new(Semaphore::new(QUESTIONS_MAX)),
            compared_half_us: AtomicU64::new(0),
            reads: AtomicU64::new(0),
        }
    }
}

impl ReadOnlyDisks {
    /// How many ranges of pieces the read-only disks have supplied.
    pub(super) fn reads(&self) -> u64 {
        self.reads.load(Ordering::Relaxed)
    }

    fn all(&self) -> Vec<Arc<ReadOnlyDisk>> {
        self.disks.lock().clone()
    }
}

impl RunningNode {
    /// Names the data directories of this host that have no member. Those of this cluster serve the reads that would
    /// otherwise fail. Must be called within a tokio runtime.
    pub fn set_read_only_disks(&self, paths: Vec<PathBuf>) {
        let (state, cluster) = (&self.inner.read_only, self.inner.identity.cluster);
        let known = state.all();
        if known.iter().map(|disk| &disk.path).eq(&paths) {
            return;
        }
        let disk_at = |path: PathBuf| match known.iter().find(|disk| disk.path == path) {
            Some(disk) => Arc::clone(disk),
            None => Arc::new(ReadOnlyDisk::new(path, cluster)),
        };
        let (disks, mut tasks) = (Vec::from_iter(paths.into_iter().map(disk_at)), JoinSet::new());
        if !disks.is_empty() {
            tasks.spawn(close_unused(self.inner.itself.clone()));
            tasks.spawn(guarantors::follow_half(self.inner.itself.clone()));
        }
        state.compared_half_us.store(0, Ordering::Relaxed);
        self.inner.lock_core().node.set_has_read_only_disks(!disks.is_empty());
        *state.disks.lock() = disks;
        *state.tasks.lock() = tasks;
    }
}

async fn close_unused(inner: Weak<Inner>) {
    while let Some(disks) = inner.upgrade().map(|inner| inner.read_only.all()) {
        disks.into_iter().for_each(|disk| disk.close_if_unused());
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
