//! Requests to the target of a bucket, and what their failures mean. Only the parts and the completion of an upload are
//! retried here, so that one failure does not restart it. The queue retries everything else.
//!
//! **Invariant**: only this module and its probes write to a remote, only on a node, and only within the bucket that the
//! rules name.

use std::sync::Arc;

use bytes::Bytes;
use futures_core::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use holdfast_core::types::ids::BucketId;
use holdfast_node::cluster::remotes::REMOTE_ADDRESSES;
use holdfast_remote::{FailureClass, RemoteClient, RemoteError, RemoteRequest, StoreRefusal};
use holdfast_s3::configuration::replication::ReplicationRules;
use holdfast_s3::encoding::headers;
use holdfast_s3::error::S3Error;
use holdfast_s3::portable::REPLICA_PARAMETER;
use http::{HeaderMap, Method, StatusCode};
use parking_lot::Mutex;

use crate::backend::Backend;
use crate::error::OperationError;
use crate::features::imports::state::Amount;
use crate::features::remotes;

/// The header in which a replicating bucket names itself to `HeadBucket`. That same bucket answers with [`ITSELF`].
pub const ORIGIN_HEADER: &str = "x-holdfast-origin";
pub const ITSELF: &str = "itself";
/// The header in which a bucket answers [`ORIGIN_HEADER`] with its own [`origin_id`]. Release 0.4.0 does not.
pub const TARGET_HEADER: &str = "x-holdfast-target";

/// The most characters of a replication's error message in logs and in the status.
const MESSAGE_CHARS_MAX: usize = 300;

pub(super) type SendResult<T> = Result<T, SendError>;

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum SendError {
    /// A failure of the target that probably concerns all keys.
    #[error("{0}")]
    Target(String),
    /// A failure of the target during a write that may still take effect.
    #[error("{0}")]
    Unanswered(String),
    #[error("{0}")]
    Retry(String),
    /// The key is refused, and no retry will succeed until somebody acts.
    #[error("{why}")]
    Refused {
        why: String,
        /// If a replica has refused single versions of the key, this counts the versions and deletions that it accepted.
        accepted: Option<Amount>,
    },
    /// The key must be sent alone, because it is too large for a batch, or must be read again.
    #[error("the key changes while it is sent")]
    Alone,
}

impl SendError {
    /// Builds the error for a key of which the replication target accepts no version.
    pub(super) const fn refused(why: String) -> Self {
        Self::Refused { why, accepted: None }
    }

    pub(super) const fn blames_target(&self) -> bool {
        matches!(self, Self::Target(_) | Self::Unanswered(_))
    }
}

impl From<OperationError> for SendError {
    fn from(error: OperationError) -> Self {
        Self::Retry(shortened(&format!(
            "this cluster has failed: {}",
            S3Error::from(error).message
        )))
    }
}

impl From<RemoteError> for SendError {
    fn from(error: RemoteError) -> Self {
        let refusal = match error {
            RemoteError::Unsendable => return Self::refused(error.to_string()),
            RemoteError::NoAnswer { cause, .. } => {
                return Self::Target(shortened(&format!("the target does not answer: {cause}")));
            }
            RemoteError::Refused(refusal) => refusal,
        };
        let (status, (code, message)) = (refusal.status.as_u16(), refusal.summary());
        let answer = format!("the target answers {status} {code}");
        let why = shortened(format!("{}: {message}", answer.trim_end()).trim_end_matches([':', ' ']));
        match (refusal.class(), status) {
            (FailureClass::Throttled | FailureClass::Unavailable | FailureClass::Misconfigured, _) | (_, 409) => {
                Self::Target(why)
            }
            // Retries the key, because a multipart upload is gone if the answer to its completion was lost.
            _ if code == "NoSuchUpload" => Self::Retry(why),
            (FailureClass::Transient, _) | (_, 200) => Self::Retry(why),
            _ => Self::refused(why),
        }
    }
}

pub(super) fn shortened(message: &str) -> String {
    message.trim_end_matches('.').chars().take(MESSAGE_CHARS_MAX).collect()
}

/// A bucket's globally unique id, which consists of its cluster's id and its own.
pub fn origin_id(backend: &Backend, bucket: BucketId) -> String {
    format!("{:.32}/{bucket}", backend.cluster_id())
}

/// The kind of a replication target, according to its answer to `HeadBucket`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TargetKind {
    Missing,
    Forbidden,
    Plain,
    Replica,
    Promoted,
    Itself,
}

#[derive(Default)]
pub(super) struct TargetCall<'a> {
    pub(super) method: Method,
    /// The object's key, or empty for a request to the bucket itself.
    pub(super) key: &'a str,
    pub(super) query: Vec<(&'static str, String)>,
    pub(super) headers: Vec<(String, String)>,
    pub(super) body: Option<BoxStream<'static, SendResult<Bytes>>>,
    /// A request body that is in memory, as an alternative to the stream in `body`.
    pub(super) pieces: Vec<Bytes>,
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
        let refusal = StoreRefusal::new(self.status, self.headers.clone(), self.body.clone());
        RemoteError::Refused(Box::new(refusal)).into()
    }
}

