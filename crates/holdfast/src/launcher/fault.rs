//! Why a directory has no worker, in the words that the log and the status show.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use holdfast_status::host_disks::{IdleCause, advice_at};
use holdfast_terminal::failure::{Exit, Failure};
use rustix::process::Signal;
use serde::{Deserialize, Serialize};

use crate::advice::{one_step, steps_of};
use crate::launcher::refusal::DiskRefusal;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DiskFault {
    pub cause: IdleCause,
    /// The error and the advice. Its exit code becomes the launcher's if this fault ends the launcher.
    pub failure: Failure,
    /// Whether the kernel or another program has killed the worker, which says nothing about the disk.
    #[serde(default)]
    pub was_killed: bool,
}

impl DiskFault {
    pub fn check_disk() -> Advice {
        let copy = "copy what can be read to a new disk (`cp -a`) if this one is broken";
        Advice::first([
            AdviceStep::new(StepKind::CheckDisk, "check the kernel's log"),
            AdviceStep::new(StepKind::CopyDisks, copy),
        ])
        .otherwise([empty_disk()])
    }

    /// The advice for a removed disk, which may hold the last copies of writes that its removal gave up.
    pub fn keep_disk() -> Advice {
        Advice::first([empty_disk()]).caution(
            "Keep this one for `holdfast salvage OLD_DISK` until `holdfast cluster status` is green and no object is \
             missing. Then erase it, because it holds the cluster's keys.",
        )
    }

    pub const fn new(cause: IdleCause, failure: Failure) -> Self {
        Self {
            cause,
            failure,
            was_killed: false,
        }
    }

    /// The fault of a worker that has ended without a report, and not by the launcher's hand.
    pub fn exited(status: io::Result<ExitStatus>) -> Self {
        let was_killed = status.as_ref().ok().and_then(ExitStatusExt::signal) == Some(Signal::KILL.as_raw());
        let failure = if was_killed {
            Failure::new(
                "its worker was killed from outside (signal 9), as happens when memory runs out",
                "check the kernel's log for a lack of memory",
            )
        } else {
            let status = status.map_or_else(|error| error.to_string(), |status| status.to_string());
            Failure::new(
                format!("its worker ended with {status}"),
                "check the log, and the kernel's",
            )
            .or_step(StepKind::CheckDisk)
        };
        Self {
            was_killed,
            ..Self::new(IdleCause::Failed, failure)
        }
    }

    pub fn refused(refusal: &DiskRefusal) -> Self {
        Self::new(refusal.cause, Failure::advising(&refusal.error, refusal.advice.clone()))
    }

    pub fn silent(timeout: Duration) -> Self {
        let what = format!("its worker was silent for {timeout:?}, and was killed");
        Self::new(IdleCause::Hung, Failure::advising(what, Self::check_disk()))
    }

    pub fn unmounted() -> Self {
        let what = "the disk was unmounted, or its directory was moved or removed";
        let failure = Failure::advising(
            what,
            one_step(StepKind::MountDisk, "mount it again").otherwise([empty_disk()]),
        );
        Self::new(IdleCause::NotMounted, failure)
    }

    pub fn retired(last_error: &str) -> Self {
        let advice = "it has failed three times in an hour, and is tried again only after a restart of the server. \
             `holdfast cluster status` says whether to copy or to replace it";
        Self::new(
            IdleCause::Retired,
            Failure::new(last_error, advice).or_step(StepKind::CheckDisk),
        )
    }

    pub fn not_admitted() -> Self {
        let failure = Failure::new(
            "it can join only when a majority of the members is up, and all are known to run this release",
            "start or upgrade the other members; the disk then joins by itself",
        );
        Self::new(IdleCause::Waiting, failure.or_step(StepKind::BringBack))
    }

    pub fn removed() -> Self {
        let failure = Failure::advising("its member was removed from the cluster", Self::keep_disk());
        Self::new(IdleCause::Removed, failure.exit(Exit::Denied))
    }

    pub fn drained() -> Self {
        let advice =
            one_step(StepKind::Erase, "erase the disk, which holds the cluster's keys").otherwise([empty_disk()]);
        let failure = Failure::advising("its member has handed over its data, and has left", advice);
        Self::new(IdleCause::Removed, failure.exit(Exit::Denied))
    }

    /// The failure with which the launcher exits for this fault, prefixed with the directory's path.
    pub fn failure_at(&self, path: &str) -> Failure {
        Failure {
            what: format!("{path}: {}", self.failure.what),
            ..self.failure.clone()
        }
        .with_steps(advice_at(steps_of(&self.failure), path))
    }
}

fn empty_disk() -> AdviceStep {
    AdviceStep::new(StepKind::MountEmptyDisk, "mount an empty disk there")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A worker that the kernel had killed for lack of memory passed for a broken disk.
    #[test]
    fn a_kill_from_outside_is_told_from_a_crash() {
        let [killed, aborted] =
            [Signal::KILL, Signal::ABORT].map(|signal| DiskFault::exited(Ok(ExitStatus::from_raw(signal.as_raw()))));
        assert!(killed.was_killed && killed.failure.what.contains("memory"));
        assert!(!aborted.was_killed && aborted.failure.what.contains("signal: 6"));
    }
}
