//! Marks the changes that cannot be undone, delete data, open access, or end a protection.
//!
//! **Invariant**: a change of rights is marked unless it can be shown to be narrower.

use holdfast_client::types::identity::SHARED;
use holdfast_client::types::versions::{RetentionModeJson, VersioningState};
use holdfast_remote::WebhookSender;
use holdfast_s3::policy::ready_made::scope_of;
use holdfast_terminal::wording::some_of;
use serde_json::Value;

use super::difference::{EntryAction, EntryDifference, allowed_buckets, is_public_acl, is_public_policy, statements};
use super::short_forms::may_allow_more;
use super::tables::{
    AuditFields, BucketFields, ClusterFields, DEFAULT_COPIES, EntrySides, KeyFields, NO_ACLS, ProviderFields,
    RoleFields, Section, UserFields,
};
use super::values::{named_code, retention_days};

const WIDER: &str = "OPENS ACCESS: the new rights may allow what the old ones did not";
const NO_QUOTA: &str = "LESS PROTECTION: a quota ends";
const OTHER_SERVER: &str = "OPENS ACCESS: what is sent to it may reach another server";

type Cautions = Vec<&'static str>;

/// Collects the text of each `condition => text` whose condition holds.
macro_rules! applying {
    ($($condition:expr => $text:expr),* $(,)?) => {
        Cautions::from_iter([$($condition.then_some($text)),*].into_iter().flatten())
    };
}

pub fn cautions(entry: &EntryDifference) -> Vec<String> {
    let applying = match entry.action {
        EntryAction::Create | EntryAction::Change => of_change(entry),
        EntryAction::Delete => Vec::from_iter(of_deletion(entry.section)),
        EntryAction::Unchanged | EntryAction::NotInFile => Vec::new(),
    };
    let owners = entry.unnamed_owners.iter().map(|(bucket, user)| {
        format!(
            "OPENS ACCESS: {bucket} belongs to the user {user}, who can read and delete its objects; \
             declare the bucket with owner = \"{user}\", or use another one"
        )
    });
    let operators = (!entry.new_operators.is_empty()).then(|| {
        let users = some_of(&entry.new_operators);
        format!("OPENS ACCESS: as a new operator, {users} may manage the whole cluster")
    });
    let applying = applying.into_iter().map(str::to_owned);
    applying.chain(owners).chain(operators).collect()
}

const fn of_deletion(section: Section) -> Option<&'static str> {
    Some(match section {
        Section::Keys => "IRREVERSIBLE: its secret, temporary keys and links stop working",
        Section::Users => "IRREVERSIBLE: the roles that trust it will not trust a later user of this name",
        Section::Webhooks => "DELETES DATA: the events that wait for it are dropped",
        Section::Roles | Section::Oidc => "IRREVERSIBLE: its temporary keys end",
        _ => return None,
    })
}

fn of_change(entry: &EntryDifference) -> Cautions {
    let exists = entry.action == EntryAction::Change;
    match entry.sides() {
        EntrySides::Cluster(old, new) => {
            let [old_code, new_code] = [old, new].map(|it| (&it.erasure, DEFAULT_COPIES));
            [of_cluster(old, new), of_code(old_code, new_code, exists)].concat()
        }
        EntrySides::Audit(old, new) => of_audit(old, new),
        EntrySides::Buckets(old, new) => {
            let [old_code, new_code] = [old, new].map(|it| (&it.erasure, it.copies_or_default()));
            let access = of_bucket_access(&entry.name, old, new, exists);
            [of_bucket_data(old, new), access, of_code(old_code, new_code, exists)].concat()
        }
        EntrySides::Keys(old, new) => of_key(old, new, exists),
        EntrySides::Users(..) | EntrySides::Groups(..) => of_user_or_group(entry, exists),
        EntrySides::Roles(old, new) => of_role(entry, old, new, exists),
        EntrySides::Policies(old, new) => applying! {
            (exists && old.dialect != new.dialect) || may_allow_more(&old.policy, &new.policy) => WIDER,
        },
        EntrySides::Oidc(old, new) => of_provider(old, new, exists),
        EntrySides::Webhooks(old, new) => applying! {
            exists && (old.url != new.url || old.ca != new.ca) => OTHER_SERVER,
            exists && old.url != new.url && new.url.known().is_some_and(|url| WebhookSender::is_lossy(&url))
                => "DELETES DATA: with jetstream=off, the events that wait are lost unless a subscriber listens",
        },
        EntrySides::Remotes(old, new) => applying! {
            exists && (old.url != new.url || old.ca != new.ca || old.proxy != new.proxy) => OTHER_SERVER,
        },
        EntrySides::EncryptionKeys(..) => Vec::new(),
    }
}

