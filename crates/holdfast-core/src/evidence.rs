//! The gate through which jobs destroy data (promise P10, rule J1).
//!
//! An ordinary read may be answered by one outdated home and an empty stand-in. A client can read again, but a job that
//! deletes cannot undo its mistake. So a job needs a [`Confirmed`] read, from which alone a [`Destruction`] can be made.
//!
//! **Invariants**: a confirmed read has every write that was acknowledged before it began. A destruction removes or hides
//! only the siblings that this read has shown (rule D6).
//!
//! **Weak**: only a round can be conditional. So the removal of a successor, and a change of the tags of a null version
//! that a plain write replaces, come too late after the read. [`EVIDENCE_AGE_MAX`] bounds that time.

use alloc::boxed::Box;
use core::ops::Deref;
use core::time::Duration;

use crate::types::bucket::{BucketSettings, Conflict, Versioning};
use crate::types::condition::{WriteCondition, amendment_count};
use crate::types::ids::{ObjectKey, VersionId};
use crate::types::quorum::majority;
use crate::types::record::Sibling;
use crate::types::version::VersionRank;
use crate::wire::request::{Get, GetOutcome, ListOutcome, Put, PutValue, ReadFault, ReadGap, WantedBodies};

/// The R that means *all homes*. Coordinators of every release cap R at the number of homes in their layout (rule B2).
pub(crate) const ALL_HOMES: u8 = u8::MAX;

/// An expiry is sent at most this long after its first read has begun (rule V9).
pub const EVIDENCE_AGE_MAX: Duration = Duration::from_secs(10);

impl BucketSettings {
    /// The id of the marker by which a version expires. In a suspended bucket a null marker replaces the null version.
    #[must_use]
    pub fn expiry_marker_id(self, expired: VersionRank) -> VersionId {
        if self.versioning == Versioning::Suspended && expired.version.is_null() {
            return VersionId::NULL;
        }
        expired.marker_id()
    }

    /// Reads with these settings need an answer of every home. Never write `r = n` for that: after a change from three
    /// to five copies, the N of a cached row would make it three of five.
    #[must_use]
    pub const fn on_all_homes(self) -> Self {
        Self {
            r: ALL_HOMES,
            sloppy: false,
            ..self
        }
    }

    /// Reads with these settings need at least a majority of the homes that the coordinator's layout names.
    #[must_use]
    pub fn on_majority(self) -> Self {
        Self {
            r: self.r.max(majority(self.n.into()) as u8),
            sloppy: false,
            ..self
        }
    }

    /// The settings for a whole read that is to become evidence. It tolerates fewer than W silent members, and those must
    /// never be a majority of the homes.
    #[must_use]
    pub fn for_evidence(self) -> Self {
        Self {
            w: self.w.min(majority(self.n.into()) as u8),
            ..self
        }
    }
}

impl Get {
    /// The question for a whole get whose answer goes to [`Confirmed::record`].
    #[must_use]
    pub fn for_evidence(
        settings: BucketSettings,
        key: ObjectKey,
        version: Option<VersionId>,
        bodies: WantedBodies,
    ) -> Self {
        Self {
            settings: settings.for_evidence(),
            key,
            r: None,
            bodies,
            version,
        }
    }
}

/// The answer to a whole read without a gap (rule M11).
#[derive(Debug)]
pub struct Confirmed<T>(T);

/// A write by which a job removes or hides data.
#[derive(Debug)]
#[must_use]
pub struct Destruction(Put);

impl<T> Deref for Confirmed<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

fn require_no_gap(settings: &BucketSettings, gap: ReadGap) -> Result<(), ReadFault> {
    if gap.is_empty() {
        return Ok(());
    }
    // A silent member that is no home may have stood in for one, so it counts as a copy that is not reached.
    let needed = settings.n.saturating_sub(settings.for_evidence().w) + 1;
    let reached = usize::from(settings.n).saturating_sub(gap.silent.len()) as u8;
    Err(ReadFault::Unavailable {
        needed,
        reached: reached.min(needed - 1),
        down: gap.silent,
    })
}

