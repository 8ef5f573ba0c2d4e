//! Marks the changes that cannot be undone, delete data, open access, or end a protection.
//!
//! **Invariant**: a change of rights is marked unless it can be shown to be narrower.

use holdfast_client::types::versions::{RetentionModeJson, VersioningState};
use holdfast_terminal::wording::some_of;
use serde_json::Value;

use super::description::BucketDescription;
use super::difference::{
    ChangedReference, EntryAction, EntryDifference, allowed_buckets, is_public_acl, is_public_policy, statements,
};
use super::grammar::{DEFAULT_COPIES, NO_ACLS};
use super::short_forms::{may_allow_more, scope_of};
use super::state::{Section, strings};
use super::values::{named_code, retention_days};

const WIDER: &str = "OPENS ACCESS: the new rights may allow what the old ones did not";
const NO_QUOTA: &str = "LESS PROTECTION: a quota ends";

/// Each caution with whether it applies.
type Candidates = Vec<(bool, &'static str)>;

pub fn cautions(entry: &EntryDifference) -> Vec<String> {
    let candidates = match (entry.section, entry.action) {
        (Section::Keys, EntryAction::Delete) => {
            vec![(true, "IRREVERSIBLE: its secret, temporary keys and links stop working")]
        }
        (Section::Users, EntryAction::Delete) => {
            vec![(
                true,
                "IRREVERSIBLE: the roles that trust it will not trust a later user of this name",
            )]
        }
        (Section::Webhooks, EntryAction::Delete) => {
            vec![(true, "DELETES DATA: the events that wait for it are dropped")]
        }
        (Section::Roles | Section::Oidc, EntryAction::Delete) => vec![(true, "IRREVERSIBLE: its temporary keys end")],
        (_, EntryAction::Delete | EntryAction::Unchanged | EntryAction::NotInFile) | (Section::EncryptionKeys, _) => {
            Vec::new()
        }
        (Section::Cluster, _) => [entry.of_cluster(), entry.of_code()].concat(),
        (Section::Audit, _) => entry.of_audit(),
        (Section::Buckets, _) => {
            let (old, new) = &entry.bucket();
            [
                of_bucket_data(old, new),
                entry.of_bucket_access(old, new),
                entry.of_code(),
            ]
            .concat()
        }
        (Section::Keys, _) => entry.of_key(),
        (Section::Users | Section::Groups, _) => entry.of_user_or_group(),
        (Section::Policies, _) => vec![(
            entry.edits("dialect") || may_allow_more(&entry.old["policy"], &entry.new["policy"]),
            WIDER,
        )],
        (Section::Roles, _) => entry.of_role(),
        (Section::Oidc, _) => entry.of_provider(),
        (Section::Webhooks | Section::Remotes, _) => vec![(
            ["url", "ca", "proxy"].iter().any(|field| entry.edits(field)),
            "OPENS ACCESS: what is sent to it may reach another server",
        )],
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
    let applying = candidates.into_iter().filter(|(applies, _)| *applies);
    applying
        .map(|(_, text)| text.to_owned())
        .chain(owners)
        .chain(operators)
        .collect()
}

impl EntryDifference {
    fn sets(&self, field: &str) -> bool {
        self.changes(field) && !self.new[field].is_null()
    }

    fn drops(&self, field: &str) -> bool {
        self.changes(field) && self.new[field].is_null()
    }

    fn of_cluster(&self) -> Candidates {
        let (old, new) = (strings(&self.old["cors_origins"]), strings(&self.new["cors_origins"]));
        let is_new = |origin: &String| !old.iter().any(|known| known == origin || known == "*");
        vec![
            (
                self.drops("autopilot"),
                "LESS PROTECTION: dead members are no longer replaced",
            ),
            (
                self.changes("second_zone") && self.new["second_zone"] == "off",
                "LESS PROTECTION: writes no longer wait for a second zone",
            ),
            (
                new.iter().any(is_new),
                "OPENS ACCESS: web pages of more origins can use the buckets that have no CORS rules",
            ),
            (
                self.sets("unsigned_writes_follow_policy"),
                "OPENS ACCESS: a bucket policy that an operator sets can let anybody write without a key",
            ),
            (
                self.sets("admin_apis"),
                "OPENS ACCESS: operators can manage users and keys through the S3 port",
            ),
        ]
    }

    /// Whether the field had a value, and gets another or none.
    fn replaces(&self, field: &str) -> bool {
        self.changes(field) && !self.old[field].is_null()
    }

    /// Whether the field changes in an entry that exists already.
    fn edits(&self, field: &str) -> bool {
        self.changes(field) && self.action == EntryAction::Change
    }

    fn extends(&self, list: &str) -> bool {
        has_more(&self.new[list], &self.old[list])
    }

    fn of_audit(&self) -> Candidates {
        let (old, new) = (&self.old, &self.new);
        if new["enabled"].is_null() {
            return vec![(
                true,
                "IRREVERSIBLE: what happens while the log is off is never recorded",
            )];
        }
        let was_on = old["enabled"] == true;
        vec![
            (
                was_on && new["keep"].as_u64() < old["keep"].as_u64(),
                "DELETES DATA: older records are deleted",
            ),
            (
                was_on && self.drops("reads"),
                "LESS PROTECTION: reads are no longer recorded",
            ),
            (
                self.replaces("bucket") || self.replaces("webhook"),
                "LESS PROTECTION: the old target gets no more records",
            ),
            (
                self.sets("bucket") || self.sets("webhook"),
                "OPENS ACCESS: the target gets the records of all buckets and keys",
            ),
        ]
    }

    fn of_key(&self) -> Candidates {
        let (old, new) = (&self.old, &self.new);
        let lacks = |key: &Value, fields: &[&str]| fields.iter().all(|field| key[field].is_null());
        let is_unlimited = |key: &Value| lacks(key, &["policy", "user", "boundary"]);
        let is_new = self.action == EntryAction::Create;
        let loses_all_limits = is_unlimited(new) && (is_new || !is_unlimited(old));
        let names_all_buckets = match scope_of(&new["policy"]) {
            Some(scope) => scope["buckets"].is_null(),
            None => allowed_buckets(&new["policy"]).iter().any(|name| name == "*"),
        };
        vec![
            (
                loses_all_limits,
                "OPENS ACCESS: the key may do everything in every bucket",
            ),
            (
                is_new && names_all_buckets && lacks(new, &["user", "boundary"]),
                "OPENS ACCESS: the key has rights in every bucket",
            ),
            (
                !loses_all_limits && may_allow_more(&old["policy"], &new["policy"]),
                WIDER,
            ),
            (
                self.edits("user"),
                "OPENS ACCESS: the key's user changes, and with it the buckets that it reaches",
            ),
            (self.drops("disabled"), "OPENS ACCESS: the disabled key works again"),
            (
                !is_new && self.sets("secret"),
                "IRREVERSIBLE: the old secret stops working",
            ),
        ]
    }

    /// Whether it gains a policy or group that allows something, or loses one that denies something.
    fn has_wider_references(&self) -> bool {
        let widens = |one: &ChangedReference| if one.is_added { one.allows } else { one.denies };
        self.references.iter().any(widens)
    }

    fn of_user_or_group(&self) -> Candidates {
        let (old, new) = (&self.old["inline_policies"], &self.new["inline_policies"]);
        let inline = |all: &Value, effect: &str| {
            let policies = all.as_object().into_iter().flatten();
            let all = policies.flat_map(|(_, policy)| statements(policy));
            Value::from_iter(all.filter(|statement| statement["Effect"] == effect))
        };
        let is_wider = self.has_wider_references()
            || has_more(&inline(new, "Allow"), &inline(old, "Allow"))
            || has_more(&inline(old, "Deny"), &inline(new, "Deny"))
            || may_allow_more(&self.old["boundary"], &self.new["boundary"]);
        let is_new = self.action == EntryAction::Create;
        vec![
            (is_wider && !is_new, WIDER),
            (
                is_wider && is_new && self.new["kind"] == "shared",
                "OPENS ACCESS: the user gets rights in buckets that have no owner",
            ),
            (
                self.drops("disabled"),
                "OPENS ACCESS: the keys that it has blocked work again",
            ),
            (self.drops("quota") || self.drops("quota_objects"), NO_QUOTA),
        ]
    }

    fn of_role(&self) -> Candidates {
        let (old, new) = (&self.old, &self.new);
        let ends_later =
            self.drops("until") || (self.replaces("until") && new["until"].as_str() > old["until"].as_str());
        let lasts_longer = self.edits("max_duration") && new["max_duration"].as_u64() > old["max_duration"].as_u64();
        // Unlike a key, a role without a policy of its own has only the rights of its named policies.
        let gains = self.has_wider_references() || (old["policy"].is_null() && self.sets("policy"));
        let gains = gains && self.action == EntryAction::Change;
        vec![
            (gains || may_allow_more(&old["policy"], &new["policy"]), WIDER),
            (
                self.extends("trust"),
                "OPENS ACCESS: whoever is newly trusted gets the rights of the role",
            ),
            (
                ends_later || lasts_longer,
                "OPENS ACCESS: the role or its temporary keys last longer",
            ),
        ]
    }

    /// A new provider gives no rights until a role trusts it, or its groups name policies.
    fn of_provider(&self) -> Candidates {
        let identity = ["issuer", "client_id", "groups_claim", "keys", "ca"];
        let accepts_more = identity.iter().any(|field| self.changes(field))
            || ["trusted_clients", "other_origins"]
                .iter()
                .any(|list| self.extends(list))
            || self.sets("console");
        vec![
            (
                self.action == EntryAction::Change && accepts_more,
                "OPENS ACCESS: sign-ins that were refused may be accepted",
            ),
            (
                self.sets("groups_name_policies"),
                "OPENS ACCESS: whoever can name a group at the provider gets the policy of that name",
            ),
        ]
    }

    fn of_code(&self) -> Candidates {
        let losses_survived = |fields: &Value| match fields["erasure"].as_str().and_then(named_code) {
            Some(code) => u64::from(code.m()),
            None => fields["copies"]
                .as_u64()
                .unwrap_or(DEFAULT_COPIES.into())
                .saturating_sub(1),
        };
        vec![
            (
                self.sets("erasure"),
                "IRREVERSIBLE: no node can go back to a release without erasure coding",
            ),
            (
                self.edits("erasure") && losses_survived(&self.new) < losses_survived(&self.old),
                "LESS PROTECTION: objects survive fewer lost disks",
            ),
        ]
    }

    fn of_bucket_access(&self, old: &BucketDescription, new: &BucketDescription) -> Candidates {
        let exists = self.action == EntryAction::Change;
        let publishes_policy = is_set(&old.policy, &new.policy) && is_public_policy(&self.name, &new.policy);
        let publishes_acl = is_set(&old.acl, &new.acl) && is_public_acl(&new.acl);
        let with_effect = |bucket: &BucketDescription, effect: &str| {
            Value::from_iter(
                statements(&bucket.policy)
                    .into_iter()
                    .filter(|one| one["Effect"] == effect),
            )
        };
        let was_granted = |permission, grantee| old.acl.get(permission).is_some_and(|all| all.contains(grantee));
        let mut grants = new.acl.iter();
        let grants_more = grants.any(|(permission, all)| !all.iter().all(|grantee| was_granted(permission, grantee)));
        vec![
            (publishes_policy || publishes_acl, "OPENS ACCESS: the bucket is public"),
            (
                !publishes_policy && has_more(&with_effect(new, "Allow"), &with_effect(old, "Allow")),
                "OPENS ACCESS: the policy may allow what was not allowed",
            ),
            (
                has_more(&with_effect(old, "Deny"), &with_effect(new, "Deny")),
                "OPENS ACCESS: what the policy denies may no longer be denied",
            ),
            (!publishes_acl && grants_more, "OPENS ACCESS: the ACL has a new grant"),
            (
                exists
                    && old.object_ownership != new.object_ownership
                    && old.object_ownership.as_deref() == Some(NO_ACLS),
                "OPENS ACCESS: the ACLs of objects take effect",
            ),
            (
                exists && old.owner != new.owner,
                "OPENS ACCESS: the bucket and all its objects pass to another owner",
            ),
            (
                is_set(&old.unsigned_writes, &new.unsigned_writes),
                "OPENS ACCESS: requests without a key may write",
            ),
            (
                old.block_public_access
                    .iter()
                    .any(|switch| !new.block_public_access.contains(switch)),
                "OPENS ACCESS: public access is no longer blocked",
            ),
            (
                exists && is_set(&old.replication, &new.replication),
                "OPENS ACCESS: objects are copied to another store",
            ),
            (
                exists && is_set(&old.notification, &new.notification),
                "OPENS ACCESS: a webhook learns the names of objects",
            ),
            (
                exists && old.cors != new.cors && has_more(&new.cors["CORSRules"], &old.cors["CORSRules"]),
                "OPENS ACCESS: pages of other origins may read the answers",
            ),
        ]
    }
}

fn of_bucket_data(old: &BucketDescription, new: &BucketDescription) -> Candidates {
    let rules = new.lifecycle["Rules"].as_array().into_iter().flatten();
    let mut rules = rules.filter(|rule| rule["Status"] == "Enabled");
    let expires = rules.any(|rule| rule["Expiration"].is_object() || rule["NoncurrentVersionExpiration"].is_object());
    let is_compliance = |bucket: &BucketDescription| {
        bucket
            .retention
            .is_some_and(|retention| retention.mode == RetentionModeJson::Compliance)
    };
    let is_weaker = new.retention.map_or(0, retention_days) < old.retention.map_or(0, retention_days)
        || (is_compliance(old) && !is_compliance(new));
    vec![
        (
            is_set(&old.object_lock, &new.object_lock),
            "IRREVERSIBLE: object lock can never be turned off",
        ),
        (
            is_set(&old.retention, &new.retention) && is_compliance(new),
            "IRREVERSIBLE: nobody can remove a new version during its retention, not even the root key",
        ),
        (
            is_set(&old.expire, &new.expire)
                || is_set(&old.keep_versions, &new.keep_versions)
                || (is_set(&old.lifecycle, &new.lifecycle) && expires),
            "DELETES DATA: what is older than the rules allow is deleted, also if it exists already",
        ),
        (
            is_set(&old.versioning, &new.versioning) && old.versioning == VersioningState::Enabled,
            "DELETES DATA: from now on, new writes replace each other",
        ),
        (
            is_dropped(&old.retention, &new.retention),
            "LESS PROTECTION: new versions are no longer locked",
        ),
        (
            is_set(&old.retention, &new.retention) && is_weaker,
            "LESS PROTECTION: new versions get a shorter or weaker lock",
        ),
        (
            is_dropped(&old.encryption, &new.encryption),
            "LESS PROTECTION: new objects are no longer encrypted by default",
        ),
        (
            is_set(&old.encryption, &new.encryption) && is_replaced(&old.encryption, &new.encryption),
            "LESS PROTECTION: the old default key may no longer protect new objects",
        ),
        (
            is_dropped(&old.replication, &new.replication),
            "LESS PROTECTION: writes are no longer replicated",
        ),
        (
            is_set(&old.replication, &new.replication) && is_replaced(&old.replication, &new.replication),
            "LESS PROTECTION: what the old rules covered may no longer be replicated",
        ),
        (
            is_replaced(&old.logging, &new.logging),
            "LESS PROTECTION: the present access log ends",
        ),
        (
            is_dropped(&old.quota, &new.quota) || is_dropped(&old.quota_objects, &new.quota_objects),
            NO_QUOTA,
        ),
        (
            is_set(&old.copies, &new.copies) && new.copies < old.copies,
            "DELETES DATA: surplus copies are removed, so the bucket survives fewer failures",
        ),
    ]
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

/// Whether a list has an item that the other lacks. Null is an empty list.
fn has_more(list: &Value, other: &Value) -> bool {
    let is_in_other = |item| other.as_array().is_some_and(|other| other.contains(item));
    !list.as_array().into_iter().flatten().all(is_in_other)
}
