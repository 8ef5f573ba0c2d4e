//! Orders the requests that carry out a difference. This is pure.
//!
//! **Invariants.** Rights are taken away before any are given, so no step allows what neither the old nor the new state
//! allows. Where two entries each change in one request that may both give and take, no order ensures that, and
//! `overlaps.rs` warns. Each step writes only fields that the file names, so that a second run completes an interrupted one.
//!
//! **Weak**: a new bucket is empty, but has no policy for a moment. An interim state has the denials of both sides, so it
//! may exceed a limit that each side keeps; the run then stops.

use std::collections::BTreeSet;

use holdfast_s3::configuration::compatibility::COMPATIBILITY;
use holdfast_s3::configuration::cors::CORS;
use holdfast_s3::configuration::encryption::ENCRYPTION;
use holdfast_s3::configuration::lifecycle::LIFECYCLE;
use holdfast_s3::configuration::logging::LOGGING;
use holdfast_s3::configuration::notification::NOTIFICATION;
use holdfast_s3::configuration::quota::QUOTA;
use holdfast_s3::configuration::replication::REPLICATION;
use holdfast_s3::configuration::tags::BUCKET_TAGS;
use holdfast_s3::configuration::website::WEBSITE;
use holdfast_s3::configuration::{ConfigurationKind, KINDS};
use holdfast_s3::policy::dialect::{AdminRights, Dialect, translate};
use holdfast_s3::policy::public_access::SWITCHES;
use serde_json::{Value, json};

use super::description::BucketDescription;
use super::difference::{ChangedReference, EntryAction, EntryDifference, is_public_acl, is_public_policy, statements};
use super::grammar::{IDENTITY_FIELDS, defaults_fields};
use super::identities::dialect_of;
use super::short_forms::{joined_lifecycle, may_allow_more};
use super::state::{Section, or_null, strings};
use super::values::tag_set;

/// How many buckets a user without a limit may own.
const USER_BUCKETS_DEFAULT: u64 = 1_000;

/// One request. What it does not carry comes from the entry's new fields.
#[derive(PartialEq, Debug)]
pub enum ChangeStep {
    /// Creates or replaces an entry that the cluster takes whole.
    Set,
    Delete,
    CreateBucket,
    /// With this policy.
    CreateKey(Value),
    Secret,
    Policy(Value),
    /// The user of a key, or the owner of a bucket.
    User,
    Enabled(bool),
    /// Creates a user or group.
    CreateIdentity,
    /// Gives a user or group these values, in those of its fields that the file changes.
    Grants(Value),
    /// Stores this policy, in this dialect, as a named one.
    NamedPolicy(Value, Value),
    /// With this limit on buckets.
    UserQuota(Value),
    UserKeyLimit,
    Versioning,
    Configuration(&'static str, Value),
    ObjectOwnership,
    Acl,
    PublicAccessBlock(Value),
    UnsignedWrites(bool),
}

/// The steps of one entry in one phase, in their order.
pub struct EntrySteps<'a> {
    pub entry: &'a EntryDifference,
    pub steps: Vec<ChangeStep>,
}

