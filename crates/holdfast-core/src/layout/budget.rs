//! The failure budget: how many more members or hosts the cluster can lose (rule T1). The status, removals, the
//! autopilot and maintenance all use this one calculation.
//!
//! Losses count across the whole cluster, and not by partition, because any serving member may be a stand-in.
//!
//! **Weak**: the budget is only as recent as gossip, and ignores writes whose client asked for a lower W.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::layout::FailureUnit::{Host, Member, Zone};
use crate::layout::copies::DEFAULT_ROW;
use crate::layout::{CodeFacts, FailureUnit, Layout, Losses, MemberRole, N_ALL, QuorumsInUse};
use crate::types::erasure::Code;
use crate::types::ids::{NodeId, Partition};
use crate::types::planted::Planted;
use crate::types::quorum::{ZoneRule, majority};

/// How many more members or hosts may fail, in the worst case. *Disks* means members, also in a cluster of nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Budget {
    /// How many members may be lost while every acknowledged write stays readable.
    pub disks: usize,
    /// How many whole hosts may be lost, instead of single members, while all requests still succeed.
    pub hosts: usize,
    /// How many of several zones may be lost. No removal relies on this, as a silent zone may accept writes alone.
    pub zones: usize,
    /// How many members may be lost while all requests still succeed. This is below `disks` if the last loss leaves a
    /// read-only half of a machine (rule T5).
    pub writable_disks: usize,
    /// How many members may be lost without losing an acknowledged write, although requests may fail.
    pub durable_disks: usize,
    /// Whether the members already lost may hold the only intact copies of some writes. If so, the budget is 0.
    pub is_exceeded: bool,
    pub service: Service,
}

/// Which requests the surviving members can serve now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Service {
    Full,
    /// Half of a single machine's disks are left, and serve only reads (rule T5).
    ReadOnly,
    /// Too few members are left for the quorums of some requests.
    Partial,
}

/// The reason why every acknowledged write survives the loss of a set of members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Cover {
    /// The lost members are fewer than any write quorum, and `left` more members may be lost.
    Count { left: usize },
    /// The lost members share one host, and every write is on several hosts. Writes may not be so spread while chunks
    /// move, so no layout settles until the lost members have all returned or been removed.
    Host,
}

/// For a margin that counts no present losses.
const NONE_LOST: fn(&NodeId) -> bool = |_| false;

/// A set of homes, and how many of them a request needs.
type HomeSet<'a> = (&'a [NodeId], usize);

impl Layout {
    /// Computes how many more members, hosts or zones the cluster can lose.
    #[must_use]
    pub fn budget(&self, facts: &CodeFacts, losses: &Losses) -> Budget {
        let budget = self.budget_without(&losses.down, facts, losses);
        // A cut makes requests fail, but destroys nothing. So it changes neither `durable_disks` nor `is_exceeded`.
        let ways = losses.ways_around_cuts().into_iter().filter(|way| !way.is_empty());
        let around = ways.map(|cut_off| self.budget_without(&(&losses.down | &cut_off), facts, losses));
        let best = around.max_by_key(|way| (way.service == Service::Full, way.writable_disks, way.hosts, way.zones));
        best.map_or(budget, |best| Budget {
            // Half of a machine serves reads only while the other half is down, and not while that is cut off (rule T5).
            disks: best.writable_disks,
            service: match best.service {
                Service::Full => Service::Full,
                Service::ReadOnly | Service::Partial => Service::Partial,
            },
            durable_disks: budget.durable_disks,
            is_exceeded: budget.is_exceeded,
            ..best
        })
    }

