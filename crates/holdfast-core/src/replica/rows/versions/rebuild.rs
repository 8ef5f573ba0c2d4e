//! Rebuilds the version index of one key from its records, after damage to an index row or a record.
//!
//! **Weak**: this reads all versions of the key within one step. We accept that because damage is rare.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::replica::rows::Rows;
use crate::replica::rows::held::{Held, RowSource};
use crate::replica::rows::versions::{
    IndexChange, NEWEST, ORDER, PART_NAMES, UNKNOWN_PARTS, decode_newest, encode_newest, order_key, part_key, parts_of,
    read_newest,
};
use crate::replica::scan_skipping_corruption::{END, ScannedRow, scan_skipping_corruption};
use crate::replica::step::Step;
use crate::types::fingerprint::KeyRange;
use crate::types::ids::VersionId;
use crate::types::place::{Place, VERSION_TAG, after_prefix};
use crate::types::record::Record;
use crate::types::storage::{Batch, ReadError, Space, Storage, Visit};
use crate::wire::format::encoded::EncodedRecord;
use crate::wire::format::versions::{NewestRow, decode_ranked};
use crate::wire::load::Load;

/// Scanned rows by key, with `None` for a damaged row.
type FoundRows = BTreeMap<Vec<u8>, Option<Bytes>>;

fn rows_with_prefix(storage: &dyn Storage, space: Space, prefix: &[u8]) -> Result<FoundRows, ReadError> {
    let (mut rows, mut is_hidden) = (FoundRows::new(), false);
    scan_skipping_corruption(
        storage,
        space,
        prefix,
        &after_prefix(prefix.to_vec()),
        &mut |key, row| {
            is_hidden |= row == ScannedRow::Hidden;
            let value = match row {
                ScannedRow::Sound(row) => Some(Bytes::copy_from_slice(row)),
                ScannedRow::Damaged | ScannedRow::Hidden => None,
            };
            rows.insert(key.to_vec(), value);
            !is_hidden
        },
    )?;
    if is_hidden { Err(ReadError::Corrupt) } else { Ok(rows) }
}

/// The records of a key's versions. A damaged record is taken from the version index, if the index has it.
fn records_of(
    storage: &dyn Storage,
    held: Held,
    place: &Place,
    order: &FoundRows,
) -> Result<BTreeMap<VersionId, Option<Record>>, ReadError> {
    let indexed = order.values().flatten().filter_map(|row| decode_ranked(row).ok());
    let indexed: BTreeMap<VersionId, EncodedRecord> = indexed.map(|record| (record.version(), record)).collect();
    let rows = rows_with_prefix(storage, held.records(), &place.tagged_key(VERSION_TAG))?;
    let records = rows.into_iter().filter_map(|(key, row)| {
        let version = Place::parse(&key)?.0.version;
        let record = row.and_then(|row| held.decode(&row).ok());
        Some((
            version,
            record.or_else(|| indexed.get(&version).map(EncodedRecord::decode)),
        ))
    });
    Ok(records.collect())
}

/// The changes that make a key's version index match its records, as they will be after `change`.
pub(in crate::replica) fn corrections(
    storage: &dyn Storage,
    held: Held,
    place: &Place,
    change: Option<IndexChange<'_>>,
) -> Result<Batch, ReadError> {
    let [mut stored, order, names] =
        [NEWEST, ORDER, PART_NAMES].map(|tag| rows_with_prefix(storage, held.index(), &place.tagged_key(tag)));
    let (order, names) = (order?, names?);
    let mut records = records_of(storage, held, place, &order)?;
    if let Some(IndexChange { place, after, .. }) = change {
        records.remove(&place.version);
        records.extend(after.map(|record| (place.version, Some(record.clone()))));
    }
    let known = stored
        .iter()
        .flatten()
        .find_map(|(_, row)| decode_newest(row.as_ref()?).ok());
    let mut newest = NewestRow {
        records: records.len() as u64,
        highest: known.unwrap_or_default().highest,
        newest: None,
    };
    let mut derived = FoundRows::new();
    for (version, record) in &records {
        let place = place.of_version(*version);
        let bodies = change
            .filter(|change| *change.place == place)
            .map_or(&[][..], |change| change.bodies);
        match parts_of(&mut { storage }, &place, record.as_ref(), bodies) {
            _ if held == Held::AsStandIn => {}
            Ok(parts) if record.is_some() => {
                derived.extend(
                    parts
                        .into_iter()
                        .map(|part| (part_key(&place, part), Some(Bytes::new()))),
                );
            }
            // The record or its manifest is unreadable, so we keep the part references that the index already has.
            _ => {
                let is_own = |key: &&Vec<u8>| key.ends_with(&version.0.to_be_bytes());
                let mut own = Vec::from_iter(names.keys().filter(is_own).cloned());
                if own.is_empty() && record.is_some() {
                    own.push(part_key(&place, UNKNOWN_PARTS));
                }
                derived.extend(own.into_iter().map(|key| (key, Some(Bytes::new()))));
            }
        }
        let Some(record) = record else { continue };
        newest.highest = newest.highest.max(record.context().highest_dot());
        if let Some(rank) = record.rank() {
            let record = EncodedRecord::of(record);
            derived.insert(order_key(&place, rank), Some(record.to_bytes()));
            if Some(rank) > newest.newest.as_ref().and_then(EncodedRecord::rank) {
                newest.newest = Some(record);
            }
        }
    }
    if newest.records > 0 {
        derived.insert(place.tagged_key(NEWEST), Some(encode_newest(&newest)));
    }
    let stored = stored.as_mut().map_err(|error| *error)?;
    stored.extend(order.into_iter().chain(names));
    let gone = stored.keys().filter(|key| !derived.contains_key(*key));
    let mut changes: Vec<_> = gone.map(|key| (held.index(), key.clone(), None)).collect();
    let different = derived.into_iter().filter(|(key, row)| stored.get(key) != Some(row));
    changes.extend(different.map(|(key, row)| (held.index(), key, row)));
    Ok(Batch { changes })
}

