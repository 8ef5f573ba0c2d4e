//! Chooses the members that a listing asks about a shard, and how long it waits for them (rules Q3, Q4).

use alloc::vec::Vec;

use crate::coordinators::CoordinatorStep;
use crate::coordinators::half::read_tally;
use crate::coordinators::hint_holders::{HintHolders, absent_stand_ins, is_answering, is_in_doubt, is_worth_waiting};
use crate::coordinators::list::{ListOp, ShardFetch, Stage};
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::stand_ins::{HostRanking, seat_stand_in};
use crate::types::ids::{NodeId, Partition};
use crate::types::quorum::{QuorumState, Vote};
use crate::wire::request::ReadFault;

impl ListOp {
    /// Chooses the nodes that a listing queries about a shard: R homes that are up, stand-ins if there are too few, and
    /// hint holders. Also returns how many of those nodes count among the R.
    pub(super) fn copies_of(
        &mut self,
        step: &CoordinatorStep<'_>,
        shard: usize,
    ) -> Result<(Vec<NodeId>, usize), ReadFault> {
        let (settings, partition, layout) = (self.list.settings, self.partitions[shard], step.layout());
        let mut tally = read_tally(step, partition, &settings);
        let rank = |node: &NodeId| (self.is_slow(step, *node), step.distance_to(*node));
        let mut homes: Vec<NodeId> = tally.homes().collect();
        homes.sort_by_key(rank);
        for home in homes.iter().copied() {
            if !self.can_be_asked(step, shard, home) {
                tally.set(home, Vote::Down);
            } else if tally.wants(home, 0) {
                tally.set(home, Vote::Asked);
            }
        }
        let down: Vec<NodeId> = tally.with(Vote::Down).collect();
        // Use stand-ins only if at least one home answers. A page from stand-ins alone would lack objects, and a client
        // that synchronises with that page would delete its copies of them.
        if settings.sloppy && tally.has_home_with(Vote::Asked) {
            for home in &down {
                if !tally.wants_stand_in(*home) {
                    continue;
                }
                let ranking = HostRanking::new(step, &mut tally, *home);
                let others = layout
                    .preference_list(partition)
                    .filter(|node| tally.get(*node).is_none() && self.can_be_asked(step, shard, *node));
                if let Some(node) = others.min_by_key(|node| ranking.of(*node)) {
                    seat_stand_in(step, &mut tally, *home, node);
                }
            }
        }
        if tally.verdict() == QuorumState::Unreachable {
            let (needed, reached) = (tally.needed() as u8, tally.possible() as u8);
            return Err(ReadFault::Unavailable { needed, reached, down });
        }
        let mut copies = tally.asked();
        copies.sort_by_key(rank);
        self.page.by_stand_ins |= tally.stand_ins(Vote::Asked).next().is_some();
        let counted = copies.len();
        self.add_holders(step, shard, &mut copies);
        Ok((copies, counted))
    }

    fn is_slow(&self, step: &CoordinatorStep<'_>, node: NodeId) -> bool {
        self.avoid.contains(&node) || self.silent_holders.contains(&node) || step.is_unresponsive(node)
    }

    /// Whether a shard's home or stand-in is unavailable, so that one slow member may hold a write's only other copy.
    fn lacks_a_holder(&self, step: &CoordinatorStep<'_>, shard: usize) -> bool {
        let (settings, partition) = (&self.list.settings, self.partitions[shard]);
        (step.layout().homes(partition, settings.copies())).any(|home| !step.is_up(home))
            || self.abstaining.iter().any(|(of, _)| *of == partition)
            || !self.silent_holders.is_empty()
            || absent_stand_ins(step, settings, partition) > 0
    }

    /// Whether a plain listing keeps waiting for late members that its quorum does not need (rule Q3). It waits for
    /// every holder of hints, but for a further home only if the missing members may hold all copies of a write.
    pub(super) fn waits_for_holders(&self, step: &CoordinatorStep<'_>, late: &[NodeId]) -> bool {
        let may_hide_a_write = |fetch: &ShardFetch| {
            let mut homes = (step.layout()).homes(self.partitions[fetch.shard], self.list.settings.copies());
            homes.any(|home| !fetch.copies.contains(&home)) || self.lacks_a_holder(step, fetch.shard)
        };
        let needs_all =
            self.stage == Stage::Holders || late.len() >= self.list.settings.w.into() || step.layouts().is_behind();
        let mut awaited = self.beyond_quorum(late);
        awaited.retain(|node| {
            needs_all || (self.fetch.iter()).any(|fetch| fetch.copies.contains(node) && may_hide_a_write(fetch))
        });
        is_worth_waiting(step, &awaited, self.asked_us, self.deadline_us)
    }

    /// The late members that a plain listing can do without.
    fn beyond_quorum(&self, late: &[NodeId]) -> Vec<NodeId> {
        let is_beyond = |node: &NodeId| self.whole.is_none() && !self.is_counted(*node, &self.asked[node]);
        late.iter().copied().filter(is_beyond).collect()
    }

    /// Stops asking all late members that the quorum does not need. Each timeout doubles the next one, so dropping five
    /// members one by one would exceed the deadline.
    pub(super) fn drop_silent_holders(&mut self, step: &CoordinatorStep<'_>, late: &[NodeId]) {
        let dropped = self.beyond_quorum(late);
        self.absent_holders
            .extend(dropped.iter().filter(|node| !is_answering(step, **node)));
        self.silent_holders.extend(dropped);
    }

    /// Lets the listing ask the long silent members again, if one of them has returned. Returns whether one has.
    pub(super) fn readmit_holders(&mut self, step: &CoordinatorStep<'_>) -> bool {
        let has_returned = self.absent_holders.iter().any(|node| is_answering(step, *node));
        if has_returned {
            let absent = core::mem::take(&mut self.absent_holders);
            self.silent_holders.retain(|node| !absent.contains(node));
        }
        has_returned
    }

    /// Whether a listing can query `node` about a shard: the node is up and does not abstain.
    pub(super) fn can_be_asked(&self, step: &CoordinatorStep<'_>, shard: usize, node: NodeId) -> bool {
        step.is_up(node) && !self.abstaining.contains(&(self.partitions[shard], node))
    }

    /// How many copies of each shard the listing needs for its read quorum.
    pub(super) fn needed(&self, step: &CoordinatorStep<'_>) -> usize {
        read_tally(step, Partition(0), &self.list.settings).needed()
    }

    /// Adds to `copies` the holders of hints for a shard's partition, and all homes if R of them may have missed a
    /// write (rule Q3). None of them counts among the R.
    fn add_holders(&self, step: &CoordinatorStep<'_>, shard: usize, copies: &mut Vec<NodeId>) {
        let (settings, partition) = (&self.list.settings, self.partitions[shard]);
        let mut holders = HintHolders::of(step, settings, partition).pending().to_vec();
        if is_in_doubt(step, settings, partition) {
            let mut homes = Vec::from_iter(step.layout().homes(partition, settings.copies()));
            let slow_count = homes.iter().filter(|home| self.is_slow(step, **home)).count();
            // One silent home cannot hide a write, so the listing need not wait for its timeout.
            let skips_slow = slow_count == 1 && !self.lacks_a_holder(step, shard);
            homes.retain(|home| is_answering(step, *home) && !(skips_slow && self.is_slow(step, *home)));
            holders.extend(homes);
        }
        for node in holders {
            if self.can_be_asked(step, shard, node) && !self.silent_holders.contains(&node) && !copies.contains(&node) {
                copies.push(node);
            }
        }
    }
}
