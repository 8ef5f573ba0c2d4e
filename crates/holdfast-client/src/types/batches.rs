//! Requests that delete or move many objects, and their answer.

use serde::{Deserialize, Serialize};

use super::status::{ProblemJson, Success};

/// Objects or versions to delete
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct DeletionBatch {
    #[cfg_attr(feature = "openapi", schema(min_items = 1, max_items = 1000))]
    pub objects: Vec<BatchDeletion>,
}

/// An object to delete
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct BatchDeletion {
    #[cfg_attr(feature = "openapi", schema(min_length = 1, max_length = 1024))]
    pub key: String,
    /// Removes this version or delete marker for good
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version_id: Option<String>,
}

/// Objects to move or rename
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MoveBatch {
    #[cfg_attr(feature = "openapi", schema(min_items = 1, max_items = 1000))]
    pub objects: Vec<BatchMove>,
    /// The bucket to move them to. Default: the same
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_bucket: Option<String>,
    /// Replace objects that have the new keys. Otherwise such a move fails with `target_exists`
    #[serde(default)]
    pub replace: bool,
}

/// An object to move, and its new key
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct BatchMove {
    #[cfg_attr(feature = "openapi", schema(min_length = 1, max_length = 1024))]
    pub key: String,
    #[cfg_attr(feature = "openapi", schema(min_length = 1, max_length = 1024))]
    pub to_key: String,
}

/// What became of the objects of a batch
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BatchOutcome {
    pub status: Success,
    pub bucket: String,
    /// How many objects were deleted or moved
    pub done: u64,
    /// The objects that could not be deleted or moved, in the order of the request
    pub failures: Vec<BatchFailure>,
}

/// An object of a batch that failed
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BatchFailure {
    /// Its position in the request, from 0
    pub index: u64,
    pub key: String,
    pub problem: ProblemJson,
}
