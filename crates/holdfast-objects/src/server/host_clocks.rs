//! Compares this node's clock with those of the hosts. The members of a host share its clock, so they have one vote
//! together (rule J2).

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::layout::Layout;

use super::view::ClusterView;

/// For each host, how far the clocks of its members that are up differ from this node's, in milliseconds. `None`: that
/// member has not been heard yet.
pub(crate) struct HostClocks(Vec<Vec<Option<u64>>>);

impl HostClocks {
    pub(crate) fn of(view: &ClusterView, layout: &Layout) -> Self {
        // All serving members count, or the loss of the one disk that votes beside a witness would silence its host.
        let serving = BTreeSet::from_iter(layout.old_members());
        let mut hosts: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for member in view.members.iter().filter(|member| serving.contains(&member.id)) {
            let ahead_ms = if member.id == view.node {
                Some(0)
            } else {
                member.clock_ahead_ms
            };
            let host = hosts
                .entry(layout.member(member.id).map(|member| &member.host))
                .or_default();
            host.extend(member.up.then_some(ahead_ms.map(i64::unsigned_abs)));
        }
        Self(hosts.into_values().collect())
    }

    /// Whether the clock offset of a majority of all hosts satisfies `holds`. A host that is down counts against it.
    pub(crate) fn most_are(&self, holds: impl Fn(u64) -> bool) -> bool {
        let holds_for = |members: &&Vec<Option<u64>>| {
            2 * members
                .iter()
                .flatten()
                .filter(|distance_ms| holds(**distance_ms))
                .count()
                > members.len()
        };
        2 * self.0.iter().filter(holds_for).count() > self.0.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_disks_outvote_no_host() {
        let (near, far) = (Some(0), Some(7_200_000));
        for (hosts, agreed, contradicted) in [
            (vec![vec![near; 4]], true, false),
            (vec![vec![near; 8], vec![far], vec![far]], false, true),
            (vec![vec![near], vec![near], vec![far; 8]], true, false),
            (vec![vec![near; 8], vec![far]], false, false),
            (vec![vec![near; 8], vec![], vec![None]], false, false),
        ] {
            let clocks = HostClocks(hosts);
            assert_eq!(
                (clocks.most_are(|ms| ms == 0), clocks.most_are(|ms| ms > 0)),
                (agreed, contradicted),
                "{:?}",
                clocks.0
            );
        }
    }
}
