//! Compares a body with its signed SHA-256. A mismatch is reported as an error at the end of the
//! body. Nothing is committed before a body has ended, so a wrong body is never stored.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use holdfast_digest::BodySha256;
use http_body::{Body, Frame, SizeHint};

use crate::http::{BodyError, RequestBody};

pub(super) struct VerifiedBody {
    inner: RequestBody,
    hasher: Option<BodySha256>,
    expected: [u8; 32],
}

/// The body does not match its signed hash, or did not arrive.
#[derive(Debug, thiserror::Error)]
pub(super) enum VerifiedBodyError {
    #[error("its SHA-256 differs from x-amz-content-sha256")]
    Other,
    #[error("{0}")]
    Broken(BodyError),
}

impl VerifiedBody {
    pub(super) fn new(inner: RequestBody, expected: [u8; 32]) -> Self {
        Self {
            inner,
            hasher: Some(BodySha256::default()),
            expected,
        }
    }

    fn ends_well(&mut self) -> bool {
        match self.hasher.take() {
            Some(hasher) => hasher.finish() == self.expected,
            None => true,
        }
    }
}

impl Body for VerifiedBody {
    type Data = Bytes;
    type Error = VerifiedBodyError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, VerifiedBodyError>>> {
        let this = self.get_mut();
        match std::task::ready!(Pin::new(&mut this.inner).poll_frame(cx)) {
            Some(Ok(frame)) => {
                if let (Some(data), Some(hasher)) = (frame.data_ref(), &mut this.hasher) {
                    hasher.update(data);
                }
                Poll::Ready(Some(Ok(frame)))
            }
            Some(Err(error)) => Poll::Ready(Some(Err(VerifiedBodyError::Broken(error)))),
            None if this.ends_well() => Poll::Ready(None),
            None => Poll::Ready(Some(Err(VerifiedBodyError::Other))),
        }
    }

    /// The body does not end until its hash is compared, so that the reader polls to the end.
    fn is_end_stream(&self) -> bool {
        self.hasher.is_none() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}
