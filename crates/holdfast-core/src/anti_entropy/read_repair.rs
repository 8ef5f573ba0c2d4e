//! Read repair: makes all copies of one key equal (Dynamo §5). It follows a read or a comparison
//! that found a difference, and the discovery that this node's own copy is damaged.
//!
//! It reads every home that is up, merges their records, and writes the result to each home that
//! differs.
//!
//! **Invariants.** It adds no sibling and forgets none. So any home may run it at any time, any
//! number of times.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use bytes::Bytes;

use crate::anti_entropy::{AntiEntropyLayer, AntiEntropyStep};
use crate::layout::{MemberRole, N_ALL};
use crate::replica::parts::Parts;
use crate::replica::serve::write::refuse_future_ticks;
use crate::replica::step::{About, Step};
use crate::types::event::ClusterEvent;
use crate::types::ids::{Dot, NodeId, SYSTEM_BUCKET};
use crate::types::invariant::invariant;
use crate::types::place::Place;
use crate::types::quorum::{QuorumState, Vote, majority};
use crate::types::record::Record;
use crate::types::storage::{Batch, ReadError};
use crate::wire::load::{KeyChange, KeyRows, Load};
use crate::wire::message::{Message, OpId, ReadResult, RecordCopy, Refusal, repair_write};
use crate::wire::operation::{Operation, OperationEvent, Progress};
use crate::wire::request::WantedBodies;

/// How long a read repair waits for the homes, in milliseconds. A slower home is repaired another time.
pub(super) const REPLY_WAIT_MS: u64 = 3_000;

/// The limit of read repairs in flight, at which comparisons and repairs on demand wait.
const REPAIRS_MAX: usize = 64;

/// How a read repair has ended, from the best to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum KeyRepairOutcome {
    /// The read repair found all readable copies of the key equal.
    Equal,
    /// Copies differed or were damaged, and are equal now.
    Repaired,
    /// The record is intact, but a full disk could not store its copy.
    NoRoom,
    /// The read repair failed: a home did not answer or confirm, or the damaged local copy could not be replaced.
    Failed,
}

impl KeyRepairOutcome {
    pub(crate) const fn is_failure(self) -> bool {
        matches!(self, Self::NoRoom | Self::Failed)
    }
}

/// Work that waits for the repairs of keys that it has begun or joined.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RepairWaiter {
    /// The comparison of records with this member.
    Comparison(NodeId),
    RepairOnDemand,
}

struct KeyRepair {
    /// When the repair began, in monotonic microseconds.
    begun_us: u64,
    waiters: BTreeSet<RepairWaiter>,
}

/// The running read repairs, at most one for each key, and who waits for them.
#[derive(Default)]
pub(super) struct KeyRepairs {
    running: BTreeMap<Place, KeyRepair>,
    /// For each member, the worst outcome of the repairs that its running comparison has waited for.
    worst_for: BTreeMap<NodeId, KeyRepairOutcome>,
    /// The number of keys whose copies were made equal, or whose damaged copy on this disk was replaced.
    repaired_count: u64,
    /// The number of keys whose damaged copy on this disk was replaced while other homes' copies were damaged, too. A
    /// write that only the damaged copies held is lost.
    copies_lost: u64,
}

impl KeyRepairs {
    pub(super) const fn repaired_count(&self) -> u64 {
        self.repaired_count
    }

    pub(super) const fn copies_lost(&self) -> u64 {
        self.copies_lost
    }

    /// Counts a row that was repaired without a read repair.
    pub(super) const fn note_repaired(&mut self) {
        self.repaired_count += 1;
    }

    /// How many more repairs background work may begin.
    pub(super) fn room(&self) -> usize {
        REPAIRS_MAX.saturating_sub(self.running.len())
    }

    pub(super) fn begun_us(&self, place: &Place) -> Option<u64> {
        self.running.get(place).map(|repair| repair.begun_us)
    }

    /// Makes `waiter` wait for the repair of a key. A repair that could not begin counts as failed.
    pub(super) fn track(&mut self, place: &Place, waiter: RepairWaiter) {
        match self.running.get_mut(place) {
            Some(repair) => _ = repair.waiters.insert(waiter),
            None => self.report(waiter, KeyRepairOutcome::Failed),
        }
    }

    pub(super) fn is_awaited_by(&self, waiter: RepairWaiter) -> bool {
        self.running.values().any(|repair| repair.waiters.contains(&waiter))
    }

