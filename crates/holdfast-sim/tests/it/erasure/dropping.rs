//! A stray is dropped only when all homes have confirmed their own pieces under one stamp (rule E6). So a chunk
//! survives as many lost disks at every moment of a move as before it.

use holdfast_core::layout::LayoutEdit::{CancelConversion, Drain, Remove};
use holdfast_core::types::erasure::Piece;
use holdfast_core::types::invariant::DeletionCheck;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::Storage;
use holdfast_core::wire::layout_message::LayoutRequest;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::piece_message::{MakeOutcome, PieceReply};
use holdfast_store::memory::StoreEvent;

use super::one_chunk::{
    coded, convert, copied, destroy, edit, erase, fragment, happens, holdings, is_at_rest, is_in_place, is_make,
    is_write, keeps_surviving, pieces, survives, tamper, wait_for, wait_for_layout, write, write_copies,
};
use crate::members::wait_minutes;
use crate::planted::{holds_only_without, is_saved_by};
use crate::small_cluster::{SmallCluster, node_at};

#[test]
fn copies_stay_while_one_home_lacks_its_fragment() {
    is_saved_by(
        DeletionCheck::Stray,
        Planted::DropAtWriteQuorum,
        copied::<4>,
        |cluster, [a, .., d]| {
            write(cluster, a);
            cluster.delay(move |_, to, message| to == d && is_make(message));
            convert(cluster, a, 2, 2);
            !happens(cluster, 90_000, |cluster| !survives(cluster, 2))
        },
    );
}

#[test]
fn a_copy_does_not_confirm_a_fragment() {
    holds_only_without(Planted::ConfirmAnyPiece, copied::<4>, |cluster, [a, ..]| {
        write(cluster, a);
        convert(cluster, a, 2, 2);
        keeps_surviving(cluster, 2)
    });
}

#[test]
fn a_fragment_is_confirmed_only_once_it_is_synced() {
    holds_only_without(Planted::ConfirmUnsynced, copied::<4>, |cluster, [a, .., d]| {
        write(cluster, a);
        cluster.stall_chunks(d, is_write);
        convert(cluster, a, 2, 2);
        keeps_surviving(cluster, 2)
    });
}

#[test]
fn a_fragment_that_is_known_to_be_damaged_is_not_confirmed() {
    let (mut cluster, [a, .., d]) = coded::<2, 2, 4>(None);
    write(&mut cluster, a);
    assert!(cluster.nodes[d].1.corrupt_piece(fragment(2, 2, 3)));
    cluster.nodes[d].1.set_full(true);
    cluster.repair(d);
    wait_for(&mut cluster, |cluster| cluster.nodes[d].0.piece_stats().missing == 1);
    write_copies(&mut cluster, a);
    assert!(keeps_surviving(&mut cluster, 2));
}

/// The conversion is cancelled while one home's disk is still removing its copy.
#[test]
fn a_copy_that_is_being_removed_is_not_confirmed() {
    holds_only_without(Planted::ConfirmWhileDropping, copied::<4>, |cluster, [a, b, c, _]| {
        write(cluster, a);
        cluster.stall_chunks(a, |event| matches!(event, StoreEvent::ChunksRemoved(..)));
        convert(cluster, a, 2, 2);
        wait_for(cluster, |cluster| {
            let is_removing = cluster.nodes[a].1.chunk_ops_pending().next().is_some();
            is_removing && [b, c].iter().all(|home| !pieces(cluster, *home).contains(&Piece::Copy))
        });
        edit(cluster, a, CancelConversion);
        cluster.pass_ms(10_000);
        cluster.resume_chunks();
        keeps_surviving(cluster, 2)
    });
}

#[test]
fn copies_stay_while_a_slot_is_empty() {
    is_saved_by(
        DeletionCheck::Stray,
        Planted::EmptySlotConfirms,
        coded::<2, 2, 4>,
        |cluster, [a, .., d]| {
            destroy(cluster, d);
            edit(cluster, a, Remove(node_at(d)));
            wait_for_layout(cluster, a, is_at_rest);
            write_copies(cluster, a);
            keeps_surviving(cluster, 2)
        },
    );
}

