//! Shows the progress of transfers and repairs on a terminal.
//!
//! It shows nothing for short transfers, with JSON output, or if standard error is not a terminal.

use std::io::IsTerminal;
use std::time::Duration;

use holdfast_client::transfer::{Progress, ProgressObserver};
use holdfast_text::escape::escape_control;
use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};

/// The progress bar for the transfer of one file.
#[derive(Clone)]
pub struct TransferBar {
    bar: ProgressBar,
    wanted: bool,
    /// The progress bar for all files together, if there are several.
    total: Option<ProgressBar>,
}

/// The smallest transfer that gets a progress bar. Shorter ones end before anybody could read it.
const SHOWN_FROM_BYTES: u64 = 4 << 20;

impl TransferBar {
    /// Creates the progress bar of one transfer. `total_bytes` is `None` if the length is not known.
    pub fn new(what: &str, total_bytes: Option<u64>, quiet: bool) -> Self {
        let bar = match total_bytes {
            Some(total) => ProgressBar::new(total),
            None => ProgressBar::no_length(),
        };
        bar.set_message(escape_control(what).into_owned());
        let progress = Self {
            bar,
            wanted: !quiet && std::io::stderr().is_terminal(),
            total: None,
        };
        progress.show(total_bytes);
        progress
    }

    fn show(&self, total_bytes: Option<u64>) {
        let shown = self.wanted && total_bytes.is_none_or(|total| total >= SHOWN_FROM_BYTES);
        self.bar.set_draw_target(if shown {
            ProgressDrawTarget::stderr_with_hz(8)
        } else {
            ProgressDrawTarget::hidden()
        });
        let template = if total_bytes.is_some() {
            BYTES_TEMPLATE
        } else {
            "{msg:.bold} {spinner:.green} {binary_bytes:>11}  {binary_bytes_per_sec:>13}  {elapsed}"
        };
        set_template(&self.bar, template);
        if shown && total_bytes.is_none() {
            self.bar.enable_steady_tick(Duration::from_millis(250));
        }
    }

    /// The handle through which a transfer advances this progress bar.
    pub fn progress(&self) -> Progress {
        Progress::new(self.clone())
    }

    pub fn finish(&self) {
        self.bar.finish_and_clear();
    }
}

impl ProgressObserver for TransferBar {
    /// Sets the bar's length once the transfer knows it, unless the bar has one already.
    fn expect(&self, total_bytes: u64) {
        if self.bar.length().is_none() {
            self.bar.disable_steady_tick();
            self.bar.set_length(total_bytes);
            self.show(Some(total_bytes));
        }
    }

    fn advance(&self, bytes: u64) {
        self.bar.inc(bytes);
        if let Some(total) = &self.total {
            total.inc(bytes);
        }
    }

    fn retreat(&self, bytes: u64) {
        self.bar.dec(bytes);
        if let Some(total) = &self.total {
            total.dec(bytes);
        }
    }
}

const BYTES_TEMPLATE: &str =
    "{msg:.bold} {bar:32.green/dim} {binary_bytes:>11} of {binary_total_bytes}  {binary_bytes_per_sec:>13}  {eta} left";

/// Sets a bar's style. An invalid template is ignored, because the default style would do.
fn set_template(bar: &ProgressBar, template: &str) {
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style.progress_chars("━━─"));
    }
}

/// One progress bar for each file that is being transferred, and one for the total.
#[derive(Clone)]
pub struct ProgressBars {
    bars: MultiProgress,
    total: ProgressBar,
}

impl ProgressBars {
    pub fn new(what: &str, total_bytes: u64, quiet: bool) -> Self {
        let shown = !quiet && std::io::stderr().is_terminal() && total_bytes >= SHOWN_FROM_BYTES;
        let bars = MultiProgress::with_draw_target(if shown {
            ProgressDrawTarget::stderr_with_hz(8)
        } else {
            ProgressDrawTarget::hidden()
        });
        let total = bars.add(ProgressBar::new(total_bytes));
        total.set_message(fixed_width(what, NAME_CHARS));
        set_template(&total, BYTES_TEMPLATE);
        Self { bars, total }
    }

    pub fn hidden() -> Self {
        Self::new("", 0, true)
    }

