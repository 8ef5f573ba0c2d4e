//! Bit rot: data on a disk that can no longer be read.
//!
//! It affects one machine of a run, if possible another than the one that dies or loses its disk (rule R5). It strikes
//! only data that a third member has, too, because nothing else can be repaired. At the end all of it must be repaired.

use bytes::Bytes;
use holdfast_core::types::erasure::{Piece, PieceId};
use holdfast_core::types::paxos::AcceptorState;
use holdfast_core::types::place::{Place, after_prefix};
use holdfast_core::types::record::Record;
use holdfast_core::types::storage::{ReadError, Space, Storage, Visit};
use holdfast_core::wire::format::hint::decode_hint;
use holdfast_core::wire::format::record::decode_row;
use holdfast_core::wire::format::rows::decode;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::round_message::RoundReply;
use holdfast_store::MemoryStore;
use holdfast_store::memory::MemoryPiece;

use super::World;
use super::findings::Item;
use crate::coverage::Situation;
use crate::machine_set::MachineSet;
use crate::monitor::Monitor;

/// Rows and chunks that rot at a time.
const AT_ONCE: u64 = 4;

/// The reads that are lost when a member repairs an unreadable record, per mille.
const REPAIR_READS_LOST_PER_MILLE: u64 = 300;

/// The spaces that may rot, and where another member may have the same row: a hint on one node can
/// be a home's row on another.
pub(crate) const ROTTING: [(Space, [Space; 2]); 7] = [
    (Space::Rows, [Space::Rows; 2]),
    (Space::Bodies, [Space::Bodies; 2]),
    (Space::Uploads, [Space::Uploads; 2]),
    (Space::Parts, [Space::Parts; 2]),
    (Space::Hints, [Space::Rows, Space::Hints]),
    (Space::HintBodies, [Space::Bodies, Space::HintBodies]),
    (Space::ChunkHints, [Space::ChunkHints; 2]),
];

/// The spaces that a node can make again from its own records.
pub(crate) const DERIVED: [Space; 2] = [Space::Versions, Space::HintVersions];

/// Whether all rows of a key can be read. If both a record and its body have rotted, nothing tells
/// which bodies the key had.
fn is_sound(store: &MemoryStore, key: &[u8]) -> bool {
    let Some((place, _)) = Place::parse(key) else {
        return false;
    };
    let row = place.row_key();
    let mut spaces = ROTTING.iter().map(|(space, _)| *space);
    spaces.all(|space| {
        let scanned = store.scan(space, &row, &after_prefix(row.clone()), &mut |_, _| Visit::Next);
        scanned.is_ok()
    })
}

/// The part of a row that is equal on all nodes. Records also have a life, and hints the homes that
/// they are owed to, which differ.
fn shared(space: Space, row: &Bytes) -> Option<Shared> {
    match space {
        Space::Rows => decode_row(row.clone()).ok().map(|(_, record)| Shared::Record(record)),
        Space::Hints => decode_hint(row.clone()).ok().map(|hint| Shared::Record(hint.record)),
        _ => Some(Shared::Bytes(row.clone())),
    }
}

#[derive(PartialEq)]
enum Shared {
    Record(Record),
    Bytes(Bytes),
}

/// The readable register with the highest ballot. A round will probably find its damage while the faults last.
fn busiest_register(store: &MemoryStore) -> Option<Item> {
    let promised = |row: &[u8]| Some(decode::<AcceptorState>("row of a round", row).ok()?.promised);
    let readable = (store.rows(Space::Registers)).filter(|(key, _)| store.get(Space::Registers, key).is_ok());
    let (key, _) = readable.max_by_key(|(_, row)| promised(row))?;
    Some(Item::Row(Space::Registers, key.to_vec()))
}

