//! Finds what a change of one user, group or named policy means for the others. This is pure.
//!
//! A list of names does not show whether a change of it gives rights or takes them away: detaching a policy with a
//! `Deny` gives rights. The order of the steps and the cautions both need to know that.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_s3::policy::built_in::{BUILT_IN, BuiltInPolicy, built_in};
use holdfast_s3::policy::dialect::{AdminRights, Dialect, translate};
use serde_json::Value;

use super::difference::{ChangedReference, EntryDifference, afterwards, statements};
use super::state::LiveState;
use super::tables::{EntryFields, GroupFields, IdentityGrants, PolicyFields, Section, TableFields, UserFields};

/// Fills in the changed references and the new operators of each entry.
pub fn relate(all: &mut [EntryDifference], live: &LiveState) {
    let (before, after) = (IdentityView::of(&[], live), IdentityView::of(all, live));
    let mut operators = new_operators(all, &before, &after);
    let references: Vec<_> = all
        .iter()
        .map(|entry| changed_references(entry, &before, &after))
        .collect();
    for (entry, references) in all.iter_mut().zip(references) {
        entry.references = references;
        entry.new_operators = operators.remove(&entry.title()).unwrap_or_default();
    }
}

pub fn dialect_of(policy: &PolicyFields) -> Dialect {
    (policy.dialect.as_deref().and_then(Dialect::from_name)).unwrap_or_default()
}

fn built_in_fields(policy: &BuiltInPolicy) -> PolicyFields {
    PolicyFields {
        description: None,
        dialect: Some(policy.dialect.name().to_owned()),
        policy: serde_json::from_str(policy.text).expect("a built-in policy is JSON"),
    }
}

/// Whether an entry is a built-in policy that nobody has overwritten. Every cluster has these, so no file needs them.
pub fn is_as_built_in(name: &str, fields: &EntryFields) -> bool {
    let both = PolicyFields::of(fields).zip(built_in(name).map(built_in_fields));
    both.is_some_and(|(it, original)| it.dialect == original.dialect && it.policy == original.policy)
}

/// What a policy, or a group with all its policies, does to a user who has it.
#[derive(Clone, Copy, Default)]
struct Effects {
    allows: bool,
    denies: bool,
    admin: AdminRights,
}

impl Effects {
    /// A policy or group that is missing or disabled refuses all requests (rule I3).
    const REFUSAL: Self = Self {
        allows: false,
        denies: true,
        admin: AdminRights::Denied,
    };

    fn of_statements(policy: &Value) -> Self {
        let all = statements(policy);
        Self {
            allows: all.iter().any(|statement| statement["Effect"] == "Allow"),
            denies: all.iter().any(|statement| statement["Effect"] != "Allow"),
            admin: AdminRights::None,
        }
    }

    fn of_named_policy(fields: &PolicyFields) -> Self {
        let mut effects = Self::of_statements(&fields.policy);
        if dialect_of(fields) == Dialect::Minio
            && let Ok(translation) = translate(&fields.policy.to_string(), Dialect::Minio)
        {
            effects.admin = translation.admin;
        }
        effects
    }

    fn and(self, other: Self) -> Self {
        Self {
            allows: self.allows || other.allows,
            denies: self.denies || other.denies,
            admin: self.admin.max(other.admin),
        }
    }
}

/// The policies, groups and users of a cluster, before or after a change.
struct IdentityView<'a> {
    policies: BTreeMap<&'a str, Effects>,
    groups: BTreeMap<&'a str, Effects>,
    group_fields: BTreeMap<&'a str, &'a GroupFields>,
    users: BTreeMap<&'a str, &'a UserFields>,
}

impl<'a> IdentityView<'a> {
    fn of(changes: &'a [EntryDifference], live: &'a LiveState) -> Self {
        let mut view = Self {
            policies: BTreeMap::new(),
            groups: BTreeMap::new(),
            group_fields: afterwards(changes, live),
            users: afterwards(changes, live),
        };
        for policy in BUILT_IN {
            let effects = Effects::of_named_policy(&built_in_fields(policy));
            view.policies.insert(policy.name, effects);
        }
        for (name, fields) in afterwards(changes, live) {
            view.policies.insert(name, Effects::of_named_policy(fields));
        }
        for (name, &group) in &view.group_fields {
            let effects = view.of_holder(&EntryFields::Groups(group.clone()).grants());
            view.groups.insert(name, effects);
        }
        view
    }

    fn named(&self, section: Section, name: &str) -> Option<Effects> {
        match section {
            Section::Groups => self.groups.get(name).copied(),
            _ => self.policies.get(name).copied(),
        }
    }

    fn of_holder(&self, grants: &IdentityGrants) -> Effects {
        let mut all = Vec::from_iter(grants.inline_policies.values().map(Effects::of_statements));
        all.extend(grants.disabled.then_some(Effects::REFUSAL));
        for (section, names) in grants.lists() {
            all.extend((names.iter()).map(|name| self.named(section, name).unwrap_or(Effects::REFUSAL)));
        }
        all.into_iter().fold(Effects::default(), Effects::and)
    }

    /// Whether the user may manage the whole cluster (rule I6).
    fn is_operator(&self, user: &str) -> bool {
        let grants = (self.users.get(user)).map(|&user| EntryFields::Users(user.clone()).grants());
        grants.is_some_and(|grants| grants.boundary.is_null() && self.of_holder(&grants).admin == AdminRights::All)
    }
}

/// The users that become operators, indexed by the title of each entry that may cause this: the user's own entry if it
/// changes, or else the changed entries of its groups and policies.
fn new_operators(
    all: &[EntryDifference],
    before: &IdentityView<'_>,
    after: &IdentityView<'_>,
) -> BTreeMap<String, Vec<String>> {
    let changed = all.iter().filter(|entry| entry.has_work());
    let changed: BTreeSet<String> = changed.map(EntryDifference::title).collect();
    let mut by_title = BTreeMap::<String, Vec<String>>::new();
    for (&user, &fields) in &after.users {
        if !after.is_operator(user) || before.is_operator(user) {
            continue;
        }
        let mut causes = BTreeSet::from([Section::Users.title(user)]);
        if causes.is_disjoint(&changed) {
            let mut policies = fields.policies.clone();
            for group in &fields.groups {
                causes.insert(Section::Groups.title(group));
                if let Some(group) = after.group_fields.get(group.as_str()) {
                    policies.extend(group.policies.clone());
                }
            }
            causes.extend(policies.iter().map(|policy| Section::Policies.title(policy)));
        }
        for title in causes.intersection(&changed) {
            by_title.entry(title.clone()).or_default().push(user.to_owned());
        }
    }
    by_title
}

fn changed_references(
    entry: &EntryDifference,
    before: &IdentityView<'_>,
    after: &IdentityView<'_>,
) -> Vec<ChangedReference> {
    let (old, new, mut references) = (entry.old.grants(), entry.new.grants(), Vec::new());
    for ((section, old), (_, new)) in old.lists().into_iter().zip(new.lists()) {
        let [old, new] = [old, new].map(BTreeSet::from_iter);
        for &name in old.symmetric_difference(&new) {
            // The file may also change the referenced policy or group, so its old and new effects both count.
            let states = before
                .named(section, name)
                .into_iter()
                .chain(after.named(section, name));
            let Effects { allows, denies, .. } = states.reduce(Effects::and).unwrap_or(Effects::REFUSAL);
            references.push(ChangedReference {
                section,
                name: name.clone(),
                is_added: new.contains(name),
                allows,
                denies,
            });
        }
    }
    references
}
