//! *No tombstone is erased unless every member held no hint of its partition during a whole gate* (rules G1, G3).
//!
//! A hint that passes a gate brings back an object only if it is of the very key that was deleted. So this checker
//! judges the gate itself: by when each member answered the collector, and by the hints that were really on its disk.
//!
//! **Weak**: it sees only messages between members, so it does not judge the collector's own hints.

use std::collections::BTreeMap;

use holdfast_core::types::garbage::Tombstone;
use holdfast_core::types::ids::Partition;

/// All times are true times in microseconds, and members are given by their numbers.
#[derive(Default, Debug)]
pub struct Gates {
    /// When each member was last known to hold a hint of each partition.
    hinted_us: BTreeMap<(usize, Partition), u64>,
    /// When each member has answered each collector's question for hints, by collector and member.
    answers_us: BTreeMap<(usize, usize), Vec<u64>>,
    /// The start of the last gate without hints, by collector, member and partition.
    clear_from_us: BTreeMap<(usize, usize, Partition), u64>,
    /// When each collector first asked the homes about each tombstone, by collector and row key.
    asked_us: BTreeMap<(usize, Vec<u8>), u64>,
}

impl Gates {
    pub fn note_hint(&mut self, now_us: u64, member: usize, partition: Partition) {
        self.hinted_us.insert((member, partition), now_us);
    }

    pub fn note_question(&mut self, now_us: u64, collector: usize, tombstone: &Tombstone) {
        self.asked_us
            .entry((collector, tombstone.place.row_key()))
            .or_insert(now_us);
    }

    /// Records a member's answer about these partitions. The hints on its disk must have been noted first.
    pub fn note_answer(
        &mut self,
        now_us: u64,
        (collector, member): (usize, usize),
        partitions: impl Iterator<Item = Partition>,
        gate_us: u64,
    ) {
        let answers_us = self.answers_us.entry((collector, member)).or_default();
        answers_us.push(now_us);
        let Some(&from_us) = answers_us.iter().rfind(|at_us| **at_us + gate_us <= now_us) else {
            return;
        };
        for partition in partitions {
            if self.hinted_us.get(&(member, partition)) <= Some(&from_us) {
                self.clear_from_us.insert((collector, member, partition), from_us);
            }
        }
    }

    /// Checks a collector's order to erase a tombstone against the answers of the other members.
    #[must_use]
    pub fn check_erase(&self, collector: usize, tombstone: &Tombstone, others: &[usize]) -> Option<String> {
        let place = &tombstone.place;
        let asked_us = self.asked_us.get(&(collector, place.row_key()));
        let was_clear = |member: usize| {
            let from_us = self.clear_from_us.get(&(collector, member, place.partition));
            from_us.is_some() && asked_us.is_some() && from_us >= asked_us
        };
        let member = others.iter().find(|member| !was_clear(**member))?;
        Some(format!(
            "n{collector} erases the tombstone of {:?}, but n{member} was not without hints of {:?} for a whole gate",
            place.key, place.partition
        ))
    }
}
