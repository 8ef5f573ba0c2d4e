//! Compares a file with a cluster. This is pure: it neither sends a request nor judges whether a change is possible.
//!
//! **Invariant**: without pruning, nothing changes that the file does not name. Pruning looks only at the tables that
//! the file has, and keeps a user, group or named policy that is still in use afterwards.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::types::versions::VersioningState;
use holdfast_s3::model::acl::NamedGrants;
use holdfast_s3::policy::built_in::built_in;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use serde_json::{Value, json};

use super::description::BucketDescription;
use super::grammar::{FieldLife, FieldSpec, NO_ACLS, OPERATOR_FIELDS, default_of, defaults, fields_of};
use super::short_forms::{ARN, scope_of, take};
use super::state::{Entries, Entry, LiveState, Mistake, Section, Sections, strings};
use super::values::list;
use crate::commands::objects::sync::path_filter::matches;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EntryAction {
    Create,
    Change,
    Delete,
    Unchanged,
    /// The cluster has it, the file does not, and it stays.
    NotInFile,
}

/// What becomes of one entry.
pub struct EntryDifference {
    pub section: Section,
    pub name: String,
    pub action: EntryAction,
    /// All fields before. Those of a new entry are the defaults.
    pub old: Value,
    /// All fields afterwards.
    pub new: Value,
    /// The fields that only pruning would reset.
    pub not_in_file: Vec<&'static str>,
    /// Why it is not pruned.
    pub kept_because: Option<String>,
    /// The secrets whose variable is not set, with the words that name it.
    pub unset: BTreeMap<&'static str, String>,
    /// The buckets that it declares or reaches and whose owner the file does not name, each with that user.
    pub unnamed_owners: BTreeMap<String, String>,
    /// `identities::relate` fills in this and the next field.
    pub references: Vec<ChangedReference>,
    /// The users that this change makes operators.
    pub new_operators: Vec<String>,
}

/// A named policy or a group that a user, group or role gains or loses.
pub struct ChangedReference {
    /// The field that lists it.
    pub list: &'static str,
    pub name: String,
    pub is_added: bool,
    /// Whether it has a statement with `Allow`, before or afterwards.
    pub allows: bool,
    pub denies: bool,
}

impl EntryDifference {
    pub fn title(&self) -> String {
        self.section.title(&self.name)
    }

    pub fn has_work(&self) -> bool {
        matches!(
            self.action,
            EntryAction::Create | EntryAction::Change | EntryAction::Delete
        )
    }

    /// The bucket before and afterwards. The entry must be one of [`Section::Buckets`].
    pub fn bucket(&self) -> (BucketDescription, BucketDescription) {
        (BucketDescription::of(&self.old), BucketDescription::of(&self.new))
    }

    pub fn changes(&self, field: &str) -> bool {
        self.old[field] != self.new[field]
    }

    pub fn changed_fields(&self) -> impl Iterator<Item = &'static FieldSpec> {
        fields_of(self.section).iter().filter(|field| self.changes(field.name))
    }
}

