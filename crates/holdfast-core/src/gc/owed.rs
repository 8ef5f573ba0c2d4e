//! Has members that were absent remove the chunks that were collected without them: their *owed removals* (rule X1).
//!
//! The removal begins as soon as a member returns, and needs no gate. Otherwise comparisons would copy its garbage back
//! to the others, and it might have no room for the writes that it has missed. A copy may still be in transit, so the
//! notes stay for one more removal, after nobody has been absent for as long as a gate takes.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::bodies::placement::possible_holders;
use crate::gc::requests::{Blocked, GcRequests};
use crate::gc::{GcLayer, GcStep};
use crate::replica::garbage::index::load_for_notes;
use crate::replica::parts::Parts;
use crate::replica::scan_skipping_corruption::END;
use crate::replica::step::Step;
use crate::types::disk_class::DiskClass;
use crate::types::garbage::{ChunkRange, GcBlocker, OWED_PREFIX};
use crate::types::ids::NodeId;
use crate::wire::message::{Message, OpId, Refusal};
use crate::wire::operation::{Operation, Progress};

/// How often an unanswered request for missed removals is resent. After that, the collector's next pass tries again.
const RESENDS_MAX: u32 = 40;

/// The schedule for replaying the chunk removals that absent members have missed.
#[derive(Default)]
pub(super) struct OwedRemovals {
    /// The member that returned last, if one has returned since missed chunk deletions were last replayed.
    returned: Option<NodeId>,
    is_running: bool,
    /// Whether the last replay of missed removals has failed before its end.
    has_failed: bool,
    /// When a member last returned, in monotonic microseconds.
    returned_us: u64,
}

impl OwedRemovals {
    pub(super) const fn member_returned(&mut self, member: NodeId, now_us: u64) {
        (self.returned, self.returned_us) = (Some(member), now_us);
    }
}

pub(crate) struct OwedRemovalsOp {
    requests: GcRequests,
    /// The key at which the next page of missed removals begins, or `None` after the last page.
    cursor: Option<Vec<u8>>,
    /// The keys of the present page of missed deletions, and the chunks that members are yet to be asked to delete.
    keys: Vec<Vec<u8>>,
    unremoved: VecDeque<ChunkRange>,
    /// Whether all members take part in this replay of missed chunk deletions, so that their rows can go afterwards.
    is_final: bool,
}

impl OwedRemovalsOp {
    /// Begins to replay the missed removals if a member has returned.
    pub(crate) fn spawn_if_due(step: &mut GcStep<'_>) {
        // Waits until the returned member is up, because its first datagram arrives before it is connected.
        if step.gc.owed.returned.is_some_and(|member| step.is_up(member)) {
            Self::spawn(step, false);
        }
    }

    /// Begins the final replay of missed removals once all members have been up long enough, or retries a failed one.
    pub(super) fn spawn_with_pass(step: &mut GcStep<'_>) {
        let up_for_ms = step.now().mono_us.saturating_sub(step.gc.owed.returned_us) / 1_000;
        let is_final =
            up_for_ms >= step.config().gate_ms() && possible_holders(step.layout()).all(|node| step.is_up(node));
        if is_final || step.gc.owed.has_failed {
            Self::spawn(step, is_final);
        }
    }

    fn spawn(step: &mut GcStep<'_>, is_final: bool) {
        if step.gc.owed.is_running {
            return;
        }
        step.gc.owed.returned = None;
        if !step.garbage().index().may_owe() {
            return;
        }
        step.gc.owed.is_running = true;
        let op = Self {
            requests: GcRequests::new(step, RESENDS_MAX),
            cursor: Some(OWED_PREFIX.to_vec()),
            keys: Vec::new(),
            unremoved: VecDeque::new(),
            is_final,
        };
        step.spawned.push(Box::new(op));
    }

    /// Waits for the members' answers, requests the next removal of chunks, or ends the page of notes.
    fn advance(&mut self, step: &mut GcStep<'_>) -> Result<Progress, Blocked> {
        if !self.requests.is_waiting() && !self.unremoved.is_empty() {
            let holders = possible_holders(step.layout()).filter(|node| self.is_final || step.is_up(*node));
            self.requests.queue_removal(&mut self.unremoved, holders);
        }
        if let Some(progress) = self.requests.advance(step)? {
            return Ok(progress);
        }
        let keys = core::mem::take(&mut self.keys);
        if self.is_final {
            // A running garbage collection may add missed deletions behind the cursor, so no page counts as the last.
            let is_last_page = self.cursor.is_none() && step.gc.pass.removing == 0;
            step.garbage_mut().forget_owed(keys, is_last_page);
        }
        Ok(self
            .cursor
            .as_ref()
            .map_or(Progress::Done, |_| Progress::Until(step.now().mono_us)))
    }

    fn read_page(&mut self, step: &mut GcStep<'_>) -> Result<Progress, Blocked> {
        let Some(from) = &self.cursor else {
            return Ok(Progress::Done);
        };
        if let Some(suspended) = step.await_rows(load_for_notes(from, &END)) {
            return Ok(suspended);
        }
        let parts;
        (self.keys, parts, self.cursor) = step.garbage().owed_from(from);
        self.unremoved = parts.iter().map(ChunkRange::of).collect();
        self.advance(step)
    }

    /// Waits, or ends the replay of the chunk deletions that absent members missed.
    fn conclude(step: &mut GcStep<'_>, outcome: Result<Progress, Blocked>) -> Progress {
        if let Ok(Progress::Until(wake_us)) = outcome {
            return Progress::Until(wake_us);
        }
        (step.gc.owed.is_running, step.gc.owed.has_failed) = (false, outcome.is_err());
        Progress::Done
    }
}

impl Operation<GcLayer> for OwedRemovalsOp {
    fn id(&self) -> OpId {
        self.requests.id()
    }

    fn disk_class(&self) -> DiskClass {
        DiskClass::Background
    }

    fn reply(&mut self, step: &mut GcStep<'_>, from: NodeId, message: Message) -> Progress {
        let Message::GcReply { result, .. } = message else {
            return Progress::Unchanged;
        };
        // A member whose disk is overloaded is asked again later, as if its reply had been lost.
        if result == Err(Refusal::Overloaded) || self.requests.take_answered(from).is_none() {
            return Progress::Unchanged;
        }
        let outcome = result
            .map_err(|_| (from, GcBlocker::Failed))
            .and_then(|_| self.advance(step));
        Self::conclude(step, outcome)
    }

    fn timer(&mut self, step: &mut GcStep<'_>) -> Progress {
        let outcome = if self.requests.is_waiting() {
            self.requests.timer(step)
        } else {
            self.read_page(step)
        };
        Self::conclude(step, outcome)
    }

    fn peer_down(&mut self, step: &mut GcStep<'_>, node: NodeId) -> Progress {
        if self.requests.awaits(node) {
            return Self::conclude(step, Err((node, GcBlocker::Away)));
        }
        Progress::Unchanged
    }
}
