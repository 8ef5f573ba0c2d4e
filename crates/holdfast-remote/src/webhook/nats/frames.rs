//! Parses what a NATS server sends to a publisher. This is pure.
//!
//! **Invariant**: memory is bounded, whatever the peer sends, and nothing of another protocol is ever quoted.

use bytes::{Buf, BytesMut};
use serde_json::Value;

use super::NatsError;

/// The longest line, and the longest reply. The INFO of a large cluster has a few KiB.
const PART_BYTES_MAX: usize = 1 << 20;
const QUOTED_CHARS_MAX: usize = 200;

#[derive(PartialEq, Eq, Debug)]
pub(super) enum Frame {
    Info(Value),
    Ping,
    Pong,
    Ok,
    Error(String),
    Reply {
        subject: String,
        /// The number after `NATS/1.0` in the headers, if any.
        status: Option<u16>,
        body: Vec<u8>,
    },
}

/// Makes a server's text fit for a log or the status.
pub(super) fn quoted(text: &str) -> String {
    let visible = text.chars().filter(|character| !character.is_control());
    visible.take(QUOTED_CHARS_MAX).collect()
}

/// Removes the first frame from `unparsed`. Returns `None` if it is not complete yet.
pub(super) fn take_frame(unparsed: &mut BytesMut) -> Result<Option<Frame>, NatsError> {
    let Some(line_bytes) = unparsed.iter().position(|byte| *byte == b'\n').map(|at| at + 1) else {
        let may_end = unparsed.len() <= PART_BYTES_MAX;
        return if may_end { Ok(None) } else { Err(NatsError::NotNats) };
    };
    let line = String::from_utf8_lossy(&unparsed[..line_bytes]).into_owned();
    let (verb, rest) = line.split_once(char::is_whitespace).unwrap_or_default();
    let mut frame_bytes = line_bytes;
    let frame = match verb.to_ascii_uppercase().as_str() {
        "INFO" => Frame::Info(serde_json::from_str(rest).map_err(|_| NatsError::NotNats)?),
        "PING" => Frame::Ping,
        "PONG" => Frame::Pong,
        "+OK" => Frame::Ok,
        "-ERR" => Frame::Error(quoted(rest.trim())),
        verb @ ("MSG" | "HMSG") => {
            let (subject, header_bytes, bytes) = reply_line(rest, verb == "HMSG").ok_or(NatsError::NotNats)?;
            frame_bytes += bytes + "\r\n".len();
            let Some(payload) = unparsed.get(line_bytes..frame_bytes) else {
                return Ok(None);
            };
            let headers = String::from_utf8_lossy(&payload[..header_bytes]);
            let status = headers.lines().next().and_then(|first| first.split_whitespace().nth(1));
            Frame::Reply {
                subject: subject.to_owned(),
                status: status.and_then(|word| word.parse().ok()),
                body: payload[header_bytes..bytes].to_vec(),
            }
        }
        _ => return Err(NatsError::NotNats),
    };
    unparsed.advance(frame_bytes);
    Ok(Some(frame))
}

/// Parses `SUBJECT SID [REPLY] [HEADER_BYTES] BYTES` into the subject and both sizes.
fn reply_line(line: &str, has_headers: bool) -> Option<(&str, usize, usize)> {
    let mut words = line.split_whitespace();
    let subject = words.next()?;
    let bytes: usize = words.next_back()?.parse().ok()?;
    let header_bytes: usize = if has_headers {
        words.next_back()?.parse().ok()?
    } else {
        0
    };
    (header_bytes <= bytes && bytes <= PART_BYTES_MAX).then_some((subject, header_bytes, bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_may_arrive_byte_by_byte() {
        let sent = "PING\r\nHMSG in.1 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\nMSG in.2 1  2\r\n{}\r\n-ERR 'No'\r\n";
        let (mut unparsed, mut frames) = (BytesMut::new(), Vec::new());
        for byte in sent.bytes() {
            unparsed.extend_from_slice(&[byte]);
            frames.extend(take_frame(&mut unparsed).unwrap());
        }
        let reply = |subject: &str, status, body: &str| Frame::Reply {
            subject: subject.to_owned(),
            status,
            body: body.as_bytes().to_vec(),
        };
        let (missing, plain) = (reply("in.1", Some(503), ""), reply("in.2", None, "{}"));
        assert_eq!(frames, [Frame::Ping, missing, plain, Frame::Error("'No'".to_owned())]);
    }

    #[test]
    fn other_protocols_and_impossible_sizes_are_refused() {
        for sent in ["HTTP/1.1 400\r\n", "\n", "HMSG a 1 9 2\r\n", "MSG a 1 99999999\r\n"] {
            assert_eq!(take_frame(&mut BytesMut::from(sent)), Err(NatsError::NotNats), "{sent}");
        }
    }
}