impl World {
    /// Damages data of the victim that another member has, too.
    pub(super) fn rot(&mut self, monitor: &mut Monitor) {
        let victim = self.plan.rot_victim();
        for turn in 0..=AT_ONCE {
            let mut things = self.things_others_have(monitor, victim);
            if turn == AT_ONCE && self.may_registers_rot() {
                things = Vec::from_iter(busiest_register(&self.members[victim].disk.store));
            }
            if things.is_empty() {
                return;
            }
            let thing = things.swap_remove(self.fault_rng.below(things.len() as u64) as usize);
            let store = &mut self.members[victim].disk.store;
            let rots = match &thing {
                Item::Row(space, key) => store.corrupt(*space, key),
                Item::Piece(id) => store.corrupt_piece(*id),
                Item::Table => unreachable!("tables do not rot"),
            };
            if rots {
                self.members[victim].disk.reads.note_damage(true);
                if let Item::Row(_, row) = &thing {
                    self.members[victim].disk.rotted.push(row.clone());
                }
                monitor.coverage.note(Situation::Rotted);
                let is_index = matches!(&thing, Item::Row(space, _) if DERIVED.contains(space));
                monitor.coverage.add(Situation::IndexRotted, is_index.into());
                let is_fragment = matches!(&thing, Item::Piece(id) if id.piece != Piece::Copy);
                monitor.coverage.add(Situation::FragmentsRotted, is_fragment.into());
                monitor
                    .trace
                    .line(self.now_us, || format!("n{victim} can no longer read {thing:?}"));
            }
        }
    }

    /// Whether a read of a repair is lost. Such repairs are so rare that other faults seldom meet one.
    pub(super) fn disturbs_repair(&mut self, from: usize, message: &Message) -> bool {
        let (
            Message::Read {
                place, to_merge: true, ..
            },
            Some(of),
        ) = (message, self.members.get(from))
        else {
            return false;
        };
        self.are_faults_striking()
            && of.disk.store.get(Space::Rows, &place.row_key()) == Err(ReadError::Corrupt)
            && self.rng.per_mille(REPAIR_READS_LOST_PER_MILLE)
    }

    /// Lets a home fail to read a register that another home is repairing, as after a passing I/O error. Lasting damage
    /// on two of three homes could not be repaired (rule C6).
    pub(super) fn fail_read_of_register(&mut self, monitor: &mut Monitor, to: usize, message: &mut Message) {
        if let Message::RoundReply {
            op,
            result: Ok(RoundReply::Page(page)),
        } = message
            && let [(_, state)] = &mut page.states[..]
            && self.rules.registers[to].has_asked(*op)
            && !self.healed
            && self.fault_rng.per_mille(700)
        {
            *state = None;
            let line = || "FAULT the sender could not read that register".to_owned();
            monitor.trace.line(self.now_us, line);
        }
    }

    /// A majority has what matters of the registers, so a minority may lose any of them. Two of three homes may not.
    fn may_registers_rot(&self) -> bool {
        self.plan.rot_victim() == self.victim() || self.plan.factors.disks_lost_at_once() > 1
    }

    /// Rows and copies that another member has synced, too, and pieces that the others can make again.
    fn things_others_have(&self, monitor: &Monitor, victim: usize) -> Vec<Item> {
        let store = &self.members[victim].disk.store;
        let unsound = MachineSet::from_iter([victim, self.victim()]);
        let others: Vec<&MemoryStore> = self
            .present()
            .into_iter()
            .filter(|other| !unsound.has(*other) && Some(*other) != self.plan.second_victim())
            .map(|other| &self.members[other].disk.store)
            .filter(|other| other.unsynced_count() == 0)
            .collect();
        let mut things = Vec::new();
        for (space, elsewhere) in ROTTING {
            for (key, value) in store.rows(space) {
                let own = shared(space, value);
                let has_it = |other: &&MemoryStore| {
                    elsewhere.iter().any(|space| {
                        let row = other.get(*space, key).ok().flatten();
                        row.is_some_and(|row| shared(*space, &row) == own)
                    })
                };
                // A chunk names the homes that it is owed to, so its row can be made again.
                let is_spare = space == Space::ChunkHints || is_sound(store, key) && others.iter().any(has_it);
                if is_spare && store.get(space, key).is_ok() {
                    things.push(Item::Row(space, key.to_vec()));
                }
            }
        }
        for space in DERIVED {
            things.extend(store.rows(space).map(|(key, _)| Item::Row(space, key.to_vec())));
        }
        let registers = [Space::Registers, Space::Proposals, Space::Receipts];
        for space in registers.into_iter().filter(|_| self.may_registers_rot()) {
            things.extend(store.rows(space).take(8).map(|(key, _)| Item::Row(space, key.to_vec())));
        }
        let is_spare = |id: &PieceId| match monitor.chunks.by_id.get(&id.chunk) {
            Some(chunk) => self.survives_without(unsound, chunk),
            None => others.iter().any(|other| other.has_piece(*id)),
        };
        let pieces = store
            .pieces()
            .map(MemoryPiece::id)
            .filter(|id| store.has_piece(*id) && is_spare(id));
        things.extend(pieces.map(Item::Piece));
        things
    }
}
