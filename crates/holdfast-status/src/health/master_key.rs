//! Findings about servers that lack the master key, whose file has lost it, or whose checks with Vault fail.

use std::collections::BTreeMap;

use holdfast_objects::encryption::key_report::MasterKeyState;
use holdfast_objects::server::conditions::RaisedCondition;

use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::wording::join_names;

/// Each finding about Vault's last answer, and the words that precede the names of the servers.
const VAULT_FAULTS: [(FindingKind, &str); 3] = [
    (FindingKind::VaultRefused, "Vault refuses the master key to"),
    (FindingKind::VaultSealed, "Vault is sealed for"),
    (FindingKind::VaultUnreachable, "Vault cannot be reached from"),
];

/// What a member or a gateway reports about its master key.
pub(super) struct KeyHolder<'a> {
    pub(super) name: &'a str,
    pub(super) state: MasterKeyState,
    pub(super) conditions: &'a BTreeMap<String, RaisedCondition>,
}

impl KeyHolder<'_> {
    fn has(&self, kind: FindingKind) -> bool {
        self.conditions.contains_key(kind.name())
    }

    fn vault_fault(&self) -> Option<FindingKind> {
        VAULT_FAULTS
            .into_iter()
            .map(|(kind, _)| kind)
            .find(|kind| self.has(*kind))
    }
}

impl ClusterHealth<'_> {
    pub(super) fn master_key_findings(&self) -> Vec<HealthFinding> {
        let holders = self.reporting().filter_map(|(member, report)| {
            Some(KeyHolder {
                name: &member.name,
                state: report.master_key.as_ref()?.state,
                conditions: &report.conditions,
            })
        });
        findings_of(&Vec::from_iter(holders))
    }
}

pub(super) fn findings_of(servers: &[KeyHolder<'_>]) -> Vec<HealthFinding> {
    let names = |is_meant: &dyn Fn(&KeyHolder<'_>) -> bool| {
        let names = Vec::from_iter(servers.iter().filter(|one| is_meant(one)).map(|one| one.name));
        (!names.is_empty()).then(|| join_names(&names))
    };
    let is_missing =
        |one: &KeyHolder<'_>| one.state == MasterKeyState::Missing && !one.has(FindingKind::MasterKeyForgotten);
    let mut findings = Vec::new();
    if let Some(names) = names(&|one| is_missing(one) && one.vault_fault().is_none()) {
        findings.push(FindingKind::MasterKeyMissing.says(format!(
            "The master key is wrong or missing on {names}. Reads and writes of encrypted objects fail there."
        )));
    }
    if let Some(names) = names(&|one| one.state == MasterKeyState::FileChanged) {
        findings.push(FindingKind::MasterKeyFileChanged.says(format!(
            "The master key file is unreadable or has lost the key on {names}. After a restart, encrypted objects \
             cannot be read there."
        )));
    }
    if let Some(names) = names(&|one| one.has(FindingKind::MasterKeyForgotten)) {
        findings.push(FindingKind::MasterKeyForgotten.says(format!(
            "The master key was forgotten on {names}, because Vault kept refusing it. Reads and writes of encrypted \
             objects fail there."
        )));
    }
    for (kind, words) in VAULT_FAULTS {
        if let Some(names) = names(&|one| is_missing(one) && one.has(kind)) {
            let text = format!(
                "Vault has not unwrapped the master key for {names}. Reads and writes of encrypted objects fail there."
            );
            // The advice is that for Vault, because a key file would not help.
            findings.push(HealthFinding {
                kind: FindingKind::MasterKeyMissing,
                ..kind.says(text)
            });
        }
        if let Some(names) = names(&|one| one.has(kind)) {
            let raised = servers.iter().filter_map(|one| one.conditions.get(kind.name()));
            let cause = raised.map(|one| one.detail.as_str()).find(|detail| !detail.is_empty());
            let cause = cause.map(|cause| format!(": {}", cause.trim_end_matches('.')));
            findings.push(kind.says(format!("{words} {names}{}.", cause.unwrap_or_default())));
        }
    }
    findings
}
