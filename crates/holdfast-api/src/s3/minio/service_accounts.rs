//! Translates MinIO's calls about service accounts. A service account is any key of a user but the one with the user's
//! name. Those of the root key are the keys without a user.
//!
//! **Invariant**: an update that names no policy keeps the policy. MinIO drops it, so that a renamed key gains rights.

use std::collections::BTreeMap;

use holdfast_core::types::bucket::{AccessKey, KeyState};
use holdfast_node::clock::unix_ms;
use holdfast_objects::access::identity::KeyDetails;
use holdfast_objects::admin::identity::{AdminError, Identities, KeyChange, new_key};
use holdfast_objects::admin::own_keys::KeyOwner;
use holdfast_s3::encoding::written_time::WrittenTime;
use holdfast_s3::error::ErrorCode::AccessDenied;
use holdfast_s3::policy::IdentityAction;
use serde::Deserialize;
use serde_json::{Value, json};

use super::errors::{MinioError, MinioResult};
use super::input::{CallInput, Reply, given};
use super::users::enabled_user;
use crate::json::time;

/// The body that creates or updates a service account. An update puts `new` before the field names.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AccountFields {
    target_user: Option<String>,
    access_key: Option<String>,
    #[serde(alias = "newSecretKey")]
    secret_key: Option<String>,
    #[serde(alias = "newPolicy")]
    policy: Option<Value>,
    #[serde(alias = "newName")]
    name: Option<String>,
    #[serde(alias = "newDescription")]
    description: Option<String>,
    #[serde(alias = "newExpiration")]
    expiration: Option<String>,
    new_status: Option<String>,
}

impl AccountFields {
    fn into_change(self) -> MinioResult<KeyChange> {
        let is_enabled = match given(self.new_status).as_deref() {
            None => None,
            Some("on" | "enabled") => Some(true),
            Some("off" | "disabled") => Some(false),
            Some(_) => return Err(MinioError::invalid("The status is unknown. Send on or off")),
        };
        Ok(KeyChange {
            secret: given(self.secret_key),
            is_enabled,
            name: given(self.name),
            description: given(self.description),
            minio_policy: self
                .policy
                .map(|policy| (!is_blank(&policy)).then(|| policy.to_string())),
            expires_s: given(self.expiration).as_deref().map(expiry_s).transpose()?,
        })
    }
}

/// The keys that the client may manage.
enum ManagedKeys<'a> {
    All {
        identities: Identities<'a>,
        root_id: String,
    },
    Own(KeyOwner<'a>),
}

impl<'a> ManagedKeys<'a> {
    async fn of(input: &CallInput<'a>) -> MinioResult<Self> {
        let Ok(operator) = input.caller.require_operator() else {
            return Ok(Self::Own(KeyOwner::of(input.backend, input.caller)?));
        };
        let root_id = input.backend.client_for(operator).root_key().await?.id;
        let identities = Identities::of(input.backend, operator);
        Ok(Self::All { identities, root_id })
    }

    /// Lists the service accounts of one parent, or all. A user's come from memory, as scripts ask for each user.
    async fn accounts(&self, parent: Option<&str>) -> MinioResult<Vec<AccessKey>> {
        let mut keys = match (self, parent) {
            (Self::All { identities, root_id }, Some(user)) if user != root_id.as_str() => {
                identities.keys_of(user).await?
            }
            (Self::All { identities, .. }, _) => identities.keys().await?,
            (Self::Own(owner), _) => owner.list().await?,
        };
        keys.retain(|key| is_service_account(key) && parent.is_none_or(|parent| self.parent_of(key) == parent));
        Ok(keys)
    }

    async fn get(&self, id: &str, wanted: IdentityAction) -> MinioResult<AccessKey> {
        let key = match self {
            Self::All { identities, .. } => Some(identities.key(id).await?),
            Self::Own(owner) => owner.get(id, wanted).await?,
        };
        key.filter(is_service_account)
            .ok_or_else(MinioError::no_such_service_account)
    }

    fn parent_of<'k>(&'k self, key: &'k AccessKey) -> &'k str {
        match (key.user.as_deref(), self) {
            (None, Self::All { root_id, .. }) => root_id,
            (user, _) => user.unwrap_or_default(),
        }
    }

