//! Lets a user list, create, change and delete its own access keys.
//!
//! **Invariant**: rights never grow. Only a key with all rights of its user manages keys. A new key gets that user, so
//! its policy can only narrow it, and it expires no later than its creator. Its policy must not allow replication,
//! which a key without a policy lacks, and the policies of buckets and roles judge it as its creator, too
//! (`access/key_makers.rs`). Its id was never used, and nothing names it. A change lifts a limit or replaces a secret
//! only where the client could have created the resulting key. A key of another user is treated as absent.
//! Each call is refused if a policy of the user denies its action (rule I8).
//!
//! **Weak**: a new key keeps its rights when its creator is disabled or gets a policy. Servers do not coordinate, so
//! each can create one key too many if all do so at the same moment. A shared user can find out whether an id is taken.

use std::sync::Arc;

use holdfast_core::types::bucket::{AccessKey, Bucket, KeyState, is_key_id};
use holdfast_s3::policy::IdentityAction::{self, CreateOwnKey, DeleteOwnKey, ListOwnKeys, UpdateOwnKey};
use holdfast_s3::sts::denials_in;
use http::StatusCode;
use serde_json::Value;
use tracing::info;

use super::identity::key_rows::{self, DeletedId};
use super::identity::{AdminError, AdminResult, KeyChange, Kind};
use super::secrets::end_sessions;
use crate::access::authentication::revocation;
use crate::access::identity::{KeyDetails, UserKind, named_policy};
use crate::access::keys::{deleted_ids_in_names, is_user, keys_where, live_key, names_client};
use crate::access::policy_review::could_replicate;
use crate::access::sts::roles;
use crate::access::{Caller, key_makers};
use crate::backend::Backend;
use crate::error::{BackendResult, RequestError, RequestResult};
use crate::features::FeatureState;
use crate::features::quotas::users::{UserQuota, change_user_quota, user_quota};
use crate::server::Operator;

/// Most deleted keys that a user may leave for each key that it may have, because their rows stay for ever.
const DELETED_PER_KEY_MAX: u64 = 50;

/// A client that may manage the keys of its user.
pub struct KeyOwner<'a> {
    backend: &'a Backend,
    caller: &'a Caller,
    user: &'a Arc<str>,
    /// The id of the client's own key.
    key_id: &'a str,
}

impl<'a> KeyOwner<'a> {
    /// Returns the client as a `KeyOwner`. Refuses every client that may not manage its own keys, operators included.
    pub fn of(backend: &'a Backend, caller: &'a Caller) -> RequestResult<Self> {
        match &caller.user {
            Some(user) if caller.manages_own_keys() => Ok(Self {
                backend,
                caller,
                user,
                key_id: caller.key_id(),
            }),
            _ => Err(denied(
                "only the admin token and the root key may manage access keys, and a user may manage its own with a \
                 key that has no policy and is not temporary",
                "use one of these",
            )),
        }
    }

    pub async fn list(&self) -> RequestResult<Vec<AccessKey>> {
        self.require_undenied(ListOwnKeys)?;
        let mut keys = self.stored().await?;
        keys.retain(|key| key.state != KeyState::Deleted);
        Ok(keys)
    }

    /// The ids of the user's deleted keys that one of the `live` keys has as its name.
    pub async fn deleted_ids_in_names(&self, live: &[AccessKey]) -> RequestResult<Vec<String>> {
        Ok(deleted_ids_in_names(self.backend, live, &|key| self.owns(key)).await?)
    }

    /// Looks up a key of the user, if no policy denies the action `wanted`. `None`: the user has no such key.
    pub async fn get(&self, id: &str, wanted: IdentityAction) -> RequestResult<Option<AccessKey>> {
        self.require_undenied(wanted)?;
        self.find(id).await
    }

    fn require_undenied(&self, action: IdentityAction) -> RequestResult<()> {
        Ok(self.caller.require_undenied(self.backend, action, self.user)?)
    }

    async fn find(&self, id: &str) -> RequestResult<Option<AccessKey>> {
        let key = live_key(&self.backend.client, id).await?;
        Ok(key.filter(|key| self.owns(key)))
    }

