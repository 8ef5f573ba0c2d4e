//! What the handlers of IAM share: an operator's request, and the translation of errors into IAM's codes.

use holdfast_objects::access::Caller;
use holdfast_objects::access::authentication::SignerError;
use holdfast_objects::access::identity::Labels;
use holdfast_objects::admin::identity::{AdminError, AdminResult, Identities};
use holdfast_objects::error::{OperationError, RequestError};
use holdfast_s3::error::ErrorCode::{
    AccessDenied, ConditionalRequestConflict, DeleteConflict, EntityAlreadyExists, InvalidInput, LimitExceeded,
    MalformedPolicyDocument, NoSuchEntity, NotImplemented, ServiceUnavailable, ValidationError,
};
use holdfast_s3::error::S3Error;
use holdfast_s3::iam::{Elements, IamRequest, Value};
use http::StatusCode;

pub(super) struct IamCall<'a> {
    pub(super) identities: Identities<'a>,
    pub(super) request: IamRequest,
    pub(super) caller: Caller,
}

impl IamCall<'_> {
    /// The user that an IAM request is about: `UserName`, or else the user who sends it.
    pub(super) fn user_name(&self) -> IamResult<&str> {
        let name = self.request.get("UserName").or_else(|| self.caller.user());
        Ok(name.ok_or_else(|| ValidationError.because("Send a UserName, because your access key has no user."))?)
    }

    /// Returns `labels` with the path, description and tags that the IAM request sets.
    pub(super) fn edited(&self, mut labels: Labels) -> Labels {
        if let Some(path) = self.request.path("Path").or_else(|| self.request.path("NewPath")) {
            labels.path = path;
        }
        if let Some(description) = self.request.get("Description") {
            description.clone_into(&mut labels.description);
        }
        self.request.edit_tags(&mut labels.tags);
        labels
    }

    pub(super) fn page_of_tags(&self, labels: Labels) -> Elements {
        let tags: Vec<(String, String)> = labels.tags.into_iter().collect();
        self.request.page("Tags", &tags, &|key, value| Value::tag(key, value))
    }

    /// Refuses a new name, unless it equals the old one: Terraform sends it also when it changes only the path.
    pub(super) fn refuse_renaming(&self, name: &str, parameter: &str) -> IamResult<()> {
        if self.request.get(parameter).is_none_or(|new| new == name) {
            return Ok(());
        }
        let message = format!(
            "{name} cannot be renamed, because policies and roles may name it. Create the new one, and delete {name}."
        );
        Err(NotImplemented.because(message).into())
    }
}

/// Turns the error for something that does not exist into `None`.
pub(super) fn if_exists<T>(result: AdminResult<T>) -> IamResult<Option<T>> {
    match result {
        Ok(found) => Ok(Some(found)),
        Err(AdminError::NoSuch(..)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Refuses to delete what still has dependents, as IAM does. `remaining` says for each kind whether any are left.
pub(super) fn refuse_dependents(name: &str, remaining: &[(bool, &str)]) -> IamResult<()> {
    let Some((_, what)) = remaining.iter().find(|(remains, _)| *remains) else {
        return Ok(());
    };
    let message = format!("{name} cannot be deleted while it has {what}. Remove them first.");
    Err(DeleteConflict.because(message).into())
}

pub(super) type IamResult<T> = Result<T, IamError>;

pub(super) struct IamError(pub(super) S3Error);

impl From<S3Error> for IamError {
    fn from(error: S3Error) -> Self {
        Self(error)
    }
}

impl From<SignerError> for IamError {
    fn from(error: SignerError) -> Self {
        Self(error.into())
    }
}

impl From<OperationError> for IamError {
    fn from(error: OperationError) -> Self {
        let mut error = S3Error::from(error);
        // Contention becomes a 503, because Terraform changes one user in parallel, and every SDK retries a 503.
        if error.code == ConditionalRequestConflict {
            error.code = ServiceUnavailable;
        }
        Self(error)
    }
}

impl From<RequestError> for IamError {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Refused {
                status,
                message,
                what_to_do,
                ..
            } => {
                let code = match status {
                    StatusCode::FORBIDDEN => AccessDenied,
                    StatusCode::NOT_IMPLEMENTED => NotImplemented,
                    _ if status.is_server_error() => ServiceUnavailable,
                    _ => InvalidInput,
                };
                Self(code.because(format!("{message}; {what_to_do}")))
            }
            RequestError::Failed(error) => error.into(),
            RequestError::Unfinished { cause, what_to_do } => {
                let Self(cause) = Self::from(*cause);
                let message = format!("The change is unfinished; {what_to_do}. The last step failed: {cause}");
                Self(cause.code.because(message))
            }
        }
    }
}

impl From<AdminError> for IamError {
    fn from(error: AdminError) -> Self {
        let code = match error {
            AdminError::Request(error) => return error.into(),
            AdminError::NoSuch(..) => NoSuchEntity,
            AdminError::Exists(..) => EntityAlreadyExists,
            AdminError::InUse { .. } => DeleteConflict,
            AdminError::BuiltIn(_) => InvalidInput,
            AdminError::Invalid(_) => ValidationError,
            AdminError::MalformedPolicy(_) => MalformedPolicyDocument,
            AdminError::LimitExceeded(_) => LimitExceeded,
        };
        Self(code.because(error.to_string()))
    }
}