    /// The user that a call names, or else the client's own.
    fn parent<'n>(&self, input: &'n CallInput<'_>, named: Option<&'n str>) -> MinioResult<&'n str> {
        let own = input.caller.user().unwrap_or(input.caller.principal());
        match named.filter(|name| !name.is_empty() && *name != own) {
            Some(_) if matches!(self, Self::Own(_)) => {
                let message = "Access Denied. A user may manage only its own service accounts. Name no other user";
                Err(AccessDenied.because(message).into())
            }
            other => Ok(other.unwrap_or(own)),
        }
    }

    fn describe(&self, key: &AccessKey) -> Value {
        let mut account = json!({
            "accessKey": key.id,
            "parentUser": self.parent_of(key),
            "accountStatus": if key.state == KeyState::Enabled { "on" } else { "off" },
            "impliedPolicy": key.policy.is_none(),
            "expiration": expiration(key),
        });
        for (field, text) in [
            ("name", key.name.clone()),
            ("description", KeyDetails::of(key).description),
        ] {
            if !text.is_empty() {
                account[field] = text.into();
            }
        }
        account
    }
}

pub(super) async fn add(input: &CallInput<'_>) -> Reply {
    let (keys, mut fields) = (ManagedKeys::of(input).await?, input.json::<AccountFields>()?);
    let (target, id) = (fields.target_user.take(), given(fields.access_key.take()));
    let (parent, mut change) = (keys.parent(input, target.as_deref())?, fields.into_change()?);
    let is_of_root = matches!(&keys, ManagedKeys::All { root_id, .. } if root_id == parent);
    let mut key = new_key(id, change.secret.take(), (!is_of_root).then_some(parent))?;
    change.apply(&mut key)?;
    let policy = key.policy.as_ref().map_or("", |_| ", with a policy");
    input.audit(&key.id, &format!("named {}, user {parent}{policy}", key.name));
    if key.id == parent {
        let message = "A service account cannot have the name of its user as its id. Choose another";
        return Err(MinioError::key_not_allowed(message));
    }
    let key = match &keys {
        ManagedKeys::All { identities, .. } if is_of_root => identities.create_key(key).await?,
        ManagedKeys::All { identities, .. } => {
            // Looks up the user first, because with `create_key` a misspelled name would become a tenant.
            let user = enabled_user(input, parent).await?;
            identities.create_key_of(&user, key).await?
        }
        ManagedKeys::Own(owner) => owner.create(key).await?,
    };
    let credentials = json!({ "accessKey": key.id, "secretKey": key.secret, "expiration": expiration(&key) });
    Ok(json!({ "credentials": credentials }).to_string())
}

pub(super) async fn info(input: &CallInput<'_>) -> Reply {
    let keys = ManagedKeys::of(input).await?;
    let key = keys
        .get(input.required("accessKey")?, IdentityAction::ListOwnKeys)
        .await?;
    let (mut account, as_sent) = (keys.describe(&key), KeyDetails::of(&key).minio_policy);
    account["policy"] = as_sent.as_deref().or(key.policy.as_deref()).unwrap_or_default().into();
    account["userProvider"] = "builtin".into();
    if let (None, Value::Object(fields)) = (key.expires_s, &mut account) {
        // Omits the expiry of a key that has none, because MinIO writes the epoch for "never" only in lists.
        fields.remove("expiration");
    }
    Ok(account.to_string())
}

pub(super) async fn list(input: &CallInput<'_>) -> Reply {
    let keys = ManagedKeys::of(input).await?;
    let parent = keys.parent(input, input.query.get("user"))?;
    let accounts = keys.accounts(Some(parent)).await?;
    let accounts = Vec::from_iter(accounts.iter().map(|key| keys.describe(key)));
    Ok(json!({ "accounts": accounts }).to_string())
}

/// Lists service accounts by user. mc asks for all users by default; a client that is no operator gets its own.
pub(super) async fn list_by_user(input: &CallInput<'_>) -> Reply {
    let (keys, named) = (ManagedKeys::of(input).await?, input.repeated("users"));
    let own = keys.parent(input, None)?;
    for &name in &named {
        keys.parent(input, Some(name))?;
    }
    let wants_all = input.query.get("all") == Some("true");
    let mut by_user = BTreeMap::from([(own.to_owned(), Vec::<Value>::new())]);
    if let ManagedKeys::All { identities, root_id } = &keys {
        let mut users = vec![root_id.clone()];
        match named[..] {
            [name] if !wants_all => match identities.user(name).await {
                Err(AdminError::NoSuch(..)) => {}
                found => users.push(found.map(|_| name.to_owned())?),
            },
            _ => users.extend(identities.users().await?.into_iter().map(|(name, _)| name)),
        }
        by_user.extend(users.into_iter().map(|name| (name, Vec::new())));
    }
    if !wants_all {
        by_user.retain(|name, _| named.contains(&name.as_str()) || (named.is_empty() && name == own));
    }
    // Temporary keys are not stored, so there are none to list.
    let list_type = input.query.get("listType").unwrap_or("all");
    if matches!(list_type, "all" | "svcacc-only") {
        let only = by_user.keys().next().filter(|_| by_user.len() == 1).cloned();
        for key in keys.accounts(only.as_deref()).await? {
            if let Some(accounts) = by_user.get_mut(keys.parent_of(&key)) {
                accounts.push(keys.describe(&key));
            }
        }
    }
    by_user.retain(|_, accounts| !accounts.is_empty() || matches!(list_type, "all" | "users-only"));
    let entry = |(name, accounts): (String, Vec<Value>)| (name, json!({ "serviceAccounts": accounts }));
    Ok(Value::Object(by_user.into_iter().map(entry).collect()).to_string())
}

