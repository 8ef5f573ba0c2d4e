//! Orders the requests that carry out a difference. This is pure.
//!
//! **Invariants.** Rights are taken away before any are given, so no step allows what neither the old nor the new state
//! allows. Where two entries each change in one request that may both give and take, no order ensures that, and
//! `overlaps.rs` warns. Each step writes only fields that the file names, so that a second run completes an interrupted one.
//!
//! **Weak**: a new bucket is empty, but has no policy for a moment. An interim state has the denials of both sides, so it
//! may exceed a limit that each side keeps; the run then stops.

use std::collections::BTreeSet;

use holdfast_client::types::identity::TENANT;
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

use super::difference::{ChangedReference, EntryAction, EntryDifference, is_public_acl, is_public_policy, statements};
use super::grammar::{FieldKind, FieldRule};
use super::identities::dialect_of;
use super::short_forms::{joined_lifecycle, may_allow_more};
use super::state::or_null;
use super::tables::{
    BucketFields, EntrySides, IdentityGrants, KeyFields, PolicyFields, ProviderFields, RoleFields, Section,
    TableFields, UserFields,
};
use super::values::tag_set;

/// How many buckets a user without a limit may own.
const USER_BUCKETS_DEFAULT: u64 = 1_000;

/// One REST request that `apply` plans. Values that it does not carry come from the new fields of its entry.
#[derive(PartialEq, Debug)]
pub enum ChangeStep {
    /// Creates or replaces an entry whose fields are all sent in one request.
    Set,
    Delete,
    CreateBucket,
    /// Creates an access key with the given policy.
    CreateKey(Value),
    Secret,
    Policy(Value),
    /// Sets the user of a key, or the owner of a bucket.
    User,
    Enabled(bool),
    /// Creates a user or group.
    CreateIdentity,
    /// Sets the grants of a user or group to the given values, but only in the fields that the file changes.
    Grants(IdentityGrants),
    /// Stores a named policy with the given text and dialect.
    NamedPolicy(Value, Option<String>),
    /// Sets a user's quota. The value is the limit on the number of buckets.
    UserQuota(Option<u64>),
    UserKeyLimit,
    Versioning,
    Configuration(&'static str, Value),
    ObjectOwnership,
    Acl,
    PublicAccessBlock(Vec<String>),
    UnsignedWrites(bool),
}

/// The requests that `apply` sends for one key, user or policy: those of an early phase, and those of a late one.
type SplitSteps = (Vec<ChangeStep>, Vec<ChangeStep>);

/// The requests, in order, that one phase of `apply` sends for one bucket, key or other entry.
pub struct EntrySteps<'a> {
    pub entry: &'a EntryDifference,
    pub steps: Vec<ChangeStep>,
}

