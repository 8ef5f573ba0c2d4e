//! The layout of a cluster: its members, and the preference list of each partition (rules L1, L7).
//!
//! A layout never changes. The members of one layout choose the next (`change.rs`).

mod auto_code;
mod budget;
mod change;
mod code_edits;
mod codes;
mod conversion;
mod copies;
pub mod duty;
pub(crate) mod encode;
mod half;
mod homes;
mod invariants;
mod lineage;
mod margin;
pub(crate) mod optimise;
pub mod rebalance;
mod risk;
mod slots;
mod spares;
mod stored_codes;
mod stored_lists;
mod stored_witness;
mod witness;
mod zones;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

pub(crate) use crate::layout::budget::Cover;
pub use crate::layout::budget::{Budget, Service};
pub use crate::layout::change::{LayoutChange, LayoutEdit, LayoutRefusal, QuorumsInUse};
pub use crate::layout::code_edits::{CodeFacts, CodeMisfit};
pub use crate::layout::codes::CodeChoice;
use crate::layout::codes::Codes;
pub use crate::layout::conversion::{CodeChange, Conversion, ConversionPause};
pub use crate::layout::copies::{DEFAULT_BUCKET, DEFAULT_COPIES, N_DEFAULT, N_RAISED, N_RAISED_MAX};
pub use crate::layout::encode::{LayoutDecodeError, MEMBERS_MAX, PARTITION_BITS_MAX, PLACE_NAME_BYTES_MAX};
pub use crate::layout::half::Half;
pub use crate::layout::homes::N_ALL;
use crate::layout::lineage::Lineage;
pub use crate::layout::lineage::have_forked;
pub use crate::layout::margin::{FailureUnit, Losses, Survival};
pub use crate::layout::slots::Slots;
pub use crate::layout::witness::{COPIES_BESIDE_WITNESS, WitnessMisfit};
use crate::layout::witness::{lists_with_witness, witness_among};
use crate::types::ids::{BucketId, NodeId, Partition};
pub use zones::ZoneSettings;

/// A member of the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// The node id in the member's certificate.
    pub id: NodeId,
    /// The member's unique, human-readable name.
    pub name: String,
    /// The member's zone. Copies are spread over zones first.
    pub zone: String,
    /// The machine on which the member runs. Copies are spread over hosts after zones.
    pub host: String,
    /// The bytes that the member offers. Its share of the partitions is proportional to its capacity.
    pub capacity_bytes: u64,
    /// Whether the member holds all records and votes, but no share of the chunks (rule W1).
    pub is_witness: bool,
}

/// What a member does for the cluster. The discriminants are part of the stored format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberRole {
    /// The member is a home of its share of the partitions.
    Serving = 0,
    /// The member accepts requests, but is a home of nothing until it is added or replaces another member.
    Spare = 1,
    /// The member is being drained: it hands its data over, and then leaves.
    Leaving = 2,
    /// The member is dead and being removed. It leaves when the layout is settled.
    Gone = 3,
}

/// The version of a layout, which orders the layouts of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct LayoutStamp {
    /// The major part of a layout's version, which rises when an operator forces a layout without a vote.
    pub era: u32,
    /// Rises by one with every layout.
    pub epoch: u64,
}

impl LayoutStamp {
    pub const FOUNDING: Self = Self { era: 1, epoch: 1 };
}

/// The cluster-wide settings that a layout carries, mostly about how members change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LayoutSettings {
    /// The throttle for moving data: the most that each host sends, and the most that it receives. 0: no limit.
    pub move_bytes_per_s: u64,
    /// The autopilot replaces a member that has been dead for this long. 0: never.
    pub replace_after_ms: u64,
    /// Whether a host may have a member for each of its disks, so that the copies of a write count by host (rule K6).
    /// Once set, the flag stays set.
    pub members_are_disks: bool,
    /// Whether the throttle applies to each member instead of each host. It does where members are disks, until an
    /// operator sets a throttle (rule K5).
    pub is_throttle_per_member: bool,
    pub zones: ZoneSettings,
}

impl LayoutSettings {
    /// These settings, once members are disks. Only the default throttle becomes per member, as an operator set others.
    #[must_use]
    pub fn for_disks(self) -> Self {
        if self.members_are_disks {
            return self;
        }
        Self {
            members_are_disks: true,
            is_throttle_per_member: self.move_bytes_per_s == Self::default().move_bytes_per_s,
            ..self
        }
    }

