//! Explains S3 errors: what happened, what to do, and whether anything changed.

use holdfast_remote::StoreRefusal;
use holdfast_s3::encoding::headers::value;
use holdfast_s3::encoding::time::parse_http_date;
use holdfast_s3::encoding::xml::{self, Element};
use holdfast_s3::error::ErrorReason;
use http::{HeaderMap, StatusCode};
use jiff::Timestamp;
use reqwest::Response;

use crate::error::{Changes, Error, ErrorKind};
use crate::s3::S3Request;
use crate::s3::remote_errors::{self, RemoteLabel, RemoteSetting};
use crate::server_messages::reason_of;
use crate::shell_quote::quote;

/// The header with which a request asks for a strict bucket, and a response reports whether a bucket is strict.
pub(super) const MODE_HEADER: &str = "x-holdfast-mode";

/// The REST port answers a request for S3 with this header, which has the URL of the S3 port.
pub const S3_ENDPOINT_HEADER: &str = "holdfast-s3-endpoint";

/// Limits how much of an error body is read. Real ones are far shorter.
const ERROR_BODY_BYTES_MAX: usize = 64 * 1024;

/// The clock skew above which a 403 is blamed on the clocks: the 15 minutes for which a signature is valid, less 2 s
/// because both clocks are read in whole seconds.
const SKEW_S_MAX: u64 = 15 * 60 - 2;

/// The error code that the client assigns to a response with status 400 and no body.
const BAD_REQUEST: &str = "BadRequest";

/// Whether another node, or the same one later, may serve the request.
pub fn is_retryable(response: &Response) -> bool {
    matches!(response.status().as_u16(), 429 | 500 | 502 | 503 | 504)
}

/// Explains a response of the cluster that is not a success.
pub async fn from_response(mut response: Response, call: &S3Request<'_>, may_have_happened: bool) -> Error {
    let body = read_error_body(&mut response).await;
    let mut refusal = StoreRefusal::new(response.status(), std::mem::take(response.headers_mut()), body.into());
    refusal.is_of_retry = may_have_happened;
    from_refusal(&refusal, response.url().authority(), call, None)
}

pub fn from_refusal(refusal: &StoreRefusal, server: &str, call: &S3Request<'_>, remote: Option<&RemoteLabel>) -> Error {
    if let Some(endpoint) = value(&refusal.headers, S3_ENDPOINT_HEADER) {
        return Error::usage(
            format!("{server} is the port for REST and the console, not for S3"),
            match remote {
                Some(remote) => remote
                    .advice(RemoteSetting::Port, &format!("give the remote the URL {endpoint}"))
                    .to_owned(),
                None => format!("set --endpoint or HOLDFAST_ENDPOINT to {endpoint}"),
            },
        );
    }
    let wrong_clock = clock_skew(refusal.status, &refusal.headers);
    let (status, message) = (refusal.status.as_u16(), &refusal.message);
    let is_deleted = status == 404 && refusal.headers.contains_key("x-amz-delete-marker");
    let code = match refusal.code.as_str() {
        "" => status_code(status),
        code => remote.map_or(code, |_| remote_errors::aws_code(code, message)),
    };
    let reason = reason_of(&refusal.headers, message);
    let explain = || match remote {
        Some(remote) => remote_errors::of_answer(remote, refusal, code, &reason_suffix(message), call),
        None => failure_for(code, message, reason, call),
    };
    let failure = match wrong_clock {
        // Gives a remote's refusal for clock skew a code of its own, because the remote may say `AccessDenied`, which
        // callers would mistake for a missing right.
        Some(failure) if remote.is_some() => failure.with_code("RequestTimeTooSkewed"),
        wrong_clock => wrong_clock.unwrap_or_else(explain).with_code(code),
    };
    if is_deleted && remote.is_none() {
        let at = quote(&target_of(call));
        return failure.with_advice(format!("it was deleted; `holdfast undelete {at}` brings it back"));
    }
    // A write's outcome is unknown after a 5xx, because some nodes may have stored it. A 412 means that no attempt has
    // written.
    let is_unknown = status >= 500 && reason != Some(ErrorReason::Unchanged);
    if call.writes() && (refusal.is_of_retry || is_unknown) && code != "NotImplemented" && status != 412 {
        return failure.changes(Changes::Unknown);
    }
    failure
}

