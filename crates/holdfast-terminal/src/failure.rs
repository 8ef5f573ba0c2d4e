//! Why a command failed, for the person or script that ran it: what happened, what to do next, and
//! whether anything changed.
//!
//! Scripts rely on the exit codes and on the JSON fields (`docs/reference/cli.md`).

use std::fmt;
use std::io::{self, Write};

use holdfast_client::ErrorKind;
use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use holdfast_text::escape::{escape_control, escape_control_in_json};
use serde::{Deserialize, Serialize};
use serde_json::json;

pub use holdfast_client::Changes;

/// Why a command failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The message that says what went wrong.
    pub what: String,
    /// The advice on what the user should do next.
    pub advice: String,
    /// The steps from which `advice` is made, if a program can follow them.
    #[serde(default)]
    pub next: Option<Box<Advice>>,
    /// Whether the failed command has changed anything. It is not serialised, so a worker does not report it to its
    /// launcher.
    #[serde(skip, default = "no_changes")]
    pub changes: Changes,
    /// The exit code of the process.
    pub exit: Exit,
    /// Whether a full disk caused the failure. A worker reports that to its launcher as the cause of its exit.
    #[serde(skip)]
    pub is_disk_full: bool,
}

const fn no_changes() -> Changes {
    Changes::None
}

/// Exit codes, by what a script may want to tell apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Exit {
    Failed = 1,
    /// The command line, the environment or a configuration file is wrong. clap uses the same code.
    Usage = 2,
    /// The bucket, object, key, node or cluster does not exist.
    NotFound = 3,
    /// No node, or too few nodes, could be reached.
    Unavailable = 4,
    /// The access key or token is wrong, or the action is not permitted.
    Denied = 5,
    /// The command succeeded on some nodes, and the remaining nodes could not be reached.
    Partly = 6,
    /// The cluster's settings differ from those that a file declares.
    Differs = 7,
    /// The user stopped waiting; the work goes on. Shells use this code for SIGINT.
    Interrupted = 130,
}

impl Failure {
    /// A failure that changed nothing.
    pub fn new(what: impl Into<String>, advice: impl Into<String>) -> Self {
        Self {
            what: what.into(),
            advice: advice.into(),
            next: None,
            changes: Changes::None,
            exit: Exit::Failed,
            is_disk_full: false,
        }
    }

    /// A failure that changed nothing, with advice that a program can follow.
    pub fn advising(what: impl Into<String>, next: Advice) -> Self {
        Self::new(what, "").with_steps(next)
    }

    /// A failure that prints nothing and only sets the exit code, because the command's own output has said what is
    /// wrong.
    pub fn already_reported(exit: Exit) -> Self {
        Self::new("", "").exit(exit)
    }

    /// A mistake in a command line, the environment or a configuration file.
    pub fn usage(what: impl Into<String>, advice: impl Into<String>) -> Self {
        Self {
            exit: Exit::Usage,
            ..Self::new(what, advice)
        }
    }

    /// An error of the operating system about a local file, directory or stream.
    pub fn io(what: impl fmt::Display, error: &io::Error) -> Self {
        let is_disk_full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
        Self::from(holdfast_client::Error::io(what, error)).disk_full(is_disk_full)
    }

    #[must_use]
    pub fn disk_full(self, is_disk_full: bool) -> Self {
        Self { is_disk_full, ..self }
    }

    #[must_use]
    pub fn with_advice(self, advice: impl Into<String>) -> Self {
        Self {
            advice: advice.into(),
            next: None,
            ..self
        }
    }

    /// Replaces the advice by steps, which `--json` shows as `next`.
    #[must_use]
    pub fn with_steps(self, next: Advice) -> Self {
        Self {
            advice: next.text(),
            next: Some(Box::new(next)),
            ..self
        }
    }

    /// Makes the advice a single step of this kind, unless it has steps already.
    #[must_use]
    pub fn or_step(self, kind: StepKind) -> Self {
        if self.next.is_some() || self.advice.is_empty() {
            return self;
        }
        let step = AdviceStep::new(kind, &self.advice);
        self.with_steps(Advice::first([step]))
    }

    #[must_use]
    pub fn exit(self, exit: Exit) -> Self {
        Self { exit, ..self }
    }

    #[must_use]
    pub fn changes(self, changes: Changes) -> Self {
        Self { changes, ..self }
    }

    /// Prints the failure to standard error. A closed standard error is ignored.
    pub fn report(&self, as_json: bool) {
        let text = self.text(as_json);
        // Even an empty write takes the lock of standard error, which the thread of a stalled log may hold.
        if !text.is_empty() {
            let _ = io::stderr().write_all(text.as_bytes());
        }
    }

    /// The text that [`Self::report`] prints. It is empty for a failure that was already reported.
    pub fn text(&self, as_json: bool) -> String {
        if *self == Self::already_reported(self.exit) {
            String::new()
        } else if as_json {
            let mut value = json!({ "error": self.what, "advice": self.advice, "state": self.changes.to_string() });
            if let Some(next) = &self.next {
                value["next"] = json!(next);
            }
            format!("{}\n", escape_control_in_json(&value.to_string()))
        } else {
            format!("{self}\n")
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "error: {}\n   do: {}\nstate: {}",
            escape_control(&self.what),
            escape_control(&self.advice),
            escape_control(&self.changes.to_string())
        )
    }
}

impl From<holdfast_client::Error> for Failure {
    fn from(error: holdfast_client::Error) -> Self {
        let exit = match error.kind {
            ErrorKind::Usage => Exit::Usage,
            ErrorKind::NotFound => Exit::NotFound,
            ErrorKind::Unavailable => Exit::Unavailable,
            ErrorKind::Denied => Exit::Denied,
            ErrorKind::OutputClosed | ErrorKind::Failed => Exit::Failed,
        };
        Self::new(error.message, error.advice).exit(exit).changes(error.changes)
    }
}

impl std::error::Error for Failure {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_answers_three_questions() {
        let failure = Failure::new("bucket photos does not exist", "create it: holdfast mb hf://photos");
        let text = failure.to_string();
        assert_eq!(text.lines().count(), 3);
        assert!(text.contains("do: create it"));
        assert!(text.ends_with("state: nothing was changed"));
    }

    /// The name of an object once reached the terminal with its escape sequences, by way of an error.
    #[test]
    fn a_name_in_a_failure_neither_commands_the_terminal_nor_adds_a_line() {
        let name = "c\x1b]0;X\x07\nstate: fine";
        let text = Failure::new(name, name)
            .changes(Changes::Partial(name.into()))
            .to_string();
        assert_eq!(text.matches("c\\x1b]0;X\\x07\\x0astate: fine").count(), 3, "{text}");
    }
}
