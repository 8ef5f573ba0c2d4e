//! Findings about directories that no member serves: which host, which path, why, and what to do.
//!
//! There are two sources. A launcher's workers report its idle directories, and a member that fails
//! sends its cause as it ends. The launcher's word is preferred, because it is kept up to date.
//!
//! **Weak**: if the launcher does not know which member served a path, and this node has no report of that
//! member, then the idle directory and the member that is down are two findings.

use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use std::collections::BTreeMap;

use holdfast_core::layout::MemberRole;
use holdfast_core::types::ids::NodeId;
use holdfast_objects::server::MemberStatus;

use super::standard_advice::RUN_RECOVER;
use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::host_disks::{IdleCause, IdleDisk};
use crate::wording::{duration_text, join_names};

/// Most unserved directories of one host and cause that get separate findings. More probably share a fault, and get
/// one.
const NAMED_APART_MAX: usize = 2;

const SECRETS_WARNING: &str = "Keep the old disk for `holdfast salvage OLD_DISK` until the cluster is healthy and no \
                               object is missing, then erase it: it holds the cluster's secrets";

/// A data directory that no member serves, as another member of its host reported it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ReportedDisk {
    /// The member that reported the idle directory, which runs on the same host.
    pub(crate) by: NodeId,
    pub(crate) disk: IdleDisk,
    /// Whether a launcher (the parent process of a host's members) keeps trying to start a member in the directory.
    pub(crate) has_launcher: bool,
}

/// A data directory that no member serves, as the health summary shows it.
pub(crate) struct IdleDiskHealth {
    pub(crate) host: String,
    pub(crate) disk: IdleDisk,
    /// The member that served from this directory, while the layout still has it.
    pub(crate) member: Option<NodeId>,
    /// Whether the directory's member is in maintenance and the disk is not at fault, so that nobody is alerted.
    pub(crate) is_planned: bool,
    pub(crate) advice: String,
    pub(super) has_launcher: bool,
    role: DiskRole,
}

/// The cluster role of the member whose data directory is out of service, which decides the advice.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum DiskRole {
    /// The directory's member holds data, or is unknown.
    Serving,
    Spare,
    /// The member was removed, so no repair of its disk brings it back.
    Removed,
}

impl IdleDiskHealth {
    /// Makes a step of a remedy for this directory. Its kind is that of the first thing that the remedy names.
    pub(super) fn advice_of(&self, remedy: String) -> Advice {
        let kind = match self.disk.cause {
            _ if self.role == DiskRole::Removed => StepKind::MountEmptyDisk,
            IdleCause::Failed if self.disk.was_killed => StepKind::Wait,
            IdleCause::Failed | IdleCause::Retired | IdleCause::Hung => StepKind::CheckDisk,
            IdleCause::NotMounted => StepKind::MountDisk,
            IdleCause::Full => StepKind::MakeRoom,
            IdleCause::Waiting => StepKind::Wait,
            IdleCause::Refused | IdleCause::Removed => StepKind::Other,
        };
        Advice::first([AdviceStep::new(kind, remedy).of_paths([&self.disk.path])])
    }

    /// The launcher's error after a colon. It is left out for a removed disk, where it only repeats the cause.
    pub(super) fn error_text(&self) -> String {
        match self.disk.error.trim_end_matches('.') {
            error if error.is_empty() || self.disk.cause == IdleCause::Removed => String::new(),
            error => format!(": {error}"),
        }
    }

    /// Whether this unserved data directory causes the finding `disk_failed`.
    pub(super) fn is_failure(&self) -> bool {
        !self.is_planned && kind_of(self.disk.cause) == FindingKind::DiskFailed
    }
}

