//! Explains the failures of a remote (another vendor's store), for which advice about this cluster would mislead.
//!
//! The recognised codes and messages are those of AWS, MinIO, Garage and SeaweedFS.

use std::fmt;

use holdfast_remote::{StoreRefusal, TlsFault};

use crate::connection::connect_error::scheme_problem;
use crate::error::{Changes, Error, ErrorKind};
use crate::s3::S3Request;

/// The [`Error::code`] of a remote that refuses the region of a signature.
pub const WRONG_REGION: &str = "AuthorizationQueryParametersError";

/// The [`Error::code`] of a write that was not sent, because the remote may treat its key as a different key.
pub const AMBIGUOUS_KEY: &str = "AmbiguousKey";

const USE_S3_PORT: &str = "give `holdfast remote set` the URL of the store's S3 port; MinIO's is 9000 by default";

/// The setting of a remote that an error advises the user to change.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RemoteSetting {
    /// The port in the remote's URL is wrong: it is the REST port of a Holdfast node.
    Port,
    Region,
    SessionToken,
    Authority,
    /// The remote's URL, access key or one of its options must change.
    Other,
}

/// The name and the advice with which errors refer to a remote. It displays as the remote's name.
#[derive(Clone)]
pub struct RemoteLabel {
    pub(super) name: String,
    /// The advice for a store that is not configured by `holdfast remote set`.
    pub(super) own_advice: Option<fn(RemoteSetting) -> &'static str>,
}

impl RemoteLabel {
    pub(super) fn advice<'a>(&self, setting: RemoteSetting, for_remote_set: &'a str) -> &'a str {
        self.own_advice.map_or(for_remote_set, |advice| advice(setting))
    }
}

impl fmt::Display for RemoteLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// Builds the error for a remote that has not answered, by the cause of the connection failure.
pub(super) fn of_connection(
    remote: &RemoteLabel,
    origin: &str,
    cause: &str,
    tls_fault: Option<TlsFault>,
    may_have_happened: bool,
) -> Error {
    let (what, advice) = if tls_fault == Some(TlsFault::NotTls) {
        ("speaks plain HTTP, not TLS", "begin its URL with http://")
    } else if scheme_problem(cause).is_some() {
        ("speaks TLS, not plain HTTP", "begin its URL with https://")
    } else if tls_fault.is_some() {
        (
            "has a certificate that is not accepted",
            remote.advice(
                RemoteSetting::Authority,
                "use a host name from the certificate, and give its authority with `holdfast remote set --ca FILE`",
            ),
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

pub(super) fn ambiguous_key(remote: &RemoteLabel, bucket: &str, key: &str) -> Error {
    Error::new(
        format!("{remote}:{bucket} would take `{key}` for another key"),
        "exclude it, or give it a name without a backslash and without a leading or double slash",
    )
    .with_code(AMBIGUOUS_KEY)
}

/// Translates another store's error code into the one that AWS uses. For example, Garage refuses a wrong access key
/// with `AccessDenied`.
pub(super) fn aws_code<'a>(code: &'a str, message: &str) -> &'a str {
    match code {
        "AccessDenied" if message.contains("Forbidden: Invalid signature") => "SignatureDoesNotMatch",
        "AccessDenied" if message.contains("Forbidden: No such key") => "InvalidAccessKeyId",
        "AuthorizationHeaderMalformed" | "InvalidRegion" => WRONG_REGION,
        code => code,
    }
}

/// Builds the error for a request that a remote has refused. `reason` is the remote's message with a leading colon, or
/// empty.
pub(super) fn of_answer(
    remote: &RemoteLabel,
    refusal: &StoreRefusal,
    code: &str,
    reason: &str,
    call: &S3Request<'_>,
) -> Error {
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
            remote.advice(RemoteSetting::Other, USE_S3_PORT),
        ),
        "InvalidAccessKeyId" => denied(
            "does not know the access key",
            remote.advice(
                RemoteSetting::Other,
                "give the right id with `holdfast remote set --access-key`",
            ),
        ),
        "SignatureDoesNotMatch" => denied(
            "refuses the signature: the secret is wrong, or a proxy changes the requests",
            remote.advice(
                RemoteSetting::Other,
                "give the right secret with `holdfast remote set --secret-key-file`",
            ),
        ),
        "ExpiredToken" | "InvalidToken" => denied(
            "refuses the session token, which may have expired",
            remote.advice(
                RemoteSetting::SessionToken,
                "give a new temporary key with `holdfast remote set --session-token-file`",
            ),
        ),
        _ if refusal.region.is_some() || matches!(code, WRONG_REGION | "PermanentRedirect") => {
            wrong_region(remote, &at, refusal.region.as_deref(), reason)
        }
        _ if refusal.is_about_tags() && call.writes() => Error::new(
            format!("the remote {remote} stores no tags{reason}"),
            remote.advice(
                RemoteSetting::Other,
                "to copy objects without their tags, repeat `holdfast remote set` with --no-tags",
            ),
        ),
        "InvalidObjectState" => Error::new(
            format!("{at} is archived{reason}"),
            "restore it in that store, for example with `aws s3api restore-object`, and try again",
        ),
        "AccessDenied" => Error::new(
            format!("access to {at} was denied{reason}"),
            remote.advice(
                RemoteSetting::Other,
                "give the remote's key this right in that store, or set another key with `holdfast remote set`",
            ),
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

fn wrong_region(remote: &RemoteLabel, at: &str, region: Option<&str>, reason: &str) -> Error {
    let reason = region.map_or_else(
        || reason.to_owned(),
        |region| format!(", which is in the region {region}"),
    );
    let advice = format!(
        "set a remote with that region's URL and `holdfast remote set --region {}`; each region needs its own \
         remote, whose buckets `holdfast import --bucket` chooses",
        region.unwrap_or("REGION")
    );
    Error::usage(
        format!("the region or the URL is wrong for {at}{reason}"),
        remote.advice(RemoteSetting::Region, &advice),
    )
}

pub(super) fn not_s3(remote: &RemoteLabel) -> Error {
    Error::usage(
        format!("the remote {remote} does not answer as an S3 store; its URL may be that of a web console"),
        remote.advice(RemoteSetting::Other, USE_S3_PORT),
    )
}
