//! The users, groups and named policies of a backup, and the fingerprints by which two clusters compare them.
//!
//! **Invariant**: the document has no incarnation numbers, because they mean nothing in another cluster. A reference
//! that dangles is saved as such, so that its holder stays locked out after a restore (rule I3).

use std::collections::BTreeMap;

use holdfast_core::types::bucket::AccessKey;
use holdfast_core::wire::request::ReadFault;
use holdfast_s3::model::names::{check_group_name, check_policy_name, check_user_name};
use holdfast_s3::policy::built_in::{BUILT_IN, FULL_ACCESS, READ_ACCESS, built_in};
use holdfast_s3::policy::dialect::{Dialect, translate_stored};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::definition::SettingValues;
use super::format::invalid_document;
use crate::access::identity::{
    GROUP_PREFIX, Grants, Labels, POLICY_PREFIX, Row, StoredGroup, StoredPolicy, StoredUser, USER_PREFIX, UserKind,
};
use crate::access::keys::belongs_to;
use crate::error::RequestResult;

/// The names of attached policies or groups, each with `false` if the attached one has been deleted since.
pub(super) type References = BTreeMap<String, bool>;
/// Names of users, groups, policies or keys, each with its *stamp*: the number of its incarnation in a cluster.
pub(super) type Stamps = BTreeMap<String, u64>;

