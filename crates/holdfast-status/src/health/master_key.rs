//! Findings about servers that lack the master key, or whose file has lost it.

use holdfast_objects::encryption::key_report::MasterKeyState;

use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::wording::join_names;

impl ClusterHealth<'_> {
    pub(super) fn master_key_findings(&self) -> Vec<HealthFinding> {
        let in_state = |state| {
            let members = self.reporting();
            let members =
                members.filter(|(_, report)| report.master_key.as_ref().is_some_and(|key| key.state == state));
            let names: Vec<_> = members.map(|(member, _)| member.name.as_str()).collect();
            master_key_finding(state, &names)
        };
        let states = [MasterKeyState::Missing, MasterKeyState::FileChanged];
        states.into_iter().filter_map(in_state).collect()
    }
}

/// Returns the finding for the named servers, whose master keys are all in this state.
pub(super) fn master_key_finding(state: MasterKeyState, names: &[&str]) -> Option<HealthFinding> {
    let names = Some(join_names(names)).filter(|names| !names.is_empty())?;
    match state {
        MasterKeyState::Usable => None,
        MasterKeyState::FileChanged => Some(FindingKind::MasterKeyFileChanged.says(format!(
            "The master key file is unreadable or has lost the key on {names}. After a restart, encrypted objects \
             cannot be read there."
        ))),
        MasterKeyState::Missing => Some(FindingKind::MasterKeyMissing.says(format!(
            "The master key is wrong or missing on {names}. Reads and writes of encrypted objects fail there."
        ))),
    }
}
