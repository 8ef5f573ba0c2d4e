//! Compares a file with a cluster. This is pure: it neither sends a request nor judges whether a change is possible.
//!
//! **Invariant**: without pruning, nothing changes that the file does not name. Pruning looks only at the tables that
//! the file has, and keeps a user, group or named policy that is still in use afterwards.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::types::versions::VersioningState;
use holdfast_s3::model::acl::NamedGrants;
use holdfast_s3::model::addresses::S3_ARN;
use holdfast_s3::policy::built_in::built_in;
use holdfast_s3::policy::ready_made::scope_of;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use serde_json::Value;

use super::grammar::{FieldRule, FieldSpec};
use super::short_forms::take;
use super::state::{Entries, Entry, LiveState, Mistake, Sections, entries};
use super::tables::{
    AuditFields, BucketFields, EntryFields, EntrySides, GroupFields, KeyFields, NO_ACLS, RoleFields, Section,
    TableFields, UserFields,
};
use super::trust;
use super::values::list;
use crate::commands::objects::sync::path_filter::matches;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EntryAction {
    Create,
    Change,
    Delete,
    Unchanged,
    /// A bucket, key or other entry that only the cluster has, and that `apply` does not delete.
    NotInFile,
}

/// How one entry, such as a bucket or a key, differs between the cluster and the file, and what to do about it.
pub struct EntryDifference {
    pub section: Section,
    pub name: String,
    pub action: EntryAction,
    /// The entry's fields before the change. A new entry has the defaults here.
    pub old: EntryFields,
    /// The entry's fields after the change.
    pub new: EntryFields,
    /// The fields that the cluster has set and the file omits, which only `--prune` would reset.
    pub not_in_file: Vec<&'static str>,
    /// Why `apply --prune` keeps this entry although the file omits it.
    pub kept_because: Option<String>,
    /// The secret fields whose environment variable is not set, each with the phrase that names the variable.
    pub unset: BTreeMap<&'static str, String>,
    /// The owner of each bucket that this entry declares or gets rights in, unless the applied file names that owner.
    pub unnamed_owners: BTreeMap<String, String>,
    /// The policies and groups that the entry gains or loses. `identities::relate` fills this and `new_operators`.
    pub references: Vec<ChangedReference>,
    /// The users that this change makes operators.
    pub new_operators: Vec<String>,
    /// The tables of the keys that this role trusts, and that get their ids only when they are created.
    pub trusted_new_keys: Vec<String>,
}

/// A named policy or a group that a user, group or role gains or loses.
pub struct ChangedReference {
    /// Whether a policy or a group is referred to. The referring entry lists it in the field `policies` or `groups`.
    pub section: Section,
    pub name: String,
    pub is_added: bool,
    /// Whether the policy or group has a statement with `Allow`, before or after the change.
    pub allows: bool,
    pub denies: bool,
}

impl EntryDifference {
    fn unchanged(section: Section, name: &str, fields: EntryFields) -> Self {
        Self {
            section,
            name: name.to_owned(),
            action: EntryAction::Unchanged,
            old: fields.clone(),
            new: fields,
            not_in_file: Vec::new(),
            kept_because: None,
            unset: BTreeMap::new(),
            unnamed_owners: BTreeMap::new(),
            references: Vec::new(),
            new_operators: Vec::new(),
            trusted_new_keys: Vec::new(),
        }
    }

    /// The entry's name in the cluster. For an access key that is its id, if known.
    pub fn id(&self) -> &str {
        (KeyFields::of(&self.new).and_then(|key| key.id.as_ref())).unwrap_or(&self.name)
    }

    pub fn title(&self) -> String {
        self.section.title(&self.name)
    }

    pub fn has_work(&self) -> bool {
        matches!(
            self.action,
            EntryAction::Create | EntryAction::Change | EntryAction::Delete
        )
    }

