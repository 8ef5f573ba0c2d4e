//! Unwraps the master key at the start and when it changes, checks it every minute, and forgets it if Vault keeps
//! refusing.
//!
//! **Weak**: a download that has begun keeps the key of its object, and freed memory is not overwritten.

use std::time::{Duration, Instant};

use holdfast_node::random::random_u64;
use tokio::sync::watch::Receiver;
use tracing::{error, info, warn};

use super::{
    MASTER_KEY_FORGOTTEN, STAGED_KEY, VAULT_REFUSED, VAULT_SEALED, VAULT_UNREACHABLE, VaultError, VaultFault,
    VaultKeys, vault_label,
};
use crate::encryption::keyring::EncryptionKeys;
use crate::server::conditions::MemberConditions;

/// The key is forgotten after Vault has done nothing but refuse for this many intervals between checks.
const FORGET_AFTER_CHECKS: u32 = 10;
/// After a failure, checks are this many times as frequent, so that a server recovers soon after Vault.
const RETRIES_PER_CHECK: u32 = 6;

/// The labels of the master keys that this server must unwrap.
#[derive(PartialEq, Eq)]
struct WantedKeys {
    current: Option<String>,
    staged: Option<String>,
}

impl EncryptionKeys {
    /// Keeps the master key from Vault in memory, until the future is dropped. Returns at once if this server has no
    /// Vault. `changes` are those of a node's registry.
    pub async fn watch_vault(&self, conditions: &MemberConditions, mut changes: Option<Receiver<()>>) {
        let Some(vault) = &self.vault else { return };
        loop {
            let wanted = self.wanted_keys();
            let fault = vault.check(wanted.current.as_deref(), conditions).await;
            if fault.is_none() || wanted.current.is_none() {
                conditions.clear(MASTER_KEY_FORGOTTEN);
            }
            let is_due = vault.state.borrow().forget_at.is_some_and(|at| at <= Instant::now());
            if let Some(label) = wanted.current.as_deref().filter(|_| is_due) {
                self.forget(vault, label, conditions);
            }
            vault.prove_staged(wanted.staged.as_deref()).await;
            let keys_differ = async {
                while self.wanted_keys() == wanted {
                    tokio::select! {
                        () = vault.keys_changed.notified() => {}
                        Some(()) = async { changes.as_mut()?.changed().await.ok() } => {}
                    }
                }
            };
            tokio::select! {
                _ = tokio::time::timeout(vault.pause(fault), keys_differ) => {}
                () = vault.check_wanted.notified() => {}
            }
        }
    }

    /// Waits until Vault was asked once for the current master key, so that a pending call is not taken for a loss.
    pub async fn await_vault(&self) {
        if let Some(vault) = &self.vault {
            vault.await_check(self.stored().as_deref().and_then(vault_label)).await;
        }
    }

    fn wanted_keys(&self) -> WantedKeys {
        WantedKeys {
            current: self.stored().as_deref().and_then(vault_label).map(str::to_owned),
            staged: self.client.registry().setting(STAGED_KEY).map(ToString::to_string),
        }
    }

    fn forget(&self, vault: &VaultKeys, label: &str, conditions: &MemberConditions) {
        if vault.unwrapped(label).is_ok() {
            conditions.raise(MASTER_KEY_FORGOTTEN, 1, "");
            error!(
                advice = vault.report().fault.map(VaultFault::advice),
                "this server has forgotten the master key, because Vault keeps refusing it"
            );
        }
        // The master keys go first, or a request could unwrap the cluster keys again.
        vault.state.send_modify(|state| state.unwrapped.clear());
        self.forget_cluster_keys();
    }
}

impl VaultKeys {
    /// Unwraps the current master key, or wraps a spare one while Vault does not hold the cluster's. Reports the result.
    async fn check(&self, label: Option<&str>, conditions: &MemberConditions) -> Option<VaultFault> {
        self.state.send_modify(|state| state.checks_begun += 1);
        let checked = match label {
            Some(label) => self.settings.unwrap_key(label).await.map(|key| {
                self.keep(label, key);
                None
            }),
            None => self.settings.new_key().await.map(Some),
        };
        let failure = checked.as_ref().err().cloned();
        let fault = failure.as_ref().map(|failure| failure.fault);
        set_conditions(conditions, failure.as_ref());
        if self.state.borrow().failure != failure {
            match &failure {
                Some(why) => {
                    warn!(%why, advice = why.fault.advice(), "the check of the master key in Vault has failed")
                }
                None => info!("Vault unwraps the master key again"),
            }
        }
        self.state.send_modify(|state| {
            (state.spare, state.failure) = (checked.ok().flatten(), failure);
            (state.checks_ended, state.checked_label) = (state.checks_begun, label.map(str::to_owned));
            // An outage restarts the count, because the token may have expired during it and be renewed soon.
            let is_refused = label.is_some() && fault.is_some_and(VaultFault::is_refusal);
            let from_now = Instant::now() + self.settings.check_every * FORGET_AFTER_CHECKS;
            state.forget_at = is_refused.then_some(state.forget_at.unwrap_or(from_now));
        });
        fault
    }

    /// Unwraps the key that a replacement has staged, and puts its fingerprint into this server's report.
    async fn prove_staged(&self, label: Option<&str>) {
        let mut staged = None;
        if let Some(label) = label {
            match self.settings.unwrap_key(label).await {
                Ok(key) => {
                    staged = Some(key.fingerprint());
                    self.keep(label, key);
                }
                Err(why) => warn!(%why, "Vault does not unwrap the new master key for this server"),
            }
        }
        self.state.send_modify(|state| state.staged = staged);
    }

    /// The time until the next check. Up to a tenth is cut at random, so that the disks of a machine drift apart.
    fn pause(&self, fault: Option<VaultFault>) -> Duration {
        let pause = self.settings.check_every / fault.map_or(1, |_| RETRIES_PER_CHECK);
        pause.mul_f64(1.0 - (random_u64() % 100) as f64 / 1000.0)
    }
}

fn set_conditions(conditions: &MemberConditions, failure: Option<&VaultError>) {
    for condition in [VAULT_SEALED, VAULT_UNREACHABLE, VAULT_REFUSED] {
        match failure.filter(|failure| failure.fault.condition() == condition) {
            Some(failure) => conditions.raise(condition, 1, failure.cause.as_str()),
            None => conditions.clear(condition),
        };
    }
}
