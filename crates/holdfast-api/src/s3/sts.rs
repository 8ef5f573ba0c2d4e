//! The Security Token Service on the S3 port. S3 itself has no `POST /`, and no parameter `Action`.

use axum::body::{Body, Bytes, to_bytes};
use holdfast_node::clock::unix_ms;
use holdfast_objects::access::sts::id_token::WebIdentity;
use holdfast_objects::access::sts::issue::WantedKey;
use holdfast_objects::access::{Caller, RequestSource};
use holdfast_objects::error::OperationError;
use holdfast_s3::error::ErrorCode::{AccessDenied, ValidationError};
use holdfast_s3::error::S3Result;
use holdfast_s3::model::names::ACCOUNT;
use holdfast_s3::response::sts::CallerIdentity;
use holdfast_s3::response::{S3Response, sts as response};
use holdfast_s3::sts::{REQUEST_BYTES_MAX, StsAction, StsRequest};
use http::request::Parts;
use http::{Method, Response};
use tokio::time::timeout;

use super::S3App;
use super::memory_budget::RECEIVE_WITHIN;
use crate::http::{AccessLogEntry, BodyError, RequestBody};
use crate::problem::Problem;

impl S3App {
    pub(super) async fn sts(
        &self,
        head: &Parts,
        source: RequestSource,
        body: RequestBody,
        log: &AccessLogEntry,
    ) -> Response<Body> {
        if head.method == Method::OPTIONS {
            log.note().identify("Preflight", None);
            return response::preflight(&head.headers).map(Body::from);
        }
        let answer = self.try_sts(head, source, body, log).await;
        answer
            .inspect_err(|error| {
                log.note()
                    .audit(|record| error.code.name().clone_into(&mut record.error))
            })
            .unwrap_or_else(|error| response::error(&error, log.request_id()))
            .map(Body::from)
    }

    async fn try_sts(
        &self,
        head: &Parts,
        source: RequestSource,
        body: RequestBody,
        log: &AccessLogEntry,
    ) -> S3Result<S3Response> {
        let body = read_form(body).await?;
        let request = StsRequest::parse(head, &body)?;
        log.note().identify(request.action_name, None);
        source.audit(|record| record.subject = format!("{:.256}", request.role.as_deref().unwrap_or_default()));
        let wanted = WantedKey {
            is_assume_role: request.action == StsAction::AssumeRole,
            role: request.role.as_deref(),
            name: &request.session_name,
            duration_s: request.duration_s,
            policy: request.policy.as_deref(),
        };
        let (token, web) = if request.action == StsAction::AssumeRoleWithWebIdentity {
            // An eavesdropper could use the provider's token, so it needs a private connection like the
            // admin token.
            self.authenticator
                .require_private(&source)
                .map_err(Problem::from)
                .map_err(|refusal| AccessDenied.because(format!("{}: {}", refusal.message, refusal.what_to_do)))?;
            let all = self.authenticator.providers().await.map_err(OperationError::Read)?;
            let who = WebIdentity::verify(&self.backend, all, &request.web_token).await?;
            (wanted.for_web(&self.authenticator, &who, &source).await?, Some(who))
        } else {
            let signature = StsRequest::signature(head, &body, unix_ms() / 1000)?;
            let (caller, _) = self
                .authenticator
                .signer(&signature, Some(request.action_name), source.clone())
                .await?;
            log.note()
                .identify(request.action_name, Some(caller.principal().to_owned()));
            source.audit_client(&caller);
            if request.action == StsAction::GetCallerIdentity {
                return Ok(response::caller_identity(&identity(&caller), log.request_id()));
            }
            (wanted.for_key(&self.authenticator, &caller).await?, None)
        };
        let (key, holder) = self.authenticator.issue(token).await?;
        log.note()
            .identify(request.action_name, Some(holder.principal().to_owned()));
        source.audit_client(&holder);
        let web = web.as_ref().map(|who| {
            [
                &who.provider.config.issuer,
                &who.provider.config.client_id,
                &who.subject,
            ]
            .map(String::as_str)
        });
        Ok(response::issued(
            &request,
            &key,
            &identity(&holder),
            web,
            log.request_id(),
        ))
    }
}

/// The body of a request of STS or IAM. It is read before the client is known, because the signature covers it.
pub(super) async fn read_form(body: RequestBody) -> S3Result<Bytes> {
    let body = timeout(RECEIVE_WITHIN, to_bytes(Body::new(body), REQUEST_BYTES_MAX)).await;
    body.map_err(|_| BodyError::Stalled)?
        .map_err(|_| ValidationError.because("The form must arrive whole, and may have 64 KiB."))
}

fn identity(caller: &Caller) -> CallerIdentity {
    let arn = match caller.temporary() {
        Some(key) if !caller.roles().is_empty() => {
            format!(
                "arn:aws:sts::{ACCOUNT}:assumed-role/{}/{}",
                caller.roles().join(","),
                key.token.name
            )
        }
        // Any other caller gets the same ARN as in the policy condition `aws:PrincipalArn`.
        _ => format!(
            "arn:aws:iam::{ACCOUNT}:user/{}",
            caller.user().unwrap_or(caller.principal())
        ),
    };
    CallerIdentity {
        user_id: caller.principal().to_owned(),
        arn,
    }
}
