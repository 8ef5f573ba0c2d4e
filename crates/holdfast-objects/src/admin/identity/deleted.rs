//! Lists the names of deleted users, groups, policies and keys, so that an import can plan around them.

use std::collections::BTreeSet;

use holdfast_core::types::bucket::KeyState;

use super::error::AdminResult;
use super::{Identities, rows};
use crate::access::identity::{GROUP_PREFIX, POLICY_PREFIX, USER_PREFIX};

/// The names of users, groups and policies, and the ids of keys, that were deleted and have not been used again.
pub struct Tombstones {
    pub users: BTreeSet<String>,
    pub groups: BTreeSet<String>,
    pub policies: BTreeSet<String>,
    pub keys: BTreeSet<String>,
}

impl Identities<'_> {
    pub async fn tombstones(&self) -> AdminResult<Tombstones> {
        let mut keys = self.backend.client.stored_access_keys().await?;
        keys.retain(|key| key.state == KeyState::Deleted);
        Ok(Tombstones {
            keys: keys.into_iter().map(|key| key.id).collect(),
            users: rows::deleted(self.backend, USER_PREFIX).await?,
            groups: rows::deleted(self.backend, GROUP_PREFIX).await?,
            policies: rows::deleted(self.backend, POLICY_PREFIX).await?,
        })
    }
}
