//! Which disks hold each acknowledged write and chunk intact, so that a budget can be tried against them (rule T1).
//!
//! A disk holds a write if it has the record, as a home or in a hint, together with its small body or manifest. Damage
//! counts from the moment at which its member finds it. Until then it counts as intact, because no budget can know of it.
//!
//! The holders are a cache, which may lack disks but never names too many. So it is renewed when a disk loses something,
//! and before a loss is called fatal.

use std::collections::BTreeMap;

use holdfast_core::types::content::SiblingKind;
use holdfast_core::types::erasure::{Piece, PieceId};
use holdfast_core::types::ids::{BucketId, ChunkId, Dot, PartId, Partition};
use holdfast_core::types::place::Place;
use holdfast_core::types::record::Record;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::format::hint::row_in_hint;
use holdfast_core::wire::format::record::decode_row;
use holdfast_store::MemoryStore;

use crate::checkers::chunks::pieces::is_recoverable;
use crate::machine_set::MachineSet;
use crate::observation::RowChange;
use crate::trace_text;
use crate::truth::Truth;
use crate::truth::chunks::{ChunksTruth, HeldPiece};
use crate::world::findings::Findings;

/// The spaces of the records and of the bodies, on a home and on a stand-in.
const HELD: [(Space, Space); 2] = [(Space::Rows, Space::Bodies), (Space::Hints, Space::HintBodies)];

/// Something that a client was told is stored.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Stored {
    /// The key of a record's row, and one of its siblings.
    Write(Vec<u8>, Dot),
    Chunk(Partition, ChunkId),
}

impl std::fmt::Display for Stored {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Write(row, dot) => {
                let key = Place::parse(row).map(|(place, _)| place.key);
                write!(f, "{} of {key:?}", trace_text::name(*dot))
            }
            Self::Chunk(_, id) => f.write_str(&trace_text::chunk(*id)),
        }
    }
}

#[derive(Clone, Default, Debug)]
pub struct Holders {
    copies: MachineSet,
    fragments: Vec<HeldPiece>,
}

impl Holders {
    #[must_use]
    pub fn survive(&self, lost: MachineSet) -> bool {
        let left = self.fragments.iter().filter(|(machine, _)| !lost.has(*machine));
        !lost.includes(self.copies) || is_recoverable(left.map(|(_, piece)| *piece))
    }
}

/// The disks of all machines, and the true history.
pub struct Disks<'a> {
    pub stores: Vec<(&'a MemoryStore, &'a Findings)>,
    pub truth: &'a Truth,
    pub chunks: &'a ChunksTruth,
}

/// The write is replaced, or the chunk is garbage, so it need not survive.
struct Obsolete;

