//! Hints: the copies that this node holds for homes that are down (rules H1, H3; Dynamo §4.6).
//!
//! A hint is a copy like any other, with a life of its own (rule D2), in a keyspace of its own. A node is a
//! home of a key or a stand-in, never both. The sender of a write says which (rule L6).
//!
//! `chunks.rs` has the hints for chunks, `index.rs` counts hints, and `damaged.rs` handles those that
//! cannot be read.

mod chunks;
mod damaged;
pub(crate) mod index;

use alloc::vec::Vec;
use bytes::Bytes;

use crate::replica::acceptor::Acceptor;
use crate::replica::buckets::Buckets;
use crate::replica::disk::Disk;
use crate::replica::hints::index::HintIndex;
use crate::replica::layouts::{HandoverStage, Layouts};
use crate::replica::rows::Rows;
use crate::replica::rows::copies::{LocalCopy, Merged, MissingBody, change_bodies, wanted_siblings};
use crate::replica::rows::held::Held;
use crate::replica::rows::versions::IndexChange;
use crate::replica::scan_skipping_corruption::{END, ScannedRow, scan_skipping_corruption};
use crate::replica::step::Step;
use crate::types::context::Context;
use crate::types::event::ClusterEvent;
use crate::types::fingerprint::Digest;
use crate::types::ids::{Dot, NodeId, Partition};
use crate::types::invariant::{DeletionCheck, invariant};
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::record::Record;
use crate::types::storage::{Batch, ReadError, Space, Visit, WriteSeq};
use crate::wire::format::hint::{HintRow, decode_hint, decode_owed, encode_hint};
use crate::wire::format::record::record_digest;
use crate::wire::layout_message::MovedRows;
use crate::wire::load::Load;
use crate::wire::message::{RecordCopy, Refusal};
use crate::wire::request::WantedBodies;

/// Whether this node holds its copy as a home or as a stand-in.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    Home,
    /// This node stands in for these homes, and must hand the copy off to them.
    StandIn(Vec<NodeId>),
}

impl Role {
    /// The keyspaces for this role. A stand-in keeps its hints apart from the rows that it holds as a home.
    pub(crate) const fn held(&self) -> Held {
        match self {
            Self::Home => Held::AsHome,
            Self::StandIn(_) => Held::AsStandIn,
        }
    }
}

/// The most hints that one step of a handoff scans, because there may be millions for other homes.
const ROWS_AT_ONCE: usize = 1_000;

/// The rows that must be loaded before [`Hints::owed_keys`] runs.
pub(crate) fn load_for_owed_keys(space: Space, home: NodeId, from: &[u8], count_max: usize) -> Load {
    let args = (space, home, from.to_vec(), count_max);
    Load::scan(args, |&(space, home, ref from, count_max), loader| {
        let (mut owed, mut rows) = (0, 0);
        loader.scan(space, from, &END, &mut |_, row| {
            if owed == count_max || rows == ROWS_AT_ONCE {
                return Visit::Stop;
            }
            rows += 1;
            owed += usize::from(decode_owed(row).is_ok_and(|homes| homes.contains(&home)));
            Visit::Next
        });
    })
}

fn united(a: &[NodeId], b: &[NodeId]) -> Vec<NodeId> {
    let mut all = [a, b].concat();
    all.sort_unstable();
    all.dedup();
    all
}

/// Reads and writes the hints that this node holds for other homes.
pub(crate) struct Hints<'a> {
    pub(super) acceptor: Acceptor<'a>,
    state: &'a mut HintIndex,
}

impl<'a> Hints<'a> {
    pub(super) const fn new(acceptor: Acceptor<'a>, state: &'a mut HintIndex) -> Self {
        Self { acceptor, state }
    }

    const fn rows(&self) -> &Rows<'a> {
        &self.acceptor.rows
    }

    const fn rows_mut(&mut self) -> &mut Rows<'a> {
        &mut self.acceptor.rows
    }

    const fn layouts(&self) -> &Layouts<'a> {
        &self.acceptor.rows.garbage.layouts
    }

    const fn disk_mut(&mut self) -> &mut Disk<'a> {
        &mut self.acceptor.rows.garbage.layouts.disk
    }

    const fn buckets(&self) -> &Buckets<'a> {
        &self.acceptor.rows.garbage.layouts.disk.fingerprints.chunks.buckets
    }
}

