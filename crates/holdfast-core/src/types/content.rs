//! What a write stores: the metadata that listings and headers need, and where the body is.

use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::types::ids::{Dot, PartId};
use crate::types::lock::{LOCK_HEADER, Lock};

pub use holdfast_types::amended_header::AmendedHeader;
pub use holdfast_types::limits::INLINE_BYTES_MAX;

/// Length of every chunk of a part but the last.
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
    /// What the body row beside the record holds.
    pub body: BodyForm,
    pub revision: Revision,
}

/// What rounds have done to a sibling since its put.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Revision {
    /// How many amendments there were (rule V6).
    pub number: u32,
    /// A bit for each [`AmendedHeader`] that an amendment has set, and three bits higher one that says that an
    /// import made its last amendment.
    pub headers: u8,
    /// A conditional write has matched this version as the current one, so its dot must never change (rule V7).
    pub is_found: bool,
}

/// Holds the date of a lifecycle job's marker or of an imported version, in Unix milliseconds. Their ticks only order
/// them (rules V9, M1).
pub const DATE_HEADER: &str = "holdfast-date";

/// When a sibling was written, in Unix milliseconds.
pub(crate) fn modified_ms<'a>(
    dot: Dot,
    kind: SiblingKind,
    mut headers: impl Iterator<Item = (&'a str, &'a str)>,
) -> u64 {
    let has_date = kind == SiblingKind::Marker || dot.is_imported();
    let date = has_date.then(|| headers.find(|(name, _)| *name == DATE_HEADER));
    let date_ms = date.flatten().and_then(|(_, value)| value.parse().ok());
    date_ms.unwrap_or(dot.tick.millis())
}

/// The metadata of one object, names and values together. S3 allows 2 KiB of user metadata beside
/// the standard headers.
pub const HEADERS_BYTES_MAX: usize = 16 * 1024;

/// Whether a sibling is a value or a deletion. A deletion is a sibling, too (rule D3).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SiblingKind {
    Value,
    Deleted,
    /// A deletion that is a version: it hides older versions, and is never collected (rule V10).
    Marker,
}

/// What the body row of a sibling holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BodyForm {
    /// There is no row: the body is empty, or the sibling is a deletion.
    Empty,
    /// The body.
    Inline {
        length: u32,
        /// First 16 bytes of the BLAKE3 hash of the row.
        digest: [u8; 16],
    },
    /// A [`Manifest`]: the body lies in chunks.
    Manifest {
        length: u32,
        /// First 16 bytes of the BLAKE3 hash of the row.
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
    /// The attempt whose chunks hold the part.
    pub id: PartId,
    /// The number that the client gave it (1 to 10,000); 1 for a plain body.
    pub number: u16,
    pub size: u64,
    /// Length of each of its chunks but the last.
    pub chunk_bytes: u32,
    /// `x-amz-checksum-*` pairs, for `GetObjectAttributes`. Often empty.
    pub checksums: Vec<(String, String)>,
}

impl ManifestPart {
    /// The length of one of its chunks in bytes. The last one may be short.
    #[must_use]
    pub fn chunk_length(&self, index: u64) -> u32 {
        let rest = self.size.saturating_sub(index.saturating_mul(self.chunk_bytes.into()));
        rest.min(self.chunk_bytes.into()) as u32
    }
}

/// A body that is stored already, or is small enough to travel with its record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoredBody {
    /// Up to [`INLINE_BYTES_MAX`] bytes.
    Inline(Bytes),
    /// Chunks that are on disks already.
    Chunked {
        manifest: Manifest,
        /// Unix milliseconds until which a sibling that names them may be committed.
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

    /// Whether the sibling has ever had a lock. Only a round may remove it then (rule V8).
    pub(crate) fn has_had_lock(&self) -> bool {
        self.is_amended(AmendedHeader::Lock) || self.header(LOCK_HEADER).is_some()
    }

    /// Whether a round has set this header, or removed it.
    #[must_use]
    pub const fn is_amended(&self, header: AmendedHeader) -> bool {
        self.revision.headers & header as u8 != 0
    }

    /// Whether the header has a value that no import may replace (rule M4).
    #[must_use]
    pub const fn is_amended_by_client(&self, header: AmendedHeader) -> bool {
        self.is_amended(header) && self.revision.headers & header.import_bit() == 0
    }

    /// Sets a header as the next revision. An empty value removes it.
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

    /// The sort key of revisions. The headers break ties, which occur only after an operator has given up on the lost
    /// votes of a key.
    fn amendments(&self) -> (u32, u8, [Option<&str>; 3]) {
        let value = |header: AmendedHeader| self.header(header.name()).filter(|_| self.is_amended(header));
        (
            self.revision.number,
            self.revision.headers,
            AmendedHeader::ALL.map(value),
        )
    }

    pub(crate) fn set_header(&mut self, name: &str, value: &str) {
        self.headers.retain(|(own, _)| own != name);
        if !value.is_empty() {
            let at = self.headers.partition_point(|(own, _)| own.as_str() < name);
            self.headers.insert(at, (name.into(), value.into()));
        }
    }

    /// Whether this is no object. A marker is a deletion, too.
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