    /// Stops tracking for a comparison, and returns the worst outcome of its repairs. An unfinished one has failed.
    pub(super) fn end_comparison(&mut self, member: NodeId) -> KeyRepairOutcome {
        let mut worst = self.worst_for.remove(&member).unwrap_or(KeyRepairOutcome::Equal);
        for repair in self.running.values_mut() {
            if repair.waiters.remove(&RepairWaiter::Comparison(member)) {
                worst = KeyRepairOutcome::Failed;
            }
        }
        worst
    }

    /// Ends the repair of a key, and returns whether the repair on demand has waited for it.
    fn end(&mut self, place: &Place, outcome: KeyRepairOutcome) -> bool {
        self.repaired_count += u64::from(outcome == KeyRepairOutcome::Repaired);
        let waiters = self
            .running
            .remove(place)
            .map(|repair| repair.waiters)
            .unwrap_or_default();
        for waiter in &waiters {
            self.report(*waiter, outcome);
        }
        waiters.contains(&RepairWaiter::RepairOnDemand)
    }

    fn report(&mut self, waiter: RepairWaiter, outcome: KeyRepairOutcome) {
        if let RepairWaiter::Comparison(member) = waiter {
            let worst = self.worst_for.entry(member).or_insert(outcome);
            *worst = outcome.max(*worst);
        }
    }
}

pub(crate) struct ReadRepairOp {
    id: OpId,
    place: Place,
    n: u8,
    waiting: Vec<NodeId>,
    copies: Vec<(NodeId, Record)>,
    bodies: Vec<(Dot, Bytes)>,
    is_own_damaged: bool,
    /// This node's record and its intact bodies, if only other bodies are damaged.
    own_remains: Option<RecordCopy>,
    /// The other homes that have answered the read, including those that hold nothing.
    answered: Vec<NodeId>,
    /// The other homes that have answered that their copy of the key is damaged.
    damaged: Vec<NodeId>,
    /// The records of those damaged homes that have lost only bodies. They are asked for only if this node's copy is
    /// damaged too, and are not merged, because a record must travel with its bodies (rule D3).
    remains: Vec<(NodeId, Record)>,
    /// Homes that were sent the merged record and have not confirmed it.
    sent: Vec<NodeId>,
    /// The read repair has sent the merged record to a home, or has replaced this node's damaged copy.
    has_written: bool,
    /// A home that was up did not answer or confirm, or this node's damaged copy could not be
    /// replaced.
    is_partial: bool,
    /// A home's disk was too full to store the record that the read repair has merged.
    lacks_room: bool,
    deadline_us: u64,
    /// When the repair began, in Unix milliseconds. All its reads are later, so its writes expire by this time (rule
    /// G2).
    content_ms: u64,
}

impl ReadRepairOp {
    /// Begins a repair of a key. Returns false if one is running already, or this node cannot repair it now.
    pub(crate) fn spawn(step: &mut AntiEntropyStep<'_>, place: &Place) -> bool {
        // An unconfirmed disk may be an old copy, whose records must not reach the other homes (rule S1).
        let may_begin = step.disk().trust().is_confirmed() && !step.is_being_repaired(place);
        let Some(n) = step.buckets().n_to_repair(place.bucket).filter(|_| may_begin) else {
            return false;
        };
        let (begun_us, waiters) = (step.now().mono_us, BTreeSet::new());
        let repair = KeyRepair { begun_us, waiters };
        step.anti_entropy.key_repairs.running.insert(place.clone(), repair);
        step.rows_mut().note_repair_begun(place);
        let op = Self {
            id: step.new_op(),
            place: place.clone(),
            n,
            waiting: Vec::new(),
            copies: Vec::new(),
            bodies: Vec::new(),
            is_own_damaged: false,
            own_remains: None,
            answered: Vec::new(),
            damaged: Vec::new(),
            remains: Vec::new(),
            sent: Vec::new(),
            has_written: false,
            is_partial: false,
            lacks_room: false,
            deadline_us: step.now().after_ms(REPLY_WAIT_MS),
            content_ms: step.now().wall_ms,
        };
        step.spawned.push(Box::new(op));
        true
    }

    fn add(&mut self, node: NodeId, record: Record, bodies: Vec<(Dot, Bytes)>) {
        for (dot, body) in bodies {
            let sound = record.find(dot).is_some_and(|sibling| sibling.content.is_body(&body));
            if sound && !self.bodies.iter().any(|(own, _)| *own == dot) {
                self.bodies.push((dot, body));
            }
        }
        self.copies.push((node, record));
    }

