//! A chunk is called short only if it is, and then its intact fragments move before their holder leaves (rules E7, U2).

use holdfast_core::layout::LayoutEdit::{CancelConversion, Drain};
use holdfast_core::types::erasure::Piece;
use holdfast_core::types::event::ClusterEvent;
use holdfast_core::types::garbage::GcRequest;
use holdfast_core::wire::layout_message::LayoutReply;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::piece_message::{MakeOutcome, PieceReply, PieceRequest};
use holdfast_core::wire::request::{Answer, ReadFault, Request};

use super::one_chunk::{
    blind_read, body, coded, commit, convert, copied, edit, erase, fragment, happens, holdings, is_at_rest,
    is_in_place, is_make, is_read, is_write, piece_request, pieces, wait_for, write, write_copies,
};
use super::reads::forge;
use crate::small_cluster::{SmallCluster, key, must_hold, node_at};

/// Delays the surveys of `reader` to these members. No report arrives either, so the step of a conversion
/// stays open.
fn delay_surveys(cluster: &mut SmallCluster, reader: usize, members: [usize; 3], delays_makes: bool) {
    cluster.delay(move |from, to, message| match message {
        Message::LayoutReply { result, .. } => matches!(result, Ok(LayoutReply::Report(_))),
        _ if is_make(message) => delays_makes,
        _ => {
            let is_survey = matches!(piece_request(message), Some(PieceRequest::Survey { .. }));
            is_survey && from == reader && members.contains(&to)
        }
    });
}

/// During a conversion to 4+2, the new homes answer a reader before they make their fragments. The old homes
/// have not answered yet, but have dropped their copies, and hold only three fragments.
fn miss_the_pieces_once(cluster: &mut SmallCluster, [a, b, c, .., reader]: [usize; 7]) {
    write(cluster, a);
    cluster.delay(|_, _, message| is_make(message));
    convert(cluster, a, 4, 2);
    cluster.pass_ms(3_000);
    delay_surveys(cluster, reader, [a, b, c], true);
    cluster.begin(1, reader, Request::ReadChunk(blind_read()));
    delay_surveys(cluster, reader, [a, b, c], false);
    cluster.deliver_delayed();
    wait_for(cluster, |cluster| !holdings(cluster).concat().contains(&Piece::Copy));
}

#[test]
fn a_reader_finds_a_chunk_that_is_converted_during_its_survey() {
    must_hold(copied::<7>(None), |cluster, roles| {
        miss_the_pieces_once(cluster, roles);
        cluster.end_delays();
        cluster.answer() == Answer::ChunkRead(body())
    });
}

/// In the second pass the old homes answer before they make their copies again, and the others after they have
/// dropped their fragments.
#[test]
fn a_reader_finds_a_chunk_that_is_converted_back_during_its_second_survey() {
    must_hold(copied::<7>(None), |cluster, roles| {
        let [a, _, _, d, e, f, reader] = roles;
        miss_the_pieces_once(cluster, roles);
        delay_surveys(cluster, reader, [d, e, f], false);
        cluster.deliver_delayed();
        edit(cluster, a, CancelConversion);
        wait_for(cluster, |cluster| {
            [d, e, f].iter().all(|home| pieces(cluster, *home).is_empty())
        });
        assert_eq!(cluster.answers(), [], "the reader is still waiting");
        cluster.end_delays();
        cluster.answer() == Answer::ChunkRead(body())
    });
}

#[test]
fn a_reader_waits_for_a_fragment_that_is_being_written() {
    must_hold(coded::<2, 2, 4>(None), |cluster, [a, b, c, d]| {
        cluster.stall_chunks(d, is_write);
        write(cluster, a);
        [b, c].into_iter().for_each(|home| erase(cluster, home));
        cluster.begin(1, a, Request::ReadChunk(blind_read()));
        cluster.pass_ms(200);
        cluster.resume_chunks();
        cluster.answer() == Answer::ChunkRead(body())
    });
}

