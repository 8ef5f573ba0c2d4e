//! Chooses the safest next step after a failure. The status names it, and `holdfast recover` carries it out.
//! `steps.rs` and `proposal.rs` have the wording.
//!
//! Giving up needs a flag of its own, or a script's `recover --yes` would lose data on the day of a second failure. A
//! proposal's id hashes the layout's stamp, the step and its members, so a second failure voids it.
//!
//! **Invariants**: a step gives up writes only beyond the budget (rules T1, R5) or without a majority, and then says so.
//! No step removes a spare, a member that is up, or one in maintenance whose disk has not been swapped.
//!
//! **Weak**: nobody can tell a lost machine from one that is switched off, so the operator must know.

use std::collections::BTreeSet;

use holdfast_client::types::advice::{Advice, StepKind};
use holdfast_client::types::layout::{ChangeRequest, MemberReplacement};
use holdfast_core::layout::MemberRole;
use holdfast_core::registry::N_DEFAULT;
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::state::MemberState;
use holdfast_objects::server::MemberStatus;

use super::outage::Outage;
use super::proposal::{Effect, RecoveryPlan, RecoveryStep, ids};
use super::report::RegisterReport;
use super::steps::{Awaited, ERASE_NOTHING, Hardware, Names, Purpose, Revival, SPACE_IS_LOW, Step, WITNESS_ALONE};
use super::{ClusterHealth, FindingKind, IdleDiskHealth};
use crate::host_disks::{IdleCause, advice_on_several};
use crate::layout_change::member_names;

/// Members need some seconds after a start or a death to agree that exactly half of the disks are left (rule T5).
/// Until then the status must not advise giving up.
const HALF_KNOWN_WITHIN_MS: u64 = 15_000;

/// The plain `holdfast recover`.
pub(super) const RECOVER: Step = Step::Recover(Purpose::Unsaid);

/// What the operator should do, and the step that the cluster can take now, if any.
pub(super) struct NextStep {
    pub(super) advice: Advice,
    /// What `holdfast recover` says in place of `advice`, while the recovery step waits for hardware.
    pub(super) advice_in_recovery: Option<Advice>,
    pub(super) plan: Option<RecoveryPlan>,
    /// Whether the proposed recovery should run now. If not, it is meant for an operator who has no new hardware.
    pub(super) is_ready: bool,
}

impl NextStep {
    pub(super) const fn manual(advice: Advice) -> Self {
        Self {
            advice,
            advice_in_recovery: None,
            plan: None,
            is_ready: false,
        }
    }

    pub(super) const fn proposed(advice: Advice, plan: RecoveryPlan) -> Self {
        Self {
            advice,
            advice_in_recovery: None,
            is_ready: !plan.empties_registry,
            plan: Some(plan),
        }
    }
}

