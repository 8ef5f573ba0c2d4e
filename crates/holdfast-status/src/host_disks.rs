//! What a server is told about the disks of its host.
//!
//! A disk that hangs or is not mounted has no member that could report it. So the launcher tells its
//! running workers about every directory that has none, and they pass that on to the cluster.

use std::path::PathBuf;

use holdfast_client::types::drive::Drive;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// The data directories of this server's host.
#[derive(Clone, Default, Debug)]
pub struct HostDisks {
    /// This member's directory. `None` on a gateway.
    pub own_path: Option<PathBuf>,
    pub own_drive: Option<Drive>,
    /// The kernel's names of all devices under this member's directory. Members with a common one fail together.
    pub own_devices: Vec<String>,
    /// Whether the operator has allowed members to share a drive.
    pub may_share_drive: bool,
    /// Whether the operator has set the member's capacity, which by default is the size of the disk on the first day.
    pub has_set_capacity: bool,
    /// The directories that no worker serves, in the order of `--data`. `None` without a launcher.
    pub idle: Option<watch::Receiver<Vec<IdleDisk>>>,
}

/// A data directory that no member serves. It travels as JSON, so other releases may send more fields or fewer.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct IdleDisk {
    pub path: String,
    /// The id of the member that last served from this path, if it is known.
    pub member: Option<u64>,
    /// The drive of the member that last served from this path. It may no longer be mounted.
    pub drive: Option<Drive>,
    pub cause: IdleCause,
    /// Whether the directory could still be read at the last attempt, so that it serves reads (rule R6).
    pub is_readable: bool,
    /// Whether the kernel or another program has killed the worker, so that nothing points to the disk.
    pub was_killed: bool,
    /// The error that put the data directory out of service, without advice. May be empty.
    pub error: String,
    /// What to do about a refused directory. For the other causes, the status has its own advice.
    pub advice: String,
    /// Since when the directory is idle, in Unix milliseconds. A retry that fails does not change it.
    pub since_ms: u64,
}

/// Why no member serves a directory.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IdleCause {
    /// A disk operation took too long, or the worker fell silent (rule K3).
    Hung,
    /// The file system has no room to start a member.
    Full,
    /// The directory is missing, or is empty and lies on the root file system or on another worker's (rule K1).
    NotMounted,
    /// The directory must not be used, for example because it belongs to another cluster (rule K1).
    Refused,
    /// The directory's member failed three times in an hour, so only an empty disk is started there (rule K3).
    Retired,
    /// The directory holds a member that was removed from the cluster.
    Removed,
    /// The directory is empty, and the cluster has not admitted it yet.
    Waiting,
    /// The disk returned an error, or the worker ended uncleanly. Also stands for a cause of a later release.
    #[default]
    #[serde(other)]
    Failed,
}

impl IdleCause {
    /// Whether the disk itself is at fault, which planned maintenance cannot explain.
    pub(crate) const fn is_fault(self) -> bool {
        matches!(self, Self::Failed | Self::Hung | Self::Retired)
    }

    /// The cause's name in REST and in the metrics. Alerts depend on it, so it must not change.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Hung => "hung",
            Self::Full => "full",
            Self::NotMounted => "not_mounted",
            Self::Refused => "refused",
            Self::Retired => "retired",
            Self::Removed => "removed",
            Self::Waiting => "waiting",
        }
    }
}
