//! Why a directory gets no worker, and what the operator can do if that ends the start (rule K1).
//!
//! **Invariant:** advice that founds a new cluster comes last, and says so. Without a member's disk, the launcher cannot
//! tell a new machine from one whose disks are not mounted.

use std::io::ErrorKind;
use std::path::Path;

use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use holdfast_status::host_disks::{IdleCause, advice_at, advice_on_several};
use holdfast_terminal::failure::Failure;
use serde::{Deserialize, Serialize};

use crate::advice::{full_path, one_step};
use crate::config::BootstrapMode;
use crate::launcher::fault::DiskFault;

/// Why a directory gets no worker.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct DiskRefusal {
    pub cause: IdleCause,
    /// What is wrong with the directory. The text leaves out the directory's path.
    pub error: String,
    pub advice: Advice,
    /// Whether the refusal is for a forked cluster (rule T6). Only the launcher detects that, so it is not sent.
    #[serde(skip)]
    is_fork: bool,
}

impl DiskRefusal {
    pub fn new(cause: IdleCause, error: impl Into<String>, advice: Advice) -> Self {
        Self {
            cause,
            error: error.into(),
            advice,
            is_fork: false,
        }
    }

    pub fn of_fork(description: String) -> Self {
        let choose = "choose one: unmount the other's disks or leave them out of --data";
        let advice = Advice::first([
            AdviceStep::new(StepKind::UnmountDisk, choose),
            AdviceStep::new(StepKind::Start, "start the server again"),
        ])
        .caution("Nothing was changed, so you can first start each alone and copy what you need.");
        Self {
            is_fork: true,
            ..Self::new(IdleCause::Refused, description, advice)
        }
    }

    /// The refusal of a path without a disk. `otherwise` is the change of the settings for an operator who meant that.
    pub fn not_mounted(error: impl Into<String>, otherwise: &str) -> Self {
        let advice = one_step(StepKind::MountDisk, "mount the disk there")
            .otherwise([AdviceStep::new(StepKind::CorrectSettings, otherwise)]);
        Self::new(IdleCause::NotMounted, error, advice)
    }

    pub fn of_io(error: &std::io::Error) -> Self {
        let (cause, advice) = match error.kind() {
            ErrorKind::NotADirectory => {
                return Self::not_mounted("a file is in the place of the directory", "correct --data");
            }
            ErrorKind::PermissionDenied => (
                IdleCause::Refused,
                one_step(StepKind::MakeWritable, "give it to the user that runs Holdfast (chown)"),
            ),
            ErrorKind::ReadOnlyFilesystem => {
                let copy =
                    "if the kernel's log shows an error, copy the disk to a new one (`cp -a`) before you try fsck";
                let mount = "mount the disk writable; under systemd, list it in ReadWritePaths";
                let advice =
                    one_step(StepKind::CopyDisks, copy).otherwise([AdviceStep::new(StepKind::MakeWritable, mount)]);
                (IdleCause::Failed, advice)
            }
            _ => (IdleCause::Failed, DiskFault::check_disk()),
        };
        Self::new(cause, error.to_string(), advice)
    }

    pub fn failure(&self, path: &Path) -> Failure {
        let what = format!("{} cannot be used: {}", path.display(), self.error);
        Failure::advising(what, self.advice_at(path))
    }

    fn advice_at(&self, path: &Path) -> Advice {
        advice_at(self.advice.clone(), &full_path(path))
    }

    /// Whether an empty disk is a remedy. It is none for a wrong setting, or for a member that only must be told apart.
    fn allows_swap(&self) -> bool {
        self.cause != IdleCause::Refused || self.advice.steps().any(|step| step.kind == StepKind::MountEmptyDisk)
    }
}

/// The failure of a start at which no directory holds a usable member. `None` if no directory is refused.
pub fn refused_start(refused: &[(&Path, &DiskRefusal)], mode: &BootstrapMode) -> Option<Failure> {
    if let Some((_, fork)) = refused.iter().find(|(_, refusal)| refusal.is_fork) {
        return Some(Failure::advising(&fork.error, fork.advice.clone()));
    }
    let ((path, first), others) = refused.split_first()?;
    let others = match others.len() {
        0 => String::new(),
        count => format!(", and `holdfast server --check` lists {count} more that cannot be used"),
    };
    let what = format!(
        "{}. Without a member that can start, the server needs every directory{others}",
        first.failure(path).what
    );
    let advice = advice_on_several(refused.iter().map(|(path, refusal)| refusal.advice_at(path)));
    let swapped = refused.iter().filter(|(_, refusal)| refusal.allows_swap());
    let swapped = Vec::from_iter(swapped.map(|(path, _)| full_path(path)));
    let swap = |effect: &str| {
        let text = format!("mount empty disks if the machine is new or its disks are lost, {effect}");
        AdviceStep::new(StepKind::MountEmptyDisk, text).of_paths(&swapped)
    };
    let advice = match mode {
        _ if swapped.is_empty() => advice,
        BootstrapMode::Alone | BootstrapMode::Found { members: 1, .. } => {
            let restore = AdviceStep::new(StepKind::RestoreCluster, "restore a backup if there were data");
            (advice.otherwise([swap("which founds a new, empty cluster"), restore]))
                .caution("If other machines still have the cluster, first add --join and a token. Erase no old disk.")
        }
        BootstrapMode::Found { .. } | BootstrapMode::Join { .. } => {
            (advice.otherwise([swap("which then enter the cluster as new members")])).caution("Erase no old disk.")
        }
    };
    Some(Failure::advising(what, advice))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A machine whose disks were all unplugged was told to correct --data, and that it started for the first time.
    #[test]
    fn a_refused_start_names_every_directory_and_founds_only_as_the_last_way() {
        let [unplugged, forbidden] =
            [ErrorKind::NotADirectory, ErrorKind::PermissionDenied].map(|kind| DiskRefusal::of_io(&kind.into()));
        let refused = [("/d1", &unplugged), ("/d2", &forbidden), ("/d3", &unplugged)];
        let refused = refused.map(|(path, refusal)| (Path::new(path), refusal));
        let failure = refused_start(&refused, &BootstrapMode::Alone).expect("refused");
        let next = failure.next.expect("has steps");
        let steps = Vec::from_iter(
            next.steps()
                .map(|step| format!("{:?} {}", step.kind, step.paths.join(" "))),
        );
        let expected = [
            "MountDisk /d1 /d3",
            "MakeWritable /d2",
            "CorrectSettings /d1 /d3",
            "MountEmptyDisk /d1 /d3",
            "RestoreCluster ",
        ];
        assert_eq!(steps, expected);
        assert!(failure.advice.starts_with("for /d1 and /d3, mount the disk there."));
    }
}
