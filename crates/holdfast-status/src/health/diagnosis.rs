//! Folds the findings into three lines: what broke, what is at risk, and what to do.
//!
//! Two dead disks cause hundreds of words of findings, most of them consequences. Dead members come first, so that a
//! lasting finding hides no new failure.
//!
//! **Invariant**: a finding that needs action is the problem, or is listed among the others, or is a consequence of
//! a cause that is shown.

use holdfast_client::types::advice::{Advice, StepKind};

use super::outage::Outage;
use super::proposal::{RecoveryPlan, RecoveryStep};
use super::recovery::NextStep;
use super::{ClusterHealth, FindingKind, HealthFinding, HealthLevel, IdleDiskHealth};
use crate::layout_change::ONLY_SINGLE_COPIES_AT_RISK;
use crate::wording::sentence;

pub struct HealthDiagnosis {
    pub kind: FindingKind,
    pub problem: String,
    pub(crate) risk: String,
    pub(crate) advice: Advice,
    /// What `holdfast recover` says in place of `advice`, if that would send the operator to `holdfast recover` again.
    pub(super) advice_in_recovery: Option<Advice>,
    pub plan: Option<RecoveryPlan>,
    /// Whether carrying out the recovery plan is the next thing to do.
    pub(crate) is_ready: bool,
    pub(crate) others: Vec<HealthFinding>,
}

impl HealthDiagnosis {
    /// The status's line "Do".
    pub(crate) fn action(&self) -> String {
        sentence(&self.advice.text())
    }

    /// Makes this the diagnosis that `holdfast recover` shows.
    pub fn adapt_to_recovery(&mut self) {
        if let Some(advice) = self.advice_in_recovery.take() {
            self.advice = advice;
        }
    }

    /// Builds a diagnosis whose problem is the first of `causes`. `None` without causes.
    pub(super) fn of_causes(mut causes: Vec<HealthFinding>) -> Option<Self> {
        let first = (!causes.is_empty()).then(|| causes.remove(0))?;
        Some(Self {
            kind: first.kind,
            problem: first.text,
            risk: fixed_risk(first.kind).unwrap_or("Requests fail.").to_owned(),
            advice: first.advice,
            advice_in_recovery: None,
            plan: None,
            is_ready: false,
            others: causes,
        })
    }
}

