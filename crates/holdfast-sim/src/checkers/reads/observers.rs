//! *A get without a quorum of homes answers only if observers vouch for the silent homes* (rule Q6).
//!
//! An answer without that proof is wrong only if the silent homes also hide a write of that key. So this checker judges
//! the proof itself: by which members each process has seen leave, and whose comparisons have reached it.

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
