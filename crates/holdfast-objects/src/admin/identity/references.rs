//! Lets the deletion of a policy or a group race with a change that attaches it, without a transaction (rule I3).
//!
//! A deletion marks the row with a token, looks for references, and writes the tombstone only if the token is still
//! there. A change writes its reference, reads the target from a majority, and clears any mark. So either the deletion
//! finds the reference, or it has lost its token, or the change finds the tombstone and takes its reference back.
//!
//! **Weak**: a crash before the reference is taken back leaves it dangling. That refuses its holder's requests until an
//! operator detaches the name.

use std::collections::BTreeMap;

use holdfast_node::random::random_u64;
use holdfast_s3::policy::built_in::built_in;

use super::Changed;
use super::edits::{IdentityChange, Targets};
use super::error::{AdminError, AdminResult, Kind, unfinished};
use super::rows::{self, Stored};
use crate::access::identity::{Row, StoredGroup, StoredPolicy};
use crate::backend::Backend;

/// Most holders of a policy, or members of a group, that an `InUse` error lists by name.
const NAMED_HOLDERS_MAX: usize = 5;

/// The row of a policy or a group, which users, groups or roles refer to.
pub(super) trait Target: Stored {
    fn stamp(&self) -> u64;
    fn mark(&mut self) -> &mut Option<u64>;
}

impl Target for StoredPolicy {
    fn stamp(&self) -> u64 {
        self.stamp
    }

    fn mark(&mut self) -> &mut Option<u64> {
        &mut self.deletion
    }
}

impl Target for StoredGroup {
    fn stamp(&self) -> u64 {
        self.stamp
    }

    fn mark(&mut self) -> &mut Option<u64> {
        &mut self.deletion
    }
}

/// Checks a change, and looks up the policies and groups that it attaches.
pub(super) async fn targets_of(backend: &Backend, change: &IdentityChange) -> AdminResult<Targets> {
    change.check()?;
    let mut targets = Targets::default();
    for name in change.policies.wanted() {
        let stamp = match built_in(name) {
            Some(_) => 0,
            None => rows::live(rows::leased::<StoredPolicy>(backend, name).await?, name)?.stamp,
        };
        targets.policies.insert(name.to_owned(), stamp);
    }
    for name in change.groups.wanted() {
        let group = rows::live(rows::leased::<StoredGroup>(backend, name).await?, name)?;
        targets.groups.insert(name.to_owned(), group.stamp);
    }
    Ok(targets)
}

/// Cancels a concurrent deletion of a policy after a reference to it was written. On `NoSuch`, undo the reference.
pub async fn confirm_policy(backend: &Backend, name: &str, stamp: u64) -> AdminResult<()> {
    if built_in(name).is_some() {
        return Ok(());
    }
    confirm::<StoredPolicy>(backend, name, stamp).await
}

async fn confirm<T: Target>(backend: &Backend, name: &str, stamp: u64) -> AdminResult<()> {
    let same_life = |row: Row<T>| {
        let target = row.live().filter(|target| target.stamp() == stamp);
        target.ok_or_else(|| rows::missing::<T>(name))
    };
    if same_life(rows::confirmed(backend, name).await?)?.mark().is_none() {
        return Ok(());
    }
    let clear = |row: Row<T>| -> AdminResult<Row<T>> {
        let mut target = same_life(row)?;
        *target.mark() = None;
        Ok(Row::Live(target))
    };
    rows::change::<T>(backend, name, &clear).await.map(drop)
}

/// The policies and groups that were deleted while a change was attaching them.
async fn lost_targets(backend: &Backend, targets: &Targets) -> AdminResult<Targets> {
    let is_lost = |confirmed: AdminResult<()>| match confirmed {
        Ok(()) => Ok(false),
        Err(AdminError::NoSuch(..)) => Ok(true),
        Err(error) => Err(unfinished(error)),
    };
    let mut lost = Targets::default();
    for (name, &stamp) in &targets.policies {
        if is_lost(confirm_policy(backend, name, stamp).await)? {
            lost.policies.insert(name.clone(), stamp);
        }
    }
    for (name, &stamp) in &targets.groups {
        if is_lost(confirm::<StoredGroup>(backend, name, stamp).await)? {
            lost.groups.insert(name.clone(), stamp);
        }
    }
    Ok(lost)
}

