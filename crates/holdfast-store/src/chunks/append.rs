//! The appender: the thread that appends chunks to segments. It writes all queued chunks as a group, syncs once, and
//! reports them as durable.
//!
//! There is one thread and one open segment, because the disk is the limit. While a sync runs the next group gathers,
//! so groups grow if the disk gets slower.
//!
//! The thread never waits for a read. Removals, and the check of a chunk that may exist already, run on thread pools,
//! and return as jobs ([`order`](super::order)). Background writes wait for their turn at the disk in the same way.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::Sender;

use holdfast_core::types::disk_class::DiskClass;
use holdfast_core::types::storage::{ChunkToken, ChunkWriteError, ReadError};
use parking_lot::{Condvar, Mutex};
use tracing::warn;

use super::changes::IndexChanges;
use super::group::Group;
use super::open_segment::Tail;
use super::order::{ChunkOrder, ChunkPlace};
use super::remove::{Removal, RemovalTarget, RemoveJob};
use super::waste::Waste;
use super::write::{WriteJob, WriteStep};
use super::{ChunkLocation, SegmentFiles, SegmentNumber, read};
use crate::completions::{Completions, StoreFailure};
use crate::disk::Disk;
use crate::disk_queue::{DiskTurn, Lane};
use crate::piece::VerifiedPiece;
use crate::read_pool::{ReadPool, unless_panicked};
use crate::rows::RowStore;
use crate::space::FreeSpace;
use crate::sync::Syncer;

/// Most bytes of chunks that share one sync. In a larger group the first chunk would wait longer for the last, and the
/// disk would not be faster.
const GROUP_BYTES_MAX: usize = 32 << 20;
/// Most bytes of background writes in one turn at the disk. A hard disk takes twice as long to write them as to sync.
pub(super) const TURN_BYTES_MAX: usize = 8 << 20;
/// Most concurrent removals of chunks. Each removal keeps the segment files of its chunks open.
const REMOVAL_THREADS: usize = 4;
/// The smallest size at which segments are sealed on a small file system without holes.
const SEGMENT_BYTES_MIN: u64 = 8 << 20;

/// Work for the appender thread. Jobs for the same chunk run in the order in which they were queued.
#[derive(Debug)]
pub(super) enum Job {
    Write(WriteJob),
    /// A write that returns from the check whether its piece is already on the disk.
    Checked(ChunkToken, VerifiedPiece, WriteStep),
    /// Background writes that have been granted a turn at the disk.
    Granted(Vec<(ChunkToken, VerifiedPiece)>, DiskTurn),
    Remove(RemoveJob),
    /// A removal that returns from its thread pool, having erased its records or failed.
    Removed(RemoveJob, Removal),
    /// Seals the open segment if it is among these, which the compactor is about to remove.
    Seal(Vec<SegmentNumber>, Sender<()>),
    /// Moves pieces to the open segment for the compactor, and tells it whether all have moved.
    Move(Vec<ChunkLocation>, Sender<bool>),
    /// A move that returns from its thread pool, with its pieces and a turn at the disk unless a read has failed.
    MoveRead(Vec<ChunkLocation>, Option<(Vec<VerifiedPiece>, DiskTurn)>, Sender<bool>),
    /// Asks the appender thread to release its memory, because the engine has become idle.
    Idle,
}

/// A chunk write that was refused, and the reason.
type Refusal = (ChunkToken, ChunkWriteError);

#[derive(Debug, Default)]
struct Queue {
    jobs: VecDeque<Job>,
    /// Writes that were refused because the queue was full. The appender thread reports them, because the engine must
    /// not call back from within a `Storage` method.
    refused: Vec<Refusal>,
    /// Background writes that wait for their turn at the disk.
    deferred: VecDeque<(ChunkToken, VerifiedPiece)>,
    /// Bytes of queued chunk bodies, which are all in memory, for each `DiskClass`.
    bytes: [usize; 2],
    sleeping: bool,
    stopping: bool,
    /// Whether the appender thread has worked since the engine was last idle.
    worked: bool,
}

