//! Omits a key from one whole listing, as if the members that hold it were silent for just that page (rule M11).
//!
//! Faults of the nodes rarely do that, because they outlast a page, and usually stop the job that lists.

use holdfast_core::wire::request::{Answer, PageEntry};

use super::Site;
use super::cluster::Cluster;

impl Site {
    /// The next whole listing that finds this key omits it, and names a gap.
    pub fn hide_in_gap(&self, key: String) {
        self.cluster.lock().key_in_gap = Some(key);
    }
}

impl Cluster {
    pub(super) fn open_gap(&mut self, answer: &mut Answer) {
        let (Answer::WholePage(page, gap), Some(hidden)) = (answer, &self.key_in_gap) else {
            return;
        };
        let is_hidden = |entry: &PageEntry| matches!(entry, PageEntry::Object { key, .. } if key == hidden);
        if let Some(at) = page.entries.iter().position(is_hidden) {
            page.entries.remove(at);
            (gap.silent, self.key_in_gap) = (self.world.ids[..2].to_vec(), None);
        }
    }
}
