//! Hints that this node's disk cannot read (rule H3).
//!
//! A hint that cannot be read was not delivered. It stays, and keeps garbage that it may name from
//! being collected (rule G1), until all homes of its key have been read and made equal. What only
//! the hint knew is then lost, as with the disk of one node. If the damaged row says which homes a
//! chunk is owed to, it is written anew: the chunk names its key, and the homes of the key are
//! known.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::replica::hints::{Hints, Role};
use crate::replica::rows::held::Held;
use crate::replica::scan_skipping_corruption::{ScannedRow, scan_skipping_corruption};
use crate::replica::step::Step;
use crate::types::fingerprint::Digest;
use crate::types::ids::{NodeId, Tick};
use crate::types::place::{Place, after_prefix};
use crate::types::storage::{Batch, ReadError, Space};
use crate::wire::format::hint::encode_chunk_hint;
use crate::wire::format::record::record_digest;
use crate::wire::request::WantedBodies;

/// The damaged hints of this node, by keyspace and key.
#[derive(Clone, Debug, Default)]
pub(crate) struct DamagedHints {
    /// For each damaged hint, the digest that its record had when a repair began. `None`: no repair has
    /// begun.
    known: BTreeMap<(Space, Vec<u8>), Option<Digest>>,
}

impl DamagedHints {
    pub(crate) fn note(&mut self, space: Space, key: &[u8]) {
        self.known.entry((space, key.to_vec())).or_default();
    }

    /// Adds the damaged hints that a recount has found.
    pub(super) fn note_all(&mut self, others: Self) {
        for (space, key) in others.known.into_keys() {
            self.note(space, &key);
        }
    }
}

impl Hints<'_> {
    pub(crate) fn damaged(&self) -> Vec<(Space, Vec<u8>)> {
        self.state.damaged.known.keys().cloned().collect()
    }

    pub(crate) fn note_damaged(&mut self, space: Space, key: &[u8]) {
        self.state.damaged.note(space, key);
    }

    /// Notes that a read repair of a damaged hint's key has begun, and the digest that the hint's record has now.
    pub(crate) fn note_repair(&mut self, key: Vec<u8>, record: Option<Digest>) {
        self.state.damaged.known.insert((Space::Hints, key), record);
    }

    /// Deletes a damaged hint once all homes of its key were read and made equal, unless it has changed meanwhile.
    pub(crate) fn end_repair(&mut self, place: &Place) {
        let key = (Space::Hints, place.row_key());
        let Some(Some(before)) = self.state.damaged.known.get(&key).copied() else {
            return;
        };
        if self.digest(place) != Some(before) {
            return;
        }
        let read = self.read_whole_hint(place);
        if matches!(read, Err(ReadError::Io | ReadError::Overloaded)) {
            // Keep the hint, because a transient error does not show whether it is still damaged.
            return;
        }
        self.state.damaged.known.remove(&key);
        if read.is_ok() {
            return;
        }
        let mut batch = Batch::default();
        let prefix = place.row_key();
        let _ = scan_skipping_corruption(
            self.io().storage,
            Space::HintBodies,
            &prefix,
            &after_prefix(prefix.clone()),
            &mut |key, row| {
                if row != ScannedRow::Hidden {
                    batch.remove(Space::HintBodies, key.to_vec());
                }
                true
            },
        );
        // Ignore a failure to update the version index: its stale entry names a version that the homes have, too.
        let _ = self.rows().remove_from_index(Held::AsStandIn, place, &mut batch);
        batch.remove(Space::Hints, prefix);
        self.disk_mut().write(batch, Tick(0));
        self.recount();
    }

    /// The digest of a hint's record, or `None` after a transient error. A damaged record takes no writes, so it gets a
    /// constant digest.
    pub(crate) fn digest(&self, place: &Place) -> Option<Digest> {
        match self.read(place) {
            Ok(hint) => Some(hint.map_or_else(Digest::default, |hint| record_digest(&hint.record))),
            Err(ReadError::Corrupt) => Some(Digest::default()),
            Err(ReadError::Io | ReadError::Overloaded) => None,
        }
    }

    /// Fails if the hint, or one of its bodies, cannot be read. A hint that is gone is no failure.
    pub(crate) fn read_whole_hint(&self, place: &Place) -> Result<(), ReadError> {
        let hint = self.read(place)?.unwrap_or_default();
        self.read_held_bodies(place, &Role::StandIn(hint.owed), &hint.record, WantedBodies::All)?;
        Ok(())
    }

    /// Overwrites the damaged hint of a chunk. The caller must call [`Self::recount`] afterwards.
    pub(crate) fn replace_damaged_chunk_hint(&mut self, key: &[u8], owed: &[NodeId]) {
        let mut batch = Batch::default();
        if owed.is_empty() {
            batch.remove(Space::ChunkHints, key.to_vec());
        } else {
            batch.put(Space::ChunkHints, key.to_vec(), encode_chunk_hint(owed));
        }
        self.state.damaged.known.remove(&(Space::ChunkHints, key.to_vec()));
        self.disk_mut().write(batch, Tick(0));
    }

    /// Counts all hints anew. Damage is rare, and a scan of all hints is cheap compared with their
    /// delivery.
    pub(crate) fn recount(&mut self) {
        // If the scan fails, the hint counts stay too high, which delays garbage collection until the next recount.
        let io = self.acceptor.io();
        if self.state.recount(io.storage, io.now.mono_us).is_ok() {
            let partitions = self.state.partitions();
            self.io_mut().membership.gossip.set_hinted_partitions(&partitions);
            let homes: Vec<NodeId> = self.state.all().map(|owed| owed.home).collect();
            self.io_mut().follow_ups.handoffs.extend(homes);
        }
    }
}