impl Disks<'_> {
    /// The holders on all disks. `None`: it need not survive any more.
    #[must_use]
    pub fn holders(&self, stored: &Stored) -> Option<Holders> {
        let mut holders = Holders::default();
        let renewed = (0..self.stores.len()).try_for_each(|machine| self.renew(stored, machine, &mut holders));
        renewed.ok().map(|()| holders)
    }

    fn renew(&self, stored: &Stored, machine: usize, holders: &mut Holders) -> Result<(), Obsolete> {
        holders.fragments.retain(|(holder, _)| *holder != machine);
        let has_copy = match stored {
            Stored::Write(row, dot) => self.holds_write(machine, row, *dot)?,
            Stored::Chunk(_, id) if self.is_garbage(*id) => return Err(Obsolete),
            Stored::Chunk(partition, id) => {
                let pieces = self.pieces_on(machine, *partition, *id);
                let fragments = pieces.iter().filter(|piece| **piece != Piece::Copy);
                holders.fragments.extend(fragments.map(|piece| (machine, *piece)));
                pieces.contains(&Piece::Copy)
            }
        };
        let others = holders.copies.iter().filter(|holder| *holder != machine);
        holders.copies = others.chain(has_copy.then_some(machine)).collect();
        Ok(())
    }

    fn has_seen(&self, stored: &Stored) -> bool {
        let Stored::Write(row, dot) = stored else { return true };
        self.kind_of(row, *dot).is_some()
    }

    /// The kind of a sibling, if any disk has it.
    fn kind_of(&self, row: &[u8], dot: Dot) -> Option<SiblingKind> {
        let mut records =
            (0..self.stores.len()).flat_map(|machine| HELD.map(|(space, _)| self.record_on(machine, space, row)));
        records.find_map(|record| Some(record?.find(dot)?.content.kind))
    }

    #[must_use]
    pub fn bucket_of(&self, stored: &Stored) -> Option<BucketId> {
        match stored {
            Stored::Write(row, _) => Place::parse(row).map(|(place, _)| place.bucket),
            Stored::Chunk(_, id) => self.chunks.by_id.get(id).map(|chunk| chunk.settings.id),
        }
    }

    fn record_on(&self, machine: usize, space: Space, row: &[u8]) -> Option<Record> {
        let (store, findings) = self.stores[machine];
        let value = findings.row(store, space, row)?;
        let value = if space == Space::Hints {
            row_in_hint(&value).ok()?
        } else {
            &value
        };
        decode_row(value).ok().map(|(_, record)| record)
    }

    fn is_garbage(&self, id: ChunkId) -> bool {
        self.chunks.removed.contains(&id) || self.chunks.by_id.get(&id).is_some_and(|chunk| chunk.is_collected)
    }

    fn pieces_on(&self, machine: usize, partition: Partition, chunk: ChunkId) -> Vec<Piece> {
        let (store, findings) = self.stores[machine];
        let before = match chunk.index.checked_sub(1) {
            Some(index) => Some(ChunkId { index, ..chunk }),
            None => (chunk.part.0.checked_sub(1)).map(|part| ChunkId {
                part: PartId(part),
                index: u32::MAX,
            }),
        };
        let entries = store.chunks(partition, before, 1).into_iter().flatten();
        let pieces = entries
            .filter(|entry| entry.header.id == chunk)
            .flat_map(|entry| entry.pieces);
        let is_intact = |piece: &Piece| {
            !findings.has_piece(PieceId {
                partition,
                chunk,
                piece: *piece,
            })
        };
        pieces.map(|stored| stored.piece).filter(is_intact).collect()
    }

    fn holds_write(&self, machine: usize, row: &[u8], dot: Dot) -> Result<bool, Obsolete> {
        let (store, findings) = self.stores[machine];
        let Some((place, _)) = Place::parse(row) else {
            return Err(Obsolete);
        };
        for (records, bodies) in HELD {
            let Some(record) = self.record_on(machine, records, row) else {
                continue;
            };
            if has_replaced(&record, dot) {
                return Err(Obsolete);
            }
            let is_whole = record.find(dot).is_some_and(|sibling| {
                sibling.content.body_length().is_none() || findings.row(store, bodies, &place.body_key(dot)).is_some()
            });
            // The true history knows what is synced only of plain writes.
            let key = self.truth.key_of_row(row);
            if is_whole && key.is_none_or(|key| self.truth.copies[machine].holds(key, dot)) {
                return Ok(true);
            }
        }
        // A round is acknowledged once a majority has accepted its proposal, which the next round commits (rule C3).
        Ok(findings
            .row(store, Space::Proposals, &place.of_key().row_key())
            .is_some())
    }
}

fn has_replaced(record: &Record, dot: Dot) -> bool {
    record.find(dot).is_none() && record.context().covers(dot)
}

/// The acknowledged writes and chunks that must survive.
#[derive(Default)]
pub struct Holdings {
    holders: BTreeMap<Stored, Holders>,
    /// The siblings among them, by the key of their row.
    dots: BTreeMap<Vec<u8>, Vec<Dot>>,
    /// Those that are new or may have lost a holder since the last call of [`Self::take_changed`].
    changed: Vec<Stored>,
}

impl Holdings {
    /// Adds what a node has just acknowledged. Returns false if it is not on any disk, as after a late retry, or
    /// after a round that has left no sibling under its dot.
    pub fn add(&mut self, stored: Stored, disks: &Disks<'_>) -> bool {
        let holders = disks.holders(&stored).filter(|_| disks.has_seen(&stored));
        let Some(holders) = holders.filter(|holders| holders.survive(MachineSet::default())) else {
            return false;
        };
        if self.holders.insert(stored.clone(), holders).is_none() {
            if let Stored::Write(row, dot) = &stored {
                self.dots.entry(row.clone()).or_default().push(*dot);
            }
            self.changed.push(stored);
        }
        true
    }

