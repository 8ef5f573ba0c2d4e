//! An operator's changes of access keys, and MinIO's kind of user, which has a key of its own name.
//!
//! **Invariant**: a key of a deleted user counts as deleted, even while its row says otherwise (rule I4).

use std::collections::BTreeMap;

use holdfast_core::types::bucket::{AccessKey, KeyIdentity, KeyState, is_key_id};
use holdfast_node::cluster::is_secret_of;
use holdfast_s3::model::names::check_user_name;

use super::edits::IdentityChange;
use super::error::{AdminError, AdminResult, Kind, unfinished};
use super::key_edits::{KeyChange, check_credentials, new_key};
use super::key_rows::{self, DeletedId, named_like_user};
use super::{Identities, rows};
use crate::access::identity::{KeyDetails, Row, StoredUser, USER_PREFIX, UserKind};
use crate::access::keys::{
    belongs_to, deleted_ids_in_names, end_self_management, is_user, is_user_name, keys_where, live_key,
};
use crate::admin::secrets::end_sessions;
use crate::error::RequestError;

impl Identities<'_> {
    /// Lists all keys but the root key. Reads from a majority, because the cache may lack a new key without a user.
    pub async fn keys(&self) -> AdminResult<Vec<AccessKey>> {
        let client = &self.backend.client;
        let mut keys = client.stored_access_keys().await?;
        let mut users = BTreeMap::new();
        for (name, text) in client.leased_settings(USER_PREFIX).await? {
            let row = Row::<StoredUser>::decode(Some(&*text))?;
            users.insert(name[USER_PREFIX.len()..].to_owned(), row);
        }
        keys.retain(|key| {
            let row = key.user.as_deref().and_then(|user| users.get(user));
            key.state != KeyState::Deleted && row.is_none_or(|row| belongs_to(key, row))
        });
        Ok(keys)
    }

    /// The ids of deleted keys that one of the `live` keys has as its name.
    pub async fn deleted_ids_in_names(&self, live: &[AccessKey]) -> AdminResult<Vec<String>> {
        Ok(deleted_ids_in_names(self.backend, live, &|_| true).await?)
    }

    /// Lists a user's keys, from the cached registry if its lease is valid. A user that does not exist has no keys.
    pub async fn keys_of(&self, user: &str) -> AdminResult<Vec<AccessKey>> {
        if check_user_name(user).is_err() {
            return Ok(Vec::new());
        }
        let row = rows::leased::<StoredUser>(self.backend, user).await?;
        let is_its_key = |key: &AccessKey| {
            key.user.as_deref() == Some(user) && key.state != KeyState::Deleted && belongs_to(key, &row)
        };
        Ok(keys_where(self.backend, &is_its_key).await?)
    }

    /// Looks up an access key by its id. The root key counts as missing.
    pub async fn key(&self, id: &str) -> AdminResult<AccessKey> {
        let client = &self.backend.client;
        let (key, root) = (live_key(client, id).await?, client.root_key().await?);
        (key.filter(|key| key.id != root.id)).ok_or_else(|| AdminError::NoSuch(Kind::Key, id.to_owned()))
    }

    /// Stores a new access key, which may reuse a deleted key's id. If its user does not exist, a tenant is created.
    pub async fn create_key(&self, key: AccessKey) -> AdminResult<AccessKey> {
        self.create_with_user(key, DeletedId::Reuse).await
    }

    /// Like [`Self::create_key`], but refuses a deleted key's id, so that a repeated import revives no deleted key.
    pub async fn create_key_once(&self, key: AccessKey) -> AdminResult<AccessKey> {
        self.create_with_user(key, DeletedId::Refuse).await
    }

    /// Like [`Self::create_key`], for a user that the caller has read. If that user is deleted meanwhile, the key is
    /// refused instead of creating a new tenant.
    pub async fn create_key_of(&self, user: &StoredUser, mut key: AccessKey) -> AdminResult<AccessKey> {
        self.require_free_id(&key, user.kind == UserKind::Shared).await?;
        stamp_for(&mut key, Some(user));
        Box::pin(key_rows::insert(self.backend, key, DeletedId::Reuse)).await
    }

    /// Stores a key, and creates its user if needed. Checks the id first, so that a refused key creates no tenant.
    async fn create_with_user(&self, mut key: AccessKey, deleted_id: DeletedId) -> AdminResult<AccessKey> {
        let name = key.user.clone();
        let mut is_shared = false;
        if let Some(name) = &name {
            check_user_name(name).map_err(AdminError::invalid)?;
            let row = rows::leased::<StoredUser>(self.backend, name).await?;
            let has_id = |stored: &AccessKey| stored.id == key.id;
            if matches!(row, Row::Deleted)
                && deleted_id == DeletedId::Refuse
                && self.backend.client.any_access_key(&has_id).await?
            {
                return Err(AdminError::Exists(Kind::Key, key.id.clone()));
            }
            is_shared = row.live().is_some_and(|user| user.kind == UserKind::Shared);
        }
        self.require_free_id(&key, is_shared).await?;
        let user = self.user_or_new_tenant(name.as_deref()).await?;
        stamp_for(&mut key, user.as_ref());
        Box::pin(key_rows::insert(self.backend, key, deleted_id)).await
    }

    async fn require_free_id(&self, key: &AccessKey, is_of_shared_user: bool) -> AdminResult<()> {
        let (client, id) = (&self.backend.client, key.id.as_str());
        check_credentials(key, &key.secret)?;
        let names_user = if key.user.as_deref() == Some(id) {
            !is_of_shared_user
        } else if is_key_id(id) {
            // For an id of the random form, skip listing the buckets: it is hardly ever the name of a former user.
            is_user(client, id).await?
        } else {
            is_user_name(self.backend, id).await?
        };
        if names_user {
            return Err(named_like_user(id));
        }
        if !is_key_id(id) && live_key(client, id).await?.is_some() {
            return Err(AdminError::Exists(Kind::Key, id.to_owned()));
        }
        Ok(())
    }

    async fn user_or_new_tenant(&self, name: Option<&str>) -> AdminResult<Option<StoredUser>> {
        let Some(name) = name else { return Ok(None) };
        check_user_name(name).map_err(AdminError::invalid)?;
        let row = rows::leased::<StoredUser>(self.backend, name).await?;
        let user = match row {
            Row::Live(user) => user,
            Row::Deleted => Box::pin(self.user_or_create(name, UserKind::Tenant, &IdentityChange::default())).await?,
            Row::Unwritten => {
                self.require_free_name(name).await?;
                StoredUser::implied_tenant()
            }
        };
        Ok(Some(user))
    }

    /// Creates a user, or returns the existing user of this name if that has the same kind.
    async fn user_or_create(&self, name: &str, kind: UserKind, change: &IdentityChange) -> AdminResult<StoredUser> {
        match self.create_user(name, kind, change).await {
            Err(exists @ AdminError::Exists(..)) => {
                let user = rows::confirmed::<StoredUser>(self.backend, name).await?.live();
                user.filter(|user| user.kind == kind).ok_or(exists)
            }
            created => created,
        }
    }

    /// Creates a shared user and the key of the same name, as MinIO's `add-user` does. A repeat replaces the secret and
    /// the user's state, and keeps its policies. A tenant of this name is refused.
    pub async fn put_user_with_key(&self, name: &str, secret: &str, is_enabled: bool) -> AdminResult<StoredUser> {
        let key = new_key(Some(name.to_owned()), Some(secret.to_owned()), Some(name))?;
        let state = IdentityChange {
            is_enabled: Some(is_enabled),
            ..IdentityChange::default()
        };
        let mut user = Box::pin(self.user_or_create(name, UserKind::Shared, &state)).await?;
        // Disable a user before replacing its secret, and enable it afterwards, so a crash lets no wrong secret in.
        if user.is_enabled && !is_enabled {
            user = self.change_user(name, &state).await?.after;
        }
        Box::pin(self.put_key(&user, key)).await.map_err(unfinished)?;
        if !user.is_enabled && is_enabled {
            user = self.change_user(name, &state).await.map_err(unfinished)?.after;
        }
        Ok(user)
    }

    async fn put_key(&self, user: &StoredUser, key: AccessKey) -> AdminResult<()> {
        let taken = match self.create_key_of(user, key.clone()).await {
            Err(taken @ AdminError::Exists(..)) => taken,
            created => return created.map(drop),
        };
        let old = live_key(&self.backend.client, &key.id).await?;
        let old = old.filter(|old| old.user == key.user).ok_or(taken)?;
        if is_secret_of(&old, &key.secret) {
            return Ok(());
        }
        // End the sessions before replacing the secret, too: if ending them afterwards fails, a retry would skip it.
        end_sessions(&self.backend.client, &key.id).await?;
        let change = KeyChange {
            secret: Some(key.secret),
            ..KeyChange::default()
        };
        self.change_seen_key(&old, &change).await.map(drop)
    }

    /// Changes an access key. A new secret also ends the key's sessions, share links and temporary keys.
    pub async fn change_key(&self, id: &str, change: &KeyChange) -> AdminResult<AccessKey> {
        let seen = self.changeable_key(id).await?;
        self.change_seen_key(&seen, change).await
    }

    async fn change_seen_key(&self, seen: &AccessKey, change: &KeyChange) -> AdminResult<AccessKey> {
        let edit = |key: &mut AccessKey| {
            if change.sets_limits() {
                end_self_management(key);
            }
            change.apply(key)
        };
        let key = key_rows::edit(self.backend, seen, &edit).await?;
        if change.secret.is_some() {
            end_sessions(&self.backend.client, &key.id).await?;
        }
        Ok(key)
    }

    /// Sets the state, the policy in AWS's dialect, the boundary or the expiry of a key.
    pub async fn limit_key(&self, id: &str, limit: &(dyn Fn(&mut AccessKey) + Sync)) -> AdminResult<AccessKey> {
        let seen = self.changeable_key(id).await?;
        let edit = |key: &mut AccessKey| -> AdminResult<()> {
            let old_policy = key.policy.clone();
            limit(key);
            end_self_management(key);
            let mut details = KeyDetails::of(key);
            if key.policy != old_policy && details.minio_policy.take().is_some() {
                details.store_in(key);
            }
            Ok(())
        };
        key_rows::edit(self.backend, &seen, &edit).await
    }

    /// Gives an access key to a user, or to none. If the user does not exist, a tenant of that name is created.
    pub async fn set_key_user(&self, id: &str, user: Option<&str>) -> AdminResult<AccessKey> {
        let seen = self.changeable_key(id).await?;
        if seen.user.as_deref() == Some(id) && user != Some(id) {
            let why = format!("the key {id} has the name of its user, so it cannot leave that user");
            return Err(AdminError::Invalid(why));
        }
        let row = self.user_or_new_tenant(user).await?;
        let give = |key: &mut AccessKey| -> AdminResult<()> {
            key.user = user.map(Into::into);
            end_self_management(key);
            stamp_for(key, row.as_ref());
            Ok(())
        };
        let key = key_rows::edit(self.backend, &seen, &give).await?;
        key_rows::settle(self.backend, key).await
    }

    pub async fn delete_key(&self, id: &str) -> AdminResult<AccessKey> {
        let seen = self.changeable_key(id).await?;
        key_rows::delete(self.backend, &seen).await
    }

    async fn changeable_key(&self, id: &str) -> AdminResult<AccessKey> {
        if self.backend.client.root_key().await?.id == id {
            let message = "the root key cannot be disabled or deleted, and takes no policy or user";
            let advice = "use another access key for this client";
            return Err(RequestError::conflict("root_key", message.to_owned(), advice).into());
        }
        self.key(id).await
    }
}

/// Stores its user's incarnation in an access key. Adds no needless `identity` field, which older releases refuse.
fn stamp_for(key: &mut AccessKey, user: Option<&StoredUser>) {
    let row = user.filter(|user| **user != StoredUser::implied_tenant());
    let mut identity = key.identity.take().unwrap_or_default();
    identity.user_stamp = row.map_or(0, |user| user.stamp);
    key.identity = (row.is_some() || identity != KeyIdentity::default()).then_some(identity);
}
