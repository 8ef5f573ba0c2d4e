//! Reads the next page of a handover's scan of the disk, and plans which rows are offered to which homes.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::bodies::hints::redirect_chunk_hint;
use crate::bodies::piece_handover::{PieceHandover, Scope};
use crate::layout_change::LayoutStep;
use crate::layout_change::handover::remains::digest_of_remains;
use crate::layout_change::handover::{HandoverOp, Offer, PageTask, WALK, drop_row};
use crate::replica::buckets::BucketHomes;
use crate::replica::chunks::keys::parse_chunk_key;
use crate::replica::fingerprints::COMPARED_SPACES;
use crate::replica::layouts::HandoverStage;
use crate::replica::parts::Parts;
use crate::replica::rows::held::Held;
use crate::replica::rows::moved::{HiddenRows, UNREADABLE, load_for_moved_row, load_page};
use crate::replica::step::Step;
use crate::types::fingerprint::Digest;
use crate::types::ids::{BucketId, NodeId, Partition};
use crate::types::place::{Place, bucket_of_row};
use crate::types::planted::Planted;
use crate::types::storage::Space;
use crate::wire::load::{KeyRows, Load};
use crate::wire::message::ComparisonSubject;
use crate::wire::operation::{OperationEvent, Progress};

/// Returns the filter of a handover's scan, by partition and bucket. A joint layout drops no rows: it may be cancelled.
fn wanted_rows(homes: BucketHomes, me: NodeId, is_hint: bool) -> impl Fn(Partition, BucketId) -> bool {
    move |partition, id| {
        let may_move = || (homes.registry.known_n(id)).is_none_or(|n| !homes.layout.is_home(me, partition, n));
        is_hint || !homes.layout.is_joint() && !homes.lost.contains(&id) && may_move()
    }
}

impl HandoverOp {
    pub(super) fn next_page(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        let Some(from) = self.walk.from.take() else {
            return self.next_space(step);
        };
        match self.what() {
            ComparisonSubject::Rows(space) => self.read_rows(step, space, &from),
            ComparisonSubject::Chunks => self.read_chunks(step),
        }
        if !self.offers.is_empty() {
            let homes: BTreeSet<NodeId> = self
                .offers
                .iter()
                .flat_map(|offer| &offer.homes)
                .map(|(home, _)| *home)
                .collect();
            self.tasks.extend(homes.into_iter().map(PageTask::Offer));
            self.tasks.push_back(PageTask::PlanSends);
        }
        Progress::Until(step.now().after_ms(1))
    }

    /// The rows to prefetch for [`Self::next_page`]. For hints these include the rows that redirecting them changes.
    pub(super) fn load_for_page(&self, step: &LayoutStep<'_>, from: &[u8]) -> Load {
        let ComparisonSubject::Rows(space) = self.what() else {
            return self.walk.chunks.load(step.replica());
        };
        let is_hint = WALK[self.walk.at].0 == HandoverStage::Hints;
        let args = (step.buckets().homes(), step.me(), is_hint, space, from.to_vec());
        Load::scan(args, |&(ref homes, me, is_hint, space, ref from), loader| {
            let keys = load_page(loader, space, from, wanted_rows(homes.clone(), me, is_hint));
            if space == Space::Hints {
                for held in [Held::AsHome, Held::AsStandIn] {
                    Load::indexes_for_changes(held, keys.iter().filter_map(|key| place_of(key))).run(loader);
                }
            }
            for key in keys {
                match (space, parse_chunk_key(&key)) {
                    (Space::Hints, _) => load_for_moved_row(space, &key, KeyRows::ALL).run(loader),
                    (Space::ChunkHints, Some((partition, id))) => Load::chunk(partition, id).run(loader),
                    _ => {}
                }
            }
        })
    }

