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
    /// Approximate total size of the bucket's versions
    pub bytes: u64,
    /// Why no backup of the bucket can be complete, such as an import that has not finished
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
    /// When the backup began, in Unix milliseconds. A complete backup has every write acknowledged before then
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
    /// The directory or URL of the backup archive
    pub archive: String,
    /// Only asks whether the cluster knows the backup archive, and stores nothing
    #[serde(default)]
    pub dry_run: bool,
}

/// What the cluster knew of an archive
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RememberedArchive {
    pub status: Success,
    /// Whether the archive was among the cluster's last 32 backup archives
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
    /// The access keys, users, roles and similar settings, exactly as the backup received them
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
    /// The entries that the restore adds, such as `key HF…` or `role reader`
    pub added: Vec<String>,
    /// The backup's entries that were not restored, because their names exist or existed in this cluster
    pub kept: Vec<String>,
    pub warnings: Vec<String>,
}

/// Creates a bucket that refuses clients until its restore is finished. Repeating it changes nothing
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct StartRestore {
    /// Identifies the backup and its bucket. An interrupted restore can be continued only with the same text
    pub source: String,
    /// The bucket's settings and configurations, exactly as the backup received them
    #[cfg_attr(feature = "openapi", schema(value_type = Object))]
    pub definition: Value,
    /// Which of the backup's `lifecycle`, `notification` and `replication` configurations to turn on. The restore must
    /// be finished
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
    /// Ends the bucket's restore although not all versions were stored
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
    /// The backup's lifecycle, notification or replication configurations that are not turned on
    pub inactive: Vec<String>,
    pub warnings: Vec<String>,
}
