//! The second pass of a write without a context (rule D4). Homes held siblings that the write did
//! not know, so it takes a tick above them all, merges their contexts into its own, and is written
//! once more.

use crate::coordinators::CoordinatorStep;
use crate::coordinators::forward::attempt::NEXT_HOME_MS;
use crate::coordinators::put::begin::too_late;
use crate::coordinators::put::{NotBegun, Phase, PutOp};
use crate::coordinators::write_lease::with_room;
use crate::replica::disk::sync_queue::SyncWaiter;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::planted::Planted;
use crate::wire::operation::Progress;
use crate::wire::request::WriteFault;

/// Passes that may follow each other when stand-ins helped to meet the quorum. One more follows
/// if homes alone meet it then.
const PASSES_ABOVE_MAX: u8 = 2;

/// A write younger than this has had no second attempt that was answered, since no node forwards it
/// to another home so soon. What replaced it is concurrent with it, and either order is right.
const YOUNG_MS: u64 = NEXT_HOME_MS / 2;

impl PutOp {
    pub(super) fn wants_second_pass(&self, step: &CoordinatorStep<'_>) -> bool {
        let Phase::Writing {
            is_last_pass: false,
            passes_above,
        } = self.phase
        else {
            return false;
        };
        let may_follow = passes_above < PASSES_ABOVE_MAX || self.pass.tally.is_met_by_homes();
        let is_due = self.request.is_blind && may_follow && self.pass.beyond.is_some();
        let is_left_out = step.is_planted(Planted::SecondPassLeftOut)
            || step.is_planted(Planted::VersionNotLifted) && self.request.becomes_current;
        is_due && !is_left_out
    }

    /// A conditional write has replaced this one, and with it all that homes had acknowledged. To
    /// write once more would undo the conditional write (rule C4).
    pub(super) const fn write_no_more(&mut self) {
        if let Phase::Writing { is_last_pass, .. } = &mut self.phase {
            *is_last_pass = true;
        }
    }

    /// Writes once more, above all that homes have shown. Only once: two blind writers must not
    /// chase each other.
    pub(super) fn begin_second_pass(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        let mut own = self.own_context.clone();
        if let Some(beyond) = &self.pass.beyond {
            own.merge(beyond);
        }
        let before = match step.hints().read_held(&self.place, &self.role) {
            Ok(before) => before,
            Err(_) => return self.fail(step, WriteFault::Damaged),
        };
        if before.as_ref().is_some_and(|copy| {
            copy.record.has_final_rank()
                || self.place.version.is_null() && step.acceptor().is_replaced_by_round(self.sibling.dot, &copy.record)
        }) {
            self.write_no_more();
            return self.judge(step);
        }
        let alive = before
            .as_ref()
            .is_some_and(|copy| copy.record.find(self.sibling.dot).is_some());
        let young = step.now().mono_us < self.request.begun_us + YOUNG_MS * 1000;
        if !alive && !young && !step.is_planted(Planted::SecondPassAfterReplacement) {
            return self.replaced_meanwhile(step);
        }
        if let Some(fault) = too_late(step, &self.sibling.content, self.request.content_ms) {
            return self.fail(step, fault);
        }
        if self.request.origin.has_lapsed(step.now().mono_us) {
            // The next home finds this sibling and continues it.
            self.phase = Phase::Answered;
            return Progress::Done;
        }
        let by_homes = self.pass.tally.is_met_by_homes();
        self.begin_pass(step);
        match self.write_own(step, before, own) {
            Ok(()) => {}
            Err(NotBegun::Bound(bound, seen)) => {
                let seq = step.disk_mut().await_bound(bound, seen);
                step.disk_mut().wait(seq, SyncWaiter::TickBound(self.id));
                return self.next_wake(step);
            }
            Err(NotBegun::NoLease(tick)) => {
                self.request.origin.request_lease(step, self.id, with_room(tick));
                return self.next_wake(step);
            }
            Err(NotBegun::Answered) => {
                self.phase = Phase::Answered;
                return Progress::Done;
            }
            Err(NotBegun::Damaged) => return self.fail(step, WriteFault::Damaged),
        }
        // If W homes did not know a sibling, homes had not acknowledged it before this write began.
        // Stand-ins cannot show that, so a pass that they helped to meet is not the last one.
        if let Phase::Writing {
            passes_above,
            is_last_pass,
        } = &mut self.phase
        {
            *passes_above += 1;
            *is_last_pass = by_homes;
        }
        self.pass.beyond = None;
        self.count_anew(step);
        self.ask_first(step);
        self.judge(step)
    }
}
