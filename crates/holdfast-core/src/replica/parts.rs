//! Stacks the parts of the replica for one input, and gives higher layers an accessor for each.
//!
//! Each part holds the one below it. So it can use all lower parts, and the compiler keeps it from
//! the higher ones. The few changes that must go through parts in both directions are methods of
//! [`ReplicaStep`].

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::config::NodeConfig;
use crate::membership::Membership;
use crate::replica::Replica;
use crate::replica::acceptor::Acceptor;
use crate::replica::buckets::Buckets;
use crate::replica::chunks::Chunks;
use crate::replica::disk::Disk;
use crate::replica::fingerprints::Fingerprints;
use crate::replica::garbage::Garbage;
use crate::replica::hints::Hints;
use crate::replica::layouts::Layouts;
use crate::replica::rows::Rows;
use crate::replica::step::{FollowUps, Io, Step};
use crate::types::disk_class::DiskClass;
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::storage::{Batch, ReadError, Space, Storage};
use crate::types::time::Now;
use crate::wire::effect::Effect;
use crate::wire::message::{RecordCopy, Refusal};

/// Access to all parts of the replica while the node handles one input.
pub(crate) struct ReplicaStep<'a> {
    hints: Hints<'a>,
}

/// The accessors by which a higher layer reaches each part of the replica.
pub(crate) trait Parts<'a> {
    fn replica(&self) -> &ReplicaStep<'a>;

    fn replica_mut(&mut self) -> &mut ReplicaStep<'a>;

    fn hints(&self) -> &Hints<'a> {
        &self.replica().hints
    }

    fn hints_mut(&mut self) -> &mut Hints<'a> {
        &mut self.replica_mut().hints
    }

    fn acceptor(&self) -> &Acceptor<'a> {
        &self.hints().acceptor
    }

    fn acceptor_mut(&mut self) -> &mut Acceptor<'a> {
        &mut self.hints_mut().acceptor
    }

    fn rows(&self) -> &Rows<'a> {
        &self.acceptor().rows
    }

    fn rows_mut(&mut self) -> &mut Rows<'a> {
        &mut self.acceptor_mut().rows
    }

    fn garbage(&self) -> &Garbage<'a> {
        &self.rows().garbage
    }

    fn garbage_mut(&mut self) -> &mut Garbage<'a> {
        &mut self.rows_mut().garbage
    }

    fn layouts(&self) -> &Layouts<'a> {
        &self.garbage().layouts
    }

    fn layouts_mut(&mut self) -> &mut Layouts<'a> {
        &mut self.garbage_mut().layouts
    }

    fn disk(&self) -> &Disk<'a> {
        &self.layouts().disk
    }

    fn disk_mut(&mut self) -> &mut Disk<'a> {
        &mut self.layouts_mut().disk
    }

    fn fingerprints(&self) -> &Fingerprints<'a> {
        &self.disk().fingerprints
    }

    fn fingerprints_mut(&mut self) -> &mut Fingerprints<'a> {
        &mut self.disk_mut().fingerprints
    }

    fn chunks(&self) -> &Chunks<'a> {
        &self.fingerprints().chunks
    }

    fn chunks_mut(&mut self) -> &mut Chunks<'a> {
        &mut self.fingerprints_mut().chunks
    }

    fn buckets(&self) -> &Buckets<'a> {
        &self.chunks().buckets
    }

    fn buckets_mut(&mut self) -> &mut Buckets<'a> {
        &mut self.chunks_mut().buckets
    }
}

impl<'a> Parts<'a> for ReplicaStep<'a> {
    fn replica(&self) -> &Self {
        self
    }

    fn replica_mut(&mut self) -> &mut Self {
        self
    }
}

impl<'a, T: Parts<'a>> Step<'a> for T {
    fn io(&self) -> &Io<'a> {
        &self.buckets().io
    }

    fn io_mut(&mut self) -> &mut Io<'a> {
        &mut self.buckets_mut().io
    }
}

