//! *A get without a quorum of homes answers only if observers vouch for the silent homes* (rule Q6).
//!
//! An answer without that proof is wrong only if the silent homes also hide a write of that key. So this checker judges
//! the proof itself: by which members each process has seen leave, and whose comparisons have reached it.

use holdfast_core::types::place::Place;
use holdfast_core::wire::request::GetOutcome;

use crate::checkers::reads::sloppy::{OpenRequest, is_one_machine};
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::world::World;

/// What one member's process has observed of one peer. Times are true times in microseconds.
#[derive(Clone, Copy, Default, Debug)]
pub struct Sighting {
    is_up: bool,
    /// Until when the last comparison counted. It is `u64::MAX` until the peer returns or the process ends.
    compared_until_us: Option<u64>,
    /// Until when the process remembered that the peer had left.
    left_until_us: Option<u64>,
}

impl Sighting {
    /// Records whether the process now takes the peer for up.
    pub fn observe(&mut self, now_us: u64, is_up: bool) {
        match (std::mem::replace(&mut self.is_up, is_up), is_up) {
            (false, true) => self.compared_until_us = self.compared_until_us.min(Some(now_us)),
            (true, false) => self.left_until_us = Some(u64::MAX),
            _ => {}
        }
    }

    pub const fn note_comparison(&mut self) {
        self.compared_until_us = Some(u64::MAX);
    }

    /// A new process knows nothing of what the last one has observed.
    pub fn restart(&mut self, now_us: u64) {
        self.is_up = false;
        self.compared_until_us = self.compared_until_us.min(Some(now_us));
        self.left_until_us = self.left_until_us.min(Some(now_us));
    }
}

/// Checks a get that began at `begun_us`, and that only the `heard` ones of its homes have answered. `sightings` is
/// indexed by member and peer.
#[must_use]
pub fn check(sightings: &[Vec<Sighting>], homes: &[usize], heard: &[usize], begun_us: u64) -> Option<String> {
    let may_testify = |member: usize| {
        let saw_leave = |home: &usize| sightings[member][*home].left_until_us >= Some(begun_us);
        heard.contains(&member) || heard.iter().any(saw_leave)
    };
    let has_observer = |home: usize| {
        (0..sightings.len())
            .any(|member| may_testify(member) && sightings[member][home].compared_until_us >= Some(begun_us))
    };
    let unknown = Vec::from_iter(
        homes
            .iter()
            .filter(|home| !heard.contains(home) && !has_observer(**home)),
    );
    (2 * unknown.len() > homes.len()).then(|| format!("the silent homes {unknown:?} have no observer"))
}

impl World {
    /// Checks a get that had no quorum of homes, and no hint to answer from (rule Q6).
    pub(crate) fn check_absence_proven(
        &self,
        monitor: &mut Monitor,
        reader: usize,
        read: &OpenRequest,
        place: &Place,
        got: &GetOutcome,
    ) {
        let of = &self.members[reader];
        let layout = of.layout.as_ref().unwrap_or(&self.layout);
        let (homes, r) = self.read_quorum(reader, read.settings, place);
        let has_answered = |member: &usize| got.clocks.iter().any(|(node, _)| *node == self.ids[*member]);
        let heard = Vec::from_iter(homes.iter().copied().filter(has_answered));
        let has_hint = |member: usize| self.has_had_hint(member, place, &got.preference_list, read.begun_us);
        if heard.len() >= r || is_one_machine(layout) || (0..self.members.len()).any(has_hint) {
            return;
        } else if of.adopted_us >= read.begun_us {
            return monitor.decline(Promise::AbsenceProven, "the layout has changed during the get");
        } else if layout.is_joint() {
            return monitor.decline(Promise::AbsenceProven, "the layout is joint");
        }
        monitor.coverage.note(Situation::AbsencesProven);
        let found = check(&self.rules.sightings, &homes, &heard, read.begun_us);
        let found = found.map(|why| {
            format!(
                "n{reader} answers {} of {:?}, but {why}",
                read.request.request, place.key
            )
        });
        monitor.report(self.now_us, Promise::AbsenceProven, found);
    }
}