impl Confirmed<ListOutcome> {
    /// Fails if silent members may hide a write.
    pub fn page(settings: &BucketSettings, (page, gap): (ListOutcome, ReadGap)) -> Result<Self, ReadFault> {
        require_no_gap(settings, gap).map(|()| Self(page))
    }
}

impl Confirmed<GetOutcome> {
    /// Fails if silent members may hide a write, or if the settings ask for all homes and one is silent.
    pub fn record(settings: &BucketSettings, (got, gap): (GetOutcome, ReadGap)) -> Result<Self, ReadFault> {
        if settings.r == ALL_HOMES && !got.down.is_empty() {
            let homes = got.preference_list.len();
            return Err(ReadFault::Unavailable {
                needed: homes as u8,
                reached: homes.saturating_sub(got.down.len()) as u8,
                down: got.down,
            });
        }
        require_no_gap(settings, gap).map(|()| Self(got))
    }

    /// The shown sibling, if it has expired. Where clients see all siblings, all must have expired.
    pub fn expired(&self, conflict: Conflict, has_expired: impl Fn(&Sibling) -> bool) -> Option<&Sibling> {
        let is_kept = |sibling: &Sibling| {
            conflict == Conflict::Siblings && !sibling.content.is_deletion() && !has_expired(sibling)
        };
        let shown = self.record.shown();
        shown.filter(|shown| has_expired(shown) && !self.record.siblings().iter().any(is_kept))
    }

    /// Whether the version still exists with the rank that a listing has shown.
    #[must_use]
    pub fn has_rank(&self, listed: VersionRank) -> bool {
        self.record.rank() == Some(listed)
    }

    /// A marker right above the version that was read, so that a put that came meanwhile stays current (rule V9).
    #[must_use]
    pub fn hiding(&self, settings: BucketSettings, key: ObjectKey, date_ms: u64) -> Option<Destruction> {
        let above = self.record.rank()?;
        let mut marker = Destruction::new(settings, key, PutValue::ExpiryMarker { above, date_ms });
        marker.0.context = settings
            .expiry_marker_id(above)
            .is_null()
            .then(|| self.record.context().clone());
        Some(marker)
    }

    /// Removes what was read and nothing else. `None`: the read has shown nothing.
    #[must_use]
    pub fn removal(&self, settings: BucketSettings, key: ObjectKey) -> Option<Destruction> {
        let (sibling, version) = (self.record.shown()?, self.record.version());
        let by_id = PutValue::Removal {
            version,
            bypasses_governance: false,
            by_import: false,
        };
        let mut removal = Destruction::new(settings, key, by_id);
        // An id names one version for ever, but a put may replace the null version.
        if version.is_null() {
            let put = &mut removal.0;
            put.context = Some(self.record.context().clone());
            if !(settings.strict && settings.versioning.has_versions()) {
                put.value = PutValue::Expiry;
            }
            // A round takes the context as a condition, which an object that is gone would meet as well.
            if settings.strict && !sibling.content.is_marker() {
                put.condition = Some(Box::new(WriteCondition::matching(sibling.content.etag.clone())));
            }
        }
        Some(removal)
    }
}

impl Destruction {
    const fn new(settings: BucketSettings, key: ObjectKey, value: PutValue) -> Self {
        Self(Put {
            settings,
            key,
            context: None,
            value,
            w: None,
            wait_all: false,
            condition: None,
        })
    }

    /// Has a round refuse the write if the version was amended since this read (rule V9). A plain expiry of the null
    /// version stays plain, because a round's deletion has the present time and could hide a concurrent put (rule D6).
    pub fn unless_amended_since(mut self, read: &Confirmed<GetOutcome>) -> Self {
        if self.0.needs_round() || !self.0.expires_null() {
            self.0.condition.get_or_insert_default().amendments = amendment_count(&read.record);
        }
        self
    }

    /// The write. One on all homes also waits for all of them.
    #[must_use]
    pub fn into_put(self) -> Put {
        debug_assert!(
            self.0.context.is_some()
                || !matches!(
                    self.0.value,
                    PutValue::Expiry
                        | PutValue::Removal {
                            version: VersionId::NULL,
                            ..
                        }
                ),
            "rule D6: a job removes only the siblings that it has read"
        );
        Put {
            wait_all: self.0.settings.r == ALL_HOMES,
            ..self.0
        }
    }
}
