//! Recovers unsealed segments, which may have a torn tail.
//!
//! A start syncs each of them, drops it from the page cache, and looks for a record at every
//! aligned offset. A record counts if its header is intact and either the index has it, which
//! proves that it was synced, or its whole body matches its checksums. Records that the index lacks
//! are added. Everything after the last record that counts and after the segment's extent is cut off, so that
//! later records leave no gap. If two records have the same piece, the later one wins: it replaced a damaged one.
//!
//! A removal destroys the record's header before the index entry, so no scan restores a removed
//! chunk.
//!
//! **Weak**: a record with a damaged header or body *and* a lost index entry counts as torn. Only a power cut loses
//! an entry unnoticed, and the protocol does not promise to notice damage together with one.

use std::fs::{self, File};
use std::io;

use tracing::{info, warn};

use super::drop::Drops;
use super::group::{entry, seal};
use super::open_segment::{Tail, open_truncated, reopen};
use super::record::{
    SEGMENT_HEADER_BYTES, SegmentIdentity, identity_of_first_record, read_record, read_record_of, segment_identity,
};
use super::stock::commit;
use super::{ALIGNMENT, ChunkLocation, SegmentFiles, SegmentNumber, Stock, index, read};
use crate::disk::{Disk, WhichSync};
use crate::open_error::OpenError;
use crate::rows::{KeyspaceId, RowStore};
use crate::watchdog::is_disk_fault;

/// Most unreadable pages that the scan of a full segment skips, so that a bad sector does not prevent the rebuild of an
/// index. With more, the disk has probably failed, and sealing the segment would hide intact records.
const UNREADABLE_PAGES_MAX: u32 = 64;

/// Reconciles the chunk index with the unsealed segments at a start, and returns the position at which appending
/// continues.
pub(crate) fn recover(
    disk: &Disk,
    files: &SegmentFiles,
    rows: &RowStore,
    stock: &Stock,
    segment_bytes_max: u64,
    drops: Drops,
) -> Result<Tail, OpenError> {
    let (last, mut open) = (stock.last_number(), None);
    for (&number, &length) in stock.files.iter().filter(|(number, _)| !stock.sealed.contains(number)) {
        let mut is_full = number.0 < last || stock.short.contains(&number);
        let Some(recovered) = recover_segment(disk, files, rows, number, &mut is_full)? else {
            continue;
        };
        let RecoveredSegment {
            identity,
            end,
            is_whole,
        } = recovered;
        let extent = stock.extents.get(&number).copied();
        // Caps `end` at the file's length, because the file may lack the padding of its last record.
        let needed = extent.unwrap_or(0).max(end.min(length));
        let mut changes = Vec::from_iter((extent != Some(needed)).then(|| index::extent(number, needed)));
        // Never truncates below the segment's recorded extent: the index may point to records with damaged headers,
        // whose bodies can still be read.
        let end = end.max(needed.next_multiple_of(ALIGNMENT));
        let may_grow = !is_full && end < segment_bytes_max && drops != Drops::Unfinished;
        if let (true, Some(identity)) = (may_grow, identity) {
            let reopened =
                reopen(files, identity, end).map_err(|error| OpenError::from_io(&files.path(number), error))?;
            open = Some(reopened);
        } else if is_whole {
            // A shortened file may end within a piece whose chunk index entry has been removed, so no deletion would
            // free those bytes. Without a recorded extent the file is kept, because entries may still point past `end`.
            if extent.is_some()
                && stock.short.contains(&number)
                && let Err(error) = open_truncated(files, number, end)
            {
                warn!(%error, segment = number.0, "the rest of a lost piece could not be removed");
            }
            changes.push(seal(number));
        } else {
            changes.push((
                KeyspaceId::Chunks,
                index::seal_key(number),
                Some(index::PARTLY_INDEXED.into()),
            ));
        }
        commit(files, rows, changes)?;
    }
    Ok(Tail::new(open, SegmentNumber(last + 1)))
}

struct RecoveredSegment {
    /// `None` if the segment's header is damaged.
    identity: Option<SegmentIdentity>,
    end: u64,
    /// Whether the scan could read all of it.
    is_whole: bool,
}

