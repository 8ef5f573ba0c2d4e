//! Names to a comparison's peer the chunks that it lacks, in pages. The peer fetches each piece once,
//! however many members name it (rules A1, E5).

use alloc::vec::Vec;

use crate::anti_entropy::AntiEntropyStep;
use crate::anti_entropy::comparisons::compare::CompareOp;
use crate::bodies::piece_handover::{PieceHandover, Scope};
use crate::bodies::placement::Placement;
use crate::replica::chunks::keys::parse_chunk_key;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::random::SeededRandom;
use crate::types::storage::{ChunkHeader, ReadError};
use crate::wire::load::Load;
use crate::wire::operation::{OperationEvent, Progress};

impl CompareOp {
    /// Asks the peer to make its pieces of the next page of chunks.
    pub(super) fn name_chunks(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let names = Vec::from_iter(self.differing.page().iter().filter_map(|(key, _)| parse_chunk_key(key)));
        if let Some(suspended) = step.await_rows(
            names
                .iter()
                .map(|(partition, id)| Load::chunk(*partition, *id))
                .collect(),
        ) {
            return suspended;
        }
        self.differing.take_page();
        let mut page = Vec::new();
        for (partition, id) in names {
            // The peer may lack a chunk whose index entry cannot be read, so each failure is counted (rule E8).
            match step.chunks().stored(partition, id) {
                Ok(chunk) => page.extend(chunk),
                Err(ReadError::Corrupt) => self.has_corrupt_index = true,
                Err(ReadError::Io) => self.failed_reads += 1,
                Err(ReadError::Overloaded) => self.is_partial = true,
            }
        }
        page.retain(|chunk| {
            Placement::of_header(step.buckets(), &chunk.header).is_some_and(|of| of.is_home(self.peer))
        });
        // Skip chunks that this disk is deleting, or a peer that has deleted them would fetch them again (rule D10).
        let is_being_removed = |header: &ChunkHeader, piece| step.chunks().is_being_removed(header.piece_id(piece));
        page.retain(|chunk| !(chunk.pieces.iter()).all(|stored| is_being_removed(&chunk.header, stored.piece)));
        // The member that names a chunk first serves its bytes. Each begins elsewhere, so that they share the load.
        let first = SeededRandom::new(step.me().0).below(page.len().max(1) as u32);
        page.rotate_left(first as usize);
        self.id = step.new_op();
        self.naming = Some(PieceHandover::new(
            step.replica(),
            self.id,
            page,
            Scope::Home(self.peer),
        ));
        self.advance_naming(step, OperationEvent::Start)
    }

    pub(super) fn advance_naming(&mut self, step: &mut AntiEntropyStep<'_>, event: OperationEvent) -> Progress {
        if let Some(naming) = &mut self.naming {
            if matches!(event, OperationEvent::Reply(..)) {
                (step.anti_entropy.repair).comparison_progressed(self.peer, step.now().mono_us);
            }
            let Some(outcome) = naming.handle(step.replica_mut(), event) else {
                return Progress::Until(naming.wake_us);
            };
            self.is_partial |= outcome.left > 0;
            self.failed_reads += outcome.failed_reads;
            let repair = &mut step.anti_entropy.repair;
            outcome.left_keys.iter().for_each(|key| repair.note_degraded(key));
            (0..outcome.made).for_each(|_| repair.note_sent());
            // A repair on demand goes on to list what a full disk lacks.
            if outcome.has_given_up && !(outcome.is_home_full && repair.wants_degraded_keys()) {
                self.is_partial = true;
                return self.finish(step);
            }
        }
        (self.naming, self.id) = (None, step.new_op());
        Progress::Until(step.now().mono_us)
    }
}