    /// Adds the progress bar of one file. A small file gets no visible bar, and only advances the total.
    pub fn file(&self, name: &str, bytes: u64) -> TransferBar {
        let bar = if bytes >= SHOWN_FROM_BYTES {
            let bar = self.bars.insert_before(&self.total, ProgressBar::new(bytes));
            set_template(&bar, BYTES_TEMPLATE);
            // Pads the name to a fixed width, so that all bars begin at the same column.
            bar.set_message(fixed_width(name, NAME_CHARS));
            bar
        } else {
            ProgressBar::hidden()
        };
        TransferBar {
            bar,
            wanted: false,
            total: Some(self.total.clone()),
        }
    }

    /// Hides the bars while something is printed.
    pub fn suspend<T>(&self, print: impl FnOnce() -> T) -> T {
        self.bars.suspend(print)
    }

    pub fn finish(&self) {
        self.total.finish_and_clear();
    }
}

const NAME_CHARS: usize = 28;

fn fixed_width(name: &str, chars: usize) -> String {
    let name = escape_control(name);
    let count = name.chars().count();
    if count <= chars {
        return format!("{name:chars$}");
    }
    let tail: String = name.chars().skip(count - chars + 1).collect();
    format!("…{tail}")
}

/// A spinner: a progress line for work whose end is not known, such as a listing. Dropping it clears the line.
pub struct Spinner(ProgressBar);

impl Spinner {
    pub fn new(quiet: bool) -> Self {
        let target = if quiet {
            ProgressDrawTarget::hidden()
        } else {
            ProgressDrawTarget::stderr_with_hz(8)
        };
        let bar = ProgressBar::with_draw_target(None, target).with_finish(ProgressFinish::AndClear);
        set_template(&bar, "{spinner:.green} {elapsed}  {wide_msg}");
        Self(bar)
    }

    pub fn show(&self, text: &str) {
        self.0.set_message(escape_control(text).into_owned());
        self.0.tick();
    }

    /// Hides the spinner while something is printed.
    pub fn suspend<T>(&self, print: impl FnOnce() -> T) -> T {
        self.0.suspend(print)
    }
}

/// One progress bar for several nodes that work concurrently, with a status line for each node.
pub struct StatusBoard {
    bar: ProgressBar,
}

/// The resolution of the status board's bar, which moves in steps of a tenth of a percent.
const BOARD_PARTS: u64 = 1_000;

impl StatusBoard {
    pub fn new(what: &str, quiet: bool) -> Self {
        let bar = ProgressBar::new(BOARD_PARTS);
        bar.set_draw_target(if !quiet && std::io::stderr().is_terminal() {
            ProgressDrawTarget::stderr_with_hz(8)
        } else {
            ProgressDrawTarget::hidden()
        });
        // The nodes' status lines are part of the bar's message, so that they are always drawn together with it.
        let template = "{prefix:.bold} {bar:32.green/dim} {percent:>3} %  {elapsed}\n{msg}";
        // Ignores an invalid template, because the default style would do.
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style.progress_chars("━━─"));
        }
        bar.set_prefix(what.to_owned());
        Self { bar }
    }

    /// Updates the bar and the nodes' status lines. The bar never goes back, even if the percentage does.
    pub fn show(&self, percent: f64, lines: &[String]) {
        let parts = (percent * BOARD_PARTS as f64 / 100.0) as u64;
        self.bar
            .update(|state| state.set_pos(parts.max(state.pos()).min(BOARD_PARTS)));
        let lines: Vec<String> = lines.iter().map(|line| format!("  {}", escape_control(line))).collect();
        self.bar.set_message(lines.join("\n"));
    }

    pub fn finish(&self) {
        self.bar.finish_and_clear();
    }
}

#[cfg(test)]
mod tests {
    use super::fixed_width;

    #[test]
    fn names_beside_bars_are_equally_long() {
        for name in ["", "short", "a/very/long/name/of/a/file/below", "ü".repeat(40).as_str()] {
            assert_eq!(fixed_width(name, 20).chars().count(), 20, "{name}");
        }
        assert!(fixed_width("a/very/long/name/of/a/file/below", 20).ends_with("/file/below"));
    }
}
