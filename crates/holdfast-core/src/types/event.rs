//! What happened to the cluster: for logs, metrics and the simulator's checkers.
//!
//! Nothing depends on an event being noticed, and the state that it reports can always be queried. So a
//! lost event costs a line in a log and no promise.

use alloc::vec::Vec;

use crate::types::garbage::GcBlocker;
use crate::types::ids::{BucketId, ChunkId, NodeId, ObjectKey};
use crate::types::member::state::MemberState;
use crate::types::repair::Healed;

/// A key with this many siblings is reported once more. No client resolves them, and the
/// limit is a hundred.
pub const SIBLINGS_MANY: u32 = 10;

/// Something that an operator may want to know.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClusterEvent {
    /// A member does not answer. It is still used, and has some seconds to refute the suspicion.
    MemberSuspect(NodeId),
    /// A member is down: it did not refute the suspicion in time.
    MemberDown(NodeId),
    /// A member was heard of, for the first time since this start, or again.
    MemberUp {
        node: NodeId,
        /// The member's state until now.
        was: MemberState,
    },
    /// A member has shut down cleanly, and announced that.
    MemberStopped(NodeId),
    /// An operator has said that a member is down on purpose, or no longer.
    Maintenance { node: NodeId, on: bool },
    /// The other members considered this node down, or knew a later run of it. It goes on under a higher
    /// generation.
    Rejoined,
    /// This node's clock is too far from that of most members. It coordinates no writes while
    /// another node can (rule S4).
    ClockOff {
        /// How far the clock is ahead (negative: behind), in milliseconds.
        ahead_ms: i64,
    },
    /// The clock is near enough again.
    ClockRight,
    /// A member knows of later starts, or later writes, of this node's data. They are an old copy,
    /// and are put aside (rule S1).
    OldCopyFound { by: NodeId },
    /// This node's disk was lost or put aside. It answers no reads while it is filled from the
    /// other nodes (rule S2).
    Filling,
    /// The disk holds all acknowledged writes again.
    Filled,
    /// This node holds a key for a home that is down (rule H1).
    HintStored { home: NodeId, of: ObjectKey },
    /// The home has confirmed the hint (rule H3).
    HintDelivered { home: NodeId, of: ObjectKey },
    /// Copies of a key differed, and these nodes were sent what they lacked.
    Repaired {
        of: ObjectKey,
        /// Nodes that lacked something.
        nodes: Vec<NodeId>,
    },
    /// A damaged chunk on this disk has been written again.
    Mended { of: ObjectKey },
    /// Pieces of a chunk have different checksums. They are not combined, and none is dropped (rule E4).
    PiecesDiffer { bucket: BucketId, chunk: ChunkId },
    /// A rebuilt block or new parity has failed its check, and was not used (rule E4).
    CodingMismatch { bucket: BucketId, chunk: ChunkId },
    /// An object names a chunk of which there is no copy, and too few fragments (rule E7).
    ChunkShort { of: ObjectKey },
    /// This node's copy of a key was damaged, and so were copies on other homes. It has been
    /// written again from the rest. A write that only the damaged copies had is lost.
    CopiesLost {
        of: ObjectKey,
        /// The other homes with damaged copies.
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
    /// The repair has ended.
    RepairEnded {
        /// Damaged records and chunks on this node's disk.
        damaged: u64,
        /// Rows and chunks that differed between this node and others.
        differences: u64,
        /// What was repaired.
        healed: Healed,
        /// What could not be repaired.
        unhealed: u64,
    },
    /// This node's copy of a key has several siblings now, or has reached [`SIBLINGS_MANY`].
    SiblingsMade { of: ObjectKey, count: u32 },
    /// The key has at most one sibling again.
    SiblingsResolved { of: ObjectKey },
    /// This member keeps garbage from being collected (rule G1).
    GateHeld { by: NodeId, why: GcBlocker },
    /// Garbage has been removed from all members (rule D10).
    Forgotten {
        bodies: u32,
        /// Bytes of the garbage, not counted once per copy.
        bytes: u64,
    },
}
