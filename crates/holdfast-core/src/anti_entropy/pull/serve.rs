//! Serves a member's offer of records, or its fetch of some (rule A3).

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::anti_entropy::AntiEntropyStep;
use crate::anti_entropy::pull::PullOp;
use crate::replica::hints::Role;
use crate::replica::parts::Parts;
use crate::replica::rows::moved::MOVED_BYTES_MAX;
use crate::replica::step::Step;
use crate::types::context::{Causality, Context};
use crate::types::ids::NodeId;
use crate::types::place::Place;
use crate::wire::layout_message::MovedRows;
use crate::wire::load::{KeyRows, Load};
use crate::wire::message::{Message, OpId, RecordCopy};
use crate::wire::pull_message::{PullReply, PullRequest};
use crate::wire::request::WantedBodies;

/// The rows that must be loaded before [`serve_pull`] runs.
pub(crate) fn load_for_pull(ask: &PullRequest) -> Load {
    let of_key = |(place, _): &(Place, Context)| Load::key(place, KeyRows::read(WantedBodies::All));
    match ask {
        PullRequest::Offer(_) => Load::NONE,
        PullRequest::Fetch(wanted) => wanted.iter().map(of_key).collect(),
    }
}

pub(crate) fn serve_pull(step: &mut AntiEntropyStep<'_>, from: NodeId, op: OpId, ask: PullRequest) {
    let wanted = match ask {
        PullRequest::Offer(records) => return PullOp::spawn(step, from, (from, op), records),
        PullRequest::Fetch(wanted) => wanted,
    };
    // The member defers this node's comparison meanwhile, so a repair on demand counts each fetch as progress.
    let now_us = step.now().mono_us;
    step.anti_entropy.repair.comparison_progressed(from, now_us);
    let (mut fetched, mut room_bytes) = (MovedRows::default(), MOVED_BYTES_MAX);
    for (place, known) in wanted {
        fetched.key_count += 1;
        if let Some(copy) = read_unknown_part(step, &place, &known) {
            room_bytes = room_bytes.saturating_sub(copy.bytes());
            fetched.records.push((place, copy));
        }
        if room_bytes == 0 {
            break;
        }
    }
    let reply = Box::new(PullReply::Records(fetched));
    step.reply(from, Message::PullReply { op, reply });
}

/// This node's record or hint of a key, with the bodies that a copy with the context `known` cannot have. `None` if
/// that copy is newer. Equal contexts do not prove equal records, because an amendment adds no dot.
fn read_unknown_part(step: &AntiEntropyStep<'_>, place: &Place, known: &Context) -> Option<RecordCopy> {
    let role = match step.buckets().is_home(place.partition, place.bucket) {
        // An unconfirmed disk may be an old copy, whose records must not reach the other homes (rule S1).
        _ if !step.disk().trust().is_confirmed() => return None,
        Some(true) => Role::Home,
        _ => Role::StandIn(Vec::new()),
    };
    let record = step.hints().read_held(place, &role).ok()??.record;
    if known.compare(record.context()) == Causality::After {
        return None;
    }
    let unknown = record.siblings().iter().filter(|sibling| !sibling.is_covered_by(known));
    let bodies = step.rows().read_bodies_in(role.held().bodies(), place, unknown).ok()?;
    Some(RecordCopy { record, bodies })
}
