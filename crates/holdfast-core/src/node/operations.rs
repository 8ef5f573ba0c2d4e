//! The table of operations in flight, with a timer for each.
//!
//! An operation whose next event reads rows is suspended until they are in memory (rule Q5). Its events are queued in
//! order, so the operation only sees a pause of the process. An event that ends the operation skips the queue.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};

use super::NodeDispatch;
use super::stragglers::Stragglers;
use crate::anti_entropy::AntiEntropyLayer;
use crate::anti_entropy::damage::uploads::UploadRepairOp;
use crate::anti_entropy::read_repair::ReadRepairOp;
use crate::bodies::strays::StraysOp;
use crate::coordinators::CoordinatorLayer;
use crate::coordinators::upload::UploadOp;
use crate::gc::GcLayer;
use crate::gc::collect::CollectOp;
use crate::gc::owed::OwedRemovalsOp;
use crate::gc::sweep::SweepOp;
use crate::layout_change::{HalfCheckOp, LayoutLayer, LayoutStep};
use crate::replica::ReplicaLayer;
use crate::replica::parts::Parts;
use crate::replica::step::{LOAD_AGAIN_MS, LoadWaiter, Step};
use crate::types::planted::Planted;
use crate::wire::effect::ClientToken;
use crate::wire::load::Load;
use crate::wire::message::OpId;
use crate::wire::operation::{Operation, OperationEvent, Progress};

/// The most events that are queued for one suspended operation. Further replies are dropped, as the network may do.
const REPLIES_WAITING_MAX: usize = 1_024;

/// A running operation (a state machine) of any layer of the node.
pub(super) enum AnyOperation {
    Replica(Box<dyn Operation<ReplicaLayer>>),
    Gc(Box<dyn Operation<GcLayer>>),
    AntiEntropy(Box<dyn Operation<AntiEntropyLayer>>),
    Coordinator(Box<dyn Operation<CoordinatorLayer>>),
    Layout(Box<dyn Operation<LayoutLayer>>),
}

/// Evaluates one expression for an operation of any layer. The second form also binds that layer's step.
macro_rules! delegate {
    ($any:expr, $op:ident => $what:expr) => {
        match $any {
            AnyOperation::Replica($op) => $what,
            AnyOperation::Gc($op) => $what,
            AnyOperation::AntiEntropy($op) => $what,
            AnyOperation::Coordinator($op) => $what,
            AnyOperation::Layout($op) => $what,
        }
    };
    ($any:expr, $top:expr, ($op:ident, $step:ident) => $what:expr) => {{
        let top: &mut LayoutStep<'_> = $top;
        match $any {
            AnyOperation::Replica($op) => {
                let $step = top.replica_mut();
                $what
            }
            AnyOperation::Gc($op) => {
                let $step = top.anti_entropy_mut().gc_mut();
                $what
            }
            AnyOperation::AntiEntropy($op) => {
                let $step = top.anti_entropy_mut();
                $what
            }
            AnyOperation::Coordinator($op) => {
                let $step = top.coordinators_mut();
                $what
            }
            AnyOperation::Layout($op) => {
                let $step = top;
                $what
            }
        }
    }};
}

impl AnyOperation {
    fn id(&self) -> OpId {
        delegate!(self, op => op.id())
    }

    fn straggling_bytes(&self) -> Option<usize> {
        delegate!(self, op => op.straggling_bytes())
    }

    fn begins_when_granted(&self) -> bool {
        delegate!(self, op => op.begins_when_granted())
    }

    pub(super) fn is_background(&self) -> bool {
        delegate!(self, op => op.is_background())
    }

    fn load(&self, step: &mut LayoutStep<'_>, event: &OperationEvent) -> Load {
        delegate!(self, step, (op, step) => op.load(step, event))
    }

    fn handle(&mut self, step: &mut LayoutStep<'_>, event: OperationEvent) -> Progress {
        delegate!(self, step, (op, step) => op.handle(step, event))
    }
}

