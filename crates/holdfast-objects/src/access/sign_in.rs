//! The settings and the key that signing in needs before there is a client whose rights could be checked.
//!
//! **Invariant**: no function takes the name of a setting or the purpose of a key, so none reaches anything else.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_core::wire::request::{ReadFault, WriteError};

use super::Authenticator;
use crate::backend::oidc::providers::{self, StoredProvider};

fn sign_out_list_name(number: u8) -> String {
    format!("signed-out/{number}")
}

impl Authenticator {
    /// The OpenID Connect providers whose tokens the cluster accepts, by name.
    pub async fn providers(&self) -> Result<BTreeMap<String, StoredProvider>, ReadFault> {
        providers::all(&self.backend().client).await
    }

    /// The key that binds an OpenID Connect sign-in attempt to its browser. All servers have the same key.
    pub async fn sign_in_attempt_key(&self) -> Result<[u8; 32], ReadFault> {
        self.backend().client.token_key("sign-in attempts").await
    }

    /// Reads one shard of the revocation list of console sessions. `number` is the shard, chosen by a hash of the principal.
    pub async fn sign_out_list(&self, number: u8) -> Result<Option<Arc<str>>, ReadFault> {
        self.backend().client.setting(&sign_out_list_name(number)).await
    }

    /// Updates one shard of the revocation list with `change`, and returns the stored value.
    pub async fn change_sign_out_list(
        &self,
        number: u8,
        change: impl Fn(Option<&Arc<str>>) -> Option<Arc<str>> + Sync,
    ) -> Result<Option<Arc<str>>, WriteError> {
        let name = sign_out_list_name(number);
        self.backend().client.change_setting(&name, change).await
    }
}
