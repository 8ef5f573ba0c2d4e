//! *A member ends its handover only after enough homes have confirmed each of its chunks* (rules L5, E8, T1).
//!
//! A chunk that was left out is lost only if the other members have left it out, too. So the world judges each handover
//! by the confirmations that it has got for the chunks that the disk held when it began.
//!
//! *A former home drops a small body only after the key's only home has read its own* (rule U2). Rot spares clusters that
//! shrink so far, because their reads would fail. So the world judges the reads instead of their outcome.

use std::collections::BTreeSet;

use holdfast_core::layout::LayoutStamp;
use holdfast_core::node::HandoverStage;
use holdfast_core::types::bucket::BucketState;
use holdfast_core::types::ids::{ChunkId, Partition};
use holdfast_core::types::place::Place;
use holdfast_core::types::storage::{Space, Storage};

use crate::checkers::layouts::epochs;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::world::{Process, World};

/// The handover of one process in one layout.
#[derive(Clone, Debug)]
pub(crate) struct Handover {
    stamp: LayoutStamp,
    stage: HandoverStage,
    /// The chunks that the disk held at the start.
    chunks: BTreeSet<(Partition, ChunkId)>,
}

impl World {
    /// Follows a member's handover after a step, and checks it if it has just ended.
    pub(crate) fn watch_handover(&mut self, monitor: &mut Monitor, member: usize) {
        let Some(node) = self.node_of(member).filter(|_| !monitor.has_real_jobs) else {
            return;
        };
        let (stamp, stage) = (node.layout().stamp(), node.move_progress().0);
        let known = self.rules.handovers[member].take().filter(|known| known.stamp == stamp);
        if stage == HandoverStage::Done {
            let chunks = known.into_iter().flat_map(|known| known.chunks);
            return chunks.for_each(|chunk| self.check_handed_chunk(monitor, member, chunk));
        }
        let reaches_chunks = stage == HandoverStage::Chunks && known.as_ref().is_none_or(|known| known.stage < stage);
        if reaches_chunks {
            self.aim_at_handover(member);
        }
        let held = self.members[member].disk.store.pieces().map(|piece| piece.id());
        let chunks = known.map_or_else(
            || held.map(|id| (id.partition, id.chunk)).collect(),
            |known| known.chunks,
        );
        self.rules.handovers[member] = Some(Handover { stamp, stage, chunks });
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
