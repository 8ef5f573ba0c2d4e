//! *Each layout follows its predecessor only after the fills and handovers that it relies on* (rules L3, L5, E9, G1, G4).
//!
//! Comparisons soon make up for a fill that ended early, and a handover takes only milliseconds. So the world compares a
//! new home's synced rows with those that the old homes had when they adopted the joint layout, and each new layout with the
//! handovers that have ended. A set of homes that shrinks is judged like one that grows.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use holdfast_core::layout::{Layout, LayoutStamp, MemberRole, N_ALL};
use holdfast_core::types::bucket::Copies;
use holdfast_core::types::ids::{BucketId, NodeId, Partition, SYSTEM_BUCKET};
use holdfast_core::types::paxos::AcceptorState;
use holdfast_core::types::place::Place;
use holdfast_core::types::quorum::majority;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::layout_message::{LayoutReply, LayoutReport};
use holdfast_core::wire::message::{Envelope, Message, OpId};
use holdfast_core::wire::round_message::RoundReply;

use crate::checkers::layouts::fences::{Arrivals, stamp_of};
use crate::checkers::layouts::moved_rows::has_had;
use crate::checkers::replicas::inclusion::{includes, register_in};
use crate::judgements::Judgement;
use crate::judgements::Unjudged::Declined;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::truth::row_history::{DiskView, record_in};
use crate::world::World;

/// The spaces that a new home copies from the old homes.
const FILLED_SPACES: [Space; 7] = [
    Space::Rows,
    Space::Bodies,
    Space::Uploads,
    Space::Parts,
    Space::Registers,
    Space::Proposals,
    Space::Receipts,
];

/// What a member had synced when it adopted a joint layout.
#[derive(Debug)]
struct Source {
    rows: BTreeMap<(Space, Vec<u8>), Bytes>,
    /// How many disks it had lost by then.
    lost_disks: usize,
}

impl Source {
    /// Whether a disk has synced one of these rows, or what has superseded it. `None` if its own has been unreadable.
    fn is_copied_to(&self, disk: DiskView<'_>, space: Space, key: &[u8], row: &Bytes) -> Option<bool> {
        let is_superseded = match space {
            Space::Receipts => return disk.has_ever_synced(space, key, |_| true),
            Space::Bodies => {
                let (place, _) = Place::parse(key)?;
                let record = self.rows.get(&(Space::Rows, place.row_key()));
                let record = record.and_then(|row| record_in(Space::Rows, row)).unwrap_or_default();
                disk.has_ever_synced(Space::Rows, &place.row_key(), |own| {
                    record_in(Space::Rows, own).is_some_and(|own| {
                        includes(&own, &record) && own.siblings().iter().all(|own| place.body_key(own.dot) != key)
                    })
                })
            }
            Space::Proposals => {
                let register = self.rows.get(&(Space::Registers, key.to_vec()));
                let Some(theirs) = register
                    .and_then(|row| register_in(row))
                    .filter(AcceptorState::is_unfinished)
                else {
                    return Some(true);
                };
                disk.has_ever_synced(Space::Registers, key, |own| {
                    register_in(own)
                        .is_none_or(|own| own.committed >= theirs.accepted || own.accepted > theirs.accepted)
                })
            }
            _ => return has_had(disk, space, key, row),
        };
        match disk.has_ever_synced(space, key, |own| own == row) {
            Some(false) => is_superseded,
            has_row => has_row.or_else(|| is_superseded.filter(|is_superseded| *is_superseded)),
        }
    }
}

/// How far a home has copied what it must, from the best case to the worst.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Fill {
    Complete,
    /// That is not known, for this reason.
    Unknown(&'static str),
    Lacks(String),
}

impl Fill {
    /// The case that at least `count` of these reach.
    fn reached_by(count: usize, fills: impl Iterator<Item = Self>) -> Self {
        let mut fills = Vec::from_iter(fills);
        fills.sort();
        fills.into_iter().take(count).next_back().unwrap_or(Self::Complete)
    }

