//! Orders the requests that carry out a difference. This is pure.
//!
//! **Invariants.** Rights are taken away before any are given, so no step allows what neither the old nor the new state
//! allows. Each step writes only fields that the file names, so that a second run completes an interrupted one.
//!
//! **Weak**: a key that is new or gets another user has its rights before the bucket policies of the same file restrict
//! them, unless the file also gives it a policy.

use holdfast_s3::configuration::lifecycle::LIFECYCLE;
use holdfast_s3::configuration::logging::LOGGING;
use holdfast_s3::configuration::quota::QUOTA;
use holdfast_s3::configuration::tags::BUCKET_TAGS;
use holdfast_s3::policy::public_access::SWITCHES;
use serde_json::{Value, json};

use super::difference::{EntryAction, EntryDifference, is_public_acl, is_public_policy, statements};
use super::grammar::{FieldKind, fields_of};
use super::short_forms::{DAY_FIELDS, joined_lifecycle};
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
    let is_restricted = |entry: &EntryDifference| {
        let fields = ["policy", "owner", "acl", "object_ownership", "block_public_access"];
        entry.section == Section::Buckets
            && entry.action == EntryAction::Change
            && fields.iter().any(|field| entry.changes(field))
    };
    let waits = all.iter().any(is_restricted);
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
    let defaults =
        |entry: &EntryDifference| Vec::from_iter(entry.changes("object_ownership").then_some(ChangeStep::Set));
    vec![
        phase(&[Section::Roles], &delete),
        phase(&[Section::Cluster], &defaults),
        phase(&[Section::EncryptionKeys, Section::Webhooks, Section::Remotes], &set),
        phase(&[Section::Keys], &|key| key_steps(key, waits).0),
        phase(&[Section::Users], &|user| user_steps(user).0),
        phase(&[Section::Buckets], &bucket_steps),
        phase(&[Section::Buckets], &logging_steps),
        phase(&[Section::Audit], &set),
        phase(&[Section::Users], &|user| user_steps(user).1),
        phase(&[Section::Keys], &|key| key_steps(key, waits).1),
        phase(&[Section::Oidc], &set),
        phase(&[Section::Roles], &set),
        phase(&[Section::Buckets, Section::Keys], &delete),
        phase(&[Section::Oidc, Section::Webhooks, Section::Remotes], &delete),
    ]
}

/// The steps before the buckets change, and those afterwards. With `waits`, a key gains nothing before then.
fn key_steps(key: &EntryDifference, waits: bool) -> (Vec<ChangeStep>, Vec<ChangeStep>) {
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
        let interim = match (old, new) {
            (Value::Null, only) | (only, Value::Null) => only.clone(),
            _ => Some(narrower_than_both(old, new))
                .filter(Value::is_object)
                .unwrap_or_else(deny_all),
        };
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
    let (old, new) = (&bucket.old, &bucket.new);
    let mut steps = Vec::new();
    let mut add = |is_needed: bool, step: ChangeStep| steps.extend(is_needed.then_some(step));
    add(bucket.action == EntryAction::Create, ChangeStep::CreateBucket);
    let takes_unsigned = new["unsigned_writes"] == true;
    add(
        bucket.changes("unsigned_writes") && !takes_unsigned,
        ChangeStep::UnsignedWrites(false),
    );
    let block = interim_block(bucket);
    add(
        block != old["block_public_access"],
        ChangeStep::PublicAccessBlock(block.clone()),
    );
    // Versioning comes before expiry, so that no rule deletes objects before their versions are kept.
    let versioning = ["versioning", "object_lock", "retention"];
    add(
        versioning.iter().any(|field| bucket.changes(field)),
        ChangeStep::Versioning,
    );
    for (kind, document) in changed_configurations(bucket) {
        add(kind != LOGGING.name, ChangeStep::Configuration(kind, document));
    }
    let grants = ["owner", "object_ownership", "acl"];
    let mut policy = old["policy"].clone();
    if bucket.changes("policy") && grants.iter().any(|field| bucket.changes(field)) {
        policy = narrower_than_both(&old["policy"], &new["policy"]);
        add(policy != old["policy"], ChangeStep::Policy(policy.clone()));
    }
    // An ACL that is to go must not outlast the change of the owner.
    let drops_acl = bucket.changes("acl") && new["acl"].is_null();
    add(drops_acl, ChangeStep::Acl);
    add(bucket.changes("owner"), ChangeStep::User);
    add(bucket.changes("object_ownership"), ChangeStep::ObjectOwnership);
    add(bucket.changes("acl") && !drops_acl, ChangeStep::Acl);
    add(policy != new["policy"], ChangeStep::Policy(new["policy"].clone()));
    let last_block = new["block_public_access"].clone();
    add(block != last_block, ChangeStep::PublicAccessBlock(last_block));
    add(
        bucket.changes("unsigned_writes") && takes_unsigned,
        ChangeStep::UnsignedWrites(true),
    );
    steps
}

