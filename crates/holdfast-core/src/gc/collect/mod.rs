//! A collection: deletes the chunks of overwritten, deleted and abandoned bodies once no member needs
//! them (rules D10, G1). Tombstones go the same way (rule G3): records of deletions, rows of closed
//! uploads, and lives that are over.
//!
//! Each home of a key collects the garbage that it has noted. The first home of the preference list
//! begins, and tells the other homes what it has deleted, so they usually find nothing left to do.
//! A collection covers a range of this node's notes:
//!
//! 1. Read the due notes, a batch at a time, and ask every home of each key which parts its siblings and
//!    open uploads still name. Those parts stay; a home that drops such a sibling later notes its body
//!    again. Keep a hash of each of the others.
//! 2. Pass the gate: ask every member whether it holds hints for these partitions, wait longer than
//!    any message lives (rule G2), and ask again. No member may have held one in between. The next
//!    collection begins with this wait.
//! 3. Read the notes again, and repeat step 1 for what has a hash. This should find nothing new.
//! 4. Have every member delete the chunks of the batch, and wait until that is on its disk. Then the
//!    homes delete their notes.
//!
//! While members are absent or hold hints, only replaced bodies are taken. Steps 1 and 3 then ask every member that can be
//! reached about each of them, and step 2 ignores hints (rule X1).
//!
//! **Invariants.** Every step can be repeated, and is after a crash. A step reads rows only when a timer
//! or the start has woken it, and its [`Stage`] says which.
//!
//! **Weak.** One member that is up but does not answer, or whose clock is off by more than a message life,
//! stops all garbage collection. [`crate::node::Node::garbage`] names it.

mod batch;
mod due;
mod gate;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::gc::absent::Absent;
use crate::gc::collect::batch::{Candidate, GarbageBatch};
use crate::gc::collect::due::{DueTimes, homes_of_garbage};
use crate::gc::collect::gate::{Gate, check_clock};
use crate::gc::requests::{Blocked, GcRequests};
use crate::gc::{GcLayer, GcStep};
use crate::replica::garbage::index::load_for_notes;
use crate::replica::parts::Parts;
use crate::replica::scan_skipping_corruption::next_partition;
use crate::replica::serve::garbage::{forget_garbage, load_for_forgetting};
use crate::replica::step::Step;
use crate::types::disk_class::DiskClass;
use crate::types::event::ClusterEvent;
use crate::types::garbage::{ChunkRange, GcBlocker, GcReply, GcRequest, HintsHeld, OWED_PREFIX};
use crate::types::ids::{NodeId, Partition};
use crate::types::invariant::{DeletionCheck, invariant};
use crate::types::planted::Planted;
use crate::wire::load::Load;
use crate::wire::message::{Message, OpId, Refusal};
use crate::wire::operation::{Operation, Progress};

/// The most body parts and tombstones in one batch of garbage. One body's parts stay together, and can exceed this.
const BATCH_SIZE: usize = 256;

/// Much garbage is split among at least this many concurrent collections. A single collection waits for a sync after
/// each batch, and would leave the disks idle.
const SHARES_OF_BACKLOG: u64 = 16;

/// How often a collection resends an unanswered request before it gives up.
const RESENDS_MAX: u32 = 40;

/// The pause between two pages of garbage notes, in milliseconds. It lets requests of clients run in between.
const PAGE_PAUSE_MS: u64 = 1;

/// The interval at which a garbage collection polls for its turn to delete, after its gate's wait, in milliseconds.
const TURN_POLL_MS: u64 = 500;

/// The state of a garbage collection: what it does next, or waits for.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Stage {
    /// Counting a page of the garbage rows that were already on disk when the node started.
    Count,
    /// Reading the next page of garbage rows, to fill a batch with garbage to collect.
    Scan,
    /// Asking all members for which partitions they hold hints, so that the collector's pass can skip those.
    Probe,
    /// Reading the tombstones that are to be collected.
    ReadTombstones,
    /// Asking the homes which parts of the dead bodies they still reference, and whether they hold the tombstones.
    References,
    /// Deleting these garbage rows, because their data is still in use. Only this node's rows are deleted: another home
    /// may have dropped the sibling since, and then still needs its row.
    Dismiss(Vec<Vec<u8>>),
    /// Asking all members whether they hold hints, before waiting for messages in flight to expire.
    HintsBefore,
    /// Waiting until every message that could refer to the garbage has expired: at `opens_us`, monotonic microseconds.
    Gate { opens_us: u64 },
    /// Asking all members whether they held hints while the collector waited for messages to expire.
    HintsAfter,
    /// Deleting the chunks of the dead bodies.
    Remove,
    /// Deleting the collected tombstones on the other homes.
    Erase,
    /// Deleting the collected tombstones on this node, and all homes' garbage rows of what was collected.
    Forget,
}

