//! Builds the errors of this crate. They have the SDK's type, which says what happened and what to do.

use holdfast_client::{Changes, Error, ErrorKind};

const DAMAGED: &str = "archive_damaged";

pub(crate) fn failure(kind: ErrorKind, message: impl Into<String>, advice: impl Into<String>) -> Error {
    Error {
        message: message.into(),
        advice: advice.into(),
        kind,
        changes: Changes::None,
        code: None,
    }
}

/// The error for a missing or corrupt file of the archive, which no retry helps. `how` continues a sentence about the
/// file.
pub(crate) fn damaged(file: &str, how: &str) -> Error {
    let advice = "run `holdfast backup check`, which names the backups and objects that need this file";
    Error {
        code: Some(DAMAGED.to_owned()),
        ..failure(ErrorKind::Failed, format!("{file} {how}"), advice)
    }
}

/// Separates a damaged archive file (the inner error) from a failure of the archive's store, which ends the command.
pub(crate) fn split_damage<T>(outcome: Result<T, Error>) -> Result<Result<T, Error>, Error> {
    match outcome {
        Err(error) if !error.has_code(DAMAGED) => Err(error),
        outcome => Ok(outcome),
    }
}

/// Whether a retry may succeed. A failure without an error code counts as transient, because it is a response that
/// broke off.
pub(crate) fn is_transient(error: &Error) -> bool {
    error.kind == ErrorKind::Unavailable || error.kind == ErrorKind::Failed && error.code.is_none()
}
