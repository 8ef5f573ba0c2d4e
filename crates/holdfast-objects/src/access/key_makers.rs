//! Remembers which keys have made a user's key, so that policies about them bind it, too (decision 63).
//!
//! Each such key has a setting with all its makers, nearest first. So one lookup finds them, also the deleted ones.
//!
//! **Invariant**: the setting is written before its key, and never changes.
//!
//! **Weak**: release 0.3.0 neither writes nor reads it, so the keys that it made count as an operator's.

use std::sync::Arc;

use holdfast_core::types::bucket::{AccessKey, is_key_id, is_valid_key_id};
use holdfast_core::wire::request::{ReadFault, WriteError};
use holdfast_node::cluster::ClusterClient;

pub(crate) const SETTING_PREFIX: &str = "key-makers/";
/// Holds the 1,020 keys that a user may use up by default, even if each has made the next, and fits into a setting.
const MAKERS_BYTES_MAX: usize = 24 << 10;

/// The makers of a key, separated by spaces. Only a key of a user can have any, and only with a random id unless the
/// user has a row. Operators make the keys that have their user's name, and those whose id is used again.
pub(crate) async fn makers_of(client: &ClusterClient, key: &AccessKey) -> Result<Option<Arc<str>>, ReadFault> {
    let could_be_own =
        |user: &str| key.stamp() == 0 && (is_key_id(&key.id) || (key.identity.is_some() && user != key.id));
    if !key.user.as_deref().is_some_and(could_be_own) {
        return Ok(None);
    }
    // The box keeps this lookup from enlarging the future of every request.
    Box::pin(client.setting(&[SETTING_PREFIX, &key.id].concat())).await
}

pub(crate) fn can_store(makers: &str) -> bool {
    makers.len() <= MAKERS_BYTES_MAX && makers.split(' ').all(is_valid_key_id)
}

pub(crate) async fn store(client: &ClusterClient, id: &str, makers: &str) -> Result<(), WriteError> {
    client
        .create_setting_once([SETTING_PREFIX, id].concat(), makers.into())
        .await
}

/// The ids of the existing keys that this one has made, directly or through others.
pub(super) async fn made_by(client: &ClusterClient, id: &str) -> Result<Vec<String>, ReadFault> {
    let mut made = client.settings(SETTING_PREFIX).await?;
    made.retain(|(_, makers)| makers.split(' ').any(|maker| maker == id));
    if made.is_empty() {
        return Ok(Vec::new());
    }
    let is_made = |id: &String| made.iter().any(|(name, _)| name[SETTING_PREFIX.len()..] == *id);
    Ok(client
        .access_keys()
        .await?
        .into_iter()
        .map(|key| key.id)
        .filter(is_made)
        .collect())
}
