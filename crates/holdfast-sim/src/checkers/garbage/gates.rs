//! *No garbage goes unless every member ran, and held no hint of its partition, during a whole gate* (rules G1, G3).
//!
//! A hint that passes a gate brings back an object only if it is of the very key that was deleted. So this checker
//! judges the gate itself: by when each member answered the collector, and by the hints that were really on its disk.
//!
//! **Weak**: it sees only messages between members, so it does not judge the collector's own hints. Replaced
//! bodies may go despite hints (rule X1), so it does not judge them either.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::types::garbage::{GcReply, GcRequest, HintsHeld};
use holdfast_core::types::ids::{PartId, Partition};
use holdfast_core::types::storage::Space;
use holdfast_core::wire::message::Message;

use crate::checkers::steps::LAYOUT_CHANGED;
use crate::coverage::Situation;
use crate::judgements::Judgement;
use crate::judgements::Unjudged::Declined;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::world::chunks::GATE_LIVES;
use crate::world::worklists::partition_of_row;
use crate::world::{Process, World};

/// A gate may be this much shorter in true time, in percent, because the collector's clock drifts.
const GATE_DRIFT_PERCENT: u64 = 5;

#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Garbage {
    /// A tombstone, by its row key.
    Tombstone(Vec<u8>),
    Part(PartId),
}

/// All times are true times in microseconds, and members are given by their numbers.
#[derive(Default, Debug)]
pub struct Gates {
    /// When each member was last known to hold a hint of each partition.
    hinted_us: BTreeMap<(usize, Partition), u64>,
    /// When each member last had a hint of each partition that the world has only feigned in its reports.
    feigned_us: BTreeMap<(usize, Partition), u64>,
    /// When the present process of each member has answered each collector about hints, by collector and member.
    answers_us: BTreeMap<(usize, usize), Vec<u64>>,
    /// The start of the last gate without hints, by collector, member and partition.
    clear_from_us: BTreeMap<(usize, usize, Partition), u64>,
    /// When each collector first asked the homes about each piece of garbage, and the partition of its key.
    asked_us: BTreeMap<(usize, Garbage), (u64, Partition)>,
    /// When any member last answered a collector about hints, and that member.
    last_answer: Option<(u64, usize)>,
    /// The parts that some collector has asked to remove by rule X1.
    replaced: BTreeSet<PartId>,
    /// The run and the counter with which each member last reported no hints of each partition, and when.
    counters: BTreeMap<(usize, Partition), ([u64; 2], u64)>,
}

impl Gates {
    pub fn note_hint(&mut self, now_us: u64, member: usize, partition: Partition) {
        self.hinted_us.insert((member, partition), now_us);
    }

    pub fn note_feigned_hint(&mut self, at_us: u64, member: usize, partition: Partition) {
        self.feigned_us.insert((member, partition), at_us);
    }

    /// A restart resets a member's counters of hints, so no gate may span it.
    pub fn note_start(&mut self, member: usize) {
        self.answers_us.retain(|(_, of), _| *of != member);
    }

    /// The member that has last answered a collector about hints, if it did so at this time or later.
    #[must_use]
    pub fn last_asked_since(&self, since_us: u64) -> Option<usize> {
        let (at_us, member) = self.last_answer?;
        (at_us >= since_us).then_some(member)
    }

    /// Records what a collector asks about before a gate.
    pub fn note_question(&mut self, now_us: u64, collector: usize, ask: &GcRequest) {
        let mut note = |garbage, partition| {
            self.asked_us.entry((collector, garbage)).or_insert((now_us, partition));
        };
        match ask {
            GcRequest::Tombstones(asked) => asked
                .iter()
                .for_each(|one| note(Garbage::Tombstone(one.place.row_key()), one.place.partition)),
            GcRequest::Named(asked) => asked
                .iter()
                .for_each(|(place, part)| note(Garbage::Part(*part), place.partition)),
            GcRequest::Replaced(_, bodies) => self.replaced.extend(bodies.iter().flat_map(|body| &body.parts)),
            _ => {}
        }
    }

