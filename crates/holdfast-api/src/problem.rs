//! Errors of REST and gRPC: a code, what happened, what to do, and whether state may have changed.
//!
//! This is the only table that maps faults to HTTP statuses for REST. [`crate::grpc`] derives
//! gRPC's statuses from it.

use axum::response::{IntoResponse, Response};
use holdfast_client::types::status::ProblemJson;
use holdfast_core::types::condition::Unmet;
use holdfast_core::wire::request::{ReadFault, StateChange, WriteError, WriteFault};
use holdfast_node::cluster::DeleteBucketFault;
use holdfast_objects::access::authentication::SignerError;
use holdfast_objects::admin::identity::AdminError;
use holdfast_objects::backend::Backend;
use holdfast_objects::error::{OperationError, RequestError};
use holdfast_s3::error::{ErrorCode, ErrorReason, REASON_HEADER, S3Error};
use holdfast_status::health::space_on_its_way;
use holdfast_status::layout_change::ChangeRefusal;
use http::StatusCode;

use crate::json::SortedJson;

/// The error of a REST or gRPC request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) error: &'static str,
    /// The error's finer reason. It is sent in a header, because the released JSON type can get no new field.
    pub(crate) reason: Option<ErrorReason>,
    pub(crate) message: String,
    pub(crate) what_to_do: &'static str,
    /// Whether the failed request has changed state, or `None` if that is unknown.
    pub(crate) state_changed: Option<bool>,
    pub(crate) down: Vec<String>,
}

