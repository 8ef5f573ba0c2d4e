//! Reads what the requests about users, groups and named policies have in common, and describes their changes for the
//! audit log.

use std::collections::BTreeMap;

use holdfast_client::types::identity::{DISABLED, ENABLED};
use holdfast_objects::access::Caller;
use holdfast_objects::access::identity::Grants;
use holdfast_objects::admin::identity::NameChange;

use crate::problem::{ApiResult, Problem};

/// Parses the field `state`: `true` for enabled, `false` for disabled, and `None` if it is absent.
pub(super) fn enables(state: Option<&str>) -> ApiResult<Option<bool>> {
    match state {
        None => Ok(None),
        Some(ENABLED) => Ok(Some(true)),
        Some(DISABLED) => Ok(Some(false)),
        Some(_) => Err(Problem::bad_request("`state` is unknown", "write enabled or disabled")),
    }
}

pub(super) const fn state_name(is_enabled: bool) -> &'static str {
    if is_enabled { ENABLED } else { DISABLED }
}

/// Builds the change that gives a new user or group its policies or groups.
pub(super) fn adding(add: Vec<String>) -> NameChange {
    NameChange {
        add,
        ..NameChange::default()
    }
}

/// Builds the change that gives a new user or group its inline policies.
pub(super) fn adding_inline(texts: BTreeMap<String, String>) -> BTreeMap<String, Option<String>> {
    texts.into_iter().map(|(name, text)| (name, Some(text))).collect()
}

/// The parts of an audit record's detail. They name policies, and never quote them.
#[derive(Default)]
pub(super) struct ChangeNotes(Vec<String>);

impl ChangeNotes {
    pub(super) fn add(&mut self, note: &str) {
        self.0.push(note.to_owned());
    }

    pub(super) fn state(&mut self, was_enabled: bool, is_enabled: bool) {
        if was_enabled != is_enabled {
            self.add(state_name(is_enabled));
        }
    }

    pub(super) fn grants(&mut self, before: &Grants, after: &Grants) {
        self.references(["attached", "detached"], &before.policies, &after.policies);
        let written = (after.inline.iter()).filter(|(name, text)| before.inline.get(*name) != Some(*text));
        self.names("set inline", written.map(|(name, _)| name.as_str()).collect());
        let removed = before.inline.keys().filter(|name| !after.inline.contains_key(*name));
        self.names("removed inline", removed.map(String::as_str).collect());
    }

    /// Notes the added and the removed references to policies or groups, with one of the `verbs` for each.
    pub(super) fn references(
        &mut self,
        verbs: [&str; 2],
        before: &BTreeMap<String, u64>,
        after: &BTreeMap<String, u64>,
    ) {
        for (verb, these, others) in [(verbs[0], after, before), (verbs[1], before, after)] {
            let only = these.iter().filter(|(name, stamp)| others.get(*name) != Some(*stamp));
            self.names(verb, only.map(|(name, _)| name.as_str()).collect());
        }
    }

    fn names(&mut self, verb: &str, names: Vec<&str>) {
        if !names.is_empty() {
            self.0.push(format!("{verb} {}", names.join(", ")));
        }
    }

    pub(super) fn record(self, caller: &Caller) {
        let detail = if self.0.is_empty() {
            "nothing changed".to_owned()
        } else {
            self.0.join("; ")
        };
        caller.source.audit(|record| record.detail = format!("{detail:.2048}"));
    }
}
