//! Reads an answer that is a stream of versions (docs/internals/format.md).

use bytes::Bytes;
use holdfast_s3::portable::{StreamEnd, VersionFrame, VersionFrameReader};
use reqwest::Response;

use crate::connection::error_chain;
use crate::error::{Error, ErrorKind};
use crate::rest::problem::unreadable;

/// The frames of one answer, as they arrive.
pub struct VersionStream {
    response: Response,
    reader: VersionFrameReader,
    pending: Bytes,
}

impl VersionStream {
    pub(super) fn new(response: Response) -> Self {
        Self {
            response,
            reader: VersionFrameReader::default(),
            pending: Bytes::new(),
        }
    }

    /// The last frame is [`VersionFrame::End`], so an answer that has no further one was cut off.
    pub async fn next(&mut self) -> Result<VersionFrame, Error> {
        loop {
            let frame = self.reader.next(&mut self.pending);
            if let Some(frame) = frame.map_err(|error| unreadable(&error.to_string()))? {
                return Ok(frame);
            }
            let cause = match self.response.chunk().await {
                Ok(Some(bytes)) => {
                    self.pending = bytes;
                    continue;
                }
                Ok(None) => "the answer has no end".to_owned(),
                Err(error) => error_chain(&error),
            };
            let message = format!("the connection to the node broke: {cause}");
            return Err(Error::new(message, "run the command again").kind(ErrorKind::Unavailable));
        }
    }

    /// Reads frames of the one kind that `select` accepts, up to the end.
    pub(super) async fn read_all<T>(
        mut self,
        select: fn(VersionFrame) -> Option<T>,
    ) -> Result<(Vec<T>, StreamEnd), Error> {
        let mut items = Vec::new();
        loop {
            match self.next().await? {
                VersionFrame::End(end) => return Ok((items, end)),
                frame => items.push(select(frame).ok_or_else(|| unreadable("it has a frame of the wrong kind"))?),
            }
        }
    }
}
