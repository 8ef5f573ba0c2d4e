//! Idle timeouts, which end a request during which no byte moves. There is no total timeout, because a body may have
//! any size.
//!
//! A large folder of MinIO takes minutes to list. So each timeout doubles the limit for requests of its kind, whichever
//! caller retries them.

use std::pin::pin;
use std::time::Duration;

use http::Method;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use crate::failure::RemoteError;
use crate::request::RemoteRequest;

/// The idle timeout of a HEAD. It is short because a HEAD probes a store, and a hung store should soon show as a
/// failure.
const HEAD_TIMEOUT: Duration = Duration::from_secs(15);
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The idle timeout of a listing, a put or a multipart completion, on which a store works before it sends a byte.
const WORK_TIMEOUT: Duration = Duration::from_secs(90);
/// The largest factor by which repeated timeouts raise an idle timeout. A listing then gets up to 24 minutes.
const GROWTH_MAX: u32 = 16;
/// A raised idle timeout returns to normal after this time, so that one outage does not slow the detection of all later
/// ones.
const RAISED_FOR: Duration = Duration::from_secs(3600);

/// For each kind of request to a store: its raised idle timeout, and when that was raised.
#[derive(Default)]
pub(crate) struct IdleTimeouts([Mutex<Option<(Duration, Instant)>>; 3]);

impl IdleTimeouts {
    /// Runs an HTTP exchange, and fails it after the idle timeout. The exchange must set `moved_at` whenever bytes
    /// move.
    pub(crate) async fn watch<T>(
        &self,
        request: &RemoteRequest,
        moved_at: &Mutex<Instant>,
        exchange: impl Future<Output = Result<T, RemoteError>>,
    ) -> Result<T, RemoteError> {
        let [of_heads, of_reads, of_work] = &self.0;
        let (raised, first) = match request.method {
            Method::HEAD => (of_heads, HEAD_TIMEOUT),
            _ if request.reads_object() => (of_reads, READ_TIMEOUT),
            _ => (of_work, WORK_TIMEOUT),
        };
        let current = || {
            raised
                .lock()
                .filter(|(_, at)| at.elapsed() < RAISED_FOR)
                .map_or(first, |(limit, _)| limit)
        };
        let (limit, mut exchange) = (current(), pin!(exchange));
        let deadline = || *moved_at.lock() + limit;
        while Instant::now() < deadline() {
            if let Ok(outcome) = timeout_at(deadline(), &mut exchange).await {
                return outcome;
            }
        }
        let next = (limit * 2).min(first * GROWTH_MAX).max(current());
        *raised.lock() = Some((next, Instant::now()));
        Err(silence(limit))
    }
}

pub(crate) fn silence(limit: Duration) -> RemoteError {
    RemoteError::no_answer(format!("it has been silent for {} s", limit.as_secs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An import never advanced if a listing took longer than its fixed timeout of 30 s.
    #[tokio::test(start_paused = true)]
    async fn a_slow_listing_gets_longer_at_each_retry() {
        let timeouts = IdleTimeouts::default();
        let list = async |seconds| {
            let answer = async {
                tokio::time::sleep(Duration::from_secs(seconds)).await;
                Ok(())
            };
            timeouts
                .watch(&RemoteRequest::default(), &Mutex::new(Instant::now()), answer)
                .await
                .is_ok()
        };
        for (seconds, succeeds) in [
            (35, true),
            (300, false),
            (300, false),
            (300, true),
            (1, true),
            (300, true),
        ] {
            assert_eq!(list(seconds).await, succeeds);
        }
        tokio::time::sleep(RAISED_FOR).await;
        assert!(!list(300).await);
    }
}
