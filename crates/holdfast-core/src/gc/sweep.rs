//! The daily sweep: finds chunks that no sibling names (rule D10). They belong to uploads that were
//! never completed, to writes that failed, or to siblings that only stand-ins ever held.
//!
//! Each node walks the headers of its chunks, and asks the homes about every chunk whose commit
//! deadline has passed. A sweep deletes nothing: it notes such chunks as garbage, and a collection
//! deletes them after the gate. Chunks that cannot be asked about now are met again the next day.
//! The sweep also aborts uploads that were not completed in time, so that their parts become
//! garbage. And it adds strays to their worklist that are missing there (rule E6).

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::bodies::placement::are_pieces_moving;
use crate::bodies::strays::note_if_stray;
use crate::gc::requests::{GcRequests, homes_to_ask};
use crate::gc::{GcLayer, GcStep};
use crate::replica::garbage::{PartSeen, abandoned_key};
use crate::replica::parts::Parts;
use crate::replica::scan_skipping_corruption::END;
use crate::replica::step::Step;
use crate::types::bucket::{Bucket, BucketSettings};
use crate::types::garbage::{GcReply, GcRequest};
use crate::types::ids::{BucketId, ChunkId, NodeId, ObjectKey, PartId, Partition};
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::storage::{Space, StoredChunk};
use crate::wire::load::Load;
use crate::wire::message::{Message, OpId};
use crate::wire::operation::{Operation, Progress};

/// Headers read in one step.
const HEADERS_AT_ONCE: usize = 128;

/// Homes are asked once this many parts have been found.
const ASK_FROM_PARTS: usize = 128;

/// Uploads checked in one step. Each of them may have to be aborted.
const UPLOADS_AT_ONCE: usize = 8;

/// Pause between two steps, in milliseconds. For a million chunks they add up to 80 s.
const STEP_MS: u64 = 10;

/// An unanswered request is repeated this often. Then its parts wait for the next sweep.
const RESENDS_MAX: u32 = 5;

/// Has coordinators abort uploads whose deadline has passed. Returns where to continue, if there
/// are more to check.
fn abort_expired(step: &mut GcStep<'_>, from: &[u8]) -> Option<Vec<u8>> {
    let (expired, next) = step.rows().expired_uploads(from, UPLOADS_AT_ONCE);
    for (place, upload) in expired {
        if let Some(settings) = step.buckets().registry().settings_of(place.bucket) {
            step.expired_uploads.push((settings, place, upload));
        }
    }
    next
}

pub(crate) struct SweepOp {
    partition: u16,
    after: Option<ChunkId>,
    /// Where the walk over uploads continues, which follows that over chunks. `None` when it is
    /// done.
    uploads_from: Option<Vec<u8>>,
    /// Parts whose deadline has passed, and how much of each was found.
    parts: BTreeMap<(Place, PartId), PartSeen>,
    /// Requests to the homes about these parts.
    requests: GcRequests,
    /// All homes have answered, and none names the parts that are left.
    are_parts_unreferenced: bool,
    wake_us: u64,
    /// Ids of deleted buckets whose names are in use again. Computed when the first unknown bucket
    /// is met.
    past_buckets: Option<BTreeMap<BucketId, Arc<Bucket>>>,
}

impl SweepOp {
    pub(crate) fn spawn_if_due(step: &mut GcStep<'_>) {
        let first_us = step.now().after_ms(step.config().dead_wait_ms);
        if !step.gc.begin_sweep(step.now().mono_us, first_us) {
            return;
        }
        let op = Self {
            partition: 0,
            after: None,
            uploads_from: Some(Vec::new()),
            parts: BTreeMap::new(),
            requests: GcRequests::new(step, RESENDS_MAX),
            are_parts_unreferenced: false,
            wake_us: 0,
            past_buckets: None,
        };
        step.spawned.push(Box::new(op));
    }

    /// Reads more headers, or asks homes once enough parts have been found.
    fn walk(&mut self, step: &mut GcStep<'_>) -> Progress {
        let is_over = usize::from(self.partition) >= step.layout().partition_count();
        if self.parts.len() >= ASK_FROM_PARTS || is_over && !self.parts.is_empty() {
            return self.begin_asking(step);
        }
        if is_over && let Some(from) = self.uploads_from.take() {
            if let Some(suspended) = step.await_rows(Load::range(Space::Uploads, &from, &END, UPLOADS_AT_ONCE)) {
                self.uploads_from = Some(from);
                return suspended;
            }
            self.uploads_from = abort_expired(step, &from);
            return Progress::Until(step.now().after_ms(STEP_MS));
        }
        if is_over {
            let next_us = step.now().after_ms(step.config().sweep_ms());
            step.gc.next_sweep_us = Some(next_us);
            return Progress::Done;
        }
        if let Some(suspended) = step.await_rows(self.load_for_headers(step)) {
            return suspended;
        }
        self.read_headers(step);
        Progress::Until(step.now().after_ms(STEP_MS))
    }

    /// What [`Self::read_headers`] reads.
    fn load_for_headers(&self, step: &GcStep<'_>) -> Load {
        let (partitions, after) = (usize::from(self.partition)..step.layout().partition_count(), self.after);
        Load::scan((partitions, after), |&(ref partitions, after), loader| {
            let (mut left, mut after) = (HEADERS_AT_ONCE, after);
            for partition in partitions.clone().take(HEADERS_AT_ONCE) {
                left -= loader.chunks(Partition(partition as u16), after.take(), left).len();
            }
        })
    }

