//! Converts a [`Problem`] into a gRPC status: a code, and REST's JSON fields as trailers.
//!
//! `holdfast-error` is the error code, `holdfast-what-to-do` the advice, and
//! `holdfast-state-changed` is `false`, or `unknown` if the write may still take effect. They are
//! plain text rather than `google.rpc` details, so every language can read them without another
//! library.

use holdfast_objects::backend::Backend;
use holdfast_s3::error::ErrorReason;
use http::{HeaderMap, StatusCode};
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};
use tonic::{Code, Status};

use crate::http::status_in_trailers;
use crate::problem::{DISK_FULL, Problem, with_space_on_its_way};

impl From<Problem> for Status {
    fn from(problem: Problem) -> Self {
        let code = code(&problem);
        with_code(problem, code)
    }
}

pub(super) fn status_of(error: impl Into<Problem>) -> Status {
    error.into().into()
}

/// The status for failed authentication. gRPC distinguishes an unknown client (`UNAUTHENTICATED`)
/// from one without permission (`PERMISSION_DENIED`).
pub(super) fn unverified(problem: Problem) -> Status {
    match problem.status {
        // A key with a policy is authenticated, and only lacks permission.
        StatusCode::FORBIDDEN if problem.reason != Some(ErrorReason::NotOperator) => {
            with_code(problem, Code::Unauthenticated)
        }
        _ => Status::from(problem),
    }
}

/// Returns a status that says that space is being freed, if that is so and these headers report full disks.
pub(super) fn promise_space(headers: &http::HeaderMap, backend: &Backend) -> Option<Status> {
    headers.get("holdfast-error").filter(|error| *error == DISK_FULL)?;
    let refusal = Status::from_header_map(headers)?;
    let message = with_space_on_its_way(refusal.message(), backend)?;
    Some(Status::with_metadata(
        refusal.code(),
        message,
        refusal.metadata().clone(),
    ))
}

fn with_code(problem: Problem, code: Code) -> Status {
    let mut details = MetadataMap::new();
    details.insert("holdfast-error", MetadataValue::from_static(problem.error));
    insert(&mut details, "holdfast-what-to-do", what_to_do(&problem));
    let state = match problem.state_changed {
        Some(true) => "true",
        Some(false) => "false",
        None => "unknown",
    };
    details.insert("holdfast-state-changed", MetadataValue::from_static(state));
    if !problem.down.is_empty() {
        insert(&mut details, "holdfast-down", &problem.down.join(","));
    }
    Status::with_metadata(code, problem.message, details)
}

/// Adds a trailer. Leaves it out if the text is not ASCII.
pub(super) fn insert(details: &mut MetadataMap, name: &'static str, text: &str) {
    if let Ok(value) = MetadataValue::<Ascii>::try_from(text) {
        details.insert(name, value);
    }
}

fn code(problem: &Problem) -> Code {
    match (problem.status, problem.error) {
        (_, "timed_out" | "deadline_passed") => Code::DeadlineExceeded,
        (_, "overloaded" | "quota_exceeded" | "too_many_buckets") => Code::ResourceExhausted,
        (_, "request_id_reused" | "bucket_not_strict" | "bucket_taken") => Code::AlreadyExists,
        (StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE, _) => Code::InvalidArgument,
        (StatusCode::UNAUTHORIZED, _) => Code::Unauthenticated,
        (StatusCode::FORBIDDEN, _) => Code::PermissionDenied,
        (StatusCode::NOT_FOUND, _) => Code::NotFound,
        (StatusCode::REQUEST_TIMEOUT, _) | (StatusCode::CONFLICT, "contended") => Code::Aborted,
        (StatusCode::CONFLICT | StatusCode::PRECONDITION_FAILED, _) => Code::FailedPrecondition,
        (StatusCode::RANGE_NOT_SATISFIABLE, _) => Code::OutOfRange,
        (StatusCode::INSUFFICIENT_STORAGE, _) => Code::ResourceExhausted,
        (StatusCode::NOT_IMPLEMENTED, _) => Code::Unimplemented,
        (StatusCode::SERVICE_UNAVAILABLE, _) => Code::Unavailable,
        (_, "damaged") => Code::DataLoss,
        _ => Code::Internal,
    }
}