/// The entries of one phase do not depend on each other. Changes of the layout are no steps.
pub fn phases(all: &[EntryDifference]) -> Vec<Vec<EntrySteps<'_>>> {
    let waits =
        (all.iter()).any(|entry| changes_bucket_access(entry) || changes_mixed_reference(entry) || changes_role(entry));
    let needed = NeededNames::of(all);
    let key = |key: &EntryDifference| key_steps(key, waits, &needed);
    let phase = |sections: &[Section], steps: &dyn Fn(&EntryDifference) -> Vec<ChangeStep>| {
        let entries = all
            .iter()
            .filter(|entry| entry.has_work() && sections.contains(&entry.section));
        let planned = entries.map(|entry| EntrySteps {
            entry,
            steps: steps(entry),
        });
        planned.filter(|planned| !planned.steps.is_empty()).collect::<Vec<_>>()
    };
    let set =
        |entry: &EntryDifference| Vec::from_iter((entry.action != EntryAction::Delete).then_some(ChangeStep::Set));
    let delete =
        |entry: &EntryDifference| Vec::from_iter((entry.action == EntryAction::Delete).then_some(ChangeStep::Delete));
    let defaults = |entry: &EntryDifference| {
        let has_work = defaults_fields().any(|field| entry.changes(field));
        Vec::from_iter(has_work.then_some(ChangeStep::Set))
    };
    let rights = [
        Section::Keys,
        Section::Users,
        Section::Groups,
        Section::Roles,
        Section::Policies,
        Section::Oidc,
    ];
    let changes_rights = |entry: &&EntryDifference| entry.has_work() && rights.contains(&entry.section);
    let policy_waits = waits || all.iter().filter(changes_rights).count() > 1;
    // A provider's groups get a named policy as soon as it exists, so a new one must allow nothing at first.
    let names_policies = |entry: &EntryDifference| entry.has_work() && entry.old["groups_name_policies"] == true;
    let new_policy_waits = waits || all.iter().any(names_policies);
    let policy = |policy: &EntryDifference| match policy.action {
        EntryAction::Create => policy_steps(policy, new_policy_waits),
        _ => policy_steps(policy, policy_waits),
    };
    let holders = [Section::Groups, Section::Users];
    vec![
        phase(&[Section::Roles], &delete),
        phase(&[Section::Cluster], &defaults),
        phase(&[Section::EncryptionKeys, Section::Webhooks, Section::Remotes], &set),
        phase(&[Section::Policies], &|entry| policy(entry).0),
        phase(&[Section::Groups], &creation_steps),
        phase(&holders, &|holder| grants_steps(holder, 0)),
        // A key of a user that does not exist yet would imply a tenant.
        phase(&[Section::Users], &creation_steps),
        phase(&[Section::Keys], &|entry| key(entry).0),
        phase(&[Section::Users], &|user| user_steps(user).0),
        phase(&[Section::Buckets], &bucket_steps),
        phase(&[Section::Buckets], &logging_steps),
        phase(&[Section::Audit], &set),
        phase(&[Section::Users], &|user| user_steps(user).1),
        phase(&holders, &|holder| grants_steps(holder, 1)),
        phase(&holders, &|holder| grants_steps(holder, 2)),
        phase(&holders, &|holder| grants_steps(holder, 3)),
        phase(&[Section::Keys], &|entry| key(entry).1),
        phase(&[Section::Oidc], &set),
        phase(&[Section::Roles], &set),
        phase(&[Section::Buckets, Section::Keys], &delete),
        phase(&[Section::Oidc, Section::Webhooks, Section::Remotes], &delete),
        phase(&[Section::Policies], &|entry| policy(entry).1),
        phase(&[Section::Users], &delete),
        phase(&[Section::Groups], &delete),
        phase(&[Section::Policies], &delete),
    ]
}

/// Whether the policy, the grants or the public access block of an existing bucket change.
pub fn changes_bucket_access(entry: &EntryDifference) -> bool {
    if (entry.section, entry.action) != (Section::Buckets, EntryAction::Change) {
        return false;
    }
    let (old, new) = entry.bucket();
    old.policy != new.policy || changes_grants(&old, &new) || old.block_public_access != new.block_public_access
}

/// Whether an existing bucket may allow less afterwards.
pub fn restricts_bucket(entry: &EntryDifference) -> bool {
    changes_bucket_access(entry) && {
        let (old, new) = entry.bucket();
        changes_grants(&old, &new) || narrower_than_both(&old.policy, &new.policy) != old.policy
    }
}

/// Whether an existing user or group gains or loses a policy or a group that both allows and denies.
pub fn changes_mixed_reference(entry: &EntryDifference) -> bool {
    matches!(entry.section, Section::Users | Section::Groups)
        && entry.action == EntryAction::Change
        && entry.references.iter().any(|one| one.allows && one.denies)
}

/// Whether an existing role gets other rights, or trusts others.
pub fn changes_role(entry: &EntryDifference) -> bool {
    (entry.section, entry.action) == (Section::Roles, EntryAction::Change)
        && ["trust", "policy", "policies"].iter().any(|field| entry.changes(field))
}

/// The names that the steps of buckets and users refer to. The cluster refuses such a step if no key or user has the name.
pub struct NeededNames<'a> {
    /// The new owners, policies and ACLs of buckets, as one text in which names are searched. After a false match, the key
    /// is created early, and the preview warns if that can give it more rights.
    of_buckets: String,
    changed_users: BTreeSet<&'a str>,
    /// The users that exist without any new key.
    existing_users: BTreeSet<&'a str>,
}

