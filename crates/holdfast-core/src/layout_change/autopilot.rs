//! Replaces a member that has been dead for an hour (rule L2). `duties.rs` does it at once for a disk that was swapped.
//!
//! The autopilot acts only if one member that holds data is down, and no other. Two that are cut off together
//! may be acknowledging writes that no other member has. It leaves a node alone that was stopped in order
//! or is in maintenance, and never lowers the number of copies, or of their zones or hosts. Neither does it leave a
//! slot empty, or lower what the fragments of a code survive (rule E8).
//!
//! **Weak**: in a joint layout it waits for the operator, also if the dead member keeps that layout from settling.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::layout::{Layout, LayoutChange, LayoutEdit, LayoutRefusal, Member, MemberRole, N_ALL};
use crate::layout_change::LayoutStep;
use crate::registry::N_DEFAULT;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::erasure::Code;
use crate::types::ids::{NodeId, Partition};
use crate::types::member::facts::Hinted;
use crate::types::member::state::MemberState;

/// Spares that are tried for one dead member. Each costs a new set of lists, computed under the core's lock.
const SPARES_TRIED_MAX: usize = 3;

/// Why the autopilot does not replace a member whose time is up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AutopilotObstacle {
    FewerCopies {
        now: usize,
        then: usize,
    },
    FewerZones {
        now: usize,
        then: usize,
    },
    FewerHosts {
        now: usize,
        then: usize,
    },
    /// Fewer members would serve than this code has fragments.
    EmptySlot {
        code: Code,
    },
    /// The fragments of this code would survive the loss of fewer hosts or zones.
    WeakerStripes {
        code: Code,
    },
    /// The file system of this member would be too full.
    NoRoom {
        member: NodeId,
        used_bytes: u64,
        incoming_bytes: u64,
        total_bytes: u64,
    },
    /// The dead member may hold the only copies of some writes (rule G4).
    OnlyCopies,
    /// An operator's removal would be refused as well, or a member's disk is not known yet.
    Refused,
}

impl AutopilotObstacle {
    /// No disk may be fuller than this after a replacement.
    pub const USED_PERCENT_MAX: u64 = 80;
}