/// Whether the index rows for one record of a home exist, are readable and match the record.
fn is_indexed(source: &mut impl RowSource, place: &Place, record: &Record) -> Result<bool, ReadError> {
    let row = read_newest(source, Held::AsHome, place)?;
    let mut fits = row.records > 0
        && row.highest >= record.context().highest_dot()
        && row.newest.and_then(|newest| newest.rank()) >= record.rank();
    if let Some(rank) = record.rank() {
        fits &= source.row(Space::Versions, order_key(place, rank))? == Some(EncodedRecord::of(record).to_bytes());
    }
    for part in parts_of(source, place, Some(record), &[])? {
        fits &= source.row(Space::Versions, part_key(place, part))?.is_some();
    }
    Ok(fits)
}

/// The rows that must be loaded before [`Rows::scrub_index`] runs for the records of a range.
pub(crate) fn load_for_scrub(range: KeyRange) -> Load {
    Load::scan(range, |range, mut loader| {
        let mut versions = Vec::new();
        let _ = RowSource::scan(&mut loader, Space::Rows, &range.from, &range.to, &mut |key, row| {
            let place = Place::parse(key)
                .map(|(place, _)| place)
                .filter(|place| !place.version.is_null());
            versions.extend(place.and_then(|place| Some((place, Held::AsHome.decode(row).ok()?))));
            Visit::Next
        });
        for (place, record) in versions {
            let _ = is_indexed(&mut loader, &place, &record);
        }
    })
}

impl Rows<'_> {
    /// Rebuilds a key's version index. If damage prevents the scan, nothing changes, and the next reader retries.
    pub(crate) fn rebuild_index(&mut self, held: Held, place: &Place) {
        if let Ok(batch) = corrections(self.io().storage(), held, place, None) {
            self.disk_mut().write_changes(batch);
        }
    }

    /// The index's copy of a version's record. `None`: the version was removed. The null version has no copy.
    pub(in crate::replica) fn indexed_record(&self, place: &Place) -> Result<Option<Record>, ReadError> {
        if place.version.is_null() {
            return Err(ReadError::Corrupt);
        }
        let order = rows_with_prefix(self.io().storage(), Space::Versions, &place.tagged_key(ORDER))?;
        let suffix = (!place.version.0).to_be_bytes();
        let Some((_, row)) = order.iter().find(|(key, _)| key.ends_with(&suffix)) else {
            return Ok(None);
        };
        let record = row.as_ref().and_then(|row| decode_ranked(row).ok());
        Ok(Some(record.ok_or(ReadError::Corrupt)?.decode()))
    }

    /// Checks the version index against a record that the scrub has read, and rebuilds the key's index if it is wrong.
    pub(crate) fn scrub_index(&mut self, place: &Place, record: &Record) {
        if !record.version().is_null()
            && matches!(
                is_indexed(&mut self.io().storage(), place, record),
                Ok(false) | Err(ReadError::Corrupt)
            )
        {
            self.rebuild_index(Held::AsHome, place);
        }
    }
}

/// For tests: checks that the index of versions on a disk is exactly what follows from its records.
pub fn check_version_index(storage: &dyn Storage) -> Result<(), String> {
    let unreadable = |error| format!("the index of versions cannot be checked: {error:?}");
    for held in [Held::AsHome, Held::AsStandIn] {
        let mut places = BTreeSet::new();
        for space in [held.records(), held.index()] {
            let scanned = scan_skipping_corruption(storage, space, &[], &END, &mut |key, _| {
                let parse = if space == held.index() {
                    Place::parse_tagged
                } else {
                    Place::parse
                };
                let place = parse(key).filter(|(place, _)| space == held.index() || !place.version.is_null());
                places.extend(place.map(|(place, _)| place.of_key()));
                true
            });
            scanned.map_err(unreadable)?;
        }
        for place in places {
            let wrong = corrections(storage, held, &place, None).map_err(unreadable)?.changes;
            if !wrong.is_empty() {
                return Err(format!(
                    "the index of {place:?} {held:?} lacks these changes: {wrong:?}"
                ));
            }
        }
    }
    Ok(())
}
