//! Buckets that are replicated to another store, and buckets that are replicas.

use serde::{Deserialize, Serialize};

use super::status::Success;

/// All replicated buckets and replicas, or the one that was changed
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReplicationList {
    pub status: Success,
    pub buckets: Vec<ReplicatedBucket>,
    pub replicas: Vec<ReplicaBucket>,
}

/// A bucket whose writes are sent to another store
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReplicatedBucket {
    pub bucket: String,
    pub remote: String,
    pub target_bucket: String,
    /// The target is a Holdfast replica, which keeps history, ids and locks. Null until it has answered
    pub keeps_versions: Option<bool>,
    /// All of its rules are disabled
    pub is_paused: bool,
    /// The age of the oldest write that the target has not confirmed
    pub lag_ms: u64,
    pub writes_waiting: u64,
    /// More writes wait than were counted
    pub has_more_waiting: bool,
    /// Why the target gets nothing at the moment
    pub failure: Option<String>,
    /// Some keys that cannot be sent, each with the reason
    pub problems: Vec<ReplicationProblem>,
    /// The comparison of both listings that is under way
    pub pass: Option<ReplicationPass>,
    /// Null until the first pass has sent what existed before the rule
    pub last_pass: Option<ReplicationPass>,
}

/// A key that cannot be sent
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReplicationProblem {
    pub key: String,
    pub why: String,
}

/// One comparison of a bucket with its target. It counts versions
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReplicationPass {
    /// The number of the last order that it carries out
    pub order: u64,
    pub began_ms: u64,
    pub ended_ms: Option<u64>,
    pub compared: u64,
    /// About how many the bucket has
    pub expected: u64,
    pub sent: u64,
    pub sent_bytes: u64,
    pub failed: u64,
    /// At the target, but gone here
    pub surplus: u64,
    /// Deleted at the target
    pub pruned: u64,
    /// It may have missed writes, because too many nodes were down
    pub has_gaps: bool,
}

/// Begins a pass now, in place of one that is under way
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct OrderPass {
    /// The pass may delete this many versions at the target that are gone here
    #[serde(default)]
    pub prune_max: u64,
}

/// A pass was ordered. It has ended when `last_pass` has this number or a higher one
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct OrderedPass {
    pub status: Success,
    pub order: u64,
}

/// A bucket that another cluster fills, and that clients only read
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReplicaBucket {
    pub bucket: String,
    /// The name of the bucket that fills it. Null until that one has made contact
    pub origin: Option<String>,
    /// About when the origin last made contact, in Unix milliseconds
    pub last_contact_ms: Option<u64>,
    /// It takes clients' writes, and refuses its origin
    pub is_promoted: bool,
}