/// Reports clock skew if that is why a signature was refused. The error code does not show skew: a URL that was
/// signed in the past has merely expired, and a response to HEAD has no code.
pub fn wrong_clock(response: &Response) -> Option<Error> {
    clock_skew(response.status(), response.headers())
}

fn clock_skew(status: StatusCode, headers: &HeaderMap) -> Option<Error> {
    let theirs_s = parse_http_date(&value(headers, "date")?)?;
    let ours_s = u64::try_from(Timestamp::now().as_second()).unwrap_or_default();
    let skew_s = ours_s.abs_diff(theirs_s);
    (status == 403 && skew_s > SKEW_S_MAX).then(|| {
        let (minutes, side) = (
            (skew_s + 30) / 60,
            if ours_s < theirs_s { "behind" } else { "ahead of" },
        );
        Error::new(
            format!("the clock of this machine is {minutes} minutes {side} the node's, and signatures allow for 15"),
            "set the clock that is wrong, for example with `timedatectl set-ntp true`",
        )
        .kind(ErrorKind::Denied)
    })
}

pub fn header<'a>(response: &'a Response, name: &str) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok()
}

/// The ETag of a response, without quotes.
pub fn etag_of(response: &Response) -> Option<String> {
    Some(header(response, "etag")?.trim_matches('"').to_owned())
}

/// Reads the response body of a write. If the body breaks off, the error says that the write may have happened.
pub async fn body_text(response: Response, what: &str) -> Result<String, Error> {
    let text = response.text().await;
    text.map_err(|error| unreadable(what, error).changes(Changes::Unknown))
}

/// Fails if the XML document of a 200 response is an error, which S3 allows, or cannot be parsed.
pub fn check_document(document: &str, what: &str) -> Result<(), Error> {
    let cut_off = || unreadable("the write", "it is not an S3 document").changes(Changes::Unknown);
    let document = xml::parse_any(document.as_bytes()).ok_or_else(cut_off)?;
    let Some(code) = document.child_text("Code") else {
        return Ok(());
    };
    let message = document.child_text("Message").unwrap_or_default();
    Err(Error::new(format!("{what}: {code}: {message}"), "run the command again").with_code(code))
}

pub fn unreadable(what: &str, why: impl std::fmt::Display) -> Error {
    Error::new(
        format!("the answer to {what} cannot be read: {why}"),
        "check that the endpoint is the S3 port of a Holdfast node (9000)",
    )
}

/// Parses an XML document, and returns the text of the root's first child named `name`.
pub fn element(document: &str, name: &str) -> Option<String> {
    xml::parse_any(document.as_bytes())?.child_text(name).map(str::to_owned)
}

/// Parses a response as an XML document whose root element is named `root`, in any namespace.
pub async fn document(response: Response, root: &str, what: &str) -> Result<Element, Error> {
    let body = response
        .bytes()
        .await
        .map_err(|error| unreadable(what, error.without_url()))?;
    xml::parse(&body, root).map_err(|_| unreadable(what, "it is not an S3 document"))
}

async fn read_error_body(response: &mut Response) -> Vec<u8> {
    let mut body = Vec::new();
    while let Ok(Some(bytes)) = response.chunk().await {
        body.extend_from_slice(&bytes);
        if body.len() > ERROR_BODY_BYTES_MAX {
            break;
        }
    }
    body
}

/// Whether a HEAD was answered with 400, as it is for an object with a customer's key (SSE-C).
pub fn is_bad_request(failure: &Error) -> bool {
    failure.kind == ErrorKind::Failed && failure.has_code(BAD_REQUEST)
}

/// Derives an error code from the HTTP status, for responses without an error body, such as those to HEAD.
fn status_code(status: u16) -> &'static str {
    match status {
        400 => BAD_REQUEST,
        403 => "AccessDenied",
        404 => "NotFound",
        405 => "MethodNotAllowed",
        409 => "Conflict",
        412 => "PreconditionFailed",
        416 => "InvalidRange",
        501 => "NotImplemented",
        503 => "ServiceUnavailable",
        _ => "UnexpectedAnswer",
    }
}

fn target_of(call: &S3Request<'_>) -> String {
    match (call.bucket, call.key) {
        (Some(bucket), Some(key)) => format!("hf://{bucket}/{key}"),
        (Some(bucket), None) => format!("hf://{bucket}"),
        (None, _) => "the cluster".to_owned(),
    }
}

