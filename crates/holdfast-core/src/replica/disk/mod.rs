//! This node's disk as a whole: its identity, whether it can be trusted, and what is durable on it.
//!
//! `identity.rs` names the data, and `trust.rs` judges them with the help of `announce.rs` and
//! `peer_history.rs`. `clock.rs` and `lives.rs` issue ticks, and `restart.rs` recovers from a clock that
//! was far ahead. `sync_queue.rs` holds what waits for a sync. `refill.rs` ends a refill that is stuck.
//! `guarantor.rs` judges a lost disk that can still be read. `deleted_runs.rs` remembers ranges of tombstones.
//!
//! **Invariant**: every batch of replicated rows is written here, so fingerprints, the tick bound and the runs
//! of deleted keys follow all changes (rules A2, D1, X3).

pub(crate) mod announce;
pub(crate) mod clock;
mod damaged_sources;
pub(crate) mod deleted_runs;
pub(crate) mod guarantor;
pub(crate) mod identity;
mod lives;
pub(crate) mod peer_history;
pub(crate) mod refill;
mod restart;
pub(crate) mod sync_queue;
pub(crate) mod trust;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::config::NodeConfig;
use crate::replica::buckets::Buckets;
use crate::replica::disk::clock::{BoundNotDurable, Clock, was_ahead};
use crate::replica::disk::deleted_runs::DeletedRuns;
use crate::replica::disk::identity::{DataState, Identity, read_tick_bound, write_tick_bound};
use crate::replica::disk::peer_history::PeerHistory;
use crate::replica::disk::refill::{OldRowsMark, RefillState, RefillStatus};
use crate::replica::disk::sync_queue::{SyncQueue, SyncWaiter};
use crate::replica::disk::trust::DiskTrust;
use crate::replica::fingerprints::Fingerprints;
use crate::replica::step::{About, Step};
use crate::types::announcement::Announcement;
use crate::types::ids::{NodeId, Tick};
use crate::types::invariant::invariant;
use crate::types::storage::{Batch, ReadError, Space, Storage, WriteSeq};
use crate::wire::message::{Envelope, Message};

/// The state in memory of this node's disk: its identity, trust, clock and pending syncs.
pub(crate) struct DiskState {
    identity: Identity,
    /// Whether this node may answer for what its disk holds.
    trust: DiskTrust,
    refill: RefillState,
    /// Whether rows that this disk has set aside wait for a salvage. The runtime knows that, also after a restart.
    has_unsalvaged_rows: bool,
    mark: OldRowsMark,
    /// Whether this run has noticed that the present layout gives data up.
    has_seen_giving_up: bool,
    /// The homes of the old layout whose rows and acceptor states this node has copied since the layout changed.
    filled_from: BTreeSet<NodeId>,
    /// What this node has heard of the other members' disks.
    peer_history: PeerHistory,
    clock: Clock,
    /// Since when a restart has been due because the clock was far ahead (rule S4), in monotonic microseconds.
    stuck_ahead_since_us: Option<u64>,
    syncs: SyncQueue,
    deleted_runs: DeletedRuns,
    /// The number of requests that were refused since the start, because too much was in flight.
    refused: u64,
}

/// Reads the disk's identity and its tick bound, and adds what changes with this start to a batch.
pub(super) fn identify(
    config: &NodeConfig,
    storage: &dyn Storage,
    batch: &mut Batch,
) -> Result<(Identity, Tick), ReadError> {
    let bound = read_tick_bound(storage)?;
    let identity = Identity::start(config, bound, storage, batch)?;
    if was_ahead(bound, config.started_ms) {
        write_tick_bound(Tick(0), batch);
        return Ok((identity, Tick(0)));
    }
    Ok((identity, bound))
}

