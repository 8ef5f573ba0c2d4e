//! Findings about single members: their state, disk, clock, certificate and version.

use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::gossip::CLOCK_OFF_MS;
use holdfast_core::layout::MemberRole;
use holdfast_core::types::member::state::MemberState;
use holdfast_objects::server::CertificateValidity;
use holdfast_objects::server::MemberStatus;

use super::recovery::RECOVER;
use super::report::RegisterReport;
use super::steps::{Awaited, Step};
use super::{ClusterHealth, FindingKind, HealthFinding, IdleDiskHealth};
use crate::layout_change::member_names;
use crate::wording::{counted, duration_text, join_names, progress_text};

/// The grace period for a member's first report. Its front ends, which send reports, start some seconds
/// after it is up.
const REPORTS_WITHIN_MS: u64 = 10_000;
/// An absence shorter than this is called "just now", because gossip's timestamps lag by some seconds.
const JUST_NOW_MS: u64 = 5_000;
const CERTIFICATE_WARNING_S: u64 = 14 * 86_400;

impl ClusterHealth<'_> {
    pub(super) fn member_findings(&self, idle: &[IdleDiskHealth]) -> Vec<HealthFinding> {
        let mut findings = self.damage();
        findings.extend(self.too_old_members());
        findings.extend(self.absences(idle));
        let (mut off_hosts, twins) = (BTreeSet::new(), self.twins());
        for member in self.members_up() {
            // Reports a wrong clock once for each host, because the host's disks share it.
            let is_new = |_: &HealthFinding| !self.has_disks() || off_hosts.insert(self.host(member.id));
            findings.extend(self.clock(member).filter(is_new));
            // A member that runs twice may refill only because it looks like an old copy of its twin (rule S1).
            findings.extend(self.refill_finding(member).filter(|_| !twins.contains_key(&member.id)));
        }
        findings.extend(self.certificates());
        let others = [
            self.full_metadata(),
            self.low_metadata(),
            self.full_disks(),
            self.low_disks(),
            self.unknown_sizes(),
            self.no_sync(),
            self.plain_http(),
            self.versions(),
            self.repairing(),
            self.space_held(),
        ];
        findings.extend(others.into_iter().flatten());
        findings
    }

    /// The members that run, but whose release this node refuses (rule L8).
    pub(super) fn refused_members(&self) -> impl Iterator<Item = &MemberStatus> {
        let members = self.view.members.iter();
        members.filter(|member| member.is_too_old && self.layout.role(member.id) != Some(MemberRole::Gone))
    }

    pub(super) fn too_old_members(&self) -> Option<HealthFinding> {
        let refused = Vec::from_iter(self.refused_members());
        let (verb, them) = if refused.len() == 1 {
            ("runs", "it")
        } else {
            ("run", "them")
        };
        (!refused.is_empty()).then(|| HealthFinding {
            kind: FindingKind::NodeDown,
            text: format!(
                "{} {verb} a release that is too old to connect.",
                self.names_of(&refused)
            ),
            advice: format!("stop {them}, install this release there, and start {them} with the same data").into(),
        })
    }

    /// Reports the hosts and members that are down. A member whose disk has failed gets `disk_failed` instead.
    fn absences(&self, idle: &[IdleDiskHealth]) -> Vec<HealthFinding> {
        let has_failed = |member: &MemberStatus| {
            idle.iter()
                .any(|idle| idle.member == Some(member.id) && idle.is_failure())
        };
        let hosts = self.absent_hosts();
        let mut findings = Vec::from_iter(
            hosts
                .iter()
                .filter(|(_, disks)| !disks.iter().all(|disk| has_failed(disk)))
                .filter_map(|(host, disks)| self.absent_host_finding(host, disks)),
        );
        let twins = self.twins();
        let absent = self.view.members.iter().filter(|member| {
            !member.up
                && !twins.contains_key(&member.id)
                && !member.is_too_old
                && !self.is_cut_off(member)
                && self.layout.role(member.id) != Some(MemberRole::Gone)
                && !has_failed(member)
                && !hosts.contains_key(self.host(member.id))
        });
        // A member whose disk is gone does not come back by itself, so a maintenance mark must not hide that.
        let (swapped, down): (Vec<_>, Vec<_>) = absent.partition(|member| self.is_swapped(member));
        let (returning, down): (Vec<_>, Vec<_>) =
            (down.into_iter()).partition(|member| self.returning_as(member).is_some());
        let (planned, down): (Vec<_>, Vec<_>) = down.into_iter().partition(|member| member.maintenance);
        findings.extend((!returning.is_empty()).then(|| HealthFinding {
            kind: FindingKind::NodeDown,
            text: self.returning_text(&returning),
            advice: self.advice_on_returning(&returning, idle),
        }));
        if !swapped.is_empty() {
            // Omits for how long the member is down: gossip dates only its last change of state, which a disk swap can
            // renew.
            let names = member_names(self.layout, swapped.iter().map(|member| member.id));
            findings.push(HealthFinding {
                kind: FindingKind::NodeDown,
                text: match swapped.len() {
                    1 if !self.has_disks() => format!("{names} is down, and a new node has joined at its address."),
                    1 => format!("{names} is down, and a new disk has joined at its path."),
                    _ => format!("{names} are down, and new disks have joined at their paths."),
                },
                advice: Advice::first([RECOVER]),
            });
        }
        let host_runs = |dead: &&MemberStatus| self.members_up().any(|up| self.host(up.id) == self.host(dead.id));
        let start = if !self.has_disks() {
            &FindingKind::NodeDown.advice().text()
        } else if down.iter().all(host_runs) {
            "a disk that you have just swapped joins within a minute. Otherwise read the log of its host, and check \
             that --data names the disk"
        } else {
            "start Holdfast on the host of each disk that is down; if it runs, its log has the cause"
        };
        findings.extend((!down.is_empty()).then(|| HealthFinding {
            kind: FindingKind::NodeDown,
            text: self.down_members(&down),
            advice: if down.iter().any(|member| self.is_reached(member)) {
                Advice::first([Step::Wait(Awaited::ConfirmedFailure)])
            } else {
                format!("{start}. {}", self.replacement_advice(&down)).into()
            },
        }));
        for member in planned {
            findings.push(FindingKind::Maintenance.says(format!("{} is down for maintenance.", member.name)));
        }
        findings
    }

    pub(super) fn names_up(&self, is_meant: impl Fn(&MemberStatus) -> bool) -> Vec<&str> {
        let meant = self.members_up().filter(|member| is_meant(member));
        meant.map(|member| member.name.as_str()).collect()
    }

    fn damage(&self) -> Vec<HealthFinding> {
        let mut findings = Vec::new();
        for (MemberStatus { name, .. }, report) in self.reporting() {
            if report.copies_lost > 0 {
                let count = counted(report.copies_lost, "object", "objects");
                let restart = |condition: &str| {
                    let stop = AdviceStep::new(StepKind::Stop, format!("stop the server of {name}{condition}"));
                    let start = AdviceStep::from(Step::StartServer).followed_by(", which clears this");
                    [stop, start].map(|step| step.of_members([name]))
                };
                // No repair lists these objects, because they are readable, and may only be outdated.
                let restore =
                    AdviceStep::restore_objects(&format!("the outdated ones of the keys in the log of {name}"));
                findings.push(HealthFinding {
                    advice: Advice::first([AdviceStep::salvage_old_disks()])
                        .otherwise([restore].into_iter().chain(restart("")))
                        .otherwise(restart(" if you miss no write")),
                    ..FindingKind::DataLoss.says(format!(
                        "{count} on {name} had several damaged copies at once: acknowledged writes may be lost."
                    ))
                });
            }
            if report.unhealed > 0 {
                let count = counted(report.unhealed, "object", "objects");
                findings.push(FindingKind::DataLoss.says(format!(
                    "{count} could not be repaired: the report of the last repair on {name} lists them."
                )));
            }
            let votes = format!("{name} has damaged votes on conditional writes");
            findings.extend(report.registers.map(|state| match state {
                RegisterReport::Lost => HealthFinding {
                    advice: self.lost_register_advice(name),
                    ..FindingKind::DataLoss.says(format!("{votes}, and too few intact copies are left."))
                },
                _ => FindingKind::Repairing.says(format!("{votes}.")),
            }));
            if report.has_unreadable_chunks {
                let text = format!("{name} cannot read data that other {} may lack.", self.members_noun());
                findings.push(HealthFinding {
                    advice: format!(
                        "make a backup, and keep everything running while {name} retries; if this stays, run \
                         `holdfast repair`; if it still stays, check the drive of {name}, and replace it"
                    )
                    .into(),
                    ..FindingKind::DiskStalled.says(text)
                });
            }
            if report.damaged > 0 && self.view.members.len() > 1 {
                let count = counted(report.damaged, "damaged copy", "damaged copies");
                findings.push(
                    FindingKind::Repairing.says(format!("{name} restores {count} from other {}.", self.members_noun())),
                );
            }
        }
        findings
    }

    /// Advises on a lost register. It names `--disk-lost=give-up` only if all disks are complete, because that flag
    /// applies to every disk of a machine, and would let an empty or refilling one serve.
    fn lost_register_advice(&self, name: &str) -> Advice {
        let is_refilling = self.members_up().any(|member| self.lacks_fragments(member));
        if is_refilling || self.absent_members().next().is_some() || !self.idle.is_empty() {
            let text = "first bring back or replace every disk that is out of service, and let all refills end";
            return Advice::first([AdviceStep::new(StepKind::BringBack, text)]);
        }
        let restart = Step::RestartGivingUp(vec![name.to_owned()]).into();
        let rewrite = AdviceStep::new(StepKind::Other, "write the keys that its log names");
        Advice::first([Step::BackUp.into(), restart, rewrite]).caution("Their last conditional write may be lost.")
    }

    pub(super) fn down_members(&self, down: &[&MemberStatus]) -> String {
        match down {
            [one] => format!("{} {}.", one.name, self.since_when(one)),
            [one, other] => format!(
                "{} {}, {} {}.",
                one.name,
                self.since_when(one),
                other.name,
                self.since_when(other)
            ),
            many => {
                let latest = many.iter().max_by_key(|member| member.since_ms);
                let latest = latest.map_or_else(String::new, |member| {
                    format!(", most recently {}, which {}", member.name, self.since_when(member))
                });
                format!("{} {} are down{latest}.", many.len(), self.members_noun())
            }
        }
    }

    /// Describes a member that is down, and since when. Gossip takes some seconds to agree on a member
    /// whose connection broke, and until then its timestamp belongs to the previous state.
    pub(super) fn since_when(&self, member: &MemberStatus) -> String {
        let lasted_ms = self.now_ms.saturating_sub(member.since_ms);
        let (lasted, is_recent) = (duration_text(lasted_ms), lasted_ms < JUST_NOW_MS);
        match member.state {
            MemberState::Up | MemberState::Suspect => "was lost just now".to_owned(),
            MemberState::Down if is_recent => "was lost just now".to_owned(),
            MemberState::Stopped if is_recent => "was stopped just now".to_owned(),
            MemberState::Unheard if self.has_disks() => "has not been seen since this host started".to_owned(),
            MemberState::Unheard => "has not been seen since this node started".to_owned(),
            MemberState::Down => format!("has been down for {lasted}"),
            MemberState::Stopped => format!("was stopped {lasted} ago"),
        }
    }

    pub(super) fn dead_bytes(&self, member: &MemberStatus) -> u64 {
        let report = self.reports.get(&member.id).filter(|_| member.up);
        report.and_then(|report| report.dead_bytes).unwrap_or(0)
    }

    pub(super) fn is_low(&self, member: &MemberStatus) -> bool {
        !self.is_full(member) && self.disk(member).is_some_and(|disk| disk.free() < disk.total / 10)
    }

    /// Reports the disks that are low on space. The witness has a finding of its own, which begins no later.
    fn low_disks(&self) -> Option<HealthFinding> {
        let is_low = |member: &&MemberStatus| self.is_low(member) && !self.is_the_witness(member);
        let places = self.places(self.members_up().filter(is_low));
        let text = format!("Less than 10 % of the disk is free on {places}.");
        (!places.is_empty()).then_some(FindingKind::DiskLow.says(text))
    }

    /// Names the members whose file system reports no size, as ramfs and some FUSE file systems do.
    fn unknown_sizes(&self) -> Option<HealthFinding> {
        let unknown = self.reporting().filter(|(member, report)| {
            // A report without a file system comes from a member that has no disk.
            report.file_system.is_some() && report.disk_bytes.is_none()
                || self.has_metadata_device(member) && self.metadata_space(member).is_none()
        });
        let places = self.places(unknown.map(|(member, _)| member));
        let text = format!(
            "The file system of the data or metadata reports no size on {places}, so no reserve is kept there."
        );
        (!places.is_empty()).then_some(FindingKind::DiskSizeUnknown.says(text))
    }

    /// Reports a member's wrong clock. Clocks are measured against this node's, so we subtract our own error, and every
    /// node blames the same member.
    fn clock(&self, member: &MemberStatus) -> Option<HealthFinding> {
        let ahead_ms = if member.id == self.view.node {
            self.view.clock_off_ms?
        } else {
            let ahead_ms = member
                .clock_ahead_ms?
                .saturating_add(self.view.clock_off_ms.unwrap_or(0));
            (ahead_ms.unsigned_abs() > CLOCK_OFF_MS).then_some(ahead_ms)?
        };
        let side = if ahead_ms < 0 { "behind" } else { "ahead" };
        let by = duration_text(ahead_ms.unsigned_abs());
        let owner = if self.has_disks() {
            format!("host {}", self.host(member.id))
        } else {
            member.name.clone()
        };
        Some(FindingKind::ClockOff.says(format!("The clock of {owner} is {by} {side}.")))
    }

    /// Reports a jump of the cluster's clock from one member's condition, because all that raise it agree on the time.
    pub(super) fn clock_jump(&self) -> Option<HealthFinding> {
        let (_, jump) = *self.raised(FindingKind::ClockJumped).first()?;
        let side = if jump.detail.is_empty() {
            "away from"
        } else {
            &jump.detail
        };
        let by = duration_text(jump.count);
        Some(FindingKind::ClockJumped.says(format!(
            "The clock is {by} {side} the last time that the cluster has stored, so nothing expires and no lock ends."
        )))
    }

    /// Reports expiring TLS certificates, with one finding for all nodes that share a certificate.
    fn certificates(&self) -> Vec<HealthFinding> {
        let mut holders: BTreeMap<CertificateValidity, Vec<&str>> = BTreeMap::new();
        for (member, report) in self.reporting() {
            if let Some(validity) = report.certificate {
                holders.entry(validity).or_default().push(&member.name);
            }
        }
        holders
            .iter()
            .filter_map(|(validity, names)| certificate_finding(&join_names(names), *validity, self.now_ms))
            .collect()
    }

    /// Reports the members that serve plain HTTP while others have a certificate. A member that advertises only
    /// `https` has a proxy that ends TLS.
    fn plain_http(&self) -> Option<HealthFinding> {
        self.reporting().find(|(_, report)| report.certificate.is_some())?;
        let names = self.names_up(|member| {
            let lacks_certificate = (self.reports.get(&member.id)).is_some_and(|report| report.certificate.is_none());
            lacks_certificate && (member.s3.starts_with("http:") || member.rest.starts_with("http:"))
        });
        let text = format!(
            "Clients reach {} by plain HTTP, although other nodes serve TLS.",
            join_names(&names)
        );
        (!names.is_empty()).then_some(FindingKind::PlainHttp.says(text))
    }

    fn no_sync(&self) -> Option<HealthFinding> {
        let names = self.names_up(|member| self.reports.get(&member.id).is_some_and(|report| report.unsafe_no_sync));
        let text = format!(
            "UNSAFE: writes on {} are acknowledged before they are on disk, so a power cut can lose them.",
            join_names(&names)
        );
        (!names.is_empty()).then_some(FindingKind::UnsafeNoSync.says(text))
    }

    /// Reports members that run different releases.
    fn versions(&self) -> Option<HealthFinding> {
        let mut running: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for member in self.members_up() {
            let version = match self.reports.get(&member.id) {
                Some(report) => report.version.as_str(),
                None if self.now_ms.saturating_sub(member.since_ms) < REPORTS_WITHIN_MS => continue,
                None if self.has_cut_to(member) => continue,
                None if member.state == MemberState::Up => "one that does not report its number",
                None => continue,
            };
            running.entry(version).or_default().push(&member.name);
        }
        let parts = running
            .iter()
            .map(|(version, names)| format!("{version} on {}", join_names(names)));
        let text = format!("Versions differ: {}.", parts.collect::<Vec<_>>().join("; "));
        (running.len() > 1).then_some(FindingKind::VersionsDiffer.says(text))
    }

    fn repairing(&self) -> Option<HealthFinding> {
        self.repair.is_running.then(|| {
            let percent = u64::from(self.repair.permille() / 10).min(100);
            let elapsed_s = self.now_ms.saturating_sub(self.repair.begun_ms) / 1_000;
            let left_s = (percent >= 3).then(|| elapsed_s * (100 - percent) / percent);
            FindingKind::Repairing.says(format!("Repair is running: {}.", progress_text(percent, left_s)))
        })
    }
}

/// Reports an expired or expiring certificate. A short-lived one is reported only in the last quarter of its life, or
/// it would be reported all the time.
pub(super) fn certificate_finding(holder: &str, validity: CertificateValidity, now_ms: u64) -> Option<HealthFinding> {
    let CertificateValidity {
        not_before_s,
        not_after_s,
    } = validity;
    let now_s = now_ms / 1_000;
    let span = duration_text(now_s.abs_diff(not_after_s).saturating_mul(1_000));
    if now_s > not_after_s {
        let text = format!("The TLS certificate of {holder} expired {span} ago: clients refuse it.");
        return Some(FindingKind::CertificateExpired.says(text));
    }
    let warning_s = CERTIFICATE_WARNING_S.min(not_after_s.saturating_sub(not_before_s) / 4);
    let text = format!("The TLS certificate of {holder} expires in {span}.");
    (not_after_s - now_s < warning_s).then_some(FindingKind::CertificateExpiring.says(text))
}
