//! A salvage brings back a record that only removed disks have, and never one that was deleted since (rule R6).

use holdfast_core::layout::LayoutChange;
use holdfast_core::layout::LayoutEdit::Remove;
use holdfast_core::node::Input;
use holdfast_core::salvage::{OldRecordWalk, OldSource};
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Put, PutValue};
use holdfast_core::wire::salvage::{SalvageOffer, SalvageOutcome};

use crate::members::{MINUTE_MS, edits};
use crate::one_key::{must_put, read, register_bucket, settled_roles, stored, value};
use crate::small_cluster::{SmallCluster, collect_soon, must_hold, node_at, settings};

/// Longer than the nodes need to erase a tombstone.
const FORGOTTEN_MS: u64 = 100 * MINUTE_MS;

/// Two of five nodes are given up with the only copies of `k`. Returns one of them, and a node that is left.
fn lost_write() -> (SmallCluster, [usize; 2]) {
    let mut cluster = SmallCluster::configured(5, None, collect_soon);
    register_bucket(&mut cluster, "bucket", settings(2));
    let [a, b, c, ..] = settled_roles(&mut cluster)[..] else {
        unreachable!("five nodes")
    };
    [a, b].into_iter().for_each(|home| cluster.part(home, c));
    must_put(&mut cluster, 1, a, value("lost"));
    for home in [a, b] {
        cluster.isolate(home);
        cluster.freeze(home);
    }
    cluster.pass_ms(MINUTE_MS);
    let change = LayoutChange {
        gives_up: true,
        ..edits(&[Remove(node_at(a)), Remove(node_at(b))])
    };
    cluster.change(c, change).expect("chosen");
    cluster.pass_ms(10 * MINUTE_MS);
    assert!(read(&mut cluster, c, 3).is_empty());
    (cluster, [a, c])
}

/// Offers the record of `k` with its body, and returns the outcome.
fn salvage(cluster: &mut SmallCluster, [old, at]: [usize; 2]) -> SalvageOutcome {
    let sources = [OldSource::new(&cluster.nodes[old].1, cluster.layout.clone())];
    let mut offer = OldRecordWalk::new(&sources).next().expect("a record");
    assert!(OldSource::add_bodies(&sources, &mut offer));
    let offer = Box::new(SalvageOffer::Record(offer));
    cluster.feed(at, Input::Salvage(ClientToken(1), offer));
    cluster.pass_ms(MINUTE_MS);
    cluster.salvaged.take().expect("an outcome")
}

fn delete_and_forget(cluster: &mut SmallCluster, at: usize) {
    let deletion = Put {
        value: PutValue::Deletion,
        ..value("")
    };
    must_put(cluster, 2, at, deletion);
    cluster.pass_ms(FORGOTTEN_MS);
    assert_eq!(stored(cluster, at, "k"), None);
}

#[test]
fn a_lost_write_returns_once() {
    let (mut cluster, roles @ [_, at]) = lost_write();
    assert_eq!(salvage(&mut cluster, roles), SalvageOutcome::StoredRecord);
    assert_eq!(read(&mut cluster, at, 3), ["lost"]);
    assert_eq!(salvage(&mut cluster, roles), SalvageOutcome::Unneeded);
}

#[test]
fn a_lost_write_stays_out_after_a_deletion_whose_tombstone_is_erased() {
    must_hold(lost_write(), |cluster, roles @ [_, at]| {
        delete_and_forget(cluster, at);
        salvage(cluster, roles);
        read(cluster, at, 3).is_empty()
    });
}

/// The salvage has decided rightly, but its writes arrive after the key was deleted and forgotten.
#[test]
fn a_late_write_of_a_salvage_brings_nothing_back() {
    must_hold(lost_write(), |cluster, roles @ [_, at]| {
        cluster.delay(|_, _, message| matches!(message, Message::Write(_)));
        assert_eq!(salvage(cluster, roles), SalvageOutcome::Undecided);
        let late = std::mem::take(&mut cluster.delayed);
        assert!(!late.is_empty());
        cluster.end_delays();
        delete_and_forget(cluster, at);
        cluster.delayed = late;
        cluster.deliver_delayed();
        read(cluster, at, 3).is_empty()
    });
}
