//! Checks a change against what this node knows of the members now. A preview ends here.

use crate::layout::{Layout, LayoutChange, LayoutEdit, LayoutRefusal, MemberRole};
use crate::membership::Membership;
use crate::registry::Registry;
use crate::types::ids::NodeId;
use crate::types::member::facts::Trust;
use crate::types::quorum::majority;
use crate::wire::DISKS_LEVEL;

/// The layout that a change would give.
pub(crate) fn plan(
    layout: &Layout,
    membership: &Membership,
    registry: &Registry,
    change: &LayoutChange,
) -> Result<Layout, LayoutRefusal> {
    // An older release that is down does no harm: the others refuse its stamps when it returns.
    let mut members = layout.members().iter().map(|member| member.id);
    if let Some(older) = members.find(|node| membership.is_up(*node) && membership.has_fixed_layout(*node)) {
        return Err(LayoutRefusal::NeedsUpgrade(older));
    }
    let is_filling = |node| {
        membership
            .gossip
            .facts_of(node)
            .is_some_and(|facts| facts.trust == Trust::Filling)
    };
    let can_vote = |node: &NodeId| membership.is_up(*node) && !is_filling(*node);
    match (
        layout.voters().filter(can_vote).count() >= majority(layout.voters().count()),
        change.force,
    ) {
        (true, Some(_)) => return Err(LayoutRefusal::HasMajority),
        (false, None) => return Err(LayoutRefusal::NoMajority),
        _ => {}
    }
    for edit in &change.edits {
        match *edit {
            LayoutEdit::Add(new) | LayoutEdit::Replace { new, .. } if !membership.is_up(new) => {
                return Err(LayoutRefusal::IsDown(new));
            }
            LayoutEdit::Remove(node) if can_vote(&node) => return Err(LayoutRefusal::IsUp(node)),
            _ => {}
        }
    }
    let next = layout.changed(change, &registry.quorums(layout))?;
    if next.settings().members_are_disks && !layout.settings().members_are_disks {
        // An older member that is down could never return, so it counts as well.
        let mut staying =
            (next.members().iter().map(|member| member.id)).filter(|node| next.role(*node) != Some(MemberRole::Gone));
        if let Some(older) = staying.find(|node| !membership.is_known_to_have(*node, DISKS_LEVEL)) {
            return Err(LayoutRefusal::NeedsUpgrade(older));
        }
    }
    Ok(next)
}
