//! Chunks on this node's disk: reads, writes and removals, and who waits for each.
//!
//! This part does what it is asked. Only `bodies` knows which chunks belong on this disk. `keys.rs` names
//! chunks in comparisons and hints, and `sums.rs` has their fingerprints.

pub(crate) mod keys;
pub(crate) mod sums;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::replica::buckets::Buckets;
use crate::replica::chunks::keys::{chunk_key, last_chunk_before};
use crate::replica::step::Step;
use crate::types::fingerprint::Fingerprint;
use crate::types::ids::{BucketId, ChunkId, NodeId, Partition};
use crate::types::storage::{ChunkHeader, ChunkToken, ReadError, WriteSeq};
use crate::wire::message::OpId;

/// Who waits for a chunk.
#[derive(Clone, Copy)]
pub(crate) enum ChunkWaiter {
    /// An operation of a member. It is answered once this batch, which says which homes the chunk
    /// is owed to, is synced, too.
    Member(NodeId, OpId, WriteSeq),
    /// An operation of this node.
    Own(OpId),
}

/// Chunk operations that the disk has not answered yet, and cached fingerprints.
#[derive(Default)]
pub(crate) struct ChunkWork {
    last_token: u64,
    waiting: BTreeMap<ChunkToken, ChunkWaiter>,
    /// Pending reads: the chunk, and the start time in monotonic microseconds. Tokens increase, so the oldest is first.
    reads: BTreeMap<ChunkToken, ((Partition, ChunkId), u64)>,
    /// The chunks that change under each token.
    changes: BTreeMap<ChunkToken, Vec<(Partition, ChunkId)>>,
    /// The writes whose sender believes this node to be a home.
    as_home: BTreeMap<ChunkToken, (Partition, BucketId)>,
    /// Fingerprints by bucket, for partitions whose chunks have not changed since they were read. A
    /// partition mostly has chunks of one bucket, for which a map would take half a kilobyte.
    sums: BTreeMap<Partition, Box<[(BucketId, Fingerprint)]>>,
}

impl ChunkWork {
    fn token(&mut self, waiter: ChunkWaiter) -> ChunkToken {
        self.last_token += 1;
        let token = ChunkToken(self.last_token);
        self.waiting.insert(token, waiter);
        token
    }
}

/// Reads, writes and removes the chunks on this node's disk.
pub(crate) struct Chunks<'a> {
    pub(super) buckets: Buckets<'a>,
    state: &'a mut ChunkWork,
}

impl<'a> Chunks<'a> {
    pub(super) const fn new(buckets: Buckets<'a>, state: &'a mut ChunkWork) -> Self {
        Self { buckets, state }
    }
}

impl Chunks<'_> {
    /// Writes a chunk to this disk.
    pub(crate) fn write(&mut self, waiter: ChunkWaiter, header: ChunkHeader, body: Bytes) {
        let token = self.state.token(waiter);
        self.state
            .changes
            .insert(token, Vec::from([(header.partition, header.id)]));
        self.io_mut().storage.write_chunk(token, header, body);
    }

    /// Like [`Self::write`], for a sender that believes this node to be a home of the chunk.
    pub(crate) fn write_as_home(&mut self, waiter: ChunkWaiter, header: ChunkHeader, body: Bytes) {
        let of = (header.partition, header.owner.bucket);
        self.write(waiter, header, body);
        self.state.as_home.insert(ChunkToken(self.state.last_token), of);
    }

    /// Removes chunks from this disk.
    pub(crate) fn remove(&mut self, waiter: ChunkWaiter, chunks: Vec<(Partition, ChunkId)>) {
        let token = self.state.token(waiter);
        self.state.changes.insert(token, chunks.clone());
        self.io_mut().storage.remove_chunks(token, chunks);
    }

    /// Reads a range of a chunk on this disk. A chunk that turns out to be damaged is repaired.
    pub(crate) fn read(&mut self, waiter: ChunkWaiter, partition: Partition, id: ChunkId, from: u32, length: u32) {
        let token = self.state.token(waiter);
        let begun_us = self.now().mono_us;
        self.state.reads.insert(token, ((partition, id), begun_us));
        self.io_mut().storage.read_chunk(token, partition, id, from, length);
    }

    /// Returns who waited, once the disk has answered.
    pub(crate) fn take_waiter(&mut self, token: ChunkToken) -> Option<ChunkWaiter> {
        self.state.waiting.remove(&token)
    }

    /// Returns which chunk was read, once the disk has answered.
    pub(crate) fn take_read(&mut self, token: ChunkToken) -> Option<(Partition, ChunkId)> {
        self.state.reads.remove(&token).map(|(chunk, _)| chunk)
    }

    /// How long the oldest read of a chunk has waited for this disk, in microseconds.
    pub(crate) fn longest_read_wait_us(&self) -> u64 {
        let oldest = self.state.reads.first_key_value();
        oldest.map_or(0, |(_, (_, begun_us))| self.now().mono_us.saturating_sub(*begun_us))
    }

    /// Ends the write or removal with this token, whether it succeeded or not. Returns the partition and
    /// bucket of a chunk that was sent to this node as a home.
    pub(crate) fn finish_change(&mut self, token: ChunkToken) -> Option<(Partition, BucketId)> {
        for (partition, _) in self.state.changes.remove(&token).into_iter().flatten() {
            self.state.sums.remove(&partition);
        }
        self.state.as_home.remove(&token)
    }

    /// Whether a chunk of a partition is being written or removed.
    pub(crate) fn are_changing(&self, partition: Partition) -> bool {
        self.changing().any(|(of, _)| of == partition)
    }

    pub(super) fn changing(&self) -> impl Iterator<Item = (Partition, ChunkId)> + '_ {
        self.state.changes.values().flatten().copied()
    }

    /// The headers of up to `count_max` chunks of a partition with ids above `after`, in their order.
    pub(crate) fn headers(
        &self,
        partition: Partition,
        after: Option<ChunkId>,
        count_max: usize,
    ) -> Result<Vec<ChunkHeader>, ReadError> {
        self.io().storage.chunks(partition, after, count_max)
    }

    /// The header of a chunk on this disk.
    pub(crate) fn header(&self, partition: Partition, id: ChunkId) -> Result<Option<ChunkHeader>, ReadError> {
        let before = last_chunk_before(partition, &chunk_key(partition, id));
        let found = self.io().storage.chunks(partition, before, 1)?;
        Ok(found.into_iter().find(|header| header.id == id))
    }
}