impl<'a> NeededNames<'a> {
    pub fn of(all: &'a [EntryDifference]) -> Self {
        let (mut of_buckets, mut changed_users, mut existing_users) = (String::new(), BTreeSet::new(), BTreeSet::new());
        for entry in all {
            match entry.section {
                Section::Buckets => {
                    let changed = ["owner", "policy", "acl"].into_iter().filter(|it| entry.changes(it));
                    of_buckets.extend(changed.map(|field| entry.new[field].to_string()));
                }
                Section::Users if !entry.new["kind"].is_null() => existing_users.extend([entry.name.as_str()]),
                Section::Users => changed_users.extend(entry.has_work().then_some(entry.name.as_str())),
                Section::Keys if !entry.changes("user") => existing_users.extend(entry.old["user"].as_str()),
                _ => {}
            }
        }
        Self {
            of_buckets,
            changed_users,
            existing_users,
        }
    }

    /// Whether a new key must exist before the buckets change, because they name it or the tenant that it implies.
    pub fn include(&self, key: &EntryDifference) -> bool {
        let tenant = key.new["user"].as_str().filter(|it| !self.existing_users.contains(it));
        tenant.is_some_and(|it| self.changed_users.contains(it))
            || (key.new["id"].as_str().into_iter().chain(tenant)).any(|name| self.of_buckets.contains(name))
    }
}

/// The steps before the buckets change, and those afterwards. With `waits`, a key gains nothing before then.
fn key_steps(key: &EntryDifference, waits: bool, needed: &NeededNames<'_>) -> (Vec<ChangeStep>, Vec<ChangeStep>) {
    let (mut before, mut after) = (Vec::new(), Vec::new());
    let (old, new) = (&key.old["policy"], &key.new["policy"]);
    match key.action {
        // Buckets may name the key, so it must exist first.
        EntryAction::Create if waits && !new.is_null() => {
            return (
                vec![ChangeStep::CreateKey(deny_all())],
                vec![ChangeStep::Policy(new.clone())],
            );
        }
        // The file names no policy, so a second run would not remove an interim one.
        EntryAction::Create if waits && !needed.include(key) => {
            return (before, vec![ChangeStep::CreateKey(Value::Null)]);
        }
        EntryAction::Create => return (vec![ChangeStep::CreateKey(new.clone())], after),
        EntryAction::Delete => return (vec![ChangeStep::Enabled(false)], after),
        _ => {}
    }
    if key.changes("disabled") && key.new["disabled"] == true {
        before.push(ChangeStep::Enabled(false));
    }
    // Whoever has the old secret must not get the new rights.
    if key.changes("secret") {
        before.push(ChangeStep::Secret);
    }
    if old != new && (waits || key.changes("user")) {
        let interim = interim_limit(old, new);
        after.extend((interim != *new).then(|| ChangeStep::Policy(new.clone())));
        before.extend((interim != *old).then_some(ChangeStep::Policy(interim)));
    } else if old != new {
        before.push(ChangeStep::Policy(new.clone()));
    }
    if key.changes("user") {
        before.push(ChangeStep::User);
    }
    if key.changes("disabled") && key.new["disabled"] != true {
        after.push(ChangeStep::Enabled(true));
    }
    (before, after)
}

/// A key's policy or a boundary that allows only what both allow. Null sets no limit.
fn interim_limit(old: &Value, new: &Value) -> Value {
    match (old, new) {
        (Value::Null, only) | (only, Value::Null) => only.clone(),
        _ => Some(narrower_than_both(old, new))
            .filter(Value::is_object)
            .unwrap_or_else(deny_all),
    }
}

