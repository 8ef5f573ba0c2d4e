//! Names the damage that holds up a change of the layout, and the ways out (rule U2).
//!
//! One rule covers every kind of obstacle: a member reports that its attempts keep failing at the same point, although
//! no member that it needs is down or full.
//!
//! **Invariant**: no way of the advice drops an intact copy.
//!
//! **Weak**: the finding names all members with known damage, of which only some may be in the way.

use holdfast_client::types::advice::{Advice, AdviceStep};
use holdfast_core::layout::MemberRole;
use holdfast_core::types::ids::NodeId;

use super::steps::{Awaited, ERASE_NOTHING, Step};
use super::{ClusterHealth, FindingKind, HealthFinding, MemberReport};
use crate::layout_change::member_names;

/// How long a stall beside known damage is left to the repairs. It outlasts those of a damaged block (rule R3) and of a
/// register (rule C6).
const DAMAGE_PATIENCE_S: u64 = 35;
/// How long any other stall is left to the retries. A former home's unreadable record is one, because only the damage
/// of homes is counted.
const PATIENCE_S: u64 = 300;

impl ClusterHealth<'_> {
    fn stalled_members(&self, patience_s: u64) -> Vec<NodeId> {
        let is_stalled = |member| (self.move_report(member)).is_some_and(|report| report.stalled_s >= Some(patience_s));
        let stalled = self.members_up().filter(|member| is_stalled(*member));
        stalled.map(|member| member.id).collect()
    }

    /// Whether new homes wait for records that are damaged beyond the budget, so that no refill can mend them.
    pub(super) fn is_filling_held_up_by_damage(&self) -> bool {
        self.layout.is_joint()
            && !self.stalled_members(DAMAGE_PATIENCE_S).is_empty()
            && self.damage_beyond_budget().is_some()
    }

    pub(super) fn stalled_change(&self) -> Option<HealthFinding> {
        let obstacle = self.known_obstacle();
        let patience_s = if obstacle.is_some() {
            DAMAGE_PATIENCE_S
        } else {
            PATIENCE_S
        };
        let stalled = member_names(self.layout, self.stalled_members(patience_s));
        if stalled.is_empty() {
            return None;
        }
        let why = obstacle.unwrap_or_else(|| "an error, or an unreadable record whose key the log names".to_owned());
        Some(HealthFinding {
            kind: FindingKind::ChangeStuck,
            text: format!("The change of the layout stands still on {stalled}, because of {why}."),
            advice: self.ways_out_of_stall(),
        })
    }

    fn known_obstacle(&self) -> Option<String> {
        let blocks = Vec::from_iter(self.with_damaged_blocks().iter().map(|member| member.id));
        let lacks_pieces = |report: &MemberReport| report.pieces.is_some_and(|pieces| pieces.short || pieces.conflict);
        let mut copies = self.damaged_members();
        copies.extend((self.reporting().filter(|(_, report)| lacks_pieces(report))).map(|(member, _)| member.id));
        copies.retain(|member| !blocks.contains(member));
        let kinds = [
            ("a damaged block of records", blocks),
            ("damaged copies", Vec::from_iter(copies)),
        ];
        let found = kinds.into_iter().filter(|(_, members)| !members.is_empty());
        found
            .map(|(what, members)| format!("{what} on {}", member_names(self.layout, members)))
            .reduce(|first, second| format!("{first}, and {second}"))
    }

    /// A joint layout has dropped nothing, so it can return to its old homes, where the damage gets its own advice. That
    /// would undo a removal, for which `recovery.rs` has a way. In a settled layout only lost objects are in the way.
    fn ways_out_of_stall(&self) -> Advice {
        let repair = Advice::first([Step::Repair, Step::Wait(Awaited::Retry)]);
        let advice = if self.layout.is_joint() && self.layout.with_role(MemberRole::Gone).is_empty() {
            let cancel = AdviceStep::from(Step::Cancel);
            repair.otherwise([cancel.followed_by(", which drops no copy. Repeat the change once the damage is mended")])
        } else {
            let salvage = AdviceStep::from(Step::SalvageOldDisk).followed_by(" on each removed disk or copy");
            let blocks = self.salvage_of_damaged_blocks().unwrap_or_default();
            let mended = repair.otherwise([salvage]).otherwise(blocks);
            (mended.otherwise([Step::RestoreObjects])).otherwise([Step::DeleteObjects])
        };
        advice.caution(ERASE_NOTHING)
    }
}
