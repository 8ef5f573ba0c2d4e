//! Stores, lists and deletes named policies. The built-in ones exist without a row.

use std::collections::BTreeMap;

use holdfast_node::clock::unix_ms;
use holdfast_s3::limits::POLICY_BYTES_MAX;
use holdfast_s3::policy::built_in::{BUILT_IN, FULL_ACCESS, READ_ACCESS, built_in};
use holdfast_s3::policy::dialect::{Dialect, Translation, translate};

use super::edits::check_labels;
use super::error::{AdminError, AdminResult, Kind};
use super::references::{delete_marked, mark, require_unused};
use super::{Identities, IfExists, rows};
use crate::access::identity::{Labels, Row, StoredGroup, StoredPolicy, StoredUser};
use crate::access::sts::roles;

/// The names of the users, groups and roles that a policy is attached to.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct PolicyUses {
    pub users: Vec<String>,
    pub groups: Vec<String>,
    pub roles: Vec<String>,
}

impl Identities<'_> {
    /// All policies by name, with the built-in ones.
    pub async fn policies(&self) -> AdminResult<Vec<(String, StoredPolicy)>> {
        let mut policies = BTreeMap::new();
        for name in BUILT_IN.iter().map(|policy| policy.name) {
            policies.extend(StoredPolicy::built_in(name).map(|policy| (name.to_owned(), policy)));
        }
        policies.extend(rows::all::<StoredPolicy>(self.backend).await?);
        Ok(policies.into_iter().collect())
    }

    pub async fn policy(&self, name: &str) -> AdminResult<StoredPolicy> {
        let stored = rows::leased::<StoredPolicy>(self.backend, name).await?.live();
        (stored.or_else(|| StoredPolicy::built_in(name))).ok_or_else(|| rows::missing::<StoredPolicy>(name))
    }

    /// Creates a policy, or replaces its text for all who hold it. If `labels` is `None`, the labels stay.
    pub async fn put_policy(
        &self,
        name: &str,
        text: &str,
        dialect: Dialect,
        labels: Option<Labels>,
        if_exists: IfExists,
    ) -> AdminResult<StoredPolicy> {
        require_changeable(name)?;
        let translation = check_text(text, dialect)?;
        labels.as_ref().map_or(Ok(()), check_labels)?;
        match self.policy(name).await {
            Err(AdminError::NoSuch(..)) => rows::require_room::<StoredPolicy>(self.backend, name).await?,
            found => drop(found?),
        }
        let (now_ms, later_stamp) = (unix_ms(), rows::later_stamp());
        let put = |row: Row<StoredPolicy>| -> AdminResult<Row<StoredPolicy>> {
            let was_deleted = matches!(row, Row::Deleted);
            let stamp = if was_deleted { later_stamp } else { 0 };
            let old = row.live().or_else(|| StoredPolicy::built_in(name));
            if (old.is_some() && if_exists == IfExists::Refuse) || (was_deleted && !self.reuses_names) {
                return Err(AdminError::Exists(Kind::Policy, name.to_owned()));
            }
            let mut new = old.clone().unwrap_or_else(|| StoredPolicy {
                stamp,
                text: String::new(),
                dialect,
                labels: Labels::default(),
                created_ms: now_ms,
                updated_ms: now_ms,
                deletion: None,
            });
            (new.text, new.dialect) = (text.to_owned(), dialect);
            new.labels = labels.clone().unwrap_or(new.labels);
            admit_text(&mut new, &translation, old.as_ref(), now_ms)?;
            Ok(Row::Live(new))
        };
        rows::live(
            rows::change::<StoredPolicy>(self.backend, name, &put).await?.after,
            name,
        )
    }

    /// Edits the text or the labels of the policy that the caller has read, in one round, so that no concurrent change
    /// is undone. `NoSuch`: that policy was deleted since.
    pub async fn change_policy(
        &self,
        name: &str,
        seen: &StoredPolicy,
        edit: &(dyn Fn(&mut StoredPolicy) + Sync),
    ) -> AdminResult<StoredPolicy> {
        require_changeable(name)?;
        let now_ms = unix_ms();
        let change = |row: Row<StoredPolicy>| -> AdminResult<Row<StoredPolicy>> {
            let old = row.live().or_else(|| StoredPolicy::built_in(name));
            let old = old.filter(|old| old.stamp == seen.stamp);
            let old = old.ok_or_else(|| rows::missing::<StoredPolicy>(name))?;
            let mut new = old.clone();
            edit(&mut new);
            let translation = check_text(&new.text, new.dialect)?;
            check_labels(&new.labels)?;
            admit_text(&mut new, &translation, Some(&old), now_ms)?;
            Ok(Row::Live(new))
        };
        let changed = rows::change::<StoredPolicy>(self.backend, name, &change).await?;
        rows::live(changed.after, name)
    }

    /// Deletes a policy that no user, group or role has.
    pub async fn delete_policy(&self, name: &str) -> AdminResult<()> {
        if built_in(name).is_some() {
            return Err(AdminError::BuiltIn(name.to_owned()));
        }
        let stamp = self.policy(name).await?.stamp;
        // Check for holders before marking the policy, only to save that write. The check after the mark decides.
        self.require_unattached(name, stamp).await?;
        let token = mark::<StoredPolicy>(self.backend, name, stamp).await?;
        self.require_unattached(name, stamp).await?;
        delete_marked::<StoredPolicy>(self.backend, name, token).await
    }

    async fn require_unattached(&self, name: &str, stamp: u64) -> AdminResult<()> {
        let users = rows::all::<StoredUser>(self.backend).await?;
        let mut uses = self.uses_with(users, vec![(name, stamp)]).await?;
        let uses = uses.remove(name).unwrap_or_default();
        let mut holders = Vec::new();
        for (kind, names) in [("user", uses.users), ("group", uses.groups), ("role", uses.roles)] {
            holders.extend(names.iter().map(|name| format!("the {kind} {name}")));
        }
        require_unused(Kind::Policy, name, &holders)
    }

    /// Maps every policy to its holders. A reference to an earlier policy of the same name does not count.
    pub async fn policy_uses(&self) -> AdminResult<BTreeMap<String, PolicyUses>> {
        self.uses_of(&self.policies().await?).await
    }

    /// Like [`Self::policy_uses`], but only for these policies, so that a request for one does not read all others.
    pub async fn uses_of(&self, policies: &[(String, StoredPolicy)]) -> AdminResult<BTreeMap<String, PolicyUses>> {
        let stamps = Vec::from_iter(policies.iter().map(|(name, policy)| (name.as_str(), policy.stamp)));
        self.uses_with(self.users().await?, stamps).await
    }

    async fn uses_with(
        &self,
        users: Vec<(String, StoredUser)>,
        stamps: Vec<(&str, u64)>,
    ) -> AdminResult<BTreeMap<String, PolicyUses>> {
        let groups = rows::all::<StoredGroup>(self.backend).await?;
        let roles = roles::list(&self.backend.client, "").await?;
        let mut all = BTreeMap::new();
        for (name, stamp) in stamps {
            all.insert(name.to_owned(), (stamp, PolicyUses::default()));
        }
        let mut count = |holder: &str, held: &BTreeMap<String, u64>, list: fn(&mut PolicyUses) -> &mut Vec<String>| {
            for (name, stamp) in held {
                if let Some((_, uses)) = all.get_mut(name).filter(|entry| entry.0 == *stamp) {
                    list(uses).push(holder.to_owned());
                }
            }
        };
        for (name, user) in &users {
            count(name, &user.grants.policies, |uses| &mut uses.users);
        }
        for (name, group) in &groups {
            count(name, &group.grants.policies, |uses| &mut uses.groups);
        }
        for (name, role) in &roles {
            if let Some(role) = role {
                count(name, &role.policies, |uses| &mut uses.roles);
            }
        }
        Ok(all.into_iter().map(|(name, (_, uses))| (name, uses)).collect())
    }
}

