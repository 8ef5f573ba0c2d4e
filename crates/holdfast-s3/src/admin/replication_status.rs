//! The fixed sentences in the status of a replication.
//!
//! **Invariant**: no release rewords them. The status has no codes, because its released Rust type cannot grow, so the
//! command line of one release recognizes the sentences of the next. The console's `replication.js` has a copy of the first two.

/// The status message for a target that has been promoted. No retry can end this failure.
pub const PROMOTED: &str =
    "the replica has been promoted, and takes nothing more; move the clients to it, and turn the replication off";
/// The text that is shown to people in place of [`PROMOTED`]. It does not advise turning the replication off, which
/// would delete the queue that a failback needs.
pub const PROMOTED_ADVICE: &str = "the replica has been promoted, and takes nothing more; move the clients to it, or run `holdfast replication failback`";
pub const FAILING_BACK: &str =
    "a failback keeps the bucket read-only; if `holdfast replication failback` has stopped, run it again";

// The status messages for the ways in which a replication's target can differ from its origin.
pub const ONLY_THERE: &str =
    "it is gone here, but the target still serves it; copy it back, or run `holdfast replication prune`";
pub const DELETED_THERE: &str =
    "a delete marker hides it at the target; write the key again, or run `holdfast replication prune`";
pub const OTHER_VERSION: &str =
    "another version is current at the target; write the key again, or run `holdfast replication prune`";
pub const WEAKER_LOCK: &str =
    "the target shows a weaker lock than the one here; lock it there, or replicate to a Holdfast replica";

/// Whether the replication problem `why` is a difference between origin and target, and not a failure to send.
#[must_use]
pub fn is_difference(why: &str) -> bool {
    [ONLY_THERE, DELETED_THERE, OTHER_VERSION, WEAKER_LOCK].contains(&why)
}
