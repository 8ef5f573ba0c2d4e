//! Decides whether this disk counts as damaged, and remembers that across a restart (rule R5).
//!
//! Each part of the replica knows its own damage. This module adds them up for gossip, so that no member is removed
//! while it may hold the last intact copy of what is damaged here. It also says when a scrub is due ahead of its schedule.
//!
//! **Invariant**: damage that was known counts until it is repaired, or until a whole scrub has not found it again.
//! Only a marker is stored, so after a restart the disk counts as damaged until that scrub has ended.

pub(crate) mod unreadable_rows;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use bytes::Bytes;

use crate::anti_entropy::{AntiEntropy, AntiEntropyStep};
use crate::layout::Layout;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::damage::{DAMAGED_KEY, SCRUB_DUE_KEY};
use crate::types::ids::NodeId;
use crate::types::place::Place;
use crate::types::scrub::DamageSummary;
use crate::types::storage::{Batch, Space, Storage};

/// The most damaged keys that are remembered. A scrub finds any further ones again once these are repaired.
const KEYS_MAX: usize = 4_096;

/// I/O errors leave this many comparisons of chunks in a row incomplete. A bad sector gives the same error for ever, so
/// later ones must not prolong a refill. This disk then counts as damaged instead (rules E8, T1).
const READ_FAILURES_MAX: u8 = 3;

/// The state of a scrub that is due ahead of its schedule.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum EarlyScrub {
    #[default]
    None,
    Due,
    Running,
}

#[derive(Default)]
pub(crate) struct KnownDamage {
    /// The keys whose record or small body is damaged on this disk. Fingerprints do not cover bodies.
    keys: BTreeSet<Place>,
    /// For each member, how many comparisons have failed to read chunks of this disk since the last one without errors.
    read_failures: BTreeMap<NodeId, u8>,
    /// How many rows were noted as unreadable at the end of the last input.
    unreadable_count: u64,
    /// The last key whose repair was retried, so that keys which cannot be repaired do not starve the others.
    last_retried: Option<Place>,
    /// More damaged keys or pieces were found than can be remembered, or an I/O error has hidden rows from the scrub
    /// that looks for them. So another scrub must find the rest.
    has_overflowed: bool,
    /// Damage was forgotten, and the scrub that would find it again has not ended.
    is_unverified: bool,
    early_scrub: EarlyScrub,
    /// Whether the row [`DAMAGED_KEY`] exists, which marks this disk as damaged across restarts.
    is_marked: bool,
    /// Whether the store reported a damaged block in a table (rule R3) at the end of the last input.
    is_lasting: bool,
}

impl KnownDamage {
    /// Reads the stored markers for damage and for a due scrub. A marker that cannot be read counts as present.
    pub(crate) fn read(storage: &dyn Storage) -> Self {
        let has_row = |key| storage.get(Space::Meta, key) != Ok(None);
        let is_marked = has_row(DAMAGED_KEY);
        Self {
            is_marked,
            is_unverified: is_marked,
            early_scrub: if is_marked || has_row(SCRUB_DUE_KEY) {
                EarlyScrub::Due
            } else {
                EarlyScrub::None
            },
            ..Self::default()
        }
    }

    pub(crate) fn note_key(&mut self, place: &Place) {
        if self.keys.len() < KEYS_MAX {
            self.keys.insert(place.clone());
        } else {
            self.has_overflowed |= !self.keys.contains(place);
        }
    }

    pub(crate) fn forget_key(&mut self, place: &Place) {
        self.keys.remove(place);
    }

    pub(crate) fn next_keys_to_retry(&mut self, count_max: usize) -> Vec<Place> {
        let is_next = |key: &&Place| self.last_retried.as_ref().is_none_or(|last| *key > last);
        let (next, earlier): (Vec<_>, Vec<_>) = self.keys.iter().partition(is_next);
        let due = Vec::from_iter(next.into_iter().chain(earlier).take(count_max).cloned());
        self.last_retried = due.last().cloned();
        due
    }

    /// Notes that a comparison could not read chunks that a member may lack. Unlike an I/O error, corruption never
    /// passes.
    pub(crate) fn note_unread_chunks(&mut self, member: NodeId, is_corrupt: bool) {
        let count = self.read_failures.entry(member).or_default();
        *count = if is_corrupt { u8::MAX } else { count.saturating_add(1) };
    }

    pub(crate) fn forget_unread_chunks(&mut self, member: NodeId) {
        self.read_failures.remove(&member);
    }