    pub fn sides(&self) -> EntrySides<'_> {
        self.old.paired_with(&self.new)
    }

    /// The entry's old and new fields, if the entry belongs to the section of `T`.
    pub fn of<T: TableFields>(&self) -> Option<(&T, &T)> {
        T::of(&self.old).zip(T::of(&self.new))
    }

    pub fn changes(&self, field: &FieldSpec) -> bool {
        self.old.get(field) != self.new.get(field)
    }

    pub fn changed_fields(&self) -> impl Iterator<Item = &'static FieldSpec> {
        self.section.fields().iter().filter(|field| self.changes(field))
    }

    /// The new policy of a key, role or named policy, if it changes.
    pub fn changed_policy(&self) -> Option<&Value> {
        let (old, new) = match self.sides() {
            EntrySides::Keys(old, new) => (&old.policy, &new.policy),
            EntrySides::Roles(old, new) => (&old.policy, &new.policy),
            EntrySides::Policies(old, new) => (&old.policy, &new.policy),
            _ => return None,
        };
        (old != new).then_some(new)
    }
}

pub fn compare(declared: &Sections, live: &LiveState, prunes: bool) -> Result<Vec<EntryDifference>, Vec<Mistake>> {
    let (mut all, mut mistakes, none) = (Vec::new(), Vec::new(), Entries::new());
    for (&section, entries) in declared {
        let existing = live.sections.get(&section).unwrap_or(&none);
        let matched = match section {
            Section::Keys => match_keys(declared, &live.sections, &mut mistakes),
            _ => entries.keys().map(|name| (name.as_str(), name.as_str())).collect(),
        };
        for (name, entry) in entries {
            let old = matched.get(name.as_str()).and_then(|name| existing.get(*name));
            for field in old.iter().flat_map(|old| &old.denied) {
                if entry.named.contains(field) {
                    let why = "a policy denies this client to read it".to_owned();
                    let advice = "leave the field out, or change the policy first".to_owned();
                    mistakes.push(Mistake::new(section, name, field, (why, advice)));
                }
            }
            let (mut entry, mut trusted_new_keys) = (Cow::Borrowed(entry), Vec::new());
            if section == Section::Roles
                && let EntryFields::Roles(role) = &mut entry.to_mut().fields
            {
                match trust::resolve(role, &declared_keys(&all), live) {
                    Ok(tables) => trusted_new_keys = tables,
                    Err(wrong) => mistakes.push(Mistake::new(section, name, "trust", wrong)),
                }
            }
            let mut difference = compare_entry(section, name, &entry, old, prunes, live.is_operator);
            difference.trusted_new_keys = trusted_new_keys;
            difference.unnamed_owners = unnamed_owners(&difference, declared, live);
            all.push(difference);
        }
        let matched: BTreeSet<&str> = matched.into_values().collect();
        let others = existing.iter().filter(|(name, _)| !matched.contains(name.as_str()));
        let (uses, deletes_users) = (uses(section, &all, live), declares_identities(declared));
        for (name, old) in others {
            let used_by = uses.get(name).filter(|_| prunes);
            if section == Section::Users && (used_by.is_some() || !deletes_users) {
                let limits = compare_entry(section, name, &section.blank().into(), Some(old), prunes, true);
                if limits.has_work() || !limits.not_in_file.is_empty() {
                    all.push(limits);
                    continue;
                }
            }
            let is_listed = match section {
                Section::Users => deletes_users,
                Section::Policies => built_in(name).is_none(),
                _ => true,
            };
            all.extend(is_listed.then(|| undeclared(section, name, old, used_by, prunes)));
        }
    }
    if mistakes.is_empty() { Ok(all) } else { Err(mistakes) }
}

/// The table and the new fields of each key that the file declares.
fn declared_keys(all: &[EntryDifference]) -> Vec<(&str, &KeyFields)> {
    let in_file = all
        .iter()
        .filter(|entry| !matches!(entry.action, EntryAction::Delete | EntryAction::NotInFile));
    in_file
        .filter_map(|entry| Some((entry.name.as_str(), KeyFields::of(&entry.new)?)))
        .collect()
}

/// Whether the file manages users, so that pruning may delete them. In files of 0.3.0, `[users]` lists only quotas.
fn declares_identities(declared: &Sections) -> bool {
    declared.contains_key(&Section::Groups)
        || declared.contains_key(&Section::Policies)
        || entries::<UserFields>(declared).any(|(_, user)| user.kind.is_some())
}

