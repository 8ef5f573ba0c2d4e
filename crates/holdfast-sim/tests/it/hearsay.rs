//! A node does not take another node's word that a member is down (rule F3).

use crate::one_key::four_nodes;
use crate::small_cluster::{SmallCluster, must_hold, node_at};

/// Lets time pass, and returns whether the two nodes of each side have never held each other down.
fn sides_stay_up(cluster: &mut SmallCluster, [a, b, c, d]: [usize; 4], time_ms: u64) -> bool {
    let until_ms = cluster.passed_ms() + time_ms;
    while cluster.passed_ms() < until_ms {
        cluster.pass_to_next_timer();
        let holds_down = |(at, of): (usize, usize)| {
            cluster.nodes[at]
                .0
                .member_state(cluster.now_at(at), node_at(of))
                .is_down()
        };
        if [(a, b), (b, a), (c, d), (d, c)].into_iter().any(holds_down) {
            return false;
        }
    }
    true
}

/// Partitions of growing length end while the verdicts on the other side are still being gossiped.
#[test]
fn verdicts_from_beyond_a_partition_take_no_neighbour_down() {
    must_hold(four_nodes(None), |cluster, nodes @ [a, b, c, d]| {
        let links = [(a, c), (a, d), (b, c), (b, d)];
        (5_000..13_000).step_by(200).all(|parted_ms| {
            links.into_iter().for_each(|(one, other)| cluster.part(one, other));
            cluster.pass_ms(parted_ms);
            cluster.join(a, c);
            let has_held = sides_stay_up(cluster, nodes, 3_000);
            links.into_iter().for_each(|(one, other)| cluster.join(one, other));
            has_held && sides_stay_up(cluster, nodes, 20_000)
        })
    });
}
