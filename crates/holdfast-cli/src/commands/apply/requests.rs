//! Turns each change that `apply` has planned into its REST request, and sends it.

use std::collections::BTreeMap;
use std::num::NonZeroU64;

use holdfast_client::Error;
use holdfast_client::rest::RestClient;
use holdfast_client::types::access::{KeyCreated, KeyLimit, KeyRights, KeyUser, NewKey, UserQuotaJson};
use holdfast_client::types::audit::AuditOptions;
use holdfast_client::types::buckets::{DefaultsChange, NewBucket, NewBucketPolicy, NewConfiguration, OwnershipChange};
use holdfast_client::types::identity::{
    DISABLED, ENABLED, GroupChange, NewGroup, NewPolicy, NewUser, ProviderDetails, RoleDefinition, UserChange,
};
use holdfast_client::types::remotes::RemoteDefinition;
use holdfast_client::types::secrets::NewSecret;
use holdfast_client::types::webhooks::WebhookJson;
use serde_json::{Value, json};

use super::difference::EntryDifference;
use super::steps::ChangeStep;
use super::tables::{BucketFields, EntrySides, IdentityGrants, KeyFields, Section};
use crate::commands::buckets::versioning;

/// What `apply` prints of the response to one of its requests: warnings, and the credentials of a new key.
#[derive(Default)]
pub struct StepOutcome {
    pub warnings: Vec<String>,
    pub created_key: Option<KeyCreated>,
}

/// The new value of a field, if it differs from the old one.
pub fn changed<T: PartialEq + Clone>(old: &T, new: &T) -> Option<T> {
    (old != new).then(|| new.clone())
}

fn document(value: &Value) -> Option<String> {
    (!value.is_null()).then(|| value.to_string())
}

fn rights(policy: &Value) -> KeyRights {
    KeyRights {
        policy: document(policy),
        ..KeyRights::default()
    }
}

/// Sends one planned request of `apply`. `name` is the entry's name in the cluster, which for an access key is its id.
pub async fn send(
    rest: &RestClient,
    entry: &EntryDifference,
    name: &str,
    step: &ChangeStep,
    new_key_ids: &BTreeMap<String, String>,
) -> Result<StepOutcome, Error> {
    let mut outcome = StepOutcome::default();
    match (entry.sides(), step) {
        (_, ChangeStep::Set) => outcome.warnings = set(rest, entry, new_key_ids).await?,
        (EntrySides::Users(..), ChangeStep::Delete) => match rest.delete_user(name).await {
            // A missing user is no error: a tenant that only its keys implied was deleted with those keys.
            Err(error) if error.has_code("no_such_user") => {}
            answer => outcome.warnings = answer?.into_typed().warnings,
        },
        (_, ChangeStep::Delete) => delete(rest, entry.section, name).await?,
        (EntrySides::Buckets(old, new), step) => outcome.warnings = change_bucket(rest, name, old, new, step).await?,
        (EntrySides::Keys(_, new), ChangeStep::CreateKey(policy)) => {
            let created = create_key(rest, new, policy).await?;
            outcome.warnings.clone_from(&created.key.warnings);
            outcome.created_key = Some(created);
        }
        (EntrySides::Keys(_, new), ChangeStep::Secret) => {
            let secret = NewSecret {
                value: new.secret.known(),
                ..NewSecret::default()
            };
            rest.replace_secret(name, &secret).await?;
        }
        (_, ChangeStep::Policy(Value::Null)) => drop(rest.delete_key_policy(name).await?),
        (_, ChangeStep::Policy(policy)) => {
            let answer = rest.set_key_rights(name, &rights(policy)).await?;
            outcome.warnings = answer.into_typed().key.warnings;
        }
        (EntrySides::Keys(_, new), ChangeStep::User) => drop(match new.user.clone() {
            Some(user) => rest.set_key_user(name, &KeyUser { user }).await?,
            None => rest.delete_key_user(name).await?,
        }),
        (_, ChangeStep::Enabled(true)) => drop(rest.enable_key(name).await?),
        (_, ChangeStep::Enabled(false)) => drop(rest.disable_key(name).await?),
        (_, ChangeStep::CreateIdentity) => outcome.warnings = create_identity(rest, entry).await?,
        (_, ChangeStep::Grants(grants)) => outcome.warnings = change_grants(rest, entry, grants).await?,
        (EntrySides::Policies(old, new), ChangeStep::NamedPolicy(policy, dialect)) => {
            let mut named = NewPolicy::default();
            named.allows = rights(policy);
            named.dialect.clone_from(dialect);
            named.description = changed(&old.description, &new.description).map(Option::unwrap_or_default);
            let policies = rest.set_policy(name, &named).await?.into_typed().policies;
            // Drops warnings about a temporary policy of `apply`, since they would name statements that the file lacks.
            if *policy == new.policy {
                outcome.warnings = policies.into_iter().flat_map(|policy| policy.warnings).collect();
            }
        }
        (EntrySides::Users(_, new), &ChangeStep::UserQuota(buckets)) => {
            let (bytes, objects) = (new.quota, new.quota_objects);
            let quota = UserQuotaJson {
                bytes,
                objects,
                buckets,
            };
            rest.set_user_quota(name, &quota).await?;
        }
        (EntrySides::Users(_, new), ChangeStep::UserKeyLimit) => {
            let keys_max = new.max_keys;
            rest.set_user_key_limit(name, &KeyLimit { keys_max }).await?;
        }
        _ => unreachable!("`steps.rs` gives no such step to an entry of this section"),
    }
    Ok(outcome)
}

