//! Measures how much of a keyspace is dead, and chooses the blob files to rewrite.
//!
//! fjall keeps bodies from 1 KiB on in *blob files*, and pointers to them in its tables. It learns that a body is dead
//! only when a merge brings the pointer and its tombstone together.
//!
//! **Weak**: until then, a tombstone is assumed to hide a row of the mean size.

use std::collections::{BTreeMap, BTreeSet};

use fjall::{AbstractTree, Keyspace};
use lsm_tree::blob_tree::FragmentationMap;
use lsm_tree::{AnyTree, Guard, InternalValue, SeqNo, Table};

/// An upper bound on the overhead of a row in a table or a blob file: its header, and its share of indexes and filters.
const ROW_OVERHEAD_BYTES: u64 = 48;
/// One merge moves at most this many bodies, because it keeps 8 bytes for each in memory.
const RELOCATED_COUNT_MAX: u64 = 4 << 20;

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct KeyspaceUsage {
    pub(crate) disk_bytes: u64,
    pub(crate) dead_bytes: u64,
    /// The part of the estimated `dead_bytes` that merges have counted exactly.
    pub(crate) known_dead_bytes: u64,
    /// The number of tombstones that have not been merged with the rows that they hide.
    pub(crate) tombstones: u64,
}

impl KeyspaceUsage {
    /// Estimates a keyspace's total and dead bytes from memory, without reading the disk.
    pub(super) fn of(keyspace: &Keyspace) -> Self {
        let tree = &keyspace.tree;
        let (disk_bytes, known_dead_bytes) = (tree.disk_space(), tree.stale_blob_bytes());
        let mut tombstones = tree
            .active_memtable()
            .iter()
            .filter(InternalValue::is_tombstone)
            .count() as u64;
        let mut rows = 0;
        for table in tree.current_version().iter_tables() {
            tombstones += table.tombstone_count();
            rows += table.metadata.item_count - table.tombstone_count();
        }
        let mean_bytes = disk_bytes.saturating_sub(known_dead_bytes) / rows.max(1);
        Self {
            disk_bytes,
            dead_bytes: known_dead_bytes + tombstones.min(rows) * mean_bytes,
            known_dead_bytes,
            tombstones,
        }
    }
}

#[derive(Clone, Copy, Default, Debug)]
pub(super) struct BlobFileUsage {
    pub(super) id: u64,
    live_count: u64,
    live_bytes: u64,
    dead_bytes: u64,
    /// The bytes that this file's live bodies would take in a new file, with their keys and headers.
    rewritten_bytes: u64,
}

impl BlobFileUsage {
    /// The blob files that have dead bodies and that `tables` point into, oldest first.
    pub(super) fn list(keyspace: &Keyspace, tables: &[Table]) -> lsm_tree::Result<Vec<Self>> {
        let version = keyspace.tree.current_version();
        let mut live = BTreeMap::<u64, (u64, u64)>::new();
        for table in tables {
            for link in table.list_blob_file_references()?.unwrap_or_default() {
                let (count, bytes) = live.entry(link.blob_file_id).or_default();
                (*count, *bytes) = (*count + link.len as u64, *bytes + link.on_disk_bytes);
            }
        }
        let mut files = Vec::new();
        for (id, (live_count, live_bytes)) in live {
            let Some((file, dead)) = version.blob_files.get(id).zip(version.gc_stats().get(&id)) else {
                continue;
            };
            // Builds a map with this one file, because lsm-tree exposes dead bytes only as the sum over such a map.
            let mut of_file = FragmentationMap::default();
            of_file.insert(id, *dead);
            let dead_bytes = of_file.stale_bytes();
            let header_bytes = file.path().metadata()?.len().saturating_sub(live_bytes + dead_bytes);
            files.push(Self {
                id,
                live_count,
                live_bytes,
                dead_bytes,
                rewritten_bytes: live_bytes + header_bytes * live_count / file.len().max(1),
            });
        }
        Ok(files)
    }

