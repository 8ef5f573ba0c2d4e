//! Judges the health of the cluster. [`ClusterHealth::judge`] is the only place that does: the
//! console, the command line, REST, exit codes and alerts all show its result.
//!
//! It is a pure function of what one node knows: its own view, and the reports of other members.
//! `conditions.rs` says how another component of a node adds a finding. `finding` defines the kinds,
//! `report` what members send, and each other submodule produces the findings on one subject. `diagnosis`
//! folds them into three lines, with the dead members of `outage` and the next step of `recovery`. Advice is a list of
//! steps, which `steps` and `standard_advice` put into words.
//!
//! **Weak**: a node whose disk was full may lack writes although it was never away. Nobody counts
//! those before the next comparison, so they are not reported.

mod audit;
mod backups;
mod comparisons;
mod conditions;
mod conversion;
mod copies;
mod damage;
mod diagnosis;
mod drives;
mod events;
mod finding;
mod full_disks;
mod garbage;
mod hosts;
mod idle_disks;
mod imports;
mod key_advice;
mod links;
mod losses;
mod master_key;
mod members;
mod metadata;
mod moves;
mod outage;
mod past_keys;
mod pieces;
mod places;
mod policies;
mod proposal;
mod protection;
mod recovery;
mod refill;
mod replication;
mod report;
mod returning;
#[cfg(test)]
mod runbook_table;
mod single_copies;
mod sources;
mod spares;
mod stalled_change;
mod stalled_disk;
mod standard_advice;
mod steps;
#[cfg(test)]
mod tests;
mod tips;
mod witness;

use std::cell::OnceCell;
use std::collections::BTreeMap;

use holdfast_client::types::cluster::{HealthVerdict, RefillProgress};
use holdfast_client::types::comparisons::PendingComparison;
use holdfast_client::types::drive::Drive;
use holdfast_client::types::layout::ChangeProgress;
use holdfast_client::types::protection::Protection;
use holdfast_core::layout::{Layout, Losses, MemberRole};
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::repair::RepairReport;
use holdfast_objects::encryption::key_report::{MasterKeyReport, MasterKeyState};
use holdfast_objects::features::backup::history::BackupHistory;
use holdfast_objects::server::CertificateValidity;
use holdfast_objects::server::conditions::RaisedCondition;
use holdfast_objects::server::{ClusterView, MemberStatus};
use holdfast_store::DiskBytes;

use super::layout_change::{NamedBucket, SharedDrives};
use super::wording::join_names;
use witness::WitnessFigures;

pub(crate) use backups::clear_recorded_backups;
pub use backups::raise_unrecorded_backup;
pub(crate) use comparisons::ScheduleReport;
pub(crate) use diagnosis::HealthDiagnosis;
pub(crate) use finding::HealthFinding;
pub use finding::{FindingKind, HealthLevel};
pub use garbage::space_on_its_way;
pub(crate) use garbage::{raise_garbage_backlog, raise_refused_deletions};
pub(crate) use idle_disks::{IdleDiskHealth, ReportedDisk};
pub(crate) use links::{Cut, LinkReport, Links};
pub(crate) use losses::raise_losses;
pub(crate) use pieces::piece_facts;
pub use proposal::RecoveryPlan;
pub(crate) use report::{
    DamageReport, MemberReport, MoveReport, PATH_BYTES_MAX, PieceReport, RecordReport, VERSION, short_hash,
};
pub(crate) use stalled_disk::raise_stalled_disk;

/// All inputs from which the cluster's health is judged.
pub(crate) struct ClusterHealth<'a> {
    pub(crate) view: &'a ClusterView,
    pub(crate) layout: &'a Layout,
    pub(crate) buckets: &'a [NamedBucket<'a>],
    /// The reports of the members, this node included.
    pub(crate) reports: &'a BTreeMap<NodeId, MemberReport>,
    /// The data directories that no member serves. Of several entries for one directory, the first counts.
    pub(crate) idle: &'a [ReportedDisk],
    /// The progress of this node's repair.
    pub(crate) repair: &'a RepairReport,
    pub(crate) backups: &'a BackupHistory,
    pub(crate) now_ms: u64,
    /// Caches the failure budget, whose computation visits every partition. Starts empty.
    pub(crate) protection: OnceCell<Protection>,
    /// Caches who reaches whom. Starts empty.
    pub(crate) links: OnceCell<Links>,
}

