//! Authenticates REST and gRPC requests: by the admin token, or by an access key's signature.

use std::sync::Arc;
use std::time::Duration;

use holdfast_core::bucket::KeyState;
use holdfast_s3::error::{ErrorCode, S3Error};
use holdfast_s3::signature::{SignedPayload, v4};
use holdfast_s3::url::Parameters;
use http::StatusCode;
use http::header::AUTHORIZATION;
use http::request::Parts;

use crate::clock::now_ms;
use crate::operations::Backend;
use crate::problem::{ApiResult, Problem};
use crate::serve::ApiConfig;

/// Principal of a request that carries the admin token.
pub(crate) const ADMIN: &str = "admin";

/// Verifies the credentials of a request.
#[derive(Clone)]
pub(crate) struct Authenticator {
    backend: Arc<Backend>,
    admin_token: Option<blake3::Hash>,
    root_key_id: Option<String>,
    pub(crate) recheck_interval: Duration,
}

/// An authenticated client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Caller {
    /// An access key id, or `admin`.
    pub(crate) principal: String,
    /// Whether it may manage access keys, mark members and repair nodes.
    pub(crate) manages_keys: bool,
}

impl Authenticator {
    pub(crate) fn new(config: &ApiConfig, backend: Arc<Backend>) -> Self {
        Self {
            backend,
            admin_token: config.admin_token.as_ref().map(|token| blake3::hash(token.as_bytes())),
            root_key_id: config.root_key_id.clone(),
            recheck_interval: config.limits.recheck_interval,
        }
    }

    pub(crate) fn backend(&self) -> &Backend {
        &self.backend
    }

    /// Compares hashes: that takes constant time, and does not reveal the token's length.
    pub(crate) fn is_admin_token(&self, token: &str) -> ApiResult<bool> {
        let hash = self.admin_token.ok_or_else(|| {
            Problem::new(
                StatusCode::FORBIDDEN,
                "denied",
                "this gateway was started without an admin token, so it accepts none",
                "start the gateway with --admin-token, ask a node, or use an access key",
            )
        })?;
        Ok(hash == blake3::hash(token.as_bytes()))
    }

    pub(crate) fn manages_keys(&self, principal: &str) -> bool {
        principal == ADMIN || self.root_key_id.as_deref() == Some(principal)
    }

    /// Whether a principal that was authenticated earlier may still send requests.
    pub(crate) async fn is_enabled(&self, principal: &str) -> ApiResult<bool> {
        if principal == ADMIN {
            return Ok(true);
        }
        let key = self.backend.client.access_key(principal).await?;
        Ok(key.is_some_and(|key| key.state == KeyState::Enabled))
    }

    /// Resolves when a new request of this caller would be refused. An endless response ends then.
    /// The signature is not checked again, because it is valid for some minutes only.
    pub(crate) async fn revoked(self, caller: Caller) -> Problem {
        loop {
            tokio::time::sleep(self.recheck_interval).await;
            match self.is_enabled(&caller.principal).await {
                Ok(true) => {}
                Ok(false) => return denied("the access key was disabled or deleted"),
                Err(problem) => return problem,
            }
        }
    }

    /// Verifies the credentials in a request's head. The caller compares the signed hash of the
    /// body once the body has arrived.
    pub(crate) async fn verify(&self, request: &Parts) -> ApiResult<(Caller, SignedPayload)> {
        let Some(value) = request.headers.get(AUTHORIZATION) else {
            return Err(Problem::new(
                StatusCode::UNAUTHORIZED,
                "unauthorized",
                "the request has no Authorization header",
                "send `Authorization: Bearer <admin token>`, or sign with an access key (SigV4, service s3)",
            ));
        };
        let value = value
            .to_str()
            .map_err(|_| denied("the Authorization header is not text"))?;
        if let Some(token) = value.strip_prefix("Bearer ") {
            return if self.is_admin_token(token.trim())? {
                let caller = Caller {
                    principal: ADMIN.to_owned(),
                    manages_keys: true,
                };
                Ok((caller, SignedPayload::Unsigned))
            } else {
                Err(Problem::new(
                    StatusCode::FORBIDDEN,
                    "denied",
                    "this is not the admin token of the cluster",
                    "check the token",
                ))
            };
        }
        let query = Parameters::parse(request.uri.query()).map_err(unverified)?;
        let signed = v4::of_header(request, &query, now_ms() / 1000).map_err(unverified)?;
        let key = self.backend.client.access_key(&signed.key_id).await?;
        let Some(key) = key.filter(|key| key.state == KeyState::Enabled) else {
            return Err(denied("the access key does not exist or is disabled"));
        };
        let payload = signed.verify(&key.secret).map_err(unverified)?;
        if matches!(payload, SignedPayload::Chunked { .. }) {
            return Err(Problem::not_implemented("a body with signed chunks"));
        }
        let manages_keys = self.manages_keys(&key.id);
        let caller = Caller {
            principal: key.id,
            manages_keys,
        };
        Ok((caller, payload))
    }
}

impl Caller {
    /// Refuses a client that may not operate the cluster.
    pub(crate) fn require_operator(&self) -> ApiResult<()> {
        self.must_be_admin("only the admin token and the root key may do this")
    }

    /// Refuses a client that may not manage access keys.
    pub(crate) fn require_key_manager(&self) -> ApiResult<()> {
        self.must_be_admin("only the admin token and the root key may manage access keys")
    }

    fn must_be_admin(&self, refusal: &'static str) -> ApiResult<()> {
        if self.manages_keys {
            return Ok(());
        }
        Err(Problem::new(
            StatusCode::FORBIDDEN,
            "denied",
            refusal,
            "use the admin token",
        ))
    }
}

fn unverified(error: S3Error) -> Problem {
    if error.code == ErrorCode::RequestTimeTooSkewed {
        let advice = "correct the clock of the client or of the node";
        return Problem::new(StatusCode::FORBIDDEN, "clock_skew", error.message, advice);
    }
    denied(&error.message)
}

fn denied(why: &str) -> Problem {
    Problem::new(
        StatusCode::FORBIDDEN,
        "denied",
        format!("the signature is invalid: {why}"),
        "check the key id and the secret, and sign for the service s3",
    )
}
