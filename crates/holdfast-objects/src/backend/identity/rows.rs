//! The settings `user/NAME`, `group/NAME` and `policy/NAME`, and the details of an access key.
//!
//! **Invariant**: a row with an unknown field cannot be read, so what a later release restricts is never ignored. A
//! deleted row leaves a tombstone, so that the next holder of its name gets a new stamp (rule I4).

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_core::types::bucket::AccessKey;
use holdfast_core::wire::request::ReadFault;
use holdfast_node::cluster::ClusterClient;
use holdfast_s3::policy::built_in::{FULL_ACCESS, built_in};
use holdfast_s3::policy::dialect::Dialect;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

pub(crate) const USER_PREFIX: &str = "user/";
pub(crate) const GROUP_PREFIX: &str = "group/";
pub(crate) const POLICY_PREFIX: &str = "policy/";

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum UserKind {
    /// A user that owns its buckets, and is a guest in all others.
    Tenant,
    /// A user that works in the buckets without an owner, and creates such buckets.
    Shared,
}

/// The path, description and tags of a user, group or policy. They never affect rights.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Labels {
    /// The path of the user, group or policy in AWS's IAM API. Empty means `/`.
    pub path: String,
    pub description: String,
    pub tags: BTreeMap<String, String>,
}

/// The policies of a user or a group.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Grants {
    /// The names of the attached policies, each with its incarnation.
    pub policies: BTreeMap<String, u64>,
    /// The names of inline policies, each with its text in AWS's dialect.
    pub inline: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredPolicy {
    pub stamp: u64,
    /// The policy's text exactly as the client has sent it (rule I5).
    pub text: String,
    pub dialect: Dialect,
    pub labels: Labels,
    pub created_ms: u64,
    /// When the policy's text was last replaced, to the second. See [`Self::version`].
    pub updated_ms: u64,
    /// The token of a deletion that is checking whether the policy is still attached. It does not affect rights.
    pub deletion: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredGroup {
    pub stamp: u64,
    pub is_enabled: bool,
    pub grants: Grants,
    pub labels: Labels,
    pub created_ms: u64,
    pub updated_ms: u64,
    /// The token of a deletion that is checking whether the group still has members. It does not affect rights.
    pub deletion: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredUser {
    pub stamp: u64,
    pub kind: UserKind,
    pub is_enabled: bool,
    pub grants: Grants,
    /// The names of the user's groups, each with its incarnation.
    pub groups: BTreeMap<String, u64>,
    /// A policy in AWS's dialect that must allow every request of the user's keys, too.
    pub boundary: Option<String>,
    pub labels: Labels,
    pub created_ms: u64,
    pub updated_ms: u64,
}

impl StoredUser {
    /// The values of a user that has no registry row: an enabled tenant with `full-access` (rule I2).
    #[must_use]
    pub fn implied_tenant() -> Self {
        Self {
            stamp: 0,
            kind: UserKind::Tenant,
            is_enabled: true,
            grants: Grants {
                policies: BTreeMap::from([(FULL_ACCESS.to_owned(), 0)]),
                inline: BTreeMap::new(),
            },
            groups: BTreeMap::new(),
            boundary: None,
            labels: Labels::default(),
            created_ms: 0,
            updated_ms: 0,
        }
    }
}

impl StoredPolicy {
    /// The policy's version: 1 for its first text, and greater for each later one. Release 0.4.0 cannot read a row with
    /// a counter, so a replacement is dated a whole number of seconds after the creation: the version minus 1.
    ///
    /// Any other date is from release 0.4.0, which also dated changes of tags, and called every text version 1.
    #[must_use]
    pub const fn version(&self) -> u64 {
        let age_ms = self.updated_ms.saturating_sub(self.created_ms);
        if age_ms.is_multiple_of(1_000) {
            age_ms / 1_000 + 1
        } else {
            1
        }
    }

    /// Dates a new text so that [`Self::version`] grows, whatever the clock says.
    pub(crate) fn date_replacement(&mut self, now_ms: u64) {
        let age_s = |time_ms: u64| time_ms.saturating_sub(self.created_ms) / 1_000;
        let age_s = age_s(now_ms).max(age_s(self.updated_ms) + 1);
        self.updated_ms = self.created_ms.saturating_add(age_s.saturating_mul(1_000));
    }

    /// The built-in policy of this name, which exists without a registry row.
    #[must_use]
    pub fn built_in(name: &str) -> Option<Self> {
        built_in(name).map(|policy| Self {
            stamp: 0,
            text: policy.text.to_owned(),
            dialect: policy.dialect,
            labels: Labels::default(),
            created_ms: 0,
            updated_ms: 0,
            deletion: None,
        })
    }
}

/// The state of a user's, group's or policy's row in the registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Row<T> {
    Unwritten,
    /// The row was deleted, and holds the tombstone `null`.
    Deleted,
    Live(T),
}

impl<T> Row<T> {
    pub(crate) fn decode(value: Option<&str>) -> Result<Self, ReadFault>
    where
        T: DeserializeOwned,
    {
        let Some(text) = value else {
            return Ok(Self::Unwritten);
        };
        let row: Option<T> = serde_json::from_str(text).map_err(|_| ReadFault::Damaged)?;
        Ok(row.map_or(Self::Deleted, Self::Live))
    }

    pub fn live(self) -> Option<T> {
        match self {
            Self::Live(row) => Some(row),
            Self::Unwritten | Self::Deleted => None,
        }
    }
}

impl Row<StoredPolicy> {
    pub(super) fn or_built_in(self, name: &str) -> Self {
        match self {
            Self::Unwritten => StoredPolicy::built_in(name).map_or(Self::Unwritten, Self::Live),
            written => written,
        }
    }
}

pub(crate) async fn user_row(client: &ClusterClient, name: &str) -> Result<Row<StoredUser>, ReadFault> {
    Row::decode(client.setting(&[USER_PREFIX, name].concat()).await?.as_deref())
}

pub(crate) async fn group_row(client: &ClusterClient, name: &str) -> Result<Row<StoredGroup>, ReadFault> {
    Row::decode(client.setting(&[GROUP_PREFIX, name].concat()).await?.as_deref())
}

/// Reads the row of a named policy. A built-in policy counts as live.
pub(crate) async fn policy_row(client: &ClusterClient, name: &str) -> Result<Row<StoredPolicy>, ReadFault> {
    let value = client.setting(&[POLICY_PREFIX, name].concat()).await?;
    Ok(Row::<StoredPolicy>::decode(value.as_deref())?.or_built_in(name))
}

/// The fields of an access key that the core does not interpret. They play no part in authorizing S3 requests.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct KeyDetails {
    pub description: String,
    /// The text in MinIO's dialect from which the key's policy was translated.
    pub minio_policy: Option<String>,
    /// Whether the user may lift the key's limits: it made the key, and no operator has set state, policy or expiry.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_self_managed: bool,
}

