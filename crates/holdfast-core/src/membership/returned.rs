//! Remembers which members have returned after single copies were accepted, until they have their copies (rule W3).
//!
//! The layout of that handover no longer names them, and its format has no room for that. So each node derives them from
//! the layouts that it adopts, and stores them with the stamp for which they hold.
//!
//! **Weak**: a node that skips a layout or loses its disk does not know them, and so counts their loss as a second one.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::layout::{Layout, LayoutStamp};
use crate::membership::Membership;
use crate::types::ids::NodeId;
use crate::types::storage::{Batch, Space, Storage};
use crate::wire::format::rows::{decode, encode};

const RETURNED_KEY: &[u8] = b"returned";

/// An unreadable row counts as empty, which only makes a removal ask for more consent.
pub(super) fn stored_returned(storage: &dyn Storage, stamp: LayoutStamp) -> BTreeSet<NodeId> {
    let row = storage.get(Space::Meta, RETURNED_KEY).ok().flatten();
    let stored = row.and_then(|row| decode::<(LayoutStamp, Vec<NodeId>)>("returned members", &row).ok());
    let current = stored.filter(|(of, _)| *of == stamp);
    current.into_iter().flat_map(|(_, nodes)| nodes).collect()
}

impl Membership {
    /// Follows the adoption of `layout`, and returns the batch that stores a change.
    pub(crate) fn note_returned(&mut self, before: &Layout, layout: &Layout) -> Option<Batch> {
        let earlier = core::mem::take(&mut self.returned);
        self.returned = layout.returned_members(before, &earlier);
        let mut batch = Batch::default();
        if !self.returned.is_empty() {
            let row = (layout.stamp(), Vec::from_iter(self.returned.iter().copied()));
            batch.put(Space::Meta, RETURNED_KEY.to_vec(), encode(&row, 64));
        } else if earlier.is_empty() {
            return None;
        } else {
            batch.remove(Space::Meta, RETURNED_KEY.to_vec());
        }
        Some(batch)
    }
}
