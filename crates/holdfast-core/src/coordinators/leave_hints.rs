//! Leaves hints for the homes that miss a write whose quorum needed no stand-in (rule H4).
//!
//! Stand-ins neither vote in rounds nor complete uploads, and a put does not wait for a frozen home. Without these
//! hints, a read that later reaches only that home could not know what it lacks.
//!
//! **Weak:** no client waits for these hints, so they are lost if the coordinator dies before they are sent.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::coordinators::{CoordinatorLayer, CoordinatorStep};
use crate::replica::step::{About, Step};
use crate::stand_ins::StandIns;
use crate::types::ids::NodeId;
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::quorum::{QuorumState, Tally, Vote, majority};
use crate::types::response_times::DiskWork;
use crate::wire::message::{Message, OpId, RecordCopy, Refusal, repair_write};
use crate::wire::operation::{Operation, Progress, RESEND_MS};

/// How long a hint is retried, in milliseconds. Gossip declares a frozen stand-in down sooner, and another takes over.
const RETRY_FOR_MS: u64 = 20_000;

/// A home that lags behind the quorum by this many milliseconds gets a hint. With `QUICK_PATIENCE_MS` and
/// `QUICK_REPLACEMENTS`, three stand-ins are tried within the second that the manual promises.
const HOME_PATIENCE_MS: u64 = 400;

/// The timeout of the first attempts to store a hint, in milliseconds. After it, the next stand-in is tried.
const QUICK_PATIENCE_MS: u64 = 200;
const QUICK_REPLACEMENTS: u32 = 2;

/// The timeout of later attempts to store a hint, in milliseconds. It is long because all disks are probably slow by
/// then, and more hints would add to their load.
const SLOW_PATIENCE_MS: u64 = 5_000;

/// The homes for which one write has left hints.
#[derive(Default)]
pub(super) struct MissedHomes {
    hinted: Vec<NodeId>,
    /// When homes that have not confirmed the write get hints, in monotonic microseconds. `None`: no quorum yet.
    overdue_us: Option<u64>,
}

impl MissedHomes {
    /// Restarts the expired timeout for slow homes, because a new layout has voided their confirmations. Missed homes get
    /// their hints again, because the old layout may have had no stand-in for them.
    pub(super) fn layout_changed(&mut self, step: &CoordinatorStep<'_>) {
        self.hinted.clear();
        self.overdue_us.take_if(|at_us| *at_us <= step.now().mono_us);
    }

    /// Returns the homes that need a hint now, each only once. Slow homes and stand-ins are waited for until they are
    /// overdue, or the write `is_ending`. While all disks are congested, a hint would be stored no sooner than the write.
    pub(super) fn take_new(
        &mut self,
        step: &mut CoordinatorStep<'_>,
        tally: &Tally,
        asked_us: u64,
        is_ending: bool,
    ) -> Vec<NodeId> {
        if tally.verdict() == QuorumState::Met {
            self.overdue_us.get_or_insert(step.now().after_ms(HOME_PATIENCE_MS));
        }
        let is_overdue = is_ending || self.overdue_us.is_some_and(|at_us| at_us <= step.now().mono_us);
        let is_missed = |home: &NodeId| match tally.get(*home) {
            Some(Vote::Yes) => false,
            Some(Vote::Asked)
                if is_overdue
                    && !is_ending
                    && !step.is_unresponsive(*home)
                    && step.is_queued(DiskWork::RecordWrite, *home, asked_us) =>
            {
                false
            }
            _ if is_overdue => tally.stand_ins(Vote::Yes).all(|(covered, _)| covered != *home),
            _ if tally.has_stand_in(*home) => false,
            vote => vote != Some(Vote::Asked) || step.is_unresponsive(*home),
        };
        let missed = Vec::from_iter(
            tally
                .homes()
                .filter(is_missed)
                .filter(|home| !self.hinted.contains(home)),
        );
        self.hinted.extend(&missed);
        missed
    }
}

/// When a write next wakes up: to resend to slow homes, or to leave hints for them.
pub(super) fn next_retry_us(step: &CoordinatorStep<'_>, missed: Option<&MissedHomes>) -> u64 {
    let overdue_us = missed.and_then(|missed| missed.overdue_us);
    (overdue_us.filter(|at_us| *at_us > step.now().mono_us)).unwrap_or(step.now().after_ms(RESEND_MS))
}

/// A tally of the key's current homes, in which the homes that need a hint count as down.
fn tally_of_missed(step: &CoordinatorStep<'_>, place: &Place, n: u8, missed: &[NodeId]) -> Tally {
    let mut tally = step.layout().tally(place.partition, place.copies(n), majority);
    missed.iter().for_each(|home| tally.set(*home, Vote::Down));
    tally
}