async fn create_key(rest: &RestClient, new: &KeyFields, policy: &Value) -> Result<KeyCreated, Error> {
    let key = NewKey {
        name: new.name.clone().unwrap_or_default(),
        access_key_id: new.id.clone(),
        secret_access_key: new.secret.known(),
        user: new.user.clone(),
        policy: document(policy),
        boundary: document(&new.boundary),
        expires: new.expires.clone(),
        disabled: new.disabled,
        ..NewKey::default()
    };
    // A key whose id is its user's name may reuse a deleted id, because a recreated user needs that key again.
    if new.user.is_some() && new.id == new.user {
        return Ok(rest.create_key_reusing_id(&key).await?.into_typed());
    }
    Ok(rest.create_key(&key).await?.into_typed())
}

fn state(grants: &IdentityGrants) -> String {
    (if grants.disabled { DISABLED } else { ENABLED }).to_owned()
}

async fn create_identity(rest: &RestClient, entry: &EntryDifference) -> Result<Vec<String>, Error> {
    let (name, new) = (&entry.name, entry.new.grants());
    let inline = (new.inline_policies.iter()).map(|(name, policy)| (name.clone(), policy.to_string()));
    let EntrySides::Users(_, fields) = entry.sides() else {
        let mut group = NewGroup::default();
        group.state = Some(state(&new));
        group.inline_policies = inline.collect();
        group.policies = new.policies;
        return Ok(rest.create_group(name, &group).await?.into_typed().warnings);
    };
    let mut user = NewUser::default();
    user.kind.clone_from(&fields.kind);
    user.state = Some(state(&new));
    user.inline_policies = inline.collect();
    user.policies = new.policies;
    user.groups = new.groups;
    user.boundary = document(&new.boundary);
    Ok(rest.create_user(name, &user).await?.into_typed().warnings)
}

/// Sets a user's or group's rights to `next`, but only in the fields and inline policies that the file changes.
async fn change_grants(
    rest: &RestClient,
    entry: &EntryDifference,
    next: &IdentityGrants,
) -> Result<Vec<String>, Error> {
    let (old, new, mut inline) = (entry.old.grants(), entry.new.grants(), BTreeMap::new());
    let state = (old.disabled != new.disabled).then(|| state(next));
    let policies = (old.policies != new.policies).then(|| next.policies.clone());
    for name in old.inline_policies.keys().chain(new.inline_policies.keys()) {
        if old.inline_policies.get(name) != new.inline_policies.get(name) {
            inline.insert(name.clone(), next.inline_policies.get(name).and_then(document));
        }
    }
    if entry.section == Section::Groups {
        let mut change = GroupChange::default();
        (change.state, change.policies, change.inline_policies) = (state, policies, inline);
        return Ok(rest.change_group(&entry.name, &change).await?.into_typed().warnings);
    }
    let mut change = UserChange::default();
    (change.state, change.policies, change.inline_policies) = (state, policies, inline);
    change.groups = (old.groups != new.groups).then(|| next.groups.clone());
    change.boundary = (old.boundary != new.boundary).then(|| document(&next.boundary).unwrap_or_default());
    Ok(rest.change_user(&entry.name, &change).await?.into_typed().warnings)
}

