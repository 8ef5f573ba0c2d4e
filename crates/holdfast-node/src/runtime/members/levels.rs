//! When a cluster may begin to use versions, and what it refuses from then on (rule V12).
//!
//! A store raises its format with the first row that an earlier release would misread. The row of the first bucket
//! with versions is one, and it reaches every member.
//!
//! **Invariant**: a node whose store is raised has no session with an older member, and admits none. The same holds
//! for a node whose layout says that members are disks (rule K6), or has had an erasure code (rule E10).
//!
//! **Weak**: what members were last seen to run is kept only in memory. If all nodes restart while one of 0.2.0 is
//! down, they may begin to use versions, and it must be upgraded before it returns.

use holdfast_core::layout::{Layout, MemberRole};
use holdfast_core::types::ids::SYSTEM_BUCKET;
use holdfast_core::types::place::Place;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::format::hint::decode_hint;
use holdfast_core::wire::format::record::{RECORD_VERSION, record_in_row};
use holdfast_core::wire::format::rows::decode_entry;
use holdfast_core::wire::{ERASURE_LEVEL, VERSIONS_LEVEL};
use holdfast_store::{Engine, StoreFailure, StoreFormat};

use crate::runtime::{Inner, RunningNode};

/// Whether a release without versions would misread this row. A null record is not decoded, because every put has
/// one. If it has a marker or an amendment, that release reports it as damaged.
pub(in crate::runtime) fn is_row_of_versions(space: Space, key: &[u8], value: &[u8]) -> bool {
    let is_newer = |record: &[u8]| record.first().is_some_and(|format| *format != RECORD_VERSION);
    match space {
        Space::Versions | Space::HintVersions => true,
        Space::Rows => record_in_row(value).is_ok_and(is_newer),
        Space::Hints => decode_hint(value).is_ok_and(|hint| !hint.record.version().is_null()),
        // The value is tested first, because nearly every body fails that test by its first byte.
        Space::Bodies => {
            decode_entry(value).is_ok_and(|entry| entry.needs_versions_level())
                && Place::parse(key).is_some_and(|(place, _)| place.bucket == SYSTEM_BUCKET)
        }
        _ => false,
    }
}

/// Makes earlier releases refuse the store once the layout has had a code (rule E10). Blocks for a sync.
pub(in crate::runtime) fn raise_format_for(layout: &Layout, engine: &Engine) -> Result<(), StoreFailure> {
    if layout.has_codes() {
        engine.raise_format(StoreFormat::Fragments)?;
    }
    Ok(())
}

impl RunningNode {
    /// Whether this node knows that the cluster has begun to use versions.
    #[must_use]
    pub fn has_used_versions(&self) -> bool {
        self.inner.engine.format() >= holdfast_store::StoreFormat::Versions
    }

    /// The names of the members that keep the cluster from its first use of versions. A member that is down counts with
    /// the release that it was last seen to run. One that was never seen does not count, or a dead member would block every
    /// change of tags. If it returns with release 0.2.0, it is disconnected until it is upgraded.
    #[must_use]
    pub fn members_without_versions(&self) -> Vec<String> {
        if self.has_used_versions() {
            return Vec::new();
        }
        let (layout, up) = (self.layout(), self.members_up());
        let others = self.members().into_iter().filter(|member| member.node != self.node());
        let older = others.filter_map(|seen| {
            layout.role(seen.node).filter(|role| *role != MemberRole::Gone)?;
            let by_gossip = seen.facts.map(|facts| facts.format_level);
            let by_greeting = self.inner.leases.level_of(seen.node);
            // Gossip may lag behind a restart, but only gossip tells of a member without a session.
            let level = if up.contains(&seen.node) {
                by_greeting.or(by_gossip)
            } else {
                by_gossip.or(by_greeting)
            };
            let name = layout.member(seen.node)?.name.clone();
            (level? < VERSIONS_LEVEL).then_some(name)
        });
        older.collect()
    }

    /// Whether a gateway that cannot read buckets with versions is connected to this node.
    #[must_use]
    pub fn has_gateway_without_versions(&self) -> bool {
        self.has_gateway_below(VERSIONS_LEVEL)
    }

    /// Whether a gateway of a lower format level is connected to this node.
    #[must_use]
    pub fn has_gateway_below(&self, level: u16) -> bool {
        let peers = self.inner.peers.get();
        peers.is_some_and(|peers| peers.has_gateway_below(level))
    }
}

impl Inner {
    /// The lowest format level that a member may have.
    pub(in crate::runtime) fn member_level_min(&self) -> u16 {
        let of_store = match self.engine.format() {
            StoreFormat::Fragments => ERASURE_LEVEL,
            StoreFormat::Versions => VERSIONS_LEVEL,
            StoreFormat::First => 1,
        };
        of_store.max(self.layout().format_level())
    }

    /// Ends the sessions with older members. There are some if a member went back to an earlier release while it was
    /// cut off from the node that allowed the first use of versions, made the members disks, or set the first code.
    pub(in crate::runtime) fn disconnect_older_members(&self) {
        let level_min = self.member_level_min();
        let Some(peers) = self.peers.get().filter(|_| level_min > 1) else {
            return;
        };
        for member in self.layout().members() {
            if peers.is_up(member.id) && self.leases.level_of(member.id) < Some(level_min) {
                peers.disconnect(member.id);
            }
        }
    }
}
