//! What a member reports to a read that cannot reach a quorum of homes (rule Q6).

use alloc::vec::Vec;

use crate::types::context::Context;
use crate::types::ids::{NodeId, Tick};

/// A member's report of the comparisons and absences that it has observed since its start.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Testimony {
    /// The members with which the reporting node has compared all shared records since their return. They may be down.
    pub compared: Vec<NodeId>,
    /// The members that went down after a complete comparison with the reporting node. They may be up again.
    pub seen_leaving: Vec<NodeId>,
    /// The homes for which the reporting node may hold a hint of the key being read. Empty if it has no such hint.
    pub owed: Vec<NodeId>,
    /// The context of the reporting node's hint for the key, to tell that hint from a row kept as a former home.
    pub hinted: Context,
    /// The maximum tick if the reporting node may be a former home of the key, whose rows may be newer than any hint.
    /// Otherwise zero. Release 0.5.0 reports the tick of those rows, and serves no hint below the tick that it is told.
    pub former_tick: Tick,
}
