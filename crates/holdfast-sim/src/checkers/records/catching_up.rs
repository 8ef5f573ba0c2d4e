//! *A comparison counts only if it has brought over what differed before it began* (rules A1, S2).
//!
//! A comparison that counts too early loses a write only if no other home has it. So the world notes from the two disks
//! what differs when a member begins to compare, and looks again when the member takes the peer for caught up, or ends
//! its refill from that peer. Later writes are not judged, nor are disks with damage, which repair themselves.

use std::collections::BTreeMap;

use holdfast_core::layout::{LayoutStamp, N_ALL};
use holdfast_core::types::ids::{Dot, SYSTEM_BUCKET};
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::place::Place;
use holdfast_core::types::record::Record;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::format::record::decode_row;
use holdfast_core::wire::message::{ComparisonSubject, Message};
use holdfast_core::wire::round_message::RoundRequest;

use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::observation::RowChange;
use crate::promise::Promise;
use crate::world::World;

/// What the comparisons of a member with a peer are for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Goal {
    CatchUp,
    Refill,
}

/// A member, its goal, and its peer.
type Comparison = (usize, Goal, usize);

/// A sibling, an amendment, an upload or a part that the member `holder` has, and that `lacker` has not seen.
#[derive(Debug)]
struct Difference {
    space: Space,
    key: Vec<u8>,
    /// The sibling's dot and the number of its amendments. `None` for an upload or a part.
    sibling: Option<(Dot, u32)>,
    holder: usize,
    lacker: usize,
}

#[derive(Default)]
pub(crate) struct Differences {
    /// What differed before the first comparison of each kind, and in which layout.
    open: BTreeMap<Comparison, (LayoutStamp, Vec<Difference>)>,
}

impl Differences {
    /// A member's new process begins anew. Its peers may still count earlier comparisons, so they are not judged.
    pub(crate) fn note_start(&mut self, member: usize) {
        self.open.retain(|(of, ..), _| *of != member);
        let of_peers = self.open.iter_mut().filter(|((.., peer), _)| *peer == member);
        of_peers.for_each(|(_, (_, rows))| rows.clear());
    }

    /// A row that is being erased may be missing on any disk.
    pub(crate) fn note_row(&mut self, change: &RowChange) {
        for (_, rows) in self.open.values_mut().filter(|_| change.after.is_none()) {
            rows.retain(|row| row.space != change.space || row.key != change.key);
        }
    }
}

fn lacks(record: &Record, dot: Dot, revision: u32) -> bool {
    !record.context().covers(dot)
        || record
            .find(dot)
            .is_some_and(|own| own.content.revision.number < revision)
}

impl World {
    fn record_on(&self, member: usize, key: &[u8]) -> Option<Record> {
        let row = self.members[member].disk.store.get(Space::Rows, key).ok()??;
        decode_row(row).ok().map(|(_, record)| record)
    }

    fn note_differences(&mut self, pair: Comparison, stamp: LayoutStamp) {
        let ((member, goal, peer), known) = (pair, &self.rules.differences);
        // A refill begins anew in each layout, but a comparison that has ended still counts for catching up.
        if (known.open.get(&pair)).is_some_and(|(of, _)| *of == stamp || goal == Goal::CatchUp) {
            return;
        }
        let mut rows = Vec::new();
        if self.is_intact(member) && self.is_intact(peer) {
            rows = self.unequal_rows(pair, peer, member, Space::Rows);
            rows.extend(match goal {
                Goal::CatchUp => self.unequal_rows(pair, member, peer, Space::Rows),
                Goal::Refill => [Space::Uploads, Space::Parts]
                    .into_iter()
                    .flat_map(|space| self.unequal_rows(pair, peer, member, space))
                    .collect(),
            });
        }
        self.rules.differences.open.insert(pair, (stamp, rows));
    }

    fn check_differences(&self, monitor: &mut Monitor, pair: Comparison, promise: Promise) {
        let ((member, _, peer), open) = (pair, self.rules.differences.open.get(&pair));
        let stamp = self.node_of(member).map(|node| node.layout().stamp());
        let Some((of, rows)) = open else { return };
        if !self.is_intact(member) || !self.is_intact(peer) {
            return monitor.decline(promise, "a disk has had damage");
        } else if rows.is_empty() {
            return;
        } else if Some(*of) != stamp {
            return monitor.decline(promise, "the layout has changed since the first comparison");
        } else if self.members[peer].is_disk_lost && self.members[peer].disk.past_rows.begun_us().is_none() {
            // The last reply was on its way when the disk was lost, and no process has run on the new one (rule S2).
            return monitor.decline(promise, "the peer has lost the disk that was compared");
        }
        monitor.coverage.note(Situation::DifferencesJudged);
        // A power cut may take a repaired row from the peer after it was compared. Its next process compares anew.
        let found = rows
            .iter()
            .filter(|row| self.node_of(row.lacker).is_some())
            .find(|row| self.differs(row) && self.is_compared(pair, &row.key))
            .map(|row| {
                let place = Place::parse(&row.key).map(|(place, _)| place.key);
                format!("n{member} counts its comparison with n{peer}, but {place:?} still differs: {row:?}")
            });
        monitor.report(self.now_us, promise, found);
    }