    fn ask(&mut self, step: &mut AntiEntropyStep<'_>, home: NodeId, bodies: WantedBodies) {
        let message = Message::Read {
            op: self.id,
            place: self.place.clone(),
            known: None,
            bodies,
            to_merge: true,
            versions: None,
        };
        step.send(home, message, About::default());
        self.waiting.push(home);
    }

    fn judge(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        if self.waiting.is_empty() {
            self.write_merged(step)
        } else {
            Progress::Until(self.deadline_us)
        }
    }

    /// Writes the read repair's merged record to every home that has answered with a different one.
    fn write_merged(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        if step.is_outlived(self.content_ms) {
            self.is_partial = true;
            return self.finish(step);
        }
        let mut merged = Record::new();
        self.copies.iter().for_each(|(_, record)| {
            merged.merge(record);
        });
        invariant!(
            step,
            merged
                .siblings()
                .iter()
                .all(|sibling| self.copies.iter().any(|(_, copy)| copy.find(sibling.dot).is_some())),
            "rule D3: a repair adds no sibling"
        );
        invariant!(
            step,
            self.copies
                .iter()
                .all(|(_, copy)| merged.context().includes(copy.context())),
            "rule D3: a repair forgets nothing that a home knows"
        );
        let bodies: Vec<(Dot, Bytes)> = self
            .bodies
            .iter()
            .filter(|(dot, _)| merged.find(*dot).is_some())
            .cloned()
            .collect();
        let complete = merged.has_bodies_in(&bodies);
        if self.is_own_damaged && self.has_read_all_homes(step) && !(complete && self.is_mended_by(&merged)) {
            let mut intact = (step.layout()).tally(self.place.partition, self.place.copies(self.n), majority);
            // A home that lacks this write and has lost a body of its own may still repair that from the others.
            let lacks_write = |record: &Record| {
                (self.own_remains.as_ref()).is_some_and(|own| !record.context().includes(own.record.context()))
            };
            let behind = self.remains.iter().filter(|(_, record)| lacks_write(record));
            for home in self.answered.iter().chain(behind.map(|(home, _)| home)) {
                intact.set(*home, Vote::Yes);
            }
            step.rows_mut()
                .note_beyond_repair(&self.place, intact.verdict() == QuorumState::Met);
        }
        if merged.context().is_empty() || !complete {
            self.is_partial |= self.is_own_damaged || !complete;
            return self.finish(step);
        }
        let me = step.me();
        let copy = RecordCopy {
            record: merged.clone(),
            bodies,
        };
        if self.is_own_damaged {
            let is_replaced = self.replace_damaged(step, &copy) && self.is_mended_by(&merged);
            if is_replaced {
                step.anti_entropy.damage.forget_key(&self.place);
            }
            self.has_written |= is_replaced;
            self.is_partial |= !is_replaced;
        }
        let held = core::mem::take(&mut self.copies);
        // A lost bucket has no known homes, so its records do not spread (rule B8).
        let may_spread = self.n != N_ALL || self.place.bucket == SYSTEM_BUCKET;
        let stale: Vec<NodeId> = held
            .iter()
            .filter(|(_, record)| *record != merged && (may_spread || !record.context().is_empty()))
            .map(|(node, _)| *node)
            .collect();
        if !stale.is_empty() {
            self.has_written = true;
            let (of, nodes) = (self.place.object_key(), stale.clone());
            step.tell(ClusterEvent::Repaired { of, nodes });
        }
        for node in &stale {
            if *node == me {
                let written = step.rows_mut().merge_copy(&self.place, &copy, Batch::default());
                self.note_refusal(written.err());
            } else {
                let write = repair_write(self.id, self.place.clone(), merged.clone(), copy.bodies.clone());
                step.send(*node, Message::Write(write), About::as_of(self.content_ms));
                self.sent.push(*node);
            }
        }
        if self.sent.is_empty() {
            self.finish(step)
        } else {
            Progress::Until(self.deadline_us)
        }
    }

    const fn note_refusal(&mut self, refusal: Option<Refusal>) {
        match refusal {
            Some(Refusal::DiskFull) => self.lacks_room = true,
            Some(_) => self.is_partial = true,
            None => {}
        }
    }

    /// Whether every other home has sent its copy, or has answered that it is damaged, too.
    fn has_read_all_homes(&self, step: &AntiEntropyStep<'_>) -> bool {
        let homes = other_homes(step, &self.place, self.n);
        (homes.iter()).all(|home| self.answered.contains(home) || self.damaged.contains(home))
    }