/// The policies, groups and users in a backup. `None` stands for one that was deleted.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedIdentities {
    pub(super) policies: BTreeMap<String, Option<SavedPolicy>>,
    pub(super) groups: BTreeMap<String, Option<SavedGroup>>,
    pub(super) users: BTreeMap<String, Option<SavedUser>>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedPolicy {
    pub(super) text: String,
    dialect: String,
    labels: SavedLabels,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedGroup {
    is_enabled: bool,
    pub(super) policies: References,
    pub(super) inline_policies: BTreeMap<String, String>,
    labels: SavedLabels,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedUser {
    pub(super) is_shared: bool,
    is_enabled: bool,
    pub(super) policies: References,
    pub(super) inline_policies: BTreeMap<String, String>,
    pub(super) groups: References,
    pub(super) boundary: Option<String>,
    pub(super) labels: SavedLabels,
}

/// The fields of a saved user, group or policy that do not affect rights.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedLabels {
    path: String,
    description: String,
    tags: BTreeMap<String, String>,
    pub(super) created_ms: u64,
    updated_ms: u64,
}

/// The registry rows of one cluster's policies, groups and users.
pub(super) struct IdentityRows {
    pub(super) policies: BTreeMap<String, Row<StoredPolicy>>,
    pub(super) groups: BTreeMap<String, Row<StoredGroup>>,
    pub(super) users: BTreeMap<String, Row<StoredUser>>,
}

fn rows_under<T: DeserializeOwned>(
    values: &SettingValues,
    prefix: &str,
) -> Result<BTreeMap<String, Row<T>>, ReadFault> {
    let mut rows = BTreeMap::new();
    for (name, value) in values {
        if let (Some(name), Some(text)) = (name.strip_prefix(prefix), value.as_deref()) {
            rows.insert(name.to_owned(), Row::<T>::decode(Some(text))?);
        }
    }
    Ok(rows)
}

impl IdentityRows {
    pub(super) fn of(values: &SettingValues) -> Result<Self, ReadFault> {
        Ok(Self {
            policies: rows_under(values, POLICY_PREFIX)?,
            groups: rows_under(values, GROUP_PREFIX)?,
            users: rows_under(values, USER_PREFIX)?,
        })
    }

    pub(super) fn policy_stamp(&self, name: &str) -> Option<u64> {
        match self.policies.get(name) {
            Some(Row::Live(policy)) => Some(policy.stamp),
            _ => built_in(name).map(|_| 0),
        }
    }

    pub(super) fn group_stamp(&self, name: &str) -> Option<u64> {
        match self.groups.get(name) {
            Some(Row::Live(group)) => Some(group.stamp),
            _ => None,
        }
    }

    /// The incarnation of a user, which is 0 for a user without a registry row. `None` if the user was deleted.
    pub(super) fn user_stamp(&self, name: &str) -> Option<u64> {
        match self.users.get(name) {
            Some(Row::Live(user)) => Some(user.stamp),
            Some(Row::Deleted) => None,
            Some(Row::Unwritten) | None => Some(0),
        }
    }

    /// Whether the user for which the access key was made has been deleted (rule I4).
    pub(super) fn is_orphan(&self, key: &AccessKey) -> bool {
        let row = key.user.as_deref().and_then(|user| self.users.get(user));
        !belongs_to(key, row.unwrap_or(&Row::Unwritten))
    }

    pub(super) fn policy_references(&self, stamps: &Stamps) -> References {
        let reference = |(name, stamp): (&String, &u64)| (name.clone(), self.policy_stamp(name) == Some(*stamp));
        stamps.iter().map(reference).collect()
    }

    pub(super) fn saved(&self) -> SavedIdentities {
        let mut saved = SavedIdentities::default();
        for (name, row) in &self.policies {
            let policy = row.clone().live().map(SavedPolicy::of);
            saved.policies.insert(name.clone(), policy);
        }
        for (name, row) in &self.groups {
            let group = row.clone().live().map(|group| SavedGroup::of(group, self));
            saved.groups.insert(name.clone(), group);
        }
        for (name, row) in &self.users {
            let user = row.clone().live().map(|user| SavedUser::of(user, self));
            saved.users.insert(name.clone(), user);
        }
        saved
    }
}

impl SavedIdentities {
    pub(super) fn is_empty(&self) -> bool {
        self.policies.is_empty() && self.groups.is_empty() && self.users.is_empty()
    }

    /// Finds an invalid name of a policy, group or user, which no cluster can have stored.
    pub(super) fn wrong_name(&self) -> Option<&String> {
        let is_wrong_policy = |name: &str, is_deleted: bool| {
            check_policy_name(name).is_err()
                || [FULL_ACCESS, READ_ACCESS].contains(&name)
                || (is_deleted && built_in(name).is_some())
        };
        let mut policies = self.policies.iter();
        let policy = policies.find(|(name, policy)| is_wrong_policy(name, policy.is_none()));
        let of_groups = self.groups.values().flatten().flat_map(|group| group.policies.keys());
        let of_users = self.users.values().flatten().flat_map(|user| user.policies.keys());
        let joined = self.users.values().flatten().flat_map(|user| user.groups.keys());
        (policy.map(|(name, _)| name))
            .or_else(|| of_groups.chain(of_users).find(|name| check_policy_name(name).is_err()))
            .or_else(|| (self.groups.keys().chain(joined)).find(|name| check_group_name(name).is_err()))
            .or_else(|| self.users.keys().find(|name| check_user_name(name).is_err()))
    }

    /// Refuses a policy that this release cannot parse, because every request of its holders would fail.
    pub(super) fn check_policies(&self) -> RequestResult<()> {
        for policy in self.policies.values().flatten() {
            translate_stored(&policy.text, policy.dialect()?).map_err(|error| invalid_document(error.message))?;
        }
        let of_groups = (self.groups.values().flatten()).flat_map(|group| group.inline_policies.values());
        let users = self.users.values().flatten();
        for text in of_groups.chain(users.flat_map(|user| user.inline_policies.values().chain(&user.boundary))) {
            translate_stored(text, Dialect::Aws).map_err(|error| invalid_document(error.message))?;
        }
        Ok(())
    }
}

impl SavedLabels {
    fn of(labels: Labels, created_ms: u64, updated_ms: u64) -> Self {
        let Labels {
            path,
            description,
            tags,
        } = labels;
        Self {
            path,
            description,
            tags,
            created_ms,
            updated_ms,
        }
    }

    fn restored(&self) -> Labels {
        Labels {
            path: self.path.clone(),
            description: self.description.clone(),
            tags: self.tags.clone(),
        }
    }
}

impl SavedPolicy {
    fn of(policy: StoredPolicy) -> Self {
        let StoredPolicy {
            stamp: _,
            text,
            dialect,
            labels,
            created_ms,
            updated_ms,
            deletion: _,
        } = policy;
        Self {
            text,
            dialect: dialect.name().to_owned(),
            labels: SavedLabels::of(labels, created_ms, updated_ms),
        }
    }

    fn dialect(&self) -> RequestResult<Dialect> {
        Dialect::from_name(&self.dialect).ok_or_else(|| invalid_document("a policy has an unknown dialect"))
    }

    pub(super) fn restored(&self) -> RequestResult<StoredPolicy> {
        Ok(StoredPolicy {
            stamp: 0,
            text: self.text.clone(),
            dialect: self.dialect()?,
            labels: self.labels.restored(),
            created_ms: self.labels.created_ms,
            updated_ms: self.labels.updated_ms,
            deletion: None,
        })
    }
}

impl SavedGroup {
    fn of(group: StoredGroup, rows: &IdentityRows) -> Self {
        let StoredGroup {
            stamp: _,
            is_enabled,
            grants: Grants { policies, inline },
            labels,
            created_ms,
            updated_ms,
            deletion: _,
        } = group;
        Self {
            is_enabled,
            policies: rows.policy_references(&policies),
            inline_policies: inline,
            labels: SavedLabels::of(labels, created_ms, updated_ms),
        }
    }

    pub(super) fn restored(&self, policies: Stamps) -> StoredGroup {
        let inline = self.inline_policies.clone();
        StoredGroup {
            stamp: 0,
            is_enabled: self.is_enabled,
            grants: Grants { policies, inline },
            labels: self.labels.restored(),
            created_ms: self.labels.created_ms,
            updated_ms: self.labels.updated_ms,
            deletion: None,
        }
    }
}

impl SavedUser {
    fn of(user: StoredUser, rows: &IdentityRows) -> Self {
        let StoredUser {
            stamp: _,
            kind,
            is_enabled,
            grants: Grants { policies, inline },
            groups,
            boundary,
            labels,
            created_ms,
            updated_ms,
        } = user;
        let reference = |(name, stamp): (&String, &u64)| (name.clone(), rows.group_stamp(name) == Some(*stamp));
        Self {
            is_shared: match kind {
                UserKind::Shared => true,
                UserKind::Tenant => false,
            },
            is_enabled,
            policies: rows.policy_references(&policies),
            inline_policies: inline,
            groups: groups.iter().map(reference).collect(),
            boundary,
            labels: SavedLabels::of(labels, created_ms, updated_ms),
        }
    }

    pub(super) fn restored(&self, policies: Stamps, groups: Stamps) -> StoredUser {
        let inline = self.inline_policies.clone();
        StoredUser {
            stamp: 0,
            kind: if self.is_shared {
                UserKind::Shared
            } else {
                UserKind::Tenant
            },
            is_enabled: self.is_enabled,
            grants: Grants { policies, inline },
            groups,
            boundary: self.boundary.clone(),
            labels: self.labels.restored(),
            created_ms: self.labels.created_ms,
            updated_ms: self.labels.updated_ms,
        }
    }

    /// Whether the user has exactly the default rights: an enabled tenant with only the policy `full-access`.
    fn is_unrestricted_tenant(&self) -> bool {
        !self.is_shared
            && self.is_enabled
            && self.policies == References::from([(FULL_ACCESS.to_owned(), true)])
            && self.inline_policies.is_empty()
            && self.groups.is_empty()
            && self.boundary.is_none()
    }
}

/// A hash of the rights of each policy, group and user. Equal fingerprints mean equal rights, in whichever cluster.
#[derive(Default)]
pub(super) struct Fingerprints {
    /// The fingerprints of the policies, including the built-in ones.
    pub(super) policies: BTreeMap<String, String>,
    pub(super) groups: BTreeMap<String, String>,
    /// The fingerprints of the users, except the tenants whose row restricts nothing.
    pub(super) users: BTreeMap<String, String>,
}

impl Fingerprints {
    pub(super) fn of(saved: &SavedIdentities) -> Self {
        let hash = |facts: Value| blake3::hash(facts.to_string().as_bytes()).to_string();
        let resolved = |references: &References, known: &BTreeMap<String, String>| -> Value {
            let mut targets = Vec::new();
            for (name, is_intact) in references {
                targets.push(json!([name, known.get(name).filter(|_| *is_intact)]));
            }
            Value::Array(targets)
        };
        let mut all = Self::default();
        for policy in BUILT_IN {
            let facts = json!([policy.dialect.name(), policy.text]);
            all.policies.insert(policy.name.to_owned(), hash(facts));
        }
        for (name, policy) in &saved.policies {
            let Some(policy) = policy else { continue };
            let facts = json!([policy.dialect, policy.text]);
            all.policies.insert(name.clone(), hash(facts));
        }
        for (name, group) in &saved.groups {
            let Some(group) = group else { continue };
            let policies = resolved(&group.policies, &all.policies);
            let facts = json!([group.is_enabled, policies, group.inline_policies]);
            all.groups.insert(name.clone(), hash(facts));
        }
        for (name, user) in &saved.users {
            let Some(user) = user.as_ref().filter(|user| !user.is_unrestricted_tenant()) else {
                continue;
            };
            let (policies, groups) = (
                resolved(&user.policies, &all.policies),
                resolved(&user.groups, &all.groups),
            );
            let facts = json!([
                user.is_shared,
                user.is_enabled,
                policies,
                user.inline_policies,
                groups,
                user.boundary
            ]);
            all.users.insert(name.clone(), hash(facts));
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fingerprint_of_ada(edit: fn(&mut Value)) -> Option<String> {
        let labels = json!({"path": "", "description": "", "tags": {}, "created_ms": 1, "updated_ms": 1});
        let mut saved = json!({
            "policies": {"p": {"text": "{}", "dialect": "aws", "labels": labels}},
            "groups": {"g": {"is_enabled": true, "policies": {"p": true}, "inline_policies": {}, "labels": labels}},
            "users": {"ada": {
                "is_shared": false, "is_enabled": true, "policies": {"full-access": true}, "inline_policies": {},
                "groups": {"g": true}, "boundary": null, "labels": labels,
            }},
        });
        edit(&mut saved);
        let saved: SavedIdentities = serde_json::from_value(saved).unwrap();
        Fingerprints::of(&saved).users.remove("ada")
    }

    #[test]
    fn a_fingerprint_changes_with_all_that_decides_rights_and_with_nothing_else() {
        let edits: [fn(&mut Value); 9] = [
            |all| all["policies"]["p"]["text"] = json!("{ }"),
            |all| all["policies"]["p"]["dialect"] = json!("minio"),
            |all| all["groups"]["g"]["is_enabled"] = json!(false),
            |all| all["groups"]["g"]["policies"]["p"] = json!(false),
            |all| all["groups"]["g"]["inline_policies"]["i"] = json!("{}"),
            |all| all["users"]["ada"]["is_shared"] = json!(true),
            |all| all["users"]["ada"]["is_enabled"] = json!(false),
            |all| all["users"]["ada"]["inline_policies"]["i"] = json!("{}"),
            |all| all["users"]["ada"]["boundary"] = json!("{}"),
        ];
        let first = fingerprint_of_ada(|_| ());
        for (index, edit) in edits.into_iter().enumerate() {
            assert_ne!(fingerprint_of_ada(edit), first, "{index}");
        }
        assert_eq!(
            fingerprint_of_ada(|all| all["users"]["ada"]["labels"]["path"] = json!("/a/")),
            first
        );
        assert_eq!(
            fingerprint_of_ada(|all| all["users"]["ada"]["groups"] = json!({})),
            None
        );
    }
}
