//! Collects the members that are down, damaged or moved, and the cut links, as inputs of the failure budget (rule T1).

use holdfast_client::types::protection::Protection;
use holdfast_core::layout::Losses;
use holdfast_objects::server::MemberStatus;

use super::{ClusterHealth, MemberReport};
use crate::layout_change::protection;

impl ClusterHealth<'_> {
    pub(super) fn losses(&self) -> Losses {
        // What a twin has acknowledged lies on either of two disks.
        let twins = self.twins();
        let is_lost = |member: &&MemberStatus| {
            !member.up || self.view.pending_removals.contains(&member.id) || twins.contains_key(&member.id)
        };
        let down = self.view.members.iter().filter(is_lost);
        let damaged = self.reporting().filter(|(_, report)| may_lack_copy(report));
        let known = self.damaged_members();
        Losses {
            down: down.map(|member| member.id).collect(),
            damaged: (damaged.map(|(member, _)| member.id))
                .chain(self.ids_up(|member| known.contains(&member.id)))
                .collect(),
            cuts: self.links().down.clone(),
            moved: self.moved_members(),
        }
    }

    pub(super) fn protection(&self) -> &Protection {
        self.protection.get_or_init(|| {
            let (facts, drives) = (self.code_facts(), self.shared_drives());
            let shown = protection(self.layout, self.buckets, &facts, &self.losses(), &drives);
            self.with_full_disks(self.with_sleeping_disks(self.with_metadata_devices(shown)))
        })
    }
}

/// Whether a member may lack a copy, which lowers the failure budget like known damage. The pieces that a full disk
/// lacks do not count: their writes were acknowledged without it (rule E3).
fn may_lack_copy(report: &MemberReport) -> bool {
    let lacks_pieces = report.pieces.is_some_and(|pieces| pieces.short || pieces.missing > 0);
    report.damaged > 0 || (!report.is_full && (lacks_pieces || report.unhealed > 0))
}