/// The code of a problem, which travels in the extensions of its response to the audit log.
#[derive(Clone, Copy)]
pub(crate) struct ProblemCode(pub(crate) &'static str);

pub(crate) type ApiResult<T = Response> = Result<T, Problem>;

/// The error code of a write that was refused because disks are full.
pub(crate) const DISK_FULL: &str = "disk_full";

/// Appends to a disk-full message how much space garbage collection will free (rule X2). `None`: it will free none.
pub(crate) fn with_space_on_its_way(message: &str, backend: &Backend) -> Option<String> {
    let promise = space_on_its_way(backend.server.garbage())?;
    Some(format!("{message}. {}", promise.trim_end_matches('.')))
}

const TRY_AGAIN: &str = "try again with the same request id, so that the write is applied once";
const SEND_AGAIN: &str = "send it again; nothing was stored";
const SEE_NODES: &str = "see `holdfast cluster status` or the console's Overview, and try again";

impl Problem {
    /// Creates the error of a request that changed nothing.
    pub(crate) fn new(
        status: StatusCode,
        error: &'static str,
        message: impl Into<String>,
        what_to_do: &'static str,
    ) -> Self {
        Self {
            status,
            error,
            reason: None,
            message: message.into(),
            what_to_do,
            state_changed: Some(false),
            down: Vec::new(),
        }
    }

    /// Marks the error as that of a write that may have changed something.
    pub(crate) fn with_unknown_state(mut self) -> Self {
        self.state_changed = None;
        self
    }

    /// Marks advice that names a route, which the command line replaces by its own.
    pub(crate) fn naming_route(mut self) -> Self {
        self.reason = Some(ErrorReason::AdviceNamesRoute);
        self
    }

    /// Replaces the advice by one that names no route.
    pub(crate) fn with_advice(mut self, what_to_do: &'static str) -> Self {
        self.reason.take_if(|reason| *reason == ErrorReason::AdviceNamesRoute);
        self.what_to_do = what_to_do;
        self
    }

    pub(crate) fn bad_request(message: impl Into<String>, what_to_do: &'static str) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "bad_request", message, what_to_do)
    }

    pub(crate) fn limited_key() -> Self {
        RequestError::limited_key().into()
    }

    pub(crate) fn no_such_bucket(name: &str) -> Self {
        Self::new(
            StatusCode::NOT_FOUND,
            "no_such_bucket",
            format!("the bucket {name} does not exist"),
            "create it with PUT /v1/buckets/{name}",
        )
        .naming_route()
    }

    pub(crate) fn no_such_object(key: &str) -> Self {
        Self::new(
            StatusCode::NOT_FOUND,
            "no_such_object",
            format!("the object {key} does not exist"),
            "list the bucket with GET /v1/buckets/{name}/objects",
        )
        .naming_route()
    }

    pub(crate) fn invalid_version() -> Self {
        Self::bad_request(
            "version_id is neither 32 hex digits nor null",
            "use an id from the list of the object's versions",
        )
    }

    pub(crate) fn not_implemented(what: &str) -> Self {
        Self::new(
            StatusCode::NOT_IMPLEMENTED,
            "not_implemented",
            format!("{what} is not implemented"),
            "omit it",
        )
    }

    pub(crate) fn range_not_satisfiable(size: u64) -> Self {
        Self::new(
            StatusCode::RANGE_NOT_SATISFIABLE,
            "range_not_satisfiable",
            format!("the object has {size} bytes"),
            "request a range within the object",
        )
    }

    pub(crate) fn write_failed(error: &WriteError) -> Self {
        // A failed condition is never reported as unknown: it is final, whatever earlier attempts did (rule C8).
        let is_unknown = error.state == StateChange::Unknown && !matches!(error.fault, WriteFault::Unmet(_));
        let mut problem = Self::of_write_fault(&error.fault);
        if let WriteFault::Unavailable { down, .. }
        | WriteFault::TooFewHosts { down, .. }
        | WriteFault::ReadOnly { down, .. } = &error.fault
        {
            problem.down = down.iter().map(ToString::to_string).collect();
        }
        if is_unknown && error.fault == WriteFault::Contended {
            problem.status = StatusCode::SERVICE_UNAVAILABLE;
        }
        if is_unknown {
            problem.with_unknown_state()
        } else {
            problem
        }
    }

    /// Long on purpose: it is a table with one row for each fault.
    fn of_write_fault(fault: &WriteFault) -> Self {
        let unavailable =
            |error, message: &str, advice| Self::new(StatusCode::SERVICE_UNAVAILABLE, error, message, advice);
        let conflict = |error, message: &str, advice| Self::new(StatusCode::CONFLICT, error, message, advice);
        let not_found = |error, message: &str, advice| Self::new(StatusCode::NOT_FOUND, error, message, advice);
        match fault {
            WriteFault::Unavailable { needed, reached, .. } => unavailable(
                "unavailable",
                &format!("too few replicas can be reached: {reached} of {needed} needed"),
                SEE_NODES,
            ),
            WriteFault::TooFewHosts { needed, reached, .. } => unavailable(
                "unavailable",
                &format!("too few hosts can be reached: {reached} of {needed} needed; copies on one host count once"),
                SEE_NODES,
            ),
            WriteFault::ReadOnly { .. } => unavailable(
                "unavailable",
                "the server is read-only, because half of its disks are down",
                "mount them again; if they are broken, mount empty disks there and run `holdfast recover`",
            ),
            WriteFault::TimedOut { needed, synced } if synced >= needed => unavailable(
                "timed_out",
                "enough replicas answered, but another write of this key overtook this one, or its node was too slow",
                TRY_AGAIN,
            ),
            WriteFault::TimedOut { needed, synced } => unavailable(
                "timed_out",
                &format!("too few replicas confirmed the write in time: {synced} of {needed} needed"),
                TRY_AGAIN,
            ),
            WriteFault::TooManySiblings => conflict(
                "too_many_siblings",
                "the key has too many concurrent versions",
                "read the key, then write with the context of that read",
            ),
            WriteFault::RequestIdReused => conflict(
                "request_id_reused",
                "the request id was already used for a different write",
                "use a new id for each write",
            ),
            WriteFault::ClockRefused => unavailable(
                "clock_refused",
                "the clocks of the nodes differ too much",
                "synchronize the clocks of all nodes, for example with NTP",
            ),
            WriteFault::DiskFull => Self::new(
                StatusCode::INSUFFICIENT_STORAGE,
                DISK_FULL,
                "a node has no space left for this key",
                "delete objects or add capacity",
            ),
            WriteFault::Damaged => Self::new(
                StatusCode::INTERNAL_SERVER_ERROR,
                "damaged",
                "a disk has failed, or its copy of this key is damaged, and no other could take its place",
                SEE_NODES,
            ),
            WriteFault::NoSuchUpload => not_found(
                "no_such_upload",
                "the upload does not exist, or was completed or aborted",
                "create a new upload",
            ),
            WriteFault::CommitDeadlinePassed => Self::new(
                StatusCode::REQUEST_TIMEOUT,
                "commit_deadline_passed",
                "the write took too long after its body was stored",
                "send it again",
            ),
            WriteFault::Overloaded => unavailable("overloaded", "the node is overloaded", "slow down and try again"),
            WriteFault::Unmet(Unmet::OtherObject) => Self::new(
                StatusCode::PRECONDITION_FAILED,
                "precondition_failed",
                "the object exists or has changed, so the condition of the write does not hold",
                "read the object again, and use a new request id for the next write",
            ),
            WriteFault::Unmet(Unmet::NoObject) => not_found("no_such_object", "the object does not exist", "create it"),
            WriteFault::Unmet(Unmet::Locked) => Self::new(
                StatusCode::FORBIDDEN,
                "locked",
                "a retention or a legal hold protects this version",
                "see them with `holdfast lock`; lift a hold, wait for the retention to end, or bypass it if its mode is \
                 governance",
            ),
            WriteFault::SettingsChanged => unavailable(
                "settings_changed",
                "the bucket's versioning or object lock has just changed",
                TRY_AGAIN,
            ),
            WriteFault::Contended => conflict("contended", "other writes of this key came first", TRY_AGAIN),
            WriteFault::NeedsUpgrade => unavailable(
                "needs_upgrade",
                "a node runs an older release, which lacks what this request needs",
                "upgrade all nodes and gateways, then try again",
            ),
            WriteFault::BucketDeleting => unavailable(
                "bucket_deleting",
                "a request to delete the bucket is in progress",
                TRY_AGAIN,
            ),
            WriteFault::BucketDeleted => not_found(
                "no_such_bucket",
                "the bucket has been deleted",
                "create it with PUT /v1/buckets/{name}",
            )
            .naming_route(),
        }
    }

    pub(crate) fn read_failed(fault: &ReadFault) -> Self {
        match fault {
            ReadFault::Unavailable { needed, reached, down } => {
                // The read of a chunk needs one answer and no quorum, so its message leaves out the numbers.
                let message = match needed {
                    1 => "the nodes that hold the data cannot be reached".to_owned(),
                    _ => format!("too few replicas can be reached: {reached} of {needed} needed"),
                };
                let mut problem = Self::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", message, SEE_NODES);
                problem.down = down.iter().map(ToString::to_string).collect();
                problem
            }
            ReadFault::TimedOut { needed, answered } => Self::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "timed_out",
                match needed {
                    1 => "the data did not arrive in time".to_owned(),
                    _ => format!("too few replicas answered in time: {answered} of {needed} needed"),
                },
                "try again",
            ),
            ReadFault::Damaged => Self::new(
                StatusCode::INTERNAL_SERVER_ERROR,
                "damaged",
                "every copy that can be reached is damaged",
                SEE_NODES,
            ),
            // Lost data keep the error code `damaged`, because clients know this failure by that code.
            ReadFault::Lost => Self::new(
                StatusCode::INTERNAL_SERVER_ERROR,
                "damaged",
                "the data of this object are lost: no node has an intact copy",
                "save it from an old disk with `holdfast salvage DIR`, or restore it from a backup; `holdfast repair` \
                 lists all lost objects",
            ),
            ReadFault::NoSuchUpload => Self::new(
                StatusCode::NOT_FOUND,
                "no_such_upload",
                "the upload does not exist",
                "create a new upload",
            ),
            ReadFault::Overloaded => Self::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "overloaded",
                "the node is overloaded",
                "slow down and try again",
            ),
        }
    }

    pub(crate) fn delete_bucket_failed(error: &DeleteBucketFault) -> Self {
        match error {
            DeleteBucketFault::NotEmpty => Self::new(
                StatusCode::CONFLICT,
                "bucket_not_empty",
                "the bucket contains objects, versions or delete markers",
                "delete its objects, remove their versions and abort its uploads, then try again",
            ),
            DeleteBucketFault::Read(fault) => Self::read_failed(fault),
            DeleteBucketFault::Write(error) => Self::write_failed(error),
        }
    }

    pub(crate) fn incomplete_body(cause: impl std::fmt::Display) -> Self {
        Self::bad_request(format!("the body did not arrive completely: {cause}"), SEND_AGAIN)
    }

    pub(crate) fn bad_digest(message: String) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "bad_digest", message, SEND_AGAIN)
    }

    pub(crate) fn into_json(self) -> ProblemJson {
        ProblemJson {
            status: "failure".into(),
            error: self.error.into(),
            message: self.message,
            what_to_do: self.what_to_do.into(),
            state_changed: self.state_changed,
            down: self.down,
        }
    }
}