/// An operation in flight, and when to wake it, in monotonic microseconds.
struct Running {
    op: AnyOperation,
    wake_us: u64,
    /// The events that are queued while the operation is suspended.
    waiting: VecDeque<OperationEvent>,
    /// The earliest time at which any record in the queued replies was read, in Unix milliseconds (rule G2).
    content_ms: u64,
    /// When the suspended operation retries a read of rows that the overloaded disk has refused.
    load_again_us: Option<u64>,
}

impl Running {
    fn push(&mut self, event: OperationEvent, content_ms: u64) {
        if carries_records(&event) {
            self.content_ms = self.content_ms.min(content_ms);
        }
        self.waiting.push_back(event);
    }

    fn timer_us(&self) -> Option<u64> {
        if self.waiting.is_empty() {
            Some(self.wake_us)
        } else {
            self.load_again_us
        }
    }
}

fn carries_records(event: &OperationEvent) -> bool {
    matches!(event, OperationEvent::Reply(_, message) if message.carries_records())
}

#[derive(Default)]
pub(super) struct Operations {
    running: BTreeMap<OpId, Running>,
    timers: BTreeSet<(u64, OpId)>,
    /// Operations that have answered their client and still send to slow members.
    pub(super) stragglers: Stragglers,
    /// How many garbage collections were running after the last input. Hundreds may wait, so they count as no load.
    pub(super) collections: usize,
}

impl Operations {
    pub(super) fn count(&self) -> usize {
        self.running.len()
    }

    /// How many operations a client or this node itself is waiting for.
    pub(super) fn in_flight(&self) -> usize {
        self.running
            .len()
            .saturating_sub(self.stragglers.count() + self.collections)
    }

    /// When the next operation is to be woken, in monotonic microseconds.
    pub(super) fn next_us(&self) -> Option<u64> {
        self.timers.first().map(|(wake_us, _)| *wake_us)
    }

    /// Whether this operation is a write that begins once its go-ahead is granted.
    pub(super) fn begins_when_granted(&self, id: OpId) -> bool {
        let running = self.running.get(&id);
        running.is_some_and(|running| running.op.begins_when_granted())
    }

    pub(super) fn ids(&self) -> alloc::vec::Vec<OpId> {
        self.running.keys().copied().collect()
    }

    fn take(&mut self, id: OpId) -> Option<Running> {
        let running = self.running.remove(&id)?;
        if let Some(timer_us) = running.timer_us() {
            self.timers.remove(&(timer_us, id));
        }
        self.stragglers.remove(id);
        Some(running)
    }

    fn insert(&mut self, running: Running) {
        let (id, straggling_bytes) = (running.op.id(), running.op.straggling_bytes());
        let sends_chunk = delegate!(&running.op, op => op.sends_chunk());
        self.timers.extend(running.timer_us().map(|timer_us| (timer_us, id)));
        self.running.insert(id, running);
        if let Some(bytes) = straggling_bytes {
            self.stragglers.insert(id, bytes, sends_chunk);
        }
    }
}

