//! Answers the other nodes: what a home does with a coordinator's message.
//!
//! The functions here have no state. They combine the parts of the replica. `write.rs` stores records and
//! uploads, `layout.rs` and `moved.rs` serve changes of the layout, and `garbage.rs`, `replaced.rs` and `tombstones.rs` answer
//! collectors. Reads are answered here and in `testimony.rs`, and `loads.rs` names the rows that each request reads.

pub(crate) mod garbage;
pub(crate) mod layout;
pub(crate) mod loads;
pub(crate) mod moved;
pub(crate) mod replaced;
mod testimony;
pub(crate) mod tombstones;
pub(crate) mod write;

use alloc::boxed::Box;

use crate::layout::MemberRole;
use crate::replica::garbage::erasure_log::recollect;
use crate::replica::hints::Role;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::serve::garbage::serve_gc_request;
use crate::replica::serve::layout::serve_layout;
use crate::replica::serve::loads::versions_read;
use crate::replica::serve::write::{serve_mend, serve_write, serve_write_multipart};
use crate::replica::step::Step;
use crate::types::fingerprint::Digest;
use crate::types::ids::NodeId;
use crate::types::place::Place;
use crate::types::record::Record;
use crate::types::reserved::{LOCK_READ, PAST_DAMAGE, RECALL_READ, SALVAGE_READ};
use crate::wire::format::record::record_digest;
use crate::wire::message::{Envelope, Message, ReadResult, RecordCopy, Refusal};
use crate::wire::request::WantedBodies;

/// Answers a member's request. Replies to this node's own operations do not come here.
pub(crate) fn serve(step: &mut ReplicaStep<'_>, from: NodeId, envelope: Envelope) {
    let settings_version = envelope.header.settings_version;
    let is_salvage = envelope.header.request == SALVAGE_READ;
    let is_past_damage = envelope.header.request == PAST_DAMAGE;
    let is_before_lock = envelope.header.request == LOCK_READ && must_know_lock(step);
    match envelope.message {
        Message::Announce { op, said } => step.disk_mut().serve_announce(from, op, &said),
        Message::Write(write) if is_past_damage => serve_mend(step, from, &write, settings_version),
        Message::Write(write) => serve_write(step, from, &write, settings_version),
        Message::Layout { op, ask } => serve_layout(step, from, op, &ask),
        Message::Round { op, ask } => step.acceptor_mut().serve_round(from, op, &ask, &envelope.header),
        Message::Read {
            op,
            place,
            known,
            bodies,
            to_merge,
            versions,
        } => {
            let may_speak = if to_merge {
                step.disk().refuse_if_unconfirmed()
            } else if is_before_lock && !step.buckets().knows_lock(place.bucket, settings_version) {
                Err(Refusal::SettingsChanged)
            } else {
                step.disk().refuse_read(place.partition, place.bucket, is_salvage)
            };
            let result = may_speak.and_then(|()| match versions {
                Some(question) => {
                    step.rows().refuse_if_role_unknown(place.partition, place.bucket)?;
                    let read = versions_read(step, &place, &question, known, bodies);
                    let shown = step.rows_mut().show_versions(&read)?;
                    Ok(shown.map_or(ReadResult::Same, ReadResult::Versions))
                }
                None if envelope.header.request == RECALL_READ => serve_recall(step, &place, bodies),
                None if is_past_damage => serve_recall_past_damage(step, &place),
                None => serve_read(step, &place, known, bodies),
            });
            if matches!(result, Err(Refusal::Damaged)) {
                note_damaged_read(step, place, to_merge);
            }
            let reply = Message::ReadReply { op, result };
            if is_before_lock {
                // Sync before answering, so that a power cut cannot make this node forget the bucket's object lock.
                let seq = step.io().storage.last_write();
                step.disk_mut().reply_when_synced(seq, from, reply);
            } else {
                step.reply(from, reply);
            }
        }
        Message::List { op, walk, shards } => {
            let result = shards
                .iter()
                .map(|cursor| {
                    step.disk().refuse_read(cursor.partition, walk.bucket, is_salvage)?;
                    step.rows().refuse_if_role_unknown(cursor.partition, walk.bucket)?;
                    step.rows_mut().serve_walk(&walk, cursor)
                })
                .collect();
            step.reply(from, Message::ListReply { op, result });
        }
        Message::WriteMultipart { op, .. } if step.disk_mut().refuses_more() => {
            let result = Err(Refusal::Overloaded);
            step.reply(from, Message::WriteMultipartReply { op, result });
        }
        Message::WriteMultipart { op, rows, check_open } => {
            match serve_write_multipart(step, &rows, check_open, settings_version) {
                Ok(_) if step.disk().abstains() => {
                    let result = Err(Refusal::Abstains);
                    step.reply(from, Message::WriteMultipartReply { op, result });
                }
                Ok(seq) => {
                    step.disk_mut()
                        .reply_when_synced(seq, from, Message::WriteMultipartReply { op, result: Ok(()) })
                }
                Err(refusal) => step.reply(
                    from,
                    Message::WriteMultipartReply {
                        op,
                        result: Err(refusal),
                    },
                ),
            }
        }
        Message::ReadMultipart { op, ranges, count_max } => {
            let result = step.rows().read_multipart_as_home(&ranges, count_max);
            step.reply(from, Message::ReadMultipartReply { op, result });
        }
        Message::Count { op, bucket, partitions } => {
            let result = step.rows_mut().count_in(bucket, &partitions);
            step.reply(from, Message::CountReply { op, result });
        }
        Message::GcRequest { op, ask } => serve_gc_request(step, from, op, &ask),
        Message::Find { op, to, dead } => {
            let route = step.membership().route_reply(step.config(), to, &dead);
            step.reply(from, Message::FindReply { op, route });
        }
        // Other messages never arrive here, because the node passes them to higher layers.
        _ => {}
    }
}

