//! *A member whose disk has failed is replaced, if possible by a spare of its host* (rules K2, K3, L2).
//!
//! The checker demands a replacement only once all other faults have ended, and only where counting members,
//! zones and hosts shows that it does no harm. So it is never wrong about correct nodes.

use std::collections::BTreeSet;

use holdfast_core::gossip::MemberView;
use holdfast_core::layout::{Layout, Member, MemberRole};
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::state::MemberState;

use crate::checkers::witness;

/// A failing disk has ended a run of the observed member. The autopilot never replaces a member that it
/// takes for stopped (rule K2). A goodbye of an earlier run may still arrive.
#[must_use]
pub fn check_goodbye(observer: usize, view: &MemberView, failed_run: u64) -> Option<String> {
    let is_of_that_run = view.facts.as_ref().is_some_and(|facts| facts.run == failed_run);
    (view.state == MemberState::Stopped && is_of_that_run).then(|| {
        format!(
            "n{observer} takes {} for stopped on purpose, but its disk has failed",
            view.node
        )
    })
}

/// Whether an autopilot must replace the only dead member of a cluster whose buckets have up to `n` copies.
#[must_use]
pub fn is_replaceable(layout: &Layout, dead: NodeId, n: u8) -> bool {
    let spread = |members: &[&Member]| {
        let sites: [fn(&Member) -> &str; 3] = [|member| &member.name, |member| &member.zone, |member| &member.host];
        sites.map(|site| {
            let different: BTreeSet<&str> = members.iter().map(|member| site(member)).collect();
            different.len().min(n.into())
        })
    };
    let now = spread(&layout.serving().collect::<Vec<_>>());
    let does_no_harm = |spare: Option<&Member>| {
        let then: Vec<&Member> = layout.serving().filter(|other| other.id != dead).chain(spare).collect();
        // Zones go before hosts, so among several zones two copies may share a host although there are enough.
        let [_, zones, _] = spread(&then);
        let hosts: BTreeSet<&str> = then.iter().map(|member| member.host.as_str()).collect();
        let sites: BTreeSet<_> = then.iter().map(|member| (&member.zone, &member.host)).collect();
        let has_zone_for_each_copy = zones == usize::from(n) && sites.len() == hosts.len();
        let can_count_hosts = zones == 1 || has_zone_for_each_copy || hosts.len() == then.len();
        can_count_hosts && spread(&then).iter().zip(now).all(|(then, now)| *then >= now)
    };
    let has_majority_left = layout.serving().count() > 2;
    let is_allowed = !layout.is_joint()
        && !layout.lacks_copies_of_removed()
        && witness::is_covered_despite_single_copies(layout, dead);
    let is_harmless = if layout.has_witness() {
        witness::keeps_shape_without(layout, dead, spares_for(layout, dead))
    } else {
        spares_for(layout, dead).map(Some).chain([None]).any(does_no_harm)
    };
    is_allowed && layout.is_serving(dead) && has_majority_left && is_harmless
}

/// The spares that have the host and the zone of a member.
#[must_use]
pub fn spares_beside(layout: &Layout, node: NodeId) -> Vec<NodeId> {
    let is_beside = |spare: &&Member| {
        let member = layout.member(node);
        member.is_some_and(|member| (&member.zone, &member.host) == (&spare.zone, &spare.host))
    };
    spares_for(layout, node)
        .filter(is_beside)
        .map(|spare| spare.id)
        .collect()
}

/// The spares that may replace a member. Only a witness replaces a witness (rule W5).
fn spares_for(layout: &Layout, node: NodeId) -> impl Iterator<Item = &Member> {
    let members = (layout.members().iter()).filter(move |member| member.is_witness == layout.is_witness(node));
    members.filter(|member| layout.role(member.id) == Some(MemberRole::Spare))
}
