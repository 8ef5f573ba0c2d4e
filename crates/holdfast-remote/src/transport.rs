//! Lets a simulator take the place of the network. Signing, timeouts, retries and resumed bodies stay those of the client.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use http::{Request, Response};
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;
use reqwest::Body;

use crate::failure::RemoteError;

pub type BodyPieces = BoxStream<'static, std::io::Result<Bytes>>;

/// Carries one attempt of a signed request, whose URI is absolute.
pub trait RemoteTransport: Send + Sync {
    fn exchange(&self, request: Request<BodyPieces>) -> BoxFuture<'_, Result<Response<BodyPieces>, RemoteError>>;
}

/// Wraps a stream as a body of known length. Unlike `Body::wrap_stream`, this keeps `Response::content_length`.
pub(crate) fn sized_body(pieces: BoxStream<'static, Result<Bytes, RemoteError>>, bytes_left: Option<u64>) -> Body {
    let pieces = Mutex::new(pieces);
    Body::wrap(SizedBody { pieces, bytes_left })
}

/// A streamed body that knows its remaining length. The mutex only makes the stream `Sync`.
struct SizedBody {
    pieces: Mutex<BoxStream<'static, Result<Bytes, RemoteError>>>,
    bytes_left: Option<u64>,
}

impl http_body::Body for SizedBody {
    type Data = Bytes;
    type Error = RemoteError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, RemoteError>>> {
        let piece = ready!(self.pieces.get_mut().poll_next_unpin(context));
        if let (Some(Ok(piece)), Some(left)) = (&piece, &mut self.bytes_left) {
            *left = left.saturating_sub(piece.len() as u64);
        }
        Poll::Ready(piece.map(|piece| piece.map(Frame::data)))
    }

    fn size_hint(&self) -> SizeHint {
        self.bytes_left.map(SizeHint::with_exact).unwrap_or_default()
    }
}
