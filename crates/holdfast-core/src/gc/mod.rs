//! Garbage collection: deletes chunks that no sibling references any more, and tombstones that no home needs (rules
//! D10, G1 to G3).
//!
//! The replica stores a *garbage row*, or *note*, for each piece of garbage as it writes (`replica/garbage`), and
//! [`sweep`] finds what no note covers. A `pass` through the notes is cut into *collections*, and [`collect`] deletes
//! the garbage of each, once every member agrees. Replaced bodies need not wait for the members that are [`absent`],
//! which later make the removals that are [`owed`]. `grace` shortens the wait on full disks.

pub(crate) mod absent;
pub(crate) mod collect;
mod grace;
pub(crate) mod owed;
mod pass;
mod recheck;
mod requests;
pub(crate) mod sweep;
mod unswept;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::bodies::placement::possible_holders;
use crate::config::NodeConfig;
use crate::gc::grace::Grace;
use crate::gc::owed::{OwedRemovals, OwedRemovalsOp};
use crate::gc::pass::CollectorPass;
use crate::gc::unswept::Unswept;
use crate::replica::garbage::index::GarbageIndex;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::bucket::BucketSettings;
use crate::types::event::ClusterEvent;
use crate::types::garbage::{GarbageStats, GcBlocker};
use crate::types::ids::{NodeId, Partition, UploadId};
use crate::types::place::Place;
use crate::wire::operation::{Layer, Operation};

/// The delay before the collector retries after a pass that had to leave due garbage, in milliseconds.
const RETRY_MS: u64 = 60_000;

/// How many passes the collector makes within the time for which garbage is kept for its readers. Each pass reads all
/// garbage notes, so this bounds how often one note is read, however long that time is.
const PASSES_PER_WAIT: u64 = 6;

/// Garbage is reported as overdue once it is late by this multiple of the gate's wait. A key's last home needs five.
const OVERDUE_GATES: u64 = 10;

/// How long a replaced body stays for its readers, in milliseconds.
fn body_wait_ms(config: &NodeConfig, grace: Grace) -> u64 {
    grace.shorten(config.dead_wait_ms).max(config.dead_wait_min_ms)
}

/// The time between the beginnings of two passes of the garbage collector, in milliseconds.
fn pass_every_ms(config: &NodeConfig, grace: Grace) -> u64 {
    (body_wait_ms(config, grace) / PASSES_PER_WAIT).max(config.message_life_ms)
}

pub(crate) struct GcLayer;

impl Layer for GcLayer {
    type Step<'a> = GcStep<'a>;
}

/// The schedule of this node's garbage collection, and what blocks it.
#[derive(Default)]
pub(crate) struct GarbageCollection {
    /// The garbage collector's present or last pass.
    pass: CollectorPass,
    /// When the garbage collector's next pass begins, in monotonic microseconds.
    next_pass_us: u64,
    /// The time of the node's last input, in Unix milliseconds.
    wall_ms: u64,
    /// When the next sweep for unreferenced chunks begins, in monotonic microseconds. `None` while a sweep is running,
    /// and before the node's first input.
    next_sweep_us: Option<u64>,
    /// Whether the first sweep for unreferenced chunks since this node's start has been scheduled.
    has_planned_sweep: bool,
    /// Whether a sweep for unreferenced chunks has begun since this node's start.
    has_swept: bool,
    /// The unswept chunks of each partition that has been written to or swept since this node's start.
    unswept: BTreeMap<Partition, Unswept>,
    /// The member that keeps garbage from being collected, and the reason.
    blocked_by: Option<(NodeId, GcBlocker)>,
    /// When an operator last asked to free space, in monotonic microseconds. A wall-clock time could lie in the future
    /// once that clock is corrected, and so cover later deletions.
    free_asked_us: Option<u64>,
    /// Whether an operator has asked to free space since the last pass began, so that another pass must follow.
    must_pass_again: bool,
    grace: Grace,
    /// When `grace` is next computed from the disks' free space, in monotonic microseconds.
    room_check_us: u64,
    /// The time of the node's last input, in monotonic microseconds.
    mono_us: u64,
    /// The bytes of garbage that the last complete pass had to leave because of absent members or undelivered hints.
    held_bytes: u64,
    owed: OwedRemovals,
}

impl GarbageCollection {
    /// The number of running garbage collections. Most of them only wait for messages in flight to expire.
    pub(crate) const fn collections(&self) -> usize {
        self.pass.collections
    }

    /// When the next garbage collection should start, in monotonic microseconds. `None` while it must wait for a
    /// running one, or when there is no garbage.
    pub(crate) const fn next_collection_us(&self, garbage: &GarbageIndex) -> Option<u64> {
        if self.pass.wants_collection() {
            Some(self.pass.began_us)
        } else if self.pass.is_running() || garbage.is_empty() {
            None
        } else {
            Some(self.next_pass_us)
        }
    }

    pub(crate) const fn next_sweep_us(&self) -> Option<u64> {
        self.next_sweep_us
    }

    /// How much garbage there is, and what blocks its collection.
    pub(crate) fn stats(&self, config: &NodeConfig, garbage: &GarbageIndex) -> GarbageStats {
        let late_ms = pass_every_ms(config, Grace::WHOLE).saturating_add(OVERDUE_GATES * config.gate_ms());
        let overdue_after_ms = config.dead_wait_ms.saturating_add(late_ms);
        GarbageStats {
            held: self.blocked_by.filter(|_| garbage.notes() > 0),
            held_bytes: self.held_bytes.min(garbage.bytes()),
            freed_in_ms: self.freed_in_ms(config, garbage),
            ..garbage.stats(self.wall_ms.saturating_sub(overdue_after_ms))
        }
    }