/// Returns a problem's advice for gRPC clients, replacing advice that names REST resources.
fn what_to_do(problem: &Problem) -> &'static str {
    match problem.error {
        "unavailable" => "check with Cluster.View which nodes are down, and try again",
        "no_such_bucket" => "create it with Buckets.Create",
        "no_such_object" if problem.reason == Some(ErrorReason::Deleted) => {
            "it was deleted; Versions.Undelete brings it back"
        }
        "no_such_version" => "list the versions of the object with Versions.List",
        "no_such_object" => "list the bucket with Objects.List",
        "unauthorized" => {
            "send the metadata `authorization: Bearer <admin token>`, or sign with an access key (SigV4, service s3)"
        }
        _ => problem.what_to_do,
    }
}

/// Returns the HTTP status for the gRPC status in a response's headers. If they have none, the call has
/// succeeded so far.
pub(super) fn as_http(headers: &HeaderMap) -> StatusCode {
    status_in_trailers(headers).unwrap_or(StatusCode::OK)
}

#[cfg(test)]
mod tests {
    use holdfast_core::wire::request::{StateChange, WriteError, WriteFault};
    use holdfast_objects::error::OperationError;
    use holdfast_s3::error::S3Error;
    use tonic::{Code, Status};

    use super::unverified;
    use crate::problem::Problem;

    #[test]
    fn a_write_that_enough_replicas_have_does_not_blame_them() {
        let error = WriteError {
            state: StateChange::Unknown,
            fault: WriteFault::TimedOut { needed: 2, synced: 2 },
        };
        let status = Status::from(Problem::write_failed(&error));
        assert_eq!(status.code(), Code::DeadlineExceeded);
        let of_s3 = S3Error::from(OperationError::Write(error));
        for message in [status.message(), of_s3.message.as_str()] {
            assert!(message.contains("another write of this key overtook"), "{message}");
        }
    }

    #[test]
    fn a_status_has_all_details_of_a_problem() {
        let status = Status::from(Problem::write_failed(&WriteError {
            state: StateChange::Unknown,
            fault: WriteFault::TimedOut { needed: 2, synced: 1 },
        }));
        assert_eq!(status.code(), Code::DeadlineExceeded);
        assert_eq!(
            status.message(),
            "too few replicas confirmed the write in time: 1 of 2 needed"
        );
        let detail = |name: &str| status.metadata().get(name).unwrap().to_str().unwrap().to_owned();
        assert_eq!(detail("holdfast-error"), "timed_out");
        assert_eq!(detail("holdfast-state-changed"), "unknown");
        assert!(detail("holdfast-what-to-do").contains("same request id"));
    }

    #[test]
    fn missing_credentials_differ_from_missing_permission() {
        let denied = || Problem::new(http::StatusCode::FORBIDDEN, "denied", "no", "ask");
        assert_eq!(unverified(denied()).code(), Code::Unauthenticated);
        assert_eq!(unverified(Problem::limited_key()).code(), Code::PermissionDenied);
        assert_eq!(Status::from(denied()).code(), Code::PermissionDenied);
        assert_eq!(unverified(Problem::not_implemented("a")).code(), Code::Unimplemented);
    }

    #[test]
    fn log_and_metrics_get_the_equivalent_http_status() {
        let mut headers = http::HeaderMap::new();
        assert_eq!(super::as_http(&headers), 200);
        for (code, status) in [("0", 200), ("5", 404), ("14", 503), ("16", 401), ("x", 500)] {
            headers.insert("grpc-status", code.parse().unwrap());
            assert_eq!(super::as_http(&headers), status, "{code}");
        }
    }
}
