//! The autopilot replaces members that have been dead for an hour (rules L2, T4). `duties.rs` replaces swapped disks.
//!
//! The autopilot acts only if the budget covers all members that are away or damaged. A larger group may be behind a
//! network partition, and be acknowledging writes that no other member has. Or it may hold the last intact copy of
//! something (rule R5).
//!
//! It leaves alone a node that was stopped cleanly or is in maintenance, and the disks of a silent host. It never
//! lowers the number of copies, or of their zones or hosts. Nor does it leave a slot empty, or reduce the failures that
//! a stripe survives (rule E8).
//!
//! **Weak**: the timer restarts whenever a member goes down or returns.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::layout::{Cover, Layout, LayoutChange, LayoutEdit, LayoutRefusal, Member, MemberRole, N_ALL};
use crate::layout_change::LayoutStep;
use crate::registry::N_DEFAULT;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::erasure::Code;
use crate::types::event::ClusterEvent;
use crate::types::ids::{NodeId, Partition};
use crate::types::member::facts::Hinted;
use crate::types::member::state::MemberState;

/// How many sets of spares the autopilot tries for one outage. Each costs a rebalancing under the core's lock.
const SPARES_TRIED_MAX: usize = 3;

/// Why the autopilot does not replace a member that has been dead for long enough.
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
    /// After the replacement, fewer members would serve than this code has fragments.
    EmptySlot {
        code: Code,
    },
    /// After the replacement, the stripes of this code would survive the loss of fewer hosts or zones.
    WeakerStripes {
        code: Code,
    },
    /// The replacement would make this member's file system too full.
    NoRoom {
        member: NodeId,
        used_bytes: u64,
        incoming_bytes: u64,
        total_bytes: u64,
    },
    /// The replacement would have to wait for this member, which is stopped or in maintenance.
    MemberAway {
        member: NodeId,
    },
    /// The members that are away may hold the last intact copy of what is damaged on this member (rule R5).
    MemberDamaged {
        member: NodeId,
    },
    /// The members that are away may hold the only copies of some writes (rule T1).
    OnlyCopies,
    /// An operator's removal would be refused as well, or gossip has not reported some member's disk usage yet.
    Refused,
    /// The empty disks cannot replace the lost half of a machine (rule T6). `Notice::TakeOverRefused` has the reason.
    TakeOverRefused,
}

impl AutopilotObstacle {
    /// The highest usage, in percent, that any disk may reach through an automatic replacement.
    pub const USED_PERCENT_MAX: u64 = 80;
}

/// The members that hold data and are down.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Outage {
    down: BTreeSet<NodeId>,
    /// The down members that have failed, as opposed to being stopped on purpose. There is at least one.
    dead: Vec<NodeId>,
}

