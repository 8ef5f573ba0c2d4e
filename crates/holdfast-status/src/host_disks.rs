//! What a server is told about the disks of its host.
//!
//! A disk that hangs or is not mounted has no member that could report it. So the launcher tells its
//! running workers about every directory that has none, and they pass that on to the cluster.

use std::path::PathBuf;

use holdfast_client::types::advice::{Advice, AdviceStep, AdviceWay, StepKind};
use holdfast_client::types::drive::Drive;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::wording::join_names;

/// The data directories of this server's host.
#[derive(Clone, Default, Debug)]
pub struct HostDisks {
    /// The `--host` of this start, which may differ from the member's host in the layout. `None` on a gateway.
    pub host: Option<String>,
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
    /// The steps from which `advice` is made. `None` before release 0.6.0, or if they do not fit into a datagram.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<Box<Advice>>,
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

/// Lets the steps of `advice` concern the directory `path`, except those that name their own.
#[must_use]
pub fn advice_at(mut advice: Advice, path: &str) -> Advice {
    let steps = advice.ways.iter_mut().flat_map(|way| &mut way.steps);
    // The paths of a command are its arguments. Only a start has a command without any.
    let is_open =
        |step: &&mut AdviceStep| step.paths.is_empty() && (step.command.is_empty() || step.kind == StepKind::Start);
    steps.filter(is_open).for_each(|step| step.paths.push(path.to_owned()));
    advice
}

/// Joins the advice on several directories into the ways to get their members back. The first ways of all come before
/// the second ways, so the order is still from harmless to final.
///
/// Swapping a disk is left out, because only the caller knows whether the cluster can do without it. Of directories
/// that need the same kinds of steps, the first one supplies the commands, so that the text stays short.
pub fn advice_on_several(each: impl IntoIterator<Item = Advice>) -> Advice {
    let kinds = |advice: &Advice| Vec::from_iter(advice.steps().map(|step| step.kind.clone()));
    let is_swap = |way: &AdviceWay| matches!(&way.steps[..], [only] if only.kind == StepKind::MountEmptyDisk);
    let (mut groups, mut count) = (Vec::<Advice>::new(), 0);
    for mut advice in each {
        count += 1;
        advice.ways.retain(|way| !is_swap(way));
        let Some(group) = groups.iter_mut().find(|group| kinds(group) == kinds(&advice)) else {
            groups.push(advice);
            continue;
        };
        for (step, other) in group.ways.iter_mut().flat_map(|way| &mut way.steps).zip(advice.steps()) {
            if step.text == other.text && step.paths != other.paths {
                step.paths.extend_from_slice(&other.paths);
            }
        }
    }
    let mut joined = Advice::default();
    for rank in 0..groups.iter().map(|group| group.ways.len()).max().unwrap_or(0) {
        for way in groups.iter().filter_map(|group| group.ways.get(rank)) {
            let mut steps = way.steps.clone();
            if let Some(first) = steps.first_mut().filter(|first| count > 1 && first.command.is_empty()) {
                let paths = join_names(&Vec::from_iter(first.paths.iter().map(String::as_str)));
                first.text = format!("for {paths}, {}", first.text);
            }
            joined = joined.otherwise(steps);
        }
    }
    groups
        .iter()
        .fold(joined, |joined, group| joined.caution(&group.caution))
}
