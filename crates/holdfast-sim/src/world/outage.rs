//! Outages of several members at once, and the time that they then need to catch up.
//!
//! A simulated member has few keys, and would catch up within milliseconds. A real one stays outdated for long, because
//! thousands of other keys come first. So after an outage the world stretches comparisons, repairs and handoffs,
//! and the members that have stayed may be so busy with them that they answer reads late.
//!
//! A client can also ask for the smallest outage: one home misses the writes of one key or folder for a moment.

use holdfast_core::types::bucket::Copies;
use holdfast_core::types::garbage::GcReply;
use holdfast_core::types::place::Place;
use holdfast_core::wire::message::{Message, WritePurpose};
use holdfast_core::wire::pull_message::PullRequest;

use super::World;
use super::stretches::Stretch;
use crate::monitor::Monitor;
use crate::plan::SlowStep;

/// The shortest and the longest time for which members stay away.
const AWAY_US: (u64, u64) = (2_000_000, 10_000_000);
/// The longest time for which catching up waits.
const BACKLOG_US_MAX: u64 = 6_000_000;
/// A busy member answers reads only once in this time.
const BUSY_US: u64 = 400_000;
/// How long a home misses the writes of a key.
const MISSED_US: u64 = 300_000;
/// How long a home misses the writes of a folder. The client renews that with each request.
const FOLDER_MISSED_US: u64 = 3_000_000;
/// The time between two feigned hints, which is longer than a gate, and for how long they go on after the faults.
const FEIGNED_EVERY_US: u64 = 40_000_000;
const FEIGNED_AFTER_FAULTS_US: u64 = 80_000_000;

/// Until when a member misses the writes of a place.
pub(crate) struct MissedWrites {
    place: Place,
    member: usize,
    until_us: u64,
}

impl MissedWrites {
    fn covers(&self, place: &Place) -> bool {
        let is_folder = self.place.key.ends_with('/') && self.place.bucket == place.bucket;
        self.place == *place || is_folder && place.key.starts_with(&self.place.key)
    }
}

impl World {
    /// Lets one home miss the next writes of a place, unless faults have ended or the run has none. `turn` selects it.
    /// A key that ends with a slash stands for all keys of that folder.
    pub(crate) fn miss_writes(&mut self, place: Place, copies: Copies, turn: usize) {
        let homes = self.layout.new_homes(place.partition, copies);
        let until_us = self.now_us
            + if place.key.ends_with('/') {
                FOLDER_MISSED_US
            } else {
                MISSED_US
            };
        if let Some(member) = self.number_of(homes[turn % homes.len()])
            && self.faults_from_us.is_some()
            && !self.plan.is_calm()
        {
            self.missed_writes
                .retain(|missed| missed.until_us > self.now_us && missed.place != place);
            self.missed_writes.push(MissedWrites {
                place,
                member,
                until_us,
            });
        }
    }

    pub(super) fn are_faults_striking(&self) -> bool {
        self.faults_from_us.is_some() && !self.healed && !self.plan.is_calm()
    }

    /// Whether a message is lost because of [`Self::miss_writes`], or as a handoff in a seed that loses them.
    pub(super) fn is_missed(&self, monitor: &Monitor, to: usize, message: &Message) -> bool {
        let loses_handoffs = !self.healed && self.loses_handoffs(monitor);
        match message {
            Message::Write(write) => {
                self.is_write_missed(to, &write.place) || write.purpose == WritePurpose::Handoff && loses_handoffs
            }
            Message::Pull { ask, .. } => loses_handoffs && matches!(**ask, PullRequest::Offer(_)),
            _ => false,
        }
    }

    pub(super) fn is_write_missed(&self, to: usize, place: &Place) -> bool {
        let is_meant = |missed: &MissedWrites| missed.member == to && missed.covers(place);
        !self.healed && (self.missed_writes.iter()).any(|missed| is_meant(missed) && self.now_us < missed.until_us)
    }

    /// Whether no hint is delivered until the faults end. Its holder then pauses for long, so a collection meets old
    /// hints and no new ones (rule G1). These are half of the seeds whose collectors do not probe for hints.
    fn loses_handoffs(&self, monitor: &Monitor) -> bool {
        self.plan.forgets() && self.plan.seed % 4 == 1 && !self.plan.is_calm() && !monitor.has_real_jobs
    }

