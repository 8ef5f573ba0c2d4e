//! Limits how long a client may send nothing, and how slowly it may send while other bodies wait
//! for memory.
//!
//! A slow client is fine while memory is free: a phone on a train sends some KiB a second, for
//! hours. But some hundred clients that send one byte now and then would keep everybody else out,
//! at no cost to them. So a minimum rate holds while others wait, unless their tenant holds more
//! memory than this one: a flood must not end the slow uploads of other teams. A body that can spill to disk gives up
//! its memory by itself, so its minimum rate only keeps it from holding a connection and disk space for nothing.
//!
//! There is one timer for each body, not for each piece, because a timer costs more than a piece. When the timer
//! fires, it checks the time of the last progress. A body that has already arrived needs no timer at all.
//!
//! **Weak**: TLS delivers only whole records, so a client that fills them to 16 KiB needs 3.2 KiB a second to show
//! progress in each window. A longer window would let a silent client keep its memory for as much longer.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use futures_core::Stream;
use tokio::time::{Instant, Sleep, sleep_until};

/// The window over which the rate of a client's upload is measured.
const PACE_OVER: Duration = Duration::from_secs(5);
/// The bytes that a client must send in each `PACE_OVER` while other bodies wait for memory: 64 KiB a second.
const PACE_BYTES_MIN: u64 = 5 * 64 * 1024;
/// The same for a body that can spill to disk: 1 KiB a second.
const SPILLING_PACE_BYTES_MIN: u64 = 5 * 1024;
/// A timer that fires later than this shows that the process or its machine was paused.
const TIMER_DELAY_MAX: Duration = Duration::from_secs(1);

/// Why the server stops receiving a request's body.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SlowClient {
    /// The client sent nothing for too long.
    Stalled,
    /// The client sends below the minimum rate while other bodies wait for memory.
    TooSlow,
}

pub(crate) struct IdleTimeout<F> {
    limit: Duration,
    /// Says whether another request's body waits for the memory that this body holds.
    is_memory_wanted: F,
    progress: Option<Instant>,
    timer: Option<Pin<Box<Sleep>>>,
    /// When the client's sending rate is checked next.
    pace_due: Option<Instant>,
    /// Bytes received since the client's sending rate was last checked.
    pace_bytes: u64,
    pace_bytes_min: u64,
}

impl<F: Fn() -> bool> IdleTimeout<F> {
    pub(crate) const fn new(limit: Duration, is_memory_wanted: F) -> Self {
        Self {
            limit,
            is_memory_wanted,
            progress: None,
            timer: None,
            pace_due: None,
            pace_bytes: 0,
            pace_bytes_min: PACE_BYTES_MIN,
        }
    }

    /// Sets the rate below which a client's upload is aborted. It is lower if the upload can be buffered on disk.
    pub(crate) const fn set_can_spill(&mut self, can_spill: bool) {
        self.pace_bytes_min = if can_spill {
            SPILLING_PACE_BYTES_MIN
        } else {
            PACE_BYTES_MIN
        };
    }

    /// Counts received bytes towards the client's sending rate.
    pub(crate) const fn took(&mut self, bytes: u64) {
        self.pace_bytes += bytes;
    }

    /// Waits for the next item of `source`, or `None` at its end. Fails if the client stalls or is too slow.
    pub(crate) async fn next<S>(&mut self, source: &mut S) -> Result<Option<S::Item>, SlowClient>
    where
        S: Stream + Unpin,
    {
        self.progress = None;
        let mut grace_end: Option<Instant> = None;
        poll_fn(|cx| {
            if let Poll::Ready(item) = Pin::new(&mut *source).poll_next(cx) {
                return Poll::Ready(Ok(item));
            }
            let waiting_since = *self.progress.get_or_insert_with(Instant::now);
            let mut deadline = (waiting_since + self.limit).max(grace_end.unwrap_or(waiting_since));
            let pace_due = self.pace_due_after(waiting_since);
            let due = deadline.min(pace_due);
            let mut timer = self.timer.take().unwrap_or_else(|| Box::pin(sleep_until(due)));
            while timer.as_mut().poll(cx).is_ready() {
                let now = timer.deadline();
                // After a pause of this process, timers fire before the sockets are read. The client then gets a new
                // window, but only one, so that an overloaded server still drops silent clients.
                if grace_end.is_none() && now.max(waiting_since).elapsed() > TIMER_DELAY_MAX {
                    let end = Instant::now() + PACE_OVER;
                    (grace_end, deadline) = (Some(end), deadline.max(end));
                    (self.pace_due, self.pace_bytes) = (Some(end), 0);
                } else if now >= deadline {
                    return Poll::Ready(Err(SlowClient::Stalled));
                } else if self.is_too_slow(now) {
                    return Poll::Ready(Err(SlowClient::TooSlow));
                }
                let pace_due = self.pace_due.unwrap_or(deadline);
                timer.as_mut().reset(deadline.min(pace_due));
            }
            self.timer = Some(timer);
            Poll::Pending
        })
        .await
    }

