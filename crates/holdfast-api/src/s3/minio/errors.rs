//! Errors with the codes that MinIO's admin clients compare.

use holdfast_core::wire::request::ReadFault;
use holdfast_objects::admin::identity::{AdminError, Kind};
use holdfast_objects::error::{OperationError, RequestError};
use holdfast_s3::error::ErrorCode::{AccessDenied, MalformedPolicy, NotImplemented, ServiceUnavailable};
use holdfast_s3::error::S3Error;
use http::StatusCode;

use crate::problem::Problem;

const INVALID_ARGUMENT: &str = "XMinioAdminInvalidArgument";
pub(super) const NO_SUCH_USER: &str = "XMinioAdminNoSuchUser";
const KEY_NOT_ALLOWED: &str = "XMinioIAMServiceAccountNotAllowed";

pub(super) type MinioResult<T> = Result<T, MinioError>;

pub(super) struct MinioError {
    pub(super) status: StatusCode,
    pub(super) code: &'static str,
    pub(super) message: String,
}

impl MinioError {
    pub(super) fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { status, code, message }
    }

    pub(super) fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, INVALID_ARGUMENT, message)
    }

    pub(super) fn key_not_allowed(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, KEY_NOT_ALLOWED, message)
    }

    /// The error for a missing service account. Terraform's MinIO provider matches "service account does not exist".
    pub(super) fn no_such_service_account() -> Self {
        let message = "The service account does not exist. See `mc admin accesskey ls`";
        Self::new(StatusCode::NOT_FOUND, "XMinioInvalidIAMCredentials", message)
    }
}

impl From<AdminError> for MinioError {
    fn from(error: AdminError) -> Self {
        let message = error.to_string();
        let (missing, refused) = (StatusCode::NOT_FOUND, StatusCode::BAD_REQUEST);
        let (status, code) = match error {
            AdminError::Request(error) => return error.into(),
            AdminError::NoSuch(Kind::Key, _) => return Self::no_such_service_account(),
            // Terraform's provider for MinIO looks for the words "group does not exist".
            AdminError::NoSuch(Kind::Group, _) => {
                let message = "The group does not exist. See `mc admin group ls`";
                return Self::new(missing, "XMinioAdminNoSuchGroup", message);
            }
            AdminError::NoSuch(Kind::User, _) => (missing, NO_SUCH_USER),
            AdminError::NoSuch(..) => (missing, "XMinioAdminNoSuchPolicy"),
            AdminError::Exists(Kind::Key, _) => (refused, KEY_NOT_ALLOWED),
            AdminError::InUse { kind: Kind::Policy, .. } => (refused, "XMinioIAMPolicyInUse"),
            AdminError::InUse { kind: Kind::Group, .. } => (refused, "XMinioAdminGroupNotEmpty"),
            AdminError::MalformedPolicy(_) => (refused, MalformedPolicy.name()),
            _ => (refused, INVALID_ARGUMENT),
        };
        Self::new(status, code, message)
    }
}

impl From<RequestError> for MinioError {
    fn from(error: RequestError) -> Self {
        let problem = match error {
            RequestError::Failed(error) => return error.into(),
            other => Problem::from(other),
        };
        let message = format!("{}; {}", problem.message, problem.what_to_do);
        let code = match problem.status {
            _ if problem.error == "key_exists" => return Self::key_not_allowed(message),
            StatusCode::FORBIDDEN => AccessDenied,
            StatusCode::NOT_IMPLEMENTED => NotImplemented,
            status if status.is_server_error() => ServiceUnavailable,
            _ => return Self::invalid(message),
        };
        code.because(message).into()
    }
}

impl From<S3Error> for MinioError {
    fn from(error: S3Error) -> Self {
        Self::new(error.code.status(), error.code.name(), error.message)
    }
}

impl From<OperationError> for MinioError {
    fn from(error: OperationError) -> Self {
        S3Error::from(error).into()
    }
}

impl From<ReadFault> for MinioError {
    fn from(fault: ReadFault) -> Self {
        OperationError::Read(fault).into()
    }
}
