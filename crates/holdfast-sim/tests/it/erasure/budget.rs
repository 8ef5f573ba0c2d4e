//! Whatever the budget promises, the pieces on the disks survive (rule T1).

use holdfast_core::layout::LayoutEdit::{Add, Remove, Update};
use holdfast_core::layout::{CodeFacts, Layout, LayoutChange, LayoutEdit, LayoutRefusal, Losses, Member, QuorumsInUse};
use holdfast_core::types::erasure::Code;
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::ReadError;
use holdfast_core::wire::layout_message::{LayoutReply, LayoutRequest};
use holdfast_core::wire::message::Message;
use holdfast_core::wire::piece_message::PieceRequest;
use holdfast_core::wire::request::Request;

use super::one_chunk::{
    PARTITION, body, chunk, coded, comparing_with, configure, convert, copied, destroy, edit, erase, happens,
    is_at_rest, is_make, on_hosts, piece_request, survives, wait_for_layout, write, write_as, write_copies,
};
use crate::members::{self, MINUTE_MS, edits, replace, wait_minutes};
use crate::one_key::{acknowledged, register_bucket, settled_roles, sloppy_value, stored};
use crate::planted::holds_only_without;
use crate::small_cluster::{PARTITION_BITS, SmallCluster, member, must_hold, node_at, settings};

/// Disk i lies on host i modulo `hosts`. The default is k+2 with N=5, or three copies if k is 0.
fn layout_of(k: u8, disks: usize, hosts: usize) -> Layout {
    let members = (0..disks).map(|at| Member {
        host: format!("h{}", at % hosts),
        ..member(node_at(at).0)
    });
    let layout = Layout::of_disks(members.collect(), PARTITION_BITS);
    match Code::new(k, 2) {
        Some(code) => layout.with_default_code(code).expect("fits").with_raised_default(),
        None => layout,
    }
}

/// A cluster of [`layout_of`] whose autopilot waits a minute, and the chunk's preference list. The spares follow the
/// disks, and lie on the host of the list's first disk.
pub(super) fn rack<const K: u8, const DISKS: usize, const HOSTS: usize, const SPARES: usize>(
    fault: Option<Planted>,
) -> (SmallCluster, [usize; DISKS]) {
    let layout = layout_of(K, DISKS, HOSTS);
    let list = Vec::from_iter(layout.preference_list(PARTITION).map(|node| node.0 as usize - 1));
    let mut cluster = SmallCluster::founded(layout, fault, configure);
    register_bucket(&mut cluster, "bucket", settings(2));
    for at in DISKS..DISKS + SPARES {
        cluster.add_spare();
        let host = format!("h{}", list[0] % HOSTS);
        edit(
            &mut cluster,
            0,
            Update(Member {
                host,
                ..member(node_at(at).0)
            }),
        );
    }
    cluster.change(0, wait_minutes(1)).expect("chosen");
    cluster
        .nodes
        .iter_mut()
        .for_each(|(node, _)| node.set_disk(1 << 30, 100 << 30));
    cluster.pass_ms(10_000);
    (cluster, list.try_into().expect("all disks"))
}

fn is_promise_true(cluster: &SmallCluster, at: usize) -> bool {
    let budget = cluster.nodes[at].0.budget();
    budget.is_exceeded || survives(cluster, budget.durable_disks as u32)
}

