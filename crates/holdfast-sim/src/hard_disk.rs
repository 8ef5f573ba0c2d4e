//! A hard disk for scripted stories: one arm, which serves one queue with two classes, each in order.
//!
//! The model only says when a [`MemoryStore`] completes what its node has asked for. As in the real store,
//! waiting writes of pieces share one sync, and so do all waiting batches of rows.
//!
//! **Weak**: every seek takes the same time, no body is cached, and the queue has no limit.

use std::collections::VecDeque;

use holdfast_core::node::Input;
use holdfast_core::types::disk_class::{CLIENT_WEIGHT, DiskClass};
use holdfast_core::types::storage::{ChunkToken, Storage, WriteSeq};
use holdfast_core::wire::load::LoadToken;
use holdfast_store::MemoryStore;
use holdfast_store::memory::{ChunkAccess, ChunkFault, StoreEvent};

/// The real store syncs after 32 MiB, which a hard disk writes about so many times a second.
const GROUPS_PER_S: u64 = 5;

#[derive(Clone, Copy, Debug)]
pub struct DiskCosts {
    pub seek_us: u64,
    /// What a write takes in addition to its seek and its bytes.
    pub sync_us: u64,
    /// A story whose chunks are shorter than real ones divides this by the same factor.
    pub bytes_per_s: u64,
    /// Whether a load of rows takes a seek. If not, all rows are cached.
    pub has_cold_rows: bool,
}

impl DiskCosts {
    pub const TYPICAL: Self = Self {
        seek_us: 10_000,
        sync_us: 15_000,
        bytes_per_s: 180_000_000,
        has_cold_rows: false,
    };
}

/// The work that a disk has begun.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskCounts {
    pub seeks: u64,
    pub syncs: u64,
    pub read_bytes: u64,
    pub written_bytes: u64,
    pub busy_us: u64,
}

#[derive(Clone, Copy, Debug)]
enum Job {
    Chunk(ChunkToken, ChunkAccess),
    Sync(WriteSeq),
    Load(LoadToken),
}

impl Job {
    fn class(self) -> DiskClass {
        match self {
            Self::Chunk(token, _) => token.class(),
            Self::Load(token) => token.class(),
            Self::Sync(_) => DiskClass::Client,
        }
    }

    const fn written_bytes(self) -> u64 {
        match self {
            Self::Chunk(_, ChunkAccess::Write(bytes)) => bytes,
            _ => 0,
        }
    }

    fn shares_sync_with(self, other: Self) -> bool {
        use ChunkAccess::Write;
        self.class() == other.class()
            && matches!(
                (self, other),
                (Self::Sync(_), Self::Sync(_)) | (Self::Chunk(_, Write(_)), Self::Chunk(_, Write(_)))
            )
    }
}

/// The disk of one run of a node.
#[derive(Debug)]
pub struct HardDisk {
    pub costs: DiskCosts,
    pub counts: DiskCounts,
    queue: VecDeque<Job>,
    /// The jobs that occupy the arm, and when they end.
    running: Option<(u64, Vec<Job>)>,
    /// The last chunk operation and the last batch that were queued.
    last_token: ChunkToken,
    last_batch: WriteSeq,
    /// The time that waiting clients get before the next background job.
    owed_to_clients_us: u64,
}

impl HardDisk {
    #[must_use]
    pub fn new(costs: DiskCosts) -> Self {
        Self {
            costs,
            counts: DiskCounts::default(),
            queue: VecDeque::new(),
            running: None,
            last_token: ChunkToken(0),
            last_batch: WriteSeq(0),
            owed_to_clients_us: 0,
        }
    }

    /// Queues what the node has asked of its store since the last call.
    pub fn accept(&mut self, now_us: u64, store: &MemoryStore) {
        for (token, access) in store.chunk_accesses_after(self.last_token) {
            self.last_token = token;
            self.queue.push_back(Job::Chunk(token, access));
        }
        if store.last_write() > self.last_batch.max(store.last_synced()) {
            self.last_batch = store.last_write();
            self.queue.push_back(Job::Sync(self.last_batch));
        }
        self.begin_next(now_us);
    }