/// The newcomer to slot 1 still holds fragment 0 from an earlier layout, which the home of slot 0 lacks. If the
/// leaving member dropped fragment 1, the newcomer's disk would take two of three fragments along.
#[test]
fn a_fragment_stays_until_all_homes_have_theirs() {
    let fault = Planted::DropWhenOwnPieceMoved;
    holds_only_without(fault, coded::<2, 1, 4>, |cluster, [a, b, _, newcomer]| {
        write(cluster, a);
        let moved = cluster.nodes[a].1.piece(fragment(2, 1, 0)).expect("written").clone();
        tamper(cluster, newcomer, |store, token| {
            store.write_piece(token, moved.header, moved.body);
        });
        erase(cluster, a);
        cluster.delay(move |_, to, message| to == a && is_make(message));
        edit(cluster, a, Drain(node_at(b)));
        !happens(cluster, 90_000, |cluster| !survives(cluster, 1))
    });
}

fn is_confirmation(message: &Message) -> bool {
    let Message::PieceReply { reply, .. } = message else {
        return false;
    };
    match &**reply {
        PieceReply::Confirmed(digests) => digests.iter().any(Option::is_some),
        reply => matches!(reply, PieceReply::Made(_, MakeOutcome::Confirmed(_))),
    }
}

/// The holder of the last copy of a fallback waits for one confirmation of a fragment. Meanwhile the bucket
/// converts to copies, and the other members drop their fragments if that holder confirms its copy.
/// Returns whether the chunk survives two lost disks once the confirmation has arrived.
fn survives_late_confirmation(cluster: &mut SmallCluster, [a, b, c, d]: [usize; 4], is_behind: bool) -> bool {
    // The first node proposes the steps of a conversion, so it is never behind.
    let holder = if a == 0 { b } else { a };
    cluster.delay(move |from, to, message| (from, to) == (d, holder) && is_confirmation(message));
    write_copies(cluster, c);
    wait_for(cluster, |cluster| {
        holdings(cluster).concat().len() == 5 && !cluster.delayed.is_empty()
    });
    let is_withheld = move |to, message: &Message| {
        let Message::Layout { ask, .. } = message else {
            return false;
        };
        let has_step = matches!(&**ask, LayoutRequest::Adopt(layout) | LayoutRequest::Accept(_, layout)
            if layout.has_conversion_step());
        is_behind && to == holder && has_step
    };
    cluster.delay(move |from, to, message| {
        (from, to) == (d, holder) && matches!(message, Message::PieceReply { .. }) || is_withheld(to, message)
    });
    convert(cluster, c, 0, 0);
    happens(cluster, 4_000, |cluster| pieces(cluster, d).is_empty());
    cluster.delay(move |_, to, message| is_withheld(to, message));
    cluster.deliver_delayed();
    keeps_surviving(cluster, 2)
}

#[test]
fn confirmations_of_an_earlier_layout_do_not_count() {
    is_saved_by(
        DeletionCheck::Stray,
        Planted::ConfirmationsKept,
        coded::<2, 2, 4>,
        |cluster, roles| survives_late_confirmation(cluster, roles, false),
    );
}

#[test]
fn a_member_with_an_older_layout_confirms_nothing() {
    holds_only_without(Planted::CodeOutsideLayout, coded::<2, 2, 4>, |cluster, roles| {
        survives_late_confirmation(cluster, roles, true)
    });
}

/// A pass waited for its first rows while the layout changed. It marked their partition as asleep, and was abandoned
/// before it had heard the homes. The strays then stayed until a member returned, or the next sweep.
#[test]
fn a_pass_that_a_new_layout_ends_leaves_no_partition_asleep() {
    let (mut cluster, [a, b, ..]) = coded::<2, 1, 4>(None);
    write_copies(&mut cluster, a);
    cluster.hang_reads(a);
    cluster.pass_ms(1_500);
    let stamp = cluster.change(b, wait_minutes(30)).expect("chosen");
    wait_for_layout(&mut cluster, a, |layout| layout.stamp() == stamp);
    assert!(pieces(&cluster, a).contains(&Piece::Copy));
    cluster.release_reads();
    assert!(happens(&mut cluster, 10_000, |cluster| is_in_place(cluster, a)));
}
