//! A record as its bytes, decoded only as far as needed.
//!
//! A page of a thousand keys takes some twelve hundred records. Of each, the listing must know
//! whether it is visible, and of those it shows time, size and ETag. Decoding whole records took a
//! fifth of the time of a page.
//!
//! **Invariant**: the bytes are the canonical encoding of a record, which was checked when this was made.
//! So equal records are equal here, and decoding it later cannot fail.

use bytes::Bytes;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::content::{SiblingKind, modified_ms};
use crate::types::ids::{Dot, RequestId, VersionId};
use crate::types::record::Record;
use crate::types::version::VersionRank;
use crate::wire::format::content::ContentView;
use crate::wire::format::field::Field;
use crate::wire::format::record::{
    NOT_SORTED, decode_record, encode_record, read_sibling_count, read_value, read_version_id,
};

/// A record in its canonical encoding.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EncodedRecord {
    bytes: Bytes,
    seen: RecordSummary,
}

/// The facts about an encoded record that were gathered while it was validated.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct RecordSummary {
    /// Where the newest sibling begins, in bytes before the record's end, or 0 unless it is a value or a marker.
    shown_from_end: usize,
    is_visible: bool,
    /// Whether any sibling is a value or a marker, even one that a newer deletion hides.
    has_content: bool,
}

impl RecordSummary {
    /// Validates and summarises the record in `bytes`, which must hold nothing else.
    pub(crate) fn in_record(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Decoder::over_slice(bytes);
        let seen = skim(&mut reader)?;
        reader.finish()?;
        Ok(seen)
    }

    /// Like [`Self::is_visible`], without validating the record. That is enough for a load, which only prefetches rows.
    pub(crate) fn peek_visible(bytes: &[u8]) -> Result<bool, DecodeError> {
        let from = &mut Decoder::over_slice(bytes);
        let version = read_version_id(from)?;
        let context_entries = from.count(Dot::BYTES_MIN)?;
        from.raw(context_entries * Dot::BYTES_MIN)?;
        if read_sibling_count(from, version)? != 1 {
            return Self::in_record(bytes).map(Self::is_visible);
        }
        <(Dot, RequestId)>::read(from)?;
        ContentView::begins_value(from)
    }

    pub(crate) const fn is_visible(self) -> bool {
        self.is_visible
    }

    /// Whether all siblings are deletions, so that merging such records can never show an object or a marker.
    pub(crate) const fn is_tombstone(self) -> bool {
        !self.has_content
    }
}

/// The newest sibling of an encoded record, borrowed from its bytes.
#[derive(Clone, Debug)]
pub struct SiblingView<'a> {
    pub dot: Dot,
    pub content: ContentView<'a>,
}

impl SiblingView<'_> {
    /// The sibling's Last-Modified, in Unix milliseconds.
    #[must_use]
    pub fn modified_ms(&self) -> u64 {
        modified_ms(self.dot, self.content.headers())
    }
}

impl EncodedRecord {
    #[must_use]
    pub fn of(record: &Record) -> Self {
        let bytes = Bytes::from(encode_record(record));
        let seen = RecordSummary::in_record(&bytes);
        debug_assert!(seen.is_ok(), "what is written can be read");
        debug_assert_eq!(RecordSummary::peek_visible(&bytes), Ok(record.visible().is_some()));
        Self {
            bytes,
            seen: seen.unwrap_or_default(),
        }
    }

    pub fn read_all(bytes: Bytes) -> Result<Self, DecodeError> {
        let seen = RecordSummary::in_record(&bytes)?;
        Ok(Self { bytes, seen })
    }

