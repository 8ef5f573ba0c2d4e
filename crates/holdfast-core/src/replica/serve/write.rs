//! Stores the records and uploads that other nodes send, as a home or as a stand-in.
//!
//! **Invariants**: a write is answered only when it is synced (rule Q1). A write that is refused
//! has changed nothing.

use crate::replica::disk::clock::TICK_AHEAD_MAX_MS;
use crate::replica::hints::Role;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::rows::held::Held;
use crate::replica::rows::multipart::closes_upload;
use crate::replica::step::Step;
use crate::types::context::Context;
use crate::types::ids::{NodeId, Tick};
use crate::types::invariant::invariant;
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::record::Record;
use crate::types::storage::{Batch, ReadError, WriteSeq};
use crate::wire::message::{Message, MultipartRow, RecordCopy, Refusal, ReplicaWrite, WritePurpose, WriteReceipt};

pub(super) fn serve_write(step: &mut ReplicaStep<'_>, from: NodeId, write: &ReplicaWrite, settings_version: u64) {
    let op = write.op;
    let written_before = step.io().storage.last_write();
    let merged = merge_write(step, from, write, settings_version);
    let written = step.io().storage.last_write();
    match &merged {
        Ok((receipt, seq)) => {
            invariant!(
                step,
                *seq == written,
                "rule Q1: a write is answered only when it is synced"
            );
            invariant!(
                step,
                receipt.context.includes(write.copy.record.context()),
                "rule D3: a copy covers the write that it confirms"
            );
        }
        // A refused write may still have rebuilt a damaged version index while it looked for the highest version.
        Err(_) => invariant!(
            step,
            written == written_before || write.becomes_current,
            "rule Q1: a refused write has changed nothing"
        ),
    }
    match merged {
        // An abstaining disk stores the write, but refuses so as not to count as a home (rule S2). A coordinator that
        // needs the vote asks this node to stand in for itself.
        Ok(_) if step.disk().abstains() && write.purpose == WritePurpose::Commit && write.stands_for.is_empty() => {
            let result = Err(Refusal::Abstains);
            step.reply(from, Message::WriteReply { op, result });
        }
        Ok((written, seq)) => {
            step.disk_mut().reply_when_synced(
                seq,
                from,
                Message::WriteReply {
                    op,
                    result: Ok(written),
                },
            );
        }
        Err(refusal) => {
            if refusal == Refusal::Damaged {
                step.io_mut().follow_ups.read_repairs.push(write.place.clone());
            }
            step.reply(
                from,
                Message::WriteReply {
                    op,
                    result: Err(refusal),
                },
            );
        }
    }
}

/// Serves a salvage's write to a home whose copy is damaged (rule R6). A plain merge would keep the damaged bodies of
/// the siblings that it knows, and would fail on an unreadable record.
pub(super) fn serve_mend(step: &mut ReplicaStep<'_>, from: NodeId, write: &ReplicaWrite, settings_version: u64) {
    match mend(step, from, write) {
        Ok(()) => serve_write(step, from, write, settings_version),
        Err(refusal) => {
            let (op, result) = (write.op, Err(refusal));
            step.reply(from, Message::WriteReply { op, result });
        }
    }
}

fn mend(step: &mut ReplicaStep<'_>, from: NodeId, write: &ReplicaWrite) -> Result<(), Refusal> {
    let ReplicaWrite { place, copy, .. } = write;
    if step.disk_mut().refuses_more() {
        return Err(Refusal::Overloaded);
    }
    step.disk().refuse_if_unconfirmed()?;
    role_of(step, place, &[])?;
    refuse_future_ticks(step, from, place, &copy.record)?;
    refuse_if_full(step, copy, WritePurpose::Repair)?;
    match step.rows().read_copy(place) {
        _ if copy.record.version() != place.version => return Err(Refusal::Malformed),
        Ok(Some(_)) | Err(ReadError::Corrupt) => step.write_over_damage(place, copy)?,
        Ok(None) => {}
        Err(error) => return Err(error.into()),
    }
    // The repair clears the key from this disk's known damage, and passes the copy on to homes that lack it.
    step.io_mut().follow_ups.read_repairs.push(place.clone());
    Ok(())
}