impl Hints<'_> {
    pub(crate) const fn index(&self) -> &HintIndex {
        self.state
    }

    pub(crate) fn read(&self, place: &Place) -> Result<Option<HintRow>, ReadError> {
        let row = self.io().storage.get(Space::Hints, &place.row_key())?;
        row.map(|row| decode_hint(row).map_err(|_| ReadError::Corrupt))
            .transpose()
    }

    pub(crate) fn read_held(&self, place: &Place, role: &Role) -> Result<Option<LocalCopy>, ReadError> {
        match role {
            Role::Home => self.rows().read_copy(place),
            Role::StandIn(_) => Ok(self.read(place)?.map(|hint| LocalCopy {
                local: hint.local,
                record: hint.record,
            })),
        }
    }

    pub(crate) fn read_held_bodies(
        &self,
        place: &Place,
        role: &Role,
        record: &Record,
        wanted: WantedBodies,
    ) -> Result<Vec<(Dot, Bytes)>, ReadError> {
        self.rows()
            .read_bodies_in(role.held().bodies(), place, wanted_siblings(record, wanted))
    }

    /// The keys of up to `count_max` hints for a home, from a key on, and where to continue if there are
    /// more rows. Damaged hints on the way are noted.
    pub(crate) fn owed_keys(
        &mut self,
        space: Space,
        home: NodeId,
        from: &[u8],
        count_max: usize,
    ) -> (Vec<Vec<u8>>, Option<Vec<u8>>) {
        let (mut keys, mut rows, mut next) = (Vec::new(), 0, None);
        // Ignore a failed scan. The hints stay, and the next reader of the disk reports the error.
        let _ = scan_skipping_corruption(self.acceptor.io().storage, space, from, &END, &mut |key, row| {
            if keys.len() == count_max || rows == ROWS_AT_ONCE {
                next = Some(key.to_vec());
                return false;
            }
            rows += 1;
            match row {
                ScannedRow::Sound(row) if decode_owed(row).is_ok_and(|owed| owed.contains(&home)) => {
                    keys.push(key.to_vec())
                }
                ScannedRow::Damaged => self.state.damaged.note(space, key),
                ScannedRow::Sound(_) | ScannedRow::Hidden => {}
            }
            true
        });
        (keys, next)
    }

    /// Replaces this node's copy of a key: its row as a home, or its hint, to which the role's homes are added.
    pub(crate) fn write_held(
        &mut self,
        place: &Place,
        role: &Role,
        before: Option<&Record>,
        after: &LocalCopy,
        bodies: &[(Dot, Bytes)],
        batch: Batch,
    ) -> Result<WriteSeq, Refusal> {
        match role {
            Role::Home => self.rows_mut().write_copy(place, before, after, bodies, batch),
            Role::StandIn(owes) => {
                let before = self.read(place)?;
                let after = HintRow {
                    owed: united(before.as_ref().map_or(&[], |hint| &hint.owed), owes),
                    local: after.local,
                    record: after.record.clone(),
                };
                self.write(place, before.as_ref(), &after, bodies, batch)
            }
        }
    }

    /// Merges a copy into this node's hint for a key, and adds `owes` to the homes of that hint.
    pub(crate) fn merge(&mut self, place: &Place, theirs: &RecordCopy, owes: &[NodeId]) -> Result<Merged, Refusal> {
        if theirs.record.version() != place.version {
            return Err(Refusal::Malformed);
        }
        let before = self.read(place);
        if before == Err(ReadError::Corrupt) {
            self.state.damaged.note(Space::Hints, &place.row_key());
        }
        let before = before?;
        let mut after = before.clone().unwrap_or_default();
        after.owed = united(&after.owed, owes);
        after.record.merge(&theirs.record);
        let seq = if before.as_ref() == Some(&after) {
            // Nothing changes, but the hint may not be synced yet, and the answer promises that it
            // is.
            self.io().storage.last_write()
        } else {
            self.write(place, before.as_ref(), &after, &theirs.bodies, Batch::default())?
        };
        Ok(Merged {
            context: after.record.context().clone(),
            before: before.map(|hint| hint.record),
            seq,
        })
    }

    fn write(
        &mut self,
        place: &Place,
        before: Option<&HintRow>,
        after: &HintRow,
        bodies: &[(Dot, Bytes)],
        mut batch: Batch,
    ) -> Result<WriteSeq, Refusal> {
        let empty = Record::new();
        let record_before = before.map_or(&empty, |hint| &hint.record);
        invariant!(
            self,
            after.owed.is_empty() || after.record.context().includes(record_before.context()),
            "rule H1: a hint that is still owed forgets no dot"
        );
        change_bodies(
            Space::HintBodies,
            place,
            record_before,
            &after.record,
            (bodies, MissingBody::Refused),
            &mut batch,
        )?;
        let change = IndexChange {
            held: Held::AsStandIn,
            place,
            after: (!after.owed.is_empty()).then_some(&after.record),
            bodies,
        };
        self.rows()
            .index_version(change, Ok(before.map(|hint| &hint.record)), &mut batch)?;
        self.rows_mut().note_replaced(place, record_before, &after.record);
        if after.owed.is_empty() {
            batch.remove(Space::Hints, place.row_key());
        } else {
            batch.put(Space::Hints, place.row_key(), encode_hint(after));
        }
        let owed_before = before.map_or(&[][..], |hint| &hint.owed);
        self.count_hint(place.partition, owed_before, &after.owed);
        invariant!(
            self,
            before.is_some()
                || (after.owed.iter()).all(|home| self.state.owed_to(*home) > 0 && self.state.are_of(place.partition)),
            "rules H3, G1: handoffs and the gate know of each new hint"
        );
        self.report_hint(place, owed_before, &after.owed);
        let seq = self.disk_mut().write(batch, after.record.tick_max());
        self.io_mut().follow_ups.handoffs.extend(&after.owed);
        Ok(seq)
    }

    /// Removes a home from a hint whose record it has confirmed, unless the hint no longer has the digest `confirmed`
    /// (rule H3). `held` is the context that the home has reported of its own copy.
    pub(crate) fn strike_off(
        &mut self,
        place: &Place,
        home: NodeId,
        confirmed: Digest,
        held: &Context,
    ) -> Result<(), Refusal> {
        // Keep the hint until it is redirected after a layout change, because new homes may need it too (rule H2).
        if self.layouts().handover() == HandoverStage::Hints {
            return Ok(());
        }
        let Some(before) = self.read(place)? else {
            return Ok(());
        };
        let unchanged = record_digest(&before.record) == confirmed;
        if !before.owed.contains(&home) || !unchanged && !self.is_planted(Planted::HintStruckOffUnseen) {
            return Ok(());
        }
        if !self.permits_deletion(DeletionCheck::Hint, held.includes(before.record.context()), || {
            place.row_key()
        }) {
            return Ok(());
        }
        let mut after = before.clone();
        after.owed.retain(|owed| *owed != home);
        if after.owed.is_empty() {
            after.record = Record::new();
        }
        self.write(place, Some(&before), &after, &[], Batch::default())?;
        Ok(())
    }

    /// Redirects a hint to the homes of the present layout (rule H2). Returns `None` if that is not possible yet.
    pub(crate) fn redirect(&mut self, key: &[u8]) -> Option<()> {
        let (place, _) = Place::parse(key)?;
        let before = self.read(&place).ok()??;
        let mut after = before.clone();
        // The hint of a lost bucket goes to the first member of the list, which is a home with every N (rule B8).
        let of_lost = self.buckets().is_lost(place.bucket).then(|| 1.into());
        let copies = self.buckets().known_n(place.bucket).or(of_lost)?;
        after.owed = self.layout().homes(place.partition, copies).collect();
        after.owed.sort_unstable();
        if let Ok(own) = after.owed.binary_search(&self.me()) {
            after.owed.remove(own);
            match self
                .rows()
                .read_bodies_in(Space::HintBodies, &place, before.record.siblings())
            {
                Err(ReadError::Corrupt) => self.state.damaged.note(Space::Hints, key),
                bodies => {
                    let records = [(
                        place.clone(),
                        RecordCopy {
                            record: before.record.clone(),
                            bodies: bodies.ok()?,
                        },
                    )]
                    .into();
                    self.rows_mut()
                        .merge_moved(&MovedRows {
                            records,
                            ..MovedRows::default()
                        })
                        .ok()?;
                }
            }
        }
        if after.owed.is_empty() {
            after.record = Record::new();
        }
        self.write(&place, Some(&before), &after, &[], Batch::default())
            .ok()
            .map(drop)
    }

    fn report_hint(&mut self, place: &Place, before: &[NodeId], after: &[NodeId]) {
        for home in after.iter().filter(|home| !before.contains(home)) {
            let (home, of) = (*home, place.object_key());
            self.tell(ClusterEvent::HintStored { home, of });
        }
        for home in before.iter().filter(|home| !after.contains(home)) {
            let (home, of) = (*home, place.object_key());
            self.tell(ClusterEvent::HintDelivered { home, of });
        }
    }

    fn count_hint(&mut self, partition: Partition, before: &[NodeId], after: &[NodeId]) {
        if self.state.change(partition, before, after, self.acceptor.now().mono_us) {
            let partitions = self.state.partitions();
            self.io_mut().membership.gossip.set_hinted_partitions(&partitions);
        }
    }
}
