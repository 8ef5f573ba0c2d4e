//! Requests to the source of a bucket, and what its failures mean. Nothing here retries.

use std::error::Error;

use bytes::{Bytes, BytesMut};
use holdfast_core::registry::bucket_setting_name;
use holdfast_core::types::bucket::{Bucket, Versioning};
use holdfast_core::types::ids::BucketId;
use holdfast_core::wire::request::{ReadFault, WriteError};
use holdfast_s3::error::ErrorCode::ServiceUnavailable;
use holdfast_s3::error::S3Result;
use holdfast_s3::remote;
use http::{Method, StatusCode};
use reqwest::{RequestBuilder, Response};

use crate::backend::Backend;
use crate::error::{BackendResult, OperationError};
use crate::remotes::{self, BucketSource, SourceCall};

/// A page of 1,000 keys of the greatest length, each escaped in full, is shorter.
const DOCUMENT_BYTES_MAX: usize = 16 << 20;
/// A source's message is cut to this length before it reaches logs and status.
const MESSAGE_CHARS_MAX: usize = 200;

/// The setting of a bucket that exists if its source has versions. Some stores refuse every request about versions.
const HAS_VERSIONS_SETTING: &str = "source-has-versions";

pub(crate) type ImportResult<T> = Result<T, ImportError>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ImportError {
    #[error("the source does not answer: {0}")]
    Unreachable(String),
    #[error("the source answers {}{}", .status.as_u16(), explanation(.code, .message))]
    Refused {
        status: StatusCode,
        code: String,
        message: String,
    },
    /// The text continues a sentence about the source.
    #[error("the source {0}")]
    BadAnswer(String),
    /// Holdfast cannot store what the source has.
    #[error("{0}")]
    Unsupported(String),
    #[error("the bucket's source is not set, or its remote is gone; repeat `holdfast import`")]
    NoSource,
    #[error("this cluster has failed: {}", holdfast_s3::error::S3Error::from(.0.clone()).message)]
    Cluster(OperationError),
}

fn explanation(code: &str, message: &str) -> String {
    match (code, message) {
        ("", _) => String::new(),
        (_, "") => format!(" {code}"),
        _ => format!(" {code}: {message}"),
    }
}

impl ImportError {
    /// Whether the source has proved that a key or a version does not exist (rule M7). A bare 404 proves nothing: it
    /// may come from a proxy, or mean that the bucket is gone.
    pub(super) fn is_absence(&self) -> bool {
        const CODES: [&str; 4] = [
            "NoSuchKey",
            "NoSuchVersion",
            // MinIO cannot have keys such as `a//b` or `a/../b`.
            "XMinioInvalidObjectName",
            "XMinioInvalidResourceName",
        ];
        matches!(self, Self::Refused { code, .. } if CODES.contains(&code.as_str()))
    }

    pub(super) const fn status(&self) -> Option<StatusCode> {
        match self {
            Self::Refused { status, .. } => Some(*status),
            _ => None,
        }
    }

    pub(super) fn is_throttling(&self) -> bool {
        matches!(self, Self::Refused { status, code, .. }
            if *status == StatusCode::TOO_MANY_REQUESTS || code == "SlowDown")
    }

    /// Whether the request has probably not reached the store itself, or was throttled.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self, Self::Unreachable(_)) || matches!(self.status().map(u16::from), Some(429 | 502..=504))
    }

    pub(super) fn is_not_implemented(&self) -> bool {
        matches!(
            self.status(),
            Some(StatusCode::NOT_IMPLEMENTED | StatusCode::METHOD_NOT_ALLOWED)
        )
    }
}

impl From<reqwest::Error> for ImportError {
    fn from(error: reqwest::Error) -> Self {
        let cause = std::iter::successors(error.source(), |cause| (*cause).source()).last();
        Self::Unreachable(cause.map_or_else(|| error.to_string(), ToString::to_string))
    }
}

impl From<OperationError> for ImportError {
    fn from(error: OperationError) -> Self {
        Self::Cluster(error)
    }
}

impl From<ReadFault> for ImportError {
    fn from(fault: ReadFault) -> Self {
        Self::Cluster(fault.into())
    }
}

impl From<WriteError> for ImportError {
    fn from(error: WriteError) -> Self {
        Self::Cluster(error.into())
    }
}

/// A client gets 503 for every failure of the source, because a wrong 404 or 403 would make it act (rule M7).
impl From<ImportError> for OperationError {
    fn from(error: ImportError) -> Self {
        match error {
            ImportError::Cluster(error) => error,
            error => ServiceUnavailable
                .because(format!(
                    "The bucket is being imported, and {error}. Try again, or see `holdfast import status`."
                ))
                .into(),
        }
    }
}

/// The source of one bucket.
#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    pub(super) backend: &'a Backend,
    bucket: BucketId,
    pub(crate) has_versions: bool,
}

impl<'a> Source<'a> {
    pub(crate) async fn of(backend: &'a Backend, bucket: &Bucket) -> ImportResult<Self> {
        let name = bucket_setting_name(bucket.settings.id, HAS_VERSIONS_SETTING);
        Ok(Self {
            backend,
            bucket: bucket.settings.id,
            has_versions: bucket.settings.versioning.has_versions() && backend.client.setting(&name).await?.is_some(),
        })
    }

