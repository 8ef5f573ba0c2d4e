//! The true history of a run with imports: what the source holds and has held, what clients have written here, and how
//! far each import is.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::import::VersionFacts;
use holdfast_core::types::ids::{BucketId, Dot, ObjectKey, VersionId};

#[derive(Debug, Default)]
pub struct ImportsTruth {
    /// The copies come from another bucket of the run, so the checkers of imports do not apply to them.
    pub is_replication: bool,
    keys: BTreeMap<ObjectKey, ImportedKey>,
    stages: BTreeMap<BucketId, Stage>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Stage {
    #[default]
    Copying,
    /// The source has stopped changing, and the last passes run.
    Verifying,
    /// Some members may know that the bucket has no source any more.
    Ending,
    /// All members know it.
    Finished,
}

/// A version or a marker at the source.
#[derive(Clone, Debug)]
pub struct SourceVersion {
    pub summary: VersionFacts,
    pub tags: String,
    pub has_hold: bool,
}

#[derive(Clone, Debug, Default)]
pub struct ImportedKey {
    /// What the source holds now, oldest first.
    pub source: Vec<SourceVersion>,
    /// All that it has ever held.
    pub ever: Vec<VersionFacts>,
    /// The ids that it has lost at some time.
    pub lost: BTreeSet<VersionId>,
    pub writes: Vec<ClientWrite>,
    /// The imported dots that have been on a disk.
    pub dots: BTreeSet<Dot>,
    /// The last pass has reported a version that a lock keeps from being moved or removed.
    pub is_reported: bool,
}

#[derive(Clone, Debug)]
pub struct ClientWrite {
    pub action: ClientAction,
    /// `None`: the put of a new version has not been acknowledged.
    pub version: Option<VersionId>,
    pub acked_us: Option<u64>,
    /// No stand-in has helped to acknowledge it, so every read of homes finds it.
    pub by_homes: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClientAction {
    /// Puts a value or a marker.
    Store,
    /// Removes a version, or deletes a key of a bucket without versions.
    Remove,
    Tag(String),
    /// A round has refused the write for good.
    Refused,
}

impl ImportsTruth {
    pub fn key(&mut self, key: &ObjectKey) -> &mut ImportedKey {
        self.keys.entry(key.clone()).or_default()
    }

    #[must_use]
    pub fn stage(&self, bucket: BucketId) -> Stage {
        self.stages.get(&bucket).copied().unwrap_or_default()
    }

    pub fn advance(&mut self, bucket: BucketId, stage: Stage) {
        self.stages.insert(bucket, stage);
    }
}

impl ImportedKey {
    #[must_use]
    pub fn at_source(&self, version: VersionId) -> Option<&SourceVersion> {
        self.source.iter().find(|held| held.summary.version == version)
    }

    /// The source gets a new current version. A null version replaces the one before.
    pub fn put_at_source(&mut self, new: SourceVersion) {
        self.source.retain(|held| held.summary.version != new.summary.version);
        self.ever.push(new.summary.clone());
        self.source.push(new);
    }

    pub fn remove_at_source(&mut self, version: VersionId) {
        self.source.retain(|held| held.summary.version != version);
        self.lost.insert(version);
    }

    /// The writes of clients that take the source's version with this id away, if they succeed.
    pub fn writes_against(&self, version: VersionId) -> impl Iterator<Item = &ClientWrite> {
        let writes = self.writes.iter();
        writes.filter(move |write| write.version == Some(version) && write.changes_versions())
    }

    /// The acknowledged puts and markers of clients that nobody has tried to remove.
    pub fn standing(&self) -> impl Iterator<Item = &ClientWrite> {
        let is_removed = |version| {
            let mut writes = self.writes.iter();
            writes.any(|write| write.action == ClientAction::Remove && write.version == version)
        };
        self.writes.iter().filter(move |write| {
            write.action == ClientAction::Store && write.acked_us.is_some() && !is_removed(write.version)
        })
    }
}

impl ClientWrite {
    #[must_use]
    pub const fn changes_versions(&self) -> bool {
        matches!(self.action, ClientAction::Store | ClientAction::Remove)
    }

    /// Whether a read of homes that begins at this time must find the write.
    #[must_use]
    pub fn is_sure_at(&self, begun_us: u64) -> bool {
        self.by_homes && self.acked_us.is_some_and(|acked_us| acked_us < begun_us)
    }
}