/// Scans an unsealed segment, and indexes its missing records. Returns `None` if it had no record and was removed. A
/// segment with unreadable pages counts as full and as not whole, so that nothing in it is cut off.
fn recover_segment(
    disk: &Disk,
    files: &SegmentFiles,
    rows: &RowStore,
    number: SegmentNumber,
    is_full: &mut bool,
) -> Result<Option<RecoveredSegment>, OpenError> {
    let path = files.path(number);
    let failed = |error| OpenError::from_io(&path, error);
    let file = files.get(number).map_err(failed)?;
    let length = file.metadata().map_err(failed)?.len();
    if length <= SEGMENT_HEADER_BYTES {
        // Removes a segment that was created but never got a record.
        return fs::remove_file(&path).map(|()| None).map_err(failed);
    }
    // Syncs the segment and evicts it from the page cache before the scan. After a killed process or a write that the
    // disk refused, complete records may exist only in the cache.
    (disk.drop_page_cache(WhichSync::RecoveredSegment, &path, &file)).map_err(failed)?;
    let scan = |is_full| {
        let identity = match segment_identity(&file) {
            Ok(None) | Err(_) if is_full => identity_of_first_record(&file, number)?,
            read => read?.filter(|identity| identity.number == number),
        };
        let scan = |identity| scan(&file, length, identity, files, rows, is_full);
        identity.map(scan).transpose()
    };
    let mut scanned = scan(*is_full);
    if !*is_full && scanned.as_ref().map_or_else(is_disk_fault, Option::is_none) {
        *is_full = true;
        scanned = scan(true);
    }
    let Some((recovered, missing)) = scanned.map_err(failed)? else {
        warn!(
            segment = number.0,
            "the header of a segment is damaged, so its records cannot be added to the index"
        );
        return Ok(Some(RecoveredSegment {
            identity: None,
            end: length,
            is_whole: false,
        }));
    };
    if !missing.is_empty() {
        info!(
            segment = number.0,
            count = missing.len(),
            "missing index entries were restored from a segment"
        );
        commit(files, rows, missing.iter().map(entry).collect())?;
    }
    Ok(Some(recovered))
}

/// Scans a segment for the end of its last valid record, and for the records that the index lacks.
fn scan(
    file: &File,
    length: u64,
    identity: SegmentIdentity,
    files: &SegmentFiles,
    rows: &RowStore,
    is_full: bool,
) -> io::Result<(RecoveredSegment, Vec<ChunkLocation>)> {
    let mut unreadable_pages = 0;
    let mut missing = Vec::new();
    let mut end = SEGMENT_HEADER_BYTES;
    let mut offset = SEGMENT_HEADER_BYTES;
    while offset < length {
        let record = match read_record(file, offset, identity) {
            // Skips unreadable pages only in a full segment. The last segment is truncated after its last record, so no
            // record may be overlooked there.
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
    let (identity, is_whole) = (Some(identity), unreadable_pages == 0);
    Ok((
        RecoveredSegment {
            identity,
            end,
            is_whole,
        },
        missing,
    ))
}

/// Whether a drop marker points to this record, which remains in its segment if the disk has refused to punch its hole.
/// An unreadable marker counts as none, because a damaged index must not hide live records. `finish_drops` then spares
/// the restored piece.
fn is_dropped(rows: &RowStore, record: &ChunkLocation) -> bool {
    let key = index::marker_key(record.id());
    let marker = rows.get(KeyspaceId::Chunks, &key).ok().flatten();
    marker.is_some_and(|value| index::decode_marker(&key, &value).as_ref() == Some(record))
}

/// Whether the index points to a later record of the same piece. A higher offset alone is no proof: an interrupted
/// removal leaves an entry without a record, a start may truncate that hole, and the piece is then rewritten at a lower
/// offset.
fn is_replaced(file: &File, record: &ChunkLocation, known: &ChunkLocation) -> io::Result<bool> {
    if known.segment != record.segment {
        return Ok(known.segment > record.segment);
    }
    Ok(known.offset > record.offset && read_record_of(file, known)?.is_some())
}