impl LayoutStep<'_> {
    /// The down members, once the same set has been down for `replace_after_ms`. They share one timer, which a restart
    /// of this node resets. With a timer for each, the last to reconnect after a long partition would be removed at
    /// once.
    pub(super) fn overdue_members(&mut self) -> Option<Outage> {
        let (outage, now_us) = (self.outage(), self.now().mono_us);
        let known = self
            .work
            .outage
            .take()
            .filter(|(known, _)| Some(known) == outage.as_ref());
        let wait_ms = self.layout().settings().replace_after_ms;
        let since_us = known.as_ref().map_or(now_us, |(_, since_us)| *since_us);
        let is_due = wait_ms > 0 && (now_us - since_us) / 1_000 >= wait_ms;
        if known.is_none() || wait_ms == 0 {
            self.work.stats.autopilot_blocked = None;
        }
        // No layout can be proposed during a poll or vote on one, so the dead members' timer is kept until then.
        if !is_due || self.work.steering > 0 || self.waits_while_joint() {
            self.work.outage = outage.map(|outage| (outage, since_us));
            return None;
        }
        // Planning is costly, so a replacement that is not possible is retried only after a tenth of the autopilot's
        // wait. For that, the outage's timer is set to nine tenths.
        let served_us = wait_ms.saturating_mul(1_000) / 10 * 9;
        self.work.outage = outage.clone().map(|outage| (outage, now_us - served_us));
        self.work.stats.autopilot_blocked = None;
        outage
    }

    fn outage(&self) -> Option<Outage> {
        let members = self.layout().members().iter().map(|member| member.id);
        let down = members.filter(|node| !self.is_up(*node) && self.layout().role(*node) != Some(MemberRole::Gone));
        let down: BTreeSet<NodeId> = down.filter(|node| !self.holds_nothing(*node)).collect();
        let dead = Vec::from_iter(down.iter().copied().filter(|node| self.is_dead(*node)));
        (!dead.is_empty()).then_some(Outage { down, dead })
    }

    fn is_dead(&self, node: NodeId) -> bool {
        let (layout, gossip) = (self.layout(), &self.membership().gossip);
        let state = gossip.state_of(self.now(), node, false);
        let has_failed = if layout.is_one_of_several_disks(node) {
            // A stopped disk counts as failed if its host has restarted without it, as when it dies during a reboot.
            let host = layout.member(node).map(|member| &member.host);
            let mut on_host = layout.members().iter().filter(|other| Some(&other.host) == host);
            state.is_down() && on_host.any(|other| self.is_up(other.id))
        } else {
            state == MemberState::Down
        };
        has_failed && !layout.is_spare_or_drained_spare(node) && !gossip.is_in_maintenance(node)
    }

    /// Whether a member is a spare without hints. A spare can have hints from being a stand-in in a cancelled change.
    fn holds_nothing(&self, node: NodeId) -> bool {
        let facts = self.membership().gossip.facts_of(node);
        self.layout().is_spare_or_drained_spare(node) && facts.is_none_or(|facts| facts.hinted == Hinted::of(&[]))
    }

    /// Plans the layout that replaces the dead members. Reports the members that it removes, or else the obstacle.
    pub(super) fn plan_replacement(&mut self, outage: &Outage) -> Option<Layout> {
        let next = self.layout_without(outage);
        self.work.stats.autopilot_blocked = next.as_ref().err().map(|obstacle| (outage.dead[0], *obstacle));
        let next = next.ok()?;
        for member in outage.dead.iter().copied() {
            if matches!(next.role(member), None | Some(MemberRole::Gone)) {
                self.tell(ClusterEvent::AutopilotRemoves { member });
            }
        }
        Some(next)
    }

    /// A layout without the dead members: spares replace some, and the remaining members share the rest of the data. If
    /// no such layout is possible, the error is the obstacle for the first choice of spares.
    fn layout_without(&self, Outage { down, dead }: &Outage) -> Result<Layout, AutopilotObstacle> {
        let cover = self.cover_of_removal(down).map_err(|damaged| match damaged {
            Some(member) => AutopilotObstacle::MemberDamaged { member },
            None => AutopilotObstacle::OnlyCopies,
        })?;
        let may_remove_some = cover != Cover::Host;
        if let Some(&member) = down.iter().find(|node| !may_remove_some && !dead.contains(node)) {
            return Err(AutopilotObstacle::MemberAway { member });
        }
        let (mut spares, mut first_obstacle) = (self.layout().with_role(MemberRole::Spare), None);
        spares.retain(|spare| self.is_up(*spare) && !self.membership().gossip.is_in_maintenance(*spare));
        for _ in 0..SPARES_TRIED_MAX {
            let pairs = self.layout().pair_with_spares(dead, &spares);
            let Some(&(_, worst)) = pairs.last() else { break };
            let obstacle = match self.layout_with(dead, &pairs) {
                Ok(next) => return Ok(next),
                Err(obstacle) => obstacle,
            };
            // With too few spares, we replace only the dead members that have one.
            let paired = Vec::from_iter(pairs.iter().map(|(old, _)| *old));
            if may_remove_some
                && paired.len() < dead.len()
                && let Ok(next) = self.layout_with(&paired, &pairs)
            {
                return Ok(next);
            }
            let unfit = match obstacle {
                AutopilotObstacle::NoRoom { member, .. } if spares.contains(&member) => member,
                _ => worst,
            };
            spares.retain(|spare| *spare != unfit);
            first_obstacle.get_or_insert(obstacle);
        }
        self.layout_with(dead, &[])
            .map_err(|obstacle| first_obstacle.unwrap_or(obstacle))
    }

    /// A layout that removes the `dead` members, checked for safety. `pairs` names the spares that replace some.
    fn layout_with(&self, dead: &[NodeId], pairs: &[(NodeId, NodeId)]) -> Result<Layout, AutopilotObstacle> {
        let layout = self.layout();
        // Also removes drained spares that are down, or the next layout would wait for them to hand over their chunks.
        let mut removed = layout.with_role(MemberRole::Leaving);
        removed.retain(|node| !self.is_up(*node) && self.holds_nothing(*node));
        removed.extend(dead);
        let replace = pairs.iter().map(|&(old, new)| LayoutEdit::Replace { old, new });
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
        // Refuses a joint layout that cannot settle without a down member: requests would only need more members.
        let is_awaited = |member: &NodeId| !self.is_up(*member) && !next.may_settle(n, |node| node != *member);
        if let Some(member) = next.serving().map(|member| member.id).find(is_awaited) {
            return Err(AutopilotObstacle::MemberAway { member });
        }
        self.require_room(&next)?;
        Ok(next)
    }

    /// Checks that the members that gain partitions in `next` have disk space for them.
    fn require_room(&self, next: &Layout) -> Result<(), AutopilotObstacle> {
        // How much data has which code is unknown. So we assume all data in each code in turn, and take the worst case.
        let codes = self.layout().codes_in_use().map(Some).chain([None]);
        let forms: Vec<(Option<Code>, u64)> = codes.map(|code| (code, self.place_bytes(code))).collect();
        for member in next.serving().map(|member| member.id) {
            let gained = |code| places(next, member, code).saturating_sub(places(self.layout(), member, code));
            let gains = forms.iter().map(|(code, bytes)| (gained(*code), *bytes));
            let incoming = gains
                .filter(|(count, _)| *count > 0)
                .map(|(count, bytes)| count.saturating_mul(bytes))
                .max();
            let Some(incoming_bytes) = incoming else { continue };
            let facts = self.membership().gossip.facts_of(member);
            let facts = facts.ok_or(AutopilotObstacle::Refused)?;
            let (used_bytes, total_bytes) = (facts.disk_used_bytes, facts.disk_total_bytes);
            let percent_max = u128::from(AutopilotObstacle::USED_PERCENT_MAX);
            if u128::from(used_bytes.saturating_add(incoming_bytes)) * 100 > u128::from(total_bytes) * percent_max {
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

    /// Estimates the bytes of one of a partition's slots of `code`, or of one copy, from this node's store. The
    /// fallback is the gossiped usage of whole file systems, which includes other programs' data and so errs on the safe side.
    fn place_bytes(&self, code: Option<Code>) -> u64 {
        let per_place = |bytes: u64, node| bytes.checked_div(places(self.layout(), node, code));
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

/// Checks that in `next` every erasure code has a member in each slot, and survives as many failures as before.
fn require_slots(layout: &Layout, next: &Layout) -> Result<(), AutopilotObstacle> {
    for code in layout.needed_codes() {
        if next.full_members().count() < usize::from(code.width()) {
            return Err(AutopilotObstacle::EmptySlot { code });
        }
        if !next.survival_of(code).covers(layout.survival_of(code)) {
            return Err(AutopilotObstacle::WeakerStripes { code });
        }
    }
    Ok(())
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

/// The number of partitions in which a member holds a fragment of `code`, or else one of the usual copies.
fn places(layout: &Layout, node: NodeId, code: Option<Code>) -> u64 {
    let is_home = |at: &Partition| layout.new_piece_homes(*at, code, N_DEFAULT).contains(&node);
    layout.partitions().filter(is_home).count() as u64
}
