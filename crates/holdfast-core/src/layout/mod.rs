//! The layout of a cluster: its members, and for each partition the order in which they should hold
//! a key (rules L1, L7).
//!
//! A layout never changes. The members of one layout choose the next (`change.rs`).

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
pub(crate) mod optimise;
pub mod rebalance;
mod risk;
mod slots;
mod spares;
mod stored_codes;
mod stored_lists;
mod survival;
mod zones;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

pub(crate) use crate::layout::budget::Cover;
pub use crate::layout::budget::{Budget, Losses, Service};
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
pub use crate::layout::slots::Slots;
pub use crate::layout::survival::Survival;
use crate::types::ids::{BucketId, NodeId, Partition};
pub use zones::ZoneSettings;

/// A member of the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// The id in its certificate.
    pub id: NodeId,
    /// Unique name, for people.
    pub name: String,
    /// Copies are spread over zones first.
    pub zone: String,
    /// The machine that it runs on. Copies are spread over hosts second.
    pub host: String,
    /// Bytes that it offers. Its share of the partitions is proportional to this.
    pub capacity_bytes: u64,
}

/// What a member does for the cluster. The numbers are part of the format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberRole {
    /// It is a home of its share of the partitions.
    Serving = 0,
    /// It takes requests, but is a home of nothing until it is added or replaces another member.
    Spare = 1,
    /// It hands its data over, and then leaves.
    Leaving = 2,
    /// It is dead, and leaves when the layout is settled.
    Gone = 3,
}

/// Orders the layouts of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct LayoutStamp {
    /// Raised by a forced layout.
    pub era: u32,
    /// Raised by every layout.
    pub epoch: u64,
}

impl LayoutStamp {
    pub const FOUNDING: Self = Self { era: 1, epoch: 1 };
}

/// How changes are carried out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LayoutSettings {
    /// What each host sends at most, and what it receives at most. 0: no limit.
    pub move_bytes_per_s: u64,
    /// The autopilot replaces a member that has been dead for this long. 0: never.
    pub replace_after_ms: u64,
    /// A host may have a member for each of its disks, so the copies of a write count by host (rule K6).
    /// Once set, it stays set.
    pub members_are_disks: bool,
    /// The throttle applies to each member instead of each host. This holds where members are disks, until an
    /// operator sets a throttle (rule K5).
    pub is_throttle_per_member: bool,
    pub zones: ZoneSettings,
}

impl LayoutSettings {
    /// These settings, once members are disks. A throttle other than the default is an operator's.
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
    /// By ascending id.
    members: Vec<Member>,
    /// Of the members that are not serving.
    roles: BTreeMap<NodeId, MemberRole>,
    /// Where members were when they joined. The founders' addresses are in the cluster file.
    addresses: BTreeMap<NodeId, String>,
    settings: LayoutSettings,
    /// For each partition, all serving members, best first.
    lists: Vec<Vec<NodeId>>,
    /// The N of the buckets whose N was changed, and of the default, as of the last settled layout.
    copies: BTreeMap<BucketId, u8>,
    /// `None`: the layout is settled.
    old: Option<OldHomes>,
    /// `None`: all chunks are on their homes.
    moving: Option<MovingChunks>,
    /// `None`: no code was ever set.
    codes: Option<Codes>,
    lineage: Lineage,
}

/// Chunks follow a settled layout. Until then any member may be the former home that holds one.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
struct MovingChunks {
    /// Dead members that were removed since all chunks were last on their homes, plus any raise of W (rule T1).
    removed: u8,
}

/// The serving members and the lists of the last settled layout.
#[derive(Clone, PartialEq, Eq, Debug)]
struct OldHomes {
    members: Vec<Member>,
    lists: Vec<Vec<NodeId>>,
    /// The old and the new N of the buckets whose N is changing.
    changing_copies: BTreeMap<BucketId, [u8; 2]>,
    /// The homes that are left count as all (rule G4).
    gives_up: bool,
    /// The members that were leaving, and serve again in the new homes. They may still hold chunks, so a cancelled
    /// change lets them go on leaving (rule L5).
    recalled: BTreeSet<NodeId>,
}

