//! Splits a `multipart/form-data` body (RFC 7578) into its fields and its file, while it arrives.
//!
//! The fields arrive before the client is authenticated. So their size is bounded, and no byte is searched again when
//! more arrive.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use bytes::{Buf, Bytes, BytesMut};
use http::header::CONTENT_TYPE;
use memchr::memmem::{self, Finder};

use super::FormFields;
use crate::error::ErrorCode::{EntityTooSmall, InvalidArgument, MalformedPOSTRequest, PreconditionFailed};
use crate::error::{S3Error, S3Result};
use crate::limits::FORM_FIELDS_BYTES_MAX;
use crate::request::S3Head;

const FIELDS_MAX: usize = 1_000;
/// The longest multipart boundary. RFC 2046 allows 70 characters, but some clients use more.
const BOUNDARY_BYTES_MAX: usize = 200;

/// Buffers the received bytes of a form that were not consumed yet, and searches them for delimiters.
struct Scanner {
    /// Finds the delimiter between parts: a line break, `--` and the boundary.
    delimiter: Finder<'static>,
    buffer: BytesMut,
    /// The offset in the buffer at which the search resumes. No match begins before it.
    searched: usize,
}

impl Scanner {
    /// Returns the bytes before the next delimiter and skips the delimiter, or returns `None` if none has arrived yet.
    fn until_delimiter(&mut self) -> Option<BytesMut> {
        let length = self.delimiter.needle().len();
        while let Some(at) = self.delimiter.find(&self.buffer[self.searched..]) {
            self.searched += at;
            // Checks the two bytes after the boundary, because a line that only begins like the delimiter is data.
            // Spaces may pad a delimiter (RFC 2046).
            if matches!(
                self.buffer[self.searched + length..].first_chunk()?,
                b"--" | b"\r\n" | [b' ' | b'\t', _]
            ) {
                return Some(self.take(length));
            }
            self.searched += length;
        }
        self.searched = self.searched.max(self.buffer.len().saturating_sub(length));
        None
    }

    fn until_empty_line(&mut self) -> Option<BytesMut> {
        let found = memmem::find(&self.buffer[self.searched..], b"\r\n\r\n");
        self.searched = found.map_or(self.buffer.len().saturating_sub(3), |at| self.searched + at);
        found.map(|_| self.take(4))
    }

    /// Removes and returns the buffered bytes that were already searched, and discards the `dropped` bytes after them.
    fn take(&mut self, dropped: usize) -> BytesMut {
        let taken = self.buffer.split_to(std::mem::take(&mut self.searched));
        self.buffer.advance(dropped);
        taken
    }
}

/// Reads the fields of a form.
pub struct FormReader {
    scanner: Scanner,
    received_bytes: usize,
    fields: Vec<(String, String)>,
    state: State,
}

enum State {
    Preamble,
    Headers,
    Value { name: String },
}

impl FormReader {
    pub fn new(request: &S3Head) -> S3Result<Self> {
        let kind = request.header(CONTENT_TYPE).unwrap_or_default();
        if !kind.to_ascii_lowercase().starts_with("multipart/form-data") {
            return Err(PreconditionFailed.because("Bucket POST must be of the enclosure-type multipart/form-data."));
        }
        let boundary = parameter(&kind, "boundary").filter(|text| (1..=BOUNDARY_BYTES_MAX).contains(&text.len()));
        let boundary = boundary.ok_or_else(|| malformed("Content-Type names no boundary"))?;
        let scanner = Scanner {
            delimiter: Finder::new(&format!("\r\n--{boundary}")).into_owned(),
            // Starts the buffer with a line break, because the form's first delimiter has none of its own.
            buffer: BytesMut::from("\r\n"),
            searched: 0,
        };
        Ok(Self {
            scanner,
            received_bytes: 0,
            fields: Vec::new(),
            state: State::Preamble,
        })
    }

    /// Feeds the next bytes from the client, or `None` at the end of the body. Returns the form's fields once its file
    /// begins.
    pub fn feed(&mut self, input: Option<&[u8]>) -> S3Result<Option<FormFields>> {
        let input = input.ok_or_else(|| malformed("it ends before the field `file`"))?;
        self.received_bytes += input.len();
        self.scanner.buffer.extend_from_slice(input);
        let filename = self.read_fields()?;
        let file_bytes = if filename.is_some() {
            self.scanner.buffer.len()
        } else {
            0
        };
        if self.received_bytes - file_bytes > FORM_FIELDS_BYTES_MAX {
            return Err(too_large());
        }
        filename
            .map(|name| FormFields::new(std::mem::take(&mut self.fields), &name))
            .transpose()
    }

