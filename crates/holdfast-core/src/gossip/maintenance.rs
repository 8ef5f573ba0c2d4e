//! Remembers which members are down on purpose (rule F4). An operator marks a member through any node, before or after
//! it is stopped. Every member keeps all marks on disk, so they outlive the member's absence and restarts of the
//! others. Marks only silence alarms; gossip judges a marked member like any other.
//!
//! The latest mark wins, and a new one gets a timestamp above all that are known for the member. If two operators
//! contradict each other within the time of one datagram, all members agree on one of the two.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::ids::NodeId;
use crate::types::member::maintenance::MaintenanceMark;
use crate::types::storage::{Batch, ReadError, Space, Storage};
use crate::wire::format::field::Field;

const MARKS_KEY: &[u8] = b"maintenance";

/// The format version of the row that holds the maintenance marks.
const MARKS_VERSION: u8 = 1;

/// The latest maintenance mark of each member that ever had one. Ending maintenance is stored as a mark, too.
#[derive(Debug, Default)]
pub(crate) struct MaintenanceMarks {
    known: BTreeMap<NodeId, MaintenanceMark>,
    /// The member whose maintenance mark was gossiped last.
    last_sent: NodeId,
}

impl MaintenanceMarks {
    /// Reads the maintenance marks from disk. A corrupt row counts as empty, because the other members gossip theirs.
    pub(crate) fn read(storage: &dyn Storage) -> Result<Self, ReadError> {
        let row = match storage.get(Space::Meta, MARKS_KEY) {
            Err(ReadError::Corrupt) => None,
            read => read?,
        };
        let marks = row.and_then(|row| decode(&row).ok()).unwrap_or_default();
        Ok(Self {
            known: marks.into_iter().map(|mark| (mark.node, mark)).collect(),
            last_sent: NodeId(0),
        })
    }

    pub(crate) fn of(&self, node: NodeId) -> Option<MaintenanceMark> {
        self.known.get(&node).filter(|mark| mark.on).copied()
    }

    /// Creates a maintenance mark that supersedes all known marks of a member.
    pub(crate) fn new_mark(&self, node: NodeId, on: bool, wall_ms: u64, by: NodeId) -> MaintenanceMark {
        let known_ms = self.known.get(&node).map_or(0, |mark| mark.at_ms);
        let at_ms = wall_ms.max(known_ms.saturating_add(1));
        MaintenanceMark { node, on, at_ms, by }
    }

    /// Keeps a maintenance mark and returns true if it is news. The caller must then call [`MaintenanceMarks::write`].
    pub(crate) fn learn(&mut self, mark: MaintenanceMark) -> bool {
        let is_news = self
            .known
            .get(&mark.node)
            .is_none_or(|known| known.stamp() < mark.stamp());
        if is_news {
            self.known.insert(mark.node, mark);
        }
        is_news
    }

    /// Adds the row with all maintenance marks to a write batch.
    pub(crate) fn write(&self, batch: &mut Batch) {
        let mut row = Encoder::with_capacity(16 + 32 * self.known.len());
        row.u8(MARKS_VERSION);
        row.count(self.known.len());
        for mark in self.known.values() {
            mark.write(&mut row);
        }
        batch.put(Space::Meta, MARKS_KEY.to_vec(), row.into_vec());
    }

    /// Chooses the maintenance marks that the next datagram carries: up to `count_max`, round-robin.
    pub(crate) fn piggyback(&mut self, count_max: usize) -> Vec<MaintenanceMark> {
        let after = self
            .known
            .range((core::ops::Bound::Excluded(self.last_sent), core::ops::Bound::Unbounded));
        let chosen: Vec<MaintenanceMark> = after
            .chain(self.known.iter())
            .map(|(_, mark)| *mark)
            .take(count_max.min(self.known.len()))
            .collect();
        if let Some(last) = chosen.last() {
            self.last_sent = last.node;
        }
        chosen
    }
}

fn decode(row: &[u8]) -> Result<Vec<MaintenanceMark>, DecodeError> {
    let mut reader = Decoder::over_slice(row);
    let version = reader.u8()?;
    if version != MARKS_VERSION {
        let what = "maintenance marks";
        return Err(DecodeError::UnknownVersion { what, version });
    }
    let count = reader.count(18)?;
    let marks = (0..count)
        .map(|_| MaintenanceMark::read(&mut reader))
        .collect::<Result<_, _>>()?;
    reader.finish()?;
    Ok(marks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_mark_wins_even_if_a_clock_is_behind() {
        let mut marks = MaintenanceMarks::default();
        let on = marks.new_mark(NodeId(3), true, 5_000, NodeId(1));
        assert!(marks.learn(on));
        assert!(!marks.learn(on), "a repeated mark is not news");
        let off = marks.new_mark(NodeId(3), false, 1_000, NodeId(2));
        assert!(marks.learn(off));
        assert!(!marks.learn(on), "an old mark does not return");
        assert_eq!(marks.of(NodeId(3)), None);
    }

    #[test]
    fn marks_are_read_back_and_sent_in_turn() {
        let mut marks = MaintenanceMarks::default();
        for node in 1..=5 {
            let mark = marks.new_mark(NodeId(node), node % 2 == 1, 1_000, NodeId(9));
            marks.learn(mark);
        }
        let mut batch = Batch::default();
        marks.write(&mut batch);
        let row = batch.changes[0].2.clone().expect("a value");
        assert_eq!(decode(&row), Ok(marks.known.values().copied().collect()));
        let first: Vec<u64> = marks.piggyback(4).iter().map(|mark| mark.node.0).collect();
        let second: Vec<u64> = marks.piggyback(4).iter().map(|mark| mark.node.0).collect();
        assert_eq!((first, second), (Vec::from([1, 2, 3, 4]), Vec::from([5, 1, 2, 3])));
    }
}
