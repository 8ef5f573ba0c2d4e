//! The index of versions (rules V3, V5), which saves gets and listings a scan over all versions of a key. Each node
//! derives it from its own records, updates it in the same batch as those, and never replicates it.
//!
//! | tag | a row for | the key goes on with | value |
//! |---|---|---|---|
//! | `NEWEST` | each key with versions | | a [`NewestRow`] |
//! | `ORDER` | each version that is not removed | its rank, inverted | its record |
//! | `PART_NAMES` | each part that a version names | the part, the version | nothing |
//!
//! This file keeps the index up to date. `show.rs` reads it for gets and rounds, `walk.rs` reads it for listings, and
//! `rebuild.rs` rebuilds it after damage. The null version is not indexed, so enabling versioning rewrites nothing.

pub(crate) mod rebuild;
pub(crate) mod show;
pub(crate) mod walk;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::replica::rows::Rows;
use crate::replica::rows::held::{Held, RowSource};
use crate::replica::step::Step;
use crate::types::content::BodyForm;
use crate::types::ids::{Dot, PartId, VersionId};
use crate::types::place::{Place, after_key, after_prefix};
use crate::types::planted::Planted;
use crate::types::record::Record;
use crate::types::storage::{Batch, ReadError, Space, Visit};
use crate::types::version::VersionRank;
use crate::wire::format::encoded::EncodedRecord;
use crate::wire::format::rows::{decode, decode_manifest, encode};
use crate::wire::format::versions::{NewestRow, decode_ranked};
use crate::wire::load::{Load, RowLoader};

const NEWEST: u8 = 1;
const ORDER: u8 = 2;
const PART_NAMES: u8 = 3;

/// The index names this part for a version whose manifest this node has never read, and which may name any (rule U2).
const UNKNOWN_PARTS: PartId = PartId(u128::MAX);

fn order_key(place: &Place, VersionRank { dot, version }: VersionRank) -> Vec<u8> {
    let mut key = place.tagged_key(ORDER);
    for number in [dot.tick.0, dot.actor.0, dot.life.0] {
        key.extend_from_slice(&(!number).to_be_bytes());
    }
    key.extend_from_slice(&(!version.0).to_be_bytes());
    key
}

fn part_prefix(place: &Place, part: PartId) -> Vec<u8> {
    [&place.tagged_key(PART_NAMES)[..], &part.0.to_be_bytes()].concat()
}

fn part_key(place: &Place, part: PartId) -> Vec<u8> {
    [&part_prefix(place, part)[..], &place.version.0.to_be_bytes()].concat()
}

fn encode_newest(row: &NewestRow) -> Bytes {
    let record_bytes = row.newest.as_ref().map_or(0, |record| record.as_bytes().len());
    encode(row, 40 + record_bytes).into()
}

fn decode_newest(row: &[u8]) -> Result<NewestRow, ReadError> {
    decode("newest version", row).map_err(|_| ReadError::Corrupt)
}

fn read_newest(source: &mut impl RowSource, held: Held, place: &Place) -> Result<NewestRow, ReadError> {
    let row = source.row(held.index(), place.tagged_key(NEWEST))?;
    row.map_or_else(|| Ok(NewestRow::default()), |row| decode_newest(&row))
}

/// The newest version below `rank` that is not in `skipped`. The scan begins at that rank and not at the top, because
/// removed rows slow a scan down until they are compacted.
fn next_below(
    source: &mut impl RowSource,
    held: Held,
    place: &Place,
    rank: VersionRank,
    skipped: &[VersionId],
) -> Result<Option<EncodedRecord>, ReadError> {
    let (from, to) = (
        after_key(&order_key(place, rank)),
        after_prefix(place.tagged_key(ORDER)),
    );
    let mut found = None;
    source.scan(held.index(), &from, &to, &mut |_, row| match decode_ranked(row) {
        Ok(record) if skipped.contains(&record.version()) => Visit::Next,
        read => {
            found = Some(read.map_err(|_| ReadError::Corrupt));
            Visit::Stop
        }
    })?;
    found.transpose()
}

/// The dot of a version's body, if that is a manifest.
fn manifest_dot(record: Option<&Record>) -> Option<Dot> {
    let sibling = record?.newest()?;
    matches!(sibling.content.body, BodyForm::Manifest { .. }).then_some(sibling.dot)
}

