//! Settings that an operator must correct.

use std::io;
use std::path::Path;

/// A setting of this node is wrong, or a file that it names cannot be used. Nothing was changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{problem}")]
pub struct SettingsError {
    problem: String,
    advice: &'static str,
}

impl SettingsError {
    /// An error with what is wrong and what to do about it.
    #[must_use]
    pub fn new(problem: impl Into<String>, advice: &'static str) -> Self {
        Self {
            problem: problem.into(),
            advice,
        }
    }

    /// What the operator should do about this error.
    #[must_use]
    pub const fn advice(&self) -> &'static str {
        self.advice
    }
}

impl SettingsError {
    /// A file that the settings name cannot be read. It may still appear.
    pub(super) fn unreadable(path: &Path, error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::NotFound => Self::new(
                format!("{} does not exist yet", path.display()),
                "create the file; it is read again at each attempt",
            ),
            io::ErrorKind::FileTooLarge | io::ErrorKind::InvalidData => Self::new(
                format!("{} cannot be used: {error}", path.display()),
                "check the path and the content of the file",
            ),
            _ => Self::new(
                format!("{} cannot be read: {error}", path.display()),
                "make the file readable for the user that runs holdfast",
            ),
        }
    }
}