/// Groups the requests of `apply`, except layout changes, into phases within which entries may change concurrently.
pub fn phases(all: &[EntryDifference]) -> Vec<Vec<EntrySteps<'_>>> {
    let waits =
        (all.iter()).any(|entry| changes_bucket_access(entry) || changes_mixed_reference(entry) || changes_role(entry));
    let needed = NeededNames::of(all);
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
        let has_work = entry.changed_fields().any(|field| !field.is(FieldRule::Layout));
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
    // An OpenID provider's groups get a policy of their name at once, so a new policy must allow nothing at first.
    let providers = all.iter().filter(|entry| entry.has_work());
    let new_policy_waits =
        waits || (providers.filter_map(|it| ProviderFields::of(&it.old))).any(|old| old.groups_name_policies);
    let split = |entry: &EntryDifference| match (entry.sides(), entry.action) {
        (EntrySides::Keys(old, new), action) => key_steps(action, old, new, waits, &needed),
        (EntrySides::Users(old, new), _) => user_steps(old, new),
        (EntrySides::Policies(old, new), EntryAction::Create) => policy_steps(entry.action, old, new, new_policy_waits),
        (EntrySides::Policies(old, new), action) => policy_steps(action, old, new, policy_waits),
        (EntrySides::Buckets(old, new), _) => (bucket_steps(entry, old, new), logging_steps(old, new)),
        _ => SplitSteps::default(),
    };
    let early = |entry: &EntryDifference| split(entry).0;
    let late = |entry: &EntryDifference| split(entry).1;
    let holders = [Section::Groups, Section::Users];
    vec![
        phase(&[Section::Roles], &delete),
        phase(&[Section::Cluster], &defaults),
        phase(&[Section::EncryptionKeys, Section::Webhooks, Section::Remotes], &set),
        phase(&[Section::Policies], &early),
        phase(&[Section::Groups], &creation_steps),
        phase(&holders, &|holder| grants_steps(holder, 0)),
        // Users are created before keys, because the key of an unknown user would implicitly create a tenant.
        phase(&[Section::Users], &creation_steps),
        phase(&[Section::Keys], &early),
        phase(&[Section::Users], &early),
        phase(&[Section::Buckets], &early),
        phase(&[Section::Buckets], &late),
        phase(&[Section::Audit], &set),
        phase(&[Section::Users], &late),
        phase(&holders, &|holder| grants_steps(holder, 1)),
        phase(&holders, &|holder| grants_steps(holder, 2)),
        phase(&holders, &|holder| grants_steps(holder, 3)),
        phase(&[Section::Keys], &late),
        phase(&[Section::Oidc], &set),
        phase(&[Section::Roles], &set),
        phase(&[Section::Buckets, Section::Keys], &delete),
        phase(&[Section::Oidc, Section::Webhooks, Section::Remotes], &delete),
        phase(&[Section::Policies], &late),
        phase(&[Section::Users], &delete),
        phase(&[Section::Groups], &delete),
        phase(&[Section::Policies], &delete),
    ]
}

/// Whether the policy, the grants or the public access block of an existing bucket change.
pub fn changes_bucket_access(entry: &EntryDifference) -> bool {
    let bucket = entry
        .of::<BucketFields>()
        .filter(|_| entry.action == EntryAction::Change);
    bucket.is_some_and(|(old, new)| {
        old.policy != new.policy || changes_grants(old, new) || old.block_public_access != new.block_public_access
    })
}

/// Whether an existing bucket may allow less afterwards.
pub fn restricts_bucket(entry: &EntryDifference) -> bool {
    let bucket = entry.of::<BucketFields>().filter(|_| changes_bucket_access(entry));
    bucket.is_some_and(|(old, new)| {
        changes_grants(old, new) || narrower_than_both(&old.policy, &new.policy) != old.policy
    })
}

/// Whether an existing user or group gains or loses a policy or a group that both allows and denies.
pub fn changes_mixed_reference(entry: &EntryDifference) -> bool {
    matches!(entry.section, Section::Users | Section::Groups)
        && entry.action == EntryAction::Change
        && entry.references.iter().any(|one| one.allows && one.denies)
}

/// Whether the rights or the trust list of an existing role change.
pub fn changes_role(entry: &EntryDifference) -> bool {
    let role = entry.of::<RoleFields>().filter(|_| entry.action == EntryAction::Change);
    role.is_some_and(|(old, new)| old.trust != new.trust || old.policy != new.policy || old.policies != new.policies)
}

/// The names of keys and users that changes of buckets and users refer to, and that must therefore exist first.
pub struct NeededNames<'a> {
    /// The new owners, policies and ACLs of buckets, joined into one text that is searched for key ids and user names.
    /// A false match only creates a key early, and the preview warns if that can give it more rights.
    of_buckets: String,
    changed_users: BTreeSet<&'a str>,
    /// The users that exist without any new key.
    existing_users: BTreeSet<&'a str>,
}

impl<'a> NeededNames<'a> {
    pub fn of(all: &'a [EntryDifference]) -> Self {
        let (mut of_buckets, mut changed_users, mut existing_users) = (String::new(), BTreeSet::new(), BTreeSet::new());
        for entry in all {
            match entry.sides() {
                EntrySides::Buckets(..) => {
                    let changed = (entry.changed_fields())
                        .filter(|field| matches!(field.kind, FieldKind::User | FieldKind::Policy | FieldKind::Acl));
                    of_buckets.extend(changed.map(|field| entry.new.get(field).to_string()));
                }
                EntrySides::Users(_, new) if new.kind.is_some() => existing_users.extend([entry.name.as_str()]),
                EntrySides::Users(..) => changed_users.extend(entry.has_work().then_some(entry.name.as_str())),
                EntrySides::Keys(old, new) if old.user == new.user => existing_users.extend(old.user.as_deref()),
                _ => {}
            }
        }
        Self {
            of_buckets,
            changed_users,
            existing_users,
        }
    }

