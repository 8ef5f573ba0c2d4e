//! Finds, creates and changes stored access keys, and determines which of them still belong to their users.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use holdfast_core::types::bucket::{AccessKey, Bucket, KeyState, is_valid_key_id};
use holdfast_core::wire::request::ReadFault;
use holdfast_node::cluster::{ClusterClient, is_secret_of};
use holdfast_node::random::random_u128;
use holdfast_s3::error::ErrorCode::InvalidArgument;
use holdfast_s3::model::acl::Acl;
use holdfast_s3::model::names::check_user_name;
use holdfast_s3::policy::PolicyHolder;
use parking_lot::Mutex;

use super::identity::{KeyDetails, Row, StoredUser, UserKind, user_row};
use crate::backend::Backend;
use crate::error::BackendResult;

/// Limits the total size of a key's policy, boundary and details, because a row should have at most 32 KiB, and a
/// longer text cannot be decoded. Keys without details are exempt: earlier releases stored some with longer policies.
pub(crate) const KEY_TEXTS_BYTES_MAX: usize = 29 << 10;

/// Whether a key was made for the user that has this row now, and not for an earlier one of its name (rule I4).
pub(crate) fn belongs_to(key: &AccessKey, row: &Row<StoredUser>) -> bool {
    match row {
        Row::Unwritten => key.user_stamp() == 0,
        Row::Deleted => false,
        Row::Live(user) => key.user_stamp() == user.stamp && (key.identity.is_some() || user.kind == UserKind::Tenant),
    }
}

/// Whether an access key still exists: neither the key nor its user was deleted.
pub(crate) async fn is_alive(client: &ClusterClient, key: &AccessKey) -> Result<bool, ReadFault> {
    match &key.user {
        _ if key.state == KeyState::Deleted => Ok(false),
        Some(user) => Ok(belongs_to(key, &user_row(client, user).await?)),
        None => Ok(true),
    }
}

/// The key with this id, unless it or its user was deleted.
pub(crate) async fn live_key(client: &ClusterClient, id: &str) -> Result<Option<AccessKey>, ReadFault> {
    let Some(key) = client.access_key(id).await? else {
        return Ok(None);
    };
    Ok(is_alive(client, &key).await?.then_some(key))
}

/// The ids of deleted keys that one of the `live` keys has as its name. Only keys that `is_visible` accepts count.
pub(crate) async fn deleted_ids_in_names(
    backend: &Backend,
    live: &[AccessKey],
    is_visible: &(dyn Fn(&AccessKey) -> bool + Sync),
) -> Result<Vec<String>, ReadFault> {
    let mut names = BTreeSet::from_iter(live.iter().map(|key| key.name.as_str()));
    for key in live {
        names.remove(key.id.as_str());
    }
    let deleted = keys_where(backend, &|key| names.contains(key.id.as_str()) && is_visible(key)).await?;
    Ok(deleted.into_iter().map(|key| key.id).collect())
}

/// Returns the stored access keys, including deleted ones, that `is_wanted` accepts. It clones no others.
///
/// Every key of a user is found, because its creation waits for the leases. A new key without a user may be missing.
pub(crate) async fn keys_where(
    backend: &Backend,
    is_wanted: &(dyn Fn(&AccessKey) -> bool + Sync),
) -> Result<Vec<AccessKey>, ReadFault> {
    let found = Mutex::new(Vec::new());
    let collect = |key: &AccessKey| {
        if is_wanted(key) {
            found.lock().push(key.clone());
        }
        false
    };
    backend.client.any_access_key(&collect).await?;
    Ok(found.into_inner())
}

/// Whether a user with this name has a row or a key.
pub(crate) async fn is_user(client: &ClusterClient, name: &str) -> Result<bool, ReadFault> {
    if check_user_name(name).is_err() {
        return Ok(false);
    }
    let row = user_row(client, name).await?;
    let is_its_key = |key: &AccessKey| key.user.as_deref() == Some(name) && key.state != KeyState::Deleted;
    match row {
        Row::Unwritten => client.any_access_key(&is_its_key).await,
        Row::Deleted => Ok(false),
        Row::Live(_) => Ok(true),
    }
}

