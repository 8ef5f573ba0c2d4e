//! What a start writes into the identity directory: that the node has a store, and the second copies of its files.

use super::members::{address_book, list};
use super::{RuntimeConfig, StartError};
use crate::identity::{StoreHistory, keyring, mend_founding_files, record_store_history};

/// Records that the node has a store, and mends the identity files and their copies. Call this once the store is open
/// and before peers connect, because nothing else may write these files meanwhile.
pub(super) fn record_start(config: &RuntimeConfig) -> Result<(), StartError> {
    record_store_history(&config.data, StoreHistory::Present).map_err(StartError::Identity)?;
    mend_founding_files(&config.data);
    keyring::mend_file(&config.data, config.identity.cluster);
    list::mend_file(&config.data);
    address_book::mend_file(&config.data);
    Ok(())
}