    /// Whether a member may lack chunks that this disk has but cannot read, because of lasting errors.
    pub(crate) fn withholds_chunks_from(&self, member: NodeId) -> bool {
        (self.read_failures.get(&member)).is_some_and(|count| *count > READ_FAILURES_MAX)
    }

    pub(crate) fn has_unreadable_chunks(&self, layout: &Layout) -> bool {
        (self.read_failures.keys()).any(|node| self.withholds_chunks_from(*node) && layout.member(*node).is_some())
    }

    pub(crate) const fn note_overflow(&mut self) {
        self.has_overflowed = true;
    }

    pub(crate) fn is_scrub_due(&self) -> bool {
        self.early_scrub == EarlyScrub::Due
    }

    /// Whether this disk counts as damaged until the running scrub has ended.
    pub(crate) const fn awaits_scrub(&self) -> bool {
        self.is_unverified
    }

    pub(crate) const fn is_lasting(&self) -> bool {
        self.is_lasting
    }

    /// Summarises this disk's known damage. `ranges` is the number of damaged ranges of rows.
    pub(crate) fn summary(&self, ranges: u64) -> DamageSummary {
        DamageSummary {
            is_damaged: self.is_marked,
            rows: ranges.max(self.keys.len() as u64).max(self.unreadable_count),
            is_lasting: self.is_lasting,
            is_unverified: self.is_unverified,
        }
    }
}

impl AntiEntropy {
    pub(crate) const fn is_damaged(&self) -> bool {
        self.damage.is_marked
    }
}

impl AntiEntropyStep<'_> {
    pub(crate) fn note_damaged_key(&mut self, place: &Place) {
        self.anti_entropy.damage.note_key(place);
    }

    /// Whether a range of rows is damaged that comparisons can repair. They cannot remove a damaged block (rule R3).
    pub(crate) fn has_repairable_range(&self) -> bool {
        !self.anti_entropy.damage.is_lasting && self.fingerprints().damaged_ranges_count() > 0
    }

    /// Notes that a scrub begins at the first row. If an early scrub is due, this one counts as it, and the separate
    /// scrub of the Paxos registers starts too.
    pub(crate) fn whole_scrub_begun(&mut self) {
        if self.anti_entropy.damage.early_scrub != EarlyScrub::None {
            self.anti_entropy.damage.early_scrub = EarlyScrub::Running;
            self.acceptor_mut().scrub_now();
        }
    }

    pub(crate) fn scrub_ended(&mut self) {
        if self.anti_entropy.damage.early_scrub == EarlyScrub::Running {
            self.anti_entropy.damage.early_scrub = EarlyScrub::None;
            // Remove the "scrub due" marker. A power cut is harmless, as any damage found has its own marker by now.
            let mut batch = Batch::default();
            batch.remove(Space::Meta, SCRUB_DUE_KEY.to_vec());
            self.disk_mut().write_changes(batch);
        }
    }

    /// Updates whether this disk counts as damaged, on disk and for gossip. Runs at the end of each input.
    pub(crate) fn judge_damage(&mut self) {
        let is_lasting = self.disk().has_lasting_damage();
        let is_found = is_lasting
            || !self.anti_entropy.damage.keys.is_empty()
            || self.unreadable.count() > 0
            || self.fingerprints().damaged_ranges_count() > 0
            || self.chunks().pieces().has_damage()
            || self.acceptor().has_known_damage()
            || self.anti_entropy.damage.has_unreadable_chunks(self.layout());
        let damage = &mut self.anti_entropy.damage;
        damage.is_lasting = is_lasting;
        damage.unreadable_count = if is_found { self.unreadable.count() } else { 0 };
        damage.has_overflowed |= self.unreadable.take_overflow();
        if !is_found && core::mem::take(&mut damage.has_overflowed) {
            (damage.is_unverified, damage.early_scrub) = (true, EarlyScrub::Due);
        }
        damage.is_unverified &= damage.early_scrub != EarlyScrub::None;
        let is_damaged = is_found || damage.is_unverified;
        if core::mem::replace(&mut damage.is_marked, is_damaged) != is_damaged {
            let mut batch = Batch::default();
            if is_damaged {
                batch.put(Space::Meta, DAMAGED_KEY.to_vec(), Bytes::new());
            } else {
                batch.remove(Space::Meta, DAMAGED_KEY.to_vec());
                self.anti_entropy.repair.note_damage_gone();
            }
            self.disk_mut().write_changes(batch);
        }
    }
}
