//! Takes the framing off an aws-chunked body: signed or unsigned chunks, then perhaps a trailer.
//!
//! Data is passed on as it arrives, and the signature of a chunk is checked at its end. So a chunk
//! of any size needs no memory. That is safe because nothing is committed before the body has ended
//! without an error.
//!
//! Source: "Transferring Payload in Multiple Chunks" in the S3 API reference.

use std::collections::VecDeque;

use bytes::{Buf, Bytes, BytesMut};

use crate::error::ErrorCode::{InvalidRequest, MalformedTrailerError};
use crate::error::{S3Error, S3Result};
use crate::model::checksum::Algorithm;
use crate::signature::v4::ChunkSignatures;

/// Longest first line of a chunk, and longest trailer. Each needs less than 250 bytes.
const TEXT_BYTES_MAX: usize = 1024;
/// Decoded pieces shorter than this are joined, because a body of one-byte chunks would otherwise take many times its
/// size in memory.
const PIECE_BYTES_MIN: usize = 4096;

pub struct ChunkDecoder {
    signatures: Option<Box<ChunkSignatures>>,
    /// The checksum algorithm that `x-amz-trailer` announced.
    trailer: Option<Algorithm>,
    state: State,
    /// The bytes received so far of the current framing line, or of the trailer.
    text: Vec<u8>,
    /// The signature of the current aws-chunked chunk.
    signature: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Size,
    Data { left: u64 },
    LineBreak,
    Trailer,
}

impl ChunkDecoder {
    pub(crate) const fn new(signatures: Option<Box<ChunkSignatures>>, trailer: Option<Algorithm>) -> Self {
        Self {
            signatures,
            trailer,
            state: State::Size,
            text: Vec::new(),
            signature: String::new(),
        }
    }

    pub(crate) fn feed(&mut self, mut input: Bytes, out: &mut VecDeque<Bytes>) -> S3Result<()> {
        let mut joined = BytesMut::new();
        while !input.is_empty() {
            let State::Data { left } = self.state else {
                self.feed_text(&mut input)?;
                continue;
            };
            let data = input.split_to(left.min(input.len() as u64) as usize);
            let left = left - data.len() as u64;
            self.state = if left == 0 {
                State::LineBreak
            } else {
                State::Data { left }
            };
            if let Some(signatures) = &mut self.signatures {
                signatures.update(&data);
            }
            if data.len() < PIECE_BYTES_MIN {
                joined.extend_from_slice(&data);
            } else {
                out.extend((!joined.is_empty()).then(|| joined.split().freeze()));
                out.push_back(data);
            }
        }
        out.extend((!joined.is_empty()).then(|| joined.freeze()));
        Ok(())
    }

    fn feed_text(&mut self, input: &mut Bytes) -> S3Result<()> {
        let line_end = memchr::memchr(b'\n', input).filter(|_| self.state != State::Trailer);
        let length = line_end.map_or(input.len(), |at| at + 1);
        if self.text.len() + length > TEXT_BYTES_MAX {
            return Err(malformed());
        }
        self.text.extend_from_slice(&input[..length]);
        input.advance(length);
        if line_end.is_none() {
            return Ok(());
        }
        let line = str::from_utf8(&self.text)
            .ok()
            .and_then(|line| line.strip_suffix("\r\n"));
        self.state = match (self.state, line) {
            (State::LineBreak, Some("")) => State::Size,
            (State::Size, Some(line)) if !line.starts_with('+') => {
                let (size, signature) = line.split_once(";chunk-signature=").unwrap_or((line, ""));
                signature.clone_into(&mut self.signature);
                match u64::from_str_radix(size, 16).map_err(|_| malformed())? {
                    0 => State::Trailer,
                    left => State::Data { left },
                }
            }
            _ => return Err(malformed()),
        };
        self.text.clear();
        match (&mut self.signatures, self.state) {
            (Some(signatures), State::Size | State::Trailer) => {
                signatures.verify_chunk(std::mem::take(&mut self.signature))
            }
            _ => Ok(()),
        }
    }

    /// Checks that the body is complete. Returns the checksum of its trailer.
    pub(crate) fn finish(&self) -> S3Result<Option<String>> {
        if self.state != State::Trailer {
            return Err(S3Error::incomplete_body());
        }
        let wrong =
            || MalformedTrailerError.because("The trailer is not what x-amz-trailer announced; nothing was stored.");
        let announced = self.trailer.map(Algorithm::header);
        let (mut checksum, mut signature) = (None, "");
        // Skips blank lines, because clients differ in the line breaks between the trailer's lines.
        for line in str::from_utf8(&self.text)
            .map_err(|_| wrong())?
            .lines()
            .filter(|line| !line.trim().is_empty())
        {
            let (name, value) = line.split_once(':').ok_or_else(wrong)?;
            match name.trim().to_ascii_lowercase().as_str() {
                "x-amz-trailer-signature" => signature = value.trim(),
                name if Some(name) == announced && checksum.is_none() => checksum = Some(value.trim()),
                _ => return Err(wrong()),
            }
        }
        let Some(name) = announced else { return Ok(None) };
        let checksum = checksum.ok_or_else(wrong)?;
        if let Some(signatures) = &self.signatures {
            signatures.verify_trailer(&format!("{name}:{checksum}\n"), signature)?;
        }
        Ok(Some(checksum.to_owned()))
    }
}

fn malformed() -> S3Error {
    InvalidRequest.because("The aws-chunked framing of the body is malformed; nothing was stored.")
}