    /// Skips the grace period of all present dead bodies, for an operator. Returns the time until they are freed, as a
    /// multiple of the gate's wait: 1, or 2 if a running pass must end first.
    pub(crate) fn free_space(&mut self, now_us: u64) -> u64 {
        self.free_asked_us = Some(now_us);
        self.must_pass_again = true;
        self.next_pass_us = now_us;
        1 + u64::from(self.pass.is_running())
    }

    /// Whether a sweep for unreferenced chunks begins now. The first call after a start schedules the first sweep.
    fn begin_sweep(&mut self, now_us: u64, first_us: u64) -> bool {
        if !self.has_planned_sweep {
            self.has_planned_sweep = true;
            self.next_sweep_us = Some(first_us);
        }
        self.next_sweep_us.take_if(|at_us| *at_us <= now_us).is_some()
    }
}

/// What garbage collection may read and change while it handles one event.
pub(crate) struct GcStep<'a> {
    below: ReplicaStep<'a>,
    gc: &'a mut GarbageCollection,
    /// New operations of garbage collection, which start once the present input has been handled.
    pub(crate) spawned: Vec<Box<dyn Operation<GcLayer>>>,
    /// Uploads whose deadline has passed. Coordinators abort them.
    pub(crate) expired_uploads: Vec<(BucketSettings, Place, UploadId)>,
}

impl<'a> GcStep<'a> {
    pub(crate) const fn new(below: ReplicaStep<'a>, gc: &'a mut GarbageCollection) -> Self {
        Self {
            below,
            gc,
            spawned: Vec::new(),
            expired_uploads: Vec::new(),
        }
    }

    /// Stops reporting a member as the blocker of garbage collection once it has reconnected.
    pub(crate) fn member_connected(&mut self, member: NodeId) {
        for blocked_by in [&mut self.gc.blocked_by, &mut self.gc.pass.blocked_by] {
            blocked_by.take_if(|blocked| *blocked == (member, GcBlocker::Away));
        }
        self.member_heard(member);
    }

    /// Handles an absent member's return: schedules the removals that it has missed, and a pass for blocked garbage.
    pub(crate) fn member_heard(&mut self, member: NodeId) {
        if let Some(left_ms) = self.garbage_mut().member_heard(member) {
            // Garbage is deleted without a member only if it is absent for a gate's whole wait, so skip short absences.
            if self.now().wall_ms.abs_diff(left_ms) >= self.config().gate_ms() / 2 {
                self.gc.owed.member_returned(member, self.now().mono_us);
            }
            self.gc.pass.must_retry = true;
            self.gc.next_pass_us = self.gc.next_pass_us.min(self.retry_us());
        }
    }

    fn retry_us(&self) -> u64 {
        self.now().after_ms(RETRY_MS.min(self.config().gate_ms()))
    }

    /// The members that the collector's present pass asks: all possible holders of chunks, except absent ones.
    fn present_members(&self) -> impl Iterator<Item = NodeId> {
        possible_holders(self.layout()).filter(|member| !self.gc.pass.is_absent(*member))
    }

    /// Starts a garbage collection if it is time to, and returns the key of its first garbage row.
    fn begin_collection(&mut self) -> Option<Vec<u8>> {
        let now = self.now();
        (self.gc.wall_ms, self.gc.mono_us) = (now.wall_ms, now.mono_us);
        self.check_room();
        let due_us = self.gc.next_collection_us(self.garbage().index())?;
        if due_us > now.mono_us {
            return None;
        }
        if !self.gc.pass.is_running() {
            self.gc.pass = CollectorPass::new(now.mono_us);
            self.gc.must_pass_again = false;
            OwedRemovalsOp::spawn_with_pass(self);
        }
        self.gc.pass.collections += 1;
        self.gc.pass.next_from.take()
    }

    /// Records that a garbage collection has ended. After the last one of a pass, schedules the next pass.
    fn end_collection(&mut self) {
        let (now, config, retry_us) = (self.now(), self.config(), self.retry_us());
        let gc = &mut *self.gc;
        gc.pass.collections -= 1;
        if gc.pass.is_running() {
            return;
        }
        (gc.blocked_by, gc.held_bytes) = (gc.pass.blocked_by, gc.pass.held_bytes);
        gc.next_pass_us = if gc.must_pass_again {
            now.mono_us
        } else if gc.pass.must_retry {
            retry_us
        } else {
            let every_us = pass_every_ms(config, gc.grace).saturating_mul(1_000);
            gc.pass.began_us.saturating_add(every_us).max(now.mono_us)
        };
    }

    /// Reports that a member blocks some garbage from being collected, and schedules an early retry. All collections of
    /// a pass may be blocked, so the event is emitted only for the first.
    fn report_blocked(&mut self, by: NodeId, why: GcBlocker) {
        self.report_held(by, why);
        self.gc.pass.must_retry = true;
    }

    /// Reports that a member blocks some garbage, without scheduling an early retry, which would not help.
    fn report_held(&mut self, by: NodeId, why: GcBlocker) {
        if self.gc.pass.blocked_by.replace((by, why)).is_none() {
            self.tell(ClusterEvent::GateHeld { by, why });
        }
        self.gc.blocked_by = Some((by, why));
    }
}

impl<'a> Parts<'a> for GcStep<'a> {
    fn replica(&self) -> &ReplicaStep<'a> {
        &self.below
    }

    fn replica_mut(&mut self) -> &mut ReplicaStep<'a> {
        &mut self.below
    }
}
