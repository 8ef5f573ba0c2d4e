//! *A member whose disk has failed is replaced, if possible by a spare of its host* (rules K2, K3, L2).
//!
//! The checker demands a replacement only once all other faults have ended, and only where counting members,
//! zones and hosts shows that it does no harm. So it is never wrong about correct nodes.

use std::collections::BTreeSet;

use holdfast_core::gossip::MemberView;
use holdfast_core::layout::{Layout, Member, MemberRole};
use holdfast_core::registry::N_DEFAULT;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::state::MemberState;

use crate::checkers::chunks::witness;
use crate::checkers::failures::budget::losses_survived;
use crate::checkers::failures::trust::DiskReport;
use crate::coverage::Situation;
use crate::exemptions::Exemption;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::world::failing_disk::{spares_beside, spares_for};
use crate::world::operator::REPLACE_AFTER_MS;
use crate::world::{Process, SimulatedMachine, World};

/// The highest N to which the simulated operator changes a bucket.
const COPIES_MAX: u8 = 5;

/// The autopilot must know of a spare that all could reach for this long. Its choice may be as old as 15 s.
const SPARE_KNOWN_US: u64 = 35_000_000;

/// Time after the last fault within which a failed disk must be replaced: members find each other, notice
/// the dead one, wait for the autopilot's time, and choose a layout.
const REPLACED_WITHIN_US: u64 = 80_000_000;

/// A failing disk has ended a run of the observed member. The autopilot never replaces a member that it
/// takes for stopped (rule K2). A goodbye of an earlier run may still arrive.
#[must_use]
pub fn check_goodbye(observer: usize, view: &MemberView, failed_run: u64) -> Option<String> {
    let is_of_that_run = view.facts.as_ref().is_some_and(|facts| facts.run == failed_run);
    (view.state == MemberState::Stopped && is_of_that_run).then(|| {
        format!(
            "n{observer} takes {} for stopped on purpose, but its disk has failed",
            view.node
        )
    })
}

/// Whether an autopilot must replace the only dead member of a cluster whose buckets have up to `n` copies.
#[must_use]
pub fn is_replaceable(layout: &Layout, dead: NodeId, n: u8) -> bool {
    let spread = |members: &[&Member]| {
        let sites: [fn(&Member) -> &str; 3] = [|member| &member.name, |member| &member.zone, |member| &member.host];
        sites.map(|site| {
            let different: BTreeSet<&str> = members.iter().map(|member| site(member)).collect();
            different.len().min(n.into())
        })
    };
    let now = spread(&layout.serving().collect::<Vec<_>>());
    let does_no_harm = |spare: Option<&Member>| {
        let then: Vec<&Member> = layout.serving().filter(|other| other.id != dead).chain(spare).collect();
        // Zones go before hosts, so among several zones two copies may share a host although there are enough.
        let [_, zones, _] = spread(&then);
        let hosts: BTreeSet<&str> = then.iter().map(|member| member.host.as_str()).collect();
        let sites: BTreeSet<_> = then.iter().map(|member| (&member.zone, &member.host)).collect();
        let has_zone_for_each_copy = zones == usize::from(n) && sites.len() == hosts.len();
        let can_count_hosts = zones == 1 || has_zone_for_each_copy || hosts.len() == then.len();
        can_count_hosts && spread(&then).iter().zip(now).all(|(then, now)| *then >= now)
    };
    let has_majority_left = layout.serving().count() > 2;
    let is_allowed = !layout.is_joint()
        && !layout.lacks_copies_of_removed()
        && witness::is_covered_despite_single_copies(layout, dead);
    let is_harmless = if layout.has_witness() {
        witness::keeps_shape_without(layout, dead, spares_for(layout, dead))
    } else {
        spares_for(layout, dead).map(Some).chain([None]).any(does_no_harm)
    };
    is_allowed && layout.is_serving(dead) && has_majority_left && is_harmless
}

impl World {
    /// Whether the victim's disk has failed for good, and nothing keeps the autopilot from replacing it.
    /// Codes give the autopilot further reasons to wait, so a run with codes does not rely on it.
    pub(crate) fn awaits_replacement(&self) -> bool {
        let (victim, Some(changes)) = (&self.members[self.victim()], self.plan.changes) else {
            return false;
        };
        let n_known_to = |of: &SimulatedMachine| match &of.process {
            Process::Up(node) => node.registry().buckets().map(|bucket| bucket.settings.n).max(),
            _ => None,
        };
        let n_min = changes.copies_min.map_or(N_DEFAULT, |_| COPIES_MAX);
        let n = self.members.iter().filter_map(n_known_to).fold(n_min, u8::max);
        let is_on = self.layout.settings().replace_after_ms == REPLACE_AFTER_MS;
        is_on
            && self.plan.erasure.is_none()
            && victim.is_dead
            && victim.failed_run.is_some()
            && !self.has_damage_beyond_budget()
            && is_replaceable(&self.layout, victim.id, n)
    }

