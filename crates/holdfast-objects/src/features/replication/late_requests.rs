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
/// How long an announcement permits a replication job to send requests to the target (rule M12).
pub(super) const ANNOUNCEMENT_LIFETIME: Duration = Duration::from_secs(10);
/// The time from a job's announcement until the last request that it permits has reached the target.
pub(super) const ANNOUNCEMENT_SETTLES_WITHIN: Duration = ANNOUNCEMENT_LIFETIME.saturating_add(ARRIVES_WITHIN);

#[derive(Default)]
pub(super) struct LateRequests {
    until: HashMap<String, Instant>,
    all_until: Option<Instant>,
    other_job_until: Option<Instant>,
}

impl LateRequests {
    /// Records a takeover of the job. The node that ran it before may have had a request under way for any key.
    pub(super) fn note_takeover(&mut self, now: Instant) {
        self.all_until = Some(now + ARRIVES_WITHIN);
    }

    /// Records that another node may be replicating this bucket, so its requests can overwrite ours at the target.
    pub(super) fn note_other_job(&mut self, now: Instant) {
        self.other_job_until = Some(now + ANNOUNCEMENT_SETTLES_WITHIN);
    }

    /// Until when another node's job can undo what is sent from `now` on. `None` if none can.
    pub(super) fn other_job_until(&self, now: Instant) -> Option<Instant> {
        self.other_job_until.filter(|until| now < *until)
    }

    pub(super) fn note_unanswered(&mut self, key: &str, now: Instant) {
        self.until.retain(|_, until| now < *until);
        self.until.insert(key.to_owned(), now + ARRIVES_WITHIN);
    }

    /// Until when an abandoned request can undo what is sent for `key` from `now` on. `None` if none can.
    pub(super) fn possible_until(&self, key: &str, now: Instant) -> Option<Instant> {
        self.until
            .get(key)
            .copied()
            .max(self.all_until)
            .filter(|until| now < *until)
    }
}
