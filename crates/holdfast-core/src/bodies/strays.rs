//! The worklist of strays (rule E6): pieces that came to this disk although the present layout does not want
//! them here, such as the copies of a write that fell back. Passes through it have the homes make their pieces,
//! and drop the strays.
//!
//! It also lists this disk's own copies that another home may lack: hinted ones (rule H3) and repaired ones (rule R5).
//!
//! Unlike a hint, a row keeps no garbage from being collected, because a piece cannot bring back a version.
//!
//! **Invariant**: a write that leaves a stray is acknowledged only once its row is synced. So gossip tells of
//! the stray also after a restart (rule E8).

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::bodies::piece_handover::{PageOutcome, PieceHandover, Scope};
use crate::bodies::placement::Placement;
use crate::replica::ReplicaLayer;
use crate::replica::chunks::keys::{chunk_key, parse_chunk_key};
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::scan_skipping_corruption::END;
use crate::replica::step::Step;
use crate::types::erasure::{Piece, PieceId};
use crate::types::ids::{ChunkId, NodeId, Partition};
use crate::types::member::facts::Trust;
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

/// Whether a listed chunk is offered to its homes. A corrupt own copy is not, because its repair lists it again.
fn is_offered(step: &ReplicaStep<'_>, chunk: &StoredChunk) -> bool {
    let header = &chunk.header;
    chunk
        .pieces
        .iter()
        .any(|stored| may_be_stray(step, header, stored.piece))
        || chunk.holds(Piece::Copy)
            && !step.buckets().is_lost(header.owner.bucket)
            && !step.chunks().pieces().is_corrupt(header.piece_id(Piece::Copy))
}

/// Adds a chunk to the worklist of strays if this piece is one. Returns the batch that must be synced before the write
/// is acknowledged, or 0 if no row was written.
pub(crate) fn note_if_stray(step: &mut ReplicaStep<'_>, header: &ChunkHeader, piece: Piece) -> WriteSeq {
    if !may_be_stray(step, header, piece) || step.is_planted(Planted::StrayNotListed) {
        return WriteSeq(0);
    }
    list_chunk(step, header.partition, header.id)
}

/// Lists a copy if the write that is ending has repaired it. Its member stops counting as a loss, so the homes that
/// could not fetch it must not wait for the next comparison of chunks. During a change, the handover repeats, too (rule
/// R5).
pub(crate) fn note_if_repaired(step: &mut ReplicaStep<'_>, copy: PieceId) {
    if step.chunks().pieces().is_damaged(copy) {
        step.layouts_mut().note_repaired_copy();
        list_chunk(step, copy.partition, copy.chunk);
        step.chunks_mut().pieces_mut().strays.hurry();
    }
}

/// Adds a chunk to the worklist, and returns the batch with its row.
pub(crate) fn list_chunk(step: &mut ReplicaStep<'_>, partition: Partition, id: ChunkId) -> WriteSeq {
    let soon_us = step.now().after_ms(PAUSE_MS);
    let list = &mut step.chunks_mut().pieces_mut().strays;
    if list.count == 0 {
        (list.next_pass_us, list.idle_passes) = (soon_us, 0);
    }
    (list.count, list.added) = (list.count + 1, list.added + 1);
    list.in_page.remove(&id);
    list.asleep.remove(&partition);
    let mut batch = Batch::default();
    batch.put(Space::Strays, chunk_key(partition, id), Bytes::new());
    step.disk_mut().write_changes(batch)
}

/// Ends the pause when a member stops abstaining, because it can confirm its pieces only from then on. Its refill of
/// pieces waits for the worklist meanwhile (rule E8).
pub(crate) fn hurry_after_abstention(step: &mut ReplicaStep<'_>) {
    if step.chunks().pieces().strays.count == 0 {
        return;
    }
    let facts = (step.layout().members().iter()).filter_map(|member| step.membership().gossip.facts_of(member.id));
    let abstaining = facts.filter(|facts| facts.trust != Trust::Sound).count();
    let list = &mut step.chunks_mut().pieces_mut().strays;
    if abstaining < core::mem::replace(&mut list.abstaining, abstaining) {
        list.hurry();
    }
}

