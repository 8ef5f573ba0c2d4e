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
use crate::types::quorum::{Tally, Vote};
use crate::wire::message::{Message, OpId, RecordCopy, repair_write};
use crate::wire::operation::{Operation, Progress, RESEND_MS};

/// How long a hint is retried, in milliseconds. Gossip declares a frozen stand-in down sooner, and another takes over.
const RETRY_FOR_MS: u64 = 20_000;

/// A stand-in for which no client waits is replaced after this long, in milliseconds. Replacing one that is merely slow
/// would add to the load.
pub(super) const HINT_PATIENCE_MS: u64 = 5_000;

/// The homes for which one write has left hints.
#[derive(Default)]
pub(super) struct MissedHomes(Vec<NodeId>);

impl MissedHomes {
    /// Returns the homes that have neither the write nor a stand-in, each only once. A home that is merely slow counts
    /// when the write `is_ending`, because hints would add to the load that makes it slow.
    pub(super) fn take_new(&mut self, step: &CoordinatorStep<'_>, tally: &Tally, is_ending: bool) -> Vec<NodeId> {
        let is_missed = |home: &NodeId| match tally.get(*home) {
            Some(Vote::Asked) => is_ending || step.is_unresponsive(*home),
            vote => vote != Some(Vote::Yes),
        };
        let is_new = |home: &NodeId| !self.0.contains(home) && !tally.has_stand_in(*home);
        let missed: Vec<NodeId> = tally.homes().filter(is_missed).filter(is_new).collect();
        self.0.extend(&missed);
        missed
    }
}

/// Stores one record on stand-ins.
pub(super) struct LeaveHintsOp {
    id: OpId,
    place: Place,
    copy: RecordCopy,
    /// The homes that need a hint count as down.
    tally: Tally,
    stand_ins: StandIns,
    content_ms: u64,
    until_us: u64,
}

impl LeaveHintsOp {
    /// `homes` is the tally of the write, and `content_ms` the time at which its record was read (rule G2).
    pub(super) fn spawn(
        step: &mut CoordinatorStep<'_>,
        key: &Place,
        copy: &RecordCopy,
        homes: &Tally,
        missed: &[NodeId],
        content_ms: u64,
    ) {
        if missed.is_empty() || copy.record.context().is_empty() || step.is_planted(Planted::MissedWriteNotHinted) {
            return;
        }
        let mut tally = homes.anew();
        missed.iter().for_each(|home| tally.set(*home, Vote::Down));
        let op = Self {
            id: step.new_op(),
            place: key.of_version(copy.record.version()),
            copy: copy.clone(),
            tally,
            stand_ins: StandIns::default(),
            content_ms,
            until_us: step.now().after_ms(RETRY_FOR_MS),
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
        if self.tally.is_settled() || step.now().mono_us >= self.until_us {
            return Progress::Done;
        }
        Progress::Until(step.now().after_ms(RESEND_MS))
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
            // The reply may be to a message from before this node stood in for more homes.
            Message::WriteReply {
                result: Ok(written), ..
            } if usize::from(written.stands_for) >= self.stand_ins.owed_by(from).len() => {
                self.stand_ins.count_stored(step, &mut self.tally, from);
            }
            Message::WriteReply { result: Err(_), .. } => {
                self.tally.set(from, Vote::No);
                self.stand_ins.exclude(from);
            }
            _ => {}
        }
        self.seat(step)
    }

    fn timer(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.stand_ins
            .replace_overdue(step, self.place.partition, &mut self.tally, HINT_PATIENCE_MS);
        for node in self.tally.asked() {
            self.send_to(step, node);
        }
        self.next_wake(step)
    }

    /// The homes may be others now, and the change of the layout brings the record to them (rule L5).
    fn layout_changed(&mut self, _: &mut CoordinatorStep<'_>) -> Option<Progress> {
        Some(Progress::Done)
    }

    fn peer_down(&mut self, step: &mut CoordinatorStep<'_>, node: NodeId) -> Progress {
        if self.tally.asked().contains(&node) {
            self.tally.set(node, Vote::Down);
        }
        self.seat(step)
    }
}
