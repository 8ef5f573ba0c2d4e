//! The worklist of strays (rule E6): pieces that came to this disk although the present layout does not want
//! them here, such as the copies of a write that fell back. Passes through it have the homes make their pieces,
//! and drop the strays.
//!
//! Unlike a hint, a stray keeps no garbage from being collected, because a piece cannot bring back a version.
//!
//! **Invariant**: a write that leaves a stray is acknowledged only once its row is synced. So gossip tells of
//! the stray also after a restart (rule E8).

use alloc::boxed::Box;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::bodies::piece_handover::{PageOutcome, PieceHandover, Scope};
use crate::bodies::placement::Placement;
use crate::replica::ReplicaLayer;
use crate::replica::chunks::keys::{chunk_key, parse_chunk_key};
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::scan_skipping_corruption::END;
use crate::replica::step::Step;
use crate::types::erasure::Piece;
use crate::types::ids::NodeId;
use crate::types::place::after_key;
use crate::types::planted::Planted;
use crate::types::storage::{Batch, ChunkHeader, ChunkWriteError, ReadError, Space, StoredChunk, Visit, WriteSeq};
use crate::wire::load::Load;
use crate::wire::message::{Message, OpId};
use crate::wire::operation::{Operation, OperationEvent, Progress};

/// The rows in one page of the worklist of strays. They are dropped together, so a short page frees space sooner.
const PAGE_ROWS: usize = 32;

/// The pause after a pass over the strays, in milliseconds. While passes drop nothing, it doubles up to 64 times that.
const PAUSE_MS: u64 = 1_000;

/// After a pass over the strays that has dropped nothing, pause for at least this multiple of its duration.
const IDLE_FACTOR: u64 = 4;

/// Whether the layout does not want this piece on this disk, or the piece's bucket is unknown but not lost.
fn may_be_stray(step: &ReplicaStep<'_>, header: &ChunkHeader, piece: Piece) -> bool {
    let placement = Placement::of_header(step.buckets(), header);
    !step.buckets().is_lost(header.owner.bucket) && placement.is_none_or(|of| of.piece_of(step.me()) != Some(piece))
}

fn may_have_strays(step: &ReplicaStep<'_>, chunk: &StoredChunk) -> bool {
    let mut pieces = chunk.pieces.iter();
    pieces.any(|stored| may_be_stray(step, &chunk.header, stored.piece))
}

/// Adds a chunk to the worklist of strays if this piece is one. Returns the batch that must be synced before the write
/// is acknowledged, or 0 if no row was written.
pub(crate) fn note_if_stray(step: &mut ReplicaStep<'_>, header: &ChunkHeader, piece: Piece) -> WriteSeq {
    if !may_be_stray(step, header, piece) || step.is_planted(Planted::StrayNotListed) {
        return WriteSeq(0);
    }
    let soon_us = step.now().after_ms(PAUSE_MS);
    let list = &mut step.chunks_mut().pieces_mut().strays;
    if list.count == 0 {
        (list.next_pass_us, list.idle_passes) = (soon_us, 0);
    }
    (list.count, list.added) = (list.count + 1, list.added + 1);
    let mut batch = Batch::default();
    batch.put(Space::Strays, chunk_key(header.partition, header.id), Bytes::new());
    step.disk_mut().write_changes(batch)
}

/// One pass through the worklist of strays.
pub(crate) struct StraysOp {
    id: OpId,
    /// The key at which the next page of the worklist begins, or `None` after the last page.
    from: Option<Vec<u8>>,
    page: Option<PieceHandover>,
    /// The number of rows that this pass has left on the worklist of strays.
    kept: u64,
    /// The number of strays that this disk keeps because a home still needs them, or could not be asked in this pass.
    awaited: u64,
    has_dropped: bool,
    /// How many rows this node had added to the worklist when the pass began, and when the current page began.
    added_before: [u64; 2],
    begun_us: u64,
}

impl StraysOp {
    pub(crate) fn spawn_if_due(step: &mut ReplicaStep<'_>) {
        let now = step.now();
        if step
            .chunks()
            .pieces()
            .next_pass_us()
            .is_none_or(|due_us| now.mono_us < due_us)
        {
            return;
        }
        // An unconfirmed disk may be an old copy, whose pieces must not reach the other homes (rule S1).
        let may_pass = step.disk().trust().is_confirmed();
        let list = &mut step.chunks_mut().pieces_mut().strays;
        (list.is_passing, list.next_pass_us) = (may_pass, now.after_ms(PAUSE_MS));
        let added = list.added;
        if may_pass {
            let op = Self {
                id: step.new_op(),
                from: Some(Vec::new()),
                page: None,
                kept: 0,
                awaited: 0,
                has_dropped: false,
                added_before: [added; 2],
                begun_us: now.mono_us,
            };
            step.io_mut().spawned.push(Box::new(op));
        }
    }