/// The health summary: the findings, headline and diagnosis of the cluster, and the state of each member.
pub struct HealthSummary {
    /// The findings, with the most severe first.
    pub findings: Vec<HealthFinding>,
    /// What broke, what is at risk and what to do, or `None` if nothing needs action.
    pub diagnosis: Option<HealthDiagnosis>,
    /// The one-line summary above the findings.
    pub headline: String,
    /// The texts of all findings in one string, for programs that read the JSON field `sentence`.
    pub sentence: String,
    /// What the cluster can still lose. `None` at a gateway.
    pub protection: Option<Protection>,
    pub losses: Losses,
    pub(crate) cuts: Vec<Cut>,
    pub(crate) shared_drives: SharedDrives,
    pub members: BTreeMap<NodeId, MemberHealth>,
    pub(crate) idle_disks: Vec<IdleDiskHealth>,
    pub members_are_disks: bool,
    pub change: ChangeProgress,
    /// The comparisons that members report as wanted, and the number of further ones.
    pub(crate) comparisons: Vec<PendingComparison>,
    pub(crate) comparisons_unlisted: u64,
    /// `None` in a cluster without a witness, and at a gateway.
    pub(crate) witness: Option<WitnessFigures>,
    /// The text that says when the last backup began. Empty at a gateway.
    pub(crate) backup_text: String,
    member_tips: Vec<String>,
}

/// What the health summary knows of one member, such as its version and its disk space.
#[derive(Default)]
pub struct MemberHealth {
    pub host: String,
    pub path: Option<String>,
    pub drive: Option<Drive>,
    pub(crate) is_up: bool,
    pub(crate) is_stalled: bool,
    pub version: Option<String>,
    pub disk: Option<DiskBytes>,
    pub metadata: Option<DiskBytes>,
    pub file_system: Option<u32>,
    pub(crate) is_full: bool,
    pub(crate) lacks_master_key: bool,
    /// The directory of rows that wait for a salvage, if the member is up (rule U3).
    pub(crate) unsalvaged_copy: Option<String>,
    pub(crate) dead_bytes: u64,
    pub(crate) refill: Option<RefillProgress>,
    pub role: Option<MemberRole>,
    pub(crate) stored_bytes: Option<u64>,
    pub moves: Option<MoveReport>,
}

/// What the headline says of the nodes.
enum NodesText {
    /// A text for the headline that also ends [`HealthSummary::sentence`].
    Closing(String),
    /// A text only for the headline, because a finding says the same in [`HealthSummary::sentence`].
    HeadlineOnly(String),
}

impl HealthSummary {
    fn new(mut findings: Vec<HealthFinding>, nodes: NodesText) -> Self {
        findings.sort_by_key(|finding| finding.kind);
        let (closing, nodes) = match nodes {
            NodesText::Closing(text) => (Some(text.clone()), text),
            NodesText::HeadlineOnly(text) => (None, text),
        };
        // The headline omits a failed disk if it counts what is down, because that count includes failed disks.
        let worst = (findings.first()).filter(|worst| closing.is_some() || worst.kind != FindingKind::DiskFailed);
        let worst = worst.map_or("", |finding| finding.kind.headline());
        let texts = findings.iter().map(|finding| finding.text.clone());
        Self {
            headline: format!("{worst} {nodes}").trim().to_owned(),
            sentence: texts.chain(closing).collect::<Vec<_>>().join(" "),
            diagnosis: HealthDiagnosis::of_causes(findings.clone()),
            findings,
            protection: None,
            losses: Losses::default(),
            cuts: Vec::new(),
            shared_drives: SharedDrives::default(),
            members: BTreeMap::new(),
            idle_disks: Vec::new(),
            members_are_disks: false,
            change: ChangeProgress::default(),
            comparisons: Vec::new(),
            comparisons_unlisted: 0,
            witness: None,
            backup_text: String::new(),
            member_tips: Vec::new(),
        }
    }