#[test]
fn the_figures_of_common_clusters() {
    // The figures are disks, those of them after which writes go on, and hosts.
    for (k, hosts, disks, down, expected) in [
        (0, 1, 1, &[][..], Some([0, 0, 0])),
        (0, 1, 2, &[], Some([1, 0, 0])),
        (0, 1, 3, &[], Some([1, 1, 0])),
        (0, 1, 3, &[0, 1], None),
        (2, 1, 4, &[], Some([2, 1, 0])),
        (2, 1, 4, &[0], Some([1, 0, 0])),
        (2, 2, 4, &[], Some([1, 1, 0])),
        (4, 1, 6, &[], Some([2, 2, 0])),
        (6, 1, 12, &[0, 1], Some([0, 0, 0])),
        (6, 1, 12, &[0, 1, 2], None),
        (0, 3, 12, &[], Some([1, 1, 1])),
        (0, 3, 12, &[0, 3], Some([0, 0, 0])),
        (0, 3, 12, &[0, 1], None),
        (4, 3, 12, &[], Some([2, 2, 1])),
        (4, 3, 12, &[0], Some([1, 1, 0])),
        (4, 3, 12, &[0, 3, 6, 9], Some([0, 0, 0])),
        (4, 3, 12, &[0, 3, 1], None),
        (6, 3, 12, &[], Some([2, 2, 0])),
        (6, 5, 15, &[], Some([2, 2, 1])),
        (3, 5, 5, &[], Some([2, 2, 2])),
    ] {
        let losses = Losses {
            down: down.iter().copied().map(node_at).collect(),
            ..Losses::default()
        };
        let budget = layout_of(k, disks, hosts).budget(&CodeFacts::default(), &losses);
        let figures = (!budget.is_exceeded).then_some([budget.disks, budget.writable_disks, budget.hosts]);
        assert_eq!(
            figures, expected,
            "k={k}, {disks} disks on {hosts} hosts, without {down:?}"
        );
    }
}

/// With five copies on four members, the budget allowed a loss beside a damaged member. The two sound members that were
/// left could not write the damaged key.
#[test]
fn a_damaged_member_counts_for_no_quorum() {
    let facts = CodeFacts {
        damaged: [node_at(0)].into(),
        ..CodeFacts::default()
    };
    let budget = layout_of(2, 4, 4).budget(&facts, &Losses::default());
    assert_eq!([budget.disks, budget.writable_disks, budget.durable_disks], [0, 0, 1]);
}

/// Two nodes of one host are never homes of the same key, but one can stand in beside the other.
#[test]
fn a_lost_stand_in_counts() {
    holds_only_without(
        Planted::OnlyHomesCounted,
        on_hosts::<0, 0, 6, 3>,
        |cluster, [a, b, ..]| {
            let neighbour = (a + 3) % 6;
            cluster.isolate(a);
            cluster.isolate(neighbour);
            cluster.join(a, neighbour);
            write(cluster, a);
            destroy(cluster, a);
            destroy(cluster, neighbour);
            is_promise_true(cluster, b)
        },
    );
}

#[test]
fn a_removed_disk_counts_until_its_pieces_are_rebuilt() {
    holds_only_without(
        Planted::EarlierRemovalForgotten,
        rack::<2, 6, 1, 0>,
        |cluster, [a, b, ..]| {
            write(cluster, a);
            cluster.delay(|_, _, message| is_make(message));
            destroy(cluster, b);
            edit(cluster, a, Remove(node_at(b)));
            holds_until_two_disks_are_promised(cluster, a)
        },
    );
}

/// The chunk has the three fragments that W=2 waits for.
#[test]
fn a_raised_quorum_counts_only_after_the_handover() {
    must_hold(on_hosts::<2, 2, 5, 1>(None), |cluster, [a, b, ..]| {
        write(cluster, a);
        erase(cluster, b);
        cluster.delay(|_, _, message| is_make(message));
        edit(cluster, a, LayoutEdit::default_copies(5));
        holds_until_two_disks_are_promised(cluster, a)
    });
}