    /// Checks that a member's counter has changed if it held a hint between two reports of none. Collectors and
    /// observers (rule Q6) rely on that.
    pub fn check_counters(&mut self, now_us: u64, member: usize, held: &HintsHeld) -> Option<String> {
        let mut found = None;
        for &(partition, _, counter) in held.partitions.iter().filter(|(_, holds, _)| !holds) {
            let (key, counter) = ((member, partition), [held.run, counter]);
            if let Some((before, before_us)) = self.counters.insert(key, (counter, now_us))
                && let Some(hinted_us) = self.hinted_us.get(&key)
                && before == counter
                && (before_us + 1..now_us).contains(hinted_us)
            {
                found = Some(format!(
                    "n{member} held a hint of {partition:?} at {hinted_us} us, but reports the same counter as before"
                ));
            }
        }
        found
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
        self.last_answer = Some((now_us, member));
        let Some(&from_us) = answers_us.iter().rfind(|at_us| **at_us + gate_us <= now_us) else {
            return;
        };
        for partition in partitions {
            let key = (member, partition);
            if self.hinted_us.get(&key).max(self.feigned_us.get(&key)) <= Some(&from_us) {
                self.clear_from_us.insert((collector, member, partition), from_us);
            }
        }
    }

    /// Checks a collector's order to erase tombstones or remove chunks against the answers of the other members.
    pub fn check_order(&self, collector: usize, ask: &GcRequest, others: &[usize]) -> Judgement {
        let unclear_member = |asked_us: u64, partition| {
            let clear_from_us = |member| self.clear_from_us.get(&(collector, member, partition));
            others.iter().find(|member| clear_from_us(**member) < Some(&asked_us))
        };
        let unclear = match ask {
            GcRequest::Erase(erased) => erased.iter().find_map(|one| {
                let asked = self.asked_us.get(&(collector, Garbage::Tombstone(one.place.row_key())));
                let member = unclear_member(asked.map_or(u64::MAX, |(at_us, _)| *at_us), one.place.partition)?;
                Some((
                    format!("the tombstone of {:?}", one.place.key),
                    one.place.partition,
                    member,
                ))
            }),
            GcRequest::Remove(ranges) => {
                let mut judged = ranges.iter().filter(|range| !self.replaced.contains(&range.part));
                if judged.clone().next().is_none() {
                    return Err(Declined("replaced bodies may go despite hints (rule X1)"));
                }
                judged.find_map(|range| {
                    let &(asked_us, partition) = self.asked_us.get(&(collector, Garbage::Part(range.part)))?;
                    Some((
                        format!("{:?}", range.part),
                        partition,
                        unclear_member(asked_us, partition)?,
                    ))
                })
            }
            _ => None,
        };
        Ok(unclear.map(|(what, partition, member)| {
            format!(
                "n{collector} deletes {what}, but n{member} did not run without hints of {partition:?} for a whole gate"
            )
        }))
    }
}

impl World {
    /// Checks a message between a collector and a member. `is_current`: its sender still has the layout that it names.
    pub(crate) fn check_gate_message(
        &mut self,
        monitor: &mut Monitor,
        (from, to): (usize, usize),
        message: &Message,
        is_current: bool,
    ) {
        let of = &self.members[from];
        let Process::Up(node) = &of.process else { return };
        let (now_us, layout, rules) = (self.now_us, node.layout(), &mut self.rules);
        match message {
            Message::GcReply {
                result: Ok(GcReply::Hints(held)),
                ..
            } => {
                for space in [Space::Hints, Space::ChunkHints] {
                    for (key, _) in of.disk.store.rows(space) {
                        rules.gates.note_hint(now_us, from, partition_of_row(key));
                    }
                }
                let gate_us = GATE_LIVES * self.plan.message_life_ms * 10 * (100 - GATE_DRIFT_PERCENT);
                let partitions = held.partitions.iter().map(|(partition, ..)| *partition);
                rules.gates.note_answer(now_us, (to, from), partitions, gate_us);
                monitor.report(
                    now_us,
                    Promise::GateHeld,
                    rules.gates.check_counters(now_us, from, held),
                );
            }
            Message::GcReply {
                result: Ok(GcReply::Testimony(held, _)),
                ..
            } => monitor.report(
                now_us,
                Promise::GateHeld,
                rules.gates.check_counters(now_us, from, held),
            ),
            Message::GcRequest {
                ask: ask @ (GcRequest::Erase(_) | GcRequest::Remove(_)),
                ..
            } if is_current => {
                let is_other = |member: &usize| *member != from && layout.role(self.ids[*member]).is_some();
                let others = Vec::from_iter((0..self.ids.len()).filter(is_other));
                monitor.coverage.note(Situation::GatesJudged);
                monitor.judge(now_us, Promise::GateHeld, rules.gates.check_order(from, ask, &others));
            }
            Message::GcRequest {
                ask: GcRequest::Erase(_) | GcRequest::Remove(_),
                ..
            } => monitor.decline(Promise::GateHeld, LAYOUT_CHANGED),
            Message::GcRequest { ask, .. } => rules.gates.note_question(now_us, from, ask),
            _ => {}
        }
    }
}