    fn worst_of(fills: impl Iterator<Item = Self>) -> Self {
        fills.max().unwrap_or(Self::Complete)
    }

    fn judge(self, claim: &str) -> Judgement {
        match self {
            Self::Complete => Ok(None),
            Self::Unknown(reason) => Err(Declined(reason)),
            Self::Lacks(what) => Ok(Some(format!("{claim}, but {what}"))),
        }
    }
}

/// What new homes must copy, and from whom they have.
#[derive(Debug, Default)]
pub struct FillSources {
    /// By member, for the newest joint layout.
    sources: BTreeMap<(LayoutStamp, NodeId), Source>,
    /// The sources whose last page has reached each member, by layout.
    copied: BTreeSet<(LayoutStamp, usize, NodeId)>,
    /// The reports of being filled that have been judged, each with the values of N that it names.
    judged: BTreeSet<(LayoutStamp, usize, Vec<u8>)>,
}

impl FillSources {
    pub(crate) fn note_arrival(&mut self, member: usize, source: NodeId, envelope: &Envelope) {
        if matches!(&envelope.message, Message::RoundReply { result: Ok(RoundReply::Page(page)), .. } if page.next.is_none())
        {
            self.copied.insert((stamp_of(&envelope.header), member, source));
        }
    }
}

/// The partition and the bucket with which a row's key begins.
fn shard_of(key: &[u8]) -> Option<(Partition, BucketId)> {
    let (partition, rest) = key.split_first_chunk()?;
    Some((
        Partition(u16::from_be_bytes(*partition)),
        BucketId(u64::from_be_bytes(*rest.first_chunk()?)),
    ))
}

impl World {
    /// Notes what a member holds as it adopts a layout, or starts with it.
    pub(crate) fn note_fill_source(&mut self, member: usize, layout: &Layout) {
        let (of, sources) = (&self.members[member], &mut self.rules.claims.fills.sources);
        if layout.is_joint() && layout.stamp() >= self.layout.stamp() {
            sources.retain(|(stamp, _), _| *stamp == layout.stamp());
            let rows = FILLED_SPACES.into_iter().flat_map(|space| {
                let synced = move |(key, _): (&[u8], _)| {
                    Some(((space, key.to_vec()), of.disk.store.synced_row(space, key)?.clone()))
                };
                of.disk.store.rows(space).filter_map(synced)
            });
            sources.entry((layout.stamp(), of.id)).or_insert_with(|| Source {
                rows: rows.collect(),
                lost_disks: of.disk.predecessors.len(),
            });
        }
    }

    /// Checks a member's vote for a layout, or its report of progress.
    pub(crate) fn check_layout_claim(
        &mut self,
        monitor: &mut Monitor,
        member: usize,
        request: &Arrivals,
        sent: &Envelope,
    ) {
        let Message::LayoutReply { op, result: Ok(reply) } = &sent.message else {
            return;
        };
        match reply {
            LayoutReply::Vote(vote) => self.check_reported_vote(monitor, member, stamp_of(&sent.header), vote),
            LayoutReply::Report(report) => {
                // The requests that only convey a stamp all have the same id.
                if report.has_handed_over && *op != OpId::default() && request.stamps == [stamp_of(&sent.header)] {
                    let found = (!request.unconfirmable.is_empty() && self.holds_hints(member))
                        .then(|| format!("n{member} reports its handover, but holds hints"));
                    if found.is_some() && self.are_all_hints_newer(member, request.arrived_us) {
                        monitor.decline(Promise::HandoversAwaited, "the report may predate all present hints");
                    } else {
                        monitor.report(self.now_us, Promise::HandoversAwaited, found);
                    }
                }
                self.check_report(monitor, member, stamp_of(&sent.header), report);
            }
            _ => {}
        }
    }