/// The fields of a section's entries after `changes`. Access keys are indexed by their ids, where known.
pub fn afterwards<'a, T: TableFields>(changes: &'a [EntryDifference], live: &'a LiveState) -> BTreeMap<&'a str, &'a T> {
    let mut all = BTreeMap::from_iter(entries(&live.sections));
    let of_section = || changes.iter().filter(|entry| entry.section == T::SECTION);
    // Removes deleted entries first, because a new access key's name may be the id of a key that `--prune` deletes.
    for entry in of_section().filter(|entry| entry.action == EntryAction::Delete) {
        all.remove(entry.name.as_str());
    }
    for entry in of_section().filter(|entry| entry.action != EntryAction::Delete) {
        all.extend(T::of(&entry.new).map(|new| (entry.id(), new)));
    }
    all
}

/// The names in `section` that are still referred to after `changes`, each with the title of one referring entry.
fn uses(section: Section, changes: &[EntryDifference], live: &LiveState) -> BTreeMap<String, String> {
    let mut uses = BTreeMap::new();
    let mut add = |referring: Section, name: &str, targets: &[String]| {
        for target in targets {
            uses.entry(target.clone()).or_insert_with(|| referring.title(name));
        }
    };
    if section == Section::Users {
        for (id, key) in afterwards::<KeyFields>(changes, live) {
            add(Section::Keys, id, key.user.as_slice());
        }
        for (name, bucket) in afterwards::<BucketFields>(changes, live) {
            add(Section::Buckets, name, bucket.owner.as_slice());
        }
    } else if section == Section::Groups {
        for (name, user) in afterwards::<UserFields>(changes, live) {
            add(Section::Users, name, &user.groups);
        }
    } else if section == Section::Policies {
        for (name, user) in afterwards::<UserFields>(changes, live) {
            add(Section::Users, name, &user.policies);
        }
        for (name, group) in afterwards::<GroupFields>(changes, live) {
            add(Section::Groups, name, &group.policies);
        }
        for (name, role) in afterwards::<RoleFields>(changes, live) {
            add(Section::Roles, name, &role.policies);
        }
    }
    uses
}

/// The owners, unless the file names them, of the buckets that an entry declares or gets rights in. Any user can create
/// a bucket under a name that an operator is about to declare, and then read what is written there.
fn unnamed_owners(entry: &EntryDifference, declared: &Sections, live: &LiveState) -> BTreeMap<String, String> {
    let buckets = match (entry.section, entry.changed_policy()) {
        (Section::Buckets, _) if live.is_operator => vec![entry.name.as_str()],
        (Section::Keys | Section::Roles, Some(policy)) => {
            // The pattern `*` is skipped: it relies on no bucket's name, and would flag every bucket of every user.
            let mut patterns = allowed_buckets(policy);
            patterns.retain(|pattern| pattern != "*");
            let names = entries::<BucketFields>(&live.sections).map(|(name, _)| name);
            Vec::from_iter(names.filter(|name| patterns.iter().any(|pattern| matches(pattern, name))))
        }
        _ => Vec::new(),
    };
    let user = KeyFields::of(&entry.new).and_then(|key| key.user.as_ref());
    let with_owner = |name: &str| {
        let bucket = BucketFields::of(&live.sections.get(&Section::Buckets)?.get(name)?.fields)?;
        let in_file = declared.get(&Section::Buckets).and_then(|all| all.get(name));
        let is_named = in_file.is_some_and(|bucket| bucket.named.contains("owner"));
        let owner = bucket.owner.clone().filter(|owner| !is_named && Some(owner) != user)?;
        Some((name.to_owned(), owner))
    };
    buckets.into_iter().filter_map(with_owner).collect()
}

/// The bucket of each resource that a policy allows, with its wildcards.
pub fn allowed_buckets(policy: &Value) -> Vec<String> {
    let allowed = statements(policy)
        .into_iter()
        .filter(|statement| statement["Effect"] == "Allow");
    // A statement without `Resource` has `NotResource`, and counts as allowing all buckets.
    let resources = allowed.flat_map(|statement| list(&statement["Resource"]).unwrap_or_else(|_| vec!["*".to_owned()]));
    resources
        .filter_map(|arn| Some(arn.trim_start_matches(S3_ARN).split('/').next()?.to_owned()))
        .collect()
}

