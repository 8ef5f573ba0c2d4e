//! Creates, changes and deletes groups. Membership lies in the row of the user, so `users.rs` changes it.

use holdfast_node::clock::unix_ms;

use super::edits::{IdentityChange, Targets};
use super::error::{AdminError, AdminResult, Kind};
use super::references::{confirm_or_undo, delete_marked, mark, remove_references, require_unused, targets_of};
use super::{Changed, Identities, rows};
use crate::access::identity::{Grants, Labels, Row, StoredGroup, StoredUser};

impl Identities<'_> {
    pub async fn groups(&self) -> AdminResult<Vec<(String, StoredGroup)>> {
        rows::all(self.backend).await
    }

    pub async fn group(&self, name: &str) -> AdminResult<StoredGroup> {
        rows::live(rows::leased(self.backend, name).await?, name)
    }

    /// Lists a group's members by reading all users. For the members of many groups, use [`Self::users`].
    pub async fn members(&self, group: &str) -> AdminResult<Vec<String>> {
        let stamp = self.group(group).await?.stamp;
        let mut users = rows::all::<StoredUser>(self.backend).await?;
        users.retain(|(_, user)| user.groups.get(group) == Some(&stamp));
        Ok(users.into_iter().map(|(name, _)| name).collect())
    }

    /// Creates a group, which is enabled unless `change` disables it.
    pub async fn create_group(&self, name: &str, change: &IdentityChange) -> AdminResult<StoredGroup> {
        let exists = || AdminError::Exists(Kind::Group, name.to_owned());
        match self.group(name).await {
            Ok(_) => return Err(exists()),
            Err(AdminError::NoSuch(..)) => rows::require_room::<StoredGroup>(self.backend, name).await?,
            Err(error) => return Err(error),
        }
        let targets = targets_of(self.backend, change).await?;
        let (now_ms, later_stamp) = (unix_ms(), rows::later_stamp());
        let create = |row: Row<StoredGroup>| -> AdminResult<Row<StoredGroup>> {
            let stamp = match row {
                Row::Unwritten => 0,
                Row::Deleted if self.reuses_names => later_stamp,
                Row::Deleted | Row::Live(_) => return Err(exists()),
            };
            let empty = StoredGroup {
                stamp,
                is_enabled: true,
                grants: Grants::default(),
                labels: Labels::default(),
                created_ms: now_ms,
                updated_ms: now_ms,
                deletion: None,
            };
            Ok(Row::Live(change.edit_group(&empty, &targets, now_ms)?))
        };
        let group = rows::live(
            rows::change::<StoredGroup>(self.backend, name, &create).await?.after,
            name,
        )?;
        let created = Changed {
            before: None,
            after: Some(group.clone()),
        };
        confirm_or_undo(self.backend, name, &created, &targets, detach).await?;
        Ok(group)
    }

    pub async fn change_group(&self, name: &str, change: &IdentityChange) -> AdminResult<Changed<StoredGroup>> {
        self.group(name).await?;
        let (targets, now_ms) = (targets_of(self.backend, change).await?, unix_ms());
        let edit = |row: Row<StoredGroup>| -> AdminResult<Row<StoredGroup>> {
            Ok(Row::Live(change.edit_group(
                &rows::live(row, name)?,
                &targets,
                now_ms,
            )?))
        };
        let changed = rows::change::<StoredGroup>(self.backend, name, &edit).await?;
        let (before, after) = (rows::live(changed.before, name)?, rows::live(changed.after, name)?);
        let written = Changed {
            before: Some(before.clone()),
            after: Some(after.clone()),
        };
        confirm_or_undo(self.backend, name, &written, &targets, detach).await?;
        Ok(Changed { before, after })
    }

    /// Deletes a group that has no members.
    pub async fn delete_group(&self, name: &str) -> AdminResult<()> {
        let stamp = self.group(name).await?.stamp;
        // Check for members before marking the group, only to save that write. The check after the mark decides.
        self.require_empty(name).await?;
        let token = mark::<StoredGroup>(self.backend, name, stamp).await?;
        self.require_empty(name).await?;
        delete_marked::<StoredGroup>(self.backend, name, token).await
    }

    async fn require_empty(&self, name: &str) -> AdminResult<()> {
        let members = self.members(name).await?;
        let members = Vec::from_iter(members.iter().map(|user| format!("the user {user}")));
        require_unused(Kind::Group, name, &members)
    }
}

fn detach(group: &mut StoredGroup, lost: &Targets) {
    remove_references(&mut group.grants.policies, &lost.policies);
}
