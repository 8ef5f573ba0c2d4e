//! Two disks of a repaired cluster die together, and the operator follows `docs/operate/failure.md`.
//!
//! All writes have reached all their homes by then, so giving up must lose nothing, and no checker makes an exception.

use holdfast_core::layout::LayoutEdit::{Add, Remove, Replace};
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::quorum::majority;

use super::operator::join;
use super::{Event, RecordingDisk, World};
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::truth::chunks::losses_when_complete;

/// The operator polls the status this often, and retries a refused command.
const POLL_US: u64 = 2_000_000;

impl World {
    /// Whether every chunk has enough parity for two lost disks. The plan gives all rows three copies.
    pub(super) fn must_survive_two_disks(&self, monitor: &Monitor) -> bool {
        let mut kept = monitor.chunks.by_id.values().filter(|chunk| chunk.is_kept());
        kept.all(|chunk| losses_when_complete(chunk, &self.layout) >= 2 + usize::from(chunk.wrong_parity.is_some()))
    }

    pub(super) fn kill_two_disks(&mut self, monitor: &mut Monitor, disks: [usize; 2]) {
        for (dead, new) in disks.into_iter().zip(self.plan.successors().end..) {
            self.kill(monitor, dead, false, 0);
            self.note_lost_pieces(monitor, dead);
            monitor.truth.copies[dead].replaced(None);
            let of = &mut self.members[dead];
            (of.disk, of.has_left, of.retired_us) = (RecordingDisk::default(), true, Some(self.now_us));
            if let Some(host) = self.plan.hosts.get(dead).copied() {
                self.plan.hosts[new] = host;
            }
        }
        self.dead_disks = Some(disks.map(|dead| self.ids[dead]));
        self.queue.push(self.now_us + POLL_US, Event::Operate);
    }

    /// Takes the next step: `replace --give-up` once the new disks have joined, or first `remove --force` if no
    /// majority is left.
    pub(super) fn replace_dead_disks(&mut self, monitor: &mut Monitor, dead: [NodeId; 2]) {
        let (layout, new) = (&self.layout, &self.ids[self.plan.successors().end..]);
        let (are_removed, voters) = (!layout.is_serving(dead[0]), layout.voters().count());
        let (kind, edits) = if !are_removed && voters - dead.len() < majority(voters) {
            (Situation::LayoutsForced, dead.map(Remove).into())
        } else if let Some(outside) = new.iter().find(|id| layout.role(**id).is_none()) {
            join(self.plan.member(outside.0))
        } else if !are_removed {
            let edits = dead
                .into_iter()
                .zip(new)
                .flat_map(|(old, &new)| [Remove(old), Replace { old, new }]);
            (Situation::DeadDisksGivenUp, edits.collect())
        } else if let Some(spare) = new.iter().find(|id| !layout.is_serving(**id)) {
            (Situation::Adds, vec![Add(*spare)])
        } else {
            self.dead_disks = None;
            return;
        };
        self.queue.push(self.now_us + POLL_US, Event::Operate);
        // A layout must be forced only once, so the operator always asks the same member.
        let survivor = self
            .entrances()
            .into_iter()
            .find(|member| layout.is_serving(self.ids[*member]));
        self.ask_for_change(monitor, survivor.expect("three members were serving"), kind, edits);
    }
}
