//! Decides under which names MinIO's policies and groups stand in the cluster, and which of them are written.
//!
//! **Invariant**: a policy or group of the cluster is used only if it means the same as MinIO's. Otherwise MinIO's gets
//! another name. That copy is written only for a new user or group, so a repeated import does not undo an edit or a
//! deletion.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::types::identity::{DISABLED, ENABLED, NewGroup, PolicyJson};
use holdfast_s3::limits::ATTACHED_POLICIES_MAX;
use holdfast_s3::model::names::{check_group_name, check_policy_name};
use holdfast_s3::policy::built_in::built_in;
use holdfast_s3::policy::dialect::{AdminRights, Dialect, NarrowedPolicy, narrow_policy, translate};

use super::export::{AttachedPolicies, IamExport};
use super::inventory::IdentityInventory;

/// The longest stem of a renamed policy or group. It leaves room for the suffix in a name of 128 characters.
const STEM_CHARS_MAX: usize = 100;

/// MinIO's policies and groups, by their names there.
pub(super) struct Catalog<'a> {
    pub policies: BTreeMap<&'a str, CatalogPolicy>,
    pub groups: BTreeMap<&'a str, CatalogGroup<'a>>,
}

pub(super) struct CatalogPolicy {
    pub narrowed: NarrowedPolicy,
    pub admin: AdminRights,
    pub target: Target,
}

pub(super) struct CatalogGroup<'a> {
    pub is_enabled: bool,
    pub policies: BTreeSet<&'a str>,
    pub target: Target,
}

/// The name of a MinIO policy or group in this cluster, and whether it is adopted, created or overwritten.
pub(super) struct Target {
    pub name: String,
    step: Step,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Adopt,
    Create,
    /// Replaces a built-in policy that MinIO has changed, and that nothing in this cluster has changed or uses.
    Overwrite,
}

/// A policy to write, in MinIO's dialect.
pub(super) struct PolicyWrite {
    pub name: String,
    pub text: String,
    pub overwrites: bool,
}

/// A set of policies and groups, by the names that they have in MinIO.
#[derive(Clone, Default)]
pub(super) struct Attachments<'a> {
    pub policies: BTreeSet<&'a str>,
    pub groups: BTreeSet<&'a str>,
}

impl<'a> Catalog<'a> {
    pub fn of(export: &'a IamExport, cluster: &IdentityInventory) -> Self {
        let mut catalog = Self {
            policies: BTreeMap::new(),
            groups: BTreeMap::new(),
        };
        let mut reserved = export.policies.keys().cloned().collect();
        for (name, json) in &export.policies {
            let narrowed = narrow_policy(&format!("the policy {name}"), json, cluster.awaits_upgrade);
            let wanted = meaning(&narrowed.text, Dialect::Minio);
            let means_same = |here: &PolicyJson| {
                Dialect::from_name(&here.dialect).is_some_and(|dialect| meaning(&here.policy, dialect) == wanted)
            };
            let target = Target::choose(name, &mut reserved, &|name| match cluster.policies.get(name) {
                Some(here) if means_same(here) => Some(Step::Adopt),
                Some(here) => (is_spare_built_in(here) && !cluster.tokens_name_policies).then_some(Step::Overwrite),
                None => (check_policy_name(name).is_ok() && !cluster.deleted.policies.contains(name))
                    .then_some(Step::Create),
            });
            let admin = wanted.map_or(AdminRights::Denied, |(_, admin, _)| admin);
            catalog.policies.insert(
                name,
                CatalogPolicy {
                    narrowed,
                    admin,
                    target,
                },
            );
        }
        let mut reserved = export.groups.keys().cloned().collect();
        for (name, group) in &export.groups {
            let (is_enabled, policies) = (
                group.status == "enabled",
                catalog.existing(export.group_policies.get(name)),
            );
            let wanted = catalog.policies_here(&policies);
            let target = Target::choose(name, &mut reserved, &|name| match cluster.groups.get(name) {
                Some(here) => {
                    let has_same_policies = here.inline_policies.is_empty() && are_same(&here.policies, &wanted);
                    (has_same_policies && (here.state == ENABLED) == is_enabled).then_some(Step::Adopt)
                }
                None => {
                    (check_group_name(name).is_ok() && !cluster.deleted.groups.contains(name)).then_some(Step::Create)
                }
            });
            catalog.groups.insert(
                name,
                CatalogGroup {
                    is_enabled,
                    policies,
                    target,
                },
            );
        }
        catalog
    }

