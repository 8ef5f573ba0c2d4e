//! Collects the chunks that a comparison's peer lacks, and names them to it in pages. The peer fetches each piece once,
//! however many members name it (rules A1, E5).

use alloc::vec::Vec;

use crate::anti_entropy::AntiEntropyStep;
use crate::anti_entropy::comparisons::compare::CompareOp;
use crate::bodies::piece_handover::{PieceHandover, Scope};
use crate::bodies::placement::Placement;
use crate::replica::chunks::keys::parse_chunk_key;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::ids::{ChunkId, Partition};
use crate::types::random::SeededRandom;
use crate::types::storage::ReadError;
use crate::wire::load::Load;
use crate::wire::operation::{OperationEvent, Progress};

/// The most chunks in one page. A link idles for some round trips between two pages, so they are long.
const PAGE_CHUNKS: usize = 512;

/// The longest wait for a page to fill, in microseconds, so that a link which keeps dropping still makes progress.
const FILL_US_MAX: u64 = 5_000_000;

#[derive(Default)]
pub(super) struct LackingChunks {
    names: Vec<(Partition, ChunkId)>,
    /// When the first of them was found, in monotonic microseconds.
    since_us: u64,
}

impl LackingChunks {
    pub(super) fn add(&mut self, now_us: u64, key: &[u8]) {
        if self.names.is_empty() {
            self.since_us = now_us;
        }
        self.names.extend(parse_chunk_key(key));
    }

    pub(super) const fn len(&self) -> usize {
        self.names.len()
    }

    pub(super) const fn is_due(&self, now_us: u64) -> bool {
        self.len() >= PAGE_CHUNKS || self.len() > 0 && self.since_us + FILL_US_MAX <= now_us
    }
}

impl CompareOp {
    /// Asks the peer to make its pieces of the next page of chunks.
    pub(super) fn name_chunks(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let (count, mut page) = (self.lacking.len().min(PAGE_CHUNKS), Vec::new());
        let names = self.lacking.names[..count].iter();
        if let Some(suspended) = step.await_rows(names.map(|(partition, id)| Load::chunk(*partition, *id)).collect()) {
            return suspended;
        }
        for (partition, id) in self.lacking.names.drain(..count) {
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
