//! Checks for a collector whether tombstones are the same here as on other homes, and removes them
//! (rule G3).

use alloc::vec::Vec;

use crate::replica::fingerprints::compared_digest;
use crate::replica::garbage::erasure_log::log_erasure;
use crate::replica::garbage::garbage_key;
use crate::replica::garbage::tombstones::{CLOSED_UPLOAD, MANY_LIVES, TOMBSTONE};
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::rows::held::Held;
use crate::replica::rows::multipart::is_closed;
use crate::replica::scan_skipping_corruption::{ScannedRow, scan_skipping_corruption};
use crate::replica::step::Step;
use crate::types::content::SiblingKind;
use crate::types::fingerprint::Digest;
use crate::types::garbage::{Tombstone, TombstoneKind};
use crate::types::ids::{ActorId, Life, Tick, UploadId};
use crate::types::import::IMPORT_BOUNDARY;
use crate::types::invariant::{DeletionCheck, invariant};
use crate::types::place::{Place, after_prefix};
use crate::types::planted::Planted;
use crate::types::record::Record;
use crate::types::storage::{Batch, ReadError, Space, WriteSeq};
use crate::wire::format::garbage::decode_garbage;
use crate::wire::format::record::encode_row;
use crate::wire::load::{KeyRows, Load};

/// What this disk holds for a key or upload whose tombstone a collector asks about.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Found {
    Nothing,
    /// The key holds a tombstone that may be garbage-collected, and has this digest.
    Over(Digest),
    /// The key holds something that must not be collected, such as an object, an open upload, or an unfinished life.
    Alive,
}

/// The rows that must be loaded before [`read_tombstone`] or [`is_ahead_of_time`] runs.
pub(crate) fn load_for_tombstone(key: &[u8], place: &Place) -> Load {
    match key.strip_prefix(place.row_key().as_slice()) {
        Some([TOMBSTONE | MANY_LIVES]) => Load::key(place, KeyRows::ROUNDS),
        Some([CLOSED_UPLOAD, id @ ..]) => Load::row(Space::Uploads, &[&place.row_key(), id].concat()),
        _ => Load::NONE,
    }
}

impl Tombstone {
    /// The key of this tombstone's garbage note in [`Space::Dead`].
    fn note_key(&self) -> Vec<u8> {
        match &self.over {
            TombstoneKind::Record => garbage_key(&self.place, TOMBSTONE, &[]),
            TombstoneKind::Upload(upload) => garbage_key(&self.place, CLOSED_UPLOAD, &upload.0.to_be_bytes()),
            TombstoneKind::Lives(_) => garbage_key(&self.place, MANY_LIVES, &[]),
        }
    }

    /// The rows that must be loaded before [`differing_tombstones`] checks this tombstone.
    pub(super) fn load(&self) -> Load {
        load_for_tombstone(&self.note_key(), &self.place)
    }

    /// The rows that must be loaded before [`erase_tombstones`] erases this tombstone.
    pub(super) fn load_for_erasure(&self) -> Load {
        let load = self.load().and(Load::row(Space::Dead, &self.note_key()));
        match self.over {
            TombstoneKind::Upload(upload) => load.and(Load::prefix(Space::Parts, &self.place.upload_key(upload))),
            TombstoneKind::Record if !self.place.version.is_null() => load.and(Load::index(&self.place)),
            TombstoneKind::Record | TombstoneKind::Lives(_) => load,
        }
    }
}

/// Reads the tombstone that a garbage note refers to. `None` if the note is about chunks, or the object lives again.
pub(crate) fn read_tombstone(step: &ReplicaStep<'_>, key: &[u8], place: &Place, homes: u8) -> Option<Tombstone> {
    let over = match key.strip_prefix(place.row_key().as_slice())? {
        [TOMBSTONE] => TombstoneKind::Record,
        [CLOSED_UPLOAD, id @ ..] => TombstoneKind::Upload(UploadId(u128::from_be_bytes(id.try_into().ok()?))),
        [MANY_LIVES] => {
            let record = step.rows().read_copy(place).ok().flatten()?.record;
            let lives = step.garbage().lives_over(place, &record, homes);
            if lives.is_empty() || !step.garbage().knows_many_lives(&record) {
                return None;
            }
            TombstoneKind::Lives(lives)
        }
        _ => return None,
    };
    let Ok(Found::Over(digest)) = find_tombstone(step, place, &over) else {
        return None;
    };
    Some(Tombstone {
        place: place.clone(),
        over,
        digest,
        homes,
    })
}

