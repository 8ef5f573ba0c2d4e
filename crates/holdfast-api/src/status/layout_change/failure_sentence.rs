//! Says in words which failures a cluster survives. Where members are disks, the sentences count disks, hosts
//! and zones apart, and tell requests that go on from objects that survive.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::types::layout::FailureTolerance;
use holdfast_core::layout::{Layout, Member};
use holdfast_core::types::ids::NodeId;

use super::NamedBucket;
use super::tolerance::{bucket_codes, group_sizes, loss_tolerance, tolerances};
use crate::status::wording::counted;

/// The sentences for the cluster's status. `up` are the members that answer and have their data. `None` unless
/// members are disks, or some bucket has a code.
pub(crate) fn failure_sentence(layout: &Layout, buckets: &[NamedBucket<'_>], up: &BTreeSet<NodeId>) -> Option<String> {
    (layout.settings().members_are_disks || !bucket_codes(layout, buckets).is_empty()).then(|| {
        let [now, _] = tolerances(layout, buckets, up);
        let mut sentences = vec![capitalised(&tolerance_text(layout, now)) + "."];
        // While data move, a chunk may lie on any former home, so nothing exact can be said of losses.
        if !layout.is_joint() && !layout.is_moving_chunks() {
            sentences.extend(loss_sentences(layout, buckets, up));
        }
        sentences.join(" ")
    })
}

/// A clause on what may fail while all requests keep working.
pub(super) fn tolerance_text(layout: &Layout, tolerance: Option<FailureTolerance>) -> String {
    match tolerance {
        None => "some requests fail, because too many members are down".to_owned(),
        Some(tolerance) if layout.settings().members_are_disks => text_for_disks(layout, tolerance),
        Some(FailureTolerance { nodes: 0, .. }) => "the next failure of a node can make requests fail".to_owned(),
        Some(FailureTolerance { nodes, zones: 0, .. }) => {
            format!("any {} may fail, but not a whole zone", counted(nodes, "node", "nodes"))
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
    let has_several = |group: fn(&Member) -> &String| group_sizes(layout.serving(), group).len() > 1;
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

/// What survives a loss once the layout is settled, and which host the cluster depends on.
pub(super) fn loss_sentences(layout: &Layout, buckets: &[NamedBucket<'_>], up: &BTreeSet<NodeId>) -> Vec<String> {
    let objects = match loss_tolerance(layout, buckets, up) {
        None if !bucket_codes(layout, buckets).is_empty() => {
            "Some objects cannot be read without the disks that are down.".to_owned()
        }
        None => "All copies of some objects are on disks that are down.".to_owned(),
        Some(loss) if loss.stored.nodes == 0 => "The next loss of a disk can destroy objects.".to_owned(),
        Some(loss) => {
            let newest = match loss.newest {
                FailureTolerance { nodes: 0, .. } => " The newest writes may be on one disk only.".to_owned(),
                newest if newest == loss.stored => String::new(),
                newest => format!(" The newest writes survive that of any {}.", choices(newest)),
            };
            format!(
                "Stored objects survive the loss of any {}.{newest}",
                choices(loss.stored)
            )
        }
    };
    let host = dominant_host(layout).filter(|_| layout.settings().members_are_disks);
    [objects].into_iter().chain(host).collect()
}

/// The registry lives on all serving members, so a host with half of them takes its majority along.
fn dominant_host(layout: &Layout) -> Option<String> {
    let mut disks: BTreeMap<&str, usize> = BTreeMap::new();
    for member in layout.serving() {
        *disks.entry(&member.host).or_default() += 1;
    }
    if disks.len() == 1 {
        return Some(
            "All disks are in one host: its failure stops everything, and its loss takes all data.".to_owned(),
        );
    }
    let all: usize = disks.values().sum();
    disks.retain(|_, count| *count * 2 >= all);
    let count = disks.values().next()?;
    Some(format!(
        "Without host {}, which has {count} of the {all} disks, no majority is left to change buckets, access keys or \
         members.",
        Vec::from_iter(disks.keys().copied()).join(" or ")
    ))
}

/// `1 disk`, `2 disks or 1 host`, `2 disks, 2 hosts or 1 zone`.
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

fn capitalised(clause: &str) -> String {
    let mut letters = clause.chars();
    let initial = letters.next().map(|initial| initial.to_ascii_uppercase());
    initial.into_iter().chain(letters).collect()
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::erasure::Code;

    use super::*;
    use crate::status::layout_change::tests::layout_of_disks;

    fn sentence(hosts: &str, down: &[&str]) -> String {
        let layout = layout_of_disks(hosts);
        let up = layout
            .members()
            .iter()
            .filter(|member| !down.contains(&member.name.as_str()));
        failure_sentence(&layout, &[], &up.map(|member| member.id).collect()).unwrap()
    }

    #[test]
    fn disks_hosts_and_zones_are_counted_apart() {
        assert_eq!(
            sentence("x4", &[]),
            "Any 1 disk may fail without stopping requests. Stored objects survive the loss of any 2 disks. The newest \
             writes survive that of any 1 disk. All disks are in one host: its failure stops everything, and its loss \
             takes all data."
        );
        assert_eq!(
            sentence("x4 x4", &[]),
            "Any 1 disk may fail without stopping requests, but not a whole host. Stored objects survive the loss of \
             any 2 disks or 1 host. The newest writes survive that of any 1 disk. Without host a or b, which has 4 of \
             the 8 disks, no majority is left to change buckets, access keys or members."
        );
        assert_eq!(
            sentence("x4 y4 z4", &[]),
            "Any 1 disk, 1 host or 1 zone may fail without stopping requests. Stored objects survive the loss of any 2 \
             disks, 2 hosts or 2 zones. The newest writes survive that of any 1 disk or 1 host."
        );
        assert_eq!(
            sentence("x4 x4 x4", &["a-d2"]),
            "The next failure of a disk can make requests fail. Stored objects survive the loss of any 1 disk or 1 host."
        );
    }

    #[test]
    fn a_host_with_half_of_the_disks_may_not_fail() {
        let text = sentence("x8 x4 x4", &[]);
        assert!(
            text.contains("but not a whole host") && text.contains("host a, which has 8 of the 16"),
            "{text}"
        );
        assert!(sentence("x7 x4 x4", &[]).starts_with("Any 1 disk or 1 host may fail"));
    }

    #[test]
    fn a_code_is_judged_by_the_worse_of_records_and_slots() {
        let sentence = |layout: Layout, k, m, down| {
            let layout = layout.with_default_code(Code::new(k, m).unwrap()).unwrap();
            let up = layout.members().iter().skip(down).map(|member| member.id).collect();
            failure_sentence(&layout, &[], &up).unwrap()
        };
        let nodes = || Layout::new(layout_of_disks("x1 x1 x1 x1 x1 x1").members().to_vec(), 4);
        assert_eq!(
            sentence(nodes(), 4, 2, 0),
            "Any 1 node may fail, but not a whole zone. Stored objects survive the loss of any 2 disks or 2 hosts. The \
             newest writes survive that of any 1 disk or 1 host."
        );
        assert!(sentence(nodes(), 4, 1, 0).contains("Stored objects survive the loss of any 1 disk or 1 host."));
        assert!(sentence(nodes(), 4, 1, 1).ends_with("The next loss of a disk can destroy objects."));
        assert!(sentence(nodes(), 4, 1, 2).ends_with("cannot be read without the disks that are down."));
        // Three copies on these hosts survive the loss of one, but a host has up to three of eight fragments.
        let text = sentence(layout_of_disks("x3 x3 x3"), 6, 2, 0);
        assert!(
            text.contains("but not a whole host. Stored objects survive the loss of any 2 disks."),
            "{text}"
        );
    }

    #[test]
    fn a_cluster_of_nodes_has_no_such_sentence() {
        let layout = Layout::new(layout_of_disks("x1 x1 x1").members().to_vec(), 4);
        assert_eq!(failure_sentence(&layout, &[], &BTreeSet::new()), None);
    }
}