/// Counts and reports garbage that stays because a member is absent or holds hints. Only hints cause an early retry:
/// they are soon delivered, whereas an absence may last for weeks, and the member's return schedules a pass.
fn count_held_garbage(step: &mut GcStep<'_>, partition: Partition, bytes: u64) {
    let Some((by, why)) = step.gc.pass.holder_of(partition) else {
        return;
    };
    step.report_held(by, why);
    step.gc.pass.held_bytes = step.gc.pass.held_bytes.saturating_add(bytes);
    step.gc.pass.must_retry |= why == GcBlocker::Hints;
}

pub(crate) struct CollectOp {
    stage: Stage,
    requests: GcRequests,
    due: DueTimes,
    /// The key of the next garbage row to read, or `None` once all rows below `end` have been read.
    cursor: Option<Vec<u8>>,
    end: Vec<u8>,
    batch: GarbageBatch,
    gate: Gate,
    /// Whether the gate's wait is over, so that this garbage collection is now deleting.
    has_left_gate: bool,
    /// How many bodies this collection has removed, and their bytes.
    removed: (u32, u64),
}

impl CollectOp {
    /// Starts collecting the next range of garbage rows, if it is time to.
    pub(crate) fn spawn_if_wanted(step: &mut GcStep<'_>) {
        let Some(from) = step.begin_collection() else { return };
        let op = Self {
            stage: if step.garbage().index().is_counted() {
                Stage::Scan
            } else {
                Stage::Count
            },
            requests: GcRequests::new(step, RESENDS_MAX),
            due: DueTimes::now(step),
            cursor: Some(from),
            end: OWED_PREFIX.to_vec(),
            batch: GarbageBatch::default(),
            gate: Gate::default(),
            has_left_gate: false,
            removed: (0, 0),
        };
        step.spawned.push(Box::new(op));
    }

    /// Continues a garbage collection whose present state reads rows or waits for a timer.
    fn work(&mut self, step: &mut GcStep<'_>) -> Result<Progress, Blocked> {
        let load = match &self.stage {
            Stage::Count => step.garbage().index().load_for_count(),
            Stage::Scan => self
                .cursor
                .as_ref()
                .map_or(Load::NONE, |from| load_for_notes(from, &self.end)),
            Stage::ReadTombstones => self.batch.load(step),
            Stage::Dismiss(keys) => load_for_forgetting(keys),
            _ => Load::NONE,
        };
        if let Some(suspended) = step.await_rows(load) {
            return Ok(suspended);
        }
        match &self.stage {
            Stage::Count => {
                step.garbage_mut().count_more();
                if step.garbage().index().is_counted() {
                    self.stage = Stage::Scan;
                }
                Ok(Progress::Until(step.now().after_ms(PAGE_PAUSE_MS)))
            }
            Stage::Scan => self.scan(step),
            Stage::ReadTombstones => {
                self.batch.read_tombstones(step);
                if self.has_left_gate && !step.is_planted(Planted::UnconfirmedPassesGate) {
                    self.batch.keep_confirmed(step, &self.gate);
                }
                self.batch.ask_homes(step, &mut self.requests);
                self.ask(step, Stage::References)
            }
            Stage::Dismiss(keys) => {
                let me = step.me();
                // Errors are ignored, because the next pass finds the garbage notes that cannot be read now.
                let _ = forget_garbage(step.replica_mut(), me, keys);
                self.use_batch(step)
            }
            Stage::Gate { opens_us } if step.now().mono_us < *opens_us => Ok(Progress::Until(*opens_us)),
            Stage::Gate { .. } if !step.gc.pass.has_room_to_remove() => {
                Ok(Progress::Until(step.now().after_ms(TURN_POLL_MS)))
            }
            Stage::Gate { .. } => {
                step.gc.pass.removing += 1;
                self.has_left_gate = true;
                self.ask_for_hints(step, Stage::HintsAfter)
            }
            _ => self.requests.timer(step),
        }
    }

