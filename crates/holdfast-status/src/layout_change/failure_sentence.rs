//! Puts the failure budget into words, for the status, previews and maintenance (rule T1).

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::types::layout::FailureTolerance;
use holdfast_client::types::protection::Protection;
use holdfast_core::layout::{Budget, CodeFacts, Layout, Losses, Member, Service};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::ids::NodeId;

use super::refusal::{member_noun, members_text};
use super::tolerance::group_count;
use super::{NamedBucket, ONLY_SINGLE_COPIES_AT_RISK, SharedDrives, member_names};
use crate::wording::{counted, join_names};

/// Builds the status's figures and sentences from the failure budget.
pub(crate) fn protection(
    layout: &Layout,
    buckets: &[NamedBucket<'_>],
    facts: &CodeFacts,
    losses: &Losses,
    drives: &SharedDrives,
) -> Protection {
    let of_members = layout.budget(facts, losses);
    let budget = drives.lower(layout, of_members);
    let finished = (layout.is_changing() || layout.is_moving_chunks()).then(|| layout.converted());
    let at_rest = finished.as_ref().unwrap_or(layout);
    // Uncovered members count as lost even while they are up, but not in the healthy figures (rule W3).
    let returned = at_rest.after_return(|_| true).map(|next| next.converted());
    let at_rest = returned.as_ref().unwrap_or(at_rest);
    let is_at_rest = finished.is_none() && returned.is_none();
    let is_healthy = is_at_rest && facts.refilling.is_empty() && *losses == Losses::default();
    let has_waiting_writes = facts.has_hints || !facts.stray_holders.is_empty();
    let healthy = if is_healthy && !(has_waiting_writes && layout.has_stand_ins_within_zones()) {
        budget
    } else {
        drives.lower(at_rest, healthy_budget(at_rest, facts.buckets.clone()))
    };
    let weaker = weaker_buckets(at_rest, buckets);

    let mut shown = Protection::default();
    shown.sentence = budget_sentence(layout, budget);
    shown.notes.extend(drives.note(layout, of_members));
    if layout.risks_only_single_copies(&Vec::from_iter(&losses.down | &losses.damaged), facts) && budget.is_exceeded {
        shown.notes.push(format!("{ONLY_SINGLE_COPIES_AT_RISK}."));
    } else if budget.is_exceeded {
        shown
            .notes
            .push("Some writes may exist only on what is down or lost.".to_owned());
    } else if budget.durable_disks > budget.disks {
        let lost = members_text(layout, budget.durable_disks);
        shown.notes.push(format!(
            "Losing {lost} would make requests fail, but destroy no object."
        ));
    }
    shown.notes.extend(cut_note(layout, losses));
    if !losses.damaged.is_empty() {
        let names = member_names(layout, losses.damaged.iter().copied());
        shown
            .notes
            .push(format!("The damage on {names} counts as a loss until it is repaired."));
    }
    if finished.is_some()
        && (healthy.disks > budget.disks || healthy.hosts > budget.hosts || healthy.zones > budget.zones)
    {
        shown.notes.push("That rises when all data have moved.".to_owned());
    } else if is_healthy && healthy.zones > budget.zones {
        shown
            .notes
            .push("It can lose a zone again once the waiting writes are delivered.".to_owned());
    }
    if !weaker.is_empty() {
        shown
            .notes
            .push(format!("The quorums of {} lower that.", join_names(&weaker)));
    }
    let may_lose_host = budget.hosts > 0 || healthy.zones > 0 && is_each_host_in_one_zone(layout);
    shown
        .notes
        .extend((is_healthy && !may_lose_host).then(|| host_note(layout)).flatten());
    shown.zones = budget.zones as u64;
    (shown.disks, shown.hosts) = (budget.disks as u64, budget.hosts as u64);
    (shown.writable_disks, shown.durable_disks) = (budget.writable_disks as u64, budget.durable_disks as u64);
    (shown.healthy_disks, shown.healthy_hosts) = (healthy.disks as u64, healthy.hosts as u64);
    shown.is_exceeded = budget.is_exceeded;
    shown.weaker_buckets = weaker.into_iter().map(str::to_owned).collect();
    shown
}

/// Joins the sentence on the failure budget and its notes.
pub(crate) fn protection_text(protection: &Protection) -> String {
    [std::slice::from_ref(&protection.sentence), &protection.notes]
        .concat()
        .join(" ")
}

/// What the status would say of a layout's failure budget, for a preview.
pub(super) fn failure_sentence(
    layout: &Layout,
    buckets: &[NamedBucket<'_>],
    losses: &Losses,
    drives: &SharedDrives,
) -> String {
    // A member that the change takes out of the cluster is no loss afterwards.
    let mut losses = losses.clone();
    losses.down.retain(|node| layout.role(*node).is_some());
    losses
        .cuts
        .retain(|ends| ends.iter().all(|end| layout.role(*end).is_some()));
    losses.moved.retain(|node, _| layout.role(*node).is_some());
    let facts = facts_of(buckets.iter().map(|(_, row)| *row).collect());
    protection_text(&protection(layout, buckets, &facts, &losses, drives))
}

/// What stopping some members would break. `None`: the budget covers them, together with the `present` losses.
pub fn stop_warning(layout: &Layout, facts: &CodeFacts, present: &Losses, stopping: &[NodeId]) -> Option<String> {
    let holds_data = |node: &NodeId| !layout.is_spare_or_drained_spare(*node);
    // A disk that was moved into another machine stops with that machine.
    let stops_whole = |host: &String| {
        let mut own = layout.members().iter().filter(|member| member.host == *host);
        own.all(|member| stopping.contains(&member.id))
    };
    let along = present.moved.iter().filter(|(_, host)| stops_whole(host));
    let stopping = BTreeSet::from_iter(along.map(|(node, _)| node).chain(stopping).copied());
    let away = &present.down | &present.damaged;
    let losses = Losses {
        down: &away | &stopping,
        ..present.clone()
    };
    let effect = match layout.budget(facts, &losses).service {
        _ if !stopping.iter().any(holds_data) => return None,
        Service::Full => return None,
        _ if layout.serving().all(|member| losses.down.contains(&member.id)) => "all requests fail",
        Service::ReadOnly => "the cluster is read-only",
        Service::Partial => "some requests may fail",
    };
    let others = away.union(&facts.refilling).copied();
    let others = member_names(
        layout,
        others.filter(|node| holds_data(node) && !stopping.contains(node)),
    );
    let mut causes = Vec::from_iter(cut_note(layout, &losses));
    causes.extend((!others.is_empty()).then(|| format!("Already down, damaged or in maintenance: {others}.")));
    if causes.is_empty() {
        let only_moved = Losses {
            moved: present.moved.clone(),
            ..Losses::default()
        };
        causes.push(budget_sentence(layout, layout.budget(facts, &only_moved)));
    }
    let stopping = member_names(layout, stopping);
    Some(format!("Without {stopping}, {effect}. {}", causes.join(" ")))
}

/// Names the ends of the cut links between members that are up.
fn cut_note(layout: &Layout, losses: &Losses) -> Option<String> {
    let between_living = (losses.cuts.iter()).filter(|ends| !ends.iter().any(|end| losses.down.contains(end)));
    let ends = BTreeSet::from_iter(between_living.flatten().copied());
    (!ends.is_empty()).then(|| format!("A link is cut between {}.", member_names(layout, ends)))
}

/// Describes a failure budget, as in "Can lose 2 disks or 1 host."
pub(crate) fn budget_sentence(layout: &Layout, budget: Budget) -> String {
    let are_disks = layout.settings().members_are_disks;
    // Beside a witness, a disk and a host cost the same one copy, so the sentence names only the larger unit.
    let is_of_hosts = layout.witness().is_some() && budget.hosts > 0;
    let beginning = match budget.disks {
        0 => format!("Cannot afford to lose a {}", member_noun(layout)),
        _ if is_of_hosts => format!("Can lose {}", counted(budget.hosts as u64, "host", "hosts")),
        count => format!("Can lose {}", members_text(layout, count)),
    };
    let ending = match budget {
        Budget {
            service: Service::ReadOnly,
            ..
        } => ", and is read-only".to_owned(),
        _ if budget.writable_disks < budget.disks => ", but is then read-only".to_owned(),
        Budget { hosts: 1.., .. } if are_disks && !is_of_hosts => {
            format!(" or {}", counted(budget.hosts as u64, "host", "hosts"))
        }
        _ => String::new(),
    };
    // The zone ends the budget's sentence, without a comma, because scripts match the sentence's beginning.
    let names_zone = budget.zones > 0 && budget.disks > 0 && budget.writable_disks == budget.disks;
    let zone = if names_zone { " or 1 zone" } else { "" };
    format!("{beginning}{ending}{zone}.")
}

fn is_each_host_in_one_zone(layout: &Layout) -> bool {
    let mut zones = BTreeMap::new();
    layout
        .serving()
        .all(|member| *zones.entry(&member.host).or_insert(&member.zone) == &member.zone)
}

fn facts_of(buckets: Vec<BucketSettings>) -> CodeFacts {
    CodeFacts {
        buckets,
        ..CodeFacts::default()
    }
}

pub(super) fn healthy_budget(layout: &Layout, buckets: Vec<BucketSettings>) -> Budget {
    layout.budget(&facts_of(buckets), &Losses::default())
}

/// The buckets that survive fewer failures than one with the default quorums. Each set of quorums is judged once.
fn weaker_buckets<'a>(layout: &Layout, buckets: &[NamedBucket<'a>]) -> Vec<&'a str> {
    let kind = |settings: BucketSettings| (settings.n, settings.r, settings.w);
    let mut verdicts = BTreeMap::from([(kind(layout.default_settings()), false)]);
    let is_weaker = |row: BucketSettings| {
        let [own, usual] = [vec![row], Vec::new()].map(|rows| healthy_budget(layout, rows));
        own.disks < usual.disks
            || own.hosts < usual.hosts
            || own.zones < usual.zones
            || own.writable_disks < usual.writable_disks
    };
    let weaker = buckets.iter().filter(|(_, row)| {
        *verdicts
            .entry(kind(layout.settled_settings(*row)))
            .or_insert_with(|| is_weaker(*row))
    });
    weaker.map(|(name, _)| *name).collect()
}

