//! Limits a message that arrives before its request is authorized, or for which no memory is reserved.
//!
//! tonic reads a message whole before a method sees it, and has one limit for a whole service. That
//! limit must fit the pieces of a large body, and a connection can carry 64 requests. So each request
//! starts with a small limit, which a put lifts if it reserves memory.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use axum::BoxError;
use bytes::Bytes;
use http_body::{Body, Frame};
use tonic::Status;

use crate::http::RequestBody;

/// The initial limit of a message. It fits a header with all that an object can store, and an inline body.
const SMALL_BYTES_MAX: usize = 64 * 1024;

/// How many bytes may still be read for the next message. Clones share it.
#[derive(Clone)]
pub(super) struct MessageLimit(Arc<AtomicUsize>);

impl Default for MessageLimit {
    fn default() -> Self {
        Self(Arc::new(AtomicUsize::new(SMALL_BYTES_MAX)))
    }
}

impl MessageLimit {
    /// Resets the limit, which allows another small message.
    pub(super) fn renew(&self) {
        self.0.store(SMALL_BYTES_MAX, Ordering::Relaxed);
    }

    /// Removes our limit on the next message's size, so that only tonic's applies.
    pub(super) fn lift(&self) {
        self.0.store(usize::MAX, Ordering::Relaxed);
    }
}

pub(super) struct LimitedMessages {
    body: RequestBody,
    limit: MessageLimit,
}

impl LimitedMessages {
    pub(super) const fn new(body: RequestBody, limit: MessageLimit) -> Self {
        Self { body, limit }
    }
}

impl Body for LimitedMessages {
    type Data = Bytes;
    type Error = BoxError;

    /// Reads a frame and counts it against the limit. tonic polls only while it lacks a complete message, so the bytes
    /// read so far belong to that message.
    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let left = self.limit.0.load(Ordering::Relaxed);
        if left == 0 {
            let too_large = Status::out_of_range("the message is larger than 64 KiB; send a smaller request");
            return Poll::Ready(Some(Err(too_large.into())));
        }
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let Some(Ok(frame)) = &frame {
            let bytes = frame.data_ref().map_or(0, Bytes::len);
            self.limit.0.store(left.saturating_sub(bytes), Ordering::Relaxed);
        }
        Poll::Ready(frame.map(|frame| frame.map_err(Into::into)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
