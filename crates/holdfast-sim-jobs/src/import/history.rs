//! What has truly happened to one key, at the source and by clients here.
//!
//! A write without a certain answer may take effect at any later time, or never.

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
    /// From when every read must see it. A partition may hide what stand-ins have taken, until the faults end.
    pub(super) visible_us: Option<u64>,
}

#[derive(Default)]
pub(super) struct KeyHistory {
    /// Each state of the key at the source, and when it began. Versions are oldest first.
    pub(super) source: Vec<(u64, Vec<ForeignVersion>)>,
    /// One client writes the key, one request after the other. Refused writes are left out.
    pub(super) writes: Vec<ClientWrite>,
    /// The imported siblings that any node has stored.
    pub(super) copies: BTreeSet<Dot>,
    /// A verification has named the key, and the operator has left it out.
    pub(super) is_left_out: bool,
    /// A verification has reported that a lock here refuses a change.
    pub(super) has_lock_refusal: bool,
    /// Until when the source's listings have lacked the key.
    pub(super) unlisted_until_us: u64,
}

pub(super) fn id_here(version: &ForeignVersion) -> VersionId {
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

    /// Whether the source has lacked this id at some time after it had it.
    pub(super) fn source_has_lost(&self, version: VersionId) -> bool {
        let has = self
            .states_since(0)
            .map(|state| state.iter().any(|one| id_here(one) == version));
        has.skip_while(|has| !has).any(|has| !has)
    }

    pub(super) fn writes_of(&self, version: VersionId) -> impl Iterator<Item = &ClientWrite> {
        self.writes.iter().filter(move |write| write.version == Some(version))
    }

    /// The writes that replace or remove this version of the source.
    pub(super) fn writes_against(&self, version: VersionId) -> impl Iterator<Item = &ClientWrite> {
        self.writes_of(version).filter(|write| write.changes_versions())
    }

    pub(super) fn may_be_held(&self, version: VersionId) -> bool {
        self.writes_of(version).any(|write| write.action == Action::Hold(true))
            || self.ever_at_source().any(|one| one.has_hold && id_here(one) == version)
    }

    /// Whether a lock here may keep a version that the source has removed or replaced (rule M7).
    pub(super) fn may_keep_locked_copy(&self) -> bool {
        let is_gone = |old: &&ForeignVersion| self.at_source().iter().all(|one| one.etag != old.etag);
        let mut gone = self.ever_at_source().filter(|old| !old.is_marker).filter(is_gone);
        gone.any(|old| self.may_be_held(id_here(old)))
    }

    /// Whether the key is left out, and a lock explains why it differs.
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
