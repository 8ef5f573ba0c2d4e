//! Requests to the target of a bucket, and what their failures mean. Nothing here retries.
//!
//! **Invariant**: only this module writes to a remote, only on a node, and only within the bucket that the rules name.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_core::stream::BoxStream;
use futures_util::StreamExt;
use holdfast_core::types::ids::BucketId;
use holdfast_node::clock::unix_s;
use holdfast_node::cluster::remotes::SourceRead;
use holdfast_s3::configuration::replication::ReplicationRules;
use holdfast_s3::encoding::headers;
use holdfast_s3::error::S3Error;
use holdfast_s3::portable::REPLICA_PARAMETER;
use holdfast_s3::remote;
use holdfast_s3::signature::sign::RequestSigner;
use http::{HeaderMap, Method, Request, StatusCode};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::backend::Backend;
use crate::error::OperationError;

/// The header in which a sender names itself to `HeadBucket`. The bucket of that name answers with [`ITSELF`].
pub const ORIGIN_HEADER: &str = "x-holdfast-origin";
pub const ITSELF: &str = "itself";

/// A request fails when no byte has moved for this long. It has no total timeout, because a body may have any size.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
/// The same for a `HEAD`, so that a target that hangs soon shows as a failure.
const HEAD_TIMEOUT: Duration = Duration::from_secs(15);
/// A page of 1,000 versions with the longest keys and headers is shorter.
const ANSWER_BYTES_MAX: usize = 64 << 20;
/// A message is cut to this length before it reaches logs and status.
const MESSAGE_CHARS_MAX: usize = 300;

pub(super) type SendResult<T> = Result<T, SendError>;

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum SendError {
    /// The failure probably concerns all keys.
    #[error("{0}")]
    Target(String),
    #[error("{0}")]
    Retry(String),
    /// No retry of this key will succeed until somebody acts.
    #[error("{0}")]
    Refused(String),
    /// The key is too large for a batch, or must be read again.
    #[error("the key changes while it is sent")]
    Alone,
}

impl From<OperationError> for SendError {
    fn from(error: OperationError) -> Self {
        Self::Retry(shortened(&format!(
            "this cluster has failed: {}",
            S3Error::from(error).message
        )))
    }
}

impl From<reqwest::Error> for SendError {
    fn from(error: reqwest::Error) -> Self {
        let cause = std::iter::successors(error.source(), |cause| (*cause).source()).last();
        let cause = cause.map_or_else(|| error.to_string(), ToString::to_string);
        Self::Target(shortened(&format!("the target does not answer: {cause}")))
    }
}

pub(super) fn shortened(message: &str) -> String {
    message.trim_end_matches('.').chars().take(MESSAGE_CHARS_MAX).collect()
}

/// The name of a bucket among those of all clusters.
pub fn origin_id(backend: &Backend, bucket: BucketId) -> String {
    format!("{:.32}/{bucket}", backend.cluster_id())
}

/// What `HeadBucket` says of the target.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TargetKind {
    Missing,
    Plain,
    Replica,
    Promoted,
    Itself,
}

#[derive(Default)]
pub(super) struct TargetCall<'a> {
    pub(super) method: Method,
    /// Empty for the bucket itself.
    pub(super) key: &'a str,
    pub(super) query: Vec<(&'static str, String)>,
    pub(super) headers: Vec<(String, String)>,
    pub(super) body: Option<BoxStream<'static, SendResult<Bytes>>>,
}

pub(super) struct TargetAnswer {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

impl TargetAnswer {
    pub(super) fn successful(self) -> SendResult<Self> {
        if self.status.is_success() {
            Ok(self)
        } else {
            Err(self.error())
        }
    }

