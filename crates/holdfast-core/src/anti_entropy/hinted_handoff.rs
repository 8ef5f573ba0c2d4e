//! Hinted handoff (rule H3; Dynamo §4.6): delivers the hints that this node holds for a home as
//! soon as the home can be reached.
//!
//! Each home has one walk at a time. The walk delivers records first, several at once, and then
//! moves chunks to the worklist of strays: a reader finds a chunk on any node, but cannot ask for a key that it has
//! never heard of. A far home is first offered the records, because it may be pulling them from others (rule A3).
//!
//! **Invariants.** A home is crossed off a hint only when it has confirmed exactly what the hint
//! holds at that moment, or when the worklist names the chunk. What fails is tried again for ever, with pauses of up to
//! a minute.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use crate::anti_entropy::pull::offer::{Offer, can_pull};
use crate::anti_entropy::{AntiEntropyLayer, AntiEntropyStep};
use crate::bodies::strays::list_chunk;
use crate::layout::MemberRole;
use crate::replica::chunks::keys::parse_chunk_key;
use crate::replica::hints::{Role, load_for_owed_keys};
use crate::replica::layouts::HandoverStage;
use crate::replica::parts::Parts;
use crate::replica::rows::moved::PAGE_ROWS_MAX;
use crate::replica::step::{About, Step};
use crate::types::backoff::Backoff;
use crate::types::context::Context;
use crate::types::fingerprint::Digest;
use crate::types::ids::NodeId;
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::storage::{ReadError, Space};
use crate::wire::format::record::record_digest;
use crate::wire::load::{KeyRows, Load};
use crate::wire::message::{Message, OpId, Refusal, ReplicaWrite, WritePurpose, repair_write};
use crate::wire::operation::{Operation, OperationEvent, Progress, RESEND_MS};
use crate::wire::request::WantedBodies;

/// The most hinted records in flight to one home: enough to share its syncs, and too few to slow down clients.
const IN_FLIGHT_MAX: usize = 16;

/// The most hints of chunks that one step moves to the worklist.
const CHUNKS_AT_ONCE: usize = 64;

/// How long a handoff pauses while hinted records are in flight, in milliseconds.
const WALK_PAUSE_MS: u64 = 20;

/// A new hint waits this long before its delivery, in milliseconds. Most hints for a home that is
/// up exist because the home was slow, and by then it has the write.
const FIRST_WAIT_MS: u64 = 1_000;

/// The pauses between the walks over the hints for one home.
const BACKOFF: Backoff = Backoff::new(2 * FIRST_WAIT_MS, 60_000);

/// How long a home may take to confirm a hint before the hint is left to the next walk, in milliseconds.
const CONFIRM_WAIT_MS: u64 = 5_000;

#[derive(Default)]
pub(super) struct Handoffs {
    /// The homes to which a handoff is running.
    running: BTreeMap<NodeId, Handoff>,
    /// The records that are being delivered to a home, so that none is sent twice at once.
    delivering: BTreeSet<(NodeId, Place)>,
}

/// The state of the hinted handoff to one home that is kept between two scans of that home's hints.
#[derive(Default)]
struct Handoff {
    /// Whether the handoff's current scan has sent a hint. A hint that a home has confirmed does not count if it only
    /// waits to be readdressed after a layout change (rule H2).
    has_sent: bool,
    /// The number of hints that handoff cannot remove: they are unreadable, or wait to be readdressed to new homes. A
    /// scan that ends without `has_sent` sets the number, and setting `has_sent` resets it to zero.
    stuck_count: u64,
}

impl AntiEntropyStep<'_> {
    /// Whether a home is owed hints that another walk could deliver.
    pub(super) fn awaits_handoff(&self) -> bool {
        let running = &self.anti_entropy.handoffs.running;
        let stuck_count = |home| running.get(&home).map_or(0, |handoff| handoff.stuck_count);
        // Hints for a removed member cannot be delivered. They count again once they name the present homes (rule H2).
        let is_awaited = |home| self.layout().role(home).is_some_and(|role| role != MemberRole::Gone);
        (self.hints().index().all()).any(|owed| owed.count > stuck_count(owed.home) && is_awaited(owed.home))
    }

    fn note_hint_sent(&mut self, home: NodeId) {
        if let Some(handoff) = self.anti_entropy.handoffs.running.get_mut(&home) {
            (handoff.has_sent, handoff.stuck_count) = (true, 0);
        }
    }

    /// Begins a handoff to each of `homes` that is up and is owed hints, unless one is running.
    pub(crate) fn begin_handoffs(&mut self, homes: &[NodeId]) {
        if !self.disk().trust().is_confirmed() {
            return;
        }
        for home in homes {
            let due = self.hints().index().owed_to(*home) > 0 && self.is_up(*home);
            if due && !self.anti_entropy.handoffs.running.contains_key(home) {
                self.anti_entropy.handoffs.running.insert(*home, Handoff::default());
                let op = HandoffOp::new(self, *home);
                self.spawned.push(Box::new(op));
            }
        }
    }
}

