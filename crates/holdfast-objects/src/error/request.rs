//! The errors of requests that have no code in S3: those of credentials, and of an operator's changes.

use holdfast_core::wire::request::{ReadFault, WriteError};
use holdfast_s3::error::ErrorReason;
use http::StatusCode;

use super::OperationError;

pub type RequestResult<T> = Result<T, RequestError>;

#[derive(Debug)]
pub enum RequestError {
    /// The request was refused, and nothing has changed.
    Refused {
        status: StatusCode,
        /// The machine-readable error code, which stays the same between releases.
        code: &'static str,
        /// Distinguishes the causes of errors that have the same `code`.
        reason: Option<ErrorReason>,
        message: String,
        what_to_do: &'static str,
    },
    Failed(OperationError),
    /// A change that needs several writes has failed partway, so some of them may have taken effect.
    Unfinished {
        cause: Box<RequestError>,
        what_to_do: &'static str,
    },
}

impl RequestError {
    pub(crate) fn refused(
        status: StatusCode,
        code: &'static str,
        message: impl Into<String>,
        what_to_do: &'static str,
    ) -> Self {
        Self::Refused {
            status,
            code,
            reason: None,
            message: message.into(),
            what_to_do,
        }
    }

    pub(crate) fn conflict(code: &'static str, message: String, what_to_do: &'static str) -> Self {
        Self::refused(StatusCode::CONFLICT, code, message, what_to_do)
    }

    pub fn bad_request(message: impl Into<String>, what_to_do: &'static str) -> Self {
        Self::refused(StatusCode::BAD_REQUEST, "bad_request", message, what_to_do)
    }

    pub fn not_implemented(what: &str) -> Self {
        Self::refused(
            StatusCode::NOT_IMPLEMENTED,
            "not_implemented",
            format!("{what} is not implemented"),
            "omit it",
        )
    }

    /// The error for a key with a policy or a user that asks for anything but buckets and objects.
    pub fn limited_key() -> Self {
        Self::refused(
            StatusCode::FORBIDDEN,
            "denied",
            "an access key with a policy or a user may use only buckets and objects",
            "use the admin token or the root key; a key without either may also look at the cluster",
        )
        .with_reason(ErrorReason::NotOperator)
    }

    /// Sets the value of `x-holdfast-reason`. It has no effect on variants other than `Refused`.
    pub(crate) const fn with_reason(mut self, new: ErrorReason) -> Self {
        if let Self::Refused { reason, .. } = &mut self {
            *reason = Some(new);
        }
        self
    }

    pub(crate) fn unfinished(self, what_to_do: &'static str) -> Self {
        Self::Unfinished {
            cause: Box::new(self),
            what_to_do,
        }
    }
}

impl From<OperationError> for RequestError {
    fn from(error: OperationError) -> Self {
        Self::Failed(error)
    }
}

impl From<ReadFault> for RequestError {
    fn from(fault: ReadFault) -> Self {
        Self::Failed(fault.into())
    }
}

impl From<WriteError> for RequestError {
    fn from(error: WriteError) -> Self {
        Self::Failed(error.into())
    }
}