impl Outage<'_> {
    pub(super) fn next_step(&self) -> NextStep {
        // A plan needs confirmed deaths, because a member that only this node cannot reach may be about to connect.
        let is_confirmed = |dead: &&MemberStatus| {
            !matches!(dead.state, MemberState::Up | MemberState::Suspect)
                || self.health.is_swapped(dead)
                || self.has_empty_disk(dead)
        };
        let is_reached = |dead: &&MemberStatus| self.health.is_reached(dead) && !self.health.is_swapped(dead);
        let mut step = self.step_for_dead();
        if self.dead.iter().any(is_reached) || (step.plan.is_some() && !self.dead.iter().all(is_confirmed)) {
            return self.await_confirmation();
        }
        if self.may_be_own_isolation() {
            for advice in step.advice_in_recovery.iter_mut().chain([&mut step.advice]) {
                advice.ways.splice(0..0, Advice::first([Step::CheckOwnLine]).ways);
            }
        }
        step
    }

    fn await_confirmation(&self) -> NextStep {
        NextStep::manual(
            self.revival()
                .otherwise([Step::Wait(Awaited::ConfirmedFailure), RECOVER]),
        )
    }

    fn await_hardware(&self, unpaired: &[&MemberStatus]) -> NextStep {
        let awaited = (self.hardware_for(unpaired)).map(|hardware| Step::AwaitSupply(hardware, names(unpaired)));
        NextStep {
            advice_in_recovery: Some(self.revival().otherwise(awaited)),
            ..NextStep::manual(self.supply_and_recover(unpaired))
        }
    }

    fn supply_and_recover(&self, unpaired: &[&MemberStatus]) -> Advice {
        self.revival().otherwise(self.supply(unpaired).chain([RECOVER]))
    }

    fn step_for_dead(&self) -> NextStep {
        let health = self.health;
        let is_planned = |other: &&MemberStatus| self.dead.iter().all(|dead| dead.id != other.id);
        let planned = Vec::from_iter(health.absent_members().filter(is_planned));
        if !planned.is_empty() {
            let revival = Revival::EndMaintenance(health.names_of(&planned));
            return NextStep::manual(Advice::first([Step::BringBack(revival, names(&planned)), RECOVER]));
        }
        if let Some(step) = self.admission() {
            return step;
        }
        if let Some(step) = self.rest_of_take_over() {
            return NextStep::manual(Advice::first([step]));
        }
        if let Some(plan) = health.end_of_refills() {
            let advice = if plan.empties_registry {
                health.without_registry(self.revival())
            } else {
                self.last_resort(&[])
            };
            return NextStep::proposed(advice, plan);
        }
        let (has_majority, gives_up) = (health.has_majority(), self.may_lose_writes());
        if (gives_up || !has_majority) && health.members_up().any(|member| health.is_refilling(member)) {
            return NextStep::manual(self.during_refills());
        }
        if !has_majority {
            // A forced removal rebuilds no damaged Paxos state, whose only intact copy may be on the dead disks (rule
            // T4).
            let has_damaged_votes = health.reporting().any(|(_, report)| report.registers.is_some());
            return self.without_majority(gives_up || has_damaged_votes);
        }
        if self
            .dead
            .iter()
            .any(|dead| self.has_empty_disk(dead) && !health.is_swapped(dead))
        {
            return NextStep::manual(Advice::first([Step::Wait(Awaited::NewDisks), RECOVER]));
        }
        self.with_majority(gives_up)
    }

    /// Advises on refills that must end before the dead members can be given up.
    fn during_refills(&self) -> Advice {
        let (health, waiting) = (self.health, self.revival().otherwise([Step::Wait(Awaited::Refill)]));
        if health.is_majority(&health.ids_up(|_| true)) {
            return health.past_damaged_blocks(waiting);
        }
        // No refill ends or gets stuck before a majority has confirmed its disk (rule S1), which may never happen.
        let advice = if health.lacks_registry() {
            health.rescue_of_registry(self.revival())
        } else if let Some(swap) = self.swap_of_emptied_disks() {
            waiting.otherwise([swap])
        } else {
            waiting.otherwise(health.end_of_unconfirmed_refills())
        };
        advice.caution(ERASE_NOTHING)
    }

    /// The step for emptied disks that may not give up, because no confirmed member supplies a registry (rule U4). They
    /// have no old rows, so once they are swapped they can be removed together with the dead ones.
    fn swap_of_emptied_disks(&self) -> Option<Step> {
        let health = self.health;
        let mut refilling = Vec::from_iter(health.members_up().filter(|member| health.is_refilling(member)));
        if !health.has_disks() || refilling.iter().any(|member| health.is_rolled_back(member)) {
            return None;
        }
        refilling.retain(|member| (health.reports.get(&member.id)).is_some_and(|own| own.lacks_registry == Some(true)));
        let disks = Hardware::Disks {
            count: refilling.len(),
            places: Some(self.places(&refilling)),
        };
        (!refilling.is_empty()).then(|| Step::Supply(disks, names(&refilling)))
    }

    /// Whether removing the dead members may lose writes. It checks both rule G4, which counts only the homes of each
    /// partition, and the failure budget, which also counts stand-ins.
    fn may_lose_writes(&self) -> bool {
        let (health, layout) = (self.health, self.health.layout);
        let holds_data = self.dead.iter().any(|dead| !layout.is_spare_or_drained_spare(dead.id));
        health.must_give_up(self.dead.iter().copied()) || (holds_data && health.protection().is_exceeded)
    }

    /// Advises on an unfinished take-over. The lost half is replaced once each of its disks has a large enough spare.
    fn rest_of_take_over(&self) -> Option<Step> {
        let (health, lost) = (self.health, self.health.layout.taken_over_from());
        let is_further_loss = |dead: &&MemberStatus| health.layout.is_serving(dead.id) && !lost.contains(&dead.id);
        if lost.is_empty() || self.dead.iter().any(is_further_loss) {
            return None;
        }
        let blocked = health.raised(FindingKind::NodeDown).into_iter().next();
        Some(blocked.map_or(Step::Wait(Awaited::TakeOver), |(_, condition)| {
            Step::RemoveObstacle(condition.detail.clone())
        }))
    }

    fn with_majority(&self, gives_up: bool) -> NextStep {
        let (health, pairs) = (self.health, self.successors());
        let mut unpaired = self.dead.clone();
        unpaired.retain(|dead| health.layout.is_serving(dead.id) && pairs.iter().all(|(old, _)| *old != dead.id));
        let is_short = !unpaired.is_empty() && self.leaves_too_few(&pairs);
        // Beside a witness, a removal without a successor would put more copies on the server that is left.
        let is_space_low = health.layout.witness().is_none()
            && (health.members_up()).any(|member| health.is_low(member) || health.is_full(member));
        let replacement = |(old, new): &(NodeId, NodeId)| MemberReplacement {
            old: old.to_string(),
            new: new.to_string(),
        };
        let change = ChangeRequest {
            remove: ids(&self.dead),
            replace: pairs.iter().map(replacement).collect(),
            give_up: gives_up && health.must_give_up(self.dead.iter().copied()),
            // Full disks must not prevent this removal: some deleted objects keep their space while a member is down.
            ignore_space: is_short && pairs.is_empty() && self.is_of_single_disks(),
            ..ChangeRequest::default()
        };
        let step = match pairs.as_slice() {
            _ if gives_up => RecoveryStep::GiveUp,
            [] => RecoveryStep::Remove,
            _ => RecoveryStep::Replace,
        };
        let has_room = !health.members_up().any(|member| health.is_full(member));
        let needs_no_hardware = !gives_up && !is_short && has_room && self.is_of_single_disks();
        let advice = if gives_up && self.leaves_witness_alone(&pairs) {
            return NextStep::manual(self.last_resort(&unpaired));
        } else if gives_up {
            self.last_resort(&unpaired)
        } else if self.dead.iter().all(|dead| health.is_swapped(dead)) {
            let is_automatic = self.dead.iter().all(|dead| health.is_replaced_unasked(dead));
            Advice::first(is_automatic.then_some(Step::Wait(Awaited::AutomaticRebuild))).otherwise([RECOVER])
        } else if is_short && is_space_low {
            self.supply_and_recover(&unpaired).caution(SPACE_IS_LOW)
        } else if is_short {
            return self.await_hardware(&unpaired);
        } else if needs_no_hardware && !unpaired.is_empty() {
            self.revival().otherwise([Step::Recover(Purpose::RebuildOnOthers)])
        } else {
            self.supply_and_recover(&unpaired)
        };
        let mut plan = health.plan(step, Effect::Replace(&pairs), &self.dead, Some(change));
        plan.risks.extend(self.promotion_risk(&pairs));
        NextStep {
            advice,
            advice_in_recovery: None,
            plan: Some(plan),
            is_ready: unpaired.is_empty() || needs_no_hardware,
        }
    }

    /// Whether copies or fragments would lack a home, or too few hosts would be left to survive the loss of one.
    fn leaves_too_few(&self, pairs: &[(NodeId, NodeId)]) -> bool {
        self.serving_after(pairs).len() < self.health.most_homes().into() || self.leaves_too_few_hosts(pairs)
    }

    fn leaves_too_few_hosts(&self, pairs: &[(NodeId, NodeId)]) -> bool {
        let before = self.health.layout.serving().map(|member| member.id);
        self.health.host_count(self.serving_after(pairs)) < self.health.host_count(before).min(N_DEFAULT.into())
    }

    /// The members that serve once the dead ones are removed, and the spares of `pairs` have taken their places.
    fn serving_after(&self, pairs: &[(NodeId, NodeId)]) -> Vec<NodeId> {
        let before = self.health.layout.serving().map(|member| member.id);
        let staying = before.filter(|id| self.dead.iter().all(|dead| dead.id != *id));
        staying.chain(pairs.iter().map(|(_, new)| *new)).collect()
    }

    /// Chooses the next step without a majority. No new member can join then, so the dead ones are removed first.
    fn without_majority(&self, gives_up: bool) -> NextStep {
        if self.leaves_witness_alone(&[]) {
            let advice = (self.revival_or_copies()).otherwise([Step::RestoreCluster]);
            return NextStep::manual(advice.caution(WITNESS_ALONE).caution(ERASE_NOTHING));
        }
        let health = self.health;
        let mut unswapped = self.dead.clone();
        unswapped.retain(|dead| health.layout.is_serving(dead.id) && !self.has_empty_disk(dead));
        let is_half = health.view.half.is_some();
        let is_recent = |member: &MemberStatus| health.now_ms.saturating_sub(member.since_ms) < HALF_KNOWN_WITHIN_MS;
        // A member may still be starting: workers come up one by one, and the launcher has found no fault with it.
        let is_starting = |dead: &&MemberStatus| dead.state == MemberState::Unheard && self.idle_disk(dead).is_none();
        let may_change = (!is_half && !gives_up) || (gives_up && self.dead.iter().any(is_starting));
        if health.is_one_machine() && may_change && health.view.members.iter().any(is_recent) {
            return self.await_confirmation();
        }
        // Waits for an empty disk at each dead one's path, the only proof that the old one is out, not just unmounted.
        if health.is_one_machine() && !unswapped.is_empty() {
            return if is_half && !gives_up {
                self.await_hardware(&unswapped)
            } else {
                NextStep::manual(self.last_resort(&unswapped))
            };
        }
        let change = ChangeRequest {
            remove: if is_half { Vec::new() } else { ids(&self.dead) },
            force: true,
            give_up: gives_up,
            ignore_space: true,
            ..ChangeRequest::default()
        };
        let effect = if is_half {
            Effect::TakeOver
        } else {
            Effect::RemoveByForce
        };
        let (step, advice) = if is_half && !gives_up {
            (RecoveryStep::TakeOver, Advice::first([RECOVER]))
        } else {
            (RecoveryStep::GiveUp, self.last_resort(&[]))
        };
        NextStep::proposed(advice, health.plan(step, effect, &self.dead, Some(change)))
    }

    /// Pairs dead members with spares. A new disk at a dead one's path comes first.
    fn successors(&self) -> Vec<(NodeId, NodeId)> {
        let health = self.health;
        let mut pairs = Vec::from_iter(health.swaps().iter().map(|(old, new)| (old.id, new.id)));
        let is_free = |id: &NodeId| pairs.iter().all(|(old, new)| old != id && new != id);
        let old = Vec::from_iter(self.dead.iter().map(|dead| dead.id).filter(is_free));
        let spares = Vec::from_iter(health.usable_spares().map(|spare| spare.id).filter(is_free));
        pairs.extend(health.layout.pair_with_spares(&old, &spares));
        // A spare on a host that serves already cannot make up for a lost host: that host would hold both copies.
        if self.leaves_too_few_hosts(&pairs) {
            let serving_hosts = Vec::from_iter(self.serving_after(&[]).into_iter().map(|id| health.host(id)));
            let is_host_left = |id: NodeId| serving_hosts.contains(&health.host(id));
            pairs.retain(|&(old, new)| is_host_left(old) || !is_host_left(new));
        }
        pairs
    }

    /// Whether every dead member is a disk of a host that still runs.
    fn is_of_single_disks(&self) -> bool {
        let health = self.health;
        let host_runs = |dead: &&MemberStatus| health.members_up().any(|up| health.host(up.id) == health.host(dead.id));
        health.has_disks() && self.dead.iter().all(host_runs)
    }

    /// Advises bringing the dead members back. This always comes first, because it cannot lose data.
    fn revival(&self) -> Advice {
        let are_all_killed =
            (self.dead.iter()).all(|dead| self.idle_disk(dead).is_some_and(|idle| idle.disk.was_killed));
        let mendable = |dead: &&MemberStatus| {
            let idle = self.idle_disk(dead)?;
            (are_all_killed || matches!(idle.disk.cause, IdleCause::Full | IdleCause::Refused)).then_some(idle)
        };
        let remedy = |idle: &IdleDiskHealth| self.health.remedy(idle, &idle.disk.path, false);
        let mut advice = advice_on_several(self.dead.iter().filter_map(mendable).map(remedy));
        let others = Vec::from_iter(self.dead.iter().copied().filter(|dead| mendable(dead).is_none()));
        // The other members come first, because the remedy for a refused disk may be to do without its data.
        if !others.is_empty() {
            advice.ways.splice(0..0, self.return_of(&others).ways);
        }
        advice
    }

    /// Advises bringing back members whose launcher knows no remedy.
    fn return_of(&self, members: &[&MemberStatus]) -> Advice {
        let idle = Vec::from_iter(members.iter().filter_map(|dead| self.idle_disk(dead)));
        let has_failed = |dead: &&MemberStatus| {
            (self.idle_disk(dead)).is_some_and(|idle| matches!(idle.disk.cause, IdleCause::Failed | IdleCause::Retired))
        };
        let failed = names(&Vec::from_iter(members.iter().copied().filter(has_failed)));
        let is_waiting = |idle: &&IdleDiskHealth| idle.disk.cause == IdleCause::Hung && !idle.has_launcher;
        let has_device = members.iter().any(|dead| self.health.has_metadata_device(dead));
        let dead = names(members);
        Advice::first([match self.is_of_single_disks() {
            _ if members.iter().all(|dead| self.health.returning_as(dead).is_some()) => Step::MountData(dead),
            false if has_device => Step::BringBack(Revival::CheckMetadataDevice, dead),
            false if idle.is_empty() => Step::BringBack(Revival::StartHoldfast, dead),
            _ if idle.len() == dead.len() && idle.iter().all(is_waiting) => Step::CheckHungDisks(dead),
            // The advice to copy comes before fsck, which may drop the files that it cannot repair (rule R6).
            _ if !failed.is_empty() => {
                return Advice::first([Step::CopyFailedDisks(failed.clone())]).otherwise([Step::Fsck(failed)]);
            }
            false => Step::BringBack(Revival::CheckDisk, dead),
            true => Step::BringBack(Revival::Disks, dead),
        }])
    }

    /// Advises bringing the dead members back, or else copies of their disks.
    fn revival_or_copies(&self) -> Advice {
        let revival = self.revival();
        let lacks_copies = revival.steps().all(|step| step.kind != StepKind::CopyDisks);
        revival.otherwise(lacks_copies.then(|| Step::CopyDisks(names(&self.dead))))
    }

    /// The hardware that successors of the `unpaired` members need. `None` without any such member.
    fn hardware_for(&self, unpaired: &[&MemberStatus]) -> Option<Hardware> {
        let health = self.health;
        Some(match unpaired {
            [] => return None,
            _ if self.is_of_single_disks() => Hardware::Disks {
                count: unpaired.len(),
                places: (unpaired.len() < self.dead.len()).then(|| self.places(unpaired)),
            },
            [only] if health.is_the_witness(only) => Hardware::Witness,
            _ if health.has_disks() => Hardware::Machines {
                count: health.host_count(unpaired.iter().map(|dead| dead.id)),
            },
            _ => Hardware::Machines { count: unpaired.len() },
        })
    }

    fn supply(&self, unpaired: &[&MemberStatus]) -> impl Iterator<Item = Step> {
        let step = (self.hardware_for(unpaired)).map(|hardware| Step::Supply(hardware, names(unpaired)));
        step.into_iter()
    }

    /// Advises on the last resorts when writes may be lost, in order from harmless to final (rule R6).
    fn last_resort(&self, unpaired: &[&MemberStatus]) -> Advice {
        let giving_up = [Step::BackUp].into_iter().chain(self.supply(unpaired));
        self.revival_or_copies()
            .otherwise([Step::SalvageOldDisk])
            .otherwise(giving_up.chain([Step::GiveUp]))
            .caution(ERASE_NOTHING)
    }
}

