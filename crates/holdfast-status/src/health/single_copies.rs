//! Proposes to accept single copies when a full witness cannot stand in for an absent server, and counts the chunks
//! that have only one until the server has them (rule W3).
//!
//! **Invariant**: single copies are proposed only while large writes fail, and no spare can replace the server.

use holdfast_client::types::advice::Advice;
use holdfast_client::types::layout::ChangeRequest;
use holdfast_core::types::member::state::MemberState;
use holdfast_objects::server::MemberStatus;

use super::proposal::{Effect, RecoveryPlan, RecoveryStep};
use super::recovery::names;
use super::standard_advice::waiting;
use super::steps::{Hardware, Purpose, Revival, Step};
use super::{ClusterHealth, FindingKind, HealthDiagnosis, HealthFinding};
use crate::wording::counted;

/// The bounds of [`RecoveryStep::AcceptSingleCopies`]. The preview's warning, which follows them, states the risk.
pub(super) const SINGLE_COPY_RISKS: &[&str] = &[
    "Records, small objects and all that is stored now keep their copies.",
    "This ends by itself once the server is back or replaced, and the second copies are then made.",
];

impl ClusterHealth<'_> {
    /// Whether an uncovered member has returned, after which chunks need two copies again.
    pub(super) fn has_uncovered_member_up(&self) -> bool {
        (self.members_up()).any(|member| self.layout.uncovered_members().contains(&member.id))
    }

    /// Whether the present losses exceed the budget only for chunks that had no second copy yet when a server failed.
    pub(super) fn risks_only_single_copies(&self) -> bool {
        let losses = self.losses();
        let lost = Vec::from_iter(&losses.down | &losses.damaged);
        self.layout.risks_only_single_copies(&lost, &self.code_facts())
    }

    /// How many chunks have a single copy. Each has a hint on exactly one member, so the reports add up.
    pub(super) fn single_copy_count(&self) -> u64 {
        let counts = self.reporting().filter_map(|(_, report)| report.single_copies);
        counts.fold(0, u64::saturating_add)
    }

    pub(super) fn single_copy_finding(&self) -> Option<HealthFinding> {
        let (kind, count) = (FindingKind::SecondCopyMissing, self.single_copy_count());
        let chunks = match count {
            0 => "no chunk is known to have".to_owned(),
            count => counted(count, "chunk has", "chunks have"),
        };
        let is_uncovered = |member: &&MemberStatus| self.layout.uncovered_members().contains(&member.id);
        let awaited = self.names_of(&Vec::from_iter(self.absent_members().filter(is_uncovered)));
        if !awaited.is_empty() {
            return Some(kind.says(format!(
                "Single copies were accepted until the return of {awaited}: {chunks} only one copy."
            )));
        }
        if self.absent_members().next().is_some() || !self.away_server().is_empty() {
            return (count > 0).then(|| kind.says(format!("{chunks} only one copy.")));
        }
        (count > 0).then(|| HealthFinding {
            kind,
            text: format!("The second copies are being made: {chunks} only one so far."),
            advice: waiting("keep everything running until the count is 0, and the cluster has checked all copies"),
        })
    }

    /// Adds the witness's free space to a diagnosis. If the witness is full, the diagnosis also gets the recovery plan
    /// that accepts a single copy of new chunks.
    pub(super) fn with_witness(&self, mut found: HealthDiagnosis, findings: &[HealthFinding]) -> HealthDiagnosis {
        let text_of = |kind| {
            findings
                .iter()
                .find(|one| one.kind == kind)
                .map(|one| format!(" {}", one.text))
        };
        found.risk.extend(text_of(FindingKind::WitnessStandsIn));
        let step = found.plan.as_ref().map(|plan| plan.step);
        let (Some(full), Some(absent)) = (text_of(FindingKind::WitnessFull), self.server_to_uncover()) else {
            return found;
        };
        if step == Some(RecoveryStep::Replace) {
            return found;
        }
        if matches!(found.kind, FindingKind::NodeDown | FindingKind::DiskFailed) {
            found.kind = FindingKind::WitnessFull;
            found.problem.push_str(&full);
            found.others.retain(|one| one.kind != FindingKind::WitnessFull);
        }
        if found.kind == FindingKind::WitnessFull {
            let is_replaceable = absent.iter().all(|member| !member.maintenance);
            let replacement = Step::Supply(Hardware::Machines { count: 1 }, names(&absent));
            found.advice = Advice::first([Step::BringBack(Revival::ByName(self.names_of(&absent)), names(&absent))])
                .otherwise(is_replaceable.then_some(replacement))
                .otherwise([Step::EnlargeWitness])
                .otherwise([Step::Recover(Purpose::AcceptSingleCopies)]);
        }
        // The step is never due, because the other ways cost no copy, and a script must not take it as a routine.
        HealthDiagnosis {
            advice_in_recovery: None,
            plan: Some(self.single_copy_plan(&absent)),
            is_ready: false,
            ..found
        }
    }

    /// The members of the absent server, if nothing else is missing, and no other step is on its way.
    fn server_to_uncover(&self) -> Option<Vec<&MemberStatus>> {
        let away = self.away_server();
        let server = self.server_of(away.first()?);
        // A member that only this node cannot reach, or that runs with a new disk, needs another remedy.
        let is_gone = |member: &&MemberStatus| {
            !member.up
                && !matches!(member.state, MemberState::Up | MemberState::Suspect)
                && !member.is_too_old
                && !self.is_reached(member)
                && self.returning_as(member).is_none()
                && self.server_of(member) == server
        };
        let is_only_loss = away.iter().all(is_gone) && self.absent_members().count() == away.len();
        let would_help = self.has_majority() && !self.has_uncovered_member_up();
        (is_only_loss && would_help && !self.has_own_cut()).then_some(away)
    }

    fn single_copy_plan(&self, absent: &[&MemberStatus]) -> RecoveryPlan {
        let change = Some(ChangeRequest::default());
        RecoveryPlan {
            uncovered: names(absent),
            ..self.plan(
                RecoveryStep::AcceptSingleCopies,
                Effect::AcceptSingleCopies,
                absent,
                change,
            )
        }
    }
}
