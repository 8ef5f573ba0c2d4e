//! Says where the chunks on this disk belong after a change of the layout, and which member sends
//! them there (rule L5). `layout_change/handover.rs` offers them, as it offers rows.

use alloc::vec::Vec;

use crate::bodies::placement::Placement;
use crate::layout::LayoutStamp;
use crate::replica::chunks::keys::{chunk_key, last_chunk_before};
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::ids::{BucketId, NodeId, Partition};
use crate::types::place::after_key;
use crate::types::planted::Planted;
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
    /// Partitions that may have chunks which this page does not show.
    pub(crate) incomplete_partitions: u64,
    /// Where the next page begins. `None`: this is the last one.
    pub(crate) next: Option<Vec<u8>>,
}

impl<'a> ChunkPage<'a> {
    /// What [`Self::read`] reads.
    pub(crate) fn load(step: &ReplicaStep<'_>, from: &[u8], count_max: usize) -> Load {
        let (layout, from) = (step.config().layout.clone(), from.to_vec());
        Load::scan(move |loader| {
            let (first, mut room) = (
                from.first_chunk().map_or(0, |bytes| u16::from_be_bytes(*bytes)),
                count_max,
            );
            for partition in layout.partitions().skip(first.into()) {
                room -= loader
                    .chunks(partition, last_chunk_before(partition, &from), room)
                    .len();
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
        let first = from.first_chunk().map_or(0, |bytes| u16::from_be_bytes(*bytes));
        for partition in layout.partitions().skip(first.into()) {
            let room = count_max - page.chunks.len();
            let headers = step
                .chunks()
                .headers(partition, last_chunk_before(partition, from), room);
            // A chunk of the layout before may still be on its way to the disk.
            if headers.is_err() || !layout.is_serving(step.me()) && step.chunks().are_changing(partition) {
                page.incomplete_partitions += 1;
            }
            for header in headers.into_iter().flatten() {
                let copies = step.buckets().known_n(header.owner.bucket);
                page.chunks.push(HeldChunk {
                    key: chunk_key(partition, header.id),
                    bytes: header.length.into(),
                    homes: copies.map(|copies| Placement::of_partition(layout, partition, copies).settled_homes()),
                });
            }
            if page.chunks.len() == count_max {
                page.next = page.chunks.last().map(|last| after_key(&last.key));
                break;
            }
        }
        page
    }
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
/// its place already.
pub(crate) fn hand_over_if_stray(step: &mut ReplicaStep<'_>, partition: Partition, bucket: BucketId) {
    let layout = step.layout();
    if layout.stamp() != LayoutStamp::FOUNDING
        && !Placement::of_partition(layout, partition, step.buckets().copies_of(bucket)).is_home(step.me())
        && !step.is_planted(Planted::LateChunkKept)
    {
        step.layouts_mut().hand_over_chunks_again();
    }
}
