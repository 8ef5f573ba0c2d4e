//! Reports users with their rights, their limits and what they store.
//!
//! **Invariant**: the report of all users reads each kind of row once. It reads more only for users that have warnings.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use futures_util::{FutureExt, StreamExt, stream};
use holdfast_core::types::bucket::Bucket;
use holdfast_s3::model::names::check_user_name;
use holdfast_s3::policy::IdentityAction;

use super::identity::{AdminError, AdminResult, Identities};
use crate::access::Caller;
use crate::access::identity::{Grants, StoredUser, UserKind, user_row};
use crate::access::policy_review::flaws_of_user;
use crate::backend::Backend;
use crate::features::quotas::usage::usage_of;
use crate::features::quotas::users::{SETTING_PREFIX, UserQuota, UserUsage, by_user, user_quota};
use crate::server::Operator;

/// Limits how many users are measured concurrently. For each, several buckets are measured concurrently.
const USERS_AT_ONCE: usize = 4;

pub struct UserReport {
    pub user: StoredUser,
    pub usage: UserUsage,
    pub warnings: Vec<String>,
}

/// The incarnations of all policies, and of the groups that are enabled and have policies, none of them missing.
struct SoundRows {
    policies: HashMap<String, u64>,
    groups: HashMap<String, u64>,
}

impl SoundRows {
    async fn read(identities: Identities<'_>) -> AdminResult<Self> {
        let (mut policies, mut groups) = (HashMap::new(), HashMap::new());
        for (name, policy) in identities.policies().await? {
            policies.insert(name, policy.stamp);
        }
        for (name, group) in identities.groups().await? {
            if group.is_enabled && group.grants != Grants::default() && has_all(&policies, &group.grants.policies) {
                groups.insert(name, group.stamp);
            }
        }
        Ok(Self { policies, groups })
    }

    /// Whether the user's policies and groups are all sound, so that its warnings need not be computed.
    fn suffice_for(&self, user: &StoredUser) -> bool {
        (user.grants != Grants::default() || !user.groups.is_empty())
            && has_all(&self.policies, &user.grants.policies)
            && has_all(&self.groups, &user.groups)
    }
}

fn has_all(stamps: &HashMap<String, u64>, references: &BTreeMap<String, u64>) -> bool {
    references.iter().all(|(name, stamp)| stamps.get(name) == Some(stamp))
}

/// All users, sorted by name.
pub async fn report_all(backend: &Backend, operator: Operator) -> AdminResult<Vec<UserReport>> {
    let identities = Identities::of(backend, operator);
    let (users, sound) = (identities.users().await?, SoundRows::read(identities).await?);
    let mut buckets = by_user(backend.client.buckets().await?);
    let mut quotas = HashMap::new();
    for (setting, text) in backend.client.leased_settings(SETTING_PREFIX).await? {
        let quota = UserQuota::parse(Some(&text))?;
        quotas.insert(setting[SETTING_PREFIX.len()..].to_owned(), quota);
    }
    let mut reports = Vec::with_capacity(users.len());
    for (name, user) in users {
        let owned = buckets.remove(name.as_str()).unwrap_or_default();
        let quota = quotas.remove(&name).unwrap_or_default();
        let warnings = if sound.suffice_for(&user) {
            Vec::new()
        } else {
            identities.warnings(&user).await?
        };
        reports.push(report(backend, name.into(), user, quota, owned, warnings).boxed());
    }
    Ok(stream::iter(reports).buffered(USERS_AT_ONCE).boxed().collect().await)
}

/// Reports one user, to an operator or to a key of this user that has no policy of its own.
pub async fn report_by_name(backend: &Backend, caller: &Caller, name: &str) -> AdminResult<UserReport> {
    if !caller.manages_keys() && caller.user() == Some(name) && (caller.manages_own_keys() || !caller.has_policy()) {
        caller.require_undenied(backend, IdentityAction::GetOwnUser, name)?;
        let row = user_row(&backend.client, name).await?;
        let mut user = row.live().unwrap_or_else(StoredUser::implied_tenant);
        // Hide the boundary from the user, because that of an imported user names the buckets of others.
        user.boundary = None;
        let mut report = report_with(backend, name, user, Vec::new()).await?;
        // Hide the usage from a restricted user: it covers all the user's buckets, which its policies may hide.
        report.usage.used = report.usage.used.filter(|_| !caller.has_policy());
        return Ok(report);
    }
    let operator = caller.require_operator()?;
    check_user_name(name).map_err(|error| AdminError::Invalid(error.message))?;
    let user = Identities::of(backend, operator).user(name).await?;
    report_one(backend, operator, name, user).await
}

/// Builds the report of a user whose row the caller has just read or written.
pub async fn report_one(
    backend: &Backend,
    operator: Operator,
    name: &str,
    user: StoredUser,
) -> AdminResult<UserReport> {
    let mut warnings = Identities::of(backend, operator).warnings(&user).await?;
    warnings.extend(flaws_of_user(backend, name).await);
    report_with(backend, name, user, warnings).await
}

async fn report_with(
    backend: &Backend,
    name: &str,
    user: StoredUser,
    warnings: Vec<String>,
) -> AdminResult<UserReport> {
    let owned = match user.kind {
        UserKind::Tenant => by_user(backend.client.buckets().await?).remove(name),
        UserKind::Shared => None,
    };
    let quota = user_quota(backend, name).await?;
    Ok(report(backend, name.into(), user, quota, owned.unwrap_or_default(), warnings).await)
}

async fn report(
    backend: &Backend,
    name: Arc<str>,
    user: StoredUser,
    quota: UserQuota,
    buckets: Vec<Arc<Bucket>>,
    warnings: Vec<String>,
) -> UserReport {
    let usage = UserUsage {
        name,
        quota,
        buckets: buckets.len(),
        used: usage_of(backend, &buckets).await,
    };
    UserReport { user, usage, warnings }
}
