//! What a member reports to a read that cannot reach a quorum of homes (rule Q6).

use alloc::vec::Vec;

use crate::types::ids::NodeId;

/// What a member has seen of the other members since its start.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Testimony {
    /// The members with which it has compared all shared records since their last return. They may be down now.
    pub compared: Vec<NodeId>,
    /// The members that went down after such a comparison. They may be up again.
    pub seen_leaving: Vec<NodeId>,
    /// The homes for which it holds hints. It names none while it may also answer with the rows of a former home.
    pub owed: Vec<NodeId>,
}