    pub fn accept_load(&mut self, now_us: u64, token: LoadToken) {
        self.queue.push_back(Job::Load(token));
        self.begin_next(now_us);
    }

    /// When [`Self::complete`] is due. `None`: the disk is idle.
    #[must_use]
    pub fn due_us(&self) -> Option<u64> {
        self.running.as_ref().map(|(due_us, _)| *due_us)
    }

    /// Ends the jobs that occupy the arm, and returns the inputs for the node.
    pub fn complete(&mut self, now_us: u64, store: &mut MemoryStore) -> Vec<Input> {
        let jobs = self.running.take().into_iter().flat_map(|(_, jobs)| jobs);
        self.begin_next(now_us);
        let inputs = jobs.filter_map(|job| match job {
            Job::Chunk(token, _) => store.complete_chunk_op(token, ChunkFault::None).map(input_of),
            Job::Sync(seq) => store.sync_up_to(seq).map(Input::Synced),
            Job::Load(token) => Some(Input::Loaded(token, Ok(()))),
        });
        inputs.collect()
    }

    fn begin_next(&mut self, now_us: u64) {
        if self.running.is_some() {
            return;
        }
        let is_due = |job: &Job| (job.class() == DiskClass::Client) == (self.owed_to_clients_us > 0);
        let at = self.queue.iter().position(is_due).unwrap_or(0);
        let Some(first) = self.queue.remove(at) else { return };
        let mut jobs = vec![first];
        let mut group_bytes = first.written_bytes();
        self.queue.retain(|job| {
            let joins = first.shares_sync_with(*job) && group_bytes * GROUPS_PER_S < self.costs.bytes_per_s;
            if joins {
                group_bytes += job.written_bytes();
                jobs.push(*job);
            }
            !joins
        });
        let (mut read_bytes, mut written_bytes) = (0, 0);
        for job in &jobs {
            match job {
                Job::Chunk(_, ChunkAccess::Read(bytes)) => read_bytes += bytes,
                Job::Chunk(_, ChunkAccess::Write(bytes)) => written_bytes += bytes,
                _ => {}
            }
        }
        let syncs = u64::from(!matches!(first, Job::Load(_) | Job::Chunk(_, ChunkAccess::Read(_))));
        let transfer_us = (read_bytes + written_bytes) * 1_000_000 / self.costs.bytes_per_s;
        let busy_us = self.costs.seek_us + transfer_us + syncs * self.costs.sync_us;
        self.owed_to_clients_us = match first.class() {
            DiskClass::Client => self.owed_to_clients_us.saturating_sub(busy_us),
            DiskClass::Background => busy_us * u64::from(CLIENT_WEIGHT),
        };
        self.counts.seeks += 1;
        self.counts.syncs += syncs;
        self.counts.read_bytes += read_bytes;
        self.counts.written_bytes += written_bytes;
        self.counts.busy_us += busy_us;
        self.running = Some((now_us + busy_us, jobs));
    }
}

/// The input by which a node learns of an event of its store.
#[must_use]
pub fn input_of(event: StoreEvent) -> Input {
    match event {
        StoreEvent::Synced(seq) => Input::Synced(seq),
        StoreEvent::ChunkWritten(token, result) => Input::ChunkWritten(token, result),
        StoreEvent::ChunkRead(token, result) => Input::ChunkRead(token, result),
        StoreEvent::PieceRead(token, result) => Input::PieceRead(token, result),
        StoreEvent::ChunksScrubbed(token, found) => Input::ChunksScrubbed(token, found),
        StoreEvent::ChunksRemoved(token, result) => Input::ChunksRemoved(token, result),
    }
}
