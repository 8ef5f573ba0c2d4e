//! Checks a layout change against what this node knows of the members now. A preview does only this check.

use crate::layout::{Layout, LayoutChange, LayoutEdit, LayoutRefusal, MemberRole};
use crate::layout_change::take_over::plan_forced;
use crate::membership::Membership;
use crate::membership::code_facts::code_facts;
use crate::registry::Registry;
use crate::types::ids::NodeId;
use crate::types::member::facts::Trust;
use crate::types::planted::Planted;
use crate::wire::LEVEL_OF_0_5;

/// The layout that a change would produce, or the reason why the change is refused.
pub(crate) fn plan(
    layout: &Layout,
    membership: &Membership,
    registry: &Registry,
    change: &LayoutChange,
    planted: Option<Planted>,
) -> Result<Layout, LayoutRefusal> {
    let is_filling = |node| {
        membership
            .gossip
            .facts_of(node)
            .is_some_and(|facts| facts.trust == Trust::Filling)
    };
    let can_vote = |node: &NodeId| membership.is_up(*node) && !is_filling(*node);
    match (layout.has_voter_majority(can_vote), change.force) {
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
            LayoutEdit::AcceptSingleCopies(ref absent) => {
                if let Some(node) = absent.iter().find(|node| membership.is_up(**node)) {
                    return Err(LayoutRefusal::IsUp(*node));
                }
            }
            _ => {}
        }
    }
    let facts = code_facts(layout, membership, registry, planted);
    let next = match change.force {
        Some(_) => plan_forced(layout, membership, change, &registry.quorums(layout), &facts)?,
        None => layout.changed_with(change, &registry.quorums(layout), &facts)?,
    };
    let level = next.format_level();
    // Take-overs skip the check of format levels: the survivors were checked, and lost disks run the same program.
    if level > layout.format_level() && !change.is_take_over() {
        // A member that is down must have the format level too, as an older release could not rejoin under the layout.
        // Gossip cannot know a member that joins by this very change, as the first witness does.
        let is_staying = |node: &NodeId| layout.role(*node).is_some() && next.role(*node) != Some(MemberRole::Gone);
        let mut staying = next.members().iter().map(|member| member.id).filter(is_staying);
        if let Some(older) = staying.find(|node| !membership.is_known_to_have(*node, level)) {
            return Err(LayoutRefusal::NeedsUpgrade(older));
        }
    }
    // A newcomer must be able to read the layout, too. If gossip does not know it yet, it is checked when it connects.
    let is_older = |node: &NodeId| {
        let facts = membership.gossip.facts_of(*node);
        facts.is_some_and(|facts| facts.format_level < level)
    };
    let mut newcomers = change.edits.iter().filter_map(|edit| match edit {
        LayoutEdit::Join(member, _) => Some(member.id),
        LayoutEdit::Add(new) | LayoutEdit::Replace { new, .. } => Some(*new),
        _ => None,
    });
    match newcomers.find(is_older) {
        Some(older) if next.handles_pieces() || level >= LEVEL_OF_0_5 => Err(LayoutRefusal::NeedsUpgrade(older)),
        _ => Ok(next),
    }
}
