//! The daily sweep: finds chunks that no sibling references (rule D10). They belong to uploads that were never
//! completed, to writes that failed, or to siblings that only stand-ins ever held.
//!
//! Each node asks about its unswept chunks (`unswept.rs`) once their commit deadline has passed, and about some others
//! (`recheck.rs`). It asks one home of the key first: a chunk in an object is then swept, because that home notes it as
//! garbage when the object goes. About the rest it asks all homes, daily until none references them. A sweep deletes
//! nothing: it notes unreferenced chunks as garbage, and a collection deletes them after the gate.
//!
//! The sweep also aborts uploads that were not completed in time, so that their parts become garbage. And it adds
//! strays to their worklist that are missing there (rule E6).
//!
//! **Weak**: a partition with many new chunks has its whole index read, in order. So have all partitions after a start.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use crate::bodies::placement::are_pieces_moving;
use crate::bodies::strays::note_if_stray;
use crate::gc::recheck::Recheck;
use crate::gc::requests::{GcRequests, homes_to_ask};
use crate::gc::unswept::Unswept;
use crate::gc::{GcLayer, GcStep};
use crate::replica::chunks::span::ChunkSpan;
use crate::replica::garbage::{PartSeen, abandoned_key};
use crate::replica::parts::Parts;
use crate::replica::scan_skipping_corruption::END;
use crate::replica::step::Step;
use crate::types::garbage::{GcReply, GcRequest};
use crate::types::ids::{ChunkId, NodeId, PartId, Partition};
use crate::types::member::facts::Trust;
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::storage::{Space, StoredChunk};
use crate::wire::load::Load;
use crate::wire::message::{Message, OpId};
use crate::wire::operation::{Operation, Progress};

/// The most chunk headers that the sweep for unreferenced chunks reads between two pauses.
const HEADERS_AT_ONCE: usize = 128;

/// The most partitions or single chunks that the garbage sweep reads between two pauses. Each may cost a seek.
const SPANS_AT_ONCE: usize = 32;

/// The sweep batches this many parts before it asks their homes whether they are referenced.
const ASK_FROM_PARTS: usize = 128;

/// The most multipart uploads that are checked for expiry between two pauses. Each may have to be aborted.
const UPLOADS_AT_ONCE: usize = 8;

/// The pause of the sweep for unreferenced chunks, in milliseconds. For a million chunks the pauses add up to 80 s.
const STEP_MS: u64 = 10;

/// How often the sweep resends an unanswered request before it leaves those parts to the next sweep. Reading the rows
/// for one request may take a hard disk a second, and many times as long while it serves clients first.
const RESENDS_MAX: u32 = 40;

/// Has coordinators abort uploads whose deadline has passed. Returns the key at which to continue, if any is left.
fn abort_expired(step: &mut GcStep<'_>, from: &[u8]) -> Option<Vec<u8>> {
    let (expired, next) = step.rows().expired_uploads(from, UPLOADS_AT_ONCE);
    for (place, upload) in expired {
        if let Some(settings) = step.buckets().registry().settings_of(place.bucket) {
            step.expired_uploads.push((settings, place, upload));
        }
    }
    next
}

/// Returns a test of whether a chunk's commit deadline has passed. Without a stored trusted time, the test relies on
/// this node's clock, which the gate compares with the clocks of all members.
fn has_passed(step: &GcStep<'_>) -> impl Fn(&GcStep<'_>, u64) -> bool + use<> {
    let trusted = step.buckets().trusted_time();
    move |step, deadline_ms| step.is_outlived(deadline_ms) && trusted.is_none_or(|time| time.allows_expiry(deadline_ms))
}

/// The home that a sweep asks first. All holders of a chunk choose the same home, which then has the rows cached.
fn first_home(step: &GcStep<'_>, place: &Place) -> Option<NodeId> {
    let can_answer = |home: &NodeId| {
        let facts = step.membership().gossip.facts_of(*home);
        step.is_up(*home) && facts.is_none_or(|facts| facts.trust == Trust::Sound)
    };
    homes_to_ask(step, place, 0).into_iter().find(can_answer)
}

/// The state of the sweep for unreferenced chunks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Finding,
    AskingOneHome,
    AskingAllHomes,
    /// Noting the remaining parts as garbage, because all homes have answered and none references them.
    Noting,
}

pub(crate) struct SweepOp {
    /// The spans of the chunk index that the sweep has yet to read, in the order of the partitions.
    spans: VecDeque<ChunkSpan>,
    /// The chunks not yet known to belong to an object, which this sweep checks. Those still in doubt are put back.
    taken: BTreeMap<Partition, Unswept>,
    recheck: Recheck,
    /// The partitions with possibly unreferenced chunks, for which the sweep's progress is not stored yet.
    asked_in: BTreeSet<Partition>,
    /// The chunks being checked that no object is known to reference yet, with their commit deadlines.
    chunks: Vec<(Partition, ChunkId, u64)>,
    /// The key at which the scan for expired uploads continues, or `None` when it is done. It runs after the chunks.
    uploads_from: Option<Vec<u8>>,
    /// The possibly abandoned body parts, whose commit deadline has passed, and how much of each is on this disk.
    parts: BTreeMap<(Place, PartId), PartSeen>,
    /// The requests that ask the homes whether an object still references the possibly abandoned parts.
    requests: GcRequests,
    stage: Stage,
}

