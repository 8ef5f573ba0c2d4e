//! Authenticates requests to the REST port: by the admin token, a signature, or a console session.

use std::sync::Arc;

use holdfast_s3::signature::SignedPayload;
use http::header::AUTHORIZATION;
use http::request::Parts;

use crate::authentication::{Authenticator, Caller};
use crate::clock::now_ms;
use crate::console::{Session, SessionCookie, Sessions, sign_in};
use crate::operations::Backend;
use crate::problem::Problem;
use crate::serve::ApiConfig;

/// Authenticates REST requests.
pub(crate) struct RestAuthenticator {
    verifier: Authenticator,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) is_tls: bool,
    pub(crate) region: String,
}

impl RestAuthenticator {
    pub(super) fn new(config: &ApiConfig, backend: Arc<Backend>) -> Self {
        Self {
            verifier: Authenticator::new(config, backend),
            sessions: Arc::new(Sessions::new(config.session_key)),
            is_tls: config.tls.is_some(),
            region: config.region.clone(),
        }
    }

    pub(crate) fn backend(&self) -> &Backend {
        self.verifier.backend()
    }

    /// Whether `token` is the admin token.
    pub(crate) fn is_admin_token(&self, token: &str) -> Result<bool, Problem> {
        self.verifier.is_admin_token(token)
    }

    /// Whether a principal may manage access keys.
    pub(crate) fn manages_keys(&self, principal: &str) -> bool {
        self.verifier.manages_keys(principal)
    }

    /// The client of a request, by its credentials or by its console session.
    pub(super) async fn verify(&self, request: &Parts) -> Result<(Caller, SignedPayload), Problem> {
        if !request.headers.contains_key(AUTHORIZATION)
            && let Some(admitted) = self.console_caller(request).await
        {
            return admitted.map(|caller| (caller, SignedPayload::Unsigned));
        }
        self.verifier.verify(request).await
    }

    /// Resolves when the caller of this request has lost its access key or its console session.
    pub(super) async fn revoked(self: Arc<Self>, caller: Caller, request: Parts) {
        if request.headers.contains_key(AUTHORIZATION) {
            self.verifier.clone().revoked(caller).await;
            return;
        }
        while let Some(Ok(_)) = self.console_caller(&request).await {
            tokio::time::sleep(self.verifier.recheck_interval).await;
        }
    }

    /// The client of a valid session. The session's key must still be enabled.
    pub(crate) async fn caller(&self, session: &Session) -> Result<Caller, Problem> {
        let caller = Caller {
            principal: session.principal.clone(),
            manages_keys: self.manages_keys(&session.principal),
        };
        match self.verifier.is_enabled(&session.principal).await? {
            true => Ok(caller),
            false => Err(sign_in::session_expired()),
        }
    }

    /// The client of a session cookie. `None` if the request has no cookie.
    pub(super) async fn session_caller(&self, claim: SessionCookie) -> Option<Result<Caller, Problem>> {
        match claim {
            SessionCookie::Missing => None,
            SessionCookie::Expired => Some(Err(sign_in::session_expired())),
            SessionCookie::CrossOrigin => Some(Err(sign_in::cross_origin())),
            SessionCookie::Valid(session) => Some(self.caller(&session).await),
        }
    }

    /// The client of a request with a console session. `None` if it has none.
    async fn console_caller(&self, request: &Parts) -> Option<Result<Caller, Problem>> {
        let claim = crate::console::check_script(&self.sessions, request, now_ms());
        self.session_caller(claim).await
    }

    /// The client of a request that an element of a console page sends, such as an image.
    pub(super) async fn element_caller(&self, request: &Parts) -> Result<Caller, Problem> {
        let claim = crate::console::check_element(&self.sessions, request, now_ms());
        match self.session_caller(claim).await {
            Some(admitted) => admitted,
            None => Err(sign_in::session_expired()),
        }
    }
}
