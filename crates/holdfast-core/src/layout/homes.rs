//! The homes of a partition. A settled layout has one set of them. A joint layout has the old and
//! the new homes, and a request needs a quorum of each (rules B2, L3).

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::layout::{COPIES_BESIDE_WITNESS, Layout, MemberRole};
use crate::types::bucket::Copies;
use crate::types::ids::{NodeId, Partition};
use crate::types::quorum::{Tally, Vote, majority};

/// The N of the registry, which means all members. Members that serve no data hold it too, but count in no quorum.
/// Beside a witness, only the three homes of the first partition count (rule W4).
pub const N_ALL: u8 = u8::MAX;

/// The preference lists of the old or the new homes.
#[derive(Clone, Copy)]
pub(super) struct Lists<'a> {
    lists: &'a [Vec<NodeId>],
    witness: Option<NodeId>,
}

impl<'a> Lists<'a> {
    pub(super) const fn new(lists: &'a [Vec<NodeId>], witness: Option<NodeId>) -> Self {
        Self { lists, witness }
    }

    pub(super) const fn partition_count(self) -> usize {
        self.lists.len()
    }

    /// All serving members, in the order of a partition's list.
    pub(super) fn of(self, partition: Partition) -> &'a [NodeId] {
        &self.lists[usize::from(partition.0) % self.lists.len()]
    }

    /// Caps an N beside a witness: the homes of a record end with it, and those of a chunk before it.
    fn capped(self, n: u8, of_chunks: bool) -> u8 {
        let homes_max = COPIES_BESIDE_WITNESS as u8 + u8::from(!of_chunks || n == N_ALL);
        self.witness.map_or(n, |_| n.min(homes_max))
    }

    /// The first `n` members of a list, as far as a witness allows.
    fn homes(self, partition: Partition, n: u8, of_chunks: bool) -> &'a [NodeId] {
        let are_voters = self.witness.is_some() && n == N_ALL;
        let list = self.of(if are_voters { Partition(0) } else { partition });
        &list[..usize::from(self.capped(n, of_chunks).max(1)).min(list.len())]
    }

    /// The first `width` members of a list that can hold a fragment (rule E2). A witness cannot.
    pub(super) fn slot_holders(self, partition: Partition, width: usize) -> impl Iterator<Item = NodeId> + use<'a> {
        let members = self.of(partition).iter().copied();
        members.filter(move |node| Some(*node) != self.witness).take(width)
    }
}

