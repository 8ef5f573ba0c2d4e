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
use holdfast_core::types::member::state::MemberState;

/// A pair that has been good for this long must not start to see each other as down: the time to
/// refute a suspicion, and a few periods to hear of it.
const VERDICT_AFTER_US: u64 = SUSPICION_US + 3 * PERIOD_US;
/// A pair that has been good for this long must see each other as up: the longest pause between
/// announcements, and a few periods.
const FOUND_WITHIN_US: u64 = 20 * PERIOD_US;
/// A member that has been dead for this long must be seen as down. Of five members, one is probed
/// within seven periods; then comes the time to refute. The rest allows for loss and doubt.
pub const DEAD_WITHIN_US: u64 = 8 * PERIOD_US + SUSPICION_US + 2 * ISOLATED_AFTER_US + 4 * PERIOD_US;

/// Two members.
#[derive(Clone, Copy, Debug)]
pub struct MemberPair {
    /// The numbers of the observer and the observed member.
    pub names: (usize, usize),
    /// What the observer believes. `None`: it does not run.
    pub state: Option<MemberState>,
    /// Since when the pair has been good.
    pub good_since_us: Option<u64>,
    /// Since when the observer has run without a pause.
    pub observer_runs_since_us: Option<u64>,
    /// Since when the observed member has been dead.
    pub dead_since_us: Option<u64>,
}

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
#[must_use]
pub fn check_held_down(now_us: u64, pair: &MemberPair) -> Option<String> {
    let (observer, of) = pair.names;
    let held_down = pair.state.is_some_and(MemberState::is_down);
    (held_down && lasts(pair.good_since_us, now_us, FOUND_WITHIN_US))
        .then(|| format!("n{observer} still sees n{of} as down, which has long been healthy"))
}

/// The observed member is dead.
#[must_use]
pub fn check_dead(now_us: u64, pair: &MemberPair) -> Option<String> {
    let (observer, of) = pair.names;
    let noticed = pair.state.is_none_or(MemberState::is_down);
    let is_long = lasts(pair.dead_since_us, now_us, DEAD_WITHIN_US);
    (!noticed && is_long && lasts(pair.observer_runs_since_us, now_us, DEAD_WITHIN_US))
        .then(|| format!("n{observer} sees n{of} as {:?}, but it has long been dead", pair.state))
}

/// The past intervals in which a member had to judge nobody, because no datagram had reached it (rule F3).
/// An isolation counts only after its end, because an isolated node must show unconnected members as down.
#[derive(Default, Debug)]
pub struct Isolations {
    heard_us: u64,
    intervals_us: Vec<(u64, u64)>,
}

impl Isolations {
    pub fn note_datagram(&mut self, now_us: u64) {
        let from_us = self.heard_us + ISOLATED_AFTER_US;
        if from_us < now_us {
            self.intervals_us.push((from_us, now_us));
        }
        self.heard_us = now_us;
    }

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