    /// Reads some headers. Empty partitions cost next to nothing, so one step covers several.
    fn read_headers(&mut self, step: &mut GcStep<'_>) {
        // Without a stored time the clock must do, which the gate compares with those of all members.
        let trusted = step.buckets().trusted_time();
        let mut left = HEADERS_AT_ONCE;
        for _ in 0..HEADERS_AT_ONCE {
            if left == 0 || usize::from(self.partition) >= step.layout().partition_count() {
                return;
            }
            // Readers and scrubs deal with an index that cannot be read. The sweep goes on with the
            // next partition.
            let headers = step
                .chunks()
                .list(Partition(self.partition), self.after, left)
                .unwrap_or_default();
            if headers.len() < left {
                self.partition += 1;
                self.after = None;
            } else {
                self.after = headers.last().map(|chunk| chunk.header.id);
            }
            left -= headers.len();
            for StoredChunk { header, pieces } in headers {
                // While pieces move, the handover takes care of them.
                let is_moving = are_pieces_moving(step.layout(), header.partition);
                for stored in pieces.iter().filter(|_| !is_moving) {
                    note_if_stray(step.replica_mut(), &header, stored.piece);
                }
                if step.is_outlived(header.commit_deadline_ms)
                    && trusted.is_none_or(|time| time.allows_expiry(header.commit_deadline_ms))
                    && let Some(place) = self.place_of(step, &header.owner)
                {
                    let seen = self.parts.entry((place, header.id.part)).or_default();
                    seen.chunks = seen.chunks.max(header.id.index.saturating_add(1));
                    seen.bytes += u64::from(header.length);
                }
            }
        }
    }

    /// The place of the key that owns a chunk. The settings of a past bucket are forgotten, but all
    /// buckets of one name have the same shards, and its orphans name their chunks there (rule B5).
    fn place_of(&mut self, step: &GcStep<'_>, owner: &ObjectKey) -> Option<Place> {
        step.buckets().place_of(owner).or_else(|| {
            let registry = &step.buckets().registry();
            let past = self.past_buckets.get_or_insert_with(|| registry.past_buckets());
            past.get(&owner.bucket).map(|present| {
                let settings = BucketSettings {
                    id: owner.bucket,
                    ..present.settings
                };
                step.buckets().place(&settings, owner)
            })
        })
    }

    fn begin_asking(&mut self, step: &mut GcStep<'_>) -> Progress {
        let names = self.parts.keys().flat_map(|name| {
            let homes = homes_to_ask(step, &name.0);
            homes.into_iter().map(|home| (home, name.clone()))
        });
        self.requests.queue_names(names, GcRequest::Named);
        self.advance(step)
    }

    /// Waits for the homes, or goes on in a later step once all have answered.
    fn advance(&mut self, step: &mut GcStep<'_>) -> Progress {
        match self.requests.advance(step) {
            Ok(Some(progress)) => progress,
            Ok(None) => {
                self.are_parts_unreferenced = true;
                Progress::Until(step.now().mono_us)
            }
            Err(_) => self.skip_batch(step),
        }
    }

    /// A home cannot answer, so these parts wait for the next sweep.
    fn skip_batch(&mut self, step: &mut GcStep<'_>) -> Progress {
        self.parts.clear();
        self.requests.cancel(step);
        Progress::Until(step.now().mono_us)
    }

    /// Notes the parts that no home names as garbage. A collection asks once more before it deletes
    /// them.
    fn note_unreferenced(&mut self, step: &mut GcStep<'_>) -> Progress {
        let notes = self
            .parts
            .keys()
            .map(|(place, part)| Load::row(Space::Dead, &abandoned_key(place, *part)));
        if let Some(suspended) = step.await_rows(notes.collect()) {
            return suspended;
        }
        self.are_parts_unreferenced = false;
        let parts = core::mem::take(&mut self.parts);
        if !step.is_planted(Planted::AbandonedKept) {
            step.garbage_mut().note_abandoned(parts);
        }
        Progress::Until(step.now().mono_us)
    }

    /// Remembers the time, so that an event that changes nothing can keep it.
    const fn keep(&mut self, progress: Progress) -> Progress {
        if let Progress::Until(wake_us) = progress {
            self.wake_us = wake_us;
        }
        progress
    }
}

impl Operation<GcLayer> for SweepOp {
    fn id(&self) -> OpId {
        self.requests.id()
    }

    fn is_background(&self) -> bool {
        true
    }

    fn start(&mut self, step: &mut GcStep<'_>) -> Progress {
        self.timer(step)
    }

    fn reply(&mut self, step: &mut GcStep<'_>, from: NodeId, message: Message) -> Progress {
        if self.requests.take_answered(from).is_none() {
            return Progress::Until(self.wake_us);
        }
        let progress = match message {
            Message::GcReply {
                result: Ok(GcReply::Named(named)),
                ..
            } => {
                let named = BTreeSet::from_iter(named);
                self.parts.retain(|(_, part), _| !named.contains(part));
                self.advance(step)
            }
            _ => self.skip_batch(step),
        };
        self.keep(progress)
    }

    fn timer(&mut self, step: &mut GcStep<'_>) -> Progress {
        let progress = if self.requests.is_waiting() {
            self.requests.timer(step).unwrap_or_else(|_| self.skip_batch(step))
        } else if self.are_parts_unreferenced {
            self.note_unreferenced(step)
        } else {
            self.walk(step)
        };
        self.keep(progress)
    }

    fn peer_down(&mut self, step: &mut GcStep<'_>, node: NodeId) -> Progress {
        if !self.requests.awaits(node) {
            return Progress::Until(self.wake_us);
        }
        let progress = self.skip_batch(step);
        self.keep(progress)
    }
}
