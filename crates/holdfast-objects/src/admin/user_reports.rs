//! Reports users with their rights, their limits and what they store.
//!
//! **Invariant**: the report of all users reads each kind of row once, and that of one user reads no other user's row.

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use holdfast_core::types::bucket::Bucket;
use holdfast_s3::model::names::check_user_name;

use super::identity::{Identities, IdentityError, IdentityResult};
use crate::access::Caller;
use crate::access::identity::{StoredUser, UserKind};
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

/// All users, sorted by name.
pub async fn report_all(backend: &Backend, operator: Operator) -> IdentityResult<Vec<UserReport>> {
    let users = Identities::of(backend, operator).users().await?;
    let mut buckets = by_user(backend.client.buckets().await?);
    let mut quotas = HashMap::new();
    for (setting, text) in backend.client.settings(SETTING_PREFIX).await? {
        quotas.insert(
            setting[SETTING_PREFIX.len()..].to_owned(),
            UserQuota::parse(Some(&text))?,
        );
    }
    let mut reports = Vec::with_capacity(users.len());
    for (name, user) in users {
        let owned = buckets.remove(name.as_str()).unwrap_or_default();
        let quota = quotas.remove(&name).unwrap_or_default();
        reports.push(report(backend, name.into(), user, quota, owned).boxed());
    }
    stream::iter(reports)
        .buffered(USERS_AT_ONCE)
        .boxed()
        .try_collect()
        .await
}

/// For an operator, and for a key of this user that has no policy: the figures cover all the user's buckets, which a
/// policy may hide from the key.
pub async fn report_by_name(backend: &Backend, caller: &Caller, name: &str) -> IdentityResult<UserReport> {
    if caller.has_policy() || caller.user() != Some(name) {
        caller.require_operator()?;
    }
    check_user_name(name).map_err(|error| IdentityError::Invalid(error.message))?;
    let user = Identities::of(backend, Operator::CHECKED).user(name).await?;
    report_one(backend, Operator::CHECKED, name, user).await
}

/// For a user whose row was just read or written.
pub async fn report_one(backend: &Backend, _: Operator, name: &str, user: StoredUser) -> IdentityResult<UserReport> {
    let owned = match user.kind {
        UserKind::Tenant => by_user(backend.client.buckets().await?).remove(name),
        UserKind::Shared => None,
    };
    let quota = user_quota(backend, name).await?;
    report(backend, name.into(), user, quota, owned.unwrap_or_default()).await
}

async fn report(
    backend: &Backend,
    name: Arc<str>,
    user: StoredUser,
    quota: UserQuota,
    buckets: Vec<Arc<Bucket>>,
) -> IdentityResult<UserReport> {
    let usage = UserUsage {
        name,
        quota,
        buckets: buckets.len(),
        used: usage_of(backend, &buckets).await,
    };
    let warnings = Identities::of(backend, Operator::CHECKED).warnings(&user).await?;
    Ok(UserReport { user, usage, warnings })
}