    /// Stores a key for the user. Only a shared user may choose its id (rule I6).
    pub async fn create(&self, mut key: AccessKey) -> RequestResult<AccessKey> {
        self.require_undenied(CreateOwnKey)?;
        if key.user.as_ref().is_some_and(|user| user != self.user) {
            return Err(denied("a user may create only its own keys", "leave out the user"));
        }
        let is_shared = self.caller.user_kind() == Some(UserKind::Shared);
        if !is_shared && !is_key_id(&key.id) {
            return Err(denied("a tenant cannot choose the id of its key", "leave out the id"));
        }
        self.require_no_replication(&key)?;
        let turn = FeatureState::of(self.backend)
            .usage_meters
            .new_keys
            .of(self.user.clone());
        let _turn = turn.lock().await;
        let keys_max = self.require_permitted().await?;
        let buckets = self.backend.client.buckets().await?;
        self.require_not_singled_out(&buckets)?;
        require_room(self.user, &self.stored().await?, keys_max)?;
        Box::pin(self.require_unused_id(&key.id, &buckets)).await?;
        let creator = self.own_key().await?;
        key.expires_s = earlier(key.expires_s, creator.expires_s);
        key.user = Some(self.user.clone());
        // If the user has no registry row, add no `identity` field to the key, so that older servers accept it.
        if key.identity.is_some() || self.caller.user_rights.is_some() {
            let mut details = KeyDetails::of(&key);
            details.is_self_managed = true;
            key.identity.get_or_insert_default().user_stamp = self.caller.user_stamp();
            details.store_in(&mut key);
        }
        self.store_makers(&key, &creator).await?;
        let key = Box::pin(key_rows::insert(self.backend, key, DeletedId::Refuse)).await?;
        info!(
            user = &**self.user,
            key = key.id,
            by = self.key_id,
            "a user created an access key"
        );
        Ok(key)
    }

    /// Reads and checks the client's key again, because the request may have waited since it was authenticated.
    async fn own_key(&self) -> RequestResult<AccessKey> {
        let is_unchanged = |own: &AccessKey| {
            own.stamp() == self.caller.key_stamp()
                && own.state == KeyState::Enabled
                && own.policy.is_none()
                && own.boundary.is_none()
        };
        self.find(self.key_id)
            .await?
            .filter(is_unchanged)
            .ok_or_else(revocation)
    }

    fn require_no_replication(&self, key: &AccessKey) -> RequestResult<()> {
        if could_replicate(self.backend, key) {
            return Err(denied(
                "only an operator may give a key the right to replicate, because the user's own keys lack it",
                "ask the operator, or leave out that right",
            ));
        }
        Ok(())
    }

    /// Refuses a key id that was ever used, or that a policy or role names, because the key would get those rights. All
    /// refusals read alike, to reveal little. Ids that look random are checked, too: they may be chosen.
    async fn require_unused_id(&self, id: &str, buckets: &[Arc<Bucket>]) -> RequestResult<()> {
        let client = &self.backend.client;
        let trusts = [format!("key:{id}"), format!("user:{id}")];
        let has_id = |key: &AccessKey| key.id == id;
        let is_used = id == &**self.user
            || id == self.backend.cluster_id()
            || id == client.root_key().await?.id
            || client.any_access_key(&has_id).await?
            || is_user(client, id).await?
            || buckets.iter().any(|bucket| names_client(self.backend, bucket, id));
        if is_used {
            return Err(id_taken());
        }
        let mut is_named =
            (buckets.iter().filter_map(|bucket| bucket.access.policy.as_deref())).any(|policy| spells_id(policy, id));
        if let Some(rights) = &self.caller.user_rights {
            is_named |= (rights.policies.iter()).any(|held| spells_id(&held.policy.translation.text, id));
            is_named |= rights.boundary.as_deref().is_some_and(|policy| spells_id(policy, id));
        }
        for (_, role) in roles::list(client, "").await? {
            let Some(role) = role else { continue };
            is_named |= trusts.iter().any(|who| role.trusted.contains_key(who)) || spells_id(&role.policy, id);
            for name in role.policies.keys() {
                let policy = named_policy(self.backend, name, None).await?;
                is_named |= policy.is_some_and(|policy| spells_id(&policy.translation.text, id));
            }
        }
        if is_named { Err(id_taken()) } else { Ok(()) }
    }

