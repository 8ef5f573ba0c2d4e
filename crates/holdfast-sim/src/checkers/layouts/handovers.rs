//! *A member ends its handover only after it has offered each of its chunks to enough homes* (rules L5, T1).
//!
//! A chunk that was left out is lost only if the other members have left it out, too. So the world judges each handover
//! by its own offers. It judges the copies that the disk held when the handover began, in layouts without codes.
//!
//! *A former home drops a small body only after the key's only home has read its own* (rule U2). Rot spares clusters that
//! shrink so far, because their reads would fail. So the world judges the reads instead of their outcome.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::layout::LayoutStamp;
use holdfast_core::node::HandoverStage;
use holdfast_core::types::bucket::BucketState;
use holdfast_core::types::ids::{ChunkId, NodeId, Partition};
use holdfast_core::types::place::Place;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::layout_message::LayoutRequest;
use holdfast_core::wire::message::{ComparisonSubject, Message};
use holdfast_core::wire::piece_message::PieceRequest;

use crate::checkers::layouts::epochs;
use crate::coverage::Situation;
use crate::judgements::Unjudged::{Declined, NoCase};
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::truth::n_of_any;
use crate::world::disk::names_chunk;
use crate::world::{Process, World};

/// The handover of one process in one layout.
#[derive(Clone, Debug)]
pub(crate) struct Handover {
    stamp: LayoutStamp,
    stage: HandoverStage,
    /// The chunks that the disk held at the start, each with the members to which it was offered.
    offers: BTreeMap<(Partition, ChunkId), BTreeSet<NodeId>>,
}

/// Whether a message asks a home if it holds a chunk. An only home is asked to confirm it as a piece (rule E6).
fn offers_chunk(message: &Message, id: ChunkId) -> bool {
    match message {
        Message::Layout { ask, .. } => matches!(&**ask, LayoutRequest::Lacks(ComparisonSubject::Chunks, offered)
            if offered.rows.iter().any(|(key, _)| names_chunk(key, id))),
        Message::Piece { ask, .. } => {
            matches!(&**ask, PieceRequest::Confirm(pieces) if pieces.iter().any(|wanted| wanted.id.chunk == id))
        }
        _ => false,
    }
}

impl World {
    /// Notes the chunks that a member offers in a message.
    pub(crate) fn note_offers(&mut self, from: usize, to: usize, message: &Message) {
        if let Some(Some(handover)) = self.rules.handovers.get_mut(from)
            && matches!(message, Message::Layout { .. } | Message::Piece { .. })
        {
            for ((_, id), homes) in &mut handover.offers {
                homes.extend(offers_chunk(message, *id).then_some(self.ids[to]));
            }
        }
    }

    /// Follows a member's handover after a step, and checks it if it has just ended.
    pub(crate) fn watch_handover(&mut self, monitor: &mut Monitor, member: usize) {
        let Some(node) = self.node_of(member).filter(|_| !monitor.has_real_jobs) else {
            return;
        };
        let (stamp, stage) = (node.layout().stamp(), node.move_progress().0);
        // A layout with a witness handles pieces, even in a run without erasure codes.
        let is_coded = node.layout().handles_pieces() && self.has_codes();
        let known = self.rules.handovers[member].take().filter(|known| known.stamp == stamp);
        if stage == HandoverStage::Done {
            let judgement = match known {
                None => Err(NoCase),
                Some(_) if is_coded => Err(Declined("the handover is of coded chunks")),
                Some(known) => Ok(self.find_unoffered(monitor, member, &known)),
            };
            return monitor.judge(self.now_us, Promise::HandedOver, judgement);
        }
        let reaches_chunks = stage == HandoverStage::Chunks && known.as_ref().is_none_or(|known| known.stage < stage);
        if reaches_chunks {
            self.aim_at_handover(member);
        }
        let held = self.members[member].disk.store.pieces().map(|piece| piece.id());
        let unoffered = || held.map(|id| ((id.partition, id.chunk), BTreeSet::new())).collect();
        let offers = known.map_or_else(unoffered, |known| known.offers);
        self.rules.handovers[member] = Some(Handover { stamp, stage, offers });
    }