fn of_cluster(old: &ClusterFields, new: &ClusterFields) -> Cautions {
    applying! {
        is_dropped(&old.autopilot, &new.autopilot) => "LESS PROTECTION: dead members are no longer replaced",
        old.second_zone != new.second_zone && new.second_zone.as_deref() == Some("off")
            => "LESS PROTECTION: writes no longer wait for a second zone",
        has_more(&new.cors_origins, &old.cors_origins) && !old.cors_origins.iter().any(|origin| origin == "*")
            => "OPENS ACCESS: web pages of more origins can use the buckets that have no CORS rules",
        !old.unsigned_writes_follow_policy && new.unsigned_writes_follow_policy
            => "OPENS ACCESS: a bucket policy that an operator sets can let anybody write without a key",
        !old.admin_apis && new.admin_apis => "OPENS ACCESS: operators can manage users and keys through the S3 port",
    }
}

fn of_audit(old: &AuditFields, new: &AuditFields) -> Cautions {
    if !new.enabled {
        return vec!["IRREVERSIBLE: what happens while the log is off is never recorded"];
    }
    applying! {
        old.enabled && new.keep < old.keep => "DELETES DATA: older records are deleted",
        old.enabled && old.reads && !new.reads => "LESS PROTECTION: reads are no longer recorded",
        is_replaced(&old.bucket, &new.bucket) || is_replaced(&old.webhook, &new.webhook)
            => "LESS PROTECTION: the old target gets no more records",
        is_set(&old.bucket, &new.bucket) || is_set(&old.webhook, &new.webhook)
            => "OPENS ACCESS: the target gets the records of all buckets and keys",
    }
}

fn of_key(old: &KeyFields, new: &KeyFields, exists: bool) -> Cautions {
    let has_only_its_policy = |key: &KeyFields| key.user.is_none() && key.boundary.is_null();
    let is_unlimited = |key: &KeyFields| key.policy.is_null() && has_only_its_policy(key);
    let loses_all_limits = is_unlimited(new) && !(exists && is_unlimited(old));
    let names_all_buckets = match scope_of(&new.policy) {
        Some(scope) => scope.buckets.is_empty(),
        None => allowed_buckets(&new.policy).iter().any(|name| name == "*"),
    };
    applying! {
        loses_all_limits => "OPENS ACCESS: the key may do everything in every bucket",
        !exists && names_all_buckets && has_only_its_policy(new) => "OPENS ACCESS: the key has rights in every bucket",
        !loses_all_limits && may_allow_more(&old.policy, &new.policy) => WIDER,
        exists && old.user != new.user
            => "OPENS ACCESS: the key's user changes, and with it the buckets that it reaches",
        old.disabled && !new.disabled => "OPENS ACCESS: the disabled key works again",
        exists && is_set(&old.secret, &new.secret) => "IRREVERSIBLE: the old secret stops working",
    }
}

/// Whether an entry gains a policy or group that allows something, or loses one that denies something.
fn has_wider_references(entry: &EntryDifference) -> bool {
    (entry.references.iter()).any(|one| if one.is_added { one.allows } else { one.denies })
}

fn of_user_or_group(entry: &EntryDifference, exists: bool) -> Cautions {
    let (old, new, user) = (entry.old.grants(), entry.new.grants(), entry.of::<UserFields>());
    let inline = |effect| [&old, &new].map(|grants| with_effect(grants.inline_policies.values(), effect));
    let ([old_allowed, new_allowed], [old_denied, new_denied]) = (inline("Allow"), inline("Deny"));
    let is_wider = has_wider_references(entry)
        || has_more(&new_allowed, &old_allowed)
        || has_more(&old_denied, &new_denied)
        || may_allow_more(&old.boundary, &new.boundary);
    applying! {
        is_wider && exists => WIDER,
        is_wider && !exists && user.is_some_and(|(_, new)| new.is(SHARED))
            => "OPENS ACCESS: the user gets rights in buckets that have no owner",
        old.disabled && !new.disabled => "OPENS ACCESS: the keys that it has blocked work again",
        user.is_some_and(|(old, new)| {
            is_dropped(&old.quota, &new.quota) || is_dropped(&old.quota_objects, &new.quota_objects)
        }) => NO_QUOTA,
    }
}