/// The queue and other state that the writers of chunks share with the appender thread.
pub(crate) struct ChunkAppender {
    queue: Mutex<Queue>,
    wake: Condvar,
    queue_bytes_max: usize,
    pub(super) segment_bytes_max: u64,
    pub(super) files: Arc<SegmentFiles>,
    pub(super) rows: Arc<RowStore>,
    pub(super) space: Arc<FreeSpace>,
    on_idle: fn(),
    checks: ReadPool,
    removals: ReadPool,
    /// A single thread that waits for a turn at the disk on behalf of the deferred background writes.
    deferrals: ReadPool,
    pub(super) syncer: Arc<Syncer>,
    pub(super) completions: Arc<dyn Completions>,
    pub(super) disk: Disk,
    pub(crate) changes: IndexChanges,
}

impl ChunkAppender {
    pub(crate) fn new(
        options: &crate::Options,
        files: Arc<SegmentFiles>,
        rows: Arc<RowStore>,
        space: Arc<FreeSpace>,
        syncer: Arc<Syncer>,
        completions: Arc<dyn Completions>,
        disk: Disk,
    ) -> Self {
        let with_threads = |read_threads| crate::Options {
            read_threads,
            ..options.clone()
        };
        // Without holes, the compactor must find room for a segment's pieces within the reserve.
        let reserve = space
            .disk_bytes()
            .filter(|_| !options.has_holes)
            .map(|disk| disk.reserve);
        let rewritable_bytes = reserve.map_or(u64::MAX, |bytes| SEGMENT_BYTES_MIN.max(bytes / 2));
        Self {
            queue: Mutex::default(),
            wake: Condvar::new(),
            changes: IndexChanges::default(),
            queue_bytes_max: options.chunk_queue_bytes_max,
            segment_bytes_max: options.segment_bytes_max.min(rewritable_bytes),
            on_idle: options.on_idle,
            checks: ReadPool::new("store-check", options),
            removals: ReadPool::new("store-remove", &with_threads(REMOVAL_THREADS)),
            deferrals: ReadPool::new("store-defer", &with_threads(1)),
            files,
            rows,
            space,
            syncer,
            completions,
            disk,
        }
    }

    pub(crate) fn waste(&self) -> &Waste {
        &self.files.waste
    }

    /// Queues a chunk write without waiting for the disk. If the queue is full, the write completes with `Overloaded`.
    pub(crate) fn push(&self, job: WriteJob) {
        let mut queue = self.queue.lock();
        let class = job.token.class() as usize;
        if queue.bytes[class].saturating_add(job.body.bytes().len()) > self.queue_bytes_max {
            queue.refused.push((job.token, ChunkWriteError::Overloaded));
        } else {
            queue.bytes[class] += job.body.bytes().len();
            queue.worked = true;
            queue.jobs.push_back(Job::Write(job));
        }
        self.wake_up(&mut queue);
    }

    /// Queues a removal of chunks or pieces for the appender thread, without waiting for the disk.
    pub(crate) fn push_removal(&self, job: RemoveJob) {
        self.push_job(Job::Remove(job));
    }

    pub(super) fn push_job(&self, job: Job) {
        let mut queue = self.queue.lock();
        queue.worked = true;
        queue.jobs.push_back(job);
        self.wake_up(&mut queue);
    }

    /// Has the appender thread release the memory that its allocator keeps, if it has worked since the engine was last
    /// idle.
    pub(crate) fn enter_idle(&self) {
        let mut queue = self.queue.lock();
        if std::mem::take(&mut queue.worked) {
            queue.jobs.push_back(Job::Idle);
            self.wake_up(&mut queue);
        }
    }

    fn wake_up(&self, queue: &mut Queue) {
        if queue.sleeping {
            queue.sleeping = false;
            self.wake.notify_one();
        }
    }

    /// Asks the appender thread to finish its queue and exit.
    pub(crate) fn stop(&self) {
        self.queue.lock().stopping = true;
        self.wake.notify_all();
    }

    pub(crate) fn run(self: &Arc<Self>, mut tail: Tail) {
        let mut order = ChunkOrder::new();
        while let Some((jobs, refused)) = self.take(order.is_idle()) {
            if !refused.is_empty() {
                warn!(
                    refused = refused.len(),
                    queue_bytes_max = self.queue_bytes_max,
                    "chunk writes are refused, because too many wait for the disk"
                );
            }
            for (token, error) in refused {
                self.changes.record(token, &[]);
                self.completions.chunk_written(token, Err(error));
            }
            // Writes out the queued batches of rows first, because a chunk must not reach the disk before earlier rows,
            // such as its hint.
            self.syncer.write_out(self.syncer.queue.last(), &self.rows);
            let mut group = Group::default();
            let done = jobs
                .into_iter()
                .try_for_each(|job| self.do_job(&mut tail, &mut group, &mut order, job))
                .and_then(|()| self.finish(&mut tail, &mut group));
            if let Err(failure) = done {
                self.syncer.fail(failure);
                break;
            }
        }
        self.disk.queue.stop();
        self.deferrals.stop();
        self.checks.stop();
        self.removals.stop();
    }

