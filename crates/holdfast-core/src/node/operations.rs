//! The table of operations in flight, with a timer for each.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};

use super::Turn;
use super::stragglers::Stragglers;
use crate::anti_entropy::AntiEntropyLayer;
use crate::anti_entropy::read_repair::ReadRepairOp;
use crate::anti_entropy::scrub::ScrubOp;
use crate::coordinators::CoordinatorLayer;
use crate::coordinators::upload::UploadOp;
use crate::gc::GcLayer;
use crate::gc::collect::CollectOp;
use crate::gc::sweep::SweepOp;
use crate::layout_change::{LayoutLayer, LayoutStep};
use crate::replica::ReplicaLayer;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::planted::Planted;
use crate::wire::message::{Message, OpId};
use crate::wire::operation::{Operation, OperationEvent, Progress};

/// An operation of any part of the core.
pub(super) enum AnyOperation {
    Replica(Box<dyn Operation<ReplicaLayer>>),
    Gc(Box<dyn Operation<GcLayer>>),
    AntiEntropy(Box<dyn Operation<AntiEntropyLayer>>),
    Coordinator(Box<dyn Operation<CoordinatorLayer>>),
    Layout(Box<dyn Operation<LayoutLayer>>),
}

/// Evaluates one expression for an operation of any layer. The second form also binds that layer's step.
macro_rules! dispatch {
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
        dispatch!(self, op => op.id())
    }

    fn straggling_bytes(&self) -> Option<usize> {
        dispatch!(self, op => op.straggling_bytes())
    }

    fn begins_when_granted(&self) -> bool {
        dispatch!(self, op => op.begins_when_granted())
    }

    pub(super) fn is_background(&self) -> bool {
        dispatch!(self, op => op.is_background())
    }

    fn handle(&mut self, step: &mut LayoutStep<'_>, event: OperationEvent) -> Progress {
        dispatch!(self, step, (op, step) => op.handle(step, event))
    }
}

/// An operation in flight, and when to wake it, in monotonic microseconds.
struct Running {
    op: AnyOperation,
    wake_us: u64,
}

#[derive(Default)]
pub(super) struct Operations {
    running: BTreeMap<OpId, Running>,
    timers: BTreeSet<(u64, OpId)>,
    /// Operations that have answered their client and still send to slow members.
    pub(super) stragglers: Stragglers,
}

impl Operations {
    pub(super) fn count(&self) -> usize {
        self.running.len()
    }

    /// Operations that a client or this node itself waits for.
    pub(super) fn in_flight(&self) -> usize {
        self.running.len().saturating_sub(self.stragglers.count())
    }

    /// When the next operation is to be woken, in monotonic microseconds.
    pub(super) fn next_us(&self) -> Option<u64> {
        self.timers.first().map(|(wake_us, _)| *wake_us)
    }

    /// Whether this operation is a write that begins once its lease is granted.
    pub(super) fn begins_when_granted(&self, id: OpId) -> bool {
        let running = self.running.get(&id);
        running.is_some_and(|running| running.op.begins_when_granted())
    }

    pub(super) fn ids(&self) -> alloc::vec::Vec<OpId> {
        self.running.keys().copied().collect()
    }

    fn take(&mut self, id: OpId) -> Option<AnyOperation> {
        let running = self.running.remove(&id)?;
        self.timers.remove(&(running.wake_us, id));
        self.stragglers.remove(id);
        Some(running.op)
    }

    fn insert(&mut self, op: AnyOperation, wake_us: u64) {
        let (id, straggling_bytes) = (op.id(), op.straggling_bytes());
        self.timers.insert((wake_us, id));
        self.running.insert(id, Running { op, wake_us });
        if let Some(bytes) = straggling_bytes {
            self.stragglers.insert(id, bytes);
            while let Some(oldest) = self.stragglers.pop_excess() {
                self.take(oldest);
            }
        }
    }
}

impl Turn<'_> {
    /// Gives an event to an operation, which then continues, perhaps under a new id, or ends.
    pub(super) fn wake(&mut self, id: OpId, event: OperationEvent) {
        if let Some(op) = self.operations.take(id) {
            self.run(op, event);
        }
    }

    fn run(&mut self, mut op: AnyOperation, event: OperationEvent) {
        if let Progress::Until(wake_us) = op.handle(&mut self.step, event) {
            let wake_us = self.wake_time_us(&op, wake_us);
            self.operations.insert(op, wake_us);
        }
    }

    /// Tells every operation in flight that this node has another layout.
    pub(super) fn notify_layout_changed(&mut self) {
        for id in self.operations.ids() {
            let wake_us = self.operations.running.get(&id).map_or(0, |running| running.wake_us);
            let Some(mut op) = self.operations.take(id) else {
                continue;
            };
            let progress = match &mut op {
                AnyOperation::Coordinator(_) if self.step.is_planted(Planted::CoordinatorKeepsOldHomes) => None,
                any => dispatch!(any, &mut self.step, (op, step) => op.layout_changed(step)),
            };
            if let Progress::Until(wake_us) = progress.unwrap_or(Progress::Until(wake_us)) {
                self.operations.insert(op, wake_us);
            }
        }
    }

    pub(super) fn wake_due(&mut self) {
        let now_us = self.step.now().mono_us;
        while let Some((wake_us, id)) = self.operations.timers.first().copied() {
            if wake_us > now_us {
                break;
            }
            self.wake(id, OperationEvent::Timer);
        }
    }

    /// Begins background work that is due and operations that this input has spawned, until none is
    /// left.
    pub(super) fn begin_due_work(&mut self) {
        CollectOp::spawn_if_wanted(self.step.anti_entropy_mut().gc_mut());
        SweepOp::spawn_if_due(self.step.anti_entropy_mut().gc_mut());
        ScrubOp::spawn_if_due(self.step.anti_entropy_mut());
        self.step.anti_entropy_mut().compare_if_due();
        self.step.anti_entropy_mut().repair_registry_if_due();
        self.step.fingerprints_mut().cut_grown();
        self.step.coordinators_mut().finish_overdue_rounds();
        self.step.acceptor_mut().expire_receipts_if_due();
        self.step.acceptor_mut().scrub_if_due();
        self.step.check_layout_if_due();
        loop {
            self.follow_up();
            if let Some(op) = self.next_spawned() {
                self.run(op, OperationEvent::Start);
            } else if let Some(id) = self.step.io_mut().own_synced.pop() {
                self.wake(id, OperationEvent::OwnSynced);
            } else if let Some(
                reply
                @ (Message::RoundReply { op, .. } | Message::LayoutReply { op, .. } | Message::GcReply { op, .. }),
            ) = self.step.io_mut().own_replies.pop()
            {
                self.wake(op, OperationEvent::Reply(self.step.me(), reply));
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

    /// Begins the work that lower parts have left for higher ones.
    fn follow_up(&mut self) {
        let follow_ups = core::mem::take(&mut self.step.io_mut().follow_ups);
        for node in follow_ups.catch_up {
            self.step.anti_entropy_mut().catch_up_with(node);
        }
        for place in follow_ups.read_repairs {
            let n = self.step.buckets().n_of(place.bucket);
            ReadRepairOp::spawn(self.step.anti_entropy_mut(), &place, n);
        }
        self.step.anti_entropy_mut().begin_handoffs(&follow_ups.handoffs);
        for (settings, place, upload) in core::mem::take(&mut self.step.anti_entropy_mut().gc_mut().expired_uploads) {
            let coordinators = self.step.coordinators_mut();
            let op = UploadOp::expire(coordinators, settings, place, upload);
            coordinators.spawned.push(Box::new(op));
        }
    }
}