    /// Wraps the bytes of a record that were already validated, with their summary.
    pub(crate) const fn seen(bytes: Bytes, seen: RecordSummary) -> Self {
        Self { bytes, seen }
    }

    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        self.bytes.clone()
    }

    #[must_use]
    pub fn decode(&self) -> Record {
        let record = decode_record(&self.bytes);
        debug_assert!(record.is_ok(), "checked when it was made");
        record.unwrap_or_default()
    }

    /// Whether the record's newest sibling is a value, like [`Record::visible`] but without decoding.
    #[must_use]
    pub const fn is_visible(&self) -> bool {
        self.seen.is_visible()
    }

    pub(crate) const fn is_tombstone(&self) -> bool {
        self.seen.is_tombstone()
    }

    /// The newest sibling if it is a value, like [`Record::visible`].
    #[must_use]
    pub fn visible(&self) -> Option<SiblingView<'_>> {
        self.is_visible().then(|| self.shown())?
    }

    #[must_use]
    pub fn version(&self) -> VersionId {
        read_version_id(&mut Decoder::over_slice(&self.bytes)).unwrap_or_default()
    }

    /// The record's rank among the versions of its key, like [`Record::rank`].
    #[must_use]
    pub fn rank(&self) -> Option<VersionRank> {
        let (dot, version) = (Dot::read(&mut self.at_shown()?).ok()?, self.version());
        Some(VersionRank { dot, version })
    }

    fn at_shown(&self) -> Option<Decoder<'_>> {
        let from = self.bytes.len().checked_sub(self.seen.shown_from_end)?;
        (self.seen.shown_from_end > 0).then(|| Decoder::over_slice(&self.bytes[from..]))
    }

    /// The newest sibling if it is a value or a delete marker, like [`Record::shown`].
    #[must_use]
    pub fn shown(&self) -> Option<SiblingView<'_>> {
        let mut reader = self.at_shown()?;
        let dot = Dot::read(&mut reader).ok()?;
        let content = read_value(&mut reader).ok()?;
        Some(SiblingView { dot, content })
    }
}

/// Validates an encoded record with the decoder's checks, in the same order, but returns only a summary.
fn skim(from: &mut Decoder<'_>) -> Result<RecordSummary, DecodeError> {
    let version = read_version_id(from)?;
    let context = ContextView::read(from)?;
    let count = read_sibling_count(from, version)?;
    let (mut last, mut shown_from_end, mut is_visible, mut has_content) = (None, None, false, false);
    for _ in 0..count {
        let from_end = from.remaining();
        let dot = Dot::read(from)?;
        if last >= Some(dot) || !context.covers(dot) {
            return Err(NOT_SORTED);
        }
        last = Some(dot);
        let content = read_value(from)?;
        shown_from_end = (content.kind != SiblingKind::Deleted).then_some(from_end);
        is_visible = content.kind == SiblingKind::Value;
        has_content |= shown_from_end.is_some();
    }
    let after = from.remaining();
    Ok(RecordSummary {
        shown_from_end: shown_from_end.map_or(0, |from_end| from_end - after),
        is_visible,
        has_content,
    })
}

/// An encoded context: entries of (actor, life, tick), whose bytes sort as their numbers do.
struct ContextView<'a>(&'a [u8]);

impl<'a> ContextView<'a> {
    const LIFE_BYTES: usize = 16;

    fn read(from: &mut Decoder<'a>) -> Result<Self, DecodeError> {
        let count = from.count(Dot::BYTES_MIN)?;
        let context = Self(from.raw(count * Dot::BYTES_MIN)?);
        let lives = || context.entries().map(|(life, _)| life);
        if lives().zip(lives().skip(1)).all(|(life, next)| life < next) {
            Ok(context)
        } else {
            Err(DecodeError::NotCanonical { what: "context" })
        }
    }

    fn entries(&self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + use<'a> {
        self.0
            .chunks_exact(Dot::BYTES_MIN)
            .map(|entry| entry.split_at(Self::LIFE_BYTES))
    }

    fn covers(&self, dot: Dot) -> bool {
        let mut life = [0; Self::LIFE_BYTES];
        life[..8].copy_from_slice(&dot.actor.0.to_be_bytes());
        life[8..].copy_from_slice(&dot.life.0.to_be_bytes());
        self.entries()
            .any(|(own, tick)| own == life && tick >= dot.tick.0.to_be_bytes().as_slice())
    }
}

impl Field for EncodedRecord {
    const BYTES_MIN: usize = Record::BYTES_MIN;

    fn write(&self, to: &mut Encoder) {
        to.raw(&self.bytes);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let mut whole = from.clone();
        let seen = skim(from)?;
        // Copies the record's bytes, so that one record does not keep a message of a thousand in memory.
        let bytes = Bytes::copy_from_slice(whole.raw(whole.remaining() - from.remaining())?);
        Ok(Self { bytes, seen })
    }
}
