//! *Duties*: the layout changes that a machine's launcher asks a disk's autopilot to make, and what can delay them.

use crate::layout::LayoutRefusal;
use crate::types::ids::NodeId;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DiskDuty {
    /// Declare in the layout that the cluster's members are disks (rules K5, K6).
    DeclareDisks,
    /// Replace the given member, at whose former path this empty disk is mounted.
    Replace(NodeId),
}

/// Why a layout change that the launcher has requested is delayed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DutyObstacle {
    AutopilotOff,
    ChangeUnderWay,
    /// Another member is away or refilling as well, and the budget allows no replacement without it (rule T4).
    OtherMemberAway(NodeId),
    /// The budget would allow the disk's replacement if this other member had no known damage (rule R5).
    OtherMemberDamaged(NodeId),
    PredecessorNotDown,
    PredecessorInMaintenance,
    PredecessorDraining,
    /// The member that is to be replaced has another host or zone than the new disk.
    PredecessorElsewhere,
    PredecessorLarger,
    /// The member that is to be replaced is the witness, which only an operator turns into a full member (rule W5).
    PredecessorIsWitness,
    Refused(LayoutRefusal),
}
