//! A plain write that reaches a home between a round's promise and its commit (rule C9).
//!
//! The round may have missed the write, and may still get the higher tick. So the home stores the write at once, but
//! answers only after the commit. The answer then shows the round's sibling, and the write's second fan-out rises above
//! it (rules D4, V3), unless the round has seen the write on another home and replaced it (rule C4).

use alloc::boxed::Box;

use crate::coordinators::round::poll_after_us;
use crate::coordinators::{CoordinatorLayer, CoordinatorStep};
use crate::replica::parts::Parts;
use crate::replica::serve::loads::load_for_request;
use crate::replica::serve::serve;
use crate::replica::serve::write::merge_write;
use crate::replica::step::Step;
use crate::types::ids::{NodeId, Tick};
use crate::types::import::IMPORT_BOUNDARY;
use crate::types::paxos::Ballot;
use crate::types::planted::Planted;
use crate::wire::message::{Envelope, Message, OpId, WritePurpose};
use crate::wire::operation::{Operation, Progress, RESEND_MS};

/// The longest wait for a commit, in milliseconds. It ends before the write's coordinator takes this home for slow.
const WAIT_MS_MAX: u64 = RESEND_MS - 200;

struct MissedWriteOp {
    id: OpId,
    from: NodeId,
    write: Option<Envelope>,
    awaited: Ballot,
    begun_us: u64,
    deadline_us: u64,
}

impl CoordinatorStep<'_> {
    /// Serves a member's write. The answer waits for a promised round that could otherwise hide the write.
    pub(super) fn serve_write_after_round(&mut self, from: NodeId, envelope: Envelope) {
        if let Message::Write(write) = &envelope.message
            && write.purpose == WritePurpose::Commit
            && let Some(promise) = self.acceptor().promise_for(&write.place)
            // Imported versions and removals lie below the import boundary, and never rise.
            && (IMPORT_BOUNDARY..promise.tick_above(Tick(0))).contains(&write.own_context.tick_max())
            && !self.is_planted(Planted::RoundHidesMissedPut)
            // Store the write now, so that no later round misses it, too.
            && merge_write(self.replica_mut(), from, write, envelope.header.settings_version).is_ok()
        {
            let op = MissedWriteOp {
                id: self.new_op(),
                from,
                write: Some(envelope),
                awaited: promise.ballot,
                begun_us: self.now().mono_us,
                deadline_us: self.now().after_ms(WAIT_MS_MAX),
            };
            return self.spawned.push(Box::new(op));
        }
        serve(self.replica_mut(), from, envelope);
    }
}

impl Operation<CoordinatorLayer> for MissedWriteOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn timer(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        let Some(envelope) = &self.write else {
            return Progress::Done;
        };
        let now = step.now();
        if let Message::Write(write) = &envelope.message
            && step.acceptor().is_open(&write.place, self.awaited)
            && now.mono_us < self.deadline_us
        {
            let poll_us = now.after_us(poll_after_us(now.mono_us - self.begun_us));
            return Progress::Until(poll_us.min(self.deadline_us));
        }
        if let Some(suspended) = step.await_rows(load_for_request(step.replica(), self.from, &envelope.message)) {
            return suspended;
        }
        // The write is merged once more, like a duplicate. That must not happen after a long pause (rule G2).
        if let Some(write) = self.write.take_if(|write| !step.is_outlived(write.header.content_ms)) {
            serve(step.replica_mut(), self.from, write);
        }
        Progress::Done
    }

    /// Drops the answer, because the write's coordinator asks the homes of the new layout anew.
    fn layout_changed(&mut self, _: &mut CoordinatorStep<'_>) -> Progress {
        Progress::Done
    }

    fn peer_down(&mut self, step: &mut CoordinatorStep<'_>, _: NodeId) -> Progress {
        self.timer(step)
    }
}
