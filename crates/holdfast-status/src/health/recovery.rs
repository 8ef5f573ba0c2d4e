//! Chooses the safest next step after a failure. The status names it, and `holdfast recover` carries it out
//! (decision 71).
//!
//! **Invariants**: a step gives up writes only beyond the budget (rules T1, R5) or without a majority, and then says so.
//! No step removes a spare, a member that is up, or one in maintenance whose disk has not been swapped.
//!
//! **Weak**: nobody can tell a lost machine from one that is switched off, so the operator must know.

use holdfast_client::types::layout::{ChangeRequest, MemberReplacement};
use holdfast_core::layout::MemberRole;
use holdfast_core::registry::N_DEFAULT;
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::state::MemberState;
use holdfast_core::types::quorum::majority;
use holdfast_objects::server::MemberStatus;

use super::finding::MOUNT_IT;
use super::outage::Outage;
use super::report::RegisterReport;
use super::single_copies::SINGLE_COPY_RISKS;
use super::witness::WITNESS_ALONE;
use super::{ClusterHealth, FindingKind, IdleDiskHealth};
use crate::host_disks::IdleCause;
use crate::layout_change::{member_names, stamp_text};
use crate::wording::sentence;

/// Members need some seconds after a start or a death to agree that exactly half of the disks are left (rule T5).
/// Until then the status must not advise giving up.
const HALF_KNOWN_WITHIN_MS: u64 = 15_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecoveryStep {
    /// Spares take the places of dead members.
    Replace,
    /// Dead members are removed, and the remaining ones take over their partitions.
    Remove,
    /// Spares are added to make up for removed members, or to relieve full disks.
    Add,
    /// Nodes that have returned with an empty disk join as spares.
    Admit,
    /// The remaining half of a single machine's disks takes over from the lost half (rule T6).
    TakeOver,
    /// Dead members are removed, although they may hold the only copies of some writes.
    GiveUp,
    /// Members that cannot copy all their lost data back stop waiting, and serve with what they have (rule T7).
    EndRefill,
    /// New chunks get one copy while a server is away, because the witness has no room for the second (rule W3).
    AcceptSingleCopies,
}

impl RecoveryStep {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Replace => "replace",
            Self::Remove => "remove",
            Self::Add => "add",
            Self::Admit => "admit",
            Self::TakeOver => "take_over",
            Self::GiveUp => "give_up",
            Self::EndRefill => "end_refill",
            Self::AcceptSingleCopies => "accept_single_copies",
        }
    }

    pub const fn gives_up(self) -> bool {
        matches!(self, Self::GiveUp | Self::EndRefill)
    }
}

#[derive(Debug)]
pub struct RecoveryPlan {
    /// The recovery proposal's id. It is equal on all nodes that propose the same action for the same members and
    /// layout.
    pub id: String,
    pub step: RecoveryStep,
    pub summary: String,
    pub risks: Vec<String>,
    /// The layout change to request, or `None` for [`RecoveryStep::EndRefill`] and [`RecoveryStep::Admit`].
    pub change: Option<ChangeRequest>,
    /// The nodes that [`RecoveryStep::Admit`] lets join.
    pub admitted: Vec<NodeId>,
    /// The names of the members for which `change` accepts single copies.
    pub uncovered: Vec<String>,
}

/// What the operator should do, and the step that the cluster can take now, if any.
pub(super) struct NextStep {
    pub(super) action: String,
    /// What `holdfast recover` says in place of `action`, while the recovery step waits for hardware.
    pub(super) action_in_recovery: Option<String>,
    pub(super) plan: Option<RecoveryPlan>,
    /// Whether the proposed recovery should run now. If not, it is meant for an operator who has no new hardware.
    pub(super) is_ready: bool,
}

impl NextStep {
    pub(super) const fn manual(action: String) -> Self {
        Self {
            action,
            action_in_recovery: None,
            plan: None,
            is_ready: false,
        }
    }