/// N was raised from 1 while the only holder of a chunk was leaving. That member sends nothing in a joint layout, but
/// the budget rose as soon as the layout had settled.
#[test]
fn a_raised_quorum_waits_for_a_member_that_was_leaving_already() {
    must_hold(copied::<4>(None), |cluster, [a, b, ..]| {
        let bucket = settings(2).id;
        edit(cluster, b, LayoutEdit::Copies { bucket, from: 3, to: 1 });
        wait_for_layout(cluster, b, is_at_rest);
        write(cluster, a);
        stop_deliveries(cluster);
        for change in [
            LayoutEdit::Drain(node_at(a)),
            LayoutEdit::Copies { bucket, from: 1, to: 3 },
        ] {
            edit(cluster, b, change);
            wait_for_layout(cluster, b, |layout| !layout.is_joint());
        }
        assert!(!survives(cluster, 1));
        let has_held = is_promise_true(cluster, b);
        cluster.loses = |_, _, _| false;
        wait_for_layout(cluster, b, is_at_rest);
        assert_eq!(cluster.nodes[b].0.budget().disks, 1);
        has_held && is_promise_true(cluster, b)
    });
}

/// W was raised and lowered again before the chunks had moved. The joint layout promised a disk, and once it had settled,
/// the removal of that disk was refused for ever.
#[test]
fn settling_a_lowered_quorum_does_not_lower_the_budget() {
    let (mut cluster, [a, b, ..]) = on_hosts::<2, 2, 5, 1>(None);
    write(&mut cluster, a);
    erase(&mut cluster, b);
    cluster.delay(|_, _, message| is_make(message));
    edit(&mut cluster, a, LayoutEdit::default_copies(5));
    wait_for_layout(&mut cluster, a, |layout| !layout.is_joint());
    let (settled, facts) = (cluster.nodes[a].0.layout().clone(), CodeFacts::default());
    let change = edits(&[LayoutEdit::default_copies(3)]);
    let joint = settled.changed(&change, &QuorumsInUse::new()).expect("allowed");
    let disks = [&*settled, &joint, &joint.settled()].map(|layout| layout.budget(&facts, &Losses::default()).disks);
    assert_eq!(disks, [1, 0, 0]);
}

fn holds_until_two_disks_are_promised(cluster: &mut SmallCluster, at: usize) -> bool {
    wait_for_layout(cluster, at, |layout| !layout.is_joint());
    let has_held = is_promise_true(cluster, at);
    cluster.end_delays();
    wait_for_layout(cluster, at, is_at_rest);
    assert_eq!(cluster.nodes[at].0.budget().disks, 2);
    has_held && is_promise_true(cluster, at)
}

/// The holder of the last copy took its handover for done while it could not reach the other homes. The budget was
/// then whole again, before any comparison had made a second copy.
#[test]
fn the_handover_does_not_end_with_a_single_copy() {
    must_hold(copied::<4>(None), |cluster, [a, b, c, d]| {
        write(cluster, a);
        erase(cluster, c);
        cluster.lose_comparisons_of_chunks();
        destroy(cluster, b);
        edit(cluster, a, Remove(node_at(b)));
        wait_for_layout(cluster, a, |layout| !layout.is_joint());
        cluster.isolate(a);
        cluster.pass_ms(4_000);
        cluster.join(a, c);
        cluster.join(a, d);
        wait_for_layout(cluster, a, is_at_rest);
        is_promise_true(cluster, a)
    });
}

/// Without codes, a wiped disk counted again as soon as it had its rows, although its chunks may take days.
#[test]
fn a_wiped_disk_counts_as_lost_until_it_has_its_chunks() {
    must_hold(copied::<3>(None), |cluster, [a, b, c]| {
        write(cluster, a);
        erase(cluster, c);
        cluster.loses = |_, _, message| is_make(message);
        cluster.wipe(b, true);
        cluster.pass_ms(4 * MINUTE_MS);
        assert_eq!(cluster.nodes[b].0.trust(), Trust::Sound);
        let mut has_held = is_promise_true(cluster, a);
        cluster.isolate(a);
        cluster.pass_ms(10_000);
        has_held &= cluster.nodes[c].0.budget().is_exceeded;
        cluster.join(a, c);
        cluster.loses = |_, _, _| false;
        cluster.restart(b);
        cluster.pass_ms(3 * MINUTE_MS);
        has_held && cluster.nodes[a].0.budget().disks == 1 && is_promise_true(cluster, a)
    });
}

