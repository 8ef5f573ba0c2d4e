//! The decisions of an import: what the copy of one key writes and removes (rules M1, M5, M7), and whether the cluster
//! or the source answers a read meanwhile (rule M6). The import job of `holdfast-objects` carries them out.
//!
//! **Invariant**: a plan may be based on outdated reads. Its writes rank below those of clients, so at worst it leaves
//! a difference from the source, which the next pass finds.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use crate::types::content::{AmendedHeader, SiblingKind};
use crate::types::ids::{Dot, Tick, VersionId};
use crate::types::import::{IMPORT_BOUNDARY, tick_of_date};
use crate::types::lock::LOCK_HEADER;
use crate::types::record::Record;
use crate::wire::format::encoded::EncodedRecord;

/// The attributes that a listing reports for a version or a delete marker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VersionFacts {
    pub version: VersionId,
    pub is_marker: bool,
    pub etag: String,
    pub size: u64,
    /// The version's Last-Modified time, in Unix milliseconds.
    pub date_ms: u64,
}

/// A version or a delete marker that exists in this cluster, for comparison with an import's source.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HeldVersion {
    pub summary: VersionFacts,
    pub dot: Dot,
    /// Whether the version has had a lock, so that an import must not write it again (rule V8).
    pub is_fixed: bool,
    /// Whether the version's metadata differs from the source's, which a listing does not reveal.
    pub is_outdated: bool,
}

/// One action of an import on a version of a key. `index` is a position in the source's list of versions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CopyStep {
    /// Import the source's version with this tick, if [`admit_write`] agrees.
    Write { index: usize, tick: Tick },
    /// Remove the imported version, once the import's source has confirmed that it no longer has it (rule M7).
    Remove { version: VersionId, tick: Tick },
    /// The version id has other content in this cluster. That content stays, and the import reports it (rule M5).
    OtherContent { index: usize },
    /// The version would have to be imported again, but its object lock forbids rewriting it.
    Fixed { index: usize },
}

/// Why an import skips a write that it had planned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unwritten {
    /// A client has replaced, deleted or removed the version in this cluster.
    ChangedHere,
    /// A concurrent import of the key has written the version meanwhile.
    Present,
    /// The import has removed the version, but the source has it again. A removal beats all writes until collected.
    AwaitsCollection,
}

/// Whether the cluster or an import's source answers a read of a key's current version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReadAuthority {
    /// This cluster serves the read during an import, because a client has written the current version here.
    Cluster,
    /// The import's source serves the read, because no client has changed the key in this cluster.
    Source,
    /// This cluster imports the key, then serves the read: a client removed a version, so the current one is unknown.
    ClusterAfterCopy,
}

impl VersionFacts {
    /// Whether `self` and `other` describe the same write. The null version's id is reused, so its date is compared
    /// too, in whole seconds because some S3 responses are no more precise.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        (self.version, self.is_marker, &self.etag, self.size)
            == (other.version, other.is_marker, &other.etag, other.size)
            && (!self.version.is_null() || self.date_ms / 1_000 == other.date_ms / 1_000)
    }
}

impl HeldVersion {
    /// Describes the version in a record. `None` if the record shows neither a value nor a delete marker.
    #[must_use]
    pub fn of(record: &EncodedRecord) -> Option<Self> {
        let (shown, version) = (record.shown()?, record.version());
        let has_had_lock = shown.content.revision.headers & AmendedHeader::Lock as u8 != 0
            || shown.content.headers().any(|(name, _)| name == LOCK_HEADER);
        Some(Self {
            summary: VersionFacts {
                version,
                is_marker: shown.content.kind == SiblingKind::Marker,
                etag: shown.content.etag.into(),
                size: shown.content.size,
                date_ms: shown.modified_ms(),
            },
            dot: shown.dot,
            is_fixed: !version.is_null() && has_had_lock,
            is_outdated: false,
        })
    }
}

/// The steps that make the imported versions of a key equal to the source's, which are given oldest first.
#[must_use]
pub fn plan_copy(source: &[VersionFacts], held: &[HeldVersion]) -> Vec<CopyStep> {
    let mut unlisted: BTreeMap<VersionId, &HeldVersion> = held.iter().map(|own| (own.summary.version, own)).collect();
    let (mut steps, mut previous) = (Vec::new(), Tick(0));
    for (index, theirs) in source.iter().enumerate() {
        let mut tick = tick_of_date(theirs.date_ms).max(previous.next());
        match unlisted.remove(&theirs.version) {
            None => steps.push(CopyStep::Write { index, tick }),
            Some(own) if !own.dot.is_imported() => continue,
            Some(own) => {
                let is_same = own.summary.is_same(theirs);
                let refusal = match is_same {
                    false if !theirs.version.is_null() => Some(CopyStep::OtherContent { index }),
                    _ => own.is_fixed.then_some(CopyStep::Fixed { index }),
                };
                if is_same && !own.is_outdated && own.dot.tick > previous {
                    tick = own.dot.tick;
                } else if let Some(refusal) = refusal {
                    steps.push(refusal);
                    tick = own.dot.tick.max(previous);
                } else {
                    tick = tick.max(own.dot.tick.next());
                    steps.push(CopyStep::Write { index, tick });
                }
            }
        }
        debug_assert!(
            tick < IMPORT_BOUNDARY,
            "rule M1: a copy ranks below all that clients write"
        );
        previous = tick;
    }
    let surplus = unlisted.into_values().filter(|own| own.dot.is_imported());
    steps.extend(surplus.map(|own| CopyStep::Remove {
        version: own.summary.version,
        tick: own.dot.tick.next(),
    }));
    steps
}

