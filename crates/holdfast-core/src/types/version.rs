//! The order of a key's versions, and what a coordinator asks about them (rule V3).

use alloc::vec::Vec;

use crate::types::ids::{Dot, VersionId};

/// Where a version stands among those of its key. A higher rank is newer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct VersionRank {
    pub dot: Dot,
    pub version: VersionId,
}

impl VersionRank {
    /// The id of the delete marker that expires this version. It is deterministic, so lifecycle jobs on several nodes
    /// write the same marker.
    #[must_use]
    pub fn marker_id(self) -> VersionId {
        let Dot { actor, life, tick } = self.dot;
        let dot = [actor.0, life.0, tick.0].map(u64::to_be_bytes).concat();
        VersionId::of_bytes(&[&dot[..], &self.version.0.to_be_bytes()].concat())
    }

    /// The dot of a lifecycle job's marker, which sorts directly above this version. With the next tick, the marker
    /// could hide a concurrent put that has taken the same tick (rule V9).
    #[must_use]
    pub const fn dot_right_above(self) -> Dot {
        Dot {
            life: self.dot.life.next(),
            ..self.dot
        }
    }
}

/// Which versions of a key a node must return, in addition to its null version and its newest one.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct VersionQuestion {
    /// The versions whose records the node must return, even if they are removed.
    pub asked: Vec<VersionId>,
    /// The versions in `asked` that a node must not report as its newest, as another node has superseded them.
    pub skipped: Vec<VersionId>,
}

impl VersionQuestion {
    /// Whether this query for a key's versions makes each node return its record of `version`.
    pub(crate) fn asks(&self, version: VersionId) -> bool {
        version.is_null() || self.asked.contains(&version)
    }

    pub(crate) fn ask(&mut self, version: VersionId) {
        if !self.asks(version) {
            self.asked.push(version);
        }
    }

    pub(crate) fn skip(&mut self, version: VersionId) {
        self.ask(version);
        if !self.skipped.contains(&version) {
            self.skipped.push(version);
        }
    }
}