impl ClusterHealth<'_> {
    /// The next recovery step while no member is dead.
    pub(super) fn step_without_outage(&self) -> Option<NextStep> {
        if self.absent_members().next().is_some() {
            return None;
        }
        if let Some(plan) = self.end_of_refills() {
            let advice = if plan.empties_registry {
                self.without_registry(Advice::default())
            } else {
                let stuck = names(&self.stuck_refills().unwrap_or_default());
                Advice::first([Step::PutNewerDataBack(stuck)]).otherwise([Step::BackUp, Step::GiveUp])
            };
            return Some(NextStep::proposed(advice, plan));
        }
        if let Some(plan) = self.end_of_stalled_removal() {
            let salvage = self.is_filling_held_up_by_damage().then_some(Step::SalvageOldDisk);
            let advice = Advice::first(salvage).otherwise([Step::BackUp, Step::GiveUp]);
            return Some(NextStep::proposed(advice.caution(ERASE_NOTHING), plan));
        }
        let is_too_wide = |code: Code| self.layout.full_members().count() < code.width().into();
        let is_short = self.too_few_nodes().is_some() || self.layout.needed_codes().into_iter().any(is_too_wide);
        let is_full = |member: &MemberStatus| {
            self.is_full(member) && !self.is_only_metadata_full(member) && !self.is_the_witness(member)
        };
        let (spares, effect) = if is_short {
            (self.spares_that_fit(), Effect::RebuildCopies)
        } else {
            (Vec::from_iter(self.spares_with_room()), Effect::RelieveFullDisks)
        };
        let is_needed =
            is_short || (self.members_up()).any(|member| self.layout.is_serving(member.id) && is_full(member));
        // Proposes no new members while a layout change is stalled: the same damage would stall that change, too.
        let may_change = !self.layout.is_changing() && self.stalled_change().is_none();
        (is_needed && !spares.is_empty() && may_change).then(|| {
            let change = ChangeRequest {
                add: ids(&spares),
                ..ChangeRequest::default()
            };
            let plan = self.plan(RecoveryStep::Add, effect, &spares, Some(change));
            NextStep::proposed(Advice::first([self.adding_step(&spares)]), plan)
        })
    }

    /// Proposes to give up removed members if the rebuild is stuck on damaged records or Paxos state that only they could
    /// repair (rules L5, U2).
    fn end_of_stalled_removal(&self) -> Option<RecoveryPlan> {
        let needs_votes =
            (self.reporting()).any(|(_, report)| report.registers == Some(RegisterReport::NeedsRemovedHomes));
        let is_gone = |member: &&MemberStatus| self.layout.role(member.id) == Some(MemberRole::Gone);
        let gone = Vec::from_iter(self.view.members.iter().filter(is_gone));
        let is_stalled = needs_votes || self.is_filling_held_up_by_damage();
        (is_stalled && !gone.is_empty() && !self.layout.gives_up()).then(|| {
            let change = ChangeRequest {
                remove: ids(&gone),
                give_up: true,
                ignore_space: true,
                ..ChangeRequest::default()
            };
            let effect = if needs_votes {
                Effect::GiveUpVotes
            } else {
                Effect::GiveUpRecords
            };
            self.plan(RecoveryStep::GiveUp, effect, &gone, Some(change))
        })
    }

    fn end_of_refills(&self) -> Option<RecoveryPlan> {
        let stuck = self.stuck_refills()?;
        // Absent members are part of the plan's id: one that goes down after the proposal may have the missing writes.
        let involved = Vec::from_iter(stuck.iter().copied().chain(self.absent_members()));
        Some(self.plan(RecoveryStep::EndRefill, Effect::EndRefills(&stuck), &involved, None))
    }

    /// The members that are down, and that nobody has removed. Spares are left out, because one that is still joining
    /// looks down.
    pub(super) fn absent_members(&self) -> impl Iterator<Item = &MemberStatus> {
        let stays = |member: &MemberStatus| {
            matches!(
                self.layout.role(member.id),
                Some(MemberRole::Serving | MemberRole::Leaving)
            )
        };
        self.view
            .members
            .iter()
            .filter(move |member| !member.up && stays(member))
    }

    pub(super) fn has_majority(&self) -> bool {
        self.is_majority(&self.ids_up(|member| !self.is_refilling(member)))
    }

    fn is_majority(&self, members: &BTreeSet<NodeId>) -> bool {
        self.layout.has_voter_majority(|voter| members.contains(voter))
    }

    pub(super) fn names_of(&self, members: &[&MemberStatus]) -> String {
        member_names(self.layout, members.iter().map(|member| member.id))
    }
}

pub(super) fn names(members: &[&MemberStatus]) -> Names {
    members.iter().map(|member| member.name.clone()).collect()
}
