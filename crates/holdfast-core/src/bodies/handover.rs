//! Says where the chunks on this disk belong after a change of the layout, and which member sends
//! them there (rule L5). `layout_change/handover` offers copies as it offers rows, and leaves
//! coded chunks to `piece_handover`.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::bodies::piece_handover::{CHUNKS_MAX, is_plain_copy};
use crate::bodies::placement::Placement;
use crate::layout::Layout;
use crate::replica::chunks::keys::chunk_key;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::erasure::PieceId;
use crate::types::ids::{ChunkId, NodeId, Partition};
use crate::types::random::SeededRandom;
use crate::types::storage::StoredChunk;
use crate::wire::load::Load;

/// A page of the handover spans at least this many partitions, if that many are left. Each costs its homes a seek.
const PARTITIONS_PER_PAGE: usize = 4;

/// A chunk on this disk, and the members that must hold it.
pub(crate) struct HeldChunk<'a> {
    pub(crate) key: Vec<u8>,
    pub(crate) bytes: u64,
    /// The chunk's homes once the layout has settled, or `None` if this node does not know the chunk's bucket yet.
    pub(crate) homes: Option<&'a [NodeId]>,
}

/// One page of the handover's walk through the chunks of this disk.
#[derive(Default)]
pub(crate) struct ChunkPage<'a> {
    pub(crate) chunks: Vec<HeldChunk<'a>>,
    /// The page's chunks that are erasure-coded, of which this disk still holds fragments, whose homes are so few
    /// that they must read their copies (rule U2), or of which this former home has a damaged copy.
    pub(crate) coded: Vec<StoredChunk>,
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
    page_length: usize,
    takes_turns: bool,
}

impl ChunkWalk {
    /// Creates a walk with pages of up to `count_max` chunks. If it only counts, it goes in index order to save seeks.
    pub(crate) fn new(step: &ReplicaStep<'_>, count_max: usize, only_counts: bool) -> Self {
        let (layout, takes_turns) = (step.layout(), !only_counts);
        let mut cursors = Vec::from_iter(layout.partitions().map(|partition| (partition, None)));
        if takes_turns {
            let mut random = SeededRandom::new(step.me().0);
            (1..cursors.len()).for_each(|at| cursors.swap(at, random.below(at as u32 + 1) as usize));
        }
        Self {
            cursors: cursors.into(),
            page_length: count_max.min(CHUNKS_MAX),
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
        let (mut page, share) = (Vec::new(), self.page_length.div_ceil(PARTITIONS_PER_PAGE));
        while page.len() < self.page_length
            && let Some((partition, after)) = self.cursors.pop_front()
        {
            if is_step_only && !layout.is_converting_in(partition) {
                continue;
            }
            let count = share.min(self.page_length - page.len());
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

    pub(crate) fn read_page<'a>(&mut self, step: &ReplicaStep<'a>) -> ChunkPage<'a> {
        let (mut page, is_step_only) = (ChunkPage::default(), step.layouts().hands_over_step_only());
        let chunks = self.advance(step.layout(), is_step_only, |partition, after, count| {
            let chunks = step.chunks().list(partition, after, count);
            page.incomplete_partitions += u64::from(chunks.is_err() || may_still_arrive(step, partition));
            chunks.unwrap_or_default()
        });
        let has_bucket = |chunk: &StoredChunk| !step.buckets().is_lost(chunk.header.owner.bucket);
        (chunks.into_iter().filter(has_bucket)).for_each(|chunk| page.add(step, chunk));
        page
    }
}

impl<'a> ChunkPage<'a> {
    fn add(&mut self, step: &ReplicaStep<'a>, chunk: StoredChunk) {
        let placement = Placement::of_header(step.buckets(), &chunk.header);
        // One of too few homes must verify its copy on disk first (rule E6). `PieceHandover` can wait for that read.
        let verifies = |home: NodeId| home != step.me() && !step.layout().is_joint();
        // A former home cannot send a damaged copy. `PieceHandover` has the homes search for another one (rule U2).
        let is_damaged = (step.chunks().pieces()).is_damaged(PieceId::of_copy(chunk.header.partition, chunk.header.id));
        let needs_homes = |placement: Placement<'_>| {
            placement.verifying_home().is_some_and(verifies) || is_damaged && placement.homes().all(verifies)
        };
        if placement.is_none_or(|placement| is_plain_copy(placement, &chunk) && !needs_homes(placement)) {
            self.chunks.push(HeldChunk {
                key: chunk_key(chunk.header.partition, chunk.header.id),
                bytes: chunk.header.length.into(),
                homes: placement.map(Placement::settled_homes),
            });
        } else if !step.layout().is_joint() {
            // Coded chunks are skipped in a joint layout, because slots change only when a layout settles (rule E2).
            self.coded.push(chunk);
        }
    }
}

/// Whether a piece of an earlier layout may still be on its way to this disk (rule E8).
fn may_still_arrive(step: &ReplicaStep<'_>, partition: Partition) -> bool {
    !step.layout().is_serving(step.me()) && step.chunks().are_changing(partition)
        || step.chunks().awaits_earlier_write(partition)
}

/// Whether another member is to send a chunk to the homes that lack it. The sender is the first home that holds the
/// chunk, so it travels once and all members share the work. In a joint layout, a new member sends nothing yet. `homes`
/// says whether each home holds the chunk, if it has answered.
pub(crate) fn has_other_sender(step: &ReplicaStep<'_>, homes: &[(NodeId, Option<bool>)]) -> bool {
    let may_hold = |(home, holds): &&(NodeId, Option<bool>)| holds.unwrap_or_else(|| step.is_up(*home));
    homes.iter().find(may_hold).is_some_and(|(first, _)| {
        *first != step.me() && (!step.layout().is_joint() || step.layout().old_members().any(|old| old == *first))
    })
}
