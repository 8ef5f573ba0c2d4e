//! Lists the buckets and access keys in which the old disks differ from the cluster. Rows of the registry never return
//! (rule R6), so an operator must repeat what another history has changed in them (rule U5).

use std::collections::BTreeSet;

use holdfast_core::types::bucket::KeyState;
use holdfast_terminal::wording::some_of;
use serde_json::{Value, json};

use super::cluster::TargetCluster;
use super::source::{SourceDisk, SourceStore};

#[derive(Default)]
pub struct RegistryDifferences {
    /// The buckets and the access keys that only the old disks have. They were lost, or deleted since.
    buckets: Vec<String>,
    access_keys: Vec<String>,
    /// The access keys that are valid in the cluster, and deleted or disabled on an old disk.
    revoked_access_keys: Vec<String>,
}

impl RegistryDifferences {
    /// `None` if the cluster cannot list its buckets and keys now.
    pub async fn find(cluster: &TargetCluster, disks: &[SourceDisk]) -> Option<Self> {
        let present_buckets = cluster.rest.buckets().await.ok()?.into_typed().buckets;
        let present_keys = cluster.rest.keys().await.ok()?.into_typed().keys;
        let (mut buckets, mut access_keys, mut revoked) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for source in disks.iter().flat_map(SourceDisk::stores).filter_map(SourceStore::rows) {
            buckets.extend(source.bucket_names().into_values());
            for (id, state) in source.access_keys() {
                let present = present_keys.iter().find(|key| key.access_key_id == id);
                match (present, state == KeyState::Enabled) {
                    (None, true) => _ = access_keys.insert(id),
                    (Some(key), false) if key.state == "enabled" => _ = revoked.insert(id),
                    _ => {}
                }
            }
        }
        for bucket in &present_buckets {
            buckets.remove(&bucket.name);
        }
        Some(Self {
            buckets: Vec::from_iter(buckets),
            access_keys: Vec::from_iter(access_keys),
            revoked_access_keys: Vec::from_iter(revoked),
        })
    }

    pub fn sentences(&self) -> impl Iterator<Item = String> {
        let lists = [
            ("Buckets that only the old disks have", &self.buckets),
            ("Access keys that only the old disks have", &self.access_keys),
            (
                "Access keys that are valid, but revoked on the old disks",
                &self.revoked_access_keys,
            ),
        ];
        let lists = lists.into_iter().filter(|(_, names)| !names.is_empty());
        lists.map(|(title, names)| format!("{title}: {}.", some_of(names)))
    }

    pub fn json(&self) -> Value {
        json!({ "buckets": self.buckets, "access_keys": self.access_keys, "revoked_access_keys": self.revoked_access_keys })
    }
}
