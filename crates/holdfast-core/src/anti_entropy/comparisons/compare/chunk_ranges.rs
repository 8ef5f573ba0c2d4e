//! Chooses the ranges in which a comparison asks about chunks, and first computes their fingerprints (rule A1).

use crate::anti_entropy::AntiEntropyStep;
use crate::anti_entropy::comparisons::compare::{CompareOp, PAUSE_MS};
use crate::bodies::compare::{may_share_chunks, segments_to_read};
use crate::replica::chunks::span::ChunkSpan;
use crate::replica::chunks::sums::CHUNKS_PER_STEP;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::fingerprint::KeyRange;
use crate::types::ids::Partition;
use crate::wire::load::Load;
use crate::wire::operation::Progress;

/// The most partitions that one request of a chunk comparison covers.
const PARTITIONS_PER_QUESTION: u16 = 256;

/// A comparison's request takes no further partition at this many chunks, which cost 2,000 additions under the lock.
const CHUNKS_PER_QUESTION: u64 = 1 << 20;

fn range_of(first: u16, end: u16) -> KeyRange {
    KeyRange::new(first.to_be_bytes().to_vec(), end.to_be_bytes().to_vec())
}

impl CompareOp {
    /// Spends this step on computing the missing chunk fingerprints of a range. Returns `None` if none is missing.
    pub(super) fn read_chunk_sums(&self, step: &mut AntiEntropyStep<'_>, range: &KeyRange) -> Option<Progress> {
        step.chunks_mut().drop_outdated_sums();
        let spans = segments_to_read(step.replica(), self.peer, range, false);
        if spans.is_empty() {
            return None;
        }
        if let Some(suspended) = step.await_rows(Load::spans(spans.clone(), CHUNKS_PER_STEP)) {
            return Some(suspended);
        }
        step.chunks_mut().read_segments(&spans);
        (step.anti_entropy.repair).comparison_progressed(self.peer, step.now().mono_us);
        Some(Progress::Until(step.now().after_ms(PAUSE_MS)))
    }

    /// Queues the next partitions whose chunk fingerprints are known as the range of one comparison request.
    pub(super) fn next_chunk_range(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let first = self.partition;
        let end = (step.layout().partition_count() as u16).min(first.saturating_add(PARTITIONS_PER_QUESTION));
        let reading = self.read_chunk_sums(step, &range_of(first, end));
        let (may_share, mut count) = (may_share_chunks(step.replica(), self.peer), 0_u64);
        // Do not advance while a load is pending, because a resumed operation must ask for the same load again.
        while step.io().awaited.is_none() && count < CHUNKS_PER_QUESTION && self.partition < end {
            let partition = Partition(self.partition);
            if may_share(&partition) {
                let segments = || step.chunks().segments_in(ChunkSpan::whole(partition));
                if segments().any(|of| of.segment.awaits_read()) {
                    break;
                }
                let sums = segments().filter_map(|of| of.segment.sums());
                count = sums.fold(count, |count, sums| count.saturating_add(sums.count()));
            }
            self.partition += 1;
        }
        if self.partition > first {
            self.pending.push((range_of(first, self.partition), None));
        }
        reading.unwrap_or_else(|| self.next(step))
    }
}
