//! This node's own copies of keys. A copy is written in one batch with all that must change with
//! it: the row, the body rows of its siblings, the counts, and the registry if the row is one of
//! the system bucket.

use alloc::vec::Vec;
use bytes::Bytes;

use crate::replica::rows::Rows;
use crate::replica::rows::held::Held;
use crate::replica::rows::replaced_writes::ReplacedWrite;
use crate::replica::rows::versions::IndexChange;
use crate::replica::step::Step;
use crate::types::content::{BodyForm, Content};
use crate::types::context::Context;
use crate::types::event::{ClusterEvent, SIBLINGS_MANY};
use crate::types::fingerprint::{Digest, KeyRange};
use crate::types::ids::{Dot, RequestId, SYSTEM_BUCKET};
use crate::types::invariant::{DeletionCheck, invariant};
use crate::types::place::{Place, after_prefix};
use crate::types::planted::Planted;
use crate::types::record::{Record, Sibling};
use crate::types::storage::{Batch, ReadError, Space, Visit, WriteSeq};
use crate::wire::format::record::{RowLocal, decode_row, encode_row, row_digest};
use crate::wire::message::{RecordCopy, Refusal};
use crate::wire::request::WantedBodies;

/// This node's copy of a key: the record, and the state that is never replicated.
#[derive(Clone, Debug, Default)]
pub(crate) struct LocalCopy {
    /// The state that is never replicated: the life of this node's copy (rule D2).
    pub(crate) local: RowLocal,
    pub(crate) record: Record,
}

/// What a write does with a new sibling that comes without its body row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MissingBody {
    Refused,
    /// The record is stored, and the body counts as damaged. The key then fails to read instead of seeming absent or
    /// outdated, and a salvage can still mend it (rule U2).
    Accepted,
}

impl RecordCopy {
    pub(crate) fn has_all_bodies(&self) -> bool {
        self.record.has_bodies_in(&self.bodies)
    }
}

impl Record {
    /// Whether `bodies` has the body row of each sibling that needs one.
    pub(crate) fn has_bodies_in(&self, bodies: &[(Dot, Bytes)]) -> bool {
        let has_body = |sibling: &Sibling| bodies.iter().any(|(dot, _)| *dot == sibling.dot);
        (self.siblings().iter()).all(|sibling| sibling.content.body_length().is_none() || has_body(sibling))
    }
}

