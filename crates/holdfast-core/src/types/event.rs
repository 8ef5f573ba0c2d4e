//! What happened to the cluster: for logs, metrics and the simulator's checkers.
//!
//! Nothing depends on an event being noticed, and the state that it reports can always be queried. So a
//! lost event costs a line in a log and no promise.

use alloc::vec::Vec;

use crate::types::garbage::GcBlocker;
use crate::types::ids::{BucketId, ChunkId, NodeId, ObjectKey};
use crate::types::member::state::MemberState;
use crate::types::repair::Healed;

/// The number of siblings at which a key is reported a second time. So many show that no client resolves them, and the
/// limit is a hundred.
pub const SIBLINGS_MANY: u32 = 10;

/// An event in the cluster that may interest an operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClusterEvent {
    /// A member does not answer. It is still used, and has some seconds to refute the suspicion.
    MemberSuspect(NodeId),
    /// A member is down: it did not refute the suspicion in time.
    MemberDown(NodeId),
    /// A member is up: it was heard from for the first time since this node's start, or has returned.
    MemberUp {
        node: NodeId,
        /// The member's state before it came up.
        was: MemberState,
    },
    /// A member has shut down cleanly, and announced that.
    MemberStopped(NodeId),
    /// An operator has marked a member as down for maintenance, or has removed that mark.
    Maintenance { node: NodeId, on: bool },
    /// This node rejoins gossip under a higher generation, because the other members considered it down, or knew a
    /// later run of it.
    Rejoined,
    /// This node's clock is too far from that of most members. It coordinates no writes while
    /// another node can (rule S4).
    ClockOff {
        /// How far the clock is ahead (negative: behind), in milliseconds.
        ahead_ms: i64,
    },
    /// This node's clock agrees with that of most members again.
    ClockRight,
    /// A member knows of later starts or writes of this node's data. So the data are an old copy, and are put aside
    /// (rule S1).
    OldCopyFound { by: NodeId },
    /// This node's disk was lost or put aside. It answers no reads while it is refilled from other nodes (rule S2).
    Filling,
    /// This node's disk is refilled, and holds all acknowledged writes again.
    Filled,
    /// This node has stored a hint for a home that is down (rule H1).
    HintStored { home: NodeId, of: ObjectKey },
    /// A home has confirmed the handoff of a hint (rule H3).
    HintDelivered { home: NodeId, of: ObjectKey },
    /// The copies of a key differed, and the outdated nodes were sent what they lacked.
    Repaired {
        of: ObjectKey,
        /// The nodes whose copies were outdated or missing.
        nodes: Vec<NodeId>,
    },
    /// A damaged chunk on this disk has been written again.
    Mended { of: ObjectKey },
    /// Pieces of a chunk have different checksums. They are not combined, and none is dropped (rule E4).
    PiecesDiffer { bucket: BucketId, chunk: ChunkId },
    /// A rebuilt block or new parity has failed its check, and was not used (rule E4).
    CodingMismatch { bucket: BucketId, chunk: ChunkId },
    /// An object refers to a chunk that has no copy, and too few fragments to be rebuilt (rule E7).
    ChunkShort { of: ObjectKey },
    /// This node's copy of a key was damaged, and so were copies on other homes. The key was rewritten from the intact
    /// copies. A write that only the damaged copies had is lost.
    CopiesLost {
        of: ObjectKey,
        /// The other homes whose copies of the key were damaged.
        nodes: Vec<NodeId>,
    },
    /// This node cannot read its acceptor state of a key, which operators know as its *register*.
    /// It takes no part in the key's rounds until it has copied that state from
    /// other homes (rule C6).
    RegisterDamaged { of: ObjectKey },
    /// The autopilot on this node proposes a layout without a dead member (rule L2).
    AutopilotRemoves { member: NodeId },
    /// A repair that an operator asked for has begun on this node.
    RepairBegun,
    /// A repair that an operator asked for has ended.
    RepairEnded {
        /// How many damaged records and chunks the repair found on this node's disk.
        damaged: u64,
        /// How many rows and chunks the repair found to differ between this node and others.
        differences: u64,
        /// The numbers of records and chunks that were repaired.
        healed: Healed,
        /// How many records and chunks could not be repaired.
        unhealed: u64,
    },
    /// This node's copy of a key has several siblings now, or has reached [`SIBLINGS_MANY`].
    SiblingsMade { of: ObjectKey, count: u32 },
    /// A key that had several siblings has at most one again.
    SiblingsResolved { of: ObjectKey },
    /// A member blocks garbage collection at the gate (rule G1).
    GateHeld { by: NodeId, why: GcBlocker },
    /// Garbage has been removed from all members (rule D10).
    Forgotten {
        bodies: u32,
        /// The bytes of the removed garbage, counted once and not for each copy.
        bytes: u64,
    },
}
