//! Authenticates REST and gRPC requests: by the admin token, or by an access key's signature.

use std::sync::Arc;
use std::time::Duration;

use holdfast_core::bucket::{AccessKey, KeyState};
use holdfast_s3::error::{ErrorCode, S3Error};
use holdfast_s3::signature::{SignedPayload, v4};
use holdfast_s3::url::Parameters;
use http::StatusCode;
use http::header::AUTHORIZATION;
use http::request::Parts;

use crate::clock::now_ms;
use crate::operations::{Backend, Caller, RequestSource};
use crate::problem::{ApiResult, Problem};
use crate::serve::{ApiConfig, ConnectionInfo};

/// Principal of a request that carries the admin token.
pub(crate) const ADMIN: &str = "admin";

/// How sessions and grants name an access key whose id is `admin`. No id contains a slash.
const KEY_NAMED_ADMIN: &str = "key/admin";

/// Verifies the credentials of a request.
#[derive(Clone)]
pub(crate) struct Authenticator {
    backend: Arc<Backend>,
    admin_token: Option<blake3::Hash>,
    root_key_id: Option<String>,
    is_tls: bool,
    pub(crate) recheck_interval: Duration,
}

impl Authenticator {
    pub(crate) fn new(config: &ApiConfig, backend: Arc<Backend>) -> Self {
        Self {
            backend,
            admin_token: config.admin_token.as_ref().map(|token| blake3::hash(token.as_bytes())),
            root_key_id: config.root_key_id.clone(),
            is_tls: config.tls.is_some(),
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

    pub(crate) fn source(&self, request: &Parts, connection: &ConnectionInfo) -> RequestSource {
        RequestSource::new(connection.remote.ip(), self.is_tls, &request.headers)
    }

    /// The client that has proved to have this key.
    pub(crate) fn key_holder(&self, key: AccessKey, source: RequestSource) -> Caller {
        Caller::of_key(&key, self.root_key_id.as_ref() == Some(&key.id), source)
    }

    /// The client with this [`Caller::subject`], with the rights that it has now. `None` if its key is
    /// disabled or deleted.
    pub(crate) async fn resume(&self, subject: &str, source: RequestSource) -> ApiResult<Option<Caller>> {
        let id = match subject {
            ADMIN => return Ok(Some(Caller::admin(source))),
            KEY_NAMED_ADMIN => ADMIN,
            id => id,
        };
        let key = self.backend.client.access_key(id).await?;
        let key = key.filter(|key| key.state == KeyState::Enabled);
        Ok(key.map(|key| self.key_holder(key, source)))
    }

    /// Resolves when this caller may no longer watch the cluster. An endless response ends then.
    /// The signature is not checked again, because it is valid for some minutes only.
    pub(crate) async fn revoked(self, caller: Caller) -> Problem {
        loop {
            tokio::time::sleep(self.recheck_interval).await;
            match self.resume(caller.subject(), caller.source.clone()).await {
                Ok(Some(now)) if now.is_limited() => return Problem::limited_key(),
                Ok(Some(_)) => {}
                Ok(None) => return denied("the access key was disabled or deleted"),
                Err(problem) => return problem,
            }
        }
    }

    /// Verifies the credentials in a request's head. The caller compares the signed hash of the
    /// body once the body has arrived.
    pub(crate) async fn verify(&self, request: &Parts, source: RequestSource) -> ApiResult<(Caller, SignedPayload)> {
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
                Ok((Caller::admin(source), SignedPayload::Unsigned))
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
        Ok((self.key_holder(key, source), payload))
    }
}

impl Caller {
    /// The client that has the admin token.
    pub(crate) fn admin(source: RequestSource) -> Self {
        Self {
            principal: ADMIN.to_owned(),
            manages_keys: true,
            source,
            ..Self::default()
        }
    }

    /// Its name in a session or a grant. Operators choose some ids, so the principal alone does not
    /// tell an access key from the admin token.
    pub(crate) fn subject(&self) -> &str {
        if self.principal == ADMIN && !self.manages_keys {
            KEY_NAMED_ADMIN
        } else {
            &self.principal
        }
    }

    /// Whether it has a policy or a user. Such a client may learn nothing about the cluster.
    pub(crate) const fn is_limited(&self) -> bool {
        self.policies.is_some() || self.session_policy.is_some() || self.user.is_some()
    }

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
