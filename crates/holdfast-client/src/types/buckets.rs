//! Buckets: their settings, owners, policies and configurations.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::cluster::NodeJson;
use super::status::Success;
use super::versions::VersioningJson;
use super::webhooks::EventBacklog;

/// How concurrent versions are resolved: `newest` keeps the newest, `siblings` keeps all of them
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "openapi", schema(as = Conflict))]
pub enum ConflictJson {
    Newest,
    Siblings,
}

/// `available` keeps working while most replicas of a key are down. `strict` refuses then, and makes
/// every read and write of a key linearizable
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum BucketMode {
    Available,
    Strict,
}

/// A bucket and its settings
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Bucket))]
pub struct BucketJson {
    #[cfg_attr(feature = "openapi", schema(example = "photos"))]
    pub name: String,
    pub id: String,
    /// Access key id of its creator, or `admin`
    pub owner: String,
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub created: String,
    /// Replicas of each object. A gateway does not know the cluster's default, and shows 3 for a bucket that follows it
    pub n: u8,
    /// Replicas that a read asks
    pub r: u8,
    /// Replicas that must have synced a write before it succeeds
    pub w: u8,
    /// The erasure code of large objects, such as `4+2`. Absent if they have `n` copies, and at a gateway
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erasure: Option<String>,
    /// Shards of the bucket's index
    pub shards: u16,
    /// Whether other nodes accept writes for replicas that are down (sloppy quorum)
    pub sloppy: bool,
    /// How concurrent versions are resolved
    #[cfg_attr(feature = "openapi", schema(value_type = ConflictJson))]
    pub conflict: Cow<'static, str>,
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(value_type = BucketMode, required = true))]
    pub mode: Cow<'static, str>,
    /// Grows with every change of the settings
    pub settings_version: u64,
    /// Whether its policy or its ACL allows something to everybody
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub public: bool,
    /// Whether it is being filled from another store. Absent if not
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub importing: bool,
    /// Whether it refuses clients until its restore is finished. Absent if not
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restoring: bool,
    /// Whether another cluster fills it, and clients only read it. Absent if not
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replica: bool,
    #[serde(flatten)]
    pub ownership: OwnershipJson,
    #[serde(flatten)]
    pub versions: VersioningJson,
}

/// The settings that a bucket gets at its creation. A field that is `None` gets the default.
#[derive(Default, Debug, Serialize)]
pub struct NewBucket {
    pub n: Option<u8>,
    pub r: Option<u8>,
    pub w: Option<u8>,
    pub conflict: Option<ConflictJson>,
    pub sloppy: Option<bool>,
    pub mode: Option<BucketMode>,
}

/// All buckets
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Buckets {
    pub status: Success,
    pub buckets: Vec<BucketJson>,
}

/// The quorums with which a bucket was created
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DeclaredQuorums {
    pub n: u8,
    pub r: u8,
    pub w: u8,
}

/// A bucket, its settings and its size
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BucketInfo {
    pub status: Success,
    #[serde(flatten)]
    pub bucket: BucketJson,
    /// Number of objects
    pub objects: u64,
    /// Total size of the objects, with their concurrent versions. Replicas are not counted
    pub bytes: u64,
    /// Number of multipart uploads that are neither completed nor aborted. Null if they cannot be counted now
    pub open_uploads: Option<u64>,
    /// Size of their parts, which counts against quotas in addition to `bytes`
    pub open_upload_bytes: Option<u64>,
}

/// A bucket that exists after this request
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BucketMade {
    pub status: Success,
    #[serde(flatten)]
    pub bucket: BucketJson,
    /// False if the bucket existed before
    pub created_now: bool,
    /// Set if the bucket stops working as soon as one node is down
    pub warning: Option<String>,
    /// The node that created or found it
    pub node: NodeJson,
}

