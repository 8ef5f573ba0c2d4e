//! Scans rows and skips damage, for work such as garbage collection and handoff that can do with the intact rows.
//! [`Storage::scan`] instead ends at the first damaged row, as it must where a gap could be taken for an answer.

use alloc::vec::Vec;

use crate::types::storage::{ReadError, Space, Storage, Visit};

/// A key that sorts above every real key.
pub(crate) const END: [u8; 32] = [0xff; 32];

/// What a scan that skips damage has found at a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ScannedRow<'row> {
    Sound(&'row [u8]),
    Damaged,
    /// Damage makes even the keys unreadable, from this point of the scan to the next partition.
    Hidden,
}

/// Visits the rows of a range and skips damage, until the visitor returns false. Keys must begin with a
/// partition.
pub(crate) fn scan_skipping_corruption(
    storage: &dyn Storage,
    space: Space,
    from: &[u8],
    to: &[u8],
    visit: &mut dyn FnMut(&[u8], ScannedRow<'_>) -> bool,
) -> Result<(), ReadError> {
    let (mut from, mut by_partition, mut is_in_damage) = (from.to_vec(), false, false);
    loop {
        // After damage at an unknown key, scan one partition at a time, because the damage may lie far ahead.
        let next = next_partition(&from);
        let until = next.as_deref().filter(|next| by_partition && *next < to).unwrap_or(to);
        let mut stops = false;
        let scanned = storage.scan(space, &from.clone(), until, &mut |key, row| {
            from.clear();
            from.extend_from_slice(key);
            from.push(0);
            stops = !visit(key, ScannedRow::Sound(row));
            if stops { Visit::Stop } else { Visit::Next }
        });
        match scanned {
            Ok(()) if stops || until == to => return Ok(()),
            Ok(()) => {
                from = until.to_vec();
                // Behind the damage the rest is one scan again. A scan for each of the 65,536 possible partitions would
                // hold up the node for so long that gossip takes it for dead.
                by_partition &= !core::mem::take(&mut is_in_damage);
                continue;
            }
            Err(ReadError::Corrupt) => {}
            Err(error) => return Err(error),
        }
        if let Some(key) = storage.damaged_row(space, &from, until) {
            if !visit(&key, ScannedRow::Damaged) {
                return Ok(());
            }
            from = key;
            from.push(0);
        } else if !by_partition {
            by_partition = true;
        } else if visit(&from, ScannedRow::Hidden)
            && let Some(next) = next_partition(&from)
        {
            (from, is_in_damage) = (next, true);
        } else {
            return Ok(());
        }
    }
}

/// The first key of the partition that follows the partition of `key`.
pub(crate) fn next_partition(key: &[u8]) -> Option<Vec<u8>> {
    let partition = key.first_chunk().map_or(0, |first| u16::from_be_bytes(*first));
    partition.checked_add(1).map(|next| next.to_be_bytes().to_vec())
}
