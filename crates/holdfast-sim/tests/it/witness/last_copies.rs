//! A chunk has only two copies beside a witness, so one that is counted wrongly is the last but one, or the last.
//! Most of these stories play a counter-example of the model `witness`, and name its fault (rules E6, W3).
//!
//! Where each server has one disk, the number of a machine is also that of its node.

use holdfast_core::bodies::placement::chunk_partition;
use holdfast_core::layout::Layout;
use holdfast_core::layout::LayoutEdit::{AcceptSingleCopies, Drain, Remove};
use holdfast_core::types::erasure::{Piece, PieceId};
use holdfast_core::wire::layout_message::LayoutRequest;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::piece_message::PieceRequest;
use holdfast_core::wire::request::Answer;
use holdfast_store::MemoryStore;
use holdfast_store::memory::StoreEvent;

use super::{
    FIRST, HOSTS, OBJECTS, SECOND, WITNESS, change, chunk_of, chunk_write, cut, happens, lie_on, links_of, mend,
    must_come_to_lie_on, must_read, must_regain_budget, pieces, servers, started, write,
};
use crate::members::{MINUTE_MS, replace};
use crate::small_cluster::{PARTITION_BITS, SmallCluster, member, node_at};

fn is_make(message: &Message) -> bool {
    matches!(message, Message::Piece { ask, .. } if matches!(**ask, PieceRequest::Make(..)))
}

fn is_proposal(message: &Message) -> bool {
    matches!(message, Message::Layout { ask, .. } if matches!(**ask, LayoutRequest::Prepare(..) | LayoutRequest::Accept(..)))
}

/// Lets a copy rot on the first node, and drains all other nodes. The second one holds the only intact copy.
fn drain_down_to_rotten_copy(mut cluster: SmallCluster) {
    write(&mut cluster, &[0, 1], OBJECTS);
    let id = chunk_of(OBJECTS.start);
    let copy = PieceId::of_copy(chunk_partition(&cluster.layout, id), id);
    let holders = |cluster: &SmallCluster| {
        Vec::from_iter((0..cluster.nodes.len()).filter(|at| cluster.nodes[*at].1.has_piece(copy)))
    };
    assert_eq!(holders(&cluster), [0, 1]);
    assert!(cluster.nodes[0].1.corrupt_piece(copy));

    // While the remaining home is not asked to read its copy, nothing else finds the rot, and the drain must wait.
    cluster.delay(|_, _, message| is_make(message));
    let drains = Vec::from_iter((1..cluster.nodes.len()).map(|at| Drain(node_at(at))));
    change(&mut cluster, 0, &drains);
    let has_settled = |cluster: &SmallCluster| !cluster.nodes[0].0.layout().is_joint();
    assert!(happens(&mut cluster, MINUTE_MS, has_settled));
    cluster.pass_ms(15_000);
    assert_eq!(holders(&cluster), [1]);
    assert_eq!(cluster.nodes[0].0.piece_stats().missing, 0);

    cluster.end_delays();
    let is_alone = |cluster: &SmallCluster| cluster.nodes[0].0.layout().members().len() == 1;
    assert!(happens(&mut cluster, 2 * MINUTE_MS, is_alone));
    assert_eq!(holders(&cluster), [0]);
    must_read(&mut cluster, 0, OBJECTS);
}

/// The remaining server confirmed a rotten copy from its index, and the drained one dropped the intact copy. A witness
/// serves only beside two members, so it is drained together with the server.
#[test]
fn a_drained_server_keeps_its_copy_until_the_other_has_replaced_a_rotten_one() {
    drain_down_to_rotten_copy(servers([1, 1], None).0);
}

/// The same loss needed no witness.
#[test]
fn a_drained_member_of_two_keeps_its_copy_until_the_other_has_replaced_a_rotten_one() {
    drain_down_to_rotten_copy(started(Layout::new(vec![member(1), member(2)], PARTITION_BITS), None));
}

/// `ConfirmationOutlivesDisk`: the first server confirms its copy, and loses its disk before the second has made one.
#[test]
fn the_witness_keeps_its_copy_if_a_server_is_wiped_after_it_has_confirmed() {
    let (mut cluster, machines) = servers([1, 1], None);
    cut(&mut cluster, &links_of(&machines, SECOND));
    write(&mut cluster, &[FIRST], 0..1);
    cluster.delay(|_, to, message| to == SECOND && is_make(message));
    cluster.join(SECOND, WITNESS);
    // The witness asks a home to make its copy only after all homes have said what they hold.
    assert!(happens(&mut cluster, MINUTE_MS, |cluster| !cluster.delayed.is_empty()));
    assert!(lie_on(&cluster, &machines, 0..1, &[FIRST, WITNESS]));

    cluster.isolate(FIRST);
    cluster.nodes[FIRST].1 = MemoryStore::new();
    cluster.start_alone(FIRST, true);
    cluster.end_delays();
    cluster.pass_ms(30_000);
    assert!(lie_on(&cluster, &machines, 0..1, &[SECOND, WITNESS]));

    mend(&mut cluster, &links_of(&machines, FIRST));
    must_regain_budget(&mut cluster, SECOND);
    must_come_to_lie_on(&mut cluster, &machines, 0..1, &[FIRST, SECOND]);
    must_read(&mut cluster, FIRST, 0..1);
}

