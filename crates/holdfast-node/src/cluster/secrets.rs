//! Secrets that can be replaced while the cluster runs.
//!
//! Each has a first value that needs no registry, so a cluster works before any setting can be
//! written. A replacement writes the new value, and then notes in `replaced/NAME` that it did.
//! Gateways may read that note, but no setting below `secret/`.
//!
//! A replaced value overrules the configuration, or a restart would bring the leaked value back. There is no period in
//! which both values work, because after a leak that would serve the thief.

use std::sync::Arc;

use holdfast_core::types::reserved::NODES_NOTES_PREFIX;
use holdfast_core::wire::request::{ReadFault, WriteError};
use holdfast_s3::admin::secret_names::{ADMIN_TOKEN, ROOT_KEY};

use super::ClusterClient;
use super::registry::unread;
use crate::clock::unix_ms;
use crate::random::random_bytes;

/// Name of the token key, and of its setting.
pub const TOKEN_KEY: &str = "token-key";
/// The setting with the root key's secret, once that was replaced.
pub const ROOT_KEY_SETTING: &str = "secret/root-key";
/// The setting with the admin token, once that was replaced.
pub const ADMIN_TOKEN_SETTING: &str = "secret/admin-token";

/// Tells admin tokens apart without revealing them.
#[must_use]
pub fn token_fingerprint(token: &str) -> String {
    let hash = blake3::Hash::from(blake3::derive_key(
        "holdfast admin token fingerprint v1",
        token.as_bytes(),
    ));
    hash.to_hex()[..32].to_owned()
}

impl ClusterClient {
    /// Derives the key for tokens of one purpose. All nodes and gateways get the same key.
    pub async fn token_key(&self, purpose: &str) -> Result<[u8; 32], ReadFault> {
        let replaced = self.setting(TOKEN_KEY).await?;
        let material = replaced.as_deref().map_or(&self.inner.context_key[..], str::as_bytes);
        let key = blake3::derive_key("holdfast token key v1", material);
        Ok(blake3::keyed_hash(&key, purpose.as_bytes()).into())
    }

    /// Replaces the token key, which ends all sessions, grants, share links and temporary keys.
    pub async fn replace_token_key(&self) -> Result<(), WriteError> {
        let key = blake3::Hash::from(random_bytes::<32>()).to_hex();
        self.change_setting(TOKEN_KEY, |_| Some(key.as_str().into())).await?;
        self.note_replaced(TOKEN_KEY).await
    }

    /// Gives the root key another secret. Its id stays, because policies name it.
    pub async fn replace_root_secret(&self, secret: &str) -> Result<(), WriteError> {
        self.change_setting(ROOT_KEY_SETTING, |_| Some(secret.into())).await?;
        self.note_replaced(ROOT_KEY).await
    }

    /// Sets the admin token of all nodes, whatever their configurations say.
    pub async fn replace_admin_token(&self, token: &str) -> Result<(), WriteError> {
        let mut noted = self.change_setting(ADMIN_TOKEN_SETTING, |_| Some(token.into())).await?;
        // Rewrites the stored fingerprint until it fits the current admin token: of two racing replacements, the loser
        // may write last.
        loop {
            let fingerprint = token_fingerprint(noted.as_deref().unwrap_or_default());
            self.write_note(ADMIN_TOKEN, &fingerprint).await?;
            let current = self.replaced_admin_token().await.map_err(unread)?;
            if current == noted {
                return Ok(());
            }
            noted = current;
        }
    }

    /// The admin token from the registry, or `None` if it was never replaced. Only a node can read it.
    pub async fn replaced_admin_token(&self) -> Result<Option<Arc<str>>, ReadFault> {
        self.setting(ADMIN_TOKEN_SETTING).await
    }

    /// Whether `token` has been replaced by another admin token. This also works on a gateway.
    pub async fn is_admin_token_outdated(&self, token: &str) -> Result<bool, ReadFault> {
        let note = self.setting(&[NODES_NOTES_PREFIX, ADMIN_TOKEN].concat()).await?;
        Ok(note.is_some_and(|note| !note.ends_with(&token_fingerprint(token))))
    }

    /// Notes that a secret was replaced now. Call it once the old value is refused.
    pub async fn note_replaced(&self, name: &str) -> Result<(), WriteError> {
        self.write_note(name, "").await
    }

    /// When a secret was last replaced. The time rises with each replacement, whatever clocks say.
    pub async fn replaced_ms(&self, name: &str) -> Result<Option<u64>, ReadFault> {
        Ok(self
            .setting(&[NODES_NOTES_PREFIX, name].concat())
            .await?
            .as_ref()
            .map(time_in))
    }

    /// When each secret was last replaced, by name. Secrets that were never replaced are absent.
    pub async fn replacements(&self) -> Result<Vec<(String, u64)>, ReadFault> {
        let notes = self.settings(NODES_NOTES_PREFIX).await?.into_iter();
        Ok(notes
            .map(|(name, note)| (name.replacen(NODES_NOTES_PREFIX, "", 1), time_in(&note)))
            .collect())
    }

    async fn write_note(&self, name: &str, fingerprint: &str) -> Result<(), WriteError> {
        let next = |last: Option<&Arc<str>>| {
            let at_ms = unix_ms().max(last.map_or(0, time_in).saturating_add(1));
            Some(format!("{at_ms} {fingerprint}").trim_end().into())
        };
        self.change_setting(&[NODES_NOTES_PREFIX, name].concat(), next)
            .await
            .map(drop)
    }
}

fn time_in(note: &Arc<str>) -> u64 {
    note.split(' ').next().and_then(|time| time.parse().ok()).unwrap_or(0)
}
