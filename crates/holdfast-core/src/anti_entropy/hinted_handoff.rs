//! Hinted handoff (rule H3; Dynamo §4.6): delivers the hints that this node holds for a home as
//! soon as the home can be reached.
//!
//! Each home has one walk at a time. The walk delivers records first, several at once, and then
//! chunks one by one: a reader finds a chunk on any node, but cannot ask for a key that it has
//! never heard of.
//!
//! **Invariants.** A home is crossed off a hint only when it has confirmed exactly what the hint
//! holds at that moment. What fails is tried again for ever, with pauses of up to a minute.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use bytes::Bytes;

use crate::anti_entropy::{AntiEntropyLayer, AntiEntropyStep};
use crate::bodies::push::{PushChunk, PushReply};
use crate::layout::MemberRole;
use crate::replica::chunks::keys::parse_chunk_key;
use crate::replica::hints::{Role, load_for_owed_keys};
use crate::replica::layouts::HandoverStage;
use crate::replica::parts::Parts;
use crate::replica::step::{About, Step};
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

/// How long a handoff pauses while hinted records are in flight, in milliseconds.
const WALK_PAUSE_MS: u64 = 20;

/// A new hint waits this long before its delivery, in milliseconds. Most hints for a home that is
/// up exist because the home was slow, and by then it has the write.
const FIRST_WAIT_MS: u64 = 1_000;

/// The longest pause between two walks over the hints for one home, in milliseconds.
const BACKOFF_MS_MAX: u64 = 60_000;

/// The longest backoff of a handoff while a table is damaged, because setting the rows aside waits for it (rule R3).
const DAMAGED_BACKOFF_MS_MAX: u64 = 5_000;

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
    paused_until_us: Option<u64>,
    backoff_ms: u64,
    /// The number of undelivered hints for this home at the end of the previous walk, or at the start of the handoff.
    owed_count: u64,
    /// The key of the next chunk to deliver, kept while that chunk's header is being loaded.
    next_hint: Option<Vec<u8>>,
    /// The hinted chunk that is being delivered to the home.
    chunk: Option<PushChunk>,
    timeout_us: u64,
}

impl HandoffOp {
    fn new(step: &mut AntiEntropyStep<'_>, home: NodeId) -> Self {
        Self {
            id: step.new_op(),
            home,
            stage: Stage::Records,
            from: Vec::new(),
            paused_until_us: Some(step.now().after_ms(FIRST_WAIT_MS)),
            backoff_ms: FIRST_WAIT_MS,
            owed_count: step.hints().index().owed_to(home),
            next_hint: None,
            chunk: None,
            timeout_us: 0,
        }
    }

    fn walk(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        if let Some(until_us) = self.paused_until_us {
            if step.now().mono_us < until_us {
                return Progress::Until(until_us);
            }
            self.paused_until_us = None;
        }
        if self.stage == Stage::Records {
            return self.walk_records(step);
        }
        self.next_chunk(step)
    }

