//! Writes log lines to standard error from a thread of its own, through a bounded queue.
//!
//! A pipe that nobody reads, a stalled log driver or a frozen file system blocks a write for ever. So lines that do not
//! fit into the queue are dropped and counted. Lines of a busy access log are written in batches, because a system call
//! for each costs 2 % of a small get.
//!
//! **Invariants:** only the writer thread touches standard error, and it holds no lock of the queue meanwhile. Lines
//! keep their order, and no line is split between two writes.
//!
//! **Weak**: a process that is killed loses the lines that wait.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread;
use std::time::Duration;

use holdfast_api::http::ACCESS_TARGET;
use holdfast_objects::server::conditions::{DROPS_SHOW_FOR, LOG_DROPPED, MemberConditions};
use tracing::{Level, Metadata, warn};
use tracing_subscriber::fmt::MakeWriter;

/// How long an access log line may be buffered. With 10 ms, waking the writer thread cost 1 % of a small get.
const DELAY: Duration = Duration::from_millis(50);
/// The largest write to the log: Linux's `PIPE_BUF`. A pipe may interleave a longer one with other processes' writes.
const BATCH_BYTES_MAX: usize = 4096;
/// The writer does not wait for [`DELAY`] once this much is queued, so that a very busy access log cannot fill the queue.
const DELAYED_BYTES_MAX: usize = 256 << 10;
/// The queue's room for routine lines: some ten thousand requests, which a log may fall behind without a loss.
const QUEUE_BYTES_MAX: usize = 4 << 20;
/// The further room for each higher [`Rank`], so that a flood of requests or warnings cannot displace an error.
const RESERVE_BYTES: usize = 256 << 10;

const DROPPED_METRIC: &str = "holdfast_log_dropped_total";

static QUEUE: Mutex<Queue> = Mutex::new(Queue::new());
/// Wakes the writer thread.
static LINES_WAIT: Condvar = Condvar::new();
/// Wakes the threads that wait in [`flush`].
static ALL_WRITTEN: Condvar = Condvar::new();

/// The ending of each log line and its replacement, by which a worker appends the field `disk`.
static LINE_END: OnceLock<(&str, String)> = OnceLock::new();

pub(super) fn replace_line_ends(end: &'static str, replacement: String) {
    let _ = LINE_END.set((end, replacement));
}

fn queue() -> MutexGuard<'static, Queue> {
    QUEUE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// How much it matters that a line arrives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Rank {
    Routine,
    Warning,
    Error,
}

