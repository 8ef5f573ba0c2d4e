//! The mark that an operator sets on a member that is down on purpose (rule F4).

use crate::types::ids::NodeId;

/// Whether a member is down on purpose, as an operator last said.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MaintenanceMark {
    pub node: NodeId,
    /// Whether the member is in maintenance.
    pub on: bool,
    /// When the maintenance mark was set, in Unix milliseconds. Always above earlier marks of the member.
    pub at_ms: u64,
    /// The node through which the operator set the maintenance mark.
    pub by: NodeId,
}

impl MaintenanceMark {
    pub(crate) const fn stamp(&self) -> (u64, NodeId) {
        (self.at_ms, self.by)
    }
}