    /// Builds the health summary of a gateway, which knows which nodes it reaches, but not their state.
    pub(crate) fn of_gateway(
        view: &ClusterView,
        certificate: Option<CertificateValidity>,
        key: &MasterKeyReport,
        conditions: &BTreeMap<String, RaisedCondition>,
        now_ms: u64,
    ) -> Self {
        let nodes = || view.members.iter().filter(|member| member.id != view.node);
        let (known, reached) = (nodes().count(), nodes().filter(|member| member.up).count());
        let reach = format!("This gateway reaches {reached} of {known} known nodes.");
        let expiry = certificate.and_then(|validity| members::certificate_finding("this gateway", validity, now_ms));
        let mut findings = Vec::from_iter(expiry);
        let gateway = master_key::KeyHolder {
            name: "this gateway",
            rest: None,
            key,
            conditions,
        };
        findings.extend(master_key::findings_of(&[gateway], &[]));
        if reached == 0 {
            findings.push(FindingKind::Unavailable.says(reach));
            return Self::new(findings, NodesText::HeadlineOnly("No node can be reached.".to_owned()));
        }
        Self::new(
            findings,
            NodesText::Closing(format!("{reach} Ask a node for the state of the cluster.")),
        )
    }

    /// Whether the metrics show this kind. A member that is down because of its disk or a cut also counts as
    /// `node_down`, because operators' alerts on that kind must keep firing. So does `vault_key_rejected` as
    /// `vault_refused`.
    pub(crate) fn is_found(&self, kind: FindingKind) -> bool {
        let is_down = |member: &MemberHealth| !member.is_up && member.role != Some(MemberRole::Gone);
        let failed = self.idle_disks.iter().filter(|idle| !idle.is_planned);
        let mut failed = failed.filter_map(|idle| self.members.get(&idle.member?));
        let mut cut = (self.cuts.iter().flat_map(|cut| [cut.from, cut.to])).filter_map(|end| self.members.get(&end));
        let has = |kind| self.findings.iter().any(|finding| finding.kind == kind);
        has(kind)
            || (kind == FindingKind::VaultRefused && has(FindingKind::VaultKeyRejected))
            || (kind == FindingKind::NodeDown && (failed.any(is_down) || cut.any(is_down)))
    }

    pub fn level(&self) -> HealthLevel {
        let levels = self.findings.iter().map(|finding| finding.kind.level());
        levels.max().unwrap_or(HealthLevel::Good)
    }

    pub fn verdict(&self) -> HealthVerdict {
        let verdicts = self.findings.iter().map(|finding| finding.kind.verdict());
        verdicts.max().unwrap_or(HealthVerdict::Ok)
    }
}