/// The budget recovered before the end of a refill was synced. After a power cut and the loss of another disk, the refill
/// waited for that disk, and an operator could remove it only by giving up.
#[test]
fn a_power_cut_does_not_take_back_the_budget_after_a_refill() {
    must_hold(copied::<3>(None), |cluster, [a, b, c]| {
        write(cluster, a);
        cluster.delay(|_, _, message| matches!(message, Message::Piece { .. }));
        cluster.wipe(b, true);
        cluster.pass_ms(4 * MINUTE_MS);
        assert_eq!(cluster.nodes[b].0.trust(), Trust::Sound);
        assert_eq!(cluster.nodes[b].0.budget().disks, 0);
        cluster.stall_disk(b);
        cluster.end_delays();
        cluster.pass_ms(1_500);
        let may_lose_one = cluster.nodes[b].0.budget().disks == 1;
        cluster.isolate(b);
        cluster.cut_power(b);
        cluster.isolate(b);
        cluster.isolate(c);
        cluster.join(a, b);
        cluster.pass_ms(20_000);
        let is_exceeded = cluster.nodes[a].0.budget().is_exceeded;
        cluster.restart(c);
        let has_refilled = |cluster: &SmallCluster| cluster.nodes[a].0.budget().disks == 1;
        assert!(happens(cluster, 10 * MINUTE_MS, has_refilled));
        !(may_lose_one && is_exceeded)
    });
}

/// Read errors outlasted the comparisons of a refill. The sentence then recovered, with one unreadable copy left.
#[test]
fn a_disk_that_cannot_read_what_a_refill_lacks_counts_as_damaged() {
    for index_error in [None, Some(ReadError::Io), Some(ReadError::Corrupt)] {
        must_hold(comparing_with::<0, 0, 3>(), |cluster, [a, b, c]| {
            let is_damaged = |cluster: &SmallCluster| cluster.nodes[a].0.disk_health().has_unreadable_chunks;
            write(cluster, a);
            erase(cluster, c);
            cluster.nodes[a].1.unreadable_entry = index_error.map(|error| (chunk(), error));
            cluster.failing_chunks.extend(index_error.is_none().then_some(a));
            cluster.wipe(b, true);
            cluster.pass_ms(MINUTE_MS);
            let has_refilled = |cluster: &SmallCluster| cluster.nodes[a].0.code_facts().refilling.is_empty();
            assert!(happens(cluster, 10 * MINUTE_MS, has_refilled), "{index_error:?}");
            let has_counted = is_damaged(cluster) && cluster.nodes[a].0.budget().disks == 0;
            cluster.nodes[a].1.unreadable_entry = None;
            cluster.failing_chunks.clear();
            assert!(!survives(cluster, 1));
            assert!(happens(cluster, 10 * MINUTE_MS, |cluster| !is_damaged(cluster)));
            has_counted && survives(cluster, 1)
        });
    }
}

/// A chunk that is too small for a code lies on `a` and `b`. Then `b` is wiped, and `a` goes down when `b` has only its
/// rows back. Returns whether the removal of `a` is refused.
fn keeps_last_holder(cluster: &mut SmallCluster, [a, b, c, _]: [usize; 4]) -> bool {
    write_as(cluster, a, chunk(), body().slice(..4));
    erase(cluster, c);
    cluster.loses = |_, _, message| is_make(message);
    cluster.wipe(b, true);
    cluster.pass_ms(4 * MINUTE_MS);
    assert_eq!(cluster.nodes[b].0.trust(), Trust::Sound);
    destroy(cluster, a);
    cluster.pass_ms(MINUTE_MS);
    assert!(!survives(cluster, 0));
    let removal = cluster.change(c, edits(&[Remove(node_at(a))]));
    matches!(removal, Err(LayoutRefusal::WouldLoseData(_))) && cluster.nodes[c].0.budget().is_exceeded
}

