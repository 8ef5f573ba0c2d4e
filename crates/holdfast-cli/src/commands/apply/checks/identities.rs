//! Finds the changes of a user, group or named policy that the cluster would refuse.

use holdfast_s3::limits::{ATTACHED_POLICIES_MAX, INLINE_BYTES_MAX, USER_GROUPS_MAX};
use holdfast_s3::model::names::check_policy_name;
use holdfast_s3::policy::built_in::{FULL_ACCESS, READ_ACCESS};
use holdfast_s3::policy::dialect::{Dialect, translate};
use serde_json::Value;

use super::{EntryCheck, POLICY_ADVICE};
use crate::commands::access::release::UPGRADE_ADVICE;
use crate::commands::apply::difference::FieldsByName;
use crate::commands::apply::grammar::{IDENTITY_FIELDS, needs_identities};
use crate::commands::apply::identities::dialect_of;
use crate::commands::apply::state::{Section, strings};
use crate::commands::apply::values::refused;

impl EntryCheck<'_> {
    pub(super) fn fields_of_a_later_release(&mut self) {
        let entry = self.entry;
        if let Some(field) = entry
            .changed_fields()
            .find(|field| needs_identities(entry.section, field.name))
        {
            self.refuse(
                field.name,
                "the server runs a release that does not know this field",
                UPGRADE_ADVICE,
            );
        }
    }

    pub(super) fn named_policy(&mut self) {
        let entry = self.entry;
        if [FULL_ACCESS, READ_ACCESS].contains(&entry.name.as_str()) {
            self.refuse("", "this built-in policy cannot be changed", "choose another name");
        } else if !entry.new["policy"].is_null()
            && let Err(error) = translate(&entry.new["policy"].to_string(), dialect_of(&entry.new))
        {
            let advice = match dialect_of(&entry.new) {
                Dialect::Aws => format!("{POLICY_ADVICE}. A policy written for MinIO needs dialect = \"minio\""),
                Dialect::Minio => POLICY_ADVICE.to_owned(),
            };
            self.refuse("policy", refused(error).0, advice);
        }
    }

    /// A user that the cluster lacks has a kind only if the file creates it. Otherwise a key must imply it.
    pub(super) fn user(&mut self) {
        let entry = self.entry;
        if !entry.new["kind"].is_null() {
            self.grants();
        } else if IDENTITY_FIELDS.iter().any(|field| entry.changes(field)) {
            let advice = "add kind = \"shared\", or kind = \"tenant\" for a user with buckets of its own";
            self.refuse("kind", "a new user needs its kind", advice);
        } else {
            self.reference("", Section::Users, &entry.name);
        }
    }

    /// The policies and groups of a user, a group or a role.
    pub(super) fn grants(&mut self) {
        let entry = self.entry;
        for (list, section, count_max) in [
            ("policies", Section::Policies, ATTACHED_POLICIES_MAX),
            ("groups", Section::Groups, USER_GROUPS_MAX),
        ] {
            if strings(&entry.new[list]).len() > count_max {
                self.refuse(
                    list,
                    format!("it may have {count_max} names at most"),
                    "combine some of them",
                );
            }
            for added in entry.references.iter().filter(|one| one.is_added && one.list == list) {
                self.reference(list, section, &added.name);
            }
        }
        let (field, mut bytes) = ("inline_policies", 0);
        for (name, policy) in entry.new[field].as_object().into_iter().flatten() {
            let text = policy.to_string();
            bytes += text.len();
            if *policy != entry.old[field][name]
                && let Err(error) = check_policy_name(name).and_then(|()| translate(&text, Dialect::Aws))
            {
                self.refuse(field, format!("{name:.128}: {}", refused(error).0), POLICY_ADVICE);
            }
        }
        if entry.changes(field) && bytes > INLINE_BYTES_MAX {
            let why = format!("together they have {bytes} bytes, and may have {INLINE_BYTES_MAX}");
            self.refuse(field, why, "declare some of them under [policies], and attach those");
        }
    }

    /// `users` has the fields that each user will have.
    pub(super) fn bucket_owner(&mut self, users: &FieldsByName<'_>) {
        let entry = self.entry;
        if entry.changes("owner") && is_shared(users, &entry.new["owner"]) {
            let advice = "leave the owner out: shared users work in the buckets without one";
            self.refuse("owner", "a shared user cannot own buckets", advice);
        }
    }
}

/// Whether this is the name of a shared user.
pub(super) fn is_shared(users: &FieldsByName<'_>, name: &Value) -> bool {
    let user = name.as_str().and_then(|name| users.get(name));
    user.is_some_and(|user| user["kind"] == "shared")
}
