//! Destroys as many disks or hosts as a node's budget allows, or the zone that it promises (rules T1, T2, T5).
//! `recovery.rs` then heals the cluster.
//!
//! The loss strikes just before or soon after the other faults end, so no later fault adds to it.

use holdfast_core::layout::{LayoutStamp, MemberRole};
use holdfast_core::types::amendment::Change;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::ids::{NodeId, Partition, RequestId, VersionId};
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::place::Place;
use holdfast_core::types::record::Record;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::format::record::decode_row;
use holdfast_core::wire::format::rows::decode;
use holdfast_core::wire::layout_message::LayoutVote;
use holdfast_core::wire::request::{PutValue, Request};
use holdfast_store::MemoryStore;

use super::findings::damaged_items;
use super::{Process, World};
use crate::coverage::Situation;
use crate::machine_set::MachineSet;
use crate::monitor::Monitor;
use crate::plan::{FaultKind, Setting};

/// The longest time for which the surviving machines stay off, if they restart.
const RESTART_US_MAX: u64 = 2_000_000;

/// Disks that were destroyed, until the recovery begins.
pub(crate) struct Loss {
    pub(crate) disks: MachineSet,
    /// No majority is left, but half of a single machine.
    pub(crate) leaves_half: bool,
    pub(crate) is_zone: bool,
    /// Whether all had served for long, so that nobody takes one for stopped on purpose (rule K2).
    pub(super) were_running: bool,
    /// Whether requests that begin now must succeed.
    is_service_owed: bool,
}

/// What an amendment or a removal changes. Its round may need a whole read of that (rule V8).
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChangedVersion {
    pub(crate) settings: BucketSettings,
    pub(crate) partition: Partition,
    pub(crate) version: VersionId,
    /// The write whose sibling is changed, if this is the null version.
    null_sibling: Option<RequestId>,
    pub(crate) is_lock: bool,
}

impl ChangedVersion {
    pub(super) fn of(request: &Request, partition_bits: u8) -> Option<Self> {
        let Request::Put(put) = request else { return None };
        let (version, null_sibling, is_lock) = match &put.value {
            PutValue::Amendment(amendment) => (
                amendment.version,
                amendment.version.is_null().then_some(amendment.sibling),
                matches!(amendment.change, Change::Retention(_) | Change::LegalHold(_)),
            ),
            PutValue::Removal { version, .. } if !version.is_null() => (*version, None, false),
            _ => return None,
        };
        Some(Self {
            settings: put.settings,
            partition: Place::of_object(&put.settings, &put.key, partition_bits).partition,
            version,
            null_sibling,
            is_lock,
        })
    }

    pub(crate) fn is_held_by(&self, store: &MemoryStore) -> bool {
        store.rows(Space::Rows).any(|(key, row)| {
            let is_of_bucket = Place::parse(key).is_some_and(|(place, _)| place.bucket == self.settings.id);
            let holds = |record: &Record| match self.null_sibling {
                Some(request) => record.find_request(request).is_some(),
                None => record.shown().is_some(),
            };
            is_of_bucket && decode_row(row).is_ok_and(|(_, record)| record.version() == self.version && holds(&record))
        })
    }
}