    /// The budget without the `down` members, if all others reach each other.
    fn budget_without(&self, down: &BTreeSet<NodeId>, facts: &CodeFacts, losses: &Losses) -> Budget {
        let (quorums, lost) = (self.quorums_of(facts), self.lost_members(down, facts));
        let cover = self.cover_with(&lost, &quorums, facts);
        // A refilling spare may have been a stand-in during a cancelled change. Most spares have held nothing, so
        // it lowers the number of further losses that the budget allows, but never makes the budget exceeded.
        let unsound = &self.unsound_members(&(&lost | &losses.damaged), facts) | &facts.refilling;
        let durable_disks = match self.cover_with(&unsound, &quorums, facts) {
            Some(Cover::Count { left }) => left.saturating_sub(self.fall_at_settling(facts)),
            _ => 0,
        };
        // Members that are being removed do not by themselves exceed the budget: the operator has accepted their loss.
        let has_undecided = lost.iter().any(|node| self.role(*node) != Some(MemberRole::Gone));
        let is_exceeded = cover.is_none() && has_undecided;
        // Damage fails only requests for the damaged objects, so it does not change the reported `Service`.
        let with_damaged = self.unsound_members(&lost, facts);
        let is_exceeded_by_damage =
            has_undecided && with_damaged != lost && self.cover_with(&with_damaged, &quorums, facts).is_none();

        let sets = self.home_sets(facts);
        let margin = |unit, absent: &BTreeSet<NodeId>| {
            let of_set = |(homes, needed): &HomeSet<'_>| self.margin(*homes, *needed, unit, |at| absent.contains(at));
            sets.iter().map(of_set).min().flatten().filter(|_| !is_exceeded)
        };
        let spare = margin(Member, &lost);
        // A home refuses writes of a damaged record, whose repair would wait for a lost home (rule D2).
        let writable_disks = margin(Member, &with_damaged).unwrap_or(0).min(durable_disks);
        let until_half = self.losses_until_half(&lost, facts).filter(|_| !is_exceeded);
        let ends_in_half = |count: &usize| *count == writable_disks + 1 && *count <= durable_disks;

        // During a layout change the budget allows no loss of a whole host or zone: `Cover::Host` may end any moment.
        // A moved member has the same effect, because writes are spread by the hosts that the layout names (rule K6).
        let survives_any = |unit| {
            unsound.is_empty()
                && !self.is_joint()
                && losses.moved.is_empty()
                && self.are_writes_in_several(unit, &quorums)
                && margin(unit, &unsound) > Some(0)
        };
        let has_crossed = !facts.has_hints && facts.stray_holders.is_empty();
        let do_zones_count =
            !self.has_stand_ins_within_zones() || self.settings.zones.rule != ZoneRule::Ignored && has_crossed;
        let budget = Budget {
            disks: until_half.filter(ends_in_half).unwrap_or(writable_disks),
            hosts: (self.with_moved_members(losses).as_ref().unwrap_or(self))
                .hosts_within(writable_disks, &lost, facts)
                .max((self.settings.members_are_disks && survives_any(Host)).into()),
            zones: (do_zones_count && survives_any(Zone)).into(),
            writable_disks,
            durable_disks,
            is_exceeded: is_exceeded || is_exceeded_by_damage,
            service: match (spare, until_half) {
                (Some(_), _) => Service::Full,
                (None, Some(0)) => Service::ReadOnly,
                (None, _) => Service::Partial,
            },
        };
        debug_assert!(
            !budget.is_exceeded || budget.disks + budget.durable_disks + budget.hosts + budget.zones == 0,
            "rule T1: an exceeded budget promises nothing"
        );
        debug_assert!(
            facts.planted.is_some()
                || budget.disks == 0
                || budget.disks + unsound.len() < self.default_settings().w.into(),
            "rule T1: the losses so far and the promised ones are fewer than W"
        );
        budget
    }

    /// The members that count as lost: down, refilling, uncovered or being removed, except for spares without writes.
    pub(crate) fn lost_members(&self, down: &BTreeSet<NodeId>, facts: &CodeFacts) -> BTreeSet<NodeId> {
        let gone = self.with_role(MemberRole::Gone);
        let refilling = (facts.refilling.iter()).filter(|node| self.role(**node) != Some(MemberRole::Spare));
        let absent = down.iter().chain(refilling).chain(&self.uncovered).chain(&gone);
        absent
            .copied()
            .filter(|node| self.may_hold_writes(*node, facts))
            .collect()
    }

    /// The [lost members](Self::lost_members) plus the damaged ones. A removal must be safe without them all (rule R5).
    pub(crate) fn unsound_members(&self, down: &BTreeSet<NodeId>, facts: &CodeFacts) -> BTreeSet<NodeId> {
        self.lost_members(&(down | &facts.damaged), facts)
    }

    /// Whether a member may hold acknowledged writes. Gossip does not say whether a spare's hints have counted for a
    /// quorum, so we assume that they have.
    fn may_hold_writes(&self, node: NodeId, facts: &CodeFacts) -> bool {
        !self.is_spare_or_drained_spare(node) || facts.stray_holders.contains(&node)
    }

    /// The reason why the budget covers the loss of the `lost` members. `None` if they may hold the only copies of a
    /// write, or too many of its fragments.
    pub(crate) fn cover(
        &self,
        lost: &BTreeSet<NodeId>,
        quorums: &QuorumsInUse,
        planted: Option<Planted>,
    ) -> Option<Cover> {
        let remembered = self.moving.filter(|_| !Planted::EarlierRemovalForgotten.is(planted));
        let removed = remembered.map_or(0, |moving| usize::from(moving.removed));
        self.cover_beside(removed, lost, quorums, planted)
    }

