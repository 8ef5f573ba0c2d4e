//! Bounds what a form may send before and after its file.
//!
//! The parser buffers everything until it finds a boundary or the end of a part's headers, and
//! searches that buffer again for each piece. Only the bytes of the file are passed on as they arrive.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, BodyDataStream};
use axum::extract::multipart::MultipartError;
use bytes::Bytes;
use futures_core::Stream;
use futures_util::stream::{Fuse, StreamExt, TryStreamExt};
use holdfast_objects::error::OperationError;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::timeout;

use crate::problem::{ApiResult, Problem};

/// Limits a form's framing bytes before its file, and again after it. A browser sends a few hundred.
const FRAMING_BYTES_MAX: usize = 64 * 1024;
/// A form's framing goes to the parser in pieces of this size, so that little of the file counts as framing.
const FRAMING_PIECE_BYTES: usize = 8 * 1024;
/// How long the part of a form before or after its file may take to arrive.
const FRAMING_WITHIN: Duration = Duration::from_secs(60);

/// The body of a multipart form, shared with the parser, which reads from a clone.
#[derive(Clone)]
pub(crate) struct FormBody(Arc<Mutex<FormSource>>);

struct FormSource {
    pieces: Fuse<BodyDataStream>,
    /// The rest of the last piece, which the parser has not received yet.
    rest: Bytes,
    /// Counts the form's bytes outside its file. `None` while the file is being read.
    framing_bytes: Option<usize>,
    /// Whether the multipart form parser has yet to parse the bytes that it received last.
    has_unparsed_piece: bool,
}

impl FormBody {
    pub(crate) fn new(body: Body) -> Self {
        Self(Arc::new(Mutex::new(FormSource {
            pieces: body.into_data_stream().fuse(),
            rest: Bytes::new(),
            framing_bytes: None,
            has_unparsed_piece: false,
        })))
    }

    /// Runs a step of the form's parser that reads no file data, under the limits for framing.
    pub(crate) async fn outside_file<T>(&self, step: impl Future<Output = Result<T, MultipartError>>) -> ApiResult<T> {
        self.bounded(step).await?.map_err(|error| {
            Problem::bad_request(
                format!("the form is malformed or did not arrive completely: {error}"),
                "send it again; nothing was stored",
            )
        })
    }

    /// Reads and discards what follows the form's last boundary.
    pub(crate) async fn read_to_end(&self) -> ApiResult<()> {
        let rest = self.clone().try_for_each(|_| std::future::ready(Ok(())));
        self.bounded(rest).await?.map_err(Problem::incomplete_body)
    }

    async fn bounded<T, E>(&self, step: impl Future<Output = Result<T, E>>) -> ApiResult<Result<T, E>> {
        self.source().framing_bytes = Some(0);
        let result = timeout(FRAMING_WITHIN, step).await;
        let bytes = self.source().framing_bytes.take();
        match result.map_err(|_| OperationError::Stalled)? {
            Err(_) if bytes > Some(FRAMING_BYTES_MAX) => Err(Problem::bad_request(
                "the form has more than 64 KiB before or after its file; nothing was stored",
                "send one file, with the boundary that Content-Type names",
            )),
            result => Ok(result),
        }
    }

    fn source(&self) -> MutexGuard<'_, FormSource> {
        self.0.lock()
    }
}

impl FormSource {
    fn poll_piece(&mut self, bytes_max: usize, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, axum::Error>>> {
        if self.rest.is_empty() {
            match ready!(self.pieces.poll_next_unpin(cx)) {
                Some(Ok(piece)) => self.rest = piece,
                end => return Poll::Ready(end),
            }
        }
        Poll::Ready(Some(Ok(self.rest.split_to(self.rest.len().min(bytes_max)))))
    }
}

impl Stream for FormBody {
    type Item = Result<Bytes, axum::Error>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut source = self.source();
        let Some(bytes) = source.framing_bytes else {
            return source.poll_piece(usize::MAX, cx);
        };
        // Yields once, because the parser reads until the stream is pending, and file bytes would count as framing.
        if std::mem::take(&mut source.has_unparsed_piece) {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        if bytes > FRAMING_BYTES_MAX {
            return Poll::Ready(Some(Err(axum::Error::new("too much outside the file"))));
        }
        let piece = ready!(source.poll_piece(FRAMING_PIECE_BYTES, cx));
        if let Some(Ok(piece)) = &piece {
            (source.framing_bytes, source.has_unparsed_piece) = (Some(bytes + piece.len()), true);
        }
        Poll::Ready(piece)
    }
}
