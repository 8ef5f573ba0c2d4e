//! The cluster as one node sees it: its health, its members, and what operators ask of them.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::backups::KnownBackups;
use super::status::Success;

/// A member of the cluster
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Node))]
pub struct NodeJson {
    /// Id. Never changes
    #[cfg_attr(feature = "openapi", schema(example = "6f1c2b7a9d3e4f50"))]
    pub id: String,
    /// Name. Empty if the node asked does not know it
    #[cfg_attr(feature = "openapi", schema(example = "node-1"))]
    pub name: String,
}

/// The cluster as seen by the node asked
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = ClusterState))]
pub struct ClusterJson {
    pub status: Success,
    /// `node`, or `gateway`, which sees only the nodes that it is connected to
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::server_roles))]
    pub role: Cow<'static, str>,
    /// Health of the cluster in one line, as far as the node asked knows. `findings` has the details
    #[cfg_attr(feature = "openapi", schema(example = "1 of 3 nodes is down."))]
    pub headline: String,
    /// The messages of all findings in one string
    #[cfg_attr(feature = "openapi", schema(example = "All 3 nodes up. No damage is known."))]
    pub sentence: String,
    /// Severity of the worst finding
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::levels))]
    pub level: Cow<'static, str>,
    pub verdict: HealthVerdict,
    /// What an operator should know, the most severe first
    pub findings: Vec<FindingJson>,
    /// What the cluster can still lose, in words. Null at a gateway
    pub tolerance: Option<String>,
    /// The node that answers
    pub node: NodeJson,
    /// Id of the cluster
    pub cluster: String,
    /// Version of the layout
    pub epoch: u64,
    /// Number of partitions of the ring
    pub partitions: u32,
    pub members: Vec<MemberJson>,
    /// Whether a host may have a member for each of its disks
    pub members_are_disks: bool,
    /// Data directories that no member serves, by host and path
    pub idle_disks: Vec<IdleDiskJson>,
    /// Members that the node asked cannot use
    pub down: Vec<NodeJson>,
    /// Whether the node asked acknowledges writes before they are on disk
    pub unsafe_no_sync: bool,
    /// How far the node's clock is ahead of most other clocks, in milliseconds. Negative: behind.
    /// Null if the difference is small
    pub clock_off_ms: Option<i64>,
    pub checked: Checked,
    pub forgetting: Forgetting,
    /// Null on a gateway
    pub backup: Option<KnownBackups>,
}

/// What a script should conclude. `ok`: nothing has failed. `degraded`: a node, disk, clock or
/// certificate has failed, or requests are refused. `data_loss`: acknowledged writes may be lost
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum HealthVerdict {
    Ok,
    Degraded,
    DataLoss,
    /// A value of a later release. No server sends this word
    #[serde(other, skip_serializing)]
    Unknown,
}

/// Something that an operator should know
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Finding))]
pub struct FindingJson {
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::finding_kinds))]
    pub kind: Cow<'static, str>,
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::levels))]
    pub level: Cow<'static, str>,
    pub message: String,
    pub what_to_do: String,
}

/// A member as seen by the node asked
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Member))]
pub struct MemberJson {
    pub id: String,
    pub name: String,
    /// Failure zone. Replicas are placed in different zones
    pub zone: String,
    /// The machine that it runs on. Empty at a gateway
    pub host: String,
    /// Its data directory. Null if it has not reported that
    pub path: Option<String>,
    /// `serving`, `spare`, `leaving` or `gone`. Null at a gateway
    pub role: Option<Cow<'static, str>>,
    /// Its address for other nodes
    #[cfg_attr(feature = "openapi", schema(example = "127.0.0.1:9002"))]
    pub address: String,
    /// Address of its S3 endpoint, if known
    pub s3: String,
    /// Address of its REST endpoint, if known
    pub rest: String,
    /// Bytes that it offers to store
    pub capacity_bytes: u64,
    /// Whether the node asked can use it: it is connected, and gossip does not report it as down
    pub up: bool,
    /// State according to gossip
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::member_states))]
    pub state: Cow<'static, str>,
    /// When the member entered its gossip `state`, if known
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub since: Option<String>,
    /// Whether an operator has put it in maintenance
    pub maintenance: bool,
    /// How far its clock is ahead of the clock of the node asked, in milliseconds. Negative:
    /// behind. Null if not measured recently
    pub clock_ahead_ms: Option<i64>,
    /// Hints that the node asked holds for it and has not delivered
    pub hints_owed: u64,
    /// What the member last reported about itself. Null before its first report
    pub facts: Option<Facts>,
    /// The version of Holdfast that it runs. Null if it has not reported that
    pub version: Option<String>,
    /// Whether it refuses new data for lack of disk space
    pub disk_full: bool,
    /// Null unless it copies its data back after it lost its disk
    pub refill: Option<RefillProgress>,
    /// Whether this is the node asked
    #[serde(rename = "self")]
    pub is_self: bool,
    /// The member through which this one joined the cluster. Only known for the node asked
    pub registered_with: Option<RegisteredWithJson>,
}

