//! What this node knows of buckets: its cached registry, and what follows from a bucket's settings, such as
//! the place of a key, its homes and its quorum (rules B1 to B5). `registry_rows.rs` keeps the cache equal
//! to the disk.
//!
//! **Invariant**: no N is assumed for an unknown bucket. A lookup that fails makes comparisons seek it (rule B8).

mod registry_rows;

pub(in crate::replica) use registry_rows::{copy_without_round, read_entry};

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cell::RefCell;

use crate::layout::{Layout, MemberRole, N_ALL};
use crate::registry::{N_DEFAULT, Registry};
use crate::registry_history::RegistryHistory;
use crate::replica::step::{Io, Step};
use crate::trusted_time::TrustedTime;
use crate::types::bucket::{BucketSettings, BucketState, Copies, Versioning};
use crate::types::ids::{BucketId, NodeId, ObjectKey, Partition, SYSTEM_BUCKET};
use crate::types::import::ImportState;
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::quorum::{Tally, majority};
use crate::types::reserved::TIME_SETTING;
use crate::wire::effect::{Effect, Notice};
use crate::wire::message::Refusal;

/// The registry in memory, as decoded from this node's rows.
#[derive(Default)]
pub(crate) struct RegistryCache {
    registry: Arc<Registry>,
    history: RegistryHistory,
    /// How many rows of the registry were unreadable since this process started.
    entries_unreadable: u64,
    /// Rows of the registry that are damaged here, and are fetched from other members.
    entries_damaged: Vec<Place>,
    /// Damage has cut the scan of the registry short, so the rows behind it are unknown until it is repaired.
    is_registry_cut: bool,
    /// The unknown buckets for which work waits, each with the members that do not know it either, and whether those
    /// were sound. Lookups take a shared reference, hence the cell.
    sought: RefCell<BTreeMap<BucketId, BTreeMap<NodeId, bool>>>,
    /// The buckets that a majority does not know either.
    lost: BTreeSet<BucketId>,
}

impl RegistryCache {
    pub(crate) const fn registry(&self) -> &Arc<Registry> {
        &self.registry
    }

    pub(crate) const fn history(&self) -> &RegistryHistory {
        &self.history
    }

    pub(crate) const fn is_damaged(&self) -> bool {
        !self.entries_damaged.is_empty() || self.is_registry_cut
    }

    pub(crate) const fn entries_unreadable(&self) -> u64 {
        self.entries_unreadable
    }
}

/// Answers questions about buckets from the cached registry.
pub(crate) struct Buckets<'a> {
    pub(super) io: Io<'a>,
    state: &'a mut RegistryCache,
}

impl<'a> Buckets<'a> {
    pub(super) const fn new(io: Io<'a>, state: &'a mut RegistryCache) -> Self {
        Self { io, state }
    }
}

