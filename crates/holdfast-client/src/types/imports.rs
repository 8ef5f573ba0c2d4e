//! Other S3 stores, and the imports from them.

use serde::{Deserialize, Serialize};

use super::status::Success;

/// Another S3 store and the key to it
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", schema(as = Remote))]
#[serde(expecting = "struct Remote")]
pub struct RemoteJson {
    /// Scheme, host and port. Buckets are addressed by path
    #[cfg_attr(feature = "openapi", schema(example = "http://127.0.0.1:9100"))]
    pub url: String,
    /// The region to sign for. Default: us-east-1
    pub region: Option<String>,
    pub access_key_id: String,
    pub secret_access_key: String,
    /// The authority of the store's certificate, in PEM. Default: those of each node's system
    pub ca: Option<String>,
}

/// A remote without its secret
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RemoteSummary {
    pub name: String,
    pub url: String,
    pub region: String,
    pub access_key_id: String,
    /// The authority of the store's certificate, in PEM. Absent: those of each node's system
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub ca: Option<String>,
}

/// All remotes, or the one that was set
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RemoteList {
    pub status: Success,
    pub remotes: Vec<RemoteSummary>,
}

/// A remote with its secret
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RemoteKey {
    pub status: Success,
    pub remote: RemoteJson,
}

/// Creates a bucket that is filled from a remote. Repeating it changes only `paused`
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct StartImport {
    #[cfg_attr(feature = "openapi", schema(example = "old"))]
    pub remote: String,
    /// The bucket's name at the remote. Default: the same as here
    pub source_bucket: Option<String>,
    /// Starts the import paused, so that the bucket's configurations can be set first
    #[serde(default)]
    pub paused: bool,
}

/// Changes how an import goes on. Absent fields keep their values
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ChangeImport {
    /// Pauses or resumes the import's copying. Clients are served either way
    pub paused: Option<bool>,
    /// Further keys that may stay behind if they cannot be copied. A final `*` matches any rest
    #[serde(default)]
    pub leave_out: Vec<String>,
    /// Lets the import delete the versions that its source no longer has, which `deletions_held` counts
    #[serde(default)]
    pub allow_deletions: bool,
    /// Starts the full comparison with the source, which is needed to finish the import
    #[serde(default)]
    pub verify: bool,
}

/// Keys to copy now, such as those that the source's listings hide
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ImportKeys {
    /// The keys to import now, at most 1,000
    pub keys: Vec<String>,
}

/// The keys that were not copied
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ImportedKeys {
    pub status: Success,
    pub problems: Vec<ImportProblem>,
}

/// Ends an import
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct FinishImport {
    /// Finishes although keys were changed at the source after clients wrote them here
    #[serde(default)]
    pub accept_conflicts: bool,
    /// Ends the import without verification. What was not copied stays behind
    #[serde(default)]
    pub abandon: bool,
}

/// What an import is doing
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ImportStage {
    #[default]
    Paused,
    /// The import's first pass over its source is under way
    Copying,
    /// The import keeps copying what changes at the source
    Following,
    /// The import compares everything with the source, so that it can be finished
    Verifying,
    /// A full comparison with the import's source has found no difference, apart from `problems`
    Verified,
    /// The import has given up verifying, because each comparison found changes at the source
    StillChanging,
    Finished,
    /// A value of a later release. No server sends this word
    #[serde(other, skip_serializing)]
    Unknown,
}

/// A key that needs an operator's attention
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ImportProblem {
    pub key: String,
    pub reason: String,
}

/// The progress of one bucket's import. It is some seconds old
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ImportStatus {
    pub bucket: String,
    /// The remote store from which the bucket is imported. Empty once the import is finished
    pub remote: String,
    pub source_bucket: String,
    pub stage: ImportStage,
    /// The node that runs the import
    pub node: Option<String>,
    /// When that node last reported
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub updated: Option<String>,
    /// Number of the import's completed passes over its source
    pub passes: u64,
    /// Versions and delete markers of the source that the running pass, or else the last one, has dealt with
    pub versions_done: u64,
    pub bytes_done: u64,
    /// Number of versions that the import's source listed at the last count. Null before the first count
    pub versions_total: Option<u64>,
    pub bytes_total: Option<u64>,
    /// Imported versions that the source returns on a GET, but omits from its listings
    pub versions_unlisted: u64,
    /// Versions that the import has copied in all its passes
    pub versions_copied: u64,
    pub bytes_copied: u64,
    /// The import's recent rate of copying
    pub bytes_per_second: u64,
    /// Estimated time until the import's running pass ends
    pub seconds_left: Option<u64>,
    /// Why the import makes no progress. It keeps retrying
    pub failure: Option<String>,
    /// Versions that the import's source no longer has. As they are half of the bucket or more, deleting them needs
    /// `allow_deletions`
    pub deletions_held: u64,
    /// Keys that cannot be copied as they are. They prevent a finish until they are left out
    pub problem_count: u64,
    /// The first keys that cannot be imported. The node's log names all
    pub problems: Vec<ImportProblem>,
    /// Keys that cannot be copied, and that an operator has left out
    pub left_out_count: u64,
    /// Keys that changed at the source after a client wrote them here. The client's write wins
    pub conflict_count: u64,
    /// The first keys that changed both here and at the import's source. The node's log names all
    pub conflicts: Vec<String>,
}

/// All imports, or the one that was changed
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ImportList {
    pub status: Success,
    pub imports: Vec<ImportStatus>,
}