impl SweepOp {
    pub(crate) fn spawn_if_due(step: &mut GcStep<'_>) {
        let first_us = step.now().after_ms(step.config().dead_wait_ms);
        if !step.gc.begin_sweep(step.now().mono_us, first_us) {
            return;
        }
        let mut op = Self {
            spans: VecDeque::new(),
            taken: BTreeMap::new(),
            recheck: Recheck::begin(step),
            asked_in: BTreeSet::new(),
            chunks: Vec::new(),
            uploads_from: Some(Vec::new()),
            parts: BTreeMap::new(),
            requests: GcRequests::new(step, RESENDS_MAX),
            stage: Stage::Finding,
        };
        op.plan(step);
        step.spawned.push(Box::new(op));
    }

    /// Chooses the chunks that the sweep reads. The first sweep after a start reads all, because a power cut may have
    /// left strays that are on no worklist.
    fn plan(&mut self, step: &mut GcStep<'_>) {
        let (is_first, has_passed) = (!core::mem::replace(&mut step.gc.has_swept, true), has_passed(step));
        for partition in step.layout().partitions() {
            let mut taken = core::mem::replace(step.unswept(partition), Unswept::NONE);
            if is_first || has_passed(step, taken.from_ms) || self.recheck.turn_in(partition).is_some() {
                self.spans.push_back(ChunkSpan::whole(partition));
            } else {
                let due = taken
                    .listed
                    .partition_point(|(deadline_ms, _)| has_passed(step, *deadline_ms));
                *step.unswept(partition) = Unswept {
                    from_ms: taken.from_ms,
                    listed: taken.listed.split_off(due),
                };
                self.spans
                    .extend(taken.listed.iter().map(|(_, id)| ChunkSpan::of_chunk(partition, *id)));
            }
            self.taken.insert(partition, taken);
        }
    }

