//! What a backup reads from a cluster, and what a restore gives to one. Versions and bodies travel as streams of
//! `holdfast_s3::portable` instead.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::status::Success;

/// All that a backup keeps besides objects. It has secrets
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = SavedSettings))]
pub struct BackupSettings {
    pub status: Success,
    pub cluster_id: String,
    /// The node's clock, in Unix milliseconds
    pub now_ms: u64,
    pub buckets: Vec<BackupBucket>,
    /// Keys, users, roles, providers, webhooks, remotes and the names of encryption keys, in a format that has a version
    #[cfg_attr(feature = "openapi", schema(value_type = Object))]
    pub access: Value,
    /// Why no backup can be whole, apart from the gaps of buckets
    #[serde(default)]
    pub gaps: Vec<String>,
}

/// A bucket as a backup finds it
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BackupBucket {
    pub name: String,
    /// About how many versions it has
    pub versions: u64,
    /// About how many bytes they have
    pub bytes: u64,
    /// Why no backup of it can be whole, such as an import that has not finished
    pub gap: Option<String>,
    /// Its settings and configurations, in a format that has a version
    #[cfg_attr(feature = "openapi", schema(value_type = Object))]
    pub definition: Value,
}

/// A backup that has ended, as its maker reports it
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct BackupReport {
    /// The directory or bucket, for people. At most 200 bytes are kept
    pub archive: String,
    /// It has all that was acknowledged before this Unix millisecond, if it is whole
    #[cfg_attr(feature = "openapi", schema(maximum = 18446744073709551615u64))]
    pub began_ms: u64,
    pub is_whole: bool,
    #[cfg_attr(feature = "openapi", schema(maximum = 18446744073709551615u64))]
    pub versions: u64,
    #[cfg_attr(feature = "openapi", schema(maximum = 18446744073709551615u64))]
    pub bytes: u64,
    /// Status warns when the last whole backup is older than this. 0: never. Default: as before, or two days
    #[cfg_attr(feature = "openapi", schema(maximum = 18446744073709551615u64))]
    pub age_s_max: Option<u64>,
}

/// What the cluster knows of its backups
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BackupStatus {
    pub status: Success,
    pub last: Option<BackupReport>,
    pub last_whole: Option<BackupReport>,
}

/// A place to which the cluster has been backed up
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RememberArchive {
    /// The directory or URL
    pub archive: String,
    /// Only asks whether the cluster knows it
    #[serde(default)]
    pub dry_run: bool,
}

/// What the cluster knew of an archive
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RememberedArchive {
    pub status: Success,
    /// It was among the last 32 archives of this cluster
    pub was_known: bool,
}

/// The last backups, as the status of a cluster shows them
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KnownBackups {
    #[cfg_attr(feature = "openapi", schema(example = "Last whole backup: 7 h ago, to /mnt/safe."))]
    pub message: String,
    pub last: Option<BackupReport>,
    pub last_whole: Option<BackupReport>,
}

/// Adds the keys, users, roles and the like of a backup. What the cluster knows stays as it is
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RestoreAccess {
    /// As the backup got it
    #[cfg_attr(feature = "openapi", schema(value_type = Object))]
    pub access: Value,
    /// Adds only the named encryption keys, which the objects of a single bucket may need
    #[serde(default)]
    pub only_encryption_keys: bool,
    #[serde(default)]
    pub dry_run: bool,
}

/// What a restore has done, or would do, besides storing objects
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RestoredAccess {
    pub status: Success,
    /// Such as `key HF…` or `role reader`
    pub added: Vec<String>,
    /// These exist or existed here, and were not changed
    pub kept: Vec<String>,
    pub warnings: Vec<String>,
}

/// Creates a bucket that refuses clients until its restore is finished. Repeating it changes nothing
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct StartRestore {
    /// Names the backup and its bucket. Only a restore with the same text continues this one
    pub source: String,
    /// As the backup got it
    #[cfg_attr(feature = "openapi", schema(value_type = Object))]
    pub definition: Value,
    /// Applies these of the configurations that act by themselves: `lifecycle`, `notification` and `replication`. The
    /// restore must be finished
    #[serde(default)]
    pub activate: Vec<String>,
    #[serde(default)]
    pub dry_run: bool,
}

/// Lets clients use a restored bucket
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct FinishRestore {
    /// Ends a restore that has not stored all versions
    #[serde(default)]
    pub abandon: bool,
}

/// A bucket that is restored
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RestoredBucket {
    pub status: Success,
    /// An earlier request has begun this restore
    pub is_continued: bool,
    pub is_finished: bool,
    /// The configurations of the backup that act by themselves, and are not applied
    pub inactive: Vec<String>,
    pub warnings: Vec<String>,
}
