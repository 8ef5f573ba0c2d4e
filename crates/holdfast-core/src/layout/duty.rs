//! The changes of the layout that a launcher asks of a disk's autopilot, and what can delay them.

use crate::layout::LayoutRefusal;
use crate::types::ids::NodeId;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DiskDuty {
    /// Tell the cluster that its members are disks (rules K5, K6).
    DeclareDisks,
    /// Take the place of this predecessor, at whose path this empty disk is mounted.
    Replace(NodeId),
}

/// Why a duty waits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DutyObstacle {
    AutopilotOff,
    ChangeUnderWay,
    /// This member is away or refilling as well, and the budget does not allow a replacement without it (rule T4).
    OtherMemberAway(NodeId),
    /// The budget would allow the replacement without the known damage of this member (rule R5).
    OtherMemberDamaged(NodeId),
    PredecessorNotDown,
    PredecessorInMaintenance,
    PredecessorDraining,
    /// The predecessor has another host or zone.
    PredecessorElsewhere,
    PredecessorLarger,
    Refused(LayoutRefusal),
}
