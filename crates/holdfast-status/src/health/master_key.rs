//! Findings about servers that lack the master key, whose file has lost it, or whose checks with Vault fail.
//! `key_advice.rs` says what to do about them.

use std::collections::BTreeMap;

use holdfast_client::types::advice::Advice;
use holdfast_node::cluster::MasterKeyPlace;
use holdfast_objects::encryption::key_report::{MasterKeyReport, MasterKeyState};
use holdfast_objects::encryption::vault::VaultFault;
use holdfast_objects::server::conditions::RaisedCondition;

use super::key_advice::KeyCustody;
use super::{ClusterHealth, FindingKind, HealthDiagnosis, HealthFinding, HealthSummary};
use crate::wording::{duration_text, join_names};

const REQUESTS_FAIL: &str = "Reads and writes of encrypted objects fail there.";

/// What a member or a gateway reports about its master key.
pub(super) struct KeyHolder<'a> {
    pub(super) name: &'a str,
    /// A node's REST endpoint. `None` for a gateway.
    pub(super) rest: Option<&'a str>,
    pub(super) key: &'a MasterKeyReport,
    pub(super) conditions: &'a BTreeMap<String, RaisedCondition>,
}

const STOP_LOSES_KEY: &str =
    "Stop no server until the problem with the master key is solved: its memory may hold the last copy of that key.";

impl KeyHolder<'_> {
    fn has_key(&self) -> bool {
        self.key.state != MasterKeyState::Missing
    }

    fn has_forgotten(&self) -> bool {
        self.conditions.contains_key(FindingKind::MasterKeyForgotten.name())
    }

    fn vault_fault(&self) -> Option<VaultFault> {
        let mut conditions = self.conditions.iter();
        let reported = self.key.vault.as_ref().and_then(|vault| vault.fault);
        reported.or_else(|| conditions.find_map(|(name, raised)| VaultFault::of_condition(name, &raised.detail)))
    }
}

impl ClusterHealth<'_> {
    fn key_holders(&self) -> Vec<KeyHolder<'_>> {
        let holders = self.reporting().filter_map(|(member, report)| {
            Some(KeyHolder {
                name: &member.name,
                rest: Some(&member.rest),
                key: report.master_key.as_ref()?,
                conditions: &report.conditions,
            })
        });
        holders.collect()
    }

    pub(super) fn master_key_findings(&self) -> Vec<HealthFinding> {
        let down = self.view.members.iter().filter(|member| !member.up);
        findings_of(
            &self.key_holders(),
            &Vec::from_iter(down.map(|member| member.name.as_str())),
        )
    }

    /// Warns against a stop in the advice on every other problem, while a node could not get its master key back (rule
    /// U7). Many steps imply a restart without naming it, so the warning does not depend on the steps.
    pub(super) fn warn_against_stops(&self, summary: &mut HealthSummary) {
        let is_at_risk = |holder: &KeyHolder<'_>| {
            holder.has_key() && holder.vault_fault().is_some() || holder.key.state == MasterKeyState::FileChanged
        };
        if !self.key_holders().iter().any(is_at_risk) {
            return;
        }
        let about_key = Vec::from_iter(self.master_key_findings().into_iter().map(|one| one.advice));
        let warn = |advice: &mut Advice| {
            if !about_key.contains(advice) && !advice.ways.is_empty() {
                *advice = std::mem::take(advice).caution(STOP_LOSES_KEY);
            }
        };
        summary.findings.iter_mut().for_each(|one| warn(&mut one.advice));
        summary.idle_disks.iter_mut().for_each(|idle| warn(&mut idle.advice));
        if let Some(found) = &mut summary.diagnosis {
            found.others.iter_mut().for_each(|one| warn(&mut one.advice));
            found
                .advice_in_recovery
                .iter_mut()
                .chain([&mut found.advice])
                .for_each(warn);
        }
    }

    /// Makes a refusal of Vault the problem while a node counts down to forgetting the key, because every other
    /// failure can wait those minutes. `holdfast recover` keeps its proposal.
    pub(super) fn with_countdown_first(&self, mut found: HealthDiagnosis) -> HealthDiagnosis {
        let is_refusal =
            |one: &HealthFinding| matches!(one.kind, FindingKind::VaultKeyRejected | FindingKind::VaultRefused);
        let at = found.others.iter().position(is_refusal).filter(|at| {
            found.kind != FindingKind::VaultKeyRejected
                && found.others[*at].advice != found.advice
                && seconds_left(&self.key_holders()).is_some()
        });
        let Some(at) = at else { return found };
        let displaced = HealthFinding {
            kind: found.kind,
            text: found.problem,
            advice: found.advice.clone(),
        };
        let mut causes = vec![found.others.remove(at), displaced];
        causes.extend(found.others);
        let urgent = HealthDiagnosis::of_causes(causes).expect("there are two causes");
        HealthDiagnosis {
            risk: format!("{} {}", urgent.risk, found.risk),
            advice_in_recovery: found
                .advice_in_recovery
                .or_else(|| found.plan.as_ref().map(|_| found.advice)),
            plan: found.plan,
            is_ready: found.is_ready,
            ..urgent
        }
    }
}