    /// A home that keeps a chunk in a settled layout owes only the copies that the budget counts on, because
    /// comparisons reach the homes that are down. Every other member owes the chunk to all homes.
    fn find_unoffered(&self, monitor: &mut Monitor, member: usize, handover: &Handover) -> Option<String> {
        let (of, node) = (&self.members[member], self.node_of(member)?);
        let (layout, registry) = (node.layout(), node.registry());
        handover.offers.iter().find_map(|(chunk, offered)| {
            let header = of
                .disk
                .chunk_header(*chunk)
                .filter(|_| !of.disk.removed.contains(chunk))?;
            let homes = layout.new_homes(chunk.0, layout.chunk_copies(n_of_any(&registry, header.owner.bucket)?));
            // A member cannot send a rotten copy. If it keeps that copy, it counts as damaged instead (rule R5).
            let is_rotten = || (of.disk.store.pieces()).any(|piece| piece.header.id == chunk.1 && piece.is_damaged);
            let needed = match (homes.contains(&of.id) && !layout.is_joint(), layout.is_moving_chunks()) {
                (false, _) if layout.is_joint() && is_rotten() => 0,
                (false, _) => homes.len(),
                (true, true) if is_rotten() => 1,
                (true, true) => homes.len() / 2 + 1,
                (true, false) => 1,
            };
            let has_had = |home: usize| {
                let home = &self.members[home];
                home.is_disk_lost || home.has_left || home.disk.has_had_chunk(*chunk)
            };
            let is_served = |home: &&NodeId| {
                **home == of.id || offered.contains(home) && self.number_of(**home).is_some_and(has_had)
            };
            let served = homes.iter().filter(is_served).count();
            monitor.coverage.note(Situation::OffersJudged);
            (served < needed).then(|| {
                format!("n{member} ends its handover, but has brought {chunk:?} to only {served} of {homes:?}")
            })
        })
    }

    /// Notes the small bodies that a member has read or written in a step, and checks those that it has handed over.
    pub(crate) fn check_dropped_bodies(&mut self, monitor: &mut Monitor, member: usize) {
        let stamp = self.node_of(member).map(|node| node.layout().stamp());
        let disk = &mut self.members[member].disk;
        let (touched, dropped) = (disk.touched_bodies.take(), std::mem::take(&mut disk.dropped_bodies));
        if let Some(stamp) = stamp.filter(|stamp| *stamp != LayoutStamp::FOUNDING) {
            (disk.bodies_touched_in).extend(touched.into_iter().map(|key| (key, stamp)));
            for key in &dropped {
                monitor.report(self.now_us, Promise::HandedOver, self.find_unread(member, key));
            }
        }
    }

    fn find_unread(&self, member: usize, body_key: &[u8]) -> Option<String> {
        let (node, (place, _)) = (self.node_of(member)?, Place::parse(body_key)?);
        let (layout, registry) = (node.layout(), node.registry());
        // The rows of a deleted bucket go without a handover.
        let bucket = (registry.bucket_by_id(place.bucket)).filter(|bucket| bucket.state != BucketState::Deleted)?;
        let [home] = layout.new_homes(place.partition, bucket.settings.copies()) else {
            return None;
        };
        let home = self.number_of(*home).filter(|home| *home != member)?;
        let disk = &self.members[home].disk;
        let is_unread = (disk.bodies_touched_in.get(body_key)).is_none_or(|stamp| *stamp < layout.stamp());
        (is_unread && disk.store.get(Space::Bodies, body_key) != Ok(None)).then(|| {
            format!(
                "n{member} drops a body of {:?} that its only home n{home} has not read",
                place.key
            )
        })
    }

    /// Whether a node may drop a chunk because all its homes are others, and have had it (rule L5).
    pub(crate) fn is_handed_over(&self, member: usize, chunk: (Partition, ChunkId)) -> bool {
        let of = &self.members[member];
        let Process::Up(node) = &of.process else { return false };
        if node.layout().stamp() == LayoutStamp::FOUNDING || node.layout().is_joint() {
            return false;
        }
        let Some(n) = of
            .disk
            .chunk_header(chunk)
            .and_then(|header| n_of_any(&node.registry(), header.owner.bucket))
        else {
            // A walk of the layout before has removed it.
            return of.disk.chunk_header(chunk).is_none() && of.disk.has_had_chunk(chunk);
        };
        let mut homes = self
            .members
            .iter()
            .filter(|home| node.layout().is_home(home.id, chunk.0, n));
        homes.all(|home| home.id != of.id && (home.is_disk_lost || home.has_left || home.disk.has_had_chunk(chunk)))
    }

    /// No member may hold anything of which it is no home.
    pub fn check_former_homes(&self, monitor: &mut Monitor) {
        for (member, of) in self.members.iter().enumerate() {
            if let (Process::Up(node), Some(_)) = (&of.process, self.plan.changes) {
                let found = epochs::check_nothing_left(of.id, node, &of.disk.store, |id| of.disk.was_hinted(id));
                monitor.report(
                    self.now_us,
                    Promise::HandedOver,
                    found.map(|what| format!("n{member} {what}")),
                );
            }
        }
    }
}
