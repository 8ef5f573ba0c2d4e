//! The handover's walk through the chunks of this disk (rule L5). `piece_handover` offers each page to its homes.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::layout::Layout;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::ids::{ChunkId, Partition};
use crate::types::random::SeededRandom;
use crate::types::storage::StoredChunk;
use crate::wire::load::Load;

/// The most chunks in one page of the handover.
const PAGE_CHUNKS: usize = 128;

/// A page of the handover spans at least this many partitions, if that many are left. Each costs its homes a seek.
const PARTITIONS_PER_PAGE: usize = 4;

/// One page of the handover's walk through the chunks of this disk.
#[derive(Default)]
pub(crate) struct ChunkPage {
    pub(crate) chunks: Vec<StoredChunk>,
    /// The number of partitions that may have more chunks to hand over than this page contains.
    pub(crate) incomplete_partitions: u64,
}

/// The position of a walk through the chunks of this disk.
///
/// All chunks of a partition go to the same new home. So the partitions take turns, and each member has its own order.
/// Otherwise all members would wait for one receiver and a few sources, while the other disks were idle.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct ChunkWalk {
    /// The partitions whose chunks are not all scanned, the next one first, each with the last chunk that was read.
    cursors: VecDeque<(Partition, Option<ChunkId>)>,
    takes_turns: bool,
}

impl ChunkWalk {
    /// Creates a walk. If it only counts, it goes in index order to save seeks.
    pub(crate) fn new(step: &ReplicaStep<'_>, only_counts: bool) -> Self {
        let (layout, takes_turns) = (step.layout(), !only_counts);
        let mut cursors = Vec::from_iter(layout.partitions().map(|partition| (partition, None)));
        if takes_turns {
            let mut random = SeededRandom::new(step.me().0);
            (1..cursors.len()).for_each(|at| cursors.swap(at, random.below(at as u32 + 1) as usize));
        }
        Self {
            cursors: cursors.into(),
            takes_turns,
        }
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.cursors.is_empty()
    }

    /// Returns the next page of chunks. `list` returns up to the given number of a partition's chunks after a given id.
    fn advance(
        &mut self,
        layout: &Layout,
        is_step_only: bool,
        mut list: impl FnMut(Partition, Option<ChunkId>, usize) -> Vec<StoredChunk>,
    ) -> Vec<StoredChunk> {
        let (mut page, share) = (Vec::new(), PAGE_CHUNKS.div_ceil(PARTITIONS_PER_PAGE));
        while page.len() < PAGE_CHUNKS
            && let Some((partition, after)) = self.cursors.pop_front()
        {
            if is_step_only && !layout.is_converting_in(partition) {
                continue;
            }
            let count = share.min(PAGE_CHUNKS - page.len());
            let chunks = list(partition, after, count);
            if let Some(last) = chunks.get(count - 1) {
                let at = if self.takes_turns { self.cursors.len() } else { 0 };
                self.cursors.insert(at, (partition, Some(last.header.id)));
            }
            page.extend(chunks);
        }
        page
    }

    /// The index entries that must be loaded before [`Self::read_page`] runs.
    pub(crate) fn load(&self, step: &ReplicaStep<'_>) -> Load {
        let args = (
            step.config().layout.clone(),
            step.layouts().hands_over_step_only(),
            self.clone(),
        );
        Load::scan(args, |(layout, is_step_only, walk), loader| {
            walk.clone().advance(layout, *is_step_only, |partition, after, count| {
                loader.chunks(partition, after, count)
            });
        })
    }

    pub(crate) fn read_page(&mut self, step: &ReplicaStep<'_>) -> ChunkPage {
        let (mut page, is_step_only) = (ChunkPage::default(), step.layouts().hands_over_step_only());
        let chunks = self.advance(step.layout(), is_step_only, |partition, after, count| {
            let chunks = step.chunks().list(partition, after, count);
            page.incomplete_partitions += u64::from(chunks.is_err() || may_still_arrive(step, partition));
            chunks.unwrap_or_default()
        });
        let has_bucket = |chunk: &StoredChunk| !step.buckets().is_lost(chunk.header.owner.bucket);
        page.chunks.extend(chunks.into_iter().filter(has_bucket));
        page
    }
}

/// Whether a piece of an earlier layout may still be on its way to this disk (rule E8).
fn may_still_arrive(step: &ReplicaStep<'_>, partition: Partition) -> bool {
    !step.layout().is_serving(step.me()) && step.chunks().are_changing(partition)
        || step.chunks().awaits_earlier_write(partition)
}