/// The steps before all other rights change, and those afterwards. With `waits`, the policy gains nothing before then.
fn policy_steps(policy: &EntryDifference, waits: bool) -> (Vec<ChangeStep>, Vec<ChangeStep>) {
    let (old, new) = (&policy.old["policy"], &policy.new["policy"]);
    let last = vec![ChangeStep::NamedPolicy(new.clone(), policy.new["dialect"].clone())];
    let interim = match policy.action {
        EntryAction::Delete => return (Vec::new(), Vec::new()),
        _ if !waits => return (last, Vec::new()),
        EntryAction::Create => interim_named_policy(old, new),
        // The file may not name the text, so a second run could not restore it after an interim one.
        _ if old == new && policy.changes("dialect") => return (Vec::new(), last),
        // The statements of two dialects cannot stand in one text.
        _ if policy.changes("dialect") => {
            return (
                vec![ChangeStep::NamedPolicy(between_dialects(&policy.old), json!("aws"))],
                last,
            );
        }
        _ if !may_allow_more(old, new) => return (last, Vec::new()),
        _ if !may_allow_more(new, old) => return (Vec::new(), last),
        _ => interim_named_policy(old, new),
    };
    if interim == *new {
        return (last, Vec::new());
    }
    let first = (interim != *old).then(|| ChangeStep::NamedPolicy(interim, policy.new["dialect"].clone()));
    (Vec::from_iter(first), last)
}

/// A named policy that allows only what both allow.
fn interim_named_policy(old: &Value, new: &Value) -> Value {
    Some(narrower_than_both(old, new))
        .filter(Value::is_object)
        .unwrap_or_else(allow_nothing)
}

/// A policy in AWS's dialect that denies all of S3 and STS, and elsewhere only what the old one denies. A `Deny` of
/// everything would end the rights of an operator that holds the policy, and it may be the one that applies the file.
pub(super) fn between_dialects(old: &Value) -> Value {
    let stop = json!({ "Effect": "Deny", "Action": ["s3:*", "sts:*"], "Resource": "*" });
    let mut kept = Vec::new();
    if dialect_of(old) == Dialect::Aws {
        kept = statements(&old["policy"]);
        kept.retain(|statement| statement["Effect"] != "Allow" && *statement != stop);
    } else if translate(&old["policy"].to_string(), Dialect::Minio).is_ok_and(|it| it.admin == AdminRights::Denied) {
        return deny_all();
    }
    kept.push(stop);
    json!({ "Version": "2012-10-17", "Statement": kept })
}

/// The steps of a new user or group.
fn creation_steps(holder: &EntryDifference) -> Vec<ChangeStep> {
    if holder.action != EntryAction::Create {
        return Vec::new();
    }
    let mut steps = vec![ChangeStep::CreateIdentity];
    // The cluster gives full access to a new tenant that names no policy. It must lose that before it has a key.
    if holder.new["kind"] == "tenant" && holder.new["policies"].is_null() {
        steps.push(ChangeStep::Grants(holder.new.clone()));
    }
    steps
}

/// The step of an existing user or group in one of four stages. Stage 0 only takes rights away. Stage 1 adds the
/// policies and groups that deny something but also allow something, and stage 2 removes such ones. Only then stage 3 adds
/// the other rights and lifts the old denials, so a `Deny` that moves between a user and its group always holds.
fn grants_steps(holder: &EntryDifference, stage: usize) -> Vec<ChangeStep> {
    let (old, new) = (&holder.old, &holder.new);
    if holder.action != EntryAction::Change || !IDENTITY_FIELDS.iter().any(|field| holder.changes(field)) {
        return Vec::new();
    }
    let grants = |fields: &Value| Value::from_iter(IDENTITY_FIELDS.map(|field| (field, fields[field].clone())));
    let narrowed = |is_due: fn(&ChangedReference) -> bool| {
        let mut fields = grants(old);
        for one in holder.references.iter().filter(|one| is_due(one)) {
            let mut names = BTreeSet::from_iter(strings(&fields[one.list]));
            names.retain(|name| *name != one.name);
            names.extend(one.is_added.then(|| one.name.clone()));
            fields[one.list] = or_null(json!(names));
        }
        let (of_old, of_new) = (&old["inline_policies"], &new["inline_policies"]);
        let inline = [of_old, of_new].into_iter().filter_map(Value::as_object).flatten();
        let inline = inline.map(|(name, _)| (name.clone(), narrower_than_both(&of_old[name], &of_new[name])));
        fields["inline_policies"] = or_null(inline.filter(|(_, policy)| !policy.is_null()).collect());
        fields["boundary"] = interim_limit(&old["boundary"], &new["boundary"]);
        fields["disabled"] = or_null(json!(old["disabled"] == true || new["disabled"] == true));
        fields
    };
    let states = [
        grants(old),
        narrowed(|one| if one.is_added { !one.allows } else { !one.denies }),
        narrowed(|one| {
            if one.is_added {
                !one.allows || one.denies
            } else {
                !one.denies
            }
        }),
        narrowed(|one| {
            if one.is_added {
                !one.allows || one.denies
            } else {
                one.allows || !one.denies
            }
        }),
        grants(new),
    ];
    let next = &states[stage + 1];
    Vec::from_iter((states[stage] != *next).then(|| ChangeStep::Grants(next.clone())))
}