    /// Reads a page of garbage rows, and adds those that are old enough to the batch to collect.
    fn scan(&mut self, step: &mut GcStep<'_>) -> Result<Progress, Blocked> {
        let from = self.cursor.take().unwrap_or_else(|| self.end.clone());
        let notes;
        let until_ms = self.due.latest_ms(step);
        (notes, self.cursor) = step.garbage_mut().noted_until(&from, &self.end, until_ms);
        let size_max = BATCH_SIZE.min(self.room(step));
        for (key, place, body) in notes {
            if self.batch.size() >= size_max {
                self.cursor = Some(key);
                break;
            }
            let (n, mut homes) = homes_of_garbage(step, &place, &body);
            if !self.due.is_due(step, &body, &homes) {
                continue;
            }
            if step.gc.pass.hinted.is_none() {
                (step.gc.pass.hinted, step.gc.pass.absent) = (Some(BTreeMap::new()), Absent::now(step));
                self.cursor = Some(key);
                return self.ask_for_hints(step, Stage::Probe);
            }
            let is_held = step.gc.pass.holder_of(place.partition).is_some();
            let absent = step.gc.pass.absent.as_ref();
            let replaced = absent
                .filter(|_| is_held)
                .and_then(|absent| absent.replaced_sibling(step, &key, &place));
            let is_shut = self.has_left_gate && !self.gate.partitions().contains(&place.partition);
            if replaced.is_none() && (is_held || is_shut) {
                // Hints block all garbage of this partition unless rule X1 applies, so skip to the next partition.
                if absent.is_none() {
                    let next = self.cursor.take().zip(next_partition(&key));
                    self.cursor = next.map(|(next_page, next_partition)| next_page.max(next_partition));
                }
                if !self.has_left_gate {
                    count_held_garbage(step, place.partition, body.bytes());
                }
                continue;
            }
            homes.retain(|home| !step.gc.pass.is_absent(*home));
            self.batch.add(Candidate {
                key,
                place,
                parts: body.manifest.parts,
                is_partial: false,
                tombstone: None,
                n,
                homes,
                replaced,
            });
        }
        if self.batch.size() >= size_max || self.cursor.is_none() && self.batch.size() > 0 {
            return Ok(self.read_next(step, Stage::ReadTombstones));
        }
        self.read_on(step)
    }

    /// How many more body parts and tombstones this garbage collection may take on.
    fn room(&self, step: &GcStep<'_>) -> usize {
        if self.has_left_gate {
            return usize::MAX;
        }
        let share = step.garbage().index().notes() / SHARES_OF_BACKLOG;
        if self.gate.note_count() >= share.max(BATCH_SIZE as u64) {
            return 0;
        }
        let parts_max = step.config().collection_parts_max;
        parts_max.saturating_sub(self.gate.confirmed_count())
    }

    /// Reads the next page of garbage rows if more fit. Otherwise proceeds to the gate, or ends the collection.
    fn read_on(&mut self, step: &mut GcStep<'_>) -> Result<Progress, Blocked> {
        if self.cursor.is_some() && self.room(step) > 0 {
            self.stage = Stage::Scan;
            Ok(Progress::Until(step.now().after_ms(PAGE_PAUSE_MS)))
        } else if self.has_left_gate || self.gate.confirmed_count() == 0 {
            Ok(Progress::Done)
        } else {
            self.ask_for_hints(step, Stage::HintsBefore)
        }
    }

    /// Switches the garbage collection to a state that reads rows. An immediate timer runs it, as a separate event.
    fn read_next(&mut self, step: &GcStep<'_>, stage: Stage) -> Progress {
        self.stage = stage;
        Progress::Until(step.now().mono_us)
    }

    /// Acts on garbage that no home needs: before the gate's wait it is only remembered, and afterwards deleted.
    fn use_batch(&mut self, step: &mut GcStep<'_>) -> Result<Progress, Blocked> {
        for (partition, bytes) in self.batch.drop_objected(step) {
            count_held_garbage(step, partition, bytes);
        }
        if self.has_left_gate {
            let unagreed = self.batch.first_unagreed();
            let is_safe = unagreed.is_none() && self.gate.has_held(step);
            if !step.permits_deletion(DeletionCheck::Garbage, is_safe, || {
                unagreed.unwrap_or(&self.end).to_vec()
            }) {
                return Ok(Progress::Done);
            }
            self.batch.begin_removal(step, &self.gate);
            return self.remove_more(step);
        }
        core::mem::take(&mut self.batch).confirm(step, &mut self.gate);
        self.read_on(step)
    }

    fn remove_more(&mut self, step: &mut GcStep<'_>) -> Result<Progress, Blocked> {
        invariant!(
            step,
            self.has_left_gate && (!step.layout().is_joint() || self.gate.partitions().is_empty()),
            "rules G1, L5: garbage goes only after the gate, which lets only replaced bodies pass in a joint layout"
        );
        if self.batch.has_unremoved() {
            self.batch.ask_to_remove(step, &mut self.requests);
            return self.ask(step, Stage::Remove);
        }
        self.batch.ask_others_to_erase(step, &mut self.requests);
        self.ask(step, Stage::Erase)
    }