    /// Reads more chunk headers, or once there are enough, asks the homes whether objects reference those chunks.
    fn walk(&mut self, step: &mut GcStep<'_>) -> Progress {
        let is_over = self.spans.is_empty();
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
            self.settle_batch(step, &BTreeSet::new());
            self.recheck.finish(step);
            let next_us = step.now().after_ms(step.config().sweep_ms());
            step.gc.next_sweep_us = Some(next_us);
            return Progress::Done;
        }
        let spans = self.spans.iter().take(SPANS_AT_ONCE).copied().collect();
        if let Some(suspended) = step.await_rows(Load::spans(spans, HEADERS_AT_ONCE)) {
            return suspended;
        }
        self.read_headers(step);
        Progress::Until(step.now().after_ms(STEP_MS))
    }

    fn read_headers(&mut self, step: &mut GcStep<'_>) {
        let mut budget = HEADERS_AT_ONCE;
        for _ in 0..SPANS_AT_ONCE {
            let Some(span) = self.spans.pop_front() else { return };
            let walked = step.chunks().walk(span, &mut budget);
            self.add_to_batch(step, walked.chunks);
            match walked.rest {
                Ok(None) => {}
                Ok(Some(rest)) => return self.spans.push_front(rest),
                // Readers and scrubs deal with an unreadable index, so the sweep just retries the partition next time.
                Err(_) => step.unswept(span.partition).merge(&self.taken[&span.partition]),
            }
        }
    }

    fn add_to_batch(&mut self, step: &mut GcStep<'_>, chunks: Vec<StoredChunk>) {
        let has_passed = has_passed(step);
        for StoredChunk { header, pieces } in chunks {
            let (partition, id, deadline_ms) = (header.partition, header.id, header.commit_deadline_ms);
            // While a partition's pieces are moving, the sweep leaves its strays to the handover.
            let lists_strays = !are_pieces_moving(step.layout(), partition);
            for stored in pieces.iter().filter(|_| lists_strays) {
                note_if_stray(step.replica_mut(), &header, stored.piece);
            }
            if !self.taken[&partition].contains(deadline_ms, id) && !self.recheck.covers(step, &header) {
                continue;
            }
            if has_passed(step, deadline_ms)
                && let Some(settings) = step.buckets().registry().settings_of(header.owner.bucket)
            {
                let place = step.buckets().place(&settings, &header.owner);
                let seen = self.parts.entry((place, id.part)).or_default();
                seen.chunks = seen.chunks.max(id.index.saturating_add(1));
                seen.bytes += u64::from(header.length);
                self.chunks.push((partition, id, deadline_ms));
                self.asked_in.insert(partition);
            } else {
                step.sweep_later(partition, id, deadline_ms);
            }
        }
    }

    fn begin_asking(&mut self, step: &mut GcStep<'_>) -> Progress {
        self.stage = Stage::AskingOneHome;
        let names = self
            .parts
            .keys()
            .filter_map(|name| Some((first_home(step, &name.0)?, name.clone())));
        self.requests.queue_names(names, GcRequest::Committed);
        self.advance(step)
    }

    /// Leaves the chunks not found in an object to a later sweep, and stores the progress of finished partitions.
    ///
    /// Chunks recorded as garbage are checked again only if their partition's list has room. They include all deletions
    /// of the last hour, whose old deadlines would have the next sweep ask about every younger chunk, day after day.
    fn settle_batch(&mut self, step: &mut GcStep<'_>, noted: &BTreeSet<PartId>) {
        for (partition, id, deadline_ms) in self.chunks.drain(..) {
            if !noted.contains(&id.part) || step.unswept(partition).has_room() {
                step.sweep_later(partition, id, deadline_ms);
            }
        }
        let unfinished = self.spans.front().map(|span| span.partition);
        for partition in core::mem::take(&mut self.asked_in) {
            if Some(partition) == unfinished {
                self.asked_in.insert(partition);
            } else {
                step.advance_mark(partition);
            }
        }
    }

    fn ask_all_homes(&mut self, step: &mut GcStep<'_>) -> Progress {
        self.stage = Stage::AskingAllHomes;
        let names = self.parts.keys().flat_map(|name| {
            let homes = homes_to_ask(step, &name.0, 0);
            homes.into_iter().map(|home| (home, name.clone()))
        });
        self.requests.queue_names(names, GcRequest::Named);
        self.advance(step)
    }

    /// Waits for the homes to say which chunks they reference, and continues the sweep once all have answered.
    fn advance(&mut self, step: &mut GcStep<'_>) -> Progress {
        match self.requests.advance(step) {
            Ok(Some(progress)) => progress,
            Ok(None) if self.stage == Stage::AskingOneHome => self.ask_all_homes(step),
            Ok(None) => {
                self.stage = Stage::Noting;
                Progress::Until(step.now().mono_us)
            }
            Err(_) => self.skip_batch(step),
        }
    }

    /// Leaves the possibly unreferenced chunks to the next sweep, because a home cannot answer.
    fn skip_batch(&mut self, step: &mut GcStep<'_>) -> Progress {
        self.settle_batch(step, &BTreeSet::new());
        self.stage = Stage::Finding;
        self.parts.clear();
        self.requests.cancel(step);
        Progress::Until(step.now().mono_us)
    }

    /// Notes the parts that no home references as garbage. A collection asks once more before it deletes them.
    fn note_unreferenced(&mut self, step: &mut GcStep<'_>) -> Progress {
        let notes = self
            .parts
            .keys()
            .map(|(place, part)| Load::row(Space::Dead, &abandoned_key(place, *part)));
        if let Some(suspended) = step.await_rows(notes.collect()) {
            return suspended;
        }
        self.stage = Stage::Finding;
        let parts = core::mem::take(&mut self.parts);
        let mut noted: BTreeSet<PartId> = parts.keys().map(|(_, part)| *part).collect();
        if !step.is_planted(Planted::AbandonedKept) {
            let grown = step.garbage_mut().note_abandoned(parts);
            // Check again later the parts whose garbage row grew: a collection that read the old row may delete it.
            if step.gc.pass.removing > 0 {
                noted.retain(|part| !grown.contains(part));
            }
        }
        self.settle_batch(step, &noted);
        Progress::Until(step.now().mono_us)
    }
}

impl Operation<GcLayer> for SweepOp {
    fn id(&self) -> OpId {
        self.requests.id()
    }

    fn is_background(&self) -> bool {
        true
    }

    fn reply(&mut self, step: &mut GcStep<'_>, from: NodeId, message: Message) -> Progress {
        if self.requests.take_answered(from).is_none() {
            return Progress::Unchanged;
        }
        match message {
            Message::GcReply {
                result: Ok(GcReply::Named(named)),
                ..
            } => {
                let named = BTreeSet::from_iter(named);
                self.parts.retain(|(_, part), _| !named.contains(part));
                if self.stage == Stage::AskingOneHome {
                    self.chunks.retain(|(_, id, _)| !named.contains(&id.part));
                }
                self.advance(step)
            }
            _ => self.skip_batch(step),
        }
    }

    fn timer(&mut self, step: &mut GcStep<'_>) -> Progress {
        if self.requests.is_waiting() {
            self.requests.timer(step).unwrap_or_else(|_| self.skip_batch(step))
        } else if self.stage == Stage::Noting {
            self.note_unreferenced(step)
        } else {
            self.walk(step)
        }
    }

    fn peer_down(&mut self, step: &mut GcStep<'_>, node: NodeId) -> Progress {
        if !self.requests.awaits(node) {
            return Progress::Unchanged;
        }
        self.skip_batch(step)
    }
}