impl World {
    /// Reads the budget from a random node, and destroys that much, or a zone of several members. Returns whether it did.
    pub fn spend_budget(&mut self, monitor: &mut Monitor, takes_zone: bool) -> bool {
        let present = self.present();
        let reader = *self.loss_rng.pick(&present);
        let is_current = self.unreported_to(reader) == MachineSet::default() && !self.may_budget_fall(reader);
        let Some(budget) = self.informed_budget(reader).ok().filter(|_| is_current) else {
            return false;
        };
        let [of_disks, of_hosts] = self.losses_of(budget.disks, budget.hosts);
        let wants_server = self.plan.is_set_to(Setting::FoundedWitness);
        let takes_hosts = wants_server || budget.hosts > 0 && self.loss_rng.per_mille(500);
        let mut of_zones = self.promised_zones(reader, budget);
        of_zones.retain(|zone| (2..=self.plan.successors().len()).contains(&zone.iter().count()));
        let mut losses = match (takes_zone, takes_hosts) {
            (true, _) => of_zones,
            (false, true) => of_hosts,
            (false, false) => of_disks,
        };
        losses.retain(|loss| !wants_server || loss.iter().all(|disk| !self.layout.is_witness(self.ids[disk])));
        let damaged = self.secretly_damaged(monitor, reader);
        losses.retain(|loss| *loss != MachineSet::default() && loss.includes(damaged));
        if losses.is_empty() {
            return false;
        }
        let mut disks = *self.loss_rng.pick(&losses);
        // The damaged disk uses up one of the losses even if it keeps running (rule R5).
        if !takes_zone && !takes_hosts && disks != damaged && self.loss_rng.per_mille(500) {
            disks = disks.iter().filter(|disk| !damaged.has(*disk)).collect();
        }
        let mut forged =
            (monitor.chunks.by_id.values()).filter(|chunk| chunk.is_kept() && chunk.wrong_parity.is_some());
        if !forged.all(|chunk| self.survives_without(disks, chunk)) {
            return false;
        }
        let voters = Vec::from_iter(self.layout.voters().filter_map(|voter| self.number_of(voter)));
        let lost_count = voters.iter().filter(|voter| disks.has(**voter)).count();
        let leaves_half = budget.disks > budget.writable_disks && 2 * lost_count == voters.len();
        // A half that has accepted another layout cannot know whether that was chosen, and serves nothing (rule T5).
        if leaves_half && self.voting_until >= Some((self.layout.stamp(), self.now_us)) {
            monitor.coverage.note(Situation::HalvesSparedByVote);
            return false;
        }
        let restarts = self.loss_rng.per_mille(400);
        // For a half that has not learned the outcome, the vote is still unfinished. It does not serve after a restart.
        if leaves_half && restarts && self.takes_newest_layout(disks) {
            monitor.coverage.note(Situation::HalvesSparedByVote);
            return false;
        }
        let line = || format!("FAULT n{reader} says {budget:?}, and {disks:?} are destroyed");
        monitor.trace.line(self.now_us, line);
        let witness = self.layout.old_witness().and_then(|witness| self.number_of(witness));
        let takes_server = !takes_zone && takes_hosts && witness.is_some_and(|witness| !disks.has(witness));
        for (situation, is_met) in [
            (Situation::BudgetsSpent, true),
            (
                Situation::TwoDisksDestroyed,
                !takes_zone && !takes_hosts && lost_count > 1,
            ),
            (Situation::HostsDestroyed, !takes_zone && takes_hosts && lost_count > 1),
            (Situation::ServersDestroyed, takes_server),
            (Situation::ZonesDestroyed, takes_zone),
            (Situation::HalvesDestroyed, leaves_half),
            (Situation::DestroyedWhileJoint, self.layout.is_joint()),
            (Situation::SurvivorsRestarted, restarts),
        ] {
            monitor.coverage.add(situation, is_met.into());
        }
        let is_known_to_run = |disk| (present.iter()).all(|other| self.has_long_reached(*other, disk, self.now_us));
        // Survivors that restart forget all generations, and would believe the delayed goodbye of an earlier run. The real
        // runtime rejects that datagram as a replay, but the simulated network delivers it (rule F5).
        let may_hear_goodbye = restarts && self.plan.has(FaultKind::LateDelivery) || !disks.iter().all(is_known_to_run);
        self.loss = Some(Loss {
            disks,
            leaves_half,
            is_zone: takes_zone,
            were_running: !self.plan.has(FaultKind::CleanRestart) || !may_hear_goodbye,
            is_service_owed: false,
        });
        self.destroy(monitor, disks, restarts);
        true
    }

    /// Whether only these disks have adopted the newest layout, so that no survivor can learn that it was chosen.
    fn takes_newest_layout(&self, disks: MachineSet) -> bool {
        let survivors = self.present().into_iter().filter(|member| !disks.has(*member));
        let mut layouts = survivors.filter_map(|member| self.members[member].layout.as_ref());
        layouts.all(|layout| layout.stamp() < self.layout.stamp())
    }