fn of_role(entry: &EntryDifference, old: &RoleFields, new: &RoleFields, exists: bool) -> Cautions {
    let ends_later = old.until.is_some() && (new.until.is_none() || new.until > old.until);
    // A role's first policy adds rights: unlike a key, a role without one has only those of its named policies.
    let gains = has_wider_references(entry) || (old.policy.is_null() && !new.policy.is_null());
    applying! {
        (exists && gains) || may_allow_more(&old.policy, &new.policy) => WIDER,
        has_more(&new.trust, &old.trust) => "OPENS ACCESS: whoever is newly trusted gets the rights of the role",
        ends_later || (exists && new.max_duration > old.max_duration)
            => "OPENS ACCESS: the role or its temporary keys last longer",
    }
}

/// The cautions for an OpenID provider. A new one gives no rights until a role trusts it, or its groups name policies.
fn of_provider(old: &ProviderFields, new: &ProviderFields, exists: bool) -> Cautions {
    let [before, after] = [old, new].map(|it| [&it.issuer, &it.client_id, &it.groups_claim, &it.keys, &it.ca]);
    let accepts_more = before != after
        || has_more(&new.trusted_clients, &old.trusted_clients)
        || has_more(&new.other_origins, &old.other_origins)
        || (!old.console && new.console);
    applying! {
        exists && accepts_more => "OPENS ACCESS: sign-ins that were refused may be accepted",
        !old.groups_name_policies && new.groups_name_policies
            => "OPENS ACCESS: whoever can name a group at the provider gets the policy of that name",
    }
}

/// The cautions for a change of erasure code. Each side is a code, and the number of copies that applies without one.
fn of_code(old: (&Option<String>, u8), new: (&Option<String>, u8), exists: bool) -> Cautions {
    let losses_survived = |(code, copies): (&Option<String>, u8)| {
        (code.as_deref().and_then(named_code)).map_or(copies.saturating_sub(1), |code| code.m())
    };
    applying! {
        is_set(old.0, new.0) => "IRREVERSIBLE: no node can go back to a release without erasure coding",
        exists && old.0 != new.0 && losses_survived(new) < losses_survived(old)
            => "LESS PROTECTION: objects survive fewer lost disks",
    }
}

fn of_bucket_access(name: &str, old: &BucketFields, new: &BucketFields, exists: bool) -> Cautions {
    let publishes_policy = is_set(&old.policy, &new.policy) && is_public_policy(name, &new.policy);
    let publishes_acl = is_set(&old.acl, &new.acl) && is_public_acl(&new.acl);
    let of_policy = |effect| [old, new].map(|bucket| with_effect([&bucket.policy], effect));
    let ([old_allowed, new_allowed], [old_denied, new_denied]) = (of_policy("Allow"), of_policy("Deny"));
    let granted = |permission| old.acl.get(permission).map_or(&[][..], Vec::as_slice);
    let grants_more = (new.acl.iter()).any(|(permission, grantees)| has_more(grantees, granted(permission)));
    let [old_cors, new_cors] = [old, new].map(|it| it.cors["CORSRules"].as_array().cloned().unwrap_or_default());
    applying! {
        publishes_policy || publishes_acl => "OPENS ACCESS: the bucket is public",
        !publishes_policy && has_more(&new_allowed, &old_allowed)
            => "OPENS ACCESS: the policy may allow what was not allowed",
        has_more(&old_denied, &new_denied) => "OPENS ACCESS: what the policy denies may no longer be denied",
        !publishes_acl && grants_more => "OPENS ACCESS: the ACL has a new grant",
        exists && old.object_ownership != new.object_ownership && old.object_ownership.as_deref() == Some(NO_ACLS)
            => "OPENS ACCESS: the ACLs of objects take effect",
        exists && old.owner != new.owner => "OPENS ACCESS: the bucket and all its objects pass to another owner",
        !old.unsigned_writes && new.unsigned_writes => "OPENS ACCESS: requests without a key may write",
        has_more(&old.block_public_access, &new.block_public_access)
            => "OPENS ACCESS: public access is no longer blocked",
        exists && is_set(&old.replication, &new.replication) => "OPENS ACCESS: objects are copied to another store",
        exists && is_set(&old.notification, &new.notification) => "OPENS ACCESS: a webhook learns the names of objects",
        exists && has_more(&new_cors, &old_cors) => "OPENS ACCESS: pages of other origins may read the answers",
    }
}

