//! The versions that an import stores. They keep their source's date and id, and rank below all that clients write
//! (rules M1, M2, M5). So an import's write may safely arrive late or twice.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use crate::types::content::StoredBody;
use crate::types::ids::{ActorId, Dot, RequestId, Tick, VersionId};

pub use holdfast_types::dot::IMPORT_BOUNDARY;
use holdfast_types::dot::IMPORTED_LIFE;

/// Each millisecond of Last-Modified at the source maps to this many ticks, so versions with equal dates can be ordered.
const TICKS_PER_MS: u64 = 4_096;

/// The latest source date that maps to ticks of its own, in the year 2109. The upper half of the ticks below the import
/// boundary is left for versions whose ticks must be raised.
const DATE_MS_MAX: u64 = IMPORT_BOUNDARY.0 / TICKS_PER_MS / 2;

/// A dummy dot that shows an import that a client has changed the key, if no real dot of that remains (rules M3, M6).
pub const CLIENT_MARK: Dot = Dot {
    actor: ActorId(0),
    life: Tick(0),
    tick: IMPORT_BOUNDARY,
};

/// The header with the id that a version had at its source, unless that is the text of its [`VersionId`] (rule M5).
pub const ID_HEADER: &str = "holdfast-id";

/// Whether a bucket is filled from a source. The discriminants are part of the format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ImportState {
    #[default]
    Never = 0,
    /// An import fills the bucket from a remote store, and clients use the bucket meanwhile.
    Running = 1,
    /// The bucket has no source any more, but may hold imported versions.
    Finished = 2,
    /// A restore fills the bucket, which refuses clients meanwhile.
    Restoring = 3,
    /// Another cluster replicates into the bucket, and clients may only read it.
    Replica = 4,
    /// The bucket is a promoted replica. It has no source any more, and refuses its former origin.
    Promoted = 5,
}

/// One version that an import, a restore or a replication writes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ImportedVersion {
    pub version: VersionId,
    /// The version's tick. It lies below [`IMPORT_BOUNDARY`], except in a bucket demoted to a replica (rule M14).
    pub tick: Tick,
    /// Last-Modified at the source, in Unix milliseconds.
    pub date_ms: u64,
    pub value: ImportedValue,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ImportedValue {
    Object {
        etag: String,
        /// The object's headers, including [`ID_HEADER`] but not the date.
        headers: Vec<(String, String)>,
        body: StoredBody,
    },
    Marker {
        headers: Vec<(String, String)>,
    },
    /// Deletes the null version, which the source no longer has. Other versions need a `PutValue::Removal`.
    Deletion,
}

impl ImportedVersion {
    /// The dot of an imported version. Each attempt has its own chunks and so needs its own dot: the request id serves
    /// as the actor.
    #[must_use]
    pub const fn dot(&self, request: RequestId) -> Dot {
        imported_dot(ActorId(request.0 as u64), self.tick)
    }

    /// The request id that an imported sibling keeps. It is the same whenever one version is imported, so the tags that
    /// a client has set on one imported copy pass to the copy that replaces it (rule V6).
    #[must_use]
    pub fn sibling_request(&self) -> RequestId {
        let etag = match &self.value {
            ImportedValue::Object { etag, .. } => etag.as_bytes(),
            ImportedValue::Marker { .. } | ImportedValue::Deletion => &[],
        };
        let second = (self.date_ms / 1_000).to_be_bytes();
        RequestId(VersionId::of_bytes(&[&self.version.0.to_be_bytes()[..], &second, etag].concat()).0)
    }
}

#[must_use]
pub const fn imported_dot(actor: ActorId, tick: Tick) -> Dot {
    Dot {
        actor,
        life: IMPORTED_LIFE,
        tick,
    }
}

/// The lowest tick of a version with this date at its source.
#[must_use]
pub fn tick_of_date(date_ms: u64) -> Tick {
    Tick(date_ms.min(DATE_MS_MAX) * TICKS_PER_MS)
}

/// The inverse of [`tick_of_date`].
#[must_use]
pub const fn date_of_tick(tick: Tick) -> u64 {
    tick.0 / TICKS_PER_MS
}

/// Whether a tick is the last of its millisecond, which is reserved for the hidden siblings of a restored or replicated
/// null version. The shown sibling has the next tick (rule M2).
pub(crate) const fn is_hidden_tick(tick: Tick) -> bool {
    tick.0 % TICKS_PER_MS == TICKS_PER_MS - 1
}

/// The first tick at or above `tick` that is reserved for the hidden siblings of an imported key.
pub(crate) const fn hidden_tick_from(tick: Tick) -> Tick {
    Tick(tick.0 / TICKS_PER_MS * TICKS_PER_MS + (TICKS_PER_MS - 1))
}

impl VersionId {
    /// Maps a version's id at the source to its id here (rule M5). Text that spells a foreign id is hashed again.
    /// Otherwise it would be a second spelling of that id, and could evade a policy's condition on the first.
    #[must_use]
    pub fn of_source(text: &str) -> Self {
        let own = Self::parse(text).filter(|id| !id.is_foreign() && id.to_string() == text);
        own.unwrap_or_else(|| Self::foreign(text))
    }
}