/// The kind of hints that a handoff is delivering.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Records,
    Chunks,
}

/// Walks over the hints for one home and delivers them, repeatedly, until none is left.
struct HandoffOp {
    id: OpId,
    home: NodeId,
    stage: Stage,
    /// The key at which the handoff's scan of the hints continues.
    from: Vec<u8>,
    /// When the handoff's pause ends, in monotonic microseconds.
    paused_until_us: u64,
    backoff: Backoff,
    /// The offer of hinted records that a far home is pulling.
    offer: Option<Offer>,
    /// The hints that wait for their delivery, each with the digest that the home has confirmed in an offer.
    records: VecDeque<(Place, Option<Digest>)>,
    /// The number of undelivered hints for this home at the end of the previous walk, or at the start of the handoff.
    owed_count: u64,
    /// The keys of the next hints of chunks, kept while their rows are being loaded.
    chunks: Vec<Vec<u8>>,
}

impl HandoffOp {
    fn new(step: &mut AntiEntropyStep<'_>, home: NodeId) -> Self {
        Self {
            id: step.new_op(),
            home,
            stage: Stage::Records,
            from: Vec::new(),
            paused_until_us: step.now().after_ms(FIRST_WAIT_MS),
            backoff: BACKOFF,
            offer: None,
            records: VecDeque::new(),
            owed_count: step.hints().index().owed_to(home),
            chunks: Vec::new(),
        }
    }

    fn walk(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        if step.now().mono_us < self.paused_until_us {
            return Progress::Until(self.paused_until_us);
        }
        if let Some(offer) = &mut self.offer {
            offer.repeat_if_overdue(step);
            return Progress::Until(step.now().after_ms(RESEND_MS));
        }
        if self.stage == Stage::Records {
            return self.walk_records(step);
        }
        self.next_chunks(step)
    }

    fn walk_records(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let delivering = &step.anti_entropy.handoffs.delivering;
        let in_flight = delivering.iter().filter(|(home, _)| *home == self.home).count();
        let room = IN_FLIGHT_MAX.saturating_sub(in_flight);
        if room > 0 && self.records.is_empty() {
            let is_offered = step.is_far(self.home) && can_pull(step, self.home);
            let page_max = if is_offered { PAGE_ROWS_MAX } else { IN_FLIGHT_MAX };
            if let Some(suspended) = step.await_rows(load_for_owed_keys(Space::Hints, self.home, &self.from, page_max))
            {
                return suspended;
            }
            let (keys, is_end) = self.next_keys(step, Space::Hints, page_max);
            if is_end && keys.is_empty() && in_flight == 0 {
                (self.stage, self.from) = (Stage::Chunks, Vec::new());
                return self.next_chunks(step);
            }
            let places = keys.iter().filter_map(|key| Some(Place::parse(key)?.0));
            if is_offered && !keys.is_empty() {
                let records =
                    Vec::from_iter(places.filter_map(|place| step.hints().digest(&place).map(|it| (place, it))));
                self.id = self.offer.insert(Offer::begin(step, step.me(), self.home, records)).op;
            } else {
                self.records.extend(places.map(|place| (place, None)));
            }
        }
        for (place, confirmed) in self.records.drain(..room.min(self.records.len())) {
            DeliverOp::spawn(step, self.home, place, confirmed);
        }
        Progress::Until(step.now().after_ms(WALK_PAUSE_MS))
    }

    /// Returns the keys of the next hints for this home, and whether the scan has reached the end.
    fn next_keys(&mut self, step: &mut AntiEntropyStep<'_>, space: Space, count_max: usize) -> (Vec<Vec<u8>>, bool) {
        let (keys, next) = step.hints_mut().owed_keys(space, self.home, &self.from, count_max);
        let is_end = next.is_none();
        match (next, keys.last()) {
            (Some(next), _) => self.from = next,
            (None, Some(last)) => self.from = [last.as_slice(), &[0]].concat(),
            (None, None) => {}
        }
        (keys, is_end)
    }