/// One pass through the worklist of strays.
pub(crate) struct StraysOp {
    id: OpId,
    /// The key at which the next page of the worklist begins, or `None` after the last page.
    from: Option<Vec<u8>>,
    page: Option<PieceHandover>,
    offered: Vec<(Partition, ChunkId)>,
    /// The partitions that were asleep when the pass began, and the last other one that it has reached.
    skipped: BTreeSet<Partition>,
    partition: Option<Partition>,
    /// The number of rows that this pass has left on the worklist of strays.
    kept: u64,
    /// The number of strays that this disk keeps because a home still needs them, or could not be asked in this pass.
    awaited: u64,
    has_dropped: bool,
    /// How many rows this node had added to the worklist when the pass began.
    added_before: u64,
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
        list.asleep.retain(|_, _| may_pass);
        let (added_before, asleep) = (list.added, list.asleep.clone());
        if may_pass {
            let op = Self {
                id: step.new_op(),
                from: Some(Vec::new()),
                page: None,
                offered: Vec::new(),
                skipped: asleep.keys().copied().collect(),
                partition: None,
                kept: asleep.values().sum(),
                awaited: asleep.values().sum(),
                has_dropped: false,
                added_before,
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
            step.chunks_mut().pieces_mut().strays.asleep.clear();
            self.keep_unoffered();
            return self.finish(step);
        };
        self.from = keys.get(PAGE_ROWS - 1).and_then(|last| match parse_chunk_key(last) {
            Some((of, _)) if self.skipped.contains(&of) => Some(of.0.checked_add(1)?.to_be_bytes().to_vec()),
            _ => Some(after_key(last)),
        });
        let (mut chunks, mut batch) = (Vec::new(), Batch::default());
        for key in keys {
            match parse_chunk_key(&key) {
                Some((partition, _)) if self.skipped.contains(&partition) => {}
                Some((partition, id)) if self.keeps_row(step, partition, id, &mut chunks) => {}
                _ => batch.remove(Space::Strays, key),
            }
        }
        step.disk_mut().write_changes(batch);
        (self.id, self.kept) = (step.new_op(), self.kept + chunks.len() as u64);
        self.offered = Vec::from_iter(chunks.iter().map(|chunk| (chunk.header.partition, chunk.header.id)));
        step.chunks_mut().pieces_mut().strays.in_page = self.offered.iter().map(|(_, id)| *id).collect();
        self.page = Some(PieceHandover::new(step, self.id, chunks, Scope::Worklist));
        self.advance(step, OperationEvent::Start)
    }

    /// Returns whether a row stays, and adds its chunk to `page` if it can be offered. A partition counts as asleep
    /// from its first row on, until a row or a change shows otherwise.
    fn keeps_row(
        &mut self,
        step: &mut ReplicaStep<'_>,
        partition: Partition,
        id: ChunkId,
        page: &mut Vec<StoredChunk>,
    ) -> bool {
        if self.partition.replace(partition) != Some(partition) {
            step.chunks_mut().pieces_mut().strays.asleep.insert(partition, 0);
        }
        // A row is written before its piece, so it stays while a write is pending. If the chunk index is damaged, the
        // row is removed, and a later sweep adds it again.
        let is_changing = step.chunks().is_changing(id) && !step.is_planted(Planted::ChunkInWritingStruckOff);
        let is_kept = match step.chunks().stored(partition, id) {
            _ if is_changing => true,
            Ok(Some(chunk)) if is_offered(step, &chunk) => {
                page.push(chunk);
                return true;
            }
            other => matches!(other, Err(ReadError::Io | ReadError::Overloaded)),
        };
        if is_kept {
            self.keep_unoffered();
        }
        step.chunks_mut().pieces_mut().strays.asleep.remove(&partition);
        is_kept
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
        let (work, mut batch) = (step.chunks_mut().pieces_mut(), Batch::default());
        for (partition, id) in &self.offered {
            let is_at_rest = outcome.at_rest.contains(id);
            if work.strays.in_page.remove(id) && (is_at_rest || outcome.abandoned.contains(id)) {
                batch.remove(Space::Strays, chunk_key(*partition, *id));
                work.stats.strays_dropped += u64::from(is_at_rest);
                self.kept -= 1;
            }
            match work.strays.asleep.get_mut(partition) {
                Some(rows) if outcome.awaiting_return.contains(id) => *rows += 1,
                _ => _ = work.strays.asleep.remove(partition),
            }
        }
        step.disk_mut().write_changes(batch);
    }

    fn finish(&self, step: &mut ReplicaStep<'_>) -> Progress {
        let now = step.now();
        let list = &mut step.chunks_mut().pieces_mut().strays;
        (list.is_passing, list.count) = (false, self.kept + list.added - self.added_before);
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

    /// Abandons the pass over the strays without updating their count. The next pass begins at once, and skips nothing,
    /// because this one may have left a partition asleep whose homes it has not heard.
    fn layout_changed(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        if step.is_planted(Planted::ConfirmationsKept) {
            return Progress::Unchanged;
        }
        let list = &mut step.chunks_mut().pieces_mut().strays;
        list.is_passing = false;
        list.wake_all();
        Progress::Done
    }
}
