//! Reads an answer that is a stream of versions (docs/internals/format.md).

use bytes::Bytes;
use holdfast_s3::portable::{StreamEnd, VersionFrame, VersionFrameReader};
use reqwest::Response;

use crate::connection::error_chain;
use crate::error::{Error, ErrorKind};
use crate::rest::problem::unreadable;

/// The frames of a streamed answer with versions, read as they arrive.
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

    /// Reads the next frame. Every complete stream ends with [`VersionFrame::End`], so running out of frames is an
    /// error: the answer was cut off.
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

    /// Reads all frames up to the end of the stream. Fails on a frame that `select` rejects.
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