impl ClusterHealth<'_> {
    /// The data directories of all hosts that no member serves, by host and path.
    pub(super) fn idle_disks(&self) -> Vec<IdleDiskHealth> {
        let mut idle = BTreeMap::new();
        // The last report of a member is obsolete once it is being replaced: its path may have a new disk.
        let is_current = |reported: &&ReportedDisk| self.layout.role(reported.by) != Some(MemberRole::Gone);
        for reported in self.idle.iter().filter(is_current) {
            let (host, path) = (self.host(reported.by), &reported.disk.path);
            // Ordering by length first puts `d2` before `d10`.
            idle.entry((host, path.len(), path)).or_insert_with(|| {
                let member = self.former_member(host, &reported.disk);
                let mut judged = IdleDiskHealth {
                    host: host.to_owned(),
                    disk: reported.disk.clone(),
                    member: member.map(|member| member.id),
                    is_planned: member.is_some_and(|member| member.maintenance) && !reported.disk.cause.is_fault(),
                    advice: String::new(),
                    has_launcher: reported.has_launcher,
                    role: self.disk_role(&reported.disk, member),
                };
                judged.advice = self.next_step(&judged, member);
                judged
            });
        }
        idle.into_values().collect()
    }

    fn former_member(&self, host: &str, disk: &IdleDisk) -> Option<&MemberStatus> {
        self.view.members.iter().find(|member| match disk.member {
            Some(id) => member.id == NodeId(id),
            None => !member.up && self.host(member.id) == host && self.path(member.id) == Some(&disk.path),
        })
    }

    fn disk_role(&self, disk: &IdleDisk, member: Option<&MemberStatus>) -> DiskRole {
        match (disk.cause, disk.member.map(NodeId).or(member.map(|member| member.id))) {
            (IdleCause::Removed, _) => DiskRole::Removed,
            // `Refused` and `Waiting` describe a new disk at the member's path, so the old role does not apply.
            (IdleCause::Refused | IdleCause::Waiting, _) | (_, None) => DiskRole::Serving,
            (_, Some(id)) => match self.layout.role(id) {
                None | Some(MemberRole::Gone) => DiskRole::Removed,
                Some(MemberRole::Spare) => DiskRole::Spare,
                Some(_) => DiskRole::Serving,
            },
        }
    }

    pub(super) fn idle_disk_findings<'i>(&self, idle: impl Iterator<Item = &'i IdleDiskHealth>) -> Vec<HealthFinding> {
        let mut groups: BTreeMap<_, Vec<&IdleDiskHealth>> = BTreeMap::new();
        for one in idle.filter(|one| !one.is_planned) {
            groups
                .entry((&one.host, one.disk.cause.name(), one.role))
                .or_default()
                .push(one);
        }
        let mut findings = Vec::new();
        for group in groups.values() {
            if group.len() > NAMED_APART_MAX {
                findings.push(self.finding_on_several(group));
            } else {
                findings.extend(group.iter().map(|one| self.finding_on_one(one)));
            }
        }
        findings
    }

    fn finding_on_one(&self, idle: &IdleDiskHealth) -> HealthFinding {
        let IdleDiskHealth { host, disk, .. } = idle;
        let member = idle.member.and_then(|id| self.layout.member(id));
        let name = member.map(|member| member.name.clone());
        let name = match Vec::from_iter(name.into_iter().chain(disk.drive.as_ref().map(ToString::to_string))) {
            none if none.is_empty() => String::new(),
            known => format!(" ({})", known.join(", ")),
        };
        let [what, _] = predicates(disk.cause);
        let since = match disk.since_ms {
            0 => String::new(),
            since_ms => format!(
                " That began {} ago.",
                duration_text(self.now_ms.saturating_sub(since_ms))
            ),
        };
        let retries = match disk.cause {
            IdleCause::Retired => " After three failures in an hour, it is not tried again.",
            _ => "",
        };
        HealthFinding {
            kind: kind_of(disk.cause),
            text: format!(
                "The disk at {} on host {host}{name} {what}{}.{since}{retries}",
                disk.path,
                idle.error_text()
            ),
            advice: idle.advice_of(idle.advice.clone()),
        }
    }

    fn finding_on_several(&self, group: &[&IdleDiskHealth]) -> HealthFinding {
        let IdleDiskHealth { host, disk, .. } = group[0];
        let paths = Vec::from_iter(group.iter().map(|one| one.disk.path.as_str()));
        let [_, what] = predicates(disk.cause);
        let error = match group[0].error_text() {
            none if none.is_empty() => none,
            error => format!(" The error of {}{error}.", disk.path),
        };
        let step = self.remedy(group[0], "its path", false);
        HealthFinding {
            kind: kind_of(disk.cause),
            text: format!(
                "{} disks on host {host} {what}: {}.{error}",
                group.len(),
                join_names(&paths)
            ),
            advice: group[0].advice_of(match disk.cause {
                IdleCause::Failed | IdleCause::Hung | IdleCause::Retired | IdleCause::NotMounted
                    if group[0].role != DiskRole::Removed && !disk.was_killed =>
                {
                    format!("first check what they share, such as a controller or a cable. Then, for each: {step}")
                }
                _ => format!("for each: {step}"),
            }),
        }
    }

    fn next_step(&self, idle: &IdleDiskHealth, member: Option<&MemberStatus>) -> String {
        let dead = member.filter(|member| !member.up && self.layout.role(member.id) != Some(MemberRole::Gone));
        if dead.is_some_and(|dead| self.is_swapped(dead)) {
            return format!("{RUN_RECOVER}. {SECRETS_WARNING}");
        }
        // We promise the automatic replacement only in the plain case: one dead disk, and a majority to admit the new one.
        let is_automatic = self.layout.settings().replace_after_ms > 0
            && (member.is_some() || idle.disk.member.is_some())
            && member.is_none_or(|member| !member.maintenance)
            && self.has_majority()
            && (self.view.members.iter()).all(|other| other.up || Some(other.id) == idle.member);
        let remedy = self.remedy(idle, &idle.disk.path, is_automatic);
        match dead {
            Some(dead) if !idle.has_launcher => format!("{remedy}. {}", self.replacement_advice(&[dead])),
            Some(dead) if self.layout.is_serving(dead.id) && !idle.is_planned => format!(
                "{remedy}. Meanwhile {} is down. The autopilot {}",
                dead.name,
                self.autopilot_plan(dead)
            ),
            _ => remedy,
        }
    }

    pub(super) fn remedy(&self, idle: &IdleDiskHealth, path: &str, is_automatic: bool) -> String {
        let check = format!("check the disk and the kernel's log on {}", idle.host);
        // The advice to copy comes first, because fsck may drop the files that it cannot repair (rule R6).
        let copy = format!("Copy what can be read to a new disk (`cp -a`), mount that at {path}");
        if !idle.has_launcher {
            return match idle.disk.cause {
                IdleCause::Full => format!("enlarge the file system of {path}, or delete other files on it"),
                IdleCause::Hung => format!("{check}. Holdfast runs there, and serves again once the disk answers"),
                _ => format!("{check}. {copy}, and start the node again. If that fails, try fsck. {SECRETS_WARNING}"),
            };
        }
        let then = if is_automatic {
            "the cluster takes it within a minute"
        } else {
            "`holdfast recover` then gives it data"
        };
        let swap = format!("mount an empty disk at {path}: {then}. {SECRETS_WARNING}");
        let retire = format!("take the path out of --data at the next restart, or {swap}");
        match idle.disk.cause {
            IdleCause::Removed => retire,
            _ if idle.role == DiskRole::Removed => format!("its member was removed, so it is not taken back: {retire}"),
            IdleCause::Failed if idle.disk.was_killed => format!(
                "wait: the worker restarts by itself, unless this is its third failure in an hour. Check the kernel's \
                 log on {} for a lack of memory",
                idle.host
            ),
            IdleCause::Failed | IdleCause::Retired if idle.role == DiskRole::Serving => {
                format!("{check}. {copy}, and restart the server. If that fails, try fsck. Otherwise {swap}")
            }
            IdleCause::Failed | IdleCause::Hung | IdleCause::Retired => format!("{check}. If it is broken, {swap}"),
            IdleCause::NotMounted => format!("mount the disk again. If it is broken, {swap}"),
            IdleCause::Full => {
                format!("enlarge the file system of {path}, or delete other files on it; it is retried once a minute")
            }
            IdleCause::Refused => match idle.disk.advice.as_str() {
                "" => format!("remove the cause, or mount an empty disk at {path}; it is retried once a minute"),
                advice => format!("{advice}; it is retried once a minute"),
            },
            IdleCause::Waiting if !self.has_majority() => format!("too few disks are up to admit it: {RUN_RECOVER}"),
            IdleCause::Waiting => {
                "keep everything running, and finish an upgrade; the disk then joins by itself".to_owned()
            }
        }
    }
}

const fn kind_of(cause: IdleCause) -> FindingKind {
    match cause {
        IdleCause::Removed | IdleCause::Waiting => FindingKind::DiskUnused,
        _ => FindingKind::DiskFailed,
    }
}

/// The words that say why no member serves a directory, in singular and plural.
pub(super) const fn predicates(cause: IdleCause) -> [&'static str; 2] {
    match cause {
        IdleCause::Failed | IdleCause::Retired => ["has failed", "have failed"],
        IdleCause::Hung => ["hangs", "hang"],
        IdleCause::Full => ["is too full to start", "are too full to start"],
        IdleCause::NotMounted => ["is not mounted", "are not mounted"],
        IdleCause::Refused => ["is refused", "are refused"],
        IdleCause::Removed => ["was removed from the cluster", "were removed from the cluster"],
        IdleCause::Waiting => ["waits to join", "wait to join"],
    }
}