/// The error for an S3 code that means that authentication failed, or `None` for other codes.
fn signature_failure(code: &str) -> Option<Error> {
    let (message, advice) = match code {
        "InvalidAccessKeyId" => (
            "the cluster does not know this access key",
            "check AWS_ACCESS_KEY_ID; `holdfast key list` lists all keys",
        ),
        "ExpiredToken" | "InvalidToken" => (
            "the temporary key has expired, or its token is wrong",
            "get a new one, and set AWS_SESSION_TOKEN with its id and secret",
        ),
        "SignatureDoesNotMatch" => (
            "the cluster refuses the signature: the secret or the region is wrong",
            "check AWS_SECRET_ACCESS_KEY and AWS_REGION",
        ),
        "RequestTimeTooSkewed" => (
            "the clocks of this machine and of the cluster differ by more than 15 minutes",
            "set the clock of this machine, for example with `timedatectl set-ntp true`",
        ),
        _ => return None,
    };
    Some(Error::new(message, advice).kind(ErrorKind::Denied))
}

/// Builds the error, with its explanation and advice, for an S3 error code of the cluster.
fn failure_for(code: &str, message: &str, reason: Option<ErrorReason>, call: &S3Request<'_>) -> Error {
    if let Some(failure) = signature_failure(code) {
        return failure;
    }
    let at = target_of(call);
    let bucket = call.bucket.unwrap_or_default();
    let names_version = call.query.iter().any(|(name, _)| *name == "versionId");
    match code {
        "AccessDenied" if reason == Some(ErrorReason::Locked) => Error::new(
            format!("a lock protects this version of {at}"),
            format!("see its retention and legal hold with `holdfast history {}`", quote(&at)),
        )
        .kind(ErrorKind::Denied),
        "NoSuchBucket" => Error::new(
            format!("bucket {bucket} does not exist"),
            format!("create it with `holdfast mb hf://{bucket}`, or list all buckets with `holdfast ls`"),
        )
        .kind(ErrorKind::NotFound),
        "NoSuchVersion" | "NotFound" | "MethodNotAllowed" if names_version => Error::new(
            format!("{at} has no such version, or it is a delete marker"),
            format!("list its versions with `holdfast history {}`", quote(&at)),
        )
        .kind(ErrorKind::NotFound),
        "InvalidArgument" if reason == Some(ErrorReason::InvalidVersion) => Error::usage(
            "a version id is 32 hex digits or null, unless the version was imported",
            "list the versions with `holdfast history hf://BUCKET/KEY`",
        ),
        "NoSuchKey" | "NotFound" if call.key.is_some() => Error::new(
            format!("{at} does not exist"),
            format!("list the objects of the bucket with `holdfast ls hf://{bucket}/`"),
        )
        .kind(ErrorKind::NotFound),
        "NotFound" => {
            Error::new(format!("{at} does not exist"), "list all buckets with `holdfast ls`").kind(ErrorKind::NotFound)
        }
        "NoSuchUpload" => Error::new(
            format!("the upload to {at} does not exist any more"),
            "run the command again",
        )
        .kind(ErrorKind::NotFound),
        "BucketNotEmpty" => Error::new(
            format!("bucket {bucket} is not empty"),
            format!(
                "delete its objects with `holdfast rm -r hf://{bucket}`, or objects and bucket with `holdfast rb --force hf://{bucket}`"
            ),
        ),
        "BucketAlreadyExists" => Error::new(format!("bucket {bucket} has another owner"), "choose another name"),
        "QuotaExceeded" => Error::new(format!("{at}: {message}"), quota_advice(bucket)),
        "TooManyBuckets" => Error::new(format!("{at}: {message}"), "list the buckets with `holdfast ls`"),
        "BucketAlreadyOwnedByYou" => Error::new(
            format!("bucket {bucket} exists already"),
            "use it, or choose another name",
        ),
        "InvalidBucketState" => bucket_state_failure(bucket, message, call),
        "PreconditionFailed" if call.writes() => Error::new(
            format!("{at} exists or has changed, so the condition does not hold"),
            format!("see its ETag with `holdfast stat {}`", quote(&at)),
        ),
        "InvalidBucketName" => Error::usage(
            format!("{bucket} is not a valid bucket name"),
            "use 3 to 63 of a-z, 0-9, `-` and `.`, beginning and ending with a letter or digit",
        ),
        "AccessDenied" => Error::new(
            format!("access to {at} was denied{}", reason_suffix(message)),
            policy_advice(reason).unwrap_or("check the key and its secret; `holdfast key list` shows whether it is enabled, and `holdfast key rights ID` what it may do"),
        )
        .kind(ErrorKind::Denied),
        "SlowDown" | "ServiceUnavailable" => Error::new(
            format!("the cluster cannot serve {at} now{}", reason_suffix(message)),
            "see `holdfast cluster status` for the cause, and try again",
        )
        .kind(ErrorKind::Unavailable),
        "InternalError" if reason == Some(ErrorReason::DataLost) => Error::new(
            format!("the data of {at} are lost: no node has an intact copy"),
            "save it from an old disk with `holdfast salvage DIR`, or restore it from a backup; `holdfast repair` lists all lost objects",
        ),
        "NotImplemented" => Error::new(
            format!("Holdfast does not support this{}", reason_suffix(message)),
            "see docs/reference/s3.md for what is supported",
        ),
        "BadDigest" | "XAmzContentChecksumMismatch" => Error::new(
            format!("the data of {at} was damaged on the way{}", reason_suffix(message)),
            "try again",
        ),
        _ => Error::new(
            format!("{at}: {code}{}", reason_suffix(message)),
            "see the S3 documentation for this error code, and the node's log",
        ),
    }
}

