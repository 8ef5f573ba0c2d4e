//! Counts the work of a backup, a restore or a check, so that another task can show it.

use parking_lot::Mutex;

#[derive(Clone, Default, Debug)]
pub struct WorkCounts {
    /// The bucket that is being backed up or restored.
    pub bucket: String,
    pub expected_versions: u64,
    pub expected_bytes: u64,
    pub versions: u64,
    /// The bytes of bodies that are done, including those that needed no transfer.
    pub bytes: u64,
    /// The number of bodies that a backup has read from the cluster. `bytes_read` is their size.
    pub bodies_read: u64,
    pub bytes_read: u64,
    /// The bytes that a backup has added to the archive.
    pub bytes_written: u64,
}

#[derive(Default, Debug)]
pub struct WorkProgress(Mutex<WorkCounts>);

impl WorkProgress {
    pub fn counts(&self) -> WorkCounts {
        self.0.lock().clone()
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut WorkCounts)) {
        change(&mut self.0.lock());
    }
}