/// The parts that a version's manifest names. The manifest is taken from `bodies`, or else from the disk.
fn parts_of(
    source: &mut impl RowSource,
    place: &Place,
    record: Option<&Record>,
    bodies: &[(Dot, Bytes)],
) -> Result<Vec<PartId>, ReadError> {
    let Some(dot) = manifest_dot(record) else {
        return Ok(Vec::new());
    };
    let row = match bodies.iter().find(|(own, _)| *own == dot) {
        Some((_, row)) => Some(row.clone()),
        None => source.row(Space::Bodies, place.body_key(dot))?,
    };
    let manifest = row
        .and_then(|row| decode_manifest(row).ok())
        .ok_or(ReadError::Corrupt)?;
    Ok(manifest.parts.iter().map(|part| part.id).collect())
}

/// A change of one version's record, for which the version index must be updated.
#[derive(Clone, Copy)]
pub(in crate::replica) struct IndexChange<'a> {
    pub(in crate::replica) held: Held,
    pub(in crate::replica) place: &'a Place,
    /// The version's new record, or `None` if its row is removed.
    pub(in crate::replica) after: Option<&'a Record>,
    /// The body rows that are written together with the version's record.
    pub(in crate::replica) bodies: &'a [(Dot, Bytes)],
}

impl IndexChange<'_> {
    /// Computes the changes to the version index. Fails if a row that they depend on is unreadable.
    fn rows(&self, source: &mut impl RowSource, before: Option<&Record>) -> Result<Batch, ReadError> {
        let Self { held, place, after, .. } = *self;
        let (space, mut batch) = (held.index(), Batch::default());
        let mut row = read_newest(source, held, place)?;
        row.records = (row.records + u64::from(after.is_some())).saturating_sub(before.is_some().into());
        row.highest = row
            .highest
            .max(after.map(|record| record.context().highest_dot()).unwrap_or_default());
        let (old, new) = (before.and_then(Record::rank), after.and_then(Record::rank));
        if let Some(old) = old.filter(|_| old != new) {
            batch.remove(space, order_key(place, old));
            if new < Some(old) && row.newest.as_ref().and_then(EncodedRecord::rank) == Some(old) {
                row.newest = next_below(source, held, place, old, &[])?;
            }
        }
        if let Some((rank, record)) = new.zip(after) {
            let record = EncodedRecord::of(record);
            batch.put(space, order_key(place, rank), record.to_bytes());
            if new >= row.newest.as_ref().and_then(EncodedRecord::rank) {
                row.newest = Some(record);
            }
        }
        let newest = (row.records > 0).then(|| encode_newest(&row));
        batch.changes.push((space, place.tagged_key(NEWEST), newest));
        // The parts of hints are not indexed, because a key has few hinted versions, and a collector can read them all (rule X1).
        if held == Held::AsHome && manifest_dot(before) != manifest_dot(after) {
            for part in parts_of(source, place, before, &[])? {
                batch.remove(space, part_key(place, part));
            }
            for part in parts_of(source, place, after, self.bodies)? {
                batch.put(space, part_key(place, part), Bytes::new());
            }
        }
        Ok(batch)
    }
}

impl Rows<'_> {
    /// Adds the index updates for a changed record to a batch. The batch must change no other version of the key.
    pub(in crate::replica) fn index_version(
        &self,
        change: IndexChange<'_>,
        before: Result<Option<&Record>, ReadError>,
        batch: &mut Batch,
    ) -> Result<(), ReadError> {
        if change.place.version.is_null() {
            return Ok(());
        }
        let storage = self.io().storage();
        let rows = match before.and_then(|before| change.rows(&mut { storage }, before)) {
            Err(ReadError::Corrupt) => rebuild::corrections(storage, change.held, change.place, Some(change)),
            rows => rows,
        };
        let rows = match rows {
            // A damaged block hides the key's other records, so the index is updated from its own copy of this one.
            // Otherwise no repair could replace a version in that block. A removed version has no such copy, and is
            // counted twice, which only keeps the key's row in the index.
            Err(ReadError::Corrupt) if before.is_err() && change.held == Held::AsHome && change.after.is_some() => {
                change.rows(&mut { storage }, self.indexed_record(change.place)?.as_ref())?
            }
            rows => rows?,
        };
        batch.changes.extend(rows.changes);
        Ok(())
    }

    /// Adds the index updates for an erased record to the batch that erases it.
    pub(in crate::replica) fn remove_from_index(
        &self,
        held: Held,
        place: &Place,
        batch: &mut Batch,
    ) -> Result<(), ReadError> {
        if place.version.is_null() {
            return Ok(());
        }
        let before = held.read(&mut self.io().storage(), place);
        let change = IndexChange {
            held,
            place,
            after: None,
            bodies: &[],
        };
        self.index_version(
            change,
            before.as_ref().map(Option::as_ref).map_err(|error| *error),
            batch,
        )
    }

    /// The highest dot that a write of this record must lie above in order to be the current version (rule V3).
    /// The null version's own dots are left to its context (rule D4).
    pub(crate) fn highest_dot(&self, held: Held, place: &Place) -> Result<Dot, ReadError> {
        let source = &mut self.io().storage();
        let mut highest = read_newest(source, held, place)?.highest;
        if !place.version.is_null()
            && let Some(null) = held.read(source, &place.of_key())?
        {
            highest = highest.max(null.context().highest_dot());
        }
        Ok(highest)
    }

    /// Like [`Self::highest_dot`], but on corruption it rebuilds the index, schedules a read repair and retries once.
    pub(crate) fn highest_dot_or_repair(&mut self, held: Held, place: &Place) -> Result<Dot, ReadError> {
        self.highest_dot(held, place).or_else(|error| {
            if error == ReadError::Corrupt {
                self.rebuild_index(held, place);
                self.io_mut().follow_ups.read_repairs.push(place.of_key());
            }
            self.highest_dot(held, place)
        })
    }

    /// Returns those of `parts` that any version of the key references (rule V5). `None`: the index is unreadable,
    /// or lacks the parts of a version.
    pub(in crate::replica) fn named_by_versions(&self, place: &Place, parts: &[PartId]) -> Option<Vec<PartId>> {
        if self.is_planted(Planted::VersionPartsUnnamed) {
            return Some(Vec::new());
        }
        named_parts(&mut self.io().storage(), place, parts)
    }
}