/// The advice for a request that a policy has refused. It depends on `reason`, because a wrong access key has the same
/// error code.
pub fn policy_advice(reason: Option<ErrorReason>) -> Option<&'static str> {
    Some(match reason? {
        ErrorReason::ListDenied => {
            "if the key is limited to a prefix, name all of it, as in hf://BUCKET/PREFIX/; an administrator sees the rights with `holdfast key rights ID` and `holdfast bucket policy BUCKET`"
        }
        ErrorReason::ActionDenied => {
            "use another key, or ask an administrator: `holdfast key rights ID` and `holdfast bucket policy BUCKET` show what is allowed, and `holdfast why` explains a refusal"
        }
        ErrorReason::SeesPast => {
            "use an ordinary key, because this one sees the past; `holdfast rewind` and `holdfast cp --at` then bring old objects back"
        }
        ErrorReason::BucketProtected => {
            "ask an administrator to delete the bucket; `holdfast rm -r hf://BUCKET` empties it"
        }
        ErrorReason::PublicPolicyBlocked => {
            "if the bucket shall be public, first run `aws s3api delete-public-access-block --bucket BUCKET`"
        }
        _ => return None,
    })
}

pub fn quota_advice(bucket: &str) -> String {
    format!(
        "delete objects (in a versioned bucket with `holdfast rm --all-versions`), or ask the operator, who sees the \
         usage with `holdfast bucket info hf://{bucket}` and `holdfast user list`, \
         and raises a quota with `holdfast bucket set` or `holdfast user set`"
    )
}

/// Builds the error for `InvalidBucketState`. Only the creation of a strict bucket gets the advice to delete the
/// bucket, because a replica refuses writes with the same code.
fn bucket_state_failure(bucket: &str, message: &str, call: &S3Request<'_>) -> Error {
    if call.headers.iter().any(|(name, _)| *name == MODE_HEADER) {
        return not_strict(bucket);
    }
    Error::new(
        format!("bucket {bucket} does not allow this now{}", reason_suffix(message)),
        format!("see its settings with `holdfast bucket info hf://{bucket}`"),
    )
}

pub fn not_strict(bucket: &str) -> Error {
    Error::new(
        format!("bucket {bucket} exists and is not strict, and its mode cannot change"),
        format!("choose another name, or delete it first with `holdfast rb hf://{bucket}`"),
    )
}

fn reason_suffix(message: &str) -> String {
    if message.is_empty() {
        String::new()
    } else {
        format!(": {}", message.trim_end_matches('.'))
    }
}

#[cfg(test)]
mod tests {
    use holdfast_s3::error::REASON_HEADER;

    use super::*;

