//! What the real store does at a start when it finds its files damaged (rules R1 to R3), played on the in-memory store.
//!
//! The in-memory store has no files, so seeds and stories draw only the outcome that the real one reports to the core.
//! The planted faults are stores that report nothing, as release 0.4.0 did. The store's process must have ended.

use bytes::Bytes;
use holdfast_core::types::damage::{REFILLING_KEY, SCRUB_DUE_KEY};
use holdfast_core::types::erasure::PieceId;
use holdfast_core::types::old_copy::KeptData;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::{Batch, ChunkToken, Space, Storage};
use holdfast_store::MemoryStore;

/// The journal has lost the batches that followed `intact`. Returns the rows that the store has put aside (rule T7).
pub fn lose_rows(store: &mut MemoryStore, intact: &MemoryStore, planted: Option<Planted>) -> Option<MemoryStore> {
    if Planted::DamageTakenForCrash.is(planted) {
        cut_journal(store, intact, &Space::ALL);
        return None;
    }
    let kept = KeptData::of_old_copy(planted);
    cut_journal(store, intact, kept.spaces);
    let mut aside = store.set_rows_aside(kept);
    cut_journal(&mut aside, intact, &Space::ALL);
    write_marks(store, &[SCRUB_DUE_KEY]);
    Some(aside)
}

/// The segment file with these pieces is gone. The worklists still name them.
pub fn lose_pieces(store: &mut MemoryStore, lost: &[PieceId], planted: Option<Planted>) {
    if Planted::MissingSegmentUnnoticed.is(planted) {
        for id in lost {
            store.corrupt_piece(*id);
        }
    } else if !lost.is_empty() {
        store.remove_pieces(ChunkToken(0), lost.to_vec());
        store.chunk_ops();
        write_marks(store, &[REFILLING_KEY, SCRUB_DUE_KEY]);
    }
}

/// Returns the rows of these spaces to their state in `intact`.
fn cut_journal(store: &mut MemoryStore, intact: &MemoryStore, spaces: &[Space]) {
    let mut batch = Batch::default();
    for &space in spaces {
        for (key, _) in store.rows(space).filter(|(key, _)| intact.get(space, key) == Ok(None)) {
            batch.remove(space, key.to_vec());
        }
        for (key, value) in intact.rows(space) {
            batch.put(space, key.to_vec(), value.clone());
        }
    }
    write_before_start(store, batch);
}

fn write_marks(store: &mut MemoryStore, keys: &[&[u8]]) {
    let mut batch = Batch::default();
    for key in keys {
        batch.put(Space::Meta, key.to_vec(), Bytes::new());
    }
    write_before_start(store, batch);
}

/// The batch is durable, and the next run numbers its own batches from 1.
fn write_before_start(store: &mut MemoryStore, batch: Batch) {
    store.write(batch);
    store.crash_keeping(usize::MAX, 0);
}
