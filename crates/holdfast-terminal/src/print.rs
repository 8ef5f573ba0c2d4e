//! Prints results to standard output, as text or as JSON.
//!
//! When the reader goes away (`holdfast ls | head`), a command that only prints ends quietly. A
//! command that changes something goes on: `holdfast cp -r photos hf://b | grep -q .` copies all
//! files.
//!
//! Keys may contain control characters, which could make a terminal do harm. Text shows them as
//! escapes, and JSON as its own escapes.

use std::io::{BufWriter, ErrorKind, Stdout, Write};

pub use holdfast_text::escape::escape_control;
use holdfast_text::escape::escape_control_in_json;
use serde_json::Value;

use crate::failure::Failure;

pub struct Printer {
    /// Buffered standard output, or `None` once its reader has closed the pipe.
    out: Option<BufWriter<Stdout>>,
    json: bool,
    /// Whether the command changes something, and so must continue after the reader of its output has gone.
    changes_something: bool,
}

impl Printer {
    /// A printer for a command that only prints, and so exits when the reader of its output goes away.
    pub fn new(json: bool) -> Self {
        Self {
            out: Some(BufWriter::new(std::io::stdout())),
            json,
            changes_something: false,
        }
    }

    /// A printer for a command that changes something, and so continues when the reader of its output goes away.
    pub fn for_changes(json: bool) -> Self {
        Self {
            changes_something: true,
            ..Self::new(json)
        }
    }

    pub fn is_json(&self) -> bool {
        self.json
    }

    /// Prints one result: its text, or its value as JSON.
    pub fn line(&mut self, text: impl std::fmt::Display, value: impl FnOnce() -> Value) -> Result<(), Failure> {
        if self.json {
            return self.json_line(&value());
        }
        self.write(|out| writeln!(out, "{}", escape_control(&text.to_string())))
    }

    /// Prints a result whose text has several lines, such as a table. The caller must escape names
    /// in it with [`escape_control`], or a name could add a line.
    pub fn lines(&mut self, text: impl std::fmt::Display, value: impl FnOnce() -> Value) -> Result<(), Failure> {
        if self.json {
            return self.json_line(&value());
        }
        for line in text.to_string().split('\n') {
            self.write(|out| writeln!(out, "{}", escape_control(line)))?;
        }
        Ok(())
    }

    fn json_line(&mut self, value: &Value) -> Result<(), Failure> {
        self.write(|out| writeln!(out, "{}", escape_control_in_json(&value.to_string())))
    }

    /// Writes the buffer out, so that the output appears before the next step.
    pub fn flush(&mut self) -> Result<(), Failure> {
        self.write(BufWriter::flush)
    }

    pub fn finish(mut self) -> Result<(), Failure> {
        self.flush()
    }

    fn write(&mut self, write: impl FnOnce(&mut BufWriter<Stdout>) -> std::io::Result<()>) -> Result<(), Failure> {
        let Some(out) = &mut self.out else { return Ok(()) };
        match write(out) {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == ErrorKind::BrokenPipe && !self.changes_something => std::process::exit(0),
            Err(error) if error.kind() == ErrorKind::BrokenPipe => {
                self.out = None;
                Ok(())
            }
            Err(error) => Err(Failure::io("standard output cannot be written", &error)),
        }
    }
}

/// Prints a note or warning to standard error. A closed standard error is ignored.
pub fn note(text: impl std::fmt::Display) {
    for line in text.to_string().lines() {
        let _ = writeln!(std::io::stderr(), "{}", escape_control(line));
    }
}

/// Prints what a node has found wrong with a policy or a configuration.
pub fn print_warnings(warnings: &[String]) {
    for warning in warnings {
        note(format_args!("warning: {warning}"));
    }
}

/// Shortens a date such as `2026-11-22T03:04:05.678Z` to `2026-11-22 03:04:05`.
pub fn short_date(date: &str) -> String {
    date.get(..19).unwrap_or(date).replace('T', " ")
}

/// A table of aligned columns without borders, for people and for tools such as `cut`.
pub struct TextTable(comfy_table::Table);

impl TextTable {
    pub fn add(&mut self, cells: impl IntoIterator<Item = String>) {
        self.0
            .add_row(cells.into_iter().map(|cell| escape_control(&cell).into_owned()));
    }
}

impl std::fmt::Display for TextTable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Trims each line, because the table library pads both ends.
        let lines: Vec<String> = self.0.lines().map(|line| line.trim().to_owned()).collect();
        f.write_str(&lines.join("\n"))
    }
}

pub fn table(head: &[&str]) -> TextTable {
    let mut table = comfy_table::Table::new();
    table.load_style(comfy_table::presets::NOTHING);
    table.set_header(head.iter().map(|name| name.to_uppercase()));
    TextTable(table)
}

#[cfg(test)]
mod tests {
    use super::{short_date, table};

    #[test]
    fn dates_are_cut_to_seconds() {
        assert_eq!(short_date("2026-11-22T03:04:05.678Z"), "2026-11-22 03:04:05");
        assert_eq!(short_date(""), "");
    }

    #[test]
    fn a_cell_adds_no_row() {
        let mut rows = table(&["name"]);
        rows.add(["camera\nroot".to_owned()]);
        assert_eq!(rows.to_string().lines().last(), Some("camera\\x0aroot"));
    }
}
