//! What a collection keeps while it waits at the gate, and how it judges the members' hints (rule G1).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::gc::GcStep;
use crate::replica::step::Step;
use crate::types::garbage::{GcBlocker, HintsHeld};
use crate::types::ids::{NodeId, Partition};

/// The garbage that all homes have confirmed before the wait. The notes stay on disk and are read
/// again afterwards, so eight bytes for each part or tombstone are enough.
#[derive(Default)]
pub(super) struct Gate {
    /// A keyed hash of each confirmed part and tombstone. Sorted once the wait begins.
    confirmed: Vec<u64>,
    /// How many notes they are of.
    notes: u64,
    /// The keys of the first and the last confirmed note.
    first_key: Vec<u8>,
    last_key: Vec<u8>,
    /// The partitions of those notes, without the ones for which a member has reported hints.
    partitions: BTreeSet<Partition>,
    /// Some notes are of replaced bodies, which do not wait for the hints of their partitions (rule X1).
    has_replaced: bool,
    /// What each member answered before the wait.
    hints_before: BTreeMap<NodeId, HintsHeld>,
    /// When the last of those answers came, in monotonic microseconds.
    answered_us: u64,
    /// The members that have answered again, a whole wait later.
    answered_after_wait: BTreeSet<NodeId>,
}

impl Gate {
    /// Adds the parts or the tombstone of a note. Notes must come in the order of their keys. `partition` is `None` if hints do not
    /// hold the note up.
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

    /// Prepares for the wait. Returns the range of keys in which the confirmed notes lie.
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

    /// The partitions whose garbage may still pass.
    pub(super) const fn partitions(&self) -> &BTreeSet<Partition> {
        &self.partitions
    }

    /// Whether hints hold up all its garbage.
    pub(super) fn is_shut(&self) -> bool {
        self.partitions.is_empty() && !self.has_replaced
    }

    /// Records the time of a member's answer, for [`Self::has_held`]. Call this before the answer is judged.
    pub(super) fn time_answer(&mut self, step: &GcStep<'_>, node: NodeId) {
        if !self.hints_before.contains_key(&node) {
            self.answered_us = step.now().mono_us;
        } else if step.now().mono_us.saturating_sub(self.answered_us) / 1_000 >= step.config().gate_ms() {
            self.answered_after_wait.insert(node);
        }
    }

    /// Whether every member that is not absent has answered twice, with the whole wait in between.
    pub(super) fn has_held(&self, step: &GcStep<'_>) -> bool {
        step.present_members()
            .all(|member| self.answered_after_wait.contains(&member))
    }

    /// Takes a member's answer before the wait. Returns whether it holds up some garbage.
    pub(super) fn note_hints_before(&mut self, node: NodeId, held: HintsHeld) -> bool {
        let is_holder = self.keep_partitions(&hint_counters(&held), |_, _| true);
        self.hints_before.insert(node, held);
        is_holder
    }

    /// The same after the wait. An error means that the answer proves nothing.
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

/// Messages expire by wall clock (rule G2), so the wait proves nothing if a member's clock is far off.
pub(super) fn check_clock(step: &GcStep<'_>, held: &HintsHeld) -> Result<(), GcBlocker> {
    if held.wall_ms.abs_diff(step.now().wall_ms) > step.config().message_life_ms {
        return Err(GcBlocker::ClockOff);
    }
    Ok(())
}