    pub(super) fn proposed(action: impl Into<String>, plan: RecoveryPlan) -> Self {
        Self {
            action: action.into(),
            action_in_recovery: None,
            plan: Some(plan),
            is_ready: true,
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
        let step = self.step_for_dead();
        if step.plan.is_none() || self.dead.iter().all(is_confirmed) {
            step
        } else {
            self.await_confirmation()
        }
    }

    fn await_confirmation(&self) -> NextStep {
        NextStep::manual(format!(
            "{} Otherwise wait a few seconds until the failure is confirmed, and run `holdfast recover`.",
            self.revival()
        ))
    }

    fn await_hardware(&self, unpaired: &[&MemberStatus]) -> NextStep {
        let (revival, supply) = (self.revival(), self.supply(unpaired));
        let awaited = supply.trim_end_matches(", and ");
        NextStep {
            action_in_recovery: Some(format!(
                "{revival} Otherwise there is nothing to do until you {awaited}."
            )),
            ..NextStep::manual(format!("{revival} Otherwise {supply}run `holdfast recover`."))
        }
    }

    fn step_for_dead(&self) -> NextStep {
        let health = self.health;
        let is_planned = |other: &&MemberStatus| self.dead.iter().all(|dead| dead.id != other.id);
        let planned = health.names_of(&Vec::from_iter(health.absent_members().filter(is_planned)));
        if !planned.is_empty() {
            return NextStep::manual(format!(
                "First start {planned}, or end the maintenance there. Then run `holdfast recover`."
            ));
        }
        if let Some(step) = self.admission() {
            return step;
        }
        if let Some(action) = self.rest_of_take_over() {
            return NextStep::manual(action);
        }
        if let Some(plan) = health.end_of_refills() {
            let action = (health.way_without_sound_member()).map_or_else(
                || self.last_resort(""),
                |way| format!("{} Otherwise: {way}", self.revival()),
            );
            return NextStep::proposed(action, plan);
        }
        let (has_majority, gives_up) = (health.has_majority(), self.may_lose_writes());
        if (gives_up || !has_majority) && health.members_up().any(|member| health.is_refilling(member)) {
            return NextStep::manual(format!("{} Otherwise wait until the refill has ended.", self.revival()));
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
            return NextStep::manual("Wait until each new disk has joined, then run `holdfast recover`.".to_owned());
        }
        self.with_majority(gives_up)
    }

    /// Whether removing the dead members may lose writes. It checks both rule G4, which counts only the homes of each
    /// partition, and the failure budget, which also counts stand-ins.
    fn may_lose_writes(&self) -> bool {
        let (health, layout) = (self.health, self.health.layout);
        let holds_data = self.dead.iter().any(|dead| !layout.is_spare_or_drained_spare(dead.id));
        health.must_give_up(self.dead.iter().copied()) || (holds_data && health.protection().is_exceeded)
    }

    /// Advises on an unfinished take-over. The lost half is replaced once each of its disks has a large enough spare.
    fn rest_of_take_over(&self) -> Option<String> {
        let (health, lost) = (self.health, self.health.layout.taken_over_from());
        let is_further_loss = |dead: &&MemberStatus| health.layout.is_serving(dead.id) && !lost.contains(&dead.id);
        if lost.is_empty() || self.dead.iter().any(is_further_loss) {
            return None;
        }
        let blocked = health.raised(FindingKind::NodeDown).into_iter().next();
        Some(blocked.map_or_else(
            || "Keep empty disks mounted there. They join and are filled by themselves.".to_owned(),
            |(_, condition)| {
                format!(
                    "The take-over cannot replace {}. Remove that obstacle, or mount another disk there.",
                    condition.detail
                )
            },
        ))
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
        let (old, new) = (health.names_of(&self.dead), pairs.iter().map(|(_, new)| *new));
        let (step, summary) = match member_names(health.layout, new) {
            none if none.is_empty() => (
                RecoveryStep::Remove,
                format!("Remove {old}, and rebuild on the other {}.", health.members_noun()),
            ),
            new => (RecoveryStep::Replace, format!("Replace {old} by {new}.")),
        };
        let (revival, supply) = (self.revival(), self.supply(&unpaired));
        let step = if gives_up { RecoveryStep::GiveUp } else { step };
        let has_room = !health.members_up().any(|member| health.is_full(member));
        let needs_no_hardware = !gives_up && !is_short && has_room && self.is_of_single_disks();
        let action = if gives_up && self.leaves_witness_alone(&pairs) {
            return NextStep::manual(self.last_resort(&supply));
        } else if gives_up {
            self.last_resort(&supply)
        } else if self.dead.iter().all(|dead| health.is_swapped(dead)) {
            if self.dead.iter().all(|dead| health.is_replaced_unasked(dead)) {
                "The rebuild starts by itself within a minute. Otherwise run `holdfast recover`.".to_owned()
            } else {
                "Run `holdfast recover`.".to_owned()
            }
        } else if is_short && is_space_low {
            format!(
                "{revival} Otherwise {supply}run `holdfast recover`. Space is low, and deletions free none until then: \
                 the command also works without new hardware."
            )
        } else if is_short {
            return self.await_hardware(&unpaired);
        } else if needs_no_hardware && !unpaired.is_empty() {
            format!("{revival} Otherwise run `holdfast recover`, which rebuilds on the other disks.")
        } else {
            format!("{revival} Otherwise {supply}run `holdfast recover`.")
        };
        let mut plan = health.plan(step, summary, &self.dead, Some(change));
        plan.risks.extend(self.promotion_risk(&pairs));
        NextStep {
            action,
            action_in_recovery: None,
            plan: Some(plan),
            is_ready: unpaired.is_empty() || needs_no_hardware,
        }
    }

    /// Whether copies or fragments would lack a home, or too few hosts would be left to survive the loss of one.
    fn leaves_too_few(&self, pairs: &[(NodeId, NodeId)]) -> bool {
        let health = self.health;
        let before = || health.layout.serving().map(|member| member.id);
        let staying = before().filter(|id| self.dead.iter().all(|dead| dead.id != *id));
        let after = Vec::from_iter(staying.chain(pairs.iter().map(|(_, new)| *new)));
        after.len() < health.most_homes().into()
            || health.host_count(after) < health.host_count(before()).min(N_DEFAULT.into())
    }

    /// Chooses the next step without a majority. No new member can join then, so the dead ones are removed first.
    fn without_majority(&self, gives_up: bool) -> NextStep {
        if self.leaves_witness_alone(&[]) {
            return NextStep::manual(format!("{} {WITNESS_ALONE}", self.revival()));
        }
        let (health, names) = (self.health, self.health.names_of(&self.dead));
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
                NextStep::manual(self.last_resort(&self.supply(&unswapped)))
            };
        }
        let change = ChangeRequest {
            remove: if is_half { Vec::new() } else { ids(&self.dead) },
            force: true,
            give_up: gives_up,
            ignore_space: true,
            ..ChangeRequest::default()
        };
        let summary = if is_half {
            format!("Go on without {names}, rebuild on what is mounted there now, and accept writes again.")
        } else {
            format!(
                "Remove {names} without a majority. New {} can join afterwards.",
                health.members_noun()
            )
        };
        let (step, action) = if is_half && !gives_up {
            (RecoveryStep::TakeOver, "Run `holdfast recover`.".to_owned())
        } else {
            (RecoveryStep::GiveUp, self.last_resort(""))
        };
        NextStep::proposed(action, health.plan(step, summary, &self.dead, Some(change)))
    }

    /// Pairs dead members with spares. A new disk at a dead one's path comes first.
    fn successors(&self) -> Vec<(NodeId, NodeId)> {
        let mut pairs = Vec::from_iter(self.health.swaps().iter().map(|(old, new)| (old.id, new.id)));
        let is_free = |id: &NodeId| pairs.iter().all(|(old, new)| old != id && new != id);
        let old = Vec::from_iter(self.dead.iter().map(|dead| dead.id).filter(is_free));
        let spares = Vec::from_iter(self.health.usable_spares().map(|spare| spare.id).filter(is_free));
        pairs.extend(self.health.layout.pair_with_spares(&old, &spares));
        pairs
    }

    /// Whether every dead member is a disk of a host that still runs.
    fn is_of_single_disks(&self) -> bool {
        let health = self.health;
        let host_runs = |dead: &&MemberStatus| health.members_up().any(|up| health.host(up.id) == health.host(dead.id));
        health.has_disks() && self.dead.iter().all(host_runs)
    }

    /// Advises bringing the dead members back. This always comes first, because it cannot lose data.
    fn revival(&self) -> String {
        let idle = Vec::from_iter(self.dead.iter().filter_map(|dead| self.idle_disk(dead)));
        let is_mendable = |idle: &&&IdleDiskHealth| matches!(idle.disk.cause, IdleCause::Full | IdleCause::Refused);
        let are_all_killed = idle.len() == self.dead.len() && idle.iter().all(|idle| idle.disk.was_killed);
        if let Some(idle) = idle.iter().find(|idle| are_all_killed || is_mendable(idle)) {
            return sentence(&self.health.remedy(idle, &idle.disk.path, false));
        }
        // The advice to copy comes before fsck, which may drop the files that it cannot repair (rule R6).
        let has_failed = |idle: &&&IdleDiskHealth| matches!(idle.disk.cause, IdleCause::Failed | IdleCause::Retired);
        let failed_count = idle.iter().filter(has_failed).count();
        let is_waiting = |idle: &&IdleDiskHealth| idle.disk.cause == IdleCause::Hung && !idle.has_launcher;
        let has_device = self.dead.iter().any(|dead| self.health.has_metadata_device(dead));
        match (self.is_of_single_disks(), self.dead.len()) {
            _ if (self.dead.iter()).all(|dead| self.health.returning_as(dead).is_some()) => MOUNT_IT,
            (false, _) if has_device => "Check the machine and its metadata device, and start Holdfast if you can.",
            (false, _) if idle.is_empty() => "Start Holdfast there if you can.",
            _ if idle.len() == self.dead.len() && idle.iter().all(is_waiting) => {
                "Check the disk and the kernel's log. Holdfast runs there, and serves again once the disk answers."
            }
            _ if failed_count == 1 => {
                "Copy what is readable to a new disk (`cp -a`), mount that there, and restart. Else try fsck."
            }
            _ if failed_count > 1 => {
                "Copy what is readable to new disks (`cp -a`), mount those there, and restart. Else try fsck."
            }
            (false, _) => "Check the disk, and start Holdfast there if you can.",
            (true, 1) => "Bring it back if you can.",
            (true, _) => "Bring them back if you can.",
        }
        .to_owned()
    }

    /// Advises how to supply successors for the `unpaired` members, as a clause that ends in "and". Empty without any.
    fn supply(&self, unpaired: &[&MemberStatus]) -> String {
        let (disks, nodes) = match unpaired.len() {
            0 => return String::new(),
            1 if self.health.is_the_witness(unpaired[0]) => ("an empty disk", "a new machine with --witness"),
            1 => ("an empty disk", "a new machine"),
            _ if self.health.host_count(unpaired.iter().map(|dead| dead.id)) == 1 && self.health.has_disks() => {
                ("empty disks", "a new machine")
            }
            _ => ("empty disks", "new machines"),
        };
        if !self.is_of_single_disks() {
            format!("let {nodes} join (`holdfast cluster token`), and ")
        } else if unpaired.len() == self.dead.len() {
            format!("mount {disks} there, and ")
        } else {
            format!("mount {disks} at {}, and ", self.places(unpaired))
        }
    }

    /// Advises on the last resorts when writes may be lost, in order from harmless to final (rule R6).
    fn last_resort(&self, supply: &str) -> String {
        let supply = if supply.is_empty() { "and " } else { supply };
        let revival = self.revival();
        let lead = if revival.contains("`cp -a`") {
            "Or"
        } else {
            "Otherwise copy each disk to a new one, or"
        };
        format!(
            "{revival} {lead} run `holdfast salvage OLD_DISK`. Otherwise make a backup, {supply}run `holdfast recover \
             --give-up`. Erase nothing."
        )
    }
}

