//! Reads documents from an S3 store that may throttle, and distinguishes an absent one from an unreadable one.
//!
//! **Invariant**: a refusal or a server error is never taken for an absent configuration.

use std::sync::Arc;

use holdfast_client::s3::{Method, S3Client, S3Request};
use holdfast_client::{Error, ErrorKind};
use holdfast_remote::{FailureClass, RetrySchedule};
use holdfast_s3::encoding::xml::{self, Element};
use holdfast_terminal::failure::{Exit, Failure};
use reqwest::{Response, StatusCode};

/// The size limit of a source's document: ten times a page of 1,000 versions with the longest, percent-encoded keys.
const DOCUMENT_BYTES_MAX: usize = 32 << 20;

/// Why a request to a store failed.
#[derive(Debug)]
pub struct SourceError {
    /// S3's error code. `None`: there was no complete answer.
    pub code: Option<String>,
    pub reason: String,
    advice: String,
    exit: Exit,
    /// Whether the remote's client has used up its own retries, so that the request must not be retried again.
    is_final: bool,
}

impl SourceError {
    pub fn broken(why: impl std::fmt::Display) -> Self {
        Self {
            code: None,
            reason: format!("its answer cannot be read: {why}"),
            advice: "check the store and any proxy before it, and run the command again".to_owned(),
            exit: Exit::Failed,
            is_final: false,
        }
    }

    pub fn refused(code: &str) -> Self {
        Self {
            code: Some(code.to_owned()),
            reason: format!("it answers {code}"),
            ..Self::broken("")
        }
    }

    pub fn is_unimplemented(&self) -> bool {
        matches!(self.code.as_deref(), Some("NotImplemented" | "MethodNotAllowed"))
    }

    /// Whether the error means that the resource does not exist. Garage's 404 has no body, and becomes `NotFound`.
    pub fn is_absent(&self) -> bool {
        let is_absence = |code: &str| code.starts_with("NoSuch") || code.contains("NotFound");
        self.code
            .as_deref()
            .is_some_and(|code| code != "NoSuchBucket" && is_absence(code))
    }

    /// Whether the store is down or overloaded, so that the next request would fail, too.
    pub fn is_outage(&self) -> bool {
        self.exit == Exit::Unavailable
    }

    fn class(&self) -> FailureClass {
        match self.code.as_deref() {
            _ if self.is_final => FailureClass::Refused,
            None => FailureClass::Transient,
            // The client reports a 429, 502 or 504 without a body as `UnexpectedAnswer`.
            Some("UnexpectedAnswer") => FailureClass::Unavailable,
            Some(code) => FailureClass::of(StatusCode::BAD_REQUEST, code),
        }
    }
}

impl From<Error> for SourceError {
    fn from(error: Error) -> Self {
        let exit = match error.kind {
            ErrorKind::Denied => Exit::Denied,
            ErrorKind::NotFound => Exit::NotFound,
            ErrorKind::Unavailable => Exit::Unavailable,
            _ => Exit::Failed,
        };
        Self {
            code: error.code,
            reason: error.message,
            advice: error.advice,
            exit,
            is_final: false,
        }
    }
}

/// An S3 store that is only read.
pub struct StoreReader {
    /// The store's name, for messages.
    pub name: String,
    s3: Arc<S3Client>,
}

impl StoreReader {
    pub fn new(name: &str, s3: Arc<S3Client>) -> Self {
        Self {
            name: name.to_owned(),
            s3,
        }
    }

    /// Builds the failure "`what` cannot be read from" this store, with the error's reason and advice.
    pub fn failure(&self, what: &str, error: &SourceError) -> Failure {
        let what = format!("{what} cannot be read from {}: {}", self.name, error.reason);
        Failure::new(what, &error.advice).exit(error.exit)
    }

    /// Sends a request without `with_retries`, for callers that retry by themselves.
    pub async fn send_once(&self, request: S3Request<'_>) -> Result<Response, SourceError> {
        let is_final = self.s3.remote().is_some();
        self.s3.send(request).await.map_err(|error| SourceError {
            is_final,
            ..error.into()
        })
    }

