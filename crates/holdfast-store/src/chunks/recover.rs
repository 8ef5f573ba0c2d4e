//! Recovers unsealed segments, which may have a torn tail.
//!
//! A start syncs each of them, drops it from the page cache, and looks for a record at every
//! aligned offset. A record counts if its header is intact and either the index has it, which
//! proves that it was synced, or its whole body matches its checksums. Records that the index lacks
//! are added. Everything after the last record that counts is cut off, so that later records leave
//! no gap. If two records have the same piece, the later one wins: it replaced a damaged one.
//!
//! A removal destroys the record's header before the index entry, so no scan restores a removed
//! chunk.
//!
//! **Weak**: a record with a damaged header *and* a lost index entry counts as torn.

use std::fs::{self, File};
use std::io;

use holdfast_core::types::storage::ReadError;
use tracing::{info, warn};

use super::append::{entry, seal};
use super::drop::Drops;
use super::open_segment::{Tail, reopen};
use super::record::{
    SEGMENT_HEADER_BYTES, SegmentIdentity, identity_of_first_record, read_record, read_record_of, segment_identity,
};
use super::{ALIGNMENT, ChunkLocation, SegmentFiles, SegmentNumber, index, read};
use crate::disk::{Disk, WhichSync};
use crate::open_error::OpenError;
use crate::rows::{Change, KeyspaceId, RowStore};
use crate::watchdog::is_disk_fault;

/// Unreadable pages that the scan of a full segment skips, so that a bad sector does not prevent the rebuild of an
/// index. With more, the disk has probably failed, and a seal would hide sound records.
const UNREADABLE_PAGES_MAX: u32 = 64;

/// Makes index and segments agree, and returns where appending continues.
pub(crate) fn recover(
    disk: &Disk,
    files: &SegmentFiles,
    rows: &RowStore,
    segment_bytes_max: u64,
    drops: Drops,
) -> Result<Tail, OpenError> {
    let numbers = files
        .list()
        .map_err(|error| OpenError::from_io(files.directory(), error))?;
    let sealed = sealed(rows).map_err(|error| {
        OpenError::damaged(
            files.directory(),
            format!("the seals of its segments cannot be read ({error:?})"),
        )
    })?;
    let last = numbers.last().max(sealed.last()).map_or(0, |number| number.0);
    let mut open = None;
    for number in numbers {
        if sealed.binary_search(&number).is_ok() {
            continue;
        }
        let Some((identity, end)) = recover_segment(disk, files, rows, number, number.0 < last)? else {
            continue;
        };
        let may_grow = number.0 == last && end < segment_bytes_max && drops != Drops::Unfinished;
        if let (true, Some(identity)) = (may_grow, identity) {
            let reopened =
                reopen(files, identity, end).map_err(|error| OpenError::from_io(&files.path(number), error))?;
            open = Some(reopened);
        } else {
            commit(files, rows, vec![seal(number)])?;
        }
    }
    Ok(Tail::new(open, SegmentNumber(last + 1)))
}

/// Scans a segment. `None`: it had no record and was removed. The identity is `None` if the
/// segment's header is damaged.
fn recover_segment(
    disk: &Disk,
    files: &SegmentFiles,
    rows: &RowStore,
    number: SegmentNumber,
    is_full: bool,
) -> Result<Option<(Option<SegmentIdentity>, u64)>, OpenError> {
    let path = files.path(number);
    let scanned = (|| {
        let file = files.get(number)?;
        let length = file.metadata()?.len();
        if length <= SEGMENT_HEADER_BYTES {
            // The segment was created, but no record was written.
            fs::remove_file(&path)?;
            return Ok(None);
        }
        // Complete records may be in the page cache only, after a killed process or a write that
        // the disk refused.
        disk.drop_page_cache(WhichSync::RecoveredSegment, &path, &file)?;
        let identity = match segment_identity(&file) {
            Ok(None) | Err(_) if is_full => identity_of_first_record(&file, number)?,
            read => read?.filter(|identity| identity.number == number),
        };
        match identity {
            None => {
                warn!(
                    segment = number.0,
                    "the header of a segment is damaged, so its records cannot be added to the index"
                );
                Ok(Some((None, length, Vec::new())))
            }
            Some(identity) => {
                let (end, missing) = scan(&file, length, identity, files, rows, is_full)?;
                Ok(Some((Some(identity), end, missing)))
            }
        }
    })();
    let Some((identity, end, missing)) = scanned.map_err(|error| OpenError::from_io(&path, error))? else {
        return Ok(None);
    };
    if !missing.is_empty() {
        info!(
            segment = number.0,
            count = missing.len(),
            "missing index entries were restored from a segment"
        );
        commit(files, rows, missing.iter().map(entry).collect())?;
    }
    Ok(Some((identity, end)))
}