/// The statements of a policy without their `Sid`s, which do not affect rights.
pub fn statements(policy: &Value) -> Vec<Value> {
    let mut all = match &with_usual_case(policy, "Statement")["Statement"] {
        Value::Array(all) => all.iter().map(|one| with_usual_case(one, "Effect")).collect(),
        one => Vec::from_iter(one.is_object().then(|| with_usual_case(one, "Effect"))),
    };
    all.iter_mut().for_each(|statement| drop(take(statement, "Sid")));
    all
}

/// Spells the key `element` in its usual case. MinIO's dialect ignores case, so `effect` must count as `Effect`.
fn with_usual_case(object: &Value, element: &str) -> Value {
    let Some(fields) = object.as_object() else {
        return object.clone();
    };
    let renamed = fields.iter().map(|(name, value)| {
        let is_element = name.eq_ignore_ascii_case(element);
        (if is_element { element } else { name.as_str() }, value.clone())
    });
    renamed.collect()
}

/// The name and user that identify a key without a declared id. Users choose the names of their keys, so a name alone
/// would let any user pass off a key of its own as the declared one.
pub fn name_and_user<'a>(table: &'a str, key: &'a KeyFields) -> (&'a str, Option<&'a str>) {
    (key.name.as_deref().unwrap_or(table), key.user.as_deref())
}

/// Maps the table name of each declared key to its id: the declared id, or that of the matching key in the cluster.
fn match_keys<'a>(file: &'a Sections, live: &'a Sections, mistakes: &mut Vec<Mistake>) -> BTreeMap<&'a str, &'a str> {
    let claimed = BTreeSet::from_iter(entries::<KeyFields>(file).filter_map(|(_, key)| key.id.as_deref()));
    let mut by_name = BTreeMap::<_, Vec<&str>>::new();
    for (id, key) in entries(live).filter(|(id, _)| !claimed.contains(id)) {
        by_name.entry(name_and_user("", key)).or_default().push(id);
    }
    let (mut matched, mut seen) = (BTreeMap::new(), BTreeMap::new());
    for (table, key) in entries::<KeyFields>(file) {
        let mut refuse = |why: String, advice: &str| {
            mistakes.push(Mistake::new(Section::Keys, table, "id", (why, advice.to_owned())));
        };
        let (id, name) = (key.id.as_deref(), name_and_user(table, key));
        if let Some(other) = seen.insert(id.ok_or(name), table) {
            refuse(format!("keys.{other} is the same key"), "give each key its own id");
        }
        match (id, by_name.get(&name).map_or(&[][..], Vec::as_slice)) {
            (Some(id), _) | (None, &[id]) => drop(matched.insert(table, id)),
            (None, []) => {}
            (None, ids) => refuse(
                format!("several keys have this name: {}", ids.join(", ")),
                "add the id of the one that you mean",
            ),
        }
    }
    matched
}

/// Sets a field that other fields imply, and marks it as declared, unless the file declares that field itself.
macro_rules! imply {
    ($named:ident, $wanted:ident.$field:ident = $value:expr) => {
        if $named.insert(stringify!($field)) {
            $wanted.$field = $value;
        }
    };
}