    pub fn note_row(&mut self, change: &RowChange) {
        let Some(dots) = self.dots.get_mut(&change.key) else {
            return;
        };
        let Some(Ok((_, record))) = change.after.as_ref().or(change.before.as_ref()).map(decode_row) else {
            return;
        };
        let is_erased = change.after.is_none() && change.space == Space::Rows && record.is_tombstone();
        for dot in dots.extract_if(.., |dot| is_erased || has_replaced(&record, *dot)) {
            self.holders.remove(&Stored::Write(change.key.clone(), dot));
        }
        if change.after.is_none() {
            self.changed
                .extend(dots.iter().map(|dot| Stored::Write(change.key.clone(), *dot)));
        }
    }

    pub fn note_dropped_piece(&mut self, partition: Partition, id: ChunkId) {
        self.changed.push(Stored::Chunk(partition, id));
    }

    /// Looks at a disk that may have lost anything.
    pub fn review_disk(&mut self, machine: usize, disks: &Disks<'_>) {
        self.holders.retain(|stored, holders| {
            let count_in = |holders: &Holders| holders.copies.iter().count() + holders.fragments.len();
            let count_before = count_in(holders);
            let is_holder = holders.copies.has(machine) || holders.fragments.iter().any(|(of, _)| *of == machine);
            let is_needed = !is_holder || disks.renew(stored, machine, holders).is_ok();
            self.changed
                .extend((count_in(holders) < count_before).then(|| stored.clone()));
            is_needed
        });
    }

    /// Whether this bucket has an acknowledged write that nothing has replaced, and that a listing would show. A value that
    /// a concurrent, acknowledged deletion outranks stays as a sibling, but with `conflict=newest` no client can read it.
    #[must_use]
    pub fn has_objects_in(&self, bucket: BucketId, disks: &Disks<'_>) -> bool {
        let mut of_bucket = (self.holders.keys()).filter(|stored| disks.bucket_of(stored) == Some(bucket));
        let is_hidden = |row: &[u8], dot: Dot| {
            let mut from_dot = self.dots[row].iter().filter(|other| **other >= dot);
            from_dot.any(|other| disks.kind_of(row, *other) == Some(SiblingKind::Deleted))
        };
        of_bucket.any(|stored| match stored {
            Stored::Write(row, dot) => disks.has_seen(stored) && !is_hidden(row, *dot),
            Stored::Chunk(..) => false,
        })
    }

    #[must_use]
    pub const fn has_changed(&self) -> bool {
        !self.changed.is_empty()
    }

    /// What may have become less safe since the last call, with its present holders.
    pub fn take_changed(&mut self, disks: &Disks<'_>) -> Vec<(Stored, Holders)> {
        let changed = std::mem::take(&mut self.changed).into_iter();
        changed.filter_map(|stored| self.renew(stored, disks)).collect()
    }

    /// What one of these losses would take along, with its present holders.
    pub fn endangered(&mut self, losses: &[MachineSet], disks: &Disks<'_>) -> Vec<(Stored, Holders)> {
        let is_endangered = |holders: &Holders| !losses.iter().all(|lost| holders.survive(*lost));
        let suspects = self.holders.iter().filter(|(_, holders)| is_endangered(holders));
        let suspects = Vec::from_iter(suspects.map(|(stored, _)| stored.clone()));
        let renewed = suspects.into_iter().filter_map(|stored| self.renew(stored, disks));
        renewed.filter(|(_, holders)| is_endangered(holders)).collect()
    }

    fn renew(&mut self, stored: Stored, disks: &Disks<'_>) -> Option<(Stored, Holders)> {
        self.holders.remove(&stored)?;
        let holders = disks.holders(&stored)?;
        self.holders.insert(stored.clone(), holders.clone());
        Some((stored, holders))
    }
}
