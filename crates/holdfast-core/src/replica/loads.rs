//! Prefetches rows: defines which rows each kind of read in a [`Load`] covers (rule Q5). This code runs on any thread,
//! without the node.
//!
//! It mirrors the reads of the replica's parts. The simulator's checker `LoadedFirst` names a read that is missing
//! here.

use alloc::vec::Vec;
use bytes::Bytes;

use crate::replica::chunks::keys::{chunk_key, last_chunk_before};
use crate::replica::garbage::tombstones::{CLOSED_UPLOAD, MANY_LIVES, TOMBSTONE};
use crate::replica::garbage::{LEFT_BY_UPLOAD, dropped_sibling_key, garbage_key};
use crate::replica::rows::copies::wanted_siblings;
use crate::replica::rows::counts::count_key;
use crate::replica::rows::multipart::{closes_upload, upload_key_of};
use crate::replica::rows::versions::load_index;
use crate::types::content::BodyForm;
use crate::types::ids::SYSTEM_BUCKET;
use crate::types::place::{Place, after_prefix};
use crate::types::record::Record;
use crate::types::storage::{Space, Visit};
use crate::wire::format::hint::decode_hint;
use crate::wire::format::record::{decode_row, row_digest};
use crate::wire::load::{KeyChange, KeyRows, Load, PlannedRead, RowLoader};
use crate::wire::message::{MultipartRange, MultipartRow};
use crate::wire::request::WantedBodies;

impl Load {
    /// Reads all rows of this load, so that they are in memory for the step that needs them.
    pub fn run(&self, loader: &mut dyn RowLoader) {
        for read in &self.reads {
            match read {
                PlannedRead::Row(space, key) => drop(loader.row(*space, key.clone())),
                PlannedRead::Key(place, rows) => load_key(loader, place, *rows),
                PlannedRead::Range {
                    space,
                    from,
                    to,
                    rows_max,
                } => {
                    load_range(loader, *space, (from, to), *rows_max, |_| {});
                }
                PlannedRead::Chunk(partition, id) => {
                    loader.chunks(
                        *partition,
                        last_chunk_before(*partition, &chunk_key(*partition, *id)),
                        1,
                    );
                }
                PlannedRead::Scan(plan) => plan.0.run(loader),
            }
        }
    }

    /// A load of the first `rows_max` rows of a range and, for the key of each, of the rows that `rows` selects.
    pub(crate) fn keys_in(space: Space, from: &[u8], to: &[u8], rows_max: usize, rows: KeyRows) -> Self {
        let args = (space, from.to_vec(), to.to_vec(), rows_max, rows);
        Self::scan(args, |&(space, ref from, ref to, rows_max, rows), loader| {
            let mut places = Vec::new();
            load_range(loader, space, (from, to), rows_max, |key| {
                places.extend(Place::parse(key).map(|(place, _)| place));
            });
            places.dedup();
            places.iter().for_each(|place| load_key(loader, place, rows));
        })
    }

    /// A load of up to `count_max` rows from each of these ranges of uploads and parts.
    pub(crate) fn multipart_ranges(ranges: &[MultipartRange], count_max: u32) -> Self {
        let of_range = |range: &MultipartRange| Self::range(range.space, &range.from, &range.to, count_max as usize);
        ranges.iter().map(of_range).collect()
    }

    /// A load of all rows of a keyspace whose keys begin with a prefix.
    pub(crate) fn prefix(space: Space, prefix: &[u8]) -> Self {
        Self::range(space, prefix, &after_prefix(prefix.to_vec()), usize::MAX)
    }

    /// The rows that must be loaded before these rows of uploads and parts are merged.
    pub(crate) fn multipart(rows: &[MultipartRow]) -> Self {
        let of_row = |row: &MultipartRow| {
            let own = Self::row(row.space, &row.key);
            match Place::parse(&row.key) {
                Some((place, upload)) if closes_upload(row) => own
                    .and(Self::prefix(Space::Parts, &row.key))
                    .and(Self::row(Space::Dead, &garbage_key(&place, LEFT_BY_UPLOAD, upload)))
                    .and(Self::row(Space::Dead, &garbage_key(&place, CLOSED_UPLOAD, upload))),
                _ if row.space == Space::Parts => own.and(Self::row(Space::Uploads, upload_key_of(&row.key))),
                _ => own,
            }
        };
        rows.iter().map(of_row).collect()
    }
}

fn load_range(
    loader: &mut dyn RowLoader,
    space: Space,
    (from, to): (&[u8], &[u8]),
    rows_max: usize,
    mut on_key: impl FnMut(&[u8]),
) {
    let mut rows = 0;
    loader.scan(space, from, to, &mut |key, _| {
        if rows == rows_max {
            return Visit::Stop;
        }
        rows += 1;
        on_key(key);
        Visit::Next
    });
}

fn load_key(loader: &mut dyn RowLoader, place: &Place, rows: KeyRows) {
    let key = place.row_key();
    let row = loader.row(Space::Rows, key.clone());
    let hint = loader.row(Space::Hints, key.clone());
    if rows.rounds {
        let key = place.of_key().row_key();
        loader.row(Space::Registers, key.clone());
        loader.row(Space::Proposals, key);
    }
    if rows.change != KeyChange::None && !place.version.is_null() {
        load_index(loader, place);
    }
    if rows.change == KeyChange::Drop {
        load_range(
            loader,
            Space::Bodies,
            (&key, &after_prefix(key.clone())),
            usize::MAX,
            |_| {},
        );
    }
    let is_same = |known| hint.is_none() && row.as_ref().is_some_and(|row| row_digest(row) == Ok(known));
    if rows == KeyRows::read(WantedBodies::None) || rows.unless_digest.is_some_and(is_same) {
        return;
    }
    let decoded = |row: Bytes| decode_row(row).ok().map(|(_, record)| record);
    let record = row.and_then(decoded);
    if let Some(record) = &record {
        load_bodies(loader, Space::Bodies, place, record, rows);
    }
    if let Some(hint) = hint.and_then(|hint| decode_hint(hint).ok()) {
        load_bodies(loader, Space::HintBodies, place, &hint.record, rows);
    }
    if rows.change != KeyChange::None {
        loader.row(Space::Counts, count_key(place.partition, place.bucket));
    }
    if rows.change != KeyChange::None && (rows.change != KeyChange::OneValue || record.is_some()) {
        loader.row(Space::Counts, key);
        for kind in [TOMBSTONE, MANY_LIVES] {
            loader.row(Space::Dead, garbage_key(place, kind, &[]));
        }
    }
}

/// Loads a record's wanted bodies. For a change it also loads the manifests, whose chunks may become garbage, and the
/// bodies of a registry row.
fn load_bodies(loader: &mut dyn RowLoader, space: Space, place: &Place, record: &Record, rows: KeyRows) {
    let changes = rows.change != KeyChange::None;
    let is_retry = rows.retried.is_some_and(|id| record.find_request(id).is_some());
    let wants_all = is_retry || changes && place.bucket == SYSTEM_BUCKET;
    let wanted = wanted_siblings(record, if wants_all { WantedBodies::All } else { rows.bodies });
    for sibling in record.siblings() {
        let may_be_garbage = changes && matches!(sibling.content.body, BodyForm::Manifest { .. });
        let is_wanted = wanted.iter().any(|wanted| wanted.dot == sibling.dot);
        if may_be_garbage || is_wanted && sibling.content.body_length().is_some() {
            loader.row(space, place.body_key(sibling.dot));
        }
        if may_be_garbage {
            loader.row(Space::Dead, dropped_sibling_key(place, sibling.dot));
        }
    }
}
