//! Makes the rows that a salvage has saved consistent, and finds the keys that it has left wrong (rule R4).
//!
//! A record, its body, its count and its index rows are written together, but lie in different files. So damage to one
//! file leaves them in disagreement. Derived rows are computed again, and a record and a body that do not match name
//! their key. A write of which all rows are lost leaves no trace here.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::ToString;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::registry::{Registry, RegistryEntry, StoredSetting};
use crate::replica::buckets::{copy_without_round, read_entry};
use crate::replica::disk::identity::{DataState, IDENTITY_KEY, Identity};
use crate::replica::old_records::OldRows;
use crate::replica::rows::counts::count_key;
use crate::replica::rows::held::Held;
use crate::replica::rows::versions::rebuild::corrections;
use crate::replica::scan_skipping_corruption::END;
use crate::types::content::{Revision, SiblingKind};
use crate::types::ids::{BucketId, ObjectKey, Partition, SYSTEM_BUCKET, Tick};
use crate::types::old_copy::{LAST_COPY_KEY, ROLLED_BACK_KEY};
use crate::types::paxos::{AcceptorState, round_tick};
use crate::types::place::{BUCKET_PREFIX_BYTES, Place, after_key};
use crate::types::record::Record;
use crate::types::reserved::EXPIRY_PAUSE_SETTING;
use crate::types::storage::{Batch, ReadError, Space, Storage, Visit};
use crate::wire::format::record::{decode_row, encode_row};
use crate::wire::format::rows::{decode, encode, encode_counts};
use crate::wire::message::RecordCopy;
use crate::wire::request::ObjectCount;

/// The most rows that the reconciliation holds in memory at once. A body row has up to 32 KiB.
const PAGE_ROWS: usize = 256;

#[derive(Default)]
pub struct Reconciled {
    /// Keys of the registry whose record named a body that is gone. Their records are removed, because an unreadable
    /// entry would keep the whole registry in doubt.
    pub lost_entries: BTreeSet<ObjectKey>,
    /// Keys whose latest record did not survive the damage. They are now missing, or have an earlier value.
    pub without_record: BTreeSet<ObjectKey>,
}

/// When a row of [`Space::Rows`] was last written, in Unix milliseconds. After a start, ticks are some seconds ahead.
#[must_use]
pub fn written_ms(row: &[u8]) -> Option<u64> {
    decode_row(row).ok().map(|(_, record)| record.tick_max().millis())
}

/// Like [`written_ms`], but only for a row that a put has written. Any other write may store a record under an earlier
/// time, as a change of its tags or its lock does, so it does not prove that the writes before it are older.
#[must_use]
pub fn put_ms(row: &[u8]) -> Option<u64> {
    let (_, record) = decode_row(row).ok()?;
    let newest = record
        .siblings()
        .iter()
        .find(|sibling| sibling.dot.tick == record.tick_max())?;
    let is_put = newest.content.kind == SiblingKind::Value
        && newest.content.revision == Revision::default()
        && !newest.dot.is_imported();
    is_put.then(|| newest.dot.tick.millis())
}

/// Whether no node has started on these rows since they were reconciled.
#[must_use]
pub fn is_unstarted(rows: &dyn OldRows) -> bool {
    rows.row(Space::Meta, IDENTITY_KEY) == Ok(None)
}

/// Whether these rows have proved to be an old copy, so that a start would set them aside (rule S1).
#[must_use]
pub fn is_condemned(rows: &dyn OldRows) -> bool {
    let row = rows.row(Space::Meta, IDENTITY_KEY).ok().flatten();
    (row.and_then(|row| Identity::decode(&row))).is_some_and(|(identity, _)| identity.disk == DataState::Old)
}