    /// Returns when the client's sending rate is checked next. Starts a new measurement if the last one ended before we
    /// began to wait for the client: the disks were slow then, not the client.
    fn pace_due_after(&mut self, waiting_since: Instant) -> Instant {
        if let Some(due) = self.pace_due.filter(|due| *due > waiting_since) {
            return due;
        }
        let due = waiting_since + PACE_OVER;
        (self.pace_due, self.pace_bytes) = (Some(due), 0);
        due
    }

    /// Whether a check of the sending rate is due, and finds the client too slow while others wait for memory.
    fn is_too_slow(&mut self, now: Instant) -> bool {
        if self.pace_due.is_some_and(|due| now < due) {
            return false;
        }
        // Start the next measurement now, and not when the check was due, because a busy process wakes late.
        self.pace_due = Some(Instant::now().max(now) + PACE_OVER);
        let bytes = std::mem::take(&mut self.pace_bytes);
        bytes < self.pace_bytes_min && (self.is_memory_wanted)()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::Pin;
    use std::task::{Context, Poll};
    use std::time::Duration;

    use futures_core::Stream;
    use tokio::time::{Instant, Sleep, advance, sleep};

    use super::{IdleTimeout, SlowClient};

    /// Yields an item after each of these pauses.
    struct Slow {
        waits_ms: Vec<u64>,
        timer: Option<Pin<Box<Sleep>>>,
    }

    impl Stream for Slow {
        type Item = u64;
        fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<u64>> {
            let Some(wait) = self.waits_ms.first().copied() else {
                return Poll::Ready(None);
            };
            let timer = self
                .timer
                .get_or_insert_with(|| Box::pin(sleep(Duration::from_millis(wait))));
            match timer.as_mut().poll(cx) {
                Poll::Pending => Poll::Pending,
                Poll::Ready(()) => {
                    self.timer = None;
                    self.waits_ms.remove(0);
                    Poll::Ready(Some(wait))
                }
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_client_does_not_time_out() {
        let mut source = Slow {
            waits_ms: vec![80, 80, 80, 150],
            timer: None,
        };
        let mut idle_timeout = IdleTimeout::new(Duration::from_millis(100), || false);
        let start = Instant::now();
        for _ in 0..3 {
            assert!(matches!(idle_timeout.next(&mut source).await, Ok(Some(80))));
        }
        assert_eq!(idle_timeout.next(&mut source).await, Err(SlowClient::Stalled));
        let waited = start.elapsed().as_millis();
        assert!((340..350).contains(&waited), "gave up after {waited} ms");
    }

    /// A worker was stopped for 35 s. Its timers then fired before it read the bytes that waited in its sockets, and it
    /// told clients that they had stopped sending.
    #[tokio::test(start_paused = true)]
    async fn a_pause_of_the_server_is_not_blamed_on_the_client() {
        for (wait_ms, is_memory_wanted, expected) in [
            (35_100, false, Ok(Some(35_100))),
            (35_100, true, Ok(Some(35_100))),
            (41_000, false, Err(SlowClient::Stalled)),
        ] {
            let mut source = Slow {
                waits_ms: vec![wait_ms],
                timer: None,
            };
            let mut idle_timeout = IdleTimeout::new(Duration::from_secs(30), || is_memory_wanted);
            let (item, ()) = tokio::join!(idle_timeout.next(&mut source), advance(Duration::from_secs(35)));
            assert_eq!(item, expected);
        }
    }

    /// A byte every two seconds keeps a body alive until another body needs the memory.
    #[tokio::test(start_paused = true)]
    async fn slow_clients_are_dropped_once_others_wait() {
        let others = Cell::new(false);
        let mut source = Slow {
            waits_ms: vec![2_000; 100],
            timer: None,
        };
        let mut idle_timeout = IdleTimeout::new(Duration::from_secs(30), || others.get());
        for _ in 0..20 {
            assert_eq!(idle_timeout.next(&mut source).await, Ok(Some(2_000)));
            idle_timeout.took(1);
        }
        others.set(true);
        let start = Instant::now();
        let end = loop {
            match idle_timeout.next(&mut source).await {
                Ok(_) => idle_timeout.took(1),
                Err(end) => break end,
            }
        };
        assert_eq!(end, SlowClient::TooSlow);
        assert!(start.elapsed() <= Duration::from_secs(7), "{:?}", start.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn fast_clients_stay_while_others_wait() {
        let mut source = Slow {
            waits_ms: vec![2_000; 50],
            timer: None,
        };
        let mut idle_timeout = IdleTimeout::new(Duration::from_secs(30), || true);
        while idle_timeout.next(&mut source).await.expect("it keeps up").is_some() {
            idle_timeout.took(256 * 1024);
        }
        assert_eq!(source.waits_ms.len(), 0);
    }
}