    pub(super) fn error(&self) -> SendError {
        let (status, (code, message)) = (self.status.as_u16(), remote::error_of(&self.body).unwrap_or_default());
        let why = shortened(format!("the target answers {status} {code}: {message}").trim_end_matches([':', ' ']));
        match (status, code.as_str()) {
            (301 | 307 | 409 | 429 | 502..=504, _)
            | (_, "NoSuchBucket" | "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "RequestTimeTooSkewed") => {
                SendError::Target(why)
            }
            (200 | 500, _) | (_, "RequestTimeout" | "IncompleteBody" | "BadDigest") => SendError::Retry(why),
            _ => SendError::Refused(why),
        }
    }
}

#[derive(Clone)]
pub(super) struct ReplicationTarget {
    pub(super) backend: Arc<Backend>,
    pub(super) rules: Arc<ReplicationRules>,
}

impl ReplicationTarget {
    /// Returns the answer whatever its status. If the body fails, the request is aborted and its error returned.
    pub(super) async fn send(&self, call: TargetCall<'_>) -> SendResult<TargetAnswer> {
        exchange(&self.backend, &self.rules, call).await
    }
}

pub(super) async fn target_kind(
    backend: &Backend,
    rules: &ReplicationRules,
    bucket: BucketId,
) -> SendResult<TargetKind> {
    let call = TargetCall {
        method: Method::HEAD,
        headers: vec![(ORIGIN_HEADER.into(), origin_id(backend, bucket))],
        ..TargetCall::default()
    };
    let answer = exchange(backend, rules, call).await?;
    match answer.status {
        StatusCode::NOT_FOUND => return Ok(TargetKind::Missing),
        StatusCode::FORBIDDEN => {
            let why = "the target answers 403: check the remote's key, which also needs s3:ListBucket";
            return Err(SendError::Target(why.into()));
        }
        _ => {}
    }
    match headers::value(&answer.successful()?.headers, REPLICA_PARAMETER).as_deref() {
        None => Ok(TargetKind::Plain),
        Some("open") => Ok(TargetKind::Replica),
        Some("promoted") => Ok(TargetKind::Promoted),
        Some(ITSELF) => Ok(TargetKind::Itself),
        Some(_) => Err(SendError::Target(
            "the target is a replica of an unknown kind; upgrade this cluster".into(),
        )),
    }
}

async fn signed(
    backend: &Backend,
    rules: &ReplicationRules,
    call: &mut TargetCall<'_>,
) -> SendResult<reqwest::RequestBuilder> {
    let name = &rules.remote;
    let remote = backend.client.remote(name).await.map_err(OperationError::from)?;
    let remote = remote.ok_or_else(|| SendError::Target(format!("the remote {name} is gone; set it again")))?;
    let http = backend.remote_clients.for_writes(name, &remote.address);
    let http = http.map_err(|error| SendError::Target(format!("the remote {name} is unusable: {error}")))?;
    let address = SourceRead {
        is_head: false,
        key: call.key.to_owned(),
        query: Vec::from_iter(call.query.drain(..).map(|(name, value)| (name.to_owned(), value))),
        headers: Vec::new(),
    };
    let unsendable = || SendError::Refused("the key or its metadata cannot be sent in an HTTP request".into());
    let url = address
        .url(&remote.address.url, &rules.target_bucket)
        .ok_or_else(unsendable)?;
    let mut request = Request::builder().method(call.method.clone()).uri(&url);
    for (name, value) in call.headers.drain(..) {
        request = request.header(name, value);
    }
    let (mut head, ()) = request.body(()).map_err(|_| unsendable())?.into_parts();
    let signer = RequestSigner {
        key_id: &remote.address.key_id,
        secret: &remote.secret,
        region: &remote.address.region,
        now_s: unix_s(),
    };
    signer.sign(&mut head).map_err(|_| unsendable())?;
    Ok(http.request(head.method, url).headers(head.headers))
}

async fn exchange(backend: &Backend, rules: &ReplicationRules, mut call: TargetCall<'_>) -> SendResult<TargetAnswer> {
    let mut request = signed(backend, rules, &mut call).await?;
    let (moved_at, body_error) = (Arc::new(Mutex::new(Instant::now())), Arc::new(Mutex::new(None)));
    if let Some(body) = call.body {
        let (moved_at, body_error) = (Arc::clone(&moved_at), Arc::clone(&body_error));
        request = request.body(reqwest::Body::wrap_stream(body.inspect(move |piece| {
            *moved_at.lock() = Instant::now();
            *body_error.lock() = piece.as_ref().err().cloned();
        })));
    }
    let answer = async {
        let (mut response, mut body) = (request.send().await?, BytesMut::new());
        while let Some(piece) = response.chunk().await? {
            *moved_at.lock() = Instant::now();
            if body.len() + piece.len() > ANSWER_BYTES_MAX {
                return Err(SendError::Target(
                    "the target sends an answer of more than 64 MiB".into(),
                ));
            }
            body.extend_from_slice(&piece);
        }
        Ok(TargetAnswer {
            status: response.status(),
            headers: std::mem::take(response.headers_mut()),
            body: body.freeze(),
        })
    };
    let limit = if call.method == Method::HEAD {
        HEAD_TIMEOUT
    } else {
        IDLE_TIMEOUT
    };
    let deadline = || *moved_at.lock() + limit;
    let idle = async {
        while Instant::now() < deadline() {
            sleep_until(deadline()).await;
        }
    };
    let answer = tokio::select! {
        answer = answer => answer,
        () = idle => Err(SendError::Target(format!("the target has been silent for {} s", limit.as_secs()))),
    };
    let body_error = body_error.lock().take();
    body_error.map_or(answer, Err)
}