impl Rows<'_> {
    /// This node's copy of a key, if it has one.
    pub(crate) fn read_copy(&self, place: &Place) -> Result<Option<LocalCopy>, ReadError> {
        match self.io().storage.get(Space::Rows, &place.row_key()) {
            Err(ReadError::Corrupt) if self.is_planted(Planted::DamagedIsAbsent) => Ok(None),
            Err(error) => Err(error),
            Ok(None) => Ok(None),
            Ok(Some(row)) => {
                let (local, record) = decode_row(row).map_err(|_| ReadError::Corrupt)?;
                Ok(Some(LocalCopy { local, record }))
            }
        }
    }

    /// This node's copy and the digest of its record.
    pub(crate) fn read_copy_and_digest(&self, place: &Place) -> Result<Option<(LocalCopy, Digest)>, ReadError> {
        match self.io().storage.get(Space::Rows, &place.row_key()) {
            Err(ReadError::Corrupt) if self.is_planted(Planted::DamagedIsAbsent) => Ok(None),
            Err(error) => Err(error),
            Ok(None) => Ok(None),
            Ok(Some(row)) => {
                let digest = row_digest(&row).map_err(|_| ReadError::Corrupt)?;
                let (local, record) = decode_row(row).map_err(|_| ReadError::Corrupt)?;
                Ok(Some((LocalCopy { local, record }, digest)))
            }
        }
    }

    /// This node's record of a key with all its body rows, if it has one.
    pub(crate) fn read_whole(&self, place: &Place) -> Result<Option<RecordCopy>, ReadError> {
        let Some(LocalCopy { record, .. }) = self.read_copy(place)? else {
            return Ok(None);
        };
        let bodies = self.read_bodies(place, &record, WantedBodies::All)?;
        Ok(Some(RecordCopy { record, bodies }))
    }

    /// Reads the body rows of a record's wanted siblings. A missing body row counts as damage.
    pub(crate) fn read_bodies(
        &self,
        place: &Place,
        record: &Record,
        wanted: WantedBodies,
    ) -> Result<Vec<(Dot, Bytes)>, ReadError> {
        self.read_bodies_in(Space::Bodies, place, wanted_siblings(record, wanted))
    }

    /// Reads the body rows of some siblings from `space`, which holds the bodies of either homes or hints.
    pub(crate) fn read_bodies_in<'v>(
        &self,
        space: Space,
        place: &Place,
        siblings: impl IntoIterator<Item = &'v Sibling>,
    ) -> Result<Vec<(Dot, Bytes)>, ReadError> {
        let siblings = siblings.into_iter();
        let mut bodies = Vec::with_capacity(siblings.size_hint().0);
        for sibling in siblings.filter(|sibling| sibling.content.body_length().is_some()) {
            let body = self
                .io()
                .storage
                .get(space, &place.body_key(sibling.dot))?
                .ok_or(ReadError::Corrupt)?;
            bodies.push((sibling.dot, body));
        }
        Ok(bodies)
    }

    /// Merges another node's copy into this node's own in one batch.
    ///
    /// A copy that was made by a merge has no life yet. Its life begins with this node's first own
    /// write of the key (rule D2).
    pub(crate) fn merge_copy(&mut self, place: &Place, theirs: &RecordCopy, extra: Batch) -> Result<Merged, Refusal> {
        self.merge_copy_with(place, theirs, extra, MissingBody::Refused)
    }

    pub(in crate::replica) fn merge_copy_with(
        &mut self,
        place: &Place,
        theirs: &RecordCopy,
        extra: Batch,
        missing: MissingBody,
    ) -> Result<Merged, Refusal> {
        if theirs.record.version() != place.version {
            return Err(Refusal::Malformed);
        }
        // With the record, a refill no longer misses the key. But the old rows may have the last intact body.
        if missing == MissingBody::Accepted && !theirs.has_all_bodies() {
            self.disk_mut().require_salvage_of_old_rows();
        }
        let before = self.read_copy(place)?;
        let mut after = before.clone().unwrap_or_default();
        let changed = !self.is_merge_left_out(&after.record, &theirs.record) && after.record.merge(&theirs.record)
            || before.is_none();
        let is_overruled = self.is_planted(Planted::RemovalBeatsLock)
            && after.record.is_locked_version()
            && theirs.record.is_tombstone();
        if is_overruled {
            after.record = theirs.record.clone();
        }
        let changed = changed || is_overruled;
        if self.is_planted(Planted::SiblingDropped)
            && let Some(newest) = after.record.newest().cloned()
        {
            let context = after.record.context().clone();
            after.record.put(&context, newest);
        }
        let before = before.map(|copy| copy.record);
        let seq = if changed {
            let is_safe = before
                .as_ref()
                .is_none_or(|own| drops_only_replaced(own, &theirs.record, &after.record));
            if !self.permits_deletion(DeletionCheck::Sibling, is_safe, || place.row_key()) {
                return Err(Refusal::Malformed);
            }
            self.write_over(place, Ok(before.as_ref()), &after, (&theirs.bodies, missing), extra)?
        } else {
            self.disk_mut().write_changes(extra)
        };
        Ok(Merged {
            before,
            context: after.record.context().clone(),
            seq,
        })
    }

    /// Whether a fault that the simulator has planted keeps a copy from being merged.
    fn is_merge_left_out(&self, own: &Record, theirs: &Record) -> bool {
        let is_covered = || own.context().includes(theirs.context());
        let is_amended = || {
            theirs
                .newest()
                .is_some_and(|sibling| sibling.content.revision.number > 0)
        };
        self.is_planted(Planted::AmendmentLostInMerge) && is_covered() && is_amended()
    }

    /// Replaces this node's copy. `bodies` must hold the body rows of new siblings; those of
    /// dropped siblings are removed.
    pub(in crate::replica) fn write_copy(
        &mut self,
        place: &Place,
        before: Option<&Record>,
        after: &LocalCopy,
        bodies: &[(Dot, Bytes)],
        batch: Batch,
    ) -> Result<WriteSeq, Refusal> {
        self.write_over(place, Ok(before), after, (bodies, MissingBody::Refused), batch)
    }

    /// Like [`Self::write_copy`], but the record that it replaces may be unreadable.
    fn write_over(
        &mut self,
        place: &Place,
        replaced: Result<Option<&Record>, ReadError>,
        after: &LocalCopy,
        (bodies, missing): (&[(Dot, Bytes)], MissingBody),
        mut batch: Batch,
    ) -> Result<WriteSeq, Refusal> {
        let empty = Record::new();
        let before = replaced.ok().flatten().unwrap_or(&empty);
        invariant!(
            self,
            after.record.context().includes(before.context()),
            "rule D3: a write makes a copy forget no dot"
        );
        invariant!(
            self,
            decode_row(encode_row(after.local, &after.record)).is_ok_and(|(_, read)| read == after.record),
            "rule D3: a stored record is canonical, and reads back as it was"
        );
        invariant!(
            self,
            place.version.is_null()
                || !before.is_tombstone()
                || after.record.is_tombstone()
                || after.record.is_locked_version(),
            "rule V2: only a locked value undoes the removal of a version"
        );
        change_bodies(
            Space::Bodies,
            place,
            before,
            &after.record,
            (bodies, missing),
            &mut batch,
        )?;
        let change = IndexChange {
            held: Held::AsHome,
            place,
            after: Some(&after.record),
            bodies,
        };
        self.index_version(change, replaced, &mut batch)?;
        self.garbage
            .note_dropped_siblings(place, before, &after.record, &mut batch);
        self.garbage.note_tombstones(place, &after.record, &mut batch);
        self.note_replaced(place, before, &after.record);
        self.report_siblings(place, before, &after.record);
        self.layouts_mut()
            .note_if_stray(place.partition, place.bucket, &mut batch);
        // End this copy's life if this node has begun a later one in a hint, because garbage collection then treats it
        // as finished (rule G3).
        let is_over = after.record.context().last_life_of(self.disk().identity().actor) > Some(after.local.life);
        let local = if is_over { RowLocal::default() } else { after.local };
        batch.put(Space::Rows, place.row_key(), encode_row(local, &after.record));
        self.count_change(place, before, &after.record, &mut batch)?;
        if before.siblings().len() > 1 || after.record.siblings().len() > 1 {
            self.count_siblings(place, &after.record, &mut batch);
        }
        let seq = self.disk_mut().write(batch, after.record.tick_max());
        if place.bucket == SYSTEM_BUCKET {
            self.buckets_mut().apply_to_registry(place, &after.record);
        }
        Ok(seq)
    }

    /// Extends a batch that drops a record which has moved to new homes: removes its bodies and updates the bucket's
    /// count. The chunks are not garbage, because the new homes still reference them.
    pub(in crate::replica) fn drop_bodies_and_count(
        &mut self,
        place: &Place,
        batch: &mut Batch,
    ) -> Result<(), ReadError> {
        let empty = Record::new();
        self.remove_from_index(Held::AsHome, place, batch)?;
        for key in self.other_bodies(place, &empty) {
            batch.remove(Space::Bodies, key);
        }
        match self.read_copy(place) {
            Err(ReadError::Corrupt) => self.count_as_absent(place, &empty, batch)?,
            copy => self.count_change(place, &copy?.unwrap_or_default().record, &empty, batch)?,
        }
        self.count_siblings(place, &empty, batch);
        Ok(())
    }

    fn report_siblings(&mut self, place: &Place, before: &Record, after: &Record) {
        let (before, count) = (before.sibling_count(), after.sibling_count());
        let has_reached = |many: usize| before < many && many <= count;
        if has_reached(2) || has_reached(SIBLINGS_MANY as usize) {
            let (of, count) = (place.object_key(), count as u32);
            self.tell(ClusterEvent::SiblingsMade { of, count });
        } else if before > 1 && count <= 1 {
            let of = place.object_key();
            self.tell(ClusterEvent::SiblingsResolved { of });
        }
    }

    /// Remembers the client writes whose siblings this change replaces, so that a late retry is recognised (rule D7).
    pub(in crate::replica) fn note_replaced(&mut self, place: &Place, before: &Record, after: &Record) {
        let siblings = before.siblings().iter();
        for sibling in siblings.filter(|sibling| after.find_request(sibling.request).is_none()) {
            self.remember_write(place, sibling.request, sibling.dot, &sibling.content);
        }
    }

    /// Remembers a client write that took effect, so that a retry does not apply it again.
    pub(crate) fn remember_write(&mut self, place: &Place, request: RequestId, dot: Dot, content: &Content) {
        self.state
            .replaced_writes
            .insert(request, ReplacedWrite::new(place, dot, content));
    }

    /// The keys of the records in a range, up to the first damaged row.
    pub(crate) fn keys_in(&self, range: &KeyRange) -> Vec<Vec<u8>> {
        let mut keys = Vec::new();
        let _ = self
            .io()
            .storage
            .scan(Space::Rows, &range.from, &range.to, &mut |key, _| {
                keys.push(key.to_vec());
                Visit::Next
            });
        keys
    }

    /// The keys of a key's body rows that `record` does not name, as far as damage lets them be found.
    fn other_bodies(&self, place: &Place, record: &Record) -> Vec<Vec<u8>> {
        let named: Vec<Vec<u8>> = record
            .siblings()
            .iter()
            .map(|sibling| place.body_key(sibling.dot))
            .collect();
        // Start with the bodies that the stored record names, because a damaged row would end the scan before them.
        let before = self.read_copy(place).ok().flatten().unwrap_or_default();
        let left = before
            .record
            .siblings()
            .iter()
            .map(|sibling| place.body_key(sibling.dot));
        let mut others: Vec<Vec<u8>> = left.filter(|key| !named.contains(key)).collect();
        let prefix = place.row_key();
        let _ = self
            .io()
            .storage
            .scan(Space::Bodies, &prefix, &after_prefix(prefix.clone()), &mut |key, _| {
                if named.iter().all(|named| named != key) {
                    others.push(key.to_vec());
                }
                Visit::Next
            });
        others
    }

    /// Replaces the damaged bodies of an intact record from another home's copy. That copy is merged and not written
    /// over the record, which may be newer by now.
    pub(in crate::replica) fn repair_bodies(
        &mut self,
        place: &Place,
        own: &LocalCopy,
        copy: &RecordCopy,
    ) -> Result<(), Refusal> {
        let mut batch = Batch::default();
        for (dot, body) in &copy.bodies {
            if own
                .record
                .find(*dot)
                .is_some_and(|sibling| sibling.content.is_body(body))
            {
                batch.put(Space::Bodies, place.body_key(*dot), body.clone());
            }
        }
        self.merge_copy(place, copy, batch)?;
        // A version that was stored without its manifest has no references to its parts in the index.
        if !place.version.is_null() {
            self.rebuild_index(Held::AsHome, place);
        }
        if place.bucket == SYSTEM_BUCKET
            && let Ok(Some(healed)) = self.read_copy(place)
        {
            self.buckets_mut().apply_to_registry(place, &healed.record);
        }
        Ok(())
    }

    /// Returns a batch that removes the bodies and the count of an unreadable record, before `after` replaces it.
    pub(in crate::replica) fn clear_damaged(&mut self, place: &Place, after: &Record) -> Result<Batch, ReadError> {
        let mut batch = Batch::default();
        for key in self.other_bodies(place, after) {
            batch.remove(Space::Bodies, key);
        }
        self.count_as_absent(place, after, &mut batch)?;
        Ok(batch)
    }

    /// Writes a copy in the place of an unreadable record, with the batch of [`Self::clear_damaged`].
    pub(in crate::replica) fn replace_damaged(
        &mut self,
        place: &Place,
        copy: &RecordCopy,
        mut batch: Batch,
    ) -> Result<(), Refusal> {
        // The repaired copy has no life until this node next writes the key itself (rule D2).
        let after = LocalCopy {
            local: RowLocal::default(),
            record: copy.record.clone(),
        };
        // Correct the sibling count here, because `write_over` cannot see the siblings of the damaged record.
        if after.record.siblings().len() <= 1 {
            self.count_siblings(place, &after.record, &mut batch);
        }
        let bodies = (&copy.bodies[..], MissingBody::Accepted);
        let written = self.write_over(place, Err(ReadError::Corrupt), &after, bodies, batch);
        if written.is_err() {
            let counted = (place.partition, place.bucket);
            self.state.counts.remove(&counted);
            self.state.sibling_counts.remove(&counted);
            self.state.guessed_counts.insert(counted);
        }
        written.map(|_| ())
    }
}

