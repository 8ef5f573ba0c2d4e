//! Reads the frames of a stream of versions from an HTTP body, without copying large data.

use std::fmt::Display;

use bytes::Bytes;
use futures_core::Stream;
use futures_core::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use holdfast_s3::error::ErrorCode::{IncompleteBody, InvalidRequest};
use holdfast_s3::portable::{VersionFrame, VersionFrameError, VersionFrameReader};

use crate::error::{BackendResult, OperationError};

/// The frames of a request's body.
pub struct FrameSource<'a> {
    pieces: BoxStream<'a, BackendResult<Bytes>>,
    piece: Bytes,
    reader: VersionFrameReader,
}

impl<'a> FrameSource<'a> {
    /// Wraps a body's byte stream, which must have its own idle timeout, as the bodies of all front ends do.
    pub fn new<E: Display>(pieces: impl Stream<Item = Result<Bytes, E>> + Send + 'a) -> Self {
        let broken = |error: E| IncompleteBody.because(format!("The body did not arrive: {error}."));
        Self {
            pieces: pieces.map_err(move |error| broken(error).into()).boxed(),
            piece: Bytes::new(),
            reader: VersionFrameReader::default(),
        }
    }

    /// The next frame. It returns [`VersionFrame::End`] only if the body ends there, and fails if the body ends elsewhere.
    pub async fn next(&mut self) -> BackendResult<VersionFrame> {
        loop {
            match self.reader.next(&mut self.piece) {
                Ok(Some(end @ VersionFrame::End(_))) => return self.require_end().await.map(|()| end),
                Ok(Some(frame)) => return Ok(frame),
                Ok(None) => {}
                Err(VersionFrameError(why)) => return Err(malformed(why)),
            }
            let cut = || IncompleteBody.because("The stream of versions was cut off before its end. Send it again.");
            self.piece = self.pieces.try_next().await?.ok_or_else(cut)?;
        }
    }

    async fn require_end(&mut self) -> BackendResult<()> {
        while self.piece.is_empty() {
            match self.pieces.try_next().await? {
                Some(piece) => self.piece = piece,
                None => return Ok(()),
            }
        }
        Err(malformed("bytes follow its end"))
    }
}

pub(super) fn malformed(why: impl Display) -> OperationError {
    let message = format!("The stream of versions is malformed: {why}.");
    InvalidRequest.because(message).into()
}
