//! Explains the failures of a remote, which is another maker's store. Advice about this cluster would mislead there.
//!
//! The codes and messages are those of AWS, MinIO, Garage and SeaweedFS.

use holdfast_remote::StoreRefusal;

use crate::connection::connect_error::scheme_problem;
use crate::error::{Changes, Error, ErrorKind};
use crate::s3::S3Request;

/// The [`Error::code`] of a remote that refuses the region of a signature.
pub const WRONG_REGION: &str = "AuthorizationQueryParametersError";

/// The [`Error::code`] of a write that was not sent, because the remote may take its key for another.
pub const AMBIGUOUS_KEY: &str = "AmbiguousKey";

const USE_S3_PORT: &str = "give `holdfast remote set` the URL of the store's S3 port; MinIO's is 9000 by default";

/// Why a remote has not answered.
pub(super) fn of_connection(remote: &str, origin: &str, cause: &str, may_have_happened: bool) -> Error {
    let (what, advice) = if cause.contains("InvalidContentType") {
        ("speaks plain HTTP, not TLS", "begin its URL with http://")
    } else if scheme_problem(cause).is_some() {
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
    let changes = if may_have_happened {
        Changes::Unknown
    } else {
        Changes::None
    };
    Error::new(format!("the remote {remote} at {origin} {what} ({cause})"), advice)
        .kind(ErrorKind::Unavailable)
        .changes(changes)
}

pub(super) fn ambiguous_key(remote: &str, bucket: &str, key: &str) -> Error {
    Error::new(
        format!("{remote}:{bucket} would take `{key}` for another key"),
        "exclude it, or give it a name without a backslash and without a leading or double slash",
    )
    .with_code(AMBIGUOUS_KEY)
}

/// The error code of an answer, in the words of AWS. Garage refuses a wrong key with `AccessDenied`.
pub(super) fn aws_code<'a>(code: &'a str, message: &str) -> &'a str {
    match code {
        "AccessDenied" if message.contains("Forbidden: Invalid signature") => "SignatureDoesNotMatch",
        "AccessDenied" if message.contains("Forbidden: No such key") => "InvalidAccessKeyId",
        "AuthorizationHeaderMalformed" | "InvalidRegion" => WRONG_REGION,
        code => code,
    }
}

/// Why a remote has refused a request. `reason` is its message after a colon, or nothing.
pub(super) fn of_answer(remote: &str, refusal: &StoreRefusal, code: &str, reason: &str, call: &S3Request<'_>) -> Error {
    let (status, body) = (refusal.status.as_u16(), String::from_utf8_lossy(&refusal.body));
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
        "ExpiredToken" | "InvalidToken" => denied(
            "refuses the session token, which may have expired",
            "give a new temporary key with `holdfast remote set --session-token-file`",
        ),
        _ if refusal.region.is_some() || matches!(code, WRONG_REGION | "PermanentRedirect") => {
            wrong_region(&at, refusal.region.as_deref(), reason)
        }
        _ if refusal.is_about_tags() && call.writes() => Error::new(
            format!("the remote {remote} stores no tags{reason}"),
            "to copy objects without their tags, repeat `holdfast remote set` with --no-tags",
        ),
        "InvalidObjectState" => Error::new(
            format!("{at} is archived{reason}"),
            "restore it in that store, for example with `aws s3api restore-object`, and try again",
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
        _ if refusal.class().is_retryable() || (status >= 500 && status != 501) => Error::new(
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

fn wrong_region(at: &str, region: Option<&str>, reason: &str) -> Error {
    let reason = region.map_or_else(
        || reason.to_owned(),
        |region| format!(", which is in the region {region}"),
    );
    Error::usage(
        format!("the region or the URL is wrong for {at}{reason}"),
        format!(
            "set a remote with that region's URL and `holdfast remote set --region {}`; each region needs its own \
             remote, whose buckets `holdfast import --bucket` chooses",
            region.unwrap_or("REGION")
        ),
    )
}

pub(super) fn not_s3(remote: &str) -> Error {
    Error::usage(
        format!("the remote {remote} does not answer as an S3 store; its URL may be that of a web console"),
        USE_S3_PORT,
    )
}
