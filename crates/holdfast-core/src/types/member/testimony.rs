//! What a member reports to a read that cannot reach a quorum of homes (rule Q6).

use alloc::vec::Vec;

use crate::types::context::Context;
use crate::types::ids::{NodeId, Tick};

/// What a member has seen of the other members since its start.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Testimony {
    /// The members with which it has compared all shared records since their last return. They may be down now.
    pub compared: Vec<NodeId>,
    /// The members that went down after such a comparison. They may be up again.
    pub seen_leaving: Vec<NodeId>,
    /// The homes to which it may owe a hint of the key that a get has named. It is empty without such a hint.
    pub owed: Vec<NodeId>,
    /// The context of its hint for the named record. By this a get tells that hint from the row of a former home.
    pub hinted: Context,
    /// A hint below this tick may be outdated, by the rows of that key which the member still has as a former home.
    /// It is zero without such rows, and the highest tick if they cannot be read.
    pub former_tick: Tick,
}
