//! The compactor: a thread that removes segments without live pieces. Where the file system has no holes, it first
//! moves the live pieces out of mostly dead segments. `waste.rs` decides when it runs, and which segments it takes.
//!
//! These are the steps for one segment, with what a crash leaves:
//!
//! 1. The segment is sealed, so that it gets no further entries. A pass over the index then finds all its pieces.
//! 2. Each piece is verified, and appended and indexed like a new one. *Crash: the index names either record, and both
//!    are whole. A start prefers the later one.*
//! 3. The segment's extent becomes zero, and the journal is synced. *Crash: the file is left, and is removed again.*
//! 4. The file is removed, and the directory is synced.
//! 5. The segment's seal and extent are removed. Those of the last segment stay, or its number would be reused.
//!
//! **Invariant**: only a complete and undamaged pass over the index lets a segment go. A file that merely looks empty
//! may be the fault of a file system. A segment that a start could not index completely stays for a salvage.
//!
//! **Weak**: a damaged piece keeps its segment until it is repaired or deleted, and a damaged index keeps all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

use holdfast_core::types::disk_class::DiskClass;
use holdfast_core::types::erasure::BLOCK_BYTES;
use holdfast_core::types::ids::Partition;
use holdfast_core::types::place::after_key;
use holdfast_core::types::storage::{ReadError, Visit};
use tracing::{debug, warn};

use super::append::{ChunkAppender, Job, TURN_BYTES_MAX};
use super::waste::{EMPTY_BYTES_MAX, Round, SegmentUsage};
use super::{ChunkLocation, SegmentNumber, index, read, read_whole};
use crate::completions::StoreFailure;
use crate::disk::WhichSync;
use crate::disk_queue::Lane;
use crate::gauge::BLOCK_BYTES as STAT_BLOCK_BYTES;
use crate::piece::{NewBody, VerifiedPiece};
use crate::rows::KeyspaceId;

/// Index entries that the compactor reads in one turn at the disk.
const ENTRIES_AT_ONCE: usize = 16_384;
/// A round takes no further segment once it has this many bytes to move. That bounds the memory for their entries.
const MOVED_BYTES_MAX: u64 = 2 << 30;
/// How often the compactor checks for a stop while it waits for the appender, which may have ended.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Why a round of the compactor has ended early.
enum Interruption {
    Stopped,
    UnreadableIndex,
    Failed(StoreFailure),
}

impl ChunkAppender {
    /// Runs the compactor until the engine stops. An earlier run may have left waste in any segment.
    pub(crate) fn run_compactor(&self) {
        let waste = &self.files.waste;
        waste.note(self.files.list().unwrap_or_default());
        while let Some(mut round) = waste.await_round(|| self.space.is_full()) {
            match self.compact(&mut round) {
                Ok(()) | Err(Interruption::Stopped) => {}
                Err(Interruption::UnreadableIndex) => {
                    warn!("the index of pieces cannot be read, so no segment is removed: `holdfast repair` mends it");
                }
                Err(Interruption::Failed(failure)) => return self.syncer.fail(failure),
            }
            waste.end_round(round);
        }
    }

    /// Leaves those segments in the round that still waste space.
    fn compact(&self, round: &mut Round) -> Result<(), Interruption> {
        let measured = round.segments.iter().filter_map(|at| Some((*at, self.usage_of(*at)?)));
        let mut usages = BTreeMap::from_iter(measured);
        if !usages.is_empty() {
            self.visit_entries(round, |entry| {
                if let Some(usage) = usages.get_mut(&entry.segment) {
                    usage.live_bytes += entry.end() - entry.offset;
                }
            })?;
        }
        let has_holes = self.files.waste.has_holes();
        usages.retain(|_, usage| usage.live_bytes == 0 || !has_holes && usage.dead_bytes() > 0);
        round.segments = usages.keys().copied().collect();
        let mut chosen = Vec::from_iter(usages);
        chosen.retain(|(_, usage)| usage.is_worth_removing(round.is_thorough, self.segment_bytes_max));
        // The emptiest segments come first, because they make room for the pieces of the others.
        chosen.sort_by_key(|(_, usage)| usage.live_bytes);
        let mut moved_bytes = 0;
        chosen.retain(|(_, usage)| {
            moved_bytes += usage.live_bytes;
            moved_bytes <= MOVED_BYTES_MAX
        });
        let mut entries: BTreeMap<_, Vec<_>> = chosen.iter().map(|(number, _)| (*number, Vec::new())).collect();
        if !entries.is_empty() {
            self.ask(|done| Job::Seal(entries.keys().copied().collect(), done))?;
            self.visit_entries(round, |entry| {
                if let Some(of_segment) = entries.get_mut(&entry.segment) {
                    of_segment.push(entry);
                }
            })?;
        }
        for (number, _) in chosen {
            if self.move_out(entries.remove(&number).unwrap_or_default())? && self.remove_segment(number)? {
                round.segments.remove(&number);
                round.is_unfinished = moved_bytes > MOVED_BYTES_MAX;
            }
        }
        Ok(())
    }

    /// The size of a segment. `None` if it is gone, if it may have pieces that the index lacks, or if it evidently has
    /// pieces and frees the dead ones by holes.
    fn usage_of(&self, number: SegmentNumber) -> Option<SegmentUsage> {
        let file = fs::metadata(self.files.path(number)).ok()?;
        // Some file systems report no blocks at all.
        let allocated = Some(file.blocks() * STAT_BLOCK_BYTES).filter(|bytes| *bytes > 0);
        let seal = self.rows.get(KeyspaceId::Chunks, &index::seal_key(number)).ok()?;
        if seal.as_deref() == Some(index::PARTLY_INDEXED) {
            return None;
        }
        let usage = SegmentUsage {
            disk_bytes: allocated.unwrap_or(u64::MAX).min(file.len()),
            live_bytes: 0,
            is_sealed: seal.is_some(),
        };
        (!self.files.waste.has_holes() || usage.is_sealed && usage.disk_bytes <= EMPTY_BYTES_MAX).then_some(usage)
    }

