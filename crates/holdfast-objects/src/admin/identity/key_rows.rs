//! Writes the rows of access keys so that they agree with the rows of their users, whichever change comes first.
//!
//! A change of a key writes the key and then reads its user. A change of a user writes the user and then reads its keys.
//! Each write holds everywhere when it returns, so at least one of two racing changes sees the other, and repairs the key.
//!
//! **Invariant**: a key has the stamp of the user for which it was asked, so it never works for a later one (rule I4).

use futures_util::future::try_join_all;
use holdfast_core::types::bucket::{AccessKey, KeyState, is_key_id};
use holdfast_node::cluster::is_secret_of;
use parking_lot::Mutex;

use super::error::{AdminError, AdminResult, Kind, unfinished};
use super::key_edits::{check_texts, require_same_past};
use super::rows;
use crate::access::identity::{Row, StoredUser, user_row};
use crate::access::keys::{belongs_to, is_alive, is_user, keys_where};
use crate::backend::Backend;
use crate::error::RequestError;

/// Most concurrent writes of a user's keys. They run concurrently because each waits for all members.
const WRITES_AT_ONCE: usize = 8;

/// Whether a new access key may reuse the id of a deleted key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::admin) enum DeletedId {
    Refuse,
    Reuse,
}

pub(super) fn named_like_user(id: &str) -> AdminError {
    let message = format!("{id} is the name of a user, and policies name users and keys alike");
    RequestError::conflict("key_exists", message, "choose another id").into()
}

/// Stores a new access key, which must already name the incarnation of its user.
pub(in crate::admin) async fn insert(
    backend: &Backend,
    key: AccessKey,
    deleted_id: DeletedId,
) -> AdminResult<AccessKey> {
    let (client, id) = (&backend.client, key.id.as_str());
    let taken = || AdminError::Exists(Kind::Key, id.to_owned());
    check_texts(&key, None)?;
    let is_plain = is_key_id(id) && !key.needs_versions_level() && key.identity.is_none();
    if client.root_key().await?.id == id {
        return Err(taken());
    }
    let mut stored = if is_plain && key.user.is_none() {
        // Do not wait for leases: servers look up an unknown id of the random form, and no user depends on this key.
        client.create_access_key_once(key.clone()).await?
    } else {
        let create = |stored: Option<AccessKey>| stored.is_none().then(|| key.clone());
        client.change_access_key(id, create).await?.ok_or_else(taken)?
    };
    // Compare the stored key with ours to learn whether the id was free, because a retried round finds its own write.
    let is_own_write = stored.state != KeyState::Deleted
        && stored.created_ms >= key.created_ms
        && is_same_life(&stored, &key)
        && is_secret_of(&stored, &key.secret);
    if !is_own_write {
        if deleted_id != DeletedId::Reuse || is_alive(client, &stored).await? {
            return Err(taken());
        }
        stored = replace_dead(backend, &stored, key.clone()).await?;
    }
    // Delete the new key again if a user named like its id was created concurrently.
    if !is_key_id(id) && key.user.as_deref() != Some(id) && is_user(client, id).await? {
        delete(backend, &stored).await.map_err(unfinished)?;
        return Err(named_like_user(id));
    }
    settle(backend, stored).await
}

/// Replaces a deleted access key with a new incarnation of the same id. That ends the old key's sessions, links and
/// role trusts (rule I4), and voids the record of who created it.
async fn replace_dead(backend: &Backend, dead: &AccessKey, mut key: AccessKey) -> AdminResult<AccessKey> {
    key.identity.get_or_insert_default().stamp = rows::later_stamp();
    let replace = |stored: Option<AccessKey>| {
        let is_dead = stored.is_some_and(|stored| stored.state == KeyState::Deleted || is_same_life(&stored, dead));
        is_dead.then(|| key.clone())
    };
    let stored = backend.client.change_access_key(&key.id, replace).await?;
    (stored.filter(|stored| is_same_life(stored, &key))).ok_or_else(|| AdminError::Exists(Kind::Key, key.id.clone()))
}

