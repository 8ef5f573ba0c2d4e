//! Converts the errors of the server's crates into a `Failure`, with advice for the operator. Advice on a damaged or lost
//! store has steps that a program can follow, so it is worded here and not in the store.

use std::path::Path;

use holdfast_api::frontends::BindError;
use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use holdfast_node::founding::FoundingError;
use holdfast_node::identity::IdentityError;
use holdfast_node::runtime::StartError;
use holdfast_store::{MetadataFault, OpenError, StoreFailure};
use holdfast_terminal::failure::{Exit, Failure};

/// Stands in for `From`, which this crate cannot implement between the types of two other crates.
pub trait AdvisedError {
    fn into_failure(self) -> Failure;
}

impl AdvisedError for IdentityError {
    fn into_failure(self) -> Failure {
        Failure::advising(self.to_string(), identity_advice(&self)).disk_full(self.is_disk_full())
    }
}

impl AdvisedError for FoundingError {
    fn into_failure(self) -> Failure {
        let is_disk_full = matches!(&self, Self::Identity(error) if error.is_disk_full());
        let failure = Failure::new(self.to_string(), self.advice()).disk_full(is_disk_full);
        if !matches!(self, Self::Refused(_)) {
            return failure;
        }
        let restore = "restore `identity` from a backup into its data directory if it was a member before";
        let as_member = [
            AdviceStep::new(StepKind::RestoreIdentity, restore),
            start_once_with("fill"),
        ];
        failure.with_steps(Advice::from(self.advice()).otherwise(as_member))
    }
}

impl AdvisedError for BindError {
    fn into_failure(self) -> Failure {
        Failure::new(self.to_string(), self.advice()).or_step(StepKind::CorrectSettings)
    }
}

/// Gives steps to a failure of the server that has only a sentence, so that every refused start has `next`.
pub fn with_steps(failure: Failure) -> Failure {
    let kind = if failure.is_disk_full {
        StepKind::MakeRoom
    } else if failure.exit == Exit::Usage {
        StepKind::CorrectSettings
    } else {
        StepKind::Other
    };
    failure.or_step(kind)
}

/// The steps of a failure, as [`with_steps`] gives them.
pub fn steps_of(failure: &Failure) -> Advice {
    with_steps(failure.clone()).next.map(|next| *next).unwrap_or_default()
}

/// Advice that consists of one step by hand.
pub fn one_step(kind: StepKind, text: impl Into<String>) -> Advice {
    Advice::first([AdviceStep::new(kind, text)])
}

pub fn identity_advice(error: &IdentityError) -> Advice {
    let kind = if error.is_disk_full() {
        StepKind::MakeRoom
    } else if error.is_of_access() {
        StepKind::MakeWritable
    } else {
        StepKind::RestoreIdentity
    };
    one_step(kind, error.advice())
}

/// A path as a step names it. It is absolute, because the operator's shell may have another working directory.
pub fn full_path(path: &Path) -> String {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    absolute.components().as_path().display().to_string()
}

/// A step by hand that concerns one directory.
pub fn step_at(kind: StepKind, text: impl Into<String>, path: &Path) -> AdviceStep {
    AdviceStep::new(kind, text).of_paths([full_path(path)])
}

/// The step of running `holdfast salvage` on data directories, with these flags.
pub fn salvage_step(directories: &[impl AsRef<Path>], flags: &[&str]) -> AdviceStep {
    let paths = Vec::from_iter(directories.iter().map(|data| full_path(data.as_ref())));
    AdviceStep::salvage(&paths, flags)
}

/// The step of starting the server once with `--disk-lost`. Its command has only the flag to add to the usual ones.
pub fn start_once_with(disk_lost: &str) -> AdviceStep {
    let flag = format!("--disk-lost={disk_lost}");
    let mut step = AdviceStep::run(StepKind::Start, ["server", &flag]);
    step.text = format!("start once with {flag}");
    step
}

fn check_and_salvage(data: &Path) -> [AdviceStep; 2] {
    let salvage = salvage_step(&[data], &[]).followed_by(", which saves what is intact");
    [step_at(StepKind::CheckDisk, "check the disk", data), salvage]
}

/// Why the node of the directory `data` did not start.
pub fn start_failure(error: &StartError, data: &Path) -> Failure {
    let next = match error {
        StartError::Store(error) => open_advice(error, data),
        StartError::Sync(failure) => store_advice(failure, data),
        StartError::StoreMissing(_) => {
            let fill = ", but only if that disk is lost: this node is then refilled from the other nodes";
            Advice::first([step_at(StepKind::MountDisk, "mount its disk", data)])
                .otherwise([start_once_with("fill").followed_by(fill)])
        }
        StartError::NodeState => Advice::first(check_and_salvage(data)),
        StartError::Removed => removed_advice(),
        StartError::Identity(error) => identity_advice(error),
        StartError::ClusterFile(error) => error.advice().into(),
        StartError::Credentials(error) => error.advice().into(),
        StartError::NodePort(_) => Advice::first([AdviceStep::new(StepKind::Start, "start this node again")]),
        StartError::Gossip { .. } => one_step(
            StepKind::CorrectSettings,
            "stop what listens there (see `ss -lunp`), or choose another port with --node-bind: a node needs its node \
             port for both TCP and UDP",
        ),
    };
    let is_disk_full = match error {
        StartError::Identity(error) => error.is_disk_full(),
        StartError::Sync(failure) => failure.found_no_room,
        other => other.is_disk_full(),
    };
    Failure::advising(error.to_string(), next).disk_full(is_disk_full)
}