    /// Returns the answer if it is a success.
    pub(super) async fn send(self, call: &SourceCall<'_>) -> ImportResult<Response> {
        send(remotes::source_request(self.backend, self.bucket, call).await?).await
    }

    /// A request about one version. `None`: the current one.
    pub(super) fn object_call<'k>(self, method: Method, key: &'k str, version_id: Option<&str>) -> SourceCall<'k> {
        let version_id = version_id.filter(|_| self.has_versions);
        SourceCall {
            method,
            key: Some(key),
            query: Vec::from_iter(version_id.map(|id| ("versionId", id.to_owned()))),
            headers: Vec::new(),
        }
    }
}

pub(crate) async fn set_has_versions(backend: &Backend, bucket: BucketId, has_versions: bool) -> BackendResult<()> {
    let name = bucket_setting_name(bucket, HAS_VERSIONS_SETTING);
    let value = |_: Option<&_>| has_versions.then(|| "yes".into());
    backend.client.change_setting(&name, value).await?;
    Ok(())
}

/// Asks a bucket at a remote for its versioning and object lock.
pub(crate) async fn versioning_at(backend: &Backend, source: &BucketSource) -> ImportResult<Versioning> {
    let ask = async |subresource, value: &str| {
        let call = bucket_call(vec![(subresource, value.to_owned())]);
        send(remotes::remote_request(backend, source, &call).await?).await
    };
    let is_enabled = match ask("versioning", "").await {
        Err(error) if error.is_not_implemented() => ask("max-keys", "1").await.map(|_| None)?,
        answer => parsed(answer?, remote::versioning_of).await?,
    };
    if is_enabled != Some(true) {
        return Ok(is_enabled.map_or(Versioning::Off, |_| Versioning::Suspended));
    }
    let has_lock = match ask("object-lock", "").await {
        Err(error) if error.is_not_implemented() || error.status() == Some(StatusCode::NOT_FOUND) => false,
        answer => parsed(answer?, remote::has_object_lock).await?,
    };
    Ok(if has_lock {
        Versioning::Locked
    } else {
        Versioning::Enabled
    })
}

/// Refuses a key that may not read tags or locks. A store then leaves their headers out, and every version would seem to
/// have none. The key that is asked for need not exist.
pub(crate) async fn require_rights(backend: &Backend, source: &BucketSource, has_lock: bool) -> ImportResult<()> {
    let needed = [
        ("tagging", "GetObjectTagging"),
        ("retention", "GetObjectRetention"),
        ("legal-hold", "GetObjectLegalHold"),
    ];
    for (subresource, action) in needed.into_iter().take(if has_lock { needed.len() } else { 1 }) {
        let call = SourceCall {
            key: Some("holdfast-import-probe"),
            ..bucket_call(vec![(subresource, String::new())])
        };
        match send(remotes::remote_request(backend, source, &call).await?).await {
            Err(error) if error.status() == Some(StatusCode::FORBIDDEN) => {
                return Err(ImportError::Unsupported(format!(
                    "the remote's key lacks the right s3:{action}"
                )));
            }
            Err(error) if error.is_transient() => return Err(error),
            // SeaweedFS answers 500 for the tags of a missing key.
            _ => {}
        }
    }
    Ok(())
}

pub(super) const fn bucket_call(query: Vec<(&'static str, String)>) -> SourceCall<'static> {
    SourceCall {
        method: Method::GET,
        key: None,
        query,
        headers: Vec::new(),
    }
}

async fn send(request: Option<RequestBuilder>) -> ImportResult<Response> {
    let response = request.ok_or(ImportError::NoSource)?.send().await?;
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    let (code, message) = remote::error_of(&document(response).await?).unwrap_or_default();
    let [code, message] = [code, message].map(|text| text.chars().take(MESSAGE_CHARS_MAX).collect::<String>());
    // AWS and MinIO have no code of its own for this.
    if message.contains("stored using a form of Server Side Encryption") {
        let why = "the object is encrypted by a customer's key (SSE-C), so only a client that has this key can copy it";
        return Err(ImportError::Unsupported(why.into()));
    }
    let message = message.trim_end_matches('.').to_owned();
    Err(ImportError::Refused { status, code, message })
}

/// Reads and parses the XML of an answer.
pub(super) async fn parsed<T>(response: Response, parse: fn(&[u8]) -> S3Result<T>) -> ImportResult<T> {
    parse(&document(response).await?).map_err(|error| {
        let why = error.message.split_once(": ").map_or(&*error.message, |(_, why)| why);
        let why = why.trim_end_matches("; nothing was changed.");
        ImportError::BadAnswer(format!("sends a document that is not S3's: {why}"))
    })
}

async fn document(mut response: Response) -> ImportResult<Bytes> {
    let mut document = BytesMut::new();
    while let Some(piece) = response.chunk().await? {
        if document.len() + piece.len() > DOCUMENT_BYTES_MAX {
            return Err(ImportError::BadAnswer("sends a document of more than 16 MiB".into()));
        }
        document.extend_from_slice(&piece);
    }
    Ok(document.freeze())
}
