//! The error of a request to change the layout. REST and gRPC turn it into their own.

use holdfast_s3::error::ErrorReason;
use http::StatusCode;

/// Why a change of the layout is refused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangeRefusal {
    pub status: StatusCode,
    /// The error code, on which scripts rely.
    pub error: &'static str,
    pub reason: Option<ErrorReason>,
    pub message: String,
    pub what_to_do: &'static str,
    /// Whether the cluster may still choose the refused change. If false, nothing was changed.
    pub is_state_unknown: bool,
}

pub type ChangeResult<T> = Result<T, ChangeRefusal>;

impl ChangeRefusal {
    pub(super) fn new(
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
            is_state_unknown: false,
        }
    }

    pub(super) fn with_unknown_state(mut self) -> Self {
        self.is_state_unknown = true;
        self
    }

    pub(super) fn bad_request(message: impl Into<String>, what_to_do: &'static str) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "bad_request", message, what_to_do)
    }
}
