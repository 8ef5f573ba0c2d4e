//! Writes log lines to standard error, and those of a busy access log in batches.
//!
//! A system call for each line of the access log costs 2 % of a small get.
//!
//! **Invariants:** lines keep their order, and no line is split between two writes. Only lines of the access
//! log wait, and only if they follow another line within [`DELAY`].
//!
//! **Weak**: a process that is killed loses the lines that wait.

use std::io::{self, Write};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use holdfast_api::http::ACCESS_TARGET;
use tracing::Metadata;
use tracing_subscriber::fmt::MakeWriter;

/// How long an access log line may be buffered. With 10 ms, waking the flusher thread cost 1 % of a small get.
const DELAY: Duration = Duration::from_millis(50);
/// The largest write to the log: Linux's `PIPE_BUF`. A pipe may interleave a longer one with other processes' writes.
const BATCH_BYTES_MAX: usize = 4096;

static BATCH: Mutex<Batch> = Mutex::new(Batch::new());

/// The ending of each log line and its replacement, by which a worker appends the field `disk`.
static LINE_END: OnceLock<(&str, String)> = OnceLock::new();

pub(super) fn replace_line_ends(end: &'static str, replacement: String) {
    let _ = LINE_END.set((end, replacement));
}

fn batch() -> MutexGuard<'static, Batch> {
    BATCH.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Writes the buffered log lines. Call this before the process exits.
pub fn flush() {
    batch().flush(&mut io::stderr());
}

/// Standard error, with a thread that flushes buffered log lines after [`DELAY`].
pub(super) struct LogOutput {
    flusher: Thread,
}

impl LogOutput {
    pub(super) fn start() -> io::Result<Self> {
        let flusher = thread::Builder::new().name("log".into()).spawn(|| {
            loop {
                thread::park();
                thread::sleep(DELAY);
                flush();
            }
        })?;
        Ok(Self {
            flusher: flusher.thread().clone(),
        })
    }
}

impl<'a> MakeWriter<'a> for LogOutput {
    type Writer = LineWriter<'a>;

    fn make_writer(&'a self) -> LineWriter<'a> {
        LineWriter { flusher: None }
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> LineWriter<'a> {
        LineWriter {
            flusher: (event.target() == ACCESS_TARGET).then_some(&self.flusher),
        }
    }
}

/// A log writer that expects one whole line with each write.
pub(super) struct LineWriter<'a> {
    /// The thread that flushes buffered lines, or `None` if this line must be written at once.
    flusher: Option<&'a Thread>,
}

impl Write for LineWriter<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let replaced = LINE_END
            .get()
            .and_then(|(end, replacement)| Some([line.strip_suffix(end.as_bytes())?, replacement.as_bytes()].concat()));
        let whole = replaced.as_deref().unwrap_or(line);
        let waits = batch().add(whole, self.flusher.is_some(), Instant::now(), &mut io::stderr());
        if let Some(flusher) = self.flusher.filter(|_| waits) {
            // Waking the flusher costs a system call only if it is parked.
            flusher.unpark();
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        flush();
        Ok(())
    }
}

struct Batch {
    lines: Vec<u8>,
    last_line_at: Option<Instant>,
}

impl Batch {
    const fn new() -> Self {
        Self {
            lines: Vec::new(),
            last_line_at: None,
        }
    }

    /// Adds a log line, and writes it unless it `may_wait` and the log is busy. Returns whether it stays buffered.
    fn add(&mut self, line: &[u8], may_wait: bool, now: Instant, out: &mut impl Write) -> bool {
        if self.lines.len() + line.len() > BATCH_BYTES_MAX {
            self.flush(out);
        }
        self.lines.extend_from_slice(line);
        let is_busy = self.last_line_at.replace(now).is_some_and(|last| now < last + DELAY);
        let waits = may_wait && is_busy;
        if !waits {
            self.flush(out);
        }
        waits
    }

    fn flush(&mut self, out: &mut impl Write) {
        // If the log cannot be written, there is nowhere to report that.
        let _ = out.write_all(&self.lines);
        self.lines.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_access_lines_in_quick_succession_wait_and_all_keep_their_order() {
        let (mut batch, mut out, now) = (Batch::new(), Vec::new(), Instant::now());
        assert!(!batch.add(b"first\n", true, now, &mut out));
        assert!(batch.add(b"second\n", true, now, &mut out));
        assert_eq!(out, b"first\n");
        assert!(!batch.add(b"warning\n", false, now, &mut out));
        assert!(!batch.add(b"later\n", true, now + DELAY, &mut out));
        assert_eq!(out, b"first\nsecond\nwarning\nlater\n");
    }

    #[test]
    fn a_batch_has_whole_lines_and_fits_into_one_write_to_a_pipe() {
        let (mut batch, mut out, now) = (Batch::new(), Vec::new(), Instant::now());
        let line = [b'a'; 1000];
        let mut writes = Vec::new();
        for _ in 0..10 {
            batch.add(&line, true, now, &mut out);
            writes.push(std::mem::take(&mut out).len());
        }
        assert_eq!(writes, [1000, 0, 0, 0, 0, 4000, 0, 0, 0, 4000]);
        batch.flush(&mut out);
        assert_eq!(out, line);
    }
}