    fn ask_for_hints(&mut self, step: &mut GcStep<'_>, stage: Stage) -> Result<Progress, Blocked> {
        let partitions: Vec<Partition> = if stage == Stage::Probe {
            // The early poll for hints only saves work, so it covers just this node's partitions. Safety does not
            // depend on it: the gate asks about every partition in which garbage is deleted.
            let (layout, me, n_max) = (step.layout(), step.me(), step.buckets().n_max());
            let all = (0..layout.partition_count()).map(|number| Partition(number as u16));
            all.filter(|partition| step.config().probes_hints && layout.is_home(me, *partition, n_max))
                .collect()
        } else {
            self.gate.partitions().iter().copied().collect()
        };
        if !step.is_planted(Planted::GateLeftOut) {
            for member in step.present_members() {
                self.requests.queue(member, GcRequest::Hints(partitions.clone()));
            }
        }
        self.ask(step, stage)
    }

    /// Switches the garbage collection to `stage`, and sends the queued requests.
    fn ask(&mut self, step: &mut GcStep<'_>, stage: Stage) -> Result<Progress, Blocked> {
        self.stage = stage;
        self.advance(step)
    }

    /// Waits for the members' answers, or moves the garbage collection to its next state once all have arrived.
    fn advance(&mut self, step: &mut GcStep<'_>) -> Result<Progress, Blocked> {
        if let Some(progress) = self.requests.advance(step)? {
            return Ok(progress);
        }
        match self.stage {
            Stage::References => match self.batch.take_kept_whole() {
                keys if keys.is_empty() => self.use_batch(step),
                keys => Ok(self.read_next(step, Stage::Dismiss(keys))),
            },
            Stage::HintsBefore => Ok(self.enter_gate(step)),
            Stage::HintsAfter if self.gate.is_shut() => Ok(Progress::Done),
            Stage::HintsAfter => {
                step.gc.blocked_by = step.gc.pass.blocked_by;
                self.read_on(step)
            }
            Stage::Remove => self.remove_more(step),
            Stage::Erase => {
                invariant!(
                    step,
                    !self.batch.has_unremoved(),
                    "rule D10: a note outlasts its chunks, so that a collection can be repeated"
                );
                self.batch.ask_to_forget(step, &mut self.requests);
                self.ask(step, Stage::Forget)
            }
            Stage::Forget => {
                let (bodies, bytes) = core::mem::take(&mut self.batch).bodies();
                self.removed = (self.removed.0 + bodies, self.removed.1.saturating_add(bytes));
                self.read_on(step)
            }
            _ => self.read_on(step),
        }
    }

    /// Begins to wait for messages in flight to expire, and leaves unread garbage rows to the next collection.
    fn enter_gate(&mut self, step: &mut GcStep<'_>) -> Progress {
        let (from, to) = self.gate.close();
        step.gc.pass.next_from = self.cursor.replace(from);
        self.end = to;
        if self.gate.is_shut() {
            return Progress::Done;
        }
        let own_us = step.now().after_ms(step.config().gate_ms());
        let first_us = *step.gc.pass.first_gate_us.get_or_insert(own_us);
        let opens_us = if step.is_planted(Planted::GateLeftOut) {
            step.now().mono_us
        } else if step.is_planted(Planted::GateOfEarlierCollection) {
            first_us
        } else {
            own_us
        };
        self.stage = Stage::Gate { opens_us };
        Progress::Until(opens_us)
    }

    /// Handles a member's answer. An error ends the collection.
    fn take(
        &mut self,
        step: &mut GcStep<'_>,
        node: NodeId,
        ask: GcRequest,
        result: Result<GcReply, Refusal>,
    ) -> Result<(), GcBlocker> {
        if let (true, Ok(reply)) = (self.has_left_gate, &result) {
            self.batch.note_answer(node, &ask, reply);
        }
        match (ask, result) {
            (_, Err(Refusal::Abstains)) => return Err(GcBlocker::Filling),
            (GcRequest::Named(_), Ok(GcReply::Named(parts))) => self.batch.drop_referenced(parts),
            (GcRequest::Replaced(_, asked), Ok(GcReply::Otherwise(at))) => {
                self.batch.note_objections(node, &asked, &at)
            }
            (GcRequest::Hints(_), Ok(GcReply::Hints(held))) => self.note_hints(step, node, held)?,
            (GcRequest::Tombstones(_), Ok(_)) if step.is_planted(Planted::TombstonesTimed) => {}
            (GcRequest::Tombstones(asked), Ok(GcReply::Otherwise(at))) => self.batch.drop_differing(&asked, &at),
            (GcRequest::Remove(_) | GcRequest::Erase(_) | GcRequest::Forget(_), Ok(GcReply::Done)) => {}
            (GcRequest::Remove(ranges), Err(_)) => self.remove_one_by_one(step, node, ranges),
            _ => return Err(GcBlocker::Failed),
        }
        Ok(())
    }

