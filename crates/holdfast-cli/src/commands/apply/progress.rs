//! Shows the progress of a count, such as of buckets read: as a bar on a terminal, or as occasional log lines.

use std::cell::Cell;
use std::io::{IsTerminal, stderr};
use std::time::{Duration, Instant};

use holdfast_terminal::print::note;
use holdfast_terminal::progress::StatusBoard;

const LINE_INTERVAL: Duration = Duration::from_secs(5);

pub struct CountProgress {
    what: &'static str,
    total: usize,
    done: Cell<usize>,
    board: StatusBoard,
    /// When the last progress line was printed, or `None` if no lines are wanted.
    noted_at: Cell<Option<Instant>>,
}

impl CountProgress {
    pub fn new(what: &'static str, total: usize, quiet: bool) -> Self {
        Self {
            what,
            total,
            done: Cell::new(0),
            board: StatusBoard::new(what, quiet),
            noted_at: Cell::new((!quiet && !stderr().is_terminal()).then(Instant::now)),
        }
    }

    pub fn advance(&self) {
        self.done.update(|done| done + 1);
        let (done, total) = (self.done.get(), self.total);
        self.board
            .show(100.0 * done as f64 / total as f64, &[format!("{done} of {total}")]);
        if self.noted_at.get().is_some_and(|at| at.elapsed() >= LINE_INTERVAL) {
            note(format_args!("{}: {done} of {total}", self.what));
            self.noted_at.set(Some(Instant::now()));
        }
    }
}

impl Drop for CountProgress {
    fn drop(&mut self) {
        self.board.finish();
    }
}