    pub async fn send<'a>(&self, request: impl Fn() -> S3Request<'a>) -> Result<Response, SourceError> {
        with_retries(async || self.send_once(request()).await).await
    }

    pub async fn body<'a>(&self, request: impl Fn() -> S3Request<'a>) -> Result<Vec<u8>, SourceError> {
        with_retries(async || bounded_body(self.send_once(request()).await?).await).await
    }

    pub async fn document<'a>(&self, request: impl Fn() -> S3Request<'a>, root: &str) -> Result<Element, SourceError> {
        parse(&self.body(request).await?, root)
    }

    /// The `named` buckets, or else all of the store. Named ones are not looked up, as a key may lack that right.
    pub async fn chosen_buckets(&self, named: &[String], may_be_none: bool) -> Result<Vec<String>, Failure> {
        let mut names = match named {
            [] => self.bucket_names().await?,
            _ => named.to_vec(),
        };
        names.sort();
        names.dedup();
        if names.is_empty() && !may_be_none {
            let what = format!("{} shows no bucket to the remote's key", self.name);
            return Err(Failure::new(what, "use a key that may read everything there").exit(Exit::NotFound));
        }
        Ok(names)
    }

    pub async fn bucket_names(&self) -> Result<Vec<String>, Failure> {
        let list = self.document(|| S3Request::service(Method::Get), "ListAllMyBucketsResult");
        let list = list
            .await
            .map_err(|error| self.failure("the list of buckets", &error))?;
        let buckets = list.child("Buckets").into_iter().flat_map(|all| &all.children);
        Ok(buckets
            .filter_map(|bucket| Some(bucket.child_text("Name")?.to_owned()))
            .collect())
    }

    /// The text of a sub-resource of a bucket. `None`: the bucket has none, or the store lacks the feature.
    pub async fn subresource(&self, bucket: &str, name: &'static str) -> Result<Option<Vec<u8>>, SourceError> {
        let request = || S3Request::bucket(Method::Get, bucket).query(name, "");
        match self.body(request).await {
            Ok(body) => Ok(Some(body).filter(|body| !means_none(body))),
            Err(error) if error.is_absent() || error.is_unimplemented() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Like [`Self::subresource`], for XML. An empty document counts as none.
    pub async fn configuration(
        &self,
        bucket: &str,
        name: &'static str,
        root: &str,
    ) -> Result<Option<Element>, SourceError> {
        let body = self.subresource(bucket, name).await?;
        let document = body.map(|body| parse(&body, root)).transpose()?;
        Ok(document.filter(|document| !document.is_empty()))
    }
}

/// Whether a body means "not set": Garage answers 204, and SeaweedFS lists the bucket for an unknown sub-resource.
fn means_none(body: &[u8]) -> bool {
    body.trim_ascii().is_empty() || xml::parse(body, "ListBucketResult").is_ok()
}

fn parse(body: &[u8], root: &str) -> Result<Element, SourceError> {
    xml::parse(body, root).map_err(|_| SourceError::broken(format_args!("it is not an XML document {root}")))
}

pub async fn bounded_body(mut response: Response) -> Result<Vec<u8>, SourceError> {
    let mut body = Vec::new();
    while let Some(bytes) = response.chunk().await.map_err(broken_body)? {
        body.extend_from_slice(&bytes);
        if body.len() > DOCUMENT_BYTES_MAX {
            return Err(SourceError::broken("it is too long"));
        }
    }
    Ok(body)
}

/// Converts a transport error. Leaves the URL out, because it holds a signature.
pub fn broken_body(error: reqwest::Error) -> SourceError {
    SourceError::broken(error.without_url())
}

/// Retries requests that do not go through a remote's retrying client: to this cluster, and to MinIO's admin API.
pub async fn with_retries<T>(attempt: impl AsyncFn() -> Result<T, SourceError>) -> Result<T, SourceError> {
    let mut schedule = RetrySchedule::begin();
    loop {
        let error = match attempt().await {
            Err(error) if error.class().is_retryable() => error,
            outcome => return outcome,
        };
        let pause = schedule.next_pause(error.class() != FailureClass::Transient);
        tokio::time::sleep(pause.ok_or(error)?).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_configuration_counts_as_absent() {
        for code in ["NoSuchTagSet", "NotFound", "ObjectLockConfigurationNotFoundError"] {
            assert!(SourceError::refused(code).is_absent(), "{code}");
        }
        for code in ["NoSuchBucket", "AccessDenied", "InternalError", "SlowDown"] {
            assert!(
                !SourceError::refused(code).is_absent() && !SourceError::refused(code).is_unimplemented(),
                "{code}"
            );
        }
        assert!(!SourceError::broken("cut off").is_absent());
    }

    #[test]
    fn an_empty_answer_and_a_listing_mean_none_but_a_page_of_a_proxy_does_not() {
        assert!(means_none(b"") && means_none(b"<ListBucketResult><Name>b</Name></ListBucketResult>"));
        assert!(!means_none(b"<html>Sign in</html>"));
        assert!(parse(b"<html>Sign in</html>", "Tagging").is_err());
    }

    #[test]
    fn throttling_is_retried_longest_and_a_refusal_never() {
        let classes = ["SlowDownRead", "InternalError", "AccessDenied"].map(|code| SourceError::refused(code).class());
        assert_eq!(
            classes,
            [FailureClass::Throttled, FailureClass::Transient, FailureClass::Refused]
        );
    }
}
