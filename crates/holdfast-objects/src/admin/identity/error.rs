//! Why a change of a user, group, policy or access key was refused. Each front end maps this to its own codes.

use std::fmt;

use holdfast_core::wire::request::{ReadFault, WriteError};
use holdfast_s3::error::S3Error;
use http::StatusCode;

use crate::error::{OperationError, RequestError};

pub type AdminResult<T> = Result<T, AdminError>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    User,
    Group,
    Policy,
    Key,
}

/// Why a change of a user, group, policy or key failed. Nothing has changed, unless [`Self::Request`] says so.
#[derive(Debug)]
pub enum AdminError {
    NoSuch(Kind, String),
    Exists(Kind, String),
    /// The user, group or policy cannot be deleted, because it is in use by `by`, such as `the user ada`.
    InUse {
        kind: Kind,
        name: String,
        by: String,
    },
    /// The name of a built-in policy that cannot be changed or deleted.
    BuiltIn(String),
    Invalid(String),
    MalformedPolicy(String),
    LimitExceeded(String),
    Request(RequestError),
}

impl AdminError {
    pub(super) fn invalid(error: S3Error) -> Self {
        Self::Invalid(error.message)
    }

    pub(super) fn malformed(error: S3Error) -> Self {
        Self::MalformedPolicy(error.message)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::User => "user",
            Self::Group => "group",
            Self::Policy => "policy",
            Self::Key => "access key",
        })
    }
}

impl fmt::Display for AdminError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // The name is truncated, because it comes from the client and was not validated.
            Self::NoSuch(kind, name) => write!(f, "the {kind} {name:.128} does not exist"),
            Self::Exists(Kind::Key, id) => write!(f, "the cluster has or had an access key with the id {id}"),
            Self::Exists(kind, name) => write!(f, "the {kind} {name} exists already"),
            Self::InUse { kind, name, by } => write!(f, "the {kind} {name} is in use by {by}"),
            Self::BuiltIn(name) => write!(f, "the policy {name} is built in, which rules out this change"),
            Self::Invalid(why) | Self::MalformedPolicy(why) | Self::LimitExceeded(why) => f.write_str(why),
            Self::Request(error) => describe(error, f),
        }
    }
}

fn describe(error: &RequestError, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match error {
        RequestError::Refused {
            message, what_to_do, ..
        } => write!(f, "{message}; {what_to_do}"),
        RequestError::Failed(error) => f.write_str(&S3Error::from(error.clone()).message),
        RequestError::Unfinished { cause, what_to_do } => {
            write!(f, "the change is unfinished, so {what_to_do}. One step has failed: ")?;
            describe(cause, f)
        }
    }
}

impl From<AdminError> for RequestError {
    fn from(error: AdminError) -> Self {
        use AdminError as E;
        let message = error.to_string();
        let (missing, conflict, bad) = (StatusCode::NOT_FOUND, StatusCode::CONFLICT, StatusCode::BAD_REQUEST);
        let (status, code, what_to_do) = match error {
            E::Request(error) => return error,
            E::NoSuch(Kind::User, _) => (missing, "no_such_user", "see `holdfast user list`"),
            E::NoSuch(Kind::Group, _) => (missing, "no_such_group", "see `holdfast group list`"),
            E::NoSuch(Kind::Policy, _) => (missing, "no_such_policy", "see `holdfast policy list`"),
            E::NoSuch(Kind::Key, _) => (missing, "no_such_key", "see `holdfast key list`"),
            E::Exists(Kind::User, _) => (conflict, "user_exists", "change that user, or choose another name"),
            E::Exists(Kind::Group, _) => (conflict, "group_exists", "change that group, or choose another name"),
            E::Exists(Kind::Policy, _) => (conflict, "policy_exists", "choose another name"),
            E::Exists(Kind::Key, _) => (conflict, "key_exists", "choose another id"),
            E::InUse { kind: Kind::User, .. } => (
                conflict,
                "in_use",
                "delete its buckets, or hand them over with `holdfast bucket owner`",
            ),
            E::InUse { kind: Kind::Group, .. } => (conflict, "in_use", "remove its members first"),
            E::InUse { .. } => (conflict, "in_use", "detach it first"),
            E::BuiltIn(_) => (conflict, "built_in", "use a policy of another name"),
            E::LimitExceeded(_) => (
                conflict,
                "limit_exceeded",
                "remove what is no longer needed, or ask for less",
            ),
            E::Invalid(_) => (bad, "bad_request", "correct the request"),
            E::MalformedPolicy(_) => (bad, "bad_request", "correct the policy"),
        };
        Self::refused(status, code, message, what_to_do)
    }
}

impl From<RequestError> for AdminError {
    fn from(error: RequestError) -> Self {
        Self::Request(error)
    }
}

impl From<OperationError> for AdminError {
    fn from(error: OperationError) -> Self {
        Self::Request(error.into())
    }
}

impl From<ReadFault> for AdminError {
    fn from(fault: ReadFault) -> Self {
        Self::Request(fault.into())
    }
}

impl From<WriteError> for AdminError {
    fn from(error: WriteError) -> Self {
        Self::Request(error.into())
    }
}

/// Marks an error as having left a change unfinished, for a step that fails after an earlier step has written.
pub(super) fn unfinished(error: AdminError) -> AdminError {
    match error {
        AdminError::Request(cause @ RequestError::Failed(_)) => {
            cause.unfinished("repeat it when a majority of the nodes is up").into()
        }
        refusal => refusal,
    }
}