/// Reconciles rows that have all passed their checksums. No node may be running on them.
///
/// `pause_ms` is asked with the saved registry. If it returns the present time, expiry is paused (rule U6).
pub fn reconcile(
    storage: &mut dyn Storage,
    pause_ms: &dyn Fn(&Registry) -> Option<u64>,
) -> Result<Reconciled, ReadError> {
    let (mut found, mut registry, mut registry_place) = (Reconciled::default(), Registry::default(), None);
    let mut counts: BTreeMap<(Partition, BucketId), ObjectCount> = BTreeMap::new();
    let mut last_indexed = None;
    let mut correct_index = |storage: &dyn Storage, place: &Place| {
        let is_repeated = last_indexed.replace(place.of_key()) == Some(place.of_key());
        let corrected = (!is_repeated).then(|| corrections(storage, Held::AsHome, place, None));
        corrected.transpose().map(Option::unwrap_or_default)
    };
    rewrite(storage, Space::Rows, &mut |storage, key, row| {
        let (Some((place, _)), Ok((_, record))) = (Place::parse(key), decode_row(row)) else {
            return Ok(Batch::default());
        };
        if place.bucket == SYSTEM_BUCKET {
            if !has_bodies(storage, &place, &record)? {
                found.lost_entries.insert(place.object_key());
                return Ok(removal(Space::Rows, key));
            }
            if let Some(Some((entry, _))) = read_entry(key, row, storage) {
                entry.apply_to(&mut registry);
                registry_place = Some(place.clone());
            }
        }
        let size = record.visible().map(|sibling| sibling.content.size);
        counts.entry((place.partition, place.bucket)).or_default().add(size);
        if place.version.is_null() {
            return Ok(Batch::default());
        }
        correct_index(storage, &place)
    })?;
    if let Some((place, now_ms)) = registry_place.zip(pause_ms(&registry)) {
        let count = counts.entry((place.partition, SYSTEM_BUCKET)).or_default();
        pause_expiry(storage, place, now_ms, count)?;
    }
    rewrite(storage, Space::Versions, &mut |storage, key, _| {
        Place::parse_tagged(key).map_or(Ok(Batch::default()), |(place, _)| correct_index(storage, &place))
    })?;
    rewrite(storage, Space::Bodies, &mut |storage, key, _| {
        let Some((place, _)) = Place::parse(key) else {
            return Ok(Batch::default());
        };
        let row = storage.get(Space::Rows, &place.row_key())?;
        let record = (row.and_then(|row| decode_row(row).ok())).map_or_else(Record::default, |(_, record)| record);
        if record
            .siblings()
            .iter()
            .any(|sibling| place.body_key(sibling.dot) == key)
        {
            return Ok(Batch::default());
        }
        // A body newer than its record proves a lost record, while an older one is left over from an overwrite.
        let tick = key.last_chunk().map_or(u64::MAX, |tick| u64::from_be_bytes(*tick));
        if tick > record.tick_max().0 {
            found.without_record.insert(place.object_key());
        }
        Ok(removal(Space::Bodies, key))
    })?;
    rewrite(storage, Space::Registers, &mut forget_lost_commit)?;
    // Delete only the buckets' counts. Longer keys count siblings, which the scrub corrects.
    rewrite(storage, Space::Counts, &mut |_, key, _| {
        let is_of_bucket = key.len() == BUCKET_PREFIX_BYTES;
        Ok(if is_of_bucket {
            removal(Space::Counts, key)
        } else {
            Batch::default()
        })
    })?;
    let mut batch = Batch::default();
    for ((partition, bucket), count) in counts {
        batch.put(Space::Counts, count_key(partition, bucket), encode_counts(count));
    }
    // Delete the identity: the disk has lost writes of its actor, so it must go on under a new one (rule D2).
    for key in [IDENTITY_KEY, ROLLED_BACK_KEY] {
        batch.remove(Space::Meta, key.to_vec());
    }
    // A salvage cannot report what an emptied disk has lost, so its refill must still wait for an operator (rule U4).
    if !was_emptied(storage)? {
        batch.put(Space::Meta, LAST_COPY_KEY.to_vec(), Bytes::new());
    }
    storage.write(batch);
    Ok(found)
}