impl DiskState {
    pub(super) fn read(
        config: &NodeConfig,
        identity: Identity,
        bound: Tick,
        storage: &dyn Storage,
    ) -> Result<Self, ReadError> {
        let announcement = Announcement {
            actor: identity.actor,
            born_ms: identity.born_ms,
            run: config.fresh_actor.0,
            boot: identity.boot,
            bound: identity.proven_bound.unwrap_or(bound),
            former: identity.former,
        };
        let refill = match identity.disk {
            DataState::Lost => RefillState::read(config, storage),
            _ => RefillState::default(),
        };
        // A sole member whose disk is an old copy must not skip its refill, because it can refill from its old records.
        let is_alone = config.layout.members().len() == 1 && !refill.status.is_rolled_back;
        Ok(Self {
            identity,
            trust: DiskTrust::new(announcement, is_alone, identity.disk),
            refill,
            has_unsalvaged_rows: false,
            mark: OldRowsMark::read(storage),
            has_seen_giving_up: false,
            filled_from: BTreeSet::new(),
            peer_history: PeerHistory::read(storage)?,
            clock: Clock::start(bound),
            stuck_ahead_since_us: None,
            syncs: SyncQueue::default(),
            deleted_runs: DeletedRuns::default(),
            refused: 0,
        })
    }

    pub(crate) const fn identity(&self) -> &Identity {
        &self.identity
    }

    pub(crate) const fn trust(&self) -> &DiskTrust {
        &self.trust
    }

    pub(crate) const fn clock(&self) -> &Clock {
        &self.clock
    }

    pub(crate) const fn refill_status(&self) -> RefillStatus {
        self.refill.status
    }

    pub(crate) const fn refused(&self) -> u64 {
        self.refused
    }

    /// The last batch that is synced to disk.
    pub(super) const fn synced(&self) -> WriteSeq {
        self.syncs.synced()
    }
}

/// Writes batches, holds replies until they are durable, issues ticks, and judges the disk's trust.
pub(crate) struct Disk<'a> {
    pub(super) fingerprints: Fingerprints<'a>,
    state: &'a mut DiskState,
}

impl<'a> Disk<'a> {
    pub(super) const fn new(fingerprints: Fingerprints<'a>, state: &'a mut DiskState) -> Self {
        Self { fingerprints, state }
    }

    const fn buckets(&self) -> &Buckets<'a> {
        &self.fingerprints.chunks.buckets
    }
}

