//! Reads and changes the registry rows of users, groups and named policies.
//!
//! **Invariant**: an edit runs again if another change comes first, and a retried round may find its own write. The
//! caller gets the outcome of the attempt that took effect.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_core::registry::SETTING_BYTES_MAX;
use holdfast_node::random::random_u64;
use holdfast_s3::error::S3Result;
use holdfast_s3::limits::{GROUPS_MAX, POLICIES_MAX, USERS_MAX};
use holdfast_s3::model::names::{check_group_name, check_policy_name, check_user_name};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::Changed;
use super::error::{AdminError, AdminResult, Kind};
use crate::access::identity::{GROUP_PREFIX, POLICY_PREFIX, Row, StoredGroup, StoredPolicy, StoredUser, USER_PREFIX};
use crate::backend::Backend;

const TOMBSTONE: &str = holdfast_core::registry::IDENTITY_TOMBSTONE;

/// The value of a registry setting, or `None` if the setting does not exist.
type Text = Option<Arc<str>>;

/// A user, group or named policy, as a row of the registry stores it.
pub(super) trait Stored: Clone + PartialEq + Serialize + DeserializeOwned + Send + Sync {
    const KIND: Kind;
    const PREFIX: &'static str;
    const COUNT_MAX: usize;
    const CHECK_NAME: fn(&str) -> S3Result<()>;
}

impl Stored for StoredUser {
    const KIND: Kind = Kind::User;
    const PREFIX: &'static str = USER_PREFIX;
    const COUNT_MAX: usize = USERS_MAX;
    const CHECK_NAME: fn(&str) -> S3Result<()> = check_user_name;
}

impl Stored for StoredGroup {
    const KIND: Kind = Kind::Group;
    const PREFIX: &'static str = GROUP_PREFIX;
    const COUNT_MAX: usize = GROUPS_MAX;
    const CHECK_NAME: fn(&str) -> S3Result<()> = check_group_name;
}

impl Stored for StoredPolicy {
    const KIND: Kind = Kind::Policy;
    const PREFIX: &'static str = POLICY_PREFIX;
    const COUNT_MAX: usize = POLICIES_MAX;
    const CHECK_NAME: fn(&str) -> S3Result<()> = check_policy_name;
}

pub(super) fn missing<T: Stored>(name: &str) -> AdminError {
    AdminError::NoSuch(T::KIND, name.to_owned())
}

/// The name of the setting that holds a row. A malformed name is `NoSuch`, so it never becomes the key of a read.
fn setting_of<T: Stored>(name: &str) -> AdminResult<String> {
    (T::CHECK_NAME)(name).map_err(|_| missing::<T>(name))?;
    Ok([T::PREFIX, name].concat())
}

/// Reads a row from this server's cached registry. That has all completed changes, because each waits for the leases.
pub(super) async fn leased<T: Stored>(backend: &Backend, name: &str) -> AdminResult<Row<T>> {
    let setting = setting_of::<T>(name)?;
    let text = backend.client.setting(&setting).await?;
    Ok(Row::<T>::decode(text.as_deref())?)
}

/// Reads the row from a majority of the members, bypassing the cache.
pub(super) async fn confirmed<T: Stored>(backend: &Backend, name: &str) -> AdminResult<Row<T>> {
    let setting = setting_of::<T>(name)?;
    let text = backend.client.confirmed_setting(&setting).await?;
    Ok(Row::<T>::decode(text.as_deref())?)
}

/// All users, groups or policies (as `T` selects) that are not deleted, by name.
pub(super) async fn all<T: Stored>(backend: &Backend) -> AdminResult<Vec<(String, T)>> {
    let mut rows = Vec::new();
    for (name, text) in backend.client.leased_settings(T::PREFIX).await? {
        let row = Row::<T>::decode(Some(&*text))?.live();
        rows.extend(row.map(|row| (name[T::PREFIX.len()..].to_owned(), row)));
    }
    Ok(rows)
}

/// The names of the deleted users, groups or policies, as `prefix` selects.
pub(super) async fn deleted(backend: &Backend, prefix: &str) -> AdminResult<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for (name, text) in backend.client.leased_settings(prefix).await? {
        names.extend((&*text == TOMBSTONE).then(|| name[prefix.len()..].to_owned()));
    }
    Ok(names)
}

/// Refuses a new user, group or policy if its name is malformed, or if the cluster has the maximum number.
pub(super) async fn require_room<T: Stored>(backend: &Backend, name: &str) -> AdminResult<()> {
    (T::CHECK_NAME)(name).map_err(AdminError::invalid)?;
    let is_live = |text: &str| text != TOMBSTONE;
    if backend.client.count_settings(T::PREFIX, &is_live).await? >= T::COUNT_MAX {
        let (kind, count_max) = (T::KIND, T::COUNT_MAX);
        let why = format!("there is no room for another {kind}, because a cluster may have at most {count_max}");
        return Err(AdminError::LimitExceeded(why));
    }
    Ok(())
}

/// Draws the random incarnation of a re-created user, group, policy or key. Only the first one is 0 (rule I4).
pub(super) fn later_stamp() -> u64 {
    random_u64().max(1)
}

/// Replaces a row by what `edit` makes of it. An error of `edit` leaves the row as it is.
pub(super) async fn change<T: Stored>(
    backend: &Backend,
    name: &str,
    edit: &(dyn Fn(Row<T>) -> AdminResult<Row<T>> + Sync),
) -> AdminResult<Changed<Row<T>>> {
    let edit_text = |stored: Option<&Arc<str>>| -> AdminResult<Text> {
        let text = match edit(Row::<T>::decode(stored.map(|text| &**text))?)? {
            Row::Unwritten => return Ok(stored.cloned()),
            Row::Deleted => TOMBSTONE.to_owned(),
            Row::Live(row) => json!(row).to_string(),
        };
        if text.len() > SETTING_BYTES_MAX {
            return Err(AdminError::LimitExceeded(format!(
                "the {} {name} would take more than {SETTING_BYTES_MAX} bytes with its policy texts and tags",
                T::KIND
            )));
        }
        Ok(Some(text.into()))
    };
    let setting = setting_of::<T>(name)?;
    let changed = Box::pin(change_text(backend, &setting, &edit_text)).await?;
    Ok(Changed {
        before: Row::<T>::decode(changed.before.as_deref())?,
        after: Row::<T>::decode(changed.after.as_deref())?,
    })
}

async fn change_text(
    backend: &Backend,
    setting: &str,
    edit: &(dyn Fn(Option<&Arc<str>>) -> AdminResult<Text> + Sync),
) -> AdminResult<Changed<Text>> {
    // The initial error is a placeholder that is never returned: `change_setting` calls `attempt` before it succeeds.
    let outcome = Mutex::new(Err::<Changed<Text>, _>(AdminError::Invalid(String::new())));
    let attempt = |stored: Option<&Arc<str>>| -> Text {
        let mut outcome = outcome.lock();
        let is_own_write = outcome.as_ref().is_ok_and(|last| last.after.as_ref() == stored);
        if !is_own_write {
            let before = stored.cloned();
            *outcome = edit(stored).map(|after| Changed { before, after });
        }
        match &*outcome {
            Ok(changed) => changed.after.clone(),
            Err(_) => stored.cloned(),
        }
    };
    backend.client.change_setting(setting, attempt).await?;
    outcome.into_inner()
}

/// Returns a row's value, or `NoSuch` if the row is deleted or was never written.
pub(super) fn live<T: Stored>(row: Row<T>, name: &str) -> AdminResult<T> {
    row.live().ok_or_else(|| missing::<T>(name))
}