    /// Moves the next hints of chunks to the worklist, which serves all their homes (rule E6). Batches are synced in
    /// order, so a hint or a row is always on disk.
    fn next_chunks(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        // A refill waits for a spare's hints, but not for its strays (rule E8). Its handover delivers the chunks.
        if step.layout().is_spare_or_drained_spare(step.me()) && step.layouts().handover() != HandoverStage::Done {
            return self.end_walk(step);
        }
        if self.chunks.is_empty() {
            let load = load_for_owed_keys(Space::ChunkHints, self.home, &self.from, CHUNKS_AT_ONCE);
            if let Some(suspended) = step.await_rows(load) {
                return suspended;
            }
            match self.next_keys(step, Space::ChunkHints, CHUNKS_AT_ONCE) {
                (keys, _) if !keys.is_empty() => self.chunks = keys,
                (_, true) => return self.end_walk(step),
                (_, false) => return Progress::Until(step.now().after_ms(WALK_PAUSE_MS)),
            }
        }
        if let Some(suspended) = step.await_rows(
            self.chunks
                .iter()
                .map(|key| Load::row(Space::ChunkHints, key))
                .collect(),
        ) {
            return suspended;
        }
        for key in core::mem::take(&mut self.chunks) {
            if let Some((partition, id)) = parse_chunk_key(&key) {
                list_chunk(step.replica_mut(), partition, id);
                if step.hints_mut().strike_off_chunk(&key, self.home).is_ok() {
                    step.note_hint_sent(self.home);
                }
            }
        }
        step.chunks_mut().pieces_mut().strays.hurry();
        Progress::Until(step.now().after_ms(1))
    }

    /// Ends a walk over the hints, and schedules another with backoff if the home is still owed some.
    fn end_walk(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        if step.hints().index().owed_to(self.home) == 0 {
            return self.finish(step);
        }
        let owed_count = step.hints().index().owed_to(self.home);
        let owed_throughout = core::mem::replace(&mut self.owed_count, owed_count).min(owed_count);
        if let Some(handoff) = step.anti_entropy.handoffs.running.get_mut(&self.home)
            && !core::mem::take(&mut handoff.has_sent)
        {
            handoff.stuck_count = owed_throughout;
        }
        (self.stage, self.from, self.chunks) = (Stage::Records, Vec::new(), Vec::new());
        // The pause stays short while a table is damaged, because setting the rows aside waits for it (rule R3).
        if step.anti_entropy.damage.is_lasting() {
            self.backoff.reset();
        }
        self.backoff.fail(step.now());
        self.paused_until_us = self.backoff.due_us();
        Progress::Until(self.paused_until_us)
    }

    fn finish(&self, step: &mut AntiEntropyStep<'_>) -> Progress {
        step.anti_entropy.handoffs.running.remove(&self.home);
        Progress::Done
    }
}

impl Operation<AntiEntropyLayer> for HandoffOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn is_background(&self) -> bool {
        true
    }

    fn reply(&mut self, step: &mut AntiEntropyStep<'_>, _: NodeId, message: Message) -> Progress {
        if let (Some(offer), Message::PullReply { reply, .. }) = (&mut self.offer, message)
            && let Some(records) = offer.take_reply(step.now().mono_us, *reply)
        {
            (self.offer, self.records) = (None, records.into());
        }
        self.walk(step)
    }

    fn timer(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        self.walk(step)
    }

    fn is_ended_by(&self, event: &OperationEvent) -> bool {
        matches!(event, OperationEvent::PeerDown(node) if *node == self.home)
    }

    fn peer_down(&mut self, step: &mut AntiEntropyStep<'_>, node: NodeId) -> Progress {
        if node == self.home {
            return self.finish(step);
        }
        Progress::Unchanged
    }
}

/// The delivery of one hinted record to its home. If the home has confirmed the record already, only its end is left.
struct DeliverOp {
    id: OpId,
    home: NodeId,
    place: Place,
    /// The digest of the hinted record as it was sent, which shows whether the hint has changed since.
    sent: Digest,
    write: Option<ReplicaWrite>,
    /// The member that is sent the record: `home`, or a present home once that has refused it.
    receiver: NodeId,
    is_confirmed: bool,
    is_far: bool,
    /// When the hinted record was read, in Unix milliseconds, so that the message can expire (rule G2).
    content_ms: u64,
    begun_us: u64,
}

impl DeliverOp {
    fn spawn(step: &mut AntiEntropyStep<'_>, home: NodeId, place: Place, confirmed: Option<Digest>) {
        if !step.anti_entropy.handoffs.delivering.insert((home, place.clone())) {
            return;
        }
        let op = Self {
            id: step.new_op(),
            home,
            place,
            sent: confirmed.unwrap_or_default(),
            write: None,
            receiver: home,
            is_confirmed: confirmed.is_some(),
            is_far: step.is_far(home),
            content_ms: 0,
            begun_us: 0,
        };
        step.spawned.push(Box::new(op));
    }

