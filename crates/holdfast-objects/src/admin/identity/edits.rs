//! Edits the registry row of a user or a group, and checks its limits.
//!
//! **Invariant**: applying a change twice gives the same row as applying it once, because a round may be retried.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_s3::limits::{ATTACHED_POLICIES_MAX, INLINE_BYTES_MAX, USER_GROUPS_MAX};
use holdfast_s3::model::names::check_policy_name;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};

use super::error::{AdminError, AdminResult};
use crate::access::identity::{Grants, Labels, StoredGroup, StoredUser};
use crate::access::policy_review::require_enforceable;

// The limits on tags, paths and descriptions are those of AWS's IAM API.
const TAGS_MAX: usize = 50;
const TAG_KEY_CHARS_MAX: usize = 128;
const TAG_VALUE_CHARS_MAX: usize = 256;
const PATH_CHARS_MAX: usize = 512;
const DESCRIPTION_CHARS_MAX: usize = 1_000;

/// A change of a set of names. It replaces the set first, then adds, and then removes.
#[derive(Clone, Default, Debug)]
pub struct NameChange {
    pub replace: Option<Vec<String>>,
    pub add: Vec<String>,
    pub remove: Vec<String>,
}

/// A change of a user or a group, which takes effect as a whole. Only users have `groups` and a `boundary`.
#[derive(Clone, Default, Debug)]
pub struct IdentityChange {
    pub is_enabled: Option<bool>,
    pub policies: NameChange,
    pub groups: NameChange,
    /// The inline policies to set, by name, in AWS's dialect. `None` removes the policy of that name, if it exists.
    pub inline: BTreeMap<String, Option<String>>,
    pub boundary: Option<Option<String>>,
    pub labels: Option<Labels>,
}

/// The policies and groups that a change of a user or group attaches, each with its incarnation.
#[derive(Default)]
pub(super) struct Targets {
    pub(super) policies: BTreeMap<String, u64>,
    pub(super) groups: BTreeMap<String, u64>,
}

impl NameChange {
    /// The names that the set is sure to contain after this change, whatever it contained before.
    pub(super) fn wanted(&self) -> BTreeSet<&str> {
        let mut wanted: BTreeSet<&str> = self
            .replace
            .iter()
            .flatten()
            .chain(&self.add)
            .map(String::as_str)
            .collect();
        for name in &self.remove {
            wanted.remove(name.as_str());
        }
        wanted
    }

    fn apply(&self, references: &mut BTreeMap<String, u64>, targets: &BTreeMap<String, u64>) {
        if self.replace.is_some() {
            references.clear();
        }
        references.extend(targets.clone());
        for name in &self.remove {
            references.remove(name);
        }
    }
}

impl IdentityChange {
    /// Validates the change as far as that needs no stored row, so that an oversized change costs no reads.
    pub(super) fn check(&self) -> AdminResult<()> {
        check_counts(self.policies.wanted().len(), self.groups.wanted().len())?;
        check_inline_size(self.inline.values().flatten())?;
        for (name, text) in &self.inline {
            if let Some(text) = text {
                check_policy_name(name).map_err(AdminError::invalid)?;
                AccessPolicy::parse(text, PolicyHolder::AccessKey).map_err(AdminError::malformed)?;
            }
        }
        if let Some(Some(text)) = &self.boundary {
            AccessPolicy::parse(text, PolicyHolder::AccessKey).map_err(AdminError::malformed)?;
        }
        self.labels.as_ref().map_or(Ok(()), check_labels)
    }

    /// Whether the change specifies the policies of its user or group, directly or through groups.
    pub(super) fn names_policies(&self) -> bool {
        self.policies.replace.is_some()
            || !self.policies.add.is_empty()
            || !self.groups.wanted().is_empty()
            || self.inline.values().any(Option::is_some)
    }

    pub(super) fn edit_user(&self, old: &StoredUser, targets: &Targets, now_ms: u64) -> AdminResult<StoredUser> {
        let mut user = old.clone();
        self.edit_grants(&mut user.grants, targets)?;
        self.groups.apply(&mut user.groups, &targets.groups);
        check_counts(0, user.groups.len())?;
        user.is_enabled = self.is_enabled.unwrap_or(user.is_enabled);
        user.boundary = self.boundary.clone().unwrap_or(user.boundary);
        require_enforceable(user.boundary.as_deref(), old.boundary.as_deref()).map_err(AdminError::malformed)?;
        user.labels = self.labels.clone().unwrap_or(user.labels);
        if user != *old {
            user.updated_ms = now_ms;
        }
        Ok(user)
    }

    pub(super) fn edit_group(&self, old: &StoredGroup, targets: &Targets, now_ms: u64) -> AdminResult<StoredGroup> {
        if !self.groups.wanted().is_empty() || matches!(self.boundary, Some(Some(_))) {
            let why = "only a user can be in a group or have a boundary";
            return Err(AdminError::Invalid(why.to_owned()));
        }
        let mut group = old.clone();
        self.edit_grants(&mut group.grants, targets)?;
        group.is_enabled = self.is_enabled.unwrap_or(group.is_enabled);
        group.labels = self.labels.clone().unwrap_or(group.labels);
        if group != *old {
            group.updated_ms = now_ms;
        }
        Ok(group)
    }