/// The owner of a bucket and of its objects. With `BucketOwnerEnforced`, ACLs are off
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Ownership))]
pub struct OwnershipJson {
    /// The user who owns the bucket. Absent: none
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub user: Option<String>,
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::object_ownerships, required = true))]
    #[serde(default)]
    pub object_ownership: Cow<'static, str>,
    /// Whether the bucket's own ACL grants something to everybody, or to every key
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub public_acl: bool,
    /// Whether requests without a signature may write where the bucket's policy or ACL allows it
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub unsigned_writes: bool,
    /// Whether the bucket's ACL is from release 0.2.0, so that its grant `WRITE` also covers the objects of
    /// other owners. Setting the ACL again ends that
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub writers_replace_all: bool,
}

/// The ownership of a bucket
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct OwnershipAnswer {
    pub status: Success,
    #[serde(flatten)]
    pub ownership: OwnershipJson,
    /// What the bucket's ACL grants to others than its owner. Only a read has it, if the client may see it
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub acl: Option<BTreeMap<String, Vec<String>>>,
    /// The enabled settings of the bucket's public access block. Only in answer to a read, if the client may see them
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub public_access_block: Option<Vec<String>>,
}

/// A change of a bucket's owner or access settings. Exactly one field must be set
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct OwnershipChange {
    /// The new owner. Empty: none. Needs an operator
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// `ObjectWriter` and `BucketOwnerPreferred` turn ACLs on. `BucketOwnerEnforced` turns them off, and
    /// removes that of the bucket
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object_ownership: Option<String>,
    /// Lets requests without a signature write where the bucket's policy or ACL allows it. Needs an operator
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unsigned_writes: Option<bool>,
    /// For each of `read`, `write`, `read_acp`, `write_acp` and `full_control`: users, `group:AllUsers` or
    /// `group:AuthenticatedUsers`. The owner keeps full control
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acl: Option<BTreeMap<String, Vec<String>>>,
    /// Any of `BlockPublicAcls`, `IgnorePublicAcls`, `BlockPublicPolicy` and `RestrictPublicBuckets`
    #[serde(skip_serializing_if = "Option::is_none")]
    pub public_access_block: Option<Vec<String>>,
}

/// What a new bucket gets unless its creator says otherwise
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BucketDefaults {
    pub status: Success,
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::object_ownerships))]
    pub object_ownership: Cow<'static, str>,
}

/// What new buckets shall get
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct NewBucketDefaults {
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::object_ownerships))]
    pub object_ownership: String,
}

/// The cluster's defaults for buckets that have no setting of their own
// This type extends `BucketDefaults`, whose released form cannot get more fields.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = BucketDefaults))]
#[non_exhaustive]
pub struct DefaultsJson {
    pub status: Success,
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::object_ownerships))]
    pub object_ownership: Cow<'static, str>,
    /// The origins that buckets without CORS rules allow, except on a server that has its own `cors_origins`
    pub cors_origins: Vec<String>,
    /// Whether a write that asks for an ACL succeeds without it while its bucket has ACLs turned off
    pub ignore_acl_headers: bool,
    /// Whether S3 reads the key `/a` as `a`, unless a bucket's compatibility configuration says otherwise
    pub drop_leading_slashes: bool,
    /// Whether an operator's change of a bucket policy also turns the bucket's unsigned writes on or off
    pub unsigned_writes_follow_policy: bool,
    /// Whether S3 stores a notification rule without the events of reads that it names, instead of refusing it
    pub ignore_read_events: bool,
    /// Whether the S3 port serves MinIO's admin API and AWS's IAM API
    pub admin_apis: bool,
}

impl DefaultsJson {
    /// Creates defaults with the given object ownership, and all other defaults turned off.
    #[must_use]
    pub const fn new(object_ownership: &'static str) -> Self {
        Self {
            status: Success::Success,
            object_ownership: Cow::Borrowed(object_ownership),
            cors_origins: Vec::new(),
            ignore_acl_headers: false,
            drop_leading_slashes: false,
            unsigned_writes_follow_policy: false,
            ignore_read_events: false,
            admin_apis: false,
        }
    }
}

