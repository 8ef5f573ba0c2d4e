//! Nodes that run with an empty disk at the address of a dead member, and the step that admits them (decision 14).

use holdfast_client::types::advice::Advice;
use holdfast_core::types::ids::NodeId;
use holdfast_objects::server::MemberStatus;

use super::outage::Outage;
use super::proposal::{Effect, RecoveryStep};
use super::recovery::{NextStep, RECOVER, names};
use super::report::ReturnReport;
use super::steps::{Awaited, Purpose, Step};
use super::{ClusterHealth, IdleDiskHealth};

impl ClusterHealth<'_> {
    /// The node that waits for a dead member's place. If two claim it, one is a stranger or has ended, so neither
    /// counts.
    pub(super) fn returning_as(&self, dead: &MemberStatus) -> Option<ReturnReport> {
        let claims = self.reporting().flat_map(|(_, report)| &report.returning);
        let claims = Vec::from_iter(claims.filter(|claim| !dead.up && claim.former == dead.id.0));
        let id = claims.first()?.id;
        (claims.iter().all(|claim| claim.id == id) && !self.is_swapped(dead)).then(|| ReturnReport {
            former: dead.id.0,
            id,
            is_approved: claims.iter().all(|claim| claim.is_approved) || self.layout.role(NodeId(id)).is_some(),
        })
    }

    /// Names `--admit` only if `holdfast recover` would propose the admission now. Otherwise another step comes first.
    pub(super) fn advice_on_returning(&self, returning: &[&MemberStatus], idle: &[IdleDiskHealth]) -> Advice {
        let plan = Outage::of(self, idle).and_then(|outage| outage.next_step().plan);
        let step = match plan {
            Some(plan) if plan.step == RecoveryStep::Admit => Step::Admit,
            _ => Step::Recover(Purpose::SafestStep),
        };
        Advice::first([Step::MountData(names(returning))]).otherwise([step])
    }

    pub(super) fn returning_text(&self, returning: &[&MemberStatus]) -> String {
        match returning {
            [one] => format!("{} runs with an empty disk.", one.name),
            _ => format!("{} run with empty disks.", self.names_of(returning)),
        }
    }
}

impl Outage<'_> {
    /// The step that admits nodes which returned with an empty disk. `None` if none waits, or without a majority.
    pub(super) fn admission(&self) -> Option<NextStep> {
        let health = self.health;
        let mut waiting =
            Vec::from_iter((self.dead.iter()).filter_map(|dead| Some((*dead, health.returning_as(dead)?))));
        if waiting.is_empty() || !health.has_majority() {
            return None;
        }
        waiting.retain(|(_, claim)| !claim.is_approved);
        if waiting.is_empty() {
            return Some(NextStep::manual(Advice::first([
                Step::Wait(Awaited::AdmittedNodes),
                RECOVER,
            ])));
        }
        let (former, admitted): (Vec<_>, Vec<_>) =
            (waiting.iter()).map(|(dead, claim)| (*dead, NodeId(claim.id))).unzip();
        let mut plan = health.plan(RecoveryStep::Admit, Effect::Admit, &former, None);
        // The plan's id covers the admitted nodes, so consent cannot pass to another that claims the address later.
        let content = serde_json::json!([plan.id, Vec::from_iter(admitted.iter().map(|id| id.0))]);
        plan.id = blake3::hash(content.to_string().as_bytes()).to_hex().to_string();
        plan.admitted = admitted;
        let advice = Advice::first([Step::MountData(names(&former))]).otherwise([Step::Admit]);
        Some(NextStep::proposed(advice, plan))
    }
}