/// The target of an access log must exist, and have its owner.
fn logging_steps(bucket: &EntryDifference) -> Vec<ChangeStep> {
    let step = || ChangeStep::Configuration(LOGGING.name, bucket.new["logging"].clone());
    Vec::from_iter(bucket.changes("logging").then(step))
}

/// The documents to store, by the name of their kind. Null removes one. Lifecycle comes last, so that nothing is
/// deleted if another document is refused.
pub fn changed_configurations(bucket: &EntryDifference) -> Vec<(&'static str, Value)> {
    let (new, mut changed) = (&bucket.new, Vec::new());
    if bucket.changes("quota") || bucket.changes("quota_objects") {
        let limits = [("Bytes", &new["quota"]), ("Objects", &new["quota_objects"])];
        let limits = limits.into_iter().filter(|(_, limit)| !limit.is_null());
        let limits = limits.map(|(name, limit)| (name, limit.clone()));
        changed.push((QUOTA.name, or_null(limits.collect())));
    }
    if bucket.changes("tags") {
        changed.push((BUCKET_TAGS.name, tag_set(&new["tags"])));
    }
    for field in fields_of(Section::Buckets) {
        if let FieldKind::Configuration(kind) = field.kind
            && kind.name != LIFECYCLE.name
            && bucket.changes(field.name)
        {
            changed.push((kind.name, new[field.name].clone()));
        }
    }
    if bucket.changes("lifecycle") || DAY_FIELDS.iter().any(|field| bucket.changes(field)) {
        changed.push((LIFECYCLE.name, joined_lifecycle(new)));
    }
    changed
}

/// The switches of the public access block that would refuse the bucket's new policy or ACL.
pub fn switches_in_the_way(bucket: &EntryDifference) -> Vec<&'static str> {
    let opens_acl = bucket.changes("acl") && is_public_acl(&bucket.new["acl"]);
    let opens_policy = bucket.changes("policy") && is_public_policy(&bucket.name, &bucket.new["policy"]);
    let switches = [(opens_acl, "BlockPublicAcls"), (opens_policy, "BlockPublicPolicy")];
    switches
        .into_iter()
        .filter_map(|(opens, switch)| opens.then_some(switch))
        .collect()
}

/// All switches that are on before or afterwards, as far as they allow the other steps.
fn interim_block(bucket: &EntryDifference) -> Value {
    let either = [&bucket.old, &bucket.new]
        .map(|fields| strings(&fields["block_public_access"]))
        .concat();
    let in_the_way = switches_in_the_way(bucket);
    let is_on = |switch: &&str| either.iter().any(|name| name == switch) && !in_the_way.contains(switch);
    or_null(SWITCHES.into_iter().filter(is_on).collect())
}

fn deny_all() -> Value {
    json!({ "Version": "2012-10-17", "Statement": [{ "Effect": "Deny", "Action": "*", "Resource": "*" }] })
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