impl From<OperationError> for Problem {
    fn from(error: OperationError) -> Self {
        use OperationError as E;
        let (status, word, advice) = match error {
            E::Read(fault) => return Self::read_failed(&fault),
            E::Write(error) => return Self::write_failed(&error),
            E::Invalid(error) => return error.into(),
            E::InvalidVersion(_) => return Self::invalid_version(),
            E::NoSuchBucket(name) => return Self::no_such_bucket(&name),
            E::NoSuchKey(key) => return Self::no_such_object(&key),
            E::DeleteMarker {
                key, is_named: false, ..
            } => {
                return Self {
                    reason: Some(ErrorReason::Deleted),
                    what_to_do: "it was deleted; `holdfast undelete` brings it back",
                    ..Self::no_such_object(&key)
                };
            }
            E::NoSuchVersion { .. } | E::DeleteMarker { .. } => (
                StatusCode::NOT_FOUND,
                "no_such_version",
                "list the versions of the object, for example with `holdfast history`",
            ),
            E::Denied(denial) => {
                let advice = "ask the operator to check `holdfast key rights ID` and `holdfast bucket policy BUCKET`";
                return Self {
                    reason: denial.reason,
                    ..Self::new(StatusCode::FORBIDDEN, "denied", denial.to_string(), advice)
                };
            }
            E::NoHiddenBucket(_) => (StatusCode::INTERNAL_SERVER_ERROR, "damaged", SEE_NODES),
            E::NoSuchUpload => (StatusCode::NOT_FOUND, "no_such_upload", "create a new upload"),
            E::BucketNotStrict(_) => (
                StatusCode::CONFLICT,
                "bucket_not_strict",
                "choose another name, or delete that bucket first",
            ),
            E::BucketTaken(_) => (StatusCode::CONFLICT, "bucket_taken", "choose another name"),
            E::BucketRestoring(_) => (
                StatusCode::SERVICE_UNAVAILABLE,
                "bucket_restoring",
                "wait for the restore; if it was interrupted, run the same command again",
            ),
            E::BucketIsReplica(_) => (
                StatusCode::CONFLICT,
                "bucket_is_replica",
                "write to the origin; promote the replica only if the origin is lost or retired",
            ),
            E::WrongLength => (StatusCode::BAD_REQUEST, "bad_request", SEND_AGAIN),
            E::TooLarge { .. } | E::SourceTooLarge => {
                (StatusCode::PAYLOAD_TOO_LARGE, "too_large", "use a multipart upload")
            }
            E::Stalled => (StatusCode::REQUEST_TIMEOUT, "stalled", SEND_AGAIN),
            E::ShuttingDown => (StatusCode::SERVICE_UNAVAILABLE, "stopping", "use another node"),
            E::PreconditionFailed => (
                StatusCode::PRECONDITION_FAILED,
                "precondition_failed",
                "read the object again",
            ),
            E::SourceRange { .. } | E::OtherAlgorithm(_) => {
                (StatusCode::BAD_REQUEST, "bad_request", "correct the request")
            }
            E::NoParts
            | E::PartOrder
            | E::InvalidPart { .. }
            | E::PartTooSmall { .. }
            | E::PartWithoutChecksum { .. }
            | E::WrongObjectChecksum(_)
            | E::WrongObjectSize { .. } => (
                StatusCode::BAD_REQUEST,
                "bad_request",
                "list the parts with GET, send missing ones, and complete again",
            ),
        };
        Self::new(status, word, error.to_string(), advice)
    }
}