fn named_parts(source: &mut impl RowSource, place: &Place, parts: &[PartId]) -> Option<Vec<PartId>> {
    if source.row(Space::Versions, place.tagged_key(NEWEST)) == Ok(None) {
        return Some(Vec::new());
    }
    let mut is_readable = true;
    let mut is_named = |part: &PartId| {
        let (from, mut is_named) = (part_prefix(place, *part), false);
        let scanned = source.scan(Space::Versions, &from, &after_prefix(from.clone()), &mut |_, _| {
            is_named = true;
            Visit::Stop
        });
        is_readable &= scanned.is_ok();
        is_named
    };
    let named: Vec<PartId> = parts.iter().copied().filter(&mut is_named).collect();
    let is_complete = named.len() == parts.len() || !is_named(&UNKNOWN_PARTS);
    (is_readable && is_complete).then_some(named)
}

/// Loads what [`Rows::highest_dot`] and [`Rows::index_version`] read, for a home and for a stand-in.
pub(in crate::replica) fn load_index(mut loader: &mut dyn RowLoader, place: &Place) {
    for held in [Held::AsHome, Held::AsStandIn] {
        let newest = read_newest(&mut loader, held, place)
            .ok()
            .and_then(|row| row.newest?.rank());
        if let Some(rank) = newest.filter(|rank| rank.version == place.version) {
            let _ = next_below(&mut loader, held, place, rank, &[]);
        }
        if !place.version.is_null() {
            RowLoader::row(loader, held.records(), place.of_key().row_key());
        }
    }
}

impl Load {
    /// A load of the rows of the version index that a change of one version reads. See [`load_index`].
    pub(crate) fn index(place: &Place) -> Self {
        Self::scan(place.clone(), |place, loader| load_index(loader, place))
    }

    /// Prefetches the index for a write of the null version that must become current. The load for any other version
    /// includes the index already.
    pub(crate) fn for_current(place: &Place, becomes_current: bool) -> Self {
        if becomes_current && place.version.is_null() {
            Self::index(place)
        } else {
            Self::NONE
        }
    }

    /// Prefetches the index rows for a step that changes several versions of a key. Each change may make the next older
    /// version the newest.
    pub(crate) fn index_for_changes(held: Held, place: &Place, changes: usize) -> Self {
        if changes < 2 {
            return Self::NONE;
        }
        let from = place.tagged_key(ORDER);
        Self::range(held.index(), &from, &after_prefix(from.clone()), changes + 1)
    }

    /// Prefetches the rows of the version index for a step that changes versions of several keys.
    pub(crate) fn indexes_for_changes(held: Held, places: impl Iterator<Item = Place>) -> Self {
        let mut changes: BTreeMap<Place, usize> = BTreeMap::new();
        for place in places.filter(|place| !place.version.is_null()) {
            *changes.entry(place.of_key()).or_default() += 1;
        }
        let of_key = |(place, count)| Self::index_for_changes(held, &place, count);
        changes.into_iter().map(of_key).collect()
    }

    /// The rows that must be loaded before [`Rows::named_by_versions`] runs.
    pub(in crate::replica) fn part_names(place: Place, parts: Vec<PartId>) -> Self {
        Self::scan((place, parts), |(place, parts), mut loader| {
            drop(named_parts(&mut loader, place, parts))
        })
    }
}