/// Whether these rows began on an empty disk, and have not been complete since.
fn was_emptied(storage: &dyn Storage) -> Result<bool, ReadError> {
    let identity = (storage.get(Space::Meta, IDENTITY_KEY)?).and_then(|row| Identity::decode(&row));
    let is_incomplete = identity.is_some_and(|(identity, _)| matches!(identity.disk, DataState::New | DataState::Lost));
    Ok(is_incomplete && storage.get(Space::Meta, ROLLED_BACK_KEY)?.is_none())
}

/// Writes the setting that pauses expiry, as a round would, into the shard of `neighbour`, which is any row of the
/// registry. The pause then takes effect together with the saved rules, and spreads to other members with them.
fn pause_expiry(
    storage: &mut dyn Storage,
    neighbour: Place,
    now_ms: u64,
    count: &mut ObjectCount,
) -> Result<(), ReadError> {
    let entry = RegistryEntry::Setting(StoredSetting {
        name: EXPIRY_PAUSE_SETTING.into(),
        value: Some(now_ms.to_string().into()),
    });
    let key = entry.row_key();
    let place = Place { key, ..neighbour };
    let row = storage.get(Space::Rows, &place.row_key())?;
    let (local, record) = row.and_then(|row| decode_row(row).ok()).unwrap_or_default();
    if let Some(replaced) = record.visible() {
        count.objects -= 1;
        count.bytes -= replaced.content.size;
    }
    let tick = Tick::from_millis(now_ms).max(record.tick_max().next());
    let RecordCopy { record, bodies } = copy_without_round(&entry, record, tick);
    count.add(record.visible().map(|sibling| sibling.content.size));
    let mut batch = Batch::default();
    batch.put(Space::Rows, place.row_key(), encode_row(local, &record));
    for (dot, body) in bodies {
        batch.put(Space::Bodies, place.body_key(dot), body);
    }
    storage.write(batch);
    Ok(())
}

/// Lowers an acceptor state's committed tick to that of the surviving record. The acceptor would otherwise refuse
/// rounds (rule C6), and no other home can supply the lost commit.
fn forget_lost_commit(storage: &dyn Storage, key: &[u8], row: &[u8]) -> Result<Batch, ReadError> {
    let mut batch = Batch::default();
    let record = storage.get(Space::Rows, key)?.and_then(|row| decode_row(row).ok());
    let kept_tick = record.map_or(Tick(0), |(_, record)| round_tick(record.context()));
    if let Ok(mut state) = decode::<AcceptorState>("row of a round", row)
        && state.committed_tick > kept_tick
    {
        state.committed_tick = kept_tick;
        batch.put(Space::Registers, key.to_vec(), encode(&state, 128));
    }
    Ok(batch)
}

fn has_bodies(storage: &dyn Storage, place: &Place, record: &Record) -> Result<bool, ReadError> {
    for sibling in (record.siblings().iter()).filter(|sibling| sibling.content.body_length().is_some()) {
        if storage.get(Space::Bodies, &place.body_key(sibling.dot))?.is_none() {
            return Ok(false);
        }
    }
    Ok(true)
}

fn removal(space: Space, key: &[u8]) -> Batch {
    let mut batch = Batch::default();
    batch.remove(space, key.to_vec());
    batch
}

/// A function that returns the corrections for one row, given its key and value.
type RowJudge<'a> = dyn FnMut(&dyn Storage, &[u8], &[u8]) -> Result<Batch, ReadError> + 'a;

/// Visits every row of a keyspace, and writes the changes that the visitor returns.
fn rewrite(storage: &mut dyn Storage, space: Space, judge: &mut RowJudge<'_>) -> Result<(), ReadError> {
    let mut from = Vec::new();
    loop {
        let mut page = Vec::new();
        storage.scan(space, &from, &END, &mut |key, value| {
            page.push((key.to_vec(), Bytes::copy_from_slice(value)));
            if page.len() < PAGE_ROWS {
                Visit::Next
            } else {
                Visit::Stop
            }
        })?;
        let Some((last, _)) = page.last() else { return Ok(()) };
        from = after_key(last);
        let mut batch = Batch::default();
        for (key, value) in &page {
            batch.changes.append(&mut judge(storage, key, value)?.changes);
        }
        if !batch.changes.is_empty() {
            storage.write(batch);
        }
    }
}