impl ClusterHealth<'_> {
    /// Folds the findings, which are sorted by severity, into a diagnosis. `None` if nothing needs action.
    pub(super) fn diagnose(&self, findings: &[HealthFinding], idle: &[IdleDiskHealth]) -> Option<HealthDiagnosis> {
        if let Some(cause) = self.cause_without_recovery() {
            return self.diagnose_without_recovery(cause, findings);
        }
        if let Some(outage) = Outage::of(self, idle) {
            return Some(self.diagnose_outage(&outage, findings));
        }
        let mut causes = Vec::from_iter(findings.iter().filter(|one| needs_action(one.kind)).cloned());
        // A failed disk that is already being removed needs no action, so the running change is shown first.
        if causes.iter().any(|one| one.kind == FindingKind::Changing) {
            causes.sort_by_key(|one| one.kind == FindingKind::DiskFailed);
        }
        if causes.iter().any(|one| takes_copies(one.kind)) {
            // `CatchingUp` stays during a planned stop or change, which does not explain it: the next stop must wait.
            let is_planned = |kind| matches!(kind, FindingKind::Maintenance | FindingKind::Changing);
            let has_failure = causes.iter().any(|one| takes_copies(one.kind) && !is_planned(one.kind));
            causes.retain(|one| !is_consequence(one.kind) || (one.kind == FindingKind::CatchingUp && !has_failure));
        }
        // While refills make requests fail, no repair or salvage can judge a loss. So a restore is advised last.
        let is_refilling = self.members_up().any(|member| self.is_refilling(member));
        if is_refilling && findings.iter().any(|one| one.kind == FindingKind::Unavailable) {
            causes.sort_by_key(|one| one.advice.steps().any(|step| step.kind == StepKind::RestoreObjects));
        }
        if let Some(NextStep {
            advice, plan, is_ready, ..
        }) = self.step_without_outage()
        {
            let full = causes.iter().find(|one| one.kind == FindingKind::DiskFull);
            let (kind, problem) = match (self.stuck_refills(), full) {
                (Some(stuck), _) => (FindingKind::Refilling, self.stuck_refill_text(&stuck)),
                _ if plan.as_ref().is_some_and(|plan| plan.step == RecoveryStep::GiveUp) => (
                    FindingKind::ChangeStuck,
                    self.stalled_change().map_or_else(|| "The rebuild is stuck: votes on conditional writes are damaged, and too few copies are left."
                        .to_owned(), |stalled| stalled.text),
                ),
                (None, Some(full)) => (full.kind, full.text.clone()),
                (None, None) => (
                    FindingKind::FewerNodesThanCopies,
                    format!("Too few {} hold data.", self.members_noun()),
                ),
            };
            let adds = plan.as_ref().is_some_and(|plan| plan.step == RecoveryStep::Add);
            let is_mended = |kind| adds && kind == FindingKind::EmptySlots;
            causes.retain(|one| one.kind != kind && !is_mended(one.kind));
            return Some(HealthDiagnosis {
                kind,
                problem,
                risk: self.present_risk(findings),
                advice,
                advice_in_recovery: None,
                plan,
                is_ready,
                others: causes,
            });
        }
        let mut diagnosis = HealthDiagnosis::of_causes(causes)?;
        match fixed_risk(diagnosis.kind) {
            None => diagnosis.risk = self.present_risk(findings),
            // The diagnosis may have dropped the findings on failing requests as mere consequences, so its risk text
            // names them.
            Some(_) => diagnosis
                .risk
                .extend(self.failing_requests().map(|text| format!(" {text}"))),
        }
        Some(diagnosis)
    }

    /// A cause by which running members look dead to this node or to a refill: one runs twice, a link is cut, or a release is too old.
    fn cause_without_recovery(&self) -> Option<HealthFinding> {
        let is_cut = self.has_own_cut() || self.is_refill_cut_off();
        (self.twin_finding())
            .or_else(|| is_cut.then(|| self.cut_finding()).flatten())
            .or_else(|| self.too_old_members())
    }

    /// Proposes nothing, because the members that look dead may have writes that no other has.
    fn diagnose_without_recovery(&self, cause: HealthFinding, findings: &[HealthFinding]) -> Option<HealthDiagnosis> {
        // The second process of this member keeps displacing our sessions, so we cannot judge the other members.
        let is_twin = self.twins().contains_key(&self.view.node);
        let is_of_twins = |kind| is_twin && matches!(kind, FindingKind::NodeDown | FindingKind::NodeUnreachable);
        let is_other = |one: &&HealthFinding| {
            needs_action(one.kind) && !is_consequence(one.kind) && !is_of_twins(one.kind) && **one != cause
        };
        let others = Vec::from_iter(findings.iter().filter(is_other).cloned());
        Some(HealthDiagnosis {
            risk: fixed_risk(cause.kind).map_or_else(|| self.present_risk(findings), str::to_owned),
            others,
            ..HealthDiagnosis::of_causes(vec![cause])?
        })
    }

    fn diagnose_outage(&self, outage: &Outage<'_>, findings: &[HealthFinding]) -> HealthDiagnosis {
        use FindingKind::{AuditFailing, ChangeStuck, Changing, DiskFailed, NodeDown, Unavailable};
        let has = |kind| findings.iter().any(|one| one.kind == kind);
        let is_explained = |kind| {
            is_consequence(kind)
                || matches!(kind, NodeDown | DiskFailed | ChangeStuck | Changing)
                || (kind == AuditFailing && has(Unavailable))
        };
        let is_apart = |idle: &&IdleDiskHealth| outage.dead.iter().all(|dead| Some(dead.id) != idle.member);
        let mut others = Vec::from_iter(findings.iter().filter(|one| !is_explained(one.kind)).cloned());
        others.extend(self.idle_disk_findings(outage.idle.iter().filter(is_apart)));
        others.retain(|one| needs_action(one.kind));
        let NextStep {
            advice,
            advice_in_recovery,
            plan,
            is_ready,
        } = outage.next_step();
        let mut problem = outage.problem();
        problem.extend(
            self.damage_beyond_budget()
                .map(|names| format!(" There is also damage on {names}.")),
        );
        // Names an unfinished rebuild, which lowers the failure budget. A take-over's `problem` names its lost disks.
        if has(Changing) && self.layout.taken_over_from().is_empty() {
            problem.push_str(" An earlier rebuild or layout change is unfinished.");
        }
        HealthDiagnosis {
            kind: if has(DiskFailed) { DiskFailed } else { NodeDown },
            problem,
            risk: self.present_risk(findings),
            advice,
            advice_in_recovery,
            plan,
            is_ready,
            others,
        }
    }

    /// Which requests fail now, and how much more the cluster can lose.
    fn present_risk(&self, findings: &[HealthFinding]) -> String {
        use FindingKind::{MasterKeyForgotten, MasterKeyMissing};
        let lacks_key = (findings.iter()).any(|one| matches!(one.kind, MasterKeyMissing | MasterKeyForgotten));
        let encrypted =
            lacks_key.then(|| "Requests for encrypted objects fail where the master key is missing.".to_owned());
        let here = if self.has_own_cut() { "Through this node: " } else { "" };
        let own = self.failing_requests().map(|text| format!("{here}{text}"));
        let failing = [own, self.requests_behind_cuts(), self.unreadable_objects(), encrypted]
            .into_iter()
            .flatten();
        let requests = match Vec::from_iter(failing).join(" ") {
            none if none.is_empty() => "All requests work.".to_owned(),
            failing => failing,
        };
        let is_stale = self.view.half.as_ref().is_some_and(|half| half.may_be_outdated());
        let stale = if is_stale {
            " Reads are stale if the missing half ran on alone."
        } else {
            ""
        };
        let protection = self.protection();
        let margin = match &protection.sentence {
            sentence if !protection.is_exceeded || self.has_own_cut() => sentence,
            _ if self.risks_only_single_copies() => &format!("{ONLY_SINGLE_COPIES_AT_RISK}."),
            _ => "Some writes may exist only on what is missing.",
        };
        format!("{requests} {margin}{stale}")
    }
}

