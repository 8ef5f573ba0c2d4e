//! Keeps the writes and removals of each chunk in order while some of them run on other threads.
//!
//! The appender must not wait for a read, or one slow read would delay every write. So it hands a job that
//! reads to a pool, and holds back only the later jobs for the same chunks.

use std::collections::HashSet;

use holdfast_core::types::ids::{ChunkId, Partition};

/// Identifies a chunk on this disk by its partition and id.
pub(super) type ChunkPlace = (Partition, ChunkId);

/// Orders the appender's jobs by chunk: tracks the jobs that run on other threads, and holds back later jobs for the
/// same chunks.
pub(super) struct ChunkOrder<Job> {
    running_count: usize,
    /// The chunks for which a job is running on another thread.
    running: HashSet<ChunkPlace>,
    /// The jobs that wait for an earlier job on the same chunk, oldest first.
    held: Vec<Job>,
    /// The chunks that the waiting jobs in `held` concern.
    awaited: HashSet<ChunkPlace>,
}

impl<Job> ChunkOrder<Job> {
    pub(super) fn new() -> Self {
        Self {
            running_count: 0,
            running: HashSet::new(),
            held: Vec::new(),
            awaited: HashSet::new(),
        }
    }

    /// Returns the job if no earlier job on the same chunks is pending. If one is, holds the job back.
    pub(super) fn admit(&mut self, job: Job, chunks: &[ChunkPlace]) -> Option<Job> {
        let is_taken = |chunk| self.running.contains(chunk) || self.awaited.contains(chunk);
        if !chunks.iter().any(is_taken) {
            return Some(job);
        }
        self.awaited.extend(chunks);
        self.held.push(job);
        None
    }

    /// Marks chunks as busy while an admitted job continues on another thread.
    pub(super) fn begin(&mut self, chunks: &[ChunkPlace]) {
        self.running_count += 1;
        self.running.extend(chunks);
    }

    /// Ends a job that [`Self::begin`] has registered. Returns the held jobs, which must be admitted again before any
    /// other.
    pub(super) fn end(&mut self, chunks: &[ChunkPlace]) -> Vec<Job> {
        self.running_count -= 1;
        for chunk in chunks {
            self.running.remove(chunk);
        }
        self.awaited.clear();
        std::mem::take(&mut self.held)
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.running_count == 0
    }
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::ids::PartId;

    use super::*;

    #[test]
    fn a_job_waits_for_earlier_jobs_of_its_chunks_and_for_no_others() {
        let [a, b, c] = [1, 2, 3].map(|index| (Partition(0), ChunkId { part: PartId(1), index }));
        let mut order = ChunkOrder::new();
        order.begin(&[a]);
        assert_eq!(order.admit("remove a and b", &[a, b]), None);
        assert_eq!(order.admit("write b", &[b]), None);
        assert_eq!(order.admit("write c", &[c]), Some("write c"));
        assert!(!order.is_idle());
        assert_eq!(order.end(&[a]), ["remove a and b", "write b"]);
        assert!(order.is_idle());
        assert_eq!(order.admit("remove a and b", &[a, b]), Some("remove a and b"));
    }
}