/// A lower limit on buckets comes afterwards, because it would keep the user from getting its declared buckets.
fn user_steps(user: &EntryDifference) -> (Vec<ChangeStep>, Vec<ChangeStep>) {
    let (old, new) = (&user.old["max_buckets"], &user.new["max_buckets"]);
    let is_lower = new.as_u64().unwrap_or(USER_BUCKETS_DEFAULT) < old.as_u64().unwrap_or(USER_BUCKETS_DEFAULT);
    let mut before = Vec::from_iter(user.changes("max_keys").then_some(ChangeStep::UserKeyLimit));
    if user.changes("quota") || user.changes("quota_objects") || (old != new && !is_lower) {
        before.push(ChangeStep::UserQuota(if is_lower { old } else { new }.clone()));
    }
    (
        before,
        Vec::from_iter(is_lower.then(|| ChangeStep::UserQuota(new.clone()))),
    )
}

fn bucket_steps(bucket: &EntryDifference) -> Vec<ChangeStep> {
    let (old, new) = &bucket.bucket();
    let BucketDescription {
        // `CreateBucket` and the change of the layout carry these.
        copies: _,
        erasure: _,
        read_quorum: _,
        write_quorum: _,
        mode: _,
        conflict: _,
        sloppy: _,
        replica: _,
        // These are part of `documents`.
        quota: _,
        quota_objects: _,
        encryption: _,
        expire: _,
        keep_versions: _,
        abort_uploads: _,
        lifecycle: _,
        tags: _,
        cors: _,
        compatibility: _,
        website: _,
        notification: _,
        replication: _,
        logging: _,
        // The steps below compare these.
        owner,
        versioning,
        object_lock,
        retention,
        object_ownership,
        acl,
        block_public_access,
        unsigned_writes,
        policy,
    } = new;
    let mut steps = Vec::new();
    let mut add = |is_needed: bool, step: ChangeStep| steps.extend(is_needed.then_some(step));
    let block_step = |switches: &[String]| ChangeStep::PublicAccessBlock(or_null(json!(switches)));
    add(bucket.action == EntryAction::Create, ChangeStep::CreateBucket);
    add(
        old.unsigned_writes && !unsigned_writes,
        ChangeStep::UnsignedWrites(false),
    );
    let block = interim_block(&bucket.name, old, new);
    add(block != old.block_public_access, block_step(&block));
    // Versioning comes before expiry, so that no rule deletes objects before their versions are kept.
    add(
        (*versioning, *object_lock, *retention) != (old.versioning, old.object_lock, old.retention),
        ChangeStep::Versioning,
    );
    for (kind, document) in changed_configurations(old, new) {
        add(
            kind.name != LOGGING.name,
            ChangeStep::Configuration(kind.name, document),
        );
    }
    let mut interim_policy = old.policy.clone();
    if *policy != old.policy && changes_grants(old, new) {
        interim_policy = narrower_than_both(&old.policy, policy);
        add(interim_policy != old.policy, ChangeStep::Policy(interim_policy.clone()));
    }
    // An ACL that is to go must not outlast the change of the owner.
    add(*acl != old.acl && acl.is_empty(), ChangeStep::Acl);
    add(*owner != old.owner, ChangeStep::User);
    add(*object_ownership != old.object_ownership, ChangeStep::ObjectOwnership);
    add(*acl != old.acl && !acl.is_empty(), ChangeStep::Acl);
    add(*policy != interim_policy, ChangeStep::Policy(policy.clone()));
    add(*block_public_access != block, block_step(block_public_access));
    add(
        *unsigned_writes && !old.unsigned_writes,
        ChangeStep::UnsignedWrites(true),
    );
    steps
}

fn changes_grants(old: &BucketDescription, new: &BucketDescription) -> bool {
    old.owner != new.owner || old.object_ownership != new.object_ownership || old.acl != new.acl
}