    /// Whether a new access key must exist early, because other changes name it or the tenant that it creates.
    pub fn include(&self, key: &KeyFields) -> bool {
        let tenant = key.user.as_deref().filter(|it| !self.existing_users.contains(it));
        tenant.is_some_and(|it| self.changed_users.contains(it))
            || (key.id.as_deref().into_iter().chain(tenant)).any(|name| self.of_buckets.contains(name))
    }
}

/// The requests for an access key before and after the buckets change. With `waits`, it gains rights only afterwards.
fn key_steps(action: EntryAction, old: &KeyFields, new: &KeyFields, waits: bool, needed: &NeededNames) -> SplitSteps {
    let (mut before, mut after) = SplitSteps::default();
    let (create, last) = (ChangeStep::CreateKey, ChangeStep::Policy(new.policy.clone()));
    match action {
        // Creates the access key early, as buckets may name it, but with a deny-all policy until they have changed.
        EntryAction::Create if waits && !new.policy.is_null() => return (vec![create(deny_all())], vec![last]),
        // Creates a key without a policy late, as a rerun after an interruption would not remove a temporary policy.
        EntryAction::Create if waits && !needed.include(new) => return (before, vec![create(Value::Null)]),
        EntryAction::Create => return (vec![create(new.policy.clone())], after),
        EntryAction::Delete => return (vec![ChangeStep::Enabled(false)], after),
        _ => {}
    }
    before.extend((!old.disabled && new.disabled).then_some(ChangeStep::Enabled(false)));
    // The secret changes before the policy, because whoever has the old secret must not get the new rights.
    before.extend((old.secret != new.secret).then_some(ChangeStep::Secret));
    if old.policy != new.policy && (waits || old.user != new.user) {
        let interim = interim_limit(&old.policy, &new.policy);
        after.extend((interim != new.policy).then_some(last));
        before.extend((interim != old.policy).then_some(ChangeStep::Policy(interim)));
    } else if old.policy != new.policy {
        before.push(last);
    }
    before.extend((old.user != new.user).then_some(ChangeStep::User));
    after.extend((old.disabled && !new.disabled).then_some(ChangeStep::Enabled(true)));
    (before, after)
}

/// A key's policy or a boundary that allows only what both `old` and `new` allow. Null sets no limit.
fn interim_limit(old: &Value, new: &Value) -> Value {
    match (old, new) {
        (Value::Null, only) | (only, Value::Null) => only.clone(),
        _ => Some(narrower_than_both(old, new))
            .filter(Value::is_object)
            .unwrap_or_else(deny_all),
    }
}

/// The requests for a named policy before and after all other rights change. With `waits`, it widens only afterwards.
fn policy_steps(action: EntryAction, old: &PolicyFields, new: &PolicyFields, waits: bool) -> SplitSteps {
    let step = |policy: Value| ChangeStep::NamedPolicy(policy, new.dialect.clone());
    let last = vec![step(new.policy.clone())];
    let interim = match action {
        EntryAction::Delete => return SplitSteps::default(),
        _ if !waits => return (last, Vec::new()),
        EntryAction::Create => interim_named_policy(&old.policy, &new.policy),
        // If only the dialect changes, sets no temporary policy: the file may lack the text that a rerun must restore.
        _ if old.policy == new.policy && old.dialect != new.dialect => return (Vec::new(), last),
        // One policy cannot mix two dialects, so a change of dialect goes through a policy that only denies.
        _ if old.dialect != new.dialect => {
            let first = ChangeStep::NamedPolicy(between_dialects(old), Some("aws".to_owned()));
            return (vec![first], last);
        }
        _ if !may_allow_more(&old.policy, &new.policy) => return (last, Vec::new()),
        _ if !may_allow_more(&new.policy, &old.policy) => return (Vec::new(), last),
        _ => interim_named_policy(&old.policy, &new.policy),
    };
    if interim == new.policy {
        return (last, Vec::new());
    }
    (Vec::from_iter((interim != old.policy).then(|| step(interim))), last)
}