/// Refuses changes of `full-access`, on which tenants without a row rely, and `read-access`, on which AWS tools do.
fn require_changeable(name: &str) -> AdminResult<()> {
    if [FULL_ACCESS, READ_ACCESS].contains(&name) {
        return Err(AdminError::BuiltIn(name.to_owned()));
    }
    Ok(())
}

/// Refuses a new text that cannot be enforced. If the text has changed, the policy gets a greater [`StoredPolicy::version`].
fn admit_text(
    new: &mut StoredPolicy,
    meaning: &Translation,
    old: Option<&StoredPolicy>,
    now_ms: u64,
) -> AdminResult<()> {
    let stored = old
        .filter(|old| old.dialect == new.dialect)
        .map(|old| old.text.as_str());
    (meaning.policy.require_enforceable(&new.text, stored)).map_err(AdminError::malformed)?;
    if old.is_some() && stored != Some(new.text.as_str()) {
        new.date_replacement(now_ms);
    }
    Ok(())
}

fn check_text(text: &str, dialect: Dialect) -> AdminResult<Translation> {
    if text.len() > POLICY_BYTES_MAX {
        let why = format!("a policy may have at most {POLICY_BYTES_MAX} bytes");
        return Err(AdminError::LimitExceeded(why));
    }
    translate(text, dialect).map_err(AdminError::malformed)
}