    /// These settings with an operator's throttle, which applies to each host.
    #[must_use]
    pub const fn with_throttle(self, move_bytes_per_s: u64) -> Self {
        Self {
            move_bytes_per_s,
            is_throttle_per_member: false,
            ..self
        }
    }
}

impl Default for LayoutSettings {
    fn default() -> Self {
        Self {
            move_bytes_per_s: 64 << 20,
            replace_after_ms: 3_600_000,
            members_are_disks: false,
            is_throttle_per_member: false,
            zones: ZoneSettings::default(),
        }
    }
}

/// The members of a cluster, and their preference lists.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Layout {
    stamp: LayoutStamp,
    /// log₂ of the number of partitions.
    partition_bits: u8,
    /// All members, by ascending id.
    members: Vec<Member>,
    /// The roles of the members that are not serving.
    roles: BTreeMap<NodeId, MemberRole>,
    /// The addresses that members had when they joined. The founders' addresses are in the cluster file.
    addresses: BTreeMap<NodeId, String>,
    settings: LayoutSettings,
    /// For each partition, all serving members, best first.
    lists: Vec<Vec<NodeId>>,
    /// The witness among the serving members. It follows from them, and is cached because every request asks for it.
    witness: Option<NodeId>,
    /// See [`Layout::uncovered_members`].
    uncovered: BTreeSet<NodeId>,
    /// The N of the buckets whose N was changed, and of the default, as of the last settled layout.
    copies: BTreeMap<BucketId, u8>,
    /// The old homes of a joint layout, or `None` if the layout is settled.
    old: Option<OldHomes>,
    /// Set while chunks are still moving to their homes after a change.
    moving: Option<MovingChunks>,
    /// The state of erasure coding, or `None` if no code was ever set.
    codes: Option<Codes>,
    lineage: Lineage,
}

/// Says that chunks are still moving after a layout has settled. Meanwhile any member may hold one as its former home.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
struct MovingChunks {
    /// Dead members that were removed since all chunks were last on their homes, plus any raise of W (rule T1).
    removed: u8,
    /// `removed` is above zero only because an operator accepted single copies of chunks while a server was away (rule W3).
    /// Records were still written to a full quorum during that absence, so only chunks lack a copy.
    are_rows_whole: bool,
}

impl MovingChunks {
    const fn with_removed(self, count: u8) -> Self {
        Self {
            removed: self.removed.saturating_add(count),
            are_rows_whole: self.are_rows_whole && count == 0,
        }
    }
}

/// The serving members and the lists of the last settled layout.
#[derive(Clone, PartialEq, Eq, Debug)]
struct OldHomes {
    members: Vec<Member>,
    lists: Vec<Vec<NodeId>>,
    witness: Option<NodeId>,
    /// The old and the new N of the buckets whose N is changing.
    changing_copies: BTreeMap<BucketId, [u8; 2]>,
    /// Whether the operator has given up the removed homes, so that the remaining homes count as all (rule G4).
    gives_up: bool,
    /// The *recalled* members, which were leaving and serve again in the new homes. They may still hold chunks, so they
    /// resume leaving if the change is cancelled (rule L5).
    recalled: BTreeSet<NodeId>,
}

impl Layout {
    /// The layout of a new cluster (rule L7).
    ///
    /// # Panics
    ///
    /// Without members, with two of the same id, with more than 65,535, or with a [`WitnessMisfit`]. The founder
    /// checks this before.
    #[must_use]
    pub fn new(mut members: Vec<Member>, partition_bits: u8) -> Self {
        members.sort_by_key(|member| member.id);
        assert!(!members.is_empty(), "a cluster has at least one member");
        assert!(members.len() <= usize::from(u16::MAX), "too many members");
        assert!(
            members.windows(2).all(|pair| pair[0].id != pair[1].id),
            "two members with the same id"
        );
        assert_eq!(WitnessMisfit::of(&members), None, "rule W1");
        let mut layout = Self::without_lists(LayoutStamp::FOUNDING, members, partition_bits);
        layout.compute_lists();
        layout
    }

