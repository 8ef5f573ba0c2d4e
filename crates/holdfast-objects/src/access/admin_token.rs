//! The admin token: which value is current, how requests are signed with it, and when it needs TLS.

use std::sync::{Arc, Once};

use holdfast_node::cluster::secrets::token_fingerprint;
use holdfast_s3::error::ErrorReason;
use http::StatusCode;
use tracing::warn;

use super::{Authenticator, Caller, RequestSource};
use crate::error::{RequestError, RequestResult};

/// Begins the key id of a request signed with the admin token. No access key collides, because ids have no tilde.
pub(crate) const KEY_ID_PREFIX: &str = "admin~";

/// The key id of a signature whose secret is this admin token. The fingerprint lets a server distinguish a wrong
/// token from a request that a proxy has altered.
#[must_use]
pub fn admin_key_id(token: &str) -> String {
    [KEY_ID_PREFIX, &token_fingerprint(token)].concat()
}

impl Authenticator {
    /// The admin token that this server accepts now. A gateway never learns a replaced token from the cluster.
    pub(crate) async fn admin_token(&self) -> RequestResult<Arc<str>> {
        let refusal = |why| {
            let advice = "start the gateway with --admin-token-file, ask a node, or use an access key";
            RequestError::refused(StatusCode::FORBIDDEN, "denied", why, advice)
                .with_reason(ErrorReason::GatewayWithoutToken)
        };
        let Some(configured) = self.configured_token.clone() else {
            return Err(refusal(
                "this gateway was started without an admin token, so it accepts none",
            ));
        };
        let client = &self.backend().client;
        if self.backend().server.node().is_some() {
            return Ok(client.replaced_admin_token().await?.unwrap_or(configured));
        }
        if client.is_admin_token_outdated(&configured).await? {
            static WARNED: Once = Once::new();
            WARNED.call_once(|| {
                warn!("the admin token was replaced, so the configured one is refused: restart this gateway with the new one");
            });
            return Err(refusal(
                "the admin token was replaced, and this gateway does not have the new one",
            ));
        }
        Ok(configured)
    }

    /// Authenticates a client by a bearer token. Returns `None` if `token` is not the admin token.
    pub async fn admin_token_holder(&self, token: &str, source: RequestSource) -> RequestResult<Option<Caller>> {
        // Compare the tokens' hashes, which takes constant time and does not reveal the admin token's length.
        let is_right = blake3::hash(self.admin_token().await?.as_bytes()) == blake3::hash(token.as_bytes());
        Ok(is_right.then(|| Caller::admin(source)))
    }

    /// Checks that the connection is private enough for a request that carries a secret or asks for one. Call it
    /// before the secret is compared, so that a refusal says nothing about it.
    pub fn require_private(&self, source: &RequestSource) -> RequestResult<()> {
        match (source.plain_remote_address(), self.secrets_without_tls) {
            (None, _) | (_, Some(true)) => Ok(()),
            (Some(client), None) => {
                static WARNED: Once = Once::new();
                WARNED.call_once(|| {
                    warn!(%client, "INSECURE: a client has sent a secret over plain HTTP. Use TLS, or set --secrets-without-tls to true or false");
                });
                Ok(())
            }
            (Some(_), Some(false)) => Err(RequestError::refused(
                StatusCode::FORBIDDEN,
                "tls_required",
                "this server exchanges no secrets with other machines over plain HTTP",
                "give the server TLS, connect through an SSH tunnel, or start it with --secrets-without-tls",
            )),
        }
    }
}

pub(crate) fn wrong_token() -> RequestError {
    RequestError::refused(
        StatusCode::FORBIDDEN,
        "denied",
        "this is not the admin token of the cluster",
        "check the token; the file admin-token in a node's data directory has the current one",
    )
}