/// Whether a tombstone has ticks in the future. It then stays, or new lives would have to begin above those ticks.
pub(crate) fn is_ahead_of_time(step: &ReplicaStep<'_>, key: &[u8], place: &Place) -> bool {
    let is_tombstone = key.strip_prefix(place.row_key().as_slice()) == Some(&[TOMBSTONE]);
    is_tombstone && matches!(step.rows().read_copy(place), Ok(Some(copy)) if !is_past(step, &copy.record))
}

fn is_past(step: &ReplicaStep<'_>, record: &Record) -> bool {
    record.tick_max() < Tick::from_millis(step.now().wall_ms) || step.is_planted(Planted::DoomedByTombstone)
}

/// Whether a client's tombstone must stay because its bucket is being imported, and the next pass would bring the
/// object back (rule M3). Its garbage note is dropped, so that it does not count as overdue for weeks. The first scrub
/// after the import writes the note again.
fn hides_source(step: &ReplicaStep<'_>, place: &Place, record: &Record) -> bool {
    let bucket = step.buckets().registry().bucket_by_id(place.bucket);
    let bucket = bucket.filter(|_| !step.is_planted(Planted::ClientDeletionCollected));
    record.tick_max() >= IMPORT_BOUNDARY && bucket.is_some_and(|bucket| bucket.settings.is_importing())
}

/// Checks whether this disk holds a collectable tombstone at `place`, something that must stay, or nothing.
fn find_tombstone(step: &ReplicaStep<'_>, place: &Place, over: &TombstoneKind) -> Result<Found, ReadError> {
    let found = if let TombstoneKind::Upload(upload) = over {
        let row = step.io().storage.get(Space::Uploads, &place.upload_key(*upload))?;
        row.map(|row| (is_closed(&row), compared_digest(Space::Uploads, &row)))
    } else {
        let own = step.rows().read_copy_and_digest(place)?;
        own.map(|(copy, digest)| {
            let present = (step.disk().identity().actor, copy.local.life);
            let may_go_on = step.disk().may_go_on(&copy.local);
            let goes_on = |lives: &[(ActorId, Life)]| may_go_on && lives.contains(&present);
            let is_over = match over {
                TombstoneKind::Lives(_) if step.is_planted(Planted::PresentLifeForgotten) => true,
                TombstoneKind::Lives(lives) => !copy.record.is_tombstone() && !goes_on(lives),
                _ => step.garbage().is_collectable(&copy.record) && !hides_source(step, place, &copy.record),
            };
            (is_over && !step.acceptor().may_bring_back(place, &copy.record), digest)
        })
    };
    Ok(match found {
        None => Found::Nothing,
        Some((true, digest)) => Found::Over(digest),
        Some((false, _)) => Found::Alive,
    })
}

/// The indexes of the collector's tombstones that differ on this disk. A missing one differs only on a home.
pub(super) fn differing_tombstones(step: &ReplicaStep<'_>, tombstones: &[Tombstone]) -> Vec<u32> {
    let is_so = |tombstone: &Tombstone| match find_tombstone(step, &tombstone.place, &tombstone.over) {
        Ok(Found::Over(own)) => own == tombstone.digest,
        Ok(Found::Nothing) => is_no_home(step, tombstone),
        Ok(Found::Alive) | Err(_) => false,
    };
    let places = (0..).zip(tombstones);
    places
        .filter(|(_, tombstone)| !is_so(tombstone))
        .map(|(at, _)| at)
        .collect()
}

fn is_no_home(step: &ReplicaStep<'_>, tombstone: &Tombstone) -> bool {
    let (me, partition) = (step.me(), tombstone.place.partition);
    !step
        .layout()
        .is_home(me, partition, tombstone.place.copies(tombstone.homes))
}

