//! Answers members' requests to vote on a new layout, and to move rows and chunks after one (rules L2, L3, L5).

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::layout::{Layout, MemberRole};
use crate::replica::chunks::keys::parse_chunk_key;
use crate::replica::layouts::HandoverStage;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::rows::copies::MissingBody;
use crate::replica::rows::moved::{HiddenRows, load_for_moved_row, load_page};
use crate::replica::serve::moved::{lacks_row, load_for_offered_row, take_moved};
use crate::replica::step::{About, Step};
use crate::types::bucket::Copies;
use crate::types::disk_class::DiskClass;
use crate::types::erasure::PieceId;
use crate::types::fingerprint::Digest;
use crate::types::ids::{NodeId, Partition};
use crate::types::storage::{Space, WriteSeq};
use crate::wire::LEVEL_OF_0_6;
use crate::wire::layout_message::{LayoutReply, LayoutReport, LayoutRequest};
use crate::wire::load::{KeyRows, Load};
use crate::wire::message::{ComparisonSubject, Message, OpId, RangeRows, Refusal};
use crate::wire::request::WantedBodies;

/// Sends a request about the layout to a member. A request to this node is served directly.
pub(crate) fn ask_about_layout(step: &mut ReplicaStep<'_>, member: NodeId, op: OpId, ask: LayoutRequest) {
    if member == step.me() {
        serve_layout(step, member, op, &ask);
    } else {
        step.send(member, Message::Layout { op, ask: Box::new(ask) }, About::default());
    }
}

pub(super) fn serve_layout(step: &mut ReplicaStep<'_>, from: NodeId, op: OpId, ask: &LayoutRequest) {
    let is_vote = matches!(ask, LayoutRequest::Prepare(_) | LayoutRequest::Accept(..));
    let may_vote = step.layouts().has_vote_back();
    let result = match ask {
        LayoutRequest::Adopt(layout) => return step.layouts_mut().store(layout),
        LayoutRequest::Half(lost) => {
            let result = agree_on_half(step, lost);
            return step.reply(from, Message::LayoutReply { op, result });
        }
        _ if step.disk_mut().refuses_more() => Err(Refusal::Overloaded),
        _ if step.disk().abstains() && !(is_vote && may_vote) => Err(Refusal::Abstains),
        LayoutRequest::Report => Ok(LayoutReply::Report(layout_report(step))),
        LayoutRequest::Prepare(ballot) => Ok(LayoutReply::Vote(step.layouts_mut().vote_on_layout(*ballot, None))),
        LayoutRequest::Accept(ballot, layout) => Ok(LayoutReply::Vote(
            step.layouts_mut().vote_on_layout(*ballot, Some(layout)),
        )),
        LayoutRequest::Digests(space, cursor) => {
            digests_to_fill(step, from, *space, &cursor.to).map(LayoutReply::Digests)
        }
        LayoutRequest::Fetch(space, wanted) => step.rows_mut().read_moved(*space, &wanted.rows).map(LayoutReply::Rows),
        LayoutRequest::Lacks(what, offered) => lacking(step, *what, &offered.rows).map(LayoutReply::Lacking),
        LayoutRequest::Merge(rows) => take_moved(step, rows, MissingBody::Refused).map(|()| LayoutReply::Merged),
        LayoutRequest::Turn(bytes) => Ok(LayoutReply::Wait(step.layouts_mut().book_turn(*bytes))),
    };
    // Release 0.5.0 repeats a fetch whose reply waits for the limit of the uplink, and would never get its rows (rule Z4).
    if matches!(ask, LayoutRequest::Fetch(..)) && !step.membership().is_known_to_have(from, LEVEL_OF_0_6) {
        step.io_mut().class = DiskClass::Client;
    }
    let seq = match result {
        Err(_) | Ok(LayoutReply::Digests(_) | LayoutReply::Rows(_) | LayoutReply::Wait(_)) => WriteSeq(0),
        Ok(_) => step.io().storage.last_write(),
    };
    step.disk_mut()
        .reply_when_synced(seq, from, Message::LayoutReply { op, result });
}

/// Agrees to serve reads as part of a machine's surviving half, without the `lost` disks, if that is safe (rule T5).
fn agree_on_half(step: &ReplicaStep<'_>, lost: &[NodeId]) -> Result<LayoutReply, Refusal> {
    let (layout, accepted) = (step.layout(), step.layouts().vote().accepted.as_ref());
    // If this member has voted for a next layout, the lost disks may have adopted it and taken writes on their own.
    let may_have_missed_writes = accepted.is_some_and(|(_, next)| {
        !step.disk().trust().is_confirmed() || layout.may_be_outrun_in(next, |node| step.is_up(node))
    });
    let has_lost_voter = layout.voters().any(|voter| lost.contains(&voter));
    let may_be_outdated = has_lost_voter && (may_have_missed_writes || step.layouts().is_behind());
    let sees_same_half = step.membership().lost_half(step.layout()).as_deref() == Some(lost);
    if sees_same_half && !may_be_outdated && step.disk().is_fit_for_half() {
        Ok(LayoutReply::Half(step.disk().trust().is_confirmed()))
    } else {
        Err(Refusal::Abstains)
    }
}