    /// The members with damage that they do not report, or whose report has not reached the reader yet (rule T1). Its
    /// budget cannot count those, so each is one of the losses that it allows. That includes a refilled disk, which may
    /// have copied a damaged register as damaged (rule C6).
    fn secretly_damaged(&self, monitor: &Monitor, reader: usize) -> MachineSet {
        let has_spread = monitor.coverage.count(Situation::RegistersDamaged) > 0;
        let is_damaged = |disk: &usize| {
            let of = &self.members[*disk];
            let has_damage =
                of.disk.store.has_damaged_table || damaged_items(&of.disk.store, &Space::ALL).next().is_some();
            let heard = self.heard_report(reader, *disk);
            let [is_reported, is_heard] =
                [self.own_report(*disk), heard].map(|said| said.is_some_and(|said| said.is_damaged));
            let is_counted = is_reported && (is_heard || self.lost_to(reader).has(*disk));
            has_damage && !is_counted || has_spread && of.is_disk_lost
        };
        self.unremoved().iter().filter(is_damaged).collect()
    }

    /// Whether a change is on its way that the reader cannot know of, and that may lower the budget.
    fn may_budget_fall(&self, reader: usize) -> bool {
        let (victim, stamp) = (&self.members[self.victim()], self.layout.stamp());
        let has_returned_in_vote = victim.is_up() && victim.removal_based_on == Some(stamp);
        let asked_in = self.asked_changes.values().map(|asked| asked.stamp);
        asked_in.chain(self.undecided_in).any(|asked_in| asked_in == stamp)
            || self.awaits_replacement()
            || has_returned_in_vote && !self.knows_of_removal(reader, victim.id)
    }

    /// Whether the reader's process has proposed to remove a member, or its disk holds a vote for that.
    fn knows_of_removal(&self, reader: usize, removed: NodeId) -> bool {
        let (of, stamp) = (&self.members[reader], self.layout.stamp());
        let row = of.disk.store.get(Space::Meta, b"layout-vote").ok().flatten();
        let vote = row.and_then(|row| decode::<(LayoutStamp, LayoutVote)>("vote on a layout", &row).ok());
        let accepted = vote.and_then(|(based_on, vote)| vote.accepted.filter(|_| based_on == stamp));
        of.proposed_removal == Some((stamp, of.incarnation))
            || accepted.is_some_and(|(_, next)| matches!(next.role(removed), None | Some(MemberRole::Gone)))
    }

    fn destroy(&mut self, monitor: &mut Monitor, disks: MachineSet, restarts_others: bool) {
        for member in self.present() {
            if disks.has(member) {
                self.replace_disk(monitor, member, MemoryStore::default(), None, 0);
                self.members[member].has_left = true;
            } else if restarts_others {
                let restart_after_us = self.loss_rng.below(RESTART_US_MAX);
                self.kill(monitor, member, true, restart_after_us);
            }
        }
    }

    /// Whether the survivors have refilled what earlier faults took. A restarted half stays unconfirmed (rule T5).
    /// A node whose clock was ahead does not restart while a destroyed disk is a member (rule S4), so it must serve as it is.
    #[must_use]
    pub fn are_survivors_ready(&self) -> bool {
        let mut survivors = self.members.iter().filter(|of| of.may_run());
        let are_refilled = survivors.all(|of| matches!(&of.process, Process::Up(node) if node.trust() == Trust::Sound));
        let defers_restarts = |loss: &Loss| self.unremoved().iter().any(|disk| loss.disks.has(disk));
        let is_ready = |loss: &Loss| loss.leaves_half || are_refilled && defers_restarts(loss);
        self.are_all_sound() || self.loss.as_ref().is_some_and(is_ready)
    }

    /// Whether the requests that begin from now on must succeed without the destroyed disks.
    pub const fn demand_service(&mut self, is_owed: bool) {
        if let Some(loss) = &mut self.loss {
            loss.is_service_owed = is_owed;
        }
    }

    #[must_use]
    pub fn is_service_owed(&self) -> bool {
        self.loss.as_ref().is_some_and(|loss| loss.is_service_owed)
    }

    #[must_use]
    pub fn owes_answers(&self) -> bool {
        self.in_flight.values().any(|asked| asked.owed_by.is_some())
    }
}
