//! The finding about disks that refuse new data, with the cause where free bytes do not explain it.

use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use holdfast_objects::server::MemberStatus;
use holdfast_store::WriteRefusal;
use serde::{Deserialize, Serialize};

use super::steps::{Purpose, Step};
use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::wording::{bytes_text, dead_bytes_text};

/// A [`WriteRefusal`] as it travels in a report.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RefusalReport {
    NoInodes,
    Quota,
    #[serde(other)]
    NoSpace,
}

impl From<WriteRefusal> for RefusalReport {
    fn from(refusal: WriteRefusal) -> Self {
        match refusal {
            WriteRefusal::NoInodes => Self::NoInodes,
            WriteRefusal::Quota => Self::Quota,
            WriteRefusal::NoSpace => Self::NoSpace,
        }
    }
}

impl RefusalReport {
    /// What the file system does, and what the operator can do about it.
    const fn cause_and_remedy(self) -> (&'static str, &'static str) {
        match self {
            Self::NoInodes => (
                "has no free inodes",
                "delete other programs' files on that file system; `df -i` shows its inodes",
            ),
            Self::Quota => (
                "has reached a quota",
                "raise the quota, or delete unneeded objects and run `holdfast cluster free-space`",
            ),
            Self::NoSpace => (
                "refuses writes although it reports free space",
                "make room in that file system or in the pool beneath it, as by deleting snapshots",
            ),
        }
    }
}

impl ClusterHealth<'_> {
    pub(super) fn full_disks(&self) -> Option<HealthFinding> {
        let is_full = |member: &&MemberStatus| {
            self.is_full(member) && !self.is_only_metadata_full(member) && !self.is_the_witness(member)
        };
        let full = Vec::from_iter(self.members_up().filter(is_full));
        let (of, places) = (
            if self.has_disks() { "" } else { "of " },
            self.places(full.iter().copied()),
        );
        let text = match full.len() {
            0 => return None,
            1 => format!("The disk {of}{places} is full: it refuses new data."),
            _ => format!("The disks {of}{places} are full: they refuse new data."),
        };
        let dead = dead_bytes_text(full.iter().map(|member| self.dead_bytes(member)));
        let mut finding = self.with_refusal(FindingKind::DiskFull.says(text + &dead), &full);
        let at_reserve = (full.iter().filter_map(|member| self.disk(member))).filter(|disk| disk.has_only_reserve());
        if let Some(reserve) = at_reserve.map(|disk| disk.reserve).max() {
            finding.text += &format!(
                " A reserve of {} stays free, which --reserve sets.",
                bytes_text(reserve)
            );
        }
        if self.spares_with_room().next().is_some() {
            let by_spares = Advice::first([Step::Recover(Purpose::AddSpares)]);
            finding.advice = by_spares.otherwise(finding.advice.steps().cloned());
        }
        Some(finding)
    }

    /// Adds the cause of the first of these members whose file system refuses writes. Its remedy replaces the advice,
    /// because a larger disk or fewer objects may not help.
    pub(super) fn with_refusal(&self, mut finding: HealthFinding, full: &[&MemberStatus]) -> HealthFinding {
        let refusal_of = |member: &&MemberStatus| Some((member.name.clone(), self.reports.get(&member.id)?.refusal?));
        if let Some((name, refusal)) = full.iter().find_map(refusal_of) {
            let (cause, remedy) = refusal.cause_and_remedy();
            finding.text += &format!(" The file system of {name} {cause}.");
            finding.advice = Advice::first([AdviceStep::new(StepKind::MakeRoom, remedy)]);
        }
        finding
    }
}