impl Rank {
    const fn queue_bytes_max(self) -> usize {
        match self {
            Self::Routine => QUEUE_BYTES_MAX,
            Self::Warning => QUEUE_BYTES_MAX + RESERVE_BYTES,
            Self::Error => QUEUE_BYTES_MAX + 2 * RESERVE_BYTES,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum WriterState {
    NotStarted,
    /// The queue is empty, and any line wakes the writer.
    Idle,
    /// The writer has just written, and lets lines of the access log gather for [`DELAY`].
    Pausing,
    Writing,
}

/// Whole lines of one rank, for one write.
struct Batch {
    bytes: Vec<u8>,
    line_count: u64,
    rank: Rank,
}

struct Queue {
    batches: VecDeque<Batch>,
    queued_bytes: usize,
    writer: WriterState,
    dropped_count: u64,
    /// How many of the dropped lines the log itself has reported.
    reported_count: u64,
    /// Where the status learns of dropped lines. A launcher has none, nor has a server that is still starting.
    conditions: Option<Arc<MemberConditions>>,
}

impl Queue {
    const fn new() -> Self {
        Self {
            batches: VecDeque::new(),
            queued_bytes: 0,
            writer: WriterState::NotStarted,
            dropped_count: 0,
            reported_count: 0,
            conditions: None,
        }
    }

    /// Queues a line, or drops it if its rank has no room left.
    fn push(&mut self, line: &[u8], rank: Rank) {
        if self.queued_bytes + line.len() > rank.queue_bytes_max() {
            return self.count_dropped(1);
        }
        self.queued_bytes += line.len();
        match self.batches.back_mut() {
            Some(last) if last.rank == rank && last.bytes.len() + line.len() <= BATCH_BYTES_MAX => {
                last.bytes.extend_from_slice(line);
                last.line_count += 1;
            }
            _ => self.batches.push_back(Batch {
                bytes: line.to_vec(),
                line_count: 1,
                rank,
            }),
        }
    }

    fn pop(&mut self) -> Option<Batch> {
        let batch = self.batches.pop_front()?;
        self.queued_bytes -= batch.bytes.len();
        Some(batch)
    }

    fn drop_routine_lines(&mut self) {
        let (routine, kept): (VecDeque<_>, _) = (self.batches.drain(..)).partition(|batch| batch.rank == Rank::Routine);
        self.batches = kept;
        for batch in routine {
            self.queued_bytes -= batch.bytes.len();
            self.count_dropped(batch.line_count);
        }
    }

    fn count_dropped(&mut self, line_count: u64) {
        self.dropped_count += line_count;
        self.publish_dropped(line_count);
    }

    fn publish_dropped(&self, new_count: u64) {
        metrics::counter!(DROPPED_METRIC).absolute(self.dropped_count);
        if let Some(conditions) = self.conditions.as_ref().filter(|_| new_count > 0) {
            conditions.count_for(DROPS_SHOW_FOR, LOG_DROPPED, new_count, "");
        }
    }

    /// Takes the number of dropped lines to report. That waits until the queue is half empty, or a slow log would
    /// consist of such reports.
    fn take_unreported(&mut self) -> Option<u64> {
        let count = self.dropped_count - self.reported_count;
        (count > 0 && self.queued_bytes < QUEUE_BYTES_MAX / 2).then(|| {
            self.reported_count = self.dropped_count;
            count
        })
    }

    fn wake_writer(&mut self) {
        // The state is checked first, because each notification costs a system call.
        if matches!(self.writer, WriterState::Idle | WriterState::Pausing) {
            self.writer = WriterState::Writing;
            LINES_WAIT.notify_one();
        }
    }
}

/// Starts the writer thread, unless it runs already.
pub(super) fn start() -> io::Result<()> {
    let mut queue = queue();
    if queue.writer == WriterState::NotStarted {
        thread::Builder::new().name("log".into()).spawn(write_queued)?;
        queue.writer = WriterState::Writing;
    }
    Ok(())
}

pub(super) fn is_started() -> bool {
    queue().writer != WriterState::NotStarted
}

fn write_queued() {
    loop {
        let mut waiting = queue();
        let Some(batch) = waiting.pop() else {
            waiting.writer = WriterState::Pausing;
            ALL_WRITTEN.notify_all();
            let paused = LINES_WAIT.wait_timeout_while(waiting, DELAY, |queue| queue.writer == WriterState::Pausing);
            let mut waiting = paused.unwrap_or_else(PoisonError::into_inner).0;
            if waiting.batches.is_empty() && waiting.writer == WriterState::Pausing {
                waiting.writer = WriterState::Idle;
                drop(LINES_WAIT.wait_while(waiting, |queue| queue.writer == WriterState::Idle));
            } else {
                waiting.writer = WriterState::Writing;
            }
            continue;
        };
        drop(waiting);
        if write_whole(&mut io::stderr(), &batch.bytes).is_err() {
            queue().count_dropped(batch.line_count);
            continue;
        }
        let unreported = queue().take_unreported();
        if let Some(lines) = unreported {
            warn!(
                lines,
                advice = "check the program or the disk that takes standard error, or log less with --log",
                "log lines were dropped, because the log did not take them in time"
            );
        }
    }
}

/// Like `write_all`, but also waits for a full pipe that its other users have made non-blocking.
fn write_whole(out: &mut impl Write, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match out.write(bytes) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(count) => bytes = &bytes[count..],
            Err(error) if error.kind() == ErrorKind::WouldBlock => thread::sleep(DELAY),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Waits at most `within` until the queued lines are written. After half of that time the routine lines are dropped,
/// so that a slow reader still gets the warnings and errors behind them.
pub(super) fn flush(within: Duration) {
    let mut waiting = queue();
    waiting.wake_writer();
    for _ in 0..2 {
        let waited = ALL_WRITTEN.wait_timeout_while(waiting, within / 2, |queue| queue.writer == WriterState::Writing);
        waiting = waited.unwrap_or_else(PoisonError::into_inner).0;
        if waiting.writer != WriterState::Writing {
            return;
        }
        waiting.drop_routine_lines();
    }
}

/// Queues text for people, such as a banner or a failure, as it is.
pub(super) fn print(text: &str) {
    let mut queue = queue();
    queue.push(text.as_bytes(), Rank::Error);
    queue.wake_writer();
}

/// Makes dropped lines show in the status and in their metric, which also exists at 0. Call this once the front ends
/// have installed their recorder.
pub fn publish_drops(conditions: Arc<MemberConditions>) {
    metrics::describe_counter!(
        DROPPED_METRIC,
        "Log lines that were dropped, because standard error did not take them in time."
    );
    let mut queue = queue();
    queue.conditions = Some(conditions);
    queue.publish_dropped(queue.dropped_count);
}

/// The queue of standard error, as a writer for `tracing`.
pub(super) struct LogOutput;

impl MakeWriter<'_> for LogOutput {
    type Writer = LineWriter;

    fn make_writer(&self) -> LineWriter {
        LineWriter {
            rank: Rank::Error,
            may_wait: false,
        }
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> LineWriter {
        let may_wait = event.target() == ACCESS_TARGET;
        let rank = match *event.level() {
            Level::ERROR if !may_wait => Rank::Error,
            Level::WARN if !may_wait => Rank::Warning,
            _ => Rank::Routine,
        };
        LineWriter { rank, may_wait }
    }
}

/// A log writer that expects one whole line with each write.
pub(super) struct LineWriter {
    rank: Rank,
    /// Whether the line may wait for [`DELAY`] if it follows another.
    may_wait: bool,
}

impl Write for LineWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let replaced = LINE_END
            .get()
            .and_then(|(end, replacement)| Some([line.strip_suffix(end.as_bytes())?, replacement.as_bytes()].concat()));
        let mut queue = queue();
        queue.push(replaced.as_deref().unwrap_or(line), self.rank);
        if !self.may_wait || queue.writer == WriterState::Idle || queue.queued_bytes > DELAYED_BYTES_MAX {
            queue.wake_writer();
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_has_whole_lines_and_fits_into_one_write_to_a_pipe() {
        let mut queue = Queue::new();
        for _ in 0..9 {
            queue.push(&[b'a'; 1000], Rank::Routine);
        }
        queue.push(b"warning\n", Rank::Warning);
        let writes = Vec::from_iter(std::iter::from_fn(|| queue.pop()).map(|batch| batch.bytes.len()));
        assert_eq!(writes, [4000, 4000, 1000, 8]);
        assert_eq!(queue.queued_bytes, 0);
    }

    #[test]
    fn a_full_queue_still_takes_an_error_and_counts_what_it_drops() {
        let (mut queue, line) = (Queue::new(), [b'a'; 1024]);
        for _ in 0..QUEUE_BYTES_MAX / line.len() + 3 {
            queue.push(&line, Rank::Routine);
        }
        queue.push(b"panic\n", Rank::Error);
        assert_eq!((queue.dropped_count, queue.take_unreported()), (3, None));
        queue.drop_routine_lines();
        assert_eq!(queue.take_unreported(), Some(4096 + 3));
        assert_eq!(queue.take_unreported(), None);
        assert_eq!(queue.pop().expect("the error").bytes, b"panic\n");
    }
}
