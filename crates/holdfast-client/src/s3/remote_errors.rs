//! Explains the failures of a remote, which is another maker's store. Advice about this cluster would mislead there.
//!
//! The codes and messages are those of AWS, MinIO, Garage and SeaweedFS.

use reqwest::Url;

use crate::connection::connect_error::{ConnectError, scheme_problem};
use crate::error::{Error, ErrorKind};
use crate::s3::S3Request;

/// The [`Error::code`] of a remote that refuses the region of a signature.
pub const WRONG_REGION: &str = "AuthorizationQueryParametersError";

const USE_S3_PORT: &str = "give `holdfast remote set` the URL of the store's S3 port; MinIO's is 9000 by default";

/// An answer that is no success.
#[derive(Clone, Copy)]
pub(super) struct ErrorAnswer<'a> {
    pub status: u16,
    pub code: &'a str,
    /// The store's message after a colon, or nothing.
    pub reason: &'a str,
    /// The region that the store expects, if it says so.
    pub region: Option<&'a str>,
    pub body: &'a str,
}

/// Why a remote has not answered.
pub(super) fn of_connection(remote: &str, url: &Url, error: &ConnectError) -> (String, String) {
    let cause = error.cause();
    let (what, advice) = if cause.contains("InvalidContentType") {
        ("speaks plain HTTP, not TLS", "begin its URL with http://")
    } else if scheme_problem(&cause).is_some() {
        ("speaks TLS, not plain HTTP", "begin its URL with https://")
    } else if cause.contains("certificate") {
        (
            "has a certificate that is not accepted",
            "use a host name from the certificate, and give its authority with `holdfast remote set --ca FILE`",
        )
    } else {
        (
            "does not answer",
            "check that the store runs, and that this machine reaches its URL",
        )
    };
    let origin = url.origin().ascii_serialization();
    (
        format!("the remote {remote} at {origin} {what} ({cause})"),
        advice.to_owned(),
    )
}

/// The error code of an answer, in the words of AWS. Garage refuses a wrong key with `AccessDenied`.
pub(super) fn aws_code<'a>(code: &'a str, body: &str) -> &'a str {
    match code {
        "AccessDenied" if body.contains("Forbidden: Invalid signature") => "SignatureDoesNotMatch",
        "AccessDenied" if body.contains("Forbidden: No such key") => "InvalidAccessKeyId",
        "AuthorizationHeaderMalformed" | "InvalidRegion" => WRONG_REGION,
        code => code,
    }
}

/// Why a remote has refused a request.
pub(super) fn of_answer(remote: &str, answer: &ErrorAnswer<'_>, call: &S3Request<'_>) -> Error {
    let ErrorAnswer {
        status,
        code,
        reason,
        region,
        body,
    } = *answer;
    let at = match (call.bucket, call.key) {
        (Some(bucket), Some(key)) => format!("{remote}:{bucket}/{key}"),
        (Some(bucket), None) => format!("{remote}:{bucket}"),
        (None, _) => format!("the remote {remote}"),
    };
    let denied = |what: &str, advice| Error::new(format!("the remote {remote} {what}"), advice).kind(ErrorKind::Denied);
    match code {
        _ if body.contains("HTTP request to an HTTPS server") || body.contains("sent to HTTPS port") => Error::usage(
            format!("the remote {remote} speaks TLS, not plain HTTP"),
            "begin its URL with https://",
        ),
        _ if body.contains("must be made to API port") => Error::usage(
            format!("the URL of the remote {remote} is that of MinIO's console, not of S3"),
            USE_S3_PORT,
        ),
        "InvalidAccessKeyId" => denied(
            "does not know the access key",
            "give the right id with `holdfast remote set --access-key`",
        ),
        "SignatureDoesNotMatch" => denied(
            "refuses the signature: the secret is wrong, or a proxy changes the requests",
            "give the right secret with `holdfast remote set --secret-key-file`",
        ),
        WRONG_REGION | "PermanentRedirect" => Error::usage(
            format!("the region or the URL is wrong for {at}{reason}"),
            format!(
                "set the remote with `holdfast remote set --region {}`",
                region.filter(|region| !region.is_empty()).unwrap_or("REGION")
            ),
        ),
        "AccessDenied" => Error::new(
            format!("access to {at} was denied{reason}"),
            "give the remote's key this right in that store, or set another key with `holdfast remote set`",
        )
        .kind(ErrorKind::Denied),
        "NotFound" | "UnexpectedAnswer" if call.bucket.is_none() && status < 500 => not_s3(remote),
        "NoSuchBucket" => Error::new(
            format!("the remote {remote} has no bucket {}", call.bucket.unwrap_or_default()),
            "check the name, or create the bucket in that store",
        )
        .kind(ErrorKind::NotFound),
        _ if status == 404 => {
            Error::new(format!("{at} does not exist{reason}"), "check the name in that store").kind(ErrorKind::NotFound)
        }
        "PreconditionFailed" if !call.writes() => {
            Error::new(format!("{at} has changed while it was read"), "try again")
        }
        _ if status == 429 || (status >= 500 && status != 501) => Error::new(
            format!("{at} cannot be served now: status {status}{reason}"),
            "check the health and the log of that store, and try again",
        )
        .kind(ErrorKind::Unavailable),
        _ => Error::new(
            format!("{at}: {code} (status {status}){reason}"),
            "see the documentation and the log of that store",
        ),
    }
}

pub(super) fn not_s3(remote: &str) -> Error {
    Error::usage(
        format!("the remote {remote} does not answer as an S3 store; its URL may be that of a web console"),
        USE_S3_PORT,
    )
}
