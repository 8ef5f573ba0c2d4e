//! The changes of the registry by which a gateway could undo an object lock, and which nodes refuse (rules V8, V12, E1).
//!
//! A gateway checks these changes itself, but it may run on a machine that is trusted less than the nodes.

use holdfast_core::registry::RegistryEntry;
use holdfast_core::types::bucket::{Bucket, BucketState, Versioning};
use holdfast_core::types::condition::Unmet;
use holdfast_core::wire::format::rows::EntryRow;
use holdfast_core::wire::request::{ReadFault, WriteFault};
use holdfast_s3::limits::LOCKED_COPIES_MIN;

use crate::cluster::{CLUSTER_KEYS, MasterKeyPlace, NAMED_KEYS};
use crate::runtime::RunningNode;

/// The fault for a gateway's forbidden change. A gateway that only lost a race then rereads the row, and decides anew.
const OUTDATED: WriteFault = WriteFault::Unmet(Unmet::OtherObject);

impl RunningNode {
    pub(super) async fn check_locks(&self, row: &EntryRow) -> Result<(), WriteFault> {
        let is_allowed = match &row.entry {
            RegistryEntry::Bucket(new) => self.keeps_lock(new).await,
            RegistryEntry::Setting(new) if new.name.starts_with(NAMED_KEYS) => self.client.keeps_pins(row).await,
            // A gateway may create the cluster's encryption keys, but only nodes may change them.
            RegistryEntry::Setting(new) if new.name == CLUSTER_KEYS => {
                let stored = self.client.confirmed_setting(CLUSTER_KEYS).await;
                if let (Ok(None), Some(first)) = (&stored, &new.value) {
                    self.check_first_master_key(first).await?;
                }
                stored.map(|stored| stored.is_none() || stored == new.value)
            }
            _ => Ok(true),
        };
        match is_allowed {
            Ok(true) => Ok(()),
            Ok(false) => Err(OUTDATED),
            Err(_) => Err(WriteFault::Overloaded),
        }
    }

    /// Refuses the first master key of a gateway that lacks the nodes' key file or Vault (rule U7). The fault is one
    /// that gateways of earlier releases decode, and do not retry.
    async fn check_first_master_key(&self, first: &str) -> Result<(), WriteFault> {
        if self
            .client
            .accepts_first_master_key(MasterKeyPlace::of_setting(first))
            .await
        {
            return Ok(());
        }
        if let Some(left_out) = self.inner.log_limiter.allow("first master key") {
            tracing::warn!(
                left_out,
                "refused a gateway's first master key, because the gateway lacks the nodes' --master-key-vault or \
                 --master-key-file"
            );
        }
        Err(WriteFault::NeedsUpgrade)
    }

    /// Whether a changed bucket's W and object lock fit its erasure code. A gateway has no layout to check (rule E1).
    fn suits_code(&self, stored: Option<&Bucket>, new: &Bucket) -> bool {
        let layout = self.layout();
        let fits = |bucket: &Bucket| bucket.state != BucketState::Live || layout.check_bucket(&bucket.settings).is_ok();
        let suits = fits(new) || stored.is_some_and(|stored| !fits(stored));
        if !suits && let Some(left_out) = self.inner.log_limiter.allow("code") {
            tracing::warn!(
                bucket = new.name,
                left_out,
                "refused a gateway's change of a bucket, because its W or its object lock needs an erasure code with \
                 more parity; see `holdfast cluster erasure`"
            );
        }
        suits
    }

    async fn keeps_lock(&self, new: &Bucket) -> Result<bool, ReadFault> {
        let is_locked = |bucket: &Bucket| bucket.settings.versioning == Versioning::Locked;
        let stored = self.client.bucket(&new.name).await?;
        if !self.suits_code(stored.as_deref(), new) {
            return Ok(false);
        }
        if let Some(old) = stored.filter(|old| is_locked(old)) {
            let placement = |bucket: &Bucket| (bucket.settings.id, bucket.settings.shards, bucket.settings.n);
            return Ok(is_locked(new) && placement(new) == placement(&old));
        }
        let copies = self.layout().n_of(new.settings.copies());
        Ok(!is_locked(new) || new.state != BucketState::Live || copies.iter().all(|n| *n >= LOCKED_COPIES_MIN))
    }
}
