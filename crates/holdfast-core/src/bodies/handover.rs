//! Says where the chunks on this disk belong after a change of the layout, and which member sends
//! them there (rule L5). `layout_change/handover` offers copies as it offers rows, and leaves
//! coded chunks to `piece_handover`.

use alloc::vec::Vec;

use crate::bodies::piece_handover::{CHUNKS_MAX, is_plain_copy};
use crate::bodies::placement::Placement;
use crate::layout::{Layout, LayoutStamp};
use crate::replica::chunks::keys::{chunk_key, last_chunk_before};
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::ids::{BucketId, NodeId, Partition};
use crate::types::place::after_key;
use crate::types::planted::Planted;
use crate::types::storage::StoredChunk;
use crate::wire::load::Load;

/// A chunk on this disk, and the members that must hold it.
pub(crate) struct HeldChunk<'a> {
    pub(crate) key: Vec<u8>,
    pub(crate) bytes: u64,
    /// `None`: this node has not heard of the chunk's bucket yet.
    pub(crate) homes: Option<&'a [NodeId]>,
}

/// Some chunks of this disk, in the order of their keys.
#[derive(Default)]
pub(crate) struct ChunkPage<'a> {
    pub(crate) chunks: Vec<HeldChunk<'a>>,
    /// The chunks that are coded, or of which this disk still holds fragments.
    pub(crate) coded: Vec<StoredChunk>,
    /// Partitions that may have chunks which this page does not show.
    pub(crate) incomplete_partitions: u64,
    /// Where the next page begins. `None`: this is the last one.
    pub(crate) next: Option<Vec<u8>>,
}

/// The partitions that a walk visits from a key on.
fn walked_partitions<'a>(
    layout: &'a Layout,
    is_step_only: bool,
    from: &[u8],
) -> impl Iterator<Item = Partition> + use<'a> {
    let first = from.first_chunk().map_or(0, |bytes| u16::from_be_bytes(*bytes));
    let partitions = layout.partitions().skip(first.into());
    partitions.filter(move |partition| !is_step_only || layout.is_converting_in(*partition))
}

fn page_length(layout: &Layout, count_max: usize) -> usize {
    if layout.has_codes() {
        count_max.min(CHUNKS_MAX)
    } else {
        count_max
    }
}

impl<'a> ChunkPage<'a> {
    /// What [`Self::read`] reads.
    pub(crate) fn load(step: &ReplicaStep<'_>, from: &[u8], count_max: usize) -> Load {
        let is_step_only = step.layouts().hands_over_step_only();
        let args = (step.config().layout.clone(), is_step_only, from.to_vec(), count_max);
        Load::scan(args, |(layout, is_step_only, from, count_max), loader| {
            let mut room = page_length(layout, *count_max);
            for partition in walked_partitions(layout, *is_step_only, from) {
                room -= loader.chunks(partition, last_chunk_before(partition, from), room).len();
                if room == 0 {
                    break;
                }
            }
        })
    }

    /// Reads up to `count_max` chunks from a key on. A page spans partitions, because each page waits
    /// for a sync of its homes.
    pub(crate) fn read(step: &ReplicaStep<'a>, from: &[u8], count_max: usize) -> Self {
        let (layout, mut page) = (step.layout(), Self::default());
        let mut room = page_length(layout, count_max);
        for partition in walked_partitions(layout, step.layouts().hands_over_step_only(), from) {
            let chunks = step.chunks().list(partition, last_chunk_before(partition, from), room);
            if chunks.is_err() || may_still_arrive(step, partition) {
                page.incomplete_partitions += 1;
            }
            for chunk in chunks.into_iter().flatten() {
                room -= 1;
                let key = chunk_key(partition, chunk.header.id);
                page.next = (room == 0).then(|| after_key(&key));
                page.add(step, key, chunk);
            }
            if room == 0 {
                break;
            }
        }
        page
    }

    fn add(&mut self, step: &ReplicaStep<'a>, key: Vec<u8>, chunk: StoredChunk) {
        let placement = Placement::of_header(step.buckets(), &chunk.header);
        if placement.is_none_or(|placement| is_plain_copy(placement, &chunk)) {
            self.chunks.push(HeldChunk {
                key,
                bytes: chunk.header.length.into(),
                homes: placement.map(Placement::settled_homes),
            });
        } else if !step.layout().is_joint() {
            // Slots change only when a layout settles (rule E2).
            self.coded.push(chunk);
        }
    }
}

/// Whether a piece of an earlier layout may still be on its way to this disk (rule E8).
fn may_still_arrive(step: &ReplicaStep<'_>, partition: Partition) -> bool {
    let is_awaited = !step.layout().is_serving(step.me()) && step.chunks().are_changing(partition)
        || step.layout().has_codes() && step.chunks().awaits_earlier_write(partition);
    is_awaited && !step.is_planted(Planted::ReportWhileArriving)
}

/// Whether another member sends a chunk to the homes that lack it. That is the first home that holds
/// it, so it travels once and all members share the work. In a joint layout, a new member sends nothing
/// yet. `homes` says whether each home holds the chunk, if it has answered.
pub(crate) fn has_other_sender(step: &ReplicaStep<'_>, homes: &[(NodeId, Option<bool>)]) -> bool {
    let may_hold = |(home, holds): &&(NodeId, Option<bool>)| holds.unwrap_or_else(|| step.is_up(*home));
    homes.iter().find(may_hold).is_some_and(|(first, _)| {
        *first != step.me() && (!step.layout().is_joint() || step.layout().voters().any(|old| old == *first))
    })
}

/// Restarts the handover if a chunk has reached the disk of a former home. The handover may have passed
/// its place already. A cluster with codes has the worklist of `strays.rs` for that.
pub(crate) fn hand_over_if_stray(step: &mut ReplicaStep<'_>, partition: Partition, bucket: BucketId) {
    let layout = step.layout();
    if layout.stamp() != LayoutStamp::FOUNDING
        && !layout.has_codes()
        && !Placement::of_partition(layout, partition, step.buckets().copies_of(bucket)).is_home(step.me())
        && !step.is_planted(Planted::LateChunkKept)
    {
        step.layouts_mut().hand_over_chunks_again();
    }
}
