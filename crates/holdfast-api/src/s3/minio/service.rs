//! Carries out a MinIO admin call: decrypts its body, runs its handler, and encrypts the answer. A gateway forwards an
//! encrypted call to a node, which does the same.
//!
//! **Invariant**: the client is authorized again after each wait, so a delayed request ends with its key's rights.

use std::sync::{Arc, Weak};

use futures_util::future::BoxFuture;
use holdfast_core::wire::request::ReadFault;
use holdfast_node::cluster::{FORWARDED_BYTES_MAX, ForwardedRequests};
use holdfast_node::random::random_bytes;
use holdfast_objects::access::authentication::revocation;
use holdfast_objects::access::tickets::LONG_REQUESTS;
use holdfast_objects::access::{Authenticator, Caller, ForwardedSource, RequestSource};
use holdfast_objects::admin::sealed_requests::{forward, own_secret, serve_forwarded};
use holdfast_s3::encoding::url::Parameters;
use holdfast_s3::error::ErrorCode::{NotImplemented, ServiceUnavailable};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::calls::{AdminCall, CALLS, SET_CONFIG, Sealed};
use super::errors::{MinioError, MinioResult};
use super::input::CallInput;
use super::queue::{DerivationQueue, QueuePlace};
use super::sealing::{KeyRecipe, SealingKey};

/// An admin call. Between gateway and node, it and its [`AdminAnswer`] travel as a line of JSON and the body.
#[derive(Serialize, Deserialize)]
pub(super) struct AdminRequest {
    /// The path of the MinIO admin call.
    pub(super) call: String,
    pub(super) query: String,
    /// Identifies the client, in a form that becomes invalid when the client's secret is replaced.
    pub(super) ticket: String,
    /// The facts about the client's request that policy conditions test.
    pub(super) source: ForwardedSource,
    #[serde(skip)]
    pub(super) body: Vec<u8>,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct AdminAnswer {
    pub(super) status: u16,
    /// The error code for the audit record, which also gets `subject` and `detail`.
    pub(super) error: String,
    pub(super) subject: String,
    pub(super) detail: String,
    #[serde(skip)]
    pub(super) body: Vec<u8>,
}

impl From<MinioError> for AdminAnswer {
    fn from(error: MinioError) -> Self {
        let body = json!({ "Code": error.code, "Message": error.message });
        Self {
            status: error.status.as_u16(),
            error: error.code.to_owned(),
            body: body.to_string().into_bytes(),
            ..Self::default()
        }
    }
}

pub(in crate::s3) struct MinioAdmin {
    authenticator: Authenticator,
    queue: DerivationQueue,
}

impl MinioAdmin {
    /// Starts the admin service, which answers gateways' forwarded calls for as long as it lives.
    pub(in crate::s3) fn start(authenticator: Authenticator) -> Arc<Self> {
        let queue = DerivationQueue::new();
        let admin = Arc::new(Self { authenticator, queue });
        let weak: Weak<Self> = Arc::downgrade(&admin);
        serve_forwarded(admin.authenticator.backend(), weak);
        admin
    }

    pub(super) async fn execute(
        &self,
        call: &AdminCall,
        request: &AdminRequest,
        source: &RequestSource,
    ) -> AdminAnswer {
        let audited = Mutex::default();
        let outcome = Box::pin(self.try_execute(call, request, source, &audited)).await;
        let mut answer = outcome.unwrap_or_else(AdminAnswer::from);
        let [subject, detail] = audited.into_inner();
        // An empty subject changes nothing: a forwarded call's response already has what the node recorded.
        if !subject.is_empty() {
            (answer.subject, answer.detail) = (subject, detail);
        }
        answer
    }

