//! What a member reports to a read that cannot reach a quorum of homes (rule Q6).

use alloc::vec::Vec;

use crate::types::context::Context;
use crate::types::ids::{NodeId, Tick};

/// A member's report of the comparisons and absences that it has witnessed since its start.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Testimony {
    /// The members with which the witness has compared all shared records since they last returned. They may be down.
    pub compared: Vec<NodeId>,
    /// The members that went down after the witness had compared all shared records with them. They may be up again.
    pub seen_leaving: Vec<NodeId>,
    /// The homes to which the witness may owe a hint of the key that a get reads. Empty if it has no such hint.
    pub owed: Vec<NodeId>,
    /// The context of the witness's hint for the key, by which a get tells that hint from a former home's row.
    pub hinted: Context,
    /// The tick below which a hint may be outdated, according to the key's rows that the witness keeps as a former
    /// home. Zero without such rows, and the maximum tick if they cannot be read.
    pub former_tick: Tick,
}