    /// Whether the budget covers members that discard their rows but keep their pieces (rule R3). Accepted single copies
    /// (rule W3) affect no rows, and are ignored. Otherwise a damaged member and the handover would deadlock.
    pub(crate) fn covers_rows(
        &self,
        lost: &BTreeSet<NodeId>,
        quorums: &QuorumsInUse,
        planted: Option<Planted>,
    ) -> bool {
        let moving = self.moving.filter(|moving| !moving.are_rows_whole);
        let removed = moving.map_or(0, |moving| usize::from(moving.removed));
        self.cover_beside(removed, lost, quorums, planted).is_some()
    }

    fn cover_beside(
        &self,
        removed: usize,
        lost: &BTreeSet<NodeId>,
        quorums: &QuorumsInUse,
        planted: Option<Planted>,
    ) -> Option<Cover> {
        let of_copies = self.spare_copies(quorums).saturating_sub(removed);
        // Each empty slot was left by a removed member, so count the larger of the two numbers and not their sum.
        let of_code = |code| {
            (self.spare_copies(quorums).min(Code::m(code).into()))
                .saturating_sub(removed.max(self.empty_slots_count(code)))
        };
        let allowed = self.codes_in_use().map(of_code).fold(of_copies, usize::min);
        let mut count = lost.len();
        if Planted::OnlyHomesCounted.is(planted) {
            let n = self.default_settings().n;
            let lost_homes = |at| self.homes_among(self.old_homes(at, n), lost);
            count = self.partitions().map(lost_homes).max().unwrap_or(0);
        }
        if let Some(left) = allowed.checked_sub(count) {
            return Some(Cover::Count { left });
        }
        let voters = self.old_list(Partition(0), N_ALL);
        let may_vote = |node: &&NodeId| self.old_witness().is_none() || voters.contains(node);
        let without_spares = lost.iter().filter(|node| !self.is_spare_or_drained_spare(**node));
        let is_covered = self.are_in_one_host(lost)
            && without_spares.filter(may_vote).count() < majority(voters.len())
            && self.settings.members_are_disks
            && self.are_writes_in_several(Host, quorums);
        is_covered.then_some(Cover::Host)
    }

    /// How many copies any acknowledged write can lose: the weakest bucket's W - 1.
    fn spare_copies(&self, quorums: &QuorumsInUse) -> usize {
        self.write_quorums(quorums)
            .iter()
            .map(|(_, w)| w - 1)
            .min()
            .unwrap_or(0)
    }

    /// By how much the weakest W falls when this layout settles. The budget subtracts this in advance, because the
    /// layout may settle at any moment, and a member lost within the higher budget could then not be removed.
    fn fall_at_settling(&self, facts: &CodeFacts) -> usize {
        let rows = facts.buckets.iter().copied().chain([DEFAULT_ROW]);
        let settled = rows.map(|row| self.effective_settings(row)[1]);
        let quorums = settled.map(|bucket| (bucket.n, bucket.w)).collect();
        (self.spare_copies(&self.quorums_of(facts))).saturating_sub(self.spare_copies(&quorums))
    }

    /// The N and the effective W of all buckets but the registry, whose majority is at least as large. A W above the
    /// majority adds nothing, because a new home copies from enough old ones to meet every majority (rule L5).
    fn write_quorums(&self, quorums: &QuorumsInUse) -> BTreeSet<(u8, usize)> {
        // The default N and W always count for the budget, because internal buckets are created with them on demand.
        let new = self.default_settings();
        let of_buckets = quorums.iter().copied().filter(|(n, _)| *n != N_ALL);
        let effective = |(n, w): (u8, u8)| {
            (
                n,
                usize::from(w).clamp(1, majority(self.old_list(Partition(0), n).len())),
            )
        };
        of_buckets.chain([(new.n, new.w)]).map(effective).collect()
    }

    pub(super) fn quorums_of(&self, facts: &CodeFacts) -> QuorumsInUse {
        let settings = facts.buckets.iter().map(|row| self.settled_settings(*row));
        settings.map(|bucket| (bucket.n, bucket.w)).collect()
    }

    /// Whether no quorum of homes fits into one host or zone. If so, rules K6, Z2 and E3 spread all other writes too.
    fn are_writes_in_several(&self, unit: FailureUnit, quorums: &QuorumsInUse) -> bool {
        let quorums = self.write_quorums(quorums);
        let keeps = |homes: &[NodeId], needed| self.margin(homes, needed, unit, NONE_LOST) > Some(0);
        let is_spread = |partition| {
            let keeps_k = |code: Code| keeps(&self.old_slot_holders(partition, code), code.k().into());
            // Any W of the homes may have a write, so one of them is left only if all but W - 1 are.
            let keeps_copy = |(n, w): &(u8, usize)| {
                let homes = self.old_list(partition, *n);
                keeps(homes, (homes.len() + 1).saturating_sub(*w))
            };
            quorums.iter().all(keeps_copy) && self.codes_in_use().all(keeps_k)
        };
        !self.is_moving_chunks() && self.partitions().all(is_spread)
    }