    /// Parses the complete fields in the buffer. Returns the file's name once the file has begun.
    fn read_fields(&mut self) -> S3Result<Option<String>> {
        while self.fields.len() <= FIELDS_MAX {
            if !matches!(self.state, State::Headers) {
                let Some(value) = self.scanner.until_delimiter() else {
                    return Ok(None);
                };
                if let State::Value { name } = std::mem::replace(&mut self.state, State::Headers) {
                    self.fields.push((name, text(&value)?.to_owned()));
                }
            }
            if self.scanner.buffer.starts_with(b"--") {
                return Err(InvalidArgument.because("POST requires exactly one file upload, in the field `file`."));
            }
            let Some(headers) = self.scanner.until_empty_line() else {
                return Ok(None);
            };
            let mut lines = text(&headers)?.lines().filter_map(|line| line.split_once(':'));
            let (_, disposition) = lines
                .find(|(name, _)| name.eq_ignore_ascii_case("content-disposition"))
                .unwrap_or_default();
            let name = parameter(disposition, "name")
                .ok_or_else(|| malformed("a field has no name"))?
                .to_ascii_lowercase();
            if name == "file" {
                return Ok(Some(parameter(disposition, "filename").unwrap_or_default()));
            }
            self.state = State::Value { name };
        }
        Err(too_large())
    }

    /// How many bytes of the form have been fed to the reader.
    #[must_use]
    pub const fn received_bytes(&self) -> usize {
        self.received_bytes
    }

    /// Converts the reader into the decoder for the form's file, and returns it with the buffered bytes to feed it
    /// first.
    pub(crate) fn into_file(mut self, lengths: RangeInclusive<u64>) -> (FileDecoder, Bytes) {
        let first = self.scanner.buffer.split().freeze();
        (
            FileDecoder {
                scanner: self.scanner,
                lengths,
                length: 0,
                bytes_after: None,
            },
            first,
        )
    }
}

/// Extracts the file's bytes from a browser form. Fields after the file are ignored, as in S3.
pub struct FileDecoder {
    scanner: Scanner,
    /// The file lengths that the form's policy allows.
    lengths: RangeInclusive<u64>,
    length: u64,
    /// How many bytes have arrived after the end of the file, or `None` until the file has ended.
    bytes_after: Option<usize>,
}

impl FileDecoder {
    pub(crate) fn feed(&mut self, input: &[u8], out: &mut VecDeque<Bytes>) -> S3Result<()> {
        if let Some(bytes) = &mut self.bytes_after {
            *bytes += input.len();
            return if *bytes > FORM_FIELDS_BYTES_MAX {
                Err(too_large())
            } else {
                Ok(())
            };
        }
        self.scanner.buffer.extend_from_slice(input);
        let last = self.scanner.until_delimiter();
        self.bytes_after = last.is_some().then_some(self.scanner.buffer.len());
        let data = last.unwrap_or_else(|| self.scanner.take(0));
        self.length += data.len() as u64;
        if self.length > *self.lengths.end() {
            return Err(S3Error::too_large(*self.lengths.end()));
        }
        out.push_back(data.freeze());
        Ok(())
    }

    pub(crate) fn finish(&self) -> S3Result<()> {
        if self.bytes_after.is_none() {
            return Err(malformed("it ends within the file"));
        }
        if self.length < *self.lengths.start() {
            let error = EntityTooSmall.because("Your proposed upload is smaller than the minimum allowed size.");
            return Err(error
                .with("ProposedSize", self.length)
                .with("MinSizeAllowed", self.lengths.start()));
        }
        Ok(())
    }
}

/// A parameter of a header such as `form-data; name="file"`. A backslash escapes only a quotation
/// mark, because browsers send the backslashes of Windows paths as they are.
fn parameter(header: &str, wanted: &str) -> Option<String> {
    let mut rest = header;
    loop {
        let (name, after) = rest.split_once(';')?.1.split_once('=')?;
        let value;
        (value, rest) = match after.trim_start().strip_prefix('"') {
            Some(quoted) => {
                let mut quotes = quoted.match_indices('"').map(|(at, _)| at);
                quoted.split_at(quotes.find(|at| !quoted[..*at].ends_with('\\') || at + 1 == quoted.len())?)
            }
            None => (after.split(';').next()?.trim(), after),
        };
        if name.trim().eq_ignore_ascii_case(wanted) {
            return Some(value.replace("\\\"", "\""));
        }
    }
}

fn text(bytes: &[u8]) -> S3Result<&str> {
    str::from_utf8(bytes).map_err(|_| malformed("a field or the name of the file is not UTF-8"))
}

pub(super) fn too_large() -> S3Error {
    malformed("it may have 1,000 fields beside the file, of 64 KiB each and 1 MiB in all")
}

fn malformed(why: &str) -> S3Error {
    MalformedPOSTRequest.because(format!("The form cannot be read: {why}; nothing was stored."))
}
