//! Counts the work of a backup, a restore or a check, so that another task can show it.

use parking_lot::Mutex;

#[derive(Clone, Default, Debug)]
pub struct WorkCounts {
    /// The bucket that is being read or written.
    pub bucket: String,
    pub expected_versions: u64,
    pub expected_bytes: u64,
    pub versions: u64,
    /// The bytes that are done, whether they had to be moved or not.
    pub bytes: u64,
    /// The bodies that a backup has read from the cluster, and their bytes.
    pub bodies_read: u64,
    pub bytes_read: u64,
    /// What a backup has added to the archive.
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