fn of_bucket_data(old: &BucketFields, new: &BucketFields) -> Cautions {
    let rules = new.lifecycle["Rules"].as_array().into_iter().flatten();
    let mut rules = rules.filter(|rule| rule["Status"] == "Enabled");
    let expires = rules.any(|rule| rule["Expiration"].is_object() || rule["NoncurrentVersionExpiration"].is_object());
    let is_compliance = |it: &BucketFields| it.retention.is_some_and(|it| it.mode == RetentionModeJson::Compliance);
    let is_weaker = new.retention.map_or(0, retention_days) < old.retention.map_or(0, retention_days)
        || (is_compliance(old) && !is_compliance(new));
    applying! {
        !old.object_lock && new.object_lock => "IRREVERSIBLE: object lock can never be turned off",
        is_set(&old.retention, &new.retention) && is_compliance(new)
            => "IRREVERSIBLE: nobody can remove a new version during its retention, not even the root key",
        is_set(&old.expire, &new.expire)
            || is_set(&old.keep_versions, &new.keep_versions)
            || (is_set(&old.lifecycle, &new.lifecycle) && expires)
            => "DELETES DATA: what is older than the rules allow is deleted, also if it exists already",
        is_set(&old.versioning, &new.versioning) && old.versioning == VersioningState::Enabled
            => "DELETES DATA: from now on, new writes replace each other",
        is_dropped(&old.retention, &new.retention) => "LESS PROTECTION: new versions are no longer locked",
        is_set(&old.retention, &new.retention) && is_weaker
            => "LESS PROTECTION: new versions get a shorter or weaker lock",
        is_dropped(&old.encryption, &new.encryption)
            => "LESS PROTECTION: new objects are no longer encrypted by default",
        is_set(&old.encryption, &new.encryption) && is_replaced(&old.encryption, &new.encryption)
            => "LESS PROTECTION: the old default key may no longer protect new objects",
        is_dropped(&old.replication, &new.replication) => "LESS PROTECTION: writes are no longer replicated",
        is_set(&old.replication, &new.replication) && is_replaced(&old.replication, &new.replication)
            => "LESS PROTECTION: what the old rules covered may no longer be replicated",
        is_replaced(&old.logging, &new.logging) => "LESS PROTECTION: the present access log ends",
        is_dropped(&old.quota, &new.quota) || is_dropped(&old.quota_objects, &new.quota_objects) => NO_QUOTA,
        is_set(&old.copies, &new.copies) && new.copies < old.copies
            => "DELETES DATA: surplus copies are removed, so the bucket survives fewer failures",
    }
}

fn with_effect<'a>(policies: impl IntoIterator<Item = &'a Value>, effect: &str) -> Vec<Value> {
    let all = policies.into_iter().flat_map(statements);
    all.filter(|statement| statement["Effect"] == effect).collect()
}

/// Whether a setting is enabled or changed. `T::default()` stands for a disabled setting.
fn is_set<T: Default + PartialEq>(old: &T, new: &T) -> bool {
    old != new && *new != T::default()
}

fn is_dropped<T: Default + PartialEq>(old: &T, new: &T) -> bool {
    old != new && *new == T::default()
}

/// Whether an enabled setting is changed or disabled.
fn is_replaced<T: Default + PartialEq>(old: &T, new: &T) -> bool {
    old != new && *old != T::default()
}

/// Whether `list` has an item that `other` lacks.
fn has_more<T: PartialEq>(list: &[T], other: &[T]) -> bool {
    list.iter().any(|item| !other.contains(item))
}
