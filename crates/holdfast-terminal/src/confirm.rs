//! Asks the user before a step that is hard to undo.

use std::io::{IsTerminal, Write, stderr, stdin};

use crate::failure::Failure;
use crate::print::note;

/// Whether a person could read a question and answer it.
pub fn can_ask() -> bool {
    stdin().is_terminal() && stderr().is_terminal()
}

/// Shows a warning, and fails unless the user types yes. `otherwise` is the advice for a user who declines.
pub fn confirm(warning: &str, otherwise: &str) -> Result<(), Failure> {
    if !can_ask() {
        return Err(Failure::usage(warning, "add --yes if you mean that"));
    }
    note(format_args!("warning: {warning}"));
    let _ = write!(stderr(), "Type yes to go on: ");
    let mut answer = String::new();
    if stdin().read_line(&mut answer).is_ok() && answer.trim().eq_ignore_ascii_case("yes") {
        return Ok(());
    }
    Err(Failure::new("the answer was not yes", otherwise))
}
