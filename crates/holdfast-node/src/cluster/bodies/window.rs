//! How many bytes of one body are in flight between this process and the disks.
//!
//! A fixed window limits a stream to that window for each round trip, which is too little between zones. So the window
//! doubles whenever its stream had to wait although the disks keep up. While their queues are long it shrinks, because
//! further requests would only wait there.
//!
//! Where members are far, requests may take some round trips longer, and no window shrinks: the queue is then that of a
//! link, which must not run empty (rule Z3).

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The bytes that all grown stream windows share. It is half of a member's queue of large messages.
const GROWN_BYTES_MAX: usize = 32 << 20;
/// The shortest wait that grows a stream's window. A shorter one comes from scheduling or from a fast disk, and a
/// larger window would only cost memory.
const STALL: Duration = Duration::from_millis(10);
/// The disks keep up while the average request takes less than this.
pub(super) const KEEPS_UP: Duration = Duration::from_millis(200);
/// Round trips allowed on top of [`KEEPS_UP`]. TCP needs about this many for a chunk on a connection that was idle.
const ROUND_TRIPS_ALLOWED: u32 = 10;
/// The average request latency at which stream windows are halved. At twice this latency they are quartered.
const LONG_QUEUE: Duration = Duration::from_millis(400);
/// How long a measured latency, lag or stall stays valid.
const REMEMBERED: Duration = Duration::from_secs(5);

/// A client keeps up with a download if it takes this many bytes per second.
const CLIENT_BYTES_PER_S: u32 = 1 << 20;
/// A client is slow once it is this far behind [`CLIENT_BYTES_PER_S`].
const SLOW_LAG: Duration = Duration::from_secs(1);

/// How far the client of one download is behind [`CLIENT_BYTES_PER_S`]. Time spent waiting for disks does not count.
#[derive(Default)]
pub(super) struct ClientPace {
    /// It never exceeds [`SLOW_LAG`], so that a client that resumes after a long pause soon counts as fast again.
    lag: Duration,
    /// When the client was last given bytes, and how many.
    given: Option<(Instant, u32)>,
}

impl ClientPace {
    /// The pace of a client that has yet to show that it keeps up.
    pub(super) const UNPROVEN: Self = Self {
        lag: SLOW_LAG,
        given: None,
    };

    pub(super) fn note_given(&mut self, bytes: u32) {
        self.given = Some((Instant::now(), bytes));
    }

    /// Notes that the client asks for more bytes.
    pub(super) fn note_taken(&mut self) {
        if let Some((given, bytes)) = self.given.take() {
            let allowed = Duration::from_secs(bytes.into()) / CLIENT_BYTES_PER_S;
            self.lag = (self.lag + given.elapsed()).saturating_sub(allowed).min(SLOW_LAG);
        }
    }

    pub(super) fn is_slow(&self) -> bool {
        self.lag == SLOW_LAG
    }

    pub(super) const fn keeps_up(&self) -> bool {
        self.lag.is_zero()
    }
}

/// How fast the disks have lately served the downloads of this process, or its uploads.
#[derive(Default)]
pub(in crate::cluster) struct DiskPace {
    times: Mutex<PaceTimes>,
    /// Counts the streams whose window of bytes in flight has grown: each holds a clone of this `Arc`.
    grown: Arc<()>,
}

#[derive(Default)]
struct PaceTimes {
    average: Duration,
    measured: Option<Instant>,
    /// When the disks last failed to keep up.
    lagged: Option<Instant>,
    /// When the local disk last completed a read that bypassed the core.
    own_read: Option<Instant>,
}

fn is_within(moment: Option<Instant>, time: Duration) -> bool {
    moment.is_some_and(|moment| moment.elapsed() < time)
}

impl PaceTimes {
    fn average(&self) -> Duration {
        if is_within(self.measured, REMEMBERED) {
            self.average
        } else {
            Duration::ZERO
        }
    }
}

impl DiskPace {
    /// Awaits a request to the core, and notes how long it took.
    pub(super) async fn measure<T>(&self, request: impl Future<Output = T>) -> T {
        let begun = Instant::now();
        let answer = request.await;
        let (mut times, now) = (self.times.lock(), Instant::now());
        (times.average, times.measured) = ((times.average() * 7 + (now - begun)) / 8, Some(now));
        if times.average >= KEEPS_UP {
            times.lagged = Some(now);
        }
        answer
    }

    pub(super) fn note_lag(&self) {
        self.times.lock().lagged = Some(Instant::now());
    }

    pub(super) fn has_lagged(&self) -> bool {
        is_within(self.times.lock().lagged, REMEMBERED)
    }

    pub(super) fn note_own_read(&self) {
        self.times.lock().own_read = Some(Instant::now());
    }

    pub(super) fn has_own_read_within(&self, time: Duration) -> bool {
        is_within(self.times.lock().own_read, time)
    }
}

pub(super) struct StreamWindow {
    initial_bytes: usize,
    wanted_bytes: usize,
    /// Set while the window is grown: its claim on [`GROWN_BYTES_MAX`], and when its stream last had to wait.
    grown: Option<(Arc<()>, Instant)>,
}

impl StreamWindow {
    pub(super) const fn new(initial_bytes: usize) -> Self {
        Self {
            initial_bytes,
            wanted_bytes: initial_bytes,
            grown: None,
        }
    }

    /// Grows or resets the window of bytes in flight, by how long the stream has waited for its oldest request.
    pub(super) fn note_wait(&mut self, pace: &DiskPace, waited: Duration, round_trip: Duration) {
        let keeps_up = KEEPS_UP + ROUND_TRIPS_ALLOWED * round_trip;
        if (STALL..keeps_up).contains(&waited) {
            self.wanted_bytes = (2 * self.wanted_bytes).min(GROWN_BYTES_MAX);
            self.grown = Some((pace.grown.clone(), Instant::now()));
        } else if waited >= keeps_up || !is_within(self.grown.as_ref().map(|(_, stalled)| *stalled), REMEMBERED) {
            // The disks or the client are the bottleneck, so the window is reset, which lets other streams' windows
            // grow.
            *self = Self::new(self.initial_bytes);
        }
    }

    /// The window's present size in bytes. The stream must still reserve memory for what it has in flight.
    pub(super) fn bytes(&self, pace: &DiskPace, round_trip: Duration) -> usize {
        let average = pace.times.lock().average();
        if average >= KEEPS_UP + ROUND_TRIPS_ALLOWED * round_trip {
            let halvings = (average.as_millis() / LONG_QUEUE.as_millis()).min(2);
            return self.initial_bytes >> if round_trip.is_zero() { halvings } else { 0 };
        }
        let share_bytes = GROWN_BYTES_MAX / (Arc::strong_count(&pace.grown) - 1).max(1);
        self.wanted_bytes.min(share_bytes).max(self.initial_bytes)
    }
}
