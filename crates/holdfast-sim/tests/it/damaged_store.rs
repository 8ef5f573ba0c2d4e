//! Members whose store finds a damaged journal at its start (rules R1, R3). Missing segments are in `erasure`.

use holdfast_core::types::condition::WriteCondition;
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::request::{Answer, Get, Put, PutValue, Request, WantedBodies, WriteFault};
use holdfast_sim::damaged_store::lose_rows;

use crate::members::MINUTE_MS;
use crate::one_key::{must_put, register_bucket, value};
use crate::planted::holds_only_without;
use crate::small_cluster::{SmallCluster, collect_soon, key, settings};

fn three_nodes(fault: Option<Planted>) -> (SmallCluster, [usize; 3]) {
    let mut cluster = SmallCluster::configured(3, fault, collect_soon);
    register_bucket(&mut cluster, "bucket", settings(2));
    (cluster, [0, 1, 2])
}

fn put(name: &str) -> Put {
    Put {
        settings: settings(2),
        key: key(name),
        ..value(name)
    }
}

fn take_lock() -> Put {
    Put {
        condition: Some(Box::new(WriteCondition::absent())),
        ..put("lock")
    }
}

/// Whether the object exists. `None`: the read fails.
fn exists(cluster: &mut SmallCluster, at: usize, name: &str) -> Option<bool> {
    let get = Get {
        settings: settings(2),
        key: key(name),
        r: None,
        bodies: WantedBodies::Newest,
        version: None,
    };
    match cluster.ask(at, Request::Get(get)) {
        Answer::Got(got) => Some(got.record.visible().is_some()),
        _ => None,
    }
}

/// With C stopped, clients put one key, deleted another, and won a condition. Then A and B stopped, and one bit of A's
/// journal flipped. A took that for a torn tail, so A and C together denied all three writes.
#[test]
fn a_damaged_journal_denies_no_write_while_the_other_holder_is_down() {
    holds_only_without(Planted::DamageTakenForCrash, three_nodes, |cluster, [a, b, c]| {
        must_put(cluster, 1, a, put("deleted"));
        cluster.settle();
        cluster.stop(c);
        let intact = cluster.nodes[a].1.clone();
        let deletion = Put {
            value: PutValue::Deletion,
            ..put("deleted")
        };
        for (id, write) in (2..).zip([put("new"), deletion, take_lock()]) {
            must_put(cluster, id, a, write);
        }
        cluster.stop(a);
        cluster.stop(b);
        lose_rows(&mut cluster.nodes[a].1, &intact, cluster.fault);
        cluster.start_alone(a, true);
        cluster.restart_alone(c);
        cluster.join(a, c);
        // A refill from C alone must not end, however long B stays away.
        for (id, wait_ms) in [(10, 10_000), (11, 5 * MINUTE_MS)] {
            cluster.pass_ms(wait_ms);
            for at in [a, c] {
                if exists(cluster, at, "new").is_some() || exists(cluster, at, "deleted").is_some() {
                    return false;
                }
            }
            if !matches!(cluster.ask_as(id, c, Request::Put(take_lock())), Answer::WriteFailed(_)) {
                return false;
            }
        }
        cluster.restart(b);
        cluster.pass_ms(5 * MINUTE_MS);
        assert_eq!(cluster.nodes[a].0.trust(), Trust::Sound);
        cluster.stop(b);
        let second = cluster.ask_as(20, c, Request::Put(take_lock()));
        matches!(second, Answer::WriteFailed(error) if matches!(error.fault, WriteFault::Unmet(_)))
            && exists(cluster, a, "new") == Some(true)
            && exists(cluster, a, "deleted") == Some(false)
    });
}
