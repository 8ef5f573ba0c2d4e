//! Reports the comparisons that wait in a member's schedule (rule A1), and puts them into words for the status's
//! details.
//!
//! They are no findings: what a waiting comparison puts at risk is reported as a refill, as damage or as catching up.

use holdfast_client::types::comparisons::PendingComparison;
use holdfast_core::types::comparison::{
    ComparedData, ComparisonObstacle, ComparisonReason, ComparisonState, WantedComparison,
};
use holdfast_core::types::ids::NodeId;
use holdfast_objects::server::MemberStatus;
use serde::{Deserialize, Serialize};

use super::ClusterHealth;
use crate::wording::duration_text;

/// Limits the comparisons that a report lists, because it must fit into one datagram.
const LISTED_MAX: usize = 4;

/// The most urgent entries of a member's schedule, as they travel in its report.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ScheduleReport {
    /// The number of entries, listed or not.
    pub(super) count: u64,
    pub(super) listed: Vec<ComparisonReport>,
}

/// The words are those of [`PendingComparison`]. They are strings, so that a later release can add some.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ComparisonReport {
    member: u64,
    data: String,
    reason: String,
    state: String,
    /// The third member that the comparison waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    third: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    in_ms: Option<u64>,
}

impl ScheduleReport {
    /// Returns `None` if nothing waits. A routine comparison that is running does not count.
    pub(crate) fn of(mut entries: Vec<(WantedComparison, ComparisonState)>) -> Option<Self> {
        entries.retain(|(wanted, state)| !wanted.reason.is_routine() || *state != ComparisonState::Running);
        entries.sort_by_key(|(wanted, _)| (wanted.reason, wanted.data));
        (!entries.is_empty()).then(|| Self {
            count: entries.len() as u64,
            listed: entries.into_iter().take(LISTED_MAX).map(ComparisonReport::of).collect(),
        })
    }
}

impl ComparisonReport {
    fn of((wanted, state): (WantedComparison, ComparisonState)) -> Self {
        let data = match wanted.data {
            ComparedData::Records => "records",
            ComparedData::Chunks => "chunks",
        };
        let reason = match wanted.reason {
            ComparisonReason::OwnRefill => "own_refill",
            ComparisonReason::MemberRefill => "member_refill",
            ComparisonReason::ThirdRefill => "third_refill",
            ComparisonReason::DamagedTable => "damaged_table",
            ComparisonReason::DamagedRange => "damaged_range",
            ComparisonReason::IncompleteRegistry => "incomplete_registry",
            ComparisonReason::UnreadableChunks => "unreadable_chunks",
            ComparisonReason::CatchUp => "catch_up",
            ComparisonReason::RepairOnDemand => "repair",
            ComparisonReason::Siblings | ComparisonReason::Rotation => "routine",
        };
        let (state, third, in_ms) = match state {
            ComparisonState::Running => ("running", None, None),
            ComparisonState::Due { in_ms } => ("due", None, Some(in_ms)),
            ComparisonState::Blocked(ComparisonObstacle::Deliveries(holder)) => ("deliveries", Some(holder.0), None),
            ComparisonState::Blocked(ComparisonObstacle::Partner(partner)) => ("partner", Some(partner.0), None),
            ComparisonState::Blocked(ComparisonObstacle::OldWrites) => ("old_writes", None, None),
            ComparisonState::Blocked(ComparisonObstacle::Handover) => ("handover", None, None),
            ComparisonState::Blocked(ComparisonObstacle::Gossip) => ("gossip", None, None),
            ComparisonState::Blocked(ComparisonObstacle::Records) => ("records", None, None),
        };
        Self {
            member: wanted.member.0,
            data: data.to_owned(),
            reason: reason.to_owned(),
            state: state.to_owned(),
            third,
            in_ms,
        }
    }