    /// Follows a member's comparisons and repairs by a message that it sends.
    pub(crate) fn watch_comparisons(&mut self, monitor: &mut Monitor, from: usize, to: usize, message: &Message) {
        let Some(node) = self.node_of(from).filter(|_| !monitor.has_real_jobs) else {
            return;
        };
        let (stamp, is_filling) = (node.layout().stamp(), node.trust() == Trust::Filling);
        match message {
            Message::Compare {
                what: ComparisonSubject::Rows(Space::Rows),
                from: first,
                ..
            } if first.is_empty() => {
                if node.not_caught_up().contains(&self.ids[to]) {
                    self.note_differences((from, Goal::CatchUp, to), stamp);
                }
                if is_filling {
                    self.note_differences((from, Goal::Refill, to), stamp);
                }
            }
            // A refill asks for all acceptor states once it has the peer's rows. In a joint layout, a fill does so too.
            Message::Round { ask, .. }
                if is_filling && matches!(&**ask, RoundRequest::Copy(cursor) if cursor.only.is_none()) =>
            {
                if node.layout().is_joint() {
                    return monitor.decline(Promise::RefillComplete, "the layout is joint");
                }
                self.check_differences(monitor, (from, Goal::Refill, to), Promise::RefillComplete);
            }
            _ => {}
        }
    }

    /// Checks the peers that a member has come to take for caught up in a step.
    pub(crate) fn check_caught_up(&mut self, monitor: &mut Monitor, member: usize) {
        let awaited = (self.rules.differences.open).range((member, Goal::CatchUp, 0)..(member, Goal::Refill, 0));
        let awaited = Vec::from_iter(awaited.map(|(pair, _)| *pair));
        let Some(node) = self.node_of(member).filter(|_| !awaited.is_empty()) else {
            return;
        };
        let behind = node.not_caught_up();
        let mut ended = Vec::new();
        for pair @ (.., peer) in awaited {
            let is_caught_up = !behind.contains(&self.ids[peer]);
            if is_caught_up {
                self.check_differences(monitor, pair, Promise::CaughtUpEqual);
            }
            // A peer that returns is compared anew.
            ended.extend((is_caught_up || !node.is_up(self.ids[peer])).then_some(pair));
        }
        for pair in ended {
            self.rules.differences.open.remove(&pair);
        }
    }

    fn is_intact(&self, member: usize) -> bool {
        let disk = &self.members[member].disk;
        disk.rotted.is_empty() && !disk.store.has_damaged_table
    }

    /// What differs in a space of two disks. Both are read in the order of their keys, and only unequal rows are decoded.
    fn unequal_rows(&self, pair: Comparison, holder: usize, lacker: usize, space: Space) -> Vec<Difference> {
        let mut others = self.members[lacker].disk.store.rows(space).peekable();
        let mut unequal = Vec::new();
        for (key, row) in self.members[holder].disk.store.rows(space) {
            while others.next_if(|(other, _)| *other < key).is_some() {}
            let other = others.next_if(|(other, _)| *other == key).map(|(_, other)| other);
            if other == Some(row) || !self.is_compared(pair, key) {
                continue;
            }
            let difference = |sibling| Difference {
                space,
                key: key.to_vec(),
                sibling,
                holder,
                lacker,
            };
            if space != Space::Rows {
                unequal.extend(other.is_none().then(|| difference(None)));
            } else if let Ok((_, record)) = decode_row(row) {
                let other = other.and_then(|other| decode_row(other).ok());
                let dots = record
                    .siblings()
                    .iter()
                    .map(|own| (own.dot, own.content.revision.number));
                let unseen = dots
                    .filter(|(dot, revision)| other.as_ref().is_none_or(|(_, other)| lacks(other, *dot, *revision)));
                unequal.extend(unseen.map(Some).map(difference));
            }
        }
        unequal
    }

    /// Whether a difference still exists.
    fn differs(&self, row: &Difference) -> bool {
        let has = |of: usize| self.members[of].disk.store.get(row.space, &row.key) != Ok(None);
        let Some((dot, revision)) = row.sibling else {
            return has(row.holder) && !has(row.lacker);
        };
        (self.record_on(row.holder, &row.key)).is_some_and(|record| record.find(dot).is_some())
            && (self.record_on(row.lacker, &row.key)).is_none_or(|record| lacks(&record, dot, revision))
    }

    /// Whether two members compare the row with this key. A refilling member may lack the bucket.
    fn is_compared(&self, (member, goal, peer): Comparison, key: &[u8]) -> bool {
        let homes_count = || {
            let (place, _) = Place::parse(key)?;
            let copies_at = |of| {
                if place.bucket == SYSTEM_BUCKET {
                    return Some(N_ALL.into());
                }
                Some(
                    self.node_of(of)?
                        .registry()
                        .bucket_by_id(place.bucket)?
                        .settings
                        .copies(),
                )
            };
            let copies = copies_at(peer).filter(|copies| goal == Goal::Refill || copies_at(member) == Some(*copies))?;
            let homes = self.node_of(member)?.layout().old_homes(place.partition, copies);
            Some(
                homes
                    .filter(|home| [self.ids[member], self.ids[peer]].contains(home))
                    .count(),
            )
        };
        homes_count() == Some(2)
    }
}