    /// Every set of homes of which some request needs a quorum. Uploads and conditional writes accept no stand-ins.
    fn home_sets(&self, facts: &CodeFacts) -> Vec<HomeSet<'_>> {
        let mut quorums = BTreeSet::from([(N_ALL, 0_usize, false), (N_ALL, 0, self.is_joint())]);
        for row in facts.buckets.iter().copied().chain([DEFAULT_ROW]) {
            // While N changes, requests still carry the bucket's old R and W, which may exceed a majority (rule B2).
            let of_row = self.overruled_quorum(&row, row.r.max(row.w)).unwrap_or(0);
            for (settings, is_new) in self.effective_settings(row).into_iter().zip([false, self.is_joint()]) {
                quorums.insert((settings.n, of_row.max(settings.r.max(settings.w).into()), is_new));
            }
        }
        let mut sets = Vec::new();
        for (n, wanted, is_new) in quorums {
            // One partition is enough for the registry, which has the same homes in all partitions.
            for at in self.partitions().take_while(|at| n != N_ALL || at.0 == 0) {
                let homes = if is_new {
                    self.new_homes(at, n)
                } else {
                    self.old_list(at, n)
                };
                let mut needed = wanted.clamp(majority(homes.len()), homes.len());
                // Once the operator has given up lost homes, a quorum needs at most the remaining old homes (rule G4).
                if !is_new && self.gives_up() {
                    needed = needed.min(self.old_homes(at, n).count());
                }
                sets.push((homes, needed));
            }
        }
        sets
    }

    /// How many more losses leave exactly half of a single machine's disks, if that half would serve reads (rule T5).
    fn losses_until_half(&self, lost: &BTreeSet<NodeId>, facts: &CodeFacts) -> Option<usize> {
        let disks = self.old_list(Partition(0), N_ALL);
        let may_serve = self.settings.members_are_disks
            && !self.is_joint()
            && disks.iter().all(|disk| !facts.refilling.contains(disk))
            && disks.len().is_multiple_of(2)
            && self.are_in_one_host(disks);
        (self.margin(disks, disks.len() / 2, Member, |disk| lost.contains(disk))).filter(|_| may_serve)
    }

    /// How many hosts, the largest first, can fail without losing more than `members_max` further members.
    fn hosts_within(&self, members_max: usize, lost: &BTreeSet<NodeId>, facts: &CodeFacts) -> usize {
        let members = self.members.iter().map(|member| &member.id);
        let left = members.filter(|node| !lost.contains(node) && self.may_hold_writes(**node, facts));
        let needed = left.clone().count().saturating_sub(members_max);
        self.margin(left, needed, Host, NONE_LOST).unwrap_or(0)
    }

    fn are_in_one_host<'a>(&self, nodes: impl IntoIterator<Item = &'a NodeId>) -> bool {
        self.margin(nodes, 1, Host, NONE_LOST).unwrap_or(0) == 0
    }

    /// Keeps the budget from rising with W until the chunks have moved, because older writes have fewer pieces. This
    /// settled layout records the increase of W as that many removed members.
    pub(crate) fn defer_raised_quorum(&mut self, joint: &Self, facts: &CodeFacts) {
        // Only the old members send chunks in a joint layout. One that began to leave earlier may still have some.
        let has_sent_all = joint.sends_chunks_first() && !joint.handles_pieces() && !joint.is_moving_chunks();
        if has_sent_all {
            return;
        }
        let [before, now] = [joint, &*self].map(|layout| layout.spare_copies(&layout.quorums_of(facts)));
        self.count_as_removed(now.saturating_sub(before));
    }

    /// Counts as removed the members that have left since `before` while they were refilling. They had nothing to hand
    /// over, so the pieces of their lost disks are missing until the other members have handed over.
    pub(crate) fn remember_lost_disks(&mut self, before: &Self, facts: &CodeFacts) {
        let has_left = |node: &&NodeId| self.role(**node).is_none() && before.may_hold_writes(**node, facts);
        let count = facts.refilling.iter().filter(has_left).count();
        self.count_as_removed(count);
    }

    /// Lowers the budget by `count` until all members have handed over their chunks.
    pub(super) fn count_as_removed(&mut self, count: usize) {
        if count > 0 {
            self.moving = Some(self.moving.unwrap_or_default().with_removed(count as u8));
        }
    }

    /// How many copies of a chunk with this number of homes the budget assumes to exist.
    pub(crate) fn copies_for_budget(&self, homes: usize) -> usize {
        majority(homes).max(self.default_settings().w.into()).min(homes)
    }
}
