//! Lets a user list, create and delete its own access keys.
//!
//! **Invariant**: rights never grow. Only a key with all rights of its user manages keys. A new key gets that user, so
//! its policy can only narrow it, and it expires no later than its creator. Its policy must not allow replication,
//! which a key without a policy lacks, and the policies of buckets and roles judge it as its creator, too
//! (`access/key_makers.rs`). A key of another user is treated as absent.
//!
//! **Weak**: a new key keeps its rights when its creator is disabled or gets a policy. Servers do not coordinate, so
//! each can create one key too many if all do so at the same moment.

use std::sync::Arc;

use holdfast_core::types::bucket::{AccessKey, KeyState};
use holdfast_s3::sts::denials_in;
use http::StatusCode;
use tracing::info;

use crate::access::authentication::revocation;
use crate::access::keys::{edit_stored_key, store_new_key};
use crate::access::policy_review::could_replicate;
use crate::access::{Caller, key_makers};
use crate::backend::Backend;
use crate::error::{BackendResult, RequestError, RequestResult};
use crate::features::FeatureState;
use crate::features::quotas::users::{UserQuota, change_user_quota, user_quota};
use crate::server::Operator;

/// The row of a deleted key stays in the registry for ever. A user may leave this many for each key that it may have.
const DELETED_PER_KEY_MAX: u64 = 50;

/// A client that may manage the keys of its user.
pub struct KeyOwner<'a> {
    backend: &'a Backend,
    user: &'a Arc<str>,
    /// The id of the client's own key.
    key_id: &'a str,
}

impl<'a> KeyOwner<'a> {
    /// Refuses every client that may not manage its own keys, operators included.
    pub fn of(backend: &'a Backend, caller: &'a Caller) -> RequestResult<Self> {
        match &caller.user {
            Some(user) if caller.manages_own_keys() => Ok(Self {
                backend,
                user,
                key_id: &caller.principal,
            }),
            _ => Err(denied(
                "only the admin token and the root key may manage access keys, and a user may manage its own with a \
                 key that has no policy and is not temporary",
                "use one of these",
            )),
        }
    }

    pub async fn list(&self) -> RequestResult<Vec<AccessKey>> {
        let mut keys = self.stored().await?;
        keys.retain(|key| key.state != KeyState::Deleted);
        Ok(keys)
    }

    /// Stores a key for the user. Its id and its secret must be random ones.
    pub async fn create(&self, mut key: AccessKey) -> RequestResult<AccessKey> {
        if key.user.as_ref().is_some_and(|user| user != self.user) {
            return Err(denied("a user may create only its own keys", "leave out the user"));
        }
        if could_replicate(self.backend, &key) {
            return Err(denied(
                "only an operator may give a key the right to replicate, because the user's own keys lack it",
                "ask the operator, or leave out that right",
            ));
        }
        let turn = FeatureState::of(self.backend)
            .usage_meters
            .new_keys
            .of(self.user.clone());
        let _turn = turn.lock().await;
        let keys_max = self.require_permitted().await?;
        self.require_not_singled_out().await?;
        let stored = self.stored().await?;
        require_room(self.user, &stored, keys_max)?;
        // The request may have waited for its turn, so the creator is checked once more.
        let is_creator = |own: &&AccessKey| {
            own.id == self.key_id && own.state == KeyState::Enabled && own.policy.is_none() && own.boundary.is_none()
        };
        let creator = stored.iter().find(is_creator).ok_or_else(revocation)?;
        key.expires_s = key.expires_s.into_iter().chain(creator.expires_s).min();
        key.user = Some(self.user.clone());
        self.store_makers(&key, creator).await?;
        if !store_new_key(self.backend, &key).await? {
            return Err(RequestError::conflict(
                "key_exists",
                "the new id is taken".to_owned(),
                "try again",
            ));
        }
        info!(
            user = &**self.user,
            key = key.id,
            by = self.key_id,
            "a user created an access key"
        );
        Ok(key)
    }

    async fn store_makers(&self, key: &AccessKey, creator: &AccessKey) -> RequestResult<()> {
        self.backend.require_versions_level()?;
        let earlier = key_makers::makers_of(&self.backend.client, creator).await?;
        let makers = earlier.map_or_else(|| creator.id.clone(), |earlier| format!("{} {earlier}", creator.id));
        if !key_makers::can_store(&makers) {
            return Err(RequestError::conflict(
                "too_many_keys",
                "this key descends from over a thousand others, and the cluster remembers each".to_owned(),
                "ask with a key that the operator has made",
            ));
        }
        Ok(key_makers::store(&self.backend.client, &key.id, &makers).await?)
    }

