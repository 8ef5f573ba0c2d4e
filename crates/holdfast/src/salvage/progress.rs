//! Shows the progress of a salvage: as a spinner on a terminal, and otherwise as occasional lines.

use std::io::{IsTerminal, stderr};
use std::time::{Duration, Instant};

use holdfast_terminal::print::note;
use holdfast_terminal::progress::Spinner;

const LINE_EVERY: Duration = Duration::from_secs(10);

pub(super) struct Progress {
    pub(super) spinner: Spinner,
    /// When the last progress line was written. `None` on a terminal and with `--json`, where no lines are written.
    noted: Option<Instant>,
}

impl Progress {
    pub(super) fn begin(title: &str, json: bool) -> Self {
        let noted = (!json && !stderr().is_terminal()).then(Instant::now);
        if noted.is_some() {
            note(title);
        }
        let spinner = Spinner::new(json);
        spinner.show(title);
        Self { spinner, noted }
    }

    pub(super) fn show(&mut self, line: &str) {
        self.spinner.show(line);
        if let Some(noted) = self.noted.as_mut().filter(|noted| noted.elapsed() >= LINE_EVERY) {
            *noted = Instant::now();
            note(line);
        }
    }
}
