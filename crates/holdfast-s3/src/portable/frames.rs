//! The stream that carries versions and their bodies. A frame is a kind `u8`, a length `u32` and that many bytes.
//!
//! ```text
//! body       (Part Data* PartEnd)+
//! listing    Version* End                                       by key, and newest first within a key
//! bodies     Wanted* End  ─►  (Version body | Gone | Failed)* End
//! writes     Origin? (Version body? | Deletion)* End  ─►  Receipt* End     oldest first within a key
//! ```
//!
//! `Failed` may also take the place of the rest of a body.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{PortablePart, PortableVersion, ReplicaOrigin, StreamEnd, VersionAddress, VersionReceipt};

/// The longest data frame. It equals the length of a chunk, so that a sender need not split what it reads.
pub const DATA_BYTES_MAX: usize = 4 << 20;
/// The longest frame other than data. A key and 16 KiB of headers fit, even if every byte is escaped in JSON.
const JSON_BYTES_MAX: usize = 256 << 10;
const HEAD_BYTES: usize = 5;
const DATA: u8 = b'd';

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum VersionFrame {
    Origin(ReplicaOrigin),
    Version(Box<PortableVersion>),
    Deletion(VersionAddress),
    Wanted(VersionAddress),
    Part(PortablePart),
    /// Bytes of a body, at most [`DATA_BYTES_MAX`]. A reader may return the bytes of one frame in several pieces.
    Data(Bytes),
    /// Ends a part of a body, with the BLAKE3 hash of the part's bytes.
    PartEnd([u8; 32]),
    /// The wanted version has been deleted since it was listed.
    Gone,
    /// The requested body, or the rest of it, cannot be read, for the given reason.
    Failed(String),
    Receipt(VersionReceipt),
    End(StreamEnd),
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the stream of versions is malformed: {0}")]
pub struct VersionFrameError(pub String);

impl VersionFrame {
    /// Appends the encoded frame to `to`. The bytes of [`VersionFrame::Data`] are returned instead of copied, and must
    /// be sent next.
    #[must_use]
    pub fn encode(self, to: &mut BytesMut) -> Option<Bytes> {
        let (kind, payload) = match self {
            Self::Data(data) => {
                assert!(data.len() <= DATA_BYTES_MAX, "the sender cuts longer data");
                to.put_u8(DATA);
                to.put_u32(data.len() as u32);
                return Some(data);
            }
            Self::Origin(origin) => (b'o', json(&origin)),
            Self::Version(version) => (b'v', json(&version)),
            Self::Deletion(address) => (b'x', json(&address)),
            Self::Wanted(address) => (b'w', json(&address)),
            Self::Part(part) => (b'p', json(&part)),
            Self::PartEnd(hash) => (b'h', hash.to_vec()),
            Self::Gone => (b'g', Vec::new()),
            Self::Failed(why) => (b'f', json(&why)),
            Self::Receipt(receipt) => (b'r', json(&receipt)),
            Self::End(end) => (b'e', json(&end)),
        };
        to.put_u8(kind);
        to.put_u32(payload.len() as u32);
        to.put_slice(&payload);
        None
    }

    /// Appends the encoded frame to `to`, including a copy of its data.
    pub fn append_to(self, to: &mut BytesMut) {
        if let Some(data) = self.encode(to) {
            to.put(data);
        }
    }

    fn decode(kind: u8, payload: &[u8]) -> Result<Self, VersionFrameError> {
        Ok(match kind {
            b'o' => Self::Origin(parse(payload)?),
            b'v' => Self::Version(parse(payload)?),
            b'x' => Self::Deletion(parse(payload)?),
            b'w' => Self::Wanted(parse(payload)?),
            b'p' => Self::Part(parse(payload)?),
            b'h' => {
                Self::PartEnd((payload.try_into()).map_err(|_| VersionFrameError("a hash must have 32 bytes".into()))?)
            }
            b'g' => Self::Gone,
            b'f' => Self::Failed(parse(payload)?),
            b'r' => Self::Receipt(parse(payload)?),
            b'e' => Self::End(parse(payload)?),
            _ => return Err(VersionFrameError(format!("a frame has the unknown kind {kind}"))),
        })
    }
}

fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("these types have only texts and numbers")
}