/// Erases those of the collector's tombstones that are unchanged. No member holds what they have deleted any more.
pub(super) fn erase_tombstones(step: &mut ReplicaStep<'_>, tombstones: &[Tombstone]) -> Result<WriteSeq, ReadError> {
    let mut batch = Batch::default();
    for tombstone in tombstones {
        let Tombstone {
            place, over, digest, ..
        } = tombstone;
        let found = match find_tombstone(step, place, over) {
            // Erase a closed upload's row even if it was damaged after this home confirmed it: a closed upload stays
            // closed, and the other homes may have erased theirs and could not repair it.
            Err(ReadError::Corrupt) if matches!(over, TombstoneKind::Upload(_)) => Found::Over(*digest),
            found => found?,
        };
        if found != Found::Over(*digest) {
            continue;
        }
        let is_erased = match over {
            TombstoneKind::Record => erase_record(step, place, &mut batch),
            TombstoneKind::Upload(upload) => erase_upload(step, place, *upload, &mut batch)?,
            TombstoneKind::Lives(lives) => erase_lives(step, place, lives, &mut batch)?,
        };
        if !is_erased {
            continue;
        }
        let filed = tombstone.note_key();
        let known = step.io().storage.get(Space::Dead, &filed).ok().flatten();
        let body = known.and_then(|row| decode_garbage(row).ok());
        step.garbage_mut().remove_note(filed, body.as_ref(), &mut batch);
        // Write each version's erasure at once, because the next one may change the same row of the version index.
        if !place.version.is_null() {
            step.disk_mut().write_changes(core::mem::take(&mut batch));
        }
    }
    Ok(step.disk_mut().write_changes(batch))
}

/// Removes a record of deletions, unless it has ticks in the future.
fn erase_record(step: &mut ReplicaStep<'_>, place: &Place, batch: &mut Batch) -> bool {
    let Ok(Some((copy, _))) = step.rows().read_copy_and_digest(place) else {
        return false;
    };
    let is_empty = copy
        .record
        .siblings()
        .iter()
        .all(|sibling| sibling.content.kind == SiblingKind::Deleted);
    if !step.permits_deletion(DeletionCheck::Tombstone, is_empty, || place.row_key()) {
        return false;
    }
    let may_forget = is_past(step, &copy.record)
        && (step.is_planted(Planted::DoomedByTombstone) || step.disk_mut().forget_ticks(copy.record.tick_max()));
    if !may_forget || step.rows().remove_from_index(Held::AsHome, place, batch).is_err() {
        return false;
    }
    invariant!(
        step,
        step.disk().clock().stays_above(copy.record.tick_max()),
        "rules D1, G3: later writes rank above a forgotten tombstone, also after a restart"
    );
    invariant!(
        step,
        !place.version.is_null() || step.acceptor().unfinished_round(place).is_none(),
        "rule C7: a tombstone stays beside an unfinished proposal"
    );
    batch.remove(Space::Rows, place.row_key());
    log_erasure(step, place, batch);
    true
}

/// Removes the row of a closed upload together with the rows of its parts. A part without its
/// upload would look like one of an upload that is open elsewhere. Returns false and removes
/// nothing if damage hides some parts.
fn erase_upload(step: &ReplicaStep<'_>, place: &Place, upload: UploadId, batch: &mut Batch) -> Result<bool, ReadError> {
    let key = place.upload_key(upload);
    let (to, mut parts, mut are_hidden) = (after_prefix(key.clone()), Vec::new(), false);
    scan_skipping_corruption(step.io().storage, Space::Parts, &key, &to, &mut |part, row| {
        are_hidden |= row == ScannedRow::Hidden;
        parts.push(part.to_vec());
        true
    })?;
    if are_hidden {
        return Ok(false);
    }
    parts.into_iter().for_each(|part| batch.remove(Space::Parts, part));
    batch.remove(Space::Uploads, key);
    Ok(true)
}

/// Removes lives from the context of a record. Returns false if a sibling needs one of them.
fn erase_lives(
    step: &mut ReplicaStep<'_>,
    place: &Place,
    lives: &[(ActorId, Life)],
    batch: &mut Batch,
) -> Result<bool, ReadError> {
    if let Some(mut copy) = step.rows().read_copy(place)? {
        copy.record.forget_lives(lives);
        // Check that the context still covers all siblings, or the record could never be read again.
        let is_whole = copy
            .record
            .siblings()
            .iter()
            .all(|sibling| copy.record.context().covers(sibling.dot));
        if !step.permits_deletion(DeletionCheck::Tombstone, is_whole, || place.row_key()) {
            return Ok(false);
        }
        batch.put(Space::Rows, place.row_key(), encode_row(copy.local, &copy.record));
    }
    Ok(true)
}