impl ClusterHealth<'_> {
    /// The next recovery step while no member is dead.
    pub(super) fn step_without_outage(&self) -> Option<NextStep> {
        if self.absent_members().next().is_some() {
            return None;
        }
        if let Some(plan) = self.end_of_refills() {
            let action = self.way_without_sound_member().unwrap_or(
                "Put the newer data back if they exist. Otherwise make a backup, and run `holdfast recover --give-up`, \
                 or restart once with `--disk-lost=give-up`.",
            );
            return Some(NextStep::proposed(action, plan));
        }
        if let Some(plan) = self.end_of_stalled_removal() {
            let action = "Make a backup, and run `holdfast recover --give-up`. Erase nothing.";
            return Some(NextStep::proposed(action, plan));
        }
        let is_too_wide = |code: Code| self.layout.full_members().count() < code.width().into();
        let is_short = self.too_few_nodes().is_some() || self.layout.needed_codes().into_iter().any(is_too_wide);
        let is_full = |member: &MemberStatus| {
            self.is_full(member) && !self.is_only_metadata_full(member) && !self.is_the_witness(member)
        };
        let (spares, purpose) = if is_short {
            (self.spares_that_fit(), "Rebuild the missing copies on")
        } else {
            (
                Vec::from_iter(self.spares_with_room()),
                "Move data from the full disks to",
            )
        };
        let is_needed =
            is_short || (self.members_up()).any(|member| self.layout.is_serving(member.id) && is_full(member));
        (is_needed && !spares.is_empty() && !self.layout.is_changing()).then(|| {
            let change = ChangeRequest {
                add: ids(&spares),
                ..ChangeRequest::default()
            };
            let summary = format!("{purpose} {}.", self.names_of(&spares));
            let plan = self.plan(RecoveryStep::Add, summary, &spares, Some(change));
            NextStep::proposed(self.adding_action(&spares), plan)
        })
    }

    /// Proposes to give up removed members if the rebuild is stuck on damaged Paxos state that only they could repair
    /// (rule L5).
    fn end_of_stalled_removal(&self) -> Option<RecoveryPlan> {
        let is_stalled =
            (self.reporting()).any(|(_, report)| report.registers == Some(RegisterReport::NeedsRemovedHomes));
        let is_gone = |member: &&MemberStatus| self.layout.role(member.id) == Some(MemberRole::Gone);
        let gone = Vec::from_iter(self.view.members.iter().filter(is_gone));
        (is_stalled && !gone.is_empty() && !self.layout.gives_up()).then(|| {
            let change = ChangeRequest {
                remove: ids(&gone),
                give_up: true,
                ignore_space: true,
                ..ChangeRequest::default()
            };
            let summary = format!("Finish the rebuild without the votes of {}.", self.names_of(&gone));
            self.plan(RecoveryStep::GiveUp, summary, &gone, Some(change))
        })
    }

    fn end_of_refills(&self) -> Option<RecoveryPlan> {
        let stuck = self.stuck_refills()?;
        let summary = format!("Let {} serve with the data that are left.", self.names_of(&stuck));
        // Absent members are part of the plan's id: one that goes down after the proposal may have the missing writes.
        let involved = Vec::from_iter(stuck.into_iter().chain(self.absent_members()));
        Some(self.plan(RecoveryStep::EndRefill, summary, &involved, None))
    }

    pub(super) fn plan(
        &self,
        step: RecoveryStep,
        summary: String,
        involved: &[&MemberStatus],
        mut change: Option<ChangeRequest>,
    ) -> RecoveryPlan {
        let stamp = stamp_text(self.layout.stamp());
        let content = serde_json::json!([self.view.cluster, stamp, step.name(), ids(involved), change]);
        if let Some(change) = &mut change {
            change.based_on = Some(stamp);
        }
        RecoveryPlan {
            id: blake3::hash(content.to_string().as_bytes()).to_hex().to_string(),
            step,
            summary,
            risks: self.risks_of(step),
            change,
            admitted: Vec::new(),
            uncovered: Vec::new(),
        }
    }

    /// The standard warnings for a recovery action. The REST route appends those of the layout change's preview.
    fn risks_of(&self, step: RecoveryStep) -> Vec<String> {
        use RecoveryStep::{GiveUp, Remove, Replace, TakeOver};
        let is_removal = matches!(step, Replace | Remove | TakeOver | GiveUp);
        let damaged = self.damage_beyond_budget().filter(|_| is_removal).map(|names| {
            format!(
                "Other disks have damage, of which the missing ones may hold the last good copy: {names}. `holdfast \
                 repair` lists the objects."
            )
        });
        let risks: &[&str] = match step {
            RecoveryStep::Add => &[],
            RecoveryStep::AcceptSingleCopies => SINGLE_COPY_RISKS,
            RecoveryStep::Admit => &[
                "It has proved the cluster secret, and gets all keys of the cluster. Go on only if you have given that \
                 machine a new disk.",
            ],
            RecoveryStep::Replace | RecoveryStep::Remove | RecoveryStep::TakeOver if damaged.is_some() => {
                &["Keep the old disks: `holdfast salvage OLD_DISK` saves from them what `holdfast repair` finds lost."]
            }
            RecoveryStep::Replace | RecoveryStep::Remove => &[
                "No acknowledged write is lost.",
                "Keep the old disks for `holdfast salvage OLD_DISK` until `holdfast repair` finds nothing lost.",
            ],
            RecoveryStep::TakeOver => &[
                "No acknowledged write is lost, unless the missing disks have run without these, or these come from \
                 a snapshot.",
                "Keep the old disks for `holdfast salvage OLD_DISK` until you know that no object is missing.",
            ],
            RecoveryStep::GiveUp => &[
                "Writes that only the missing disks hold are lost, and nobody can list them all.",
                "Keep the old disks, which may hold the last copies: `holdfast salvage OLD_DISK` can still save those.",
            ],
            RecoveryStep::EndRefill => &[
                "Writes that no running disk has are lost for good, even locked versions.",
                "Where only old records are left, deleted objects may return.",
            ],
        };
        let backup = step.gives_up().then(|| {
            let last = self.backup_text();
            format!("{last} First save what is left: `holdfast backup create ARCHIVE --key-file FILE`.")
        });
        let fixed = risks.iter().map(|risk| (*risk).to_owned());
        damaged.into_iter().chain(fixed).chain(backup).collect()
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
        let able = self.ids_up(|member| !self.is_refilling(member));
        self.layout.voters().filter(|voter| able.contains(voter)).count() >= majority(self.layout.voters().count())
    }

    pub(super) fn names_of(&self, members: &[&MemberStatus]) -> String {
        member_names(self.layout, members.iter().map(|member| member.id))
    }
}

/// The members' ids, sorted so that every node makes the same request.
fn ids(members: &[&MemberStatus]) -> Vec<String> {
    let mut ids = Vec::from_iter(members.iter().map(|member| member.id.to_string()));
    ids.sort_unstable();
    ids
}
