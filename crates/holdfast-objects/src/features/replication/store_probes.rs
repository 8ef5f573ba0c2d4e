//! Remembers whether a target keeps unusual keys apart, and whether it encrypts (rule M13). The first object that depends
//! on an ability is preceded by a probe of `holdfast-remote`.

use std::collections::HashMap;

use holdfast_node::random::unique_id;
use holdfast_remote::{KeyOddities, probe_name};
use parking_lot::Mutex;

use super::target::{ReplicationTarget, SendResult};

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum StoreAbility {
    Encryption,
    ExactKeys(KeyOddities),
}

pub(super) fn may_be_folded(key: &str) -> bool {
    KeyOddities::of(key).is_some()
}

/// What probes have found out about the abilities of one replication target.
#[derive(Default)]
pub(super) struct StoreProbes {
    found: Mutex<HashMap<StoreAbility, bool>>,
    /// Held during a probe, so that concurrent keys wait for its result.
    probing: tokio::sync::Mutex<()>,
}

impl StoreProbes {
    /// Forgets the results of the probes, because the target may have been replaced or reconfigured.
    pub(super) fn forget(&self) {
        self.found.lock().clear();
    }

    pub(super) async fn keeps_apart(&self, target: &ReplicationTarget, key: &str) -> SendResult<bool> {
        match KeyOddities::of(key) {
            Some(oddities) => self.has(StoreAbility::ExactKeys(oddities), target, key).await,
            None => Ok(true),
        }
    }

    pub(super) async fn encrypts(&self, target: &ReplicationTarget, key: &str) -> SendResult<bool> {
        self.has(StoreAbility::Encryption, target, key).await
    }

    async fn has(&self, ability: StoreAbility, target: &ReplicationTarget, key: &str) -> SendResult<bool> {
        let _probing = self.probing.lock().await;
        if let Some(has) = self.found.lock().get(&ability) {
            return Ok(*has);
        }
        let (bucket, name) = (&target.rules.target_bucket, probe_name(key, unique_id()));
        let client = target.client().await?.without_retries();
        let has = match ability {
            StoreAbility::Encryption => client.encrypts(bucket, &name).await?,
            StoreAbility::ExactKeys(_) => client.keeps_apart(bucket, &name).await?,
        };
        self.found.lock().insert(ability, has);
        Ok(has)
    }
}