/// Checks a key against its user's row after the key was given to that user. Deletes the key if the user is gone.
pub(super) async fn settle(backend: &Backend, key: AccessKey) -> AdminResult<AccessKey> {
    let Some(user) = key.user.clone() else { return Ok(key) };
    let row = user_row(&backend.client, &user).await;
    let row = row.map_err(|fault| unfinished(fault.into()))?;
    let aligned = align(backend, &key, &row).await.map_err(unfinished)?;
    aligned.ok_or_else(|| AdminError::NoSuch(Kind::User, user.to_string()))
}

/// Updates or deletes a user's keys after the user's row was written. Returns whether the name had any live key.
pub(super) async fn align_keys(backend: &Backend, user: &str) -> AdminResult<bool> {
    let is_its_key = |key: &AccessKey| key.state != KeyState::Deleted && key.user.as_deref() == Some(user);
    let keys = keys_where(backend, &is_its_key).await?;
    if keys.is_empty() {
        return Ok(false);
    }
    // Read the user's row after its keys, so that no key can belong to a later user of this name than the row does.
    let row = rows::confirmed::<StoredUser>(backend, user).await?;
    for batch in keys.chunks(WRITES_AT_ONCE) {
        let mut writes = Vec::new();
        for key in batch {
            writes.push(align(backend, key, &row));
        }
        try_join_all(writes).await?;
    }
    Ok(true)
}

/// Deletes an access key whose user was deleted. If its user has a registry row, rewrites the key so that older
/// releases, which ignore users' policies, refuse it (rule I7). Returns `None` if the key is gone.
async fn align(backend: &Backend, key: &AccessKey, row: &Row<StoredUser>) -> AdminResult<Option<AccessKey>> {
    let add_identity = |key: &mut AccessKey| -> AdminResult<()> {
        key.identity.get_or_insert_default();
        Ok(())
    };
    let aligned = if !belongs_to(key, row) {
        delete(backend, key).await.map(|_| None)
    } else if key.identity.is_none() && matches!(row, Row::Live(_)) {
        edit(backend, key, &add_identity).await.map(Some)
    } else {
        Ok(Some(key.clone()))
    };
    match aligned {
        Err(AdminError::NoSuch(..)) => Ok(None),
        aligned => aligned,
    }
}

pub(in crate::admin) async fn delete(backend: &Backend, seen: &AccessKey) -> AdminResult<AccessKey> {
    let delete = |key: &mut AccessKey| -> AdminResult<()> {
        key.state = KeyState::Deleted;
        Ok(())
    };
    edit(backend, seen, &delete).await
}

/// Edits the stored key `seen`. Fails with `NoSuch` if it was deleted, replaced or reassigned since it was read.
pub(in crate::admin) async fn edit(
    backend: &Backend,
    seen: &AccessKey,
    edit: &(dyn Fn(&mut AccessKey) -> AdminResult<()> + Sync),
) -> AdminResult<AccessKey> {
    let missing = || AdminError::NoSuch(Kind::Key, seen.id.clone());
    let edited = |stored: Option<&AccessKey>| -> AdminResult<AccessKey> {
        let stored = stored.filter(|key| key.state != KeyState::Deleted && is_same_life(key, seen));
        let old = stored.ok_or_else(missing)?;
        let mut key = old.clone();
        edit(&mut key)?;
        check_texts(&key, Some(old))?;
        require_same_past(&key, old)?;
        Ok(key)
    };
    let outcome = Mutex::new(Err::<AccessKey, _>(missing()));
    let attempt = |stored: Option<AccessKey>| -> Option<AccessKey> {
        let mut outcome = outcome.lock();
        // Do not apply the edit twice if a retried Paxos round finds its own earlier write.
        if !outcome.as_ref().is_ok_and(|last| stored.as_ref() == Some(last)) {
            *outcome = edited(stored.as_ref());
        }
        let new = outcome.as_ref().ok();
        new.filter(|new| stored.as_ref() != Some(*new)).cloned()
    };
    Box::pin(backend.client.change_access_key(&seen.id, attempt)).await?;
    outcome.into_inner()
}

fn is_same_life(one: &AccessKey, other: &AccessKey) -> bool {
    one.stamp() == other.stamp() && one.user == other.user && one.user_stamp() == other.user_stamp()
}
