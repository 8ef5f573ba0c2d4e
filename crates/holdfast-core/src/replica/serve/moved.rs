//! Confirms and stores the rows that come to this node in a layout change, and mends its damaged copies from them (rules
//! L5, U2).
//!
//! **Invariant**: where a key has one home, or the cluster two members, a home confirms a copy only after it has read the
//! record and all its bodies.

use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::rows::copies::MissingBody;
use crate::replica::rows::moved::{UNREADABLE, load_for_moved_row};
use crate::replica::step::Step;
use crate::types::damage::DAMAGED_KEY;
use crate::types::fingerprint::Digest;
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::storage::{Batch, ReadError, Space};
use crate::wire::effect::{Effect, Notice};
use crate::wire::layout_message::MovedRows;
use crate::wire::load::{KeyRows, Load};
use crate::wire::message::{RecordCopy, Refusal};
use crate::wire::request::WantedBodies;

/// The key of an offered row whose bodies this node must read before it confirms the row. Other homes would repair
/// unnoticed damage, so it reads only if they are too few, or if it knows that this disk has damage (rule R5), or
/// if the offered record is unreadable.
fn key_to_verify(step: &ReplicaStep<'_>, space: Space, key: &[u8], digest: Digest) -> Option<Place> {
    let (place, _) =
        Place::parse(key).filter(|_| space == Space::Rows && !step.is_planted(Planted::ConfirmedUnread))?;
    let layout = step.layout();
    let is_scarce =
        (step.buckets().known_n(place.bucket)).is_none_or(|n| layout.are_homes_scarce(layout.homes_count(n)));
    (is_scarce || digest == UNREADABLE || step.io().storage.get(Space::Meta, DAMAGED_KEY) != Ok(None)).then_some(place)
}

/// The rows that must be loaded before [`lacks_row`] runs.
pub(super) fn load_for_offered_row(step: &ReplicaStep<'_>, space: Space, key: &[u8], digest: Digest) -> Load {
    match key_to_verify(step, space, key, digest) {
        Some(_) => load_for_moved_row(space, key, KeyRows::read(WantedBodies::All)),
        None => Load::row(space, key),
    }
}

/// Whether a former home must send a row before it drops it. Of an unreadable record it has only bodies to give. Those
/// are of no use if this node's copy is whole, or its record is damaged, too.
pub(super) fn lacks_row(step: &mut ReplicaStep<'_>, space: Space, key: &[u8], digest: Digest) -> bool {
    if let Some(place) = key_to_verify(step, space, key, digest)
        && step.rows().read_whole(&place).is_err()
    {
        let is_lost_on_both = digest == UNREADABLE && matches!(step.rows().read_copy(&place), Err(ReadError::Corrupt));
        step.io_mut().follow_ups.read_repairs.push(place);
        return !is_lost_on_both;
    }
    (step.rows().digest_of_row(space, key)).is_none_or(|own| own != digest && digest != UNREADABLE)
}

/// Merges the rows that an old home has sent. It tries all records before it fails, so that their repairs run together.
pub(crate) fn take_moved(step: &mut ReplicaStep<'_>, moved: &MovedRows, missing: MissingBody) -> Result<(), Refusal> {
    if step.io().storage.is_exhausted() {
        return Err(Refusal::DiskFull);
    }
    let mut result = Ok(());
    for (place, copy) in &moved.records {
        let is_damaged = step.rows().read_whole(place).is_err();
        let taken = take_record(step, place, copy, is_damaged, missing);
        // The repair also keeps the list of known damage current (rule R5).
        if is_damaged || taken.is_err() || !copy.has_all_bodies() {
            step.io_mut().follow_ups.read_repairs.push(place.clone());
        }
        result = result.and(taken);
    }
    result?;
    let mut batch = Batch::default();
    step.rows_mut().merge_multipart_rows(&moved.multipart, &mut batch)?;
    step.disk_mut().write_changes(batch);
    Ok(())
}

fn take_record(
    step: &mut ReplicaStep<'_>,
    place: &Place,
    copy: &RecordCopy,
    is_damaged: bool,
    missing: MissingBody,
) -> Result<(), Refusal> {
    match step.rows().read_copy(place) {
        // The sender's copy is all that is left, because every other home has been read in vain (rule D2).
        Err(ReadError::Corrupt) if step.rows().is_beyond_repair(place) && copy.record.version() == place.version => {
            step.write_over_damage(place, copy)?;
            step.emit(Effect::Notice(Notice::RecordTakenFromFormerHome(place.object_key())));
            return Ok(());
        }
        // The bodies are mended apart from the merge, which a sibling without its body may prevent.
        Ok(Some(own)) if is_damaged => {
            let (record, bodies) = (own.record.clone(), copy.bodies.clone());
            step.rows_mut()
                .repair_bodies(place, &own, &RecordCopy { record, bodies })?;
        }
        _ => {}
    }
    match step.rows_mut().merge_copy_with(place, copy, Batch::default(), missing) {
        // Filling has brought every write that a majority had. Any other one must not hide a value that can be read.
        Err(Refusal::Malformed) if missing == MissingBody::Refused && !copy.has_all_bodies() => Ok(()),
        merged => merged.map(drop),
    }
}
