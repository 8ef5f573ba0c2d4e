//! Chord in Zave's form: her invariant holds after every step however nodes join and die, each
//! operation as it was first published breaks it, and lookups take as long as the papers measured.

use holdfast_core::chord::ChordFlaw;
use holdfast_core::wire::message::{Envelope, Message, MessageHeader, OpId};
use holdfast_sim::chord::{figures, invariant};

use crate::one_key::four_nodes;
use crate::small_cluster::{CLUSTER, must_hold, node_at};

#[test]
fn the_invariant_holds_after_every_step_and_the_ring_heals() {
    for seed in 0..20 {
        assert_eq!(invariant::storm(seed, None), None, "seed {seed}");
    }
}

#[test]
fn every_operation_as_it_was_published_first_is_noticed() {
    for flaw in ChordFlaw::ALL {
        let noticed = (0..100).find_map(|seed| Some((seed, invariant::storm(seed, Some(flaw))?)));
        let (seed, found) = noticed.unwrap_or_else(|| panic!("{flaw:?} is not noticed"));
        println!("{flaw:?}: seed {seed}, {found}");
    }
}

/// SIGCOMM 2001, Figure 10: half the binary logarithm of the number of nodes.
#[test]
fn a_path_is_half_the_logarithm_of_the_number_of_nodes() {
    for power in 6..=14 {
        let (row, half) = (figures::paths(1 << power, 1, 1_000), f64::from(power) / 2.0);
        let ratio = row.mean_hops() / half;
        assert!((0.9..=1.1).contains(&ratio), "2^{power} nodes: {ratio:.3} of it");
        assert_eq!((row.wrong, row.timeouts), (0, 0));
    }
}

/// ToN 2003, Table II: with successor lists of 20, no lookup is lost although half of the nodes
/// have just died.
#[test]
fn no_lookup_is_lost_where_half_of_the_nodes_have_just_died() {
    let whole = figures::failures(1_000, 20, 0, 2_000);
    assert!(
        (3.4..=4.2).contains(&whole.mean_hops()),
        "{whole:?}: the paper has 3.84"
    );
    for percent in [10, 30, 50] {
        let row = figures::failures(1_000, 20, percent, 2_000);
        assert_eq!(row.wrong, 0, "{percent} %");
        assert!(
            row.mean_hops() < 6.5 && row.mean_timeouts() < 8.0,
            "{percent} %: {row:?}"
        );
    }
}

/// One row of ToN 2003, Table III: two nodes join and two die every five seconds.
#[test]
fn lookups_go_on_while_nodes_come_and_go() {
    let row = figures::churn(1_000, 20, 400, 400);
    assert!(row.wrong <= 2, "{row:?}: the paper has 15 in 10,000");
    assert!(row.mean_hops() < 4.6 && row.mean_timeouts() < 0.8, "{row:?}");
}

/// A gateway could not reach the owner of a position, and got no route. The node before the owner
/// knows the homes as well, and now names them.
#[test]
fn a_gateway_gets_its_route_without_the_owner() {
    must_hold(four_nodes(None), |cluster, [owner, others @ ..]| {
        let find = Envelope {
            header: MessageHeader {
                cluster: CLUSTER,
                era: cluster.layout.era(),
                epoch: cluster.layout.epoch(),
                ..MessageHeader::default()
            },
            message: Message::Find {
                op: OpId(1),
                to: cluster.nodes[owner].0.chord().me().at,
                dead: Vec::new(),
            },
        };
        // The test asks in the owner's name, to catch the replies on the links to it.
        others.into_iter().any(|at| {
            cluster.hold(at, owner);
            cluster.deliver(at, vec![(node_at(owner), find.clone())]);
            let replies = cluster.copy_held(at, owner);
            replies.iter().any(
                |(_, reply)| matches!(&reply.message, Message::FindReply { route, .. } if route.key_route.is_some()),
            )
        })
    });
}
