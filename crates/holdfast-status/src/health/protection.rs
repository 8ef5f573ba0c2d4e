//! Tells the core's budget which members are down or damaged (rule T1).

use holdfast_client::types::protection::Protection;
use holdfast_core::layout::Losses;

use super::{ClusterHealth, MemberReport};
use crate::layout_change::protection;

impl ClusterHealth<'_> {
    pub(super) fn losses(&self) -> Losses {
        let down = self.view.members.iter().filter(|member| !member.up);
        let damaged = self.reporting().filter(|(_, report)| has_damage(report));
        Losses {
            down: down.map(|member| member.id).collect(),
            damaged: damaged.map(|(member, _)| member.id).collect(),
        }
    }

    pub(super) fn protection(&self) -> &Protection {
        self.protection.get_or_init(|| {
            self.with_metadata_devices(protection(
                self.layout,
                self.buckets,
                &self.code_facts(),
                &self.losses(),
            ))
        })
    }

    /// Whether the members that are down may hold the last intact copy of something that is damaged elsewhere.
    pub(super) fn is_exceeded_with_damage(&self) -> bool {
        let mut losses = self.losses();
        losses.down.append(&mut losses.damaged);
        self.layout.budget(&self.code_facts(), &losses).is_exceeded
    }
}

/// The pieces that a full disk lacks are no damage: their writes were acknowledged without it (rule E3).
fn has_damage(report: &MemberReport) -> bool {
    let lacks_pieces = report.pieces.is_some_and(|pieces| pieces.short || pieces.missing > 0);
    report.damaged > 0
        || report.has_unreadable_chunks
        || report.registers.is_some()
        || (!report.is_full && (lacks_pieces || report.unhealed > 0))
}