    /// The layout of a new cluster whose members are disks.
    ///
    /// # Panics
    ///
    /// As [`Layout::new`].
    #[must_use]
    pub fn of_disks(members: Vec<Member>, partition_bits: u8) -> Self {
        Self {
            settings: LayoutSettings::default().for_disks(),
            ..Self::new(members, partition_bits)
        }
    }

    fn without_lists(stamp: LayoutStamp, members: Vec<Member>, partition_bits: u8) -> Self {
        Self {
            stamp,
            partition_bits,
            members,
            roles: BTreeMap::new(),
            addresses: BTreeMap::new(),
            settings: LayoutSettings::default(),
            lists: Vec::new(),
            witness: None,
            uncovered: BTreeSet::new(),
            copies: BTreeMap::new(),
            old: None,
            moving: None,
            codes: None,
            lineage: Lineage::default(),
        }
    }

    /// Computes the lists of a founding layout from its members.
    fn compute_lists(&mut self) {
        self.lists = lists_with_witness(&self.members, |members| {
            let ids = |list: Vec<u16>| list.into_iter().map(|index| members[usize::from(index)].id).collect();
            let lists = optimise::preference_lists(members, self.partition_bits);
            lists.into_iter().map(ids).collect()
        });
        self.witness = witness_among(&self.members);
        self.codes = self.witness.map(|_| Codes::default());
    }

    #[must_use]
    pub const fn stamp(&self) -> LayoutStamp {
        self.stamp
    }

    /// The major part of the layout's version, which rises when an operator forces a layout without a vote.
    #[must_use]
    pub const fn era(&self) -> u32 {
        self.stamp.era
    }

    /// The sequence number of this layout.
    #[must_use]
    pub const fn epoch(&self) -> u64 {
        self.stamp.epoch
    }

    /// log₂ of the number of partitions.
    #[must_use]
    pub const fn partition_bits(&self) -> u8 {
        self.partition_bits
    }

    #[must_use]
    pub fn partition_count(&self) -> usize {
        self.lists.len()
    }

    /// All members, by ascending id.
    #[must_use]
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    pub fn partitions(&self) -> impl Iterator<Item = Partition> + use<> {
        (0..=u16::MAX).take(self.partition_count()).map(Partition)
    }