    /// Reads the next page of the list of strays, removes stale entries, and hands the other chunks to their homes.
    fn next_page(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        let Some(from) = self.from.take() else {
            return self.finish(step);
        };
        let Ok(keys) = step.chunks().stray_keys(&from, PAGE_ROWS) else {
            self.keep_unoffered();
            return self.finish(step);
        };
        self.from = keys.get(PAGE_ROWS - 1).map(|last| after_key(last));
        let (mut chunks, mut batch) = (Vec::new(), Batch::default());
        for key in keys {
            let name = parse_chunk_key(&key);
            // A worklist row is written before its piece, so it stays while a write is pending. If the chunk index
            // is damaged, the row is removed, and a later sweep adds it again.
            let is_changing = name.is_some_and(|(_, id)| step.chunks().is_changing(id));
            match name.map_or(Ok(None), |(partition, id)| step.chunks().stored(partition, id)) {
                _ if is_changing => self.keep_unoffered(),
                Err(ReadError::Io | ReadError::Overloaded) => self.keep_unoffered(),
                Ok(Some(chunk)) if may_have_strays(step, &chunk) => chunks.push(chunk),
                _ => batch.remove(Space::Strays, key),
            }
        }
        step.disk_mut().write_changes(batch);
        (self.id, self.kept) = (step.new_op(), self.kept + chunks.len() as u64);
        self.added_before[1] = step.chunks().pieces().strays.added;
        self.page = Some(PieceHandover::new(step, self.id, chunks, Scope::Everything));
        self.advance(step, OperationEvent::Start)
    }

    const fn keep_unoffered(&mut self) {
        self.kept += 1;
        self.awaited += 1;
    }

    fn advance(&mut self, step: &mut ReplicaStep<'_>, event: OperationEvent) -> Progress {
        if let Some(page) = &mut self.page {
            let Some(outcome) = page.handle(step, event) else {
                return Progress::Until(page.wake_us);
            };
            self.end_page(step, &outcome);
        }
        Progress::Until(step.now().after_ms(1))
    }

    /// Finishes a page of the list of strays. A dropped stray stays listed, so the next pass checks its chunk again.
    fn end_page(&mut self, step: &mut ReplicaStep<'_>, outcome: &PageOutcome) {
        (self.page, self.has_dropped) = (None, self.has_dropped || outcome.dropped > 0);
        self.awaited += outcome.left;
        // Delist abandoned chunks only if no stray has arrived meanwhile, because it may make one of them readable.
        if step.chunks().pieces().strays.added == self.added_before[1] {
            let mut batch = Batch::default();
            for (partition, id) in &outcome.abandoned {
                batch.remove(Space::Strays, chunk_key(*partition, *id));
                self.kept -= 1;
            }
            step.disk_mut().write_changes(batch);
        }
    }

    fn finish(&self, step: &mut ReplicaStep<'_>) -> Progress {
        let now = step.now();
        let list = &mut step.chunks_mut().pieces_mut().strays;
        (list.is_passing, list.count) = (false, self.kept + list.added - self.added_before[0]);
        list.unawaited = self.kept.saturating_sub(self.awaited);
        if self.has_dropped {
            list.hurry();
        } else if list.next_pass_us > 0 {
            let pause_us = (PAUSE_MS * 1_000) << list.idle_passes.min(6);
            list.next_pass_us = now.after_us(pause_us.max(IDLE_FACTOR * (now.mono_us - self.begun_us)));
            list.idle_passes += 1;
        }
        Progress::Done
    }
}

impl Operation<ReplicaLayer> for StraysOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn is_background(&self) -> bool {
        true
    }

    fn load(&self, _: &ReplicaStep<'_>, event: &OperationEvent) -> Load {
        let is_due = self.page.is_none() && matches!(event, OperationEvent::Start | OperationEvent::Timer);
        let Some(from) = self.from.clone().filter(|_| is_due) else {
            return Load::NONE;
        };
        Load::scan(from, |from, loader| {
            let mut names = Vec::new();
            loader.scan(Space::Strays, from, &END, &mut |key, _| {
                names.push(parse_chunk_key(key));
                if names.len() < PAGE_ROWS {
                    Visit::Next
                } else {
                    Visit::Stop
                }
            });
            for (partition, id) in names.into_iter().flatten() {
                Load::chunk(partition, id).run(loader);
            }
        })
    }

    fn start(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        self.next_page(step)
    }

    fn timer(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        if self.page.is_some() {
            self.advance(step, OperationEvent::Timer)
        } else {
            self.next_page(step)
        }
    }

    fn reply(&mut self, step: &mut ReplicaStep<'_>, from: NodeId, message: Message) -> Progress {
        self.advance(step, OperationEvent::Reply(from, message))
    }

    fn peer_down(&mut self, step: &mut ReplicaStep<'_>, node: NodeId) -> Progress {
        self.advance(step, OperationEvent::PeerDown(node))
    }

    fn own_chunks_removed(&mut self, step: &mut ReplicaStep<'_>, result: Result<(), ChunkWriteError>) -> Progress {
        self.advance(step, OperationEvent::OwnChunksRemoved(result))
    }

    /// Abandons the pass over the strays without updating their count. The next pass begins at once.
    fn layout_changed(&mut self, step: &mut ReplicaStep<'_>) -> Option<Progress> {
        if step.is_planted(Planted::ConfirmationsKept) {
            return None;
        }
        step.chunks_mut().pieces_mut().strays.is_passing = false;
        Some(Progress::Done)
    }
}