impl Layout {
    /// The layout of a new cluster (rule L7).
    ///
    /// # Panics
    ///
    /// Without members, with two of the same id, or with more than 65,535. The founder checks this
    /// before.
    #[must_use]
    pub fn new(mut members: Vec<Member>, partition_bits: u8) -> Self {
        members.sort_by_key(|member| member.id);
        assert!(!members.is_empty(), "a cluster has at least one member");
        assert!(members.len() <= usize::from(u16::MAX), "too many members");
        assert!(
            members.windows(2).all(|pair| pair[0].id != pair[1].id),
            "two members with the same id"
        );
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
            copies: BTreeMap::new(),
            old: None,
            moving: None,
            codes: None,
            lineage: Lineage::default(),
        }
    }

    fn compute_lists(&mut self) {
        let ids = |list: Vec<u16>| {
            list.into_iter()
                .map(|index| self.members[usize::from(index)].id)
                .collect()
        };
        self.lists = optimise::preference_lists(&self.members, self.partition_bits)
            .into_iter()
            .map(ids)
            .collect();
    }

    #[must_use]
    pub const fn stamp(&self) -> LayoutStamp {
        self.stamp
    }

    /// Raised by a forced layout.
    #[must_use]
    pub const fn era(&self) -> u32 {
        self.stamp.era
    }

    /// The number of this layout.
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

    /// `None`: the node is no member.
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

    /// How long the throttle makes a member take to send these bytes, or to receive them, in microseconds.
    /// The members of one host share its link and its processors, and so they share its throttle, unless
    /// each has its own (rule K5).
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

    /// Where a member was when it joined. `None` for a founder.
    #[must_use]
    pub fn address(&self, node: NodeId) -> Option<&str> {
        self.addresses.get(&node).map(String::as_str)
    }

    #[must_use]
    pub const fn settings(&self) -> LayoutSettings {
        self.settings
    }

    /// Whether partitions have old and new homes.
    #[must_use]
    pub const fn is_joint(&self) -> bool {
        self.old.is_some()
    }

    /// Whether some chunks may not be on their homes yet. Another layout says when they are.
    #[must_use]
    pub const fn is_moving_chunks(&self) -> bool {
        self.moving.is_some()
    }

    /// Whether the chunks of a removed member are still being copied from the others.
    #[must_use]
    pub fn lacks_copies_of_removed(&self) -> bool {
        self.moving.is_some_and(|moving| moving.removed > 0)
    }

    /// The members that may hold the only copy of a chunk.
    pub fn chunk_holders(&self) -> impl Iterator<Item = NodeId> + '_ {
        let leaving = self.roles.iter().filter(|(_, role)| **role == MemberRole::Leaving);
        let former = leaving.map(|(node, _)| *node).filter(|node| !self.was_serving(*node));
        (self.old_list(Partition(0), N_ALL).iter().copied().chain(former)).chain(self.recalled())
    }

    /// The draining members that an operator has added again in this joint layout (rule L5).
    pub(crate) fn recalled(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.old.iter().flat_map(|old| old.recalled.iter().copied())
    }

    /// Whether a member is a spare, or was one until it was drained. A leaving member that has served keeps the
    /// layout joint, and then its chunks moving, for as long as it is a member.
    #[must_use]
    pub fn is_spare_or_drained_spare(&self, node: NodeId) -> bool {
        match self.role(node) {
            Some(MemberRole::Spare) => true,
            Some(MemberRole::Leaving) => !self.is_joint() && !self.is_moving_chunks(),
            _ => false,
        }
    }

    /// Whether members are disks, and another serving member is on this one's host. An operator stops such disks
    /// only together, so one that alone stays stopped has failed.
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

    /// Whether the operator does without what only gone members, or damaged rows, hold.
    #[must_use]
    pub fn gives_up(&self) -> bool {
        self.old.as_ref().is_some_and(|old| old.gives_up)
    }

    /// Whether this layout follows right after another, and no key has other homes.
    pub(crate) fn keeps_homes_of(&self, before: &Self) -> bool {
        (self.era(), self.epoch()) == (before.era(), before.epoch() + 1)
            && !self.is_joint()
            && !before.is_joint()
            && self.lists == before.lists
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
        };
        let mut layout = Layout::new((1..).zip(["a", "b", "b", "b"]).map(member).collect(), 2);
        layout.roles = [(NodeId(3), MemberRole::Leaving), (NodeId(4), MemberRole::Spare)].into();
        assert_eq!(layout.move_us(NodeId(1), 64 << 20), 1_000_000);
        assert_eq!(layout.move_us(NodeId(2), 64 << 20), 2_000_000);
        layout.settings.move_bytes_per_s = 0;
        assert_eq!(layout.move_us(NodeId(2), 64 << 20), 0);
    }
}
