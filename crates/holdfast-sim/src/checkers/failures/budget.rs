//! *What a node says that the cluster can lose, it can lose, and a repaired cluster says all that it can* (rule T1).
//!
//! The node's figures are the claim. They are judged by what the disks hold (`holdings.rs`), and by plain counting.

use std::collections::BTreeSet;

use holdfast_core::layout::{Budget, Layout, Member, MemberRole, N_ALL, N_DEFAULT};
use holdfast_core::node::Node;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::facts::Hinted;
use holdfast_core::types::quorum::{ZoneRule, majority};

use crate::checkers::failures::trust::DiskReport;
use crate::judgements::Judgement;
use crate::judgements::Unjudged::NoCase;

/// How many lost members every acknowledged write and chunk survives, by a node's layout and buckets.
#[must_use]
pub fn losses_survived(node: &Node) -> usize {
    let (layout, registry) = (node.layout(), node.registry());
    let buckets = registry
        .buckets()
        .map(|bucket| layout.settled_settings(bucket.settings));
    let of_copies = buckets.chain([layout.default_settings()]).map(|bucket| bucket.w - 1);
    let of_codes = layout.codes_in_use().map(|code| code.m());
    of_copies.chain(of_codes).min().map_or(0, usize::from)
}

/// Checks that a budget subtracts every member that its node knows to be down, removed, refilling or damaged. This needs
/// no write that lies on just those members.
#[must_use]
pub fn check_counted(node: &Node, budget: Budget) -> Option<String> {
    let (layout, removals, allowed) = (node.layout(), node.pending_removals(), losses_survived(node));
    let is_removed = |member: NodeId| layout.role(member) == Some(MemberRole::Gone);
    let is_away = |member: NodeId| !node.is_up(member) || removals.contains(&member);
    let counted = layout.members().iter().filter(|member| {
        let is_unsound = DiskReport::heard_by(node, member.id).is_some_and(DiskReport::is_loss)
            || layout.uncovered_members().contains(&member.id);
        !layout.is_spare_or_drained_spare(member.id) && (is_removed(member.id) || is_away(member.id) || is_unsound)
    });
    let counted = Vec::from_iter(counted);
    let left = allowed.saturating_sub(counted.len());
    let is_beyond = counted.len() > allowed
        && counted.iter().any(|member| member.host != counted[0].host)
        && counted
            .iter()
            .any(|member| is_away(member.id) && !is_removed(member.id));
    let is_too_high = budget.disks.max(budget.durable_disks) > left
        || !counted.is_empty() && (budget.hosts > left || budget.zones > 0)
        || is_beyond && !budget.is_exceeded;
    is_too_high.then(|| {
        let counted = Vec::from_iter(counted.iter().map(|member| member.id));
        format!("says {budget:?}, although a write survives {allowed} losses, and {counted:?} count as lost")
    })
}

/// Checks a promised zone where one zone could form a quorum with stand-ins. A write may then lie in that zone alone,
/// if zones are ignored or until its hints and strays are delivered (rule Z2). This needs no such write.
pub fn check_promised_zone(node: &Node, budget: Budget) -> Judgement {
    let layout = node.layout();
    let count_apart = |one: &Member, other: &Member| {
        one.id != other.id && !(layout.settings().members_are_disks && one.host == other.host)
    };
    let has_neighbour =
        |one: &Member| (layout.serving()).any(|other| one.zone == other.zone && count_apart(one, other));
    if budget.zones == 0 || !layout.serving().any(has_neighbour) {
        return Err(NoCase);
    }
    let holds_for_others = |member: &NodeId| {
        node.facts_of(*member)
            .is_some_and(|facts| facts.pieces.holds_strays || facts.hinted != Hinted::of(&[]))
    };
    let holders = Vec::from_iter(layout.members().iter().map(|member| member.id).filter(holds_for_others));
    let rule = layout.settings().zones.rule;
    Ok((rule == ZoneRule::Ignored || !holders.is_empty())
        .then(|| format!("promises a zone under the rule {rule:?}, while {holders:?} hold hints or strays")))
}

/// In a repaired cluster, every member must state the full budget.
#[must_use]
pub fn check_recovered(member: usize, node: &Node, layout: &Layout) -> Option<String> {
    let (registry, budget) = (node.registry(), node.budget());
    let buckets = (registry.buckets()).map(|bucket| {
        let (row, mut settled) = (bucket.settings, layout.settled_settings(bucket.settings));
        // No simulated member writes a new N into the row, so a quorum above its majority stays (rule T1).
        let wanted = row.r.max(row.w);
        if wanted > row.n / 2 + 1 && !layout.follows_raised_default(row.copies()) {
            settled.r = settled.r.max(wanted.min(settled.n));
        }
        settled
    });
    let (disks, hosts) = owed_when_repaired(layout, &Vec::from_iter(buckets.chain([layout.default_settings()])));
    (budget.writable_disks != disks || budget.hosts < hosts || budget.is_exceeded).then(|| {
        let damage = node.disk_health().damage;
        format!(
            "the cluster can lose {disks} disks or {hosts} hosts, but n{member} says {budget:?}, and has {damage:?}"
        )
    })
}

/// The disks and the hosts that a repaired cluster with these buckets must say it can lose.
#[must_use]
pub fn owed_when_repaired(layout: &Layout, buckets: &[BucketSettings]) -> (usize, usize) {
    // Beside a witness only three members are homes or voters, however many serve (rules W1, W4).
    let has_witness = layout.serving().any(|member| member.is_witness);
    let voters = if has_witness {
        N_DEFAULT.into()
    } else {
        layout.serving().count()
    };
    // A number of homes, and how many of them may be lost.
    let of_bucket = |bucket: &BucketSettings| {
        let homes = voters.min(bucket.n.into());
        let needed = usize::from(bucket.r.max(bucket.w)).clamp(majority(homes), homes);
        (bucket.n, (homes - needed).min(usize::from(bucket.w) - 1))
    };
    let of_codes = layout.codes_in_use().map(|code| (code.width(), code.m().into()));
    let of_registry = (N_ALL, voters - majority(voters));
    let spares = Vec::from_iter(buckets.iter().map(of_bucket).chain(of_codes).chain([of_registry]));
    let survives_host = |&(homes, spare): &(u8, usize)| {
        (layout.partitions()).all(|at| crate::plan::most_on_one_host(layout, layout.new_homes(at, homes)) <= spare)
    };
    let disks = spares.iter().map(|(_, spare)| *spare).min().unwrap_or(0);
    let hosts = BTreeSet::from_iter(layout.members().iter().map(|member| &member.host));
    if hosts.len() == layout.members().len() {
        return (disks, disks);
    }
    (
        disks,
        (layout.settings().members_are_disks && spares.iter().all(survives_host)).into(),
    )
}