/// A named policy that allows only what both `old` and `new` allow.
fn interim_named_policy(old: &Value, new: &Value) -> Value {
    Some(narrower_than_both(old, new))
        .filter(Value::is_object)
        .unwrap_or_else(allow_nothing)
}

/// The interim policy for a change of dialect. It denies all of S3 and STS, and elsewhere only what `old` denies. A
/// `Deny` of everything could lock out the operator who applies the file, if that operator holds the policy.
pub(super) fn between_dialects(old: &PolicyFields) -> Value {
    let stop = json!({ "Effect": "Deny", "Action": ["s3:*", "sts:*"], "Resource": "*" });
    let mut kept = Vec::new();
    if dialect_of(old) == Dialect::Aws {
        kept = statements(&old.policy);
        kept.retain(|statement| statement["Effect"] != "Allow" && *statement != stop);
    } else if translate(&old.policy.to_string(), Dialect::Minio).is_ok_and(|it| it.admin == AdminRights::Denied) {
        return deny_all();
    }
    kept.push(stop);
    json!({ "Version": "2012-10-17", "Statement": kept })
}

/// The requests with which `apply` creates a user or group.
fn creation_steps(holder: &EntryDifference) -> Vec<ChangeStep> {
    if holder.action != EntryAction::Create {
        return Vec::new();
    }
    let mut steps = vec![ChangeStep::CreateIdentity];
    // The cluster gives full access to a new tenant that names no policy. It must lose that before it has a key.
    if UserFields::of(&holder.new).is_some_and(|user| user.is(TENANT) && user.policies.is_empty()) {
        steps.push(ChangeStep::Grants(holder.new.grants()));
    }
    steps
}

/// The request that changes an existing user's or group's rights in one of four stages. Stage 0 only takes rights away.
/// Stage 1 attaches policies and groups that both deny and allow, and stage 2 detaches such ones. Only stage 3 adds the
/// other rights and lifts old denials, so a `Deny` that moves between a user and its group always holds.
fn grants_steps(holder: &EntryDifference, stage: usize) -> Vec<ChangeStep> {
    let (old, new) = (holder.old.grants(), holder.new.grants());
    if holder.action != EntryAction::Change || old == new {
        return Vec::new();
    }
    let is_due = |one: &ChangedReference, stage: usize| match (one.is_added, one.allows, one.denies) {
        (true, false, _) | (false, _, false) => true,
        (true, true, true) => stage >= 1,
        (false, true, true) => stage >= 2,
        _ => false,
    };
    let after = |stage: usize| {
        let mut grants = old.clone();
        for one in holder.references.iter().filter(|one| is_due(one, stage)) {
            let names = match one.section {
                Section::Groups => &mut grants.groups,
                _ => &mut grants.policies,
            };
            names.retain(|name| *name != one.name);
            names.extend(one.is_added.then(|| one.name.clone()));
            names.sort();
        }
        for name in old.inline_policies.keys().chain(new.inline_policies.keys()) {
            let [old, new] = [&old, &new].map(|side| side.inline_policies.get(name).unwrap_or(&Value::Null));
            grants
                .inline_policies
                .insert(name.clone(), narrower_than_both(old, new));
        }
        grants.inline_policies.retain(|_, policy| !policy.is_null());
        grants.boundary = interim_limit(&old.boundary, &new.boundary);
        grants.disabled |= new.disabled;
        grants
    };
    let states = [old.clone(), after(0), after(1), after(2), new.clone()];
    let next = &states[stage + 1];
    Vec::from_iter((states[stage] != *next).then(|| ChangeStep::Grants(next.clone())))
}

