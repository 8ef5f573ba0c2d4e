//! Replaces the master key by one that Vault wraps.
//!
//! **Invariant**: the old wrapping stays until every node that is up has unwrapped the new key with its own settings
//! and token. The new key is staged in a setting of its own for that proof, so nodes also have it before they need it.
//!
//! **Weak**: nodes do not know the gateways, which unwrap the new key only once it is in use.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{STAGED_KEY, VaultError, VaultFault, VaultKeys};
use crate::encryption::key_report::{KeyReplacement, MemberKey, MemberKeys, not_shared};
use crate::encryption::keyring::EncryptionKeys;
use crate::error::{RequestError, RequestResult};

/// How long the members may take to unwrap the staged key. Each first checks the current one, so that is two calls.
const PROOFS_WITHIN: Duration = Duration::from_secs(12);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);

impl EncryptionKeys {
    /// Rewraps the cluster keys with a new master key from Vault. The caller has checked [`Self::has_vault`].
    pub(crate) async fn replace_in_vault(
        &self,
        replacement: KeyReplacement,
        members: &MemberKeys,
    ) -> RequestResult<()> {
        let vault = self.vault.as_ref().expect("this server has a Vault");
        self.check_members(replacement, members, None).await?;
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
                vault.require_decision()?;
            }
            Ok(self.rewrap(&new, replacement.gives_up).await?)
        };
        let replaced = replacing.await;
        // Remove only our own staged key, not a concurrent replacement's. A leftover one is harmless: it wraps no key.
        let unstage = |staged: Option<&Arc<str>>| staged.filter(|staged| **staged != label).cloned();
        let _ = self.client.change_setting(STAGED_KEY, unstage).await;
        replaced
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
                Some(None) => "has no --master-key-vault, or runs an older release",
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

impl VaultKeys {
    /// Fails if the last check met an outage, which does not show that the current key is lost.
    fn require_decision(&self) -> RequestResult<()> {
        let failure = self.state.borrow().failure.clone();
        let outage = failure.filter(|failure| failure.fault != VaultFault::Refused);
        outage.map_or(Ok(()), |outage| Err(vault_failed(outage)))
    }
}

fn vault_failed(error: VaultError) -> RequestError {
    RequestError::conflict("vault_failed", error.to_string(), error.fault.advice())
}
