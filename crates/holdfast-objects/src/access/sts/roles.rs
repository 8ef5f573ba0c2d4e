//! Roles: policies, and who may have them for a while. Each is the setting `role/NAME`.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_core::registry::{IDENTITY_TOMBSTONE, SETTING_BYTES_MAX};
use holdfast_core::wire::request::ReadFault;
use holdfast_node::cluster::ClusterClient;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::access::identity::{NamedPolicy, named_policy};
use crate::backend::Backend;
use crate::backend::oidc::{new_stamp, parse_setting};
use crate::error::{RequestError, RequestResult};
use crate::server::Operator;

pub(crate) const PREFIX: &str = "role/";
/// The tombstone of a deleted role. Without it, `issue.rs` could take the role's ARN for an invented one, and grant
/// the parent key's own rights.
const DELETED: &str = IDENTITY_TOMBSTONE;

#[derive(Serialize, Deserialize, Clone)]
#[serde(deny_unknown_fields)]
pub struct StoredRole {
    /// The role's inline policy. Empty if the role has only named policies.
    pub policy: String,
    /// The role's named policies, each with its incarnation. Older releases refuse a role with this field (rule I7).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub policies: BTreeMap<String, u64>,
    /// Who may assume the role, such as `key:ID` or `group:PROVIDER:GROUP`, each with a random id of that trust.
    pub trusted: BTreeMap<String, String>,
    /// The incarnations of the users and keys that the role trusts, by their names in `trusted`. The first one (0) is
    /// left out, so older releases refuse only a role that trusts a re-created user or key (rule I4).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub trusted_lives: BTreeMap<String, u64>,
    pub duration_s_max: u64,
    /// When the role expires. This is a field because a `Deny` in the policy would also block a person's other
    /// roles.
    pub until_s: Option<u64>,
}

impl StoredRole {
    pub fn is_open(&self, now_s: u64) -> bool {
        self.until_s.is_none_or(|until_s| now_s < until_s)
    }

    /// The id of the role's trust in `who`, if it trusts this incarnation (`life`) of that user or key. Others use 0.
    pub(crate) fn trust_in(&self, who: &str, life: u64) -> Option<&String> {
        let trusted_life = self.trusted_lives.get(who).copied().unwrap_or(0);
        self.trusted.get(who).filter(|_| trusted_life == life)
    }
}

/// Resolves references to named policies. `None` if one was deleted or re-created, because it may have had a `Deny`
/// (rule I3).
pub(super) async fn resolve(
    backend: &Backend,
    references: &BTreeMap<String, u64>,
) -> Result<Option<Vec<Arc<NamedPolicy>>>, ReadFault> {
    let mut policies = Vec::with_capacity(references.len());
    for (name, stamp) in references {
        let Some(policy) = named_policy(backend, name, Some(*stamp)).await? else {
            return Ok(None);
        };
        policies.push(policy);
    }
    Ok(Some(policies))
}

pub(crate) async fn get(client: &ClusterClient, name: &str) -> Result<Option<StoredRole>, ReadFault> {
    parse_setting(
        client
            .setting(&[PREFIX, name].concat())
            .await?
            .as_deref()
            .unwrap_or(DELETED),
    )
}

/// Lists the roles whose names begin with `start`. A deleted role is listed with `None`.
pub async fn list(client: &ClusterClient, start: &str) -> Result<Vec<(String, Option<StoredRole>)>, ReadFault> {
    let settings = client.settings(&[PREFIX, start].concat()).await?;
    settings
        .iter()
        .map(|(name, text)| Ok((name[PREFIX.len()..].to_owned(), parse_setting(text)?)))
        .collect()
}

/// Creates or replaces a role. The temporary keys of clients that it still trusts stay valid.
pub(crate) async fn set(backend: &Backend, _: Operator, name: &str, role: StoredRole) -> RequestResult<()> {
    let role = with_new_stamps(role)?;
    let change = |stored: Option<&Arc<str>>| {
        let mut role = role.clone();
        let stored = stored.and_then(|text| parse_setting::<StoredRole>(text).ok());
        for (who, stamp) in stored.into_iter().flat_map(|stored| stored.trusted) {
            role.trusted.entry(who).and_modify(|new| *new = stamp);
        }
        Some(json!(role).to_string().into())
    };
    backend.client.change_setting(&[PREFIX, name].concat(), change).await?;
    Ok(())
}

/// Stores a role, or for `None` its tombstone, unless the cluster has ever had one of this name.
pub(crate) async fn create_once(client: &ClusterClient, name: &str, role: Option<StoredRole>) -> RequestResult<()> {
    let value = json!(role.map(with_new_stamps).transpose()?).to_string();
    Ok(client
        .create_setting_once([PREFIX, name].concat(), value.into())
        .await?)
}

fn with_new_stamps(mut role: StoredRole) -> RequestResult<StoredRole> {
    role.trusted.values_mut().for_each(|stamp| *stamp = new_stamp());
    if json!(role).to_string().len() > SETTING_BYTES_MAX {
        return Err(RequestError::bad_request(
            "a role may take 30 KiB",
            "shorten its policy, or trust a group instead of many clients",
        ));
    }
    Ok(role)
}

/// Deletes a role, and returns whether the role has ever existed.
pub async fn delete(backend: &Backend, _: Operator, name: &str) -> RequestResult<bool> {
    let left = backend
        .client
        .change_setting(&[PREFIX, name].concat(), |stored| stored.map(|_| DELETED.into()))
        .await?;
    Ok(left.is_some())
}