impl KeyDetails {
    #[must_use]
    pub fn of(key: &AccessKey) -> Self {
        let text = key.identity.as_ref().and_then(|identity| identity.details.as_deref());
        text.and_then(|text| serde_json::from_str(text).ok())
            .unwrap_or_default()
    }

    /// Stores the details in an access key. Empty ones add no field, so older releases can still read it (rule I7).
    pub fn store_in(&self, key: &mut AccessKey) {
        let text = (*self != Self::default()).then(|| Arc::<str>::from(json!(self).to_string()));
        if text.is_some() || key.identity.is_some() {
            key.identity.get_or_insert_default().details = text;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const USER: &str = r#"{"stamp":7,"kind":"shared","is_enabled":true,"grants":{"policies":{"p":0},"inline":{}},"groups":{"g":9},"boundary":null,"labels":{"path":"","description":"","tags":{}},"created_ms":1,"updated_ms":2}"#;
    const GROUP: &str = r#"{"stamp":9,"is_enabled":false,"grants":{"policies":{},"inline":{"i":"{}"}},"labels":{"path":"/a/","description":"d","tags":{"k":"v"}},"created_ms":1,"updated_ms":2,"deletion":3}"#;
    const POLICY: &str = r#"{"stamp":0,"text":"{}","dialect":"minio","labels":{"path":"","description":"","tags":{}},"created_ms":1,"updated_ms":2,"deletion":null}"#;

    fn rewritten<T: Serialize + DeserializeOwned>(text: &str) -> String {
        serde_json::to_string(&Row::<T>::decode(Some(text)).unwrap().live()).unwrap()
    }

    #[test]
    fn rows_keep_their_stored_form() {
        assert_eq!(rewritten::<StoredUser>(USER), USER);
        assert_eq!(rewritten::<StoredGroup>(GROUP), GROUP);
        assert_eq!(rewritten::<StoredPolicy>(POLICY), POLICY);
        assert_eq!(Row::<StoredUser>::decode(Some("null")), Ok(Row::Deleted));
    }

    #[test]
    fn a_row_of_a_later_release_cannot_be_read() {
        let user = USER.replacen('{', r#"{"until_s":1,"#, 1);
        assert_eq!(Row::<StoredUser>::decode(Some(&user)), Err(ReadFault::Damaged));
        let policy = POLICY.replace("minio", "other");
        assert_eq!(Row::<StoredPolicy>::decode(Some(&policy)), Err(ReadFault::Damaged));
    }
}