/// `RefillSkipsWrites`: the witness confirms a chunk and loses its disk. The first server completes the write much later,
/// so a comparison of the servers at the start of the refill would find nothing.
#[test]
fn a_refill_waits_for_the_writes_that_the_lost_disk_has_confirmed() {
    let (mut cluster, machines) = servers([1, 1], None);
    cluster.loses = |_, to, message| to == SECOND && matches!(message, Message::WriteChunk { .. });
    cluster.stall_chunks(FIRST, |event| matches!(event, StoreEvent::ChunkWritten(..)));
    cluster.deadline_ms = 50_000;
    cluster.begin(1, FIRST, chunk_write(0));
    let is_on_witness = |cluster: &SmallCluster| lie_on(cluster, &machines, 0..1, &[WITNESS]);
    assert!(happens(&mut cluster, 30_000, is_on_witness));

    cluster.wipe(WITNESS, true);
    cluster.pass_ms(15_000);
    assert_eq!(cluster.answers(), []);
    cluster.resume_chunks();
    assert_eq!(cluster.answer(), Answer::ChunkWritten);
    // The write goes on offering the chunk to the second server until its deadline.
    cluster.pass_ms(MINUTE_MS);
    assert!(lie_on(&cluster, &machines, 0..1, &[FIRST]));

    cluster.loses = |_, _, _| false;
    must_regain_budget(&mut cluster, FIRST);
    assert!(lie_on(&cluster, &machines, 0..1, &[FIRST, SECOND]));
}

/// `SingleCopyOnUncoveredServer`: the absent server returns during a write that needs one copy, and that the other server
/// does not answer. The budget counts the returned server as lost, and would let an operator wipe it.
#[test]
fn a_server_that_returns_during_a_write_does_not_get_its_single_copy() {
    let (mut cluster, machines) = servers([1, 2], None);
    let (absent, witness) = (&machines[SECOND], machines[WITNESS][0]);
    cluster.nodes[witness].1.set_nearly_full(true);
    cut(&mut cluster, &links_of(&machines, SECOND));
    let accept = AcceptSingleCopies(absent.iter().copied().map(node_at).collect());
    change(&mut cluster, 0, &[accept]);
    // The server adopts this layout before the write, and the layout that ends single copies is never chosen.
    cluster.delay(|_, _, message| is_proposal(message));
    for at in absent {
        cluster.join(*at, witness);
        cluster.pass_ms(5_000);
        cluster.part(*at, witness);
    }

    cluster.loses = |_, to, message| to == 0 && matches!(message, Message::WriteChunk { .. });
    // The chunk is sent again every 5 s, so the usual deadline would end with the second repetition.
    cluster.deadline_ms = 30_000;
    cluster.begin(1, witness, chunk_write(0));
    absent.iter().for_each(|at| cluster.join(*at, witness));
    cluster.pass_ms(7_000);
    let coordinator = &cluster.nodes[witness].0;
    assert_eq!(coordinator.layout().uncovered_members().len(), absent.len());
    assert!(absent.iter().all(|at| coordinator.is_up(node_at(*at))));
    assert_eq!((cluster.answers(), pieces(&cluster, &machines, 0)), (vec![], vec![]));

    cluster.loses = |_, _, _| false;
    assert_eq!(cluster.answer(), Answer::ChunkWritten);
    assert_eq!(pieces(&cluster, &machines, 0), [(FIRST, Piece::Copy)]);
}

/// `WitnessReplacedWithoutHandover`: the witness is the home of no chunk, but is destroyed with the second copies of some.
#[test]
fn the_budget_returns_after_a_new_witness_only_when_both_servers_have_every_chunk() {
    let (mut cluster, mut machines) = servers([1, 1], None);
    let spare = cluster.nodes.len();
    cluster.add_spare_through(FIRST, HOSTS[WITNESS], true);
    cluster.pass_ms(10_000);
    cluster.isolate(SECOND);
    write(&mut cluster, &[FIRST], OBJECTS);
    assert!(lie_on(&cluster, &machines, OBJECTS, &[FIRST, WITNESS]));

    cluster.isolate(WITNESS);
    machines[WITNESS] = vec![spare];
    cluster.lose_comparisons_of_chunks();
    mend(&mut cluster, &links_of(&machines, SECOND));
    cluster.pass_ms(30_000);
    assert!(lie_on(&cluster, &machines, OBJECTS, &[FIRST]));

    change(
        &mut cluster,
        FIRST,
        &[Remove(node_at(WITNESS)), replace(WITNESS, spare)],
    );
    must_regain_budget(&mut cluster, FIRST);
    assert!(lie_on(&cluster, &machines, OBJECTS, &[FIRST, SECOND]));
}
