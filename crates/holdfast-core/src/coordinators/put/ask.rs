//! Chooses the nodes to which a put is sent: the homes, and stand-ins for unavailable homes (rules Q1, Q2, S2).

use alloc::vec::Vec;

use crate::coordinators::CoordinatorStep;
use crate::coordinators::leave_hints::LeaveHintsOp;
use crate::coordinators::put::begin::seat_nodes;
use crate::coordinators::put::{FanOut, PutOp};
use crate::replica::hints::Role;
use crate::replica::parts::Parts;
use crate::replica::serve::write::must_be_shown;
use crate::replica::step::{About, Step};
use crate::stand_ins::{StandIns, unresponsive_and_needed};
use crate::types::bucket::BucketSettings;
use crate::types::ids::NodeId;
use crate::types::quorum::{QuorumState, Tally, Vote};
use crate::types::response_times::DiskWork;
use crate::types::storage::Batch;
use crate::wire::message::{Message, MultipartRow, Refusal, ReplicaWrite, WritePurpose};
use crate::wire::operation::RESEND_MS;

impl PutOp {
    /// Resets the put's quorum tally, with the same homes and the stand-ins that are needed now.
    pub(super) fn count_anew(&mut self, step: &CoordinatorStep<'_>) {
        self.fan_out.tally = self.fan_out.tally.anew();
        self.fan_out.asked_us = step.now().mono_us;
        self.fan_out.abstaining.clear();
        self.fan_out.repairing.clear();
        ask_those_up(
            step,
            &mut self.fan_out.tally,
            is_sloppy(&self.request.settings, &self.request.multipart),
        );
        if is_sloppy(&self.request.settings, &self.request.multipart) {
            let own = match &self.role {
                Role::Home => &[][..],
                Role::StandIn(owes) => owes,
            };
            self.fan_out.stand_ins = StandIns::of(step, self.place.partition, &mut self.fan_out.tally, own);
        }
    }

    /// Resends the put's record to the homes of a new layout, in which this node may have another role.
    pub(super) fn ask_new_homes(&mut self, step: &mut CoordinatorStep<'_>) -> Result<(), Refusal> {
        self.begin_fan_out(step);
        (self.fan_out.tally, _, self.role) =
            seat_nodes(step, &self.place, &self.request.settings, &self.request.multipart);
        self.count_anew(step);
        let owes = self.fan_out.stand_ins.owed_by(step.me());
        let merged = if owes.is_empty() {
            let mut batch = Batch::default();
            step.rows_mut()
                .merge_multipart_rows(&self.request.multipart, &mut batch)?;
            step.rows_mut().merge_copy(&self.place, &self.copy, batch)?
        } else {
            step.hints_mut().merge(&self.place, &self.copy, &owes)?
        };
        let before = merged.before.filter(|_| self.place.version.is_null());
        // As a new home, this node may have received siblings that the put must supersede (rule D4).
        if let Some(before) = before.filter(|before| must_be_shown(before, &self.own_context)) {
            self.fan_out.beyond.get_or_insert_default().merge(before.context());
        }
        self.note_own_highest(step)?;
        self.wait_for_own(step, merged.seq);
        self.ask_first(step);
        Ok(())
    }

    /// Begins a fan-out. An unresponsive home that the quorum needs gets a stand-in at once.
    pub(super) fn ask_first(&mut self, step: &mut CoordinatorStep<'_>) {
        self.ask_all(step);
        if is_sloppy(&self.request.settings, &self.request.multipart) {
            self.complete_own_hint(step);
            let unresponsive = unresponsive_and_needed(step, &self.fan_out.tally);
            self.seat_stand_ins(step, &unresponsive);
        }
    }

    /// Makes this node's hint name every home for which it stands in (rule H1). A retry may find the hint of an earlier
    /// attempt, which names other homes, and a further fan-out may assign more homes to this node.
    fn complete_own_hint(&mut self, step: &mut CoordinatorStep<'_>) {
        let owes = self.fan_out.stand_ins.owed_by(step.me());
        if owes.is_empty() {
            return;
        }
        let hint = step.hints().read(&self.place).ok().flatten();
        if !hint.is_some_and(|hint| owes.iter().all(|home| hint.owed.contains(home))) {
            self.owe_more(step);
        }
    }

    pub(super) fn ask_all(&self, step: &mut CoordinatorStep<'_>) {
        let me = step.me();
        for node in self.fan_out.tally.asked().into_iter().filter(|node| *node != me) {
            self.send_to(step, node);
        }
    }

    /// Sends the put to stand-ins for the homes whose vote is `instead_of`, and that have no stand-in yet.
    pub(super) fn ask_stand_ins(&mut self, step: &mut CoordinatorStep<'_>, instead_of: Vote) {
        if !is_sloppy(&self.request.settings, &self.request.multipart) {
            return;
        }
        let vacant = self.fan_out.tally.vacant(instead_of);
        self.seat_stand_ins(step, &vacant);
    }

    pub(super) fn seat_stand_ins(&mut self, step: &mut CoordinatorStep<'_>, homes: &[NodeId]) {
        let seated = self
            .fan_out
            .stand_ins
            .seat(step, self.place.partition, &mut self.fan_out.tally, homes);
        self.send_to_stand_ins(step, seated);
    }