async fn set(
    rest: &RestClient,
    entry: &EntryDifference,
    new_key_ids: &BTreeMap<String, String>,
) -> Result<Vec<String>, Error> {
    let name = &entry.name;
    match entry.sides() {
        EntrySides::Cluster(old, new) => {
            // An older server refuses the fields that it does not know, so only those that change are sent.
            let mut change = DefaultsChange::default();
            change.object_ownership = changed(&old.object_ownership, &new.object_ownership).flatten();
            change.cors_origins = changed(&old.cors_origins, &new.cors_origins);
            change.ignore_acl_headers = changed(&old.ignore_acl_headers, &new.ignore_acl_headers);
            change.drop_leading_slashes = changed(&old.drop_leading_slashes, &new.drop_leading_slashes);
            change.unsigned_writes_follow_policy =
                changed(&old.unsigned_writes_follow_policy, &new.unsigned_writes_follow_policy);
            change.ignore_read_events = changed(&old.ignore_read_events, &new.ignore_read_events);
            change.admin_apis = changed(&old.admin_apis, &new.admin_apis);
            rest.change_cluster_defaults(&change).await?;
        }
        EntrySides::Audit(_, new) if !new.enabled => drop(rest.disable_audit().await?),
        EntrySides::Audit(_, new) => {
            let options = AuditOptions {
                bucket: new.bucket.clone(),
                prefix: new.prefix.clone(),
                webhook: new.webhook.clone(),
                reads: Some(new.reads),
                keep_days: new.keep.and_then(|days| u32::try_from(days).ok()),
            };
            return Ok(rest.enable_audit(&options).await?.into_typed().problems);
        }
        EntrySides::EncryptionKeys(..) => drop(rest.create_encryption_key(name).await?),
        EntrySides::Webhooks(_, new) => {
            let webhook = WebhookJson {
                url: new.url.known().unwrap_or_default(),
                token: new.token.known(),
                ca: new.ca.clone(),
                backlog_max: new.backlog_max.and_then(NonZeroU64::new),
            };
            let answer = match rest.define_webhook(name, &webhook).await {
                // The preview has warned of this loss.
                Err(error) if error.has_code("backlog_at_risk") => {
                    rest.define_webhook_accepting_loss(name, &webhook).await
                }
                answer => answer,
            };
            return Ok(answer?.into_typed().warnings);
        }
        EntrySides::Remotes(_, new) => {
            let remote = RemoteDefinition {
                url: new.url.clone().unwrap_or_default(),
                region: new.region.clone(),
                access_key_id: new.id.clone().unwrap_or_default(),
                secret_access_key: new.secret.known().unwrap_or_default(),
                ca: new.ca.clone(),
                session_token: new.session_token.known(),
                proxy: new.proxy.clone(),
                virtual_hosts: new.virtual_hosts,
                no_tags: new.no_tags,
            };
            rest.define_remote(name, &remote).await?;
        }
        EntrySides::Oidc(_, new) => {
            let (new, mut provider) = (new.clone(), ProviderDetails::default());
            provider.issuer = new.issuer.unwrap_or_default();
            provider.client_id = new.client_id.unwrap_or_default();
            provider.client_secret = new.client_secret.known();
            provider.groups_claim = new.groups_claim;
            provider.groups_name_policies = new.groups_name_policies;
            provider.console = new.console;
            provider.scopes = new.scopes;
            provider.other_origins = new.other_origins;
            provider.ca = new.ca;
            provider.trusted_clients = new.trusted_clients;
            provider.keys = new.keys;
            rest.define_provider(name, &provider).await?;
        }
        EntrySides::Roles(_, new) => {
            let (new, mut role) = (new.clone(), RoleDefinition::default());
            role.allows = rights(&new.policy);
            role.allows.until = new.until;
            role.policies = Some(new.policies);
            let with_id = |who: String| {
                let id = who.strip_prefix("key:").and_then(|table| new_key_ids.get(table));
                id.map_or(who, |id| format!("key:{id}"))
            };
            role.trusts = new.trust.into_iter().map(with_id).collect();
            role.duration_s_max = new.max_duration;
            let roles = rest.define_role(name, &role).await?.into_typed().roles;
            return Ok(roles.into_iter().flat_map(|role| role.warnings).collect());
        }
        _ => unreachable!("buckets, keys, users, groups and policies have steps of their own"),
    }
    Ok(Vec::new())
}

