//! Disks that hang or refuse writes, and the replacement of one that has failed for good (rules K2, K3).
//!
//! The core sees only that nothing completes. The world plays the runtime: it ends the process without a
//! goodbye, and starts the next one as after a power cut, because a remount drops what was not synced. A node without
//! a launcher has no watchdog, and waits for its disk for as long as the faults last.

use holdfast_core::layout::duty::DiskDuty;
use holdfast_core::layout::{Layout, MemberRole};
use holdfast_core::node::EndCause;
use holdfast_core::node::Input;
use holdfast_core::registry::N_DEFAULT;
use holdfast_core::types::member::state::MemberState;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::effect::Effect;
use holdfast_store::MemoryStore;

use super::operator::REPLACE_AFTER_MS;
use super::{Event, Process, SimulatedMachine, World};
use crate::checkers::{Promise, failed_disks};
use crate::coverage::Situation;
use crate::exemptions::Exemption;
use crate::monitor::Monitor;

/// A member ends when its disk has hung for this long (rule K3).
const HANG_US: u64 = 60_000_000;

/// The faults last until a disk without a watchdog has hung for this long.
const UNWATCHED_HANG_US: u64 = 75_000_000;

/// The shortest and the longest time until a failed disk is tried again.
const REMOUNT_US: (u64, u64) = (500_000, 8_000_000);

/// Time after the last fault within which a failed disk must be replaced: members find each other, notice
/// the dead one, wait for the autopilot's time, and choose a layout.
const REPLACED_WITHIN_US: u64 = 80_000_000;

/// The autopilot must know of a spare that all could reach for this long. Its choice may be as old as 15 s.
const SPARE_KNOWN_US: u64 = 35_000_000;

/// The highest N to which the simulated operator changes a bucket.
const COPIES_MAX: u8 = 5;

impl World {
    /// Whether a disk hangs, and should do so for longer.
    #[must_use]
    pub fn has_hung_disk(&self) -> bool {
        self.members
            .iter()
            .any(|of| of.is_disk_hung && self.now_us < of.hung_since_us + UNWATCHED_HANG_US)
    }

    /// All disks that hang complete their operations.
    pub(super) fn resume_disks(&mut self, monitor: &mut Monitor) {
        for of in &mut self.members {
            monitor
                .coverage
                .add(Situation::DisksResumed, std::mem::take(&mut of.is_disk_hung).into());
        }
        for event in std::mem::take(&mut self.hanging) {
            self.queue.push(self.now_us, event);
        }
    }

    /// From now on no sync, chunk operation or uncached load of this process completes. It still gossips.
    /// With `is_final`, the member does not start again.
    pub(super) fn hang_disk(&mut self, monitor: &mut Monitor, member: usize, is_final: bool) {
        // The safety phase waits for a hang, so none may begin after the planned faults.
        let is_late = (self.faults_from_us).is_none_or(|from_us| from_us + self.plan.window_us < self.now_us);
        let of = &mut self.members[member];
        if is_late || of.is_down() || of.is_disk_hung {
            return;
        }
        (of.is_disk_hung, of.hung_since_us) = (true, self.now_us);
        let event = Event::DiskTimesOut {
            member,
            incarnation: of.incarnation,
            is_final,
        };
        if is_final || !self.plan.hosts.is_empty() || self.fault_rng.per_mille(500) {
            self.queue.push(self.now_us + HANG_US, event);
        }
        monitor
            .trace
            .line(self.now_us, || format!("the disk of n{member} hangs"));
    }

    /// Whether this event is the completion of an operation that hangs.
    pub(super) fn is_hanging(&self, event: &Event) -> bool {
        let member = match event {
            Event::SyncDone { member, .. } | Event::ChunkDone { member, .. } => *member,
            Event::LoadDone(load) => load.member,
            _ => return false,
        };
        self.members[member].is_disk_hung
    }

    pub(super) fn disk_times_out(&mut self, monitor: &mut Monitor, member: usize, incarnation: u32, is_final: bool) {
        if self.members[member].incarnation != incarnation || !self.members[member].is_disk_hung {
            return;
        }
        monitor.coverage.note(Situation::DisksTimedOut);
        if is_final {
            self.victim_dies(monitor, true);
        } else {
            self.end_by_disk(monitor, member);
        }
    }

    /// Ends a process whose disk has failed. Unlike a power cut, that closes its connections at once.
    pub(super) fn end_by_disk(&mut self, monitor: &mut Monitor, member: usize) {
        self.tell_of_failed_disk(monitor, member);
        self.disconnect_clients(member);
        let kernel = self.members[member].kernel;
        let restart_after_us = self.fault_rng.between(REMOUNT_US.0, REMOUNT_US.1);
        self.kill(monitor, member, true, restart_after_us);
        if Planted::RemountTakenForKill.is(self.planted) {
            self.members[member].kernel = kernel;
        }
        for peer in (0..self.members.len()).filter(|peer| *peer != member) {
            self.plan_detection(peer, member, 200, 50_000);
        }
        self.plan_gateway_detection(member, 200, 50_000);
    }

