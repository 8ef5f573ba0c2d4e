//! The ground truth of one key: its states at the source, and the clients' writes to the cluster.
//!
//! A write with an unknown outcome may take effect at any later time, or never.

use std::collections::BTreeSet;

use holdfast_core::types::ids::{Dot, VersionId};
use holdfast_s3::model::tags::Tags;

use crate::foreign_store::ForeignVersion;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Action {
    Put { etag: String },
    Delete,
    Remove,
    Tag(Tags),
    Hold(bool),
}

#[derive(Debug)]
pub(super) struct ClientWrite {
    pub(super) action: Action,
    /// `None` while the id of a new version is unknown.
    pub(super) version: Option<VersionId>,
    pub(super) begun_us: u64,
    pub(super) is_acknowledged: bool,
    /// Whether a home missed the write during a split that has not ended. The other side may then read without it, which
    /// is exception 1 of `docs/use/consistency.md`.
    pub(super) is_beyond_split: bool,
    /// The time from which every read must see the write. `None` if a network partition may hide it from a reader.
    pub(super) visible_us: Option<u64>,
}

#[derive(Default)]
pub(super) struct KeyHistory {
    /// Each state of the key at the source, and when it began. Versions are oldest first.
    pub(super) source: Vec<(u64, Vec<ForeignVersion>)>,
    /// The sequential writes of the key's only client, without those that were definitely refused.
    pub(super) writes: Vec<ClientWrite>,
    /// The imported siblings that any node has stored.
    pub(super) copies: BTreeSet<Dot>,
    /// A verification has reported the key, and the operator has excluded it from the import.
    pub(super) is_left_out: bool,
    /// A verification has reported that an object lock in the cluster prevents an update of the key.
    pub(super) has_lock_refusal: bool,
    /// The time until which the source omitted the key from its listings.
    pub(super) unlisted_until_us: u64,
}

pub(super) fn local_id(version: &ForeignVersion) -> VersionId {
    VersionId::of_source(&version.id)
}

impl ClientWrite {
    pub(super) const fn is_put_or_delete(&self) -> bool {
        matches!(self.action, Action::Put { .. } | Action::Delete)
    }

    pub(super) fn changes_versions(&self) -> bool {
        self.is_put_or_delete() || self.action == Action::Remove
    }

    pub(super) fn is_visible_at(&self, time_us: u64) -> bool {
        self.visible_us.is_some_and(|visible_us| visible_us <= time_us)
    }
}

impl KeyHistory {
    pub(super) fn at_source(&self) -> &[ForeignVersion] {
        self.states_since(u64::MAX).next().unwrap_or_default()
    }

    /// The states that the source has had at this time or later.
    pub(super) fn states_since(&self, time_us: u64) -> impl Iterator<Item = &[ForeignVersion]> {
        let earlier = self.source.partition_point(|(since_us, _)| *since_us < time_us);
        self.source[earlier.saturating_sub(1)..]
            .iter()
            .map(|(_, state)| state.as_slice())
    }

    pub(super) fn ever_at_source(&self) -> impl Iterator<Item = &ForeignVersion> {
        self.states_since(0).flatten()
    }

    /// Whether the source has ever deleted the version with this id.
    pub(super) fn source_has_deleted(&self, version: VersionId) -> bool {
        let has = self
            .states_since(0)
            .map(|state| state.iter().any(|one| local_id(one) == version));
        has.skip_while(|has| !has).any(|has| !has)
    }

    pub(super) fn writes_of(&self, version: VersionId) -> impl Iterator<Item = &ClientWrite> {
        self.writes.iter().filter(move |write| write.version == Some(version))
    }

    /// The writes that replace or remove this version of the source.
    pub(super) fn writes_replacing(&self, version: VersionId) -> impl Iterator<Item = &ClientWrite> {
        self.writes_of(version).filter(|write| write.changes_versions())
    }

    pub(super) fn may_be_held(&self, version: VersionId) -> bool {
        self.writes_of(version).any(|write| write.action == Action::Hold(true))
            || self
                .ever_at_source()
                .any(|one| one.has_hold && local_id(one) == version)
    }

    /// Whether a lock in the cluster may preserve a version that the source has removed or replaced (rule M7).
    pub(super) fn may_keep_locked_copy(&self) -> bool {
        let is_gone = |old: &&ForeignVersion| self.at_source().iter().all(|one| one.etag != old.etag);
        let mut gone = self.ever_at_source().filter(|old| !old.is_marker).filter(is_gone);
        gone.any(|old| self.may_be_held(local_id(old)))
    }

    /// Whether the operator has excluded the key, and a lock explains why it differs from the source.
    pub(super) fn is_excused(&self) -> bool {
        self.is_left_out && (self.has_lock_refusal || self.may_keep_locked_copy())
    }

    /// Whether a client's legal hold must be in force now.
    pub(super) fn is_held_by_client(&self, version: VersionId) -> bool {
        let holds = Vec::from_iter(
            self.writes_of(version)
                .filter(|write| matches!(write.action, Action::Hold(_))),
        );
        let last = holds.iter().rfind(|write| write.is_acknowledged);
        last.is_some_and(|write| write.action == Action::Hold(true))
            && holds
                .iter()
                .all(|write| write.is_acknowledged || write.action == Action::Hold(true))
    }
}