/// A spare need not know a bucket's object lock settings, because its copy counts for no quorum.
fn must_know_lock(step: &ReplicaStep<'_>) -> bool {
    step.layout().role(step.me()) != Some(MemberRole::Spare)
}

/// A repair's own read starts no further repair, or two damaged homes would keep each other busy. The damage counts all
/// the same (rule R5), and the next comparison begins its repair. The key is noted here because a missing body or an
/// undecodable record fails no read of the disk, so `WatchedStorage` does not see it.
fn note_damaged_read(step: &mut ReplicaStep<'_>, place: Place, is_for_repair: bool) {
    if !is_for_repair {
        repair_own_copy(step, &place);
    } else if step.buckets().is_home(place.partition, place.bucket) != Some(false) {
        step.io_mut().follow_ups.damaged_keys.push(place);
    }
}

/// Has a home repair a copy that a read has found damaged. Only that home can replace it (rule D2).
pub(crate) fn repair_own_copy(step: &mut ReplicaStep<'_>, place: &Place) {
    if step.buckets().is_home(place.partition, place.bucket) != Some(false) {
        step.io_mut().follow_ups.read_repairs.push(place.clone());
    }
}

/// Recalls a key of which this member has a damaged copy. An unreadable record is reported as none. A home also begins
/// to repair its copy, which cannot start a loop, because no repair sends this request.
fn serve_recall_past_damage(step: &mut ReplicaStep<'_>, place: &Place) -> Result<ReadResult, Refusal> {
    repair_own_copy(step, place);
    match serve_recall(step, place, WantedBodies::None) {
        Err(Refusal::Damaged) => Ok(ReadResult::Recalled(Box::new(recollect(step, place, Record::new())))),
        recalled => recalled,
    }
}

/// The `checked` bodies are read but not sent, so that the asking member learns of their damage.
fn serve_recall(step: &ReplicaStep<'_>, place: &Place, checked: WantedBodies) -> Result<ReadResult, Refusal> {
    let record = match serve_read(step, place, None, checked)? {
        ReadResult::Copy(copy) => copy.record,
        _ => Record::new(),
    };
    Ok(ReadResult::Recalled(Box::new(recollect(step, place, record))))
}

fn serve_read(
    step: &ReplicaStep<'_>,
    place: &Place,
    known: Option<Digest>,
    wanted: WantedBodies,
) -> Result<ReadResult, Refusal> {
    let is_home = || step.buckets().is_home(place.partition, place.bucket);
    let has_hint =
        step.hints().index().are_of(place.partition) && is_home() != Some(true) && step.hints().read(place)?.is_some();
    // A former home's hint is newer than its leftover row, but a new home's row may be newer than its hint.
    let row = step.rows().read_copy_and_digest(place)?;
    if has_hint && row.is_some() && is_home().is_none() {
        return Err(Refusal::Abstains);
    }
    let (role, copy, digest) = match row.filter(|_| !has_hint) {
        Some((copy, digest)) => (Role::Home, copy.record, digest),
        // A stand-in's hint answers like a copy (rule Q3).
        None => match step.hints().read(place)? {
            Some(hint) => {
                let digest = record_digest(&hint.record);
                (Role::StandIn(hint.owed), hint.record, digest)
            }
            None => return Ok(ReadResult::Absent),
        },
    };
    if known == Some(digest) {
        return Ok(ReadResult::Same);
    }
    // Send all bodies to a coordinator whose own copy differs, because its merge may need any of them.
    let wanted = if known.is_some() && wanted != WantedBodies::None {
        WantedBodies::All
    } else {
        wanted
    };
    let bodies = step.hints().read_held_bodies(place, &role, &copy, wanted)?;
    Ok(ReadResult::Copy(RecordCopy { record: copy, bodies }))
}
