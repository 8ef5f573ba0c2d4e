//! Records and their rows as bytes (rules D2, D3).
//!
//! **Invariant**: equal records have equal bytes, on the wire and on every disk. Entries of the
//! context ascend, siblings ascend by dot, the context covers every dot, numbers have one form, and
//! all else is refused. So the digest of a copy is the digest of its bytes, and two nodes compare
//! copies without decoding them.
//!
//! A row holds what only this node knows of its copy, followed by the record.
//!
//! **Weak**: a dot repeats an actor and life that the context names, too. An index would save 16
//! bytes per sibling.

use alloc::vec::Vec;
use bytes::Bytes;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::content::Content;
use crate::types::context::Context;
use crate::types::fingerprint::Digest;
use crate::types::ids::{Dot, Life, RequestId, VersionId};
use crate::types::record::{Record, Sibling};
use crate::wire::format::content::ContentView;
use crate::wire::format::field::Field;
use crate::wire::format::table::in_order;

/// First byte of the record of a null version.
pub const RECORD_VERSION: u8 = 1;

/// The first byte of the record of any version but the null version. The version id follows.
const RECORD_WITH_ID: u8 = 2;

/// First byte of every row of `Space::Rows`.
pub const ROW_VERSION: u8 = 1;

/// The bytes that precede the record in a row: format version, life and boot number.
const ROW_LOCAL_BYTES: usize = 1 + 8 + 8;

/// The node-local part of a key's row, which never leaves the node's disk (rule D2).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RowLocal {
    /// The life of this node's copy of the key, or 0 if none has begun.
    pub life: Life,
    /// The boot number of the start in which the copy's life began.
    pub life_boot: u64,
}

in_order! {
    RowLocal: life, life_boot;
}

#[must_use]
pub fn encode_record(record: &Record) -> Vec<u8> {
    let mut writer = Encoder::with_capacity(capacity_of(record));
    record.write(&mut writer);
    writer.into_vec()
}

pub fn decode_record(bytes: impl AsRef<[u8]>) -> Result<Record, DecodeError> {
    let mut reader = Decoder::over_slice(bytes.as_ref());
    let record = Record::read(&mut reader)?;
    reader.finish()?;
    Ok(record)
}

#[must_use]
pub fn encode_row(local: RowLocal, record: &Record) -> Bytes {
    let mut writer = Encoder::with_capacity(ROW_LOCAL_BYTES + capacity_of(record));
    writer.u8(ROW_VERSION);
    local.write(&mut writer);
    record.write(&mut writer);
    Bytes::from(writer.into_vec())
}

pub fn decode_row(row: impl AsRef<[u8]>) -> Result<(RowLocal, Record), DecodeError> {
    let mut reader = Decoder::over_slice(row.as_ref());
    let local = read_local(&mut reader)?;
    let record = Record::read(&mut reader)?;
    reader.finish()?;
    Ok((local, record))
}

/// The encoded record within a row, without decoding it.
pub fn record_in_row(row: &[u8]) -> Result<&[u8], DecodeError> {
    let mut reader = Decoder::over_slice(row);
    read_local(&mut reader)?;
    Ok(reader.take_rest())
}

/// Digest of a record: equal for equal records.
#[must_use]
pub fn record_digest(record: &Record) -> Digest {
    bytes_digest(&encode_record(record))
}

/// Digest of the record in a row, without decoding it. Equal to [`record_digest`] of that record.
pub fn row_digest(row: &[u8]) -> Result<Digest, DecodeError> {
    Ok(bytes_digest(record_in_row(row)?))
}

/// Digests bytes: the first 16 bytes of their BLAKE3 hash.
#[must_use]
pub fn bytes_digest(bytes: &[u8]) -> Digest {
    let mut digest = [0; 16];
    digest.copy_from_slice(&blake3::hash(bytes).as_bytes()[..16]);
    Digest(digest)
}

fn read_local(reader: &mut Decoder<'_>) -> Result<RowLocal, DecodeError> {
    reader.version("row", ROW_VERSION)?;
    RowLocal::read(reader)
}

/// Estimates a record's encoded length. Only huge numbers exceed the estimate, so one allocation is enough.
pub(crate) fn capacity_of(record: &Record) -> usize {
    let siblings = record.siblings().iter().map(|sibling| {
        let headers = &sibling.content.headers;
        let text: usize = headers.iter().map(|(name, value)| name.len() + value.len() + 4).sum();
        128 + sibling.content.etag.len() + text
    });
    32 + record.context().len() * Dot::BYTES_MIN + siblings.sum::<usize>()
}

/// The error for a record whose siblings are not sorted, or not covered by its context.
pub(crate) const NOT_SORTED: DecodeError = DecodeError::NotCanonical { what: "record" };

/// Reads the format byte and the version id, which precede the context in an encoded record.
pub(crate) fn read_version_id(from: &mut Decoder<'_>) -> Result<VersionId, DecodeError> {
    match from.u8()? {
        RECORD_VERSION => Ok(VersionId::NULL),
        RECORD_WITH_ID => Some(VersionId::read(from)?)
            .filter(|id| !id.is_null())
            .ok_or(NOT_SORTED),
        version => Err(DecodeError::UnknownVersion {
            what: "record",
            version,
        }),
    }
}

/// Reads the number of siblings. A version with an id has exactly one.
pub(crate) fn read_sibling_count(from: &mut Decoder<'_>, version: VersionId) -> Result<usize, DecodeError> {
    let count = from.count(Dot::BYTES_MIN + RequestId::BYTES_MIN + Content::BYTES_MIN)?;
    (version.is_null() || count == 1).then_some(count).ok_or(NOT_SORTED)
}

/// Reads what follows a sibling's dot: skips the request id, which only the coordinator uses, and returns the borrowed
/// content.
pub(crate) fn read_value<'a>(from: &mut Decoder<'a>) -> Result<ContentView<'a>, DecodeError> {
    RequestId::read(from)?;
    ContentView::read(from)
}

impl Field for Record {
    const BYTES_MIN: usize = 1 + Context::BYTES_MIN + 1;

    fn write(&self, to: &mut Encoder) {
        if self.version().is_null() {
            to.u8(RECORD_VERSION);
        } else {
            to.u8(RECORD_WITH_ID);
            self.version().write(to);
        }
        self.context().write(to);
        to.count(self.siblings().len());
        for sibling in self.siblings() {
            sibling.dot.write(to);
            sibling.request.write(to);
            sibling.content.write(to);
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let version = read_version_id(from)?;
        let context = Context::read(from)?;
        let count = read_sibling_count(from, version)?;
        let mut siblings: Vec<Sibling> = Vec::with_capacity(count);
        for _ in 0..count {
            let dot = Dot::read(from)?;
            let ascends = siblings.last().is_none_or(|last| last.dot < dot);
            if !ascends || !context.covers(dot) {
                return Err(NOT_SORTED);
            }
            siblings.push(Sibling {
                dot,
                request: Field::read(from)?,
                content: Field::read(from)?,
            });
        }
        Ok(Self::from_sorted(version, context, siblings))
    }
}
