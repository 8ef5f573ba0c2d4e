//! *A reply to a listing has every row of the range that it claims to have scanned* (rules Q4, V3, X3).
//!
//! A reply that omits a key spoils the page only if the other copies lack that key too, and one that omits a tombstone
//! only if another copy is outdated. So each reply is compared with the disk.
//!
//! **Weak**: a reply that confirms a digest is judged only if that is the digest of no rows.

use std::collections::BTreeMap;

use holdfast_core::types::fingerprint::Digest;
use holdfast_core::types::ids::VersionId;
use holdfast_core::types::place::{Place, after_prefix, seek_key};
use holdfast_core::types::record::Record;
use holdfast_core::wire::format::encoded::EncodedRecord;
use holdfast_core::wire::message::{Message, ShardCursor, ShardRows, ShardWalk, WalkEnd, WalkKind};

use super::replies::{CHANGED, check_versions, space_of};
use super::requests::Asked;
use super::{MemberStep, Objection, Ruling, UNKNOWN_PAST, require};
use crate::truth::row_history::record_in;

/// The digest of a scan without rows, which is the beginning of the BLAKE3 hash of no bytes.
const NO_ROWS: Digest = Digest(0xaf13_49b9_f5f9_a1a6_a040_4dea_36dc_c949_u128.to_be_bytes());

pub fn check(step: &MemberStep<'_>, asked: &Asked, shown: &[ShardRows]) -> Option<Ruling> {
    let Message::List { walk, shards, .. } = &asked.message else {
        return None;
    };
    let verdicts = shards.iter().zip(shown).map(|(cursor, scan)| {
        let place = |key: &str| Place {
            partition: cursor.partition,
            bucket: walk.bucket,
            shard: cursor.shard,
            key: key.into(),
            version: VersionId::NULL,
        };
        match (scan, &cursor.known) {
            (ShardRows::Rows { rows, end }, _) => check_rows(step, asked, (walk, cursor), &place, rows, end),
            (ShardRows::Same, Some((end, NO_ROWS))) => check_rows(step, asked, (walk, cursor), &place, &[], end),
            (ShardRows::Same, _) => Err(Objection::Declined("the reply only confirms a digest")),
            (ShardRows::Versions(answers), _) => {
                cursor
                    .questions
                    .iter()
                    .zip(answers)
                    .try_for_each(|((key, question), held)| {
                        let place = place(key);
                        check_versions(
                            step,
                            (space_of(step, asked, &place)?, &place),
                            step.now_us,
                            question,
                            held,
                            true,
                        )
                    })
            }
        }
    });
    // One broken shard condemns the reply, and one judged shard makes it count as judged.
    verdicts.max_by_key(|verdict| match verdict {
        Err(Objection::Declined(_)) => 0,
        Ok(()) => 1,
        Err(Objection::Broken(_)) => 2,
    })
}

fn check_rows(
    step: &MemberStep<'_>,
    asked: &Asked,
    (walk, cursor): (&ShardWalk, &ShardCursor),
    place: &dyn Fn(&str) -> Place,
    rows: &[(String, EncodedRecord)],
    end: &WalkEnd,
) -> Ruling {
    let (disk, space) = (step.disk(), space_of(step, asked, &place(""))?);
    let first = cursor.from.as_str().max(&walk.prefix);
    let null_key = |key: &str| seek_key(cursor.partition, walk.bucket, cursor.shard, key);
    // The rows of versions lie behind those of all null versions of the shard.
    let [from, to] = match walk.kind {
        WalkKind::Records => [null_key(first), after_prefix(null_key(&walk.prefix))],
        _ => [null_key(""), after_prefix(null_key(""))],
    };
    if disk.has_changed(space, &from, &to, step.now_us) {
        return Err(CHANGED);
    }
    let mut held: BTreeMap<String, Vec<Record>> = BTreeMap::new();
    for (key, row) in disk.rows(space, &from, &to).ok_or(UNKNOWN_PAST)? {
        let (place, _) = Place::parse(&key).ok_or(UNKNOWN_PAST)?;
        let is_scanned = match end {
            WalkEnd::Cut(last) | WalkEnd::Within(last, _) => place.key <= *last,
            WalkEnd::Exhausted => true,
        };
        // A listing that began before versioning was enabled scans only null versions.
        let is_listed = place.version.is_null() || walk.kind != WalkKind::Records;
        if is_scanned && is_listed && *place.key >= *first && place.key.starts_with(&walk.prefix) {
            held.entry(place.key).or_default().extend(record_in(space, &row));
        }
    }
    for (key, record) in rows {
        let is_held = held.get(key).is_some_and(|records| records.contains(&record.decode()));
        require(is_held, || {
            format!(
                "{} lists {key:?} as {:?}, which its disk does not hold",
                step.me,
                record.decode()
            )
        })?;
    }
    for (key, records) in &held {
        // A common prefix needs only its first live key.
        if !walk.delimiter.is_empty() && key[walk.prefix.len()..].contains(&walk.delimiter) {
            continue;
        }
        let top = records.iter().filter_map(Record::rank).max();
        let is_due = |record: &&Record| match (walk.kind, record.rank()) {
            (WalkKind::Records, _) => !walk.skips_runs || !record.is_tombstone(),
            (_, None) => false,
            (WalkKind::Current, rank) => rank == top,
            (WalkKind::Versions, Some(rank)) => {
                !matches!(end, WalkEnd::Within(last, lowest) if last == key && rank < *lowest)
                    && (*key != cursor.from || cursor.below.is_none_or(|below| rank < below))
            }
        };
        for record in records.iter().filter(is_due) {
            let is_listed = (rows.iter()).any(|(listed, row)| listed == key && row.version() == record.version());
            require(is_listed, || {
                format!("{} omits {record:?} of {key:?} from {walk:?} at {cursor:?}", step.me)
            })?;
        }
    }
    Ok(())
}