    fn edit_grants(&self, grants: &mut Grants, targets: &Targets) -> AdminResult<()> {
        self.policies.apply(&mut grants.policies, &targets.policies);
        for (name, text) in &self.inline {
            let stored = grants.inline.get(name).map(String::as_str);
            require_enforceable(text.as_deref(), stored).map_err(AdminError::malformed)?;
            match text {
                Some(text) => grants.inline.insert(name.clone(), text.clone()),
                None => grants.inline.remove(name),
            };
        }
        check_counts(grants.policies.len(), 0)?;
        check_inline_size(grants.inline.values())
    }
}

fn check_counts(policies: usize, groups: usize) -> AdminResult<()> {
    let why = if policies > ATTACHED_POLICIES_MAX {
        format!("a user or group may have at most {ATTACHED_POLICIES_MAX} named policies")
    } else if groups > USER_GROUPS_MAX {
        format!("a user may be in at most {USER_GROUPS_MAX} groups")
    } else {
        return Ok(());
    };
    Err(AdminError::LimitExceeded(why))
}

fn check_inline_size<'a>(texts: impl Iterator<Item = &'a String>) -> AdminResult<()> {
    if texts.map(String::len).sum::<usize>() > INLINE_BYTES_MAX {
        return Err(AdminError::LimitExceeded(format!(
            "the inline policies of a user or group may have {INLINE_BYTES_MAX} bytes together, so make one a named policy"
        )));
    }
    Ok(())
}

pub(super) fn check_labels(labels: &Labels) -> AdminResult<()> {
    if labels.tags.len() > TAGS_MAX {
        let why = format!("a user, group or policy may have at most {TAGS_MAX} tags");
        return Err(AdminError::LimitExceeded(why));
    }
    for (key, value) in &labels.tags {
        check_text("the key of a tag", key, TAG_KEY_CHARS_MAX)?;
        check_text("the value of a tag", value, TAG_VALUE_CHARS_MAX)?;
    }
    check_text("a path", &labels.path, PATH_CHARS_MAX)?;
    check_description(&labels.description)
}

/// Validates a description. Tabs and line breaks are allowed, because descriptions from Terraform's files have them.
pub(super) fn check_description(text: &str) -> AdminResult<()> {
    check_text(
        "a description",
        &text.replace(['\t', '\n', '\r'], " "),
        DESCRIPTION_CHARS_MAX,
    )
}

pub(super) fn check_text(what: &str, text: &str, chars_max: usize) -> AdminResult<()> {
    if text.chars().count() > chars_max || text.contains(char::is_control) {
        return Err(AdminError::Invalid(format!(
            "{what} must have at most {chars_max} characters and no control characters"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(list: &str) -> Vec<String> {
        list.split_whitespace().map(str::to_owned).collect()
    }

    fn edited(user: &StoredUser, change: &IdentityChange, now_ms: u64) -> AdminResult<StoredUser> {
        let stamps = |names: &NameChange| names.wanted().into_iter().map(|name| (name.to_owned(), 7)).collect();
        let targets = Targets {
            policies: stamps(&change.policies),
            groups: stamps(&change.groups),
        };
        change.edit_user(user, &targets, now_ms)
    }

    #[test]
    fn names_are_replaced_added_and_removed_and_a_repeat_changes_nothing() {
        for (replace, add, remove, wanted) in [
            (None, "a", "", "a full-access"),
            (None, "", "full-access unknown", ""),
            (Some("a b"), "c", "b", "a c"),
            (Some(""), "", "", ""),
        ] {
            let policies = NameChange {
                replace: replace.map(names),
                add: names(add),
                remove: names(remove),
            };
            let change = IdentityChange {
                policies,
                ..IdentityChange::default()
            };
            let once = edited(&StoredUser::implied_tenant(), &change, 1).unwrap();
            assert_eq!(Vec::from_iter(once.grants.policies.keys().cloned()), names(wanted));
            assert_eq!(once.updated_ms, 1);
            assert_eq!(edited(&once, &change, 2).unwrap(), once);
        }
    }

    #[test]
    fn limits_count_what_the_row_has_already() {
        let mut full = StoredUser::implied_tenant();
        full.grants.policies = (0..ATTACHED_POLICIES_MAX).map(|index| (index.to_string(), 0)).collect();
        full.groups = (0..USER_GROUPS_MAX).map(|index| (index.to_string(), 0)).collect();
        full.grants.inline.insert("0".to_owned(), " ".repeat(INLINE_BYTES_MAX));
        for (name, fits) in [("0", true), ("new", false)] {
            let mut changes = [
                IdentityChange::default(),
                IdentityChange::default(),
                IdentityChange::default(),
            ];
            changes[0].policies.add = names(name);
            changes[1].groups.add = names(name);
            changes[2].inline.insert(name.to_owned(), Some("{}".to_owned()));
            for change in &changes {
                assert_eq!(edited(&full, change, 1).is_ok(), fits, "{change:?}");
            }
        }
    }
}
