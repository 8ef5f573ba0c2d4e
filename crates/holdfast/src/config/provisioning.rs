//! What a server sets up in its cluster before it takes clients, beyond the first buckets and the first key.
//!
//! No flag sets these fields: they come from the translation of another server's command line. `server/provisioning`
//! carries them out, and the default asks for nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use holdfast_objects::backend::ClusterDefaults;
use holdfast_s3::policy::dialect::Dialect;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq)]
pub struct Provisioning {
    /// The default policy dialect, AWS's or MinIO's: that which the clients of the replaced server write.
    pub default_dialect: Dialect,
    /// Whether a configured secret of the root key replaces the cluster's when it has changed since the last start.
    /// Does not apply if the cluster has other servers.
    pub follows_root_secret: bool,
    /// The root secret before white space was trimmed. Release 0.4.0 stored this form, so it counts as the same secret.
    pub untrimmed_root_secret: Option<String>,
    /// The name of an encryption key to create, and the master key in base64.
    pub encryption_key: Option<(String, String)>,
    /// The cluster's defaults, which are applied only to a new cluster.
    pub defaults: Option<ClusterDefaults>,
    /// The webhooks to set up, by name. `None` means that the webhook must not exist.
    pub webhooks: BTreeMap<String, Option<WebhookTarget>>,
    pub public_buckets: Vec<PublicBucket>,
    /// How the directories next to a nested data directory mirror buckets. With `None`, they are ignored.
    pub bucket_directories: Option<BucketDirectories>,
    pub import: Option<DirectoryImport>,
    /// The files of certificate and key for further host names.
    pub further_certificates: Vec<(PathBuf, PathBuf)>,
    /// Whether web pages may send credentials to the buckets that have no CORS rules.
    pub cors_allows_credentials: bool,
    /// Whether clients presumably cannot resolve the machine's name, even outside a container.
    pub has_private_host_name: bool,
    /// The file that records the completed import of a MinIO volume, if one is or was being imported.
    pub receipt: Option<ImportReceipt>,
    /// Lines for standard error and standard output, which tell scripts that the server is ready.
    pub ready_stderr: String,
    pub ready_stdout: String,
}

/// The settings of a webhook that variables can give.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct WebhookTarget {
    pub url: String,
    pub token: Option<String>,
    pub ca: Option<String>,
}

/// A bucket that the server creates at its first start, with the public policy that it begins with.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct PublicBucket {
    pub name: String,
    pub policy: String,
    pub takes_unsigned_writes: bool,
}

/// What becomes of the directory of a deleted bucket.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub enum BucketDirectories {
    /// Deleting a bucket removes its directory on the volume, if empty. Recreating the directory recreates the bucket.
    Removed,
    /// Deleting a bucket keeps its directory, which may be another program's. The directory never recreates the bucket.
    Kept,
}

/// A run of `holdfast import DIR` against this server.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct DirectoryImport {
    pub directory: PathBuf,
    /// The remote by which the command serves the directory. `None` if the directory cannot be read.
    pub remote: Option<String>,
    pub leave_out: Vec<String>,
    pub ignores_room: bool,
    pub allows_deletions: bool,
    /// The buckets imported from MinIO that were opened to clients. `None` if no client has been served yet.
    pub served_buckets: Option<BTreeSet<String>>,
    /// The file that records `served_buckets`, one name a line.
    pub served_record: PathBuf,
    pub receipt: ImportReceipt,
    /// What the operator can do if the import fails.
    pub advice: String,
}

/// The file that records the end of an import, and the state of the volume that was imported.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct ImportReceipt {
    pub volume: PathBuf,
    pub file: PathBuf,
}

impl ImportReceipt {
    /// The second line of the file that records a completed import, if damaged files were not imported.
    pub const INCOMPLETE: &str = "incomplete";
}