/// With a code, a refill ended without the members that were down, and the budget then allowed their removal.
#[test]
fn a_refill_waits_for_a_member_that_is_down() {
    must_hold(coded::<2, 1, 4>(None), keeps_last_holder);
}

/// Without a code, a removal beyond the budget counted a refilling member as a holder of copies.
#[test]
fn a_removal_counts_a_refilling_member_as_lost() {
    must_hold(copied::<4>(None), keeps_last_holder);
}

fn stop_deliveries(cluster: &mut SmallCluster) {
    cluster.loses = |_, _, message| is_make(message);
}

/// Wipes one of the chunk's two holders. Returns whether the budget stays true until deliveries resume.
fn counts_until_delivery(cluster: &mut SmallCluster, wiped: usize) -> bool {
    assert!(survives(cluster, 1));
    cluster.wipe(wiped, true);
    cluster.pass_ms(6 * MINUTE_MS);
    assert_eq!(cluster.nodes[wiped].0.trust(), Trust::Sound);
    assert!(!survives(cluster, 1));
    let has_held = is_promise_true(cluster, wiped);
    cluster.loses = |_, _, _| false;
    let has_recovered = |cluster: &SmallCluster| cluster.nodes[wiped].0.budget().disks == 1;
    assert!(happens(cluster, 10 * MINUTE_MS, has_recovered));
    has_held && is_promise_true(cluster, wiped)
}

/// The hint is lost with the stand-in, so only a comparison between the homes finds that the chunk has a single copy.
#[test]
fn the_refill_of_a_stand_in_waits_until_the_homes_have_compared() {
    must_hold(comparing_with::<0, 0, 4>(), |cluster, [a, b, c, stand_in]| {
        cluster.isolate(b);
        cluster.isolate(c);
        write(cluster, a);
        stop_deliveries(cluster);
        for (one, other) in [(a, b), (a, c), (b, c), (stand_in, b), (stand_in, c)] {
            cluster.join(one, other);
        }
        counts_until_delivery(cluster, stand_in)
    });
}

/// The homes left the step's partitions to their handovers, which had ended before the chunk was written.
#[test]
fn the_refill_of_a_stand_in_waits_for_the_partitions_of_a_conversion_step() {
    must_hold(comparing_with::<2, 2, 4>(), |cluster, [a, b, c, stand_in]| {
        convert(cluster, a, 0, 0);
        // No further layout is chosen, so the step does not end.
        cluster.delay(
            |_, _, message| matches!(message, Message::Layout { ask, .. } if matches!(**ask, LayoutRequest::Prepare(..))),
        );
        cluster.pass_ms(10_000);
        assert!(cluster.nodes[a].0.layout().is_converting_in(PARTITION));
        cluster.isolate(b);
        cluster.isolate(c);
        write(cluster, a);
        stop_deliveries(cluster);
        for (one, other) in [(a, b), (a, c), (b, c), (stand_in, b), (stand_in, c)] {
            cluster.join(one, other);
        }
        // The homes catch up with each other before the disk is lost.
        cluster.pass_ms(5_000);
        counts_until_delivery(cluster, stand_in)
    });
}

#[test]
fn a_refill_waits_for_a_hint_that_is_owed_to_another_home() {
    must_hold(comparing_with::<0, 0, 4>(), |cluster, [a, b, c, stand_in]| {
        cluster.isolate(b);
        cluster.isolate(c);
        write(cluster, a);
        stop_deliveries(cluster);
        for (one, other) in [(a, b), (a, c), (b, c), (stand_in, b), (stand_in, c)] {
            cluster.join(one, other);
        }
        counts_until_delivery(cluster, a)
    });
}