impl ClusterHealth<'_> {
    pub(crate) fn judge(&self) -> HealthSummary {
        let idle_disks = self.idle_disks();
        let mut findings = self.damage_findings();
        findings.extend(self.member_findings(&idle_disks));
        findings.extend(self.idle_disk_findings(idle_disks.iter()));
        findings.extend(self.spare_findings());
        findings.extend(self.shared_drive_finding());
        findings.extend(
            [self.twin_finding(), self.cut_finding(), self.moved_finding()]
                .into_iter()
                .flatten(),
        );
        findings.extend(self.copy_findings());
        findings.extend(self.piece_findings());
        findings.extend(self.witness_findings());
        findings.extend(self.condition_findings());
        findings.extend(self.unsalvaged_finding().map(|finding| HealthFinding {
            advice: self.once_all_are_up(finding.advice),
            ..finding
        }));
        findings.extend(self.backup_findings());
        let (change, of_change) = self.change_progress();
        findings.extend(of_change);
        self.adapt_advice_on_losses(&mut findings);
        let members = &self.view.members;
        let nodes = self.nodes_text(&findings, &idle_disks);
        let stalled = self.raised(FindingKind::DiskStalled);
        let idle_path = |member: &MemberStatus| {
            let idle = idle_disks
                .iter()
                .find(|idle| !member.up && idle.member == Some(member.id));
            idle.map(|idle| idle.disk.path.clone())
        };
        let health = |member: &MemberStatus| MemberHealth {
            host: self.host(member.id).to_owned(),
            path: idle_path(member).or_else(|| self.path(member.id).map(str::to_owned)),
            drive: self.drive(member.id, &idle_disks).cloned(),
            is_up: member.up,
            is_stalled: stalled.iter().any(|(other, _)| other.id == member.id),
            version: self.reports.get(&member.id).map(|report| report.version.clone()),
            disk: self.disk(member),
            metadata: self.metadata_space(member),
            file_system: self.reports.get(&member.id).and_then(|report| report.file_system),
            is_full: self.is_full(member),
            lacks_master_key: (self
                .reports
                .get(&member.id)
                .and_then(|report| report.master_key.as_ref()))
            .is_some_and(|key| key.state == MasterKeyState::Missing),
            unsalvaged_copy: self.unsalvaged_copy(member).map(str::to_owned),
            dead_bytes: self.dead_bytes(member),
            refill: self.refill_progress(member),
            role: self.layout.role(member.id),
            stored_bytes: self
                .reports
                .get(&member.id)
                .filter(|_| member.up)
                .and_then(|report| report.stored_bytes),
            moves: self.move_report(member),
        };
        let summary = HealthSummary::new(findings, nodes);
        let diagnosis = self.diagnose(&summary.findings, &idle_disks);
        let (comparisons, comparisons_unlisted) = self.pending_comparisons();
        let mut summary = HealthSummary {
            comparisons,
            comparisons_unlisted,
            protection: Some(self.protection().clone()),
            losses: self.losses(),
            cuts: self.links().cuts.clone(),
            shared_drives: self.shared_drives(),
            diagnosis: diagnosis.map(|found| self.with_countdown_first(self.with_witness(found, &summary.findings))),
            witness: self.witness_figures(),
            members: members.iter().map(|member| (member.id, health(member))).collect(),
            idle_disks,
            members_are_disks: self.has_disks(),
            change,
            backup_text: self.backup_text(),
            member_tips: self.member_tips(),
            ..summary
        };
        self.warn_against_stops(&mut summary);
        summary
    }

    fn nodes_text(&self, findings: &[HealthFinding], idle: &[IdleDiskHealth]) -> NodesText {
        let (all, up) = (self.view.members.len(), self.members_up().count());
        if self.view.members.iter().any(|member| self.is_cut_off(member)) {
            let noun = self.members_noun();
            return NodesText::HeadlineOnly(format!("{} of {all} {noun} cannot be reached from here.", all - up));
        }
        if up < all && self.has_disks() {
            return NodesText::HeadlineOnly(self.disks_down_text(idle));
        }
        if up < all {
            let verb = if all - up == 1 { "is" } else { "are" };
            return NodesText::HeadlineOnly(format!("{} of {all} nodes {verb} down.", all - up));
        }
        let mut text = match all {
            _ if self.has_disks() => {
                self.disks_up_text(findings.iter().any(|finding| finding.kind == FindingKind::DiskFailed))
            }
            1 => "The one node is up.".to_owned(),
            count => format!("All {count} nodes up."),
        };
        // Names only spare nodes, because spare disks have a finding of their own.
        match self
            .names_up(|member| !self.has_disks() && self.layout.role(member.id) == Some(MemberRole::Spare))
            .as_slice()
        {
            [] => {}
            [one] => text.push_str(&format!(" {one} is a spare, and holds no objects.")),
            many => text.push_str(&format!(" {} are spares, and hold no objects.", join_names(many))),
        }
        if findings.iter().all(|finding| finding.kind.leaves_data_sound()) {
            text.push_str(" No damage is known.");
        }
        NodesText::Closing(text)
    }

    fn members_up(&self) -> impl Iterator<Item = &MemberStatus> {
        self.view.members.iter().filter(|member| member.up)
    }

    /// The members that are up and have reported.
    fn reporting(&self) -> impl Iterator<Item = (&MemberStatus, &MemberReport)> {
        self.members_up()
            .filter_map(|member| Some((member, self.reports.get(&member.id)?)))
    }

    /// A member's disk space, from its report if there is one. Gossip has the same figures, but up to a minute old.
    fn disk(&self, member: &MemberStatus) -> Option<DiskBytes> {
        let report = self.reports.get(&member.id);
        let reported = report.and_then(|report| report.disk_bytes);
        let gossiped = member
            .facts
            .as_ref()
            .map(|facts| (facts.disk_used_bytes, facts.disk_total_bytes));
        let (used, total) = reported.or(gossiped)?;
        (total > 0).then(|| DiskBytes::new(used, total).with_reserve(report.and_then(|report| report.reserve_bytes)))
    }

    fn is_full(&self, member: &MemberStatus) -> bool {
        match self.reports.get(&member.id) {
            Some(report) => report.is_full,
            None => self.disk(member).is_some_and(DiskBytes::has_only_reserve),
        }
    }

    fn is_refilling(&self, member: &MemberStatus) -> bool {
        member.up && self.view.trust_of(member) == Some(Trust::Filling)
    }
}