/// Leaves one fragment of the chunk, and drains its home. Returns whether the drain ends.
fn is_drained_with_short_chunk(cluster: &mut SmallCluster, [a, b, c, _]: [usize; 4]) -> bool {
    [b, c].into_iter().for_each(|home| erase(cluster, home));
    let answer = cluster.ask(b, Request::ReadChunk(blind_read()));
    assert_eq!(answer, Answer::ReadFailed(ReadFault::Lost));
    edit(cluster, b, Drain(node_at(a)));
    happens(cluster, 30_000, |cluster| is_at_rest(cluster.nodes[b].0.layout()))
}

#[test]
fn the_rest_of_a_failed_upload_holds_up_no_drain() {
    must_hold(coded::<2, 1, 4>(None), |cluster, roles| {
        write(cluster, 0);
        let is_drained = is_drained_with_short_chunk(cluster, roles);
        assert!(!cluster.events.contains(&ClusterEvent::ChunkShort { of: key("k") }));
        is_drained
    });
}

/// Two homes are asked for their fragments of a short chunk while a member is away. Returns how many pieces each of them
/// counts as missing after that member's return.
fn missing_after_return(is_last_piece_lost: bool) -> [u64; 2] {
    let (mut cluster, [a, b, c, away]) = coded::<2, 2, 4>(None);
    write(&mut cluster, a);
    for home in [away, b, c] {
        erase(&mut cluster, home);
        // Only a start brings the fingerprints up to date.
        cluster.restart(home);
        cluster.isolate(away);
    }
    let missing = |cluster: &SmallCluster| [b, c].map(|home| cluster.nodes[home].0.piece_stats().missing);
    cluster.pass_ms(60_000);
    assert_eq!(missing(&cluster), [1, 1], "the absent member may have a fragment");
    if is_last_piece_lost {
        erase(&mut cluster, a);
    }
    [a, b, c].into_iter().for_each(|other| cluster.join(away, other));
    cluster.pass_ms(30_000);
    missing(&cluster)
}

/// Nobody asked the homes again, so they counted as lost disks until the sweep, and the status said that the cluster
/// could afford no loss.
#[test]
fn the_rest_of_a_failed_upload_stops_counting_as_a_loss_once_all_members_are_back() {
    assert_eq!(missing_after_return(false), [0, 0]);
}

#[test]
fn a_chunk_that_no_holder_can_report_keeps_counting_as_a_loss() {
    assert_eq!(missing_after_return(true), [1, 1]);
}

/// The last two fragments of a chunk rot, and a third home asks for them while a member is away. Returns how many pieces
/// the three count as missing after that member's return.
fn missing_after_rot(is_committed: bool) -> [u64; 3] {
    let (mut cluster, [a, b, c, away]) = coded::<2, 2, 4>(None);
    write(&mut cluster, a);
    if is_committed {
        commit(&mut cluster, a);
    }
    assert!(cluster.nodes[a].1.corrupt_piece(fragment(2, 2, 0)));
    assert!(cluster.nodes[b].1.corrupt_piece(fragment(2, 2, 1)));
    for home in [away, c] {
        erase(&mut cluster, home);
        cluster.restart(home);
        cluster.isolate(away);
    }
    let missing = |cluster: &SmallCluster| [a, b, c].map(|home| cluster.nodes[home].0.piece_stats().missing);
    cluster.pass_ms(60_000);
    assert_eq!(missing(&cluster), [1, 1, 1], "the absent member may have a fragment");
    [a, b, c].into_iter().for_each(|other| cluster.join(away, other));
    cluster.pass_ms(60_000);
    missing(&cluster)
}

/// A member whose piece had rotted did not count as a holder, so the status warned of a missing piece until a restart.
#[test]
fn the_holders_of_rotten_pieces_report_their_chunk_only_if_an_object_names_it() {
    assert_eq!(missing_after_rot(false), [0, 0, 0]);
    assert_eq!(missing_after_rot(true), [1, 1, 0]);
}

