//! The body of an object on its way to the client.
//!
//! The first piece is read before the response's status is chosen. The rest is streamed. A later
//! error closes the connection before the announced length, which is the only way to report it in
//! HTTP/1.1.

use std::pin::Pin;
use std::sync::Mutex;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_core::stream::BoxStream;
use futures_util::{StreamExt, stream};
use holdfast_core::wire::request::ReadFault;
use holdfast_node::cluster::BodyReader;
use http_body::{Body, Frame, SizeHint};
use metrics::counter;

use crate::encryption::blocks::BlockOpener;

/// The bytes of an object, with their announced length.
pub struct ResponseBody {
    first: Option<Bytes>,
    /// The body after its first piece. The mutex only makes the boxed stream `Sync`, as HTTP bodies must be. It is
    /// never locked, because polling needs `&mut self`.
    rest: Mutex<BoxStream<'static, Result<Bytes, ReadFault>>>,
    remaining: u64,
}

/// The error for a body that could not be read to its end, after the response had begun.
#[derive(Debug, thiserror::Error)]
#[error("the body could not be read to its end: {0:?}")]
pub struct BodyInterrupted(pub ReadFault);

/// Reads a body, and decrypts it if it is encrypted.
struct PlainReader {
    stored: BodyReader,
    opener: Option<Box<BlockOpener>>,
    sealed: Bytes,
}

impl PlainReader {
    async fn next(&mut self) -> Option<Result<Bytes, ReadFault>> {
        loop {
            if let Some(plain) = self.opener.as_mut().and_then(|opener| opener.next(&mut self.sealed)) {
                return Some(plain);
            }
            let read = self.stored.next().await?;
            if self.stored.reads_blocks() {
                counter!("holdfast_download_block_reads_total").increment(1);
            }
            match read {
                Ok(sealed) if self.opener.is_some() => self.sealed = sealed,
                read => return Some(read),
            }
        }
    }
}

impl ResponseBody {
    /// Waits for the first piece of a body of `length` bytes.
    ///
    /// # Errors
    /// When the first piece cannot be read, or the body is shorter than `length`.
    pub(super) async fn begin(
        stored: BodyReader,
        opener: Option<Box<BlockOpener>>,
        length: u64,
    ) -> Result<Self, ReadFault> {
        let mut reader = PlainReader {
            stored,
            opener,
            sealed: Bytes::new(),
        };
        let first = match length {
            0 => Bytes::new(),
            _ => reader.next().await.ok_or(ReadFault::Damaged)??,
        };
        // Use an empty stream if the first piece is the whole body, as it mostly is: that box allocates nothing.
        let rest = if first.len() as u64 == length {
            stream::empty().boxed()
        } else {
            stream::unfold(reader, |mut reader| async { Some((reader.next().await?, reader)) }).boxed()
        };
        Ok(Self {
            first: Some(first),
            rest: Mutex::new(rest),
            remaining: length,
        })
    }

    /// Wraps a stream of `length` bytes whose sender, such as the source of an import, has already answered.
    pub(super) const fn streamed(pieces: BoxStream<'static, Result<Bytes, ReadFault>>, length: u64) -> Self {
        Self {
            first: None,
            rest: Mutex::new(pieces),
            remaining: length,
        }
    }

    /// Copies the first piece, which releases the memory reservation that it holds if it is also the last one.
    pub(crate) fn detached(mut self) -> Self {
        self.first = self.first.map(|first| Bytes::copy_from_slice(&first));
        self
    }

    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyInterrupted>>> {
        if self.remaining == 0 {
            return Poll::Ready(None);
        }
        let piece = match self.first.take() {
            Some(first) => Some(Ok(first)),
            None => match self.rest.get_mut() {
                Ok(rest) => std::task::ready!(rest.as_mut().poll_next(cx)),
                // The mutex is never locked, so it cannot be poisoned.
                Err(_) => None,
            },
        };
        match piece {
            Some(Ok(bytes)) if bytes.len() as u64 <= self.remaining => {
                self.remaining -= bytes.len() as u64;
                Poll::Ready(Some(Ok(bytes)))
            }
            // The body is longer or shorter than its sibling says: it is damaged.
            Some(Ok(_)) | None => Poll::Ready(Some(Err(BodyInterrupted(ReadFault::Damaged)))),
            Some(Err(fault)) => Poll::Ready(Some(Err(BodyInterrupted(fault)))),
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = BodyInterrupted;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyInterrupted>>> {
        self.poll_piece(cx)
            .map(|piece| piece.map(|piece| piece.map(Frame::data)))
    }

    fn is_end_stream(&self) -> bool {
        self.remaining == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.remaining)
    }
}