impl Disk<'_> {
    pub(crate) const fn identity(&self) -> &Identity {
        &self.state.identity
    }

    pub(crate) const fn trust(&self) -> &DiskTrust {
        &self.state.trust
    }

    pub(crate) const fn clock(&self) -> &Clock {
        &self.state.clock
    }

    pub(super) const fn deleted_runs(&self) -> &DeletedRuns {
        &self.state.deleted_runs
    }

    pub(super) const fn deleted_runs_mut(&mut self) -> &mut DeletedRuns {
        &mut self.state.deleted_runs
    }

    /// Makes new lives begin above this tick, also after a restart, so that a record with ticks up to it can be erased.
    /// Returns false if that needs a higher tick bound, which an unconfirmed disk must not write (rule S1).
    pub(super) fn forget_ticks(&mut self, up_to: Tick) -> bool {
        if let Some(bound) = self.state.clock.bound_to_forget(self.now().wall_ms, up_to) {
            if !self.state.trust.is_confirmed() {
                return false;
            }
            let mut batch = Batch::default();
            write_tick_bound(bound, &mut batch);
            let seq = self.io_mut().storage.write(batch);
            self.state.clock.bound_written(bound, seq);
        }
        self.state.clock.forgot(up_to);
        true
    }

    /// Whether the reserve of free space has been reached, so that new data is refused.
    pub(crate) fn is_full(&self) -> bool {
        self.io().storage.is_full()
    }

    /// Whether so little space is free that a witness keeps it for records (rule W3).
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.io().storage.is_nearly_full()
    }

    /// Whether half of the reserve of free space is used, so that even repairs are refused.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.io().storage.is_exhausted()
    }

    /// Whether the disk is so full that even deletions are refused.
    pub(crate) fn refuses_deletions(&self) -> bool {
        self.io().storage.refuses_deletions()
    }

    /// Whether a table has a damaged block, which writing its rows again does not remove (rule R3).
    pub(crate) fn has_lasting_damage(&self) -> bool {
        self.io().storage.has_lasting_damage()
    }

    /// Reads a row of [`Space::Meta`], the keyspace in which background work keeps its progress.
    pub(crate) fn read_meta(&self, key: &[u8]) -> Result<Option<Bytes>, ReadError> {
        self.io().storage.get(Space::Meta, key)
    }

    /// Writes a vote. The tick bound rises with it, so that a copy of this disk from before the vote
    /// is recognised as old (rule S1).
    pub(super) fn write_vote(&mut self, batch: Batch) -> WriteSeq {
        self.write(batch, Tick::from_millis(self.now().wall_ms))
    }

    pub(crate) fn is_synced(&self, seq: WriteSeq) -> bool {
        seq <= self.state.synced()
    }

    /// Answers a member once everything up to `seq` is synced.
    pub(crate) fn reply_when_synced(&mut self, seq: WriteSeq, to: NodeId, message: Message) {
        let envelope = self.io().envelope(message, About::default());
        self.wait(seq, SyncWaiter::Reply(to, envelope));
    }

    /// Queues `waiter` until all batches up to `seq` are synced. If they are, it is served at the end of this input.
    pub(crate) fn wait(&mut self, seq: WriteSeq, waiter: SyncWaiter) {
        invariant!(
            self,
            seq <= self.io().storage.last_write(),
            "rule Q1: an answer waits for a batch that was written"
        );
        if seq <= self.state.syncs.synced() {
            match waiter {
                SyncWaiter::Reply(to, envelope) => return self.release_reply(to, envelope),
                SyncWaiter::OwnCopy(op) => return self.io_mut().own_synced.push(op),
                SyncWaiter::TickBound(_) => {}
            }
        }
        self.state.syncs.push(seq, waiter);
    }

    /// Sends a reply that has waited for the disk.
    pub(crate) fn release_reply(&mut self, to: NodeId, envelope: Envelope) {
        self.io_mut().post(to, envelope);
    }

    /// Notes that everything up to `seq` is on disk, and returns what waited for it.
    pub(crate) fn take_synced(&mut self, seq: WriteSeq) -> Vec<SyncWaiter> {
        let waiters = self.state.syncs.take_synced(seq);
        let synced = self.state.syncs.synced();
        self.state.clock.synced(synced);
        if self.state.trust.is_proven(synced) {
            let bound = self.state.clock.durable();
            self.io_mut().membership.gossip.set_tick_bound(bound);
        }
        waiters
    }

    /// Whether so many replies wait for a sync that no further one may be queued.
    pub(crate) fn is_far_behind(&self) -> bool {
        self.state.syncs.is_full()
    }

    /// Whether a member's write must be refused because too many replies wait for a sync. Counts the refusal.
    pub(super) fn refuses_more(&mut self) -> bool {
        let refuses = self.is_far_behind();
        if refuses {
            self.note_refused();
        }
        refuses
    }

    /// Counts a request that was refused because too much was in flight.
    pub(crate) const fn note_refused(&mut self) {
        self.state.refused += 1;
    }

    /// Writes a batch whose highest tick is `seen` (0: the batch has no ticks), and raises the tick bound in it if that
    /// is due. Until other members have confirmed this disk, the bound stays: the node does not know yet whether its
    /// clock is right, and must not report a higher bound (rule S1).
    pub(crate) fn write(&mut self, mut batch: Batch, seen: Tick) -> WriteSeq {
        self.fingerprints.note_in_fingerprints(&batch);
        self.state.deleted_runs.note(&batch);
        let bound = if seen == Tick(0) || !self.state.trust.is_confirmed() {
            None
        } else {
            self.state.clock.raise(self.now().wall_ms, seen, &mut batch)
        };
        let seq = self.io_mut().storage.write(batch);
        if let Some(bound) = bound {
            self.state.clock.bound_written(bound, seq);
        }
        seq
    }

    /// Writes a batch unless it is empty, and returns the batch to wait for. Even an empty one may
    /// depend on a write that is not synced yet.
    pub(crate) fn write_changes(&mut self, batch: Batch) -> WriteSeq {
        if batch.changes.is_empty() {
            self.io().storage.last_write()
        } else {
            self.write(batch, Tick(0))
        }
    }

    /// Raises the tick bound after [`BoundNotDurable`], unless that has begun, and returns the batch to wait for.
    pub(crate) fn await_bound(&mut self, _: BoundNotDurable, seen: Tick) -> WriteSeq {
        let mut batch = Batch::default();
        if let Some(bound) = self.state.clock.raise(self.now().wall_ms, seen, &mut batch) {
            let seq = self.io_mut().storage.write(batch);
            self.state.clock.bound_written(bound, seq);
        }
        self.state.clock.written_in()
    }
}