fn needs_action(kind: FindingKind) -> bool {
    kind.level() > HealthLevel::Good && !matches!(kind, FindingKind::WritesWaiting | FindingKind::Repairing)
}

/// Whether a finding puts copies out of reach, and so explains findings such as `CopiesMissing`.
pub(super) const fn takes_copies(kind: FindingKind) -> bool {
    use FindingKind::{
        ChangeStuck, Changing, DiskFailed, DiskFull, EmptySlots, Maintenance, NodeDown, NodeUnreachable, Refilling,
    };
    matches!(
        kind,
        NodeDown
            | NodeUnreachable
            | DiskFailed
            | DiskFull
            | Refilling
            | EmptySlots
            | Maintenance
            | ChangeStuck
            | Changing
    )
}

const fn is_consequence(kind: FindingKind) -> bool {
    use FindingKind::{CatchingUp, CopiesMissing, FragmentsMissing, GarbageBacklog, StraysStay, Unavailable};
    matches!(
        kind,
        Unavailable | CopiesMissing | FragmentsMissing | CatchingUp | StraysStay | GarbageBacklog
    )
}

/// The status's "Risk" line for a kind of finding. `None`: the line depends on which members are still up.
const fn fixed_risk(kind: FindingKind) -> Option<&'static str> {
    use FindingKind as Kind;
    Some(match kind {
        Kind::DataLoss | Kind::ChunkShort => "A disk that is out of service, or a backup, may hold the last copy.",
        Kind::MasterKeyMissing | Kind::MasterKeyFileChanged => "Encrypted objects are lost with the key's last copy.",
        Kind::MasterKeyForgotten => "Encrypted objects are lost if their transit key is.",
        Kind::VaultKeyRejected => "A restart or ten minutes of refusals erase what may be the key's last copy.",
        Kind::KeyOutsideVault => "Revoking the access to Vault protects no object.",
        Kind::VaultRefused => "After ten minutes of refusals, a server forgets a master key from Vault.",
        Kind::VaultSealed | Kind::VaultUnreachable => "A server that starts now cannot get a master key from Vault.",
        Kind::CertificateExpired | Kind::CertificateExpiring => "Clients cannot connect without a valid certificate.",
        Kind::ChecksumsDiffer | Kind::CodingMismatch | Kind::DeletionRefused => "Faulty hardware may damage data.",
        Kind::CatchingUp => {
            "Recent writes have fewer copies than usual, and another stop would leave them fewer still."
        }
        Kind::Unsalvaged => "They may hold the last copies of acknowledged writes, which reads miss until then.",
        Kind::NodeRunsTwice => "Requests may fail, and writes go to either disk, so they may lack a copy.",
        Kind::DiskStalled => "Requests may be slow, and the disk may be about to fail.",
        Kind::ClockOff => "Signed requests may be refused there, and deletions free no space.",
        Kind::ClockJumped => "Accepting a wrong time would expire objects and end locks early.",
        Kind::ExpiryPaused => "Resuming with a rule that was removed before would delete objects.",
        Kind::EventQueueFull | Kind::EventsWaiting => "No event is lost, but a full queue refuses writes.",
        Kind::AuditFailing | Kind::AuditDropped | Kind::LogDropped => "The log may miss requests.",
        Kind::ReplicationBehind => "Losing this cluster would lose the writes that were not sent.",
        Kind::PolicyUnenforced | Kind::SessionPolicyUnenforced => "Clients may do what a policy seems to forbid.",
        Kind::PastKeyExpiring => "Its clients are refused from then on, and the versions of its time may be removed.",
        Kind::ImportStalled => "Objects that are not copied yet depend on the source.",
        Kind::ImportOutdated => "What MinIO has stored since is only in its own files.",
        Kind::RestoreUnfinished => "Objects that are not restored yet are only in the archive.",
        Kind::BackupOld => "Losing this cluster would lose all writes since the last backup.",
        Kind::DiskLow | Kind::GarbageBacklog => "Writes fail once the disks are full.",
        Kind::DiskSizeUnknown => "If it fills up, the store there may stop, and then deletions cannot make room.",
        Kind::WitnessLow => "Without room on the witness, large writes fail while a server is away.",
        Kind::WitnessSharesHost => "Losing that host would stop requests, and may lose writes.",
        Kind::SecondCopyMissing => "An object with a single copy is lost with its disk.",
        Kind::PlainHttp => "Others on the network can read what clients exchange with those nodes.",
        Kind::UnsafeNoSync => "Clients rely on writes that may not last.",
        Kind::VersionsDiffer => "New features wait until the upgrade is finished.",
        _ => return None,
    })
}