#[test]
fn a_short_chunk_of_an_object_is_reported_and_its_fragment_moves() {
    let (mut cluster, roles) = coded::<2, 1, 4>(None);
    write(&mut cluster, 0);
    commit(&mut cluster, 0);
    assert!(is_drained_with_short_chunk(&mut cluster, roles));
    assert!(cluster.events.contains(&ClusterEvent::ChunkShort { of: key("k") }));
    // The drained member deletes nothing because of a survey.
    assert_eq!(pieces(&cluster, roles[0]).len(), 1);
    assert_eq!(pieces(&cluster, roles[3]), pieces(&cluster, roles[0]));
}

/// A client repeated a failed write while the answers to a home's last survey were on their way. The home called the
/// chunk short although it held its new fragment, and the object was reported as lost.
#[test]
fn a_chunk_that_is_written_again_during_the_last_survey_is_not_short() {
    let (mut cluster, [a, b, c, d]) = coded::<2, 1, 4>(None);
    write(&mut cluster, d);
    erase(&mut cluster, b);
    erase(&mut cluster, c);
    cluster.delay(|_, _, message| {
        matches!(message, Message::PieceReply { reply, .. } if matches!(**reply, PieceReply::Survey { pass: 2, .. }))
    });
    edit(&mut cluster, b, Drain(node_at(a)));
    wait_for(&mut cluster, |cluster| !cluster.delayed.is_empty());
    write(&mut cluster, d);
    commit(&mut cluster, d);
    cluster.end_delays();
    wait_for(&mut cluster, |cluster| is_at_rest(cluster.nodes[b].0.layout()));
    assert!(!cluster.events.contains(&ClusterEvent::ChunkShort { of: key("k") }));
    assert!(is_in_place(&cluster, b));
}

/// A write fell back to copies while a home awaited the last answer to its survey. The holders of the copies then asked
/// that home for its fragment, heard that the chunk was short, and never asked again.
#[test]
fn a_survey_that_has_missed_the_copies_of_later_askers_is_repeated() {
    let (mut cluster, [_, b, c, d, e]) = coded::<3, 1, 5>(None);
    write(&mut cluster, e);
    [b, c, d].into_iter().for_each(|home| erase(&mut cluster, home));
    cluster.delay(move |from, to, message| {
        let Message::PieceReply { reply, .. } = message else {
            return false;
        };
        // Failed reads void the survey's first pass, so the third is the last of the two that it needs.
        (from, to) == (e, d) && matches!(**reply, PieceReply::Survey { pass: 3, .. })
    });
    // Only a start brings the fingerprints up to date.
    cluster.restart(d);
    wait_for(&mut cluster, |cluster| !cluster.delayed.is_empty());
    write_copies(&mut cluster, e);
    cluster.pass_ms(2_000);
    cluster.delay(|_, _, message| {
        matches!(message, Message::PieceReply { reply, .. } if matches!(**reply, PieceReply::Made(_, MakeOutcome::Short)))
    });
    cluster.deliver_delayed();
    assert!(cluster.delayed.is_empty(), "the chunk was called short");
    commit(&mut cluster, e);
    assert!(happens(&mut cluster, 10_000, |cluster| is_in_place(cluster, e)));
}

/// A home rightly called the chunk of a failed write short. The client repeated the write and stored its object before
/// the homes of the key were asked, so a readable object was reported as lost.
#[test]
fn a_chunk_that_is_written_again_after_its_survey_is_not_reported() {
    let (mut cluster, [a, b, c, d]) = coded::<2, 1, 4>(None);
    write(&mut cluster, d);
    erase(&mut cluster, b);
    erase(&mut cluster, c);
    cluster.delay(|_, _, message| {
        matches!(
            message,
            Message::GcRequest {
                ask: GcRequest::Named(_),
                ..
            }
        )
    });
    edit(&mut cluster, b, Drain(node_at(a)));
    wait_for(&mut cluster, |cluster| !cluster.delayed.is_empty());
    write(&mut cluster, d);
    commit(&mut cluster, d);
    cluster.end_delays();
    wait_for(&mut cluster, |cluster| is_at_rest(cluster.nodes[b].0.layout()));
    assert!(!cluster.events.contains(&ClusterEvent::ChunkShort { of: key("k") }));
    assert!(is_in_place(&cluster, b));
}

