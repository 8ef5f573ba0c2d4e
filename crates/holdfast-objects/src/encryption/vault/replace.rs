//! Replaces the master key by one that Vault wraps.
//!
//! **Invariants**
//! - The old wrapping stays until every node that is up has unwrapped the new key with its own settings and token. The
//!   new key is staged in a setting of its own for that proof, so nodes also have it before they need it.
//! - A master key in Vault is given up only after Vault has just rejected it (rule U7).
//!
//! **Weak**: nodes do not know the gateways, which unwrap the new key only once it is in use.

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_node::cluster::CLUSTER_KEYS;
use tracing::warn;

use super::{STAGED_KEY, VaultError, VaultFault, vault_label};
use crate::encryption::key_report::{KeyReplacement, MemberKey, MemberKeys, not_shared};
use crate::encryption::keyring::EncryptionKeys;
use crate::error::{RequestError, RequestResult};

/// How long the members may take to unwrap the staged key. Each first checks the current one, so that is two calls.
const PROOFS_WITHIN: Duration = Duration::from_secs(12);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);
const VAULT_FAILED: &str = "vault_failed";

impl EncryptionKeys {
    /// Rewraps the cluster keys with a new master key from Vault. The caller has checked [`Self::has_vault`].
    pub(crate) async fn replace_in_vault(
        &self,
        replacement: KeyReplacement,
        members: &MemberKeys,
    ) -> RequestResult<()> {
        let vault = self.vault.as_ref().expect("this server has a Vault");
        let failure = vault.check_now().await;
        self.check_members(replacement, members, None).await?;
        require_answer(failure.clone(), replacement)?;
        let new = vault.settings.new_key().await.map_err(vault_failed)?;
        let (label, fingerprint) = (Arc::<str>::from(new.label.as_str()), new.key.fingerprint());
        self.client.change_setting(STAGED_KEY, |_| Some(label.clone())).await?;
        let replacing = async {
            let began = Instant::now();
            while let Err(refusal) = self.check_members(replacement, members, Some(&fingerprint)).await {
                if began.elapsed() >= PROOFS_WITHIN {
                    return Err(refusal);
                }
                tokio::time::sleep(ASK_AGAIN_AFTER).await;
            }
            if replacement.gives_up {
                require_answer(vault.state.borrow().failure.clone(), replacement)?;
            }
            Ok(self.rewrap(&new, replacement.gives_up).await?)
        };
        let replaced = replacing.await;
        if let Some(why) = failure.filter(|_| replacement.gives_up && replaced.is_ok()) {
            warn!(%why, "Vault has rejected the master key that was given up");
        }
        // Remove only our own staged key, not a concurrent replacement's. A leftover one is harmless: it wraps no key.
        let unstage = |staged: Option<&Arc<str>>| staged.filter(|staged| **staged != label).cloned();
        let _ = self.client.change_setting(STAGED_KEY, unstage).await;
        replaced
    }

    /// Refuses to give up a master key in Vault at a node that cannot ask Vault.
    pub(crate) async fn require_key_outside_vault(&self) -> RequestResult<()> {
        let stored = self.client.confirmed_setting(CLUSTER_KEYS).await?;
        if stored.as_deref().and_then(vault_label).is_none() {
            return Ok(());
        }
        Err(RequestError::conflict(
            VAULT_FAILED,
            "the master key is not given up, because Vault wraps it, and this node has no --master-key-vault to ask"
                .to_owned(),
            "give this node the settings for Vault. If Vault is lost, restore it from its backup, or set up a new one",
        ))
    }

    /// The refusal of a move to a file at a node without one. A key file takes a restart, which loses the master key
    /// unless Vault unwraps it again.
    pub(crate) async fn missing_file(&self) -> RequestError {
        let no_file = "this node has no readable --master-key-file";
        let is_in_vault = self.stored().as_deref().and_then(vault_label).is_some();
        if let Some(vault) = self.vault.as_ref().filter(|_| is_in_vault)
            && let Some(failure) = vault.check_now().await
        {
            let message = format!("{no_file}, and the master key cannot leave Vault while that fails. {failure}");
            return RequestError::conflict(VAULT_FAILED, message, failure.fault.advice());
        }
        RequestError::conflict(
            "master_key_not_shared",
            no_file.to_owned(),
            "restart one node or gateway at a time with the same key file, and only while the status has no finding on \
             the master key; keep their settings for Vault until the move",
        )
    }

    /// Refuses unless all members have a Vault, and have unwrapped the staged key if its fingerprint is given.
    async fn check_members(
        &self,
        replacement: KeyReplacement,
        members: &MemberKeys,
        staged: Option<&str>,
    ) -> RequestResult<()> {
        let members = members().await;
        let members = Vec::from_iter(members.iter().map(|(member, report)| (member, report.clone())));
        replacement.check_old_key(&self.last_report(), &members)?;
        let obstacle = |(member, report): &MemberKey<'_>| {
            let why = match report.as_ref().map(|report| report.vault.as_ref()) {
                None if member.up => "does not answer",
                None if replacement.skips_down => return None,
                None => "is down",
                Some(None) => "has no --master-key-vault",
                Some(Some(vault)) if staged.is_some() && vault.staged.as_deref() != staged => {
                    "cannot unwrap it through Vault"
                }
                Some(Some(_)) => return None,
            };
            Some(format!("{} {why}", member.name))
        };
        not_shared(
            &Vec::from_iter(members.iter().filter_map(obstacle)),
            "give every node the same Vault and transit key, and a valid token; their logs have Vault's answers. Start \
             the nodes that are down; --skip-down leaves those out",
        )
    }
}

/// Fails unless the result of a check of the current master key allows its replacement. Giving it up takes Vault's word
/// that the transit key cannot unwrap it. A retired version can be allowed again, and all other faults prove nothing.
fn require_answer(failure: Option<VaultError>, replacement: KeyReplacement) -> RequestResult<()> {
    match failure {
        None => Ok(()),
        Some(failure) => match (failure.fault, replacement.gives_up) {
            (VaultFault::KeyRejected, _) | (VaultFault::KeyRetired, false) => Ok(()),
            (fault, true) => Err(RequestError::conflict(
                VAULT_FAILED,
                format!("the master key is not given up, because it may not be lost. {failure}"),
                fault.advice(),
            )),
            (_, false) => Err(vault_failed(failure)),
        },
    }
}

fn vault_failed(error: VaultError) -> RequestError {
    RequestError::conflict(VAULT_FAILED, error.to_string(), error.fault.advice())
}
