//! Reads the stream of server-sent events of a node.

use reqwest::Response;

use crate::connection::error_chain;
use crate::error::Error;
use crate::rest::RestAnswer;
use crate::types::events::EventJson;

/// The events of one node, as they happen.
pub struct EventReader {
    response: Response,
    /// Received bytes that have not yet been parsed as a complete line.
    pending: Vec<u8>,
}

/// Limits the line buffer, in case the endpoint sends something other than events. Real events are far shorter.
const EVENT_BYTES_MAX: usize = 1 << 20;

impl EventReader {
    pub(super) fn new(response: Response) -> Self {
        Self {
            response,
            pending: Vec::new(),
        }
    }

    /// Waits for the next event. Returns `None` when the node ends the stream.
    pub async fn next(&mut self) -> Result<Option<RestAnswer<EventJson>>, Error> {
        loop {
            while let Some(end) = self.pending.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.pending.drain(..=end).collect();
                let data = line.strip_prefix(b"data: ");
                if let Some(event) = data.and_then(|data| serde_json::from_slice(data).ok()) {
                    return RestAnswer::from_json(event).map(Some);
                }
            }
            if self.pending.len() > EVENT_BYTES_MAX {
                return Err(Error::new(
                    "the answer is not a stream of events",
                    "check that --rest-endpoint is the REST port of a node (9001)",
                ));
            }
            match self.response.chunk().await {
                Ok(Some(bytes)) => self.pending.extend_from_slice(&bytes),
                Ok(None) => return Ok(None),
                Err(error) => {
                    let advice = "run the command again to see further events";
                    return Err(Error::new(
                        format!("the connection to the node broke: {}", error_chain(&error)),
                        advice,
                    ));
                }
            }
        }
    }
}