    /// Whether the copies of the other homes leave nothing damaged here. They may lack the key, or be outdated.
    fn is_mended_by(&self, merged: &Record) -> bool {
        let mut repaired = self.own_remains.clone().unwrap_or_default();
        repaired.record.merge(merged);
        repaired.bodies.extend_from_slice(&self.bodies);
        !merged.context().is_empty() && repaired.has_all_bodies()
    }

    /// Replaces this node's damaged copy, and returns whether it did. All other homes must have been read before (rule
    /// D2), except those whose copies are damaged too, because no wait would help. An event reports the copies that
    /// were lost in that case.
    fn replace_damaged(&mut self, step: &mut AntiEntropyStep<'_>, copy: &RecordCopy) -> bool {
        let is_known = !self.answered.is_empty() && self.has_read_all_homes(step);
        // A former home must not overwrite a body or write that the homes lack, but hand it over later (rule U2).
        let (partition, copies) = (self.place.partition, self.place.copies(self.n));
        let is_home = step.layout().is_home(step.me(), partition, copies);
        let adds_nothing = |record: &Record| !copy.record.clone().merge(record);
        let is_expendable =
            is_home || self.damaged.is_empty() && self.own_remains.iter().all(|own| adds_nothing(&own.record));
        if !is_known || !is_expendable || step.replica_mut().write_over_damage(&self.place, copy).is_err() {
            return false;
        }
        // An acknowledged write is on two homes. If only bodies are damaged here, this home still knows its record. Nor
        // can another home have lost a write if the intact copies cover its record.
        let is_covered =
            |node: &NodeId| (self.remains.iter()).any(|(home, record)| home == node && adds_nothing(record));
        let nodes = Vec::from_iter(self.damaged.iter().copied().filter(|node| !is_covered(node)));
        if nodes.len() + usize::from(self.own_remains.is_none()) > 1 {
            let of = self.place.object_key();
            step.anti_entropy.key_repairs.copies_lost += 1;
            step.tell(ClusterEvent::CopiesLost { of, nodes });
        }
        true
    }

    fn finish(&self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let ended = match (self.is_partial || !self.sent.is_empty(), self.has_written) {
            (true, _) => KeyRepairOutcome::Failed,
            _ if self.lacks_room => KeyRepairOutcome::NoRoom,
            (false, true) => KeyRepairOutcome::Repaired,
            (false, false) => KeyRepairOutcome::Equal,
        };
        let others = other_homes(step, &self.place, self.n).len();
        if !ended.is_failure() && self.answered.len() >= others {
            step.hints_mut().end_repair(&self.place);
        }
        let is_awaited = step.anti_entropy.key_repairs.end(&self.place, ended);
        (step.anti_entropy.repair).key_repair_ended(&self.place, ended, is_awaited);
        Progress::Done
    }
}

/// The other homes of a key that a repair must read. A removed member that is down is left out.
pub(super) fn other_homes(step: &AntiEntropyStep<'_>, place: &Place, n: u8) -> Vec<NodeId> {
    let is_awaited = |home| step.is_up(home) || step.layout().role(home) != Some(MemberRole::Gone);
    let homes = step.layout().homes(place.partition, place.copies(n));
    homes.filter(|home| *home != step.me() && is_awaited(*home)).collect()
}

impl AntiEntropyStep<'_> {
    pub(crate) fn is_being_repaired(&self, place: &Place) -> bool {
        self.anti_entropy.key_repairs.running.contains_key(place)
    }

    /// Begins a read repair of a key, and makes a running repair on demand wait for it.
    pub(crate) fn repair_tracked(&mut self, place: &Place) {
        if !ReadRepairOp::spawn(self, place) && !self.is_being_repaired(place) {
            (self.anti_entropy.repair).key_repair_ended(place, KeyRepairOutcome::Failed, true);
        } else if self.anti_entropy.repair.is_running() {
            self.anti_entropy.key_repairs.track(place, RepairWaiter::RepairOnDemand);
        }
    }
}

impl Operation<AntiEntropyLayer> for ReadRepairOp {
    fn id(&self) -> OpId {
        self.id
    }