fn compare_entry(
    section: Section,
    name: &str,
    declared: &Entry,
    live: Option<&Entry>,
    prunes: bool,
    is_operator: bool,
) -> EntryDifference {
    let (mut wanted, mut named) = (declared.fields.clone(), declared.named.clone());
    let old = live.map_or_else(|| wanted.defaults(), |live| live.fields.clone());
    match (&mut wanted, &old) {
        (EntryFields::Buckets(wanted), EntryFields::Buckets(old)) => imply_in_bucket(name, wanted, &mut named, old),
        // A disabled audit log has no options, so all of them are reset.
        (EntryFields::Audit(audit), _) if named.contains("enabled") && !audit.enabled => {
            wanted = wanted.defaults();
            named.extend(section.fields().iter().map(|field| field.name));
        }
        (EntryFields::Audit(wanted), _) if !named.is_empty() => imply_in_audit(wanted, &mut named),
        // An existing key keeps its name: the API cannot rename a key, and the name is only a label.
        (EntryFields::Keys(wanted), EntryFields::Keys(old)) if live.is_some() => wanted.name.clone_from(&old.name),
        (EntryFields::Keys(wanted), _) => imply!(named, wanted.name = Some(name.to_owned())),
        // The shorthand `rights` expands to a policy in AWS's dialect, even if the old policy was in MinIO's.
        (EntryFields::Policies(wanted), EntryFields::Policies(old))
            if wanted.policy != old.policy && scope_of(&wanted.policy).is_some() =>
        {
            imply!(named, wanted.dialect = Some("aws".to_owned()));
        }
        _ => {}
    }
    let (defaults, mut entry) = (old.defaults(), EntryDifference::unchanged(section, name, old));
    entry.unset.clone_from(&declared.unset);
    for field in section.fields() {
        let is_surplus = field.is(FieldRule::Pruned)
            && entry.old.get(field) != defaults.get(field)
            && !declared.unset.contains_key(field.name)
            && (is_operator || !field.is(FieldRule::Operator));
        if named.contains(field.name) {
            entry.new.set(field, wanted.get(field));
        } else if is_surplus && prunes {
            entry.new.set(field, defaults.get(field));
        } else if is_surplus {
            entry.not_in_file.push(field.name);
        }
    }
    // A user without a declared kind is not created explicitly: its first key implies it.
    if live.is_none() && UserFields::of(&wanted).is_none_or(|user| user.kind.is_some()) {
        entry.action = EntryAction::Create;
    } else if entry.changed_fields().next().is_some() {
        entry.action = EntryAction::Change;
    }
    entry
}

/// Adds what the audit log's options imply: any turns it on, it has at most one target, and only a bucket has a prefix.
fn imply_in_audit(wanted: &mut AuditFields, named: &mut BTreeSet<&str>) {
    imply!(named, wanted.enabled = true);
    if wanted.bucket.is_some() {
        imply!(named, wanted.webhook = None);
    } else if wanted.webhook.is_some() || named.contains("bucket") {
        imply!(named, wanted.bucket = None);
        imply!(named, wanted.prefix = None);
    }
}

/// Adds the settings that a bucket's declared fields imply, so that the preview shows them.
fn imply_in_bucket(name: &str, wanted: &mut BucketFields, named: &mut BTreeSet<&str>, old: &BucketFields) {
    if wanted.retention.is_some() {
        imply!(named, wanted.object_lock = true);
    }
    if wanted.object_lock {
        imply!(named, wanted.versioning = VersioningState::Enabled);
    }
    // Versioning can never return to off, so `versioning = false` suspends it.
    if wanted.versioning == VersioningState::Off && old.versioning != VersioningState::Off {
        wanted.versioning = VersioningState::Suspended;
    }
    if wanted.copies.is_some() && wanted.copies != old.copies {
        imply!(named, wanted.read_quorum = Some(wanted.majority()));
        imply!(named, wanted.write_quorum = Some(wanted.majority()));
    }
    // `public` remains among the file's fields only if it is false: its other values were expanded to a policy.
    let is_private = named.contains("public");
    if is_private && is_public_policy(name, &old.policy) {
        imply!(named, wanted.policy = Value::Null);
    }
    if wanted.object_ownership.as_deref() == Some(NO_ACLS) || (is_private && is_public_acl(&old.acl)) {
        imply!(named, wanted.acl = NamedGrants::new());
    }
}

fn undeclared(section: Section, name: &str, live: &Entry, used_by: Option<&String>, prunes: bool) -> EntryDifference {
    let mut entry = EntryDifference::unchanged(section, name, live.fields.clone());
    let kept_because = (live.kept_because.clone()).or_else(|| used_by.map(|title| format!("{title} refers to it")));
    entry.action = match kept_because {
        None if prunes => EntryAction::Delete,
        _ => EntryAction::NotInFile,
    };
    entry.kept_because = kept_because.filter(|_| prunes);
    entry
}

pub fn is_public_policy(bucket: &str, policy: &Value) -> bool {
    !policy.is_null()
        && AccessPolicy::stored(&policy.to_string(), PolicyHolder::Bucket(bucket))
            .is_ok_and(|policy| policy.is_public())
}

pub fn is_public_acl(acl: &NamedGrants) -> bool {
    let mut grantees = acl.values().flatten();
    grantees.any(|grantee| grantee == "group:AllUsers" || grantee == "group:AuthenticatedUsers")
}
