//! Where the master key is kept. A node needs to know that only to judge the cluster's first key.
//!
//! **Weak**: a node that is starting accepts any first key until its front ends run, and members that are down have
//! no say.

use std::pin::Pin;

use crate::cluster::ClusterClient;

/// Stored in the setting of the cluster keys instead of the master key, if that comes from a file.
pub const FROM_FILE: &str = "file";
/// Precedes Vault's ciphertext of the master key in that setting.
pub const IN_VAULT: &str = "transit:";

/// Where a master key is kept, from the least to the best protected place.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MasterKeyPlace {
    /// The cluster stores the key itself, beside the objects.
    Disks,
    File,
    Vault,
}

impl MasterKeyPlace {
    /// The place that the stored setting of the cluster keys names.
    #[must_use]
    pub fn of_setting(stored: &str) -> Self {
        if stored.starts_with(IN_VAULT) {
            Self::Vault
        } else if stored.starts_with(FROM_FILE) {
            Self::File
        } else {
            Self::Disks
        }
    }
}

/// Asks the members that are up for the best protected place that their settings give a new master key.
pub type BestMasterKeyPlace = Box<dyn Fn() -> Pin<Box<dyn Future<Output = MasterKeyPlace> + Send>> + Send + Sync>;

impl ClusterClient {
    /// Makes this node judge the cluster's first master key, its own or a gateway's.
    pub fn judge_first_master_key_by(&self, best_place: BestMasterKeyPlace) {
        let _ = self.inner.best_master_key_place.set(best_place);
    }

    /// Whether no member would protect the first master key better. One server with incomplete settings must not decide
    /// where the cluster keeps it (rule U7). Always true on a gateway, whose write a node judges.
    pub async fn accepts_first_master_key(&self, place: MasterKeyPlace) -> bool {
        match self.inner.best_master_key_place.get() {
            Some(best_place) if place != MasterKeyPlace::Vault => place >= best_place().await,
            _ => true,
        }
    }
}
