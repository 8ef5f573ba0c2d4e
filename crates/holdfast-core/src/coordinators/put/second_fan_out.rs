//! The second fan-out of a blind write (rule D4). If homes hold siblings that the write did not know, the write merges
//! their contexts into its own, takes a tick above them all, and is sent once more.

use crate::coordinators::CoordinatorStep;
use crate::coordinators::forward::attempt::NEXT_HOME_MS;
use crate::coordinators::go_ahead::with_room;
use crate::coordinators::put::begin::too_late;
use crate::coordinators::put::{NotBegun, Phase, PutOp};
use crate::replica::disk::sync_queue::SyncWaiter;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::planted::Planted;
use crate::wire::operation::Progress;
use crate::wire::request::WriteFault;

/// The most further fan-outs that a put makes while its quorum depends on stand-ins. One more may follow if homes alone
/// then meet the quorum.
const FAN_OUTS_ABOVE_MAX: u8 = 2;

/// A write younger than this cannot have had an answered second attempt, since no node forwards it to another home so
/// soon. Whatever overwrote such a write is concurrent with it, so either order is correct.
const YOUNG_MS: u64 = NEXT_HOME_MS / 2;

impl PutOp {
    pub(super) fn wants_second_fan_out(&self, step: &CoordinatorStep<'_>) -> bool {
        let Phase::Writing {
            is_last_fan_out: false,
            fan_outs_above,
        } = self.phase
        else {
            return false;
        };
        let may_follow = fan_outs_above < FAN_OUTS_ABOVE_MAX || self.fan_out.tally.is_met_by_homes();
        let is_due = self.request.is_blind && may_follow && self.fan_out.beyond.is_some();
        let is_left_out = step.is_planted(Planted::SecondFanOutLeftOut)
            || step.is_planted(Planted::VersionNotLifted) && self.request.becomes_current;
        is_due && !is_left_out
    }

    /// Forbids further fan-outs, for example because a conditional write has replaced this put and all that homes had
    /// acknowledged. Another fan-out would undo the conditional write (rule C4).
    pub(super) const fn write_no_more(&mut self) {
        if let Phase::Writing { is_last_fan_out, .. } = &mut self.phase {
            *is_last_fan_out = true;
        }
    }

    /// Writes the put again, above all siblings that homes have reported. After a quorum of homes that happens only
    /// once, so that two blind writers do not keep superseding each other.
    pub(super) fn begin_second_fan_out(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        let mut own = self.own_context.clone();
        if let Some(beyond) = &self.fan_out.beyond {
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
        if !alive && !young && !step.is_planted(Planted::SecondFanOutAfterReplacement) {
            return self.replaced_meanwhile(step);
        }
        if let Some(fault) = too_late(step, &self.sibling.content, self.request.content_ms) {
            return self.fail(step, fault);
        }
        if self.request.origin.has_lapsed(step.now().mono_us) {
            // The go-ahead has expired, so end without an answer. The next home finds and continues this put.
            self.phase = Phase::Answered;
            return Progress::Done;
        }
        let by_homes = self.fan_out.tally.is_met_by_homes();
        self.begin_fan_out(step);
        match self.write_own(step, before, own) {
            Ok(()) => {}
            Err(NotBegun::Bound(bound, seen)) => {
                let seq = step.disk_mut().await_bound(bound, seen);
                step.disk_mut().wait(seq, SyncWaiter::TickBound(self.id));
                return self.next_wake(step);
            }
            Err(NotBegun::NoGoAhead(tick)) => {
                self.request.origin.request_go_ahead(step, self.id, with_room(tick));
                return self.next_wake(step);
            }
            Err(NotBegun::Answered) => {
                self.phase = Phase::Answered;
                return Progress::Done;
            }
            Err(NotBegun::Damaged) => return self.fail(step, WriteFault::Damaged),
        }
        // The new fan-out is the last only if homes alone met the previous quorum. A sibling unknown to W homes was not
        // acknowledged by homes before this write began, but stand-ins cannot prove that.
        if let Phase::Writing {
            fan_outs_above,
            is_last_fan_out,
        } = &mut self.phase
        {
            *fan_outs_above += 1;
            *is_last_fan_out = by_homes;
        }
        self.fan_out.beyond = None;
        self.count_anew(step);
        self.ask_first(step);
        self.judge(step)
    }
}