    /// In a third of the seeds, raises the victim's counters as if hints of every second partition came and went. Real
    /// hints mostly come in all partitions at once, so they seldom shut only a part of a gate (rule G1).
    pub(super) fn feign_hints(&mut self, monitor: &Monitor, from: usize, message: &mut Message) {
        if let Message::GcReply {
            result: Ok(GcReply::Hints(held)),
            ..
        } = message
            && self.plan.forgets()
            && self.plan.seed % 3 == 1
            && from == self.victim()
            && !monitor.has_real_jobs
        {
            let until_us = self.healed_us.map_or(u64::MAX, |at_us| at_us + FEIGNED_AFTER_FAULTS_US);
            let count = self.now_us.min(until_us) / FEIGNED_EVERY_US;
            for (partition, _, counter) in held.partitions.iter_mut().filter(|(of, ..)| of.0.is_multiple_of(2)) {
                // The high bits keep the feigned hints apart from the real ones.
                *counter += count << 32;
                self.rules
                    .gates
                    .note_feigned_hint(count * FEIGNED_EVERY_US, from, *partition);
            }
        }
    }

    /// Returns how long the outage lasts. `None`: the last one is not over, and two would leave no quorum.
    pub(super) fn begin_outage(&mut self, monitor: &mut Monitor) -> Option<u64> {
        (self.backlog_ends_us <= self.now_us).then(|| self.kill_minority(monitor))
    }

    /// Just before the members return, others may die in their place.
    pub(super) fn shift_outage(&mut self, monitor: &mut Monitor) {
        if self.fault_rng.per_mille(600) {
            self.kill_minority(monitor);
        }
    }

    /// Kills a member other than the victim, so that the victim becomes one of only W holders of the next writes.
    /// Returns for how long. `None`: another outage is not over, or nobody else runs.
    pub(super) fn begin_outage_beside_victim(&mut self, monitor: &mut Monitor) -> Option<u64> {
        let mut others = self.entrances();
        others.retain(|member| *member != self.victim() && self.members[*member].is_up());
        if others.is_empty() || self.backlog_ends_us > self.now_us {
            return None;
        }
        let (member, lasts_us) = (
            *self.fault_rng.pick(&others),
            self.fault_rng.spread(AWAY_US.0, AWAY_US.1),
        );
        self.kill(monitor, member, false, lasts_us);
        others.retain(|other| *other != member);
        self.plan_backlog(lasts_us, BACKLOG_US_MAX, &others);
        Some(lasts_us)
    }

    /// Catching up waits for `backlog_us` after the members have returned, and the `busy` ones answer reads late. That is
    /// normal after an outage, so it excuses nothing.
    fn plan_backlog(&mut self, away_us: u64, backlog_us: u64, busy: &[usize]) {
        self.backlog_ends_us = self.now_us + away_us + backlog_us;
        let waiting = [
            SlowStep::Comparison,
            SlowStep::Repair,
            SlowStep::Refill,
            SlowStep::Handoff,
        ]
        .map(|step| (step, None, backlog_us));
        let late = busy.iter().map(|member| (SlowStep::ReadReply, Some(*member), BUSY_US));
        for (step, sender, beat_us) in waiting.into_iter().chain(late) {
            let stretch = Stretch {
                step,
                ends: [sender, None],
                during_us: self.now_us + away_us..self.backlog_ends_us,
                beat_us,
                is_excuse: false,
            };
            self.stretches.add(self.now_us, stretch);
        }
    }

    /// Kills the largest minority of the members, and returns for how long.
    fn kill_minority(&mut self, monitor: &mut Monitor) -> u64 {
        let (mut running, lasts_us) = (self.entrances(), self.fault_rng.between(AWAY_US.0, AWAY_US.1));
        let count = running.len().saturating_sub(1) / 2;
        running.retain(|member| self.members[*member].is_up());
        for _ in 0..count.min(running.len()) {
            let member = running.swap_remove(self.fault_rng.below(running.len() as u64) as usize);
            self.kill(monitor, member, false, lasts_us + 1);
        }
        if !self.fault_rng.per_mille(700) {
            running.clear();
        }
        let backlog_us = self.fault_rng.below(BACKLOG_US_MAX);
        self.plan_backlog(lasts_us, backlog_us, &running);
        lasts_us
    }
}