    #[test]
    fn a_store_with_advice_of_its_own_is_not_told_to_set_a_remote() {
        let advice = |code: &str, own_advice: Option<fn(RemoteSetting) -> &'static str>| {
            let body = format!("<Error><Code>{code}</Code></Error>");
            let refusal = StoreRefusal::new(StatusCode::BAD_REQUEST, HeaderMap::new(), body.into());
            let remote = RemoteLabel {
                name: "archive".to_owned(),
                own_advice,
            };
            let call = S3Request::object(Method::Get, "b", "k");
            from_refusal(&refusal, "store:9000", &call, Some(&remote)).advice
        };
        let own: fn(RemoteSetting) -> &'static str = |setting| match setting {
            RemoteSetting::Region => "region",
            RemoteSetting::SessionToken => "token",
            _ => "other",
        };
        for (code, expected) in [
            ("InvalidRegion", "region"),
            ("ExpiredToken", "token"),
            ("InvalidAccessKeyId", "other"),
            ("AccessDenied", "other"),
        ] {
            assert!(advice(code, None).contains("holdfast remote set"), "{code}");
            assert_eq!(advice(code, Some(own)), expected);
        }
        assert_eq!(advice("NoSuchBucket", Some(own)), advice("NoSuchBucket", None));
    }

    /// A put into a replica was told to delete the bucket.
    #[test]
    fn a_replica_is_not_taken_for_a_bucket_of_another_mode() {
        let put = S3Request::object(crate::s3::Method::Put, "b", "k");
        let said = format!("{:?}", failure_for("InvalidBucketState", "it is a replica", None, &put));
        assert!(
            said.contains("it is a replica") && !said.contains("holdfast rb"),
            "{said}"
        );
    }
    use crate::s3::Method;

    #[test]
    fn elements_are_found_and_unescaped() {
        let xml = "<R><Name>a&amp;lt;b</Name><Other/><Name>c</Name></R>";
        assert_eq!(element(xml, "Name").unwrap(), "a&lt;b");
        assert_eq!(element(xml, "Code"), None);
    }

    #[test]
    fn codes_become_advice() {
        let call = S3Request::object(Method::Get, "photos", "kelp.jpg");
        let missing = failure_for("NoSuchKey", "", None, &call);
        assert_eq!(
            (missing.kind, missing.message.as_str()),
            (ErrorKind::NotFound, "hf://photos/kelp.jpg does not exist")
        );
        let head = failure_for("NotFound", "", None, &S3Request::bucket(Method::Head, "photos"));
        assert_eq!(head.message, "hf://photos does not exist");
        let odd = failure_for("OddThing", "It broke.", None, &call);
        assert_eq!(odd.message, "hf://photos/kelp.jpg: OddThing: It broke");
    }

    /// `cat` of a lost object sent its user to the documentation of S3.
    #[test]
    fn a_lost_object_has_advice_of_its_own() {
        let call = S3Request::object(Method::Get, "b", "k");
        let lost = failure_for("InternalError", "Any words.", ErrorReason::parse("data-lost"), &call);
        assert!(lost.advice.contains("holdfast salvage"), "{lost:?}");
    }

    #[test]
    fn a_head_that_lacks_a_customers_key_is_told_from_a_fault_of_the_node() {
        let head = S3Request::object(Method::Head, "b", "BadRequest");
        let told = [400, 404, 500, 503].map(|status| is_bad_request(&refused(status, HeaderMap::new(), "", &head)));
        assert_eq!(told, [true, false, false, false]);
    }

    #[test]
    fn a_lock_is_recognised_by_its_reason_or_by_the_words_of_an_older_server() {
        let delete = S3Request::object(Method::Delete, "b", "k");
        let is_lock = |headers, message: &str| {
            let body = format!("<Error><Code>AccessDenied</Code><Message>{message}</Message></Error>");
            refused(403, headers, &body, &delete).message == "a lock protects this version of hf://b/k"
        };
        let mut with_reason = HeaderMap::new();
        with_reason.insert(
            REASON_HEADER,
            http::HeaderValue::from_static(ErrorReason::Locked.name()),
        );
        assert!(is_lock(with_reason, "Any words."));
        assert!(is_lock(
            HeaderMap::new(),
            "Access Denied because object protected by object lock."
        ));
        assert!(!is_lock(HeaderMap::new(), "Any words."));
    }

    fn refused(status: u16, headers: HeaderMap, body: &str, call: &S3Request<'_>) -> Error {
        let refusal = StoreRefusal::new(StatusCode::from_u16(status).unwrap(), headers, body.to_owned().into());
        from_refusal(&refusal, "node:9000", call, None)
    }
}
