//! Authenticates requests: by a signature, or on REST and gRPC also by the admin token.

use std::sync::Arc;
use std::time::Duration;

use holdfast_core::types::bucket::{AccessKey, is_valid_key_id};
use holdfast_core::wire::request::ReadFault;
use holdfast_node::clock::unix_ms;
use holdfast_node::cluster::is_secret_of;
use holdfast_s3::admin::chosen_keys::{ADMIN, TEMPORARY_ID_PREFIX};
use holdfast_s3::admin::secret_names::{ADMIN_TOKEN, ROOT_KEY};
use holdfast_s3::encoding::url::Parameters;
use holdfast_s3::error::{ErrorCode, ErrorReason, S3Error};
use holdfast_s3::policy::IdentityAction;
use holdfast_s3::signature::{Signature, SignedPayload, v4};
use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{HeaderValue, StatusCode};

use super::admin_token::{self, admin_key_id, wrong_token};
use super::caller::KEY_NAMED_ADMIN;
use super::key_makers::makers_of;
use super::tickets::LONG_REQUESTS;
use super::{Caller, RequestSource, key_signatures, link_keys, sts};
use crate::backend::identity::resolution::Lockout;
use crate::backend::{Backend, BackendConfig};
use crate::error::{OperationError, RequestError, RequestResult};
use crate::server::Operator;

/// Verifies the credentials of a request.
#[derive(Clone)]
pub struct Authenticator {
    backend: Arc<Backend>,
    /// The admin token from this server's configuration. It is valid unless the cluster has replaced it.
    pub(crate) configured_token: Option<Arc<str>>,
    pub secrets_without_tls: Option<bool>,
    pub(super) root_key_id: Option<String>,
    pub recheck_interval: Duration,
}

impl Authenticator {
    pub fn new(config: &BackendConfig, backend: Arc<Backend>) -> Self {
        Self {
            backend,
            configured_token: config.admin_token.as_deref().map(Arc::from),
            secrets_without_tls: config.secrets_without_tls,
            root_key_id: config.root_key_id.clone(),
            recheck_interval: config.recheck_interval,
        }
    }

    pub fn backend(&self) -> &Backend {
        &self.backend
    }

    /// Verifies a signature, and returns the client that made it. `s3_operation` is `None` on REST and gRPC.
    pub async fn signer(
        &self,
        signature: &Signature,
        s3_operation: Option<&str>,
        source: RequestSource,
    ) -> Result<(Caller, SignedPayload), SignerError> {
        let mut source = source.with_signature(signature.facts());
        if signature.has_unsigned_payload() {
            // A policy that denies unsigned bodies must also hold for a client that does not declare them.
            source.content_sha256 = Some(HeaderValue::from_static("UNSIGNED-PAYLOAD"));
        }
        // A session token that comes with an ordinary key is ignored: it is a leftover in the client's environment.
        if let Some(token) = &signature.session_token
            && signature.key_id.starts_with(TEMPORARY_ID_PREFIX)
        {
            return Box::pin(self.temporary_signer(signature, token, source)).await;
        }
        if s3_operation == Some("GetObject") && signature.key_id.starts_with(link_keys::KEY_ID_PREFIX) {
            let ended = || ErrorCode::AccessDenied.because("This link was changed or taken back. Ask for a new one.");
            source.audit(|record| record.detail = "through a share link".to_owned());
            // The box keeps this rarely used future from enlarging the future of every request.
            return Ok(Box::pin(self.sharer(signature, source)).await?.ok_or_else(ended)?);
        }
        let key = self.backend.client.access_key(&signature.key_id).await?;
        // Audit only the id of an existing key: an unknown id may be a secret pasted into the wrong field.
        source.audit(|record| record.claimed_key = key.as_ref().map(|key| key.id.clone()).unwrap_or_default());
        // Disabled, expired, deleted and unknown keys get one error, so nobody learns which ids existed.
        let unknown = || {
            ErrorCode::InvalidAccessKeyId
                .because("The AWS Access Key Id you provided does not exist in our records.")
                .with("AWSAccessKeyId", &signature.key_id)
        };
        let key = key.filter(|key| key.is_active(unix_ms() / 1000)).ok_or_else(unknown)?;
        let holder = self.key_holder(&key, source).await?;
        if holder.as_ref().is_err_and(Lockout::disables_key) {
            return Err(unknown().into());
        }
        let payload = key_signatures::verify(&self.backend.client, &key, signature).await?;
        // Report a lockout only after verifying the signature, because the error names the user's groups and policies.
        let caller = holder.map_err(|lockout| SignerError::LockedOut(lockout.to_string()))?;
        Ok((caller, payload))
    }

