//! Corrects a pass's count of the versions that only the target has. A pass also counts those whose deletion is still
//! queued, and the status would show them until the next pass.
//!
//! **Weak**: the versions are remembered only in memory, and only the first ones. The next pass corrects the rest.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

/// The most versions in each set of surplus versions, which bounds the set to about a megabyte.
const VERSIONS_MAX: usize = 100_000;

/// The versions that only the target has, each as a hash of its key and id.
#[derive(Default)]
pub(super) struct SurplusVersions {
    hasher: RandomState,
    of_last_pass: HashSet<u64>,
    running: Option<RunningCount>,
}

#[derive(Default)]
struct RunningCount {
    counted: HashSet<u64>,
    deleted: HashSet<u64>,
}

impl SurplusVersions {
    pub(super) fn begin_pass(&mut self) {
        self.running = Some(RunningCount::default());
    }

    pub(super) fn note_counted(&mut self, key: &str, id: &str) {
        if let Some(running) = self.running.as_mut().filter(|it| it.counted.len() < VERSIONS_MAX) {
            running.counted.insert(self.hasher.hash_one((key, id)));
        }
    }

    /// Records a deletion at the target. Returns whether the last pass has counted that version as surplus.
    pub(super) fn note_deleted(&mut self, key: &str, id: &str) -> bool {
        let version = self.hasher.hash_one((key, id));
        if let Some(running) = self.running.as_mut().filter(|it| it.deleted.len() < VERSIONS_MAX) {
            running.deleted.insert(version);
        }
        self.of_last_pass.remove(&version)
    }

    /// Ends a pass's count, and returns how many of its surplus versions have been deleted meanwhile.
    pub(super) fn end_pass(&mut self) -> u64 {
        let RunningCount { counted, deleted } = self.running.take().unwrap_or_default();
        self.of_last_pass = &counted - &deleted;
        (counted.len() - self.of_last_pass.len()) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After an undelete and a sync, the status advised pruning a marker that the queue had removed.
    #[test]
    fn a_version_is_subtracted_once_whenever_the_queue_deletes_it() {
        let mut surplus = SurplusVersions::default();
        surplus.begin_pass();
        assert!(!surplus.note_deleted("k", "before"));
        for id in ["before", "during", "after"] {
            surplus.note_counted("k", id);
        }
        assert!(!surplus.note_deleted("k", "during"));
        assert_eq!(surplus.end_pass(), 2);
        let later = ["during", "after", "after", "uncounted"].map(|id| surplus.note_deleted("k", id));
        assert_eq!(later, [false, true, false, false]);
    }
}