/// The requests for a user's limits before and after the buckets change. A lower limit on buckets is set afterwards,
/// because it could keep the user from getting its declared buckets.
fn user_steps(old: &UserFields, new: &UserFields) -> SplitSteps {
    let is_lower = new.max_buckets.unwrap_or(USER_BUCKETS_DEFAULT) < old.max_buckets.unwrap_or(USER_BUCKETS_DEFAULT);
    let interim = if is_lower { old.max_buckets } else { new.max_buckets };
    let mut before = Vec::from_iter((old.max_keys != new.max_keys).then_some(ChangeStep::UserKeyLimit));
    if (old.quota, old.quota_objects, old.max_buckets) != (new.quota, new.quota_objects, interim) {
        before.push(ChangeStep::UserQuota(interim));
    }
    let after = is_lower.then_some(ChangeStep::UserQuota(new.max_buckets));
    (before, Vec::from_iter(after))
}

fn bucket_steps(bucket: &EntryDifference, old: &BucketFields, new: &BucketFields) -> Vec<ChangeStep> {
    let BucketFields {
        // Copies, erasure code, quorums and mode need no request here: `CreateBucket` or a layout change sets them.
        copies: _,
        erasure: _,
        read_quorum: _,
        write_quorum: _,
        mode: _,
        conflict: _,
        sloppy: _,
        replica: _,
        // The fields from `quota` to `logging` are compared as S3 configuration documents, by `documents`.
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
        // The rest of this function compares the bucket's ownership, versioning and access rights.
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
    let block_step = |switches: &[String]| ChangeStep::PublicAccessBlock(switches.to_vec());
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
    // An ACL is removed before the owner changes, so that its grants never apply under the new owner.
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

fn changes_grants(old: &BucketFields, new: &BucketFields) -> bool {
    old.owner != new.owner || old.object_ownership != new.object_ownership || old.acl != new.acl
}

/// Logging is set after all buckets have changed, because the target of an access log must exist and have its owner.
fn logging_steps(old: &BucketFields, new: &BucketFields) -> Vec<ChangeStep> {
    Vec::from_iter((old.logging != new.logging).then(|| ChangeStep::Configuration(LOGGING.name, new.logging.clone())))
}

/// A bucket's configuration documents, in the order in which they are stored. Lifecycle comes last, so that nothing is
/// deleted if another document is refused.
fn documents(bucket: &BucketFields) -> [(&'static ConfigurationKind, Value); KINDS.len()] {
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

/// The bucket's configuration documents that change, with their new values. Null removes a document.
pub fn changed_configurations(old: &BucketFields, new: &BucketFields) -> Vec<(&'static ConfigurationKind, Value)> {
    let pairs = documents(old).into_iter().zip(documents(new));
    pairs
        .filter_map(|((_, old), (kind, new))| (old != new).then_some((kind, new)))
        .collect()
}

/// The public access block settings, such as `BlockPublicAcls`, that would refuse the bucket's new policy or ACL.
pub fn switches_in_the_way(name: &str, old: &BucketFields, new: &BucketFields) -> Vec<&'static str> {
    let opens_acl = old.acl != new.acl && is_public_acl(&new.acl);
    let opens_policy = old.policy != new.policy && is_public_policy(name, &new.policy);
    let switches = [(opens_acl, "BlockPublicAcls"), (opens_policy, "BlockPublicPolicy")];
    switches
        .into_iter()
        .filter_map(|(opens, switch)| opens.then_some(switch))
        .collect()
}

/// The public access block while `apply` changes a bucket: old and new settings, minus those that refuse the change.
fn interim_block(name: &str, old: &BucketFields, new: &BucketFields) -> Vec<String> {
    let either = || old.block_public_access.iter().chain(&new.block_public_access);
    let in_the_way = switches_in_the_way(name, old, new);
    let is_on = |switch: &&str| either().any(|name| name == switch) && !in_the_way.contains(switch);
    SWITCHES.into_iter().filter(is_on).map(str::to_owned).collect()
}

fn deny_all() -> Value {
    json!({ "Version": "2012-10-17", "Statement": [{ "Effect": "Deny", "Action": "*", "Resource": "*" }] })
}

/// A policy whose one required statement never applies. A `Deny` would also cancel its users' other policies.
fn allow_nothing() -> Value {
    let never = json!({ "DateLessThan": { "aws:CurrentTime": "2000-01-01T00:00:00Z" } });
    let statement =
        json!({ "Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::*", "Condition": never });
    json!({ "Version": "2012-10-17", "Statement": [statement] })
}

/// A policy with what both `old` and `new` allow, and what either denies. It is null if no statement is left.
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
