//! The comparisons by which members find and repair what differs between their copies.

use serde::{Deserialize, Serialize};

/// A comparison of two members' data that has yet to succeed
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct PendingComparison {
    /// The id of the member that wants the comparison
    pub node: String,
    /// The id of the member with which it compares
    pub member: String,
    /// `records` or `chunks`
    pub data: String,
    /// `catch_up`, `own_refill`, `member_refill`, `third_refill`, `damaged_table`, `damaged_range`,
    /// `incomplete_registry`, `unreadable_chunks`, `repair` or `routine`. Later releases may add reasons
    pub reason: String,
    /// `running`, `due`, or what must come first: `deliveries`, `old_writes`, `partner`, `handover`, `gossip` or
    /// `records`
    pub state: String,
    /// The time until the next try, if the state is `due`
    pub next_try_ms: Option<u64>,
    /// All of this in a sentence
    pub message: String,
}
