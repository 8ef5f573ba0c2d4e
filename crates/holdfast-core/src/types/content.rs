//! What a write stores: the metadata that listings and headers need, and where the body is.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use bytes::Bytes;

use crate::types::ids::{Dot, PartId, Tick};
use crate::types::lock::{LOCK_HEADER, Lock};

pub use holdfast_types::amended_header::AmendedHeader;
pub use holdfast_types::limits::INLINE_BYTES_MAX;

/// The length of each chunk of a part, except the last one, which may be shorter.
pub const CHUNK_BYTES: u32 = 4 * 1024 * 1024;

/// The metadata of a sibling, and the form of its body. Only a round changes it after the put (rules
/// D6, V6).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Content {
    pub kind: SiblingKind,
    /// Length of the object in bytes, as clients see it.
    pub size: u64,
    /// The ETag without quotes. Empty for a deletion.
    pub etag: String,
    /// Lower-case header names with their values, sorted by name: the standard headers that a GET
    /// returns (`content-type`, `cache-control` …), `x-amz-meta-*` and checksums
    /// (`x-amz-checksum-*`). At most [`HEADERS_BYTES_MAX`] in all.
    pub headers: Vec<(String, String)>,
    /// What the sibling's body row holds: the body itself, a manifest, or nothing.
    pub body: BodyForm,
    pub revision: Revision,
}

/// The changes that rounds have made to a sibling since its put.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Revision {
    /// How often the sibling has been amended (rule V6).
    pub number: u32,
    /// A bit for each [`AmendedHeader`] that an amendment has set. The bit three places higher is set if an import made
    /// that header's last amendment.
    pub headers: u8,
    /// Whether a conditional write has matched this version as current, so that its dot must never change (rule V7).
    pub is_found: bool,
}

/// The header with the date of a sibling whose tick only orders it, in Unix milliseconds: a lifecycle job's delete
/// marker, an imported version, or a write above a tick from the future (rules V9, M1, D1).
pub const DATE_HEADER: &str = "holdfast-date";

/// A tick is the date of its write if it is at most this far ahead of the clock. Clocks that count as right may differ
/// by as much (rule S4), and their writes keep dates that rise with their order.
const DATE_AHEAD_MAX_MS: u64 = 10_000;

/// When a sibling was written, in Unix milliseconds.
pub(crate) fn modified_ms<'a>(dot: Dot, mut headers: impl Iterator<Item = (&'a str, &'a str)>) -> u64 {
    let date = headers.find(|(name, _)| *name == DATE_HEADER);
    let date_ms = date.and_then(|(_, value)| value.parse().ok());
    date_ms.unwrap_or(dot.tick.millis())
}

/// The most bytes of one object's headers, names and values together. S3 allows 2 KiB of user metadata in addition to
/// the standard headers.
pub const HEADERS_BYTES_MAX: usize = 16 * 1024;

/// Whether a sibling is a value or a deletion. A deletion is a sibling, too (rule D3).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SiblingKind {
    Value,
    Deleted,
    /// A delete marker: a version that hides older versions, and that garbage collection never removes (rule V10).
    Marker,
}

/// What the body row of a sibling holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BodyForm {
    /// The sibling has no body row, because its body is empty or it is a deletion.
    Empty,
    /// The body row holds the body itself.
    Inline {
        length: u32,
        /// The first 16 bytes of the BLAKE3 hash of the body row.
        digest: [u8; 16],
    },
    /// The body row holds a [`Manifest`], and the body lies in chunks.
    Manifest {
        length: u32,
        /// The first 16 bytes of the BLAKE3 hash of the body row.
        digest: [u8; 16],
        /// Number of parts, for `GetObjectAttributes` and ETags.
        parts: u32,
        /// Unix milliseconds after which this sibling may no longer be committed (rule D10).
        commit_deadline_ms: u64,
    },
}

/// The parts of a chunked body, in order. A manifest lists parts, never chunks (rule D9).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Manifest {
    pub parts: Vec<ManifestPart>,
}

/// One part of a chunked body.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ManifestPart {
    /// The id of the upload attempt whose chunks hold the part.
    pub id: PartId,
    /// The part number that the client chose (1 to 10,000), or 1 for a body that was not uploaded in parts.
    pub number: u16,
    pub size: u64,
    /// The length of each of the part's chunks, except the last one.
    pub chunk_bytes: u32,
    /// The part's `x-amz-checksum-*` names and values, for `GetObjectAttributes`. Often empty.
    pub checksums: Vec<(String, String)>,
}

impl ManifestPart {
    /// The length in bytes of the part's chunk with this index. The last chunk may be short.
    #[must_use]
    pub fn chunk_length(&self, index: u64) -> u32 {
        let rest = self.size.saturating_sub(index.saturating_mul(self.chunk_bytes.into()));
        rest.min(self.chunk_bytes.into()) as u32
    }
}

