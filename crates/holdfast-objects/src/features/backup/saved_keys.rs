//! An access key in a backup, or on its way to a replica.
//!
//! **Invariant**: release 0.3.0 refuses to restore a key with a field that it does not know. Each limit that it would ignore is
//! such a field, and is absent from the keys that do not need it.

use std::sync::Arc;

use holdfast_core::types::bucket::{AccessKey, KeyState};
use holdfast_node::cluster::is_withheld;
use holdfast_s3::model::names::check_user_name;
use serde::{Deserialize, Serialize};

use super::definition::SettingValues;
use super::identities::Fingerprints;
use crate::access::identity::KeyDetails;
use crate::access::key_makers;
use crate::access::keys::KEY_TEXTS_BYTES_MAX;

/// The longest name or secret of a key. A name may have 256 characters of four bytes.
const KEY_TEXT_BYTES_MAX: usize = 1024;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedKey {
    pub(super) secret: String,
    name: String,
    created_ms: u64,
    is_enabled: bool,
    pub(super) policy: Option<String>,
    pub(super) user: Option<String>,
    pub(super) boundary: Option<String>,
    expires_s: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) makers: Option<String>,
    /// The fingerprint of the rights of the key's user, unless that user is an unrestricted tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) user_rights: Option<String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    description: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) minio_policy: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_self_managed: bool,
}

impl SavedKey {
    /// Whether a key of the same id is the saved key: its secret may be new, or it was recreated with the same secret.
    pub(super) fn is_same_as(&self, key: &AccessKey) -> bool {
        self.created_ms == key.created_ms || self.secret == key.secret
    }

    /// Converts an access key for a backup. Returns `None` for a deleted key.
    pub(super) fn of(key: AccessKey, values: &SettingValues, rights: &Fingerprints) -> Option<Self> {
        let KeyDetails {
            description,
            minio_policy,
            is_self_managed,
        } = KeyDetails::of(&key);
        // Ignores the stored makers of a reused key id, because they are those of the earlier key.
        let makers = values.get(&[key_makers::SETTING_PREFIX, &key.id].concat());
        let makers = makers.and_then(Option::as_deref).filter(|_| key.stamp() == 0);
        let AccessKey {
            id: _,
            secret,
            name,
            created_ms,
            state,
            policy,
            user,
            boundary,
            expires_s,
            identity: _,
        } = key;
        let is_enabled = match state {
            KeyState::Enabled => true,
            KeyState::Disabled => false,
            KeyState::Deleted => return None,
        };
        Some(Self {
            secret,
            name,
            created_ms,
            is_enabled,
            policy: policy.as_deref().map(str::to_owned),
            user: user.as_deref().map(str::to_owned),
            boundary: boundary.as_deref().map(str::to_owned),
            expires_s,
            makers: makers.map(str::to_owned),
            user_rights: user.as_deref().and_then(|user| rights.users.get(user)).cloned(),
            description,
            minio_policy,
            is_self_managed,
        })
    }

    /// Whether the saved key is invalid. More is accepted than for a new key, because earlier releases accepted more.
    pub(super) fn is_wrong(&self) -> bool {
        let details = self.restored("", None).identity.and_then(|identity| identity.details);
        details.is_some_and(|text| text.len() > KEY_TEXTS_BYTES_MAX)
            || !(1..=KEY_TEXT_BYTES_MAX).contains(&self.secret.len())
            || is_withheld(&self.secret)
            || !self.makers.as_deref().is_none_or(key_makers::can_store)
            || self.name.len() > KEY_TEXT_BYTES_MAX
            || self.user.as_ref().is_some_and(|user| check_user_name(user).is_err())
            || (self.user.is_none() && self.user_rights.is_some())
    }

    /// The access key to store. `user_stamp` is the stamp of its user's row in this cluster, if there is one.
    pub(super) fn restored(&self, id: &str, user_stamp: Option<u64>) -> AccessKey {
        let mut key = AccessKey {
            id: id.to_owned(),
            secret: self.secret.clone(),
            name: self.name.clone(),
            created_ms: self.created_ms,
            state: if self.is_enabled {
                KeyState::Enabled
            } else {
                KeyState::Disabled
            },
            policy: self.policy.as_deref().map(Arc::from),
            user: self.user.as_deref().map(Arc::from),
            boundary: self.boundary.as_deref().map(Arc::from),
            expires_s: self.expires_s,
            identity: None,
        };
        if let Some(stamp) = user_stamp {
            key.identity.get_or_insert_default().user_stamp = stamp;
        }
        let details = KeyDetails {
            description: self.description.clone(),
            minio_policy: self.minio_policy.clone(),
            is_self_managed: self.is_self_managed,
        };
        details.store_in(&mut key);
        key
    }
}
