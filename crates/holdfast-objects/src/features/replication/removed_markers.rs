//! Remembers the delete markers that were removed here, but are still current at a replica (rule M12).
//!
//! A replica ranks versions by their dates. After a clock was ahead, a later put can have the date of such a marker, and
//! rank below it there. The marker must then be removed at the replica too.
//!
//! **Weak**: the list is in memory, so a restart or a takeover of the job forgets it. The next pass then reports the key.

use std::collections::BTreeSet;

/// The capacity of the set. The oldest delete marker is evicted first, because it is the least likely to outrank a new put.
const MARKERS_MAX: usize = 1_024;

/// The date and the key of each marker.
#[derive(Default)]
pub(super) struct RemovedMarkers(BTreeSet<(u64, String)>);

impl RemovedMarkers {
    pub(super) fn insert(&mut self, key: &str, date_ms: u64) {
        self.0.insert((date_ms, key.to_owned()));
        if self.0.len() > MARKERS_MAX {
            self.0.pop_first();
        }
    }

    /// Whether `key` has a removed delete marker dated `put_ms` or later, which the replica may rank above that put.
    pub(super) fn may_hide(&self, key: &str, put_ms: u64) -> bool {
        self.0.range((put_ms, String::new())..).any(|(_, marked)| marked == key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_markers_may_hide_the_puts_of_their_key_up_to_their_date() {
        let mut markers = RemovedMarkers::default();
        markers.insert("a", 5);
        assert!(markers.may_hide("a", 5) && !markers.may_hide("a", 6) && !markers.may_hide("b", 5));
        (6..).take(MARKERS_MAX).for_each(|date_ms| markers.insert("b", date_ms));
        assert!(!markers.may_hide("a", 5) && markers.may_hide("b", 5));
    }
}