    fn read(&mut self, step: &AntiEntropyStep<'_>) -> Result<(), ReadError> {
        let Some(hint) = step.hints().read(&self.place)? else {
            return Ok(());
        };
        let role = Role::StandIn(hint.owed);
        let bodies = step
            .hints()
            .read_held_bodies(&self.place, &role, &hint.record, WantedBodies::All)?;
        self.sent = record_digest(&hint.record);
        let write = repair_write(self.id, self.place.clone(), hint.record, bodies);
        self.write = Some(ReplicaWrite {
            purpose: WritePurpose::Handoff,
            ..write
        });
        Ok(())
    }

    fn send(&self, step: &mut AntiEntropyStep<'_>) -> Progress {
        if let Some(write) = &self.write {
            step.send(
                self.receiver,
                Message::Write(write.clone()),
                About::as_of(self.content_ms),
            );
        }
        Progress::Until(step.now().after_ms(RESEND_MS).min(self.timeout_us(step)))
    }

    fn timeout_us(&self, step: &AntiEntropyStep<'_>) -> u64 {
        step.timeouts_begin_us(self.id, self.begun_us) + CONFIRM_WAIT_MS * 1_000
    }

    fn finish(&self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let is_kept = self.is_confirmed && step.layouts().handover() == HandoverStage::Hints;
        if (self.write.is_some() || self.is_confirmed) && !is_kept {
            step.note_hint_sent(self.home);
        }
        step.anti_entropy
            .handoffs
            .delivering
            .remove(&(self.home, self.place.clone()));
        Progress::Done
    }
}

impl Operation<AntiEntropyLayer> for DeliverOp {
    fn id(&self) -> OpId {
        self.id
    }

    /// Bytes that go to another site yield to clients, and keep to the limit of the uplink (rule Z4).
    fn is_background(&self) -> bool {
        self.is_far
    }

    fn load(&self, _: &AntiEntropyStep<'_>, event: &OperationEvent) -> Load {
        let hint = || Load::row(Space::Hints, &self.place.row_key());
        match event {
            OperationEvent::Start if !self.is_confirmed => Load::key(&self.place, KeyRows::read(WantedBodies::All)),
            OperationEvent::Start | OperationEvent::Reply(..) if !self.place.version.is_null() => {
                hint().and(Load::index(&self.place))
            }
            OperationEvent::Start | OperationEvent::Reply(..) | OperationEvent::Timer => hint(),
            _ => Load::NONE,
        }
    }

    fn start(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        if self.is_confirmed {
            // The home's record has the confirmed digest, so it has the hint's context unless the hint has changed.
            if let Ok(Some(hint)) = step.hints().read(&self.place) {
                let _ = (step.hints_mut()).strike_off(&self.place, self.home, self.sent, hint.record.context());
            }
            return self.finish(step);
        }
        (self.content_ms, self.begun_us) = (step.now().wall_ms, step.now().mono_us);
        match self.read(step) {
            Ok(()) if self.write.is_some() => return self.send(step),
            Err(ReadError::Corrupt) => step.hints_mut().note_damaged(Space::Hints, &self.place.row_key()),
            Ok(()) | Err(_) => {}
        }
        self.finish(step)
    }

    fn reply(&mut self, step: &mut AntiEntropyStep<'_>, from: NodeId, message: Message) -> Progress {
        match message {
            _ if from != self.receiver => return Progress::Unchanged,
            Message::WriteReply {
                result: Ok(receipt), ..
            } => {
                self.is_confirmed = true;
                if from == self.home {
                    let _ = step
                        .hints_mut()
                        .strike_off(&self.place, self.home, self.sent, &receipt.context);
                }
            }
            // A damaged table may hide the bucket's N, so that the hint cannot be readdressed. It would then keep the rows
            // from being set aside for ever (rule R3). The first member of the list is a home with every N.
            Message::WriteReply {
                result: Err(Refusal::NotHome),
                ..
            } if from == self.home && step.anti_entropy.damage.is_lasting() => {
                let mut members = step.layout().preference_list(self.place.partition);
                if let Some(first) = members.find(|node| ![step.me(), self.home].contains(node)) {
                    self.receiver = first;
                    return self.send(step);
                }
            }
            _ => {}
        }
        self.finish(step)
    }

    fn timer(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        if step.now().mono_us >= self.timeout_us(step) {
            if step.is_planted(Planted::HintGivenUp) {
                let _ = step
                    .hints_mut()
                    .strike_off(&self.place, self.home, self.sent, &Context::new());
            }
            return self.finish(step);
        }
        self.send(step)
    }

    fn peer_down(&mut self, step: &mut AntiEntropyStep<'_>, node: NodeId) -> Progress {
        if node == self.receiver {
            return self.finish(step);
        }
        Progress::Unchanged
    }
}