    /// The process outlives its disk for a moment, and stops its core as the runtime would (rule K2).
    pub(super) fn tell_of_failed_disk(&mut self, monitor: &mut Monitor, member: usize) {
        let of = &mut self.members[member];
        let (Process::Up(node), now) = (&mut of.process, of.clock.read(self.now_us)) else {
            return;
        };
        let own = node.members(now).into_iter().find(|view| view.node == of.id);
        of.failed_run = own.and_then(|own| own.facts).map(|facts| facts.run);
        let mut effects = Vec::new();
        // The last write does not reach the failed disk.
        node.stop(now, EndCause::Failure, &mut MemoryStore::new(), &mut effects);
        monitor
            .trace
            .line(self.now_us, || format!("the disk of n{member} fails"));
        for effect in effects {
            if let Effect::Datagram(to, bytes) = effect {
                self.send_datagram(monitor, member, to, &bytes);
            }
        }
    }

    /// Whether the victim's disk has failed for good, and nothing keeps the autopilot from replacing it.
    /// Codes give the autopilot further reasons to wait, so a run with codes does not rely on it.
    pub(super) fn awaits_replacement(&self) -> bool {
        let (victim, Some(changes)) = (&self.members[self.victim()], self.plan.changes) else {
            return false;
        };
        let n_known_to = |of: &SimulatedMachine| match &of.process {
            Process::Up(node) => node.registry().buckets().map(|bucket| bucket.settings.n).max(),
            _ => None,
        };
        let n_min = changes.copies_min.map_or(N_DEFAULT, |_| COPIES_MAX);
        let n = self.members.iter().filter_map(n_known_to).fold(n_min, u8::max);
        let is_on = self.layout.settings().replace_after_ms == REPLACE_AFTER_MS;
        is_on
            && self.plan.erasure.is_none()
            && victim.is_dead
            && victim.failed_run.is_some()
            && failed_disks::is_replaceable(&self.layout, victim.id, n)
    }

    /// In two seeds of three, a spare of the victim's host is mounted at the path of its failed disk. The launcher tells
    /// that to every run of the spare.
    pub(super) fn swap_failed_disk(&mut self, monitor: &mut Monitor) {
        if self.plan.seed.is_multiple_of(3) || !self.awaits_replacement() {
            return;
        }
        let dead = self.ids[self.victim()];
        let spares = failed_disks::spares_beside(&self.layout, dead);
        if let Some(spare) = spares.first().and_then(|spare| self.number_of(*spare))
            && self.members[spare].is_up()
            && !self.members[spare].is_paused(self.now_us)
        {
            self.swapped_in = Some(spare);
            self.feed(monitor, spare, Input::Duty(DiskDuty::Replace(dead)));
        }
    }

    /// Ends the wait for a replacement that has not come in time, or is not possible after all.
    pub(super) fn check_replaced(&mut self, monitor: &mut Monitor) {
        let victim = self.victim();
        let Some(healed_us) = self.healed_us.filter(|_| self.members[victim].is_dead) else {
            return;
        };
        if !self.awaits_replacement() || self.now_us < healed_us + REPLACED_WITHIN_US {
            return self.revive_if_awaited();
        }
        // The run that failed may have been too short for the others to hear of it after an earlier goodbye.
        let has_heard_goodbye = |of: &SimulatedMachine| {
            let now = of.clock.read(self.now_us);
            matches!(&of.process, Process::Up(node) if node.member_state(now, self.ids[victim]) == MemberState::Stopped)
        };
        let excuse = self
            .members
            .iter()
            .any(has_heard_goodbye)
            .then_some(Exemption::EarlierGoodbyeHeard);
        let what = format!("the disk of n{victim} has failed, and the autopilot does not replace it");
        monitor.report_unless(self.now_us, Promise::FailedDiskReplaced, Some(what), excuse);
        self.victim_returns(monitor);
    }

    /// If the newest layout is the autopilot's, it must have preferred a spare of the dead member's host.
    pub(super) fn check_successor(&self, monitor: &mut Monitor, before: &Layout) {
        let dead = self.ids[self.victim()];
        let has_autopilot = self.plan.changes.is_some_and(|changes| changes.has_autopilot);
        // A victim that `BudgetSpent` has destroyed may be replaced by the operator.
        if !has_autopilot
            || self.members[self.victim()].has_left
            || !before.is_serving(dead)
            || self.layout.role(dead) != Some(MemberRole::Gone)
        {
            return;
        }
        monitor.coverage.note(Situation::AutopilotRemovals);
        let beside = failed_disks::spares_beside(before, dead);
        if beside.iter().any(|spare| self.layout.is_serving(*spare)) {
            return monitor.coverage.note(Situation::ReplacedOnHost);
        }
        let number_of = |node| self.number_of(node).expect("members are machines");
        let is_known = |spare| {
            before.voters().filter(|voter| *voter != dead).all(|voter| {
                let good_since_us = self.pair(number_of(voter), number_of(spare)).good_since_us;
                let connected_us = self.contacts[number_of(voter)][number_of(spare)].connected_us;
                good_since_us.is_some_and(|since_us| since_us.max(connected_us) + SPARE_KNOWN_US <= self.now_us)
            })
        };
        if beside.into_iter().any(is_known) {
            let what = format!("the autopilot replaces {dead}, but not by the spare of its host");
            monitor.violated(self.now_us, Promise::FailedDiskReplaced, what);
        }
    }
}
