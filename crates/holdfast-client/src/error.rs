//! Why a call failed: what happened, what to do next, and whether anything changed.

use std::{fmt, io};

/// The [`Error::code`] of a copy or deletion that was left undone, because a file or object changed after it was read.
pub const CHANGED_MEANWHILE: &str = "ChangedMeanwhile";

/// Why a call failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The message that says what went wrong.
    pub message: String,
    /// What a person can do about the error, in terms of the commands, flags and variables of `holdfast`.
    pub advice: String,
    pub kind: ErrorKind,
    pub changes: Changes,
    /// The error code of the server, such as `NoSuchKey` of S3 or `no_such_bucket` of REST. `None` if
    /// no server has refused the request, and empty if the refusal has no code.
    pub code: Option<String>,
}

/// The causes of an error that a caller may want to distinguish.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// An argument or a setting of the client is wrong.
    Usage,
    /// The bucket, object, key or node does not exist.
    NotFound,
    /// No node, or too few nodes, could be reached. A retry may succeed.
    Unavailable,
    /// The key or token is wrong, or lacks the right.
    Denied,
    /// A download went into a pipe whose reader has gone away.
    OutputClosed,
    /// The call failed for a cause that no other kind covers.
    Failed,
}

/// What a failed call changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Changes {
    None,
    /// The failed call may have made its change, or the cluster may still make it.
    Unknown,
    /// The failed call has made some changes, which the text describes.
    Partial(String),
}

impl Error {
    /// Whether a server has refused the request with the error code `code`.
    pub fn has_code(&self, code: &str) -> bool {
        self.code.as_deref() == Some(code)
    }

    /// An error of the operating system about a local file, directory or stream.
    pub fn io(what: impl fmt::Display, error: &io::Error) -> Self {
        let advice = match error.kind() {
            io::ErrorKind::NotFound => "check the path",
            io::ErrorKind::PermissionDenied => "check the permissions of the path, or run as the user that owns it",
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => "free some space on that disk",
            io::ErrorKind::ReadOnlyFilesystem => "choose a path on a disk that is mounted writable",
            io::ErrorKind::AlreadyExists => "remove what is there, or choose another path",
            io::ErrorKind::IsADirectory => "add -r to copy a directory, or name a file",
            io::ErrorKind::InvalidData => "check the path, and the content of the file",
            _ => "see the reason above",
        };
        Self::new(format!("{what}: {error}"), advice)
    }

    /// The error for a file or object `name` that another program wrote or deleted after this command had read it.
    #[doc(hidden)]
    pub fn changed_meanwhile(name: impl fmt::Display) -> Self {
        Self::new(
            format!("{name} was changed or deleted after this command had read it"),
            "check what else writes there, and run the command again",
        )
        .with_code(CHANGED_MEANWHILE)
    }

    /// Creates the error of a call that changed nothing.
    pub(crate) fn new(message: impl Into<String>, advice: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            advice: advice.into(),
            kind: ErrorKind::Failed,
            changes: Changes::None,
            code: None,
        }
    }

    pub(crate) fn usage(message: impl Into<String>, advice: impl Into<String>) -> Self {
        Self::new(message, advice).kind(ErrorKind::Usage)
    }

    #[must_use]
    pub fn with_advice(self, advice: impl Into<String>) -> Self {
        Self {
            advice: advice.into(),
            ..self
        }
    }

    pub(crate) fn with_code(self, code: &str) -> Self {
        Self {
            code: Some(code.to_owned()),
            ..self
        }
    }

    pub(crate) fn kind(self, kind: ErrorKind) -> Self {
        Self { kind, ..self }
    }

    pub(crate) fn changes(self, changes: Changes) -> Self {
        Self { changes, ..self }
    }
}

impl fmt::Display for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("nothing was changed"),
            Self::Unknown => f.write_str("unknown: the change may have been made; it is safe to run the command again"),
            Self::Partial(what) => f.write_str(what),
        }
    }
}