    #[must_use]
    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.members
            .get(self.members.binary_search_by_key(&node, |member| member.id).ok()?)
    }

    /// A node's role, or `None` if the node is not a member.
    #[must_use]
    pub fn role(&self, node: NodeId) -> Option<MemberRole> {
        self.member(node)
            .map(|_| self.roles.get(&node).copied().unwrap_or(MemberRole::Serving))
    }

    #[must_use]
    pub fn is_serving(&self, node: NodeId) -> bool {
        self.role(node) == Some(MemberRole::Serving)
    }

    pub fn serving(&self) -> impl Iterator<Item = &Member> {
        self.members
            .iter()
            .filter(|member| !self.roles.contains_key(&member.id))
    }

    #[must_use]
    pub fn with_role(&self, role: MemberRole) -> Vec<NodeId> {
        self.members
            .iter()
            .map(|member| member.id)
            .filter(|node| self.role(*node) == Some(role))
            .collect()
    }

    /// How long a member needs to send or receive `bytes` under the throttle, in microseconds. The members of one host
    /// share its link and processors, and so its throttle, unless each has its own (rule K5).
    #[must_use]
    pub fn move_us(&self, node: NodeId, bytes: u64) -> u64 {
        let host = self.member(node).map(|member| &member.host);
        let moves_data = |id| matches!(self.role(id), Some(MemberRole::Serving | MemberRole::Leaving));
        let on_host = self.members.iter().filter(|other| Some(&other.host) == host);
        let shares = |other: &&Member| moves_data(other.id) && !self.settings.is_throttle_per_member;
        let sharing = on_host.filter(shares).count().max(1);
        let time_us =
            (u128::from(bytes) * 1_000_000 * sharing as u128).checked_div(self.settings.move_bytes_per_s.into());
        time_us.unwrap_or(0).try_into().unwrap_or(u64::MAX)
    }

    /// The address that a member had when it joined, or `None` for a founder.
    #[must_use]
    pub fn address(&self, node: NodeId) -> Option<&str> {
        self.addresses.get(&node).map(String::as_str)
    }

    #[must_use]
    pub const fn settings(&self) -> LayoutSettings {
        self.settings
    }

    /// Whether the layout is *joint*: a change is running, and partitions have both old and new homes.
    #[must_use]
    pub const fn is_joint(&self) -> bool {
        self.old.is_some()
    }

    /// Whether some chunks may not be on their homes yet. A later layout clears this once all have arrived.
    #[must_use]
    pub const fn is_moving_chunks(&self) -> bool {
        self.moving.is_some()
    }

    /// Whether the chunks of a removed member are still being restored from the remaining members.
    #[must_use]
    pub fn lacks_copies_of_removed(&self) -> bool {
        self.moving.is_some_and(|moving| moving.removed > 0)
    }

    /// Whether a further member has left without its data, so that all others must hand over again (rule T1).
    pub(crate) fn counts_more_removed_than(&self, before: &Self) -> bool {
        let removed = |layout: &Self| layout.moving.map_or(0, |moving| moving.removed);
        removed(self) > removed(before)
    }

    /// The members that may hold the only copy of a chunk.
    pub fn chunk_holders(&self) -> impl Iterator<Item = NodeId> + '_ {
        let leaving = self.roles.iter().filter(|(_, role)| **role == MemberRole::Leaving);
        let former = leaving.map(|(node, _)| *node).filter(|node| !self.was_serving(*node));
        (self.old_serving().iter().copied().chain(former)).chain(self.recalled())
    }

    /// The draining members that an operator has added again in this joint layout (rule L5).
    pub(crate) fn recalled(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.old.iter().flat_map(|old| old.recalled.iter().copied())
    }

    /// Whether a member is a spare, or a spare that is being drained. A leaving member is such a spare if the layout is
    /// settled and no chunks move, because a member that has served prevents that state until it has left.
    #[must_use]
    pub fn is_spare_or_drained_spare(&self, node: NodeId) -> bool {
        match self.role(node) {
            Some(MemberRole::Spare) => true,
            Some(MemberRole::Leaving) => !self.is_joint() && !self.is_moving_chunks(),
            _ => false,
        }
    }

    /// Whether members are disks, and another serving member shares `node`'s host. An operator stops a host's disks
    /// only together, so a disk that alone stays stopped has failed.
    #[must_use]
    pub fn is_one_of_several_disks(&self, node: NodeId) -> bool {
        let host = self.member(node).map(|member| &member.host);
        let is_beside = |other: &Member| other.id != node && Some(&other.host) == host;
        self.settings.members_are_disks && self.serving().any(is_beside)
    }

    /// Whether homes are changing, or a member is leaving.
    #[must_use]
    pub fn is_changing(&self) -> bool {
        self.is_joint() || self.roles.values().any(|role| *role == MemberRole::Leaving)
    }

    /// Whether the operator has accepted the loss of writes that only removed members, or damaged rows, hold.
    #[must_use]
    pub fn gives_up(&self) -> bool {
        self.old.as_ref().is_some_and(|old| old.gives_up)
    }

    /// Whether this layout is the direct successor of `before`, and needs no handover: every key has the same homes in
    /// both, and no uncovered member has returned (rule W3).
    pub(crate) fn keeps_homes_of(&self, before: &Self) -> bool {
        (self.era(), self.epoch()) == (before.era(), before.epoch() + 1)
            && !self.is_joint()
            && !before.is_joint()
            && self.lists == before.lists
            && self.uncovered.is_superset(&before.uncovered)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_members_of_a_host_that_move_data_share_its_throttle() {
        let member = |(id, host): (u64, &str)| Member {
            id: NodeId(id),
            name: alloc::format!("n{id}"),
            zone: String::new(),
            host: host.into(),
            capacity_bytes: 1,
            is_witness: false,
        };
        let mut layout = Layout::new((1..).zip(["a", "b", "b", "b"]).map(member).collect(), 2);
        layout.roles = [(NodeId(3), MemberRole::Leaving), (NodeId(4), MemberRole::Spare)].into();
        assert_eq!(layout.move_us(NodeId(1), 64 << 20), 1_000_000);
        assert_eq!(layout.move_us(NodeId(2), 64 << 20), 2_000_000);
        layout.settings.move_bytes_per_s = 0;
        assert_eq!(layout.move_us(NodeId(2), 64 << 20), 0);
    }
}
