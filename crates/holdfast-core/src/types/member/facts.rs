//! The facts that a member gossips about itself (rule F4): its disk, its layout, the hints that it holds.

use alloc::vec::Vec;

use crate::types::ids::{ActorId, NodeId, Partition, Tick};
use crate::types::member::identity::Generation;

/// The most partitions with hints that a member lists in gossip. More would not fit into a datagram, and a node with
/// hints for more must be asked anyway.
pub const HINTED_MAX: usize = 32;

/// The partitions for which a node holds hints.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Hinted {
    /// The node holds hints for exactly these partitions, which ascend and number at most [`HINTED_MAX`].
    Only(Vec<Partition>),
    /// The node holds hints for too many partitions to list, so it must be asked about any partition.
    Many,
}

impl Hinted {
    /// Builds the list of hinted partitions from partitions in any order.
    #[must_use]
    pub fn of(partitions: &[Partition]) -> Self {
        let mut partitions = partitions.to_vec();
        partitions.sort_unstable();
        partitions.dedup();
        if partitions.len() > HINTED_MAX {
            Self::Many
        } else {
            Self::Only(partitions)
        }
    }

    #[must_use]
    pub fn may_hold(&self, partition: Partition) -> bool {
        match self {
            Self::Only(partitions) => partitions.binary_search(&partition).is_ok(),
            Self::Many => true,
        }
    }
}

/// The facts that a member gossips about itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeFacts {
    /// The incarnation of the member's disk (rule S1).
    pub actor: ActorId,
    /// The member's boot number, which counts its starts (rule S1).
    pub boot: u64,
    /// The epoch of the member's layout.
    pub epoch: u64,
    /// The newest format level that the member understands (rule L8).
    pub format_level: u16,
    pub disk_used_bytes: u64,
    pub disk_total_bytes: u64,
    /// The partitions for which the member holds hints.
    pub hinted: Hinted,
    /// A random id that distinguishes this start of the member from others with the same boot number (rule S1).
    pub run: u64,
    /// The bound below which every tick lies that the member has issued (rule S1).
    pub tick_bound: Tick,
    /// Whether the member's disk can be trusted to have all writes that it has acknowledged.
    pub trust: Trust,
    /// Whether the member is shutting down, and sends nothing more in this generation (rule F5).
    pub is_ending: bool,
    pub pieces: PieceFacts,
}

/// The ways in which the pieces on a member differ from what the layout assigns to it (rules E8, R5, T1).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PieceFacts {
    /// The member holds strays, which may be the only copies of a write that fell back from erasure coding. They may
    /// belong to any partition.
    pub holds_strays: bool,
    /// The member has lost its disk, and has not yet rebuilt all its copies and fragments.
    pub is_refilling: bool,
    /// The member knows of damage to its pieces, rows, registers or index that is not repaired yet.
    pub is_damaged: bool,
}

/// Whether a node's disk can be trusted, so that the node may answer for what it holds (rules S1,
/// S2).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trust {
    /// The node's disk is trusted, so the node answers for what it holds.
    Sound,
    /// The node has started, and not enough members have confirmed yet that its disk is no old
    /// copy.
    Unconfirmed,
    /// The disk was lost or put aside, and is being filled from the other members.
    Filling,
}

/// The facts of a member, as datagrams carry them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberFacts {
    pub node: NodeId,
    /// The generation in which the member stated these facts.
    pub generation: Generation,
    /// The version of the member's facts, raised with each change within a generation.
    pub version: u64,
    pub facts: NodeFacts,
}

impl MemberFacts {
    pub(crate) const fn age(&self) -> (Generation, u64) {
        (self.generation, self.version)
    }
}
