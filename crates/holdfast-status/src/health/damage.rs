//! Findings about the known damage of members, and what it means while other members are down (rules R3, R5).
//! `pieces.rs` counts damaged fragments, and `members.rs` reports what scrubs and repairs have found.

use std::collections::BTreeSet;

use holdfast_client::types::advice::{Advice, AdviceStep, AdviceWay, StepKind};
use holdfast_core::layout::LayoutStamp;
use holdfast_core::types::ids::NodeId;
use holdfast_objects::server::MemberStatus;

use super::pieces::piece_facts;
use super::standard_advice::{waiting, waiting_or_repair};
use super::steps::Step;
use super::{ClusterHealth, FindingKind, HealthFinding, MemberReport};
use crate::layout_change::member_names;
use crate::wording::counted;

impl ClusterHealth<'_> {
    /// The members whose damage prevents a removal, by gossip or by their reports. A report is more recent.
    pub(super) fn damaged_members(&self) -> BTreeSet<NodeId> {
        let is_damaged = |report: &MemberReport| {
            report.damage.is_some() || report.has_unreadable_chunks || report.registers.is_some()
        };
        let reported = self.reporting().filter(|(_, report)| is_damaged(report));
        let gossiped = self.view.members.iter().filter(|member| piece_facts(member).is_damaged);
        (reported.map(|(member, _)| member).chain(gossiped))
            .map(|member| member.id)
            .collect()
    }

    /// Whether this is a single node that never had a peer, so that no other disk has any of its data.
    pub(super) fn was_always_alone(&self) -> bool {
        self.view.members.len() == 1 && self.layout.stamp() == LayoutStamp::FOUNDING
    }

    pub(super) fn damage_findings(&self) -> Vec<HealthFinding> {
        let findings = self.reporting().filter_map(|(member, report)| {
            let damage = report.damage?;
            if damage.is_lasting {
                return Some(self.lasting_damage(member));
            }
            let is_counted_as_pieces = self.layout.handles_pieces() && self.view.members.len() > 1;
            let pieces = report.pieces.filter(|_| !is_counted_as_pieces);
            match damage.rows.saturating_add(pieces.map_or(0, |pieces| pieces.missing)) {
                0 => damage.is_unverified.then(|| HealthFinding {
                    kind: FindingKind::CopiesMissing,
                    text: format!(
                        "{} has had damage, and reads its whole disk to find the rest.",
                        member.name
                    ),
                    advice: waiting("keep everything running until that is done"),
                }),
                count => Some(self.damaged_copies(member, count)),
            }
        });
        findings.collect()
    }

    fn damaged_copies(&self, member: &MemberStatus, count: u64) -> HealthFinding {
        let (name, copies) = (&member.name, counted(count, "damaged copy", "damaged copies"));
        if self.view.members.len() == 1 {
            return HealthFinding {
                kind: FindingKind::DataLoss,
                text: format!("{name} has at least {copies} of records or chunks, and no other copy to repair from."),
                advice: restore_or_delete().caution("Check the disk."),
            };
        }
        HealthFinding {
            kind: FindingKind::CopiesMissing,
            text: format!("{name} has at least {copies} of records or chunks, not repaired yet."),
            advice: waiting_or_repair("stop nothing else until that is done"),
        }
    }

    /// Spares and joining members hold nothing that could refill the only old home, whose damage may hold up their join.
    fn mend_without_peers(&self, member: &MemberStatus) -> Option<Vec<Step>> {
        let path = self.path(member.id).unwrap_or("DIR").to_owned();
        (self.view.members.len() == 1 || self.layout.old_members().eq([member.id]))
            .then(|| vec![Step::StopServer, Step::Mend(path), Step::StartServer])
    }

    pub(super) fn with_damaged_blocks(&self) -> Vec<&MemberStatus> {
        let is_blocked = |report: &MemberReport| report.damage.is_some_and(|damage| damage.is_lasting);
        let blocked = self.reporting().filter(|(_, report)| is_blocked(report));
        blocked.map(|(member, _)| member).collect()
    }

    /// The steps that read what is intact in and behind damaged blocks, if no refill can mend those (rule R4).
    pub(super) fn salvage_of_damaged_blocks(&self) -> Option<Vec<Step>> {
        let blocked = self.with_damaged_blocks();
        (self.mend_without_peers(blocked.first()?))
            .or_else(|| self.damage_beyond_budget().map(|_| self.as_last_copies(&blocked)))
    }

    fn lasting_damage(&self, member: &MemberStatus) -> HealthFinding {
        let (name, noun) = (&member.name, self.members_noun());
        let text = format!("A table of {name} has a damaged block, so some of its records cannot be read.");
        if let Some(mend) = self.mend_without_peers(member) {
            return HealthFinding {
                kind: FindingKind::DataLoss,
                text,
                advice: Advice::first(mend),
            };
        }
        HealthFinding {
            kind: FindingKind::CopiesMissing,
            text,
            advice: waiting(format!(
                "keep everything running: {name} refills its records once it has room, all other {noun} are up, and \
                 every bucket can lose all damaged ones"
            ))
            .otherwise([AdviceStep::from(Step::Repair).followed_by(", which lists what no disk has intact")])
            .otherwise([
                Step::BackUp.into(),
                AdviceStep::new(StepKind::MountEmptyDisk, "replace the disk").of_members([name]),
                Step::SalvageOldDisk.into(),
            ]),
        }
    }

    /// The names of the members with damage, if some objects may have no intact copy within reach.
    pub(super) fn damage_beyond_budget(&self) -> Option<String> {
        let mut losses = self.losses();
        let damaged = std::mem::take(&mut losses.damaged);
        losses.down.extend(&damaged);
        let is_exceeded = !damaged.is_empty() && self.layout.budget(&self.code_facts(), &losses).is_exceeded;
        // A member that merely lacks a piece is named only if no member knows of damage, which is the usual cause.
        let known = &damaged & &self.damaged_members();
        is_exceeded.then(|| member_names(self.layout, if known.is_empty() { damaged } else { known }))
    }

    /// Describes the objects whose reads fail although they have their quorum, because of damage or lost data.
    pub(super) fn unreadable_objects(&self) -> Option<String> {
        if let Some(names) = self.damage_beyond_budget() {
            return Some(format!(
                "Objects with damage on {names} may be unreadable: `holdfast repair` lists them."
            ));
        }
        let has_lost_objects = !self.raised(FindingKind::DataLoss).is_empty();
        has_lost_objects.then(|| "Lost objects are unreadable: `holdfast repair --lost` lists them.".to_owned())
    }

    /// Adapts the advice on lost data. A single node has no other disk to bring back, and what seems lost behind a damaged
    /// block may still be intact, so its salvage comes before a restore.
    pub(super) fn adapt_advice_on_losses(&self, findings: &mut [HealthFinding]) {
        let is_loss =
            |finding: &&mut HealthFinding| matches!(finding.kind, FindingKind::DataLoss | FindingKind::ChunkShort);
        for HealthFinding { advice, .. } in findings.iter_mut().filter(is_loss) {
            if self.was_always_alone() && *advice == FindingKind::DataLoss.advice() {
                *advice = restore_or_delete();
            }
            let is_restore = |way: &AdviceWay| way.steps.iter().any(|step| step.kind == StepKind::RestoreObjects);
            if let Some((at, steps)) = advice
                .ways
                .iter()
                .position(is_restore)
                .zip(self.salvage_of_damaged_blocks())
            {
                advice.ways.splice(at..at, Advice::first(steps).ways);
            }
        }
    }
}

/// The advice on lost objects of a single node. A copy of its directory may still have them (rule R6).
fn restore_or_delete() -> Advice {
    let salvage = AdviceStep::from(Step::SalvageOldDisk).followed_by(" if you have a copy of the data directory");
    (Advice::first([salvage]).otherwise([Step::RestoreObjects])).otherwise([Step::DeleteObjects])
}