async fn delete(rest: &RestClient, section: Section, name: &str) -> Result<(), Error> {
    match section {
        Section::Buckets => rest.delete_bucket(name).await,
        Section::Keys => rest.delete_key(name).await.map(drop),
        Section::Groups => rest.delete_group(name).await.map(drop),
        Section::Policies => rest.delete_policy(name).await.map(drop),
        Section::Roles => rest.delete_role(name).await.map(drop),
        Section::Oidc => rest.delete_provider(name).await.map(drop),
        Section::Webhooks => rest.delete_webhook(name).await.map(drop),
        Section::Remotes => rest.delete_remote(name).await.map(drop),
        Section::Cluster | Section::Audit | Section::Users | Section::EncryptionKeys => {
            unreachable!("a user has a request of its own, and the others are never deleted")
        }
    }
}

async fn change_bucket(
    rest: &RestClient,
    name: &str,
    old: &BucketFields,
    new: &BucketFields,
    step: &ChangeStep,
) -> Result<Vec<String>, Error> {
    let mut ownership = OwnershipChange::default();
    match step {
        ChangeStep::CreateBucket => return create_bucket(rest, name, new).await,
        ChangeStep::Versioning => {
            let change = versioning::change(old.versions(), new.versions());
            return rest.change_versioning(name, &change).await.map(|_| Vec::new());
        }
        ChangeStep::Configuration(kind, Value::Null) => {
            return rest.delete_configuration(name, kind).await.map(|_| Vec::new());
        }
        ChangeStep::Configuration(kind, document) => {
            let configuration = document.clone();
            let answer = rest
                .set_configuration(name, kind, &NewConfiguration { configuration })
                .await?;
            return Ok(answer.into_typed().warnings);
        }
        // Only the policy is set: unsigned writes have their own field in the file, and must not follow the policy.
        ChangeStep::Policy(policy) => {
            let policy = (!policy.is_null()).then(|| NewBucketPolicy {
                policy: document(policy),
                public_prefix: None,
                // A public policy counts as confirmed, because the preview has shown a caution for it.
                confirm_public: true,
            });
            let answer = rest.set_only_bucket_policy(name, policy.as_ref()).await?;
            return Ok(answer.into_typed().warnings);
        }
        ChangeStep::User => ownership.user = Some(new.owner.clone().unwrap_or_default()),
        ChangeStep::ObjectOwnership => ownership.object_ownership.clone_from(&new.object_ownership),
        ChangeStep::Acl => ownership.acl = Some(new.acl.clone()),
        ChangeStep::PublicAccessBlock(switches) => ownership.public_access_block = Some(switches.clone()),
        ChangeStep::UnsignedWrites(is_on) => ownership.unsigned_writes = Some(*is_on),
        _ => unreachable!("buckets have no other steps"),
    }
    rest.change_ownership(name, &ownership).await.map(|_| Vec::new())
}

async fn create_bucket(rest: &RestClient, name: &str, new: &BucketFields) -> Result<Vec<String>, Error> {
    let settings = NewBucket {
        n: new.copies,
        r: new.read_quorum,
        w: new.write_quorum,
        conflict: serde_json::from_value(json!(new.conflict)).ok(),
        mode: serde_json::from_value(json!(new.mode)).ok(),
        sloppy: Some(new.sloppy),
    };
    if new.replica {
        return rest.create_replica_with(name, &settings).await.map(|_| Vec::new());
    }
    let made = rest.create_bucket_with(name, &settings).await?.into_typed();
    Ok(Vec::from_iter(made.warning))
}