/// Converts the errors of the checks that REST and gRPC share with S3.
impl From<S3Error> for Problem {
    fn from(S3Error { code, message, .. }: S3Error) -> Self {
        match code {
            ErrorCode::BadDigest | ErrorCode::InvalidDigest => Self::bad_digest(message),
            ErrorCode::NotImplemented => Self::new(code.status(), "not_implemented", message, "omit it"),
            ErrorCode::MalformedPolicy => Self::new(
                StatusCode::BAD_REQUEST,
                "malformed_policy",
                message,
                "correct the policy and send it again; nothing was changed",
            ),
            ErrorCode::QuotaExceeded => Self::new(
                code.status(),
                "quota_exceeded",
                message,
                "see `holdfast bucket info BUCKET`, `holdfast bucket set BUCKET` and `holdfast user list`",
            ),
            ErrorCode::InvalidBucketState => Self::new(
                StatusCode::CONFLICT,
                "invalid_bucket_state",
                message,
                "see the bucket's settings with `holdfast bucket info BUCKET`",
            ),
            ErrorCode::TooManyBuckets => {
                Self::new(code.status(), "too_many_buckets", message, "see `holdfast user list`")
            }
            ErrorCode::ServiceUnavailable => Self::new(code.status(), "unavailable", message, "use another node"),
            ErrorCode::KmsNotFound => Self::bad_request(
                message,
                "for new objects, run `holdfast encryption-key create NAME` there; restore old ones from a backup",
            ),
            ErrorCode::MethodNotAllowed => {
                Self::new(StatusCode::FORBIDDEN, "denied", message, "ask the bucket's owner")
            }
            ErrorCode::SlowDown => Self::new(code.status(), "unavailable", message, "see `holdfast cluster status`"),
            ErrorCode::MetadataTooLarge => Self::bad_request(message, "send less metadata"),
            _ => Self::bad_request(message, "correct the request"),
        }
    }
}

