//! Layouts whose members are disks (rules K5, K6, L1).

use std::collections::BTreeSet;

use holdfast_core::layout::LayoutEdit::{self, Add, Drain, Join, Remove, Replace, Tune};
use holdfast_core::layout::{Layout, LayoutChange, LayoutSettings, Member, QuorumsInUse};
use holdfast_core::types::ids::NodeId;
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, proptest};

/// Hosts take turns in the zones.
fn disk(id: u64, (host, terabytes): (u64, u64), zones: u64) -> Member {
    Member {
        id: NodeId(id),
        name: format!("d{id}"),
        zone: format!("z{}", host % zones),
        host: format!("h{host}"),
        capacity_bytes: terabytes << 40,
        is_witness: false,
    }
}

fn edited(layout: &Layout, edits: Vec<LayoutEdit>) -> Option<Layout> {
    let change = LayoutChange {
        edits,
        ..LayoutChange::default()
    };
    layout.changed(&change, &QuorumsInUse::new()).ok()
}

/// With more than three copies, an even spread over several zones comes before the hosts.
#[track_caller]
fn assert_spread(layout: &Layout, zones: u64) {
    let hosts: BTreeSet<&String> = layout.serving().map(|member| &member.host).collect();
    for n in 1..=if zones == 1 { 5 } else { 3_u8 } {
        for partition in layout.partitions() {
            let homes = layout.new_homes(partition, n).iter();
            let used: BTreeSet<&String> = homes
                .map(|home| &layout.member(*home).expect("a member").host)
                .collect();
            assert_eq!(used.len(), hosts.len().min(n.into()), "N={n} in {layout:?}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 4))]

    #[test]
    fn copies_never_share_a_host_while_there_are_enough_hosts(
        disks_by_host in vec(vec(1..20_u64, 1..8), 1..6),
        zones in 1..4_u64,
        changes in vec((0..4, 0..40_usize, (0..6_u64, 1..20_u64)), 0..6),
    ) {
        let disks = (0..).zip(&disks_by_host).flat_map(|(host, sizes)| sizes.iter().map(move |size| (host, *size)));
        let mut layout = Layout::of_disks((1..).zip(disks).map(|(id, place)| disk(id, place, zones)).collect(), 5);
        assert_spread(&layout, zones);
        for (id, (kind, which, place)) in (100..).zip(changes) {
            let serving: Vec<NodeId> = layout.serving().map(|member| member.id).collect();
            let (old, new) = (serving[which % serving.len()], NodeId(id));
            let join = Join(disk(id, place, zones), String::new());
            let edits = match kind {
                0 => vec![join, Add(new)],
                1 => vec![join, Remove(old), Replace { old, new }],
                2 => vec![Remove(old)],
                _ => vec![Drain(old)],
            };
            layout = edited(&layout, edits).unwrap_or(layout);
            assert_spread(&layout, zones);
        }
    }
}

#[test]
fn each_disk_has_the_default_throttle_until_an_operator_sets_one() {
    const RATE: u64 = 64 << 20;
    let disks = || (1..=4).map(|id| disk(id, (0, 1), 1)).collect();
    let tuned = |layout: &Layout, settings| edited(layout, vec![Tune(settings)]).expect("allowed");
    let as_disks =
        |layout: &Layout| edited(layout, layout.change_to_disks().expect("no disks").edits).expect("allowed");
    let (nodes, founded) = (Layout::new(disks(), 2), Layout::of_disks(disks(), 2));
    let without_autopilot = LayoutSettings {
        replace_after_ms: 0,
        ..founded.settings()
    };
    for (layout, are_disks, seconds) in [
        (&nodes, false, 4),
        (&founded, true, 1),
        (&as_disks(&nodes), true, 1),
        (&tuned(&founded, without_autopilot), true, 1),
        (&tuned(&founded, founded.settings().with_throttle(RATE)), true, 4),
        (
            &as_disks(&tuned(&nodes, nodes.settings().with_throttle(2 * RATE))),
            true,
            2,
        ),
        // Settings that were read before the members became disks do not undo that.
        (&tuned(&founded, nodes.settings()), true, 4),
    ] {
        assert_eq!(
            layout.move_us(NodeId(1), RATE),
            seconds * 1_000_000,
            "{:?}",
            layout.settings()
        );
        assert_eq!(layout.change_to_disks().is_none(), are_disks);
        assert_eq!(Layout::decode(&layout.encode()).as_ref(), Ok(layout));
    }
}