    /// Deletes a key of the user. `None`: the user has no such key.
    pub async fn delete(&self, id: &str) -> RequestResult<Option<AccessKey>> {
        self.require_permitted().await?;
        // Until all members are upgraded, the operator has no way to forbid this.
        self.backend.require_versions_level()?;
        if id == self.key_id {
            let message = "a user cannot delete the key with which it asks, because that could lock it out";
            return Err(RequestError::conflict(
                "key_in_use",
                message.to_owned(),
                "ask with another key",
            ));
        }
        // Reading first keeps a user from starting Paxos rounds on the keys of others.
        let found = self.backend.client.access_key(id).await?;
        if !found.is_some_and(|key| self.owns(&key)) {
            return Ok(None);
        }
        let delete = |key: &mut AccessKey| {
            if self.owns(key) {
                key.state = KeyState::Deleted;
            }
        };
        let changed = edit_stored_key(&self.backend.client, id, delete).await?;
        Ok(changed.filter(|key| self.owns(key)))
    }

    fn owns(&self, key: &AccessKey) -> bool {
        key.user.as_ref() == Some(self.user)
    }

    /// The keys of the user, including deleted ones.
    async fn stored(&self) -> RequestResult<Vec<AccessKey>> {
        let mut keys = self.backend.client.stored_access_keys().await?;
        keys.retain(|key| self.owns(key));
        Ok(keys)
    }

    /// Returns how many keys the user may have.
    async fn require_permitted(&self) -> RequestResult<u64> {
        match user_quota(self.backend, self.user).await?.keys_max() {
            0 => Err(denied(
                format!("only the operator may create and delete the keys of {}", self.user),
                "ask the operator",
            )),
            keys_max => Ok(keys_max),
        }
    }

    /// A bucket's policy may deny something to one key by its id. On a server of release 0.3.0, a new key would
    /// escape that statement.
    async fn require_not_singled_out(&self) -> RequestResult<()> {
        let spellings = [format!("/{}\"", self.key_id), format!("\"{}\"", self.key_id)];
        let names_key = |text: &str| spellings.iter().any(|spelling| text.contains(spelling));
        let buckets = self.backend.client.buckets().await?;
        // JSON may spell an id with escapes, which `denials_in` resolves. Other policies need not be parsed.
        let mut suspects = (buckets.iter().filter_map(|bucket| bucket.access.policy.as_deref()))
            .filter(|policy| names_key(policy) || policy.contains('\\'));
        if suspects.any(|policy| denials_in(policy).is_some_and(|denials| names_key(&denials))) {
            return Err(denied(
                "a bucket's policy denies something to this key by its id, so it may create no keys",
                "use another key of the user, or ask the operator",
            ));
        }
        Ok(())
    }
}

/// Replaces a user's limit of keys.
pub async fn set_keys_max(backend: &Backend, _: Operator, user: &str, keys: Option<u64>) -> BackendResult<()> {
    // An older member would drop the limit when it changes the quota.
    backend.require_versions_level()?;
    change_user_quota(backend, user, |old| UserQuota { keys, ..old }).await
}

fn require_room(user: &str, stored: &[AccessKey], keys_max: u64) -> RequestResult<()> {
    let deleted = stored.iter().filter(|key| key.state == KeyState::Deleted).count() as u64;
    if stored.len() as u64 - deleted >= keys_max {
        return Err(RequestError::conflict(
            "too_many_keys",
            format!("the user {user} may have at most {keys_max} keys"),
            "delete one, or ask the operator to raise the user's limit of keys",
        ));
    }
    if deleted >= keys_max.saturating_mul(DELETED_PER_KEY_MAX) {
        return Err(RequestError::conflict(
            "too_many_keys",
            format!("the user {user} has used up {deleted} keys, and the cluster remembers each deleted one"),
            "ask the operator to raise the user's limit of keys, and use temporary keys for short jobs",
        ));
    }
    Ok(())
}

fn denied(message: impl Into<String>, what_to_do: &'static str) -> RequestError {
    RequestError::refused(StatusCode::FORBIDDEN, "denied", message.into(), what_to_do)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn live_and_deleted_keys_are_bounded() {
        let key = |state| AccessKey {
            id: String::new(),
            secret: String::new(),
            name: String::new(),
            created_ms: 1,
            state,
            policy: None,
            user: None,
            boundary: None,
            expires_s: None,
            identity: None,
        };
        for (disabled, deleted, has_room) in [(1, 0, true), (2, 0, false), (1, 99, true), (1, 100, false)] {
            let stored = [
                vec![key(KeyState::Disabled); disabled],
                vec![key(KeyState::Deleted); deleted],
            ]
            .concat();
            assert_eq!(
                require_room("ada", &stored, 2).is_ok(),
                has_room,
                "{disabled} {deleted}"
            );
        }
    }
}
