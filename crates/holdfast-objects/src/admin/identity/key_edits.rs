//! Makes and edits an access key in memory, and checks what a client has chosen for it.

use holdfast_core::types::bucket::{AccessKey, KeyState, is_valid_key_id, key_id};
use holdfast_node::clock::unix_ms;
use holdfast_node::random::random_u128;
use holdfast_s3::admin::chosen_keys::check_key_of;
use holdfast_s3::model::names::check_user_name;
use holdfast_s3::policy::dialect::translate_for_key;

use super::edits::{check_description, check_text};
use super::error::{AdminError, AdminResult};
use crate::access::identity::KeyDetails;
use crate::access::keys::{KEY_TEXTS_BYTES_MAX, new_secret};
use crate::access::past_views::view_of;
use crate::access::policy_review::require_enforceable;

const NAME_CHARS_MAX: usize = 256;

/// A change of an access key. It has no `Debug`, because it may hold a secret.
#[derive(Clone, Default)]
pub struct KeyChange {
    pub secret: Option<String>,
    pub is_enabled: Option<bool>,
    pub name: Option<String>,
    pub description: Option<String>,
    /// The key's own policy, in MinIO's dialect. `Some(None)` removes the policy, whichever dialect it has.
    pub minio_policy: Option<Option<String>>,
    pub expires_s: Option<Option<u64>>,
}

/// Builds an enabled access key, without storing it. A missing id or secret is drawn at random.
pub fn new_key(id: Option<String>, secret: Option<String>, user: Option<&str>) -> AdminResult<AccessKey> {
    user.map_or(Ok(()), check_user_name).map_err(AdminError::invalid)?;
    let key = AccessKey {
        id: id.unwrap_or_else(|| key_id(random_u128())),
        secret: secret.unwrap_or_else(new_secret),
        name: String::new(),
        created_ms: unix_ms(),
        state: KeyState::Enabled,
        policy: None,
        user: user.map(Into::into),
        boundary: None,
        expires_s: None,
        identity: None,
    };
    check_credentials(&key, &key.secret)?;
    Ok(key)
}

pub(super) fn check_credentials(key: &AccessKey, secret: &str) -> AdminResult<()> {
    check_key_of(key.user.as_deref(), &key.id, secret, is_valid_key_id)
        .map_err(|why| AdminError::Invalid(why.to_owned()))
}

/// Refuses a key whose policies cannot be enforced, or whose texts exceed its row. Faults that `old` has are allowed.
pub(super) fn check_texts(key: &AccessKey, old: Option<&AccessKey>) -> AdminResult<()> {
    require_enforceable(key.policy.as_deref(), old.and_then(|old| old.policy.as_deref()))
        .and_then(|()| require_enforceable(key.boundary.as_deref(), old.and_then(|old| old.boundary.as_deref())))
        .map_err(AdminError::malformed)?;
    let texts_bytes = |key: &AccessKey| -> usize {
        let details = key.identity.as_ref().and_then(|identity| identity.details.as_ref());
        let texts = key.policy.iter().chain(&key.boundary).chain(details);
        details.map_or(0, |_| texts.map(|text| text.len()).sum())
    };
    if texts_bytes(key) > old.map_or(0, texts_bytes).max(KEY_TEXTS_BYTES_MAX) {
        return Err(AdminError::LimitExceeded(format!(
            "a key's policy, its translation, its boundary and its description may have {KEY_TEXTS_BYTES_MAX} bytes \
             together, so give the user a named policy instead"
        )));
    }
    Ok(())
}

/// Refuses a change by which a key that sees the past would see another time, or outlive the versions that it reads.
pub(super) fn require_same_past(key: &AccessKey, old: &AccessKey) -> AdminResult<()> {
    let lasts_longer = key.expires_s.unwrap_or(u64::MAX) > old.expires_s.unwrap_or(u64::MAX);
    match view_of(old) {
        Some(view) if lasts_longer || key.boundary != old.boundary => Err(AdminError::Invalid(format!(
            "the key {} reads {view}, and cannot lose that limit or last longer, so create another key",
            old.id
        ))),
        _ => Ok(()),
    }
}

impl KeyChange {
    /// Applies the change to a stored or a new access key. After an error the key may be changed in part.
    pub fn apply(&self, key: &mut AccessKey) -> AdminResult<()> {
        let mut details = KeyDetails::of(key);
        if let Some(secret) = &self.secret {
            check_credentials(key, secret)?;
            key.secret.clone_from(secret);
        }
        match self.is_enabled {
            Some(true) => key.state = KeyState::Enabled,
            Some(false) => key.state = KeyState::Disabled,
            None => {}
        }
        if let Some(name) = &self.name {
            check_text("the name of a key", name, NAME_CHARS_MAX)?;
            key.name.clone_from(name);
        }
        if let Some(description) = &self.description {
            check_description(description)?;
            details.description.clone_from(description);
        }
        if let Some(text) = &self.minio_policy {
            let translated = text.as_deref().map(translate_for_key).transpose();
            key.policy = translated.map_err(AdminError::malformed)?.map(Into::into);
            details.minio_policy.clone_from(text);
        }
        if let Some(expires_s) = self.expires_s {
            if expires_s.is_some_and(|expires_s| expires_s <= unix_ms() / 1_000) {
                let why = "the expiry is in the past; choose a later time, or disable the key to end it now";
                return Err(AdminError::Invalid(why.to_owned()));
            }
            key.expires_s = expires_s;
        }
        details.store_in(key);
        Ok(())
    }

    /// Whether the change sets the key's state, policy or expiry.
    pub(super) const fn sets_limits(&self) -> bool {
        self.is_enabled.is_some() || self.minio_policy.is_some() || self.expires_s.is_some()
    }
}