/// The homes reported their comparisons before the hint reached them, so the refill ended without the chunk.
#[test]
fn a_refill_includes_what_a_hint_brings_to_another_home() {
    let (mut cluster, [a, b, c, stand_in]) = copied::<4>(None);
    let cluster = &mut cluster;
    cluster.isolate(b);
    cluster.isolate(c);
    write(cluster, a);
    stop_deliveries(cluster);
    for (one, other) in [(a, b), (a, c), (b, c), (stand_in, b), (stand_in, c)] {
        cluster.join(one, other);
    }
    cluster.pass_ms(MINUTE_MS);
    assert!(counts_until_delivery(cluster, a));
    erase(cluster, b);
    erase(cluster, c);
    assert!(survives(cluster, 0));
}

#[test]
fn a_refill_waits_for_a_stray() {
    must_hold(comparing_with::<2, 1, 4>(), |cluster, [a, _, c, _]| {
        write_copies(cluster, a);
        stop_deliveries(cluster);
        erase(cluster, c);
        counts_until_delivery(cluster, a)
    });
}

/// Comparisons skipped the fragments of the old code, so the refill ended with only k of them left.
#[test]
fn a_refill_waits_for_a_stripe_that_is_not_converted_yet() {
    must_hold(comparing_with::<2, 1, 4>(), |cluster, [a, ..]| {
        write(cluster, a);
        // Reads are lost as well, or the other holders would make their new fragments, and compare those.
        cluster.loses =
            |_, _, message| piece_request(message).is_some_and(|ask| !matches!(ask, PieceRequest::Compared));
        convert(cluster, a, 3, 1);
        counts_until_delivery(cluster, a)
    });
}

#[test]
fn a_refill_waits_for_a_draining_member() {
    must_hold(comparing_with::<0, 0, 4>(), |cluster, [a, b, c, _]| {
        write(cluster, a);
        stop_deliveries(cluster);
        erase(cluster, c);
        edit(cluster, a, LayoutEdit::Drain(node_at(b)));
        wait_for_layout(cluster, a, |layout| !layout.is_joint());
        counts_until_delivery(cluster, a)
    });
}

/// In the joint layout of a further change, a former home reported its comparison. That skips the chunks of which it is
/// no home, so the budget returned while it had the only copy.
#[test]
fn a_refill_waits_for_a_former_home_during_the_next_change() {
    must_hold(comparing_with::<0, 0, 5>(), |cluster, [a, b, c, _, e]| {
        write(cluster, a);
        stop_deliveries(cluster);
        erase(cluster, c);
        edit(cluster, b, LayoutEdit::Drain(node_at(a)));
        wait_for_layout(cluster, b, |layout| !layout.is_joint());
        cluster.wipe(b, true);
        cluster.pass_ms(4 * MINUTE_MS);
        assert_eq!(cluster.nodes[b].0.trust(), Trust::Sound);
        // The new homes cannot fill, so the next layout stays joint.
        cluster.loses = |_, _, message| {
            is_make(message)
                || matches!(message, Message::Layout { ask, .. } if matches!(**ask, LayoutRequest::Digests(..)))
        };
        edit(cluster, b, LayoutEdit::Drain(node_at(e)));
        cluster.pass_ms(6 * MINUTE_MS);
        assert!(cluster.nodes[b].0.layout().is_joint() && !survives(cluster, 1));
        let has_held = is_promise_true(cluster, b);
        cluster.loses = |_, _, _| false;
        let has_recovered = |cluster: &SmallCluster| cluster.nodes[b].0.budget().disks == 1;
        assert!(happens(cluster, 10 * MINUTE_MS, has_recovered));
        has_held && is_promise_true(cluster, b)
    });
}