/// The target of an access log must exist, and have its owner.
fn logging_steps(bucket: &EntryDifference) -> Vec<ChangeStep> {
    let (old, new) = bucket.bucket();
    Vec::from_iter((old.logging != new.logging).then_some(ChangeStep::Configuration(LOGGING.name, new.logging)))
}

/// The document of each kind, in the order in which they are stored. Lifecycle comes last, so that nothing is deleted if
/// another document is refused.
fn documents(bucket: &BucketDescription) -> [(&'static ConfigurationKind, Value); KINDS.len()] {
    let limits = [("Bytes", bucket.quota), ("Objects", bucket.quota_objects)];
    let limits = limits.into_iter().filter_map(|(name, limit)| Some((name, limit?)));
    let days = [bucket.expire, bucket.keep_versions, bucket.abort_uploads];
    [
        (QUOTA, or_null(limits.collect())),
        (BUCKET_TAGS, tag_set(&json!(bucket.tags))),
        (ENCRYPTION, bucket.encryption.clone()),
        (CORS, bucket.cors.clone()),
        (COMPATIBILITY, bucket.compatibility.clone()),
        (WEBSITE, bucket.website.clone()),
        (NOTIFICATION, bucket.notification.clone()),
        (REPLICATION, bucket.replication.clone()),
        (LOGGING, bucket.logging.clone()),
        (LIFECYCLE, joined_lifecycle(days, &bucket.lifecycle)),
    ]
}

/// The documents to store. Null removes one.
pub fn changed_configurations(
    old: &BucketDescription,
    new: &BucketDescription,
) -> Vec<(&'static ConfigurationKind, Value)> {
    let pairs = documents(old).into_iter().zip(documents(new));
    pairs
        .filter_map(|((_, old), (kind, new))| (old != new).then_some((kind, new)))
        .collect()
}

/// The switches of the public access block that would refuse the bucket's new policy or ACL.
pub fn switches_in_the_way(name: &str, old: &BucketDescription, new: &BucketDescription) -> Vec<&'static str> {
    let opens_acl = old.acl != new.acl && is_public_acl(&new.acl);
    let opens_policy = old.policy != new.policy && is_public_policy(name, &new.policy);
    let switches = [(opens_acl, "BlockPublicAcls"), (opens_policy, "BlockPublicPolicy")];
    switches
        .into_iter()
        .filter_map(|(opens, switch)| opens.then_some(switch))
        .collect()
}

/// All switches that are on before or afterwards, as far as they allow the other steps.
fn interim_block(name: &str, old: &BucketDescription, new: &BucketDescription) -> Vec<String> {
    let either = || old.block_public_access.iter().chain(&new.block_public_access);
    let in_the_way = switches_in_the_way(name, old, new);
    let is_on = |switch: &&str| either().any(|name| name == switch) && !in_the_way.contains(switch);
    SWITCHES.into_iter().filter(is_on).map(str::to_owned).collect()
}

fn deny_all() -> Value {
    json!({ "Version": "2012-10-17", "Statement": [{ "Effect": "Deny", "Action": "*", "Resource": "*" }] })
}

/// A policy needs a statement. A `Deny` would also end what the other policies of its users allow.
fn allow_nothing() -> Value {
    let never = json!({ "DateLessThan": { "aws:CurrentTime": "2000-01-01T00:00:00Z" } });
    let statement =
        json!({ "Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::*", "Condition": never });
    json!({ "Version": "2012-10-17", "Statement": [statement] })
}

/// A policy with what both allow, and with what either denies. It is null if no statement is left.
fn narrower_than_both(old: &Value, new: &Value) -> Value {
    let (of_old, of_new) = (statements(old), statements(new));
    let denies = |statement: &Value| statement["Effect"] != "Allow";
    let mut kept = of_new.clone();
    kept.retain(|statement| denies(statement) || of_old.contains(statement));
    kept.extend(
        of_old
            .iter()
            .filter(|old| denies(old) && !of_new.contains(old))
            .cloned(),
    );
    match kept {
        kept if kept == of_new => new.clone(),
        kept if kept == of_old => old.clone(),
        kept if kept.is_empty() => Value::Null,
        kept => json!({ "Version": "2012-10-17", "Statement": kept }),
    }
}