    /// Loads this node's copy of the key at the start of the repair, and again before the merged record is written.
    fn load(&self, _: &AntiEntropyStep<'_>, event: &OperationEvent) -> Load {
        match event {
            OperationEvent::Start => Load::key(&self.place, KeyRows::ALL),
            _ if self.waiting.is_empty() || matches!(event, OperationEvent::LayoutChanged) => Load::NONE,
            _ => Load::key(&self.place, KeyRows::change(KeyChange::Any)),
        }
    }

    fn start(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        self.deadline_us = step.now().after_ms(REPLY_WAIT_MS);
        let me = step.me();
        let mut homes = Vec::from_iter(step.layout().homes(self.place.partition, self.place.copies(self.n)));
        // A former home normally drops its damaged copy in the handover, which pauses while the layout is joint. The
        // change may in turn need the budget that this damage takes, so the copy is repaired instead (rule R5).
        if step.layout().is_joint()
            && !homes.contains(&me)
            && step.rows().read_whole(&self.place) == Err(ReadError::Corrupt)
        {
            homes.push(me);
        }
        for home in homes {
            if home == me {
                match step.rows().read_whole(&self.place).map(Option::unwrap_or_default) {
                    Ok(RecordCopy { record, bodies }) => self.add(me, record, bodies),
                    Err(ReadError::Corrupt) => {
                        self.is_own_damaged = true;
                        self.own_remains = step.rows().read_remains(&self.place).ok().flatten();
                    }
                    Err(ReadError::Io | ReadError::Overloaded) => {
                        self.is_partial = true;
                        return self.finish(step);
                    }
                }
            } else if step.is_up(home) {
                self.ask(step, home, WantedBodies::All);
            }
        }
        if self.is_own_damaged {
            step.anti_entropy.damage.note_key(&self.place);
        } else {
            step.anti_entropy.damage.forget_key(&self.place);
        }
        self.judge(step)
    }

    fn reply(&mut self, step: &mut AntiEntropyStep<'_>, from: NodeId, message: Message) -> Progress {
        match message {
            Message::ReadReply { result, .. } if self.waiting.contains(&from) => {
                self.waiting.retain(|node| *node != from);
                match result {
                    Ok(ReadResult::Copy(copy)) if self.damaged.contains(&from) => {
                        self.remains.push((from, copy.record))
                    }
                    _ if self.damaged.contains(&from) => {}
                    Ok(ReadResult::Copy(copy))
                        if refuse_future_ticks(step.replica(), from, &self.place, &copy.record).is_err() =>
                    {
                        self.is_partial = true;
                    }
                    Ok(ReadResult::Copy(RecordCopy { record, bodies })) => {
                        self.answered.push(from);
                        self.add(from, record, bodies);
                    }
                    Ok(ReadResult::Absent | ReadResult::Same) => {
                        self.answered.push(from);
                        self.add(from, Record::new(), Vec::new());
                    }
                    // A home with a damaged copy repairs that copy itself, and contributes nothing to the merge.
                    Err(Refusal::Damaged) => {
                        self.damaged.push(from);
                        if self.is_own_damaged {
                            self.ask(step, from, WantedBodies::None);
                        }
                    }
                    Ok(ReadResult::Versions(_) | ReadResult::Recalled(_)) | Err(_) => self.is_partial = true,
                }
                self.judge(step)
            }
            Message::WriteReply { result, .. } => {
                if self.sent.contains(&from) {
                    self.note_refusal(result.err());
                }
                self.sent.retain(|node| *node != from);
                if self.sent.is_empty() {
                    self.finish(step)
                } else {
                    Progress::Until(self.deadline_us)
                }
            }
            _ => Progress::Until(self.deadline_us),
        }
    }

    fn timer(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        if self.waiting.is_empty() {
            return self.finish(step);
        }
        // A home did not answer in time, so repair only the homes that did.
        self.waiting.clear();
        self.is_partial = true;
        self.deadline_us = step.now().after_ms(REPLY_WAIT_MS);
        self.write_merged(step)
    }

    fn layout_changed(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        self.is_partial = true;
        self.finish(step)
    }

    fn peer_down(&mut self, step: &mut AntiEntropyStep<'_>, node: NodeId) -> Progress {
        let waited = self.waiting.len() + self.sent.len();
        self.waiting.retain(|waiting| *waiting != node);
        self.sent.retain(|sent| *sent != node);
        if waited == self.waiting.len() + self.sent.len() {
            return Progress::Until(self.deadline_us);
        }
        self.is_partial = true;
        if self.copies.is_empty() && self.waiting.is_empty() {
            self.finish(step)
        } else {
            self.judge(step)
        }
    }
}