#[derive(Clone)]
pub(super) struct ReplicationTarget {
    pub(super) backend: Arc<Backend>,
    pub(super) rules: Arc<ReplicationRules>,
}

impl ReplicationTarget {
    /// Sends a request, and returns the answer whatever its status. A failing body aborts the request with its error.
    pub(super) async fn send(&self, call: TargetCall<'_>) -> SendResult<TargetAnswer> {
        exchange(&self.backend, &self.rules, call).await
    }

    pub(super) async fn client(&self) -> SendResult<RemoteClient> {
        client(&self.backend, &self.rules).await
    }

    pub(super) async fn stores_tags(&self) -> SendResult<bool> {
        Ok(!self.client().await?.connection.options.no_tags)
    }
}

/// Returns the kind of the target, and its identity if it is a Holdfast bucket that names one.
pub(super) async fn identify_target(
    backend: &Backend,
    rules: &ReplicationRules,
    bucket: BucketId,
) -> SendResult<(TargetKind, Option<String>)> {
    let call = TargetCall {
        method: Method::HEAD,
        headers: vec![(ORIGIN_HEADER.into(), origin_id(backend, bucket))],
        ..TargetCall::default()
    };
    let answer = exchange(backend, rules, call).await?;
    match answer.status {
        StatusCode::NOT_FOUND => return Ok((TargetKind::Missing, None)),
        StatusCode::FORBIDDEN => return Ok((TargetKind::Forbidden, None)),
        _ => {}
    }
    let answered = answer.successful()?.headers;
    let kind = match headers::value(&answered, REPLICA_PARAMETER).as_deref() {
        None => TargetKind::Plain,
        Some("open") => TargetKind::Replica,
        Some("promoted") => TargetKind::Promoted,
        Some(ITSELF) => TargetKind::Itself,
        Some(_) => {
            let why = "the target is a replica of an unknown kind; upgrade this cluster";
            return Err(SendError::Target(why.into()));
        }
    };
    Ok((kind, headers::value(&answered, TARGET_HEADER).map(|id| shortened(&id))))
}

/// The stored address of the rules' remote, with the id of its access key.
pub(super) fn remote_address(backend: &Backend, rules: &ReplicationRules) -> Option<Arc<str>> {
    let name = [REMOTE_ADDRESSES, &rules.remote].concat();
    backend.client.registry().setting(&name).cloned()
}

async fn client(backend: &Backend, rules: &ReplicationRules) -> SendResult<RemoteClient> {
    let client = remotes::client(backend, &rules.remote).await?;
    client.ok_or_else(|| SendError::Target(format!("the remote {} is gone; set it again", rules.remote)))
}

/// Whether a failed write may still take effect. A proxy answers 502 or 504 when it has lost the store's answer.
fn may_take_effect(error: &RemoteError) -> bool {
    match error {
        RemoteError::Unsendable => false,
        RemoteError::NoAnswer { may_have_arrived, .. } => *may_have_arrived,
        RemoteError::Refused(refusal) => matches!(refusal.status.as_u16(), 502 | 504),
    }
}

async fn exchange(backend: &Backend, rules: &ReplicationRules, call: TargetCall<'_>) -> SendResult<TargetAnswer> {
    let client = client(backend, rules).await?;
    let is_write = !call.method.is_safe();
    let is_of_upload = !call.pieces.is_empty() && call.query.iter().any(|(name, _)| *name == "uploadId");
    let request = RemoteRequest {
        method: call.method,
        bucket: rules.target_bucket.clone(),
        key: call.key.to_owned(),
        query: Vec::from_iter(call.query.into_iter().map(|(name, value)| (name.to_owned(), value))),
        headers: call.headers,
        body: call.pieces,
    };
    let body_error = Arc::new(Mutex::new(None));
    let outcome = match call.body {
        Some(body) => {
            let body_error = Arc::clone(&body_error);
            let body = body.map_err(move |error| std::io::Error::other(body_error.lock().insert(error).clone()));
            client.send_stream(request, body.boxed()).await
        }
        None if is_of_upload => client.send(request).await,
        None => client.without_retries().send(request).await,
    };
    body_error.lock().take().map_or(Ok(()), Err)?;
    match outcome {
        Ok(mut response) => Ok(TargetAnswer {
            status: response.status(),
            headers: std::mem::take(response.headers_mut()),
            body: response.bytes().await.map_err(RemoteError::from)?,
        }),
        Err(error) if is_write && may_take_effect(&error) => {
            Err(SendError::Unanswered(SendError::from(error).to_string()))
        }
        Err(RemoteError::Refused(refusal)) if !refusal.status.is_success() => {
            let StoreRefusal {
                status,
                mut headers,
                body,
                region,
                ..
            } = *refusal;
            // Keeps the region header only if the remote client has found that it names another region than ours.
            if region.is_none() {
                headers.remove("x-amz-bucket-region");
            }
            Ok(TargetAnswer { status, headers, body })
        }
        Err(error) => Err(error.into()),
    }
}
