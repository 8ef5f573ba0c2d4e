//! Classifies the failures of other stores. The retryable ones are those of botocore's `retries/standard.py`, with the
//! codes that MinIO adds.

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use holdfast_s3::encoding::headers::{number, value};
use holdfast_s3::encoding::time::parse_http_date;
use holdfast_s3::encoding::xml;
use http::{HeaderMap, StatusCode};

use crate::tls_fault::TlsFault;

/// Another store's error codes and messages are cut to this length before they reach logs and status.
const TEXT_CHARS_MAX: usize = 200;

/// What a refusal means for the caller.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailureClass {
    /// The store asks for fewer requests.
    Throttled,
    /// The store, or a proxy in front of it, serves no requests at the moment.
    Unavailable,
    /// This attempt has failed, and the next may succeed.
    Transient,
    /// The store has proved that the key or version does not exist (rule M7). A bare 404 proves nothing: it may come
    /// from a proxy, or mean that the bucket is gone.
    Absent,
    /// The other store does not implement the requested feature.
    Unimplemented,
    /// The remote's address, region, bucket or key is wrong, so all requests fail.
    Misconfigured,
    /// No retry of this request succeeds until somebody acts.
    Refused,
}

impl FailureClass {
    /// Classifies a refusal by its HTTP status and S3 error code. `code` is empty if the response has no error
    /// document.
    #[must_use]
    pub fn of(status: StatusCode, code: &str) -> Self {
        match (status.as_u16(), code) {
            (429, _) | (_, "RequestLimitExceeded" | "BandwidthLimitExceeded" | "RequestThrottled") => Self::Throttled,
            _ if code.starts_with("SlowDown") || code.starts_with("Throttl") => Self::Throttled,
            (502..=504, _) | (_, "ServiceUnavailable" | "XMinioServerNotInitialized") => Self::Unavailable,
            (408 | 500, _)
            | (_, "InternalError" | "RequestTimeout" | "PriorRequestNotComplete" | "IncompleteBody" | "BadDigest") => {
                Self::Transient
            }
            // MinIO's invalid-name errors also prove absence, because it cannot have keys such as `a//b` or `a/../b`.
            (_, "NoSuchKey" | "NoSuchVersion" | "XMinioInvalidObjectName" | "XMinioInvalidResourceName") => {
                Self::Absent
            }
            (405 | 501, _) => Self::Unimplemented,
            (301 | 302 | 307 | 407, _)
            | (_, "NoSuchBucket" | "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "RequestTimeTooSkewed")
            | (_, "ExpiredToken" | "InvalidToken" | "AuthorizationHeaderMalformed") => Self::Misconfigured,
            _ => Self::Refused,
        }
    }

    #[must_use]
    pub const fn is_retryable(self) -> bool {
        matches!(self, Self::Throttled | Self::Unavailable | Self::Transient)
    }
}

/// An error response of another store. Its status may be 200, because S3 reports late failures in the body.
#[derive(Debug)]
pub struct StoreRefusal {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
    /// The S3 error code. It is empty without an error document, as in the response to a HEAD.
    pub code: String,
    pub message: String,
    /// The region that the store expects, if a wrong region is why it has refused.
    pub region: Option<String>,
    /// Whether this refusal answers a retry whose earlier attempt may have taken effect.
    pub is_of_retry: bool,
}

impl StoreRefusal {
    #[must_use]
    pub fn new(status: StatusCode, headers: HeaderMap, body: Bytes) -> Self {
        let document = xml::parse(&body, "Error").unwrap_or_default();
        let [code, message] = ["Code", "Message"].map(|name| document.child_text(name).unwrap_or_default().to_owned());
        // Counts a refusal as a wrong region only by its status and code, because stores also send their region with
        // unrelated errors.
        let is_about_region = status.is_redirection()
            || status == StatusCode::BAD_REQUEST
                && (code.is_empty() || code.starts_with("Authorization") || code == "InvalidRegion");
        let region = value(&headers, "x-amz-bucket-region");
        let region = region.as_deref().or_else(|| document.child_text("Region"));
        // Accepts only a plain name as the region, because it becomes part of a command that we advise the operator to
        // run.
        let is_name = |name: &&str| {
            (1..=64).contains(&name.len()) && name.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it))
        };
        let region = region.filter(|_| is_about_region).filter(is_name).map(str::to_owned);
        Self {
            status,
            headers,
            body,
            code,
            message,
            region,
            is_of_retry: false,
        }
    }

    #[must_use]
    pub fn class(&self) -> FailureClass {
        FailureClass::of(self.status, &self.code)
    }

    /// Whether the store has refused because it does not support tags. R2 and Garage answer 501, and B2
    /// `InvalidArgument`.
    #[must_use]
    pub fn is_about_tags(&self) -> bool {
        (self.class() == FailureClass::Unimplemented || self.message.starts_with("Unsupported header"))
            && self.message.to_ascii_lowercase().contains("tagging")
    }

    /// The error's code and message for a status line. The message names the remedy if that is a setting of the remote.
    #[must_use]
    pub fn summary(&self) -> (String, String) {
        let cut = |text: &str| String::from_iter(text.trim_end_matches('.').chars().take(TEXT_CHARS_MAX));
        let message = match &self.region {
            Some(region) => format!(
                "the bucket is in the region {region}; set a remote with that region's URL and `--region {region}`"
            ),
            None if self.is_about_tags() => "it stores no tags; set the remote with `--no-tags`".to_owned(),
            None => cut(&self.message),
        };
        (cut(&self.code), message)
    }

    /// The pause that the store demands in `Retry-After`, which is a number of seconds or a date (RFC 9110 §10.2.3). A
    /// date counts from the store's own clock.
    pub(crate) fn retry_after(&self) -> Option<Duration> {
        let date_s = |name| parse_http_date(&value(&self.headers, name)?);
        let seconds = number(value(&self.headers, "retry-after")?.trim());
        seconds
            .or_else(|| date_s("retry-after")?.checked_sub(date_s("date")?))
            .map(Duration::from_secs)
    }
}

/// Why a request to another store failed.
#[derive(Debug, thiserror::Error)]
pub enum RemoteError {
    #[error("the key or its metadata cannot be sent in an HTTP request")]
    Unsendable,
    /// The store's response is missing, incomplete or too long.
    #[error("{cause}")]
    NoAnswer {
        cause: String,
        may_have_arrived: bool,
        tls_fault: Option<TlsFault>,
    },
    #[error("status {} {}", .0.status.as_u16(), .0.summary().0)]
    Refused(Box<StoreRefusal>),
}

impl RemoteError {
    pub fn no_answer(cause: impl Into<String>) -> Self {
        Self::NoAnswer {
            cause: cause.into(),
            may_have_arrived: true,
            tls_fault: None,
        }
    }

    pub(crate) fn is_retryable(&self) -> bool {
        match self {
            Self::Unsendable => false,
            Self::NoAnswer { .. } => true,
            Self::Refused(refusal) => refusal.class().is_retryable(),
        }
    }
}

impl From<reqwest::Error> for RemoteError {
    fn from(error: reqwest::Error) -> Self {
        // Reports the innermost cause, because reqwest's own text stops at "error sending request".
        let cause = std::iter::successors(error.source(), |cause| (*cause).source()).last();
        Self::NoAnswer {
            cause: cause.map_or_else(|| error.to_string(), ToString::to_string),
            may_have_arrived: !error.is_connect(),
            tls_fault: TlsFault::of(&error),
        }
    }
}