    /// Whether members know of damage, and those that are damaged or refilling exceed the budget together with the dead
    /// victim (rules T4, R5).
    fn has_damage_beyond_budget(&self) -> bool {
        let members = 0..self.members.len();
        let survived = members
            .clone()
            .filter_map(|member| self.node_of(member))
            .map(losses_survived);
        let unsound = members.filter(|member| self.own_report(*member).is_some_and(DiskReport::is_loss));
        // A W above the majority adds nothing to the budget (rule T1).
        let survived_max = self.layout.serving().count() / 2;
        self.knows_damage() && unsound.count().max(1) >= survived.fold(survived_max, usize::min)
    }

    /// Ends the wait for a replacement that has not come in time, or is not possible after all.
    pub(crate) fn check_replaced(&mut self, monitor: &mut Monitor) {
        let victim = self.victim();
        let Some(healed_us) = self.healed_us.filter(|_| self.members[victim].is_dead) else {
            return;
        };
        if self.plan.erasure.is_some() && self.members[victim].failed_run.is_some() {
            monitor.decline(
                Promise::FailedDiskReplaced,
                "codes give the autopilot further reasons to wait",
            );
        } else if self.members[victim].failed_run.is_some()
            && self.layout.is_serving(self.ids[victim])
            && self.has_damage_beyond_budget()
        {
            monitor.decline(
                Promise::FailedDiskReplaced,
                "the budget does not cover the damaged members as well",
            );
        }
        if !self.awaits_replacement() || self.now_us < healed_us + REPLACED_WITHIN_US {
            return self.revive_if_awaited();
        }
        // The run that failed may have been too short for the others to hear of it after an earlier goodbye.
        let has_heard_goodbye = |of: &SimulatedMachine| {
            let now = of.clock.read(self.now_us);
            matches!(&of.process, Process::Up(node) if node.member_state(now, self.ids[victim]) == MemberState::Stopped)
        };
        let excuse = self
            .members
            .iter()
            .any(has_heard_goodbye)
            .then_some(Exemption::EarlierGoodbyeHeard);
        let what = format!("the disk of n{victim} has failed, and the autopilot does not replace it");
        monitor.report_unless(self.now_us, Promise::FailedDiskReplaced, Some(what), excuse);
        self.victim_returns(monitor);
    }

    /// If the newest layout is the autopilot's, it must have preferred a spare of the dead member's host.
    pub(crate) fn check_successor(&self, monitor: &mut Monitor, before: &Layout) {
        let dead = self.ids[self.victim()];
        let has_autopilot = self.plan.changes.is_some_and(|changes| changes.has_autopilot);
        // A victim that `BudgetSpent` has destroyed may be replaced by the operator.
        if !has_autopilot
            || self.members[self.victim()].has_left
            || !before.is_serving(dead)
            || self.layout.role(dead) != Some(MemberRole::Gone)
        {
            return;
        }
        monitor.coverage.note(Situation::AutopilotRemovals);
        let beside = spares_beside(before, dead);
        if beside.iter().any(|spare| self.layout.is_serving(*spare)) {
            monitor.coverage.note(Situation::ReplacedOnHost);
            return monitor.kept(Promise::FailedDiskReplaced);
        }
        let number_of = |node| self.number_of(node).expect("members are machines");
        let is_known = |spare| {
            before.voters().filter(|voter| *voter != dead).all(|voter| {
                let good_since_us = self.pair(number_of(voter), number_of(spare)).good_since_us;
                let connected_us = self.contacts[number_of(voter)][number_of(spare)].connected_us;
                good_since_us.is_some_and(|since_us| since_us.max(connected_us) + SPARE_KNOWN_US <= self.now_us)
            })
        };
        if beside.is_empty() {
            monitor.kept(Promise::FailedDiskReplaced);
        } else if !beside.into_iter().any(is_known) {
            monitor.decline(
                Promise::FailedDiskReplaced,
                "the autopilot may not know the spare of the host",
            );
        } else {
            let what = format!("the autopilot replaces {dead}, but not by the spare of its host");
            monitor.violated(self.now_us, Promise::FailedDiskReplaced, what);
        }
    }

    fn check_goodbye(&self, observer: usize, node: NodeId) -> Option<String> {
        let failed_run = self.members.iter().find(|of| of.id == node)?.failed_run?;
        let Process::Up(process) = &self.members[observer].process else {
            return None;
        };
        let views = process.members(self.members[observer].clock.read(self.now_us));
        check_goodbye(observer, views.iter().find(|view| view.node == node)?, failed_run)
    }

    /// A member has just begun to see a node as stopped on purpose.
    pub(crate) fn check_seen_stopped(&self, monitor: &mut Monitor, member: usize, node: NodeId) {
        if self.members.iter().any(|of| of.id == node && of.failed_run.is_some()) {
            monitor.report(
                self.now_us,
                Promise::FailedDiskReplaced,
                self.check_goodbye(member, node),
            );
        }
    }
}
