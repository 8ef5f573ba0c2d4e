//! The layout of the cluster, and changes of it.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::erasure::{ConversionProgress, ErasurePreview};
use super::status::Success;

/// In [`ChangeRequest::copies`], this name stands for the cluster's default. No bucket can have it.
pub const DEFAULT_COPIES_KEY: &str = "*";

/// The members, and how far a change is
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = LayoutState))]
pub struct LayoutStatus {
    pub status: Success,
    /// The layout's version, which a change request sends as `based_on`
    pub stamp: String,
    pub epoch: u64,
    /// Sorted by name
    pub members: Vec<MemberShare>,
    /// Whether each member is one disk of a host
    pub members_are_disks: bool,
    /// Sorted by name
    pub buckets: Vec<BucketCopies>,
    /// The erasure code of the buckets with 3 copies that name none, such as `4+2`, or `off`
    pub default_erasure: String,
    pub progress: ChangeProgress,
    /// What each host sends at most, and receives at most. 0: no limit
    pub move_bytes_per_s: u64,
    /// Whether the bandwidth limit of data moves is per disk, not per host. It is where members are disks, until an
    /// operator sets a limit
    pub throttle_per_disk: bool,
    /// The autopilot replaces a member that is dead for this long. 0: never
    pub replace_after_s: u64,
    /// The settings in words
    pub settings: String,
}

/// A member and its part of the data
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MemberShare {
    pub id: String,
    pub name: String,
    /// `serving`, `spare`, `leaving` or `gone`
    pub role: Cow<'static, str>,
    pub zone: String,
    /// The machine that it runs on
    pub host: String,
    pub capacity_bytes: u64,
    pub up: bool,
    /// Address of its REST endpoint, if known
    pub rest: String,
    /// The fraction of all partitions of which the member keeps a copy, in the buckets with the most copies. 0 for a
    /// witness, which has all records and no chunks
    pub share: f64,
    /// The member's fraction of the partitions before the running change. Differs from `share` in the phase `filling`
    pub share_before: f64,
    /// Whether the member has done its part of the last layout change. Null if it has not reported
    pub done: Option<bool>,
    /// Bytes that the member must still send for the layout change. Null while only records are copied, and if it has
    /// not reported
    pub bytes_left: Option<u64>,
}

/// A bucket, its number of copies and its erasure code
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BucketCopies {
    pub name: String,
    pub copies: u8,
    /// The bucket's copies before the running change. Differs from `copies` in the phase `filling`
    pub copies_before: u8,
    /// Its code, such as `4+2`, or `off`
    pub erasure: String,
    /// The bucket's former erasure code. Differs from `erasure` while the bucket is re-encoded
    pub erasure_before: String,
    /// Whether the bucket follows the cluster's default erasure code
    pub erasure_is_default: bool,
}

/// `filling`: new homes copy the records, and also the chunks if a bucket gets more copies. `moving`:
/// chunks follow, and surplus copies go. `finishing`: drained members shut down, the members have not
/// all reported yet, or a bucket still shows its old number of copies. `converting`: buckets get another
/// erasure code, and no other change is under way
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum ChangePhase {
    #[default]
    Idle,
    Filling,
    Moving,
    Finishing,
    Converting,
    /// A value of a later release. No server sends this word
    #[serde(other, skip_serializing)]
    Unknown,
}

/// How far a change of the layout is
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ChangeProgress {
    pub phase: ChangePhase,
    pub sentence: String,
    /// Progress of the layout change's current phase. Null if unknown
    pub percent: Option<u64>,
    /// Seconds until this phase ends. Null if unknown
    pub left_s: Option<u64>,
    /// Why the change does not go on, and what to do. Null if it does
    pub stuck: Option<String>,
    /// Progress of re-encoding buckets with another erasure code, if any. It waits unless the phase is `converting`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conversion: Option<ConversionProgress>,
}

/// A change of the layout. Members are given by name or id. Except in `replace`, `host:NAME` stands for the members of
/// a host. All parts are made at once
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
pub struct ChangeRequest {
    /// The version (`stamp`) of the layout that was previewed. Needed to apply the change
    pub based_on: Option<String>,
    /// Spares or leaving members that shall get a share of the data
    pub add: Vec<String>,
    /// Members that hand their data over and leave
    pub drain: Vec<String>,
    /// Dead members. Their data are copied from the others
    pub remove: Vec<String>,
    pub replace: Vec<MemberReplacement>,
    pub set: Vec<MemberUpdate>,
    /// A new number of copies, from 1 to 254, by the name of the bucket. Its `r` and `w` become the majority.
    /// The name `*` sets the cluster's default, to 3, 5 or 6
    pub copies: BTreeMap<String, u8>,
    /// A new erasure code by the name of the bucket: data and parity fragments such as `4+2`, `auto`, `off` for
    /// copies, or `default` to follow the cluster
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub erasure: BTreeMap<String, String>,
    /// A new erasure code for all buckets with 3 copies that name none: such as `4+2`, `auto`, or `off`
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_erasure: Option<String>,
    /// Undoes the running layout change, if it is in the phase `filling` or `converting`
    pub cancel: bool,
    /// What each host sends at most, and receives at most. 0: no limit
    #[cfg_attr(feature = "openapi", schema(maximum = 18446744073709551615u64))]
    pub move_bytes_per_s: Option<u64>,
    /// The autopilot replaces a member that is dead for this long. 0: never
    #[cfg_attr(feature = "openapi", schema(format = Int64, maximum = 4294967295u32))]
    pub replace_after_s: Option<u32>,
    /// Accepts the loss of the writes that only the removed members hold
    pub give_up: bool,
    /// Removes members without a majority, and accepts the loss of writes. If no member is named, the remaining half of
    /// a single machine takes over, and only `give_up` accepts a loss
    pub force: bool,
    /// Makes the change although the data seem not to fit
    pub ignore_space: bool,
}

