//! *A member replaces an unreadable record only after it has read all other homes* (rule D2).
//!
//! A replacement from fewer homes loses a write only if the unread home has its last copy. So this checker judges the
//! repair itself, by the replies that have reached the member.

use std::collections::BTreeMap;

use holdfast_core::wire::message::{Message, OpId, Refusal};

/// The reads of read repairs.
#[derive(Default, Debug)]
pub struct RepairReads {
    /// The last repair of each member and row.
    last: BTreeMap<(usize, Vec<u8>), OpId>,
    /// The peers that have told each repair what they hold, or that their copy is damaged too.
    heard: BTreeMap<(usize, OpId), Vec<usize>>,
}

impl RepairReads {
    pub fn note_sent(&mut self, member: usize, message: &Message) {
        if let Message::Read {
            op,
            place,
            to_merge: true,
            ..
        } = message
        {
            self.last.insert((member, place.row_key()), *op);
            self.heard.entry((member, *op)).or_default();
        }
    }

    pub fn note_arrival(&mut self, from: usize, to: usize, message: &Message) {
        if let Message::ReadReply {
            op,
            result: Ok(_) | Err(Refusal::Damaged),
        } = message
            && let Some(heard) = self.heard.get_mut(&(to, *op))
        {
            heard.push(from);
        }
    }

    /// Checks a member that has just written over an unreadable row. `others` are the other homes of that row.
    #[must_use]
    pub fn check_replaced(&self, member: usize, row: &[u8], others: &[usize]) -> Option<String> {
        let heard = (self.last.get(&(member, row.to_vec()))).map(|op| &self.heard[&(member, *op)]);
        let unread = (others.iter()).find(|home| heard.is_none_or(|heard| !heard.contains(home)))?;
        Some(format!(
            "n{member} replaces its unreadable row {row:02x?} without having read n{unread}"
        ))
    }
}