impl NodeDispatch<'_> {
    /// Delivers an event to an operation, or queues the event if the operation is suspended.
    pub(super) fn wake(&mut self, id: OpId, event: OperationEvent) {
        let Some(running) = self.operations.running.get_mut(&id) else {
            return;
        };
        let (waiting, content_ms) = (&mut running.waiting, self.step.io().content_ms);
        let must_wait = |_: &_| !delegate!(&running.op, op => op.is_ended_by(&event));
        match (waiting.front().filter(must_wait), event) {
            (None, event) => {
                if let Some(running) = self.operations.take(id) {
                    self.run(Running { content_ms, ..running }, event);
                }
            }
            // A new layout jumps the queue, because replies from the old layout must not count any more (rule L4).
            (Some(first), event @ OperationEvent::LayoutChanged) => {
                waiting.insert(usize::from(matches!(first, OperationEvent::Start)), event);
            }
            (_, OperationEvent::Reply(..)) if waiting.len() >= REPLIES_WAITING_MAX => {}
            (_, event) => running.push(event, content_ms),
        }
    }

    /// Lets an operation handle `first` and then its queued events, until one needs rows that are not loaded.
    fn run(&mut self, running: Running, first: OperationEvent) {
        let class = delegate!(&running.op, op => op.disk_class());
        self.in_class(class, |dispatch| dispatch.handle_events(running, first));
    }

    fn handle_events(&mut self, mut running: Running, first: OperationEvent) {
        let mut next = Some(first);
        while let Some(event) = next {
            let (id, load) = (running.op.id(), running.op.load(&mut self.step, &event));
            if !self.step.take_loaded(&load) {
                self.step.io_mut().begin_load(LoadWaiter::Suspended(id), load);
                running.waiting.push_front(event);
                break;
            }
            let is_new_layout = matches!(event, OperationEvent::LayoutChanged);
            match running.op.handle(&mut self.step, event) {
                Progress::Done => {
                    self.withdraw(id, running.op.straggling_bytes().is_some());
                    return self.withdraw(running.op.id(), false);
                }
                Progress::Until(wake_us) => running.wake_us = self.wake_time_us(&running.op, wake_us),
                Progress::Unchanged => {}
            }
            if running.op.id() != id {
                if is_new_layout {
                    // The operation has begun anew, and must not queue behind its records of the old layout (rule Z1).
                    let io = self.step.io_mut();
                    io.membership.links.note_superseded(id, io.now.mono_us);
                }
                self.withdraw(id, false);
                // The operation has a new id, so drop the queued events that were addressed to its old id.
                let is_for_all =
                    |event: &_| matches!(event, OperationEvent::PeerDown(_) | OperationEvent::LayoutChanged);
                running.waiting.retain(is_for_all);
            }
            if let Some(load) = self.step.io_mut().awaited.take() {
                let waiter = LoadWaiter::Suspended(running.op.id());
                self.step.io_mut().begin_load(waiter, load);
                running.waiting.retain(|event| !matches!(event, OperationEvent::Timer));
                running.waiting.push_front(OperationEvent::Timer);
                break;
            }
            next = running.waiting.pop_front();
        }
        self.operations.insert(running);
        while let Some(oldest) = self.operations.stragglers.pop_excess() {
            self.operations.take(oldest);
            self.withdraw(oldest, true);
        }
    }

    /// Resumes a suspended operation, or schedules a retry if its load was refused. Queued replies that have expired
    /// meanwhile are dropped, as they would have been on arrival (rule G2).
    pub(super) fn resume(&mut self, id: OpId, was_refused: bool) {
        let Some(mut running) = self.operations.take(id) else {
            return;
        };
        running.load_again_us = was_refused.then(|| self.step.now().after_ms(LOAD_AGAIN_MS));
        if self.step.is_outlived(running.content_ms) {
            running.waiting.retain(|event| !carries_records(event));
            running.content_ms = u64::MAX;
        }
        match running.waiting.pop_front_if(|_| !was_refused) {
            Some(event) => self.run(running, event),
            None if running.waiting.is_empty() => self.operations.insert(Running {
                load_again_us: None,
                ..running
            }),
            None => self.operations.insert(running),
        }
    }

    /// Cancels the write of a chunk whose client has left, so that the client's retry does not queue behind its bytes.
    pub(super) fn abandon(&mut self, token: ClientToken) {
        let is_meant = |running: &Running| delegate!(&running.op, op => op.waiting_writer()) == Some(token);
        let found = self.operations.running.iter().find(|(_, running)| is_meant(running));
        if let Some(id) = found.map(|(id, _)| *id) {
            self.operations.take(id);
            self.withdraw(id, false);
        }
    }

    /// Notifies every operation in flight that this node has adopted a new layout.
    pub(super) fn notify_layout_changed(&mut self) {
        for id in self.operations.ids() {
            let op = self.operations.running.get(&id).map(|running| &running.op);
            if !matches!(op, Some(AnyOperation::Coordinator(_)))
                || !self.step.is_planted(Planted::CoordinatorKeepsOldHomes)
            {
                self.wake(id, OperationEvent::LayoutChanged);
            }
        }
    }

    pub(super) fn wake_due(&mut self) {
        let now_us = self.step.now().mono_us;
        while let Some((wake_us, id)) = self.operations.timers.first().copied() {
            if wake_us > now_us {
                break;
            }
            if self
                .operations
                .running
                .get(&id)
                .is_some_and(|running| running.load_again_us.is_some())
            {
                self.resume(id, false);
            } else {
                self.wake(id, OperationEvent::Timer);
            }
        }
    }

    /// Begins background work that is due and operations that this input has spawned, until none is
    /// left.
    pub(super) fn begin_due_work(&mut self) {
        CollectOp::spawn_if_wanted(self.step.anti_entropy_mut().gc_mut());
        OwedRemovalsOp::spawn_if_due(self.step.anti_entropy_mut().gc_mut());
        SweepOp::spawn_if_due(self.step.anti_entropy_mut().gc_mut());
        StraysOp::spawn_if_due(self.step.replica_mut());
        self.step.anti_entropy_mut().begin_due_work();
        self.step.fingerprints_mut().cut_grown();
        self.step.coordinators_mut().finish_overdue_rounds();
        self.step.acceptor_mut().expire_receipts_if_due();
        self.step.acceptor_mut().scrub_if_due();
        self.step.acceptor_mut().retry_repairs_if_due();
        self.step.check_layout_if_due();
        HalfCheckOp::spawn_if_due(&mut self.step);
        loop {
            self.follow_up();
            self.step.anti_entropy_mut().begin_due_comparisons();
            if let Some(op) = self.next_spawned() {
                let running = Running {
                    op,
                    wake_us: 0,
                    content_ms: u64::MAX,
                    waiting: VecDeque::new(),
                    load_again_us: None,
                };
                self.run(running, OperationEvent::Start);
            } else if let Some(id) = self.step.io_mut().own_synced.pop() {
                self.wake(id, OperationEvent::OwnSynced);
            } else if let Some(envelope) = self.step.io_mut().own_messages.pop_front() {
                self.take_message(self.step.me(), envelope);
            } else {
                return;
            }
        }
    }

    fn next_spawned(&mut self) -> Option<AnyOperation> {
        if let Some(op) = self.step.begun.pop() {
            return Some(AnyOperation::Layout(op));
        }
        if let Some(op) = self.step.coordinators_mut().spawned.pop() {
            return Some(AnyOperation::Coordinator(op));
        }
        let anti_entropy = self.step.anti_entropy_mut();
        if let Some(op) = anti_entropy.spawned.pop() {
            return Some(AnyOperation::AntiEntropy(op));
        }
        let gc = anti_entropy.gc_mut();
        if let Some(op) = gc.spawned.pop() {
            return Some(AnyOperation::Gc(op));
        }
        gc.io_mut().spawned.pop().map(AnyOperation::Replica)
    }

    /// Begins the repairs, handoffs and expiries of uploads that lower layers have requested during this input.
    fn follow_up(&mut self) {
        let follow_ups = core::mem::take(&mut self.step.io_mut().follow_ups);
        for node in follow_ups.catch_up {
            self.step.anti_entropy_mut().catch_up_with(node);
        }
        for place in &follow_ups.damaged_keys {
            self.step.anti_entropy_mut().note_damaged_key(place);
        }
        for place in follow_ups.read_repairs {
            ReadRepairOp::spawn(self.step.anti_entropy_mut(), &place);
        }
        for (row, content_ms) in follow_ups.upload_repairs {
            UploadRepairOp::spawn(self.step.anti_entropy_mut(), row, content_ms);
        }
        self.step.anti_entropy_mut().begin_handoffs(&follow_ups.handoffs);
        for (settings, place, upload) in core::mem::take(&mut self.step.anti_entropy_mut().gc_mut().expired_uploads) {
            let coordinators = self.step.coordinators_mut();
            let op = UploadOp::expire(coordinators, settings, place, upload);
            coordinators.spawned.push(Box::new(op));
        }
    }
}
