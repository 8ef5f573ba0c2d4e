//! *Failure detection is right within bounds* (rules F1 to F4): healthy members are not seen as
//! down, dead ones are, and what members announce reaches everybody.
//!
//! Members are checked in pairs. A pair is *good* while both processes run without a pause and both
//! directions between them deliver everything in order. The members of a good pair must see each
//! other as up, whatever the others do or claim. That is stronger than asking for the opinion of a
//! majority. Pairs that are not good are not checked, so the checker is never wrong about correct
//! nodes.

use std::ops::RangeInclusive;

use holdfast_core::gossip::{ISOLATED_AFTER_US, MemberView, PERIOD_US, SUSPICION_US};
use holdfast_core::node::Node;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::state::MemberState;

use crate::exemptions::Exemption;
use crate::judgements::Judgement;
use crate::judgements::Unjudged::NoCase;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::world::reach::{Isolations, MemberPair};
use crate::world::{Process, World};

/// A pair that has been good for this long must not start to see each other as down: the time to
/// refute a suspicion, and a few periods to hear of it.
const VERDICT_AFTER_US: u64 = SUSPICION_US + 3 * PERIOD_US;
/// A pair that has been good for this long must see each other as up: the longest pause between
/// announcements, and a few periods.
const FOUND_WITHIN_US: u64 = 20 * PERIOD_US;
/// A member that has been dead for this long must be seen as down. Of five members, one is probed
/// within seven periods; then comes the time to refute. The rest allows for loss and doubt.
pub const DEAD_WITHIN_US: u64 = 8 * PERIOD_US + SUSPICION_US + 2 * ISOLATED_AFTER_US + 4 * PERIOD_US;

fn lasts(since_us: Option<u64>, now_us: u64, at_least_us: u64) -> bool {
    since_us.is_some_and(|since_us| since_us + at_least_us <= now_us)
}

/// The observer has just begun to see the other as down.
#[must_use]
pub fn check_verdict(now_us: u64, pair: &MemberPair) -> Option<String> {
    let (observer, of) = pair.names;
    lasts(pair.good_since_us, now_us, VERDICT_AFTER_US)
        .then(|| format!("n{observer} begins to see n{of} as down, which is healthy and can be reached"))
}

/// The observer sees the other as down.
pub fn check_held_down(now_us: u64, pair: &MemberPair) -> Judgement {
    let (observer, of) = pair.names;
    let held_down = pair.state.is_some_and(MemberState::is_down);
    if !lasts(pair.good_since_us, now_us, FOUND_WITHIN_US) {
        return Err(NoCase);
    }
    Ok(held_down.then(|| format!("n{observer} still sees n{of} as down, which has long been healthy")))
}

/// The observed member is dead.
pub fn check_dead(now_us: u64, pair: &MemberPair) -> Judgement {
    let (observer, of) = pair.names;
    let noticed = pair.state.is_none_or(MemberState::is_down);
    let is_long = lasts(pair.dead_since_us, now_us, DEAD_WITHIN_US);
    if !is_long || !lasts(pair.observer_runs_since_us, now_us, DEAD_WITHIN_US) {
        return Err(NoCase);
    }
    Ok((!noticed).then(|| format!("n{observer} sees n{of} as {:?}, but it has long been dead", pair.state)))
}

impl Isolations {
    #[must_use]
    pub fn has_ended_within(&self, times_us: RangeInclusive<u64>) -> bool {
        self.intervals_us.iter().any(|(_, to_us)| times_us.contains(to_us))
    }

    /// Whether the observer still has time to notice the death, if its isolations since then do not count.
    #[must_use]
    pub fn explain_delay(&self, now_us: u64, pair: &MemberPair) -> bool {
        let since_us = pair.dead_since_us.max(pair.observer_runs_since_us).unwrap_or(0);
        let overlap_us = |&(from_us, to_us): &(u64, u64)| to_us.saturating_sub(from_us.max(since_us));
        let isolated_us: u64 = self.intervals_us.iter().map(overlap_us).sum();
        now_us < since_us + DEAD_WITHIN_US + isolated_us
    }
}

/// There have been no faults for long.
#[must_use]
pub fn check_up(pair: &MemberPair) -> Option<String> {
    let (observer, of) = pair.names;
    let sees = pair.state.is_some_and(|state| state == MemberState::Up);
    (!sees).then(|| format!("n{observer} sees n{of} as {:?}, but there are no faults", pair.state))
}

/// What an observer knows of a member must match what that member is.
#[must_use]
pub fn check_facts(observer: usize, view: &MemberView, truth: &Node) -> Option<String> {
    let told = view.facts.as_ref().map(|facts| (facts.boot, facts.actor));
    let true_facts = (truth.boot(), truth.actor());
    (told != Some(true_facts)).then(|| {
        format!(
            "n{observer} knows boot and actor of {} as {told:?}, but they are {true_facts:?}",
            view.node
        )
    })
}

impl World {
    /// Checks what each member believes of each other.
    pub(crate) fn check_pairs(&self, monitor: &mut Monitor) {
        for pair in self.pairs() {
            let found = check_held_down(self.now_us, &pair);
            monitor.judge(self.now_us, Promise::HealthySeenUp, found);
            let Ok(found) = check_dead(self.now_us, &pair) else {
                continue;
            };
            let excuse = found.as_ref().and_then(|_| self.excuse_for_unnoticed_death(&pair));
            monitor.report_unless(self.now_us, Promise::DeadSeenDown, found, excuse);
        }
    }