/// Says in a clause which nodes, disks, hosts or zones may fail while all requests keep working.
pub(super) fn tolerance_text(layout: &Layout, tolerance: Option<FailureTolerance>) -> String {
    match tolerance {
        None => format!("some requests fail, because too many {}s are down", member_noun(layout)),
        Some(tolerance) if layout.settings().members_are_disks => text_for_disks(layout, tolerance),
        Some(FailureTolerance { nodes: 0, .. }) => "the next failure of a node can make requests fail".to_owned(),
        Some(FailureTolerance { nodes, zones: 0, .. }) => {
            let has_zones = group_count(layout.serving(), |member| &member.zone) > 1;
            let exception = if has_zones { ", but not a whole zone" } else { "" };
            format!("any {} may fail{exception}", counted(nodes, "node", "nodes"))
        }
        Some(FailureTolerance { nodes, zones, .. }) => format!(
            "any {} or {} may fail",
            counted(nodes, "node", "nodes"),
            counted(zones, "whole zone", "whole zones")
        ),
    }
}

fn text_for_disks(layout: &Layout, tolerance: FailureTolerance) -> String {
    if tolerance.nodes == 0 {
        return "the next failure of a disk can make requests fail".to_owned();
    }
    let has_several = |group: fn(&Member) -> &String| group_count(layout.serving(), group) > 1;
    let exception = match tolerance {
        FailureTolerance { hosts: 0, .. } if has_several(|member| &member.host) => ", but not a whole host",
        FailureTolerance { zones: 0, .. } if has_several(|member| &member.zone) => ", but not a whole zone",
        _ => "",
    };
    format!(
        "any {} may fail without stopping requests{exception}",
        choices(tolerance)
    )
}

