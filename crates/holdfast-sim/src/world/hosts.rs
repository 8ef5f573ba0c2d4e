//! Faults that strike all disks of a host at once (rule K6).

use holdfast_store::MemoryStore;

use super::World;
use crate::coverage::Situation;
use crate::monitor::Monitor;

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
}