    /// A member has just begun to see a node as down.
    pub(crate) fn check_seen_down(&self, monitor: &mut Monitor, member: usize, node: NodeId) {
        if let Some(of) = self.ids.iter().position(|id| *id == node) {
            // A failed disk must make its member count as down, and not as stopped.
            if self.members[of].failed_run.is_some() && self.members[of].is_down() {
                monitor.kept(Promise::FailedDiskReplaced);
            }
            let found = check_verdict(self.now_us, &self.pair(member, of));
            monitor.report(self.now_us, Promise::HealthySeenUp, found);
        }
    }

    fn pairs(&self) -> impl Iterator<Item = MemberPair> + '_ {
        let count = self.members.len();
        let pairs = (0..count).flat_map(move |observer| (0..count).map(move |of| (observer, of)));
        pairs
            .filter(|(observer, of)| {
                observer != of
                    && [*observer, *of]
                        .iter()
                        .all(|member| self.layout.role(self.ids[*member]).is_some())
            })
            .map(|(observer, of)| self.pair(observer, of))
    }

    /// A member that was isolated has judged nobody, so it still tells a restarted one that the dead one is alive.
    pub(crate) fn is_misled_by_isolated(&self, observer: usize, dead: usize) -> bool {
        let died_us = self.members[dead].down_since_us;
        let revived_us = self.contacts[observer][dead].revived_us;
        let has_old_news = |other: usize| {
            let of = &self.members[other];
            let is_back = of.is_up() && of.isolations.has_ended_within(died_us..=revived_us);
            is_back && of.up_since_us < died_us && of.isolations.explain_delay(self.now_us, &self.pair(other, dead))
        };
        self.has_started_since_death(observer, dead) && (0..self.members.len()).any(has_old_news)
    }

    fn excuse_for_unnoticed_death(&self, pair: &MemberPair) -> Option<Exemption> {
        let ((observer, dead), died_us) = (pair.names, pair.dead_since_us?);
        if self.members[observer].isolations.explain_delay(self.now_us, pair) {
            return Some(Exemption::ObserverWasIsolated);
        }
        // Gossip passes outdated facts on, so they can mislead an observer after their first receiver has restarted.
        let mut misled_us = self.contacts.iter().filter_map(|contacts| contacts[dead].misled_us);
        let is_misled = misled_us.any(|at_us| died_us <= at_us && self.now_us < at_us + DEAD_WITHIN_US)
            || self.is_misled_by_isolated(observer, dead);
        let has_restarted_unseen = self.contacts[observer][dead].heard_us < self.members[dead].up_since_us;
        let has_just_healed = |other: usize| {
            let healed_us = self.contacts[other][observer].cut_us;
            !self.network.is_cut(other, observer)
                && died_us <= healed_us
                && self.now_us < healed_us + SUSPICION_US + 2 * PERIOD_US
        };
        let has_late_news = pair.state == Some(MemberState::Suspect)
            && has_restarted_unseen
            && (0..self.members.len()).any(has_just_healed);
        (is_misled.then_some(Exemption::DeadHeardAfterRestart))
            .or(has_late_news.then_some(Exemption::DeadHeardOfAfterCut))
    }

    /// After all faults have ended, every member must know the present state of every other.
    pub fn check_all_up(&mut self, monitor: &mut Monitor) {
        for pair in self.pairs() {
            let found = check_up(&pair);
            monitor.report(self.now_us, Promise::HealthySeenUp, found);
        }
        for member in 0..self.members.len() {
            let of = &self.members[member];
            let Process::Up(node) = &of.process else { continue };
            for view in node.members(of.clock.read(self.now_us)) {
                let Some(truth) = self.members.iter().find(|other| other.id == view.node) else {
                    continue;
                };
                if let Process::Up(truth) = &truth.process {
                    let found = check_facts(member, &view, truth);
                    monitor.report(self.now_us, Promise::FactsSpread, found);
                }
            }
        }
    }

    /// Every member must know that this one is in maintenance.
    pub fn check_maintenance(&mut self, monitor: &mut Monitor, member: usize) {
        let id = self.ids[member];
        for observer in 0..self.members.len() {
            let of = &self.members[observer];
            let Process::Up(node) = &of.process else { continue };
            let views = node.members(of.clock.read(self.now_us));
            let is_known = views.iter().any(|view| view.node == id && view.maintenance.is_some());
            let found = (!is_known).then(|| format!("n{observer} does not know that n{member} is in maintenance"));
            monitor.report(self.now_us, Promise::FactsSpread, found);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_isolation_after_a_death_extends_the_time_to_notice_it() {
        let mut isolations = Isolations::default();
        for second in (0..=28).chain(44..=50) {
            isolations.note_datagram(second * 1_000_000);
        }
        for (died, extension) in [(25, 12), (40, 4), (45, 0)] {
            let pair = MemberPair {
                names: (0, 1),
                state: Some(MemberState::Suspect),
                good_since_us: None,
                observer_runs_since_us: Some(0),
                dead_since_us: Some(died * 1_000_000),
            };
            let due_us = (died + extension) * 1_000_000 + DEAD_WITHIN_US;
            assert!(isolations.explain_delay(due_us - 1, &pair));
            assert!(!isolations.explain_delay(due_us, &pair));
        }
    }
}