fn parse<T: DeserializeOwned>(payload: &[u8]) -> Result<T, VersionFrameError> {
    serde_json::from_slice(payload).map_err(|error| VersionFrameError(format!("{:.200}", error.to_string())))
}

/// Parses frames from bytes that arrive in pieces of any size. It does not copy the bytes of data frames.
#[derive(Default, Debug)]
pub struct VersionFrameReader {
    /// The bytes received so far of an incomplete frame. Of a data frame, only the head is buffered here.
    partial: Vec<u8>,
    data_bytes_left: usize,
}

impl VersionFrameReader {
    /// Parses the next frame from `input`. Returns `None` once the input is used up.
    pub fn next(&mut self, input: &mut Bytes) -> Result<Option<VersionFrame>, VersionFrameError> {
        while self.data_bytes_left == 0 {
            if !self.fill(HEAD_BYTES, input) {
                return Ok(None);
            }
            let (kind, length) = (self.partial[0], (&self.partial[1..]).get_u32() as usize);
            if length > if kind == DATA { DATA_BYTES_MAX } else { JSON_BYTES_MAX } {
                return Err(VersionFrameError(format!(
                    "a frame has {length} bytes, which is too many"
                )));
            }
            if kind == DATA {
                self.data_bytes_left = length;
                self.partial.clear();
                continue;
            }
            if !self.fill(HEAD_BYTES + length, input) {
                return Ok(None);
            }
            let frame = VersionFrame::decode(kind, &self.partial[HEAD_BYTES..]);
            self.partial.clear();
            return frame.map(Some);
        }
        let data = input.split_to(self.data_bytes_left.min(input.len()));
        self.data_bytes_left -= data.len();
        Ok((!data.is_empty()).then_some(VersionFrame::Data(data)))
    }

    /// Moves bytes from `input` into the partial frame, and returns whether it has reached `length`.
    fn fill(&mut self, length: usize, input: &mut Bytes) -> bool {
        let taken = length.saturating_sub(self.partial.len()).min(input.len());
        self.partial.extend_from_slice(&input[..taken]);
        input.advance(taken);
        self.partial.len() >= length
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(stream: &[u8], piece_bytes: usize) -> Result<Vec<VersionFrame>, VersionFrameError> {
        let (mut reader, mut frames) = (VersionFrameReader::default(), Vec::new());
        for piece in stream.chunks(piece_bytes) {
            let mut piece = Bytes::copy_from_slice(piece);
            while let Some(frame) = reader.next(&mut piece)? {
                match (frames.last_mut(), frame) {
                    (Some(VersionFrame::Data(before)), VersionFrame::Data(more)) => {
                        *before = [&before[..], &more].concat().into()
                    }
                    (_, frame) => frames.push(frame),
                }
            }
        }
        Ok(frames)
    }

    #[test]
    fn frames_are_read_from_pieces_of_any_size() {
        let frames = [
            VersionFrame::Origin(ReplicaOrigin::default()),
            VersionFrame::Version(Box::default()),
            VersionFrame::Part(PortablePart::default()),
            VersionFrame::Data(Bytes::from_static(b"a body")),
            VersionFrame::PartEnd([7; 32]),
            VersionFrame::Gone,
            VersionFrame::Failed("\"why\"".into()),
            VersionFrame::Deletion(VersionAddress::default()),
            VersionFrame::Wanted(VersionAddress::default()),
            VersionFrame::Receipt(VersionReceipt::NeedsBody { parts_held: 2 }),
            VersionFrame::End(StreamEnd::default()),
        ];
        let mut stream = BytesMut::new();
        frames.iter().for_each(|frame| frame.clone().append_to(&mut stream));
        for piece_bytes in 1..=stream.len() {
            assert_eq!(read(&stream, piece_bytes).unwrap(), frames, "{piece_bytes}");
        }
    }

    #[test]
    fn malformed_frames_are_refused_before_they_take_memory() {
        for stream in [
            &b"v\xff\xff\xff\xff"[..],
            b"d\x00\x40\x00\x01",
            b"?\0\0\0\0",
            b"h\0\0\0\x01a",
            b"v\0\0\0\x02{}",
        ] {
            assert!(read(stream, 3).is_err(), "{stream:?}");
        }
    }
}
