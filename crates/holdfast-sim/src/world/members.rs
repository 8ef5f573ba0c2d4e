//! Machines follow the layouts: one starts when a layout names it, and stops for good when it finds
//! itself outside (rule G4). Clients rush at each new layout, and some news of it is lost.

use std::sync::Arc;

use holdfast_core::layout::{Layout, MemberRole};
use holdfast_core::node::{HandoverStage, Node};
use holdfast_core::types::ids::NodeId;
use holdfast_core::wire::layout_message::{LayoutReply, LayoutRequest};
use holdfast_core::wire::message::Message;
use holdfast_core::wire::piece_message::PieceRequest;

use super::{ClientIx, Event, Process, RecordingDisk, SimulatedMachine, World};
use crate::coverage::Situation;
use crate::monitor::Monitor;

/// A node has all its connections this long after its start.
pub(super) const CONNECTED_US: u64 = 3_000_000;

/// A promise that is this young may still reach its proposer, which then accepts its own layout.
const PROMISE_TRAVELS_US: u64 = 1_000_000;

impl World {
    /// The numbers of the members of the newest layout.
    #[must_use]
    pub fn present(&self) -> Vec<usize> {
        (0..self.ids.len())
            .filter(|member| self.layout.role(self.ids[*member]).is_some())
            .collect()
    }

    /// The machines that clients use and faults strike. They include removed ones that still run.
    #[must_use]
    pub fn entrances(&self) -> Vec<usize> {
        let is_ready = |member: usize| {
            let of = &self.members[member];
            member < self.plan.members || of.is_up() && of.up_since_us + CONNECTED_US <= self.now_us
        };
        let is_used = |member: &usize| self.members[*member].may_run() && (!self.plan.is_calm() || is_ready(*member));
        (0..self.ids.len()).filter(is_used).collect()
    }

    /// A node has started with a layout, or adopted one.
    pub(super) fn layout_adopted(&mut self, monitor: &mut Monitor, member: usize, layout: &Arc<Layout>) {
        monitor.trace.line(self.now_us, || {
            format!("n{member} has {}", crate::trace_text::layout(layout))
        });
        self.check_adoption(monitor, member, layout);
        self.note_fill_source(member, layout);
        let of = &mut self.members[member];
        of.adopted_us = self.now_us;
        if let Some(before) = of.layout.replace(layout.clone())
            && layout.members().iter().any(|other| before.role(other.id).is_none())
        {
            of.met_member_us = self.now_us;
        }
        if layout.role(of.id).is_none() {
            of.has_left = true;
        }
        self.layout_chosen(monitor, layout);
    }

    fn layout_chosen(&mut self, monitor: &mut Monitor, layout: &Arc<Layout>) {
        self.check_chosen_layout(monitor, layout);
        if layout.stamp() <= self.layout.stamp() {
            return;
        }
        monitor.truth.follow(layout);
        self.check_newest_layout(monitor, layout);
        let before = std::mem::replace(&mut self.layout, layout.clone());
        for (member, of) in self.members.iter_mut().enumerate() {
            if of.first_layout.is_none() && layout.role(of.id).is_some() {
                of.first_layout = Some(layout.clone());
                self.queue.push(
                    self.now_us + self.change_rng.spread(1_000, 2_000_000),
                    Event::Start { member },
                );
            }
        }
        self.update_expendable_hosts();
        self.check_layout_step(monitor, &before);
        self.check_successor(monitor, &before);
        self.check_departures(monitor, &before);
        if self.healed {
            return self.revive_if_awaited();
        }
        self.count_change(monitor, &before);
        for client in 0..self.plan.clients {
            let after_us = self.change_rng.spread(10, 100_000);
            self.queue.push(self.now_us + after_us, Event::Rush(ClientIx(client)));
        }
    }

    fn count_change(&self, monitor: &mut Monitor, before: &Layout) {
        let layout = &self.layout;
        let has_same_goal = before.serving().eq(layout.serving());
        let is_settled = before.is_joint() && !layout.is_joint() && has_same_goal;
        for (situation, is_met) in [
            (Situation::SettledUnderLoad, is_settled),
            (Situation::SettledWithoutFaults, is_settled && self.plan.is_calm()),
            (
                Situation::GrownFromOne,
                is_settled && before.voters().count() == 1 && layout.voters().count() > 1,
            ),
            (
                Situation::ShrunkToOne,
                is_settled && before.voters().count() > 1 && layout.voters().count() == 1,
            ),
            (
                Situation::PlansChanged,
                before.is_joint() && layout.is_joint() && !has_same_goal,
            ),
            (Situation::ConversionSteps, layout.has_conversion_step()),
            (
                Situation::ConversionsEnded,
                before.is_converting() && !layout.is_converting(),
            ),
            (Situation::ConversionsInterrupted, is_settled && layout.is_converting()),
            (
                Situation::ConversionsBesideWitness,
                layout.old_witness().is_some() && layout.is_converting(),
            ),
        ] {
            monitor.coverage.add(situation, is_met.into());
        }
    }

    pub(super) fn note_proposed_removal(&mut self, proposer: usize, dead: NodeId) {
        let based_on = self.node_of(proposer).map(|node| node.layout().stamp());
        let of = &mut self.members[proposer];
        of.proposed_removal = based_on.map(|stamp| (stamp, of.incarnation));
        for of in self.members.iter_mut().filter(|of| of.id == dead) {
            of.removal_based_on = of.removal_based_on.max(based_on);
        }
    }

