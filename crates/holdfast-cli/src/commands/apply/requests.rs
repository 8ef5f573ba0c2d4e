//! Sends the request of one step.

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

use super::description::BucketDescription;
use super::difference::EntryDifference;
use super::state::{Section, strings};
use super::steps::ChangeStep;
use crate::commands::buckets::versioning;

/// What a person should know of an answer.
#[derive(Default)]
pub struct StepOutcome {
    pub warnings: Vec<String>,
    pub created_key: Option<KeyCreated>,
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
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

/// `name` is what the cluster calls the entry. For a key that is its id.
pub async fn send(
    rest: &RestClient,
    entry: &EntryDifference,
    name: &str,
    step: &ChangeStep,
) -> Result<StepOutcome, Error> {
    let (new, mut outcome) = (&entry.new, StepOutcome::default());
    match (entry.section, step) {
        (_, ChangeStep::Set) => outcome.warnings = set(rest, entry).await?,
        (Section::Users, ChangeStep::Delete) => match rest.delete_user(name).await {
            // A tenant that only its keys implied has gone with them.
            Err(error) if error.has_code("no_such_user") => {}
            answer => outcome.warnings = answer?.into_typed().warnings,
        },
        (section, ChangeStep::Delete) => delete(rest, section, name).await?,
        (Section::Buckets, step) => outcome.warnings = change_bucket(rest, entry, step).await?,
        (_, ChangeStep::CreateKey(policy)) => {
            let key = NewKey {
                name: text(&new["name"]).unwrap_or_default(),
                access_key_id: text(&new["id"]),
                secret_access_key: text(&new["secret"]),
                user: text(&new["user"]),
                policy: document(policy),
                boundary: document(&new["boundary"]),
                expires: text(&new["expires"]),
                disabled: new["disabled"] == true,
                ..NewKey::default()
            };
            // A shared user that returns needs the key of its name again.
            let created = if key.user.is_some() && key.access_key_id == key.user {
                rest.create_key_reusing_id(&key).await?.into_typed()
            } else {
                rest.create_key(&key).await?.into_typed()
            };
            outcome.warnings.clone_from(&created.key.warnings);
            outcome.created_key = Some(created);
        }
        (_, ChangeStep::Secret) => {
            let secret = NewSecret {
                value: text(&new["secret"]),
                ..NewSecret::default()
            };
            rest.replace_secret(name, &secret).await?;
        }
        (_, ChangeStep::Policy(Value::Null)) => drop(rest.delete_key_policy(name).await?),
        (_, ChangeStep::Policy(policy)) => {
            outcome.warnings = rest
                .set_key_rights(name, &rights(policy))
                .await?
                .into_typed()
                .key
                .warnings;
        }
        (_, ChangeStep::User) => drop(match text(&new["user"]) {
            Some(user) => rest.set_key_user(name, &KeyUser { user }).await?,
            None => rest.delete_key_user(name).await?,
        }),
        (_, ChangeStep::Enabled(true)) => drop(rest.enable_key(name).await?),
        (_, ChangeStep::Enabled(false)) => drop(rest.disable_key(name).await?),
        (_, ChangeStep::CreateIdentity) => outcome.warnings = create_identity(rest, entry).await?,
        (_, ChangeStep::Grants(grants)) => outcome.warnings = change_grants(rest, entry, grants).await?,
        (_, ChangeStep::NamedPolicy(policy, dialect)) => {
            let mut named = NewPolicy::default();
            named.allows = rights(policy);
            named.dialect = text(dialect);
            named.description = (entry.changes("description")).then(|| text(&new["description"]).unwrap_or_default());
            let policies = rest.set_policy(name, &named).await?.into_typed().policies;
            // Warnings about an interim text would name statements that the file does not have.
            if *policy == new["policy"] {
                outcome.warnings = policies.into_iter().flat_map(|policy| policy.warnings).collect();
            }
        }
        (_, ChangeStep::UserQuota(buckets)) => {
            let quota = UserQuotaJson {
                bytes: new["quota"].as_u64(),
                objects: new["quota_objects"].as_u64(),
                buckets: buckets.as_u64(),
            };
            rest.set_user_quota(name, &quota).await?;
        }
        (_, ChangeStep::UserKeyLimit) => {
            let keys_max = new["max_keys"].as_u64();
            rest.set_user_key_limit(name, &KeyLimit { keys_max }).await?;
        }
        _ => unreachable!("only buckets have the other steps"),
    }
    Ok(outcome)
}

fn state(fields: &Value) -> String {
    (if fields["disabled"] == true { DISABLED } else { ENABLED }).to_owned()
}

async fn create_identity(rest: &RestClient, entry: &EntryDifference) -> Result<Vec<String>, Error> {
    let (name, new) = (&entry.name, &entry.new);
    let inline = new["inline_policies"].as_object().into_iter().flatten();
    let inline: BTreeMap<_, _> = inline
        .map(|(name, policy)| (name.clone(), policy.to_string()))
        .collect();
    if entry.section == Section::Groups {
        let mut group = NewGroup::default();
        group.state = Some(state(new));
        group.policies = strings(&new["policies"]);
        group.inline_policies = inline;
        return Ok(rest.create_group(name, &group).await?.into_typed().warnings);
    }
    let mut user = NewUser::default();
    user.kind = text(&new["kind"]);
    user.state = Some(state(new));
    user.policies = strings(&new["policies"]);
    user.inline_policies = inline;
    user.groups = strings(&new["groups"]);
    user.boundary = document(&new["boundary"]);
    Ok(rest.create_user(name, &user).await?.into_typed().warnings)
}

/// Sends the values of `grants` for the fields and the inline policies that the file changes.
async fn change_grants(rest: &RestClient, entry: &EntryDifference, grants: &Value) -> Result<Vec<String>, Error> {
    let list = |field: &str| entry.changes(field).then(|| strings(&grants[field]));
    let state = entry.changes("disabled").then(|| state(grants));
    let [old, new, next] = [&entry.old, &entry.new, grants].map(|fields| &fields["inline_policies"]);
    let mut inline = BTreeMap::new();
    for (name, _) in [old, new].into_iter().filter_map(Value::as_object).flatten() {
        if old[name] != new[name] {
            inline.insert(name.clone(), document(&next[name]));
        }
    }
    if entry.section == Section::Groups {
        let mut change = GroupChange::default();
        change.state = state;
        change.policies = list("policies");
        change.inline_policies = inline;
        return Ok(rest.change_group(&entry.name, &change).await?.into_typed().warnings);
    }
    let mut change = UserChange::default();
    change.state = state;
    change.policies = list("policies");
    change.inline_policies = inline;
    change.groups = list("groups");
    change.boundary = (entry.changes("boundary")).then(|| document(&grants["boundary"]).unwrap_or_default());
    Ok(rest.change_user(&entry.name, &change).await?.into_typed().warnings)
}

async fn set(rest: &RestClient, entry: &EntryDifference) -> Result<Vec<String>, Error> {
    let (name, new) = (&entry.name, &entry.new);
    let required = |field: &str| text(&new[field]).unwrap_or_default();
    match entry.section {
        Section::Cluster => {
            // An older server refuses the fields that it does not know, so only those that change are sent.
            let flag = |field: &str| entry.changes(field).then(|| new[field] == true);
            let mut change = DefaultsChange::default();
            change.object_ownership = entry.changes("object_ownership").then(|| required("object_ownership"));
            change.cors_origins = entry.changes("cors_origins").then(|| strings(&new["cors_origins"]));
            change.ignore_acl_headers = flag("ignore_acl_headers");
            change.drop_leading_slashes = flag("drop_leading_slashes");
            change.unsigned_writes_follow_policy = flag("unsigned_writes_follow_policy");
            change.ignore_read_events = flag("ignore_read_events");
            change.admin_apis = flag("admin_apis");
            rest.change_cluster_defaults(&change).await?;
        }
        Section::Audit if new["enabled"].is_null() => drop(rest.disable_audit().await?),
        Section::Audit => {
            let options = AuditOptions {
                bucket: text(&new["bucket"]),
                prefix: text(&new["prefix"]),
                webhook: text(&new["webhook"]),
                reads: Some(new["reads"] == true),
                keep_days: new["keep"].as_u64().and_then(|days| u32::try_from(days).ok()),
            };
            return Ok(rest.enable_audit(&options).await?.into_typed().problems);
        }
        Section::EncryptionKeys => drop(rest.create_encryption_key(name).await?),
        Section::Webhooks => {
            let webhook = WebhookJson {
                url: required("url"),
                token: text(&new["token"]),
                ca: text(&new["ca"]),
                backlog_max: new["backlog_max"].as_u64().and_then(NonZeroU64::new),
            };
            rest.set_webhook(name, &webhook).await?;
        }
        Section::Remotes => {
            let remote = RemoteDefinition {
                url: required("url"),
                region: text(&new["region"]),
                access_key_id: required("id"),
                secret_access_key: required("secret"),
                ca: text(&new["ca"]),
                session_token: text(&new["session_token"]),
                proxy: text(&new["proxy"]),
                virtual_hosts: new["virtual_hosts"] == true,
                no_tags: new["no_tags"] == true,
            };
            rest.define_remote(name, &remote).await?;
        }
        Section::Oidc => {
            let mut provider = ProviderDetails::default();
            provider.issuer = required("issuer");
            provider.client_id = required("client_id");
            provider.client_secret = text(&new["client_secret"]);
            provider.groups_claim = text(&new["groups_claim"]);
            provider.groups_name_policies = new["groups_name_policies"] == true;
            provider.console = new["console"] == true;
            provider.scopes = strings(&new["scopes"]);
            provider.other_origins = strings(&new["other_origins"]);
            provider.ca = text(&new["ca"]);
            provider.trusted_clients = strings(&new["trusted_clients"]);
            provider.keys = text(&new["keys"]);
            rest.define_provider(name, &provider).await?;
        }
        Section::Roles => {
            let mut role = RoleDefinition::default();
            role.allows = rights(&new["policy"]);
            role.allows.until = text(&new["until"]);
            role.policies = Some(strings(&new["policies"]));
            role.trusts = strings(&new["trust"]);
            role.duration_s_max = new["max_duration"].as_u64();
            let roles = rest.define_role(name, &role).await?.into_typed().roles;
            return Ok(roles.into_iter().flat_map(|role| role.warnings).collect());
        }
        Section::Buckets | Section::Keys | Section::Users | Section::Groups | Section::Policies => {
            unreachable!("these have steps of their own")
        }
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

async fn change_bucket(rest: &RestClient, bucket: &EntryDifference, step: &ChangeStep) -> Result<Vec<String>, Error> {
    let (name, (old, new), mut ownership) = (&bucket.name, bucket.bucket(), OwnershipChange::default());
    match step {
        ChangeStep::CreateBucket => return create_bucket(rest, name, &new).await,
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
        // The file has its own field for unsigned writes, so they must not follow the policy.
        ChangeStep::Policy(policy) => {
            let policy = (!policy.is_null()).then(|| NewBucketPolicy {
                policy: document(policy),
                public_prefix: None,
                // The preview has marked a public policy.
                confirm_public: true,
            });
            let answer = rest.set_only_bucket_policy(name, policy.as_ref()).await?;
            return Ok(answer.into_typed().warnings);
        }
        ChangeStep::User => ownership.user = Some(new.owner.unwrap_or_default()),
        ChangeStep::ObjectOwnership => ownership.object_ownership = new.object_ownership,
        ChangeStep::Acl => ownership.acl = Some(new.acl),
        ChangeStep::PublicAccessBlock(switches) => ownership.public_access_block = Some(strings(switches)),
        ChangeStep::UnsignedWrites(is_on) => ownership.unsigned_writes = Some(*is_on),
        _ => unreachable!("buckets have no other steps"),
    }
    rest.change_ownership(name, &ownership).await.map(|_| Vec::new())
}

async fn create_bucket(rest: &RestClient, name: &str, new: &BucketDescription) -> Result<Vec<String>, Error> {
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
