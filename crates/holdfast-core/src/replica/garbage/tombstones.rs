//! Tombstones (rules D3, G3): records that hold only deletions, rows of closed uploads, and lives
//! that a record still knows of although nothing of them is left. This module notes them, and
//! `replica/serve/tombstones.rs` compares and removes them.

use alloc::vec::Vec;

use crate::replica::garbage::{Garbage, garbage_key};
use crate::replica::step::Step;
use crate::types::content::Manifest;
use crate::types::garbage::GarbageBody;
use crate::types::ids::{ActorId, Life, NodeId, SYSTEM_BUCKET, Tick, UploadId};
use crate::types::paxos::round_tick;
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::record::Record;
use crate::types::storage::Batch;

/// Marks a garbage note for a record that holds only deletions. In a note's key, this byte follows the record's key.
pub(in crate::replica) const TOMBSTONE: u8 = 4;

/// Marks a garbage note for the row of a closed upload.
pub(in crate::replica) const CLOSED_UPLOAD: u8 = 5;

/// Marks a garbage note for finished lives in a record's context.
pub(in crate::replica) const MANY_LIVES: u8 = 6;

/// The most finished lives that are removed from one record's context at once.
const LIVES_AT_ONCE: usize = 64;

impl Garbage<'_> {
    /// Adds a garbage note to a batch if this record is a tombstone or has many finished lives. The registry's rows are
    /// never removed: they are few, and bucket ids are derived from how often a name was deleted. If this node does not
    /// know the bucket, the other homes note the tombstone.
    pub(in crate::replica) fn note_tombstones(&mut self, place: &Place, after: &Record, batch: &mut Batch) {
        let is_null = place.version.is_null();
        if place.bucket == SYSTEM_BUCKET || is_null && round_tick(after.context()) > Tick(0) {
            return;
        }
        if self.is_collectable(after) {
            self.file_tombstone(place, TOMBSTONE, &[], batch);
        } else if is_null
            && self.knows_many_lives(after)
            && let Some(copies) = self.buckets().known_n(place.bucket)
            && !self.lives_over(place, after, copies.n).is_empty()
        {
            self.file_tombstone(place, MANY_LIVES, &[], batch);
        }
    }

    /// Whether a record is a tombstone that may be collected. A delete marker must stay, because it hides the version
    /// below it (rule V10).
    pub(in crate::replica) fn is_collectable(&self, record: &Record) -> bool {
        record.is_tombstone() || self.is_planted(Planted::MarkerCollected) && record.visible().is_none()
    }

    fn file_tombstone(&mut self, place: &Place, kind: u8, what: &[u8], batch: &mut Batch) {
        let registry = self.buckets().registry();
        if let Some(settings) = registry.settings_of(place.bucket) {
            let body = GarbageBody {
                since_ms: self.now().wall_ms,
                homes: settings.n,
                manifest: Manifest { parts: Vec::new() },
            };
            self.put_note(garbage_key(place, kind, what), &body, batch);
        }
    }

    /// Writes the garbage note of a tombstone that a scrub has read, if that note is missing.
    pub(crate) fn file_tombstones(&mut self, place: &Place, record: &Record) {
        let mut batch = Batch::default();
        self.note_tombstones(place, record, &mut batch);
        self.disk_mut().write_changes(batch);
    }

    /// Notes the row of a closed upload, to be removed later.
    pub(in crate::replica) fn file_closed_upload(&mut self, place: &Place, upload: UploadId, batch: &mut Batch) {
        self.file_tombstone(place, CLOSED_UPLOAD, &upload.0.to_be_bytes(), batch);
    }

    /// Whether a record's context has so many lives that pruning the finished ones is worth it.
    pub(in crate::replica) fn knows_many_lives(&self, record: &Record) -> bool {
        record.context().len() > self.config().lives_kept
    }

    /// The lives in a record's context that have no sibling and seem finished. Each home confirms that for its own.
    pub(in crate::replica) fn lives_over(&self, place: &Place, record: &Record, homes: u8) -> Vec<(ActorId, Life)> {
        let homes = self.layout().homes(place.partition, place.copies(homes));
        let actors: Vec<ActorId> = homes.filter_map(|home| self.actor_of(home)).collect();
        let may_go_on = |actor, life| actors.contains(&actor) && record.context().last_life_of(actor) == Some(life);
        let mut lives = record.lives_without_siblings();
        let is_planted = self.is_planted(Planted::PresentLifeForgotten);
        lives.retain(|(actor, life)| is_planted || !may_go_on(*actor, *life));
        lives.truncate(LIVES_AT_ONCE);
        lives
    }

    fn actor_of(&self, node: NodeId) -> Option<ActorId> {
        if node == self.me() {
            return Some(self.disk().identity().actor);
        }
        self.membership().gossip.facts_of(node).map(|facts| facts.actor)
    }
}