    fn walk_records(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let delivering = &step.anti_entropy.handoffs.delivering;
        let in_flight = delivering.iter().filter(|(home, _)| *home == self.home).count();
        let room = IN_FLIGHT_MAX.saturating_sub(in_flight);
        if room > 0 {
            // Load the keys of a full batch of hints, because deliveries that end during the load free more room.
            let load = load_for_owed_keys(Space::Hints, self.home, &self.from, IN_FLIGHT_MAX);
            if let Some(suspended) = step.await_rows(load) {
                return suspended;
            }
            let (places, is_end) = self.next_keys(step, Space::Hints, room);
            for key in &places {
                if let Some((place, _)) = Place::parse(key) {
                    DeliverOp::spawn(step, self.home, place);
                }
            }
            if is_end && places.is_empty() && in_flight == 0 {
                self.stage = Stage::Chunks;
                self.from = Vec::new();
                return self.next_chunk(step);
            }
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

    fn next_chunk(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        loop {
            let Some(key) = self.next_hint.take() else {
                if let Some(suspended) =
                    step.await_rows(load_for_owed_keys(Space::ChunkHints, self.home, &self.from, 1))
                {
                    return suspended;
                }
                match self.next_keys(step, Space::ChunkHints, 1) {
                    (mut keys, _) if !keys.is_empty() => self.next_hint = keys.pop(),
                    (_, true) => return self.end_walk(step),
                    (_, false) => return Progress::Until(step.now().after_ms(WALK_PAUSE_MS)),
                }
                continue;
            };
            let Some((partition, id)) = parse_chunk_key(&key) else {
                continue;
            };
            if let Some(suspended) = step.await_rows(Load::chunk(partition, id).and(Load::row(Space::ChunkHints, &key)))
            {
                self.next_hint = Some(key);
                return suspended;
            }
            let op = step.new_op();
            match PushChunk::begin(step.replica_mut(), op, partition, id) {
                Ok(Some(chunk)) => self.chunk = Some(chunk),
                // Drop the hint of a chunk that was never stored, and so never acknowledged. While chunks are being
                // written the hint stays, because a hint is written before its chunk.
                Ok(None)
                    if !step.chunks().are_changing(partition) || step.is_planted(Planted::ChunkInWritingStruckOff) =>
                {
                    let _ = step.hints_mut().strike_off_chunk(&key, self.home);
                    continue;
                }
                // Skip a chunk that cannot be read yet. The next walk over the hints retries it.
                Ok(None) | Err(_) => continue,
            }
            self.id = op;
            self.timeout_us = step.now().after_ms(4 * CONFIRM_WAIT_MS);
            return Progress::Until(self.timeout_us);
        }
    }

    fn send_chunk(&self, step: &mut AntiEntropyStep<'_>) -> Progress {
        if let Some(chunk) = &self.chunk
            && !step.was_in_transit(self.id, 4 * RESEND_MS)
        {
            chunk.offer(step.replica_mut(), self.id, self.home);
        }
        Progress::Until(step.now().after_ms(4 * RESEND_MS).min(self.timeout_us))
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
        (self.stage, self.from, self.chunk) = (Stage::Records, Vec::new(), None);
        if step.anti_entropy.damage.is_lasting() {
            self.backoff_ms = self.backoff_ms.min(DAMAGED_BACKOFF_MS_MAX);
        }
        self.paused_until_us = Some(step.now().after_ms(self.backoff_ms));
        self.backoff_ms = (self.backoff_ms * 2).min(BACKOFF_MS_MAX);
        Progress::Until(step.now().after_ms(self.backoff_ms))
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

    /// Loads the hint of the chunk in flight, because the home's confirmation removes the home from that hint.
    fn load(&self, _: &AntiEntropyStep<'_>, event: &OperationEvent) -> Load {
        match (&self.chunk, event) {
            (Some(chunk), OperationEvent::Reply(..)) => Load::row(Space::ChunkHints, &chunk.key()),
            _ => Load::NONE,
        }
    }

    fn start(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        self.walk(step)
    }

    fn reply(&mut self, step: &mut AntiEntropyStep<'_>, from: NodeId, message: Message) -> Progress {
        let Some(chunk) = self.chunk.as_mut().filter(|_| from == self.home) else {
            return self.walk(step);
        };
        match chunk.take_reply(step.replica_mut(), self.id, self.home, &message) {
            PushReply::Ended(result) => {
                if let Some(chunk) = self.chunk.take().filter(|_| result.is_ok()) {
                    let _ = step.hints_mut().strike_off_chunk(&chunk.key(), self.home);
                }
                return self.walk(step);
            }
            PushReply::UnderWay => self.timeout_us = step.now().after_ms(4 * CONFIRM_WAIT_MS),
            PushReply::Unrelated => {}
        }
        Progress::Until(step.now().after_ms(4 * RESEND_MS).min(self.timeout_us))
    }

    /// Sends the chunk that was read. If it is damaged, the home is removed from its hint, because endless retries
    /// would block garbage collection for ever (rule G1). A node with a good copy delivers the chunk, because it has a
    /// hint of its own or finds the difference in a comparison.
    fn own_chunk_read(&mut self, step: &mut AntiEntropyStep<'_>, result: Result<Option<Bytes>, ReadError>) -> Progress {
        if result == Err(ReadError::Corrupt)
            && let Some(chunk) = &self.chunk
        {
            let _ = step.hints_mut().strike_off_chunk(&chunk.key(), self.home);
        }
        if PushChunk::take_body(&mut self.chunk, result) {
            step.note_hint_sent(self.home);
            self.send_chunk(step)
        } else {
            self.walk(step)
        }
    }

    fn timer(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        self.timeout_us = step.deadline_after_transit_us(self.id, self.timeout_us);
        if self.chunk.is_some() && step.now().mono_us < self.timeout_us {
            return self.send_chunk(step);
        }
        self.chunk = None;
        self.walk(step)
    }

    fn is_ended_by(&self, event: &OperationEvent) -> bool {
        matches!(event, OperationEvent::PeerDown(node) if *node == self.home)
    }

    fn peer_down(&mut self, step: &mut AntiEntropyStep<'_>, node: NodeId) -> Progress {
        if node == self.home {
            return self.finish(step);
        }
        Progress::Until(step.now().after_ms(WALK_PAUSE_MS))
    }
}

/// The delivery of one hinted record to its home.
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
    /// When the hinted record was read, in Unix milliseconds, so that the message can expire (rule G2).
    content_ms: u64,
    timeout_us: u64,
}

impl DeliverOp {
    fn spawn(step: &mut AntiEntropyStep<'_>, home: NodeId, place: Place) {
        if !step.anti_entropy.handoffs.delivering.insert((home, place.clone())) {
            return;
        }
        let op = Self {
            id: step.new_op(),
            home,
            place,
            sent: Digest::default(),
            write: None,
            receiver: home,
            is_confirmed: false,
            content_ms: 0,
            timeout_us: 0,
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
        Progress::Until(step.now().after_ms(RESEND_MS).min(self.timeout_us))
    }

    fn finish(&self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let is_kept = self.is_confirmed && step.layouts().handover() == HandoverStage::Hints;
        if self.write.is_some() && !is_kept {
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

    fn load(&self, _: &AntiEntropyStep<'_>, event: &OperationEvent) -> Load {
        match event {
            OperationEvent::Start => Load::key(&self.place, KeyRows::read(WantedBodies::All)),
            OperationEvent::Reply(..) if !self.place.version.is_null() => {
                Load::row(Space::Hints, &self.place.row_key()).and(Load::index(&self.place))
            }
            OperationEvent::Reply(..) | OperationEvent::Timer => Load::row(Space::Hints, &self.place.row_key()),
            _ => Load::NONE,
        }
    }

    fn start(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        (self.content_ms, self.timeout_us) = (step.now().wall_ms, step.now().after_ms(CONFIRM_WAIT_MS));
        match self.read(step) {
            Ok(()) if self.write.is_some() => return self.send(step),
            Err(ReadError::Corrupt) => step.hints_mut().note_damaged(Space::Hints, &self.place.row_key()),
            Ok(()) | Err(_) => {}
        }
        self.finish(step)
    }

    fn reply(&mut self, step: &mut AntiEntropyStep<'_>, from: NodeId, message: Message) -> Progress {
        match message {
            _ if from != self.receiver => return Progress::Until(step.now().after_ms(RESEND_MS).min(self.timeout_us)),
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
        if step.now().mono_us >= self.timeout_us {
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
        Progress::Until(step.now().after_ms(RESEND_MS).min(self.timeout_us))
    }
}