    /// Whether a member's disk holds hints, and has had no damage that could hide them.
    pub(crate) fn holds_hints(&self, member: usize) -> bool {
        let disk = &self.members[member].disk;
        let has_rows = |space| disk.store.rows(space).next().is_some();
        (has_rows(Space::Hints) || has_rows(Space::ChunkHints))
            && disk.rotted.is_empty()
            && !disk.store.has_damaged_table
    }

    /// Whether a member has stored each of its hints anew since then. A report is computed at some moment between its
    /// request and the sync that releases it, so it need not show those.
    fn are_all_hints_newer(&self, member: usize, since_us: u64) -> bool {
        let disk = self.members[member].disk_view();
        [Space::Hints, Space::ChunkHints].into_iter().all(|space| {
            let was_absent = |key: &[u8]| disk.values_since(space, key, since_us).any(|row| row == Ok(None));
            disk.store.rows(space).all(|(key, _)| was_absent(key))
        })
    }

    fn check_report(&mut self, monitor: &mut Monitor, member: usize, stamp: LayoutStamp, report: &LayoutReport) {
        if report.has_handed_over && stamp != LayoutStamp::FOUNDING {
            let found = (!self.rules.claims.handed_over.contains(&(stamp, self.ids[member])))
                .then(|| format!("n{member} reports a handover that has not ended"));
            monitor.report(self.now_us, Promise::HandoversAwaited, found);
        }
        let is_due = report.is_filled && self.layout.is_joint() && self.layout.stamp() == stamp;
        if is_due
            && self
                .rules
                .claims
                .fills
                .judged
                .insert((stamp, member, report.copies.clone()))
        {
            let layout = &self.layout;
            let mut buckets = self.buckets_to_fill(monitor, stamp);
            buckets.retain(|_, copies| report.copies.contains(&copies.n));
            let sets = buckets
                .iter()
                .flat_map(|bucket| layout.partitions().map(move |partition| (partition, bucket)));
            let fills = sets.filter_map(|(partition, (bucket, copies))| {
                let (old, new) = (
                    Vec::from_iter(layout.old_homes(partition, *copies)),
                    layout.new_homes(partition, *copies),
                );
                let must_fill =
                    new.contains(&self.ids[member]) && (!old.contains(&self.ids[member]) || new.len() < old.len());
                must_fill.then(|| self.fill_of(member, stamp, (partition, *bucket), &old))
            });
            let judgement = Fill::worst_of(fills).judge("a report says filled");
            monitor.judge(self.now_us, Promise::FilledFirst, judgement);
        }
    }

    /// The buckets that had rows before a joint layout, and that all running members know alike. Declines the others.
    fn buckets_to_fill(&self, monitor: &mut Monitor, stamp: LayoutStamp) -> BTreeMap<BucketId, Copies> {
        let sources = self
            .rules
            .claims
            .fills
            .sources
            .iter()
            .filter(|((of, _), _)| *of == stamp);
        let keys = sources.flat_map(|(_, source)| source.rows.keys());
        let buckets = BTreeSet::from_iter(keys.filter_map(|(_, key)| Some(shard_of(key)?.1)));
        let mut known_alike = BTreeMap::new();
        for bucket in buckets {
            let copies_at = |member| match bucket {
                SYSTEM_BUCKET => Some(Copies::of(bucket, N_ALL)),
                _ => self.live_bucket(member, bucket).map(|settings| settings.copies()),
            };
            let running = (0..self.members.len()).filter(|member| self.node_of(*member).is_some());
            let mut known = running.map(copies_at);
            match known.next().flatten() {
                Some(first) if known.all(|other| other == Some(first)) => _ = known_alike.insert(bucket, first),
                _ => monitor.decline(
                    Promise::FilledFirst,
                    "a bucket is deleted, or the members differ about it",
                ),
            }
        }
        known_alike
    }

    /// A member must copy a bucket's partition from half of the old homes, which include one of every majority.
    fn fill_of(&self, member: usize, stamp: LayoutStamp, shard: (Partition, BucketId), old: &[NodeId]) -> Fill {
        let fills = old.iter().map(|source| self.fill_from(member, *source, stamp, shard));
        Fill::reached_by(old.len().div_ceil(2), fills)
    }