pub(super) fn findings_of(servers: &[KeyHolder<'_>], down: &[&str]) -> Vec<HealthFinding> {
    let place = servers.iter().find_map(|one| one.key.place);
    let holder = servers.iter().find(|one| one.has_key());
    let custody = KeyCustody {
        is_in_vault: place == Some(MasterKeyPlace::Vault),
        // A gateway does not know whether the nodes have the key, so it must not advise giving up.
        is_held: holder.is_some() || servers.iter().any(|one| one.rest.is_none()),
        holder_rest: (holder.and_then(|one| one.rest))
            .filter(|rest| !rest.is_empty() && !servers.iter().all(KeyHolder::has_key)),
        down,
    };
    let mut findings = Vec::new();
    let is_unexplained = |one: &KeyHolder<'_>| !one.has_key() && (!custody.is_in_vault || one.vault_fault().is_none());
    if let Some(names) = names_of(servers, is_unexplained) {
        findings.push(HealthFinding {
            kind: FindingKind::MasterKeyMissing,
            text: format!("The master key is wrong or missing on {names}. {REQUESTS_FAIL}"),
            advice: if custody.is_in_vault {
                KeyCustody::on_missing_answer(servers.iter().all(|one| one.key.vault.is_some()))
            } else {
                custody.on_missing_file()
            },
        });
    }
    if let Some(names) = names_of(servers, |one| one.key.state == MasterKeyState::FileChanged) {
        findings.push(HealthFinding {
            kind: FindingKind::MasterKeyFileChanged,
            text: format!(
                "The master key file is unreadable or has lost the key on {names}. After a restart, encrypted objects \
                 cannot be read there."
            ),
            advice: custody.on_missing_file(),
        });
    }
    for fault in VaultFault::ALL {
        findings.extend(vault_findings(servers, fault, &custody));
    }
    let elsewhere = match place {
        Some(MasterKeyPlace::Disks) => Some("lies on the cluster's own disks"),
        Some(MasterKeyPlace::File) => Some("comes from a file"),
        Some(MasterKeyPlace::Vault) | None => None,
    };
    if let Some((elsewhere, names)) = elsewhere.zip(names_of(servers, |one| one.key.vault.is_some())) {
        findings.push(HealthFinding {
            kind: FindingKind::KeyOutsideVault,
            text: format!("Vault is set on {names}, but does not wrap the master key, which {elsewhere}."),
            advice: KeyCustody::on_unused_vault(),
        });
    }
    findings
}

/// The findings on the servers whose last check has met `fault`. All have the advice for that fault.
fn vault_findings(servers: &[KeyHolder<'_>], fault: VaultFault, custody: &KeyCustody<'_>) -> Vec<HealthFinding> {
    let is_affected = |one: &KeyHolder<'_>| one.vault_fault() == Some(fault);
    let Some(names) = names_of(servers, is_affected) else {
        return Vec::new();
    };
    let affected = || servers.iter().filter(|one| is_affected(one));
    let is_at_risk = custody.is_in_vault && affected().any(KeyHolder::has_key);
    let is_held_elsewhere = custody.is_in_vault && custody.is_held && !is_at_risk;
    // If Vault serves no holder either, nothing suggests wrong settings, and a rescue must begin at a holder.
    let prior = fault_of_holders(servers).filter(|_| is_held_elsewhere && fault.concerns_key());
    let is_local = is_held_elsewhere && prior.is_none();
    let finding = |kind, text| HealthFinding {
        kind,
        text,
        advice: custody.on_vault_fault(prior.unwrap_or(fault), is_local),
    };
    let mut findings = Vec::new();
    let lacks_key = |one: &KeyHolder<'_>| custody.is_in_vault && is_affected(one) && !one.has_key();
    if let Some(names) = names_of(servers, |one| lacks_key(one) && one.has_forgotten()) {
        let text = format!("The master key was forgotten on {names}, because Vault kept refusing it. {REQUESTS_FAIL}");
        findings.push(finding(FindingKind::MasterKeyForgotten, text));
    }
    if let Some(names) = names_of(servers, |one| lacks_key(one) && !one.has_forgotten()) {
        let text = format!("Vault has not unwrapped the master key for {names}. {REQUESTS_FAIL}");
        findings.push(finding(FindingKind::MasterKeyMissing, text));
    }
    let (kind, words) = match fault {
        VaultFault::Sealed => (FindingKind::VaultSealed, "Vault is sealed for"),
        VaultFault::NoToken | VaultFault::Unreachable => {
            (FindingKind::VaultUnreachable, "Vault cannot be reached from")
        }
        VaultFault::TokenRejected => (FindingKind::VaultRefused, "Vault rejects the token of"),
        VaultFault::OtherRefusal => (FindingKind::VaultRefused, "Vault refuses the requests of"),
        // Once the servers lack the key, that is the alarm.
        VaultFault::KeyRejected | VaultFault::KeyAbsent | VaultFault::KeyRetired => (
            if is_at_risk {
                FindingKind::VaultKeyRejected
            } else {
                FindingKind::VaultRefused
            },
            "Vault rejects the master key, not the token, of",
        ),
    };
    let raised = affected().filter_map(|one| one.conditions.get(fault.condition()));
    let cause = raised.map(|one| one.detail.as_str()).find(|detail| !detail.is_empty());
    let cause = cause.map(|cause| format!(": {}", cause.trim_end_matches('.')));
    let mut text = format!("{words} {names}{}.", cause.unwrap_or_default());
    text.extend(seconds_left(affected()).map(|left_s| {
        let left = duration_text(left_s.saturating_mul(1_000));
        format!(" About {left} left until the key is forgotten there.")
    }));
    findings.push(finding(kind, text));
    findings
}

/// The fault of a server that has the key, unless Vault serves one of them.
fn fault_of_holders(servers: &[KeyHolder<'_>]) -> Option<VaultFault> {
    let holders = servers.iter().filter(|one| one.has_key());
    let faults: Option<Vec<VaultFault>> = holders.map(KeyHolder::vault_fault).collect();
    faults?.first().copied()
}

/// The time until the first of these servers forgets the master key.
fn seconds_left<'a>(servers: impl IntoIterator<Item = &'a KeyHolder<'a>>) -> Option<u64> {
    let vaults = servers.into_iter().filter_map(|one| one.key.vault.as_ref());
    vaults.filter_map(|vault| vault.forgets_in_s).min()
}

fn names_of(servers: &[KeyHolder<'_>], is_meant: impl Fn(&KeyHolder<'_>) -> bool) -> Option<String> {
    let names = Vec::from_iter(servers.iter().filter(|one| is_meant(one)).map(|one| one.name));
    (!names.is_empty()).then(|| join_names(&names))
}

#[cfg(test)]
mod tests {
    use holdfast_client::types::advice::StepKind;

    use super::*;

    /// The first step for a node that has restarted beside a new Vault, while another node still has the key.
    fn first_step_beside(fault_of_holder: Option<VaultFault>) -> StepKind {
        let report = |state: &str, fault| {
            let sent = serde_json::json!({ "state": state, "is_new": false, "vault": { "fault": fault } });
            let mut report: MasterKeyReport = serde_json::from_value(sent).expect("a report");
            report.place = Some(MasterKeyPlace::Vault);
            report
        };
        let keys = [
            report("missing", Some(VaultFault::KeyRejected)),
            report("usable", fault_of_holder),
        ];
        let conditions = BTreeMap::new();
        let servers = keys.each_ref().map(|key| KeyHolder {
            name: "node",
            rest: Some("http://node"),
            key,
            conditions: &conditions,
        });
        let findings = findings_of(&servers, &[]);
        let missing = findings.iter().find(|one| one.kind == FindingKind::MasterKeyMissing);
        missing.expect("a node lacks the key").advice.ways[0].steps[0]
            .kind
            .clone()
    }

    /// The advice was to correct settings that were right, and then to replace the key at a node without a token.
    #[test]
    fn settings_are_blamed_only_while_vault_serves_another_node() {
        assert_eq!(first_step_beside(None), StepKind::CorrectSettings);
        assert_eq!(first_step_beside(Some(VaultFault::NoToken)), StepKind::SupplyToken);
    }
}
