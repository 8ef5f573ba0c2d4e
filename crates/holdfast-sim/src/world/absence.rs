//! Takes one or two members away for so long that garbage is collected without them (rule X1).
//!
//! The clients pause first, so that the stored bodies become old. The departure is then aimed at a coordinator that has
//! just stored a sibling with chunks and told nobody, because its client's retry gives that body a second sibling.
//! Later a stand-in misses the last writes before a second pause, so that its hints name bodies that the homes have replaced.

use holdfast_core::types::content::BodyForm;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::message::{Message, WritePurpose};

use super::{Event, World};
use crate::coverage::Situation;
use crate::factors::Feature;
use crate::monitor::Monitor;
use crate::rng::{Rng, Stream};

/// The clients pause between these times after the faults begin. That is longer than a commit span and its comparisons.
const PAUSE_US: (u64, u64) = (20_000_000, 78_000_000);
/// The second pause begins once bodies count as new, and is longer than the wait of garbage and a gate.
const LAST_PAUSE_US: (u64, u64) = (170_000_000, 235_000_000);
/// In half of the seeds with `LongAbsence`, the operator stops changing the layout this long after the faults begin.
pub(super) const EARLY_CHANGES_US: u64 = 45_000_000;
/// A stand-in is cut off for this long before the second pause.
const STAND_IN_CUT_US: u64 = 12_000_000;
/// If no coordinator has left by this time after the pause, any member does.
const AIMED_WITHIN_US: u64 = 10_000_000;
/// How long after the cut its disk may go on writing.
const SYNCED_WITHIN_US: u64 = 300_000;

#[derive(Default)]
pub(crate) struct Absence {
    /// When the faults began. `None`: nobody leaves in this run.
    begun_us: Option<u64>,
    members: Vec<usize>,
    /// They have lost power. Otherwise they run, and reach each other, the clients and the gateway.
    are_off: bool,
}

impl World {
    pub(super) fn plan_absence(&mut self) {
        if self.plan.uses(Feature::LongAbsence) && self.plan.members > 2 {
            self.absence.begun_us = Some(self.now_us);
            self.queue
                .push(self.now_us + LAST_PAUSE_US.0 - STAND_IN_CUT_US, Event::CutStandIn);
            self.queue
                .push(self.now_us + PAUSE_US.1 + AIMED_WITHIN_US, Event::Leave);
        }
    }

    /// Postpones a client's wake-up to the end of the workload's pause, if `at_us` falls into one.
    pub(super) fn after_pause_us(&self, at_us: u64) -> u64 {
        let pause = self.absence.begun_us.and_then(|begun_us| {
            let pauses = [PAUSE_US, LAST_PAUSE_US].map(|(from_us, to_us)| (begun_us + from_us, begun_us + to_us));
            pauses
                .into_iter()
                .find(|(from_us, to_us)| (*from_us..*to_us).contains(&at_us))
        });
        pause.map_or(at_us, |(from_us, to_us)| to_us + (at_us - from_us) % 1_000_000)
    }

    /// Whether the operator's changes end well before the absence, because a running change blocks most collections.
    pub(super) fn has_early_changes(&self) -> bool {
        self.absence.begun_us.is_some() && self.plan.seed.is_multiple_of(2)
    }

    pub(super) fn have_early_changes_ended(&self) -> bool {
        let has_passed = |begun_us: u64| begun_us + EARLY_CHANGES_US <= self.now_us;
        self.has_early_changes() && self.absence.begun_us.is_some_and(has_passed)
    }

    pub(super) const fn has_long_absence(&self) -> bool {
        !self.absence.members.is_empty() && !self.healed
    }

    /// Whether the absent members run, and are enough to take writes among themselves.
    pub(crate) const fn has_two_sides(&self) -> bool {
        self.has_long_absence() && self.absence.members.len() > 1 && !self.absence.are_off
    }