pub fn compare(declared: &Sections, live: &LiveState, prunes: bool) -> Result<Vec<EntryDifference>, Vec<Mistake>> {
    let (mut all, mut mistakes, none) = (Vec::new(), Vec::new(), Entries::new());
    for (&section, entries) in declared {
        let existing = live.sections.get(&section).unwrap_or(&none);
        let matched = match section {
            Section::Keys => match_keys(entries, existing, &mut mistakes),
            _ => entries.keys().map(|name| (name.as_str(), name.as_str())).collect(),
        };
        for (name, entry) in entries {
            let old = matched.get(name.as_str()).and_then(|name| existing.get(*name));
            for field in old.iter().flat_map(|old| &old.denied) {
                if entry.fields.get(field).is_some() {
                    let why = "a policy denies this client to read it".to_owned();
                    let advice = "leave the field out, or change the policy first".to_owned();
                    mistakes.push(Mistake::new(section, name, field, (why, advice)));
                }
            }
            let mut difference = compare_entry(section, name, entry, old, prunes, live.is_operator);
            difference.unnamed_owners = unnamed_owners(&difference, declared, live);
            all.push(difference);
        }
        let matched: BTreeSet<&str> = matched.into_values().collect();
        let others = existing.iter().filter(|(name, _)| !matched.contains(name.as_str()));
        let (uses, deletes_users) = (uses(section, &all, live), declares_identities(declared));
        for (name, old) in others {
            let used_by = uses.get(name).filter(|_| prunes);
            if section == Section::Users && (used_by.is_some() || !deletes_users) {
                let limits = compare_entry(section, name, &Entry::from(json!({})), Some(old), prunes, true);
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

/// In a file of release 0.3.0, `[users]` lists only quotas, so pruning by such a file must not delete a user.
fn declares_identities(declared: &Sections) -> bool {
    let mut users = declared.get(&Section::Users).into_iter().flatten();
    declared.contains_key(&Section::Groups)
        || declared.contains_key(&Section::Policies)
        || users.any(|(_, user)| user.fields["kind"].is_string())
}

pub type FieldsByName<'a> = BTreeMap<&'a str, &'a Value>;

/// The fields that the entries of a section have after these changes. Keys are named by their ids, where known.
pub fn afterwards<'a>(changes: &'a [EntryDifference], live: &'a LiveState, section: Section) -> FieldsByName<'a> {
    let existing = live.sections.get(&section).into_iter().flatten();
    let mut all = FieldsByName::from_iter(existing.map(|(name, entry)| (name.as_str(), &entry.fields)));
    let of_section = || changes.iter().filter(|entry| entry.section == section);
    // A new key may have the name that is the id of a pruned one, so the deletions come first.
    for entry in of_section().filter(|entry| entry.action == EntryAction::Delete) {
        all.remove(entry.name.as_str());
    }
    for entry in of_section().filter(|entry| entry.action != EntryAction::Delete) {
        let id = entry.new["id"].as_str().filter(|_| section == Section::Keys);
        all.insert(id.unwrap_or(&entry.name), &entry.new);
    }
    all
}

/// The names of a section that other entries still refer to after these changes, each with the title of one of those.
fn uses(section: Section, changes: &[EntryDifference], live: &LiveState) -> BTreeMap<String, String> {
    let referring: &[(Section, &str)] = match section {
        Section::Users => &[(Section::Keys, "user"), (Section::Buckets, "owner")],
        Section::Groups => &[(Section::Users, "groups")],
        Section::Policies => &[
            (Section::Users, "policies"),
            (Section::Groups, "policies"),
            (Section::Roles, "policies"),
        ],
        _ => &[],
    };
    let mut uses = BTreeMap::new();
    for &(other, field) in referring {
        for (name, fields) in afterwards(changes, live, other) {
            let one = fields[field].as_str().map(str::to_owned);
            for target in strings(&fields[field]).into_iter().chain(one) {
                uses.entry(target).or_insert_with(|| other.title(name));
            }
        }
    }
    uses
}

/// Any user can create a bucket under a name that an operator is about to declare, and then read what is written there.
fn unnamed_owners(entry: &EntryDifference, declared: &Sections, live: &LiveState) -> BTreeMap<String, String> {
    let buckets = match entry.section {
        Section::Buckets if live.is_operator => vec![entry.name.clone()],
        Section::Keys | Section::Roles if entry.changes("policy") => {
            // Rights in all buckets rely on no name, and would mark every bucket of every user.
            let mut patterns = allowed_buckets(&entry.new["policy"]);
            patterns.retain(|pattern| pattern != "*");
            let existing = live.sections.get(&Section::Buckets).into_iter().flatten();
            existing
                .filter(|(name, _)| patterns.iter().any(|pattern| matches(pattern, name)))
                .map(|(name, _)| name.clone())
                .collect()
        }
        _ => Vec::new(),
    };
    let with_owner = |bucket: String| {
        let owner_in = |sections: &Sections| {
            sections
                .get(&Section::Buckets)?
                .get(&bucket)?
                .fields
                .get("owner")
                .cloned()
        };
        let owner =
            owner_in(&live.sections).filter(|owner| *owner != entry.new["user"] && owner_in(declared).is_none())?;
        Some((bucket, owner.as_str()?.to_owned()))
    };
    buckets.into_iter().filter_map(with_owner).collect()
}

/// The bucket of each resource that a policy allows, with its wildcards.
pub fn allowed_buckets(policy: &Value) -> Vec<String> {
    let allowed = statements(policy)
        .into_iter()
        .filter(|statement| statement["Effect"] == "Allow");
    // A statement without `Resource` has `NotResource`.
    let resources = allowed.flat_map(|statement| list(&statement["Resource"]).unwrap_or_else(|_| vec!["*".to_owned()]));
    resources
        .filter_map(|arn| Some(arn.trim_start_matches(ARN).split('/').next()?.to_owned()))
        .collect()
}

/// The statements of a policy without their ids, which mean nothing.
pub fn statements(policy: &Value) -> Vec<Value> {
    let mut all = match &with_usual_case(policy, "Statement")["Statement"] {
        Value::Array(all) => all.iter().map(|one| with_usual_case(one, "Effect")).collect(),
        one => Vec::from_iter(one.is_object().then(|| with_usual_case(one, "Effect"))),
    };
    all.iter_mut().for_each(|statement| drop(take(statement, "Sid")));
    all
}

/// MinIO's dialect reads the names of elements in any case, so `effect` must count as `Effect`.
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

/// What finds a key without a declared id. Users choose the names of their keys, so a name alone would let any user
/// pass off a key of its own as the declared one.
pub fn name_and_user<'a>(table: &'a str, fields: &'a Value) -> (&'a str, Option<&'a str>) {
    (fields["name"].as_str().unwrap_or(table), fields["user"].as_str())
}

/// The id for each declared key that has one, or that exists.
fn match_keys<'a>(declared: &'a Entries, live: &'a Entries, mistakes: &mut Vec<Mistake>) -> BTreeMap<&'a str, &'a str> {
    let claimed: BTreeSet<&str> = declared.values().filter_map(|key| key.fields["id"].as_str()).collect();
    let mut by_name = BTreeMap::<_, Vec<&str>>::new();
    for (id, key) in live.iter().filter(|(id, _)| !claimed.contains(id.as_str())) {
        by_name.entry(name_and_user("", &key.fields)).or_default().push(id);
    }
    let (mut matched, mut seen) = (BTreeMap::new(), BTreeMap::new());
    for (table, key) in declared {
        let mut refuse = |why: String, advice: &str| {
            mistakes.push(Mistake::new(Section::Keys, table, "id", (why, advice.to_owned())));
        };
        let (id, name) = (key.fields["id"].as_str(), name_and_user(table, &key.fields));
        if let Some(other) = seen.insert(id.ok_or(name), table) {
            refuse(format!("keys.{other} is the same key"), "give each key its own id");
        }
        match (id, by_name.get(&name).map_or(&[][..], Vec::as_slice)) {
            (Some(id), _) | (None, &[id]) => drop(matched.insert(table.as_str(), id)),
            (None, []) => {}
            (None, ids) => refuse(
                format!("several keys have this name: {}", ids.join(", ")),
                "add the id of the one that you mean",
            ),
        }
    }
    matched
}

fn compare_entry(
    section: Section,
    name: &str,
    declared: &Entry,
    live: Option<&Entry>,
    prunes: bool,
    is_operator: bool,
) -> EntryDifference {
    let mut wanted = declared.fields.clone();
    let old = live.map_or_else(|| defaults(section, &declared.fields), |live| live.fields.clone());
    match section {
        Section::Buckets => add_implied_fields(name, &mut wanted, &BucketDescription::of(&old)),
        Section::Audit => add_implied_audit_fields(&mut wanted),
        // No route renames a key, and its name means nothing to the cluster.
        Section::Keys if live.is_some() => drop(take(&mut wanted, "name")),
        Section::Keys if wanted.get("name").is_none() => wanted["name"] = json!(name),
        // `rights` stands for a policy in AWS's dialect, also if it replaces one in MinIO's.
        Section::Policies if wanted["policy"] != old["policy"] && scope_of(&wanted["policy"]).is_some() => {
            imply(&mut wanted, "dialect", json!("aws"));
        }
        _ => {}
    }
    let (mut new, mut not_in_file) = (old.clone(), Vec::new());
    for field in fields_of(section) {
        let default = default_of(field.name, &old);
        let is_surplus = field.life == FieldLife::Pruned
            && old[field.name] != default
            && !declared.unset.contains_key(field.name)
            && (is_operator || !OPERATOR_FIELDS.contains(&field.name));
        match wanted.get(field.name) {
            Some(value) => new[field.name] = value.clone(),
            None if is_surplus && prunes => new[field.name] = default,
            None if is_surplus => not_in_file.push(field.name),
            None => {}
        }
    }
    let mut difference = EntryDifference {
        section,
        name: name.to_owned(),
        action: EntryAction::Change,
        old,
        new,
        not_in_file,
        kept_because: None,
        unset: declared.unset.clone(),
        unnamed_owners: BTreeMap::new(),
        references: Vec::new(),
        new_operators: Vec::new(),
    };
    // A user without a declared kind is not created: its first key implies it.
    if live.is_none() && (section != Section::Users || difference.changes("kind")) {
        difference.action = EntryAction::Create;
    } else if difference.changed_fields().next().is_none() {
        difference.action = EntryAction::Unchanged;
    }
    difference
}

fn imply(wanted: &mut Value, field: &str, value: Value) {
    if wanted.get(field).is_none() {
        wanted[field] = value;
    }
}

/// Any option turns the log on, and a log that is off has no options. It has one target at most.
fn add_implied_audit_fields(wanted: &mut Value) {
    if *wanted != json!({}) {
        imply(wanted, "enabled", json!(true));
    }
    if wanted.get("enabled") == Some(&Value::Null) {
        *wanted = defaults(Section::Audit, &Value::Null);
    }
    if wanted["bucket"].is_string() {
        imply(wanted, "webhook", Value::Null);
    }
    if wanted["webhook"].is_string() {
        imply(wanted, "bucket", Value::Null);
    }
    if wanted.get("bucket") == Some(&Value::Null) {
        imply(wanted, "prefix", Value::Null);
    }
}

/// Adds what follows from the declared fields of a bucket, so that the preview shows it. `wanted` stays JSON, because a
/// field that the file leaves out differs from one that is off.
fn add_implied_fields(name: &str, wanted: &mut Value, old: &BucketDescription) {
    let declared = BucketDescription::of(wanted);
    if declared.retention.is_some() {
        imply(wanted, "object_lock", json!(true));
    }
    if wanted["object_lock"] == true {
        imply(wanted, "versioning", json!(true));
    }
    // Versioning never returns to off.
    if wanted.get("versioning") == Some(&Value::Null) && old.versioning != VersioningState::Off {
        wanted["versioning"] = json!("suspended");
    }
    if declared.copies.is_some() && declared.copies != old.copies {
        imply(wanted, "read_quorum", json!(declared.majority()));
        imply(wanted, "write_quorum", json!(declared.majority()));
    }
    if declared.object_ownership.as_deref() == Some(NO_ACLS) {
        imply(wanted, "acl", Value::Null);
    }
    if wanted["public"] == false {
        if is_public_policy(name, &old.policy) {
            imply(wanted, "policy", Value::Null);
        }
        if is_public_acl(&old.acl) {
            imply(wanted, "acl", Value::Null);
        }
        take(wanted, "public");
    }
}

fn undeclared(section: Section, name: &str, live: &Entry, used_by: Option<&String>, prunes: bool) -> EntryDifference {
    let kept_because = (live.kept_because.clone()).or_else(|| used_by.map(|title| format!("{title} refers to it")));
    let is_deleted = prunes && kept_because.is_none();
    EntryDifference {
        section,
        name: name.to_owned(),
        action: if is_deleted {
            EntryAction::Delete
        } else {
            EntryAction::NotInFile
        },
        old: live.fields.clone(),
        new: live.fields.clone(),
        not_in_file: Vec::new(),
        kept_because: kept_because.filter(|_| prunes),
        unset: BTreeMap::new(),
        unnamed_owners: BTreeMap::new(),
        references: Vec::new(),
        new_operators: Vec::new(),
    }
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