/// A spare takes the place of a member, which is drained unless it is also in `remove`
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MemberReplacement {
    /// The member to replace. In a preview also `host:NAME`
    pub old: String,
    /// The spare that replaces the member. In a preview also `host:NAME`, or empty to let the cluster choose
    pub new: String,
}

/// Another zone or capacity for a member, or whether it is a witness
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MemberUpdate {
    pub member: String,
    pub zone: Option<String>,
    #[cfg_attr(feature = "openapi", schema(maximum = 18446744073709551615u64))]
    pub capacity_bytes: Option<u64>,
}

/// A layout change that would be accepted now, with its preview
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ChangePreviewed {
    pub status: Success,
    /// The body for `POST /v1/layout/apply`
    #[cfg_attr(feature = "openapi", schema(value_type = super::zones::ChangeWithZones))]
    pub change: ChangeRequest,
    pub preview: ChangePreview,
}

/// What a layout change would do. Bytes and times are estimates
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ChangePreview {
    /// The preview of the layout change, in sentences
    pub summary: Vec<String>,
    pub warnings: Vec<String>,
    pub members: Vec<PreviewedMember>,
    /// Whether each member is one disk of a host
    pub members_are_disks: bool,
    pub buckets: Vec<PreviewedBucket>,
    /// Absent unless the change sets an erasure code, cancels a conversion, or adds a witness to a cluster with codes
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erasure: Option<ErasurePreview>,
    pub moves: Vec<PlannedMove>,
    /// Total bytes that the layout change moves
    pub bytes: u64,
    /// The shortest duration of the layout change that the bandwidth limit allows. Null without a limit
    pub duration_s: Option<u64>,
    /// The largest ratio of a member's share of the data to its share of the capacity. 1 is perfectly balanced
    pub balance: f64,
    /// The failures that the cluster tolerates during the change. Null if requests fail without a further failure
    pub tolerates_meanwhile: Option<FailureTolerance>,
    pub tolerates_afterwards: Option<FailureTolerance>,
    /// Partitions that may lose acknowledged writes. All of them, if changes of buckets, keys and
    /// settings may be lost
    pub partitions_at_risk: Vec<u16>,
    /// Partitions of which some bucket has all its homes among the removed members
    pub partitions_without_copy: Vec<u16>,
    /// The other partitions that may lose acknowledged writes of objects
    pub partitions_outdated: Vec<u16>,
}

/// A member after the change
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PreviewedMember {
    pub id: String,
    pub name: String,
    /// `serving`, `spare`, `leaving` or `gone`
    pub role: Cow<'static, str>,
    pub zone: String,
    /// The machine that it runs on
    pub host: String,
    pub capacity_bytes: u64,
    /// Whether its role, zone or capacity changes, or it begins or ceases to be a witness
    pub edited: bool,
    /// The fraction of all partitions of which the member has a copy before the change
    pub share_before: f64,
    pub share: f64,
    pub sends_bytes: u64,
    pub receives_bytes: u64,
    /// Free space on its disk when it has received all and dropped nothing. Null if unknown
    pub free_bytes: Option<u64>,
    /// Whether its disk has room for what it receives
    pub fits: bool,
}

/// A bucket for which the change sets another number of copies
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PreviewedBucket {
    pub name: String,
    pub copies_before: u8,
    pub copies: u8,
    /// Copies that a read asks afterwards
    pub r: u8,
    /// Copies that a write needs afterwards
    pub w: u8,
    /// What its further copies take on all disks. Null if the bucket cannot be counted now
    pub added_bytes: Option<u64>,
    /// What its surplus copies take on all disks. Null if the bucket cannot be counted now
    pub freed_bytes: Option<u64>,
    /// The failures that this bucket tolerates after the change. Null if requests fail without a further failure
    pub tolerates_afterwards: Option<FailureTolerance>,
}

/// What one member sends to another
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PlannedMove {
    pub from: String,
    pub to: String,
    pub partitions: u64,
    pub bytes: u64,
}

/// How many more nodes, hosts or zones (as alternatives) may fail while all buckets still serve requests
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct FailureTolerance {
    /// Members, which may be disks
    pub nodes: u64,
    pub hosts: u64,
    pub zones: u64,
}

/// The layout that the members have chosen
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ChangeApplied {
    pub status: Success,
    pub stamp: String,
    pub epoch: u64,
}

/// A host's name in the cluster, and the one that it shall have
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct HostRenaming {
    pub old: String,
    #[cfg_attr(feature = "openapi", schema(pattern = "^[!-~]{1,253}$"))]
    pub new: String,
}