pub fn removed_advice() -> Advice {
    Advice::first([AdviceStep::new(StepKind::Stop, "disable its service")]).caution(
        "Keep its data directory for `holdfast salvage OLD_DISK` until the cluster is healthy. To use this machine again, \
         move the data directory away and start with --join and a token from `holdfast cluster token`.",
    )
}

/// Why the store in the directory `data` has stopped.
pub fn store_failure(failure: &StoreFailure, data: &Path) -> Failure {
    Failure::advising(failure.to_string(), store_advice(failure, data)).disk_full(failure.found_no_room)
}

fn store_advice(failure: &StoreFailure, data: &Path) -> Advice {
    let restart = AdviceStep::new(StepKind::Start, "restart the node");
    if failure.comes_again {
        let make_room = step_at(StepKind::MakeRoom, "free some space if the disk is full", data);
        Advice::first([make_room, restart]).otherwise(check_and_salvage(data))
    } else {
        Advice::first([
            step_at(StepKind::CheckDisk, "check the disk and the kernel log", data),
            restart,
        ])
    }
}

/// How to make the store in the directory `data` open.
pub fn open_advice(error: &OpenError, data: &Path) -> Advice {
    match error {
        OpenError::PermissionDenied { .. } => one_step(
            StepKind::MakeWritable,
            "make it writable for the user that runs Holdfast, or choose another data directory",
        ),
        OpenError::NotADirectory { .. } => one_step(
            StepKind::CorrectSettings,
            "choose a data directory that exists or can be created",
        ),
        OpenError::Locked { .. } => one_step(
            StepKind::Stop,
            "stop that process first, or give this one a data directory of its own",
        ),
        OpenError::NewerFormat { .. } => "run that version or a later one".into(),
        OpenError::Damaged { .. } => Advice::first(check_and_salvage(data)),
        OpenError::Metadata { fault, path } => metadata_advice(*fault, path),
        OpenError::DiskFull { path } => Advice::first([step_at(StepKind::MakeRoom, "free some space on it", path)]),
        OpenError::Io { .. } => {
            let check = step_at(StepKind::CheckDisk, "check the disk and its mount (`dmesg`)", data);
            let copy = step_at(StepKind::CopyDisks, "copy the data directory to another disk", data);
            Advice::first([check, AdviceStep::new(StepKind::Start, "restart the node")])
                .otherwise([copy])
                .otherwise([salvage_to_new(data)])
        }
    }
}

/// The step for a single node whose disk is failing or read-only.
pub fn salvage_to_new(data: &Path) -> AdviceStep {
    salvage_step(&[data], &["--to", "NEW"]).followed_by(" for a single node, which skips what is unreadable")
}

fn metadata_advice(fault: MetadataFault, home: &Path) -> Advice {
    let mount = |text: &str| step_at(StepKind::MountDisk, text, home);
    let fill = |condition: &str| start_once_with("fill").followed_by(condition);
    match fault {
        MetadataFault::NotConfigured => one_step(
            StepKind::CorrectSettings,
            "set --metadata to the parent of that directory, or to `off` to move them back",
        ),
        MetadataFault::Missing => {
            let empty = step_at(
                StepKind::MountEmptyDisk,
                "mount an empty one if the device is lost",
                home,
            );
            Advice::first([mount("mount the metadata device, and start the server with --metadata")])
                .otherwise([empty, fill(", which brings back nothing on a single machine")])
        }
        MetadataFault::Foreign => "give that directory the name in its file OWNER, or move it away".into(),
        MetadataFault::Undated => Advice::first([fill(", which keeps them")])
            .caution("A device that was restored from a snapshot then serves its old state."),
        MetadataFault::Unlinked => one_step(
            StepKind::MountDisk,
            "mount the metadata device, leave only the current directory of this member on it, and start the server \
             with --metadata; if that directory has no file OWNER either, write METADATA as the manual's page on \
             metadata devices shows",
        ),
        MetadataFault::Older => Advice::first([mount("mount the current metadata device")])
            .otherwise([fill(", but only if there is no newer one")]),
        MetadataFault::Newer => Advice::first([AdviceStep::new(StepKind::MountDisk, "mount the current data disk")])
            .otherwise([fill(", but only if there is no newer one")])
            .otherwise([start_once_with("give-up").followed_by(" if more disks are old than the cluster can lose")]),
        MetadataFault::NoRoom => one_step(
            StepKind::MakeRoom,
            "make room there, or choose another --metadata; `off` keeps them on the data disks",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failure_that_would_come_again_names_the_salvage() {
        for comes_again in [false, true] {
            let failure = StoreFailure {
                doing: "merging tables",
                cause: "a block is damaged".into(),
                comes_again,
                is_disk_full: false,
                found_no_room: false,
                is_hung: false,
            };
            let text = store_advice(&failure, Path::new("/data")).text();
            assert_eq!(text.contains("`holdfast salvage /data`"), comes_again, "{text}");
        }
    }
}