    /// Authenticates a sign-in with an access key's id and secret. `None` if either is wrong, or the key is inactive or
    /// locked out. If the key exists, its id goes into the audit record of the request `audited`.
    pub async fn secret_holder(
        &self,
        key_id: &str,
        secret: &str,
        audited: Option<&RequestSource>,
    ) -> Result<Option<Caller>, ReadFault> {
        let key = self.backend.client.access_key(key_id).await?;
        if let Some((request, key)) = audited.zip(key.as_ref()) {
            request.audit(|record| record.claimed_key.clone_from(&key.id));
        }
        // Try the secret as sent and trimmed: spaces mostly come from pasting, but a chosen secret may have them.
        let has_secret = |key: &_| is_secret_of(key, secret) || is_secret_of(key, secret.trim());
        let key = key.filter(|key| key.is_active(unix_ms() / 1000) && has_secret(key));
        let Some(key) = key else { return Ok(None) };
        Ok(self.key_holder(&key, audited.cloned().unwrap_or_default()).await?.ok())
    }

    /// Builds the `Caller` of an access key, unless its user or a group or policy locks the key out (rule I3).
    pub(crate) async fn key_holder(
        &self,
        key: &AccessKey,
        source: RequestSource,
    ) -> Result<Result<Caller, Lockout>, ReadFault> {
        let client = &self.backend.client;
        let makers = makers_of(client, key).await?;
        let rights = self.backend.identities.rights_of(client, key).await?;
        Ok(rights.map(|rights| {
            let mut caller = Caller::of_key(key, rights, source);
            caller.makers = makers;
            caller.manages_keys =
                caller.manages_keys && (caller.require_undenied(&self.backend, IdentityAction::Operate, "")).is_ok();
            caller.manages_keys |= self.root_key_id.as_ref() == Some(&key.id);
            caller
        }))
    }

    /// Rebuilds a client from its [`Caller::subject`], with the rights that it has now. `None` if its key is disabled,
    /// expired, deleted or locked out.
    pub(crate) async fn resume(&self, subject: &str, source: RequestSource) -> Result<Option<Caller>, ReadFault> {
        if let Some(token) = subject.strip_prefix(sts::rights::SUBJECT_PREFIX) {
            return self.resume_temporary(token, source).await;
        }
        let id = match subject {
            ADMIN => return Ok(Some(Caller::admin(source))),
            KEY_NAMED_ADMIN => ADMIN,
            id => id,
        };
        let key = self.backend.client.access_key(id).await?;
        let Some(key) = key.filter(|key| key.is_active(unix_ms() / 1000)) else {
            return Ok(None);
        };
        Ok(self.key_holder(&key, source).await?.ok())
    }

    /// The registry's name for the secret with which `subject` authenticates. `None` if the cluster stores none.
    pub(crate) fn secret_name(&self, subject: &str) -> Option<String> {
        let id = match subject {
            ADMIN => return Some(ADMIN_TOKEN.to_owned()),
            KEY_NAMED_ADMIN => ADMIN,
            id => id,
        };
        if self.root_key_id.as_deref() == Some(id) {
            return Some(ROOT_KEY.to_owned());
        }
        is_valid_key_id(id).then(|| key_secret_name(id))
    }

    /// Returns a future that resolves when the caller may no longer watch the cluster, to end an endless response. The
    /// signature is not checked again, because it is valid for some minutes only.
    pub async fn revoked(self, caller: Caller) -> RequestResult<impl Future<Output = RequestError> + Send> {
        let ticket = self.ticket(&caller, LONG_REQUESTS).await?;
        Ok(async move {
            loop {
                tokio::time::sleep(self.recheck_interval).await;
                match self.redeem(&ticket, LONG_REQUESTS, caller.source.clone()).await {
                    Ok(Some(now)) if now.is_limited() => return RequestError::limited_key(),
                    Ok(Some(_)) => {}
                    Ok(None) => return revocation(),
                    Err(fault) => return fault.into(),
                }
            }
        })
    }