    /// The sentence on this entry in the schedule of `node`.
    fn message(&self, node: &str, name_of: impl Fn(u64) -> String) -> String {
        let (member, third) = (name_of(self.member), self.third.map(&name_of).unwrap_or_default());
        let reason = match self.reason.as_str() {
            "own_refill" => "to copy its lost data back".to_owned(),
            "member_refill" => format!("until {member} has its lost data back"),
            "third_refill" => "for the refill of another member".to_owned(),
            "damaged_table" => "before it sets its damaged records aside".to_owned(),
            "damaged_range" => "to repair damaged records".to_owned(),
            "incomplete_registry" => "because it may lack buckets or keys".to_owned(),
            "unreadable_chunks" => "because it could not read some".to_owned(),
            "catch_up" => "to catch up".to_owned(),
            "repair" => "for `holdfast repair`".to_owned(),
            "routine" => "as a routine".to_owned(),
            other => format!("({other})"),
        };
        let state = match self.state.as_str() {
            "due" if self.in_ms == Some(0) => "due now, and waiting for its turn".to_owned(),
            "due" => format!(
                "next try in {}",
                duration_text(self.in_ms.unwrap_or(0).saturating_add(999))
            ),
            "deliveries" => format!("next try when {third} has delivered the writes that it holds for others"),
            "partner" => format!("next try after its comparison with {third}"),
            "old_writes" => "next try within minutes, when delayed writes to the lost disk have expired".to_owned(),
            "handover" => format!("next try when {node} has moved its data"),
            "gossip" => format!("next try when {member} has reported its state"),
            "records" => "next try after the records".to_owned(),
            other => other.to_owned(),
        };
        format!("{node} compares {} with {member} {reason}: {state}.", self.data)
    }
}

impl ClusterHealth<'_> {
    /// The comparisons that the reports list, and the number of further ones.
    pub(super) fn pending_comparisons(&self) -> (Vec<PendingComparison>, u64) {
        let name_of = |id: u64| {
            let member = self.view.members.iter().find(|member| member.id.0 == id);
            member.map_or_else(|| NodeId(id).to_string(), |member| member.name.clone())
        };
        let pending = |node: &MemberStatus, entry: &ComparisonReport| {
            let mut json = PendingComparison::default();
            (json.node, json.member) = (node.id.to_string(), NodeId(entry.member).to_string());
            (json.data, json.reason, json.state) = (entry.data.clone(), entry.reason.clone(), entry.state.clone());
            (json.next_try_ms, json.message) = (entry.in_ms, entry.message(&node.name, name_of));
            json
        };
        let (mut listed, mut unlisted_count) = (Vec::new(), 0_u64);
        for (node, report) in self.reporting() {
            if let Some(schedule) = &report.schedule {
                listed.extend(schedule.listed.iter().map(|entry| pending(node, entry)));
                let further_count = schedule.count.saturating_sub(schedule.listed.len() as u64);
                unlisted_count = unlisted_count.saturating_add(further_count);
            }
        }
        (listed, unlisted_count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(member: u64, reason: ComparisonReason, state: ComparisonState) -> (WantedComparison, ComparisonState) {
        let (member, data) = (NodeId(member), ComparedData::Chunks);
        (WantedComparison { member, data, reason }, state)
    }

    #[test]
    fn a_report_lists_the_most_urgent_entries_and_counts_all_that_wait() {
        let routine = entry(2, ComparisonReason::Rotation, ComparisonState::Running);
        assert_eq!(ScheduleReport::of(vec![routine]), None);
        let due = ComparisonState::Due { in_ms: 7_200 };
        let blocked = ComparisonState::Blocked(ComparisonObstacle::Deliveries(NodeId(4)));
        let mut entries = Vec::from_iter((2..8).map(|member| entry(member, ComparisonReason::CatchUp, due)));
        entries.extend([routine, entry(9, ComparisonReason::MemberRefill, blocked)]);
        let report = ScheduleReport::of(entries).expect("some wait");
        assert_eq!((report.count, report.listed.len()), (7, LISTED_MAX));
        assert_eq!(
            [0, 1].map(|at| report.listed[at].message("n1", |id| format!("n{id}"))),
            [
                "n1 compares chunks with n9 until n9 has its lost data back: next try when n4 has delivered the writes \
                 that it holds for others.",
                "n1 compares chunks with n2 to catch up: next try in 8 s."
            ]
        );
    }
}
