//! *A read sees every acknowledged write or fails*, also where stand-ins take part (rules Q3, Q6, H4).
//!
//! This file says whether an answer lacks the last write of a key that was acknowledged before the read began.
//! `sloppy.rs` decides whether the faults of that moment excuse it.
//!
//! **Weak:** amendments, listings of versions and common prefixes are not judged. Other checkers judge those where homes
//! answer.

use holdfast_core::types::context::Context;
use holdfast_core::types::ids::{Dot, RequestId, VersionId};
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::wire::request::{List, ListOutcome, PageEntry};

/// What a read has shown of one key.
pub enum Shown {
    /// The record of one version. A bucket without versioning has only the null version.
    Version(VersionId, Record),
    /// The record of the current version.
    Current(Record),
    /// A listing has left the key out.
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
            return Some(listed.map_or(Self::Unlisted, Self::Current));
        }
        Some(listed.map_or(Self::Unlisted, |record| Self::Version(VersionId::NULL, record)))
    }

    /// Whether the read shows no trace of the key, so that only a later deletion can explain it.
    #[must_use]
    pub fn is_empty(&self, version: VersionId) -> bool {
        match self {
            Self::Version(asked, _) if *asked != version => false,
            Self::Version(_, record) | Self::Current(record) => record.siblings().is_empty(),
            Self::Unlisted => true,
        }
    }

    /// Whether the read shows a value that a write of the null version, with this context, has replaced. No later write can
    /// explain that.
    #[must_use]
    pub fn has_replaced_value(&self, request: RequestId, dot: Dot, context: &Context) -> bool {
        let (Self::Version(_, record) | Self::Current(record)) = self else {
            return false;
        };
        let shown = record.visible().filter(|_| record.version().is_null());
        shown.is_some_and(|old| old.request != request && old.dot.tick < dot.tick && context.covers(old.dot))
    }

    /// Whether the shown record lacks the write with this dot, although no disk has replaced that write.
    /// `merged` returns its version's record as all disks together have it.
    #[must_use]
    pub fn lacks(&self, version: VersionId, dot: Dot, merged: impl FnOnce() -> Record) -> bool {
        match self {
            Self::Version(asked, _) if *asked != version => return false,
            Self::Version(_, record) | Self::Current(record) if record.find(dot).is_some() => return false,
            Self::Unlisted => return false,
            _ => {}
        }
        let merged = merged();
        let Some(written) = merged.find(dot) else { return false };
        let is_alone = merged.sibling_count() == 1;
        match self {
            Self::Unlisted => false,
            Self::Current(record) if record.version() != version => is_alone && record.rank() < merged.rank(),
            // Some homes may have collected a tombstone already.
            Self::Version(_, record) | Self::Current(record) if written.content.is_deletion() => {
                // An unacknowledged put may have replaced the deletion on a disk that was lost after its reply.
                let is_successor = |shown: &Sibling| {
                    shown.dot.tick > dot.tick && record.context().covers(dot) && !merged.context().covers(shown.dot)
                };
                is_alone && record.visible().is_some_and(|shown| !is_successor(shown))
            }
            Self::Version(_, record) | Self::Current(record) => record.find_request(written.request).is_none(),
        }
    }
}
