//! Chooses which spare replaces which member (rules L2, T4).

use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::layout::{Layout, Member};
use crate::types::ids::NodeId;

impl Layout {
    /// Pairs each serving member among `old` with a spare to replace it, while spares last. The best pair comes first.
    ///
    /// A spare of a member's host, or else of its zone, can take its ranks without moving other data. Among equals, a
    /// zone or host that serves nothing yet keeps the copies spread. The largest spare goes to the largest member.
    /// Only a witness replaces a witness.
    #[must_use]
    pub fn pair_with_spares(&self, old: &[NodeId], spares: &[NodeId]) -> Vec<(NodeId, NodeId)> {
        let (leaving, staying): (Vec<&Member>, Vec<&Member>) =
            self.serving().partition(|member| old.contains(&member.id));
        let spares = spares.iter().filter_map(|spare| self.member(*spare));
        let mut candidates = Vec::from_iter(spares.flat_map(|new| leaving.iter().map(move |old| (*old, new))));
        candidates.retain(|(old, new)| old.is_witness == new.is_witness);
        candidates.sort_by_cached_key(|(old, new)| {
            (
                new.host != old.host,
                new.zone != old.zone,
                staying.iter().any(|other| other.zone == new.zone),
                staying.iter().any(|other| other.host == new.host),
                Reverse((new.capacity_bytes, old.capacity_bytes)),
            )
        });
        let mut pairs: Vec<(NodeId, NodeId)> = Vec::new();
        for (old, new) in candidates {
            if pairs.iter().all(|pair| pair.0 != old.id && pair.1 != new.id) {
                pairs.push((old.id, new.id));
            }
        }
        pairs
    }
}