impl Buckets<'_> {
    pub(crate) fn registry(&self) -> &Registry {
        &self.state.registry
    }

    /// The trusted time, which the cluster has last stored in the registry (rule J2).
    pub(crate) fn trusted_time(&self) -> Option<TrustedTime> {
        if self.is_planted(Planted::SweptByOwnClock) {
            return Some(TrustedTime::at(self.now().wall_ms));
        }
        TrustedTime::parse(self.registry().setting(TIME_SETTING))
    }

    /// Refuses a client's write while its bucket is closed for deletion (rule B5). If the write carries a
    /// higher version of the settings than this node knows, the deletion was cancelled. Version 0 marks a
    /// repair, which is always accepted.
    pub(crate) fn refuse_if_bucket_closed(&self, id: BucketId, settings_version: u64) -> Result<(), Refusal> {
        if settings_version == 0 || id == SYSTEM_BUCKET || self.is_planted(Planted::ClosedBucketTakesWrites) {
            return Ok(());
        }
        match self
            .registry()
            .bucket_by_id(id)
            .map(|bucket| (bucket.state, bucket.settings.version))
        {
            Some((BucketState::Deleting, version)) if version >= settings_version => Err(Refusal::BucketDeleting),
            Some((BucketState::Deleted, _)) => Err(Refusal::BucketDeleted),
            None if self.registry().is_past(id) => Err(Refusal::BucketDeleted),
            _ => Ok(()),
        }
    }

    /// Refuses a client's write whose settings predate the last change of the bucket's versioning. It could overwrite
    /// the null version, or miss the default retention (rule V4). Repairs pass a `settings_version` of 0.
    pub(crate) fn refuse_if_versioning_changed(&self, id: BucketId, settings_version: u64) -> Result<(), Refusal> {
        if (1..self.versioning_changed_in(id)).contains(&settings_version) {
            return Err(Refusal::SettingsChanged);
        }
        Ok(())
    }

    /// Whether this node has a bucket's settings in this version or a later one, and they include object lock.
    pub(crate) fn knows_lock(&self, id: BucketId, settings_version: u64) -> bool {
        let settings = self.registry().bucket_by_id(id).map(|bucket| bucket.settings);
        settings.is_some_and(|own| own.versioning == Versioning::Locked && own.version >= settings_version)
    }

    /// Refuses a proposal that was prepared before the last fence of an import, because it may hold a copy (rule M4).
    pub(crate) fn refuse_if_fenced(&self, id: BucketId, settings_version: u64) -> Result<(), Refusal> {
        match self.registry().bucket_by_id(id).map(|bucket| bucket.settings.import) {
            Some(ImportState::Running | ImportState::Finished) => {
                self.refuse_if_versioning_changed(id, settings_version)
            }
            _ => Ok(()),
        }
    }

    /// The version of a bucket's settings in which its versioning last changed, or 0.
    pub(crate) fn versioning_changed_in(&self, id: BucketId) -> u64 {
        let bucket = self.registry().bucket_by_id(id);
        let bucket = bucket.filter(|_| !self.is_planted(Planted::StaleSettingsAccepted));
        bucket.map_or(0, |bucket| bucket.versions.changed_in)
    }

    /// The place of the object that owns a chunk, or `None` if its bucket is unknown, or its name was reused.
    pub(crate) fn place_of(&self, owner: &ObjectKey) -> Option<Place> {
        let bucket = self.state.registry.bucket_by_id(owner.bucket)?;
        Some(self.place(&bucket.settings, owner))
    }

    /// The values of N that buckets use, and the default N, which a new one may get. In a joint layout, the old values.
    pub(super) fn copies_in_use(&self) -> BTreeSet<u8> {
        self.registry()
            .quorums(self.layout())
            .into_iter()
            .map(|(n, _)| n)
            .chain([self.layout().default_n()[0]])
            .chain(self.is_planted(Planted::FillingWaitsForThree).then_some(N_DEFAULT))
            .collect()
    }

    /// Each N for which the new homes of a joint layout must be filled: those in use, and those that are changing.
    pub(super) fn copies_to_fill(&self) -> impl Iterator<Item = Copies> {
        let changing = self.layout().changing_copies();
        let in_use = self.copies_in_use().into_iter().map(Copies::from);
        in_use.chain(changing.map(|(bucket, [old, _])| Copies::of(bucket, old)))
    }

    /// The highest N of any bucket; in a joint layout, the highest old one. Two members that are not both among that
    /// many homes of a partition have nothing in common there but the registry.
    pub(crate) fn n_max(&self) -> u8 {
        let settings = self.registry().all_bucket_settings();
        settings
            .map(|settings| settings.copies())
            .chain(self.registry().past_copies())
            .map(|copies| self.layout().n_of(copies)[0])
            .fold(self.layout().default_n()[0], u8::max)
    }

    /// The N of a bucket. `None`: the bucket is unknown, so the caller must leave its work unfinished (rule B8).
    pub(crate) fn known_n(&self, id: BucketId) -> Option<Copies> {
        let known = self.registry().known_n(id);
        if known.is_none() && !self.is_lost(id) {
            self.state.sought.borrow_mut().entry(id).or_default();
        }
        known
    }

    /// The N by which a repair finds the copies of a key. Those of a lost bucket may lie on any member.
    pub(crate) fn n_to_repair(&self, id: BucketId) -> Option<u8> {
        (self.known_n(id).map(|copies| copies.n)).or_else(|| self.is_lost(id).then_some(N_ALL))
    }

    /// Whether a majority does not know the bucket. Its data then stay where they are, and no work waits for them.
    pub(crate) fn is_lost(&self, id: BucketId) -> bool {
        self.state.lost.contains(&id)
    }

    pub(crate) fn seeks_bucket(&self) -> bool {
        !self.state.sought.borrow().is_empty()
    }

    pub(crate) fn sought(&self) -> Vec<BucketId> {
        self.state.sought.borrow().keys().copied().collect()
    }

    /// Records that a member does not know a bucket, which is lost once a majority does not. A member that is not sound
    /// may have forgotten it, and counts only if all members agree.
    pub(crate) fn note_unknown_to(&mut self, member: NodeId, is_sound: bool, id: BucketId) {
        let (layout, is_damaged) = (self.layout(), self.state.is_damaged());
        let Some(deniers) = self.state.sought.get_mut().get_mut(&id).filter(|_| !is_damaged) else {
            return;
        };
        deniers.insert(member, is_sound);
        let agrees = |node| deniers.contains_key(&node) || layout.role(node) == Some(MemberRole::Gone);
        if layout.has_voter_majority(|voter| deniers.get(voter) == Some(&true))
            || layout.members().iter().all(|member| agrees(member.id))
        {
            self.state.sought.get_mut().remove(&id);
            self.state.lost.insert(id);
            self.emit(Effect::Notice(Notice::BucketLost(id)));
        }
    }

    /// A snapshot of the layout and the registry, so that a load on another thread can decide which rows to skip.
    pub(crate) fn homes(&self) -> BucketHomes {
        BucketHomes {
            layout: self.config().layout.clone(),
            registry: self.state.registry.clone(),
            lost: self.state.lost.clone(),
        }
    }

    /// Whether this node is a home of a bucket's keys in a partition, or `None` if the bucket is unknown.
    pub(crate) fn is_home(&self, partition: Partition, id: BucketId) -> Option<bool> {
        Some(self.layout().is_home(self.me(), partition, self.known_n(id)?))
    }

    /// The homes of a key. There are none if its bucket is unknown.
    pub(crate) fn homes_of(&self, place: &Place) -> Vec<NodeId> {
        let copies = self.known_n(place.bucket);
        copies.map_or_else(Vec::new, |n| self.layout().homes(place.partition, n).collect())
    }

    pub(crate) fn place(&self, settings: &BucketSettings, key: &ObjectKey) -> Place {
        Place::of_object(settings, key, self.layout().partition_bits())
    }

    /// A quorum tally that needs `wanted` answers from each set of homes. No client can make a strict bucket do with
    /// less than a majority. The registry's majority comes from the layout alone (rule B2).
    pub(crate) fn tally(&self, partition: Partition, settings: &BucketSettings, wanted: u8) -> Tally {
        let overruled = self
            .layout()
            .overruled_quorum(settings, wanted)
            .filter(|_| !self.is_planted(Planted::QuorumOfOutdatedN));
        let needed = |homes| match (settings, overruled) {
            (BucketSettings { id: SYSTEM_BUCKET, .. }, _) => majority(homes),
            (_, Some(wanted)) => majority(homes).max(wanted),
            (BucketSettings { strict: true, .. }, _) => majority(homes).max(wanted.into()),
            _ => wanted.into(),
        };
        if self.is_planted(Planted::OneQuorumWhenJoint) {
            let (layout, new) = (self.layout(), self.layout().new_homes(partition, settings.copies()));
            return Tally::joint(
                layout.homes(partition, settings.copies()),
                [(new, needed(new.len())); 2],
            );
        }
        let tally = self.layout().tally(partition, settings.copies(), needed);
        tally.on_hosts_at_most(self.layout().hosts_max(settings.copies()))
    }

    /// The quorum tally of a write, whose answers may have to come from two zones (rule Z2).
    pub(crate) fn write_tally(&self, partition: Partition, settings: &BucketSettings) -> Tally {
        let tally = self.tally(partition, settings, settings.w);
        tally.with_zone_rule(self.layout().settings().zones.rule)
    }
}

/// A snapshot of the layout and the registry, from which a key's homes can be computed without the node.
#[derive(Clone, Eq)]
pub(crate) struct BucketHomes {
    pub(crate) layout: Arc<Layout>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) lost: BTreeSet<BucketId>,
}

/// Ignores access keys and cluster settings, or every change of one would make a scan load its rows again.
impl PartialEq for BucketHomes {
    fn eq(&self, other: &Self) -> bool {
        let has_same_buckets = || (self.registry.all_bucket_settings()).eq(other.registry.all_bucket_settings());
        (self.layout.stamp(), &self.lost) == (other.layout.stamp(), &other.lost)
            && (Arc::ptr_eq(&self.registry, &other.registry) || has_same_buckets())
    }
}
