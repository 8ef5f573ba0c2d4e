//! Replaces a member that has been dead for an hour (rule L2).
//!
//! The autopilot acts only if one member alone is down. Two that are cut off together may be
//! acknowledging writes that no other member has. It leaves a member alone that was stopped in order
//! or is in maintenance, and never lowers the number of copies or of their zones.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::ids::NodeId;
use crate::layout::{Layout, LayoutChange, LayoutEdit, Member, MemberRole, N_ALL};
use crate::layout_change::{LayoutStep, plan};
use crate::member::state::MemberState;
use crate::registry::N_DEFAULT;

/// No disk may be fuller than this after a replacement, in percent.
const USED_PERCENT_MAX: u128 = 80;

impl LayoutStep<'_> {
    /// The member whose time is up. A restart of this node begins the wait again.
    pub(super) fn member_to_replace(&mut self) -> Option<NodeId> {
        let (layout, gossip) = (self.layout(), &self.membership.gossip);
        let mut down = layout
            .members()
            .iter()
            .map(|member| member.id)
            .filter(|node| !self.is_up(*node));
        let dead = down.next().filter(|node| {
            down.next().is_none()
                && layout.role(*node) == Some(MemberRole::Serving)
                && gossip.state_of(self.now, *node, false) == MemberState::Down
                && !gossip.is_in_maintenance(*node)
        });
        let now_us = self.now.mono_us;
        let known = self.work.down_since_us.take().filter(|(node, _)| Some(*node) == dead);
        let (dead, since_us) = known.unwrap_or((dead?, now_us));
        let wait_ms = layout.settings().replace_after_ms;
        let is_due = wait_ms > 0 && (now_us - since_us) / 1_000 >= wait_ms;
        // Planning is costly, so a replacement that is not possible waits a tenth of the time again.
        let since_us = if is_due { now_us - wait_ms * 900 } else { since_us };
        self.work.down_since_us = Some((dead, since_us));
        is_due.then_some(dead)
    }

    /// A layout in which a spare has the places of the dead member, or else the others share them.
    pub(super) fn layout_without(&self, dead: NodeId) -> Option<Layout> {
        let layout = self.layout();
        let zone = |node| layout.member(node).map(|member| &member.zone);
        let spare = layout
            .with_role(MemberRole::Spare)
            .into_iter()
            .min_by_key(|spare| zone(*spare) != zone(dead));
        let replace = spare.map(|new| LayoutEdit::Replace { old: dead, new });
        let change = LayoutChange {
            edits: [LayoutEdit::Remove(dead)].into_iter().chain(replace).collect(),
            ..LayoutChange::default()
        };
        let next = plan(layout, self.membership, self.registry(), &change).ok()?;
        let n = self
            .registry()
            .quorums(layout)
            .into_iter()
            .map(|(n, _)| n)
            .filter(|n| *n != N_ALL)
            .fold(N_DEFAULT, u8::max);
        let zones = |layout: &Layout| {
            layout
                .serving()
                .map(|member| &member.zone)
                .collect::<BTreeSet<_>>()
                .len()
                .min(n.into())
        };
        (next.homes_count(n) >= layout.homes_count(n) && zones(&next) >= zones(layout) && self.has_room(&next))
            .then_some(next)
    }

    /// Whether the members that get more partitions have room for them, by what the others use now.
    fn has_room(&self, next: &Layout) -> bool {
        let places = |layout: &Layout, node| {
            layout
                .partitions()
                .filter(|at| layout.new_homes(*at, N_DEFAULT).contains(&node))
                .count() as u128
        };
        let describe = |member: &Member| {
            let facts = self.membership.gossip.facts_of(member.id)?;
            Some((
                places(self.layout(), member.id),
                places(next, member.id),
                u128::from(facts.disk_used_bytes),
                u128::from(facts.disk_total_bytes),
            ))
        };
        let Some(disks) = next.serving().map(describe).collect::<Option<Vec<_>>>() else {
            return false;
        };
        let place_bytes = disks
            .iter()
            .filter_map(|(before, _, used, _)| used.checked_div(*before))
            .max()
            .unwrap_or(0);
        disks.iter().all(|(before, after, used, total)| {
            after <= before || (used + (after - before) * place_bytes) * 100 <= total * USED_PERCENT_MAX
        })
    }
}