/// A home rebuilt its fragment after an I/O error, and called the chunk short because the other fragments were too few.
/// A drained member then reported the object as lost.
#[test]
fn a_fragment_with_an_io_error_makes_no_chunk_short() {
    let (mut cluster, [a, b, c, d]) = coded::<2, 1, 4>(None);
    write(&mut cluster, d);
    commit(&mut cluster, d);
    erase(&mut cluster, b);
    cluster.failing_chunks = vec![a];
    assert!(!is_read(&mut cluster, d));
    edit(&mut cluster, b, Drain(node_at(c)));
    cluster.pass_ms(30_000);
    assert!(!cluster.events.contains(&ClusterEvent::ChunkShort { of: key("k") }));
    cluster.failing_chunks.clear();
    wait_for(&mut cluster, |cluster| is_at_rest(cluster.nodes[b].0.layout()));
    assert!(is_in_place(&cluster, b));
}

/// I/O errors made a chunk unreadable while its upload was under way. No record named it yet, so the conversion ended
/// without it, and the budget counted on copies that did not exist.
#[test]
fn io_errors_hold_up_a_conversion_although_no_object_names_the_chunk_yet() {
    let (mut cluster, [a, b, c, d]) = coded::<2, 1, 4>(None);
    write(&mut cluster, d);
    cluster.failing_chunks = vec![a, b];
    convert(&mut cluster, c, 0, 0);
    assert!(!happens(&mut cluster, 60_000, |cluster| is_at_rest(
        cluster.nodes[c].0.layout()
    )));
    commit(&mut cluster, d);
    cluster.failing_chunks.clear();
    wait_for(&mut cluster, |cluster| is_at_rest(cluster.nodes[c].0.layout()));
    assert!(is_in_place(&cluster, c));
}

/// A home's codec was faulty while an upload was under way. The holders took the chunk for the unreadable rest of a
/// failed upload, and the conversion ended without it.
#[test]
fn a_faulty_codec_holds_up_a_conversion_although_no_object_names_the_chunk_yet() {
    let (mut cluster, [a, _, c, d]) = coded::<2, 1, 4>(None);
    write(&mut cluster, d);
    erase(&mut cluster, a);
    cluster.has_faulty_codec = true;
    convert(&mut cluster, c, 0, 0);
    let has_ended = |cluster: &SmallCluster| is_at_rest(cluster.nodes[c].0.layout());
    assert!(!happens(&mut cluster, 60_000, has_ended));
    commit(&mut cluster, d);
    cluster.has_faulty_codec = false;
    wait_for(&mut cluster, has_ended);
    assert!(is_in_place(&cluster, c));
}

/// Old copies brought back k fragments of a collected chunk, and one of them was wrong.
#[test]
fn an_unreadable_chunk_holds_up_a_conversion_only_if_an_object_names_it() {
    for is_named in [false, true] {
        let (mut cluster, [a, b, c, d]) = coded::<2, 2, 4>(None);
        write(&mut cluster, a);
        if is_named {
            commit(&mut cluster, a);
        }
        forge(&mut cluster, d, fragment(2, 2, 3));
        erase(&mut cluster, a);
        erase(&mut cluster, b);
        convert(&mut cluster, a, 0, 0);
        let has_ended = happens(&mut cluster, 60_000, |cluster| is_at_rest(cluster.nodes[a].0.layout()));
        assert_eq!(has_ended, !is_named);
        assert_eq!([a, b, c, d].map(|at| pieces(&cluster, at).len()), [0, 0, 1, 1]);
    }
}