    fn visit_entries(&self, round: &mut Round, mut visit: impl FnMut(ChunkLocation)) -> Result<(), Interruption> {
        let mut next = Some(index::entry_range(Partition(0), None).0);
        let to = index::entry_range(Partition(u16::MAX), None).1;
        while let Some(from) = next.take() {
            self.check_running()?;
            let _turn = self.disk.row_queue.enter(DiskClass::Background, Lane::Scrub);
            let (begun, mut count, mut is_damaged) = (Instant::now(), 0, false);
            let scanned = self.rows.scan(KeyspaceId::Chunks, &from, &to, &mut |key, value| {
                is_damaged |= index::decode_entry(key, value).map(&mut visit).is_none();
                count += 1;
                next = (count == ENTRIES_AT_ONCE).then(|| after_key(key));
                if next.is_some() { Visit::Stop } else { Visit::Next }
            });
            round.index_time += begun.elapsed();
            if is_damaged || scanned.is_err() {
                return Err(Interruption::UnreadableIndex);
            }
        }
        Ok(())
    }

    /// Moves these pieces to the open segment (step 2). Returns whether none of them is left in its old place.
    fn move_out(&self, mut entries: Vec<ChunkLocation>) -> Result<bool, Interruption> {
        // A move may use the reserve, because it frees more than it takes. An eighth stays for the journal.
        let live_bytes: u64 = entries.iter().map(|entry| entry.end() - entry.offset).sum();
        let room_bytes =
            (self.space.disk_bytes()).map_or(u64::MAX, |disk| disk.free().saturating_sub(disk.reserve / 8));
        if live_bytes > room_bytes {
            debug!(live_bytes, room_bytes, "the disk lacks the room to rewrite a segment");
            return Ok(false);
        }
        entries.sort_by_key(|entry| std::cmp::Reverse(entry.offset));
        while !entries.is_empty() {
            let (mut batch, mut bytes) = (Vec::new(), 0);
            while bytes < TURN_BYTES_MAX
                && let Some(entry) = entries.pop()
            {
                bytes += entry.body_bytes() as usize;
                batch.push(entry);
            }
            if !self.ask(|done| Job::Move(batch, done))? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reads the pieces of a move, while the appender holds back all other jobs for their chunks. Pieces that were
    /// removed or replaced since the pass over the index are left out.
    pub(super) fn read_for_move(&self, entries: &[ChunkLocation]) -> Result<Vec<VerifiedPiece>, ReadError> {
        let (mut pieces, class) = (Vec::new(), DiskClass::Background);
        for entry in entries {
            let present = (self.disk.row_queue).run(class, Lane::Load, || read::locate(&self.rows, entry.id()))?;
            if present.as_ref() == Some(entry) {
                let body = (self.disk.queue).run(class, Lane::Read, || read_whole(&self.files, entry))?;
                let piece = NewBody::Piece(body).verify(entry.header.clone(), BLOCK_BYTES);
                pieces.push(piece.map_err(|_| ReadError::Corrupt)?);
            }
        }
        Ok(pieces)
    }

    /// Removes a segment that no index entry names (steps 3 to 5). Returns false if the file system refuses.
    fn remove_segment(&self, number: SegmentNumber) -> Result<bool, Interruption> {
        self.check_running()?;
        (self.rows.commit([index::extent(number, 0)])).map_err(Interruption::Failed)?;
        if !self.syncer.sync_and_wait() {
            return Err(Interruption::Stopped);
        }
        let turn = self.disk.queue.enter(DiskClass::Background, Lane::Removal);
        self.files.close(number);
        self.files.sums.forget(number);
        let removed = (self.disk.remove_if_present(&self.files.path(number)))
            .and_then(|()| self.disk.sync_dir(WhichSync::SegmentDirectory, self.files.directory()));
        // A reader may have opened the file again meanwhile, and its descriptor would keep the space.
        self.files.close(number);
        let has_successor = self.files.path(SegmentNumber(number.0 + 1)).exists()
            || self.files.list().is_ok_and(|numbers| numbers.last() > Some(&number));
        drop(turn);
        if let Err(error) = removed {
            warn!(%error, segment = number.0, "an empty segment could not be removed");
            return Ok(false);
        }
        if has_successor {
            let keys = [index::seal_key(number), index::extent_key(number)];
            let removals = keys.map(|key| (KeyspaceId::Chunks, key, None));
            self.rows.commit(removals).map_err(Interruption::Failed)?;
            self.syncer.wrote_unsynced();
        }
        self.space.ask();
        Ok(true)
    }

    /// Has the appender thread do a job, and waits for its answer.
    fn ask<T>(&self, job: impl FnOnce(Sender<T>) -> Job) -> Result<T, Interruption> {
        let (done, answers) = mpsc::channel();
        self.push_job(job(done));
        loop {
            self.check_running()?;
            match answers.recv_timeout(POLL_INTERVAL) {
                Ok(answer) => return Ok(answer),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Err(Interruption::Stopped),
            }
        }
    }

    fn check_running(&self) -> Result<(), Interruption> {
        if self.files.waste.is_stopped() || self.syncer.has_failed() {
            return Err(Interruption::Stopped);
        }
        Ok(())
    }
}

/// The segments in which these records lie.
pub(super) fn segments_of<'a>(records: impl Iterator<Item = &'a ChunkLocation>) -> BTreeSet<SegmentNumber> {
    records.map(|record| record.segment).collect()
}
