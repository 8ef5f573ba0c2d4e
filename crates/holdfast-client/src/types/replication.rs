//! Buckets that are replicated to another store, and buckets that are replicas.

use serde::{Deserialize, Serialize};
use serde_json::Value;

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
    /// Whether all replication rules of the bucket are disabled
    pub is_paused: bool,
    /// The age of the oldest write that the target has not confirmed
    pub lag_ms: u64,
    pub writes_waiting: u64,
    /// Whether more writes wait for replication than `writes_waiting` has counted
    pub has_more_waiting: bool,
    /// Why nothing is replicated to the target at the moment
    pub failure: Option<String>,
    /// Some keys that cannot be sent, each with the reason
    pub problems: Vec<ReplicationProblem>,
    /// The running comparison of the bucket with its replication target
    pub pass: Option<ReplicationPass>,
    /// The last completed replication pass. Null until the first has sent the objects older than the rule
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
    /// The number of the last request for a replication pass that this pass fulfils
    pub order: u64,
    pub began_ms: u64,
    pub ended_ms: Option<u64>,
    pub compared: u64,
    /// About how many versions the replicated bucket has
    pub expected: u64,
    pub sent: u64,
    pub sent_bytes: u64,
    pub failed: u64,
    /// Versions that the replication target has, but this bucket no longer has
    pub surplus: u64,
    /// Versions that the replication pass has deleted at the target
    pub pruned: u64,
    /// Whether the replication pass may have missed writes, because too many nodes were down
    pub has_gaps: bool,
}

/// Starts a replication pass now, in place of one that is under way
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct OrderPass {
    /// Most versions that the replication pass may delete at the target because this bucket no longer has them
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(maximum = 18446744073709551615u64))]
    pub prune_max: u64,
}

/// A requested replication pass. It has ended when `last_pass` has this `order` or a higher one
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
    /// Whether the replica was promoted: it accepts clients' writes, and refuses replication from its origin
    pub is_promoted: bool,
}

/// A bucket as one end of a replication. Times are Unix milliseconds
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReplicationEnd {
    pub status: Success,
    /// Names the bucket among those of all clusters
    pub id: String,
    /// The time by the cluster's clocks
    pub now_ms: u64,
    pub has_versions: bool,
    pub has_lock: bool,
    /// Whether the bucket is a replica, which clients can only read
    pub is_replica: bool,
    pub is_promoted: bool,
    /// Whether all members run a release that can demote a bucket to a replica
    pub can_demote: bool,
    /// The `id` of the bucket that replicates to this one, or did so before
    pub origin_id: Option<String>,
    /// When it was last demoted
    pub demoted_ms: Option<u64>,
    /// Clients' writes to this bucket before this time were already copied back to its origin by a failback
    pub returned_ms: Option<u64>,
    /// Null if it has no rule of replication
    pub ledger: Option<ReplicationLedger>,
}

/// The writes that a bucket's replication target may lack. Only the last page has valid times and failed keys
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReplicationLedger {
    /// The configuration `replication`, as XML
    pub rules: String,
    /// When the bucket got its target
    pub since_ms: u64,
    /// Whether a pass has replicated the objects that are older than the replication rule
    pub has_passed: bool,
    /// Versions from this date on may be unreplicated although they are not listed. Null if there are none
    pub unqueued_since_ms: Option<u64>,
    /// Keys that could not be sent
    pub failed_keys: Vec<String>,
    /// Up to 1,000 queued writes, oldest first
    pub waiting: Vec<WaitingWrite>,
    /// The `after` of the next page
    pub next: Option<String>,
}

/// A write that the target has not confirmed
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WaitingWrite {
    /// Empty if the entry is unreadable
    pub key: String,
    /// `put`, `marker`, `deletion`, `removal` (of a version by its id), `amendment` (of tags, ACL or lock) or `expiry`
    pub kind: String,
    pub version: String,
    /// The date of the write, or an earlier time if its outcome is unknown
    pub date_ms: u64,
}

/// Makes a bucket a replica of another one
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct DemoteBucket {
    /// The `id` that `GET /v1/replication/BUCKET` shows at the origin
    pub origin_id: String,
    /// The origin's name, for people
    pub origin_bucket: String,
}

/// Gives a replica the settings of its origin. It may have secrets
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct CopySettings {
    /// The `id` that `GET /v1/replication/BUCKET` shows at the origin
    pub origin_id: String,
    /// The bucket's `definition` in `GET /v1/backup/settings` at the origin
    #[cfg_attr(feature = "openapi", schema(value_type = Object))]
    pub definition: Value,
    /// The access keys to copy, from `access.keys` of the origin's backup settings. A null entry deletes an earlier
    /// copy
    #[cfg_attr(feature = "openapi", schema(value_type = Object))]
    pub keys: Value,
    #[serde(default)]
    pub dry_run: bool,
}

/// What a copy of settings has changed, or would change
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CopiedSettings {
    pub status: Success,
    /// The changes to the replica's settings, such as `add quota`, `replace policy` or `remove key HF…`
    pub changes: Vec<String>,
    /// The replica's own limits that the copy overwrites, and its own access keys that gain rights. Check them in a dry
    /// run
    pub conflicts: Vec<String>,
    pub warnings: Vec<String>,
}