/// The note that no host may be lost. The registry lives on all serving members, so it loses its majority with a host
/// that has half of them. That does not hold beside a witness, where only three members vote (rule W4).
fn host_note(layout: &Layout) -> Option<String> {
    let mut disks: BTreeMap<&str, usize> = BTreeMap::new();
    for member in layout.serving() {
        *disks.entry(&member.host).or_default() += 1;
    }
    let (all, are_disks) = (disks.values().sum::<usize>(), layout.settings().members_are_disks);
    if disks.len() == all {
        return None;
    }
    if disks.len() == 1 {
        return are_disks.then(|| "All disks are in one host, whose loss takes all data.".to_owned());
    }
    disks.retain(|_, count| *count * 2 >= all && are_disks && !layout.has_witness());
    let Some(count) = disks.values().next() else {
        return Some("It cannot lose a whole host.".to_owned());
    };
    Some(format!(
        "Without host {}, which has {count} of the {all} disks, no majority is left to change buckets, access keys or \
         members.",
        Vec::from_iter(disks.keys().copied()).join(" or ")
    ))
}

/// Lists what may fail: `1 disk`, `2 disks or 1 host`, `2 disks, 2 hosts or 1 zone`.
fn choices(FailureTolerance { nodes, hosts, zones }: FailureTolerance) -> String {
    let kinds = [
        (nodes, "disk", "disks"),
        (hosts, "host", "hosts"),
        (zones, "zone", "zones"),
    ];
    let kinds = kinds.into_iter().filter(|(count, ..)| *count > 0);
    let texts: Vec<String> = kinds.map(|(count, one, many)| counted(count, one, many)).collect();
    match texts.as_slice() {
        [some @ .., last] if !some.is_empty() => format!("{} or {last}", some.join(", ")),
        _ => texts.concat(),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_core::registry::system_settings;
    use holdfast_core::types::erasure::Code;
    use holdfast_core::types::ids::BucketId;

    use super::*;
    use crate::layout_change::tests::layout_of_disks;

    fn sentence(layout: &Layout, buckets: &[NamedBucket<'_>], down_count: usize) -> String {
        let losses = Losses {
            down: layout.members()[..down_count].iter().map(|member| member.id).collect(),
            ..Losses::default()
        };
        failure_sentence(layout, buckets, &losses, &SharedDrives::default())
    }

    #[test]
    fn the_sentence_names_disks_hosts_and_what_remains() {
        for (hosts, down_count, beginning) in [
            (
                "x2",
                0,
                "Can lose 1 disk, but is then read-only. All disks are in one host",
            ),
            ("x2", 1, "Cannot afford to lose a disk, and is read-only."),
            ("x4", 2, "Cannot afford to lose a disk. Some writes may exist only on"),
            ("x7 x4 x4", 0, "Can lose 1 disk or 1 host."),
            ("x8 x4 x4", 0, "Can lose 1 disk. Without host a, which has 8 of the 16"),
        ] {
            let text = sentence(&layout_of_disks(hosts), &[], down_count);
            assert!(text.starts_with(beginning), "{hosts}: {text}");
        }
        let of_nodes = |hosts| sentence(&Layout::new(layout_of_disks(hosts).members().to_vec(), 4), &[], 0);
        assert_eq!(of_nodes("x1 x1 x1"), "Can lose 1 node.");
        assert_eq!(
            of_nodes("x1 x1"),
            "Cannot afford to lose a node. Losing 1 node would make requests fail, but destroy no object."
        );
    }

    #[test]
    fn a_zone_is_promised_only_while_every_write_is_in_two() {
        let ignored = layout_of_disks("x1 x1 y1 y1 z1 z1");
        assert_eq!(sentence(&ignored, &[], 0), "Can lose 1 disk or 1 host.");
        let counted = ignored.counting_zones();
        assert_eq!(sentence(&counted, &[], 0), "Can lose 1 disk or 1 host or 1 zone.");
        let facts = CodeFacts {
            has_hints: true,
            ..CodeFacts::default()
        };
        let shown = protection(&counted, &[], &facts, &Losses::default(), &SharedDrives::default());
        assert_eq!(
            protection_text(&shown),
            "Can lose 1 disk or 1 host. It can lose a zone again once the waiting writes are delivered."
        );
    }

    #[test]
    fn weaker_buckets_and_damage_are_named() {
        let row = |id, w| BucketSettings {
            id: BucketId(id),
            w,
            ..system_settings(3)
        };
        let (layout, buckets) = (
            layout_of_disks("x1 x1 x1"),
            [("photos", row(2, 2)), ("scratch", row(3, 1))],
        );
        assert_eq!(
            sentence(&layout, &buckets, 0),
            "Cannot afford to lose a disk. The quorums of scratch lower that."
        );
        let losses = Losses {
            damaged: [NodeId(2)].into(),
            ..Losses::default()
        };
        assert_eq!(
            protection_text(&protection(
                &layout,
                &[],
                &CodeFacts::default(),
                &losses,
                &SharedDrives::default()
            )),
            "Cannot afford to lose a disk. The damage on b counts as a loss until it is repaired."
        );
    }

    #[test]
    fn a_stop_beyond_the_budget_gets_a_warning() {
        let warning = |k, away: &[NodeId]| {
            let layout = layout_of_disks("x3 x3 x3")
                .with_default_code(Code::new(k, 2).unwrap())
                .unwrap();
            stop_warning(
                &layout,
                &CodeFacts::default(),
                &Losses {
                    down: away.iter().copied().collect(),
                    ..Losses::default()
                },
                &[7, 8, 9].map(NodeId),
            )
        };
        assert_eq!(warning(4, &[]), None);
        assert_eq!(
            warning(6, &[]).unwrap(),
            "Without 3 disks of host c, some requests may fail. Can lose 1 disk."
        );
        assert!(warning(4, &[NodeId(2)]).unwrap().ends_with("in maintenance: a-d2."));
    }
}
