//! Creates, changes and deletes users. A tenant that has no row is implied by its keys, its buckets or its quota.
//!
//! **Invariant**: a new user adopts no key, bucket or quota of its name (rule I4). A user's row is written before its
//! keys are touched, and the row alone decides whether they work.
//!
//! **Weak**: a bucket that is created while its user is being deleted stays, and blocks the name until it is handed over.
//! A crash during the concurrent creation of a user and a key of the same name can leave both.

use std::collections::BTreeMap;

use holdfast_core::types::bucket::{AccessKey, KeyState};
use holdfast_node::clock::unix_ms;
use holdfast_s3::model::names::check_user_name;

use super::edits::{IdentityChange, Targets};
use super::error::{AdminError, AdminResult, Kind, unfinished};
use super::key_rows::align_keys;
use super::references::{confirm_or_undo, remove_references, require_unused, targets_of};
use super::{Changed, Identities, rows};
use crate::access::identity::{Grants, Row, StoredUser, UserKind, group_row, policy_row};
use crate::access::keys::{keys_where, live_key, names_client};
use crate::features::quotas::users::{SETTING_PREFIX as QUOTA_PREFIX, all_users};

impl Identities<'_> {
    /// All users by name, with the tenants that have no row.
    pub async fn users(&self) -> AdminResult<Vec<(String, StoredUser)>> {
        let mut users = BTreeMap::new();
        for name in all_users(self.backend).await?.into_keys() {
            users.insert(name.to_string(), StoredUser::implied_tenant());
        }
        users.extend(rows::all::<StoredUser>(self.backend).await?);
        Ok(users.into_iter().collect())
    }

    pub async fn user(&self, name: &str) -> AdminResult<StoredUser> {
        let row = rows::leased::<StoredUser>(self.backend, name).await?;
        if matches!(row, Row::Unwritten) && self.is_implied(name).await? {
            return Ok(StoredUser::implied_tenant());
        }
        rows::live(row, name)
    }

    pub(super) async fn is_implied(&self, name: &str) -> AdminResult<bool> {
        let is_its_key = |key: &AccessKey| key.state != KeyState::Deleted && key.user.as_deref() == Some(name);
        let quota = [QUOTA_PREFIX, name].concat();
        Ok(!keys_where(self.backend, &is_its_key).await?.is_empty()
            || self.backend.client.setting(&quota).await?.is_some()
            || !self.owned_buckets(name).await?.is_empty())
    }

    /// Lists the buckets that a user owns, for an error message. Each entry reads like `the bucket photos`.
    async fn owned_buckets(&self, name: &str) -> AdminResult<Vec<String>> {
        let mut buckets = self.backend.client.buckets().await?;
        buckets.retain(|bucket| bucket.access.ownership.user.as_deref() == Some(name));
        Ok(buckets.iter().map(|it| format!("the bucket {}", it.name)).collect())
    }

    /// Refuses a user name that is the id of someone else's access key, because policies name users and keys alike.
    pub(super) async fn require_free_name(&self, name: &str) -> AdminResult<()> {
        check_user_name(name).map_err(AdminError::invalid)?;
        let key = live_key(&self.backend.client, name).await?;
        if key.is_some_and(|key| key.user.as_deref() != Some(name)) {
            let why = format!("{name} is the id of an access key, so choose another name for the user");
            return Err(AdminError::Invalid(why));
        }
        Ok(())
    }

    /// Creates a user, which is enabled unless `change` disables it. A tenant for which `change` names neither a policy
    /// nor a group gets `full-access` (rule I2).
    pub async fn create_user(&self, name: &str, kind: UserKind, change: &IdentityChange) -> AdminResult<StoredUser> {
        check_user_name(name).map_err(AdminError::invalid)?;
        // Reserve `anonymous`: a shared user's key has the user's name, and policies give this id to unsigned requests.
        if kind == UserKind::Shared && name == "anonymous" {
            let why = "anonymous is reserved for unsigned requests, so choose another name for the user";
            return Err(AdminError::Invalid(why.to_owned()));
        }
        let targets = targets_of(self.backend, change).await?;
        let is_first_life = self.vacate(name).await?;
        rows::require_room::<StoredUser>(self.backend, name).await?;
        let (now_ms, later_stamp) = (unix_ms(), rows::later_stamp());
        let mut empty = StoredUser {
            kind,
            created_ms: now_ms,
            updated_ms: now_ms,
            ..StoredUser::implied_tenant()
        };
        if empty.kind == UserKind::Shared || change.names_policies() {
            empty.grants = Grants::default();
        }
        let new = change.edit_user(&empty, &targets, now_ms)?;
        let create = |row: Row<StoredUser>| -> AdminResult<Row<StoredUser>> {
            let stamp = match row {
                Row::Unwritten if is_first_life => 0,
                Row::Unwritten => later_stamp,
                Row::Deleted if self.reuses_names => later_stamp,
                Row::Deleted | Row::Live(_) => return Err(AdminError::Exists(Kind::User, name.to_owned())),
            };
            Ok(Row::Live(StoredUser { stamp, ..new.clone() }))
        };
        let user = rows::live(
            rows::change::<StoredUser>(self.backend, name, &create).await?.after,
            name,
        )?;
        // Check the new user's name again: an access key with that id or that user may have been created meanwhile.
        if let Err(taken @ AdminError::Invalid(_)) = self.require_free_name(name).await {
            self.write_tombstone(name, user.stamp).await.map_err(unfinished)?;
            return Err(taken);
        }
        align_keys(self.backend, name).await.map_err(unfinished)?;
        let created = Changed {
            before: None,
            after: Some(user.clone()),
        };
        confirm_or_undo(self.backend, name, &created, &targets, detach).await?;
        Ok(user)
    }

    /// Refuses a user name that is in use, and finishes deleting its last holder. Returns whether it was never used.
    async fn vacate(&self, name: &str) -> AdminResult<bool> {
        let exists = || AdminError::Exists(Kind::User, name.to_owned());
        let row = rows::leased::<StoredUser>(self.backend, name).await?;
        let is_new = match row {
            Row::Live(_) => return Err(exists()),
            Row::Unwritten => {
                if self.is_implied(name).await? {
                    return Err(exists());
                }
                // A deleted access key shows that a user without a row once had the name, which roles may still trust.
                let was_its_key = |key: &AccessKey| key.user.as_deref() == Some(name);
                keys_where(self.backend, &was_its_key).await?.is_empty()
            }
            Row::Deleted => {
                require_unused(Kind::User, name, &self.owned_buckets(name).await?)?;
                self.remove_leftovers(name).await?;
                false
            }
        };
        self.require_free_name(name).await?;
        Ok(is_new)
    }

    /// Changes a user, but never its kind. A tenant without a registry row gets one with its first change.
    pub async fn change_user(&self, name: &str, change: &IdentityChange) -> AdminResult<Changed<StoredUser>> {
        let is_implied = self.user(name).await? == StoredUser::implied_tenant();
        let (targets, now_ms) = (targets_of(self.backend, change).await?, unix_ms());
        let edit = |row: Row<StoredUser>| -> AdminResult<Row<StoredUser>> {
            if !(is_implied && matches!(row, Row::Unwritten)) {
                return Ok(Row::Live(change.edit_user(
                    &rows::live(row, name)?,
                    &targets,
                    now_ms,
                )?));
            }
            let mut user = change.edit_user(&StoredUser::implied_tenant(), &targets, now_ms)?;
            if user == StoredUser::implied_tenant() {
                return Ok(Row::Unwritten);
            }
            user.created_ms = now_ms;
            Ok(Row::Live(user))
        };
        let changed = rows::change::<StoredUser>(self.backend, name, &edit).await?;
        let [before, after] =
            [changed.before, changed.after].map(|row| row.live().unwrap_or_else(StoredUser::implied_tenant));
        // Only a tenant's first incarnation has keys older than its row. Each change updates them, so retries do, too.
        if after.kind == UserKind::Tenant && after.stamp == 0 {
            align_keys(self.backend, name).await.map_err(unfinished)?;
        }
        let written = Changed {
            before: Some(before.clone()),
            after: Some(after.clone()),
        };
        confirm_or_undo(self.backend, name, &written, &targets, detach).await?;
        Ok(Changed { before, after })
    }

    /// Deletes a user that owns no bucket, with its keys and its quota. Returns warnings.
    pub async fn delete_user(&self, name: &str) -> AdminResult<Vec<String>> {
        let row = rows::leased::<StoredUser>(self.backend, name).await?;
        if matches!(row, Row::Deleted) {
            if !self.remove_leftovers(name).await? {
                return Err(rows::missing::<StoredUser>(name));
            }
        } else {
            let stamp = self.user(name).await?.stamp;
            require_unused(Kind::User, name, &self.owned_buckets(name).await?)?;
            self.write_tombstone(name, stamp).await?;
            self.remove_leftovers(name).await.map_err(unfinished)?;
        }
        // Ignore a failed read of the buckets: the user is already deleted, and only the warnings are lost.
        let mut buckets = self.backend.client.buckets().await.unwrap_or_default();
        buckets.retain(|bucket| names_client(self.backend, bucket, name));
        let warnings = buckets.iter().map(|bucket| {
            format!(
                "the bucket {} names {name} as its owner, in its policy or in its ACL; a later user of that name gets \
                 those rights, so remove them",
                bucket.name
            )
        });
        Ok(warnings.collect())
    }

    /// Deletes the registry row of this incarnation of a user. A re-created user of the same name stays.
    async fn write_tombstone(&self, name: &str, stamp: u64) -> AdminResult<()> {
        let delete = |row: Row<StoredUser>| -> AdminResult<Row<StoredUser>> {
            Ok(match row {
                Row::Live(later) if later.stamp != stamp => Row::Live(later),
                _ => Row::Deleted,
            })
        };
        rows::change::<StoredUser>(self.backend, name, &delete).await.map(drop)
    }

    /// Removes the keys and the quota of a deleted user. Returns whether it had any.
    async fn remove_leftovers(&self, name: &str) -> AdminResult<bool> {
        let had_keys = align_keys(self.backend, name).await?;
        let (client, setting) = (&self.backend.client, [QUOTA_PREFIX, name].concat());
        let quota = client.setting(&setting).await?;
        // Read the user's row after the quota, so that the quota we delete cannot be that of a later user of this name.
        if quota.is_none() || !matches!(rows::confirmed::<StoredUser>(self.backend, name).await?, Row::Deleted) {
            return Ok(had_keys);
        }
        client
            .change_setting(&setting, |now| now.cloned().filter(|now| Some(now) != quota.as_ref()))
            .await?;
        Ok(true)
    }

    /// Warns about what makes all requests of an enabled user fail, such as a deleted policy (rules I2 and I3).
    pub async fn warnings(&self, user: &StoredUser) -> AdminResult<Vec<String>> {
        let (client, mut faults) = (&self.backend.client, Vec::new());
        let mut holders = vec![("the user".to_owned(), user.grants.clone())];
        for (name, stamp) in &user.groups {
            let group = group_row(client, name).await?.live();
            match group.filter(|group| group.stamp == *stamp) {
                Some(group) if group.is_enabled => holders.push((format!("its group {name}"), group.grants)),
                Some(_) => faults.push(format!("its group {name} is disabled; enable it, or remove the user")),
                None => faults.push(format!("its group {name} was deleted; remove the user from that group")),
            }
        }
        for (holder, grants) in &holders {
            for (name, stamp) in &grants.policies {
                let policy = policy_row(client, name).await?.live();
                if policy.is_none_or(|policy| policy.stamp != *stamp) {
                    faults.push(format!("the policy {name} of {holder} was deleted; detach it"));
                }
            }
        }
        if faults.is_empty() && holders.iter().all(|(_, grants)| *grants == Grants::default()) {
            faults.push("it has no policy; attach one, or add it to a group".to_owned());
        }
        let warning = |fault: &String| format!("all requests of the user are refused, because {fault}");
        Ok(faults.iter().map(warning).collect())
    }
}

fn detach(user: &mut StoredUser, lost: &Targets) {
    remove_references(&mut user.grants.policies, &lost.policies);
    remove_references(&mut user.groups, &lost.groups);
}
