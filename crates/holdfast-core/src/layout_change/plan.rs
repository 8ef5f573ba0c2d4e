//! Checks a layout change against what this node knows of the members now. A preview does only this check.

use crate::layout::{Layout, LayoutChange, LayoutEdit, LayoutRefusal};
use crate::layout_change::take_over::plan_forced;
use crate::membership::Membership;
use crate::membership::code_facts::code_facts;
use crate::registry::Registry;
use crate::types::ids::NodeId;
use crate::types::member::facts::Trust;
use crate::types::planted::Planted;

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
    match change.force {
        Some(_) => plan_forced(layout, membership, change, &registry.quorums(layout), &facts),
        None => layout.changed_with(change, &registry.quorums(layout), &facts),
    }
}