    async fn store_makers(&self, key: &AccessKey, creator: &AccessKey) -> RequestResult<()> {
        let client = &self.backend.client;
        let earlier = key_makers::makers_of(client, creator).await?;
        let makers = earlier.map_or_else(|| creator.id.clone(), |earlier| format!("{} {earlier}", creator.id));
        if !key_makers::can_store(&makers) {
            return Err(RequestError::conflict(
                "too_many_keys",
                "this key descends from over a thousand others, and the cluster remembers each".to_owned(),
                "ask with a key that the operator has made",
            ));
        }
        key_makers::store(client, &key.id, &makers).await?;
        // Read the list of creators back: another client may have chosen the same id, and stored its own list first.
        if key_makers::makers_of(client, key).await?.as_deref() != Some(makers.as_str()) {
            return Err(id_taken());
        }
        Ok(())
    }

    /// Changes a key of the user. Each key may be renamed, disabled or limited further. Its secret may be replaced, and
    /// a limit lifted, only if the client's key is among its creators and no operator has set its limits.
    pub async fn change(&self, id: &str, change: &KeyChange) -> AdminResult<AccessKey> {
        self.require_permitted().await?;
        self.require_other_key(id)?;
        // Replacing a secret also needs the right to create keys, because the result is a new credential.
        if change.secret.is_some() {
            self.require_undenied(CreateOwnKey)?;
        }
        let seen = self.get(id, UpdateOwnKey).await?;
        let seen = seen.ok_or_else(|| AdminError::NoSuch(Kind::Key, id.to_owned()))?;
        let makers = key_makers::makers_of(&self.backend.client, &seen).await?;
        let own = self.own_key().await?;
        let is_maker = makers.is_some_and(|makers| has_made(&own, &seen, &makers));
        let edit = |key: &mut AccessKey| -> AdminResult<()> {
            let old = key.clone();
            change.apply(key)?;
            if key.policy != old.policy {
                self.require_no_replication(key)?;
            }
            if change.secret.is_some() || lifts_limit(&old, key) {
                if !is_maker || !KeyDetails::of(&old).is_self_managed {
                    return Err(not_self_managed(id).into());
                }
                key.expires_s = earlier(key.expires_s, own.expires_s);
            }
            Ok(())
        };
        let key = key_rows::edit(self.backend, &seen, &edit).await?;
        if change.secret.is_some() {
            end_sessions(&self.backend.client, id).await?;
        }
        info!(
            user = &**self.user,
            key = id,
            by = self.key_id,
            "a user changed an access key"
        );
        Ok(key)
    }