/// A draining member lost its disk, so it had nothing to hand over. It left, and the budget forgot the loss.
#[test]
fn a_lost_disk_counts_after_its_draining_member_has_left() {
    must_hold(comparing_with::<0, 0, 4>(), |cluster, [a, b, c, _]| {
        write(cluster, a);
        cluster.loses = |_, _, message| is_make(message) || piece_request(message) == Some(&PieceRequest::Compared);
        erase(cluster, c);
        edit(cluster, a, LayoutEdit::Drain(node_at(b)));
        wait_for_layout(cluster, a, |layout| !layout.is_joint());
        cluster.wipe(b, true);
        let has_left = |cluster: &SmallCluster| cluster.nodes[a].0.layout().role(node_at(b)).is_none();
        assert!(happens(cluster, 10 * MINUTE_MS, has_left));
        assert!(!survives(cluster, 1));
        let has_held = is_promise_true(cluster, a);
        cluster.loses = |_, _, _| false;
        wait_for_layout(cluster, a, is_at_rest);
        assert_eq!(cluster.nodes[a].0.budget().disks, 1);
        has_held && is_promise_true(cluster, a)
    });
}

/// The layout of [`layout_of`], with a spare on the first host.
fn with_spare(k: u8, disks: usize, hosts: usize) -> Layout {
    let spare = Member {
        host: "h0".into(),
        ..member(node_at(disks).0)
    };
    let join = edits(&[LayoutEdit::Join(spare, String::new())]);
    layout_of(k, disks, hosts)
        .changed(&join, &QuorumsInUse::new())
        .expect("valid")
}

/// The sentence ignored a spare with hints while it was up, but the spare counted as a loss once its host was down.
#[test]
fn the_promised_hosts_may_be_lost_with_their_spares() {
    for (k, hosts) in [(0, 3), (3, 5)] {
        let (layout, spare) = (with_spare(k, hosts, hosts), node_at(hosts));
        let facts = CodeFacts {
            stray_holders: [spare].into(),
            ..CodeFacts::default()
        };
        assert_eq!(layout.budget(&facts, &Losses::default()).hosts, 1);
        let losses = Losses {
            down: [node_at(0), spare].into(),
            ..Losses::default()
        };
        assert!(!layout.budget(&facts, &losses).is_exceeded);
    }
}

/// The budget counted two of three homes, although a row with W=4 of five makes writes wait for all three.
#[test]
fn a_quorum_above_the_majority_counts_while_n_changes() {
    for (w, disks) in [(3, 1), (4, 0)] {
        let mut row = settings(w);
        (row.n, row.r) = (5, 3);
        let (bucket, from) = (row.id, row.n);
        let change = edits(&[LayoutEdit::Copies { bucket, from, to: 3 }]);
        let layout = layout_of(0, 5, 5)
            .changed(&change, &QuorumsInUse::new())
            .expect("valid");
        let facts = CodeFacts {
            buckets: vec![row],
            ..CodeFacts::default()
        };
        let budget = layout.budget(&facts, &Losses::default());
        assert_eq!([budget.disks, budget.durable_disks], [disks, 1], "W={w}");
    }
}

/// The budget ignored the old homes of a layout that gives up, although rounds need all three that are left of four.
#[test]
fn giving_up_promises_no_further_loss() {
    let change = LayoutChange {
        gives_up: true,
        ..edits(&[Remove(node_at(0)), replace(0, 4)])
    };
    let layout = with_spare(2, 4, 4)
        .changed(&change, &QuorumsInUse::new())
        .expect("valid");
    let budget = layout.budget(&CodeFacts::default(), &Losses::default());
    assert_eq!([budget.disks, budget.hosts, budget.durable_disks], [0, 0, 1]);
}

fn four_settled_nodes() -> (SmallCluster, [usize; 4]) {
    let mut cluster = SmallCluster::new(4);
    let roles = settled_roles(&mut cluster);
    (cluster, roles.try_into().expect("four members"))
}

