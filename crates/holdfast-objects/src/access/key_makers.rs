//! Records which keys created a user's access key (its *makers*), so that their policies bind it, too.
//!
//! Each such key has a setting with all its makers, nearest first. So one lookup finds them, also the deleted ones.
//!
//! Inspecting policies only when a key is made would miss those that are written later. A maker's own later policy or
//! revocation does not pass on, or replacing a key would break its successor.
//!
//! **Invariant**: the setting is written before its key, and never changes.
//!
//! **Weak**: release 0.3.0 neither writes nor reads the setting, so the keys that it made count as an operator's.
//! A node that has the key but has missed the setting, and reaches no majority, judges the key by its own id.

use std::sync::Arc;

use holdfast_core::types::bucket::{AccessKey, is_key_id, is_valid_key_id};
use holdfast_core::wire::request::{ReadFault, WriteError};
use holdfast_node::cluster::ClusterClient;

pub(crate) const SETTING_PREFIX: &str = "key-makers/";
/// Limits the list of a key's creators. It fits into a setting, and holds a chain of a user's default 1,020 keys.
const MAKERS_BYTES_MAX: usize = 24 << 10;

/// The ids of the keys that created `key`, separated by spaces. Only a user's key has any, and only if its id is random
/// or its user has a row. A key named like its user, or with a reused id, is always an operator's work.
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

/// The ids of the existing keys that the key `id` has created, directly or through other keys.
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
