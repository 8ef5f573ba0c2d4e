//! *A member reports the damage that it has found, until that is repaired* (rule R5).
//!
//! A member has *found* damage once its disk has failed one of its reads of that row or piece, or reports a damaged table.
//! The disk knows that without asking the node. A restart forgets a finding, unless the member had reported it and
//! synced since.

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::Bytes;
use holdfast_core::types::erasure::PieceId;
use holdfast_core::types::place::Place;
use holdfast_core::types::storage::{ReadError, Space, Storage, WriteSeq};
use holdfast_store::MemoryStore;
use holdfast_store::memory::MemoryPiece;

use crate::trace_text;

/// The repair of a row begins with a load, and the member may report the row only then. No simulated load takes longer.
const ROW_REPORTED_WITHIN_US: u64 = 15_000_000;

/// Something on a disk that can be damaged.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Item {
    Row(Space, Vec<u8>),
    Piece(PieceId),
    /// A block of a table, with all the rows in it.
    Table,
}

impl Item {
    fn is_damaged(&self, store: &MemoryStore) -> bool {
        match self {
            Self::Row(space, key) => store.get(*space, key) == Err(ReadError::Corrupt),
            Self::Piece(id) => store.piece(*id).is_some_and(|piece| piece.is_damaged),
            Self::Table => store.has_damaged_table,
        }
    }
}

impl std::fmt::Display for Item {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Row(space, key) => {
                let key = Place::parse(key).map(|(place, _)| place.key);
                write!(f, "its {space:?} row of {key:?}")
            }
            Self::Piece(id) => f.write_str(&trace_text::piece_id(*id)),
            Self::Table => f.write_str("a table"),
        }
    }
}

/// Everything on a disk that cannot be read, whether or not its member has found it.
pub fn damaged_items<'a>(store: &'a MemoryStore, spaces: &'a [Space]) -> impl Iterator<Item = Item> + 'a {
    let rows = (spaces.iter()).flat_map(|space| store.rows(*space).map(|(key, _)| Item::Row(*space, key.to_vec())));
    let items = rows.chain(store.pieces().map(MemoryPiece::id).map(Item::Piece));
    items.filter(|item| item.is_damaged(store))
}

#[derive(Clone, Copy, Debug)]
enum Progress {
    /// The member has not reported damage since it found this.
    Found,
    /// The member reported damage after this batch.
    Reported(WriteSeq),
    /// A restart must not end the report.
    Durable,
    /// The report was missing, which is told only once.
    Missed,
}

/// The damage that the member of one disk has found, and that is still there.
#[derive(Default, Debug)]
pub struct Findings {
    /// The reads that have failed in the present step.
    met: RefCell<Vec<Item>>,
    /// The damaged items, each with the time of its first failed read and whether the member has reported it.
    known: BTreeMap<Item, (u64, Progress)>,
}

impl Findings {
    /// Rule R5 leaves out receipts, which hold no user's data and expire.
    pub fn note_failed_read(&self, item: Item) {
        if !matches!(item, Item::Row(Space::Receipts, _)) {
            self.met.borrow_mut().push(item);
        }
    }

    pub fn note_restart(&mut self) {
        self.known
            .retain(|_, (_, progress)| matches!(progress, Progress::Durable));
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// Takes in the reads of a step. Returns whether they have found something new.
    pub fn end_step(&mut self, now_us: u64, store: &MemoryStore) -> bool {
        if store.has_damaged_table {
            self.met.get_mut().push(Item::Table);
        } else if self.known.is_empty() && self.met.get_mut().is_empty() {
            return false;
        }
        self.known.retain(|item, _| item.is_damaged(store));
        let count_before = self.known.len();
        for item in self.met.get_mut().drain(..).filter(|item| item.is_damaged(store)) {
            self.known.entry(item).or_insert((now_us, Progress::Found));
        }
        self.known.len() > count_before
    }

    /// Compares the findings with whether the member gossips damage. Returns the items whose report is overdue.
    pub fn unreported(&mut self, now_us: u64, runs_since_us: u64, store: &MemoryStore, is_reported: bool) -> Vec<Item> {
        let mut missed = Vec::new();
        for (item, (found_us, progress)) in &mut self.known {
            let within_us = if matches!(item, Item::Row(..)) {
                ROW_REPORTED_WITHIN_US
            } else {
                0
            };
            *progress = match (*progress, is_reported) {
                (Progress::Found, true) => Progress::Reported(store.last_write()),
                (Progress::Reported(seq), true) if seq <= store.last_synced() => Progress::Durable,
                (Progress::Found | Progress::Reported(_), false)
                    if now_us < runs_since_us.max(*found_us) + within_us =>
                {
                    Progress::Found
                }
                (Progress::Durable, false) if now_us < *found_us + within_us => Progress::Found,
                (Progress::Missed, _) | (_, true) => continue,
                (_, false) => {
                    missed.push(item.clone());
                    Progress::Missed
                }
            };
        }
        missed
    }

    /// A row as far as its member can know: damage counts only once it is found.
    #[must_use]
    pub fn row(&self, store: &MemoryStore, space: Space, key: &[u8]) -> Option<Bytes> {
        store.get(space, key).unwrap_or_else(|_| {
            let is_found = self.known.contains_key(&Item::Row(space, key.to_vec()))
                || self.known.contains_key(&Item::Table)
                    && store.damaged_block_in(space, key, &[key, &[0]].concat()).is_some();
            let (_, row) = store.rows(space).find(|(of, _)| !is_found && *of == key)?;
            Some(row.clone())
        })
    }

    #[must_use]
    pub fn has_piece(&self, id: PieceId) -> bool {
        self.known.contains_key(&Item::Piece(id))
    }
}
