//! Authenticates requests to the REST port: by the admin token, a signature, or a console session.

use std::sync::Arc;

use futures_util::future::{BoxFuture, FutureExt};
use holdfast_node::clock::unix_ms;
use holdfast_objects::access::tickets::SESSIONS;
use holdfast_objects::access::{Authenticator, Caller, RequestSource};
use holdfast_objects::backend::Backend;
use holdfast_s3::signature::SignedPayload;
use http::header::AUTHORIZATION;
use http::request::Parts;

use super::{Session, SessionCookie, Sessions, is_signed_out, sign_in};
use crate::http::ApiConfig;
use crate::problem::Problem;

pub(crate) struct RestAuthenticator {
    pub(crate) verifier: Authenticator,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) region: String,
    pub(super) has_minio_root: bool,
}

impl RestAuthenticator {
    pub(crate) fn new(config: &ApiConfig, backend: Arc<Backend>) -> Self {
        let sessions = match config.worker {
            Some(_) => Sessions::new(config.session_key).shared_at(&config.rest_advertise),
            None => Sessions::new(config.session_key),
        };
        Self {
            verifier: Authenticator::new(&config.for_backend(), backend),
            sessions: Arc::new(sessions),
            region: config.region.clone(),
            has_minio_root: config.has_minio_root,
        }
    }

    pub(crate) fn backend(&self) -> &Backend {
        self.verifier.backend()
    }

    /// Whether other servers accept our console sessions. A gateway's session is valid in its own process only.
    pub(crate) fn shares_sessions(&self) -> bool {
        self.backend().server.node().is_some()
    }

    /// Identifies the caller of a request by its credentials or by its console session.
    pub(crate) async fn verify(
        &self,
        request: &Parts,
        source: &RequestSource,
    ) -> Result<(Caller, SignedPayload), Problem> {
        if !request.headers.contains_key(AUTHORIZATION)
            && let Some(admitted) = self.console_caller(request, source).await
        {
            return admitted.map(|caller| (caller, SignedPayload::Unsigned));
        }
        Ok(self.verifier.verify(request, source.clone()).await?)
    }

    /// Returns a future that resolves when the caller loses its credentials or its console session, or when
    /// a policy is attached to its key.
    pub(crate) async fn revoked(
        self: Arc<Self>,
        caller: Caller,
        request: Parts,
    ) -> Result<BoxFuture<'static, ()>, Problem> {
        if request.headers.contains_key(AUTHORIZATION) {
            return Ok(self.verifier.clone().revoked(caller).await?.map(drop).boxed());
        }
        Ok(Box::pin(async move {
            while let Some(Ok(now)) = self.console_caller(&request, &caller.source).await
                && !now.is_limited()
            {
                tokio::time::sleep(self.verifier.recheck_interval).await;
            }
        }))
    }

    /// Returns the caller of a console session, unless it is signed out or the credentials behind it are no longer
    /// valid.
    pub(crate) async fn caller(&self, session: &Session, source: &RequestSource) -> Result<Caller, Problem> {
        if self.shares_sessions() && is_signed_out(&self.verifier, session).await? {
            return Err(sign_in::session_expired());
        }
        let caller = self
            .verifier
            .redeem(&session.principal, SESSIONS, source.clone())
            .await?;
        caller.ok_or_else(sign_in::session_expired)
    }

    /// Identifies the caller by a session cookie. `None` if the request has no cookie.
    pub(crate) async fn session_caller(
        &self,
        claim: SessionCookie,
        source: &RequestSource,
    ) -> Option<Result<Caller, Problem>> {
        match claim {
            SessionCookie::Missing => None,
            SessionCookie::Expired => Some(Err(sign_in::session_expired())),
            SessionCookie::CrossOrigin => Some(Err(sign_in::cross_origin())),
            SessionCookie::Valid(session) => Some(self.caller(&session, source).await),
        }
    }

    /// Identifies the caller by the request's console session. `None` if the request has no session.
    async fn console_caller(&self, request: &Parts, source: &RequestSource) -> Option<Result<Caller, Problem>> {
        let claim = crate::console::check_script(&self.sessions, request, unix_ms());
        self.session_caller(claim, source).await
    }

    /// Identifies the caller of a request that an element of a console page sends, such as an image.
    pub(crate) async fn element_caller(&self, request: &Parts, source: &RequestSource) -> Result<Caller, Problem> {
        let claim = crate::console::check_element(&self.sessions, request, unix_ms());
        match self.session_caller(claim, source).await {
            Some(admitted) => admitted,
            None => Err(sign_in::session_expired()),
        }
    }
}
