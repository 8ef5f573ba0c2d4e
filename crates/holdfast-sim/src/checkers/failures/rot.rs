//! *Bit rot is repaired, and only from all other homes* (rules D2, R3).

use holdfast_core::layout::MemberRole;
use holdfast_core::types::place::Place;

use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::truth::n_of_any;
use crate::world::findings::damaged_items;
use crate::world::rot::{DERIVED, ROTTING};
use crate::world::{Process, World};

impl World {
    /// Checks the unreadable records that a member has replaced in a step. It need not wait for a removed member.
    pub(crate) fn check_replaced_rows(&mut self, monitor: &mut Monitor, member: usize) {
        for row in std::mem::take(&mut self.members[member].disk.replaced_rows) {
            if let Process::Up(node) = &self.members[member].process
                && let Some((place, _)) = Place::parse(&row)
                && let Some(copies) = n_of_any(&node.registry(), place.bucket)
            {
                let homes = node.layout().homes(place.partition, copies);
                let homes = homes.filter(|home| node.layout().role(*home) != Some(MemberRole::Gone));
                let others = homes
                    .filter_map(|home| self.number_of(home))
                    .filter(|home| *home != member);
                let found = self.rules.repairs.check_replaced(member, &row, &Vec::from_iter(others));
                monitor.coverage.note(Situation::UnreadableRecordsReplaced);
                monitor.report(self.now_us, Promise::AllHomesRead, found);
            }
        }
    }

    /// Data that rotted and was not repaired.
    #[must_use]
    pub fn rotten(&self) -> Option<String> {
        let spaces = Vec::from_iter(ROTTING.map(|(space, _)| space).into_iter().chain(DERIVED));
        let victim = self.plan.rot_victim();
        let item = damaged_items(&self.members[victim].disk.store, &spaces).next()?;
        Some(format!("n{victim} still cannot read {item}"))
    }
}
