//! The facts that a member gossips about itself (rule F4): its disk, its layout, the hints that it holds.

use alloc::vec::Vec;

use crate::types::ids::{ActorId, NodeId, Partition, Tick};
use crate::types::member::identity::Generation;

/// Partitions that a list of hints names. More would not fit into a datagram, and a node with hints
/// for more must be asked anyway.
pub const HINTED_MAX: usize = 32;

/// The partitions for which a node holds hints.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Hinted {
    /// Exactly these, ascending; at most [`HINTED_MAX`].
    Only(Vec<Partition>),
    /// Too many to list. The node must be asked.
    Many,
}

impl Hinted {
    /// From partitions in any order.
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
    /// The incarnation of its disk (rule S1).
    pub actor: ActorId,
    /// The number of its start (rule S1).
    pub boot: u64,
    /// The number of its layout.
    pub epoch: u64,
    /// The newest format level that it understands (rule L8).
    pub format_level: u16,
    /// Used bytes of its disk.
    pub disk_used_bytes: u64,
    /// Size of its disk in bytes.
    pub disk_total_bytes: u64,
    /// The partitions for which it holds hints.
    pub hinted: Hinted,
    /// A random number that distinguishes this start from others with the same number (rule S1).
    pub run: u64,
    /// Every tick that it has issued lies below this bound (rule S1).
    pub tick_bound: Tick,
    /// Whether its disk can be trusted.
    pub trust: Trust,
    /// The member is stopping, and sends nothing more in this generation (rule F5).
    pub is_ending: bool,
    pub pieces: PieceFacts,
}

/// Why the layout alone does not tell which pieces a member holds (rules E8, R5, T1).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PieceFacts {
    /// It may hold the only copies of a write that fell back, in any partition.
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
    /// The disk can be trusted.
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
    /// The member.
    pub node: NodeId,
    /// The generation in which the member stated these facts.
    pub generation: Generation,
    /// Raised with each change within a generation.
    pub version: u64,
    pub facts: NodeFacts,
}

impl MemberFacts {
    pub(crate) const fn age(&self) -> (Generation, u64) {
        (self.generation, self.version)
    }
}