/// The defaults that shall change. The others stay as they are
// This type extends `NewBucketDefaults`, whose released form cannot get more fields.
#[derive(Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = NewBucketDefaults))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DefaultsChange {
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "never_null")]
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::object_ownerships, required = false))]
    pub object_ownership: Option<String>,
    /// The origins that buckets without CORS rules allow, such as `https://*.example.org` or `*`. At most 100
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cors_origins: Option<Vec<String>>,
    /// Lets a write that asks for an ACL succeed without it while its bucket has ACLs turned off
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ignore_acl_headers: Option<bool>,
    /// Lets S3 read the key `/a` as `a`. It is refused while that would hide stored keys
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drop_leading_slashes: Option<bool>,
    /// Lets an operator's change of a bucket policy also turn the bucket's unsigned writes on or off
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unsigned_writes_follow_policy: Option<bool>,
    /// Lets S3 store a notification rule without the events of reads that it names, instead of refusing it
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ignore_read_events: Option<bool>,
    /// Lets the S3 port serve MinIO's admin API and AWS's IAM API
    #[serde(skip_serializing_if = "Option::is_none")]
    pub admin_apis: Option<bool>,
}

/// Deserializes an optional string field that may be left out, but whose schema allows no `null`.
pub(super) fn never_null<'de, D: serde::Deserializer<'de>>(field: D) -> Result<Option<String>, D::Error> {
    String::deserialize(field).map(Some)
}

/// The new policy of a bucket: either `policy` or `public_prefix`
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct NewBucketPolicy {
    /// The JSON text of the policy
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    /// Lets everybody read the objects with this prefix over S3. Empty: all objects
    #[serde(skip_serializing_if = "Option::is_none")]
    pub public_prefix: Option<String>,
    /// Must be true if the policy allows something to everybody
    #[serde(default)]
    pub confirm_public: bool,
}

/// The policy of a bucket
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = BucketPolicy))]
pub struct BucketPolicyJson {
    pub status: Success,
    /// Its JSON text. Absent if the bucket has none
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub policy: Option<String>,
    /// Whether it allows something to everybody
    pub public: bool,
    /// Warnings where the bucket's policy does not do what it seems to say. Absent if there are none
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "openapi", schema(required = false))]
    pub warnings: Vec<String>,
}

/// The new configuration of a bucket
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct NewConfiguration {
    /// The JSON that the aws cli takes, or a string with that JSON or with S3's XML
    pub configuration: Value,
}

/// One configuration of a bucket
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = BucketConfiguration))]
pub struct ConfigurationJson {
    pub status: Success,
    /// As the aws cli prints it. Absent if the bucket has none
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Object, required = false))]
    pub configuration: Option<Value>,
    /// For a website: its address on this server
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub url: Option<String>,
    /// Whether the bucket's policy allows something to everybody
    pub public: bool,
    /// What in the configuration probably does not do what was meant
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "openapi", schema(required = false))]
    pub warnings: Vec<String>,
    /// When `notification` is read: the bucket's events that are late, for each webhook of its rules
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub backlog: Option<Vec<EventBacklog>>,
}

/// What to look at
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ExpirationQuery {
    /// Rules to try in place of the bucket's, as for replacing the configuration `lifecycle`
    pub configuration: Option<Value>,
    /// `next` of the answer before
    pub after: Option<String>,
}

/// What expires at one midnight
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ExpiringDay {
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub at: String,
    /// Whether this day's objects are already due to expire. If so, it also counts those of all earlier days
    pub due: bool,
    pub objects: u64,
    pub bytes: u64,
}

/// An object that will expire
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ExpiringObject {
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub at: String,
    pub key: String,
    pub size: u64,
    /// The id of the rule
    pub rule: String,
    /// The old version that will be removed. Absent for the current version
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version_id: Option<String>,
}

/// What expires among the keys that were looked at
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Expirations {
    pub status: Success,
    pub days: Vec<ExpiringDay>,
    /// The twenty objects that expire first
    pub soonest: Vec<ExpiringObject>,
    /// How many keys were looked at
    pub examined: u64,
    /// Where to go on. Null: no key is left
    pub next: Option<String>,
}
