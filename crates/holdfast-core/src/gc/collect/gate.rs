//! The gate of garbage collection: garbage is deleted only after all messages in flight have expired, and if no member
//! held a hint for its partition meanwhile (rule G1).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::gc::GcStep;
use crate::replica::step::Step;
use crate::types::garbage::{GcBlocker, HintsHeld};
use crate::types::ids::{NodeId, Partition};

/// The garbage that no home needs, remembered while the collector waits for messages in flight to expire. Its rows are
/// read again afterwards, so a hash of eight bytes for each part or tombstone is enough.
#[derive(Default)]
pub(super) struct Gate {
    /// A keyed hash of each body part and tombstone that no home needs. Sorted once the gate's wait begins.
    confirmed: Vec<u64>,
    /// The number of dead bodies and tombstones that wait at this gate.
    notes: u64,
    /// The row keys of the first and the last garbage that waits at this gate.
    first_key: Vec<u8>,
    last_key: Vec<u8>,
    /// The partitions of the garbage that waits at this gate, except those for which a member has reported hints.
    partitions: BTreeSet<Partition>,
    /// Whether the waiting garbage includes overwritten bodies that may be freed despite hints (rule X1).
    has_replaced: bool,
    /// The hints that each member reported to the garbage collector before the gate's wait.
    hints_before: BTreeMap<NodeId, HintsHeld>,
    /// When the garbage collector got the last hint report before the gate's wait, in monotonic microseconds.
    answered_us: u64,
    /// The members that have reported their hints to the garbage collector again, after the gate's whole wait.
    answered_after_wait: BTreeSet<NodeId>,
}

impl Gate {
    /// Remembers the hashes of a dead body's parts, or of a tombstone, that no home needs. Calls must come in the order
    /// of `key`. `partition` is `None` if hints do not block this garbage.
    pub(super) fn confirm(&mut self, key: &[u8], partition: Option<Partition>, hashes: impl Iterator<Item = u64>) {
        if self.confirmed.is_empty() {
            self.first_key = key.to_vec();
        }
        self.notes += 1;
        self.last_key = key.to_vec();
        self.partitions.extend(partition);
        self.has_replaced |= partition.is_none();
        self.confirmed.extend(hashes);
    }

    pub(super) const fn confirmed_count(&self) -> usize {
        self.confirmed.len()
    }

    pub(super) const fn note_count(&self) -> u64 {
        self.notes
    }

    /// Stops adding garbage to this gate. Returns the range of row keys in which the waiting garbage lies.
    pub(super) fn close(&mut self) -> (Vec<u8>, Vec<u8>) {
        self.confirmed.sort_unstable();
        self.confirmed.shrink_to_fit();
        let mut to = core::mem::take(&mut self.last_key);
        to.push(0);
        (core::mem::take(&mut self.first_key), to)
    }

    pub(super) fn has_confirmed(&self, hash: u64) -> bool {
        self.confirmed.binary_search(&hash).is_ok()
    }

    /// The partitions whose garbage may still be deleted, because no member has reported hints for them.
    pub(super) const fn partitions(&self) -> &BTreeSet<Partition> {
        &self.partitions
    }

    /// Whether none of the waiting garbage may be deleted, because hints may still refer to it.
    pub(super) fn is_shut(&self) -> bool {
        self.partitions.is_empty() && !self.has_replaced
    }

    /// Records when a member reported its hints, for [`Self::has_held`]. Call this before the report is evaluated.
    pub(super) fn time_answer(&mut self, step: &GcStep<'_>, node: NodeId) {
        if !self.hints_before.contains_key(&node) {
            self.answered_us = step.now().mono_us;
        } else if step.now().mono_us.saturating_sub(self.answered_us) / 1_000 >= step.config().gate_ms() {
            self.answered_after_wait.insert(node);
        }
    }

    /// Whether every present member has reported its hints twice, with the gate's whole wait in between.
    pub(super) fn has_held(&self, step: &GcStep<'_>) -> bool {
        step.present_members()
            .all(|member| self.answered_after_wait.contains(&member))
    }

    /// Records a member's hints before the gate's wait. Returns whether they keep some garbage from being deleted.
    pub(super) fn note_hints_before(&mut self, node: NodeId, held: HintsHeld) -> bool {
        let is_holder = self.keep_partitions(&hint_counters(&held), |_, _| true);
        self.hints_before.insert(node, held);
        is_holder
    }

    /// Records a member's hints after the gate's wait, and returns whether they block garbage. Fails if it restarted.
    pub(super) fn note_hints_after(&mut self, node: NodeId, held: &HintsHeld) -> Result<bool, GcBlocker> {
        let before = self.hints_before.get(&node).filter(|before| before.run == held.run);
        let before = hint_counters(before.ok_or(GcBlocker::Restarted)?);
        Ok(self.keep_partitions(&hint_counters(held), |partition, counter| {
            before.get(&partition) == Some(&counter)
        }))
    }

    fn keep_partitions(&mut self, counters: &BTreeMap<Partition, u64>, keeps: impl Fn(Partition, u64) -> bool) -> bool {
        let count = self.partitions.len();
        self.partitions.retain(|partition| {
            counters
                .get(partition)
                .is_some_and(|counter| keeps(*partition, *counter))
        });
        self.partitions.len() < count
    }
}

/// The partitions for which a member holds no hint, each with the number of hints that it has ever held.
fn hint_counters(held: &HintsHeld) -> BTreeMap<Partition, u64> {
    let without_hints = held.partitions.iter().filter(|(_, holds, _)| !holds);
    without_hints
        .map(|(partition, _, begun)| (*partition, *begun))
        .collect()
}

/// Stops garbage collection if a member's clock is far off, because messages expire by wall clock (rule G2).
pub(super) fn check_clock(step: &GcStep<'_>, held: &HintsHeld) -> Result<(), GcBlocker> {
    if held.wall_ms.abs_diff(step.now().wall_ms) > step.config().message_life_ms {
        return Err(GcBlocker::ClockOff);
    }
    Ok(())
}
