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

use super::steps::{Purpose, Step};
use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::host_disks::{IdleCause, IdleDisk, advice_at, advice_on_several};
use crate::wording::{duration_text, join_names};

/// Most unserved directories of one host and cause that get separate findings. More probably share a fault, and get
/// one.
const NAMED_APART_MAX: usize = 2;

const SECRETS_WARNING: &str = "Keep the old disk for `holdfast salvage OLD_DISK` until the cluster is healthy and no \
                               object is missing, then erase it: it holds the cluster's secrets.";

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
    pub(crate) advice: Advice,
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
                    advice: Advice::default(),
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
            advice: idle.advice.clone(),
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
        HealthFinding {
            kind: kind_of(disk.cause),
            text: format!(
                "{} disks on host {host} {what}: {}.{error}",
                group.len(),
                join_names(&paths)
            ),
            advice: self.remedy_for_several(group),
        }
    }

    fn remedy_for_several(&self, group: &[&IdleDiskHealth]) -> Advice {
        let IdleDiskHealth { disk, role, .. } = group[0];
        let swap = swap("its path", false);
        if disk.cause == IdleCause::Refused {
            let remedies = group.iter().map(|one| self.remedy(one, &one.disk.path, false));
            let swap = swap.of_paths(group.iter().map(|one| &one.disk.path));
            return advice_on_several(remedies).otherwise([swap]).caution(SECRETS_WARNING);
        }
        let mut advice = self.remedy(group[0], "its path", false);
        for step in advice
            .ways
            .iter_mut()
            .flat_map(|way| &mut way.steps)
            .filter(|step| !step.paths.is_empty())
        {
            step.paths = group.iter().map(|one| one.disk.path.clone()).collect();
        }
        let may_share_fault = (disk.cause.is_fault() || disk.cause == IdleCause::NotMounted)
            && *role != DiskRole::Removed
            && !disk.was_killed;
        let steps = &mut advice.ways[0].steps;
        steps[0].text.insert_str(0, "for each disk, ");
        if may_share_fault {
            let shared = "first check what they share, such as a controller or a cable";
            steps.insert(0, AdviceStep::new(StepKind::CheckDisk, shared));
        }
        advice
    }

    fn next_step(&self, idle: &IdleDiskHealth, member: Option<&MemberStatus>) -> Advice {
        let dead = member.filter(|member| !member.up && self.layout.role(member.id) != Some(MemberRole::Gone));
        if dead.is_some_and(|dead| self.is_swapped(dead)) {
            return Advice::first([Step::Recover(Purpose::SafestStep)]).caution(SECRETS_WARNING);
        }
        // We promise the automatic replacement only in the plain case: one dead disk, and a majority to admit the new one.
        let is_automatic = self.layout.settings().replace_after_ms > 0
            && (member.is_some() || idle.disk.member.is_some())
            && member.is_none_or(|member| !member.maintenance)
            && self.has_majority()
            && (self.view.members.iter()).all(|other| other.up || Some(other.id) == idle.member);
        let remedy = self.remedy(idle, &idle.disk.path, is_automatic);
        match dead {
            Some(dead) if !idle.has_launcher => remedy.caution(&self.replacement_advice(&[dead])),
            Some(dead) if self.layout.is_serving(dead.id) && !idle.is_planned => remedy.caution(&format!(
                "Meanwhile {} is down. The autopilot {}",
                dead.name,
                self.autopilot_plan(dead)
            )),
            _ => remedy,
        }
    }

    /// The ways to put a directory back into service. `path` is how the texts name it.
    pub(super) fn remedy(&self, idle: &IdleDiskHealth, path: &str, is_automatic: bool) -> Advice {
        let only = |kind, text: &str| Advice::first([AdviceStep::new(kind, text)]);
        let or_swap = |first: Advice| first.otherwise([swap(path, is_automatic)]).caution(SECRETS_WARNING);
        let check = AdviceStep::new(
            StepKind::CheckDisk,
            format!("check the disk and the kernel's log on {}", idle.host),
        );
        // The advice to copy comes first, because fsck may drop the files that it cannot repair (rule R6).
        let copy_or_fsck = |start: &str| {
            let copy = format!("copy what can be read to a new disk (`cp -a`), mount that at {path}");
            let steps = [
                check.clone(),
                AdviceStep::new(StepKind::CopyDisks, copy),
                AdviceStep::new(StepKind::Start, start),
            ];
            Advice::first(steps).otherwise([Step::Fsck(Vec::new())])
        };
        let enlarge = format!("enlarge the file system of {path}, or delete other files on it");
        let retire = "take the path out of --data at the next restart";
        let advice = match idle.disk.cause {
            IdleCause::Full if !idle.has_launcher => only(StepKind::MakeRoom, &enlarge),
            IdleCause::Hung if !idle.has_launcher => {
                Advice::first([check.followed_by(". Holdfast runs there, and serves again once the disk answers")])
            }
            _ if !idle.has_launcher => copy_or_fsck("start the node again").caution(SECRETS_WARNING),
            IdleCause::Removed => or_swap(only(StepKind::CorrectSettings, retire)),
            _ if idle.role == DiskRole::Removed => {
                let text = format!("its member was removed, so it is not taken back: {retire}");
                or_swap(only(StepKind::CorrectSettings, &text))
            }
            IdleCause::Failed if idle.disk.was_killed => {
                let text = format!(
                    "wait: the worker restarts by itself, unless this is its third failure in an hour. Check the \
                     kernel's log on {} for a lack of memory",
                    idle.host
                );
                only(StepKind::Wait, &text)
            }
            IdleCause::Failed | IdleCause::Retired if idle.role == DiskRole::Serving => {
                or_swap(copy_or_fsck("restart the server"))
            }
            IdleCause::Failed | IdleCause::Hung | IdleCause::Retired => {
                or_swap(Advice::first([check.followed_by(", in case it can be mended")]))
            }
            IdleCause::NotMounted => or_swap(only(StepKind::MountDisk, "mount the disk again")),
            IdleCause::Full => retried(only(StepKind::MakeRoom, &enlarge)),
            IdleCause::Refused => retried(match (&idle.disk.next, idle.disk.advice.as_str()) {
                (Some(next), _) if next.steps().next().is_some() => Advice::clone(next),
                (_, "") => or_swap("remove the cause".into()),
                (_, sentence) => sentence.into(),
            }),
            IdleCause::Waiting if !self.has_majority() => {
                let mut recover = AdviceStep::from(Step::Recover(Purpose::SafestStep));
                recover.text.insert_str(0, "too few disks are up to admit it: ");
                Advice::first([recover])
            }
            IdleCause::Waiting => only(
                StepKind::Wait,
                "keep everything running, and finish an upgrade; the disk then joins by itself",
            ),
        };
        advice_at(advice, &idle.disk.path)
    }
}

fn swap(path: &str, is_automatic: bool) -> AdviceStep {
    let then = if is_automatic {
        "the cluster takes it within a minute"
    } else {
        "`holdfast recover` then gives it data"
    };
    AdviceStep::new(
        StepKind::MountEmptyDisk,
        format!("mount an empty disk at {path}: {then}"),
    )
}

/// Says after the first way that it needs no restart.
fn retried(mut advice: Advice) -> Advice {
    if let Some(last) = advice.ways.first_mut().and_then(|way| way.steps.last_mut()) {
        last.text.push_str("; it is retried once a minute");
    }
    advice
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
