//! Why a node wants to compare its data with a member, and what that comparison waits for (rule A1).

use crate::types::ids::NodeId;

/// What one comparison covers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ComparedData {
    /// Records with their small bodies, and the rows of uploads and parts.
    Records,
    Chunks,
}

/// Why a comparison with a member is wanted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ComparisonReason {
    /// This node refills its lost rows, and may lack those of the member (rules S2, E8).
    OwnRefill,
    /// The member refills its pieces, and needs this node's report of a complete comparison (rule E8).
    MemberRefill,
    /// A third member refills, and its lost disk may have held a record or chunk that the member lacks (rules E8, W3).
    ThirdRefill,
    /// This node has a damaged table, and the member must have its rows before they are set aside (rule R3).
    DamagedTable,
    /// This node cannot read a range of its rows, which only a comparison repairs and reads again (rules A2, R5).
    DamagedRange,
    /// This node's registry may lack rows: damage hides some, or a bucket is unknown (rules B3, B8).
    IncompleteRegistry,
    /// The member may lack chunks that this node has failed to read (rule E8).
    UnreadableChunks,
    /// One of the two was away or had a full disk, or the layout has changed.
    CatchUp,
    /// An operator has asked for a repair.
    RepairOnDemand,
    /// Writes of large objects have paused, so this node can now see all of the member's siblings (rule X1).
    Siblings,
    /// It is the member's turn in the periodic rotation.
    Rotation,
}

impl ComparisonReason {
    /// Whether one attempt ends this reason. Its result needs no retry, because the next rotation brings it too.
    #[must_use]
    pub const fn is_routine(self) -> bool {
        matches!(self, Self::Siblings | Self::Rotation)
    }
}

/// One reason to compare one kind of data with one member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WantedComparison {
    pub member: NodeId,
    pub data: ComparedData,
    pub reason: ComparisonReason,
}

/// What must happen before a wanted comparison can begin.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ComparisonObstacle {
    /// This member must deliver its hints or strays.
    Deliveries(NodeId),
    /// The writes that may have relied on a lost disk must expire (rule G2).
    OldWrites,
    /// This node must compare its records or chunks with this other member (rules E8, W3).
    Partner(NodeId),
    /// This node must end its handover (rule L5).
    Handover,
    /// Gossip must report on the process that this node is connected to, which may have lost its disk again.
    Gossip,
    /// The records must be compared first.
    Records,
}

/// How far a wanted comparison has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ComparisonState {
    Running,
    /// The next attempt begins after this time at the earliest.
    Due {
        in_ms: u64,
    },
    Blocked(ComparisonObstacle),
}
