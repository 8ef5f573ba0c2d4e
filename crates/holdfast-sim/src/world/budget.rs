//! Reads the failure budget from a node, and tries every loss that it allows against the disks (rule T1). Nothing is
//! destroyed here, so this happens many times in a run. `losses.rs` carries out one of these losses.

use std::collections::BTreeMap;

use holdfast_core::layout::{Budget, MemberRole};
use holdfast_core::node::Node;
use holdfast_core::types::damage::REFILLING_KEY;
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::storage::{Space, Storage};

use super::World;
use crate::checkers::budget::owed_when_repaired;
use crate::checkers::chunks::pieces;
use crate::checkers::records::hosts;
use crate::coverage::Situation;
use crate::exemptions::Exemption;
use crate::factors::Feature;
use crate::machine_set::MachineSet;
use crate::monitor::Monitor;
use crate::promise::Promise;

impl World {
    /// The budget of a node that can know it: it has the newest layout and all buckets, and gossip has had the time to
    /// tell it of every member that has returned with another disk, or without some pieces.
    pub(super) fn informed_budget(&self, reader: usize) -> Option<Budget> {
        let of = &self.members[reader];
        let node = of.running(self.now_us)?;
        let is_known = |other: usize| {
            let peer = &self.members[other];
            !peer.is_disk_lost && !peer.has_lost_pieces && !peer.has_left
                || of.connected_to[other].is_none()
                || self.has_long_reached(reader, other, self.now_us)
        };
        let registry = node.registry();
        let has_buckets_of = |other: &Node| {
            (other.registry().buckets()).all(|bucket| registry.bucket_by_id(bucket.settings.id).is_some())
        };
        let is_informed = node.layout().stamp() == self.layout.stamp()
            && node.trust() == Trust::Sound
            && self.present().into_iter().all(is_known)
            && self
                .members
                .iter()
                .filter_map(|other| other.running(self.now_us))
                .all(has_buckets_of);
        is_informed.then(|| node.budget())
    }

    /// The members that no layout has removed.
    pub(super) fn unremoved(&self) -> MachineSet {
        let present = self.present().into_iter();
        (present.filter(|member| self.layout.role(self.ids[*member]) != Some(MemberRole::Gone))).collect()
    }

    /// Every loss of so many disks, and every loss of so many hosts.
    pub(super) fn losses_of(&self, disks: usize, hosts: usize) -> [Vec<MachineSet>; 2] {
        let mut by_host: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for member in self.unremoved().iter() {
            let host = self.layout.member(self.ids[member]).map(|member| &member.host);
            by_host.entry(host).or_default().push(member);
        }
        let by_host = Vec::from_iter(by_host.into_values().map(MachineSet::from_iter));
        [self.unremoved().subsets(disks), MachineSet::unions_of(&by_host, hosts)]
    }

    /// The members of each zone that a budget promises. It knows of hints by gossip, which needs some time without faults.
    pub(super) fn promised_zones(&self, reader: usize, budget: Budget) -> Vec<MachineSet> {
        let present = self.present();
        let is_whole =
            |from: &usize| (present.iter()).all(|to| from == to || self.has_long_reached(*from, *to, self.now_us));
        let mut by_zone: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for member in self.unremoved().iter() {
            let zone = self.layout.member(self.ids[member]).map(|member| &member.zone);
            by_zone.entry(zone).or_default().push(member);
        }
        let is_promised = budget.zones > 0 && present.contains(&reader) && present.iter().all(is_whole);
        by_zone
            .into_values()
            .filter(|_| is_promised)
            .map(MachineSet::from_iter)
            .collect()
    }

    /// The one promise of two servers and a witness is their budget, so it is judged in every such run.
    fn judges_budget(&self) -> bool {
        (self.plan.uses(Feature::BudgetSpent) || self.plan.witness.is_some()) && self.faults_from_us.is_some()
    }

    /// Checks a random node's budget whenever it differs from the last one, because a budget that has just risen is the
    /// most likely to be wrong.
    pub(super) fn watch_budget(&mut self, monitor: &mut Monitor) {
        if !self.judges_budget() {
            return;
        }
        let present = self.present();
        let reader = *self.loss_rng.pick(&present);
        if let Some(budget) = self.informed_budget(reader)
            && self.last_budget.replace(budget) != Some(budget)
        {
            self.check_budget(monitor, reader);
        }
    }

    /// The budget counts further losses, so the members that the reader has lost contact with are lost as well.
    pub(super) fn check_budget(&self, monitor: &mut Monitor, reader: usize) {
        let Some(budget) = self.judges_budget().then(|| self.informed_budget(reader)).flatten() else {
            return;
        };
        if budget.durable_disks + budget.hosts == 0 {
            return;
        }
        monitor.coverage.note(Situation::BudgetsChecked);
        let unremoved = self.unremoved();
        let is_lost = |member: &usize| {
            let is_away = *member != reader && self.members[reader].connected_to[*member].is_none();
            !unremoved.has(*member) || is_away && self.layout.is_serving(self.ids[*member])
        };
        let lost = MachineSet::from_iter((0..self.members.len()).filter(is_lost));
        let mut further = self.losses_of(budget.durable_disks, budget.hosts).concat();
        further.extend(self.promised_zones(reader, budget));
        let losses = Vec::from_iter(further.into_iter().map(|further| further.union(lost)));
        let found = hosts::check_losses(&monitor.truth, &losses).and_then(|_| {
            let mut covered = losses.clone();
            covered.retain(|loss| !self.takes_rest_of_lost_hint(*loss));
            let found = hosts::check_losses(&monitor.truth, &covered);
            let exemptions = &mut monitor.coverage.exemptions;
            exemptions.grant_if(found.is_none(), Exemption::HintLostWithStandIn);
            found
        });
        let found = found.or_else(|| {
            let mut kept = monitor.chunks.by_id.values().filter(|chunk| chunk.is_kept());
            kept.find_map(|chunk| pieces::check_losses(chunk, &self.pieces_on(chunk, |_| true), &losses))
        });
        let found = found.map(|what| format!("n{reader} says {budget:?} without {lost:?}: {what}"));
        monitor.report(self.now_us, Promise::BudgetHolds, found);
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

    /// In a repaired cluster, every member must state the full budget.
    pub fn check_budget_recovered(&self, monitor: &mut Monitor) {
        for (member, of) in self.members.iter().enumerate() {
            let Some(node) = of.running(self.now_us) else { continue };
            let (registry, budget) = (node.registry(), node.budget());
            let buckets = (registry.buckets()).map(|bucket| {
                let (row, mut settled) = (bucket.settings, self.layout.settled_settings(bucket.settings));
                // No simulated member writes a new N into the row, so a quorum above its majority stays (rule T1).
                let wanted = row.r.max(row.w);
                if wanted > row.n / 2 + 1 && !self.layout.follows_raised_default(row.copies()) {
                    settled.r = settled.r.max(wanted.min(settled.n));
                }
                settled
            });
            let buckets = Vec::from_iter(buckets.chain([self.layout.default_settings()]));
            let (disks, hosts) = owed_when_repaired(&self.layout, &buckets);
            if budget.writable_disks != disks || budget.hosts < hosts || budget.is_exceeded {
                let damage = node.disk_health().damage;
                let what = format!(
                    "the cluster can lose {disks} disks or {hosts} hosts, but n{member} says {budget:?}, and has {damage:?}"
                );
                monitor.violated(self.now_us, Promise::BudgetRecovers, what);
            }
        }
    }
}
