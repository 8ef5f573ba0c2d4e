//! What an import stores: versions that keep their source's date and id, and rank below all that clients write
//! (rules M1, M2, M5). So a copy may arrive late or twice.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use crate::types::content::StoredBody;
use crate::types::ids::{ActorId, Dot, RequestId, Tick, VersionId};

pub use holdfast_types::dot::IMPORT_BOUNDARY;
use holdfast_types::dot::IMPORTED_LIFE;

/// Each millisecond of Last-Modified at the source maps to this many ticks, so versions with equal dates can be ordered.
const TICKS_PER_MS: u64 = 4_096;

/// The latest date that has ticks of its own, in the year 2109. It leaves half of the ticks for raised ones.
const DATE_MS_MAX: u64 = IMPORT_BOUNDARY.0 / TICKS_PER_MS / 2;

/// Added to a context to say that a client has changed the key, where no dot of that change remains (rules M3, M6).
pub const CLIENT_MARK: Dot = Dot {
    actor: ActorId(0),
    life: Tick(0),
    tick: IMPORT_BOUNDARY,
};

/// Holds the id that a version had at its source, unless that is the text of its [`VersionId`] (rule M5).
pub const ID_HEADER: &str = "holdfast-id";

/// Whether a bucket is filled from a source. Its number is part of the format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ImportState {
    #[default]
    Never = 0,
    /// An import fills it from a remote, and clients use it meanwhile.
    Running = 1,
    /// The bucket has no source any more, but may hold imported versions.
    Finished = 2,
    /// A restore fills it, and it refuses clients.
    Restoring = 3,
    /// Another cluster fills it, and clients only read it.
    Replica = 4,
    /// It was a replica. It has no source any more, and refuses its former origin.
    Promoted = 5,
}

/// One write of a copy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ImportedVersion {
    pub version: VersionId,
    /// Below [`IMPORT_BOUNDARY`], except in a demoted bucket (rule M14).
    pub tick: Tick,
    /// Last-Modified at the source, in Unix milliseconds.
    pub date_ms: u64,
    pub value: ImportedValue,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ImportedValue {
    Object {
        etag: String,
        /// With the [`ID_HEADER`], and without the date.
        headers: Vec<(String, String)>,
        body: StoredBody,
    },
    Marker {
        headers: Vec<(String, String)>,
    },
    /// The source no longer has the null version. Other versions are removed by a removal.
    Deletion,
}

impl ImportedVersion {
    /// Each attempt has chunks of its own, so it needs a dot of its own. Its request id serves as the actor.
    #[must_use]
    pub const fn dot(&self, request: RequestId) -> Dot {
        imported_dot(ActorId(request.0 as u64), self.tick)
    }

    /// The request id that the sibling keeps. It is the same for all copies of one version, so the tags that a client
    /// has given to one copy pass to the copy that replaces it (rule V6).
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

/// The last tick of each millisecond is that of the hidden siblings of a restored or replicated null version. The shown
/// sibling has the next tick (rule M2).
pub(crate) const fn is_hidden_tick(tick: Tick) -> bool {
    tick.0 % TICKS_PER_MS == TICKS_PER_MS - 1
}

/// The first tick for hidden siblings that is not below this one.
pub(crate) const fn hidden_tick_from(tick: Tick) -> Tick {
    Tick(tick.0 / TICKS_PER_MS * TICKS_PER_MS + (TICKS_PER_MS - 1))
}

impl VersionId {
    /// The id here of a version that has this id at its source (rule M5). The hex digits of a foreign id are hashed
    /// again. Otherwise they would be a second spelling, which evades a policy's condition on the first.
    #[must_use]
    pub fn of_source(text: &str) -> Self {
        let own = Self::parse(text).filter(|id| !id.is_foreign() && id.to_string() == text);
        own.unwrap_or_else(|| Self::foreign(text))
    }
}