impl From<ChangeRefusal> for Problem {
    fn from(refusal: ChangeRefusal) -> Self {
        let problem = Self {
            reason: refusal.reason,
            ..Self::new(refusal.status, refusal.error, refusal.message, refusal.what_to_do)
        };
        if refusal.is_state_unknown {
            problem.with_unknown_state()
        } else {
            problem
        }
    }
}

impl From<ReadFault> for Problem {
    fn from(fault: ReadFault) -> Self {
        Self::read_failed(&fault)
    }
}

impl From<WriteError> for Problem {
    fn from(error: WriteError) -> Self {
        Self::write_failed(&error)
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let (status, code, reason) = (self.status, ProblemCode(self.error), self.reason);
        // A disk-full error travels with the response, so that the service can add garbage collection's statistics.
        let disk_full = (self.error == DISK_FULL).then(|| self.clone());
        let mut response = (status, SortedJson(self.into_json())).into_response();
        response.extensions_mut().insert(code);
        if let Some(problem) = disk_full {
            response.extensions_mut().insert(problem);
        }
        if let Some(reason) = reason {
            let name = http::HeaderValue::from_static(reason.name());
            response.headers_mut().insert(REASON_HEADER, name);
        }
        // Sends `Retry-After` for 503 and 507, because load goes down, and disk space may be freed.
        if matches!(
            status,
            StatusCode::SERVICE_UNAVAILABLE | StatusCode::INSUFFICIENT_STORAGE
        ) {
            let headers = response.headers_mut();
            headers.insert(http::header::RETRY_AFTER, http::HeaderValue::from_static("1"));
        }
        if status == StatusCode::UNAUTHORIZED {
            let headers = response.headers_mut();
            headers.insert(
                http::header::WWW_AUTHENTICATE,
                http::HeaderValue::from_static("Bearer, AWS4-HMAC-SHA256"),
            );
        }
        response
    }
}

impl From<RequestError> for Problem {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Refused {
                status,
                code,
                reason,
                message,
                what_to_do,
            } => Self {
                reason,
                ..Self::new(status, code, message, what_to_do)
            },
            RequestError::Failed(error) => error.into(),
            RequestError::Unfinished { cause, what_to_do } => {
                Self::from(*cause).with_unknown_state().with_advice(what_to_do)
            }
        }
    }
}

impl From<AdminError> for Problem {
    fn from(error: AdminError) -> Self {
        RequestError::from(error).into()
    }
}

impl From<SignerError> for Problem {
    fn from(error: SignerError) -> Self {
        RequestError::from(error).into()
    }
}