    fn read_rows(&mut self, step: &mut LayoutStep<'_>, space: Space, from: &[u8]) {
        let is_hint = WALK[self.walk.at].0 == HandoverStage::Hints;
        let is_wanted = wanted_rows(step.buckets().homes(), step.me(), is_hint);
        // Rows that damage hides from the scan stay, and keep the gate shut (`Layouts::may_have_missed_rows`).
        let Ok(page) = step.rows().page_of_rows(space, from, HiddenRows::Skip, is_wanted) else {
            self.walk.left += 1;
            return;
        };
        self.walk.from = Some(page.to).filter(|to| !to.is_empty());
        for (key, digest) in page.rows {
            let Some((partition, bucket)) = bucket_of_row(&key) else {
                continue;
            };
            let offered = match digest {
                _ if is_hint || !COMPARED_SPACES.contains(&space) => None,
                UNREADABLE if space == Space::Rows => digest_of_remains(step, &key),
                UNREADABLE => None,
                digest => Some(digest),
            };
            if let Some(digest) = offered {
                let homes = step
                    .buckets()
                    .known_n(bucket)
                    .map(|n| step.layout().new_homes(partition, n));
                self.offer(homes, key, digest);
                continue;
            }
            let is_finished = if is_hint {
                digest == UNREADABLE || Self::redirect_hint(step, space, &key).is_some()
            } else {
                // Drops acceptor states, which the new homes have copied, and unreadable rows that are useless.
                drop_row(step, space, &key)
            };
            if !is_finished {
                self.walk.left += 1;
            }
        }
    }

    /// Readdresses a hint to the homes of the present layout (rule H2). Returns `None` if that is not possible yet.
    fn redirect_hint(step: &mut LayoutStep<'_>, space: Space, key: &[u8]) -> Option<()> {
        match space {
            _ if step.is_planted(Planted::HintsNotRedirected) => Some(()),
            Space::ChunkHints => redirect_chunk_hint(step.replica_mut(), key),
            _ => step.hints_mut().redirect(key),
        }
    }

    fn read_chunks(&mut self, step: &mut LayoutStep<'_>) {
        let page = self.walk.chunks.read_page(step.replica());
        self.walk.left += page.incomplete_partitions;
        self.walk.from = (!self.walk.chunks.is_finished()).then(Vec::new);
        self.walk.chunks_seen += page.chunks.len() as u64;
        let scope = if self.before.is_some() {
            Scope::Handover
        } else {
            Scope::Count
        };
        self.id = step.new_op();
        self.chunks = Some(PieceHandover::new(step.replica(), self.id, page.chunks, scope));
    }

    /// Passes an event to the handover of the page's chunks, and updates the progress.
    pub(super) fn advance_chunks(&mut self, step: &mut LayoutStep<'_>, event: OperationEvent) -> Progress {
        let Some(page) = &mut self.chunks else {
            return Progress::Unchanged;
        };
        let (outcome, walk) = (page.handle(step.replica_mut(), event), &mut self.walk);
        if page.made_bytes > 0 {
            step.work.stats.bytes_moved += core::mem::take(&mut page.made_bytes);
            step.set_stalled(false);
        }
        // The chunks that this walk has yet to reach are taken to lack as much as the average one of the previous walk.
        if let (Some(before), Some(in_page)) = (&self.before, page.lacking_bytes(step.config().block_bytes)) {
            let unseen = u128::from(before.chunks_seen.saturating_sub(walk.chunks_seen));
            let unseen_bytes = u128::from(before.unsent_bytes) * unseen / u128::from(before.chunks_seen.max(1));
            step.work.stats.bytes_left = walk.unsent_bytes + in_page + unseen_bytes as u64;
        }
        let Some(outcome) = outcome else {
            return Progress::Until(page.wake_us);
        };
        (walk.left, walk.unsent_bytes) = (walk.left + outcome.left, walk.unsent_bytes + outcome.lacking_bytes);
        (walk.has_sent, walk.waits_for) = (walk.has_sent || outcome.made > 0, outcome.waits_for.or(walk.waits_for));
        let next_us = page.next_turn_us.max(step.now().mono_us);
        (self.chunks, self.id) = (None, step.new_op());
        Progress::Until(next_us)
    }

    /// Queues a row for handover to `homes`. If they are unknown, it waits for the next scan.
    fn offer(&mut self, homes: Option<&[NodeId]>, key: Vec<u8>, digest: Digest) {
        let Some(homes) = homes else {
            self.walk.left += 1;
            return;
        };
        self.offers.push(Offer {
            key,
            digest,
            homes: homes.iter().map(|home| (*home, None)).collect(),
            is_known_to_a_home: false,
        });
    }
}

pub(super) fn place_of(row: &[u8]) -> Option<Place> {
    Place::parse(row).map(|(place, _)| place)
}
