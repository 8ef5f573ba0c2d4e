//! Finds what a change of one user, group or named policy means for the others. This is pure.
//!
//! A list of names does not show whether a change of it gives rights or takes them away: detaching a policy with a
//! `Deny` gives rights. The order of the steps and the cautions both need to know that.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_s3::policy::built_in::{BUILT_IN, BuiltInPolicy, built_in};
use holdfast_s3::policy::dialect::{AdminRights, Dialect, translate};
use serde_json::{Value, json};

use super::difference::{ChangedReference, EntryDifference, FieldsByName, afterwards, statements};
use super::state::{LiveState, Section, strings};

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

pub fn dialect_of(policy: &Value) -> Dialect {
    policy["dialect"]
        .as_str()
        .and_then(Dialect::from_name)
        .unwrap_or_default()
}

fn built_in_fields(policy: &BuiltInPolicy) -> Value {
    let text: Value = serde_json::from_str(policy.text).expect("a built-in policy is JSON");
    json!({ "dialect": policy.dialect.name(), "policy": text })
}

/// Whether it is a built-in policy that nobody has overwritten. Every cluster has these, so a file need not name them.
pub fn is_as_built_in(name: &str, fields: &Value) -> bool {
    let original = built_in(name).map(built_in_fields);
    original.is_some_and(|original| {
        ["dialect", "policy"]
            .iter()
            .all(|field| original[field] == fields[field])
    })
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

    fn of_named_policy(fields: &Value) -> Self {
        let mut effects = Self::of_statements(&fields["policy"]);
        if dialect_of(fields) == Dialect::Minio
            && let Ok(translation) = translate(&fields["policy"].to_string(), Dialect::Minio)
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
    group_fields: FieldsByName<'a>,
    users: FieldsByName<'a>,
}

impl<'a> IdentityView<'a> {
    fn of(changes: &'a [EntryDifference], live: &'a LiveState) -> Self {
        let mut view = Self {
            policies: BTreeMap::new(),
            groups: BTreeMap::new(),
            group_fields: afterwards(changes, live, Section::Groups),
            users: afterwards(changes, live, Section::Users),
        };
        for policy in BUILT_IN {
            let effects = Effects::of_named_policy(&built_in_fields(policy));
            view.policies.insert(policy.name, effects);
        }
        for (name, fields) in afterwards(changes, live, Section::Policies) {
            view.policies.insert(name, Effects::of_named_policy(fields));
        }
        let groups = view.group_fields.iter();
        let groups = groups.map(|(name, fields)| (*name, view.of_holder(fields))).collect();
        Self { groups, ..view }
    }

    /// `list` is the field that has the name: `policies` or `groups`.
    fn named(&self, list: &str, name: &str) -> Option<Effects> {
        let all = if list == "groups" { &self.groups } else { &self.policies };
        all.get(name).copied()
    }

    fn of_holder(&self, fields: &Value) -> Effects {
        let mut effects = if fields["disabled"] == true {
            Effects::REFUSAL
        } else {
            Effects::default()
        };
        for list in ["policies", "groups"] {
            for name in strings(&fields[list]) {
                effects = effects.and(self.named(list, &name).unwrap_or(Effects::REFUSAL));
            }
        }
        let inline = fields["inline_policies"].as_object().into_iter().flatten();
        inline.fold(effects, |effects, (_, policy)| {
            effects.and(Effects::of_statements(policy))
        })
    }

    /// Rule I6.
    fn is_operator(&self, user: &str) -> bool {
        let fields = self.users.get(user);
        fields.is_some_and(|fields| fields["boundary"].is_null() && self.of_holder(fields).admin == AdminRights::All)
    }
}

/// The users that become operators, by the title of each entry that may cause it: the user's own if that changes, and
/// else those of its groups and policies.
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
            let mut policies = strings(&fields["policies"]);
            for group in strings(&fields["groups"]) {
                causes.insert(Section::Groups.title(&group));
                if let Some(group) = after.group_fields.get(group.as_str()) {
                    policies.extend(strings(&group["policies"]));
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
    let mut references = Vec::new();
    for list in ["policies", "groups"].into_iter().filter(|list| entry.changes(list)) {
        let [old, new] = [&entry.old, &entry.new].map(|fields| BTreeSet::from_iter(strings(&fields[list])));
        for name in old.symmetric_difference(&new) {
            // The same file may change what the name stands for, so both states count.
            let states = before.named(list, name).into_iter().chain(after.named(list, name));
            let Effects { allows, denies, .. } = states.reduce(Effects::and).unwrap_or(Effects::REFUSAL);
            references.push(ChangedReference {
                list,
                name: name.clone(),
                is_added: new.contains(name),
                allows,
                denies,
            });
        }
    }
    references
}