    fn dead_share(&self) -> f32 {
        self.dead_bytes as f32 / (self.dead_bytes + self.live_bytes).max(1) as f32
    }
}

/// The space needed for the blob files that lsm-tree rewrites by itself in any merge. Mirrors its
/// `pick_blob_files_to_rewrite`.
pub(super) fn renewed_bytes(keyspace: &Keyspace, files: &[BlobFileUsage]) -> u64 {
    let Some(options) = &keyspace.tree.tree_config().kv_separation_opts else {
        return 0;
    };
    let stale = files
        .iter()
        .filter(|file| file.dead_share() >= options.staleness_threshold);
    let count = (stale.clone().count() as f32 * options.age_cutoff) as usize;
    stale.take(count).map(|file| file.rewritten_bytes).sum()
}

/// Chooses the blob files that one merge rewrites, emptiest first. Their live bodies fit into `room_bytes` and, unless
/// there is only one file, also into `batch_bytes`.
pub(super) fn choose_files(
    mut files: Vec<BlobFileUsage>,
    dead_share_min: f32,
    batch_bytes: u64,
    room_bytes: u64,
) -> BTreeSet<u64> {
    files.retain(|file| file.dead_share() >= dead_share_min && file.rewritten_bytes <= room_bytes);
    files.sort_by(|a, b| b.dead_share().total_cmp(&a.dead_share()));
    let (mut chosen, mut bytes, mut count) = (BTreeSet::new(), 0, 0);
    for file in files {
        (bytes, count) = (bytes + file.rewritten_bytes, count + file.live_count);
        if !chosen.is_empty() && (bytes > batch_bytes.min(room_bytes) || count > RELOCATED_COUNT_MAX) {
            break;
        }
        chosen.insert(file.id);
    }
    chosen
}

/// The room that a flush of the active memtable needs. It writes only the newest version of each key.
pub(super) fn flushed_bytes(keyspace: &Keyspace) -> u64 {
    let (mut bytes, mut previous) = (0, None);
    for row in keyspace.tree.active_memtable().iter() {
        if previous.as_ref() != Some(&row.key.user_key) {
            // Counts the key twice in a keyspace with blob files, because it is stored in both the table and the blob
            // file.
            let key_copies = 1 + usize::from(keyspace.is_kv_separated() && !row.is_tombstone());
            bytes += (key_copies * row.key.user_key.len() + row.value.len()) as u64 + ROW_OVERHEAD_BYTES;
            previous = Some(row.key.user_key);
        }
    }
    bytes
}

/// The size of the tables after a full merge. Reads the tables, and stops as soon as the result exceeds `bytes_max`.
pub(super) fn live_table_bytes(keyspace: &Keyspace, bytes_max: u64) -> lsm_tree::Result<u64> {
    let tables = match &keyspace.tree {
        AnyTree::Standard(tree) => tree,
        AnyTree::Blob(tree) => &tree.index,
    };
    let mut bytes = 0;
    for row in tables.iter(SeqNo::MAX, None) {
        let (key, value) = row.into_inner()?;
        bytes += (key.len() + value.len()) as u64 + ROW_OVERHEAD_BYTES;
        if bytes > bytes_max {
            break;
        }
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_emptiest_files_that_fit_are_chosen() {
        let file = |live_bytes| BlobFileUsage {
            id: live_bytes,
            live_count: 1,
            live_bytes,
            dead_bytes: 100 - live_bytes,
            rewritten_bytes: live_bytes,
        };
        let chosen = |batch, room| Vec::from_iter(choose_files([80, 50, 10, 30].map(file).into(), 0.25, batch, room));
        assert_eq!(chosen(500, 500), [10, 30, 50]);
        assert_eq!(chosen(500, 89), [10, 30]);
        assert_eq!(chosen(5, 500), [10]);
        assert!(chosen(500, 9).is_empty());
    }
}
