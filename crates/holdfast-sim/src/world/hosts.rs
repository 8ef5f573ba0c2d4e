//! Faults that strike all disks of a host at once, and the checks of rule K6.

use holdfast_core::types::ids::NodeId;
use holdfast_core::wire::effect::Effect;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, WriteError, WriteFault};
use holdfast_store::MemoryStore;

use super::{Process, World};
use crate::checkers::{Promise, hosts};
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::observation::Cause;

impl World {
    pub(super) fn cut_power_of_host(&mut self, monitor: &mut Monitor, member: usize, lasts_us: u64) {
        monitor.coverage.note(Situation::HostsWithoutPower);
        for disk in self.plan.disks_beside(member) {
            let restart_after_us = lasts_us + self.fault_rng.below(500_000);
            self.kill(monitor, disk, true, restart_after_us);
        }
    }

    /// Both directions of every link between a member's host and the other hosts.
    pub(super) fn links_of_host(&self, member: usize) -> Vec<(usize, usize)> {
        let (inside, count) = (self.plan.disks_beside(member), self.members.len());
        let pairs = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
        pairs
            .filter(|(from, to)| inside.contains(from) != inside.contains(to))
            .collect()
    }

    /// The victim's host returns with empty disks, if the cluster must survive that.
    pub(super) fn lose_host(&mut self, monitor: &mut Monitor, restart_after_us: u64) {
        let mut disks = self.plan.disks_beside(self.victim());
        disks.retain(|disk| self.members[*disk].first_layout.is_some() && !self.members[*disk].has_left);
        if disks.is_empty() || !self.members[self.victim()].is_host_expendable {
            return;
        }
        monitor.coverage.note(Situation::HostsLost);
        for disk in disks {
            self.replace_disk(monitor, disk, MemoryStore::default(), None, restart_after_us);
        }
    }

    /// Follows the newest layout. A host stays indispensable once it was, because a write of that time may still be
    /// on its disks alone.
    pub(super) fn update_expendable_hosts(&mut self) {
        for (machine, of) in self.members.iter_mut().enumerate() {
            of.is_host_expendable = of.is_host_expendable && self.plan.survives_host_of(machine, &self.layout);
        }
    }

    /// Checks for each host that may be lost what its loss would cost now.
    pub(super) fn check_loss_of_hosts(&self, monitor: &mut Monitor) {
        let has_lost_disk = self.members.iter().any(|of| of.is_disk_lost || of.was_removed);
        for member in (0..self.members.len()).filter(|member| self.members[*member].is_host_expendable) {
            let lost = self.plan.disks_beside(member);
            // The loss of another host would be the second failure.
            if lost[0] == member && (lost.contains(&self.victim()) || !has_lost_disk) {
                let found = hosts::check_losses(&monitor.truth, &[lost.into_iter().collect()]);
                monitor.report(self.now_us, Promise::HostLossSurvived, found);
            }
        }
    }

    /// Checks a write that a node refuses for lack of hosts. Only in the step that takes the request has no member
    /// had the chance to refuse it.
    pub(super) fn check_lack_of_hosts(&self, monitor: &mut Monitor, member: usize, cause: Cause, effect: &Effect) {
        let answer = match effect {
            Effect::Answer(_, answer) => answer,
            Effect::Send(_, envelope) => match &envelope.message {
                Message::ForwardReply { answer, .. } => answer,
                _ => return,
            },
            _ => return,
        };
        if let Answer::WriteFailed(WriteError {
            fault: WriteFault::TooFewHosts { needed, .. },
            ..
        }) = answer
            && let Process::Up(node) = &self.members[member].process
            && cause != Cause::Other
        {
            monitor.coverage.note(Situation::TooFewHosts);
            // The node's own view can accuse it if the world confirms that view, but never excuses it.
            let is_up = |other: NodeId| {
                self.number_of(other).is_some_and(|other| {
                    other == member
                        || self.has_long_reached(member, other, self.now_us)
                        || node.is_up(self.ids[other]) && self.obstacle(member, other, self.now_us).is_none()
                })
            };
            let write = cause.request().and_then(|request| monitor.truth.write_of(request));
            let row = write.map(|write| monitor.truth.of(monitor.truth.write(write).key).settings);
            let needed = match row.filter(|row| node.layout().follows_raised_default(row.copies())) {
                Some(_) => hosts::HOSTS_OF_RAISED_DEFAULT.min(*needed),
                None => *needed,
            };
            let found = hosts::check_refusal(node.layout(), self.ids[member], is_up, needed);
            monitor.report(self.now_us, Promise::HostsSuffice, found);
        }
    }
}
