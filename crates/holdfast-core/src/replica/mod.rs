//! This node's own data. Higher layers reach the disk only through this module. Gossip, which lies below,
//! stores its marks of maintenance itself, and the node submits the batches of its start and stop.
//!
//! The replica consists of parts. Each keeps its state in private fields, and may use only the parts
//! that come before it in this table (`parts.rs`):
//!
//! | part | is responsible for |
//! |---|---|
//! | `buckets` | the cached registry: places, homes and quorums of a bucket's keys |
//! | `chunks` | reads, writes and removals of chunks |
//! | `fingerprints` | the fingerprints of rows, and which ranges are damaged |
//! | `disk` | writes and syncs, ticks, the disk's identity and whether it can be trusted |
//! | `layouts` | the stored layout, the vote for the next one, the stage of the handover |
//! | `garbage` | notes of what can be collected |
//! | `rows` | records, uploads, listings and counts |
//! | `acceptor` | votes in rounds |
//! | `hints` | copies for homes that are down |
//!
//! `reconcile.rs` mends the rows of a stopped node after a salvage.
//!
//! [`Replica`] is their state between two inputs. During an input, higher layers reach a part by its
//! accessor, as in `step.hints().read(&place)`. `serve` answers other nodes with the help of all parts.
//! `step.rs` has the time and the outbox, `loads.rs` reads rows before a step needs them, and
//! `scan_skipping_corruption.rs` a scan for work that must go on
//! despite damage. `old_records.rs` brings back the records of a rolled-back disk. `poll.rs` asks a set of members.

pub(crate) mod acceptor;
pub(crate) mod buckets;
pub(crate) mod chunks;
pub(crate) mod disk;
pub(crate) mod fingerprints;
pub(crate) mod garbage;
pub(crate) mod hints;
pub(crate) mod layouts;
mod loads;
pub(crate) mod old_records;
pub(crate) mod parts;
pub(crate) mod poll;
pub(crate) mod reconcile;
pub(crate) mod rows;
pub(crate) mod scan_skipping_corruption;
pub(crate) mod serve;
pub(crate) mod step;

use alloc::sync::Arc;

use crate::config::NodeConfig;
use crate::layout::Layout;
use crate::replica::acceptor::AcceptorIndex;
use crate::replica::buckets::RegistryCache;
use crate::replica::chunks::ChunkWork;
use crate::replica::disk::{DiskState, identify};
use crate::replica::fingerprints::FingerprintIndex;
use crate::replica::garbage::erasure_log::continue_log;
use crate::replica::garbage::index::GarbageIndex;
use crate::replica::hints::index::HintIndex;
use crate::replica::layouts::LayoutState;
use crate::replica::parts::ReplicaStep;
use crate::replica::rows::RowCache;
use crate::replica::step::{Loads, SelfChecks};
use crate::types::storage::{Batch, ReadError, Storage};
use crate::wire::message::OpId;
use crate::wire::operation::Layer;

/// Operations of this layer: announcing this node's disk, and copying lost acceptor states.
pub(crate) struct ReplicaLayer;

impl Layer for ReplicaLayer {
    type Step<'a> = ReplicaStep<'a>;
}

/// The state in memory that a node keeps about its own data.
pub(crate) struct Replica {
    buckets: RegistryCache,
    chunks: ChunkWork,
    fingerprints: FingerprintIndex,
    disk: DiskState,
    layouts: LayoutState,
    garbage: GarbageIndex,
    rows: RowCache,
    acceptor: AcceptorIndex,
    hints: HintIndex,
    last_op: OpId,
    loads: Loads,
    pub(crate) checks: SelfChecks,
}

impl Replica {
    /// Reads the replica's state from the disk at a start, and adds the changes of this start to `batch`.
    pub(crate) fn start(config: &NodeConfig, storage: &dyn Storage, batch: &mut Batch) -> Result<Self, ReadError> {
        let (identity, bound) = identify(config, storage, batch)?;
        continue_log(storage, identity.boot, config.started_ms, batch);
        let run = config.fresh_actor.0;
        Ok(Self {
            buckets: RegistryCache::read(config, storage)?,
            disk: DiskState::read(config, identity, bound, storage)?,
            hints: HintIndex::read(storage)?,
            garbage: GarbageIndex::read(storage),
            acceptor: AcceptorIndex::read(storage)?,
            layouts: LayoutState::read(config.layout.stamp(), storage)?,
            fingerprints: FingerprintIndex::unread(config.fingerprint_key),
            chunks: ChunkWork::read(storage),
            rows: RowCache::default(),
            loads: Loads::default(),
            checks: SelfChecks::default(),
            // Operation ids must differ between process runs, so that a late reply to an earlier run finds no
            // operation. The run's id is included because a new disk counts its starts anew. Sixteen bits of it
            // would repeat too often, so the count also begins at a random point in the lower half of its 40 bits.
            last_op: OpId((identity.boot & 0xff) << 56 | (run & 0xffff) << 40 | run >> 25),
        })
    }

    /// Returns a newer layout for this node to adopt, once that layout is synced to disk.
    pub(crate) fn take_synced_layout(&mut self) -> Option<Arc<Layout>> {
        self.layouts.take_synced(self.disk.synced())
    }

    pub(crate) const fn loads(&self) -> &Loads {
        &self.loads
    }

    pub(crate) const fn buckets(&self) -> &RegistryCache {
        &self.buckets
    }

    pub(crate) const fn chunks(&self) -> &ChunkWork {
        &self.chunks
    }

    pub(crate) const fn fingerprints(&self) -> &FingerprintIndex {
        &self.fingerprints
    }

    pub(crate) const fn disk(&self) -> &DiskState {
        &self.disk
    }

    pub(crate) const fn layouts(&self) -> &LayoutState {
        &self.layouts
    }

    pub(crate) const fn garbage(&self) -> &GarbageIndex {
        &self.garbage
    }

    pub(crate) const fn acceptor(&self) -> &AcceptorIndex {
        &self.acceptor
    }

    pub(crate) const fn hints(&self) -> &HintIndex {
        &self.hints
    }
}