/// Merges a member's write into this node's copy.
pub(crate) fn merge_write(
    step: &mut ReplicaStep<'_>,
    from: NodeId,
    write: &ReplicaWrite,
    settings_version: u64,
) -> Result<(WriteReceipt, WriteSeq), Refusal> {
    let ReplicaWrite {
        place,
        own_context,
        copy,
        multipart,
        purpose,
        stands_for,
        ..
    } = write;
    if step.disk_mut().refuses_more() {
        return Err(Refusal::Overloaded);
    }
    if step.disk().trust().is_condemned() {
        return Err(Refusal::Abstains);
    }
    // An unconfirmed disk answers no reads, so the stand-in must keep its hint for them (rule H3).
    if *purpose == WritePurpose::Handoff {
        step.disk().refuse_if_unconfirmed()?;
    }
    let role = role_of(step, place, stands_for)?;
    refuse_future_ticks(step, from, place, &copy.record)?;
    if *purpose == WritePurpose::Commit {
        refuse_late_commit(step, copy)?;
        step.buckets()
            .refuse_if_versioning_changed(place.bucket, settings_version)?;
        refuse_removal_of_locked(step, place, &role, &copy.record)?;
        if copy.record.shown().is_some() {
            step.buckets().refuse_if_bucket_closed(place.bucket, settings_version)?;
        }
    }
    refuse_if_full(step, copy, *purpose)?;
    let held = role.held();
    let highest = write
        .becomes_current
        .then(|| step.rows_mut().highest_dot_or_repair(held, place));
    let highest = highest
        .transpose()?
        .filter(|highest| *highest > own_context.highest_dot());
    let merged = match role {
        Role::Home => {
            let mut batch = Batch::default();
            step.rows_mut().merge_multipart_rows(multipart, &mut batch)?;
            step.rows_mut().merge_copy(place, copy, batch)?
        }
        Role::StandIn(owes) => step.hints_mut().merge(place, copy, &owes)?,
    };
    let may_rise = !merged.before.as_ref().is_some_and(Record::has_final_rank);
    let before = merged
        .before
        .filter(|_| place.version.is_null())
        .filter(|before| *purpose == WritePurpose::Commit && must_be_shown(before, own_context));
    let own = copy
        .record
        .siblings()
        .iter()
        .find(|sibling| sibling.dot.tick == own_context.tick_max());
    let before = before.filter(|before| !own.is_some_and(|own| step.acceptor().is_replaced_by_round(own.dot, before)));
    let beyond = before.map(|before| context_to_show(step, &before));
    Ok((
        WriteReceipt {
            context: merged.context,
            beyond,
            stands_for: stands_for.len() as u8,
            higher: highest.filter(|_| may_rise).map(|highest| highest.tick),
        },
        merged.seq,
    ))
}

/// Refuses a plain removal of a locked version, which would lose in the merge and so must not be confirmed (rule V8).
pub(crate) fn refuse_removal_of_locked(
    step: &ReplicaStep<'_>,
    place: &Place,
    role: &Role,
    written: &Record,
) -> Result<(), Refusal> {
    if place.version.is_null() || !written.is_tombstone() || step.is_planted(Planted::RemovalBeatsLock) {
        return Ok(());
    }
    let mut merged = step.hints().read_held(place, role)?.unwrap_or_default().record;
    merged.merge(written);
    if merged.is_locked_version() {
        Err(Refusal::Locked)
    } else {
        Ok(())
    }
}

/// Refuses a client's write, but no deletion, once the reserve of free space is reached. Repairs and handoffs are
/// refused when half of the reserve is gone, and their senders retry later.
fn refuse_if_full(step: &ReplicaStep<'_>, copy: &RecordCopy, purpose: WritePurpose) -> Result<(), Refusal> {
    if !step.io().storage.is_full() {
        return Ok(());
    }
    let is_refused = match purpose {
        // Judge by the visible sibling, because a deletion's record may still hold an older value.
        WritePurpose::Commit => copy.record.visible().is_some(),
        WritePurpose::Repair | WritePurpose::Handoff => step.io().storage.is_exhausted() && !copy.record.is_tombstone(),
    };
    if is_refused || step.io().storage.refuses_deletions() {
        return Err(Refusal::DiskFull);
    }
    Ok(())
}

/// The context that a replica returns to a write that missed siblings. It is the record's whole context: with only the
/// siblings' dots, what they had replaced would remain as false siblings on other copies (rule D4).
fn context_to_show(step: &ReplicaStep<'_>, before: &Record) -> Context {
    if step.is_planted(Planted::DotsWithoutContexts) {
        let mut dots = Context::new();
        before.siblings().iter().for_each(|sibling| dots.add(sibling.dot));
        return dots;
    }
    before.context().clone()
}