    /// Verifies the credentials in a request's head. The caller compares the signed hash of the
    /// body once the body has arrived.
    pub async fn verify(&self, request: &Parts, source: RequestSource) -> RequestResult<(Caller, SignedPayload)> {
        let Some(value) = request.headers.get(AUTHORIZATION) else {
            return Err(RequestError::refused(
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
            self.require_private(&source)?;
            let caller = self.admin_token_holder(token.trim(), source).await?;
            return Ok((caller.ok_or_else(wrong_token)?, SignedPayload::Unsigned));
        }
        let query = Parameters::parse(request.uri.query()).map_err(unverified)?;
        let signed = v4::of_header(request, &query, unix_ms() / 1000).map_err(unverified)?;
        let (caller, payload) = if signed.key_id.starts_with(admin_token::KEY_ID_PREFIX) {
            let token = self.admin_token().await?;
            if blake3::hash(signed.key_id.as_bytes()) != blake3::hash(admin_key_id(&token).as_bytes()) {
                return Err(wrong_token());
            }
            let source = source.with_signature(signed.facts());
            (Caller::admin(source), signed.verify(&token).map_err(unverified)?)
        } else {
            self.signer(&signed, None, source).await?
        };
        if matches!(payload, SignedPayload::Chunked { .. }) {
            return Err(RequestError::not_implemented("a body with signed chunks"));
        }
        Ok((caller, payload))
    }
}

impl Caller {
    /// Builds the `Caller` of a client that has authenticated with the admin token.
    pub(crate) fn admin(source: RequestSource) -> Self {
        Self {
            principal: ADMIN.to_owned(),
            is_admin_token: true,
            manages_keys: true,
            source,
            ..Self::default()
        }
    }

    /// The caller's name in a console session or a transfer grant. An operator may create a key with the id `admin`, so
    /// the principal alone does not distinguish an access key from the admin token.
    pub fn subject(&self) -> &str {
        if let Some(key) = &self.temporary {
            &key.subject
        } else if self.principal == ADMIN && !self.is_admin_token {
            KEY_NAMED_ADMIN
        } else {
            &self.principal
        }
    }

    /// Whether the caller has a policy or a user and is no operator. Such a client may learn nothing about the cluster.
    pub fn is_limited(&self) -> bool {
        !self.manages_keys && (self.has_key_policy() || self.user.is_some())
    }

    /// Whether the caller may manage its user's keys, which takes a stored key with all rights of that user. The user's
    /// policies also bind the keys that the caller creates.
    pub fn manages_own_keys(&self) -> bool {
        self.user.is_some()
            && self.temporary.is_none()
            && !self.has_key_policy()
            && (self.user_rights.as_ref()).is_none_or(|rights| rights.may_manage_own_keys())
    }

    /// Refuses a client that may not operate the cluster.
    pub fn require_operator(&self) -> RequestResult<Operator> {
        self.must_be_admin("only the admin token and the root key may do this, and users who are operators")
    }

    /// Refuses a client that may not manage access keys.
    pub fn require_key_manager(&self) -> RequestResult<Operator> {
        self.must_be_admin("only the admin token and the root key may manage access keys, and users who are operators")
    }

    /// Refuses a client that is no operator. Keep the first words of `refusal`: clients of release 0.3.0 match them.
    fn must_be_admin(&self, refusal: &'static str) -> RequestResult<Operator> {
        if self.manages_keys {
            return Ok(Operator::CHECKED);
        }
        Err(
            RequestError::refused(StatusCode::FORBIDDEN, "denied", refusal, "use the admin token")
                .with_reason(ErrorReason::NotOperator),
        )
    }
}

/// Why a signature could not be verified.
pub enum SignerError {
    Refused(S3Error),
    /// The signature is right, but a group or a policy of the key's user is disabled or missing (rule I3).
    LockedOut(String),
    Unread(ReadFault),
}

impl From<S3Error> for SignerError {
    fn from(error: S3Error) -> Self {
        Self::Refused(error)
    }
}

impl From<ReadFault> for SignerError {
    fn from(fault: ReadFault) -> Self {
        Self::Unread(fault)
    }
}

impl From<SignerError> for S3Error {
    fn from(error: SignerError) -> Self {
        match error {
            SignerError::Refused(error) => error,
            SignerError::LockedOut(why) => {
                ErrorCode::AccessDenied.because(format!("Every request is refused, because {why}. Ask an operator."))
            }
            SignerError::Unread(fault) => OperationError::Read(fault).into(),
        }
    }
}

impl From<SignerError> for RequestError {
    fn from(error: SignerError) -> Self {
        match error {
            SignerError::Refused(error) => unverified(error),
            SignerError::LockedOut(why) => Self::refused(
                StatusCode::FORBIDDEN,
                "denied",
                why,
                "ask an operator to run `holdfast why`",
            ),
            SignerError::Unread(fault) => fault.into(),
        }
    }
}

/// The name under which the registry records when an access key's secret was replaced.
pub(crate) fn key_secret_name(id: &str) -> String {
    ["key/", id].concat()
}

/// The error for a client whose credentials were revoked while its request was running.
pub fn revocation() -> RequestError {
    RequestError::refused(
        StatusCode::FORBIDDEN,
        "denied",
        "the access key was disabled or deleted, or a secret was replaced",
        "send the request again with current credentials",
    )
}

fn unverified(error: S3Error) -> RequestError {
    if error.code == ErrorCode::InvalidAccessKeyId {
        return denied("the access key does not exist or is disabled");
    }
    if matches!(error.code, ErrorCode::ExpiredToken | ErrorCode::InvalidToken) {
        return RequestError::refused(StatusCode::FORBIDDEN, "denied", error.message, "ask STS again");
    }
    if error.code == ErrorCode::RequestTimeTooSkewed {
        let advice = "correct the clock of the client or of the node";
        return RequestError::refused(StatusCode::FORBIDDEN, "clock_skew", error.message, advice);
    }
    denied(&error.message)
}

fn denied(why: &str) -> RequestError {
    RequestError::Refused {
        status: StatusCode::FORBIDDEN,
        code: "denied",
        reason: Some(ErrorReason::Unverified),
        message: format!("the signature is invalid: {why}"),
        what_to_do: "check the key id and the secret, and sign for the service s3",
    }
}
