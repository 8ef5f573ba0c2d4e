//! The state that a collection keeps while it waits at the gate, and its check of the members' hints (rule G1).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::gc::GcStep;
use crate::replica::step::Step;
use crate::types::garbage::{GcBlocker, HintsHeld};
use crate::types::ids::{NodeId, Partition};

/// The garbage that all homes have confirmed before the wait at the gate. The notes stay on disk and are read again
/// afterwards, so a hash of eight bytes for each part or tombstone is enough.
#[derive(Default)]
pub(super) struct Gate {
    /// A keyed hash of each confirmed part and tombstone. Sorted once the wait at the gate begins.
    confirmed: Vec<u64>,
    /// The number of garbage notes to which the confirmed parts and tombstones belong.
    notes: u64,
    /// The keys of the first and the last garbage note that the homes have confirmed.
    first_key: Vec<u8>,
    last_key: Vec<u8>,
    /// The partitions of the confirmed garbage, except those for which a member has reported hints.
    partitions: BTreeSet<Partition>,
    /// Whether some confirmed notes are of replaced bodies, which do not wait for their partitions' hints (rule X1).
    has_replaced: bool,
    /// The hints that each member reported before the wait at the gate.
    hints_before: BTreeMap<NodeId, HintsHeld>,
    /// When the last member reported its hints before the wait at the gate, in monotonic microseconds.
    answered_us: u64,
    /// The members that have reported their hints a second time, after the gate's whole wait.
    answered_after_wait: BTreeSet<NodeId>,
}

impl Gate {
    /// Adds the hashes of a garbage note's confirmed parts or tombstone. Notes must come in the order of their keys.
    /// `partition` is `None` if hints do not block the note.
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

    /// Prepares for the wait at the gate. Returns the range of keys in which the confirmed garbage notes lie.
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

    /// The partitions whose garbage may still pass the gate, because no member has reported hints for them.
    pub(super) const fn partitions(&self) -> &BTreeSet<Partition> {
        &self.partitions
    }

    /// Whether hints block all the garbage that waits at this gate.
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

    /// Records a member's hints before the wait at the gate. Returns whether they block some garbage.
    pub(super) fn note_hints_before(&mut self, node: NodeId, held: HintsHeld) -> bool {
        let is_holder = self.keep_partitions(&hint_counters(&held), |_, _| true);
        self.hints_before.insert(node, held);
        is_holder
    }

    /// Records a member's hints after the wait, and returns whether they block garbage. Fails if it has restarted.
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

/// Fails if a member's clock is far off. Messages expire by wall clock (rule G2), so the gate would prove nothing.
pub(super) fn check_clock(step: &GcStep<'_>, held: &HintsHeld) -> Result<(), GcBlocker> {
    if held.wall_ms.abs_diff(step.now().wall_ms) > step.config().message_life_ms {
        return Err(GcBlocker::ClockOff);
    }
    Ok(())
}