    /// Deletes a key of the user. `None`: the user has no such key.
    pub async fn delete(&self, id: &str) -> RequestResult<Option<AccessKey>> {
        self.require_permitted().await?;
        self.require_other_key(id)?;
        // Reading first keeps a user from starting Paxos rounds on the keys of others.
        let Some(seen) = self.get(id, DeleteOwnKey).await? else {
            return Ok(None);
        };
        match key_rows::delete(self.backend, &seen).await {
            Ok(key) => Ok(Some(key)),
            Err(AdminError::NoSuch(..)) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    fn require_other_key(&self, id: &str) -> RequestResult<()> {
        if id == self.key_id {
            let message =
                "a user cannot delete the key with which it asks, or change it, because that could lock it out";
            return Err(RequestError::conflict(
                "key_in_use",
                message.to_owned(),
                "ask with another key",
            ));
        }
        if id == &**self.user {
            let message = "only an operator may change or delete the key that has the user's name";
            return Err(denied(message, "ask the operator"));
        }
        Ok(())
    }

    fn owns(&self, key: &AccessKey) -> bool {
        key.user.as_ref() == Some(self.user) && key.user_stamp() == self.caller.user_stamp()
    }

    /// The keys of the user, including deleted ones.
    async fn stored(&self) -> RequestResult<Vec<AccessKey>> {
        let is_own = |key: &AccessKey| self.owns(key);
        Ok(keys_where(self.backend, &is_own).await?)
    }

    /// Refuses a user whose limit of access keys is 0, and otherwise returns that limit.
    async fn require_permitted(&self) -> RequestResult<u64> {
        match user_quota(self.backend, self.user).await?.keys_max() {
            0 => Err(denied(
                format!("only the operator may create and delete the keys of {}", self.user),
                "ask the operator",
            )),
            keys_max => Ok(keys_max),
        }
    }

    /// Refuses to create keys with a key that a bucket policy denies something to by its id. On a server of release
    /// 0.3.0, the new key would escape that `Deny`.
    fn require_not_singled_out(&self, buckets: &[Arc<Bucket>]) -> RequestResult<()> {
        let spellings = [format!("/{}\"", self.key_id), format!("\"{}\"", self.key_id)];
        let names_key = |text: &str| spellings.iter().any(|spelling| text.contains(spelling));
        // Parse only policies that contain the key id or a JSON escape, which could spell the id.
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

/// Sets how many access keys a user may have.
pub async fn set_keys_max(backend: &Backend, _: Operator, user: &str, keys: Option<u64>) -> BackendResult<()> {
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

/// Whether a policy has this id as a value or at the end of an ARN. A condition on it would apply to a key with that id,
/// whatever it says of the key's makers. Conditions may ignore case, and JSON may have escapes.
fn spells_id(policy: &str, id: &str) -> bool {
    let parsed = policy
        .contains('\\')
        .then(|| serde_json::from_str::<Value>(policy).ok());
    let unescaped = parsed.flatten().map(|policy| policy.to_string());
    let text = unescaped.as_deref().unwrap_or(policy).to_ascii_lowercase();
    let id = id.to_ascii_lowercase();
    text.contains(&format!("\"{id}\"")) || text.contains(&format!("/{id}\""))
}

/// Whether the key `own` is among the creators of `key`. They are stored by id, so a key with a reused id must not pass
/// for an earlier holder of that id (rule I4): it counts only as the direct creator of a younger key.
fn has_made(own: &AccessKey, key: &AccessKey, makers: &str) -> bool {
    let position = makers.split(' ').position(|maker| maker == own.id);
    position.is_some_and(|position| own.stamp() == 0 || (position == 0 && own.created_ms < key.created_ms))
}

/// The earlier of two expiries, where `None` means never.
fn earlier(one_s: Option<u64>, other_s: Option<u64>) -> Option<u64> {
    one_s.into_iter().chain(other_s).min()
}

/// Whether a change enables a key, extends its expiry, or replaces its policy. Any other policy counts as wider.
fn lifts_limit(old: &AccessKey, new: &AccessKey) -> bool {
    (old.state != KeyState::Enabled && new.state == KeyState::Enabled)
        || (old.policy.is_some() && new.policy != old.policy)
        || earlier(old.expires_s, new.expires_s) != new.expires_s
}

fn not_self_managed(id: &str) -> RequestError {
    let message = format!(
        "the key {id} was not made with your key, or an operator has set its limits, so you may only rename it, limit it \
         further or delete it"
    );
    denied(message, "create another key, or ask the operator")
}

fn id_taken() -> RequestError {
    let message = "the new id is taken, or a policy or a role names it";
    RequestError::conflict("key_exists", message.to_owned(), "choose another id")
}

fn denied(message: impl Into<String>, what_to_do: &'static str) -> RequestError {
    RequestError::refused(StatusCode::FORBIDDEN, "denied", message.into(), what_to_do)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wider_state_policy_or_expiry_lifts_a_limit() {
        let open = crate::admin::identity::new_key(None, None, None).unwrap();
        let limits: [fn(&mut AccessKey); 3] = [
            |key| key.state = KeyState::Disabled,
            |key| key.policy = Some("{}".into()),
            |key| key.expires_s = Some(9),
        ];
        for limit in limits {
            let mut limited = open.clone();
            limit(&mut limited);
            assert!(lifts_limit(&limited, &open));
            assert!(!lifts_limit(&open, &limited) && !lifts_limit(&limited, &limited));
        }
        let until = |expires_s| AccessKey {
            expires_s: Some(expires_s),
            ..open.clone()
        };
        assert!(lifts_limit(&until(8), &until(9)) && !lifts_limit(&until(9), &until(8)));
    }

    #[test]
    fn an_id_is_found_in_any_spelling() {
        for policy in [r#"["robot"]"#, r#"["ROBOT"]"#, r#"["arn:aws:iam:::user/\u0072obot"]"#] {
            assert!(spells_id(policy, "robot"), "{policy}");
        }
        assert!(!spells_id(r#"["robots", "my-robot"]"#, "robot"));
    }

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
