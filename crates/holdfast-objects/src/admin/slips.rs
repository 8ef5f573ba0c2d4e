//! Finds the slips in rights that were just set: buckets and users that do not exist, and odd prefixes.
//!
//! The rights are stored by now, so a failed read only loses a warning. Listings leave these warnings out, because a
//! prefix that is no folder may be meant.

use holdfast_core::types::bucket::AccessKey;
use holdfast_s3::admin::slips::{prefix_warning, unknown_name_warning};
use holdfast_s3::policy::dialect::{Dialect, translate_stored};

use super::identity::{AdminError, Identities};
use crate::access::Caller;
use crate::access::identity::Grants;
use crate::access::past_views::view_of;
use crate::access::policy_review::NAMES_CHECKED_MAX;
use crate::access::sts::roles::StoredRole;
use crate::backend::Backend;
use crate::server::Operator;

pub async fn policy_slips(backend: &Backend, caller: &Caller, text: &str, dialect: Dialect) -> Vec<String> {
    let Ok(translation) = translate_stored(text, dialect) else {
        return Vec::new();
    };
    let (policy, mut missing) = (translation.policy, Vec::new());
    for name in policy.mentioned_buckets().into_iter().take(NAMES_CHECKED_MAX) {
        if matches!(backend.client.bucket(name).await, Ok(None)) {
            missing.push(name);
        }
    }
    // Only an operator gets suggestions, because they would reveal the buckets of other users.
    let buckets = if caller.manages_keys() && !missing.is_empty() {
        backend.client.buckets().await.unwrap_or_default()
    } else {
        Vec::new()
    };
    let warning = |name| unknown_name_warning("bucket", name, buckets.iter().map(|bucket| &*bucket.name));
    (missing.into_iter().map(warning).chain(policy.prefix_warnings())).collect()
}

pub async fn key_slips(backend: &Backend, caller: &Caller, key: &AccessKey) -> Vec<String> {
    let mut slips = Vec::from_iter(view_of(key).and_then(|view| prefix_warning(&view.prefix)));
    for text in [&key.policy, &key.boundary].into_iter().flatten() {
        add_new(&mut slips, policy_slips(backend, caller, text, Dialect::Aws).await);
    }
    slips
}

/// The slips in the policies that a user or group has gained.
pub async fn grant_slips(backend: &Backend, caller: &Caller, before: &Grants, after: &Grants) -> Vec<String> {
    let mut slips = Vec::new();
    for (name, text) in &after.inline {
        if before.inline.get(name) != Some(text) {
            add_new(&mut slips, policy_slips(backend, caller, text, Dialect::Aws).await);
        }
    }
    for name in after.policies.keys() {
        if !before.policies.contains_key(name) {
            add_new(&mut slips, named_policy_slips(backend, caller, name).await);
        }
    }
    slips
}

pub async fn role_slips(backend: &Backend, caller: &Caller, operator: Operator, role: &StoredRole) -> Vec<String> {
    let mut slips = policy_slips(backend, caller, &role.policy, Dialect::Aws).await;
    for name in role.policies.keys() {
        add_new(&mut slips, named_policy_slips(backend, caller, name).await);
    }
    let identities = Identities::of(backend, operator);
    let trusted = Vec::from_iter(role.trusted.keys().filter_map(|who| who.strip_prefix("user:")));
    for name in trusted.into_iter().take(NAMES_CHECKED_MAX) {
        if matches!(identities.user(name).await, Err(AdminError::NoSuch(..))) {
            let users = identities.users().await.unwrap_or_default();
            let known = users.iter().map(|(name, _)| name.as_str());
            slips.push(unknown_name_warning("user", name, known));
        }
    }
    slips
}

async fn named_policy_slips(backend: &Backend, caller: &Caller, name: &str) -> Vec<String> {
    let Ok(operator) = caller.require_operator() else {
        return Vec::new();
    };
    match Identities::of(backend, operator).policy(name).await {
        Ok(stored) => policy_slips(backend, caller, &stored.text, stored.dialect).await,
        Err(_) => Vec::new(),
    }
}

fn add_new(slips: &mut Vec<String>, mut more: Vec<String>) {
    more.retain(|slip| !slips.contains(slip));
    slips.append(&mut more);
}
