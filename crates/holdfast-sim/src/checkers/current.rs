//! *A read sees every acknowledged write or fails*, also where stand-ins take part (rules Q3, Q6, H4).
//!
//! This file says whether an answer lacks the last acknowledged write of a key. `world/reads.rs` decides whether the
//! faults of that moment excuse it.
//!
//! **Weak:** a write is not judged once any disk has replaced it. Neither are amendments, listings of versions, common
//! prefixes, and keys that a listing of a bucket with versions leaves out. Other checkers judge those where homes answer.

use holdfast_core::types::ids::{Dot, VersionId};
use holdfast_core::types::record::Record;
use holdfast_core::wire::request::{List, ListOutcome, PageEntry};

/// What a read has shown of one key.
pub enum Shown {
    /// The record of one version. A bucket without versioning has only the null version.
    Version(VersionId, Record),
    /// The record of the current version.
    Current(Record),
    /// A listing of a bucket without versioning has left the key out.
    Unlisted,
}

impl Shown {
    /// `None`: the page says nothing certain about the key.
    #[must_use]
    pub fn in_page(list: &List, page: &ListOutcome, name: &str) -> Option<Self> {
        let rest = name.strip_prefix(&list.prefix)?;
        let is_grouped = !list.delimiter.is_empty() && rest.contains(&list.delimiter);
        if is_grouped || name <= list.after.as_str() || page.next.as_deref().is_some_and(|next| next < name) {
            return None;
        }
        let listed = page.entries.iter().find_map(|entry| match entry {
            PageEntry::Object { key, record } if key == name => Some(record.decode()),
            _ => None,
        });
        if list.settings.versioning.has_versions() {
            return listed.map(Self::Current);
        }
        Some(listed.map_or(Self::Unlisted, |record| Self::Version(VersionId::NULL, record)))
    }

    /// Whether the read lacks the write with this dot. `merged` returns its version's record as all disks together have it.
    #[must_use]
    pub fn lacks(&self, version: VersionId, dot: Dot, merged: impl FnOnce() -> Record) -> bool {
        match self {
            Self::Version(asked, _) if *asked != version => return false,
            Self::Version(_, record) | Self::Current(record) if record.find(dot).is_some() => return false,
            _ => {}
        }
        let merged = merged();
        let Some(written) = merged.find(dot) else { return false };
        let is_alone = merged.sibling_count() == 1;
        match self {
            Self::Unlisted => version.is_null() && is_alone && merged.visible().is_some(),
            Self::Current(record) if record.version() != version => is_alone && record.rank() < merged.rank(),
            // Some homes may have collected a tombstone already.
            Self::Version(_, record) | Self::Current(record) if written.content.is_deletion() => {
                is_alone && record.visible().is_some()
            }
            Self::Version(_, record) | Self::Current(record) => record.find_request(written.request).is_none(),
        }
    }
}