/// Finds the end of the last record that counts, and the records that the index lacks.
fn scan(
    file: &File,
    length: u64,
    identity: SegmentIdentity,
    files: &SegmentFiles,
    rows: &RowStore,
    is_full: bool,
) -> io::Result<(u64, Vec<ChunkLocation>)> {
    let mut unreadable_pages = 0;
    let mut missing = Vec::new();
    let mut end = SEGMENT_HEADER_BYTES;
    let mut offset = SEGMENT_HEADER_BYTES;
    while offset < length {
        let record = match read_record(file, offset, identity) {
            // The last segment is cut off after its last record, so no record may be overlooked there.
            Err(error) if is_full && is_disk_fault(&error) && unreadable_pages < UNREADABLE_PAGES_MAX => {
                warn!(%error, segment = identity.number.0, offset, "an unreadable page of a segment is skipped");
                unreadable_pages += 1;
                None
            }
            read => read?.map(|(location, _)| location),
        };
        let counts = match &record {
            None => false,
            Some(location) => match read::locate(rows, location.id()) {
                Ok(Some(known)) if known == *location || is_replaced(file, location, &known)? => true,
                _ => {
                    let whole = read::read_range(files, location, 0, u32::MAX).is_ok();
                    if whole && !is_dropped(rows, location) {
                        missing.push(location.clone());
                    }
                    whole
                }
            },
        };
        offset = match record {
            Some(location) if counts => {
                end = location.end();
                end
            }
            _ => offset + ALIGNMENT,
        };
    }
    Ok((end, missing))
}

/// Whether a drop marker names the record, which stays if the disk has refused its hole. An unreadable marker counts as
/// none, because a damaged index must not hide live records. `finish_drops` then spares the restored piece.
fn is_dropped(rows: &RowStore, record: &ChunkLocation) -> bool {
    let key = index::marker_key(record.id());
    let marker = rows.get(KeyspaceId::Chunks, &key).ok().flatten();
    marker.is_some_and(|value| index::decode_marker(&key, &value).as_ref() == Some(record))
}

/// Whether the index names a later record of the same piece. An interrupted removal leaves an entry without a
/// record, and a start may have cut off the hole, so that the piece was then written again further in front.
fn is_replaced(file: &File, record: &ChunkLocation, known: &ChunkLocation) -> io::Result<bool> {
    if known.segment != record.segment {
        return Ok(known.segment > record.segment);
    }
    Ok(known.offset > record.offset && read_record_of(file, known)?.is_some())
}

/// The sealed segments, ascending.
fn sealed(rows: &RowStore) -> Result<Vec<SegmentNumber>, ReadError> {
    let mut numbers = Vec::new();
    let (from, to) = index::seal_range();
    rows.scan(KeyspaceId::Chunks, &from, &to, &mut |key, _| {
        numbers.extend(index::sealed_segment(key));
        holdfast_core::types::storage::Visit::Next
    })?;
    Ok(numbers)
}

fn commit(files: &SegmentFiles, rows: &RowStore, changes: Vec<Change>) -> Result<(), OpenError> {
    // A rebuilt index can be larger than memory.
    rows.rotate_full();
    rows.wait_for_room()
        .and_then(|()| rows.commit(changes))
        .map_err(|failure| OpenError::from_io(files.directory(), failure.into_io()))
}
