//! *Garbage collection removes nothing that is referenced, and everything else* (rules D10, G1).
//! When chunks are removed, no sibling, hint or open upload on any disk names them, unless that disk is absent and the homes
//! outvote it (rule X1). At the end no garbage is left. The checker sees all disks at once, which no collector can.

use std::collections::BTreeSet;

use holdfast_core::types::content::BodyForm;
use holdfast_core::types::ids::{ActorId, ChunkId, Life, PartId, Partition, SYSTEM_BUCKET, Tick};
use holdfast_core::types::paxos::round_tick;
use holdfast_core::types::place::Place;
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::types::storage::{Space, Storage, StoredChunk};
use holdfast_core::wire::format::hint::decode_hint;
use holdfast_core::wire::format::record::decode_row;
use holdfast_core::wire::format::rows::{decode_manifest, decode_part, decode_upload};
use holdfast_core::wire::request::UploadState;
use holdfast_store::MemoryStore;

use crate::observation::RowChange;
use crate::trace_text::name;
use crate::truth::{KeyIx, NodeIx, Truth};

/// What names a part.
pub enum Reference<'a> {
    Sibling(&'a Place, &'a Record, &'a Sibling),
    Hint(&'a Place, &'a Record, &'a Sibling),
    /// The key of the upload's row.
    OpenUpload(&'a [u8]),
}

impl Reference<'_> {
    #[must_use]
    pub fn place(&self) -> Option<Place> {
        match self {
            Self::Sibling(place, ..) | Self::Hint(place, ..) => Some((*place).clone()),
            Self::OpenUpload(key) => Place::parse(key).map(|(place, _)| place),
        }
    }

    /// Whether the reference disappears in a merge with what this disk holds.
    #[must_use]
    pub fn is_ended_by(&self, disk: &MemoryStore) -> bool {
        let row = |space, key: &[u8]| {
            disk.rows(space)
                .find(|(own, _)| *own == key)
                .map(|(_, row)| row.clone())
        };
        match *self {
            Self::Sibling(place, record, sibling) | Self::Hint(place, record, sibling) => {
                let own = row(Space::Rows, &place.row_key()).and_then(|row| decode_row(row).ok());
                own.is_some_and(|(_, mut merged)| {
                    merged.merge(record);
                    merged.find(sibling.dot).is_none()
                })
            }
            Self::OpenUpload(key) => {
                let own = row(Space::Uploads, key).and_then(|row| decode_upload(row).ok());
                own.is_some_and(|row| row.info.state != UploadState::Open)
            }
        }
    }
}

/// Checks a removal against the disks of these members.
#[must_use]
pub fn check(
    disks: &[(usize, &MemoryStore)],
    removed: &[(Partition, ChunkId)],
    is_outvoted: impl Fn(usize, &Reference<'_>) -> bool,
) -> Option<String> {
    let removed: BTreeSet<PartId> = removed.iter().map(|(_, id)| id.part).collect();
    let mut found = None;
    let suspects = disks.iter().filter(|(_, disk)| mentions(disk, &removed));
    for (member, disk) in suspects {
        each_named(disk, &mut |part, by| {
            if removed.contains(&part) && !is_outvoted(*member, by) {
                let by = match by {
                    Reference::Sibling(..) => "a sibling",
                    Reference::Hint(..) => "a hint",
                    Reference::OpenUpload(_) => "an open upload",
                };
                found = Some(format!("{part:?} is removed, but {by} on n{member} names it"));
            }
        });
    }
    found
}

/// Finds a chunk without a reference that should have been removed: its commit deadline has passed, or a home
/// must have noted it when its object was replaced.
#[must_use]
pub fn check_gone(
    disks: &[&MemoryStore],
    partitions: usize,
    now_ms: u64,
    mut is_noted: impl FnMut(ChunkId) -> bool,
) -> Option<String> {
    let mut named: BTreeSet<PartId> = BTreeSet::new();
    for disk in disks {
        each_named(disk, &mut |part, _| {
            named.insert(part);
        });
    }
    for (member, disk) in disks.iter().enumerate() {
        for partition in (0..partitions).map(|number| Partition(number as u16)) {
            for StoredChunk { header, .. } in disk.chunks(partition, None, usize::MAX).unwrap_or_default() {
                let part = header.id.part;
                if !named.contains(&part) && (header.commit_deadline_ms < now_ms || is_noted(header.id)) {
                    return Some(format!(
                        "n{member} still has chunk {} of {:?} of {:?}, which nothing names",
                        header.id.index, header.id.part, header.owner.key
                    ));
                }
            }
        }
    }
    None
}

/// Checks a copy that a home wrote: it must not contain an object whose tombstone was removed.
#[must_use]
pub fn check_copy(truth: &Truth, key: KeyIx, before: Option<&Record>, after: &Record) -> Option<String> {
    let of = truth.of(key);
    let is_new = |sibling: &&Sibling| before.is_none_or(|before| before.find(sibling.dot).is_none());
    after.siblings().iter().filter(is_new).find_map(|sibling| {
        let index = of.by_dot.get(&sibling.dot)?.0;
        let is_back = !sibling.content.is_deletion() && of.forgotten.contains(index);
        is_back.then(|| {
            format!(
                "{:?} has {} of {} again, although its tombstone was removed",
                of.place.key,
                name(sibling.dot),
                sibling.request
            )
        })
    })
}

/// Finds a tombstone that should have been removed. The registry keeps its tombstones, and every
/// home keeps those with ticks in the future, which come from a wrong clock.
#[must_use]
pub fn check_no_tombstone(disks: &[&MemoryStore], now_ms: u64) -> Option<String> {
    for (member, disk) in disks.iter().enumerate() {
        for (key, row) in disk.rows(Space::Rows) {
            if let (Some((place, _)), Ok((_, record))) = (Place::parse(key), decode_row(row))
                && place.bucket != SYSTEM_BUCKET
                && record.is_tombstone()
                && record.tick_max().millis() < now_ms
                && !was_used_by_round(disks, key, &record)
            {
                return Some(format!(
                    "n{member} still has the tombstone of {:?}, version {}",
                    place.key, place.version
                ));
            }
        }
    }
    None
}

/// Whether a round has used this row, which then stays whole (rule C7). Registers belong to null versions,
/// so the removal of any other version must go (rule V10). The record still shows the round if all disks with its
/// register are lost.
fn was_used_by_round(disks: &[&MemoryStore], row: &[u8], record: &Record) -> bool {
    record.version().is_null() && round_tick(record.context()).0 > 0
        || disks.iter().any(|disk| disk.get(Space::Registers, row) != Ok(None))
}

/// Finds a record with more than `kept` lives, of which some left no sibling and are not the latest
/// of their node. They should have been removed. A tombstone is removed as a whole.
#[must_use]
pub fn check_no_old_lives(disks: &[&MemoryStore], kept: usize) -> Option<String> {
    for (member, disk) in disks.iter().enumerate() {
        for (key, row) in disk.rows(Space::Rows) {
            let (Some((place, _)), Ok((_, record))) = (Place::parse(key), decode_row(row)) else {
                continue;
            };
            let stays_whole =
                place.bucket == SYSTEM_BUCKET || !place.version.is_null() || was_used_by_round(disks, key, &record);
            if stays_whole || record.context().len() <= kept || record.is_tombstone() {
                continue;
            }
            let lives: Vec<_> = record.context().lives().collect();
            let is_old = |(actor, life, _): &&(ActorId, Life, Tick)| {
                let is_last = lives.iter().all(|(other, later, _)| other != actor || later <= life);
                let mut siblings = record.siblings().iter();
                !is_last && siblings.all(|sibling| (sibling.dot.actor, sibling.dot.life) != (*actor, *life))
            };
            if let Some((actor, life, _)) = lives.iter().find(is_old) {
                return Some(format!(
                    "n{member} still has life {life} of {actor:?} in its record of {:?}, and {} others",
                    place.key,
                    lives.len() - 1
                ));
            }
        }
    }
    None
}

/// Finds the row of a closed upload, or of a part without an upload, that should have been removed.
#[must_use]
pub fn check_no_closed_upload(disks: &[&MemoryStore]) -> Option<String> {
    for (member, disk) in disks.iter().enumerate() {
        for (key, row) in disk.rows(Space::Uploads) {
            if let (Some((place, _)), Ok(row)) = (Place::parse(key), decode_upload(row))
                && row.info.state != UploadState::Open
            {
                return Some(format!(
                    "n{member} still has the row of a closed upload of {:?}",
                    place.key
                ));
            }
        }
        let uploads: BTreeSet<&[u8]> = disk.rows(Space::Uploads).map(|(key, _)| key).collect();
        for (key, _) in disk.rows(Space::Parts) {
            if !uploads.contains(upload_key_of(key)) {
                let place = Place::parse(key).map(|(place, _)| place.key);
                return Some(format!("n{member} has a part of {place:?} without its upload"));
            }
        }
    }
    None
}

/// Checks an upload's row that a home wrote: an upload whose closed row was removed must not be
/// open again.
#[must_use]
pub fn check_upload(forgotten: &mut BTreeSet<Vec<u8>>, node: NodeIx, change: &RowChange) -> Option<String> {
    let Some(after) = &change.after else {
        forgotten.insert(change.key.clone());
        return None;
    };
    let is_open = decode_upload(after).is_ok_and(|row| row.info.state == UploadState::Open);
    (is_open && forgotten.contains(&change.key)).then(|| {
        let place = Place::parse(&change.key).map(|(place, _)| place.key);
        format!(
            "n{} has an upload of {place:?} open again, although its closed row was removed",
            node.0
        )
    })
}

/// Whether a manifest or a part on a disk, live or not, names one of these parts. This quick check
/// spares most removals the slow [`each_named`].
fn mentions(disk: &MemoryStore, parts: &BTreeSet<PartId>) -> bool {
    let bodies = disk.rows(Space::Bodies).chain(disk.rows(Space::HintBodies));
    let mut manifests = bodies.filter_map(|(_, row)| decode_manifest(row).ok());
    let mut uploaded = disk.rows(Space::Parts).filter_map(|(_, row)| decode_part(row).ok());
    manifests.any(|manifest| manifest.parts.iter().any(|part| parts.contains(&part.id)))
        || uploaded.any(|row| parts.contains(&row.part.part))
}

/// Calls `name` with every part that a sibling, a hint or an open upload on a disk names, and with
/// what names it.
fn each_named(disk: &MemoryStore, name: &mut dyn FnMut(PartId, &Reference<'_>)) {
    let copies = disk
        .rows(Space::Rows)
        .filter_map(|(key, row)| Some((Space::Bodies, key, decode_row(row).ok()?.1)));
    let hints = disk
        .rows(Space::Hints)
        .filter_map(|(key, row)| Some((Space::HintBodies, key, decode_hint(row).ok()?.record)));
    for (space, key, record) in copies.chain(hints) {
        let Some((place, _)) = Place::parse(key) else { continue };
        let reference = if space == Space::Bodies {
            Reference::Sibling
        } else {
            Reference::Hint
        };
        for sibling in record.siblings() {
            for part in parts_of(disk, space, &place, sibling) {
                name(part, &reference(&place, &record, sibling));
            }
        }
    }
    for (key, row) in disk.rows(Space::Parts) {
        let upload = disk.get(Space::Uploads, upload_key_of(key)).ok().flatten();
        let is_open = upload
            .and_then(|row| decode_upload(row).ok())
            .is_some_and(|row| row.info.state == UploadState::Open);
        if let (Ok(row), true) = (decode_part(row), is_open) {
            name(row.part.part, &Reference::OpenUpload(upload_key_of(key)));
        }
    }
}

/// A part's key without its last two bytes, the part's number, is the key of its upload.
pub(crate) fn upload_key_of(part: &[u8]) -> &[u8] {
    &part[..part.len().saturating_sub(2)]
}

fn parts_of(disk: &MemoryStore, bodies: Space, place: &Place, sibling: &Sibling) -> Vec<PartId> {
    let manifests = [sibling]
        .into_iter()
        .filter(|sibling| matches!(sibling.content.body, BodyForm::Manifest { .. }))
        .filter_map(|sibling| disk.get(bodies, &place.body_key(sibling.dot)).ok().flatten())
        .filter_map(|row| decode_manifest(row).ok());
    manifests
        .flat_map(|manifest| manifest.parts)
        .map(|part| part.id)
        .collect()
}
