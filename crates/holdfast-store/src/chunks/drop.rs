//! Drops single pieces of chunks that live on (rule E6).
//!
//! `remove.rs` may leave an index entry without its record. That is harmless for a deleted chunk, but a node would
//! confirm a dropped piece by such an entry, and other nodes would then drop theirs. So here the entry goes first:
//!
//! 1. One synced batch replaces each entry by a *drop marker* with the same value. From then on the piece is gone.
//! 2. The records become holes, which are synced. *Crash: a start finds the markers and does this.*
//! 3. The markers are removed, without a sync.

use bytes::Bytes;
use holdfast_core::types::storage::{ChunkWriteError, Visit};
use tracing::warn;

use super::append::ChunkAppender;
use super::compact::segments_of;
use super::remove::{FoundPiece, Removal, make_holes, sync_holes};
use super::{ChunkLocation, SegmentFiles, index, read};
use crate::completions::StoreFailure;
use crate::disk::Disk;
use crate::rows::{Change, KeyspaceId, RowStore};

impl ChunkAppender {
    /// Durably replaces the pieces' index entries by drop markers, and then punches holes in their records (steps 1 and
    /// 2).
    pub(super) fn drop_pieces(&self, found: Vec<FoundPiece>) -> Result<Removal, StoreFailure> {
        let entries = found.iter().map(FoundPiece::entry_removal);
        let locations: Vec<&ChunkLocation> = found.iter().filter_map(|piece| piece.location.as_ref()).collect();
        let markers = locations.iter().map(|location| {
            let value = Bytes::from(index::encode_entry(location));
            (KeyspaceId::Chunks, index::marker_key(location.id()), Some(value))
        });
        self.rows.commit(entries.chain(markers))?;
        if !self.syncer.sync_and_wait() {
            return Ok(Removal::Refused(ChunkWriteError::Io));
        }
        let markers = free_records(&self.disk, &self.files, &locations)?;
        Ok(Removal::Done(markers, segments_of(locations.into_iter())))
    }
}

/// Punches and syncs the holes of dropped pieces (step 2), and returns the changes that remove their markers (step 3).
/// If the disk refuses, the markers stay for the next start.
fn free_records(disk: &Disk, files: &SegmentFiles, locations: &[&ChunkLocation]) -> Result<Vec<Change>, StoreFailure> {
    match make_holes(disk, files, locations.iter().copied()) {
        Ok(segments) => sync_holes(disk, files, &segments)?,
        Err(error) => {
            warn!(%error, "the space of dropped pieces could not be freed, and the next start tries again");
            return Ok(Vec::new());
        }
    }
    Ok(locations.iter().copied().map(marker_removal).collect())
}

/// The outcome of [`finish_drops`], which tells recovery whether space in a segment may be reused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Drops {
    /// There were no drop markers, so no drop was interrupted.
    None,
    /// All holes are punched and all drop markers deleted. The records' offsets may be reused once the journal is
    /// synced.
    Finished,
    /// A drop marker may remain, and a later start would punch a hole at its offset. So recovery must not reuse any
    /// offset.
    Unfinished,
}

/// Finishes the drops of pieces that a crash has interrupted. Must run before a scan of the segments, which would index
/// their records again.
pub(crate) fn finish_drops(disk: &Disk, files: &SegmentFiles, rows: &RowStore) -> Result<Drops, StoreFailure> {
    let (mut markers, (from, to)) = (Vec::new(), index::marker_range());
    let scanned = rows.scan(KeyspaceId::Chunks, &from, &to, &mut |key, value| {
        markers.extend(index::decode_marker(key, value));
        Visit::Next
    });
    if scanned.is_ok() && markers.is_empty() {
        return Ok(Drops::None);
    }
    let (mut dropped, mut removals) = (Vec::new(), Vec::new());
    for marker in &markers {
        match read::locate(rows, marker.id()) {
            // Keeps the piece and removes only its marker. An earlier start could not read the marker and restored the
            // entry, so this node may have confirmed the piece since.
            Ok(Some(entry)) if entry == *marker => removals.push(marker_removal(marker)),
            Ok(_) => dropped.push(marker),
            Err(_) => {}
        }
    }
    removals.extend(free_records(disk, files, &dropped)?);
    let is_finished = scanned.is_ok() && removals.len() == markers.len();
    rows.commit(removals)?;
    Ok(if is_finished {
        Drops::Finished
    } else {
        Drops::Unfinished
    })
}

fn marker_removal(marker: &ChunkLocation) -> Change {
    (KeyspaceId::Chunks, index::marker_key(marker.id()), None)
}
