//! Sets roles, which refer to named policies, users and keys, and reviews these references for operators.
//!
//! **Invariant**: a role loses its named policies only by a request that names its policies. A client of an earlier
//! release does not see them, and would drop their `Deny` statements unawares.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_s3::limits::ATTACHED_POLICIES_MAX;
use holdfast_s3::model::names::{check_policy_name, check_user_name};

use super::identity::{AdminError, AdminResult, Identities, confirm_policy};
use crate::access::identity::{Row, named_policy, user_row};
use crate::access::policy_review::{require_enforceable, role_warnings};
use crate::access::sts::roles::{self, StoredRole};
use crate::backend::Backend;
use crate::backend::oidc::parse_setting;
use crate::error::{RequestError, RequestResult};
use crate::server::Operator;

/// Creates or replaces a role, and returns it with its references. `policies` is `None` if the request has no such field.
pub async fn set_role(
    backend: &Backend,
    operator: Operator,
    name: &str,
    mut role: StoredRole,
    policies: Option<Vec<String>>,
) -> AdminResult<StoredRole> {
    let setting = [roles::PREFIX, name].concat();
    let before = backend.client.confirmed_setting(&setting).await?;
    if policies.is_none() && !policies_in(before.as_ref()).is_empty() {
        return Err(RequestError::conflict(
            "role_has_policies",
            format!("the role {name} has named policies, and the request does not say what becomes of them"),
            "send `policies` with those that it shall have, or use a client of this release",
        )
        .into());
    }
    let stored = before.as_ref().and_then(|text| parse_setting::<StoredRole>(text).ok());
    let stored_policy = stored.as_ref().map(|stored| stored.policy.as_str());
    require_enforceable(Some(&role.policy), stored_policy)
        .map_err(|error| AdminError::MalformedPolicy(error.message))?;
    role.policies = references_to(backend, operator, policies.unwrap_or_default()).await?;
    role.trusted_lives = trusted_lives(backend, &role).await?;
    roles::set(backend, operator, name, role.clone()).await?;
    for (policy, stamp) in &role.policies {
        let confirmed = confirm_policy(backend, policy, *stamp).await;
        if matches!(confirmed, Err(AdminError::NoSuch(..))) {
            // Undo the whole change, because the role without the deleted policy might allow more than was meant.
            let undo = |stored: Option<&Arc<str>>| {
                let is_ours = policies_in(stored) == role.policies;
                if is_ours { before.clone() } else { stored.cloned() }
            };
            backend.client.change_setting(&setting, undo).await?;
        }
        confirmed?;
    }
    Ok(role)
}

fn policies_in(stored: Option<&Arc<str>>) -> BTreeMap<String, u64> {
    let role = stored.and_then(|text| parse_setting::<StoredRole>(text).ok());
    role.map(|role| role.policies).unwrap_or_default()
}

async fn references_to(
    backend: &Backend,
    operator: Operator,
    names: Vec<String>,
) -> AdminResult<BTreeMap<String, u64>> {
    if names.len() > ATTACHED_POLICIES_MAX {
        return Err(AdminError::LimitExceeded(format!(
            "a role may have at most {ATTACHED_POLICIES_MAX} policies"
        )));
    }
    let mut references = BTreeMap::new();
    for name in names {
        check_policy_name(&name).map_err(|error| AdminError::Invalid(error.message))?;
        let stamp = Identities::of(backend, operator).policy(&name).await?.stamp;
        references.insert(name, stamp);
    }
    Ok(references)
}

/// The current incarnations of the users and keys that the role shall trust, except first incarnations (0).
async fn trusted_lives(backend: &Backend, role: &StoredRole) -> RequestResult<BTreeMap<String, u64>> {
    let mut lives = BTreeMap::new();
    for who in role.trusted.keys() {
        match life_of(backend, who).await? {
            Some(0) => {}
            Some(stamp) => {
                lives.insert(who.clone(), stamp);
            }
            None => {
                return Err(RequestError::bad_request(
                    format!("a role cannot trust `{who}`, because that user was deleted"),
                    "leave it out, or create the user first",
                ));
            }
        }
    }
    Ok(lives)
}

/// The incarnation of the user or key `who` that a role trusts: 0 for an unused name, `None` for a deleted user.
async fn life_of(backend: &Backend, who: &str) -> RequestResult<Option<u64>> {
    Ok(match who.split_once(':') {
        Some(("user", name)) if check_user_name(name).is_ok() => match user_row(&backend.client, name).await? {
            Row::Unwritten => Some(0),
            Row::Deleted => None,
            Row::Live(user) => Some(user.stamp),
        },
        Some(("key", id)) => {
            let key = backend.client.access_key(id).await?;
            Some(key.map_or(0, |key| key.stamp()))
        }
        _ => Some(0),
    })
}

/// Returns the warnings about a role, and drops deleted users and keys from those that may assume it. Otherwise a
/// client that stores the role again would make it trust the next holder of that name.
pub async fn review_role(backend: &Backend, _: Operator, role: &mut StoredRole) -> RequestResult<Vec<String>> {
    let mut warnings = role_warnings(&role.policy);
    for (name, stamp) in &role.policies {
        if named_policy(backend, name, Some(*stamp)).await?.is_none() {
            warnings.push(format!(
                "its policy {name} was deleted, so its keys are refused until you set the role again"
            ));
        }
    }
    for who in Vec::from_iter(role.trusted.keys().cloned()) {
        let life = life_of(backend, &who).await?;
        if life.is_none_or(|life| role.trust_in(&who, life).is_none()) {
            role.trusted.remove(&who);
            warnings.push(format!("its trust in {who} ended when that was deleted"));
        }
    }
    Ok(warnings)
}