    async fn try_execute(
        &self,
        call: &AdminCall,
        request: &AdminRequest,
        source: &RequestSource,
        audited: &Mutex<[String; 2]>,
    ) -> MinioResult<AdminAnswer> {
        let backend = self.authenticator.backend();
        let mut caller = self.authorized(call, request, source).await?;
        let place = (call.sealed != Sealed::Nothing).then(|| self.queue.enter(caller.tenant(), caller.manages_keys()));
        let (place, mut key) = (place.transpose()?, None);
        let is_request_sealed = matches!(call.sealed, Sealed::Request | Sealed::Both);
        if let Some(place) = &place {
            if backend.server.node().is_none() {
                let message = joined(&json!(request), &request.body);
                let answer = forward(backend, &caller, message).await?;
                let (head, body) = parted(&answer);
                let answer: AdminAnswer = serde_json::from_slice(head).map_err(|_| ReadFault::Damaged)?;
                return Ok(AdminAnswer { body, ..answer });
            }
            let recipe = if is_request_sealed {
                KeyRecipe::of(&request.body).ok_or_else(not_sealed)?
            } else {
                KeyRecipe::with_salt(random_bytes())
            };
            key = Some(self.derive(place, &caller, recipe).await?);
            caller = self.authorized(call, request, source).await?;
        }
        let opened = match &key {
            Some(key) if is_request_sealed => Some(key.open(&request.body).ok_or_else(not_sealed)?),
            _ => None,
        };
        let input = CallInput {
            backend,
            caller: &caller,
            query: Parameters::parse(Some(&request.query))?,
            body: opened.as_deref().unwrap_or(&request.body),
            audited,
        };
        let reply = (call.run)(&input).await?;
        Ok(AdminAnswer {
            status: call.success.as_u16(),
            body: match key {
                Some(key) if call.sealed != Sealed::Request => key.seal(random_bytes(), reply.as_bytes()),
                _ => reply.into_bytes(),
            },
            ..AdminAnswer::default()
        })
    }

    /// Authorizes the call again, and returns the client with the rights that it has now.
    async fn authorized(
        &self,
        call: &AdminCall,
        request: &AdminRequest,
        source: &RequestSource,
    ) -> MinioResult<Caller> {
        let redeeming = self
            .authenticator
            .redeem(&request.ticket, LONG_REQUESTS, source.clone());
        let caller = Box::pin(redeeming).await?.ok_or_else(revocation)?;
        call.authorize(self.authenticator.backend(), &caller)?;
        Ok(caller)
    }

    async fn derive(&self, place: &QueuePlace, caller: &Caller, recipe: KeyRecipe) -> MinioResult<SealingKey> {
        let secret = own_secret(self.authenticator.backend(), caller).await?;
        let key = self.queue.run(place, move || recipe.derive(&secret)).await.flatten();
        let message = "This server is stopping, or lacks 64 MiB of memory for a sealed request. Use another node.";
        key.ok_or_else(|| ServiceUnavailable.because(message).into())
    }

    /// Runs a call that a gateway has forwarded. It may ask only for changes that it could make if it had the secret.
    async fn execute_forwarded(&self, message: &[u8]) -> MinioResult<AdminAnswer> {
        let (head, body) = parted(message);
        let request: AdminRequest = serde_json::from_slice(head).map_err(|_| ReadFault::Damaged)?;
        let call = CALLS.iter().find(|call| call.path == request.call);
        let Some(call) = call.filter(|call| call.sealed != Sealed::Nothing && call.path != SET_CONFIG) else {
            let message = "A gateway cannot forward this call. Send it to a node.";
            return Err(NotImplemented.because(message).into());
        };
        let source = RequestSource::from(&request.source);
        let request = AdminRequest { body, ..request };
        Ok(self.execute(call, &request, &source).await)
    }
}

impl ForwardedRequests for MinioAdmin {
    fn answer(self: Arc<Self>, request: Vec<u8>) -> BoxFuture<'static, Vec<u8>> {
        Box::pin(async move {
            let answer = self.execute_forwarded(&request).await.unwrap_or_else(AdminAnswer::from);
            let message = joined(&json!(answer), &answer.body);
            if message.len() <= FORWARDED_BYTES_MAX {
                return message;
            }
            let too_long = "The answer has more than the 7 MiB that a gateway can pass on. Ask a node";
            let refusal = AdminAnswer::from(MinioError::invalid(too_long));
            joined(&json!(refusal), &refusal.body)
        })
    }
}

fn not_sealed() -> MinioError {
    MinioError::invalid(
        "The body is damaged, or not sealed with the secret of this key. Send it with mc or an admin SDK",
    )
}

fn joined(head: &Value, body: &[u8]) -> Vec<u8> {
    [format!("{head}\n").as_bytes(), body].concat()
}

fn parted(message: &[u8]) -> (&[u8], Vec<u8>) {
    let mut parts = message.splitn(2, |byte| *byte == b'\n');
    (
        parts.next().unwrap_or_default(),
        parts.next().unwrap_or_default().to_vec(),
    )
}
