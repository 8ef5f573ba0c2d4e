//! *A get reads the hints of its key that its coordinator holds or must know of, or says that it did not* (rule Q3).
//!
//! A hint that is left out changes the answer only if all homes that were asked have missed its write. So this checker
//! judges which members the answer names, by the hints that were really on their disks.
//!
//! **Weak**: listings and gets of the current version do not name every member that they have read, and are not judged.

use holdfast_core::types::place::Place;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::request::GetOutcome;

use crate::checkers::reads::sloppy::OpenRequest;
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::world::World;
use crate::world::reach::{Obstacle, RECOVERED_US};

impl World {
    pub(crate) fn check_holders_asked(
        &self,
        monitor: &mut Monitor,
        reader: usize,
        read: &OpenRequest,
        place: &Place,
        got: &GetOutcome,
    ) {
        let (row, news_us) = (place.row_key(), read.begun_us.saturating_sub(RECOVERED_US));
        let must_be_read = |holder: &usize| {
            if *holder == reader {
                return self.has_kept_hint(reader, &row, read.begun_us)
                    && self.obstacle(reader, reader, read.begun_us) != Some(Obstacle::Abstaining);
            }
            // Gossip reports another member's hints. A get with stand-ins goes by its survey instead (rule Q6).
            self.has_kept_hint(*holder, &row, news_us)
                && got.stand_ins.is_empty()
                && self.obstacle(reader, *holder, news_us).is_none()
                && self.members[reader].adopted_us < news_us
        };
        let is_home = |member: &usize| got.preference_list.contains(&self.ids[*member]);
        let holders = self.current_disks().filter(|member| !is_home(member));
        for holder in holders.filter(must_be_read) {
            monitor.coverage.note(Situation::HintReadsJudged);
            let id = self.ids[holder];
            let is_named = got.clocks.iter().any(|(node, _)| *node == id) || got.holders_unheard.contains(&id);
            if is_named {
                monitor.kept(Promise::HintsRead);
            } else if self.is_unreadable(holder, place, read.begun_us) {
                monitor.decline(Promise::HintsRead, "the hint may be unreadable");
            } else {
                let (request, key) = (read.request.request, &place.key);
                let what = format!("n{reader} answers {request} of {key:?} without the hint on n{holder}");
                monitor.violated(self.now_us, Promise::HintsRead, what);
            }
        }
    }

    /// Whether one process of a member has had a hint with this row key at every moment since then.
    fn has_kept_hint(&self, member: usize, row: &[u8], since_us: u64) -> bool {
        let of = &self.members[member];
        let mut recent = (self.reads.changes.iter().rev()).take_while(|(at_us, ..)| *at_us >= since_us);
        of.is_up()
            && of.up_since_us < since_us
            && of.disk.store.rows(Space::Hints).any(|(key, _)| key == row)
            && !recent.any(|(_, by, change)| {
                *by == member && change.space == Space::Hints && change.key == row && change.before.is_none()
            })
    }
}