/// Whether each local sibling that the merge has dropped was really superseded by `theirs` (rules D3, M2, V8).
fn drops_only_replaced(own: &Record, theirs: &Record, merged: &Record) -> bool {
    if !own.version().is_null() {
        let is_removed_by_round = || theirs.is_tombstone() && theirs.find(Dot::default()).is_none();
        return !own.is_locked_version() || merged.shown().is_some() || is_removed_by_round();
    }
    if theirs.context().has_lock_fence() && !own.context().has_lock_fence() {
        return merged.siblings() == theirs.siblings();
    }
    let mut dropped = own
        .siblings()
        .iter()
        .filter(|sibling| merged.find(sibling.dot).is_none());
    dropped.all(|sibling| {
        sibling.dot.is_imported() || sibling.is_covered_by(theirs.context()) && theirs.find(sibling.dot).is_none()
    })
}

/// The siblings whose body rows a read returns.
pub(crate) fn wanted_siblings(record: &Record, wanted: WantedBodies) -> &[Sibling] {
    match wanted {
        WantedBodies::None => &[],
        WantedBodies::Newest => record.newest().map_or(&[], core::slice::from_ref),
        WantedBodies::All => record.siblings(),
    }
}

/// Adds and removes body rows as a record changes. `bodies` holds those of new siblings.
pub(crate) fn change_bodies(
    space: Space,
    place: &Place,
    before: &Record,
    after: &Record,
    (bodies, missing): (&[(Dot, Bytes)], MissingBody),
    batch: &mut Batch,
) -> Result<(), Refusal> {
    let has_body = |sibling: &&Sibling| sibling.content.body_length().is_some();
    let come = after
        .siblings()
        .iter()
        .filter(|sibling| before.find(sibling.dot).is_none());
    for sibling in come.filter(has_body) {
        let body = bodies.iter().find(|(dot, _)| *dot == sibling.dot).map(|(_, body)| body);
        if body.is_none() && missing == MissingBody::Accepted {
            continue;
        }
        let body = body
            .filter(|body| sibling.content.is_body(body))
            .ok_or(Refusal::Malformed)?;
        batch.put(space, place.body_key(sibling.dot), body.clone());
    }
    let go = before
        .siblings()
        .iter()
        .filter(|sibling| after.find(sibling.dot).is_none());
    for sibling in go.filter(has_body) {
        batch.remove(space, place.body_key(sibling.dot));
    }
    Ok(())
}

