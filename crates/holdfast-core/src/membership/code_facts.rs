//! Collects from gossip and the registry what the layout needs in order to judge a change or a loss (rules E1, R5, T1).

use alloc::collections::BTreeSet;

use crate::layout::{CodeFacts, Layout};
use crate::membership::Membership;
use crate::registry::Registry;
use crate::types::member::facts::{Hinted, Trust};
use crate::types::planted::Planted;

pub(crate) fn code_facts(
    layout: &Layout,
    membership: &Membership,
    registry: &Registry,
    planted: Option<Planted>,
) -> CodeFacts {
    let mut facts = CodeFacts {
        buckets: registry.buckets().map(|bucket| bucket.settings).collect(),
        returned: membership.returned.clone(),
        planted,
        ..CodeFacts::default()
    };
    if layout.handles_pieces() {
        let live: BTreeSet<_> = facts.buckets.iter().map(|row| row.id).collect();
        let known = registry.all_bucket_settings().map(|row| row.id);
        let known = known.chain(registry.past_buckets().into_keys());
        facts.deleted = known.filter(|bucket| !live.contains(bucket)).collect();
    }
    for node in layout.members().iter().map(|member| member.id) {
        let told = membership.gossip.facts_of(node);
        let has_hints = told.is_some_and(|told| told.hinted != Hinted::of(&[]));
        facts.has_hints |= has_hints;
        // A member with hints that is no old home counts as holding strays: a joining member is a stand-in, and keeps
        // its hints if a cancelled change makes it a spare again.
        let holds_hints = has_hints && layout.old_members().all(|old| old != node);
        // A non-spare without known facts may hold strays: after restarts, nobody may remember a dead member's gossip.
        if holds_hints || told.map_or(!layout.is_spare_or_drained_spare(node), |told| told.pieces.holds_strays) {
            facts.stray_holders.insert(node);
        }
        if told.is_some_and(|told| told.pieces.is_refilling || told.trust == Trust::Filling) {
            facts.refilling.insert(node);
        }
        if told.is_some_and(|told| told.pieces.is_damaged) {
            facts.damaged.insert(node);
        }
    }
    facts
}