    fn note_vote(&mut self, from: usize, message: &Message) {
        let until_us = match message {
            // A swapped-in spare emits no event when it proposes to remove the failed disk, so its prepare request counts instead.
            Message::Layout { ask, .. } if matches!(**ask, LayoutRequest::Prepare(_)) => {
                if self.swapped_in == Some(from) && self.layout.role(self.ids[from]) == Some(MemberRole::Spare) {
                    self.note_proposed_removal(from, self.ids[self.victim()]);
                }
                return;
            }
            Message::Layout { ask, .. } if matches!(**ask, LayoutRequest::Accept(..)) => u64::MAX,
            Message::LayoutReply {
                result: Ok(LayoutReply::Vote(_)),
                ..
            } => self.now_us + PROMISE_TRAVELS_US,
            _ => return,
        };
        let voting = self.members[from]
            .layout
            .as_ref()
            .map(|layout| (layout.stamp(), until_us));
        self.voting_until = self.voting_until.max(voting);
    }

    /// Notes a step of a change. Returns whether the message is lost.
    pub(super) fn is_lost_in_change(&mut self, monitor: &mut Monitor, from: usize, message: &Message) -> bool {
        let Some(plan) = self.plan.changes else { return false };
        self.note_vote(from, message);
        // The chances make up for how often each message is sent.
        let loss = match message {
            Message::Layout { ask, .. } => match &**ask {
                LayoutRequest::Adopt(layout) => {
                    self.layout_chosen(monitor, layout);
                    4 * plan.loss
                }
                LayoutRequest::Report => 0,
                LayoutRequest::Merge(_) => plan.loss,
                _ => plan.loss / 4,
            },
            Message::Piece { ask, .. } if matches!(**ask, PieceRequest::Confirm(_)) => plan.loss / 4,
            // A missed write shows only if some homes lack it.
            Message::Write(_) | Message::Read { .. } => plan.loss,
            _ => return false,
        };
        self.are_faults_striking() && self.change_rng.per_mille(loss)
    }

    /// Ends a node that is no member any more. Nothing on its disk counts from now on.
    pub(super) fn retire(&mut self, monitor: &mut Monitor, member: usize) {
        monitor.coverage.note(Situation::NodesLeft);
        self.kill(monitor, member, false, 0);
        if self.members[member].was_removed {
            self.note_lost_pieces(monitor, member);
        }
        self.members[member].disk = RecordingDisk::default();
        self.members[member].retired_us = Some(self.now_us);
    }

    /// The victim's end begins. It loses power, or its disk refuses a write or hangs.
    pub(super) fn doom_victim(&mut self, monitor: &mut Monitor) {
        // A workload of the jobs' simulator can end the faults earlier than planned.
        if self.healed {
            return;
        }
        let has_autopilot = self.plan.changes.is_some_and(|changes| changes.has_autopilot);
        if has_autopilot && self.plan.seed % 4 == 1 {
            self.hang_disk(monitor, self.victim(), true);
        } else {
            self.victim_dies(monitor, self.plan.seed % 4 < 3);
        }
    }

    /// The victim may return at any step of its removal, or after all changes.
    pub(super) fn victim_dies(&mut self, monitor: &mut Monitor, has_disk_failed: bool) {
        let victim = self.victim();
        if self.members[victim].may_run() {
            self.members[victim].failed_run = None;
            if has_disk_failed {
                self.tell_of_failed_disk(monitor, victim);
            }
            self.kill(monitor, victim, true, 0);
            self.members[victim].is_dead = true;
            if self.change_rng.per_mille(400) && !self.awaits_replacement() {
                self.queue.push(
                    self.now_us + self.change_rng.between(5_000_000, 40_000_000),
                    Event::VictimReturns,
                );
            }
        }
    }

    /// A change must end without a member that was removed, or that the autopilot must remove. Any other one
    /// may be needed.
    pub(crate) fn revive_if_awaited(&mut self) {
        let role = self.layout.role(self.ids[self.victim()]);
        if role.is_some_and(|role| role != MemberRole::Gone) && !self.awaits_replacement() {
            self.queue.push(self.now_us, Event::VictimReturns);
        }
    }

    pub fn victim_returns(&mut self, monitor: &mut Monitor) {
        let victim = self.victim();
        if std::mem::take(&mut self.members[victim].is_dead) {
            monitor.coverage.add(
                Situation::RemovedReturned,
                self.layout.role(self.ids[victim]).is_none().into(),
            );
            self.start(monitor, victim);
        }
    }

    /// Whether all members have the same settled layout and have handed over, and all others have stopped.
    #[must_use]
    pub fn have_changes_ended(&self) -> bool {
        let is_done = |of: &SimulatedMachine| {
            matches!(&of.process, Process::Up(node) if node.layout().stamp() == self.layout.stamp()
                && node.move_progress().0 == HandoverStage::Done && node.next_layout_us().is_none())
        };
        self.members.iter().filter(|of| of.may_run()).all(is_done)
            && !self.awaits_replacement()
            && self.layout.uncovered_members().is_empty()
            && self.dead_disks.is_none()
            && !self.is_recovering()
            && self.has_conversion_ended()
    }

    pub(crate) fn node_of(&self, member: usize) -> Option<&Node> {
        match &self.members.get(member)?.process {
            Process::Up(node) => Some(node),
            _ => None,
        }
    }
}