/// Checks a planned write against the version's record, which also shows the deletions that listings hide. Returns
/// the tick to write with.
pub fn admit_write(record: &Record, theirs: &VersionFacts, planned: Tick) -> Result<Tick, Unwritten> {
    if record.tick_max() >= IMPORT_BOUNDARY {
        return Err(Unwritten::ChangedHere);
    }
    if record.is_tombstone() && !theirs.version.is_null() {
        return Err(Unwritten::AwaitsCollection);
    }
    let held = record.shown().and_then(|_| HeldVersion::of(&EncodedRecord::of(record)));
    match held {
        Some(own) if own.summary.is_same(theirs) && own.dot.tick >= planned => Err(Unwritten::Present),
        // Skip the write if the import did not expect this stored version. Its next pass will see and handle it.
        Some(own) if own.is_fixed || !theirs.version.is_null() && !own.summary.is_same(theirs) => {
            Err(Unwritten::Present)
        }
        _ => Ok(planned.max(record.tick_max().next())),
    }
}

/// Decides whether the cluster or the import's source answers a read, from the record that a local get returned.
#[must_use]
pub fn authority(record: &Record, has_versions: bool) -> ReadAuthority {
    let current = if has_versions { record.shown() } else { record.newest() };
    match current {
        Some(sibling) if !sibling.dot.is_imported() => ReadAuthority::Cluster,
        _ if record.tick_max() >= IMPORT_BOUNDARY => ReadAuthority::ClusterAfterCopy,
        _ => ReadAuthority::Source,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::content::Content;
    use crate::types::ids::{ActorId, RequestId};
    use crate::types::import::imported_dot;
    use crate::types::record::Sibling;

    fn at_source(id: u128, date_ms: u64) -> VersionFacts {
        VersionFacts {
            version: VersionId(id),
            is_marker: false,
            etag: "etag".into(),
            size: 1,
            date_ms,
        }
    }

    fn held(id: u128, date_ms: u64, tick: u64) -> HeldVersion {
        HeldVersion {
            summary: at_source(id, date_ms),
            dot: imported_dot(ActorId(1), Tick(tick)),
            is_fixed: false,
            is_outdated: false,
        }
    }

    const fn write(index: usize, tick: u64) -> CopyStep {
        CopyStep::Write {
            index,
            tick: Tick(tick),
        }
    }

    #[test]
    fn versions_keep_the_order_of_the_source_whatever_their_dates() {
        let source = [at_source(1, 2), at_source(2, 2), at_source(3, 1)];
        assert_eq!(
            plan_copy(&source, &[]),
            [write(0, 8_192), write(1, 8_193), write(2, 8_194)]
        );
        let copied = [held(1, 2, 8_192), held(2, 2, 8_193), held(3, 1, 8_194)];
        assert_eq!(plan_copy(&source, &copied), []);
    }

    #[test]
    fn a_version_that_appears_in_the_middle_lifts_the_later_ones_unless_they_are_fixed() {
        let source = [at_source(1, 2), at_source(2, 2), at_source(3, 2)];
        let mut copied = [held(1, 2, 8_192), held(3, 2, 8_193)];
        assert_eq!(plan_copy(&source, &copied), [write(1, 8_193), write(2, 8_194)]);
        copied[1].is_fixed = true;
        assert_eq!(
            plan_copy(&source, &copied),
            [write(1, 8_193), CopyStep::Fixed { index: 2 }]
        );
    }

    #[test]
    fn only_the_null_version_can_get_other_content() {
        for (id, step) in [(0, write(0, 9_001)), (1, CopyStep::OtherContent { index: 0 })] {
            let changed = VersionFacts {
                etag: "other".into(),
                ..at_source(id, 1)
            };
            assert_eq!(plan_copy(&[changed], &[held(id, 2, 9_000)]), [step]);
        }
    }

    #[test]
    fn an_outdated_plan_gives_an_id_no_other_content_and_moves_no_locked_version() {
        let stored = |etag: &str, headers| {
            let content = Content {
                kind: SiblingKind::Value,
                size: 1,
                etag: etag.into(),
                headers,
                ..Content::deletion()
            };
            let (dot, request) = (imported_dot(ActorId(1), Tick(5)), RequestId(1));
            Record::of_version(VersionId(1), Sibling { dot, request, content })
        };
        let admit = |record| admit_write(&record, &at_source(1, 1), Tick(9));
        assert_eq!(admit(stored("etag", Vec::new())), Ok(Tick(9)));
        assert_eq!(admit(stored("other", Vec::new())), Err(Unwritten::Present));
        let lock = (LOCK_HEADER.into(), "hold=on".into());
        assert_eq!(admit(stored("etag", [lock].into())), Err(Unwritten::Present));
    }

    #[test]
    fn only_imported_versions_are_removed() {
        let mut of_client = held(2, 1, IMPORT_BOUNDARY.0);
        of_client.dot.life = IMPORT_BOUNDARY;
        let (version, tick) = (VersionId(1), Tick(4_097));
        assert_eq!(
            plan_copy(&[], &[held(1, 1, 4_096), of_client]),
            [CopyStep::Remove { version, tick }]
        );
    }
}