    fn do_job(
        self: &Arc<Self>,
        tail: &mut Tail,
        group: &mut Group,
        order: &mut ChunkOrder<Job>,
        job: Job,
    ) -> Result<(), StoreFailure> {
        let chunks = match &job {
            Job::Write(job) => vec![(job.header.partition, job.header.id)],
            Job::Remove(job) => job.chunks(),
            Job::Move(entries, _) => chunks_of(entries),
            _ => Vec::new(),
        };
        let Some(job) = order.admit(job, &chunks) else {
            return Ok(());
        };
        // Syncs and indexes the group first, because the job must find the earlier writes of its chunks in the index.
        if chunks.iter().any(|chunk| group.places.contains(chunk)) {
            self.finish(tail, group)?;
        }
        let released = match job {
            Job::Write(job) => return self.begin_write(tail, group, order, job),
            Job::Checked(token, piece, step) => {
                let released = order.end(&[(piece.header.partition, piece.header.id)]);
                self.end_write(tail, group, order, token, piece, step)?;
                released
            }
            Job::Granted(writes, turn) => {
                let mut released = Vec::new();
                for (token, piece) in writes {
                    released.extend(order.end(&[(piece.header.partition, piece.header.id)]));
                    self.append(tail, group, token, piece)?;
                }
                group.turns[DiskClass::Background as usize] = Some(turn);
                released
            }
            Job::Remove(job) => {
                order.begin(&chunks);
                let appender = Arc::clone(self);
                self.removals.submit(DiskClass::Background, move |admitted| {
                    let removal = match admitted
                        .and_then(|()| unless_panicked(|| appender.remove_records(job.token, &job.targets)))
                    {
                        Ok(removal) => removal,
                        Err(ReadError::Overloaded) => Removal::Refused(ChunkWriteError::Overloaded),
                        Err(ReadError::Corrupt | ReadError::Io) => Removal::Refused(ChunkWriteError::Io),
                    };
                    appender.push_job(Job::Removed(job, removal));
                });
                return Ok(());
            }
            Job::Removed(job, removal) => {
                let result = self.finish_removal(&job.targets, removal)?;
                if !self.syncer.has_failed() {
                    self.completions.chunks_removed(job.token, result);
                }
                order.end(&job.chunks())
            }
            Job::Seal(segments, done) => {
                if (tail.open.as_ref()).is_some_and(|open| segments.contains(&open.identity.number)) {
                    self.finish(tail, group).and_then(|()| self.seal(tail))?;
                }
                let _ = done.send(());
                return Ok(());
            }
            Job::Move(entries, done) => {
                order.begin(&chunks);
                self.begin_move(entries, done);
                return Ok(());
            }
            Job::MoveRead(entries, read, done) => {
                self.finish(tail, group)?;
                let moved = read.map(|(pieces, turn)| self.append_moved(tail, pieces, turn));
                let _ = done.send(moved.transpose()? == Some(true));
                order.end(&chunks_of(&entries))
            }
            Job::Idle => {
                self.finish(tail, group)?;
                tail.buffer.give_back();
                self.checks.enter_idle();
                self.deferrals.enter_idle();
                self.removals.enter_idle();
                (self.on_idle)();
                return Ok(());
            }
        };
        released
            .into_iter()
            .try_for_each(|job| self.do_job(tail, group, order, job))
    }

    fn begin_move(self: &Arc<Self>, entries: Vec<ChunkLocation>, done: Sender<bool>) {
        let appender = Arc::clone(self);
        self.removals.submit(DiskClass::Background, move |admitted| {
            let pieces = admitted.and_then(|()| unless_panicked(|| appender.read_for_move(&entries))?);
            let enter = || appender.disk.queue.enter(DiskClass::Background, Lane::Write);
            let read = pieces.ok().map(|pieces| (pieces, enter()));
            appender.push_job(Job::MoveRead(entries, read, done));
        });
    }