/// Leaves an acknowledged record on home A and stand-in D alone. No connection drops, so no member has a reason to catch up.
fn write_beside_two_slow_homes(cluster: &mut SmallCluster, [a, b, c, _]: [usize; 4]) {
    cluster.delay(move |_, to, message| [b, c].contains(&to) && matches!(message, Message::Write(_)));
    cluster.begin(1, a, Request::Put(sloppy_value("new", 2)));
    cluster.pass_ms(MINUTE_MS);
    acknowledged(cluster.answer());
    assert_eq!(record_holders(cluster), 1);
}

fn record_holders(cluster: &SmallCluster) -> usize {
    (0..cluster.nodes.len())
        .filter_map(|at| stored(cluster, at, "k"))
        .count()
}

/// The record must be on two disks by the time that the budget promises one again.
fn is_record_copied_before_budget_returns(cluster: &mut SmallCluster, at: usize) -> bool {
    let promises = |count| move |cluster: &SmallCluster| cluster.nodes[at].0.budget().durable_disks == count;
    assert!(happens(cluster, MINUTE_MS, promises(0)));
    assert!(happens(cluster, 10 * MINUTE_MS, promises(1)));
    record_holders(cluster) >= 2
}

/// A stand-in lost its disk with a hint. Its refill ended before the homes had compared, with the record on one disk.
#[test]
fn a_refill_waits_for_the_records_of_a_lost_stand_in() {
    must_hold(four_settled_nodes(), |cluster, roles @ [a, .., d]| {
        write_beside_two_slow_homes(cluster, roles);
        cluster.delay(|_, _, _| false);
        cluster.wipe(d, true);
        is_record_copied_before_budget_returns(cluster, a)
    });
}

/// A joining member was a stand-in, became a spare again, and lost its disk. The budget ignored that loss, although
/// only one copy of the record was left.
#[test]
fn a_refill_waits_for_the_records_of_a_lost_spare() {
    let (mut cluster, [a, b, c, spare]) = (members::cluster(3, 1, None), [0, 1, 2, 3]);
    cluster.loses_comparisons = true;
    // Without the members' reports, the joint layout cannot settle.
    cluster.loses = |_, _, message| {
        matches!(
            message,
            Message::LayoutReply {
                result: Ok(LayoutReply::Report(_)),
                ..
            }
        )
    };
    // The founders are so much larger that they stay the homes of the key.
    let enlarge = |at| {
        Update(Member {
            capacity_bytes: 1_000,
            ..member(node_at(at).0)
        })
    };
    cluster
        .change(a, edits(&[enlarge(a), enlarge(b), enlarge(c), Add(node_at(spare))]))
        .expect("chosen");
    cluster.delay(move |_, to, message| [b, c].contains(&to) && matches!(message, Message::Write(_)));
    cluster.begin(1, a, Request::Put(sloppy_value("new", 2)));
    cluster.pass_ms(MINUTE_MS);
    acknowledged(cluster.answer());
    edit(&mut cluster, a, LayoutEdit::Cancel);
    cluster.wipe(spare, true);
    cluster.delay(|_, _, _| false);
    cluster.loses_comparisons = false;
    cluster.loses = |_, _, _| false;
    assert_eq!(record_holders(&cluster), 1);
    assert!(is_record_copied_before_budget_returns(&mut cluster, a));
}

/// A stand-in with a hint was removed. The handover ended before the homes had compared, with the record on one disk.
#[test]
fn a_removal_waits_for_the_records_of_a_lost_stand_in() {
    must_hold(four_settled_nodes(), |cluster, roles @ [a, .., d]| {
        write_beside_two_slow_homes(cluster, roles);
        cluster.isolate(d);
        cluster.delay(|_, _, message| matches!(message, Message::Compare { .. }));
        edit(cluster, a, Remove(node_at(d)));
        cluster.pass_ms(MINUTE_MS);
        cluster.delay(|_, _, _| false);
        cluster.nodes[a].0.budget().durable_disks == 0 && is_record_copied_before_budget_returns(cluster, a)
    });
}