    fn fill_from(&self, member: usize, source: NodeId, stamp: LayoutStamp, shard: (Partition, BucketId)) -> Fill {
        let (of, fills) = (&self.members[member], &self.rules.claims.fills);
        if source == of.id {
            return Fill::Complete;
        }
        let lacks = |what: String| Fill::Lacks(format!("n{member} lacks in {:?} {what} of {source}", shard.0));
        let had = (fills.sources.get(&(stamp, source))).filter(|_| fills.copied.contains(&(stamp, member, source)));
        let (Some(had), Some(source)) = (had, self.number_of(source).map(|at| &self.members[at])) else {
            return lacks("the last page".into());
        };
        let prefix = [&shard.0.0.to_be_bytes()[..], &shard.1.0.to_be_bytes()].concat();
        let rows = FILLED_SPACES.into_iter().flat_map(|space| {
            let rows = had.rows.range((space, prefix.clone())..);
            rows.take_while(move |((other, key), _)| (*other, shard_of(key)) == (space, Some(shard)))
        });
        Fill::worst_of(rows.filter_map(|((space, key), row)| {
            let is_copied = had.is_copied_to(of.disk_view(), *space, key, row);
            let has_expired = || *space == Space::Receipts && source.disk.store.get(*space, key) == Ok(None);
            let (place, _) = (is_copied != Some(true) && !has_expired()).then(|| Place::parse(key))??;
            Some(if source.disk.predecessors.len() > had.lost_disks {
                Fill::Unknown("a source has lost its disk in the joint layout")
            } else if is_copied.is_none() || self.has_rotted_anywhere(&place) {
                Fill::Unknown("rows of the key have rotted")
            } else {
                lacks(format!("a row of {space:?} of {:?}", place.key))
            })
        }))
    }

    /// Checks the newest layout against its predecessor.
    pub(crate) fn check_layout_step(&self, monitor: &mut Monitor, before: &Layout) {
        self.check_acceptances(monitor, before, &self.layout);
        if self.layout.era() != before.era() {
            return monitor.decline(Promise::HandoversAwaited, "an operator has forced the layout");
        }
        let found = self
            .find_unfinished_handover(before)
            .map(|why| format!("epoch {} {why}", self.layout.epoch()));
        monitor.report(self.now_us, Promise::HandoversAwaited, found);
        if before.is_joint() && !self.layout.is_joint() {
            let buckets = self.buckets_to_fill(monitor, before.stamp());
            let claim = format!("epoch {} is settled", self.layout.epoch());
            let judgement = self.fill_of_homes(before, &buckets).judge(&claim);
            monitor.judge(self.now_us, Promise::FilledFirst, judgement);
        }
    }

    /// Every joining home must be filled in the joint layout itself, and a majority of a set that shrinks.
    fn fill_of_homes(&self, joint: &Layout, buckets: &BTreeMap<BucketId, Copies>) -> Fill {
        let sets = buckets
            .iter()
            .flat_map(|bucket| joint.partitions().map(move |partition| (partition, bucket)));
        Fill::worst_of(sets.map(|(partition, (bucket, copies))| {
            let (old, new) = (
                Vec::from_iter(joint.old_homes(partition, *copies)),
                self.layout.new_homes(partition, *copies),
            );
            let fill_of =
                |home: &NodeId| Some(self.fill_of(self.number_of(*home)?, joint.stamp(), (partition, *bucket), &old));
            // A cancelled change returns to the old homes, and a giving up keeps those that are left.
            let joining = new.iter().filter(|home| !old.contains(home));
            let staying = new.iter().filter(|_| new.len() < old.len());
            Fill::worst_of(joining.filter_map(fill_of))
                .max(Fill::reached_by(majority(new.len()), staying.filter_map(fill_of)))
        }))
    }