    /// Appends a piece that the cached index shows to be absent. Any other piece is first looked up on a thread pool.
    fn begin_write(
        self: &Arc<Self>,
        tail: &mut Tail,
        group: &mut Group,
        order: &mut ChunkOrder<Job>,
        job: WriteJob,
    ) -> Result<(), StoreFailure> {
        let (token, bytes) = (job.token, job.body.bytes().len());
        let piece = match job.verify() {
            Ok(piece) => piece,
            Err(error) => {
                self.release(token, bytes);
                self.completions.chunk_written(token, Err(error));
                return Ok(());
            }
        };
        if read::locate_cached(&self.rows, piece.id()) == Some(Ok(None)) {
            return self.end_write(tail, group, order, token, piece, WriteStep::Append);
        }
        order.begin(&[(piece.header.partition, piece.header.id)]);
        let appender = Arc::clone(self);
        self.checks.submit(token.class(), move |admitted| {
            let check = || appender.check_stored(token, &piece);
            let step = admitted.and_then(|()| unless_panicked(check));
            let step = step.unwrap_or(WriteStep::Report(Err(ChunkWriteError::Overloaded)));
            appender.push_job(Job::Checked(token, piece, step));
        });
        Ok(())
    }

    fn end_write(
        self: &Arc<Self>,
        tail: &mut Tail,
        group: &mut Group,
        order: &mut ChunkOrder<Job>,
        token: ChunkToken,
        piece: VerifiedPiece,
        step: WriteStep,
    ) -> Result<(), StoreFailure> {
        let bytes = piece.body.bytes.len();
        let result = match step {
            WriteStep::Append => None,
            WriteStep::Replace(removal) => {
                let removed = self.finish_removal(&[RemovalTarget::Piece(piece.id())], removal)?;
                removed.err().map(Err)
            }
            WriteStep::Report(result) => Some(result),
        };
        match result {
            Some(result) => {
                self.release(token, bytes);
                self.completions.chunk_written(token, result);
            }
            None if token.class() == DiskClass::Background => self.defer(order, token, piece),
            None => {
                let enter = || self.disk.queue.enter(DiskClass::Client, Lane::Write);
                group.turns[DiskClass::Client as usize].get_or_insert_with(enter);
                self.append(tail, group, token, piece)?;
            }
        }
        if group.bytes >= GROUP_BYTES_MAX {
            self.finish(tail, group)?;
        }
        Ok(())
    }

    /// Defers a background write until it gets a turn at the disk, which it shares with the writes deferred meanwhile.
    fn defer(self: &Arc<Self>, order: &mut ChunkOrder<Job>, token: ChunkToken, piece: VerifiedPiece) {
        order.begin(&[(piece.header.partition, piece.header.id)]);
        self.queue.lock().deferred.push_back((token, piece));
        let appender = Arc::clone(self);
        // Runs the deferred write even if its thread pool refuses the job, because the appender's limit of queued bytes
        // already bounds such writes.
        self.deferrals
            .submit(DiskClass::Background, move |_| appender.grant_deferred());
    }

    fn grant_deferred(&self) {
        if self.queue.lock().deferred.is_empty() {
            return;
        }
        let turn = self.disk.queue.enter(DiskClass::Background, Lane::Write);
        let (mut writes, mut bytes) = (Vec::new(), 0);
        while bytes < TURN_BYTES_MAX
            && let Some((token, piece)) = self.queue.lock().deferred.pop_front()
        {
            bytes += piece.body.bytes.len();
            writes.push((token, piece));
        }
        self.push_job(Job::Granted(writes, turn));
    }

    /// Stops counting a chunk's bytes against the queue's limit.
    pub(super) fn release(&self, token: ChunkToken, bytes: usize) {
        self.queue.lock().bytes[token.class() as usize] -= bytes;
    }

    /// Waits for queued jobs and refusals, and returns them. Returns `None` once the engine stops, the queue is empty,
    /// and no job will return from a pool.
    fn take(&self, are_pools_idle: bool) -> Option<(VecDeque<Job>, Vec<Refusal>)> {
        let mut queue = self.queue.lock();
        while queue.jobs.is_empty() && queue.refused.is_empty() {
            if queue.stopping && are_pools_idle {
                return None;
            }
            queue.sleeping = true;
            self.wake.wait(&mut queue);
        }
        queue.sleeping = false;
        Some((std::mem::take(&mut queue.jobs), std::mem::take(&mut queue.refused)))
    }
}

fn chunks_of(entries: &[ChunkLocation]) -> Vec<ChunkPlace> {
    Vec::from_iter(entries.iter().map(|entry| (entry.header.partition, entry.header.id)))
}
