//! Requests to the source of a bucket, and what their failures mean. The import pass or the client retries them.

use holdfast_core::registry::bucket_setting_name;
use holdfast_core::types::bucket::{Bucket, Versioning};
use holdfast_core::types::ids::BucketId;
use holdfast_core::wire::request::{ReadFault, WriteError};
use holdfast_remote::{FailureClass, RemoteError};
use holdfast_s3::error::ErrorCode::{InvalidRequest, ServiceUnavailable};
use holdfast_s3::error::S3Result;
use holdfast_s3::remote;
use http::{Method, StatusCode};
use reqwest::Response;

use crate::backend::Backend;
use crate::error::{BackendResult, OperationError};
use crate::features::remotes::{self, BucketSource, SourceCall, SourceRequest};

/// The bucket setting that exists if the source has versions. Some stores refuse every request about versions.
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
    /// The source's answer is invalid. The text completes a sentence that begins with "the source".
    #[error("the source {0}")]
    BadAnswer(String),
    /// The source has something that Holdfast cannot store.
    #[error("{0}")]
    Unsupported(String),
    #[error("the bucket's source is not set, or its remote is gone; repeat `holdfast import`")]
    NoSource,
    #[error("this cluster has failed: {}", holdfast_s3::error::S3Error::from(.0.clone()).message)]
    Cluster(OperationError),
}

fn explanation(code: &str, message: &str) -> String {
    match (code, message) {
        ("", "") => String::new(),
        ("", _) => format!(": {message}"),
        (_, "") => format!(" {code}"),
        _ => format!(" {code}: {message}"),
    }
}

impl ImportError {
    fn class(&self) -> Option<FailureClass> {
        match self {
            Self::Refused { status, code, .. } => Some(FailureClass::of(*status, code)),
            Self::Unreachable(_) => Some(FailureClass::Unavailable),
            _ => None,
        }
    }

    /// Whether the source has proved that a key or a version does not exist (rule M7).
    pub(super) fn is_absence(&self) -> bool {
        self.class() == Some(FailureClass::Absent)
    }

    /// Whether the source has refused the request for a reason that no retry changes.
    pub(super) fn is_lasting_refusal(&self) -> bool {
        self.status().is_some_and(|status| status.is_client_error())
            && !self.class().is_some_and(FailureClass::is_retryable)
    }

    pub(super) const fn status(&self) -> Option<StatusCode> {
        match self {
            Self::Refused { status, .. } => Some(*status),
            _ => None,
        }
    }

    pub(super) fn is_throttling(&self) -> bool {
        self.class() == Some(FailureClass::Throttled)
    }

    /// Whether the request has probably not reached the source's store, or was throttled, so that a retry may help.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self.class(), Some(FailureClass::Throttled | FailureClass::Unavailable))
    }

    pub(super) fn is_not_implemented(&self) -> bool {
        self.class() == Some(FailureClass::Unimplemented)
    }
}

impl From<RemoteError> for ImportError {
    fn from(error: RemoteError) -> Self {
        match error {
            RemoteError::Unsendable => {
                let why = "This key is not read from the source, because its `..` could lead to another bucket.";
                Self::Cluster(InvalidRequest.because(why).into())
            }
            RemoteError::NoAnswer { cause, .. } => Self::Unreachable(cause),
            // Recognises an SSE-C object by the message, because AWS and MinIO have no error code for it.
            RemoteError::Refused(refusal)
                if refusal
                    .message
                    .contains("stored using a form of Server Side Encryption") =>
            {
                let why = "the object is encrypted by a customer's key (SSE-C), so only a client that has this key can copy it";
                Self::Unsupported(why.into())
            }
            RemoteError::Refused(refusal) => {
                let (status, (code, message)) = (refusal.status, refusal.summary());
                Self::Refused { status, code, message }
            }
        }
    }
}

impl From<reqwest::Error> for ImportError {
    fn from(error: reqwest::Error) -> Self {
        RemoteError::from(error).into()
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

    /// Sends a request to the source once. Any answer but a success is an error.
    pub(super) async fn send(self, call: &SourceCall<'_>) -> ImportResult<Response> {
        send(remotes::source_request(self.backend, self.bucket, call).await?).await
    }

    /// Builds a request to the source about one version, or about the current one if `version_id` is `None`.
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

/// Refuses an access key that may not read tags or locks: a store would leave their headers out, and every version
/// would seem to have none. The probed object need not exist.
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
            // Ignores other errors, because SeaweedFS answers 500 for the tags of a missing key.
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

async fn send(request: Option<SourceRequest>) -> ImportResult<Response> {
    let (client, request) = request.ok_or(ImportError::NoSource)?;
    Ok(client.without_retries().send(request).await?)
}

/// Reads and parses the XML of an answer.
pub(super) async fn parsed<T>(response: Response, parse: fn(&[u8]) -> S3Result<T>) -> ImportResult<T> {
    parse(&response.bytes().await?).map_err(|error| {
        let why = error.message.split_once(": ").map_or(&*error.message, |(_, why)| why);
        let why = why.trim_end_matches("; nothing was changed.");
        ImportError::BadAnswer(format!("sends a document that is not S3's: {why}"))
    })
}
