//! Finds the objects whose encryption key is missing from a registry that a salvage has saved (rule U6). No node runs then.
//!
//! **Weak**: a master key from a file or from Vault is not at hand. A key that was replaced by another of the same name or
//! number is then found only by `holdfast repair`.

use holdfast_core::registry::Registry;
use holdfast_node::cluster::{CLUSTER_KEYS, NAMED_KEYS};
use holdfast_s3::model::encryption::{KMS_KEY_DEFAULT, key_name};

use super::keyring::GIVEN_UP;
use super::object_key::{body_key, check_of, named_key};
use super::{MasterKey, SecretKey};
use crate::attributes::{Attributes, KeySource};

pub struct SavedKeys<'a> {
    registry: &'a Registry,
    /// The cluster keys by their numbers. Each is `None` if the master key lies outside the cluster.
    cluster_keys: Vec<Option<SecretKey>>,
}

impl<'a> SavedKeys<'a> {
    #[must_use]
    pub fn of(registry: &'a Registry) -> Self {
        let stored = registry.setting(CLUSTER_KEYS).and_then(|stored| stored.split_once(' '));
        let (master, wrapped) = stored.unwrap_or_default();
        let cluster_keys = match MasterKey::parse(master).and_then(|master| master.open(wrapped)) {
            Some(keys) => keys.into_iter().map(Some).collect(),
            None => vec![None; MasterKey::count_wrapped(wrapped).unwrap_or(0)],
        };
        Self { registry, cluster_keys }
    }

    /// Describes the key that a sibling with these headers needs, if it is certainly not among the saved ones.
    #[must_use]
    pub fn lost_key(&self, headers: &[(String, String)]) -> Option<String> {
        let attributes = Attributes::new(headers);
        let name = match attributes.key_source() {
            KeySource::Customer => return None,
            KeySource::Cluster => None,
            KeySource::Named(id) => Some(key_name(id)),
        };
        let seal = attributes.seal().ok()??;
        let of_cluster = || format!("cluster key {}", seal.recipe.cluster_key);
        let describe = || name.map_or_else(of_cluster, |name| format!("encryption key {name}"));
        let salt = match name {
            None | Some(KMS_KEY_DEFAULT) => name,
            Some(name) => match self.registry.setting(&[NAMED_KEYS, name].concat()) {
                None => return Some(describe()),
                Some(salt) => Some(&**salt),
            },
        };
        let cluster_key = match self.cluster_keys.get(seal.recipe.cluster_key) {
            None | Some(Some(GIVEN_UP)) => return Some(of_cluster()),
            Some(key) => (*key)?,
        };
        let parent = salt.map_or(cluster_key, |salt| named_key(&cluster_key, salt));
        (seal.check != Some(check_of(&body_key(&parent, &seal.recipe)))).then(describe)
    }
}
