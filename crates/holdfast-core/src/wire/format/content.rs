//! The encoding of a sibling's content. This part of a record grows with Holdfast's features, so it has reserved fields
//! from its first version on: storage class, chunk code, stored length and encryption. Each has one value today, and
//! any other is refused.

use alloc::string::ToString;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::content::{BodyForm, Content, Revision, SiblingKind};
use crate::wire::format::encoding::{Encoding, Limited, ListOf, Varint};
use crate::wire::format::field::Field;
use crate::wire::format::limit::{ETAG_BYTES_MAX, HEADER_BYTES_MAX};
use crate::wire::format::table::{in_order, tagged};

/// The reserved bytes of a sibling's content: storage class `replicate`, chunk code (k, m) = (0, 0), no encryption.
const ROOM: [u8; 4] = [0; 4];

/// The names of the reserved bytes in a sibling's encoding, [`ROOM`].
const ROOM_NAMES: [&str; 4] = [
    "storage class",
    "data chunks of the chunk code",
    "parity chunks of the chunk code",
    "encryption",
];

/// The byte that marks a revision before a sibling's kind. Programs below format level 5 reject it as an unknown kind.
const REVISED: u8 = 0x80;

/// Names and values of headers, in the order given.
pub(super) const HEADERS: ListOf<(Limited, Limited)> = ListOf((
    Limited("name of a header", HEADER_BYTES_MAX),
    Limited("value of a header", HEADER_BYTES_MAX),
));

in_order! {
    Revision: number as Varint, headers, is_found;
}

tagged! {
    SiblingKind, "kind of version":
    0 Value;
    1 Deleted;
    2 Marker;
}

tagged! {
    BodyForm, "form of body":
    0 Empty;
    1 Inline { length as Varint, digest };
    2 Manifest { length as Varint, digest, parts as Varint, commit_deadline_ms as Varint };
}

fn read_revision(from: &mut Decoder<'_>) -> Result<Revision, DecodeError> {
    if !from.takes(REVISED) {
        return Ok(Revision::default());
    }
    let revision = Revision::read(from)?;
    let is_canonical = revision != Revision::default();
    is_canonical
        .then_some(revision)
        .ok_or(DecodeError::NotCanonical { what: "revision" })
}

impl Field for Content {
    const BYTES_MIN: usize = 1 + 4 + 1 + 1 + 1 + 1 + 1;

    fn write(&self, to: &mut Encoder) {
        if self.revision != Revision::default() {
            to.u8(REVISED);
            self.revision.write(to);
        }
        self.kind.write(to);
        to.raw(&ROOM);
        to.varint(self.size);
        // Writes the size again as the stored length, a reserved field for when bodies can be compressed or coded.
        to.varint(self.size);
        to.str(&self.etag);
        HEADERS.write(&self.headers, to);
        self.body.write(to);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let view = ContentView::read(from)?;
        Ok(Self {
            kind: view.kind,
            size: view.size,
            etag: view.etag.to_string(),
            headers: view
                .headers()
                .map(|(name, value)| (name.to_string(), value.to_string()))
                .collect(),
            body: view.body,
            revision: view.revision,
        })
    }
}

/// The content of a sibling, borrowed from the bytes that it was read from.
#[derive(Clone, Debug)]
pub struct ContentView<'a> {
    pub kind: SiblingKind,
    pub size: u64,
    pub etag: &'a str,
    pub body: BodyForm,
    pub revision: Revision,
    headers: Decoder<'a>,
    headers_count: usize,
}

impl<'a> ContentView<'a> {
    /// Whether the encoded content that follows is a value, and no deletion. The rest is neither read nor checked.
    pub(super) fn begins_value(from: &mut Decoder<'_>) -> Result<bool, DecodeError> {
        read_revision(from)?;
        Ok(from.u8()? == 0)
    }

    pub(super) fn read(from: &mut Decoder<'a>) -> Result<Self, DecodeError> {
        let revision = read_revision(from)?;
        let kind = SiblingKind::read(from)?;
        let room: [u8; 4] = from.array()?;
        for (value, what) in room.iter().zip(ROOM_NAMES) {
            if *value != 0 {
                return Err(DecodeError::Unsupported { what });
            }
        }
        let size = from.varint()?;
        if from.varint()? != size {
            return Err(DecodeError::Unsupported { what: "stored length" });
        }
        let etag = from.text("etag", ETAG_BYTES_MAX)?;
        let headers_count = from.count(HEADER_BYTES_MIN)?;
        let headers = from.clone();
        for _ in 0..headers_count {
            read_header(from)?;
        }
        Ok(Self {
            kind,
            size,
            etag,
            body: Field::read(from)?,
            revision,
            headers,
            headers_count,
        })
    }

    /// Names and values of the headers, in the order in which they were written.
    pub fn headers(&self) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        let mut reader = self.headers.clone();
        // Decoding the headers cannot fail here, because all were checked when the view was read.
        (0..self.headers_count).map_while(move |_| read_header(&mut reader).ok())
    }
}

/// The shortest encoding of a header: an empty name and an empty value.
const HEADER_BYTES_MIN: usize = 2;

fn read_header<'a>(from: &mut Decoder<'a>) -> Result<(&'a str, &'a str), DecodeError> {
    let name = from.text("name of a header", HEADER_BYTES_MAX)?;
    let value = from.text("value of a header", HEADER_BYTES_MAX)?;
    Ok((name, value))
}
