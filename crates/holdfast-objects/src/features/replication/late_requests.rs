//! Remembers for which keys a write may still be on its way to the target, from a sender that has given up or died, or
//! from another node that runs the job.
//!
//! Such a write can overtake a later one, and bring back a deleted object or lift a legal hold. So the key's entries stay
//! queued, and the key is sent once more when that can no longer happen (rule M12).
//!
//! **Weak**: only a pass notices a write that is later than [`ARRIVES_WITHIN`].

use std::collections::HashMap;
use std::time::{Duration, Instant};

pub(super) const ARRIVES_WITHIN: Duration = Duration::from_secs(10);
/// The duration of the lease under which a replication job sends requests to the target (see `lease.rs`).
pub(super) const LEASE: Duration = Duration::from_secs(10);
/// The time from the start of a lease until its last request has reached the target.
pub(super) const LEASE_SETTLES_WITHIN: Duration = LEASE.saturating_add(ARRIVES_WITHIN);

#[derive(Default)]
pub(super) struct LateRequests {
    until: HashMap<String, Instant>,
    all_until: Option<Instant>,
    other_job_until: Option<Instant>,
}

impl LateRequests {
    /// The node that has run the job before may have been sending any key.
    pub(super) fn note_takeover(&mut self, now: Instant) {
        self.all_until = Some(now + ARRIVES_WITHIN);
    }

    /// Records that another node may hold a lease for this bucket, so its requests can overwrite ours at the target.
    pub(super) fn note_other_job(&mut self, now: Instant) {
        self.other_job_until = Some(now + LEASE_SETTLES_WITHIN);
    }

    /// `None`: no other job can undo what is sent from `now` on.
    pub(super) fn other_job_until(&self, now: Instant) -> Option<Instant> {
        self.other_job_until.filter(|until| now < *until)
    }

    pub(super) fn note_unanswered(&mut self, key: &str, now: Instant) {
        self.until.retain(|_, until| now < *until);
        self.until.insert(key.to_owned(), now + ARRIVES_WITHIN);
    }

    /// `None`: no abandoned write can undo what is sent from `now` on.
    pub(super) fn possible_until(&self, key: &str, now: Instant) -> Option<Instant> {
        self.until
            .get(key)
            .copied()
            .max(self.all_until)
            .filter(|until| now < *until)
    }
}