/// The rows that must be loaded before [`serve_layout`] runs.
pub(super) fn load_for_layout_request(step: &ReplicaStep<'_>, from: NodeId, ask: &LayoutRequest) -> Load {
    match ask {
        &LayoutRequest::Digests(space, ref cursor) => {
            let args = (step.buckets().homes(), from, step.me(), space, cursor.to.clone());
            Load::scan(args, |&(ref homes, from, me, space, ref first), loader| {
                let is_wanted =
                    |partition, id| is_filled_by(&homes.layout, from, me, partition, homes.registry.known_n(id));
                load_page(loader, space, first, is_wanted);
            })
        }
        LayoutRequest::Fetch(space, wanted) => {
            let of_row = |(key, _): &(Vec<u8>, _)| load_for_moved_row(*space, key, KeyRows::read(WantedBodies::All));
            wanted.rows.iter().map(of_row).collect()
        }
        LayoutRequest::Lacks(ComparisonSubject::Rows(space), offered) => {
            let of_row = |(key, digest): &(Vec<u8>, Digest)| load_for_offered_row(step, *space, key, *digest);
            offered.rows.iter().map(of_row).collect()
        }
        LayoutRequest::Lacks(ComparisonSubject::Chunks, offered) => {
            let chunks = offered.rows.iter().filter_map(|(key, _)| parse_chunk_key(key));
            chunks.map(|(partition, id)| Load::chunk(partition, id)).collect()
        }
        LayoutRequest::Merge(rows) => rows.load(),
        _ => Load::NONE,
    }
}

fn layout_report(step: &ReplicaStep<'_>) -> LayoutReport {
    // Copies are dropped only after the salvage that completes this member's rows. A removal must not wait (rule U2).
    let awaits_salvage = step.disk().has_unsalvaged_rows() && step.layout().with_role(MemberRole::Gone).is_empty();
    LayoutReport {
        promised: step.layouts().vote().promised,
        is_choosing: step.layouts().is_choosing(),
        copies: step.buckets().copies_in_use().into_iter().collect(),
        is_filled: step.disk().sources_to_fill_from().is_empty()
            && !step.layouts().must_read_own_copies()
            && !awaits_salvage,
        has_handed_over: step.layouts().handover() == HandoverStage::Done
            && step.hints().index().partitions().is_empty(),
    }
}

/// Whether `member`, as a new home, must copy a bucket's partition from `source`. True if the bucket's N is unknown.
pub(crate) fn is_filled_by(
    layout: &Layout,
    member: NodeId,
    source: NodeId,
    partition: Partition,
    n: Option<Copies>,
) -> bool {
    n.is_none_or(|n| layout.must_fill(member, partition, n) && layout.old_list(partition, n).contains(&source))
}

pub(super) fn digests_to_fill(
    step: &ReplicaStep<'_>,
    member: NodeId,
    space: Space,
    from: &[u8],
) -> Result<RangeRows, Refusal> {
    let is_wanted =
        |partition, id| is_filled_by(step.layout(), member, step.me(), partition, step.buckets().known_n(id));
    let hidden = if step.layout().gives_up() {
        HiddenRows::Skip
    } else {
        HiddenRows::Fail
    };
    Ok(step.rows().page_of_rows(space, from, hidden, is_wanted)?)
}

fn lacking(
    step: &mut ReplicaStep<'_>,
    what: ComparisonSubject,
    offered: &[(Vec<u8>, Digest)],
) -> Result<Vec<bool>, Refusal> {
    let changing: BTreeSet<_> = step.chunks().changing().collect();
    let lacks = |(key, digest): &(Vec<u8>, Digest)| match what {
        ComparisonSubject::Rows(space) => Ok(lacks_row(step, space, key, *digest)),
        ComparisonSubject::Chunks => {
            let (partition, id) = parse_chunk_key(key).ok_or(Refusal::Malformed)?;
            // A chunk that is being written or removed counts as missing, and so does one with known damage.
            Ok(changing.contains(&(partition, id))
                || step.chunks().pieces().is_damaged(PieceId::of_copy(partition, id))
                || !matches!(step.chunks().header(partition, id), Ok(Some(_))))
        }
    };
    offered.iter().map(lacks).collect()
}