/// The result of merging another node's copy of a key into this node's.
pub(crate) struct Merged {
    /// This node's record of the key before the merge, if it had one.
    pub(crate) before: Option<Record>,
    /// The context of this node's copy after the merge.
    pub(crate) context: Context,
    /// The batch that must be synced before the merge is confirmed.
    pub(crate) seq: WriteSeq,
}

impl Content {
    /// The length of the sibling's body row, which holds a small body or a manifest. `None` for an empty body.
    #[must_use]
    pub const fn body_length(&self) -> Option<u32> {
        match self.body {
            BodyForm::Empty => None,
            BodyForm::Inline { length, .. } | BodyForm::Manifest { length, .. } => Some(length),
        }
    }

    /// Whether a sibling with this body can no longer be committed (rule D10).
    pub(crate) const fn is_past_commit(&self, now_ms: u64) -> bool {
        matches!(self.body, BodyForm::Manifest { commit_deadline_ms, .. } if commit_deadline_ms < now_ms)
    }

    /// Whether these bytes are this sibling's body row.
    #[must_use]
    pub fn is_body(&self, row: &[u8]) -> bool {
        match &self.body {
            BodyForm::Empty => row.is_empty(),
            BodyForm::Inline { length, digest } | BodyForm::Manifest { length, digest, .. } => {
                row.len() == *length as usize && body_digest(row) == *digest
            }
        }
    }
}

/// Digest of a body row: the first 16 bytes of its BLAKE3 hash.
pub(crate) fn body_digest(row: &[u8]) -> [u8; 16] {
    let hash = blake3::hash(row);
    let mut digest = [0; 16];
    digest.copy_from_slice(&hash.as_bytes()[..16]);
    digest
}
