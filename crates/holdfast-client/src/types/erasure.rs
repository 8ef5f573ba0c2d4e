//! The preview and the progress of a conversion to another erasure code. A code is written as `4+2`, and copies as
//! `off`.

use serde::{Deserialize, Serialize};

/// What a change of erasure codes would do. Bytes and times are estimates, without the buckets that cannot be counted
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ErasurePreview {
    /// Whether the codes are as asked for already
    pub changes_nothing: bool,
    /// The cluster's default afterwards
    pub default_erasure: String,
    /// The buckets that convert, sorted by name
    pub buckets: Vec<ConvertedBucket>,
    /// What the members fetch from each other
    pub moved_bytes: u64,
    /// The most that all disks hold meanwhile, beyond what they hold now
    pub extra_bytes: u64,
    /// What the throttle allows at best. Null without a throttle
    pub duration_s: Option<u64>,
}

/// A bucket that gets another code
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConvertedBucket {
    pub name: String,
    pub erasure_before: String,
    pub erasure: String,
    /// What its objects take on all disks now. Null if the bucket cannot be counted now
    pub disk_bytes_before: Option<ByteBounds>,
    /// What they take afterwards
    pub disk_bytes: Option<ByteBounds>,
}

/// Small objects keep copies, and only the number and the total size of a bucket's objects are known
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ByteBounds {
    /// With as few bytes in small objects as possible
    pub min: u64,
    /// With as many as possible
    pub max: u64,
}

/// How far a conversion is
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConversionProgress {
    pub sentence: String,
    /// The names of the buckets that convert
    pub buckets: Vec<String>,
    /// Whether they go back to their former codes
    pub is_cancelled: bool,
    pub percent: u64,
    pub partitions_done: u64,
    /// The partitions that convert now
    pub partitions_in_step: u64,
    pub partitions_total: u64,
    /// Bytes of chunks, counted once for each member that holds a piece. Estimated from the partitions that convert
    /// now. Null if unknown
    pub bytes_left: Option<u64>,
    /// Seconds until the conversion ends. Null if unknown
    pub left_s: Option<u64>,
    /// Why the conversion does not go on, and what to do. Null if it does, or only waits for another change
    pub stuck: Option<String>,
}
