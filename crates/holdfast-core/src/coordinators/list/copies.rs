//! Chooses the members that a listing asks about a shard (rules Q3, Q4).

use alloc::vec::Vec;

use crate::coordinators::CoordinatorStep;
use crate::coordinators::half::read_tally;
use crate::coordinators::hint_holders::{absent_stand_ins, holders_deadline_us, holders_of, likely_holders};
use crate::coordinators::list::{ListOp, ShardFetch};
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
            || absent_stand_ins(step, settings, partition) > 0
    }

    /// Whether the listing has not queried a home or likely stand-in of this shard, because that member timed out earlier.
    fn skips_a_slow_holder(&self, step: &CoordinatorStep<'_>, fetch: &ShardFetch) -> bool {
        let (settings, partition) = (&self.list.settings, self.partitions[fetch.shard]);
        (step.layout().homes(partition, settings.copies()))
            .chain(likely_holders(step, settings, partition))
            .any(|node| self.is_slow(step, node) && !fetch.copies.contains(&node))
    }

    /// Whether `node` is queried in addition to the read quorum, and has not yet been unresponsive for 2 s (rule Q3).
    fn is_awaited_holder(&self, step: &CoordinatorStep<'_>, node: NodeId, fetches: &[usize]) -> bool {
        self.whole.is_none() && !self.is_counted(node, fetches) && !step.membership().is_long_silent(step.now(), node)
    }

    /// Whether a hint holder that timed out is retried, because this node's outdated layout explains that (rule L4).
    pub(super) fn retries_holder(&self, step: &CoordinatorStep<'_>, node: NodeId, fetches: &[usize]) -> bool {
        step.layouts().is_behind() && self.is_awaited_holder(step, node, fetches)
    }

    /// Whether the listing keeps waiting, because so many members are late or absent that only they may hold a write (rule Q3).
    pub(super) fn waits_for_holders(&self, step: &CoordinatorStep<'_>, late: &[NodeId]) -> bool {
        let are_w_silent = late.len() + self.silent_holders.len() >= self.list.settings.w.into();
        let lacks_a_holder = |at: &usize| {
            let fetch = &self.fetch[*at];
            self.lacks_a_holder(step, fetch.shard) || self.skips_a_slow_holder(step, fetch)
        };
        let may_hide_a_write = |(node, fetches): (&NodeId, &Vec<usize>)| {
            late.contains(node)
                && self.is_awaited_holder(step, *node, fetches)
                && (are_w_silent || fetches.iter().any(lacks_a_holder))
        };
        step.now().mono_us < holders_deadline_us(self.asked_us, self.deadline_us)
            && self.asked.iter().any(may_hide_a_write)
    }

    /// Stops querying all late members that the quorum does not need, once a read's wait for hint holders is over. Each
    /// timeout doubles the next one, so dropping five members one by one would exceed the deadline.
    pub(super) fn drop_silent_holders(&mut self, step: &CoordinatorStep<'_>, late: &[NodeId]) {
        if self.whole.is_some() || step.now().mono_us < holders_deadline_us(self.asked_us, self.deadline_us) {
            return;
        }
        for (node, fetches) in self.asked.iter().filter(|(node, _)| late.contains(node)) {
            if !self.is_counted(*node, fetches) && !self.retries_holder(step, *node, fetches) {
                self.silent_holders.push(*node);
            }
        }
    }

    /// Whether a listing can query `node` about a shard: the node is up and does not abstain.
    pub(super) fn can_be_asked(&self, step: &CoordinatorStep<'_>, shard: usize, node: NodeId) -> bool {
        step.is_up(node) && !self.abstaining.contains(&(self.partitions[shard], node))
    }

    /// How many copies of each shard the listing needs for its read quorum.
    pub(super) fn needed(&self, step: &CoordinatorStep<'_>) -> usize {
        read_tally(step, Partition(0), &self.list.settings).needed()
    }

    /// Adds to `copies` the nodes that hold hints for a shard's partition, this node included, and the nodes that may
    /// have a write that R homes have missed (rule Q3). None of them counts among the R.
    fn add_holders(&self, step: &CoordinatorStep<'_>, shard: usize, copies: &mut Vec<NodeId>) {
        let (partition, n) = (self.partitions[shard], self.list.settings.copies());
        let mut holders = holders_of(step, partition, n);
        let mut likely = likely_holders(step, &self.list.settings, partition);
        // One silent member cannot hide a write, so the listing need not wait for its timeout.
        if likely.iter().filter(|node| self.is_slow(step, **node)).count() == 1 && !self.lacks_a_holder(step, shard) {
            likely.retain(|node| !self.is_slow(step, *node));
        }
        holders.extend(likely);
        let me = step.me();
        if step.hints().index().are_of(partition) && !step.layout().is_home(me, partition, n) {
            holders.push(me);
        }
        for node in holders {
            if self.can_be_asked(step, shard, node) && !self.silent_holders.contains(&node) && !copies.contains(&node) {
                copies.push(node);
            }
        }
    }

    /// Repeats the last stage on the homes of each shard for which a hint holder has answered. A home may have answered
    /// before a handoff, and the holder after it had removed its hint (rule Q4).
    pub(super) fn ask_homes_again(&mut self, step: &CoordinatorStep<'_>) {
        for at in 0..self.fetch.len() {
            if core::mem::take(&mut self.fetch[at].must_reread_homes) {
                for copy in &self.fetch[at].copies {
                    if self.is_home(step, at, *copy) {
                        self.asked.entry(*copy).or_default().push(at);
                    }
                }
            }
        }
    }
}