    fn find_unfinished_handover(&self, before: &Layout) -> Option<String> {
        let layout = &self.layout;
        let is_unfinished = |node: &NodeId| {
            before.stamp() != LayoutStamp::FOUNDING && !self.rules.claims.handed_over.contains(&(before.stamp(), *node))
        };
        let was_to_be_removed = |node: &NodeId| {
            self.number_of(*node)
                .is_some_and(|at| self.members[at].removal_based_on.is_some())
        };
        let leaving = before.with_role(MemberRole::Leaving);
        let mut left = leaving
            .iter()
            .filter(|node| layout.role(**node).is_none() && !was_to_be_removed(node));
        if let Some(node) = left.find(|node| is_unfinished(node)) {
            return Some(format!("lets {node} leave before its handover has ended"));
        }
        let first_homes = |of: &Layout, at| Vec::from_iter(of.old_homes(at, u8::MAX - 1));
        let has_moved = || {
            !before.gives_up()
                && layout
                    .partitions()
                    .any(|at| first_homes(layout, at) != first_homes(before, at))
        };
        let is_settled = before.is_joint() && !layout.is_joint() && has_moved();
        if is_settled && !layout.is_moving_chunks() {
            return Some("changes the homes, but does not say that chunks are moving".into());
        }
        let ends_step = |at| before.is_converting_in(at) && !layout.is_converting_in(at);
        let (what, awaited): (_, Vec<NodeId>) = if is_settled && before.sends_chunks_first() {
            ("promises more copies", before.old_members().collect())
        } else if before.is_moving_chunks() && !layout.is_moving_chunks() || before.partitions().any(ends_step) {
            let holders = before.serving().map(|member| member.id).chain(leaving);
            ("says that chunks have moved", holders.collect())
        } else {
            return None;
        };
        let node = awaited.into_iter().find(is_unfinished)?;
        Some(format!("{what} before the handover of {node} has ended"))
    }

    /// The first row of each partition and live bucket of which a member is no home.
    pub(crate) fn former_rows(&self, member: usize) -> impl Iterator<Item = (Space, Place)> {
        let of = &self.members[member];
        let mut last = None;
        let rows = [Space::Rows, Space::Uploads, Space::Parts].into_iter();
        let rows = rows.flat_map(|space| of.disk.store.rows(space).map(move |(key, _)| (space, key)));
        rows.filter_map(move |(space, key)| {
            let (partition, bucket) = shard_of(key).filter(|shard| last.replace(*shard) != Some(*shard))?;
            let layout = self.node_of(member)?.layout();
            let is_home = layout.is_home(of.id, partition, self.live_bucket(member, bucket)?.copies());
            let (place, _) = Place::parse(key).filter(|(place, _)| !is_home && !of.disk.has_rotted(place))?;
            Some((space, place))
        })
    }

    /// Checks a member that has just ended its handover. A damaged block hides the rest of its partition from scans, so
    /// `GateHeld` judges the rows that stay there (rule L5).
    pub(crate) fn check_no_former_rows(&self, monitor: &mut Monitor, member: usize) {
        if self.node_of(member).is_none_or(|node| node.layout().is_joint()) {
            return;
        }
        let store = &self.members[member].disk.store;
        let is_hidden = |(space, place): &(Space, Place)| {
            let partition = place.partition.0.to_be_bytes();
            store.damaged_block_in(*space, &partition, &place.row_key()).is_some()
        };
        let (hidden, visible): (Vec<_>, Vec<_>) = self.former_rows(member).partition(is_hidden);
        if visible.is_empty() && !hidden.is_empty() {
            return monitor.decline(Promise::HandedOver, "a damaged block hides the rows that are left");
        }
        let found = visible.first().map(|(space, place)| {
            format!(
                "n{member} ends its handover, but keeps a row of {space:?} of {:?}",
                place.key
            )
        });
        monitor.report(self.now_us, Promise::HandedOver, found);
    }
}