/// Completes a change that has attached policies or groups. If one was deleted, the whole change is undone: the rest
/// could allow what the lost policy was to deny. If the row has changed since, `detach` removes only the lost ones.
pub(super) async fn confirm_or_undo<T: Stored>(
    backend: &Backend,
    name: &str,
    changed: &Changed<Option<T>>,
    targets: &Targets,
    detach: fn(&mut T, &Targets),
) -> AdminResult<()> {
    let lost = lost_targets(backend, targets).await?;
    let refusal = match (lost.policies.keys().next(), lost.groups.keys().next()) {
        (Some(policy), _) => AdminError::NoSuch(Kind::Policy, policy.clone()),
        (_, Some(group)) => AdminError::NoSuch(Kind::Group, group.clone()),
        (None, None) => return Ok(()),
    };
    let undo = |row: Row<T>| -> AdminResult<Row<T>> {
        Ok(match row {
            Row::Live(now) if Some(&now) == changed.after.as_ref() => {
                changed.before.clone().map_or(Row::Deleted, Row::Live)
            }
            Row::Live(mut now) => {
                detach(&mut now, &lost);
                Row::Live(now)
            }
            gone => gone,
        })
    };
    rows::change::<T>(backend, name, &undo).await.map_err(unfinished)?;
    Err(refusal)
}

pub(super) fn remove_references(references: &mut BTreeMap<String, u64>, lost: &BTreeMap<String, u64>) {
    references.retain(|name, stamp| lost.get(name) != Some(&*stamp));
}

/// Marks a policy or group as being deleted, and returns the mark's random token. A concurrent or crashed deletion's
/// token is kept: attachments confirmed before it are stored by now, and later ones clear it.
pub(super) async fn mark<T: Target>(backend: &Backend, name: &str, stamp: u64) -> AdminResult<u64> {
    let token = random_u64();
    let mark = |row: Row<T>| -> AdminResult<Row<T>> {
        let target = row.live().filter(|target| target.stamp() == stamp);
        let mut target = target.ok_or_else(|| rows::missing::<T>(name))?;
        target.mark().get_or_insert(token);
        Ok(Row::Live(target))
    };
    let mut marked = rows::live(rows::change::<T>(backend, name, &mark).await?.after, name)?;
    Ok(marked.mark().unwrap_or(token))
}

/// Writes the tombstone of a marked policy or group, unless a new reference has cleared the mark's `token`.
pub(super) async fn delete_marked<T: Target>(backend: &Backend, name: &str, token: u64) -> AdminResult<()> {
    let delete = |row: Row<T>| -> AdminResult<Row<T>> {
        if row.live().is_some_and(|mut target| *target.mark() != Some(token)) {
            require_unused(T::KIND, name, &["a change that is in progress".to_owned()])?;
        }
        Ok(Row::Deleted)
    };
    rows::change::<T>(backend, name, &delete).await.map(drop)
}

/// Refuses to delete a user, group or policy unless `holders` is empty. Each holder reads like `the user ada`.
pub(super) fn require_unused(kind: Kind, name: &str, holders: &[String]) -> AdminResult<()> {
    let (named, others) = holders.split_at(holders.len().min(NAMED_HOLDERS_MAX));
    let by = match (named.len(), others.len()) {
        (0, _) => return Ok(()),
        (_, 0) => named.join(", "),
        (_, more) => format!("{} and {more} more", named.join(", ")),
    };
    let name = name.to_owned();
    Err(AdminError::InUse { kind, name, by })
}
