//! The body of a request.
//!
//! **Early responses.** A handler may answer while the client is still sending, for example if the
//! signature is wrong. If the body were dropped, the kernel would reset the connection, and the
//! client would see a broken pipe and not the error. So the rest is read and discarded, within
//! limits.
//!
//! **Timeouts.** Handlers have their own timeouts with better error messages. The longer one here
//! covers bodies that a library reads, so that no client can keep a connection and its buffers for
//! ever.
//!
//! **`100 Continue`.** If a client waits for it and gets the final response first, it may never
//! send the body. Its next request would then be read as the body, so the connection is closed
//! after the response.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, Bytes};
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::time::{Instant, Sleep, sleep_until};

use super::RequestInfo;

/// Limits how many bytes of an unread body we discard.
const DRAIN_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The rate at which we discard an unread body. Without a limit, refused clients could keep a core busy.
const DRAIN_BYTES_PER_S: f64 = 32.0 * 1024.0 * 1024.0;

/// Limits how long we discard an unread body.
const DRAIN: Duration = Duration::from_secs(5);

/// Our idle timeout is this multiple of the handler's, so that the handler reports a stall first.
const IDLE_TIMEOUT_FACTOR: u32 = 2;

/// A silent client gets a grace period of the idle timeout divided by this number. After a pause of this process, the
/// timer fires before the bytes that wait in the socket are read.
const GRACE_DIVISOR: u32 = 60;

/// Why a body did not arrive.
///
/// It has no `source` on purpose. If any crate enables tonic's feature `server`, tonic searches the
/// sources, and takes a cancelled request for a complete one.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BodyError {
    /// The connection failed.
    #[error("{0}")]
    Broken(hyper::Error),
    /// The client paused too long, or took too long for the whole body.
    #[error("the client stopped sending")]
    Stalled,
    /// The client cancelled the request.
    #[error("the client cancelled the request")]
    Cut,
}

pub(crate) struct RequestBody {
    inner: Option<Incoming>,
    note: RequestInfo,
    /// How long the client may pause while it sends the body.
    idle_timeout: Duration,
    /// When the client's current pause in sending the body began.
    silent_since: Option<Instant>,
    /// Whether the client's current pause has been given its grace period.
    has_had_grace: bool,
    /// Deadline for the whole body.
    due: Option<Instant>,
    timer: Option<Pin<Box<Sleep>>>,
    /// Whether the client still waits for `100 Continue`, which hyper sends when the body is first read.
    held_back: bool,
    /// Whether a flag on the last frame marks the end of the body, as in HTTP/2.
    has_flagged_end: bool,
}

impl RequestBody {
    pub(crate) fn new(inner: Incoming, note: RequestInfo, held_back: bool, idle_timeout: Duration) -> Self {
        Self {
            inner: Some(inner),
            note,
            idle_timeout: idle_timeout * IDLE_TIMEOUT_FACTOR,
            silent_since: None,
            has_had_grace: false,
            due: None,
            timer: None,
            held_back,
            has_flagged_end: false,
        }
    }

    /// Requires HTTP/2's end-of-stream flag. If a client resets a stream without a reason, hyper reports the end of the
    /// body, and half a body would be stored as a whole one.
    pub(crate) const fn with_flagged_end(mut self) -> Self {
        self.has_flagged_end = true;
        self
    }

    /// Sets a deadline for the whole body.
    pub(crate) fn must_end_within(&mut self, time: Duration) {
        self.due = Some(Instant::now() + time);
    }

    /// Whether the client has paused too long. One timer serves the whole body, because setting one
    /// for each piece would cost more than reading the piece.
    fn poll_stalled(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let deadline = *self.silent_since.get_or_insert_with(Instant::now) + self.idle_timeout;
        let mut deadline = self.due.map_or(deadline, |due| due.min(deadline));
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        while timer.as_mut().poll(cx).is_ready() {
            if timer.deadline() >= deadline {
                // A deadline for the whole body gets no grace, because each new byte would renew that.
                if self.due.is_some() || std::mem::replace(&mut self.has_had_grace, true) {
                    return Poll::Ready(());
                }
                deadline = Instant::now() + self.idle_timeout / GRACE_DIVISOR;
            }
            timer.as_mut().reset(deadline);
        }
        Poll::Pending
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let this = self.get_mut();
        this.held_back = false;
        let Some(inner) = &mut this.inner else {
            return Poll::Ready(None);
        };
        let Poll::Ready(frame) = Pin::new(inner).poll_frame(cx) else {
            std::task::ready!(this.poll_stalled(cx));
            // Closes the connection, because the rest of the stalled body must not be read as a request.
            this.inner = None;
            this.note.close_after_response();
            return Poll::Ready(Some(Err(BodyError::Stalled)));
        };
        (this.silent_since, this.has_had_grace) = (None, false);
        if frame.is_none() && this.has_flagged_end && !this.is_end_stream() {
            this.inner = None;
            return Poll::Ready(Some(Err(BodyError::Cut)));
        }
        match &frame {
            Some(Ok(frame)) => this.note.count_in(frame.data_ref().map_or(0, Buf::remaining)),
            Some(Err(_)) | None => this.inner = None,
        }
        Poll::Ready(frame.map(|frame| frame.map_err(BodyError::Broken)))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.inner
            .as_ref()
            .map_or_else(|| SizeHint::with_exact(0), Body::size_hint)
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        let Some(mut rest) = self.inner.take().filter(|inner| !inner.is_end_stream()) else {
            return;
        };
        if self.held_back {
            self.note.close_after_response();
            return;
        }
        let Ok(runtime) = tokio::runtime::Handle::try_current() else {
            return;
        };
        runtime.spawn(async move {
            let drain = async {
                let (mut bytes, began) = (0, Instant::now());
                while let Some(Ok(frame)) = rest.frame().await {
                    bytes += frame.data_ref().map_or(0, Buf::remaining);
                    if bytes > DRAIN_BYTES_MAX {
                        break;
                    }
                    sleep_until(began + Duration::from_secs_f64(bytes as f64 / DRAIN_BYTES_PER_S)).await;
                }
            };
            // If the client sends more than we drain, or sends it too slowly, the connection is closed.
            let _ = tokio::time::timeout(DRAIN, drain).await;
        });
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    /// After a long pause of the server, the timer ended a body whose next bytes already waited in the socket.
    #[tokio::test(start_paused = true)]
    async fn a_body_has_a_grace_period_after_a_pause_of_the_server() {
        let mut body = RequestBody {
            inner: None,
            note: RequestInfo::default(),
            idle_timeout: Duration::from_secs(60),
            silent_since: Some(Instant::now()),
            has_had_grace: false,
            due: None,
            timer: None,
            held_back: false,
            has_flagged_end: false,
        };
        tokio::time::advance(Duration::from_secs(100)).await;
        let resumed = Instant::now();
        poll_fn(|cx| body.poll_stalled(cx)).await;
        assert_eq!(resumed.elapsed().as_secs(), 1);
    }
}