/// A data directory that no member serves
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = IdleDisk))]
pub struct IdleDiskJson {
    pub host: String,
    #[cfg_attr(feature = "openapi", schema(example = "/mnt/d3"))]
    pub path: String,
    /// The member that served there. Null if none is known, or if it has left the cluster
    pub member: Option<NodeJson>,
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::idle_causes))]
    pub cause: Cow<'static, str>,
    /// The error that the host reported. May be empty
    pub error: String,
    /// Since when no member has served the directory, if known
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub since: Option<String>,
    pub what_to_do: String,
}

/// The member through which another one joined the cluster. The founder names itself
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = RegisteredWith))]
pub struct RegisteredWithJson {
    #[serde(flatten)]
    pub node: NodeJson,
    /// Address that was used
    pub address: String,
}

/// Estimated progress of a member that copies its data back
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RefillProgress {
    /// Progress of copying a lost disk's data back. Stays at 99 while the member checks that nothing is missing
    pub percent: u64,
    /// Seconds until the data is copied. Null if unknown
    pub left_s: Option<u64>,
}

/// What a member reports about itself
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Facts {
    /// Id of its disk's current incarnation
    pub actor: String,
    /// Number of starts
    pub boot: u64,
    /// Version of the layout that it uses
    pub epoch: u64,
    /// Newest format level that it understands
    pub format_level: u16,
    pub disk_used_bytes: u64,
    pub disk_total_bytes: u64,
    pub hinted_partitions: HintedPartitions,
    /// Whether its disk can be trusted
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::soundnesses))]
    pub soundness: Cow<'static, str>,
}

/// Partitions for which it holds hints. `many` if there are too many to list
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(untagged)]
pub enum HintedPartitions {
    Only(Vec<u16>),
    Many(Many),
}

/// Stands for a list of partitions that would be too long
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum Many {
    #[serde(other)]
    Many,
}

/// Integrity checks of the disk of the node asked
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Checked {
    /// Whether the whole disk has been read since the start
    pub read_through: bool,
    /// Differences found by comparison with other replicas
    pub differences: u64,
    /// Wrong fingerprints. Other than 0: a bug in Holdfast. Report it
    pub fingerprints_wrong: u64,
    pub scrub: Scrub,
    pub records_repaired: u64,
    pub chunks_repaired: u64,
    /// Objects repaired from the intact replicas while other copies were damaged, too. Other than
    /// 0: an acknowledged write may be lost
    pub copies_lost: u64,
}

/// The current scrub, or the last one
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Scrub {
    pub running: bool,
    /// When it ended, in Unix milliseconds
    pub ended_ms: u64,
    pub records: u64,
    pub chunks: u64,
    pub bytes: u64,
    pub damaged: u64,
}

/// Overwritten and deleted objects whose disk space has not been freed
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Forgetting {
    pub bodies: u64,
    pub bytes: u64,
    /// The member that keeps the space of deleted objects from being freed
    pub held_by: Option<NodeJson>,
    /// Why the member `held_by` keeps space from being freed
    #[cfg_attr(feature = "openapi", schema(example = "away"))]
    pub held_because: Option<Cow<'static, str>>,
}

/// The maintenance state of a member
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Maintained))]
pub struct MaintenanceState {
    pub status: Success,
    /// The member whose maintenance state this is, or the first member of the named host
    pub member: NodeJson,
    /// All members that the name stood for
    pub members: Vec<NodeJson>,
    /// Whether the named members are in maintenance
    pub maintenance: bool,
    /// Says that requests may fail during the stop, or that a host's name stood for only one of its disks
    pub warning: Option<String>,
}

/// What a new node needs to join
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = JoinToken))]
pub struct JoinInvitation {
    pub status: Success,
    /// For `holdfast server --token`
    pub token: String,
    /// For `holdfast server --join`: the node port of this node. Any member will do
    pub join: String,
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub expires: String,
}

/// The cluster trusts its clock
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AcceptedClock {
    pub status: Success,
    /// The time that the cluster has accepted as correct, as in RFC 3339
    pub time: String,
}

/// Expiry is not paused any more
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ResumedExpiry {
    pub status: Success,
    /// Whether a salvage had paused expiry until this request
    pub was_paused: bool,
}

/// The node has begun to free space
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = FreeingBegun))]
pub struct FreeingSpace {
    pub status: Success,
    pub node: NodeJson,
    /// Bytes of deleted and overwritten objects that the node knows of, counted for one copy. At most
    /// the size of its store
    pub bytes: u64,
    /// About how many seconds pass until the space begins to come back, if no node stops or starts
    pub wait_s: u64,
    /// What clients may notice
    pub warning: Cow<'static, str>,
}