/// The operation that stores one record as a hint on stand-ins, for the homes that have missed the write.
pub(super) struct LeaveHintsOp {
    id: OpId,
    place: Place,
    copy: RecordCopy,
    n: u8,
    tally: Tally,
    stand_ins: StandIns,
    content_ms: u64,
    /// When the stand-ins that have not answered are replaced next.
    replace_us: u64,
    replacements: u32,
    begun_us: u64,
}

impl LeaveHintsOp {
    /// Starts storing hints for the `missed` homes. `n` is the bucket's N, and `content_ms` the time at which the
    /// record was read (rule G2).
    pub(super) fn spawn(
        step: &mut CoordinatorStep<'_>,
        key: &Place,
        copy: &RecordCopy,
        n: u8,
        missed: &[NodeId],
        content_ms: u64,
    ) {
        // A round may choose a record whose body is lost, which no stand-in would take.
        let is_storable = !copy.record.context().is_empty() && copy.has_all_bodies();
        if missed.is_empty() || !is_storable || step.is_planted(Planted::MissedWriteNotHinted) {
            return;
        }
        let op = Self {
            id: step.new_op(),
            place: key.of_version(copy.record.version()),
            copy: copy.clone(),
            n,
            tally: tally_of_missed(step, key, n, missed),
            replace_us: step.now().after_ms(QUICK_PATIENCE_MS),
            replacements: 0,
            stand_ins: StandIns::default(),
            content_ms,
            begun_us: step.now().mono_us,
        };
        step.spawned.push(Box::new(op));
    }

    fn send_to(&self, step: &mut CoordinatorStep<'_>, node: NodeId) {
        let RecordCopy { record, bodies } = self.copy.clone();
        let mut write = repair_write(self.id, self.place.clone(), record, bodies);
        write.stands_for = self.stand_ins.owed_by(node);
        step.send(node, Message::Write(write), About::as_of(self.content_ms));
    }

    /// Finds a stand-in for each home that has none.
    fn seat(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        let vacant = self.tally.vacant(Vote::Down);
        for node in self
            .stand_ins
            .seat(step, self.place.partition, &mut self.tally, &vacant)
        {
            self.send_to(step, node);
        }
        self.next_wake(step)
    }

    fn next_wake(&self, step: &CoordinatorStep<'_>) -> Progress {
        if self.tally.is_settled() || step.now().mono_us >= self.begun_us + RETRY_FOR_MS * 1_000 {
            return Progress::Done;
        }
        Progress::Until(step.now().after_ms(RESEND_MS).min(self.replace_us))
    }
}

impl Operation<CoordinatorLayer> for LeaveHintsOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn straggling_bytes(&self) -> Option<usize> {
        Some(self.copy.bodies.iter().map(|(_, body)| body.len()).sum())
    }

    fn start(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.seat(step)
    }

    fn reply(&mut self, step: &mut CoordinatorStep<'_>, from: NodeId, message: Message) -> Progress {
        match message {
            // Count the reply only if it covers all homes that the sender now stands in for. It may be outdated.
            Message::WriteReply {
                result: Ok(written), ..
            } if usize::from(written.stands_for) >= self.stand_ins.owed_by(from).len() => {
                self.stand_ins.count_stored(step, &mut self.tally, from);
            }
            // Do not replace an overloaded stand-in at once, or the hint would go to all members in quick succession.
            Message::WriteReply {
                result: Err(refusal), ..
            } if refusal != Refusal::Overloaded => {
                self.tally.set(from, Vote::No);
                self.stand_ins.exclude(from);
            }
            _ => {}
        }
        self.seat(step)
    }

    fn timer(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if step.remove_queued(DiskWork::RecordWrite, &mut self.tally.asked(), self.begun_us) {
            self.replace_us = self.replace_us.max(step.now().after_ms(RESEND_MS));
        } else if step.now().mono_us >= self.replace_us {
            self.stand_ins
                .replace_silent(step, self.place.partition, &mut self.tally);
            self.replacements += 1;
            let is_quick = self.replacements < QUICK_REPLACEMENTS;
            self.replace_us = step
                .now()
                .after_ms(if is_quick { QUICK_PATIENCE_MS } else { SLOW_PATIENCE_MS });
        }
        for node in self.tally.asked() {
            self.send_to(step, node);
        }
        self.next_wake(step)
    }

    /// Stores the hints anew after a layout change, which copies the record only to new homes (rule L5).
    fn layout_changed(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        let missed = Vec::from_iter(self.tally.with(Vote::Down));
        Self::spawn(step, &self.place, &self.copy, self.n, &missed, self.content_ms);
        Progress::Done
    }

    fn peer_down(&mut self, step: &mut CoordinatorStep<'_>, node: NodeId) -> Progress {
        if self.tally.asked().contains(&node) {
            self.tally.set(node, Vote::Down);
        }
        self.seat(step)
    }
}
