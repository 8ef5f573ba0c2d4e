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
use crate::plan::FaultKind;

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

    /// The victim's host returns with empty disks.
    pub(super) fn lose_host(&mut self, monitor: &mut Monitor, restart_after_us: u64) {
        monitor.coverage.note(Situation::HostsLost);
        for disk in self.plan.disks_beside(self.victim()) {
            self.replace_disk(monitor, disk, MemoryStore::default(), None, restart_after_us);
        }
    }

    /// Checks for each host that may be lost what its loss would cost now.
    pub(super) fn check_loss_of_hosts(&self, monitor: &mut Monitor) {
        let loses_disks =
            [FaultKind::DiskLost, FaultKind::OldCopy, FaultKind::HostLost].map(|kind| self.plan.has(kind));
        for member in (0..self.plan.members).filter(|member| self.plan.survives_host_of(*member)) {
            let lost = self.plan.disks_beside(member);
            // The loss of another host would be the second failure.
            if lost[0] == member && (lost.contains(&self.victim()) || !loses_disks.contains(&true)) {
                let found = hosts::check_loss(&monitor.truth, &lost);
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
            let is_up = |other: NodeId| {
                let number = self.number_of(other);
                number.is_some_and(|other| other == member || self.has_long_reached(member, other, self.now_us))
            };
            let found = hosts::check_refusal(node.layout(), self.ids[member], is_up, *needed);
            monitor.report(self.now_us, Promise::HostsSuffice, found);
        }
    }
}
