//! Finds the changes of a user, group or named policy that the cluster would refuse.

use holdfast_s3::limits::{ATTACHED_POLICIES_MAX, INLINE_BYTES_MAX, USER_GROUPS_MAX};
use holdfast_s3::model::names::check_policy_name;
use holdfast_s3::policy::built_in::{FULL_ACCESS, READ_ACCESS};
use holdfast_s3::policy::dialect::{Dialect, translate};

use super::{EntryCheck, POLICY_ADVICE};
use crate::commands::access::release::UPGRADE_ADVICE;
use crate::commands::apply::grammar::FieldRule;
use crate::commands::apply::identities::dialect_of;
use crate::commands::apply::tables::{PolicyFields, Section, UserFields};
use crate::commands::apply::values::refused;

impl EntryCheck<'_> {
    pub(super) fn fields_of_a_later_release(&mut self) {
        if let Some(field) = (self.entry.changed_fields()).find(|field| field.is(FieldRule::Identities)) {
            let why = "the server runs a release that does not know this field";
            self.refuse(field.name, why, UPGRADE_ADVICE);
        }
    }

    pub(super) fn named_policy(&mut self, new: &PolicyFields) {
        if [FULL_ACCESS, READ_ACCESS].contains(&self.entry.name.as_str()) {
            self.refuse("", "this built-in policy cannot be changed", "choose another name");
        } else if !new.policy.is_null()
            && let Err(error) = translate(&new.policy.to_string(), dialect_of(new))
        {
            let advice = match dialect_of(new) {
                Dialect::Aws => format!("{POLICY_ADVICE}. A policy written for MinIO needs dialect = \"minio\""),
                Dialect::Minio => POLICY_ADVICE.to_owned(),
            };
            self.refuse("policy", refused(error).0, advice);
        }
    }

    /// Checks a user's entry. A new user needs a declared kind, or a key that belongs to the user and so implies it.
    pub(super) fn user(&mut self, new: &UserFields) {
        let entry = self.entry;
        if new.kind.is_some() {
            self.grants();
        } else if entry.old.grants() != entry.new.grants() {
            let advice = "add kind = \"shared\", or kind = \"tenant\" for a user with buckets of its own";
            self.refuse("kind", "a new user needs its kind", advice);
        } else {
            self.reference("", Section::Users, &entry.name);
        }
    }

    /// Checks the policies and groups of a user, a group or a role.
    pub(super) fn grants(&mut self) {
        let (entry, old, new) = (self.entry, self.entry.old.grants(), self.entry.new.grants());
        for ((section, names), count_max) in new.lists().into_iter().zip([ATTACHED_POLICIES_MAX, USER_GROUPS_MAX]) {
            if names.len() > count_max {
                let why = format!("it may have {count_max} names at most");
                self.refuse(section.name(), why, "combine some of them");
            }
            for added in (entry.references.iter()).filter(|one| one.is_added && one.section == section) {
                self.reference(section.name(), section, &added.name);
            }
        }
        let (field, mut bytes) = ("inline_policies", 0);
        for (name, policy) in &new.inline_policies {
            let text = policy.to_string();
            bytes += text.len();
            if Some(policy) != old.inline_policies.get(name)
                && let Err(error) = check_policy_name(name).and_then(|()| translate(&text, Dialect::Aws))
            {
                self.refuse(field, format!("{name:.128}: {}", refused(error).0), POLICY_ADVICE);
            }
        }
        if old.inline_policies != new.inline_policies && bytes > INLINE_BYTES_MAX {
            let why = format!("together they have {bytes} bytes, and may have {INLINE_BYTES_MAX}");
            self.refuse(field, why, "declare some of them under [policies], and attach those");
        }
    }
}