    /// The attached policies that exist. Like MinIO, it skips the name of a policy that was deleted.
    pub fn existing(&self, attached: Option<&'a AttachedPolicies>) -> BTreeSet<&'a str> {
        let names = attached.into_iter().flat_map(AttachedPolicies::names);
        names.filter(|name| self.policies.contains_key(name)).collect()
    }

    pub fn policies_here(&self, names: &BTreeSet<&str>) -> Vec<String> {
        names
            .iter()
            .map(|name| self.policies[*name].target.name.clone())
            .collect()
    }

    pub fn groups_here(&self, names: &BTreeSet<&str>) -> Vec<String> {
        names
            .iter()
            .map(|name| self.groups[*name].target.name.clone())
            .collect()
    }

    /// The policies and groups to write: all that new users need, and all others whose own name has never been used.
    pub fn writes(
        &self,
        mut needed: Attachments<'a>,
        notes: &mut BTreeSet<String>,
    ) -> (Vec<PolicyWrite>, Vec<(String, NewGroup)>) {
        let (mut policies, mut groups) = (Vec::new(), Vec::new());
        for (&name, group) in &self.groups {
            if group.policies.len() > ATTACHED_POLICIES_MAX {
                notes.insert(format!(
                    "the group {name} is left out: it has more than {ATTACHED_POLICIES_MAX} policies"
                ));
            } else if (group.target).is_written("group", name, needed.groups.contains(name), notes) {
                needed.policies.extend(&group.policies);
                let mut new = NewGroup::default();
                new.state = Some(state(group.is_enabled));
                new.policies = self.policies_here(&group.policies);
                groups.push((group.target.name.clone(), new));
            }
        }
        for (&name, policy) in &self.policies {
            if (policy.target).is_written("policy", name, needed.policies.contains(name), notes) {
                notes.extend(policy.narrowed.notes.iter().chain(&policy.narrowed.flaw).cloned());
                policies.push(PolicyWrite {
                    name: policy.target.name.clone(),
                    text: policy.narrowed.text.clone(),
                    overwrites: policy.target.step == Step::Overwrite,
                });
            }
        }
        (policies, groups)
    }
}

impl Target {
    /// Names an imported policy or group `own`, `own-minio` or so on: the first unreserved name that `step_of` accepts.
    fn choose(own: &str, reserved: &mut BTreeSet<String>, step_of: &dyn Fn(&str) -> Option<Step>) -> Self {
        let legal = |it: char| {
            if it.is_ascii_alphanumeric() || "_.@+=".contains(it) {
                it
            } else {
                '-'
            }
        };
        let stem: String = own.chars().map(legal).take(STEM_CHARS_MAX).collect();
        let (mut name, mut number) = (own.to_owned(), 0);
        loop {
            if (number == 0 || !reserved.contains(&name))
                && let Some(step) = step_of(&name)
            {
                reserved.insert(name.clone());
                return Self { name, step };
            }
            number += 1;
            name = match number {
                1 => format!("{stem}-minio"),
                _ => format!("{stem}-minio-{number}"),
            };
        }
    }

    /// Decides whether the import writes this policy or group, and notes if it is renamed, replaced or left out.
    fn is_written(&self, kind: &str, own: &str, is_needed: bool, notes: &mut BTreeSet<String>) -> bool {
        let why = "its name is not valid here, or the cluster has or had a different one of that name";
        let is_renamed = self.name != own;
        if is_renamed && (is_needed || self.step == Step::Adopt) {
            notes.insert(format!("the {kind} {own} is called {} here: {why}", self.name));
        } else if self.step == Step::Overwrite && is_needed {
            notes.insert(format!(
                "the {kind} {own} replaces the built-in one, which nothing here uses"
            ));
        } else if is_renamed || self.step == Step::Overwrite {
            notes.insert(format!("the {kind} {own} is left out: {why}, and no new user needs it"));
            return false;
        }
        self.step != Step::Adopt
    }
}

pub(super) fn state(is_enabled: bool) -> String {
    String::from(if is_enabled { ENABLED } else { DISABLED })
}

pub(super) fn are_same(names: &[String], others: &[String]) -> bool {
    BTreeSet::from_iter(names) == BTreeSet::from_iter(others)
}

/// The parts of a policy that decide requests. They are equal for two texts that differ only in their layout.
fn meaning(text: &str, dialect: Dialect) -> Option<(String, AdminRights, bool)> {
    let translation = translate(text, dialect).ok()?;
    Some((translation.text, translation.admin, translation.lists_buckets))
}

fn is_spare_built_in(here: &PolicyJson) -> bool {
    let is_unchanged = built_in(&here.name).is_some_and(|it| it.dialect == Dialect::Minio && it.text == here.policy);
    is_unchanged && here.users.is_empty() && here.groups.is_empty() && here.roles.is_empty()
}