impl LayoutStep<'_> {
    /// The member whose time is up. A restart of this node begins the wait again.
    pub(super) fn member_to_replace(&mut self) -> Option<NodeId> {
        let (layout, gossip) = (self.layout(), &self.membership().gossip);
        let mut down = layout
            .members()
            .iter()
            .map(|member| member.id)
            .filter(|node| !self.is_up(*node) && !self.holds_nothing(*node));
        let is_dead = |node| match gossip.state_of(self.now(), node, false) {
            // Its host has started again without it, as when a disk dies during a reboot.
            MemberState::Stopped => layout.is_one_of_several_disks(node),
            state => state == MemberState::Down,
        };
        let dead = down.next().filter(|node| {
            down.next().is_none()
                && layout.role(*node) == Some(MemberRole::Serving)
                && is_dead(*node)
                && !gossip.is_in_maintenance(*node)
        });
        let now_us = self.now().mono_us;
        let known = self.work.down_since_us.take().filter(|(node, _)| Some(*node) == dead);
        let wait_ms = layout.settings().replace_after_ms;
        if known.is_none() || wait_ms == 0 {
            self.work.stats.autopilot_blocked = None;
        }
        let (dead, since_us) = known.unwrap_or((dead?, now_us));
        let is_due = wait_ms > 0 && (now_us - since_us) / 1_000 >= wait_ms;
        // Planning is costly, so a replacement that is not possible is retried only after a tenth of the
        // wait. The other nine tenths count as served.
        let served_us = wait_ms.saturating_mul(1_000) / 10 * 9;
        let since_us = if is_due { now_us - served_us } else { since_us };
        self.work.down_since_us = Some((dead, since_us));
        is_due.then_some(dead)
    }

    /// A spare may still hold hints from a change that was cancelled, in which it was a stand-in.
    fn holds_nothing(&self, node: NodeId) -> bool {
        let facts = self.membership().gossip.facts_of(node);
        self.layout().is_spare_or_drained_spare(node) && facts.is_none_or(|facts| facts.hinted == Hinted::of(&[]))
    }

    /// A layout in which a spare has the places of the dead member, or else the others share them. If neither
    /// is possible, the obstacle is that of the best spare.
    pub(super) fn layout_without(&self, dead: NodeId) -> Result<Layout, AutopilotObstacle> {
        let is_usable = |spare: &NodeId| self.is_up(*spare) && !self.membership().gossip.is_in_maintenance(*spare);
        let spares = ranked_spares(self.layout(), dead).into_iter().filter(is_usable);
        let mut first_obstacle = None;
        for spare in spares.take(SPARES_TRIED_MAX) {
            match self.layout_with(dead, Some(spare)) {
                Ok(next) => return Ok(next),
                Err(obstacle) => first_obstacle = first_obstacle.or(Some(obstacle)),
            }
        }
        self.layout_with(dead, None)
            .map_err(|obstacle| first_obstacle.unwrap_or(obstacle))
    }

    fn layout_with(&self, dead: NodeId, spare: Option<NodeId>) -> Result<Layout, AutopilotObstacle> {
        let layout = self.layout();
        // A drained spare that is down goes as well. The next layout would wait for it to hand over its chunks.
        let mut removed = layout.with_role(MemberRole::Leaving);
        removed.retain(|node| !self.is_up(*node) && self.holds_nothing(*node));
        removed.push(dead);
        let replace = spare.map(|new| LayoutEdit::Replace { old: dead, new });
        let change = LayoutChange {
            edits: removed.into_iter().map(LayoutEdit::Remove).chain(replace).collect(),
            ..LayoutChange::default()
        };
        let next = self.plan(&change).map_err(|refusal| match refusal {
            LayoutRefusal::WouldLoseData(_) => AutopilotObstacle::OnlyCopies,
            _ => AutopilotObstacle::Refused,
        })?;
        let n = self
            .buckets()
            .registry()
            .quorums(layout)
            .into_iter()
            .map(|(n, _)| n)
            .filter(|n| *n != N_ALL)
            .fold(N_DEFAULT, u8::max);
        let [now, then] = [layout, &next].map(|layout| layout.homes_count(n));
        if then < now {
            return Err(AutopilotObstacle::FewerCopies { now, then });
        }
        let [now, then] = [layout, &next].map(|layout| least_spread(layout, n, |member| &member.zone));
        if then < now {
            return Err(AutopilotObstacle::FewerZones { now, then });
        }
        let [now, then] = [layout, &next].map(|layout| least_spread(layout, n, |member| &member.host));
        if then < now {
            return Err(AutopilotObstacle::FewerHosts { now, then });
        }
        require_slots(layout, &next)?;
        self.require_room(&next)?;
        Ok(next)
    }

    /// The members that get more partitions must have room for them.
    fn require_room(&self, next: &Layout) -> Result<(), AutopilotObstacle> {
        // Nobody knows how much of a store has which code. So each form is assumed to fill it, and the worst counts.
        let widths = self.layout().codes_in_use().map(Code::width).chain([N_DEFAULT]);
        let forms: Vec<(u8, u64)> = widths.map(|width| (width, self.place_bytes(width))).collect();
        for member in next.serving().map(|member| member.id) {
            let gained = |width| places(next, member, width).saturating_sub(places(self.layout(), member, width));
            let gains = forms.iter().map(|(width, bytes)| (gained(*width), *bytes));
            let incoming = gains
                .filter(|(count, _)| *count > 0)
                .map(|(count, bytes)| count.saturating_mul(bytes))
                .max();
            let facts = self.membership().gossip.facts_of(member);
            let facts = facts.ok_or(AutopilotObstacle::Refused)?;
            let (used_bytes, total_bytes) = (facts.disk_used_bytes, facts.disk_total_bytes);
            let incoming_bytes = incoming.unwrap_or(0);
            let percent_max = u128::from(AutopilotObstacle::USED_PERCENT_MAX);
            if incoming.is_some()
                && u128::from(used_bytes.saturating_add(incoming_bytes)) * 100 > u128::from(total_bytes) * percent_max
            {
                return Err(AutopilotObstacle::NoRoom {
                    member,
                    used_bytes,
                    incoming_bytes,
                    total_bytes,
                });
            }
        }
        Ok(())
    }

    /// The size of one of a partition's `width` copies or slots, estimated from this node's store. Gossip has only the
    /// usage of whole file systems, which includes other programs' data. That is the fallback, because
    /// it errs on the safe side.
    fn place_bytes(&self, width: u8) -> u64 {
        let per_place = |bytes: u64, node| bytes.checked_div(places(self.layout(), node, width));
        let by_file_system = |member: &Member| {
            let facts = self.membership().gossip.facts_of(member.id)?;
            per_place(facts.disk_used_bytes, member.id)
        };
        let by_store = self.work.stored_bytes.and_then(|bytes| per_place(bytes, self.me()));
        by_store
            .or_else(|| self.layout().serving().filter_map(by_file_system).max())
            .unwrap_or(0)
    }
}

/// Every code must have a member in each slot, and survive as much as before.
fn require_slots(layout: &Layout, next: &Layout) -> Result<(), AutopilotObstacle> {
    for code in layout.needed_codes() {
        if next.serving().count() < usize::from(code.width()) {
            return Err(AutopilotObstacle::EmptySlot { code });
        }
        if !next.survival_of(code).covers(layout.survival_of(code)) {
            return Err(AutopilotObstacle::WeakerStripes { code });
        }
    }
    Ok(())
}

/// The spares, the best successor of the dead member first. One of its host, or else of its zone, can take its
/// places without moving other data. Among equals, a zone or host that serves nothing yet keeps the copies
/// spread, and a large disk is the most likely to have room.
fn ranked_spares(layout: &Layout, dead: NodeId) -> Vec<NodeId> {
    let mut spares = layout.with_role(MemberRole::Spare);
    spares.sort_by_cached_key(|spare| {
        let (old, new) = layout.member(dead).zip(layout.member(*spare))?;
        let others = || layout.serving().filter(|other| other.id != dead);
        Some((
            new.host != old.host,
            new.zone != old.zone,
            others().any(|other| other.zone == new.zone),
            others().any(|other| other.host == new.host),
            Reverse(new.capacity_bytes),
        ))
    });
    spares
}

/// The fewest zones or hosts on which the `n` homes of any partition lie.
fn least_spread(layout: &Layout, n: u8, site: fn(&Member) -> &str) -> usize {
    let spread = |partition| {
        let homes = layout.new_homes(partition, n).iter();
        let sites: BTreeSet<&str> = homes.filter_map(|home| layout.member(*home)).map(site).collect();
        sites.len()
    };
    layout.partitions().map(spread).min().unwrap_or(0)
}

/// The number of partitions in which a member is among the first `width`.
fn places(layout: &Layout, node: NodeId, width: u8) -> u64 {
    let is_home = |at: &Partition| layout.new_homes(*at, width).contains(&node);
    layout.partitions().filter(is_home).count() as u64
}