pub(super) async fn update(input: &CallInput<'_>) -> Reply {
    let (keys, id) = (ManagedKeys::of(input).await?, input.required("accessKey")?);
    let change = input.json::<AccountFields>()?.into_change()?;
    let changed = [
        change.secret.as_ref().map(|_| "secret"),
        change
            .is_enabled
            .map(|is_enabled| if is_enabled { "enabled" } else { "disabled" }),
        change.name.as_ref().map(|_| "name"),
        change.description.as_ref().map(|_| "description"),
        change.minio_policy.as_ref().map(|_| "policy"),
        change.expires_s.map(|_| "expiry"),
    ];
    input.audit(id, &Vec::from_iter(changed.into_iter().flatten()).join(", "));
    keys.get(id, IdentityAction::UpdateOwnKey).await?;
    match &keys {
        ManagedKeys::All { identities, .. } => identities.change_key(id, &change).await?,
        ManagedKeys::Own(owner) => owner.change(id, &change).await?,
    };
    Ok(String::new())
}

pub(super) async fn delete(input: &CallInput<'_>) -> Reply {
    let (keys, id) = (ManagedKeys::of(input).await?, input.required("accessKey")?);
    input.audit(id, "");
    keys.get(id, IdentityAction::DeleteOwnKey).await?;
    match &keys {
        ManagedKeys::All { identities, .. } => identities.delete_key(id).await?,
        ManagedKeys::Own(owner) => owner
            .delete(id)
            .await?
            .ok_or_else(MinioError::no_such_service_account)?,
    };
    Ok(String::new())
}

fn is_service_account(key: &AccessKey) -> bool {
    key.user.as_deref() != Some(key.id.as_str())
}

/// Whether a document is the clients' "no policy": no version and no statements. With a version, it allows nothing.
fn is_blank(policy: &Value) -> bool {
    let is_unset = |(name, value): (&String, &Value)| match name.as_str() {
        "Version" => value.as_str() == Some(""),
        "Statement" => value.is_null() || value.as_array().is_some_and(Vec::is_empty),
        _ => false,
    };
    policy.as_object().is_some_and(|fields| fields.iter().all(is_unset))
}

/// Parses a key's expiration into Unix seconds. The epoch and Go's zero time, which lies before it, mean never.
fn expiry_s(text: &str) -> MinioResult<Option<u64>> {
    match WrittenTime::parse_with_zone(text).map(|time| time.unix_ms() / 1_000) {
        Some(0) => Ok(None),
        Some(expiry_s) if expiry_s > unix_ms() / 1_000 => Ok(Some(expiry_s)),
        _ => Err(MinioError::invalid(
            "The expiration is no time in the future. Write it like 2040-01-31T12:00:00Z",
        )),
    }
}

fn expiration(key: &AccessKey) -> String {
    time(key.expires_s.unwrap_or(0).saturating_mul(1_000))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(body: Value) -> Option<KeyChange> {
        serde_json::from_value::<AccountFields>(body).ok()?.into_change().ok()
    }

    #[test]
    fn only_a_blank_document_removes_a_policy() {
        let policy_of = |body| change(body).unwrap().minio_policy;
        assert_eq!(policy_of(json!({ "newName": "renamed" })), None);
        assert_eq!(policy_of(json!({ "newPolicy": null })), None);
        assert_eq!(
            policy_of(json!({ "newPolicy": { "Version": "", "Statement": null } })),
            Some(None)
        );
        for kept in [
            json!({ "Version": "2012-10-17", "Statement": [] }),
            json!({ "statement": [] }),
            json!(""),
        ] {
            assert_eq!(policy_of(json!({ "newPolicy": kept })), Some(Some(kept.to_string())));
        }
    }

    #[test]
    fn the_epoch_means_never_and_other_past_times_are_refused() {
        let expiry = |text: &str| change(json!({ "expiration": text })).map(|change| change.expires_s);
        assert_eq!(expiry("1970-01-01T00:00:00Z"), Some(Some(None)));
        assert_eq!(expiry("0001-01-01T00:00:00Z"), Some(Some(None)));
        assert_eq!(expiry("1970-01-01T00:00:01Z"), None);
        assert_eq!(expiry("9000-01-01T01:00:00+01:00"), Some(Some(Some(221_845_392_000))));
    }
}
