//! The types through which jobs must go to destroy data (promise P10, rule J1).
//!
//! An ordinary read may be answered by one outdated home and an empty stand-in. A client can read again, but a job that
//! deletes cannot undo its mistake. So a job needs a [`Confirmed`] read, from which alone a [`Destruction`] can be
//! made.
//!
//! **Invariants**: a confirmed read has every write that was acknowledged before it began. A destruction removes or
//! hides only the siblings that this read has shown (rule D6).
//!
//! **Weak**: only a round can be conditional. So a destruction misses two changes after its read: the removal of a
//! successor, and new tags on a null version that a plain write replaces. [`EVIDENCE_AGE_MAX`] bounds that window.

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

/// The longest time from a job's first read of an object to the deletion that the job bases on it (rule V9).
pub const EVIDENCE_AGE_MAX: Duration = Duration::from_secs(10);

impl BucketSettings {
    /// The id of the delete marker that expires a version. In a suspended bucket, the null version gets a null marker.
    #[must_use]
    pub fn expiry_marker_id(self, expired: VersionRank) -> VersionId {
        if self.versioning == Versioning::Suspended && expired.version.is_null() {
            return VersionId::NULL;
        }
        expired.marker_id()
    }

    /// Changes the settings so that a read needs a reply from every home. Never write `r = n` for that: after a change
    /// from three to five copies, the N of a cached row would make it three of five.
    #[must_use]
    pub const fn on_all_homes(self) -> Self {
        Self {
            r: ALL_HOMES,
            sloppy: false,
            ..self
        }
    }

    /// Changes the settings so that a read needs at least a majority of the homes in the coordinator's layout.
    #[must_use]
    pub fn on_majority(self) -> Self {
        Self {
            r: self.r.max(majority(self.n.into()) as u8),
            sloppy: false,
            ..self
        }
    }

    /// The settings for a whole read on which a job bases a deletion. The read tolerates fewer than W silent members,
    /// so W is capped to keep those from being a majority of the homes.
    #[must_use]
    pub fn for_evidence(self) -> Self {
        Self {
            w: self.w.min(majority(self.n.into()) as u8),
            ..self
        }
    }
}

impl Get {
    /// The request for a whole get whose answer goes to [`Confirmed::record`].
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

/// The result of a whole read that cannot have missed an acknowledged write (rule M11).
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
    // Every silent member counts as an unreached copy, because even a non-home may have been a stand-in.
    let needed = settings.n.saturating_sub(settings.for_evidence().w) + 1;
    let reached = usize::from(settings.n).saturating_sub(gap.silent.len()) as u8;
    Err(ReadFault::Unavailable {
        needed,
        reached: reached.min(needed - 1),
        down: gap.silent,
    })
}

impl Confirmed<ListOutcome> {
    /// Confirms the page of a whole listing. Fails if silent members may hide a write.
    pub fn page(settings: &BucketSettings, (page, gap): (ListOutcome, ReadGap)) -> Result<Self, ReadFault> {
        require_no_gap(settings, gap).map(|()| Self(page))
    }
}

impl Confirmed<GetOutcome> {
    /// Confirms the record of a whole get. Fails if silent members may hide a write, or if the settings require all
    /// homes and one is silent.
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

    /// The sibling that a get returns, if it has expired. In a bucket that exposes siblings, all must have expired.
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

    /// A delete marker that ranks right above the version that was read, so a concurrent put stays current (rule V9).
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

    /// A write that removes exactly what this read has found. `None` if the read found no object or delete marker.
    #[must_use]
    pub fn removal(&self, settings: BucketSettings, key: ObjectKey) -> Option<Destruction> {
        let (sibling, version) = (self.record.shown()?, self.record.version());
        let by_id = PutValue::Removal {
            version,
            bypasses_governance: false,
            by_import: false,
        };
        let mut removal = Destruction::new(settings, key, by_id);
        // Remove only the siblings of the null version that were read, because a put may have replaced them since.
        if version.is_null() {
            let put = &mut removal.0;
            put.context = Some(self.record.context().clone());
            if !(settings.strict && settings.versioning.has_versions()) {
                put.value = PutValue::Expiry;
            }
            // Require the ETag too: a round treats the context as a condition, which an absent object would also meet.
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

    /// Makes the write conditional on no amendment of the version since `read` (rule V9). A plain expiry of the null
    /// version stays plain, because a round's deletion has the present time and could hide a concurrent put (rule D6).
    pub fn unless_amended_since(mut self, read: &Confirmed<GetOutcome>) -> Self {
        if self.0.needs_round() || !self.0.expires_null() {
            self.0.condition.get_or_insert_default().amendments = amendment_count(&read.record);
        }
        self
    }

    /// Converts the destruction into a put. If its settings require all homes, the put waits for all of them.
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