/// A body that is stored already, or is small enough to travel with its record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoredBody {
    /// A body of up to [`INLINE_BYTES_MAX`] bytes, which travels with its record.
    Inline(Bytes),
    /// A body whose chunks are already stored.
    Chunked {
        manifest: Manifest,
        /// The deadline for committing a sibling that refers to the body's chunks, in Unix milliseconds.
        commit_deadline_ms: u64,
    },
}

impl StoredBody {
    #[must_use]
    pub fn size(&self) -> u64 {
        match self {
            Self::Inline(bytes) => bytes.len() as u64,
            Self::Chunked { manifest, .. } => manifest.parts.iter().map(|part| part.size).sum(),
        }
    }
}

impl Content {
    #[must_use]
    pub const fn deletion() -> Self {
        Self {
            kind: SiblingKind::Deleted,
            size: 0,
            etag: String::new(),
            headers: Vec::new(),
            body: BodyForm::Empty,
            revision: Revision {
                number: 0,
                headers: 0,
                is_found: false,
            },
        }
    }

    #[must_use]
    pub fn marker() -> Self {
        Self {
            kind: SiblingKind::Marker,
            ..Self::deletion()
        }
    }

    #[must_use]
    pub fn is_marker(&self) -> bool {
        self.kind == SiblingKind::Marker
    }

    #[must_use]
    pub fn lock(&self) -> Lock {
        Lock::decode(self.header(LOCK_HEADER))
    }

    /// Whether the sibling has ever had an object lock. Only a round may remove such a sibling (rule V8).
    pub(crate) fn has_had_lock(&self) -> bool {
        self.is_amended(AmendedHeader::Lock) || self.header(LOCK_HEADER).is_some()
    }

    /// Whether an amendment has set or removed the given header.
    #[must_use]
    pub const fn is_amended(&self, header: AmendedHeader) -> bool {
        self.revision.headers & header as u8 != 0
    }

    /// Whether the header's last amendment came from anything but an import, so no import may overwrite it (rule M4).
    #[must_use]
    pub const fn is_amended_by_client(&self, header: AmendedHeader) -> bool {
        self.is_amended(header) && self.revision.headers & header.import_bit() == 0
    }

    /// Sets a header and raises the sibling's revision. An empty value removes the header.
    pub(crate) fn amend(&mut self, header: AmendedHeader, value: &str, by_import: bool) {
        self.set_header(header.name(), value);
        self.revision.number = self.revision.number.saturating_add(1);
        self.revision.headers &= !header.import_bit();
        self.revision.headers |= header as u8 | if by_import { header.import_bit() } else { 0 };
    }

    /// Adopts the amendments of another copy of this sibling if they are newer. Returns whether they were.
    pub(crate) fn merge_amendments(&mut self, other: &Self) -> bool {
        if other.revision.number == 0 || other.amendments() <= self.amendments() {
            return false;
        }
        for header in AmendedHeader::ALL
            .into_iter()
            .filter(|header| other.is_amended(*header))
        {
            self.set_header(header.name(), other.header(header.name()).unwrap_or_default());
        }
        (self.revision.number, self.revision.headers) = (other.revision.number, other.revision.headers);
        true
    }

    /// The value by which two copies' amendments are ordered: the revision first. The headers break ties, which occur
    /// only after an operator has given up on the lost Paxos votes of a key.
    fn amendments(&self) -> (u32, u8, [Option<&str>; 3]) {
        let value = |header: AmendedHeader| self.header(header.name()).filter(|_| self.is_amended(header));
        (
            self.revision.number,
            self.revision.headers,
            AmendedHeader::ALL.map(value),
        )
    }

    /// Stores the clock's time as the date of a write whose tick an earlier write of the key has pushed into the future
    /// (rule D1). Any other write is dated by its tick, and loses a date that it has from a copy or an earlier attempt.
    pub(crate) fn set_date(&mut self, tick: Tick, wall_ms: u64) {
        let is_ahead = tick.millis() > wall_ms.saturating_add(DATE_AHEAD_MAX_MS);
        // A deletion has no headers.
        if is_ahead && self.kind != SiblingKind::Deleted {
            self.set_header(DATE_HEADER, &wall_ms.to_string());
        } else {
            self.set_header(DATE_HEADER, "");
        }
    }

    pub(crate) fn set_header(&mut self, name: &str, value: &str) {
        self.headers.retain(|(own, _)| own != name);
        if !value.is_empty() {
            let at = self.headers.partition_point(|(own, _)| own.as_str() < name);
            self.headers.insert(at, (name.into(), value.into()));
        }
    }

    /// Whether the sibling is a deletion or a delete marker, and not an object.
    #[must_use]
    pub fn is_deletion(&self) -> bool {
        self.kind != SiblingKind::Value
    }

    /// The value of a header, by its lower-case name.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers
            .iter()
            .find(|(key, _)| key == name)
            .map(|(_, value)| value.as_str())
    }
}