/// Whether this node is asked to hold a key as a home or as a stand-in (rule L6). For an unknown bucket, it takes the
/// sender's word (rule B8).
fn role_of(step: &ReplicaStep<'_>, place: &Place, stands_for: &[NodeId]) -> Result<Role, Refusal> {
    let is_home = step.buckets().is_home(place.partition, place.bucket);
    match (stands_for.is_empty(), is_home) {
        (_, Some(true)) | (true, None) => Ok(Role::Home),
        // A home whose disk abstains may stand in for itself, and then stores the write as its own row.
        (false, _) if stands_for == [step.me()] => Ok(Role::Home),
        // Act as a home for a deleted bucket whose name was reused, as a release before 0.4.0 forgets its N. A refusal
        // would leave hints for this node undeliverable for ever.
        (true, Some(false)) if step.buckets().registry().is_past(place.bucket) => Ok(Role::Home),
        (true, Some(false)) => Err(Refusal::NotHome),
        (false, _) => Ok(Role::StandIn(stands_for.to_vec())),
    }
}

/// Refuses a record whose ticks lie far in the future, unless the sender's clock is right or the key already holds such
/// a tick (rule S4). A node with a right clock must still exceed the ticks that another copy holds.
pub(crate) fn refuse_future_ticks(
    step: &ReplicaStep<'_>,
    from: NodeId,
    place: &Place,
    record: &Record,
) -> Result<(), Refusal> {
    let limit = Tick::from_millis(step.now().wall_ms.saturating_add(TICK_AHEAD_MAX_MS));
    let ahead_ms = step.membership().gossip.clock_ahead_ms(step.io().clock, from);
    if record.tick_max() <= limit || ahead_ms.is_some_and(|ahead_ms| ahead_ms <= TICK_AHEAD_MAX_MS as i64) {
        return Ok(());
    }
    let as_home = step.rows().read_copy(place)?.map(|copy| copy.record.tick_max());
    let as_stand_in = step.hints().read(place)?.map(|hint| hint.record.tick_max());
    let of_key = |held| step.rows().highest_dot(held, place).ok().map(|dot| dot.tick);
    let of_versions = (!place.version.is_null()).then(|| of_key(Held::AsHome).max(of_key(Held::AsStandIn)));
    if as_home.max(as_stand_in).max(of_versions.flatten()).unwrap_or_default() > limit {
        Ok(())
    } else {
        Err(Refusal::ClockRefused)
    }
}

/// Refuses a sibling after the commit deadline of its body (rule D10).
fn refuse_late_commit(step: &ReplicaStep<'_>, copy: &RecordCopy) -> Result<(), Refusal> {
    let newest = copy.record.newest();
    if newest.is_some_and(|sibling| sibling.content.is_past_commit(step.now().wall_ms)) {
        Err(Refusal::CommitDeadlinePassed)
    } else {
        Ok(())
    }
}

/// Merges rows of uploads as a home, and returns the batch to wait for.
pub(crate) fn serve_write_multipart(
    step: &mut ReplicaStep<'_>,
    rows: &[MultipartRow],
    check_open: bool,
    settings_version: u64,
) -> Result<WriteSeq, Refusal> {
    if step.disk().trust().is_condemned() {
        return Err(Refusal::Abstains);
    }
    for row in rows {
        let (place, _) = Place::parse(&row.key).ok_or(Refusal::Malformed)?;
        role_of(step, &place, &[])?;
        if !closes_upload(row) {
            step.buckets().refuse_if_bucket_closed(place.bucket, settings_version)?;
        }
    }
    if step.io().storage.is_exhausted() && !rows.iter().all(closes_upload) {
        return Err(Refusal::DiskFull);
    }
    if check_open {
        step.rows().refuse_if_upload_closed(rows)?;
    }
    let mut batch = Batch::default();
    step.rows_mut().merge_multipart_rows(rows, &mut batch)?;
    Ok(step.disk_mut().write_changes(batch))
}

/// Whether the reply to a write must include this copy's earlier context: if it held siblings that the write did not
/// know (rule D4), or if the write covers earlier attempts. A repair may have replaced such an attempt here, while what
/// that attempt had replaced survives elsewhere (rule D7).
pub(crate) fn must_be_shown(before: &Record, own_context: &Context) -> bool {
    before.holds_beyond(own_context) || own_context.covers_attempts() && !own_context.includes(before.context())
}
