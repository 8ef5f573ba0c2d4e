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
    /// Runs no pass yet, so that the bucket's configurations can be set first
    #[serde(default)]
    pub paused: bool,
}

/// Changes how an import goes on. Absent fields keep their values
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ChangeImport {
    /// Stops or resumes the passes. Clients are served either way
    pub paused: Option<bool>,
    /// Further keys that may stay behind if they cannot be copied. A final `*` matches any rest
    #[serde(default)]
    pub leave_out: Vec<String>,
    /// Lets the next passes remove the versions that `deletions_held` counts
    #[serde(default)]
    pub allow_deletions: bool,
    /// Begins the passes that compare everything, which a finish needs
    #[serde(default)]
    pub verify: bool,
}

/// Keys to copy now, such as those that the source's listings hide
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ImportKeys {
    /// At most 1,000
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
    /// The first pass is under way
    Copying,
    /// Further passes copy what changes at the source
    Following,
    /// Passes compare everything, for a finish
    Verifying,
    /// A pass has found no difference, apart from `problems`
    Verified,
    /// The verification has given up, because each of its passes found changes at the source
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
    /// Empty once the import is finished
    pub remote: String,
    pub source_bucket: String,
    pub stage: ImportStage,
    /// The node that runs the passes
    pub node: Option<String>,
    /// When that node last reported
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub updated: Option<String>,
    /// Passes that have ended
    pub passes: u64,
    /// Versions and delete markers of the source that the running pass, or else the last one, has dealt with
    pub versions_done: u64,
    pub bytes_done: u64,
    /// What the source listed when it was last counted. Null until it has been counted
    pub versions_total: Option<u64>,
    pub bytes_total: Option<u64>,
    /// Versions that are here, but that only a get finds at the source
    pub versions_unlisted: u64,
    /// What all passes have copied
    pub versions_copied: u64,
    pub bytes_copied: u64,
    /// The recent rate of copying
    pub bytes_per_second: u64,
    /// An estimate for the running pass
    pub seconds_left: Option<u64>,
    /// Why the import makes no progress. It keeps retrying
    pub failure: Option<String>,
    /// Versions that the source no longer has. They are half of the bucket or more, and stay until that is allowed
    pub deletions_held: u64,
    /// Keys that cannot be copied as they are. They prevent a finish until they are left out
    pub problem_count: u64,
    /// The first of them. The node's log names all
    pub problems: Vec<ImportProblem>,
    /// Keys that cannot be copied, and that an operator has left out
    pub left_out_count: u64,
    /// Keys that changed at the source after a client wrote them here. The client's write wins
    pub conflict_count: u64,
    /// The first of them. The node's log names all
    pub conflicts: Vec<String>,
}

/// All imports, or the one that was changed
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ImportList {
    pub status: Success,
    pub imports: Vec<ImportStatus>,
}