impl Layout {
    pub(super) fn new_lists(&self) -> Lists<'_> {
        Lists::new(&self.lists, self.witness)
    }

    pub(super) fn old_lists(&self) -> Lists<'_> {
        (self.old.as_ref()).map_or_else(|| self.new_lists(), |old| Lists::new(&old.lists, old.witness))
    }

    /// How many homes a key has in a bucket with this `n`, once the layout is settled (rule B2).
    #[must_use]
    pub fn homes_count(&self, n: impl Into<Copies>) -> usize {
        self.new_homes(Partition(0), n).len()
    }

    /// The N of a bucket's uncoded chunks, for the old homes and for the new ones. Unlike [`Self::n_of`], it ends before
    /// a witness, so that the first N members of a preference list are the chunk's homes (rule W2).
    #[must_use]
    pub fn chunk_n(&self, copies: Copies) -> [u8; 2] {
        let [old, new] = self.n_of(self.chunk_copies(copies));
        [self.old_lists().capped(old, true), self.new_lists().capped(new, true)]
    }

    /// The preference list of a partition: all members, best first.
    pub fn preference_list(&self, partition: Partition) -> impl Iterator<Item = NodeId> + '_ {
        self.new_lists().of(partition).iter().chain(self.roles.keys()).copied()
    }

    /// The homes that a partition has once the layout is settled.
    #[must_use]
    pub fn new_homes(&self, partition: Partition, n: impl Into<Copies>) -> &[NodeId] {
        let n: Copies = n.into();
        self.new_lists().homes(partition, self.n_of(n)[1], n.of_chunks)
    }

    /// The homes that hold the writes acknowledged under earlier layouts. In a settled layout, these are all homes.
    pub fn old_homes(&self, partition: Partition, n: impl Into<Copies>) -> impl Iterator<Item = NodeId> {
        let homes = self.old_list(partition, n).iter().copied();
        homes.filter(|home| !self.is_given_up(*home))
    }

    fn is_given_up(&self, node: NodeId) -> bool {
        self.gives_up() && self.role(node) == Some(MemberRole::Gone)
    }

    /// A partition's old homes, including removed ones that the operator has given up.
    pub(crate) fn old_list(&self, partition: Partition, n: impl Into<Copies>) -> &[NodeId] {
        let n: Copies = n.into();
        self.old_lists().homes(partition, self.n_of(n)[0], n.of_chunks)
    }

    /// The members that served in the last settled layout.
    pub(crate) fn old_serving(&self) -> &[NodeId] {
        self.old_lists().of(Partition(0))
    }

    /// All nodes that store the keys of a partition in a bucket with this `n`, the old homes first.
    pub fn homes(&self, partition: Partition, n: impl Into<Copies>) -> impl Iterator<Item = NodeId> {
        let n: Copies = n.into();
        let old = self.old_list(partition, n);
        let new = if self.is_joint() {
            self.new_homes(partition, n)
        } else {
            &[]
        };
        let members = if n.n == N_ALL { &self.members[..] } else { &[] };
        let others = members
            .iter()
            .map(|member| member.id)
            .filter(|node| !new.contains(node));
        let further = new.iter().copied().chain(others).filter(|node| !old.contains(node));
        self.old_homes(partition, n).chain(further)
    }

    /// Whether a node is a home of a partition in a bucket with this `n`.
    #[must_use]
    pub fn is_home(&self, node: NodeId, partition: Partition, n: impl Into<Copies>) -> bool {
        self.homes(partition, n).any(|home| home == node)
    }

    /// Whether two nodes compare the keys of a partition (rule A1). New homes are left out, because a separate pass
    /// fills them and moves each row once (rule L5).
    pub(crate) fn are_both_old_homes(&self, nodes: [NodeId; 2], partition: Partition, n: Copies) -> bool {
        let old = self.old_list(partition, n);
        n.n == N_ALL || nodes.iter().all(|node| old.contains(node))
    }

    /// The members that choose the next layout (rule L2). In a joint layout the old members vote, so that they can
    /// cancel a change whose new members have died. If a forced layout has given up the witness and both other voters,
    /// the remaining members vote, because they hold the registry, too.
    pub fn voters(&self) -> impl Iterator<Item = NodeId> + '_ {
        let voters = self.old_list(Partition(0), N_ALL);
        let are_given_up = voters.iter().all(|voter| self.is_given_up(*voter));
        self.remaining(if are_given_up { self.old_serving() } else { voters })
    }

    /// Whether `is_counted` holds for a majority of the voters.
    pub fn has_voter_majority(&self, is_counted: impl Fn(&NodeId) -> bool) -> bool {
        self.voters().filter(is_counted).count() >= majority(self.voters().count())
    }

    /// The members that served in the last settled layout, and were not given up. Without a witness they are the
    /// voters.
    pub fn old_members(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.remaining(self.old_serving())
    }

    /// The given members without those that were given up, or taken over from.
    fn remaining<'a>(&'a self, members: &'a [NodeId]) -> impl Iterator<Item = NodeId> + 'a {
        let members = members.iter().copied();
        members.filter(|node| !self.is_given_up(*node) && !self.taken_over_from().contains(node))
    }

    /// The only old home, while a cluster grows from a single node.
    #[must_use]
    pub fn sole_old_home(&self) -> Option<NodeId> {
        match self.old_serving() {
            [only] if self.is_joint() => Some(*only),
            _ => None,
        }
    }

    /// Whether the old homes send their chunks before the layout is settled. Where keys get more homes, the settled
    /// layout would otherwise promise copies that do not exist yet (rule L5). The removal of a dead member does not
    /// wait for the chunks.
    #[must_use]
    pub fn sends_chunks_first(&self) -> bool {
        self.sole_old_home().is_some()
            || self.changing_copies().any(|(_, [old, new])| new > old) && self.with_role(MemberRole::Gone).is_empty()
    }

    /// A quorum counter for the answers of a partition's homes. `needed` maps a number of homes to its quorum.
    pub fn tally(&self, partition: Partition, n: impl Into<Copies>, needed: impl Fn(usize) -> usize) -> Tally {
        let n: Copies = n.into();
        let new = self.new_homes(partition, n);
        if !self.is_joint() && n.n != N_ALL {
            return Tally::new(new.iter().copied(), needed(new.len()));
        }
        let old: Vec<NodeId> = self.old_homes(partition, n).collect();
        let old_needed = needed(self.old_list(partition, n).len());
        Tally::joint(self.homes(partition, n), [(&old, old_needed), (new, needed(new.len()))])
    }

    /// Recounts a request's quorum against this layout, for assertions. Distinct nodes must have answered for enough of
    /// the old homes and of the new ones (rules Q1, L3, L4).
    pub(crate) fn has_quorum(
        &self,
        tally: &Tally,
        partition: Partition,
        n: Copies,
        needed: impl Fn(usize) -> usize,
    ) -> bool {
        let answerer = |home: &NodeId| {
            let mut answers = tally
                .with(Vote::Yes)
                .map(|home| (home, home))
                .chain(tally.stand_ins(Vote::Yes));
            answers.find(|(seat, _)| seat == home).map(|(_, node)| node)
        };
        let old = Vec::from_iter(self.old_homes(partition, n));
        [old.as_slice(), self.new_homes(partition, n)].iter().all(|homes| {
            BTreeSet::from_iter(homes.iter().filter_map(answerer)).len() >= needed(homes.len()).min(homes.len())
        })
    }

    /// [`Self::has_quorum`] with the R or W that the quorum counter `tally` was made for.
    pub(crate) fn confirms_quorum(&self, tally: &Tally, partition: Partition, n: Copies) -> bool {
        self.has_quorum(tally, partition, n, |_| tally.needed_of_each_set())
    }

    /// Whether a node must copy a partition's keys from the old homes before the layout is settled (rule L5). If the
    /// set of homes shrinks, staying homes must copy too, because a write may lie on too few of them.
    pub(crate) fn must_fill(&self, node: NodeId, partition: Partition, n: Copies) -> bool {
        let (old, new) = (self.old_list(partition, n), self.new_homes(partition, n));
        new.contains(&node) && (!old.contains(&node) || new.len() < old.len())
    }

    /// Whether so many homes are too few to rely on copies that nobody has read (rule U2). That holds for one home, and in
    /// a cluster of two members, which can lose neither.
    pub(crate) fn are_homes_scarce(&self, count: usize) -> bool {
        count == 1 || self.serving().nth(2).is_none()
    }

    /// Whether a node must read its copy of a partition, because it is the first of the few homes that stay while another
    /// gives up its copy (rule U2). A removed member drops nothing, and could mend nothing. Every member has a copy of the
    /// registry.
    pub(crate) fn leaves_last_copy_on(&self, node: NodeId, partition: Partition, n: Copies) -> bool {
        let (old, new) = (self.old_list(partition, n), self.new_homes(partition, n));
        let drops_copy = |home: &NodeId| !new.contains(home) && self.role(*home) != Some(MemberRole::Gone);
        let has_copy = |home: &&NodeId| n.n == N_ALL || old.contains(home);
        self.are_homes_scarce(new.len()) && new.iter().find(has_copy) == Some(&node) && old.iter().any(drops_copy)
    }

    /// How many old homes a new home must copy from, so that they intersect every majority.
    pub(crate) fn sources_needed(&self, n: impl Into<Copies>) -> usize {
        let count = self.old_list(Partition(0), n).len();
        count - majority(count) + 1
    }

    /// Whether enough new homes are filled for the layout to settle, for the buckets with this `n` (rule L3).
    pub(crate) fn may_settle(&self, n: impl Into<Copies> + Copy, is_filled: impl Fn(NodeId) -> bool) -> bool {
        self.partitions().all(|partition| {
            let (old, new) = (self.old_list(partition, n), self.new_homes(partition, n));
            let filled = new.iter().filter(|home| is_filled(**home)).count();
            new.iter().all(|home| old.contains(home) || is_filled(*home))
                && (new.len() >= old.len() || filled >= majority(new.len()))
        })
    }
}