/// Whether a user has this name, or once had it and still owns a bucket or has rights in one. Policies name users and
/// keys alike, so a key with that id would get the user's rights.
pub(crate) async fn is_user_name(backend: &Backend, name: &str) -> BackendResult<bool> {
    if is_user(&backend.client, name).await? {
        return Ok(true);
    }
    if live_key(&backend.client, name).await?.is_some() {
        return Ok(false);
    }
    let buckets = backend.client.buckets().await?;
    Ok(buckets.iter().any(|bucket| names_client(backend, bucket, name)))
}

/// Whether a bucket has this user or key as its owner, as a principal of its policy, or in its ACL.
pub(crate) fn names_client(backend: &Backend, bucket: &Bucket, name: &str) -> bool {
    let parse = |text| backend.policies.get(text, PolicyHolder::Bucket(&bucket.name)).ok();
    let (policy, ownership) = (bucket.access.policy.as_ref().and_then(parse), &bucket.access.ownership);
    ownership.user.as_deref() == Some(name)
        || policy.is_some_and(|policy| policy.named_users().iter().any(|named| named == name))
        || Acl::stored(ownership.acl.as_deref()).named_ids().contains(&name)
}

/// Refuses a shared user as the owner of a bucket (rule I1).
pub(crate) async fn require_tenant(backend: &Backend, name: &str, bucket: &str, remedy: &str) -> BackendResult<()> {
    let user = user_row(&backend.client, name).await?.live();
    if user.is_some_and(|user| user.kind == UserKind::Shared) {
        let message = format!(
            "The bucket {bucket} cannot belong to {name}. Here {name} is a shared user, which works in the buckets \
             without an owner. {remedy}"
        );
        return Err(InvalidArgument.because(message).into());
    }
    Ok(())
}

/// Marks a key as managed by operators, so that its user cannot undo their change of state, policy, expiry or user.
pub(crate) fn end_self_management(key: &mut AccessKey) {
    let mut details = KeyDetails::of(key);
    if details.is_self_managed {
        details.is_self_managed = false;
        details.store_in(key);
    }
}

/// Stores a new access key, which works on all nodes and gateways when this returns. Returns `false`, and changes
/// nothing, if the cluster has or had a key with this id.
pub(crate) async fn store_new_key(backend: &Backend, key: &AccessKey) -> BackendResult<bool> {
    if backend.client.root_key().await?.id == key.id {
        return Ok(false);
    }
    let create = |stored: Option<AccessKey>| stored.is_none().then(|| key.clone());
    let stored = backend.client.change_access_key(&key.id, create).await?;
    // Compare the stored key with ours, because a retried Paxos round finds its own earlier write.
    Ok(stored.is_some_and(|stored| stored.created_ms == key.created_ms && is_secret_of(&stored, &key.secret)))
}

/// Changes an access key, for code that has authorized its client itself. `None`: the key does not exist. A deleted key
/// never returns, whichever change races with this one.
pub(crate) async fn edit_stored_key(
    client: &ClusterClient,
    id: &str,
    edit: impl Fn(&mut AccessKey) + Send + Sync,
) -> BackendResult<Option<AccessKey>> {
    if !is_valid_key_id(id) {
        return Ok(None);
    }
    let exists = AtomicBool::new(false);
    let change = |stored: Option<AccessKey>| {
        let key = stored.filter(|key| key.state != KeyState::Deleted);
        exists.store(key.is_some(), Ordering::Relaxed);
        let mut key = key?;
        edit(&mut key);
        Some(key)
    };
    let changed = client.change_access_key(id, change).await?;
    Ok(changed.filter(|_| exists.into_inner()))
}

/// Generates the secret of an access key: 160 random bits as 40 hex digits.
pub fn new_secret() -> String {
    format!("{:032x}{:08x}", random_u128(), random_u128() >> 96)
}