    /// Sends the put to stand-ins for slow homes, unless a stand-in would be just as slow (rule Q2).
    pub(super) fn replace_late(&mut self, step: &mut CoordinatorStep<'_>) {
        // Add no stand-in while the record is in transit, because the same uplink would be no faster (rule Z1).
        if step.was_in_transit(self.id, RESEND_MS) {
            return self.ask_abstaining_if_needed(step);
        }
        let mut late = self.fan_out.tally.asked();
        let are_all_queued = step.remove_queued(DiskWork::RecordWrite, &mut late, self.fan_out.asked_us);
        step.note_unanswered(&late, self.fan_out.asked_us);
        if self.is_pending() && !are_all_queued {
            self.ask_stand_ins(step, Vote::Asked);
            self.replace_overdue(step);
        }
        self.ask_abstaining_if_needed(step);
    }

    fn is_pending(&self) -> bool {
        !self.is_answered() && self.fan_out.tally.verdict() == QuorumState::Pending
    }

    fn ask_abstaining_if_needed(&mut self, step: &mut CoordinatorStep<'_>) {
        if self.is_pending() {
            self.ask_abstaining(step);
        }
    }

    /// Asks other members in place of stand-ins that look alive, but whose disks may hang (rule Q2).
    fn replace_overdue(&mut self, step: &mut CoordinatorStep<'_>) {
        let FanOut { stand_ins, tally, .. } = &mut self.fan_out;
        let seated = stand_ins.replace_overdue(step, self.place.partition, tally, RESEND_MS);
        self.send_to_stand_ins(step, seated);
    }

    fn send_to_stand_ins(&mut self, step: &mut CoordinatorStep<'_>, stand_ins: Vec<NodeId>) {
        for node in stand_ins {
            if node == step.me() {
                self.owe_more(step);
            } else {
                self.send_to(step, node);
            }
        }
    }

    /// Leaves hints for the homes that have missed this write, once it is acknowledged (rule H4).
    pub(super) fn leave_hints(&mut self, step: &mut CoordinatorStep<'_>, is_ending: bool) {
        if let Some(missed) = &mut self.missed {
            let missed = missed.take_new(step, &self.fan_out.tally, self.fan_out.asked_us, is_ending);
            LeaveHintsOp::spawn(
                step,
                &self.place,
                &self.copy,
                self.request.settings.n,
                &missed,
                self.request.content_ms,
            );
        }
    }

    /// Adds further homes to this node's own hint. The copy counts only once that hint is synced (rules Q1, H1).
    pub(super) fn owe_more(&mut self, step: &mut CoordinatorStep<'_>) {
        let me = step.me();
        let owes = self.fan_out.stand_ins.owed_by(me);
        match step.hints_mut().merge(&self.place, &self.copy, &owes) {
            Ok(merged) => self.wait_for_own(step, merged.seq),
            Err(_) => self.fan_out.tally.set(me, Vote::No),
        }
        self.role = Role::StandIn(owes);
    }

    /// Counts homes that are refilling a lost disk as stand-ins for themselves, if no other node can help (rule S2). So
    /// a write is never refused while enough nodes can be reached.
    pub(super) fn ask_abstaining(&mut self, step: &mut CoordinatorStep<'_>) {
        for home in core::mem::take(&mut self.fan_out.abstaining) {
            if self.fan_out.stand_ins.seat_itself(step, &mut self.fan_out.tally, home) {
                self.send_to(step, home);
            } else {
                self.fan_out.abstaining.push(home);
            }
        }
    }

    /// Retries the homes that are repairing their copies, when no other node can store the write (rule D2).
    pub(super) fn wait_for_repair(&mut self) {
        for home in core::mem::take(&mut self.fan_out.repairing) {
            self.fan_out.tally.ask_again(home);
        }
    }

    pub(super) fn send_to(&self, step: &mut CoordinatorStep<'_>, home: NodeId) {
        let write = ReplicaWrite {
            op: self.id,
            place: self.place.clone(),
            own_context: self.own_context.clone(),
            copy: self.copy.clone(),
            multipart: self.request.multipart.clone(),
            purpose: WritePurpose::Commit,
            stands_for: self.fan_out.stand_ins.owed_by(home),
            becomes_current: self.request.becomes_current,
        };
        let left_ms = (self.request.deadline_us.saturating_sub(step.now().mono_us) / 1000) as u32;
        let about = About {
            settings_version: self.request.settings.version,
            request: self.request.id,
            deadline_ms: left_ms,
            content_ms: Some(self.request.content_ms),
        };
        step.send(home, Message::Write(write), about);
    }
}

/// Whether a write may use stand-ins. One with rows of a multipart upload may not, because only homes store those.
pub(crate) fn is_sloppy(settings: &BucketSettings, multipart: &[MultipartRow]) -> bool {
    settings.sloppy && multipart.is_empty()
}

/// Marks each home in the tally as asked or as down. If this node's disk may have forgotten acknowledged writes, the
/// node counts at most as a stand-in for itself (rules S1, S2).
pub(crate) fn ask_those_up(step: &CoordinatorStep<'_>, tally: &mut Tally, is_sloppy: bool) {
    let me = step.me();
    if step.disk().abstains() && tally.get(me).is_some() {
        tally.set(me, Vote::No);
        if is_sloppy {
            tally.seat(me, me);
        }
    }
    for home in tally.homes().collect::<Vec<_>>() {
        let vote = if step.is_up(home) { Vote::Asked } else { Vote::Down };
        tally.set(home, vote);
    }
}
