//! Disks that hang or refuse writes, and the replacement of one that has failed for good (rules K2, K3).
//!
//! The core sees only that nothing completes. The world plays the runtime: it ends the process without a
//! goodbye, and starts the next one as after a power cut, because a remount drops what was not synced. A node without
//! a launcher has no watchdog, and waits for its disk for as long as the faults last.

use holdfast_core::layout::duty::DiskDuty;
use holdfast_core::layout::{Layout, Member, MemberRole};
use holdfast_core::node::{EndCause, Input};
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::effect::Effect;
use holdfast_store::MemoryStore;

use super::{Event, Process, World};
use crate::coverage::Situation;
use crate::monitor::Monitor;

/// A member ends when its disk has hung for this long (rule K3).
const HANG_US: u64 = 60_000_000;

/// The faults last until a disk without a watchdog has hung for this long.
const UNWATCHED_HANG_US: u64 = 75_000_000;

/// The shortest and the longest time until a failed disk is tried again.
const REMOUNT_US: (u64, u64) = (500_000, 8_000_000);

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

    /// In two seeds of three, a spare of the victim's host is mounted at the path of its failed disk. The launcher tells
    /// that to every run of the spare.
    pub(super) fn swap_failed_disk(&mut self, monitor: &mut Monitor) {
        if self.plan.seed.is_multiple_of(3) || !self.awaits_replacement() {
            return;
        }
        let dead = self.ids[self.victim()];
        let spares = spares_beside(&self.layout, dead);
        if let Some(spare) = spares.first().and_then(|spare| self.number_of(*spare))
            && self.members[spare].is_up()
            && !self.members[spare].is_paused(self.now_us)
        {
            self.swapped_in = Some(spare);
            self.feed(monitor, spare, Input::Duty(DiskDuty::Replace(dead)));
        }
    }
}

/// The spares that have the host and the zone of a member.
#[must_use]
pub fn spares_beside(layout: &Layout, node: NodeId) -> Vec<NodeId> {
    let is_beside = |spare: &&Member| {
        let member = layout.member(node);
        member.is_some_and(|member| (&member.zone, &member.host) == (&spare.zone, &spare.host))
    };
    spares_for(layout, node)
        .filter(is_beside)
        .map(|spare| spare.id)
        .collect()
}

/// The spares that may replace a member. Only a witness replaces a witness (rule W5).
pub(crate) fn spares_for(layout: &Layout, node: NodeId) -> impl Iterator<Item = &Member> {
    let members = (layout.members().iter()).filter(move |member| member.is_witness == layout.is_witness(node));
    members.filter(|member| layout.role(member.id) == Some(MemberRole::Spare))
}
