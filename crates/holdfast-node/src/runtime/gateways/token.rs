//! Which gateways a node admits and serves, and how the gateway token is replaced.
//!
//! **Weak:** a node that missed a replacement and reaches no majority still accepts the old token.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use holdfast_core::types::ids::NodeId;
use holdfast_core::wire::request::{StateChange, WriteError, WriteFault};
use holdfast_s3::admin::secret_names::GATEWAY_TOKEN;

use crate::clock::unix_s;
use crate::founding::{JoinToken, TokenSecret};
use crate::gateway::accepted_tokens::{AcceptedTokens, GATEWAY_TOKEN_SETTING};
use crate::gateway::secret_messages::RENEW_NOW;
use crate::gateway::{AdmittingNode, GatewayAdmission, GatewayToken};
use crate::peer::{GATEWAY_CHECK_EVERY, Hello};
use crate::random::random_u128;
use crate::runtime::{Inner, RunningNode};

/// How long a gateway may take to renew its admission and to close its old connections.
const RENEWED_WITHIN: Duration = Duration::from_secs(10);

impl RunningNode {
    /// The gateway token as this node knows it, or `None` if its setting cannot be read.
    #[must_use]
    pub fn gateway_token(&self) -> Option<GatewayToken> {
        self.own_tokens().map(|tokens| self.token_with(tokens.current))
    }

    /// Makes a new gateway token. The old token and its gateways are accepted for `keep_old`. If
    /// that is zero, no node takes a message from them once this returns, and the token key is new.
    pub async fn replace_gateway_token(&self, keep_old: Duration) -> Result<GatewayToken, WriteError> {
        let new = TokenSecret(random_u128().to_le_bytes());
        let old_until_s = if keep_old.is_zero() {
            0
        } else {
            unix_s().saturating_add(keep_old.as_secs())
        };
        let replace = |value: Option<&Arc<str>>| match self.tokens_in(value) {
            Some(tokens) => Some(tokens.replaced(new, old_until_s).into()),
            None => value.cloned(),
        };
        let value = self.client.change_setting(GATEWAY_TOKEN_SETTING, replace).await?;
        self.tokens_in(value.as_ref()).ok_or(WriteError {
            state: StateChange::Unchanged,
            fault: WriteFault::Damaged,
        })?;
        let state = StateChange::Unknown;
        let unfinished = |error| WriteError { state, ..error };
        // The token key is replaced only once the old gateways are cut off, or they would read the new key, too.
        if keep_old.is_zero() {
            tokio::time::sleep(GATEWAY_CHECK_EVERY).await;
            self.client.replace_token_key().await.map_err(unfinished)?;
        }
        self.client.note_replaced(GATEWAY_TOKEN).await.map_err(unfinished)?;
        Ok(self.token_with(new))
    }

    /// Asks the gateways of this node to renew their admission, and returns those that were asked.
    pub(in crate::runtime) fn ask_gateways_to_renew(&self) -> Vec<NodeId> {
        let Some(peers) = self.inner.peers.get() else {
            return Vec::new();
        };
        let gateways = peers.gateway_ids();
        for gateway in &gateways {
            peers.send(*gateway, RENEW_NOW.to_vec(), bytes::Bytes::new());
        }
        gateways
    }

    /// Makes the gateways of this node renew their admission, and waits a while for their old sessions
    /// to end.
    pub async fn renew_gateways(&self) {
        let Some(peers) = self.inner.peers.get() else { return };
        let (old, begun) = (self.ask_gateways_to_renew(), Instant::now());
        while begun.elapsed() < RENEWED_WITHIN && peers.gateway_ids().iter().any(|id| old.contains(id)) {
            tokio::time::sleep(RENEWED_WITHIN / 100).await;
        }
    }

    /// See [`crate::peer::PeerReceiver::check_gateway`].
    pub(in crate::runtime) async fn check_gateway(&self, gateway: &Hello, is_idle: bool) -> Result<(), &'static str> {
        let terms = gateway.gateway_terms();
        if is_idle
            && self
                .own_tokens()
                .is_some_and(|tokens| tokens.check(terms, unix_s()).is_ok())
        {
            return Ok(());
        }
        let unreadable = "this node cannot read the gateway token; check its log";
        self.leased_tokens().await.ok_or(unreadable)?.check(terms, unix_s())
    }

    fn token_with(&self, secret: TokenSecret) -> GatewayToken {
        let identity = self.inner.keys.keyring().used().lend_authority(self.identity());
        let first = GatewayToken::first(&identity).0;
        GatewayToken(JoinToken { secret, ..first })
    }

    fn tokens_in(&self, value: Option<&Arc<str>>) -> Option<AcceptedTokens> {
        AcceptedTokens::parse(
            value.map(|value| &**value),
            GatewayToken::first(self.identity()).0.secret,
        )
    }

    fn own_tokens(&self) -> Option<AcceptedTokens> {
        self.tokens_in(self.client.registry().setting(GATEWAY_TOKEN_SETTING))
    }

    async fn leased_tokens(&self) -> Option<AcceptedTokens> {
        self.tokens_in(self.client.setting(GATEWAY_TOKEN_SETTING).await.ok()?.as_ref())
    }
}

/// Creates the handler by which this member admits gateways. Every member has one.
pub(in crate::runtime) fn admission(inner: Weak<Inner>) -> Arc<GatewayAdmission> {
    GatewayAdmission::new(Box::new(move || admitting_node(inner.clone()).boxed()))
}

async fn admitting_node(inner: Weak<Inner>) -> Option<AdmittingNode> {
    let node = inner.upgrade()?.running()?;
    let keyring = node.inner.keys.keyring();
    Some(AdmittingNode {
        tokens: node.leased_tokens().await?,
        root: node.cluster().root.clone(),
        identity: keyring.used().lend_authority(node.identity()),
        second_context_key: keyring.used().second_context_key(),
        members: node.inner.address_book.peers().into_iter().collect(),
    })
}
