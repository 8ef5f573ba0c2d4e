//! The preview and the progress of a conversion to another erasure code. A code is written as `4+2`, and copies as
//! `off`.

use serde::{Deserialize, Serialize};

/// What a change of erasure codes would do. Bytes and times are estimates, without the buckets that cannot be counted
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ErasurePreview {
    /// Whether the requested erasure codes are already in effect
    pub changes_nothing: bool,
    /// The cluster's default erasure code after the change
    pub default_erasure: String,
    /// The buckets that convert, sorted by name
    pub buckets: Vec<ConvertedBucket>,
    /// What the members fetch from each other
    pub moved_bytes: u64,
    /// Peak of the additional space that the re-encoding needs, on all disks together
    pub extra_bytes: u64,
    /// The shortest duration of the re-encoding that the bandwidth limit allows. Null without a limit
    pub duration_s: Option<u64>,
}

/// A bucket that gets another erasure code
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConvertedBucket {
    pub name: String,
    pub erasure_before: String,
    pub erasure: String,
    /// What its objects take on all disks now. Null if the bucket cannot be counted now
    pub disk_bytes_before: Option<ByteBounds>,
    /// What the bucket's objects take on all disks with the new erasure code
    pub disk_bytes: Option<ByteBounds>,
}

/// Bounds of a bucket's disk space. Small objects are not erasure coded, and their share of the bytes is unknown
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ByteBounds {
    /// The disk space if as few bytes as possible are in small objects
    pub min: u64,
    /// The disk space if as many bytes as possible are in small objects
    pub max: u64,
}

/// How far a conversion is
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConversionProgress {
    pub sentence: String,
    /// The names of the buckets that convert
    pub buckets: Vec<String>,
    /// Whether the re-encoding was cancelled, so that the buckets return to their former erasure codes
    pub is_cancelled: bool,
    pub percent: u64,
    pub partitions_done: u64,
    /// The partitions that convert now
    pub partitions_in_step: u64,
    pub partitions_total: u64,
    /// Bytes left to re-encode, counted once for each member that holds a piece. Estimated from the partitions in
    /// progress. Null if unknown
    pub bytes_left: Option<u64>,
    /// Seconds until the conversion ends. Null if unknown
    pub left_s: Option<u64>,
    /// Why the conversion does not go on, and what to do. Null if it does, or only waits for another change
    pub stuck: Option<String>,
}