    /// The members that take requests on the other side of the cut.
    pub(crate) fn entrances_opposite(&self, member: usize) -> Vec<usize> {
        let is_absent = |member: &usize| self.absence.members.contains(member);
        let entrances = self.entrances().into_iter();
        entrances
            .filter(|other| is_absent(other) != is_absent(&member))
            .collect()
    }

    /// Whether a machine must not start, because its absence lasts until all faults end.
    pub(super) fn stays_off(&self, member: usize) -> bool {
        self.has_long_absence() && self.absence.are_off && self.absence.members.contains(&member)
    }

    /// The sender leaves before this message arrives, if it is the first after the pause that commits chunks.
    pub(super) fn aim_absence(&mut self, monitor: &mut Monitor, from: usize, message: &Message) {
        if self.absence.members.is_empty()
            && self
                .absence
                .begun_us
                .is_some_and(|begun_us| begun_us + PAUSE_US.1 <= self.now_us)
            && let Message::Write(write) = message
            && write.purpose == WritePurpose::Commit
            && (write.copy.record.newest()).is_some_and(|new| matches!(new.content.body, BodyForm::Manifest { .. }))
        {
            self.leave(monitor, Some(from));
        }
    }

    /// Cuts a member off, sometimes together with another. Once they have left, this cuts their power if the seed says so.
    pub(super) fn leave(&mut self, monitor: &mut Monitor, aimed_at: Option<usize>) {
        if self.healed {
            return;
        }
        if !self.absence.members.is_empty() {
            if self.absence.are_off {
                for member in self.absence.members.clone() {
                    self.kill(monitor, member, true, 0);
                }
            }
            return;
        }
        let (mut rng, mut others) = (Rng::new(self.plan.seed, Stream::Absence), self.entrances());
        let first = aimed_at.unwrap_or_else(|| *rng.pick(&others));
        others.retain(|member| *member != first);
        let second = (others.len() >= 4 && rng.per_mille(700)).then(|| *rng.pick(&others));
        let members = Vec::from_iter([first].into_iter().chain(second));
        self.cut_from_others(&members, true);
        let are_off = rng.per_mille(if second.is_some() { 250 } else { 500 });
        monitor.coverage.note(Situation::Faults);
        (monitor.trace).line(self.now_us, || {
            format!("FAULT {members:?} leave for long (power cut: {are_off})")
        });
        (self.absence.members, self.absence.are_off) = (members, are_off);
        self.queue.push(self.now_us + SYNCED_WITHIN_US, Event::Leave);
    }

    /// Cuts off the present member that holds the most hinted bodies, until the second pause begins.
    pub(super) fn cut_stand_in(&mut self, monitor: &mut Monitor) {
        let hinted_count = |member: &usize| self.members[*member].disk.store.rows(Space::HintBodies).count();
        let present = (self.entrances().into_iter()).filter(|member| !self.absence.members.contains(member));
        let holder = present
            .max_by_key(hinted_count)
            .filter(|member| hinted_count(member) > 0);
        if let Some(member) = holder.filter(|_| self.has_long_absence() && !self.has_two_sides()) {
            (monitor.trace).line(self.now_us, || format!("FAULT the stand-in n{member} is cut off"));
            self.cut_from_others(&[member], true);
            self.queue
                .push(self.now_us + STAND_IN_CUT_US, Event::ReconnectStandIn { member });
        }
    }

    /// Cuts the links between these members and all others, or ends that cut.
    pub(super) fn cut_from_others(&mut self, members: &[usize], is_cut: bool) {
        let others = (0..self.ids.len()).filter(|other| !members.contains(other));
        let links = others.flat_map(|other| {
            members
                .iter()
                .flat_map(move |member| [(*member, other), (other, *member)])
        });
        self.cut(&Vec::from_iter(links), is_cut);
        members
            .iter()
            .for_each(|member| self.members[*member].struck_us = self.now_us);
    }
}
