//! Re-exports the types of users, groups and named policies for administration and front ends (rules I1 to I7).
//!
//! They are defined in `backend/identity`, because the `Backend` holds their cache.

use std::sync::Arc;

use holdfast_core::wire::request::ReadFault;

use crate::backend::Backend;

pub(crate) use crate::backend::identity::resolution::NamedPolicy;
pub(crate) use crate::backend::identity::rows::{
    GROUP_PREFIX, POLICY_PREFIX, USER_PREFIX, group_row, policy_row, user_row,
};
pub use crate::backend::identity::rows::{
    Grants, KeyDetails, Labels, Row, StoredGroup, StoredPolicy, StoredUser, UserKind,
};

/// Looks up a named policy. `None` if it is missing, or was re-created and so has another incarnation than `stamp`.
pub(crate) async fn named_policy(
    backend: &Backend,
    name: &str,
    stamp: Option<u64>,
) -> Result<Option<Arc<NamedPolicy>>, ReadFault> {
    let policy = backend.identities.policy(&backend.client, name).await?;
    Ok(policy.filter(|policy| stamp.is_none_or(|stamp| stamp == policy.stamp)))
}
