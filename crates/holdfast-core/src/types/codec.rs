//! The primitives of every format on wire and disk (rule L8).
//!
//! **Invariants**: every value has exactly one encoding (varints are as short as they can be, flags
//! are 0 or 1), so equal values have equal bytes, and digests may be taken over bytes. Reading
//! never panics, whatever the input. No length in the input is believed before the input is known
//! to be that long, so a frame of a few bytes cannot ask for gigabytes.
//!
//! **Weak**: writing cannot fail. A string longer than the reader's maximum is written, and cannot
//! be read. Values from clients are checked before.
//!
//! Varints are LEB128 as in DWARF 5 §7.6, made canonical. Everything of fixed length is big endian,
//! like the keys of rows.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use bytes::Bytes;
use core::cmp::Ordering;

/// Why bytes could not be decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DecodeError {
    /// The input ends within a value, or announces more than it holds.
    #[error("the bytes end too early")]
    Truncated,
    /// A string or byte string exceeds its maximum.
    #[error("{what} is longer than allowed")]
    TooLong { what: &'static str },
    /// A tag or flag has no meaning in this format.
    #[error("{tag} is no {what}")]
    BadTag { what: &'static str, tag: u8 },
    #[error("a string is not UTF-8")]
    BadUtf8,
    /// The value has a shorter encoding or another order as its canonical form, so Holdfast did not write it.
    #[error("{what} is not in its one canonical form")]
    NotCanonical { what: &'static str },
    /// The input has more bytes after the end of the value.
    #[error("bytes are left over")]
    TrailingBytes,
    /// A newer program wrote the value, in an unknown format version.
    #[error("{what} is in format version {version}, which this program does not know")]
    UnknownVersion { what: &'static str, version: u8 },
    /// A reserved field holds another value than its one constant, so a newer program has written it.
    #[error("{what} has a value that this program does not support")]
    Unsupported { what: &'static str },
}

/// The most elements that a decoded list may have. Far above any list that is written, and low enough that the largest
/// list, of the shortest encodings, decodes to less than 100 MB.
pub const COUNT_MAX: usize = 1 << 20;

/// Encodes values into a growing buffer.
#[derive(Default, Debug)]
pub struct Encoder {
    bytes: Vec<u8>,
    payload: Bytes,
}

impl Encoder {
    #[must_use]
    pub fn with_capacity(capacity: usize) -> Self {
        Self {
            bytes: Vec::with_capacity(capacity),
            payload: Bytes::new(),
        }
    }

    #[must_use]
    pub fn into_vec(self) -> Vec<u8> {
        debug_assert!(self.payload.is_empty(), "only a message has a payload");
        self.bytes
    }

    /// The encoded bytes, and the payload that travels beside them.
    pub(crate) fn into_parts(self) -> (Vec<u8>, Bytes) {
        (self.bytes, self.payload)
    }

    #[must_use]
    pub fn as_slice(&self) -> &[u8] {
        &self.bytes
    }

    pub fn u8(&mut self, value: u8) {
        self.bytes.push(value);
    }

    pub fn u16(&mut self, value: u16) {
        self.bytes.extend_from_slice(&value.to_be_bytes());
    }

    pub fn u32(&mut self, value: u32) {
        self.bytes.extend_from_slice(&value.to_be_bytes());
    }

    pub fn u64(&mut self, value: u64) {
        self.bytes.extend_from_slice(&value.to_be_bytes());
    }

    pub fn u128(&mut self, value: u128) {
        self.bytes.extend_from_slice(&value.to_be_bytes());
    }

    pub fn flag(&mut self, value: bool) {
        self.bytes.push(u8::from(value));
    }

    /// Writes LEB128: seven bits per byte, lowest first. The top bit says that more follow.
    pub fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.bytes.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.bytes.push(value as u8);
    }

    /// Writes a number of elements or bytes as a varint.
    pub fn count(&mut self, value: usize) {
        self.varint(value as u64);
    }

    /// Writes bytes without a length prefix, because the reader knows their length.
    pub fn raw(&mut self, value: &[u8]) {
        self.bytes.extend_from_slice(value);
    }

    /// Writes a length, then the bytes.
    pub fn bytes(&mut self, value: &[u8]) {
        self.count(value.len());
        self.raw(value);
    }

    /// Writes a length, then the string.
    pub fn str(&mut self, value: &str) {
        self.bytes(value.as_bytes());
    }

    /// Writes the length of a body, and keeps the body as the one payload, without copying it.
    pub(crate) fn payload(&mut self, body: &Bytes) {
        debug_assert!(self.payload.is_empty(), "a message has one payload");
        self.count(body.len());
        self.payload = body.clone();
    }
}

/// Decodes values from the front of a buffer.
#[derive(Clone, Debug)]
pub struct Decoder<'a> {
    rest: &'a [u8],
    /// The frame that `rest` is part of, so byte strings can be slices of it.
    frame: Option<&'a Bytes>,
    /// The payload that came with the frame, until a field takes it.
    payload: Option<&'a Bytes>,
}

impl<'a> Decoder<'a> {
    /// A decoder whose byte strings are slices of the frame, and not copies.
    #[must_use]
    pub fn over_frame(frame: &'a Bytes, payload: &'a Bytes) -> Self {
        Self {
            rest: frame,
            frame: Some(frame),
            payload: (!payload.is_empty()).then_some(payload),
        }
    }

    /// A decoder whose byte strings are copied out of the slice.
    #[must_use]
    pub const fn over_slice(slice: &'a [u8]) -> Self {
        Self {
            rest: slice,
            frame: None,
            payload: None,
        }
    }

    #[must_use]
    pub const fn remaining(&self) -> usize {
        self.rest.len()
    }

    /// Consumes the next byte if it equals `byte`, and returns whether it did.
    pub fn takes(&mut self, byte: u8) -> bool {
        self.rest.first() == Some(&byte) && self.u8().is_ok()
    }

    /// Reads the first byte of a format that has only one version.
    pub(crate) fn version(&mut self, what: &'static str, known: u8) -> Result<(), DecodeError> {
        match self.u8()? {
            version if version == known => Ok(()),
            version => Err(DecodeError::UnknownVersion { what, version }),
        }
    }

    /// Consumes and returns the rest of the input.
    pub fn take_rest(&mut self) -> &'a [u8] {
        core::mem::take(&mut self.rest)
    }

    /// Fails unless the whole input has been decoded.
    pub const fn finish(&self) -> Result<(), DecodeError> {
        if self.rest.is_empty() && self.payload.is_none() {
            Ok(())
        } else {
            Err(DecodeError::TrailingBytes)
        }
    }

    /// Reads bytes of a known length.
    pub fn raw(&mut self, length: usize) -> Result<&'a [u8], DecodeError> {
        let (taken, rest) = self.rest.split_at_checked(length).ok_or(DecodeError::Truncated)?;
        self.rest = rest;
        Ok(taken)
    }

    pub fn array<const LENGTH: usize>(&mut self) -> Result<[u8; LENGTH], DecodeError> {
        let (taken, rest) = self.rest.split_first_chunk::<LENGTH>().ok_or(DecodeError::Truncated)?;
        self.rest = rest;
        Ok(*taken)
    }

    pub fn u8(&mut self) -> Result<u8, DecodeError> {
        Ok(u8::from_be_bytes(self.array()?))
    }

    pub fn u16(&mut self) -> Result<u16, DecodeError> {
        Ok(u16::from_be_bytes(self.array()?))
    }

    pub fn u32(&mut self) -> Result<u32, DecodeError> {
        Ok(u32::from_be_bytes(self.array()?))
    }

    pub fn u64(&mut self) -> Result<u64, DecodeError> {
        Ok(u64::from_be_bytes(self.array()?))
    }

    pub fn u128(&mut self) -> Result<u128, DecodeError> {
        Ok(u128::from_be_bytes(self.array()?))
    }

    pub fn flag(&mut self, what: &'static str) -> Result<bool, DecodeError> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            tag => Err(DecodeError::BadTag { what, tag }),
        }
    }

    /// Reads a LEB128 varint, and refuses one that is longer than necessary.
    pub fn varint(&mut self) -> Result<u64, DecodeError> {
        const OVERLONG: DecodeError = DecodeError::NotCanonical { what: "number" };
        let first = self.u8()?;
        if first < 0x80 {
            return Ok(u64::from(first));
        }
        let mut value = u64::from(first & 0x7f);
        let mut shift = 7;
        loop {
            let byte = self.u8()?;
            // The tenth byte of a 64-bit varint has room for one bit only.
            if shift == 63 && byte > 1 {
                return Err(OVERLONG);
            }
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return if byte == 0 { Err(OVERLONG) } else { Ok(value) };
            }
            shift += 7;
        }
    }

    pub fn varint_u32(&mut self, what: &'static str) -> Result<u32, DecodeError> {
        u32::try_from(self.varint()?).map_err(|_| DecodeError::TooLong { what })
    }

    pub fn varint_u16(&mut self, what: &'static str) -> Result<u16, DecodeError> {
        u16::try_from(self.varint()?).map_err(|_| DecodeError::TooLong { what })
    }

    /// Reads the length of a list whose elements have at least `element_bytes_min` bytes each. Refuses a length that
    /// the remaining input cannot hold, or that exceeds [`COUNT_MAX`]. So the result is safe to use as a capacity.
    pub fn count(&mut self, element_bytes_min: usize) -> Result<usize, DecodeError> {
        let count = usize::try_from(self.varint()?).map_err(|_| DecodeError::Truncated)?;
        if count > COUNT_MAX {
            return Err(DecodeError::TooLong { what: "list" });
        }
        if count > self.rest.len() / element_bytes_min.max(1) {
            return Err(DecodeError::Truncated);
        }
        Ok(count)
    }

    /// Reads a length, then that many bytes, borrowed.
    pub fn slice(&mut self, what: &'static str, bytes_max: usize) -> Result<&'a [u8], DecodeError> {
        let length = usize::try_from(self.varint()?).map_err(|_| DecodeError::TooLong { what })?;
        if length > bytes_max {
            return Err(DecodeError::TooLong { what });
        }
        self.raw(length)
    }

    /// Reads a length, then that many bytes: a slice of the frame if there is one.
    pub fn bytes(&mut self, what: &'static str, bytes_max: usize) -> Result<Bytes, DecodeError> {
        let slice = self.slice(what, bytes_max)?;
        Ok(self.own(slice))
    }

    /// Reads a length, then a string.
    pub fn str(&mut self, what: &'static str, bytes_max: usize) -> Result<String, DecodeError> {
        self.text(what, bytes_max).map(ToString::to_string)
    }

    /// Reads a length, then a string, borrowed.
    pub fn text(&mut self, what: &'static str, bytes_max: usize) -> Result<&'a str, DecodeError> {
        core::str::from_utf8(self.slice(what, bytes_max)?).map_err(|_| DecodeError::BadUtf8)
    }

    /// Reads a length, and takes the payload, which must be that long.
    pub(crate) fn payload(&mut self, bytes_max: usize) -> Result<Bytes, DecodeError> {
        let (length, payload) = (self.varint()?, self.payload.take().cloned().unwrap_or_default());
        if length > bytes_max as u64 {
            return Err(DecodeError::TooLong { what: "payload" });
        }
        match length.cmp(&(payload.len() as u64)) {
            Ordering::Equal => Ok(payload),
            Ordering::Greater => Err(DecodeError::Truncated),
            Ordering::Less => Err(DecodeError::TrailingBytes),
        }
    }

    /// Converts a slice of the input into `Bytes` that outlive the decoder, without a copy if there is a frame.
    fn own(&self, slice: &'a [u8]) -> Bytes {
        // For an empty slice, `slice_ref` would keep the frame alive for nothing.
        match self.frame {
            Some(frame) if !slice.is_empty() => frame.slice_ref(slice),
            _ => Bytes::copy_from_slice(slice),
        }
    }
}