    /// Handles a member's report of its hints. Garbage in partitions for which it holds hints, or held one during the
    /// wait at the gate, is left to a later pass.
    fn note_hints(&mut self, step: &mut GcStep<'_>, node: NodeId, mut held: HintsHeld) -> Result<(), GcBlocker> {
        if self.stage != Stage::Probe && step.is_planted(Planted::HeldHintsPassGate) {
            held.partitions.iter_mut().for_each(|(_, holds, _)| *holds = false);
        }
        check_clock(step, &held)?;
        self.gate.time_answer(step, node);
        let is_holder = match self.stage {
            Stage::HintsBefore => self.gate.note_hints_before(node, held),
            Stage::HintsAfter => self.gate.note_hints_after(node, &held)?,
            _ => {
                let with_hints = held.partitions.iter().filter(|(_, holds, _)| *holds);
                let hinted = step.gc.pass.hinted.get_or_insert_default();
                hinted.extend(with_hints.map(|(partition, ..)| (*partition, node)));
                false
            }
        };
        if is_holder {
            step.report_blocked(node, GcBlocker::Hints);
        }
        Ok(())
    }

    /// Retries a removal of chunks that failed on a member, one range at a time. A body that still fails waits for a
    /// later pass, and does not block the other bodies.
    fn remove_one_by_one(&mut self, step: &mut GcStep<'_>, by: NodeId, ranges: Vec<ChunkRange>) {
        if let [range] = ranges.as_slice() {
            self.batch.drop_body_of(range.part);
            return step.report_blocked(by, GcBlocker::Failed);
        }
        for range in ranges {
            self.requests.queue(by, GcRequest::Remove(alloc::vec![range]));
        }
    }

    /// Waits for the next event, or ends the collection. A collection that a member blocks deletes
    /// nothing more. If it was still selecting its garbage, no further collection of this pass begins.
    fn conclude(&self, step: &mut GcStep<'_>, outcome: Result<Progress, Blocked>) -> Progress {
        match outcome {
            Ok(Progress::Done) => {}
            Ok(waiting) => return waiting,
            Err((by, why)) => step.report_blocked(by, why),
        }
        let (bodies, bytes) = self.removed;
        if bodies > 0 {
            step.tell(ClusterEvent::Forgotten { bodies, bytes });
        }
        step.gc.pass.removing -= usize::from(self.has_left_gate);
        step.end_collection();
        Progress::Done
    }
}

impl Operation<GcLayer> for CollectOp {
    fn id(&self) -> OpId {
        self.requests.id()
    }

    fn disk_class(&self) -> DiskClass {
        DiskClass::Background
    }

    fn reply(&mut self, step: &mut GcStep<'_>, from: NodeId, message: Message) -> Progress {
        let Message::GcReply { result, .. } = message else {
            return Progress::Unchanged;
        };
        // A member whose disk is overloaded is asked again later, as if its reply had been lost.
        if result == Err(Refusal::Overloaded) {
            return Progress::Unchanged;
        }
        let Some(ask) = self.requests.take_answered(from) else {
            return Progress::Unchanged;
        };
        let taken = self.take(step, from, ask, result).map_err(|why| (from, why));
        let outcome = taken.and_then(|()| self.advance(step));
        self.conclude(step, outcome)
    }

    fn timer(&mut self, step: &mut GcStep<'_>) -> Progress {
        let outcome = self.work(step);
        self.conclude(step, outcome)
    }

    fn layout_changed(&mut self, step: &mut GcStep<'_>) -> Progress {
        step.gc.pass.next_from = None;
        step.gc.pass.must_retry = true;
        self.conclude(step, Ok(Progress::Done))
    }

    fn peer_down(&mut self, step: &mut GcStep<'_>, node: NodeId) -> Progress {
        if self.requests.awaits(node) {
            return self.conclude(step, Err((node, GcBlocker::Away)));
        }
        Progress::Unchanged
    }
}
