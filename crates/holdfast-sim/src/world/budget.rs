//! The sets of members that a failure budget speaks of (rule T1). `losses.rs` destroys one of them.

use std::collections::BTreeMap;

use holdfast_core::layout::{Budget, MemberRole};
use holdfast_core::types::damage::REFILLING_KEY;
use holdfast_core::types::quorum::ZoneRule;
use holdfast_core::types::storage::{Space, Storage};

use super::World;
use super::reach::RECOVERED_US;
use crate::machine_set::MachineSet;

impl World {
    /// The members that no layout has removed.
    pub(crate) fn unremoved(&self) -> MachineSet {
        let present = self.present().into_iter();
        (present.filter(|member| self.layout.role(self.ids[*member]) != Some(MemberRole::Gone))).collect()
    }

    /// Every loss of so many disks, and every loss of so many hosts.
    pub(crate) fn losses_of(&self, disks: usize, hosts: usize) -> [Vec<MachineSet>; 2] {
        let mut by_host: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for member in self.unremoved().iter() {
            let host = self.layout.member(self.ids[member]).map(|member| &member.host);
            by_host.entry(host).or_default().push(member);
        }
        let by_host = Vec::from_iter(by_host.into_values().map(MachineSet::from_iter));
        [self.unremoved().subsets(disks), MachineSet::unions_of(&by_host, hosts)]
    }

    /// The members of each zone that a budget promises. It knows of hints by gossip, which needs some time without faults.
    /// If all other zones are full, one zone may acknowledge a write alone, before anyone has heard of its hints (rule Z2).
    pub(crate) fn promised_zones(&self, reader: usize, budget: Budget) -> Vec<MachineSet> {
        if budget.zones == 0 {
            return Vec::new();
        }
        let present = self.present();
        let is_whole =
            |from: &usize| (present.iter()).all(|to| from == to || self.has_long_reached(*from, *to, self.now_us));
        let mut by_zone: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for member in self.unremoved().iter() {
            let zone = self.layout.member(self.ids[member]).map(|member| &member.zone);
            by_zone.entry(zone).or_default().push(member);
        }
        let is_promised = present.contains(&reader) && present.iter().all(is_whole);
        let may_write_alone =
            self.layout.settings().zones.rule == ZoneRule::Counted && self.layout.has_stand_ins_within_zones();
        let was_full = |member: &usize| {
            (self.members[*member].full_until_us).is_some_and(|until_us| self.now_us < until_us + RECOVERED_US)
        };
        let writes_alone = |zone: &[usize]| {
            may_write_alone && zone.len() > 1 && present.iter().filter(|member| !zone.contains(member)).all(was_full)
        };
        by_zone
            .into_values()
            .filter(|zone| is_promised && !writes_alone(zone))
            .map(MachineSet::from_iter)
            .collect()
    }

    /// Whether any member counts its disk as damaged (rule R5).
    #[must_use]
    pub fn knows_damage(&self) -> bool {
        let mut nodes = self.members.iter().filter_map(|of| of.running(self.now_us));
        nodes.any(|node| node.disk_health().damage.is_damaged)
    }

    /// Whether any running member still refills its pieces (rule E8).
    #[must_use]
    pub fn has_piece_refill(&self) -> bool {
        let mut running = self.members.iter().filter(|of| of.running(self.now_us).is_some());
        running.any(|of| of.disk.store.get(Space::Meta, REFILLING_KEY) != Ok(None))
    }
}