/// Implements [`Step`] for each part of the replica, given the path of fields from that part down to [`Io`].
macro_rules! impl_step {
    ($($part:ident: $($below:ident).+;)+) => {$(
        impl<'a> Step<'a> for $part<'a> {
            fn io(&self) -> &Io<'a> {
                &self.$($below).+
            }

            fn io_mut(&mut self) -> &mut Io<'a> {
                &mut self.$($below).+
            }
        }
    )+};
}

impl_step! {
    Buckets: io;
    Chunks: buckets.io;
    Fingerprints: chunks.buckets.io;
    Disk: fingerprints.chunks.buckets.io;
    Layouts: disk.fingerprints.chunks.buckets.io;
    Garbage: layouts.disk.fingerprints.chunks.buckets.io;
    Rows: garbage.layouts.disk.fingerprints.chunks.buckets.io;
    Acceptor: rows.garbage.layouts.disk.fingerprints.chunks.buckets.io;
    Hints: acceptor.rows.garbage.layouts.disk.fingerprints.chunks.buckets.io;
}

impl<'a> ReplicaStep<'a> {
    pub(crate) fn new(
        clock: Now,
        config: &'a NodeConfig,
        membership: &'a mut Membership,
        replica: &'a mut Replica,
        storage: &'a mut dyn Storage,
        effects: &'a mut Vec<Effect>,
    ) -> Self {
        let now = membership.gossip.corrected(clock, effects);
        let io = Io {
            now,
            clock,
            content_ms: now.wall_ms,
            class: DiskClass::Client,
            config,
            membership,
            storage,
            last_op: &mut replica.last_op,
            loads: &mut replica.loads,
            checks: &mut replica.checks,
            loaded: None,
            effects,
            spawned: Vec::new(),
            own_synced: Vec::new(),
            own_messages: VecDeque::new(),
            awaited: None,
            follow_ups: FollowUps::default(),
        };
        let buckets = Buckets::new(io, &mut replica.buckets);
        let chunks = Chunks::new(buckets, &mut replica.chunks);
        let fingerprints = Fingerprints::new(chunks, &mut replica.fingerprints);
        let disk = Disk::new(fingerprints, &mut replica.disk);
        let layouts = Layouts::new(disk, &mut replica.layouts);
        let garbage = Garbage::new(layouts, &mut replica.garbage);
        let rows = Rows::new(garbage, &mut replica.rows);
        let acceptor = Acceptor::new(rows, &mut replica.acceptor);
        let hints = Hints::new(acceptor, &mut replica.hints);
        Self { hints }
    }
}

impl ReplicaStep<'_> {
    /// Replaces a damaged record, or only the damaged bodies of an intact one, with a copy from the other homes.
    pub(crate) fn write_over_damage(&mut self, place: &Place, copy: &RecordCopy) -> Result<(), Refusal> {
        if let Ok(Some(own)) = self.rows().read_copy(place)
            && !self.is_planted(Planted::RepairOverwritesRecord)
        {
            return self.rows_mut().repair_bodies(place, &own, copy);
        }
        let mut batch = self.rows_mut().clear_damaged(place, &copy.record)?;
        // This may discard the key's Paxos state. A former home takes part in no rounds, so it could not rebuild it.
        if self.buckets().is_home(place.partition, place.bucket) != Some(false) {
            self.acceptor_mut().note_healed(place, &copy.record, &mut batch);
        }
        self.rows_mut().replace_damaged(place, copy, batch)
    }

    /// Removes a row of which this node is no home any more.
    pub(crate) fn drop_moved(&mut self, space: Space, key: &[u8]) -> Result<(), ReadError> {
        let mut batch = Batch::default();
        match (space, Place::parse(key)) {
            (Space::Rows, Some((place, _))) => self.rows_mut().drop_bodies_and_count(&place, &mut batch)?,
            (Space::Registers, Some((place, _))) => self.acceptor_mut().drop_proposal(&place, &mut batch),
            (Space::Proposals, Some((place, _))) => {
                self.acceptor_mut().drop_proposal(&place, &mut batch);
                batch.remove(Space::Registers, key.to_vec());
            }
            _ => {}
        }
        batch.remove(space, key.to_vec());
        self.disk_mut().write_changes(batch);
        Ok(())
    }
}
